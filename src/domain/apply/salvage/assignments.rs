//! Salvages the ends of assignments. Since the change was lost, imports or devices may have replaced an assignment, or
//! created it again.

use strongroom_values::ids::{MachineId, Timestamp, UserName};

use super::machines::find_machine;
use crate::access::MachineAccess;
use crate::access::approvals::need::ApprovalPatterns;
use crate::access::computer::Computer;
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::releases::{FoundBy, found_at, released_at};
use crate::apply::ApplyContext;
use crate::apply::access::AccessEdit;
use crate::apply::control::need;
use crate::state::StateError;

/// The edit that unassigns a leaver again, if the computer was reassigned to them while the release of their name was
/// lost. `ended` is the leaver's assignment in the source of the salvage. Releases are salvaged before assignments.
pub(super) fn without_leaver(
    context: &ApplyContext<'_>,
    name: &MachineId,
    ended: &Assignment,
) -> Result<Option<AccessEdit>, StateError> {
    if let Some((end, cause)) = ended.end
        && let Some(salvage) = found_at(context.state, FoundBy::Salvage, &ended.user)?
        && let Some(release) = released_at(context.state, &ended.user)?.filter(|at| *at <= salvage)
        && let Some(machine) = find_machine(context, name)?
    {
        let mut edit = AccessEdit::without_caller(context, &machine)?;
        // Only the name's next holder, who has a different SID, stays assigned after a release. A leaver's imported
        // assignment can look the same if a replay has moved its end.
        let has_own_sid = edit.access.successors_sid(context.state, ended, release)?.is_some();
        // On a retired computer, the release takes effect only at reactivation.
        if end > release && cause != EndCause::Released && (has_own_sid || !ended.source.is_import()) {
            return Ok(None);
        }
        let is_of_leaver = |computer: &Computer, assignment: &Assignment, at| {
            // A late release spares the name's next holder if their SID differs.
            let is_spared = assignment.rights_from < at
                && computer.sid_of(assignment).is_some_and(|sid| computer.sid_of(ended) != Some(sid));
            at == release && assignment.rights_from <= salvage && !is_spared
        };
        let has_ended = edit.access.end_overlooked_leavers(context.state, is_of_leaver, context.at)?;
        return Ok(has_ended.then_some(edit));
    }
    Ok(None)
}

/// Ends the cluster's counterpart of `ended`, an assignment in the source of the salvage. Returns whether anything
/// changed.
pub(super) fn end_assignment(
    context: &mut ApplyContext<'_>,
    name: &MachineId,
    ended: &Assignment,
) -> Result<bool, StateError> {
    // An end by an officer is applied first, so that it keeps its time. Any other end comes second, because it would
    // hide the leaver's assignment from the release.
    let is_by_officer = ended.ended_by_officer().is_some();
    let has_ended = is_by_officer && reapply_end(context, name, ended)?;
    match without_leaver(context, name, ended)? {
        Some(edit) => edit.finish(context).map(|()| true),
        None if is_by_officer => Ok(has_ended),
        None => reapply_end(context, name, ended),
    }
}

/// When the release of `user`, made at the time `at`, took effect on this computer. A salvage may be interrupted
/// between storing the release and applying it here.
fn release_arrived_at(
    context: &ApplyContext<'_>,
    access: &MachineAccess,
    user: &UserName,
    at: Timestamp,
) -> Result<Timestamp, StateError> {
    let of_user = access.assignments.iter().filter(|assignment| assignment.user == *user);
    let end = of_user.filter_map(Assignment::ended_by_officer).filter(|end| *end >= at).min();
    let salvage = found_at(context.state, FoundBy::Salvage, user)?.filter(|salvage| *salvage >= at);
    Ok(salvage.map_or(at, |salvage| salvage.max(end.unwrap_or(context.at))))
}

