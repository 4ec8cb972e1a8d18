//! `strongroom audit export`: the audit trail as JSON lines.
//!
//! Records are verified before they are written. If the trail is not genuine, or does not continue the one in
//! the file, the export fails.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, BufWriter, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use strongroom_client::{AuditTrail, ClientError};
use strongroom_domain::audit::ChainHead;
use strongroom_domain::audit::check::{Checker, Expectation, Fault};
use strongroom_protocol::proto;
use strongroom_protocol::signed::checkpoint::Checkpoint;

use super::file::{ExportedSoFar, exported_so_far, unreadable};
use super::{RECORDS_TEMPLATE, believed, last_expired};
use crate::cli::args::ReadArgs;
use crate::cli::{Exit, Failure, Global, Printer};

#[derive(Debug, Args)]
pub(in crate::cli) struct ExportCommand {
    /// Only records after this number, to standard output.
    #[arg(long, value_name = "SEQ", default_value_t = 0, conflicts_with = "append")]
    after: u64,
    /// Continue the export in this file after its last record; a missing file is created.
    #[arg(long, value_name = "FILE")]
    append: Option<PathBuf>,
    #[command(flatten)]
    read: ReadArgs,
}

impl ExportCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let client = global.client()?;
        let trust = global.trust(None)?;
        let target = self.append.as_deref().map(Target::open).transpose()?;
        let so_far = target
            .as_ref()
            .map_or(ChainHead { sequence: self.after, hash: [0; 32] }, |target| target.so_far.head);
        let request = proto::ReadAuditRequest {
            after: so_far.sequence,
            consistency: self.read.consistency(),
            min_index: self.read.min_index,
            ..Default::default()
        };
        let trail = client.read_audit(&request).await?;
        let line = &trail.begin().checkpoint;
        let checkpoint = Checkpoint::parse(line).map_err(|error| Failure::failed(error.to_string()))?;
        let signed = believed(&checkpoint, &trust, "the node that was asked")?;
        let expectation = Expectation {
            after: so_far.sequence,
            after_hash: target.as_ref().map(|target| target.so_far.head.hash),
            signed: vec![signed],
            all_signed: true,
            reaches: checkpoint.seq,
        };
        let expired = last_expired(trail.begin());
        let checker = match so_far.sequence {
            0 => Checker::after_expiry(expired, expectation),
            last if last < expired.sequence => return Err(gap(last, expired.sequence)),
            _ => Checker::new(expectation),
        };
        if so_far.sequence < expired.sequence {
            printer.note(&format!(
                "records up to {} have expired; the export begins after them",
                expired.sequence
            ));
        }
        match target {
            Some(target) => target.append(trail, &checkpoint, checker, printer).await,
            None => {
                let stdout = io::stdout();
                let written = write(&mut stdout.lock(), trail, &checkpoint, checker, printer).await;
                match written {
                    Err(Ended::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
                    other => other.map_err(|ended| ended.into_failure("standard output")),
                }
            }
        }
    }
}

/// The failure of an export that is to continue after record `last`, which is before the beginning of the trail.
fn gap(last: u64, expired_to: u64) -> Failure {
    let what =
        format!("the export cannot continue after record {last}: records up to {expired_to} have expired");
    Failure::new(Exit::Conflict, what).with_hint(
        "keep the earlier export, and begin a new one with `strongroom audit export --append NEW_FILE`; only other \
         exports and backups have the records in between",
    )
}

/// An earlier export, to be continued.
struct Target<'a> {
    path: &'a Path,
    file: File,
    so_far: ExportedSoFar,
}

