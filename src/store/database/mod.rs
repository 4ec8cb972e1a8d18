//! The database: all rows up to some entry, in sled, as [`block`](super::block)s. It is a cache of snapshot
//! and log, and is treated as one.

mod recent;
mod write;

use std::io;
use std::ops::{Bound, Deref, RangeBounds, RangeInclusive};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use sled::{Db, IVec};
use smallvec::SmallVec;

use self::recent::{Found, RecentBlocks};
pub(super) use self::write::is_being_written;
use super::StoreError;
use super::applied::Applied;
use super::block::{Block, LAST_BOUND};
use super::files::create_dir;
use super::filter::RowFilter;
use super::format::{self, FormatError};
use super::memtable::Changes;
use super::view::unless_damaged;

/// The key of [`Applied`]: table number 0, which no table of rows has.
const APPLIED_KEY: &[u8] = &[0];
/// The first key of a row.
const FIRST_ROW_KEY: &[u8] = &[1];
/// Size of the segments of sled's log. This is its default: it refuses to open a database with another size.
pub(super) const SEGMENT_BYTES: usize = 512 * 1024;
/// A filter has this share of the size of the cache: by default, 8 bits a row for a million machines with two keys.
const FILTER_SHARE: u64 = 4;
/// Additional lookups of a block that was read at a random place in a large database. sled collects accesses in 256 queues of 64
/// accesses each, and evicts pages only when a queue is full. With one access for each page, some 150 MiB of pages stay in memory
/// beyond its cache. Three more lookups cut that to about a quarter, and make reading a page from the disk a fifth slower.
const EXTRA_LOOKUPS: usize = 3;
/// The extra lookups begin when the uncompressed rows exceed this multiple of the cache size. A smaller database has too few
/// pages for them to save much.
const LARGE_TIMES_CACHE: u64 = 4;
/// How long sled's threads may hold its lock after the database was dropped.
const LOCK_PATIENCE: Duration = Duration::from_secs(10);
const LOCK_RETRY: Duration = Duration::from_millis(10);

/// A key that needs no allocation if it is of the usual length.
pub(super) type ShortKey = SmallVec<u8, 64>;

/// See [`Database::id`].
pub(super) type DatabaseId = (String, Option<SystemTime>);

/// One sled database. Clones share it.
#[derive(Clone)]
pub(super) struct Database(Arc<Parts>);

/// The fields of a [`Database`], in one `Arc` because every view clones it.
pub(super) struct Parts {
    db: Db,
    pub filter: RowFilter,
    recent: RecentBlocks,
    path: PathBuf,
    /// That of its folder, if the file system knows it.
    created_at: Option<SystemTime>,
    cache_bytes: u64,
    /// [`Applied::bytes`], as it was last read or written.
    row_bytes: AtomicU64,
}

impl Deref for Database {
    type Target = Parts;

    fn deref(&self) -> &Parts {
        &self.0
    }
}

impl Database {
    /// Opens the database at `path`, or makes an empty one. Blocks.
    pub fn open(path: &Path, cache_bytes: u64) -> Result<Self, StoreError> {
        create_dir(path).map_err(StoreError::io("creating", path))?;
        let config = sled::Config::new()
            .path(path)
            .cache_capacity(cache_bytes)
            .segment_size(SEGMENT_BYTES)
            // The flusher calls `write_out` when it is idle.
            .flush_every_ms(None);
        let deadline = Instant::now() + LOCK_PATIENCE;
        loop {
            // On damaged files sled may panic instead of returning an error. On a thread of its own, a panic
            // is an error too.
            let config = config.clone();
            let opened = std::thread::spawn(move || config.open()).join();
            match opened {
                Ok(Ok(db)) => {
                    let filter = RowFilter::new(cache_bytes / FILTER_SHARE);
                    return Ok(Self(Arc::new(Parts {
                        db,
                        filter,
                        recent: RecentBlocks::default(),
                        path: path.into(),
                        created_at: path.metadata().and_then(|folder| folder.created()).ok(),
                        cache_bytes,
                        row_bytes: AtomicU64::new(0),
                    })));
                }
                Ok(Err(error)) if is_locked(&error) && Instant::now() < deadline => {
                    std::thread::sleep(LOCK_RETRY);
                }
                Ok(Err(error)) => return Err(error.into()),
                Err(_) => {
                    return Err(StoreError::Damaged(
                        "the storage engine crashed while opening it".to_owned(),
                    ));
                }
            }
        }
    }

