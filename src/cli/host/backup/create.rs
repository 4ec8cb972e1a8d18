//! `strongroom backup create`: receives a fresh backup from any node.

use std::fs::File;
use std::io::{self, IsTerminal as _, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use futures_util::future::join_all;
use strongroom_client::{ATTEMPT_TIMEOUT, BackupDownload, Preference};
use strongroom_node::backup::{Backup, BackupContents};
use strongroom_protocol::signed::{Manifest, Signed};
use strongroom_store::snapshot::SnapshotHash;
use tokio::time::timeout;

use super::BackupReport;
use crate::output::{facts, who};
use crate::whole_file::{IfExists, WholeFile};
use crate::{Exit, Failure, Global, Printer};

/// Most attempts at a file, if nodes go away while they send it.
const ATTEMPTS_MAX: usize = 3;
/// A file is synced in steps of this size. One large sync at the end would stall a node on the same disk.
const SYNC_BYTES: usize = 4 << 20;

/// Back up the keys, compliance data and audit trail to one file.
///
/// Any node can create the backup, and writes continue meanwhile. A backup that was made without a quorum is
/// marked as such. Recovery keys are encrypted in the file, but names and the audit trail are readable. The
/// file gets its final name only after it has been verified.
#[derive(Debug, Args)]
pub(crate) struct CreateBackupCommand {
    /// The backup file to create. Use - for standard output.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Replace the file if it exists, once the new backup is verified.
    #[arg(long)]
    replace: bool,
}

impl CreateBackupCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        if self.file == Path::new("-") {
            return to_standard_output(global, printer).await;
        }
        let trust = global.identity()?.trust();
        let if_exists = if self.replace { IfExists::Replace } else { IfExists::Refuse };
        let mut attempts = 1..ATTEMPTS_MAX;
        let mut file = loop {
            let mut file = WholeFile::prepare("file", &self.file, if_exists)?;
            match receive(begin(global).await?, syncing(file.unfinished().as_file()), printer).await {
                Ok(_) => break file,
                Err(failure) if failure.exit == Exit::Unavailable && attempts.next().is_some() => {
                    printer.note(&format!("{failure}. Starting the backup again"));
                }
                Err(failure) => return Err(failure),
            }
        };
        let contents = BackupContents::verify(Backup::open(file.unfinished().path(), Some(&trust))?)?;
        if let Err(flaw) = contents.verify_audit_chain() {
            printer.note(&format!("warning: {flaw}"));
        }
        check_is_not_behind(&contents.backup.manifest, &self.file)?;
        file.finish().map_err(unwritten)?;
        let report = BackupReport::of(&contents);
        printer.result(&report, || facts(&report.facts()))
    }
}

/// Asks the nearest node. If that has no quorum, it may be cut off, and the node with most of the log is asked.
async fn begin(global: &Global) -> Result<BackupDownload, Failure> {
    let download = global.client()?.backup().await?;
    let manifest = Backup::manifest_in(&download.heading)?;
    if manifest.quorum {
        return Ok(download);
    }
    let ask = |endpoint| async {
        let client = global.client_preferring(Preference::AsGiven, vec![endpoint]).ok()?;
        let status = timeout(ATTEMPT_TIMEOUT, client.status()).await.ok()?.ok()?;
        let own = status.nodes.iter().find(|node| node.id == status.answered_by)?;
        Some(((status.leader.is_some(), own.applied), client))
    };
    let answers = join_all(global.endpoints().into_iter().map(ask)).await.into_iter().flatten();
    match answers.max_by_key(|(rank, _)| *rank).filter(|(rank, _)| *rank > (false, manifest.index)) {
        Some((_, better)) => Ok(better.backup().await.unwrap_or(download)),
        None => Ok(download),
    }
}

fn check_is_not_behind(new: &Manifest, path: &Path) -> Result<(), Failure> {
    match Backup::open(path, None).map(|old| old.manifest) {
        Ok(old) if old.cluster == new.cluster && old.index > new.index => {
            let why = "the existing file is a more recent backup than the new one, so it was not \
                       overwritten. The node that answered may be behind the others";
            Err(Failure::new(Exit::Conflict, why)
                .with_hint("keep the existing file, and give a new file name"))
        }
        _ => Ok(()),
    }
}

async fn to_standard_output(global: &Global, printer: Printer) -> Result<(), Failure> {
    if io::stdout().is_terminal() {
        return Err(Failure::new(
            Exit::Invalid,
            "a backup is binary data and cannot be written to the terminal",
        )
        .with_hint("give a file name, or redirect the output to a file or a pipe"));
    }
    let manifest = receive(begin(global).await?, |bytes| io::stdout().write_all(bytes), printer).await?;
    io::stdout().flush().map_err(unwritten)?;
    if printer.is_watched() {
        printer.note(&facts(&BackupReport::of_manifest(&manifest).facts()));
    }
    Ok(())
}

fn syncing(mut file: &File) -> impl FnMut(&[u8]) -> io::Result<()> {
    let mut unsynced = 0;
    move |bytes| {
        file.write_all(bytes)?;
        unsynced += bytes.len();
        if unsynced >= SYNC_BYTES {
            unsynced = 0;
            file.sync_data()?;
        }
        Ok(())
    }
}

async fn receive(
    mut download: BackupDownload,
    mut write: impl FnMut(&[u8]) -> io::Result<()>,
    printer: Printer,
) -> Result<Signed<Manifest>, Failure> {
    let manifest = Backup::manifest_in(&download.heading)?;
    if !manifest.quorum {
        printer.note(
            "warning: the node could not reach a majority of the cluster, so this backup may lack the \
             latest changes. Make another when the cluster is healthy",
        );
    }
    let bar = printer.progress_bar(Some(manifest.bytes), "{wide_bar} {bytes} of {total_bytes}");
    let mut hash = SnapshotHash::new(manifest.bytes);
    write(&download.heading).map_err(unwritten)?;
    while let Some(chunk) = download.next().await? {
        hash.update(&chunk);
        write(&chunk).map_err(unwritten)?;
        bar.inc(chunk.len() as u64);
    }
    if !hash.is(&manifest.sha256) {
        return Err(Failure::failed(format!(
            "the backup that {} sent is damaged: its checksum does not match",
            who(&manifest.node.to_string())
        ))
        .with_hint("try again, or choose another node with --endpoints"));
    }
    Ok(manifest)
}

/// A reader that closes the pipe early is an error too: it has no backup.
fn unwritten(error: io::Error) -> Failure {
    Failure::failed(format!("cannot write the backup: {error}")).with_hint(
        "check the free disk space, or the program that reads the output. Then make the backup again",
    )
}
