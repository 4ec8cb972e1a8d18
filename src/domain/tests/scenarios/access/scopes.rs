//! Desks that are limited to groups, with a quorum and without.

use strongroom_domain::callers::invitee::Invitee;
use strongroom_domain::callers::scope::Scope;
use strongroom_domain::callers::source::Source;
use strongroom_domain::compliance::exemptions::RequestExemption;
use strongroom_domain::compliance::requirements;
use strongroom_domain::computers::Computer;
use strongroom_domain::computers::names::labels::MachineLabel;
use strongroom_domain::corrections::Correction;
use strongroom_domain::people::invitations::InvitationAction;
use strongroom_domain::reports::MachineFilter;
use strongroom_domain::reveals::approver::DecideApproval;
use strongroom_domain::reveals::journal::degraded::{
    PendingEntries, Situation, judge_approval, judge_reveal,
};
use strongroom_domain::reveals::journal::{JournalEntry, JournalEvent};
use strongroom_domain::state::cache::Cached;
use strongroom_domain::state::{Rows, RowsExt as _};
use strongroom_domain::{policy, search};
use strongroom_values::ids::{JournalPlace, LogPosition};

use super::*;

const GROUPS: &str = r#""groups": {"berlin": ["BER-*", "corp.example/Sites/Berlin"], "paris": ["*.paris.example"],
    "all": ["corp.example/"], "board": ["CORP\\ada"]}"#;
const NOT_IN_GROUPS: &str = "no key with this ID belongs to a computer in your groups. Check the ID, or ask a \
    help desk that serves all computers";

fn scope(groups: &[&str]) -> Scope {
    Scope::new(groups).unwrap()
}

/// An advanced help desk that the identity provider has limited to `groups`.
fn desk(name: &str, groups: &[&str]) -> Caller {
    let Caller(by, source) = caller(Role::HelpdeskAdvanced, name);
    Caller(
        by,
        source.with(Credential::Account {
            subject: Subject::new("https://login.corp.example", name).unwrap(),
            scope: scope(groups),
        }),
    )
}

/// Key 1 is in Berlin by its name, 2 by its unit, and 3 is in Paris. Key 4 is in a unit that only begins like Berlin's.
fn sites(more: &str) -> Fleet {
    let mut fleet = Fleet::new();
    fleet.set_policy(&format!("{{{GROUPS}{more}}}"));
    for (number, machine) in (1..).zip(["BER-1", "PC-2", "PC-3.paris.example", "PC-4"]) {
        fleet.escrow_for(&named(machine), number, ADA);
    }
    fleet.place(&caller(Role::Importer, "import"), "PC-2", "CORP.example/Sites/Berlin/Sales");
    fleet.place(&caller(Role::Importer, "import"), "PC-4", "corp.example/Sites/Berlingen");
    fleet
}

impl Fleet {
    fn place(&mut self, by: &Caller, machine: &str, unit: &str) {
        let label = MachineLabel::read(id(machine), "", "", "").in_unit(unit);
        self.run(by, Action::Access(AccessAction::Label(vec![label])));
    }

    /// The keys that a desk is shown. It finds the same ones, and a node without a quorum decides alike.
    fn shown_to(&mut self, desk: &Caller) -> Vec<u128> {
        let mut shown = Vec::new();
        for number in 1..=5 {
            let JournalEvent::Reveal(alone) = self.ask_alone(desk, &[], number) else { panic!() };
            assert!(!alone.source.address.contains(" scope=") && !alone.source.address.contains(" profile="));
            match self.try_to(desk, reveal(number)) {
                Reply::Refused(refusal) => assert_eq!(Some(refusal), alone.denied),
                _ => shown.extend(alone.was_shown().then_some(number).or_else(|| panic!("{alone:?}"))),
            }
        }
        let members = desk.1.members(&self.replica.state).unwrap();
        let query = Query { user: Some(user(ADA)), ..Query::default() };
        let found = search::find(&members.over(&self.replica.state), &query).unwrap().keys;
        assert_eq!(found.iter().map(|found| found.key.id.0.as_u128()).collect::<Vec<_>>(), shown);
        shown
    }

    fn ask_alone(&self, Caller(by, source): &Caller, own: &[JournalEntry], number: u128) -> JournalEvent {
        let asked = RevealRequest {
            by,
            key_id: key_id(number),
            user: None,
            reason: "x",
            at: self.now,
            is_escalated: false,
        };
        let pending = PendingEntries { own, from_peers: &[] };
        judge_reveal(&self.replica.state, &pending, &alone(&source.clone(), 900), &asked, &mut None)
            .unwrap()
            .unwrap()
    }

