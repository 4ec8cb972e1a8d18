//! What the cluster concludes about a device from the keys that it sends.
//!
//! A device that sends an escrowed secret *proves* the key, and shows that it has the drive. The exception is a secret
//! that has been revealed, because whoever saw it can send it from any computer.

use strongroom_values::ids::{DeviceId, KeyId, Role, Timestamp, VolumeId};
use strongroom_values::key_state::KeyState;

use super::{KnownDevice, TrustLevel, remember_key};
use crate::computers::access::Access;
use crate::computers::{key_of, recent_keys_of};
use crate::keys::{KeyRecord, StoredKey, is_data_drive};
use crate::state::{Rows, StateError};

impl Access {
    /// Records that `device` has escrowed a new key.
    pub(crate) fn note_new_key(
        &mut self,
        rows: &dyn Rows,
        device: Option<DeviceId>,
        key: &KeyRecord,
    ) -> Result<(), StateError> {
        self.request_volume_check();
        let Some(id) = device else {
            self.doubt_sole_devices(|_| key.kind.opens_volume());
            return Ok(());
        };
        self.note_proof(id, key.id, false);
        let is_only_fleet = self.is_fleet(id) && !self.has_agent(rows)?;
        if !is_only_fleet && !self.is_authoritative(device) {
            self.withhold(&[key.id]);
        }
        Ok(())
    }

    /// Whether an authoritative agent has escrowed a current key of the computer.
    fn has_agent(&self, rows: &dyn Rows) -> Result<bool, StateError> {
        let keys = recent_keys_of(rows, &self.machine)?;
        let mut current = self.current_keys(&keys).map(|stored| &stored.key);
        Ok(current.any(|key| key.escrowed_by.role == Role::Agent && !self.withheld.contains(&key.id)))
    }

    /// Records that `device` has sent the secret of `key`, one of the escrowed `keys`, for its drive `volume`. This can
    /// verify the device, make it the successor of the key's earlier senders, and demote sole devices that lack the
    /// key.
    pub(crate) fn note_resent_key(
        &mut self,
        rows: &dyn Rows,
        (device, volume): (Option<DeviceId>, &VolumeId),
        key: &KeyRecord,
        keys: &[StoredKey],
    ) -> Result<(), StateError> {
        let copies = Vec::from_iter(keys.iter().filter(|stored| stored.key.fingerprint == key.fingerprint));
        let others = Vec::from_iter(
            self.senders(key.id).filter_map(|sender| sender.device).filter(|id| Some(*id) != device),
        );
        let is_evidence = self.is_evidence(rows, device, key, keys)?;
        if self.is_trusted(device) && others.is_empty() {
            self.withheld.retain(|withheld| copies.iter().all(|copy| copy.key.id != *withheld));
        }
        // If an importer has the key too, that verifies the devices that have sent it.
        let (mut vouched, mut standing) = (others.clone(), TrustLevel::Proved);
        if let Some(id) = device {
            let is_revealed = key.state == KeyState::Disclosed
                || copies.iter().any(|copy| copy.history.disclosed_at.is_some());
            for copy in copies.iter().map(|copy| copy.key.id).chain([key.id]) {
                self.note_proof(id, copy, is_revealed);
            }
            // Anybody who has seen a secret can send it without having the drive. There are two honest cases, though: a
            // key is revealed before the computer's first agent calls, or to unlock a data drive after a reinstallation.
            let is_first_agent = is_revealed
                && is_evidence
                && others.is_empty()
                && self.is_only_imported(key)
                && !self.has_other_device(id)
                && !self.has_agent(rows)?;
            if is_first_agent && self.trust_level(device) == TrustLevel::Unproved {
                self.promote_device(id, TrustLevel::Alone);
            }
            if !is_revealed || self.is_authoritative(device) || is_data_drive(&key.volume) {
                let is_system = is_evidence && !is_data_drive(volume);
                self.take_over(id, &others, is_system, key_of(rows, key.id)?.age());
            }
            if is_revealed {
                return Ok(());
            }
            // If another device escrowed the secret, this device earns no more trust than the other senders have.
            let is_from_device = others
                .iter()
                .filter_map(|other| self.device(*other))
                .any(|other| other.identity == key.escrowed_by);
            if is_from_device && !others.iter().any(|other| self.is_authoritative(Some(*other))) {
                return Ok(());
            }
            if is_from_device && !others.iter().any(|other| self.is_vouched_for(Some(*other))) {
                standing = TrustLevel::Alone;
            }
            vouched.retain(|_| self.is_trusted(device));
            vouched.push(id);
        }
        vouched.retain(|id| {
            Some(*id) == device || !copies.iter().any(|copy| self.sent_after_reveal(Some(*id), copy.key.id))
        });
        for id in vouched.into_iter().filter(|_| is_evidence) {
            if self.trust_level(Some(id)).can_be_promoted() {
                self.promote_device(id, if self.is_trusted(device) { TrustLevel::Proved } else { standing });
            }
        }
        self.doubt_sole_devices(|other| is_evidence && !other.proved.contains(&key.id));
        Ok(())
    }

