//! A scan of the database as it is at one index, while entries are applied and written to it. Snapshots and
//! reports show one moment, and no write waits for them.
//!
//! The flusher reads a slice of rows, then writes what was sealed meanwhile, and so on. Before a row
//! ahead of the scan is overwritten, its old value is saved in memory. Rows behind the scan need no copy. If
//! that memory is full, writes to the database wait until the scan has come further, and the memtable takes
//! what is applied.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, RangeBounds};
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::StoreError;
use super::database::{Database, Slice, StoredBlock};
use super::flusher::Flusher;
use super::memtable::{Changes, RowChange, row_bytes};

/// Bounds of a scan; smaller in tests.
#[derive(Debug, Clone, Copy)]
pub struct ScanLimits {
    /// Most rows read before the database is written again: some tens of milliseconds.
    pub slice_max_rows: usize,
    /// Most bytes of rows read before that, approximately.
    pub slice_max_bytes: usize,
    /// Memory for old values, in bytes, approximately. One generation may exceed it.
    pub undo_max_bytes: usize,
    /// Longest pause between two slices of a snapshot: if the disk is slow for a moment, an equally long
    /// pause helps nobody.
    pub rest_max: Duration,
}

impl Default for ScanLimits {
    fn default() -> Self {
        Self {
            slice_max_rows: 8_192,
            slice_max_bytes: 1024 * 1024,
            undo_max_bytes: 32 * 1024 * 1024,
            rest_max: Duration::from_millis(50),
        }
    }
}

/// A range of keys.
pub(super) type KeyRange = (Bound<Vec<u8>>, Bound<Vec<u8>>);
/// A key and a value.
pub(super) type Row = (Bytes, Bytes);
type RowQueue = VecDeque<Row>;

/// A scan. The rows come range by range, and in each range in the order of keys.
pub(super) struct Scan<'a> {
    flusher: &'a mut Flusher,
    /// Ranges that are still to be read. The first one begins at the scan's position.
    ahead: VecDeque<KeyRange>,
    undo: Undo,
    slice: RowQueue,
    /// The blocks within the slice whose rows are still as they were.
    blocks: VecDeque<StoredBlock>,
    /// The end of the last pause, for a scan that pauses.
    rested: Option<Instant>,
}

impl<'a> Scan<'a> {
    /// Begins a scan of `ranges`, which must not overlap. It shows the database as it is now.
    pub fn over(flusher: &'a mut Flusher, ranges: impl IntoIterator<Item = KeyRange>) -> Self {
        let ahead = ranges.into_iter().collect();
        Self {
            flusher,
            ahead,
            undo: Undo::default(),
            slice: RowQueue::new(),
            blocks: VecDeque::new(),
            rested: None,
        }
    }

    /// The same scan at half the speed: all nodes write their snapshots at about the same time.
    pub fn at_leisure(self) -> Self {
        Self { rested: Some(Instant::now()), ..self }
    }

    /// The rows, each with the stored block that begins with it, if that can be copied.
    pub fn with_blocks(mut self) -> impl Iterator<Item = Result<(Row, Option<StoredBlock>), StoreError>> {
        std::iter::from_fn(move || {
            let row = self.next()?;
            Some(row.map(|row| {
                let block = self.blocks.pop_front_if(|block| *block.keys.start() == row.0);
                (row, block)
            }))
        })
    }

    /// Pauses for as long as the last slice took, unless the node stops or a write is waiting.
    fn rest(&mut self) {
        let Some(rested) = self.rested else { return };
        if !self.flusher.shared.is_closing() && self.flusher.shared.oldest_sealed().is_none() {
            std::thread::sleep(rested.elapsed().min(self.flusher.scan_limits.rest_max));
        }
        self.rested = Some(Instant::now());
    }

