//! Temporary files of reports.
//!
//! A [`Spool`] is the share of the disk of one report: any number of files with a bounded sum of bytes. The
//! files have no names, so a crash leaves nothing, and they disappear with the last handle. Some file systems
//! know only files with names; for those, the folder is emptied at every start.
//!
//! The files are not protected, so a report must leave out everything that is sealed.

mod file;
pub mod sort;

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub use self::file::{SpoolFile, SpoolReader, SpoolRecord, SpoolWriter};
use super::StoreError;
use super::directory::free_bytes;
use super::files::{create_dir, entries};

/// Bytes that one report writes between two checks of the free space. Each concurrent report exceeds the
/// bound by at most that.
const CHECK_EVERY_BYTES: u64 = 16 * 1024 * 1024;

/// Bounds of reports; smaller in tests.
#[derive(Debug, Clone, Copy)]
pub struct SpoolLimits {
    /// Most bytes that one report may write, including those for sorting. A million machines with two volumes
    /// and a year of history take about a gigabyte.
    pub max_bytes: u64,
    /// Bytes of the file system that reports leave to the log and the state.
    pub free_min_bytes: u64,
    /// Memory of a sorter before it goes to the disk, in bytes.
    pub sort_memory_bytes: usize,
}

impl Default for SpoolLimits {
    fn default() -> Self {
        Self {
            max_bytes: 8 * 1024 * 1024 * 1024,
            free_min_bytes: 512 * 1024 * 1024,
            sort_memory_bytes: 16 * 1024 * 1024,
        }
    }
}

/// The folder `reports/`. Clones share it.
#[derive(Debug, Clone)]
pub struct Spools {
    path: Arc<Path>,
    limits: SpoolLimits,
}

impl Spools {
    /// Opens the folder, makes it if there is none, and empties it. Blocks.
    pub fn open(path: &Path, limits: SpoolLimits) -> Result<Self, StoreError> {
        create_dir(path).map_err(StoreError::io("creating", path))?;
        clear(path).map_err(StoreError::io("clearing", path))?;
        Ok(Self { path: path.into(), limits })
    }

    /// The spool of a new report.
    pub fn begin(&self) -> Spool {
        let (path, limits) = (self.path.clone(), self.limits);
        Spool(Arc::new(SpoolBudget { path, limits, written: AtomicU64::new(0) }))
    }
}

fn clear(path: &Path) -> io::Result<()> {
    for entry in entries(path, |_| true)? {
        if entry.is_dir() { fs::remove_dir_all(entry)? } else { fs::remove_file(entry)? }
    }
    Ok(())
}

/// The files of one report and their budget. Clones share it.
#[derive(Debug, Clone)]
pub struct Spool(Arc<SpoolBudget>);

#[derive(Debug)]
struct SpoolBudget {
    path: Arc<Path>,
    limits: SpoolLimits,
    written: AtomicU64,
}

impl Spool {
    /// A new file. Fails if little disk is free: the log needs it more.
    pub fn file(&self) -> Result<SpoolWriter, StoreError> {
        self.check_disk()?;
        let file =
            tempfile::tempfile_in(&self.0.path).map_err(|error| self.failed("creating a file in", error))?;
        Ok(SpoolWriter::new(file, self.clone()))
    }

    /// Bytes written so far, including those of removed files.
    pub fn written(&self) -> u64 {
        self.0.written.load(Ordering::Relaxed)
    }

    fn limits(&self) -> SpoolLimits {
        self.0.limits
    }

    /// Reserves `bytes` of the budget.
    fn take(&self, bytes: u64) -> Result<(), StoreError> {
        let before = self.0.written.fetch_add(bytes, Ordering::Relaxed);
        let (after, limits) = (before + bytes, self.0.limits);
        if after > limits.max_bytes {
            let most = limits.max_bytes >> 20;
            return Err(StoreError::SpoolFull(format!(
                "they exceed the fixed limit of {most} MiB for one report. Report this as a bug, with the \
                 number of your computers"
            )));
        }
        if before / CHECK_EVERY_BYTES != after / CHECK_EVERY_BYTES {
            self.check_disk()?;
        }
        Ok(())
    }

