//! Reports on machines, findings and requests for keys. They are pure functions of the rows, the policy and a
//! given time, so that every node gives the same answer at the same index, to the byte.
//!
//! A report on machines takes one [`Bundle`] after the other, in the order of machine ids, and keeps none of
//! them:
//!
//! ```text
//! bundle -> judged machine: state, keys, verdict, findings at that time -> filter -> rows
//! ```
//!
//! For a time in the past ([`MachineQuery::as_of`]), the state, the keys, the exemption, the groups and the users of that
//! time are judged by the policy of that time. Only the description of a machine, such as its model, is the newest.
//!
//! | file | what it holds |
//! |---|---|
//! | [`bundle`] | everything known of one machine |
//! | [`query`], `condition` | reports and filters |
//! | [`row`] | columns and cells |
//! | `facts`, `judged` | one machine at the time in question |
//! | `computer`, `enterprise`, `findings`, `migration` | the reports on machines |
//! | [`census`] | a fresh count of the fleet, and the lines of its list |
//! | [`kept`] | the same, kept up to date |
//! | [`recovery`] | the report on the audit trail |
//! | [`waiting`] | the requests for exemptions that wait for a decision |

pub mod bundle;
pub mod census;
mod computer;
mod condition;
mod enterprise;
mod facts;
mod findings;
pub(crate) mod judged;
pub mod kept;
mod migration;
pub mod query;
pub mod recovery;
pub mod row;
pub mod waiting;

pub use self::bundle::{Bundle, remove_secret};
pub use self::condition::Condition;
use self::enterprise::Overview;
use self::judged::JudgedMachine;
pub use self::migration::MigrationStage;
pub use self::query::{MachineFilter, MachinePattern, MachineQuery, RecoveryFilter, ReportKind};
pub use self::recovery::AuditedRequest;
pub use self::row::{Cell, Column, ColumnKind, LIST_SEPARATOR};
use crate::compliance::ReportRules;

/// Builds a report on machines.
pub struct ReportBuilder {
    query: MachineQuery,
    rules: ReportRules,
    overview: Overview,
    machines: u64,
}

impl ReportBuilder {
    /// An empty report.
    pub fn new(query: MachineQuery, rules: ReportRules) -> Self {
        Self { query, rules, overview: Overview::default(), machines: 0 }
    }

    /// Adds the next machine, and returns its rows.
    pub fn add(&mut self, bundle: &Bundle) -> Vec<Vec<Cell>> {
        let Some(judged) = JudgedMachine::new(bundle, &self.query, &self.rules) else { return Vec::new() };
        // The report on one machine is also for those that are out of use.
        if !judged.matches(&self.query.filter)
            || !(judged.is_counted() || self.query.kind == ReportKind::Computer)
        {
            return Vec::new();
        }
        self.machines += 1;
        match self.query.kind {
            ReportKind::Computer => computer::rows(&judged),
            ReportKind::Enterprise => {
                self.overview.count(&judged);
                Vec::new()
            }
            ReportKind::EnterpriseDetails => vec![enterprise::details_row(&judged)],
            ReportKind::Findings => findings::findings(&judged, &self.query.filter.findings),
            ReportKind::Migration => migration::row(&judged).into_iter().collect(),
            ReportKind::Stale => {
                let days = self.query.stale_days.unwrap_or(self.rules.present.policy.stale_days);
                findings::silent(&judged, days).into_iter().collect()
            }
            // Not a report on machines.
            ReportKind::RecoveryAudit => Vec::new(),
        }
    }

    /// The rows that need all machines.
    pub fn finish(&self) -> Vec<Vec<Cell>> {
        match self.query.kind {
            ReportKind::Enterprise => self.overview.rows(),
            _ => Vec::new(),
        }
    }

    /// How many machines the report covers.
    pub fn machines(&self) -> u64 {
        self.machines
    }
}
