//! The note of an unfinished restore from this node's own data.
//!
//! A recovery takes two steps: the log gets a membership of this node alone, and then the command that begins
//! the new history. Between them, the data says that this node is a quorum of the *old* cluster, and it must
//! never act as one. So the note is written before the first step and removed after the last. While it exists
//! the node does not serve, and a repeated recovery uses the same new identity.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{ClusterId, LogPosition, NodeId};

use super::StoreError;
use super::directory::DataDir;
use super::files::remove_durably;

const NOTE_FILE: &str = "recovery.json";

/// The plan of a recovery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryNote {
    /// The identity of the history that ends.
    pub previous: ClusterId,
    /// The identity of the new one.
    pub cluster: ClusterId,
    /// Position in the log of the membership of this node alone. If the log does not hold it, no step was
    /// made.
    pub position: LogPosition,
    /// The members that are left behind.
    pub lost: Vec<NodeId>,
}

impl DataDir {
    /// The note, if there is one.
    ///
    /// # Errors
    /// [`StoreError::Io`]; [`StoreError::Directory`] if the file is damaged.
    pub fn recovery_note(&self) -> Result<Option<RecoveryNote>, StoreError> {
        Self::read_file(&self.note_path())
    }

    /// Writes the note, replacing an earlier one. Durable when this returns.
    pub fn write_recovery_note(&self, note: &RecoveryNote) -> Result<(), StoreError> {
        Self::write_file(&self.note_path(), note)
    }

    /// Removes the note, if there is one. Durable when this returns.
    pub fn remove_recovery_note(&self) -> Result<(), StoreError> {
        remove_durably(&self.note_path())
    }

    fn note_path(&self) -> PathBuf {
        self.path().join(NOTE_FILE)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_note_stays_until_it_is_removed_and_a_damaged_one_is_not_taken_for_none() {
        let root = tempfile::tempdir().unwrap();
        let data = DataDir::open_or_create(root.path()).unwrap();
        assert_eq!(data.recovery_note().unwrap(), None);
        let (previous, cluster) = (ClusterId(Uuid::new_v4()), ClusterId(Uuid::new_v4()));
        let position = LogPosition { term: 3, index: 9 };
        let note = RecoveryNote { previous, cluster, position, lost: vec![2, 3] };
        data.write_recovery_note(&note).unwrap();
        drop(data);
        let data = DataDir::open_or_create(root.path()).unwrap();
        assert_eq!(data.recovery_note().unwrap(), Some(note));
        fs::write(root.path().join(NOTE_FILE), b"{").unwrap();
        assert!(data.recovery_note().is_err());
        data.remove_recovery_note().unwrap();
        data.remove_recovery_note().unwrap();
        assert_eq!(data.recovery_note().unwrap(), None);
    }
}
