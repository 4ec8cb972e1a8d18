//! A cluster in memory with a clock, and the commands that a node proposes for agents, importers and officers. A key is known by a
//! number, from which its ID and its secret are made.

use std::collections::BTreeMap;

use strongroom_domain::access::commands::MachineChange;
use strongroom_domain::backups::commands::BackupAction;
use strongroom_domain::backups::{BackupPoint, RestoreCluster};
use strongroom_domain::callers::reason::Reason;
use strongroom_domain::callers::source::{Credential, Source};
use strongroom_domain::compliance::upload::{Contact, UploadOutcome};
use strongroom_domain::computers::devices::enrolled::{EnrolmentScope, is_enrolled};
use strongroom_domain::computers::names::sealed_for;
use strongroom_domain::computers::reported::agent::AgentReport;
use strongroom_domain::computers::reported::{MachineReport, Merged};
use strongroom_domain::corrections::Correction;
use strongroom_domain::dispatch::{AccessAction, Action, Command, Reply};
use strongroom_domain::enrolment::EnrolmentAction;
use strongroom_domain::escrow::Escrow;
use strongroom_domain::filing::rotation::ConfirmKey;
use strongroom_domain::imports::key_rows::ImportedKey;
use strongroom_domain::keys::{KeyRecord, KeyringRecord};
use strongroom_domain::people::accounts::{AccountStatus, ImportedAccount};
use strongroom_domain::policy::commands::SetPolicy;
use strongroom_domain::reveals::decide::{Disclosure, RevealGrounds, RevealRequest, judge, reason_for};
use strongroom_domain::reveals::tallies::RevealTally;
use strongroom_domain::salvage::keys::{missing, salvaged};
use strongroom_domain::salvage::{CHANGES_PER_ENTRY_MAX, ChangeReader};
use strongroom_domain::state::memory::Memory;
use strongroom_domain::testing::{TestReplica, all_keys, escrow, identity, node};
use strongroom_domain::ties::account::Account;
use strongroom_domain::ties::assignments::Assignment;
use strongroom_domain::{computers, policy};
use strongroom_values::certificates::ComputerCertificate;
use strongroom_values::deposit::RowNotes;
use strongroom_values::ids::{
    ClusterId, DeviceId, EnrolmentKeyId, Identity, KeyId, MachineId, RequestId, Role, Timestamp, UserName,
};
use strongroom_values::inventory::{Description, ImportedMachine};
use strongroom_values::tally::DAY_MS;
use uuid::Uuid;

const DATA_VOLUME: &str = "data-00000000-0000-0000-0000-00000000000d";

/// An account of the domain CORP: its name, and the last part of its SID.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Person(pub &'static str, pub u32);

pub const ADA: Person = Person("ada", 1001);
pub const BEN: Person = Person("ben", 1002);
pub const TECH: Person = Person("tech", 1003);

impl Person {
    pub fn name(self) -> UserName {
        format!(r"CORP\{}", self.0).parse().unwrap()
    }

    /// The names under which Windows and the directory know the account.
    fn names(self) -> Vec<UserName> {
        vec![format!("S-1-5-21-1-2-3-{}", self.1).parse().unwrap(), self.name()]
    }
}

/// How an agent gets its certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Enrolment {
    /// With the enrolment key that all computers share.
    SharedKey,
    /// With a computer certificate of the company's CA.
    Certificate,
    /// Its certificate was issued by hand, so the cluster cannot tell it from an earlier installation.
    ByHand,
}

/// One installation of Windows with the agent.
#[derive(Debug, Clone)]
pub struct Pc {
    pub name: &'static str,
    /// The key of the system drive.
    pub key: u128,
    /// The key of a data drive, and whether that drive is locked.
    pub data: Option<(u128, bool)>,
    enrolment: Enrolment,
    public_key: [u8; 32],
}

impl Pc {
    pub fn new(name: &'static str, key: u128, enrolment: Enrolment) -> Self {
        Self { name, key, data: None, enrolment, public_key: [0; 32] }
    }

