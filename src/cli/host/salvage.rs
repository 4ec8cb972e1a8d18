//! `strongroom salvage`: returns keys that the cluster lost, from the disk of an old node.

use std::collections::{BTreeMap, HashSet};

use clap::Args;
use serde::Serialize;
use strongroom_client::{Client, Salvaged};
use strongroom_domain::features::FeatureLevel;
use strongroom_domain::ids::{ClusterId, ClusterName, KeyId, MachineId, VolumeId};
use strongroom_domain::lookup::KEY_ID_PREFIX_MIN_DIGITS;
use strongroom_domain::records::{ClusterRecord, Fingerprint, KeyRecord, KeyState};
use strongroom_node::server::offline::{LostKey, OfflineDisk};
use strongroom_util::error::chain;

use super::disk::{Disk, KEEP_DISK, check_all_read, warn_of_unread};
use crate::cli::find::{key_table, minute};
use crate::cli::{Exit, Failure, Global, Printer};

const NOT_APPLIED: &str = "the cluster was not changed: run this again with --apply to give them back";
const NEEDS_UPGRADE: &str = "below feature level 12 the cluster cannot withhold this key from later users of its \
                             machine: finish the upgrade, and run this again; until then `key show` shows the key";
/// The steps for the nodes that a restore or a recovery has left behind. Their disks may have the only copy of a key.
pub(super) const START_OLD_NODES: &str =
    "start old nodes whose disks are whole; stop each when `status` says that it has handed over";
pub(super) const SALVAGE_OLD_DISKS: &str =
    "strongroom salvage --data DIR --identity FILE --apply, for each old disk";
pub(super) const WIPE_OLD_DISKS: &str =
    "wipe an old disk only after `salvage` has succeeded; revoke the nodes that are gone";
/// Most keys in the table.
const SHOWN_MAX: usize = 1_000;

/// Bring lost keys back from the disk of an old node.
///
/// The node may have been removed, left out by `recover-cluster`, or broken. No node may be using the disk. Run
/// this before you wipe it. With --apply, the cluster stores the missing keys again, each with an audit record. It
/// is safe to repeat the command, also after an interruption. The disk may be damaged, and is not changed.
#[derive(Debug, Args)]
pub(in crate::cli) struct SalvageCommand {
    #[command(flatten)]
    disk: Disk,
    /// List the missing keys, and change nothing. This is the default.
    #[arg(long = "dry-run", conflicts_with = "apply")]
    _dry_run: bool,
    /// Store the missing keys in the cluster again.
    #[arg(long)]
    apply: bool,
}

impl SalvageCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let client = global.client()?;
        let copy = self.disk.open()?;
        warn_of_unread(&copy, printer);
        let mut search =
            DiskSearch { client, apply: self.apply, on_disk: HashSet::new(), lacking: BTreeMap::new() };
        let cluster = copy.cluster();
        search.all(&copy).await.map_err(|failure| search.with_progress(failure, cluster))?;
        let report = SalvageReport {
            disk_cluster: cluster.map(|cluster| cluster.id),
            disk_cluster_name: cluster.map(|cluster| cluster.name.clone()),
            applied: self.apply,
            on_disk: search.on_disk.len(),
            lacking: search.lacking.into_values().collect(),
            unread: copy.unread().to_vec(),
        };
        printer.result(&report, || report.text())?;
        check_all_read(&copy)?;
        let (left, of) =
            (report.lacking.iter().filter(|key| key.reason.is_some()).count(), report.lacking.len());
        if left == 0 {
            return Ok(());
        }
        Err(Failure::failed(format!("{left} of {of} lacking keys cannot be given back")).with_hint(KEEP_DISK))
    }
}

/// The result. Scripts rely on the names.
#[derive(Serialize)]
struct SalvageReport {
    disk_cluster: Option<ClusterId>,
    disk_cluster_name: Option<ClusterName>,
    applied: bool,
    on_disk: usize,
    lacking: Vec<LackingKey>,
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
    async fn all(&mut self, copy: &OfflineDisk) -> Result<(), Failure> {
        let (mark, level) = (copy.mark(), FeatureLevel(self.client.status().await?.feature_level));
        for page in copy.pages() {
            let page = page?;
            self.on_disk.extend(page.iter().map(|key| key.id));
            let answers = self.client.lacks(&mark, &page).await?;
            let mut opened = Vec::new();
            for (key, answer) in page.into_iter().zip(answers) {
                if answer == Salvaged::Known {
                    continue;
                }
                match copy.lost_key(key.clone()) {
                    Ok(_) if copy.must_wait(&key, level) => {
                        self.record(&key, LostKeyOutcome::Refused, None, Some(NEEDS_UPGRADE.to_owned()));
                    }
                    Ok(lost) => {
                        self.note(&key, Ok(answer));
                        opened.push(lost);
                    }
                    Err(error) => self.note(&key, Err(chain(&error))),
                }
            }
            if self.apply {
                self.give_back(&mark, &opened).await?;
            }
        }
        Ok(())
    }

    async fn give_back(&mut self, mark: &[u8; 32], keys: &[LostKey]) -> Result<(), Failure> {
        let answers = self.client.salvage(mark, keys).await?;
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
            return failure.with_hint(format!("the disk is of cluster {} ({})", cluster.name, cluster.id));
        }
        match kept(self.lacking.values()) {
            0 => failure,
            kept => {
                let message = format!("{}; so far {kept} keys were given back", failure.message);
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
        let cluster = self
            .disk_cluster_name
            .as_ref()
            .map_or("the cluster".to_owned(), |name| format!("cluster {name}"));
        let (of, count) = (self.on_disk, self.lacking.len());
        if count == 0 {
            return format!("{cluster} has all {of} keys of this disk");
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
            text.push_str("\n\na key gets a new id if the cluster has another secret under its own");
        }
        if self.lacking.iter().any(|key| key.state == KeyState::Disputed) {
            text.push_str("\n\nno user gets a disputed key until an officer runs `strongroom key accept`");
        }
        if self.applied {
            let kept = kept(self.lacking.iter());
            text + &format!("\n\n{cluster} lacked {count} of {of} keys of this disk\n{kept} were given back")
        } else {
            text + &format!("\n\n{cluster} lacks {count} of {of} keys of this disk\n{NOT_APPLIED}")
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
            LostKeyOutcome::CannotOpen => "cannot be opened, see below",
            LostKeyOutcome::Kept => "given back",
            LostKeyOutcome::Known => "given back meanwhile",
            LostKeyOutcome::Lacking => "lacking",
            LostKeyOutcome::Refused => "refused, see below",
        }
        .to_owned();
        if let Some(id) = self.new_id() {
            remark.push_str(&format!(", new id {}…", &id.to_string()[..KEY_ID_PREFIX_MIN_DIGITS]));
        }
        vec![
            format!("{}\n  {}\n  {remark}", self.key_id, self.kind),
            format!("{}\n  {}", self.machine, self.volume),
            format!("{}\n  {}", self.state, minute(&self.escrowed_at)),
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
            unread: vec!["it is damaged".to_owned()],
        };
        let planned = report.text();
        report.applied = true;
        let json = serde_json::to_value(&report).unwrap();
        assert_eq!(format!("{planned}\n{}\n{json:#}\n", report.text()), include_str!("salvage.txt"));
    }
}
