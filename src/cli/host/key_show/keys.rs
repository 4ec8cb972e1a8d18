//! The keys of a backup or a disk, opened with an offline identity alone.

use std::fs::{File, OpenOptions};
use std::io::{BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use serde_json::{Value, json};
use strongroom_domain::cluster::ClusterRecord;
use strongroom_domain::computers::{self, need};
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::search;
use strongroom_domain::search::find::{FoundKey, FoundKeys, Query};
use strongroom_node::backup::{Backup, BackupContents};
use strongroom_node::raft::NodeError;
use strongroom_node::seal::{Keyring, OfflineIdentity, SealError};
use strongroom_node::server::ServerError;
use strongroom_node::server::offline::{OfflineDisk, OpenedKey, open_key};
use strongroom_values::ids::{KeyId, LogPosition};
use strongroom_values::key_state::KeyState;

use crate::host::backup::open_keyring;
use crate::host::disk::{KEEP_DISK, check_all_read, warn_of_unread};
use crate::host::identity::wrong_identity;
use crate::output::{counted, facts, line};
use crate::{Exit, Failure, OutputFormat, Printer};

/// Most keys that an error names.
const NAMED_MAX: usize = 20;
/// Keys of a backup that are read at once.
const PAGE_KEYS: usize = 512;

pub(super) enum Keys {
    Backup(Box<(BackupContents, Keyring)>),
    Disk(Box<OfflineDisk>),
}

impl Keys {
    pub(super) fn of_backup(backup: Backup, identity: &OfflineIdentity) -> Result<Self, Failure> {
        let contents = BackupContents::verify(backup)?;
        let keyring = open_keyring(&contents, identity)?;
        Ok(Self::Backup(Box::new((contents, keyring))))
    }

    pub(super) fn of_disk(
        path: &Path,
        identity: &OfflineIdentity,
        printer: Printer,
    ) -> Result<Self, Failure> {
        let disk = OfflineDisk::open(path, identity.clone()).map_err(|error| match error {
            ServerError::Seal(error) => wrong_identity(error),
            error => error.into(),
        })?;
        warn_of_unread(&disk, printer);
        Ok(Self::Disk(Box::new(disk)))
    }

    /// Finds at least one key.
    pub(super) fn find(&self, query: &Query) -> Result<FoundKeys, Failure> {
        let (found, none) = match self {
            Self::Backup(backup) => (
                search::find(&backup.0.rows, query).map_err(NodeError::from)?,
                "the backup has no such key. Check the key ID or computer name, or try a newer backup",
            ),
            Self::Disk(disk) => (
                disk.find(query)?,
                "this data directory has no such key. Check the key ID or computer name, or try another \
                 node or a backup",
            ),
        };
        if found.keys.is_empty() {
            self.check_all_read()?;
            return Err(Failure::new(Exit::NotFound, none));
        }
        Ok(found)
    }

    /// Whether `key` unlocks a computer that was reported lost. A damaged row must not withhold the key, so it counts as no.
    pub(super) fn is_lost(&self, key: &KeyRecord) -> bool {
        match self {
            Self::Backup(backup) => need::is_lost(&backup.0.rows, key).unwrap_or(false),
            Self::Disk(disk) => disk.is_lost(key).unwrap_or(false),
        }
    }

    pub(super) fn cluster(&self) -> Option<&ClusterRecord> {
        match self {
            Self::Backup(backup) => Some(&backup.0.cluster),
            Self::Disk(disk) => disk.cluster(),
        }
    }

    pub(super) fn position(&self) -> LogPosition {
        match self {
            Self::Backup(backup) => backup.0.backup.snapshot.position().unwrap_or_default(),
            Self::Disk(disk) => disk.position(),
        }
    }

    /// The state that the keys are of, for a person.
    pub(super) fn as_of(&self) -> String {
        match self {
            Self::Backup(backup) => backup.0.backup.manifest.at.minute(),
            Self::Disk(disk) => format!("entry {}", disk.position().index),
        }
    }

    /// Opens every key, and writes them to `export` if there is one. Shows only their number.
    pub(super) fn open_all(&self, mut export: Option<Export<'_>>, printer: Printer) -> Result<(), Failure> {
        let (mut opened, mut disputed, mut refused) = (0_u64, 0_u64, Vec::new());
        self.for_each(&mut |key| {
            let Ok(found) = self.open(key) else {
                refused.push(key.id);
                return Ok(());
            };
            opened += 1;
            disputed += u64::from(key.state == KeyState::Disputed);
            export.as_mut().map_or(Ok(()), |export| export.write(&document(key, &found)?))
        })?;
        export.map(Export::finish).transpose()?;
        let (cluster, position) = (self.cluster(), self.position());
        let (key_version, unread) = match self {
            Self::Backup(backup) => (backup.1.current_version(), &[][..]),
            Self::Disk(disk) => (disk.key_version(), disk.unread()),
        };
        let report = json!({
            "cluster": cluster.map(|cluster| cluster.id),
            "cluster_name": cluster.map(|cluster| &cluster.name),
            "term": position.term,
            "index": position.index,
            "key_version": key_version,
            "opened": opened,
            "disputed": disputed,
            "not_opened": refused,
            "unread": unread,
        });
        let doubts = if disputed > 0 { format!(", {disputed} of them conflicting") } else { String::new() };
        printer.result(&report, || {
            facts(&[
                (
                    "cluster",
                    cluster.map_or("not readable".to_owned(), |cluster| {
                        format!("{} ({})", cluster.name, cluster.id)
                    }),
                ),
                ("up to", format!("entry {} of term {}", position.index, position.term)),
                ("data key", key_version.to_string()),
                ("opened", format!("{}{doubts}", counted(opened, "key", "keys"))),
            ])
        })?;
        if refused.is_empty() {
            return self.check_all_read();
        }
        let named: Vec<String> = refused.iter().take(NAMED_MAX).map(ToString::to_string).collect();
        let message = format!(
            "{} on this disk or backup cannot be decrypted, including {}",
            counted(refused.len(), "key", "keys"),
            named.join(", ")
        );
        Err(Failure::failed(message).with_hint(KEEP_DISK))
    }

    fn for_each(&self, visit: &mut dyn FnMut(&KeyRecord) -> Result<(), Failure>) -> Result<(), Failure> {
        let rows = match self {
            Self::Backup(backup) => &backup.0.rows,
            Self::Disk(disk) => {
                return disk.pages().try_for_each(|page| page?.iter().try_for_each(&mut *visit));
            }
        };
        let mut after = None;
        loop {
            let page = computers::keys_after(rows, after, PAGE_KEYS).map_err(NodeError::from)?;
            let Some(last) = page.last() else { return Ok(()) };
            after = Some(last.id);
            page.iter().try_for_each(&mut *visit)?;
        }
    }

    fn open(&self, key: &KeyRecord) -> Result<OpenedKey, SealError> {
        match self {
            Self::Backup(backup) => open_key(&backup.1, key),
            Self::Disk(disk) => disk.open_key(key),
        }
    }

    fn check_all_read(&self) -> Result<(), Failure> {
        match self {
            Self::Backup(_) => Ok(()),
            Self::Disk(disk) => check_all_read(disk),
        }
    }
}

/// Prints keys with their secrets.
pub(super) fn show_keys(keys: &Keys, found: &FoundKeys, format: OutputFormat) -> Result<(), Failure> {
    let mut documents = Vec::new();
    for FoundKey { key, .. } in &found.keys {
        let opened = keys.open(key).map_err(|error| {
            Failure::failed(format!(
                "cannot decrypt key {}: {}. Try another backup, or the disk of another node",
                key.id,
                strongroom_util::error::chain(&error)
            ))
        })?;
        match format {
            OutputFormat::Json => documents.push(document(key, &opened)?),
            OutputFormat::Table => {
                line(text(&opened.secret, key.id)?)?;
                line(&format!("\n{}\n", facts_of(key)))?;
            }
        }
    }
    match format {
        OutputFormat::Json => {
            line(&format!("{:#}", json!({ "keys": documents, "truncated": found.truncated })))
        }
        OutputFormat::Table if found.truncated => line("more keys match: give more digits of the key ID"),
        OutputFormat::Table => Ok(()),
    }
}

/// A key with its secret.
fn document(key: &KeyRecord, opened: &OpenedKey) -> Result<Value, Failure> {
    Ok(json!({
        "key_id": key.id,
        "machine": key.machine,
        "volume": key.volume,
        "kind": key.kind.to_string(),
        "state": key.state,
        "escrowed_at": key.escrowed_at.to_string(),
        "escrowed_by": key.escrowed_by.to_string(),
        "secret": text(&opened.secret, key.id)?,
        "package": opened.package.as_ref().map(|package| data_encoding::BASE64.encode(package.expose())),
    }))
}

fn facts_of(key: &KeyRecord) -> String {
    facts(&[
        ("key", key.id.to_string()),
        ("kind", key.kind.to_string()),
        ("machine", key.machine.to_string()),
        ("volume", key.volume.to_string()),
        ("state", key.state.to_string()),
        ("escrowed", key.escrowed_at.minute()),
    ])
}

fn text(secret: &strongroom_values::secret::Secret, key: KeyId) -> Result<&str, Failure> {
    secret.expose_text().ok_or_else(|| {
        Failure::failed(format!(
            "key {key} is not valid text, so it may be damaged. Try another backup, or the disk of another \
             node"
        ))
    })
}

/// A file of secrets that is being written. An unfinished one is removed.
pub(super) struct Export<'a> {
    file: BufWriter<File>,
    path: &'a Path,
    is_whole: bool,
}

