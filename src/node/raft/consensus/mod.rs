//! The consensus core of a node: commits commands, confirms reads, and reads this replica.
//!
//! Its fields are private to this folder. The rest of the program, including the background tasks,
//! uses the methods of [`Consensus`], and those of the [`Replica`] that it dereferences to:
//!
//! | file | what it does |
//! |---|---|
//! | [`leader`] | the write path: commits a command, at this node or through the leader |
//! | [`forwarding`] | sends commands to the leader, and commits those that other nodes send |
//! | `log_writer` | at the leader: commits a batch |
//! | [`decide`] | runs the rules, and turns their changes into a log entry |
//! | `read_index` | quorum reads: confirm that the leader still leads |
//! | `replica`, `keyring` | read this replica, and open its keyring |
//! | `sealer` | lends that keyring to the rules, which move keys |
//! | `members` | the members that the state registers |

pub mod decide;
pub mod forwarding;
mod keyring;
pub mod leader;
mod log_writer;
mod members;
mod options;
mod read_index;
mod replica;
mod sealer;

use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use openraft::async_runtime::WatchReceiver;
use strongroom_domain::callers::source::Source;
use strongroom_domain::dispatch::{Action, Command};
use strongroom_domain::revocation::{ListPart, ListRecord};
use strongroom_domain::state::features;
use strongroom_protocol::tls::{RevocationList, Tls};
use strongroom_replication::Replica;
use strongroom_replication::replica::Participation;
use strongroom_replication::storage::{HeldLog, Storage};
use strongroom_store::directory::DataDir;
use strongroom_util::opaque::{OpaqueArc, OpaqueWeak};
use strongroom_values::certificates::ListHeading;
use strongroom_values::ids::{NodeId, RequestId};
use tokio::sync::Semaphore;
use uuid::Uuid;

use self::forwarding::Forwarding;
pub use self::keyring::AuthorityChange;
use self::keyring::KeyringCache;
pub(super) use self::keyring::KeyringChange;
pub use self::leader::Committed;
use self::leader::PROPOSALS_MAX_KIB;
use self::log_writer::{LogWriter, WriteQueue};
pub use self::options::NodeOptions;
use self::read_index::ReadIndex;
pub use self::replica::APPLY_TIMEOUT;
use super::admission::call_back::{CallBacks, CloneFinding};
use super::admission::clock_skew::{Clock, Skew};
use super::admission::disk_space::DiskSpace;
use super::admission::feature_level;
use super::admission::kin::Learned;
use super::admission::removed::Removal;
use super::admission::strays::Strays;
use super::admission::succession::Succession;
use super::cut_over::Waiting;
use super::error::NodeError;
use super::membership::MembershipLock;
use super::now;
use super::salvage::as_node::ListParts;
use super::stop_reason::StopReason;
use crate::seal::NodeKey;

/// The consensus core of this node. Clones share it.
#[derive(Clone)]
pub struct Consensus {
    core: OpaqueArc<Core>,
}

struct Core {
    options: NodeOptions,
    keyring: Arc<KeyringCache>,
    list_parts: ListParts,
    /// Free memory for commands in flight, in KiB.
    proposals: Arc<Semaphore>,
    log_writer: LogWriter,
    write_queue: WriteQueue,
    forwarding: Forwarding,
    reads: OnceLock<ReadIndex>,
    leader_reads: OnceLock<ReadIndex>,
    membership_lock: MembershipLock,
    /// Keeps a removed node from serving.
    removal: Removal,
    /// Keeps a node from serving while a related cluster serves in its place.
    succession: Arc<Succession>,
    /// Keeps a node from leading, and from most serving, until it has the data of the upgraded cluster.
    waiting: Waiting,
    learned: Learned,
    /// Keeps a clone from serving.
    call_backs: CallBacks,
    strays: Strays,
    /// Keeps the node from stamping commands while its clock is wrong.
    clock: Clock,
    /// Keeps the node from taking deferrable commands while disks are full.
    disk_space: DiskSpace,
    /// Last, so that everything else is dropped when it is [released](Replica::released).
    replica: Replica,
}

impl Deref for Consensus {
    type Target = Replica;

    fn deref(&self) -> &Replica {
        &self.core.replica
    }
}

/// What keeps this node out of Raft.
struct Exclusions {
    succession: Arc<Succession>,
    waiting: Waiting,
    found_clone: CloneFinding,
}

impl Participation for Exclusions {
    fn exclusion(&self) -> Option<String> {
        const ENDED: &str = "an earlier release took it out of service because its cluster was replaced by a \
                             restored one. Use the restored cluster";
        let why = || self.succession.pause().map_or_else(|| ENDED.to_owned(), |pause| pause.to_string());
        (!self.succession.takes_part()).then(why)
    }

    fn may_lead(&self) -> bool {
        !self.waiting.holds()
    }

