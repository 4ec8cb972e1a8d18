//! The consensus core of a node: commits commands, confirms reads, and knows the members and this replica.
//!
//! Its fields are private to this folder. The rest of the program, including the background tasks,
//! uses the methods of [`Consensus`]:
//!
//! | file | what it does |
//! |---|---|
//! | [`leader`] | the write path: commits a command, at this node or through the leader |
//! | [`forwarding`] | sends commands to the leader, and commits those that other nodes send |
//! | `group_commit` | batches commands that arrive while others are in flight |
//! | `log_writer` | at the leader: commits a batch, with the next two |
//! | [`decide`] | runs the rules, and turns their changes into a log entry |
//! | [`sequencer`] | appends that entry directly behind the one on which it was decided |
//! | `read_index`, `quorum` | quorum reads: confirm that the leader still leads |
//! | `replica`, `keyring` | read this replica, and open its keyring |
//! | `members` | lists the members and the leader, and connects to them |
//! | `changes` | wakes the duties that wait for a change |
//! | `peer_side` | answers the Raft messages of other members |

mod changes;
pub mod decide;
pub mod forwarding;
mod group_commit;
mod keyring;
pub mod leader;
mod log_writer;
mod members;
mod options;
mod peer_side;
pub(in crate::raft) mod quorum;
mod read_index;
mod replica;
pub mod sequencer;

