//! Lost changes of machines, their users and their keys. A machine that the cluster does not know has no right to end.

use crate::access::MachineAccess;
use crate::access::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::control::need::{Demands, KeyPast};
use crate::access::life::{Loss, RetiredBy};
use crate::access::names::resolve;
use crate::access::releases::{FoundBy, found_at, released_at};
use crate::access::rights::Rights;
use crate::apply::access::{AccessEdit, access_of, edit, edit_id};
use crate::apply::control::need;
use crate::apply::keys::copies;
use crate::apply::keys::refile::{self, Verdict};
use crate::apply::machines::life;
use crate::apply::{ApplyContext, ApplyError, check_reason};
use crate::audit::AuditEvent;
use crate::keys::sources::Withdrawal;
use crate::keys::{KeyRecord, KeyState};
use crate::machines::MachineRecord;
use crate::reports::lookup;
use crate::salvage::AwaitedPast;
use crate::state::growth::AddedRow as _;
use crate::state::{State, StateError};
use crate::values::ids::{Invalid, KeyId, MachineId, Timestamp, UserName};
use crate::values::sealed::Fingerprint;

/// The machine that `name` means.
pub(super) fn known<S: State>(
    context: &ApplyContext<'_, S>,
    name: &MachineId,
) -> Result<Option<MachineRecord>, StateError> {
    lookup::machine(context.state, &resolve(context.state, name, "")?.id())
}

