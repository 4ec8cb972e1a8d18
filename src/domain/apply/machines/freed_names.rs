//! Tracks how renames, merges, key moves and releases affect a [rename that a restore has
//! lost](crate::access::records::renames).
//!
//! If the rename of PC-1 to PC-2 is lost and another computer is now called PC-1, that record may hold two computers,
//! and is *in doubt*. The salvage that reveals this may run before or after these operations.

use strongroom_values::ids::{MachineId, Timestamp};
use strongroom_values::key_state::KeyState;

use super::labels;
use crate::access::computer::Computer;
use crate::access::matching::mixed_records::is_in_doubt;
use crate::access::names::{is_same_id, resolve};
use crate::access::records::guesses::Guess;
use crate::access::records::renames::NameUse;
use crate::access::records::usage::Usage;
use crate::apply::ApplyContext;
use crate::apply::access::{AccessEdit, access_of};
use crate::keys::KEYS_PER_MACHINE_MAX;
use crate::keys::rotation::first_keys_of;
use crate::machines::MachineRecord;
use crate::reports::lookup;
use crate::state::{Rows, RowsExt as _, StateError};

/// Records the names in use and the latest additions of both `from` and `into`, before keys move between them.
pub(super) fn begin_move(
    context: &mut ApplyContext<'_>,
    (from, into): (&MachineId, &MachineId),
) -> Result<(), StateError> {
    let now = context.at;
    let prepare_record = |rows: &dyn Rows, computer: &mut Computer, other: &MachineId| {
        // Reopen a reviewed doubt if this move involves its names: an officer may repeat the rename although the record
        // now belongs to the other computer with that name, and an outdated source may reverse the rename.
        if !from.has_host_of(into) {
            for lost in &mut computer.usage.renames.lost {
                let has_had_name =
                    computer.row.former_ids.iter().chain([from, into]).any(|id| id.has_host_of(&lost.from));
                lost.is_reviewed &=
                    !(has_had_name && (lost.to.has_host_of(other) || lost.from.has_host_of(other)));
            }
        }
        note_names(rows, computer, now)
    };
    change(context, from, |rows, computer| prepare_record(rows, computer, into))?;
    if lookup::access(context.state, into)?.is_some_and(|access| access.absorbing.as_ref() == Some(from)) {
        return Ok(());
    }
    change(context, into, |rows, computer| {
        computer.usage.renames.joined_at = Some(now);
        prepare_record(rows, computer, from)
    })
}

/// Copies the doubt about `from` to `into`, which receives some of its keys, unless this repeats the lost rename in
/// time.
pub(crate) fn share_doubt(
    context: &mut ApplyContext<'_>,
    (from, into): (&MachineId, &MachineId),
) -> Result<(), StateError> {
    let from_record = access_of(context, from)?;
    change(context, into, |rows, computer| {
        if !from_record.rename_would_end_doubt(rows, into)? {
            computer.usage.renames.share_doubt_of(&from_record.usage.renames);
        }
        Ok(())
    })
}

/// Called after the last key has moved. Returns whether the move repeats a lost rename before anything new was added to
/// the record. If so, everything that the record has received until now belongs to one computer.
pub(super) fn note_repeat(
    context: &mut ApplyContext<'_>,
    (from, into): (&MachineId, &MachineId),
) -> Result<bool, StateError> {
    let (now, is_in_time) =
        (context.at, access_of(context, from)?.rename_would_end_doubt(context.state, into)?);
    if is_in_time {
        change(context, from, |_, computer| {
            computer
                .usage
                .renames
                .lost
                .iter_mut()
                .filter(|lost| !lost.is_reviewed)
                .for_each(|lost| lost.at = now);
            Ok(())
        })?;
    }
    Ok(is_in_time)
}

/// Records that `machine` has a key whose escrow time does not show which computer it belongs to: the key comes from
/// another record, or the import that first brought it is undone.
pub(crate) fn note_key_of_unknown_origin(
    context: &mut ApplyContext<'_>,
    machine: &MachineId,
) -> Result<(), StateError> {
    let now = context.at;
    change(context, machine, |_, computer| {
        computer.usage.renames.joined_at = Some(now);
        Ok(())
    })
}

/// Records the names in use by `machine`, before its former ids are released for other computers.
pub(crate) fn release(context: &mut ApplyContext<'_>, machine: &MachineId) -> Result<(), StateError> {
    let now = context.at;
    change(context, machine, |rows, computer| {
        let has_others = names_in_use(rows, computer)?.iter().any(|id| id != machine);
        if has_others { note_names(rows, computer, now) } else { Ok(()) }
    })
}

