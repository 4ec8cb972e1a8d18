//! Saves the state of a disk as a snapshot, so that a restore can take it like that of a backup.

use std::path::Path;

use bytes::Bytes;

use super::Remains;
use crate::StoreError;
use crate::applied::Effect;
use crate::format::{self, Payload};
use crate::memtable::Changes;
use crate::snapshot::{SnapshotFile, Snapshots};
use crate::view::Transaction;

type StoredRow = Result<(Bytes, Bytes), StoreError>;

impl Remains {
    /// Writes the state at [`Remains::position`] to a snapshot in `folder`; `None` if no state is left. Blocks.
    pub fn snapshot(&self, folder: &Path) -> Result<Option<SnapshotFile>, StoreError> {
        let Some(position) = self.position else { return Ok(None) };
        let newest = &self.states.newest;
        // `self.state` also has the entries behind a gap, which the cluster may have judged otherwise.
        let mut exact = Transaction::over(newest.view.clone());
        let is_wanted = |index| newest.applied.position.is_none_or(|start| index > start.index);
        let entries = self.log.entries.iter().filter(|entry| entry.position.index <= position.index);
        for entry in entries.filter(|entry| is_wanted(entry.position.index)) {
            let mut apply = || -> Result<(), Box<dyn std::error::Error>> {
                if let Payload::Commands(commands) = Payload::decode(&entry.record)? {
                    for command in commands {
                        format::decode_command(command)?.apply(&mut exact, entry.position)?;
                    }
                }
                Ok(())
            };
            apply()
                .map_err(|why| StoreError::Entry { index: entry.position.index, reason: why.to_string() })?;
        }
        let Effect { changes, applied } = exact.finish(newest.applied.clone(), position)?;
        Snapshots::open(folder)?.write(&applied, changed(newest.view.database.rows(), changes)).map(Some)
    }
}

/// The `stored` rows after `changes`, in the order of keys.
fn changed(stored: impl Iterator<Item = StoredRow>, changes: Changes) -> impl Iterator<Item = StoredRow> {
    let (mut stored, mut changes) = (stored.peekable(), changes.into_iter().peekable());
    std::iter::from_fn(move || {
        loop {
            let is_due = |(key, _): &(Bytes, _)| match stored.peek() {
                Some(row) => row.as_ref().is_ok_and(|(next, _)| key <= next),
                None => true,
            };
            let Some((key, value)) = changes.next_if(is_due) else { return stored.next() };
            stored.next_if(|row| row.as_ref().is_ok_and(|(replaced, _)| *replaced == key));
            if let Some(value) = value {
                return Some(Ok((key, value)));
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_add_replace_and_remove_rows_in_order() {
        let stored = ["b", "c", "e", "f"].map(|key| Ok((Bytes::from(key), Bytes::from("old"))));
        let changes = [("a", Some("new")), ("c", Some("new")), ("d", None), ("e", None), ("g", Some("new"))];
        let changes = changes.map(|(key, value)| (Bytes::from(key), value.map(Bytes::from)));
        let rows: Vec<_> = changed(stored.into_iter(), changes.into()).map(Result::unwrap).collect();
        let expected = [("a", "new"), ("b", "old"), ("c", "new"), ("f", "old"), ("g", "new")];
        assert_eq!(rows, expected.map(|(key, value)| (Bytes::from(key), Bytes::from(value))));
    }
}
