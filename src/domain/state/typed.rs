//! Reads and writes rows of a type. This is where rows are decoded, cached and hidden from a reader whose scope lacks them.

use std::sync::Arc;

use super::{Row, Rows, State, StateError, Table, Visibility, record};

/// Most rows outside a scope that one read skips. Writes to the database wait during the read.
const HIDDEN_ROWS_MAX: usize = 100_000;
/// Smallest page size once a read has met rows outside the scope.
const PAGE_ROWS: usize = 256;

/// A type of row that belongs to no machine, so that no scope hides it.
pub trait Unscoped: Row {}

/// Typed reads. Each fails with a [`StateError`] if the storage fails or a row does not decode.
pub trait RowsExt {
    /// The same rows as a trait object, so that each read is compiled once for its type of row.
    fn as_rows(&self) -> &dyn Rows;

    /// The row under `key`, if there is one.
    fn row<R: Row>(&self, key: &[u8]) -> Result<Option<R>, StateError> {
        let rows = self.as_rows();
        let row = match rows.cache().filter(|_| R::IS_CACHED) {
            Some(cache) => cache.row::<R>(rows, key)?.map(Arc::unwrap_or_clone),
            None => read(rows, key)?,
        };
        Ok(if is_hidden(rows.scope(), row.as_ref())? { None } else { row })
    }

    /// As [`row`](RowsExt::row), for a caller that only looks at the row. A cache then need not copy it.
    fn shared<R: Row>(&self, key: &[u8]) -> Result<Option<Arc<R>>, StateError> {
        let rows = self.as_rows();
        let row = match rows.cache() {
            Some(cache) => cache.row(rows, key)?,
            None => read(rows, key)?.map(Arc::new),
        };
        Ok(if is_hidden(rows.scope(), row.as_deref())? { None } else { row })
    }

    /// The row under `key`, which must be there because another row refers to it.
    fn required<R: Row>(&self, key: &[u8]) -> Result<R, StateError> {
        self.row(key)?.ok_or_else(|| missing(R::TABLE, key))
    }

    /// As [`required`](RowsExt::required), for a caller that only looks at the row.
    fn required_shared<R: Row>(&self, key: &[u8]) -> Result<Arc<R>, StateError> {
        self.shared(key)?.ok_or_else(|| missing(R::TABLE, key))
    }

    /// At most `limit` rows whose keys begin with `prefix` and come after `after`, in the order of keys.
    fn rows<R: Row>(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<Vec<R>, StateError> {
        let rows = self.as_rows();
        let Some(scope) = rows.scope() else { return page(rows, prefix, after, limit) };
        let (mut shown, mut hidden, mut after) = (Vec::new(), 0, after.map(<[u8]>::to_vec));
        while shown.len() < limit {
            let size = if hidden == 0 { limit } else { limit.max(PAGE_ROWS) };
            let page: Vec<R> = page(rows, prefix, after.as_deref(), size)?;
            let is_last = page.len() < size;
            after = page.last().map(Row::key);
            for row in page {
                if is_hidden(Some(scope), Some(&row))? { hidden += 1 } else { shown.push(row) }
            }
            if is_last {
                break;
            }
            if hidden > HIDDEN_ROWS_MAX {
                return Err(StateError(
                    "this list is too long for a role that is limited to groups. Narrow the search, or ask \
                     a help desk that serves all computers"
                        .into(),
                ));
            }
        }
        shown.truncate(limit);
        Ok(shown)
    }

    /// As [`rows`](RowsExt::rows), for a caller that need not decode them all.
    fn encoded_rows<R: Unscoped>(&self, after: &[u8], limit: usize) -> Result<Vec<bytes::Bytes>, StateError> {
        self.as_rows().values(R::TABLE, &[], Some(after), limit)
    }

    /// As [`rows`](RowsExt::rows), with the rows that a scope hides. They must not reach an answer.
    fn rows_of_all<R: Row>(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<R>, StateError> {
        read_range(self.as_rows(), prefix, after, limit)
    }
}

impl<T: Rows> RowsExt for T {
    fn as_rows(&self) -> &dyn Rows {
        self
    }
}

impl RowsExt for dyn Rows + '_ {
    fn as_rows(&self) -> &dyn Rows {
        self
    }
}

impl RowsExt for dyn State + '_ {
    fn as_rows(&self) -> &dyn Rows {
        self
    }
}

