//! What a computer records about each of its keys: whether the key is proved, withheld, confirmed, shared, closed or
//! reused. [`Access`] explains these marks. They follow a key that gets a new ID or moves to another computer.

use std::collections::BTreeSet;

use strongroom_values::ids::{DeviceId, KeyId, RequestId, Role, Timestamp};

use crate::callers::reason::EndCause;
use crate::computers::access::Access;
use crate::computers::devices::{WITHHELD_MAX, remember_key};
use crate::computers::recent_keys_of;
use crate::keys::{KEYS_PER_MACHINE_MAX, KeyRecord};
use crate::state::{Rows, StateError};

/// Most replaced keys that are remembered as being in use again. The oldest is forgotten first.
const USED_AGAIN_MAX: usize = 64;

impl Access {
    /// Reopens `key`, because an authoritative device still has it.
    pub(crate) fn reopen(&mut self, key: KeyId) {
        self.closed_keys.retain(|closed| *closed != key);
    }

    /// Closes a key that has left the computer, which ends its ties.
    pub(crate) fn close(&mut self, key: KeyId, now: Timestamp) {
        self.reopen(key);
        self.closed_keys.push(key);
        self.assignments.end_key(key, (now, EndCause::NewVolume), None, |_| true);
    }

    /// If more than [`KEYS_PER_MACHINE_MAX`] keys are closed, forgets those that have moved to another computer or are
    /// archived.
    pub(crate) fn bound_closed_keys(&mut self, rows: &dyn Rows) -> Result<(), StateError> {
        if self.closed_keys.len() > KEYS_PER_MACHINE_MAX {
            let mut listed =
                BTreeSet::from_iter(recent_keys_of(rows, &self.machine)?.iter().map(|stored| stored.key.id));
            self.closed_keys.retain(|closed| listed.remove(closed));
        }
        Ok(())
    }

    /// Stops withholding the keys that the device `id` has proved. The device must be authoritative.
    pub(crate) fn release_keys_of(&mut self, id: Option<DeviceId>) {
        if let Some(device) = self.devices.iter().find(|device| Some(device.id) == id) {
            self.withheld.retain(|key| !device.proved.contains(key));
        }
    }

    /// Marks `keys` as not known to be this computer's.
    pub(crate) fn withhold(&mut self, keys: &[KeyId]) {
        self.withheld.retain(|key| !keys.contains(key));
        self.withheld.extend(keys);
        self.withheld.drain(..self.withheld.len().saturating_sub(WITHHELD_MAX));
    }

    /// Stops withholding `key` if it [has no sender](Self::is_withheld_without_sender). Returns whether it was
    /// released.
    pub(crate) fn release_if_without_sender(&mut self, key: KeyId) -> bool {
        let is_withheld_without_sender = self.is_withheld_without_sender(key);
        self.withheld.retain(|withheld| !is_withheld_without_sender || *withheld != key);
        is_withheld_without_sender
    }

    /// Marks an imported `key` as confirmed, if the `device` that has sent its secret is authoritative.
    pub(crate) fn confirm(&mut self, device: Option<DeviceId>, key: &KeyRecord) {
        if self.is_authoritative(device) && key.escrowed_by.role == Role::Importer {
            remember_key(&mut self.confirmed, key.id);
        }
    }

    /// Records that a device uses `key`, although another key had replaced it.
    pub(crate) fn note_reuse(&mut self, key: KeyId, now: Timestamp) {
        self.used_again.retain(|(old, _)| *old != key);
        self.used_again.push((key, now));
        self.used_again.drain(..self.used_again.len().saturating_sub(USED_AGAIN_MAX));
    }

    /// Moves the marks of a key from its `old` ID to its `new` one.
    pub(crate) fn rename_key(&mut self, old: KeyId, new: KeyId) {
        let proofs = self.devices.iter_mut().map(|device| &mut device.proved);
        let listed = proofs.chain([&mut self.withheld, &mut self.confirmed, &mut self.shared]).flatten();
        let closed = self.closed_keys.iter_mut().chain(self.object_keys.iter_mut().map(|pair| &mut pair.key));
        self.assignments.rename_key(old, new);
        let used = self.used_again.iter_mut().map(|(key, _)| key);
        let learnt = self.installations.iter_mut().flat_map(|installation| &mut installation.learnt);
        let locked = self.locked.iter_mut().map(|locked| &mut locked.key_id);
        listed
            .chain(closed)
            .chain(used)
            .chain(learnt)
            .chain(locked)
            .filter(|key| **key == old)
            .for_each(|key| *key = new);
    }

    /// Ends the ties and forgets the proofs of a key that moves to another computer, because its ID may come back with a different
    /// secret. The key stays withheld or closed, in case the move is undone.
    pub(crate) fn note_key_gone(&mut self, key: KeyId, (now, import): (Timestamp, Option<RequestId>)) {
        self.assignments.end_key(key, (now, EndCause::NewVolume), import, |_| true);
        self.object_keys.retain(|pair| pair.key != key);
        let proofs = self.devices.iter_mut().map(|device| &mut device.proved);
        proofs
            .chain([&mut self.confirmed, &mut self.shared])
            .for_each(|keys| keys.retain(|marked| *marked != key));
    }

    /// Withholds or closes `key` if it is withheld or closed in `other`, another record of the same computer. This is
    /// needed because a merge moves the keys first, and the rest of `other` only at the end.
    pub(crate) fn copy_restrictions(&mut self, other: &Self, key: KeyId) {
        if other.withheld.contains(&key) {
            self.withhold(&[key]);
        }
        if other.closed_keys.contains(&key) {
            self.closed_keys.push(key);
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
