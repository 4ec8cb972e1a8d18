//! Devices that chose their own names: by an enrolment key without a machine, a CA for devices, or a fleet key.
//!
//! Such a name proves nothing. A device *proves* a key by sending its secret, and its users get only the keys that it
//! has proved. Its [`TrustLevel`] says what else it may do.
//!
//! A device of `None` is a caller with another credential, such as a certificate that was issued by hand. It is fully
//! trusted. Apply refuses an agent or an importer without any credential.

use serde::{Deserialize, Serialize};

use super::MachineAccess;
use super::assignments::{AssignedBy, Assignment, EndCause};
use super::disks::{is_in_use, made_at};
use super::enrolment::{DeviceRecord, EnrolmentScope};
use crate::keys::rotation::MachineKeyState;
use crate::keys::{KEYS_PER_MACHINE_MAX, KeyRecord};
use crate::mutation::Mutation;
pub use crate::released::names::devices::*;
use crate::state::features::{FeatureLevel, FeatureLevelRecord, LevelFields};
use crate::state::growth::AddedRow as _;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, StateError};
use crate::values::ids::{DeviceId, Identity, KeyId, Role, Timestamp};
use crate::values::named::named;

/// Most devices of a machine. One that loses its place can prove its keys again.
pub const DEVICES_MAX: usize = 16;
/// Most keys that are remembered of one device; the oldest is forgotten first.
pub const PROVED_KEYS_MAX: usize = 256;
/// Most keys that are withheld on one machine. The oldest is forgotten first, long after it was archived.
pub const WITHHELD_MAX: usize = 4 * KEYS_PER_MACHINE_MAX;

/// A device that has called under the name of a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownDevice {
    /// Its id.
    pub id: DeviceId,
    /// The identity with which it calls.
    pub identity: Identity,
    /// How far it is trusted.
    pub standing: TrustLevel,
    /// Its first call.
    pub first_seen: Timestamp,
    /// The keys whose secrets it has sent.
    pub proved: Vec<KeyId>,
}

/// How far a device is trusted. `machine show` calls this its standing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrustLevel {
    /// It has only claimed the name. It cannot change what other sources have said.
    Unproved,
    /// It is the sole device: nobody else has stored a current key of the machine.
    Alone,
    /// It has sent the secret of a current key that somebody else stored, or has enrolled with a computer certificate.
    Proved,
    /// An officer named it, or has accepted it. It is trusted like a device with a certificate that was issued by hand.
    Accepted,
    /// An officer has rejected it. Its keys are still stored, and it names no users.
    Rejected,
}

named!(TrustLevel:
    Unproved = "unproved",
    Alone = "alone",
    Proved = "proved",
    Accepted = "accepted",
    Rejected = "rejected",
);

impl MachineAccess {
    /// The device with this id.
    pub fn device(&self, id: DeviceId) -> Option<&KnownDevice> {
        self.devices.iter().find(|device| device.id == id)
    }

    /// Whether `device` is trusted with all keys of the machine.
    pub fn is_trusted(&self, device: Option<DeviceId>) -> bool {
        self.trust_level(device) == TrustLevel::Accepted
    }

    /// Whether the cluster accepts what `device` says about the machine's users, disks and names. The manual calls such
    /// a device *believed*.
    pub fn is_authoritative(&self, device: Option<DeviceId>) -> bool {
        !matches!(self.trust_level(device), TrustLevel::Unproved | TrustLevel::Rejected)
            || Mutation::BelieveAnyDevice.is_active()
    }

    /// Whether a report of `device` can end `assignment`. Only a trusted device can end those of an unproved one: of
    /// two devices that claim the name, the first caller may be the stranger.
    pub(super) fn may_end_assignment(&self, device: Option<DeviceId>, assignment: &Assignment) -> bool {
        assignment.source == AssignedBy::Device(device)
            || self.is_trusted(device)
            || (self.is_authoritative(device) && self.is_authoritative(assignment.source.device()))
    }

    /// Whether `device` may confirm or retire `key`.
    pub fn may_confirm_or_retire(&self, device: Option<DeviceId>, key: KeyId) -> bool {
        self.is_trusted(device) || self.has_proved(device, key)
    }

    pub(crate) fn is_rejected(&self, device: Option<DeviceId>) -> bool {
        self.trust_level(device) == TrustLevel::Rejected
    }

    pub(super) fn has_proved(&self, device: Option<DeviceId>, key: KeyId) -> bool {
        device.and_then(|id| self.device(id)).is_some_and(|device| device.proved.contains(&key))
    }

    /// Raises a device to a trust level at which it is authoritative.
    pub(crate) fn promote_device(&mut self, id: DeviceId, standing: TrustLevel) {
        self.devices.iter_mut().filter(|own| own.id == id).for_each(|own| own.standing = standing);
        // If another device sent the stored report, the keys stay withheld: only this device's next report shows
        // whether it has a new disk.
        if self.reporter.and_then(|(device, _)| device).is_none_or(|reporter| reporter == id) {
            self.release_keys_of(Some(id));
        }
    }

