//! `strongroom backup hook`: what backup software calls before and after it makes an image of a node's machine.

use std::io::ErrorKind;
use std::time::Duration;

use clap::{Args, ValueEnum};
use serde_json::json;
use strongroom_client::{Client, ClientOptions};
use strongroom_config::Config;
use strongroom_node::backup::FREEZE_MAX;
use strongroom_node::server::{identity, load_tls};
use strongroom_node::service::remedy::plain_identity;
use tokio::net::TcpStream;

use crate::host::node_config::{NodeConfig, local_api};
use crate::output::wrapped;
use crate::{Exit, Failure, Global, Printer};

/// Time beyond `--timeout` for connecting and for handing over the leadership.
const GRACE: Duration = Duration::from_secs(2);

/// Prepare the node for a snapshot by your backup software (freeze), or resume afterwards (thaw).
///
/// `freeze` writes a new backup to the node's backup folder, waits up to --timeout for it, and makes another
/// node the leader. The node keeps serving requests, and thaws automatically after a minute. The command
/// needs the node's own credentials. It also succeeds if the node is not running.
#[derive(Debug, Args)]
pub(crate) struct HookCommand {
    /// The stage that the backup software has reached.
    #[arg(value_enum, ignore_case = true)]
    step: HookStep,
    #[command(flatten)]
    node: NodeConfig,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum HookStep {
    /// The snapshot is about to be taken.
    Freeze,
    /// The snapshot has been taken.
    Thaw,
    /// The snapshot has failed. VMware Tools send this instead of thaw, and it has the same effect.
    #[value(name = "freezeFail")]
    FreezeFail,
}

impl HookCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let timeout = Duration::from_secs(global.timeout);
        let late = |_| {
            Failure::new(
                Exit::Unavailable,
                format!(
                    "the node on this host did not answer within {} seconds. Check it with `strongroom \
                     status`, or allow more time with --timeout",
                    global.timeout
                ),
            )
        };
        tokio::time::timeout(timeout + GRACE, self.call(timeout, printer)).await.map_err(late)?
    }

    async fn call(self, timeout: Duration, printer: Printer) -> Result<(), Failure> {
        let config = self.node.load_unchecked()?;
        let is_exposed = self.step == HookStep::Freeze && identity::plain_file(&config).is_some();
        let advice = Vec::from_iter(plain_identity(is_exposed.then_some(config.node_id).as_slice()));
        let advised: String = advice.iter().map(|text| format!("\n{}", wrapped("advice: ", text))).collect();
        let Some(client) = Self::connect(&config, timeout).await? else {
            let report = json!({ "running": false, "advice": advice });
            return printer.result(&report, || format!("no node is running on this host{advised}"));
        };
        if self.step != HookStep::Freeze {
            client.thaw().await?;
            return printer.result(&json!({ "running": true }), || "thawed".to_owned());
        }
        let frozen = client.freeze(timeout.as_secs() * 1_000).await?;
        if !frozen.fault.is_empty() {
            return Err(Failure::failed(format!("the node could not write its backup: {}", frozen.fault))
                .with_hint(
                    "check the free space and the permissions of the folder in the setting backup.folder",
                ));
        }
        let file = Some(&frozen.file).filter(|file| !file.is_empty());
        let report = json!({ "running": true, "file": file, "remarks": frozen.remarks, "advice": advice });
        printer.result(&report, || {
            let lines = file.map(|file| format!("wrote {file}")).into_iter().chain(frozen.remarks.clone());
            lines
                .chain([format!("frozen for at most {} seconds{advised}", FREEZE_MAX.as_secs())])
                .collect::<Vec<_>>()
                .join("\n")
        })
    }

    /// A client of the node on this machine; `None` if nothing listens on its port.
    async fn connect(config: &Config, timeout: Duration) -> Result<Option<Client>, Failure> {
        let address = local_api(config);
        if TcpStream::connect(address).await.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
        {
            return Ok(None);
        }
        let options = ClientOptions { timeout, ..ClientOptions::default() };
        Ok(Some(Client::new(vec![address.to_string().parse()?], load_tls(config)?, options)?))
    }
}
