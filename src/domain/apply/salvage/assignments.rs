//! Lost ends of assignments. Since the loss, sources may have replaced an assignment, or made it again.

use super::machines::known;
use crate::access::MachineAccess;
use crate::access::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::control::need::Demands;
use crate::access::releases::{FoundBy, found_at, released_at};
use crate::access::rights::Rights;
use crate::apply::ApplyContext;
use crate::apply::access::AccessEdit;
use crate::apply::control::need;
use crate::reports::lookup;
use crate::state::{State, StateError};
use crate::values::ids::{MachineId, Timestamp, UserName};

/// The edit that takes a leaver from the machine again, if it has come back to her while her release was lost. `ended` is her
/// assignment in the lost history. Releases are salvaged first.
pub(super) fn without_leaver<S: State>(
    context: &ApplyContext<'_, S>,
    name: &MachineId,
    ended: &Assignment,
) -> Result<Option<AccessEdit>, StateError> {
    if let Some((end, cause)) = ended.end
        && let Some(salvage) = found_at(context.state, FoundBy::Salvage, &ended.user)?
        && let Some(release) = released_at(context.state, &ended.user)?.filter(|at| *at <= salvage)
        && let Some(machine) = known(context, name)?
    {
        let mut edit = AccessEdit::without_caller(context, &machine)?;
        // Only a successor, who has a SID of her own, outlasts a release. A leaver's import seems to if a replay has moved its end.
        let has_own_sid = edit.access.successors_sid(context.state, ended, release)?.is_some();
        // On a retired machine, the release takes effect only with the reactivation.
        if end > release && cause != EndCause::Released && (has_own_sid || !ended.source.is_import()) {
            return Ok(None);
        }
        let is_meant = |rights: &Rights, own: &Assignment, at| {
            // A late release spares a successor with another SID.
            let is_spared = own.rights_from < at
                && rights.sid_of(own).is_some_and(|sid| rights.sid_of(ended) != Some(sid));
            at == release && own.rights_from <= salvage && !is_spared
        };
        let has_ended = edit.access.end_overlooked_leavers(context.state, is_meant, context.at)?;
        return Ok(has_ended.then_some(edit));
    }
    Ok(None)
}

/// Ends the assignment that has `ended` in the lost history. Returns whether anything has changed.
pub(super) fn end_assignment<S: State>(
    context: &mut ApplyContext<'_, S>,
    name: &MachineId,
    ended: &Assignment,
) -> Result<bool, StateError> {
    // An officer's end goes first, to keep its time. Another end would hide the leaver from her release.
    let is_by_officer = ended.ended_by_officer().is_some();
    let has_ended = is_by_officer && repeat_end(context, name, ended)?;
    match without_leaver(context, name, ended)? {
        Some(edit) => edit.finish(context).map(|()| true),
        None if is_by_officer => Ok(has_ended),
        None => repeat_end(context, name, ended),
    }
}

/// When the release of `user` at the time `at` has reached this machine. A salvage may pause after it has stored the release.
fn release_arrived_at<S: State>(
    context: &ApplyContext<'_, S>,
    access: &MachineAccess,
    user: &UserName,
    at: Timestamp,
) -> Result<Timestamp, StateError> {
    let theirs = access.assignments.iter().filter(|own| own.user == *user);
    let end = theirs.filter_map(Assignment::ended_by_officer).filter(|end| *end >= at).min();
    let salvage = found_at(context.state, FoundBy::Salvage, user)?.filter(|salvage| *salvage >= at);
    Ok(salvage.map_or(at, |salvage| salvage.max(end.unwrap_or(context.at))))
}

