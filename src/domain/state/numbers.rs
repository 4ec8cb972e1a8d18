//! Stores the rows of a computer under its *number*, while the rules go on naming the computer.
//!
//! Names are random, so under its name each new computer would rewrite a block of each table. Numbers ascend, so new computers
//! fill the last block. A name gets the next number with its first row, and loses it with its last. No number is given twice.
//!
//! | table | key | contents |
//! |---|---|---|
//! | [`Table::LastNumber`] | none | the last number that was given |
//! | [`Table::Numbered`] | the number | the name, as a [term](super::terms) |
//! | those that are [numbered](Table::is_numbered) | the number in the place of the name | what the rules have written |
//!
//! A range of computers comes in the order of their names. In the other numbered tables, a range that is not of one computer
//! comes in the order of numbers.

use bytes::Bytes;
use hashbrown::HashMap;
use smallvec::SmallVec;
use strongroom_rows::terms::{self, INDEX, Number};
use strongroom_rows::{Tables, TablesMut};

use super::rows::ONLY_ROW;
use super::terms::{Hit, TermKind};
use super::{Encode, Rows, State, StateError, Table, Visibility, record};

pub(super) type Key = SmallVec<u8, 64>;

impl<T: Tables> Rows for T {
    fn value(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        if table.is_numbered() { value(self, table, key) } else { self.get(table as u8, key) }
    }

    fn values(
        &self,
        table: Table,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Bytes>, StateError> {
        match table {
            Table::Hit => hits(self, prefix, after, limit),
            Table::Computer => computers(self, prefix, after, limit),
            _ if table.is_numbered() => values(self, table, prefix, after, limit),
            _ => self.range(table as u8, prefix, after, limit),
        }
    }

    fn scope(&self) -> Option<&dyn Visibility> {
        None
    }
}

impl<T: TablesMut> State for T {
    fn write(&mut self, table: Table, key: &[u8], row: &dyn Encode) {
        if !table.is_numbered() {
            return self.set(table as u8, key, &|bytes| row.encode_into(bytes));
        }
        let (name, rest) = split(key);
        match number_or_next(self, name) {
            Ok(number) => self.set(table as u8, &joined(&[&number, rest]), &|bytes| row.encode_into(bytes)),
            Err(error) => self.fail(error),
        }
    }

    fn remove(&mut self, table: Table, key: &[u8]) {
        if !table.is_numbered() {
            self.unset(table as u8, key);
        } else if let Err(error) = remove(self, table, key) {
            self.fail(error);
        }
    }
}

/// Numbers the rows of a new state, which cannot be read while it is filled.
#[derive(Default)]
pub struct Numbering(HashMap<Vec<u8>, Number>);

/// Takes the table, the key and the value of a row as it is stored.
type Put<'a> = &'a mut dyn FnMut(u8, &[u8], Vec<u8>);

impl Numbering {
    /// Stores a row that has the `key` by which the rules know it.
    pub fn add(&mut self, table: Table, key: &[u8], value: Vec<u8>, put: Put<'_>) {
        if !table.is_numbered() {
            return put(table as u8, key, value);
        }
        let ((name, rest), next) = (split(key), (self.0.len() as u32 + 1).to_be_bytes());
        let number = *self.0.entry_ref(name).or_insert(next);
        if number == next {
            put(Table::Numbered as u8, &number, name_row(name));
        }
        put(table as u8, &joined(&[&number, rest]), value);
    }

    /// Stores the last number.
    pub fn finish(&self, put: Put<'_>) {
        if !self.0.is_empty() {
            put(Table::LastNumber as u8, ONLY_ROW, (self.0.len() as u32).to_be_bytes().to_vec());
        }
    }
}

/// The name in a row of [`Table::Numbered`].
pub fn name_in_row(value: &[u8]) -> Option<&[u8]> {
    terms::of(value).next().and_then(name_in_term)
}

/// The name that has `number`.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn name_of(tables: &dyn Tables, number: &Number) -> Result<Option<Bytes>, StateError> {
    let row = tables.get(Table::Numbered as u8, number)?;
    Ok(row.and_then(|row| Some(row.slice_ref(name_in_row(&row)?))))
}

/// Gives `number` its `name`, if the log entry that did so is lost. That entry may also have taken the name from another number.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn restore_name(tables: &mut dyn TablesMut, number: &Number, name: &[u8]) -> Result<(), StateError> {
    let holder = number_of(tables, name)?;
    if name_of(tables, number)?.is_none() && holder < Some(*number) {
        holder.iter().for_each(|holder| tables.unset(Table::Numbered as u8, holder));
        tables.set(Table::Numbered as u8, number, &|bytes| bytes.extend(name_row(name)));
    }
    Ok(())
}

fn value(tables: &dyn Tables, table: Table, key: &[u8]) -> Result<Option<Bytes>, StateError> {
    let (name, rest) = split(key);
    number_of(tables, name)?.map_or(Ok(None), |number| tables.get(table as u8, &joined(&[&number, rest])))
}

