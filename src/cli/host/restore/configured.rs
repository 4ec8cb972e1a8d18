//! A restore on a host that has the configuration of a node. The node keeps its id, its addresses and its identity.

use std::path::{Path, PathBuf};

use strongroom_config::Config;
use strongroom_node::seal::NodeKey;
use strongroom_node::server::ServerError;
use strongroom_protocol::proto::StatusResponse;
use strongroom_store::directory::DataDir;
use strongroom_store::staging::Staging;
use strongroom_store::{StoreError, aside};
use strongroom_util::shell;

use super::{Order, Outcome, State};
use crate::host::handover::Handover;
use crate::host::node_config::{INSTALLED_CONFIG, NodeConfig, client_of};
use crate::host::setup::{DATA_DIR, HostFlags, has_systemd, systemd};
use crate::host::unseal::{NewIdentity, why_sealed};
use crate::{Exit, Failure};

/// The node on this host.
pub(super) struct Configured {
    pub(super) file: NodeConfig,
    pub(super) config: Config,
    /// Whether systemd runs it.
    pub(super) is_service: bool,
    /// Whether a new identity goes into a plain file.
    is_plain: bool,
}

impl Configured {
    pub(super) fn load(file: NodeConfig, flags: &HostFlags) -> Result<Self, Failure> {
        let config = file.load_unchecked()?;
        flags.check_same(&config, &format!("move {} aside", file.config.display()))?;
        let is_installed =
            std::path::absolute(&file.config).is_ok_and(|path| path == Path::new(INSTALLED_CONFIG));
        let is_service = is_installed && has_systemd();
        if is_service {
            systemd::check_usable()?;
            if config.identity.command.is_empty() && systemd::sealing_files().all(|file| file.exists()) {
                let message = "the service's private key is sealed to the TPM, but node.toml has no \
                    identity.command that unseals it";
                return Err(Failure::new(Exit::Invalid, message).with_hint(
                    "add this to the [identity] section of node.toml: command = [\"systemd-creds\", \
                     \"decrypt\", \"--name=identity\", \"/etc/strongroom/identity.cred\", \"-\"]",
                ));
            }
        }
        Ok(Self { file, config, is_service, is_plain: flags.no_tpm })
    }

    /// Replaces the node's data by `state`, which `is_own` if it comes from this node's disk.
    pub(super) async fn restore(
        &self,
        state: &State,
        is_own: bool,
        order: &Order<'_>,
    ) -> Result<Outcome, Failure> {
        let (config, was_running) = (&self.config, self.is_running());
        let plan = || state.plan(config, &self.file.config, order);
        let mut outcome = Box::pin(plan()).await?;
        if was_running {
            // The node itself may be their reason, so they count only once it has stopped.
            outcome.objections.drain(..).for_each(|why| order.printer.note(&format!("warning: {why}")));
            outcome.objections.extend(self.objection_to_stopping(order).await);
        }
        if is_own && outcome.still_running.len() > outcome.members / 2 {
            outcome.objections.push(format!(
                "a majority of the nodes is still running, so no restore is needed. Replace this node \
                 instead: run `{}` on another host",
                shell::command("strongroom member invite --replace {}", &[&config.node_id])
            ));
        }
        let kept = self.kept();
        let is_in_the_way = Staging::check(&config.data_dir, &kept.each_ref().map(PathBuf::as_path)).is_err();
        outcome.moved_aside = is_in_the_way.then(|| aside::next_folder(&config.data_dir));
        state.warn(config, order);
        if !outcome.show_and_confirm(order)? {
            return Ok(outcome);
        }
        let identity = self.lacks_identity().then(|| self.new_identity(NodeKey::generate())).transpose()?;
        self.stop()?;
        if was_running {
            let objected = Box::pin(plan()).await.and_then(|plan| plan.check());
            objected.inspect_err(|_| self.start_again())?;
        }
        let _handover = Handover::prepare(&config.data_dir, order.printer);
        if is_in_the_way {
            let folder = self.move_aside()?;
            order.printer.note(&format!("the old data was moved to {}", folder.display()));
            outcome.note_moved_aside(folder, &config.data_dir);
        }
        let config = &identity.map_or_else(|| Ok(config.clone()), |identity| self.store(identity))?;
        outcome.cluster = Some(Box::pin(state.fill(config, order)).await?);
        if self.is_service && config.data_dir == Path::new(DATA_DIR) {
            systemd::give_data_to_service()?;
        }
        Box::pin(outcome.start_and_invite(config, order.global)).await?;
        Ok(outcome)
    }

