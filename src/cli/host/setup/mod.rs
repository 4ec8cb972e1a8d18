//! `strongroom setup` and `strongroom join`: from an installed program to a running node.
//!
//! Both can be killed at any point and repeated: `host` has the states. `settings` finds the addresses, and
//! `systemd` knows the service. `setup` makes the data here, and ends with `welcome`. `restore` does the same
//! from a backup.

mod callers;
mod host;
mod join;
mod offline;
mod restore;
mod settings;
pub(super) mod systemd;
mod welcome;

use clap::Args;
use strongroom_config::Config;
use strongroom_node::server::{self, ServerError};
use strongroom_values::ids::{ClusterName, NodeId};

use self::host::{Host, Purpose, conflict};
pub(super) use self::join::JoinCommand;
use self::offline::OfflineFlags;
pub(super) use self::restore::{is_restoring, restore};
pub(super) use self::settings::HostFlags;
pub(super) use self::systemd::{DATA_DIR, has_systemd};
use self::welcome::{Administrator, Origin};
pub(super) use self::welcome::{invite_nodes, while_running};
use crate::{Failure, Global, Printer};

const FIRST_NODE: NodeId = 1;

#[derive(Debug, Args)]
pub(crate) struct SetupCommand {
    /// The name of the new cluster, such as acme. If this host is already a node of that cluster, the command
    /// prints a new token as long as the cluster has fewer than three nodes.
    #[arg(long, value_name = "NAME")]
    cluster: ClusterName,
    /// The name of the first administrator. The default is the user who ran sudo, or else `admin`.
    #[arg(long, value_name = "NAME")]
    admin: Option<String>,
    /// Create the cluster even if the nodes of another cluster are still contacting this host as one of their
    /// members.
    #[arg(long)]
    ignore_callers: bool,
    #[command(flatten)]
    offline: OfflineFlags,
    #[command(flatten)]
    host: HostFlags,
}

impl SetupCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let mut host = Host::open(&self.host)?;
        let outcome = Box::pin(self.set_up(&mut host, global, printer)).await;
        host.end(outcome)
    }

    async fn set_up(&self, host: &mut Host, global: &Global, printer: Printer) -> Result<(), Failure> {
        let administrator = Administrator::new(self.admin.as_deref(), host, global)?;
        let cluster = &self.cluster;
        let (config, origin) = match host.existing()? {
            Some(config) => (self.repeat(cluster, config, host, printer)?, Origin::Existing),
            None => {
                administrator.check_no_profile()?;
                (Box::pin(self.create(cluster, host)).await?, Origin::Created)
            }
        };
        let welcome = Box::pin(welcome::prepare(host, &config, &administrator, origin, global)).await?;
        let written = self.offline.offline_identity_out.as_deref();
        printer.result(&welcome, || welcome.text(host, written.filter(|path| path.exists())))
    }

    async fn create(&self, cluster: &ClusterName, host: &mut Host) -> Result<Config, Failure> {
        let addresses = self.host.addresses()?;
        // Before a person copies an identity that would then be useless.
        host.check_free(None)?;
        host.draft(cluster, FIRST_NODE, &addresses)?;
        if !self.ignore_callers && !host.has_data()? {
            callers::check_none(addresses.peer_socket()).await?;
        }
        let sealed = host.seal_identity(&self.host)?;
        let offline = self.offline.choose(host)?;
        let purpose = Purpose::Create { offline_recipient: offline.recipient.clone() };
        host.begin(&host.work(cluster, &addresses, purpose), sealed)?;
        offline.write(host)?;
        let draft = host.draft(cluster, FIRST_NODE, &addresses)?;
        match server::initialize(&draft.config, offline.recipient, true).await {
            // An interrupted run has got this far, with the same recipient.
            Ok(_) | Err(ServerError::AlreadyInitialized(_)) => host.commit(draft),
            Err(error) => Err(error.into()),
        }
    }

    fn repeat(
        &self,
        cluster: &ClusterName,
        config: Config,
        host: &Host,
        printer: Printer,
    ) -> Result<Config, Failure> {
        if config.cluster != *cluster {
            return Err(is_taken(&config, host));
        }
        self.host.check_same(&config, &host.how_to_clear())?;
        self.host.note_other_zone(&config, printer);
        if self.offline.is_given() {
            printer.note("note: the cluster already exists, so its offline identity was not changed");
        }
        Ok(config)
    }
}

/// The failure on a host that is a node of another cluster.
fn is_taken(config: &Config, host: &Host) -> Failure {
    conflict(format!("this host is already node {} of cluster {}", config.node_id, config.cluster))
        .with_hint(format!("to make it a new node, {}", host.how_to_clear()))
}
