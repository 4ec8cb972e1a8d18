//! Logs of the feature levels up to 11 must replay to the same answers and rows for ever. `pinned` has the later ones.
//!
//! The commands are drawn from fixed seeds. If this test fails, a change has reached a released level: put the old
//! rule into `legacy`, and leave the digests as they are.

use data_encoding::HEXLOWER;
use serde_json::json;
use strongroom_values::digest::Canonical;
use strongroom_values::ids::{
    EnrolmentKeyId, Identity, KeyId, LogPosition, MachineId, RequestId, Role, Timestamp,
};
use strongroom_values::key_state::KeyState;
use strongroom_values::sealed::{Fingerprint, Sealed};
use uuid::Uuid;

use crate::access::credentials::enrolment::{EnrolmentAction, EnrolmentScope};
use crate::access::names::{duplicate_of, sealed_for};
use crate::cluster::KeyringRecord;
use crate::command::{
    Action, BatchedEscrow, Command, ConfirmKey, Escrow, ImportedKey, Reveal, ReviewedMachine, SalvagedKey,
    SetPolicy,
};
use crate::machines::reported::MachineReport;
use crate::reports::lookup;
use crate::state::features::FeatureLevel;
use crate::state::memory::Memory;
use crate::testing::{self, TestReplica, identity};

/// The digest of each level from 1 on.
const DIGESTS: [&str; 11] = [
    "647860610f60e0a8",
    "b9f8f8cb67825348",
    "eb13df11ad1a6c72",
    "68b5d62c4924d384",
    "1022167ca9ace4d7",
    "21bb9a29dda96cec",
    "3cf138a2a581eb9f",
    "24eff5a42f712a44",
    "c240fc68b0e88302",
    "2da3b39dad914b5b",
    "617ec7eba8026907",
];
const LOGS_PER_LEVEL: u64 = 16;
const COMMANDS_PER_LOG: u64 = 120;

const MACHINES: [&str; 6] = ["PC-1", "PC-1", "pc-1", "pc-1.corp.example", "pc-1.lab.example", "PC-2"];
const VOLUMES: [&str; 5] = ["C:", "C:", "c", "D:", "unknown"];
const USERS: [&str; 2] = [r"CORP\ada", r"CORP\ben"];

/// A generator of its own, because that of a library may change.
struct Draw(u64);

