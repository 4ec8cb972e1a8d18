//! `strongroom audit export`: the audit trail as JSON lines.
//!
//! Records are verified before they are written. If the trail is not genuine, or does not continue the one in
//! the file, the export fails.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, BufWriter, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::json;
use strongroom_client::{AuditTrail, Client, ClientError};
use strongroom_protocol::proto;
use strongroom_protocol::signed::checkpoint::Checkpoint;
use strongroom_trail::ChainHead;
use strongroom_trail::check::{Checker, Expectation, Fault};
use strongroom_trail::line::link;

use super::cursor::Cursor;
use super::file::{ExportedSoFar, exported_so_far, unreadable};
use super::{RECORDS_TEMPLATE, believed, unreadable_checkpoint};
use crate::args::ReadArgs;
use crate::{Exit, Failure, Global, Printer};

/// With `--follow`: the pause between two requests for new records.
const FOLLOW_EVERY: Duration = Duration::from_secs(2);
/// With `--follow`: how often the profile is renewed if that is due, and read again.
const RELOAD_EVERY: Duration = Duration::from_secs(3_600);

#[derive(Debug, Args)]
pub(crate) struct ExportCommand {
    /// Print only the records after this sequence number.
    #[arg(long, value_name = "SEQ", default_value_t = 0, conflicts_with = "append")]
    after: u64,
    /// Append the new records to this file, continuing after its last record. The file is created if it does
    /// not exist.
    #[arg(long, value_name = "FILE")]
    append: Option<PathBuf>,
    /// Store the position of the last exported record in this file, and resume from it next time. This lets
    /// you rotate the exported files.
    #[arg(long, value_name = "FILE")]
    cursor: Option<PathBuf>,
    /// Keep running, and export new records as they arrive. The export resumes after an outage.
    #[arg(long)]
    follow: bool,
    #[command(flatten)]
    read: ReadArgs,
}

/// An export in progress.
struct Export<'a> {
    command: &'a ExportCommand,
    global: &'a Global,
    printer: Printer,
    /// `None` for standard output.
    target: Option<Target<'a>>,
    cursor: Cursor,
    /// What the file of `--cursor` holds.
    saved: Cursor,
    /// Nobody reads standard output any more.
    is_unread: bool,
}

/// The records that are new in one answer.
struct Stretch {
    trail: AuditTrail,
    checkpoint: Checkpoint,
    checker: Checker,
}

impl ExportCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let client = global.client()?;
        let saved = self.cursor.as_deref().map(Cursor::load).transpose()?.flatten();
        let target = self.append.as_deref().map(Target::open).transpose()?;
        let in_file = target.as_ref().map(|target| Cursor::at(target.so_far.head, target.so_far.cluster));
        // The file is ahead of the cursor if the last run ended between writing the two.
        let known = [in_file, saved].into_iter().flatten().max_by_key(|cursor| cursor.sequence);
        let cursor = known.unwrap_or(Cursor { sequence: self.after, ..Cursor::default() });
        let saved = saved.unwrap_or_default();
        let mut export = Export { command: &self, global, printer, target, cursor, saved, is_unread: false };
        if self.follow { export.follow(client).await } else { export.catch_up(&client).await }
    }
}

