//! A census of several segments: its pages, its search, and what it does when it loses track.

use std::sync::LazyLock;

use proptest::sample::{select, subsequence};
use strongroom_domain::policy::commands::SetPolicy;
use strongroom_domain::reports::census::MachineLine;
use strongroom_domain::reports::kept::STEP_MACHINES;
use strongroom_domain::reports::kept::needle::{Field, Needle};
use strongroom_domain::search::list::described_by;
use strongroom_domain::state::StateExt as _;
use strongroom_domain::testing::{TestReplica, day};
use strongroom_rows::encoding;
use strongroom_values::ids::Role;
use strongroom_values::words::{FindingKind, ReasonKind, Status};

use super::*;
use crate::properties::compliance::report;

const MACHINES: u64 = 300;
const TODAY: u64 = 2_000;

/// Names in both cases, so that their order is not that of the ids. Many have reported at the same time.
static FLEET: LazyLock<(Memory, Vec<Bundle>, Arc<KeptCensus>)> = LazyLock::new(|| {
    let mut replica = TestReplica::new();
    replica.set_policy_on(1, r#"{"groups": {"berlin": ["BER-*"], "sevens": ["*7"]}}"#.to_owned());
    for number in 0..MACHINES {
        let mut report = report(0, day(TODAY - number * 7 % 45).0, (number % 31) as u8, (number % 11) as u8);
        report.machine =
            format!("{}-{number}", ["BER", "ber", "Lon", "zrh"][number as usize % 4]).parse().unwrap();
        report.name = if number % 5 == 0 { format!("Jörgs Mac {number}") } else { String::new() };
        (report.make, report.model) = ("Contoso".to_owned(), format!("Book {}", 13 + number / 140));
        replica.apply_at(Role::Importer, day(TODAY - 1), Action::ReportCompliance(vec![report]));
    }
    let census = Follower::default().follow(&replica.state, day(TODAY));
    assert!(census.segments.len() > 2 && census.machines() == MACHINES as usize);
    (replica.state.clone(), bundles(&replica.state), census)
});

fn filter() -> impl Strategy<Value = MachineFilter> {
    let verdict = (
        subsequence(vec![Status::NonCompliant, Status::Unknown, Status::Compliant], 0..3),
        subsequence(vec![FindingKind::MachineSilent, FindingKind::RecoveryKeyMissing], 0..2),
        subsequence(vec![ReasonKind::NotEncrypted, ReasonKind::Stale], 0..2),
    );
    let pattern = prop::option::of(select(vec!["ber-*", "*-1?", "*JÖRG*", "*none*", "*"]));
    let user = prop::option::weighted(0.3, select(vec![r"corp\USER1", r"CORP\nobody"]));
    (verdict, pattern, user).prop_map(|((statuses, findings, reasons), pattern, user)| MachineFilter {
        statuses,
        findings,
        reasons,
        machine: pattern.map(|text| text.parse().unwrap()),
        user: user.map(|text| text.parse().unwrap()),
        ..MachineFilter::default()
    })
}

proptest! {
    #[test]
    fn pages_and_exports_have_what_a_pass_over_all_machines_finds(
        filter in filter(),
        order in select(&LineOrder::ALL[..]),
        groups in subsequence(vec!["berlin", "sevens"], 0..3),
        past in prop::option::weighted(0.3, (1..40_u64).prop_map(|days| Timestamp((TODAY - days) * DAY_MS - 1))),
        (limit, names_users, by_pass) in (20..70_usize, any::<bool>(), any::<bool>()),
    ) {
        let (state, bundles, kept) = &*FLEET;
        let (scope, reveals) = (Scope::new(groups).unwrap(), policy::policy(state).unwrap());
        let (members, rules) = (scope.clone().members(&reveals), kept.rules().clone());
        let own = || bundles.iter().filter(|bundle| members.has_bundle(bundle));
        let query = MachineQuery { filter: filter.clone(), names_users, ..MachineQuery::of_all(past, kept.at) };
        let mut lines: Vec<_> = own().filter_map(|bundle| MachineLine::judge(bundle, &query, &rules)).collect();
        lines.retain(|line| line.matches(&filter));
        lines.sort_by_cached_key(|line| line.sort_key(order));

        // The kept census has only the present users, so a node counts the fleet for the users of a past day.
        let needs_pass = filter.user.is_some();
        let counted;
        let selection = if let Some(day) = past.filter(|_| !by_pass && !needs_pass) {
            let mut numbered = Numbered::default();
            numbered.copy(state);
            counted = kept.with_reports_of(day, || Ok::<_, strongroom_domain::state::StateError>(numbered.clone())).unwrap();
            counted.select(past, &scope, &filter)
        } else if past.is_some() && (needs_pass || matches!(order, LineOrder::OldestReport | LineOrder::NewestReport)) {
            counted = KeptCensus::count(bundles.iter().cloned().map(Ok::<_, ()>), &query, rules.clone()).unwrap();
            counted.select(None, &scope, &filter)
        } else {
            kept.select(past, &scope, &filter)
        };
        let (mut listed, mut previous, mut next) = (Vec::new(), None, Some(Vec::new()));
        while let Some(after) = next {
            let page = selection.page(order, &after, limit);
            prop_assert_eq!((&page.previous, page.matches), (&previous, Some(lines.len() as u64)));
            listed.extend(page.machines);
            (previous, next) = (Some(after), page.next);
        }
        prop_assert_eq!(listed, lines.into_iter().map(|line| line.machine).collect::<Vec<_>>());

        check_rows(kept, &scope, &MachineQuery { as_of: false, at: kept.at, ..query }, own());
    }
}

#[test]
fn a_search_pages_through_its_matches_in_every_segment() {
    let (_, bundles, census) = &*FLEET;
    let number = |id: &str| id.rsplit('-').next().unwrap().parse::<u64>().unwrap();
    type IsMatch = fn(&str, u64) -> bool;
    let cases: [(&str, IsMatch); 4] = [
        ("contoso book 15", |_, number| number >= 280),
        ("ZRH 2", |id, _| id.starts_with("zrh-2")),
        ("jorgs", |_, number| number % 5 == 0),
        ("fabrikam", |_, _| false),
    ];
    for (text, is_match) in cases {
        let ids = bundles.iter().map(|bundle| bundle.machine.id.to_string());
        let expected = Vec::from_iter(ids.filter(|id| is_match(id, number(id))));
        let (matches, any) =
            (described_by(census, &text.parse().unwrap()).into_iter().collect(), MachineFilter::default());
        let selection = census.select(None, &Scope::ALL, &any).among(&matches);
        let (mut listed, mut next) = (Vec::new(), Some(Vec::new()));
        while let Some(after) = next {
            let page = selection.page(LineOrder::Urgency, &after, 7);
            assert_eq!(page.matches, Some(expected.len() as u64), "{text}");
            listed.extend(page.machines.into_iter().map(String::from));
            next = page.next;
        }
        listed.sort();
        assert_eq!(listed, expected, "{text}");
    }
}

fn machine(name: &str) -> Computer {
    Computer::first_heard_of(name.parse().unwrap(), day(TODAY))
}

fn found(census: &KeptCensus, part: &str) -> Vec<String> {
    let needle = Needle { field: Field::Names, text: part.to_owned(), is_whole: false };
    census.candidates(&needle).map(|id| String::from_utf8(id).unwrap()).collect()
}

/// Machines for more than two steps.
fn bare_fleet() -> Memory {
    let mut state = Memory::new();
    (0..STEP_MACHINES * 2 + 1).for_each(|number| state.put(&machine(&format!("PC-{number:04}"))));
    state
}

#[test]
fn changes_behind_and_ahead_of_a_count_are_not_lost() {
    let (mut state, mut follower) = (bare_fleet(), Follower::default());
    follower.note(&state);
    assert!(!follower.step(day(TODAY)) && !follower.keeper.census().is_whole);
    ["A-NEW", "Z-NEW"].iter().for_each(|name| state.put(&machine(name)));
    state.delete::<Computer>(b"PC-0000");
    follower.check(&state, day(TODAY), &[]);
    assert_eq!(found(follower.keeper.census(), "new"), ["A-NEW", "Z-NEW"]);
    assert_eq!(found(follower.keeper.census(), "pc0").len(), STEP_MACHINES * 2);
}

#[test]
fn one_change_costs_one_machine_and_a_policy_costs_all_only_if_it_judges_otherwise() {
    let (mut replica, mut follower) = (TestReplica::new(), Follower::default());
    bare_fleet().all::<Computer>().unwrap().iter().for_each(|machine| replica.state.put(machine));
    let mut cost = |replica: &TestReplica| {
        let before = follower.keeper.changes();
        follower.follow(&replica.state, day(TODAY));
        (follower.keeper.changes() - before) as usize
    };
    let all = cost(&replica);
    replica.apply_at(
        Role::Importer,
        day(TODAY),
        Action::ReportCompliance(vec![report(1, day(TODAY).0, 2, 0)]),
    );
    assert_eq!([cost(&replica), cost(&replica)], [1, 0]);
    replica.keep_audit_for(400, TODAY);
    assert_eq!(cost(&replica), 0);
    let policy = SetPolicy { policy: r#"{"stale_days": 3}"#.to_owned(), replaces: 0 };
    replica.apply_at(Role::Officer, day(TODAY), Action::SetCompliancePolicy(policy));
    assert_eq!(cost(&replica), all + 1);
}

#[test]
fn a_census_that_loses_track_is_still_shown_and_counts_again() {
    let (state, mut follower) = (bare_fleet(), Follower::default());
    follower.follow(&state, day(TODAY));
    // As after the installation of a snapshot, in which the numbers may stand for other machines.
    let mut other = state.clone();
    [&b"PC-0000"[..], b"PC-0200", b"PC-0256"].iter().for_each(|id| other.delete::<Computer>(id));
    other.put(&machine("NEW"));
    follower.seen = Numbered::default();
    follower.seen.copy(&other);
    follower.keeper.note(&ChangedRows::default());
    let shown = follower.keeper.census();
    assert!(shown.is_whole && !shown.is_current && follower.keeper.backlog() == shown.machines());
    follower.check(&other, day(TODAY), &[]);

    follower.seen = Numbered::default();
    follower.keeper.note(&ChangedRows::default());
    assert_eq!(follower.follow(&Memory::new(), day(TODAY)).segments.len(), 0);
}

/// The keeper after a restart, and how many machines it then judges until it is current.
fn restart(follower: &mut Follower, state: &Memory) -> u64 {
    fn saved<T: serde::Serialize + serde::de::DeserializeOwned>(value: &T) -> T {
        encoding::decode(&encoding::encode(value)).unwrap()
    }
    let segments =
        follower.keeper.census().segments.iter().map(|own| Arc::new(saved(&*own.without_former_names())));
    follower.keeper = saved(&follower.keeper).resume(segments.collect());
    follower.check(state, day(TODAY), &[]);
    follower.keeper.changes()
}

#[test]
fn a_saved_census_judges_only_what_was_left_and_what_has_changed() {
    let (mut state, mut follower) = (bare_fleet(), Follower::default());
    follower.note(&state);
    follower.step(day(TODAY));
    assert_eq!(restart(&mut follower, &state), STEP_MACHINES as u64 + 1, "the rest of the first count");
    assert_eq!(restart(&mut follower, &state), 0);
    state.put(&machine("NOTED"));
    follower.note(&state);
    state.put(&machine("MISSED"));
    state.delete::<Computer>(b"PC-0007");
    assert_eq!(restart(&mut follower, &state), 3);
}

#[test]
fn machines_that_come_and_change_one_by_one_are_all_found_by_their_present_names() {
    let (mut state, mut follower) = (Memory::new(), Follower::default());
    for step in 0..400 {
        let mut computer = machine(&format!("PC-{:03}", step * 61 % 200));
        computer.access.names = vec![format!("{}-{step}", if step < 200 { "old" } else { "new" })];
        state.put(&computer);
        follower.follow(&state, day(TODAY));
    }
    assert_eq!(restart(&mut follower, &state), 0);
    let census = follower.keeper.census();
    assert_eq!((census.segments.len(), found(census, "old").len(), found(census, "new").len()), (2, 0, 200));
}

#[test]
fn a_clock_that_was_a_year_ahead_leaves_nothing_behind() {
    let (mut state, mut follower) = (Memory::new(), Follower::default());
    state.put(&machine("PC-1"));
    for today in [TODAY, TODAY + 365, TODAY + 1, TODAY + 40] {
        follower.check(&state, day(today), &[1]);
        assert_eq!(follower.keeper.census().at, day(today));
    }
}
