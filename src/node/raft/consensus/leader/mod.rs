//! The write path: commits a command, at this node if it leads, otherwise through the leader.
//!
//! [`Consensus::propose`] tries until the command is committed or time is up. Every attempt
//! looks up the leader again. An attempt is abandoned as soon as another leader is known, so a
//! silent leader delays a request no longer than the election takes. Repeating a command is
//! safe: it is recognised by its request id.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use strongroom_domain::callers::denial::Denial;
use strongroom_domain::dispatch::{Answer, Command, Reply};
use strongroom_replication::group_commit::{Batching, MemoryPermit};
use strongroom_replication::sequencer::WriteError;
use strongroom_store::format::record;
use strongroom_values::ids::{LogPosition, NodeId};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tonic::{Code, Status};

use super::Consensus;
pub use super::forwarding::Forwarded;
use super::log_writer::Undecided;
use crate::metrics::ProposalOutcome;
use crate::raft::admission::clock_skew::is_credible;
use crate::raft::error::NodeError;

/// Longest a proposal waits for a quorum. It is longer than an election with the default timing
/// ([`RaftSettings::leaderless_ms`](strongroom_config::RaftSettings::leaderless_ms)), and shorter than a client's
/// attempt, so that the client gets an error instead of a timeout.
pub const PROPOSE_TIMEOUT: Duration = Duration::from_millis(2_800);
/// Longest a quorum read waits for its confirmation. Shorter than [`PROPOSE_TIMEOUT`],
/// to leave time for the read itself.
pub const READ_TIMEOUT: Duration = Duration::from_millis(2_500);
/// Largest encoded command. The largest ones contain a keyring.
pub const COMMAND_MAX_BYTES: usize = 2 * 1024 * 1024;
/// Memory for commands in flight at one node, in KiB. Beyond it, callers are told to try again.
pub const PROPOSALS_MAX_KIB: usize = 64 * 1024;
/// A leader appends nothing if its last contact with a quorum is older than this many heartbeats, beyond what the
/// distance explains.
const QUORUM_FRESH_HEARTBEATS: u64 = 3;
/// Pause between two attempts. News of another leader ends it early.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// A leader that refused is not asked again this shortly before the deadline: if the deadline cut off an
/// attempt that the leader accepts, the outcome would be unknown.
const NO_RETRY_BEFORE_DEADLINE: Duration = Duration::from_millis(100);

/// A committed command and its reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(LogPosition, Answer)", into = "(LogPosition, Answer)")]
pub struct Committed {
    /// Position of its log entry.
    pub position: LogPosition,
    /// The reply of apply.
    pub reply: Reply,
    /// As in [`Answer`].
    pub denial: Option<Denial>,
}

impl From<(LogPosition, Answer)> for Committed {
    fn from((position, Answer { reply, denial }): (LogPosition, Answer)) -> Self {
        Self { position, reply, denial }
    }
}

impl From<Committed> for (LogPosition, Answer) {
    fn from(Committed { position, reply, denial }: Committed) -> Self {
        (position, Answer { reply, denial })
    }
}

/// A command on its way to the leader's decision.
#[derive(Clone)]
pub(super) struct Proposal {
    pub(super) command: Arc<Command>,
    /// The same, as it is forwarded.
    pub(super) encoded: Bytes,
    pub(super) batching: Batching,
    pub(super) permit: MemoryPermit,
}

/// The result of asking the leader once.
pub(super) enum Attempt<T> {
    /// The leader did what it was asked.
    Done(T),
    /// The leader refused for a reason of its own, which may pass.
    Refused(Status),
    /// Nothing was done. Another node may lead by now.
    NotBegun,
    /// The request may or may not have been carried out.
    Unknown,
}

