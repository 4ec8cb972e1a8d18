//! A backup may have ties that ended after it was made, so a restore suspends them all. A tie is resumed by its holder's next
//! sign-in, by the salvage of a newer disk that still has it, or by an officer.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::Timestamp;

use crate::callers::Operation;
use crate::context::{ApplyError, Context};
use crate::state::keyed::KeyedRow;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, StateError, Table};
use crate::ties::TieEvent;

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

/// An officer resumes all ties that a restore has suspended, including those that had ended since the backup.
pub(crate) fn resume_all(context: &mut Context<'_>) -> Result<(), ApplyError> {
    context.check_role(Operation::ChangeAssignments, "resume the ties of users to keys")?;
    if Suspension::since(context.state)?.is_some() {
        Suspension::delete(context.state, ONLY_ROW);
        context.audit(TieEvent::TiesResumed { users: None });
    }
    Ok(())
}

/// Suspends all ties of a restored state that is from the time `state_at`.
pub(crate) fn suspend_all(context: &mut Context<'_>, state_at: Timestamp) {
    Suspension { at: context.at, state_at }.put(context.state, ONLY_ROW);
}
