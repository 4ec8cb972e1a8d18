//! Reads a backup, or a folder of backups, as if it were a disk.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use strongroom_store::StoreError;
use strongroom_store::remains::Remains;

use crate::backup::{Backup, BackupError};
use crate::server::ServerError;

/// Most entries of a folder that are looked at.
const FILES_MAX: usize = 100_000;
/// Most backups that are read at once. Each takes its size in the folder for temporary files.
const READ_MAX: usize = 8;

/// The backups at `path`; `None` if it is neither a file nor a folder with a backup. Blocks.
///
/// Of each cluster in a folder, this reads the latest backup and the one with the most entries. They differ if the cluster was
/// put back to an earlier time. Older ones would bring back what was purged or undone since.
pub(super) fn read(path: &Path) -> Result<Option<Remains>, ServerError> {
    if path.is_file() {
        return Ok(Some(Remains::of_snapshots(&[Backup::open(path, None)?.snapshot], Vec::new())?));
    }
    let refused = |reason: String| StoreError::Directory { path: path.to_owned(), reason };
    let is_disk = ["log", "base", "snapshots"].iter().any(|name| path.join(name).is_dir());
    let Some(entries) = fs::read_dir(path).ok().filter(|_| !is_disk) else { return Ok(None) };
    let (mut found, mut unread) = (Vec::new(), Vec::new());
    for (count, entry) in entries.enumerate() {
        let file = entry.map_err(|error| refused(error.to_string()))?.path();
        if count == FILES_MAX {
            return Err(refused(format!("has more than {FILES_MAX} entries: name one file")).into());
        }
        let is_unfinished = file.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
        // The files are closed again: there may be more than a process can have open.
        match (file.is_file() && !is_unfinished).then(|| Backup::open(&file, None)) {
            Some(Ok(backup)) => found.push((backup.snapshot.position(), backup.manifest.statement, file)),
            None | Some(Err(BackupError::NotABackup)) => {}
            Some(Err(error)) => unread.push(format!("{}: {error}", file.display())),
        }
    }
    let mut chosen = BTreeSet::new();
    for cluster in found.iter().map(|(_, manifest, _)| manifest.cluster).collect::<BTreeSet<_>>() {
        let own = || found.iter().filter(|(_, manifest, _)| manifest.cluster == cluster);
        let latest = own().max_by_key(|(position, ..)| *position);
        let longest = own().max_by_key(|(position, manifest, _)| (manifest.index, *position));
        chosen.extend(
            latest.into_iter().chain(longest).map(|(_, manifest, file)| (Reverse(manifest.at), file)),
        );
    }
    if chosen.len() > READ_MAX {
        return Err(refused(format!("has backups of more than {READ_MAX} histories: name one file")).into());
    }
    let files = chosen.into_iter().map(|(_, file)| Backup::open(file, None).map(|backup| backup.snapshot));
    match (files.collect::<Result<Vec<_>, _>>()?, unread.first()) {
        (files, None) if files.is_empty() => Ok(None),
        (files, Some(why)) if files.is_empty() => Err(refused(format!("has no whole backup: {why}")).into()),
        (files, _) => Ok(Some(Remains::of_snapshots(&files, unread)?)),
    }
}
