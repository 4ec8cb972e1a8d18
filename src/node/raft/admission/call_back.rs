//! Checks that a node is the process which answers at its address.
//!
//! Raft needs only calls from the leader. But followers forward writes to the leader's address, and count its disk as
//! that of one voter. A clone of a node's machine can call out like the original, and so can a node behind a firewall.
//! So a node that leads, or has no leader, asks the others to call it back.
//!
//! | who answers at its address | effect |
//! |---|---|
//! | another process with its data directory | it is a clone: it asks for no vote and gets none, gives up the leadership and serves nobody |
//! | nobody, for a quorum of the voters | it gives up the leadership |
//!
//! A node that cannot be called still gets votes: it may be the only one with the whole log.
//!
//! Not noticed: a clone that includes the memory of the process, and a clone of the only voter.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use strongroom_protocol::proto::peer::{CallBackRequest, CallBackResponse};
use strongroom_protocol::proto::stray::Kind;
use strongroom_util::mutex::lock;
use strongroom_values::ids::NodeId;
use tokio::time::{Instant, sleep, timeout};

use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::membership::Membership;
use crate::raft::membership::plan::is_quorum;
use strongroom_duties::report;
use strongroom_replication::network::peers::{describe, process};

/// Longest wait for an answer at the caller's address.
const CALL_BACK_TIMEOUT: Duration = Duration::from_secs(1);
/// Between two rounds in which a node asks to be called back.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// Rounds in a row in which a leader was not reached, before it steps down. One may be bad luck.
const UNREACHED_ROUNDS: u32 = 3;
/// How long a node holds itself to be a clone after it last heard so. The original may be stopped on purpose.
const CLONE_FOR: Duration = Duration::from_secs(8);

/// When this node last heard that another process answers at its address. All copies share that time.
#[derive(Clone, Default)]
pub(in crate::raft) struct CloneFinding(Arc<Mutex<Option<Instant>>>);

impl CloneFinding {
    /// Notes that this node has just been found to be a clone.
    pub fn renew(&self) {
        *lock(&self.0) = Some(Instant::now());
    }

    /// Whether this node considers itself a clone now.
    pub fn holds(&self) -> bool {
        lock(&self.0).is_some_and(|at| at.elapsed() < CLONE_FOR)
    }
}

/// What the calls back have shown.
#[derive(Default)]
pub(in crate::raft) struct CallBacks {
    pub found_clone: CloneFinding,
    /// For each member, the last process that called in its name and was not the one at its address.
    suspects: Mutex<BTreeMap<NodeId, String>>,
}

/// A call of a member.
pub struct MemberCall<'a> {
    /// The member.
    pub id: NodeId,
    /// The process that calls; `None` if its release does not say.
    pub process: Option<&'a str>,
    /// The host that it calls from.
    pub host: IpAddr,
}

impl Consensus {
    /// Asks who answers at the registered address of the caller.
    pub async fn call_back(&self, call: &MemberCall<'_>) -> CallBackResponse {
        self.call_back_within(call, CALL_BACK_TIMEOUT).await
    }

    /// Refuses a candidate that is a clone. If both it and the original voted, there could be two leaders in one term.
    ///
    /// # Errors
    /// [`NodeError::Excluded`] if another process answers at its address, or did so last.
    pub async fn check_candidate(&self, call: &MemberCall<'_>) -> Result<(), NodeError> {
        let Some(candidate) = call.process else { return Ok(()) };
        // The candidate waits for the vote no longer than the shortest election.
        let answer =
            self.call_back_within(call, Duration::from_millis(self.options().election_min_ms / 4)).await;
        if is_another(&answer, candidate) || (self.is_suspect(call.id, candidate) && !answer.is_reached) {
            Err(clone_error(call.id))
        } else {
            Ok(())
        }
    }

