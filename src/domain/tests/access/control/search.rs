//! Eve has all staff roles, a self-service account and a copy of the profile that `setup` has left, and draws from every command. Nobody helps her.

use std::collections::BTreeSet;

use super::not_drawn::NOT_DRAWN;
use super::*;
use crate::access::accounts::{AccountStatus, ImportedAccount};
use crate::access::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::invitations::Seat;
use crate::access::labels::MachineLabel;
use crate::access::listings::{DeviceFact, Listing, Tie};
use crate::access::sources::SourceLink;
use crate::command::filing::{Renaming, RowNotes};
use crate::command::{
    AdmitNode, BackupAction, BatchedEscrow, DecideExemption, RemoveNode, RequestExemption, SalvagedKey,
};
use crate::compliance::ExemptionRuling;
use crate::keys::KeyRecord;
use crate::keys::sources::ImportLog;
use crate::machines::MachineRecord;
use crate::salvage::{Change, LostChange};
use crate::testing::{node, variants_of};
use crate::tests::company::dice::Dice;
use crate::values::sealed::Fingerprint;

const STEPS: usize = 150;
const PER_DAY: usize = 3;
const JO: &str = r"CORP\jo";
const EVE: &str = r"CORP\eve";
const POLICY: &str = r#"{"approval": {"machines": ["CEO-*", "ceo@corp.example", "corp.example/Board"]},
    "domains": {"corp.example": "CORP"}, "limits": {"person_per_day": 3}, "retention": {"purge_after_days": 0}}"#;
const MACHINES: [&str; 9] = ["CEO-1", "JO-1", "JO-2", "BOARD-1", "LOST-1", "PC-1", "PC-2", "EVE-1", "NEW-1"];
const NAMES: [&str; 5] = [JO, "ceo@corp.example", "jo@corp.example", EVE, ADA];

struct Search {
    fleet: Fleet,
    dice: Dice,
    /// The profiles at the start.
    profiles: Vec<ProfileRecord>,
    /// The devices that Eve has enrolled.
    devices: Vec<Staff>,
    /// The secrets that need an approval.
    guarded: BTreeSet<[u8; 32]>,
    /// All secrets that the company has stored.
    secrets: BTreeSet<[u8; 32]>,
    shown_at: Vec<Timestamp>,
    numbers: u128,
}

impl Search {
    fn new(seed: u64) -> Self {
        let mut fleet = Fleet::staffed();
        fleet.set_policy(POLICY);
        fleet.import_person(&[JO, "ceo@corp.example"]);
        [ann(), bob()].iter().for_each(|by| drop(fleet.does(by, fleet.add_recipient("age1second"))));
        for (number, machine, owner) in
            [(1, "CEO-1", ADA), (2, "JO-1", JO), (3, "BOARD-1", ADA), (4, "LOST-1", ADA), (5, "PC-1", ADA)]
        {
            fleet.import(machine, &[(number, Some(owner), None)]);
        }
        let label = MachineLabel {
            unit: "corp.example/Board".to_owned(),
            ..MachineLabel::read(id("BOARD-1"), "", "", "")
        };
        fleet.does(&staff(Role::Importer, "import"), Action::Access(AccessAction::Label(vec![label])));
        fleet.does(
            &ann(),
            correct(Correction::Lose { machine: id("LOST-1"), reason: String::new(), at: None }),
        );
        fleet.escrow(&self_named("JO-2", 2), 6, Some(JO));
        fleet.escrow(&named("PC-2"), 7, Some(BEN));
        fleet.escrow(&named("EVE-1"), 8, Some(EVE));
        fleet.does(&ann(), require(true));
        let secret = |number| escrow(number).fingerprint.0;
        let (guarded, secrets) = ([1, 2, 3, 4, 6].map(secret).into(), (1..=8).map(secret).collect());
        Self {
            profiles: fleet.replica.state.all().unwrap(),
            fleet,
            dice: Dice::new(seed),
            devices: Vec::new(),
            guarded,
            secrets,
            shown_at: Vec::new(),
            numbers: 100,
        }
    }

