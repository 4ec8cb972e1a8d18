//! Reads the rows of keys. Each function fails only if the storage does.

use strongroom_values::ids::{KeyId, Timestamp};

use super::{KeyHistory, KeyOrigin, KeyRecord};
use crate::state::{Rows, RowsExt as _, StateError};

/// Most rows read for one query. If there are more, the result is marked as truncated.
pub const FIND_ROWS_MAX: usize = 10_000;

/// The key with this id.
pub fn key(rows: &dyn Rows, id: KeyId) -> Result<Option<KeyRecord>, StateError> {
    rows.row(&id.row_key())
}

/// The history of a key.
pub fn history(rows: &dyn Rows, id: KeyId) -> Result<KeyHistory, StateError> {
    Ok(rows.row(&id.row_key())?.unwrap_or_else(|| KeyHistory::none(id)))
}

/// What the source of an imported key says about it.
pub fn origin(rows: &dyn Rows, id: KeyId) -> Result<Option<KeyOrigin>, StateError> {
    rows.row(&id.row_key())
}

/// The keys after `after` (`None` for all), in the order of ids; at most `limit` of them.
pub fn keys_after(rows: &dyn Rows, after: Option<KeyId>, limit: usize) -> Result<Vec<KeyRecord>, StateError> {
    rows.rows(&[], after.map(|id| id.row_key()).as_deref(), limit)
}

/// When a key was created, if an import gave a date; otherwise when it was escrowed.
pub(crate) fn made_at(rows: &dyn Rows, key: &KeyRecord) -> Result<Timestamp, StateError> {
    Ok(origin(rows, key.id)?.map_or(key.escrowed_at, |origin| origin.made_at.min(key.escrowed_at)))
}
