//! `strongroom dev`: a local cluster for people to try and for scripts to drive, until Ctrl-C.

use std::path::{Path, PathBuf};

use clap::Args;
use strongroom_local_cluster::{AGENT_MACHINE, ClusterPlan, LocalCluster, NODES_MAX};
use strongroom_node::service::sessions::LINK_LIFETIME_MS;
use strongroom_util::shell;
use strongroom_values::ids::ClusterName;
use tokio_util::sync::CancellationToken;

use super::server::stop_signals;
use crate::output::{cell, line, table, wrapped};
use crate::{Failure, Printer};

#[derive(Debug, Args)]
pub(crate) struct DevCommand {
    /// The directory for the cluster. If it already contains a cluster, that cluster is started again.
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// The number of nodes in a new cluster, from 1 to 7.
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=NODES_MAX))]
    nodes: u64,
    /// The API port of the first node. The next three ports are its peer, admin and web ports. Each further
    /// node adds 10 to all four. By default, free ports are chosen.
    #[arg(long, value_name = "PORT")]
    base_port: Option<u16>,
    /// Name of a new cluster.
    #[arg(long, default_value = "dev", value_name = "NAME")]
    cluster: ClusterName,
}

impl DevCommand {
    pub(super) async fn run(self, printer: Printer) -> Result<(), Failure> {
        let stop = stop_signals()?.gently;
        let program = own_program()?;
        let plan = ClusterPlan {
            name: self.cluster,
            nodes: self.nodes,
            members: self.nodes,
            base_port: self.base_port,
            extra_config: String::new(),
        };
        let mut cluster = LocalCluster::open_or_create(&self.dir, &plan, program)?;
        // Scripts wait for this file: an old one would name processes that are gone.
        cluster.remove_cluster_file()?;
        let formed = tokio::select! {
            formed = cluster.form() => formed.map(Some),
            () = stop.cancelled() => Ok(None),
        };
        let outcome = match formed {
            Ok(Some(())) => {
                let invitation = invitation(&cluster, &[("as the help desk", "helpdesk-advanced")]).await;
                watch(&mut cluster, &invitation, &stop, printer).await
            }
            Ok(None) => Ok(()),
            Err(error) => Err(error.into()),
        };
        printer.note("stopping");
        cluster.stop_all().await?;
        cluster.remove_cluster_file()?;
        outcome
    }
}

/// Prints how to use the cluster, then reports nodes that end, until `stop`.
pub(super) async fn watch(
    cluster: &mut LocalCluster,
    invitation: &str,
    stop: &CancellationToken,
    printer: Printer,
) -> Result<(), Failure> {
    cluster.write_cluster_file()?;
    line(&introduction(cluster, invitation))?;
    loop {
        let (node, how) = tokio::select! {
            ended = cluster.ended() => ended,
            () = stop.cancelled() => return Ok(()),
        };
        let config = cluster.layout().node(node)?.config_path();
        printer.note(&format!(
            "Node {node} exited ({how}). To start it again, run this in another terminal:\n  {}",
            restart(&config)
        ));
    }
}

/// The command line that starts a node again.
fn restart(config: &Path) -> String {
    shell::command("strongroom server --config {}", &[&config.display()])
}

/// The path of this program, to start nodes with.
pub(super) fn own_program() -> Result<PathBuf, Failure> {
    std::env::current_exe().map_err(|error| {
        Failure::failed(format!(
            "cannot find the strongroom executable to start the nodes with: {error}. Check that it was not \
             moved or deleted"
        ))
    })
}

fn introduction(cluster: &LocalCluster, invitation: &str) -> String {
    let layout = cluster.layout();
    // The directory is printed once: in every row it would make the table too wide.
    let within = |path: &Path| path.strip_prefix(&layout.dir).unwrap_or(path).display().to_string();
    let rows = layout.nodes.iter().map(|node| {
        let pid = cell(cluster.pid(node.id));
        vec![
            node.id.to_string(),
            pid,
            node.api_address(),
            node.admin_address(),
            cell(node.web_address()),
            within(&node.log_path()),
        ]
    });
    let nodes = table(&["NODE", "PID", "API", "ADMIN", "PORTAL", "LOG"], &[0, 1], rows.collect());
    let endpoints: Vec<_> =
        layout.nodes.iter().map(strongroom_local_cluster::NodePlan::api_address).collect();
    let profiles = format!(
        "For another role, replace `operator` with officer, helpdesk, helpdesk-advanced, auditor, importer or \
         agent-{AGENT_MACHINE}."
    );
    format!(
        "The cluster {} is running in {}\n\n{nodes}\n\n\
         To use the command line, run this in another terminal:\n\n  \
         export STRONGROOM_ENDPOINTS={}\n  \
         export STRONGROOM_PROFILE={}\n  \
         strongroom status\n\n\
         {}\n\n{invitation}\n\n\
         Ctrl-C stops the cluster.",
        layout.cluster,
        layout.dir.display(),
        shell::word(endpoints.join(",")),
        shell::word(layout.profile("operator").display()),
        wrapped("", &profiles),
    )
}

/// Tells how to get into the portal of a local cluster. Each of `links` has a description and a profile.
pub(super) async fn invitation(cluster: &LocalCluster, links: &[(&str, &str)]) -> String {
    let mut text = format!(
        "To open the portal, follow a link below within {} minutes. Your browser will\n\
         warn you, because it does not know this cluster's CA. For a new link, run\n\
         `strongroom portal` with the same profile.",
        LINK_LIFETIME_MS / 60_000
    );
    for (who, profile) in links {
        let link = async { Ok::<_, Failure>(cluster.client(profile, &[1])?.sign_in_link().await?.url) };
        match link.await {
            Ok(url) => text += &format!("\n\nSign in {who} (profile {profile}):\n\n  {url}"),
            // The cluster is useful without it: for example one that an older release has made.
            Err(failure) => return format!("There is no link to the portal: {failure}."),
        }
    }
    text
}
