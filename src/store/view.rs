//! Reading the state at one index.

use std::ops::{Bound, Range};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use strongroom_rows::terms::{self, INDEX, Number};
use strongroom_rows::{KeyedTables, StateError, Tables};
use strongroom_util::metrics::Counters;
use strongroom_util::mutex::lock;
use strongroom_values::ids::LogPosition;

use super::StoreError;
use super::applied::{Applied, Effect};
use super::database::{Database, ShortKey};
use super::decision::Decision;
use super::format::Payload;
use super::index::{self, Index};
use super::memtable::{Changes, Epoch, MemtableRows, is_only_row};
use crate::metrics::Reader;

/// The state after one entry, however much is applied meanwhile. Cheap to make. Drop it soon, because no
/// write reaches the database while it lives: use it within a request, not while a report is sent (which
/// reads a [`spool`](super::spool)).
#[derive(Clone)]
pub struct View {
    pub(super) database: Database,
    pub(super) index: Index,
    pub(super) position: Option<LogPosition>,
    pub(super) rows: Arc<MemtableRows>,
    /// Where its reads are counted, and for whom.
    pub(super) reads: (Counters<Reader>, Reader),
    pub(super) last_number: LastNumber,
    pub(super) _epoch: Epoch,
    /// The folder of a [temporary copy](View::rewritten).
    pub(super) _folder: Option<Arc<tempfile::TempDir>>,
}

/// The last term whose number was looked up. Each row of a computer is found by the same term, and they are read together.
#[derive(Default)]
pub(super) struct LastNumber(Mutex<Option<(ShortKey, Option<Number>)>>);

impl LastNumber {
    pub fn forget_unless(&mut self, is_unchanged: impl FnOnce(&[u8]) -> bool) {
        lock(&self.0).take_if(|(term, _)| !is_unchanged(term));
    }
}

impl Clone for LastNumber {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl View {
    /// The last entry in this state.
    pub fn position(&self) -> Option<LogPosition> {
        self.position
    }

    /// This state as it will be once the next `entries` of the log are applied. Nobody else sees their rows, which need
    /// not be committed.
    ///
    /// # Errors
    /// [`StoreError::Entry`] if one does not follow the one before it.
    pub fn after(
        mut self,
        entries: impl IntoIterator<Item = (LogPosition, Payload)>,
    ) -> Result<Self, StoreError> {
        let mut changes = Changes::new();
        for (position, payload) in entries {
            check_follows(self.position, position, &payload, true)?;
            if let Payload::Decision(decision) = payload {
                let mut entries = entries_of(&decision, |key| {
                    changes.get(key).map_or_else(|| self.uncounted(key), |change| Ok(change.clone()))
                })?;
                self.index.announce(&entries);
                changes.extend(decision.changes());
                changes.append(&mut entries);
            }
            self.position = Some(position);
        }
        if !changes.is_empty() {
            Arc::make_mut(&mut self.rows).cover(&changes);
            self.last_number = LastNumber::default();
        }
        Ok(self)
    }

    /// What the entry at `position` with these `changes` makes of this state, which stands at `applied`. The digest is
    /// computed from this replica's own rows, so a row that is damaged here shows when replicas compare their digests.
    pub(super) fn effect(
        &self,
        changes: impl Iterator<Item = (Bytes, Option<Bytes>)>,
        mut applied: Applied,
        position: LogPosition,
    ) -> Result<Effect, StoreError> {
        let mut changes = Changes::from_iter(changes);
        let (mut entries, mut failure) = (Changes::new(), Ok(()));
        changes.retain(|key, after| match self.value_at(key) {
            // An unchanged row needs no hash, and no place in the memtable.
            Ok(before) if before == *after => false,
            Ok(before) => {
                applied.change(key, before.as_deref(), after.as_deref());
                index::derive(&mut entries, key, before.as_deref(), after.as_deref());
                true
            }
            Err(error) => {
                failure = Err(error);
                false
            }
        });
        applied.advance(position);
        failure.map(|()| Effect { changes, entries, applied })
    }

    /// This view, with its reads counted for `reader`.
    pub fn of(mut self, reader: Reader) -> Self {
        self.reads.1 = reader;
        self
    }

    fn count_read(&self) {
        self.reads.0.count(self.reads.1);
    }

