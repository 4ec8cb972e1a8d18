//! The census that is kept equals a fresh count, whatever happens to the machines and however time passes.

mod lists;

use std::ops::ControlFlow;
use std::sync::Arc;

use proptest::prelude::*;
use strongroom_domain::callers::scope::Scope;
use strongroom_domain::compliance::mode::ModeSubject;
use strongroom_domain::compliance::{self, ReportRules};
use strongroom_domain::computers::Computer;
use strongroom_domain::computers::exemption::ExemptionRuling;
use strongroom_domain::dispatch::Action;
use strongroom_domain::policy::{self, patterns::PatternSet};
use strongroom_domain::reports::census::{Census, LineOrder, MachineLine, UNPROTECTED};
use strongroom_domain::reports::kept::{
    CensusKeeper, ChangedRows, DetailCounts, Figures, KeptCensus, ModeCounts,
};
use strongroom_domain::reports::{
    Bundle, Cell, Condition, MachineFilter, MachineQuery, MigrationStage, ReportBuilder, ReportKind,
};
use strongroom_domain::state::Table;
use strongroom_domain::state::memory::Memory;
use strongroom_domain::testing::apply;
use strongroom_domain::testing::numbered::Numbered;
use strongroom_values::ids::{LogPosition, Timestamp};
use strongroom_values::tally::{DAY_MS, HOUR_MS};

use super::properties::commands::commands;

/// A keeper that learns of the changes as from a store.
#[derive(Default)]
pub(super) struct Follower {
    keeper: CensusKeeper,
    seen: Numbered,
}

impl Follower {
    fn note(&mut self, state: &Memory) {
        self.keeper.note(&self.seen.copy(state));
    }

    /// Returns whether the census is current.
    fn step(&mut self, now: Timestamp) -> bool {
        self.keeper.step(&self.seen, LogPosition::default(), now).unwrap();
        self.keeper.census().is_current
    }

    pub fn follow(&mut self, state: &Memory, now: Timestamp) -> Arc<KeptCensus> {
        self.note(state);
        assert!((0..100).any(|_| self.step(now)), "it never catches up");
        self.keeper.census().clone()
    }

    /// Follows the changes, and compares with a fresh count and a fresh report: of now, and of the end of earlier days.
    #[track_caller]
    pub fn check(&mut self, state: &Memory, now: Timestamp, days_ago: &[u64]) {
        let census = self.follow(state, now);
        let (bundles, rules) = (bundles(state), ReportRules::read(state).unwrap());
        assert_eq!(
            (census.rules(), census.policy()),
            (&rules, &compliance::compliance_policy(state).unwrap())
        );
        check_rows(&census, &Scope::ALL, &MachineQuery::of_all(None, census.at), bundles.iter());
        check_conditions(&census, &bundles);
        check_modes(&census, state);

        let day_ends = days_ago.iter().map(|days| Some(Timestamp((now.0 / DAY_MS + 1 - days) * DAY_MS - 1)));
        for past in day_ends.chain([None]) {
            assert!(past.is_none_or(|past| census.has_past(past)));
            let mut fresh = Census::new(&MachineQuery::of_all(past, census.at), rules.clone());
            bundles.iter().for_each(|bundle| drop(fresh.add(bundle)));
            let mut course = fresh.course;
            course.pop();
            // The released census knows no row of an agent, and so neither its findings nor the reports of other devices.
            let (query, mut figures) = (MachineQuery::of_all(past, census.at), Figures::default());
            for line in bundles.iter().filter_map(|bundle| MachineLine::judge(bundle, &query, &rules)) {
                *figures.statuses.entry(line.verdict.status).or_default() += 1;
                line.kinds.iter().for_each(|kind| *figures.findings.entry(*kind).or_default() += 1);
                let unprotected = UNPROTECTED.into_iter().filter(|kind| line.fails_for(*kind));
                unprotected.for_each(|kind| *figures.unprotected.entry(kind).or_default() += 1);
            }
            let course: Vec<_> = course.into_iter().map(|(week, counts)| (week.at, counts)).collect();
            let any = MachineFilter::default();
            let kept = census.select(past, &Scope::ALL, &any);
            assert_eq!((kept.figures(), kept.trend()), (figures, course), "{past:?} at {now}");
        }
    }
}

