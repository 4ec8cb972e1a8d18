//! Which keys an officer means by assigning a user to a computer. Its record may hold a second computer with the same name, which
//! looks like an earlier installation. If that makes a difference, the officer must name the key.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_values::ids::{KeyId, Timestamp};
use strongroom_values::key_state::KeyState;
use strongroom_values::order::Order as _;
use strongroom_values::refusal::Refusal;

use crate::callers::reason::{EndCause, Reason};
use crate::computers::keys::Doubt;
use crate::computers::reported::VolumeReport;
use crate::computers::{self, Access, recent_keys_of};
use crate::keys::KeyRecord;
use crate::state::{Rows, StateError};
use crate::ties::account::Account;
use crate::ties::assignments::{Assignment, Tie};
use crate::ties::drives::{DriveKey, drive_of};

/// The keys to tie, or why the assignment is refused.
pub(crate) type Choice = Result<Vec<KeyId>, Refusal>;

impl Access {
    /// The newest key of each drive; none only if the computer has no key yet. `volumes` are those of its last report.
    pub(crate) fn keys_to_assign(
        &self,
        rows: &dyn Rows,
        volumes: &[VolumeReport],
        account: &Account,
    ) -> Result<Choice, StateError> {
        let stored =
            Vec::from_iter(recent_keys_of(rows, &self.machine)?.into_iter().map(|stored| stored.key));
        let mut keys = DriveKey::all_of(rows, &self.machine)?;
        keys.retain(|key| !self.is_of_rejected_device(key.id));
        if keys.is_empty() {
            let disputed = stored.iter().find(|key| key.state == KeyState::Disputed);
            return Ok(disputed.map_or(Ok(Vec::new()), |key| Err(must_be_accepted(key.id))));
        }
        let mut newest = Vec::from_iter(keys.iter().filter(|key| key.is_newest_among(&keys)));
        let record_of = |key: &&DriveKey| stored.iter().find(|stored| stored.id == key.id);
        let system = newest.iter().find(|key| key.drive.is_none()).and_then(record_of);
        // An import may bring an old key at any time, so without a date it is not known to be newer than an agent's.
        let of_system = || keys.iter().filter(|key| key.drive.is_none());
        let is_of_agent = |key: &DriveKey| record_of(&key).is_some_and(|key| !self.is_only_imported(key));
        let has_only_come_last = |system: &KeyRecord| {
            of_system().any(|key| key.id == system.id && key.made_at.is_none() && !is_of_agent(key))
                && of_system().any(is_of_agent)
        };
        if of_system().next().is_some() && system.is_none_or(has_only_come_last) {
            return Ok(Err(self.needs_key("nothing shows which of its system drive's keys is the newest")));
        }
        if self.has_two_computers(system) {
            return Ok(Err(self.needs_key("two computers seem to have this name")));
        }
        for new in newest.iter().filter_map(record_of) {
            if self.may_be_anothers(new.id, &self.rivals_of(new, &stored), account) {
                let why = format!("it may be two computers, and its newest key, {}, somebody else's", new.id);
                return Ok(Err(self.needs_key(&why)));
            }
        }

        let main = system.map(|key| key.id).or(newest.first().map(|key| key.id));
        newest.retain(|key| self.doubt_about(key.id).is_none() && !is_gone(key, volumes));
        if !newest.is_empty() {
            return Ok(Ok(newest.into_iter().map(|key| key.id).collect()));
        }
        Ok(Err(match main.map(|key| (key, self.doubt_about(key))) {
            Some((key, Some(Doubt::Withheld))) => must_be_accepted(key),
            Some((key, Some(Doubt::Locked))) => {
                self.needs_key(&format!("the drive of its key {key} is locked"))
            }
            Some((key, _)) => self.needs_key(&format!("its agent no longer reports the key {key}")),
            None => self.needs_key("nothing shows which of its keys is the newest"),
        }))
    }

