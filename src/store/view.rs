//! Reading the state, and changing it by one entry.

use std::cell::RefCell;
use std::ops::Bound;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use hashbrown::HashMap;
use strongroom_domain::state::{Encode, Row, Rows, State, StateError, Table, decode_row};
use strongroom_util::metrics::Counters;
use strongroom_values::ids::LogPosition;

use super::StoreError;
use super::applied::{Applied, Effect};
use super::database::{Database, ShortKey};
use super::memtable::{Changes, Epoch, MemtableRows, RowChange, is_only_row};
use crate::metrics::Reader;

/// The rows that a transaction writes share buffers of this size.
const WRITTEN_BUFFER_BYTES: usize = 4 * 1024;

/// The state after one entry, however much is applied meanwhile. Cheap to make. Drop it soon, because no
/// write reaches the database while it lives: use it within a request, not while a report is sent (which
/// reads a [`spool`](super::spool)).
#[derive(Clone)]
pub struct View {
    pub(super) database: Database,
    pub(super) position: Option<LogPosition>,
    pub(super) rows: Arc<MemtableRows>,
    /// Where its reads are counted, and for whom.
    pub(super) reads: (Counters<Reader>, Reader),
    pub(super) _epoch: Epoch,
}

impl View {
    /// The last entry in this state.
    pub fn position(&self) -> Option<LogPosition> {
        self.position
    }

    /// This view, with its reads counted for `reader`.
    pub(super) fn of(mut self, reader: Reader) -> Self {
        self.reads.1 = reader;
        self
    }

    fn count_read(&self) {
        self.reads.0.count(self.reads.1);
    }

    /// The value under the key of a row, from the memtable or else from the database.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if !is_only_row(key) {
            self.count_read();
        }
        match self.rows.get(key) {
            Some(change) => Ok(change),
            None => unless_damaged(|| self.database.get(key)),
        }
    }

    /// At most `limit` values whose keys are in `range`. `changes` mask the memtable, which masks the
    /// database.
    fn range(&self, range: &PrefixRange, changes: &Changes, limit: usize) -> Result<Vec<Bytes>, StoreError> {
        self.count_read();
        unless_damaged(|| self.merge(range, changes, limit))
    }

    fn merge(&self, range: &PrefixRange, changes: &Changes, limit: usize) -> Result<Vec<Bytes>, StoreError> {
        let bounds = || (range.lower.as_ref().map(ShortKey::as_slice), Bound::Excluded(range.end.as_slice()));
        let mut changed = changes.range::<[u8], _>(bounds()).peekable();
        let mut overlaid = self.rows.first(bounds());
        let in_database = || self.database.between(bounds().0, bounds().1);
        let mut resting = (!self.database.filter.lacks_prefix(&range.prefix))
            .then(in_database)
            .into_iter()
            .flatten()
            .peekable();
        let mut values = Vec::new();
        while values.len() < limit {
            let database_key = match resting.peek() {
                Some(Ok((key, _))) => Some(key.clone()),
                Some(Err(_)) => return resting.next().transpose().map(|_| values),
                None => None,
            };
            let keys = [
                changed.peek().map(|(key, _)| *key),
                overlaid.as_ref().map(|(key, _)| key),
                database_key.as_ref(),
            ];
            let Some(key) = keys.into_iter().flatten().min().cloned() else { break };
            let change = changed.next_if(|(at, _)| **at == key).map(|(_, change)| change.clone());
            let slot = overlaid.take_if(|(at, _)| *at == key).map(|(_, change)| change);
            if slot.is_some() {
                overlaid = self.rows.first((Bound::Excluded(&key), bounds().1));
            }
            let row = resting.next_if(|row| row.as_ref().is_ok_and(|(at, _)| *at == key));
            let row = row.transpose()?.map(|(_, value)| Some(value));
            if let Some(Some(value)) = change.or(slot).or(row) {
                values.push(value);
            }
        }
        Ok(values)
    }
}