/// The edit that takes a leaver from the machine again, if it has come back to her while her release was lost. `ended` is her
/// assignment in the lost history. Releases are salvaged first.
pub(super) fn without_leaver<S: State>(
    context: &ApplyContext<'_, S>,
    name: &MachineId,
    ended: &Assignment,
) -> Result<Option<AccessEdit>, StateError> {
    if let Some((end, _)) = ended.end
        && let Some(salvage) = found_at(context.state, FoundBy::Salvage, &ended.user)?
        && let Some(release) = released_at(context.state, &ended.user)?.filter(|at| *at <= salvage)
        && let Some(machine) = known(context, name)?
    {
        let mut edit = AccessEdit::without_caller(context, &machine)?;
        // Only a successor, who has a SID of her own, outlasts a release. A leaver's import seems to if a replay has moved its end.
        let has_own_sid = match edit.access.sid_of(ended) {
            Some(sid) => released_at(context.state, sid)? != Some(release),
            None => false,
        };
        if end > release && (has_own_sid || !ended.source.is_import()) {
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
    let (access, at) = (MachineAccess::read(context.state, &machine, context.at)?, at.min(context.at));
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
        true => release_arrived_at(context, &access, &ended.user, at)?,
        false => context.at,
    };
    let is_barred = |own: &Assignment| {
        own.user == ended.user && ended.blocks_reassignment(&own.source) && own.rights_from <= suspect_until
    };
    // Another import, an undo or a retirement may have ended it first. Unlike the word of an officer, those can be reversed.
    let may_return = |own: &Assignment| {
        own.reversible_end().is_some_and(|end| {
            (is_same(own) && ended.ended_by_officer().is_some()) || (end > at && is_barred(own))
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
        // The source chooses the time, and must not choose which keys need an approval.
        let (mut edit, policy) =
            (AccessEdit::without_caller(context, &machine)?, lookup::policy(context.state)?);
        for own in edit.access.assignments.iter_mut().filter(|own| may_return(own)) {
            (own.end, own.is_still_named) = (None, ended.is_still_named);
        }
        edit.access.end(at, cause, ends);
        need::keep_user(
            context,
            &mut edit.access,
            &Demands::of(&policy),
            (&ended.user, (context.at, cause)),
        )?;
        edit.finish(context)?;
    }
    // The cluster may have lost the assignment too, and a source would make it again.
    let now = access_of(context, &machine.id)?;
    let sources =
        [AssignedBy::Device(None), AssignedBy::Import { run: context.command.request, is_dated: false }];
    let lacks_block = !now.assignments.iter().any(is_same)
        && sources.iter().any(|source| {
            ended.blocks_reassignment(source)
                && !now
                    .assignments
                    .iter()
                    .any(|own| own.user == ended.user && own.blocks_reassignment(source))
        });
    if lacks_block {
        let (first, last, rights_from) = (ended.first.min(at), ended.last.min(at), ended.rights_from.min(at));
        let kept = Assignment { first, last, rights_from, end: Some((at, cause)), ..ended.clone() };
        edit(context, &machine, |access| access.assignments.push(kept))?;
    }
    Ok(ends_any || lacks_block)
}

/// Notes that `keys` count as seen from the time `at`. Returns whether that is news.
pub(super) fn disclose<S: State>(
    context: &mut ApplyContext<'_, S>,
    keys: &[KeyId],
    at: Timestamp,
) -> Result<bool, StateError> {
    let mut is_news = false;
    for id in keys {
        if let Some(key) = lookup::key(context.state, *id)?.filter(|key| key.state == KeyState::Active) {
            copies::disclose(context, &key, at)?;
            is_news = true;
        }
    }
    Ok(is_news)
}

/// Keeps the lost evidence: the last report before the loss may be lost too.
pub(super) fn lose<S: State>(
    context: &mut ApplyContext<'_, S>,
    name: &MachineId,
    loss: &Loss,
) -> Result<(), ApplyError> {
    check(&loss.reason)?;
    let Some(machine) = known(context, name)? else { return Ok(()) };
    let lost_at = loss.at.min(context.at);
    let last_report = loss.last_report.map(|(at, was_encrypted)| (at.min(lost_at), was_encrypted));
    let kept = Loss { at: lost_at, reason: loss.reason.clone(), last_report };
    if MachineAccess::read(context.state, &machine, context.at)?.life.loss.is_none() {
        edit(context, &machine, |access| access.life.loss = Some(kept))?;
        let (reason, was_encrypted) =
            (loss.reason.clone(), last_report.map(|(_, was_encrypted)| was_encrypted));
        context.audit(AuditEvent::MachineLost { machine: machine.id, lost_at, reason, was_encrypted });
    }
    Ok(())
}

/// The machine, unless its device has called since the time `at`. That would have ended its retirement.
pub(super) fn unused_since<S: State>(
    context: &ApplyContext<'_, S>,
    name: &MachineId,
    at: Timestamp,
) -> Result<Option<MachineRecord>, StateError> {
    let Some(machine) = known(context, name)? else { return Ok(None) };
    let contact = lookup::last_contact(context.state, &machine.id)?;
    Ok(contact.is_none_or(|contact| contact.at <= at).then_some(machine))
}

/// The retirement begins now, so that a forged one does not shorten the wait for a purge.
pub(super) fn retire<S: State>(
    context: &mut ApplyContext<'_, S>,
    name: &MachineId,
    cause: RetiredBy,
    reason: &str,
    at: Timestamp,
) -> Result<(), ApplyError> {
    check(reason)?;
    let Some(machine) = unused_since(context, name, at)? else { return Ok(()) };
    let mut edit = AccessEdit::without_caller(context, &machine)?;
    life::retire(context, &mut edit, cause, reason)?;
    Ok(edit.finish(context)?)
}

/// No disk proves that two officers agreed, so the keys stay. Its device was revoked by a change of its own.
pub(super) fn retire_purged<S: State>(
    context: &mut ApplyContext<'_, S>,
    name: &MachineId,
    at: Timestamp,
) -> Result<(), ApplyError> {
    retire(context, name, RetiredBy::Officer, "it was purged in a history that the cluster has lost", at)
}

pub(super) fn withdraw_key<S: State>(
    context: &mut ApplyContext<'_, S>,
    id: KeyId,
    fingerprint: Fingerprint,
    reason: &str,
) -> Result<(), ApplyError> {
    check(reason)?;
    let is_meant = |key: KeyRecord| key.fingerprint == fingerprint && key.state != KeyState::Withdrawn;
    if lookup::key(context.state, id)?.is_some_and(is_meant) {
        refile::change_state(context, id, Verdict::Withdrawn(Withdrawal::ByOfficer), reason)?;
    }
    Ok(())
}

/// Keeps the past of a lost secret until it comes back. Returns whether that is news.
pub(super) fn await_key<S: State>(
    context: &mut ApplyContext<'_, S>,
    secret: Fingerprint,
    lost: &KeyPast,
) -> Result<bool, StateError> {
    let before = AwaitedPast::of(context.state, secret)?.unwrap_or_default();
    let mut past = before.clone();
    past.join(lost);
    let is_news = past != before;
    if is_news {
        AwaitedPast { past }.put(context.state, &secret.0);
    }
    Ok(is_news)
}

/// The key `id`, if it is still filed under `name`.
pub(super) fn still_on<S: State>(
    context: &ApplyContext<'_, S>,
    id: KeyId,
    name: &MachineId,
) -> Result<Option<KeyRecord>, StateError> {
    let machine = resolve(context.state, name, "")?.id();
    Ok(lookup::key(context.state, id)?.filter(|key| key.machine == machine))
}

/// A move would give the key to the users of another machine. So it is only taken from those of this one.
pub(super) fn withhold<S: State>(
    context: &mut ApplyContext<'_, S>,
    id: KeyId,
    name: &MachineId,
) -> Result<(), StateError> {
    let Some(key) = still_on(context, id, name)? else { return Ok(()) };
    edit_id(context, &key.machine, |access| {
        access.forget_proofs_of(id);
        access.withhold(&[id]);
    })
}

fn check(reason: &str) -> Result<(), Invalid> {
    if reason.is_empty() { Ok(()) } else { check_reason(reason).map(drop) }
}
