//! The memtable: rows in memory that were applied and are not in the database yet.
//!
//! It consists of generations, in the order in which they go to the database. Entries are added to the active
//! one; the others are sealed. A generation ends with an entry. It keeps the [versions](super::versions) of
//! its rows, so a reader keeps the state at its index while applying goes on.
//!
//! The only row of a table is read all the time. The memtable always holds it, or
//! that there is none, even if the database has the same. The same goes for every row whose key within its
//! table is empty.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::ops::Bound;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use bytes::Bytes;
use strongroom_util::mutex::lock;

use super::applied::Applied;
use super::versions::VersionedRows;

/// A row's new value, or `None` where the row was removed.
pub(super) type RowChange = Option<Bytes>;
/// Changed rows in the order of keys.
pub(super) type Changes = BTreeMap<Bytes, RowChange>;
/// The rows of a generation. The lock is held for one lookup or one entry, and never while the disk is used.
type SharedRows = Arc<RwLock<VersionedRows>>;

/// Held by every view. A generation may go to the database when the last view from before its end is dropped:
/// that view would read rows that are newer than itself.
pub(super) type Epoch = Sender<Infallible>;

/// Memory of a row in [`Changes`] beyond its bytes, rounded up.
const ROW_OVERHEAD_BYTES: usize = 256;

/// The memtable after one entry, as readers see it.
#[derive(Clone)]
pub(super) struct MemtableRows {
    /// Those of [`is_only_row`] that exist.
    only: BTreeMap<u8, Bytes>,
    /// The generations, the newest first, and how many entries of each are visible.
    generations: VecDeque<(SharedRows, usize)>,
}

impl MemtableRows {
    /// The change of a row; `None` if the database has to be asked.
    pub fn get(&self, key: &[u8]) -> Option<RowChange> {
        if is_only_row(key) {
            return Some(self.only.get(&key[0]).cloned());
        }
        self.generations.iter().find_map(|(rows, entries)| read(rows).get(key, *entries))
    }

    /// Lays `changes` over the rows. The memtable itself does not get them.
    pub fn cover(&mut self, changes: &Changes) {
        self.generations.push_front(Default::default());
        self.push(changes);
    }

    /// Adds the changes of one entry to the newest generation. Returns their approximate memory, in bytes.
    fn push(&mut self, changes: &Changes) -> usize {
        for (key, change) in changes.iter().filter(|(key, _)| is_only_row(key)) {
            match change {
                Some(value) => self.only.insert(key[0], Bytes::copy_from_slice(value)),
                None => self.only.remove(&key[0]),
            };
        }
        let (newest, entries) = &mut self.generations[0];
        let bytes = newest.write().unwrap_or_else(PoisonError::into_inner).push(changes);
        *entries += 1;
        bytes
    }

    /// The first changed row in `range`.
    pub fn first(&self, range: (Bound<&[u8]>, Bound<&[u8]>)) -> Option<(Bytes, RowChange)> {
        let firsts =
            self.generations.iter().filter_map(|(rows, entries)| read(rows).range(range, *entries).next());
        // Among equal keys this takes the first, which is the newest.
        firsts.min_by(|(one, _), (other, _)| one.cmp(other))
    }
}

/// A panic while an entry was added ends applying, and no reader sees that entry.
fn read(rows: &SharedRows) -> RwLockReadGuard<'_, VersionedRows> {
    rows.read().unwrap_or_else(PoisonError::into_inner)
}

/// The changes of consecutive, complete entries, ready for the database.
pub(super) struct Generation {
    rows: SharedRows,
    /// The position and digest after its last entry.
    pub upto: Applied,
    bytes: usize,
    number: u64,
    /// Disconnects when no view from before it is left.
    views_before: std::sync::Mutex<Receiver<Infallible>>,
}

impl Generation {
    /// The last change of each row.
    pub fn changes(&self) -> Changes {
        let rows = read(&self.rows);
        // A map is built from a vector. One that grows would take twice the memory.
        let mut changes = Vec::with_capacity(rows.len());
        changes.extend(rows.range((Bound::Unbounded, Bound::Unbounded), usize::MAX));
        Changes::from_iter(changes)
    }

