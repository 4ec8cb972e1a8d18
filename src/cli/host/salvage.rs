//! `strongroom salvage`: returns what the cluster has lost, from an old disk or a backup.

use std::collections::{BTreeMap, HashSet};
use std::path::PathBuf;

use clap::Args;
use serde::Serialize;
use strongroom_client::{Client, Salvaged};
use strongroom_domain::cluster::ClusterRecord;
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::keys::prefix::KEY_ID_PREFIX_MIN_DIGITS;
use strongroom_domain::salvage::LostChange;
use strongroom_node::seal::{Keyring, OfflineIdentity};
use strongroom_node::server::ServerError;
use strongroom_node::server::offline::{LostKey, OfflineDisk};
use strongroom_protocol::proto::{ChangeAnswer, ChangeOutcome};
use strongroom_util::error::chain;
use strongroom_values::ids::{ClusterId, ClusterName, KeyId, MachineId, VolumeId};
use strongroom_values::key_state::KeyState;
use strongroom_values::sealed::Fingerprint;

use super::disk::{KEEP_DISK, check_all_read, warn_of_unread};
use super::identity::{load_identity, wrong_identity};
use super::node_config::{INSTALLED_CONFIG, node_client};
use super::salvage_changes::{self, LackingChange, Outcome};
use super::salvage_messages::{offer_changes, with_secret, without_secret};
use crate::find::key_table;
use crate::output::{counted, minute_of};
use crate::{Exit, Failure, Global, Printer};

const NOT_APPLIED: &str = "the cluster was not changed: run this again with --apply to restore them";
/// Most keys in the table.
const SHOWN_MAX: usize = 1_000;

/// Recover lost keys and revocations from an old disk or a backup.
///
/// The command copies what the cluster is missing: keys, records of reveals, enrolments, and all changes that
/// removed access, such as revocations. Each gets an audit record. Nobody gains access, and no key is
/// deleted. The disk must not be in use by a node. It may be damaged, and the command does not change it. It
/// is safe to run the command again, also after an interruption.
#[derive(Debug, Args)]
pub(crate) struct SalvageCommand {
    /// The data directory of a stopped node or a copy of it, a backup, or a folder of backups.
    source: PathBuf,
    /// The file with a private key that can decrypt the source, such as the disaster recovery key. Use - to
    /// type the key or pipe it in.
    #[arg(long, value_name = "FILE")]
    identity: PathBuf,
    /// Use the credentials of the node on this host, which requires root. This is the default for root on an
    /// installed node if no profile works.
    #[arg(long, value_name = "CONFIG", num_args = 0..=1, default_missing_value = INSTALLED_CONFIG)]
    as_node: Option<PathBuf>,
    /// List the keys and changes that are missing from the cluster, without changing anything. This is the
    /// default.
    #[arg(long = "dry-run", conflicts_with = "apply")]
    _dry_run: bool,
    /// Copy the missing keys and changes into the cluster.
    #[arg(long)]
    apply: bool,
}

impl SalvageCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let mut as_node = self.as_node;
        if let Some(config) = global.fallback_node().filter(|_| as_node.is_none()) {
            // Root's profile may be missing, revoked, or know only hosts that are gone.
            let works = async { global.client().ok()?.status().await.ok() }.await.is_some();
            as_node = (!works).then_some(config);
        }
        let client = as_node.clone().map_or_else(|| global.client(), |config| node_client(config, global))?;
        let identity = load_identity(&self.identity)?;
        let copy = OfflineDisk::open_source(&self.source, identity.clone()).map_err(|error| match error {
            ServerError::Seal(error) => wrong_identity(error),
            error => error.into(),
        })?;
        warn_of_unread(&copy, printer);
        let proof = match as_node {
            Some(_) => proof_of_identity(&client, &copy, &identity).await?,
            None => copy.mark(),
        };
        let mut search =
            DiskSearch { client, apply: self.apply, on_disk: HashSet::new(), lacking: BTreeMap::new() };
        let cluster = copy.cluster();
        search.all(&copy, &proof).await.map_err(|failure| search.with_progress(failure, cluster))?;
        let changes = salvage_changes::offer(&search.client, &proof, &copy, self.apply).await;
        let changes = changes.map_err(|failure| search.with_progress(failure, cluster))?;
        let report = SalvageReport {
            disk_cluster: cluster.map(|cluster| cluster.id),
            disk_cluster_name: cluster.map(|cluster| cluster.name.clone()),
            applied: self.apply,
            on_disk: search.on_disk.len(),
            lacking: search.lacking.into_values().collect(),
            changes,
            unread: copy.unread().to_vec(),
        };
        printer.result(&report, || report.text())?;
        check_all_read(&copy)?;
        let (left, of) =
            (report.lacking.iter().filter(|key| key.reason.is_some()).count(), report.lacking.len());
        let why = match (left, report.changes.iter().filter(|one| one.outcome == Outcome::Refused).count()) {
            (0, 0) => return Ok(()),
            (0, refused) => format!(
                "{} that the cluster is missing could not be restored. The output gives the reason for each",
                counted(refused, "change", "changes")
            ),
            _ => format!(
                "{left} of the {} that the cluster is missing could not be restored. The output gives the \
                 reason for each",
                counted(of, "key", "keys")
            ),
        };
        Err(Failure::failed(why).with_hint(KEEP_DISK))
    }
}