    fn check_disk(&self) -> Result<(), StoreError> {
        let (free, least) = (free_bytes(&self.0.path)?, self.0.limits.free_min_bytes);
        if free >= least {
            return Ok(());
        }
        let (free, least) = (free >> 20, least >> 20);
        Err(StoreError::SpoolFull(format!(
            "only {free} MiB of disk space are free, and {least} MiB must stay free for the database. Free \
             some disk space, or use another node"
        )))
    }

    fn failed(&self, action: &'static str, error: io::Error) -> StoreError {
        // Not a failure of this node's storage: there may be space later, and another node has its own disk.
        if error.kind() == io::ErrorKind::StorageFull {
            return StoreError::SpoolFull(
                "the disk is full. Free some disk space, or use another node".to_owned(),
            );
        }
        StoreError::io(action, &self.0.path)(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spools(dir: &Path, max_bytes: u64, free_min_bytes: u64) -> Spools {
        Spools::open(dir, SpoolLimits { max_bytes, free_min_bytes, ..SpoolLimits::default() }).unwrap()
    }

    #[test]
    fn what_is_written_reads_back_in_its_order_and_has_no_name() {
        let dir = tempfile::tempdir().unwrap();
        let spool = spools(dir.path(), 1_000_000, 0).begin();
        let mut writer = spool.file().unwrap();
        for number in 0..1_000_u32 {
            writer.write(&number.to_be_bytes(), &vec![7; number as usize % 50]).unwrap();
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "a crash leaves nothing");
        let read: Vec<_> = writer.finish().unwrap().reader().map(Result::unwrap).collect();
        assert_eq!(read.len(), 1_000);
        for (number, (key, value)) in (0..1_000_u32).zip(&read) {
            assert_eq!(key[..], number.to_be_bytes());
            assert_eq!(value.len(), number as usize % 50);
        }
    }

    #[test]
    fn the_folder_is_emptied_when_it_is_opened() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("left"), "behind").unwrap();
        fs::create_dir(dir.path().join("deep")).unwrap();
        spools(dir.path(), 1, 0);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_report_past_its_bytes_fails_and_another_has_its_own() {
        let dir = tempfile::tempdir().unwrap();
        let spools = spools(dir.path(), 100, 0);
        let spool = spools.begin();
        let mut writer = spool.file().unwrap();
        writer.write(&[1; 40], &[]).unwrap();
        let error = spool.file().unwrap().write(&[1; 60], &[]).unwrap_err();
        assert!(matches!(error, StoreError::SpoolFull(_)), "{error}");
        spools.begin().file().unwrap().write(&[1; 60], &[]).unwrap();
    }

    #[test]
    fn on_a_full_disk_a_report_writes_nothing_at_all() {
        let dir = tempfile::tempdir().unwrap();
        let spool = spools(dir.path(), u64::MAX, u64::MAX).begin();
        assert!(matches!(spool.file().err(), Some(StoreError::SpoolFull(_))));
        assert_eq!(spool.written(), 0);
    }

    #[test]
    fn a_disk_that_fills_up_under_a_report_ends_it() {
        let dir = tempfile::tempdir().unwrap();
        let spool = spools(dir.path(), u64::MAX, u64::MAX).begin();
        // As if the file had been created while more was free.
        let mut writer = SpoolWriter::new(tempfile::tempfile_in(dir.path()).unwrap(), spool.clone());
        let mebibyte = vec![0; 1024 * 1024];
        let failed = (0..64).find_map(|_| writer.write(&[], &mebibyte).err());
        assert!(matches!(failed, Some(StoreError::SpoolFull(_))));
        assert!(spool.written() <= 17 * 1024 * 1024);
    }
}
