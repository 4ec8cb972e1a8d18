//! Keeps this node's [census](strongroom_domain::reports::kept) up to date, and saves it now and then.
//!
//! Writes come first. In a burst, such as an import, the census only notes what it has to do afterwards.

use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_domain::cluster;
use strongroom_domain::reports::kept::{CensusKeeper, KeptCensus, STEP_MACHINES};
use strongroom_duties::Next;
use strongroom_store::changed::Bookmark;
use strongroom_util::mutex::lock;
use strongroom_values::ids::{ClusterId, Timestamp};
use tokio::time::Instant;

use crate::raft::{Consensus, Node, NodeError, on_own_thread};
use crate::service::{Service, now};

/// How often the census follows the changes. A visitor does that too, and should find little left to do.
const FOLLOW_EVERY: Duration = Duration::from_millis(250);
/// Longest wait for a change: verdicts also change with the clock.
const FOLLOW_PATIENCE: Duration = Duration::from_secs(1);
/// More changed machines and keys a second than this are a burst. A million agents make 200.
const BURST_CHANGES: f64 = 1_000.0;
/// The pause between two steps in a burst.
const BURST_PAUSE: Duration = Duration::from_secs(1);
/// The wait after the state could not be read.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// Most machines that a visitor waits for.
const VISIT_MACHINES_MAX: usize = 2_048;
/// The pause between two steps of a visitor, in which others get the lock.
const TURN_OF_OTHERS: Duration = Duration::from_micros(200);
/// How long the count of a past time is kept.
const PAST_KEPT_FOR: Duration = Duration::from_secs(300);
/// A report waits for one in this many machines, which takes no longer than a pass over all.
const REPORT_SHARE: usize = 16;
/// The census is saved when one in this many machines has changed, and not for fewer than a visitor waits for. A start judges
/// those again.
const SAVE_SHARE: usize = 8;
/// Longest time for which a change is not saved. So the name of a purged machine leaves the file.
const SAVE_EVERY: Duration = Duration::from_secs(3_600);

/// The censuses of a node. Clones share them.
#[derive(Clone, Default)]
pub struct Censuses {
    /// Held from taking the changes to the end of a step, so that older rows never replace newer ones.
    keeper: Arc<Mutex<CensusKeeper>>,
    /// The last count of a past time that the keeper does not have: when it ended, that time, and the count. Held during such a count.
    pub(super) past: Arc<tokio::sync::Mutex<Option<PastCount>>>,
}

impl Censuses {
    /// Runs `work` with the keeper locked. A panic loses the changes that `work` had taken, so all machines are counted again.
    fn locked<T>(&self, work: impl FnOnce(&mut CensusKeeper) -> T) -> std::thread::Result<T> {
        let mut keeper = lock(&self.keeper);
        catch_unwind(AssertUnwindSafe(|| work(&mut keeper))).inspect_err(|_| keeper.count_again())
    }
}

pub(super) type PastCount = (Instant, Timestamp, Arc<KeptCensus>);

/// How long a reader waits for the census to catch up.
#[derive(Clone, Copy)]
pub(in crate::service) enum Effort {
    /// The reader can do with an older one.
    Visit,
    /// The reader would otherwise read all machines.
    Report,
}

impl Service {
    /// The census, with every change that is applied by now if that takes no more than `effort`. Blocks.
    pub(in crate::service) fn caught_up(&self, effort: Effort) -> Arc<KeptCensus> {
        let mut steps = 0;
        loop {
            steps += 1;
            let step = self.censuses.locked(|keeper| {
                let most = match effort {
                    Effort::Visit => VISIT_MACHINES_MAX,
                    Effort::Report => VISIT_MACHINES_MAX.max(keeper.census().machines() / REPORT_SHARE),
                };
                // Keys take steps of their own, and writes go on meanwhile.
                let goes_on = matches!(follow(keeper, &self.node, most), Ok(true))
                    && steps <= 3 * most / STEP_MACHINES
                    && !self.draining.is_cancelled();
                (!goes_on).then(|| keeper.census().clone())
            });
            // The upkeep logs failures. A search by key id must not depend on the rows of other machines.
            if let Some(census) = step.unwrap_or_else(|_| Some(lock(&self.censuses.keeper).census().clone()))
            {
                return census;
            }
            std::thread::sleep(TURN_OF_OTHERS);
        }
    }

