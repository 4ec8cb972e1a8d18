//! Windows is never the host of a node, so it has none of the commands for one.

use std::path::PathBuf;

use clap::Subcommand;
use futures_util::future::LocalBoxFuture;
use strongroom_client::Client;
use strongroom_protocol::tls::Tls;

use super::{Exit, Failure, Global, Printer};

/// The default of the hidden flags that name a node's configuration.
pub(super) const INSTALLED_CONFIG: &str = "node.toml";

#[derive(Debug, Subcommand)]
pub(super) enum HostCommand {}

pub(super) type HostKeyCommand = HostCommand;
pub(super) type HostKeyringCommand = HostCommand;
pub(super) type HostPersonCommand = HostCommand;

impl HostCommand {
    pub(super) fn run(self, _global: &Global, _printer: Printer) -> LocalBoxFuture<'_, Result<(), Failure>> {
        match self {}
    }
}

pub(super) fn installed_node() -> Option<PathBuf> {
    None
}

/// Refuses `--as-node` and `cert adopt`.
pub(super) fn node_client(_config: PathBuf, _global: &Global) -> Result<Client, Failure> {
    Err(no_node())
}

pub(super) fn node_credentials(_config: PathBuf) -> Result<Tls, Failure> {
    Err(no_node())
}

fn no_node() -> Failure {
    Failure::new(Exit::Invalid, "this command is for cluster nodes, which do not run on Windows")
        .with_hint("run it as root on the Linux host of a node")
}

/// No node runs here that could lack its identity.
pub(super) fn warn_if_sealed(_printer: Printer) {}
