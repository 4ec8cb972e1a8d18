//! Salvages changes of computers and their keys. A change of an unknown computer is skipped, and is sent again after
//! [the computer has been stored](store).

use std::collections::BTreeSet;
use std::sync::Arc;

use strongroom_values::ids::{Invalid, KeyId, MachineId, Timestamp};
use strongroom_values::key_state::KeyState;
use strongroom_values::limits::{TEXT_MAX_BYTES, check_text};
use strongroom_values::sealed::Fingerprint;

use crate::audit::decisions::Subject;
use crate::computers::edit::{AccessEdit, edit};
use crate::computers::keys::in_use;
use crate::computers::life::{self, Loss, RetiredBy};
use crate::computers::names::{find_by_name, resolve};
use crate::computers::{self, Computer, ComputerEvent, access_of, basics, first_keys_of};
use crate::context::{ApplyError, Context};
use crate::filing::refile::{self, Verdict};
use crate::filing::{copies, misfiled};
use crate::keys::past::KeyPast;
use crate::keys::sources::{KeySources, Withdrawal};
use crate::keys::{KEYS_PER_MACHINE_MAX, KeyRecord};
use crate::policy::reason::check_reason;
use crate::salvage::needs::AwaitedPast;
use crate::salvage::{Change, LostChange};
use crate::state::keyed::KeyedRow as _;
use crate::state::{StateError, StateExt as _};

/// The computer that `name` resolves to.
pub(super) fn find_machine(
    context: &Context<'_>,
    name: &MachineId,
) -> Result<Option<Arc<Computer>>, StateError> {
    computers::machine(context.state, &resolve(context.state, name, "")?.id())
}

/// The computers that may have had the ID `name`. The bare host name is searched too, because a search with the domain
/// stops at the current holder.
pub(super) fn machines_once_called(
    context: &Context<'_>,
    name: &MachineId,
) -> Result<BTreeSet<MachineId>, StateError> {
    let mut found = BTreeSet::from_iter(find_by_name(context.state, name)?);
    if let Ok(host) = MachineId::called(name.parts().0)
        && host != *name
    {
        found.extend(find_by_name(context.state, &host)?);
    }
    Ok(found)
}

/// Rewrites `lost` to the current ID of its computer, if the cluster has renamed that computer. Another computer may
/// have the old ID by now.
pub(super) fn under_new_id(
    context: &Context<'_>,
    lost: &LostChange,
) -> Result<Option<LostChange>, StateError> {
    let Some((old, first_seen)) = lost.change.machine().zip(lost.first_seen) else { return Ok(None) };
    let holder = find_machine(context, old)?.map(|machine| machine.first_seen);
    if holder == Some(first_seen) {
        return Ok(None);
    }
    // If the backup lacked the computer, the cluster first saw it only after the change.
    let is_same_machine = |record: &Arc<Computer>| {
        record.first_seen == first_seen || (holder.is_none() && record.first_seen > lost.at)
    };
    let mut found = Vec::new();
    for new in machines_once_called(context, old)? {
        if new != *old && has_had_id(context, &new, old)? {
            found.extend(computers::machine(context.state, &new)?.filter(is_same_machine));
        }
    }
    let Some(new) = found.into_iter().min_by_key(|record| record.first_seen) else { return Ok(None) };
    let mut renamed = lost.clone();
    match &mut renamed.change {
        Change::MachinePast { machine, .. }
        | Change::AssignmentEnded { machine, .. }
        | Change::MachineLost { machine, .. }
        | Change::MachineRetired { machine, .. } => *machine = new.id.clone(),
        _ => {}
    }
    Ok(Some(renamed))
}

/// Whether `id` is the id of `machine`, or a former one.
fn has_had_id(context: &Context<'_>, machine: &MachineId, id: &MachineId) -> Result<bool, StateError> {
    Ok(machine == id
        || computers::access(context.state, machine)?.is_some_and(|access| access.former_ids.contains(id)))
}

/// Stores a computer that the cluster lacks, so that its lost revocations still apply when an import or a device brings it back.
/// Skips one that was purged, released or revoked after the source saw it at `first_seen`. Returns whether it was stored.
pub(super) fn store(
    context: &mut Context<'_>,
    name: &MachineId,
    domain: &str,
    first_seen: Timestamp,
) -> Result<bool, ApplyError> {
    check_text("domain", domain, TEXT_MAX_BYTES)?;
    if find_machine(context, name)?.is_some()
        || Subject::Enrolment(name).decided_at(context.state)? > Some(first_seen)
    {
        return Ok(false);
    }
    let id = basics::resolve_and_note(context, name, "")?;
    basics::add_if_new(context, &id, context.at)?;
    Ok(basics::note_domain(context, &id, domain).map(|()| true)?)
}