impl Export<'_> {
    async fn follow(&mut self, mut client: Client) -> Result<(), Failure> {
        let (mut loaded, mut is_waiting) = (Instant::now(), false);
        while !self.is_unread {
            match self.catch_up(&client).await {
                Ok(()) => is_waiting = false,
                Err(failure) if failure.exit != Exit::Unavailable => return Err(failure),
                Err(failure) => {
                    if !std::mem::replace(&mut is_waiting, true) {
                        self.printer.note(&format!("waiting for the cluster: {failure}"));
                    }
                }
            }
            tokio::time::sleep(FOLLOW_EVERY).await;
            if loaded.elapsed() >= RELOAD_EVERY {
                self.global.refresh_profile().await;
                (client, loaded) = (self.global.client()?, Instant::now());
            }
        }
        Ok(())
    }

    /// Exports the records after the cursor, and moves it.
    async fn catch_up(&mut self, client: &Client) -> Result<(), Failure> {
        let Some(stretch) = self.ask(client).await? else { return Ok(()) };
        let (before, from, to) = (self.cursor, stretch.checker.sequence(), stretch.checkpoint.seq);
        let is_of_another = before.cluster.is_some_and(|cluster| cluster != stretch.checkpoint.cluster);
        let is_continued = self.target.is_some() || self.command.follow || self.command.cursor.is_some();
        // Without new records, the checkpoint alone would let the output grow for ever. The last record is
        // still compared with the cluster's.
        let written = if is_continued && to == from && from > 0 {
            stretch.checker.finish().map(drop).map_err(Ended::Fault)
        } else {
            self.write(stretch).await
        };
        if let Some(path) = &self.command.cursor
            && self.cursor != self.saved
            && self.cursor.hash.is_some()
        {
            self.cursor.save(path)?;
            self.saved = self.cursor;
        }
        let output = self.command.append.as_ref().map(|path| path.display().to_string());
        match (written, output) {
            (Err(Ended::Fault(_)), _) if is_of_another && self.cursor == before => {
                Err(restored(before.sequence))
            }
            (Err(Ended::Output(error)), None) if error.kind() == io::ErrorKind::BrokenPipe => {
                self.is_unread = true;
                Ok(())
            }
            (Err(ended), output) => Err(ended.into_failure(output.as_deref().unwrap_or("standard output"))),
            (Ok(()), Some(path)) if !self.command.follow => {
                let records = to - from;
                let document = json!({ "file": path, "after": from, "head": to, "records": records });
                self.printer.result(&document, || match records {
                    0 => format!("nothing new: {path} has all {to} records"),
                    1 => format!("{path}: record {to} was added"),
                    _ => format!("{path}: records {} to {to} were added", from + 1),
                })
            }
            (Ok(()), _) => Ok(()),
        }
    }

    /// Asks for the records after the cursor. `None` if the export is to wait for a node that lags.
    async fn ask(&self, client: &Client) -> Result<Option<Stretch>, Failure> {
        let (Cursor { sequence: after, hash: after_hash, cluster }, read) = (self.cursor, &self.command.read);
        let trust = self.global.trust(None)?;
        let request = proto::ReadAuditRequest {
            after,
            consistency: read.consistency(),
            min_index: read.min_index,
            ..Default::default()
        };
        let trail = client.read_audit(&request).await?;
        let line = &trail.begin().checkpoint;
        let checkpoint = Checkpoint::parse(line)
            .map_err(|error| unreadable_checkpoint("the node that answered", &error))?;
        let signed = vec![believed(&checkpoint, &trust, "the node that answered")?];
        if checkpoint.seq < after && cluster.is_some_and(|cluster| cluster != checkpoint.cluster) {
            return Err(restored(after));
        }
        if checkpoint.seq < after && self.command.follow {
            return Ok(None);
        }
        let expectation =
            Expectation { after, after_hash, signed, all_signed: true, reaches: checkpoint.seq };
        let expired = trail.last_expired();
        let checker = match after {
            0 => Checker::after_expiry(expired, expectation),
            last if last < expired.sequence => return Err(gap(last, expired.sequence)),
            _ => Checker::new(expectation),
        };
        if after < expired.sequence {
            let last = expired.sequence;
            self.printer.note(&format!("records up to {last} have expired; the export begins after them"));
        }
        Ok(Some(Stretch { trail, checkpoint, checker }))
    }

    /// Whatever fails, the records that have reached the output are good: the cursor moves past them.
    async fn write(&mut self, stretch: Stretch) -> Result<(), Ended> {
        let (cluster, mut last) = (stretch.checkpoint.cluster, String::new());
        let written = match &mut self.target {
            Some(target) => {
                let file = target.end(self.printer)?;
                let written = stretch.write(&mut BufWriter::new(file), &mut last, self.printer).await;
                // Without the sync, a power cut could remove records that were reported as exported.
                file.sync_all()?;
                written
            }
            None => stretch.write(&mut io::stdout().lock(), &mut last, self.printer).await,
        };
        if let (Ok(last), false) = (link(&last), matches!(written, Err(Ended::Output(_)))) {
            self.cursor = Cursor::at(ChainHead { sequence: last.sequence, hash: last.hash }, Some(cluster));
        }
        written
    }
}

