//! Keeps a census up to date, in small steps. A machine is judged again when one of its rows changes, or at its next
//! recheck time. All machines are counted again after a start, after a change of the rules, and if too many changes
//! have piled up.
//!
//! The steps can do that count themselves, but they look up each row by its key. For a large fleet a pass over the tables is
//! several times as fast, so the caller may [feed](CensusKeeper::begin_pass) one in.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use strongroom_values::ids::{LogPosition, Timestamp};

use super::entry::NewEntry;
use super::{ChangedRows, KeptCensus};
use crate::compliance::{self, ReportRules};
use crate::computers::Computer;
use crate::enrolment::RevokedKeys;
use crate::policy;
use crate::reports::{Bundle, MachineQuery};
use crate::state::{Rows, RowsExt as _, StateError};

/// Most machines that one step reads for each purpose: some milliseconds.
pub const STEP_MACHINES: usize = 128;
/// A step reads no further machine once it has this many keys. A script may have given one machine thousands.
const STEP_KEYS: usize = 4_096;
/// Most machines that wait. Beyond that, all machines are counted again.
const WAITING_MAX: usize = 131_072;
/// If the clock goes back by more than this, all machines are counted again. After a smaller jump, the census waits for
/// the clock to catch up.
const CLOCK_BACK_MAX_MS: u64 = 60_000;

/// A census, and the work that is needed to make it current.
#[derive(Debug, Default)]
pub struct CensusKeeper {
    census: Arc<KeptCensus>,
    /// The row keys of machines that must be read again.
    machines: BTreeSet<Vec<u8>>,
    recount: Recount,
    /// The versions of both policies, and the number of revoked enrolment keys, when the rules were last read.
    rule_versions: (u64, u64, usize),
    /// The row key of the last machine of the count; empty before the first.
    counted_to: Vec<u8>,
    /// The latest time at which a machine was judged.
    now: Timestamp,
    noted: u64,
    changes: u64,
}

/// The progress of a count of all machines.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
enum Recount {
    /// The count has not begun. Its first step reads the rules.
    #[default]
    Due,
    BySteps,
    /// Changed machines wait, because the pass may be older than their changes.
    ByPass,
    /// A pass has failed, and the steps go on from there.
    AfterPass,
    Done,
}

impl CensusKeeper {
    /// Begins with a saved census, which is shown while all machines are counted again.
    pub fn resume(saved: KeptCensus) -> Self {
        Self { census: Arc::new(saved), ..Self::default() }
    }

    /// The census as it is now.
    pub fn census(&self) -> &Arc<KeptCensus> {
        &self.census
    }

    /// About how many machines must be read until the census is current.
    pub fn backlog(&self) -> usize {
        let recounted = if self.recount == Recount::Done { 0 } else { self.census.machines() };
        self.machines.len() + recounted
    }

    /// How often a machine has changed so far. A count of all machines changes each of them.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// How many machines have been queued so far. Changes that were too many to list count as a full queue.
    pub fn noted(&self) -> u64 {
        self.noted
    }

    /// Takes the changes since the last call.
    pub fn note(&mut self, changed: &ChangedRows) {
        let before = self.machines.len();
        for id in changed.machines() {
            if !self.machines.contains(id) {
                self.machines.insert(id.to_vec());
            }
        }

        let waiting = self.machines.len();
        self.noted += if changed.is_listed { waiting - before } else { WAITING_MAX } as u64;
        if !changed.is_listed || waiting > WAITING_MAX {
            self.count_again();
        }
        if self.census.is_current && !self.is_done() {
            Arc::make_mut(&mut self.census).is_current = false;
        }
    }

    /// Takes a step. `rows` are the state at `position`, and have exactly the changes that were noted.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails. All machines are then counted again.
    pub fn step(&mut self, rows: &dyn Rows, position: LogPosition, now: Timestamp) -> Result<(), StateError> {
        let result = self.read(rows, now).inspect_err(|_| self.count_again());
        let (is_done, census) = (self.is_done(), Arc::make_mut(&mut self.census));
        census.is_current = is_done;
        if is_done {
            (census.at, census.position, census.is_whole) = (self.now, position, true);
        }
        result
    }

    /// Lets a pass take over the count of all machines, and returns whether it may. It must read a state that has all noted
    /// changes, with the whole history of each machine.
    pub fn begin_pass(&mut self) -> bool {
        let may = self.recount == Recount::BySteps;
        if may {
            (self.recount, self.counted_to) = (Recount::ByPass, Vec::new());
        }
        may
    }

