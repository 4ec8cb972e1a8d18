//! Keeps a census up to date, in small steps. A machine is judged again when one of its rows changes, or at its next
//! recheck time. All machines are counted again only after a change of the rules, or if nobody can tell what has changed.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use strongroom_rows::KeyedTables;
use strongroom_values::ids::{LogPosition, Timestamp};

use super::entry::NewEntry;
use super::{ChangedRows, KeptCensus, Segment};
use crate::compliance::{self, ReportRules};
use crate::computers::Computer;
use crate::enrolment::RevokedKeys;
use crate::policy;
use crate::reports::{Bundle, MachineQuery};
use crate::state::numbers::last_number;
use crate::state::{Rows, StateError, ahead};

/// Most machines that one step reads for each purpose: some milliseconds.
pub const STEP_MACHINES: usize = 256;
/// A step reads no further machine once it has this many keys. A script may have given one machine thousands.
const STEP_KEYS: usize = 4_096;
/// If the clock goes back by more than this, all machines are counted again. After a smaller jump, the census waits for
/// the clock to catch up.
const CLOCK_BACK_MAX_MS: u64 = 60_000;

/// A census, and the work that is needed to make it current. Machines are known by their [numbers](crate::state::numbers).
/// It can be saved at any time, and [resumed](CensusKeeper::resume).
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct CensusKeeper {
    census: Arc<KeptCensus>,
    /// The machines that must be read again.
    waiting: RoaringBitmap,
    recount: Recount,
    /// The versions of both policies, and the number of revoked enrolment keys, when the rules were last read.
    rule_versions: (u64, u64, usize),
    /// The rules themselves are not saved.
    #[serde(skip)]
    has_rules: bool,
    /// The latest time at which a machine was judged.
    now: Timestamp,
    #[serde(skip)]
    noted: u64,
    #[serde(skip)]
    changes: u64,
}

/// The progress of a count of all machines.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
enum Recount {
    /// The count has not begun. Its first step reads the rules.
    #[default]
    Due,
    /// These numbers are left.
    Of(Range<u32>),
    Done,
}

/// The machines that one step has judged, by their row keys.
#[derive(Default)]
struct Judged {
    entries: BTreeMap<Vec<u8>, NewEntry>,
    /// The numbers that no machine has.
    gone: RoaringBitmap,
    keys: usize,
}

impl CensusKeeper {
    /// Gives a saved keeper its saved `segments`. It must then be told of all changes since it was saved.
    #[must_use]
    pub fn resume(mut self, segments: Vec<Arc<Segment>>) -> Self {
        Arc::make_mut(&mut self.census).segments = segments;
        self
    }

    /// The census as it is now.
    pub fn census(&self) -> &Arc<KeptCensus> {
        &self.census
    }

    /// About how many machines must be read until the census is current.
    pub fn backlog(&self) -> usize {
        let recounted = match &self.recount {
            Recount::Due => self.census.machines(),
            Recount::Of(numbers) => numbers.len(),
            Recount::Done => 0,
        };
        self.waiting.len() as usize + recounted
    }

    /// How often a machine has been judged or removed since the start.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// How many changed machines have been noted since the start.
    pub fn noted(&self) -> u64 {
        self.noted
    }

    /// Takes the changes since the last call.
    pub fn note(&mut self, changed: &ChangedRows) {
        match &changed.0 {
            Some(numbers) => {
                self.waiting |= numbers;
                self.noted += numbers.len();
            }
            None => self.count_again(),
        }
        if self.census.is_current && !self.is_done() {
            Arc::make_mut(&mut self.census).is_current = false;
        }
    }

    /// Takes a step. `tables` are the state at `position`, and have exactly the changes that were noted.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails. The next step tries the same machines again.
    pub fn step(
        &mut self,
        tables: &impl KeyedTables,
        position: LogPosition,
        now: Timestamp,
    ) -> Result<(), StateError> {
        let result = self.read(tables, tables, now);
        let (is_done, census) = (result.is_ok() && self.is_done(), Arc::make_mut(&mut self.census));
        census.is_current = is_done;
        if is_done {
            (census.at, census.position, census.is_whole) = (self.now, position, true);
        }
        result
    }

    /// Drops the waiting work, and counts all machines again.
    pub fn count_again(&mut self) {
        (self.recount, self.waiting) = Default::default();
        Arc::make_mut(&mut self.census).is_recounted = true;
    }

