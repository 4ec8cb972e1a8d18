//! A restore in place on a node that cannot start: its log is damaged, or its identity.

use crate::disk::remains::Remains;
use strongroom_config::Config;
use strongroom_store::StoreError;
use strongroom_store::directory::{DataDir, Owner};
use strongroom_store::log::scan::ScannedLog;
use strongroom_store::staging::Staging;

use super::{RecoverError, RecoveryOrder, RecoveryPlan, objections};
use crate::raft::NodeError;
use crate::raft::recovery::{Allowed, Objection, Survivor, survey};
use crate::server::{ServerError, load_tls};
use strongroom_replication::network::peers::Peers;

/// Whether the data directory has data, but does not say whose it is.
pub fn lacks_identity(config: &Config) -> bool {
    let fault = DataDir::open_to_read(&config.data_dir).and_then(|directory| directory.identity_fault());
    fault.is_ok_and(|fault| fault.is_some()) && !Staging::is_unfinished(&config.data_dir)
}

/// Plans from what is readable, and changes nothing. `None` if the node is not damaged in this way, or runs.
pub(super) async fn plan(
    config: &Config,
    allowed: &Allowed,
) -> Result<Option<(RecoveryPlan, Remains)>, ServerError> {
    let directory = match DataDir::open_to_read(&config.data_dir) {
        Err(StoreError::Locked(_) | StoreError::Directory { .. }) => return Ok(None),
        opened => opened?,
    };
    if directory.identity_fault()?.is_none() && !ScannedLog::read(&directory.log())?.is_damaged() {
        return Ok(None);
    }
    directory.check_owner(&Owner { cluster: config.cluster.clone(), node: config.node_id })?;
    let remains = Remains::read(&config.data_dir)?;
    let local = Survivor::of_remains(&remains, config.node_id)?;
    let peers = Peers::new(load_tls(config)?, std::sync::Arc::default());
    let survey = survey(config.node_id, local, false, &peers).await;
    let mut objections = objections(&survey, remains.directory(), config, allowed)?;
    if remains.lacks_entries && remains.position.is_none() {
        // Without a state, the other objections say nothing.
        objections = vec![Objection::NoState];
    } else if remains.lacks_entries && !allowed.losing_entries_of.contains(&config.node_id) {
        objections.push(Objection::Damaged { node: config.node_id, readable: survey.local.last.index });
    }
    let unread = remains.unread.clone();
    Ok(Some((RecoveryPlan { survey, objections, begun: None, unread }, remains)))
}

/// Repairs a damaged node, once the operator has confirmed the recovery and nothing speaks against it.
pub(super) async fn repair(config: &Config, order: &RecoveryOrder) -> Result<(), RecoverError> {
    let Some((plan, remains)) = plan(config, &order.allowed).await? else { return Ok(()) };
    if !plan.objections.is_empty() {
        return Err(RecoverError::Refused(Box::new(plan)));
    }
    let cluster = plan.survey.local.cluster.ok_or(NodeError::NoCluster)?;
    if order.confirmed != Some(cluster) {
        return Err(RecoverError::Unconfirmed(cluster));
    }
    remains.repair(plan.survey.local.storage).await?;
    Ok(())
}
