//! A device before its encryption. `cryptsetup` overwrites the end of it without a question, so this file makes
//! sure that it is the right device, that nobody uses it, and that nothing is stored there.

use std::fs::{self, File};
use std::io::{self, Seek as _, SeekFrom};
use std::os::unix::fs::{FileTypeExt as _, OpenOptionsExt as _};
use std::path::Path;

use rustix::fs::{FallocateFlags, OFlags, fallocate};
use serde::{Deserialize, Serialize};
use strongroom_util::shell;

use super::header::{read_part, sha256};
use super::program;
use crate::error::AgentErrorKind::Invalid;
use crate::error::{AgentError, at};

const MIB: u64 = 1024 * 1024;
/// A disk writes this much at once, or not at all.
pub(super) const SECTOR_BYTES: usize = 512;
/// The size of a LUKS2 header with its key slots.
pub(super) const HEADER_BYTES: u64 = 16 * MIB;
/// The space that encryption needs at the end of the device. Half is for shifting all data behind the header, and half for
/// a temporary copy of the first data.
pub(super) const RESERVED_BYTES: u64 = 2 * HEADER_BYTES;
/// The exit code of `blkid` if it recognises nothing.
const NOTHING_FOUND: i32 = 2;

/// Identifies a device by its content. An order may wait for days, and device names can change at a restart.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PlainContent {
    bytes: u64,
    /// The type of its file system or partition table, if it has one.
    kind: Option<String>,
    /// Their UUID, or else a digest of the first bytes.
    mark: String,
}

impl PlainContent {
    pub async fn of(device: &Path) -> Result<Self, AgentError> {
        let bytes =
            File::open(device).and_then(|mut file| file.seek(SeekFrom::End(0))).map_err(at(device))?;
        let mut blkid = program::command("blkid");
        let output = program::run(blkid.args(["--probe", "--output=export"]).arg(device)).await?;
        let found = if output.status.code() == Some(NOTHING_FOUND) {
            Vec::new()
        } else {
            program::checked(output, &blkid)?
        };
        let found = String::from_utf8_lossy(&found);
        let value = |names: [&str; 2]| {
            names
                .iter()
                .find_map(|name| found.lines().find_map(|line| line.strip_prefix(name)))
                .map(str::to_owned)
        };
        let mark = value(["UUID=", "PTUUID="]).map_or_else(|| head_digest(device), Ok)?;
        Ok(Self { bytes, kind: value(["TYPE=", "PTTYPE="]), mark })
    }

    /// Whether `device` still has this content. A file may have grown by [`PlainContent::make_space`].
    pub async fn is_on(&self, device: &Path) -> Result<bool, AgentError> {
        let now = Self::of(device).await?;
        let has_grown = device.is_file() && now.bytes == self.grown_bytes() && is_end_free(device)?;
        Ok(now.mark == self.mark && (now.bytes == self.bytes || has_grown))
    }

    /// Refuses a device whose encryption would destroy data.
    pub fn check_has_space(&self, device: &Path) -> Result<(), AgentError> {
        let (name, fits) = (device.display(), self.bytes.saturating_sub(RESERVED_BYTES));
        let problem = match self.kind.as_deref() {
            // `blkid` also finds the second copy of a header whose first is destroyed.
            Some("crypto_LUKS" | "BitLocker") => {
                "is already encrypted, but has no intact LUKS2 header, so the agent does not encrypt it. \
                 Check that it is the right device"
                    .to_owned()
            }
            _ if device.is_file() && self.bytes > 0 => return Ok(()),
            _ if fits == 0 => {
                "is too small to encrypt: the LUKS header needs 32 MiB. Enlarge the device".to_owned()
            }
            None if is_end_free(device)? => {
                return Ok(());
            }
            None => "has unknown data in its last 32 MiB, which encryption would overwrite. Enlarge the \
                device by 32 MiB"
                .to_owned(),
            Some(kind) => match file_system_bytes(kind, &read_part(device, 0, MIB).map_err(at(device))?) {
                Some(used) if used <= fits => return Ok(()),
                Some(_) if kind.starts_with("ext") => format!(
                    "needs 32 MiB of free space after its file system for the LUKS header. Shrink the file \
                     system with `{}`",
                    shell::command("resize2fs {} {}", &[&name, &format_args!("{}M", fits / MIB)])
                ),
                Some(_) => {
                    "needs 32 MiB of free space after its file system for the LUKS header. Enlarge the \
                     device, or shrink the file system"
                        .to_owned()
                }
                None => format!(
                    "contains {kind}, which the agent cannot encrypt in place. It supports ext2 to ext4, \
                     XFS and Btrfs"
                ),
            },
        };
        Err(Invalid.because(format!("{name} {problem}")))
    }

    /// Lets a file grow by the space that encryption needs. All its blocks are allocated, so that a full disk
    /// shows now and not half-way.
    pub fn make_space(&self, device: &Path) -> io::Result<()> {
        if !device.is_file() {
            return Ok(());
        }
        let file = File::options().write(true).open(device)?;
        match fallocate(&file, FallocateFlags::KEEP_SIZE, 0, self.grown_bytes()) {
            Ok(()) | Err(rustix::io::Errno::OPNOTSUPP) => {
                file.set_len(self.grown_bytes()).and_then(|()| file.sync_all())
            }
            Err(error) => Err(error.into()),
        }
    }

