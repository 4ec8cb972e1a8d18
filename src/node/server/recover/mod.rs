//! A restore in place: starts a new cluster from the data of this node, after a quorum is lost for good.
//!
//! It works on a stopped node and opens no port. The steps, and the result of a crash after each:
//!
//! 1. Survey this node's data and the other members, and refuse if there are objections. Nothing changes.
//! 2. Write a note with the new cluster id to the data directory. *Crash:* the log has no new entry, so the
//!    node starts as before.
//! 3. Append a membership with this node alone. *Crash:* the node refuses to serve, because it would be a
//!    quorum of the old cluster. Running the command again continues with the id in the note.
//! 4. Lead, apply the whole log, and commit the new cluster id. *Crash:* as after step 3; the command takes
//!    effect once.
//! 5. Stop, and remove the note. *Crash:* running the command again only removes the note.
//!
//! A node whose log or identity is damaged is repaired after step 1: see `damaged`. The state of a quarantined node is
//! rebuilt before step 2.

mod damaged;

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use strongroom_config::Config;
use strongroom_domain::cluster;
use strongroom_domain::salvage::Revealers;
use strongroom_domain::state::features;
use strongroom_replication::network::peers::Peers;
use strongroom_replication::replica::LEADER_LOST_ELECTIONS;
use strongroom_replication::storage::{Storage, sole_voter};
use strongroom_store::directory::{DataDir, holds_data};
use strongroom_store::log::StoredVote;
use strongroom_store::recovery::RecoveryNote;
use strongroom_store::{StoreError, replaced};
use strongroom_upgrade::CutOver;
use strongroom_values::ids::ClusterId;
use uuid::Uuid;

pub use self::damaged::lacks_identity;
use super::{Claimed, ServerError, claim, storage_options};
use crate::raft::admission::feature_level;
use crate::raft::recovery::{self, Allowed, Objection, Survey, ask, survey};
use crate::raft::{Node, NodeError, now};
use crate::seal::{Keyring, OfflineIdentity};

/// The operator's order.
#[derive(Debug, Clone, Default)]
pub struct RecoveryOrder {
    /// The objections that the operator overrides.
    pub allowed: Allowed,
    /// The id of the cluster that the data belongs to, as a confirmation.
    pub confirmed: Option<ClusterId>,
    /// The people whose profiles are revoked before the node serves.
    pub revoked: Vec<String>,
}

/// The findings that a recovery is decided on.
#[derive(Debug, Clone)]
pub struct RecoveryPlan {
    /// This node's data, and the answers of the other members.
    pub survey: Survey,
    /// The reasons against a recovery from this node; none if it was begun already.
    pub objections: Vec<Objection>,
    /// The note of a recovery that was begun and is not complete.
    pub begun: Option<RecoveryNote>,
    /// What cannot be read of this node's data.
    pub unread: Vec<String>,
}

impl RecoveryPlan {
    /// Lets the only voter begin a new cluster, although it is a quorum. That is how it gets a CA that its clients trust.
    pub fn allow_only_voter(&mut self) {
        let node = self.survey.node;
        self.objections
            .retain(|objection| !matches!(objection, Objection::Quorum(voters) if voters.iter().eq([&node])));
    }
}

/// A cluster that was recovered.
#[derive(Debug, Clone)]
pub struct RecoveredCluster {
    /// Its id.
    pub cluster: ClusterId,
    /// Why clients may refuse it, and the offline recipients whose plugins have failed.
    pub warnings: Vec<String>,
    /// Who can get keys from it.
    pub revealers: Revealers,
}

/// The reason why a cluster was not recovered.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum RecoverError {
    /// The node could not be opened or run. If the recovery was begun, repeating the command continues it.
    #[error(transparent)]
    Server(#[from] ServerError),
    /// There are objections. Nothing was changed.
    #[error("the cluster cannot be recovered from this node: {}", .0.objections.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Refused(Box<RecoveryPlan>),
    /// The data does not belong to the cluster that the operator has confirmed. Nothing was changed.
    #[error(
        "this node's data now belongs to cluster {0}, which is not the one that was confirmed. Nothing was \
         changed. Run the command again"
    )]
    Unconfirmed(ClusterId),
    /// Some of the people to revoke are unknown. Nothing was changed.
    #[error("cannot restore, and nothing was changed: {}", .0.join("; "))]
    UnknownPeople(Vec<String>),
}

