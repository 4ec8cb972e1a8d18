//! Why this node has taken itself out of service. The note is removed only after the state was replaced and
//! agrees with the others. So after a crash at any step the node is still quarantined, with the old state or
//! the new one.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::note::{Note, NoteValue};

/// How the fault was found.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Cause {
    /// A majority of the voters has another digest at the same index.
    Differs,
    /// The rows on this disk do not match their digest.
    Scrub,
    /// The note cannot be read: there was a quarantine, for an unknown reason.
    Unreadable,
}

/// The progress of the repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    /// The node still has the state that was found wrong, or may have it.
    Waiting,
    /// The state was replaced by a peer's, and has not been compared yet.
    Replaced,
}

/// The quarantine of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quarantine {
    /// How the fault was found.
    pub cause: Cause,
    /// The index of the wrong state; after a replacement, that of the new one.
    pub index: u64,
    /// When it began, in milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// The progress of the repair.
    pub stage: Stage,
}

impl fmt::Display for Quarantine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.cause {
            Cause::Differs => f.write_str("its data differs from that of the other nodes"),
            Cause::Scrub => f.write_str("its database failed an integrity check"),
            Cause::Unreadable => f.write_str("its record of an earlier quarantine cannot be read"),
        }?;
        match self.stage {
            Stage::Waiting => write!(
                f,
                " (found at log entry {}; waiting for a correct copy from another node)",
                self.index
            ),
            Stage::Replaced => write!(
                f,
                " (a copy from another node was installed at log entry {}, and is being verified)",
                self.index
            ),
        }
    }
}

impl NoteValue for Quarantine {
    const UNREADABLE: Self = Self { cause: Cause::Unreadable, index: 0, since_ms: 0, stage: Stage::Waiting };
}

/// The note of a quarantine.
pub type QuarantineNote = Note<Quarantine>;

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::StoreError;

    const DIFFERS: Quarantine =
        Quarantine { cause: Cause::Differs, index: 2_048, since_ms: 1, stage: Stage::Waiting };

    #[test]
    fn a_quarantine_outlives_the_process_until_it_is_lifted() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("quarantine.json");
        let note = QuarantineNote::open(&path).unwrap();
        assert_eq!(note.current(), None);
        note.set(DIFFERS).unwrap();
        let reopened = QuarantineNote::open(&path).unwrap();
        assert_eq!(reopened.current(), Some(DIFFERS));
        reopened.lift().unwrap();
        reopened.lift().unwrap();
        assert_eq!(reopened.current(), None);
        assert_eq!(QuarantineNote::open(&path).unwrap().current(), None);
    }

    #[test]
    fn a_note_that_cannot_be_understood_still_counts() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("quarantine.json");
        fs::write(&path, "{").unwrap();
        let found = QuarantineNote::open(&path).unwrap().current().unwrap();
        assert_eq!((found.cause, found.stage), (Cause::Unreadable, Stage::Waiting));
    }

    #[test]
    fn a_quarantine_that_cannot_be_written_is_in_force_all_the_same() {
        let dir = tempfile::tempdir().unwrap();
        let note = QuarantineNote::open(&dir.path().join("gone/quarantine.json")).unwrap();
        assert!(matches!(note.set(DIFFERS), Err(StoreError::Io { .. })));
        assert_eq!(note.current(), Some(DIFFERS));
    }
}
