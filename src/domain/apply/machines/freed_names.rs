//! What a rename, a merge, a moved key or a release means for a [lost rename](crate::access::freed_name). The salvage may be over, or
//! still to come.

use crate::access::freed_name::{FreedName, NameUse};
use crate::access::names::resolve;
use crate::access::rights::Rights;
use crate::apply::ApplyContext;
use crate::apply::access::AccessEdit;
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
    let is_first_step =
        lookup::access(context.state, into)?.is_none_or(|own| own.absorbing.as_ref() != Some(from));
    change(context, from, |rows, rights| {
        if is_first_step && rights.usage.freed_name.as_ref().is_some_and(|own| own.to != *into) {
            rights.end_settled_doubt(rows)?;
        }
        note_names(rows, rights, now)
    })?;
    if !is_first_step {
        return Ok(());
    }
    change(context, into, |rows, rights| {
        // The computer takes its old name again.
        if !rights.may_hold_two(rows)? {
            rights.usage.freed_name.take_if(|own| own.to == *from);
        }
        note_join(rows, rights, now)?;
        note_names(rows, rights, now)
    })
}

/// After the last key has moved, takes the lost rename from `from` if this move is in time to make up for it.
pub(super) fn take_repeated<S: State>(
    context: &mut ApplyContext<'_, S>,
    (from, into): (&MachineId, &MachineId),
    keeps_name: bool,
) -> Result<Option<FreedName>, StateError> {
    let (now, mut repeated) = (context.at, None);
    change(context, from, |rows, rights| {
        let is_late = rights.may_hold_two(rows)?;
        match &mut rights.usage.freed_name {
            // A source renames a record too, when a namesake with a domain takes it over.
            Some(own) if !is_late && (own.to == *into || !into.has_host_of(from)) => {
                repeated = rights.usage.freed_name.take();
            }
            Some(own) => {
                own.has_both_names |= keeps_name && !into.has_host_of(from);
                let may_be_old = own.has_both_names || own.to.has_host_of(into) || !own.accepted.is_empty();
                if own.to == *into || (may_be_old && !into.has_host_of(from)) {
                    // Only a key from before the rename is sure to be of the computer with the new id.
                    if own.has_both_names
                        || !own.to.has_host_of(into)
                        || rights.usage.joined_at.max(Some(own.until)) > Some(own.at)
                    {
                        own.accepted.clear();
                    }
                    own.until = now;
                }
            }
            None => {}
        }
        note_names(rows, rights, now)
    })?;
    Ok(repeated)
}

/// After the move, notes whether both ids of a lost rename mean the record. Then a namesake can still come.
pub(super) fn end_move<S: State>(
    context: &mut ApplyContext<'_, S>,
    into: &MachineId,
    repeated: Option<FreedName>,
) -> Result<(), StateError> {
    let now = context.at;
    change(context, into, |rows, rights| {
        if repeated.is_none() && rights.usage.freed_name.is_none() {
            return Ok(());
        }
        let mut others = names_in_use(rows, rights)?;
        others.retain(|id| !id.has_host_of(into));
        let has_both = |own: &FreedName| {
            others.iter().any(|id| own.has_both_names || [&own.from, &own.to].contains(&id))
        };
        if let Some(own) = repeated.filter(has_both) {
            rights.usage.note_freed_name(FreedName { at: now, until: now, has_both_names: true, ..own });
        }
        rights.usage.freed_name.iter_mut().for_each(|own| own.has_both_names = has_both(own));
        Ok(())
    })
}

/// Notes that `machine` is about to get a key of another machine.
pub(crate) fn take_key<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineId,
) -> Result<(), StateError> {
    let now = context.at;
    change(context, machine, |rows, rights| note_join(rows, rights, now))
}

/// Notes that the former ids of `machine` are about to become free. That may make up for a lost release.
pub(crate) fn release<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineId,
) -> Result<(), StateError> {
    let now = context.at;
    change(context, machine, |rows, rights| {
        if names_in_use(rows, rights)?.iter().all(|id| id == machine) {
            return Ok(());
        }
        let is_late = rights.may_hold_two(rows)?;
        if let Some(own) = rights.usage.freed_name.take_if(|own| own.has_both_names)
            && (is_late || !own.to.has_host_of(machine))
        {
            rights.usage.freed_name = Some(FreedName { until: now, has_both_names: false, ..own });
        }
        note_names(rows, rights, now)
    })
}

fn note_join<R: Rows>(rows: &R, rights: &mut Rights, now: Timestamp) -> Result<(), StateError> {
    rights.end_settled_doubt(rows)?;
    rights.usage.joined_at = Some(now);
    Ok(())
}

fn note_names<R: Rows>(rows: &R, rights: &mut Rights, at: Timestamp) -> Result<(), StateError> {
    let MachineRecord { first_seen, .. } = rows.required(&rights.machine.row_key())?;
    let last = rights.arrivals(rows)?.into_iter().max();
    for id in names_in_use(rows, rights)? {
        // What the other record had before a merge has not come under this id.
        let noted_at = rights.usage.name_uses.get(&id).filter(|_| id != rights.machine).map(|own| own.at);
        let last_arrival = last.filter(|_| last > noted_at).unwrap_or_default();
        rights.usage.note_name_use(id, NameUse { at, first_seen, last_arrival });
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
fn change<S: State>(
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
