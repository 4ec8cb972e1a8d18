//! Counting what an import changes, and what it would change.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{imports, inventory, labels};
use crate::access::control::{Control, Listed};
use crate::access::labels::MachineLabel;
use crate::apply::{ApplyContext, ApplyError};
use crate::command::filing::RowNotes;
use crate::latest::Command;
use crate::legacy;
use crate::machines::inventory::ImportedMachine;
use crate::state::growth::{AddedRow, Cascading};
use crate::state::rows::ONLY_ROW;
use crate::state::{LogPosition, Rows, State, StateError};
use crate::values::ids::{MachineId, RequestId, Timestamp};

/// What all runs of one import have changed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ImportChanges {
    /// The machines that were not known.
    pub machines_added: u64,
    /// Those of them that have the name of a known machine, and another serial number.
    pub namesakes_added: u64,
    /// The machines that it has retired.
    pub machines_retired: u64,
    /// The users whom it has given a machine.
    pub assignments_added: u64,
    /// The users from whom it has taken one.
    pub assignments_ended: u64,
}

impl AddedRow for ImportChanges {
    const TABLE: u8 = 170;
}

impl ImportChanges {
    /// The changes of `import` so far.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn of<R: Rows>(rows: &R, import: RequestId) -> Result<Self, StateError> {
        Ok(Self::read(rows, &import.row_key())?.unwrap_or_default())
    }
}

/// What one command has done to machines.
#[derive(Default)]
pub(crate) struct ChangedMachines {
    pub added: BTreeSet<MachineId>,
    pub namesakes: u64,
    pub retired: u64,
}

/// Adds the changes of this command to those of its import.
pub(crate) fn count<S: State>(context: &mut ApplyContext<'_, S>) -> Result<(), StateError> {
    let Some(import) = context.import else { return Ok(()) };
    let (machines, users) = (&context.imported.machines, &context.imported.changed);
    let is_unchanged = machines.added.is_empty() && machines.retired == 0 && users.is_empty();
    if is_unchanged || legacy::UNCOUNTED_IMPORTS.holds(context.state)? {
        return Ok(());
    }
    let mut all = ImportChanges::of(context.state, import)?;
    all.machines_added += machines.added.iter().filter(|id| !id.is_stand_in()).count() as u64;
    all.namesakes_added += machines.namesakes;
    all.machines_retired += machines.retired;
    for Listed { users, .. } in users {
        all.assignments_added += users.added.len() as u64;
        all.assignments_ended += users.ended.len() as u64;
    }
    all.put(context.state, &import.row_key());
    Ok(())
}

/// What a row of an import says of its machine. That of a key has no secret here.
pub struct ForeseenRow {
    /// The machine and its users.
    pub machine: ImportedMachine,
    /// Its serial number and unit.
    pub label: MachineLabel,
    /// What the source knows about it.
    pub notes: RowNotes,
    /// When the key in the row was made.
    pub made_at: Option<Timestamp>,
}

impl Command {
    /// Applies `rows` as a part of this command's import, to a `copy` of the state. A second person is taken to agree.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn foresee<S: State>(
        &self,
        copy: &mut S,
        position: LogPosition,
        rows: Vec<ForeseenRow>,
    ) -> Result<(), StateError> {
        let copy = &mut Cascading(copy);
        Control::delete(copy, ONLY_ROW);
        let foreseen = ApplyContext::begin(copy, position, self).and_then(|(mut context, _)| {
            imports::begin(&mut context)?;
            for ForeseenRow { mut machine, label, notes, made_at } in rows {
                let label = label.with_lost_zeros(context.state)?;
                if !label.is_blank() {
                    labels::store(&mut context, &label)?;
                    machine.machine = label.place(context.state)?.id();
                }
                let made_at = made_at.map(|made_at| made_at.min(context.at));
                inventory::note(&mut context, &machine, notes, made_at)?;
            }
            Ok(count(&mut context)?)
        });
        foreseen.or_else(|refused: ApplyError| refused.into_refusal().map(drop))
    }
}
