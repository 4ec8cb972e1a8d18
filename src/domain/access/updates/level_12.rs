//! The updates of feature level 12, where access depends only on a computer's name: the user who was seen last never
//! expires, the users of a trusted device get all keys, and a new device or serial number ends every assignment.

use strongroom_values::ids::{DeviceId, Identity, KeyId, Timestamp, UserName};

use super::agent::sign_ins::{Call, ReportedSignIn};
use crate::access::computer::level_12::SAME_REPORT_MS;
use crate::access::records::assignments::{ASSIGNMENTS_MAX, AssignedBy, Assignment, EndCause};
use crate::access::records::devices::{DEVICES_MAX, KnownDevice, TrustLevel, remember_key};
use crate::access::records::machine_access::MachineAccess;
use crate::access::records::usage::ACCOUNT_NAMES_MAX;
use crate::keys::KeyRecord;
use crate::keys::rotation::MachineKeyState;
use crate::machines::reported::record::in_order;
use crate::state::{Rows, StateError};

/// Most assignments from devices that chose their own names, so that such a device cannot push out the others.
const SELF_NAMED_MAX: usize = ASSIGNMENTS_MAX / 2;

impl MachineAccess {
    pub(crate) fn note_users_at_level_12(&mut self, sign_in: ReportedSignIn<'_>, now: Timestamp) {
        let ReportedSignIn { device, users, at, call, .. } = sign_in;
        // An escrow names only one of perhaps several users. It is taken as complete only if there are no reports.
        let is_escrow = matches!(call, Call::NewKey | Call::StoredKey);
        if matches!(call, Call::Report(_)) || (is_escrow && self.reporter.is_none()) {
            self.note_omitted_users(device, users);
        }
        for (user, seen) in in_order(users, at) {
            match call {
                Call::LateReport => self.note_user_of_late_report(device, user, seen, now),
                _ => self.note_user(device, user, seen, now),
            }
        }
    }

    /// Records that `device` saw `user` at the time `seen`. The cluster learns of it at the time `now`.
    fn note_user(&mut self, device: Option<DeviceId>, user: &UserName, seen: Timestamp, now: Timestamp) {
        if !self.may_assign(device, user) {
            return;
        }
        let source = AssignedBy::Device(device);
        match self.assignments.iter_mut().rfind(|old| old.user == *user && old.source == source) {
            Some(old) if old.end.is_none() => {
                old.extend_to(seen);
                (old.user, old.is_still_named) = (user.clone(), true);
            }
            // The device only repeats what was known when the assignment ended.
            Some(old) if seen <= old.last && !matches!(old.end, Some((_, EndCause::DeviceGone))) => {}
            _ => self.assignments.push(Assignment::new(user.clone(), source, seen, now)),
        }
    }

    /// Like [`MachineAccess::note_user`], for a report that arrives after a newer one. Such a report does not reassign
    /// a user whose assignment has ended.
    fn note_user_of_late_report(
        &mut self,
        device: Option<DeviceId>,
        user: &UserName,
        seen: Timestamp,
        now: Timestamp,
    ) {
        let latest = self.assignments.iter().rfind(|old| old.user == *user && !old.is_undone());
        if seen >= self.new_volume_at && latest.is_none_or(|old| old.end.is_none()) {
            self.note_user(device, user, seen, now);
        }
    }

    /// Records that `device` no longer names anybody but `users`. If it names one of the others again later, an earlier
    /// removal by an officer no longer blocks that user.
    fn note_omitted_users(&mut self, device: Option<DeviceId>, users: &[UserName]) {
        let is_authoritative = self.is_authoritative(device);
        for other in
            self.assignments.iter_mut().filter(|other| !users.is_empty() && !users.contains(&other.user))
        {
            if other.source == AssignedBy::Device(device) || (is_authoritative && !other.source.is_import()) {
                other.is_still_named = false;
            }
        }
    }

    /// Like [`MachineAccess::end`], but also ends the assignments under the other names that a device last reported for
    /// the same Windows account. Otherwise a removed user would keep the keys under a UPN or SID that is not linked
    /// yet. This does not link the names. It only takes access away, so a device gains nothing by reporting false ones.
    pub(crate) fn end_with_names_of_report(
        &mut self,
        at: Timestamp,
        cause: EndCause,
        should_end: impl Fn(&Assignment) -> bool,
    ) {
        let mut others: Vec<Assignment> = Vec::new();
        for ending in self
            .current()
            .filter(|ending| matches!(ending.source, AssignedBy::Device(_)) && should_end(ending))
        {
            let is_in_same_report = |other: &&Assignment| {
                other.source == ending.source && other.last.0.abs_diff(ending.last.0) <= SAME_REPORT_MS
            };
            let reported: Vec<&Assignment> = self.current().filter(is_in_same_report).collect();
            let sids = reported.iter().filter(|other| other.user.is_sid()).count();
            if sids == 1 && reported.len() <= ACCOUNT_NAMES_MAX {
                others.extend(reported.into_iter().cloned());
            }
        }
        self.end(at, cause, |old| should_end(old) || others.contains(old));
    }