/// Typed writes.
pub trait StateExt: State {
    /// Writes a row, replacing the one with its key.
    fn put<R: Row>(&mut self, row: &R) {
        let key = row.key();
        if let Some(cache) = self.cache() {
            cache.written(&key, row);
        }
        self.write(R::TABLE, &key, row);
    }

    /// Writes a row whose key cannot be taken. Builds with debug assertions check that.
    fn put_new<R: Row>(&mut self, row: &R) {
        debug_assert!(
            !matches!(self.value(R::TABLE, &row.key()), Ok(Some(_))),
            "a row of table {:?} that was to be new is there",
            R::TABLE
        );
        self.put(row);
    }

    /// Removes the row under `key`, if there is one, together with the row that depends on it.
    fn delete<R: Row>(&mut self, key: &[u8]) {
        remove(self, R::TABLE, key);
        if let Some(table) = R::TABLE.dependent() {
            remove(self, table, key);
        }
    }
}

impl<T: State + ?Sized> StateExt for T {}

/// A row of any type, as [`State::write`] gets it. The store encodes it straight into a buffer of its own.
pub trait Encode {
    /// Appends the encoded row to `bytes`.
    fn encode_into(&self, bytes: &mut Vec<u8>);

    /// What turns the encoded row into JSON, for tests that look at a whole state.
    #[cfg(test)]
    fn json_reader(&self) -> fn(&[u8]) -> serde_json::Value;
}

impl<R: Row> Encode for R {
    fn encode_into(&self, bytes: &mut Vec<u8>) {
        record::encode_into(self, bytes);
        if R::TABLE.is_indexed() {
            strongroom_rows::terms::append(self.terms(), bytes);
        }
    }

    #[cfg(test)]
    fn json_reader(&self) -> fn(&[u8]) -> serde_json::Value {
        |bytes| serde_json::to_value(decode_row::<R>(bytes).unwrap()).unwrap()
    }
}

/// Encodes one row.
pub fn encode_row<R: Row>(row: &R) -> Vec<u8> {
    let mut bytes = Vec::new();
    row.encode_into(&mut bytes);
    bytes
}

/// Decodes one row.
///
/// # Errors
/// [`StateError`] if it does not decode.
pub fn decode_row<R: Row>(value: &[u8]) -> Result<R, StateError> {
    let row = if R::TABLE.is_indexed() { record::decode_start(value) } else { record::decode(value) };
    row.map_err(|error| undecodable(R::TABLE, &error))
}

pub(super) fn read<R: Row>(rows: &dyn Rows, key: &[u8]) -> Result<Option<R>, StateError> {
    let Some(value) = rows.value(R::TABLE, key)? else { return Ok(None) };
    Ok(Some(decode_row(&value)?))
}

pub(super) fn read_range<R: Row>(
    rows: &dyn Rows,
    prefix: &[u8],
    after: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<R>, StateError> {
    let values = rows.values(R::TABLE, prefix, after, limit)?;
    let mut decoded = Vec::with_capacity(values.len());
    for value in &values {
        decoded.push(decode_row(value)?);
    }
    Ok(decoded)
}

/// A range with its hidden rows, from the cache if it can be there.
fn page<R: Row>(
    rows: &dyn Rows,
    prefix: &[u8],
    after: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<R>, StateError> {
    match rows.cache().filter(|_| R::IS_CACHED && after.is_none()) {
        Some(cache) => cache.range(rows, prefix, limit),
        None => read_range(rows, prefix, after, limit),
    }
}

fn is_hidden<R: Row>(scope: Option<&dyn Visibility>, row: Option<&R>) -> Result<bool, StateError> {
    match (scope, row.and_then(Row::machine)) {
        (Some(scope), Some(machine)) => Ok(!scope.shows(machine)?),
        _ => Ok(false),
    }
}

fn remove(state: &mut (impl State + ?Sized), table: Table, key: &[u8]) {
    if let Some(cache) = state.cache() {
        cache.removed(table, key);
    }
    state.remove(table, key);
}

fn missing(table: Table, key: &[u8]) -> StateError {
    let key = data_encoding::HEXLOWER.encode(key);
    StateError(format!("table {table:?} has no row {key}, which another row refers to").into())
}

fn undecodable(table: Table, error: &strongroom_rows::encoding::FormatError) -> StateError {
    StateError(format!("a record in the table {table:?} cannot be read: {error}").into())
}