    /// Moves the node's data aside, or finishes that.
    pub(super) fn move_aside(&self) -> Result<PathBuf, Failure> {
        let [key, backups] = self.kept();
        let kept =
            if self.lacks_identity() { vec![backups.as_path()] } else { vec![key.as_path(), &backups] };
        Ok(aside::move_aside(&self.config.data_dir, &kept).map_err(ServerError::from)?)
    }

    /// Seals `key` for this host. Changes nothing.
    pub(super) fn new_identity(&self, key: NodeKey) -> Result<NewIdentity, Failure> {
        NewIdentity::prepare(key, &self.config, &self.file.config, self.is_plain)
    }

    /// Stores the identity, and returns the configuration, which may have changed with it.
    pub(super) fn store(&self, identity: NewIdentity) -> Result<Config, Failure> {
        identity.store(&self.config, &self.file.config, self.is_service)?;
        let config = self.file.load_unchecked()?;
        match why_sealed(&config) {
            Some(why) => Err(Failure::failed(format!(
                "a new private key was stored, but the node still cannot load it: {why}. Check the \
                 [identity] section of node.toml"
            ))),
            None => Ok(config),
        }
    }

    pub(super) fn is_running(&self) -> bool {
        matches!(DataDir::open_to_read(&self.config.data_dir), Err(StoreError::Locked(_)))
    }

    /// Stops the service, also one that fails and is started again and again.
    pub(super) fn stop(&self) -> Result<(), Failure> {
        if self.is_service { systemd::halt() } else { Ok(()) }
    }

    /// Starts the service after a restore that has failed.
    pub(super) fn start_again(&self) {
        if self.is_service {
            // The failure of the restore is the one to report.
            let _ = systemd::start();
        }
    }

    /// Why this command must not stop the running node.
    async fn objection_to_stopping(&self, order: &Order<'_>) -> Option<String> {
        let status = async { client_of(&self.config, order.global).ok()?.status().await.ok() }.await;
        if status.as_ref().is_some_and(has_quorum_with_others) {
            return Some(
                "this node is part of a working cluster. To test a restore, use a spare host. To return the \
                 cluster to an earlier state, stop all nodes first"
                    .to_owned(),
            );
        }
        (!self.is_service).then(|| "this node is running. Stop it before you restore".to_owned())
    }

    fn lacks_identity(&self) -> bool {
        why_sealed(&self.config).is_some()
    }

    /// What may stay in the data directory: the identity and the backups.
    fn kept(&self) -> [PathBuf; 2] {
        [self.config.identity.node_key.clone(), self.config.backup_settings().folder.clone()]
    }
}

/// Whether the answering node serves with other voters. It still names its leader for a moment after they have stopped.
fn has_quorum_with_others(status: &StatusResponse) -> bool {
    let voters = || status.nodes.iter().filter(|node| node.voter);
    let is_confirmed = |leader| match leader == status.answered_by {
        true => 2 * voters().filter(|node| node.reachable).count() > voters().count(),
        false => voters().any(|node| node.id == leader && node.reachable),
    };
    voters().count() > 1 && status.leader.is_some_and(is_confirmed)
}

#[cfg(test)]
mod tests {
    use strongroom_protocol::proto::NodeStatus;

    use super::*;

    #[test]
    fn a_leader_that_is_only_remembered_is_no_quorum() {
        for (leader, running, expected) in
            [(1, 3, true), (1, 2, true), (1, 1, false), (2, 2, true), (2, 1, false)]
        {
            let node = |id| NodeStatus { id, voter: true, reachable: id <= running, ..NodeStatus::default() };
            let nodes = (1..=3).map(node).collect();
            let status =
                StatusResponse { leader: Some(leader), answered_by: 1, nodes, ..StatusResponse::default() };
            assert_eq!(has_quorum_with_others(&status), expected, "{leader} {running}");
        }
    }
}
