//! A machine whose rename is lost. Sources may use its name for another computer, so its record may hold two.
//!
//! A salvage does not repeat the rename, because a forged one would give the keys to the users of the new name. Instead, the keys and
//! users from before the rename are kept apart from the later ones. That ends if the rename is repeated before any of those come, or
//! if an officer accepts an earlier key.

use serde::{Deserialize, Serialize};

use super::assignments::Assignment;
use super::reason::Reason;
use super::rights::Rights;
use super::usage::Usage;
use crate::keys::rotation::recent_keys_of;
use crate::keys::{KeyRecord, KeyState};
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, StateError};
use crate::values::ids::{KeyId, MachineId, Timestamp};

/// A lost rename.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FreedName {
    /// Its time.
    pub at: Timestamp,
    /// The new id.
    pub to: MachineId,
    /// Another computer had the old id already. It keeps the record, and a person moves the old keys away.
    pub is_taken: bool,
}

/// Whether a rename of `machine` could take the keys and users of a namesake along.
pub(crate) fn may_hold_two<R: Rows>(rows: &R, machine: &MachineId) -> Result<bool, StateError> {
    let key = machine.row_key();
    let Some(usage) = Usage::read(rows, &key)?.filter(|own| own.freed_name.is_some()) else {
        return Ok(false);
    };
    let rights = Rights::of(rows, rows.required(&key)?, Some(usage))?;
    Ok(rights.keys_before_namesake(rows)?.is_some_and(|keys| !keys.is_empty()))
}

impl Rights {
    /// What keeps `key` from the user of `own`, if the two may be of different computers.
    pub(super) fn obstacle_of_freed_name(&self, own: &Assignment, key: &KeyRecord) -> Option<Reason> {
        let at = self.usage.freed_name.as_ref()?.at;
        if key.escrowed_at > at {
            let is_listed_since = self.imports.iter().any(|row| row.at > at && row.users.contains(&own.user));
            return (self.is_before_freed_name(own) && !is_listed_since).then_some(Reason::OtherInstallation);
        }
        (own.rights_from > at && !self.has_proved(own.source.device(), key.id))
            .then_some(Reason::BeforeTheirTime)
    }

    /// Whether the source of `own` has last seen its user before a lost rename.
    pub(crate) fn is_before_freed_name(&self, own: &Assignment) -> bool {
        self.usage.freed_name.as_ref().is_some_and(|freed| own.rights_from.max(own.last) <= freed.at)
    }

    /// The keys from before the lost rename, if a key or a user has come since. Only then may the record hold two computers.
    pub(crate) fn keys_before_namesake<R: Rows>(&self, rows: &R) -> Result<Option<Vec<KeyId>>, StateError> {
        let Some(FreedName { at, .. }) = self.usage.freed_name else { return Ok(None) };
        let (mut earlier, mut has_later) =
            (Vec::new(), self.assignments.iter().any(|own| own.rights_from > at));
        for key in recent_keys_of(rows, &self.machine)?.into_iter().map(|known| known.key) {
            has_later |= key.escrowed_at > at;
            earlier.extend((key.escrowed_at <= at && key.state != KeyState::Withdrawn).then_some(key.id));
        }
        Ok(has_later.then_some(earlier))
    }
}
