//! The commands of an old log are executed by today's rules.

use serde::Serialize;
use strongroom_domain::callers::source::Credential;
use strongroom_domain::cluster::ClusterEvent;
use strongroom_domain::computers::{self, Computer, add_key};
use strongroom_domain::corrections::Correction;
use strongroom_domain::dispatch::{Action, Command, Reply};
use strongroom_domain::escrow::Escrow;
use strongroom_domain::keys::sealer::KeyPlace;
use strongroom_domain::keys::{KEYS_PER_MACHINE_MAX, KeyRecord};
use strongroom_domain::policy::commands::SetPolicy;
use strongroom_domain::reseal::{ResealedKey, sealed_digest};
use strongroom_domain::reveals::many::RevealMany;
use strongroom_domain::reveals::tallies::RevealTally;
use strongroom_domain::reveals::{Reveal, RevealEvent};
use strongroom_domain::state::features::{self, FeatureLevel};
use strongroom_domain::testing::{
    all_keys, apply, archived_keys, command, escrow, identity, initialize, machine, reveal, use_up_archive,
};
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_values::ids::{DeviceId, LogPosition, MachineId, RequestId, Role};
use strongroom_values::key_state::KeyState;
use strongroom_values::sealed::{Fingerprint, Sealed};

use super::levels::RawRows;
use super::{framed, old_bytes};
use crate::OldEntry;
use crate::commands::{Filing, Replaced, ReviewedMachine, SealedCopy, Sealings};

struct Tail {
    rows: RawRows,
    index: u64,
    level: FeatureLevel,
}

impl Tail {
    /// A whole history, in which an importer has sent key 1. Like every command up to level 12 that came with a
    /// certificate issued by hand, that one names no credential.
    fn new() -> Self {
        let mut tail = Self { rows: RawRows::default(), index: 0, level: FeatureLevel(1) };
        tail.run(Role::Node, initialize(1));
        tail.run(Role::Node, Action::RaiseFeatureLevel(FeatureLevel(12)));
        tail.run(Role::Importer, Action::Escrow(escrow(1)));
        tail
    }

    fn run(&mut self, role: Role, action: Action) -> Command {
        let command = command(self.index.into(), role, action);
        self.execute(&command);
        command
    }

    fn execute(&mut self, command: &Command) {
        self.execute_as(command, &command.action);
    }

    /// Executes a `correction` with the `sealings` that it has asked for.
    fn correct(&mut self, officer: &str, correction: Correction, sealings: Vec<SealedCopy>) {
        let command = command(0xc0, Role::Officer, Action::Correct(correction.clone()));
        let command = Command {
            by: identity(Role::Officer, officer),
            request: RequestId::of_import(officer),
            ..command
        };
        self.execute_as(
            &command,
            Replaced::Filing(Filing::Correct(correction), Sealings { copies: sealings, joins: Vec::new() }),
        );
    }

    fn execute_as(&mut self, command: &Command, action: impl Serialize) {
        self.index += 1;
        let (position, record) =
            (LogPosition { term: 1, index: self.index }, framed([old_bytes(command, action)]));
        OldEntry::of(position, &record).unwrap().execute(&mut self.rows, &mut self.level).unwrap();
    }

    fn key(&self, number: u128) -> Option<KeyRecord> {
        computers::key(&self.rows, escrow(number).key_id).unwrap()
    }

    fn state_of(&self, number: u128) -> Option<KeyState> {
        self.key(number).map(|key| key.state)
    }

    fn is_rotation_due(&self) -> bool {
        computers::machine(&self.rows, &machine()).unwrap().unwrap().rotation_owed_since.is_some()
    }

    /// For each reveal in the audit trail, whether its key was shown.
    fn reveals(&self) -> Vec<bool> {
        let events = self.rows.all::<AuditRecord>().into_iter().map(|record| record.event);
        let was_shown = |event| match event {
            AuditEvent::Reveals(RevealEvent::Reveal { denied, .. }) => Some(denied.is_none()),
            _ => None,
        };
        events.filter_map(was_shown).collect()
    }
}

#[test]
fn a_whole_history_begins_at_todays_level_and_each_raise_keeps_its_audit_record() {
    let mut tail = Tail::new();
    tail.run(Role::Node, Action::RaiseFeatureLevel(FeatureLevel(12)));
    tail.run(Role::Auditor, Action::RaiseFeatureLevel(FeatureLevel(14)));
    assert_eq!(features::feature_level(&tail.rows).unwrap(), FeatureLevel::FIRST);
    assert_eq!((tail.level, tail.state_of(1)), (FeatureLevel(12), Some(KeyState::Active)));
    let events = Vec::from_iter(tail.rows.all::<AuditRecord>().into_iter().map(|record| record.event));
    let raised = AuditEvent::Cluster(ClusterEvent::FeatureLevelRaised { level: FeatureLevel(12) });
    assert_eq!(events, [AuditEvent::Cluster(ClusterEvent::ClusterInitialized), raised]);
}

