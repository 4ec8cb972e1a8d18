//! One member of the Raft group.
//!
//! | file | what it does |
//! |---|---|
//! | `peer_side` | answers the Raft messages of other members |
//! | `members` | lists the members and the leader, and connects to them |
//! | `changes` | wakes the duties that wait for a change |
//! | `log_trimming` | takes snapshots and purges the log |

mod changes;
mod log_trimming;
mod members;
mod peer_side;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt as _;
use openraft::RaftMetrics;
use openraft::async_runtime::WatchReceiver;
use strongroom_duties::Duties;
use strongroom_protocol::tls::Tls;
use strongroom_store::directory::DataDir;
use strongroom_store::quarantine::Quarantine;
use strongroom_store::snapshot::SnapshotFile;
use strongroom_util::metrics::Counter;
use strongroom_util::opaque::OpaqueArc;
use strongroom_util::task::spawn;
use strongroom_values::ids::{ClusterId, LogPosition, NodeId};
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

pub use self::members::{LEADER_LOST_ELECTIONS, member_client};
use crate::disk_loss::DiskLoss;
use crate::disk_loss::terms::{NOBODY, move_to_term};
use crate::error::fatal;
use crate::network::Network;
use crate::network::contacts::Contacts;
use crate::network::peers::Peers;
use crate::network::round_trips::RoundTrips;
use crate::quorum::QuorumClock;
use crate::sequencer::Sequencer;
use crate::storage::Storage;
use crate::storage::state_machine::snapshot_of;
use crate::types::{Raft, TypeConfig, Vote};
use crate::{ReplicaError, ReplicaOptions};

/// Interval between two checks whether a stopped replica is released.
const RELEASE_POLL: Duration = Duration::from_millis(5);

/// What keeps a node out of Raft, for reasons that replication does not know.
pub trait Participation: Send + Sync {
    /// Why the node must neither follow nor lead now, if it must not.
    fn exclusion(&self) -> Option<String>;

    /// Whether its state may become the cluster's. If not, it votes and follows, but stands for no election.
    fn may_lead(&self) -> bool;

    /// Whether it has found that another process runs on a copy of its data.
    fn is_clone(&self) -> bool;
}

/// A member of the group. Clones share it.
#[derive(Clone)]
pub struct Replica {
    core: OpaqueArc<Core>,
}

struct Core {
    options: ReplicaOptions,
    raft: Raft,
    storage: Storage,
    /// Keeps the data directory locked while anything may write to it.
    directory: DataDir,
    sequencer: Sequencer,
    /// Cancels every task of this node.
    stop: CancellationToken,
    /// They end at `stop`.
    duties: Duties,
    /// They outlast `stop`, so that requests in flight still get their answers.
    lasting_duties: Duties,
    /// See [`Replica::on_change`].
    changes: watch::Sender<()>,
    peers: Peers,
    cluster: Arc<OnceLock<ClusterId>>,
    /// See [`Replica::leader_changes`].
    leader: watch::Receiver<Option<NodeId>>,
    quorum: QuorumClock,
    contacts: Contacts,
    round_trips: RoundTrips,
    disk_loss: DiskLoss,
    participation: Arc<dyn Participation>,
    /// Dropped last, when the lock of the data directory is released: see [`Replica::released`].
    alive: Arc<()>,
}

impl Replica {
    /// Starts openraft on `storage`, which applies all entries that are known to be committed. A node without a cluster
    /// waits to be added to one. `leader_changes` counts the changes of the leader.
    ///
    /// # Errors
    /// [`ReplicaError::Fatal`] if openraft does not start.
    pub async fn start(
        options: ReplicaOptions,
        (directory, storage): (DataDir, Storage),
        tls: Tls,
        participation: Arc<dyn Participation>,
        leader_changes: Counter,
    ) -> Result<Self, ReplicaError> {
        let disk_loss = DiskLoss::at_start(storage.doubt.current());
        let config = openraft::Config {
            enable_tick: participation.exclusion().is_none(),
            // A recovering or quarantined node must not stand for election as soon as it starts.
            enable_elect: disk_loss.voting_state().votes()
                && storage.quarantine.current().is_none()
                && participation.may_lead(),
            // The log is purged in small steps instead: see `log_trimming`.
            max_in_snapshot_log_to_keep: u64::MAX,
            ..options.consensus(&tls.identity().cluster)?
        };
        let (quorum, cluster, stop) =
            (QuorumClock::default(), Arc::new(OnceLock::new()), CancellationToken::new());
        let peers = Peers::new(tls, cluster.clone());
        let network = Network::new(
            peers.clone(),
            quorum.clone(),
            storage.quarantine.clone(),
            disk_loss.new_term.clone(),
            participation.clone(),
        )
        .until(stop.clone());
        let (log, state_machine) = (storage.log_store(), storage.state_machine());
        let raft =
            Raft::new(options.id, Arc::new(config), network, log, state_machine).await.map_err(fatal)?;
        disk_loss.new_term.begin(raft.clone());
        let lasting_duties = Duties::default();
        let replica = Self {
            core: OpaqueArc::new(Core {
                leader: members::watch_leader(&lasting_duties, &raft, leader_changes),
                duties: lasting_duties.until(&stop),
                lasting_duties,
                changes: watch::Sender::default(),
                sequencer: Sequencer::default(),
                options,
                raft,
                storage,
                directory,
                stop,
                peers,
                cluster,
                quorum,
                contacts: Contacts::default(),
                round_trips: RoundTrips::default(),
                disk_loss,
                participation,
                alive: Arc::default(),
            }),
        };
        replica.watch_quorum();
        replica.watch_changes();
        Ok(replica)
    }

