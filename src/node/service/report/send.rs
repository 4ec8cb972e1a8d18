//! Makes the rows of a report and sends them, on a thread of its own because it reads from disk.

use std::ops::ControlFlow;
use std::sync::Arc;

use serde::Serialize;
use strongroom_domain::computers;
use strongroom_domain::computers::scope::Members;
use strongroom_domain::reports::{AuditedRequest, Cell, RecoveryFilter, ReportBuilder, ReportKind};
use strongroom_domain::trail::query::{Filter, Window};
use strongroom_lists::csv::csv_line;
use strongroom_protocol::proto::report_chunk::Part;
use strongroom_protocol::proto::{Freshness, ReportChunk, ReportHeader, ReportRow, ReportRows, ReportTotals};
use strongroom_store::spool::Spool;
use strongroom_store::spool::sort::Sorter;
use strongroom_store::{StoreError, format};
use strongroom_util::task::spawn_blocking;
use strongroom_values::ids::MachineId;
use tokio::runtime::Handle;

use super::census::KeptCensus;
use super::query::{ReportQuery, SortOrder};
use super::{ReportSource, Service, SourceData, cells};
use crate::raft::NodeError;
use crate::service::ServiceError;
use crate::service::audit::overtaken;
use crate::service::serving::Serving;

/// Most rows of a batch, and about how many bytes.
const BATCH_ROWS: usize = 256;
const BATCH_BYTES: usize = 64 * 1024;

/// The reason why a report ends before its totals.
struct ReportError(ServiceError);

impl<E: Into<NodeError>> From<E> for ReportError {
    fn from(error: E) -> Self {
        Self(error.into().into())
    }
}

/// `Break` once the report has as many rows as the client wants.
type RowResult = Result<ControlFlow<()>, ReportError>;

/// A report in progress.
pub(super) struct ReportSender {
    service: Service,
    serving: Serving<ReportChunk>,
    runtime: Handle,
    order: SortOrder,
    is_csv: bool,
    batch: ReportRows,
    batch_bytes: usize,
    totals: ReportTotals,
}

impl ReportSender {
    pub fn new(service: Service, serving: Serving<ReportChunk>, order: SortOrder, is_csv: bool) -> Self {
        Self {
            service,
            serving,
            runtime: Handle::current(),
            order,
            is_csv,
            batch: ReportRows::default(),
            batch_bytes: 0,
            totals: ReportTotals::default(),
        }
    }

    /// Copies the data that the report needs, and sends the report from the copy.
    pub async fn run(self, query: ReportQuery, freshness: Freshness) {
        let spool = self.service.node.maintenance.reports.spool();
        let source = tokio::select! {
            // The client is gone: stop reading the database too.
            () = self.serving.abandoned() => return,
            source = self.service.report_source(&query, &spool) => source,
        };
        let source = match source {
            Ok(source) => source,
            Err(why) => return self.serving.end(why),
        };
        let header = super::header(&query.machines, &source, freshness);
        let span = tracing::Span::current();
        let served = spawn_blocking(move || {
            let _in_span = span.enter();
            self.serve(header, &query, source, spool);
        });
        // Errors were sent to the client already. After a panic, the missing totals tell that the report is
        // incomplete.
        drop(served.await);
    }

    fn serve(mut self, header: ReportHeader, query: &ReportQuery, source: ReportSource, spool: Spool) {
        if let Err(ReportError(why)) = self.send_all(header, query, source, spool) {
            tracing::info!(why = why.message(), "report ended early");
            self.serving.end(why);
        }
    }

