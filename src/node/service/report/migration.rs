//! A page of the migration report, with the number of machines at each stage.

use std::collections::BTreeMap;

use futures_util::TryStreamExt as _;
use strongroom_domain::callers::Operation;
use strongroom_domain::computers;
use strongroom_domain::reports::{Bundle, MachineQuery, MigrationStage, ReportBuilder, ReportKind};
use strongroom_protocol::proto::ReportRequest;
use strongroom_protocol::proto::report_chunk::Part;
use strongroom_store::view::View;

use super::{cells, names_users};
use crate::service::authz::Caller;
use crate::service::{Service, ServiceError, now};

const KIND: ReportKind = ReportKind::Migration;

/// Asks for the first `limit` machines at one of `stages` whose ids come after `after`.
pub(crate) struct MigrationQuery {
    pub stages: Vec<MigrationStage>,
    pub after: String,
    pub limit: usize,
}

/// The answer to a [`MigrationQuery`].
#[derive(Default)]
pub(crate) struct MigrationPart {
    /// The number of all the caller's machines at each stage.
    pub counts: BTreeMap<MigrationStage, u64>,
    /// The rows of the report for the page.
    pub rows: Vec<Vec<String>>,
}

impl Service {
    /// Answers from the census. If that is behind, this makes the whole report.
    pub(crate) async fn migration(
        &self,
        caller: &Caller,
        request: MigrationQuery,
    ) -> Result<MigrationPart, ServiceError> {
        let members = self.authorize_within(caller, Operation::ReadCompliance)?;
        let Some(census) = self.exact_census(&members).await? else {
            return self.migration_by_report(caller, request).await;
        };
        let names_users = names_users(caller.identity.role);
        let query = MachineQuery { kind: KIND, names_users, ..MachineQuery::of_all(None, now()) };
        let (stage_column, slot) = (KIND.column("migration")?, self.streams.lists.take()?);
        let read = move |view: &View| {
            let _slot = slot;
            let selection = census.select(None, members.scope(), &query.filter);
            let (mut report, mut rows) =
                (ReportBuilder::new(query.clone(), census.rules().clone()), Vec::new());
            // The view may be newer than the census, so each machine is checked again.
            let is_wanted =
                |row: &Vec<String>| request.stages.iter().any(|stage| stage.as_str() == row[stage_column]);
            for id in selection.at_stages(&request.stages, &request.after) {
                if rows.len() == request.limit {
                    break;
                }
                let Some(machine) = computers::machine(view, &id)? else { continue };
                let bundle = Bundle::read(view, machine)?;
                if members.has_bundle(&bundle) {
                    rows.extend(report.add(&bundle).into_iter().map(cells).filter(is_wanted));
                }
            }
            Ok(MigrationPart { counts: selection.count_stages(), rows })
        };
        Ok(self.read_state(read).await?)
    }

    async fn migration_by_report(
        &self,
        caller: &Caller,
        MigrationQuery { stages, after, limit }: MigrationQuery,
    ) -> Result<MigrationPart, ServiceError> {
        let (machine_column, stage_column) = (KIND.column("machine")?, KIND.column("migration")?);
        let request = ReportRequest { report: KIND.to_string(), ..ReportRequest::default() };
        let (mut chunks, mut part) = (self.report(caller, request).await?, MigrationPart::default());
        while let Some(chunk) = chunks.try_next().await? {
            let rows = match chunk.part {
                Some(Part::Rows(batch)) => batch.rows,
                Some(Part::Totals(_)) => return Ok(part),
                Some(Part::Header(_)) | None => continue,
            };
            for row in rows {
                let stage = row.cells[stage_column].parse()?;
                *part.counts.entry(stage).or_default() += 1;
                if part.rows.len() < limit && row.cells[machine_column] > after && stages.contains(&stage) {
                    part.rows.push(row.cells);
                }
            }
        }
        Err(ServiceError::bug("the migration report ended before it was complete"))
    }
}
