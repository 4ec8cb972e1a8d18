//! Keeps decoded rows for the length of one log entry or request.
//!
//! The steps of a command each look up what they need: an imported key reads its computer to find it, to assign its user and to
//! store the key. Through [`Cached`], the store is asked and the row is decoded only the first time, and no step has to pass rows to the next.

use std::any::Any;
use std::cell::RefCell;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use bytes::Bytes;
use hashbrown::HashMap;
use smallvec::SmallVec;

use super::typed::{read, read_range};
use super::{Encode, Row, Rows, State, StateError, Table, Visibility};

/// Most rows and ranges that are kept. The cache then starts again, so a command that scans a table does not hold all of it.
const ENTRIES_MAX: usize = 16_384;
/// Most rows of a range that is kept. Ranges that are read repeatedly are short, such as the keys of one computer.
const RANGE_ROWS_MAX: usize = 16;
/// Enough entries for a command about one computer.
const USUAL_ENTRIES: usize = 28;

/// A decoded row or range of any type.
type Kept = Arc<dyn Any + Send + Sync>;
/// A key or a prefix within a table, and the number of that table.
type Key = SmallVec<u8, 40>;

/// Rows or a state that reads and decodes each row at most once.
pub struct Cached<S> {
    /// A reference to the rows or the state.
    inner: S,
    cache: Cache,
}

/// The decoded rows of a [`Cached`], including those that a scope hides.
pub struct Cache(RefCell<Entries>);

/// Nothing iterates over these maps, so their order cannot make replicas differ.
struct Entries {
    /// `None` if the row is known to be absent.
    rows: HashMap<Key, Option<Kept>>,
    /// A vector of all rows that have a prefix, and the count in `writes` of their table when they were read.
    ranges: HashMap<Key, (u32, Kept)>,
    /// How often each table was written. A write outdates all ranges of its table.
    writes: [u32; 256],
}

impl<S> Cached<S> {
    /// An empty cache over `inner`, which must not change by any other way.
    pub fn new(inner: S) -> Self {
        let entries =
            Entries { rows: HashMap::with_capacity(USUAL_ENTRIES), ranges: HashMap::new(), writes: [0; 256] };
        Self { inner, cache: Cache(entries.into()) }
    }
}

impl Cache {
    pub(super) fn row<R: Row>(&self, rows: &dyn Rows, key: &[u8]) -> Result<Option<Arc<R>>, StateError> {
        match self.0.borrow().row(R::TABLE as u8, key) {
            Some(None) => return Ok(None),
            // One table may be read as two types, so the kept row may be of another.
            Some(Some(kept)) if let Ok(row) = kept.clone().downcast() => return Ok(Some(row)),
            Some(Some(_)) | None => {}
        }
        let row = read::<R>(rows, key)?.map(Arc::new);
        self.0.borrow_mut().keep_row(R::TABLE as u8, key, row.clone().map(|row| row as Kept));
        Ok(row)
    }

    pub(super) fn range<R: Row>(
        &self,
        rows: &dyn Rows,
        prefix: &[u8],
        limit: usize,
    ) -> Result<Vec<R>, StateError> {
        if let Some(known) = self.0.borrow().range(R::TABLE as u8, prefix)
            && let Some(known) = known.downcast_ref::<Vec<R>>()
        {
            return Ok(known[..limit.min(known.len())].to_vec());
        }
        let found = read_range(rows, prefix, None, limit)?;
        // A range that has reached its limit may have more rows.
        if found.len() < limit.min(RANGE_ROWS_MAX) {
            self.0.borrow_mut().keep_range(R::TABLE as u8, prefix, Arc::new(found.clone()));
        }
        Ok(found)
    }

    /// Notes a write. A row that nobody has read, such as a new audit record, is not kept.
    pub(super) fn written<R: Row>(&self, key: &[u8], row: &R) {
        if let Some(entry) = self.0.borrow_mut().written(R::TABLE as u8, key, R::IS_CACHED) {
            *entry = Some(Arc::new(row.clone()));
        }
    }

    pub(super) fn removed(&self, table: Table, key: &[u8]) {
        if let Some(entry) = self.0.borrow_mut().written(table as u8, key, true) {
            *entry = None;
        }
    }
}

impl Entries {
    fn row(&self, table: u8, key: &[u8]) -> Option<&Option<Kept>> {
        self.rows.get(&key_of(table, key))
    }

    fn range(&self, table: u8, prefix: &[u8]) -> Option<&Kept> {
        let (writes, rows) = self.ranges.get(&key_of(table, prefix))?;
        (*writes == self.writes[usize::from(table)]).then_some(rows)
    }

    fn keep_row(&mut self, table: u8, key: &[u8], row: Option<Kept>) {
        self.make_room();
        self.rows.insert(key_of(table, key), row);
    }

    fn keep_range(&mut self, table: u8, prefix: &[u8], rows: Kept) {
        self.make_room();
        self.ranges.insert(key_of(table, prefix), (self.writes[usize::from(table)], rows));
    }