impl Stretch {
    /// Writes the checkpoint first: an export that is cut off then lacks records that a node has signed for. `last`
    /// becomes the last record that was written.
    async fn write(self, out: &mut impl Write, last: &mut String, printer: Printer) -> Result<(), Ended> {
        let Self { mut trail, checkpoint, mut checker } = self;
        let first = checker.sequence();
        let progress = printer.progress_bar(Some(checkpoint.seq.saturating_sub(first)), RECORDS_TEMPLATE);
        while !checker.is_in_trouble()
            && let Some(page) = trail.next().await?
        {
            for proto::AuditLine { line, .. } in page.records {
                checker.line(&line);
                if checker.is_in_trouble() {
                    break;
                }
                // Only after a record has proved to continue the file.
                if last.is_empty() {
                    writeln!(out, "{}", checkpoint.render())?;
                }
                writeln!(out, "{line}")?;
                *last = line;
            }
            out.flush()?;
            progress.set_position(checker.sequence() - first);
        }
        checker.finish()?;
        if last.is_empty() {
            writeln!(out, "{}", checkpoint.render())?;
        }
        Ok(out.flush()?)
    }
}

/// The failure of an export whose last record is not in the trail of the cluster that has replaced its own.
fn restored(last: u64) -> Failure {
    let what = format!(
        "the export cannot continue after record {last}, because the cluster was restored or recovered \
         since the last export and its audit trail now continues from an earlier record"
    );
    Failure::failed(what).with_hint(
        "keep the earlier export, because it has records that the cluster has lost. Start a new export with \
         `strongroom audit export --append NEW_FILE`. If you use --cursor, give it a new file name too",
    )
}

/// The failure of an export that is to continue after record `last`, which is before the beginning of the trail.
fn gap(last: u64, expired_to: u64) -> Failure {
    let what = format!(
        "the export cannot continue after record {last}, because the audit records up to {expired_to} have \
         expired and were deleted"
    );
    Failure::new(Exit::Conflict, what).with_hint(
        "keep the earlier export, and start a new one with `strongroom audit export --append NEW_FILE`. The \
         missing records exist only in other exports and in backups",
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
                let what = format!("another audit export is writing to {}", path.display());
                return Err(Failure::new(Exit::Conflict, what)
                    .with_hint("wait until that export has finished, or use another file"));
            }
            Err(TryLockError::Error(error)) => return Err(unreadable(path, &error)),
        }
        let read = file.try_clone().map_err(|error| unreadable(path, &error))?;
        let so_far = exported_so_far(read, path)?;
        Ok(Self { path, file, so_far })
    }

    /// The file, ready for the next line. If it was rotated meanwhile, this is the new one at its path.
    fn end(&mut self, printer: Printer) -> io::Result<&File> {
        if fs::metadata(self.path).ok().map(|named| identity(&named))
            != Some(identity(&self.file.metadata()?))
        {
            *self = Self::open(self.path).map_err(|failure| io::Error::other(failure.message))?;
        }
        let ExportedSoFar { bytes, whole_bytes, .. } = std::mem::take(&mut self.so_far);
        if bytes > whole_bytes {
            printer.note(&format!(
                "the last line of {} was incomplete and is written again",
                self.path.display()
            ));
            self.file.set_len(whole_bytes)?;
        }
        self.file.seek(SeekFrom::End(0))?;
        Ok(&self.file)
    }
}

/// Tells a file from the one that has taken its name, even if both are empty.
fn identity(file: &fs::Metadata) -> impl PartialEq + use<> {
    #[cfg(unix)]
    let own = std::os::unix::fs::MetadataExt::ino(file);
    #[cfg(not(unix))]
    let own = file.created().ok();
    (own, file.len())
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
            Self::Fault(fault) => Failure::failed(format!(
                "the export stopped because the audit trail failed verification: {fault}"
            ))
            .with_hint(
                "the records before that one were exported. Run `strongroom audit verify` to check the \
                 nodes, and `strongroom audit verify FILE` to check the export file",
            ),
            Self::Output(error) => Failure::failed(format!(
                "cannot write the audit export to {target}: {error}. Check the permissions and the free \
                 disk space"
            )),
        }
    }
}
