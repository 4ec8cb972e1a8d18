//! Commits batches of commands while this node leads: [decides](super::decide) them on its state and its log, and has the
//! [sequencer](strongroom_replication::sequencer) append the result.

use std::sync::Arc;

use strongroom_domain::dispatch::{Answer, Command};
use strongroom_domain::state::StateError;
use strongroom_replication::Replica;
use strongroom_replication::group_commit::{Batched, GroupCommit};
use strongroom_replication::sequencer::{Draft, WriteError};
use strongroom_replication::storage::blocking::run_blocking;
use strongroom_store::StoreError;
use strongroom_values::ids::LogPosition;

use super::Committed;
use super::decide::{Rules, decide_by};
use super::keyring::KeyringCache;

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
    replica: Replica,
    keyrings: Arc<KeyringCache>,
    rules: Rules,
}

impl LogWriter {
    pub fn new(replica: Replica, keyrings: Arc<KeyringCache>) -> Self {
        let rules: Rules = Command::apply;
        #[cfg(test)]
        let rules = tests::RULES.try_with(|other| *other).unwrap_or(rules);
        Self { replica, keyrings, rules }
    }

    /// Starts the duty that writes batches.
    pub fn queue(&self) -> WriteQueue {
        let writer = self.clone();
        GroupCommit::new(self.replica.lasting_duties(), "log-writer", move |batch| {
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
            match self
                .replica
                .sequencer()
                .commit(self.replica.raft(), |last| self.draft(rest, last, term))
                .await
            {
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
        if self.replica.storage().quarantine.current().is_some() || term.is_some_and(|term| term != last.term)
        {
            return Err(WriteError::NotLeader(None));
        }
        let commands = Vec::from_iter(batch.iter().map(|undecided| undecided.command.clone()));
        let (storage, keyrings, rules) = (self.replica.storage().clone(), self.keyrings.clone(), self.rules);
        let work = move || {
            let Some(view) = storage.state_after(last)? else { return Ok(Draft::Behind) };
            let (decision, answers) = decide_by(
                rules,
                &keyrings.sealer(),
                &view,
                LogPosition { index: last.index + 1, ..last },
                &commands,
            )?;
            Ok::<_, StateError>(Draft::Decided(decision, answers))
        };
        let is_short =
            machines_in(batch) <= IN_PLACE_MACHINES_MAX && self.replica.storage().state_store.reads_at_once();
        let done =
            if is_short { self.replica.storage().blocking.run(work).await } else { run_blocking(work).await };
        match done.map_err(|panic| WriteError::Failed(panic.to_string()))? {
            Ok(draft) => Ok(draft),
            Err(error) => Err(self.give_up(&error).await),
        }
    }

    /// Stops this node if its storage has failed, so that another takes over. A row that is missing or does not decode
    /// costs only its command: if the state is wrong, the comparison with the other replicas finds that.
    async fn give_up(&self, error: &StateError) -> WriteError {
        tracing::error!(%error, "the leader cannot decide a request");
        if error.0.downcast_ref().is_some_and(StoreError::is_of_the_database) {
            self.replica.storage().state_store.distrust(error.to_string());
            drop(self.replica.raft().shutdown().await);
            return WriteError::Failed(error.to_string());
        }
        WriteError::Undecidable(error.0.to_string())
    }
}

/// Estimates how many machines a batch concerns. Each costs reads of the database, however few bytes name it.
fn machines_in(batch: &[Undecided]) -> usize {
    batch.iter().map(|undecided| 1 + undecided.bytes.saturating_sub(ONE_MACHINE_BYTES) / CONTACT_BYTES).sum()
}

#[cfg(test)]
mod tests;
