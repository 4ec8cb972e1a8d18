//! The audit events about compliance.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, MachineId, RequestId, Timestamp};
use strum::VariantNames;

use crate::audit::{Event, EventKind, Facts};
use crate::computers::devices::agent_record::RecoveryCause;
use crate::computers::exemption::ExemptionRuling;

/// An audit event about compliance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, VariantNames)]
#[serde(rename = "$named")]
pub enum ComplianceEvent {
    /// The policy of compliance was replaced.
    CompliancePolicySet {
        /// The new version.
        version: u64,
        /// The whole policy, as JSON.
        policy: String,
    },
    /// Somebody asked for an exemption from the policy of compliance.
    ExemptionRequested {
        /// The request.
        exemption: RequestId,
        /// The machine.
        machine: MachineId,
        /// The reason given.
        reason: String,
        /// Until when it is wanted; `None` for good.
        until: Option<Timestamp>,
    },
    /// An officer decided about an exemption.
    ExemptionDecided {
        /// The request.
        exemption: RequestId,
        /// The machine.
        machine: MachineId,
        /// The person who asked for it.
        asked_by: Identity,
        /// The decision.
        decision: ExemptionRuling,
    },
    /// An agent has changed how a drive is protected or unlocked, as by a new passphrase or PIN.
    DriveChanged {
        /// Its machine.
        machine: MachineId,
        /// When it did that.
        changed_at: Timestamp,
    },
    /// A machine was recovered soon after its agent had changed it, or twice in a week.
    UnusualRecovery {
        /// The machine.
        machine: MachineId,
        /// Which of the two.
        cause: RecoveryCause,
        /// When the first key of this recovery was shown.
        recovered_at: Timestamp,
        /// The group whose compliance settings the machine has.
        group: Option<String>,
    },
}

impl Event for ComplianceEvent {
    fn facts(&self) -> Facts<'_> {
        match self {
            Self::CompliancePolicySet { .. } => Facts::of(EventKind::Policy).ending_if(true),
            Self::ExemptionRequested { machine, .. } => Facts::of(EventKind::Exemptions).machine(machine),
            Self::ExemptionDecided { machine, decision, .. } => Facts::of(EventKind::Exemptions)
                .machine(machine)
                .denied_if(*decision == ExemptionRuling::Reject),
            Self::DriveChanged { machine, .. } | Self::UnusualRecovery { machine, .. } => {
                Facts::of(EventKind::Machines).machine(machine)
            }
        }
    }
}