    /// Reads the next slice; returns whether there was one.
    fn read_on(&mut self) -> Result<bool, StoreError> {
        self.let_write()?;
        self.rest();
        let Some((lower, upper)) = self.ahead.pop_front() else { return Ok(false) };
        let limits = self.flusher.scan_limits;
        let range = (lower.clone(), upper.clone());
        let Slice { rows: read, mut blocks, stopped_at } =
            self.flusher.database.slice(range, limits.slice_max_rows, limits.slice_max_bytes)?;
        let upto = match stopped_at {
            Some(key) => {
                self.ahead.push_front((Bound::Excluded(key.to_vec()), upper));
                Bound::Included(key.to_vec())
            }
            None => upper,
        };
        let before = self.undo.take(&(lower, upto));
        blocks.retain(|block| before.range::<Bytes, _>(block.keys.clone()).next().is_none());
        (self.slice, self.blocks) = (as_it_was(read.into(), before), blocks.into());
        Ok(true)
    }

    /// Writes the sealed generations to the database, as far as there is memory for the old values ahead of
    /// the scan.
    fn let_write(&mut self) -> Result<(), StoreError> {
        let newest = self.flusher.shared.newest_sealed();
        while self.undo.bytes < self.flusher.scan_limits.undo_max_bytes {
            let (ahead, undo) = (&self.ahead, &mut self.undo);
            let keep = |database: &Database, changes: &Changes| {
                for key in changes.keys().filter(|key| ahead.iter().any(|range| contains(range, key))) {
                    if !undo.rows.contains_key(key) {
                        // A clone would keep all rows of its entry in memory.
                        undo.put(Bytes::copy_from_slice(key), database.get(key)?);
                    }
                }
                Ok(())
            };
            match self.flusher.write_oldest(newest, Duration::ZERO, keep) {
                Ok(true) => {}
                // A view still needs the database as it is: read the next slice first.
                Ok(false) | Err(StoreError::Busy) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

impl Iterator for Scan<'_> {
    type Item = Result<(Bytes, Bytes), StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(row) = self.slice.pop_front() {
                return Some(Ok(row));
            }
            match self.read_on() {
                Ok(true) => {}
                Ok(false) => return None,
                Err(error) => {
                    self.ahead.clear();
                    return Some(Err(error));
                }
            }
        }
    }
}

/// All rows.
pub(super) const EVERYTHING: KeyRange = (Bound::Unbounded, Bound::Unbounded);

/// The rows of one table, whose number is the first byte of each key.
pub(super) fn table(number: u8) -> KeyRange {
    (Bound::Included(vec![number]), Bound::Excluded(vec![number + 1]))
}

fn bounds((lower, upper): &KeyRange) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (lower.as_ref().map(Vec::as_slice), upper.as_ref().map(Vec::as_slice))
}

fn contains(range: &KeyRange, key: &[u8]) -> bool {
    RangeBounds::<[u8]>::contains(&bounds(range), key)
}

/// The old values of rows ahead of a scan that were overwritten since it began.
#[derive(Default)]
struct Undo {
    rows: BTreeMap<Bytes, RowChange>,
    bytes: usize,
}

impl Undo {
    fn put(&mut self, key: Bytes, before: RowChange) {
        self.bytes += row_bytes(&key, &before);
        self.rows.insert(key, before);
    }

    /// Removes and returns the old values in a range that the scan has read.
    fn take(&mut self, range: &KeyRange) -> Changes {
        let keys: Vec<Bytes> =
            self.rows.range::<[u8], _>(bounds(range)).map(|(key, _)| key.clone()).collect();
        let mut taken = Changes::new();
        for key in keys {
            if let Some(before) = self.rows.remove(&key) {
                self.bytes -= row_bytes(&key, &before);
                taken.insert(key, before);
            }
        }
        taken
    }
}

/// The rows that were `read`, with the old values in place of the new ones.
fn as_it_was(read: RowQueue, before: Changes) -> RowQueue {
    if before.is_empty() {
        return read;
    }
    let mut rows: BTreeMap<Bytes, Bytes> = read.into_iter().collect();
    for (key, before) in before {
        match before {
            Some(value) => drop(rows.insert(key, value)),
            None => drop(rows.remove(&key)),
        }
    }
    rows.into_iter().collect()
}
