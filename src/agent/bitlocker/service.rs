//! The service: it schedules the rounds, and applies the answers that need no round.

use std::convert::Infallible;
use std::time::Duration;

use strongroom_dialog::{Outcome, Topic};
use strongroom_values::words::{Conversion, Protector};
use tokio::time::{Instant, sleep, sleep_until};

use super::policy::Limit;
use super::prompts::PendingAnswer;
use super::round::{connect_and_run, drives};
use super::volume::{Volume, WITH_PIN};
use super::{PromptBroker, Setup, Windows, events};
use crate::AgentErrorKind::{Away, Failed};
use crate::error::about;
use crate::state::StateDir;
use crate::{AgentError, AgentState, ManagedVolume, RoundOutcome, random_up_to};

/// The longest pause while a volume is being encrypted, or a rotation is left for the next round.
const BUSY_PAUSE: Duration = Duration::from_secs(5 * 60);
/// The shortest pause, whoever asks for a round.
const PAUSE_MIN: Duration = Duration::from_secs(3);
/// How often the service looks for a new drive, and for settings that have been corrected.
const POLL_INTERVAL: Duration = Duration::from_secs(60);

/// Runs rounds for ever, after a random delay. It asks for the settings before each.
pub async fn serve(
    windows: &impl Windows,
    broker: &PromptBroker,
    configure: impl Fn() -> Result<Setup, AgentError>,
) -> Infallible {
    let (mut failures, mut logged) = (0, Vec::new());
    if let Ok(setup) = configure() {
        let delay = random_up_to(setup.agent.settings.start_delay);
        wait(&setup, windows, broker, delay, windows.volumes_seen()).await;
    }
    loop {
        let setup = match configure() {
            Ok(setup) => setup,
            Err(error) => {
                log(&mut logged, vec![error]);
                sleep(POLL_INTERVAL).await;
                continue;
            }
        };
        // Read this before the round, so that a drive that is plugged in during the round starts another.
        let seen = windows.volumes_seen();
        let RoundOutcome { volumes, problems } = (connect_and_run(&setup, windows, broker, None, true).await)
            .unwrap_or_else(|error| RoundOutcome { volumes: Vec::new(), problems: vec![error] });
        let pause = setup.agent.pause_after(&problems, &mut failures);
        let pause =
            if problems.is_empty() && volumes.iter().any(is_busy) { pause.min(BUSY_PAUSE) } else { pause };
        log(&mut logged, problems);
        wait(&setup, windows, broker, pause, seen).await;
    }
}

fn is_busy(volume: &ManagedVolume) -> bool {
    let has_old_password =
        volume.bitlocker.as_ref().is_some_and(|stored| !stored.replaces.is_empty() && stored.note.is_none());
    let is_encrypting =
        volume.bitlocker.as_ref().is_some_and(|stored| stored.conversion == Conversion::Encrypting);
    is_encrypting || has_old_password || volume.must_rotate
}

/// Logs what is new since the last round. An outage is one event, however long it lasts.
fn log(logged: &mut Vec<AgentError>, problems: Vec<AgentError>) {
    let away = |problems: &[AgentError]| problems.iter().find(|problem| problem.kind == Away).cloned();
    match (away(logged), away(&problems)) {
        (None, Some(problem)) => tracing::warn!(event = events::CLUSTER_AWAY, "{problem}"),
        (Some(_), None) => tracing::info!(event = events::CLUSTER_BACK, "the cluster answers again"),
        _ => {}
    }
    for problem in problems.iter().filter(|problem| problem.kind != Away && !logged.contains(problem)) {
        tracing::error!(event = events::FAILED, "{problem}");
    }
    if problems.is_empty() {
        tracing::info!(event = events::REPORTED, "the cluster has the report of this computer");
    }
    *logged = problems;
}

/// Returns after the pause, or earlier if an order, a new drive or a user needs a round.
async fn wait(
    setup: &Setup,
    windows: &impl Windows,
    broker: &PromptBroker,
    pause: Duration,
    seen: Vec<String>,
) {
    let (began, mut changed) = (Instant::now(), std::pin::pin!(drives_changed(windows, seen)));
    loop {
        tokio::select! {
            () = sleep_until(began + pause) => break,
            () = setup.agent.state_written() => break,
            () = &mut changed => break,
            () = broker.notified() => {}
        }
        answer_without_cluster(setup, windows, broker).await;
        if broker.take_round_request() {
            break;
        }
    }
    sleep_until(began + PAUSE_MIN).await;
}

