//! Stores *labels*: the name, serial number, TPM state and OU that a device or an importer gives for a computer.
//!
//! A node proposes a label before the keys or reports that came with it, because the label can decide which computer a
//! key is sealed for. Repeating a label changes nothing.

use strongroom_values::ids::MachineId;
use strongroom_values::refusal::Refusal;

use super::merge;
use crate::callers::Operation;
use crate::computers::access::FORMER_IDS_MAX;
use crate::computers::edit::AccessEdit;
use crate::computers::names::aliases::alias_rows;
use crate::computers::names::labels::MachineLabel;
use crate::computers::names::{MachineName, NamedMachine, domain_by, resolve, speaks_for};
use crate::computers::need::names::Naming;
use crate::computers::scope::unit_awaits_undo;
use crate::computers::{self, MACHINES_PER_ENTRY_MAX, basics, need, past};
use crate::context::{ApplyError, Context, check_count};
use crate::import_log::totals::ImportNotes;
use crate::import_log::{self, is_importer};
use crate::policy;
use crate::state::{Row, StateExt as _};

pub(crate) fn apply(context: &mut Context<'_>, labels: &[MachineLabel]) -> Result<(), ApplyError> {
    check_count("labels", labels.len(), MACHINES_PER_ENTRY_MAX)?;
    for label in labels {
        label.check()?;
        if !speaks_for(context.state, context.by(), Operation::Escrow, &label.machine)? {
            return Err(Refusal::Denied(format!(
                "{} may not set the host name of computer {}. An agent can act only for the computer \
                     that it is enrolled as: check the computer's name",
                context.by(),
                label.machine
            ))
            .into());
        }
    }
    if is_importer(context) {
        import_log::begin(context)?;
    }
    labels.iter().try_for_each(|label| store(context, label))?;
    Ok(())
}

pub(crate) fn store(context: &mut Context<'_>, label: &MachineLabel) -> Result<(), ApplyError> {
    // A device always belongs to the computer in its certificate, whatever serial number it reports.
    let is_import = is_importer(context);
    let domain = domain_by(context.by(), &label.domain);
    let id_by_name = basics::resolve_and_note(context, &label.machine, domain)?;
    let id = if is_import { label.place(context.state)?.id() } else { id_by_name.clone() };
    if is_import && id != id_by_name && label.renamed_machine(context.state)?.is_some() {
        adopt_name(context, &id_by_name, &id)?;
    }
    let is_new = basics::add_if_new(context, &id, context.at)?;
    let mut edit = AccessEdit::of(context, &id)?;
    if is_new {
        context.notes_mut::<ImportNotes>().namesakes += u64::from(id != id_by_name);
        basics::note_domain(context, &id, if domain.is_empty() { label.machine.parts().1 } else { domain })?;
    }
    let name = if label.name.is_empty() && id != id_by_name { label.machine.as_str() } else { &label.name };
    let serial = label.serial.as_ref().map_or("", MachineId::as_str);
    let namings = [Naming::Name(name), Naming::Name(serial), Naming::Unit(&label.unit)];
    let [may_set_name, may_set_serial, may_set_unit] =
        need::names::may_name(context, &mut edit.access, namings)?;
    let name = if may_set_name { name } else { "" };
    if !edit.access.is_authoritative(edit.device) {
        edit.access.claim_name(name);
    } else if !name.is_empty() {
        edit.access.note_name(name);
        put_name(context, MachineName::reported(&id, name));
        let mut description = computers::inventory(context.state, &id)?.unwrap_or_default();
        if is_import && description.name.is_empty() {
            name.clone_into(&mut description.name);
            past::replace_inventory(context.state, &id, Some(description), context.at)?;
        }
    }
    if let Some(serial) = label
        .serial
        .as_ref()
        .filter(|serial| may_set_serial && edit.access.note_serial(edit.device, serial, is_import))
    {
        if let Some(old) = edit.access.serial.replace(serial.clone()) {
            alias_rows(&id, &old).for_each(|row| context.state.delete::<MachineName>(&row.key()));
        }
        // A serial number becomes a name under which keys can be stored only if it comes from an importer, and does not
        // already resolve to a computer. Otherwise it is only searchable.
        let resolved = resolve(context.state, serial, "")?;
        let is_name = is_import && matches!(resolved, NamedMachine::New(_));
        put_name(context, alias_rows(&id, serial).find(|row| row.is_told != is_name));
    }
    if edit.access.accepts_tpm(edit.device, label.tpm) {
        edit.access.tpm = label.tpm;
    }
    if is_import
        && may_set_unit
        && !label.unit.is_empty()
        && (label.unit != edit.access.unit || unit_awaits_undo(context.state, &id)?)
        && (is_new || need::names::may_regroup(context, &edit.access, (&label.unit, None))?)
    {
        edit.access.move_to_unit(&label.unit, &*policy::in_force(context.state)?);
        edit.access.unit_import = import_log::current(context);
    }
    Ok(edit.finish(context)?)
}

/// Makes the new `name` of a renamed computer resolve to its record `id`, because its device and an importer agree on
/// the name. After a reinstallation, the computer enrols under that name.
fn adopt_name(context: &mut Context<'_>, name: &MachineId, id: &MachineId) -> Result<(), ApplyError> {
    if computers::machine(context.state, name)?.is_some() {
        // The record under the new name has no keys, so the merge needs no resealing.
        return merge::join(context, name, id);
    }
    let mut edit = AccessEdit::without_caller(context, id)?;
    if edit.access.former_ids.len() < FORMER_IDS_MAX {
        edit.access.former_ids.push(name.clone());
        put_name(context, alias_rows(id, name).find(|row| !row.is_told));
    }
    Ok(edit.finish(context)?)
}

fn put_name(context: &mut Context<'_>, row: Option<MachineName>) {
    row.iter().for_each(|row| context.state.put(row));
}
