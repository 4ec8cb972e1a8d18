//! Reads single rows about access. Each function fails only if the storage does.

use strongroom_values::ids::{MachineId, RequestId, Timestamp};
use strongroom_values::tally::Slots;

use crate::access::approvals::reveal::{APPROVALS_MAX, Approval};
use crate::access::computer::Computer;
use crate::access::credentials::source::SessionGeneration;
use crate::access::disclosure::tallies::{DenialTally, RevealTally};
#[doc(inline)]
pub use crate::access::records::lookup::access;
use crate::access::records::usage::Usage;
use crate::state::keyed::KeyedRow as _;
use crate::state::{Rows, RowsExt as _, StateError};

impl Computer {
    /// The computer `machine`. It is empty if nothing is known about it.
    pub fn read(rows: &dyn Rows, machine: &MachineId) -> Result<Self, StateError> {
        Ok(Self::of(machine, (access(rows, machine)?, Usage::read(rows, &machine.row_key())?)))
    }
}

/// The requests for approval that have not expired at `now`, granted or not, ordered by key.
pub fn approvals(rows: &dyn Rows, now: Timestamp) -> Result<Vec<Approval>, StateError> {
    let mut approvals: Vec<Approval> = rows.rows(&[], None, APPROVALS_MAX)?;
    approvals.retain(|approval| approval.expires_at > now);
    Ok(approvals)
}

/// The request for approval with this id, even if it is granted or expired. This scans all requests, which are few.
pub fn approval(rows: &dyn Rows, id: RequestId) -> Result<Option<Approval>, StateError> {
    let approvals: Vec<Approval> = rows.rows(&[], None, APPROVALS_MAX)?;
    Ok(approvals.into_iter().find(|approval| approval.id == id))
}

/// Recent reveals to `person`, or to everybody if that is `None`.
pub fn reveals(rows: &dyn Rows, person: Option<String>) -> Result<RevealTally, StateError> {
    let row = rows.row(&RevealTally::row_key(person.as_deref()))?;
    Ok(row.unwrap_or_else(|| RevealTally::none(person)))
}

/// The current generation of the sessions of `person`.
pub fn session_generation(rows: &dyn Rows, person: &str) -> Result<u64, StateError> {
    Ok(rows.row::<SessionGeneration>(person.as_bytes())?.map_or(0, |row| row.current))
}

/// Recent denials of `person`.
pub fn denials(rows: &dyn Rows, person: &str) -> Result<DenialTally, StateError> {
    let row = rows.row(&DenialTally::row_key(person))?;
    let none = || DenialTally { person: person.to_owned(), slots: Slots::default(), unrecorded: 0 };
    Ok(row.unwrap_or_else(none))
}