#[test]
fn a_device_that_is_named_behind_the_address_is_not_trusted_like_a_certificate_issued_by_hand() {
    let (mut tail, device) = (Tail::new(), DeviceId::of(b"key"));
    let mut sent = command(9, Role::Agent, Action::Escrow(escrow(2)));
    (sent.by, sent.source.credential) = (identity(Role::Agent, "PC-0001"), Credential::Device(device));
    tail.execute(&sent);
    let access = computers::access(&tail.rows, &machine()).unwrap().unwrap();
    assert!(access.device(device).is_some() && !access.is_authoritative(Some(device)));
}

#[test]
fn a_reveal_that_todays_rules_refuse_is_recorded_once_as_shown_and_a_retry_gets_no_key() {
    let mut tail = Tail::new();
    // The plain help desk must name a user of the computer.
    let asked = tail.run(Role::Helpdesk, reveal());
    tail.execute(&asked);
    assert_eq!(
        (tail.reveals(), tail.state_of(1), tail.is_rotation_due()),
        (vec![true], Some(KeyState::Disclosed), true)
    );
    let retry = apply(&mut tail.rows, LogPosition { term: 2, index: 9 }, &asked).unwrap();
    assert!(matches!(retry, Reply::Refused(_)), "{retry:?}");
}

#[test]
fn a_reveal_that_todays_rules_grant_is_recorded_once_and_can_be_repeated() {
    let mut tail = Tail::new();
    let asked = tail.run(Role::HelpdeskAdvanced, reveal());
    let retry = apply(&mut tail.rows, LogPosition { term: 2, index: 9 }, &asked).unwrap();
    assert!(matches!(retry, Reply::Revealed(_)), "{retry:?}");
    assert_eq!((tail.reveals(), tail.is_rotation_due()), (vec![true], true));
}

#[test]
fn a_reveal_that_no_release_would_grant_stays_refused() {
    let mut tail = Tail::new();
    tail.run(Role::Auditor, reveal());
    let unknown = Reveal { key_id: escrow(2).key_id, user: None, reason: "lost PIN".to_owned() };
    tail.run(Role::HelpdeskAdvanced, Action::Reveal(unknown));
    assert_eq!((tail.reveals(), tail.is_rotation_due()), (vec![false; 2], false));
}

#[test]
fn what_level_14_has_refused_stays_refused() {
    let mut tail = Tail::new();
    tail.run(Role::Node, Action::RaiseFeatureLevel(FeatureLevel(14)));
    tail.run(Role::Helpdesk, reveal());
    // It names no credential.
    tail.run(Role::Importer, Action::Escrow(escrow(2)));
    assert_eq!((tail.reveals(), tail.is_rotation_due(), tail.key(2)), (vec![false], false, None));
}

#[test]
fn a_key_that_todays_rules_take_for_that_of_another_computer_is_stored_as_disputed() {
    let mut tail = Tail::new();
    // Up to level 6 this was a computer of its own, and the key is sealed for that name.
    let other_name = Escrow { machine: "PC-0001.corp.example".parse().unwrap(), ..escrow(2) };
    let sent = tail.run(Role::Importer, Action::Escrow(other_name.clone()));
    tail.execute(&sent);
    let key = tail.key(2).unwrap();
    assert_eq!(
        (key.state, key.machine, key.sealed),
        (KeyState::Disputed, other_name.machine, other_name.sealed)
    );
    assert_eq!((all_keys(&tail.rows).len(), tail.state_of(1)), (2, Some(KeyState::Active)));
}

#[test]
fn a_key_of_a_full_computer_is_stored_as_disputed() {
    let mut tail = Tail::new();
    let key = tail.key(1).unwrap();
    for number in 2..=KEYS_PER_MACHINE_MAX as u128 {
        let key_id = escrow(number).key_id;
        add_key(&mut tail.rows, KeyRecord { id: key_id, ..key.clone() }.into(), false).unwrap();
    }
    use_up_archive(&mut tail.rows, key.escrowed_at);
    tail.run(Role::Importer, Action::Escrow(escrow(9_999)));
    assert_eq!(
        (tail.state_of(9_999), tail.rows.all::<Computer>()[0].key_count()),
        (Some(KeyState::Disputed), KEYS_PER_MACHINE_MAX)
    );
    assert_eq!(archived_keys(&tail.rows), [escrow(9_999).key_id]);
}

