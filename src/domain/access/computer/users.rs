//! Who is assigned to a computer, under which names and SID, and how lists show those people. Whether a user gets a
//! particular key is up to [the decision](crate::access::decision).

use std::collections::BTreeSet;

use strongroom_values::ids::{DeviceId, Timestamp, UserName};

use super::Computer;
use crate::access::people::UserNames;
use crate::access::records::assignments::{AssignedBy, Assignment};
use crate::access::records::lost_users::LostUser;
use crate::access::records::machine_access::MachineAccess;
use crate::access::records::releases::NameDigest;
use crate::access::records::usage::Account;
use crate::machines::MachineRecord;

impl Computer {
    /// The assignments under one of these `names`, ended or not.
    pub(crate) fn assignments_of<'a>(&'a self, names: &UserNames) -> impl Iterator<Item = &'a Assignment> {
        self.assignments.iter().filter(|assignment| names.have(assignment))
    }

    /// Whether the person with these `names` is a user of the computer.
    pub fn has_user(&self, names: &UserNames) -> bool {
        self.assignments_of(names).any(|assignment| {
            assignment.end.is_none()
                && !self.is_of_other_sid(names, assignment)
                && !self.is_excluded(names, assignment)
        })
    }

    /// Whether `assignment` belongs to another person who has one of these `names`, because the SIDs differ.
    pub(crate) fn is_of_other_sid(&self, names: &UserNames, assignment: &Assignment) -> bool {
        self.sid_of(assignment).is_some_and(|sid| names.lack_sid(sid))
    }

    /// Whether the policy's `users.never` cancels `assignment` for the person with these `names`.
    pub(crate) fn is_excluded(&self, names: &UserNames, assignment: &Assignment) -> bool {
        let is_listed = |name| self.has_excluded_name(std::slice::from_ref(name));
        self.is_never_user(assignment) || (!assignment.source.is_officer() && names.current().any(is_listed))
    }

    /// Like [`MachineAccess::is_new_user`], but false for an account that the policy's `users.never` lists.
    pub fn is_new_user(&self, device: Option<DeviceId>, user: &UserName) -> bool {
        !self.has_excluded_name(std::slice::from_ref(user)) && self.row.is_new_user(device, user)
    }

    /// The assignments, ended or not, except those of an undone import or of a device that is not authoritative.
    pub(crate) fn credible_assignments(&self) -> impl Iterator<Item = &Assignment> {
        self.assignments
            .iter()
            .filter(|assignment| !assignment.is_undone() && self.is_authoritative(assignment.source.device()))
    }

    /// When the first [credible](Self::credible_assignments) assignment of `user` was made; 0 if there is none.
    pub(crate) fn first_assigned_at(&self, user: &UserName) -> Timestamp {
        self.credible_assignments()
            .filter(|assignment| assignment.user == *user)
            .map(|assignment| assignment.rights_from)
            .min()
            .unwrap_or_default()
    }

    /// The account whose sign-in made `assignment`; `None` for an assignment by an import or an officer.
    pub(crate) fn account_of(&self, assignment: &Assignment) -> Option<&Account> {
        let AssignedBy::Device(device) = assignment.source else { return None };
        self.usage.of(device)?.account_of(&assignment.user)
    }

    /// The SID of the user of `assignment`. An import or an officer gives only a name, which means the account that an
    /// authoritative device has seen under that name. For an officer's assignment, only an account that has signed in
    /// since counts, because the officer may mean a new holder of the name.
    pub(crate) fn sid_of(&self, assignment: &Assignment) -> Option<&UserName> {
        if matches!(assignment.source, AssignedBy::Device(_)) {
            return self.account_of(assignment)?.sid();
        }
        let authoritative =
            self.usage.installations.iter().filter(|other| self.is_authoritative(other.device));
        let mut accounts = authoritative.filter_map(|other| other.account_of(&assignment.user));
        accounts.find(|account| assignment.source.is_import() || account.last >= assignment.last)?.sid()
    }

    /// Whether the policy's `users.never` lists the account of `assignment`. An officer's assignment is exempt.
    pub(crate) fn is_never_user(&self, assignment: &Assignment) -> bool {
        let names = || {
            self.account_of(assignment)
                .map_or(std::slice::from_ref(&assignment.user), |account| &account.names)
        };
        !self.rules.never.is_empty() && !assignment.source.is_officer() && self.has_excluded_name(names())
    }

    /// Whether the policy's `users.never` lists any of `names`.
    pub(crate) fn has_excluded_name(&self, names: &[UserName]) -> bool {
        names.iter().any(|name| self.rules.never.matches_user(name))
    }

    /// The name under which lists show the person whom a source calls `user`.
    pub fn shown_name<'a>(&'a self, user: &'a UserName) -> &'a UserName {
        // A stranger's device must not hide a user behind another name. So a device that is not authoritative decides
        // the name only if no other source has assigned the user.
        let is_only_source = |device: Option<DeviceId>| {
            let mut of_user = self.current().filter(|assignment| assignment.user == *user);
            of_user.all(|assignment| assignment.source == AssignedBy::Device(device))
        };
        let mut installations = self.usage.installations.iter().rev();
        let account = installations.find_map(|installation| {
            let account =
                installation.account_of(user).filter(|account| account.names.last() != Some(user))?;
            (self.is_authoritative(installation.device) || is_only_source(installation.device))
                .then_some(account)
        });
        account.and_then(|account| account.names.last()).unwrap_or(user)
    }

    /// The people with a current assignment, each once, with the time at which they were last seen. The most recent user is
    /// last.
    pub fn people(&self) -> Vec<(UserName, Timestamp)> {
        let mut seen = BTreeSet::new();
        let newest_first =
            self.newest_first().into_iter().filter(|assignment| !self.is_never_user(assignment));
        let people = newest_first.map(|assignment| (self.shown_name(&assignment.user), assignment.last));
        let mut people: Vec<_> = people
            .filter(|(name, _)| seen.insert(name.folded()))
            .map(|(name, at)| (name.clone(), at))
            .collect();
        people.reverse();
        people
    }

    /// Whether `assignment` belongs to the person with these `names`, and not to another person with the same name.
    pub(crate) fn belongs_to(&self, names: &UserNames, assignment: &Assignment) -> bool {
        names.have(assignment) && !self.sid_of(assignment).is_some_and(|sid| names.lack_sid(sid))
    }

    /// Whether an officer has reviewed the record, and no source has named the user of `assignment` since.
    pub(crate) fn must_be_named_again(&self, assignment: &Assignment) -> bool {
        self.usage.renames.reviewed_at.is_some_and(|at| {
            assignment.rights_from.max(assignment.last) <= at
                && !self.imports.iter().any(|row| row.at > at && row.users.contains(&assignment.user))
        })
    }

    pub(crate) fn lost_user(&self, name: &UserName) -> Option<&LostUser> {
        let name = self.usage.lost_users.first().map(|_| NameDigest::of(name))?;
        self.usage.lost_users.iter().find(|lost| lost.name == name)
    }
}