impl Draw {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }

    fn one_in(&mut self, cases: u64) -> bool {
        self.below(cases) == 0
    }

    fn of<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.below(items.len() as u64) as usize]
    }

    fn uuid(&mut self, bound: u64) -> Uuid {
        Uuid::from_u128(self.below(bound).into())
    }

    fn machine(&mut self) -> MachineId {
        self.of(&MACHINES).parse().unwrap()
    }

    /// Most escrows of a key agree with each other in most fields.
    fn escrow(&mut self, state: &Memory) -> Escrow {
        let number = self.below(12);
        let mut machine = MACHINES[number as usize % MACHINES.len()].parse().unwrap();
        if self.one_in(4) {
            machine = self.machine();
        }
        if lookup::feature_level(state).unwrap() >= FeatureLevel::MACHINES && !self.one_in(4) {
            machine = sealed_for(state, &machine, "").unwrap();
        }
        let current = lookup::keyring(state).unwrap().unwrap().current_key_version;
        let key_version = if self.one_in(8) { self.of(&[current - 1, current + 1]) } else { current };
        let sealed = |bytes| Sealed { key_version, nonce: [0; 12], ciphertext: vec![1; bytes] };
        let mut escrow = Escrow {
            key_id_given: !self.one_in(3),
            machine,
            volume: self.of(&VOLUMES).parse().unwrap(),
            sealed: sealed(20),
            sealed_package: self.one_in(5).then(|| sealed(self.of(&[30, 30, 31]))),
            user: self.one_in(2).then(|| self.of(&USERS).parse().unwrap()),
            ..testing::escrow(number.into())
        };
        if self.one_in(8) {
            escrow.fingerprint = Fingerprint([9; 32]);
        }
        if !escrow.key_id_given {
            escrow.key_id =
                KeyId::of_secret(&escrow.machine, &escrow.volume, escrow.kind, &escrow.fingerprint);
        }
        escrow
    }

    fn report(&mut self, machine: &MachineId, at: Timestamp) -> MachineReport {
        let report = json!({
            "machine": machine, "at": at.to_string(), "users": [self.of(&USERS)],
            "name": self.of(&["", "Desk", "Front Desk"]), "domain": self.of(&["", "", "corp.example"]),
            "policy": {"enforcement": "enforced"},
            "volumes": [{"volume": "C:", "kind": "os", "protection": "on", "conversion": "encrypted",
                "recovery_keys": [KeyId(self.uuid(12))]}],
        });
        MachineReport::from_json(&report.to_string()).unwrap()
    }

    fn action(&mut self, state: &Memory, at: Timestamp) -> (Identity, Action) {
        let (machine, key_id, escrow) = (self.machine(), KeyId(self.uuid(12)), self.escrow(state));
        let (agent, importer) = (identity(Role::Agent, machine.as_str()), identity(Role::Importer, "import"));
        let (officer, node) = (identity(Role::Officer, "olga"), identity(Role::Node, "1"));
        let (request, enrolment_key) = (RequestId(self.uuid(1 << 30)), EnrolmentKeyId(self.uuid(2)));
        match self.below(32) {
            0..=6 => (importer, Action::Escrow(escrow)),
            7..=8 => (agent, Action::Escrow(escrow)),
            9..=10 => (importer, Action::EscrowPending(escrow)),
            11..=12 => (importer, Action::ConfirmKey(ConfirmKey { machine, key_id })),
            13 => (importer, Action::EscrowMany(vec![BatchedEscrow { request, escrow }])),
            14 => {
                let domain = self.of(&["", "corp.example"]).to_owned();
                (importer, Action::ImportKeys(vec![ImportedKey { request, escrow, domain, made_at: None }]))
            }
            15..=20 => {
                let (role, name) = self.of(&[
                    (Role::Helpdesk, "desk"),
                    (Role::HelpdeskAdvanced, "lead"),
                    (Role::SelfService, "CORP/ada"),
                ]);
                let user = (!self.one_in(3)).then(|| self.of(&USERS).parse().unwrap());
                (identity(role, name), Action::Reveal(Reveal { key_id, user, reason: "x".to_owned() }))
            }
            21..=23 => (agent, Action::ReportCompliance(vec![self.report(&machine, at)])),
            24 => {
                let policy =
                    json!({"approval": {"machines": [self.of(&["PC-2.*", "*.corp.example", "PC-1"])]}});
                let replaces = lookup::policy_version(state).unwrap();
                (officer, Action::SetPolicy(SetPolicy { policy: policy.to_string(), replaces }))
            }
            25 => {
                let old = lookup::keyring(state).unwrap().unwrap();
                let (generation, current_key_version) = (old.generation + 1, old.current_key_version + 1);
                let keyring = KeyringRecord { generation, current_key_version, ..old };
                (identity(Role::Operator, "otto"), Action::RotateKeyring(keyring))
            }
            26 => {
                let key = escrow.to_record(KeyState::Active, &agent, at, LogPosition::default());
                let seen = escrow.user.into_iter().map(|user| (user, at)).collect();
                (node, Action::Salvage(vec![SalvagedKey { key, history: None, seen, instead_of: None }]))
            }
            27 => {
                let into = duplicate_of(state, &machine).unwrap();
                (node, Action::Review(vec![ReviewedMachine { machine, into, keys: Vec::new() }]))
            }
            28 => {
                let scope = if self.one_in(2) {
                    EnrolmentScope::Machine(machine)
                } else {
                    EnrolmentScope::NewMachines
                };
                (
                    officer,
                    Action::Enrolment(EnrolmentAction::CreateKey {
                        id: enrolment_key,
                        scope,
                        devices: 9,
                        days: 7,
                    }),
                )
            }
            29..=30 => {
                let public_key = [self.of(&[1, 2, 3]); 32];
                (agent, Action::Enrolment(EnrolmentAction::Enrol { enrolment_key, machine, public_key }))
            }
            _ => (officer, Action::Enrolment(EnrolmentAction::RevokeDevice { machine })),
        }
    }
}

/// Adds the answers and the rows of one log to `digest`. Its first third is applied at a level that may be lower.
fn replay(level: u32, seed: u64, mut digest: Canonical) -> Canonical {
    let mut draw = Draw(seed);
    let mut replica = TestReplica::new(FeatureLevel(1 + draw.below(level.into()) as u32));
    let mut last: Option<Command> = None;
    for step in 0..COMMANDS_PER_LOG {
        if step == COMMANDS_PER_LOG / 3 {
            replica.apply(Role::Node, Action::RaiseFeatureLevel(FeatureLevel(level)));
        }
        replica.index += 1;
        let command = last.filter(|_| draw.one_in(8)).unwrap_or_else(|| {
            let at = Timestamp(1_767_225_600_000 + step * 1_000);
            let (by, action) = draw.action(&replica.state, at);
            Command { at, by, ..testing::command(replica.index.into(), Role::Node, action) }
        });
        digest = digest.text(&serde_json::to_string(&replica.again(&command)).unwrap());
        last = Some(command);
    }
    digest.text(&replica.state.dump())
}

#[test]
#[cfg_attr(not(thorough), ignore = "CI runs it")]
fn every_released_level_replays_to_its_digest() {
    let digest_of = |level| {
        let digest =
            (0..LOGS_PER_LEVEL).fold(Canonical::new("replay"), |digest, seed| replay(level, seed, digest));
        HEXLOWER.encode(&digest.sha256()[..8])
    };
    assert_eq!((1..).take(DIGESTS.len()).map(digest_of).collect::<Vec<_>>(), DIGESTS);
}
