//! How several devices with one name are related: a new one may be a reinstallation, another computer, or a stranger.
//!
//! Taking a device's name does not revoke that device. Each keeps its own keys and users, and the cluster only notes
//! how they are related. A device is *silent* if it has not called since a later one first did.
//!
//! - A device that sends a key of a silent device is its *successor*: it has that drive now.
//! - A silent device is *replaced* by a later one that is verified or accepted, or by an authoritative successor.
//! - A renamed computer is not replaced by one that takes its old name. The newcomer is a *second computer*.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{DeviceId, KeyId, MachineId, Timestamp, VolumeId};
use strongroom_values::typed::lower;

use super::{DEVICES_MAX, KnownDevice, TrustLevel};
use crate::computers::access::Access;
use crate::keys::KeyRecord;

impl Access {
    /// Whether an agent other than `id` may still be this computer.
    pub(crate) fn has_other_device(&self, id: DeviceId) -> bool {
        let mut others = self.devices.iter().filter(|other| other.id != id && !other.is_fleet());
        others.any(|other| self.is_in_use(Some(other.id)))
    }

    /// Whether `device` is neither rejected, revoked nor replaced.
    pub(crate) fn is_in_use(&self, device: Option<DeviceId>) -> bool {
        self.installation(device).is_some_and(|installation| !installation.is_revoked)
            && !self.is_rejected(device)
            && self.replacement_of(device).is_none()
    }

    /// Whether `device` is verified or accepted, so that more than its own claim shows that it is this computer.
    pub(crate) fn is_vouched_for(&self, device: Option<DeviceId>) -> bool {
        matches!(self.trust_level(device), TrustLevel::Proved | TrustLevel::Accepted)
    }

    /// Whether `id` is a fleet key, which many computers share.
    pub fn is_fleet(&self, id: DeviceId) -> bool {
        self.device(id).is_some_and(KnownDevice::is_fleet)
    }

    /// When `device` first called under this name; 0 for `None` or an unknown device.
    pub fn first_check_in_at(&self, device: Option<DeviceId>) -> Timestamp {
        device.and_then(|id| self.device(id)).map(|listed| listed.first_seen).unwrap_or_default()
    }

    pub(crate) fn heard_at(&self, device: Option<DeviceId>) -> Timestamp {
        self.installation(device).map(|installation| installation.heard_at).unwrap_or_default()
    }

    /// Whether `earlier` has not called since `later` first did, and may have been the same computer.
    fn may_be_replaced_by(&self, earlier: &Installation, later: &Installation) -> bool {
        self.is_silent_since(earlier, later) && !self.is_second_computer(later, earlier)
    }

    pub(crate) fn is_silent_since(&self, earlier: &Installation, later: &Installation) -> bool {
        earlier.device.is_some() && earlier.heard_at < self.first_check_in_at(later.device)
    }

    /// The first installation that has replaced `device`.
    pub(crate) fn replacement_of(&self, device: Option<DeviceId>) -> Option<&Installation> {
        let earlier = self.installation(device)?;
        let may_replace = |later: &Installation| {
            self.is_vouched_for(later.device)
                || (earlier.successor == later.device && self.is_authoritative(later.device))
        };
        self.installations.iter().find(|later| self.may_be_replaced_by(earlier, later) && may_replace(later))
    }

    /// When `device` was replaced; `None` if it was not, or if one of its drives is known to be still in the computer.
    pub fn replaced_since(&self, device: Option<DeviceId>) -> Option<Timestamp> {
        let later = self.replacement_of(device)?;
        let has_drive = self.installation(device)?.successor.is_some()
            || self.locked.iter().any(|locked| self.has_proved(device, locked.key_id));
        (!has_drive).then(|| self.first_check_in_at(later.device))
    }

    /// Whether `later` is another computer that has taken the old name of `earlier`: it still has the name in its
    /// certificate, `earlier` reports a different name, and no serial number or key shows that they share hardware.
    pub(crate) fn is_second_computer(&self, later: &Installation, earlier: &Installation) -> bool {
        let Some(later_device) =
            later.device.and_then(|id| self.device(id)).filter(|later_device| !later_device.is_fleet())
        else {
            return false;
        };
        let name = host_of(&later_device.identity.name);
        (later.name.is_empty() || later.name == name)
            && !(earlier.name.is_empty() || earlier.name == name)
            && (later.serial.is_none() || later.serial != earlier.serial)
            && self.first_check_in_at(earlier.device) < later_device.first_seen
            && !self.has_successor(earlier, later.device)
    }

