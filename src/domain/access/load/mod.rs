//! Reads a [`Computer`] from its rows.
//! `facts` reads what the decision needs besides, and asks it.

mod facts;

use strongroom_values::ids::{MachineId, Timestamp};

use crate::access::computer::Computer;
use crate::access::records::lookup;
use crate::access::records::machine_access::MachineAccess;
use crate::access::records::usage::Usage;
use crate::machines::MachineRecord;
use crate::policy::PreparedUserRules;
use crate::state::keyed::KeyedRow as _;
use crate::state::{Rows, StateError};

impl MachineAccess {
    /// The row of `machine` at the time `at`. Assignments that have expired by then are marked as ended.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read(rows: &dyn Rows, machine: &MachineRecord, at: Timestamp) -> Result<Self, StateError> {
        Ok(Computer::read(rows, machine, at)?.row)
    }
}

impl Computer {
    /// The computer `machine` at the time `at`. Assignments that have expired by then are marked as ended.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails; the same holds for all functions below.
    pub fn read(rows: &dyn Rows, machine: &MachineRecord, at: Timestamp) -> Result<Self, StateError> {
        let usage = Usage::read(rows, &machine.id.row_key())?;
        Self::from_stored(rows, (lookup::access(rows, &machine.id)?, usage), machine, at)
    }

    /// As [`Computer::read`], for a caller that has read the rows.
    pub(crate) fn from_stored(
        rows: &dyn Rows,
        (access, usage): (Option<MachineAccess>, Option<Usage>),
        machine: &MachineRecord,
        at: Timestamp,
    ) -> Result<Self, StateError> {
        let access = access.unwrap_or_else(|| MachineAccess::none(machine.id.clone()));
        let mut computer = Self::of(rows, access, usage)?;
        computer.unblock_rehires(rows)?;
        computer.end_expired(at);
        computer.usage.waiting_ends.retain(|_, end| end.until > at);
        Ok(computer)
    }

    /// A computer about which nothing is known.
    pub(crate) fn none(rows: &dyn Rows, machine: MachineId) -> Result<Self, StateError> {
        Self::of(rows, MachineAccess::none(machine), None)
    }

    /// The computer with these rows as they are: no assignment is marked as expired.
    pub fn of(rows: &dyn Rows, access: MachineAccess, usage: Option<Usage>) -> Result<Self, StateError> {
        let usage = usage.unwrap_or_else(|| Usage::none(access.machine.clone()));
        Ok(Self { row: access, usage, rules: PreparedUserRules::in_force(rows)? })
    }
}