    fn refusal(&mut self, by: &Caller, action: Action) -> String {
        let Reply::Refused(refusal) = self.try_to(by, action) else { panic!("it is allowed") };
        refusal.to_string()
    }
}

fn alone(source: &Source, request: u128) -> Situation<'_> {
    let request = RequestId(Uuid::from_u128(request));
    Situation { request, drawn: request, source, quorum_age_ms: None, position: LogPosition::default() }
}

#[test]
fn a_desk_gets_the_keys_of_its_groups_and_cannot_tell_others_from_none() {
    let mut fleet = sites("");
    for (groups, keys) in [
        (&["Berlin"][..], &[1, 2][..]),
        (&["paris", "all"], &[2, 3, 4]),
        (&["board"], &[]),
        (&["gone"], &[]),
        (&[], &[1, 2, 3, 4]),
    ] {
        assert_eq!(fleet.shown_to(&desk("dana", groups)), keys, "{groups:?}");
    }
    for number in [3, 5] {
        assert_eq!(fleet.refusal(&desk("dana", &["berlin"]), reveal(number)), NOT_IN_GROUPS);
    }
    let exempt = RequestExemption { machine: id("PC-4"), reason: "x".to_owned(), until: None };
    let refusal = fleet.refusal(&desk("dana", &["berlin"]), Action::RequestExemption(exempt));
    assert_eq!(refusal, strongroom_values::refusal::Refusal::unknown_machine("PC-4").to_string());
}

#[test]
fn a_device_cannot_choose_its_group_and_an_import_moves_it() {
    let (mut fleet, berlin) = (sites(""), desk("dana", &["berlin"]));
    fleet.rename(&named("PC-4"), "BER-4", &[ADA], &[4]);
    fleet.label(&named("PC-4"), "PC-4", "BER-44", "BER-444");
    fleet.place(&named("PC-4"), "PC-4", "corp.example/Sites/Berlin");
    fleet.place(&named("PC-2"), "PC-2", "corp.example/Elsewhere");
    assert_eq!(fleet.shown_to(&berlin), [1, 2]);
    fleet.place(&caller(Role::Importer, "import"), "PC-2", "corp.example/Elsewhere");
    assert_eq!(fleet.shown_to(&berlin), [1]);
}