#[test]
fn a_key_that_no_release_would_accept_is_not_stored_and_replaces_none() {
    let mut tail = Tail::new();
    let before = all_keys(&tail.rows);
    tail.run(Role::Auditor, Action::Escrow(escrow(2)));
    let sealed = Sealed { key_version: 7, ..escrow(3).sealed };
    tail.run(Role::Importer, Action::Escrow(Escrow { sealed, ..escrow(3) }));
    tail.run(Role::Importer, Action::Escrow(Escrow { fingerprint: Fingerprint([9; 32]), ..escrow(1) }));
    assert_eq!(all_keys(&tail.rows), before);
}

#[test]
fn a_purge_that_todays_rules_refuse_deletes_nothing() {
    let mut tail = Tail::new();
    for officer in ["olga", "otto"] {
        tail.correct(officer, Correction::Purge { machine: machine(), all_keys: false }, Vec::new());
    }
    assert_eq!(tail.state_of(1), Some(KeyState::Active));
}

#[test]
fn a_key_moves_with_the_sealing_that_the_old_node_has_sent_in_its_second_round() {
    let mut tail = Tail::new();
    let (key, to) = (tail.key(1).unwrap(), "PC-0002".parse::<MachineId>().unwrap());
    let rename = Correction::Rename { machine: machine(), to: to.clone() };
    tail.correct("olga", rename.clone(), Vec::new());
    assert_eq!(tail.key(1).as_ref(), Some(&key));

    let sealed = Sealed { nonce: [9; 12], ..key.sealed.clone() };
    let resealed = ResealedKey {
        key_id: key.id,
        was: sealed_digest(&key),
        sealed: sealed.clone(),
        sealed_package: None,
    };
    let place = KeyPlace { machine: to.clone(), ..key.place() };
    tail.correct("olga", rename, vec![SealedCopy { key: resealed, to: place }]);
    assert_eq!(tail.key(1), Some(KeyRecord { machine: to, sealed, ..key }));
}

#[test]
fn two_records_are_joined_with_the_sealing_that_the_old_leader_has_sent() {
    let mut tail = Tail::new();
    let [into, from] =
        ["DESK.corp.example", "DESK.old.example"].map(|name| name.parse::<MachineId>().unwrap());
    for (number, machine) in [(2, into.clone()), (3, from.clone())] {
        tail.run(Role::Importer, Action::Escrow(Escrow { machine, ..escrow(number) }));
    }
    let policy = r#"{"domains": {"old.example": "corp.example"}}"#.to_owned();
    tail.run(Role::Officer, Action::SetPolicy(SetPolicy { policy, replaces: 0 }));

    let key = tail.key(3).unwrap();
    let sealed = Sealed { nonce: [9; 12], ..key.sealed.clone() };
    let was = sealed_digest(&key);
    let keys = vec![ResealedKey { key_id: key.id, was, sealed: sealed.clone(), sealed_package: None }];
    let join = ReviewedMachine { machine: from.clone(), into: Some(into.clone()), keys };
    tail.execute_as(&command(99, Role::Node, Action::Review(Vec::new())), Replaced::Review(vec![join]));
    assert_eq!(tail.key(3), Some(KeyRecord { machine: into, sealed, ..key }));
    assert_eq!(computers::machine(&tail.rows, &from).unwrap(), None);
}

#[test]
fn each_key_of_a_refused_bulk_recovery_is_recorded_as_shown_once() {
    let mut tail = Tail::new();
    tail.run(Role::Importer, Action::Escrow(escrow(2)));
    let keys = vec![escrow(1).key_id, escrow(2).key_id];
    let page = RevealMany { request: RequestId::of_import("unknown"), keys: keys.clone() };
    let asked = tail.run(Role::HelpdeskAdvanced, Action::RevealMany(page));
    tail.execute(&asked);
    let shown = tail.rows.all::<AuditRecord>().into_iter().filter_map(|record| match record.event {
        AuditEvent::Reveals(RevealEvent::Reveal { key_id, denied: None, .. }) => Some(key_id),
        _ => None,
    });
    assert_eq!(Vec::from_iter(shown), keys);
    assert_eq!(tail.rows.all::<RevealTally>(), []);
    assert_eq!([1, 2].map(|key| tail.state_of(key)), [Some(KeyState::Disclosed); 2]);
}
