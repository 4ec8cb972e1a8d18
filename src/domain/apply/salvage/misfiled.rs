//! Finds the renames that a lost correction of a key would have prevented.
//!
//! A source that has a misfiled key under its right name makes the wrong computer look renamed. That record then holds two computers,
//! as if the rename back had been [lost](crate::access::freed_name).

use super::machines::{await_move, once_called};
use crate::access::freed_name::{FreedName, is_same_id};
use crate::access::guesses::{Evidence, Guess};
use crate::access::rights::Rights;
use crate::apply::ApplyContext;
use crate::apply::access::{access_of, edit_id};
use crate::apply::machines::freed_names;
use crate::policy::Domains;
use crate::reports::lookup;
use crate::salvage::Misfiled;
use crate::state::{State, StateError};
use crate::values::ids::{MachineId, Timestamp};

/// Puts the records in doubt that were wrongly renamed after the time `at`. Returns whether there are any.
pub(super) fn note<S: State>(
    context: &mut ApplyContext<'_, S>,
    lost: &Misfiled,
    at: Timestamp,
) -> Result<bool, StateError> {
    let found = wrongly_renamed(context, lost, at)?;
    for (rights, way_back) in &found {
        edit_id(context, &rights.machine, |access| {
            access.usage.renames.note(way_back.clone());
        })?;
        if let Some(key) =
            lookup::key(context.state, lost.key_id)?.filter(|key| key.machine == rights.machine)
        {
            await_move(context, &key, None)?;
        }
        // An officer may have renamed it back already.
        freed_names::settle(context, &rights.machine)?;
    }
    Ok(!found.is_empty())
}

/// Whether one of those is still in doubt.
pub(super) fn is_open<S: State>(
    context: &ApplyContext<'_, S>,
    lost: &Misfiled,
    at: Timestamp,
) -> Result<bool, StateError> {
    Ok(wrongly_renamed(context, lost, at)?
        .iter()
        .any(|(rights, way_back)| rights.usage.renames.open().any(|own| own.from == way_back.from)))
}

/// Each such record, with the rename that would reverse the mistake.
pub(super) fn wrongly_renamed<S: State>(
    context: &ApplyContext<'_, S>,
    lost: &Misfiled,
    at: Timestamp,
) -> Result<Vec<(Rights, FreedName)>, StateError> {
    let (mut ids, mut found) = (once_called(context, &lost.from)?, Vec::new());
    ids.extend(lookup::key(context.state, lost.key_id)?.map(|key| key.machine));
    for id in ids {
        let rights = access_of(context, &id)?;
        if rights.former_ids.is_empty() && rights.absorbing.is_none() {
            continue;
        }
        let domains = lookup::policy(context.state)?.domains;
        let Some((from, to)) = wrong_rename(&domains, &rights, lost, at) else { continue };
        let renames = &rights.usage.renames;
        let is_used_since = renames.uses.get(from).is_some_and(|own| own.last_arrival > at)
            || renames.guesses.iter().any(|own| own.from == *from && own.named_at > at);
        if !lost.leaves_nothing || is_used_since {
            let way_back = FreedName::new((to, from), false, at);
            found.push((rights, way_back));
        }
    }
    Ok(found)
}

/// The old and the new id of a rename that rests on the key, or that has joined both ends of its move.
fn wrong_rename<'r>(
    domains: &Domains,
    rights: &'r Rights,
    lost: &Misfiled,
    at: Timestamp,
) -> Option<(&'r MachineId, &'r MachineId)> {
    let renames = &rights.usage.renames;
    let since = at.max(renames.sorted_at.unwrap_or_default());
    // The lost history has made the same rename, the key was in its place already, or only the domain has come.
    let is_right = |own: &Guess| {
        own.to == lost.from
            || lost.to.as_ref().map_or(is_same_id(domains, &own.from, &own.to), |to| own.from == *to)
    };
    let guess = renames
        .guesses
        .iter()
        .find(|own| own.evidence == Evidence::Key(lost.key_id) && own.at > since && !is_right(own));
    guess.map(|own| (&own.from, &own.to)).or_else(|| {
        let ids = || [&rights.machine].into_iter().chain(&rights.absorbing).chain(&rights.former_ids);
        let had = |name| ids().find(|id| !id.is_source_id() && is_same_id(domains, id, name));
        let (from, to) = (had(&lost.from)?, had(lost.to.as_ref()?)?);
        // Level 12 has not stored when it renamed a machine.
        let last = [from, to].into_iter().filter_map(|id| renames.uses.get(id)).map(|own| own.at).max();
        (from != to && last.map_or(since == at, |own| own > since)).then_some((from, to))
    })
}
