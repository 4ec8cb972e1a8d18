//! Long streams: an import, an upload of many documents, a report, a backup, a reading of the audit trail.
//!
//! A stream lasts as long as its client wants. So each kind has few slots ([`StreamSlots`]), and a stream
//! ([`Serving`]) loses its slot when the client stops reading answers or stops sending, even if the
//! connection stays open. The reason comes after the last answer, where a client finds it when it reads on.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::{FutureExt as _, Stream, StreamExt as _, future, stream};
use strongroom_protocol::metadata::carried;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use super::audit::AUDIT_READERS_MAX;
use super::authz::{Caller, stopping};
use super::backup::{BACKUPS_SENT_MAX, FREEZES_MAX};
use super::compliance::UPLOADERS_MAX;
use super::escrow_many::IMPORTS_MAX;
use super::receivers::RECEIVER_TESTS_MAX;
use super::report::{LISTS_MAX, REPORTS_MAX};
use super::{Service, ServiceError};

/// Longest a client may send nothing. A client that comes back later opens a new stream anyway.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Longest a client may leave an answer unread.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `work` in a task of its own, as a part of the current request.
pub(super) fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    strongroom_util::task::spawn(carried(work.boxed()).in_current_span())
}

/// The answers of a streaming operation. An error ends them.
pub type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, ServiceError>> + Send>>;

/// The messages that a client streams to an operation. An error ends them.
pub struct RequestStream<T>(Pin<Box<dyn Stream<Item = Result<T, ServiceError>> + Send>>);

impl<T> RequestStream<T> {
    /// Takes the messages from any stream.
    pub fn new(messages: impl Stream<Item = Result<T, ServiceError>> + Send + 'static) -> Self {
        Self(Box::pin(messages))
    }

    /// The next message; `None` after the last. Cancel safe.
    async fn next(&mut self) -> Result<Option<T>, ServiceError> {
        self.0.next().await.transpose()
    }
}

/// The slots of a node for each kind of stream. Clones share them.
#[derive(Debug, Clone)]
pub struct NodeStreams {
    pub(super) audit_readers: StreamSlots,
    pub(super) backups: StreamSlots,
    pub(super) freezes: StreamSlots,
    pub(super) imports: StreamSlots,
    pub(super) lists: StreamSlots,
    pub(super) receiver_tests: StreamSlots,
    pub(super) reports: StreamSlots,
    pub(super) uploads: StreamSlots,
}

impl Default for NodeStreams {
    fn default() -> Self {
        Self {
            audit_readers: StreamSlots::new("audit trail downloads", AUDIT_READERS_MAX),
            backups: StreamSlots::new("backups", BACKUPS_SENT_MAX),
            freezes: StreamSlots::new("backup hooks", FREEZES_MAX),
            imports: StreamSlots::new("imports", IMPORTS_MAX),
            lists: StreamSlots::new("computer list requests", LISTS_MAX),
            receiver_tests: StreamSlots::new("notification tests", RECEIVER_TESTS_MAX),
            reports: StreamSlots::new("reports", REPORTS_MAX),
            uploads: StreamSlots::new("compliance uploads", UPLOADERS_MAX),
        }
    }
}

/// Slots for streams of one kind. Clones share them.
#[derive(Debug, Clone)]
pub(super) struct StreamSlots {
    streams: &'static str,
    limit: usize,
    free: Arc<Semaphore>,
}

impl StreamSlots {
    /// Slots for `limit` streams; `streams` names them, in the plural.
    fn new(streams: &'static str, limit: usize) -> Self {
        Self { streams, limit, free: Arc::new(Semaphore::new(limit)) }
    }

    /// A slot, free again when it is dropped.
    ///
    /// # Errors
    /// `RESOURCE_EXHAUSTED` if none is free; the client can try other nodes.
    pub(super) fn take(&self) -> Result<OwnedSemaphorePermit, ServiceError> {
        self.free.clone().try_acquire_owned().map_err(|_| {
            let Self { streams, limit, .. } = self;
            let full = ServiceError::resource_exhausted(format!(
                "this node is already running the maximum number of {streams} ({limit})"
            ));
            full.with_hint("try again later, or use another node")
        })
    }
}

/// A stream in progress. It holds a slot.
pub(super) struct Serving<T> {
    /// Whether the stream may continue.
    authorized: Box<dyn Fn() -> Result<(), ServiceError> + Send + Sync>,
    /// Cancelled when this node is stopping.
    draining: CancellationToken,
    answers: mpsc::Sender<T>,
    /// What comes after the last answer.
    why: Arc<OnceLock<ServiceError>>,
    /// Longest an answer may stay unread.
    patience: Duration,
    _slot: OwnedSemaphorePermit,
}

