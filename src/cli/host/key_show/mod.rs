//! `strongroom key show`: keys out of a backup or a disk, on record in a file beside it.

mod keys;

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use strongroom_domain::keys::prefix::KeyIdPrefix;
use strongroom_domain::search::find::{FoundKeys, Query};
use strongroom_node::backup::Backup;
use strongroom_node::raft::now;
use strongroom_node::seal::OfflineIdentity;
use strongroom_values::ids::MachineId;
use strongroom_values::secrets::check_is_none;

use self::keys::{Export, Keys, show_keys};
use super::identity::load_identity;
use super::source::Source;
use crate::output::wrapped;
use crate::reveal_caution::LOST_WARNING;
use crate::{Exit, Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(crate) enum HostKeyCommand {
    Show(ShowCommand),
}

/// Read keys from a backup or a node's disk, without a running cluster.
///
/// With --machine or --key-id, the command shows the keys of one computer. Without them, it tests that every
/// key can be decrypted, and shows none. The disk may be damaged or read-only, but must not be in use by a
/// node.
///
/// Before it shows or exports a key, the command records who saw what in the file SOURCE.shown, or in the
/// current directory if it cannot write there. The cluster does not know that the key was revealed, so rotate
/// the key afterwards.
#[derive(Debug, Args)]
pub(crate) struct ShowCommand {
    /// A backup, a folder of backups, or the data directory of a node.
    source: PathBuf,
    #[command(flatten)]
    wanted: Wanted,
    /// Export all keys unencrypted to this new file, as JSON Lines.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["machine", "key_id"])]
    export: Option<PathBuf>,
    #[command(flatten)]
    record: RecordFlags,
    /// Also verify the backup's signature with this CA certificate.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
}

/// Which keys, and what opens them.
#[derive(Debug, Args)]
struct Wanted {
    /// Show the keys of this computer.
    #[arg(long, value_name = "ID", value_parser = MachineId::called)]
    machine: Option<MachineId>,
    /// Show the key whose ID starts with these digits, as the recovery screen shows them.
    #[arg(long, value_name = "PREFIX")]
    key_id: Option<KeyIdPrefix>,
    /// The file with the disaster recovery key (offline identity). If you leave it out or use -, type the key
    /// or pipe it in.
    #[arg(long, value_name = "FILE", default_value = "-", hide_default_value = true)]
    identity: PathBuf,
}

#[derive(Debug, Args)]
struct RecordFlags {
    /// Why the key is needed. This is written to the local record of the access.
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// Write the record of the access to this file instead of the default one.
    #[arg(long, value_name = "FILE")]
    record: Option<PathBuf>,
}

impl HostKeyCommand {
    pub(crate) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let Self::Show(show) = self;
        show.run(global, printer)
    }
}

impl ShowCommand {
    fn run(&self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let source = Source::find(&self.source, &|path| self.open(path, global), printer)?;
        check_is_none("reason", self.record.reason.as_deref().unwrap_or_default())?;
        let load = || load_identity(&self.wanted.identity);
        let (keys, identity) = match &source {
            Source::Backup(path) => {
                let (backup, identity) = (self.open(path, global)?, load()?);
                (Keys::of_backup(backup, &identity)?, identity)
            }
            Source::Disk(_) if self.ca.is_some() => {
                return Err(Failure::new(
                    Exit::Invalid,
                    "--ca applies only to a backup file, because a data directory is not signed. Leave out \
                     --ca",
                ));
            }
            Source::Disk(path) => {
                let identity = load()?;
                (Keys::of_disk(path, &identity, printer)?, identity)
            }
        };
        let record = |shown| self.record.write(source.path(), &keys, &identity, shown, printer);
        let Some(query) = self.wanted.query() else {
            let export = self.export.as_deref().map(Export::create).transpose()?;
            if export.is_some() {
                record(json!("all"))?;
            }
            return keys.open_all(export, printer);
        };
        let found = keys.find(&query)?;
        check_one_machine(&found)?;
        let shown =
            found.keys.iter().map(|found| json!({ "key_id": found.key.id, "machine": found.key.machine }));
        record(shown.collect())?;
        if found.keys.iter().any(|found| keys.is_lost(&found.key)) {
            printer.note(&wrapped("warning: ", LOST_WARNING));
        }
        show_keys(&keys, &found, printer.format())
    }

