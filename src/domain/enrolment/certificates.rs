//! Enrols a device that has presented a [computer certificate](ComputerCertificate). The newest certificate for a name
//! also makes its device a verified one. Any other certificate only lets the device escrow keys.

use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use strongroom_rows::StateError;
use strongroom_values::certificates::{CERTIFICATE_NAME_MAX_BYTES, ComputerCertificate, PublicKeyHash};
use strongroom_values::digest::Canonical;
use strongroom_values::ids::{DeviceId, EnrolmentKeyId, Invalid, MachineId, Role, Timestamp};
use strongroom_values::refusal::Refusal;

use super::commands::{self, REVOKED_PAIR, namesakes, store};
use crate::computers::devices::enrolled::{DeviceRecord, is_enrolled};
use crate::computers::names::{domain_of, is_same_domain, resolve};
use crate::computers::{self, edit};
use crate::context::{ApplyError, Context};
use crate::enrolment::EnrolmentEvent;
use crate::state::rows::row;
use crate::state::{Rows, RowsExt as _, StateExt as _};
use crate::{denials, policy};

/// How far a certificate's validity may be backdated from its time of issue. AD CS backdates it by ten minutes.
const BACKDATED_MAX_MS: u64 = 15 * 60 * 1_000;
/// Most computer certificates with the same name, issued in the same second, that can enrol a device.
const CERTIFICATES_PER_SECOND_MAX: usize = 16;

/// The newest computer certificates that have enrolled a name. Neither these nor older ones can enrol another device,
/// so a replaced disk cannot take the computer back. The row remains after a release or a purge, so it holds only a
/// digest of the name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsedCertificates {
    /// A digest of the name.
    pub name: [u8; 32],
    /// When these certificates became valid, which is the same time for all of them.
    pub issued_at: Timestamp,
    /// The [`ComputerCertificate::holder`] of each.
    pub holders: Vec<DeviceId>,
}

impl UsedCertificates {
    /// The used certificates of `machine`.
    pub(crate) fn read(rows: &dyn Rows, machine: &MachineId) -> Result<Self, StateError> {
        let name =
            Canonical::new("strongroom computer name v1").bytes(&DeviceRecord::row_key(machine)).sha256();
        Ok(rows.row(&name)?.unwrap_or(Self { name, issued_at: Timestamp(0), holders: Vec::new() }))
    }

    /// The row with `certificate` added. `None` if the certificate was used before, is older than the stored ones, or
    /// exceeds [`CERTIFICATES_PER_SECOND_MAX`].
    pub(crate) fn with(mut self, certificate: &ComputerCertificate) -> Option<Self> {
        if certificate.issued_at > self.issued_at {
            (self.issued_at, self.holders) = (certificate.issued_at, Vec::new());
        }
        let is_new = certificate.issued_at == self.issued_at && !self.holders.contains(&certificate.holder);
        self.holders.push(certificate.holder);
        (is_new && self.holders.len() <= CERTIFICATES_PER_SECOND_MAX).then_some(self)
    }
}