impl<'a> Export<'a> {
    /// Creates a new file that only its owner can read.
    pub(super) fn create(path: &'a Path) -> Result<Self, Failure> {
        let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
        let file = created.map_err(|error| {
            Failure::new(
                Exit::Invalid,
                format!(
                    "cannot create the export file {}: {error}. Give a new file in a writable folder",
                    path.display()
                ),
            )
        })?;
        Ok(Self { file: BufWriter::new(file), path, is_whole: false })
    }

    fn write(&mut self, document: &Value) -> Result<(), Failure> {
        writeln!(self.file, "{document}").map_err(|error| self.failed(&error))
    }

    /// Brings the file to the disk.
    fn finish(mut self) -> Result<(), Failure> {
        let written = self.file.flush().and_then(|()| self.file.get_ref().sync_all());
        self.is_whole = written.is_ok();
        written.map_err(|error| self.failed(&error))
    }

    fn failed(&self, error: &std::io::Error) -> Failure {
        Failure::failed(format!(
            "cannot write the export file {}: {error}. Check the free disk space, and try again",
            self.path.display()
        ))
    }
}

impl Drop for Export<'_> {
    fn drop(&mut self) {
        if !self.is_whole {
            // There is no way to report this; the reason for the unfinished file is reported.
            let _ = std::fs::remove_file(self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_export_that_is_not_finished_leaves_no_file_and_one_that_is_replaces_none() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys");
        let mut export = Export::create(&path).unwrap();
        export.write(&json!({ "secret": "s" })).unwrap();
        drop(export);
        assert!(!path.exists());
        let mut export = Export::create(&path).unwrap();
        export.write(&json!({ "secret": "s" })).unwrap();
        export.finish().unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "{\"secret\":\"s\"}\n");
        assert!(Export::create(&path).is_err());
        assert!(path.exists());
    }
}
