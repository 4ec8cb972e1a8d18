//! The service: when its rounds run, and the answers that need none.

use std::convert::Infallible;
use std::time::Duration;

use strongroom_dialog::{Outcome, Topic};
use strongroom_domain::machines::reported::words::{Conversion, Protector, VolumeKind};
use tokio::time::{Instant, sleep, sleep_until};

use super::policy::Limit;
use super::prompts::Given;
use super::round::{connected, drives};
use super::volume::{Volume, WITH_PIN};
use super::{Desk, Setup, Windows, events};
use crate::AgentErrorKind::{Away, Failed};
use crate::state::StateDir;
use crate::{AgentError, AgentState, ManagedVolume, RoundOutcome, random_up_to};

/// The longest pause while a volume is being encrypted, or a rotation is left for the next round.
const BUSY_PAUSE: Duration = Duration::from_secs(5 * 60);
/// The shortest pause, whoever asks for a round.
const PAUSE_MIN: Duration = Duration::from_secs(3);
/// How often the service looks for a new drive, and for settings that have been corrected.
const LOOK: Duration = Duration::from_secs(60);

/// Runs rounds for ever, after a random delay. It asks for the settings before each.
pub async fn serve(
    windows: &impl Windows,
    desk: &Desk,
    configure: impl Fn() -> Result<Setup, AgentError>,
) -> Infallible {
    let (mut failures, mut logged) = (0, Vec::new());
    if let Ok(setup) = configure() {
        let delay = random_up_to(setup.agent.settings.start_delay);
        wait(&setup, windows, desk, delay, windows.volumes_seen()).await;
    }
    loop {
        let setup = match configure() {
            Ok(setup) => setup,
            Err(error) => {
                log(&mut logged, vec![error]);
                sleep(LOOK).await;
                continue;
            }
        };
        // Before the round, which misses a drive that comes while it runs.
        let seen = windows.volumes_seen();
        let RoundOutcome { volumes, problems } = (connected(&setup, windows, desk, None).await)
            .unwrap_or_else(|error| RoundOutcome { volumes: Vec::new(), problems: vec![error] });
        let pause = setup.agent.pause_after(&problems, &mut failures);
        let pause =
            if problems.is_empty() && volumes.iter().any(is_busy) { pause.min(BUSY_PAUSE) } else { pause };
        log(&mut logged, problems);
        wait(&setup, windows, desk, pause, seen).await;
    }
}

fn is_busy(volume: &ManagedVolume) -> bool {
    let has_old_password =
        volume.bitlocker.as_ref().is_some_and(|own| !own.replaces.is_empty() && own.note.is_none());
    let is_encrypting = volume.bitlocker.as_ref().is_some_and(|own| own.conversion == Conversion::Encrypting);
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

/// Ends after the pause, or when something calls for a round.
async fn wait(setup: &Setup, windows: &impl Windows, desk: &Desk, pause: Duration, seen: Vec<String>) {
    let (began, mut changed) = (Instant::now(), std::pin::pin!(drives_changed(windows, seen)));
    loop {
        tokio::select! {
            () = sleep_until(began + pause) => break,
            () = setup.agent.state_written() => break,
            () = &mut changed => break,
            () = desk.rung() => {}
        }
        answer_without_cluster(setup, windows, desk).await;
        if desk.take_call() {
            break;
        }
    }
    sleep_until(began + PAUSE_MIN).await;
}

/// Ends when a drive has come or was unlocked. A USB drive may be gone again before the next round.
async fn drives_changed(windows: &impl Windows, before: Vec<String>) {
    loop {
        sleep(LOOK).await;
        if windows.volumes_seen().iter().any(|now| !before.contains(now)) {
            return;
        }
    }
}

/// Acts on a postponement or a change of the PIN or password.
pub(super) async fn answer_without_cluster(setup: &Setup, windows: &impl Windows, desk: &Desk) {
    let Some(given) = desk.take_local_answer() else { return };
    let outcome = act_on(setup, windows, &given).await.unwrap_or_else(|error| {
        tracing::error!(event = events::FAILED, "the user's answer has had no effect: {error}");
        Outcome::Failed
    });
    // The revealed password has waited only for this answer.
    if outcome == Outcome::Done && matches!(given.topic, Topic::NewPin | Topic::NewPassword) {
        desk.wake();
    }
    desk.settle(given, Some(outcome), false);
}

async fn act_on(setup: &Setup, windows: &impl Windows, given: &Given) -> Result<Outcome, AgentError> {
    let dir = StateDir::lock(setup.agent.settings.state_dir()).await?;
    let (mut state, drives) = (AgentState::read(&dir.path)?, drives(windows)?);
    let limit = Limit::of(windows, setup.mode, state.may_change).filter(|limit| limit.forbids_all());
    let entry = state.volumes.iter_mut().find(|known| known.volume == given.volume);
    let Some(ManagedVolume { bitlocker: Some(own), key, device, .. }) = entry else {
        return Err(Failed.because("its drive is gone"));
    };
    match (&given.typed, given.topic) {
        (None, Topic::ChangePin) => {}
        (None, Topic::NewPin | Topic::NewPassword) => own.recovered_at = None,
        (None, _) => {
            own.postponed_at = Some(windows.now());
            tracing::info!(event = events::POSTPONED, "{}: the user has postponed", device.display());
        }
        (Some(secret), topic) => {
            // The window may have been open since before the limit.
            limit.map_or(Ok(()), |limit| Err(Failed.because(limit.why)))?;
            let drive = drives.iter().find(|drive| drive.id == given.volume);
            let volume = Volume { windows, drive: drive.ok_or_else(|| Failed.because("its drive is gone"))? };
            let facts = volume.facts()?;
            // A user who mistypes the new secret twice needs the recovery password.
            let is_escrowed = key.as_ref().is_some_and(|key| facts.passwords().contains(&key.id));
            let is_pin = topic != Topic::NewPassword;
            let id =
                facts.find(if is_pin { &WITH_PIN } else { &[Protector::Password] }).filter(|_| is_escrowed);
            let id = id.ok_or_else(|| {
                Failed.because("the drive has no such secret, or no recovery password in escrow")
            })?;
            match if is_pin { volume.change_pin(id, secret) } else { volume.change_passphrase(id, secret) } {
                Err(refusal) if refusal.is_of_unfit_secret() => return Ok(Outcome::Unfit),
                changed => changed?,
            }
            tracing::info!(
                event = events::SECRET_SET,
                "{}: the user has changed the PIN or password",
                device.display()
            );
            // A PIN beside a USB key proves nothing about that key.
            own.is_secret_known = !facts.has(&[Protector::TpmPinStartupKey]);
            own.recovered_at = None;
            if volume.drive.kind != VolumeKind::Removable {
                state.changed_at = Some(windows.now());
            }
            // The user must hear that it has changed, also if the disk is full.
            let _ = dir.save(&state);
            return Ok(Outcome::Done);
        }
    }
    dir.save(&state).map(|()| Outcome::Done)
}