/// Marks the active ones of `keys` as disclosed at the time `at`. Returns whether there were any.
pub(super) fn disclose(context: &mut Context<'_>, keys: &[KeyId], at: Timestamp) -> Result<bool, StateError> {
    let mut has_changed = false;
    for id in keys {
        if let Some(key) = computers::key(context.state, *id)?.filter(|key| key.state == KeyState::Active) {
            copies::disclose(context, &key, at)?;
            has_changed = true;
        }
    }
    Ok(has_changed)
}

/// Marks the computer as lost. The source's evidence of encryption is used, because the cluster may also lack the last
/// report before the loss.
pub(super) fn mark_lost(context: &mut Context<'_>, name: &MachineId, loss: &Loss) -> Result<(), ApplyError> {
    check_optional_reason(&loss.reason)?;
    let Some(machine) = find_machine(context, name)? else { return Ok(()) };
    let lost_at = loss.at.min(context.at);
    let last_report = loss.last_report.map(|(at, was_encrypted)| (at.min(lost_at), was_encrypted));
    let clamped = Loss { at: lost_at, reason: loss.reason.clone(), last_report };
    if machine.access.life.loss.is_none() {
        edit(context, &machine.id, |access| access.life.loss = Some(clamped))?;
        let (reason, was_encrypted) =
            (loss.reason.clone(), last_report.map(|(_, was_encrypted)| was_encrypted));
        life::commands::end_reveals_of(context, &machine.id)?;
        context.audit(ComputerEvent::MachineLost {
            machine: machine.id.clone(),
            lost_at,
            reason,
            was_encrypted,
        });
    }
    Ok(())
}

/// The computer, unless its device has checked in since the time `at`, which would have ended its retirement.
fn unused_since(
    context: &Context<'_>,
    name: &MachineId,
    at: Timestamp,
) -> Result<Option<Arc<Computer>>, StateError> {
    let Some(machine) = find_machine(context, name)? else { return Ok(None) };
    let contact = computers::last_contact(context.state, &machine.id)?;
    Ok(contact.is_none_or(|contact| contact.at <= at).then_some(machine))
}

/// Retires the computer as of now, so that a forged retirement cannot shorten the wait for a purge. The change does not
/// say which keys the computer had, so they are [protected from a purge](crate::computers::keys::in_use), except those that were `purged` with
/// it. Returns whether any such protection changed.
pub(super) fn retire(
    context: &mut Context<'_>,
    name: &MachineId,
    (cause, reason): (RetiredBy, &str),
    at: Timestamp,
    purged: Option<&[KeyId]>,
) -> Result<bool, ApplyError> {
    check_optional_reason(reason)?;
    let Some(machine) = unused_since(context, name, at)? else { return Ok(false) };
    let mut edit = AccessEdit::without_caller(context, &machine.id)?;
    let protects_all =
        purged.is_some() || edit.access.life.retirement().is_none() || edit.access.life.last_key_at > at;
    let mut has_changed = false;
    life::commands::retire(context, &mut edit, cause, reason)?;
    edit.finish(context)?;
    for key in first_keys_of(context.state, &machine.id, KEYS_PER_MACHINE_MAX)? {
        if purged.is_some_and(|keys| keys.contains(&key.id)) {
            has_changed |= in_use::clear(context.state, key.id)?.is_some();
        } else if protects_all
            || key.escrowed_at > at
            || Subject::Filing(key.id).decided_at(context.state)? > Some(at)
        {
            has_changed |= in_use::note_key(context.state, &key)?;
        }
    }
    Ok(has_changed)
}

/// Salvages a purge as a retirement. The keys stay, because no disk can prove that two officers agreed. A separate
/// change revokes the device.  Returns whether anything changed.
pub(super) fn retire_purged(
    context: &mut Context<'_>,
    name: &MachineId,
    keys: &[KeyId],
    at: Timestamp,
) -> Result<bool, ApplyError> {
    let why = (RetiredBy::Officer, "it was purged in a history that the cluster has lost");
    Ok(awaits_purge(context, name, keys, at)? && retire(context, name, why, at, Some(keys))?)
}

/// [Protects from a purge](crate::computers::keys::in_use) those `keys` of `home` that the cluster has on another computer, or on one that it
/// retired before the time `at` or will retire with the next import. Returns whether anything changed.
pub(super) fn protect_keys_in_use(
    context: &mut Context<'_>,
    (home, is_lasting): (&MachineId, bool),
    keys: &[KeyId],
    at: Timestamp,
) -> Result<bool, StateError> {
    let mut has_changed = false;
    for id in keys {
        let Some(key) = computers::key(context.state, *id)? else { continue };
        if Subject::Filing(*id).decided_at(context.state)? > Some(at) {
            continue;
        }
        if is_lasting || resolve(context.state, home, "")?.id() != key.machine {
            has_changed |= misfiled::mark(context, *id, Some(home).filter(|_| !is_lasting))?;
        } else if access_of(context, &key.machine)?
            .life
            .retirement()
            .is_some_and(|retirement| retirement.since <= at)
        {
            has_changed |= in_use::note_key(context.state, &key)?;
        }
    }
    Ok(has_changed)
}

