//! Which key is the newest of its drive. An older one may open the disk of a previous owner, so an officer or an import ties
//! only the newest.
//!
//! Sources name the system drive differently, and some do not say which drive they mean. So every key counts as one of the system
//! drive, unless its volume is known to be another.

use strongroom_values::ids::{KeyId, MachineId, Timestamp};

use crate::import_log::ImportLog;
use crate::keys::rotation::{MachineKeyState, key_of, recent_keys_of};
use crate::keys::sources::KeySources;
use crate::keys::{self, KeyRecord, MachineKey, is_data_drive};
use crate::state::{Rows, RowsExt as _, StateError};

/// Most keys that are read only to word a refusal.
const COMPARED_MAX: usize = 16;

/// A key with its drive and its age.
#[derive(Debug, Clone)]
pub struct DriveKey {
    /// The key.
    pub id: KeyId,
    /// `None` for the system drive.
    pub(crate) drive: Option<String>,
    /// It opens a volume that is not the system's.
    pub(crate) is_of_data_drive: bool,
    /// The date that its source has given it.
    pub(crate) made_at: Option<Timestamp>,
    /// That date, or else when it came. The undated keys of one file have the same age, because the order of rows means nothing.
    pub(crate) age: Timestamp,
}

impl DriveKey {
    /// The keys of `machine` that may still open one of its fixed drives.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn all_of(rows: &dyn Rows, machine: &MachineId) -> Result<Vec<Self>, StateError> {
        recent_keys_of(rows, machine)?
            .iter()
            .filter(|stored| is_usable(stored))
            .map(|stored| Self::of(rows, &stored.key))
            .collect()
    }

    /// The key `id`, if it is one of [those of `machine`](Self::all_of).
    pub(crate) fn read(rows: &dyn Rows, machine: &MachineId, id: KeyId) -> Result<Option<Self>, StateError> {
        let stored = rows
            .row::<MachineKey>(&MachineKey::row_key(machine, id))?
            .map(|_| key_of(rows, id))
            .transpose()?;
        stored.filter(is_usable).map(|stored| Self::of(rows, &stored.key)).transpose()
    }

    /// Whether the drive of `key` has a key that is no older, as far as [`COMPARED_MAX`] keys show.
    pub(crate) fn is_older(rows: &dyn Rows, key: &KeyRecord) -> Result<bool, StateError> {
        let Some(own) = Self::read(rows, &key.machine, key.id)? else { return Ok(true) };
        for other in rows.rows::<MachineKey>(&MachineKey::prefix(&key.machine), None, COMPARED_MAX)? {
            if Self::read(rows, &key.machine, other.key_id)?.is_some_and(|other| own.is_outdated_by(&other)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(crate) fn of(rows: &dyn Rows, key: &KeyRecord) -> Result<Self, StateError> {
        let drive = match key.kind.opens_volume() {
            true => (is_data_drive(&key.volume) || key.volume.is_of_data_type()).then(|| key.volume.folded()),
            false => Some(key.kind.to_string()),
        };
        let made_at = keys::origin(rows, key.id)?.map(|origin| origin.made_at);
        let first_import = KeySources::read(rows, key.id)?.claims.first().and_then(|claim| claim.import);
        let log =
            first_import.map(|import| rows.shared::<ImportLog>(&import.row_key())).transpose()?.flatten();
        let came_at = log.map_or(key.escrowed_at, |log| log.began_at.min(key.escrowed_at));
        let is_of_data_drive = key.kind.opens_volume() && drive.is_some();
        Ok(Self { id: key.id, drive, is_of_data_drive, made_at, age: made_at.unwrap_or(came_at) })
    }

    /// Whether `other` shows that this key may be from an earlier installation: it is of the same drive, and not older.
    pub(crate) fn is_outdated_by(&self, other: &Self) -> bool {
        other.id != self.id && other.drive == self.drive && other.age >= self.age
    }

    /// Whether no other of `keys` outdates this one. If the system drive has had several keys, the computer may have been
    /// reinstalled, so the key of a data drive must be no older than the last of them.
    pub fn is_newest_among<'k>(&self, keys: impl IntoIterator<Item = &'k Self>) -> bool {
        let keys = Vec::from_iter(keys);
        let of_system = || keys.iter().filter(|key| key.drive.is_none());
        let is_from_before = of_system().count() > 1 && of_system().any(|key| key.age > self.age);
        !is_from_before && !keys.iter().any(|other| self.is_outdated_by(other))
    }
}

fn is_usable(MachineKeyState { key, history }: &MachineKeyState) -> bool {
    let is_removable = key.volume.is_removable() || key.volume.is_of_removable_type();
    !is_removable && !key.state.is_disputed_or_withdrawn() && history.replaced_by.is_none()
}
