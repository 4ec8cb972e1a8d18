//! `strongroom backup`: makes and checks backups.

mod create;
mod drill;
mod expected_ca;
mod hook;
mod verify;

use clap::Subcommand;
use indicatif::HumanBytes;
use serde::Serialize;
use strongroom_domain::state::Table;
use strongroom_node::backup::BackupContents;
use strongroom_node::raft::now;
use strongroom_node::seal::{Keyring, OfflineIdentity};
use strongroom_protocol::signed::{Manifest, Signed};
use strongroom_values::ids::{ClusterId, ClusterName, NodeId};

pub(super) use self::expected_ca::ExpectedCa;
use super::identity::{load_identity, wrong_identity};
use crate::output::{age, minute_of};
use crate::{Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    Create(create::CreateBackupCommand),
    Verify(verify::VerifyBackupCommand),
    /// Run a restore test with a node's newest backup.
    ///
    /// The first reachable node that has a backup restores it into a temporary directory, decrypts a sample
    /// of its keys, and compares them with the running cluster. The audit trail records the result.
    Drill,
    Hook(hook::HookCommand),
}

impl BackupCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        match self {
            Self::Create(create) => create.run(global, printer).await,
            Self::Verify(verify) => verify.run(global, printer),
            Self::Drill => drill::run(global, printer).await,
            Self::Hook(hook) => hook.run(global, printer).await,
        }
    }
}

/// A backup for output. Scripts rely on the names.
#[derive(Serialize)]
pub(super) struct BackupReport {
    cluster: ClusterId,
    cluster_name: ClusterName,
    node: Option<NodeId>,
    at: String,
    age_ms: u64,
    quorum: bool,
    pub(super) index: u64,
    digest: String,
    state_bytes: u64,
    /// `None` if the backup does not carry its CA.
    ca_fingerprint: Option<String>,
    /// Known once the state is read.
    #[serde(flatten)]
    counts: Option<BackupCounts>,
}

#[derive(Serialize)]
struct BackupCounts {
    keys: u64,
    machines: u64,
    compliance_reports: u64,
    audit_records: u64,
    offline_recipients: Vec<String>,
}

impl BackupReport {
    fn of_manifest(manifest: &Signed<Manifest>) -> Self {
        Self {
            cluster: manifest.cluster,
            cluster_name: manifest.node.cluster.clone(),
            node: manifest.node.node_id(),
            at: manifest.at.to_string(),
            age_ms: now().0.saturating_sub(manifest.at.0),
            quorum: manifest.quorum,
            index: manifest.index,
            digest: manifest.digest.clone(),
            state_bytes: manifest.bytes,
            ca_fingerprint: expected_ca::carried_ca(manifest),
            counts: None,
        }
    }

    pub(super) fn of(contents: &BackupContents) -> Self {
        let [machines, compliance_reports, audit_records] =
            [Table::Computer, Table::HistoryIndex, Table::Audit]
                .map(|table| contents.rows.count(table as u8));
        let (keys, offline_recipients) = (contents.count_keys(), contents.recipients.clone());
        let counts =
            Some(BackupCounts { keys, machines, compliance_reports, audit_records, offline_recipients });
        Self { counts, ..Self::of_manifest(&contents.backup.manifest) }
    }

    pub(super) fn facts(&self) -> Vec<(&'static str, String)> {
        let quorum = if self.quorum {
            ""
        } else {
            "\nMADE WITHOUT A QUORUM: it may lack changes from before that time"
        };
        let mut facts = vec![
            ("cluster", format!("{} ({})", self.cluster_name, self.cluster)),
            (
                "made",
                format!(
                    "{}, {} ago, by node {}{quorum}",
                    minute_of(&self.at),
                    age(self.age_ms),
                    self.node.unwrap_or(0)
                ),
            ),
            (
                "state",
                format!("entry {}, digest {:.12}, {}", self.index, self.digest, HumanBytes(self.state_bytes)),
            ),
        ];
        facts.extend(self.ca_fingerprint.clone().map(|fingerprint| ("CA", fingerprint)));
        if let Some(BackupCounts { keys, machines, compliance_reports, audit_records, offline_recipients }) =
            &self.counts
        {
            facts.push((
                "holds",
                format!(
                    "keys: {keys}, computers: {machines}\ncompliance reports: {compliance_reports}, audit \
                     records: {audit_records}"
                ),
            ));
            if !offline_recipients.is_empty() {
                let keys = offline_recipients.join(" or\n");
                facts.push((
                    "needs",
                    format!("the offline identity (disaster recovery key) with the public key\n{keys}"),
                ));
            }
        }
        facts
    }
}

pub(super) fn open_keyring(
    contents: &BackupContents,
    identity: &OfflineIdentity,
) -> Result<Keyring, Failure> {
    Keyring::open(&contents.keyring.age_file, identity).map_err(|error| {
        let recipients = contents.recipients.join(" or ");
        wrong_identity(error).with_hint(format!(
            "give --identity FILE with the offline identity (disaster recovery key) whose public key is \
             {recipients}"
        ))
    })
}