impl From<NodeError> for RecoverError {
    fn from(error: NodeError) -> Self {
        Self::Server(error.into())
    }
}

impl From<StoreError> for RecoverError {
    fn from(error: StoreError) -> Self {
        Self::Server(error.into())
    }
}

/// A node whose storage is open, and that does not take part in the cluster.
type StoppedNode = Claimed<Storage>;

/// Surveys this node and the other members. The node may be running. If not, its storage is opened as for a
/// start: the newest part of the log is rewritten unchanged, and committed entries are applied. A node that is too
/// damaged to start is only read.
///
/// # Errors
/// [`ServerError`]: the node's data, key or certificate cannot be used.
pub fn plan<'a>(
    config: &'a Config,
    allowed: &'a Allowed,
) -> BoxFuture<'a, Result<RecoveryPlan, ServerError>> {
    Box::pin(plan_recovery(config, allowed))
}

async fn plan_recovery(config: &Config, allowed: &Allowed) -> Result<RecoveryPlan, ServerError> {
    if let Some((plan, _)) = damaged::plan(config, allowed).await? {
        return Ok(plan);
    }
    match open_existing(config).await {
        Ok(node) => {
            let planned = make_plan(&node, config, allowed).await;
            node.storage.close().await?;
            planned
        }
        Err(ServerError::Store(StoreError::Locked(path))) => {
            let tls = super::load_tls(config)?;
            let peers = Peers::new(tls, std::sync::Arc::default());
            // The node itself holds the lock, if it answers.
            let Ok(local) = ask(&peers, config.node_id, &config.advertise.peer).await else {
                return Err(StoreError::Locked(path).into());
            };
            let survey = survey(config.node_id, local, true, &peers).await;
            let objections = survey.objections(allowed, live_ms(config));
            Ok(RecoveryPlan { survey, objections, begun: None, unread: Vec::new() })
        }
        Err(error) => Err(error),
    }
}

/// Recovers the cluster from this node's data: see the module for the steps. The root of an `offline` identity signs the
/// new CA, as in the restore of a backup.
pub fn recover<'a>(
    config: &'a Config,
    order: &'a RecoveryOrder,
    offline: Option<&'a OfflineIdentity>,
) -> BoxFuture<'a, Result<RecoveredCluster, RecoverError>> {
    Box::pin(carry_out(config, order, offline))
}

async fn carry_out(
    config: &Config,
    order: &RecoveryOrder,
    offline: Option<&OfflineIdentity>,
) -> Result<RecoveredCluster, RecoverError> {
    Box::pin(damaged::repair(config, order)).await?;
    let node = open_existing(config).await?;
    let checked = async {
        offline.map(|identity| check_opens(&node.storage, identity)).transpose()?;
        check_known(&node.storage, &order.revoked)?;
        check(&node, config, order, offline.is_some()).await
    };
    let (plan, previous) = match checked.await {
        Ok(checked) => checked,
        Err(error) => {
            // A clean close saves the next start from replaying the log.
            node.storage.close().await?;
            return Err(error);
        }
    };
    let node = open_to_write(node, config).await?;
    let RecoveryNote { cluster, .. } = match plan.begun {
        Some(note) => note,
        None => begin(&node, previous, plan.survey).await?,
    };
    cut_over_alone(&node).await?;
    run_alone(node, cluster, offline, &order.revoked).await
}

/// A mistyped name would leave its person's access in force.
fn check_known(storage: &Storage, revoked: &[String]) -> Result<(), RecoverError> {
    if revoked.is_empty() {
        return Ok(());
    }
    let view = storage.state_store.view()?;
    let unknown = Revealers::unknown(&view, revoked).map_err(NodeError::from)?;
    if unknown.is_empty() { Ok(()) } else { Err(RecoverError::UnknownPeople(unknown)) }
}

/// A wrong identity must fail before the log is changed.
fn check_opens(storage: &Storage, identity: &OfflineIdentity) -> Result<(), ServerError> {
    let record = cluster::keyring(&storage.state_store.view()?).map_err(NodeError::from)?;
    Ok(Keyring::open(&record.ok_or(NodeError::NoCluster)?.age_file, identity).map(drop)?)
}

