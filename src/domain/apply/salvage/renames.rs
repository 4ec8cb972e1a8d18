//! Stores a [lost rename](crate::access::records::renames) on the record that had the old ID at the time, whatever that
//! record is called now. The record is then *in doubt*: it may hold two computers.

use strongroom_values::ids::{KeyId, MachineId, Timestamp};

use super::machines::{find_machine, machines_once_called};
use crate::access::computer::Computer;
use crate::access::matching::sources::renames_of;
use crate::access::names::is_same_id;
use crate::access::records::guesses::Guess;
use crate::access::records::releases::recorded_since;
use crate::access::records::renames::{LOST_RENAMES_MAX, LostRename, NameUse};
use crate::apply::ApplyContext;
use crate::apply::access::AccessEdit;
use crate::apply::machines::{freed_names, guesses};
use crate::machines::MachineRecord;
use crate::policy::Domains;
use crate::reports::lookup;
use crate::state::StateError;

/// Stores `lost` on the computer that matches `first_seen` or has one of the `keys`. Returns whether anything changed.
pub(super) fn note(
    context: &mut ApplyContext<'_>,
    lost: &LostRename,
    (first_seen, keys): (Option<Timestamp>, &[KeyId]),
) -> Result<bool, StateError> {
    let (holder, mut key_holders, mut has_changed) =
        (find_machine(context, &lost.from)?.map(|machine| machine.id), Vec::new(), false);
    for key in keys {
        key_holders.extend(lookup::key(context.state, *key)?.map(|key| key.machine));
    }
    let (domains, mut is_guess) = (&crate::policy::in_force(context.state)?.domains, false);
    for id in machines_once_called(context, &lost.from)? {
        let Some(machine) = lookup::machine(context.state, &id)? else { continue };
        let mut edit = AccessEdit::without_caller(context, &machine)?;
        let computer = &mut edit.access;
        // The lost rename may be the doubt from a refuted guess that this record also has. Refute that guess instead,
        // because an import can resolve the resulting doubt.
        let is_same_guess = |guess: &&Guess| {
            guess.is_used()
                && !(lost.is_taken && guess.said_by.is_none())
                && LostRename { is_of_guess: false, is_taken: lost.is_taken, ..guess.doubt() } == *lost
        };
        if let Some(guess) = computer.usage.renames.guesses.iter().find(is_same_guess) {
            if lost.is_taken && !guess.was_reversed {
                guesses::note_moved(context, (&id, &lost.to), &guess.evidence)?;
                has_changed = true;
            }
            is_guess = true;
            continue;
        }
        if (holder.as_ref() == Some(&id)
            || computer.former_ids.iter().any(|former| is_same_id(domains, former, &lost.from)))
            && (key_holders.contains(&id)
                || first_seen.is_some_and(|at| matches_first_seen(domains, (&machine, computer), lost, at)))
            && remaining_doubt(context, domains, computer, lost)?
                .is_some_and(|new| computer.usage.renames.note(new))
        {
            edit.finish(context)?;
            has_changed = true;
            // A merge may have stopped halfway.
            if lookup::access(context.state, &lost.to)?
                .is_some_and(|access| access.absorbing.as_ref() == Some(&id))
            {
                freed_names::share_doubt(context, (&id, &lost.to))?;
            }
        }
    }
    Ok(has_changed
        || (!is_guess && !is_open(context, &lost.from, &lost.to)? && note_under_new_id(context, lost)?))
}

/// Stores `lost` on a record that was recreated only under its new ID. That record is not in doubt unless a stale
/// import or device renames it back.
fn note_under_new_id(context: &mut ApplyContext<'_>, lost: &LostRename) -> Result<bool, StateError> {
    let Some(machine) = find_machine(context, &lost.to)? else { return Ok(false) };
    let mut edit = AccessEdit::without_caller(context, &machine)?;
    let has_changed =
        !edit.access.former_ids.iter().chain([&machine.id]).any(|id| id.has_host_of(&lost.from))
            && edit.access.usage.renames.note(LostRename { is_reviewed: true, ..lost.clone() });
    if has_changed {
        edit.finish(context)?;
    }
    Ok(has_changed)
}