use std::future::Future;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt as _;
use openraft::RaftMetrics;
use openraft::async_runtime::WatchReceiver;
use strongroom_domain::access::credentials::revocation::{ListPart, ListRecord};
use strongroom_domain::command::{Action, Command};
use strongroom_domain::latest::{AddedAction, AnyAction, Source};
use strongroom_domain::reports::lookup;
use strongroom_domain::state::features::FeatureLevel;
use strongroom_protocol::tls::{RevocationList, Tls};
use strongroom_store::directory::DataDir;
use strongroom_store::quarantine::Quarantine;
use strongroom_util::opaque::{OpaqueArc, OpaqueWeak};
use strongroom_util::task::spawn;
use strongroom_values::certificates::ListHeading;
use strongroom_values::ids::{ClusterId, NodeId, RequestId};
use tokio::sync::{Semaphore, watch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use self::forwarding::Forwarding;
pub use self::keyring::AuthorityChange;
use self::keyring::KeyringCache;
pub(super) use self::keyring::KeyringChange;
pub use self::leader::Committed;
use self::leader::PROPOSALS_MAX_KIB;
use self::log_writer::{LogWriter, WriteQueue};
pub use self::members::LEADER_LOST_ELECTIONS;
pub use self::options::NodeOptions;
use self::quorum::QuorumClock;
use self::read_index::ReadIndex;
pub use self::replica::APPLY_TIMEOUT;
use super::admission::call_back::CallBacks;
use super::admission::clock_skew::{Clock, Skew};
use super::admission::disk_space::DiskSpace;
use super::admission::feature_level;
use super::admission::kin::Learned;
use super::admission::removed::Removal;
use super::admission::strays::Strays;
use super::admission::succession::Succession;
use super::disk_loss::DiskLoss;
use super::disk_loss::salvage::as_node::ListParts;
use super::error::NodeError;
use super::membership::MembershipLock;
use super::network::Network;
use super::network::contacts::Contacts;
use super::network::peers::Peers;
use super::network::round_trips::RoundTrips;
use super::now;
use super::stop_reason::StopReason;
use super::storage::{HeldLog, Storage};
use super::types::{Raft, TypeConfig};
use crate::duties::Duties;
use crate::seal::NodeKey;

/// Interval between two checks whether a stopped node is released.
const RELEASE_POLL: Duration = Duration::from_millis(5);

/// The consensus core of this node. Clones share it.
#[derive(Clone)]
pub struct Consensus {
    core: OpaqueArc<Core>,
}

struct Core {
    options: NodeOptions,
    raft: Raft,
    storage: Storage,
    /// Keeps the data directory locked while anything may write to it.
    directory: DataDir,
    /// Cancels every task of this node.
    stop: CancellationToken,
    /// They end at `stop`.
    duties: Duties,
    /// See [`Consensus::on_change`].
    changes: watch::Sender<()>,
    peers: Peers,
    /// The cluster that this node's calls are addressed to. Empty until the node belongs to one.
    cluster: Arc<OnceLock<ClusterId>>,
    keyring: KeyringCache,
    /// See [`Consensus::leader_changes`].
    leader: watch::Receiver<Option<NodeId>>,
    quorum: QuorumClock,
    contacts: Contacts,
    round_trips: RoundTrips,
    list_parts: ListParts,
    /// Free memory for commands in flight, in KiB.
    proposals: Arc<Semaphore>,
    log_writer: LogWriter,
    write_queue: WriteQueue,
    forwarding: Forwarding,
    reads: OnceLock<ReadIndex>,
    leader_reads: OnceLock<ReadIndex>,
    membership_lock: MembershipLock,
    /// Keeps the node from voting while its disk may have lost data.
    disk_loss: DiskLoss,
    /// Keeps a removed node from serving.
    removal: Removal,
    /// Keeps a node from serving while a related cluster serves in its place.
    succession: Succession,
    learned: Learned,
    /// Keeps a clone from serving.
    call_backs: CallBacks,
    strays: Strays,
    /// Keeps the node from stamping commands while its clock is wrong.
    clock: Clock,
    /// Keeps the node from taking deferrable commands while disks are full.
    disk_space: DiskSpace,
    /// Dropped last, when the lock of the data directory is released: see [`Consensus::released`].
    alive: Arc<()>,
}

impl Consensus {
    /// Starts the consensus core on `storage`. A node without a cluster waits to be added to one.
    ///
    /// # Errors
    /// [`NodeError::Fatal`] if openraft does not start; otherwise as [`check_start`].
    pub(super) async fn start(
        options: NodeOptions,
        directory: DataDir,
        storage: Storage,
        tls: Tls,
        key: NodeKey,
    ) -> Result<Self, NodeError> {
        let disk_loss = DiskLoss::at_start(storage.doubt.current());
        let succession = Succession::load(&directory);
        let config = openraft::Config {
            enable_tick: succession.takes_part(),
            // A recovering or quarantined node must not stand for election as soon as it starts.
            enable_elect: disk_loss.voting_state().votes() && storage.quarantine.current().is_none(),
            // The log is purged in small steps instead: see `maintenance::log_trimming`.
            max_in_snapshot_log_to_keep: u64::MAX,
            ..options.consensus(&tls.identity().cluster)?
        };
        let removal = Removal::load(&directory)?;
        let quorum = QuorumClock::default();
        let cluster = Arc::new(OnceLock::new());
        let peers = Peers::new(tls, cluster.clone());
        let stop = CancellationToken::new();
        let call_backs = CallBacks::default();
        let network = Network::new(
            peers.clone(),
            quorum.clone(),
            storage.quarantine.clone(),
            disk_loss.new_term.clone(),
            call_backs.found_clone.clone(),
        )
        .until(stop.clone());
        let (log, state_machine) = (storage.log_store(), storage.state_machine());
        let raft =
            Raft::new(options.id, Arc::new(config), network, log, state_machine).await.map_err(fatal)?;
        // openraft has now applied all entries known to be committed, which may be more than the database
        // contained, so the feature level is checked again. Nothing may fail after this point: a failed start
        // must not leave a task that holds the storage.
        let checked = check_feature_level(&storage, &options)
            .and_then(|()| replica::bind(&storage.state_store.view()?, &options, &cluster));
        if let Err(error) = checked {
            // The node has not taken part yet. If openraft does not stop by itself,
            // the end of the process stops it.
            drop(raft.shutdown().await);
            return Err(error);
        }
        disk_loss.new_term.begin(raft.clone());
        // The duties of the core outlast `stop`, so that requests in flight still get their answers.
        let duties = Duties::default();
        let log_writer = LogWriter::new(raft.clone(), storage.clone());
        let consensus = Self {
            core: OpaqueArc::new(Core {
                write_queue: log_writer.queue(&duties),
                log_writer,
                forwarding: Forwarding::new(duties.clone(), raft.clone(), peers.clone()),
                leader: members::watch_leader(&duties, &raft, &options),
                duties: duties.until(&stop),
                changes: watch::Sender::default(),
                options,
                raft,
                storage,
                directory,
                stop,
                peers,
                cluster,
                keyring: KeyringCache::new(key),
                quorum,
                contacts: Contacts::default(),
                round_trips: RoundTrips::default(),
                list_parts: ListParts::default(),
                proposals: Arc::new(Semaphore::new(PROPOSALS_MAX_KIB)),
                reads: OnceLock::new(),
                leader_reads: OnceLock::new(),
                membership_lock: MembershipLock::default(),
                disk_loss,
                removal,
                succession,
                learned: Learned::default(),
                call_backs,
                strays: Strays::default(),
                clock: Clock::default(),
                disk_space: DiskSpace::default(),
                alive: Arc::default(),
            }),
        };
        consensus.start_reads(&duties);
        consensus.watch_quorum(&duties);
        consensus.watch_changes();
        Ok(consensus)
    }

    /// Identity, addresses and timing of this node.
    pub fn options(&self) -> &NodeOptions {
        &self.core.options
    }

    /// Creates a command on behalf of this node itself.
    pub(crate) fn own_command(&self, action: impl Into<AnyAction>) -> Command {
        Command {
            request: RequestId(Uuid::new_v4()),
            at: now(),
            by: self.core.peers.identity(),
            source: Source::new(self.options().id, ""),
            action: action.into(),
        }
    }

    /// The action for each part of `list`. Apply reads no list, so the proposer tells it whether grants must end.
    /// This reads and parses the stored lists of the same CA, which may be large.
    pub(crate) fn action_to_store(
        &self,
        list: &RevocationList,
    ) -> Result<fn(ListHeading, ListPart) -> AnyAction, NodeError> {
        let earlier: Vec<_> = {
            let view = self.view()?;
            let related = ListRecord::stored(&view)?.into_iter().filter(|other| list.is_related_to(other));
            // A damaged list must not keep its successor out.
            related.filter_map(|other| ListPart::join(&view, &other).ok()).collect()
        };
        if self.feature_level()? >= FeatureLevel::VERSION_0_3
            && self.peer_clients().tls().may_revoke_person(list, &earlier)
        {
            return Ok(|list, part| AnyAction::Added(AddedAction::StoreRevokingList(list, part)));
        }
        Ok(|list, part| Action::StoreList(list, part).into())
    }

    /// Why this node is quarantined; `None` if it is not. A quarantined node serves no clients, leads only if
    /// no other node can, and sends its state to nobody.
    pub fn quarantine(&self) -> Option<Quarantine> {
        self.core.storage.quarantine.current()
    }

    /// How wrong this node's clock is, if it is too wrong to stamp commands or to lead; otherwise `None`.
    pub fn clock_fault(&self) -> Option<Skew> {
        Some(self.clock_skew()).filter(|skew| skew.is_too_much())
    }

    /// Difference between this node's clock and those of the other members.
    pub fn clock_skew(&self) -> Skew {
        self.core.clock.skew()
    }

    /// The clock that stamps commands.
    pub(super) fn clock(&self) -> &Clock {
        &self.core.clock
    }

    /// Free disk space of the voters.
    pub(super) fn disk_space(&self) -> &DiskSpace {
        &self.core.disk_space
    }

    /// The voters whose disks were full when they last answered this node.
    pub(crate) fn voters_last_seen_full(&self) -> std::collections::BTreeSet<NodeId> {
        self.core.disk_space.last_heard()
    }

    /// Whether this node was removed from the cluster.
    pub fn removal(&self) -> &Removal {
        &self.core.removal
    }

    /// Whether this node is paused for a related cluster.
    pub fn succession(&self) -> &Succession {
        &self.core.succession
    }

    /// The clones and old nodes that this node has met.
    pub fn strays(&self) -> &Strays {
        &self.core.strays
    }

    pub(in crate::raft) fn list_parts(&self) -> &ListParts {
        &self.core.list_parts
    }

    pub(super) fn learned(&self) -> &Learned {
        &self.core.learned
    }

    pub(super) fn call_backs(&self) -> &CallBacks {
        &self.core.call_backs
    }

    /// What this node may do while its disk may have lost data.
    pub(super) fn disk_loss(&self) -> &DiskLoss {
        &self.core.disk_loss
    }

    /// The lock that serialises membership changes.
    pub(super) fn membership_lock(&self) -> &MembershipLock {
        &self.core.membership_lock
    }

    pub(super) fn raft(&self) -> &Raft {
        &self.core.raft
    }

    pub(super) fn storage(&self) -> &Storage {
        &self.core.storage
    }

    pub(super) fn directory(&self) -> &DataDir {
        &self.core.directory
    }

    pub(super) fn peer_clients(&self) -> &Peers {
        &self.core.peers
    }

    /// The latest metrics of openraft.
    pub(super) fn metrics(&self) -> RaftMetrics<TypeConfig> {
        self.core.raft.metrics().borrow_watched().clone()
    }

    /// The background duties. Those that are started through this handle end when this node stops.
    pub(crate) fn duties(&self) -> &Duties {
        &self.core.duties
    }

    /// Spawns the task of a request. It is cancelled when this node stops.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        spawn(self.core.stop.clone().run_until_cancelled_owned(task.boxed()));
    }

    /// The token that cancels every task of this node.
    pub(super) fn stopping(&self) -> CancellationToken {
        self.core.stop.clone()
    }

    /// Waits until openraft has answered a request, which proves that it is not stuck.
    ///
    /// # Errors
    /// [`NodeError::Fatal`] if it has stopped.
    pub async fn responsive(&self) -> Result<(), NodeError> {
        self.core.raft.is_initialized().await.map(drop).map_err(fatal)
    }

    /// Checks that openraft is running.
    ///
    /// # Errors
    /// [`NodeError::Fatal`] with the reason why it stopped.
    pub fn running(&self) -> Result<(), NodeError> {
        self.core.raft.metrics().borrow_watched().running_state.clone().map_err(fatal)
    }

    /// Resolves when openraft has stopped, and returns the reason.
    pub(super) async fn ended(&self) -> NodeError {
        // This channel closes after openraft has published the reason.
        let mut changes = self.leader_changes();
        while self.running().is_ok() && changes.changed().await.is_ok() {}
        self.running()
            .err()
            .unwrap_or_else(|| NodeError::Fatal("its replication service has stopped".to_owned()))
    }

    /// Stops the consensus core and closes the storage.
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
    pub(super) fn released(&self) -> impl Future<Output = ()> + use<> {
        // The count of `core` falls before its fields are dropped, and closing the storage takes time.
        let alive = Arc::downgrade(&self.core.alive);
        async move {
            while alive.strong_count() > 0 {
                sleep(RELEASE_POLL).await;
            }
        }
    }

    /// A weak reference, for tasks that must not keep alive the node that owns them.
    fn downgrade(&self) -> OpaqueWeak<Core> {
        OpaqueArc::downgrade(&self.core)
    }
}

/// Checks that a node may start on `storage`.
///
/// # Errors
/// - [`NodeError::State`] if the replica cannot be read.
/// - [`StopReason::FeatureLevel`] if the replica has a feature level that this node does not support.
/// - [`StopReason::Unrepaired`] if the node is quarantined and its log has outgrown its limit: it
///   would grow further with each start.
pub(super) fn check_start(storage: &Storage, options: &NodeOptions) -> Result<(), NodeError> {
    check_feature_level(storage, options)?;
    match storage.held_log()?.filter(HeldLog::is_too_much) {
        Some(held) => Err(StopReason::Unrepaired(held).into()),
        None => Ok(()),
    }
}

/// Checks that this node supports the feature level of its replica.
fn check_feature_level(storage: &Storage, options: &NodeOptions) -> Result<(), NodeError> {
    feature_level::check(lookup::feature_level(&storage.state_store.view()?)?, options.feature_level)
}

/// The error for a failure of openraft.
pub(super) fn fatal(error: impl std::fmt::Display) -> NodeError {
    NodeError::Fatal(error.to_string())
}
