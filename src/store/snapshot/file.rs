//! Reading a snapshot file.

use std::fs::{self, File};
use std::io::{self, BufReader, Read, Take};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use strongroom_util::task::spawn_blocking;
use strongroom_values::ids::LogPosition;

use super::{BUFFER_BYTES, HASH_BYTES, HEADER_MAX_BYTES, MAGIC, unpacked};
use crate::StoreError;
use crate::applied::Applied;
use crate::block::{Block, UNPACKED_MAX_BYTES};
use crate::files::FromStart;
use crate::format::{self, FormatError};

/// A complete snapshot file. Clones share the open file.
#[derive(Debug, Clone)]
pub struct SnapshotFile {
    applied: Arc<Applied>,
    /// Where its blocks are.
    body: Range<u64>,
    bytes: u64,
    file: Arc<File>,
    /// It has [plain rows](unpacked) instead.
    is_unpacked: bool,
    path: PathBuf,
    sha256: [u8; 32],
    /// Where the snapshot begins in the file: behind the heading of a backup, and otherwise at 0.
    start: u64,
    /// Set until the file gets its final name.
    _temporary: Option<Arc<TemporaryPath>>,
}

/// The path of a file that is being written. Dropping it removes the file, unless it was renamed by then.
#[derive(Debug)]
pub(super) struct TemporaryPath(pub PathBuf);

impl Drop for TemporaryPath {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

impl SnapshotFile {
    /// Whether this is the only handle.
    pub(super) fn is_unshared(&self) -> bool {
        Arc::strong_count(&self.file) == 1
    }

    /// The position, membership, digest and counts of the state in it.
    pub fn applied(&self) -> &Applied {
        &self.applied
    }

    /// The last entry in it.
    pub fn position(&self) -> Option<LogPosition> {
        self.applied.position
    }

    /// Its length.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// SHA-256 of the file without its last 32 bytes, which hold this hash.
    pub fn sha256(&self) -> [u8; 32] {
        self.sha256
    }

    /// The path it was written to. The file may have been removed since.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// At most `length` bytes from `offset` on; empty at the end.
    pub async fn chunk(&self, offset: u64, length: usize) -> io::Result<Bytes> {
        let length =
            usize::try_from(self.bytes.saturating_sub(offset)).map_or(length, |rest| rest.min(length));
        let snapshot = self.clone();
        spawn_blocking(move || snapshot.read_at(offset, length)).await.map_err(io::Error::other)?
    }

    /// Exactly `length` bytes from `offset` on. Blocks.
    pub fn read_at(&self, offset: u64, length: usize) -> io::Result<Bytes> {
        let mut chunk = vec![0; length];
        self.file.read_exact_at(&mut chunk, self.start + offset)?;
        Ok(chunk.into())
    }

    /// The block at this `place`, which [`SnapshotFile::read_blocks`] has named. Blocks.
    pub(super) fn block_at(&self, place: &Range<u64>) -> Result<Block, StoreError> {
        let length = place.end - place.start;
        let read = self
            .read_at(place.start, length as usize)
            .and_then(|bytes| self.next_block(&mut bytes[..].take(length)));
        self.unpack(&read.map_err(StoreError::io("reading", &self.path))?)
    }

    fn next_block(&self, body: &mut Take<impl Read>) -> io::Result<Bytes> {
        if self.is_unpacked {
            return unpacked::next_block(body);
        }
        let length = format::read_length(body, UNPACKED_MAX_BYTES)?;
        format::read_bytes(body, length)
    }

    /// A block all of whose rows can be read.
    fn unpack(&self, packed: &[u8]) -> Result<Block, StoreError> {
        let block = Block::unpack(packed).ok().filter(|block| block.iter().all(|row| row.is_ok()));
        block.ok_or_else(|| damaged(&self.path, "a block of its records cannot be read"))
    }

    /// Opens the file at `path` and reads its header and its end, but not its rows.
    pub(crate) fn open(path: &Path) -> Result<Self, StoreError> {
        Self::within(File::open(path).map_err(StoreError::io("reading", path))?, path, 0)
    }