    fn caller(&self) -> Caller {
        let credential = match self.enrolment {
            Enrolment::ByHand => Credential::IssuedByHand,
            _ => Credential::Device(DeviceId::of(&self.public_key)),
        };
        (identity(Role::Agent, self.name), credential)
    }
}

/// A row of an imported file.
#[derive(Debug, Clone, Default)]
pub struct Row {
    pub machine: &'static str,
    pub key: Option<u128>,
    pub made_at: Option<Timestamp>,
    /// The source's own ID for the computer.
    pub object: Option<u128>,
    /// A row with a key has at most one.
    pub users: Vec<Person>,
}

impl Row {
    pub fn key(machine: &'static str, key: u128) -> Self {
        Self { machine, key: Some(key), ..Self::default() }
    }

    pub fn list(machine: &'static str, users: &[Person]) -> Self {
        Self { machine, users: users.to_vec(), ..Self::default() }
    }

    pub fn user(self, user: Person) -> Self {
        Self { users: vec![user], ..self }
    }

    pub fn made_at(self, at: Timestamp) -> Self {
        Self { made_at: Some(at), ..self }
    }

    pub fn object(self, id: u128) -> Self {
        Self { object: Some(id), ..self }
    }
}

pub type Caller = (Identity, Credential);

pub fn staff(role: Role, name: &str) -> Caller {
    (identity(role, name), Credential::IssuedByHand)
}

pub fn key_id(number: u128) -> KeyId {
    KeyId(Uuid::from_u128(number))
}

/// A backup, or the disk of a node.
#[derive(Clone)]
pub struct Snapshot(Memory, BackupPoint);

pub struct Cluster {
    replica: TestReplica,
    /// Each command takes a second.
    pub now: Timestamp,
}

impl Cluster {
    /// A cluster with default settings that has imported Ada, Ben and the technician with their SIDs.
    pub fn new() -> Self {
        let mut cluster = Self { replica: TestReplica::new(), now: Timestamp(20_000 * DAY_MS) };
        cluster.import_accounts(&[(ADA, true), (BEN, true), (TECH, true)]);
        cluster
    }

    pub fn state(&self) -> &Memory {
        &self.replica.state
    }

    pub fn wait(&mut self, days: u64) {
        self.now.0 += days * DAY_MS;
    }

    pub fn days_ago(&self, days: u64) -> Timestamp {
        Timestamp(self.now.0 - days * DAY_MS)
    }

    pub fn send(&mut self, by: &Caller, action: Action) -> Reply {
        let request = RequestId(self.new_id());
        self.send_as(request, by, action)
    }

    fn send_as(&mut self, request: RequestId, (by, credential): &Caller, action: Action) -> Reply {
        (self.replica.index, self.now.0) = (self.replica.index + 1, self.now.0 + 1_000);
        let source = Source::new(1, "192.0.2.7").with(credential.clone());
        self.replica.again(&Command { request, at: self.now, by: by.clone(), source, action })
    }

    fn new_id(&mut self) -> Uuid {
        self.replica.index += 1;
        Uuid::from_u128(u128::from(self.replica.index) << 64)
    }

    /// The computer that `name` means.
    pub fn machine(&self, name: &str) -> MachineId {
        sealed_for(&self.replica.state, &name.parse().unwrap(), "").unwrap()
    }

    /// Key `number`, sealed as a node does it.
    pub fn sealed(&self, machine: &str, number: u128) -> Escrow {
        let key_version = self.keyring().current_key_version;
        let mut key = Escrow { machine: self.machine(machine), ..escrow(number) };
        key.sealed.key_version = key_version;
        key
    }

    fn keyring(&self) -> KeyringRecord {
        self.replica.state.all().unwrap().remove(0)
    }
}

