//! Lists the members and the leader, and connects to them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, ServerState};
use strongroom_util::metrics::Counter;
use strongroom_values::ids::NodeId;
use tokio::sync::watch;
use tokio::time::sleep;

use super::Replica;
use crate::network::peers::{PeerClient, Peers};
use crate::network::round_trips::RoundTrips;
use crate::types::{Member, Raft};
use strongroom_duties::{Duties, report};

/// A leader without contact to a quorum for this many maximum election timeouts is no longer reported as the
/// leader: an election would have found another one by then.
pub const LEADER_LOST_ELECTIONS: u64 = 3;
/// Interval between two checks for new acknowledgements by a quorum, at most a quarter of a heartbeat. The
/// age of the last contact may be overstated by this much.
const QUORUM_CHECK_INTERVAL: Duration = Duration::from_millis(10);

impl Replica {
    /// The last known leader, which may be down. Requests go to it.
    pub fn leader(&self) -> Option<NodeId> {
        let leader = self.core.raft.server_metrics().borrow_watched().current_leader;
        leader.filter(|_| !self.has_leader_of_other_history())
    }

    /// Whether this node leads, as far as it knows.
    pub fn leads(&self) -> bool {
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
    pub fn halves(&self) -> Vec<BTreeSet<NodeId>> {
        self.core.raft.metrics().borrow_watched().membership_config.get_joint_config().clone()
    }

    /// Whether `id` is a member, as a voter or a learner, as far as this node knows.
    pub fn is_member(&self, id: NodeId) -> bool {
        self.core.raft.metrics().borrow_watched().membership_config.get_node(&id).is_some()
    }

    /// Whether the configuration is committed and not joint.
    pub fn is_settled(&self) -> bool {
        let metrics = self.core.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.get_joint_config().len() <= 1
            && metrics.membership_config.log_id() == metrics.committed_membership_config.log_id()
    }

    /// The shared client of a member, for short calls.
    pub fn member_client(&self, id: NodeId) -> Option<PeerClient> {
        member_client(&self.core.raft, &self.core.peers, id)
    }

    /// A new client of a member with its own connection, for long calls.
    pub fn member_connection(&self, id: NodeId) -> Option<PeerClient> {
        let metrics = self.core.raft.metrics();
        let metrics = metrics.borrow_watched();
        Some(self.core.peers.member(id, metrics.membership_config.get_node(&id)?))
    }

    /// Records that member `id` called or answered this node.
    pub fn heard_from(&self, id: NodeId) {
        if self.is_member(id) {
            self.core.contacts.heard(id);
        }
    }

    /// Time since node `id` was last heard from; `None` if never since this node started.
    pub fn last_contact(&self, id: NodeId) -> Option<Duration> {
        self.core.contacts.age(id)
    }

    /// The round trips from this node to the voters.
    pub fn round_trips(&self) -> &RoundTrips {
        &self.core.round_trips
    }

    /// Longest that a leader with a quorum hears nothing from it because of the distance. A heartbeat counts from its
    /// start, and the next one starts only after its answer.
    pub fn heartbeat_delay(&self) -> Duration {
        2 * self.round_trips().longest()
    }

    /// Starts a task that copies the leader's acknowledgements by a quorum to the quorum clock.
    pub(super) fn watch_quorum(&self) {
        let (mut metrics, quorum) = (self.core.raft.metrics(), self.core.quorum.clone());
        let interval = QUORUM_CHECK_INTERVAL.min(Duration::from_millis(self.options().heartbeat_ms) / 4);
        self.lasting_duties().start("quorum-watch", async move {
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
    pub fn leader_changes(&self) -> watch::Receiver<Option<NodeId>> {
        self.core.leader.clone()
    }
}

/// Starts a task that publishes, counts and logs changes of the leader.
pub(super) fn watch_leader(
    duties: &Duties,
    raft: &Raft,
    changes: Counter,
) -> watch::Receiver<Option<NodeId>> {
    let mut metrics = raft.server_metrics();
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

/// The shared client of a member, for short calls. `None` if `id` is not a member.
pub fn member_client(raft: &Raft, peers: &Peers, id: NodeId) -> Option<PeerClient> {
    let metrics = raft.server_metrics();
    let metrics = metrics.borrow_watched();
    let member = metrics.membership_config.get_node(&id)?;
    Some(peers.control(id, member))
}
