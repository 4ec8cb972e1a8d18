//! TODO

mod level_11;
mod level_12;

use crate::access::computer::Computer;
use crate::access::records::lookup;
use crate::access::records::machine_access::MachineAccess;
use crate::access::records::usage::Usage;
use crate::legacy;
use crate::machines::MachineRecord;
use crate::policy::document::UserRules;
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, StateError};
use crate::values::ids::{MachineId, Timestamp};

impl MachineAccess {
    /// The row of `machine` at the time `at`. Assignments that have lapsed by then are marked as ended.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read<R: Rows>(rows: &R, machine: &MachineRecord, at: Timestamp) -> Result<Self, StateError> {
        Ok(Computer::read(rows, machine, at)?.released)
    }
}

impl Computer {
    /// The rights on `machine` at the time `at`. Assignments that have lapsed by then are marked as ended.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails; the same holds for all functions below.
    pub fn read<R: Rows>(rows: &R, machine: &MachineRecord, at: Timestamp) -> Result<Self, StateError> {
        let usage = Usage::read(rows, &machine.id.row_key())?;
        Self::from_stored(rows, (lookup::access(rows, &machine.id)?, usage), machine, at)
    }

    /// As [`Computer::read`], for a caller that has read the rows.
    pub(crate) fn from_stored<R: Rows>(
        rows: &R,
        (access, usage): (Option<MachineAccess>, Option<Usage>),
        machine: &MachineRecord,
        at: Timestamp,
    ) -> Result<Self, StateError> {
        let access = access.map_or_else(|| level_11::convert(rows, machine), Ok)?;
        let mut rights = Self::of(rows, access, usage)?;
        rights.unblock_rehires(rows)?;
        rights.end_lapsed(rows, at)?;
        rights.usage.waiting_ends.retain(|_, end| end.until > at);
        Ok(rights)
    }

    /// The rights on a machine about which nothing is known.
    pub(crate) fn none<R: Rows>(rows: &R, machine: MachineId) -> Result<Self, StateError> {
        Self::of(rows, MachineAccess::none(machine), None)
    }

    pub(crate) fn of<R: Rows>(
        rows: &R,
        access: MachineAccess,
        usage: Option<Usage>,
    ) -> Result<Self, StateError> {
        let mut rights = Self::by_name(access);
        if legacy::RIGHTS_BY_NAME.holds(rows)? {
            return Ok(rights);
        }
        let rules = UserRules::in_force(rows)?;
        (rights.is_level_12, rights.lapse_days, rights.never) = (false, rules.lapse_days(), rules.never());
        match usage {
            Some(usage) => rights.usage = usage,
            None => {
                rights.infer_usage(rows)?;
                rights.infer_closed_keys(rows)?;
            }
        }
        Ok(rights)
    }
}
