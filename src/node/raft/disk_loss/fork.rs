//! Detects that the cluster has continued without entries that this node knows to be committed,
//! and keeps them for salvage.
//!
//! Raft rules this out unless a majority forgets what it acknowledged, for example because two of three disks
//! were put back to an older copy. Then only this node has what the others lost, and openraft would either
//! stop or mix the two histories.
//!
//! So the node checks every entry that a leader names before openraft does. If the leader has another
//! history, the node notes that and stops. The process starts it again by itself. The node then sets its
//! state aside and starts with an empty one, like a [`recovering`](super::recovering) node. From the old
//! state it returns what the cluster lacks ([`salvage`](super::salvage)).
//!
//! Before the state is set aside, all entries of the log are applied to it, even those that are not known to
//! be committed. A caller may have been told that they are, and a key too many does no harm.

use std::io;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::AppendEntriesRequest;
use openraft::{Instant as _, RaftMetrics, RaftTypeConfig};
use strongroom_domain::mutation::Mutation;
use strongroom_domain::state::LogPosition;
use strongroom_store::StoreError;
use strongroom_store::directory::DataDir;
use strongroom_store::log::LogState;
use strongroom_store::replaced;
use strongroom_store::watermark::{LogWatermark, RecoveringNote, Shortfall};

use crate::raft::StopReason;
use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::storage::log_store::{position, vote_of};
use crate::raft::storage::{Storage, StorageOptions};
use crate::raft::types::{TypeConfig, Vote};

impl Consensus {
    /// Checks that this node can follow the leader that sends `request`. `known` is what this node
    /// has acknowledged to that leader.
    ///
    /// # Errors
    /// [`PeerError::Recovering`](crate::raft::network::PeerError::Recovering) if this node is recovering,
    /// or starts recovering now.
    pub(in crate::raft) fn check_append(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        known: Option<LogWatermark>,
    ) -> Result<(), NodeError> {
        self.check_follows(request.vote.leader_id.term)?;
        self.disk_loss().new_term.heard_of_a_leader();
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
        self.check_history(&request.vote, named.map(position))
    }

    /// Checks that the entries in `named` do not contradict those that this node knows to be committed, and
    /// that `leader` is the only leader of its term that this node has followed.
    ///
    /// # Errors
    /// As [`Consensus::check_append`].
    pub(in crate::raft) fn check_history(
        &self,
        leader: &Vote,
        named: impl IntoIterator<Item = LogPosition>,
    ) -> Result<(), NodeError> {
        if Mutation::MixHistories.is_active() {
            return Ok(());
        }
        let log = &self.storage().log;
        let LogState { vote, committed, purged, .. } = log.state().map_err(StoreError::Log)?;
        let committed = committed.max(purged);
        // The vote is read from the log, because openraft forgets at a start that this node was the leader.
        let follows_another = vote.is_some_and(|vote| follows_another(&vote_of(vote), leader))
            && !leads(&self.raft().metrics().borrow_watched(), self.options().election_max_ms);
        if !follows_another
            && !contradicts(committed, named, |position| log.holds(position)).map_err(StoreError::Log)?
        {
            return Ok(());
        }
        let found = log.watermark().map_err(StoreError::Log)?;
        if found.term > leader.leader_id.term {
            // The leader is an old one. openraft rejects it.
            return Ok(());
        }
        Err(self.start_recovering(Shortfall { promised: found, found, has_followed: true, is_forked: true }))
    }

    /// Resolves once this node has found that the cluster continued without its entries.
    pub(in crate::raft) async fn forked(&self) -> NodeError {
        self.storage().doubt.until(|shortfall| shortfall.is_some_and(|shortfall| shortfall.is_forked)).await;
        StopReason::Forked.into()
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
        let fits = if position.index > committed.index {
            position.term >= committed.term
        } else {
            position == committed || (position.term <= committed.term && holds(position)?)
        };
        if !fits {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Sets the state in `directory` aside if the last run of the node found that the cluster had
/// continued without its entries.
///
/// # Errors
/// As [`Storage::open`]; [`StoreError::Io`].
pub async fn set_aside(directory: &DataDir, options: &StorageOptions) -> Result<(), StoreError> {
    let note = RecoveringNote::open(&directory.recovering_note())?;
    let Some(forked) = note.current().filter(|shortfall| shortfall.is_forked) else { return Ok(()) };
    let storage = Storage::open(directory, options.clone()).await?;
    // If this fails, the log stays: it may have entries that no other node has.
    let replayed = storage.replay_all().await;
    let closed = storage.close().await;
    drop(storage);
    replayed.and(closed)?;
    replaced::begin_anew(directory)?;
    tracing::warn!(
        "the state of this node is set aside: the keys in it that the cluster lacks will be returned"
    );
    note.set(Shortfall { is_forked: false, ..forked })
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
