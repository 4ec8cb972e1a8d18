//! Assignments: the links between people and a machine.
//!
//! An assignment that has ended does not come back when its source repeats old information. Otherwise a nightly import
//! of a stale directory would undo every lapse, and the next report would undo an officer's removal.

use serde::{Deserialize, Serialize};

use super::MachineAccess;
use crate::machines::USERS_PER_MACHINE_MAX;
use crate::machines::reported::facts::USERS_MAX;
use crate::mutation::Mutation;
use crate::policy::document::UserRules;
use crate::policy::lookup;
use crate::state::{Rows, StateError};
use crate::values::ids::{DeviceId, Identity, RequestId, Timestamp, UserName};
use crate::values::named::named;
use crate::values::tally::DAY_MS;

/// Most assignments of a machine, the ended ones included.
pub const ASSIGNMENTS_MAX: usize = USERS_PER_MACHINE_MAX;
/// Most assignments from devices that chose their own names. Such a device must not push the other assignments out.
const SELF_NAMED_MAX: usize = ASSIGNMENTS_MAX / 2;
/// The users of one report are a millisecond apart, to keep their order. They count as seen together.
const SAME_REPORT_MS: u64 = USERS_MAX as u64;
/// Most names under which a Windows agent reports one user: the account name, the UPN and the SID.
const ACCOUNT_NAMES_MAX: usize = 3;

/// The link between a person and a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The person, as the source names them.
    pub user: UserName,
    /// Who made it.
    pub source: AssignedBy,
    /// The first time at which the source saw the user.
    pub first: Timestamp,
    /// The last such time.
    pub last: Timestamp,
    /// When the cluster learnt of it. It grants no key that was already retired then, whatever a device's clock says.
    pub rights_from: Timestamp,
    /// When and why it ended.
    pub end: Option<(Timestamp, EndCause)>,
    /// The source still names the user: no later report or import has left the user out.
    pub is_still_named: bool,
}

/// The source of an assignment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AssignedBy {
    /// A report, an escrow or a check-in. `None` for a caller whose certificate was issued by hand.
    Device(Option<DeviceId>),
    /// An import.
    Import {
        /// The last import that named or dropped the user. All rows of one file have the same id.
        run: RequestId,
        /// [`Assignment::last`] is the date of a key in the file, and not the time of the import.
        is_dated: bool,
    },
    /// An officer.
    Officer(Identity),
}

/// Why an assignment ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum EndCause {
    /// The user was not seen for long, and the device has reported another.
    Lapsed,
    /// The machine got a new system volume.
    NewVolume,
    /// A newer import named other users.
    NewerImport,
    /// An officer removed it.
    Removed,
    /// An officer released the user's name.
    Released,
    /// Its device was revoked, rejected or replaced.
    DeviceGone,
    /// The machine was retired.
    Retired,
    /// Its import was undone, or corrected by another. It is kept because it may put the machine under an approval rule.
    Undone,
}

named!(EndCause:
    Lapsed = "lapsed",
    NewVolume = "new-volume",
    NewerImport = "newer-import",
    Removed = "removed",
    Released = "released",
    DeviceGone = "device-gone",
    Retired = "retired",
    Undone = "undone",
);

/// The users that one row of an import names.
#[derive(Debug, Clone, Copy)]
pub(super) struct ImportedUsers<'a> {
    /// The users.
    pub users: &'a [UserName],
    /// The import.
    pub run: RequestId,
    /// When the key in the row was made, if the row says so.
    pub made_at: Option<Timestamp>,
    /// The row has a key that was not stored before, so it is no repetition.
    pub has_new_key: bool,
}

impl AssignedBy {
    /// The device, if the cluster can tell it from others of the same name.
    pub fn device(&self) -> Option<DeviceId> {
        if let Self::Device(device) = self { *device } else { None }
    }

    /// `device`, `import` or `officer`.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Device(_) => "device",
            Self::Import { .. } => "import",
            Self::Officer(_) => "officer",
        }
    }

    pub(super) fn is_import(&self) -> bool {
        matches!(self, Self::Import { .. })
    }
}

impl Assignment {
    /// An assignment whose user was seen at `seen`.
    pub(crate) fn new(user: UserName, source: AssignedBy, seen: Timestamp, rights_from: Timestamp) -> Self {
        Self { user, source, first: seen, last: seen, rights_from, end: None, is_still_named: true }
    }

