//! How long a reveal may be repeated without a new record, with a quorum and without.

use strongroom_domain::audit;
use strongroom_domain::backups::commands::BackupAction;
use strongroom_domain::reveals::RevealEvent;
use strongroom_domain::reveals::approver::DecideApproval;
use strongroom_domain::reveals::decide::REPEAT_MAX_MS;
use strongroom_domain::reveals::journal::JournalEntry;
use strongroom_domain::reveals::journal::degraded::{
    DegradedOutcome, PendingEntries, Situation, judge_reveal,
};
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_values::ids::{JournalPlace, LogPosition};

use super::*;

/// What happens between a reveal and its repetition, and whether it is then the same one.
type Interlude = (fn(&mut Fleet), bool);

const INTERLUDES: [Interlude; 5] = [
    (|fleet| fleet.now.0 += REPEAT_MAX_MS - 2_000, true),
    (|fleet| fleet.now.0 += REPEAT_MAX_MS + 1, false),
    (|fleet| fleet.set_policy(r#"{"limits": {"person_per_day": 9}}"#), false),
    (|fleet| fleet.change("PC-1", MachineChange::RemoveUser(user(ADA))), false),
    (
        |fleet| {
            fleet.change("PC-1", MachineChange::RemoveUser(user(ADA)));
            fleet.change("PC-1", MachineChange::AddUser(user(ADA)));
        },
        false,
    ),
];

fn adas_request() -> (Fleet, Command) {
    let mut fleet = Fleet::new();
    fleet.escrow_for(&named("PC-1"), 1, ADA);
    let command = fleet.command(&caller(Role::SelfService, "CORP/ada"), reveal(1));
    (fleet, command)
}

impl Fleet {
    fn repeat(&mut self, command: &Command) -> Reply {
        self.replica.again(&Command { at: self.now, ..command.clone() })
    }
}

#[test]
fn a_reveal_is_repeated_for_ten_minutes_unless_the_policy_or_the_assignment_changes() {
    for (place, (interlude, is_same)) in INTERLUDES.into_iter().enumerate() {
        let (mut fleet, command) = adas_request();
        let first = fleet.repeat(&command);
        interlude(&mut fleet);
        let records = audit::heads(&fleet.replica.state).unwrap().audit.sequence;
        assert_eq!(fleet.repeat(&command) == first, is_same, "{place}");
        assert_eq!(
            audit::heads(&fleet.replica.state).unwrap().audit.sequence,
            records + u64::from(!is_same),
            "{place}"
        );
    }
}

#[test]
fn a_reveal_is_not_repeated_beyond_its_approval() {
    let (mut fleet, asking) = adas_request();
    fleet.set_policy(r#"{"approval": {"machines": ["PC-*"], "expires_minutes": 1}}"#);
    let Reply::ApprovalAsked(asked) = fleet.repeat(&asking) else { panic!() };
    fleet.run(
        &caller(Role::Officer, "olga"),
        Action::DecideApproval(DecideApproval::new(asked.approval, true)),
    );
    let using = fleet.command(&caller(Role::SelfService, "CORP/ada"), reveal(1));
    let first = fleet.repeat(&using);
    assert!(matches!(first, Reply::Revealed(_)) && fleet.repeat(&using) == first);
    fleet.now = asked.expires_at;
    assert!(matches!(fleet.repeat(&using), Reply::ApprovalAsked(_)));
}

#[test]
fn a_reveal_that_was_committed_too_is_recorded_once_if_the_clock_of_its_node_was_ahead() {
    let (mut fleet, command) = adas_request();
    let Command { request, by, source, .. } = command.clone();
    let position = LogPosition::default();
    let alone = Situation { request, drawn: request, source: &source, quorum_age_ms: None, position };
    let at = Timestamp(fleet.now.0 + DAY_MS);
    let asked =
        RevealRequest { by: &by, key_id: key_id(1), user: None, reason: "x", at, is_escalated: false };
    let none = PendingEntries { own: &[], from_peers: &[] };
    let what = judge_reveal(&fleet.replica.state, &none, &alone, &asked, &mut None).unwrap().unwrap();
    assert!(matches!(fleet.repeat(&command), Reply::Revealed(_)));
    let place = JournalPlace { journal: Uuid::nil(), sequence: 1 };
    fleet.run(&caller(Role::Node, "1"), Action::Reconcile(JournalEntry { place, previous: [0; 32], what }));
    let last = AuditRecord::after(&fleet.replica.state, 0, 99).unwrap().pop().unwrap();
    assert!(matches!(last.event, AuditEvent::Reveals(RevealEvent::RevealRepeated { .. })), "{last:?}");
}

#[test]
fn a_node_without_a_quorum_has_the_same_limits_and_both_reveals_are_recorded() {
    for (place, (interlude, is_same)) in INTERLUDES.into_iter().enumerate() {
        let (mut fleet, Command { request, by, source, .. }) = adas_request();
        let mut journal: Vec<JournalEntry> = Vec::new();
        let mut ask = |fleet: &Fleet| {
            let position = LogPosition::default();
            let alone = Situation { request, drawn: request, source: &source, quorum_age_ms: None, position };
            let asked = RevealRequest {
                by: &by,
                key_id: key_id(1),
                user: None,
                reason: "x",
                at: fleet.now,
                is_escalated: false,
            };
            match judge_reveal(
                &fleet.replica.state,
                &PendingEntries { own: &journal, from_peers: &[] },
                &alone,
                &asked,
                &mut None,
            )
            .unwrap()
            {
                Ok(what) => {
                    let place = JournalPlace { journal: Uuid::nil(), sequence: journal.len() as u64 + 1 };
                    journal.push(JournalEntry { place, previous: [0; 32], what });
                }
                Err(outcome) => assert!(matches!(outcome, DegradedOutcome::Journalled(_)), "{outcome:?}"),
            }
        };
        ask(&fleet);
        interlude(&mut fleet);
        (0..2).for_each(|_| ask(&fleet));
        assert_eq!(journal.len(), if is_same { 1 } else { 2 }, "{place}");
        for entry in journal {
            let reply = fleet.run(&caller(Role::Node, "1"), Action::Reconcile(entry));
            assert!(matches!(reply, Reply::Reconciled { audit_sequence: Some(_) }), "{place}");
        }
    }
}

#[test]
fn a_reveal_of_a_replaced_cluster_is_recorded_once_and_gets_nobody_a_key() {
    let (mut fleet, command) = adas_request();
    let Command { request, by, source, .. } = command.clone();
    let position = LogPosition::default();
    let alone = Situation { request, drawn: request, source: &source, quorum_age_ms: None, position };
    let asked = RevealRequest {
        by: &by,
        key_id: key_id(1),
        user: None,
        reason: "x",
        at: fleet.now,
        is_escalated: false,
    };
    let none = PendingEntries { own: &[], from_peers: &[] };
    let what = judge_reveal(&fleet.replica.state, &none, &alone, &asked, &mut None).unwrap().unwrap();
    let entry =
        JournalEntry { place: JournalPlace { journal: Uuid::nil(), sequence: 1 }, previous: [0; 32], what };
    let inherit = Action::Backup(BackupAction::Inherit(entry.clone().into()));
    assert!(matches!(fleet.try_to(&caller(Role::Officer, "olga"), inherit.clone()), Reply::Refused(_)));
    let recorded = fleet.run(&caller(Role::Node, "1"), inherit.clone());
    assert_eq!(fleet.run(&caller(Role::Node, "2"), inherit), recorded);
    let elsewhere = JournalEntry { place: JournalPlace { journal: Uuid::max(), sequence: 9 }, ..entry };
    assert_eq!(
        fleet.run(&caller(Role::Node, "2"), Action::Backup(BackupAction::Inherit(elsewhere.into()))),
        recorded
    );
    assert_eq!(fleet.state_of(1), KeyState::Disclosed);
    // The same request is decided anew, with a record of its own.
    let (Reply::Reconciled { audit_sequence }, Reply::Revealed(shown)) = (recorded, fleet.repeat(&command))
    else {
        panic!()
    };
    assert!(Some(shown.audit_sequence) > audit_sequence);
}
