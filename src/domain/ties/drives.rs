//! Which key is the newest of its drive. An older one may open the disk of a previous owner, so an officer or an import ties
//! only the newest.
//!
//! Sources name the system drive differently, and some do not say which drive they mean. So every key counts as one of the system
//! drive, unless its volume is known to be another.

use strongroom_values::ids::{KeyId, Timestamp};
use strongroom_values::tally::DAY_MS;

use crate::import_log::ImportLog;
use crate::keys::sources::KeySources;
use crate::keys::{KeyRecord, StoredKey, is_data_drive};
use crate::state::{Rows, RowsExt as _, StateError};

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
    /// The latest that its age can be. It differs only if a salvage has brought the key without the log of its import.
    latest: Timestamp,
}

impl DriveKey {
    pub(crate) fn of(
        rows: &dyn Rows,
        &StoredKey { ref key, made_at, .. }: &StoredKey,
    ) -> Result<Self, StateError> {
        let drive = drive_of(key);

        let first_import = KeySources::read(rows, key.id)?.claims.first().and_then(|claim| claim.import);
        let log =
            first_import.map(|import| rows.shared::<ImportLog>(&import.row_key())).transpose()?.flatten();
        let came_at = log.as_ref().map_or(key.escrowed_at, |log| log.began_at.min(key.escrowed_at));
        let latest = made_at.unwrap_or(came_at);
        // Without its log, an import may have begun at any earlier time of that day.
        let is_vague = made_at.is_none() && first_import.is_some() && log.is_none();
        let age = if is_vague { Timestamp(latest.0 - latest.0 % DAY_MS) } else { latest };
        let is_of_data_drive = key.kind.opens_volume() && drive.is_some();
        Ok(Self { id: key.id, drive, is_of_data_drive, made_at, age, latest })
    }

    /// Says that the key has come with an import that began at the time `at`.
    pub(crate) fn date(&mut self, at: Timestamp) {
        (self.age, self.latest) = (at, at);
    }

    /// Whether `other` shows that this key may be from an earlier installation: it is of the same drive, and not older.
    pub(crate) fn is_outdated_by(&self, other: &Self) -> bool {
        other.id != self.id && other.drive == self.drive && other.latest >= self.age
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

/// The drive that `key` opens; `None` for the system drive.
pub(crate) fn drive_of(key: &KeyRecord) -> Option<String> {
    match key.kind.opens_volume() {
        true => (is_data_drive(&key.volume) || key.volume.is_of_data_type()).then(|| key.volume.folded()),
        false => Some(key.kind.to_string()),
    }
}
