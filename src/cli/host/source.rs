//! The SOURCE of the commands for the worst day: a backup, a folder of backups, or the data directory of a node.
//!
//! In a folder, names and clocks decide nothing. Within one cluster, the later position in the log is newer. A restored
//! cluster is newer than the one that it came from, unless that one has gone on: then a person must choose.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use strongroom_domain::cluster::lineage::Lineage;
use strongroom_node::backup::{Backup, BackupContents, BackupError, files_in, is_disk};
use strongroom_protocol::signed::Manifest;
use strongroom_util::shell;
use strongroom_values::ids::{ClusterId, LogPosition};
use strongroom_values::lineage::Fork;
use strongroom_values::order::Order as _;

use crate::output::shown_path;
use crate::{Exit, Failure, Printer};

/// Most files that are named as passed over.
const NAMED_MAX: usize = 20;

pub(super) enum Source {
    Backup(PathBuf),
    Disk(PathBuf),
}

/// Opens a file, and checks its signature as far as the caller can.
pub(super) type Open<'a> = &'a dyn Fn(&Path) -> Result<Backup, Failure>;

/// A file whose beginning and end are those of a backup.
struct Candidate {
    path: PathBuf,
    position: Option<LogPosition>,
    manifest: Manifest,
}

/// The newest backup of one cluster that verifies.
struct Newest {
    file: Candidate,
    forks: Vec<Fork>,
}

impl Source {
    /// Finds out what `path` is. In a folder, it chooses among the files that `open` accepts, and says why.
    pub(super) fn find(path: &Path, open: Open<'_>, printer: Printer) -> Result<Self, Failure> {
        if is_disk(path) {
            return Ok(Self::Disk(path.to_owned()));
        }
        if !path.is_dir() {
            return Ok(Self::Backup(path.to_owned()));
        }
        let mut passed_over = Vec::new();
        let newest = newest_of_each_cluster(path, open, &mut passed_over);
        passed_over.iter().take(NAMED_MAX).for_each(|what| printer.note(&format!("skipped {what}")));
        if passed_over.len() > NAMED_MAX {
            printer.note(&format!("skipped {} more files", passed_over.len() - NAMED_MAX));
        }
        let newest = newest?;
        let Candidate { path: chosen, manifest, .. } = &choose(path, &newest)?.file;
        let older =
            if newest.len() > 1 { ", which has replaced the other clusters in the folder" } else { "" };
        printer.note(&format!(
            "chose {}: of the valid backups, it has the latest change (number {}) of cluster {}{older}",
            chosen.display(),
            manifest.index,
            manifest.cluster
        ));
        Ok(Self::Backup(chosen.clone()))
    }

    pub(super) fn path(&self) -> &Path {
        match self {
            Self::Backup(path) | Self::Disk(path) => path,
        }
    }
}

fn newest_of_each_cluster(
    folder: &Path,
    open: Open<'_>,
    passed_over: &mut Vec<String>,
) -> Result<Vec<Newest>, Failure> {
    let mut clusters = BTreeMap::<ClusterId, Vec<Candidate>>::new();
    let invalid = |error| {
        Failure::new(
            Exit::Invalid,
            format!(
                "cannot read the backup folder {}: {error}. Check the path and its permissions",
                shown_path(folder)
            ),
        )
    };
    for path in files_in(folder).map_err(invalid)? {
        match open(&path) {
            Ok(Backup { manifest, snapshot }) => {
                let file = Candidate { path, position: snapshot.position(), manifest: manifest.statement };
                clusters.entry(file.manifest.cluster).or_default().push(file);
            }
            Err(failure) => passed_over.push(format!("{}: {failure}", path.display())),
        }
    }
    let verify = |path: &Path| -> Result<Vec<Fork>, Failure> {
        let contents = BackupContents::verify(open(path)?)?;
        Ok(Lineage::read(&contents.rows).map_err(BackupError::from)?.forks())
    };
    let mut newest = Vec::new();
    for mut files in clusters.into_values() {
        files.order_by_key(|file| (file.position, file.manifest.quorum));
        while let Some(file) = files.pop() {
            match verify(&file.path) {
                Ok(forks) => {
                    // The cluster was put back to an earlier time, and went on in a later term.
                    let ahead = files.iter().filter(|other| other.manifest.index > file.manifest.index);
                    passed_over.extend(ahead.map(|other| {
                        let path = other.path.display();
let salvage = shell::command("strongroom salvage {}", &[&path]);
                        format!(
                            "{path}: this backup is older, but may have more keys. Run `{salvage}` after the restore"
                        )
                    }));
                    newest.push(Newest { file, forks });
                    break;
                }
                Err(failure) => passed_over.push(format!("{}: {failure}", file.path.display())),
            }
        }
    }
    Ok(newest)
}

