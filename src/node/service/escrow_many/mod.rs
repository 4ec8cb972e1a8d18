//! Escrow of many keys: the stream of an importer.
//!
//! Records are checked and sealed as they arrive, and collected into batches; each batch is one command.
//! Several batches are in flight at once, so that the quorum never waits for the next one. Answers go back in
//! the order of the records. The node stops reading while a full batch waits, and stops committing while its
//! answers are not read. So the memory of one stream is bounded, and so is the number of streams: see
//! [`serving`](super::serving).
//!
//! A record that is refused does not affect the others. A fault that concerns all of them (no quorum in time,
//! an expired certificate, a node that stops) ends the stream. The importer then continues at any node from
//! the first record without an answer.

mod batch;

use std::collections::VecDeque;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesOrdered;
use strongroom_domain::callers::Operation;
use strongroom_protocol::proto::{EscrowManyRequest, EscrowManyResponse, EscrowRequest};
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use self::batch::{Batch, outcome};
use super::authz::Caller;
use super::serving::{ResponseStream, Serving, spawn};
use super::{RequestStream, Service, ServiceError, wire};
use crate::metrics::EscrowOutcome;

/// Most imports at once: more would delay people who wait for a key.
pub const IMPORTS_MAX: usize = 4;
/// Most records in one message.
pub const RECORDS_PER_MESSAGE_MAX: usize = 256;
/// Most batches of one import that wait for a quorum at once.
const BATCHES_IN_FLIGHT_MAX: usize = 4;
/// Answers that wait for the importer to read them.
const ANSWERS_AHEAD: usize = 1;

impl Service {
    /// Imports some keys in one call, for callers that have no streams. Returns the answer to each.
    ///
    /// # Errors
    /// As the stream of an import.
    pub async fn import_some_keys(
        &self,
        caller: &Caller,
        request: EscrowManyRequest,
    ) -> Result<EscrowManyResponse, ServiceError> {
        self.authorize(caller, Operation::EscrowMany)?;
        let (mut records, mut all) = (records_of(request)?, EscrowManyResponse::default());
        while !records.is_empty() {
            let (mut batch, keyring) = (Batch::default(), self.node.keyring()?);
            while !batch.is_full()
                && let Some(record) = records.pop_front()
            {
                batch.add(record, &keyring, self)?;
            }
            let done = self.unless_removed(self.commit_batch(batch, caller)).await?;
            let before = all.answers.len() as u32;
            all.other_machines
                .extend(done.other_machines.into_iter().map(|(place, own)| (before + place, own)));
            all.answers.extend(done.answers);
            all.waiting_users = done.waiting_users.or(all.waiting_users);
        }
        all.answers.iter().for_each(|answer| self.node.options().metrics.escrows.count(outcome(answer)));
        Ok(all)
    }

    /// Starts an import.
    pub async fn escrow_many(
        &self,
        caller: &Caller,
        request: RequestStream<EscrowManyRequest>,
    ) -> Result<ResponseStream<EscrowManyResponse>, ServiceError> {
        self.authorize(caller, Operation::EscrowMany)?;
        let (serving, answers) = Serving::begin(self, caller, self.streams.imports.take()?, ANSWERS_AHEAD);
        let import = KeyImport {
            service: self.clone(),
            caller: caller.clone(),
            unsealed: VecDeque::new(),
            batch: Batch::default(),
            in_flight: FuturesOrdered::new(),
            counts: AnswerCounts::default(),
        };
        spawn(import.serve(serving, request));
        Ok(answers)
    }
}

/// A running import.
struct KeyImport {
    service: Service,
    caller: Caller,
    /// Records that are in no batch yet.
    unsealed: VecDeque<EscrowRequest>,
    batch: Batch,
    /// Batches that wait for a quorum, in the order of their records. They end with the import.
    in_flight: FuturesOrdered<AbortOnDropHandle<Result<EscrowManyResponse, ServiceError>>>,
    counts: AnswerCounts,
}

/// How many records had which answer.
#[derive(Debug, Default)]
struct AnswerCounts {
    kept: u64,
    already_kept: u64,
    refused: u64,
}