impl<'a> Target<'a> {
    /// Opens and locks the file.
    fn open(path: &'a Path) -> Result<Self, Failure> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let file = options.open(path).map_err(|error| unreadable(path, &error))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let what = format!("{}: another export is writing it", path.display());
                return Err(Failure::new(Exit::Conflict, what).with_hint("wait until that one is done"));
            }
            Err(TryLockError::Error(error)) => return Err(unreadable(path, &error)),
        }
        let read = file.try_clone().map_err(|error| unreadable(path, &error))?;
        let so_far = exported_so_far(read, path)?;
        Ok(Self { path, file, so_far })
    }

    /// Appends the new records.
    async fn append(
        mut self,
        trail: AuditTrail,
        checkpoint: &Checkpoint,
        checker: Checker,
        printer: Printer,
    ) -> Result<(), Failure> {
        let (path, from) = (self.path, checker.sequence());
        let failed = |ended: Ended| ended.into_failure(&path.display().to_string());
        if self.so_far.bytes > self.so_far.whole_bytes {
            printer.note(&format!("{}: its last line was cut off; it is written again", path.display()));
        }
        // Without new records, the checkpoint alone would let the file grow for ever. The last record is
        // still compared with the cluster's.
        if checkpoint.seq == from && from > 0 {
            checker.finish().map_err(|fault| failed(Ended::Fault(fault)))?;
        } else {
            let io = |error| failed(Ended::Output(error));
            self.file.set_len(self.so_far.whole_bytes).map_err(io)?;
            self.file.seek(SeekFrom::End(0)).map_err(io)?;
            let mut buffered = BufWriter::new(&self.file);
            let written = write(&mut buffered, trail, checkpoint, checker, printer).await;
            // Whatever failed, the records that were written are good: the next export continues after them.
            buffered.flush().map_err(io)?;
            drop(buffered);
            // Without the sync, a power cut could remove records that were reported as exported.
            self.file.sync_all().map_err(io)?;
            written.map_err(failed)?;
        }
        let (to, records) = (checkpoint.seq, checkpoint.seq - from);
        let document = json!({ "file": path, "after": from, "head": to, "records": records });
        printer.result(&document, || match records {
            0 => format!("nothing new: {} has all {to} records", path.display()),
            1 => format!("{}: record {to} was added", path.display()),
            _ => format!("{}: records {} to {to} were added", path.display(), from + 1),
        })
    }
}

/// Why an export ended early.
#[derive(Debug, thiserror::Error)]
enum Ended {
    #[error("{0}")]
    Client(#[from] ClientError),
    #[error("{0}")]
    Fault(#[from] Fault),
    #[error("{0}")]
    Output(#[from] io::Error),
}

impl Ended {
    fn into_failure(self, target: &str) -> Failure {
        match self {
            Self::Client(error) => error.into(),
            Self::Fault(fault) => Failure::failed(format!("the trail does not hold: {fault}")).with_hint(
                "what was written ends before it; `strongroom audit verify` asks all nodes, and with the file shows \
                 whether it is the file that is wrong",
            ),
            Self::Output(error) => Failure::failed(format!("writing to {target}: {error}")),
        }
    }
}

/// Writes the checkpoint first: an export that is cut off then lacks records that a node has signed for.
async fn write(
    out: &mut impl Write,
    mut trail: AuditTrail,
    checkpoint: &Checkpoint,
    mut checker: Checker,
    printer: Printer,
) -> Result<(), Ended> {
    let mut begun = false;
    let first = checker.sequence();
    let length = checkpoint.seq.saturating_sub(first);
    let progress = printer.progress_bar(Some(length), RECORDS_TEMPLATE);
    while !checker.is_in_trouble()
        && let Some(page) = trail.next().await?
    {
        for proto::AuditLine { line, .. } in &page.records {
            checker.line(line);
            if checker.is_in_trouble() {
                break;
            }
            // Only after a record has proved to continue the file.
            if !std::mem::replace(&mut begun, true) {
                writeln!(out, "{}", checkpoint.render())?;
            }
            writeln!(out, "{line}")?;
        }
        progress.set_position(checker.sequence() - first);
    }
    checker.finish()?;
    if !begun {
        writeln!(out, "{}", checkpoint.render())?;
    }
    Ok(out.flush()?)
}
