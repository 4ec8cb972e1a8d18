//! The rules of feature level 12. Rights hang on the name of a machine: the last user who was seen never lapses, a trusted
//! device gives all keys, and a new device or serial number ends every assignment.

use super::agent::sign_ins::{Call, Sighting};
use crate::access::computer::level_12::SAME_REPORT_MS;
use crate::access::records::assignments::{ASSIGNMENTS_MAX, AssignedBy, Assignment, EndCause};
use crate::access::records::devices::{DEVICES_MAX, KnownDevice, TrustLevel, remember_key};
use crate::access::records::machine_access::MachineAccess;
use crate::access::records::usage::ACCOUNT_NAMES_MAX;
use crate::keys::KeyRecord;
use crate::keys::rotation::MachineKeyState;
use crate::machines::reported::record::in_order;
use crate::state::{Rows, StateError};
use crate::values::ids::{DeviceId, Identity, KeyId, Timestamp, UserName};

/// Most assignments from devices that chose their own names. Such a device must not push the other assignments out.
const SELF_NAMED_MAX: usize = ASSIGNMENTS_MAX / 2;

impl MachineAccess {
    pub(crate) fn note_users_by_name(&mut self, sighting: Sighting<'_>, now: Timestamp) {
        let Sighting { device, users, at, call, .. } = sighting;
        // An escrow names one user of perhaps several. It is the whole statement only of a device that sends no reports.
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

    /// Notes that `device` saw `user` at the time `seen`. The cluster learns of it at the time `now`.
    fn note_user(&mut self, device: Option<DeviceId>, user: &UserName, seen: Timestamp, now: Timestamp) {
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
    /// assignment has ended.
    fn note_user_of_late_report(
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

    /// As [`MachineAccess::end`], and also ends the other names under which a device last reported the same Windows
    /// account. Otherwise a removed user would keep the keys under a UPN or SID that is not linked yet. This links
    /// no names: it only takes rights away, so a device gains nothing by it.
    pub(crate) fn end_with_names_of_report(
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

    /// Drops assignments beyond the bounds: the least important first, and of those the oldest.
    pub(crate) fn bound_by_name(&mut self) {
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

    /// Notes that `device` has stored a new key.
    pub(crate) fn note_new_key_by_name(&mut self, device: Option<DeviceId>, key: &KeyRecord) {
        let is_authoritative = self.is_authoritative(device);
        if let Some(known) = self.devices.iter_mut().find(|known| Some(known.id) == device) {
            // A fleet key calls under a serial number. If one of its keys already goes to the users, this is their Mac.
            let is_known = known.is_fleet() && known.proved.iter().any(|own| !self.withheld.contains(own));
            remember_key(&mut known.proved, key.id);
            if !is_authoritative && !is_known {
                self.withhold(&[key.id]);
            }
        }
        if is_authoritative && key.kind.opens_volume() {
            self.demote_sole_devices(|other| !other.proved.contains(&key.id));
        }
        self.request_volume_check();
    }

    /// Notes that a new computer has taken the machine's name. Closes the `keys` of the old one, and ends all
    /// assignments.
    pub(crate) fn replace_computer(&mut self, keys: Vec<KeyId>, now: Timestamp) {
        let system = self.system_volume.take().map(|system| system.keys).unwrap_or_default();
        keys.into_iter().chain(system).for_each(|key| self.close(key, now));
        self.end(now, EndCause::NewVolume, |_| true);
        (self.new_volume_at, self.reporter) = (now, None);
    }

    /// Notes that `device` has sent the secret of `key`, which is one of the stored `keys`.
    pub(crate) fn note_resent_key_by_name<R: Rows>(
        &mut self,
        rows: &R,
        device: Option<DeviceId>,
        key: &KeyRecord,
        keys: &[MachineKeyState],
    ) -> Result<(), StateError> {
        let (is_trusted, copies) = (self.is_trusted(device), || {
            keys.iter().filter(|known| known.key.fingerprint == key.fingerprint)
        });
        let is_evidence = self.is_evidence(rows, device, key, keys)?;
        // If another device has proved the key, it stays withheld until all keys of that device are released.
        let is_awaited = |known: &KnownDevice| {
            Some(known.id) != device
                && known.standing != TrustLevel::Rejected
                && known.proved.contains(&key.id)
        };
        if is_trusted && !self.devices.iter().any(is_awaited) {
            self.withheld.retain(|withheld| copies().all(|copy| copy.key.id != *withheld));
        }
        let mut confirmed = Vec::new();
        for known in &mut self.devices {
            let is_sender = Some(known.id) == device;
            if is_sender {
                copies().for_each(|copy| remember_key(&mut known.proved, copy.key.id));
            }
            let is_confirmed = is_sender || (is_trusted && known.proved.contains(&key.id));
            if is_confirmed && is_evidence && known.standing.can_be_promoted() {
                confirmed.push(known.id);
            }
        }
        for id in confirmed {
            self.promote_device(id, TrustLevel::Proved);
        }
        self.demote_sole_devices(|other| is_evidence && !other.proved.contains(&key.id));
        Ok(())
    }

    /// Adds a device at its first call. `keys` are the keys of the machine.
    pub(crate) fn add_device_by_name<R: Rows>(
        &mut self,
        rows: &R,
        (id, identity): (DeviceId, &Identity),
        keys: &[MachineKeyState],
        now: Timestamp,
    ) -> Result<(), StateError> {
        let (new, _) = self.first_call(rows, (id, identity), keys, now)?;
        self.devices.push(new);
        while self.devices.len() > DEVICES_MAX {
            let earlier = &self.devices[..DEVICES_MAX];
            let place = earlier.iter().position(|device| device.standing != TrustLevel::Accepted);
            let gone = self.devices.remove(place.unwrap_or(0)).id;
            self.end(now, EndCause::DeviceGone, |own| own.source.device() == Some(gone));
        }
        Ok(())
    }
}