    fn grown_bytes(&self) -> u64 {
        self.bytes.next_multiple_of(MIB) + RESERVED_BYTES
    }
}

/// Refuses anything but a block device or a plain file.
pub(super) fn check_is_device(path: &Path) -> Result<(), AgentError> {
    let kind = fs::metadata(path).map_err(at(path))?.file_type();
    if kind.is_file() || kind.is_block_device() {
        return Ok(());
    }
    Err(Invalid.because(format!(
        "{} is neither a block device nor a regular file. Give a device such as /dev/sdb1",
        path.display()
    )))
}

pub(super) fn check_is_unused(device: &Path) -> Result<(), AgentError> {
    if is_in_use(device)? {
        return Err(Invalid
            .because(format!("{} is in use. Unmount or close it before you encrypt it", device.display())));
    }
    Ok(())
}

/// Whether `device` is mounted or mapped, behind a loop device, or a file that a process has open.
pub(super) fn is_in_use(device: &Path) -> Result<bool, AgentError> {
    let real = device.canonicalize().map_err(at(device))?;
    let loops = fs::read_dir("/sys/block").into_iter().flatten().flatten();
    let mut files = loops.filter_map(|entry| fs::read_to_string(entry.path().join("loop/backing_file")).ok());
    match File::options().write(true).custom_flags(OFlags::EXCL.bits() as i32).open(device).map(drop) {
        Ok(()) => Ok(files.any(|file| Path::new(file.trim_end()) == real) || is_open_file(&real)),
        Err(error) if error.kind() == io::ErrorKind::ResourceBusy => Ok(true),
        Err(error) => Err(at(device)(error)),
    }
}

/// Whether a process has the file open. This compares paths, because reading the files' metadata would hang on a dead
/// network mount.
fn is_open_file(path: &Path) -> bool {
    let entries = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten();
    let mut open = entries(Path::new("/proc")).flat_map(|process| entries(&process.path().join("fd")));
    path.is_file() && open.any(|file| file.path().read_link().is_ok_and(|target| target == path))
}

/// Whether the reserved end holds nothing but zeros, and what an interrupted attempt has copied there.
fn is_end_free(device: &Path) -> Result<bool, AgentError> {
    let (end, zeros) = (read_end(device, RESERVED_BYTES)?, vec![0; HEADER_BYTES as usize]);
    let head = read_part(device, 0, HEADER_BYTES).map_err(at(device))?;
    Ok(end.strip_prefix(&zeros[..]).is_some_and(|copy| is_mix_of(copy, &zeros, &head)))
}

/// Whether `header` was only partly written over the first data of `device`. The copy of that data at the end must have
/// `digest`.
pub(super) fn has_torn_header(device: &Path, header: &[u8], digest: &str) -> Result<bool, AgentError> {
    let (head, copy) =
        (read_part(device, 0, HEADER_BYTES).map_err(at(device))?, read_end(device, HEADER_BYTES)?);
    Ok(head != copy && sha256(&copy) == digest && is_mix_of(&head, &copy, header))
}

/// Whether each sector of `bytes` is that of `one` or of `other`.
fn is_mix_of(bytes: &[u8], one: &[u8], other: &[u8]) -> bool {
    let sources = one.chunks(SECTOR_BYTES).zip(other.chunks(SECTOR_BYTES));
    [one.len(), other.len()] == [bytes.len(); 2]
        && bytes
            .chunks(SECTOR_BYTES)
            .zip(sources)
            .all(|(sector, (one, other))| sector == one || sector == other)
}

fn read_end(device: &Path, length: u64) -> Result<Vec<u8>, AgentError> {
    let begin = File::open(device).and_then(|mut file| file.seek(SeekFrom::End(-(length as i64))));
    begin.and_then(|begin| read_part(device, begin, length)).map_err(at(device))
}

/// The digest of the bytes that a header would replace. It stays the same when a short file grows.
pub(super) fn head_digest(device: &Path) -> Result<String, AgentError> {
    let mut head = read_part(device, 0, HEADER_BYTES).map_err(at(device))?;
    head.resize(HEADER_BYTES as usize, 0);
    Ok(sha256(&head))
}

/// How much of its device a file system takes, by the superblock in `head`.
fn file_system_bytes(kind: &str, head: &[u8]) -> Option<u64> {
    let append = |number: u64, byte: &u8| number << 8 | u64::from(*byte);
    let big = |at: usize, bytes: usize| Some(head.get(at..at + bytes)?.iter().fold(0, append));
    let little = |at: usize, bytes: usize| Some(head.get(at..at + bytes)?.iter().rfold(0, append));
    match kind {
        "ext2" | "ext3" | "ext4" => {
            // s_blocks_count_lo, s_blocks_count_hi (zero without the feature 64bit), s_log_block_size
            let blocks = little(0x404, 4)? | little(0x550, 4)? << 32;
            blocks.checked_mul(1024_u64.checked_shl(little(0x418, 4)? as u32)?)
        }
        // sb_blocksize, sb_dblocks
        "xfs" => big(4, 4)?.checked_mul(big(8, 8)?),
        // dev_item.total_bytes
        "btrfs" => little(0x1_00d1, 8),
        _ => None,
    }
}
