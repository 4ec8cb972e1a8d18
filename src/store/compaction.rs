//! Compaction: the database is rewritten when sled's files have grown far beyond its rows.
//!
//! sled frees space by segments, once half of a segment is unused, and a page may lie in ten of them. After
//! many writes all over the database, its files stay four times as large as its rows. So when there are few
//! writes, the rows are copied to a fresh database, in the order of keys and in small slices, while entries
//! are applied. During heavy writes the copy would cost a third of the write rate, and grow as fast as the
//! database that it replaces. Then a compaction begins only when the files are larger still.
//!
//! Only the flusher writes the database, and it tells the copy. A row behind the cursor is written to the
//! copy too; a row ahead of it will be copied later. In the end both databases are the same, and the copy
//! takes over.
//!
//! After a crash the old database is in use, and the next start removes the copy. An error of the copy, such
//! as a full disk, ends the compaction and nothing else.

use std::ops::Bound;
use std::time::{Duration, Instant};

use super::StoreError;
use super::applied::Applied;
use super::database::{Database, Slice};
use super::database_dir::DatabaseDir;
use super::memtable::{Changes, changed_bytes};

/// The files must have grown by this share, a quarter, since the last compaction.
const GROWTH: u64 = 4;

/// Bounds of a compaction; smaller in tests.
#[derive(Debug, Clone, Copy)]
pub struct CompactionLimits {
    /// The time between two checks, and after a failure.
    pub check_every: Duration,
    /// A database with smaller files is never compacted.
    pub floor_bytes: u64,
    /// With few writes, a compaction is due when the files exceed the rows by this factor.
    pub times_rows: u64,
    /// Most bytes of rows written between two checks that count as few.
    pub quiet_max_bytes: u64,
    /// With many writes, a compaction is due when the files exceed the rows by this factor. sled by itself
    /// stays below it while many rows are new.
    pub times_rows_busy: u64,
    /// Bytes of the disk that must stay free beside the copy.
    pub reserve_bytes: u64,
    /// Most bytes of rows copied at once. The flusher does nothing else meanwhile, for some ten
    /// milliseconds, and then pauses the copy for as long.
    pub slice_max_bytes: usize,
}

impl Default for CompactionLimits {
    fn default() -> Self {
        Self {
            check_every: Duration::from_secs(30),
            floor_bytes: 64 * 1024 * 1024,
            times_rows: 2,
            quiet_max_bytes: 16 * 1024 * 1024,
            times_rows_busy: 12,
            reserve_bytes: 512 * 1024 * 1024,
            slice_max_bytes: 512 * 1024,
        }
    }
}

/// The compaction that is under way, if any, and what decides when the next one is due.
pub(super) struct Compaction {
    limits: CompactionLimits,
    /// The time of the next check or slice.
    due: Instant,
    /// Size of the files after the last compaction. Unless they have grown, another one would not make them
    /// smaller.
    after_last: u64,
    /// Bytes of rows written since the last check.
    written_bytes: u64,
    copy: Option<DatabaseCopy>,
}

/// An unfinished copy of the database.
struct DatabaseCopy {
    fresh: Database,
    number: u64,
    /// The last key that was copied; `None` before the first.
    cursor: Option<Vec<u8>>,
}

impl Compaction {
    /// No compaction is under way.
    pub fn new(limits: CompactionLimits) -> Self {
        Self { limits, due: Instant::now() + limits.check_every, after_last: 0, written_bytes: 0, copy: None }
    }

    /// The time until something is due, at most `longest`.
    pub fn rest(&self, longest: Duration) -> Duration {
        self.due.saturating_duration_since(Instant::now()).min(longest)
    }

