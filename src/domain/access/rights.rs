//! The one decision whether a person gets a key. Reveals, the search by user and the pages of a machine all ask
//! [`Rights::reason`].

use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut};

use super::assignments::{AssignedBy, Assignment};
use super::control::need::{KeyPast, Namesake};
use super::disks::made_at;
use super::earlier::level_11;
use super::installations::is_data_drive;
use super::leavers::Disabled;
use super::people::UserNames;
use super::reason::Reason;
use super::usage::{Account, Installation, Usage};
use super::{MachineAccess, lookup};
use crate::keys::rotation::{MachineKeyState, is_archived};
use crate::keys::sources::KeySources;
use crate::keys::{KeyRecord, KeyState};
use crate::legacy;
use crate::machines::MachineRecord;
use crate::mutation::Mutation;
use crate::policy::document::UserRules;
use crate::policy::lookup::policy;
use crate::policy::patterns::PatternSet;
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, StateError};
use crate::values::ids::{DeviceId, KeyId, MachineId, Timestamp, UserName};

/// The access of a machine with its added fields, and the rules that apply to it.
#[derive(Debug)]
pub struct Rights {
    /// The released row.
    pub released: MachineAccess,
    /// Its added fields.
    pub usage: Usage,
    /// The rules of level 12 hold, and `usage` is empty.
    pub(crate) is_by_name: bool,
    pub(super) lapse_days: u32,
    /// The accounts that never become users.
    pub(super) never: PatternSet,
}

impl Rights {
    /// The rights on `machine` at the time `at`. Assignments that have lapsed by then are marked as ended.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails; the same holds for all functions below.
    pub fn read<R: Rows>(rows: &R, machine: &MachineRecord, at: Timestamp) -> Result<Self, StateError> {
        let usage = Usage::read(rows, &machine.id.row_key())?;
        Self::from_stored(rows, (lookup::access(rows, &machine.id)?, usage), machine, at)
    }

    /// As [`Rights::read`], for a caller that has read the rows.
    pub(crate) fn from_stored<R: Rows>(
        rows: &R,
        (access, usage): (Option<MachineAccess>, Option<Usage>),
        machine: &MachineRecord,
        at: Timestamp,
    ) -> Result<Self, StateError> {
        let access = access.map_or_else(|| level_11::convert(rows, machine), Ok)?;
        let mut rights = Self::of(rows, access, usage)?;
        rights.unblock_rehires(rows)?;
        rights.end_lapsed(rows, at)?;
        rights.usage.waiting_ends.retain(|_, end| end.until > at);
        Ok(rights)
    }

    /// The rights on a machine about which nothing is known.
    pub(crate) fn none<R: Rows>(rows: &R, machine: MachineId) -> Result<Self, StateError> {
        Self::of(rows, MachineAccess::none(machine), None)
    }

    pub(crate) fn of<R: Rows>(
        rows: &R,
        access: MachineAccess,
        usage: Option<Usage>,
    ) -> Result<Self, StateError> {
        let mut rights = Self::by_name(access);
        if legacy::RIGHTS_BY_NAME.holds(rows)? {
            return Ok(rights);
        }
        let rules = UserRules::in_force(rows)?;
        (rights.is_by_name, rights.lapse_days, rights.never) = (false, rules.lapse_days(), rules.never());
        match usage {
            Some(usage) => rights.usage = usage,
            None => {
                rights.infer_usage(rows)?;
                rights.infer_closed_keys(rows)?;
            }
        }
        Ok(rights)
    }

    /// The rights by the rules of level 12.
    pub(crate) fn by_name(released: MachineAccess) -> Self {
        let usage = Usage::none(released.machine.clone());
        Self { released, usage, is_by_name: true, lapse_days: 0, never: PatternSet::default() }
    }

    /// Why the person with these `names` does or does not get `key`.
    pub fn reason<R: Rows>(
        &self,
        rows: &R,
        names: &UserNames,
        key: &MachineKeyState,
    ) -> Result<Reason, StateError> {
        let reasons = self.reasons(rows, names, key)?.into_iter().map(|(_, reason)| reason);
        Ok(match reasons.max_by_key(|reason| reason.rank()) {
            Some(reason) => reason,
            // A second person could overrule the other answer.
            None if Disabled::of_names(rows, names.iter())?.is_some() => Reason::Disabled,
            None => Reason::NoUser,
        })
    }

