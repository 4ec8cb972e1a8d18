//! Several devices under one name: a reinstallation, another computer, or a stranger.
//!
//! A name ends no device. Each keeps its own keys and users, and the cluster only notes how they are related:
//!
//! - A device that sends a key of a silent one is its *successor*: it has that drive now.
//! - A silent device is *replaced* by a later one that is vouched for, or by a believed successor.
//! - A computer that has been renamed is not replaced by one that takes its old name. That is a *second computer*.

use super::assignments::EndCause;
use super::devices::{DEVICES_MAX, KnownDevice, TrustLevel};
use super::enrolment::Namesakes;
use super::rights::Rights;
use super::usage::Installation;
use crate::keys::rotation::MachineKeyState;
use crate::machines::reported::contact::is_contact_due;
use crate::mutation::Mutation;
use crate::state::{Rows, StateError};
use crate::values::ids::{DeviceId, Identity, KeyId, MachineId, Role, Timestamp, VolumeId};
use crate::values::tally::DAY_MS;
use crate::values::typed::lower;

/// An unproved device that has been silent for so long is forgotten before a newer one.
const FORGOTTEN_DAYS: u64 = 90;

/// Whether the name says that no system starts from the drive.
pub fn is_data_drive(volume: &VolumeId) -> bool {
    let name = volume.folded();
    name.starts_with(VolumeId::DATA_PREFIX) || (name.len() == 2 && name.ends_with(':') && name != "C:")
}

/// The host name in `name`, as it is compared.
pub(crate) fn host_of(name: &str) -> String {
    MachineId::called(name).map(|id| lower(id.parts().0)).unwrap_or_default()
}

impl Rights {
    /// Makes a known device the most recent caller. Returns whether it is known.
    pub(crate) fn note_caller(&mut self, id: DeviceId, now: Timestamp) -> bool {
        let was_last = self.devices.last().is_some_and(|last| last.id == id);
        let is_known = self.note_known_caller(id);
        if !is_known || self.is_by_name {
            return is_known;
        }
        // It may have taken the name before the real computer came.
        if self.replacement_of(Some(id)).is_some_and(|later| self.is_vouched_for(later.device)) {
            self.demote_sole_devices(|own| own.id == id);
        }
        let own = self.usage.entry(Some(id));
        if !was_last || is_contact_due(Some(own.heard_at), now) {
            (own.heard_at, own.successor) = (now, None);
        }
        true
    }

    /// Adds a device at its first call. `keys` are the keys of the machine.
    pub(crate) fn add_device<R: Rows>(
        &mut self,
        rows: &R,
        (id, identity): (DeviceId, &Identity),
        keys: &[MachineKeyState],
        now: Timestamp,
    ) -> Result<(), StateError> {
        if self.is_by_name {
            return self.released.add_device_by_name(rows, (id, identity), keys, now);
        }
        let (mut new, is_first) = self.first_call(rows, (id, identity), keys, now)?;
        let is_fleet = identity.role == Role::Importer;
        let has_certificate = !is_fleet && Namesakes::vouch_for(rows, identity, id)?;
        if has_certificate && new.standing != TrustLevel::Accepted {
            new.standing = TrustLevel::Proved;
        } else if new.standing == TrustLevel::Alone && self.has_other_device(id) {
            new.standing = TrustLevel::Unproved;
        }
        self.released.devices.push(new);
        // A fleet key is the same device through all installations, and the cluster cannot tell them apart.
        let began_at = (!is_first && !is_fleet).then_some(now);
        *self.usage.entry(Some(id)) = Installation {
            device: Some(id),
            heard_at: now,
            began_at,
            has_certificate,
            ..Installation::default()
        };
        while self.devices.len() > DEVICES_MAX {
            let earlier = self.devices.iter().filter(|own| own.id != id);
            let gone = earlier.min_by_key(|own| self.worth_of(own, now)).map(|own| own.id);
            self.released.devices.retain(|own| Some(own.id) != gone);
            self.usage.installations.retain(|own| own.device != gone);
            self.end(now, EndCause::DeviceGone, |own| own.source.device() == gone);
        }
        Ok(())
    }

    /// Before a merge: a device was the first of its own record, but may be a reinstallation of the `other`'s.
    pub(super) fn note_installations_after(&mut self, other: &Self) {
        let Self { released, usage, .. } = self;
        let agents =
            || other.devices.iter().filter(|own| !own.is_fleet() && other.is_authoritative(Some(own.id)));
        for own in usage.installations.iter_mut().filter(|own| own.began_at.is_none()) {
            let Some(known) = own.device.and_then(|id| released.device(id)) else { continue };
            let is_same = |old: &KnownDevice| {
                old.id == known.id || old.proved.iter().any(|key| known.proved.contains(key))
            };
            if !known.is_fleet()
                && agents().any(|old| old.first_seen < known.first_seen)
                && !agents().any(is_same)
            {
                own.began_at = Some(known.first_seen);
            }
        }
    }

