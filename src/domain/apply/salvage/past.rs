//! Stores the [users](crate::access::updates::salvage::lost_users) that a computer had only in the source of a salvage. A computer that
//! the cluster lacks is stored too, so that its lost revocations still apply when an import or a device brings it back.

use strongroom_values::ids::{MachineId, Timestamp, UserName};
use strongroom_values::limits::{TEXT_MAX_BYTES, check_text};

use super::machines::find_machine;
use super::people::machines_of;
use crate::access::computer::Computer;
use crate::access::lookup;
use crate::access::records::assignments::Assignment;
use crate::access::records::lost_users::LostUser;
use crate::access::records::machine_access::FORMER_IDS_MAX;
use crate::access::records::releases::{NameDigest, released_at};
use crate::access::records::witnesses::imports_supporting_id;
use crate::apply::access::{AccessEdit, access_of};
use crate::apply::machines::machine;
use crate::apply::{ApplyContext, ApplyError};
use crate::machines::MachineRecord;
use crate::salvage::{Cost, MachinePast, Subject};
use crate::state::{RowsExt as _, StateError};

/// This many users take about 1 KiB, and count as one record of the quota.
const USERS_PER_RECORD: usize = 10;
/// The maximum number of computers that are read for one release.
const MACHINES_READ_MAX: usize = 256;

/// Stores `past`, and returns whether any of it was new.
pub(super) fn apply(context: &mut ApplyContext<'_>, past: &MachinePast) -> Result<bool, ApplyError> {
    let mut is_news = false;
    if records_of(context, past)?.is_empty() {
        check_text("domain", &past.domain, TEXT_MAX_BYTES)?;
        is_news = store_machine(context, past)?;
    }
    for machine in records_of(context, past)? {
        let mut edit = AccessEdit::without_caller(context, &machine)?;
        let (missing, mut releases) = (missing_users(context, &edit.access, past)?, Vec::new());
        if missing.is_empty() {
            continue;
        }
        for user in missing {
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

/// Applies a salvaged release of `names` at the time `at` to the computers on which an earlier salvage recorded that
/// person. The source of the release may not know those computers.
pub(super) fn end_leaver(
    context: &mut ApplyContext<'_>,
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

/// Ends the assignments that stale imports or devices have added since these `releases`. Returns whether there were
/// any.
fn end_leavers(
    context: &ApplyContext<'_>,
    computer: &mut Computer,
    releases: &[Timestamp],
) -> Result<bool, StateError> {
    computer.end_overlooked_leavers(
        context.state,
        |_, assignment, at| assignment.rights_from > at && releases.contains(&at),
        context.at,
    )
}

/// The quota cost of `past`. It counts as removing access if it can take a key from a current user.
pub(super) fn cost(context: &ApplyContext<'_>, past: &MachinePast) -> Result<Cost, StateError> {
    for machine in records_of(context, past)? {
        let computer = Computer::read(context.state, &machine, context.at)?;
        let is_reinstalled =
            computer.usage.installations.iter().any(|installation| installation.began_at.is_some())
                || past.users.iter().any(|user| user.later_device.is_some());
        for assignment in computer.current() {
            if (is_reinstalled && assignment.source.is_import())
                || released_at(context.state, &assignment.user)?.is_some()
            {
                return Ok(Cost::Endings(1));
            }
        }
    }
    Ok(Cost::Records(1 + (past.users.len() / USERS_PER_RECORD) as u64))
}

/// The cluster's records of the computer. There are several if a merge was lost.
fn records_of(context: &ApplyContext<'_>, past: &MachinePast) -> Result<Vec<MachineRecord>, StateError> {
    let (mut records, mut given_up) = (Vec::new(), Vec::new());
    for id in past.ids().take(1 + FORMER_IDS_MAX) {
        if let Some(machine) =
            find_machine(context, id)?.filter(|record| !records.contains(record) && !given_up.contains(id))
            && !has_lost_external_id(context, id, &machine, past)?
        {
            given_up.extend(
                lookup::access(context.state, &machine.id)?.into_iter().flat_map(|access| access.former_ids),
            );
            records.push(machine);
        }
    }
    Ok(records)
}

/// Whether `id` is an external system's ID that a lost change moved from `holder` to the computer of `past`.
fn has_lost_external_id(
    context: &ApplyContext<'_>,
    id: &MachineId,
    holder: &MachineRecord,
    past: &MachinePast,
) -> Result<bool, StateError> {
    Ok(id.is_source_id()
        && *id != past.machine
        && *id != holder.id
        && (holder.first_seen < past.first_seen
            || imports_supporting_id(&access_of(context, &holder.id)?.usage, id)
                .await_undo(context.state)?))
}

/// The users about whom `past` knows more than the computer's record does, except those who have been erased since.
fn missing_users(
    context: &ApplyContext<'_>,
    computer: &Computer,
    past: &MachinePast,
) -> Result<Vec<LostUser>, StateError> {
    let (known_users, mut missing) = (computer.all_users_ever(context.state, context.at)?, Vec::new());
    for new in &past.users {
        let (since, current_at) = (new.since.min(context.at), new.current_at.map(|at| at.min(context.at)));
        let has_ended_later = |assignment: &Assignment| {
            assignment.end.map(|(end, _)| end) >= current_at
                && Some(assignment.rights_from) <= current_at
                && NameDigest::of(&assignment.user) == new.name
        };
        let is_known = |old: &LostUser| {
            old.name == new.name
                && old.since <= since
                && (old.later_device.is_some() || new.later_device.is_none())
                && (old.current_at >= current_at || computer.assignments.iter().any(has_ended_later))
        };
        if !known_users.iter().any(is_known) && new.name.erased_at(context.state)? < Some(since) {
            missing.push(LostUser { since, current_at, salvaged_at: context.at, ..*new });
        }
    }
    Ok(missing)
}

/// Stores the computer, unless it was purged, released or had its device revoked after the source first saw it. Returns
/// whether it was stored.
fn store_machine(context: &mut ApplyContext<'_>, past: &MachinePast) -> Result<bool, StateError> {
    for id in past.ids() {
        if Subject::Enrolment(id).decided_at(context.state)? > Some(past.first_seen) {
            return Ok(false);
        }
    }
    let id = machine::resolve_and_note(context, &past.machine, "")?;
    machine::note_machine(context, None, &id)?;
    machine::note_domain(context, &id, &past.domain).map(|()| true)
}
