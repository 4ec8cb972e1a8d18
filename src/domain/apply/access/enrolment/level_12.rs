//! Enrolment at feature level 12. At this level a name has only one device, so a second device is either refused or
//! revokes the first.

use data_encoding::HEXLOWER;
use strongroom_values::certificates::{ComputerCertificate, PublicKeyHash};
use strongroom_values::ids::{DeviceId, EnrolmentKeyId, MachineId};
use strongroom_values::refusal::Refusal;

use super::computers::former_devices;
use super::{event_or_refusal, find_enrolment_key, level_11, machine_of, namesakes, register, revoke_device};
use crate::access::credentials::enrolment::{
    DeviceRecord, EnrolmentKeyRecord, EnrolmentScope, UsedCertificates, is_enrolled,
};
use crate::access::names::{NamedMachine, resolve};
use crate::access::records::devices::TrustLevel;
use crate::apply::access::{denials, edit};
use crate::apply::{ApplyContext, ApplyError};
use crate::audit::AuditEvent;
use crate::legacy;
use crate::reports::lookup;
use crate::state::{Row as _, RowsExt as _, StateError, StateExt as _};

pub(super) fn enrol(
    context: &mut ApplyContext<'_>,
    id: EnrolmentKeyId,
    machine: &MachineId,
    public_key: &PublicKeyHash,
) -> Result<(), ApplyError> {
    if legacy::NO_ASSIGNMENTS.holds(context.state)? {
        return level_11::enrol(context, id, machine, public_key);
    }
    if is_enrolled(context.state, machine, public_key)? {
        return Ok(());
    }
    let (key, same_name_devices) = (find_enrolment_key(context, id)?, namesakes(context, machine)?);
    let advice = format!(
        "if this is that computer, reinstalled, it needs an enrolment key that was made with --machine {machine}; if \
         it is another computer, give it a name of its own (`machine = \"NAME\"` in the agent's settings), because \
         such a key would revoke the first one"
    );
    let event = check_enrolment(context, &key, (machine, public_key), &same_name_devices, &advice)?;
    let is_for_one_machine = matches!(key.scope, EnrolmentScope::Machine(_));
    for replaced in same_name_devices {
        if is_for_one_machine && replaced.public_key != *public_key {
            replace_computer(context, &replaced)?;
        }
        revoke_device(context, replaced)?;
    }
    register(context, key, machine, public_key)?;
    // The same key pair may already have checked in under this name.
    if is_for_one_machine
        && let Some(existing) = lookup::machine(context.state, &resolve(context.state, machine, "")?.id())?
    {
        edit(context, &existing, |access| {
            access.promote_device(DeviceId::of(public_key), TrustLevel::Accepted)
        })?;
    }
    context.audit(event);
    Ok(())
}

/// Returns the audit event of an enrolment that `key` allows. If the name is taken, the refusal ends with `advice`.
pub(super) fn check_enrolment(
    context: &mut ApplyContext<'_>,
    key: &EnrolmentKeyRecord,
    device: (&MachineId, &PublicKeyHash),
    same_name_devices: &[DeviceRecord],
    advice: &str,
) -> Result<AuditEvent, ApplyError> {
    let denied = denial_reason(context, key, device, same_name_devices, advice)?;
    event_or_refusal(context, key, device, denied)
}

/// Why `key` may not enrol `machine` with `public_key`. If the name is taken, the text ends with `advice`.
fn denial_reason(
    context: &ApplyContext<'_>,
    key: &EnrolmentKeyRecord,
    (machine, public_key): (&MachineId, &PublicKeyHash),
    same_name_devices: &[DeviceRecord],
    advice: &str,
) -> Result<Option<String>, StateError> {
    if let Some(end) = key.end(context.at) {
        return Ok(Some(format!("the enrolment key is {end}")));
    }
    let mut is_taken = false;
    for other in same_name_devices {
        if other.is_revoked && other.public_key == *public_key {
            return Ok(Some(
                "this key pair was revoked: delete it and its certificate, and enrol again".to_owned(),
            ));
        }
        // Revoking an enrolment key with its devices frees their names, so that one new key can enrol them all again.
        is_taken |= other.is_revoked || other.has_access(context.state)?;
    }
    Ok(match &key.scope {
        EnrolmentScope::Machine(only) => (DeviceRecord::row_key(only) != DeviceRecord::row_key(machine))
            .then(|| format!("the enrolment key is for {only}, not for {machine}")),
        _ if is_taken => Some(format!("a device has enrolled as {machine} before: {advice}")),
        EnrolmentScope::KnownMachines => None,
        EnrolmentScope::NewMachines => {
            (!matches!(resolve(context.state, machine, "")?, NamedMachine::New(_)))
                .then(|| format!("the cluster knows a machine {machine} already: {advice}"))
        }
    })
}

