//! Since when an imported user has had a machine.
//!
//! One assignment may not say so. A list without dates starts it at the time of the import, and each other
//! [name](super::spelling) of the person starts a new one. So this reads the person's earlier assignments and dated rows too, back
//! to the last sign of anybody else. It stores nothing, because a link between names may come late, or be wrong.
//! Keeps the key of a wiped disk from the computer's next user.
//!
//! Entra keeps the old recovery key when a computer is reinstalled, and its export puts today's owner on every key. So the rows do
//! not show whose the old key was, but the order in which the cluster has learnt of keys and users does.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::access::computer::Computer;
use crate::access::computer::listings::{Listings, counting};
use crate::access::people::UserNames;
use crate::access::people::leavers::Disabled;
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::devices::KnownDevice;
use crate::access::records::drives::is_data_drive;
use crate::access::records::imports::{dated_users, in_effect};
use crate::access::records::key_past::{KeyPast, Namesake};
use crate::access::records::lookup::made_at;
use crate::access::records::lost_users::LostUser;
use crate::access::records::machine_access::MachineAccess;
use crate::access::records::reason::Reason;
use crate::access::records::releases::{NameDigest, recorded_since, released_at};
use crate::access::records::undos::lost_undo;
use crate::access::records::usage::{Account, Installation, Usage};
use crate::access::records::witnesses::witnesses_of_id;
use crate::keys::rotation::{MachineKeyState, is_archived, keys_of, recent_keys_of};
use crate::keys::sources::KeySources;
use crate::keys::{KeyRecord, KeyState, lookup};
use crate::legacy;
use crate::mutation::Mutation;
use crate::policy::lookup::policy;
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, StateError};
use crate::values::ids::{DeviceId, KeyId, Role, Timestamp, UserName, VolumeId};

/// Most unsure facts with which a user gets a key. Each doubles the work.
const UNSURE_MAX: usize = 6;

impl Computer {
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
    fn obstacle<R: Rows>(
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
    fn reinstalled_at<R: Rows>(&self, rows: &R, key: &KeyRecord) -> Result<Option<Timestamp>, StateError> {
        let later = self.senders(key.id).find(|sender| sender.began_at.is_some());
        let Some(first) = later.and_then(|later| self.device(later.device?)?.proved.first()) else {
            return Ok(None);
        };
        crate::keys::lookup::key(rows, *first)?.map(|first| made_at(rows, &first)).transpose()
    }

    /// The part of [`Computer::obstacle`] that needs no other row.
    pub(crate) fn obstacle_in_row(&self, own: &Assignment, known: &MachineKeyState) -> Option<Reason> {
        let MachineKeyState { key, history } = known;
        // A key that was retired without a successor was never confirmed, and may be in use.
        let retired_at = history.replaced_by.and(history.retired_at);
        let is_retired = retired_at.is_some_and(|at| at <= own.rights_from);
        // An import only guesses that a key has left, and their own device knows better.
        let is_guessed = || self.closed_keys.iter().any(|closed| closed.key_id == key.id && closed.by_import);
        let is_closed = self.closed_at(key.id).is_some_and(|at| at <= own.held_since())
            && (self.is_level_12 || !self.has_proved(own.source.device(), key.id) || !is_guessed());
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
            _ if self.is_level_12 => {
                (!self.source_grants_key(&own.source, key.id)).then_some(Reason::Unconfirmed)
            }
            _ if self.is_locked_for(own, key) && !Mutation::GiveLockedDrives.is_active() => {
                Some(Reason::Locked)
            }
            _ => self.obstacle_of_source(own, key),
        }
    }

