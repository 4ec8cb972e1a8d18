//! A node's handling of a request: it forwards the request to the leader and retries, as `raft::consensus::forwarding`
//! does. That module cannot be used here, because it calls the leader over gRPC.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{AsyncRuntime as _, ReadPolicy};
use strongroom_domain::computers;
use strongroom_domain::dispatch::Command;
use strongroom_domain::keys::KeyRecord;
use strongroom_node::raft::Committed;
use strongroom_node::raft::consensus::APPLY_TIMEOUT;
use strongroom_node::raft::leader::{PROPOSE_TIMEOUT, READ_TIMEOUT};
use strongroom_replication::sequencer::WriteError;
use strongroom_values::ids::{KeyId, NodeId, RequestId};
use uuid::Uuid;

use crate::host::Life;
use crate::mutation::Mutation;
use crate::runtime::SimRuntime;
use crate::types::Raft;
use crate::world::World;

/// Between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// Longest an attempt waits for a leader that has fallen silent.
const ATTEMPT: Duration = Duration::from_millis(900);

/// What a quorum read, or a local one, found.
pub struct Seen {
    /// Where the replica stood.
    pub index: u64,
    pub key: Option<KeyRecord>,
}

enum Attempt<T> {
    Done(T),
    /// Somebody else leads, or nobody.
    Again,
}

impl World {
    /// Commits a command that came in at node `at`; `None` if that is not known, or did not happen.
    pub async fn propose(self: &Arc<Self>, at: NodeId, command: &Command) -> Option<Committed> {
        let life = self.life_of(at)?;
        let (world, mut command) = (self.clone(), command.clone());
        let answer = self.at_the_leader(&life, PROPOSE_TIMEOUT, "propose", move |raft| {
            if world.is_mutated(Mutation::RetryAsNewRequest) {
                command.request = RequestId(Uuid::from_u128(world.draw(u64::MAX).into()));
            }
            let (world, command) = (world.clone(), command.clone());
            async move {
                match world.commit(&raft, &command).await {
                    Ok(committed) => Ok(Attempt::Done(committed)),
                    Err(WriteError::NotLeader(_)) => Ok(Attempt::Again),
                    Err(error) => Err(format!("{error:?}")),
                }
            }
        });
        let committed = answer.await.filter(|_| life.is_on())?;
        self.acknowledged(committed.position);
        Some(committed)
    }

    /// Looks a key up at node `at`, after all that was acknowledged before; `None` without a quorum.
    pub async fn quorum_read(self: &Arc<Self>, at: NodeId, key: KeyId) -> Option<Seen> {
        if self.is_mutated(Mutation::ReadWithoutReadIndex) {
            return self.local_read(at, key);
        }
        let life = self.life_of(at)?;
        let index = self.at_the_leader(&life, READ_TIMEOUT, "read index", |raft| async move {
            match raft.get_read_log_id(ReadPolicy::ReadIndex).await {
                Ok((read, _)) => Ok(Attempt::Done(read.index())),
                Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(_))) => Ok(Attempt::Again),
                Err(error) => Err(error.to_string()),
            }
        });
        let (index, raft) = (index.await?, life.raft()?);
        let waited = raft.wait(Some(APPLY_TIMEOUT)).applied_index_at_least(Some(index), "reading").await;
        waited.ok()?;
        self.local_read(at, key)
    }

    /// Looks a key up in the replica of node `at` as it is.
    pub fn local_read(self: &Arc<Self>, at: NodeId, key: KeyId) -> Option<Seen> {
        let storage = self.life_of(at)?.storage().ok()?;
        let view = storage.state_store.view().expect("it is open");
        let key = computers::key(&view, key).expect("read");
        Some(Seen { index: view.position().map_or(0, |position| position.index), key })
    }

    /// Repeats a question at whoever leads until it is answered or time is up.
    async fn at_the_leader<T, F, Fut>(
        self: &Arc<Self>,
        life: &Life,
        limit: Duration,
        what: &'static str,
        mut question: F,
    ) -> Option<T>
    where
        T: Send + 'static,
        F: FnMut(Raft) -> Fut + Clone + Send + 'static,
        Fut: Future<Output = Result<Attempt<T>, String>> + Send,
    {
        let end = Self::elapsed() + limit;
        while life.is_on() && Self::elapsed() < end {
            let raft = life.raft()?;
            let leader = raft.server_metrics().borrow_watched().current_leader;
            let patience = ATTEMPT.min(end - Self::elapsed());
            let answer = match leader {
                None => Err("nobody leads".to_owned()),
                Some(leader) if leader == life.host.id => {
                    let asked = SimRuntime::timeout(patience, question(raft)).await;
                    asked.unwrap_or_else(|_| Err("no answer".to_owned()))
                }
                Some(leader) => {
                    let call = self.call(life, leader, what, question.clone());
                    match SimRuntime::timeout(patience, call).await {
                        Ok(Ok(answer)) => answer,
                        _ => Err("no answer".to_owned()),
                    }
                }
            };
            if let Ok(Attempt::Done(answer)) = answer {
                return Some(answer);
            }
            SimRuntime::sleep(RETRY_INTERVAL).await;
        }
        None
    }
}
