//! The users that a machine had only in a history that the cluster has lost.
//!
//! A salvage gives nobody a right, so their assignments stay lost. But two rules need to know when they began. A list that has named
//! a leaver does not mean her successor. And a list from before a reinstallation gives no key of the new system.
//!
//! Only a digest of each name is kept, because its person may have been erased since.

use crate::access::computer::Computer;
use crate::access::records::assignments::{AssignedBy, Assignment};
use crate::access::records::lost_users::{LostUser, merge};
use crate::access::records::releases::{NameDigest, released_at};
use crate::state::{Rows, StateError};
use crate::values::ids::Timestamp;

impl Computer {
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

    /// The lost names of the leaver who was released at the time `at`.
    pub(crate) fn lost_leaver<R: Rows>(&self, rows: &R, at: Timestamp) -> Result<Vec<LostUser>, StateError> {
        let mut names = Vec::new();
        for own in self.usage.lost_users.iter().filter(|own| own.since < at) {
            names.extend((own.name.released_at(rows)? == Some(at)).then_some(*own));
        }
        Ok(names)
    }

    /// Whether `own` is a sign-in that the release at the time `at` would have blocked, had it found the lost assignment.
    pub(crate) fn is_sign_in_of_lost_leaver<R: Rows>(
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