    /// The assignments that give `key` to the person with these `names`.
    pub fn grants<R: Rows>(
        &self,
        rows: &R,
        names: &UserNames,
        key: &MachineKeyState,
    ) -> Result<Vec<&Assignment>, StateError> {
        let reasons = self.reasons(rows, names, key)?.into_iter();
        Ok(reasons.filter(|(_, reason)| reason.gives_key()).map(|(own, _)| own).collect())
    }

    /// Whether the person with these `names` is a user of the machine.
    pub fn has_user(&self, names: &UserNames) -> bool {
        self.current().any(|own| names.have(own) && self.objection_to(names, own).is_none())
    }

    /// As [`MachineAccess::is_new_user`], but an account that never becomes a user is no news.
    pub fn is_new_user(&self, device: Option<DeviceId>, user: &UserName) -> bool {
        !self.names_never_user(std::slice::from_ref(user)) && self.released.is_new_user(device, user)
    }

    /// The assignments that give `key` to their users.
    pub fn holders<R: Rows>(&self, rows: &R, key: &MachineKeyState) -> Result<Vec<&Assignment>, StateError> {
        let is_imported = |own: &Assignment| {
            own.source.is_import() || self.account_of(own).is_some_and(|own| own.is_from_importer)
        };
        let has_imported = self.current().any(is_imported);
        let domains = has_imported.then(|| policy(rows)).transpose()?.map(|policy| policy.domains);
        let mut holders = Vec::new();
        for own in self.current() {
            let is_enabled =
                Disabled::of_names(rows, [&own.user].into_iter().chain(self.sid_of(own)))?.is_none();
            let names = domains
                .as_ref()
                .filter(|_| is_imported(own))
                .map(|domains| UserNames::of(rows, domains, &own.user));
            let names = names.transpose()?.filter(|names| names.have(own)).unwrap_or_default();
            let gets_it = self.obstacle_for(rows, (&names, own), key)?.is_none();
            holders.extend((is_enabled && gets_it).then_some(own));
        }
        Ok(holders)
    }

    fn reasons<R: Rows>(
        &self,
        rows: &R,
        names: &UserNames,
        key: &MachineKeyState,
    ) -> Result<Vec<(&Assignment, Reason)>, StateError> {
        let reason_of = |own: &Assignment| -> Result<Reason, StateError> {
            // The SID finds a leaver who was renamed, unless it is that of a namesake.
            let sid = self.sid_of(own);
            if !sid.is_some_and(|sid| names.lack_sid(sid))
                && Disabled::of_names(rows, names.iter().chain(sid))?.is_some()
            {
                return Ok(Reason::Disabled);
            }
            if let Some(objection) = self.objection_to(names, own) {
                return Ok(objection);
            }
            let obstacle = self.obstacle_for(rows, (names, own), key)?;
            Ok(obstacle.unwrap_or_else(|| match own.source {
                AssignedBy::Officer(_) => Reason::Assigned,
                AssignedBy::Import { .. } => Reason::Imported,
                AssignedBy::Device(_) if self.is_main_user(own) => Reason::MainUser,
                AssignedBy::Device(_) => Reason::SignedIn,
            }))
        };
        self.assignments.iter().filter(|own| names.have(own)).map(|own| Ok((own, reason_of(own)?))).collect()
    }

    /// Why `own`, which has one of these `names`, gives that person no key at all.
    fn objection_to(&self, names: &UserNames, own: &Assignment) -> Option<Reason> {
        let is_other = self.sid_of(own).is_some_and(|sid| names.lack_sid(sid));
        let is_never_user = self.is_never_user(own)
            || (!own.source.is_officer() && self.names_never_user(&Vec::from_iter(names.current().cloned())));
        match own.end {
            _ if is_other && !Mutation::IgnoreSids.is_active() => Some(Reason::OtherAccount),
            Some((at, cause)) => Some(Reason::Ended(cause, at)),
            None => is_never_user.then_some(Reason::NeverUser),
        }
    }

