//! One pass over a file: it reads the records, has them [sent](super::send), and sums up.
//!
//! Problems are reported with their line and never with its content. Importing is idempotent: after any interruption, the same command
//! finishes the work, and `--from-line` only saves time.

use std::fs::File;
use std::io::Read;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use indicatif::ProgressBar;
use strongroom_client::{BulkRefused, Client, ImportedDeposit, Label};
use strongroom_import::{
    ImportDefaults, ImportFormat, ImportRecord, ImportRow, ImportRows, Reopen, SourceNotes, rows,
};
use strongroom_protocol::proto::{ImportChanges, WaitingUsers};
use strongroom_values::deposit::{Renaming, RowNotes};
use strongroom_values::ids::{Invalid, MachineId, RequestId};
use strongroom_values::inventory::ImportedMachine;
use strongroom_values::typed::lower;

use super::changes::Counter;
use super::counts::{ImportSummary, RecordCounts, text};
use super::people::PeopleCounts;
use super::rejected::{Rejection, RejectionFile};
use super::remarks::ALIKE_MAX;
use super::source::{SourceFile, unreadable};
use super::state::{ImportState, RecordLabel};
use super::surprises::Surprises;
use super::{FileArgs, waiting};
use crate::output::counted;
use crate::{Exit, Failure, Printer};

/// Most rejected records that are printed if there is no file for them, and most remarks.
pub(super) const PRINTED_MAX: u64 = 20;
/// Records between two updates of the progress bar: an update costs more than a record.
const RECORDS_PER_UPDATE: u64 = 256;

/// What a pass does with the records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It only reads them, and asks what they would change if a node answers.
    Check,
    /// It lists the keys that the cluster lacks or has otherwise.
    Compare,
    /// As `Compare`, and a key that the cluster lacks is a failure.
    Verify,
    Import {
        overrules: bool,
    },
}

/// An import in progress.
pub(super) struct ImportRun {
    pub(super) purpose: Purpose,
    /// The file comes from a directory, whatever its rows say.
    is_of_directory: bool,
    is_table: bool,
    /// See [`SourceFile::is_live`].
    pub(super) is_live: bool,
    people: Option<PeopleCounts>,
    from_line: u64,
    printer: Printer,
    progress: ProgressBar,
    bytes_read: Arc<AtomicU64>,
    began: Instant,
    state: Mutex<ImportState>,
    /// Used by the reading thread.
    surprises: Mutex<Surprises>,
}

/// A record to import.
pub(super) enum ImportItem {
    Key(RecordLabel, (ImportedDeposit, Label)),
    /// A key whose effect depends on the order in which the keys of its machine are stored.
    Contested(RecordLabel, (ImportedDeposit, Label)),
    Machine(RecordLabel, (ImportedMachine, Label)),
}

