//! The enrolled devices, and the enrolment keys that they have come with.
//!
//! The state holds the public key of every enrolled device, and a node looks it up on each request. Revoking a device
//! therefore needs no revocation list, and a removed node, which could still sign a certificate, cannot impersonate a
//! device.
//!
//! Enrolling under a computer's name gives access to none of its keys: the device must prove each key by sending the
//! secret (see `computers::devices::proofs`). A name that is already in use therefore neither blocks a new device nor
//! revokes an old one. The row of a name holds its newest device, and `Namesakes` holds the earlier ones.
//!
//! A [computer certificate](strongroom_values::certificates::ComputerCertificate)
//! acts as an enrolment key for the one name in it. Its device must prove each key too,
//! because in many companies more people can get a certificate for a computer's name than may see that computer's keys.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strongroom_values::certificates::PublicKeyHash;
use strongroom_values::ids::{DeviceId, EnrolmentKeyId, Identity, MachineId, Timestamp};
use strongroom_values::typed::lower;

use crate::computers::access::Access;
use crate::computers::lookup;
use crate::computers::names::{CALLED_MAX, resolve};
use crate::state::keyed::KeyedRow;
use crate::state::rows::row;
use crate::state::{Rows, RowsExt as _, State, StateError, StateExt as _, Table};

/// Most earlier devices of one name. The oldest that the computer's record no longer lists is dropped first.
const EARLIER_DEVICES_MAX: usize = 64;

/// The names that an enrolment key may enrol.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EnrolmentScope {
    /// Names that the cluster does not know.
    NewMachines,
    /// Any name, including those of imported and reinstalled computers.
    KnownMachines,
    /// This name only. The device is trusted at once.
    Machine(MachineId),
}

/// An enrolment key. The cluster does not store its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnrolmentKeyRecord {
    /// The id.
    pub id: EnrolmentKeyId,
    /// The names that it may enrol.
    pub scope: EnrolmentScope,
    /// How many devices it may enrol.
    pub devices: u32,
    /// How many it has enrolled.
    pub enrolled: u32,
    /// The officer who made it.
    pub created_by: Identity,
    /// When the key expires.
    pub expires_at: Timestamp,
    /// An officer has revoked the key.
    pub is_revoked: bool,
    /// The devices that it enrolled are revoked too.
    pub revokes_devices: bool,
}

/// An enrolled device.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceRecord {
    /// The name in its certificates.
    pub machine: MachineId,
    /// The key in its certificates.
    pub public_key: PublicKeyHash,
    /// The key that enrolled it; [`EnrolmentKeyId::NONE`] if a computer certificate did.
    pub enrolment_key: EnrolmentKeyId,
    /// When the device enrolled.
    pub enrolled_at: Timestamp,
    /// The device was revoked individually, rather than together with its enrolment key.
    pub is_revoked: bool,
}

/// The other devices of the name that a [`DeviceRecord`] has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Namesakes {
    /// The devices that enrolled under the same name before the newest one, the oldest first.
    pub earlier: Vec<DeviceRecord>,
    /// The devices with this name that have presented a computer certificate.
    pub vouched: Vec<DeviceId>,
}

impl KeyedRow for Namesakes {
    const TABLE: Table = Table::Namesakes;
}

impl Namesakes {
    fn of(rows: &dyn Rows, name: &MachineId) -> Result<Self, StateError> {
        Ok(Self::read(rows, &DeviceRecord::row_key(name))?.unwrap_or_default())
    }

    /// Whether the device `id`, which authenticates as `identity`, has presented a computer certificate.
    pub(crate) fn vouch_for(rows: &dyn Rows, identity: &Identity, id: DeviceId) -> Result<bool, StateError> {
        let Ok(name) = MachineId::try_from(identity.name.clone()) else { return Ok(false) };
        Ok(Self::of(rows, &name)?.vouched.contains(&id))
    }
}

impl EnrolmentKeyRecord {
    /// Why the key can no longer enrol a device at the time `at`; `None` if it still can.
    pub fn end(&self, at: Timestamp) -> Option<&'static str> {
        let ends = [
            (self.is_revoked, "revoked"),
            (self.enrolled >= self.devices, "used up"),
            (at >= self.expires_at, "expired"),
        ];
        ends.into_iter().find_map(|(applies, end)| applies.then_some(end))
    }
}

impl DeviceRecord {
    /// The device's id in [`Access::devices`](crate::computers::Access::devices).
    pub fn id(&self) -> DeviceId {
        DeviceId::of(&self.public_key)
    }

    /// The row keys of all devices with the host name of `machine` begin with this.
    pub fn prefix(machine: &MachineId) -> Vec<u8> {
        format!("{}\0", lower(machine.parts().0)).into_bytes()
    }

    /// The key of the row of `machine`.
    pub fn row_key(machine: &MachineId) -> Vec<u8> {
        [Self::prefix(machine), lower(machine.parts().1).into_bytes()].concat()
    }