#[test]
fn an_undo_takes_back_the_unit_that_its_import_gave_but_no_need_of_approvals() {
    let (importer, berlin) = (caller(Role::Importer, "import"), desk("dana", &["berlin"]));
    let misplaced = |more| {
        let mut fleet = sites(more);
        let labels = ["PC-2", "PC-4"]
            .map(|name| MachineLabel::read(id(name), "", "", "").in_unit("corp.example/Sites/Berlin"));
        let command = fleet.command(&importer, Action::Access(AccessAction::Label(labels.to_vec())));
        assert_eq!(fleet.replica.again(&command), Reply::Done);
        let machines = vec![id("PC-2"), id("PC-4")];
        let undo = Correction::UndoImport { import: command.request, keys: Vec::new(), machines };
        (fleet, Action::Correct(undo))
    };
    let (mut fleet, undo) = misplaced("");
    assert_eq!(fleet.shown_to(&berlin), [1, 2, 4]);
    fleet.place(&importer, "PC-2", "corp.example/Sites/Berlin/Sales");
    fleet.run(&importer, undo);
    assert_eq!(fleet.shown_to(&berlin), [1, 2], "a later import has placed PC-2");

    let (mut fleet, undo) = misplaced("");
    let lost = fleet.losing(|fleet| drop(fleet.run(&importer, undo)));
    fleet.merge(&lost);
    assert_eq!(fleet.shown_to(&berlin), [1], "a lost undo counts too");
    fleet.place(&importer, "PC-2", "corp.example/Sites/Berlin");
    assert_eq!(fleet.shown_to(&berlin), [1, 2]);

    let (mut fleet, undo) = misplaced(r#", "approval": {"groups": ["berlin"]}"#);
    fleet.run(&importer, undo);
    assert!(fleet.access("PC-4").unit.is_empty() && fleet.needs_approval(4));
}

#[test]
fn a_move_to_another_unit_does_not_end_the_need_of_approvals() {
    let mut fleet = sites(r#", "approval": {"groups": ["berlin"]}"#);
    fleet.place(&caller(Role::Importer, "import"), "PC-2", "corp.example/Elsewhere");
    assert_eq!([2, 4].map(|number| fleet.needs_approval(number)), [true, false]);
}

#[test]
fn a_key_that_also_opens_a_machine_of_another_desk_is_not_shown() {
    let mut fleet = sites("");
    let copy = Escrow { key_id: key_id(9), ..fleet.key("PC-4", "", 1, None) };
    fleet.run(&named("PC-4"), Action::Escrow(copy));
    assert!(fleet.refusal(&desk("dana", &["berlin"]), reveal(1)).contains("also unlocks"));
    fleet.run(&desk("dana", &["berlin", "all"]), reveal(1));
}

#[test]
fn only_an_approver_with_the_machine_decides() {
    let mut fleet = sites(r#", "approval": {"groups": ["berlin"]}"#);
    let [dana, berlin, paris] =
        [("dana", "berlin"), ("bea", "berlin"), ("paul", "paris")].map(|(name, group)| desk(name, &[group]));
    let what = fleet.ask_alone(&dana, &[], 2);
    let own =
        [JournalEntry { place: JournalPlace { journal: Uuid::nil(), sequence: 1 }, previous: [0; 32], what }];
    for (Caller(by, source), counts) in [(&paris, false), (&berlin, true)] {
        let decide = DecideApproval::new(RequestId(Uuid::from_u128(900)), true);
        let pending = PendingEntries { own: &own, from_peers: &[] };
        let decided = judge_approval(
            &fleet.replica.state,
            &pending,
            &alone(&source.clone(), 901),
            by,
            fleet.now,
            &decide,
            &mut None,
        );
        let JournalEvent::ApprovalDecided(decision) = decided.unwrap().unwrap() else { panic!() };
        assert_eq!(decision.denied.is_none(), counts);
    }
    let Reply::ApprovalAsked(asked) = fleet.run(&dana, reveal(2)) else { panic!() };
    let grant = Action::DecideApproval(DecideApproval::new(asked.approval, true));
    assert!(fleet.refusal(&paris, grant.clone()).contains("is not waiting for approval"));
    fleet.run(&berlin, grant);
    assert!(matches!(fleet.run(&dana, reveal(2)), Reply::Revealed(_)));
}

#[test]
fn a_profile_has_the_groups_of_its_invitation() {
    let (mut fleet, officer, id) = (sites(""), caller(Role::Officer, "olga"), RequestId(Uuid::from_u128(7)));
    let invite = |role, groups: &[&str]| {
        let invitee = Invitee::Person { name: "dana".to_owned(), roles: vec![role], groups: scope(groups) };
        Action::Invitation(InvitationAction::Invite { id, invitee, hours: 1 })
    };
    assert!(fleet.refusal(&officer, invite(Role::Officer, &["paris"])).contains("Only help desk roles"));
    for wrong in ["rome", "board"] {
        assert!(fleet.refusal(&officer, invite(Role::Helpdesk, &[wrong])).contains(wrong));
    }
    let Caller(by, source) = caller(Role::HelpdeskAdvanced, "dana");
    let dana = Caller(by, source.with(Credential::Profile(DeviceId::of(&[7; 32]))));
    assert!(dana.1.scope(&fleet.replica.state).unwrap().is_limited(), "an unknown profile reaches nothing");
    fleet.run(&officer, invite(Role::HelpdeskAdvanced, &["paris"]));
    let redeem = InvitationAction::Redeem { id, public_key: [7; 32], peer_address: String::new() };
    fleet.run(&caller(Role::HelpdeskAdvanced, "dana"), Action::Invitation(redeem));
    assert_eq!(fleet.shown_to(&dana), [3]);
}

#[test]
fn lists_and_figures_have_each_machine_of_the_scope_once() {
    let fleet = sites("");
    let (state, census, any) = (&fleet.replica.state, fleet.census(), MachineFilter::default());
    let policy = policy::policy(state).unwrap();
    for (groups, count) in [(&[][..], 4), (&["berlin", "all"], 3), (&["paris"], 1), (&["gone"], 0)] {
        let members = scope(groups).members(&policy);
        let listed = |limit| members.over(state).rows::<Computer>(&[], None, limit).unwrap().len() as u64;
        assert_eq!(
            [census.select(None, &scope(groups), &any).figures().total(), listed(9)],
            [count; 2],
            "{groups:?}"
        );
        assert_eq!(listed(1), count.min(1));
    }
    let groups = census.select(None, &Scope::ALL, &any).by_group(&scope(&["berlin", "all"]));
    let totals: Vec<_> = groups.iter().map(|(name, figures)| (name.as_str(), figures.total())).collect();
    assert_eq!(totals, [("all", 2), ("berlin", 2)]);
    let [foreign, unknown] =
        ["paris", "rome"].map(|group| scope(&["berlin"]).narrowed(group, &policy).unwrap_err());
    assert_eq!(foreign.to_string().replace("paris", "rome"), unknown.to_string());
}

#[test]
fn a_lost_narrowing_of_a_group_limits_its_desk_and_releases_no_agent() {
    let (mut fleet, berlin) = (sites(""), desk("bea", &["berlin"]));
    let policy = r#"{"may_change": "everything", "groups": [{"group": "berlin", "may_change": "nothing"}]}"#;
    let set = policy::commands::SetPolicy { policy: policy.to_owned(), replaces: 0 };
    fleet.run(&caller(Role::Officer, "olga"), Action::SetCompliancePolicy(set));
    let lost = fleet.losing(|fleet| fleet.set_policy(r#"{"groups": {"berlin": ["BER-*"]}}"#));
    assert_eq!(fleet.shown_to(&berlin), [1, 2]);
    fleet.merge(&lost);
    assert_eq!(fleet.shown_to(&berlin), [1]);
    let (told, _) = requirements::of(&fleet.replica.state, &id("PC-2"), fleet.now).unwrap();
    assert_eq!(told.may_change, Some(strongroom_values::requirements::MayChange::Nothing));

    // No edit of the group lifts the limit in passing.
    let mut edited = policy::policy(&fleet.replica.state).unwrap();
    edited.groups.get_mut("berlin").unwrap().reverse();
    fleet.set_policy(&edited.to_json());
    assert_eq!(fleet.shown_to(&berlin), [1]);

    // A machine that leaves the group leaves the desk, although the limit still matches it.
    edited.groups.get_mut("berlin").unwrap().retain(|pattern| pattern != "BER-*");
    fleet.set_policy(&edited.to_json());
    assert_eq!(fleet.shown_to(&berlin), [0; 0]);
    edited.desk_groups.clear();
    fleet.set_policy(&edited.to_json());
    assert_eq!(fleet.shown_to(&berlin), [2]);
}

#[test]
fn a_limit_holds_for_its_own_group_and_only_for_desks() {
    let mut fleet = sites(r#", "desk_groups": {"berlin": ["BER-*", "PC-3*"]}"#);
    assert_eq!(fleet.shown_to(&desk("bea", &["berlin"])), [1]);
    assert_eq!(fleet.shown_to(&desk("bea", &["berlin", "all"])), [1, 2, 4]);
    let (state, policy) = (&fleet.replica.state, policy::policy(&fleet.replica.state).unwrap());
    for (groups, filter, expected) in [
        (&["berlin", "all"][..], "berlin", (false, true)),
        (&["berlin", "all"], "all", (true, false)),
        (&[], "berlin", (true, false)),
    ] {
        let members = desk("bea", groups).1.members(state).unwrap().narrowed(filter, &policy).unwrap();
        let found = (members.has(state, &id("PC-2")).unwrap(), members.has_partial_groups());
        assert_eq!(found, expected, "{groups:?} {filter}");
    }
}

#[test]
fn a_limited_desk_does_not_see_the_accounts_that_never_become_users() {
    let fleet = sites(r#", "users": {"never": ["tech@corp.example"]}"#);
    for (groups, is_shown) in [(&[][..], true), (&["berlin"], false)] {
        let mut policy = policy::policy(&fleet.replica.state).unwrap();
        scope(groups).hide_others(&mut policy);
        assert_eq!(policy.to_json().contains("tech@"), is_shown);
    }
}

#[test]
fn a_cache_on_either_side_of_a_scope_shows_no_more_than_the_scope() {
    let fleet = sites("");
    let state = &fleet.replica.state;
    let members = |group| scope(&[group]).members(&policy::policy(state).unwrap());
    let (berlin, all) = (members("berlin"), members("all"));
    let check = |rows: &dyn Rows, expected: &[&str]| {
        // The second time, the cache answers.
        for _ in 0..2 {
            let listed: Vec<Computer> = rows.rows(&[], None, 9).unwrap();
            assert_eq!(Vec::from_iter(listed.iter().map(|machine| machine.id.as_str())), expected);
            assert_eq!(rows.row::<Computer>(b"PC-4").unwrap().is_some(), expected.contains(&"PC-4"));
            assert_eq!(rows.shared::<Computer>(b"PC-4").unwrap().is_some(), expected.contains(&"PC-4"));
        }
    };
    let cached = Cached::new(state);
    check(&all.over(&cached), &["PC-2", "PC-4"]);
    check(&berlin.over(&cached), &["BER-1", "PC-2"]);
    check(&Cached::new(&berlin.over(state)), &["BER-1", "PC-2"]);
    check(&all.over(&berlin.over(&cached)), &["PC-2"]);
}