    fn open(&self, path: &Path, global: &Global) -> Result<Backup, Failure> {
        let trust = self.ca.is_some().then(|| global.trust(self.ca.clone())).transpose()?;
        Ok(Backup::open(path, trust.as_deref())?)
    }
}

impl Wanted {
    /// `None` if no key is to be shown.
    fn query(&self) -> Option<Query> {
        let (key_id_prefix, machine) = (self.key_id.clone(), self.machine.clone());
        (key_id_prefix.is_some() || machine.is_some()).then(|| Query {
            key_id_prefix,
            machine,
            ..Query::default()
        })
    }
}

impl RecordFlags {
    /// The record goes to --record, or else beside the `source`, or else to the current directory.
    fn write(
        &self,
        source: &Path,
        keys: &Keys,
        identity: &OfflineIdentity,
        shown: Value,
        printer: Printer,
    ) -> Result<(), Failure> {
        let user = ["SUDO_USER", "USER", "LOGNAME"].into_iter().find_map(|name| std::env::var(name).ok());
        let record = json!({
            "time": now().to_string(),
            "user": user,
            "user_id": rustix::process::getuid().as_raw(),
            "identity": identity.name(),
            "reason": self.reason,
            "cluster": keys.cluster().map(|cluster| cluster.id),
            "index": keys.position().index,
            "keys": shown,
        });
        let beside = beside(source);
        let here = beside.file_name().map(PathBuf::from);
        let places: Vec<_> = [beside].into_iter().chain(here).collect();
        let mut faults = Vec::new();
        for place in self.record.as_ref().map_or(&places[..], std::slice::from_ref) {
            match append(place, &format!("{record}\n")) {
                Ok(()) => {
                    printer.note(&format!(
                        "as of {}; this access was logged in {}",
                        keys.as_of(),
                        place.display()
                    ));
                    return Ok(());
                }
                Err(error) => faults.push(format!("{}: {error}", place.display())),
            }
        }
        Err(Failure::failed(format!(
            "no key was shown, because the access could not be logged to a file: {}",
            faults.join("; ")
        ))
        .with_hint("give a writable log file with --record FILE"))
    }
}

/// The file for the record of a source. It is never inside a data directory.
fn beside(source: &Path) -> PathBuf {
    let resolved = source.canonicalize().ok().filter(|path| path.is_dir());
    let mut beside = resolved.unwrap_or_else(|| source.to_owned()).into_os_string();
    beside.push(".shown");
    beside.into()
}

/// A short name or id may fit several machines, and the keys of the others are nobody's business.
fn check_one_machine(found: &FoundKeys) -> Result<(), Failure> {
    let mut machines: Vec<_> = found.keys.iter().map(|found| found.key.machine.as_str()).collect();
    machines.sort_unstable();
    machines.dedup();
    match machines[..] {
        [] => Err(Failure::new(
            Exit::NotFound,
            "the backup has no such key. Check the key ID or computer name, or try a newer backup",
        )),
        [_] => Ok(()),
        _ => Err(Failure::new(
            Exit::Invalid,
            format!("more than one computer matches: {}", machines.join(", ")),
        )
        .with_hint("give the full computer name with --machine, or more digits with --key-id")),
    }
}

/// Durable when this returns. It appends to nothing but a record: a slip could name the backup or the identity.
fn append(path: &Path, line: &str) -> io::Result<()> {
    let mut file = OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(path)?;
    let mut first = *b"{";
    if !file.metadata()?.is_file() || (file.read(&mut first)? > 0 && first != *b"{") {
        return Err(io::Error::other(
            "this is not a regular file, or it contains something other than an access log",
        ));
    }
    file.write_all(line.as_bytes())?;
    file.sync_all()?;
    path.canonicalize()?.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
}