    /// Starts the duties that keep the log short, and that bring this node back after its disk has lost data.
    pub fn start_duties(&self) {
        self.duties().start("log-trimming", self.clone().trim_log());
        self.duties().start("readmission", self.clone().regain_vote());
        self.duties().start("other-history", self.clone().reunite());
    }

    /// Identity, addresses and timing of this node.
    pub fn options(&self) -> &ReplicaOptions {
        &self.core.options
    }

    /// Why this node is quarantined; `None` if it is not. A quarantined node serves no clients, leads only if
    /// no other node can, and sends its state to nobody.
    pub fn quarantine(&self) -> Option<Quarantine> {
        self.core.storage.quarantine.current()
    }

    /// Index of the last applied entry; 0 before the first.
    pub fn applied(&self) -> u64 {
        self.core.storage.state_store.applied_index()
    }

    /// Position of the last applied entry.
    pub fn applied_position(&self) -> LogPosition {
        self.core.storage.state_store.applied().position.unwrap_or_default()
    }

    /// The cluster that this node's calls are addressed to. The node sets it once its state says which that is.
    pub fn own_cluster(&self) -> &OnceLock<ClusterId> {
        &self.core.cluster
    }

    /// openraft's handle. Decisions go through the [`Replica::sequencer`].
    pub fn raft(&self) -> &Raft {
        &self.core.raft
    }

    /// Orders the decisions of this node.
    pub fn sequencer(&self) -> &Sequencer {
        &self.core.sequencer
    }

    /// The log and the state.
    pub fn storage(&self) -> &Storage {
        &self.core.storage
    }

    /// The data directory.
    pub fn directory(&self) -> &DataDir {
        &self.core.directory
    }

    /// The connections to other nodes.
    pub fn peer_clients(&self) -> &Peers {
        &self.core.peers
    }

    /// The latest metrics of openraft.
    pub fn metrics(&self) -> RaftMetrics<TypeConfig> {
        self.core.raft.metrics().borrow_watched().clone()
    }

    /// The background duties. Those that are started through this handle end when this node stops.
    pub fn duties(&self) -> &Duties {
        &self.core.duties
    }

    /// As [`Replica::duties`], for those that answer requests in flight. They end with what they work for.
    pub fn lasting_duties(&self) -> &Duties {
        &self.core.lasting_duties
    }

    /// Spawns the task of a request. It is cancelled when this node stops.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        spawn(self.core.stop.clone().run_until_cancelled_owned(task.boxed()));
    }

    /// The token that cancels every task of this node.
    pub fn stopping(&self) -> &CancellationToken {
        &self.core.stop
    }

    pub(crate) fn disk_loss(&self) -> &DiskLoss {
        &self.core.disk_loss
    }

    pub(crate) fn participation(&self) -> &dyn Participation {
        &*self.core.participation
    }

    /// Replaces the state by a later snapshot that no leader has sent. The caller must know that it is committed, and that
    /// no node has another state at its position.
    ///
    /// # Errors
    /// [`ReplicaError::Fatal`] if it cannot be installed.
    pub async fn install_own(&self, file: SnapshotFile) -> Result<(), ReplicaError> {
        let own =
            self.core.raft.with_raft_state(|state| state.vote_ref().leader_id.term).await.map_err(fatal)?;
        let term = file.position().map_or(0, |position| position.term).max(own + 1);
        // openraft takes a snapshot only from a leader. That term is left at once, so nobody waits for this one.
        let leader = Vote::new_committed(term, NOBODY);
        self.core
            .raft
            .install_full_snapshot(leader, snapshot_of(file).map_err(fatal)?)
            .await
            .map_err(fatal)?;
        move_to_term(&self.core.raft, term + 1).await.map_err(fatal)
    }

    /// Stops openraft and every duty, and closes the storage.
    pub async fn stop(&self) {
        self.core.stop.cancel();
        if let Err(error) = self.core.raft.try_shutdown().await {
            tracing::error!(%error, "stopping the consensus core");
        }
        if let Err(error) = self.core.storage.close().await {
            tracing::error!(%error, "closing the storage");
        }
    }

    /// Resolves when every clone of this handle is dropped, and with them the lock of the data directory. The
    /// future itself holds nothing.
    pub fn released(&self) -> impl Future<Output = ()> + use<> {
        // The count of `core` falls before its fields are dropped, and closing the storage takes time.
        let alive = Arc::downgrade(&self.core.alive);
        async move {
            while alive.strong_count() > 0 {
                sleep(RELEASE_POLL).await;
            }
        }
    }
}
