//! Compares the drives in a device's report with the escrowed keys, to find out which drives are locked and which keys
//! have left the computer.

use strongroom_values::ids::{DeviceId, KeyId, Role, Timestamp};
use strongroom_values::key_state::KeyState;
use strongroom_values::secrets::SecretKind;
use strongroom_values::words::{Conversion, Protection, VolumeKind};

use super::TrustLevel;
use super::enrolled::DeviceRecord;
use super::installations::LockedKey;
use super::system_volume::{SystemVolume, system_volume_of};
use crate::computers::access::Access;
use crate::computers::reported::{MachineReport, VolumeReport};
use crate::computers::{key_of, keys_of};
use crate::keys::sources::KeySources;
use crate::keys::{KeyRecord, StoredKey, is_data_drive, is_in_use};
use crate::state::{Rows, StateError};

/// Keys that the real computer no longer has. The caller retires them, so that they need no rotation.
#[derive(Debug)]
pub(crate) struct ObsoleteKeys {
    pub keys: Vec<KeyId>,
    /// The newest key of the computer's system drive, which is recorded as their replacement.
    pub successor: KeyId,
}

/// Whether a reported drive is locked. A locked drive shows its protectors, but not its protection or encryption state.
pub(crate) fn is_locked(volume: &VolumeReport) -> bool {
    volume.kind != VolumeKind::Os
        && (volume.protection, volume.conversion) == (Protection::Unknown, Conversion::Unknown)
}

/// The reported volume that `key` is on.
pub(crate) fn volume_of<'r>(report: &'r MachineReport, key: &KeyRecord) -> Option<&'r VolumeReport> {
    let is_named = |volume: &&VolumeReport| {
        // No device lists a key under an ID that the cluster derived, so such a key is matched by its volume's name.
        (volume.recovery_keys.is_none() || key.id.is_derived()) && volume.volume.is_same(&key.volume)
    };
    report.volumes.iter().find(|volume| volume.lists(key.id)).or_else(|| report.volumes.iter().find(is_named))
}

impl Access {
    /// Compares the drives in the `report` of `device` with the escrowed keys. `at` is the time of the report. Returns
    /// the keys to retire, if any.
    pub(crate) fn note_drives(
        &mut self,
        rows: &dyn Rows,
        device: Option<DeviceId>,
        (report, at): (&MachineReport, Timestamp),
        now: Timestamp,
    ) -> Result<Option<ObsoleteKeys>, StateError> {
        let needs_keys = device.is_some() || !self.locked.is_empty() || report.volumes.iter().any(is_locked);
        let keys = if needs_keys { keys_of(rows, &self.machine)? } else { Vec::new() };
        let Some(id) = device else {
            self.note_locks(device, report, &keys, now);
            // A manually issued certificate may survive a reinstallation, so only the keys can show that one happened.
            self.check_volume(rows, (report, at), now)?;
            return Ok(None);
        };
        if self.is_rejected(device) {
            return Ok(None);
        }
        self.prove_listed_keys(rows, id, report, &keys)?;
        self.note_locks(device, report, &keys, now);
        let salvaged = self.salvaged_keys_of(rows, id, &keys)?;
        if self.trust_level(device) == TrustLevel::Unproved {
            // A device with a computer certificate is unverified only if it dates from before feature level 13.
            if self.installation(device).is_some_and(|installation| installation.has_certificate) {
                self.promote_device(id, TrustLevel::Proved);
            } else if self.is_only_claimant(id, &keys, &salvaged) {
                self.promote_device(id, TrustLevel::Alone);
            }
        }
        if !self.is_authoritative(device) {
            return Ok(None);
        }
        self.release_keys_of(device);
        let mut to_retire = Vec::new();
        for key in keys.iter().map(|stored| &stored.key).filter(|key| is_in_use(key)) {
            let is_proved = self.has_proved(device, key.id);
            match volume_of(report, key) {
                Some(volume) if is_proved && !is_locked(volume) => self.reopen(key.id),
                // The key must be older than the report, or the device may have escrowed it after making the report.
                None if key_of(rows, key.id)?.age() < at && self.has_left(device, report, key, &salvaged) => {
                    self.close(key.id, now);
                    to_retire
                        .extend((!is_proved || self.sent_after_reveal(device, key.id)).then_some(key.id));
                }
                _ => {}
            }
        }
        let Some(system) = system_volume_of(report) else { return Ok(None) };
        let system_keys =
            keys.iter().map(|stored| &stored.key).filter(|key| volume_of(report, key) == Some(system));
        let proved = system_keys
            .clone()
            .filter(|key| key.state == KeyState::Active && self.has_proved(device, key.id));
        let successor = proved.max_by_key(|key| key.position).map(|key| key.id);
        let listed = system.recovery_keys.clone().unwrap_or_else(|| system_keys.map(|key| key.id).collect());
        self.system_volume =
            Some(SystemVolume { volume: system.volume.clone(), keys: listed, is_checked: true });
        let successor = successor.filter(|_| !to_retire.is_empty());
        Ok(successor.map(|successor| ObsoleteKeys { keys: to_retire, successor }))
    }