impl KeyImport {
    async fn serve(
        mut self,
        serving: Serving<EscrowManyResponse>,
        records: RequestStream<EscrowManyRequest>,
    ) {
        tracing::info!(by = %self.caller.identity, "import started");
        let ended = serving.unless_abandoned(Box::pin(self.work(&serving, records))).await;
        let AnswerCounts { kept, already_kept, refused } = self.counts;
        match ended {
            Ok(()) => {
                tracing::info!(by = %self.caller.identity, kept, already_kept, refused, "import finished")
            }
            Err(error) => {
                let why = error.message();
                tracing::info!(by = %self.caller.identity, kept, already_kept, refused, why, "import ended early");
                serving.end(error);
            }
        }
    }

    /// Answers every record. Records that were read before the stream ended, for whatever reason, are still
    /// answered.
    async fn work(
        &mut self,
        serving: &Serving<EscrowManyResponse>,
        mut records: RequestStream<EscrowManyRequest>,
    ) -> Result<(), ServiceError> {
        let mut end: Option<Result<(), ServiceError>> = None;
        loop {
            self.fill_batch()?;
            if self.may_commit(end.is_some()) {
                self.commit_batch(serving)?;
                continue;
            }
            let is_idle = self.batch.is_empty() && self.in_flight.is_empty();
            if is_idle && let Some(end) = end {
                return end;
            }
            let reads = end.is_none() && self.unsealed.is_empty() && !self.batch.is_full();
            let due = self.batch.due.filter(|_| self.in_flight.len() < BATCHES_IN_FLIGHT_MAX);
            tokio::select! {
                biased;
                Some(done) = self.in_flight.next(), if !self.in_flight.is_empty() => {
                    let failed = |error| ServiceError::bug(format!("storing a batch of keys failed: {error}"));
                    let response = done.map_err(failed)??;
                    self.answer(serving, response).await?;
                }
                message = serving.next(&mut records), if reads => {
                    match message.and_then(|message| message.map(records_of).transpose()) {
                        Ok(Some(records)) => self.unsealed = records,
                        Ok(None) => end = Some(Ok(())),
                        Err(error) => end = Some(Err(error)),
                    }
                }
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    self.commit_batch(serving)?;
                }
            }
        }
    }

    /// Checks and seals records, until the batch is full.
    fn fill_batch(&mut self) -> Result<(), ServiceError> {
        if self.unsealed.is_empty() || self.batch.is_full() {
            return Ok(());
        }
        let keyring = self.service.node.keyring()?;
        while !self.batch.is_full()
            && let Some(record) = self.unsealed.pop_front()
        {
            self.batch.add(record, &keyring, &self.service)?;
        }
        Ok(())
    }

    /// Whether to commit the batch now.
    fn may_commit(&self, ended: bool) -> bool {
        let wanted = self.batch.is_full() || self.in_flight.is_empty() || ended;
        !self.batch.is_empty() && wanted && self.in_flight.len() < BATCHES_IN_FLIGHT_MAX
    }

    fn commit_batch(&mut self, serving: &Serving<EscrowManyResponse>) -> Result<(), ServiceError> {
        serving.check()?;
        let (batch, service, caller) =
            (std::mem::take(&mut self.batch), self.service.clone(), self.caller.clone());
        let work = async move { service.unless_removed(service.commit_batch(batch, &caller)).await };
        self.in_flight.push_back(AbortOnDropHandle::new(spawn(work)));
        Ok(())
    }

    async fn answer(
        &mut self,
        serving: &Serving<EscrowManyResponse>,
        response: EscrowManyResponse,
    ) -> Result<(), ServiceError> {
        for answer in &response.answers {
            let outcome = outcome(answer);
            match outcome {
                EscrowOutcome::Kept => self.counts.kept += 1,
                EscrowOutcome::AlreadyKept => self.counts.already_kept += 1,
                _ => self.counts.refused += 1,
            }
            self.service.node.options().metrics.escrows.count(outcome);
        }
        serving.send(response).await
    }
}

fn records_of(message: EscrowManyRequest) -> Result<VecDeque<EscrowRequest>, ServiceError> {
    wire::check_count("records", message.records.len(), RECORDS_PER_MESSAGE_MAX)?;
    Ok(message.records.into())
}