fn values(
    tables: &dyn Tables,
    table: Table,
    prefix: &[u8],
    after: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<Bytes>, StateError> {
    debug_assert!(
        prefix.is_empty() || prefix.contains(&0),
        "only computers are found by a part of their name"
    );
    let after = after.filter(|after| !after.is_empty() && *after >= prefix);
    let numbered = |key| {
        let (name, rest) = split(key);
        Ok::<_, StateError>(number_of(tables, name)?.map(|number| joined(&[&number, rest])))
    };
    let stored_prefix = if prefix.is_empty() { Some(Key::new()) } else { numbered(prefix)? };
    let Some(stored_prefix) = stored_prefix.filter(|_| after.is_none_or(|after| after.starts_with(prefix)))
    else {
        return Ok(Vec::new());
    };
    let unknown = || StateError("a list cannot be continued behind a computer that was deleted".into());
    let after = after.map(|after| numbered(after)?.ok_or_else(unknown)).transpose()?;
    tables.range(table as u8, &stored_prefix, after.as_deref(), limit)
}

fn computers(
    tables: &dyn Tables,
    prefix: &[u8],
    after: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<Bytes>, StateError> {
    // A term ends in a zero byte, so this is behind the entry of that name, and before those of longer names.
    let after = after.map(|name| joined(&[&[TermKind::Name as u8], name, &[1]]));
    let prefix = joined(&[&[TermKind::Name as u8], prefix]);
    with_entries(tables, (&prefix, after.as_deref(), limit), &|_, number| {
        tables.get(Table::Computer as u8, number)
    })
}

fn hits(
    tables: &dyn Tables,
    prefix: &[u8],
    after: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<Bytes>, StateError> {
    with_entries(tables, (prefix, after, limit), &|term, number| {
        let machine =
            name_of(tables, number)?.and_then(|name| String::from_utf8(name.to_vec()).ok()?.try_into().ok());
        let hit = machine.map(|machine| Hit { term: term.to_vec(), place: number.to_vec(), machine });
        Ok(hit.map(|hit| record::encode(&hit).into()))
    })
}

/// Makes a value of the term and the number of an entry. What is left of a damaged disk may lack the rows for that.
type Follow<'a> = &'a dyn Fn(&[u8], &Number) -> Result<Option<Bytes>, StateError>;

/// At most `limit` values for the entries of the index that begin with `prefix` and come after `after`.
fn with_entries(
    tables: &dyn Tables,
    (prefix, after, limit): (&[u8], Option<&[u8]>, usize),
    follow: Follow<'_>,
) -> Result<Vec<Bytes>, StateError> {
    let (mut values, mut last) = (Vec::new(), None::<Bytes>);
    while values.len() < limit {
        let wanted = limit - values.len();
        let mut entries = tables.range(INDEX, prefix, last.as_deref().or(after), wanted)?;
        for (term, number) in entries.iter().filter_map(|entry| entry.split_last_chunk()) {
            values.extend(follow(term, number)?);
        }
        if entries.len() < wanted {
            break;
        }
        last = entries.pop();
    }
    Ok(values)
}

fn remove(tables: &mut dyn TablesMut, table: Table, key: &[u8]) -> Result<(), StateError> {
    let (name, rest) = split(key);
    let Some(number) = number_of(tables, name)? else { return Ok(()) };
    tables.unset(table as u8, &joined(&[&number, rest]));
    if tables.get(Table::Computer as u8, &number)?.is_some() {
        return Ok(());
    }
    for table in Table::NUMBERED {
        if !tables.range(table as u8, &number, None, 1)?.is_empty() {
            return Ok(());
        }
    }
    // A name is personal data too.
    tables.unset(Table::Numbered as u8, &number);
    Ok(())
}

/// The number of the computer `name`, if it has one.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn number_of(tables: &dyn Tables, name: &[u8]) -> Result<Option<Number>, StateError> {
    tables.number(&name_term(name))
}

/// The last number that was given. The first is 1.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn last_number(tables: &dyn Tables) -> Result<u32, StateError> {
    let Some(last) = tables.get(Table::LastNumber as u8, ONLY_ROW)? else { return Ok(0) };
    let last =
        last.first_chunk().ok_or_else(|| StateError("the number of the last computer is damaged".into()))?;
    Ok(u32::from_be_bytes(*last))
}

fn number_or_next(tables: &mut dyn TablesMut, name: &[u8]) -> Result<Number, StateError> {
    if let Some(number) = number_of(tables, name)? {
        return Ok(number);
    }
    let next = last_number(tables)?.checked_add(1).map(u32::to_be_bytes);
    let next = next.ok_or_else(|| StateError("no number is left for a new computer".into()))?;
    tables.set(Table::LastNumber as u8, ONLY_ROW, &|bytes| bytes.extend(next));
    tables.set(Table::Numbered as u8, &next, &|bytes| bytes.extend(name_row(name)));
    Ok(next)
}

fn name_row(name: &[u8]) -> Vec<u8> {
    let mut row = Vec::new();
    terms::append(vec![name_term(name).to_vec()], &mut row);
    row
}

pub(super) fn name_term(name: &[u8]) -> Key {
    joined(&[&[TermKind::Name as u8], name, &[0]])
}

fn name_in_term(term: &[u8]) -> Option<&[u8]> {
    term.strip_prefix(&[TermKind::Name as u8])?.strip_suffix(&[0])
}

/// The name at the beginning of a key, and the rest from its zero byte on.
fn split(key: &[u8]) -> (&[u8], &[u8]) {
    key.split_at(memchr::memchr(0, key).unwrap_or(key.len()))
}

fn joined(parts: &[&[u8]]) -> Key {
    let mut key = Key::new();
    parts.iter().for_each(|part| key.extend_from_slice_copy(part));
    key
}
