//! Compliance: the reports of devices on their volumes, the policy for them, and the verdict on each machine.
//!
//! A device uploads a [`MachineReport`] to any node. Apply keeps the newest report of each machine as a
//! [`ComplianceRecord`], and every change of its [`MachineState`] as a [`ComplianceChange`]. An upload
//! without news changes only the times in [`LastContact`]. No row says *compliant*: the
//! [`verdict`](verdict()) is computed on request, from the state, the [`CompliancePolicy`], the machine's
//! keys and its exemption. So a changed policy applies to every machine at once.
//!
//! | file | what it holds |
//! |---|---|
//! | [`words`] | the words that documents, rows and reports share |
//! | [`codes`] | MBAM's codes for why a volume does not comply |
//! | [`facts`] | the report of a device as a JSON document, with its schema and limits |
//! | [`state`] | the part of a report whose changes are kept |
//! | [`record`] | the newest report of a machine, and which of two reports is newer |
//! | [`contact`] | the last contact with a machine, and confirmations of its last report |
//! | [`history`] | the changes of state of a machine |
//! | [`state_at`] | the state of a machine at a time |
//! | [`policy`] | the compliance policy |
//! | [`groups`] | its settings for groups of machines |
//! | [`Requirements`] | what it demands of one machine |
//! | [`exemption`] | exemptions from it |
//! | [`waiting`] | the requests for exemptions that wait for a decision |
//! | [`verdict`](mod@verdict) | the status of a machine, with the reasons |
//! | [`findings`](mod@findings) | conflicts between keys and compliance |

pub mod exemption;
pub mod findings;
pub mod groups;
#[doc(hidden)]
pub mod latest;
pub mod policy;
mod requirements;
pub mod verdict;

pub use self::exemption::{
    EndedExemption, Exemption, ExemptionGrant, ExemptionRejection, ExemptionRequest, ExemptionRuling,
};
pub use self::findings::{Finding, findings};
pub use self::policy::{CompliancePolicy, CompliancePolicyRecord};
pub use self::requirements::Requirements;
pub use self::verdict::{Evidence, KeyFacts, Reason, Verdict, verdict};
pub use crate::machines::reported::codes::Code;
pub use crate::machines::reported::contact::{LastContact, LastReport};
pub use crate::machines::reported::document::ComplianceDocument;
pub use crate::machines::reported::facts::{DeviceError, DevicePolicy, MachineReport, VolumeReport};
pub use crate::machines::reported::history::{
    ComplianceChange, ComplianceHistory, HistoryIndex, Moment, ReportTime,
};
pub use crate::machines::reported::record::{ComplianceRecord, Merged, ReportMerger};
pub use crate::machines::reported::state::{MachineState, VolumeState};
pub use crate::machines::reported::state_at::StateAt;
pub use crate::machines::reported::words::{FindingKind, ReasonKind, Status};
pub use crate::released::paths::compliance::*;
