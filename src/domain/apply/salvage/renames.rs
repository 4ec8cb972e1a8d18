//! Notes a [lost rename](crate::access::freed_name) on the record that had the old id then, whatever the cluster calls it by now.

use super::machines::known;
use crate::access::freed_name::FreedName;
use crate::access::names::find_by_name;
use crate::access::releases::recorded_since;
use crate::access::rights::Rights;
use crate::apply::ApplyContext;
use crate::apply::access::AccessEdit;
use crate::reports::lookup;
use crate::state::{State, StateError};
use crate::values::ids::Timestamp;

/// Notes `lost`, which is of the machine that was `first_seen` then. Returns whether it is news.
pub(super) fn note<S: State>(
    context: &mut ApplyContext<'_, S>,
    lost: &FreedName,
    first_seen: Option<Timestamp>,
) -> Result<bool, StateError> {
    let mut is_news = false;
    for mut edit in records(context, lost, first_seen)? {
        if doubt(context, &edit.access, lost)?.is_some_and(|new| edit.access.usage.note_freed_name(new)) {
            edit.finish(context)?;
            is_news = true;
        }
    }
    Ok(is_news)
}

/// Whether that machine still waits for its rename or release, or for an officer to sort its keys.
pub(super) fn is_open<S: State>(
    context: &ApplyContext<'_, S>,
    lost: &FreedName,
    first_seen: Option<Timestamp>,
) -> Result<bool, StateError> {
    for AccessEdit { access: rights, .. } in records(context, lost, first_seen)? {
        let Some(freed) = &rights.usage.freed_name else { continue };
        let is_open = match rights.key_kept_apart(context.state)? {
            // The keys that must leave a taken name are withheld and listed by changes of their own.
            Some(_) => {
                !lost.is_taken || rights.machine != lost.from || rights.usage.joined_at > Some(freed.at)
            }
            None => !lost.is_taken && freed.accepted.is_empty() && !rights.may_hold_two(context.state)?,
        };
        if is_open || freed.has_both_names {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The records that may be that machine.
fn records<S: State>(
    context: &ApplyContext<'_, S>,
    lost: &FreedName,
    first_seen: Option<Timestamp>,
) -> Result<Vec<AccessEdit>, StateError> {
    let (mut found, Some(first_seen)) = (Vec::new(), first_seen) else { return Ok(Vec::new()) };
    let holder = known(context, &lost.from)?.map(|own| own.id);
    for id in find_by_name(context.state, &lost.from)? {
        let Some(machine) = lookup::machine(context.state, &id)? else { continue };
        let edit = AccessEdit::without_caller(context, &machine)?;
        let own =
            edit.access.usage.name_uses.get(&lost.from).map_or(machine.first_seen, |own| own.first_seen);
        // After a merge, a source of level 12 has only the time of the older record.
        let is_same = [own, machine.first_seen].contains(&first_seen) || (!lost.is_taken && first_seen < own);
        if is_same && own <= lost.at && (holder == Some(id) || edit.access.former_ids.contains(&lost.from)) {
            found.push(edit);
        }
    }
    Ok(found)
}

/// What is in doubt on this record; `None` if the cluster has repeated the rename in time.
fn doubt<S: State>(
    context: &ApplyContext<'_, S>,
    rights: &Rights,
    lost: &FreedName,
) -> Result<Option<FreedName>, StateError> {
    let means_it = |id| Ok::<_, StateError>(known(context, id)?.is_some_and(|own| own.id == rights.machine));
    let (until, is_late) = match rights.usage.name_uses.get(&lost.from) {
        Some(own) => (own.at.max(lost.at), own.last_arrival > lost.at),
        // Level 12 has not stored when it renamed a machine.
        None => {
            let until = recorded_since(context.state)?.max(lost.at);
            (until, rights.arrivals(context.state)?.iter().any(|at| lost.at < *at && *at <= until))
        }
    };
    let keeps_name = means_it(&lost.from)?;
    let is_renamed = !(keeps_name && rights.machine.has_host_of(&lost.from));
    if !is_renamed && (lost.to.has_host_of(&lost.from) || !means_it(&lost.to)?) {
        return Ok(Some(lost.clone()));
    }
    let at = if is_renamed && !is_late { until } else { lost.at };
    // Until the first salvage, a namesake's users could come by its name or by the rows of its key.
    let is_noted = rights.usage.freed_name.as_ref().is_some_and(|own| own.until >= until);
    let until = if is_noted { until } else { context.at };
    Ok((is_late || keeps_name).then(|| FreedName { at, until, has_both_names: keeps_name, ..lost.clone() }))
}