    /// Stops withholding the keys that an authoritative device has proved.
    pub(crate) fn release_keys_of(&mut self, id: Option<DeviceId>) {
        if let Some(device) = self.devices.iter().find(|device| Some(device.id) == id) {
            self.withheld.retain(|key| !device.proved.contains(key));
        }
    }

    /// Rejects a device, ends its assignments, and withholds the `keys` that it has stored.
    pub(crate) fn reject(&mut self, id: DeviceId, keys: Vec<KeyId>, now: Timestamp) {
        self.devices
            .iter_mut()
            .filter(|own| own.id == id)
            .for_each(|own| own.standing = TrustLevel::Rejected);
        self.withhold(&keys);
        self.end(now, EndCause::DeviceGone, |own| own.source.device() == Some(id));
    }

    /// Keeps `keys` from all users but those of the devices that have proved them.
    pub(crate) fn withhold(&mut self, keys: &[KeyId]) {
        self.withheld.retain(|key| !keys.contains(key));
        self.withheld.extend(keys);
        self.withheld.drain(..self.withheld.len().saturating_sub(WITHHELD_MAX));
    }

    /// Whether `key` is withheld and no known device has sent it, as after a salvage. Other withheld keys are released
    /// when their device becomes authoritative.
    pub(crate) fn is_withheld_without_sender(&self, key: KeyId) -> bool {
        self.withheld.contains(&key) && !self.devices.iter().any(|device| device.proved.contains(&key))
    }

    /// Stops withholding `key` if it [has no sender](Self::is_withheld_without_sender), and returns whether that was
    /// so.
    pub(crate) fn release_if_without_sender(&mut self, key: KeyId) -> bool {
        let is_withheld_without_sender = self.is_withheld_without_sender(key);
        self.withheld.retain(|withheld| !is_withheld_without_sender || *withheld != key);
        is_withheld_without_sender
    }

    /// Whether `key` is withheld without a sender, and only a device can release it. An import may release only an
    /// imported key of a machine without reports, because it does not know the users and disks that devices have
    /// reported.
    pub(crate) fn waits_for_device(&self, key: &KeyRecord) -> bool {
        let has_reports = self.reporter.is_some() || self.system_volume.is_some();
        self.is_withheld_without_sender(key.id) && (has_reports || key.escrowed_by.role != Role::Importer)
    }

    pub(super) fn trust_level(&self, device: Option<DeviceId>) -> TrustLevel {
        device.map_or(TrustLevel::Accepted, |id| {
            self.device(id).map_or(TrustLevel::Unproved, |known| known.standing)
        })
    }

    /// Makes a known device the most recent caller. Returns whether it is known.
    pub(crate) fn note_known_caller(&mut self, id: DeviceId) -> bool {
        let place = self.devices.iter().position(|device| device.id == id);
        place.map(|place| self.devices[place..].rotate_left(1)).is_some()
    }

    /// A device at its first call, and whether no other source has a key in use. `keys` are the keys of the machine.
    pub(super) fn first_call<R: Rows>(
        &self,
        rows: &R,
        (id, identity): (DeviceId, &Identity),
        keys: &[MachineKeyState],
        now: Timestamp,
    ) -> Result<(KnownDevice, bool), StateError> {
        let enrolled = DeviceRecord::of(rows, identity, id)?;
        let mut proved = keys_stored_before_proofs(rows, identity, enrolled.as_ref(), keys)?;
        // A salvaged key may belong to a later owner.
        proved.retain(|key| !self.is_withheld_without_sender(*key));
        let is_named = match &enrolled {
            Some(enrolled) => enrolled
                .enrolled_with(rows)?
                .is_some_and(|key| matches!(key.scope, EnrolmentScope::Machine(_))),
            None => false,
        };
        // Closed keys count too. Otherwise a stranger who calls between two installations would become the sole device.
        let is_alone = keys.iter().all(|known| !is_in_use(&known.key) || proved.contains(&known.key.id));
        let standing = match (is_named, is_alone) {
            (true, _) => TrustLevel::Accepted,
            (_, true) => TrustLevel::Alone,
            _ => TrustLevel::Unproved,
        };
        Ok((KnownDevice { id, identity: identity.clone(), standing, first_seen: now, proved }, is_alone))
    }