/// Opens the keyring of the cluster. That takes the place of an officer's profile.
async fn proof_of_identity(
    client: &Client,
    source: &OfflineDisk,
    identity: &OfflineIdentity,
) -> Result<[u8; 32], Failure> {
    let keyring = Keyring::open(&client.sealed_keyring().await?, identity).map_err(|error| {
        wrong_identity(error).with_hint(
            "use an offline identity that the running cluster also accepts, or run the command with an \
             officer's profile",
        )
    })?;
    if keyring.mark() != source.mark() {
        return Err(Failure::new(
            Exit::Conflict,
            "the keys on this disk or backup belong to another cluster. Check the path, and the cluster \
             that --endpoints points to",
        ));
    }
    Ok(keyring.salvage_proof())
}

/// The result. Scripts rely on the names.
#[derive(Serialize)]
struct SalvageReport {
    disk_cluster: Option<ClusterId>,
    disk_cluster_name: Option<ClusterName>,
    applied: bool,
    on_disk: usize,
    lacking: Vec<LackingKey>,
    changes: Vec<LackingChange>,
    unread: Vec<String>,
}

/// A key that the cluster lacks, or lacked at first.
#[derive(Serialize)]
struct LackingKey {
    key_id: KeyId,
    machine: MachineId,
    volume: VolumeId,
    kind: &'static str,
    state: KeyState,
    escrowed_at: String,
    outcome: LostKeyOutcome,
    /// The id under which the key is stored, or would be.
    kept_as: Option<KeyId>,
    /// Why the key cannot be returned, if so.
    reason: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum LostKeyOutcome {
    CannotOpen,
    Kept,
    Known,
    Lacking,
    Refused,
}

/// The keys found so far.
struct DiskSearch {
    client: Client,
    apply: bool,
    on_disk: HashSet<KeyId>,
    /// By id and fingerprint: a disk may have two secrets under one id.
    lacking: BTreeMap<(KeyId, Fingerprint), LackingKey>,
}

impl DiskSearch {
    async fn all(&mut self, copy: &OfflineDisk, proof: &[u8; 32]) -> Result<(), Failure> {
        for page in copy.pages() {
            let page = page?;
            self.on_disk.extend(page.iter().map(|key| key.id));
            let answers = self.client.salvage_keys(proof, page.iter().map(without_secret)).await?;
            let mut opened = Vec::new();
            for (key, answer) in page.into_iter().zip(answers) {
                if answer == Salvaged::Known {
                    continue;
                }
                match copy.lost_key(key.clone()) {
                    Ok(mut lost) => {
                        // Those users would get the other keys of the machine.
                        lost.found.seen.clear();
                        self.note(&key, Ok(answer));
                        opened.push(lost);
                    }
                    Err(error) => self.note(&key, Err(chain(&error))),
                }
            }
            if self.apply {
                let needs = copy.needs_of(&opened)?;
                let answers = offer_changes(&self.client, proof, &needs, true).await?;
                self.hold_back(&mut opened, needs.iter().zip(answers));
                self.give_back(proof, &opened).await?;
            }
        }
        Ok(())
    }

