//! Counts and audits what an import changes.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strongroom_rows::StateError;
use strongroom_values::ids::{MachineId, RequestId};

use crate::approvals::Listed;
use crate::callers::denial::Denial;
use crate::context::Context;
use crate::import_log::ImportEvent;
use crate::state::keyed::KeyedRow;
use crate::state::{Rows, Table};

/// What all runs of one import have changed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ImportChanges {
    /// The number of new computers.
    pub machines_added: u64,
    /// How many of the new computers have the name of an existing computer, but another serial number.
    pub namesakes_added: u64,
    /// The number of computers that the import has retired.
    pub machines_retired: u64,
    /// The number of times that it has assigned a user to a computer.
    pub assignments_added: u64,
    /// The number of times that it has removed a user from a computer.
    pub assignments_ended: u64,
}

impl KeyedRow for ImportChanges {
    const TABLE: Table = Table::ImportChanges;
}

impl ImportChanges {
    /// The changes of `import` so far.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn of(rows: &dyn Rows, import: RequestId) -> Result<Self, StateError> {
        Ok(Self::read(rows, &import.row_key())?.unwrap_or_default())
    }
}

/// Adds the changes of this command to those of its import.
pub(crate) fn count(context: &mut Context<'_>) -> Result<(), StateError> {
    let Some(notes @ ImportNotes { import: Some(import), changed: users, .. }) = context.notes() else {
        return Ok(());
    };
    let import = *import;
    let is_unchanged = notes.added.is_empty() && notes.retired == 0 && users.is_empty();
    if is_unchanged {
        return Ok(());
    }
    let mut totals = ImportChanges::of(context.state, import)?;
    totals.machines_added += notes.added.iter().filter(|id| !id.is_stand_in()).count() as u64;
    totals.namesakes_added += notes.namesakes;
    totals.machines_retired += notes.retired;
    for Listed { users, .. } in users {
        totals.assignments_added += users.added.len() as u64;
        totals.assignments_ended += users.ended.len() as u64;
    }
    totals.put(context.state, &import.row_key());
    Ok(())
}

/// What one command of an import has done so far.
#[derive(Default)]
pub(crate) struct ImportNotes {
    /// The import that the command is part of, or undoes.
    pub import: Option<RequestId>,
    pub is_undo: bool,
    /// The new computers.
    pub added: BTreeSet<MachineId>,
    /// How many of them have the name of another.
    pub namesakes: u64,
    pub retired: u64,
    /// The changes to the users of computers.
    pub changed: Vec<Listed>,
    /// The denial that tells the importer which request lists the skipped changes.
    pub waits: Option<Denial>,
}

/// Counts and audits what the command has imported. Returns [`ImportNotes::waits`].
pub(crate) fn finish(context: &mut Context<'_>) -> Result<Option<Denial>, StateError> {
    count(context)?;
    let ImportNotes { import, changed, waits, .. } = context.take_notes();
    audit(context, import, changed);
    Ok(waits)
}

/// Audits the user changes of this command. They are split over several records if one line would be too long for an
/// audit export.
fn audit(context: &mut Context<'_>, import: Option<RequestId>, mut rest: Vec<Listed>) {
    while !rest.is_empty() {
        let mut bytes = 0;
        let fitting = rest.iter().take_while(|entry| {
            bytes += serde_json::to_vec(entry).map_or(0, |json| json.len());
            bytes <= strongroom_trail::line::LINE_MAX_BYTES / 2
        });
        // A single entry needs no measuring.
        let count = if rest.len() == 1 { 1 } else { fitting.count().max(1) };
        let machines = rest.drain(..count).collect();
        context.audit(ImportEvent::UsersImported { import, machines });
    }
}