    /// Whether the device still has access: it was revoked neither individually nor with its enrolment key.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn has_access(&self, rows: &dyn Rows) -> Result<bool, StateError> {
        Ok(!self.is_revoked && !self.enrolled_with(rows)?.is_some_and(|key| key.revokes_devices))
    }

    /// The devices that have enrolled as `machine`, the newest last.
    pub(crate) fn all_named(rows: &dyn Rows, machine: &MachineId) -> Result<Vec<Self>, StateError> {
        rows.row::<Self>(&Self::row_key(machine))?.map_or(Ok(Vec::new()), |newest| newest.with_earlier(rows))
    }

    /// The record of the device `id`, which authenticates as `identity`. `None` if its certificate is from another CA.
    pub(crate) fn of(rows: &dyn Rows, identity: &Identity, id: DeviceId) -> Result<Option<Self>, StateError> {
        let Ok(name) = MachineId::try_from(identity.name.clone()) else { return Ok(None) };
        Ok(Self::all_named(rows, &name)?.into_iter().find(|device| device.id() == id))
    }

    /// The earlier devices with the same name, followed by `self`, which must be the newest.
    pub(crate) fn with_earlier(self, rows: &dyn Rows) -> Result<Vec<Self>, StateError> {
        let mut devices = Namesakes::of(rows, &self.machine)?.earlier;
        devices.push(self);
        Ok(devices)
    }

    /// Like `with_earlier`, but only with the earlier devices that have checked in since `self` enrolled. The others
    /// usually belong to wiped disks.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn with_others_in_use(self, rows: &dyn Rows) -> Result<Vec<Self>, StateError> {
        let mut devices = Namesakes::of(rows, &self.machine)?.earlier;
        if !devices.is_empty() {
            let computer = Access::read(rows, &resolve(rows, &self.machine, "")?.id())?;
            let heard_at = |device: &Self| Some(computer.installation(Some(device.id()))?.heard_at);
            devices.retain(|device| heard_at(device) > Some(self.enrolled_at));
        }
        devices.push(self);
        Ok(devices)
    }

    /// Adds the device to those with the same name, or replaces its existing record. `is_vouched_for` says that it has
    /// presented a computer certificate.
    pub(crate) fn store(self, state: &mut dyn State, is_vouched_for: bool) -> Result<(), StateError> {
        let (name, id) = (self.machine.clone(), self.id());
        let (before, mut devices) = (Namesakes::of(state, &name)?, Self::all_named(state, &name)?);
        match devices.iter().position(|device| device.id() == id) {
            Some(index) => devices[index] = self,
            None => {
                devices.insert(devices.partition_point(|device| device.enrolled_at <= self.enrolled_at), self)
            }
        }
        devices.pop().inspect(|newest| state.put(newest));
        if devices.len() > EARLIER_DEVICES_MAX {
            let access = lookup::access(state, &resolve(state, &name, "")?.id())?;
            let is_known =
                |device: &Self| access.as_ref().is_some_and(|access| access.device(device.id()).is_some());
            devices.remove(devices.iter().position(|device| !is_known(device)).unwrap_or(0));
        }
        let mut vouched = before.vouched.clone();
        vouched.extend((is_vouched_for && !vouched.contains(&id)).then_some(id));
        vouched.drain(..vouched.len().saturating_sub(EARLIER_DEVICES_MAX));
        let after = Namesakes { earlier: devices, vouched };
        if after != before {
            after.put(state, &Self::row_key(&name));
        }
        Ok(())
    }

    /// The enrolment key of the device, if it had one.
    pub(crate) fn enrolled_with(&self, rows: &dyn Rows) -> Result<Option<EnrolmentKeyRecord>, StateError> {
        let id = Some(self.enrolment_key).filter(|id| *id != EnrolmentKeyId::NONE);
        id.map(|id| rows.required(id.0.as_bytes())).transpose()
    }
}

/// The devices that have enrolled under the name, a former id or the serial number of `machine`, including revoked
/// ones. The devices of each name are ordered from oldest to newest.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn devices_of(rows: &dyn Rows, machine: &MachineId) -> Result<Vec<DeviceRecord>, StateError> {
    let other_names =
        lookup::access(rows, machine)?.map(|access| access.serial.into_iter().chain(access.former_ids));
    let prefixes: BTreeSet<Vec<u8>> = other_names
        .into_iter()
        .flatten()
        .chain([machine.clone()])
        .map(|name| DeviceRecord::prefix(&name))
        .collect();
    let mut devices = Vec::new();
    for prefix in prefixes {
        for device in rows.rows::<DeviceRecord>(&prefix, None, CALLED_MAX)? {
            let named = resolve(rows, &device.machine, "")?.id();
            // Until the computer has a record, different spellings of its name do not resolve to one id.
            if named == *machine || DeviceRecord::row_key(&named) == DeviceRecord::row_key(machine) {
                devices.extend(device.with_earlier(rows)?);
            }
        }
    }
    Ok(devices)
}

/// Whether the holder of `public_key` is enrolled as `machine`, and not revoked.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn is_enrolled(
    rows: &dyn Rows,
    machine: &MachineId,
    public_key: &PublicKeyHash,
) -> Result<bool, StateError> {
    let is_match = |device: &DeviceRecord| device.machine == *machine && device.public_key == *public_key;
    let device = match rows.row::<DeviceRecord>(&DeviceRecord::row_key(machine))? {
        Some(newest) if !is_match(&newest) => {
            Namesakes::of(rows, machine)?.earlier.into_iter().find(is_match)
        }
        newest => newest,
    };
    device.map_or(Ok(false), |device| device.has_access(rows))
}

row!(DeviceRecord, Device, |device| Self::row_key(&device.machine));

row!(EnrolmentKeyRecord, EnrolmentKey, |key| key.id.0.as_bytes().to_vec());

/// Whether no device has enrolled or called as `machine`.
pub(crate) fn has_no_device(rows: &dyn Rows, machine: &MachineId) -> Result<bool, StateError> {
    Ok(lookup::last_contact(rows, machine)?.is_none() && devices_of(rows, machine)?.is_empty())
}
