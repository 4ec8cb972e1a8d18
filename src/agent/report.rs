//! The compliance document of this machine.

use std::collections::BTreeSet;

use strongroom_domain::computers::reported::agent::AgentReport;
use strongroom_domain::computers::reported::facts::{ERROR_TEXT_MAX_BYTES, VOLUMES_MAX};
use strongroom_domain::computers::reported::{
    ComplianceDocument, DeviceError, DevicePolicy, MachineReport, VolumeReport,
};
use strongroom_values::ids::{MachineId, UserName, is_plain};
use strongroom_values::limits::{TEXT_MAX_BYTES, USERS_MAX};
use strongroom_values::order::Order as _;
use strongroom_values::secrets::check_is_none;
use strongroom_values::words::{MachineType, TpmState};

use super::error::{AgentError, AgentErrorKind};
use super::now;
use super::round::Driver;
use super::state::AgentState;
use super::uplink::Cluster;

/// The code of a report's error if a volume has a key of another machine, and nothing else is wrong.
const OTHER_KEYS: u32 = 0xA053_0004;

/// What a driver says of the machine.
pub(crate) struct Description {
    pub facts: MachineFacts,
    pub tpm: TpmState,
    pub policy: DevicePolicy,
    pub volumes: Vec<VolumeReport>,
    /// The system's own code for the first problem of the round, if it has one.
    pub error_code: Option<u32>,
    /// The agent's report on its own work. [`send`] adds the errors and the time of the last change.
    pub agent_report: AgentReport,
}

/// The computer and its users. An empty text is unknown, and an odd one is cut to what the cluster accepts.
#[derive(Debug, Clone, Default)]
pub struct MachineFacts {
    /// The name that its users know.
    pub name: String,
    /// The maker.
    pub make: String,
    /// The model.
    pub model: String,
    /// The type of machine.
    pub machine_type: MachineType,
    /// The operating system with its version.
    pub os: String,
    /// The serial number.
    pub serial: String,
    /// The users at its screen. They may get its keys by self-service.
    pub users: Vec<UserName>,
}

/// Reports the machine, with the `problems` of the round.
pub(crate) async fn send(
    driver: &impl Driver,
    cluster: &impl Cluster,
    state: &AgentState,
    problems: &[AgentError],
) -> Result<(), AgentError> {
    let machine = cluster.machine().await?;
    let (document, agent_report) = compose(driver, machine, state, problems).await;
    cluster.submit(&document, &agent_report).await
}

/// Offers the report before the work, so that the round can be quiet. It calls no node.
pub(crate) async fn offer(driver: &impl Driver, cluster: &impl Cluster, state: &AgentState) {
    if let Some(last) = &state.last_report {
        let (document, agent_report) = compose(driver, last.machine.clone(), state, &[]).await;
        cluster.offer(state, &document, &agent_report);
    }
}

async fn compose(
    driver: &impl Driver,
    machine: MachineId,
    state: &AgentState,
    problems: &[AgentError],
) -> (ComplianceDocument, AgentReport) {
    let Description { mut facts, tpm, policy, mut volumes, error_code, mut agent_report } =
        driver.describe(state).await;
    // Past the bound, removable volumes are left out first.
    volumes.order_by_key(|volume| volume.kind);
    volumes.truncate(VOLUMES_MAX);
    facts.users.truncate(USERS_MAX);
    let text = |text: &str| reportable(text, TEXT_MAX_BYTES);
    let report = MachineReport {
        domain: machine.parts().1.to_owned(),
        machine,
        at: now(),
        name: text(&facts.name),
        make: text(&facts.make),
        model: text(&facts.model),
        machine_type: facts.machine_type,
        os: text(&facts.os),
        agent: concat!("strongroom ", env!("CARGO_PKG_VERSION")).to_owned(),
        users: facts.users,
        policy,
        error: error(state, problems.first(), error_code),
        volumes,
    };
    agent_report.changed_at = state.changed_at;
    agent_report.errors = bounded(all_errors(state, problems, error_code).chain(agent_report.errors));
    agent_report.would_do.truncate(AgentReport::LINES_MAX);
    agent_report.would_do.iter_mut().for_each(|step| *step = reportable(step, ERROR_TEXT_MAX_BYTES));
    (ComplianceDocument { report, serial: text(&facts.serial), tpm }, agent_report)
}