    /// Takes the next [`STEP_MACHINES`] machines of the pass, or fewer at its end. Returns whether it should go on.
    pub fn take_from_pass(&mut self, bundles: &[Bundle]) -> bool {
        if self.recount == Recount::ByPass {
            self.count_next(bundles, bundles.len() < STEP_MACHINES);
        }
        self.recount == Recount::ByPass
    }

    /// Ends the pass. The steps count the machines that it has not reached.
    pub fn end_pass(&mut self) {
        if self.recount == Recount::ByPass {
            self.recount = Recount::AfterPass;
        }
    }

    fn is_done(&self) -> bool {
        self.recount == Recount::Done && self.machines.is_empty()
    }

    /// Drops the waiting work, and counts all machines again.
    pub fn count_again(&mut self) {
        (self.recount, self.counted_to, self.machines) = Default::default();
    }

    fn read(&mut self, rows: &dyn Rows, now: Timestamp) -> Result<(), StateError> {
        if now.0.saturating_add(CLOCK_BACK_MAX_MS) < self.now.0 {
            self.count_again();
            self.now = now;
        }
        self.now = self.now.max(now);
        self.read_rules(rows)?;
        if self.recount == Recount::ByPass {
            return Ok(());
        }
        self.read_changed(rows)?;
        if self.recount != Recount::Done {
            let next: Vec<Computer> = rows.rows(&[], Some(&self.counted_to), STEP_MACHINES)?;
            let (count, mut next) = (next.len(), next.into_iter());
            let bundles = read_bundles(rows, || Ok(next.next()))?;
            self.count_next(&bundles, count < STEP_MACHINES && bundles.len() == count);
        }
        // Only when all else is done, or each step would find the same machines again.
        if self.is_done() {
            self.machines.extend(Arc::make_mut(&mut self.census).due(self.now, WAITING_MAX / 2));
        }
        Ok(())
    }

    fn read_rules(&mut self, rows: &dyn Rows) -> Result<(), StateError> {
        let compliance = compliance::compliance_policy_record(rows)?.map_or(0, |record| record.version);
        let versions = (compliance, policy::policy_version(rows)?, RevokedKeys::read(rows)?.0.len());
        // A state that was replaced may have other rules under the same versions.
        if versions != self.rule_versions || self.recount == Recount::Due {
            let new = ReportRules::read(rows)?;
            self.rule_versions = versions;
            if self.recount == Recount::Due || new != *self.census.rules {
                self.count_again();
                self.recount = Recount::BySteps;
            }
            Arc::make_mut(&mut self.census).rules = Arc::new(new);
        }
        Ok(())
    }

    fn read_changed(&mut self, rows: &dyn Rows) -> Result<(), StateError> {
        let mut ids = Vec::new();
        let bundles = read_bundles(rows, || {
            while let Some(id) = (ids.len() < STEP_MACHINES).then(|| self.machines.pop_first()).flatten() {
                let machine = rows.row(&id)?;
                ids.push(id);
                if machine.is_some() {
                    return Ok(machine);
                }
            }
            Ok(None)
        })?;
        self.replace(ids, &bundles);
        Ok(())
    }

    /// Counts the next machines of the state. Machines in the same range of ids that the state no longer has are
    /// removed.
    fn count_next(&mut self, bundles: &[Bundle], are_last: bool) {
        let last = bundles.last().filter(|_| !are_last).map(|last| last.machine.id.row_key());
        let end = last.as_deref().map_or(Bound::Unbounded, Bound::Included);
        self.replace(self.census.ids(&self.counted_to, end), bundles);
        match last {
            Some(last) => self.counted_to = last,
            None => self.recount = Recount::Done,
        }
    }

    /// Replaces the machines with the row keys `old` by `bundles`.
    fn replace(&mut self, old: Vec<Vec<u8>>, bundles: &[Bundle]) {
        let (query, rules) = (MachineQuery::of_all(None, self.now), &self.census.rules);
        let mut entries: BTreeMap<_, _> = old.into_iter().map(|id| (id, None)).collect();
        entries.extend(
            bundles.iter().map(|bundle| (bundle.machine.id.row_key(), NewEntry::of(bundle, &query, rules))),
        );
        self.changes += entries.len() as u64;
        Arc::make_mut(&mut self.census).replace(entries);
    }
}

/// Reads the `next` machines, until there is none or they have [`STEP_KEYS`].
fn read_bundles(
    rows: &dyn Rows,
    mut next: impl FnMut() -> Result<Option<Computer>, StateError>,
) -> Result<Vec<Bundle>, StateError> {
    let (mut bundles, mut keys) = (Vec::new(), 0);
    while keys < STEP_KEYS
        && let Some(machine) = next()?
    {
        let bundle = Bundle::read(rows, machine)?;
        keys += bundle.keys.len();
        bundles.push(bundle);
    }
    Ok(bundles)
}
