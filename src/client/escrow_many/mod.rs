//! Bulk escrow over one stream, which continues at another node where it breaks.
//!
//! Records without an answer are remembered, and sent again when the stream is reopened. That is safe: each
//! record keeps its request id, and every node treats the same key as the same record.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::{FutureExt as _, Stream, StreamExt as _};
use strongroom_protocol::metadata::TraceId;
use strongroom_protocol::proto::escrow_many_answer::Answer;
use strongroom_protocol::proto::escrow_service_client::EscrowServiceClient;
use strongroom_protocol::proto::{
    EscrowManyAnswer, EscrowManyRequest, EscrowManyResponse, EscrowRequest, RefusedRecord,
};
use strongroom_protocol::signed::parse_fingerprint;
use strongroom_values::ids::{KeyId, Timestamp};
use strongroom_values::sealed::Fingerprint;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Response, Status, Streaming};
use uuid::Uuid;

use super::error::is_temporary;
use super::{Budget, Client, ClientError, ImportedDeposit, Label};

/// Most records that may wait for their answers: enough to fill a node's batches.
pub const UNANSWERED_MAX: usize = 2_048;
/// Most bytes of secrets among them.
const UNANSWERED_MAX_BYTES: usize = 16 * 1024 * 1024;
/// Most records of one message.
pub(super) const RECORDS_PER_MESSAGE_MAX: usize = 64;
/// A message with this many bytes of secrets is full. There is still room for the largest record on top.
pub(super) const MESSAGE_FULL_BYTES: usize = 64 * 1024;
/// Messages that may wait for the connection.
const MESSAGES_AHEAD: usize = 4;
/// Longest silence of a node that owes answers. A node gives up on a batch sooner.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest wait for the end of a stream whose records are all answered.
const END_TIMEOUT: Duration = Duration::from_secs(1);

/// The result for one record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BulkAnswer {
    /// The key is stored.
    Kept(BulkKept),
    /// The record was refused, and would be refused again.
    Refused(BulkRefused),
}

/// A stored key. Not signed: [`Client::escrow`] of the same key returns a receipt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BulkKept {
    /// The id of the key.
    pub key_id: KeyId,
    /// Term of the log entry that first stored it.
    pub term: u64,
    /// Index of that entry.
    pub index: u64,
    /// Keyed hash of the secret.
    pub fingerprint: Fingerprint,
    /// When it was first stored.
    pub at: Timestamp,
    /// It had been stored before.
    pub already_escrowed: bool,
}

/// Why a record was refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BulkRefused {
    /// The gRPC code that a single escrow of this record would fail with.
    pub code: Code,
    /// The field at fault, if any.
    pub field: Option<String>,
    /// The reason.
    pub message: String,
}

impl Client {
    /// Escrows every key that `deposits` yields: a [`Deposit`](strongroom_values::deposit::Deposit) or an [`ImportedDeposit`], each with a tag of
    /// the caller's. Calls `answered` with the tag and the result of each, in their order. Reads at most
    /// [`UNANSWERED_MAX`] records ahead. Ends when all are answered.
    ///
    /// # Errors
    /// Any [`ClientError`]. Answered records stand; the outcome of the others is unknown. Repeating is safe.
    pub async fn escrow_many<T: Send>(
        &self,
        deposits: impl Stream<Item = (T, impl Into<ImportedDeposit>)> + Unpin + Send,
        answered: impl FnMut(T, BulkAnswer) + Send,
    ) -> Result<(), ClientError> {
        let labelled = deposits.map(|(tag, deposit)| (tag, (deposit.into(), Label::default())));
        self.escrow_labelled(labelled, answered).await
    }

    /// As [`Client::escrow_many`], with the serial number and the name of each key's machine.
    ///
    /// # Errors
    /// As [`Client::escrow_many`].
    pub async fn escrow_labelled<T: Send>(
        &self,
        deposits: impl Stream<Item = (T, (ImportedDeposit, Label))> + Unpin + Send,
        mut answered: impl FnMut(T, BulkAnswer) + Send,
    ) -> Result<(), ClientError> {
        self.import_keys(deposits, move |tag, answer, _| answered(tag, answer)).await
    }

    /// As [`Client::escrow_labelled`]. `answered` also gets the machine of a key that is stored under another one than it names.
    pub async fn import_keys<T: Send>(
        &self,
        deposits: impl Stream<Item = (T, (ImportedDeposit, Label))> + Unpin + Send,
        answered: impl FnMut(T, BulkAnswer, Option<String>) + Send,
    ) -> Result<(), ClientError> {
        self.compare_clusters().await;
        let trace = self.import_trace();
        let bulk = Bulk {
            client: self,
            trace: trace.clone(),
            deposits,
            answered,
            unanswered: VecDeque::new(),
            unanswered_bytes: 0,
            exhausted: false,
        };
        Box::pin(bulk.run()).await.map_err(|error| error.with_request_id(&trace))
    }
}

