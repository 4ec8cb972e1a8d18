//! Adds the devices that call under a computer's name, and raises or lowers their [`TrustLevel`].
//!
//! A *sole* device ([`TrustLevel::Alone`]) is authoritative only because nobody else has escrowed a current key of the
//! computer. It is demoted to unverified when another source shows that it may have taken the name first.

use strongroom_values::ids::{DeviceId, Identity, KeyId, Role, Timestamp};
use strongroom_values::tally::DAY_MS;

use super::enrolled::{DeviceRecord, EnrolmentScope, Namesakes};
use super::installations::{Installation, host_of};
use super::{DEVICES_MAX, KnownDevice, TrustLevel, remember_key};
use crate::callers::reason::EndCause;
use crate::computers::access::Access;
use crate::computers::reported::contact::is_contact_due;
use crate::keys::{StoredKey, is_in_use};
use crate::state::features::FeatureLevelRecord;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, RowsExt as _, StateError};

/// When a computer has too many devices, an unverified one that has been silent for this long is dropped before a newer
/// one.
const FORGOTTEN_DAYS: u64 = 90;

impl Access {
    /// Makes the device `id` the most recent caller. Returns `false` if the device is not known.
    pub(crate) fn note_caller(&mut self, id: DeviceId, now: Timestamp) -> bool {
        let was_last = self.devices.last().is_some_and(|last| last.id == id);
        let is_known = self.note_known_caller(id);
        if !is_known {
            return is_known;
        }
        // A replaced device calls again. It may be a stranger that took the name before the real computer called.
        if self.replacement_of(Some(id)).is_some_and(|later| self.is_vouched_for(later.device)) {
            self.demote_sole_devices(|device| device.id == id);
        }
        let installation = self.installation_mut(Some(id));
        if !was_last || is_contact_due(Some(installation.heard_at), now) {
            (installation.heard_at, installation.successor) = (now, None);
        }
        true
    }

    /// Adds a device at its first call. `keys` are the computer's keys.
    pub(crate) fn add_device(
        &mut self,
        rows: &dyn Rows,
        (id, identity): (DeviceId, &Identity),
        keys: &[StoredKey],
        now: Timestamp,
    ) -> Result<(), StateError> {
        let (mut new, is_first) = self.first_call(rows, (id, identity), keys, now)?;
        let is_fleet = identity.role == Role::Importer;
        let has_certificate = !is_fleet && Namesakes::vouch_for(rows, identity, id)?;
        if has_certificate && new.standing != TrustLevel::Accepted {
            new.standing = TrustLevel::Proved;
        } else if new.standing == TrustLevel::Alone && self.has_other_device(id) {
            new.standing = TrustLevel::Unproved;
        }
        self.devices.push(new);
        // A fleet key stays the same device when a Mac is reinstalled, so the cluster cannot tell installations apart.
        let began_at = (!is_first && !is_fleet).then_some(now);
        *self.installation_mut(Some(id)) = Installation {
            device: Some(id),
            heard_at: now,
            began_at,
            has_certificate,
            ..Installation::default()
        };
        while self.devices.len() > DEVICES_MAX {
            let earlier = self.devices.iter().filter(|device| device.id != id);
            let dropped =
                earlier.min_by_key(|device| self.retention_rank(device, now)).map(|device| device.id);
            self.devices.retain(|device| Some(device.id) != dropped);
            self.installations.retain(|installation| installation.device != dropped);
            self.assignments.end(now, EndCause::DeviceGone, |old| old.source.device() == dropped);
        }
        Ok(())
    }

    /// The device with the lowest rank is dropped first. Among active unverified devices that is the newest, so that a
    /// stranger with many key pairs displaces only their own devices.
    fn retention_rank(&self, device: &KnownDevice, now: Timestamp) -> (u8, u64) {
        let (id, heard_at) = (Some(device.id), self.heard_at(Some(device.id)));
        match () {
            () if self.replaced_since(id).is_some() => (0, heard_at.0),
            () if self.is_authoritative(id) => (3, heard_at.0),
            () if heard_at.0.saturating_add(FORGOTTEN_DAYS * DAY_MS) < now.0 => (1, heard_at.0),
            () => (2, u64::MAX - device.first_seen.0),
        }
    }

    /// Records the host name that `device` has reported.
    pub(crate) fn note_reported_name(&mut self, device: Option<DeviceId>, name: &str) {
        if device.is_some() && !name.is_empty() {
            self.installation_mut(device).name = host_of(name);
        }
    }

    /// Records that a device has enrolled, which may be after its first call. `is_named` means that its enrolment key
    /// was issued for this one computer.
    pub(crate) fn note_enrolled(&mut self, id: DeviceId, is_named: bool) {
        if self.device(id).is_some() {
            self.installation_mut(Some(id)).is_revoked = false;
            self.sender.device = None;
            if is_named {
                self.promote_device(id, TrustLevel::Accepted);
            }
        }
    }

