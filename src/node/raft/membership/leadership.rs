//! Forms a new cluster, and hands over its leadership.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use openraft::Instant as _;
use strongroom_values::ids::NodeId;
use tokio::time::timeout;

use super::Membership;
use super::plan::MemberHealth;
use super::refused::Refused;
use crate::raft::consensus::fatal;
use crate::raft::consensus::leader::PROPOSE_TIMEOUT;
use crate::raft::error::NodeError;

/// A handover, or the election if it fails, takes at most this many maximum election timeouts.
const HAND_OVER_ELECTIONS: u32 = 4;

/// What a voter says when it is asked for its health, from the worst successor to the best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Willingness {
    Refuses,
    /// It has not answered in time, and may only be busy.
    Unknown,
    Accepts,
}

impl Membership {
    /// Makes this node the only voter of a new group, and waits until it leads.
    ///
    /// # Errors
    /// [`NodeError::Fatal`] if the node already belongs to a group; [`NodeError::NoQuorum`]
    /// if it does not become the leader.
    pub async fn form_cluster(&self) -> Result<(), NodeError> {
        let (raft, options) = (self.consensus.raft(), self.consensus.options());
        let members = BTreeMap::from([(options.id, options.member.clone())]);
        // A crash after this step and before the first command leaves a group without a cluster record.
        // Repeating the command continues from there.
        if !raft.is_initialized().await.map_err(fatal)? {
            raft.initialize(members).await.map_err(fatal)?;
        }
        let led = raft.wait(Some(PROPOSE_TIMEOUT)).current_leader(options.id, "forming a cluster").await;
        led.map_err(|_| NodeError::NoQuorum(PROPOSE_TIMEOUT))?;
        // Apply whatever an earlier attempt has committed.
        let index = self.consensus.read_index().await.map_err(fatal)?;
        self.consensus.wait_applied(index).await
    }

    /// Hands over the leadership if this node has it, so that the other nodes need no election when it stops.
    ///
    /// If a successor does not take over within half of the minimum election timeout and two round trips, for example
    /// because it is stopping too, the next one is tried. From the first attempt on, this node accepts no commands
    /// and sends no heartbeats. If no successor takes over, the voters therefore hold an election, and this
    /// function waits for it, at most for the maximum election timeout.
    pub async fn hand_over(&self) {
        self.hand_over_among(false).await;
    }

    /// As [`Membership::hand_over`], for a node that stops. It must not win the election after a failed attempt.
    pub(crate) async fn resign(&self) {
        self.consensus.allow_election(|| false);
        self.hand_over().await;
    }

    /// As [`Membership::hand_over`], but this node goes on leading if no other voter accepts the leadership.
    pub async fn step_aside(&self) {
        self.hand_over_among(true).await;
    }

    async fn hand_over_among(&self, must_accept: bool) {
        let options = self.consensus.options();
        // The request, the vote and the first heartbeat take two round trips.
        let distance = self.consensus.round_trips().shortest().into_values().max().unwrap_or_default();
        let limit = Duration::from_millis(options.election_min_ms / 2) + 2 * distance;
        let successors = self.successors(limit, must_accept).await;
        for successor in &successors {
            tracing::info!(successor, "handing the leadership over");
            if self.consensus.raft().trigger().transfer_leader(*successor).await.is_err() {
                return;
            }
            if self.another_leader(limit).await.is_some() {
                return;
            }
            tracing::warn!(successor, "the successor did not take over the leadership in time");
        }
        let election = Duration::from_millis(options.election_max_ms);
        if !successors.is_empty() && self.another_leader(election).await.is_none() {
            tracing::warn!("no successor took over the leadership in time; the others will hold an election");
        }
    }

