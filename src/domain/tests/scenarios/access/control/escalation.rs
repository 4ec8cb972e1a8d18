//! The way from a refusal to the key: through an approver, who may also make the tie.

use strongroom_domain::approvals;
use strongroom_domain::approvals::reveal::END_USER_REQUESTS_MAX;
use strongroom_domain::callers::reason::Reason;
use strongroom_domain::reveals::briefing::Briefing;
use strongroom_domain::reveals::journal::degraded::{
    DegradedOutcome, PendingEntries, Situation, judge_approval, judge_reveal,
};
use strongroom_domain::reveals::journal::{JournalEntry, JournalEvent};
use strongroom_domain::reveals::unlisted::key_meant_by;
use strongroom_values::ids::JournalPlace;

use super::*;

const NOT_YOURS: &str = "no key with this ID belongs to a computer that you are a user of";

fn ben() -> Staff {
    staff(Role::SelfService, "corp/ben")
}

fn desk() -> Staff {
    staff(Role::Helpdesk, "desk")
}

fn lead() -> Staff {
    staff(Role::HelpdeskAdvanced, "lead")
}

fn asking(number: u128, name: Option<&str>) -> Reveal {
    Reveal { key_id: key_id(number), user: name.map(user), reason: "x".to_owned() }
}

fn confirm(approval: RequestId) -> Action {
    Action::DecideApproval(DecideApproval { approval, granted: true, confirms_user: true })
}

/// Key 1 of PC-1 is Ada's.
fn adas_pc() -> Fleet {
    let mut fleet = Fleet::staffed();
    fleet.escrow_for(&self_named("PC-1", 1), 1, ADA);
    fleet
}

impl Fleet {
    fn briefing(&self, request: RequestId, Staff(approver, _): &Staff) -> Briefing {
        let request = approvals::reveal_request(&self.replica.state, request).unwrap().unwrap();
        Briefing::of(&self.replica.state, &request, approver, self.now).unwrap()
    }
}

#[test]
fn an_end_user_without_a_tie_asks_an_approver_and_gets_the_key_once() {
    let mut fleet = adas_pc();
    fleet.is_refused(&ben(), reveal(1), NOT_YOURS);
    let asked = fleet.waits(&ben(), Action::Escalate(asking(1, None)));
    assert_eq!(fleet.waits(&ben(), reveal(1)), asked);
    fleet.does(&lead(), grant(asked));
    // The answer may be lost on its way.
    let shown = [(); 2].map(|()| fleet.send_as(RequestId(Uuid::max()), &ben(), reveal(1)).reply);
    assert!(matches!(shown[0], Reply::Revealed(_)) && shown[0] == shown[1], "{shown:?}");
    fleet.is_refused(&ben(), reveal(1), NOT_YOURS);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![1], vec![]));
}

#[test]
fn an_end_user_asks_for_no_lost_computer_no_other_user_and_only_a_few_keys() {
    let mut fleet = adas_pc();
    fleet.is_refused(&ben(), Action::Escalate(asking(1, Some(ADA))), NOT_YOURS);
    fleet.is_refused(&ben(), Action::Escalate(asking(99, None)), NOT_YOURS);
    fleet.does(
        &ann(),
        correct(Correction::Lose { machine: id("PC-1"), reason: "stolen".to_owned(), at: None }),
    );
    fleet.is_refused(&ben(), Action::Escalate(asking(1, None)), NOT_YOURS);
    fleet.is_refused(
        &staff(Role::SelfService, "corp/ada"),
        Action::Escalate(asking(1, None)),
        "reported lost",
    );

    let last = END_USER_REQUESTS_MAX as u128 + 2;
    (2..=last).for_each(|number| fleet.escrow(&named(&format!("PC-{number}")), number, None));
    for number in 2..last {
        fleet.waits(&ben(), Action::Escalate(asking(number, None)));
    }
    fleet.is_refused(&ben(), Action::Escalate(asking(last, None)), "too many requests");
    fleet.waits(&desk(), Action::Escalate(asking(last, Some(BEN))));
}

