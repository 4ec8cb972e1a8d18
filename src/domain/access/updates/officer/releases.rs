//! Keeps a leaver from getting a computer back after an officer has released their name.
//!
//! A release ends only the name's current assignments. One that had already ended can come back later: through an undo,
//! the reactivation of a retired computer, or a stale source. This module then ends it again, using the [stored time of
//! the release](crate::access::records::releases). It must tell the leaver from the *successor*, a new person with the
//! same name, whose assignments stay.

use std::collections::BTreeMap;

use strongroom_values::ids::{Timestamp, UserName};

use crate::access::computer::Computer;
use crate::access::people::{Person, UserNames};
use crate::access::records::assignments::{Assignment, EndCause};
use crate::access::records::releases::{FoundBy, NameDigest, found_at, released_at};
use crate::state::{Rows, StateError};

impl Computer {
    /// Turns rehired people into ordinary former users. They do not get the computer back, but an import or a sign-in
    /// can assign them again. No index leads from a name to its ended assignments, so this runs whenever the computer
    /// is read.
    pub(crate) fn unblock_rehires(&mut self, rows: &dyn Rows) -> Result<(), StateError> {
        for assignment in &mut self.assignments {
            if let Some((at, EndCause::Released)) = assignment.end
                && NameDigest::of(&assignment.user).rehired_at(rows)? > Some(at)
            {
                (assignment.end, assignment.is_still_named) = (Some((at, EndCause::NewerImport)), false);
            }
        }
        Ok(())
    }

    /// Ends the assignments of leavers that came back before the cluster knew of the release. `is_selected` is given
    /// each assignment and the time of its name's release. Returns whether any assignment has ended.
    pub fn end_overlooked_leavers(
        &mut self,
        rows: &dyn Rows,
        is_selected: impl Fn(&Self, &Assignment, Timestamp) -> bool,
        now: Timestamp,
    ) -> Result<bool, StateError> {
        // Reconstruct the assignments as they would be if the release had been known, and then compare with those.
        let (current, mut before_return) = (self.current().count(), Vec::new());
        for assignment in &self.assignments {
            let is_overruled = |at| assignment.source.is_officer() && assignment.last > at;
            let release = released_at(rows, &assignment.user)?;
            match release.filter(|at| {
                assignment.end.is_none() && !is_overruled(*at) && is_selected(self, assignment, *at)
            }) {
                Some(at) if assignment.rights_from < at => {
                    before_return
                        .push(Assignment { end: Some((at, EndCause::Released)), ..assignment.clone() });
                }
                Some(at)
                    if assignment.source.is_import() && !self.has_replaced_alias(rows, assignment, at)? => {}
                Some(at) if self.is_sign_in_of_lost_leaver(rows, assignment, at)? => {}
                _ => before_return.push(assignment.clone()),
            }
        }
        self.end_returned_leavers(rows, &before_return, now)?;
        Ok(self.current().count() < current)
    }

    /// Ends the assignments of leavers that have come back, compared with the assignments `before` a change.
    pub(crate) fn end_returned_leavers(
        &mut self,
        rows: &dyn Rows,
        before: &[Assignment],
        now: Timestamp,
    ) -> Result<(), StateError> {
        if before.is_empty() && self.usage.lost_users.is_empty() {
            return Ok(());
        }
        let mut suspects = Vec::new();
        for (place, new) in self.assignments.iter().enumerate().filter(|(_, new)| new.end.is_none()) {
            let was_current = before.get(place).is_some_and(|old| {
                old.end.is_none() && (old.rights_from, &old.user) == (new.rights_from, &new.user)
            });
            if !was_current && let Some(at) = released_at(rows, &new.user)? {
                suspects.push((new.clone(), at));
            }
        }
        let mut by_release: BTreeMap<Option<Timestamp>, Vec<&Assignment>> = BTreeMap::new();
        for old in before.iter().filter(|_| !suspects.is_empty()) {
            by_release.entry(released_at(rows, &old.user)?).or_default().push(old);
        }
        for (suspect, at) in suspects {
            let earlier = by_release.get(&Some(at)).into_iter().flatten().copied();
            if suspect.rights_from < at || self.is_sign_in_of_lost_leaver(rows, &suspect, at)? {
                if self.show_only_leaver(rows, earlier.filter(|old| old.rights_from < at), at)? {
                    self.end_account(rows, &suspect, now)?;
                }
            } else if suspect.source.is_import() {
                let authoritative = earlier.filter(|old| self.is_authoritative(old.source.device()));
                let others = by_release
                    .iter()
                    .filter(|(release, _)| **release != Some(at))
                    .flat_map(|(_, group)| group)
                    .copied();
                // The import may be stale, or may mean the successor. So the cause is `Removed` and not `Released`,
                // which lets the successor become a user by signing in.
                if self.show_only_leaver(rows, authoritative, at)?
                    && !self.had_other_name(rows, &suspect.user, others)?
                {
                    self.end(now, EndCause::Removed, |other| *other == suspect);
                }
            }
        }
        Ok(())
    }

