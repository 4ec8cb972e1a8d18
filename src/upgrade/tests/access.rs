//! Golden vectors of assignments, devices and people.

use strongroom_domain::access::commands::MachineChange;
use strongroom_domain::callers::reason::EndCause;
use strongroom_domain::callers::source::Subject;
use strongroom_domain::computers::devices::system_volume::SystemVolume;
use strongroom_domain::computers::devices::{KnownDevice, TrustLevel};
use strongroom_domain::computers::life::{Loss, MachineLife, RetiredBy, Retirement};
use strongroom_domain::computers::names::labels::MachineLabel;
use strongroom_domain::computers::{Access, ComputerEvent};
use strongroom_domain::dispatch::AccessAction;
use strongroom_domain::import_log::ImportOutcome;
use strongroom_domain::people::person::{Binding, NameSource, PersonName};
use strongroom_domain::people::{Person, PersonEvent};
use strongroom_domain::reveals::decide::RepeatLimit;
use strongroom_domain::ties::TieEvent;
use strongroom_domain::ties::assignments::{AssignedBy, Assignment, Assignments, Imports};
use strongroom_values::ids::{DeviceId, PersonId, UserName};
use strongroom_values::words::TpmState;

use super::OldReply;
use super::*;

/// The variants and tables that have their vectors here.
#[rustfmt::skip]
pub(super) const PINNED: [&str; 13] = [
    "Access", "Person", "PersonIndex", "AccessChanged", "PeopleImported", "Unfinished", "Repeatable",
    "UserAdded", "UserRemoved", "DeviceSettled", "MachineReleased", "PersonBound", "PersonReleased",
];
const DEVICE: DeviceId = DeviceId(Uuid::from_u128(0x25));

fn user() -> UserName {
    r"CORP\d01".parse().unwrap()
}

#[test]
fn commands_and_their_replies_keep_decoding() {
    let changes = [
        MachineChange::AddUser(user()),
        MachineChange::RemoveUser(user()),
        MachineChange::AcceptDevice(DEVICE),
        MachineChange::RejectDevice(DEVICE),
        MachineChange::Release,
    ];
    let others = [
        AccessAction::Label(vec![MachineLabel {
            tpm: TpmState::Ready,
            ..MachineLabel::read(machine(), "CORP", "Desk", "S1")
        }]),
        AccessAction::SignIn(user(), vec![user()]),
        AccessAction::ImportPeople(vec![vec![user()]]),
        AccessAction::ReleasePerson { name: user(), keeps_machines: true },
    ];
    let actions = changes.into_iter().map(|change| AccessAction::Change(machine(), change)).chain(others);
    check("access actions", &actions.map(Action::Access).collect::<Vec<_>>());
    let shown = Revealed { key_id: key_id(), audit_sequence: 13, at: Timestamp(9), position: position() };
    let limit =
        RepeatLimit { shown_at: Timestamp(8), approved_until: Some(Timestamp(10)), policy_version: 3 };
    let imported = OldReply::PeopleImported(vec![ImportOutcome::Noted]);
    let replies =
        vec![OldReply::AccessChanged, imported, OldReply::Unfinished, OldReply::Repeatable(shown, limit)];
    check("access replies", &replies);
}

#[test]
fn rows_keep_decoding() {
    let run = RequestId(Uuid::from_u128(0x11));
    let import = AssignedBy::Import { imports: Imports(vec![run]), object: None };
    let sources = [AssignedBy::Device(Some(DEVICE)), import, AssignedBy::Officer(asked_by())];
    let assignment = |(cause, source): (EndCause, &AssignedBy)| Assignment {
        last: Timestamp(if source.is_import() { 3 } else { 2 }),
        end: Some((Timestamp(4), cause)),
        ..Assignment::new(user(), source.clone(), Timestamp(3))
    };
    let (proved, first_seen) = (vec![key_id()], Timestamp(5));
    let device =
        KnownDevice { id: DEVICE, identity: asked_by(), standing: TrustLevel::Proved, first_seen, proved };
    let access = Access {
        absorbing: None,
        machine: machine(),
        assignments: Assignments(
            EndCause::ALL.into_iter().take(8).zip(sources.iter().cycle()).map(assignment).collect(),
        ),
        devices: vec![device],
        withheld: vec![key_id()],
        reporter: Some((Some(DEVICE), Timestamp(6))),
        system_volume: Some(SystemVolume { volume: escrow().volume, keys: vec![key_id()], is_checked: true }),
        object_keys: Vec::new(),
        objects: Vec::new(),
        closed_keys: vec![key_id()],
        names: vec!["Desk".to_owned()],
        claimed_names: vec!["Other".to_owned()],
        serial: MachineId::of_serial("S1"),
        former_ids: vec![machine()],
        imports: Imports(vec![run]),
        confirmed: vec![key_id()],
        shared: vec![key_id()],
        used_again: vec![(key_id(), Timestamp(12))],
        life: MachineLife {
            retirements: RetiredBy::ALL
                .map(|cause| Retirement {
                    since: Timestamp(13),
                    until: Some(Timestamp(14)),
                    cause,
                    reason: "sold".to_owned(),
                })
                .into(),
            loss: Some(Loss {
                at: Timestamp(15),
                reason: "train".to_owned(),
                last_report: Some((Timestamp(16), true)),
            }),
            is_retired_in_source: true,
            purge_request: Some((asked_by(), Timestamp(17))),
            last_key_at: Timestamp(18),
        },
        tpm: TpmState::Ready,
        unit: "corp/Berlin".to_owned(),
        former_units: vec!["corp/Board".to_owned()],
        ..Access::none(machine())
    };
    let old = super::levels::RawRows::default().with(5, &[1], "row machine").with(38, &[1], "row access");
    let [computer] = &old.loaded().all::<Computer>()[..] else { panic!() };
    assert_eq!((&computer.access, computer.earlier_namesakes), (&access, 2));
    check("access standings", &TrustLevel::ALL);
    let subject = Subject::new("https://login.corp.example", "1").unwrap();
    let person = Person {
        id: PersonId(Uuid::from_u128(0x26)),
        binding: Some(Binding { subject, name: user(), at: Timestamp(1) }),
        names: NameSource::ALL
            .map(|source| PersonName { name: user(), source, until: Some(Timestamp(2)) })
            .into(),
    };
    check("row person", &person);
    check("access person index", &person.index());
}

#[test]
fn audit_events_keep_decoding() {
    let events = vec![
        AuditEvent::Ties(TieEvent::UserAdded { machine: machine(), user: user(), key_id: None }),
        AuditEvent::Ties(TieEvent::UserRemoved {
            machine: machine(),
            user: user(),
            to_rotate: vec![key_id()],
        }),
        AuditEvent::Computers(ComputerEvent::DeviceSettled {
            machine: machine(),
            device: DEVICE,
            accepted: true,
        }),
        AuditEvent::Computers(ComputerEvent::MachineReleased { machine: machine() }),
        AuditEvent::People(PersonEvent::PersonBound {
            name: user(),
            other_names: vec![user()],
            denied: Some("no".to_owned()),
        }),
        AuditEvent::People(PersonEvent::PeopleImported { people: vec![vec![user()]] }),
        AuditEvent::People(PersonEvent::PersonReleased { name: user(), names: vec![user()], machines: 2 }),
    ];
    check("access events", &events);
}
