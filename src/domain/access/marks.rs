//! The marks on single keys of a machine: proved, withheld, confirmed, shared, closed and reused. They follow a key to
//! another id or machine.

use super::MachineAccess;
use super::devices::{TrustLevel, remember_key};
use crate::keys::rotation::MachineKeyState;
use crate::keys::{KeyRecord, KeyState};
use crate::values::ids::{DeviceId, KeyId, Role, Timestamp};
use crate::values::tally::DAY_MS;

/// Two replaced keys that are in use within this time are on clones of one disk. A single one may be on a restored image.
const CLONE_DAYS: u64 = 30;
/// Most replaced keys that are remembered as in use; the oldest is forgotten first.
const USED_AGAIN_MAX: usize = 64;

/// When the clone finding ends for a replaced key that a device last used at the time `heard`.
pub(crate) fn counts_as_clone_until(heard: Timestamp) -> Timestamp {
    Timestamp(heard.0.saturating_add(CLONE_DAYS * DAY_MS))
}

impl MachineAccess {
    /// Whether an importer stored `key`, and no authoritative device has sent its secret since.
    pub fn is_only_imported(&self, key: &KeyRecord) -> bool {
        key.escrowed_by.role == Role::Importer && !self.confirmed.contains(&key.id)
    }

    /// Whether an import may move or withdraw `key`: it was imported, and no device has sent its secret. Unproved
    /// devices count here; rejected ones do not.
    pub fn rests_on_imports(&self, key: &KeyRecord) -> bool {
        let mut devices = self.devices.iter().filter(|device| device.standing != TrustLevel::Rejected);
        self.is_only_imported(key) && !devices.any(|device| device.proved.contains(&key.id))
    }

    /// Whether a secret from `device` wins against an imported secret with the same id.
    ///
    /// An accepted or proved device wins. But if the newest of the machine's `keys` is the wrong one, no device can
    /// reach that level. So it is enough to have proved any imported key that is active, and therefore was never
    /// revealed.
    pub(crate) fn outranks_imports(&self, device: Option<DeviceId>, keys: &[MachineKeyState]) -> bool {
        matches!(self.trust_level(device), TrustLevel::Accepted | TrustLevel::Proved)
            || self.has_proved_import(device, keys)
    }

    /// Whether `device` has sent an imported secret that was never revealed.
    pub(super) fn has_proved_import(&self, device: Option<DeviceId>, keys: &[MachineKeyState]) -> bool {
        let is_proof = |key: &KeyRecord| {
            key.escrowed_by.role == Role::Importer
                && key.state == KeyState::Active
                && self.has_proved(device, key.id)
        };
        !self.is_rejected(device) && keys.iter().any(|known| is_proof(&known.key))
    }

    /// Notes that `device` has sent the secret of `key`.
    pub(crate) fn confirm(&mut self, device: Option<DeviceId>, key: &KeyRecord) {
        if self.is_authoritative(device) && key.escrowed_by.role == Role::Importer {
            remember_key(&mut self.confirmed, key.id);
        }
    }

    /// The replaced keys that a device has used again recently.
    pub fn used_again(&self, at: Timestamp) -> impl Iterator<Item = KeyId> {
        let is_recent = move |heard: Timestamp| at < counts_as_clone_until(heard);
        self.used_again.iter().filter(move |(_, heard)| is_recent(*heard)).map(|(key, _)| *key)
    }

    /// Notes that a device uses `key`, although another key has replaced it at some time.
    pub(crate) fn note_reuse(&mut self, key: KeyId, now: Timestamp) {
        self.used_again.retain(|(old, _)| *old != key);
        self.used_again.push((key, now));
        self.used_again.drain(..self.used_again.len().saturating_sub(USED_AGAIN_MAX));
    }

    /// Gives the marks of the key `old` to the id `new`.
    pub(crate) fn rename_key(&mut self, old: KeyId, new: KeyId) {
        let proofs = self.devices.iter_mut().map(|device| &mut device.proved);
        let listed = proofs.chain([&mut self.withheld, &mut self.confirmed, &mut self.shared]).flatten();
        let closed = self.closed_keys.iter_mut().map(|closed| &mut closed.key_id);
        let used = self.used_again.iter_mut().map(|(key, _)| key);
        listed.chain(closed).chain(used).filter(|key| **key == old).for_each(|key| *key = new);
    }

    /// Forgets the proofs of a key that goes to another machine, since its id may come back with another secret. Its
    /// restrictions stay, in case the move is undone.
    pub(crate) fn forget_proofs_of(&mut self, key: KeyId) {
        let proofs = self.devices.iter_mut().map(|device| &mut device.proved);
        proofs.chain([&mut self.confirmed, &mut self.shared]).for_each(|keys| keys.retain(|own| *own != key));
    }

    /// Withholds or closes `key` here if `other` does, which is another record of the same computer. A merge moves the
    /// keys first, and the rest of `other` only at its end.
    pub(crate) fn copy_restrictions(&mut self, other: &Self, key: KeyId) {
        if other.withheld.contains(&key) {
            self.withhold(&[key]);
        }
        if let Some(closed) = other.closed_keys.iter().find(|closed| closed.key_id == key) {
            self.add_closed_key(closed.clone());
        }
    }

    /// Gives `key` the proofs of `copy`, which has the same secret.
    pub(crate) fn copy_proofs(&mut self, copy: &KeyRecord, key: KeyId) {
        for device in self.devices.iter_mut().filter(|device| device.proved.contains(&copy.id)) {
            remember_key(&mut device.proved, key);
        }
        if !self.is_only_imported(copy) && !self.withheld.contains(&copy.id) {
            remember_key(&mut self.confirmed, key);
        }
    }
}
