//! Appends the leader's decisions to its log, each directly behind the entry on which it was made.
//!
//! The leader decides on its applied state plus all later entries of its own log, committed or not. openraft appends the
//! decision only if that log still ends where it did. An entry is committed only together with all entries before it, so
//! whatever a decision has read is committed before it is applied or answered. Nothing else has to be remembered, or
//! discarded when another node takes over.
//!
//! A decision without changes, such as that of a retry, is appended too. Its commit shows that the rows which it has read
//! are durable, and that this node still led.
//!
//! This knows neither rules nor storage, and is generic over openraft's runtime, so the simulation runs it too.

use std::time::Duration;

use futures_util::StreamExt as _;
use openraft::alias::LogIdOf;
use openraft::errors::ClientWriteError;
use openraft::impls::leader_id_std::LeaderId;
use openraft::raft::WriteOption;
use openraft::storage::RaftStateMachine;
use openraft::{Raft, RaftTypeConfig};
use strongroom_store::decision::Decision;
use strongroom_values::ids::{LogPosition, NodeId};
use tokio::sync::Mutex;

/// Longest wait for the state to catch up with the log. Every other write waits meanwhile.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);

/// What came of the attempt to decide after some entry.
pub enum Draft<T> {
    /// The entry to append, and what to answer once it is committed.
    Decided(Decision, T),
    /// Too much of the log is not applied yet. Nothing was decided.
    Behind,
}

/// Why a command is not known to be committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WriteError {
    /// A newer leader may have overwritten the entry.
    Discarded,
    /// openraft or the storage has stopped, for this reason.
    Failed(String),
    /// This node cannot decide now. Another node leads, if it is known. Nothing was written.
    NotLeader(Option<NodeId>),
    /// The decision has failed, for this reason. Nothing was written.
    Undecidable(String),
}

/// Orders the decisions of one node.
#[derive(Default)]
pub struct Sequencer {
    /// Held from a look at the end of the log until the append. Without it, all but one of several decisions would be
    /// made in vain. It is fair, so a large batch is not starved.
    turn: Mutex<()>,
}

impl Sequencer {
    /// Calls `decide` with the last entry of the log, and commits its decision as the next one. Returns the position of
    /// that entry once this node has applied it. `decide` must have no other effect: it may be called again.
    ///
    /// # Errors
    /// Those of `decide`, after which nothing was written; otherwise see [`WriteError`].
    pub async fn commit<C, SM, T, F>(
        &self,
        raft: &Raft<C, SM>,
        mut decide: impl FnMut(LogPosition) -> F,
    ) -> Result<(LogPosition, T), WriteError>
    where
        C: RaftTypeConfig<D = Decision, NodeId = NodeId, Term = u64, LeaderId = LeaderId<u64, NodeId>>,
        SM: RaftStateMachine<C>,
        F: Future<Output = Result<Draft<T>, WriteError>>,
    {
        let position = |id: &LogIdOf<C>| LogPosition { term: id.leader_id.term, index: id.index };
        loop {
            let turn = self.turn.lock().await;
            raft.as_leader().map_err(|to| WriteError::NotLeader(to.leader_id))?;
            // Not from the metrics, which lag: openraft answers this after the append of the last turn.
            let last = raft.with_raft_state(|state| state.log_ids.last().copied()).await.map_err(failed)?;
            let last = last.ok_or(WriteError::NotLeader(None))?;
            let Draft::Decided(decision, answer) = decide(position(&last)).await? else {
                let wait = raft.wait(Some(CATCH_UP_TIMEOUT));
                let applied = wait.applied_index_at_least(Some(last.index), "deciding").await;
                applied.map_err(|_| WriteError::NotLeader(None))?;
                continue;
            };
            // Rows name the position of their entry, so the term must be the expected one too. A leader's log ends in
            // an entry of its own term.
            let directly_behind = WriteOption::expect_last_log_id(last).with_leader(last.leader_id);
            let mut results = raft.client_write_many([decision], directly_behind).await.map_err(failed)?;
            drop(turn);
            let result = results.next().await.ok_or_else(|| failed("its replication service has stopped"))?;
            return match result.map_err(failed)? {
                Ok(written) => Ok((position(&written.log_id), answer)),
                // A change of the members has taken the place.
                Err(ClientWriteError::PreconditionFailed(_)) => continue,
                Err(ClientWriteError::ForwardToLeader(to)) => Err(WriteError::NotLeader(to.leader_id)),
                Err(ClientWriteError::LogEntryDiscarded(_)) => Err(WriteError::Discarded),
                Err(other) => Err(failed(other)),
            };
        }
    }
}

fn failed(error: impl ToString) -> WriteError {
    WriteError::Failed(error.to_string())
}
