//! The progress of a move from another system: the totals of `report migration`, and a page of its rows.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::TryStreamExt as _;
use strongroom_domain::policy::Operation;
use strongroom_domain::reports::{LIST_SEPARATOR, ReportKind};
use strongroom_protocol::proto::ReportRequest;
use strongroom_protocol::proto::report_chunk::Part;

use super::{Overseer, UtcTime};
use crate::service::ServiceError;

/// The value of the column `migration` for a machine that no longer needs the old system.
pub const PROVED: &str = "proved";
/// Computers on a page.
const PAGE_LINES: usize = 50;

#[derive(Default)]
pub struct Migration {
    /// The number of machines for each value of the column `migration`.
    counts: BTreeMap<String, u64>,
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
        let request = ReportRequest { report: kind.to_string(), ..ReportRequest::default() };
        let mut chunks = by.service().report(&by.caller(Operation::ReadCompliance), request).await?;
        let mut migration = Self::default();
        while let Some(chunk) = chunks.try_next().await? {
            let rows = match chunk.part {
                Some(Part::Rows(batch)) => batch.rows,
                Some(Part::Totals(_)) => return Ok(migration),
                Some(Part::Header(_)) | None => continue,
            };
            for row in &rows {
                let [machine, own, findings, contact] = columns.map(|column| row.cells[column].as_str());
                *migration.counts.entry(own.to_owned()).or_default() += 1;
                if machine > after && (own == state || (state.is_empty() && own != PROVED)) {
                    migration.list(MigrationLine {
                        machine: machine.to_owned(),
                        state: own.to_owned(),
                        findings: findings.split_terminator(LIST_SEPARATOR).filter_map(kind_of).collect(),
                        last_contact: contact.parse().ok().map(UtcTime),
                    });
                }
            }
        }
        Err(ServiceError::internal("the report ends early"))
    }

    pub fn count(&self, state: &str) -> u64 {
        self.counts.get(state).copied().unwrap_or(0)
    }

    pub fn total(&self) -> u64 {
        self.counts.values().sum()
    }

    fn list(&mut self, line: MigrationLine) {
        if self.lines.len() < PAGE_LINES {
            self.lines.push(line);
        } else if self.next.is_none() {
            self.next = self.lines.last().map(|last| last.machine.clone());
        }
    }
}

/// The report puts the volume before the kind of a finding.
fn kind_of(finding: &str) -> Option<String> {
    finding.rsplit(' ').next().map(str::to_owned)
}
