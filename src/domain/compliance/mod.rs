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

pub mod codes;
pub mod contact;
mod document;
pub mod exemption;
pub mod facts;
pub mod findings;
pub mod groups;
pub mod history;
mod lenient;
pub mod policy;
pub mod record;
mod requirements;
pub mod state;
pub mod state_at;
pub mod verdict;
pub mod waiting;
pub mod words;

pub use codes::Code;
pub use contact::{LastContact, LastReport};
pub use document::ComplianceDocument;
pub use exemption::{
    EndedExemption, Exemption, ExemptionGrant, ExemptionRejection, ExemptionRequest, ExemptionRuling,
};
pub use facts::{DeviceError, DevicePolicy, MachineReport, VolumeReport};
pub use findings::{Finding, findings};
pub use history::{ComplianceChange, ComplianceHistory, HistoryIndex, Moment, ReportTime};
pub use policy::{CompliancePolicy, CompliancePolicyRecord};
pub use record::{ComplianceRecord, Merged, ReportMerger};
pub use requirements::Requirements;
pub use state::{MachineState, VolumeState};
pub use state_at::StateAt;
pub use verdict::{Evidence, KeyFacts, Reason, Verdict, verdict};
pub use words::{FindingKind, ReasonKind, Status};