    /// Checks that this node is no clone, as far as it knows.
    ///
    /// # Errors
    /// [`NodeError::Excluded`] if another process answers at its address.
    pub fn check_is_original(&self) -> Result<(), NodeError> {
        if self.call_backs().found_clone.holds() { Err(clone_error(self.options().id)) } else { Ok(()) }
    }

    async fn call_back_within(&self, call: &MemberCall<'_>, limit: Duration) -> CallBackResponse {
        let Some(mut client) = self.member_client(call.id) else { return CallBackResponse::default() };
        let Ok(described) = describe(&mut client, limit).await else { return CallBackResponse::default() };
        let answer = CallBackResponse { process: described.process, is_reached: true };
        if let Some(caller) = call.process.filter(|caller| is_another(&answer, caller)) {
            self.suspect(call.id, caller, call.host.to_string(), described.cluster);
        }
        answer
    }

    /// Notes that `process` on `host` claims to be node `id` of `cluster`, while another one answers at its address.
    pub(in crate::raft) fn suspect(&self, id: NodeId, process: &str, host: String, cluster: String) {
        // Only at its second call: the first may be the last one of a node that has restarted since.
        if lock(&self.call_backs().suspects).insert(id, process.to_owned()).as_deref() == Some(process) {
            self.strays().met(Kind::Clone, id, host, cluster);
        }
    }

    /// Whether `process` is the last one that was found to run beside node `id`.
    pub(in crate::raft) fn is_suspect(&self, id: NodeId, process: &str) -> bool {
        lock(&self.call_backs().suspects).get(&id).is_some_and(|suspect| suspect == process)
    }

    /// Whether this process has ever heard that another one answers at its address.
    pub(in crate::raft) fn was_clone(&self) -> bool {
        lock(&self.call_backs().found_clone.0).is_some()
    }

    /// Asks the other voters to call this node back. Returns those that answer and cannot reach it.
    async fn ask_to_be_called(&self) -> BTreeSet<NodeId> {
        let others = self.voters().into_iter().filter(|voter| *voter != self.options().id);
        let answers = others.map(|voter| async move {
            let mut client = self.member_client(voter)?;
            let answer = timeout(2 * CALL_BACK_TIMEOUT, client.call_back(CallBackRequest {})).await;
            let answer = answer.ok()?.ok()?.into_inner();
            if is_another(&answer, process()) {
                if self.check_is_original().is_ok() {
                    tracing::error!("this node serves no clients: {}", clone_error(self.options().id));
                }
                self.call_backs().found_clone.renew();
            }
            (!answer.is_reached).then_some(voter)
        });
        join_all(answers).await.into_iter().flatten().collect()
    }
}

/// Asks to be called back while this node leads or has no leader, and steps down if it must.
pub(in crate::raft) async fn watch(consensus: Consensus, membership: Membership) {
    let mut unreached_rounds = 0;
    while consensus.removal().reason().is_none() {
        let is_followed = !consensus.leads() && consensus.leader_in_contact().is_some();
        let cut_off = if is_followed { BTreeSet::new() } else { consensus.ask_to_be_called().await };
        let leads = consensus.leader_in_contact() == Some(consensus.options().id);
        unreached_rounds =
            if leads && is_quorum(&consensus.halves(), &cut_off) { unreached_rounds + 1 } else { 0 };
        if leads && consensus.check_is_original().is_err() {
            membership.hand_over().await;
        } else if unreached_rounds >= UNREACHED_ROUNDS {
            let address = &consensus.options().member.peer_address;
            tracing::error!(
                address,
                ?cut_off,
                "the followers cannot reach this leader at its address: it steps down"
            );
            membership.step_aside().await;
            unreached_rounds = 0;
        }
        report(Ok(()));
        sleep(ASK_EVERY).await;
    }
}

fn is_another(answer: &CallBackResponse, process: &str) -> bool {
    !answer.process.is_empty() && answer.process != process
}

fn clone_error(node: NodeId) -> NodeError {
    NodeError::Excluded(format!(
        "it is a clone of node {node}, which is still running at its own address. Stop the clone, and keep \
         the original"
    ))
}
