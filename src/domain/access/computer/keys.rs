//! TODO

use std::collections::BTreeSet;

use super::Computer;
use crate::access::records::devices::TrustLevel;
use crate::access::records::drives::is_in_use;
use crate::access::records::machine_access::MachineAccess;
use crate::access::records::usage::Installation;
use crate::keys::rotation::MachineKeyState;
use crate::keys::{KeyRecord, KeyState};
use crate::mutation::Mutation;
use crate::values::ids::{DeviceId, KeyId, Role, Timestamp};
use crate::values::tally::DAY_MS;

/// Two replaced keys that are in use within this time are on clones of one disk. A single one may be on a restored image.
const CLONE_DAYS: u64 = 30;

impl Computer {
    /// The installations that have sent the secret of `key`, and are not rejected.
    pub(crate) fn senders(&self, key: KeyId) -> impl Iterator<Item = &Installation> {
        let all = self.usage.installations.iter();
        all.filter(move |own| self.has_proved(own.device, key) && !self.is_rejected(own.device))
    }

    /// Since when the machine has the disk that `key` opens; 0 unless a later installation has sent it. An importer's report can
    /// claim a new disk, and an officer can reject a device, so neither counts.
    pub(crate) fn disk_since(&self, key: &KeyRecord) -> Timestamp {
        let senders = self.usage.installations.iter().filter(|own| self.has_proved(own.device, key.id));
        senders.map(|sender| sender.began_at.unwrap_or_default()).min().unwrap_or_default()
    }

    /// Whether a person had seen the secret of `key` before `device` sent it.
    pub(crate) fn has_learnt(&self, device: Option<DeviceId>, key: KeyId) -> bool {
        self.usage.of(device).is_some_and(|own| own.learnt.contains(&key))
    }

    /// Whether `device` may confirm or retire `key`. Not even a trusted one ends the key of another computer of its name.
    pub fn may_confirm_or_retire(&self, device: Option<DeviceId>, key: KeyId) -> bool {
        let is_another = |other: &Installation| other.device != device && self.is_in_use(other.device);
        let is_anothers = || self.senders(key).any(is_another);
        if self.has_proved(device, key) {
            return self.is_authoritative(device)
                || !self.has_learnt(device, key)
                || self.senders(key).all(|other| !is_another(other) || self.has_successor(other, device));
        }
        self.is_trusted(device) && (device.is_none() || !is_anothers())
    }

    /// Whether a secret from `device` wins against an imported secret with the same id. A computer certificate is not enough.
    pub(crate) fn outranks_imports(&self, device: Option<DeviceId>, keys: &[MachineKeyState]) -> bool {
        let has_certificate = self.usage.of(device).is_some_and(|own| own.has_certificate);
        if has_certificate && !self.is_trusted(device) {
            return self.has_proved_import(device, keys);
        }
        self.released.outranks_imports(device, keys)
    }

    /// Whether only a salvage has said that `key` is of this machine. It does not know which import had guessed so.
    pub(crate) fn is_only_salvaged(&self, key: KeyId) -> bool {
        !self.is_level_12
            && self.is_withheld_without_sender(key)
            && !self.usage.renames.unreviewed.contains(&key)
    }
}

impl MachineAccess {
    /// Those of `keys` that should open a volume of the machine now.
    pub fn current_keys<'k>(&self, keys: &'k [MachineKeyState]) -> impl Iterator<Item = &'k MachineKeyState> {
        let closed =
            if Mutation::GiveKeysOfOldDisks.is_active() { BTreeSet::new() } else { self.closed_ids() };
        keys.iter().filter(move |known| is_in_use(&known.key) && !closed.contains(&known.key.id))
    }

    pub(crate) fn closed_ids(&self) -> BTreeSet<KeyId> {
        self.closed_keys.iter().map(|closed| closed.key_id).collect()
    }

    /// When `key` was closed, if only imports show that it has left.
    pub(crate) fn closed_by_import_at(&self, key: KeyId) -> Option<Timestamp> {
        self.closed_keys
            .iter()
            .find(|closed| closed.key_id == key && closed.by_import)
            .map(|closed| closed.at)
    }

    pub(crate) fn closed_at(&self, key: KeyId) -> Option<Timestamp> {
        let closed = self.closed_keys.iter().find(|closed| closed.key_id == key);
        closed.map(|closed| closed.at).filter(|_| !Mutation::GiveKeysOfOldDisks.is_active())
    }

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
    fn has_proved_import(&self, device: Option<DeviceId>, keys: &[MachineKeyState]) -> bool {
        let is_proof = |key: &KeyRecord| {
            key.escrowed_by.role == Role::Importer
                && key.state == KeyState::Active
                && self.has_proved(device, key.id)
        };
        !self.is_rejected(device) && keys.iter().any(|known| is_proof(&known.key))
    }

    /// The replaced keys that a device has used again recently.
    pub fn used_again(&self, at: Timestamp) -> impl Iterator<Item = KeyId> {
        let is_recent = move |heard: Timestamp| at < counts_as_clone_until(heard);
        self.used_again.iter().filter(move |(_, heard)| is_recent(*heard)).map(|(key, _)| *key)
    }
}

/// When the clone finding ends for a replaced key that a device last used at the time `heard`.
pub(crate) fn counts_as_clone_until(heard: Timestamp) -> Timestamp {
    Timestamp(heard.0.saturating_add(CLONE_DAYS * DAY_MS))
}