    /// Since when its user has had the machine. For an import, the dates of its keys tell that.
    pub(super) fn held_since(&self) -> Timestamp {
        if self.source.is_import() { self.first } else { self.rights_from }
    }

    /// When an officer ended it.
    pub(crate) fn ended_by_officer(&self) -> Option<Timestamp> {
        self.end
            .filter(|(_, cause)| matches!(cause, EndCause::Removed | EndCause::Released))
            .map(|(at, _)| at)
    }

    /// Whether an officer ended it, and its source still names the user.
    fn is_blocked_by_officer(&self) -> bool {
        self.is_still_named && self.ended_by_officer().is_some()
    }

    /// Whether an officer has ended it, and `source` may therefore not assign its user again.
    ///
    /// A device may reassign a removed user whom an import had assigned, and the reverse. Neither may if an officer had
    /// made the assignment, or has released the name.
    pub(crate) fn blocks_reassignment(&self, source: &AssignedBy) -> bool {
        let is_against_all = matches!(self.source, AssignedBy::Officer(_))
            || matches!(self.end, Some((_, EndCause::Released)));
        self.is_blocked_by_officer() && (is_against_all || self.source.is_import() == source.is_import())
    }

    pub(super) fn is_undone(&self) -> bool {
        matches!(self.end, Some((_, EndCause::Undone)))
    }

    pub(super) fn is_dated(&self) -> bool {
        matches!(self.source, AssignedBy::Import { is_dated: true, .. })
    }

    /// Whether [`Assignment::first`] is the date of an imported key. A later row without a date does not change that.
    pub(super) fn starts_at_key_date(&self) -> bool {
        self.is_dated() || (self.source.is_import() && self.first < self.rights_from)
    }

    fn extend_to(&mut self, seen: Timestamp) {
        (self.first, self.last) = (self.first.min(seen), self.last.max(seen));
    }
}

impl MachineAccess {
    /// Notes that `device` saw `user` at the time `seen`. The cluster learns of it at the time `now`.
    pub(crate) fn note_user(
        &mut self,
        device: Option<DeviceId>,
        user: &UserName,
        seen: Timestamp,
        now: Timestamp,
    ) {
        if !self.may_assign(device, user) {
            return;
        }
        let source = AssignedBy::Device(device);
        match self.assignments.iter_mut().rfind(|own| own.user == *user && own.source == source) {
            Some(own) if own.end.is_none() => {
                own.extend_to(seen);
                (own.user, own.is_still_named) = (user.clone(), true);
            }
            // The device only repeats what was known when the assignment ended.
            Some(own) if seen <= own.last && !matches!(own.end, Some((_, EndCause::DeviceGone))) => {}
            _ => self.assignments.push(Assignment::new(user.clone(), source, seen, now)),
        }
    }

    /// As [`MachineAccess::note_user`], for a report that arrives after a newer one. It assigns no user whose
    /// assignment has ended..
    pub(crate) fn note_user_of_late_report(
        &mut self,
        device: Option<DeviceId>,
        user: &UserName,
        seen: Timestamp,
        now: Timestamp,
    ) {
        let latest = self.assignments.iter().rfind(|own| own.user == *user && !own.is_undone());
        if seen >= self.new_volume_at && latest.is_none_or(|own| own.end.is_none()) {
            self.note_user(device, user, seen, now);
        }
    }

    /// Notes that `device` has left out everybody but `users`. If it names one of the others later, an earlier removal
    /// no longer blocks that.
    pub(crate) fn note_omitted_users(&mut self, device: Option<DeviceId>, users: &[UserName]) {
        let is_authoritative = self.is_authoritative(device);
        for other in
            self.assignments.iter_mut().filter(|other| !users.is_empty() && !users.contains(&other.user))
        {
            if other.source == AssignedBy::Device(device) || (is_authoritative && !other.source.is_import()) {
                other.is_still_named = false;
            }
        }
    }

    /// Whether a call of `device` that names `user` would make an assignment.
    pub fn is_new_user(&self, device: Option<DeviceId>, user: &UserName) -> bool {
        let is_known = |own: &Assignment| own.user == *user && own.source == AssignedBy::Device(device);
        self.may_assign(device, user) && !self.current().any(is_known)
    }

