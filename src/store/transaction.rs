//! Changes over a view. Nobody else sees them, until they are committed as a [`Decision`].

use std::cell::RefCell;

use bytes::{Bytes, BytesMut};
use hashbrown::HashMap;
use strongroom_rows::terms::{INDEX, INDEXED, Number};
use strongroom_rows::{StateError, Tables, TablesMut};

use super::StoreError;
use super::database::ShortKey;
use super::decision::{Decision, ROW_HEADER_BYTES};
use super::index;
use super::memtable::{Changes, RowChange, is_only_row};
use super::view::{PrefixRange, View, entries_of, short_key};

/// The rows that a transaction writes share buffers of this size.
const WRITTEN_BUFFER_BYTES: usize = 4 * 1024;

/// Its own changes over the state of a view.
pub struct Transaction {
    pub(super) view: View,
    pub(super) changes: Changes,
    /// The changes of the index that follow from them.
    entries: Changes,
    /// Why a change is missing, if one is.
    failure: Option<String>,
    /// See [`Transaction::changed_bytes`].
    changed_bytes: usize,
    /// The [bits](table_bit) of the tables in `changes`. Most reads are of other tables.
    changed_tables: u128,
    /// The rows of the view that were read by key.
    read: RefCell<HashMap<ShortKey, RowChange>>,
    /// The last row that was written, with its key in front.
    encoded: Vec<u8>,
    /// Space for the next keys and values of `changes`.
    written: BytesMut,
}

impl Transaction {
    /// A transaction without changes.
    pub fn over(view: View) -> Self {
        Self {
            view,
            changes: Changes::new(),
            entries: Changes::new(),
            failure: None,
            changed_bytes: 0,
            changed_tables: 0,
            read: RefCell::default(),
            encoded: Vec::new(),
            written: BytesMut::new(),
        }
    }

    /// Makes the changes of `decision`, whatever state that was made on. This is for reading what is left of a log.
    pub fn include(&mut self, decision: &Decision) {
        self.note_entries(entries_of(decision, |key| self.value_at(key)));
        decision.changes().for_each(|(key, change)| self.change(key, change));
    }

    /// The rows that it has written. Each key begins with the number of its table.
    pub fn written(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.changes.iter().filter_map(|(key, change)| Some((&key[..], change.as_deref()?)))
    }

    /// Most bytes that its changes take in a decision.
    pub fn changed_bytes(&self) -> usize {
        self.changed_bytes
    }

    /// Its changes, for the log entry directly behind its view. Rows that it has read and then written unchanged are left out.
    ///
    /// # Errors
    /// [`StateError`] if a write was left out.
    pub fn into_decision(self) -> Result<Decision, StateError> {
        self.check()?;
        let Self { view, mut changes, read, .. } = self;
        let read = read.into_inner();
        changes.retain(|key, after| match is_only_row(key) {
            true => view.rows.get(key).as_ref() != Some(after),
            false => read.get(&key[..]) != Some(after),
        });
        Ok(Decision::new(view.position.unwrap_or_default(), &changes))
    }

    /// Fails if a write was left out, because it had to read a row first and could not.
    pub fn check(&self) -> Result<(), StateError> {
        self.failure.as_deref().map_or(Ok(()), |why| Err(StateError(why.into())))
    }

    /// The value under the key of a row.
    fn value_at(&self, key: &[u8]) -> Result<RowChange, StoreError> {
        if self.changed_tables & table_bit(key[0]) != 0
            && let Some(change) = self.changes.get(key)
        {
            return Ok(change.clone());
        }
        if is_only_row(key) {
            return self.view.value_at(key);
        }
        if let Some(value) = self.read.borrow().get(key) {
            return Ok(value.clone());
        }
        let value = self.view.value_at(key)?;
        self.read.borrow_mut().insert(ShortKey::from(key), value.clone());
        Ok(value)
    }

    /// Changes one row, and the index with it.
    fn write(&mut self, key: Bytes, change: RowChange) {
        if INDEXED.contains(&key[0]) {
            self.note_entries(self.value_at(&key).map(|before| {
                let mut entries = Changes::new();
                index::derive(&mut entries, &key, before.as_deref(), change.as_deref());
                entries
            }));
        }
        self.change(key, change);
    }

    fn note_entries(&mut self, entries: Result<Changes, StoreError>) {
        match entries {
            Ok(entries) if entries.is_empty() => {}
            Ok(entries) => {
                self.view
                    .last_number
                    .forget_unless(|term| entries.keys().all(|key| !key[1..].starts_with(term)));
                self.entries.extend(entries);
            }
            Err(error) => self.fail(error.into()),
        }
    }

    fn change(&mut self, key: Bytes, change: RowChange) {
        let value_bytes = |change: &RowChange| change.as_ref().map_or(0, Bytes::len);
        let key_bytes = ROW_HEADER_BYTES + key.len();
        self.changed_tables |= table_bit(key[0]);
        self.changed_bytes += key_bytes + value_bytes(&change);
        if let Some(earlier) = self.changes.insert(key, change) {
            self.changed_bytes -= key_bytes + value_bytes(&earlier);
        }
    }
}

/// A bit for a table. Two tables may share one.
fn table_bit(table: u8) -> u128 {
    1_u128.rotate_left(table.into())
}

impl Tables for Transaction {
    fn get(&self, table: u8, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        Ok(self.value_at(&short_key(table, key))?)
    }

    fn range(
        &self,
        table: u8,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Bytes>, StateError> {
        let is_changed = self.changed_tables & table_bit(table) != 0;
        let changes = match table {
            INDEX => &self.entries,
            _ if is_changed => &self.changes,
            _ => &Changes::new(),
        };
        Ok(self.view.values_in(&PrefixRange::new(table, prefix, after), changes, limit)?)
    }

    fn number(&self, term: &[u8]) -> Result<Option<Number>, StateError> {
        Ok(self.view.number_with(term, &self.entries)?)
    }
}

impl TablesMut for Transaction {
    fn set(&mut self, table: u8, key: &[u8], encode: &dyn Fn(&mut Vec<u8>)) {
        let Self { encoded, written, .. } = self;
        encoded.clear();
        encoded.push(table);
        encoded.extend_from_slice(key);
        encode(encoded);
        if written.capacity() < encoded.len() {
            *written = BytesMut::with_capacity(WRITTEN_BUFFER_BYTES.max(encoded.len()));
        }
        written.extend_from_slice(encoded);
        let (key, value) = (written.split_to(1 + key.len()).freeze(), written.split().freeze());
        self.write(key, Some(value));
    }

    fn unset(&mut self, table: u8, key: &[u8]) {
        self.write(short_key(table, key).into_vec().into(), None);
    }

    fn fail(&mut self, error: StateError) {
        self.failure.get_or_insert_with(|| error.0.to_string());
    }
}
