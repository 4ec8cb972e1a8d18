//! Brings two histories of the cluster together again, and loses the keys of neither.
//!
//! Raft rules two histories out unless a majority forgets what it acknowledged: two of three disks were put back to an
//! older copy, or an old clone of a node was elected. openraft would then either stop or mix them. So a node checks every
//! entry that a leader names before openraft does. If one contradicts an entry that the node knows to be committed:
//!
//! 1. The node notes the [`OtherHistory`], and neither follows that leader nor elects a node that has its entries. It keeps
//!    its state and serves the help desk. It has forgotten nothing, so it still votes for the nodes of its own history.
//! 2. If those are a majority, they elect a leader. The note is lifted, and the nodes of the other history get to step 1.
//! 3. If the other leader commits an entry without this node, that history has a majority. The node fetches its snapshot,
//!    and only then stops. The process starts it again, with its state set aside and that snapshot in its place.
//! 4. The node is [`recovering`](super::recovering) until it has caught up. From the old state it then returns what the
//!    cluster lacks (the node's `salvage`).
//!
//! If neither history has a majority, nothing changes until more nodes return, or an operator restores the cluster.
//!
//! Before the state is set aside, all entries of the log are applied to it, even those that are not known to
//! be committed. A caller may have been told that they are, and a key too many does no harm.

use std::cmp::Ordering;
use std::io;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::AppendEntriesRequest;
use openraft::{Instant as _, RaftMetrics, RaftTypeConfig};
use strongroom_protocol::tls::ExpectedPeer;
use strongroom_store::StoreError;
use strongroom_store::log::LogState;
use strongroom_store::other_history::OtherHistory;
use strongroom_store::snapshot::Snapshots;
use strongroom_store::watermark::{LogWatermark, Shortfall};
use strongroom_values::ids::{LogPosition, NodeId};
use strongroom_values::mutation::Mutation;
use tokio::time::sleep;

use super::recovering::request_readmission_of;
use crate::Replica;
use crate::ReplicaError;
use crate::error::fatal;
use crate::network::fetch::fetch;
use crate::network::peers::{PeerClient, describe};
use crate::storage::Storage;
use crate::storage::blocking::run_blocking;
use crate::storage::log_store::{position, vote_of};
use crate::types::{LogId, Member, TypeConfig, Vote};
use strongroom_duties::{Failure, report};

/// Longest a member may take to name the others.
const ASK_TIMEOUT: Duration = Duration::from_secs(3);
/// Between two checks whether one of the histories has a majority.
const RETRY: Duration = Duration::from_millis(500);
/// The pause after the other history's snapshot could not be fetched. Each attempt costs that history an entry.
const RETRY_AFTER_FAILURE: Duration = Duration::from_secs(5);

impl Replica {
    /// Checks that this node can follow the leader that sends `request`. `known` is what this node
    /// has acknowledged to that leader.
    ///
    /// # Errors
    /// [`PeerError::Recovering`](crate::network::PeerError::Recovering) if this node is recovering,
    /// or starts recovering now. Otherwise as [`Replica::check_history`].
    pub fn check_append(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        known: Option<LogWatermark>,
    ) -> Result<(), ReplicaError> {
        self.check_follows(request.vote.leader_id.term)?;
        let found = self.storage().log.watermark().map_err(StoreError::Log)?;
        // A recovering node already knows that its log is short.
        let known =
            known.filter(|_| self.voting_state().votes() && !Mutation::ForgetAcknowledged.is_active());
        if let Some(promised) = known.filter(|known| found < *known) {
            return Err(self.start_recovering(Shortfall {
                promised,
                found,
                has_followed: false,
                is_forked: false,
            }));
        }
        let named = request.leader_commit.iter().chain(&request.prev_log_id);
        let named = named.chain(request.entries.iter().map(|entry| &entry.log_id));
        self.check_history(&request.vote, named.map(position))?;
        self.disk_loss().new_term.heard_of_a_leader();
        Ok(())
    }