    /// The key `id` that an officer has named, and the keys of other drives that an officer has given to `account` before.
    pub(crate) fn keys_with_named(
        &self,
        rows: &dyn Rows,
        id: KeyId,
        account: &Account,
        now: Timestamp,
    ) -> Result<Choice, StateError> {
        let Some(key) = computers::key(rows, id)?.filter(|key| key.machine == self.machine) else {
            let why =
                format!("{0} has no key {id}. `strongroom machine show {0}` lists its keys", self.machine);
            return Ok(Err(Refusal::NotFound(why)));
        };
        if let Some(refusal) = self.objection_to(&key) {
            return Ok(Err(refusal));
        }
        let (drive, mut keys) = (drive_of(&key), vec![id]);
        let theirs = self.current().filter(|own| own.source.is_officer() && account.is(own));
        for tie in theirs.flat_map(Assignment::live_ties) {
            if let Some(other) = computers::key(rows, tie.key)?
                && drive_of(&other) != drive
                && self.reason(rows, account, &other, now)? == Reason::Assigned
            {
                keys.push(other.id);
            }
        }
        Ok(Ok(keys))
    }

    /// Whether a retired record has the keys of two computers: its agents show that, or until its loss or retirement two people each had
    /// their own key of one drive.
    pub(crate) fn has_keys_of_two_computers(&self, rows: &dyn Rows) -> Result<bool, StateError> {
        let keys = DriveKey::all_of(rows, &self.machine)?;
        let system = keys.iter().find(|key| key.drive.is_none() && key.is_newest_among(&keys));
        let system = system.map(|key| computers::key(rows, key.id)).transpose()?.flatten();
        let last_holders = |key: &DriveKey| {
            let has_lasted = |tie: &Tie| matches!(tie.end, Some((_, EndCause::Retired | EndCause::Lost)));
            let holders = self.assignments.iter().filter(|own| own.tie(key.id).is_some_and(has_lasted));
            BTreeSet::from_iter(holders.flat_map(Assignment::names))
        };
        let mut held = Vec::from_iter(keys.iter().map(|key| (&key.drive, last_holders(key))));
        held.retain(|(_, holders)| !holders.is_empty());
        let has_two_owners = held
            .iter()
            .any(|(drive, one)| held.iter().any(|(same, other)| drive == same && one.is_disjoint(other)));
        Ok(has_two_owners || (keys.len() > 1 && self.has_two_computers(system.as_ref())))
    }

    /// Two of `keys` that are for the same drive, and that neither an agent nor a source's ID joins. The second is the later one.
    pub(crate) fn keys_not_known_as_one_computers(&self, keys: &[KeyRecord]) -> Option<(KeyId, KeyId)> {
        let mut counted = Vec::from_iter(keys.iter().filter(|key| self.may_open_a_fixed_drive(key)));
        counted.order_by_key(|key| key.position);
        let last_of_drives = BTreeMap::from_iter(counted.into_iter().map(|key| (drive_of(key), key)));
        last_of_drives.into_values().find_map(|new| Some((*self.rivals_of(new, keys).first()?, new.id)))
    }

    /// Why nobody can give `key` to a user, even by naming it.
    pub(crate) fn objection_to(&self, key: &KeyRecord) -> Option<Refusal> {
        let why = if key.state == KeyState::Disputed || self.is_withheld_without_sender(key.id) {
            return Some(must_be_accepted(key.id));
        } else if key.state == KeyState::Withdrawn {
            "is withdrawn"
        } else if key.volume.is_removable() || key.volume.is_of_removable_type() {
            "is that of a removable drive"
        } else if self.is_of_rejected_device(key.id) {
            "came from a rejected device"
        } else {
            return None;
        };
        Some(Refusal::Conflict(format!(
            "nobody was assigned, because key {} {why}, and goes to no user. The advanced help desk can reveal it",
            key.id
        )))
    }