    /// The position and digest of the rows.
    pub fn applied(&self) -> Result<Option<Applied>, StoreError> {
        let Some(bytes) = self.db.get(APPLIED_KEY)? else { return Ok(None) };
        let applied: Applied = format::decode(&bytes).map_err(|error| match error {
            // Not damage: the release that wrote it can read it.
            FormatError::Newer { found } => StoreError::newer(&self.path, "contains a database", found),
            error => StoreError::Damaged(format!("its metadata cannot be read: {error}")),
        })?;
        self.row_bytes.store(applied.bytes, Ordering::Relaxed);
        Ok(Some(applied))
    }

    /// The value under `key`.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if self.filter.lacks(key) {
            return Ok(None);
        }
        let Some((_, block)) = self.block(Bound::Included(key))? else { return Ok(None) };
        block.get(key)
    }

    /// Runs `read` on a thread of its own: on damaged files sled may panic instead of returning an error.
    pub fn read_apart<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Self) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let database = self.clone();
        let panicked = |_| StoreError::Damaged("the storage engine crashed while reading it".to_owned());
        std::thread::spawn(move || read(&database)).join().map_err(panicked)?
    }

    /// For every table number: the table's only row, or that it has none.
    pub fn only_rows(&self) -> Result<Changes, StoreError> {
        let numbers = FIRST_ROW_KEY[0]..LAST_BOUND[0];
        numbers.map(|number| Ok((Bytes::copy_from_slice(&[number]), self.get(&[number])?))).collect()
    }

    /// The rows whose keys are in `range`, in order.
    ///
    /// A row that is written meanwhile may be missing, or have its old or its new value. Every other row
    /// comes exactly once.
    pub fn range<R: RangeBounds<Vec<u8>>>(&self, range: R) -> DatabaseRows {
        let [lower, upper] = [range.start_bound(), range.end_bound()].map(|bound| bound.map(Vec::as_slice));
        self.between(lower, upper)
    }

    /// As [`Database::range`].
    pub fn between(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> DatabaseRows {
        let (lower, upper) = (Some(lower.map(ShortKey::from)), upper.map(ShortKey::from));
        DatabaseRows { database: self.clone(), lower, upper, block: None }
    }

    /// The first rows in `range`, until there are `max_rows` of them, or they have `max_bytes` or more. The database must not be
    /// written meanwhile.
    pub fn slice(
        &self,
        range: (Bound<Vec<u8>>, Bound<Vec<u8>>),
        max_rows: usize,
        max_bytes: usize,
    ) -> Result<Slice, StoreError> {
        let (mut slice, mut bytes) = (Slice::default(), 0);
        let [lower, upper] = [&range.0, &range.1].map(|bound| bound.as_ref().map(Vec::as_slice));
        let from = if lower == Bound::Unbounded { Bound::Included(FIRST_ROW_KEY) } else { lower };
        for found in self.db.range::<&[u8], _>((from, Bound::Unbounded)) {
            let (bound, packed) = found?;
            let (block, start) = (Block::unpack(&packed)?, slice.rows.len());
            let rows = block.rows()?;
            for (key, value) in
                rows.iter().filter(|(key, _)| RangeBounds::<[u8]>::contains(&(lower, upper), *key))
            {
                bytes += key.len() + value.len();
                slice.rows.push((block.share(key), block.share(value)));
                if bytes >= max_bytes || slice.rows.len() >= max_rows {
                    return Ok(Slice { stopped_at: Some(block.share(key)), ..slice });
                }
            }
            let own = &slice.rows[start..];
            if let Some(((first, _), (last, _))) =
                own.first().zip(own.last()).filter(|_| own.len() == rows.len())
            {
                slice.blocks.push(StoredBlock { keys: first.clone()..=last.clone(), packed });
            }
            if matches!(upper, Bound::Included(upper) | Bound::Excluded(upper) if bound[..] >= *upper) {
                break;
            }
        }
        Ok(slice)
    }

    /// The blocks that may have rows from the key `first` up to the key `end`. One that is damaged does not end them. The
    /// database must not be written meanwhile.
    pub fn blocks(&self, first: &[u8], end: &[u8]) -> impl Iterator<Item = Result<Block, StoreError>> {
        let (mut blocks, mut has_more) = (self.db.range(first..), true);
        std::iter::from_fn(move || {
            let found = unless_damaged(|| Ok(has_more.then(|| blocks.next()).flatten().transpose()?));
            has_more = matches!(&found, Ok(Some((bound, _))) if bound[..] < *end);
            Some(found.transpose()?.and_then(|(_, packed)| Block::unpack(&packed)))
        })
    }

    /// All rows, in order.
    pub fn rows(&self) -> DatabaseRows {
        self.range(..)
    }

    /// The first block whose bound is not before `from`, with that bound. For a key, it is the block that
    /// holds it, if any does.
    fn block(&self, from: Bound<&[u8]>) -> Result<Option<Found>, StoreError> {
        match from {
            Bound::Included(key) => self.recent.of(key, || self.random_block(key)),
            // A scan goes on, and will not come back.
            _ => self.stored_block(from),
        }
    }

    /// The block of `key`, read so that sled soon evicts its page again: see [`EXTRA_LOOKUPS`].
    fn random_block(&self, key: &[u8]) -> Result<Option<Found>, StoreError> {
        let Some((bound, block)) = self.stored_block(Bound::Included(key))? else { return Ok(None) };
        if self.row_bytes.load(Ordering::Relaxed) / LARGE_TIMES_CACHE > self.cache_bytes {
            for _ in 0..EXTRA_LOOKUPS {
                self.db.contains_key(&bound)?;
            }
        }
        Ok(Some((bound, block)))
    }

    fn stored_block(&self, from: Bound<&[u8]>) -> Result<Option<Found>, StoreError> {
        let Some(found) = self.db.range::<&[u8], _>((from, Bound::Unbounded)).next() else { return Ok(None) };
        let (bound, packed) = found?;
        Ok(Some((bound, Arc::new(Block::unpack(&packed)?))))
    }

    /// Hands everything written to the operating system: it survives this process, but not a power loss.
    /// sled calls this a flush.
    pub fn write_out(&self) -> Result<(), StoreError> {
        self.db.flush()?;
        Ok(())
    }

    /// Whether this is the only handle: no view and no other thread uses the database.
    pub fn is_unshared(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }

    /// The size of each of its [filters](crate::filter).
    pub fn filter_bytes(&self) -> u64 {
        self.cache_bytes / FILTER_SHARE
    }

    /// Tells it from the other databases that the node has had. The name of the folder may come again after damage.
    pub fn id(&self) -> DatabaseId {
        (self.path.file_name().unwrap_or_default().to_string_lossy().into_owned(), self.created_at)
    }

    /// Bytes on disk.
    pub fn bytes_on_disk(&self) -> Result<u64, StoreError> {
        Ok(self.db.size_on_disk()?)
    }

    /// Reads every row, and counts and digests them.
    pub fn recount(&self) -> Result<Applied, StoreError> {
        let mut counted = Applied::default();
        for row in self.rows() {
            let (key, value) = row?;
            counted.change(&key, None, Some(&value));
        }
        Ok(counted)
    }
}