    /// The device with the least worth loses its place. Of unproved ones that is the youngest, so that a stranger with many
    /// key pairs displaces only his own.
    fn worth_of(&self, device: &KnownDevice, now: Timestamp) -> (u8, u64) {
        let (id, heard_at) = (Some(device.id), self.heard_at(Some(device.id)));
        match () {
            () if self.gone_since(id).is_some() => (0, heard_at.0),
            () if self.is_authoritative(id) => (3, heard_at.0),
            () if heard_at.0.saturating_add(FORGOTTEN_DAYS * DAY_MS) < now.0 => (1, heard_at.0),
            () => (2, u64::MAX - device.first_seen.0),
        }
    }

    /// Whether another agent than `id` may still be the machine.
    pub(super) fn has_other_device(&self, id: DeviceId) -> bool {
        let mut others = self.devices.iter().filter(|other| other.id != id && !other.is_fleet());
        others.any(|other| self.is_in_use(Some(other.id)))
    }

    /// Whether `device` is neither rejected, revoked nor replaced.
    pub(crate) fn is_in_use(&self, device: Option<DeviceId>) -> bool {
        self.usage.of(device).is_some_and(|own| !own.is_revoked)
            && !self.is_rejected(device)
            && self.replacement_of(device).is_none()
    }

    /// Whether more than its own word says that `device` is this machine.
    pub(super) fn is_vouched_for(&self, device: Option<DeviceId>) -> bool {
        matches!(self.trust_level(device), TrustLevel::Proved | TrustLevel::Accepted)
    }

    pub(super) fn is_fleet(&self, id: DeviceId) -> bool {
        self.device(id).is_some_and(KnownDevice::is_fleet)
    }

    /// The first call of `device`.
    pub(super) fn came_at(&self, device: Option<DeviceId>) -> Timestamp {
        device.and_then(|id| self.device(id)).map(|known| known.first_seen).unwrap_or_default()
    }

    fn heard_at(&self, device: Option<DeviceId>) -> Timestamp {
        self.usage.of(device).map(|own| own.heard_at).unwrap_or_default()
    }

    /// Whether `earlier` has not called since `later` came, and may have been the same computer.
    pub(super) fn has_given_way(&self, earlier: &Installation, later: &Installation) -> bool {
        self.is_silent_since(earlier, later) && !self.is_second_computer(later, earlier)
    }

    pub(super) fn is_silent_since(&self, earlier: &Installation, later: &Installation) -> bool {
        earlier.device.is_some() && earlier.heard_at < self.came_at(later.device)
    }

    /// The first installation that has replaced `device`.
    pub(super) fn replacement_of(&self, device: Option<DeviceId>) -> Option<&Installation> {
        let own = self.usage.of(device)?;
        let is_believed = |later: &Installation| {
            self.is_vouched_for(later.device)
                || (own.successor == later.device && self.is_authoritative(later.device))
                || Mutation::LetStrangersReplace.is_active()
        };
        self.usage.installations.iter().find(|later| self.has_given_way(own, later) && is_believed(later))
    }

    /// Since when `device` is replaced, if none of its drives is known to be still there.
    pub(super) fn gone_since(&self, device: Option<DeviceId>) -> Option<Timestamp> {
        let later = self.replacement_of(device)?;
        let has_drive = self.usage.of(device)?.successor.is_some()
            || self.usage.locked.iter().any(|locked| self.has_proved(device, locked.key_id));
        (!has_drive).then(|| self.came_at(later.device))
    }

    /// Whether `later` has the name of its certificate, which `earlier` has given up, and other hardware.
    pub(super) fn is_second_computer(&self, later: &Installation, earlier: &Installation) -> bool {
        let Some(known) = later.device.and_then(|id| self.device(id)).filter(|known| !known.is_fleet())
        else {
            return false;
        };
        let name = host_of(&known.identity.name);
        (later.name.is_empty() || later.name == name)
            && !(earlier.name.is_empty() || earlier.name == name)
            && (later.serial.is_none() || later.serial != earlier.serial)
            && self.came_at(earlier.device) < known.first_seen
            && !self.leads_to(earlier, later.device)
    }