    /// The value under the key of a row, from the memtable or else from the database.
    pub(super) fn value_at(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if !is_only_row(key) {
            self.count_read();
        }
        self.uncounted(key)
    }

    fn uncounted(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match self.rows.get(key) {
            Some(change) => Ok(change),
            None => unless_damaged(|| self.database.get(key)),
        }
    }

    /// At most `limit` values whose keys are in `range`. `changes` mask the memtable, which masks the
    /// database.
    pub(super) fn values_in(
        &self,
        range: &PrefixRange,
        changes: &Changes,
        limit: usize,
    ) -> Result<Vec<Bytes>, StoreError> {
        if range.prefix[0] == INDEX {
            if self.index.lacks(&range.prefix) {
                let new = changes.range::<[u8], _>(range.bounds()).filter(|(_, change)| change.is_some());
                return Ok(new.take(limit).map(|(key, _)| key.slice(1..)).collect());
            }
            let keys = self.index.keys(range.bounds().0, &range.prefix);
            let entries = self.merge(range, changes, keys.map(|key| Ok((key, Bytes::new()))), limit)?;
            return Ok(entries.into_iter().map(|(key, _)| key.slice(1..)).collect());
        }
        Ok(self.rows_in(range, changes, limit)?.into_iter().map(|(_, value)| value).collect())
    }

    fn rows_in(
        &self,
        range: &PrefixRange,
        changes: &Changes,
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
        self.count_read();
        let (lower, upper) = range.bounds();
        let stored =
            (!self.database.filter.lacks_prefix(&range.prefix)).then(|| self.database.between(lower, upper));
        unless_damaged(|| self.merge(range, changes, stored.into_iter().flatten(), limit))
    }

    fn merge(
        &self,
        range: &PrefixRange,
        changes: &Changes,
        stored: impl Iterator<Item = Result<(Bytes, Bytes), StoreError>>,
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
        let mut changed = changes.range::<[u8], _>(range.bounds()).peekable();
        let (mut overlaid, mut stored) = (self.rows.first(range.bounds()), stored.peekable());
        let mut rows = Vec::new();
        while rows.len() < limit {
            let stored_key = match stored.peek() {
                Some(Ok((key, _))) => Some(key),
                Some(Err(_)) => return stored.next().transpose().map(|_| rows),
                None => None,
            };
            let keys =
                [changed.peek().map(|(key, _)| *key), overlaid.as_ref().map(|(key, _)| key), stored_key];
            let Some(key) = keys.into_iter().flatten().min().cloned() else { break };
            let change = changed.next_if(|(at, _)| **at == key).map(|(_, change)| change.clone());
            let slot = overlaid.take_if(|(at, _)| *at == key).map(|(_, change)| change);
            let row = stored.next_if(|row| row.as_ref().is_ok_and(|(at, _)| *at == key));
            let (is_overlaid, row) = (slot.is_some(), row.transpose()?.map(|(_, value)| Some(value)));
            rows.extend(change.or(slot).or(row).flatten().map(|value| (key.clone(), value)));
            if is_overlaid && rows.len() < limit {
                overlaid = self.rows.first((Bound::Excluded(&key), range.bounds().1));
            }
        }
        Ok(rows)
    }

