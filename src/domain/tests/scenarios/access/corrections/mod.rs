//! Mistakes and their corrections, and the end of a machine.

mod archived;
mod costs;
mod disputes;
mod erasing;
mod imports;
mod machines;
mod property;
mod row_order;

use strongroom_domain::computers::{self, Computer};
use strongroom_domain::corrections::Correction;
use strongroom_domain::imports::key_rows::EscrowAnswer;
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::keys::sources::KeySources;
use strongroom_domain::reports::{Bundle, Cell, MachineQuery, ReportBuilder, ReportKind};
use strongroom_domain::testing::all_keys;
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_values::deposit::{Renaming, RowNotes};
use strongroom_values::refusal::Refusal;

use super::*;

/// A row of a file of keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Line {
    machine: &'static str,
    volume: &'static str,
    id: u128,
    secret: u128,
    user: Option<&'static str>,
    days_old: Option<u64>,
    notes: RowNotes,
}

/// The row of a key whose id and secret have one number.
fn line(machine: &'static str, key: u128, user: Option<&'static str>) -> Line {
    Line { machine, volume: "C:", id: key, secret: key, user, days_old: None, notes: RowNotes::default() }
}

impl Line {
    fn with_secret(self, secret: u128) -> Self {
        Self { secret, ..self }
    }

    fn overruling(self) -> Self {
        Self { notes: RowNotes { overrules: true, ..self.notes }, ..self }
    }
}

fn secret_of(key: &KeyRecord) -> u128 {
    u128::from_be_bytes(key.fingerprint.0[..16].try_into().unwrap())
}

fn officer(name: &str) -> Caller {
    caller(Role::Officer, name)
}

#[track_caller]
fn refusal(reply: Reply) -> String {
    let Reply::Refused(refusal) = reply else { panic!("{reply:?}") };
    refusal.to_string()
}

impl Fleet {
    fn offer(&self, name: &str, id: u128, secret: u128, owner: Option<&str>) -> Escrow {
        Escrow { fingerprint: escrow(secret).fingerprint, ..self.key(name, "", id, owner) }
    }

    /// A device sends `secret` under the id `id`.
    fn send(&mut self, by: &Caller, id: u128, secret: u128, owner: Option<&str>) -> Reply {
        self.try_to(by, Action::Escrow(self.offer(by.machine(), id, secret, owner)))
    }

    /// The same on as many days as a tie needs. Returns the last reply.
    fn send_for(&mut self, by: &Caller, id: u128, secret: u128, owner: &str) -> Reply {
        self.on_enough_days(|fleet| _ = fleet.send(by, id, secret, Some(owner)));
        self.send(by, id, secret, Some(owner))
    }

    /// Imports a file as the command line does, and returns its id with the answers.
    fn file(&mut self, lines: &[Line]) -> (RequestId, Vec<EscrowAnswer>) {
        let import = RequestId(Uuid::from_u128(u128::from(self.replica.index) << 96));
        let mut answers: Vec<_> = lines.iter().map(|line| self.line_of(import, *line)).collect();
        for (line, answer) in
            lines.iter().zip(&mut answers).filter(|(_, answer)| **answer == EscrowAnswer::Deferred)
        {
            *answer = self
                .line_of(import, Line { notes: RowNotes { rename: Renaming::Now, ..line.notes }, ..*line });
        }
        (import, answers)
    }

    fn line_of(&mut self, import: RequestId, line: Line) -> EscrowAnswer {
        let key = ImportedKey {
            request: RequestId(Uuid::from_u128(u128::from(self.replica.index) << 64)),
            escrow: Escrow {
                volume: line.volume.parse().unwrap(),
                ..self.offer(line.machine, line.id, line.secret, line.user)
            },
            domain: String::new(),
            made_at: line.days_old.map(|days| Timestamp((2_000 - days) * DAY_MS)),
        };
        let action = Action::ImportKeys(vec![(key, line.notes)]);
        let command = self.command(&caller(Role::Importer, "import"), action);
        let Reply::EscrowedMany(mut answers) = self.replica.again(&Command { request: import, ..command })
        else {
            panic!()
        };
        answers.remove(0)
    }

