//! The state that a restore begins from: that of a backup, or of a disk.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};

use strongroom_config::{Config, IdentityFile};
use strongroom_domain::cluster;
use strongroom_domain::salvage::Revealers;
use strongroom_node::backup::{Backup, BackupContents, BackupError, DiskState};
use strongroom_node::seal::{Keyring, missing_plugins};
use strongroom_node::server::restore;
use strongroom_protocol::tls::fingerprint;
use strongroom_store::aside;
use tempfile::TempDir;

use super::losses::RestoreReport;
use super::{Order, Outcome};
use crate::host::backup::open_keyring;
use crate::host::source::Source;
use crate::output::facts;
use crate::{Exit, Failure, Printer};

pub(in crate::host) struct State {
    pub(in crate::host) contents: BackupContents,
    path: PathBuf,
    /// The folder that holds the state of a disk; `None` for a backup.
    scratch: Option<TempDir>,
    keyring: OnceCell<Keyring>,
}

impl State {
    /// Reads and checks the source. A backup must be signed under the CA of the order or of the `node`.
    pub(super) fn open(source: &Path, node: Option<&Config>, order: &Order<'_>) -> Result<Self, Failure> {
        let Order { expected_ca, global, printer, .. } = *order;
        let open = |path: &Path| {
            if expected_ca.is_given() {
                return expected_ca.open_or_ask(path, None, global, printer);
            }
            // A person is asked about the CA once, for the chosen file.
            let backup = Backup::open(path, None)?;
            backup.manifest.verify_with_carried().map_err(BackupError::from)?;
            Ok(backup)
        };
        let (contents, path, scratch) = match Source::find(source, &open, printer)? {
            Source::Backup(path) => {
                let own_ca =
                    node.map(|node| &node.tls).filter(|tls| !tls.is_from_cluster() || tls.ca.exists());
                let backup =
                    expected_ca.open_or_ask(&path, own_ca.map(|tls| tls.ca.as_path()), global, printer)?;
                (BackupContents::verify(backup)?, path, None)
            }
            Source::Disk(path) => {
                let DiskState { contents, doubts, scratch } = DiskState::read(&path)?;
                doubts.iter().for_each(|doubt| printer.note(&format!("warning: {doubt}")));
                (contents, path, Some(scratch))
            }
        };
        Ok(Self { contents, path, scratch, keyring: OnceCell::new() })
    }

    /// The outcome of a restore on the node with `config`, as far as it is known without a plan.
    pub(in crate::host) fn outcome(&self, config: &Config, file: &Path, order: &Order<'_>) -> Outcome {
        let mut outcome =
            Outcome::new(if order.is_copy { "copied" } else { "restored" }, config, file, order);
        outcome.source.clone_from(&self.path);
        outcome.who_can_reveal = Revealers::read(&self.contents.rows, order.revoked).ok();
        outcome.to_salvage.extend(self.scratch.is_some().then(|| self.path.clone()));
        outcome
    }

    /// Finds out what is lost and what forbids the restore, as if the data directory were empty. Changes nothing.
    pub(in crate::host) async fn plan(
        &self,
        config: &Config,
        file: &Path,
        order: &Order<'_>,
    ) -> Result<Outcome, Failure> {
        let keyring = self.keyring(order)?;
        // The place is on the same disk, and has no data. The plan needs no identity, and the node may lack its own.
        let data_dir = aside::next_folder(&config.data_dir);
        let identity =
            IdentityFile { node_key: data_dir.join("none"), command: Vec::new(), ..config.identity.clone() };
        let empty = Config { data_dir, identity, ..config.clone() };
        let plan = restore::plan_with(&empty, &self.contents, order.is_copy, keyring).await?;

        let rows = &self.contents.rows;
        let members = cluster::nodes(rows).and_then(|members| Ok((members, cluster::departed(rows)?)));
        let (mut members, departed) = members.map_err(BackupError::from)?;
        members.retain(|member| departed.iter().all(|gone| gone.id != member.id));
        let mut outcome = self.outcome(config, file, order);
        outcome.members = members.len();
        outcome.still_running = plan.survivors.iter().map(|old| old.node).collect();
        members.retain(|one| {
            !outcome.still_running.contains(&one.id) && one.peer_address != config.advertise.peer
        });
        outcome.not_reached = members.into_iter().map(|member| (member.id, member.peer_address)).collect();
        if config.tls.is_from_cluster() && keyring.is_none_or(|keyring| keyring.authority().is_none()) {
            outcome.not_reached.clear();
            order.printer.note(
                "note: the cluster's CA is not available, so the old nodes are not contacted and the signer \
                 is not fully verified. Give --identity to decrypt the CA",
            );
        }
        outcome.objections.clone_from(&plan.objections);
        outcome.objections.extend(Revealers::unknown(rows, order.revoked).map_err(BackupError::from)?);
        let report = RestoreReport::new(config, &self.contents, &plan, order.is_copy);
        let mut pairs = report.facts();
        if self.scratch.is_some() {
            pairs.retain(|(name, _)| *name != "made");
            pairs.insert(0, ("disk", format!("{}\nnot protected by a signature", self.path.display())));
        } else {
            pairs.insert(0, ("backup", self.path.display().to_string()));
        }
        outcome.plan = format!("{}\n\n{}", facts(&pairs), report.losses_text());
        outcome.lost = report.lost;
        Ok(outcome)
    }

