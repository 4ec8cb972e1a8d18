//! Applies a device's confirmation that it uses a key, which retires older keys. [`rotation`](crate::keys::rotation)
//! describes the whole procedure.

use serde::{Deserialize, Serialize};
use strongroom_values::digest::Canonical;
use strongroom_values::ids::{KeyId, MachineId, Timestamp, VolumeId};
use strongroom_values::key_state::KeyState;
use strongroom_values::refusal::Refusal;

use crate::callers::Operation;
use crate::computers::devices::drives::ObsoleteKeys;
use crate::computers::edit::AccessEdit;
use crate::computers::keys::owed;
use crate::computers::names::speaks_for;
use crate::computers::reported::VolumeReport;
use crate::computers::{self, Computer, basics, change_key, key_of, keys_of, reported_volumes};
use crate::context::requests::{Remembered, Retry};
use crate::context::{ApplyError, Context};
use crate::filing::KeyEvent;
use crate::keys::sources::KeySources;
use crate::keys::{KeyRecord, StoredKey};
use crate::state::StateError;

/// A key that a device confirms to use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfirmKey {
    /// The machine.
    pub machine: MachineId,
    /// The key.
    pub key_id: KeyId,
}

/// A key that is in use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyConfirmed {
    /// Its id.
    pub key_id: KeyId,
    /// Active, or disclosed if somebody saw the key before it was confirmed. Then the device must replace it.
    pub state: KeyState,
    /// The keys that this command retired, in the order of their ids.
    pub replaced: Vec<KeyId>,
    /// Since when the machine still owes a rotation, for this volume or another one.
    pub rotation_owed_since: Option<Timestamp>,
}

/// Confirms a key. A repeated confirmation changes nothing and is not audited, since no older key is left to retire.
pub(crate) fn apply(context: &mut Context<'_>, confirm: &ConfirmKey) -> Result<KeyConfirmed, ApplyError> {
    if !speaks_for(context.state, context.by(), Operation::Escrow, &confirm.machine)? {
        let why = format!(
            "{} may not confirm keys of computer {}. An agent can act only for the computer that it is \
             enrolled as: check the computer's name",
            context.by(),
            confirm.machine
        );
        return Err(Refusal::Denied(why).into());
    }
    let content = |digest: Canonical| digest.number(12).text(confirm.machine.as_str()).uuid(confirm.key_id.0);
    let retry = Retry::new(context.request, context.by(), content);
    if let Some(confirmed) = retry.answered(context.state)? {
        return Ok(confirmed);
    }
    if computers::key(context.state, confirm.key_id)?
        .is_none_or(|key| key.machine != confirm.machine || key.state.is_disputed_or_withdrawn())
    {
        let why = format!(
            "computer {} has no key with the ID {}. Check the ID, or escrow the key first",
            confirm.machine, confirm.key_id
        );
        return Err(Refusal::NotFound(why).into());
    }
    confirm_key(context, key_of(context.state, confirm.key_id)?, &retry)
}

fn confirm_key(
    context: &mut Context<'_>,
    mut confirmed: StoredKey,
    retry: &Retry,
) -> Result<KeyConfirmed, ApplyError> {
    let machine = computers::required(context.state, &confirmed.key.machine)?;
    let mut edit = AccessEdit::of(context, &machine.id)?;
    let is_of_clone = is_of_clone(&mut edit, &confirmed, context.at);
    if let Some(newer) = confirmed.history.replaced_by.filter(|_| !is_of_clone) {
        edit.finish(context)?;
        return Err(was_replaced_by(confirmed.key.id, newer).into());
    }
    if must_prove(context, &edit, &confirmed.key)? {
        edit.finish(context)?;
        let why = format!(
            "key {} was not escrowed by this agent, so the computer's users cannot get it. Escrow it again \
             from that computer, or replace it by running `strongroom agent rotate` there",
            confirmed.key.id
        );
        return Err(Refusal::Conflict(why).into());
    }
    let was_replaced = confirmed.history.replaced_by.take().is_some();
    let keys_on_clones: Vec<KeyId> = edit.access.used_again(context.at).collect();
    let may_confirm = may_retire(Some(&edit), &confirmed.key);
    let was_unconfirmed = may_confirm && (was_replaced || confirmed.is_unconfirmed());
    if was_unconfirmed {
        bring_into_use(context, &mut confirmed)?;
    }
    let volumes = reported_volumes(context, &machine.id)?;
    let volume = &confirmed.key.volume;
    // Active keys of other clones stay. A disclosed key is retired; a clone that still has it will confirm it again.
    let must_stay = |key: &KeyRecord| {
        is_on_other_volume(&volumes, volume, key)
            || (key.state == KeyState::Active && keys_on_clones.contains(&key.id))
    };
    let is_retirable = |key: &KeyRecord| may_confirm && may_retire(Some(&edit), key) && !must_stay(key);
    let mut keys = keys_of(context.state, &machine.id)?;
    let replaced = replaced_keys(&confirmed, (&machine, &keys), volume, is_retirable);
    retire(context, &mut keys, &replaced, confirmed.key.id)?;
    for old in &replaced {
        // Whoever has been shown the old secret could have sent it from another computer.
        let has_old =
            edit.access.has_proved(edit.device, *old) && !edit.access.sent_after_reveal(edit.device, *old);
        if has_old || edit.access.is_authoritative(edit.device) {
            edit.access.assignments.rotate(*old, confirmed.key.id, has_old);
        }
    }
    let is_new = was_unconfirmed || !replaced.is_empty();
    let KeyRecord { id: key_id, state, .. } = confirmed.key;
    let rotation_owed_since = match is_new {
        true => audit_confirmation(context, &machine.id, key_id, replaced.clone())?,
        false => machine.rotation_owed_since,
    };
    basics::note_contact(context, &machine.id, computers::last_report(context.state, &machine.id)?)?;
    let reply = KeyConfirmed { key_id, state, replaced, rotation_owed_since };
    edit.finish(context)?;
    if is_new {
        retry.remember(context, Remembered::of(&reply))?;
    }
    Ok(reply)
}

