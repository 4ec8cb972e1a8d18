//! TODO

use serde::{Deserialize, Serialize};

use super::releases::NameDigest;
use super::usage::Usage;
use crate::values::ids::{DeviceId, Timestamp, UserName};

/// Most lost names of a machine. Further ones are dropped, so that no source can push out those of another.
const LOST_USERS_MAX: usize = 1_024;

/// One name that a machine had in a lost history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LostUser {
    /// The name.
    pub name: NameDigest,
    /// When its first assignment began.
    pub since: Timestamp,
    /// When that history ended, if the name was still assigned then. A later release would have found it.
    pub current_at: Option<Timestamp>,
    /// A device had stated its SID, so a sign-in with another one is a successor's.
    pub has_sid: bool,
    /// The device of the last reinstallation since then.
    pub later_device: Option<DeviceId>,
    /// When the cluster learnt of it.
    pub salvaged_at: Timestamp,
}

impl LostUser {
    pub(crate) fn is_called(&self, names: &[UserName]) -> bool {
        names.iter().any(|name| NameDigest::of(name) == self.name)
    }
}

/// Adds `new` to the entry of its name.
pub(crate) fn merge(all: &mut Vec<LostUser>, new: LostUser) {
    let Some(old) = all.iter_mut().find(|old| old.name == new.name) else { return all.push(new) };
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
