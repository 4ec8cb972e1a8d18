//! `strongroom portal`: a link that signs a browser in.

use strongroom_local_cluster::LocalCluster;
use strongroom_node::service::sessions::LINK_LIFETIME_MS;

use super::{Failure, Global, Printer};

pub(super) async fn run(global: &Global, printer: Printer) -> Result<(), Failure> {
    let link = global.client()?.sign_in_link().await?;
    printer.result(&link, || link.url.clone())
}

/// Tells how to get into the portal of a local cluster.
pub(super) async fn invitation(cluster: &LocalCluster) -> String {
    let link =
        async { Ok::<_, Failure>(cluster.client("helpdesk-advanced", &[1])?.sign_in_link().await?.url) };
    match link.await {
        Ok(url) => format!(
            "Within {} minutes, this link signs you in to the portal as helpdesk-advanced.\n\
             With that profile, `strongroom portal` prints a new one. Your browser warns\n\
             once, because it does not know the CA of this cluster.\n\n  {url}",
            LINK_LIFETIME_MS / 60_000
        ),
        // The cluster is useful without it: for example one that an older release has made.
        Err(failure) => format!("There is no link to the portal: {failure}."),
    }
}
