//! A state whose rows are encoded as a node's store does it. Reading the JSON of [`Memory`](crate::state::memory::Memory)
//! would take most of a seed's time.

use std::collections::BTreeMap;

use crate::state::{Row, Rows, State, StateError, Table};
use crate::tests::pinned::{decode, encode};

#[derive(Clone, Default)]
pub struct Stored(BTreeMap<Table, BTreeMap<Vec<u8>, Vec<u8>>>);

impl Stored {
    pub fn all<R: Row>(&self) -> Vec<R> {
        self.rows(&[], None, usize::MAX).unwrap()
    }

    fn page(&self, table: Table, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Vec<&[u8]> {
        let rows = self.0.get(&table).into_iter().flat_map(|table| table.range(prefix.to_vec()..));
        let rows = rows.take_while(|(key, _)| key.starts_with(prefix));
        let rows = rows.filter(|(key, _)| after.is_none_or(|after| key.as_slice() > after));
        rows.take(limit).map(|(_, row)| row.as_slice()).collect()
    }
}

impl Rows for Stored {
    fn row<R: Row>(&self, key: &[u8]) -> Result<Option<R>, StateError> {
        Ok(self.0.get(&R::TABLE).and_then(|table| table.get(key)).map(|row| decode(row)))
    }

    fn rows<R: Row>(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<Vec<R>, StateError> {
        Ok(self.page(R::TABLE, prefix, after, limit).into_iter().map(decode).collect())
    }
}

impl State for Stored {
    fn put<R: Row>(&mut self, row: &R) {
        self.0.entry(R::TABLE).or_default().insert(row.key(), encode(row));
    }

    fn delete<R: Row>(&mut self, key: &[u8]) {
        self.0.entry(R::TABLE).or_default().remove(key);
    }
}