    /// Counts the fleet, and keeps the count up to date.
    pub async fn keep_census(self) {
        let mut upkeep = Upkeep {
            service: self,
            counted: (Instant::now(), 0),
            saved: (Instant::now(), 0),
            bookmark: None,
            has_old_file: false,
        };
        if let Err(error) = upkeep.resume().await {
            tracing::warn!(%error, "the fleet cannot be counted");
        }
        let on_change = upkeep.service.node.on_change(FOLLOW_EVERY);
        let mut schedule = on_change.or_after(FOLLOW_PATIENCE).retry_after(RETRY_AFTER);
        let warn = |error: &NodeError| tracing::warn!(%error, "the fleet cannot be counted");
        while schedule.run(async { upkeep.turn().await.inspect_err(warn) }).await {}
    }

    /// Runs `work` on a thread for blocking work, with the keeper locked.
    async fn with_keeper<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut CensusKeeper, &Node) -> Result<T, NodeError> + Send + 'static,
    ) -> Result<T, NodeError> {
        let (censuses, node) = (self.censuses.clone(), self.node.clone());
        let locked = move || censuses.locked(|keeper| work(keeper, &node));
        on_own_thread(move || locked().unwrap_or_else(|panic| resume_unwind(panic))).await
    }
}

/// The task that keeps the census.
struct Upkeep {
    service: Service,
    /// When it was last decided whether there is a burst, and the [noted](CensusKeeper::noted) machines then.
    counted: (Instant, u64),
    /// When the census was last saved, and its [changes](CensusKeeper::changes) then.
    saved: (Instant, u64),
    /// The file is from before the start, and nobody knows how old.
    has_old_file: bool,
    /// That of the file, if there is one.
    bookmark: Option<Bookmark>,
}