/// Opens a node that has run before. A wrong path must not become an empty data directory.
async fn open_existing(config: &Config) -> Result<StoppedNode, ServerError> {
    if !holds_data(&config.data_dir) {
        let reason =
            "the directory contains no node data, so there is nothing to recover from. Check data_dir, or \
             restore a backup"
                .to_owned();
        return Err(StoreError::Directory { path: config.data_dir.clone(), reason }.into());
    }
    let Claimed { tls, directory, key, options, storage } = claim(config)?.converted(config).await?;
    // Only what this node has counts. A normal start would fetch a lost state from other members.
    let storage = crate::disk::open(&directory, storage).await?;
    storage.replay_committed().await?;
    Ok(Claimed { tls, directory, key, options, storage })
}

async fn make_plan(
    node: &StoppedNode,
    config: &Config,
    allowed: &Allowed,
) -> Result<RecoveryPlan, ServerError> {
    let local = recovery::survivor(&node.storage, &node.directory).await?;
    if let Some(note) = begun(&node.directory, &node.storage)? {
        // The recovery continues: the other members no longer matter.
        let survey = Survey { node: config.node_id, running: false, local, asked: BTreeMap::new() };
        return Ok(RecoveryPlan { survey, objections: Vec::new(), begun: Some(note), unread: Vec::new() });
    }
    let peers = Peers::new(node.tls.clone(), std::sync::Arc::default());
    let survey = survey(config.node_id, local, false, &peers).await;
    let objections = objections(&survey, &node.directory, config, allowed)?;
    Ok(RecoveryPlan { survey, objections, begun: None, unread: Vec::new() })
}

/// The objections to a recovery from the stopped node in `directory`.
fn objections(
    survey: &Survey,
    directory: &DataDir,
    config: &Config,
    allowed: &Allowed,
) -> Result<Vec<Objection>, StoreError> {
    let mut objections = survey.objections(allowed, live_ms(config));
    if let Some(why) = directory.removal_mark().read()? {
        objections.retain(|objection| !matches!(objection, Objection::Unfit(_)));
        objections.insert(0, Objection::Unfit(why));
    }
    Ok(objections)
}

/// Checks all that can be checked before anything is changed. Returns the plan, and the cluster that it replaces.
async fn check(
    node: &StoppedNode,
    config: &Config,
    order: &RecoveryOrder,
    is_endorsed: bool,
) -> Result<(RecoveryPlan, ClusterId), RecoverError> {
    let mut plan = make_plan(node, config, &order.allowed).await?;
    if is_endorsed {
        plan.allow_only_voter();
    }
    if !plan.objections.is_empty() {
        // Left by an earlier attempt that changed nothing.
        node.directory.remove_recovery_note()?;
        return Err(RecoverError::Refused(Box::new(plan)));
    }
    let begun = plan.begun.as_ref().map(|note| note.previous);
    let Some(previous) = begun.or(plan.survey.local.cluster) else {
        return Err(NodeError::NoCluster.into());
    };
    if order.confirmed != Some(previous) {
        return Err(RecoverError::Unconfirmed(previous));
    }
    // The node must be able to start, because it will commit the new cluster id.
    let level = features::feature_level(&node.storage.state_store.view()?).map_err(NodeError::from)?;
    feature_level::check(level, node.options.feature_level)?;
    if plan.begun.is_none() {
        // Fails now, and not after the log was changed, if the node cannot open its keyring.
        recovery::rotated_keyring(&node.storage, &node.key)?;
    }
    Ok((plan, previous))
}

/// Steps 2 and 3.
async fn begin(
    node: &StoppedNode,
    previous: ClusterId,
    survey: Survey,
) -> Result<RecoveryNote, RecoverError> {
    let cluster = ClusterId(Uuid::new_v4());
    let mut cut_over = CutOver::open(&node.directory, &node.storage)?;
    // A proposal has every acknowledged key, and this node's own data may not.
    if let Some((_, proposal)) = cut_over.as_ref().and_then(CutOver::proposal) {
        node.storage.state_store.install(proposal).await?;
        node.storage.reconcile().await?;
        cut_over = None;
    }
    let position =
        cut_over.as_ref().map_or_else(|| node.storage.next_position(), |own| Ok(own.own_position()))?;
    let lost = survey.asked.into_keys().collect();
    let note = RecoveryNote { previous, cluster, position, lost };
    node.directory.write_recovery_note(&note)?;
    if cut_over.is_none() {
        node.storage.append_sole_voter(position, node.options.id, node.options.member.clone()).await?;
    }
    Ok(note)
}

