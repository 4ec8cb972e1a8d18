//! The cost of an upload: how many rows it reads and writes, whatever the history of its machine.

use std::cell::Cell;

use bytes::Bytes;
use strongroom_values::ids::{KeyId, LogPosition, Role, Timestamp, VOLUME_ID_MAX_BYTES};
use strongroom_values::tally::DAY_MS;
use strongroom_values::words::{Cipher, Conversion, Protection, Protector, VolumeKind};
use uuid::Uuid;

use super::*;
use crate::computers::reported::contact::CONFIRMATIONS_MAX;
use crate::computers::reported::facts::{RECOVERY_KEYS_MAX, VOLUMES_MAX};
use crate::computers::reported::history::{
    HISTORY_MAX_BYTES, HISTORY_MAX_DAYS, OPEN_RUNS_MAX, OPEN_RUNS_MAX_BYTES,
};
use crate::computers::reported::{
    self, ComplianceChange, HistoryIndex, MachineReport, StateAt, VolumeReport,
};
use crate::computers::{self, Computer};
use crate::dispatch::{Action, Command, Reply};
use crate::state::memory::Memory;
use crate::state::{self, Encode, Row, Rows, State, Table, record};
use crate::testing::{apply, command, initialize, report};

/// Rows that every command reads or writes: the cluster, the heads, the feature level.
const OF_EVERY_COMMAND: usize = 4;

/// A state that counts rows and bytes.
#[derive(Default)]
struct MeteredState {
    state: Memory,
    read: Cell<usize>,
    read_bytes: Cell<usize>,
    written: usize,
    written_bytes: usize,
}

impl MeteredState {
    fn note_read(&self, value: &Bytes) {
        self.read.set(self.read.get() + 1);
        self.read_bytes.set(self.read_bytes.get() + value.len());
    }
}

fn bytes<R: Row>(row: &R) -> usize {
    record::encode(row).len()
}

impl Rows for MeteredState {
    fn value(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        let value = self.state.value(table, key)?;
        value.iter().for_each(|value| self.note_read(value));
        Ok(value)
    }

    fn values(
        &self,
        table: Table,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Bytes>, StateError> {
        let values = self.state.values(table, prefix, after, limit)?;
        values.iter().for_each(|value| self.note_read(value));
        Ok(values)
    }

    fn scope(&self) -> Option<&dyn state::Visibility> {
        None
    }
}

impl State for MeteredState {
    fn write(&mut self, table: Table, key: &[u8], row: &dyn Encode) {
        self.state.write(table, key, row);
        self.written += 1;
        self.written_bytes += self.state.value(table, key).unwrap().unwrap().len();
    }

    fn remove(&mut self, table: Table, key: &[u8]) {
        self.written += 1;
        self.state.remove(table, key);
    }
}

/// The cost of one command.
struct Cost {
    read: usize,
    read_bytes: usize,
    written: usize,
    written_bytes: usize,
}

impl MeteredState {
    fn begin() -> Self {
        let mut metered = Self::default();
        metered.apply(Role::Node, 0, initialize(1));
        metered
    }

    fn apply(&mut self, role: Role, stamp: u64, action: Action) -> (Reply, Cost) {
        (self.written, self.written_bytes) = (0, 0);
        self.read.set(0);
        self.read_bytes.set(0);
        let command = Command { at: Timestamp(stamp), ..command(stamp.into(), role, action) };
        let reply = apply(self, LogPosition { term: 1, index: 1 }, &command).unwrap();
        let (read, read_bytes) = (self.read.get(), self.read_bytes.get());
        let (written, written_bytes) = (self.written, self.written_bytes);
        (reply, Cost { read, read_bytes, written, written_bytes })
    }

