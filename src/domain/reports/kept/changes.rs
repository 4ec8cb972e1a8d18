//! The changed rows that a census depends on.

use roaring::RoaringBitmap;
use strongroom_rows::Tables;

use crate::state::numbers::number_of;
use crate::state::{StateError, Table};

/// The numbers of the machines that have changed. The default means that all have, as in a state that was just replaced.
#[derive(Debug, Default)]
pub struct ChangedRows(pub(super) Option<RoaringBitmap>);

impl ChangedRows {
    /// The tables that a census depends on.
    pub const TABLES: [Table; 6] = [
        Table::Computer,
        Table::KeyApart,
        Table::FormerFact,
        Table::ComplianceChange,
        Table::LastContact,
        Table::Exemption,
    ];

    /// The changes among the rows with these tables and keys, as they are stored. `after` is the state right after them.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn of<'a>(
        rows: impl IntoIterator<Item = (u8, &'a [u8])>,
        after: &dyn Tables,
    ) -> Result<Self, StateError> {
        let mut numbers = RoaringBitmap::new();
        for (table, key) in rows {
            let number = match Self::TABLES.iter().find(|own| **own as u8 == table) {
                Some(table) if table.is_numbered() => key.first_chunk().copied(),
                Some(_) => number_of(after, key)?,
                None => continue,
            };
            numbers.extend(number.map(u32::from_be_bytes));
        }
        Ok(Self(Some(numbers)))
    }
}