#[test]
fn the_approver_sees_the_claims_and_confirming_hands_the_computer_over() {
    for (by, name) in [(ben(), None), (desk(), Some(BEN))] {
        let mut fleet = adas_pc();
        fleet.import_users("PC-1", &[BEN]);
        let asked = fleet.waits(&by, Action::Escalate(asking(1, name)));
        let briefing = fleet.briefing(asked, &lead());
        let claims =
            Vec::from_iter(briefing.claims.iter().map(|own| (own.user.clone(), own.source, own.reason)));
        assert_eq!(
            claims,
            [(user(BEN), "import", Reason::Proposed), (user(ADA), "device", Reason::SignedIn)]
        );
        assert_eq!((briefing.confirmable, briefing.is_outdated), (Some(user(BEN)), false));
        assert_eq!(fleet.briefing(asked, &by), Briefing::default());

        fleet.does(&lead(), confirm(asked));
        assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![1]));
        fleet.does(&by, Action::Reveal(asking(1, name)));
        assert!(approvals::open_reveals(&fleet.replica.state, fleet.now).unwrap().is_empty());
        fleet.rotate(&self_named("PC-1", 1), 2);
        assert_eq!(fleet.keys_for(BEN, [2]), [2]);
    }
}

#[test]
fn confirming_ties_only_the_key_that_was_asked_for() {
    let mut fleet = Fleet::staffed();
    let (old, new) = (fleet.days_ago(90), fleet.days_ago(9));
    fleet.import("PC-1", &[(1, None, Some(old)), (2, None, Some(new))]);
    let asked = fleet.waits(&ben(), Action::Escalate(asking(1, None)));
    assert!(fleet.briefing(asked, &bob()).is_outdated);
    fleet.does(&bob(), confirm(asked));
    assert_eq!(fleet.gets(BEN), [1]);
}

