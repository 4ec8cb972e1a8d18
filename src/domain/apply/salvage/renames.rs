//! Notes a [lost rename](crate::access::freed_name) on the record that had the old id then, whatever the cluster calls it by now.

use super::machines::{known, once_called};
use crate::access::freed_name::{FREED_NAMES_MAX, FreedName, NameUse, is_same_id};
use crate::access::guesses::Guess;
use crate::access::releases::recorded_since;
use crate::access::rights::Rights;
use crate::access::sources::renames_of;
use crate::apply::ApplyContext;
use crate::apply::access::AccessEdit;
use crate::apply::machines::{freed_names, guesses};
use crate::machines::MachineRecord;
use crate::policy::Domains;
use crate::reports::lookup;
use crate::state::{State, StateError};
use crate::values::ids::{KeyId, MachineId, Timestamp};

/// Notes `lost`, which is of the machine that was `first_seen` then, or has one of `keys`. Returns whether it is news.
pub(super) fn note<S: State>(
    context: &mut ApplyContext<'_, S>,
    lost: &FreedName,
    (first_seen, keys): (Option<Timestamp>, &[KeyId]),
) -> Result<bool, StateError> {
    let (holder, mut places, mut is_news) =
        (known(context, &lost.from)?.map(|own| own.id), Vec::new(), false);
    for key in keys {
        places.extend(lookup::key(context.state, *key)?.map(|key| key.machine));
    }
    let (domains, mut is_guess) = (&lookup::policy(context.state)?.domains, false);
    for id in once_called(context, &lost.from)? {
        let Some(machine) = lookup::machine(context.state, &id)? else { continue };
        let mut edit = AccessEdit::without_caller(context, &machine)?;
        let rights = &mut edit.access;
        // It is the doubt about a guess that the record has too. Refuting that brings one that an import can end.
        let is_meant = |own: &&Guess| {
            own.is_used()
                && !(lost.is_taken && own.said_by.is_none())
                && FreedName { is_of_guess: false, is_taken: lost.is_taken, ..own.doubt() } == *lost
        };
        if let Some(guess) = rights.usage.renames.guesses.iter().find(is_meant) {
            if lost.is_taken && !guess.was_reversed {
                guesses::note_moved(context, (&id, &lost.to), &guess.evidence)?;
                is_news = true;
            }
            is_guess = true;
            continue;
        }
        if (holder.as_ref() == Some(&id)
            || rights.former_ids.iter().any(|own| is_same_id(domains, own, &lost.from)))
            && (places.contains(&id)
                || first_seen.is_some_and(|at| has_age(domains, (&machine, rights), lost, at)))
            && doubt(context, domains, rights, lost)?.is_some_and(|new| rights.usage.renames.note(new))
        {
            edit.finish(context)?;
            is_news = true;
            // A merge may have stopped halfway.
            if lookup::access(context.state, &lost.to)?.is_some_and(|own| own.absorbing.as_ref() == Some(&id))
            {
                freed_names::share_doubt(context, (&id, &lost.to))?;
            }
        }
    }
    Ok(is_news
        || (!is_guess && !is_open(context, &lost.from, &lost.to)? && note_under_new_id(context, lost)?))
}

/// A record that has come back only under its new id is not in doubt, until a stale source renames it back.
fn note_under_new_id<S: State>(
    context: &mut ApplyContext<'_, S>,
    lost: &FreedName,
) -> Result<bool, StateError> {
    let Some(machine) = known(context, &lost.to)? else { return Ok(false) };
    let mut edit = AccessEdit::without_caller(context, &machine)?;
    let is_news = !edit.access.former_ids.iter().chain([&machine.id]).any(|id| id.has_host_of(&lost.from))
        && edit.access.usage.renames.note(FreedName { is_sorted: true, ..lost.clone() });
    if is_news {
        edit.finish(context)?;
    }
    Ok(is_news)
}

/// Whether this rename keeps a record in doubt.
pub(super) fn is_open<S: State>(
    context: &ApplyContext<'_, S>,
    from: &MachineId,
    to: &MachineId,
) -> Result<bool, StateError> {
    for id in once_called(context, from)? {
        let renames = renames_of(context.state, &id)?;
        if renames.open().count() == FREED_NAMES_MAX
            || renames.open().any(|own| (&own.from, &own.to) == (from, to))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether the record may be that of the machine of `lost`, which was `first_seen` then.
fn has_age(
    domains: &Domains,
    (machine, rights): (&MachineRecord, &Rights),
    lost: &FreedName,
    first_seen: Timestamp,
) -> bool {
    let used = use_of(domains, rights, &lost.from);
    let own = used.map_or(machine.first_seen, |own| own.first_seen);
    let is_same = [own, machine.first_seen].contains(&first_seen)
        // After a merge, a source of level 12 has only the time of the older record.
        || (!lost.is_taken && first_seen < own)
        // The cluster may have merged it with an earlier holder of the id.
        || (own < first_seen && used.is_some_and(|own| own.at > lost.at));
    is_same && own <= lost.at
}

/// The last use of the id `name`, in any spelling.
fn use_of<'r>(domains: &Domains, rights: &'r Rights, name: &MachineId) -> Option<&'r NameUse> {
    let uses = rights.usage.renames.uses.iter().filter(|(id, _)| is_same_id(domains, id, name));
    uses.map(|(_, own)| own).max_by_key(|own| own.at)
}

/// What is in doubt on this record; `None` if the cluster has repeated the rename in time, or has sorted the record.
fn doubt<S: State>(
    context: &ApplyContext<'_, S>,
    domains: &Domains,
    rights: &Rights,
    lost: &FreedName,
) -> Result<Option<FreedName>, StateError> {
    let renames = &rights.usage.renames;
    if renames.sorted_at >= Some(lost.at)
        && renames.lost.iter().any(|own| own.is_sorted && own.from == lost.from)
    {
        return Ok(None);
    }
    let (at, is_late) = match use_of(domains, rights, &lost.from) {
        Some(own) => {
            let mut others =
                renames.uses.iter().filter(|(id, _)| **id == lost.from || !is_same_id(domains, id, &lost.to));
            (own.at.max(lost.at), others.any(|(_, own)| own.last_arrival > lost.at))
        }
        // Level 12 has not stored when it renamed a machine.
        None => {
            let until = recorded_since(context.state)?.max(lost.at);
            (until, rights.arrivals(context.state)?.iter().any(|at| lost.at < *at && *at <= until))
        }
    };
    let keeps_name = known(context, &lost.from)?.is_some_and(|own| own.id == rights.machine);
    // It had given up the name before.
    if !keeps_name && at == lost.at {
        return Ok(None);
    }
    let has_old_id = keeps_name && rights.machine.has_host_of(&lost.from);
    let is_repeated = !lost.is_purge()
        && !has_old_id
        && rights.former_ids.iter().chain([&rights.machine]).any(|id| is_same_id(domains, id, &lost.to));
    Ok(if is_late || !is_repeated {
        Some(lost.clone())
    } else {
        keeps_name.then(|| FreedName { at, ..lost.clone() })
    })
}
