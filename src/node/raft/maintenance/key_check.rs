//! Opens every stored secret every few hours, to find one that does not open before somebody needs it.
//!
//! Digests and scrubs prove that a row holds what was written, and that all replicas hold the same. They do
//! not prove that it can be opened: it may have been sealed wrongly, or this node may have lost its private
//! key. So each node goes through all keys in its own replica. It opens every secret and package with its own
//! private key, checks the secret against its fingerprint and drops it.
//!
//! The first key that does not open raises an alarm at once: in the log, in `status` and in the metrics. The
//! alarm lasts until a complete pass has opened every key.
//!
//! If the key opens at another node, replace this node. If it opens nowhere, its device must escrow it again.
//! The command `custody` tells the two cases apart.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use strongroom_domain::{cluster, computers};
use strongroom_duties::{Failure, Next};
use strongroom_values::ids::{KeyId, Timestamp};
use tokio::time::Instant;

use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::{now, on_own_thread};

/// Keys opened in one step.
const STEP_KEYS: usize = 64;
/// Shortest pause after a step. It allows 1,280 keys a second at most.
const STEP_REST: Duration = Duration::from_millis(50);
/// The pause is at least this many times as long as the step took, so that the check uses a fifth
/// of a core at most.
const STEP_REST_TIMES: u32 = 4;
/// From the end of a pass to the start of the next one.
const PASS_EVERY: Duration = Duration::from_secs(6 * 3_600);
/// Between two attempts while this node has no usable state or keyring.
const RETRY_EVERY: Duration = Duration::from_secs(5);
/// Most keys that the report names. The log names every one.
pub const NAMED_MAX: usize = 8;

/// The result of opening every stored key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Opening {
    /// The last complete pass.
    pub complete: Option<CompletePass>,
    /// How many keys do not open: the higher count of the current pass and the last complete one.
    pub unopened: u64,
    /// The first of these keys, at most [`NAMED_MAX`].
    pub named: Vec<KeyId>,
    /// Why this node can open no key at all, such as a keyring that does not open; otherwise empty.
    pub fault: String,
}

/// A complete pass over all keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CompletePass {
    /// When it ended.
    pub at: Timestamp,
    /// How many keys opened.
    pub opened: u64,
}

/// Opens every stored key every few hours. Clones share the result.
#[derive(Clone)]
pub struct KeyCheck {
    consensus: Consensus,
    report: Arc<Mutex<Opening>>,
}

/// The current pass.
#[derive(Debug, Default)]
struct KeyCheckPass {
    /// The last key that was checked.
    after: Option<KeyId>,
    opened: u64,
    unopened: u64,
    named: Vec<KeyId>,
}

/// The keys that were checked at once.
struct KeyCheckStep {
    opened: u64,
    unopened: Vec<KeyId>,
    /// The last key of this step; `None` if no keys follow.
    last: Option<KeyId>,
}

impl KeyCheckPass {
    fn add(&mut self, step: KeyCheckStep) {
        self.after = step.last;
        self.opened += step.opened;
        self.unopened += step.unopened.len() as u64;
        let left = NAMED_MAX - self.named.len();
        self.named.extend(step.unopened.into_iter().take(left));
    }

    /// Updates the report while the pass continues. An alarm of the previous pass remains until
    /// this one is complete.
    fn update(&self, report: &mut Opening) {
        report.fault.clear();
        if self.unopened >= report.unopened.max(1) {
            report.unopened = self.unopened;
            report.named.clone_from(&self.named);
        }
    }

    fn complete(self, at: Timestamp, report: &mut Opening) {
        let Self { opened, unopened, named, .. } = self;
        let complete = Some(CompletePass { at, opened });
        *report = Opening { complete, unopened, named, fault: String::new() };
    }
}

impl KeyCheck {
    pub(super) fn start(consensus: &Consensus) -> Self {
        let check = Self { consensus: consensus.clone(), report: Arc::default() };
        let task = check.clone();
        consensus.duties().start("key-check", async move {
            let (mut pass, mut schedule) = (KeyCheckPass::default(), task.consensus.on_change(RETRY_EVERY));
            while schedule.run(task.run_step(&mut pass)).await {}
        });
        check
    }

