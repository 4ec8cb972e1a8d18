//! A state with the bytes that a node stores. Replicas compare those, and `Memory` has JSON instead.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_values::digest::Canonical;
use strongroom_values::ids::LogPosition;

use super::{decode, encode};
use crate::command::{Command, Reply};
use crate::state::features::ReviewRecord;
use crate::state::{Row, Rows, State, StateError};

#[derive(Default)]
pub struct ByteReplica {
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The earlier values of the rows that the current command has written.
    before: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// The tables that have had an added row.
    pub added_tables: BTreeSet<u8>,
}

impl ByteReplica {
    /// Returns the answer, and a digest of it and of the changed rows. The order of the writes does not count.
    pub fn apply(&mut self, position: LogPosition, command: &Command) -> (Reply, [u8; 4]) {
        let answer = command.apply(self, position).unwrap();
        let mut digest = Canonical::new("effect").bytes(&encode(&answer));
        for (key, before) in std::mem::take(&mut self.before) {
            let after = self.rows.get(&key);
            if after != before.as_ref() {
                digest = digest.bytes(&key).list(after.as_slice(), |digest, value| digest.bytes(value));
            }
        }
        (answer.reply, *digest.sha256().first_chunk().unwrap())
    }
}

impl Rows for ByteReplica {
    fn row<R: Row>(&self, key: &[u8]) -> Result<Option<R>, StateError> {
        Ok(self.rows.get(&whole::<R>(key)).map(|value| decode(value)))
    }

    fn rows<R: Row>(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<Vec<R>, StateError> {
        let prefix = whole::<R>(prefix);
        let rows = self.rows.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix));
        let later = rows.filter(|(key, _)| Some(&key[1..]) > after);
        Ok(later.take(limit).map(|(_, value)| decode(value)).collect())
    }
}

impl State for ByteReplica {
    fn put<R: Row>(&mut self, row: &R) {
        let key = whole::<R>(&row.key());
        self.added_tables.extend(key.get(1).filter(|_| R::TABLE == ReviewRecord::TABLE));
        self.before.entry(key.clone()).or_insert(self.rows.insert(key, encode(row)));
    }

    fn delete<R: Row>(&mut self, key: &[u8]) {
        let key = whole::<R>(key);
        self.before.entry(key.clone()).or_insert(self.rows.remove(&key));
    }
}

fn whole<R: Row>(key: &[u8]) -> Vec<u8> {
    [&[R::TABLE as u8], key].concat()
}
