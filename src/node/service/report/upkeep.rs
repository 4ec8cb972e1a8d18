//! Keeps this node's [census](strongroom_domain::reports::kept) up to date, and saves it now and then.
//!
//! Writes come first. In a burst, such as an import, the census only notes what it has to do afterwards.

use std::io::ErrorKind;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_domain::lookup;
use strongroom_domain::reports::kept::{CensusKeeper, KeptCensus, STEP_MACHINES};
use strongroom_store::view::View;
use strongroom_util::mutex::lock;
use tokio::time::{Instant, sleep};

use crate::raft::{Consensus, NodeError, on_own_thread};
use crate::service::{Service, now};

/// How often the census follows the changes. A visitor does that too, and should find little left to do.
const FOLLOW_EVERY: Duration = Duration::from_millis(250);
/// More changed machines a second than this are a burst. A million agents make 200.
const BURST_MACHINES: f64 = 1_000.0;
/// The pause between two steps in a burst.
const BURST_PAUSE: Duration = Duration::from_secs(1);
/// The wait after the state could not be read.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// Most machines that a visitor waits for.
const VISIT_MACHINES_MAX: usize = 2_048;
/// A report waits for one in this many machines, which takes no longer than a pass over all.
const REPORT_SHARE: usize = 16;
/// The census is saved when one in this many machines has changed, and not for fewer than a visitor waits for.
const SAVE_SHARE: usize = 4;
/// Longest time for which a change is not saved. So the name of a purged machine leaves the file.
const SAVE_EVERY: Duration = Duration::from_secs(3_600);

/// The census of a node. Clones share it.
#[derive(Clone, Default)]
pub struct Censuses(Arc<Mutex<CensusKeeper>>);

/// How long a reader waits for the census to catch up.
#[derive(Clone, Copy)]
pub(in crate::service) enum Effort {
    /// The reader can do with an older one.
    Visit,
    /// The reader would otherwise read all machines.
    Report,
}

impl Censuses {
    /// The census, with every change that is applied by now if that takes no more than `effort`. Blocks.
    pub(in crate::service) fn caught_up(
        &self,
        node: &Consensus,
        effort: Effort,
    ) -> Result<Arc<KeptCensus>, NodeError> {
        // Held from the changes to the step, so that older rows never replace newer ones.
        let mut keeper = lock(&self.0);
        let most = match effort {
            Effort::Visit => VISIT_MACHINES_MAX,
            Effort::Report => VISIT_MACHINES_MAX.max(keeper.census().machines() / REPORT_SHARE),
        };
        // Keys take steps of their own, and writes go on meanwhile.
        for _ in 0..3 * most / STEP_MACHINES {
            let (changed, view) = node.take_changes()?;
            keeper.note(changed);
            if keeper.backlog() > most || step(&mut keeper, &view)? {
                break;
            }
        }
        Ok(keeper.census().clone())
    }
}

/// Returns whether the census is current.
fn step(keeper: &mut CensusKeeper, view: &View) -> Result<bool, NodeError> {
    keeper.step(view, view.position().unwrap_or_default(), now())?;
    Ok(keeper.census().is_current)
}

/// The task that keeps the census.
struct Upkeep {
    service: Service,
    /// Since when changed machines are counted to tell a burst, and their number.
    counted: (Instant, usize),
    /// When the census was last saved, and its [changes](CensusKeeper::changes) then.
    saved: (Instant, u64),
}

impl Service {
    /// Counts the fleet, and keeps the count up to date.
    pub async fn keep_census(self) {
        let mut upkeep = Upkeep { service: self, counted: (Instant::now(), 0), saved: (Instant::now(), 0) };
        let mut is_first = true;
        loop {
            let turn = move || {
                if is_first {
                    upkeep.resume();
                }
                let pause = upkeep.turn().unwrap_or_else(|error| {
                    tracing::warn!(%error, "the fleet cannot be counted");
                    RETRY_AFTER
                });
                Ok((upkeep, pause))
            };
            // The runtime is stopping, or a panic was logged.
            let Ok((same, pause)) = on_own_thread(turn).await else { return };
            (upkeep, is_first) = (same, false);
            sleep(pause).await;
        }
    }
}

impl Upkeep {
    /// Begins with the saved census, if there is one. Blocks.
    fn resume(&self) {
        let Service { node, censuses, .. } = &self.service;
        let mut keeper = lock(&censuses.0);
        let Some(cluster) = node.view().ok().and_then(|view| lookup::cluster(&view).ok()?) else { return };
        match node.maintenance.reports.census.load(cluster.id) {
            Ok(saved) if !keeper.census().is_whole => *keeper = CensusKeeper::resume(saved),
            Err(error) if error.kind() != ErrorKind::NotFound => {
                tracing::info!(%error, "the saved census is not used")
            }
            _ => {}
        }
    }

    /// Takes one step, and returns the pause before the next. Blocks.
    fn turn(&mut self) -> Result<Duration, NodeError> {
        let mut keeper = lock(&self.service.censuses.0);
        let (began, (changed, view)) = (Instant::now(), self.service.node.take_changes()?);
        self.counted.1 += keeper.note(changed);
        let is_current = step(&mut keeper, &view)?;
        let (census, changes) = (keeper.census().clone(), keeper.changes());
        drop((keeper, view));
        if self.is_burst() {
            return Ok(BURST_PAUSE);
        }
        if !is_current {
            // At most two thirds of a core, and visitors get the lock meanwhile.
            return Ok((began.elapsed() / 2).min(FOLLOW_EVERY));
        }
        self.save_if_due(&census, changes)?;
        Ok(FOLLOW_EVERY)
    }

    fn is_burst(&mut self) -> bool {
        let (elapsed, machines) = (self.counted.0.elapsed(), self.counted.1);
        if elapsed < FOLLOW_EVERY {
            return false;
        }
        self.counted = (Instant::now(), 0);
        machines as f64 > BURST_MACHINES * elapsed.as_secs_f64()
    }

    fn save_if_due(&mut self, census: &KeptCensus, changes: u64) -> Result<(), NodeError> {
        let enough = if self.saved.0.elapsed() < SAVE_EVERY {
            VISIT_MACHINES_MAX.max(census.machines() / SAVE_SHARE)
        } else {
            1
        };
        if changes - self.saved.1 < enough as u64 {
            return Ok(());
        }
        self.saved = (Instant::now(), changes);
        let node = &self.service.node;
        let cluster = lookup::cluster(&node.view()?)?.ok_or(NodeError::NoCluster)?;
        if let Err(error) = node.maintenance.reports.census.save(cluster.id, census) {
            tracing::warn!(%error, "the census is not saved");
        }
        Ok(())
    }
}