/// Whether the computer that was purged at the time `at` still exists, and has not come back into use. A record created
/// after `at` counts as that computer only if it has one of the purged `keys`.
pub(super) fn awaits_purge(
    context: &Context<'_>,
    name: &MachineId,
    keys: &[KeyId],
    at: Timestamp,
) -> Result<bool, StateError> {
    let Some(machine) = unused_since(context, name, at)? else { return Ok(false) };
    let mut is_same_machine = machine.first_seen <= at;
    for id in keys {
        is_same_machine |= computers::key(context.state, *id)?.is_some_and(|key| key.machine == machine.id);
    }
    Ok(is_same_machine && Subject::Retirement(&machine.id).decided_at(context.state)? <= Some(at))
}

pub(super) fn withdraw_key(
    context: &mut Context<'_>,
    id: KeyId,
    fingerprint: Fingerprint,
    reason: &str,
) -> Result<(), ApplyError> {
    check_optional_reason(reason)?;
    // A second withdrawal would lift the protection from a purge that a later change has added.
    if computers::key(context.state, id)?.is_some_and(|key| key.fingerprint == fingerprint)
        && KeySources::read(context.state, id)?.withdrawal != Some(Withdrawal::ByOfficer)
    {
        refile::change_state(context, id, Verdict::Withdrawn(Withdrawal::ByOfficer), reason)?;
    }
    Ok(())
}

/// Takes a key out of use, unless a device has sent it or an officer has decided about it. Returns whether it did. The
/// key is only marked as disputed, because the lost import may be the wrong one, and nobody can undo a lost import.
pub(super) fn overrule_key(
    context: &mut Context<'_>,
    id: KeyId,
    fingerprint: Fingerprint,
) -> Result<bool, StateError> {
    let Some(key) = computers::key(context.state, id)?.filter(|key| key.fingerprint == fingerprint) else {
        return Ok(false);
    };
    let sources = KeySources::read(context.state, id)?;
    if sources.is_vouched() || !access_of(context, &key.machine)?.rests_on_imports(&key) {
        return Ok(false);
    }
    match sources.withdrawal {
        // While the key is withdrawn because of an undo, any import would reactivate it.
        Some(Withdrawal::Undone(_)) => context.state.put(&KeySources { withdrawal: None, ..sources }),
        _ if key.state.is_disputed_or_withdrawn() => return Ok(false),
        _ => refile::change_state(
            context,
            id,
            Verdict::Disputed,
            "it was overruled in a history that the cluster has lost",
        )?,
    }
    Subject::LostOverruling(id).decide(context.state, context.at);
    Ok(true)
}

/// Stores the [`KeyPast`] of a lost secret until the key itself is salvaged. Returns whether anything changed.
pub(super) fn store_awaited_past(
    context: &mut Context<'_>,
    secret: Fingerprint,
    lost: &KeyPast,
) -> Result<bool, StateError> {
    let before = AwaitedPast::of(context.state, secret)?.unwrap_or_default();
    let mut past = before.clone();
    past.join(lost);
    let has_changed = past != before;
    if has_changed {
        AwaitedPast { past }.put(context.state, &secret.0);
    }
    Ok(has_changed)
}

/// Salvages the move of a key by withholding it from the users of its current computer, unless that is already `to`.
/// Repeating the move would give the key to another computer's users. An import may have moved the key from `from` to a
/// third computer in the meantime.
pub(super) fn withhold(
    context: &mut Context<'_>,
    id: KeyId,
    (from, to): (&MachineId, &MachineId),
    shares_name: bool,
) -> Result<(), StateError> {
    let Some(key) = computers::key(context.state, id)? else { return Ok(()) };
    let resolves_to_holder = |name| resolve(context.state, name, "").map(|named| named.id() == key.machine);
    let (has_had_name, has_name) = (has_had_id(context, &key.machine, to)?, resolves_to_holder(to)?);
    let has_arrived =
        if resolves_to_holder(from)? { has_had_name && has_name } else { has_had_name || has_name };
    if has_arrived && !shares_name {
        return Ok(());
    }
    await_move(context, &key, Some(to).filter(|_| !shares_name))
}

/// Withholds `key` from the users of its computer and protects it from a purge, until an officer decides about it or it
/// reaches `home`.
pub(super) fn await_move(
    context: &mut Context<'_>,
    key: &KeyRecord,
    home: Option<&MachineId>,
) -> Result<(), StateError> {
    let (id, now) = (key.id, context.at);
    misfiled::mark(context, id, home)?;
    edit(context, &key.machine, |access| {
        access.note_key_gone(id, (now, None));
        access.withhold(&[id]);
    })
}

fn check_optional_reason(reason: &str) -> Result<(), Invalid> {
    if reason.is_empty() { Ok(()) } else { check_reason(reason).map(drop) }
}