    fn try_correct(&mut self, by: &Caller, correction: Correction) -> Reply {
        self.try_to(by, Action::Correct(correction))
    }

    #[track_caller]
    pub(super) fn correct(&mut self, correction: Correction) {
        assert_eq!(self.try_correct(&officer("olga"), correction), Reply::Done);
    }

    /// Undoes an import as a node does, with one key or machine in each step.
    pub(super) fn undo(&mut self, import: RequestId) {
        for KeySources { key_id, .. } in self.replica.state.all().unwrap() {
            if KeySources::read(&self.replica.state, key_id).unwrap().concerns(import) {
                self.correct(Correction::UndoImport { import, keys: vec![key_id], machines: Vec::new() });
            }
        }
        for Computer { id, .. } in self.replica.state.all().unwrap() {
            self.correct(Correction::UndoImport { import, keys: Vec::new(), machines: vec![id] });
        }
    }

    fn withdraw(&mut self, key_id: KeyId) {
        self.correct(Correction::WithdrawKey { key_id, reason: String::new() });
    }

    pub(super) fn retire(&mut self, machine: &str) {
        self.correct(Correction::Retire { machine: id(machine), reason: "sold".to_owned() });
    }

    fn all_keys(&self) -> Vec<KeyRecord> {
        all_keys(&self.replica.state)
    }

    /// Every key as `machine id=secret state`, sorted. An id that the cluster made is `*`.
    fn keys(&self) -> Vec<String> {
        let text = |key: &KeyRecord| {
            let id = if key.id.is_derived() { "*".to_owned() } else { key.id.0.as_u128().to_string() };
            format!("{} {id}={} {}", key.machine, secret_of(key), key.state)
        };
        let mut keys: Vec<_> = self.all_keys().iter().map(text).collect();
        keys.sort();
        keys
    }

    /// The id of a key that has `secret` in this state.
    fn id_of(&self, secret: u128, state: KeyState) -> KeyId {
        self.all_keys().iter().find(|key| secret_of(key) == secret && key.state == state).unwrap().id
    }

    /// The secrets that `name` gets, under whatever ids.
    fn secrets_for(&self, name: &str) -> Vec<u128> {
        let keys = self.all_keys();
        let gets = self.keys_for(name, keys.iter().map(|key| key.id.0.as_u128()));
        let mut secrets: Vec<_> =
            keys.iter().filter(|key| gets.contains(&key.id.0.as_u128())).map(secret_of).collect();
        secrets.sort_unstable();
        secrets
    }

    /// The machine and one more column of each row of a report.
    fn rows(&self, kind: ReportKind, column: &str) -> Vec<String> {
        let (state, column) = (&self.replica.state, kind.column(column).unwrap());
        let query = MachineQuery { kind, ..MachineQuery::of_all(None, self.now) };
        let mut report = ReportBuilder::new(query, Default::default());
        let machines = state.all::<Computer>().unwrap().into_iter();
        let rows = machines.flat_map(|machine| report.add(&Bundle::read(state, machine).unwrap()));
        rows.map(|row| match (&row[0], &row[column]) {
            (Cell::Text(machine), Cell::Text(text)) => format!("{machine} {text}"),
            other => panic!("{other:?}"),
        })
        .collect()
    }

    fn findings(&self) -> Vec<String> {
        let mut findings = self.rows(ReportKind::Findings, "finding");
        findings.retain(|finding| !finding.ends_with("machine-silent"));
        findings
    }

    /// The machines in the figures.
    fn counted(&self) -> Vec<String> {
        let rows = self.rows(ReportKind::EnterpriseDetails, "status");
        rows.iter().map(|row| row.split(' ').next().unwrap().to_owned()).collect()
    }

    fn owes(&self, machine: &str) -> bool {
        computers::machine(&self.replica.state, &id(machine)).unwrap().unwrap().rotation_owed_since.is_some()
    }

    fn show(&mut self, key: u128) {
        self.run(&caller(Role::HelpdeskAdvanced, "lead"), reveal(key));
    }

    fn events(&self) -> Vec<AuditEvent> {
        AuditRecord::after(&self.replica.state, 0, 999)
            .unwrap()
            .into_iter()
            .map(|record| record.event)
            .collect()
    }
}

const NONE: [&str; 0] = [];
