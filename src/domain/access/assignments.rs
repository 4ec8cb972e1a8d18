//! Assignments: the links between people and a machine.
//!
//! An assignment that has ended does not come back when its source repeats old information. Otherwise a nightly import
//! of a stale directory would undo every lapse, and the next report would undo an officer's removal.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::MachineAccess;
use super::imports::ImportStatement;
use crate::machines::{MachineRecord, USERS_PER_MACHINE_MAX};
use crate::mutation::Mutation;
use crate::values::ids::{DeviceId, Identity, RequestId, Timestamp, UserName};
use crate::values::named::named;

/// Most assignments of a machine up to feature level 12, the ended ones included.
pub const ASSIGNMENTS_MAX: usize = USERS_PER_MACHINE_MAX;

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
    /// The source still names the user: no later report or import has left the user out. From feature level 13 on, no import
    /// clears this after a removal.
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
    /// The user was not seen for long, and is not the main user.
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
    /// The rows that came before it. `None` up to feature level 12.
    pub earlier: Option<&'a [ImportStatement]>,
}

impl ImportedUsers<'_> {
    /// The earlier rows that name users, the last one first.
    fn earlier(&self) -> impl Iterator<Item = &ImportStatement> {
        self.earlier.unwrap_or_default().iter().rev().filter(|row| !row.users.is_empty())
    }

    /// Whether `old` rests on an older key than this row. A list names the users of today, whatever keys came before it.
    fn is_newer_than(&self, old: &Assignment) -> bool {
        let since_list = self.earlier().take_while(|row| row.made_at.is_some());
        let theirs = since_list.filter(|row| row.users.contains(&old.user)).filter_map(|row| row.made_at);
        old.is_dated()
            .then_some(old.last)
            .or_else(|| theirs.max())
            .is_some_and(|date| self.made_at > Some(date))
    }

    /// The dates that the earlier rows of this import have for `user`.
    fn earlier_dates_of(&self, user: &UserName) -> impl Iterator<Item = Timestamp> {
        let own = self.earlier().take_while(|row| row.import == self.run);
        own.filter(move |row| row.users.contains(user)).filter_map(|row| row.made_at)
    }
}

impl EndCause {
    /// The end of a device, or of the machine's use, says nothing about the user.
    pub(super) fn is_about_user(self) -> bool {
        matches!(self, Self::Lapsed | Self::NewVolume | Self::Removed | Self::Released)
    }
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

    pub(crate) fn is_officer(&self) -> bool {
        matches!(self, Self::Officer(_))
    }

    pub(crate) fn is_import(&self) -> bool {
        matches!(self, Self::Import { .. })
    }
}

impl Assignment {
    /// An assignment whose user was seen at `seen`.
    pub(crate) fn new(user: UserName, source: AssignedBy, seen: Timestamp, rights_from: Timestamp) -> Self {
        Self { user, source, first: seen, last: seen, rights_from, end: None, is_still_named: true }
    }

    /// Since when its user has had the machine. For an import, the dates of its keys tell that.
    pub(crate) fn held_since(&self) -> Timestamp {
        if self.source.is_import() { self.first } else { self.rights_from }
    }

    /// When an officer ended it.
    pub(crate) fn ended_by_officer(&self) -> Option<Timestamp> {
        self.end
            .filter(|(_, cause)| matches!(cause, EndCause::Removed | EndCause::Released))
            .map(|(at, _)| at)
    }

    /// When it ended, if an import, an undo or a reactivation may bring it back.
    pub(crate) fn reversible_end(&self) -> Option<Timestamp> {
        let (at, cause) = self.end?;
        matches!(cause, EndCause::NewerImport | EndCause::Retired | EndCause::Undone).then_some(at)
    }

