//! Returns keys to the cluster that the cluster has lost and this node still has.
//!
//! When a state is replaced, the old one stays on the disk if it has keys that the new one lacks
//! ([`store::replaced`](strongroom_store::replaced)). A healthy node goes through these keys after a quorum read,
//! and looks for each in its own replica. It seals the missing ones again and proposes them. After a crash
//! this starts from the beginning, and finds the keys that were returned before.
//!
//! At the end the old state is removed. If a key in it cannot be opened or is refused, the state stays,
//! and the node tries again later.
//!
//! Approvals, exemptions, policies and members of the lost history do not take effect again. Its reveals are
//! recorded in the audit trail: see `reveals`.
//!
//! The keys of entries that Raft has removed from the log are returned too: see `cut_off`.

mod cut_off;
pub(in crate::raft) mod lost_key;
pub(in crate::raft) mod reveals;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_domain::apply::{self, SALVAGED_PER_ENTRY_MAX, SALVAGED_PER_ENTRY_MAX_BYTES, sealed_bytes};
use strongroom_domain::command::{SalvageOutcome, SalvagedKey};
use strongroom_domain::features::FeatureLevel;
use strongroom_domain::ids::KeyId;
use strongroom_domain::lookup;
use strongroom_domain::state::Rows;
use strongroom_store::replaced::Replaced;
use tokio::time::{Instant, sleep};

use crate::raft::consensus::{Consensus, fatal};
use crate::raft::error::NodeError;
use crate::raft::on_own_thread;
use crate::seal::Keyring;

/// Between two checks for replaced states.
const CHECK_EVERY: Duration = Duration::from_secs(2);
/// Most keys that are compared in one step. A step also ends once it has enough missing keys for
/// one log entry.
const STEP_KEYS: usize = 1_024;
/// Pause after each step.
const STEP_REST: Duration = Duration::from_millis(10);
/// Pause before another attempt at a state with keys that could not be returned.
const RETRY_AFTER: Duration = Duration::from_secs(3_600);

/// The replaced states on the disk of this node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Salvage {
    /// How many there are. A file of cut-off keys counts as one if they could not be returned.
    pub states: usize,
    /// How many of their keys could not be returned. A state that cannot be read counts as one.
    pub left: u64,
    /// How many keys were returned since this node started.
    pub returned: u64,
}

/// The result of the last attempt at a replaced state.
#[derive(Debug)]
struct SalvageAttempt {
    /// When the next attempt may start.
    retry_at: Instant,
    /// How many keys could not be returned.
    left: u64,
}

#[derive(Debug, Default)]
struct SalvageProgress {
    report: Salvage,
    attempts: BTreeMap<Replaced, SalvageAttempt>,
    /// The files of keys that were cut off the log.
    cut_off: BTreeMap<PathBuf, SalvageAttempt>,
}

/// Returns the keys in replaced states to the cluster. Clones share the progress.
#[derive(Clone)]
pub struct Salvager {
    consensus: Consensus,
    progress: Arc<Mutex<SalvageProgress>>,
}

/// The result of comparing some keys of a replaced state with the replica.
struct SalvageStep {
    /// The missing keys, to be proposed.
    missing: Vec<SalvagedKey>,
    /// How many keys are missing and cannot be opened.
    unopened: u64,
    /// The last key of this step; `None` if no keys follow.
    last: Option<KeyId>,
}

/// The rows of a replaced state, and the keyring that opens its keys.
struct ReplacedState<R> {
    rows: R,
    keyring: Keyring,
}

impl SalvageProgress {
    /// Updates the report for the replaced `states` on the disk, and returns the first that may be tried now.
    fn next_due(&mut self, states: Vec<Replaced>, now: Instant) -> Option<Replaced> {
        let Self { report, attempts, .. } = self;
        attempts.retain(|state, _| states.contains(state));
        report.states = states.len();
        report.left = attempts.values().map(|attempt| attempt.left).sum();
        states.into_iter().find(|state| attempts.get(state).is_none_or(|attempt| attempt.retry_at <= now))
    }
}

impl Salvager {
    pub(in crate::raft) fn start(consensus: &Consensus) -> Self {
        let salvager = Self { consensus: consensus.clone(), progress: Arc::default() };
        let task = salvager.clone();
        consensus.spawn(async move {
            loop {
                if let Err(error) = task.salvage_next().await.and(task.salvage_cut_off().await) {
                    tracing::debug!(%error, "keys that the cluster has lost cannot be returned yet");
                }
                sleep(CHECK_EVERY).await;
            }
        });
        salvager
    }

    /// The replaced states on this node's disk, and how many keys were returned.
    pub fn report(&self) -> Salvage {
        let progress = self.progress();
        let mut report = progress.report;
        for attempt in progress.cut_off.values().filter(|attempt| attempt.left > 0) {
            report.states += 1;
            report.left += attempt.left;
        }
        report
    }

