//! Many keys with one approval. Ann is the desk.

use strongroom_domain::callers::source::Source;
use strongroom_domain::computers::Computer;
use strongroom_domain::computers::devices::agent_record::RecoveryCause;
use strongroom_domain::computers::reported::agent::AgentReport;
use strongroom_domain::policy;
use strongroom_domain::reveals::RevealEvent;
use strongroom_domain::reveals::journal::JournalEntry;
use strongroom_domain::reveals::journal::degraded::{
    DegradedOutcome, PendingEntries, Situation, judge_decision,
};
use strongroom_domain::reveals::journal::many::HeldLists;
use strongroom_domain::reveals::many::select::{self, Filter};
use strongroom_domain::reveals::many::wave::{self, Wave};
use strongroom_domain::reveals::many::{AskMany, ManyRequest, Omission, PAGE_KEYS_MAX, Page, RevealMany};
use strongroom_domain::trail::AuditEvent;
use strongroom_domain::trail::context::approver_of;
use strongroom_values::deposit::{Renaming, RowNotes};
use strongroom_values::ids::JournalPlace;

use super::*;

fn desk() -> Staff {
    staff(Role::HelpdeskAdvanced, "ann")
}

fn asking(machines: &[&str]) -> AskMany {
    let machines = machines.iter().copied().map(id).collect();
    AskMany { reason: "an update has locked them".to_owned(), selection: RequestId(Uuid::max()), machines }
}

pub(super) fn ask(machines: &[&str]) -> Action {
    Action::AskMany(asking(machines))
}

fn page(request: RequestId, keys: &[u128]) -> RevealMany {
    RevealMany { request, keys: keys.iter().copied().map(key_id).collect() }
}

pub(super) fn show(request: RequestId, keys: &[u128]) -> Action {
    Action::RevealMany(page(request, keys))
}

impl Fleet {
    /// PC-1 and so on, each with the key of its number.
    fn with_pcs(count: u128, policy: &str) -> Self {
        let mut fleet = Self::staffed();
        fleet.set_policy(policy);
        (1..=count).for_each(|number| fleet.escrow(&named(&format!("PC-{number}")), number, None));
        fleet
    }

    fn granted(&mut self, machines: &[&str]) -> RequestId {
        let request = self.waits(&desk(), ask(machines));
        self.does(&bob(), grant(request));
        request
    }

    fn page_after(&self, after: Option<&MachineId>) -> Page {
        let many = ManyRequest::stored(&self.replica.state, self.now).unwrap().remove(0);
        many.page(&self.replica.state, &Default::default(), after).unwrap()
    }

    /// The second person of each key that was shown.
    fn approvers(&self) -> Vec<Option<String>> {
        let is_shown = |record: &&AuditRecord| {
            matches!(
                record.event,
                AuditEvent::Reveals(RevealEvent::Reveal { denied: None, .. })
                    | AuditEvent::Reveals(RevealEvent::RevealReconciled { .. })
            )
        };
        let all: Vec<AuditRecord> = self.replica.state.all().unwrap();
        all.iter().filter(is_shown).map(|record| approver_of(&self.replica.state, record).unwrap()).collect()
    }

    fn rotations(&self) -> u64 {
        let computers: Vec<Computer> = self.replica.state.all().unwrap();
        computers.iter().filter(|computer| computer.rotation_owed_since.is_some()).count() as u64
    }
}

