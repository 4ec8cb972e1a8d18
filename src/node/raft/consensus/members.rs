//! Lists the members and the leader, and connects to them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, ServerState};
use strongroom_domain::cluster::NodeRecord;
use strongroom_domain::reports::lookup;
use strongroom_values::ids::NodeId;
use tokio::sync::watch;
use tokio::time::sleep;

use super::forwarding::member_client;
use super::{Consensus, NodeOptions};
use crate::duties::{Duties, report};
use crate::raft::error::NodeError;
use crate::raft::membership::{BackgroundGuard, failure_tolerance};
use crate::raft::network::peers::PeerClient;
use crate::raft::network::round_trips::RoundTrips;
use crate::raft::types::{Member, Raft};

/// A leader without contact to a quorum for this many maximum election timeouts is no longer reported as the
/// leader: an election would have found another one by then.
pub const LEADER_LOST_ELECTIONS: u64 = 3;
/// Interval between two checks for new acknowledgements by a quorum, at most a quarter of a heartbeat. The
/// age of the last contact may be overstated by this much.
const QUORUM_CHECK_INTERVAL: Duration = Duration::from_millis(10);

impl Consensus {
    /// The last known leader, which may be down. Requests go to it.
    pub fn leader(&self) -> Option<NodeId> {
        let leader = self.core.raft.server_metrics().borrow_watched().current_leader;
        leader.filter(|_| !self.has_leader_of_other_history())
    }

    /// Whether this node leads, as far as it knows.
    pub(in crate::raft) fn leads(&self) -> bool {
        self.leader() == Some(self.options().id)
    }

    /// The leader, if a quorum was in contact recently. Status reports show this one.
    pub fn leader_in_contact(&self) -> Option<NodeId> {
        let limit = Duration::from_millis(LEADER_LOST_ELECTIONS * self.options().election_max_ms);
        self.leader().filter(|_| self.core.quorum.age().is_some_and(|age| age <= limit))
    }

    /// Time since a quorum was last in contact; `None` if never since this node started.
    pub fn quorum_age(&self) -> Option<Duration> {
        self.core.quorum.age()
    }

    /// The members by id, and whether each one votes.
    pub fn members(&self) -> BTreeMap<NodeId, (Member, bool)> {
        let metrics = self.metrics();
        let voters: Vec<_> = metrics.membership_config.voter_ids().collect();
        let nodes = metrics.membership_config.nodes();
        nodes.map(|(id, member)| (*id, (member.clone(), voters.contains(id)))).collect()
    }

    /// The voters, of both halves of a joint configuration.
    pub fn voters(&self) -> Vec<NodeId> {
        self.metrics().membership_config.voter_ids().collect()
    }

    /// The voter sets of the configuration: two if it is joint, otherwise one.
    pub(in crate::raft) fn halves(&self) -> Vec<BTreeSet<NodeId>> {
        self.core.raft.metrics().borrow_watched().membership_config.get_joint_config().clone()
    }

    /// Whether `id` is a member, as a voter or a learner, as far as this node knows.
    pub fn is_member(&self, id: NodeId) -> bool {
        self.core.raft.metrics().borrow_watched().membership_config.get_node(&id).is_some()
    }

    /// Whether the configuration is committed and not joint.
    pub(crate) fn is_settled(&self) -> bool {
        let metrics = self.core.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.get_joint_config().len() <= 1
            && metrics.membership_config.log_id() == metrics.committed_membership_config.log_id()
    }

    /// Number of voters that may fail before writes stop. In a joint
    /// configuration, the less tolerant half counts.
    pub fn failure_tolerance(&self) -> u32 {
        self.halves().iter().map(|half| failure_tolerance(half.len())).min().unwrap_or(0)
    }