fn reapply_end(
    context: &mut ApplyContext<'_>,
    name: &MachineId,
    ended: &Assignment,
) -> Result<bool, StateError> {
    let (Some(machine), Some((at, cause))) = (find_machine(context, name)?, ended.end) else {
        return Ok(false);
    };
    let (mut edit, at) = (AccessEdit::without_caller(context, &machine)?, at.min(context.at));
    let access = &mut edit.access;
    let is_same = |stored: &Assignment| {
        (&stored.user, stored.rights_from, stored.source.kind())
            == (&ended.user, ended.rights_from, ended.source.kind())
    };
    let is_added_since = |stored: &Assignment| {
        stored.user == ended.user
            && matches!(stored.source, AssignedBy::Officer(_))
            && stored.rights_from > at
    };
    // Once a release has taken effect here, only assignments made while it was lost are suspect. Later ones belong to
    // the name's next holder.
    let is_release = cause == EndCause::Released && released_at(context.state, &ended.user)? == Some(at);
    let suspect_until = match is_release && !access.current().any(is_same) {
        true => release_arrived_at(context, access, &ended.user, at)?,
        false => context.at,
    };
    let is_missing = !access.assignments.iter().any(is_same);
    let is_later_import_of_other_user = |stored: &&Assignment| {
        stored.source.is_import() && stored.user != ended.user && stored.rights_from > at
    };
    let replaced = Vec::from_iter(
        access
            .assignments
            .iter()
            .filter(is_later_import_of_other_user)
            .filter_map(Assignment::reversible_end),
    );
    let says_nothing_new = |stored: &Assignment| match stored.is_dated() {
        true => stored.last <= ended.last,
        false => {
            !ended.is_dated() && stored.last == stored.rights_from && !replaced.contains(&stored.rights_from)
        }
    };
    let is_blocked = |stored: &Assignment| {
        let is_repeated = is_missing
            && blocks_stale_import(ended, &stored.source)
            && stored.rights_from > at
            && says_nothing_new(stored);
        stored.user == ended.user
            && (ended.blocks_reassignment(&stored.source) || is_repeated)
            && stored.rights_from <= suspect_until
    };
    // Another import, an undo or a retirement may have ended the assignment first. Unlike an officer's decision, those
    // can be reversed.
    let may_return = |stored: &Assignment| {
        stored.reversible_end().is_some_and(|end| {
            // The end of an earlier retirement may be lost too.
            let was_current = end > at || stored.end == Some((end, EndCause::Retired));
            (is_same(stored) && ended.ended_by_officer().is_some()) || (was_current && is_blocked(stored))
        })
    };
    // The change for another of the user's names may have ended this assignment, but not those that stale imports or
    // devices have added since.
    let is_ended_late = |stored: &Assignment| is_release && stored.ended_by_officer() > Some(at);
    let has_ended = |stored: &Assignment| {
        is_same(stored) && stored.end.is_some() && !may_return(stored) && !is_ended_late(stored)
    };
    if access.assignments.iter().any(|stored| is_added_since(stored) || has_ended(stored)) {
        return Ok(false);
    }
    // An import or device that names the user again does not override an officer's decision, but does override an
    // expiry.
    let must_end = |stored: &Assignment| {
        (is_same(stored) && (ended.ended_by_officer().is_some() || stored.last <= at)) || is_blocked(stored)
    };
    let ends_any = access.current().any(must_end) || access.assignments.iter().any(may_return);
    if ends_any {
        for stored in access.assignments.iter_mut().filter(|stored| may_return(stored)) {
            (stored.end, stored.is_still_named) = (None, ended.is_still_named);
        }
        access.end(at, cause, must_end);
        // Use the current time: the untrusted source chooses `at`, and must not control which keys require approval.
        let policy = crate::policy::in_force(context.state)?;
        need::keep_user(context, access, &ApprovalPatterns::of(&policy), (&ended.user, (context.at, cause)))?;
    }
    // The cluster may have lost the assignment itself. Store it as ended, or an import or device would create it again.
    let sources =
        [AssignedBy::Device(None), AssignedBy::Import { run: context.command.request, is_dated: false }];
    let of_user = || access.assignments.iter().filter(|stored| stored.user == ended.user);
    let lacks_block = |source| match ended.blocks_reassignment(source) {
        true => !of_user().any(|stored| stored.blocks_reassignment(source)),
        false => {
            blocks_stale_import(ended, source)
                && !of_user().any(|stored| stored.source.is_import() && stored.is_still_named)
        }
    };
    if is_missing && sources.iter().any(lacks_block) {
        let (first, last, rights_from) = (ended.first.min(at), ended.last.min(at), ended.rights_from.min(at));
        access.assignments.push(Assignment {
            first,
            last,
            rights_from,
            end: Some((at, cause)),
            ..ended.clone()
        });
    } else if !ends_any {
        return Ok(false);
    }
    edit.finish(context).map(|()| true)
}

/// Whether `source` is an import that would only repeat `ended`, an imported assignment that a device has contradicted.
fn blocks_stale_import(ended: &Assignment, source: &AssignedBy) -> bool {
    let is_contradicted = matches!(ended.end, Some((_, EndCause::Lapsed | EndCause::NewVolume)));
    is_contradicted && ended.is_still_named && ended.source.is_import() && source.is_import()
}
