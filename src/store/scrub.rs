//! The scrub: reads the database again, slowly, and compares it with its digest. The digest describes what
//! was written, not what the disk made of it.
//!
//! A round goes over the database in the order of keys, in small steps, while entries are applied. Only the
//! flusher writes the database, and it tells the scrub first. When a row behind the cursor changes, its value
//! on the disk leaves the sum, and the new value enters it. So at the end of a round the sum is that of the
//! database at that moment. Rows in sled's cache are not read from the disk again.

use std::ops::Bound;
use std::time::{Duration, Instant};

use super::StoreError;
use super::applied::Applied;
use super::database::{Database, Slice};
use super::memtable::Changes;

/// The pause between two steps of a round.
pub const STEP_EVERY: Duration = Duration::from_secs(1);
/// Most bytes of rows read in one step. With [`STEP_EVERY`], a gigabyte takes some four minutes. The flusher
/// does nothing else meanwhile, for a few milliseconds.
pub const STEP_MAX_BYTES: usize = 4 * 1024 * 1024;
/// Most rows read in one step.
pub const STEP_MAX_ROWS: usize = 16_384;
/// The pause between two rounds.
pub const ROUND_EVERY: Duration = Duration::from_secs(3_600);

/// The result of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ScrubStep {
    /// There is more to read, or it is not time yet.
    More,
    /// The round is complete, and the rows match their digest.
    Matches,
    /// The round is complete, and the rows do not match.
    Mismatch,
}

/// A round of the scrub.
pub(super) struct Scrub {
    /// The last key that was read; `None` before the first.
    cursor: Option<Vec<u8>>,
    counted: Applied,
    /// When the next step is due.
    due: Instant,
}

impl Scrub {
    /// A round that begins at once: after a restart there is most reason to look.
    pub fn new() -> Self {
        Self { cursor: None, counted: Applied::default(), due: Instant::now() }
    }

    /// Begins a new round after `pause`.
    pub fn begin_again(&mut self, pause: Duration) {
        *self = Self { due: Instant::now() + pause, ..Self::new() };
    }

    /// Must be called before `changes` are written to `database`.
    pub fn before_write(&mut self, database: &Database, changes: &Changes) -> Result<(), StoreError> {
        let Some(cursor) = &self.cursor else { return Ok(()) };
        for (key, change) in changes {
            if key[..] > cursor[..] {
                // Keys are in order: the round will read all further ones.
                break;
            }
            let before = database.get(key)?;
            self.counted.change(key, before.as_deref(), change.as_deref());
        }
        Ok(())
    }

    /// Reads the next rows, if it is time.
    pub fn step(&mut self, database: &Database) -> Result<ScrubStep, StoreError> {
        if Instant::now() < self.due {
            return Ok(ScrubStep::More);
        }
        let lower = self.cursor.take().map_or(Bound::Unbounded, Bound::Excluded);
        let Slice { rows, stopped_at, .. } =
            database.slice((lower, Bound::Unbounded), STEP_MAX_ROWS, STEP_MAX_BYTES)?;
        for (key, value) in rows {
            self.counted.change(&key, None, Some(&value));
            database.filter.add(&key);
        }
        database.filter.complete_before(stopped_at.as_deref());
        if let Some(key) = stopped_at {
            self.cursor = Some(key.to_vec());
            self.due = Instant::now() + STEP_EVERY;
            return Ok(ScrubStep::More);
        }
        let kept = database.applied()?.unwrap_or_default();
        let matches = kept.describes(&self.counted);
        self.begin_again(ROUND_EVERY);
        Ok(if matches { ScrubStep::Matches } else { ScrubStep::Mismatch })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::database_dir::DatabaseDir;

    /// A database with more rows than one step reads.
    struct Filled {
        database: Database,
        applied: Applied,
        _root: tempfile::TempDir,
    }

    fn key(number: usize) -> Bytes {
        format!("\u{1}{number:06}").into()
    }

    impl Filled {
        fn new() -> Self {
            let root = tempfile::tempdir().unwrap();
            let (_, database) = DatabaseDir::open(root.path(), 8 * 1024 * 1024).unwrap().create().unwrap();
            let mut filled = Self { database, applied: Applied::default(), _root: root };
            let rows = (0..STEP_MAX_ROWS + 100).map(|number| (key(number), Some(Bytes::from("old"))));
            filled.write(&mut Scrub::new(), rows.collect());
            filled
        }

        /// Writes as the flusher does.
        fn write(&mut self, scrub: &mut Scrub, changes: Changes) {
            for (key, change) in &changes {
                let before = self.database.get(key).unwrap();
                self.applied.change(key, before.as_deref(), change.as_deref());
            }
            scrub.before_write(&self.database, &changes).unwrap();
            self.database.write(&changes, &self.applied).unwrap();
        }
    }

    /// A round that has read its first step of `filled`.
    fn half_way(filled: &Filled) -> Scrub {
        let mut scrub = Scrub::new();
        assert_eq!(scrub.step(&filled.database).unwrap(), ScrubStep::More);
        assert_eq!(scrub.cursor.as_deref(), Some(&key(STEP_MAX_ROWS - 1)[..]));
        scrub
    }

    fn finish(filled: &Filled, mut scrub: Scrub) -> ScrubStep {
        scrub.due = Instant::now();
        scrub.step(&filled.database).unwrap()
    }

    #[test]
    fn what_is_written_behind_and_before_a_pass_is_no_mismatch() {
        let mut filled = Filled::new();
        let mut scrub = half_way(&filled);
        let new = || Some(Bytes::from("newer"));
        let last = STEP_MAX_ROWS + 99;
        let changes =
            [(0, None), (7, new()), (STEP_MAX_ROWS - 1, new()), (STEP_MAX_ROWS, None), (last, new())];
        let changes = changes.into_iter().map(|(number, change)| (key(number), change));
        filled.write(&mut scrub, changes.collect());
        filled.write(&mut scrub, Changes::from([(key(0), new()), (key(last + 1), new())]));
        assert_eq!(finish(&filled, scrub), ScrubStep::Matches);
    }

    #[test]
    fn a_row_that_changed_by_itself_is_found_wherever_the_pass_is() {
        for number in [3, STEP_MAX_ROWS + 50] {
            let filled = Filled::new();
            let under_way = half_way(&filled);
            let damage = Changes::from([(key(number), Some("damaged".into()))]);
            filled.database.write(&damage, &filled.applied).unwrap();
            let found = if number > STEP_MAX_ROWS { ScrubStep::Mismatch } else { ScrubStep::Matches };
            assert_eq!(finish(&filled, under_way), found, "row {number} by the round that is under way");
            assert_eq!(finish(&filled, half_way(&filled)), ScrubStep::Mismatch, "row {number} by the next");
        }
    }

    #[test]
    fn a_pass_rests_between_its_steps_and_after_its_end() {
        let filled = Filled::new();
        let mut scrub = half_way(&filled);
        assert_eq!(scrub.step(&filled.database).unwrap(), ScrubStep::More);
        assert_eq!(scrub.counted.rows, STEP_MAX_ROWS as u64, "nothing was read before it was time");
        scrub.due = Instant::now();
        assert_eq!(scrub.step(&filled.database).unwrap(), ScrubStep::Matches);
        assert!(scrub.due > Instant::now() + ROUND_EVERY / 2);
    }
}