    /// As [`Tables::number`], with `changes` over the entries of this view.
    pub(super) fn number_with(&self, term: &[u8], changes: &Changes) -> Result<Option<Number>, StoreError> {
        let mut last = lock(&self.last_number.0);
        if let Some((_, number)) = last.as_ref().filter(|(last, _)| last[..] == *term) {
            return Ok(*number);
        }
        let entries = self.values_in(&PrefixRange::new(INDEX, term, None), changes, 1)?;
        let number = entries.first().and_then(|entry| entry.last_chunk().copied());
        *last = Some((term.into(), number));
        Ok(number)
    }
}

/// The changes of the index by `decision`. `before` gives the value that a row has before it.
pub(super) fn entries_of(
    decision: &Decision,
    before: impl Fn(&[u8]) -> Result<Option<Bytes>, StoreError>,
) -> Result<Changes, StoreError> {
    let mut entries = Changes::new();
    for (key, after) in decision.rows().filter(|(key, _)| terms::INDEXED.contains(&key[0])) {
        index::derive(&mut entries, key, before(key)?.as_deref(), after);
    }
    Ok(entries)
}

/// Checks that the entry at `position` may be applied to a state that stands at `last`. A skipped entry would be missing
/// from this replica for ever, and a decision is wrong on any other state than the one that it was made on.
pub(super) fn check_follows(
    last: Option<LogPosition>,
    position: LogPosition,
    payload: &Payload,
    every_entry: bool,
) -> Result<(), StoreError> {
    let follows = |last: LogPosition| {
        position > last && (position.index == last.index + 1 || (!every_entry && position.index > last.index))
    };
    let last_or_none = last.unwrap_or_default();
    let why = match payload {
        _ if !last.is_none_or(follows) => {
            format!("it is out of sequence, because the last applied entry is {}", last_or_none.index)
        }
        Payload::Decision(decision) if decision.base() != last_or_none => {
            let LogPosition { term, index } = decision.base();
            format!("it was decided after entry {index} of term {term}, which is not the last applied entry")
        }
        _ => return Ok(()),
    };
    let reason = format!("{why}. Restart the node, and report a bug if the error persists");
    Err(StoreError::Entry { index: position.index, reason })
}

/// On damaged files sled may panic instead of returning an error. That must not count as a bug of the reader: a background
/// duty would stop the node at every start, before the scrub has found the damage and had it repaired.
pub(super) fn unless_damaged<T>(read: impl FnOnce() -> Result<T, StoreError>) -> Result<T, StoreError> {
    catch_unwind(AssertUnwindSafe(read)).unwrap_or_else(|_| {
        Err(StoreError::Damaged("the storage engine crashed while reading it".to_owned()))
    })
}

/// The keys of a table that begin with a prefix and come after some key.
pub(super) struct PrefixRange {
    pub prefix: ShortKey,
    pub lower: Bound<ShortKey>,
    pub end: ShortKey,
}

impl PrefixRange {
    pub(super) fn new(table: u8, prefix: &[u8], after: Option<&[u8]>) -> Self {
        let first = short_key(table, prefix);
        let mut end = first.clone();
        // `end` is the first key behind all that begin with `first`. It exists: table numbers are below 255.
        while end.last() == Some(&u8::MAX) {
            end.pop();
        }
        if let Some(last) = end.last_mut() {
            *last += 1;
        }
        let lower = match after.map(|after| short_key(table, after)) {
            Some(after) if after >= end => Bound::Included(end.clone()),
            Some(after) if after >= first => Bound::Excluded(after),
            _ => Bound::Included(first.clone()),
        };
        Self { prefix: first, lower, end }
    }

    pub(super) fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        (self.lower.as_ref().map(ShortKey::as_slice), Bound::Excluded(&self.end))
    }
}

/// The key of a row among those of all tables: the number of the table, then the key within it.
pub(super) fn short_key(table: u8, key: &[u8]) -> ShortKey {
    let mut whole = ShortKey::from(&[table]);
    whole.extend_from_slice_copy(key);
    whole
}

impl From<StoreError> for StateError {
    fn from(error: StoreError) -> Self {
        Self(Box::new(error))
    }
}

impl KeyedTables for View {
    fn between(
        &self,
        table: u8,
        keys: Range<&[u8]>,
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, StateError> {
        let (lower, end) = (Bound::Included(short_key(table, keys.start)), short_key(table, keys.end));
        let rows =
            self.rows_in(&PrefixRange { prefix: short_key(table, &[]), lower, end }, &Changes::new(), limit)?;
        Ok(rows.into_iter().map(|(key, value)| (key.slice(1..), value)).collect())
    }
}

impl Tables for View {
    fn get(&self, table: u8, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        Ok(self.value_at(&short_key(table, key))?)
    }

    fn range(
        &self,
        table: u8,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Bytes>, StateError> {
        Ok(self.values_in(&PrefixRange::new(table, prefix, after), &Changes::new(), limit)?)
    }

    fn number(&self, term: &[u8]) -> Result<Option<Number>, StateError> {
        Ok(self.number_with(term, &Changes::new())?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_of_the_database_is_an_error_of_the_read() {
        assert!(matches!(unless_damaged::<()>(|| panic!("a damaged page")), Err(StoreError::Damaged(_))));
    }
}