    /// The snapshot that fills `file` from `start` on. Reads its header and its end, but not its rows.
    ///
    /// # Errors
    /// [`StoreError::Snapshot`] if it is damaged; [`StoreError::Newer`]; [`StoreError::Io`].
    pub fn within(file: File, path: &Path, start: u64) -> Result<Self, StoreError> {
        let io = StoreError::io("reading", path);
        let too_short = |error: io::Error| match error.kind() {
            io::ErrorKind::UnexpectedEof => damaged(path, "it is truncated"),
            _ => io(error),
        };
        let bytes = file.metadata().map_err(io)?.len().saturating_sub(start);
        let mut first = [0; 12];
        file.read_exact_at(&mut first, start).map_err(too_short)?;
        let (magic, length) = first.split_at(8);
        let is_unpacked = magic == unpacked::MAGIC;
        if magic != MAGIC && !is_unpacked {
            return Err(damaged(path, "it does not contain a database snapshot"));
        }
        let length = u32::from_le_bytes(length.try_into().expect("the last four of twelve bytes")) as usize;
        if length > HEADER_MAX_BYTES {
            return Err(damaged(path, "its header is too long"));
        }
        let mut header = vec![0; length];
        file.read_exact_at(&mut header, start + 12).map_err(too_short)?;
        let applied: Applied = format::decode(&header).map_err(|error| match error {
            // Not damage: the release that wrote it can read it.
            FormatError::Newer { found } => StoreError::newer(path, "is a database snapshot", found),
            error => damaged(path, &format!("its header cannot be read: {error}")),
        })?;
        let end = bytes.saturating_sub(HASH_BYTES + if is_unpacked { 0 } else { size_of::<u64>() as u64 });
        let (body, mut stated) = (12 + length as u64..end, [0; size_of::<u64>()]);
        file.read_exact_at(&mut stated, start + end).map_err(too_short)?;
        let stated =
            if is_unpacked { unpacked::body_bytes(&applied) } else { Some(u64::from_le_bytes(stated)) };
        if stated.and_then(|stated| stated.checked_add(body.start)) != Some(end) {
            return Err(damaged(path, "its size does not match its header"));
        }
        let mut sha256 = [0; 32];
        file.read_exact_at(&mut sha256, start + bytes - HASH_BYTES).map_err(io)?;
        let (applied, file, path) = (applied.into(), file.into(), path.to_owned());
        Ok(Self { applied, body, bytes, file, is_unpacked, path, sha256, start, _temporary: None })
    }

    pub(super) fn open_temporary(path: TemporaryPath) -> Result<Self, StoreError> {
        let file = Self::open(&path.0)?;
        Ok(Self { _temporary: Some(path.into()), ..file })
    }

    /// The same file under its final name.
    pub(super) fn renamed(self, path: PathBuf) -> Self {
        Self { path, _temporary: None, ..self }
    }

    /// Reads every block in order, and checks hash, digest and counts. `each` gets its place, its rows and its packed bytes.
    /// Whatever it did with them counts only if this succeeds.
    ///
    /// # Errors
    /// [`StoreError::Snapshot`] if the file is damaged; errors of `each`.
    pub(crate) fn read_blocks(
        &self,
        mut each: impl FnMut(Range<u64>, &Block, &[u8]) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let (mut reader, cut) = (self.reader(), StoreError::io("reading", &self.path));
        io::copy(&mut (&mut reader).take(self.body.start), &mut io::sink()).map_err(cut)?;
        let mut body = reader.take(self.body.end - self.body.start);
        let (mut counted, mut last_key) = (Applied::default(), Vec::new());
        while body.limit() > 0 {
            let (start, packed) = (self.body.end - body.limit(), self.next_block(&mut body).map_err(cut)?);
            let block = self.unpack(&packed)?;
            for (key, value) in block.iter().flatten() {
                if *key <= *last_key {
                    return Err(damaged(&self.path, "its records are out of order"));
                }
                counted.change(key, None, Some(value));
                key.clone_into(&mut last_key);
            }
            if counted.bytes > self.applied.bytes {
                return Err(damaged(&self.path, "it contains more data than its header says"));
            }
            each(start..self.body.end - body.limit(), &block, &packed)?;
        }
        body.set_limit(self.bytes - HASH_BYTES - self.body.end);
        self.compare_hash(body)?;
        if !self.applied.describes(&counted) {
            return Err(damaged(&self.path, "its records do not match the checksum in its header"));
        }
        Ok(())
    }

    /// Reads and checks the whole file.
    pub(crate) fn verify(&self) -> Result<(), StoreError> {
        self.read_blocks(|_, _, _| Ok(()))
    }

    /// Checks the hash of the file, but not the digest of its rows. Blocks.
    ///
    /// # Errors
    /// [`StoreError::Snapshot`] if it does not match; [`StoreError::Io`].
    pub fn verify_hash(&self) -> Result<(), StoreError> {
        self.compare_hash(self.reader().take(self.bytes - HASH_BYTES))
    }

    fn reader(&self) -> Hashing<impl Read> {
        Hashing::new(BufReader::with_capacity(BUFFER_BYTES, FromStart::new(&*self.file).skipping(self.start)))
    }

    /// Reads the `rest` of what the hash covers.
    fn compare_hash(&self, mut rest: Take<Hashing<impl Read>>) -> Result<(), StoreError> {
        io::copy(&mut rest, &mut io::sink()).map_err(StoreError::io("reading", &self.path))?;
        if rest.into_inner().finish() == self.sha256 {
            Ok(())
        } else {
            Err(damaged(&self.path, "its checksum does not match"))
        }
    }
}

pub(super) fn damaged(path: &Path, reason: &str) -> StoreError {
    StoreError::Snapshot { path: path.to_owned(), reason: reason.to_owned() }
}

/// Hashes everything that is read through it.
struct Hashing<R> {
    context: Context,
    reader: R,
}

impl<R: Read> Hashing<R> {
    fn new(reader: R) -> Self {
        Self { context: Context::new(&SHA256), reader }
    }

    fn finish(self) -> [u8; 32] {
        self.context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes")
    }
}

impl<R: Read> Read for Hashing<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.reader.read(buffer)?;
        self.context.update(&buffer[..read]);
        Ok(read)
    }
}