    /// Warns of what the new node cannot do.
    pub(in crate::host) fn warn(&self, config: &Config, order: &Order<'_>) {
        let keyring = self.keyring.get();
        if config.tls.is_from_cluster() && keyring.is_some_and(|keyring| keyring.authority().is_none()) {
            order.printer.note(
                "warning: the backup is of a cluster that used your own CA. Its agents and profiles will \
                 not trust the new cluster, and will need new enrolment keys and invitations. To avoid \
                 that, run `strongroom restore` on a host that already has a configuration and a \
                 certificate.",
            );
        }
        if let Some(warning) = keyring.filter(|_| !order.is_copy).and_then(Keyring::root_warning) {
            order.printer.note(&format!("warning: {warning}"));
        }
        warn_of_plugins(&self.contents, keyring, order.printer);
    }

    /// Fills the empty data directory, and returns the id of the new cluster.
    pub(in crate::host) async fn fill(&self, config: &Config, order: &Order<'_>) -> Result<String, Failure> {
        let keyring = self.keyring(order)?.expect("only a trial run does without the identity");
        Ok(restore::restore_as(config, &self.contents, keyring, order.is_copy, order.revoked)
            .await?
            .to_string())
    }

    fn keyring(&self, order: &Order<'_>) -> Result<Option<&Keyring>, Failure> {
        if let Some(keyring) = self.keyring.get() {
            return Ok(Some(keyring));
        }
        let Some(identity) = order.identity_unless_trial()? else { return Ok(None) };
        let keyring = open_keyring(&self.contents, identity)?;
        if self.scratch.is_some() && order.expected_ca.is_given() {
            check_ca_of_disk(&keyring, order.expected_ca.fingerprint())?;
        }
        // A flawed state still has the newest keys, so it is no reason to refuse.
        if let Err(flaw) =
            self.contents.verify_audit_chain().and_then(|()| self.contents.verify_keys(&keyring))
        {
            order.printer.note(&format!(
                "warning: {flaw}. An earlier backup may be intact: keep it, or restore it instead and run \
                 `strongroom salvage` on this one"
            ));
        }
        Ok(Some(self.keyring.get_or_init(|| keyring)))
    }
}

/// Warns of offline recipients that this node cannot seal to.
fn warn_of_plugins(contents: &BackupContents, keyring: Option<&Keyring>, printer: Printer) {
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

/// This tells the disk of another cluster. It does not tell a disk that somebody has changed.
fn check_ca_of_disk(keyring: &Keyring, expected: Option<&str>) -> Result<(), Failure> {
    let Some((authority, expected)) = keyring.authority().zip(expected) else {
        return Err(Failure::new(
            Exit::Invalid,
            "the source is a data directory, which has no signature to check against a CA",
        )
        .with_hint("leave out --ca and --fingerprint"));
    };
    match fingerprint(authority.first_certificate()) {
        found if found == expected => Ok(()),
        found => Err(Failure::failed(format!(
            "the data directory belongs to a cluster with the CA fingerprint {found}, which differs from \
             --fingerprint. Check the fingerprint that you entered, and that this is the right disk"
        ))),
    }
}
