//! How far a device is trusted, and which keys it has sent.
//!
//! A device chooses its own name if it uses an enrolment key that is not tied to one computer, a CA for devices, or a
//! fleet key (the shared token with which Macs check in). Such a name proves nothing. A device *proves* a key by
//! sending its secret, and its users get only the keys that it has proved. Its [`TrustLevel`] says what else it may do.
//!
//! A device of `None` is a caller with another credential, such as a certificate that was issued by hand. It is fully
//! trusted. An agent or an importer without any credential is refused when its command is applied.

use strongroom_values::ids::{DeviceId, KeyId, Role};

use super::{KnownDevice, TrustLevel};
use crate::computers::access::Access;
use crate::keys::{KeyRecord, StoredKey};

impl Access {
    /// The device with this id.
    pub fn device(&self, id: DeviceId) -> Option<&KnownDevice> {
        self.devices.iter().find(|device| device.id == id)
    }

    /// Whether `device` is trusted with all keys of the computer.
    pub fn is_trusted(&self, device: Option<DeviceId>) -> bool {
        self.trust_level(device) == TrustLevel::Accepted
    }

    /// Whether the cluster accepts what `device` says about the computer's users, disks and names. The manual calls
    /// such a device *believed*.
    pub fn is_authoritative(&self, device: Option<DeviceId>) -> bool {
        !matches!(self.trust_level(device), TrustLevel::Unproved | TrustLevel::Rejected)
    }

    pub(crate) fn is_rejected(&self, device: Option<DeviceId>) -> bool {
        self.trust_level(device) == TrustLevel::Rejected
    }

    /// Whether `device` has sent the secret of `key`.
    pub fn has_proved(&self, device: Option<DeviceId>, key: KeyId) -> bool {
        device.and_then(|id| self.device(id)).is_some_and(|device| device.proved.contains(&key))
    }

    /// Whether `key` is withheld and no known device has sent it, as after a salvage. Other withheld keys are released
    /// when their device becomes authoritative.
    pub(crate) fn is_withheld_without_sender(&self, key: KeyId) -> bool {
        self.withheld.contains(&key) && !self.devices.iter().any(|device| device.proved.contains(&key))
    }

    /// Whether `key` is withheld without a sender, and only a device can release it. An import may release only an
    /// imported key of a computer without reports, because the import does not know the users and disks that devices
    /// have reported.
    pub(crate) fn waits_for_device(&self, key: &KeyRecord) -> bool {
        let has_reports = self.reporter.is_some() || self.system_volume.is_some();
        self.is_withheld_without_sender(key.id) && (has_reports || key.escrowed_by.role != Role::Importer)
    }

    pub(crate) fn trust_level(&self, device: Option<DeviceId>) -> TrustLevel {
        device.map_or(TrustLevel::Accepted, |id| {
            self.device(id).map_or(TrustLevel::Unproved, |listed| listed.standing)
        })
    }

    /// Whether a key of `device` is withheld.
    pub fn has_withheld_keys(&self, device: Option<DeviceId>) -> bool {
        self.withheld.iter().any(|key| self.has_proved(device, *key))
    }

    /// Whether anything changes if `device` sends the secret of the escrowed `key`.
    pub fn is_new_proof(&self, device: Option<DeviceId>, key: KeyId) -> bool {
        let is_unverified_sender = |other: &KnownDevice| {
            Some(other.id) != device && other.standing.can_be_promoted() && other.proved.contains(&key)
        };
        (device.is_some() && !self.has_proved(device, key))
            || (self.is_trusted(device)
                && (self.withheld.contains(&key) || self.devices.iter().any(is_unverified_sender)))
    }

    /// The current keys that the most recent device has not proved, unless an officer has accepted that device.
    /// Rejected devices are skipped. Each such key is a finding.
    pub fn unproved_keys<'a>(&'a self, keys: &'a [StoredKey]) -> Vec<&'a KeyRecord> {
        let last = self.devices.iter().rfind(|device| device.standing != TrustLevel::Rejected);
        let Some(device) = last.filter(|device| device.standing != TrustLevel::Accepted) else {
            return Vec::new();
        };
        let proved = || keys.iter().filter(|state| device.proved.contains(&state.key.id));
        let is_explained = |key: &KeyRecord| {
            if self.withheld.contains(&key.id) {
                let mut holders = self.devices.iter().filter(|other| other.proved.contains(&key.id));
                return holders.all(|other| other.standing == TrustLevel::Rejected);
            }
            // The key belongs to another computer with this name, or to a drive of the previous installation that has
            // stayed locked.
            if device.standing != TrustLevel::Unproved
                && self.devices.iter().any(|other| other.proved.contains(&key.id))
            {
                return true;
            }
            // Imports also bring the earlier keys of a volume, which the device no longer has.
            device.standing == TrustLevel::Proved && proved().any(|sent| sent.key.volume.is_same(&key.volume))
        };
        let current = self.current_keys(keys).map(|state| &state.key);
        current.filter(|key| !device.proved.contains(&key.id) && !is_explained(key)).collect()
    }
}
