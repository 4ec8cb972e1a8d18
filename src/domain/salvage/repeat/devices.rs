//! Lost enrolments and revocations of devices.
//!
//! A salvaged device can escrow keys, and nothing more. Like any device that chose its own name, it must be verified
//! before its users get a key, even if an officer had named it.

use data_encoding::HEXLOWER;
use strongroom_values::ids::{DeviceId, EnrolmentKeyId, MachineId, Timestamp};

use super::machines;
use crate::access;
use crate::computers::devices::TrustLevel;
use crate::computers::devices::callers::proofs_since;
use crate::computers::devices::enrolled::{DeviceRecord, EnrolmentKeyRecord, EnrolmentScope};
use crate::context::{ApplyError, Context};
use crate::enrolment::commands::{namesakes, revoke_device};
use crate::enrolment::{self, EnrolmentEvent};
use crate::salvage::decisions::Cost;
use crate::state::{Row as _, RowsExt as _, StateError, StateExt as _};

/// Stores `device`, which the source had at the time `at`, alongside any other devices with the same name.
pub(super) fn enrol(
    context: &mut Context<'_>,
    device: &DeviceRecord,
    lost_key: Option<&EnrolmentKeyRecord>,
    at: Timestamp,
) -> Result<(), ApplyError> {
    let others = namesakes(context, &device.machine)?;
    if let Some(same) = others.iter().find(|other| other.public_key == device.public_key) {
        let is_named_since = same.enrolled_at > at
            && same.enrolled_with(context.state)?.as_ref().is_some_and(is_for_one_machine);
        if device.is_revoked && !same.is_revoked && !is_named_since {
            revoke_device(context, same.clone())?;
        }
        return Ok(());
    }
    let enrolled_at = device.enrolled_at.min(at);
    let machine = machines::find_machine(context, &device.machine)?;
    let access = machine.as_ref().map(|machine| &machine.access);
    // A device that has checked in before but has no enrolment was released since. Storing it would restore its trust
    // level.
    if access.is_some_and(|access| access.device(device.id()).is_some()) {
        return Ok(());
    }
    let lost_key = lost_key.filter(|key| key.id == device.enrolment_key && key.id != EnrolmentKeyId::NONE);
    let key = lost_key.map(|key| count_use(context, key)).transpose()?;
    let is_revoked =
        device.is_revoked || key.as_ref().is_some_and(|key| key.revokes_devices && is_for_one_machine(key));
    let key_created_by = key.as_ref().map_or(context.by(), |key| &key.created_by).clone();
    let enrolment_key = key.filter(|key| !is_for_one_machine(key)).map_or(EnrolmentKeyId::NONE, |key| key.id);
    // With an earlier time, the device would count as the sender of the keys that were escrowed under its name before
    // senders were recorded.
    let enrolled_at = enrolled_at.max(proofs_since(context.state)?);
    let machine = device.machine.clone();
    enrolment::commands::store(
        context,
        DeviceRecord { enrolment_key, enrolled_at, is_revoked, ..device.clone() },
        false,
    )?;
    context.audit(if is_revoked {
        EnrolmentEvent::DeviceRevoked { machine }
    } else {
        let public_key = HEXLOWER.encode(&device.public_key);
        EnrolmentEvent::DeviceEnrolled { machine, public_key, enrolment_key, key_created_by, denied: None }
    });
    Ok(())
}

/// Counts an enrolment with the enrolment key `lost`. If the cluster lacks that key, it is stored as revoked: it enrols
/// nobody, but an officer can still revoke its devices.
fn count_use(context: &mut Context<'_>, lost: &EnrolmentKeyRecord) -> Result<EnrolmentKeyRecord, StateError> {
    let unknown = || EnrolmentKeyRecord { enrolled: 0, is_revoked: true, ..lost.clone() };
    let mut key = context.state.row(&lost.key())?.unwrap_or_else(unknown);
    key.enrolled = key.enrolled.saturating_add(1);
    context.state.put(&key);
    Ok(key)
}

/// Whether an officer created the key for one computer, so that its device is trusted at once.
fn is_for_one_machine(key: &EnrolmentKeyRecord) -> bool {
    matches!(key.scope, EnrolmentScope::Machine(_))
}

/// Revokes the devices that had enrolled as `machine` before the time `at`.
pub(super) fn revoke(
    context: &mut Context<'_>,
    machine: &MachineId,
    at: Timestamp,
) -> Result<(), StateError> {
    let mut devices = DeviceRecord::all_named(context.state, machine)?;
    devices.retain(|device| !device.is_revoked && device.enrolled_at < at);
    devices.into_iter().try_for_each(|device| revoke_device(context, device))
}

pub(super) fn reject(
    context: &mut Context<'_>,
    name: &MachineId,
    device: DeviceId,
) -> Result<(), ApplyError> {
    let Some(machine) = machines::find_machine(context, name)? else { return Ok(()) };
    if machine.access.device(device).is_some() {
        access::commands::set_trust_level(context, &machine, device, TrustLevel::Rejected)?;
    }
    Ok(())
}

pub(super) fn revoke_key(
    context: &mut Context<'_>,
    id: EnrolmentKeyId,
    with_devices: bool,
) -> Result<(), ApplyError> {
    if context.state.row::<EnrolmentKeyRecord>(id.0.as_bytes())?.is_some() {
        enrolment::commands::revoke_key(context, id, with_devices)?;
    }
    Ok(())
}

/// An enrolment displaces no other device, so only a revocation counts as removing access.
pub(super) fn cost_of_device(device: &DeviceRecord) -> Cost {
    if device.is_revoked { Cost::Endings(1) } else { Cost::Records(1) }
}

/// Revoking an enrolment key together with its devices counts once for the key and once for each device.
pub(super) fn cost_of_key(context: &Context<'_>, id: EnrolmentKeyId) -> Result<Cost, StateError> {
    let key = context.state.row::<EnrolmentKeyRecord>(id.0.as_bytes())?.filter(|key| !key.revokes_devices);
    Ok(Cost::Endings(key.map_or(0, |key| u64::from(key.enrolled) + 1)))
}
