//! Renames a computer, or merges two records of the same computer. The keys move first, a limited number in each log
//! entry. Everything else moves after the last key.

use strongroom_values::ids::MachineId;
use strongroom_values::sealed::sealed_bytes;
use strongroom_values::typed::lower;

use crate::approvals::{RequestedAction, endings};
use crate::compliance::upload;
use crate::computers::concerns::Concerns;
use crate::computers::devices::enrolled::has_no_device;
use crate::computers::edit::{AccessEdit, edit};
use crate::computers::exemption::Exemption;
use crate::computers::keys::{batch, shared};
use crate::computers::names::MachineName;
use crate::computers::names::aliases::{self, index_rows};
use crate::computers::need::keep;
use crate::computers::past::{self, Fact, MachinePast};
use crate::computers::{self, Access, Computer, ComputerEvent, access_of, basics, first_keys_of, life};
use crate::context::{ApplyError, Context};
use crate::filing::misfiled;
use crate::filing::refile::{self, REFILED_PER_ENTRY_MAX};
use crate::keys::sealer::KeyPlace;
use crate::keys::sources::KeySources;
use crate::keys::{KeyRecord, SEALED_PER_ENTRY_MAX_BYTES};
use crate::state::{Row, RowsExt as _, StateError, StateExt as _};

/// Renames `from`. The old name becomes free for another computer, unless a device has enrolled or checked in under it.
pub(crate) fn rename(context: &mut Context<'_>, from: &MachineId, to: &MachineId) -> Result<(), ApplyError> {
    move_all(context, from, to, true, !has_no_device(context.state, from)?)?;
    context.audit(ComputerEvent::MachineRenamed { machine: to.clone(), name: from.clone() });
    Ok(())
}

/// Merges `from` into `into`. Both names resolve to the merged computer from now on.
pub(crate) fn join(context: &mut Context<'_>, from: &MachineId, into: &MachineId) -> Result<(), ApplyError> {
    join_as(context, from, into, true)
}

/// Like [`join`], for a record that has nothing but keys. Its name becomes free for another computer.
pub(crate) fn join_keys(
    context: &mut Context<'_>,
    from: &MachineId,
    into: &MachineId,
) -> Result<(), ApplyError> {
    join_as(context, from, into, false)
}

fn join_as(
    context: &mut Context<'_>,
    from: &MachineId,
    into: &MachineId,
    keeps_name: bool,
) -> Result<(), ApplyError> {
    move_all(context, from, into, false, keeps_name)?;
    context.audit(ComputerEvent::MachinesJoined { machine: into.clone(), name: from.clone() });
    Ok(())
}

fn move_all(
    context: &mut Context<'_>,
    from: &MachineId,
    into: &MachineId,
    is_rename: bool,
    keeps_name: bool,
) -> Result<(), ApplyError> {
    batch::flush(context, from)?;
    batch::flush(context, into)?;
    let keys = next_keys(context, from)?;
    let [concerns, into_concerns] = [from, into].map(|id| Concerns::read(context.state, id));
    let (concerns, into_concerns) = (concerns?.unwrap_or_default(), into_concerns?.unwrap_or_default());
    if !keys.is_empty() {
        let moves = keys.iter().map(|key| (key, KeyPlace { machine: into.clone(), ..key.place() })).collect();
        let (moved, from_record) = (refile::sealed_for(context, moves)?, access_of(context, from)?);
        // The remaining keys may never follow, so a partial move must carry approval requirements along.
        let is_partial = first_keys_of(context.state, from, keys.len() + 1)?.len() > keys.len();
        if is_partial {
            keys.iter().try_for_each(|key| keep::keep_with_key(context, key, false))?;
        }
        begin(context, from, into, is_rename)?;
        for (old, new) in keys.iter().zip(&moved) {
            keep::note_former_machine(context, old)?;
            misfiled::note_merged(context, &from_record, new)?;
            refile::store(context, old, new)?;
            let mut sources = KeySources::read(context.state, new.id)?;
            sources
                .claims
                .iter_mut()
                .filter(|claim| claim.machine == *from)
                .for_each(|claim| claim.machine = into.clone());
            context.state.put(&sources);
        }
        edit(context, into, |access| {
            keys.iter().for_each(|key| access.copy_restrictions(&from_record, key.id));
        })?;
        if is_partial {
            return Err(ApplyError::Unfinished);
        }
    }
    begin(context, from, into, is_rename)?;
    let (from_past, from_names) =
        (MachinePast::read(context.state, from)?, computers::required(context.state, from)?.grouped_names());
    join_rest(
        context,
        (&*computers::required(context.state, from)?, &concerns),
        (into, &into_concerns),
        is_rename || keeps_name,
    )?;
    if is_rename {
        // What the steps of the rename have recorded under the new name is not the computer's past.
        past::delete(context.state, into)?;
        from_past.store_for(context.state, into);
        past::note(context.state, into, Fact::Names(from_names), context.at)?;
        past::note(context.state, into, Fact::Concerns(Box::new(concerns)), context.at)?;
    }
    for row in aliases::alias_rows(into, from) {
        if row.is_told == keeps_name {
            context.state.delete::<MachineName>(&row.key());
        } else {
            context.state.put(&row);
        }
    }
    let mut fingerprints = Vec::from_iter(keys.iter().map(|key| key.fingerprint));
    for id in access_of(context, into)?.shared {
        fingerprints.extend(computers::key(context.state, id)?.map(|key| key.fingerprint));
    }
    Ok(fingerprints
        .into_iter()
        .try_for_each(|fingerprint| shared::update_shared_marks(context, fingerprint))?)
}

