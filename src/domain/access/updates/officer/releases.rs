//! TODO

use std::collections::BTreeMap;

use crate::access::computer::Computer;
use crate::access::people::{Person, UserNames};
use crate::access::records::assignments::{Assignment, EndCause};
use crate::access::records::releases::{FoundBy, NameDigest, found_at, released_at};
use crate::state::{Rows, StateError};
use crate::values::ids::{Timestamp, UserName};

impl Computer {
    /// Makes rehired people ordinary former users of this machine. They do not get it back, but an import or a sign-in can assign them
    /// again. No index leads from a name to its ended assignments, so this happens whenever the machine is read.
    pub(crate) fn unblock_rehires<R: Rows>(&mut self, rows: &R) -> Result<(), StateError> {
        for own in &mut self.assignments {
            if let Some((at, EndCause::Released)) = own.end
                && NameDigest::of(&own.user).rehired_at(rows)? > Some(at)
            {
                (own.end, own.is_still_named) = (Some((at, EndCause::NewerImport)), false);
            }
        }
        Ok(())
    }

    /// Ends the assignments of leavers that came back before the cluster knew of their release. `is_meant` selects them, by the
    /// time of that release too. Returns whether any has ended.
    pub(crate) fn end_overlooked_leavers<R: Rows>(
        &mut self,
        rows: &R,
        is_meant: impl Fn(&Self, &Assignment, Timestamp) -> bool,
        now: Timestamp,
    ) -> Result<bool, StateError> {
        let (current, mut before_return) = (self.current().count(), Vec::new());
        for own in &self.assignments {
            let is_overruled = |at| own.source.is_officer() && own.last > at;
            let release = released_at(rows, &own.user)?;
            match release.filter(|at| own.end.is_none() && !is_overruled(*at) && is_meant(self, own, *at)) {
                Some(at) if own.rights_from < at => {
                    before_return.push(Assignment { end: Some((at, EndCause::Released)), ..own.clone() });
                }
                Some(at) if own.source.is_import() && !self.has_replaced_own_name(rows, own, at)? => {}
                Some(at) if self.is_sign_in_of_lost_leaver(rows, own, at)? => {}
                _ => before_return.push(own.clone()),
            }
        }
        self.end_returned_leavers(rows, &before_return, now)?;
        Ok(self.current().count() < current)
    }

    /// Ends the assignments of leavers that have come back since the assignments were as `before`.
    pub(crate) fn end_returned_leavers<R: Rows>(
        &mut self,
        rows: &R,
        before: &[Assignment],
        now: Timestamp,
    ) -> Result<(), StateError> {
        if self.is_level_12 || (before.is_empty() && self.usage.lost_users.is_empty()) {
            return Ok(());
        }
        let mut suspects = Vec::new();
        for (place, own) in self.assignments.iter().enumerate().filter(|(_, own)| own.end.is_none()) {
            let was_current = before.get(place).is_some_and(|old| {
                old.end.is_none() && (old.rights_from, &old.user) == (own.rights_from, &own.user)
            });
            if !was_current && let Some(at) = released_at(rows, &own.user)? {
                suspects.push((own.clone(), at));
            }
        }
        let mut by_release: BTreeMap<Option<Timestamp>, Vec<&Assignment>> = BTreeMap::new();
        for old in before.iter().filter(|_| !suspects.is_empty()) {
            by_release.entry(released_at(rows, &old.user)?).or_default().push(old);
        }
        for (own, at) in suspects {
            let earlier = by_release.get(&Some(at)).into_iter().flatten().copied();
            if own.rights_from < at || self.is_sign_in_of_lost_leaver(rows, &own, at)? {
                if self.are_of_leaver(rows, earlier.filter(|old| old.rights_from < at), at)? {
                    self.end_account(rows, &own, now)?;
                }
            } else if own.source.is_import() {
                let believed = earlier.filter(|old| self.is_authoritative(old.source.device()));
                let others = by_release
                    .iter()
                    .filter(|(release, _)| **release != Some(at))
                    .flat_map(|(_, all)| all)
                    .copied();
                // The import may be stale, or mean the successor. After a removal, her sign-in still counts.
                if self.are_of_leaver(rows, believed, at)? && !self.had_other_name(rows, &own.user, others)? {
                    self.end(now, EndCause::Removed, |other| *other == own);
                }
            }
        }
        Ok(())
    }