/// Compares the lists and the numbers of lost and retired machines with their rows.
#[track_caller]
fn check_conditions(census: &KeptCensus, bundles: &[Bundle]) {
    let (query, any) = (MachineQuery::of_all(None, census.at), MachineFilter::default());
    let machines = bundles.iter().filter(|bundle| !bundle.machine.id.is_stand_in());
    let lines =
        Vec::from_iter(machines.filter_map(|own| MachineLine::judge_any(own, &query, census.rules())));
    for condition in [Condition::Lost, Condition::Retired] {
        let holds = |line: &&MachineLine| match condition {
            Condition::Lost => line.is_lost,
            _ => line.is_retired,
        };
        let mut expected = Vec::from_iter(lines.iter().filter(holds));
        expected.sort_by_key(|line| line.sort_key(LineOrder::Urgency));
        let machines = census.machines_in(condition).collect();
        let selection = census.select(None, &Scope::ALL, &any).among(&machines);
        let listed = selection.page(LineOrder::Urgency, &[], lines.len() + 1).machines;
        assert_eq!(listed, Vec::from_iter(expected.iter().map(|line| line.machine.clone())), "{condition}");
        assert_eq!(selection.count_in(condition), expected.len() as u64, "{condition}");
    }
}

/// Compares the numbers of each group and mode with what each agent is told.
#[track_caller]
fn check_modes(census: &KeptCensus, state: &Memory) {
    let (reveals, mut expected) = (policy::policy(state).unwrap(), ModeCounts::default());
    let policy = compliance::compliance_policy(state).unwrap();
    for Computer { id, first_seen, .. } in state.all().unwrap() {
        let subject = ModeSubject::read(state, &id, &id).unwrap();
        if !id.is_stand_in() && !subject.is_retired && first_seen <= census.at {
            let groups =
                reveals.machine_groups().filter(|(_, own)| PatternSet::new(*own).matches(&subject.targets));
            expected.add(&Vec::from_iter(groups.map(|(name, _)| name.clone())), policy.decide(&subject), 1);
        }
    }
    assert_eq!(census.count_modes(), Some(expected));
}

/// Compares the reports that a census has with fresh ones of the same `bundles`.
#[track_caller]
fn check_rows<'a>(
    census: &KeptCensus,
    scope: &Scope,
    query: &MachineQuery,
    bundles: impl Iterator<Item = &'a Bundle> + Clone,
) {
    check_migration(census, scope, bundles.clone());
    check_details(census, scope, bundles.clone());
    for kind in ReportKind::ALL.into_iter().filter(|kind| KeptCensus::has_report(*kind)) {
        let query = MachineQuery { kind, ..query.clone() };
        let mut fresh = ReportBuilder::new(query.clone(), census.rules().clone());
        let rows = bundles.clone().flat_map(|bundle| fresh.add(bundle));
        let rows: Vec<Vec<_>> = rows.map(|row| row.into_iter().map(Cell::into_text).collect()).collect();
        if kind == ReportKind::Enterprise {
            assert_eq!(
                census.select(None, scope, &query.filter).overview(),
                (fresh.finish(), fresh.machines())
            );
        } else {
            let mut kept = Vec::new();
            let take = |cells: &[&str]| {
                kept.push(cells.iter().map(ToString::to_string).collect::<Vec<_>>());
                Ok::<_, ()>(ControlFlow::Continue(()))
            };
            census.rows(scope, &query).read(take).unwrap();
            assert_eq!((kept.concat(), kept.len() as u64), (rows.concat(), fresh.machines()));
        }
    }
}