    /// Drops the assignments that exceed the limits: the least important first, and of those the oldest.
    pub(crate) fn bound_at_level_12(&mut self) {
        let is_self_named =
            |access: &Self, assignment: &Assignment| !access.is_trusted(assignment.source.device());
        while self.assignments.len() > SELF_NAMED_MAX {
            let only_self_named =
                self.assignments.iter().filter(|assignment| is_self_named(self, assignment)).count()
                    > SELF_NAMED_MAX;
            if !only_self_named && self.assignments.len() <= ASSIGNMENTS_MAX {
                return;
            }
            let weight = |assignment: &Assignment| match &assignment.source {
                AssignedBy::Officer(_) if assignment.end.is_none() => 3,
                _ if assignment.is_blocked_by_officer() => 2,
                _ if assignment.end.is_some() || is_self_named(self, assignment) => 0,
                _ => 1,
            };
            let candidates = self.assignments.iter().enumerate();
            let least = candidates
                .filter(|(_, assignment)| !only_self_named || is_self_named(self, assignment))
                .min_by_key(|(_, assignment)| {
                    (weight(assignment), assignment.end.is_none(), assignment.last, assignment.user.folded())
                });
            let Some((place, _)) = least else { return };
            self.assignments.remove(place);
        }
    }

    /// Records that `device` has escrowed a new key.
    pub(crate) fn note_new_key_at_level_12(&mut self, device: Option<DeviceId>, key: &KeyRecord) {
        let is_authoritative = self.is_authoritative(device);
        if let Some(sender) = self.devices.iter_mut().find(|sender| Some(sender.id) == device) {
            // A fleet key calls under a serial number. If the users already get one of its keys, this is their Mac.
            let is_users_mac =
                sender.is_fleet() && sender.proved.iter().any(|proved| !self.withheld.contains(proved));
            remember_key(&mut sender.proved, key.id);
            if !is_authoritative && !is_users_mac {
                self.withhold(&[key.id]);
            }
        }
        if is_authoritative && key.kind.opens_volume() {
            self.demote_sole_devices(|other| !other.proved.contains(&key.id));
        }
        self.request_volume_check();
    }

    /// Records that a new computer has taken over this name. Closes the old computer's `keys`, and ends all
    /// assignments.
    pub(crate) fn replace_computer(&mut self, keys: Vec<KeyId>, now: Timestamp) {
        let system = self.system_volume.take().map(|system| system.keys).unwrap_or_default();
        keys.into_iter().chain(system).for_each(|key| self.close(key, now));
        self.end(now, EndCause::NewVolume, |_| true);
        (self.new_volume_at, self.reporter) = (now, None);
    }

    /// Records that `device` has sent the secret of `key`, which is one of the escrowed `keys`.
    pub(crate) fn note_resent_key_at_level_12(
        &mut self,
        rows: &dyn Rows,
        device: Option<DeviceId>,
        key: &KeyRecord,
        keys: &[MachineKeyState],
    ) -> Result<(), StateError> {
        let (is_trusted, copies) = (self.is_trusted(device), || {
            keys.iter().filter(|stored| stored.key.fingerprint == key.fingerprint)
        });
        let is_evidence = self.is_evidence(rows, device, key, keys)?;
        // If another device has proved the key, it stays withheld until all keys of that device are released.
        let is_other_sender = |other: &KnownDevice| {
            Some(other.id) != device
                && other.standing != TrustLevel::Rejected
                && other.proved.contains(&key.id)
        };
        if is_trusted && !self.devices.iter().any(is_other_sender) {
            self.withheld.retain(|withheld| copies().all(|copy| copy.key.id != *withheld));
        }
        let mut confirmed = Vec::new();
        for candidate in &mut self.devices {
            let is_sender = Some(candidate.id) == device;
            if is_sender {
                copies().for_each(|copy| remember_key(&mut candidate.proved, copy.key.id));
            }
            let is_confirmed = is_sender || (is_trusted && candidate.proved.contains(&key.id));
            if is_confirmed && is_evidence && candidate.standing.can_be_promoted() {
                confirmed.push(candidate.id);
            }
        }
        for id in confirmed {
            self.promote_device(id, TrustLevel::Proved);
        }
        self.demote_sole_devices(|other| is_evidence && !other.proved.contains(&key.id));
        Ok(())
    }

    /// Adds a device at its first call. `keys` are the computer's keys.
    pub(crate) fn add_device_at_level_12(
        &mut self,
        rows: &dyn Rows,
        (id, identity): (DeviceId, &Identity),
        keys: &[MachineKeyState],
        now: Timestamp,
    ) -> Result<(), StateError> {
        let (new, _) = self.first_call(rows, (id, identity), keys, now)?;
        self.devices.push(new);
        while self.devices.len() > DEVICES_MAX {
            let earlier = &self.devices[..DEVICES_MAX];
            let place = earlier.iter().position(|device| device.standing != TrustLevel::Accepted);
            let dropped = self.devices.remove(place.unwrap_or(0)).id;
            self.end(now, EndCause::DeviceGone, |old| old.source.device() == Some(dropped));
        }
        Ok(())
    }
}
