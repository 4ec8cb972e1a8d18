//! The users whose assignments a restore has lost, as a salvage found them. These entries grant no key;
//! `access::updates::salvage::lost_users` explains which rules need them.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{DeviceId, Timestamp, UserName};

use super::releases::NameDigest;
use super::usage::Usage;

/// Most lost users of a computer. Further ones are dropped, so that one salvage source cannot push out those of
/// another.
const LOST_USERS_MAX: usize = 1_024;

/// One user name that was assigned to a computer in the lost changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LostUser {
    /// The digest of the name.
    pub name: NameDigest,
    /// When the name's first assignment began.
    pub since: Timestamp,
    /// When the lost changes end, if the name was still assigned then. A later release of the name would have ended
    /// that assignment.
    pub current_at: Option<Timestamp>,
    /// A device had reported the user's SID, so a sign-in with another SID is by the name's next holder.
    pub has_sid: bool,
    /// The device of the last reinstallation after `since`.
    pub later_device: Option<DeviceId>,
    /// When a salvage told the cluster of this user.
    pub salvaged_at: Timestamp,
}

impl LostUser {
    pub(crate) fn is_called(&self, names: &[UserName]) -> bool {
        names.iter().any(|name| NameDigest::of(name) == self.name)
    }
}

/// Merges `new` into the entry with the same name, or adds it if there is none.
pub(crate) fn merge(users: &mut Vec<LostUser>, new: LostUser) {
    let Some(old) = users.iter_mut().find(|old| old.name == new.name) else { return users.push(new) };
    (old.since, old.salvaged_at) = (old.since.min(new.since), old.salvaged_at.max(new.salvaged_at));
    (old.current_at, old.has_sid) = (old.current_at.max(new.current_at), old.has_sid && new.has_sid);
    old.later_device = old.later_device.or(new.later_device);
}

impl Usage {
    pub(crate) fn note_lost_user(&mut self, new: LostUser) {
        merge(&mut self.lost_users, new);
        self.lost_users.truncate(LOST_USERS_MAX);
    }
}
