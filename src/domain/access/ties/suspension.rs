//! A backup may have ties that ended after it was made, so a restore suspends them all. A tie is resumed by its holder's next
//! sign-in, by the salvage of a newer disk that still has it, or by an officer.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::Timestamp;

use crate::state::keyed::KeyedRow;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, StateError, Table};

/// The last restore, until an officer resumes all ties.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspension {
    /// When the cluster was restored.
    pub at: Timestamp,
    /// The time of the restored state. A disk that is no newer cannot tell which ties have ended since.
    pub state_at: Timestamp,
}

impl KeyedRow for Suspension {
    const TABLE: Table = Table::Suspension;
}

impl Suspension {
    /// When the ties were suspended, if they are.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn since(rows: &dyn Rows) -> Result<Option<Timestamp>, StateError> {
        Ok(Self::read(rows, ONLY_ROW)?.map(|suspension| suspension.at))
    }
}