    /// The installations that have taken the old name of a renamed computer.
    pub(super) fn second_computers(&self) -> impl Iterator<Item = &Installation> {
        let all =
            || self.usage.installations.iter().filter(|own| !own.is_revoked && !self.is_rejected(own.device));
        all().filter(move |later| {
            all().any(|earlier| {
                self.is_second_computer(later, earlier) && self.gone_since(earlier.device).is_none()
            })
        })
    }

    /// Whether `name` is the present name or the serial number of the computer with this installation.
    pub(super) fn is_known_as(&self, installation: &Installation, name: &MachineId) -> bool {
        let enrolled_as =
            || installation.device.and_then(|id| self.device(id)).map(|own| host_of(&own.identity.name));
        let own = Some(installation.name.clone()).filter(|own| !own.is_empty()).or_else(enrolled_as);
        own == Some(host_of(name.as_str()))
            || installation
                .serial
                .as_ref()
                .is_some_and(|serial| lower(serial.as_str()) == lower(name.as_str()))
    }

    /// Whether a believed device calls its computer `name`.
    pub(crate) fn is_called(&self, name: &str) -> bool {
        let (name, mut all) = (host_of(name), self.usage.installations.iter());
        all.any(|own| own.name == name && self.is_authoritative(own.device) && self.is_in_use(own.device))
    }

    /// `installation`, and those whose sign-ins were on one of its drives.
    pub(super) fn sharing_drives_of<'a>(&'a self, installation: &'a Installation) -> Vec<&'a Installation> {
        let is_sharing = |other: &&Installation| {
            other.device == installation.device
                || (installation.device.is_none() && self.is_authoritative(other.device))
                || self.leads_to(installation, other.device)
                || (self.leads_to(other, installation.device) && other.began_at == installation.began_at)
        };
        self.usage.installations.iter().filter(is_sharing).collect()
    }

    /// Whether `device` is the successor of `earlier`, or one of its successor's.
    pub(super) fn leads_to(&self, earlier: &Installation, device: Option<DeviceId>) -> bool {
        let next = |id: &DeviceId| self.usage.of(Some(*id))?.successor;
        std::iter::successors(earlier.successor, next).take(DEVICES_MAX).any(|id| Some(id) == device)
    }

    /// Notes the name in a report of `device`.
    pub(crate) fn note_own_name(&mut self, device: Option<DeviceId>, name: &str) {
        if !self.is_by_name && device.is_some() && !name.is_empty() {
            self.usage.entry(device).name = host_of(name);
        }
    }

    /// As [`reject`](super::MachineAccess::reject). A drive is no longer locked if only that device has said so.
    pub(crate) fn reject(&mut self, id: DeviceId, keys: Vec<KeyId>, now: Timestamp) {
        self.released.reject(id, keys, now);
        if self.devices.iter().all(|own| self.is_rejected(Some(own.id))) && self.usage.of(None).is_none() {
            self.usage.locked.clear();
        }
    }

    /// Whether the device that sent the stored report has been revoked since.
    #[doc(hidden)]
    pub fn is_reporter_revoked(&self) -> bool {
        self.reporter.and_then(|(device, _)| self.usage.of(device)).is_some_and(|own| own.is_revoked)
    }

    /// Notes that an officer has revoked a device.
    pub(crate) fn note_revoked(&mut self, id: DeviceId) {
        self.usage
            .installations
            .iter_mut()
            .filter(|own| own.device == Some(id))
            .for_each(|own| own.is_revoked = true);
    }

    /// Notes that a device has enrolled, with a key for this one machine if `is_named`. It may have called before.
    pub(crate) fn note_enrolled(&mut self, id: DeviceId, is_named: bool) {
        if self.device(id).is_some() {
            self.usage.entry(Some(id)).is_revoked = false;
            if is_named {
                self.promote_device(id, TrustLevel::Accepted);
            }
        }
    }

    /// Raises a device to a trust level at which it is believed. Its keys are no longer withheld.
    pub(crate) fn promote_device(&mut self, id: DeviceId, standing: TrustLevel) {
        self.released.promote_device(id, standing);
        if !self.is_by_name {
            self.release_keys_of(Some(id));
            self.request_volume_check();
        }
    }

    /// Demotes the sole devices that `is_doubted` selects, but for a renamed computer: the doubt is about its old name.
    pub(crate) fn doubt_sole_devices(&mut self, is_doubted: impl Fn(&KnownDevice) -> bool) {
        let all = || self.usage.installations.iter();
        let renamed = all().filter(|earlier| all().any(|later| self.is_second_computer(later, earlier)));
        let renamed = Vec::from_iter(renamed.filter_map(|own| own.device));
        self.demote_sole_devices(|own| !renamed.contains(&own.id) && is_doubted(own));
    }
}
