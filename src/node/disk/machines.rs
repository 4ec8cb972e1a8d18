//! All rows about each machine, from one scan of the database. The scan finds them table by table, and by the numbers of their
//! machines. They are sorted in temporary files, so that they come machine by machine in the order of ids.
//!
//! Of each machine's changes, only the one in force at the requested time is taken, and the next one.

use serde::de::DeserializeOwned;
use std::iter::Peekable;
use strongroom_domain::compliance::CompliancePolicyRecord;
use strongroom_domain::compliance::rules::{FormerPolicy, ReportRules, StoredPolicy};
use strongroom_domain::computers::Computer;
use strongroom_domain::computers::keys::stored::KeyApart;
use strongroom_domain::computers::past::MachinePast;
use strongroom_domain::computers::reported::ComplianceChange;
use strongroom_domain::computers::reported::history::AROUND_MAX;
use strongroom_domain::enrolment::RevokedKeys;
use strongroom_domain::policy::PolicyRecord;
use strongroom_domain::policy::document::Policy;
use strongroom_domain::reports::{Bundle, remove_secret};
use strongroom_domain::state::numbers::name_in_row;
use strongroom_domain::state::{StateError, Table};
use strongroom_rows::terms::Number;
use strongroom_store::StoreError;
use strongroom_store::export::RowSink;
use strongroom_store::format::record;
use strongroom_store::spool::Spool;
use strongroom_store::spool::sort::{Sorted, Sorter};
use strongroom_values::ids::Timestamp;

/// The tables for a [`MachineSink`] that reports on a time in the past.
pub const TABLES_WITH_CHANGES: &[Table] = &[
    Table::Policy,
    Table::CompliancePolicy,
    Table::Numbered,
    Table::Computer,
    Table::KeyApart,
    Table::LastContact,
    Table::Exemption,
    Table::RevokedKeys,
    Table::FormerPolicy,
    Table::FormerFact,
    Table::ComplianceChange,
];
/// The tables for a report on the present: all but the three with the past, which come last.
pub const TABLES: &[Table] = TABLES_WITH_CHANGES.split_at(TABLES_WITH_CHANGES.len() - 3).0;

/// Collects the rows that reports need, without sealed secrets.
pub struct MachineSink {
    policy: Option<CompliancePolicyRecord>,
    /// The policy of reveals, which has the members of groups.
    reveals: Option<PolicyRecord>,
    former_policies: Vec<FormerPolicy>,
    revoked_keys: RevokedKeys,
    names: Names,
    changes: ChangeFilter,
    /// Under the id of their machine, a zero byte, their table, and the rest of their keys.
    rows: Sorter,
}

/// The id of each number, in the order of numbers.
#[derive(Default)]
struct Names {
    ids: Vec<u8>,
    /// Each number, and where its id ends.
    ends: Vec<(Number, u32)>,
}

impl Names {
    fn add(&mut self, number: Number, id: &[u8]) {
        self.ids.extend_from_slice(id);
        self.ends.push((number, self.ids.len() as u32));
    }

    /// The key under which the row with the stored `key` is sorted.
    fn sort_key(&self, table: Table, key: &[u8]) -> Result<Vec<u8>, StoreError> {
        let parts = key.split_first_chunk().and_then(|(number, rest)| {
            let place = self.ends.binary_search_by_key(number, |(number, _)| *number).ok()?;
            let start = self.ends[..place].last().map_or(0, |(_, end)| *end);
            Some((&self.ids[start as usize..self.ends[place].1 as usize], rest))
        });
        let (id, rest) =
            if table.is_numbered() { parts.ok_or_else(|| damaged(Table::Numbered))? } else { (key, &[][..]) };
        Ok([id, &[0, table as u8], rest].concat())
    }
}

impl RowSink for MachineSink {
    fn take(&mut self, number: u8, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        let table = *TABLES_WITH_CHANGES.iter().find(|table| **table as u8 == number).ok_or_else(|| {
            unreadable(format!("internal error: the report read the unexpected table {number}"))
        })?;
        match table {
            Table::CompliancePolicy => self.policy = Some(decoded(table, value)?),
            Table::Policy => self.reveals = Some(decoded(table, value)?),
            Table::FormerPolicy => self.former_policies.push(decoded(table, value)?),
            Table::RevokedKeys => self.revoked_keys = decoded(table, value)?,
            Table::Numbered => {
                let (number, id) = key.first_chunk().zip(name_in_row(value)).ok_or_else(|| damaged(table))?;
                self.names.add(*number, id);
            }
            Table::Computer => {
                let mut computer: Computer = decoded(table, value)?;
                computer.keys.iter_mut().for_each(remove_secret);
                self.rows.push(&self.names.sort_key(table, key)?, &record::encode(&computer))?;
            }
            Table::KeyApart => {
                let mut apart: KeyApart = decoded(table, value)?;
                remove_secret(&mut apart.stored);
                self.rows.push(&self.names.sort_key(table, key)?, &record::encode(&apart))?;
            }
            Table::ComplianceChange => {
                self.changes.take(&self.names.sort_key(table, key)?, value, &mut self.rows)?
            }
            _ => self.rows.push(&self.names.sort_key(table, key)?, value)?,
        }
        Ok(())
    }
}

impl MachineSink {
    /// An empty sink. Of the changes it takes those [around](strongroom_domain::computers::reported::history::around)
    /// `as_of`.
    pub fn new(spool: Spool, as_of: Option<Timestamp>) -> Result<Self, StoreError> {
        // A disk without room should refuse the report before the scan.
        drop(spool.file()?);
        Ok(Self {
            policy: None,
            reveals: None,
            former_policies: Vec::new(),
            revoked_keys: RevokedKeys::default(),
            names: Names::default(),
            changes: ChangeFilter { as_of, most: AROUND_MAX, last: None, count: None },
            rows: Sorter::new(spool),
        })
    }