/// Whether the caller confirms a key whose secret it still has to send. The Linux agent stores no secrets, so there
/// only a rotation gives the users a key.
fn must_prove(context: &Context<'_>, edit: &AccessEdit, key: &KeyRecord) -> Result<bool, StateError> {
    if may_retire(Some(edit), key) || edit.access.is_rejected(edit.device) {
        return Ok(false);
    }
    // The secret that the caller has sent for this id may be stored as disputed.
    let rivals = KeySources::read(context.state, key.id)?.rivals;
    Ok(!rivals.into_iter().any(|rival| edit.access.may_confirm_or_retire(edit.device, rival)))
}

/// Whether the reported `volumes` list `key` on another volume than `volume`.
fn is_on_other_volume(volumes: &[VolumeReport], volume: &VolumeId, key: &KeyRecord) -> bool {
    volumes.iter().any(|other| !other.volume.is_same(volume) && other.lists(key.id))
}

/// Notes the reuse if the device confirms a key that was once replaced, and returns whether another replaced key was
/// recently reused too. If so, clones of one disk check in as one computer, and would replace each other's keys
/// forever.
fn is_of_clone(edit: &mut AccessEdit, confirmed: &StoredKey, now: Timestamp) -> bool {
    let (access, id) = (&mut edit.access, confirmed.key.id);
    let is_noted = access.used_again(now).any(|key| key == id);
    if !(is_noted || confirmed.history.replaced_by.is_some())
        || !access.is_authoritative(edit.device)
        || !access.may_confirm_or_retire(edit.device, id)
    {
        return false;
    }
    access.note_reuse(id, now);
    access.used_again(now).count() > 1
}

/// Whether the caller may confirm or retire `key`. A device that chose its own name must have sent its secret.
pub(crate) fn may_retire(edit: Option<&AccessEdit>, key: &KeyRecord) -> bool {
    edit.is_none_or(|edit| edit.access.may_confirm_or_retire(edit.device, key.id))
}

/// Audits a confirmation. Updates and returns the time since which the computer's rotation is due.
fn audit_confirmation(
    context: &mut Context<'_>,
    machine: &MachineId,
    key_id: KeyId,
    replaced: Vec<KeyId>,
) -> Result<Option<Timestamp>, StateError> {
    let rotation_owed_since = owed::update(context.state, machine)?;
    context.audit(KeyEvent::KeyConfirmed { key_id, machine: machine.clone(), replaced, rotation_owed_since });
    Ok(rotation_owed_since)
}

fn bring_into_use(context: &mut Context<'_>, confirmed: &mut StoredKey) -> Result<(), StateError> {
    let StoredKey { key, history, .. } = confirmed;
    // If somebody saw the key before it was confirmed, it must be replaced like any disclosed key.
    key.state = if history.disclosed_at.is_some() { KeyState::Disclosed } else { KeyState::Active };
    history.retired_at = None;
    change_key(context.state, key.id, |stored| *stored = confirmed.clone())
}

fn was_replaced_by(key_id: KeyId, newer: KeyId) -> Refusal {
    Refusal::Conflict(format!(
        "key {key_id} was replaced by key {newer}, and cannot become the current key again. If the old key \
         still unlocks the volume, replace it by running `strongroom agent rotate` on that computer"
    ))
}

