//! Reads the keys that may still open a fixed drive of a computer, in the form that the rule of ties compares.

use strongroom_values::ids::{KeyId, MachineId};

use super::stored::{recent_keys_of, unarchived_key};
use crate::computers::lookup;
use crate::keys::{KeyRecord, StoredKey};
use crate::state::{Rows, StateError};
use crate::ties::drives::DriveKey;

/// Most keys that are read only to word a refusal.
const COMPARED_MAX: usize = 16;

impl DriveKey {
    /// The keys of `machine` that may still open one of its fixed drives.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn all_of(rows: &dyn Rows, machine: &MachineId) -> Result<Vec<Self>, StateError> {
        Self::among(rows, &recent_keys_of(rows, machine)?)
    }

    /// The key `id`, if it is one of [those of `machine`](Self::all_of).
    pub(crate) fn read(rows: &dyn Rows, machine: &MachineId, id: KeyId) -> Result<Option<Self>, StateError> {
        Ok(Self::among(rows, unarchived_key(rows, machine, id)?.as_slice())?.pop())
    }

    /// Whether the drive of `key` has a key that is no older, as far as [`COMPARED_MAX`] keys show.
    pub(crate) fn is_older(rows: &dyn Rows, key: &KeyRecord) -> Result<bool, StateError> {
        let Some(own) = Self::read(rows, &key.machine, key.id)? else { return Ok(true) };
        let others = lookup::required(rows, &key.machine)?.unarchived_keys(rows, COMPARED_MAX)?;
        Ok(Self::among(rows, &others)?.iter().any(|other| own.is_outdated_by(other)))
    }

    fn among(rows: &dyn Rows, keys: &[StoredKey]) -> Result<Vec<Self>, StateError> {
        keys.iter().filter(|stored| is_usable(stored)).map(|stored| Self::of(rows, stored)).collect()
    }
}

fn is_usable(StoredKey { key, history, .. }: &StoredKey) -> bool {
    let is_removable = key.volume.is_removable() || key.volume.is_of_removable_type();
    !is_removable && !key.state.is_disputed_or_withdrawn() && history.replaced_by.is_none()
}
