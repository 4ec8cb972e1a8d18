//! A state as a node stores it, with its computers under numbers.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use strongroom_rows::terms::{self, INDEX};
use strongroom_rows::{KeyedTables, Tables, TablesMut};

use crate::reports::kept::ChangedRows;
use crate::state::memory::Memory;
use crate::state::{Encode, Rows as _, State as _, StateError, Table};

/// Only the names of computers are indexed.
#[derive(Clone, Default)]
pub struct Numbered {
    rows: BTreeMap<(u8, Vec<u8>), Bytes>,
    changed: Vec<(u8, Vec<u8>)>,
    copied: Memory,
}

struct Encoded(Bytes);

impl Encode for Encoded {
    fn encode_into(&self, bytes: &mut Vec<u8>) {
        bytes.extend(&self.0);
    }

    #[cfg(test)]
    fn json_reader(&self) -> fn(&[u8]) -> serde_json::Value {
        |bytes| bytes.into()
    }
}

impl Numbered {
    /// Takes on the rows of `state`, and returns what has changed.
    pub fn copy(&mut self, state: &Memory) -> ChangedRows {
        for (table, key) in state.differences(&std::mem::replace(&mut self.copied, state.clone())) {
            match state.value(table, key).unwrap() {
                Some(value) => self.write(table, key, &Encoded(value)),
                None => self.remove(table, key),
            }
        }
        let changed = std::mem::take(&mut self.changed);
        ChangedRows::of(changed.iter().map(|(table, key)| (*table, &key[..])), self).unwrap()
    }

    fn change(&mut self, table: u8, key: &[u8], value: Option<Bytes>) {
        let before = self.rows.remove(&(table, key.to_vec()));
        if table == Table::Numbered as u8 {
            for (term, is_gained) in terms::changed(before.as_deref(), value.as_deref()) {
                let entry = [term, key].concat();
                self.change(INDEX, &entry, is_gained.then(|| entry.clone().into()));
            }
        }
        self.changed.push((table, key.to_vec()));
        self.rows.extend(value.map(|value| ((table, key.to_vec()), value)));
    }

    fn from(&self, table: u8, first: &[u8]) -> impl Iterator<Item = (&[u8], &Bytes)> {
        self.rows
            .range((table, first.to_vec())..(table + 1, Vec::new()))
            .map(|((_, key), value)| (&key[..], value))
    }
}

impl Tables for Numbered {
    fn get(&self, table: u8, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        Ok(self.rows.get(&(table, key.to_vec())).cloned())
    }

    fn range(
        &self,
        table: u8,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Bytes>, StateError> {
        let rows = self.from(table, prefix).take_while(|(key, _)| key.starts_with(prefix));
        Ok(rows.filter(|(key, _)| Some(*key) > after).take(limit).map(|(_, value)| value.clone()).collect())
    }
}

impl KeyedTables for Numbered {
    fn between(
        &self,
        table: u8,
        keys: Range<&[u8]>,
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, StateError> {
        let rows = self.from(table, keys.start).take_while(|(key, _)| *key < keys.end);
        Ok(rows.take(limit).map(|(key, value)| (key.to_vec().into(), value.clone())).collect())
    }
}

impl TablesMut for Numbered {
    fn set(&mut self, table: u8, key: &[u8], encode: &dyn Fn(&mut Vec<u8>)) {
        let mut value = Vec::new();
        encode(&mut value);
        self.change(table, key, Some(value.into()));
    }

    fn unset(&mut self, table: u8, key: &[u8]) {
        self.change(table, key, None);
    }

    fn fail(&mut self, error: StateError) {
        panic!("{error}");
    }
}