    /// Checks whether a compaction is due, or copies a slice, if it is time. Returns the copy and its number when
    /// it is complete.
    ///
    /// # Errors
    /// Errors of reading `database`; errors of the copy only end the compaction.
    pub fn step(
        &mut self,
        database: &Database,
        dir: &DatabaseDir,
    ) -> Result<Option<(u64, Database)>, StoreError> {
        let now = Instant::now();
        if now < self.due {
            return Ok(None);
        }
        let Some(copy) = &mut self.copy else {
            self.due = now + self.limits.check_every;
            self.begin_if_due(database, dir)?;
            return Ok(None);
        };
        let (slice, upto, is_last) = match copy.read(database, self.limits.slice_max_bytes) {
            Ok(read) => read,
            Err(error) => {
                self.abandon(dir);
                return Err(error);
            }
        };
        let written = enough_space(dir, self.limits.reserve_bytes).and_then(|()| copy.write(slice, &upto));
        let written = written.and_then(|()| if is_last { copy.fresh.write_out() } else { Ok(()) });
        if let Err(error) = written {
            self.give_up(dir, &error);
            return Ok(None);
        }
        self.due = Instant::now() + now.elapsed();
        if !is_last {
            return Ok(None);
        }
        self.put_off();
        let Some(DatabaseCopy { fresh, number, .. }) = self.copy.take() else { return Ok(None) };
        self.after_last = fresh.bytes_on_disk().unwrap_or(0);
        Ok(Some((number, fresh)))
    }

    /// Postpones the next check.
    pub fn put_off(&mut self) {
        self.due = Instant::now() + self.limits.check_every;
    }

    /// Whether a compaction is under way.
    pub fn is_under_way(&self) -> bool {
        self.copy.is_some()
    }

    /// Whether a compaction is due for these bytes of rows and files, and of rows written since the last
    /// check.
    fn is_due(&self, rows: u64, files: u64, written: u64) -> bool {
        let is_quiet = written <= self.limits.quiet_max_bytes;
        let times = if is_quiet { self.limits.times_rows } else { self.limits.times_rows_busy };
        let has_grown = files > self.after_last.saturating_add(self.after_last / GROWTH);
        files >= self.limits.floor_bytes && files > rows.saturating_mul(times) && has_grown
    }

    fn begin_if_due(&mut self, database: &Database, dir: &DatabaseDir) -> Result<(), StoreError> {
        let written = std::mem::take(&mut self.written_bytes);
        let rows = database.applied()?.unwrap_or_default().bytes;
        let files = database.bytes_on_disk()?;
        if !self.is_due(rows, files, written) {
            return Ok(());
        }
        let begun = dir.free_bytes().and_then(|free| {
            let enough = free >= rows.saturating_add(self.limits.reserve_bytes);
            enough.then(|| dir.create()).transpose()
        });
        match begun {
            Ok(Some((number, fresh))) => {
                tracing::info!(files, rows, "compacting the base: its files have grown far beyond its rows");
                self.due = Instant::now();
                self.copy = Some(DatabaseCopy { fresh, number, cursor: None });
            }
            Ok(None) => {
                tracing::debug!(files, rows, "there is not enough disk space to compact the database")
            }
            Err(error) => tracing::warn!(
                %error,
                "the database could not be compacted. No data is lost, and the node will try again later"
            ),
        }
        Ok(())
    }

    /// Must be called after `changes` were written to the database.
    pub fn wrote(&mut self, changes: &Changes, dir: &DatabaseDir) {
        self.written_bytes = self.written_bytes.saturating_add(changed_bytes(changes) as u64);
        let Some(copy) = &self.copy else { return };
        let Some(cursor) = &copy.cursor else { return };
        let behind = changes.range::<[u8], _>((Bound::Unbounded, Bound::Included(&cursor[..])));
        let behind: Changes = behind.map(|(key, change)| (key.clone(), change.clone())).collect();
        if behind.is_empty() {
            return;
        }
        if let Err(error) = copy.fresh.write(&behind, &Applied::default()) {
            self.give_up(dir, &error);
        }
    }

    fn give_up(&mut self, dir: &DatabaseDir, error: &StoreError) {
        tracing::warn!(
            %error,
            "the database could not be compacted. No data is lost, and the node will try again later"
        );
        self.abandon(dir);
    }

