//! Returns to the cluster what the cluster has lost and this node still has.
//!
//! A node sets two things aside: a [replaced state](strongroom_store::replaced), and the keys and changes of entries that
//! Raft has [cut off](crate::disk::cut_off). A healthy node offers each to the cluster after a quorum read, and then
//! removes it. After a crash this starts from the beginning. If something cannot be opened or is refused, the files stay, and
//! the node tries again later.
//!
//! | file | contents |
//! |---|---|
//! | `merge` | commits what the cluster lacks: for this task, for a hand-over, and for `strongroom salvage` |
//! | `as_node` | the changes among that which take a keyring or a signature |
//! | `disk` | reads a whole disk or a backup, for a hand-over and for `strongroom salvage` |
//! | `keyrings`, `loose_keys` | its keyrings, and its keys outside the newest state |

pub(in crate::raft) mod as_node;
pub(crate) mod disk;
mod keyrings;
mod loose_keys;
pub(crate) mod merge;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_domain::salvage::keys::salvaged;
use strongroom_domain::salvage::{ChangeReader, need_of_logged, needs_of};
use strongroom_domain::{cluster, computers};
use strongroom_duties::{Failure, Schedule};
use strongroom_store::replaced::Replaced;
use strongroom_upgrade::{loaded_in_part, readable};
use strongroom_util::mutex::lock;
use tokio::time::{Instant, sleep};

use self::merge::{Bringer, Tally};
use crate::disk::cut_off::CutOff;
use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::on_own_thread;

/// Between two looks at the disk.
const CHECK_EVERY: Duration = Duration::from_secs(2);
/// Keys that are compared in one step.
const STEP_KEYS: usize = 256;
/// Pause after each step.
const STEP_REST: Duration = Duration::from_millis(3);
/// How long the senders of cut-off entries have to repeat them. A repeated escrow stores more than salvage does.
const RETRIES_FIRST: Duration = Duration::from_secs(10);
/// Pause before another attempt at something that could not be returned.
const RETRY_AFTER: Duration = Duration::from_secs(3_600);

/// The replaced states on the disk of this node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Salvage {
    /// How many there are. A file of cut-off entries counts as one if they could not be returned.
    pub states: usize,
    /// How many of their keys and changes could not be returned. A state that cannot be read counts as one.
    pub left: u64,
    /// How many keys were returned since this node started.
    pub returned: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum SetAside {
    State(Replaced),
    CutOff(PathBuf),
}

#[derive(Debug)]
struct Attempt {
    /// When the next one may start.
    due_at: Instant,
    /// How much the last one could not return.
    left: u64,
}

#[derive(Debug, Default)]
struct Progress {
    attempts: BTreeMap<SetAside, Attempt>,
    returned: u64,
}

/// Returns what this node has set aside to the cluster. Clones share the progress.
#[derive(Clone)]
pub struct Salvager {
    consensus: Consensus,
    progress: Arc<Mutex<Progress>>,
}

impl Salvager {
    pub(in crate::raft) fn start(consensus: &Consensus) -> Self {
        let salvager = Self { consensus: consensus.clone(), progress: Arc::default() };
        let task = salvager.clone();
        consensus
            .duties()
            .start("salvage", async move { Schedule::every(CHECK_EVERY).repeat(|| task.return_all()).await });
        salvager
    }

    /// The replaced states on this node's disk, and how many keys were returned.
    pub fn report(&self) -> Salvage {
        let Progress { attempts, returned } = &*lock(&self.progress);
        // After an ordinary change of the leader, the senders have repeated their entries, and nothing is missing.
        let counts = |(aside, attempt): &(&SetAside, &Attempt)| {
            matches!(aside, SetAside::State(_)) || attempt.left > 0
        };
        let left = attempts.values().map(|attempt| attempt.left).sum();
        Salvage { states: attempts.iter().filter(counts).count(), left, returned: *returned }
    }

    async fn return_all(&self) -> Result<(), Failure> {
        for aside in self.due().await? {
            let is_healthy = self.consensus.voting_state().votes() && self.consensus.quarantine().is_none();
            let path = match &aside {
                SetAside::State(state) => state.path(),
                SetAside::CutOff(file) => file.as_path(),
            };
            if !is_healthy {
                continue;
            }
            let index = self.consensus.read_index().await.map_err(|error| Failure::from(&*error))?;
            self.consensus.wait_applied(index).await?;
            let returned = match &aside {
                SetAside::State(state) => self.return_state(state).await,
                SetAside::CutOff(file) => self.return_cut_off(file).await,
            };
            let path = path.display();
            let left = match returned {
                Ok(left) => left,
                // The next one is tried all the same.
                Err(error @ (NodeError::Keyring(_) | NodeError::State(_) | NodeError::Store(_))) => {
                    tracing::error!(%error, %path, "keys that were set aside cannot be read");
                    1
                }
                Err(error) => return Err(error.into()),
            };
            if left == 0 {
                on_own_thread(move || match aside {
                    SetAside::State(state) => Ok(state.remove()?),
                    SetAside::CutOff(file) => Ok(CutOff::remove(&file)?),
                })
                .await?;
            } else {
                tracing::error!(left, %path, "keys or changes that the cluster lacks cannot be returned, and are kept");
                let attempt = Attempt { due_at: Instant::now() + RETRY_AFTER, left };
                lock(&self.progress).attempts.insert(aside, attempt);
            }
        }
        Ok(())
    }