impl ImportRun {
    /// Makes the pass, and prints its summary. Only a check needs no `client`.
    pub async fn run(
        client: Option<Client>,
        mut source: SourceFile,
        (format, purpose): (Option<ImportFormat>, Purpose),
        args: FileArgs,
        printer: Printer,
    ) -> Result<(), Failure> {
        let format = format.map_or_else(|| source.recognise(), Ok)?;
        let (client, id) = (
            client.map(|client| client.importing(source.id.clone())),
            RequestId::of_import(source.id.as_str()),
        );
        let (is_live, people) = (source.is_live, source.people.take());
        let template = match source.length {
            Some(_) => "{bar:20} {bytes} of {total_bytes}, {msg} records, {eta} left",
            None => "{spinner} {bytes}, {msg} records",
        };
        let (progress, bytes_read) =
            (printer.progress_bar(source.length, template), source.bytes_read.clone());
        let FileArgs { file, from_line, rejected_out, map: mappings, kind, volume, default_domain: domain } =
            args;
        let reopen = source.length.map(|_| -> Reopen {
            Box::new(move || File::open(&file).map(|file| -> Box<dyn Read + Send> { Box::new(file) }))
        });
        let rows = rows(format, source, reopen, ImportDefaults { mappings, kind, volume, domain })
            .map_err(unreadable)?;
        if !rows.unknown_columns.is_empty() {
            let names = rows.unknown_columns.join(", ");
            progress.suspend(|| {
                printer.note(&format!(
                    "ignored columns: {names}. To import one, use --map, as in --map machine=NAME"
                ))
            });
        }
        rows.advice().iter().for_each(|advice| progress.suspend(|| printer.note(advice)));
        // Created only now that the file is readable: an empty file would be in the way of the next run.
        let rejected_out = rejected_out.as_deref().map(RejectionFile::create).transpose()?;
        let import = Arc::new(Self {
            purpose,
            is_of_directory: format == ImportFormat::Ldif,
            is_table: format == ImportFormat::Csv,
            is_live,
            people,
            from_line,
            printer,
            progress,
            bytes_read,
            began: Instant::now(),
            state: Mutex::new(ImportState { rejected_out, ..ImportState::default() }),
            surprises: Mutex::default(),
        });
        let counter = Counter::begin(client.as_ref().filter(|_| purpose != Purpose::Verify)).await;
        let ended = match client.as_ref().filter(|_| purpose != Purpose::Check || counter.is_some()) {
            Some(client) => import.send(client, rows).await,
            None => import.check(rows),
        };
        let waiting = client.as_ref().and_then(Client::waiting_users);
        let ended = match (ended, counter) {
            (Ok(()), Some(counter)) => {
                if import.is_import()
                    && import.state().counts.already_escrowed > 0
                    && let Some(stored) = counter.keys_stored().await
                {
                    import.state().counts.correct_retries(stored);
                }
                let foreseen = std::mem::take(&mut import.state().foreseen);
                import.summarize(id, counter.end(foreseen).await, waiting.clone())
            }
            (Ok(()), None) => import.summarize(id, None, waiting.clone()),
            (Err(failure), _) => Err(import.fail(failure, waiting.is_some())),
        };
        waiting::finish(ended, waiting, "the keys and computers were imported")
    }

    /// How the cluster is to take a row about which its source knows this.
    fn row_notes(&self, SourceNotes { is_disclosed, is_invalid, is_retired }: SourceNotes) -> RowNotes {
        // The key of a deleted computer renames nothing.
        let may_rename = is_retired.map_or(self.is_of_directory, |is_retired| !is_retired);
        let rename = if may_rename { Renaming::Later } else { Renaming::Never };
        RowNotes {
            overrules: self.purpose == Purpose::Import { overrules: true },
            is_disclosed,
            is_invalid,
            is_retired,
            rename,
            ..RowNotes::default()
        }
    }

    /// Checks every record and sends none.
    fn check(&self, rows: ImportRows) -> Result<(), Failure> {
        self.read(rows, |item| {
            let mut state = self.state();
            match item {
                ImportItem::Key(label, key) | ImportItem::Contested(label, key) => {
                    state.note_machine_of(&label, &key);
                    state.settle(label.line);
                }
                ImportItem::Machine(label, _) => state.settle(label.line),
            }
            true
        });
        self.read_to_its_end()
    }

