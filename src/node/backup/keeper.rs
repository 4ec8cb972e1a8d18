//! A node's part in backups: it writes them to its folder, tests them, and prepares for an image of its machine.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_config::{BackupSettings, Config};
use strongroom_domain::backups::DrillOutcome;
use strongroom_domain::backups::commands::BackupAction;
use strongroom_domain::dispatch::{Action, Command, Reply};
use strongroom_protocol::signed::Manifest;
use strongroom_protocol::tls::Tls;
use strongroom_store::staging::discard;
use strongroom_util::error::chain;
use strongroom_util::mutex::lock;
use tokio::time::Instant;

use super::drill::rehearse;
use super::folder::BackupFolder;
use super::{Backup, BackupContents, BackupError, apart};
use crate::raft::{Node, NodeError, unexpected};

/// Longest that a node stays frozen if nobody thaws it.
pub const FREEZE_MAX: Duration = Duration::from_secs(60);
/// Longest wait for a quorum to record a result. It outlasts an election, so that a long drill is not wasted.
const RECORD_TIMEOUT: Duration = Duration::from_secs(15);

/// The backups of one node.
pub struct BackupKeeper {
    pub(super) node: Node,
    pub(super) settings: BackupSettings,
    pub(super) data_dir: PathBuf,
    pub(super) tls: Tls,
    writing: tokio::sync::Mutex<()>,
    pub(super) drilling: tokio::sync::Mutex<()>,
    /// The last backup that was written, until the cluster has recorded it.
    pub(super) unrecorded: Mutex<Option<Manifest>>,
    fault: Mutex<Option<String>>,
    thaws_at: Mutex<Instant>,
}

