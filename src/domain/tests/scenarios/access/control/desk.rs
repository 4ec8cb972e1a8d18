//! Limits that ask, refusals that become requests, and blocks that are lifted.

use strongroom_domain::approvals;
use strongroom_domain::callers::denial::DENIALS_PER_HOUR_MAX;
use strongroom_domain::callers::reason::Reason;
use strongroom_domain::policy::document::REVEALS_PER_DAY;

use super::*;

fn desk() -> Staff {
    staff(Role::Helpdesk, "desk")
}

fn for_user(name: &str) -> Reveal {
    Reveal { key_id: key_id(1), user: Some(user(name)), reason: "x".to_owned() }
}

impl Fleet {
    fn overruled(&self) -> Vec<Option<Denial>> {
        let open = approvals::open_reveals(&self.replica.state, self.now).unwrap();
        open.iter().map(|own| own.overruled).collect()
    }
}

#[test]
fn a_limit_asks_with_the_control_on_and_is_fifty_without_a_policy() {
    let mut fleet = Fleet::controlled();
    fleet.escrow_for(&named("PC-1"), 1, ADA);
    (0..REVEALS_PER_DAY).for_each(|_| drop(fleet.does(&desk(), Action::Reveal(for_user(ADA)))));
    let asked = fleet.waits(&desk(), Action::Reveal(for_user(ADA)));
    assert!(matches!(fleet.overruled()[..], [Some(Denial::Limit { limit: REVEALS_PER_DAY, .. })]));
    fleet.does(&staff(Role::HelpdeskAdvanced, "lead"), grant(asked));
    fleet.does(&desk(), Action::Reveal(for_user(ADA)));
    fleet.waits(&desk(), Action::Reveal(for_user(ADA)));
    fleet.does(&root(), require(false));
    fleet.does(&desk(), Action::Reveal(for_user(ADA)));
}

#[test]
fn a_refusal_becomes_a_request_with_its_caller_and_cause() {
    let mut fleet = Fleet::staffed();
    fleet.escrow_for(&named("PC-1"), 1, ADA);
    fleet.change("PC-1", MachineChange::RemoveUser(user(ADA)));
    fleet.is_refused(&desk(), Action::Reveal(for_user(ADA)), "removed");
    let asked = fleet.waits(&desk(), Action::Escalate(for_user(ADA)));
    assert!(matches!(fleet.overruled()[..], [Some(Denial::NotTheirs(_, Reason::Ended(..)))]));
    assert_eq!(fleet.waits(&desk(), Action::Reveal(for_user(ADA))), asked);
    fleet.does(&bob(), grant(asked));
    fleet.is_refused(&desk(), Action::Reveal(for_user(BEN)), "not on record");
    // The answer may be lost on its way.
    for _ in 0..2 {
        let shown = fleet.send_as(RequestId(Uuid::max()), &desk(), Action::Reveal(for_user(ADA)));
        assert!(matches!(shown.reply, Reply::Revealed(_)), "{shown:?}");
    }
    fleet.is_refused(&desk(), Action::Reveal(for_user(ADA)), "removed");
}

#[test]
fn an_approval_for_a_user_does_not_outlast_her_removal() {
    let mut fleet = Fleet::staffed();
    fleet.set_policy(r#"{"approval": {"machines": ["PC-*"]}}"#);
    fleet.escrow_for(&named("PC-1"), 1, ADA);
    let asked = fleet.waits(&desk(), Action::Reveal(for_user(ADA)));
    fleet.does(&bob(), grant(asked));
    fleet.change("PC-1", MachineChange::RemoveUser(user(ADA)));
    fleet.is_refused(&desk(), Action::Reveal(for_user(ADA)), "removed");
    assert_ne!(fleet.waits(&desk(), Action::Escalate(for_user(ADA))), asked);
}

#[test]
fn nobody_escalates_beyond_their_role_or_the_kinds_of_the_policy() {
    let mut fleet = Fleet::staffed();
    fleet.set_policy(r#"{"kinds": {"helpdesk": [], "self-service": []}}"#);
    fleet.escrow_for(&named("PC-1"), 1, ADA);
    let escalate = || Action::Escalate(for_user(BEN));
    fleet.is_refused(&desk(), escalate(), "of kind");
    fleet.is_refused(&ann(), escalate(), "may not reveal");
    fleet.is_refused(&staff(Role::SelfService, "corp/ben"), escalate(), "no key with this ID");
}

#[test]
fn an_officer_lifts_the_block_of_somebody_else() {
    let mut fleet = Fleet::staffed();
    fleet.escrow_for(&named("PC-1"), 1, ADA);
    let (desk, lift) = (staff(Role::Helpdesk, "ann"), || Action::LiftBlock(r" CORP\Ann ".to_owned()));
    fleet.is_refused(&bob(), lift(), "no account with that name is blocked");
    (0..DENIALS_PER_HOUR_MAX)
        .for_each(|_| fleet.is_refused(&desk, Action::Reveal(for_user(BEN)), "not on record"));
    fleet.is_refused(&desk, Action::Reveal(for_user(ADA)), "your account is blocked");
    fleet.is_refused(&ann(), lift(), "your own account");
    fleet.does(&bob(), lift());
    fleet.does(&desk, Action::Reveal(for_user(ADA)));
}