    /// Passes every key and machine to `take`, until the end of the file, a failure, or until `take` returns
    /// false.
    pub(super) fn read(&self, mut rows: ImportRows, mut take: impl FnMut(ImportItem) -> bool) {
        while let Some(row) = rows.next() {
            let row = match row {
                Ok(row) => row,
                Err(error) => {
                    self.state().ended = Some(unreadable(error));
                    return;
                }
            };
            if row.line >= self.from_line {
                self.state().preview.note(&row);
            }
            let item = if rows.is_contested(&row) { ImportItem::Contested } else { ImportItem::Key };
            let source = rows.take_source();
            let ImportRow { line, mut record, remark, device, label, notes } = row;
            let mut written = Label { notes: self.row_notes(notes), ..label };
            if let Some(source) = &source {
                let object = source
                    .id
                    .guid()
                    .unwrap_or_else(|| RequestId::derived(&[lower(source.id.as_str()).as_bytes()]).0);
                (written.notes.object, written.notes.object_since) = (Some(object), source.enrolled_at);
                // Whoever enrolled a device may be a technician, so they are at most a proposal for its user.
                match &mut record {
                    ImportRecord::Key(key) => {
                        key.deposit.user.take_if(|_| source.notes.names_enroller);
                        written.notes.object_since = source.enrolled_at.or(key.made_at);
                    }
                    _ => written.notes.only_proposes |= source.notes.names_enroller,
                }
            }
            let mut take = |item| {
                self.count_record();
                *self.state().unanswered.entry(line).or_default() += 1;
                take(item) && self.state().ended.is_none()
            };
            let goes_on = match record {
                _ if line < self.from_line => {
                    self.state().counts.skipped += 1;
                    true
                }
                ImportRecord::Other => {
                    self.state().counts.passed_over += 1;
                    self.state().counts.phones += u64::from(remark.is_some());
                    true
                }
                ImportRecord::Key(deposit) => {
                    let key = &deposit.deposit;
                    self.surprises().count_users(&key.machine, key.user.as_slice());
                    let surprise = self.surprises().of(line, key, &written.serial, &device);
                    let label =
                        RecordLabel { line, machine: key.machine.clone(), key_id: key.key_id, source };
                    self.remark(&label, remark, surprise);
                    take(item(label, (*deposit, written)))
                }
                ImportRecord::Machine(machine) => {
                    self.surprises().count_users(&machine.machine, &machine.users);
                    if self.is_table {
                        self.surprises().note_computer(&machine);
                    }
                    let label = RecordLabel { line, machine: machine.machine.clone(), key_id: None, source };
                    self.remark(&label, remark, None);
                    take(ImportItem::Machine(label, (*machine, written)))
                }
                ImportRecord::Rejected(invalid) => {
                    self.count_record();
                    self.reject(&Rejection::of_record(line, invalid))
                }
            };
            if !goes_on {
                return;
            }
        }
        self.state().preview.mapping = rows.mapping();
        if !rows.dropped_fields().is_empty() {
            let names = rows.dropped_fields().join(", ");
            self.note(&self.state(), &format!("ignored fields: {names}"));
        }
    }

    /// Prints nothing after a failure, whose message must be the last line. The lock of `state` keeps that order.
    fn note(&self, state: &ImportState, text: &str) {
        if !state.has_failed {
            self.progress.suspend(|| self.printer.note(text));
        }
    }

    /// Prints what is left out of an imported record, and what may surprise about it.
    pub(super) fn remark(&self, label: &RecordLabel, left_out: Option<Invalid>, surprise: Option<String>) {
        let left_out = left_out.map(|invalid| format!("imported with a warning: {invalid}"));
        for what in left_out.into_iter().chain(surprise) {
            let mut state = self.state();
            state.counts.remarks += 1;
            let name = label.name().map_or("", MachineId::as_str);
            if state.remarks.admit(&what, name, if self.is_import() { ALIKE_MAX } else { PRINTED_MAX }) {
                // A line of JSON may be a page of a thousand devices.
                let place = match name {
                    _ if self.is_live => label.machine.to_string(),
                    "" => format!("line {}", label.line),
                    name => format!("{name}, line {}", label.line),
                };
                self.note(&state, &format!("{place}: {what}"));
            }
        }
    }

    pub(super) fn read_to_its_end(&self) -> Result<(), Failure> {
        self.state().ended.take().map_or(Ok(()), Err)
    }

    fn count_record(&self) {
        let mut state = self.state();
        state.counts.records += 1;
        if state.counts.records.is_multiple_of(RECORDS_PER_UPDATE) && !self.progress.is_hidden() {
            self.progress.set_position(self.bytes_read.load(Ordering::Relaxed));
            self.progress.set_message(state.counts.records.to_string());
        }
    }

    pub(super) fn refused(&self, label: &RecordLabel, refused: BulkRefused) {
        // If this fails, the reading ends at the next record.
        self.reject(&Rejection::of_answer(label.line, &label.machine, label.key_id, refused));
    }