    /// Ends the compaction that is under way, if any, and removes its copy.
    pub fn abandon(&mut self, dir: &DatabaseDir) {
        self.put_off();
        let Some(DatabaseCopy { fresh, number, .. }) = self.copy.take() else { return };
        // sled may panic while it closes on a disk that fails.
        let closed = std::thread::spawn(move || drop(fresh)).join();
        if closed.is_err() || dir.remove(number).is_err() {
            tracing::warn!(
                "an unfinished copy of the database could not be deleted. The node deletes it at its next \
                 start"
            );
        }
    }
}

fn enough_space(dir: &DatabaseDir, needed: u64) -> Result<(), StoreError> {
    let free = dir.free_bytes()?;
    if free >= needed {
        return Ok(());
    }
    Err(StoreError::DiskFull { needed, free })
}

impl DatabaseCopy {
    /// The next slice, the position to write with it, and whether it is the last. The position is empty until
    /// the last slice, so an unfinished copy never passes for a complete database.
    fn read(&self, database: &Database, max_bytes: usize) -> Result<(Changes, Applied, bool), StoreError> {
        let lower = self.cursor.clone().map_or(Bound::Unbounded, Bound::Excluded);
        let Slice { rows, stopped_at, .. } =
            database.slice((lower, Bound::Unbounded), usize::MAX, max_bytes)?;
        let slice = rows.into_iter().map(|(key, value)| (key, Some(value))).collect();
        let is_last = stopped_at.is_none();
        let upto = if is_last { database.applied()?.unwrap_or_default() } else { Applied::default() };
        Ok((slice, upto, is_last))
    }