    /// What keeps `known` from the user of the current assignment `own`.
    pub(super) fn obstacle<R: Rows>(
        &self,
        rows: &R,
        own: &Assignment,
        known: &MachineKeyState,
    ) -> Result<Option<Reason>, StateError> {
        if let Some(obstacle) = self.obstacle_in_row(own, known) {
            return Ok(Some(obstacle));
        }
        let key = &known.key;
        if key.volume.is_of_removable_type() && !legacy::IMPORTED_DRIVES_ARE_FIXED.holds(rows)? {
            return Ok(Some(Reason::Removable));
        }
        // A change of owner closes no archived key. It goes only to those who had the machine when it was made.
        if is_archived(rows, key)? && made_at(rows, key)? < own.held_since() {
            return Ok(Some(Reason::BeforeTheirTime));
        }
        // Asked of the person, because a report or a replay of imports may give them another assignment.
        let had_it_then = |at| {
            let mut theirs = self.assignments.iter().filter(|other| other.user == own.user);
            theirs.any(|other| {
                other.first.min(other.rights_from) <= at && other.end.is_none_or(|(end, _)| end >= at)
            }) && !(own.source.is_officer() && own.rights_from > at)
        };
        // A row without a user may be of one who waits in another row.
        let past = KeyPast::of(rows, key.id)?;
        let waits = self.usage.waiting_ends.get(&own.user).filter(|time| past.is_imported_in(key, **time));
        if past.user_waits_since.into_iter().chain(waits.map(|time| time.since)).any(had_it_then)
            && !self.has_proved(own.source.device(), key.id)
        {
            return Ok(Some(Reason::OtherInstallation));
        }
        if let Some(Namesake { source, since }) = &past.namesake
            && *since <= self.known_since(&own.user)
            && !own.source.is_officer()
            && !(key.machine == *source || self.former_ids.iter().filter(|id| id.is_source_id()).eq([source]))
            && self.senders(key.id).next().is_none()
            && !KeySources::read(rows, key.id)?.is_vouched()
        {
            return Ok(Some(Reason::BeforeTheirTime));
        }
        if self.is_of_other_device(rows, own, (key, &past))? {
            return Ok(Some(Reason::OtherInstallation));
        }
        // A row with the date of an earlier disk's key says nothing of the later installation.
        let is_outdated = own.is_dated()
            && !is_data_drive(&key.volume)
            && Some(own.last) < self.reinstalled_at(rows, key)?;
        Ok(is_outdated.then_some(Reason::OtherInstallation))
    }

    /// The date of the first key of the later installation that has sent `key`.
    pub(super) fn reinstalled_at<R: Rows>(
        &self,
        rows: &R,
        key: &KeyRecord,
    ) -> Result<Option<Timestamp>, StateError> {
        let later = self.senders(key.id).find(|sender| sender.began_at.is_some());
        let Some(first) = later.and_then(|later| self.device(later.device?)?.proved.first()) else {
            return Ok(None);
        };
        crate::keys::lookup::key(rows, *first)?.map(|first| made_at(rows, &first)).transpose()
    }