/// Step 3 for a node that waits for the cut-over from an earlier release: it takes its own converted data, with itself as
/// the only member.
async fn cut_over_alone(node: &StoppedNode) -> Result<(), StoreError> {
    let StoppedNode { directory, options, storage, .. } = node;
    let Some(cut_over) = CutOver::open(directory, storage)? else { return Ok(()) };
    let membership = sole_voter(options.id, options.member.clone())?;
    let proposal = cut_over.own_proposal(storage, options.id, Some(membership), now())?;
    let term = storage.next_position()?.term.max(cut_over.own_position().term);
    let vote = StoredVote { term, committed: false, node: options.id };
    storage.log.save_vote(vote).await.map_err(StoreError::Log)?;
    directory.commit_upgrade()?;
    storage.state_store.install(proposal).await?;
    storage.reconcile().await
}

/// Runs the node without ports until the new cluster id is committed.
async fn run_alone(
    node: StoppedNode,
    cluster: ClusterId,
    offline: Option<&OfflineIdentity>,
    revoked: &[String],
) -> Result<RecoveredCluster, RecoverError> {
    let StoppedNode { tls, directory, key, options, storage } = node;
    // This node's data now defines the cluster, so the old watermark is void and the node is no longer
    // recovering.
    storage.log.reset_watermark().await.map_err(StoreError::Log)?;
    storage.doubt.lift()?;
    storage.other_history.lift()?;
    let data_dir = directory.path().to_owned();
    let node = Node::start(options, directory, storage, tls, key).await?;
    let recovered = async {
        node.lead_alone().await?;
        let warnings = node.recover_cluster(cluster, offline, revoked).await?;
        Ok::<_, NodeError>(RecoveredCluster {
            cluster,
            warnings,
            revealers: Revealers::read(&node.view()?, &[])?,
        })
    };
    let recovered = recovered.await;
    node.stop().await;
    super::release(node).await;
    let recovered = recovered?;
    // The new cluster id is durable: the node may serve again.
    DataDir::open_or_create(&data_dir)?.remove_recovery_note()?;
    Ok(recovered)
}

/// Opens the storage again, to write to it. Rebuilds the state of a quarantined node from its snapshot and its log, which
/// a quarantine does not doubt.
async fn open_to_write(node: StoppedNode, config: &Config) -> Result<StoppedNode, ServerError> {
    let is_quarantined = node.storage.quarantine.current().is_some();
    let StoppedNode { tls, directory, key, options, storage } = node;
    storage.close().await?;
    drop(storage);
    if is_quarantined {
        replaced::set_database_aside(&directory)?;
    }
    let storage = crate::disk::open(&directory, storage_options(config, &options.metrics)).await?;
    storage.replay_committed().await?;
    storage.quarantine.lift()?;
    Ok(StoppedNode { tls, directory, key, options, storage })
}

/// The note of a recovery that has already changed the log.
fn begun(directory: &DataDir, storage: &Storage) -> Result<Option<RecoveryNote>, StoreError> {
    let Some(note) = directory.recovery_note()? else { return Ok(None) };
    let is_begun = match CutOver::open(directory, storage)? {
        // By an earlier release.
        Some(cut_over) => cut_over.standing().old_end >= note.position,
        None => storage.log.holds(note.position).map_err(StoreError::Log)?,
    };
    Ok(is_begun.then_some(note))
}

/// Refuses to serve data on which a recovery was begun and is not complete. Removes the note of one that
/// changed nothing.
///
/// # Errors
/// [`ServerError::RecoveryUnfinished`], [`ServerError::Store`].
pub(super) fn refuse_unfinished(directory: &DataDir, storage: &Storage) -> Result<(), ServerError> {
    match begun(directory, storage)? {
        Some(note) => Err(ServerError::RecoveryUnfinished(note.previous)),
        None => Ok(directory.remove_recovery_note()?),
    }
}

/// How recently a quorum must have been seen to count as alive: as long as a node keeps its leader without
/// contact.
fn live_ms(config: &Config) -> u64 {
    LEADER_LOST_ELECTIONS * config.raft.election_max_ms
}
