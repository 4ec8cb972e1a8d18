//! What a restore brings back and what it loses, and the older command `backup restore`.

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;
use strongroom_config::Config;
use strongroom_domain::values::ids::{ClusterId, MachineId, NodeId};
use strongroom_node::backup::BackupContents;
use strongroom_node::seal::{Keyring, missing_plugins};
use strongroom_node::server::restore::{self, OldMember, RestorePlan};

use super::expected_ca::ExpectedCa;
use super::{BackupReport, load_identity, open_keyring};
use crate::cli::host::node_config::NodeConfig;
use crate::cli::host::salvage::{KEEP_OLD_DISKS, SALVAGE_OLD_DISKS, START_OLD_NODES};
use crate::cli::output::{facts, line, wrapped};
use crate::cli::{Exit, Failure, Global, OutputFormat, Printer};

/// Most machines that the text names.
const NAMED_MAX: usize = 10;

/// An older form of `strongroom restore`, for a backup and an empty data directory. It starts no node.
#[derive(Debug, Args)]
#[command(hide = true)]
pub(in crate::cli) struct RestoreCommand {
    /// The backup.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    node: NodeConfig,
    /// Show what comes back and what is lost, and change nothing.
    #[arg(long, alias = "plan")]
    dry_run: bool,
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
pub(in crate::cli) struct RestoreReport {
    backup: BackupReport,
    node: NodeId,
    data_dir: String,
    #[serde(flatten)]
    plan: RestorePlan,
    pub(in crate::cli) lost: Vec<String>,
    /// The new cluster; `None` in a plan.
    cluster: Option<ClusterId>,
    next: Vec<String>,
    #[serde(skip)]
    is_copy: bool,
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
        let own_ca = Some(config.tls.ca.as_path()).filter(|ca| !config.tls.is_from_cluster() || ca.exists());
        let contents =
            BackupContents::verify(self.expected_ca.open_or_ask(&self.file, own_ca, global, printer)?)?;
        let mut keyring = match identity {
            Some(identity) => open_keyring(&contents, &identity),
            None => Err(Failure::new(
                Exit::Invalid,
                "the keys in a backup are encrypted, so a restore needs the offline identity (disaster \
                 recovery key). Nothing was changed",
            )
            .with_hint("give its file with --identity FILE, or use --identity - to type it or pipe it in")),
        };
        let may_ask =
            keyring.is_err() && self.identity.is_none() && !self.dry_run && io::stdin().is_terminal();
        let ask = || Ok::<_, Failure>(open_keyring(&contents, &load_identity(Path::new("-"))?));
        // Without certificate files, only the keyring lets the plan ask the old members.
        if may_ask && config.tls.is_from_cluster() {
            keyring = ask()?;
        }
        let mut report =
            RestoreReport::show(&config, &contents, self.copy, keyring.as_ref().ok(), printer).await?;
        if let Err(failure) = report.check() {
            if self.dry_run {
                printer.result(&report, String::new)?;
            }
            return Err(failure);
        }
        if may_ask && !config.tls.is_from_cluster() {
            keyring = ask()?;
        }
        warn_of_plugins(&contents, keyring.as_ref().ok(), printer);
        // A plan can be made before the identity is fetched from the safe.
        if self.dry_run && (keyring.is_ok() || self.identity.is_none()) {
            let identity = if keyring.is_ok() { "" } else { ", and with --identity FILE" };
            report.next = vec![format!("the same command without --dry-run{identity}")];
        } else {
            report.cluster = Some(restore::restore_as(&config, &contents, &keyring?, self.copy).await?);
            report.next = self.next_steps(&config);
        }
        printer.result(&report, || report.result_text())
    }

    fn next_steps(&self, config: &Config) -> Vec<String> {
        let start = self.node.start_command();
        let rest = [
            "repeat the revocations and changes of policy and recipients since the backup",
            START_OLD_NODES,
            match config.tls.is_from_cluster() {
                true => "strongroom member invite --nodes 2, and strongroom join on each other host",
                false => "strongroom member add HOST:PORT, for each other node, started empty",
            },
            SALVAGE_OLD_DISKS,
            KEEP_OLD_DISKS,
        ];
        [start].into_iter().chain(rest.map(str::to_owned).into_iter().filter(|_| !self.copy)).collect()
    }
}