/// Ends the doubt about `machine` in one of two cases: its lost renames were repeated in time, or an officer's review
/// is complete, which means that the record has one name and each of its keys is accepted or withdrawn.
pub(crate) fn end_doubt_if_resolved(
    context: &mut ApplyContext<'_>,
    machine: &MachineId,
) -> Result<(), StateError> {
    if !is_in_doubt(context.state, machine)? {
        return Ok(());
    }
    let mut edit = AccessEdit::without_caller(context, &context.state.required(&machine.row_key())?)?;
    let (names, domains) =
        (names_in_use(context.state, &edit.access)?, crate::policy::in_force(context.state)?.domains.clone());
    let is_in_time = edit.access.rename_would_end_doubt(context.state, machine)?;
    let Computer { row: access, usage: Usage { renames, .. }, .. } = &mut edit.access;
    // Read one key more than can be accepted, so that a record with too many keys stays in doubt until some are moved.
    let mut unaccepted = first_keys_of(context.state, machine, KEYS_PER_MACHINE_MAX + 1)?;
    unaccepted.retain(|key| !renames.accepted.contains(&key.id));
    if is_in_time
        && !renames
            .unreviewed_renames()
            .any(|lost| names.iter().any(|id| is_same_id(&domains, id, &lost.from)))
    {
        renames.guesses.iter_mut().filter(|guess| guess.casts_doubt()).for_each(Guess::close);
        renames.lost.retain(|lost| lost.is_reviewed);
    } else if names.iter().all(|id| id.has_host_of(machine))
        && unaccepted.iter().all(|key| key.state == KeyState::Withdrawn)
    {
        renames.lost.iter_mut().for_each(|lost| (lost.is_reviewed, lost.is_of_guess) = (true, false));
        renames.guesses.iter_mut().for_each(Guess::close);
        (renames.reviewed_at, renames.unreviewed) =
            (Some(context.at), unaccepted.iter().map(|key| key.id).collect());
        for id in access.former_ids.iter().chain(&access.serial).filter(|id| !id.has_host_of(machine)) {
            labels::free_id(context, machine, id);
        }
    } else {
        return Ok(());
    }
    renames.accepted.clear();
    edit.finish(context)
}

/// Stores a [`NameUse`] for each current name of the computer, from which a later salvage judges a lost rename.
fn note_names(rows: &dyn Rows, computer: &mut Computer, at: Timestamp) -> Result<(), StateError> {
    let MachineRecord { first_seen, .. } = rows.required(&computer.machine.row_key())?;
    let last = computer.arrivals(rows)?.into_iter().max();
    for id in names_in_use(rows, computer)? {
        // What the other record had before a merge did not arrive under this id, so only later arrivals count.
        let noted_at = computer
            .usage
            .renames
            .uses
            .get(&id)
            .filter(|_| id != computer.machine)
            .map(|name_use| name_use.at);
        let last_arrival = last.filter(|_| last > noted_at).unwrap_or_default();
        computer.usage.renames.note_use(id, NameUse { at, first_seen, last_arrival });
    }
    Ok(())
}

/// The current and former ids that still resolve to the computer, except source ids.
fn names_in_use(rows: &dyn Rows, computer: &Computer) -> Result<Vec<MachineId>, StateError> {
    let mut names = Vec::new();
    for id in [&computer.machine].into_iter().chain(&computer.former_ids).filter(|id| !id.is_source_id()) {
        names.extend((resolve(rows, id, "")?.id() == computer.machine).then(|| id.clone()));
    }
    Ok(names)
}

/// Applies `change` to the computer's record, and writes the record if its [`Usage`] has changed. Does nothing if the
/// computer is unknown.
pub(super) fn change(
    context: &mut ApplyContext<'_>,
    id: &MachineId,
    change: impl FnOnce(&dyn Rows, &mut Computer) -> Result<(), StateError>,
) -> Result<(), StateError> {
    let Some(machine) = lookup::machine(context.state, id)? else { return Ok(()) };
    let mut edit = AccessEdit::without_caller(context, &machine)?;
    let before = edit.access.usage.clone();
    change(context.state, &mut edit.access)?;
    if edit.access.usage == before { Ok(()) } else { edit.finish(context) }
}
