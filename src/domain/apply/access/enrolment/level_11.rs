//! Enrolment at feature levels 10 and 11. At these levels, devices prove no keys and create no assignments. They may
//! take all the slots of a host name, and cannot be found by serial number.

use strongroom_values::certificates::PublicKeyHash;
use strongroom_values::ids::{EnrolmentKeyId, MachineId};

use super::level_12::{check_enrolment, device_to_revoke};
use super::{find_enrolment_key, mark_revoked, register, same_name_devices_by_host};
use crate::access::credentials::enrolment::{DeviceRecord, is_enrolled};
use crate::access::names::{CALLED_MAX, resolve};
use crate::apply::machines::earlier::forget_users;
use crate::apply::{ApplyContext, ApplyError};
use crate::legacy;
use crate::state::StateError;

pub(super) fn enrol(
    context: &mut ApplyContext<'_>,
    id: EnrolmentKeyId,
    machine: &MachineId,
    public_key: &PublicKeyHash,
) -> Result<(), ApplyError> {
    if is_enrolled(context.state, machine, public_key)? {
        return Ok(());
    }
    let (key, same_name_devices) =
        (find_enrolment_key(context, id)?, same_name_devices_by_host(context, machine, CALLED_MAX)?);
    let advice = format!("it needs an enrolment key that was made with --machine {machine}");
    let event = check_enrolment(context, &key, (machine, public_key), &same_name_devices, &advice)?;
    for replaced in same_name_devices {
        revoke_device(context, replaced)?;
    }
    register(context, key, machine, public_key)?;
    context.audit(event);
    Ok(())
}

pub(super) fn revoke(context: &mut ApplyContext<'_>, machine: &MachineId) -> Result<(), ApplyError> {
    let device =
        device_to_revoke(context, machine, &same_name_devices_by_host(context, machine, CALLED_MAX)?)?;
    Ok(revoke_device(context, device)?)
}

/// The users that this device reported cannot be told from the others, so the computer loses all of its users.
fn revoke_device(context: &mut ApplyContext<'_>, device: DeviceRecord) -> Result<(), StateError> {
    if !legacy::USERS_OUTLAST_DEVICES.holds(context.state)? {
        forget_users(context, &resolve(context.state, &device.machine, "")?.id())?;
    }
    mark_revoked(context, device)
}