    /// The part of [`Rights::obstacle`] that needs no other row.
    pub(crate) fn obstacle_in_row(&self, own: &Assignment, known: &MachineKeyState) -> Option<Reason> {
        let MachineKeyState { key, history } = known;
        // A key that was retired without a successor was never confirmed, and may be in use.
        let retired_at = history.replaced_by.and(history.retired_at);
        let is_retired = retired_at.is_some_and(|at| at <= own.rights_from);
        // An import only guesses that a key has left, and their own device knows better.
        let is_guessed = || self.closed_keys.iter().any(|closed| closed.key_id == key.id && closed.by_import);
        let is_closed = self.closed_at(key.id).is_some_and(|at| at <= own.held_since())
            && (self.is_by_name || !self.has_proved(own.source.device(), key.id) || !is_guessed());
        match key.state {
            _ if self.is_never_user(own) => Some(Reason::NeverUser),
            KeyState::Withdrawn => Some(Reason::Withdrawn),
            // It may be the drive of a colleague, or of the last user.
            _ if key.volume.is_removable() => Some(Reason::Removable),
            _ if is_closed || (is_retired && !Mutation::GiveRetiredKeys.is_active()) => {
                Some(Reason::BeforeTheirTime)
            }
            // It may be the key of another machine, unless their own device has sent it.
            KeyState::Disputed => (!self.has_proved(own.source.device(), key.id)).then_some(Reason::Disputed),
            _ if self.is_by_name => {
                (!self.source_grants_key(&own.source, key.id)).then_some(Reason::Unconfirmed)
            }
            _ if self.is_locked_for(own, key) && !Mutation::GiveLockedDrives.is_active() => {
                Some(Reason::Locked)
            }
            _ => self.obstacle_of_source(own, key),
        }
    }

    /// What keeps `key` from everybody whom the source of `own` names.
    pub(super) fn obstacle_of_source(&self, own: &Assignment, key: &KeyRecord) -> Option<Reason> {
        let device = own.source.device();
        let is_withheld = self.withheld.contains(&key.id) && !Mutation::GiveWithheldKeys.is_active();
        let is_ordered = own.source.is_officer() && {
            let devices = self.usage.order_for(&own.user).map_or(&[][..], |order| &order.devices);
            let is_meant = |id: DeviceId| devices.contains(&id) || self.is_fleet(id);
            self.senders(key.id).any(|sender| sender.device.is_some_and(is_meant))
        };
        if self.has_proved(device, key.id) || (is_ordered && !Mutation::LetOfficersWait.is_active()) {
            return None;
        }
        let mut senders = self.senders(key.id).peekable();
        let is_of_no_device = senders.peek().is_none();
        let is_theirs = match device {
            _ if Mutation::GiveUnprovedKeys.is_active() => true,
            // The keys that no device has sent are those of imports, which a trusted device need not prove.
            Some(_) => {
                let began_at = self.usage.of(device).and_then(|own| own.began_at);
                let is_of_earlier_disk = key.kind.opens_volume() && began_at > Some(key.escrowed_at);
                is_of_no_device
                    && self.is_trusted(device)
                    && !is_of_earlier_disk
                    && !self.has_withheld_keys(device)
            }
            None => is_of_no_device || senders.any(|sender| self.is_for(own, sender, key)),
        };
        match () {
            () if is_withheld && (is_theirs || is_of_no_device) => Some(Reason::Unconfirmed),
            () if is_theirs => None,
            () if is_of_no_device => Some(Reason::Unconfirmed),
            () => Some(Reason::OtherInstallation),
        }
    }

    /// Whether an assignment that no device has made is for the installation `sender`, which has sent `key`.
    fn is_for(&self, own: &Assignment, sender: &Installation, key: &KeyRecord) -> bool {
        let since = match own.source {
            AssignedBy::Import { .. } => self.known_since(&own.user),
            AssignedBy::Officer(_) => own.last,
            AssignedBy::Device(_) => own.rights_from,
        };
        let came_at = |other: &Installation| self.came_at(other.device);
        let is_later = sender
            .began_at
            .is_some_and(|began| since < began && !(is_data_drive(&key.volume) && key.escrowed_at < began));
        let is_other_computer = match own.source {
            // Its order would have named this device.
            AssignedBy::Officer(_) => self.usage.order_for(&own.user).is_some() && came_at(sender) < since,
            // An import cannot say which of two computers it means.
            _ => {
                let believed =
                    || self.usage.installations.iter().filter(|own| self.is_authoritative(own.device));
                let mut seconds = self.second_computers().filter(|second| came_at(second) < since);
                seconds.any(|second| {
                    self.is_authoritative(second.device)
                        && believed().any(|earlier| self.is_second_computer(second, earlier))
                })
            }
        };
        !is_other_computer && (!is_later || Mutation::GiveLaterInstallations.is_active())
    }

