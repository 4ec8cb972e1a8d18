//! Compliance: the policy for the [reports of devices](crate::computers::reported), and the verdict on each machine.
//!
//! No row says *compliant*: the [`verdict`](verdict()) is computed on request, from the reported state, the
//! [`CompliancePolicy`], the machine's keys and its exemption. So a changed policy applies to every machine at once.
//!
//! | file | contents |
//! |---|---|
//! | `upload` | stores the reports of devices |
//! | `policy`, `set_policy` | the compliance policy, and its replacement |
//! | `groups` | its settings for groups of machines |
//! | `may_change`, `mode` | what it lets an agent do |
//! | `requirements` | what it demands of one machine |
//! | `exemptions` | requests and decides exemptions from it |
//! | `rules` | the former policies and groups |
//! | `verdict`, `devices` | the status of a machine, with the reasons |
//! | `findings` | conflicts between keys and compliance |

pub(crate) mod devices;
mod events;
pub mod exemptions;
pub mod findings;
pub mod groups;
pub mod lookup;
mod may_change;
pub mod mode;
pub mod policy;
pub mod requirements;
pub mod rules;
pub(crate) mod set_policy;
pub mod upload;
pub mod verdict;

pub use self::events::ComplianceEvent;
pub use self::findings::{Finding, findings};
pub use self::lookup::{compliance_policy, compliance_policy_record};
pub use self::policy::{CompliancePolicy, CompliancePolicyRecord};
pub use self::rules::ReportRules;
pub use self::verdict::{Evidence, KeyFacts, Reason, Verdict, verdict};
