//! Decides whether a state that is being [replaced](strongroom_store::replaced) must be kept. Keys are never deleted, and a
//! right that has ended stays ended. So if the new state lacks either, the cluster has lost it, and
//! `raft::salvage` gives it back from the old one.

use strongroom_domain::audit::{Event as _, EventKind, Heads};
use strongroom_domain::computers::Computer;
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::state::Table;
use strongroom_domain::state::rows::{ONLY_ROW, number_key};
use strongroom_domain::trail::AuditRecord;
use strongroom_store::StoreError;
use strongroom_store::replaced::StoredRows;
use strongroom_upgrade::{TABLES_WITH_KEYS, comparable_upto, decode_row, keys_in_row};

/// The node's [`HasMore`](strongroom_store::replaced::HasMore).
pub(super) fn has_more(old: &StoredRows<'_>, new: &StoredRows<'_>, upto: u64) -> Result<bool, StoreError> {
    let upto = comparable_upto(old, new, upto)?;
    Ok(has_more_keys(old, new, upto.keys)? || has_more_changes(old, new, upto.records)?)
}

/// Whether `old` has a key of an entry up to `upto` that `new` lacks, or holds with another secret.
fn has_more_keys(old: &StoredRows<'_>, new: &StoredRows<'_>, upto: u64) -> Result<bool, StoreError> {
    // Eight bytes of a keyed hash tell secrets apart, and a million keys may differ in their rows.
    let mark = |key: &KeyRecord| (key.id, key.fingerprint.0.first_chunk::<8>().copied());
    let (mut kept, mut has_more) = (Vec::new(), false);
    // A key may have moved to another row.
    keys_in_changed_rows(new, old, |key| kept.push(mark(key)))?;
    kept.sort_unstable();
    let has_unreadable = keys_in_changed_rows(old, new, |key| {
        has_more |= key.position.index <= upto && kept.binary_search(&mark(key)).is_err();
    })?;
    Ok(has_more || has_unreadable)
}

/// Calls `visit` with the keys in those rows of `own` that are not the same in `other`. Returns whether one of these rows may
/// have a key that cannot be read.
fn keys_in_changed_rows(
    own: &StoredRows<'_>,
    other: &StoredRows<'_>,
    mut visit: impl FnMut(&KeyRecord),
) -> Result<bool, StoreError> {
    let mut has_unreadable = false;
    for table in TABLES_WITH_KEYS {
        let mut others = other.table(table).peekable();
        for row in own.table(table) {
            let (key, value) = row?;
            while others.next_if(|row| row.as_ref().is_ok_and(|(other, _)| *other < key)).is_some() {}
            if others
                .next_if(|row| row.as_ref().is_ok_and(|row| (&row.0, &row.1) == (&key, &value)))
                .is_some()
            {
                continue;
            }
            let keys = keys_in_row(table, &value);
            has_unreadable |= match table == Table::Computer as u8 {
                true => decode_row::<Computer>(&value).is_err(),
                false => keys.is_empty(),
            };
            keys.iter().for_each(&mut visit);
        }
    }
    Ok(has_unreadable)
}

/// Whether `old` has audited an enrolment or the end of a right in an entry up to `upto`, and `new` has not.
fn has_more_changes(old: &StoredRows<'_>, new: &StoredRows<'_>, upto: u64) -> Result<bool, StoreError> {
    let Some(heads) = old.get(Table::Heads as u8, ONLY_ROW)? else { return Ok(false) };
    let last = decode_row::<Heads>(&heads).map_or(0, |heads| heads.audit.sequence);
    for sequence in (1..=last).rev() {
        let (table, key) = (Table::Audit as u8, number_key(sequence));
        let Some(record) = old.get(table, &key)? else { break };
        let Ok(record) = decode_row::<AuditRecord>(&record) else { continue };
        // Each record covers those before it.
        let kept = new.get(table, &key).ok().flatten().and_then(|kept| decode_row::<AuditRecord>(&kept).ok());
        if kept.is_some_and(|kept| kept.hash() == record.hash()) {
            break;
        }
        let AuditRecord { position, event, .. } = record;
        if position.index <= upto && (event.facts().ends_right || event.kind() == EventKind::Enrolment) {
            return Ok(true);
        }
    }
    Ok(false)
}