/// Whether this rename keeps a record in doubt.
pub(super) fn is_open(
    context: &ApplyContext<'_>,
    from: &MachineId,
    to: &MachineId,
) -> Result<bool, StateError> {
    for id in machines_once_called(context, from)? {
        let renames = renames_of(context.state, &id)?;
        if renames.unreviewed_renames().count() == LOST_RENAMES_MAX
            || renames.unreviewed_renames().any(|open| (&open.from, &open.to) == (from, to))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether the record may be the computer of `lost`, which the source first saw at `first_seen`.
fn matches_first_seen(
    domains: &Domains,
    (machine, computer): (&MachineRecord, &Computer),
    lost: &LostRename,
    first_seen: Timestamp,
) -> bool {
    let used = last_use_of(domains, computer, &lost.from);
    let id_first_seen = used.map_or(machine.first_seen, |name_use| name_use.first_seen);
    let is_same = [id_first_seen, machine.first_seen].contains(&first_seen)
        // After a merge, a source at feature level 12 has only the time of the older record.
        || (!lost.is_taken && first_seen < id_first_seen)
        // The cluster may have merged the computer with an earlier one that had the ID.
        || (id_first_seen < first_seen && used.is_some_and(|name_use| name_use.at > lost.at));
    is_same && id_first_seen <= lost.at
}

/// The last use of the id `name`, in any spelling.
fn last_use_of<'r>(domains: &Domains, computer: &'r Computer, name: &MachineId) -> Option<&'r NameUse> {
    let uses = computer.usage.renames.uses.iter().filter(|(id, _)| is_same_id(domains, id, name));
    uses.map(|(_, name_use)| name_use).max_by_key(|name_use| name_use.at)
}

/// The doubt to store on this record. `None` if the cluster repeated the rename in time, or an officer has reviewed the
/// record.
fn remaining_doubt(
    context: &ApplyContext<'_>,
    domains: &Domains,
    computer: &Computer,
    lost: &LostRename,
) -> Result<Option<LostRename>, StateError> {
    let renames = &computer.usage.renames;
    if renames.reviewed_at >= Some(lost.at)
        && renames.lost.iter().any(|rename| rename.is_reviewed && rename.from == lost.from)
    {
        return Ok(None);
    }
    let (at, is_late) = match last_use_of(domains, computer, &lost.from) {
        Some(name_use) => {
            let mut others =
                renames.uses.iter().filter(|(id, _)| **id == lost.from || !is_same_id(domains, id, &lost.to));
            (name_use.at.max(lost.at), others.any(|(_, name_use)| name_use.last_arrival > lost.at))
        }
        // Feature level 12 did not store the time of a rename.
        None => {
            let until = recorded_since(context.state)?.max(lost.at);
            (until, computer.arrivals(context.state)?.iter().any(|at| lost.at < *at && *at <= until))
        }
    };
    let keeps_name = find_machine(context, &lost.from)?.is_some_and(|machine| machine.id == computer.machine);
    // The record had given up the name before the lost rename.
    if !keeps_name && at == lost.at {
        return Ok(None);
    }
    let has_old_id = keeps_name && computer.machine.has_host_of(&lost.from);
    let is_repeated = !lost.is_purge()
        && !has_old_id
        && computer.former_ids.iter().chain([&computer.machine]).any(|id| is_same_id(domains, id, &lost.to));
    // The repeated rename was too late if a key, user or label arrived between the lost rename and the repetition.
    Ok(if is_late || !is_repeated {
        Some(lost.clone())
    } else {
        keeps_name.then(|| LostRename { at, ..lost.clone() })
    })
}