    /// Notes a write. Returns the entry of the row if it has one, unless the new row cannot be kept.
    fn written(&mut self, table: u8, key: &[u8], can_be_kept: bool) -> Option<&mut Option<Kept>> {
        self.writes[usize::from(table)] += 1;
        let key = key_of(table, key);
        if !can_be_kept {
            self.rows.remove(&key);
        }
        self.rows.get_mut(&key)
    }

    fn make_room(&mut self) {
        if self.rows.len() + self.ranges.len() >= ENTRIES_MAX {
            self.rows.clear();
            self.ranges.clear();
        }
    }
}

fn key_of(table: u8, key: &[u8]) -> Key {
    let mut whole = Key::from(key);
    whole.push(table);
    whole
}

impl<S> Cached<S> {
    /// The rows behind the cache.
    pub fn inner(&self) -> &S {
        &self.inner
    }
}

impl<S: Deref<Target: Rows>> Rows for Cached<S> {
    fn value(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        self.inner.value(table, key)
    }

    fn values(
        &self,
        table: Table,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Bytes>, StateError> {
        self.inner.values(table, prefix, after, limit)
    }

    fn cache(&self) -> Option<&Cache> {
        Some(&self.cache)
    }

    fn scope(&self) -> Option<&dyn Visibility> {
        self.inner.scope()
    }
}

impl<S: DerefMut<Target: State>> State for Cached<S> {
    fn write(&mut self, table: Table, key: &[u8], row: &dyn Encode) {
        debug_assert!(self.inner.cache().is_none(), "the inner cache would miss this write");
        self.inner.write(table, key, row);
    }

    fn remove(&mut self, table: Table, key: &[u8]) {
        debug_assert!(self.inner.cache().is_none(), "the inner cache would miss this removal");
        self.inner.remove(table, key);
    }
}

#[cfg(test)]
mod tests {
    use strongroom_values::ids::{Role, Timestamp};

    use super::*;
    use crate::computers::Computer;
    use crate::computers::names::MachineName;
    use crate::policy::{self, PolicyRecord};
    use crate::state::memory::{Memory, rows_read};
    use crate::state::{RowsExt as _, StateExt as _};
    use crate::testing::identity;

    fn machine(name: &str, at: u64) -> Computer {
        Computer::first_heard_of(name.parse().unwrap(), Timestamp(at))
    }

    #[test]
    fn a_row_is_decoded_once_and_follows_writes() {
        let mut state = Memory::new();
        state.put(&machine("PC-1", 1));
        let mut cached = Cached::new(&mut state);
        let read = |cached: &Cached<_>, name: &[u8]| cached.row::<Computer>(name).unwrap();
        assert_eq!(
            rows_read(|| (0..3).for_each(|_| assert_eq!(read(&cached, b"PC-1"), Some(machine("PC-1", 1))))),
            1
        );
        assert_eq!(read(&cached, b"PC-2"), None);

        cached.put(&machine("PC-1", 2));
        cached.put_new(&machine("PC-2", 3));
        assert_eq!(
            [read(&cached, b"PC-1"), read(&cached, b"PC-2")],
            [Some(machine("PC-1", 2)), Some(machine("PC-2", 3))]
        );
        let shared = |cached: &Cached<_>| cached.shared::<Computer>(b"PC-1").unwrap();
        assert_eq!(rows_read(|| assert_eq!(shared(&cached).as_deref(), Some(&machine("PC-1", 2)))), 0);
        cached.delete::<Computer>(b"PC-1");
        assert_eq!(shared(&cached), None);
        assert_eq!(read(&cached, b"PC-1"), None);
    }

    #[test]
    fn a_range_follows_writes_and_is_not_cut_by_an_earlier_limit() {
        let (prefix, machine) = (b"PC-1\0", machine("PC-1", 1).id);
        let row = |number: usize| MachineName::reported(&machine, &format!("name-{number:02}")).unwrap();
        let mut state = Memory::new();
        let mut cached = Cached::new(&mut state);
        for count in 1..2 * RANGE_ROWS_MAX {
            cached.put(&row(count));
            for limit in [1, usize::MAX, 2, 0, usize::MAX] {
                let expected = Vec::from_iter((1..=count).map(row).take(limit));
                assert_eq!(cached.rows::<MachineName>(prefix, None, limit).unwrap(), expected);
            }
        }
    }

    #[test]
    fn the_policy_is_parsed_once_until_it_is_replaced() {
        let record = |days: u32| PolicyRecord {
            version: 1,
            policy: format!(r#"{{"users": {{"lapse_days": {days}}}}}"#),
            set_at: Timestamp(1),
            set_by: identity(Role::Officer, "olga"),
        };
        let mut state = Memory::new();
        state.put(&record(7));
        let mut cached = Cached::new(&mut state);
        let first = policy::in_force(&cached).unwrap();
        assert_eq!(policy::policy_version(&cached).unwrap(), 1);
        assert!(std::sync::Arc::ptr_eq(&first, &policy::in_force(&cached).unwrap()));
        cached.put(&record(9));
        assert_eq!(
            [first, policy::in_force(&cached).unwrap()].map(|policy| policy.users.lapse_days()),
            [7, 9]
        );
    }
}