    fn report(&mut self, stamp: u64, reports: Vec<MachineReport>) -> Cost {
        let expected = reports.len();
        let action = Action::ReportCompliance(reports);
        let (reply, cost) = self.apply(Role::Importer, stamp, action);
        let Reply::ComplianceNoted(outcomes) = reply else { panic!("{reply:?}") };
        assert_eq!(outcomes.len(), expected);
        assert!(outcomes.iter().all(|outcome| matches!(outcome, UploadOutcome::Taken { .. })));
        cost
    }
}

/// A report of the largest size.
fn large(machine: &str, at: u64, error: u64) -> MachineReport {
    let volume = |number: usize| VolumeReport {
        volume: format!("{number:0>VOLUME_ID_MAX_BYTES$}").parse().unwrap(),
        kind: VolumeKind::Fixed,
        label: String::new(),
        protection: Protection::On,
        conversion: Conversion::Encrypted,
        percent: None,
        method: Cipher::XtsAes256,
        protectors: Protector::ALL.to_vec(),
        auto_unlock: false,
        recovery_keys: Some((0..RECOVERY_KEYS_MAX).map(|key| KeyId(Uuid::from_u128(key as u128))).collect()),
        reasons: Vec::new(),
        seen_at: None,
    };
    let volumes = (0..VOLUMES_MAX).map(volume).collect();
    MachineReport { volumes, ..report(machine, at, error) }
}

/// A machine with as many open runs as fit. Every tenth run is a large one.
fn with_a_full_history() -> MeteredState {
    let mut metered = MeteredState::begin();
    for at in 1..=OPEN_RUNS_MAX as u64 {
        let make = if at % 10 == 0 { large } else { report };
        metered.report(at * 1_000, vec![make("PC-0001", at * 1_000, at)]);
    }
    metered
}

#[test]
fn a_history_is_bounded_in_bytes() {
    let mut metered = with_a_full_history();
    for at in 200..300 {
        metered.report(at * 1_000, vec![large("PC-0001", at * 1_000, at)]);
    }
    let index: HistoryIndex = metered.state.all().unwrap().remove(0);
    let open: usize = index.runs.iter().map(|run| run.bytes as usize).sum();
    assert!((OPEN_RUNS_MAX_BYTES / 2..=OPEN_RUNS_MAX_BYTES).contains(&open), "{open} bytes");
    let runs: Vec<ComplianceChange> = metered.state.all().unwrap();
    let kept: usize = runs.iter().map(|run| run.state.weight() as usize).sum();
    assert!((HISTORY_MAX_BYTES / 2..=HISTORY_MAX_BYTES).contains(&kept), "{kept} bytes");
    let closed = index.closed.unwrap();
    assert_eq!((runs.len(), kept), (closed.count + index.runs.len(), closed.bytes + open));
    assert!(closed.after.is_some(), "the oldest are dropped");
}

#[test]
fn an_upload_reads_and_writes_only_the_runs_next_to_its_time() {
    let mut metered = with_a_full_history();
    // In the middle of a large run, which is split.
    let late = report("PC-0001", 109_500, 9);
    let of_machine = 6; // The machine (twice), its access, its last contact, the record, the index.
    let beside = 3; // The run before, the run after, and one that is dropped to make space.
    let cost = metered.report(200_000, vec![late]);
    assert!(cost.read <= OF_EVERY_COMMAND + of_machine + beside, "{} rows", cost.read);
    assert!(cost.written <= OF_EVERY_COMMAND + of_machine + beside + 1, "{} rows", cost.written);
}

#[test]
fn the_worst_batch_about_one_machine_reads_each_run_once() {
    let mut metered = with_a_full_history();
    let full: usize = metered.state.all::<ComplianceChange>().unwrap().iter().map(bytes).sum();
    let runs = metered.state.count(Table::ComplianceChange);
    let record = metered.state.all::<Computer>().unwrap().iter().map(bytes).sum::<usize>();
    let reports =
        (0..COMPLIANCE_BATCH_MAX as u64).map(|number| report("PC-0001", 50_500 + number * 250, number));
    let cost = metered.report(200_000, reports.collect());
    assert!(cost.read <= OF_EVERY_COMMAND + 4 + runs, "{} rows", cost.read);
    assert!(cost.read_bytes <= full + record + 64 * 1024, "{} of {full} bytes", cost.read_bytes);
    assert!(cost.written <= 2 * OPEN_RUNS_MAX + OF_EVERY_COMMAND + 4, "{} rows", cost.written);
}

#[test]
fn the_worst_batch_about_many_machines_has_a_bounded_cost_for_each() {
    let mut metered = MeteredState::begin();
    let machine = |number: usize| format!("PC-{number:04}");
    let all =
        |at: u64, error: u64| (0..COMPLIANCE_BATCH_MAX).map(move |one| report(&machine(one), at, error));
    for at in 1..=20 {
        metered.report(at * 1_000, all(at * 1_000, at).collect());
    }
    let cost = metered.report(30_000, all(10_500, 99).collect());
    assert!(cost.read <= OF_EVERY_COMMAND + 9 * COMPLIANCE_BATCH_MAX, "{} rows", cost.read);
    assert!(cost.written <= OF_EVERY_COMMAND + 5 * COMPLIANCE_BATCH_MAX, "{} rows", cost.written);
}

/// For more than a year, only confirmations arrive.
#[test]
fn runs_that_are_too_old_are_deleted_when_confirmations_are_added_to_their_run() {
    let mut metered = MeteredState::begin();
    for (day, error) in [(1, 1), (2, 2)] {
        metered.report(day * DAY_MS, vec![report("PC-0001", day * DAY_MS, error)]);
    }
    for confirmations in 0..=CONFIRMATIONS_MAX as u64 {
        assert_eq!(metered.state.count(Table::ComplianceChange), 2);
        let at = (3 + HISTORY_MAX_DAYS + confirmations) * DAY_MS;
        let report = report("PC-0001", at, 2);
        let contact = Contact { machine: report.machine.clone(), at: Timestamp(at), digest: report.digest() };
        let note = Action::NoteContact(vec![contact]);
        metered.apply(Role::Importer, at, note);
        // The run counts as dropped from the first confirmation on.
        let contact = computers::last_contact(&metered.state, &report.machine).unwrap();
        let changes = computers::compliance_changes(&metered.state, &report.machine).unwrap();
        let state_at = StateAt::then(&changes, contact.as_ref(), Timestamp(DAY_MS));
        assert!(state_at.state.is_none() && state_at.is_dropped);
    }
    assert_eq!(metered.state.count(Table::ComplianceChange), 1);
    let index: HistoryIndex = metered.state.all().unwrap().remove(0);
    assert_eq!((index.runs.len(), index.floor.unwrap().at), (1, Timestamp(DAY_MS)));
}

/// The node that takes the report checks this before it proposes anything.
#[test]
fn one_small_row_tells_that_a_report_is_unchanged() {
    let mut metered = with_a_full_history();
    let report = large("PC-0001", 200_000, 1).checked().unwrap();
    assert!(!computers::is_last_report(&metered, &report.machine, &report.digest()).unwrap());
    metered.report(200_000, vec![report.clone()]);
    metered.read.set(0);
    metered.read_bytes.set(0);
    assert!(computers::is_last_report(&metered, &report.machine, &report.digest()).unwrap());
    let (read, read_bytes) = (metered.read.get(), metered.read_bytes.get());
    assert!(read == 1 && read_bytes < 128, "{read} rows of {read_bytes} bytes");
}

#[test]
fn an_unchanged_report_writes_one_small_row() {
    let mut metered = MeteredState::begin();
    let report = large("PC-0001", 1_000, 1);
    metered.report(1_000, vec![report.clone()]);
    let report = report.checked().unwrap();
    let mut settled = 0;
    for at in 2..=30_u64 {
        let contact =
            Contact { machine: report.machine.clone(), at: Timestamp(at * 1_000), digest: report.digest() };
        let note = Action::NoteContact(vec![contact]);
        let (_, cost) = metered.apply(Role::Importer, at * 1_000, note);
        let row: reported::LastContact = metered.state.all().unwrap().remove(0);
        if cost.written > 2 {
            // Now and then, the waiting confirmations are added to their run.
            settled += 1;
            assert_eq!((cost.written, row.said.unwrap().again.len()), (3, 0));
            continue;
        }
        // The last contact, and the stamp.
        assert_eq!(cost.written, 2);
        assert!(cost.written_bytes < 256, "{} bytes", cost.written_bytes);
        let machine: Computer = metered.state.all().unwrap().remove(0);
        assert!(cost.read <= OF_EVERY_COMMAND + 2, "{} rows", cost.read);
        assert_eq!((row.at, machine.first_seen), (Timestamp(at * 1_000), Timestamp(1_000)));
    }
    assert_eq!(settled, 29 / (CONFIRMATIONS_MAX + 1));
    let run = computers::compliance_changes(&metered.state, &report.machine).unwrap().remove(0);
    assert_eq!(run.last_report_by(Timestamp(u64::MAX)), Some(Timestamp(30_000)));
    assert_eq!(run.last_report_by(Timestamp(20_500)), Some(Timestamp(20_000)));
}
