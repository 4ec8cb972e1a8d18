//! One round: work on each volume, and report. A problem with one volume does not hold up the others.

use strongroom_values::order::Order as _;

use super::AgentErrorKind::{Away, Denied, NeedsPerson};
use super::error::about;
use super::report::{self, Description};
use super::state::{AgentState, ManagedVolume, StateDir};
use super::uplink::Cluster;
use super::{AgentError, now};

/// What one kind of disk encryption does in a round.
pub(crate) trait Driver {
    /// Does all that is possible now for the volume at this index of the state.
    async fn work_on(&self, state: &mut AgentState, index: usize) -> Result<(), AgentError>;

    /// The machine and its volumes, as they are now.
    async fn describe(&self, state: &AgentState) -> Description;

    /// Notes that the cluster has taken the report at the end of the round.
    fn note_report(&self, _state: &mut AgentState) {}
}

/// The result of a round.
#[derive(Debug)]
pub struct RoundOutcome {
    /// The volumes that it worked on, as they are now.
    pub volumes: Vec<ManagedVolume>,
    /// What it could not do.
    pub problems: Vec<AgentError>,
}

/// Works on the volumes at these indices of the state, reports on all, and stores the state.
pub(crate) async fn run(
    driver: &impl Driver,
    cluster: &impl Cluster,
    dir: &StateDir,
    state: &mut AgentState,
    indices: &[usize],
    mut problems: Vec<AgentError>,
) -> RoundOutcome {
    for index in indices {
        let problem = driver.work_on(state, *index).await.err();
        let volume = &mut state.volumes[*index];
        volume.problem = problem.as_ref().map(ToString::to_string);
        let device = volume.device.to_string_lossy();
        problems.extend(problem.map(|error| error.kind.because(about(&device, &error))));
    }
    let sent = Box::pin(report::send(driver, cluster, state, &problems)).await;
    // An outage keeps it, so that a fleet returns with quiet rounds.
    if !matches!(&sent, Err(error) if error.kind == Away) {
        state.last_report = cluster.last_report();
    }
    match sent {
        Ok(()) => {
            state.reported_at = Some(now());
            driver.note_report(state);
        }
        Err(error) if problems.iter().any(|known| known.message.ends_with(&error.message)) => {}
        Err(error) => problems.push(error),
    }
    state.enrolment_problem = cluster.enrolment_problem();
    // The user cannot help while the cluster is away or refuses the device, so the status must not call for the user.
    if state.enrolment_problem.is_some()
        || problems.iter().any(|problem| matches!(problem.kind, Away | Denied))
    {
        problems.order_by_key(|problem| problem.kind == NeedsPerson);
    }
    if let Some(members) = Box::pin(cluster.members()).await {
        state.members = members;
    }
    state.note_refusal(&problems);
    state.is_cut_off = cluster.is_cut_off();
    state.problem = problems.first().map(ToString::to_string);
    state.problem_kind = problems.first().map(|problem| problem.kind);
    problems.extend(dir.save(state).err());
    RoundOutcome { volumes: indices.iter().map(|index| state.volumes[*index].clone()).collect(), problems }
}
