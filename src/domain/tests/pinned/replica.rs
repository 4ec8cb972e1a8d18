//! A state that knows which rows each command has changed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use strongroom_values::digest::Canonical;
use strongroom_values::ids::LogPosition;

use super::encode;
use crate::command::{Command, Reply};
use crate::state::memory::Memory;
use crate::state::{Encode, Rows, State, StateError, Table};

#[derive(Default)]
pub struct ByteReplica {
    state: Memory,
    /// The earlier values of the rows that the current command has written.
    before: BTreeMap<(Table, Vec<u8>), Option<Bytes>>,
    /// The tables that have had an added row.
    pub added_tables: BTreeSet<u8>,
}

impl ByteReplica {
    /// Returns the answer, and a digest of it and of the changed rows. The order of the writes does not count.
    pub fn apply(&mut self, position: LogPosition, command: &Command) -> (Reply, [u8; 4]) {
        let answer = command.apply(self, position).unwrap();
        let mut digest = Canonical::new("effect").bytes(&encode(&answer));
        for ((table, key), before) in std::mem::take(&mut self.before) {
            let after = self.state.value(table, &key).unwrap();
            if after != before {
                digest = digest.bytes(&[&[table as u8], &key[..]].concat());
                // The recordings are of values without their version byte.
                digest = digest.list(after.as_slice(), |digest, value| digest.bytes(&value[1..]));
            }
        }
        (answer.reply, *digest.sha256().first_chunk().unwrap())
    }

    fn note_change(&mut self, table: Table, key: &[u8]) {
        self.before.entry((table, key.to_vec())).or_insert(self.state.value(table, key).unwrap());
    }
}

impl Rows for ByteReplica {
    fn value(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        self.state.value(table, key)
    }

    fn values(
        &self,
        table: Table,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Bytes>, StateError> {
        self.state.values(table, prefix, after, limit)
    }

    fn scope(&self) -> Option<&dyn crate::state::Visibility> {
        None
    }
}

impl State for ByteReplica {
    fn write(&mut self, table: Table, key: &[u8], row: &dyn Encode) {
        self.added_tables.extend(key.first().filter(|_| table == Table::Review));
        self.note_change(table, key);
        self.state.write(table, key, row);
    }

    fn remove(&mut self, table: Table, key: &[u8]) {
        self.note_change(table, key);
        self.state.remove(table, key);
    }
}