    fn send_all(
        &mut self,
        header: ReportHeader,
        query: &ReportQuery,
        source: ReportSource,
        spool: Spool,
    ) -> Result<(), ReportError> {
        self.send(Part::Header(header))?;
        let mut sorter =
            self.order.column.map(|column| RowSorter { column, sorter: Sorter::new(spool), count: 0 });
        match source.data {
            SourceData::AuditTrail(window, _) => {
                self.report_on_trail(window, source.position.index, &query.recovery, &mut sorter)?;
            }
            SourceData::Census(census) => self.report_on_census(census, query, &mut sorter)?,
            machines => {
                let mut report = ReportBuilder::new(query.machines.clone(), source.rules);
                self.report_on_machines(machines, &query.members, &mut report, &mut sorter)?;
            }
        }
        if let Some(RowSorter { sorter, .. }) = sorter {
            for record in sorter.finish()? {
                let (_, value) = record?;
                if self.send_within_limit(format::decode(&value)?)?.is_break() {
                    break;
                }
            }
        }
        self.flush()?;
        self.send(Part::Totals(self.totals.clone()))
    }

    fn report_on_machines(
        &mut self,
        data: SourceData,
        members: &Members,
        report: &mut ReportBuilder,
        sorter: &mut Option<RowSorter>,
    ) -> Result<(), ReportError> {
        let bundles: Box<dyn Iterator<Item = Result<_, StoreError>>> = match data {
            SourceData::Machine(bundle) => Box::new(std::iter::once(Ok(*bundle))),
            SourceData::Machines(sink) => Box::new(sink.bundles()?),
            SourceData::AuditTrail(..) | SourceData::Census(_) => return Ok(()),
        };
        let mut last = None;
        for (number, bundle) in bundles.enumerate() {
            // A report with few rows may send nothing for a long time.
            if number % BATCH_ROWS == 0 {
                self.check()?;
            }
            let bundle = bundle?;
            if !members.has_bundle(&bundle) {
                continue;
            }
            let rows = report.add(&bundle);
            // A page ends between two machines, because the next page begins after a machine.
            if sorter.is_none() && !rows.is_empty() && self.is_full() {
                self.totals.truncated = true;
                self.totals.next = last.as_ref().map(MachineId::to_string).unwrap_or_default();
                return Ok(());
            }
            for row in rows {
                match sorter {
                    Some(sorter) => sorter.push(row, self.order.descending)?,
                    None => self.send_row(cells(row))?,
                }
            }
            self.totals.machines = report.machines();
            last = Some(bundle.machine.id);
        }
        for row in report.finish() {
            if self.take(row, sorter)?.is_break() {
                return Ok(());
            }
        }
        Ok(())
    }

    fn report_on_census(
        &mut self,
        census: Arc<KeptCensus>,
        ReportQuery { machines: query, members, .. }: &ReportQuery,
        sorter: &mut Option<RowSorter>,
    ) -> Result<(), ReportError> {
        if query.kind == ReportKind::Enterprise {
            let rows;
            (rows, self.totals.machines) = census.select(None, members.scope(), &query.filter).overview();
            // Past the limit, each row only says again that there are more.
            return rows.into_iter().try_for_each(|row| self.take(row, sorter).map(drop));
        }
        let (rows, columns, mut last) =
            (census.rows(members.scope(), query), query.kind.columns(), String::new());
        drop(census);
        rows.read(|cells| {
            if self.totals.machines.is_multiple_of(BATCH_ROWS as u64) {
                self.check()?;
            }
            if sorter.is_none() && !cells.is_empty() && self.is_full() {
                (self.totals.truncated, self.totals.next) = (true, std::mem::take(&mut last));
                return Ok(ControlFlow::Break(()));
            }
            for row in cells.chunks(columns.len()) {
                if let Some(sorter) = sorter {
                    let cell = Cell::of_text(columns[sorter.column].kind, row[sorter.column]);
                    sorter.push_texts(&cell, row, self.order.descending)?;
                } else {
                    row[0].clone_into(&mut last);
                    self.send_row(row.iter().copied())?;
                }
            }
            self.totals.machines += 1;
            Ok(ControlFlow::Continue(()))
        })
    }

