//! Finds the renames that a lost correction of a key would have prevented.
//!
//! Suppose that the cluster has a key of PC-2 under PC-1, because the move was lost. An import that lists the key under
//! PC-2 then makes PC-1 look renamed. That record now holds two computers, as if a rename back had been
//! [lost](crate::access::records::renames).

use strongroom_values::ids::{MachineId, Timestamp};

use super::machines::{await_move, machines_once_called};
use crate::access::computer::Computer;
use crate::access::names::is_same_id;
use crate::access::records::guesses::{Evidence, Guess};
use crate::access::records::renames::LostRename;
use crate::apply::ApplyContext;
use crate::apply::access::{access_of, edit_id};
use crate::apply::machines::freed_names;
use crate::policy::Domains;
use crate::reports::lookup;
use crate::salvage::Misfiled;
use crate::state::StateError;

/// Marks the records that were wrongly renamed after the time `at` as in doubt. Returns whether there are any.
pub(super) fn apply(
    context: &mut ApplyContext<'_>,
    lost: &Misfiled,
    at: Timestamp,
) -> Result<bool, StateError> {
    let found = wrongly_renamed(context, lost, at)?;
    for (computer, reversal) in &found {
        edit_id(context, &computer.machine, |access| {
            access.usage.renames.note(reversal.clone());
        })?;
        if let Some(key) =
            lookup::key(context.state, lost.key_id)?.filter(|key| key.machine == computer.machine)
        {
            await_move(context, &key, None)?;
        }
        // An officer may have renamed it back already.
        freed_names::end_doubt_if_resolved(context, &computer.machine)?;
    }
    Ok(!found.is_empty())
}

/// Whether a wrongly renamed record is still in doubt.
pub(super) fn is_open(
    context: &ApplyContext<'_>,
    lost: &Misfiled,
    at: Timestamp,
) -> Result<bool, StateError> {
    Ok(wrongly_renamed(context, lost, at)?.iter().any(|(computer, reversal)| {
        computer.usage.renames.unreviewed_renames().any(|open| open.from == reversal.from)
    }))
}

/// Each record that was wrongly renamed after the time `at`, with the rename that would reverse the mistake.
pub(super) fn wrongly_renamed(
    context: &ApplyContext<'_>,
    lost: &Misfiled,
    at: Timestamp,
) -> Result<Vec<(Computer, LostRename)>, StateError> {
    let (mut ids, mut found) = (machines_once_called(context, &lost.from)?, Vec::new());
    ids.extend(lookup::key(context.state, lost.key_id)?.map(|key| key.machine));
    for id in ids {
        let computer = access_of(context, &id)?;
        if computer.former_ids.is_empty() && computer.absorbing.is_none() {
            continue;
        }
        let domains = crate::policy::in_force(context.state)?.domains.clone();
        let Some((from, to)) = wrong_rename(&domains, &computer, lost, at) else { continue };
        let renames = &computer.usage.renames;
        let is_used_since = renames.uses.get(from).is_some_and(|name_use| name_use.last_arrival > at)
            || renames.guesses.iter().any(|guess| guess.from == *from && guess.named_at > at);
        if !lost.leaves_nothing || is_used_since {
            let reversal = LostRename::new((to, from), false, at);
            found.push((computer, reversal));
        }
    }
    Ok(found)
}

/// The old and new ID of a rename that was inferred from the misfiled key, or that merged the computers which the key
/// moved between.
fn wrong_rename<'r>(
    domains: &Domains,
    computer: &'r Computer,
    lost: &Misfiled,
    at: Timestamp,
) -> Option<(&'r MachineId, &'r MachineId)> {
    let renames = &computer.usage.renames;
    let since = at.max(renames.reviewed_at.unwrap_or_default());
    // The rename is right if the source made it too, if the key was already on the right computer, or if it only added
    // the domain.
    let is_right = |guess: &Guess| {
        guess.to == lost.from
            || lost.to.as_ref().map_or(is_same_id(domains, &guess.from, &guess.to), |to| guess.from == *to)
    };
    let guess = renames
        .guesses
        .iter()
        .find(|guess| guess.evidence == Evidence::Key(lost.key_id) && guess.at > since && !is_right(guess));
    guess.map(|guess| (&guess.from, &guess.to)).or_else(|| {
        let ids = || [&computer.machine].into_iter().chain(&computer.absorbing).chain(&computer.former_ids);
        let matching_id = |name| ids().find(|id| !id.is_source_id() && is_same_id(domains, id, name));
        let (from, to) = (matching_id(&lost.from)?, matching_id(lost.to.as_ref()?)?);
        // Feature level 12 did not store the time of a rename.
        let last =
            [from, to].into_iter().filter_map(|id| renames.uses.get(id)).map(|name_use| name_use.at).max();
        (from != to && last.map_or(since == at, |renamed_at| renamed_at > since)).then_some((from, to))
    })
}
