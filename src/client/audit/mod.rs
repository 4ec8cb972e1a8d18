//! Reading the audit trail from any node: a stream that breaks goes on at another one.

use std::time::Duration;

use strongroom_protocol::metadata::TraceId;
use strongroom_protocol::proto::audit_part::Part;
use strongroom_protocol::proto::audit_service_client::AuditServiceClient;
use strongroom_protocol::proto::{
    AuditBegin, AuditPage, AuditPart, CheckpointsRequest, CheckpointsResponse, EvidenceRequest,
    ReadAuditRequest,
};
use strongroom_protocol::signed::evidence::EVIDENCE_MAX_BYTES;
use strongroom_trail::ChainHead;
use tonic::Streaming;

use super::attempts::made_here;
use super::{Budget, Client, ClientError};

/// Longest time a node may take for one page: it reads a few hundred records.
const PAGE_TIMEOUT: Duration = Duration::from_secs(20);
/// Longest time a node may take for the evidence: it counts the fleet, and checks the whole trail.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(1_800);

/// A stream of records of the audit trail.
pub struct AuditTrail {
    client: Client,
    /// The part that is still to be read.
    request: ReadAuditRequest,
    stream: Streaming<AuditPart>,
    trace: TraceId,
    begin: AuditBegin,
    /// Whether a page has come since the stream was opened.
    progress: bool,
    /// Whether all pages have come.
    complete: bool,
}

impl Client {
    /// Reads the audit trail.
    ///
    /// # Errors
    /// Any [`ClientError`] of the beginning; later ones come from [`AuditTrail::next`].
    pub async fn read_audit(&self, request: &ReadAuditRequest) -> Result<AuditTrail, ClientError> {
        let trace = TraceId::draw();
        let (stream, begin) = self.open_audit(request, &trace).await?;
        let mut request = request.clone();
        // The end is fixed now, also for other nodes that continue the stream; `min_index` makes sure that
        // they have it.
        request.to = if request.to == 0 { begin.head } else { request.to.min(begin.head) };
        request.min_index = begin.freshness.as_ref().map_or(0, |freshness| freshness.applied);
        request.consistency = strongroom_protocol::proto::Consistency::Local.into();
        let complete = request.after >= request.to;
        Ok(AuditTrail { client: self.clone(), request, stream, trace, begin, progress: false, complete })
    }

    /// Each member's signed checkpoint of its audit trail.
    pub async fn audit_checkpoints(&self) -> Result<CheckpointsResponse, ClientError> {
        self.call(|_| CheckpointsRequest {}).await
    }

    /// The signed report for a period, as the text of its file.
    pub async fn audit_evidence(&self, request: EvidenceRequest) -> Result<String, ClientError> {
        let open = |channel, budget: Budget| async move {
            let mut client = AuditServiceClient::new(channel).max_decoding_message_size(EVIDENCE_MAX_BYTES);
            client.evidence(budget.unbounded(request)).await
        };
        Ok(self.begin_stream(EVIDENCE_TIMEOUT, open).await?.0.document)
    }

    async fn open_audit(
        &self,
        request: &ReadAuditRequest,
        trace: &TraceId,
    ) -> Result<(Streaming<AuditPart>, AuditBegin), ClientError> {
        let open = |channel, budget: Budget| {
            // No deadline: the length of the trail decides how long it takes.
            let request = budget.unbounded(request.clone());
            async move { AuditServiceClient::new(channel).read(request).await }
        };
        let mut stream = self.pool.call(trace.clone(), open).await?;
        match next_part(&mut stream, trace).await? {
            Part::Begin(begin) => Ok((stream, begin)),
            Part::Page(_) => {
                Err(ClientError::Malformed { what: "the node sent the audit trail without its header" })
            }
        }
    }
}

impl AuditTrail {
    /// The head of the trail, as the first answering node gave it.
    pub fn begin(&self) -> &AuditBegin {
        &self.begin
    }

    /// The last record that the node says has expired; zeros if none has. The records that follow must confirm it.
    pub fn last_expired(&self) -> ChainHead {
        let hash = self.begin.expired_hash[..].try_into().unwrap_or_default();
        ChainHead { sequence: self.begin.expired_to, hash }
    }

    /// The next page, or `None` at the end.
    ///
    /// # Errors
    /// Any [`ClientError`]. Earlier pages stay valid.
    pub async fn next(&mut self) -> Result<Option<AuditPage>, ClientError> {
        while !self.complete {
            match next_part(&mut self.stream, &self.trace).await {
                Ok(Part::Page(page)) => {
                    self.note(&page);
                    return Ok(Some(page));
                }
                Ok(Part::Begin(_)) => {
                    return Err(ClientError::Malformed {
                        what: "the node sent the header of the audit trail twice",
                    });
                }
                // Only after some progress: otherwise a node that always breaks off would be asked for ever.
                Err(ClientError::Unavailable { .. } | ClientError::Temporary(_)) if self.progress => {
                    self.progress = false;
                    (self.stream, _) = self.client.open_audit(&self.request, &self.trace).await?;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    fn note(&mut self, page: &AuditPage) {
        self.progress = true;
        if self.request.newest_first {
            self.request.to = page.reached;
            // There is nothing below the first record, and 0 in a request means the newest one.
            self.complete = page.reached <= self.request.after;
        } else {
            self.request.after = page.reached;
            self.complete = page.reached >= self.request.to;
        }
        if self.request.limit > 0 {
            self.request.limit = self.request.limit.saturating_sub(page.records.len() as u64);
            self.complete |= self.request.limit == 0;
        }
    }
}

async fn next_part(stream: &mut Streaming<AuditPart>, trace: &TraceId) -> Result<Part, ClientError> {
    let broken = |waited, what| ClientError::broken_off(waited, what, trace);
    match tokio::time::timeout(PAGE_TIMEOUT, stream.message()).await {
        Ok(Ok(Some(AuditPart { part: Some(part) }))) => Ok(part),
        Ok(Ok(Some(AuditPart { part: None }))) => Err(ClientError::Malformed {
            what: "the node sent audit data that this version of Strongroom cannot read",
        }),
        // A node marks the end: a stream that ends without that mark was cut off.
        Ok(Ok(None)) => {
            Err(broken(Duration::ZERO, "the download of the audit trail ended before it was complete"))
        }
        Ok(Err(status)) if made_here(&status) => {
            Err(broken(Duration::ZERO, "the connection was lost during the download of the audit trail"))
        }
        Ok(Err(status)) => Err(ClientError::from_last_status(status, "the cluster").with_request_id(trace)),
        Err(_) => Err(broken(PAGE_TIMEOUT, "the download of the audit trail timed out")),
    }
}

#[cfg(test)]
mod tests;