    /// Checks that the entries in `named` do not contradict those that this node knows to be committed, and
    /// that `leader` is the only leader of its term that this node has followed.
    ///
    /// # Errors
    /// [`ReplicaError::Excluded`] if the leader has another history.
    pub fn check_history(
        &self,
        leader: &Vote,
        named: impl IntoIterator<Item = LogPosition>,
    ) -> Result<(), ReplicaError> {
        if Mutation::MixHistories.is_active() {
            return Ok(());
        }
        let Storage { log, other_history: note, .. } = self.storage();
        let other = OtherHistory { leader: leader.leader_id.voted_for, term: leader.leader_id.term };
        // The vote is read from the log, because openraft forgets at a start that this node was the leader.
        let vote = log.vote().map_err(StoreError::Log)?;
        if vote.is_some_and(|vote| vote.term > other.term) {
            // The leader is an old one. openraft rejects it, and so makes it step down.
            return Ok(());
        }
        // Once noted, even its heartbeats are refused: they would keep this node from electing another leader.
        if note.current() != Some(other) {
            let follows_another = vote.is_some_and(|vote| follows_another(&vote_of(vote), leader))
                && !leads(&self.raft().metrics().borrow_watched(), self.options().election_max_ms);
            if !follows_another && !self.is_contradicted_by(named)? {
                return Ok(());
            }
            tracing::error!(why = %other, "the cluster has two histories: this node keeps its own until one has a quorum");
            note.set(other)?;
        }
        Err(self.lacks_my_changes())
    }

    /// Whether `request`, which [`Replica::check_append`] has accepted, proves that its leader has this node's history.
    ///
    /// # Errors
    /// [`StoreError::Log`].
    pub fn is_confirmed_by(&self, request: &AppendEntriesRequest<TypeConfig>) -> Result<bool, StoreError> {
        let log = &self.storage().log;
        let LogState { committed, purged, .. } = log.state().map_err(StoreError::Log)?;
        let sent = request.prev_log_id.iter().chain(request.entries.iter().map(|entry| &entry.log_id));
        confirms(committed.max(purged), sent.map(position), |position| log.holds(position))
            .map_err(StoreError::Log)
    }

    fn lacks_my_changes(&self) -> ReplicaError {
        ReplicaError::Excluded(format!("it lacks changes that node {} has", self.options().id))
    }

    /// Whether a node that has the entries in `named` has another history than this node.
    ///
    /// # Errors
    /// [`StoreError::Log`].
    pub fn is_contradicted_by(
        &self,
        named: impl IntoIterator<Item = LogPosition>,
    ) -> Result<bool, StoreError> {
        let log = &self.storage().log;
        let LogState { committed, purged, .. } = log.state().map_err(StoreError::Log)?;
        contradicts(committed.max(purged), named, |position| log.holds(position)).map_err(StoreError::Log)
    }

    /// Checks that `candidate`, whose log ends at `last`, is not known to have another history. Its later term
    /// would win every election, although its voters could not follow it.
    ///
    /// # Errors
    /// [`ReplicaError::Excluded`].
    pub fn check_history_of_candidate(
        &self,
        candidate: NodeId,
        last: Option<&LogId>,
    ) -> Result<(), ReplicaError> {
        let own_last_term = self.storage().last_log_term();
        match self.other_history().zip(last.map(position)) {
            Some((other, last)) if other.is_that_of(candidate, last.term, own_last_term) => {
                Err(self.lacks_my_changes())
            }
            _ => Ok(()),
        }
    }

    /// The leader that this node does not follow, because it has another history.
    pub fn other_history(&self) -> Option<OtherHistory> {
        self.storage().other_history.current()
    }

    /// Whether openraft still takes the leader of another history for this node's, from before it was found out.
    pub fn has_leader_of_other_history(&self) -> bool {
        self.other_history().is_some_and(|other| {
            let vote = self.raft().server_metrics().borrow_watched().vote.leader_id;
            (vote.voted_for, vote.term) == (other.leader, other.term)
        })
    }

    /// Does steps 2 and 3 of the module documentation whenever there is another history.
    pub async fn reunite(self) {
        loop {
            self.storage().other_history.until(Option::is_some).await;
            let outcome = self.follow_the_majority().await;
            let pause = if outcome.is_ok() { RETRY } else { RETRY_AFTER_FAILURE };
            let failed =
                |error: &ReplicaError| tracing::warn!(%error, "this node cannot join the other history yet");
            report(outcome.inspect_err(failed).map_err(Failure::from));
            sleep(pause).await;
        }
    }