/// Agents.
impl Cluster {
    /// Installs an agent that enrols with the shared key and escrows `key`.
    pub fn install(&mut self, name: &'static str, key: u128) -> Pc {
        let mut pc = Pc::new(name, key, Enrolment::SharedKey);
        assert!(self.connect(&mut pc));
        self.escrow_keys(&pc);
        pc
    }

    /// Enrols `pc` unless the cluster knows it. Returns whether it may call.
    pub fn connect(&mut self, pc: &mut Pc) -> bool {
        let machine = pc.name.parse().unwrap();
        if pc.enrolment == Enrolment::ByHand
            || is_enrolled(&self.replica.state, &machine, &pc.public_key).unwrap()
        {
            return true;
        }
        let id = self.new_id();
        pc.public_key[..16].copy_from_slice(id.as_bytes());
        let public_key = pc.public_key;
        let (by, action) = if pc.enrolment == Enrolment::SharedKey {
            let (id, scope) = (EnrolmentKeyId(id), EnrolmentScope::KnownMachines);
            self.order(Action::Enrolment(EnrolmentAction::CreateKey { id, scope, devices: 1, days: 7 }));
            (
                id.holder("acme".parse().unwrap()),
                EnrolmentAction::Enrol { enrolment_key: id, machine, public_key },
            )
        } else {
            let (holder, name) = (DeviceId::of(&public_key.map(|byte| !byte)), "1 of CN=Corp CA".to_owned());
            let certificate = ComputerCertificate { machine, holder, issued_at: self.now, name };
            (identity(Role::Agent, pc.name), EnrolmentAction::EnrolComputer { certificate, public_key })
        };
        self.send(&(by, Credential::Unstated), Action::Enrolment(action)) == Reply::Done
    }

    /// Sends the keys of the unlocked drives, and a report without users.
    pub fn escrow_keys(&mut self, pc: &Pc) {
        self.send(&pc.caller(), Action::Escrow(self.sealed(pc.name, pc.key)));
        if let Some((key, false)) = pc.data {
            let key = Escrow { volume: DATA_VOLUME.parse().unwrap(), ..self.sealed(pc.name, key) };
            self.send(&pc.caller(), Action::Escrow(key));
        }
        self.report(pc, None);
    }

    /// Sends a report. A node commits only a contact if the report is the same as the last.
    pub fn report(&mut self, pc: &Pc, user: Option<Person>) {
        let volume = |name, kind, key, is_locked| {
            let (protection, conversion) =
                if is_locked { ("unknown", "unknown") } else { ("on", "encrypted") };
            serde_json::json!({"volume": name, "kind": kind, "protection": protection, "conversion": conversion,
                "recovery_keys": [key_id(key)]})
        };
        let data = pc.data.map(|(key, is_locked)| volume(DATA_VOLUME, "fixed", key, is_locked));
        let (machine, at) = (self.machine(pc.name), self.now);
        let document = serde_json::json!({
            "machine": machine, "at": at.to_string(), "policy": {"enforcement": "enforced"},
            "volumes": Vec::from_iter([volume("C:", "os", pc.key, false)].into_iter().chain(data)),
        });
        let mut report = MachineReport::from_json(&document.to_string()).unwrap();
        (report.agent, report.users) =
            ("strongroom 0.4.0".to_owned(), user.map(Person::names).unwrap_or_default());
        let digest = report.digest();
        if computers::is_last_report(&self.replica.state, &machine, &digest).unwrap()
            && let Reply::ComplianceNoted(outcomes) =
                self.send(&pc.caller(), Action::NoteContact(vec![Contact { machine, at, digest }]))
            && !matches!(outcomes[..], [] | [UploadOutcome::Taken { merged: Merged::Changed, .. }])
        {
            return;
        }
        self.send(
            &pc.caller(),
            Action::ReportAgent { report: Box::new(report), own: AgentReport::default() },
        );
    }

    /// `user` signs in on each of the next `days`.
    pub fn work(&mut self, pc: &Pc, user: Person, days: u64) {
        for _ in 0..days {
            self.wait(1);
            self.report(pc, Some(user));
        }
    }