    /// Takes out of `keys` those whose need for approval the cluster has refused.
    fn hold_back<'n>(
        &mut self,
        keys: &mut Vec<LostKey>,
        needs: impl Iterator<Item = (&'n LostChange, ChangeAnswer)>,
    ) {
        for (need, answer) in needs.filter(|(_, answer)| answer.outcome() == ChangeOutcome::Refused) {
            for lost in keys.extract_if(.., |lost| need.is_need_of(&lost.found.key)) {
                let why = format!(
                    "this key requires approval, and the cluster refused to restore that requirement: {}",
                    answer.reason
                );
                self.record(&lost.found.key, LostKeyOutcome::Refused, None, Some(why));
            }
        }
    }

    async fn give_back(&mut self, mark: &[u8; 32], keys: &[LostKey]) -> Result<(), Failure> {
        let answers = self.client.salvage_keys(mark, keys.iter().map(with_secret)).await?;
        for (lost, answer) in keys.iter().zip(answers) {
            self.note(&lost.found.key, Ok(answer));
        }
        Ok(())
    }

    /// Notes the cluster's answer about `key`, or why it cannot be opened.
    fn note(&mut self, key: &KeyRecord, said: Result<Salvaged, String>) {
        let before = self.lacking.get(&(key.id, key.fingerprint));
        let (outcome, kept_as, reason) = match said {
            // Another file of the disk had the key intact.
            Err(_) if before.is_some() => return,
            Err(why) => (LostKeyOutcome::CannotOpen, None, Some(why)),
            Ok(Salvaged::Known) => match before {
                // An earlier attempt stored it, but its answer was lost.
                Some(LackingKey { outcome: LostKeyOutcome::Lacking, kept_as, .. }) => {
                    (LostKeyOutcome::Kept, *kept_as, None)
                }
                _ => (LostKeyOutcome::Known, None, None),
            },
            Ok(Salvaged::Lacking(id)) => (LostKeyOutcome::Lacking, Some(id), None),
            Ok(Salvaged::Kept(id)) => (LostKeyOutcome::Kept, Some(id), None),
            Ok(Salvaged::Refused(refused)) => (LostKeyOutcome::Refused, None, Some(refused.message)),
        };
        self.record(key, outcome, kept_as, reason);
    }

    fn record(
        &mut self,
        key: &KeyRecord,
        outcome: LostKeyOutcome,
        kept_as: Option<KeyId>,
        reason: Option<String>,
    ) {
        let lacking = LackingKey {
            key_id: key.id,
            machine: key.machine.clone(),
            volume: key.volume.clone(),
            kind: key.kind.as_str(),
            state: key.state,
            escrowed_at: key.escrowed_at.to_string(),
            outcome,
            kept_as,
            reason,
        };
        self.lacking.insert((key.id, key.fingerprint), lacking);
    }

    /// Adds to `failure` what was done so far.
    fn with_progress(&self, failure: Failure, cluster: Option<&ClusterRecord>) -> Failure {
        if let Some(cluster) = cluster.filter(|_| failure.exit == Exit::Conflict) {
            return failure.with_hint(format!(
                "the disk or backup belongs to cluster {} ({})",
                cluster.name, cluster.id
            ));
        }
        match kept(self.lacking.values()) {
            0 => failure,
            kept => {
                let kept = counted(kept, "key was", "keys were");
                let message = format!("{}. Before this error, {kept} restored", failure.message);
                Failure { message, ..failure }
            }
        }
    }
}

fn kept<'a>(keys: impl Iterator<Item = &'a LackingKey>) -> usize {
    keys.filter(|key| key.outcome == LostKeyOutcome::Kept).count()
}

impl SalvageReport {
    fn text(&self) -> String {
        let (changes, keys) = (salvage_changes::text(&self.changes), self.text_of_keys());
        let count = counted(self.changes.len(), "change", "changes");
        match (self.changes.len(), self.applied) {
            (0, _) => keys,
            (_, true) => format!("{changes}{keys}\nthe cluster was missing the {count} above"),
            (_, false) => {
                let keys = keys.trim_end_matches(NOT_APPLIED).trim_end();
                format!("{changes}{keys}\nthe cluster is missing the {count} above\n{NOT_APPLIED}")
            }
        }
    }