    /// The other keys of the drive of `new`, unless they are known to be of the same computer. Retired keys count too, because
    /// an agent retires the keys of its name that it does not have.
    fn rivals_of(&self, new: &KeyRecord, stored: &[KeyRecord]) -> Vec<KeyId> {
        let drive = drive_of(new);
        let of_drive = stored.iter().filter(|old| self.may_open_a_fixed_drive(old) && drive_of(old) == drive);
        of_drive.filter(|old| !self.are_of_one_computer(old, new)).map(|old| old.id).collect()
    }

    fn may_open_a_fixed_drive(&self, key: &KeyRecord) -> bool {
        let is_removable = key.volume.is_removable() || key.volume.is_of_removable_type();
        !(is_removable || key.state.is_disputed_or_withdrawn() || self.is_of_rejected_device(key.id))
    }

    /// Whether two keys have the same secret, the same object or the same agent.
    fn are_of_one_computer(&self, one: &KeyRecord, other: &KeyRecord) -> bool {
        // An agent whose certificate was issued by hand is not listed as a device, but has the name to itself.
        let is_of_unlisted_agent = |key: &KeyRecord| self.devices.is_empty() && !self.is_only_imported(key);
        one.fingerprint == other.fingerprint
            || self.are_of_one_object(one.id, other.id)
            || self.senders(one.id).any(|sender| self.has_proved(sender.device, other.id))
            || (is_of_unlisted_agent(one) && is_of_unlisted_agent(other))
    }

    /// Whether the computer of `account` may be that of one of the `rivals`, and not that of the key `new`.
    fn may_be_anothers(&self, new: KeyId, rivals: &[KeyId], account: &Account) -> bool {
        let last_with = |key: KeyId, is_theirs: bool| {
            let named = self
                .assignments
                .iter()
                .filter(|own| account.is(own) == is_theirs && self.is_named_with(own, key));
            named.map(|own| own.last).max()
        };
        let (theirs, others) = (last_with(new, true), last_with(new, false));
        let has_other_proposal = self.current().any(|own| own.is_proposal() && !account.is(own));
        rivals
            .iter()
            .any(|old| theirs < others.max(last_with(*old, true)) || (theirs.is_none() && has_other_proposal))
    }

    /// Whether `assignment` has had a tie to `key`, or comes from a device or an object that has the key.
    fn is_named_with(&self, assignment: &Assignment, key: KeyId) -> bool {
        let device = assignment.source.device().filter(|device| !self.is_fleet(*device));
        !assignment.is_undone()
            && (assignment.tie(key).is_some()
                || self.has_proved(device, key)
                || self.objects_of(key).any(|object| assignment.source.is_object(Some(object))))
    }

    fn is_of_rejected_device(&self, key: KeyId) -> bool {
        self.senders(key).next().is_none() && self.devices.iter().any(|device| device.proved.contains(&key))
    }

    fn needs_key(&self, why: &str) -> Refusal {
        Refusal::Conflict(format!(
            "nobody was assigned to {0}, because {why}. Name the user's key, whose ID their recovery screen shows. In the \
             portal, choose it in the list of keys. On the command line, find it with `strongroom machine show {0}`, and run \
             `strongroom machine user add {0} USER --key-id KEY_ID`",
            self.machine
        ))
    }
}

/// A data drive that the computer no longer reports may have left with a former user.
fn is_gone(key: &DriveKey, volumes: &[VolumeReport]) -> bool {
    let is_reported =
        |volume: &VolumeReport| volume.lists(key.id) || key.drive == Some(volume.volume.folded());
    key.is_of_data_drive && !volumes.is_empty() && !volumes.iter().any(is_reported)
}

fn must_be_accepted(key: KeyId) -> Refusal {
    Refusal::Conflict(format!(
        "nobody was assigned, because key {key} may be another computer's. If it is this one's, run `strongroom key accept \
         {key}` first, and otherwise `strongroom key move`"
    ))
}
