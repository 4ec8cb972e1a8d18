//! Which keys of a computer its device must replace, because a person has seen them.

use strongroom_rows::StateError;
use strongroom_values::ids::{KeyId, Timestamp};
use strongroom_values::key_state::KeyState;

use crate::computers::MachineRecord;
use crate::context::Context;
use crate::keys::KeyRecord;
use crate::keys::rotation::{MachineKeyState, keys_of};
use crate::state::Rows;

impl MachineKeyState {
    /// Since when the device must replace this key: a person saw it, and no other key was confirmed since.
    /// `machine` has the time for keys that were revealed before the cluster recorded it with the key.
    pub fn owes_since(&self, machine: &MachineRecord) -> Option<Timestamp> {
        let Self { key, history } = self;
        if history.replaced_by.is_some() || key.state.is_disputed_or_withdrawn() {
            return None;
        }
        let of_old = || machine.rotation_owed_since.filter(|_| key.state == KeyState::Disclosed);
        history.disclosed_at.or_else(of_old)
    }
}

/// The answer to a device that asks whether it owes a rotation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RotationStatus {
    /// Since when the machine owes a rotation; `None` if it owes none.
    pub owed_since: Option<Timestamp>,
    /// The keys that the device must replace, each with the time since when, and the pending keys.
    pub keys: Vec<(KeyRecord, Option<Timestamp>)>,
}

/// The rotation status of `machine`.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn status(rows: &dyn Rows, machine: &MachineRecord) -> Result<RotationStatus, StateError> {
    status_with(rows, machine, &[])
}

/// As [`status`], and also with those of the keys `named` that `machine` has.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn status_with(
    rows: &dyn Rows,
    machine: &MachineRecord,
    named: &[KeyId],
) -> Result<RotationStatus, StateError> {
    let keys = keys_of(rows, &machine.id)?.into_iter().filter_map(|known| {
        let owes = known.owes_since(machine);
        (owes.is_some() || known.key.state == KeyState::Pending || named.contains(&known.key.id))
            .then_some((known.key, owes))
    });
    Ok(RotationStatus { owed_since: machine.rotation_owed_since, keys: keys.collect() })
}

/// The time since which a rotation is due, computed from the computer's current keys.
pub(crate) fn rotation_due_since(
    context: &Context<'_>,
    machine: &MachineRecord,
) -> Result<Option<Timestamp>, StateError> {
    Ok(earliest_due(machine, &keys_of(context.state, &machine.id)?))
}

pub(crate) fn earliest_due(machine: &MachineRecord, keys: &[MachineKeyState]) -> Option<Timestamp> {
    keys.iter().filter_map(|key| key.owes_since(machine)).min()
}