    /// Raises a device to a trust level at which it is authoritative, and stops withholding its keys.
    pub(crate) fn promote_device(&mut self, id: DeviceId, standing: TrustLevel) {
        self.devices
            .iter_mut()
            .filter(|device| device.id == id)
            .for_each(|device| device.standing = standing);
        self.release_keys_of(Some(id));
        self.request_volume_check();
    }

    /// Demotes the sole devices that `is_doubted` selects. A renamed computer is spared if another computer has taken
    /// its old name, because the doubt concerns only that name.
    pub(crate) fn doubt_sole_devices(&mut self, is_doubted: impl Fn(&KnownDevice) -> bool) {
        let installations = || self.installations.iter();
        let renamed = installations()
            .filter(|earlier| installations().any(|later| self.is_second_computer(later, earlier)));
        let renamed = Vec::from_iter(renamed.filter_map(|earlier| earlier.device));
        self.demote_sole_devices(|device| !renamed.contains(&device.id) && is_doubted(device));
    }

    /// Makes the device `id` the most recent caller. Returns `false` if the device is not known.
    pub(crate) fn note_known_caller(&mut self, id: DeviceId) -> bool {
        let place = self.devices.iter().position(|device| device.id == id);
        place.map(|place| self.devices[place..].rotate_left(1)).is_some()
    }

    /// Builds the entry for a device at its first call. Also returns whether the device has proved all of the
    /// computer's `keys` that are in use.
    pub fn first_call(
        &self,
        rows: &dyn Rows,
        (id, identity): (DeviceId, &Identity),
        keys: &[StoredKey],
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
        let is_alone = keys.iter().all(|stored| !is_in_use(&stored.key) || proved.contains(&stored.key.id));
        let standing = match (is_named, is_alone) {
            (true, _) => TrustLevel::Accepted,
            (_, true) => TrustLevel::Alone,
            _ => TrustLevel::Unproved,
        };
        Ok((KnownDevice { id, identity: identity.clone(), standing, first_seen: now, proved }, is_alone))
    }

    /// Demotes the sole devices that `is_doubted` selects to unverified. Such a device may have taken the name before
    /// the real computer called, so its keys are withheld as if it had come second.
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

    /// Rejects a device, ends its assignments, and withholds the `keys` that it has escrowed. If only rejected devices are
    /// left, also forgets which drives they reported as locked.
    pub(crate) fn reject(&mut self, id: DeviceId, keys: Vec<KeyId>, now: Timestamp) {
        self.devices
            .iter_mut()
            .filter(|device| device.id == id)
            .for_each(|device| device.standing = TrustLevel::Rejected);
        self.withhold(&keys);
        self.assignments.end(now, EndCause::DeviceGone, |old| old.source.device() == Some(id));
        if self.devices.iter().all(|device| self.is_rejected(Some(device.id)))
            && self.installation(None).is_none()
        {
            self.locked.clear();
        }
    }

    /// Records that an officer has revoked a device.
    pub(crate) fn note_revoked(&mut self, id: DeviceId) {
        self.installations
            .iter_mut()
            .filter(|installation| installation.device == Some(id))
            .for_each(|installation| installation.is_revoked = true);
    }
}

/// The keys that a device escrowed before the cluster began to record proofs. A device with a certificate from another
/// CA is credited with none, and must send its keys again: they cannot be distinguished from the keys of another device
/// with the same name.
fn keys_stored_before_proofs(
    rows: &dyn Rows,
    identity: &Identity,
    enrolled: Option<&DeviceRecord>,
    keys: &[StoredKey],
) -> Result<Vec<KeyId>, StateError> {
    let escrowed = || keys.iter().map(|stored| &stored.key).filter(|key| key.escrowed_by == *identity);
    let mut proved = Vec::new();
    // A fleet key is the only credential of its identity.
    if identity.role == Role::Importer {
        escrowed().for_each(|key| remember_key(&mut proved, key.id));
    } else if let Some(enrolled) = enrolled.filter(|_| escrowed().next().is_some()) {
        let since = proofs_since(rows)?;

        let earlier =
            escrowed().filter(|key| key.escrowed_at >= enrolled.enrolled_at && key.escrowed_at < since);
        earlier.for_each(|key| remember_key(&mut proved, key.id));
    }
    Ok(proved)
}

/// Since when the cluster has recorded which device sent a key.
pub(crate) fn proofs_since(rows: &dyn Rows) -> Result<Timestamp, StateError> {
    let level: FeatureLevelRecord = rows.required(ONLY_ROW)?;
    Ok(level.proofs_since.unwrap_or(level.raised_at))
}
