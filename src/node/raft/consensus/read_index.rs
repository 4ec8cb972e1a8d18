//! Quorum reads: confirms that the leader still leads, once for many readers.
//!
//! This is ReadIndex (Raft dissertation, §6.4): the leader notes its commit index and has a majority confirm
//! that it still leads; any replica that has applied that index may then answer. A reader cannot use a
//! confirmation that is already in progress, because it may have noted an index from before a write that the
//! reader knows of. It waits for the next one.

use std::future::Future;
use std::sync::Arc;

use openraft::ReadPolicy;
use openraft::errors::{LinearizableReadError, RaftError};
use strongroom_protocol::proto::peer::ReadIndexRequest;
use strongroom_values::ids::NodeId;
use strongroom_values::mutation::Mutation;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::forwarding::refused_or;
use super::leader::{Attempt, READ_TIMEOUT};
use super::{Consensus, fatal};
use crate::raft::error::NodeError;
use strongroom_duties::{Duties, Failure, report};

/// Most readers that wait for one confirmation. Beyond it, readers are told to try again.
pub const READERS_MAX: usize = 4_096;

impl Consensus {
    /// Returns a log index. A replica that has applied it has every write acknowledged before this call.
    ///
    /// # Errors
    /// [`NodeError::NoQuorum`] after [`READ_TIMEOUT`].
    pub async fn read_index(&self) -> Result<u64, Arc<NodeError>> {
        if Mutation::SkipReadIndex.is_active() {
            return Ok(self.applied());
        }
        confirmed_index(self.core.reads.get()).await
    }

    /// As [`Consensus::read_index`], but only if this node leads. Answers peers.
    ///
    /// # Errors
    /// [`NodeError::NotLeader`] if it does not.
    pub async fn read_index_as_leader(&self) -> Result<u64, Arc<NodeError>> {
        confirmed_index(self.core.leader_reads.get()).await
    }

    /// Confirms that this node leads, and waits until it has applied everything committed before this call.
    pub(in crate::raft) async fn confirm_and_apply(&self) -> Result<(), NodeError> {
        let index = self.read_index_as_leader().await.map_err(|error| match &*error {
            NodeError::NotLeader(leader) => NodeError::NotLeader(*leader),
            NodeError::NoQuorum(waited) => NodeError::NoQuorum(*waited),
            error => NodeError::Fatal(error.to_string()),
        })?;
        self.wait_applied(index).await
    }

    /// Starts one batch of readers for this node's clients, and one for peers
    /// that take this node for the leader.
    pub(in crate::raft) fn start_reads(&self, duties: &Duties) {
        // Weak, so that the tasks do not keep alive the node that owns them.
        let weak = self.downgrade();
        let node = move || {
            let stopping = || NodeError::Fatal("it is shutting down".to_owned());
            weak.upgrade().map(|core| Self { core }).ok_or_else(stopping)
        };
        let leader_reads = ReadIndex::new(duties, "leader-reads", {
            let node = node.clone();
            move || {
                let node = node();
                async move { node?.confirm_leadership().await }
            }
        });
        let reads = ReadIndex::new(duties, "quorum-reads", move || {
            let node = node();
            async move {
                let node = node?;
                let index = node.ask_leader(READ_TIMEOUT, |leader| node.read_index_at(leader)).await;
                index.map_err(|error| match error {
                    // A read changes nothing, so its outcome is never uncertain.
                    NodeError::Unconfirmed(waited) => NodeError::NoQuorum(waited),
                    error => error,
                })
            }
        });
        // Called once per node, so both are still empty.
        let _ = self.core.leader_reads.set(leader_reads);
        let _ = self.core.reads.set(reads);
    }

    /// Asks `leader`, which may be this node, for a confirmed index.
    async fn read_index_at(&self, leader: NodeId) -> Result<Attempt<u64>, NodeError> {
        if leader == self.options().id {
            return Ok(self.read_index_as_leader().await.map_or(Attempt::NotBegun, Attempt::Done));
        }
        let Some(mut client) = self.member_client(leader) else { return Ok(Attempt::NotBegun) };
        Ok(match client.read_index(ReadIndexRequest {}).await {
            Ok(answer) => Attempt::Done(answer.into_inner().index),
            Err(status) => refused_or(status, Attempt::NotBegun),
        })
    }

    async fn confirm_leadership(&self) -> Result<u64, NodeError> {
        // Not by the lease: a paused clock would extend it, and `disk_loss::terms` overrides it.
        match self.raft().get_read_log_id(ReadPolicy::ReadIndex).await {
            Ok((read, _)) => Ok(read.index()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(to))) => {
                Err(NodeError::NotLeader(to.leader_id))
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                Err(NodeError::NoQuorum(READ_TIMEOUT))
            }
            Err(RaftError::Fatal(error)) => Err(fatal(error)),
        }
    }
}