    /// Hands the leadership to `to` and waits until it leads.
    ///
    /// # Errors
    /// [`NodeError::Change`] if it does not take over in time. The voters then hold an election.
    pub(super) async fn hand_over_to(&self, to: NodeId) -> Result<(), NodeError> {
        let limit = Duration::from_millis(self.consensus.options().election_max_ms) * HAND_OVER_ELECTIONS;
        tracing::info!(to, "handing the leadership over");
        let reason = match timeout(limit, self.transfer_until_another_leads(to)).await.ok().transpose()? {
            Some(leader) if leader == to => return Ok(()),
            Some(other) => format!("node {other} became the leader instead of node {to}"),
            None => format!("node {to} did not become the leader within {:.1} seconds", limit.as_secs_f64()),
        };
        Err(Refused::unavailable(reason, "wait until `strongroom status` shows a leader, then try again")
            .into())
    }

    /// Asks `to` to take over, and returns the node that does. It asks again in each term that this node wins: `to` gives up
    /// if it cannot flush its log within an election timeout, and this node then stands again.
    async fn transfer_until_another_leads(&self, to: NodeId) -> Result<NodeId, NodeError> {
        let (raft, id) = (self.consensus.raft(), self.consensus.options().id);
        let (wait, mut term) = (raft.wait(None), self.consensus.metrics().current_term);
        loop {
            raft.trigger().transfer_leader(to).await.map_err(fatal)?;
            let decided = wait.metrics(
                |now| now.current_leader.is_some_and(|leader| leader != id || now.current_term > term),
                "the next leader",
            );
            let metrics = decided.await.map_err(fatal)?;
            match metrics.current_leader {
                Some(leader) if leader != id => return Ok(leader),
                _ => term = metrics.current_term,
            }
        }
    }

    /// Waits at most `limit` until another node leads, and returns it.
    async fn another_leader(&self, limit: Duration) -> Option<NodeId> {
        let id = self.consensus.options().id;
        let is_other = |leader: Option<NodeId>| leader.is_some_and(|leader| leader != id);
        let wait = self.consensus.raft().wait(Some(limit));
        let waited = wait.metrics(|metrics| is_other(metrics.current_leader), "another leader").await;
        waited.ok().and_then(|metrics| metrics.current_leader)
    }

    /// The other voters that were recently in contact, if this node leads. Those that accept within `limit` come first, and
    /// those that refuse last. Then the highest applied index counts, then the longest log: a new leader must apply its
    /// log before it can do anything.
    async fn successors(&self, limit: Duration, must_accept: bool) -> Vec<NodeId> {
        let metrics = self.consensus.metrics();
        let voters: Vec<_> = metrics.membership_config.voter_ids().collect();
        let (Some(matched), Some(heard)) = (metrics.replication, metrics.heartbeat) else {
            return Vec::new();
        };
        let recent = Duration::from_millis(self.consensus.options().election_min_ms)
            + self.consensus.heartbeat_delay();
        let in_contact =
            |id: &NodeId| heard.get(id).copied().flatten().is_some_and(|heard| heard.elapsed() <= recent);
        let others =
            matched.into_iter().filter(|(id, _)| *id != metrics.id && voters.contains(id) && in_contact(id));
        let answers = others.map(|(id, matched)| async move {
            let answer = timeout(limit, self.member_health(id)).await;
            (Reverse((rank(answer.ok()), matched)), id)
        });
        let mut others = join_all(answers).await;
        others.retain(|(Reverse(((willingness, _), _)), _)| {
            *willingness == Willingness::Accepts || !must_accept
        });
        others.sort_unstable();
        others.into_iter().map(|(_, id)| id).collect()
    }
}

/// How good a successor is, by its health and applied index if it has answered in time. The greatest is the best.
fn rank(answer: Option<(MemberHealth, u64)>) -> (Willingness, u64) {
    match answer {
        Some((health, applied)) if health.accepts_leadership() => (Willingness::Accepts, applied),
        Some((_, applied)) => (Willingness::Refuses, applied),
        None => (Willingness::Unknown, 0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_that_answers_late_is_asked_before_one_that_is_stopping() {
        let healthy = MemberHealth { reachable: true, ..MemberHealth::default() };
        let stopping = MemberHealth { draining: true, ..healthy };
        assert!(rank(Some((healthy, 1))) > rank(None));
        assert!(rank(None) > rank(Some((stopping, 9))));
    }
}
