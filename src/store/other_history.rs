//! The note that a leader's log contradicts entries that this node knows to be committed. See `raft::disk_loss::fork` in
//! the node.

use std::fmt;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::NodeId;

use super::note::{Note, NoteValue};

/// A leader whose history is not that of this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherHistory {
    /// The node that leads it, or a clone of that node.
    pub leader: NodeId,
    /// The term in which it leads.
    pub term: u64,
}

impl OtherHistory {
    /// Whether `candidate`, whose last entry is of `last_term`, has this history. The voter's last entry is of
    /// `own_last_term`.
    pub fn is_that_of(self, candidate: NodeId, last_term: u64, own_last_term: u64) -> bool {
        // If the term had two leaders, its entries are in both histories.
        last_term == self.term && (own_last_term != self.term || candidate == self.leader)
    }
}

impl fmt::Display for OtherHistory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "it has changes that node {}, the leader of election term {}, lacks",
            self.leader, self.term
        )
    }
}

impl NoteValue for OtherHistory {
    /// Matches no leader. If there still is another history, its next message shows it.
    const UNREADABLE: Self = Self { leader: 0, term: 0 };
}

/// The note of another history. It stays until one of the two histories has a quorum.
pub type OtherHistoryNote = Note<OtherHistory>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_entry_of_a_candidate_shows_its_history() {
        let other = OtherHistory { leader: 3, term: 7 };
        assert!(other.is_that_of(3, 7, 5) && other.is_that_of(4, 7, 5), "the leader, and its follower");
        assert!(!other.is_that_of(2, 5, 5), "a node with the voter's entries");
        assert!(!other.is_that_of(3, 9, 9), "the leader, after it has given way");
        assert!(other.is_that_of(3, 7, 7) && !other.is_that_of(2, 7, 7), "in a term with two leaders");
    }
}