    async fn follow_the_majority(&self) -> Result<(), ReplicaError> {
        let Some(other) = self.other_history() else { return Ok(()) };
        if let Some(peer) = self.find_member(other.leader).await
            && let Some(entry) = self.quorum_of(other, &peer).await
        {
            let folder = self.directory().replacement();
            let replacement = run_blocking(move || Snapshots::open(&folder)).await.map_err(fatal)??;
            let file = fetch(peer.clone(), &replacement, entry.index).await?;
            // The transfer may take minutes. If the majority has changed sides meanwhile, both histories would give way.
            if self.quorum_of(other, &peer).await.is_none() {
                return Ok(());
            }
            run_blocking(move || replacement.keep(file)).await.map_err(fatal)??;
            let found = self.storage().log.watermark().map_err(StoreError::Log)?;
            self.start_recovering(Shortfall { promised: found, found, has_followed: true, is_forked: true });
            // This node is about to stop.
            return std::future::pending().await;
        }
        if self.leader_in_contact().is_some() && self.other_history() == Some(other) {
            tracing::info!("the history of this node has a quorum");
            self.storage().other_history.lift()?;
        }
        Ok(())
    }

    /// An entry that the leader of `other` has just committed without this node.
    async fn quorum_of(&self, other: OtherHistory, leader: &PeerClient) -> Option<LogPosition> {
        // Once this node is in a later term, the leader is an old one.
        let is_current = || self.metrics().current_term <= other.term;
        if !is_current() {
            return None;
        }
        let entry = request_readmission_of(other.leader, leader.clone()).await?;
        // If the leader is a clone, its original answers with another term.
        (entry.term == other.term && is_current()).then_some(entry)
    }

    /// A connection to the member `id`. If only the other history has added it, a common member knows its address.
    async fn find_member(&self, id: NodeId) -> Option<PeerClient> {
        if let Some(known) = self.member_connection(id) {
            return Some(known);
        }
        for (common, (member, _)) in self.members() {
            let mut client = self.peer_clients().stranger(&member.peer_address, ExpectedPeer::Node(common));
            if let Ok(answer) = describe(&mut client, ASK_TIMEOUT).await
                && let Some(known) =
                    answer.membership.into_iter().flat_map(|all| all.members).find(|known| known.id == id)
                && let Ok(storage) = known.storage.parse()
            {
                let member = Member { peer_address: known.peer_address, storage, ..Member::default() };
                return Some(self.peer_clients().member(id, &member));
            }
        }
        None
    }

    /// Resolves once this node has to stop, to give way to another history.
    pub async fn forked(&self) {
        self.storage().doubt.until(|shortfall| shortfall.is_some_and(|shortfall| shortfall.is_forked)).await;
    }
}

/// Whether a node with this saved `vote` has followed another leader of the same term as `leader`, or was
/// that leader. Two leaders in one term are possible only if voters have forgotten their votes. Their entries
/// may have the same index and term.
pub fn follows_another(vote: &Vote, leader: &Vote) -> bool {
    let followed = &vote.leader_id;
    vote.committed
        && followed.term == leader.leader_id.term
        && followed.voted_for != leader.leader_id.voted_for
}

/// Whether a node leads and heard from a quorum within `patience_ms`. If a term has two leaders,
/// the other one must then give way.
pub fn leads<C: RaftTypeConfig>(metrics: &RaftMetrics<C>, patience_ms: u64) -> bool {
    let patience = Duration::from_millis(patience_ms);
    metrics.state.is_leader() && metrics.last_quorum_acked.is_none_or(|acked| acked.elapsed() <= patience)
}