    /// The result of the check so far.
    pub fn report(&self) -> Opening {
        self.report.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn update(&self, update: impl FnOnce(&mut Opening)) {
        update(&mut self.report.lock().unwrap_or_else(PoisonError::into_inner));
    }

    /// Checks the next keys.
    async fn run_step(&self, pass: &mut KeyCheckPass) -> Result<Next, Failure> {
        // A quarantined node has a wrong state, and a new node has no whole one. Neither can be checked. The state
        // that takes its place is checked from the first key.
        if self.consensus.quarantine().is_some() || !self.is_admitted() {
            *pass = KeyCheckPass::default();
            return Ok(Next::AsUsual);
        }
        let (check, after, began) = (self.clone(), pass.after, Instant::now());
        match on_own_thread(move || check.open_after(after)).await {
            Ok(step) => {
                let is_last = step.last.is_none();
                pass.add(step);
                if !is_last {
                    self.update(|report| pass.update(report));
                    return Ok(Next::After(STEP_REST.max(began.elapsed() * STEP_REST_TIMES)));
                }
                let pass = std::mem::take(pass);
                tracing::debug!(
                    opened = pass.opened,
                    unopened = pass.unopened,
                    "tried to open every stored key"
                );
                self.update(|report| pass.complete(now(), report));
                Ok(Next::After(PASS_EVERY))
            }
            Err(error) => {
                let fault = strongroom_util::error::chain(&error);
                if self.report().fault != fault {
                    tracing::error!(%error, "this node cannot open any stored key");
                }
                self.update(|report| report.fault.clone_from(&fault));
                // The status warns of that fault.
                Err(Failure::excused(fault))
            }
        }
    }

    /// Whether the replica has come to this node's admission. The keyrings before it are not sealed to this node.
    fn is_admitted(&self) -> bool {
        let id = self.consensus.options().id;
        matches!(self.consensus.cluster(), Ok(Some(_)))
            && self.consensus.view().is_ok_and(|view| matches!(cluster::node(&view, id), Ok(Some(_))))
    }

    /// Opens the next keys after `after`.
    fn open_after(&self, after: Option<KeyId>) -> Result<KeyCheckStep, NodeError> {
        let view = self.consensus.view()?;
        let keyring = self.consensus.keyring_in(&view)?;
        let keys = computers::keys_after(&view, after, STEP_KEYS)?;
        // While a view exists, new rows cannot be merged into the database, and opening keys takes
        // longer than reading them.
        drop(view);
        let mut step = KeyCheckStep { opened: 0, unopened: Vec::new(), last: None };
        for key in &keys {
            match keyring.check_kept(key) {
                Ok(()) => step.opened += 1,
                Err(error) => {
                    let (key_id, machine) = (key.id, &key.machine);
                    tracing::error!(%error, %key_id, %machine, "a kept key cannot be opened");
                    step.unopened.push(key_id);
                }
            }
        }
        step.last = keys.last().filter(|_| keys.len() == STEP_KEYS).map(|key| key.id);
        Ok(step)
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn step(opened: u64, unopened: &[u128], last: Option<u128>) -> KeyCheckStep {
        let id = |number: u128| KeyId(Uuid::from_u128(number));
        KeyCheckStep { opened, unopened: unopened.iter().copied().map(id).collect(), last: last.map(id) }
    }

    #[test]
    fn a_key_that_does_not_open_raises_an_alarm_until_a_complete_pass_opens_every_key() {
        let mut report = Opening::default();
        let mut pass = KeyCheckPass::default();
        pass.add(step(63, &[7], Some(64)));
        pass.update(&mut report);
        assert_eq!(
            (report.unopened, report.complete),
            (1, None),
            "the alarm does not wait for the end of the pass"
        );
        pass.add(step(10, &[], None));
        pass.complete(Timestamp(5), &mut report);
        assert_eq!((report.unopened, report.named.len()), (1, 1));

        let mut next = KeyCheckPass::default();
        next.add(step(64, &[], Some(64)));
        next.update(&mut report);
        assert_eq!(report.unopened, 1, "the key that did not open may still follow");
        next.add(step(10, &[], None));
        next.complete(Timestamp(9), &mut report);
        let complete = Some(CompletePass { at: Timestamp(9), opened: 74 });
        assert_eq!(report, Opening { complete, ..Opening::default() });
    }

    #[test]
    fn the_report_counts_every_key_and_names_the_first_ones() {
        let many: Vec<u128> = (0..60).collect();
        let mut pass = KeyCheckPass::default();
        pass.add(step(4, &many, Some(64)));
        pass.add(step(4, &many, None));
        let mut report = Opening::default();
        pass.complete(Timestamp(1), &mut report);
        assert_eq!((report.unopened, report.named.len()), (120, NAMED_MAX));
    }
}