    /// Also takes all later changes, for a report on every time since then.
    #[must_use]
    pub fn with_later_changes(mut self) -> Self {
        self.changes.most = usize::MAX;
        self
    }

    /// The rules that judge the machines.
    ///
    /// # Errors
    /// [`StateError`] if a policy does not decode.
    pub fn rules(&self) -> Result<ReportRules, StateError> {
        let reveals = self.reveals.as_ref().map(|record| Policy::stored(&record.policy)).transpose()?;
        let present = StoredPolicy::of(self.policy.as_ref(), &reveals.unwrap_or_default());
        ReportRules::new(&present, &self.former_policies, self.revoked_keys.clone())
    }

    /// The collected rows, machine by machine in the order of their ids. Blocks.
    ///
    /// # Errors
    /// [`StoreError::SpoolFull`], [`StoreError::Io`]; [`StoreError::State`] if a row does not decode.
    pub fn bundles(mut self) -> Result<Bundles, StoreError> {
        if let Some((key, value)) = self.changes.last {
            self.rows.push(&key, &value)?;
        }
        Ok(Bundles(self.rows.finish()?.peekable()))
    }
}

/// Selects the change of each machine that was in force at a time, and the next ones. A full history may have
/// a hundred times as many bytes.
struct ChangeFilter {
    as_of: Option<Timestamp>,
    /// Most changes that are taken of one machine.
    most: usize,
    /// The latest change by then of the current machine, until a later one comes.
    last: Option<(Vec<u8>, Vec<u8>)>,
    /// The last machine whose changes were taken, and their number.
    count: Option<(Vec<u8>, usize)>,
}

impl ChangeFilter {
    /// Takes the next change, machine by machine in the order of times.
    fn take(&mut self, key: &[u8], value: &[u8], taken: &mut Sorter) -> Result<(), StoreError> {
        let Some((machine, at)) = ComplianceChange::parts(key) else {
            return Err(unreadable("a record of the compliance history is damaged".to_owned()));
        };
        let Some(as_of) = self.as_of else { return Ok(()) };
        let is_by_then = at <= as_of;
        let is_of_another =
            |key: &[u8]| ComplianceChange::parts(key).is_none_or(|(other, _)| other != machine);
        if let Some((key, value)) = self.last.take_if(|(last, _)| !is_by_then || is_of_another(last)) {
            self.write(&key, &value, taken)?;
        }
        if is_by_then {
            self.last = Some((key.to_vec(), value.to_vec()));
        } else if self.taken_of(machine) < self.most {
            self.write(key, value, taken)?;
        }
        Ok(())
    }

    fn taken_of(&self, machine: &[u8]) -> usize {
        self.count.as_ref().filter(|(of, _)| of == machine).map_or(0, |(_, count)| *count)
    }

    fn write(&mut self, key: &[u8], value: &[u8], taken: &mut Sorter) -> Result<(), StoreError> {
        if let Some((machine, _)) = ComplianceChange::parts(key) {
            self.count = Some((machine.to_vec(), self.taken_of(machine) + 1));
        }
        taken.push(key, value)
    }
}

/// All rows about each machine, in the order of machine ids.
pub struct Bundles(Peekable<Sorted>);

impl Bundles {
    /// The rows of the next id; `None` if they belong to no machine.
    fn bundle(&mut self, id: &[u8]) -> Result<Option<Bundle>, StoreError> {
        let (mut machine, mut contact, mut exemption) = (None, None, None);
        let (mut keys, mut changes, mut past) = (Vec::new(), Vec::new(), MachinePast::default());
        while let Some(row) = self.0.next_if(|row| !matches!(row, Ok((key, _)) if !key.starts_with(id))) {
            let (key, value) = row?;
            match TABLES_WITH_CHANGES.iter().find(|table| **table as u8 == key[id.len()]).copied() {
                Some(table @ Table::Computer) => machine = Some(decoded(table, &value)?),
                Some(table @ Table::LastContact) => contact = Some(decoded(table, &value)?),
                Some(table @ Table::Exemption) => exemption = Some(decoded(table, &value)?),
                Some(table @ Table::KeyApart) => keys.push(decoded::<KeyApart>(table, &value)?.stored),
                Some(table @ Table::ComplianceChange) => changes.push(decoded(table, &value)?),
                _ => past.0.push(decoded(Table::FormerFact, &value)?),
            }
        }
        Ok(machine.map(|machine| Bundle { machine, contact, exemption, keys, changes, past }.completed()))
    }
}

impl Iterator for Bundles {
    type Item = Result<Bundle, StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            // With its zero byte. After an error, any beginning takes the row.
            let key = self.0.peek()?.as_ref().map_or(&[][..], |(key, _)| key);
            let id = key.split_inclusive(|byte| *byte == 0).next().unwrap_or_default().to_vec();
            if let Some(bundle) = self.bundle(&id).transpose() {
                return Some(bundle);
            }
        }
    }
}

fn decoded<T: DeserializeOwned>(table: Table, value: &[u8]) -> Result<T, StoreError> {
    let row = if table.is_indexed() { record::decode_start(value) } else { record::decode(value) };
    row.map_err(|error| unreadable(format!("a record in the table {table:?} is damaged: {error}")))
}

fn damaged(table: Table) -> StoreError {
    unreadable(format!("a record in the table {table:?} is damaged or missing"))
}

/// A failure of the report, not of the database: the scrub finds those.
fn unreadable(why: String) -> StoreError {
    StoreError::State(StateError(why.into()))
}