impl BackupKeeper {
    /// Does nothing until it [runs](Self::run) or is asked.
    pub fn new(node: &Node, tls: &Tls, config: &Config) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            settings: config.backup_settings(),
            data_dir: config.data_dir.clone(),
            tls: tls.clone(),
            writing: tokio::sync::Mutex::default(),
            drilling: tokio::sync::Mutex::default(),
            unrecorded: Mutex::default(),
            fault: Mutex::default(),
            thaws_at: Instant::now().into(),
        })
    }

    /// Writes a fresh backup to the folder, and verifies it at every depth. Returns its path.
    ///
    /// # Errors
    /// Any [`BackupError`]; it is the [fault](Self::fault) until a backup succeeds.
    pub async fn write(&self) -> Result<PathBuf, BackupError> {
        self.write_in_place_of(None).await
    }

    /// As [`BackupKeeper::write`]. The backup `replaced` is removed once the new one is verified, so that no older one has to go.
    pub(super) async fn write_in_place_of(&self, replaced: Option<PathBuf>) -> Result<PathBuf, BackupError> {
        let _one_at_a_time = self.writing.lock().await;
        let written = self.write_verified(replaced).await;
        match &written {
            Ok(path) => tracing::info!(path = %path.display(), "a backup is written and verified"),
            Err(error) => tracing::error!(error = chain(error), "a backup failed"),
        }
        *lock(&self.fault) = written.as_ref().err().map(|error| chain(error));
        written
    }

    async fn write_verified(&self, replaced: Option<PathBuf>) -> Result<PathBuf, BackupError> {
        let (backup, folder, trust) =
            (Backup::take(&self.node, &self.tls).await?, self.folder()?, self.tls.trust());
        let manifest = backup.manifest.statement.clone();
        let (contents, file, folder) = apart(move || {
            let file = folder.write(&backup)?;
            Ok((BackupContents::verify(Backup::open(&file, Some(&trust))?)?, file, folder))
        })
        .await?;
        let keyring = self.node.keyring_cache().open_another(&contents.keyring)?;
        let path = apart(move || {
            match contents.verify_audit_chain().and_then(|()| contents.verify_keys(&keyring)) {
                Ok(()) => folder.publish(file, manifest.at, replaced.as_deref()),
                Err(BackupError::Damaged(why)) => {
                    Err(BackupError::Flawed { why, path: folder.publish_flawed(file)? })
                }
                Err(error) => Err(error),
            }
        })
        .await?;
        *lock(&self.unrecorded) = Some(manifest);
        self.node.wake_duties();
        Ok(path)
    }

    /// Why the last backup of this process failed; `None` if it did not.
    pub fn fault(&self) -> Option<String> {
        lock(&self.fault).clone()
    }

    /// The time between two scheduled backups.
    pub fn interval(&self) -> Option<Duration> {
        self.settings.every.map(|every| every.0)
    }

    /// Tries to restore the newest backup, and records the outcome by the command that `command` makes. Returns
    /// the path of the backup too.
    ///
    /// # Errors
    /// [`BackupError::Missing`]; [`BackupError::Node`] if a drill is under way, or no quorum records this one.
    /// A drill that fails is an outcome.
    pub async fn drill(
        &self,
        command: &(dyn Fn(Action) -> Command + Sync),
    ) -> Result<(PathBuf, DrillOutcome), BackupError> {
        let _alone = self
            .drilling
            .try_lock()
            .map_err(|_| NodeError::Overloaded { what: "simultaneous restore tests (drills)", limit: 1 })?;
        // The file is open before the next backup can replace it.
        let no_backup_meanwhile = self.writing.lock().await;
        let newest = self.newest().await?;
        drop(no_backup_meanwhile);
        let (path, backup) = newest.ok_or_else(|| BackupError::Missing(self.settings.folder.clone()))?;
        let mut outcome = DrillOutcome::default();
        let rehearsal = async {
            let backup = backup?;
            outcome.backup_index = backup.manifest.index;
            rehearse(&self.node, backup, &self.clear_scratch().await?).await
        };
        let rehearsed = Box::pin(rehearsal).await;
        let cleared = self.clear_scratch().await;
        match rehearsed.and_then(|keys| cleared.map(|_| keys)) {
            Ok(keys) => outcome.keys_opened = keys,
            Err(error) => outcome.fault = Some(chain(&error)),
        }
        tracing::info!(path = %path.display(), fault = outcome.fault, "a drill has ended");
        self.commit(&command(Action::Backup(BackupAction::Drilled(outcome.clone())))).await?;
        Ok((path, outcome))
    }

    /// Keeps the leadership away from this node for [`FREEZE_MAX`]: a leader with a frozen disk would stop all
    /// writes. The node still stands for election, and keeps the leadership if nobody else accepts it. So freezing
    /// all nodes at once causes no election.
    pub async fn freeze(&self) {
        *lock(&self.thaws_at) = Instant::now() + FREEZE_MAX;
        self.node.wake_duties();
        self.node.membership.step_aside().await;
    }

    /// Ends a freeze, if there is one.
    pub fn thaw(&self) {
        *lock(&self.thaws_at) = Instant::now();
    }

    /// Whether the disk of this node may be frozen at any moment.
    pub fn is_frozen(&self) -> bool {
        Instant::now() < *lock(&self.thaws_at)
    }

    /// The newest file in the folder, and the result of opening it.
    pub(super) async fn newest(&self) -> Result<Option<(PathBuf, Result<Backup, BackupError>)>, BackupError> {
        let (folder, trust) = (self.folder()?, self.tls.trust());
        let open = move |path: &Path| (path.to_owned(), Backup::open(path, Some(&trust)));
        apart(move || Ok(folder.newest()?.as_deref().map(open))).await
    }

    /// Removes the directory of a drill, and returns its path.
    pub(super) async fn clear_scratch(&self) -> Result<PathBuf, BackupError> {
        let scratch = self.data_dir.join("drill");
        apart(move || Ok(discard(&scratch).map(|()| scratch)?)).await
    }

    /// Commits a command about a backup, and waits until this replica has it.
    ///
    /// # Errors
    /// As [`Consensus::propose`](crate::raft::Consensus::propose); [`NodeError::Refused`].
    pub async fn commit(&self, command: &Command) -> Result<(), NodeError> {
        let committed = self.node.propose_within(command, RECORD_TIMEOUT).await?;
        match committed.reply {
            Reply::Done => self.node.wait_applied(committed.position.index).await,
            other => Err(unexpected(other)),
        }
    }

    fn folder(&self) -> Result<BackupFolder, NodeError> {
        let cluster = self.node.cluster()?.ok_or(NodeError::NoCluster)?;
        Ok(BackupFolder::new(&self.settings, &cluster, self.node.options().id))
    }
}