impl Consensus {
    /// Commits a command and returns the reply of apply. Waits for an election in progress.
    ///
    /// # Errors
    /// - Nothing was written: [`NodeError::NoQuorum`] after [`PROPOSE_TIMEOUT`],
    ///   [`NodeError::Declined`] if the leader refuses, [`NodeError::Overloaded`], [`NodeError::DiskFull`], and
    ///   [`NodeError::Clock`] if this node's clock, which stamped the command, is wrong.
    /// - [`NodeError::Unconfirmed`]: the command may still take effect. Repeating it
    ///   with the same request id is safe.
    pub fn propose<'a>(
        &'a self,
        command: impl Into<Cow<'a, Command>>,
    ) -> BoxFuture<'a, Result<Committed, NodeError>> {
        self.propose_within(command, PROPOSE_TIMEOUT)
    }

    /// As [`Consensus::propose`], but waits at most `limit`.
    ///
    /// # Errors
    /// As [`Consensus::propose`].
    pub fn propose_within<'a>(
        &'a self,
        command: impl Into<Cow<'a, Command>>,
        limit: Duration,
    ) -> BoxFuture<'a, Result<Committed, NodeError>> {
        let command = command.into();
        Box::pin(async move {
            let outcome = match self.proposal(command) {
                Ok(proposal) => {
                    self.ask_leader(limit, |leader| self.commit_at(leader, proposal.clone())).await
                }
                Err(error) => Err(error),
            };
            self.options().metrics.raft.proposals.count(match &outcome {
                Ok(_) => ProposalOutcome::Committed,
                Err(NodeError::NoQuorum(_) | NodeError::NotLeader(_)) => ProposalOutcome::NoQuorum,
                Err(NodeError::Unconfirmed(_)) => ProposalOutcome::Unconfirmed,
                Err(NodeError::Overloaded { .. }) => ProposalOutcome::Overloaded,
                Err(_) => ProposalOutcome::Failed,
            });
            outcome
        })
    }

    /// Commits a command, but only if this node leads in `term`.
    ///
    /// # Errors
    /// [`NodeError::NotLeader`] if it does not; [`NodeError::Unconfirmed`] after `limit`.
    pub(in crate::raft) async fn commit_in_term(
        &self,
        term: u64,
        command: &Command,
        limit: Duration,
    ) -> Result<Committed, NodeError> {
        let alone = Undecided { command: Arc::new(command.clone()), bytes: encode(command).len() };
        let written = timeout(limit, self.core.log_writer.write(vec![alone], Some(term))).await;
        outcome_of(written.map_err(|_| NodeError::Unconfirmed(limit))?.pop(), limit)
    }

    /// Checks that this node may take `command` now, and encodes it.
    fn proposal(&self, command: Cow<'_, Command>) -> Result<Proposal, NodeError> {
        if let Some(skew) = self.clock_fault() {
            return Err(NodeError::Clock(skew));
        }
        self.core.disk_space.check(&command.action)?;
        let batching = if command.action.is_routine() { Batching::WhenBusy } else { Batching::Never };
        let encoded = encode(&command);
        let permit = self.memory_permit(encoded.len())?;
        Ok(Proposal { command: Arc::new(command.into_owned()), encoded, batching, permit })
    }

    /// Reserves memory for a command of `bytes`.
    pub(super) fn memory_permit(&self, bytes: usize) -> Result<MemoryPermit, NodeError> {
        let overloaded =
            || NodeError::Overloaded { what: "waiting requests (in KiB)", limit: PROPOSALS_MAX_KIB };
        let kib = u32::try_from(bytes / 1024 + 1).map_err(|_| overloaded())?;
        self.core.proposals.clone().try_acquire_many_owned(kib).map(Arc::new).map_err(|_| overloaded())
    }

    /// Commits a proposal at `leader`, which may be this node.
    async fn commit_at(&self, leader: NodeId, proposal: Proposal) -> Result<Attempt<Committed>, NodeError> {
        if leader != self.options().id {
            return Ok(self.forward(leader, proposal).await);
        }
        // A comparison follows soon. If the clock is wrong, the next leader replaces the timestamp.
        if !self.core.clock.is_trusted() {
            return Ok(Attempt::NotBegun);
        }
        match self.commit(proposal).await {
            Ok(committed) => Ok(Attempt::Done(committed)),
            Err(NodeError::NotLeader(_) | NodeError::NoQuorum(_) | NodeError::Quarantined(_)) => {
                Ok(Attempt::NotBegun)
            }
            Err(NodeError::Unconfirmed(_)) => Ok(Attempt::Unknown),
            Err(error) => Err(error),
        }
    }

    /// Commits a proposal as the leader.
    pub(super) async fn commit(&self, proposal: Proposal) -> Result<Committed, NodeError> {
        let Proposal { mut command, encoded, batching, permit } = proposal;
        // The decision would be made on this node's state, which is wrong.
        if let Some(why) = self.quarantine() {
            return Err(NodeError::Quarantined(why));
        }
        // A leader cut off from the majority would append entries that may never be committed, and callers
        // would be left with an unknown outcome. Refusing early stores nothing. openraft also refuses, but
        // only when its lease has expired.
        let fresh = Duration::from_millis(QUORUM_FRESH_HEARTBEATS * self.options().heartbeat_ms)
            + self.heartbeat_delay();
        if self.quorum_age().is_none_or(|age| age > fresh) {
            return Err(NodeError::NoQuorum(fresh));
        }
        // A leader whose own clock is wrong cannot judge the timestamp.
        let now = self.core.clock.now();
        if !is_credible(command.at, now) && self.clock_fault().is_none() {
            let (source, stamp) = (command.source.node, command.at);
            tracing::warn!(source, %stamp, "a command from the future counts as given now");
            Arc::make_mut(&mut command).at = now;
        }
        let (began, undecided) = (Instant::now(), Undecided { command, bytes: encoded.len() });
        let committed = outcome_of(self.core.write_queue.submit(undecided, permit, batching).await, fresh)?;
        self.options().metrics.raft.commit.observe(began.elapsed());
        Ok(committed)
    }

    /// Calls `ask` with the current leader, again and again, until an attempt is done,
    /// `limit` has passed or this node stops.
    pub(super) async fn ask_leader<T, F>(
        &self,
        limit: Duration,
        ask: impl Fn(NodeId) -> F,
    ) -> Result<T, NodeError>
    where
        F: Future<Output = Result<Attempt<T>, NodeError>>,
    {
        let deadline = Instant::now() + limit;
        let mut known = self.leader_changes();
        let mut may_be_done = false;
        // The refusal of the last attempt, if the leader refused it.
        let mut refusal = None;
        loop {
            let leader = *known.borrow_and_update();
            // The positions that the leader of another history answers with mean nothing in this replica.
            if let Some(leader) = leader.filter(|_| !self.has_leader_of_other_history()) {
                let attempt = tokio::select! {
                    attempt = ask(leader) => attempt?,
                    () = self.leader_replaced(leader) => Attempt::Unknown,
                    () = self.stopping().cancelled() => return Err(NodeError::Fatal("it is shutting down".to_owned())),
                    () = sleep_until(deadline) => Attempt::Unknown,
                };
                refusal = None;
                match attempt {
                    Attempt::Done(answer) => return Ok(answer),
                    Attempt::NotBegun => {}
                    // This node was removed, or its certificate was revoked.
                    Attempt::Refused(status) if status.code() == Code::PermissionDenied => {
                        self.core.removal.heed(&status);
                        return Err(NodeError::Excluded(status.message().to_owned()));
                    }
                    Attempt::Refused(status) => refusal = Some(status),
                    Attempt::Unknown => may_be_done = true,
                }
            }
            let pause_end = deadline.min(Instant::now() + RETRY_INTERVAL);
            if let Ok(Err(_)) = timeout_at(pause_end, known.changed()).await {
                return Err(NodeError::Fatal("its replication service has stopped".to_owned()));
            }
            let last_retry = if refusal.is_some() { deadline - NO_RETRY_BEFORE_DEADLINE } else { deadline };
            if Instant::now() >= last_retry {
                if let Some(status) = &refusal {
                    tracing::warn!(
                        leader,
                        status = status.message(),
                        "the cluster's leader refused a request from this node. The field status has the \
                         leader's answer"
                    );
                }
                return Err(match refusal {
                    _ if may_be_done => NodeError::Unconfirmed(limit),
                    Some(status) => NodeError::Declined(status.message().to_owned()),
                    None => NodeError::NoQuorum(limit),
                });
            }
        }
    }

    /// Resolves once `leader` is no longer the known leader. Never resolves if `leader` is this
    /// node: its own core always answers.
    async fn leader_replaced(&self, leader: NodeId) {
        let mut known = self.leader_changes();
        while leader == self.options().id || *known.borrow_and_update() == Some(leader) {
            if known.changed().await.is_err() {
                return;
            }
        }
    }
}

/// A command as a node forwards it.
pub(super) fn encode(command: &Command) -> Bytes {
    record::encode(&command).into()
}

/// The outcome of a write that has `waited` so long.
fn outcome_of(
    written: Option<Result<Committed, WriteError>>,
    waited: Duration,
) -> Result<Committed, NodeError> {
    let unanswered = || NodeError::Fatal("its replication service did not answer a write".to_owned());
    written.ok_or_else(unanswered)?.map_err(|error| NodeError::of_write(error, waited))
}

#[cfg(test)]
mod tests;
