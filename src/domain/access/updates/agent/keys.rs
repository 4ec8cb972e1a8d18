//! What a key proves about the device that sends it, and which keys a device may confirm or retire.
//!
//! A device that sends a stored secret has that drive, unless a person has seen the secret before.

use crate::access::computer::Computer;
use crate::access::records::devices::{KnownDevice, PROVED_KEYS_MAX, TrustLevel, remember_key};
use crate::access::records::drives::is_data_drive;
use crate::access::records::lookup::made_at;
use crate::access::records::machine_access::MachineAccess;
use crate::keys::rotation::MachineKeyState;
use crate::keys::{KeyRecord, KeyState, lookup};
use crate::mutation::Mutation;
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, StateError};
use crate::values::ids::{DeviceId, KeyId, Role, Timestamp, VolumeId};

impl Computer {
    /// Notes that `device` has stored a new key.
    pub(crate) fn note_new_key<R: Rows>(
        &mut self,
        rows: &R,
        device: Option<DeviceId>,
        key: &KeyRecord,
    ) -> Result<(), StateError> {
        if self.is_level_12 {
            self.released.note_new_key_by_name(device, key);
            return Ok(());
        }
        self.request_volume_check();
        let Some(id) = device else {
            self.doubt_sole_devices(|_| key.kind.opens_volume());
            return Ok(());
        };
        let mut holders = self.earlier_holders_of_drive(rows, id, &key.volume)?;
        holders.push(id);
        // A flood of new keys must not push out those that an earlier holder has sent itself.
        let has_room = |known: &KnownDevice| known.id == id || known.proved.len() < PROVED_KEYS_MAX / 2;
        for known in self.released.devices.iter_mut().filter(|own| holders.contains(&own.id) && has_room(own))
        {
            remember_key(&mut known.proved, key.id);
        }
        // A fleet key names no users, so its keys are of use only to those of imports and officers.
        let is_only_fleet = self.is_fleet(id) && !self.has_agent(rows)?;
        if !is_only_fleet && !self.is_authoritative(device) {
            self.withhold(&[key.id]);
        }
        Ok(())
    }

    /// Whether a believed agent has stored a key of the machine.
    fn has_agent<R: Rows>(&self, rows: &R) -> Result<bool, StateError> {
        let keys = crate::keys::rotation::recent_keys_of(rows, &self.machine)?;
        let mut current = self.current_keys(&keys).map(|known| &known.key);
        Ok(current.any(|key| key.escrowed_by.role == Role::Agent && !self.withheld.contains(&key.id)))
    }

    /// The devices from which `id` has taken over the drive `volume`. Their users get its next keys too.
    fn earlier_holders_of_drive<R: Rows>(
        &self,
        rows: &R,
        id: DeviceId,
        volume: &VolumeId,
    ) -> Result<Vec<DeviceId>, StateError> {
        let mut holders = Vec::new();
        for earlier in self.usage.installations.iter().filter(|own| self.leads_to(own, Some(id))) {
            let Some(known) = earlier.device.and_then(|id| self.device(id)) else { continue };
            // Its system drive may have become a data drive beside the new one.
            if !is_data_drive(volume)
                && Some(earlier.began_at) != self.usage.of(Some(id)).map(|own| own.began_at)
            {
                continue;
            }
            let (mut shared, mut learnt) = (Vec::new(), Vec::new());
            for key in known.proved.iter().filter(|key| self.has_proved(Some(id), **key)) {
                shared.extend(lookup::key(rows, *key)?.filter(|key| key.volume.is_same(volume)));
            }
            // A revealed secret may have come again under another id.
            for key in &earlier.learnt {
                learnt.extend(lookup::key(rows, *key)?.map(|key| key.fingerprint));
            }
            if shared.iter().any(|key| !learnt.contains(&key.fingerprint)) {
                holders.push(known.id);
            }
        }
        Ok(holders)
    }