    /// Replaces the key of the system drive.
    pub fn rotate(&mut self, pc: &mut Pc, key: u128) {
        pc.key = key;
        self.send(&pc.caller(), Action::Escrow(self.sealed(pc.name, key)));
        let confirm = ConfirmKey { machine: self.machine(pc.name), key_id: key_id(key) };
        self.send(&pc.caller(), Action::ConfirmKey(confirm));
        self.report(pc, None);
    }
}

/// Importers and officers.
impl Cluster {
    /// Imports one file, and returns the import's ID.
    pub fn import(&mut self, rows: impl IntoIterator<Item = Row>) -> RequestId {
        self.import_with(RowNotes::default(), rows)
    }

    pub fn import_with(&mut self, notes: RowNotes, rows: impl IntoIterator<Item = Row>) -> RequestId {
        let import = RequestId(self.new_id());
        for row in rows {
            let notes = RowNotes { object: row.object.map(Uuid::from_u128), ..notes };
            let mut users = Vec::from_iter(row.users.iter().map(|user| user.name()));
            let action = if let Some(key) = row.key {
                let (request, escrow) =
                    (RequestId(self.new_id()), Escrow { user: users.pop(), ..self.sealed(row.machine, key) });
                let key = ImportedKey { request, escrow, domain: String::new(), made_at: row.made_at };
                Action::ImportKeys(vec![(key, notes)])
            } else {
                let (machine, description) = (self.machine(row.machine), Description::default());
                Action::ImportMachines(vec![(ImportedMachine { machine, description, users }, notes)])
            };
            let reply = self.send_as(import, &staff(Role::Importer, "import"), action);
            assert!(!matches!(reply, Reply::Refused(_) | Reply::OldDataKey { .. }), "{reply:?}");
        }
        import
    }

    /// Imports accounts of the directory, each with whether it is enabled.
    pub fn import_accounts(&mut self, accounts: &[(Person, bool)]) {
        let account = |&(person, is_enabled): &(Person, bool)| ImportedAccount {
            names: person.names(),
            status: if is_enabled { AccountStatus::ENABLED } else { AccountStatus::DISABLED },
            is_of_directory: true,
            is_renamed: false,
            is_provisional: false,
        };
        self.send(
            &staff(Role::Importer, "import"),
            Action::ImportAccounts(accounts.iter().map(account).collect()),
        );
    }

    /// Sends an officer's command. Returns whether the cluster has accepted it.
    pub fn try_order(&mut self, action: Action) -> bool {
        !matches!(self.send(&staff(Role::Officer, "olga"), action), Reply::Refused(_))
    }

    #[track_caller]
    pub fn order(&mut self, action: Action) {
        let reply = self.send(&staff(Role::Officer, "olga"), action);
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    }

    pub fn add_user(&mut self, machine: &str, user: Person) -> bool {
        self.change(machine, MachineChange::AddUser(user.name()))
    }

    pub fn add_user_with_key(&mut self, machine: &str, user: Person, key: u128) -> bool {
        self.change(machine, MachineChange::AddUserWithKey(user.name(), key_id(key)))
    }

    /// Why the cluster refuses to assign `user` without a key.
    #[track_caller]
    pub fn refusal_to_add(&mut self, machine: &str, user: Person) -> String {
        let change = AccessAction::Change(self.machine(machine), MachineChange::AddUser(user.name()));
        let reply = self.send(&staff(Role::Officer, "olga"), Action::Access(change));
        let Reply::Refused(refusal) = reply else { panic!("{reply:?}") };
        refusal.to_string()
    }

    pub fn undo(&mut self, import: RequestId, keys: &[u128]) {
        let (keys, machines) = (keys.iter().copied().map(key_id).collect(), vec![self.machine(PC)]);
        self.order(Action::Correct(Correction::UndoImport { import, keys, machines }));
    }

    pub fn remove_user(&mut self, machine: &str, user: Person) -> bool {
        self.change(machine, MachineChange::RemoveUser(user.name()))
    }