/// Treats the successor of the device `old` as a new installation: closes the keys of `old`, and ends all assignments.
/// Nothing changes if `old` was not authoritative or proved no key, because it may have been a stranger's.
fn replace_computer(context: &mut ApplyContext<'_>, old: &DeviceRecord) -> Result<(), StateError> {
    let Some(machine) = machine_of(context, old)? else { return Ok(()) };
    let (id, at) = (old.id(), context.at);
    edit(context, &machine, |access| {
        if let Some(device) =
            access.device(id).filter(|device| access.is_authoritative(Some(id)) && !device.proved.is_empty())
        {
            let keys = device.proved.clone();
            access.replace_computer(keys, at);
        }
    })
}

pub(super) fn revoke(context: &mut ApplyContext<'_>, machine: &MachineId) -> Result<(), ApplyError> {
    if legacy::NO_ASSIGNMENTS.holds(context.state)? {
        return level_11::revoke(context, machine);
    }
    let device = device_to_revoke(context, machine, &namesakes(context, machine)?)?;
    Ok(revoke_device(context, device)?)
}

/// The device that is enrolled as `machine`. Refuses if that device was replaced by one under another form of the name,
/// because the revocation would otherwise seem to succeed while the successor keeps its access.
pub(super) fn device_to_revoke(
    context: &ApplyContext<'_>,
    machine: &MachineId,
    same_name_devices: &[DeviceRecord],
) -> Result<DeviceRecord, ApplyError> {
    let named: Option<DeviceRecord> = context.state.row(&DeviceRecord::row_key(machine))?;
    let advice = match (named, same_name_devices.iter().find(|other| !other.is_revoked)) {
        (Some(named), other) if !named.is_revoked || other.is_none() => return Ok(named),
        (_, other) => other.map(|other| format!("; one is as {}", other.machine)).unwrap_or_default(),
    };
    Err(Refusal::NotFound(format!("no device is enrolled as {machine}{advice}")).into())
}

pub(super) fn enrol_computer(
    context: &mut ApplyContext<'_>,
    certificate: &ComputerCertificate,
    public_key: &PublicKeyHash,
) -> Result<(), ApplyError> {
    let machine = &certificate.machine;
    let (former, possible_duplicate) = former_devices(context, machine)?;
    let used = UsedCertificates::read(context.state, machine)?.with(certificate);
    let advice = format!("it needs an enrolment key that was made with --machine {machine}");
    let denied = match possible_duplicate {
        _ if is_revoked(context, certificate, &former)? => {
            Some(format!("an officer has revoked the device of {machine}: {advice}"))
        }
        _ if used.is_none() => Some(format!(
            "this certificate or a newer one has enrolled {machine} before: get a new certificate, or {advice}"
        )),
        // A replaced disk may hold an older certificate that was never used to enrol.
        _ if former.iter().any(|device| super::computers::is_older(certificate, device)) => Some(format!(
            "the device of {machine} has enrolled since this certificate was issued: get a new certificate, or {advice}"
        )),
        Some(other) => Some(format!(
            "a device has enrolled as {other}, and may be of another domain: if this is that computer, {advice}"
        )),
        None => None,
    };
    let event = AuditEvent::ComputerEnrolled {
        machine: machine.clone(),
        public_key: HEXLOWER.encode(public_key),
        certificate: certificate.name.clone(),
        denied: denied.clone(),
    };
    let Some(used) = used.filter(|_| denied.is_none()) else {
        denials::record(context, event)?;
        return Err(Refusal::Denied(denied.unwrap_or_default()).into());
    };
    for device in former {
        if !device.is_revoked && device.public_key != *public_key {
            replace_computer(context, &device)?;
        }
        let row = device.key();
        revoke_device(context, device)?;
        // The row is deleted, because a revoked row would look as if an officer had revoked the device.
        context.state.delete::<DeviceRecord>(&row);
    }
    context.state.put(&used);
    context.state.put(&DeviceRecord {
        machine: machine.clone(),
        public_key: *public_key,
        enrolment_key: EnrolmentKeyId::NONE,
        enrolled_at: context.at,
        is_revoked: false,
    });
    context.audit(event);
    Ok(())
}

/// Whether an officer has revoked the computer's last device, or rejected the check-ins of this certificate. A newer
/// certificate does not lift a revocation, because a stolen computer can renew its certificate.
fn is_revoked(
    context: &ApplyContext<'_>,
    certificate: &ComputerCertificate,
    former: &[DeviceRecord],
) -> Result<bool, StateError> {
    let access = lookup::access(context.state, &resolve(context.state, &certificate.machine, "")?.id())?;
    Ok((!former.is_empty() && former.iter().all(|device| device.is_revoked))
        || access.is_some_and(|access| access.is_rejected(Some(certificate.holder))))
}