    /// Counts and reports a rejected record. Returns false if the file for them cannot be written.
    fn reject(&self, rejection: &Rejection) -> bool {
        let mut state = self.state();
        state.counts.rejected += 1;
        let Some(file) = &mut state.rejected_out else {
            if state.counts.rejected <= PRINTED_MAX {
                self.note(
                    &state,
                    &if self.is_live { rejection.without_line() } else { rejection.to_string() },
                );
            }
            return true;
        };
        let written = file.write(rejection);
        let is_written = written.is_ok();
        if let Err(failure) = written {
            state.ended.get_or_insert(failure);
        }
        is_written
    }

    /// Ends the output, and adds to `failure` how far the import came and how to resume it. No line may be skipped if users wait.
    fn fail(&self, failure: Failure, users_wait: bool) -> Failure {
        let mut state = self.state();
        state.has_failed = true;
        self.progress.finish_and_clear();
        if let Some(mut file) = state.rejected_out.take() {
            // Only the first failure is reported.
            let _ = file.flush();
        }
        let is_refused_whole =
            failure.exit == Exit::Invalid && state.last_answered == 0 && !state.unanswered.is_empty();
        if self.is_live || is_refused_whole || matches!(self.purpose, Purpose::Compare | Purpose::Verify) {
            return failure;
        }
        let RecordCounts { kept, already_escrowed, machines_noted, machines_known, settled_line, .. } =
            state.counts;
        let mut so_far = format!(
            "{} escrowed, {} already escrowed",
            counted(kept, "key was", "keys were"),
            counted(already_escrowed, "was", "were")
        );
        if machines_noted + machines_known > 0 {
            so_far += &format!(
                ", {} added or updated, {} unchanged",
                counted(machines_noted, "computer was", "computers were"),
                counted(machines_known, "was", "were")
            );
        }
        failure.with_resume_hint(self.from_line, if users_wait { 0 } else { settled_line }, &so_far)
    }

    fn summarize(
        &self,
        id: RequestId,
        changes: Option<ImportChanges>,
        waiting_users: Option<WaitingUsers>,
    ) -> Result<(), Failure> {
        let mut state = self.state();
        if let Some(file) = &mut state.rejected_out {
            file.flush()?;
        }
        let is_listed = state.rejected_out.is_some();
        let (counts, seconds) = (state.counts.clone(), self.began.elapsed().as_secs_f64());
        self.progress.finish_and_clear();
        state.remarks.rest().iter().for_each(|line| self.printer.note(line));
        if self.purpose != Purpose::Verify {
            self.surprises().warnings().iter().for_each(|line| self.printer.note(line));
        }
        let per_second = counts.records as f64 / seconds.max(f64::EPSILON);
        let is_sent = matches!(self.purpose, Purpose::Import { .. });
        let has_id =
            if self.is_live { counts.kept + counts.machines_noted > 0 } else { counts.settled_line > 0 };
        let import = (is_sent && has_id).then_some(id);
        let has_examples = matches!(self.purpose, Purpose::Check | Purpose::Compare);
        let mut understood = state.preview.understood(self.surprises().assignments(), has_examples);
        understood.is_about_keys |= self.is_of_directory;
        if state.under_source_id > 0 {
            let count = state.under_source_id;
            self.printer.note(&format!(
                "keys that have a device ID but no computer name: {count}. Import the device list from the \
                 same source to add their names and users"
            ));
        }
        if state.shares_numbers {
            self.printer.note(
                "several computers have the same ID, as happens with exports from two servers, so keys with \
                 that ID are not matched to a computer. Put each server's computers and keys into one file, \
                 and undo the imports of keys that came without their computers",
            );
        }
        if changes.is_none() && has_examples {
            self.printer.note(&format!(
                "the dry run cannot count what this file would change. That needs a profile with the \
                 importer role, a reachable node, and at most {} rows",
                super::changes::FORESEEN_MAX
            ));
        }
        let summary = ImportSummary {
            dry_run: !is_sent,
            import,
            counts,
            understood,
            changes,
            people: self.people.clone(),
            seconds,
            per_second,
            waiting_users,
        };
        self.printer.record(&summary, || text(&summary, self.purpose))?;
        summary.counts.verdict(self.purpose, is_listed)
    }

    fn surprises(&self) -> MutexGuard<'_, Surprises> {
        self.surprises.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, ImportState> {
        // Counts and a file are still usable after a panic elsewhere.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