impl<T: Send + 'static> Serving<T> {
    /// Opens the stream of answers to `caller`, who was authorised. At most `ahead` answers wait to be read.
    pub(super) fn begin(
        service: &Service,
        caller: &Caller,
        slot: OwnedSemaphorePermit,
        ahead: usize,
    ) -> (Self, ResponseStream<T>) {
        let certificate = caller.certificate.clone();
        let (draining, service) = (service.draining.clone(), service.clone());
        let authorized = move || service.may_continue(certificate.as_deref());
        Self::open(authorized, draining, slot, ahead, STALL_TIMEOUT)
    }

    fn open(
        authorized: impl Fn() -> Result<(), ServiceError> + Send + Sync + 'static,
        draining: CancellationToken,
        slot: OwnedSemaphorePermit,
        ahead: usize,
        patience: Duration,
    ) -> (Self, ResponseStream<T>) {
        let (answers, taken) = mpsc::channel(ahead);
        let why = Arc::new(OnceLock::new());
        let last = why.clone();
        // Evaluated when all answers before it were read.
        let last = stream::once(async move { last.get().cloned().map(Err) }).filter_map(future::ready);
        let stream = ReceiverStream::new(taken).map(Ok).chain(last);
        (
            Self { authorized: Box::new(authorized), draining, answers, why, patience, _slot: slot },
            Box::pin(stream),
        )
    }

    /// Whether the stream may continue: see [`Service::may_continue`]. A node that is stopping still finishes its
    /// streams.
    pub(super) fn check(&self) -> Result<(), ServiceError> {
        (self.authorized)()
    }

    /// The client's next message; `None` after the last. Cancel safe: the next call waits again.
    ///
    /// # Errors
    /// The error that ended the stream; `UNAVAILABLE` if nothing comes for [`IDLE_TIMEOUT`], or once this
    /// node is stopping.
    pub(super) async fn next<M>(&self, messages: &mut RequestStream<M>) -> Result<Option<M>, ServiceError> {
        tokio::select! {
            biased;
            () = self.draining.cancelled() => Err(stopping()),
            message = timeout(IDLE_TIMEOUT, messages.next()) => message.unwrap_or_else(|_| {
                let seconds = IDLE_TIMEOUT.as_secs();
                let why = format!("the client sent nothing for {seconds} seconds. Start the upload again");
                Err(ServiceError::unavailable(why))
            }),
        }
    }

    /// Sends an answer.
    ///
    /// # Errors
    /// `CANCELLED` if the client is gone, `UNAVAILABLE` if it leaves this answer unread for
    /// [`STALL_TIMEOUT`].
    pub(super) async fn send(&self, answer: T) -> Result<(), ServiceError> {
        match timeout(self.patience, self.answers.send(answer)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(gone()),
            Err(_) => Err(stalled(self.patience)),
        }
    }

    /// Whether the client is gone.
    pub(super) fn is_abandoned(&self) -> bool {
        self.answers.is_closed()
    }

    /// Waits until the client is gone.
    pub(super) async fn abandoned(&self) {
        self.answers.closed().await;
    }

    /// The result of `work`, which is dropped if the client goes first.
    ///
    /// # Errors
    /// As `work`; `CANCELLED` if the client is gone.
    pub(super) async fn unless_abandoned(
        &self,
        work: impl Future<Output = Result<(), ServiceError>>,
    ) -> Result<(), ServiceError> {
        tokio::select! {
            biased;
            () = self.abandoned() => Err(gone()),
            ended = work => ended,
        }
    }

    /// Has the stream end with `why` after its last answer, once this is dropped.
    pub(super) fn end(&self, why: ServiceError) {
        // Cannot fail: a stream ends once.
        let _ = self.why.set(why);
    }
}

fn gone() -> ServiceError {
    ServiceError::cancelled("the request was cancelled, because the client disconnected")
}

fn stalled(waited: Duration) -> ServiceError {
    let why = format!(
        "the node cancelled the request, because its output was not read for {} seconds",
        waited.as_secs()
    );
    ServiceError::unavailable(why)
        .with_hint("redirect the output to a file instead of a pager or a slow program")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::ErrorKind;

    fn open(slots: &StreamSlots, ahead: usize, patience: Duration) -> (Serving<u32>, ResponseStream<u32>) {
        Serving::open(|| Ok(()), CancellationToken::new(), slots.take().unwrap(), ahead, patience)
    }

    #[tokio::test]
    async fn a_client_that_reads_no_answers_loses_its_slot_and_finds_the_reason_after_the_last_one() {
        let slots = StreamSlots::new("streams", 1);
        let (serving, mut answers) = open(&slots, 2, Duration::from_millis(20));
        assert_eq!(slots.take().unwrap_err().kind(), ErrorKind::ResourceExhausted);
        serving.send(1).await.unwrap();
        serving.send(2).await.unwrap();
        let why = serving.send(3).await.unwrap_err();
        assert_eq!(why.kind(), ErrorKind::Unavailable);
        serving.end(why);
        drop(serving);
        drop(slots.take().expect("the slot is free, although the answers are unread"));
        for expected in [1, 2] {
            assert_eq!(answers.next().await.unwrap().unwrap(), expected);
        }
        let told = answers.next().await.unwrap().unwrap_err();
        assert!(told.message().contains("not read for 0 seconds"), "{told}");
        assert!(answers.next().await.is_none());
    }

    #[tokio::test]
    async fn a_complete_stream_ends_without_an_error_and_a_gone_client_is_noticed() {
        let slots = StreamSlots::new("streams", 2);
        let (serving, mut answers) = open(&slots, 1, STALL_TIMEOUT);
        serving.send(1).await.unwrap();
        drop(serving);
        assert_eq!(answers.next().await.unwrap().unwrap(), 1);
        assert!(answers.next().await.is_none());

        let (serving, answers) = open(&slots, 1, STALL_TIMEOUT);
        drop(answers);
        assert_eq!(serving.send(1).await.unwrap_err().kind(), ErrorKind::Cancelled);
        serving.abandoned().await;
        let ended = serving.unless_abandoned(async { Ok(()) }).await;
        assert_eq!(ended.unwrap_err().kind(), ErrorKind::Cancelled, "no more work is done for it");
    }
}
