//! Stores the [users](crate::access::lost_users) that a machine had only in a lost history. A machine that the cluster lacks is
//! stored too, so that its endings hold when an import or a device brings it back.

use super::machines::known;
use super::people::machines_of;
use crate::access::assignments::Assignment;
use crate::access::lost_users::LostUser;
use crate::access::releases::{NameDigest, released_at};
use crate::access::rights::Rights;
use crate::access::witnesses::witnesses_of_id;
use crate::access::{FORMER_IDS_MAX, lookup};
use crate::apply::access::{AccessEdit, access_of};
use crate::apply::machines::machine;
use crate::apply::{ApplyContext, ApplyError};
use crate::machines::MachineRecord;
use crate::machines::reported::facts::{TEXT_MAX_BYTES, check_text};
use crate::salvage::{Cost, MachinePast, Subject};
use crate::state::{State, StateError};
use crate::values::ids::{MachineId, Timestamp, UserName};

/// So many users take about a KiB.
const USERS_PER_RECORD: usize = 10;
/// Most machines that are read at a release.
const MACHINES_READ_MAX: usize = 256;

/// Returns whether anything in `past` is news.
pub(super) fn note<S: State>(
    context: &mut ApplyContext<'_, S>,
    past: &MachinePast,
) -> Result<bool, ApplyError> {
    let mut is_news = false;
    if machines(context, past)?.is_empty() {
        check_text("domain", &past.domain, TEXT_MAX_BYTES)?;
        is_news = store_machine(context, past)?;
    }
    for machine in machines(context, past)? {
        let mut edit = AccessEdit::without_caller(context, &machine)?;
        let (lacking, mut releases) = (lacking(context, &edit.access, past)?, Vec::new());
        if lacking.is_empty() {
            continue;
        }
        for user in lacking {
            edit.access.usage.note_lost_user(user);
            user.name.note_former_user(context.state, user.since)?;
            releases.extend(user.name.released_at(context.state)?.filter(|at| user.since < *at));
        }
        end_leavers(context, &mut edit.access, &releases)?;
        edit.finish(context)?;
        is_news = true;
    }
    Ok(is_news)
}

/// Applies a salvaged release of `names` at the time `at` to the machines that have her from an earlier salvage. Its source may
/// know nothing of those.
pub(super) fn end_leaver<S: State>(
    context: &mut ApplyContext<'_, S>,
    names: &[UserName],
    at: Timestamp,
) -> Result<(), StateError> {
    for row in machines_of(context, names, MACHINES_READ_MAX)? {
        let mut edit = AccessEdit::without_caller(context, &context.state.required(&row.machine.row_key())?)?;
        if !edit.access.usage.lost_users.is_empty() && end_leavers(context, &mut edit.access, &[at])? {
            edit.finish(context)?;
        }
    }
    Ok(())
}

/// Ends what stale sources have added since these `releases`. Returns whether there was any.
fn end_leavers<S: State>(
    context: &ApplyContext<'_, S>,
    rights: &mut Rights,
    releases: &[Timestamp],
) -> Result<bool, StateError> {
    rights.end_overlooked_leavers(
        context.state,
        |_, own, at| own.rights_from > at && releases.contains(&at),
        context.at,
    )
}

/// It counts as an ending if it can take a key from a present user.
pub(super) fn cost<S: State>(context: &ApplyContext<'_, S>, past: &MachinePast) -> Result<Cost, StateError> {
    for machine in machines(context, past)? {
        let rights = Rights::read(context.state, &machine, context.at)?;
        let is_reinstalled = rights.usage.installations.iter().any(|own| own.began_at.is_some())
            || past.users.iter().any(|own| own.later_device.is_some());
        for own in rights.current() {
            if (is_reinstalled && own.source.is_import()) || released_at(context.state, &own.user)?.is_some()
            {
                return Ok(Cost::Endings(1));
            }
        }
    }
    Ok(Cost::Records(1 + (past.users.len() / USERS_PER_RECORD) as u64))
}

/// The records of the machine. It has several if a merge is lost.
fn machines<S: State>(
    context: &ApplyContext<'_, S>,
    past: &MachinePast,
) -> Result<Vec<MachineRecord>, StateError> {
    let (mut all, mut given_up) = (Vec::new(), Vec::new());
    for id in past.ids().take(1 + FORMER_IDS_MAX) {
        if let Some(machine) = known(context, id)?.filter(|own| !all.contains(own) && !given_up.contains(id))
            && !has_left(context, id, &machine, past)?
        {
            given_up.extend(
                lookup::access(context.state, &machine.id)?.into_iter().flat_map(|own| own.former_ids),
            );
            all.push(machine);
        }
    }
    Ok(all)
}

/// Whether `id` is a source's, and the lost history has taken it from `holder` to the machine of `past`.
fn has_left<S: State>(
    context: &ApplyContext<'_, S>,
    id: &MachineId,
    holder: &MachineRecord,
    past: &MachinePast,
) -> Result<bool, StateError> {
    Ok(id.is_source_id()
        && *id != past.machine
        && *id != holder.id
        && (holder.first_seen < past.first_seen
            || witnesses_of_id(&access_of(context, &holder.id)?.usage, id).await_undo(context.state)?))
}

/// The users of `past` of whom the machine knows less, unless they were erased since.
fn lacking<S: State>(
    context: &ApplyContext<'_, S>,
    rights: &Rights,
    past: &MachinePast,
) -> Result<Vec<LostUser>, StateError> {
    let (known, mut lacking) = (rights.all_users_ever(context.state, context.at)?, Vec::new());
    for new in &past.users {
        let (since, current_at) = (new.since.min(context.at), new.current_at.map(|at| at.min(context.at)));
        let has_ended_later = |own: &Assignment| {
            own.end.map(|(end, _)| end) >= current_at
                && Some(own.rights_from) <= current_at
                && NameDigest::of(&own.user) == new.name
        };
        let is_known = |old: &LostUser| {
            old.name == new.name
                && old.since <= since
                && (old.later_device.is_some() || new.later_device.is_none())
                && (old.current_at >= current_at || rights.assignments.iter().any(has_ended_later))
        };
        if !known.iter().any(is_known) && new.name.erased_at(context.state)? < Some(since) {
            lacking.push(LostUser { since, current_at, salvaged_at: context.at, ..*new });
        }
    }
    Ok(lacking)
}

/// Stores the machine unless it was purged, and returns whether it did.
fn store_machine<S: State>(
    context: &mut ApplyContext<'_, S>,
    past: &MachinePast,
) -> Result<bool, StateError> {
    for id in past.ids() {
        if Subject::Enrolment(id).decided_at(context.state)? > Some(past.first_seen) {
            return Ok(false);
        }
    }
    let id = machine::addressed(context, &past.machine, "")?;
    machine::note_machine(context, None, &id, Vec::new())?;
    machine::note_domain(context, &id, &past.domain).map(|()| true)
}
