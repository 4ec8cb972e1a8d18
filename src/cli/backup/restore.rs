//! `strongroom backup restore`: shows what a restore brings back and what it loses, and does it.

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;
use strongroom_config::Config;
use strongroom_domain::ids::{ClusterId, MachineId, NodeId};
use strongroom_node::backup::BackupContents;
use strongroom_node::seal::missing_plugins;
use strongroom_node::server::restore::{self, OldMember, RestorePlan};

use super::expected_ca::ExpectedCa;
use super::{BackupReport, load_identity, open_keyring};
use crate::cli::node_config::NodeConfig;
use crate::cli::output::{facts, line, shell_word, wrapped};
use crate::cli::{Exit, Failure, Global, OutputFormat, Printer};

/// Most machines that the text names.
const NAMED_MAX: usize = 10;

/// Begin a new cluster from a backup, in an empty data directory.
///
/// Run it on one machine only, with the configuration of its node. The other nodes join with `member add`. Nodes of
/// the old cluster stop serving when they meet the new one. If it is interrupted, run it again. If the node's CA has
/// not signed the backup, it shows the fingerprint of the CA in the backup, and asks before it goes on.
#[derive(Debug, Args)]
pub(in crate::cli) struct RestoreCommand {
    /// The backup.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    node: NodeConfig,
    /// Show what comes back and what is lost, and change nothing.
    #[arg(long)]
    plan: bool,
    /// Make a copy, for a test or for old audit records: the cluster of the backup goes on.
    #[arg(long)]
    copy: bool,
    /// The file of an offline identity, or - to type it or pipe it in; not needed if the node's own has survived.
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
    #[command(flatten)]
    expected_ca: ExpectedCa,
}

/// A restore for output. Scripts rely on the names.
#[derive(Serialize)]
struct RestoreReport {
    backup: BackupReport,
    node: NodeId,
    data_dir: String,
    #[serde(flatten)]
    plan: RestorePlan,
    lost: Vec<String>,
    /// The new cluster; `None` in a plan.
    cluster: Option<ClusterId>,
    next: Vec<String>,
}

impl RestoreCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let config = self.node.load_unchecked()?;
        let identity = match &self.identity {
            Some(path) => Some(load_identity(path)?),
            None => strongroom_node::server::identity::existing(&config)
                .map_err(super::wrong_identity)?
                .map(Into::into),
        };
        let contents = BackupContents::verify(self.expected_ca.open_or_ask(
            &self.file,
            &config.tls.ca,
            global,
            printer,
        )?)?;
        let mut report =
            RestoreReport::new(&config, &contents, restore::plan_as(&config, &contents, self.copy).await?);
        if printer.format() == OutputFormat::Table {
            line(&report.plan_text())?;
        }
        if !report.plan.objections.is_empty() {
            if self.plan {
                printer.result(&report, String::new)?;
            }
            return Err(Failure::new(
                Exit::Conflict,
                format!("nothing was changed: {}", report.plan.objections.join("; ")),
            ));
        }
        let mut keyring = match identity {
            Some(identity) => open_keyring(&contents, &identity),
            None => Err(Failure::new(
                Exit::Invalid,
                "identity: the keys in a backup are sealed; nothing was changed",
            )
            .with_hint("give --identity FILE with an offline identity, or --identity - to pipe it in")),
        };
        if keyring.is_err() && self.identity.is_none() && !self.plan && io::stdin().is_terminal() {
            keyring = open_keyring(&contents, &load_identity(Path::new("-"))?);
        }
        for plugin in missing_plugins(&contents.recipients) {
            let effect = "its recipient opens no new backup, and no member can be added";
            printer.note(&format!("warning: until this node has {plugin} on its PATH, {effect}"));
        }
        if let Ok(keyring) = &keyring
            && missing_plugins(&contents.recipients).is_empty()
            && let Ok((_, failures)) = keyring.seal_despite_plugins(&contents.recipients)
        {
            for failure in failures {
                printer.note(&format!(
                    "warning: a recipient opens no new backup until its plugin works: {failure}"
                ));
            }
        }
        // A plan can be made before the identity is fetched from the safe.
        if self.plan && (keyring.is_ok() || self.identity.is_none()) {
            let identity = if keyring.is_ok() { "" } else { ", and with --identity FILE" };
            report.next = vec![format!("the same command without --plan{identity}")];
        } else {
            report.cluster = Some(restore::restore_as(&config, &contents, &keyring?, self.copy).await?);
            report.next = self.next_steps();
        }
        printer.result(&report, || report.result_text())
    }

    fn next_steps(&self) -> Vec<String> {
        let start = format!("strongroom server --config {}", shell_word(&self.node.config));
        let rest = [
            "repeat the revocations and changes of policy and recipients since the backup",
            "start old nodes whose disks are whole; stop each when `status` says that it has handed over",
            "strongroom member add HOST:PORT, for each other node, started empty",
            "strongroom salvage --data DIR --identity FILE, for each old disk",
            "wipe the old nodes; revoke the certificates of machines that are gone",
        ];
        [start].into_iter().chain(rest.map(str::to_owned).into_iter().filter(|_| !self.copy)).collect()
    }
}

impl RestoreReport {
    fn new(config: &Config, contents: &BackupContents, plan: RestorePlan) -> Self {
        let backup = BackupReport::of(contents);
        let mut lost = vec![
            format!(
                "Keys and reports after entry {}. Agents escrow again by themselves; `salvage` reads old disks.",
                backup.index
            ),
            format!(
                "Audit records after number {}, and the rotations owed for reveals among them.",
                contents.audit.sequence
            ),
            "Later revocations, enrolments, exemptions and policies, and all open approvals.".to_owned(),
            "Later changes of the offline recipients: one that was removed since opens new backups again."
                .to_owned(),
        ];
        if plan.rotations_owed > 0 {
            let named: Vec<_> = plan.machines_owing.iter().take(NAMED_MAX).map(MachineId::as_str).collect();
            let more = plan.rotations_owed - named.len() as u64;
            let more = if more > 0 { format!(" and {more} more") } else { String::new() };
            lost.push(format!(
                "Probably the current keys of machines that owed a rotation: {}{more}.",
                named.join(", ")
            ));
        }
        if let Some(OldMember { node, entries_ahead }) =
            plan.survivors.iter().max_by_key(|old| old.entries_ahead)
        {
            lost.push(format!(
                "Node {node} of the old cluster STILL RUNS (entries after the backup: {entries_ahead}). `recover-cluster` \
                 there loses none of them."
            ));
        }
        let data_dir = config.data_dir.display().to_string();
        Self { backup, node: config.node_id, data_dir, plan, lost, cluster: None, next: Vec::new() }
    }

    fn plan_text(&self) -> String {
        let mut pairs = self.backup.facts();
        pairs.push(("becomes", format!("a new cluster of node {} alone\nin {}", self.node, self.data_dir)));
        let lost: Vec<_> = self.lost.iter().map(|lost| wrapped("  - ", lost)).collect();
        format!("{}\n\nlost:\n{}", facts(&pairs), lost.join("\n"))
    }

    fn result_text(&self) -> String {
        let done = self
            .cluster
            .map_or("nothing was changed".to_owned(), |cluster| format!("restored as cluster {cluster}"));
        let steps: String =
            self.next.iter().zip(1..).map(|(step, number)| format!("\n  {number}. {step}")).collect();
        format!("\n{done}\nnext:{steps}")
    }
}
