//! The audit events about computers.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{DeviceId, Identity, KeyId, MachineId, Role, Timestamp};
use strum::VariantNames;

use super::life::RetiredBy;
use crate::audit::decisions::Subject;
use crate::audit::{Event, EventKind, Facts};

/// An audit event about computers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, VariantNames)]
#[serde(rename = "$named")]
pub enum ComputerEvent {
    /// A machine got another id.
    MachineRenamed {
        /// Its id now.
        machine: MachineId,
        /// Its id before.
        name: MachineId,
    },
    /// One machine was stored as two, under two names, and the two were joined.
    MachinesJoined {
        /// The machine that remains.
        machine: MachineId,
        /// The id of the other one.
        name: MachineId,
    },
    /// An officer freed the name of a machine for another device.
    MachineReleased {
        /// The machine.
        machine: MachineId,
    },
    /// An officer accepted or rejected a device that chose its own name.
    DeviceSettled {
        /// The machine that the device calls itself.
        machine: MachineId,
        /// The device.
        device: DeviceId,
        /// Whether it is trusted now.
        accepted: bool,
    },
    /// A machine was retired.
    MachineRetired {
        /// The machine.
        machine: MachineId,
        /// What retired it.
        cause: RetiredBy,
        /// The reason that an officer gave.
        reason: String,
    },
    /// An officer noted that a machine is lost.
    MachineLost {
        /// The machine.
        machine: MachineId,
        /// When it was lost.
        lost_at: Timestamp,
        /// The reason given.
        reason: String,
        /// Whether it was encrypted, by its last report before that; `None` without one.
        was_encrypted: Option<bool>,
    },
    /// A machine is in use again, by the word of an officer, an import or its device.
    MachineReactivated {
        /// The machine.
        machine: MachineId,
    },
    /// An officer asked to purge a machine.
    PurgeRequested {
        /// The machine.
        machine: MachineId,
    },
    /// A second officer agreed to a purge. A machine with many keys has several of these records.
    MachinePurged {
        /// The machine.
        machine: MachineId,
        /// The officer who asked for it.
        asked_by: Identity,
        /// The keys that were deleted.
        keys: Vec<KeyId>,
    },
}

impl Event for ComputerEvent {
    fn facts(&self) -> Facts<'_> {
        let facts = Facts::of(EventKind::Machines);
        match self {
            Self::MachineRenamed { machine, .. }
            | Self::MachinesJoined { machine, .. }
            | Self::MachineReactivated { machine }
            | Self::PurgeRequested { machine } => facts.machine(machine),
            Self::MachineRetired { machine, .. } | Self::MachineLost { machine, .. } => {
                facts.machine(machine).ending_if(true)
            }
            Self::MachinePurged { machine, keys, .. } => {
                facts.machine(machine).other_keys(keys).ending_if(true)
            }
            Self::MachineReleased { machine } => Facts::of(EventKind::Access).machine(machine),
            Self::DeviceSettled { machine, accepted, .. } => {
                Facts::of(EventKind::Access).machine(machine).denied_if(!accepted).ending_if(!accepted)
            }
        }
    }

    fn decides(&self, role: Role) -> Vec<Subject<'_>> {
        match self {
            Self::MachinePurged { machine, .. } => vec![Subject::Enrolment(machine), Subject::Purge(machine)],
            Self::MachineReleased { machine } => vec![Subject::Enrolment(machine)],
            Self::DeviceSettled { device, accepted: true, .. } => vec![Subject::Device(*device)],
            // Only an officer ends a loss.
            Self::MachineReactivated { machine } if role != Role::Officer => {
                vec![Subject::Retirement(machine)]
            }
            Self::MachineReactivated { machine } => {
                vec![Subject::Retirement(machine), Subject::Loss(machine)]
            }
            _ => Vec::new(),
        }
    }
}
