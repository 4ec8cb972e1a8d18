//! The audit events about enrolment.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{EnrolmentKeyId, Identity, MachineId, Role, Timestamp};
use strum::VariantNames;

use crate::audit::decisions::Subject;
use crate::audit::{Event, EventKind, Facts};
use crate::computers::devices::enrolled::EnrolmentScope;

/// An audit event about enrolment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, VariantNames)]
#[serde(rename = "$named")]
pub enum EnrolmentEvent {
    /// An officer made an enrolment key.
    EnrolmentKeyCreated {
        /// The key.
        enrolment_key: EnrolmentKeyId,
        /// The names that it may enrol.
        scope: EnrolmentScope,
        /// How many devices it may enrol.
        devices: u32,
        /// Its end.
        expires_at: Timestamp,
    },
    /// An officer revoked an enrolment key.
    EnrolmentKeyRevoked {
        /// The key.
        enrolment_key: EnrolmentKeyId,
        /// Whether the devices that it enrolled lost their access too.
        with_devices: bool,
    },
    /// A device asked to be enrolled.
    DeviceEnrolled {
        /// The name that it asked for.
        machine: MachineId,
        /// SHA-256 of its public key, hexadecimal.
        public_key: String,
        /// The enrolment key that it showed.
        enrolment_key: EnrolmentKeyId,
        /// The officer who made that key.
        key_created_by: Identity,
        /// Why it was not enrolled; `None` if it was.
        denied: Option<String>,
    },
    /// A device asked to be enrolled with a computer certificate.
    ComputerEnrolled {
        /// The name in the certificate.
        machine: MachineId,
        /// SHA-256 of the public key of the device, hexadecimal.
        public_key: String,
        /// The serial number and the issuer of the certificate.
        certificate: String,
        /// Why it was not enrolled; `None` if it was.
        denied: Option<String>,
    },
    /// A device was revoked, or replaced by the one in the next enrolment.
    DeviceRevoked {
        /// Its name.
        machine: MachineId,
    },
}

impl Event for EnrolmentEvent {
    fn facts(&self) -> Facts<'_> {
        let facts = Facts::of(EventKind::Enrolment);
        match self {
            Self::EnrolmentKeyCreated { scope: EnrolmentScope::Machine(machine), .. } => {
                facts.machine(machine)
            }
            Self::EnrolmentKeyCreated { .. } => facts,
            Self::EnrolmentKeyRevoked { .. } => facts.ending_if(true),
            Self::DeviceEnrolled { machine, denied, .. } | Self::ComputerEnrolled { machine, denied, .. } => {
                facts.machine(machine).denied_if(denied.is_some())
            }
            Self::DeviceRevoked { machine } => facts.machine(machine).ending_if(true),
        }
    }

    fn decides(&self, _: Role) -> Vec<Subject<'_>> {
        match self {
            Self::DeviceRevoked { machine } => vec![Subject::Enrolment(machine)],
            _ => Vec::new(),
        }
    }
}
