//! `strongroom init`: create a new cluster on its first node.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use serde_json::json;
use strongroom_local_cluster::NO_REVEAL_LIMIT_VARIABLE;
use strongroom_node::seal::{SealError, offline_identity};
use strongroom_node::server::{self, ServerError};

use super::node_config::NodeConfig;
use crate::{Exit, Failure, Printer};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("offline").args(["offline_recipient", "offline_identity_out"]).required(true))]
pub(crate) struct InitCommand {
    #[command(flatten)]
    node: NodeConfig,
    /// The public key (offline recipient) of your disaster recovery key. The cluster's keyring is also
    /// encrypted to this key.
    #[arg(long, value_name = "age1…")]
    offline_recipient: Option<String>,
    /// Generate a disaster recovery key (offline identity), and write it to this new file. Do not keep the
    /// file on a node.
    #[arg(long, value_name = "FILE")]
    offline_identity_out: Option<PathBuf>,
}

impl InitCommand {
    pub(super) async fn run(self, printer: Printer) -> Result<(), Failure> {
        let (config, _handover) = self.node.load_to_write(printer)?;
        let recipient = match (&self.offline_recipient, &self.offline_identity_out) {
            (Some(recipient), _) => recipient.clone(),
            (None, Some(path)) => create_offline_identity(path)?,
            (None, None) => unreachable!("clap requires one of the two"),
        };
        let limits_reveals = std::env::var_os(NO_REVEAL_LIMIT_VARIABLE).is_none();
        let created = server::initialize(&config, recipient, limits_reveals).await;
        let cluster = created.map_err(|error| match (error, &self.offline_identity_out) {
            // The first entry may have been written. Then this key is the only one that opens everything.
            (error @ ServerError::Node(_), Some(path)) => Failure::from(error).with_hint(format!(
                "the offline identity in {} was kept, because the cluster may have been created despite \
                 this error. Start the node to check",
                path.display()
            )),
            (ServerError::Seal(cause @ (SealError::Recipient { .. } | SealError::Plugin { .. })), None) => {
                Failure::new(Exit::Invalid, format!("cannot use --offline-recipient: {cause}"))
            }
            (error, path) => {
                if let Some(path) = path {
                    // No cluster uses it: do not leave a useless private key behind.
                    let _ = std::fs::remove_file(path);
                }
                error.into()
            }
        })?;
        let report = json!({ "cluster": cluster, "cluster_name": config.cluster, "node": config.node_id });
        printer.result(&report, || {
            let next = self.node.start_command();
            format!(
                "cluster {} ({cluster}) created with node {}\nnext: {next}",
                config.cluster, config.node_id
            )
        })
    }
}

/// Writes a new offline identity to `path`, which must not exist, and returns its recipient.
fn create_offline_identity(path: &Path) -> Result<String, Failure> {
    let (identity, recipient) = offline_identity();
    let failed = |error: std::io::Error| {
        Failure::new(
            Exit::Invalid,
            format!(
                "cannot create the file {} for --offline-identity-out: {error}. Give a new file in a \
                 writable folder",
                path.display()
            ),
        )
    };
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path).map_err(failed)?;
    file.write_all(identity.expose()).and_then(|()| file.write_all(b"\n")).map_err(failed)?;
    // Without the sync, a crash could leave a cluster whose only offline key was never on disk.
    file.sync_all().map_err(failed)?;
    Ok(recipient)
}
