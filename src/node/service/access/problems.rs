//! The problems of a computer that an officer should resolve. There are three [kinds](Problem).

use strongroom_domain::callers::reason::{Problem, Reason};
use strongroom_domain::computers::Access;
use strongroom_domain::computers::devices::TrustLevel;
use strongroom_domain::keys::{StoredKey, is_data_drive};
use strongroom_protocol::proto::AccessProblem;
use strongroom_values::ids::KeyId;
use strongroom_values::key_state::KeyState;

use super::reasons::Answer;
use crate::key_cause::Step;

/// One problem for each step that an officer should take. `answers` are those of all people of `computer` for its current `keys`, with
/// the current users first.
pub(super) fn of(computer: &Access, keys: &[StoredKey], answers: &[Answer<'_>]) -> Vec<AccessProblem> {
    let disputed = keys.iter().filter(|known| known.key.state == KeyState::Disputed);
    let problem = |kind: Problem, cause: &str, key: Option<KeyId>, step: Step| AccessProblem {
        kind: kind.code().to_owned(),
        cause: cause.to_owned(),
        key_id: key.map(|id| id.to_string()).unwrap_or_default(),
        next_step: step.sentence(),
    };
    let of_key = |cause: Reason, key: KeyId| {
        Some(problem(cause.problem()?, cause.cause(), Some(key), Step::after(cause)?))
    };
    let mut problems =
        Vec::from_iter(disputed.take(1).filter_map(|known| of_key(Reason::Disputed, known.key.id)));
    let has_unverified_device = computer.devices.iter().any(|device| device.standing == TrustLevel::Unproved);
    if has_unverified_device || !computer.unproved_keys(keys).is_empty() {
        problems.push(problem(
            Problem::UnverifiedDevice,
            Problem::UnverifiedDevice.code(),
            None,
            Step::ACCEPT_DEVICE,
        ));
    }
    if let Some(id) = key_that_needs_a_user(computer, keys).map(|current| current.key.id) {
        let mut causes = answers.iter().filter(|(known, _)| known.key.id == id).map(|(_, cause)| *cause);
        if !causes.clone().any(Reason::gives_key) {
            problems
                .extend(of_key(causes.find(|cause| cause.problem().is_some()).unwrap_or(Reason::NoUser), id));
        }
    }
    problems
}

/// The one among `keys` that somebody must be able to get: the newest key of the system drive. `None` for a retired or lost computer.
pub(super) fn key_that_needs_a_user<'k>(computer: &Access, keys: &'k [StoredKey]) -> Option<&'k StoredKey> {
    if computer.life.retirement().is_some() || computer.life.loss.is_some() {
        return None;
    }
    let mut ranked = Vec::new();
    for known in computer.current_keys(keys) {
        let key = &known.key;
        if key.volume.is_removable() || key.volume.is_of_removable_type() {
            continue;
        }
        let is_of_system = !is_data_drive(&key.volume) && !key.volume.is_of_data_type();
        let made_at = known.made_at.unwrap_or(key.escrowed_at);
        // The key of an unverified device may be a stranger's.
        ranked.push(((is_of_system, !computer.withheld.contains(&key.id), made_at, key.id), known));
    }
    ranked.into_iter().max_by_key(|(rank, _)| *rank).map(|(_, known)| known)
}
