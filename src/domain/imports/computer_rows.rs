//! Stores the descriptions and users of computers that an importer sends.
//!
//! An import never replaces what a device has reported: the imported description is stored beside it, and does not count as
//! a check-in. Imported users replace those of earlier imports. Repeating an import changes nothing, so the request id
//! is not remembered.

use strongroom_values::deposit::RowNotes;
use strongroom_values::ids::{KeyId, MachineId};
use strongroom_values::inventory::ImportedMachine;

use crate::approvals;
use crate::callers::Operation;
use crate::computers::edit::AccessEdit;
use crate::computers::need::names::Naming;
use crate::computers::users::evidence;
use crate::computers::{self, Access, MACHINES_PER_ENTRY_MAX, basics, need, past};
use crate::context::{ApplyError, Context, check_count};
use crate::import_log::{self, ImportOutcome};
use crate::state::StateError;

pub(crate) fn apply(
    context: &mut Context<'_>,
    machines: &[(ImportedMachine, RowNotes)],
) -> Result<Vec<ImportOutcome>, ApplyError> {
    context.check_role(Operation::EscrowMany, "import keys and machines")?;
    check_count("machines", machines.len(), MACHINES_PER_ENTRY_MAX)?;
    import_log::begin(context)?;
    let outcomes: Vec<_> = machines
        .iter()
        .map(|(machine, notes)| note(context, machine, *notes, None))
        .collect::<Result<_, _>>()?;
    import_log::count(
        context,
        0,
        outcomes.iter().filter(|outcome| **outcome == ImportOutcome::Noted).count(),
    )?;
    Ok(outcomes)
}

/// Stores one row of an import. Only a preview has a `key`, which is as for [`crate::computers::users::evidence::apply_row`].
pub(crate) fn note(
    context: &mut Context<'_>,
    imported: &ImportedMachine,
    notes: RowNotes,
    key: Option<(KeyId, bool)>,
) -> Result<ImportOutcome, StateError> {
    if let Err(invalid) = imported.check() {
        return Ok(ImportOutcome::Refused(invalid.into()));
    }
    let id = &basics::resolve_and_note(context, &imported.machine, &imported.description.domain)?;
    let is_new = basics::add_if_new(context, id, context.at)?;
    let mut edit = AccessEdit::of(context, id)?;
    let may_name = is_new || may_describe(context, &mut edit.access, imported)?;
    let has_new_details = may_name && describe(context, id, imported)?;
    let before = (edit.access.people(), edit.access.life.clone());
    evidence::apply_row(context, &mut edit, (&imported.users, notes), key)?;
    if may_name {
        edit.access.note_name(&imported.description.name);
    }
    let has_changed = (edit.access.people(), edit.access.life.clone()) != before;
    edit.finish(context)?;
    Ok(if is_new || has_new_details || has_changed {
        ImportOutcome::Noted
    } else {
        ImportOutcome::KnownBefore
    })
}

/// Whether the imported description may replace the stored one now. The change can require approval, because groups and
/// approval patterns may match the computer by its description.
fn may_describe(
    context: &mut Context<'_>,
    access: &mut Access,
    imported: &ImportedMachine,
) -> Result<bool, StateError> {
    if !approvals::is_on(context.state)? {
        return Ok(true);
    }
    let (id, new) = (&access.machine, &imported.description);
    let stored = computers::inventory(context.state, id)?.unwrap_or_default();
    let described = new.clone().or(&stored);
    Ok(described == stored
        || (need::names::may_name(context, access, [Naming::Name(&new.name), Naming::Domain(&new.domain)])?
            == [true; 2]
            && need::names::may_regroup(context, access, (&access.unit, Some(&described)))?))
}

/// Merges the imported description into the stored one, and returns whether the stored one has changed.
pub(super) fn describe(
    context: &mut Context<'_>,
    id: &MachineId,
    imported: &ImportedMachine,
) -> Result<bool, StateError> {
    let before = computers::inventory(context.state, id)?.unwrap_or_default();
    let description = imported.description.clone().or(&before);
    let has_changed = description != before;
    if has_changed {
        let name = description.name.clone();
        past::replace_inventory(context.state, id, Some(description), context.at)?;
        basics::note_reported_name(context, id, &before.name, &name)?;
    }
    Ok(has_changed)
}
