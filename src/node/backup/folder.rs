//! The backups that a node keeps: `20300131T120000Z-acme-1f0c52d7-node1-000042.backup`.
//!
//! A file gets its name only when it is on the disk and verified, and the newest one is never removed. So the
//! folder always holds a finished backup. The time in the name orders a listing for people. The number decides
//! which files are removed, whatever the clock did.
//! Files of other nodes, and of the cluster before a restore, are left alone.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use strongroom_config::BackupSettings;
use strongroom_domain::cluster::ClusterRecord;
use strongroom_store::StoreError;
use strongroom_store::directory::Space;
use strongroom_values::ids::{NodeId, Timestamp};
use tempfile::{NamedTempFile, TempPath};

use super::{Backup, BackupError};

const EXTENSION: &str = ".backup";
/// Bytes that backups and drills leave free for the log, which may be on the same disk.
const SPARE_BYTES: u64 = 128 * 1024 * 1024;

/// The files of one node in the folder for backups. Every method blocks.
#[derive(Clone)]
pub(super) struct BackupFolder {
    settings: BackupSettings,
    prefix: String,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct KeptBackup {
    number: u64,
    path: PathBuf,
    bytes: u64,
}

impl BackupFolder {
    pub fn new(settings: &BackupSettings, cluster: &ClusterRecord, node: NodeId) -> Self {
        Self {
            settings: settings.clone(),
            prefix: format!("{}-{:.8}-node{node}-", cluster.name, cluster.id.to_string()),
        }
    }

    /// The file that was finished last.
    pub fn newest(&self) -> Result<Option<PathBuf>, BackupError> {
        Ok(self.list()?.pop().map(|kept| kept.path))
    }

    /// Writes `backup` under a hidden name. Unless it is [published](Self::publish), the file is removed again.
    pub fn write(&self, backup: &Backup) -> Result<TempPath, BackupError> {
        let io = BackupError::io(&self.settings.folder);
        self.keep_if_ahead_of(backup.manifest.index)?;
        let mut file = self.make_space(backup.bytes())?;
        for chunk in backup.chunks() {
            let chunk = chunk.map_err(BackupError::io(backup.snapshot.path()))?;
            // One large sync at the end would delay those of the log.
            file.write_all(&chunk).and_then(|()| file.as_file().sync_data()).map_err(io)?;
        }
        Ok(file.into_temp_path())
    }

    /// Gives a verified file its name. Then removes the one that it has `replaced`, and those that are too many.
    pub fn publish(
        &self,
        file: TempPath,
        at: Timestamp,
        replaced: Option<&Path>,
    ) -> Result<PathBuf, BackupError> {
        let (folder, older) = (&self.settings.folder, self.list()?);
        let number = older.last().map_or(1, |last| last.number.saturating_add(1));
        let time = at.to_string().replace(['-', ':'], "");
        let path = folder.join(format!("{time:.15}Z-{}{number:06}{EXTENSION}", self.prefix));
        self.name(file, &path)?;
        let (gone, older): (Vec<_>, Vec<_>) =
            older.iter().partition(|kept| Some(kept.path.as_path()) == replaced);
        let too_many = older.into_iter().rev().skip(self.settings.keep as usize - 1);
        gone.into_iter().chain(too_many).try_for_each(KeptBackup::remove)?;
        Ok(path)
    }

    /// Keeps a whole copy of a state with a fault, such as one key that does not open. It replaces only the last such
    /// copy: the verified ones may have that key, and this one has all newer keys.
    pub fn publish_flawed(&self, file: TempPath) -> Result<PathBuf, BackupError> {
        let path = self.settings.folder.join(format!("{}flawed{EXTENSION}", self.prefix));
        self.name(file, &path).map(|()| path)
    }

    fn name(&self, file: TempPath, path: &Path) -> Result<(), BackupError> {
        let named = file.persist(path).map_err(|error| error.error);
        // Without the sync, a power loss could take the new name and keep the removals after it.
        named.and_then(|()| File::open(&self.settings.folder)?.sync_all()).map_err(BackupError::io(path))
    }

    /// If the node was put back to an earlier time, its last backup may be the only copy of some keys. Under
    /// another name it is never removed.
    fn keep_if_ahead_of(&self, index: u64) -> Result<(), BackupError> {
        let is_ahead =
            |path: &PathBuf| Backup::open(path, None).is_ok_and(|newest| newest.manifest.index > index);
        let Some(newest) = self.newest()?.filter(is_ahead) else { return Ok(()) };
        let kept = newest.with_extension(format!("ahead{EXTENSION}"));
        tracing::error!(path = %kept.display(), "this node has less than its last backup, which is kept for good");
        fs::rename(&newest, &kept).map_err(BackupError::io(&newest))
    }

    /// Removes the oldest files until `bytes` more are within the bound, and creates the hidden one.
    fn make_space(&self, bytes: u64) -> Result<NamedTempFile, BackupError> {
        let (folder, max) = (&self.settings.folder, self.settings.max_bytes.unwrap_or(u64::MAX));
        let io = BackupError::io(folder);
        DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(io)?;
        let hidden = format!(".{}unfinished", self.prefix);
        // A crash may have left one. If it stays, creating the new one fails with the reason.
        drop(fs::remove_file(folder.join(&hidden)));
        let mut older = self.list()?;
        let mut needed = bytes + older.pop().map_or(bytes, |newest| newest.bytes);
        if needed > max {
            return Err(BackupError::TooLarge { needed, max });
        }
        for kept in older.iter().rev() {
            needed += kept.bytes;
            if needed > max {
                kept.remove()?;
            }
        }
        // As much again, for the next snapshot of the node.
        check_space(folder, 2 * bytes)?;
        tempfile::Builder::new().prefix(&hidden).rand_bytes(0).tempfile_in(folder).map_err(io)
    }

