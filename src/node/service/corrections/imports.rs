//! What surrounds the rows of an import: the ids of their source, and the counts of what they change.

use strongroom_domain::callers::Operation;
use strongroom_domain::computers::MACHINES_PER_ENTRY_MAX;
use strongroom_domain::computers::names::labels::MachineLabel;
use strongroom_domain::dispatch::Action;
use strongroom_domain::import_log::ImportLog;
use strongroom_domain::import_log::totals::ImportChanges;
use strongroom_domain::imports::preview::{ForeseenKey, ForeseenRow};
use strongroom_domain::imports::sources::{RowDetails, SourceLink};
use strongroom_domain::state::RowsExt as _;
use strongroom_domain::state::cache::Cached;
use strongroom_protocol::proto::{
    self, CountImportRequest, CountImportResponse, JoinSourcesRequest, JoinSourcesResponse,
};
use strongroom_store::transaction::Transaction;
use strongroom_values::ids::{Invalid, LogPosition, MachineId, Timestamp};

use crate::raft::{NodeError, on_own_thread};
use crate::service::authz::{Caller, current_import};
use crate::service::machines::{machine, waiting_users};
use crate::service::{Service, ServiceError, wire};

impl Service {
    /// Joins the keys and machines of an import by the ids that their source has for the machines.
    pub async fn join_sources(
        &self,
        caller: &Caller,
        request: JoinSourcesRequest,
    ) -> Result<JoinSourcesResponse, ServiceError> {
        wire::check_count("rows", request.rows.len(), MACHINES_PER_ENTRY_MAX)?;
        self.authorize_change(caller, Operation::EscrowMany).await?;
        let import = current_import();
        let read = self.read_state(move |view| {
            let view = &Cached::new(view);
            let (mut rows, mut news) = (vec![proto::JoinedRow::default(); request.rows.len()], Vec::new());
            for (row, joined) in request.rows.iter().zip(&mut rows) {
                // A row that is not valid is refused when it is imported.
                let (Ok(link), false) = (link(row), row.is_apart || row.is_replaced) else { continue };
                let link = SourceLink { label: link.label.with_lost_zeros(view)?, ..link };
                let plan = link.plan(view, import, details(row))?;
                joined.machine = plan.machine.map(String::from).unwrap_or_default();
                joined.has_owner = plan.has_owner;
                joined.is_rename = plan.is_rename;
                joined.is_complete = plan.is_complete;
                joined.is_shared = plan.is_shared;
                joined.is_stale = plan.is_stale;
                news.extend(plan.news.filter(|link| !news.contains(link)));
            }
            Ok((rows, news))
        });
        let (rows, links) = read.await?;
        if request.dry_run || links.is_empty() {
            return Ok(JoinSourcesResponse { rows, waiting_users: None });
        }
        let command = caller.import_command(Action::JoinSources { links });
        let committed = self.unless_removed(self.commit_to_end(&command, None)).await?;
        self.node.wait_applied(committed.position.index).await?;
        Ok(JoinSourcesResponse { rows, waiting_users: committed.denial.map(waiting_users) })
    }

    /// Counts what an import has changed, and what further rows would change.
    pub async fn count_import(
        &self,
        caller: &Caller,
        request: CountImportRequest,
    ) -> Result<CountImportResponse, ServiceError> {
        if !request.rows.is_empty() {
            wire::check_count("rows", request.rows.len(), MACHINES_PER_ENTRY_MAX)?;
        }
        self.authorize_change(caller, Operation::EscrowMany).await?;
        let rows = Vec::from_iter(request.rows.into_iter().filter_map(|row| foreseen_row(row).ok()));
        let (command, node) = (caller.import_command(Action::ImportMachines(Vec::new())), self.node.clone());
        let counted = on_own_thread(move || {
            let view = node.view()?;
            let (made, last) =
                (ImportChanges::of(&view, command.request)?, view.position().unwrap_or_default());
            let log =
                view.row::<ImportLog>(&command.request.row_key())?.filter(|log| log.undone_at.is_none());
            let mut copy = Transaction::over(view);
            command.foresee(&mut copy, LogPosition { index: last.index + 1, ..last }, rows)?;
            let with_rows = ImportChanges::of(&copy, command.request)?;
            Ok::<_, NodeError>(CountImportResponse {
                made: Some(message(made)),
                with_rows: Some(message(with_rows)),
                keys: Some(log.map_or(0, |log| log.keys)),
            })
        });
        Ok(counted.await?)
    }
}

fn link(row: &proto::SourceRow) -> Result<SourceLink, Invalid> {
    let label = MachineLabel::read(MachineId::called(&row.machine)?, &row.domain, "", &row.serial);
    let link = SourceLink { source: row.source_id.parse()?, label, key: row.key_id.parse().ok() };
    link.check().map(|()| link)
}

fn details(row: &proto::SourceRow) -> RowDetails {
    RowDetails {
        has_users: !row.users.is_empty(),
        has_uncertain_id: row.has_uncertain_id,
        names_enroller: row.names_enroller,
    }
}

fn foreseen_row(row: proto::ForeseenRow) -> Result<ForeseenRow, Invalid> {
    let said = row.machine.unwrap_or_default();
    let (serial, unit, notes) =
        (said.serial.clone(), said.unit.clone(), wire::row_notes(said.notes.clone())?);
    let machine = machine(said)?;
    let label = MachineLabel::read(machine.machine.clone(), &machine.description.domain, "", &serial);
    let key = row.key.map(|key| foreseen_key(&key, row.made_at_ms.map(Timestamp))).transpose()?;
    Ok(ForeseenRow { machine, label: label.in_unit(&unit), notes, key })
}

fn foreseen_key(key: &proto::ForeseenKey, made_at: Option<Timestamp>) -> Result<ForeseenKey, Invalid> {
    let (id, volume, kind) = (key.key_id.parse()?, key.volume.parse()?, key.kind.parse()?);
    Ok(ForeseenKey { id, lacks_id: key.lacks_id, volume, kind, made_at })
}

fn message(changes: ImportChanges) -> proto::ImportChanges {
    let ImportChanges {
        machines_added,
        namesakes_added,
        machines_retired,
        assignments_added,
        assignments_ended,
    } = changes;
    proto::ImportChanges {
        machines_added,
        namesakes_added,
        machines_retired,
        assignments_added,
        assignments_ended,
    }
}
