//! The single-row reads that the lower layers of `access` need. [`crate::access::lookup`] has the others.

use std::sync::Arc;

use strongroom_values::ids::{MachineId, Timestamp};

use super::machine_access::MachineAccess;
use crate::keys::{KeyRecord, lookup};
use crate::state::{Rows, RowsExt as _, StateError};

/// When a key was created, if an import gave a date; otherwise when it was escrowed.
pub(crate) fn made_at(rows: &dyn Rows, key: &KeyRecord) -> Result<Timestamp, StateError> {
    Ok(lookup::origin(rows, key.id)?.map_or(key.escrowed_at, |origin| origin.made_at.min(key.escrowed_at)))
}

/// A computer's row exactly as it is stored. In contrast, [`MachineAccess::read`] also converts the rows of older
/// feature levels, and ends expired assignments.
pub fn access(rows: &dyn Rows, id: &MachineId) -> Result<Option<MachineAccess>, StateError> {
    rows.row(id.as_str().as_bytes())
}

/// As [`access`], for a caller that only looks at the row.
pub(crate) fn shared_access(
    rows: &dyn Rows,
    id: &MachineId,
) -> Result<Option<Arc<MachineAccess>>, StateError> {
    rows.shared(id.as_str().as_bytes())
}