    /// The finished files, the newest last.
    fn list(&self) -> Result<Vec<KeptBackup>, BackupError> {
        let io = BackupError::io(&self.settings.folder);
        let entries = match fs::read_dir(&self.settings.folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(io)?,
        };
        let mut found = Vec::new();
        for entry in entries {
            let entry = entry.map_err(io)?;
            // A file may be removed while the folder is read.
            if let Some(number) = self.number_in(&entry.file_name().to_string_lossy())
                && let Ok(metadata) = entry.metadata()
            {
                found.push(KeptBackup { number, path: entry.path(), bytes: metadata.len() });
            }
        }
        found.sort();
        Ok(found)
    }

    /// `None` for any other file, such as a copy that somebody has named to keep it.
    fn number_in(&self, name: &str) -> Option<u64> {
        let name = name.strip_suffix(EXTENSION)?;
        let time_first =
            name.split_once('-').and_then(|(time, rest)| Some((rest.strip_prefix(&self.prefix)?, time)));
        // Up to release 0.2.0, the time came last.
        let (number, time) = time_first.or_else(|| name.strip_prefix(&self.prefix)?.split_once('-'))?;
        let is_time = time.len() == "20300131T120000Z".len() && time.ends_with('Z');
        number.parse().ok().filter(|_| is_time)
    }
}

impl KeptBackup {
    /// The file is not truncated first, as a snapshot is: backup software may be reading it, or have a link to it.
    fn remove(&self) -> Result<(), BackupError> {
        fs::remove_file(&self.path).map_err(BackupError::io(&self.path))
    }
}

/// Checks that `bytes` fit on the file system that holds `path`, or will hold it.
pub(super) fn check_space(path: &Path, bytes: u64) -> Result<(), StoreError> {
    let existing = path.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
    let (needed, free) = (bytes + SPARE_BYTES, Space::of(existing)?.free);
    if needed > free { Err(StoreError::DiskFull { needed, free }) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folder(path: &Path, keep: u64, max_bytes: Option<u64>) -> BackupFolder {
        let settings =
            BackupSettings { folder: path.to_owned(), every: None, keep, max_bytes, drill_every: None };
        BackupFolder { settings, prefix: "acme-1f0c52d7-node1-".to_owned() }
    }

    /// Adds a file, and returns the numbers of all.
    fn add(folder: &BackupFolder, bytes: u64, day: u64) -> Result<Vec<u64>, BackupError> {
        let file = folder.make_space(bytes)?;
        file.as_file().set_len(bytes).unwrap();
        folder.publish(file.into_temp_path(), Timestamp(day * 86_400_000), None)?;
        Ok(folder.list()?.iter().map(|kept| kept.number).collect())
    }

    #[test]
    fn the_last_ones_stay_although_the_clock_goes_back_and_other_files_are_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let others = [
            "acme-1f0c52d7-node11-000001-20300131T120000Z.backup",
            "acme-99999999-node1-000001-20300131T120000Z.backup",
            "acme-1f0c52d7-node1-000001-20300131T120000Z before upgrade.backup",
            "acme-1f0c52d7-node1-000001-20300131T120000Z.backup.shown",
            "20300131T120000Z-acme-1f0c52d7-node11-000001.backup",
            "20300131T120000Z-acme-1f0c52d7-node1-000001.ahead.backup",
            "kept-acme-1f0c52d7-node1-000001.backup",
        ];
        for name in others.iter().chain(&[".acme-1f0c52d7-node1-unfinished"]) {
            fs::write(dir.path().join(name), "").unwrap();
        }
        let folder = folder(dir.path(), 2, None);
        assert_eq!([9, 8, 7].map(|day| add(&folder, 10, day).unwrap()), [vec![1], vec![1, 2], vec![2, 3]]);
        assert!(
            folder.newest().unwrap().unwrap().ends_with("19700108T000000Z-acme-1f0c52d7-node1-000003.backup")
        );
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), others.len() + 2);
    }

    #[test]
    fn files_with_the_names_of_older_releases_are_counted_and_removed_first() {
        let dir = tempfile::tempdir().unwrap();
        for number in [41, 42] {
            fs::write(
                dir.path().join(format!("acme-1f0c52d7-node1-0000{number}-20300131T120000Z.backup")),
                "",
            )
            .unwrap();
        }
        let folder = folder(dir.path(), 2, None);
        assert_eq!([1, 2].map(|day| add(&folder, 10, day).unwrap()), [vec![42, 43], vec![43, 44]]);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    }

    #[test]
    fn the_oldest_make_space_but_never_the_newest() {
        let dir = tempfile::tempdir().unwrap();
        let folder = folder(dir.path(), 7, Some(100));
        assert!(add(&folder, 51, 1).is_err(), "it could never be replaced");
        assert_eq!(
            [30, 30, 30, 50].map(|bytes| add(&folder, bytes, 1).unwrap())[2..],
            [vec![1, 2, 3], vec![3, 4]]
        );
        assert!(matches!(add(&folder, 51, 1), Err(BackupError::TooLarge { needed: 101, max: 100 })));
        assert_eq!(folder.list().unwrap().len(), 2, "a refused backup removes none");
    }
}