    /// Prevents membership changes while the leader does short background work. `None` while an
    /// operator's change is in progress.
    pub(in crate::raft) fn background_turn(&self) -> Option<BackgroundGuard<'_>> {
        self.core.membership_lock.background()
    }

    /// The shared client of a member, for short calls.
    pub fn member_client(&self, id: NodeId) -> Option<PeerClient> {
        member_client(&self.core.raft, &self.core.peers, id)
    }

    /// A new client of a member with its own connection, for long calls.
    pub(in crate::raft) fn member_connection(&self, id: NodeId) -> Option<PeerClient> {
        let metrics = self.core.raft.metrics();
        let metrics = metrics.borrow_watched();
        Some(self.core.peers.member(id, metrics.membership_config.get_node(&id)?))
    }

    /// The other registered nodes that were not removed, with their clients. It reads the replica's register,
    /// because just after a start openraft has not published the configuration yet.
    ///
    /// # Errors
    /// [`NodeError::State`] if the replica cannot be read.
    pub(in crate::raft) fn registered_others(&self) -> Result<Vec<(NodeId, PeerClient)>, NodeError> {
        // Also sets the cluster that calls are addressed to.
        if self.cluster()?.is_none() {
            return Ok(Vec::new());
        }
        let others = self.registered_members()?.into_iter().filter(|(id, _)| *id != self.options().id);
        Ok(others.map(|(id, member)| (id, self.core.peers.control(id, &member))).collect())
    }

    /// The registered nodes that were not removed. Below feature level 13, only the configuration follows a move.
    pub(in crate::raft) fn registered_members(&self) -> Result<Vec<(NodeId, Member)>, NodeError> {
        let view = self.view()?;
        let departed: BTreeSet<NodeId> = lookup::departed(&view)?.iter().map(|node| node.id).collect();
        let mut configured = self.members();
        let member = |NodeRecord { id, peer_address, api_address, zone, storage, .. }| {
            let current =
                configured.remove(&id).map(|(member, _)| member).filter(|member| member.storage == storage);
            (id, current.unwrap_or(Member { peer_address, api_address, zone, storage }))
        };
        Ok(lookup::nodes(&view)?
            .into_iter()
            .filter(|node| !departed.contains(&node.id))
            .map(member)
            .collect())
    }

    /// Records that member `id` called or answered this node.
    pub fn heard_from(&self, id: NodeId) {
        if self.is_member(id) {
            self.core.contacts.heard(id);
        }
    }

    /// Time since node `id` was last heard from; `None` if never since this node started.
    pub(in crate::raft) fn last_contact(&self, id: NodeId) -> Option<Duration> {
        self.core.contacts.age(id)
    }

    /// The round trips from this node to the voters.
    pub(crate) fn round_trips(&self) -> &RoundTrips {
        &self.core.round_trips
    }

    /// Longest that a leader with a quorum hears nothing from it because of the distance. A heartbeat counts from its
    /// start, and the next one starts only after its answer.
    pub(in crate::raft) fn heartbeat_delay(&self) -> Duration {
        2 * self.round_trips().longest()
    }

    /// Starts a task that copies the leader's acknowledgements by a quorum to the quorum clock.
    pub(super) fn watch_quorum(&self, duties: &Duties) {
        let (mut metrics, quorum) = (self.core.raft.metrics(), self.core.quorum.clone());
        let interval = QUORUM_CHECK_INTERVAL.min(Duration::from_millis(self.options().heartbeat_ms) / 4);
        duties.start("quorum-watch", async move {
            loop {
                {
                    let metrics = metrics.borrow_and_update();
                    let leads = metrics.state == ServerState::Leader;
                    quorum.set_only_voter(
                        leads && metrics.membership_config.voter_ids().all(|id| id == metrics.id),
                    );
                    if let Some(acked) = metrics.last_quorum_acked.filter(|_| leads) {
                        quorum.record(acked.elapsed());
                    }
                }
                report(Ok(()));
                if metrics.changed().await.is_err() {
                    return;
                }
                // The metrics change several times with every entry.
                sleep(interval).await;
            }
        });
    }

    /// The known leader, for tasks that wait for another one. openraft's metrics would wake them at every append.
    /// The channel closes when openraft has stopped.
    pub(in crate::raft) fn leader_changes(&self) -> watch::Receiver<Option<NodeId>> {
        self.core.leader.clone()
    }
}

/// Starts a task that publishes, counts and logs changes of the leader.
pub(super) fn watch_leader(
    duties: &Duties,
    raft: &Raft,
    options: &NodeOptions,
) -> watch::Receiver<Option<NodeId>> {
    let mut metrics = raft.server_metrics();
    let changes = options.metrics.raft.leader_changes.clone();
    let (publish, published) = watch::channel(None);
    duties.start("leader-watch", async move {
        let mut last = None;
        loop {
            let (leader, term) = {
                let metrics = metrics.borrow_and_update();
                (metrics.current_leader, metrics.vote.leader_id.term)
            };
            publish.send_if_modified(|known| std::mem::replace(known, leader) != leader);
            match leader {
                Some(leader) if last != Some(leader) => {
                    // Finding the first leader is not a change.
                    if last.replace(leader).is_some() {
                        changes.inc();
                    }
                    tracing::info!(leader, term, "a leader is known");
                }
                _ => {}
            }
            report(Ok(()));
            if metrics.changed().await.is_err() {
                return;
            }
        }
    });
    published
}
