//! Added fields of released rows, and the rows of new tables.
//!
//! The added fields of a row are a row of their own, under the same key. So code that rewrites the released row cannot
//! lose them, and tools that read it need not know them.

use std::ops::Deref;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use strongroom_values::ids::MachineId;

use super::by_name::ByName;
use crate::state::{Row, Rows, RowsExt as _, State, StateError, StateExt as _, Table};

/// The lowest number of a table that [`Table`] does not have.
pub const NEW_TABLES_FROM: u8 = 128;
/// The released tables whose rows have added fields.
const GROWN_TABLES: [u8; 8] = [
    Table::Access as u8,
    Table::Approval as u8,
    Table::Audit as u8,
    Table::Device as u8,
    Table::FeatureLevel as u8,
    Table::Key as u8,
    Table::Person as u8,
    Table::Request as u8,
];

/// [`Table`] cannot gain a variant, so the table of this row also stores all added rows, each under the number of its own
/// table and its key. This row is the only released one there, and has the empty key.
type HostRow = crate::state::features::ReviewRecord;

/// The added fields of a released row, or a row of a new table.
///
/// Reading fails with a [`StateError`] if the storage fails, or if a later release wrote the row.
pub trait AddedRow: Serialize + DeserializeOwned + Clone + Send + Sync + 'static {
    /// The number of the released table, or a new one from [`NEW_TABLES_FROM`] on. Only one type has each number.
    const TABLE: u8;

    /// As [`Row::machine`].
    fn machine(&self) -> Option<&MachineId> {
        None
    }

    /// The key of the row, if this number of a table and this stored key are those of such a row.
    fn key_in(table: u8, stored: &[u8]) -> Option<&[u8]> {
        stored.strip_prefix(&[Self::TABLE]).filter(|_| table == <HostRow as Row>::TABLE as u8)
    }

    /// As [`RowsExt::row`](crate::state::RowsExt::row).
    fn read(rows: &dyn Rows, key: &[u8]) -> Result<Option<Self>, StateError> {
        Ok(rows.row(&hosted_key(Self::TABLE, key))?.map(|hosted: Hosted<Self>| hosted.row.0))
    }

    /// As [`RowsExt::shared`](crate::state::RowsExt::shared).
    fn shared(rows: &dyn Rows, key: &[u8]) -> Result<Option<Arc<Hosted<Self>>>, StateError> {
        rows.shared(&hosted_key(Self::TABLE, key))
    }

    /// As [`RowsExt::rows`](crate::state::RowsExt::rows).
    fn list(
        rows: &dyn Rows,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Self>, StateError> {
        Ok(Self::list_with_keys(rows, prefix, after, limit)?.into_iter().map(|(_, row)| row).collect())
    }

    /// As [`AddedRow::list`], for rows that do not hold their keys.
    fn list_with_keys(
        rows: &dyn Rows,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, Self)>, StateError> {
        let after = after.map(|after| hosted_key(Self::TABLE, after));
        let page: Vec<Hosted<Self>> = rows.rows(&hosted_key(Self::TABLE, prefix), after.as_deref(), limit)?;
        Ok(page.into_iter().map(|hosted| (hosted.key, hosted.row.0)).collect())
    }

    /// As [`StateExt::put`](crate::state::StateExt::put).
    fn put(self, state: &mut dyn State, key: &[u8]) {
        debug_assert!(
            Self::TABLE >= NEW_TABLES_FROM || GROWN_TABLES.contains(&Self::TABLE),
            "add table {} to GROWN_TABLES, or these fields outlive their row",
            Self::TABLE
        );
        state.put(&Hosted::new(key, self));
    }

    /// As [`StateExt::delete`](crate::state::StateExt::delete). Added fields are also deleted with their released row.
    fn delete(state: &mut dyn State, key: &[u8]) {
        state.delete::<Hosted<Self>>(&hosted_key(Self::TABLE, key));
    }
}

/// An added row as it is stored.
#[derive(Clone, Serialize, Deserialize)]
#[serde(bound = "A: AddedRow")]
pub struct Hosted<A> {
    #[serde(with = "serde_bytes")]
    key: Vec<u8>,
    row: ByName<A>,
}

impl<A> Hosted<A> {
    /// `row` under `key`.
    pub fn new(key: &[u8], row: A) -> Self {
        Self { key: key.to_vec(), row: ByName(row) }
    }

    /// The row.
    pub fn into_row(self) -> A {
        self.row.0
    }
}

impl<A> Deref for Hosted<A> {
    type Target = A;

    fn deref(&self) -> &A {
        &self.row.0
    }
}

impl<A: AddedRow> Row for Hosted<A> {
    const TABLE: Table = <HostRow as Row>::TABLE;

    fn key(&self) -> Vec<u8> {
        hosted_key(A::TABLE, &self.key).into_vec()
    }

    fn machine(&self) -> Option<&MachineId> {
        self.row.0.machine()
    }
}

fn hosted_key(table: u8, key: &[u8]) -> SmallVec<u8, 64> {
    let mut whole = SmallVec::from([table]);
    whole.extend_from_slice_copy(key);
    whole
}

/// Where the added fields of a row are stored, if rows of that table have any.
pub(in crate::state) fn added_fields_of(table: Table, key: &[u8]) -> Option<(Table, SmallVec<u8, 64>)> {
    GROWN_TABLES.contains(&(table as u8)).then(|| (<HostRow as Row>::TABLE, hosted_key(table as u8, key)))
}