    /// Whether the `earlier` assignments, whose names were released at the time `at`, show that the leaver had the
    /// computer and no successor did.
    fn show_only_leaver<'a>(
        &self,
        rows: &dyn Rows,
        earlier: impl Iterator<Item = &'a Assignment>,
        at: Timestamp,
    ) -> Result<bool, StateError> {
        let salvaged_at = self.lost_leaver(rows, at)?.iter().map(|lost| lost.salvaged_at).max();
        let mut has_leaver = salvaged_at.is_some();
        for old in earlier {
            let is_of_successor = match (old.end, self.sid_of(old)) {
                (None, _) => !self.awaits_release(rows, old, at)?,
                (Some((end, _)), _) if end <= at || old.ended_by_officer().is_some() => false,
                _ if self.is_sign_in_of_lost_leaver(rows, old, at)? => false,
                // An outdated row or a replay can also end an imported assignment after the release, so only a
                // retirement shows that it was current then. And while the release was unknown, the leaver's own
                // assignment could have become current again.
                (Some((_, cause)), _) if old.source.is_import() => {
                    let found_by = |finder| found_at(rows, finder, &old.user);
                    let found = found_by(FoundBy::Salvage)?.max(found_by(FoundBy::Upgrade)?).max(salvaged_at);
                    cause == EndCause::Retired
                        && old.rights_from > at
                        && (Some(old.rights_from) > found || self.has_replaced_alias(rows, old, at)?)
                }
                // A release that came after the name was reused has spared the assignment with the successor's SID.
                (_, Some(_)) => self.successors_sid(rows, old, at)?.is_some(),
                (_, None) => old.rights_from > at,
            };
            if is_of_successor {
                return Ok(false);
            }
            // A replay may give the leaver's assignment a later start.
            has_leaver |= old.rights_from <= at || old.ended_by_officer().is_some();
        }
        Ok(has_leaver)
    }

    /// The SID of the user of `assignment`, unless that SID was part of the release at the time `at`.
    pub(crate) fn successors_sid(
        &self,
        rows: &dyn Rows,
        assignment: &Assignment,
        at: Timestamp,
    ) -> Result<Option<&UserName>, StateError> {
        let Some(sid) = self.sid_of(assignment) else { return Ok(None) };
        Ok((released_at(rows, sid)? != Some(at)).then_some(sid))
    }

    /// Whether `assignment` is current only because a salvage has stored the release at the time `at`, but has not yet
    /// applied it to this computer.
    fn awaits_release(
        &self,
        rows: &dyn Rows,
        assignment: &Assignment,
        at: Timestamp,
    ) -> Result<bool, StateError> {
        let has_successors_sid = match self.successors_sid(rows, assignment, at)? {
            Some(sid) => Person::named(rows, sid)?.is_some(),
            None => false,
        };
        let is_successors = has_successors_sid
            || assignment.rights_from > at
            || (assignment.source.is_officer() && assignment.last > at);
        Ok(!is_successors && found_at(rows, FoundBy::Salvage, &assignment.user)? >= Some(at))
    }

    /// Whether one of the `others` shows that the present holder of `name` was a user under another name.
    fn had_other_name<'a>(
        &self,
        rows: &dyn Rows,
        name: &UserName,
        mut others: impl Iterator<Item = &'a Assignment>,
    ) -> Result<bool, StateError> {
        let names = UserNames::in_force(rows, name)?;
        Ok(others
            .any(|old| old.end.is_none() && names.have(old) && self.is_authoritative(old.source.device())))
    }

    /// Whether `assignment` has replaced one under another name of the same person, and that other name was not part of
    /// the release at the time `at`. The person is then the successor.
    fn has_replaced_alias(
        &self,
        rows: &dyn Rows,
        assignment: &Assignment,
        at: Timestamp,
    ) -> Result<bool, StateError> {
        let names = UserNames::in_force(rows, &assignment.user)?;
        let end = Some((assignment.rights_from, EndCause::NewerImport));
        let Some(old) = self.credible_assignments().find(|old| old.end == end && names.have(old)) else {
            return Ok(false);
        };
        Ok(released_at(rows, &old.user)? != Some(at))
    }

    /// Ends `assignment` as the release would have: together with the other names of its account, unless the person
    /// still holds one of them.
    fn end_account(
        &mut self,
        rows: &dyn Rows,
        assignment: &Assignment,
        now: Timestamp,
    ) -> Result<(), StateError> {
        let others = self.assignments_of_same_accounts(|other| other == assignment);
        let mut keeps_name = false;
        for Assignment { user, rights_from, .. } in &others {
            keeps_name |=
                released_at(rows, user)? <= Some(*rights_from) && Person::named(rows, user)?.is_some();
        }
        self.end(now, EndCause::Released, |other| {
            other == assignment || (!keeps_name && others.contains(other))
        });
        Ok(())
    }
}