/// Warns of offline recipients that this node cannot seal to.
pub(in crate::cli) fn warn_of_plugins(
    contents: &BackupContents,
    keyring: Option<&Keyring>,
    printer: Printer,
) {
    let missing = missing_plugins(&contents.recipients);
    for plugin in &missing {
        let effect = "the offline identity that needs this plugin cannot decrypt new backups, and no node \
            can be added";
        printer.note(&format!("warning: install {plugin} on this node's PATH. Until then, {effect}"));
    }
    if let Some(keyring) = keyring
        && missing.is_empty()
        && let Ok((_, failures)) = keyring.seal_despite_plugins(&contents.recipients)
    {
        for failure in failures {
            printer.note(&format!(
                "warning: an offline identity cannot decrypt new backups until its age plugin works on this \
                 node: {failure}"
            ));
        }
    }
}

impl RestoreReport {
    /// Makes the plan, and shows it to a person. Changes nothing.
    async fn show(
        config: &Config,
        contents: &BackupContents,
        is_copy: bool,
        keyring: Option<&Keyring>,
        printer: Printer,
    ) -> Result<Self, Failure> {
        let report = Self::new(
            config,
            contents,
            restore::plan_with(config, contents, is_copy, keyring).await?,
            is_copy,
        );
        if printer.format() == OutputFormat::Table {
            line(&report.plan_text())?;
        }
        if config.tls.is_from_cluster() && keyring.is_none_or(|keyring| keyring.authority().is_none()) {
            printer.note(
                "warning: this host has no certificate, so it cannot check whether the old nodes are still \
                 running. Make sure that they are stopped",
            );
        }
        if let Some(warning) = keyring.filter(|_| !is_copy).and_then(Keyring::root_warning) {
            printer.note(&format!("warning: {warning}"));
        }
        Ok(report)
    }

    /// Fails if anything forbids the restore.
    fn check(&self) -> Result<(), Failure> {
        match self.plan.objections.join("; ") {
            none if none.is_empty() => Ok(()),
            objections => Err(Failure::new(
                Exit::Conflict,
                format!("cannot restore, and nothing was changed: {objections}"),
            )),
        }
    }

    pub(in crate::cli) fn new(
        config: &Config,
        contents: &BackupContents,
        plan: RestorePlan,
        is_copy: bool,
    ) -> Self {
        let backup = BackupReport::of(contents);
        let mut lost = vec![
            format!(
                "Keys and reports after log entry {}. Agents escrow their keys again automatically, and \
                 `salvage` reads old disks.",
                backup.index
            ),
            format!(
                "Audit records after number {}, and the pending rotations of keys revealed since then.",
                contents.audit.sequence
            ),
            "Later revocations, enrolments, exemptions and policies, and all open approvals.".to_owned(),
            "Later changes of user assignments: a user who was removed since can get the keys again."
                .to_owned(),
            "Later changes of the offline identities: one that was removed since can decrypt new backups \
             again."
                .to_owned(),
        ];
        if plan.rotations_owed > 0 {
            let named: Vec<_> = plan.machines_owing.iter().take(NAMED_MAX).map(MachineId::as_str).collect();
            let more = plan.rotations_owed - named.len() as u64;
            let more = if more > 0 { format!(" and {more} more") } else { String::new() };
            lost.push(format!(
                "The new keys of these computers, if they have rotated since the backup: {}{more}.",
                named.join(", ")
            ));
        }
        if let Some(OldMember { node, entries_ahead }) =
            plan.survivors.iter().max_by_key(|old| old.entries_ahead).filter(|_| !is_copy)
        {
            lost.push(format!(
                "Node {node} of the old cluster IS STILL RUNNING (log entries after the backup: \
                 {entries_ahead}). If that cluster has lost its quorum, run `strongroom restore` on that \
                 node's host instead, which keeps these entries."
            ));
        }
        let data_dir = config.data_dir.display().to_string();
        Self { backup, node: config.node_id, data_dir, plan, lost, cluster: None, next: Vec::new(), is_copy }
    }

    pub(in crate::cli) fn facts(&self) -> Vec<(&'static str, String)> {
        let mut pairs = self.backup.facts();
        let what = if self.is_copy { "a copy: an unrelated cluster" } else { "a new cluster" };
        pairs.push(("becomes", format!("{what} of node {} alone\nin {}", self.node, self.data_dir)));
        pairs
    }

    /// A copy loses nothing, because the original goes on.
    pub(in crate::cli) fn losses_text(&self) -> String {
        if self.is_copy {
            let index = self.backup.index;
            let text = format!(
                "The copy has the data up to log entry {index}. It does not pause any node of the original \
                 cluster."
            );
            return wrapped("", &text);
        }
        let lost: Vec<_> = self.lost.iter().map(|lost| wrapped("  - ", lost)).collect();
        format!("lost:\n{}", lost.join("\n"))
    }

    fn plan_text(&self) -> String {
        format!("{}\n\n{}", facts(&self.facts()), self.losses_text())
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
