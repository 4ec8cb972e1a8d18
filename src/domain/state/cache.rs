//! Keeps decoded rows for the length of one command or request.
//!
//! The steps of a command each look up what they need: an imported key reads its computer to find it, to assign its user and to update
//! the index. Through [`Cached`], the store is asked and the row is decoded only the first time, and no step has to pass rows to the next.

use std::any::Any;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use super::{Row, Rows, State, StateError, Table};

/// Most rows and ranges that are kept. The cache then starts again, so a command that scans a table does not hold all of it.
const ENTRIES_MAX: usize = 16_384;
/// Most rows of a range that is kept. Ranges that are read repeatedly are short, such as the keys of one computer.
const RANGE_ROWS_MAX: usize = 16;

/// A decoded row of any type.
type Kept = Box<dyn Any + Send>;

/// How a type of row gets into the cache and out again. [`Row`] cannot demand `Clone` for that, because it is released.
pub struct Caching<R> {
    keep: fn(&R) -> Kept,
    recall: fn(&Kept) -> Option<R>,
}

impl<R: Clone + Send + 'static> Caching<R> {
    /// The value for [`Row::CACHING`].
    pub const BY_CLONE: Option<Self> =
        Some(Self { keep: |row| Box::new(row.clone()), recall: |kept| kept.downcast_ref().cloned() });
}

/// Rows or a state that reads and decodes each row at most once.
pub struct Cached<S> {
    /// A reference to the rows or the state.
    inner: S,
    entries: RefCell<Entries>,
}

#[derive(Default)]
struct Entries {
    tables: BTreeMap<Table, TableEntries>,
    count: usize,
}

#[derive(Default)]
struct TableEntries {
    /// By key; `None` if the row is known to be absent.
    rows: BTreeMap<Vec<u8>, Option<Kept>>,
    /// By prefix: all rows that have it.
    ranges: BTreeMap<Vec<u8>, Vec<Kept>>,
}

impl<S> Cached<S> {
    /// An empty cache over `inner`, which must not change by any other way.
    pub fn new(inner: S) -> Self {
        Self { inner, entries: RefCell::default() }
    }

    fn keep(&self, table: Table, insert: impl FnOnce(&mut TableEntries)) {
        let mut entries = self.entries.borrow_mut();
        if entries.count == ENTRIES_MAX {
            *entries = Entries::default();
        }
        entries.count += 1;
        insert(entries.tables.entry(table).or_default());
    }

    fn recall<T>(&self, table: Table, find: impl FnOnce(&TableEntries) -> Option<T>) -> Option<T> {
        find(self.entries.borrow().tables.get(&table)?)
    }

    /// Notes that the row under `key` is now `row`. A row that nobody has read, such as a new audit record, is not kept.
    fn replace<R: Row>(&mut self, key: &[u8], row: Option<&R>) {
        let Some(entries) = self.entries.get_mut().tables.get_mut(&R::TABLE) else { return };
        entries.ranges.clear();
        match (entries.rows.get_mut(key), R::CACHING) {
            (Some(entry), Some(Caching { keep, .. })) => *entry = row.map(keep),
            _ => drop(entries.rows.remove(key)),
        }
    }
}

impl<S: Deref<Target: Rows>> Rows for Cached<S> {
    fn row<R: Row>(&self, key: &[u8]) -> Result<Option<R>, StateError> {
        let Some(Caching { keep, recall }) = R::CACHING else { return self.inner.row(key) };
        let known = self.recall(R::TABLE, |entries| match entries.rows.get(key)? {
            Some(kept) => recall(kept).map(Some),
            None => Some(None),
        });
        if let Some(row) = known {
            return Ok(row);
        }
        let row = self.inner.row(key)?;
        self.keep(R::TABLE, |entries| drop(entries.rows.insert(key.to_vec(), row.as_ref().map(keep))));
        Ok(row)
    }

    fn rows<R: Row>(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<Vec<R>, StateError> {
        let Some(Caching { keep, recall }) = R::CACHING.filter(|_| after.is_none()) else {
            return self.inner.rows(prefix, after, limit);
        };
        let known = self
            .recall(R::TABLE, |entries| entries.ranges.get(prefix)?.iter().take(limit).map(recall).collect());
        if let Some(rows) = known {
            return Ok(rows);
        }
        let rows = self.inner.rows(prefix, None, limit)?;
        // A range that has reached its limit may have more rows.
        if rows.len() < limit.min(RANGE_ROWS_MAX) {
            self.keep(R::TABLE, |entries| {
                drop(entries.ranges.insert(prefix.to_vec(), rows.iter().map(keep).collect()))
            });
        }
        Ok(rows)
    }

    fn rows_of_all<R: Row>(&self, after: Option<&[u8]>, limit: usize) -> Result<Vec<R>, StateError> {
        self.inner.rows_of_all(after, limit)
    }
}

impl<S: DerefMut<Target: State>> State for Cached<S> {
    fn put<R: Row>(&mut self, row: &R) {
        self.replace(&row.key(), Some(row));
        self.inner.put(row);
    }

    fn put_new<R: Row>(&mut self, row: &R) {
        self.replace(&row.key(), Some(row));
        self.inner.put_new(row);
    }

    fn delete<R: Row>(&mut self, key: &[u8]) {
        self.replace::<R>(key, None);
        self.inner.delete::<R>(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machines::{MachineRecord, UserMachine};
    use crate::policy::{self, PolicyRecord};
    use crate::state::memory::{Memory, rows_read};
    use crate::testing::identity;
    use crate::values::ids::{Role, Timestamp};

    fn machine(name: &str, at: u64) -> MachineRecord {
        MachineRecord::first_heard_of(name.parse().unwrap(), Timestamp(at))
    }

    #[test]
    fn a_row_is_decoded_once_and_follows_writes() {
        let mut state = Memory::new();
        state.put(&machine("PC-1", 1));
        let mut cached = Cached::new(&mut state);
        let read = |cached: &Cached<_>, name: &[u8]| cached.row::<MachineRecord>(name).unwrap();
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
        cached.delete::<MachineRecord>(b"PC-1");
        assert_eq!(read(&cached, b"PC-1"), None);
    }

    #[test]
    fn a_range_follows_writes_and_is_not_cut_by_an_earlier_limit() {
        let user = r"CORP\ada".parse().unwrap();
        let prefix = UserMachine::prefix(&user);
        let row = |number: usize| UserMachine {
            user: user.clone(),
            machine: format!("PC-{number:02}").parse().unwrap(),
        };
        let mut state = Memory::new();
        let mut cached = Cached::new(&mut state);
        for count in 1..2 * RANGE_ROWS_MAX {
            cached.put(&row(count));
            for limit in [1, usize::MAX, 2, 0, usize::MAX] {
                let expected = Vec::from_iter((1..=count).map(row).take(limit));
                assert_eq!(cached.rows::<UserMachine>(&prefix, None, limit).unwrap(), expected);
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
        assert_eq!(policy::lookup::policy_version(&cached).unwrap(), 1);
        assert!(std::sync::Arc::ptr_eq(&first, &policy::in_force(&cached).unwrap()));
        cached.put(&record(9));
        assert_eq!(
            [first, policy::in_force(&cached).unwrap()].map(|policy| policy.users.lapse_days()),
            [7, 9]
        );
    }
}