    fn is_done(&self) -> bool {
        self.recount == Recount::Done && self.waiting.is_empty()
    }

    fn read(&mut self, tables: &dyn KeyedTables, rows: &dyn Rows, now: Timestamp) -> Result<(), StateError> {
        if now.0.saturating_add(CLOCK_BACK_MAX_MS) < self.now.0 {
            self.count_again();
            self.now = now;
        }
        self.now = self.now.max(now);
        self.read_rules(rows)?;
        if self.recount == Recount::Due {
            self.recount = Recount::Of(1..last_number(tables)?.saturating_add(1));
            self.waiting.clear();
            // Those that get no number again are not in the state any more.
            Arc::make_mut(&mut self.census).forget_numbers();
        }
        self.read_waiting(tables)?;
        self.count_next(tables)?;
        // Only when all else is done, or each step would find the same machines again.
        if self.is_done() {
            self.waiting.extend(Arc::make_mut(&mut self.census).due(self.now));
        }
        Ok(())
    }

    fn read_rules(&mut self, rows: &dyn Rows) -> Result<(), StateError> {
        let compliance = compliance::compliance_policy_record(rows)?.map_or(0, |record| record.version);
        let versions = (compliance, policy::policy_version(rows)?, RevokedKeys::read(rows)?.0.len());
        // A state that was replaced may have other rules under the same versions.
        if self.has_rules && versions == self.rule_versions && self.recount != Recount::Due {
            return Ok(());
        }
        let new = ReportRules::read(rows)?;
        let are_same =
            if self.has_rules { new == *self.census.rules } else { versions == self.rule_versions };
        if !are_same {
            self.count_again();
        }
        (self.rule_versions, self.has_rules) = (versions, true);
        Arc::make_mut(&mut self.census).rules = Arc::new(new);
        Ok(())
    }

    fn read_waiting(&mut self, tables: &dyn KeyedTables) -> Result<(), StateError> {
        let numbers = Vec::from_iter(self.waiting.iter().take(STEP_MACHINES));
        let (mut judged, mut end) = (Judged::default(), 0);
        for run in numbers.chunk_by(|one, next| one + 1 == *next) {
            if judged.keys < STEP_KEYS {
                end = self.judge(tables, run[0]..run[0].saturating_add(run.len() as u32), &mut judged)?;
            }
        }
        self.waiting.remove_range(..end);
        if !judged.gone.is_empty() {
            self.changes += Arc::make_mut(&mut self.census).remove(|number| judged.gone.contains(number));
        }
        self.keep(judged);
        Ok(())
    }

    fn count_next(&mut self, tables: &dyn KeyedTables) -> Result<(), StateError> {
        let Recount::Of(Range { start, end }) = self.recount else { return Ok(()) };
        let mut judged = Judged::default();
        let next =
            self.judge(tables, start..end.min(start.saturating_add(STEP_MACHINES as u32)), &mut judged)?;
        self.keep(judged);
        self.recount = if next < end { Recount::Of(next..end) } else { Recount::Done };
        if self.recount == Recount::Done {
            let census = Arc::make_mut(&mut self.census);
            self.changes += census.remove(|number| number == 0);
            census.is_recounted = false;
        }
        Ok(())
    }

    /// Judges the machines with these `numbers`, until they have [`STEP_KEYS`]. Returns the first number that is left.
    fn judge(
        &self,
        tables: &dyn KeyedTables,
        numbers: Range<u32>,
        judged: &mut Judged,
    ) -> Result<u32, StateError> {
        let (query, mut unseen) = (MachineQuery::of_all(None, self.now), numbers.start);
        let next = ahead::read(tables, numbers, &mut |number, machine: Computer, rows| {
            let bundle = Bundle::read(rows, machine)?;
            let entry = NewEntry::of(&bundle, &query, &self.census.rules);
            judged
                .entries
                .extend(entry.map(|entry| (bundle.machine.id.row_key(), entry.with_number(number))));
            judged.gone.insert_range(std::mem::replace(&mut unseen, number + 1)..number);
            judged.keys += bundle.keys.len();
            Ok(if judged.keys < STEP_KEYS { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;
        judged.gone.insert_range(unseen..next);
        Ok(next)
    }

    fn keep(&mut self, Judged { entries, .. }: Judged) {
        self.changes += entries.len() as u64;
        Arc::make_mut(&mut self.census).replace(entries);
    }
}
