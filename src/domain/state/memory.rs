//! A [`State`] in an ordered map, for tests. Not for nodes: it is lost when the process ends.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use strongroom_rows::terms;
use strongroom_values::ids::MachineId;

use super::terms::{Hit, TermKind};
use super::{Encode, Row, Rows, RowsExt as _, State, StateError, Table};

/// The whole state in memory, with the values that a node would store. Computers have no [numbers](super::numbers) here.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Memory {
    /// No table is empty.
    tables: BTreeMap<Table, BTreeMap<Vec<u8>, Stored>>,
    /// The rows of [`Table::Hit`].
    hits: BTreeMap<Vec<u8>, Stored>,
}

#[derive(Debug, Clone)]
struct Stored {
    value: Bytes,
    #[cfg(test)]
    json_reader: fn(&[u8]) -> serde_json::Value,
}

impl Stored {
    fn of(row: &dyn Encode) -> Self {
        let mut value = Vec::new();
        row.encode_into(&mut value);
        Self {
            value: value.into(),
            #[cfg(test)]
            json_reader: row.json_reader(),
        }
    }
}

impl PartialEq for Stored {
    fn eq(&self, other: &Self) -> bool {
        self.value == other.value
    }
}

impl Eq for Stored {}

impl Memory {
    /// A state without rows.
    pub fn new() -> Self {
        Self::default()
    }

    /// The number of rows in `table`.
    pub fn count(&self, table: Table) -> usize {
        self.tables.get(&table).map_or(0, BTreeMap::len)
    }

    /// The number of terms of a kind.
    pub fn count_terms(&self, kind: TermKind) -> usize {
        self.hits.keys().filter(|term| term[0] == kind as u8).count()
    }

    /// The number of rows in each table that has any.
    pub fn counts(&self) -> BTreeMap<Table, usize> {
        self.tables.iter().map(|(table, rows)| (*table, rows.len())).collect()
    }

    /// Every row of one type, in the order of keys.
    ///
    /// # Errors
    /// [`StateError`] if a row does not decode.
    pub fn all<R: Row>(&self) -> Result<Vec<R>, StateError> {
        self.rows(&[], None, usize::MAX)
    }

    /// The table, key and value of every row, in that order.
    pub fn encoded(&self) -> impl Iterator<Item = (Table, &[u8], &Bytes)> {
        let tables = self.tables.iter();
        tables.flat_map(|(table, rows)| rows.iter().map(|(key, row)| (*table, key.as_slice(), &row.value)))
    }

    fn get(&self, table: Table, key: &[u8]) -> Option<&Bytes> {
        Some(&self.tables.get(&table)?.get(key)?.value)
    }

    /// Updates the hits for a row that is about to get the `value`.
    fn index(&mut self, table: Table, key: &[u8], value: Option<&Stored>) {
        if !table.is_indexed() {
            return;
        }
        let (before, name) =
            (self.get(table, key).cloned(), key.split(|byte| *byte == 0).next().unwrap_or_default());
        let machine: MachineId =
            String::from_utf8_lossy(name).into_owned().try_into().unwrap_or_else(|_| MachineId::none());
        for (term, is_gained) in terms::changed(before.as_deref(), value.map(|row| &row.value[..])) {
            let hit = Hit { term: term.to_vec(), place: name.to_vec(), machine: machine.clone() };
            match value.filter(|_| is_gained) {
                Some(_) => drop(self.hits.insert(hit.key(), Stored::of(&hit))),
                None => drop(self.hits.remove(&hit.key())),
            }
        }
    }

    /// The table and the key of each row that is not the same in `other`. Some come twice.
    pub fn differences<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (Table, &'a [u8])> {
        let only_in = |one: &'a Self, other: &'a Self| {
            one.encoded().filter(|(table, key, value)| other.get(*table, key) != Some(value))
        };
        only_in(self, other).chain(only_in(other, self)).map(|(table, key, _)| (table, key))
    }

    /// Every row as a line of text, in the order of tables and keys. Equal states give the same text.
    #[cfg(test)]
    pub(crate) fn dump(&self) -> String {
        let mut text = String::new();
        for (table, rows) in &self.tables {
            for (key, row) in rows {
                let row = readable((row.json_reader)(&row.value));
                text += &format!("{table:?}({}) {row}\n", readable_key(key));
            }
        }
        text
    }
}

impl Rows for Memory {
    fn value(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        let value = self.get(table, key).cloned();
        ROWS_READ.set(ROWS_READ.get() + u64::from(value.is_some()));
        Ok(value)
    }

    fn values(
        &self,
        table: Table,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Bytes>, StateError> {
        let rows = if table == Table::Hit { Some(&self.hits) } else { self.tables.get(&table) };
        let Some(rows) = rows else { return Ok(Vec::new()) };
        let from = match after {
            Some(after) if after >= prefix => Bound::Excluded(after),
            _ => Bound::Included(prefix),
        };
        let found =
            rows.range::<[u8], _>((from, Bound::Unbounded)).take_while(|(key, _)| key.starts_with(prefix));
        let values = Vec::from_iter(found.take(limit).map(|(_, row)| row.value.clone()));
        ROWS_READ.set(ROWS_READ.get() + values.len() as u64);
        Ok(values)
    }

    fn scope(&self) -> Option<&dyn super::Visibility> {
        None
    }
}

impl State for Memory {
    fn write(&mut self, table: Table, key: &[u8], row: &dyn Encode) {
        let stored = Stored::of(row);
        self.index(table, key, Some(&stored));
        self.tables.entry(table).or_default().insert(key.to_vec(), stored);
    }

    fn remove(&mut self, table: Table, key: &[u8]) {
        self.index(table, key, None);
        if let Some(rows) = self.tables.get_mut(&table)
            && rows.remove(key).is_some()
            && rows.is_empty()
        {
            self.tables.remove(&table);
        }
    }
}

thread_local!(static ROWS_READ: std::cell::Cell<u64> = const { std::cell::Cell::new(0) });

/// How many rows `work` reads.
pub fn rows_read(work: impl FnOnce()) -> u64 {
    let before = ROWS_READ.get();
    work();
    ROWS_READ.get() - before
}

/// Names as text, everything else as hexadecimal.
#[cfg(test)]
fn readable_key(key: &[u8]) -> String {
    let readable = |part: &[u8]| match std::str::from_utf8(part) {
        Ok(text) if text.chars().all(|c| !c.is_control()) => text.to_owned(),
        _ => data_encoding::HEXLOWER.encode(part),
    };
    match key.iter().position(|byte| *byte == 0) {
        Some(end) if end > 0 => format!("{} {}", readable(&key[..end]), readable(&key[end + 1..])),
        Some(_) => data_encoding::HEXLOWER.encode(key),
        None => readable(key),
    }
}

/// Byte strings as hexadecimal. JSON has them only as lists of numbers.
#[cfg(test)]
fn readable(value: serde_json::Value) -> serde_json::Value {
    use serde_json::Value;

    match value {
        Value::Array(values) => {
            let byte = |value: &Value| value.as_u64().and_then(|number| u8::try_from(number).ok());
            match values.iter().map(byte).collect::<Option<Vec<u8>>>() {
                Some(bytes) if !bytes.is_empty() => Value::String(data_encoding::HEXLOWER.encode(&bytes)),
                _ => Value::Array(values.into_iter().map(readable).collect()),
            }
        }
        Value::Object(fields) => {
            Value::Object(fields.into_iter().map(|(name, value)| (name, readable(value))).collect())
        }
        other => other,
    }
}
