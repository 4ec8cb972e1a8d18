//! `strongroom server`: run a node.

use std::time::Duration;

use clap::Args;
use rustix::process::{DumpableBehavior, set_dumpable_behavior};
use strongroom_node::raft::{NodeError, StopReason};
use strongroom_node::server::{Server, ServerError, StopSignals};
use strongroom_node::telemetry;
use strongroom_util::task::spawn;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tracing_subscriber::filter::LevelFilter;

use super::auto_join;
use super::handover::Handover;
use super::node_config::NodeConfig;
use crate::{Exit, Failure, Printer};

/// Pause between two checks for the parent process.
const PARENT_POLL: Duration = Duration::from_millis(500);

/// Run a node, as the service does.
///
/// A node without a cluster waits to be added to one. Logs go to standard error. The environment variable
/// STRONGROOM_LOG sets their level: error, warn, info (the default), debug, trace or off. It also takes a level for
/// one part of the program, as in debug,openraft=info.
#[derive(Debug, Args)]
pub(crate) struct ServerCommand {
    #[command(flatten)]
    node: NodeConfig,
    /// Check the configuration, the files that it refers to and the data directory, and print the effective
    /// settings. This opens no port and changes nothing.
    #[arg(long, visible_alias = "check")]
    dry_run: bool,
    /// Stop when this process is no longer the parent: the nodes of a local cluster must not outlive its
    /// command.
    #[arg(long, hide = true, value_name = "PID")]
    with_parent: Option<u32>,
}

impl ServerCommand {
    pub(super) async fn run(self, printer: Printer) -> Result<(), Failure> {
        if self.dry_run {
            return self.node.check(printer);
        }
        let mut warnings = Vec::new();
        let loaded = self.node.load_checked(|warning| warnings.push(warning.to_owned()))?;
        let config = &loaded.config;
        let _handover = Handover::prepare(&config.data_dir, printer);
        telemetry::init(LevelFilter::INFO)
            .map_err(|error| Failure::new(Exit::Invalid, strongroom_util::error::chain(&error)))?;
        for warning in warnings {
            tracing::warn!("configuration: {warning}");
        }
        // A core dump would contain the open keyring. If the system refuses this, the node runs all the same.
        if let Err(error) = set_dumpable_behavior(DumpableBehavior::NotDumpable) {
            tracing::warn!(%error, "core dumps stay possible");
        }
        let stop = stop_signals()?;
        if let Some(parent) = self.with_parent {
            stop_without_parent(parent, stop.gently.clone());
        }
        loop {
            let server =
                Server::start_with(config, loaded.directory()).await?.ignoring(loaded.ignored_checks());
            let _joining = auto_join::begin(config, &server);
            match server.run(stop.clone()).await {
                Err(ServerError::Node(error @ NodeError::Stopped(StopReason::Forked)))
                    if !stop.gently.is_cancelled() =>
                {
                    tracing::warn!(%error, "the node begins anew");
                }
                ended => return Ok(ended?),
            }
        }
    }
}

/// Signals that the first SIGTERM or SIGINT sets to stop gently, and the second to stop at once. Neither ends
/// the process any more.
pub(super) fn stop_signals() -> Result<StopSignals, Failure> {
    let failed = |error: std::io::Error| {
        Failure::failed(format!(
            "cannot install the signal handlers: {error}. Check the limit on open files, and try again"
        ))
    };
    let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
    let stop = StopSignals::default();
    let tokens = [stop.gently.clone(), stop.now.clone()];
    spawn(async move {
        for token in tokens {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
            token.cancel();
        }
    });
    Ok(stop)
}

/// Cancels `stop` once `parent` is no longer this process's parent.
///
/// Polls, because a parent-death signal would come too early: it is sent when the thread that started this
/// process ends.
fn stop_without_parent(parent: u32, stop: CancellationToken) {
    spawn(async move {
        let is_parent = || {
            rustix::process::getppid().is_some_and(|pid| pid.as_raw_nonzero().get().unsigned_abs() == parent)
        };
        let mut ticks = tokio::time::interval(PARENT_POLL);
        while is_parent() {
            ticks.tick().await;
        }
        tracing::warn!(parent, "the process that runs this cluster has ended");
        stop.cancel();
    });
}