    /// Credits a trusted device with the keys that it lists for its unlocked drives, as if it had sent their secrets.
    /// This does not apply to a key that another device in use has sent.
    fn prove_listed_keys(
        &mut self,
        rows: &dyn Rows,
        id: DeviceId,
        report: &MachineReport,
        keys: &[StoredKey],
    ) -> Result<(), StateError> {
        let device = Some(id);
        for key in keys.iter().map(|stored| &stored.key) {
            let open = report.volumes.iter().find(|volume| volume.lists(key.id) && !is_locked(volume));
            let Some(volume) = open.filter(|_| self.is_trusted(device) && !self.has_proved(device, key.id))
            else {
                continue;
            };
            let others = Vec::from_iter(self.senders(key.id).filter_map(|other| other.device));
            // The device may have sent a different secret under this ID.
            let has_rival =
                KeySources::read(rows, key.id)?.rivals.iter().any(|rival| self.has_proved(device, *rival));
            if has_rival || others.iter().any(|other| self.is_in_use(Some(*other))) {
                continue;
            }
            self.note_proof(id, key.id, false);
            // A stranger may have escrowed a made-up secret under this ID. If the stranger's device became this one's
            // predecessor, its users would get the drive's next keys.
            if others.iter().all(|other| self.is_vouched_for(Some(*other))) {
                self.take_over(id, &others, volume.kind == VolumeKind::Os, key_of(rows, key.id)?.age());
            }
        }
        Ok(())
    }

    /// Updates the list of keys whose drives are locked.
    fn note_locks(
        &mut self,
        device: Option<DeviceId>,
        report: &MachineReport,
        keys: &[StoredKey],
        now: Timestamp,
    ) {
        let mut locked = Vec::new();
        for key in keys.iter().map(|stored| &stored.key) {
            let before = self.locked(key.id).cloned();
            // A stranger must not be able to mark the system drive as locked by listing its key ID.
            let may_lock = self.is_authoritative(device) || is_data_drive(&key.volume);
            locked.extend(match volume_of(report, key) {
                Some(volume) if is_locked(volume) && may_lock => before.or_else(|| {
                    Some(LockedKey { key_id: key.id, volume: volume.volume.clone(), since: now })
                }),
                Some(_) if self.may_confirm_or_retire(device, key.id) => None,
                _ => before,
            });
        }
        self.locked = locked;
    }

    /// The salvaged keys that the device `id` may have escrowed: they have its identity, and it had enrolled by then.
    fn salvaged_keys_of(
        &self,
        rows: &dyn Rows,
        id: DeviceId,
        keys: &[StoredKey],
    ) -> Result<Vec<KeyId>, StateError> {
        let mut salvaged = Vec::new();
        let Some(device) = self.device(id) else { return Ok(salvaged) };
        for key in keys.iter().map(|stored| &stored.key).filter(|key| key.escrowed_by == device.identity) {
            if self.is_withheld_without_sender(key.id) {
                let enrolled = DeviceRecord::of(rows, &device.identity, id)?.map(|record| record.enrolled_at);
                salvaged.extend((enrolled.unwrap_or(device.first_seen) <= key.escrowed_at).then_some(key.id));
            }
        }
        Ok(salvaged)
    }

    /// Whether the device `id` can become the sole device: no other device is in use, every key in use is its own, and
    /// it has sent no secret that had been revealed.
    fn is_only_claimant(&self, id: DeviceId, keys: &[StoredKey], salvaged: &[KeyId]) -> bool {
        let mut in_use = keys.iter().map(|stored| &stored.key).filter(|key| is_in_use(key));
        let learnt = self.installation(Some(id)).map_or(&[][..], |installation| &installation.learnt);
        !self.has_other_device(id)
            && learnt.is_empty()
            && in_use.all(|key| self.has_proved(Some(id), key.id) || salvaged.contains(&key.id))
    }

    /// Whether `key`, which is missing from the `report` of an authoritative `device`, has left the computer.
    fn has_left(
        &self,
        device: Option<DeviceId>,
        report: &MachineReport,
        key: &KeyRecord,
        salvaged: &[KeyId],
    ) -> bool {
        let is_complete = report.volumes.iter().all(|volume| volume.recovery_keys.is_some());
        let is_present = report.volumes.iter().any(|volume| volume.volume.is_same(&key.volume));
        // BitLocker lists every password of a drive. The agent on Linux lists only its own keys.
        let would_be_listed = key.kind == SecretKind::BitlockerPassword && !key.id.is_derived();
        let mut senders = self.senders(key.id).peekable();
        match senders.peek() {
            _ if key.volume.is_removable() || system_volume_of(report).is_none() => false,
            _ if self.has_proved(device, key.id) => true,
            // The locked drive may be in another computer with the same name.
            _ if self.locked(key.id).is_some() && device.is_some_and(|id| self.has_other_device(id)) => false,
            // The agent has replaced a salvaged key, because it could not prove that key.
            None if salvaged.contains(&key.id) => is_present,
            None if key.escrowed_by.role == Role::Agent && !would_be_listed => {
                self.is_vouched_for(device) && !is_present
            }
            None => {
                // A sole device may be unable to verify itself, because the only key that it could send was revealed.
                let sent_revealed_key =
                    self.installation(device).is_some_and(|installation| !installation.learnt.is_empty());
                (self.is_vouched_for(device) || sent_revealed_key)
                    && would_be_listed
                    && (is_complete || !key.volume.is_of_directory())
            }
            // Other devices have sent the key. It has left only if all of them have been replaced.
            Some(_) => {
                (would_be_listed || !is_present)
                    && senders.all(|other| self.replacement_of(other.device).is_some())
            }
        }
    }
}
