//! A node whose data comes from release 0.4.0 or earlier, until it has the data of the new cluster.
//!
//! Such a node *waits*. It runs on a provisional state, which [`strongroom_upgrade`] has converted from its own old data.
//!
//! - **Raft.** It never stands for election. It votes for and follows nodes that have the chosen data, so it gets that
//!   data like any follower that lags. Nodes of earlier releases address a member by another header, so each side takes the
//!   other for a stranger, and only describes itself.
//! - **Clients.** While other nodes have a quorum or newer data, it sends clients to them. Otherwise it serves the help
//!   desk like any survivor. Its journal is the one that the earlier release uses, so it survives going on and going back.
//! - **Evidence.** It exports, signs and compares nothing, because the provisional state may never become the cluster's.
//!
//! `duty` takes the steps of the [agreement](strongroom_upgrade::agreement).

pub(super) mod duty;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex};

use strongroom_domain::callers::Operation;
use strongroom_replication::storage::Storage;
use strongroom_store::directory::DataDir;
use strongroom_store::snapshot::SnapshotFile;
use strongroom_upgrade::CutOver;
use strongroom_upgrade::agreement::{Round, Standing};
use strongroom_util::mutex::lock;
use strongroom_values::ids::NodeId;

pub use self::duty::look_around;
use super::consensus::Consensus;
use super::error::NodeError;
use super::on_own_thread;

/// What a waiting node answers from its own data. Root on the node approves as [`Operation::Reconcile`].
const OF_THE_DESK: [Operation; 7] = [
    Operation::Approve,
    Operation::Find,
    Operation::ReadAssignments,
    Operation::ReadCompliance,
    Operation::Reconcile,
    Operation::Recover,
    Operation::ShowPolicy,
];

/// Whether this node waits, and for what. Clones share it.
#[derive(Clone)]
pub struct Waiting(Arc<Mutex<Option<Progress>>>);

struct Progress {
    cut_over: Arc<CutOver>,
    wait: Wait,
}

/// What a waiting node has last heard from the others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Wait {
    /// The leader of the nodes that have a quorum without this one, if some do.
    pub leader: Option<NodeId>,
    /// The API addresses of those nodes, and of others that have newer data than this one.
    serving: Vec<String>,
    /// The voters that run an earlier release or do not answer.
    missing: BTreeSet<NodeId>,
    /// The waiting nodes that may have lost data, and so count for no majority.
    incomplete: BTreeSet<NodeId>,
    /// The nodes have begun to choose their data, or have chosen it.
    has_begun: bool,
}

impl Wait {
    /// Whether the earlier release still runs the cluster, so that the next node can be upgraded.
    pub fn is_before_the_pause(&self) -> bool {
        self.leader.is_some() && !self.has_begun
    }

    fn refusal(&self) -> NodeError {
        let instead = match &self.serving[..] {
            [] => "Until then it serves only the help desk. Try again later".to_owned(),
            serving => format!("Use another node: {}", serving.join(", ")),
        };
        NodeError::Upgrading(format!("this node {self}. {instead}"))
    }
}

/// The predicate of a sentence about the node.
impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.has_begun {
            return write!(f, "is being upgraded, and waits for the converted data of the cluster");
        }
        write!(f, "is upgraded, and waits until more than half of the voting nodes are")?;
        let groups = [
            ("not yet upgraded, or offline", &self.missing),
            ("may have lost data, so not counted", &self.incomplete),
        ];
        groups.iter().filter(|(_, nodes)| !nodes.is_empty()).try_for_each(|(what, nodes)| {
            write!(f, " ({what}: {})", Vec::from_iter(nodes.iter().map(ToString::to_string)).join(", "))
        })
    }
}

impl Waiting {
    pub(super) fn load(directory: &DataDir, storage: &Storage) -> Result<Self, NodeError> {
        let cut_over = CutOver::open(directory, storage)?;
        Ok(Self(Arc::new(Mutex::new(
            cut_over.map(|cut_over| Progress { cut_over: Arc::new(cut_over), wait: Wait::default() }),
        ))))
    }

    /// What this node waits for; `None` if it does not wait.
    pub fn current(&self) -> Option<Wait> {
        lock(&self.0).as_ref().map(|progress| progress.wait.clone())
    }

    /// Whether this node waits.
    pub fn holds(&self) -> bool {
        lock(&self.0).is_some()
    }

    /// What this node tells the other waiting nodes.
    pub fn standing(&self) -> Option<Standing> {
        self.cut_over().map(|cut_over| cut_over.standing())
    }

    /// The proposal of `round`, if this node holds it.
    pub(in crate::raft) fn proposal_of(&self, round: Round) -> Option<SnapshotFile> {
        self.cut_over()?.proposal().filter(|(held, _)| *held == round).map(|(_, proposal)| proposal)
    }

    fn cut_over(&self) -> Option<Arc<CutOver>> {
        lock(&self.0).as_ref().map(|progress| progress.cut_over.clone())
    }

    /// Checks that this node has the data of the cluster.
    ///
    /// # Errors
    /// [`NodeError::Upgrading`].
    pub fn check_is_over(&self) -> Result<(), NodeError> {
        self.current().map_or(Ok(()), |wait| Err(wait.refusal()))
    }

    /// Checks that no other nodes serve in the place of this one.
    ///
    /// # Errors
    /// [`NodeError::Upgrading`], which names them.
    pub fn check_serves(&self) -> Result<(), NodeError> {
        self.current().filter(|wait| !wait.serving.is_empty()).map_or(Ok(()), |wait| Err(wait.refusal()))
    }

    /// Checks that this node answers `operation` now.
    ///
    /// # Errors
    /// [`NodeError::Upgrading`].
    pub fn check(&self, operation: Operation) -> Result<(), NodeError> {
        match operation {
            Operation::Status => Ok(()),
            _ if OF_THE_DESK.contains(&operation) => self.check_serves(),
            _ => self.check_is_over(),
        }
    }
}

impl Consensus {
    /// Gives up the way back to the earlier release. A waiting node must do that before it votes or follows.
    ///
    /// # Errors
    /// [`NodeError::Store`].
    pub async fn commit_upgrade(&self) -> Result<(), NodeError> {
        /// Two writers would share one temporary file.
        static TURN: Mutex<()> = Mutex::new(());
        if !self.waiting().holds() {
            return Ok(());
        }
        let consensus = self.clone();
        on_own_thread(move || {
            let _turn = lock(&TURN);
            Ok(consensus.directory().commit_upgrade()?)
        })
        .await
    }
}
