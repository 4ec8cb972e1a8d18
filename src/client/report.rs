//! Reports, from the first node that can make them.

use std::time::Duration;

use strongroom_protocol::metadata::TraceId;
use strongroom_protocol::proto::compliance_service_client::ComplianceServiceClient;
use strongroom_protocol::proto::report_chunk::Part;
use strongroom_protocol::proto::{
    ReportChunk, ReportHeader, ReportRequest, ReportRow, ReportRows, ReportTotals,
};
use tonic::Streaming;

use super::stream::next;
use super::{Budget, Client, ClientError};

/// Longest time for the next batch of rows. Before the first one, a node collects and perhaps sorts all rows.
const ROWS_TIMEOUT: Duration = Duration::from_secs(300);

/// A report, streamed.
pub struct Report {
    header: ReportHeader,
    stream: Streaming<ReportChunk>,
    trace: TraceId,
    totals: Option<ReportTotals>,
}

impl Client {
    /// Begins a report at the first node that can make it, which sends the header once it has collected its
    /// rows. The whole report describes one state of one node: if that node goes away, start again.
    ///
    /// # Errors
    /// Any [`ClientError`] of the beginning; later ones come from [`Report::next`].
    pub async fn report(&self, request: &ReportRequest) -> Result<Report, ClientError> {
        let open = |channel, budget: Budget| {
            // No deadline: the length of the report decides how long it takes.
            let request = budget.unbounded(request.clone());
            async move { ComplianceServiceClient::new(channel).report(request).await }
        };
        match self.begin_stream(ROWS_TIMEOUT, open).await? {
            (ReportChunk { part: Some(Part::Header(header)) }, stream, trace) => {
                Ok(Report { header, stream, trace, totals: None })
            }
            _ => Err(ClientError::Malformed { what: "the node sent the report without its header" }),
        }
    }
}

impl Report {
    /// The state that the report describes, and its columns.
    pub fn header(&self) -> &ReportHeader {
        &self.header
    }

    /// The next rows, or `None` at the end.
    ///
    /// # Errors
    /// Any [`ClientError`]: the rows so far are only a part of the report.
    pub async fn next(&mut self) -> Result<Option<Vec<ReportRow>>, ClientError> {
        Ok(self.next_batch().await?.map(|batch| batch.rows))
    }

    /// As [`Report::next`], also for a request that asks for CSV.
    ///
    /// # Errors
    /// As [`Report::next`].
    pub async fn next_batch(&mut self) -> Result<Option<ReportRows>, ClientError> {
        if self.totals.is_some() {
            return Ok(None);
        }
        match next(&mut self.stream, &self.trace, ROWS_TIMEOUT, "the report").await?.part {
            Some(Part::Rows(batch)) => Ok(Some(batch)),
            Some(Part::Totals(totals)) => {
                self.totals = Some(totals);
                Ok(None)
            }
            Some(Part::Header(_)) | None => Err(ClientError::Malformed {
                what: "the node sent report data that this version of Strongroom cannot read",
            }),
        }
    }

    /// The totals, after [`Report::next`] has returned `None`.
    pub fn totals(&self) -> Option<&ReportTotals> {
        self.totals.as_ref()
    }
}
