//! Which keys of a computer are current, which devices have sent them, and who may confirm, retire or overrule one.

pub(crate) mod batch;
mod drives;
pub mod in_use;
mod marks;
pub mod owed;
pub mod secrets;
pub(crate) mod shared;
pub mod stored;

use std::collections::BTreeSet;

use strongroom_values::ids::{DeviceId, KeyId, Role, Timestamp};
use strongroom_values::key_state::KeyState;
use strongroom_values::tally::DAY_MS;

use super::Access;
use super::devices::TrustLevel;
use super::devices::installations::Installation;
use crate::keys::{KeyRecord, StoredKey, is_in_use};

/// If two replaced keys are both in use within this many days, they are on clones of one disk. A single one may be on a
/// restored image.
const CLONE_DAYS: u64 = 30;

/// Why the newest key of a drive may not be that of the computer's present user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Doubt {
    /// It is salvaged, and may be another computer's until it is accepted.
    Withheld,
    /// The agent has shown that the computer no longer has it.
    Closed,
    /// The drive is locked, so it may be a former user's.
    Locked,
}

impl Access {
    /// Why neither an import nor an assignment by name may tie `key`.
    pub(crate) fn doubt_about(&self, key: KeyId) -> Option<Doubt> {
        if self.is_withheld_without_sender(key) {
            Some(Doubt::Withheld)
        } else if self.closed_keys.contains(&key) {
            Some(Doubt::Closed)
        } else {
            self.locked(key).map(|_| Doubt::Locked)
        }
    }

    /// The installations that have sent the secret of `key`, and are not rejected.
    pub fn senders(&self, key: KeyId) -> impl Iterator<Item = &Installation> {
        let installations = self.installations.iter();
        installations.filter(move |installation| {
            self.has_proved(installation.device, key) && !self.is_rejected(installation.device)
        })
    }

    /// Since when the computer has had the disk that `key` opens; 0 unless only later installations have sent the key.
    /// Approval rules depend on this time, so it ignores what one person can cause: an importer's report of a new disk,
    /// and an officer's rejection of a device.
    pub(crate) fn disk_since(&self, key: &KeyRecord) -> Timestamp {
        let senders =
            self.installations.iter().filter(|installation| self.has_proved(installation.device, key.id));
        senders.map(|sender| sender.began_at.unwrap_or_default()).min().unwrap_or_default()
    }

    /// Whether a person had seen the secret of `key` before `device` sent it.
    pub(crate) fn sent_after_reveal(&self, device: Option<DeviceId>, key: KeyId) -> bool {
        self.installation(device).is_some_and(|installation| installation.learnt.contains(&key))
    }

    /// Whether `device` may confirm or retire `key`. Not even a trusted device may retire the key of another computer
    /// with the same name.
    pub fn may_confirm_or_retire(&self, device: Option<DeviceId>, key: KeyId) -> bool {
        let is_another = |other: &Installation| other.device != device && self.is_in_use(other.device);
        let is_sent_by_another = || self.senders(key).any(is_another);
        if self.has_proved(device, key) {
            // An unverified device may have got a revealed secret from a person. Then it must not retire the key of
            // another device that is still in use, unless it is that device's successor.
            return self.is_authoritative(device)
                || !self.sent_after_reveal(device, key)
                || self.senders(key).all(|other| !is_another(other) || self.has_successor(other, device));
        }
        self.is_trusted(device) && (device.is_none() || !is_sent_by_another())
    }

    /// Whether `key` stays withheld after a salvage until an import sends it again.
    pub fn awaits_import(&self, key: &KeyRecord) -> bool {
        self.is_withheld_without_sender(key.id) && !self.waits_for_device(key)
    }

    /// Whether a secret from `device` wins against an imported secret with the same key ID. A computer certificate
    /// alone is not enough.
    ///
    /// An accepted or verified device wins. But if the newest of the computer's `keys` was imported with a wrong
    /// secret, no device can become verified. So it is enough to have proved any imported key that is active, and
    /// therefore was never revealed.
    pub(crate) fn outranks_imports(&self, device: Option<DeviceId>, keys: &[StoredKey]) -> bool {
        let has_certificate =
            self.installation(device).is_some_and(|installation| installation.has_certificate);
        self.is_trusted(device)
            || (self.trust_level(device) == TrustLevel::Proved && !has_certificate)
            || self.has_proved_import(device, keys)
    }

    /// Those of `keys` that should open a volume of the computer now.
    pub fn current_keys<'k>(&self, keys: &'k [StoredKey]) -> impl Iterator<Item = &'k StoredKey> {
        let closed = BTreeSet::from_iter(self.closed_keys.iter().copied());
        keys.iter().filter(move |state| is_in_use(&state.key) && !closed.contains(&state.key.id))
    }

    /// Whether an importer stored `key`, and no authoritative device has sent its secret since.
    pub fn is_only_imported(&self, key: &KeyRecord) -> bool {
        key.escrowed_by.role == Role::Importer && !self.confirmed.contains(&key.id)
    }

    /// Whether an import may move or withdraw `key`: it was imported, and no device has sent its secret. Unverified
    /// devices count here; rejected ones do not.
    pub fn rests_on_imports(&self, key: &KeyRecord) -> bool {
        let mut devices = self.devices.iter().filter(|device| device.standing != TrustLevel::Rejected);
        self.is_only_imported(key) && !devices.any(|device| device.proved.contains(&key.id))
    }

    /// Whether `device` has sent an imported secret that was never revealed.
    fn has_proved_import(&self, device: Option<DeviceId>, keys: &[StoredKey]) -> bool {
        let is_proof = |key: &KeyRecord| {
            key.escrowed_by.role == Role::Importer
                && key.state == KeyState::Active
                && self.has_proved(device, key.id)
        };
        !self.is_rejected(device) && keys.iter().any(|state| is_proof(&state.key))
    }

    /// The replaced keys that a device has used again recently.
    pub fn used_again(&self, at: Timestamp) -> impl Iterator<Item = KeyId> {
        let is_recent = move |used_at: Timestamp| at < counts_as_clone_until(used_at);
        self.used_again.iter().filter(move |(_, used_at)| is_recent(*used_at)).map(|(key, _)| *key)
    }
}

/// When the clone finding expires for a replaced key that a device last used at `used_at`.
pub(crate) fn counts_as_clone_until(used_at: Timestamp) -> Timestamp {
    Timestamp(used_at.0.saturating_add(CLONE_DAYS * DAY_MS))
}
