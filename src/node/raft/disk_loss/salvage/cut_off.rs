//! Returns the keys of entries that Raft has [cut off](strongroom_store::cut_off), if the cluster lacks them.
//!
//! After an ordinary change of the leader, their senders have repeated them, and nothing is missing. So these keys
//! are reported only once an attempt to return them has failed.

use std::path::{Path, PathBuf};
use std::time::Duration;

use strongroom_domain::command::SalvagedKey;
use strongroom_domain::features::FeatureLevel;
use strongroom_domain::lookup;
use strongroom_domain::unapplied::{Unapplied, UnappliedKey};
use strongroom_store::cut_off::CutOff;
use tokio::time::Instant;

use super::{RETRY_AFTER, SalvageAttempt, Salvager, lost_key};
use crate::raft::consensus::fatal;
use crate::raft::error::NodeError;
use crate::raft::on_own_thread;
use crate::seal::Keyring;

/// How long the senders have to repeat their escrows. A repeated escrow stores more than salvage does.
const RETRIES_FIRST: Duration = Duration::from_secs(10);

/// What is to be done about a key that was cut off.
enum Finding {
    NotMissing,
    DoesNotOpen,
    Missing(Box<SalvagedKey>),
}

impl Salvager {
    /// Returns the keys of every file that is due.
    pub(super) async fn salvage_cut_off(&self) -> Result<(), NodeError> {
        let folder = CutOff::of(self.consensus.directory());
        let files = on_own_thread(move || Ok(folder.files()?)).await?;
        for file in self.due(files) {
            let is_healthy = self.consensus.voting_state().votes() && self.consensus.quarantine().is_none();
            // Lower levels know no disputed keys.
            if !is_healthy || lookup::feature_level(&self.consensus.view()?)? < FeatureLevel::VERSION_0_2 {
                return Ok(());
            }
            let path = file.display();
            let left = match self.return_cut_off(&file).await {
                Ok(left) => left,
                Err(error @ NodeError::Store(_)) => {
                    tracing::error!(%error, %path, "keys that were cut off the log cannot be read");
                    1
                }
                Err(error) => return Err(error),
            };
            if left == 0 {
                let done = file.clone();
                on_own_thread(move || Ok(CutOff::remove(&done)?)).await?;
            } else {
                tracing::error!(left, %path, "keys that the cluster lacks cannot be returned, and are kept");
            }
            self.progress()
                .cut_off
                .insert(file, SalvageAttempt { retry_at: Instant::now() + RETRY_AFTER, left });
        }
        Ok(())
    }

    /// Those of the `files` on the disk that may be tried now.
    fn due(&self, mut files: Vec<PathBuf>) -> Vec<PathBuf> {
        let (attempts, now) = (&mut self.progress().cut_off, Instant::now());
        attempts.retain(|file, _| files.contains(file));
        let first = || SalvageAttempt { retry_at: now + RETRIES_FIRST, left: 0 };
        files.retain(|file| attempts.entry(file.clone()).or_insert_with(first).retry_at <= now);
        files
    }

    /// Returns the missing keys of a file, one by one: each may decide about the next. Returns how many are left.
    async fn return_cut_off(&self, file: &Path) -> Result<u64, NodeError> {
        let index = self.consensus.read_index().await.map_err(fatal)?;
        self.consensus.wait_applied(index).await?;
        let path = file.to_owned();
        let found = std::sync::Arc::new(on_own_thread(move || Ok(CutOff::read(&path)?)).await?);
        let (mut next, mut returned, mut left) = (0, 0, 0);
        while next < found.keys.len() {
            let (salvager, found) = (self.clone(), found.clone());
            match on_own_thread(move || salvager.examine(&found.keys[next], &found)).await? {
                Finding::NotMissing => {}
                Finding::DoesNotOpen => left += 1,
                Finding::Missing(key) => {
                    let Some((accepted, refused)) = self.propose_keys(vec![*key]).await? else { continue };
                    (returned, left) = (returned + accepted, left + refused);
                    self.progress().report.returned += accepted;
                }
            }
            next += 1;
        }
        if returned > 0 {
            tracing::warn!(
                keys = returned,
                "returned keys that were cut off the log, and that the cluster lacked"
            );
        }
        Ok(left)
    }

    fn examine(&self, offered: &UnappliedKey, found: &Unapplied) -> Result<Finding, NodeError> {
        let view = self.consensus.view()?;
        let (Some(judged), Some(place)) = (offered.judged(&view)?, lost_key::place_in(&view, &offered.key)?)
        else {
            return Ok(Finding::NotMissing);
        };
        let current = self.consensus.keyring_in(&view)?;
        let seal_from = |old: &Keyring| lost_key::seal_again(&judged, &place, old, &current).ok();
        let older = found.keyrings.iter().rev();
        let mut older = older.filter_map(|record| self.consensus.keyring_cache().open_another(record).ok());
        let Some(salvaged) = seal_from(&current).or_else(|| older.find_map(|older| seal_from(&older))) else {
            tracing::error!(key_id = %judged.key.id, machine = %judged.key.machine, "a lost key does not open");
            return Ok(Finding::DoesNotOpen);
        };
        Ok(Finding::Missing(Box::new(salvaged)))
    }
}