/// Whether an entry in `named`, which a leader has, contradicts the log of this node: the log is committed up
/// to `committed`, and has another entry at that index, or a later term before it. `holds` says whether the log
/// has an entry.
///
/// # Errors
/// As `holds`.
pub fn contradicts(
    committed: Option<LogPosition>,
    named: impl IntoIterator<Item = LogPosition>,
    holds: impl Fn(LogPosition) -> io::Result<bool>,
) -> io::Result<bool> {
    let Some(committed) = committed else { return Ok(false) };
    for position in named {
        // Terms never fall along a log. So a term shows a contradiction even where the log is purged, or has ended.
        let fits = match position.index.cmp(&committed.index) {
            Ordering::Greater => position.term >= committed.term,
            Ordering::Equal => position == committed,
            Ordering::Less => position.term <= committed.term && holds(position)?,
        };
        if !fits {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a leader that has the entries in `sent` has all of this node's up to `committed`. The arguments are those of
/// [`contradicts`].
///
/// Until a leader has shown this, openraft must not learn its commit index. It would keep that index if the leader turned
/// out to have another history, and later commit entries that this history lacks.
///
/// # Errors
/// As `holds`.
pub fn confirms(
    committed: Option<LogPosition>,
    sent: impl IntoIterator<Item = LogPosition>,
    holds: impl Fn(LogPosition) -> io::Result<bool>,
) -> io::Result<bool> {
    let Some(committed) = committed else { return Ok(true) };
    match sent.into_iter().find(|position| position.index >= committed.index) {
        Some(position) if position.index > committed.index => holds(position),
        position => Ok(position == Some(committed)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_history_shows_in_the_entries_or_their_terms() {
        let at = |term, index| LogPosition { term, index };
        // The log has entry 8 of term 3 and entry 9 of term 5. Everything up to entry 7 was purged.
        let holds =
            |position: LogPosition| Ok(position.index <= 7 || [at(3, 8), at(5, 9)].contains(&position));
        let contradicted =
            |named: &[LogPosition]| contradicts(Some(at(5, 9)), named.iter().copied(), holds).unwrap();
        assert!(!contradicted(&[at(3, 6), at(3, 8), at(5, 9), at(6, 10)]), "entries of the same history");
        assert!(contradicted(&[at(5, 9), at(4, 8)]), "another entry at a committed index");
        assert!(contradicted(&[at(6, 7)]), "a purged entry cannot have a later term");
        assert!(contradicted(&[at(4, 12)]), "a snapshot beyond the log cannot have an earlier term");
        assert!(!contradicted(&[at(5, 12)]), "but it can have the same");
        assert!(!contradicts(None, [at(6, 7)], holds).unwrap(), "nothing is known to be committed");
    }

    #[test]
    fn a_history_is_confirmed_by_an_entry_at_or_after_the_last_committed_one() {
        let at = |term, index| LogPosition { term, index };
        let holds = |position: LogPosition| Ok([at(3, 8), at(5, 9), at(5, 10)].contains(&position));
        let confirmed = |sent: &[LogPosition]| confirms(Some(at(5, 9)), sent.iter().copied(), holds).unwrap();
        assert!(confirmed(&[at(3, 8), at(5, 9), at(6, 10)]) && confirmed(&[at(5, 10)]));
        assert!(!confirmed(&[]), "the first heartbeat of a leader names no entry");
        assert!(!confirmed(&[at(3, 8)]) && !confirmed(&[at(7, 22)]));
        assert!(confirms(None, [], holds).unwrap(), "an empty node takes any history");
    }

    #[test]
    fn another_history_shows_at_the_last_purged_entry() {
        let (own, other) = (LogPosition { term: 7, index: 30 }, LogPosition { term: 5, index: 30 });
        let holds = |position: LogPosition| Ok(position.index <= own.index);
        assert!(
            contradicts(Some(own), [other], holds).unwrap() && !confirms(Some(own), [other], holds).unwrap()
        );
    }

    #[test]
    fn a_second_leader_of_a_term_is_detected() {
        let vote = |term, leader, committed| {
            let vote = if committed { Vote::new_committed(term, leader) } else { Vote::new(term, leader) };
            assert_eq!(vote.committed, committed);
            vote
        };
        let other = vote(4, 2, true);
        assert!(follows_another(&vote(4, 3, true), &other));
        for own in [vote(4, 2, true), vote(3, 3, true), vote(4, 3, false)] {
            assert!(!follows_another(&own, &other), "{own}");
        }
    }
}