    /// Records that the device `id` has proved `key`, and whether the secret had been revealed before.
    pub fn note_proof(&mut self, id: DeviceId, key: KeyId, is_revealed: bool) {
        if is_revealed && !self.has_proved(Some(id), key) {
            remember_key(&mut self.installation_mut(Some(id)).learnt, key);
        }
        self.devices
            .iter_mut()
            .filter(|device| device.id == id)
            .for_each(|device| remember_key(&mut device.proved, key));
    }

    /// Records that the device `id` has a drive whose key, created at `made_at`, the `others` have sent before. It
    /// becomes the successor of those that have been silent since it came. If the drive is its system drive, it is the
    /// same installation as theirs, and not a later one.
    pub(super) fn take_over(
        &mut self,
        id: DeviceId,
        others: &[DeviceId],
        is_system: bool,
        made_at: Timestamp,
    ) {
        let Some(installation) = self.installation(Some(id)).cloned() else { return };
        let mut began_at = installation.began_at;
        for other in others {
            let Some(earlier) = self.installation(Some(*other)) else { continue };
            began_at = began_at.min(earlier.began_at);
            if self.is_silent_since(earlier, &installation) && !self.has_successor(earlier, Some(id)) {
                self.installation_mut(Some(*other)).successor = Some(id);
            }
        }
        // An import may bring the new key of a reinstalled computer before its agent calls. So an imported key shows
        // the first installation only if no other authoritative device is older than the key.
        let is_older = |other: &KnownDevice| {
            other.id != id && other.first_seen < made_at && self.is_authoritative(Some(other.id))
        };
        if others.is_empty() && !self.devices.iter().any(is_older) {
            began_at = None;
        }
        if is_system {
            self.installation_mut(Some(id)).began_at = began_at;
        }
    }

    /// Whether sending the secret of `key`, one of the escrowed `keys`, shows that `device` has the computer's disk.
    pub(crate) fn is_evidence(
        &self,
        rows: &dyn Rows,
        device: Option<DeviceId>,
        key: &KeyRecord,
        keys: &[StoredKey],
    ) -> Result<bool, StateError> {
        let is_trusted = self.is_trusted(device);
        let mut copies = keys.iter().filter(|stored| stored.key.fingerprint == key.fingerprint);
        // Only a current key that is not withheld is evidence: a former user may know an old secret, and a stranger
        // knows a secret that they made up.
        let mut is_evidence = self.current_keys(keys).any(|stored| stored.key.fingerprint == key.fingerprint)
            && (is_trusted || copies.all(|copy| !self.withheld.contains(&copy.key.id)));
        let made = key_of(rows, key.id)?.age();
        // Nor is the key evidence if its volume has a newer key that the device has not proved.
        for other in self.current_keys(keys).filter(|other| other.key.volume.is_same(&key.volume)) {
            let is_proved = self.has_proved(device, other.key.id) || other.key.fingerprint == key.fingerprint;
            let is_rival = !is_trusted && !is_proved && !self.withheld.contains(&other.key.id);
            is_evidence &= !is_rival || other.age() <= made;
        }
        Ok(is_evidence)
    }
}