    fn report_on_trail(
        &mut self,
        mut window: Window,
        index: u64,
        filter: &RecoveryFilter,
        sorter: &mut Option<RowSorter>,
    ) -> Result<(), ReportError> {
        while !window.is_empty() {
            self.check()?;
            let view = self.service.node.view()?;
            if window.is_overtaken(&view).map_err(NodeError::State)? {
                return Err(ReportError(overtaken()));
            }
            let page = window.next_records(&view, &Filter::default(), false).map_err(NodeError::State)?;
            let mut rows = Vec::new();
            for request in page.iter().filter_map(AuditedRequest::in_record) {
                if !request.passes(&view, filter).map_err(NodeError::State)? {
                    continue;
                }
                let key = computers::key(&view, request.key_id).map_err(NodeError::State)?;
                // As of the report's own index: this view may be newer.
                let key = key.filter(|key| key.position.index <= index);
                rows.push(request.row(key.map(|key| key.kind)));
            }
            // Before anything is sent: the store has to wait for a view.
            drop(view);
            for row in rows {
                if self.take(row, sorter)?.is_break() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Adds a row to `sorter` if there is one, otherwise sends it.
    fn take(&mut self, row: Vec<Cell>, sorter: &mut Option<RowSorter>) -> RowResult {
        let Some(sorter) = sorter else { return self.send_within_limit(cells(row)) };
        sorter.push(row, self.order.descending)?;
        Ok(ControlFlow::Continue(()))
    }

    fn send_within_limit(&mut self, cells: Vec<String>) -> RowResult {
        if self.is_full() {
            self.totals.truncated = true;
            return Ok(ControlFlow::Break(()));
        }
        self.send_row(cells).map(ControlFlow::Continue)
    }

    /// Whether the report has as many rows as the client wants.
    fn is_full(&self) -> bool {
        self.order.limit > 0 && self.totals.rows >= self.order.limit
    }

    fn send_row(
        &mut self,
        cells: impl IntoIterator<Item = impl AsRef<str> + Into<String>>,
    ) -> Result<(), ReportError> {
        self.totals.rows += 1;
        if self.is_csv {
            csv_line(&mut self.batch.csv, cells);
            self.batch_bytes = self.batch.csv.len();
        } else {
            let cells: Vec<String> = cells.into_iter().map(Into::into).collect();
            self.batch_bytes += cells.iter().map(|cell| cell.len() + 4).sum::<usize>();
            self.batch.rows.push(ReportRow { cells });
        }
        if self.batch.rows.len() >= BATCH_ROWS || self.batch_bytes >= BATCH_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), ReportError> {
        if std::mem::take(&mut self.batch_bytes) == 0 {
            return Ok(());
        }
        self.check()?;
        let batch = std::mem::take(&mut self.batch);
        self.send(Part::Rows(batch))
    }

    fn send(&self, part: Part) -> Result<(), ReportError> {
        self.runtime.block_on(self.serving.send(ReportChunk { part: Some(part) })).map_err(ReportError)
    }

    /// Checks whether the report may continue. It can last long after its client was authorised.
    fn check(&self) -> Result<(), ReportError> {
        if self.serving.is_abandoned() {
            return Err(ReportError(ServiceError::cancelled(
                "the report was cancelled, because the client disconnected",
            )));
        }
        self.serving.check().map_err(ReportError)
    }
}

/// Sorts rows by one column, on disk.
struct RowSorter {
    column: usize,
    sorter: Sorter,
    count: u64,
}

impl RowSorter {
    fn push(&mut self, row: Vec<Cell>, descending: bool) -> Result<(), StoreError> {
        self.push_texts(&row[self.column].clone(), &cells(row), descending)
    }

    /// Adds a row that has `cell` in the column.
    fn push_texts(
        &mut self,
        cell: &Cell,
        row: &[impl Serialize],
        descending: bool,
    ) -> Result<(), StoreError> {
        let mut key = cell.sort_key();
        if descending {
            key.iter_mut().for_each(|byte| *byte = !*byte);
        }
        // Rows with the same value keep their order.
        key.extend_from_slice(&self.count.to_be_bytes());
        self.count += 1;
        self.sorter.push(&key, &format::encode(row))
    }
}
