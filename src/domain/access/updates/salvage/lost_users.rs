//! The users that a computer had only in changes that a restore has lost.
//!
//! A salvage never grants access, so these assignments stay lost. But two rules need to know when they began:
//!
//! - An imported list that named a leaver does not mean the next person with that name.
//! - An imported list from before a reinstallation gives no key of the new installation.
//!
//! Only a digest of each name is stored, because the person may have been erased since.

use strongroom_values::ids::Timestamp;

use crate::access::computer::Computer;
use crate::access::records::assignments::{AssignedBy, Assignment};
use crate::access::records::lost_users::{LostUser, merge};
use crate::access::records::releases::{NameDigest, released_at};
use crate::state::{Rows, StateError};

impl Computer {
    /// Every user name that the computer has had until `now`, each once. Only authoritative sources count.
    pub(crate) fn all_users_ever(
        &self,
        rows: &dyn Rows,
        now: Timestamp,
    ) -> Result<Vec<LostUser>, StateError> {
        let devices = self.usage.installations.iter().filter(|installation| {
            installation.device.is_some() && self.is_authoritative(installation.device)
        });
        let reinstalled = devices.skip(1).max_by_key(|installation| installation.began_at);
        let mut users = self.usage.lost_users.clone();
        for assignment in
            self.assignments.iter().filter(|assignment| self.is_authoritative(assignment.source.device()))
        {
            let (name, since) = (NameDigest::of(&assignment.user), assignment.rights_from);
            // If the name was released after it first came to this computer, a current assignment is the next holder's.
            let is_before = |at| {
                at < self.first_assigned_at(&assignment.user)
                    && self.lost_user(&assignment.user).is_none_or(|lost| at < lost.since)
            };
            let is_current = assignment.end.is_none() && name.released_at(rows)?.is_none_or(is_before);
            let (current_at, has_sid) = (is_current.then_some(now), self.sid_of(assignment).is_some());
            let later_device = reinstalled
                .filter(|later| later.began_at > Some(since) && !assignment.is_undone())
                .and_then(|later| later.device);
            merge(
                &mut users,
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
        Ok(users)
    }

    /// The lost names of the leaver whose names were released at the time `at`.
    pub(crate) fn lost_leaver(&self, rows: &dyn Rows, at: Timestamp) -> Result<Vec<LostUser>, StateError> {
        let mut names = Vec::new();
        for lost in self.usage.lost_users.iter().filter(|lost| lost.since < at) {
            names.extend((lost.name.released_at(rows)? == Some(at)).then_some(*lost));
        }
        Ok(names)
    }

    /// Whether `assignment` comes from a sign-in that the release at the time `at` would have blocked, if the leaver's
    /// assignment had not been lost.
    pub(crate) fn is_sign_in_of_lost_leaver(
        &self,
        rows: &dyn Rows,
        assignment: &Assignment,
        at: Timestamp,
    ) -> Result<bool, StateError> {
        let leaver = self.lost_leaver(rows, at)?;
        let Some(current_at) = leaver.iter().filter_map(|lost| lost.current_at).max() else {
            return Ok(false);
        };
        // An assignment that ended while the lost one was still current decides nothing.
        let is_outlasted =
            |old: &Assignment| old.end.is_some_and(|(end, _)| end < current_at && current_at < at);
        let is_decided = |old: &Assignment| {
            old.user == assignment.user
                && (old.source.is_officer() || old.rights_from < at)
                && !is_outlasted(old)
        };
        if !matches!(assignment.source, AssignedBy::Device(_)) || self.credible_assignments().any(is_decided)
        {
            return Ok(false);
        }
        let Some(sid) = self.sid_of(assignment).filter(|_| leaver.iter().any(|lost| lost.has_sid)) else {
            return Ok(true);
        };
        Ok(self.lost_user(sid).is_some_and(|lost| lost.since < at) || released_at(rows, sid)? == Some(at))
    }
}