    /// Notes that `device` has sent the secret of `key`, which is one of the stored `keys`, for its drive `volume`.
    pub(crate) fn note_resent_key<R: Rows>(
        &mut self,
        rows: &R,
        (device, volume): (Option<DeviceId>, &VolumeId),
        key: &KeyRecord,
        keys: &[MachineKeyState],
    ) -> Result<(), StateError> {
        if self.is_level_12 {
            return self.released.note_resent_key_by_name(rows, device, key, keys);
        }
        let copies = Vec::from_iter(keys.iter().filter(|known| known.key.fingerprint == key.fingerprint));
        let others = Vec::from_iter(
            self.senders(key.id).filter_map(|own| own.device).filter(|id| Some(*id) != device),
        );
        let is_evidence = self.is_evidence(rows, device, key, keys)?;
        if self.is_trusted(device) && others.is_empty() {
            self.released.withheld.retain(|withheld| copies.iter().all(|copy| copy.key.id != *withheld));
        }
        // An importer who has the key too vouches for its senders.
        let (mut vouched, mut standing) = (others.clone(), TrustLevel::Proved);
        if let Some(id) = device {
            let is_seen = key.state == KeyState::Disclosed
                || copies.iter().any(|own| own.history.disclosed_at.is_some());
            for copy in copies.iter().map(|copy| copy.key.id).chain([key.id]) {
                self.note_proof(id, copy, is_seen);
            }
            // Whoever has seen a secret can send it, without having the drive.
            let is_hearsay = is_seen && !Mutation::BelieveRevealedKeys.is_active();
            // But so a data drive is opened after a reinstallation, and a key may be revealed before the first agent comes.
            let is_first = is_hearsay
                && is_evidence
                && others.is_empty()
                && self.is_only_imported(key)
                && !self.has_other_device(id)
                && !self.has_agent(rows)?;
            if is_first && self.trust_level(device) == TrustLevel::Unproved {
                self.promote_device(id, TrustLevel::Alone);
            }
            if !is_hearsay || self.is_authoritative(device) || is_data_drive(&key.volume) {
                let is_system = is_evidence && !is_data_drive(volume);
                self.take_over(id, &others, is_system, made_at(rows, key)?);
            }
            if is_hearsay {
                return Ok(());
            }
            // A secret that a device has stored says no more of this one than is known of its other senders.
            let is_of_device = others
                .iter()
                .filter_map(|other| self.device(*other))
                .any(|other| other.identity == key.escrowed_by);
            if is_of_device && !others.iter().any(|other| self.is_authoritative(Some(*other))) {
                return Ok(());
            }
            if is_of_device && !others.iter().any(|other| self.is_vouched_for(Some(*other))) {
                standing = TrustLevel::Alone;
            }
            vouched.retain(|_| self.is_trusted(device));
            vouched.push(id);
        }
        vouched.retain(|id| {
            Some(*id) == device || !copies.iter().any(|copy| self.has_learnt(Some(*id), copy.key.id))
        });
        for id in vouched.into_iter().filter(|_| is_evidence) {
            if self.trust_level(Some(id)).can_be_promoted() {
                self.promote_device(id, if self.is_trusted(device) { TrustLevel::Proved } else { standing });
            }
        }
        self.doubt_sole_devices(|other| is_evidence && !other.proved.contains(&key.id));
        Ok(())
    }

    pub(crate) fn note_proof(&mut self, id: DeviceId, key: KeyId, is_seen: bool) {
        if is_seen && !self.has_proved(Some(id), key) {
            remember_key(&mut self.usage.entry(Some(id)).learnt, key);
        }
        self.released
            .devices
            .iter_mut()
            .filter(|own| own.id == id)
            .for_each(|own| remember_key(&mut own.proved, key));
    }

    /// Notes that `id` has a drive whose key the `others` have sent before. If that is its system drive, it is no later
    /// installation than they are. The key was made at the time `made_at`.
    pub(super) fn take_over(
        &mut self,
        id: DeviceId,
        others: &[DeviceId],
        is_system: bool,
        made_at: Timestamp,
    ) {
        let Some(own) = self.usage.of(Some(id)).cloned() else { return };
        let mut began_at = own.began_at;
        for other in others {
            let Some(earlier) = self.usage.of(Some(*other)) else { continue };
            began_at = began_at.min(earlier.began_at);
            if self.is_silent_since(earlier, &own) && !self.leads_to(earlier, Some(id)) {
                self.usage.entry(Some(*other)).successor = Some(id);
            }
        }
        // An import may bring the key of a reinstalled computer before its agent calls.
        let is_older = |other: &KnownDevice| {
            other.id != id && other.first_seen < made_at && self.is_authoritative(Some(other.id))
        };
        if others.is_empty() && !self.devices.iter().any(is_older) {
            began_at = None;
        }
        if is_system {
            self.usage.entry(Some(id)).began_at = began_at;
        }
    }
}

impl MachineAccess {
    /// Whether the secret of `key`, which is one of the stored `keys`, shows that `device` has the machine's disk.
    pub(crate) fn is_evidence<R: Rows>(
        &self,
        rows: &R,
        device: Option<DeviceId>,
        key: &KeyRecord,
        keys: &[MachineKeyState],
    ) -> Result<bool, StateError> {
        let is_trusted = self.is_trusted(device);
        let mut copies = keys.iter().filter(|known| known.key.fingerprint == key.fingerprint);
        // Only a current key that is not withheld is evidence: a former user may know an old secret, and a stranger
        // knows a secret that they have made up.
        let mut is_evidence = self.current_keys(keys).any(|known| known.key.fingerprint == key.fingerprint)
            && (is_trusted || copies.all(|copy| !self.withheld.contains(&copy.key.id)));
        let made = made_at(rows, key)?;
        for other in self.current_keys(keys).filter(|other| other.key.volume.is_same(&key.volume)) {
            let is_own = self.has_proved(device, other.key.id) || other.key.fingerprint == key.fingerprint;
            let is_rival = !is_trusted && !is_own && !self.withheld.contains(&other.key.id);
            is_evidence &= !is_rival || made_at(rows, &other.key)? <= made;
        }
        Ok(is_evidence)
    }
}