impl Upkeep {
    /// Begins with the saved census, if there is one.
    async fn resume(&mut self) -> Result<(), NodeError> {
        let resume = |keeper: &mut CensusKeeper, node: &Node| {
            let saved = node.maintenance.reports.census.load(cluster_of(node)?);
            let has_file = !saved.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound);
            let mut bookmark = None;
            match saved {
                Ok((mut saved, mark)) if !keeper.census().is_whole => {
                    let changes = node.take_changes(Some(&mark)).inspect_err(|_| keeper.count_again())?;
                    saved.note(&changes.0);
                    tracing::info!(machines = saved.backlog(), "the saved census is brought up to date");
                    (*keeper, bookmark) = (saved, Some(mark));
                }
                Err(error) if has_file => tracing::info!(%error, "the saved census is not used"),
                _ => {}
            }
            // The saved one lacks the policy.
            follow(keeper, node, usize::MAX)?;
            Ok((has_file, bookmark, keeper.noted()))
        };
        (self.has_old_file, self.bookmark, self.counted.1) = self.service.with_keeper(resume).await?;
        Ok(())
    }

    /// Takes one step.
    async fn turn(&mut self) -> Result<Next, NodeError> {
        if let Ok(mut past) = self.service.censuses.past.try_lock() {
            past.take_if(|(ended, ..)| ended.elapsed() > PAST_KEPT_FOR);
        }
        let began = Instant::now();
        let step = |keeper: &mut CensusKeeper, node: &Node| {
            let has_more = follow(keeper, node, usize::MAX)?;
            Ok((has_more, keeper.noted(), keeper.changes(), keeper.census().machines()))
        };
        let (has_more, noted, changes, machines) = self.service.with_keeper(step).await?;
        let (pause, is_burst) = (rest_after(began.elapsed()), self.is_burst(noted));
        let is_outrun =
            self.bookmark.as_ref().map_or(Ok(false), |mark| self.service.node.has_outrun(mark))?;
        if is_outrun || (!has_more && !is_burst && self.is_save_due(changes, machines)) {
            self.save(changes).await;
        }
        Ok(match () {
            () if is_burst => Next::After(BURST_PAUSE),
            () if has_more => Next::After(pause),
            () => Next::AsUsual,
        })
    }

    fn is_burst(&mut self, noted: u64) -> bool {
        let (elapsed, changes) = (self.counted.0.elapsed(), noted - self.counted.1);
        if elapsed < FOLLOW_EVERY {
            return false;
        }
        self.counted = (Instant::now(), noted);
        changes as f64 > BURST_CHANGES * elapsed.as_secs_f64()
    }

    fn is_save_due(&self, changes: u64, machines: usize) -> bool {
        let is_recent = self.saved.0.elapsed() < SAVE_EVERY;
        let enough = if is_recent { VISIT_MACHINES_MAX.max(machines / SAVE_SHARE) } else { 1 };
        self.has_old_file || changes - self.saved.1 >= enough as u64
    }

    async fn save(&mut self, changes: u64) {
        let Service { censuses, node, .. } = self.service.clone();
        let save = move || {
            let copy = censuses.locked(|keeper| {
                let (changed, view) = node.take_changes(None)?;
                keeper.note(&changed);
                Ok::<_, NodeError>((keeper.clone(), view.bookmark()))
            });
            let copy = copy.unwrap_or_else(|panic| resume_unwind(panic))?;
            node.maintenance.reports.census.save(cluster_of(&node)?, &copy)?;
            Ok(copy.1)
        };
        let saved = on_own_thread(save).await;
        if let Err(error) = &saved {
            tracing::warn!(%error, "the census is not saved");
        }
        (self.has_old_file, self.bookmark) = (false, saved.as_ref().ok().cloned());
        // After a failure one change is left, so that it is tried again within the hour.
        self.saved = (Instant::now(), changes.saturating_sub(saved.is_err().into()));
    }
}

/// Notes the changes, and takes a step if at most `most` machines wait. Returns whether another step would help.
fn follow(keeper: &mut CensusKeeper, node: &Consensus, most: usize) -> Result<bool, NodeError> {
    let (changed, view) = node.take_changes(None)?;
    keeper.note(&changed);
    if keeper.backlog() > most {
        return Ok(false);
    }
    keeper.step(&view, view.position().unwrap_or_default(), now())?;
    Ok(!keeper.census().is_current)
}

/// The count takes at most two thirds of a core, and visitors get the lock meanwhile.
fn rest_after(work: Duration) -> Duration {
    (work / 2).min(FOLLOW_EVERY)
}

fn cluster_of(node: &Consensus) -> Result<ClusterId, NodeError> {
    Ok(cluster::cluster(&node.view()?)?.ok_or(NodeError::NoCluster)?.id)
}

#[cfg(test)]
mod tests {
    use strongroom_domain::reports::kept::ChangedRows;
    use strongroom_domain::testing::numbered::Numbered;
    use strongroom_values::ids::LogPosition;

    use super::*;

    #[test]
    fn after_a_panic_with_the_keeper_all_machines_are_counted_again() {
        let censuses = Censuses::default();
        let changed = ChangedRows::of([], &Numbered::default()).unwrap();
        let is_current = |keeper: &mut CensusKeeper| {
            keeper.note(&changed);
            keeper.census().is_current
        };
        let count =
            |keeper: &mut CensusKeeper| keeper.step(&Numbered::default(), LogPosition::default(), now());
        censuses.locked(count).unwrap().unwrap();
        assert!(censuses.locked(is_current).unwrap());
        assert!(censuses.locked::<()>(|_| panic!("on purpose")).is_err());
        assert!(!censuses.locked(is_current).unwrap());
    }
}