struct Bulk<'a, T, S, F> {
    client: &'a Client,
    trace: TraceId,
    deposits: S,
    answered: F,
    /// Records without an answer. The open stream knows how many of them were sent: the first ones.
    unanswered: VecDeque<Unanswered<T>>,
    unanswered_bytes: usize,
    /// `deposits` is at its end.
    exhausted: bool,
}

struct Unanswered<T> {
    tag: T,
    request_id: String,
    deposit: ImportedDeposit,
    label: Label,
}

/// An open stream to one node.
struct BulkStream {
    /// Dropped when everything is sent.
    requests: Option<mpsc::Sender<EscrowManyRequest>>,
    responses: Streaming<EscrowManyResponse>,
    /// How many of the unanswered records were sent over it.
    sent: usize,
    /// When the node counts as gone if it stays silent.
    silent_until: Instant,
}

impl<T, S, F> Bulk<'_, T, S, F>
where
    S: Stream<Item = (T, (ImportedDeposit, Label))> + Unpin,
    F: FnMut(T, BulkAnswer, Option<String>),
{
    async fn run(mut self) -> Result<(), ClientError> {
        let mut stream: Option<BulkStream> = None;
        loop {
            if self.exhausted && self.unanswered.is_empty() {
                if let Some(BulkStream { requests, mut responses, .. }) = stream {
                    drop(requests);
                    await_end(&mut responses).await;
                }
                return Ok(());
            }
            stream = match stream {
                Some(open) => self.go_on(open).await?,
                None if self.unanswered.is_empty() => {
                    self.wait_for_more().await;
                    None
                }
                None => Some(self.open().await?),
            };
        }
    }

    /// Opens a stream with the first unanswered records, at the first node that answers some of them.
    async fn open(&mut self) -> Result<BulkStream, ClientError> {
        let first = self.message(0);
        let count = first.records.len();
        let trace = self.trace.clone();
        let opened = self.client.pool.call(trace, |channel, budget: Budget| {
            let (requests, messages) = mpsc::channel(MESSAGES_AHEAD);
            // There is room: it is the first message.
            let _ = requests.try_send(first.clone());
            // No deadline: the number of records decides how long it takes.
            let request = budget.unbounded(ReceiverStream::new(messages));
            async move {
                let mut responses =
                    EscrowServiceClient::new(channel).escrow_many(request).await?.into_inner();
                // Wait for the first answer: a node that is cut off accepts records but stores none.
                let response = responses.message().await?;
                let response = response.ok_or_else(|| {
                    Status::unavailable("the connection ended before the node had confirmed all keys")
                })?;
                Ok(Response::new((requests, responses, response)))
            }
        });
        let (requests, responses, response) = opened.await?;
        let silent_until = Instant::now() + ANSWER_TIMEOUT;
        let mut open = BulkStream { requests: Some(requests), responses, sent: count, silent_until };
        self.settle(&mut open, response)?;
        Ok(open)
    }

    /// One step of an open stream; `None` if it broke and another one is needed.
    async fn go_on(&mut self, mut open: BulkStream) -> Result<Option<BulkStream>, ClientError> {
        if self.exhausted && open.sent == self.unanswered.len() {
            // Closing the request side tells the node that no more records follow.
            open.requests = None;
        }
        let owed = open.sent > 0;
        let has_unsent = open.sent < self.unanswered.len();
        let has_full_message = self.unanswered.len() - open.sent >= RECORDS_PER_MESSAGE_MAX;
        let reads = !self.exhausted && self.has_room() && !has_full_message;
        let requests = open.requests.clone().filter(|_| has_unsent);
        let next_message = async {
            match requests {
                Some(requests) => requests.reserve_owned().await.ok(),
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            response = next_response(&mut open.responses, owed.then_some(open.silent_until)) => match response {
                Ok(response) => self.settle(&mut open, response)?,
                // No record was waiting for an answer.
                Err(_) if self.unanswered.is_empty() => return Ok(None),
                Err(status) if is_passing(&status) => return Ok(None),
                Err(status) => return Err(ClientError::from_last_status(status, "the cluster")),
            },
            deposit = self.deposits.next(), if reads => self.take(deposit),
            place = next_message => {
                // Without a permit the node has ended the stream; its status says why.
                if let Some(place) = place {
                    let message = self.message(open.sent);
                    if !owed {
                        open.silent_until = Instant::now() + ANSWER_TIMEOUT;
                    }
                    open.sent += message.records.len();
                    place.send(message);
                } else {
                    open.requests = None;
                }
            }
        }
        Ok(Some(open))
    }

    /// Passes the answers of `response` on to the caller.
    fn settle(&mut self, open: &mut BulkStream, mut response: EscrowManyResponse) -> Result<(), ClientError> {
        open.silent_until = Instant::now() + ANSWER_TIMEOUT;
        self.client.note_waiting(response.waiting_users);
        for (place, answer) in (0_u32..).zip(response.answers) {
            let what = "the node's response has more results than keys were sent";
            let unanswered = if open.sent > 0 { self.unanswered.pop_front() } else { None };
            let Some(Unanswered { tag, deposit, .. }) = unanswered else {
                return Err(ClientError::Malformed { what });
            };
            open.sent -= 1;
            self.unanswered_bytes -= bytes(&deposit);
            (self.answered)(tag, read(answer)?, response.other_machines.remove(&place));
        }
        Ok(())
    }

    fn has_room(&self) -> bool {
        self.unanswered.len() < UNANSWERED_MAX && self.unanswered_bytes < UNANSWERED_MAX_BYTES
    }

    async fn wait_for_more(&mut self) {
        let deposit = self.deposits.next().await;
        self.take(deposit);
    }

    /// Takes a deposit, and those that are ready now for the same message.
    fn take(&mut self, deposit: Option<(T, (ImportedDeposit, Label))>) {
        let (mut taken, mut next) = (0, Some(deposit));
        while let Some(deposit) = next {
            match deposit {
                Some((tag, (deposit, label))) => {
                    self.unanswered_bytes += bytes(&deposit);
                    let request_id = Uuid::new_v4().to_string();
                    self.unanswered.push_back(Unanswered { tag, request_id, deposit, label });
                }
                None => self.exhausted = true,
            }
            taken += 1;
            let goes_on = !self.exhausted && self.has_room() && taken < RECORDS_PER_MESSAGE_MAX;
            next = goes_on.then(|| self.deposits.next().now_or_never()).flatten();
        }
    }

    /// The unanswered records from position `from` on, as many as fit in one message: at least one, if there
    /// is any.
    fn message(&self, from: usize) -> EscrowManyRequest {
        let mut size = 0;
        let records = self.unanswered.iter().skip(from).take(RECORDS_PER_MESSAGE_MAX);
        let records = records.take_while(|unanswered| {
            let fits = size <= MESSAGE_FULL_BYTES;
            size += bytes(&unanswered.deposit);
            fits
        });
        EscrowManyRequest { records: records.map(imported).collect() }
    }
}

/// The next answers; an error if the stream is cut off, or silent until `silent_until`.
async fn next_response(
    responses: &mut Streaming<EscrowManyResponse>,
    silent_until: Option<Instant>,
) -> Result<EscrowManyResponse, Status> {
    let response = match silent_until {
        Some(until) => timeout_at(until, responses.message())
            .await
            .unwrap_or_else(|_| Err(Status::unavailable("the node did not confirm the keys in time")))?,
        None => responses.message().await?,
    };
    response.ok_or_else(|| Status::unavailable("the connection ended before the node had confirmed all keys"))
}

/// Lets the node end a stream that has no more requests. If the client hung up first, the node would log that it ended early.
pub(super) async fn await_end<T>(responses: &mut Streaming<T>) {
    let _ = timeout(END_TIMEOUT, responses.message()).await;
}

/// Whether another node may do better: the connection failed, or the node said "not now".
fn is_passing(status: &Status) -> bool {
    std::error::Error::source(status).is_some() || is_temporary(status.code())
}

fn imported<T>(record: &Unanswered<T>) -> EscrowRequest {
    imported_request(record.request_id.clone(), &record.deposit, &record.label)
}

pub(super) fn imported_request(request_id: String, key: &ImportedDeposit, label: &Label) -> EscrowRequest {
    let ImportedDeposit { deposit, machine_domain, made_at } = key;
    EscrowRequest {
        notes: Some(label.notes.into()),
        serial: label.serial.clone(),
        machine_name: label.name.clone(),
        machine_unit: label.unit.clone(),
        machine_domain: machine_domain.clone(),
        made_at_ms: made_at.map(|at| at.0),
        ..EscrowRequest::new(request_id, deposit)
    }
}

pub(super) fn bytes(ImportedDeposit { deposit, .. }: &ImportedDeposit) -> usize {
    deposit.secret.expose().len() + deposit.package.as_ref().map_or(0, |package| package.expose().len())
}

impl From<RefusedRecord> for BulkRefused {
    fn from(RefusedRecord { code, field, message }: RefusedRecord) -> Self {
        let field = Some(field).filter(|field| !field.is_empty());
        Self { code: Code::from_i32(code), field, message }
    }
}

fn read(answer: EscrowManyAnswer) -> Result<BulkAnswer, ClientError> {
    let malformed =
        || ClientError::Malformed { what: "the node's response about one of the keys cannot be read" };
    match answer.answer.ok_or_else(malformed)? {
        Answer::Kept(kept) => Ok(BulkAnswer::Kept(BulkKept {
            key_id: kept.key_id.parse().map_err(|_| malformed())?,
            term: kept.term,
            index: kept.index,
            fingerprint: parse_fingerprint(&kept.fingerprint).ok_or_else(malformed)?,
            at: Timestamp(kept.at_ms),
            already_escrowed: kept.already_escrowed,
        })),
        Answer::Refused(refused) => Ok(BulkAnswer::Refused(refused.into())),
    }
}

#[cfg(test)]
mod tests;