async fn confirmed_index(reads: Option<&ReadIndex>) -> Result<u64, Arc<NodeError>> {
    let reads = reads.ok_or_else(|| NodeError::Fatal("it has not finished starting".to_owned()))?;
    // A reader that arrives during a confirmation that fails would otherwise wait for two timeouts.
    timeout(READ_TIMEOUT, reads.confirm()).await.map_err(|_| NodeError::NoQuorum(READ_TIMEOUT))?
}

type WaitingReader = oneshot::Sender<Result<u64, Arc<NodeError>>>;

/// Collects readers and confirms an index for all of them at once.
#[derive(Clone)]
pub struct ReadIndex {
    arrivals: mpsc::Sender<WaitingReader>,
}

impl ReadIndex {
    /// Starts the duty `name`, which calls `confirm` for each batch of readers. It ends when this value is dropped.
    pub fn new<F>(duties: &Duties, name: &str, confirm: impl Fn() -> F + Send + 'static) -> Self
    where
        F: Future<Output = Result<u64, NodeError>> + Send,
    {
        let (arrivals, mut arrived) = mpsc::channel::<WaitingReader>(READERS_MAX);
        duties.start(name, async move {
            let mut readers = Vec::new();
            while arrived.recv_many(&mut readers, READERS_MAX).await > 0 {
                let index = confirm().await;
                report(index.as_ref().map(drop).map_err(Failure::from));
                let index = index.map_err(Arc::new);
                for reader in readers.drain(..) {
                    // The reader may have given up.
                    let _ = reader.send(index.clone());
                }
            }
        });
        Self { arrivals }
    }

    /// Returns an index confirmed after this call began.
    ///
    /// # Errors
    /// The error of the confirmation, or [`NodeError::Overloaded`] beyond [`READERS_MAX`] waiting readers.
    pub async fn confirm(&self) -> Result<u64, Arc<NodeError>> {
        let (reader, index) = oneshot::channel();
        self.arrivals
            .try_send(reader)
            .map_err(|_| NodeError::Overloaded { what: "simultaneous lookups", limit: READERS_MAX })?;
        index.await.map_err(|_| NodeError::Fatal("it is shutting down".to_owned()))?
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use tokio::sync::Semaphore;

    use super::*;
    use crate::raft::Node;
    use crate::server::in_process::{Fixture, until};

    /// Repeats the question, as readers do: on a busy machine a voter may answer too late.
    async fn wait_until_followed(node: &Node) {
        let term = node.vitals().term;
        while node.confirm_leadership().await.is_err() {
            assert_eq!(node.vitals().term, term, "another leads");
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_replaced_leader_is_no_longer_followed() {
        let fixture = Fixture::new(3);
        let [first, second, third] = fixture.three().await;
        wait_until_followed(&first.node).await;
        first.node.raft().trigger().transfer_leader(2).await.unwrap();
        until("the others follow node 2", || {
            [&second, &third].iter().all(|other| other.node.leader() == Some(2))
        })
        .await;
        assert!(first.node.confirm_leadership().await.is_err());
        wait_until_followed(&second.node).await;
        for running in [first, second, third] {
            running.stop().await;
        }
    }

    #[tokio::test]
    async fn readers_share_a_confirmation_that_began_after_they_arrived() {
        let began = Arc::new(AtomicU64::new(0));
        let gate = Arc::new(Semaphore::new(0));
        let reads = {
            let (began, gate) = (began.clone(), gate.clone());
            ReadIndex::new(&Duties::default(), "reads", move || {
                let (began, gate) = (began.clone(), gate.clone());
                async move {
                    let round = began.fetch_add(1, Ordering::SeqCst) + 1;
                    gate.acquire().await.expect("the gate stays open").forget();
                    Ok(round)
                }
            })
        };
        let read = || {
            let reads = reads.clone();
            tokio::spawn(async move { reads.confirm().await.expect("confirms") })
        };
        let first = read();
        while began.load(Ordering::SeqCst) < 1 {
            tokio::task::yield_now().await;
        }
        let late: Vec<_> = (0..100).map(|_| read()).collect();
        // All of them arrive during the first confirmation.
        while reads.arrivals.capacity() > READERS_MAX - 100 {
            tokio::task::yield_now().await;
        }
        gate.add_permits(2);
        assert_eq!(first.await.expect("ran"), 1);
        for reader in late {
            assert_eq!(reader.await.expect("ran"), 2, "never the confirmation that began before it arrived");
        }
        assert_eq!(began.load(Ordering::SeqCst), 2);
    }
}
