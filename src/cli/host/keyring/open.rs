//! `strongroom keyring open`: opens the data directory of a node with the offline identity alone.

use std::fs::{File, OpenOptions};
use std::io::{BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::{Value, json};
use strongroom_domain::ids::{KeyId, MachineId};
use strongroom_domain::lookup::{FoundKey, FoundKeys, KeyIdPrefix, Query};
use strongroom_domain::records::{KeyRecord, KeyState};
use strongroom_node::seal::SealError;
use strongroom_node::server::offline::{OfflineDisk, OpenedKey};

use crate::cli::host::disk::{Disk, KEEP_DISK, check_all_read, warn_of_unread};
use crate::cli::output::{facts, line};
use crate::cli::{Exit, Failure, OutputFormat, Printer};

/// Most keys that an error names.
const NAMED_MAX: usize = 20;

/// Read keys from a node's disk, without a cluster. For a backup, use `backup show`.
///
/// Use it when nothing else is left, or to check beforehand that it would work. The node must be stopped; a copy of
/// its data directory works as well. The directory may be damaged, and is not changed. Without more flags, every
/// key is opened and none is shown. Nothing is audited: the holder of the offline identity is trusted.
#[derive(Debug, Args)]
pub(in crate::cli) struct OpenCommand {
    #[command(flatten)]
    disk: Disk,
    /// Show the keys whose id begins with these digits, with their secrets.
    #[arg(long, value_name = "PREFIX", conflicts_with = "export")]
    key_id: Option<KeyIdPrefix>,
    /// Show the keys of this machine, with their secrets.
    #[arg(long, value_name = "ID", conflicts_with = "export", value_parser = MachineId::called)]
    machine: Option<MachineId>,
    /// Write every key with its secret to this new file, a JSON document a line.
    #[arg(long, value_name = "FILE")]
    export: Option<PathBuf>,
}

impl OpenCommand {
    pub(super) async fn run(self, printer: Printer) -> Result<(), Failure> {
        let copy = self.disk.open()?;
        warn_of_unread(&copy, printer);
        if self.key_id.is_some() || self.machine.is_some() {
            self.show(&copy, printer.format())
        } else {
            self.all(&copy, printer)
        }
    }

    /// Prints the requested keys with their secrets.
    fn show(&self, copy: &OfflineDisk, format: OutputFormat) -> Result<(), Failure> {
        let query =
            Query { key_id_prefix: self.key_id.clone(), machine: self.machine.clone(), ..Query::default() };
        let found = copy.find(&query)?;
        if found.keys.is_empty() {
            check_all_read(copy)?;
            return Err(Failure::new(Exit::NotFound, "no such key is kept here"));
        }
        show_keys(&found, &|key| copy.open_key(key), format)
    }

    /// Opens every key, and exports them if requested.
    fn all(&self, copy: &OfflineDisk, printer: Printer) -> Result<(), Failure> {
        let mut export = self.export.as_deref().map(Export::create).transpose()?;
        let (mut opened, mut disputed, mut refused) = (0_u64, 0_u64, Vec::new());
        for page in copy.pages() {
            for key in &page? {
                match copy.open_key(key) {
                    Ok(found) => {
                        opened += 1;
                        disputed += u64::from(key.state == KeyState::Disputed);
                        if let Some(export) = &mut export {
                            export.write(&document(key, &found)?)?;
                        }
                    }
                    Err(_) => refused.push(key.id),
                }
            }
        }
        export.map(Export::finish).transpose()?;
        let (cluster, position) = (copy.cluster(), copy.position());
        let report = json!({
            "cluster": cluster.map(|cluster| cluster.id),
            "cluster_name": cluster.map(|cluster| &cluster.name),
            "term": position.term,
            "index": position.index,
            "key_version": copy.key_version(),
            "opened": opened,
            "disputed": disputed,
            "not_opened": refused,
            "unread": copy.unread(),
        });
        let doubts = if disputed > 0 { format!(", {disputed} of them disputed") } else { String::new() };
        printer.result(&report, || {
            facts(&[
                (
                    "cluster",
                    cluster.map_or("not readable".to_owned(), |cluster| {
                        format!("{} ({})", cluster.name, cluster.id)
                    }),
                ),
                ("up to", format!("entry {} of term {}", position.index, position.term)),
                ("data key", copy.key_version().to_string()),
                ("opened", format!("{opened} keys{doubts}")),
            ])
        })?;
        if refused.is_empty() {
            return check_all_read(copy);
        }
        let named: Vec<String> = refused.iter().take(NAMED_MAX).map(ToString::to_string).collect();
        let message = format!("{} keys cannot be opened, among them {}", refused.len(), named.join(", "));
        Err(Failure::failed(message).with_hint(KEEP_DISK))
    }
}

/// Prints keys with their secrets.
pub(in crate::cli) fn show_keys(
    found: &FoundKeys,
    open: &dyn Fn(&KeyRecord) -> Result<OpenedKey, SealError>,
    format: OutputFormat,
) -> Result<(), Failure> {
    let mut documents = Vec::new();
    for FoundKey { key, .. } in &found.keys {
        let opened = open(key).map_err(|error| {
            Failure::failed(format!("key {}: {}", key.id, strongroom_util::error::chain(&error)))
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
        OutputFormat::Table if found.truncated => line("there are more: ask for a longer key id"),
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
        ("escrowed", key.escrowed_at.to_string()),
    ])
}

fn text(secret: &strongroom_domain::secret::Secret, key: KeyId) -> Result<&str, Failure> {
    secret.expose_text().ok_or_else(|| Failure::failed(format!("the secret of key {key} is not text")))
}

/// A file of secrets that is being written. An unfinished one is removed.
struct Export<'a> {
    file: BufWriter<File>,
    path: &'a Path,
    is_whole: bool,
}

impl<'a> Export<'a> {
    /// Creates a new file that only its owner can read.
    fn create(path: &'a Path) -> Result<Self, Failure> {
        let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
        let file = created
            .map_err(|error| Failure::new(Exit::Invalid, format!("export: {}: {error}", path.display())))?;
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
        Failure::failed(format!("writing {}: {error}", self.path.display()))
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