/// Returns when a drive was plugged in or unlocked. A USB drive may be gone again before the next regular round.
async fn drives_changed(windows: &impl Windows, before: Vec<String>) {
    loop {
        sleep(POLL_INTERVAL).await;
        if windows.volumes_seen().iter().any(|now| !before.contains(now)) {
            return;
        }
    }
}

/// Acts on a postponement or a change of the PIN or password.
pub(super) async fn answer_without_cluster(setup: &Setup, windows: &impl Windows, broker: &PromptBroker) {
    let Some(pending) = broker.take_local_answer() else { return };
    let outcome = apply_local_answer(setup, windows, &pending).await.unwrap_or_else(|error| {
        tracing::error!(
            event = events::FAILED,
            "what the user entered in the agent's window was not applied: {error}"
        );
        Outcome::Failed
    });
    // The revealed password has waited only for this answer.
    if outcome == Outcome::Done && matches!(pending.topic, Topic::NewPin | Topic::NewPassword) {
        broker.wake();
    }
    broker.finish_answer(pending, Some(outcome), false);
}

async fn apply_local_answer(
    setup: &Setup,
    windows: &impl Windows,
    pending: &PendingAnswer,
) -> Result<Outcome, AgentError> {
    let dir = StateDir::lock(setup.agent.settings.state_dir()).await?;
    let (mut state, drives) = (AgentState::read(&dir.path)?, drives(windows)?);
    let limit = Limit::of(windows, setup.mode, state.may_change).filter(|limit| limit.forbids_all());
    let entry = state.volumes.iter_mut().find(|known| known.volume == pending.volume);
    let Some(ManagedVolume { bitlocker: Some(stored), key, device, .. }) = entry else {
        return Err(
            Failed.because("the drive is no longer connected. Ask the user to connect it and try again")
        );
    };
    match (&pending.typed, pending.topic) {
        (None, Topic::ChangePin) => {}
        (None, Topic::NewPin | Topic::NewPassword) => stored.recovered_at = None,
        (None, _) => {
            stored.postponed_at = Some(windows.now());
            tracing::info!(
                event = events::POSTPONED,
                "{}",
                about(&device.to_string_lossy(), "the user has postponed")
            );
        }
        (Some(secret), topic) => {
            // The window may have been open since before the limit.
            limit.map_or(Ok(()), |limit| Err(Failed.because(limit.why)))?;
            let drive = drives.iter().find(|drive| drive.id == pending.volume);
            let volume = Volume {
                windows,
                drive: drive.ok_or_else(|| {
                    Failed
                        .because("the drive is no longer connected. Ask the user to connect it and try again")
                })?,
            };
            let facts = volume.facts()?;
            // A user who mistypes the new secret twice needs the recovery password.
            let is_escrowed = key.as_ref().is_some_and(|key| facts.passwords().contains(&key.id));
            let is_pin = topic != Topic::NewPassword;
            let id =
                facts.find(if is_pin { &WITH_PIN } else { &[Protector::Password] }).filter(|_| is_escrowed);
            let id = id.ok_or_else(|| {
                Failed.because(
                    "the PIN or password was not changed, because the drive has none, or its recovery \
                     password is not escrowed yet. Ask the user to try again when `strongroom agent status` \
                     shows that the drive's key is escrowed",
                )
            })?;
            match if is_pin { volume.change_pin(id, secret) } else { volume.change_passphrase(id, secret) } {
                Err(error) if error.rejects_secret() => return Ok(Outcome::Unfit),
                changed => changed?,
            }
            tracing::info!(
                event = events::SECRET_SET,
                "{}",
                about(&device.to_string_lossy(), "the user has changed the PIN or password")
            );
            // A PIN beside a USB key proves nothing about that key.
            stored.is_secret_known = !facts.has(&[Protector::TpmPinStartupKey]);
            stored.recovered_at = None;
            state.note_drive_change(volume.drive.kind, windows.now());
            // The user must learn that the secret has changed, even if the disk is full.
            let _ = dir.save(&state);
            return Ok(Outcome::Done);
        }
    }
    dir.save(&state).map(|()| Outcome::Done)
}
