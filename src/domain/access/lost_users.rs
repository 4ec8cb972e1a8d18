//! The users that a machine had only in a history that the cluster has lost.
//!
//! A salvage gives nobody a right, so their assignments stay lost. But two rules need to know when they began. A list that has named
//! a leaver does not mean her successor. And a list from before a reinstallation gives no key of the new system.
//!
//! Only a digest of each name is kept, because its person may have been erased since.

use serde::{Deserialize, Serialize};

use super::assignments::{AssignedBy, Assignment};
use super::disks::made_at;
use super::releases::{NameDigest, released_at};
use super::rights::Rights;
use super::usage::Usage;
use crate::keys::KeyRecord;
use crate::keys::rotation::recent_keys_of;
use crate::state::{Rows, StateError};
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
    pub(super) fn is_called(&self, names: &[UserName]) -> bool {
        names.iter().any(|name| NameDigest::of(name) == self.name)
    }
}

/// Adds `new` to the entry of its name.
fn merge(all: &mut Vec<LostUser>, new: LostUser) {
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

impl Rights {
    /// Every name that the machine has had until `now`, each once. A stranger's device does not count.
    pub(crate) fn all_users_ever<R: Rows>(
        &self,
        rows: &R,
        now: Timestamp,
    ) -> Result<Vec<LostUser>, StateError> {
        let devices = self
            .usage
            .installations
            .iter()
            .filter(|own| own.device.is_some() && self.is_authoritative(own.device));
        let reinstalled = devices.skip(1).max_by_key(|own| own.began_at);
        let mut all = self.usage.lost_users.clone();
        for own in self.assignments.iter().filter(|own| self.is_authoritative(own.source.device())) {
            let (name, since) = (NameDigest::of(&own.user), own.rights_from);
            // After a release, a current assignment is the successor's.
            let is_before = |at| {
                at < self.known_since(&own.user)
                    && self.lost_user(&own.user).is_none_or(|lost| at < lost.since)
            };
            let is_current = own.end.is_none() && name.released_at(rows)?.is_none_or(is_before);
            let (current_at, has_sid) = (is_current.then_some(now), self.sid_of(own).is_some());
            let later_device = reinstalled
                .filter(|later| later.began_at > Some(since) && !own.is_undone())
                .and_then(|later| later.device);
            merge(
                &mut all,
                LostUser {
                    name,
                    since,
                    current_at,
                    has_sid,
                    later_device,
                    salvaged_at: Timestamp::default(),
                },
            );
        }
        Ok(all)
    }

    fn lost_user(&self, name: &UserName) -> Option<&LostUser> {
        let name = self.usage.lost_users.first().map(|_| NameDigest::of(name))?;
        self.usage.lost_users.iter().find(|own| own.name == name)
    }

    /// Whether a lost history had one of `names` before the reinstallation that has brought `key`.
    pub(super) fn is_reinstalled_after_lost<'a, R: Rows>(
        &self,
        rows: &R,
        names: impl Iterator<Item = &'a UserName>,
        key: &KeyRecord,
    ) -> Result<bool, StateError> {
        let earliest = names.filter_map(|name| self.lost_user(name)).min_by_key(|own| own.since);
        let Some(&LostUser { since, later_device, .. }) = earliest else { return Ok(false) };
        // If the earlier installation is lost too, only the source knows that this one is later.
        let is_only_device = self
            .devices
            .iter()
            .all(|own| Some(own.id) == later_device || !self.is_authoritative(Some(own.id)));
        if later_device.is_some()
            && is_only_device
            && self.senders(key.id).map(|sender| sender.device).eq([later_device])
        {
            return Ok(true);
        }
        // After a restore, the first device may look like a later one. Only the dates of the keys are reliable.
        if self.senders(key.id).all(|sender| sender.began_at.is_some())
            && let Some(at) =
                self.reinstalled_at(rows, key)?.filter(|at| since < *at && *at <= key.escrowed_at)
        {
            for older in recent_keys_of(rows, &self.machine)? {
                let is_of_same_disk =
                    self.senders(key.id).any(|sender| self.has_proved(sender.device, older.key.id));
                if older.key.kind.opens_volume() && !is_of_same_disk && made_at(rows, &older.key)? < at {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// The lost names of the leaver who was released at the time `at`.
    pub(super) fn lost_leaver<R: Rows>(&self, rows: &R, at: Timestamp) -> Result<Vec<LostUser>, StateError> {
        let mut names = Vec::new();
        for own in self.usage.lost_users.iter().filter(|own| own.since < at) {
            names.extend((own.name.released_at(rows)? == Some(at)).then_some(*own));
        }
        Ok(names)
    }

    /// Whether `own` is a sign-in that the release at the time `at` would have blocked, had it found the lost assignment.
    pub(super) fn is_sign_in_of_lost_leaver<R: Rows>(
        &self,
        rows: &R,
        own: &Assignment,
        at: Timestamp,
    ) -> Result<bool, StateError> {
        let leaver = self.lost_leaver(rows, at)?;
        let Some(current_at) = leaver.iter().filter_map(|lost| lost.current_at).max() else {
            return Ok(false);
        };
        // The lost assignment has outlasted those that had ended before.
        let is_outlasted =
            |old: &Assignment| old.end.is_some_and(|(end, _)| end < current_at && current_at < at);
        let is_decided = |old: &Assignment| {
            old.user == own.user && (old.source.is_officer() || old.rights_from < at) && !is_outlasted(old)
        };
        if !matches!(own.source, AssignedBy::Device(_)) || self.believed().any(is_decided) {
            return Ok(false);
        }
        let Some(sid) = self.sid_of(own).filter(|_| leaver.iter().any(|lost| lost.has_sid)) else {
            return Ok(true);
        };
        Ok(self.lost_user(sid).is_some_and(|own| own.since < at) || released_at(rows, sid)? == Some(at))
    }
}