    fn may_assign(&self, device: Option<DeviceId>, user: &UserName) -> bool {
        let blocks_reassignment =
            |old: &Assignment| old.user == *user && old.blocks_reassignment(&AssignedBy::Device(device));
        !self.is_rejected(device) && !self.assignments.iter().any(blocks_reassignment)
    }

    /// Notes the users of an imported row, and ends those of older imports. Of two rows with dates, the one with the
    /// newer key counts, in whatever order they are imported.
    pub(super) fn apply_import_row(&mut self, row: ImportedUsers<'_>, now: Timestamp) {
        let ImportedUsers { users, run, made_at, .. } = row;
        let named = || self.assignments.iter().filter(|old| old.is_still_named && old.is_dated());
        let is_outdated = made_at.is_some_and(|made_at| named().any(|old| old.last > made_at));
        for old in self.assignments.iter_mut().filter(|old| old.is_still_named && !users.contains(&old.user))
        {
            let is_older = old.is_dated() && made_at.is_some_and(|made_at| made_at > old.last);
            if let AssignedBy::Import { run: old_run, .. } = &mut old.source
                && (*old_run != run || is_older)
                && !(users.is_empty() || is_outdated || Mutation::KeepOlderImports.is_active())
            {
                (*old_run, old.is_still_named) = (run, false);
                old.end.get_or_insert((now, EndCause::NewerImport));
            }
        }
        for user in users {
            self.import_user(user, row, is_outdated, now);
        }
    }

    fn import_user(&mut self, user: &UserName, row: ImportedUsers<'_>, is_outdated: bool, now: Timestamp) {
        let (seen, is_dated) = (row.made_at.unwrap_or(now), row.made_at.is_some());
        let source = AssignedBy::Import { run: row.run, is_dated };
        let is_overruled = |old: &Assignment| {
            old.blocks_reassignment(&source) || old.ended_by_officer().is_some_and(|at| seen <= at)
        };
        if self
            .assignments
            .iter()
            .any(|old| old.user == *user && !old.source.is_import() && is_overruled(old))
        {
            return;
        }
        if let Some(own) = self
            .assignments
            .iter_mut()
            .rfind(|own| own.user == *user && own.source.is_import() && !own.is_undone())
        {
            if is_outdated {
                own.first = own.first.min(seen);
                return;
            }
            if own.ended_by_officer().is_some_and(|at| seen <= at) {
                return;
            }
            // An earlier row of the same file may have ended the assignment, because that row did not name the user.
            if own.is_still_named || matches!(own.source, AssignedBy::Import { run, .. } if run == row.run) {
                own.end.take_if(|(_, cause)| *cause == EndCause::NewerImport);
                own.is_still_named = true;
                let is_news = seen > own.last && (is_dated || row.has_new_key || own.is_dated());
                if !is_news || own.is_blocked_by_officer() {
                    own.source = AssignedBy::Import { run: row.run, is_dated: own.is_dated() };
                    return;
                }
                if own.end.is_none() {
                    (own.source, own.last) = (source, seen);
                    return;
                }
                own.is_still_named = false;
            }
        }
        let end = match seen < self.new_volume_at {
            true => Some((now, EndCause::NewVolume)),
            false => is_outdated.then_some((now, EndCause::NewerImport)),
        };
        let new = Assignment::new(user.clone(), source, seen, now);
        self.assignments.push(Assignment { end, is_still_named: !is_outdated, ..new });
    }

    /// Ends the assignments that `ends` selects, and returns their users.
    pub(crate) fn end(
        &mut self,
        at: Timestamp,
        cause: EndCause,
        ends: impl Fn(&Assignment) -> bool,
    ) -> Vec<UserName> {
        let mut users = Vec::new();
        for assignment in self.assignments.iter_mut().filter(|own| own.end.is_none() && ends(own)) {
            assignment.end = Some((at, cause));
            if !users.contains(&assignment.user) {
                users.push(assignment.user.clone());
            }
        }
        users
    }

