//! Reads a backup, or a folder of backups, as if it were a disk.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::disk::remains::Remains;
use strongroom_store::StoreError;
use strongroom_util::private_file::directory_of;
use strongroom_values::order::Order as _;

use crate::backup::{Backup, BackupContents, BackupError, files_in, is_disk};
use crate::seal::{Keyring, OfflineIdentity};
use crate::server::ServerError;

/// Most backups that are read at once. Each takes its size in the folder for temporary files.
const READ_MAX: usize = 16;
/// Most backups of one cluster that are read because they were ahead of their node: the longest, of three nodes and two events.
const AHEAD_MAX: usize = 6;

/// The backups at `path`; `None` if it is neither a file nor a folder with a backup. Blocks.
///
/// Of each cluster in a folder, this reads the latest backup and the one with the most entries. They differ if the cluster was
/// put back to an earlier time, and its nodes have then set backups aside as `ahead`, which are read too. Older ones would bring
/// back what was purged or undone since.
pub(super) fn read(path: &Path, identity: &OfflineIdentity) -> Result<Option<Remains>, ServerError> {
    if path.is_file() {
        return Ok(Some(Remains::of_snapshots(&[Backup::open(path, None)?.snapshot], Vec::new())?));
    }
    let refused = |reason: String| StoreError::Directory { path: path.to_owned(), reason };
    if is_disk(path) || !path.is_dir() {
        return Ok(None);
    }
    let (mut found, mut unread) = (Vec::new(), Vec::new());
    for file in files_in(path).map_err(|error| refused(error.to_string()))? {
        // The files are closed again: there may be more than a process can have open.
        match Backup::open(&file, None) {
            Ok(backup) => found.push((backup.snapshot.position(), backup.manifest.statement, file)),
            Err(BackupError::NotABackup) => {}
            Err(error) => unread.push(format!("{}: {error}", file.display())),
        }
    }
    let (mut chosen, mut checked) = (BTreeSet::new(), BTreeMap::new());
    for cluster in found.iter().map(|(_, manifest, _)| manifest.cluster).collect::<BTreeSet<_>>() {
        let mut own: Vec<_> = found.iter().filter(|(_, manifest, _)| manifest.cluster == cluster).collect();
        let mut is_sound = |(.., file): &&(_, _, PathBuf)| {
            *checked.entry(file.clone()).or_insert_with(|| {
                check(file, identity).map_err(|why| unread.push(format!("{}: {why}", file.display()))).is_ok()
            })
        };
        own.order_by_key(|(position, ..)| Reverse(*position));
        let latest = own.iter().copied().find(&mut is_sound);
        own.order_by_key(|(position, manifest, _)| Reverse((manifest.index, *position)));
        let longest = own.iter().copied().find(&mut is_sound);
        own.retain(|(.., file)| file.to_string_lossy().ends_with(".ahead.backup"));
        let ahead = own.into_iter().filter(is_sound).take(AHEAD_MAX);
        chosen.extend(
            latest
                .into_iter()
                .chain(longest)
                .chain(ahead)
                .map(|(_, manifest, file)| (Reverse(manifest.at), file)),
        );
    }
    if chosen.len() > READ_MAX {
        return Err(refused(format!(
            "the folder contains backups of more than {READ_MAX} clusters or restores. Name one backup file \
             instead"
        ))
        .into());
    }
    let files = chosen.into_iter().map(|(_, file)| Backup::open(file, None).map(|backup| backup.snapshot));
    match (files.collect::<Result<Vec<_>, _>>()?, unread.first()) {
        (files, None) if files.is_empty() => Ok(None),
        (files, Some(why)) if files.is_empty() => {
            Err(refused(format!("the folder contains no intact backup ({why}). Try another backup or disk"))
                .into())
        }
        (files, _) => Ok(Some(Remains::of_snapshots(&files, unread)?)),
    }
}

/// Checks a file that nobody has named. Whoever can write to the folder could otherwise revoke everybody with a forged one.
fn check(file: &Path, identity: &OfflineIdentity) -> Result<(), String> {
    let verify = || {
        let backup = Backup::open(file, None)?;
        backup.manifest.verify_with_carried()?;
        BackupContents::verify(backup)
    };
    let contents = verify().map_err(|error: BackupError| error.to_string())?;
    // An identity that opens nothing is reported when the backups are read.
    let keyring = Keyring::open(&contents.keyring.age_file, identity).ok();
    contents.signer_objection(keyring.as_ref(), directory_of(file)).map_or(Ok(()), Err)
}
