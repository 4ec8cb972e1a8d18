//! Rows that do not hold their own keys, such as counters under the name of what they count.

use std::ops::Deref;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use strongroom_values::ids::MachineId;

use super::{Row, Rows, RowsExt as _, State, StateError, StateExt as _, Table};

/// A type of row whose key the caller gives. Reading fails with a [`StateError`] if the storage fails.
pub trait KeyedRow: Serialize + DeserializeOwned + Clone + Send + Sync + 'static {
    /// Its table.
    const TABLE: Table;

    /// As [`Row::machine`].
    fn machine(&self) -> Option<&MachineId> {
        None
    }

    /// As [`RowsExt::row`](super::RowsExt::row).
    fn read(rows: &dyn Rows, key: &[u8]) -> Result<Option<Self>, StateError> {
        Ok(rows.row(key)?.map(|keyed: Keyed<Self>| keyed.row))
    }

    /// As [`RowsExt::shared`](super::RowsExt::shared).
    fn shared(rows: &dyn Rows, key: &[u8]) -> Result<Option<Arc<Keyed<Self>>>, StateError> {
        rows.shared(key)
    }

    /// As [`RowsExt::rows`](super::RowsExt::rows).
    fn list(
        rows: &dyn Rows,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Self>, StateError> {
        Ok(rows.rows::<Keyed<Self>>(prefix, after, limit)?.into_iter().map(|keyed| keyed.row).collect())
    }

    /// As [`StateExt::put`](super::StateExt::put).
    fn put(self, state: &mut dyn State, key: &[u8]) {
        state.put(&Keyed { key: key.to_vec(), row: self });
    }

    /// As [`StateExt::delete`](super::StateExt::delete).
    fn delete(state: &mut dyn State, key: &[u8]) {
        state.delete::<Keyed<Self>>(key);
    }
}

/// A [`KeyedRow`] as it is stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keyed<R> {
    /// Its key.
    #[serde(with = "serde_bytes")]
    pub key: Vec<u8>,
    /// The row.
    pub row: R,
}

impl<R> Deref for Keyed<R> {
    type Target = R;

    fn deref(&self) -> &R {
        &self.row
    }
}

impl<R: KeyedRow> Row for Keyed<R> {
    const TABLE: Table = R::TABLE;

    fn key(&self) -> Vec<u8> {
        self.key.clone()
    }

    fn machine(&self) -> Option<&MachineId> {
        self.row.machine()
    }
}
