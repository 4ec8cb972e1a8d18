//! Places in the Raft log and in the journal of a node, as receipts name them.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The place of an entry in the Raft log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LogPosition {
    /// The term of the leader that proposed it.
    pub term: u64,
    /// Its index.
    pub index: u64,
}

/// The place of an entry: its journal and its number there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct JournalPlace {
    /// The id of the journal, drawn when it was begun. Each data directory has its own.
    pub journal: Uuid,
    /// Counts from 1 without gaps.
    pub sequence: u64,
}

impl JournalPlace {
    /// Its row key.
    pub fn row_key(&self) -> Vec<u8> {
        let mut key = self.journal.as_bytes().to_vec();
        key.extend_from_slice(&self.sequence.to_be_bytes());
        key
    }
}

impl std::fmt::Display for JournalPlace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} of journal {}", self.sequence, self.journal)
    }
}