    /// As [`MachineAccess::end`], and also ends the other names under which a device last reported the same Windows
    /// account. Otherwise a removed user would keep the keys under a UPN or SID that is not linked yet. This links
    /// no names: it only takes rights away, so a device gains nothing by it.
    pub(crate) fn end_with_other_names(
        &mut self,
        at: Timestamp,
        cause: EndCause,
        ends: impl Fn(&Assignment) -> bool,
    ) {
        let mut others: Vec<Assignment> = Vec::new();
        for own in self.current().filter(|own| matches!(own.source, AssignedBy::Device(_)) && ends(own)) {
            let is_beside = |other: &&Assignment| {
                other.source == own.source && other.last.0.abs_diff(own.last.0) <= SAME_REPORT_MS
            };
            let reported: Vec<&Assignment> = self.current().filter(is_beside).collect();
            let sids = reported.iter().filter(|one| one.user.is_sid()).count();
            if sids == 1 && reported.len() <= ACCOUNT_NAMES_MAX {
                others.extend(reported.into_iter().cloned());
            }
        }
        self.end(at, cause, |own| ends(own) || others.contains(own));
    }

    /// Ends the assignments that have lapsed by the time `at`. The policy is read only if one could have.
    pub(crate) fn end_lapsed<R: Rows>(&mut self, rows: &R, at: Timestamp) -> Result<(), StateError> {
        let lapse_times: Vec<_> =
            self.assignments.iter().map(|assignment| self.lapse_times(assignment)).collect();
        if lapse_times.iter().all(Option::is_none) || Mutation::NeverLapse.is_active() {
            return Ok(());
        }
        let rules =
            lookup::policy_record(rows)?.map(|record| UserRules::stored(&record.policy)).transpose()?;
        let period = u64::from(rules.unwrap_or_default().lapse_days()) * DAY_MS;
        for (assignment, lapse_times) in self.assignments.iter_mut().zip(lapse_times) {
            if let Some((last, next)) = lapse_times.filter(|(last, _)| last.0.saturating_add(period) < at.0) {
                assignment.end = Some((Timestamp(last.0 + period).max(next).min(at), EndCause::Lapsed));
            }
        }
        Ok(())
    }

    /// When the user of `assignment` was last seen, and when a device first saw a later user. `None` if the assignment
    /// cannot lapse.
    fn lapse_times(&self, assignment: &Assignment) -> Option<(Timestamp, Timestamp)> {
        if assignment.end.is_some() || matches!(assignment.source, AssignedBy::Officer(_)) {
            return None;
        }
        let counts = |other: &&Assignment| matches!(other.source, AssignedBy::Device(device) if self.may_end_assignment(device, assignment));
        let reported = || self.assignments.iter().filter(counts);
        let own = reported().filter(|other| other.user == assignment.user);
        let last = own.map(|other| other.last).fold(assignment.last, Timestamp::max);
        let later = reported().filter(|other| other.last.0 > last.0.saturating_add(SAME_REPORT_MS));
        later.map(|other| (last, other.first)).min()
    }

    /// Drops assignments beyond the bounds: the least important first, and of those the oldest.
    pub(crate) fn bound_assignments(&mut self) {
        let is_self_named = |access: &Self, own: &Assignment| !access.is_trusted(own.source.device());
        while self.assignments.len() > SELF_NAMED_MAX {
            let only_self_named =
                self.assignments.iter().filter(|own| is_self_named(self, own)).count() > SELF_NAMED_MAX;
            if !only_self_named && self.assignments.len() <= ASSIGNMENTS_MAX {
                return;
            }
            let weight = |own: &Assignment| match &own.source {
                AssignedBy::Officer(_) if own.end.is_none() => 3,
                _ if own.is_blocked_by_officer() => 2,
                _ if own.end.is_some() || is_self_named(self, own) => 0,
                _ => 1,
            };
            let all = self.assignments.iter().enumerate();
            let least = all
                .filter(|(_, own)| !only_self_named || is_self_named(self, own))
                .min_by_key(|(_, own)| (weight(own), own.end.is_none(), own.last, own.user.folded()));
            let Some((place, _)) = least else { return };
            self.assignments.remove(place);
        }
    }

    /// The users of the current assignments, each once, with the time at which they were last seen. The most recent
    /// user is last. Users from an import without dates come first, because nobody has seen them.
    pub fn users(&self) -> Vec<(UserName, Timestamp)> {
        let mut newest_first: Vec<&Assignment> = self.current().collect();
        newest_first.sort_by_cached_key(|own| {
            std::cmp::Reverse((!own.source.is_import() || own.is_dated(), own.last, own.user.folded()))
        });
        let mut users: Vec<(UserName, Timestamp)> = Vec::new();
        for own in newest_first {
            if users.iter().all(|(user, _)| *user != own.user) {
                users.push((own.user.clone(), own.last));
            }
        }
        users.reverse();
        users
    }
}
