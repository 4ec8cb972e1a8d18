//! Reads computers in the order of their [numbers](super::numbers), which is how they are stored. The rows of many neighbours
//! are then fetched at once, and no name is looked up. That is several times as fast as going by names.

use std::cell::RefCell;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use strongroom_rows::terms::Number;
use strongroom_rows::{KeyedTables, Tables};

use super::numbers::{Key, last_number, name_term};
use super::{Row, Rows, StateError, Table, decode_row};

/// Most rows of one table that are fetched at once.
const AHEAD_ROWS: usize = 256;
/// The numbers of one [page]. Writes to the database wait while it is read.
const PAGE_NUMBERS: u32 = 2_048;

/// Gets the number and the row of a computer, and the state from which to read its other rows.
pub type Visit<'a, R> = &'a mut dyn FnMut(u32, R, &dyn Rows) -> Result<ControlFlow<()>, StateError>;

/// Visits the computers with these `numbers`, until `visit` breaks. Returns the first number that it has not looked at.
///
/// # Errors
/// [`StateError`] if the storage fails; errors of `visit`.
pub fn read<R: Row>(
    tables: &dyn KeyedTables,
    numbers: Range<u32>,
    visit: Visit<'_, R>,
) -> Result<u32, StateError> {
    let mut ahead =
        ReadAhead { tables, numbers: numbers.clone(), name: Key::new(), fetched: RefCell::default() };
    for number in numbers.clone() {
        ahead.numbers.start = number;
        let Some(value) = ahead.get(R::TABLE as u8, &number.to_be_bytes())? else { continue };
        let row: R = decode_row(&value)?;
        ahead.name = name_term(&row.key());
        if visit(number, row, &ahead)?.is_break() {
            return Ok(number + 1);
        }
    }
    Ok(numbers.end)
}

/// Visits the next computers from the number `first` on, until `visit` breaks. Returns where the next page begins, if there is
/// one. A pass over all computers begins at 0.
///
/// # Errors
/// As [`read`].
pub fn page<R: Row>(
    tables: &dyn KeyedTables,
    first: u32,
    visit: Visit<'_, R>,
) -> Result<Option<u32>, StateError> {
    let end = last_number(tables)?.saturating_add(1);
    let next = read(tables, first..end.min(first.saturating_add(PAGE_NUMBERS)), visit)?;
    Ok((next < end).then_some(next))
}

/// A state that answers for the visited computer from the rows that were fetched ahead.
struct ReadAhead<'a> {
    tables: &'a dyn KeyedTables,
    /// Those that are still to be visited. The first is the present one.
    numbers: Range<u32>,
    /// The term of its name.
    name: Key,
    fetched: RefCell<[Fetched; Table::NUMBERED.len()]>,
}

/// All rows of one table from the present number up to, but not including, `end`.
#[derive(Default)]
struct Fetched {
    rows: Vec<(Bytes, Bytes)>,
    end: u32,
}

impl ReadAhead<'_> {
    /// Calls `pick` with the rows from `key` on. `None` if they are not fetched ahead.
    fn with_rows<T>(
        &self,
        table: u8,
        key: &[u8],
        pick: impl FnOnce(&[(Bytes, Bytes)]) -> T,
    ) -> Result<Option<T>, StateError> {
        let Range { start, end } = self.numbers;
        let place = Table::NUMBERED.iter().position(|own| *own as u8 == table);
        let Some(place) = place.filter(|_| key.starts_with(&start.to_be_bytes())) else { return Ok(None) };
        let fetched = &mut self.fetched.borrow_mut()[place];
        // For a single computer, the store's filter spares most reads.
        if start >= fetched.end && end - start > 1 {
            let rows =
                self.tables.between(table, &start.to_be_bytes()[..]..&end.to_be_bytes()[..], AHEAD_ROWS)?;
            let cut_at = rows.get(AHEAD_ROWS - 1).and_then(|(key, _)| key.first_chunk().copied());
            *fetched = Fetched { end: cut_at.map_or(end, u32::from_be_bytes), rows };
        }
        let rows = &fetched.rows[fetched.rows.partition_point(|(own, _)| own[..] < *key)..];
        Ok((start < fetched.end).then(|| pick(rows)))
    }
}

impl Tables for ReadAhead<'_> {
    fn get(&self, table: u8, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        let pick = |rows: &[(Bytes, Bytes)]| {
            rows.first().filter(|(own, _)| own[..] == *key).map(|(_, value)| value.clone())
        };
        self.with_rows(table, key, pick)?.map_or_else(|| self.tables.get(table, key), Ok)
    }

    fn range(
        &self,
        table: u8,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Bytes>, StateError> {
        let pick = |rows: &[(Bytes, Bytes)]| {
            let rows = rows.iter().take_while(|(key, _)| key.starts_with(prefix));
            rows.filter(|(key, _)| Some(&key[..]) > after)
                .take(limit)
                .map(|(_, value)| value.clone())
                .collect()
        };
        self.with_rows(table, prefix, pick)?
            .map_or_else(|| self.tables.range(table, prefix, after, limit), Ok)
    }

    fn number(&self, term: &[u8]) -> Result<Option<Number>, StateError> {
        if self.name[..] == *term {
            Ok(Some(self.numbers.start.to_be_bytes()))
        } else {
            self.tables.number(term)
        }
    }
}