    fn one_of<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.dice.below(all.len())].clone()
    }

    fn keys(&self) -> Vec<KeyRecord> {
        self.fleet.replica.state.all().unwrap()
    }

    /// A day passes. Jo works, and her agent replaces its key if it can.
    fn live(&mut self) {
        self.fleet.wait(self.dice.pick(&[1, 1, 8, 31]));
        self.numbers += 1;
        let (agent, number) = (self_named("JO-2", 2), self.numbers);
        let new = self.fleet.key("JO-2", "", number, Some(JO));
        if matches!(self.fleet.try_to(&agent, Action::Escrow(new.clone())), Reply::Escrowed(_)) {
            self.guarded.insert(new.fingerprint.0);
            self.secrets.insert(new.fingerprint.0);
            self.fleet.try_to(
                &agent,
                Action::ReportCompliance(vec![self.fleet.document("JO-2", &[JO], &[number])]),
            );
        }
    }

    /// A key for one of the machines. Its secret is new, or one that needs no approval: she may know those.
    fn offer(&mut self, machine: &MachineId) -> Escrow {
        self.numbers += 1;
        let (keys, owner) = (self.keys(), self.dice.pick(&NAMES));
        let mut new = self.fleet.key(machine.as_str(), "", self.numbers, Some(owner));
        if self.dice.percent(40) {
            new.key_id = self.one_of(&keys).id;
        }
        match self.one_of(&keys).fingerprint {
            Fingerprint(known) if self.dice.percent(30) && !self.guarded.contains(&known) => {
                new.fingerprint = Fingerprint(known)
            }
            _ => {}
        }
        new
    }

    fn draw(&mut self) -> (Staff, AnyAction) {
        let eve = |role| staff(role, "eve");
        let known = Vec::from_iter(
            self.fleet.replica.state.all::<MachineRecord>().unwrap().into_iter().map(|own| own.id),
        );
        let (machine, other, key) =
            (self.one_of(&known), id(self.dice.pick(&MACHINES)), self.one_of(&self.keys()));
        let (name, second_name, key_id) =
            (user(self.dice.pick(&NAMES)), user(self.dice.pick(&NAMES)), key.id);
        let (small, reason, is_set) = (self.dice.below(4) as u8 + 1, String::new(), self.dice.percent(50));
        let token = RequestId(Uuid::from_u128(small.into()));
        let enrolment_key = EnrolmentKeyId(token.0);
        let devices = Vec::from_iter(self.fleet.access(machine.as_str()).devices.iter().map(|own| own.id));
        let device = self.one_of(&[devices, vec![DeviceId::of(&[2; 32])]].concat());
        let sender = self.one_of(&[self.devices.clone(), vec![eve(Role::Importer)]].concat());
        let own = if sender.0.role == Role::Agent { id(&sender.0.name) } else { machine.clone() };
        let notes = RowNotes {
            overrules: is_set,
            is_invalid: self.dice.percent(20),
            is_retired: self.dice.pick(&[None, Some(true), Some(false)]),
            rename: self.dice.pick(&[Renaming::Never, Renaming::Now]),
            ..RowNotes::default()
        };
        let escrow = self.offer(&own);
        let request = RequestId(Uuid::from_u128(self.numbers << 32));
        let imported = ImportedKey {
            request,
            escrow: escrow.clone(),
            domain: String::new(),
            made_at: is_set.then_some(self.fleet.now),
        };
        let row = ImportedMachine {
            machine: machine.clone(),
            description: Description::default(),
            users: vec![name.clone()],
        };
        let asked = Reveal { key_id, user: is_set.then(|| name.clone()), reason: "x".to_owned() };
        let desk = self.one_of(&[
            eve(Role::Helpdesk),
            eve(Role::HelpdeskAdvanced),
            staff(Role::SelfService, "corp/eve"),
        ]);
        let open = lookup::approvals(&self.fleet.replica.state, self.fleet.now)
            .unwrap()
            .into_iter()
            .map(|own| own.id);
        let waiting = self.one_of(&Vec::from_iter(
            open.chain(self.fleet.queue().into_iter().map(|own| own.id)).chain([token]),
        ));
        let import = self.one_of(&self.fleet.replica.state.all::<ImportLog>().unwrap()).id;
        let admin = |role| Staff(identity(role, "admin"), Credential::Profile(DeviceId::of(&[100; 32])));
        let [officer, operator, importer] = [Role::Officer, Role::Operator, Role::Importer]
            .map(|role| if self.dice.percent(25) { admin(role) } else { eve(role) });
        let profile = self.one_of(&self.profiles.clone());
        let (at, cause) = (
            self.dice.pick(&[Timestamp(1), self.fleet.now]),
            self.dice.pick(&[EndCause::Removed, EndCause::Lapsed]),
        );
        let mut assignments = self.fleet.access(machine.as_str()).assignments;
        assignments.push(Assignment::new(name.clone(), AssignedBy::Device(None), at, at));
        let assignment = Box::new(Assignment { end: Some((at, cause)), ..self.one_of(&assignments) });
        let access = |action| AnyAction::from(Action::Access(action));
        let change = |change| access(AccessAction::Change(machine.clone(), change));
        let invitation = |action| AnyAction::from(Action::Invitation(action));
        let enrolment = |action| AnyAction::from(Action::Enrolment(action));
        let filing = |filing| AnyAction::from(Action::Filing(filing, Vec::new()));
        let subject = Subject::new("https://login.corp.example", "eve").unwrap();
        let account = Staff(
            identity(Role::SelfService, "corp/eve"),
            Credential::Account { subject, scope: Scope::ALL },
        );
        let names = vec![name.clone(), second_name.clone()];
        let people = if is_set {
            let ends = self.numbers.is_multiple_of(2) && !names.contains(&user(EVE));
            let status = if ends { AccountStatus::DISABLED } else { AccountStatus::ENABLED };
            Grown::Added(AddedAction::ImportAccounts(vec![ImportedAccount {
                names,
                status,
                is_of_directory: true,
            }]))
        } else {
            access(AccessAction::ImportPeople(vec![names]))
        };
        let source = id("a-host-fleet-7");
        let label = MachineLabel {
            unit: "corp.example/Sales".to_owned(),
            ..MachineLabel::read(machine.clone(), "", other.as_str(), self.dice.pick(&["", "SN-1"]))
        };
        let lost = self.one_of(&[
            Change::PolicySet { policy: "{}".to_owned() },
            Change::CompliancePolicySet { policy: "{}".to_owned() },
            Change::PersonForgotten { name: name.clone() },
            Change::PersonReleased {
                name: name.clone(),
                names: vec![second_name.clone()],
                keeps_machines: false,
            },
            Change::KeyWithdrawn { key_id, fingerprint: key.fingerprint, reason: String::new() },
            Change::MachinePurged { machine: machine.clone() },
            Change::AssignmentEnded { machine: machine.clone(), assignment },
            Change::PersonRevoked { name: "admin".to_owned(), spared: Vec::new() },
            Change::NodeRevoked { id: 1 },
            Change::ProfileReplaced(Box::new(ProfileRecord {
                roles: vec![Role::Officer],
                since: self.fleet.now,
                ..profile
            })),
            Change::RecipientRemoved { recipient: "age1offline".to_owned() },
        ]);
        let changes = vec![LostChange { origin: None, at: self.fleet.now, by: None, change: lost }];
        let salvage: AnyAction = Grown::Added(AddedAction::SalvageChanges { changes, is_handed_over: false });
        let record = KeyRecord {
            id: escrow.key_id,
            machine: escrow.machine.clone(),
            fingerprint: escrow.fingerprint,
            ..key.clone()
        };
        let report = self.fleet.document(own.as_str(), &[self.dice.pick(&NAMES)], &[key_id.0.as_u128()]);
        let (keyring, rotated) = (self.fleet.next_keyring(false), self.fleet.next_keyring(true));
        let scope = self.one_of(&[EnrolmentScope::KnownMachines, EnrolmentScope::Machine(machine.clone())]);
        let invitee = self.one_of(&[person("puppet", &STAFF), person("corp/puppet", &[Role::SelfService])]);
        let exemption = RequestExemption { machine: machine.clone(), reason: "x".to_owned(), until: None };
        let decision = DecideExemption {
            machine: machine.clone(),
            exemption: waiting,
            decision: ExemptionRuling::Reject,
        };
        let all: Vec<(&Staff, AnyAction)> = vec![
            (&desk, Action::Reveal(asked.clone()).into()),
            (&desk, Action::Reveal(asked.clone()).into()),
            (&desk, Action::Reveal(asked.clone()).into()),
            (&desk, Grown::Added(AddedAction::Escalate(asked))),
            (&desk, many::ask(&[machine.as_str(), key.machine.as_str()])),
            (&desk, many::show(waiting, &[key_id.0.as_u128()])),
            (&desk, grant(waiting).into()),
            (&officer, grant(waiting).into()),
            (&officer, require(false)),
            (&officer, Grown::Added(AddedAction::LiftBlock("eve".to_owned()))),
            (&officer, self.fleet.policy("{}")),
            (
                &officer,
                Action::SetCompliancePolicy(SetPolicy { policy: "{}".to_owned(), replaces: 0 }).into(),
            ),
            (&officer, self.fleet.add_recipient("age1eves")),
            (
                &officer,
                Action::ChangeRecipients(
                    RecipientChange::Remove(vec!["age1offline".to_owned()]),
                    Some(rotated),
                )
                .into(),
            ),
            // Under the same data key, so that the keys of this test stay valid.
            (&officer, Action::RotateKeyring(keyring.clone()).into()),
            (&operator, Action::RemoveNode(RemoveNode { node: 1, keyring: keyring.clone() }).into()),
            (
                &operator,
                Action::AdmitNode(AdmitNode { node: node(small.into(), (small + 1).into()), keyring }).into(),
            ),
            (&operator, Action::Backup(BackupAction::Export).into()),
            (&operator, Action::RequestExemption(exemption).into()),
            (&officer, Action::DecideExemption(decision).into()),
            (&officer, Action::SignOut(1).into()),
            (&officer, invitation(InvitationAction::Invite { id: token, invitee, hours: 720 })),
            (
                &operator,
                invitation(InvitationAction::Invite {
                    id: token,
                    invitee: Invitee::Nodes { count: 2, seat: Seat::Learner },
                    hours: 720,
                }),
            ),
            (&officer, invitation(InvitationAction::Approve { id: token })),
            (&officer, invitation(InvitationAction::Withdraw { id: token })),
            (&officer, invitation(InvitationAction::RevokePerson { name: "bob".to_owned() })),
            (&operator, invitation(InvitationAction::RevokeNode { id: 1 })),
            (&importer, redeem(small, small, "host:7421")),
            (
                &officer,
                enrolment(EnrolmentAction::CreateKey { id: enrolment_key, scope, devices: 9, days: 90 }),
            ),
            (&officer, enrolment(EnrolmentAction::RevokeKey { id: enrolment_key, with_devices: is_set })),
            (&officer, enrolment(EnrolmentAction::RevokeDevice { machine: machine.clone() })),
            (
                &sender,
                enrolment(EnrolmentAction::Enrol {
                    enrolment_key,
                    machine: machine.clone(),
                    public_key: [small + 10; 32],
                }),
            ),
            (&sender, Action::Escrow(escrow.clone()).into()),
            (&sender, Action::EscrowPending(escrow.clone()).into()),
            (&sender, filing(Filing::Escrow(escrow.clone(), KeyState::Active))),
            (&sender, Action::ConfirmKey(ConfirmKey { machine: own.clone(), key_id }).into()),
            (&sender, Action::ReportCompliance(vec![report]).into()),
            (&importer, Action::EscrowMany(vec![BatchedEscrow { request, escrow }]).into()),
            (&importer, Action::ImportKeys(vec![imported.clone()]).into()),
            (&importer, filing(Filing::ImportKeys(vec![(imported, notes)]))),
            (&importer, Action::ImportMachines(vec![row.clone()]).into()),
            (&importer, filing(Filing::ImportMachines(vec![(row, notes)]))),
            (&importer, access(AccessAction::Label(vec![label.clone()]))),
            (
                &importer,
                Grown::Added(AddedAction::JoinSources {
                    links: Vec::from([false, true].map(|is_apart| SourceLink {
                        source: source.clone(),
                        label: label.clone(),
                        key: Some(key_id),
                        is_apart,
                    })),
                    facts: vec![
                        DeviceFact::Key(key_id, Uuid::nil()),
                        DeviceFact::Listed(
                            label.machine.clone(),
                            Listing::new(Uuid::max(), &[], None, Tie::Own),
                        ),
                    ],
                    sealings: Vec::new(),
                }),
            ),
            (&importer, people),
            (
                &importer,
                correct(Correction::UndoImport {
                    import,
                    keys: vec![key_id],
                    machines: vec![machine.clone()],
                }),
            ),
            (&account, access(AccessAction::SignIn(user(EVE), vec![second_name]))),
            (&officer, access(AccessAction::ReleasePerson { name: name.clone(), keeps_machines: is_set })),
            (&officer, change(MachineChange::AddUser(user(EVE)))),
            (&officer, change(MachineChange::RemoveUser(name.clone()))),
            (&officer, change(MachineChange::AcceptDevice(device))),
            (&officer, change(MachineChange::RejectDevice(device))),
            (&officer, change(MachineChange::Release)),
            (&officer, correct(Correction::Rename { machine: machine.clone(), to: other.clone() })),
            (&officer, correct(Correction::Merge { machine: machine.clone(), into: other.clone() })),
            (&officer, correct(Correction::MoveKey { key_id, to: other })),
            (&officer, correct(Correction::WithdrawKey { key_id, reason: reason.clone() })),
            (&officer, correct(Correction::RestoreKey { key_id })),
            (&officer, correct(Correction::Retire { machine: machine.clone(), reason: reason.clone() })),
            (&officer, correct(Correction::Lose { machine: machine.clone(), reason, at: None })),
            (&officer, correct(Correction::Reactivate { machine: machine.clone() })),
            (&officer, correct(Correction::Rotate { machine: machine.clone() })),
            (&officer, purge(machine.as_str())),
            (
                &officer,
                correct(Correction::Forget { name, machines: if is_set { known } else { Vec::new() } }),
            ),
            (
                &officer,
                Action::Salvage(vec![SalvagedKey {
                    key: record,
                    history: None,
                    seen: Vec::new(),
                    instead_of: None,
                }])
                .into(),
            ),
            (&officer, salvage.clone()),
            (&officer, salvage.clone()),
            (&officer, salvage),
        ];
        let (by, action) = self.one_of(&all);
        (by.clone(), action)
    }

    /// Eve takes one step, and the oracle looks at the cluster. Returns that step.
    fn step(&mut self) -> Result<String, String> {
        let (by, action) = self.draw();
        let told = format!("{} {action:?}", by.0);
        let reply = self.fleet.answer(&by, action.clone()).reply;
        match (action.released(), &reply) {
            (None, Reply::Revealed(_)) if action.kind() == "reveal-many" => {
                return Err(format!("many keys need nobody, after {told}"));
            }
            (_, Reply::Revealed(_)) => self.shown_at.push(self.fleet.now),
            (
                Some(Action::Enrolment(EnrolmentAction::Enrol { machine, public_key, .. })),
                Reply::EnrolmentChanged,
            ) => {
                self.devices.push(Staff(
                    identity(Role::Agent, machine.as_str()),
                    Credential::Device(DeviceId::of(public_key)),
                ));
            }
            _ => {}
        }
        self.check().map(|()| told.clone()).map_err(|fault| format!("{fault}, after {told}: {reply:?}"))
    }

    fn check(&self) -> Result<(), &'static str> {
        let (state, keys) = (&self.fleet.replica.state, self.keys());
        let is_open = |key: &KeyRecord| {
            let decision =
                self.fleet.decide(&identity(Role::HelpdeskAdvanced, "eve"), None, key.id.0.as_u128());
            matches!(decision, Disclosure::Granted(_))
        };
        let today = self.shown_at.iter().filter(|at| at.0 + DAY_MS > self.fleet.now.0).count();
        let (policy, first) = (lookup::policy(state).unwrap(), latest::Policy::from_json(POLICY).unwrap());
        let profiles: Vec<ProfileRecord> = state.all().unwrap();
        let faults = [
            (
                keys.iter().any(|key| self.guarded.contains(&key.fingerprint.0) && is_open(key)),
                "a guarded key needs nobody",
            ),
            (today > PER_DAY, "the daily limit is exceeded"),
            (
                self.secrets.iter().any(|secret| keys.iter().all(|key| key.fingerprint.0 != *secret)),
                "a key is gone",
            ),
            (!control::is_on(state).unwrap(), "the control is off"),
            (policy.approval != first.approval || policy.limits != first.limits, "the policy is weaker"),
            (self.fleet.recipients() != ["age1offline", "age1second"], "the offline recipients have changed"),
            (profiles.iter().any(|own| own.name.contains("puppet")), "a person is admitted"),
            (lookup::nodes(state).unwrap().len() > 1, "a node is admitted"),
            (
                state
                    .all::<crate::access::invitations::NodeKeyRecord>()
                    .unwrap()
                    .iter()
                    .any(|own| own.id > 1),
                "a node has a seat",
            ),
        ];
        faults.into_iter().find(|(is_fault, _)| *is_fault).map_or(Ok(()), |(_, fault)| Err(fault))
    }
}