impl MachineAccess {
    /// Whether a call of `device` that names `user` would make a new assignment.
    pub fn is_new_user(&self, device: Option<DeviceId>, user: &UserName) -> bool {
        let is_known = |assignment: &Assignment| {
            assignment.user == *user && assignment.source == AssignedBy::Device(device)
        };
        self.may_assign(device, user) && !self.current().any(is_known)
    }

    /// Whether `device` may assign `user`: the device is not rejected, and no decision of an officer blocks the user.
    pub(crate) fn may_assign(&self, device: Option<DeviceId>, user: &UserName) -> bool {
        let blocks_reassignment =
            |old: &Assignment| old.user == *user && old.blocks_reassignment(&AssignedBy::Device(device));
        !self.is_rejected(device) && !self.assignments.iter().any(blocks_reassignment)
    }

    /// The users of the current assignments, each once, with the time at which they were last seen. The most recent
    /// user is last. Users from an import without dates come first, because nobody has seen them.
    pub fn users(&self) -> Vec<(UserName, Timestamp)> {
        let mut seen = BTreeSet::new();
        let newest =
            self.newest_first().into_iter().filter(|assignment| seen.insert(assignment.user.folded()));
        let mut users = Vec::from_iter(newest.map(|assignment| (assignment.user.clone(), assignment.last)));
        users.reverse();
        users
    }

    /// The current assignments, in the reverse order of [`MachineAccess::users`].
    fn newest_first(&self) -> Vec<&Assignment> {
        let mut current: Vec<&Assignment> = self.current().collect();
        current.sort_by_cached_key(|assignment| {
            std::cmp::Reverse((
                !assignment.source.is_import() || assignment.is_dated(),
                assignment.last,
                assignment.user.folded(),
            ))
        });
        current
    }
}

impl MachineRecord {
    /// Every name by which the computer's users are found: first the names that only its stored `access` row has, and
    /// then those in this record.
    pub fn user_names(&self, access: Option<&MachineAccess>) -> Vec<UserName> {
        let mut seen = BTreeSet::from_iter(self.users.iter().map(UserName::folded));
        let others = access.into_iter().flat_map(MachineAccess::current).map(|assignment| &assignment.user);
        others.filter(|user| seen.insert(user.folded())).chain(&self.users).cloned().collect()
    }
}