    /// What keeps `key` from everybody whom the source of `own` names.
    fn obstacle_of_source(&self, own: &Assignment, key: &KeyRecord) -> Option<Reason> {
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

    /// The time of a lost undo that will end the imported assignment `own` once it is repeated. A salvage cannot find every such end,
    /// because an undo leaves no trace of an earlier owner's return.
    fn end_by_lost_undo<R: Rows>(&self, rows: &R, own: &Assignment) -> Result<Option<Timestamp>, StateError> {
        let mut undone = Vec::new();
        let stated = self.imports.iter().filter(|row| row.users.contains(&own.user)).map(|row| row.import);
        let last = if let AssignedBy::Import { run, .. } = own.source { Some(run) } else { None };
        for import in stated.chain(last) {
            undone.extend(lost_undo(rows, import)?.map(|at| (import, at)));
        }
        Ok(undone.last().map(|(_, at)| *at).filter(|_| {
            let (released, usage) = (self.released.clone(), self.usage.clone());
            let mut after = Self { released, usage, never: Default::default(), ..*self };
            undone.iter().for_each(|(import, at)| after.undo_import(*import, *at));
            !after.current().any(|other| other.user == own.user && other.source.is_import())
        }))
    }

    /// What keeps `known` from the person who has these `names`, and the current assignment `own`.
    fn obstacle_for<R: Rows>(
        &self,
        rows: &R,
        (names, own): (&UserNames, &Assignment),
        known: &MachineKeyState,
    ) -> Result<Option<Reason>, StateError> {
        if let Some(at) = self.end_without_link(names, own) {
            return Ok(Some(Reason::Ended(EndCause::NewerImport, at)));
        }
        if let Some(obstacle) = self.obstacle_of_freed_name(rows, own, &known.key)? {
            return Ok(Some(obstacle));
        }
        if self.is_level_12 || !own.source.is_import() {
            return self.obstacle(rows, own, known);
        }
        if let Some((at, cause)) = self.bar_under_other_name(names, &own.user).and_then(|bar| bar.end) {
            return Ok(Some(Reason::Ended(cause, at)));
        }
        if let Some(at) = self.end_by_lost_undo(rows, own)? {
            return Ok(Some(Reason::Ended(EndCause::Undone, at)));
        }
        if self.is_reinstalled_after_lost(rows, names.current().chain([&own.user]), &known.key)? {
            return Ok(Some(Reason::OtherInstallation));
        }
        let obstacle =
            self.obstacle(rows, &self.with_whole_tenure(rows, (names, own), &known.key)?, known)?;
        // Another name for a former user does not make her a user of a later installation.
        let earliest = self.believed().filter(|old| self.is_of(names, old)).min_by_key(|old| old.rights_from);
        let obstacle = obstacle.or_else(|| {
            let user = earliest.filter(|old| old.user != own.user)?.user.clone();
            self.obstacle_of_source(&Assignment { user, ..own.clone() }, &known.key)
        });
        if obstacle.is_none() && self.is_of_wiped_disk(rows, (names, own), &known.key)? {
            return Ok(Some(Reason::BeforeTheirTime));
        }
        Ok(obstacle)
    }

    /// The imported assignment `own`, with the start that counts for `key`.
    fn with_whole_tenure<R: Rows>(
        &self,
        rows: &R,
        (names, own): (&UserNames, &Assignment),
        key: &KeyRecord,
    ) -> Result<Assignment, StateError> {
        let mut whole = own.clone();
        if let Some(at) = released_at(rows, &own.user)?.filter(|at| *at < own.rights_from) {
            whole.first = whole.first.max(at);
        }
        let guessed = self.closed_keys.iter().find(|closed| closed.key_id == key.id && closed.by_import);
        let has_other_name = self.believed().any(|old| old.user != own.user && names.have(old));
        if guessed.is_none() && !has_other_name {
            return Ok(whole);
        }
        let past = Past::of(rows, self, names)?;
        if has_other_name {
            let since = past.last_with_others(own.first);
            for old in past.theirs.iter().filter(|old| since < Some(old.first) && past.is_unbroken_since(old))
            {
                whole.first = whole.first.min(old.first);
                whole.rights_from = whole.rights_from.min(old.rights_from);
            }
        }
        // Dates open only what an import has closed, because a source may put the user of today on every key.
        if let Some(closed) = guessed {
            let since = past.last_with_others(closed.at);
            let dates = dated_users(&self.imports).map(|(at, _)| at);
            let theirs = dates.filter(|at| since < Some(*at) && *at >= self.new_volume_at);
            whole.first = theirs.fold(whole.first, Timestamp::min);
            // If their first key came late, the change of owner was earlier than the closing says.
            let starts_with_key = dated_users(&self.imports).any(|(at, _)| at == whole.first);
            let from = if starts_with_key { whole.first.min(made_at(rows, key)?) } else { whole.first };
            if self.has_other_owner_in(names, from..closed.at) {
                whole.first = closed.at;
            }
        }
        Ok(whole)
    }

    /// Whether an import has only others for a date in `period`. It does not count if it has them at the end of the period too,
    /// because it may only have put its user of today on every key.
    fn has_other_owner_in(&self, names: &UserNames, period: Range<Timestamp>) -> bool {
        let all = in_effect(&self.imports);
        let within = all.iter().filter(|own| own.made_at.is_some_and(|at| period.contains(&at)));
        within.filter(|own| !own.users.is_empty()).any(|own| {
            all.iter().filter(|other| other.import == own.import).all(|other| {
                let is_shared =
                    other.made_at == own.made_at && other.users.iter().any(|user| names.contains(user));
                let stays = other.made_at == Some(period.end) && other.users == own.users;
                !is_shared && !stays
            })
        })
    }

    /// Whether `key` was stored before the person with these `names` took the computer over from somebody else, and its drive
    /// has got a newer key since that previous user came. The newest key of a drive is never affected.
    fn is_of_wiped_disk<R: Rows>(
        &self,
        rows: &R,
        (names, own): (&UserNames, &Assignment),
        key: &KeyRecord,
    ) -> Result<bool, StateError> {
        let Some(previous_since) = self.previous_user_since(rows, (names, own), key)? else {
            return Ok(false);
        };
        // An agent knows better which keys its disk has.
        let is_reported = self.system_volume.iter().any(|system| system.keys.contains(&key.id));
        // The order of the rows in one file means nothing.
        let first_import = KeySources::read(rows, key.id)?.claims.first().and_then(|claim| claim.import);
        if is_reported
            || matches!(own.source, AssignedBy::Import { run, .. } if Some(run) == first_import)
            || self.senders(key.id).next().is_some()
            || legacy::IMPORTS_GIVE_WIPED_KEYS.holds(rows)?
        {
            return Ok(false);
        }
        for known in keys_of(rows, &rows.required(&self.machine.row_key())?)? {
            let other = &known.key;
            if other.kind == key.kind
                && other.escrowed_at > previous_since
                && other.state != KeyState::Pending
                && !self.withheld.contains(&other.id)
                && may_be_same_drive(&key.volume, &other.volume)
                && is_newer(rows, other, key)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// When the first earlier user came, if `key` was stored before the user of `own` came.
    fn previous_user_since<R: Rows>(
        &self,
        rows: &R,
        (names, own): (&UserNames, &Assignment),
        key: &KeyRecord,
    ) -> Result<Option<Timestamp>, StateError> {
        let is_theirs = |other: &Assignment| {
            let account = self.account_of(other).map_or(&[][..], |account| &account.names);
            other.user == own.user
                || self.is_of(names, other)
                || account.iter().any(|name| *name == own.user || names.contains(name))
        };
        let (mut theirs, mut others) = (Vec::new(), Vec::new());
        for other in self.believed() {
            // A joiner may have got the name since that assignment ended.
            let is_of_former_holder = match other.end {
                Some((end, _)) => NameDigest::of(&other.user).freed_after(rows, end)?.is_some(),
                None => false,
            };
            if is_theirs(other) && !is_of_former_holder { &mut theirs } else { &mut others }.push(other);
        }
        let since_key = theirs.iter().filter(|own| own.end.is_none_or(|(end, _)| end > key.escrowed_at));
        let came_at = since_key.map(|own| own.rights_from).min().filter(|at| *at > key.escrowed_at);
        Ok(others.iter().map(|other| other.rights_from).filter(|since| Some(*since) < came_at).min())
    }

    /// Whether the listings or a lost undo keep `key`, which has this `past`, from the user of `assignment`.
    pub(crate) fn is_of_other_device<R: Rows>(
        &self,
        rows: &R,
        assignment: &Assignment,
        (key, past): (&KeyRecord, &KeyPast),
    ) -> Result<bool, StateError> {
        let Assignment { user, source, .. } = assignment;
        if self.witnesses_of(rows, key)?.await_undo(rows)? {
            return Ok(true);
        }
        if let Some(joined) = &past.joined
            && witnesses_of_id(&self.usage, &joined.source).await_undo(rows)?
            && self.rests_on_imports(key)
            && !KeySources::read(rows, key.id)?.is_vouched()
        {
            return Ok(true);
        }
        if self.usage.listings.is_empty()
            || Mutation::IgnoreListings.is_active()
            || source.is_officer()
            // Agents know better who has signed in on the installation of their keys.
            || (!source.is_import() && self.senders(key.id).next().is_some())
            || KeySources::read(rows, key.id)?.is_vouched()
        {
            return Ok(false);
        }
        let came_at = past.joined.as_ref().map_or(key.escrowed_at, |joined| joined.at);
        let since = Some(came_at.max(self.known_since(user)));
        let (listings, devices) =
            (counting(rows, &self.usage.listings, since)?, counting(rows, &past.devices, since)?);
        let unsure =
            listings.iter().filter(|own| !own.1).count() + devices.iter().filter(|own| !own.1).count();
        // The key must be the user's, whichever of the unsure facts are true.
        Ok(unsure > UNSURE_MAX
            || (0..1 << unsure).any(|case| {
                let mut truths = (0..unsure).map(|place| case >> place & 1 == 1);
                let mut is_true = |is_sure: bool| is_sure || truths.next() == Some(true);
                let listings =
                    Listings(listings.iter().filter(|own| is_true(own.1)).map(|own| own.0).collect());
                let mut of_key = BTreeSet::from_iter(past.joined.as_ref().and_then(|own| own.source.guid()));
                of_key.extend(devices.iter().filter(|own| is_true(own.1)).map(|own| own.0));
                listings.keep_from(assignment, &of_key)
            }))
    }

    /// What keeps `key` from the user of `own`, if the two may be of different computers.
    fn obstacle_of_freed_name<R: Rows>(
        &self,
        rows: &R,
        own: &Assignment,
        key: &KeyRecord,
    ) -> Result<Option<Reason>, StateError> {
        let renames = &self.usage.renames;
        let together_since = own.rights_from.max(key.escrowed_at).max(renames.joined_at.unwrap_or_default());
        let is_in_doubt = renames.in_doubt_since().is_some_and(|since| since < together_since)
            || (renames.in_doubt_since().is_some() && has_lost_witness(rows, &self.usage, key.id)?)
            || renames.unsorted.contains(&key.id)
            || self.must_be_named_again(own)
            || self.coming_doubt(rows)?.is_some();
        Ok((is_in_doubt && !self.has_proved(own.source.device(), key.id))
            .then_some(Reason::OtherInstallation))
    }

    /// Whether a lost history had one of `names` before the reinstallation that has brought `key`.
    fn is_reinstalled_after_lost<'a, R: Rows>(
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
}

/// The past of a machine, divided between one person and everybody else.
struct Past<'a> {
    /// The person's assignments by importers that nothing but a newer import has ended.
    theirs: Vec<&'a Assignment>,
    /// All other assignments by importers, and those of other people.
    others: Vec<&'a Assignment>,
    /// The newest row without the person, or the last release of one of the names.
    latest_sign: Option<Timestamp>,
}

impl<'a> Past<'a> {
    fn of<R: Rows>(rows: &R, rights: &'a Computer, names: &UserNames) -> Result<Self, StateError> {
        let without_them =
            dated_users(&rights.imports).filter(|(_, users)| !users.iter().any(|user| names.contains(user)));
        let latest_sign = without_them.map(|(at, _)| at).max();
        let mut past = Self { theirs: Vec::new(), others: Vec::new(), latest_sign };
        for name in names.iter() {
            past.latest_sign = past.latest_sign.max(released_at(rows, name)?);
        }
        let recorded_since = recorded_since(rows)?;
        for old in rights.believed() {
            let is_replaced = matches!(old.end, Some((_, EndCause::NewerImport)));
            let account = rights.account_of(old).map_or(&[][..], |account| &account.names);
            if rights.is_of(names, old) && (is_replaced || (old.source.is_import() && old.end.is_none())) {
                past.theirs.push(old);
                // The name may have been released after that, without a record.
                let early_end = old.end.map(|(at, _)| at).filter(|at| *at < recorded_since);
                past.latest_sign = past.latest_sign.max(early_end);
            } else if old.source.is_import()
                || !(names.have(old) || account.iter().any(|name| names.contains(name)))
            {
                past.others.push(old);
            }
        }
        Ok(past)
    }

    /// The last sign of anybody else. Those who came after the time `until` count only with dated rows.
    fn last_with_others(&self, until: Timestamp) -> Option<Timestamp> {
        // A list may go on naming a former user.
        let seen =
            |old: &&Assignment| if old.source.is_import() && !old.is_dated() { old.first } else { old.last };
        self.others.iter().filter(|old| old.first <= until).map(seen).max().max(self.latest_sign)
    }

    /// Whether no import has had other users since `own` was made. An outdated row makes an assignment that ends as it begins.
    fn is_unbroken_since(&self, own: &Assignment) -> bool {
        let mut imported = self.others.iter().filter(|old| old.source.is_import());
        imported.all(|old| old.end.is_some_and(|(at, _)| at <= own.rights_from.max(old.rights_from)))
    }
}

/// Sources name the system drive differently, and MBAM and Active Directory do not say which drive they mean. Two keys that have
/// no drive, or only the type of a data drive, may well be of two drives.
fn may_be_same_drive(old: &VolumeId, new: &VolumeId) -> bool {
    let is_system = |volume: &VolumeId| ["C:", "operatingsystemvolume"].contains(&volume.folded().as_str());
    if is_system(new) {
        return is_system(old) || (old.is_of_directory() && !old.is_of_data_type());
    }
    old.is_same(new) && !old.is_of_data_type() && old.folded() != VolumeId::UNKNOWN
}

/// Whether `new` was surely made after `old`. The order of imports says nothing, because an old spreadsheet may be imported late.
fn is_newer<R: Rows>(rows: &R, new: &KeyRecord, old: &KeyRecord) -> Result<bool, StateError> {
    let old_at_latest = lookup::origin(rows, old.id)?.map_or(old.escrowed_at, |origin| origin.made_at);
    Ok(match lookup::origin(rows, new.id)? {
        Some(origin) => old_at_latest < origin.made_at,
        None => new.escrowed_by.role != Role::Importer && old_at_latest < new.escrowed_at,
    })
}

/// Whether a lost history has undone an import that may have brought `key` to its machine.
fn has_lost_witness<R: Rows>(rows: &R, usage: &Usage, key: KeyId) -> Result<bool, StateError> {
    let claims = KeySources::read(rows, key)?.claims.into_iter().filter_map(|own| own.import);
    claims
        .chain(usage.witnesses())
        .try_fold(false, |is_lost, own| Ok(is_lost || lost_undo(rows, own)?.is_some()))
}

impl MachineAccess {
    /// Whether the users that `source` names get `key`.
    fn source_grants_key(&self, source: &AssignedBy, key: KeyId) -> bool {
        let device = source.device();
        // While the keys of an accepted device are withheld, it has not reported which disk it has.
        if (!self.is_trusted(device) || self.has_withheld_keys(device))
            && !Mutation::GiveUnprovedKeys.is_active()
        {
            return self.has_proved(device, key);
        }
        // A fleet key names no users, so its keys go to the users whom an officer has assigned.
        let is_of_fleet = |device: &KnownDevice| device.is_fleet() && device.proved.contains(&key);
        !self.withheld.contains(&key)
            || (matches!(source, AssignedBy::Officer(_)) && self.devices.iter().any(is_of_fleet))
            || Mutation::GiveWithheldKeys.is_active()
    }
}
