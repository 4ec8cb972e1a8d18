//! Begins a new cluster from a backup, in the empty data directory of its first node.
//!
//! It opens no port. A crash leaves a directory in which no node starts, and the command can be repeated: see
//! [`staging`](strongroom_store::staging).

use std::path::Path;
use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};
use strongroom_config::Config;
use strongroom_domain::cluster::lineage::Lineage;
use strongroom_domain::cluster::{self, NODES_MAX, NodeRecord};
use strongroom_domain::computers::Computer;
use strongroom_domain::people::invitations::NodeKeyRecord;
use strongroom_domain::state::{RowsExt as _, StateError, features};
use strongroom_protocol::proto::peer::DescribeResponse;
use strongroom_replication::network::peers::{Peers, describe_at};
use strongroom_store::staging::Staging;
use strongroom_util::error::chain;
use strongroom_util::shell;
use strongroom_values::ids::{ClusterId, MachineId, NodeId};
use strongroom_values::lineage::{Origin, Standing};

use super::{ServerError, credential, load_tls, member};
use crate::backup::{self, BackupContents, BackupError, FirstMember};
use crate::raft::recovery::ASK_TIMEOUT;
use crate::seal::Keyring;

/// Machines that are read at once.
const PAGE_MACHINES: usize = 1_024;
/// Most machines that a plan names.
const NAMED_MAX: usize = 1_000;

/// What is known before a restore.
#[derive(Debug, Default)]
pub struct RestorePlan {
    /// Members of the old cluster that still answer.
    pub survivors: Vec<OldMember>,
    /// How many machines owed a rotation. They are the most likely to have a key now that the backup lacks.
    pub rotations_owed: u64,
    /// The first thousand of them.
    pub machines_owing: Vec<MachineId>,
    /// The reasons why this node cannot restore the backup.
    pub objections: Vec<String>,
}

/// A member of the old cluster that still answers.
#[derive(Debug)]
pub struct OldMember {
    /// Its id.
    pub node: NodeId,
    /// Committed entries that it has, and the backup lacks.
    pub entries_ahead: u64,
}

/// Finds out what a restore would lose, and what forbids it. Changes nothing.
///
/// # Errors
/// [`ServerError`] if the node's certificate cannot be used, or the backup cannot be read.
pub async fn plan(config: &Config, contents: &BackupContents) -> Result<RestorePlan, ServerError> {
    plan_as(config, contents, false).await
}

/// As [`plan`]. If it `is_copy`, other clusters may run.
pub async fn plan_as(
    config: &Config,
    contents: &BackupContents,
    is_copy: bool,
) -> Result<RestorePlan, ServerError> {
    plan_with(config, contents, is_copy, None).await
}

/// As [`plan_as`]. A node without certificate files needs the backup's `keyring` to ask the old members.
pub fn plan_with<'a>(
    config: &'a Config,
    contents: &'a BackupContents,
    is_copy: bool,
    keyring: Option<&'a Keyring>,
) -> BoxFuture<'a, Result<RestorePlan, ServerError>> {
    Box::pin(plan_restore(config, contents, is_copy, keyring))
}

async fn plan_restore(
    config: &Config,
    contents: &BackupContents,
    is_copy: bool,
    keyring: Option<&Keyring>,
) -> Result<RestorePlan, ServerError> {
    let tls = match keyring.filter(|keyring| config.tls.is_from_cluster() && keyring.authority().is_some()) {
        Some(keyring) => credential::of_keyring(config, keyring)?,
        None => load_tls(config)?,
    };
    let peers = Peers::new(tls, Arc::default());
    let (mut plan, members) = read_plan(config, contents).map_err(BackupError::from)?;
    plan.objections.extend(contents.signer_objection(keyring, &config.backup_settings().folder));
    let ask = async |member: &NodeRecord| {
        let address = &member.peer_address;
        describe_at(address, &mut peers.whoever_is_at(address).0, ASK_TIMEOUT).await.ok()
    };
    let forks = Lineage::read(&contents.rows).map_err(BackupError::from)?.forks();
    let backed_up =
        Origin { cluster: contents.cluster.id, forks, has_several_voters: false, has_ended: false };
    let mut rivals = Vec::new();
    for (member, found) in members.iter().zip(join_all(members.iter().map(ask)).await) {
        let Some(DescribeResponse { status: Some(status), cluster, origin, .. }) = found else { continue };
        let (node, address) = (status.id, &member.peer_address);
        let origin =
            origin.and_then(|origin| Standing::try_from(origin).ok()).map(|standing| standing.origin);
        if cluster == backed_up.cluster.to_string() {
            let entries_ahead = status.committed.saturating_sub(contents.backup.manifest.index);
            plan.survivors.push(OldMember { node, entries_ahead });
        } else if origin.is_none_or(|origin| !origin.has_ended && !origin.has_several_voters)
            && cluster.parse().is_ok_and(|other| backed_up.fork_from(ClusterId(other)).is_none())
        {
            // Most likely somebody restores on each host in turn. Neither of two restores pauses for the other.
            // Whatever its origin: a restore by a released version has none.
            let how = match config.tls.is_from_cluster() {
                true => "with `strongroom join`".to_owned(),
                false => format!(
                    "start this node empty, and run `{}` there",
                    shell::command("strongroom member add {}", &[&config.advertise.peer])
                ),
            };
            rivals.push(format!(
                "node {node} at {address} is already running cluster {cluster}. If that node was restored, \
                 join its cluster instead ({how}). Otherwise stop that node first"
            ));
        }
    }
    plan.objections.extend(rivals.into_iter().next().filter(|_| !is_copy));
    Ok(plan)
}

