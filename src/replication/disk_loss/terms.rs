//! Keeps a term from having two leaders after disks were put back to an older copy.
//!
//! If a majority of the disks was put back, voters may elect a leader in a term that already had one. The new
//! leader then writes entries with the same index and term as other entries that some node still has. Nobody
//! can tell these two histories apart, not even by the check in [`fork`](super::fork).
//!
//! A disk can only be put back while its node is down. So after each start, before its first election, a node
//! moves to a new term by a vote for nobody. The term is taken from the clock, and so is later than every
//! term that ever had a leader. If a clock was wrong, the protection is weaker, but nothing breaks. A node
//! that hears from a leader first, or leads a quorum itself, stays in its term.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use openraft::RaftTypeConfig;
use openraft::errors::RaftError;
use openraft::impls::leader_id_std::LeaderId;
use openraft::raft::VoteRequest;
use openraft::storage::RaftStateMachine;
use strongroom_values::ids::{LogPosition, NodeId};

use crate::storage::log_store::log_id;
use crate::types::{Raft, Vote};
use strongroom_protocol::clock::now;

/// No node has this id.
pub(crate) const NOBODY: NodeId = 0;
/// 2026-01-01 in milliseconds since the Unix epoch. Terms from the clock count the seconds since then.
const TERM_EPOCH_MS: u64 = 1_767_225_600_000;

/// Moves this node to a new term once after its start. Clones share the state.
#[derive(Clone, Default)]
pub struct NewTerm(Arc<NewTermState>);

#[derive(Default)]
struct NewTermState {
    raft: OnceLock<Raft>,
    is_done: AtomicBool,
    /// Held during the move, so that no other request gets a vote in the old term meanwhile.
    moving: tokio::sync::Mutex<()>,
}

impl NewTerm {
    /// Allows [`take`](Self::take) from now on.
    pub fn begin(&self, raft: Raft) {
        // Called once, when the node starts, so this cannot fail.
        drop(self.0.raft.set(raft));
    }

    /// Cancels the new term, because a leader is in contact. Either its term is newer than what this node may
    /// have forgotten, or the leader makes this node start recovering.
    pub fn heard_of_a_leader(&self) {
        self.0.is_done.store(true, Ordering::Relaxed);
    }

    /// Moves to the new term, unless that was done or cancelled. Returns whether it was still to be done.
    pub async fn take(&self) -> bool {
        let _alone = self.0.moving.lock().await;
        let Some(raft) = self.0.raft.get().filter(|_| !self.0.is_done.load(Ordering::Relaxed)) else {
            return false;
        };
        if let Err(error) = move_to_term(raft, term_of_the_clock()).await {
            tracing::debug!(%error, "cannot move to a new term");
        }
        // Only now: the caller may go away before the move.
        self.0.is_done.store(true, Ordering::Relaxed);
        true
    }
}

/// A term that is later than every one that has had a leader so far.
pub fn term_of_the_clock() -> u64 {
    now().0.saturating_sub(TERM_EPOCH_MS) / 1_000
}

/// Moves a node that has heard from no leader since its start to `term`.
///
/// # Errors
/// openraft has stopped.
pub async fn move_to_term<C, S>(raft: &openraft::Raft<C, S>, term: u64) -> Result<(), RaftError<C>>
where
    C: RaftTypeConfig<NodeId = NodeId, Vote = Vote, LeaderId = LeaderId<u64, NodeId>>,
    S: RaftStateMachine<C>,
{
    // At its start, openraft renews the lease of the leader in the saved vote, and would refuse the new term.
    // A transfer overrides that lease. No read depends on it.
    let saved = raft.with_raft_state(|state| *state.vote_ref()).await?;
    let leadership_transfer_from = (saved.leader_id.voted_for != *raft.node_id()).then_some(saved);
    raft.vote(VoteRequest { leadership_transfer_from, ..for_nobody(term) }).await.map(drop)
}

/// A request for a vote that counts for no node. It claims the longest log possible, so that it
/// is not refused for a short one.
pub fn for_nobody<C>(term: u64) -> VoteRequest<C>
where
    C: RaftTypeConfig<Vote = Vote, LeaderId = LeaderId<u64, NodeId>>,
{
    let longest_log = log_id(LogPosition { term: u64::MAX, index: u64::MAX });
    VoteRequest::new(Vote::new(term, NOBODY), Some(longest_log))
}