    /// Whether the `earlier` assignments of names that were released at the time `at` show the leaver, and no successor.
    fn are_of_leaver<'a, R: Rows>(
        &self,
        rows: &R,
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
                // An outdated row or a replay also ends an import late, so only a retirement shows that it was current.
                // While the release was unknown, a leaver's import could also become current again.
                (Some((_, cause)), _) if old.source.is_import() => {
                    let by = |by| found_at(rows, by, &old.user);
                    let found = by(FoundBy::Salvage)?.max(by(FoundBy::Upgrade)?).max(salvaged_at);
                    cause == EndCause::Retired
                        && old.rights_from > at
                        && (Some(old.rights_from) > found || self.has_replaced_own_name(rows, old, at)?)
                }
                // A late release has spared it.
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

    /// The SID of the user of `own`, unless it was part of the release at the time `at`.
    pub(crate) fn successors_sid<R: Rows>(
        &self,
        rows: &R,
        own: &Assignment,
        at: Timestamp,
    ) -> Result<Option<&UserName>, StateError> {
        let Some(sid) = self.sid_of(own) else { return Ok(None) };
        Ok((released_at(rows, sid)? != Some(at)).then_some(sid))
    }

    /// Whether `own` is current only because a salvage has stored the release at the time `at`, and has yet to reach this machine.
    fn awaits_release<R: Rows>(&self, rows: &R, own: &Assignment, at: Timestamp) -> Result<bool, StateError> {
        let has_own_sid = match self.successors_sid(rows, own, at)? {
            Some(sid) => Person::named(rows, sid)?.is_some(),
            None => false,
        };
        let is_successors = has_own_sid || own.rights_from > at || (own.source.is_officer() && own.last > at);
        Ok(!is_successors && found_at(rows, FoundBy::Salvage, &own.user)? >= Some(at))
    }

    /// Whether the present holder of `name` was a user under another name, by one of the `others`.
    fn had_other_name<'a, R: Rows>(
        &self,
        rows: &R,
        name: &UserName,
        mut others: impl Iterator<Item = &'a Assignment>,
    ) -> Result<bool, StateError> {
        let names = UserNames::in_force(rows, name)?;
        Ok(others
            .any(|old| old.end.is_none() && names.have(old) && self.is_authoritative(old.source.device())))
    }

    /// Whether `own` has replaced another name of its present holder, which was not part of the release at the time `at`.
    fn has_replaced_own_name<R: Rows>(
        &self,
        rows: &R,
        own: &Assignment,
        at: Timestamp,
    ) -> Result<bool, StateError> {
        let names = UserNames::in_force(rows, &own.user)?;
        let end = Some((own.rights_from, EndCause::NewerImport));
        let Some(old) = self.believed().find(|old| old.end == end && names.have(old)) else {
            return Ok(false);
        };
        Ok(released_at(rows, &old.user)? != Some(at))
    }

    /// Ends `own` as its release would have: with the other names of its account, unless the person has kept one.
    fn end_account<R: Rows>(&mut self, rows: &R, own: &Assignment, now: Timestamp) -> Result<(), StateError> {
        let others = self.other_names_where(|other| other == own);
        let mut keeps_name = false;
        for Assignment { user, rights_from, .. } in &others {
            keeps_name |=
                released_at(rows, user)? <= Some(*rights_from) && Person::named(rows, user)?.is_some();
        }
        self.end(now, EndCause::Released, |other| other == own || (!keeps_name && others.contains(other)));
        Ok(())
    }
}
