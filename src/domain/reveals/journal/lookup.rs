//! Finds out which entries of a journal are in the audit trail. Each function fails only if the storage does.

use std::collections::BTreeMap;

use strongroom_rows::StateError;
use strongroom_values::ids::JournalPlace;

use super::{JournalEntry, ReconciledEntry};
use crate::state::{Rows, RowsExt as _};

/// The row that says that a journal entry was audited. Another entry in its place does not count.
pub fn reconciled(rows: &dyn Rows, entry: &JournalEntry) -> Result<Option<ReconciledEntry>, StateError> {
    rows.row(&ReconciledEntry::row_key(&entry.place, &entry.hash()))
}

/// Those of `entries` that are not audited. Without a quorum that is all of them, which takes one read for each journal.
pub(crate) fn unreconciled<'e>(
    rows: &dyn Rows,
    entries: impl Iterator<Item = &'e JournalEntry>,
) -> Result<Vec<&'e JournalEntry>, StateError> {
    // For each journal, a number after which nothing is audited.
    let (mut ends, mut found) = (BTreeMap::new(), Vec::new());
    for entry in entries {
        let JournalPlace { journal, sequence } = entry.place;
        if ends.get(&journal).is_none_or(|end| sequence <= *end) {
            if reconciled(rows, entry)?.is_some() {
                continue;
            }
            if !is_put_back(rows, &entry.place)? {
                ends.insert(journal, sequence);
            }
        }
        found.push(entry);
    }
    Ok(found)
}

/// Whether another entry was audited in the place of this one. Then the journal of one of them was restored from an
/// older copy, or two nodes use it.
pub fn is_displaced(rows: &dyn Rows, entry: &JournalEntry) -> Result<bool, StateError> {
    let there: Vec<ReconciledEntry> = rows.rows(&entry.place.row_key(), None, 2)?;
    let hash = entry.hash();
    Ok(there.iter().any(|known| known.hash != hash))
}

/// Whether an entry was audited that comes after `last`, the last one that a journal has. Then the journal was restored
/// from an older copy.
pub fn is_put_back(rows: &dyn Rows, last: &JournalPlace) -> Result<bool, StateError> {
    let after = ReconciledEntry::row_key(last, &[u8::MAX; 32]);
    let later: Vec<ReconciledEntry> = rows.rows(last.journal.as_bytes(), Some(&after), 1)?;
    Ok(!later.is_empty())
}
