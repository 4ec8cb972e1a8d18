//! Keeps a census up to date, in small steps. A machine is judged again when one of its rows changes, or when its time
//! has come. All are counted again after a start, with other rules, and if too many changes have piled up.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use super::KeptCensus;
use super::entry::{NewEntry, Rules};
use crate::ids::Timestamp;
use crate::lookup;
use crate::records::{KeyRecord, LogPosition, MachineRecord};
use crate::reports::{Bundle, MachineQuery};
use crate::state::{Rows, StateError, Table};

/// Most machines that one step reads for each purpose: some milliseconds.
pub const STEP_MACHINES: usize = 128;
/// Most machines and keys that wait. Beyond that, all machines are counted again.
const WAITING_MAX: usize = 131_072;
/// The same in bytes, for the rows that the store notes between two steps.
const NOTED_BYTES_MAX: usize = 4 * 1024 * 1024;
/// If the clock goes back by more than this, all machines are counted again. A smaller step is waited out.
const CLOCK_BACK_MAX_MS: u64 = 60_000;

/// The tables whose row keys are a machine's id, or begin with it and a zero byte.
const BY_MACHINE: [Table; 9] = [
    Table::Machine,
    Table::Access,
    Table::Inventory,
    Table::Compliance,
    Table::ComplianceChange,
    Table::LastContact,
    Table::Exemption,
    Table::MachineKey,
    Table::OlderKey,
];
/// Those whose row keys are a key's id. A key that leaves its machine also changes one of the others.
const BY_KEY: [Table; 2] = [Table::Key, Table::KeyHistory];

/// The changed rows that a census depends on. Every write passes here, so it only copies bytes. The default stands for all
/// rows, as in a state that was just opened or replaced.
#[derive(Debug, Default)]
pub struct ChangedRows {
    is_listed: bool,
    /// Each id ends in a zero byte.
    machines: Vec<u8>,
    keys: Vec<u8>,
}

impl ChangedRows {
    /// Returns the changes, and begins again without any.
    pub fn take(&mut self) -> Self {
        std::mem::replace(self, Self { is_listed: true, ..Self::default() })
    }

    /// Notes a row of the table with this number.
    pub fn note(&mut self, table: u8, key: &[u8]) {
        let is_in = |tables: &[Table]| self.is_listed && tables.iter().any(|known| *known as u8 == table);
        if is_in(&BY_MACHINE) {
            self.machines.extend_from_slice(&key[..memchr::memchr(0, key).unwrap_or(key.len())]);
            self.machines.push(0);
        } else if is_in(&BY_KEY) {
            self.keys.extend_from_slice(key);
        }
        if self.machines.len() + self.keys.len() > NOTED_BYTES_MAX {
            *self = Self::default();
        }
    }
}

/// A census, and the work that it lacks.
#[derive(Debug, Default)]
pub struct CensusKeeper {
    census: Arc<KeptCensus>,
    /// The row keys of machines that must be read again.
    machines: BTreeSet<Vec<u8>>,
    /// The ids of changed keys, whose machines are not known yet.
    keys: BTreeSet<[u8; 16]>,
    recount: Recount,
    /// The latest time at which a machine was judged.
    now: Timestamp,
    changes: u64,
}

