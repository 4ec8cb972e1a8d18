use strongroom_values::words::Enforcement;

use super::*;
use crate::computers::reported::state::MachineState;
use crate::state::memory::Memory;

fn state(error: u32) -> MachineState {
    MachineState { enforcement: Enforcement::Enforced, error: Some(error), volumes: Vec::new() }
}

fn day(days: u64) -> u64 {
    days * DAY_MS
}

/// An empty history.
fn begin(rows: &Memory) -> ComplianceHistory<'_> {
    ComplianceHistory::read(rows, &"PC-0001".parse().unwrap()).unwrap()
}

fn report(history: &mut ComplianceHistory<'_>, at: u64, error: u32) {
    history.add(ReportTime::new(Timestamp(at), Timestamp(at)), &state(error)).unwrap();
    history.bound(Timestamp(at)).unwrap();
}

/// Each run as its state, its beginning and its repeats.
fn runs(history: &mut ComplianceHistory<'_>) -> Vec<(u32, u64, Vec<u64>)> {
    let run = |run: ComplianceChange| {
        (run.state.error.unwrap(), run.at.0, run.again.iter().map(|time| time.at.0).collect())
    };
    history.runs().into_iter().map(run).collect()
}

#[test]
fn a_late_report_splits_a_run_of_another_state_and_extends_one_of_its_own() {
    let rows = Memory::new();
    let mut history = begin(&rows);
    for (at, error) in [(10, 1), (30, 1), (50, 1), (70, 2)] {
        report(&mut history, at, error);
    }
    assert_eq!(runs(&mut history), [(1, 10, vec![30, 50]), (2, 70, vec![])]);
    report(&mut history, 40, 3);
    assert_eq!(runs(&mut history), [(1, 10, vec![30]), (3, 40, vec![]), (1, 50, vec![]), (2, 70, vec![])]);
    report(&mut history, 45, 1);
    report(&mut history, 35, 3);
    report(&mut history, 5, 1);
    report(&mut history, 60, 2);
    let expected = [(1, 5, vec![10, 30]), (3, 35, vec![40]), (1, 45, vec![50]), (2, 60, vec![70])];
    assert_eq!(runs(&mut history), expected);
    report(&mut history, 1, 2);
    assert_eq!(runs(&mut history)[..2], [(2, 1, vec![]), (1, 5, vec![10, 30])]);
    report(&mut history, 40, 3);
    assert_eq!(runs(&mut history)[1..], expected, "reported twice");
}

#[test]
fn the_state_at_a_time_is_that_of_the_last_report_before_it() {
    let rows = Memory::new();
    let mut history = begin(&rows);
    for (at, error) in [(10, 1), (20, 2), (30, 2)] {
        report(&mut history, at, error);
    }
    let runs = history.runs();
    let found = |at| as_of(&runs, Timestamp(at)).map(|run| (run.state.error, run.at.0));
    assert_eq!(found(9), None);
    assert_eq!(found(10), Some((Some(1), 10)));
    assert_eq!(found(19), Some((Some(1), 10)));
    assert_eq!(found(20), Some((Some(2), 20)));
    assert_eq!(found(u64::MAX), Some((Some(2), 20)));
    assert_eq!(as_of(&[], Timestamp(1)), None);
    let last_report = |at| runs[1].last_report_by(Timestamp(at)).map(|at| at.0);
    assert_eq!(
        [last_report(19), last_report(20), last_report(29), last_report(30)],
        [None, Some(20), Some(20), Some(30)]
    );
}

