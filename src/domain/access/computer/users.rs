//! The one decision whether a person gets a key. Reveals, the search by user and the pages of a machine all ask
//! [`Computer::reason`].

use std::collections::BTreeSet;

use super::Computer;
use crate::access::people::UserNames;
use crate::access::records::assignments::{AssignedBy, Assignment};
use crate::access::records::lost_users::LostUser;
use crate::access::records::machine_access::MachineAccess;
use crate::access::records::releases::NameDigest;
use crate::access::records::usage::Account;
use crate::machines::MachineRecord;
use crate::mutation::Mutation;
use crate::values::ids::{DeviceId, Timestamp, UserName};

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
        self.sid_of(assignment).is_some_and(|sid| names.lack_sid(sid)) && !Mutation::IgnoreSids.is_active()
    }

    /// Whether the policy's `users.never` voids `assignment` for the person with these `names`.
    pub(crate) fn is_excluded(&self, names: &UserNames, assignment: &Assignment) -> bool {
        let is_listed = |name| self.names_never_user(std::slice::from_ref(name));
        self.is_never_user(assignment) || (!assignment.source.is_officer() && names.current().any(is_listed))
    }

    /// As [`MachineAccess::is_new_user`], but an account that never becomes a user is no news.
    pub fn is_new_user(&self, device: Option<DeviceId>, user: &UserName) -> bool {
        !self.names_never_user(std::slice::from_ref(user)) && self.released.is_new_user(device, user)
    }

    /// The assignments, ended or not, except those of a stranger's device or an undone import.
    pub(crate) fn credible_assignments(&self) -> impl Iterator<Item = &Assignment> {
        self.assignments.iter().filter(|own| !own.is_undone() && self.is_authoritative(own.source.device()))
    }

    /// When a [believed](Self::believed) assignment first named `user` for this machine.
    pub(crate) fn first_assigned_at(&self, user: &UserName) -> Timestamp {
        self.credible_assignments()
            .filter(|own| own.user == *user)
            .map(|own| own.rights_from)
            .min()
            .unwrap_or_default()
    }

    /// The account behind an assignment of a device.
    pub(crate) fn account_of(&self, own: &Assignment) -> Option<&Account> {
        let AssignedBy::Device(device) = own.source else { return None };
        self.usage.of(device)?.account_of(&own.user)
    }

    /// The SID of the user of `own`. An import or an officer gives only a name, which means the account that a believed
    /// device has seen under it. An officer may mean a successor of those who signed in before her word.
    pub(crate) fn sid_of(&self, own: &Assignment) -> Option<&UserName> {
        if matches!(own.source, AssignedBy::Device(_)) {
            return self.account_of(own)?.sid();
        }
        let believed = self.usage.installations.iter().filter(|other| self.is_authoritative(other.device));
        let mut accounts = believed.filter_map(|other| other.account_of(&own.user));
        accounts.find(|account| own.source.is_import() || account.last >= own.last)?.sid()
    }

    pub(crate) fn is_never_user(&self, own: &Assignment) -> bool {
        let names = || self.account_of(own).map_or(std::slice::from_ref(&own.user), |account| &account.names);
        !self.rules.never.is_empty() && !own.source.is_officer() && self.names_never_user(names())
    }

    pub(crate) fn names_never_user(&self, names: &[UserName]) -> bool {
        names.iter().any(|name| self.rules.never.matches_user(name)) && !Mutation::AdmitNeverUsers.is_active()
    }

    /// The name under which lists show the person whom a source calls `user`.
    pub fn shown_name<'a>(&'a self, user: &'a UserName) -> &'a UserName {
        // A stranger must not hide a user behind another name.
        let is_only_source = |device: Option<DeviceId>| {
            let mut own = self.current().filter(|own| own.user == *user);
            own.all(|own| own.source == AssignedBy::Device(device))
        };
        let mut all = self.usage.installations.iter().rev();
        let account = all.find_map(|own| {
            let account = own.account_of(user).filter(|account| account.names.last() != Some(user))?;
            (self.is_authoritative(own.device) || is_only_source(own.device)).then_some(account)
        });
        account.and_then(|account| account.names.last()).unwrap_or(user)
    }

    /// The people with a current assignment, each once, with the time at which they were last seen. The most recent user is
    /// last.
    pub fn people(&self) -> Vec<(UserName, Timestamp)> {
        if self.is_level_12 {
            return self.released.users();
        }
        let mut seen = BTreeSet::new();
        let newest_first = self.newest_first().into_iter().filter(|own| !self.is_never_user(own));
        let people = newest_first.map(|own| (self.shown_name(&own.user), own.last));
        let mut people: Vec<_> = people
            .filter(|(name, _)| seen.insert(name.folded()))
            .map(|(name, at)| (name.clone(), at))
            .collect();
        people.reverse();
        people
    }

    /// Whether `assignment` is of the person with these `names`, and not of a namesake.
    pub(crate) fn belongs_to(&self, names: &UserNames, assignment: &Assignment) -> bool {
        names.have(assignment) && !self.sid_of(assignment).is_some_and(|sid| names.lack_sid(sid))
    }

    /// Whether nobody has named the user of `own` since the record was sorted.
    pub(crate) fn must_be_named_again(&self, own: &Assignment) -> bool {
        self.usage.renames.reviewed_at.is_some_and(|at| {
            own.rights_from.max(own.last) <= at
                && !self.imports.iter().any(|row| row.at > at && row.users.contains(&own.user))
        })
    }

    pub(crate) fn lost_user(&self, name: &UserName) -> Option<&LostUser> {
        let name = self.usage.lost_users.first().map(|_| NameDigest::of(name))?;
        self.usage.lost_users.iter().find(|own| own.name == name)
    }
}

impl MachineAccess {
    /// Whether a call of `device` that names `user` would make an assignment.
    pub fn is_new_user(&self, device: Option<DeviceId>, user: &UserName) -> bool {
        let is_known = |own: &Assignment| own.user == *user && own.source == AssignedBy::Device(device);
        self.may_assign(device, user) && !self.current().any(is_known)
    }

    pub(crate) fn may_assign(&self, device: Option<DeviceId>, user: &UserName) -> bool {
        let blocks_reassignment =
            |old: &Assignment| old.user == *user && old.blocks_reassignment(&AssignedBy::Device(device));
        !self.is_rejected(device) && !self.assignments.iter().any(blocks_reassignment)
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
    fn newest_first(&self) -> Vec<&Assignment> {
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
