//! Enrols a device that has shown a [computer certificate](ComputerCertificate).

use data_encoding::HEXLOWER;

use super::denials;
use super::enrolment::{namesakes, replace_computer, revoke_device};
use crate::access::enrolment::{
    ComputerCertificate, DeviceRecord, PublicKeyHash, UsedCertificates, is_enrolled,
};
use crate::access::names::{domain_of, is_same_domain, resolve};
use crate::apply::{ApplyContext, ApplyError};
use crate::audit::AuditEvent;
use crate::reports::lookup;
use crate::state::{Row as _, State, StateError};
use crate::values::ids::{EnrolmentKeyId, Invalid, MachineId, Role};
use crate::values::refusal::Refusal;

/// Longest description of a certificate, in bytes.
pub const CERTIFICATE_NAME_MAX_BYTES: usize = 512;
/// How long before its issue a certificate may begin. AD CS sets it back by ten minutes.
const BACKDATED_MAX_MS: u64 = 15 * 60 * 1_000;

pub(crate) fn enrol<S: State>(
    context: &mut ApplyContext<'_, S>,
    certificate: &ComputerCertificate,
    public_key: &PublicKeyHash,
) -> Result<(), ApplyError> {
    let (machine, by) = (&certificate.machine, context.by());
    if by.role != Role::Agent || by.name != machine.as_str() || machine.parts().1.is_empty() {
        return Err(Invalid::new("machine", "the caller's own name, with its domain").into());
    }
    if certificate.name.len() > CERTIFICATE_NAME_MAX_BYTES {
        return Err(Invalid::new("certificate", format!("at most {CERTIFICATE_NAME_MAX_BYTES} bytes")).into());
    }
    if is_enrolled(context.state, machine, public_key)? {
        return Ok(());
    }
    let (former, doubtful) = former_devices(context, machine)?;
    let used = UsedCertificates::read(context.state, machine)?.with(certificate);
    let advice = format!("it needs an enrolment key that was made with --machine {machine}");
    let denied = match doubtful {
        _ if is_revoked(context, certificate, &former)? => {
            Some(format!("an officer has revoked the device of {machine}: {advice}"))
        }
        _ if used.is_none() => Some(format!(
            "this certificate or a newer one has enrolled {machine} before: get a new certificate, or {advice}"
        )),
        // The disk that this device replaced may have a certificate that never enrolled.
        _ if former.iter().any(|device| {
            certificate.issued_at.0.saturating_add(BACKDATED_MAX_MS) < device.enrolled_at.0
        }) =>
        {
            Some(format!(
                "the device of {machine} has enrolled since this certificate was issued: get a new certificate, or {advice}"
            ))
        }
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

/// The devices that a certificate for `machine` replaces. Also returns the name of a device that may be the same
/// machine, but is not known to be in the same domain.
fn former_devices<S: State>(
    context: &ApplyContext<'_, S>,
    machine: &MachineId,
) -> Result<(Vec<DeviceRecord>, Option<MachineId>), ApplyError> {
    let (stated, meant) = (lookup::policy(context.state)?.domains, resolve(context.state, machine, "")?.id());
    let (mut former, mut doubtful) = (Vec::new(), None);
    for device in namesakes(context, machine)? {
        let its_machine = resolve(context.state, &device.machine, "")?.id();
        let domain = match device.machine.parts().1 {
            "" => domain_of(context.state, &its_machine)?,
            own => own.to_owned(),
        };
        let is_of_domain = !domain.is_empty() && is_same_domain(&stated, machine.parts().1, &domain);
        let is_rival = !is_of_domain && (domain.is_empty() || its_machine == meant);
        if is_of_domain {
            former.push(device);
        } else if is_rival && (device.is_revoked || device.has_access(context.state)?) {
            doubtful = Some(device.machine);
        }
    }
    Ok((former, doubtful))
}

/// Whether an officer has ended the last device of the machine, or rejected the check-ins of this certificate. A newer
/// certificate does not help: a stolen computer can get one by itself.
fn is_revoked<S: State>(
    context: &ApplyContext<'_, S>,
    certificate: &ComputerCertificate,
    former: &[DeviceRecord],
) -> Result<bool, StateError> {
    let access = lookup::access(context.state, &resolve(context.state, &certificate.machine, "")?.id())?;
    Ok((!former.is_empty() && former.iter().all(|device| device.is_revoked))
        || access.is_some_and(|access| access.is_rejected(Some(certificate.holder))))
}