    fn progress(&self) -> MutexGuard<'_, SalvageProgress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the keys of the first replaced state that is due, if there is one.
    async fn salvage_next(&self) -> Result<(), NodeError> {
        let consensus = self.consensus.clone();
        let states = on_own_thread(move || Ok(Replaced::all(consensus.directory())?)).await?;
        let now = Instant::now();
        let Some(state) = self.progress().next_due(states, now) else { return Ok(()) };
        let is_healthy = self.consensus.voting_state().votes() && self.consensus.quarantine().is_none();
        if !is_healthy || lookup::feature_level(&self.consensus.view()?)? < FeatureLevel::SALVAGE {
            return Ok(());
        }
        let path = state.path().display();
        let left = match self.return_keys(&state).await {
            Ok(0) => {
                let done = state.clone();
                on_own_thread(move || Ok(done.remove()?)).await?;
                0
            }
            Ok(left) => {
                tracing::error!(left, %path, "keys that the cluster lacks cannot be returned, and are kept");
                left
            }
            // The next replaced state is tried all the same.
            Err(error @ (NodeError::Keyring(_) | NodeError::State(_) | NodeError::Store(_))) => {
                tracing::error!(%error, %path, "a replaced state cannot be read, and is kept");
                1
            }
            Err(error) => return Err(error),
        };
        self.progress().attempts.insert(state, SalvageAttempt { retry_at: now + RETRY_AFTER, left });
        Ok(())
    }

    /// Returns every key of a replaced state that the cluster lacks. Returns how many of them are left.
    async fn return_keys(&self, state: &Replaced) -> Result<u64, NodeError> {
        let index = self.consensus.read_index().await.map_err(fatal)?;
        self.consensus.wait_applied(index).await?;
        let (salvager, opened) = (self.clone(), state.clone());
        let old = on_own_thread(move || salvager.open(opened.view()?)).await?;
        let Some(old) = old else { return Ok(0) };
        let old = Arc::new(old);
        let (mut after, mut returned, mut left) = (None, 0, 0);
        loop {
            let (salvager, from) = (self.clone(), old.clone());
            let step = on_own_thread(move || salvager.compare_keys(&from, after)).await?;
            if !step.missing.is_empty() {
                let Some((accepted, refused)) = self.propose_keys(step.missing).await? else { continue };
                (returned, left) = (returned + accepted, left + refused);
                self.progress().report.returned += accepted;
            }
            left += step.unopened;
            after = step.last;
            if after.is_none() {
                break;
            }
            sleep(STEP_REST).await;
        }
        let reveals = self.record_lost_reveals(&old).await?;
        if returned + reveals > 0 {
            tracing::warn!(keys = returned, reveals, "returned keys and reveals that the cluster had lost");
        }
        Ok(left)
    }

    /// Opens the keyring of a replaced state. `None` if it has none, and so no keys.
    fn open<R: Rows>(&self, rows: R) -> Result<Option<ReplacedState<R>>, NodeError> {
        let Some(record) = lookup::keyring(&rows)? else { return Ok(None) };
        let keyring = self.consensus.keyring_cache().open_another(&record)?;
        Ok(Some(ReplacedState { rows, keyring }))
    }

    /// Looks for the keys after `after` in the replica, and seals the missing ones again, up to
    /// the limit of one log entry.
    fn compare_keys<R: Rows>(
        &self,
        old: &ReplacedState<R>,
        after: Option<KeyId>,
    ) -> Result<SalvageStep, NodeError> {
        let view = self.consensus.view()?;
        let keyring = self.consensus.keyring_in(&view)?;
        let keys = lookup::keys_after(&old.rows, after, STEP_KEYS)?;
        let mut step = SalvageStep { missing: Vec::new(), unopened: 0, last: None };
        let (mut bytes, count) = (0, keys.len());
        for key in keys {
            let id = key.id;
            if let Some(place) = lost_key::place_in(&view, &key)? {
                let next = sealed_bytes(&key.sealed, &key.sealed_package);
                let is_full = step.missing.len() >= SALVAGED_PER_ENTRY_MAX
                    || bytes + next > SALVAGED_PER_ENTRY_MAX_BYTES;
                if is_full && !step.missing.is_empty() {
                    return Ok(step);
                }
                let found = apply::salvaged(&old.rows, key)?;
                match lost_key::seal_again(&found, &place, &old.keyring, &keyring) {
                    Ok(salvaged) => {
                        bytes += next;
                        step.missing.push(salvaged);
                    }
                    Err(error) => {
                        tracing::error!(%error, key_id = %id, machine = %found.key.machine, "a lost key does not open");
                        step.unopened += 1;
                    }
                }
            }
            step.last = Some(id);
        }
        if count < STEP_KEYS {
            step.last = None;
        }
        Ok(step)
    }

    /// Proposes missing keys. Returns how many were accepted and how many refused; `None` if the
    /// data key was rotated meanwhile.
    async fn propose_keys(&self, keys: Vec<SalvagedKey>) -> Result<Option<(u64, u64)>, NodeError> {
        let Some(outcomes) = lost_key::propose(&self.consensus, keys).await? else { return Ok(None) };
        let (mut accepted, mut refused) = (0, 0);
        for (key_id, outcome) in outcomes {
            match outcome {
                SalvageOutcome::Kept => accepted += 1,
                SalvageOutcome::KnownBefore => {}
                outcome @ (SalvageOutcome::Differs | SalvageOutcome::Refused(_)) => {
                    tracing::error!(%key_id, ?outcome, "the cluster refuses a key that it had lost");
                    refused += 1;
                }
            }
        }
        Ok(Some((accepted, refused)))
    }
}
