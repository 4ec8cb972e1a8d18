//! The runner, with paused time.

use std::future::pending;

use strongroom_util::task::spawn_blocking;

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

/// A duty whose outcome the test decides.
struct Probe {
    duties: Duties,
    outcome: Arc<Mutex<Outcome>>,
    /// The second of each run.
    runs: Arc<Mutex<Vec<u64>>>,
}

type Outcome = fn() -> Result<Next, Failure>;

const WORKS: Outcome = || Ok(Next::AsUsual);
const FAILS: Outcome = || Err(Failure::new("the disk\nis gone"));
const WAITS: Outcome = || Err(Failure::excused("no leader"));

impl Probe {
    /// Returns half a second after the start, so that the test never acts at the moment of a run.
    async fn start(duties: Duties, schedule: Schedule, outcome: Outcome) -> Self {
        let probe = Self { duties, outcome: Arc::new(Mutex::new(outcome)), runs: Arc::default() };
        let (outcome, runs, began) = (probe.outcome.clone(), probe.runs.clone(), Instant::now());
        let step = move || {
            let (outcome, runs) = (outcome.clone(), runs.clone());
            async move {
                lock(&runs).push(began.elapsed().as_secs());
                let outcome = *lock(&outcome);
                outcome()
            }
        };
        probe.duties.start("probe", schedule.repeat(step));
        sleep(SECOND / 2).await;
        probe
    }

    async fn go_on(&self, outcome: Outcome, time: Duration) -> DutyStatus {
        *lock(&self.outcome) = outcome;
        sleep(time).await;
        self.duties.status().remove(0)
    }

    fn last_success_age(&self) -> Option<Duration> {
        let duty = lock(&self.duties.all)["probe"].clone();
        lock(&duty.history).last_success.map(|at| at.elapsed())
    }

    fn runs(&self) -> Vec<u64> {
        lock(&self.runs).clone()
    }
}

#[tokio::test(start_paused = true)]
async fn a_step_runs_by_its_timer_until_it_is_complete() {
    let probe = Probe::start(Duties::default(), Schedule::every(2 * SECOND).first_after(SECOND), WORKS).await;
    probe.go_on(WORKS, 3 * SECOND).await;
    probe.go_on(|| Ok(Next::After(10 * SECOND)), 2 * SECOND).await;
    probe.go_on(|| Ok(Next::Never), HOUR).await;
    assert_eq!(probe.runs(), [1, 3, 5, 15]);
}

#[tokio::test(start_paused = true)]
async fn a_change_wakes_a_duty_and_many_changes_cause_one_run_after_each_pause() {
    let (change, changes) = watch::channel(());
    let probe = Probe::start(Duties::default(), Schedule::on(changes, 2 * SECOND), WORKS).await;
    sleep(HOUR).await;
    assert_eq!(probe.runs(), [0], "it does not poll");
    for _ in 0..3_000 {
        change.send_replace(());
        sleep(SECOND / 1_000).await;
    }
    drop(change);
    sleep(HOUR).await;
    assert_eq!(probe.runs(), [0, 3_600, 3_602, 3_604], "the last changes are not missed");
}

#[tokio::test(start_paused = true)]
async fn a_retry_and_a_duty_that_needs_the_clock_wait_for_no_change() {
    let (_change, changes) = watch::channel(());
    let schedule = Schedule::on(changes, SECOND).or_after(9 * SECOND).retry_after(3 * SECOND);
    let probe = Probe::start(Duties::default(), schedule, FAILS).await;
    probe.go_on(WORKS, 25 * SECOND).await;
    assert_eq!(probe.runs(), [0, 3, 13, 23]);
}

#[tokio::test(start_paused = true)]
async fn a_stop_ends_a_duty_and_drops_what_it_holds() {
    let stop = CancellationToken::new();
    let probe = Probe::start(Duties::default().until(&stop), Schedule::every(SECOND), WORKS).await;
    stop.cancel();
    sleep(HOUR).await;
    assert_eq!((probe.runs(), Arc::strong_count(&probe.runs)), (vec![0], 1));
    assert_eq!(probe.duties.panicked().now_or_never(), None);
}

#[tokio::test(start_paused = true)]
async fn a_duty_keeps_failing_from_a_minute_of_failures_until_its_next_success() {
    let probe = Probe::start(Duties::default(), Schedule::every(SECOND), WORKS).await;
    let early = probe.go_on(FAILS, FAILING_AFTER).await;
    assert_eq!((early.failing_since, early.last_error.as_deref()), (None, Some("the disk is gone")));
    let failing = probe.go_on(FAILS, SECOND).await;
    assert!(failing.failing_since.is_some() && probe.last_success_age() > Some(FAILING_AFTER), "{failing:?}");
    let in_election = probe.go_on(WAITS, 5 * SECOND).await;
    assert_eq!(
        (in_election.failing_since, in_election.last_error),
        (failing.failing_since, failing.last_error)
    );
    let recovered = probe.go_on(WORKS, SECOND).await;
    assert_eq!((recovered.failing_since, probe.last_success_age()), (None, Some(SECOND / 2)));
    assert_eq!(probe.go_on(FAILS, 5 * SECOND).await.failing_since, None, "the minute begins again");
}

#[tokio::test(start_paused = true)]
async fn excused_failures_and_a_single_one_raise_no_alarm() {
    let waiting = Probe::start(Duties::default(), Schedule::every(SECOND), WAITS).await;
    let status = waiting.go_on(WAITS, HOUR).await;
    assert_eq!((status.failing_since, status.last_error.as_deref()), (None, Some("no leader")));
    let rare = Probe::start(Duties::default(), Schedule::every(HOUR), FAILS).await;
    assert_eq!(rare.go_on(FAILS, HOUR / 2).await.failing_since, None);
    assert!(rare.go_on(FAILS, HOUR).await.failing_since.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_panic_names_its_duty_even_inside_another() {
    let duties = Duties::default();
    let inner = duties.run("inner", async { panic!("on purpose") });
    duties.start("outer", async {
        tokio::join!(inner, pending::<()>());
    });
    assert_eq!(duties.panicked().await, "inner");
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_an_optional_duty_shows_as_a_failure_until_the_duty_has_started_again() {
    let (duties, is_broken) = (Duties::default(), Arc::new(Mutex::new(true)));
    let duty = duties.start_optional("census", &is_broken, |is_broken| async move {
        assert!(!*lock(&is_broken), "on purpose");
        report(Ok(()));
    });
    sleep(2 * RESTART_AFTER + SECOND).await;
    assert_eq!(duties.panicked().now_or_never(), None);
    let status = duties.status().remove(0);
    assert!(status.failing_since.is_some() && status.last_error.unwrap().contains("panicked"));
    *lock(&is_broken) = false;
    let mended = Instant::now();
    duty.await.unwrap();
    assert!(mended.elapsed() > RESTART_AFTER / 2, "it pauses");
    assert_eq!(duties.status().remove(0).failing_since, None);
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_blocking_work_is_one_of_the_duty_but_an_error_of_a_request() {
    let work = || async { spawn_blocking::<()>(|| panic!("on purpose")).await.is_err() };
    let duties = Duties::default();
    let accept = async move { assert!(spawn(work()).await.unwrap()) };
    duties.start("port", accept).await.unwrap();
    assert_eq!(duties.panicked().now_or_never(), None);
    let read = async move {
        work().await;
    };
    duties.start("reader", read).await.unwrap();
    assert_eq!(duties.panicked().now_or_never().as_deref(), Some("reader"));
}
