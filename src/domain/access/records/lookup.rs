//! TODO

use super::machine_access::MachineAccess;
use crate::keys::{KeyRecord, lookup};
use crate::state::{Rows, StateError};
use crate::values::ids::{MachineId, Timestamp};

/// When a key was made, if an import gave a date. Otherwise when it was stored.
pub(crate) fn made_at<R: Rows>(rows: &R, key: &KeyRecord) -> Result<Timestamp, StateError> {
    Ok(lookup::origin(rows, key.id)?.map_or(key.escrowed_at, |origin| origin.made_at.min(key.escrowed_at)))
}

/// The access of a machine as it is stored. [`MachineAccess::read`] also converts older machines, and ends lapsed
/// assignments.
pub fn access<S: Rows>(rows: &S, id: &MachineId) -> Result<Option<MachineAccess>, StateError> {
    rows.row(&id.row_key())
}