    /// Whether the secret of `key`, which is one of the stored `keys`, shows that `device` has the machine's disk.
    pub(super) fn is_evidence<R: Rows>(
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

    /// Whether a key of `device` is withheld.
    pub(super) fn has_withheld_keys(&self, device: Option<DeviceId>) -> bool {
        self.withheld.iter().any(|key| self.has_proved(device, *key))
    }

    /// Demotes the sole devices that `is_doubted` selects. Such a device may have taken the name before the real
    /// machine called, so its keys are withheld as if it had come second.
    pub(crate) fn demote_sole_devices(&mut self, is_doubted: impl Fn(&KnownDevice) -> bool) {
        let mut keys = Vec::new();
        for device in self
            .devices
            .iter_mut()
            .filter(|device| device.standing == TrustLevel::Alone && is_doubted(device))
        {
            device.standing = TrustLevel::Unproved;
            if !device.is_fleet() {
                keys.extend(&device.proved);
            }
        }
        self.withhold(&keys);
    }

    /// Whether anything changes if `device` sends the secret of the stored `key`.
    pub fn is_new_proof(&self, device: Option<DeviceId>, key: KeyId) -> bool {
        let doubts = |other: &KnownDevice| {
            Some(other.id) != device && other.standing.can_be_promoted() && other.proved.contains(&key)
        };
        (device.is_some() && !self.has_proved(device, key))
            || (self.is_trusted(device) && (self.withheld.contains(&key) || self.devices.iter().any(doubts)))
    }

    /// The current keys that the last self-named caller has not proved. Each is a finding.
    pub fn unproved_keys<'a>(&'a self, keys: &'a [MachineKeyState]) -> Vec<&'a KeyRecord> {
        let last = self.devices.iter().rfind(|device| device.standing != TrustLevel::Rejected);
        let Some(device) = last.filter(|device| device.standing != TrustLevel::Accepted) else {
            return Vec::new();
        };
        let proved = || keys.iter().filter(|known| device.proved.contains(&known.key.id));
        let is_explained = |key: &KeyRecord| {
            if self.withheld.contains(&key.id) {
                let mut holders = self.devices.iter().filter(|other| other.proved.contains(&key.id));
                return holders.all(|other| other.standing == TrustLevel::Rejected);
            }
            // The key of another computer of this name, or of a drive that the installation before has left locked.
            if device.standing != TrustLevel::Unproved
                && self.devices.iter().any(|other| other.proved.contains(&key.id))
            {
                return true;
            }
            // Imports bring the earlier keys of a volume too.
            device.standing == TrustLevel::Proved && proved().any(|own| own.key.volume.is_same(&key.volume))
        };
        let current = self.current_keys(keys).map(|known| &known.key);
        current.filter(|key| !device.proved.contains(&key.id) && !is_explained(key)).collect()
    }
}

impl KnownDevice {
    /// Whether it is a fleet key that nobody has rejected.
    pub(super) fn is_fleet(&self) -> bool {
        self.identity.role == Role::Importer && self.standing != TrustLevel::Rejected
    }
}

impl TrustLevel {
    pub(super) fn can_be_promoted(self) -> bool {
        matches!(self, Self::Unproved | Self::Alone)
    }
}

/// The keys that a device stored before the cluster recorded proofs. A device with a certificate of another CA gets
/// none, and must send its keys again: they cannot be told from those of another device with its name.
fn keys_stored_before_proofs<R: Rows>(
    rows: &R,
    identity: &Identity,
    enrolled: Option<&DeviceRecord>,
    keys: &[MachineKeyState],
) -> Result<Vec<KeyId>, StateError> {
    let own = || keys.iter().map(|known| &known.key).filter(|key| key.escrowed_by == *identity);
    let mut proved = Vec::new();
    // A fleet key is the only credential of its identity.
    if identity.role == Role::Importer {
        own().for_each(|key| remember_key(&mut proved, key.id));
    } else if let Some(enrolled) = enrolled.filter(|_| own().next().is_some()) {
        let (level, since): (FeatureLevelRecord, _) = (rows.required(ONLY_ROW)?, proofs_since(rows)?);
        let is_earlier = |at| level.level < FeatureLevel::VERSION_0_2 || at < since;
        let earlier =
            own().filter(|key| key.escrowed_at >= enrolled.enrolled_at && is_earlier(key.escrowed_at));
        earlier.for_each(|key| remember_key(&mut proved, key.id));
    }
    Ok(proved)
}

/// Since when the cluster records which device has sent a key. Meaningless below feature level 12.
pub(crate) fn proofs_since<R: Rows>(rows: &R) -> Result<Timestamp, StateError> {
    let level: FeatureLevelRecord = rows.required(ONLY_ROW)?;
    Ok(LevelFields::read(rows, ONLY_ROW)?.map_or(level.raised_at, |fields| fields.proofs_since))
}

pub(super) fn remember_key(keys: &mut Vec<KeyId>, key: KeyId) {
    if !keys.contains(&key) {
        keys.push(key);
    }
    if keys.len() > PROVED_KEYS_MAX {
        keys.remove(0);
    }
}
