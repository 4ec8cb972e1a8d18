//! Reads log entries that were not applied. They may be damaged, or from the disk of an earlier release.

use bytes::Bytes;
use strongroom_domain::computers::Computer;
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::salvage::unapplied::{EntryRows, Unapplied};
use strongroom_domain::state::{Row, Table};
use strongroom_store::format::Payload;
use strongroom_store::remains::search_entry;
use strongroom_upgrade::{OldEntry, decode_row, keys_in_row};
use strongroom_values::ids::LogPosition;

/// Adds the keys and the keyring of an entry to `found`.
pub(super) fn collect(found: &mut Unapplied, position: LogPosition, record: &Bytes) {
    if let Some(old) = OldEntry::of(position, record) {
        old.collect(found);
    } else if let Ok(Payload::Decision(decision)) = Payload::decode(record) {
        let mut rows = EntryRows::default();
        for (key, value) in decision.rows() {
            take(&mut rows, key, value.unwrap_or_default());
        }
        found.collect(rows);
    }
}

/// As [`collect`], for an entry in which any byte may be wrong, even the one that says what kind it is.
pub(super) fn collect_damaged(found: &mut Unapplied, position: LogPosition, record: &Bytes) {
    if let Some(old) = OldEntry::of(position, record) {
        old.collect(found);
    }
    let mut rows = EntryRows::default();
    search_entry(record, &mut |key, value| take(&mut rows, key, value));
    found.collect(rows);
}

/// Returns whether this is one of the rows about keys.
fn take(rows: &mut EntryRows, key: &[u8], value: &[u8]) -> bool {
    let keys = keys_in(key, value);
    let taken = decoded(key, value).map(|computer: Computer| rows.access.push(computer.access));
    let taken = taken.or_else(|| decoded(key, value).map(|sources| rows.sources.push(sources)));
    let taken = taken.or_else(|| decoded(key, value).map(|keyring| rows.keyring = Some(keyring)));
    rows.keys.extend_from_slice(&keys);
    // A row that is damaged behind its keys may have a wrong length, so the search must go on inside it.
    taken.is_some() || (!keys.is_empty() && key[0] != Table::Computer as u8)
}

/// The recovery keys in a row. Its row key may be damaged: the sealing of a key vouches for its id.
pub(super) fn keys_in(key: &[u8], value: &[u8]) -> Vec<KeyRecord> {
    key.first().map(|table| keys_in_row(*table, value)).unwrap_or_default()
}

/// The row, if it is one of this table.
pub(super) fn decoded<R: Row>(key: &[u8], value: &[u8]) -> Option<R> {
    let (_, key) = key.split_first().filter(|(table, _)| **table == R::TABLE as u8)?;
    decode_row::<R>(value).ok().filter(|row| R::TABLE.is_numbered() || row.key() == key)
}