    /// Looks at the disk, and returns what may be tried now.
    async fn due(&self) -> Result<Vec<SetAside>, NodeError> {
        let consensus = self.consensus.clone();
        let mut found: Vec<SetAside> = on_own_thread(move || {
            let states = Replaced::all(consensus.directory())?.into_iter().map(SetAside::State);
            Ok(states
                .chain(CutOff::of(consensus.directory()).files()?.into_iter().map(SetAside::CutOff))
                .collect())
        })
        .await?;
        let (attempts, now) = (&mut lock(&self.progress).attempts, Instant::now());
        attempts.retain(|aside, _| found.contains(aside));
        found.retain(|aside| {
            let due_at = if matches!(aside, SetAside::State(_)) { now } else { now + RETRIES_FIRST };
            attempts.entry(aside.clone()).or_insert(Attempt { due_at, left: 0 }).due_at <= now
        });
        Ok(found)
    }

    /// Returns how much is left.
    async fn return_state(&self, state: &Replaced) -> Result<u64, NodeError> {
        let (state, scratch) = (state.clone(), self.consensus.directory().path().to_owned());
        let (old, keyring, is_partial) = on_own_thread(move || {
            let (stored, unindexed) = state.view()?;
            // An earlier release may have set it aside.
            let (view, damage) = loaded_in_part(&stored, &scratch)?;
            let mut damage = damage.or(unindexed);
            // The keys of a state are readable even without the conversion.
            let rows = readable(&view).unwrap_or_else(|error| {
                damage.get_or_insert(error);
                Box::new(view.clone())
            });
            let is_partial = damage
                .inspect(|error| tracing::warn!(%error, "a part of an old database cannot be read"))
                .is_some();
            Ok((Arc::new(Mutex::new(rows)), Vec::from_iter(cluster::keyring(&view)?), is_partial))
        })
        .await?;
        let (mut keys, mut changes, mut after) = (Tally::default(), Tally::default(), None);
        loop {
            let old = old.clone();
            let page = on_own_thread(move || {
                let old = lock(&old);
                let page = computers::keys_after(&**old, after, STEP_KEYS)?;
                let needs = needs_of(&**old, &page)?;
                Ok((needs, page.into_iter().map(|key| salvaged(&**old, key)).collect::<Result<Vec<_>, _>>()?))
            });
            let (needs, page) = page.await?;
            let Some(last) = page.last() else { break };
            after = Some(last.key.id);
            keys += self.consensus.merge_keys((page, &needs), &keyring, &Bringer::Own).await?;
            sleep(STEP_REST).await;
        }
        let mut reader = ChangeReader::START;
        loop {
            let old = old.clone();
            let page;
            (page, reader) = on_own_thread(move || Ok((reader.next(&**lock(&old))?, reader))).await?;
            let Some(page) = page else { break };
            changes += self.consensus.merge_all_changes(&page, &Bringer::Own).await?;
        }
        // The state stays, and `status` warns, until a person has finished what no node may do.
        Ok(u64::from(is_partial)
            + changes.open
            + self.note(keys, changes, "returned keys and reveals that the cluster had lost"))
    }

    /// Returns the keys one by one, because each may decide about the next. Returns how much is left.
    ///
    /// A key comes back without the user that its escrow named, who may have been erased since. It is disputed if it came from
    /// an import or an enrolled device, if it contradicts a stored key, or if its machine is unknown and it is over a day old.
    async fn return_cut_off(&self, file: &Path) -> Result<u64, NodeError> {
        let path = file.to_owned();
        let (found, changes) = on_own_thread(move || Ok(CutOff::read_any(&path)?)).await?;
        let (mut keys, mut needs) = (Tally::default(), Vec::new());
        // Before the first key makes its machine known.
        for offered in &found.keys {
            needs.push(need_of_logged(&self.consensus.view()?, &offered.key)?);
        }
        for (offered, need) in found.keys.into_iter().zip(needs) {
            let consensus = self.consensus.clone();
            if let Some(judged) = on_own_thread(move || Ok(offered.judged(&consensus.view()?)?)).await? {
                keys += self
                    .consensus
                    .merge_keys((vec![judged], need.as_slice()), &found.keyrings, &Bringer::Own)
                    .await?;
            }
        }
        let changes = self.consensus.merge_all_changes(&changes, &Bringer::Own).await?;
        Ok(self.note(keys, changes, "returned keys that were cut off the log, and that the cluster lacked"))
    }

    /// Counts and logs what was returned. Returns how much is left.
    fn note(&self, keys: Tally, changes: Tally, message: &str) -> u64 {
        lock(&self.progress).returned += keys.returned;
        if keys.returned + changes.returned > 0 {
            tracing::warn!(keys = keys.returned, changes = changes.returned, "{message}");
        }
        keys.left + changes.left
    }
}