/// The released report has room for one error. This is the worst one, with the texts of the warnings appended.
fn error(state: &AgentState, problem: Option<&AgentError>, code: Option<u32>) -> Option<DeviceError> {
    let worst = failed_proofs(state).next().or(problem.map(|problem| error_of(problem, code)));
    let join = |first: DeviceError, more: DeviceError| DeviceError {
        text: format!("{}; {}", first.text, more.text),
        ..first
    };
    worst.into_iter().chain(warnings(state)).reduce(join).map(reportable_error)
}

/// Every error of the round. `code` is that of the first problem.
fn all_errors(
    state: &AgentState,
    problems: &[AgentError],
    mut code: Option<u32>,
) -> impl Iterator<Item = DeviceError> {
    let problems = problems.iter().map(move |problem| error_of(problem, code.take()));
    failed_proofs(state).chain(problems).chain(warnings(state))
}

/// As many of `errors` as the cluster accepts. The first error of each code has priority, because findings are based on the
/// codes.
fn bounded(errors: impl Iterator<Item = DeviceError>) -> Vec<DeviceError> {
    let mut codes = BTreeSet::new();
    let (first, others): (Vec<_>, Vec<_>) = errors.partition(|error| codes.insert(error.code));
    first.into_iter().chain(others).take(AgentReport::LINES_MAX).map(reportable_error).collect()
}

fn failed_proofs(state: &AgentState) -> impl Iterator<Item = DeviceError> {
    state.volumes.iter().filter(|volume| !volume.is_absent && volume.has_failed_proof()).map(|failed| {
        DeviceError {
            code: DeviceError::KEY_DOES_NOT_OPEN,
            text: crate::error::about(
                &failed.device.to_string_lossy(),
                "the escrowed recovery key does not open the disk. Run `strongroom agent rotate` on the \
                 computer to escrow a new one",
            ),
        }
    })
}

fn error_of(problem: &AgentError, code: Option<u32>) -> DeviceError {
    let general = match problem.kind {
        AgentErrorKind::NeedsPerson => DeviceError::NEEDS_PERSON,
        _ => DeviceError::AGENT_FAILED,
    };
    DeviceError { code: code.unwrap_or(general), text: problem.to_string() }
}

fn warnings(state: &AgentState) -> impl Iterator<Item = DeviceError> {
    let hardware = state.other_hardware_warning().map(str::to_owned);
    let all = [(DeviceError::OTHER_HARDWARE, hardware), (OTHER_KEYS, state.other_keys_warning())];
    all.into_iter().filter_map(|(code, text)| Some(DeviceError { code, text: text? }))
}

fn reportable_error(error: DeviceError) -> DeviceError {
    DeviceError { text: reportable(&error.text, ERROR_TEXT_MAX_BYTES), ..error }
}

/// As much of `text` as the cluster accepts. An odd name of a model must not cost the whole report.
pub(crate) fn reportable(text: &str, max_bytes: usize) -> String {
    let mut text = text.split_whitespace().filter(|word| is_plain(word)).collect::<Vec<_>>().join(" ");
    // Check before the cut too: a truncated key would no longer be recognised.
    let was_free = check_is_none("", &text).is_ok();
    while text.len() > max_bytes {
        text.pop();
    }
    if was_free && check_is_none("", &text).is_ok() { text } else { String::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn odd_texts_are_cut_to_what_the_cluster_accepts() {
        assert_eq!(reportable(" X1\n\u{1}\tGrößer ", 6), "X1 Gr");
    }

    #[test]
    fn many_errors_crowd_out_no_code_and_none_has_a_key() {
        let folder = tempfile::tempdir().unwrap();
        let mut state = AgentState::read(folder.path()).unwrap();
        state.is_on_other_hardware = true;
        let cut_key = format!("{} {}", "x".repeat(ERROR_TEXT_MAX_BYTES - 50), ["000011"; 8].join("-"));
        let mut problems = vec![AgentErrorKind::Failed.because(cut_key); 40];
        problems.push(AgentErrorKind::NeedsPerson.because("D: a person is needed"));
        let errors = bounded(all_errors(&state, &problems, Some(5)));
        let codes: Vec<_> = errors.iter().take(4).map(|error| error.code).collect();
        assert_eq!(
            codes,
            [5, DeviceError::AGENT_FAILED, DeviceError::NEEDS_PERSON, DeviceError::OTHER_HARDWARE]
        );
        let own = AgentReport { errors, ..AgentReport::default() };
        assert!(!own.to_json().contains("000011"));
        assert_eq!(AgentReport::from_json(&own.to_json()), Ok(own));
    }
}
