//! The commands that Eve draws from.

use strongroom_domain::approvals;
use strongroom_domain::callers::invitee::Seat;
use strongroom_domain::callers::reason::EndCause;
use strongroom_domain::cluster::members::{AdmitNode, RemoveNode};
use strongroom_domain::compliance::exemptions::{DecideExemption, RequestExemption};
use strongroom_domain::computers::exemption::ExemptionRuling;

use strongroom_domain::import_log::ImportLog;
use strongroom_domain::imports::sources::SourceLink;
use strongroom_domain::people::accounts::{AccountStatus, ImportedAccount};
use strongroom_domain::salvage::LostChange;
use strongroom_domain::salvage::keys::SalvagedKey;
use strongroom_domain::testing::plain;
use strongroom_domain::ties::assignments::{AssignedBy, Assignment};
use strongroom_values::deposit::{Renaming, RowNotes};

use super::*;

impl Search {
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

    pub(super) fn draw(&mut self) -> (Staff, Action) {
        let eve = |role| staff(role, "eve");
        let known =
            Vec::from_iter(self.fleet.replica.state.all::<Computer>().unwrap().into_iter().map(|own| own.id));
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
        let open = approvals::open_reveals(&self.fleet.replica.state, self.fleet.now)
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
        assignments.push(Assignment::new(name.clone(), AssignedBy::Device(None), at));
        let assignment = Box::new(Assignment { end: Some((at, cause)), ..self.one_of(&assignments) });
        let access = |action| Action::Access(action);
        let change = |change| access(AccessAction::Change(machine.clone(), change));
        let invitation = |action| Action::Invitation(action);
        let enrolment = |action| Action::Enrolment(action);
        let subject = Subject::new("https://login.corp.example", "eve").unwrap();
        let account = Staff(
            identity(Role::SelfService, "corp/eve"),
            Credential::Account { subject, scope: Scope::ALL },
        );
        let names = vec![name.clone(), second_name.clone()];
        let people = if is_set {
            let ends = self.numbers.is_multiple_of(2) && !names.contains(&user(EVE));
            let status = if ends { AccountStatus::DISABLED } else { AccountStatus::ENABLED };
            Action::ImportAccounts(vec![ImportedAccount {
                names,
                status,
                is_of_directory: true,
                is_renamed: false,
                is_provisional: false,
            }])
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
            Change::MachinePurged { machine: machine.clone(), keys: Vec::new() },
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
        let changes =
            vec![LostChange { origin: None, at: self.fleet.now, by: None, change: lost, first_seen: None }];
        let salvage: Action = Action::SalvageChanges { changes, is_handed_over: false };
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
        let all: Vec<(&Staff, Action)> = vec![
            (&desk, Action::Reveal(asked.clone())),
            (&desk, Action::Reveal(asked.clone())),
            (&desk, Action::Reveal(asked.clone())),
            (&desk, Action::Escalate(asked)),
            (&desk, many::ask(&[machine.as_str(), key.machine.as_str()])),
            (&desk, many::show(waiting, &[key_id.0.as_u128()])),
            (&desk, grant(waiting)),
            (&officer, grant(waiting)),
            (&officer, require(false)),
            (&officer, Action::LiftBlock("eve".to_owned())),
            (&officer, self.fleet.policy("{}")),
            (&officer, Action::SetCompliancePolicy(SetPolicy { policy: "{}".to_owned(), replaces: 0 })),
            (&officer, self.fleet.add_recipient("age1eves")),
            (
                &officer,
                Action::ChangeRecipients(
                    RecipientChange::Remove(vec!["age1offline".to_owned()]),
                    Some(rotated),
                ),
            ),
            // Under the same data key, so that the keys of this test stay valid.
            (&officer, Action::RotateKeyring(keyring.clone())),
            (
                &operator,
                Action::RemoveNode(RemoveNode {
                    node: 1,
                    keyring: keyring.clone(),
                    journal_missing_since: None,
                }),
            ),
            (
                &operator,
                Action::AdmitNode(AdmitNode { node: node(small.into(), (small + 1).into()), keyring }),
            ),
            (&operator, Action::Backup(BackupAction::Export)),
            (&operator, Action::RequestExemption(exemption)),
            (&officer, Action::DecideExemption(decision)),
            (&officer, Action::SignOut(1)),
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
            (&sender, Action::Escrow(escrow.clone())),
            (&sender, Action::EscrowPending(escrow)),
            (&sender, Action::ConfirmKey(ConfirmKey { machine: own.clone(), key_id })),
            (&sender, Action::ReportCompliance(vec![report])),
            (&importer, Action::ImportKeys(plain([imported.clone()]))),
            (&importer, Action::ImportKeys(vec![(imported, notes)])),
            (&importer, Action::ImportMachines(plain([row.clone()]))),
            (&importer, Action::ImportMachines(vec![(row, notes)])),
            (&importer, access(AccessAction::Label(vec![label.clone()]))),
            (
                &importer,
                Action::JoinSources {
                    links: vec![SourceLink {
                        source: source.clone(),
                        label: label.clone(),
                        key: Some(key_id),
                    }],
                },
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
            (&officer, change(MachineChange::AddUserWithKey(user(EVE), key_id))),
            (&officer, change(MachineChange::RemoveUser(name.clone()))),
            (&officer, change(MachineChange::AcceptDevice(device))),
            (&officer, change(MachineChange::RejectDevice(device))),
            (&officer, change(MachineChange::Release)),
            (&officer, access(AccessAction::ResumeTies)),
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
                }]),
            ),
            (&officer, salvage.clone()),
            (&officer, salvage.clone()),
            (&officer, salvage),
        ];
        let (by, action) = self.one_of(&all);
        (by.clone(), action)
    }
}
