//! What a rename, a merge, a moved key or a release means for a [lost rename](crate::access::freed_name). The salvage may be over, or
//! still to come.

use super::labels;
use crate::access::freed_name::{NameUse, is_in_doubt, is_same_id};
use crate::access::guesses::Guess;
use crate::access::names::resolve;
use crate::access::rights::Rights;
use crate::access::usage::Usage;
use crate::apply::ApplyContext;
use crate::apply::access::{AccessEdit, access_of};
use crate::keys::rotation::first_keys_of;
use crate::keys::{KEYS_PER_MACHINE_MAX, KeyState};
use crate::legacy;
use crate::machines::MachineRecord;
use crate::reports::lookup;
use crate::state::{Rows, State, StateError};
use crate::values::ids::{MachineId, Timestamp};

/// Notes what the records `from` and `into` hold, before keys move between them.
pub(super) fn begin_move<S: State>(
    context: &mut ApplyContext<'_, S>,
    (from, into): (&MachineId, &MachineId),
) -> Result<(), StateError> {
    let now = context.at;
    let meet = |rows: &S, rights: &mut Rights, other: &MachineId| {
        // An officer may repeat the rename although the record is the namesake's by now, and a stale source may reverse it.
        if !from.has_host_of(into) {
            for own in &mut rights.usage.renames.lost {
                let has_had_name =
                    rights.released.former_ids.iter().chain([from, into]).any(|id| id.has_host_of(&own.from));
                own.is_sorted &=
                    !(has_had_name && (own.to.has_host_of(other) || own.from.has_host_of(other)));
            }
        }
        note_names(rows, rights, now)
    };
    change(context, from, |rows, rights| meet(rows, rights, into))?;
    if lookup::access(context.state, into)?.is_some_and(|own| own.absorbing.as_ref() == Some(from)) {
        return Ok(());
    }
    change(context, into, |rows, rights| {
        rights.usage.renames.joined_at = Some(now);
        meet(rows, rights, from)
    })
}

/// Gives `into` the doubt of `from` together with a part of its keys.
pub(crate) fn share_doubt<S: State>(
    context: &mut ApplyContext<'_, S>,
    (from, into): (&MachineId, &MachineId),
) -> Result<(), StateError> {
    let theirs = access_of(context, from)?;
    change(context, into, |rows, rights| {
        if !theirs.is_in_time_for(rows, into)? {
            rights.usage.renames.share_doubt_of(&theirs.usage.renames);
        }
        Ok(())
    })
}

/// Whether the move, whose last key has gone, repeats a lost rename in time. Then all that has come until now is of one computer.
pub(super) fn note_repeat<S: State>(
    context: &mut ApplyContext<'_, S>,
    (from, into): (&MachineId, &MachineId),
) -> Result<bool, StateError> {
    let (now, is_in_time) = (context.at, access_of(context, from)?.is_in_time_for(context.state, into)?);
    if is_in_time {
        change(context, from, |_, rights| {
            rights.usage.renames.lost.iter_mut().filter(|own| !own.is_sorted).for_each(|own| own.at = now);
            Ok(())
        })?;
    }
    Ok(is_in_time)
}

/// Notes that `machine` gets a key whose age does not show whose it is: it comes from another machine, or no longer rests on what
/// first brought it.
pub(crate) fn take_key<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineId,
) -> Result<(), StateError> {
    let now = context.at;
    change(context, machine, |_, rights| {
        rights.usage.renames.joined_at = Some(now);
        Ok(())
    })
}

/// Notes that the former ids of `machine` are about to become free.
pub(crate) fn release<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineId,
) -> Result<(), StateError> {
    let now = context.at;
    change(context, machine, |rows, rights| {
        let has_others = names_in_use(rows, rights)?.iter().any(|id| id != machine);
        if has_others { note_names(rows, rights, now) } else { Ok(()) }
    })
}

/// Ends the doubt about `machine`, if its lost renames are repeated in time, or if it is sorted.
pub(crate) fn settle<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineId,
) -> Result<(), StateError> {
    if !is_in_doubt(context.state, machine)? {
        return Ok(());
    }
    let mut edit = AccessEdit::without_caller(context, &context.state.required(&machine.row_key())?)?;
    let (names, domains) =
        (names_in_use(context.state, &edit.access)?, lookup::policy(context.state)?.domains);
    let is_in_time = edit.access.is_in_time_for(context.state, machine)?;
    let Rights { released: access, usage: Usage { renames, .. }, .. } = &mut edit.access;
    // With more keys than can be accepted, some must move.
    let mut others = first_keys_of(context.state, machine, KEYS_PER_MACHINE_MAX + 1)?;
    others.retain(|key| !renames.accepted.contains(&key.id));
    if is_in_time && !renames.open().any(|own| names.iter().any(|id| is_same_id(&domains, id, &own.from))) {
        renames.guesses.iter_mut().filter(|own| own.casts_doubt()).for_each(Guess::close);
        renames.lost.retain(|own| own.is_sorted);
    } else if names.iter().all(|id| id.has_host_of(machine))
        && others.iter().all(|key| key.state == KeyState::Withdrawn)
    {
        renames.lost.iter_mut().for_each(|own| (own.is_sorted, own.is_of_guess) = (true, false));
        renames.guesses.iter_mut().for_each(Guess::close);
        (renames.sorted_at, renames.unsorted) = (Some(context.at), others.iter().map(|key| key.id).collect());
        for id in access.former_ids.iter().chain(&access.serial).filter(|id| !id.has_host_of(machine)) {
            labels::free_id(context, machine, id);
        }
    } else {
        return Ok(());
    }
    renames.accepted.clear();
    edit.finish(context)
}

fn note_names<R: Rows>(rows: &R, rights: &mut Rights, at: Timestamp) -> Result<(), StateError> {
    let MachineRecord { first_seen, .. } = rows.required(&rights.machine.row_key())?;
    let last = rights.arrivals(rows)?.into_iter().max();
    for id in names_in_use(rows, rights)? {
        // What the other record had before a merge has not come under this id.
        let noted_at = rights.usage.renames.uses.get(&id).filter(|_| id != rights.machine).map(|own| own.at);
        let last_arrival = last.filter(|_| last > noted_at).unwrap_or_default();
        rights.usage.renames.note_use(id, NameUse { at, first_seen, last_arrival });
    }
    Ok(())
}

/// The ids that mean the machine, without those of sources.
fn names_in_use<R: Rows>(rows: &R, rights: &Rights) -> Result<Vec<MachineId>, StateError> {
    let mut names = Vec::new();
    for id in [&rights.machine].into_iter().chain(&rights.former_ids).filter(|id| !id.is_source_id()) {
        names.extend((resolve(rows, id, "")?.id() == rights.machine).then(|| id.clone()));
    }
    Ok(names)
}

/// Changes the usage of the machine `id`, if it is known, and the cluster stores that.
pub(super) fn change<S: State>(
    context: &mut ApplyContext<'_, S>,
    id: &MachineId,
    change: impl FnOnce(&S, &mut Rights) -> Result<(), StateError>,
) -> Result<(), StateError> {
    if legacy::RIGHTS_BY_NAME.holds(context.state)? {
        return Ok(());
    }
    let Some(machine) = lookup::machine(context.state, id)? else { return Ok(()) };
    let mut edit = AccessEdit::without_caller(context, &machine)?;
    let before = edit.access.usage.clone();
    change(context.state, &mut edit.access)?;
    if edit.access.usage == before { Ok(()) } else { edit.finish(context) }
}
