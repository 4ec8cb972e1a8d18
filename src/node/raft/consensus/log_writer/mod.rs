//! Commits batches of commands while this node leads: [decides](decide) them on its state and its log, and has the
//! [`Sequencer`] append the result.

use std::sync::Arc;

use strongroom_domain::command::Command;
use strongroom_domain::latest::Answer;
use strongroom_domain::state::StateError;
use strongroom_store::StoreError;
use strongroom_store::format::Payload;
use strongroom_store::metrics::Reader;
use strongroom_store::view::View;
use strongroom_values::ids::LogPosition;

use super::Committed;
use super::decide::decide;
use super::group_commit::{Batched, GroupCommit};
use super::sequencer::{Draft, Sequencer, WriteError};
use crate::duties::Duties;
use crate::raft::storage::Storage;
use crate::raft::storage::blocking::run_blocking;
use crate::raft::types::Raft;

/// Most entries, and most of their bytes, that a decision reads from the log. With more it waits until they are applied.
const PENDING_ENTRIES_MAX: u64 = 64;
const PENDING_MAX_BYTES: usize = 4 * 1024 * 1024;

/// Most machines that a batch may concern if it is decided on a runtime thread. That is a full group of escrows,
/// and takes a few milliseconds. The other runtime threads go on meanwhile.
const IN_PLACE_MACHINES_MAX: usize = 192;
/// The size of a usual command about one machine.
const ONE_MACHINE_BYTES: usize = 320;
/// The size of a contact, the smallest item of a command about many machines.
const CONTACT_BYTES: usize = 48;

/// A command that waits for its decision.
#[derive(Clone)]
pub(super) struct Undecided {
    pub command: Arc<Command>,
    /// Its size when it is encoded.
    pub bytes: usize,
}

impl Batched for Undecided {
    fn bytes(&self) -> usize {
        self.bytes
    }
}

/// The commands that wait for the next batch.
pub(super) type WriteQueue = GroupCommit<Undecided, Result<Committed, WriteError>>;

/// Writes to this node's log. Clones share it.
#[derive(Clone)]
pub(super) struct LogWriter {
    raft: Raft,
    storage: Storage,
    sequencer: Arc<Sequencer>,
}

impl LogWriter {
    pub fn new(raft: Raft, storage: Storage) -> Self {
        Self { raft, storage, sequencer: Arc::default() }
    }

    /// Starts the duty that writes batches.
    pub fn queue(&self, duties: &Duties) -> WriteQueue {
        let writer = self.clone();
        GroupCommit::new(duties, "log-writer", move |batch| {
            let writer = writer.clone();
            async move { writer.write(batch, None).await }
        })
    }

    /// Commits `batch`, usually as one entry, and returns the outcome of each command. With a `term`, it does so only
    /// while this node leads in that one.
    pub async fn write(
        &self,
        batch: Vec<Undecided>,
        term: Option<u64>,
    ) -> Vec<Result<Committed, WriteError>> {
        let mut outcomes = Vec::with_capacity(batch.len());
        while let rest @ [_, ..] = &batch[outcomes.len()..] {
            match self.sequencer.commit(&self.raft, |last| self.draft(rest, last, term)).await {
                Ok((position, answers)) => {
                    outcomes.extend(answers.into_iter().map(|answer| Ok((position, answer).into())));
                }
                // The commands behind one that cannot be decided have done nothing wrong.
                Err(error @ WriteError::Undecidable(_)) => outcomes.push(Err(error)),
                Err(error) => outcomes.resize(batch.len(), Err(error)),
            }
        }
        outcomes
    }

    /// Decides the entry behind `last`.
    async fn draft(
        &self,
        batch: &[Undecided],
        last: LogPosition,
        term: Option<u64>,
    ) -> Result<Draft<Vec<Answer>>, WriteError> {
        // The rows of a wrong state would spread to every replica.
        if self.storage.quarantine.current().is_some() || term.is_some_and(|term| term != last.term) {
            return Err(WriteError::NotLeader(None));
        }
        let commands = Vec::from_iter(batch.iter().map(|undecided| undecided.command.clone()));
        let storage = self.storage.clone();
        let work = move || {
            let Some(view) = state_after(&storage, last)? else { return Ok(Draft::Behind) };
            let (decision, answers) =
                decide(&view, LogPosition { index: last.index + 1, ..last }, &commands)?;
            Ok::<_, StateError>(Draft::Decided(decision, answers))
        };
        let is_short =
            machines_in(batch) <= IN_PLACE_MACHINES_MAX && self.storage.state_store.reads_at_once();
        let done = if is_short { self.storage.blocking.run(work).await } else { run_blocking(work).await };
        match done.map_err(|panic| WriteError::Undecidable(panic.to_string()))? {
            Ok(draft) => Ok(draft),
            Err(error) => Err(self.give_up(&error).await),
        }
    }

    /// Stops this node if its storage has failed, so that another takes over. A row that is missing or does not decode
    /// costs only its command: if the state is wrong, the comparison with the other replicas finds that.
    async fn give_up(&self, error: &StateError) -> WriteError {
        tracing::error!(%error, "the leader cannot decide a request");
        if error.0.downcast_ref().is_some_and(StoreError::is_of_the_database) {
            self.storage.state_store.distrust(error.to_string());
            drop(self.raft.shutdown().await);
        }
        WriteError::Undecidable(error.to_string())
    }
}

/// The state after the entry `last` of the log; `None` if too much before it is not applied, or the log has changed. Blocks.
fn state_after(storage: &Storage, last: LogPosition) -> Result<Option<View>, StoreError> {
    let mut view = storage.state_store.view()?.of(Reader::Apply);
    let next = view.position().map_or(0, |applied| applied.index + 1);
    if (next..next + PENDING_ENTRIES_MAX).contains(&last.index) {
        let records = storage.log.read_blocking(next, last.index + 1, PENDING_MAX_BYTES);
        let pending = records.map_err(StoreError::Log)?.into_iter();
        let pending = pending.map(|(position, record)| Ok((position, Payload::of_entry(position, &record)?)));
        // The first of them may have been applied and purged just now.
        let Ok(after) = view.after(pending.collect::<Result<Vec<_>, StoreError>>()?) else { return Ok(None) };
        view = after;
    }
    Ok(Some(view).filter(|view| view.position() == Some(last)))
}

/// Estimates how many machines a batch concerns. Each costs reads of the database, however few bytes name it.
fn machines_in(batch: &[Undecided]) -> usize {
    batch.iter().map(|undecided| 1 + undecided.bytes.saturating_sub(ONE_MACHINE_BYTES) / CONTACT_BYTES).sum()
}

#[cfg(test)]
mod tests;