    fn write(&mut self, slice: Changes, upto: &Applied) -> Result<(), StoreError> {
        self.fresh.write(&slice, upto)?;
        if let Some((last, _)) = slice.last_key_value() {
            self.cursor = Some(last.to_vec());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tempfile::TempDir;

    use super::*;

    /// A compaction is always due, and never pauses.
    fn limits() -> CompactionLimits {
        CompactionLimits {
            check_every: Duration::ZERO,
            floor_bytes: 0,
            times_rows: 0,
            quiet_max_bytes: 0,
            times_rows_busy: 0,
            reserve_bytes: 0,
            slice_max_bytes: 500,
        }
    }

    /// A database with a thousand rows, and its compaction.
    struct CompactedDatabase {
        dir: DatabaseDir,
        database: Database,
        compaction: Compaction,
        root: TempDir,
    }

    fn key(number: usize) -> Bytes {
        format!("\u{1}{number:06}").into()
    }

    fn changes(numbers: impl IntoIterator<Item = usize>, value: Option<&'static str>) -> Changes {
        numbers.into_iter().map(|number| (key(number), value.map(Bytes::from))).collect()
    }

    impl CompactedDatabase {
        fn filled(limits: CompactionLimits) -> Self {
            let root = tempfile::tempdir().unwrap();
            let mut dir = DatabaseDir::open(root.path(), 1024 * 1024).unwrap();
            let (number, database) = dir.create().unwrap();
            dir.switch_to(number).unwrap();
            let mut bed = Self { dir, database, compaction: Compaction::new(limits), root };
            bed.write(&changes(0..1_000, Some("old")));
            // sled writes its files in the background, and they are empty before.
            bed.database.write_out().unwrap();
            bed
        }

        /// Writes as the flusher does.
        fn write(&mut self, changes: &Changes) {
            let mut applied = self.database.applied().unwrap().unwrap_or_default();
            for (key, change) in changes {
                applied.change(key, self.database.get(key).unwrap().as_deref(), change.as_deref());
            }
            self.database.write(changes, &applied).unwrap();
            self.compaction.wrote(changes, &self.dir);
        }

        fn step(&mut self) -> Option<(u64, Database)> {
            self.compaction.due = Instant::now();
            self.compaction.step(&self.database, &self.dir).unwrap()
        }
    }

    fn databases(root: &TempDir) -> usize {
        let entries = std::fs::read_dir(root.path()).unwrap();
        entries.filter(|entry| entry.as_ref().unwrap().path().is_dir()).count()
    }

    fn rows(database: &Database) -> Vec<(Bytes, Bytes)> {
        database.rows().collect::<Result<_, _>>().unwrap()
    }

    #[test]
    fn a_copy_has_what_was_written_behind_and_before_it_meanwhile() {
        let mut bed = CompactedDatabase::filled(limits());
        let mut slices = 0;
        let (number, copy) = loop {
            if let Some(compacted) = bed.step() {
                break compacted;
            }
            slices += 1;
            bed.write(&changes([slices, 500 - slices, 990], Some("newer")));
            bed.write(&changes([2 * slices, 999 - slices, 700], None));
            bed.write(&changes([2_000 + slices], Some("new")));
        };
        assert!(slices > 5, "{slices} slices");
        assert_eq!(rows(&copy), rows(&bed.database));
        let applied = copy.applied().unwrap().unwrap();
        assert_eq!(Some(&applied), bed.database.applied().unwrap().as_ref());
        assert!(applied.describes(&copy.recount().unwrap()));
        assert!(number > bed.dir.number());
    }

    #[test]
    fn one_that_is_not_over_says_so() {
        let mut bed = CompactedDatabase::filled(limits());
        bed.step();
        bed.step();
        let copy = bed.compaction.copy.as_ref().unwrap();
        assert!(!rows(&copy.fresh).is_empty());
        assert_eq!(copy.fresh.applied().unwrap(), Some(Applied::default()));
        bed.compaction.abandon(&bed.dir);
        assert_eq!(databases(&bed.root), 1);
    }

    #[test]
    fn a_crash_on_the_way_leaves_the_database_in_use_and_the_next_start_removes_the_copy() {
        let mut bed = CompactedDatabase::filled(limits());
        bed.step();
        bed.step();
        bed.write(&changes([3, 999], Some("newer")));
        let expected = rows(&bed.database);
        assert_eq!(databases(&bed.root), 2);
        let CompactedDatabase { dir, database, compaction, root } = bed;
        drop((dir, database, compaction));
        let dir = DatabaseDir::open(root.path(), 1024 * 1024).unwrap();
        let (database, applied) = dir.open_current().unwrap().unwrap();
        assert_eq!(rows(&database), expected);
        assert!(applied.describes(&database.recount().unwrap()));
        assert_eq!(databases(&root), 1);
    }

    #[test]
    fn none_begins_without_need_or_without_space() {
        let small = CompactionLimits { floor_bytes: u64::MAX, ..limits() };
        let tight = CompactionLimits { times_rows: u64::MAX, times_rows_busy: u64::MAX, ..limits() };
        let full = CompactionLimits { reserve_bytes: u64::MAX, ..limits() };
        for limits in [small, tight, full] {
            let mut bed = CompactedDatabase::filled(limits);
            bed.step();
            assert!(bed.compaction.copy.is_none(), "{limits:?}");
            assert_eq!(databases(&bed.root), 1);
        }
    }

    #[test]
    fn while_much_is_written_more_is_left_lying() {
        let limits = CompactionLimits { times_rows: 2, quiet_max_bytes: 10, times_rows_busy: 6, ..limits() };
        let mut compaction = Compaction::new(limits);
        for (files, written, due) in [(200, 0, false), (201, 10, true), (201, 11, false), (601, 11, true)] {
            assert_eq!(compaction.is_due(100, files, written), due, "{files} {written}");
        }
        compaction.after_last = 400;
        assert!(!compaction.is_due(100, 500, 0), "the last one left 400");
        assert!(compaction.is_due(100, 501, 0));
    }

    #[test]
    fn what_is_written_counts_once() {
        let quiet = CompactionLimits { times_rows_busy: u64::MAX, quiet_max_bytes: 100, ..limits() };
        let mut bed = CompactedDatabase::filled(quiet);
        bed.step();
        assert!(bed.compaction.copy.is_none(), "a thousand rows were written");
        bed.step();
        assert!(bed.compaction.copy.is_some(), "nothing was");
    }
}