pub(crate) fn enrol(
    context: &mut Context<'_>,
    certificate: &ComputerCertificate,
    public_key: &PublicKeyHash,
) -> Result<(), ApplyError> {
    let (machine, by) = (&certificate.machine, context.by());
    if by.role != Role::Agent || by.name != machine.as_str() || machine.parts().1.is_empty() {
        return Err(Invalid::new(
            "machine",
            "A computer can enrol only under the name in its certificate, including the domain. Check that \
             the certificate has the computer's full DNS name, such as PC-1.corp.example.",
        )
        .into());
    }
    if certificate.name.len() > CERTIFICATE_NAME_MAX_BYTES {
        return Err(Invalid::new(
            "certificate",
            format!("The value is too long. Shorten it to at most {CERTIFICATE_NAME_MAX_BYTES} bytes."),
        )
        .into());
    }
    if is_enrolled(context.state, machine, public_key)? {
        return Ok(());
    }
    let (former, possible_duplicate) = former_devices(context, machine)?;
    let used = UsedCertificates::read(context.state, machine)?.with(certificate);
    // A replaced disk may hold an older certificate that was never used to enrol. It must not count as the newest.
    let is_newest = used.is_some() && !former.iter().any(|device| is_older(certificate, device));
    let access = computers::access(context.state, &resolve(context.state, machine, "")?.id())?;
    // The rejection of a stranger who used an enrolment key says nothing about the computer's certificates.
    let is_rejected_stranger = |device: &DeviceRecord| {
        device.enrolment_key != EnrolmentKeyId::NONE
            && access.as_ref().is_some_and(|access| access.is_rejected(Some(device.id())))
    };
    // If an officer has accepted a later device, the computer has been recovered, and earlier revocations no longer
    // count.
    let is_accepted = |device: &&DeviceRecord| {
        !device.is_revoked && access.as_ref().is_some_and(|access| access.is_trusted(Some(device.id())))
    };
    let accepted_at = former.iter().filter(is_accepted).map(|device| device.enrolled_at).max();
    let was_revoked = former.iter().any(|device| {
        device.is_revoked && !is_rejected_stranger(device) && accepted_at < Some(device.enrolled_at)
    });
    let denied = if former.iter().any(|device| device.is_revoked && device.public_key == *public_key) {
        Some(REVOKED_PAIR.to_owned())
    } else {
        let is_rejected = access.as_ref().is_some_and(|access| access.is_rejected(Some(certificate.holder)));
        (is_rejected || (was_revoked && used.is_none()))
            .then(|| format!("an officer has revoked the device of {machine} that had this certificate: get a new certificate"))
    };
    let event = EnrolmentEvent::ComputerEnrolled {
        machine: machine.clone(),
        public_key: HEXLOWER.encode(public_key),
        certificate: certificate.name.clone(),
        denied: denied.clone(),
    };
    commands::note_enrolment(context, machine, denied.is_some())?;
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
    // After a revocation, even the newest certificate verifies nothing: a stolen computer can renew its certificate.
    let (id, existing) = (device.id(), commands::machine_of(context, &device)?);
    store(context, device, is_newest && !was_revoked && possible_duplicate.is_none())?;
    // The same key pair may have reported before, when it was enrolled with a key that has been revoked since.
    if let Some(existing) = existing
        && existing.access.sender.device == Some(id)
    {
        edit::edit(context, &existing.id, |access| access.sender.device = None)?;
    }
    context.audit(event);
    Ok(())
}

/// Whether `device` has enrolled since `certificate` was issued.
pub(super) fn is_older(certificate: &ComputerCertificate, device: &DeviceRecord) -> bool {
    certificate.issued_at.0.saturating_add(BACKDATED_MAX_MS) < device.enrolled_at.0
}

/// The devices that have already enrolled as the computer `machine`. Also returns the name of a device that may be the
/// same computer, but is not known to be in the same domain.
fn former_devices(
    context: &Context<'_>,
    machine: &MachineId,
) -> Result<(Vec<DeviceRecord>, Option<MachineId>), ApplyError> {
    let (domains, resolved_id) =
        (policy::in_force(context.state)?.domains.clone(), resolve(context.state, machine, "")?.id());
    let (mut former, mut possible_duplicate) = (Vec::new(), None);
    for device in namesakes(context, machine)? {
        let device_machine = resolve(context.state, &device.machine, "")?.id();
        let domain = match device.machine.parts().1 {
            "" => domain_of(context.state, &device_machine)?,
            enrolled_domain => enrolled_domain.to_owned(),
        };
        let is_in_same_domain = !domain.is_empty() && is_same_domain(&domains, machine.parts().1, &domain);
        let may_be_same_computer = !is_in_same_domain && (domain.is_empty() || device_machine == resolved_id);
        if is_in_same_domain {
            former.push(device);
        } else if may_be_same_computer && (device.is_revoked || device.has_access(context.state)?) {
            possible_duplicate = Some(device.machine);
        }
    }
    Ok((former, possible_duplicate))
}

row!(UsedCertificates, UsedCertificates, |used| used.name.to_vec());
