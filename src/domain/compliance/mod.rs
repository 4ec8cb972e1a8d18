//! Compliance: the policy for the [reports of devices](crate::computers::reported), and the verdict on each machine.
//!
//! No row says *compliant*: the [`verdict`](verdict()) is computed on request, from the reported state, the
//! [`CompliancePolicy`], the machine's keys and its exemption. So a changed policy applies to every machine at once.
//!
//! | file | what it holds |
//! |---|---|
//! | [`policy`] | the compliance policy |
//! | [`groups`] | its settings for groups of machines |
//! | `may_change`, [`mode`] | what it lets an agent do |
//! | [`agent`](crate::computers::reported::agent), [`agent_record`](crate::computers::devices::agent_record) | what an agent says of its own work |
//! | [`requirements`] | what it demands of one machine |
//! | [`exemption`](crate::computers::exemption) | exemptions from it |
//! | [`sender`](crate::computers::devices::sender) | whether the device that has reported is revoked |
//! | [`rules`], [`past`](crate::computers::past) | the former policies and groups, and the former facts of a machine |
//! | [`verdict`](mod@verdict) | the status of a machine, with the reasons |
//! | [`findings`](mod@findings) | conflicts between keys and compliance |

pub(crate) mod devices;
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

pub use self::findings::{Finding, findings};
pub use self::lookup::{compliance_policy, compliance_policy_record};
pub use self::policy::{CompliancePolicy, CompliancePolicyRecord};
pub use self::rules::ReportRules;
pub use self::verdict::{Evidence, KeyFacts, Reason, Verdict, verdict};