    fn change(&mut self, machine: &str, change: MachineChange) -> bool {
        self.try_order(Action::Access(AccessAction::Change(self.machine(machine), change)))
    }

    pub fn release(&mut self, user: Person) -> bool {
        self.try_order(Action::Access(AccessAction::ReleasePerson {
            name: user.name(),
            keeps_machines: false,
        }))
    }

    pub fn lose(&mut self, machine: &str) -> bool {
        let machine = self.machine(machine);
        self.try_order(Action::Correct(Correction::Lose { machine, reason: "stolen".to_owned(), at: None }))
    }

    pub fn reactivate(&mut self, machine: &str) -> bool {
        self.try_order(Action::Correct(Correction::Reactivate { machine: self.machine(machine) }))
    }

    pub fn set_policy(&mut self, policy: &str) {
        let replaces = policy::policy_version(&self.replica.state).unwrap();
        self.order(Action::SetPolicy(SetPolicy { policy: policy.to_owned(), replaces }));
    }
}

/// Restores.
impl Cluster {
    pub fn back_up(&self) -> Snapshot {
        Snapshot(self.replica.state.clone(), BackupPoint { index: self.replica.index, at: self.now })
    }

    /// Goes back to `backup`, and returns a disk of the cluster that was lost.
    pub fn restore(&mut self, backup: &Snapshot) -> Snapshot {
        let lost = self.back_up();
        self.replica.state = backup.0.clone();
        let (old, cluster) = (self.keyring(), ClusterId(self.new_id()));
        let keyring = KeyringRecord {
            generation: old.generation + 1,
            current_key_version: old.current_key_version + 1,
            ..old
        };
        let restore = RestoreCluster {
            cluster,
            revoked: Vec::new(),
            backup: backup.1,
            node: node(1, cluster.0.as_u128()),
            keyring,
        };
        let reply =
            self.send(&staff(Role::Node, "1"), Action::Backup(BackupAction::Restore(Box::new(restore))));
        assert_eq!(reply, Reply::Done);
        lost
    }

    /// Brings back the keys and changes on `disk`. If they are handed over, an old node offers them and not an operator.
    pub fn salvage(&mut self, Snapshot(disk, _): &Snapshot, is_handed_over: bool) {
        for key in all_keys(disk) {
            if missing(&self.replica.state, key.id, &key.fingerprint, None).unwrap().is_some() {
                let mut found = salvaged(disk, key).unwrap();
                found.key.machine = self.machine(found.key.machine.as_str());
                found.key.sealed.key_version = self.keyring().current_key_version;
                let action = if is_handed_over { Action::HandedOverKeys } else { Action::Salvage };
                self.order(action(vec![found]));
            }
        }
        let changes = Vec::from_iter(ChangeReader::all(disk).flat_map(Result::unwrap));
        for page in changes.chunks(CHANGES_PER_ENTRY_MAX) {
            self.order(Action::SalvageChanges { changes: page.to_vec(), is_handed_over });
        }
    }

    pub fn resume_ties(&mut self) {
        self.order(Action::Access(AccessAction::ResumeTies));
    }
}

/// Answers.
impl Cluster {
    pub fn key(&self, number: u128) -> Option<KeyRecord> {
        computers::key(&self.replica.state, key_id(number)).unwrap()
    }

    /// Whether self-service shows `key` to the person with the name of `user`, without an approval.
    pub fn gives(&self, user: Person, key: u128) -> bool {
        self.is_granted(&identity(Role::SelfService, &format!("CORP/{}", user.0)), None, key)
    }

    /// Those of the keys 1 to 9 that `user` gets. Self-service and the basic help desk must agree.
    #[track_caller]
    pub fn keys_of(&self, user: Person) -> Vec<u128> {
        let keys = Vec::from_iter((1..10).filter(|key| self.gives(user, *key)));
        let desk = identity(Role::Helpdesk, "desk");
        assert_eq!(
            keys,
            Vec::from_iter((1..10).filter(|key| self.is_granted(&desk, Some(&user.name()), *key)))
        );
        keys
    }