/// Retires keys on the evidence of a report, in two steps:
///
/// - Keys from imports and earlier installations are retired if the caller's report shows that they are gone.
/// - If a rotation is due, the last report counts as a confirmation, and retires the keys that it no longer lists.
///   Pending keys stay, because the device may be about to use them. With an `edit`, this step happens only if the
///   caller sent that report.
pub(crate) fn retire_by_report(
    context: &mut Context<'_>,
    id: &MachineId,
    edit: Option<&AccessEdit>,
) -> Result<(), StateError> {
    if let Some(ObsoleteKeys { keys: gone, successor }) = edit.and_then(|edit| edit.history.as_ref()) {
        retire(context, &mut keys_of(context.state, id)?, gone, *successor)?;
        audit_confirmation(context, id, *successor, gone.clone())?;
    }
    if edit.is_some_and(|edit| !edit.is_reporter()) {
        return Ok(());
    }
    settle_by_volumes(context, id, |key| may_retire(edit, key))
}

fn settle_by_volumes(
    context: &mut Context<'_>,
    id: &MachineId,
    may_retire: impl Fn(&KeyRecord) -> bool,
) -> Result<(), StateError> {
    let machine = computers::required(context.state, id)?;
    if machine.rotation_owed_since.is_none() {
        return Ok(());
    }
    let volumes = reported_volumes(context, id)?;
    if volumes.iter().all(|volume| volume.recovery_keys.as_ref().is_none_or(Vec::is_empty)) {
        return Ok(());
    }
    let mut keys = keys_of(context.state, &machine.id)?;
    let all_listed = volumes.iter().all(|volume| volume.recovery_keys.is_some());
    let is_gone = |key: &KeyRecord| {
        key.state != KeyState::Pending
            && may_retire(key)
            && !volumes.iter().any(|volume| volume.lists(key.id))
            && (all_listed || !key.volume.is_of_directory())
    };
    for VolumeReport { volume, recovery_keys, .. } in &volumes {
        let listed_ids = recovery_keys.as_deref().unwrap_or_default();
        let listed = keys.iter().enumerate().filter(|(_, stored)| {
            listed_ids.contains(&stored.key.id)
                && stored.history.replaced_by.is_none()
                && may_retire(&stored.key)
        });
        let Some((index, newest)) = listed.max_by_key(|(_, stored)| stored.key.position) else { continue };
        let newest = newest.clone();
        let replaced = replaced_keys(&newest, (&machine, &keys), volume, is_gone);
        retire(context, &mut keys, &replaced, newest.key.id)?;
        if replaced.is_empty() {
            continue;
        }
        if newest.is_unconfirmed() {
            bring_into_use(context, &mut keys[index])?;
        }
        audit_confirmation(context, id, newest.key.id, replaced)?;
    }
    Ok(())
}

/// Whether both ids name one volume. The agent changes `removable-GUID` to `data-GUID` when a drive turns out to be
/// built in.
fn is_same_volume(one: &VolumeId, other: &VolumeId) -> bool {
    one.is_same(other) || one.data_guid().is_some_and(|guid| other.data_guid() == Some(guid))
}

/// The keys that `confirmed` replaces on `volume`, limited by `is_retirable`. `keys` are the keys of `machine`.
///
/// A volume name from a directory does not say which volume is meant. A key under such a name counts as a key of this
/// volume in two cases: its rotation is due, and could otherwise never finish; or it can belong to no other volume.
fn replaced_keys(
    confirmed: &StoredKey,
    (machine, keys): (&Computer, &[StoredKey]),
    volume: &VolumeId,
    is_retirable: impl Fn(&KeyRecord) -> bool,
) -> Vec<KeyId> {
    let older = || keys.iter().filter(|other| confirmed.follows(other));
    let has_key_under_this_name = older().any(|other| other.key.volume.is_same(volume));
    let mut directory_volumes =
        older().map(|other| &other.key.volume).filter(|volume| volume.is_of_directory());
    let is_only_volume = !has_key_under_this_name
        && directory_volumes.next().is_some_and(|first| directory_volumes.all(|other| other.is_same(first)));
    let is_of_volume = |other: &StoredKey| {
        is_same_volume(&other.key.volume, volume)
            || (other.key.volume.is_of_directory() && (other.owes_since(machine).is_some() || is_only_volume))
    };
    older()
        .filter(|other| is_of_volume(other) && is_retirable(&other.key))
        .map(|other| other.key.id)
        .collect()
}

/// Retires the `replaced` keys in favour of `successor`, both in the state and in `keys`.
fn retire(
    context: &mut Context<'_>,
    keys: &mut [StoredKey],
    replaced: &[KeyId],
    successor: KeyId,
) -> Result<(), StateError> {
    for old in keys.iter_mut().filter(|old| replaced.contains(&old.key.id)) {
        old.history.retired_at.get_or_insert(context.at);
        (old.key.state, old.history.replaced_by) = (KeyState::Retired, Some(successor));
        change_key(context.state, old.key.id, |stored| *stored = old.clone())?;
    }
    Ok(())
}