    /// Its number; they ascend.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Whether no view from before this generation is left. Waits for at most `patience`.
    pub fn views_are_gone(&self, patience: std::time::Duration) -> bool {
        use std::sync::mpsc::RecvTimeoutError;
        let views = lock(&self.views_before);
        matches!(views.recv_timeout(patience), Err(RecvTimeoutError::Disconnected))
    }
}

/// The memtable.
pub(super) struct Memtable {
    rows: Arc<MemtableRows>,
    active_bytes: usize,
    active_number: u64,
    sealed: VecDeque<Arc<Generation>>,
    bytes: usize,
    epoch: Epoch,
    views: Receiver<Infallible>,
}

impl Memtable {
    /// An empty memtable over a database with these [only rows](is_only_row).
    pub fn new(only_rows: Changes) -> Self {
        let (epoch, views) = channel();
        let only = only_rows.into_iter().filter_map(|(key, value)| Some((key[0], value?))).collect();
        Self {
            rows: Arc::new(MemtableRows { only, generations: [Default::default()].into() }),
            active_bytes: 0,
            active_number: 1,
            sealed: VecDeque::new(),
            bytes: 0,
            epoch,
            views,
        }
    }

    /// The rows as they are now, and the token that keeps the database from running ahead of them.
    pub fn share(&self) -> (Arc<MemtableRows>, Epoch) {
        (self.rows.clone(), self.epoch.clone())
    }

    /// Ends the memtable. The receiver disconnects when no view of the last epoch is left.
    pub fn into_views(self) -> Receiver<Infallible> {
        self.views
    }

    /// Approximate memory, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Approximate memory of the unsealed part, in bytes.
    pub fn active_bytes(&self) -> usize {
        self.active_bytes
    }

    /// Changed rows that are not in the database yet; a row counts once for each generation that changed it.
    pub fn len(&self) -> usize {
        self.rows.generations.iter().map(|(rows, _)| read(rows).len()).sum()
    }

    /// The number of the newest generation that waits for the database.
    pub fn newest_sealed(&self) -> Option<u64> {
        self.sealed.back().map(|sealed| sealed.number)
    }

    /// Generations that wait for the database.
    pub fn sealed_len(&self) -> usize {
        self.sealed.len()
    }

    /// Adds the changes of one entry.
    pub fn put(&mut self, changes: &Changes) {
        if changes.is_empty() {
            return;
        }
        let bytes = Arc::make_mut(&mut self.rows).push(changes);
        self.active_bytes += bytes;
        self.bytes += bytes;
    }

    /// Ends the active generation at `upto`, the state after the last entry. Returns its number.
    pub fn seal(&mut self, upto: Applied) -> u64 {
        let (epoch, views) = channel();
        self.epoch = epoch;
        let views_before = std::mem::replace(&mut self.views, views);
        let number = self.active_number;
        self.sealed.push_back(Arc::new(Generation {
            rows: self.rows.generations[0].0.clone(),
            upto,
            bytes: std::mem::take(&mut self.active_bytes),
            number,
            views_before: views_before.into(),
        }));
        Arc::make_mut(&mut self.rows).generations.push_front(Default::default());
        self.active_number += 1;
        number
    }

    /// The generation that goes to the database next.
    pub fn oldest(&self) -> Option<Arc<Generation>> {
        self.sealed.front().cloned()
    }

    /// Forgets the oldest generation, which is in the database now.
    pub fn forget_oldest(&mut self) {
        let Some(sealed) = self.sealed.pop_front() else { return };
        Arc::make_mut(&mut self.rows).generations.pop_back();
        self.bytes -= sealed.bytes;
    }
}

/// Whether a key is that of a table's only row: it is just the number of the table.
pub(super) fn is_only_row(key: &[u8]) -> bool {
    key.len() == 1
}

