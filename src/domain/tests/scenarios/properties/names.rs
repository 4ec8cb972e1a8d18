//! A machine, a volume or a person may have several names. Requests lead to the same result whichever names
//! they use.

use proptest::collection::vec;
use proptest::prelude::*;
use strongroom_domain::computers::names::{NamedMachine, resolve};
use strongroom_domain::computers::reported::{MachineReport, VolumeReport};
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::escrow::Escrow;
use strongroom_domain::filing::rotation::ConfirmKey;
use strongroom_domain::imports::key_rows::ImportedKey;
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::policy::commands::SetPolicy;
use strongroom_domain::policy::{self, Domains};
use strongroom_domain::reveals::Reveal;
use strongroom_domain::search::{self, find};
use strongroom_domain::state;
use strongroom_domain::testing::{self, TestReplica, plain};
use strongroom_values::ids::{KeyId, MachineId, RequestId, Role, Timestamp, UserName};
use uuid::Uuid;

use super::compliance;

/// The names of two machines, volumes and people.
const MACHINES: [&[&str]; 2] = [
    &["PC-0001", "pc-0001", "Pc-0001.corp.example", "PC-0001.CORP.EXAMPLE", "pc-0001.local"],
    &["PC-0002.corp.example", "pc-0002", "PC-0002", "pc-0002.Corp.Example"],
];
const VOLUMES: [&[&str]; 2] = [&["C:", "c:", "C", r"c:\"], &["D:", r"D:\", "d"]];
const PEOPLE: [&[&str]; 2] = [
    &[r"CORP\ada", r"corp.example\ADA", "ada@corp.example"],
    &[r"CORP\ben", r"corp\Ben", "BEN@corp.example"],
];
/// The policy that makes two names of a domain one.
const POLICY: &str = r#"{"domains": {"corp.example": "CORP"}}"#;

/// A request about a machine.
#[derive(Debug, Clone)]
enum MachineRequest {
    Escrow { key: u8, pending: bool },
    Import { key: u8, made_at: Option<Timestamp> },
    Report { keys: Vec<u8> },
    Confirm { key: u8 },
    Reveal { key: u8 },
}

fn request() -> impl Strategy<Value = MachineRequest> {
    let key = || 0..6_u8;
    prop_oneof![
        4 => (key(), any::<bool>()).prop_map(|(key, pending)| MachineRequest::Escrow { key, pending }),
        3 => key().prop_map(|key| MachineRequest::Import { key, made_at: None }),
        3 => vec(key(), 0..3).prop_map(|keys| MachineRequest::Report { keys }),
        3 => key().prop_map(|key| MachineRequest::Confirm { key }),
        2 => key().prop_map(|key| MachineRequest::Reveal { key }),
    ]
}

fn dated_request() -> impl Strategy<Value = MachineRequest> {
    let date = (0..25_u64).prop_map(|second| Some(Timestamp(1_000 * second + 500)));
    prop_oneof![(0..6_u8, date).prop_map(|(key, made_at)| MachineRequest::Import { key, made_at }), request(),]
}

fn id(key: u8) -> KeyId {
    KeyId(Uuid::from_u128(1 + u128::from(key)))
}

fn cluster() -> TestReplica {
    let mut cluster = TestReplica::new();
    let set = SetPolicy { policy: POLICY.to_owned(), replaces: 0 };
    assert_eq!(cluster.apply_next(Role::Officer, Action::SetPolicy(set)), Reply::PolicySet { version: 1 });
    cluster
}

trait Requests {
    fn apply_next(&mut self, role: Role, action: Action) -> Reply;
    fn escrow_as(&mut self, name: &MachineId, action: impl Fn(MachineId) -> Action);
    fn request(&mut self, request: &MachineRequest, of: usize, volume: usize, names: usize);
    fn answers(&self) -> Vec<String>;
}

impl Requests for TestReplica {
    /// Applies a command one second after the last.
    fn apply_next(&mut self, role: Role, action: Action) -> Reply {
        self.apply_at(role, Timestamp(1_000 * (self.index + 1)), action)
    }

    /// Escrows as a node does: if the machine is known by another name, the key is sealed again for that
    /// name. That takes no time, because a report is compared with the time of the escrow.
    fn escrow_as(&mut self, name: &MachineId, action: impl Fn(MachineId) -> Action) {
        let at = Timestamp(1_000 * (self.index + 1));
        for _ in 0..3 {
            let machine = match resolve(&self.state, name, "").unwrap() {
                NamedMachine::OfNewDomain(_) => name.clone(),
                resolve => resolve.id(),
            };
            match self.apply_at(Role::Importer, at, action(machine)) {
                Reply::OldDataKey { .. } => {}
                Reply::EscrowedMany(answers) if format!("{answers:?}").contains("OldDataKey") => {}
                _ => return,
            }
        }
        panic!("no name is right");
    }

    fn request(&mut self, request: &MachineRequest, of: usize, volume: usize, names: usize) {
        let named = |list: &[&'static str]| list[names % list.len()];
        let name: MachineId = named(MACHINES[of]).parse().unwrap();
        let volume = named(VOLUMES[volume]);
        let user: UserName = named(PEOPLE[of]).parse().unwrap();
        // Each machine has keys of its own.
        let key = |key: u8| id(key + 10 * of as u8);
        let escrow = |key: KeyId, machine| Escrow {
            machine,
            volume: volume.parse().unwrap(),
            user: Some(user.clone()),
            ..testing::escrow(key.0.as_u128())
        };
        match request {
            MachineRequest::Escrow { key: number, pending } => self.escrow_as(&name, |machine| {
                let escrow = escrow(key(*number), machine);
                if *pending { Action::EscrowPending(escrow) } else { Action::Escrow(escrow) }
            }),
            MachineRequest::Import { key: number, made_at } => self.escrow_as(&name, |machine| {
                let request = RequestId(Uuid::from_u128(u128::from(*number) << 64));
                let escrow = escrow(key(*number), machine);
                Action::ImportKeys(plain([ImportedKey {
                    request,
                    escrow,
                    domain: String::new(),
                    made_at: *made_at,
                }]))
            }),
            MachineRequest::Report { keys } => {
                let keys: Vec<KeyId> = keys.iter().map(|number| key(*number)).collect();
                let drawn = compliance::report(1, 1_000 * self.index, 6, 0);
                let volumes = drawn.volumes.iter().cloned().map(|known| VolumeReport {
                    volume: volume.parse().unwrap(),
                    recovery_keys: Some(keys.clone()),
                    ..known
                });
                let report = MachineReport {
                    machine: name,
                    domain: String::new(),
                    users: vec![user],
                    volumes: volumes.collect(),
                    ..drawn.clone()
                };
                self.apply_next(Role::Importer, Action::ReportCompliance(vec![report]));
            }
            MachineRequest::Confirm { key: number } => {
                let machine = resolve(&self.state, &name, "").unwrap().id();
                self.apply_next(
                    Role::Importer,
                    Action::ConfirmKey(ConfirmKey { machine, key_id: key(*number) }),
                );
            }
            MachineRequest::Reveal { key: number } => {
                let reveal = Reveal {
                    key_id: key(*number),
                    user: Some(user.clone()),
                    reason: "locked out".to_owned(),
                };
                self.apply_next(Role::Helpdesk, Action::Reveal(reveal));
            }
        }
    }

    /// The answers to lookups, with every name replaced by the first one in its list.
    fn answers(&self) -> Vec<String> {
        let domains: Domains = policy::policy(&self.state).unwrap().domains;
        let first = |lists: &[&[&'static str]], name: &str| -> &'static str {
            let known = lists.iter().find(|list| list.iter().any(|known| known.eq_ignore_ascii_case(name)));
            known.map_or("another", |list| list[0])
        };
        let mut answers = Vec::new();
        for names in MACHINES {
            for name in names {
                let query = find::Query { machine: Some(name.parse().unwrap()), ..Default::default() };
                let found = search::find(&self.state, &query).unwrap().keys;
                let keys = found.iter().map(|found| {
                    let KeyRecord { id, machine, volume, state, .. } = &found.key;
                    let people = PEOPLE.map(|people| domains.have(&found.users, &people[0].parse().unwrap()));
                    format!(
                        "{id} of {} {} is {state}, owes {}, on disk {:?}, old {}, people {people:?}",
                        first(&MACHINES, machine.as_str()),
                        first(&VOLUMES, volume.as_str()),
                        found.owes_since.is_some(),
                        found.is_on_disk,
                        found.history.replaced_by.is_some(),
                    )
                });
                let mut keys: Vec<String> = keys.collect();
                keys.sort();
                answers.push(format!("{}: {keys:?}", names[0]));
            }
        }
        answers.push(format!("{} machines", self.state.count(state::Table::Computer)));
        answers
    }
}

/// Each request comes with its machine, its volume, and which of their names it uses.
fn compare(requests: &[(MachineRequest, usize, usize, usize)]) -> Result<(), TestCaseError> {
    let (mut one, mut any) = (cluster(), cluster());
    for (request, of, volume, names) in requests {
        one.request(request, *of, *volume, 0);
        any.request(request, *of, *volume, *names);
        // Sealing again takes additional entries, and the times follow from the entries.
        let index = one.index.max(any.index);
        (one.index, any.index) = (index, index);
    }
    prop_assert_eq!(one.answers(), any.answers());
    Ok(())
}

#[test]
fn a_report_that_spells_the_system_volume_differently_is_no_news() {
    let report = || MachineRequest::Report { keys: vec![5] };
    let requests = [
        (MachineRequest::Import { key: 4, made_at: None }, 0),
        (report(), 4),
        (MachineRequest::Escrow { key: 4, pending: false }, 0),
        (report(), 1),
        (MachineRequest::Reveal { key: 4 }, 0),
    ];
    compare(&requests.map(|(request, names)| (request, 1, 0, names))).unwrap();
}

#[test]
fn the_user_of_a_single_key_is_not_replaced_by_herself() {
    let requests = [
        (MachineRequest::Escrow { key: 0, pending: false }, 1),
        (MachineRequest::Import { key: 3, made_at: None }, 0),
        (MachineRequest::Report { keys: Vec::new() }, 0),
        (MachineRequest::Reveal { key: 3 }, 0),
    ];
    compare(&requests.map(|(request, names)| (request, 0, 0, names))).unwrap();
}

proptest! {
    #[test]
    fn requests_lead_to_the_same_result_under_any_names(
        requests in vec((request(), 0..2_usize, 0..2_usize, 0..20_usize), 0..25),
    ) {
        compare(&requests)?;
    }

    #[test]
    fn so_do_imports_with_dates(requests in vec((dated_request(), 0..2_usize, 0..2_usize, 0..20_usize), 0..25)) {
        // After a report of a new disk, another name opens no key of the old one. So reports and reveals take turns.
        let (mut with_reveals, mut with_reports) = (requests.clone(), requests);
        with_reveals.retain(|(request, ..)| !matches!(request, MachineRequest::Report { .. }));
        with_reports.retain(|(request, ..)| !matches!(request, MachineRequest::Reveal { .. }));
        compare(&with_reveals)?;
        compare(&with_reports)?;
    }
}