#[test]
fn one_grant_shows_each_key_with_a_record_and_a_rotation_and_beside_the_limits() {
    let mut fleet = Fleet::with_pcs(4, r#"{"limits": {"person_per_day": 1, "cluster_per_day": 1}}"#);
    let request = fleet.waits(&desk(), ask(&["PC-1", "PC-2", "PC-3"]));
    assert_eq!(fleet.waits(&desk(), show(request, &[1])), request, "also with the control off");
    fleet.does(&bob(), grant(request));
    fleet.does(&desk(), show(request, &[1, 2]));
    assert_eq!((fleet.approvers(), fleet.rotations()), (vec![Some(bob().0.to_string()); 2], 2));
    assert!(wave::limits_reached(&fleet.replica.state, fleet.now).unwrap().is_empty());
    fleet.does(&desk(), reveal(4));
    assert_eq!(wave::limits_reached(&fleet.replica.state, fleet.now).unwrap().len(), 2);
    fleet.does(&desk(), show(request, &[3]));
    assert_eq!(Wave::of(&fleet.replica.state).unwrap().keys_shown(fleet.now), 3);
}

#[test]
fn only_a_retry_of_a_page_is_not_audited_again() {
    let mut fleet = Fleet::with_pcs(2, "{}");
    let request = fleet.granted(&["PC-1", "PC-2"]);
    for (call, records) in [(1, 2), (1, 2), (2, 4)] {
        let answer =
            fleet.send_as(RequestId(Uuid::from_u128(0xbeef + call)), &desk(), show(request, &[1, 2]));
        assert!(matches!(answer.reply, Reply::Revealed(_)), "{answer:?}");
        assert_eq!(fleet.approvers().len(), records);
    }
}

#[test]
fn a_grant_covers_only_the_list_that_was_seen_and_only_for_its_sender() {
    let mut fleet = Fleet::with_pcs(3, "{}");
    fleet.is_refused(&staff(Role::Helpdesk, "ann"), ask(&["PC-1"]), "may not reveal many");
    let [first, second, again] =
        ["PC-1", "PC-2", "PC-1"].map(|machine| fleet.waits(&desk(), ask(&[machine])));
    assert_eq!(again, second);
    fleet.is_refused(&bob(), grant(first), "were added to that request");
    fleet.does(&bob(), grant(second));
    assert_eq!(fleet.waits(&desk(), ask(&["PC-3"])), second);
    fleet.is_refused(&desk(), show(second, &[1, 3]), "keys changed while");
    fleet.is_refused(&staff(Role::HelpdeskAdvanced, "bob"), show(second, &[1]), "no open bulk request");
    assert_eq!((fleet.approvers().len(), fleet.rotations()), (0, 0));
    fleet.wait(1);
    fleet.is_refused(&desk(), show(second, &[1]), "no open bulk request");
}

#[test]
fn guarded_lost_newer_and_moved_keys_are_left_out_and_named() {
    let mut fleet = Fleet::with_pcs(5, r#"{"approval": {"machines": ["PC-2"]}}"#);
    let request = fleet.granted(&["PC-1", "PC-2", "PC-3", "PC-4"]);
    fleet.does(&ann(), correct(Correction::Lose { machine: id("PC-3"), reason: String::new(), at: None }));
    fleet.rotate(&named("PC-4"), 6);
    fleet.does(&ann(), correct(Correction::MoveKey { key_id: key_id(5), to: id("PC-1") }));
    let page = fleet.page_after(None);
    assert_eq!(page.keys, [key_id(1)]);
    for (machine, key, why) in [
        ("PC-1", 5, Omission::Newer),
        ("PC-2", 2, Omission::NeedsApproval),
        ("PC-3", 3, Omission::NeedsApproval),
        ("PC-4", 6, Omission::Newer),
    ] {
        assert!(page.left_out.contains(&(id(machine), Some(key_id(key)), why)), "{page:?}");
        fleet.is_refused(&desk(), show(request, &[key]), "keys changed while");
    }
}

#[test]
fn keys_that_one_person_has_gathered_before_asking_are_left_out() {
    let mut fleet = Fleet::with_pcs(4, "{}");
    fleet.does(&ann(), require(true));
    for key in [2, 3] {
        fleet.does(&ann(), correct(Correction::MoveKey { key_id: key_id(key), to: id("PC-1") }));
    }
    fleet.does(&ann(), correct(Correction::Merge { machine: id("PC-4"), into: id("PC-1") }));
    let request = fleet.granted(&["PC-1", "PC-2"]);
    let page = fleet.page_after(None);
    assert!(page.keys.contains(&key_id(2)), "both of its machines are on the list: {page:?}");
    for key in [3, 4] {
        assert!(page.left_out.contains(&(id("PC-1"), Some(key_id(key)), Omission::Moved)), "{page:?}");
        fleet.is_refused(&desk(), show(request, &[key]), "keys changed while");
    }
}

#[test]
fn under_the_control_a_rename_hides_no_machine_from_the_approver() {
    for is_on in [false, true] {
        let mut fleet = Fleet::with_pcs(2, "{}");
        if is_on {
            fleet.does(&ann(), require(true));
        }
        fleet.does(&ann(), correct(Correction::Rename { machine: id("PC-2"), to: id("LAB-1") }));
        fleet.granted(&["PC-1", "LAB-1"]);
        let page = fleet.page_after(None);
        let left_out = is_on.then_some((id("LAB-1"), Some(key_id(2)), Omission::Moved));
        assert_eq!(page.left_out, Vec::from_iter(left_out));
        assert!(page.keys.contains(&key_id(1)), "{page:?}");
    }
}

#[test]
fn the_approver_sees_the_former_name_of_a_machine_that_an_import_has_renamed() {
    let mut fleet = Fleet::with_pcs(2, "{}");
    fleet.does(&ann(), require(true));
    // She needs no secret of that machine: she gives it a key of her own, and imports that under the new name.
    let notes = RowNotes { rename: Renaming::Now, ..RowNotes::default() };
    for (number, name) in [(1, "PC-2"), (2, "LAB-1")] {
        let (request, escrow) = (RequestId(Uuid::from_u128(number << 80)), fleet.key(name, "", 9, None));
        let row = ImportedKey { request, escrow, domain: String::new(), made_at: None };
        let action = Action::ImportKeys(vec![(row, notes)]);
        fleet.run(&caller(Role::Importer, "ann"), action);
    }
    fleet.granted(&["PC-1", "LAB-1"]);
    assert!(fleet.page_after(None).keys.contains(&key_id(2)), "an ordinary rename must cost no key");
    let many = ManyRequest::stored(&fleet.replica.state, fleet.now).unwrap().remove(0);
    let shown = many.request.shown(&fleet.replica.state, None, 9).unwrap();
    let notes = shown
        .into_iter()
        .flat_map(|own| own.users.other.into_iter().map(move |note| (own.machine.clone(), note)));
    assert_eq!(Vec::from_iter(notes), [(id("LAB-1"), "also known as PC-2".to_owned())]);
}

#[test]
fn a_grant_that_the_policy_no_longer_accepts_can_be_given_anew() {
    let mut fleet = Fleet::with_pcs(1, "{}");
    let request = fleet.granted(&["PC-1"]);
    fleet.is_refused(&bob(), grant(request), "already approved");
    fleet.set_policy(r#"{"approval": {"approvers": ["helpdesk-advanced"]}}"#);
    fleet.waits(&desk(), show(request, &[1]));
    fleet.does(&staff(Role::HelpdeskAdvanced, "bob"), grant(request));
    fleet.does(&desk(), show(request, &[1]));
}

#[test]
fn the_pages_have_each_key_once() {
    let mut fleet = Fleet::with_pcs(PAGE_KEYS_MAX as u128 + 1, "{}");
    let names = Vec::from_iter((1..=PAGE_KEYS_MAX + 1).map(|number| format!("PC-{number}")));
    fleet.granted(&Vec::from_iter(names.iter().map(String::as_str)));
    let first = fleet.page_after(None);
    let second = fleet.page_after(first.next.as_ref());
    assert_eq!((first.keys.len(), second.keys.len(), second.next), (PAGE_KEYS_MAX, 1, None));
    assert!(!first.keys.contains(&second.keys[0]));
}

#[test]
fn the_scopes_of_desk_and_approver_hold() {
    let policy = r#"{"groups": {"east": ["PC-1"]}, "approval": {"approvers": ["helpdesk-advanced"]}}"#;
    let mut fleet = Fleet::with_pcs(2, policy);
    let subject = Subject::new("https://login.corp.example", "cem").unwrap();
    let scope = Scope::new(["east"]).unwrap();
    let east =
        Staff(identity(Role::HelpdeskAdvanced, "cem"), Credential::Account { subject, scope: scope.clone() });
    fleet.is_refused(&east, ask(&["PC-1", "PC-2"]), "not in your groups");
    let request = fleet.waits(&desk(), ask(&["PC-1", "PC-2"]));
    fleet.is_refused(&east, grant(request), "not in your groups");
    fleet.is_refused(&bob(), grant(request), "the policy does not list");
    fleet.does(&staff(Role::HelpdeskAdvanced, "bob"), grant(request));

    let (state, policy) = (&fleet.replica.state, policy::policy(&fleet.replica.state).unwrap());
    let members = scope.members(&policy);
    assert_eq!(
        ["PC-1", "PC-2"].map(|name| select::named(state, &members, name).unwrap()),
        [Some(id("PC-1")), None]
    );
    let found = |members, texts| {
        let filter = Filter::new(members, &policy, texts).unwrap();
        Vec::from_iter(state.all().unwrap().into_iter().filter(|own| filter.matches(own)).map(|own| own.id))
    };
    assert_eq!(found(members, ["*", "", ""]), [id("PC-1")]);
    assert_eq!(found(Default::default(), ["pc-?", "", ""]), [id("PC-1"), id("PC-2")]);
    assert!(found(Default::default(), ["PC-2", "east", ""]).is_empty());
}

/// A node without a quorum.
#[derive(Default)]
struct Survivor {
    journal: Vec<JournalEntry>,
    lists: HeldLists,
}

impl Survivor {
    /// Decides `action` as the request `call`.
    fn decide(
        &mut self,
        fleet: &Fleet,
        call: u128,
        by: &Staff,
        action: Action,
    ) -> Result<(), DegradedOutcome> {
        let (rows, request) = (&fleet.replica.state, RequestId(Uuid::from_u128(0xcafe + call)));
        let source = Source::new(1, "192.0.2.7").with(by.1.clone());
        let position = LogPosition { term: 1, index: fleet.replica.index };
        let situation = Situation { request, drawn: request, source: &source, quorum_age_ms: None, position };
        let (pending, who) = (PendingEntries { own: &self.journal, from_peers: &[] }, (&by.0, fleet.now));
        let events = match action {
            Action::AskMany(asked) => {
                vec![self.lists.ask(rows, &pending, &situation, who, &asked).unwrap()?]
            }
            Action::RevealMany(page) => self.lists.show(rows, &pending, &situation, who, &page).unwrap()?,
            Action::DecideApproval(decide) => {
                vec![
                    judge_decision(rows, (&pending, &self.lists), &situation, who, &decide, &mut None)
                        .unwrap()?,
                ]
            }
            other => panic!("{other:?}"),
        };
        for what in events {
            let place = JournalPlace { journal: Uuid::max(), sequence: self.journal.len() as u64 + 1 };
            self.journal.push(JournalEntry { place, previous: [0; 32], what });
        }
        Ok(())
    }

    fn keys_shown(&self) -> usize {
        self.journal.iter().filter(|entry| entry.what.is_one_of_many()).count()
    }
}

#[test]
fn a_survivor_takes_a_request_and_its_grant_and_puts_each_key_on_record() {
    let (mut fleet, mut node) =
        (Fleet::with_pcs(3, r#"{"limits": {"cluster_per_day": 1}}"#), Survivor::default());
    let list = || ask(&["PC-1", "PC-2"]);
    node.decide(&fleet, 1, &desk(), list()).unwrap();
    let request = node.lists.open(&fleet.replica.state, &node.journal, fleet.now).unwrap()[0].request.id;
    node.decide(&fleet, 2, &ann(), grant(request)).unwrap();
    assert!(node.decide(&fleet, 3, &desk(), show(request, &[1])).is_err(), "she is no second person");
    node.decide(&fleet, 4, &bob(), grant(request)).unwrap();
    node.decide(&fleet, 5, &desk(), show(request, &[1])).unwrap();
    assert!(node.decide(&fleet, 6, &desk(), show(request, &[3])).is_err());

    // A restart forgets the list, and not the grant.
    node.lists = HeldLists::default();
    assert!(node.decide(&fleet, 7, &desk(), show(request, &[2])).is_err());
    assert!(matches!(node.decide(&fleet, 8, &desk(), list()), Err(DegradedOutcome::Waits(_))));
    for (call, keys) in [(9, 2), (9, 2), (10, 3)] {
        node.decide(&fleet, call, &desk(), show(request, &[2])).unwrap();
        assert_eq!(node.keys_shown(), keys);
    }

    for entry in node.journal {
        fleet.does(&root(), Action::Reconcile(entry));
    }
    assert_eq!((fleet.approvers(), fleet.rotations()), (vec![Some(bob().0.to_string()); 3], 2));
    let all: Vec<AuditRecord> = fleet.replica.state.all().unwrap();
    assert!(
        !all.iter()
            .any(|record| matches!(record.event, AuditEvent::Reveals(RevealEvent::ApprovalUsedAgain { .. })))
    );
    assert_eq!(Wave::of(&fleet.replica.state).unwrap().keys_shown(fleet.now), 3);
    fleet.does(&desk(), reveal(3));
}

#[test]
fn a_survivor_uses_an_earlier_grant_unless_the_policy_forbids_it() {
    for (setting, keys) in [("{}", 2), (r#"{"without_quorum": "deny"}"#, 0)] {
        let (mut fleet, mut node) = (Fleet::with_pcs(2, setting), Survivor::default());
        let request = fleet.granted(&["PC-1", "PC-2"]);
        let outcome = node.decide(&fleet, 1, &desk(), show(request, &[1, 2]));
        assert_eq!(
            (outcome.err(), node.keys_shown()),
            ((keys == 0).then_some(DegradedOutcome::Closed), keys)
        );
    }
}

#[test]
fn a_key_among_many_is_no_unusual_recovery() {
    let mut fleet = Fleet::with_pcs(1, "{}");
    fleet.tell(AgentReport::default());
    fleet.tell(crate::access::agents::changed(fleet.now));
    let request = fleet.granted(&["PC-1"]);
    fleet.does(&desk(), show(request, &[1]));
    assert_eq!((fleet.approvers().len(), fleet.alarms()), (1, vec![]));
    fleet.recover(1);
    assert_eq!(fleet.alarms(), [RecoveryCause::AfterChange], "a single reveal is one");
}
