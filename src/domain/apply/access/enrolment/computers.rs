//! Enrols a device that has shown a [computer certificate](ComputerCertificate). The newest certificate of a name also vouches for
//! its device. Any other only lets it store keys.

use data_encoding::HEXLOWER;

use super::{REVOKED_PAIR, level_12, namesakes, store};
use crate::access::enrolment::{
    ComputerCertificate, DeviceRecord, PublicKeyHash, UsedCertificates, is_enrolled,
};
use crate::access::names::{domain_of, is_same_domain, resolve};
use crate::apply::access::denials;
use crate::apply::compliance::agents;
use crate::apply::{ApplyContext, ApplyError};
use crate::audit::AuditEvent;
use crate::legacy;
use crate::reports::lookup;
use crate::state::State;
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
    if legacy::RIGHTS_BY_NAME.holds(context.state)? {
        return level_12::enrol_computer(context, certificate, public_key);
    }
    let (former, doubtful) = former_devices(context, machine)?;
    let used = UsedCertificates::read(context.state, machine)?.with(certificate);
    // The disk that a device has replaced may have a certificate that never enrolled.
    let is_newest = used.is_some() && !former.iter().any(|device| is_older(certificate, device));
    let access = lookup::access(context.state, &resolve(context.state, machine, "")?.id())?;
    // A stranger who came with a rollout key, and was rejected, says nothing about the computer's certificates.
    let was_stranger = |own: &DeviceRecord| {
        own.enrolment_key != EnrolmentKeyId::NONE
            && access.as_ref().is_some_and(|access| access.is_rejected(Some(own.id())))
    };
    // An officer who has accepted a later device has the computer back.
    let is_accepted = |own: &&DeviceRecord| {
        !own.is_revoked && access.as_ref().is_some_and(|access| access.is_trusted(Some(own.id())))
    };
    let accepted_at = former.iter().filter(is_accepted).map(|own| own.enrolled_at).max();
    let was_revoked =
        former.iter().any(|own| own.is_revoked && !was_stranger(own) && accepted_at < Some(own.enrolled_at));
    let denied = if former.iter().any(|device| device.is_revoked && device.public_key == *public_key) {
        Some(REVOKED_PAIR.to_owned())
    } else {
        let is_rejected = access.as_ref().is_some_and(|access| access.is_rejected(Some(certificate.holder)));
        (is_rejected || (was_revoked && used.is_none()))
            .then(|| format!("an officer has revoked the device of {machine} that had this certificate: get a new certificate"))
    };
    let event = AuditEvent::ComputerEnrolled {
        machine: machine.clone(),
        public_key: HEXLOWER.encode(public_key),
        certificate: certificate.name.clone(),
        denied: denied.clone(),
    };
    agents::note_enrolment(context, machine, denied.is_some())?;
    if let Some(why) = denied {
        denials::record(context, event)?;
        return Err(Refusal::Denied(why).into());
    }
    used.inspect(|used| context.state.put(used));
    let (machine, public_key, enrolled_at) = (machine.clone(), *public_key, context.at);
    let device = DeviceRecord {
        machine,
        public_key,
        enrolment_key: EnrolmentKeyId::NONE,
        enrolled_at,
        is_revoked: false,
    };
    // A stolen computer can get newer certificates by itself.
    store(context, device, is_newest && !was_revoked && doubtful.is_none())?;
    context.audit(event);
    Ok(())
}

/// Whether `device` has enrolled since `certificate` was issued.
pub(super) fn is_older(certificate: &ComputerCertificate, device: &DeviceRecord) -> bool {
    certificate.issued_at.0.saturating_add(BACKDATED_MAX_MS) < device.enrolled_at.0
}

/// The devices of the computer `machine`. Also returns the name of a device that may be the same
/// machine, but is not known to be in the same domain.
pub(super) fn former_devices<S: State>(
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
