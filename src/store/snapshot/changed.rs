//! Saves a state with further changes as a snapshot, for a restore from a disk and for an upgrade.

use std::path::Path;

use bytes::Bytes;
use strongroom_values::ids::LogPosition;

use super::{SnapshotFile, Snapshots};
use crate::StoreError;
use crate::applied::{Applied, Effect};
use crate::memtable::Changes;
use crate::remains::WholeState;
use crate::state_store::StateStore;
use crate::transaction::Transaction;

type StoredRow = Result<(Bytes, Bytes), StoreError>;

impl WholeState {
    /// Writes this state, with the changes of the `later` entries up to `position`, to a snapshot in `folder`. Blocks.
    pub fn snapshot(
        &self,
        later: &Transaction,
        position: LogPosition,
        folder: &Path,
    ) -> Result<SnapshotFile, StoreError> {
        Snapshots::open(folder)?.write_changed(self.applied.clone(), later, position)
    }
}

impl StateStore {
    /// Writes this state, with the `changes` over it, to a snapshot in `folder` that begins another history at `position`.
    /// `membership` replaces that of the state. Blocks.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] also if entries were applied since the state was opened; [`StoreError::Io`].
    pub fn snapshot_with(
        &self,
        changes: &Transaction,
        position: LogPosition,
        membership: Option<Vec<u8>>,
        folder: &Snapshots,
    ) -> Result<SnapshotFile, StoreError> {
        let applied = self.applied();
        let membership =
            membership.or(applied.membership.map(|(_, bytes)| bytes)).map(|bytes| (position, bytes));
        folder.write_changed(Applied { membership, milestones: Vec::new(), ..applied }, changes, position)
    }
}

impl Snapshots {
    /// Writes the rows of `later`, which may be over a [converted copy](crate::view::View::rewritten) of the state at `applied`.
    fn write_changed(
        &self,
        applied: Applied,
        later: &Transaction,
        position: LogPosition,
    ) -> Result<SnapshotFile, StoreError> {
        let Applied { digest, rows, bytes, .. } = later.view.at_rest()?;
        let applied = Applied { digest, rows, bytes, ..applied };
        later.check()?;
        let Effect { changes, applied, .. } =
            later.view.effect(later.changes.clone().into_iter(), applied, position)?;
        self.write(&applied, changed(later.view.database.rows(), changes))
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
