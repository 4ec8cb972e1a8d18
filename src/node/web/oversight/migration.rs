//! The progress of a move from another system: the totals of `report migration`, and a page of its rows.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_domain::callers::Operation;
use strongroom_domain::reports::{LIST_SEPARATOR, MigrationStage, ReportKind};

use super::{Overseer, UtcTime};
use crate::service::ServiceError;
use crate::service::report::migration::{MigrationPart, MigrationQuery};

/// The value of the column `migration` for a machine that no longer needs the old system.
pub const PROVED: &str = "proved";
/// Computers on a page.
const PAGE_LINES: usize = 50;

pub struct Migration {
    counts: BTreeMap<MigrationStage, u64>,
    pub lines: Vec<MigrationLine>,
    /// The parameter `after` of the next page.
    pub next: Option<String>,
}

pub struct MigrationLine {
    pub machine: String,
    pub state: String,
    /// Their kinds, without the volumes.
    pub findings: BTreeSet<String>,
    pub last_contact: Option<UtcTime>,
}

impl Migration {
    /// Counts all machines, and lists those in `state` that come after `after`. An empty state lists all that are not proved.
    pub async fn read(by: Overseer<'_>, state: &str, after: &str) -> Result<Self, ServiceError> {
        let kind = ReportKind::Migration;
        let columns = [
            kind.column("machine")?,
            kind.column("migration")?,
            kind.column("findings")?,
            kind.column("last_contact")?,
        ];
        by.announce_long_answer(Operation::ReadCompliance);
        let is_listed = |stage: &MigrationStage| {
            stage.as_str() == state || (state.is_empty() && *stage != MigrationStage::Proved)
        };
        let stages = MigrationStage::ALL.into_iter().filter(is_listed).collect();
        let query = MigrationQuery { stages, after: after.to_owned(), limit: PAGE_LINES + 1 };
        let MigrationPart { counts, rows } =
            by.service().migration(&by.caller(Operation::ReadCompliance), query).await?;
        let line = |row: &Vec<String>| {
            let [machine, state, findings, contact] = columns.map(|column| row[column].as_str());
            MigrationLine {
                machine: machine.to_owned(),
                state: state.to_owned(),
                findings: findings.split_terminator(LIST_SEPARATOR).filter_map(kind_of).collect(),
                last_contact: contact.parse().ok().map(UtcTime),
            }
        };
        let lines = Vec::from_iter(rows.iter().take(PAGE_LINES).map(line));
        let next = lines.last().filter(|_| rows.len() > PAGE_LINES).map(|last| last.machine.clone());
        Ok(Self { counts, lines, next })
    }

    pub fn count(&self, state: &str) -> u64 {
        self.counts.iter().find(|(stage, _)| stage.as_str() == state).map_or(0, |(_, count)| *count)
    }

    pub fn total(&self) -> u64 {
        self.counts.values().sum()
    }
}

/// The report puts the volume before the kind of a finding.
fn kind_of(finding: &str) -> Option<String> {
    finding.rsplit(' ').next().map(str::to_owned)
}
