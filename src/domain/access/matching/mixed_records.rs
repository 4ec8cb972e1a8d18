//! Whether a record may hold two computers, after a restore has lost a rename or an undo has refuted a guess.
//! [`crate::access::records::renames`] explains how such a record comes to be *in doubt*.

use strongroom_values::ids::MachineId;
use strongroom_values::key_state::KeyState;

use crate::access::computer::Computer;
use crate::access::records::usage::Usage;
use crate::keys::lookup;
use crate::state::keyed::KeyedRow as _;
use crate::state::{Rows, RowsExt as _, StateError};

/// Whether `machine` waits for a lost rename to be repeated, or for an officer's review.
pub fn is_in_doubt(rows: &dyn Rows, machine: &MachineId) -> Result<bool, StateError> {
    Ok(Usage::read(rows, &machine.row_key())?.is_some_and(|usage| usage.renames.in_doubt_since().is_some()))
}

/// Whether renaming `machine` could take another computer's keys or users along. If so, only an officer may rename it
/// to `to`.
pub(crate) fn rename_may_mix_computers(
    rows: &dyn Rows,
    machine: &MachineId,
    to: &MachineId,
) -> Result<bool, StateError> {
    let has_doubt =
        |usage: &Usage| usage.renames.in_doubt_since().is_some() || !usage.renames.unreviewed.is_empty();
    let Some(usage) = Usage::read(rows, &machine.row_key())?.filter(has_doubt) else { return Ok(false) };
    let computer = Computer::of(rows, rows.required(&machine.row_key())?, Some(usage))?;
    for id in &computer.usage.renames.unreviewed {
        if lookup::key(rows, *id)?
            .is_some_and(|key| key.machine == *machine && key.state != KeyState::Withdrawn)
        {
            return Ok(!computer.rename_would_end_doubt(rows, to)?);
        }
    }
    computer.may_hold_two_computers(rows)
}
