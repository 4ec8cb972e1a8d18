//! The changed rows that a census depends on.

use crate::state::Table;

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
    /// The changes among the rows with these tables and keys.
    pub fn of<'a>(rows: impl IntoIterator<Item = (u8, &'a [u8])>) -> Self {
        let mut machines = Vec::new();
        for (_, key) in
            rows.into_iter().filter(|(table, _)| TABLES.iter().any(|known| *known as u8 == *table))
        {
            machines.extend_from_slice(&key[..memchr::memchr(0, key).unwrap_or(key.len())]);
            machines.push(0);
        }
        Self { is_listed: true, machines }
    }

    /// The row keys of machines. Many come several times.
    pub(super) fn machines(&self) -> impl Iterator<Item = &[u8]> {
        self.machines.split(|byte| *byte == 0).filter(|id| !id.is_empty())
    }
}