    /// Whether the drive of `key` was locked whenever the user of `own` had the machine.
    fn is_locked_for(&self, own: &Assignment, key: &KeyRecord) -> bool {
        let locked = self.usage.locked(key.id);
        let has_opened = |account: &Account| {
            let mut drives = account.never_opened.iter().flatten();
            !drives.any(|drive| drive.is_same(&key.volume) || locked.is_some_and(|own| own.volume == *drive))
        };
        let came_later = locked.is_some_and(|locked| locked.since <= own.held_since());
        match &own.source {
            AssignedBy::Device(_) => came_later || self.account_of(own).is_some_and(|own| !has_opened(own)),
            AssignedBy::Import { .. } => came_later,
            AssignedBy::Officer(_) => {
                let mut owners = self.senders(key.id).flat_map(|sender| self.main_users(sender.device));
                came_later && !owners.any(|account| account.names.contains(&own.user) && has_opened(account))
            }
        }
    }

    /// The installations that have sent the secret of `key`, and are not rejected.
    pub(super) fn senders(&self, key: KeyId) -> impl Iterator<Item = &Installation> {
        let all = self.usage.installations.iter();
        all.filter(move |own| self.has_proved(own.device, key) && !self.is_rejected(own.device))
    }

    /// Since when the machine has the disk that `key` opens; 0 unless a later installation has sent it. An importer's report can
    /// claim a new disk, and an officer can reject a device, so neither counts.
    pub(crate) fn disk_since(&self, key: &KeyRecord) -> Timestamp {
        let senders = self.usage.installations.iter().filter(|own| self.has_proved(own.device, key.id));
        senders.map(|sender| sender.began_at.unwrap_or_default()).min().unwrap_or_default()
    }

    /// The assignments, ended or not, except those of a stranger's device or an undone import.
    pub(super) fn believed(&self) -> impl Iterator<Item = &Assignment> {
        self.assignments.iter().filter(|own| !own.is_undone() && self.is_authoritative(own.source.device()))
    }

    /// When a [believed](Self::believed) assignment first named `user` for this machine.
    pub(super) fn known_since(&self, user: &UserName) -> Timestamp {
        self.believed().filter(|own| own.user == *user).map(|own| own.rights_from).min().unwrap_or_default()
    }

    /// The account behind an assignment of a device.
    pub(super) fn account_of(&self, own: &Assignment) -> Option<&Account> {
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

    fn is_never_user(&self, own: &Assignment) -> bool {
        let names = || self.account_of(own).map_or(std::slice::from_ref(&own.user), |account| &account.names);
        !self.never.is_empty() && !own.source.is_officer() && self.names_never_user(names())
    }

    pub(super) fn names_never_user(&self, names: &[UserName]) -> bool {
        names.iter().any(|name| self.never.matches_user(name)) && !Mutation::AdmitNeverUsers.is_active()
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
        if self.is_by_name {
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

    /// As [`MachineAccess::absorb`].
    pub(crate) fn absorb(&mut self, mut other: Self) {
        self.note_installations_after(&other);
        other.note_installations_after(self);
        self.released.absorb(other.released);
        self.usage.absorb(other.usage);
        self.usage
            .renames
            .uses
            .retain(|id, _| *id == self.released.machine || self.released.former_ids.contains(id));
    }

    /// Removes every trace of the person with these `names`, also under the other names of their accounts.
    pub(crate) fn forget(&mut self, names: &[UserName]) {
        let others = self.other_names_where(|own| names.contains(&own.user));
        self.released.assignments.retain(|own| !others.contains(own) || names.contains(&own.user));
        self.released.forget(names, self.is_by_name);
        self.usage.forget(names);
    }

    /// Gives the marks of the key `old` to the id `new`.
    pub(crate) fn rename_key(&mut self, old: KeyId, new: KeyId) {
        self.released.rename_key(old, new);
        self.usage.rename_key(old, new);
    }
}

impl Deref for Rights {
    type Target = MachineAccess;

    fn deref(&self) -> &MachineAccess {
        &self.released
    }
}

impl DerefMut for Rights {
    fn deref_mut(&mut self) -> &mut MachineAccess {
        &mut self.released
    }
}