    fn text_of_keys(&self) -> String {
        let cluster = self
            .disk_cluster_name
            .as_ref()
            .map_or("the cluster".to_owned(), |name| format!("cluster {name}"));
        let (of, count) = (counted(self.on_disk, "key", "keys"), self.lacking.len());
        if count == 0 {
            let all = if self.on_disk == 1 { "the" } else { "all" };
            return format!("{cluster} has {all} {of} of this disk");
        }
        let shown = || self.lacking.iter().take(SHOWN_MAX);
        let mut text = key_table(shown().map(LackingKey::cells).collect());
        if let Some(more) = count.checked_sub(SHOWN_MAX).filter(|more| *more > 0) {
            text.push_str(&format!("\n\nand {more} more: --output json lists all"));
        }
        for key in shown() {
            if let Some(why) = &key.reason {
                text.push_str(&format!("\n\n{}: {why}", key.key_id));
            }
        }
        if self.lacking.iter().any(|key| key.new_id().is_some()) {
            text.push_str(
                "\n\na key gets a new ID if the cluster already has a different key with the same ID",
            );
        }
        if self.lacking.iter().any(|key| key.state == KeyState::Disputed) {
            text.push_str(
                "\n\nusers get a disputed key only after an officer runs `strongroom key \
                 accept`",
            );
        }
        if self.applied {
            let kept = counted(kept(self.lacking.iter()), "was", "were");
            text + &format!("\n\n{cluster} was missing {count} of {of} of this disk\n{kept} restored")
        } else {
            text + &format!("\n\n{cluster} is missing {count} of {of} of this disk\n{NOT_APPLIED}")
        }
    }
}

impl LackingKey {
    /// The id of the stored key, if it is a new one.
    fn new_id(&self) -> Option<KeyId> {
        self.kept_as.filter(|id| *id != self.key_id)
    }

    fn cells(&self) -> Vec<String> {
        let mut remark = match self.outcome {
            LostKeyOutcome::CannotOpen => "cannot be decrypted, see below",
            LostKeyOutcome::Kept => "restored",
            LostKeyOutcome::Known => "already restored",
            LostKeyOutcome::Lacking => "missing",
            LostKeyOutcome::Refused => "refused, see below",
        }
        .to_owned();
        if let Some(id) = self.new_id() {
            remark.push_str(&format!(", new ID {}…", &id.to_string()[..KEY_ID_PREFIX_MIN_DIGITS]));
        }
        vec![
            format!("{}\n  {}\n  {remark}", self.key_id, self.kind),
            format!("{}\n  {}", self.machine, self.volume),
            format!("{}\n  {}", self.state, minute_of(&self.escrowed_at)),
        ]
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    /// Scripts rely on the names, formats and `null`s of the JSON.
    #[test]
    fn the_result_is_printed_as_ever() {
        let own = KeyId(Uuid::nil());
        let why = || Some("why".to_owned());
        let outcomes = [
            (LostKeyOutcome::CannotOpen, None, why()),
            (LostKeyOutcome::Kept, Some(own), None),
            (LostKeyOutcome::Known, None, None),
            (LostKeyOutcome::Lacking, Some(KeyId(Uuid::max())), None),
            (LostKeyOutcome::Refused, None, why()),
        ];
        let lacking = outcomes.map(|(outcome, kept_as, reason)| LackingKey {
            key_id: own,
            machine: "PC-0001".parse().unwrap(),
            volume: "C:".parse().unwrap(),
            kind: "generic",
            state: KeyState::Active,
            escrowed_at: "2023-11-14T22:13:20.000Z".to_owned(),
            outcome,
            kept_as,
            reason,
        });
        let mut report = SalvageReport {
            disk_cluster: Some(ClusterId(Uuid::nil())),
            disk_cluster_name: "demo".parse().ok(),
            applied: false,
            on_disk: 9,
            lacking: lacking.into(),
            changes: Vec::new(),
            unread: vec!["it is damaged".to_owned()],
        };
        let planned = report.text();
        report.applied = true;
        let json = serde_json::to_value(&report).unwrap();
        assert_eq!(format!("{planned}\n{}\n{json:#}\n", report.text()), include_str!("salvage.txt"));
    }
}