/// Restores a backup, whose `keyring` is open and whose [`plan`] has no objections. Returns the id of the new
/// cluster, which descends from the old one: see [`lineage`](strongroom_domain::cluster::lineage).
///
/// # Errors
/// [`ServerError::Store`], [`ServerError::Backup`] if the disk fails; [`ServerError::Seal`] if the node's identity
/// cannot be read or made.
pub async fn restore(
    config: &Config,
    contents: &BackupContents,
    keyring: &Keyring,
) -> Result<ClusterId, ServerError> {
    restore_as(config, contents, keyring, false, &[]).await
}

/// As [`restore`]. If it `is_copy`, the new cluster and the old one leave each other alone. The `revoked` people
/// have no profile in the new one.
pub fn restore_as<'a>(
    config: &'a Config,
    contents: &'a BackupContents,
    keyring: &'a Keyring,
    is_copy: bool,
    revoked: &'a [String],
) -> BoxFuture<'a, Result<ClusterId, ServerError>> {
    Box::pin(carry_out(config, contents, keyring, is_copy, revoked))
}

async fn carry_out(
    config: &Config,
    contents: &BackupContents,
    keyring: &Keyring,
    is_copy: bool,
    revoked: &[String],
) -> Result<ClusterId, ServerError> {
    // A copy gets a CA of its own. Otherwise a device or a profile that met it would take that CA and those members for
    // the real cluster's.
    let stripped = is_copy.then(|| keyring.without_authority());
    let keyring = stripped.as_ref().unwrap_or(keyring);
    // The backup may be of a cluster that had its certificates from files.
    let with_authority =
        config.tls.is_from_cluster().then(|| keyring.with_authority(&config.cluster)).transpose()?;
    let keyring = with_authority.as_ref().unwrap_or(keyring);
    let key_file = config.identity.node_key.as_path();
    let is_ours = key_file.starts_with(&config.data_dir) || !key_file.exists();
    let begin = || Ok(Staging::begin(&config.data_dir, &[key_file, &config.backup_settings().folder])?);
    let (key, staging) = super::identity::with_directory(config, begin)?;
    let (recipient, is_ours) = (key.recipient(), is_ours && key_file.exists());
    let first = FirstMember { id: config.node_id, member: member(config, staging.stage()), recipient };
    let cluster = backup::restore_as(contents, keyring, staging.stage(), first, is_copy, revoked).await?;
    staging.finish(is_ours.then_some(key_file).as_slice())?;
    Ok(cluster)
}

/// The first node id that no member, former member or invited node in the backup has.
///
/// # Errors
/// [`ServerError::Backup`] if the backup cannot be read.
pub fn unused_id(contents: &BackupContents) -> Result<NodeId, ServerError> {
    let members = cluster::nodes(&contents.rows).map_err(BackupError::from)?;
    let invited: Vec<NodeKeyRecord> = contents.rows.rows(&[], None, NODES_MAX).map_err(BackupError::from)?;
    let last = members.iter().map(|node| node.id).chain(invited.iter().map(|node| node.id)).max();
    Ok(last.unwrap_or(0).saturating_add(1))
}

/// The plan without the survivors, and the members to ask.
fn read_plan(
    config: &Config,
    contents: &BackupContents,
) -> Result<(RestorePlan, Vec<NodeRecord>), StateError> {
    let rows = &contents.rows;
    let mut plan = RestorePlan { objections: objections(config, contents)?, ..RestorePlan::default() };
    let mut machines: Vec<Computer> = rows.rows(&[], None, PAGE_MACHINES)?;
    while let Some(after) = machines.last().map(|last| last.id.row_key()) {
        for owing in machines.into_iter().filter(|machine| machine.rotation_owed_since.is_some()) {
            plan.rotations_owed += 1;
            plan.machines_owing.push(owing.id);
        }
        plan.machines_owing.truncate(NAMED_MAX);
        machines = rows.rows(&[], Some(&after), PAGE_MACHINES)?;
    }
    let (mut members, departed) = (cluster::nodes(rows)?, cluster::departed(rows)?);
    members.retain(|member| departed.iter().all(|gone| gone.id != member.id));
    Ok((plan, members))
}

fn objections(config: &Config, contents: &BackupContents) -> Result<Vec<String>, StateError> {
    let Config { cluster, node_id, data_dir, .. } = config;
    let mut objections = Vec::new();
    if contents.cluster.name != *cluster {
        objections.push(format!(
            "the backup is of cluster {}, but this node is configured for cluster {cluster}. Use another \
             backup, or correct the setting `cluster`",
            contents.cluster.name
        ));
    }
    if cluster::has_departed(&contents.rows, *node_id)? {
        objections.push(format!(
            "node {node_id} was removed from the cluster in the backup, and its ID cannot be reused. Choose \
             another node_id"
        ));
    }
    let level = features::feature_level(&contents.rows)?;
    if config.upgrade.feature_level() < level {
        objections.push(format!(
            "this restore needs feature level {level}, but the node is held at a lower level. Remove the \
             setting upgrade.hold_feature_level"
        ));
    }
    let kept: [&Path; 2] = [&config.identity.node_key, &config.backup_settings().folder];
    if let Err(error) = Staging::check(data_dir, &kept) {
        objections.push(format!(
            "{}. Move the existing data to another folder, and keep it for `strongroom salvage`",
            chain(&error)
        ));
    }
    // The remains of an earlier attempt take space that the next one frees.
    if !Staging::is_unfinished(data_dir) {
        objections.extend(contents.check_space(data_dir).err().map(|error| chain(&error)));
    }
    Ok(objections)
}