/// On damaged files sled may panic instead of returning an error. That must not count as a bug of the reader: a background
/// duty would stop the node at every start, before the scrub has found the damage and had it repaired.
fn unless_damaged<T>(read: impl FnOnce() -> Result<T, StoreError>) -> Result<T, StoreError> {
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
    pub(super) fn new(table: Table, prefix: &[u8], after: Option<&[u8]>) -> Self {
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
}

/// The key of a row among those of all tables: the number of the table, then the key within it.
pub(super) fn row_key<R: Row>(key: &[u8]) -> Vec<u8> {
    short_key(R::TABLE, key).into_vec()
}

/// The [`row_key`], without an allocation.
pub(super) fn short_key(table: Table, key: &[u8]) -> ShortKey {
    let mut whole = ShortKey::from(&[table as u8]);
    whole.extend_from_slice_copy(key);
    whole
}

impl From<StoreError> for StateError {
    fn from(error: StoreError) -> Self {
        Self(Box::new(error))
    }
}

impl Rows for View {
    fn value(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        Ok(self.get(&short_key(table, key))?)
    }

    fn values(
        &self,
        table: Table,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Bytes>, StateError> {
        Ok(self.range(&PrefixRange::new(table, prefix, after), &Changes::new(), limit)?)
    }
}

/// One entry while it is applied: its own changes over the state before it. They take effect when it is
/// finished.
pub struct Transaction {
    view: View,
    changes: Changes,
    /// The [bits](table_bit) of the tables in `changes`. Most reads are of other tables.
    changed_tables: u128,
    /// Rows before the entry that were read by key. Most changed rows were read first, and the digest needs
    /// them again.
    read: RefCell<HashMap<ShortKey, RowChange>>,
    /// The last row that was written, with its key in front.
    encoded: Vec<u8>,
    /// Space for the next keys and values of `changes`.
    written: BytesMut,
}

impl Transaction {
    /// A transaction without changes.
    pub fn over(view: View) -> Self {
        Self {
            view,
            changes: Changes::new(),
            changed_tables: 0,
            read: RefCell::default(),
            encoded: Vec::new(),
            written: BytesMut::new(),
        }
    }

    /// The rows of one table that it has written.
    pub(super) fn written<R: Row>(&self) -> Result<Vec<R>, StateError> {
        let own = self.changes.iter().filter(|(key, _)| key[0] == R::TABLE as u8);
        own.filter_map(|(_, change)| change.as_deref()).map(decode_row).collect()
    }

    /// The value under the key of a row.
    fn get(&self, key: &[u8]) -> Result<RowChange, StoreError> {
        if self.changed_tables & table_bit(key) != 0
            && let Some(change) = self.changes.get(key)
        {
            return Ok(change.clone());
        }
        if is_only_row(key) {
            return self.view.get(key);
        }
        if let Some(value) = self.read.borrow().get(key) {
            return Ok(value.clone());
        }
        let value = self.view.get(key)?;
        self.read.borrow_mut().insert(ShortKey::from(key), value.clone());
        Ok(value)
    }

    /// The changes of the entry, and the position and digest after it.
    pub(super) fn finish(self, mut applied: Applied, position: LogPosition) -> Result<Effect, StoreError> {
        let Self { view, mut changes, read, .. } = self;
        let mut read = read.into_inner();
        let mut failure = None;
        changes.retain(|key, after| {
            let before = match read.remove(&key[..]).map_or_else(|| view.get(key), Ok) {
                Ok(before) => before,
                Err(error) => {
                    failure = Some(error);
                    return false;
                }
            };
            // An unchanged row needs no hash, and no place in the memtable.
            if before == *after {
                return false;
            }
            applied.change(key, before.as_deref(), after.as_deref());
            true
        });
        if let Some(error) = failure {
            return Err(error);
        }
        applied.advance(position);
        Ok(Effect { changes, applied })
    }

    /// The key and the value of `row`.
    fn encode(&mut self, table: Table, key: &[u8], row: &dyn Encode) -> (Bytes, Bytes) {
        let Self { encoded, written, .. } = self;
        encoded.clear();
        encoded.push(table as u8);
        encoded.extend_from_slice(key);
        let key_bytes = encoded.len();
        row.encode_into(encoded);
        if written.capacity() < encoded.len() {
            *written = BytesMut::with_capacity(WRITTEN_BUFFER_BYTES.max(encoded.len()));
        }
        written.extend_from_slice(encoded);
        (written.split_to(key_bytes).freeze(), written.split().freeze())
    }

    /// Returns whether it is the first change of this row.
    fn change(&mut self, key: Bytes, change: RowChange) -> bool {
        self.changed_tables |= table_bit(&key);
        self.changes.insert(key, change).is_none()
    }
}

/// A bit for the table of a row's key. Two tables may share one.
fn table_bit(key: &[u8]) -> u128 {
    1_u128.rotate_left(key[0].into())
}

impl Rows for Transaction {
    fn value(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        Ok(self.get(&short_key(table, key))?)
    }

    fn values(
        &self,
        table: Table,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Bytes>, StateError> {
        let is_changed = self.changed_tables & table_bit(&[table as u8]) != 0;
        let changes = if is_changed { &self.changes } else { &Changes::new() };
        Ok(self.view.range(&PrefixRange::new(table, prefix, after), changes, limit)?)
    }
}

impl State for Transaction {
    fn write(&mut self, table: Table, key: &[u8], row: &dyn Encode, is_new: bool) {
        debug_assert!(
            !is_new || !matches!(self.value(table, key), Ok(Some(_))),
            "a row of table {table:?} that was to be new is there"
        );
        let (whole_key, value) = self.encode(table, key, row);
        // A row that an earlier command of this entry removed may have existed before the entry.
        if self.change(whole_key, Some(value)) && is_new {
            self.read.get_mut().insert(short_key(table, key), None);
        }
    }

    fn remove(&mut self, table: Table, key: &[u8]) {
        self.change(short_key(table, key).into_vec().into(), None);
    }
}

#[cfg(test)]
mod tests {
    use strongroom_domain::cluster::DepartedNode;
    use strongroom_domain::state::StateExt as _;
    use strongroom_values::ids::Timestamp;

    use super::*;
    use crate::format;
    use crate::shared::{OpenDatabase, SharedState};

    fn departed(id: u64, at: u64) -> DepartedNode {
        DepartedNode { id, at: Timestamp(at) }
    }

    /// Applies `write` to a database with rows 1 and 2, and returns whether the digest matches the rows.
    fn sums_up(write: impl FnOnce(&mut Transaction)) -> bool {
        let root = tempfile::tempdir().unwrap();
        let database = Database::open(&root.path().join("1"), 1024 * 1024).unwrap();
        let mut resting = Applied::default();
        let rows: Changes = [1, 2]
            .map(|id| departed(id, 7))
            .map(|row| (row_key::<DepartedNode>(&row.key()).into(), Some(format::encode(&row).into())))
            .into();
        for (key, value) in &rows {
            resting.change(key, None, value.as_deref());
        }
        database.write(&rows, &resting).unwrap();
        let shared = SharedState::new(
            OpenDatabase::new(database.clone(), resting.clone()).unwrap(),
            usize::MAX,
            usize::MAX,
        );
        let mut transaction = Transaction::over(shared.view().unwrap());
        write(&mut transaction);
        let effect = transaction.finish(resting, LogPosition { term: 1, index: 1 }).unwrap();
        database.write(&effect.changes, &effect.applied).unwrap();
        effect.applied.describes(&database.recount().unwrap())
    }

    #[test]
    fn the_sum_is_that_of_the_rows_also_of_those_that_nobody_looked_for() {
        assert!(sums_up(|rows| rows.put_new(&departed(3, 1))));
        assert!(sums_up(|rows| {
            rows.put_new(&departed(3, 1));
            rows.put(&departed(3, 2));
            rows.delete::<DepartedNode>(&departed(3, 2).key());
            rows.put_new(&departed(3, 4));
        }));
        assert!(sums_up(|rows| rows.put(&departed(1, 8))));
    }

    #[test]
    fn a_row_that_the_same_entry_removed_is_new_but_was_there() {
        assert!(sums_up(|rows| {
            rows.delete::<DepartedNode>(&departed(1, 7).key());
            rows.put_new(&departed(1, 9));
        }));
    }

    #[test]
    #[should_panic(expected = "that was to be new is there")]
    #[cfg(debug_assertions)]
    fn where_debug_assertions_are_on_a_row_that_is_not_new_is_noticed() {
        sums_up(|rows| rows.put_new(&departed(1, 9)));
    }

    #[test]
    fn a_panic_of_the_database_is_an_error_of_the_read() {
        assert!(matches!(unless_damaged::<()>(|| panic!("a damaged page")), Err(StoreError::Damaged(_))));
    }
}
