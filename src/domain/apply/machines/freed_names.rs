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

/// Comes before the first key moves from the record `from` to `into`.
pub(super) fn begin_move<S: State>(
    context: &mut ApplyContext<'_, S>,
    (from, into): (&MachineId, &MachineId),
) -> Result<(), StateError> {
    let now = context.at;
    change(context, from, |rows, rights| {
        if rights.usage.freed_name.as_ref().is_some_and(|own| own.to != *into) {
            rights.end_settled_doubt(rows)?;
        }
        note_names(rows, rights, now)
    })?;
    change(context, into, |rows, rights| {
        // The computer takes its old name again.
        if !rights.may_hold_two(rows)? {
            rights.usage.freed_name.take_if(|own| own.to == *from);
        }
        note_join(rows, rights, now)?;
        note_names(rows, rights, now)
    })
}

/// Comes after the last key has moved. Takes the lost rename from `from` if this move is in time to make up for it.
pub(super) fn take_repeated<S: State>(
    context: &mut ApplyContext<'_, S>,
    (from, into): (&MachineId, &MachineId),
) -> Result<Option<FreedName>, StateError> {
    let (now, mut repeated) = (context.at, None);
    change(context, from, |rows, rights| {
        let is_late = rights.may_hold_two(rows)?;
        match &mut rights.usage.freed_name {
            // A source renames a record too, when a namesake with a domain takes it over.
            Some(own) if !is_late && (own.to == *into || !into.has_host_of(from)) => {
                repeated = rights.usage.freed_name.take();
            }
            Some(own) if own.to == *into && own.accepted.is_empty() => own.until = now,
            _ => {}
        }
        note_names(rows, rights, now)
    })?;
    Ok(repeated)
}

/// Comes after the move. While a former id still means the record, a namesake can come under it.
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
        let has_other_name = names_in_use(rows, rights)?.iter().any(|id| !id.has_host_of(into));
        if let Some(own) = repeated.filter(|_| has_other_name) {
            rights.usage.note_freed_name(FreedName { at: now, until: now, ..own });
        }
        rights.usage.freed_name.iter_mut().for_each(|own| own.has_both_names = has_other_name);
        Ok(())
    })
}

/// Comes before `machine` gets a key of another machine.
pub(crate) fn take_key<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineId,
) -> Result<(), StateError> {
    let now = context.at;
    change(context, machine, |rows, rights| note_join(rows, rights, now))
}

/// Comes before the former ids of `machine` become free.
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
