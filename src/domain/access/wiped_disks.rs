//! Keeps the key of a wiped disk from the computer's next user.
//!
//! Entra keeps the old recovery key when a computer is reinstalled, and its export puts today's owner on every key. So the rows do
//! not show whose the old key was, but the order in which the cluster has learnt of keys and users does.

use super::assignments::{AssignedBy, Assignment};
use super::people::UserNames;
use super::releases::NameDigest;
use super::rights::Rights;
use crate::keys::rotation::keys_of;
use crate::keys::sources::KeySources;
use crate::keys::{KeyRecord, KeyState, lookup};
use crate::legacy;
use crate::state::{Rows, StateError};
use crate::values::ids::{Role, Timestamp, VolumeId};

impl Rights {
    /// Whether `key` was stored before the person with these `names` took the computer over from somebody else, and its drive
    /// has got a newer key since that previous user came. The newest key of a drive is never affected.
    pub(super) fn is_of_wiped_disk<R: Rows>(
        &self,
        rows: &R,
        (names, own): (&UserNames, &Assignment),
        key: &KeyRecord,
    ) -> Result<bool, StateError> {
        let Some(previous_since) = self.previous_user_since(rows, (names, own), key)? else {
            return Ok(false);
        };
        // An agent knows better which keys its disk has.
        let is_reported = self.system_volume.iter().any(|system| system.keys.contains(&key.id));
        // The order of the rows in one file means nothing.
        let first_import = KeySources::read(rows, key.id)?.claims.first().and_then(|claim| claim.import);
        if is_reported
            || matches!(own.source, AssignedBy::Import { run, .. } if Some(run) == first_import)
            || self.senders(key.id).next().is_some()
            || legacy::IMPORTS_GIVE_WIPED_KEYS.holds(rows)?
        {
            return Ok(false);
        }
        for known in keys_of(rows, &rows.required(&self.machine.row_key())?)? {
            let other = &known.key;
            if other.kind == key.kind
                && other.escrowed_at > previous_since
                && other.state != KeyState::Pending
                && !self.withheld.contains(&other.id)
                && may_be_same_drive(&key.volume, &other.volume)
                && is_newer(rows, other, key)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// When the first earlier user came, if `key` was stored before the user of `own` came.
    fn previous_user_since<R: Rows>(
        &self,
        rows: &R,
        (names, own): (&UserNames, &Assignment),
        key: &KeyRecord,
    ) -> Result<Option<Timestamp>, StateError> {
        let is_theirs = |other: &Assignment| {
            let account = self.account_of(other).map_or(&[][..], |account| &account.names);
            other.user == own.user
                || self.is_of(names, other)
                || account.iter().any(|name| *name == own.user || names.contains(name))
        };
        let (mut theirs, mut others) = (Vec::new(), Vec::new());
        for other in self.believed() {
            // A joiner may have got the name since that assignment ended.
            let is_of_former_holder = match other.end {
                Some((end, _)) => NameDigest::of(&other.user).freed_after(rows, end)?.is_some(),
                None => false,
            };
            if is_theirs(other) && !is_of_former_holder { &mut theirs } else { &mut others }.push(other);
        }
        let since_key = theirs.iter().filter(|own| own.end.is_none_or(|(end, _)| end > key.escrowed_at));
        let came_at = since_key.map(|own| own.rights_from).min().filter(|at| *at > key.escrowed_at);
        Ok(others.iter().map(|other| other.rights_from).filter(|since| Some(*since) < came_at).min())
    }
}

/// Sources name the system drive differently, and MBAM and Active Directory do not say which drive they mean. Two keys that have
/// no drive, or only the type of a data drive, may well be of two drives.
fn may_be_same_drive(old: &VolumeId, new: &VolumeId) -> bool {
    let is_system = |volume: &VolumeId| ["C:", "operatingsystemvolume"].contains(&volume.folded().as_str());
    if is_system(new) {
        return is_system(old) || (old.is_of_directory() && !old.is_of_data_type());
    }
    old.is_same(new) && !old.is_of_data_type() && old.folded() != VolumeId::UNKNOWN
}

/// Whether `new` was surely made after `old`. The order of imports says nothing, because an old spreadsheet may be imported late.
fn is_newer<R: Rows>(rows: &R, new: &KeyRecord, old: &KeyRecord) -> Result<bool, StateError> {
    let old_at_latest = lookup::origin(rows, old.id)?.map_or(old.escrowed_at, |origin| origin.made_at);
    Ok(match lookup::origin(rows, new.id)? {
        Some(origin) => old_at_latest < origin.made_at,
        None => new.escrowed_by.role != Role::Importer && old_at_latest < new.escrowed_at,
    })
}
