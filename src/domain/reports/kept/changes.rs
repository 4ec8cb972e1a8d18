//! The changed rows that a census depends on.

use std::collections::BTreeSet;

use strongroom_rows::Tables;
use strongroom_rows::terms::{INDEX, Number};

use crate::state::numbers::{name_in_entry, name_of};
use crate::state::{StateError, Table};

/// The tables that it depends on. Their row keys are a machine's id, or begin with it and a zero byte.
const TABLES: [Table; 6] = [
    Table::Computer,
    Table::KeyApart,
    Table::FormerFact,
    Table::ComplianceChange,
    Table::LastContact,
    Table::Exemption,
];

/// The rows that have changed. The default means that all have, as in a state that was just opened or replaced.
#[derive(Debug, Default)]
pub struct ChangedRows {
    pub(super) is_listed: bool,
    /// Each id ends in a zero byte.
    machines: Vec<u8>,
}

impl ChangedRows {
    /// The changes among the rows with these tables and keys, as the rules know them.
    pub fn of<'a>(rows: impl IntoIterator<Item = (Table, &'a [u8])>) -> Self {
        let mut changed = Self { is_listed: true, machines: Vec::new() };
        rows.into_iter().filter(|(table, _)| TABLES.contains(table)).for_each(|(_, key)| changed.add(key));
        changed
    }

    /// The changes among the rows with these tables and keys, as they are stored, and among the entries that the index has lost.
    /// `after` is the state right after them.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn of_stored<'a>(
        rows: impl IntoIterator<Item = (u8, &'a [u8])>,
        after: &dyn Tables,
    ) -> Result<Self, StateError> {
        let (mut changed, mut numbers) = (Self::of([]), BTreeSet::<Number>::new());
        for (number, key) in rows {
            match TABLES.iter().find(|table| **table as u8 == number) {
                Some(table) if table.is_numbered() => numbers.extend(key.first_chunk()),
                Some(_) => changed.add(key),
                // The number of a deleted computer has no name any more.
                None if number == INDEX => name_in_entry(key).into_iter().for_each(|name| changed.add(name)),
                None => {}
            }
        }
        for number in numbers {
            name_of(after, &number)?.into_iter().for_each(|name| changed.add(&name));
        }
        Ok(changed)
    }

    /// The row keys of machines. Many come several times.
    pub(super) fn machines(&self) -> impl Iterator<Item = &[u8]> {
        self.machines.split(|byte| *byte == 0).filter(|id| !id.is_empty())
    }

    fn add(&mut self, key: &[u8]) {
        self.machines.extend_from_slice(&key[..memchr::memchr(0, key).unwrap_or(key.len())]);
        self.machines.push(0);
    }
}