/// The result of [`Database::slice`].
#[derive(Default)]
pub(super) struct Slice {
    pub rows: Vec<(Bytes, Bytes)>,
    /// The blocks that lie wholly within these rows, in order.
    pub blocks: Vec<StoredBlock>,
    /// The last key, if there may be more rows behind it.
    pub stopped_at: Option<Bytes>,
}

/// A block as sled has it.
pub(super) struct StoredBlock {
    /// Its first and its last key.
    pub keys: RangeInclusive<Bytes>,
    pub packed: IVec,
}

/// The iterator of [`Database::range`].
pub(super) struct DatabaseRows {
    database: Database,
    /// Lower bound of the rows behind `block`; `None` if there are no more.
    lower: Option<Bound<ShortKey>>,
    upper: Bound<ShortKey>,
    /// The block that is being read, and the offset of its next row.
    block: Option<(Arc<Block>, usize)>,
}

impl DatabaseRows {
    fn next_row(&mut self) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        let upper = self.upper.as_ref().map(ShortKey::as_slice);
        loop {
            if let Some((block, offset)) = &mut self.block
                && let Some((key, value)) = block.row_at(offset).transpose()?
            {
                let is_within = RangeBounds::<[u8]>::contains(&(Bound::Unbounded, upper), key);
                return Ok(is_within.then(|| (block.share(key), block.share(value))));
            }
            let Some(lower) = self.lower.take() else { return Ok(None) };
            let lower = match &lower {
                Bound::Unbounded => Bound::Included(FIRST_ROW_KEY),
                lower => lower.as_ref().map(ShortKey::as_slice),
            };
            // Each block is looked up anew: one may have been split meanwhile.
            let Some((bound, block)) = self.database.block(lower)? else { return Ok(None) };
            let is_last =
                matches!(upper, Bound::Included(upper) | Bound::Excluded(upper) if bound[..] >= *upper);
            self.lower = (!is_last).then(|| Bound::Excluded(ShortKey::from(&bound[..])));
            let offset = block.seek(lower);
            self.block = Some((block, offset));
        }
    }
}

impl Iterator for DatabaseRows {
    type Item = Result<(Bytes, Bytes), StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        let row = self.next_row().transpose();
        if !matches!(row, Some(Ok(_))) {
            (self.lower, self.block) = (None, None);
        }
        row
    }
}

fn is_locked(error: &sled::Error) -> bool {
    matches!(error, sled::Error::Io(error) if error.kind() == io::ErrorKind::WouldBlock
        || error.to_string().contains("could not acquire lock"))
}

#[cfg(test)]
mod tests;