#[test]
fn the_last_repeat_of_each_span_is_kept_whatever_the_order_of_arrival() {
    let times: Vec<u64> = (0..HISTORY_MAX_DAYS).map(|days| day(days) + days % 7).collect();
    let rows = Memory::new();
    let (mut one, mut other) = (begin(&rows), begin(&rows));
    for at in &times {
        report(&mut one, *at, 1);
    }
    for step in 0..times.len() {
        // 39 and the number of times have no common divisor, so that each time comes once, in another
        // order.
        report(&mut other, times[step * 39 % times.len() + step / times.len()], 1);
    }
    let kept = one.runs();
    for step in (0..times.len()).rev() {
        report(&mut other, times[step], 1);
    }
    assert_eq!(kept, other.runs());
    assert!(kept[0].again.len() <= AGAIN_MAX);
    for (days, at) in times.iter().enumerate() {
        let last = kept[0].last_report_by(Timestamp(day(days as u64 + 1) - 1)).unwrap();
        assert!((day(days as u64)..=*at).contains(&last.0), "silent on day {days} since {last}");
    }
    assert_eq!(kept[0].last_report_by(Timestamp(u64::MAX)), Some(Timestamp(*times.last().unwrap())));
}

#[test]
fn the_first_arrival_of_a_late_report_is_kept() {
    let rows = Memory::new();
    let mut history = begin(&rows);
    let mut report = |at: u64, stamp: u64| {
        history.add(ReportTime::new(Timestamp(at), Timestamp(stamp)), &state(1)).unwrap();
    };
    report(day(3), day(3) + AT_ONCE_MAX_MS);
    report(day(1), day(5));
    report(day(2), day(9));
    report(day(2), day(6));
    report(day(2), day(7));
    let run = history.runs().remove(0);
    let late: Vec<_> = run.report_times().map(|time| (time.at.0, time.late.map(|late| late.0))).collect();
    assert_eq!(late, [(day(1), Some(day(5))), (day(2), Some(day(6))), (day(3), None)]);
    let known = |at: u64| run.report_times().any(|time| time.is_known_by(Timestamp(at)));
    assert_eq!([day(1), day(2), day(3) - 1, day(3)].map(known), [false, false, false, true]);
}

#[test]
fn the_newest_runs_are_open_and_closed_ones_take_no_report() {
    let rows = Memory::new();
    let mut history = begin(&rows);
    for at in 0..OPEN_RUNS_MAX as u64 {
        report(&mut history, at, (at % 2) as u32);
    }
    assert_eq!((history.runs().len(), history.floor()), (OPEN_RUNS_MAX, None));
    report(&mut history, OPEN_RUNS_MAX as u64, 2);
    assert_eq!((history.runs().len(), history.dropped()), (OPEN_RUNS_MAX, None));
    assert_eq!(history.floor(), Some(Moment { at: Timestamp(0), rank: state(0).rank() }));
    let before = history.runs();
    report(&mut history, 0, 0);
    assert_eq!(history.runs(), before);
    assert_eq!(history.into_writes().changed.len(), OPEN_RUNS_MAX + 1);
}

#[test]
fn a_late_report_changes_only_the_days_up_to_the_next_check_in_of_a_long_run() {
    let rows = Memory::new();
    let mut history = begin(&rows);
    (0..300_u64).for_each(|days| report(&mut history, day(days) + 500, 1));
    history.add(ReportTime::new(Timestamp(day(130) + 900), Timestamp(day(300))), &state(2)).unwrap();
    let runs = history.runs();
    let state_after = |days: u64| as_of(&runs, Timestamp(day(days + 1) - 1)).unwrap().state.error;
    assert_eq!([129, 130, 131].map(state_after), [Some(1), Some(2), Some(1)]);
}

#[test]
fn the_state_at_the_oldest_time_in_range_is_known_however_early_it_began() {
    let rows = Memory::new();
    let mut history = begin(&rows);
    report(&mut history, 0, 1);
    report(&mut history, day(10), 2);
    report(&mut history, day(HISTORY_MAX_DAYS + 9), 3);
    assert_eq!(history.runs().len(), 3, "the first run still holds the oldest time in range");
    report(&mut history, day(HISTORY_MAX_DAYS + 10), 3);
    assert_eq!(runs(&mut history)[0].0, 2);
    report(&mut history, day(5_000), 3);
    assert_eq!(
        runs(&mut history),
        [(3, day(HISTORY_MAX_DAYS + 9), vec![day(HISTORY_MAX_DAYS + 10), day(5_000)])]
    );
}