/// Bytes of the keys and the new values of `changes`.
pub(super) fn changed_bytes(changes: &Changes) -> usize {
    changes.iter().map(|(key, change)| key.len() + change.as_ref().map_or(0, Bytes::len)).sum()
}

/// Approximate memory of a changed row.
pub(super) fn row_bytes(key: &Bytes, change: &RowChange) -> usize {
    ROW_OVERHEAD_BYTES + key.len() + change.as_ref().map_or(0, Bytes::len)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn change(key: &'static str, value: Option<&'static str>) -> Changes {
        Changes::from([(Bytes::from(key), value.map(Bytes::from))])
    }

    fn empty() -> Memtable {
        Memtable::new(Changes::new())
    }

    fn seen(rows: &MemtableRows, key: &str) -> Option<RowChange> {
        rows.get(key.as_bytes())
    }

    #[test]
    fn a_row_changed_again_outlives_its_older_generation() {
        let mut memtable = empty();
        memtable.put(&change("aa", Some("1")));
        memtable.put(&change("bb", Some("1")));
        memtable.seal(Applied::default());
        memtable.put(&change("aa", None));
        memtable.forget_oldest();
        let (rows, _) = memtable.share();
        assert_eq!(seen(&rows, "aa"), Some(None));
        assert_eq!(seen(&rows, "bb"), None);
        memtable.seal(Applied::default());
        memtable.forget_oldest();
        assert_eq!((memtable.bytes(), memtable.len(), memtable.sealed_len()), (0, 0, 0));
    }

    #[test]
    fn a_shared_view_does_not_move_and_holds_back_the_generations_after_it() {
        let mut memtable = empty();
        memtable.put(&change("aa", Some("1")));
        let (rows, view) = memtable.share();
        memtable.put(&change("aa", Some("2")));
        memtable.seal(Applied::default());
        let later = memtable.share();
        assert_eq!(seen(&rows, "aa"), Some(Some("1".into())));
        let sealed = memtable.oldest().unwrap();
        assert!(!sealed.views_are_gone(Duration::ZERO));
        drop(view);
        assert!(sealed.views_are_gone(Duration::ZERO));
        drop(later);
    }

    #[test]
    fn every_view_sees_its_own_entry_by_key_and_in_order() {
        let (mut memtable, mut expected, mut views) = (empty(), Changes::new(), Vec::new());
        let keys = ["aa", "bb", "cc", "a key that is too long to lie in the map", "dd"];
        for entry in 0..60 {
            let changes = change(keys[entry * 3 % 5], [Some("1"), None, Some(""), Some("4")][entry % 4]);
            memtable.put(&changes);
            expected.extend(changes);
            views.push((memtable.share().0, expected.clone()));
            if entry % 13 == 12 {
                memtable.seal(Applied::default());
            }
        }
        assert_eq!(memtable.oldest().unwrap().changes(), views[12].1);
        memtable.forget_oldest();
        for (rows, expected) in views {
            for key in keys {
                assert_eq!(seen(&rows, key), expected.get(key.as_bytes()).cloned());
                let behind = (Bound::Excluded(key.as_bytes()), Bound::Unbounded);
                let next = expected.range::<[u8], _>(behind).next();
                assert_eq!(rows.first(behind), next.map(|(key, change)| (key.clone(), change.clone())));
            }
        }
    }

    #[test]
    fn the_only_row_of_a_table_stays_when_the_database_has_it() {
        let resting = Changes::from([("r".into(), Some("1".into())), ("s".into(), None)]);
        let mut memtable = Memtable::new(resting);
        let (before, _) = memtable.share();
        memtable.put(&change("r", None));
        memtable.put(&change("s", Some("2")));
        memtable.seal(Applied::default());
        memtable.forget_oldest();
        assert_eq!((memtable.bytes(), memtable.len()), (0, 0));
        let (rows, _) = memtable.share();
        assert_eq!([seen(&rows, "r"), seen(&rows, "s")], [Some(None), Some(Some("2".into()))]);
        assert_eq!([seen(&before, "r"), seen(&before, "s")], [Some(Some("1".into())), Some(None)]);
    }
}