#[derive(Debug, Default, PartialEq)]
enum Recount {
    #[default]
    Due,
    /// With the row key of the last machine that was read.
    Running(Vec<u8>),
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
        self.machines.len().max(self.keys.len()) + recounted
    }

    /// How often a machine has changed so far. A count of all machines changes each of them.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Takes the changes since the last call. Returns how many more machines wait.
    pub fn note(&mut self, changed: ChangedRows) -> usize {
        let before = self.machines.len();
        self.machines.extend(
            changed.machines.split(|byte| *byte == 0).filter(|id| !id.is_empty()).map(<[u8]>::to_vec),
        );
        self.keys.extend(changed.keys.as_chunks().0);
        let more = self.machines.len() - before;
        let is_all = !changed.is_listed || self.machines.len() + self.keys.len() > WAITING_MAX;
        if is_all {
            self.count_again();
        }
        if is_all || !self.machines.is_empty() || !self.keys.is_empty() {
            Arc::make_mut(&mut self.census).is_current = false;
        }
        more
    }

    /// Takes a step. `rows` are the state at `position`, and have exactly the changes that were noted.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails. All machines are then counted again.
    pub fn step<S: Rows>(
        &mut self,
        rows: &S,
        position: LogPosition,
        now: Timestamp,
    ) -> Result<(), StateError> {
        let result = self.read(rows, now).inspect_err(|_| self.count_again());
        let census = Arc::make_mut(&mut self.census);
        census.is_current = self.recount == Recount::Done && self.machines.is_empty() && self.keys.is_empty();
        if census.is_current {
            (census.at, census.position, census.is_whole) = (self.now, position, true);
        }
        result
    }

    fn count_again(&mut self) {
        (self.recount, self.machines, self.keys) = Default::default();
    }

    fn read<S: Rows>(&mut self, rows: &S, now: Timestamp) -> Result<(), StateError> {
        if now.0.saturating_add(CLOCK_BACK_MAX_MS) < self.now.0 {
            self.count_again();
            self.now = now;
        }
        self.now = self.now.max(now);
        self.read_rules(rows)?;
        for id in std::iter::from_fn(|| self.keys.pop_first()).take(STEP_MACHINES) {
            self.machines.extend(rows.row::<KeyRecord>(&id)?.map(|key| key.machine.row_key()));
        }
        let mut machines = BTreeMap::new();
        // With all keys known first, a machine is read only once.
        let count = if self.keys.is_empty() { STEP_MACHINES } else { 0 };
        for id in std::iter::from_fn(|| self.machines.pop_first()).take(count) {
            let machine = rows.row(&id)?;
            machines.insert(id, machine);
        }
        if self.recount != Recount::Done {
            self.recount_next(rows, &mut machines)?;
        }
        let (query, mut entries) = (MachineQuery::of_all(None, self.now), BTreeMap::new());
        for (id, machine) in machines {
            let bundle = machine.map(|machine| Bundle::read(rows, machine)).transpose()?;
            entries.insert(id, bundle.and_then(|bundle| NewEntry::of(&bundle, &query, &self.census.rules)));
        }
        self.changes += entries.len() as u64;
        Arc::make_mut(&mut self.census).replace(entries);
        // Only when all else is done, or each step would find the same machines again.
        if self.recount == Recount::Done && self.machines.is_empty() {
            let due = self.census.segments.iter().flat_map(|segment| segment.due(self.now));
            self.machines.extend(due.take(WAITING_MAX / 2));
        }
        Ok(())
    }

    fn read_rules<S: Rows>(&mut self, rows: &S) -> Result<(), StateError> {
        let compliance = lookup::compliance_policy_record(rows)?.map_or(0, |record| record.version);
        let (versions, old) = ((compliance, lookup::policy_version(rows)?), self.census.rules.clone());
        // A state that was replaced may have other rules under the same versions.
        if versions != old.versions || self.recount == Recount::Due {
            let new =
                Rules { versions, ..Rules::new(lookup::compliance_policy(rows)?, &lookup::policy(rows)?) };
            if (&new.policy, &new.groups) != (&old.policy, &old.groups) {
                self.count_again();
            }
            Arc::make_mut(&mut self.census).rules = Arc::new(new);
        }
        Ok(())
    }

    /// Adds the next machines of the state to `machines`, and `None` for those between them that only the census has.
    fn recount_next<S: Rows>(
        &mut self,
        rows: &S,
        machines: &mut BTreeMap<Vec<u8>, Option<MachineRecord>>,
    ) -> Result<(), StateError> {
        let after = if let Recount::Running(last) = &self.recount { Some(&last[..]) } else { None };
        let next: Vec<MachineRecord> = rows.rows(&[], after, STEP_MACHINES)?;
        let last = next.get(STEP_MACHINES - 1).map(|last| last.id.row_key());
        let range = (
            after.map_or(Bound::Unbounded, Bound::Excluded),
            last.as_deref().map_or(Bound::Unbounded, Bound::Included),
        );
        machines.extend(self.census.ids(range).into_iter().map(|id| (id, None)));
        machines.extend(next.into_iter().map(|machine| (machine.id.row_key(), Some(machine))));
        self.recount = last.map_or(Recount::Done, Recount::Running);
        Ok(())
    }
}