    fn is_clone(&self) -> bool {
        self.found_clone.holds()
    }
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
        let (succession, removal) = (Arc::new(Succession::load(&directory)), Removal::load(&directory)?);
        let (call_backs, waiting) = (CallBacks::default(), Waiting::load(&directory, &storage)?);
        let exclusions = Exclusions {
            succession: succession.clone(),
            waiting: waiting.clone(),
            found_clone: call_backs.found_clone.clone(),
        };
        let (own, leader_changes) = (options.replica.clone(), options.metrics.raft.leader_changes.clone());
        let replica =
            Replica::start(own, (directory, storage), tls, Arc::new(exclusions), leader_changes).await?;
        // openraft has now applied all entries known to be committed, which may be more than the database
        // contained, so the feature level is checked again. Nothing may fail after this point: a failed start
        // must not leave a task that holds the storage.
        let checked = check_feature_level(replica.storage(), &options).and_then(|()| {
            replica::bind(&replica.storage().state_store.view()?, &options, replica.own_cluster())
        });
        if let Err(error) = checked {
            replica.stop().await;
            return Err(error);
        }
        let keyring = Arc::new(KeyringCache::new(key));
        let log_writer = LogWriter::new(replica.clone(), keyring.clone());
        let (raft, peers) = (replica.raft().clone(), replica.peer_clients().clone());
        let consensus = Self {
            core: OpaqueArc::new(Core {
                write_queue: log_writer.queue(),
                log_writer,
                forwarding: Forwarding::new(replica.lasting_duties().clone(), raft, peers),
                options,
                keyring,
                list_parts: ListParts::default(),
                proposals: Arc::new(Semaphore::new(PROPOSALS_MAX_KIB)),
                reads: OnceLock::new(),
                leader_reads: OnceLock::new(),
                membership_lock: MembershipLock::default(),
                removal,
                succession,
                waiting,
                learned: Learned::default(),
                call_backs,
                strays: Strays::default(),
                clock: Clock::default(),
                disk_space: DiskSpace::default(),
                replica,
            }),
        };
        consensus.start_reads(consensus.lasting_duties());
        Ok(consensus)
    }

    /// Identity, addresses and timing of this node.
    pub fn options(&self) -> &NodeOptions {
        &self.core.options
    }

    /// Creates a command on behalf of this node itself.
    pub(crate) fn own_command(&self, action: Action) -> Command {
        Command {
            request: RequestId(Uuid::new_v4()),
            at: now(),
            by: self.peer_clients().identity(),
            source: Source::new(self.options().id, ""),
            action,
        }
    }

    /// The action for each part of `list`. Apply reads no list, so the proposer tells it whether grants must end.
    /// This reads and parses the stored lists of the same CA, which may be large.
    pub(crate) fn action_to_store(
        &self,
        list: &RevocationList,
    ) -> Result<fn(ListHeading, ListPart) -> Action, NodeError> {
        let earlier: Vec<_> = {
            let view = self.view()?;
            let related = ListRecord::stored(&view)?.into_iter().filter(|other| list.is_related_to(other));
            // A damaged list must not keep its successor out.
            related.filter_map(|other| ListPart::join(&view, &other).ok()).collect()
        };
        if self.peer_clients().tls().may_revoke_person(list, &earlier) {
            return Ok(Action::StoreRevokingList);
        }
        Ok(Action::StoreList)
    }

    /// Checks that no related cluster serves in the place of this node.
    ///
    /// # Errors
    /// [`NodeError::Excluded`], which names that cluster.
    pub fn check_is_not_paused(&self) -> Result<(), NodeError> {
        self.succession().pause().map_or(Ok(()), |pause| Err(NodeError::Excluded(pause.to_string())))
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

    /// Whether this node waits for the cut-over from an earlier release.
    pub fn waiting(&self) -> &Waiting {
        &self.core.waiting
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

    /// The lock that serialises membership changes.
    pub(super) fn membership_lock(&self) -> &MembershipLock {
        &self.core.membership_lock
    }

    /// Waits until openraft has answered a request, which proves that it is not stuck.
    ///
    /// # Errors
    /// [`NodeError::Fatal`] if it has stopped.
    pub async fn responsive(&self) -> Result<(), NodeError> {
        self.raft().is_initialized().await.map(drop).map_err(fatal)
    }

    /// Checks that openraft is running.
    ///
    /// # Errors
    /// [`NodeError::Fatal`] with the reason why it stopped.
    pub fn running(&self) -> Result<(), NodeError> {
        self.raft().metrics().borrow_watched().running_state.clone().map_err(fatal)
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
    feature_level::check(features::feature_level(&storage.state_store.view()?)?, options.feature_level)
}

/// The error for a failure of openraft.
pub(super) fn fatal(error: impl std::fmt::Display) -> NodeError {
    NodeError::Fatal(error.to_string())
}
