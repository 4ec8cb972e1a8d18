//! The positions of receivers, and the records of sign-ins.

use strongroom_values::ids::{Role, Timestamp};
use strongroom_values::refusal::Refusal;

use crate::audit;
use crate::dispatch::{Action, Reply};
use crate::notify::{GivenUp, NotifyAction, RECEIVERS_MAX, ReceiverRecord};
use crate::people::PersonEvent;
use crate::people::sessions::{NoteSignIn, SIGN_INS_PER_HOUR_MAX, SignInWay};
use crate::testing::{TestReplica, command, day};
use crate::trail::{AuditEvent, AuditRecord, is_event};

fn register(name: &str) -> Action {
    Action::Notify(NotifyAction::Register(name.to_owned()))
}

fn advance(to: u64, count: u64) -> Action {
    let given_up = (count > 0).then(|| GivenUp { count, why: "refused".to_owned() });
    Action::Notify(NotifyAction::Advance { receiver: "siem".to_owned(), to, given_up })
}

fn sign_in() -> Action {
    Action::NoteSignIn(NoteSignIn { way: SignInWay::Link, roles: vec![Role::Auditor], at: Timestamp(1) })
}

impl TestReplica {
    fn newest_record(&self) -> u64 {
        audit::heads(&self.state).unwrap().audit.sequence
    }

    fn siem(&self) -> Option<ReceiverRecord> {
        ReceiverRecord::read(&self.state, "siem").unwrap()
    }
}

#[test]
fn a_receiver_begins_at_the_newest_record_and_only_moves_forward_without_a_record() {
    let mut replica = TestReplica::new();
    let began = replica.newest_record();
    replica.apply(Role::Node, register("siem"));
    for _ in 0..3 {
        replica.apply(Role::Auditor, sign_in());
    }
    replica.apply(Role::Node, register("siem"));
    assert_eq!(replica.siem().unwrap().position, began);
    for action in [advance(began + 2, 1), advance(began + 2, 1), advance(began + 1, 5), advance(began + 3, 2)]
    {
        assert_eq!(replica.apply(Role::Node, action), Reply::Done);
    }
    assert!(matches!(replica.apply(Role::Node, advance(began + 4, 0)), Reply::Refused(_)));
    let siem = replica.siem().unwrap();
    assert_eq!((siem.position, siem.given_up.unwrap().1.count), (began + 3, 3));
    assert_eq!(replica.newest_record(), began + 3);
}

#[test]
fn only_nodes_move_a_receiver_and_forgetting_one_is_audited_once() {
    let mut replica = TestReplica::new();
    let forget = || Action::Notify(NotifyAction::Forget("siem".to_owned()));
    replica.apply(Role::Node, register("siem"));
    for (role, action) in
        [(Role::Officer, register("x")), (Role::Operator, advance(1, 0)), (Role::Auditor, forget())]
    {
        assert!(matches!(replica.apply(role, action), Reply::Refused(Refusal::Denied(_))), "{role}");
    }
    let (before, forgetting) = (replica.newest_record(), command(900, Role::Operator, forget()));
    assert_eq!(replica.again(&forgetting), Reply::Done);
    replica.apply(Role::Node, advance(before + 1, 0));
    assert_eq!(replica.siem(), None, "a late command does not bring it back");
    replica.apply(Role::Node, register("siem"));
    assert_eq!(replica.again(&forgetting), Reply::Done);
    assert_eq!((replica.siem().unwrap().position, replica.newest_record()), (before + 1, before + 1));
}

#[test]
fn receivers_are_bounded() {
    let mut replica = TestReplica::new();
    let kept =
        (0..=RECEIVERS_MAX).filter(|n| replica.apply(Role::Node, register(&format!("r{n}"))) == Reply::Done);
    assert_eq!(kept.count(), RECEIVERS_MAX);
}

#[test]
fn sign_ins_cannot_flood_the_trail_and_a_retry_leaves_one_record() {
    let mut replica = TestReplica::new();
    let (before, first) = (replica.newest_record(), command(900, Role::Auditor, sign_in()));
    replica.again(&first);
    replica.again(&first);
    for _ in 1..SIGN_INS_PER_HOUR_MAX + 150 {
        replica.apply(Role::Auditor, sign_in());
    }
    replica.apply_at(Role::Auditor, day(1), sign_in());
    let records = AuditRecord::after(&replica.state, before + SIGN_INS_PER_HOUR_MAX - 1, 100).unwrap();
    let counts = records.iter().filter_map(|record| match record.event {
        AuditEvent::People(PersonEvent::SignedIn { over_limit, .. }) => Some(over_limit),
        _ => None,
    });
    assert_eq!(counts.collect::<Vec<_>>(), [0, 1, 10, 100, 150]);
    assert!(matches!(replica.apply(Role::Agent, sign_in()), Reply::Refused(_)));
}

#[test]
fn events_are_known_by_their_names_in_an_export() {
    assert!(["reveal", "approval-asked", "backup-exported"].into_iter().all(is_event));
    assert!(!["", "reveals", "Reveal", "reveal-", "approval_asked"].into_iter().any(is_event));
}

#[test]
fn the_record_of_a_sign_in_names_its_way() {
    let mut replica = TestReplica::new();
    for way in [SignInWay::Certificate, SignInWay::Link, SignInWay::Provider] {
        let (roles, at, before) = (vec![Role::Auditor], Timestamp(1), replica.newest_record());
        replica.apply(Role::Auditor, Action::NoteSignIn(NoteSignIn { way, roles: roles.clone(), at }));
        let event = AuditRecord::after(&replica.state, before, 1).unwrap().remove(0).event;
        assert_eq!(
            event,
            AuditEvent::People(PersonEvent::SignedIn { way, roles, signed_in_at: at, over_limit: 0 })
        );
    }
}
