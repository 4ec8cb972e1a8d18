//! Which keys of a computer its device must replace, because a person has seen them.

use strongroom_rows::StateError;
use strongroom_values::ids::{KeyId, MachineId, Timestamp};
use strongroom_values::key_state::KeyState;

use crate::computers::{self, Computer, keys_of};
use crate::keys::{KeyRecord, StoredKey};
use crate::state::{Rows, State};

impl StoredKey {
    /// Since when the device must replace this key: a person saw it, and no other key was confirmed since.
    /// `machine` has the time for keys that were revealed before the cluster recorded it with the key.
    pub fn owes_since(&self, machine: &Computer) -> Option<Timestamp> {
        let Self { key, history, .. } = self;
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
pub fn status(rows: &dyn Rows, machine: &Computer) -> Result<RotationStatus, StateError> {
    status_with(rows, machine, &[])
}

/// As [`status`], and also with those of the keys `named` that `machine` has.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn status_with(
    rows: &dyn Rows,
    machine: &Computer,
    named: &[KeyId],
) -> Result<RotationStatus, StateError> {
    let keys = keys_of(rows, &machine.id)?.into_iter().filter_map(|known| {
        let owes = known.owes_since(machine);
        (owes.is_some() || known.key.state == KeyState::Pending || named.contains(&known.key.id))
            .then_some((known.key, owes))
    });
    Ok(RotationStatus { owed_since: machine.rotation_owed_since, keys: keys.collect() })
}

/// Works out from its keys since when the computer `id` owes a rotation, stores that, and returns it.
pub(crate) fn update(state: &mut dyn State, id: &MachineId) -> Result<Option<Timestamp>, StateError> {
    let keys = keys_of(state, id)?;
    computers::change(state, id, |computer| {
        computer.rotation_owed_since = keys.iter().filter_map(|key| key.owes_since(computer)).min();
        computer.rotation_owed_since
    })
}