/// The backup whose cluster has taken over everything that the others have.
fn choose<'a>(folder: &Path, newest: &'a [Newest]) -> Result<&'a Newest, Failure> {
    let includes = |one: &Newest, Newest { file: other, .. }: &Newest| {
        one.forks
            .iter()
            .any(|fork| fork.cluster == other.manifest.cluster && fork.index >= other.manifest.index)
    };
    let rivals: Vec<_> =
        newest.iter().filter(|one| !newest.iter().any(|other| includes(other, one))).collect();
    let folder = folder.display();
    match rivals[..] {
        [] => Err(Failure::new(Exit::NotFound, format!("the folder {folder} contains no valid backup"))
            .with_hint("give a backup file, a folder of backups, or the data directory of a node")),
        [only] => Ok(only),
        _ => {
            let line = |Newest { file: Candidate { path, manifest, .. }, forks }: &&Newest| {
                let Manifest { cluster, node, index, at, .. } = manifest;
                let origin = forks
                    .last()
                    .map(|fork| format!(", restored from entry {} of {}", fork.index, fork.cluster));
                let at = at.minute();
                let (path, name, origin) =
                    (shell::word(path.display()), &node.cluster, origin.unwrap_or_default());
                format!("\n  {path}\n    cluster {name} ({cluster}), entry {index}, dated {at}{origin}")
            };
            let lines: String = rivals.iter().map(line).collect();
            let message = format!(
                "the folder {folder} contains backups of several clusters, and none of them has all the \
                 data:{lines}"
            );
            Err(Failure::new(Exit::Conflict, message).with_hint(
                "give the backup file to use. `strongroom salvage` can add the keys of a related backup \
                 afterwards",
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use strongroom_values::ids::{Identity, Role, Timestamp};
    use uuid::Uuid;

    use super::*;

    /// A backup of the cluster `id` at `index`, with the ids and last entries of its ancestors. Its clock runs backwards.
    fn backup(id: u128, index: u64, ancestors: &[(u128, u64)]) -> Newest {
        let cluster = |id| ClusterId(Uuid::from_u128(id));
        let manifest = Manifest {
            cluster: cluster(id),
            node: Identity::new("acme".parse().unwrap(), Role::Node, "1").unwrap(),
            at: Timestamp(1_000 - index),
            quorum: true,
            index,
            digest: String::new(),
            bytes: 0,
            sha256: [0; 32],
        };
        let fork =
            |(id, index): &(u128, u64)| Fork { cluster: cluster(*id), index: *index, at: Timestamp(0) };
        let file = Candidate { path: id.to_string().into(), position: None, manifest };
        Newest { file, forks: ancestors.iter().map(fork).collect() }
    }

    fn chosen(all: &[Newest]) -> Result<String, Exit> {
        let chosen = choose(Path::new("folder"), all).map_err(|failure| failure.exit)?;
        Ok(chosen.file.path.display().to_string())
    }

    #[test]
    fn a_descendant_is_chosen_only_if_no_other_cluster_has_more() {
        let line = [backup(3, 70, &[(1, 50), (2, 60)]), backup(1, 50, &[]), backup(2, 55, &[(1, 50)])];
        assert_eq!(chosen(&line), Ok("3".to_owned()));
        let drill_beside_production = [backup(1, 51, &[]), backup(2, 90, &[(1, 50)])];
        let two_restores = [backup(2, 60, &[(1, 50)]), backup(3, 70, &[(1, 50)])];
        let strangers = [backup(1, 50, &[]), backup(2, 60, &[])];
        for rivals in [drill_beside_production, two_restores, strangers] {
            assert_eq!(chosen(&rivals), Err(Exit::Conflict));
        }
        assert_eq!(chosen(&[]), Err(Exit::NotFound));
    }
}
