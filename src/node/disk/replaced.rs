//! Decides whether a state that is being [replaced](strongroom_store::replaced) must be kept. Keys are never deleted, and a
//! right that has ended stays ended. So if the new state lacks either, the cluster has lost it, and
//! `raft::salvage` gives it back from the old one.

use strongroom_domain::audit::{Event as _, EventKind, Heads};
use strongroom_domain::keys::KeyIndex;
use strongroom_domain::state::Table;
use strongroom_domain::state::rows::{ONLY_ROW, number_key};
use strongroom_domain::trail::AuditRecord;
use strongroom_store::StoreError;
use strongroom_store::replaced::StoredRows;
use strongroom_upgrade::{comparable_upto, decode_row};

/// The node's [`HasMore`](strongroom_store::replaced::HasMore).
pub(super) fn has_more(old: &StoredRows<'_>, new: &StoredRows<'_>, upto: u64) -> Result<bool, StoreError> {
    let upto = comparable_upto(old, new, upto)?;
    Ok(has_more_keys(old, new, upto.keys)? || has_more_changes(old, new, upto.records)?)
}

/// Whether `old` has a key of an entry up to `upto` that `new` lacks, or holds with another secret.
fn has_more_keys(old: &StoredRows<'_>, new: &StoredRows<'_>, upto: u64) -> Result<bool, StoreError> {
    let secret = |value: &[u8]| decode_row::<KeyIndex>(value).map(|key| key.fingerprint);
    let mut kept = new.table(Table::Key as u8).peekable();
    for row in old.table(Table::Key as u8) {
        let (id, key) = row?;
        while kept.next_if(|row| row.as_ref().is_ok_and(|(other, _)| *other < id)).is_some() {}
        match kept.next_if(|row| row.as_ref().is_ok_and(|(other, _)| *other == id)) {
            Some(Ok((_, same))) if same == key || secret(&same).ok() == secret(&key).ok() => {}
            _ if decode_row::<KeyIndex>(&key).is_ok_and(|key| key.position.index > upto) => {}
            _ => return Ok(true),
        }
    }
    Ok(false)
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