    /// The installations that have taken the old name of a renamed computer.
    pub(crate) fn second_computers(&self) -> impl Iterator<Item = &Installation> {
        let candidates = || {
            self.installations
                .iter()
                .filter(|installation| !installation.is_revoked && !self.is_rejected(installation.device))
        };
        candidates().filter(move |later| {
            candidates().any(|earlier| {
                self.is_second_computer(later, earlier) && self.replaced_since(earlier.device).is_none()
            })
        })
    }

    /// Whether the agents show two computers: one has taken the other's old name, or one has gone on calling after another
    /// began to, or after the newest `system` key came from elsewhere. After a reinstallation it would have fallen silent.
    pub(crate) fn has_two_computers(&self, system: Option<&KeyRecord>) -> bool {
        let agents =
            || self.devices.iter().filter(|device| !device.is_fleet() && self.is_in_use(Some(device.id)));
        let has_gone_on = |agent: &KnownDevice| {
            let heard_at = self.heard_at(Some(agent.id));
            agents().any(|later| agent.first_seen < later.first_seen && later.first_seen < heard_at)
                || system.is_some_and(|key| key.escrowed_at < heard_at && !agent.proved.contains(&key.id))
        };
        self.second_computers().next().is_some()
            || agents().filter(|agent| !agent.proved.is_empty()).any(has_gone_on)
    }

    /// Whether an authoritative device that is in use reports the host name `name`.
    pub(crate) fn is_called(&self, name: &str) -> bool {
        let (name, mut installations) = (host_of(name), self.installations.iter());
        installations.any(|installation| {
            installation.name == name
                && self.is_authoritative(installation.device)
                && self.is_in_use(installation.device)
        })
    }

    /// Whether `device` is the successor of `earlier`, directly or through a chain of successors.
    pub(crate) fn has_successor(&self, earlier: &Installation, device: Option<DeviceId>) -> bool {
        let next = |id: &DeviceId| self.installation(Some(*id))?.successor;
        std::iter::successors(earlier.successor, next).take(DEVICES_MAX).any(|id| Some(id) == device)
    }
}

/// The operating system installation behind one device. A device's key pair is stored on the system drive, so a
/// reinstallation creates a new device.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Installation {
    /// The device; `None` for the callers whose certificates were issued by hand.
    pub device: Option<DeviceId>,
    /// When the device last contacted the cluster. To save writes, this may lag by up to half a day, but it is always
    /// updated if another device has called in between. So it shows whether this device has called since a newer one
    /// first did.
    pub heard_at: Timestamp,
    /// When this installation first called, if the computer had another before; `None` for the first. For example, a
    /// computer that enrols in March and is reinstalled in June has `None` and June. A device that has sent the key of
    /// an earlier system drive takes over the value of that installation.
    pub began_at: Option<Timestamp>,
    /// The later device that has sent one of this device's keys, while this device was silent.
    pub successor: Option<DeviceId>,
    /// The device has enrolled with a computer certificate that vouches for its name.
    pub has_certificate: bool,
    /// An officer has revoked the device.
    pub is_revoked: bool,
    /// The keys that a person had already seen when the device sent them, so that it may have got them from that
    /// person.
    pub learnt: Vec<KeyId>,
    /// The host name in the device's last report, in lower case; may be empty.
    pub name: String,
    /// The serial number that the device has reported.
    pub serial: Option<MachineId>,
}

/// The key of a locked drive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LockedKey {
    /// The key.
    pub key_id: KeyId,
    /// The drive, as the report names it.
    pub volume: VolumeId,
    /// The first report that showed the drive as locked since it was last open.
    pub since: Timestamp,
}

/// The host part of `name` in lower case, for comparisons; empty if `name` is not valid.
pub fn host_of(name: &str) -> String {
    MachineId::called(name).map(|id| lower(id.parts().0)).unwrap_or_default()
}
