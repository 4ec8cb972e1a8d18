//! A [`State`] in an ordered map, for tests. Not for nodes: it is lost when the process ends.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use super::{Encode, Row, Rows, RowsExt as _, State, StateError, Table};

/// The whole state in memory, with the bytes that a node would store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Memory {
    /// No table is empty.
    tables: BTreeMap<Table, BTreeMap<Vec<u8>, Stored>>,
}

#[derive(Debug, Clone)]
struct Stored {
    value: Bytes,
    #[cfg(test)]
    json_reader: fn(&[u8]) -> serde_json::Value,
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
        let Some(rows) = self.tables.get(&table) else { return Ok(Vec::new()) };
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
        let mut value = Vec::new();
        row.encode_into(&mut value);
        let stored = Stored {
            value: value.into(),
            #[cfg(test)]
            json_reader: row.json_reader(),
        };
        self.tables.entry(table).or_default().insert(key.to_vec(), stored);
    }

    fn remove(&mut self, table: Table, key: &[u8]) {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::computers::UserMachine;
    use crate::state::{StateExt as _, Table};

    fn row(user: &str, machine: &str) -> UserMachine {
        UserMachine { user: user.parse().unwrap(), machine: machine.parse().unwrap() }
    }

    #[test]
    fn rows_come_by_prefix_in_order_and_in_pages() {
        let mut state = Memory::new();
        for (user, machine) in
            [(r"A\user1", "PC-3"), (r"A\user", "PC-2"), (r"A\user1", "PC-1"), (r"B\user1", "PC-4")]
        {
            state.put(&row(user, machine));
        }
        let prefix = UserMachine::prefix(&r"a\USER1".parse().unwrap());
        let machines = |after: Option<&[u8]>, limit| {
            let rows: Vec<UserMachine> = state.rows(&prefix, after, limit).unwrap();
            rows.iter().map(|row| row.machine.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(machines(None, 9), ["PC-1", "PC-3"]);
        assert_eq!(machines(None, 1), ["PC-1"]);
        assert_eq!(machines(Some(&row(r"A\user1", "PC-1").key()), 9), ["PC-3"]);

        state.delete::<UserMachine>(&row(r"a\user1", "PC-1").key());
        assert_eq!(state.count(Table::UserMachine), 3);
        assert_eq!(state.row::<UserMachine>(&row(r"A\user1", "PC-1").key()).unwrap(), None);
    }
}