/// Records that the keys of `from` are moving to `into`. A rename also copies the retirements and the Lost status.
fn begin(
    context: &mut Context<'_>,
    from: &MachineId,
    into: &MachineId,
    is_rename: bool,
) -> Result<(), StateError> {
    let from_record = access_of(context, from)?;
    basics::add_if_new(context, into, context.at)?;
    edit(context, into, |access| {
        if access.absorbing.replace(from.clone()).is_none() && is_rename {
            access.life = from_record.life;
        }
    })
}

/// The next keys of a computer, as many as one command can move.
fn next_keys(context: &Context<'_>, machine: &MachineId) -> Result<Vec<KeyRecord>, StateError> {
    let (mut keys, mut bytes) = (first_keys_of(context.state, machine, REFILED_PER_ENTRY_MAX)?, 0);
    keys.retain(|key| {
        bytes += sealed_bytes(&key.sealed, &key.sealed_package);
        bytes <= SEALED_PER_ENTRY_MAX_BYTES
    });
    Ok(keys)
}

/// Moves everything except the keys from `from` to `into`, and deletes `from`. A retired `into` is reactivated only if
/// `from` is not retired and `may_reactivate` is set.
fn join_rest(
    context: &mut Context<'_>,
    (from, concerns): (&Computer, &Concerns),
    (into, into_concerns): (&MachineId, &Concerns),
    may_reactivate: bool,
) -> Result<(), StateError> {
    let target = computers::required(context.state, into)?;
    past::join(context.state, from, &target)?;
    past::join_concerns(context.state, (from, concerns), (&target, into_concerns), context.at)?;
    let domain = computers::names::domain_of(context.state, &from.id)?;
    let mut edit = AccessEdit::without_caller(context, into)?;
    let mut from_record = from.access.clone();
    // A record has only one serial number. If that of `from` differs and keeps resolving to the computer, keep it as a
    // former id, so that a release or a purge frees it.
    if let Some((into_serial, from_serial)) = edit.access.serial.as_ref().zip(from_record.serial.clone())
        && !(into_serial.has_host_of(&from_serial) || from.id.has_host_of(&from_serial))
        && computers::names::resolve(context.state, &from_serial, "")?.id() == from.id
    {
        from_record.former_ids.push(from_serial);
    }
    move_labels(context, &from_record, into)?;
    // One computer is in use if either of its records is.
    if may_reactivate && from_record.life.retirement().is_none() {
        life::commands::end_retirement(context, &mut edit, false);
    }
    edit.access.absorb(from_record);
    edit.access.drop_contested_ties(context.state)?;
    let assignments_before = edit.access.assignments.clone();
    edit.access.assignments.bound();
    keep::keep_with_machine(context, &mut edit.access, &assignments_before)?;
    // Cancel any request to clear the Lost status of either record: its approver did not know of the other.
    [&from.id, into]
        .into_iter()
        .try_for_each(|id| endings::strike(context, &RequestedAction::EndLoss, id))?;
    join_records(context, from, into)?;
    basics::delete(context.state, &from.id)?;
    basics::note_domain(context, into, &domain)?;
    index_rows(context.state, into)?.iter().for_each(|name| context.state.put(name));
    edit.finish(context)
}

/// Moves the dates, the reports, the inventory and the exemption of `from` to `into`.
fn join_records(context: &mut Context<'_>, from: &Computer, into: &MachineId) -> Result<(), StateError> {
    computers::change(context.state, into, |computer| {
        computer.first_seen = computer.first_seen.min(from.first_seen);
        let owed = [computer.rotation_owed_since, from.rotation_owed_since];
        computer.rotation_owed_since = owed.into_iter().flatten().min();
    })?;
    upload::join(context, &from.id, into)?;
    if let Some(theirs) = &from.inventory {
        let own = computers::inventory(context.state, into)?;
        let description = own.map_or_else(|| theirs.clone(), |own| own.or(theirs));
        past::replace_inventory(context.state, into, Some(description), context.at)?;
    }
    if let Some(exemption) = computers::exemption(context.state, &from.id)? {
        context.state.delete::<Exemption>(&from.id.row_key());
        if computers::exemption(context.state, into)?.is_none() {
            context.state.put(&Exemption { machine: into.clone(), ..exemption });
        }
    }
    Ok(())
}

/// Points the index rows for the serial number, former ids and other names of `from` at `into`.
fn move_labels(context: &mut Context<'_>, from: &Access, into: &MachineId) -> Result<(), StateError> {
    for row in aliases::name_rows(from) {
        if context.state.row::<MachineName>(&row.key())?.is_some() {
            context.state.delete::<MachineName>(&row.key());
            // A computer needs no index row for its own host name.
            if row.host != lower(into.parts().0) {
                context.state.put(&MachineName { machine: into.clone(), ..row });
            }
        }
    }
    Ok(())
}
