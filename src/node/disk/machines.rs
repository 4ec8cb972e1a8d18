//! All rows about each machine, from one scan of the database. The scan writes them to temporary files, which
//! are then joined machine by machine.
//!
//! All of these tables are in the order of machine ids, and are read side by side. Of each machine's changes, only the one in force at the requested
//! time is taken, and the next one.

use std::iter::Peekable;

use bytes::Bytes;
use serde::de::DeserializeOwned;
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
use strongroom_domain::state::{StateError, Table};
use strongroom_store::StoreError;
use strongroom_store::export::RowSink;
use strongroom_store::format::record;
use strongroom_store::spool::{Spool, SpoolReader, SpoolRecord, SpoolWriter};
use strongroom_values::ids::Timestamp;

/// The tables for a [`MachineSink`] that reports on a time in the past.
pub const TABLES_WITH_CHANGES: &[Table] = &[
    Table::Policy,
    Table::CompliancePolicy,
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
    machines: SpoolWriter,
    former_facts: SpoolWriter,
    contacts: SpoolWriter,
    exemptions: SpoolWriter,
    changes: ChangeFilter,
    keys: SpoolWriter,
}

impl RowSink for MachineSink {
    fn take(&mut self, number: u8, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        let unexpected =
            || unreadable(format!("internal error: the report read the unexpected table {number}"));
        let table =
            *TABLES_WITH_CHANGES.iter().find(|table| **table as u8 == number).ok_or_else(unexpected)?;
        match table {
            Table::CompliancePolicy => self.policy = Some(decoded(table, value)?),
            Table::Policy => self.reveals = Some(decoded(table, value)?),
            Table::FormerPolicy => self.former_policies.push(decoded(table, value)?),
            Table::RevokedKeys => self.revoked_keys = decoded(table, value)?,
            Table::FormerFact => self.former_facts.write(key, value)?,
            Table::Computer => {
                let mut computer: Computer = decoded(table, value)?;
                computer.keys.iter_mut().for_each(remove_secret);
                self.machines.write(key, &record::encode(&computer))?;
            }
            Table::LastContact => self.contacts.write(key, value)?,
            Table::Exemption => self.exemptions.write(key, value)?,
            Table::ComplianceChange => self.changes.take(key, value)?,
            Table::KeyApart => {
                let mut apart: KeyApart = decoded(table, value)?;
                remove_secret(&mut apart.stored);
                self.keys.write(key, &record::encode(&apart))?;
            }
            _ => return Err(unexpected()),
        }
        Ok(())
    }
}