    /// Whether an officer ended it, and its source still names the user.
    pub(super) fn is_blocked_by_officer(&self) -> bool {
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

    /// Whether an officer has removed its user, and has not assigned them again.
    pub(super) fn is_removed(&self) -> bool {
        self.is_still_named && matches!(self.end, Some((_, EndCause::Removed)))
    }

    /// Whether it is of an import, and later imports no longer continue it.
    pub(crate) fn is_replaced(&self) -> bool {
        self.source.is_import() && !self.is_still_named
    }

    pub(crate) fn is_undone(&self) -> bool {
        matches!(self.end, Some((_, EndCause::Undone)))
    }

    pub(crate) fn is_dated(&self) -> bool {
        matches!(self.source, AssignedBy::Import { is_dated: true, .. })
    }

    /// Whether [`Assignment::first`] is the date of an imported key. A later row without a date does not change that.
    pub(super) fn starts_at_key_date(&self) -> bool {
        self.is_dated() || (self.source.is_import() && self.first < self.rights_from)
    }

    pub(super) fn extend_to(&mut self, seen: Timestamp) {
        (self.first, self.last) = (self.first.min(seen), self.last.max(seen));
    }
}

impl MachineAccess {
    /// Whether a call of `device` that names `user` would make an assignment.
    pub fn is_new_user(&self, device: Option<DeviceId>, user: &UserName) -> bool {
        let is_known = |own: &Assignment| own.user == *user && own.source == AssignedBy::Device(device);
        self.may_assign(device, user) && !self.current().any(is_known)
    }

    pub(super) fn may_assign(&self, device: Option<DeviceId>, user: &UserName) -> bool {
        let blocks_reassignment =
            |old: &Assignment| old.user == *user && old.blocks_reassignment(&AssignedBy::Device(device));
        !self.is_rejected(device) && !self.assignments.iter().any(blocks_reassignment)
    }

    /// Notes the users of an imported row, and ends those of older imports. Of two rows with dates, the one with the
    /// newer key counts, in whatever order they are imported.
    pub(super) fn apply_import_row(&mut self, row: ImportedUsers<'_>, now: Timestamp) {
        let ImportedUsers { users, run, made_at, .. } = row;
        // From level 13 on, a removal outlasts a row without that user, because another source may still name them.
        let competes = |old: &Assignment| old.is_still_named && (row.earlier.is_none() || !old.is_removed());
        let dated = self.assignments.iter().filter(|old| competes(old) && old.is_dated());
        let newest = dated.map(|old| old.last).chain(row.earlier().filter_map(|row| row.made_at)).max();
        let is_outdated = made_at.is_some() && newest > made_at;
        for old in self.assignments.iter_mut().filter(|old| competes(old) && !users.contains(&old.user)) {
            let is_older = row.is_newer_than(old);
            if let AssignedBy::Import { run: old_run, .. } = &mut old.source
                && (*old_run != run || is_older)
                && !(users.is_empty() || is_outdated || Mutation::KeepOlderImports.is_active())
            {
                (*old_run, old.is_still_named) = (run, false);
                old.end.get_or_insert((now, EndCause::NewerImport));
            }
        }
        let forgotten = row.earlier.map(|_| UserName::forgotten());
        for user in users.iter().filter(|user| Some(*user) != forgotten.as_ref()) {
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
                if own.is_dated() || row.earlier.is_none() {
                    own.first = own.first.min(seen);
                }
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
        let first =
            row.earlier_dates_of(user).filter(|at| *at >= self.new_volume_at).fold(seen, Timestamp::min);
        self.assignments.push(Assignment { first, end, is_still_named: !is_outdated, ..new });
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

    /// The users of the current assignments, each once, with the time at which they were last seen. The most recent
    /// user is last. Users from an import without dates come first, because nobody has seen them.
    pub fn users(&self) -> Vec<(UserName, Timestamp)> {
        let mut seen = BTreeSet::new();
        let newest = self.newest_first().into_iter().filter(|own| seen.insert(own.user.folded()));
        let mut users = Vec::from_iter(newest.map(|own| (own.user.clone(), own.last)));
        users.reverse();
        users
    }

    /// The current assignments, in the reverse order of [`MachineAccess::users`].
    pub(super) fn newest_first(&self) -> Vec<&Assignment> {
        let mut current: Vec<&Assignment> = self.current().collect();
        current.sort_by_cached_key(|own| {
            std::cmp::Reverse((!own.source.is_import() || own.is_dated(), own.last, own.user.folded()))
        });
        current
    }
}

impl MachineRecord {
    /// Every name by which its users are found: the other names in its stored `access`, and then those that it lists.
    #[doc(hidden)]
    pub fn user_names(&self, access: Option<&MachineAccess>) -> Vec<UserName> {
        let mut seen = BTreeSet::from_iter(self.users.iter().map(UserName::folded));
        let others = access.into_iter().flat_map(MachineAccess::current).map(|own| &own.user);
        others.filter(|user| seen.insert(user.folded())).chain(&self.users).cloned().collect()
    }
}
