//! TODO

use crate::access::computer::Computer;
use crate::access::records::usage::Usage;
use crate::keys::{KeyState, lookup};
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, StateError};
use crate::values::ids::MachineId;

/// Whether `machine` waits for a lost rename to be repeated, or to be sorted.
pub(crate) fn is_in_doubt<R: Rows>(rows: &R, machine: &MachineId) -> Result<bool, StateError> {
    Ok(Usage::read(rows, &machine.row_key())?.is_some_and(|own| own.renames.in_doubt_since().is_some()))
}

/// Whether a rename of `machine` could take what belongs to another computer along. Then only an officer gives it the id `to`.
pub(crate) fn may_mix_two<R: Rows>(
    rows: &R,
    machine: &MachineId,
    to: &MachineId,
) -> Result<bool, StateError> {
    let has_doubt =
        |own: &Usage| own.renames.in_doubt_since().is_some() || !own.renames.unreviewed.is_empty();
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
