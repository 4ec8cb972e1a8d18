//! The commands for the host of a node: they run or install one, or read its disk or its backups.
//! On Windows, `absent.rs` takes the place of this module.

mod auto_join;
mod backup;
mod bench;
mod demo;
mod dev;
mod disk;
mod failure;
mod handover;
mod health;
mod identity;
mod init;
mod install;
mod key_show;
mod keyring;
pub(crate) mod node_config;
mod person_check;
mod restore;
mod salvage;
mod salvage_changes;
mod salvage_messages;
mod sample;
mod server;
mod service_user;
mod setup;
mod source;
mod tpm;
mod unseal;

use clap::Subcommand;
use futures_util::future::LocalBoxFuture;

pub(super) use self::key_show::HostKeyCommand;
pub(super) use self::keyring::HostKeyringCommand;
pub(super) use self::node_config::{INSTALLED_CONFIG, installed_node, node_client, node_credentials};
pub(super) use self::person_check::HostPersonCommand;
pub(super) use self::unseal::warn_if_sealed;
use super::{Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(super) enum HostCommand {
    /// Create, verify and test backups.
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Measure the performance of a cluster under load.
    #[command(subcommand)]
    Bench(bench::BenchCommand),
    /// Try Strongroom on a temporary cluster on this computer.
    Demo(demo::DemoCommand),
    /// Run a test cluster on this computer until you press Ctrl-C.
    Dev(dev::DevCommand),
    /// Check whether a node is ready to serve requests.
    Health(health::HealthCommand),
    /// Create a cluster from your own configuration file.
    Init(init::InitCommand),
    /// Install or upgrade this program without a package.
    Install(install::InstallCommand),
    /// Add this host to an existing cluster as a node.
    ///
    /// `setup` and `member invite` print the token that this command needs.
    Join(setup::JoinCommand),
    Restore(restore::RestoreCommand),
    Salvage(salvage::SalvageCommand),
    Server(server::ServerCommand),
    /// Create a new cluster with this host as its first node.
    Setup(setup::SetupCommand),
    /// Remove the program, but keep its settings, data and backups.
    Uninstall(install::UninstallCommand),
}

impl HostCommand {
    pub(super) fn run(self, global: &Global, printer: Printer) -> LocalBoxFuture<'_, Result<(), Failure>> {
        match self {
            Self::Backup(backup) => Box::pin(backup.run(global, printer)),
            Self::Bench(bench) => Box::pin(bench.run(global, printer)),
            Self::Demo(demo) => Box::pin(demo.run(printer)),
            Self::Dev(dev) => Box::pin(dev.run(printer)),
            Self::Health(health) => Box::pin(async move { health.run(printer) }),
            Self::Init(init) => Box::pin(init.run(printer)),
            Self::Install(install) => Box::pin(install.run(printer)),
            Self::Join(join) => Box::pin(join.run(global, printer)),
            Self::Restore(restore) => Box::pin(restore.run(global, printer)),
            Self::Salvage(salvage) => Box::pin(salvage.run(global, printer)),
            Self::Server(server) => Box::pin(server.run(printer)),
            Self::Setup(setup) => Box::pin(setup.run(global, printer)),
            Self::Uninstall(uninstall) => Box::pin(uninstall.run(printer)),
        }
    }
}