impl MachineSink {
    /// An empty sink. Of the changes it takes those [around](strongroom_domain::computers::reported::history::around)
    /// `as_of`.
    pub fn new(spool: Spool, as_of: Option<Timestamp>) -> Result<Self, StoreError> {
        Ok(Self {
            policy: None,
            reveals: None,
            former_policies: Vec::new(),
            revoked_keys: RevokedKeys::default(),
            machines: spool.file()?,
            former_facts: spool.file()?,
            contacts: spool.file()?,
            exemptions: spool.file()?,
            changes: ChangeFilter { as_of, most: AROUND_MAX, last: None, count: None, taken: spool.file()? },
            keys: spool.file()?,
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
    pub fn bundles(self) -> Result<Bundles, StoreError> {
        let peekable = |writer: SpoolWriter| Ok::<_, StoreError>(writer.finish()?.reader().peekable());
        Ok(Bundles {
            machines: self.machines.finish()?.reader(),
            contacts: peekable(self.contacts)?,
            exemptions: peekable(self.exemptions)?,
            former_facts: peekable(self.former_facts)?,
            changes: peekable(self.changes.finish()?)?,
            keys: peekable(self.keys)?,
        })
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
    taken: SpoolWriter,
}

impl ChangeFilter {
    /// Takes the next change, in the order of machines and times.
    fn take(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        let Some((machine, at)) = ComplianceChange::parts(key) else {
            return Err(unreadable("a record of the compliance history is damaged".to_owned()));
        };
        let Some(as_of) = self.as_of else { return Ok(()) };
        let is_by_then = at <= as_of;
        let is_of_another =
            |key: &[u8]| ComplianceChange::parts(key).is_none_or(|(other, _)| other != machine);
        if let Some((key, value)) = self.last.take_if(|(last, _)| !is_by_then || is_of_another(last)) {
            self.write(&key, &value)?;
        }
        if is_by_then {
            self.last = Some((key.to_vec(), value.to_vec()));
        } else if self.taken_of(machine) < self.most {
            self.write(key, value)?;
        }
        Ok(())
    }

    fn taken_of(&self, machine: &[u8]) -> usize {
        self.count.as_ref().filter(|(of, _)| of == machine).map_or(0, |(_, count)| *count)
    }

    fn write(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        if let Some((machine, _)) = ComplianceChange::parts(key) {
            self.count = Some((machine.to_vec(), self.taken_of(machine) + 1));
        }
        self.taken.write(key, value)
    }

    fn finish(mut self) -> Result<SpoolWriter, StoreError> {
        if let Some((key, value)) = self.last {
            self.taken.write(&key, &value)?;
        }
        Ok(self.taken)
    }
}

/// All rows about each machine, in the order of machine ids.
pub struct Bundles {
    machines: SpoolReader,
    contacts: Peekable<SpoolReader>,
    exemptions: Peekable<SpoolReader>,
    former_facts: Peekable<SpoolReader>,
    changes: Peekable<SpoolReader>,
    keys: Peekable<SpoolReader>,
}

impl Bundles {
    fn bundle(&mut self, id: &[u8], machine: &[u8]) -> Result<Bundle, StoreError> {
        // In other tables, the keys of a machine's rows begin with this.
        let prefix = [id, &[0]].concat();
        let is_of_machine = |key: &[u8]| key.starts_with(&prefix);
        let contact = one(&mut self.contacts, Table::LastContact, id)?;
        let exemption = one(&mut self.exemptions, Table::Exemption, id)?;
        let mut keys = Vec::new();
        while let Some(value) = taken(&mut self.keys, &prefix, is_of_machine)? {
            keys.push(decoded::<KeyApart>(Table::KeyApart, &value)?.stored);
        }
        let mut changes = Vec::new();
        while let Some(value) = taken(&mut self.changes, &prefix, is_of_machine)? {
            changes.push(decoded(Table::ComplianceChange, &value)?);
        }
        let mut past = MachinePast::default();
        while let Some(value) = taken(&mut self.former_facts, &prefix, is_of_machine)? {
            past.0.push(decoded(Table::FormerFact, &value)?);
        }
        let machine = decoded(Table::Computer, machine)?;
        Ok(Bundle { machine, contact, exemption, keys, changes, past }.completed())
    }
}

impl Iterator for Bundles {
    type Item = Result<Bundle, StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        let machine = self.machines.next()?;
        Some(machine.and_then(|(id, machine)| self.bundle(&id, &machine)))
    }
}

/// The row under `key`, found as in [`taken`].
fn one<T: DeserializeOwned>(
    records: &mut Peekable<impl Iterator<Item = Result<SpoolRecord, StoreError>>>,
    table: Table,
    key: &[u8],
) -> Result<Option<T>, StoreError> {
    taken(records, key, |found| found == key)?.map(|value| decoded(table, &value)).transpose()
}

/// The next value from `key` on, if `is_wanted` accepts its key. Earlier records belong to no machine and are
/// skipped.
fn taken(
    records: &mut Peekable<impl Iterator<Item = Result<SpoolRecord, StoreError>>>,
    key: &[u8],
    is_wanted: impl Fn(&[u8]) -> bool,
) -> Result<Option<Bytes>, StoreError> {
    while let Some(before) = records.next_if(|record| !matches!(record, Ok((found, _)) if found[..] >= *key))
    {
        before?;
    }
    let next = records.next_if(|record| record.as_ref().is_ok_and(|(found, _)| is_wanted(found)));
    Ok(next.transpose()?.map(|(_, value)| value))
}

fn decoded<T: DeserializeOwned>(table: Table, value: &[u8]) -> Result<T, StoreError> {
    record::decode(value)
        .map_err(|error| unreadable(format!("a record in the table {table:?} is damaged: {error}")))
}

/// A failure of the report, not of the database: the scrub finds those.
fn unreadable(why: String) -> StoreError {
    StoreError::State(StateError(why.into()))
}