#[test]
fn nobody_is_confirmed_for_a_lost_or_retired_computer_or_against_an_officer() {
    let machine = || id("PC-1");
    let removal = Action::Access(AccessAction::Change(machine(), MachineChange::RemoveUser(user(ADA))));
    for (change, why) in [
        (
            correct(Correction::Lose { machine: machine(), reason: "stolen".to_owned(), at: None }),
            "lost or stolen",
        ),
        (correct(Correction::Retire { machine: machine(), reason: String::new() }), "retired"),
        (removal, "an officer has removed"),
        (adas_pc().policy(r#"{"users": {"never": ["CORP\\ada"]}}"#), "never becomes a user"),
    ] {
        let mut fleet = adas_pc();
        fleet.does(&ann(), change);
        let asked = fleet.waits(&desk(), Action::Escalate(asking(1, Some(ADA))));
        assert_eq!(fleet.briefing(asked, &lead()).confirmable, None, "{why}");
        fleet.is_refused(&lead(), confirm(asked), why);
        assert_eq!(fleet.waits(&desk(), Action::Reveal(asking(1, Some(ADA)))), asked, "{why}");
        fleet.does(&lead(), grant(asked));
        fleet.does(&desk(), Action::Reveal(asking(1, Some(ADA))));
        assert_eq!(fleet.gets(ADA), NOTHING, "{why}");
    }
}

#[test]
fn a_sign_in_does_not_let_an_approver_undo_a_removal() {
    let mut fleet = adas_pc();
    fleet.change("PC-1", MachineChange::RemoveUser(user(ADA)));
    fleet.change("PC-1", MachineChange::AddUser(user(BEN)));
    fleet.wait(1);
    fleet.report(&self_named("PC-1", 1), &[ADA], &[1]);
    let asked = fleet.waits(&desk(), Action::Escalate(asking(1, Some(ADA))));
    fleet.is_refused(&lead(), confirm(asked), "an officer has removed");
}

/// An approver's everyday account is an end user too.
#[test]
fn an_end_user_without_a_tie_gets_past_neither_a_limit_nor_the_approval_patterns() {
    let mut fleet = adas_pc();
    fleet.set_policy(r#"{"approval": {"machines": ["PC-*"]}}"#);
    fleet.is_refused(&ben(), Action::Escalate(asking(1, None)), NOT_YOURS);
    fleet.set_policy(r#"{"limits": {"person_per_day": 1}}"#);
    let asked = fleet.waits(&ben(), Action::Escalate(asking(1, None)));
    fleet.does(&lead(), grant(asked));
    fleet.does(&ben(), reveal(1));
    fleet.is_refused(&ben(), Action::Escalate(asking(1, None)), NOT_YOURS);
}

#[test]
fn only_another_persons_request_for_one_key_can_be_confirmed() {
    let mut fleet = adas_pc();
    let own = fleet.waits(&staff(Role::SelfService, "corp/bob"), Action::Escalate(asking(1, None)));
    assert!(matches!(fleet.answer(&bob(), confirm(own)).reply, Reply::Refused(_)));
    fleet.does(&ann(), require(true));
    let other = fleet.waits(&ann(), require(false));
    fleet.is_refused(&bob(), confirm(other), "not for one key");
    assert_eq!(fleet.gets(r"CORP\bob"), NOTHING);
}

#[test]
fn an_end_user_names_a_key_by_its_first_digits_or_a_computer_with_one_key() {
    let mut fleet = Fleet::staffed();
    let (one, other) = (0x1234_abcd << 96, 0x1234_abce << 96);
    fleet.import("PC-1", &[(one, None, None)]);
    fleet.import("PC-2", &[(other, None, None), (other + 1, None, None)]);
    let meant = |text| key_meant_by(&fleet.replica.state, text).unwrap();
    assert_eq!(["1234ABCD", "{1234abcd-00", "pc-1"].map(meant), [Some(key_id(one)); 3]);
    assert_eq!(["1234ABCE", "PC-2", "PC-3", "1234", ""].map(meant), [None; 5]);
}

/// A node without a quorum.
struct Alone {
    fleet: Fleet,
    journal: Vec<JournalEntry>,
    requests: u128,
}

impl Alone {
    fn decide(
        &mut self,
        Staff(by, credential): &Staff,
        action: &Action,
    ) -> Result<JournalEvent, DegradedOutcome> {
        self.requests += 1;
        let (state, at, request) =
            (&self.fleet.replica.state, self.fleet.now, RequestId(Uuid::from_u128(self.requests)));
        let source = Source::new(1, "192.0.2.7").with(credential.clone());
        let position = LogPosition { term: 1, index: self.fleet.replica.index };
        let situation = Situation { request, drawn: request, source: &source, quorum_age_ms: None, position };
        let pending = PendingEntries { own: &self.journal, from_peers: &[] };
        let decided = match action {
            Action::DecideApproval(decide) => {
                judge_approval(state, &pending, &situation, by, at, decide, &mut None)
            }
            Action::Reveal(Reveal { key_id, user, reason })
            | Action::Escalate(Reveal { key_id, user, reason }) => {
                let is_escalated = matches!(action, Action::Escalate(_));
                let asked =
                    RevealRequest { by, key_id: *key_id, user: user.as_ref(), reason, at, is_escalated };
                judge_reveal(state, &pending, &situation, &asked, &mut None)
            }
            other => panic!("{other:?}"),
        };
        let what = decided.unwrap()?;
        let place = JournalPlace { journal: Uuid::nil(), sequence: self.journal.len() as u64 + 1 };
        self.journal.push(JournalEntry { place, previous: [0; 32], what: what.clone() });
        Ok(what)
    }

    #[track_caller]
    fn approves(&mut self, by: &Staff, asked: Reveal) {
        let Ok(JournalEvent::ApprovalAsked(ask)) = self.decide(by, &Action::Escalate(asked.clone())) else {
            panic!()
        };
        assert!(matches!(self.decide(by, &Action::Reveal(asked)), Err(DegradedOutcome::Waits(_))));
        assert!(matches!(self.decide(&bob(), &confirm(ask.approval)), Err(DegradedOutcome::Refused(_))));
        assert!(!self.decide(&bob(), &grant(ask.approval)).unwrap().is_denial());
    }

    #[track_caller]
    fn shows(&mut self, by: &Staff, asked: Reveal) -> bool {
        self.decide(by, &Action::Reveal(asked)).unwrap().reveal().unwrap().was_shown()
    }
}

#[test]
fn without_a_quorum_an_approver_overrules_a_missing_tie_or_a_limit_once() {
    for (by, name) in [(ben(), None), (desk(), Some(BEN)), (lead(), None)] {
        let mut fleet = adas_pc();
        fleet.set_policy(r#"{"limits": {"person_per_day": 1}}"#);
        fleet.does(&lead(), reveal(1));
        let mut node = Alone { fleet, journal: Vec::new(), requests: 0 };
        assert!(!node.shows(&by, asking(1, name)));
        node.approves(&by, asking(1, name));
        assert!(node.shows(&by, asking(1, name)));
        // The answer may be lost on its way.
        node.requests -= 1;
        let repeated = node.decide(&by, &Action::Reveal(asking(1, name)));
        assert!(matches!(repeated, Err(DegradedOutcome::Journalled(entry)) if !entry.what.is_denial()));
        assert!(!node.shows(&by, asking(1, name)));
    }
}

#[test]
fn without_a_quorum_an_approval_overrules_nothing_that_the_node_has_learnt_since() {
    let mut node = Alone { fleet: adas_pc(), journal: Vec::new(), requests: 0 };
    node.fleet.set_policy(r#"{"approval": {"machines": ["PC-*"]}}"#);
    node.approves(&desk(), asking(1, Some(ADA)));
    node.fleet.change("PC-1", MachineChange::RemoveUser(user(ADA)));
    assert!(!node.shows(&desk(), asking(1, Some(ADA))));
    node.approves(&desk(), asking(1, Some(ADA)));
    assert!(node.shows(&desk(), asking(1, Some(ADA))));
}