    pub fn is_granted(&self, by: &Identity, user: Option<&UserName>, key: u128) -> bool {
        let (state, none) = (&self.replica.state, RevealTally::none(None));
        let grounds = RevealGrounds {
            policy: &policy::policy(state).unwrap(),
            members: Default::default(),
            person: none.clone(),
            cluster: none,
            always_approve: false,
        };
        let asked = RevealRequest {
            by,
            key_id: key_id(key),
            user,
            reason: "lost PIN",
            at: self.now,
            is_escalated: false,
        };
        matches!(judge(state, &grounds, &asked).unwrap().0, Disclosure::Granted(_))
    }

    /// Those of `people` who get each of the stored `keys`. It is much faster than asking for each pair.
    pub fn recipients(
        &self,
        people: &[Person],
        keys: impl Iterator<Item = u128>,
    ) -> Vec<(u128, Vec<Person>)> {
        let (state, mut computers) = (&self.replica.state, BTreeMap::new());
        let accounts =
            Vec::from_iter(people.iter().map(|user| (*user, Account::named(state, &user.name()).unwrap())));
        let recipients = |number: u128| {
            let key = self.key(number)?;
            let read = || computers::access(state, &key.machine).unwrap();
            let access = computers.entry(key.machine.clone()).or_insert_with(read).as_ref()?;
            let tied = accounts.iter().filter(|(user, account)| {
                access.reason(state, account, &key, self.now).unwrap().gives_key()
                    && self.gives(*user, number)
            });
            Some((number, tied.map(|(user, _)| *user).collect()))
        };
        keys.filter_map(recipients).collect()
    }

    /// The assignments of the computer of `key`, one a line, with times as days ago.
    pub fn describe_users(&self, key: u128) -> String {
        let access = computers::access(self.state(), &self.key(key).unwrap().machine).unwrap().unwrap();
        let ago = |at: Timestamp| self.now.0.saturating_sub(at.0) / DAY_MS;
        let line = |own: &Assignment| {
            let ties =
                Vec::from_iter(own.ties.iter().map(|tie| (tie.key.0.as_u128(), tie.end.map(|end| end.1))));
            let (source, object) = (own.source.kind(), own.source.object().map(|id| id.as_u128()));
            let (times, end) = ([own.first, own.last].map(ago), own.end.map(|(at, cause)| (ago(at), cause)));
            format!(
                "{} by {source} {object:?} {times:?}: {ties:?}, rests: {}, {end:?}\n",
                own.user, own.is_resting
            )
        };
        access.assignments.iter().map(line).collect()
    }

    pub fn why(&self, user: Person, key: u128) -> Reason {
        reason_for(&self.replica.state, &self.key(key).unwrap(), &user.name(), self.now).unwrap()
    }
}

pub const PC: &str = "pc-1.corp.example";
pub const NOTHING: [u128; 0] = [];

/// Ada has worked on [`PC`] for five days. Its key is 1.
pub fn adas_pc() -> (Cluster, Pc) {
    let mut cluster = Cluster::new();
    let pc = cluster.install(PC, 1);
    cluster.work(&pc, ADA, 5);
    assert_eq!(cluster.keys_of(ADA), [1]);
    (cluster, pc)
}

/// An import has named Ada together with key 1 of [`PC`].
pub fn adas_imported_pc() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.import([Row::key(PC, 1).user(ADA)]);
    assert_eq!(cluster.keys_of(ADA), [1]);
    cluster
}

/// The technician signs in to `count` other computers, whose keys are numbered from 100.
pub fn visit_computers(cluster: &mut Cluster, count: usize) {
    for (name, key) in ["lab-1", "lab-2", "lab-3", "lab-4", "lab-5"].into_iter().zip(100..).take(count) {
        cluster.report(&Pc::new(name, key, Enrolment::ByHand), Some(TECH));
    }
}