fn repeat_end<S: State>(
    context: &mut ApplyContext<'_, S>,
    name: &MachineId,
    ended: &Assignment,
) -> Result<bool, StateError> {
    let (Some(machine), Some((at, cause))) = (known(context, name)?, ended.end) else { return Ok(false) };
    let (mut edit, at) = (AccessEdit::without_caller(context, &machine)?, at.min(context.at));
    let access = &mut edit.access;
    let is_same = |own: &Assignment| {
        (&own.user, own.rights_from, own.source.kind())
            == (&ended.user, ended.rights_from, ended.source.kind())
    };
    let is_added_since = |own: &Assignment| {
        own.user == ended.user && matches!(own.source, AssignedBy::Officer(_)) && own.rights_from > at
    };
    // Once a release has taken effect here, only what came while it was lost is suspect. The rest is a successor's.
    let is_release = cause == EndCause::Released && released_at(context.state, &ended.user)? == Some(at);
    let suspect_until = match is_release && !access.current().any(is_same) {
        true => release_arrived_at(context, access, &ended.user, at)?,
        false => context.at,
    };
    let is_lost = !access.assignments.iter().any(is_same);
    let of_others =
        |own: &&Assignment| own.source.is_import() && own.user != ended.user && own.rights_from > at;
    let replaced =
        Vec::from_iter(access.assignments.iter().filter(of_others).filter_map(Assignment::reversible_end));
    let says_nothing_new = |own: &Assignment| match own.is_dated() {
        true => own.last <= ended.last,
        false => !ended.is_dated() && own.last == own.rights_from && !replaced.contains(&own.rights_from),
    };
    let is_barred = |own: &Assignment| {
        let is_repeated =
            is_lost && bars(ended, &own.source) && own.rights_from > at && says_nothing_new(own);
        own.user == ended.user
            && (ended.blocks_reassignment(&own.source) || is_repeated)
            && own.rights_from <= suspect_until
    };
    // Another import, an undo or a retirement may have ended it first. Unlike the word of an officer, those can be reversed.
    let may_return = |own: &Assignment| {
        own.reversible_end().is_some_and(|end| {
            // The end of an earlier retirement may be lost too.
            let was_current = end > at || own.end == Some((end, EndCause::Retired));
            (is_same(own) && ended.ended_by_officer().is_some()) || (was_current && is_barred(own))
        })
    };
    // The change about another of her names may have ended it, but not what stale sources have added since.
    let is_ended_late = |own: &Assignment| is_release && own.ended_by_officer() > Some(at);
    let has_ended =
        |own: &Assignment| is_same(own) && own.end.is_some() && !may_return(own) && !is_ended_late(own);
    if access.assignments.iter().any(|own| is_added_since(own) || has_ended(own)) {
        return Ok(false);
    }
    // A source that repeats itself does not undo the word of an officer. It does undo a lapse.
    let ends = |own: &Assignment| {
        (is_same(own) && (ended.ended_by_officer().is_some() || own.last <= at)) || is_barred(own)
    };
    let ends_any = access.current().any(ends) || access.assignments.iter().any(may_return);
    if ends_any {
        for own in access.assignments.iter_mut().filter(|own| may_return(own)) {
            (own.end, own.is_still_named) = (None, ended.is_still_named);
        }
        access.end(at, cause, ends);
        // The source chooses the time, and must not choose which keys need an approval.
        let policy = lookup::policy(context.state)?;
        need::keep_user(context, access, &Demands::of(&policy), (&ended.user, (context.at, cause)))?;
    }
    // The cluster may have lost the assignment too, and a source would make it again.
    let sources =
        [AssignedBy::Device(None), AssignedBy::Import { run: context.command.request, is_dated: false }];
    let theirs = || access.assignments.iter().filter(|own| own.user == ended.user);
    let lacks_bar = |source| match ended.blocks_reassignment(source) {
        true => !theirs().any(|own| own.blocks_reassignment(source)),
        false => bars(ended, source) && !theirs().any(|own| own.source.is_import() && own.is_still_named),
    };
    if is_lost && sources.iter().any(lacks_bar) {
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

/// Whether `source` is an import that would only repeat `ended`, which a device has contradicted.
fn bars(ended: &Assignment, source: &AssignedBy) -> bool {
    let is_contradicted = matches!(ended.end, Some((_, EndCause::Lapsed | EndCause::NewVolume)));
    is_contradicted && ended.is_still_named && ended.source.is_import() && source.is_import()
}