/// Compares the stages in a census with the migration report on the same `bundles`.
#[track_caller]
fn check_migration<'a>(census: &KeptCensus, scope: &Scope, bundles: impl Iterator<Item = &'a Bundle>) {
    let query = MachineQuery { kind: ReportKind::Migration, ..MachineQuery::of_all(None, census.at) };
    let [machine, migration] = ["machine", "migration"].map(|name| query.kind.column(name).unwrap());
    let mut fresh = ReportBuilder::new(query.clone(), census.rules().clone());
    let rows = Vec::from_iter(bundles.flat_map(|bundle| fresh.add(bundle)));
    let selection = census.select(None, scope, &query.filter);
    for stage in MigrationStage::ALL {
        let at_stage = rows.iter().filter(|row| row[migration].to_string() == stage.as_str());
        let expected = Vec::from_iter(at_stage.map(|row| row[machine].to_string()));
        assert_eq!(selection.count_stages().get(&stage).copied().unwrap_or(0), expected.len() as u64);
        let listed = |after| Vec::from_iter(selection.at_stages(&[stage], after).map(String::from));
        assert_eq!(listed(""), expected);
        if let Some(middle) = expected.get(expected.len() / 2) {
            assert_eq!(listed(middle), expected[expected.len() / 2 + 1..]);
        }
    }
}

/// Compares the counts of models and errors in a census with the report of details on the same `bundles`.
#[track_caller]
fn check_details<'a>(census: &KeptCensus, scope: &Scope, bundles: impl Iterator<Item = &'a Bundle>) {
    let query = MachineQuery { kind: ReportKind::EnterpriseDetails, ..MachineQuery::of_all(None, census.at) };
    let columns = ["status", "model", "error"].map(|name| query.kind.column(name).unwrap());
    let mut fresh = ReportBuilder::new(query.clone(), census.rules().clone());
    let mut expected = DetailCounts::default();
    for row in bundles.flat_map(|bundle| fresh.add(bundle)) {
        let [status, model, error] = columns.map(|column| row[column].to_string().trim().to_owned());
        *expected.models.entry(model).or_default() += 1;
        if !status.contains("exempt") {
            *expected.errors.entry(error).or_default() += 1;
        }
    }
    expected.models.remove("");
    expected.errors.remove("");
    assert_eq!(census.select(None, scope, &query.filter).count_details(), expected);
}

fn bundles(state: &Memory) -> Vec<Bundle> {
    state
        .all::<Computer>()
        .unwrap()
        .into_iter()
        .map(|machine| Bundle::read(state, machine).unwrap())
        .collect()
}

/// The random commands have times of up to two seconds. This spreads them over 80 days, on whole hours, so that some fall on
/// the end of a day or of a period.
fn spread(at: &mut Timestamp) {
    at.0 = 2_000 * DAY_MS + at.0 * HOUR_MS;
}

proptest! {
    #[test]
    fn kept_figures_and_rows_equal_a_fresh_count(
        mut commands in commands(),
        (grace_days, stale_days) in (0..9_u32, 1..9_u32),
        waits in prop::collection::vec((0..150_u64, 0..2_u64, 1..30_u64), 12),
    ) {
        let (mut state, mut follower, mut now) = (Memory::new(), Follower::default(), Timestamp(0));
        let mut times: Vec<_> = commands.iter().map(|command| command.at).collect();
        times.sort();
        for (index, (command, at)) in (1..).zip(commands.iter_mut().zip(times)) {
            command.at = at;
            spread(&mut command.at);
            match &mut command.action {
                Action::ReportCompliance(reports) => reports.iter_mut().for_each(|report| spread(&mut report.at)),
                Action::NoteContact(contacts) => contacts.iter_mut().for_each(|contact| spread(&mut contact.at)),
                Action::DecideExemption(decided) => {
                    if let ExemptionRuling::Grant { until: Some(until) } = &mut decided.decision {
                        spread(until);
                    }
                }
                Action::SetCompliancePolicy(set) => {
                    set.policy = format!(r#"{{"stale_days": {stale_days}, "grace_days": {grace_days}, "rotation_days": 2}}"#);
                }
                _ => {}
            }
            apply(&mut state, LogPosition { term: 1, index }, command).unwrap();
            now = command.at;
            follower.check(&state, now, &[]);
        }
        if state.count(Table::Audit) > 0 {
            crate::trail_index::check(&state);
        }
        for (hours, millisecond, days_ago) in waits {
            now = Timestamp((now.0 / HOUR_MS + hours) * HOUR_MS + millisecond);
            follower.check(&state, now, &[days_ago]);
        }
    }
}