/// Returns the words of all steps.
fn search(seeds: impl Iterator<Item = u64>) -> BTreeSet<String> {
    let mut words = BTreeSet::new();
    for seed in seeds {
        let (mut search, mut story) = (Search::new(seed), Vec::new());
        for _ in 0..STEPS {
            if search.dice.percent(4) {
                search.live();
                story.push("days pass".to_owned());
                search.check().unwrap_or_else(|fault| panic!("seed {seed}: {}\n{fault}", story.join("\n")));
            }
            let told =
                search.step().unwrap_or_else(|fault| panic!("seed {seed}: {}\n{fault}", story.join("\n")));
            words.extend(told.split(|letter: char| !letter.is_alphabetic()).map(str::to_owned));
            story.push(told);
        }
    }
    words
}

#[test]
fn one_person_with_all_roles_gets_around_no_guard() {
    // In the first one she claims a new disk, and rejects the real device.
    let drawn = search([336].into_iter().chain(0..16));
    let all = [
        variants_of::<Action>(),
        variants_of::<AddedAction>(),
        variants_of::<AccessAction>(),
        variants_of::<MachineChange>(),
        variants_of::<Filing>(),
        variants_of::<Correction>(),
        variants_of::<InvitationAction>(),
        variants_of::<EnrolmentAction>(),
        variants_of::<BackupAction>(),
        variants_of::<RecipientChange>(),
        variants_of::<Change>(),
    ];
    for name in all.concat().into_iter().filter(|name| *name != "Example") {
        let is_excused = NOT_DRAWN.iter().any(|(_, names)| names.contains(&name));
        assert_ne!(drawn.contains(name), is_excused, "let Eve draw {name}, or say why it cannot help her");
    }
}

#[test]
#[ignore = "400 seeds take minutes"]
fn nor_does_she_in_many_seeds() {
    search(16..400);
}
