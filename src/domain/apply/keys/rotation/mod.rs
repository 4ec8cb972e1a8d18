//! Confirmation that a device uses a key, which retires older ones. [`rotation`](crate::keys::rotation)
//! describes the whole procedure.

use crate::access::names::speaks_for;
use crate::apply::access::AccessEdit;
use crate::apply::machines::machine;
use crate::apply::{ApplyContext, ApplyError, requests};
use crate::audit::AuditEvent;
use crate::command::{ConfirmKey, Escrow, KeyConfirmed, Reply};
use crate::keys::rotation::{MachineKeyState, PENDING_PER_VOLUME_MAX, key_of, keys_of};
use crate::keys::{KeyHistory, KeyRecord, KeyState, MachineKey};
use crate::legacy;
use crate::machines::MachineRecord;
use crate::machines::reported::VolumeReport;
use crate::mutation::Mutation;
use crate::policy::Operation;
use crate::reports::lookup;
use crate::state::{Row, State, StateError};
use crate::values::ids::{KeyId, Timestamp, VolumeId};
use crate::values::refusal::Refusal;

/// Confirms a key. Doing it again changes nothing and leaves no record, since no older key is left to retire.
pub(crate) fn apply<S: State>(
    context: &mut ApplyContext<'_, S>,
    confirm: &ConfirmKey,
) -> Result<Reply, ApplyError> {
    if !speaks_for(context.state, context.by(), Operation::Escrow, &confirm.machine)? {
        let why = format!("{} may not confirm keys of machine {}", context.by(), confirm.machine);
        return Err(Refusal::Denied(why).into());
    }
    if let Some(reply) = requests::answered(context)? {
        return Ok(reply);
    }
    if lookup::key(context.state, confirm.key_id)?
        .is_none_or(|key| key.machine != confirm.machine || key.state.is_aside())
    {
        let why = format!("no key {} of machine {} is kept", confirm.key_id, confirm.machine);
        return Err(Refusal::NotFound(why).into());
    }
    let mut confirmed = key_of(context.state, confirm.key_id)?;
    let mut machine: MachineRecord = context.state.required(&confirm.machine.row_key())?;
    let mut edit = AccessEdit::begin(context, &machine.id, Some(&machine))?;
    let is_of_clone = edit.as_mut().is_some_and(|edit| is_of_clone(edit, &confirmed, context.at));
    if let Some(newer) = confirmed.history.replaced_by.filter(|_| !is_of_clone) {
        edit.map(|edit| edit.finish(context)).transpose()?;
        return Err(replaced(confirm.key_id, newer).into());
    }
    let was_replaced = confirmed.history.replaced_by.take().is_some();
    let on_clones: Vec<KeyId> = edit.iter().flat_map(|edit| edit.access.used_again(context.at)).collect();
    let holds = |key: &KeyRecord| may_retire(edit.as_ref(), key);
    let (is_own, was_unconfirmed) =
        (holds(&confirmed.key), holds(&confirmed.key) && (was_replaced || confirmed.is_unconfirmed()));
    if was_unconfirmed {
        bring_into_use(context, &mut confirmed);
    }
    let volumes = reported_volumes(context, &machine)?;
    let volume = confirmed.key.volume.clone();
    let is_elsewhere =
        |key: &KeyRecord| volumes.iter().any(|other| !other.volume.is_same(&volume) && other.lists(key.id));
    // A clone replaces a key that was seen. If another clone has it too, that one brings it back.
    let is_kept =
        |key: &KeyRecord| is_elsewhere(key) || (key.state == KeyState::Active && on_clones.contains(&key.id));
    let may_go = |key: &KeyRecord| is_own && holds(key) && !is_kept(key);
    let mut keys = keys_of(context.state, &machine)?;
    let replaced = retire_older(context, &confirmed, (&machine, &mut keys), &volume, may_go)?;
    let is_new = was_unconfirmed || !replaced.is_empty();
    if is_new {
        record(context, (&mut machine, &keys), confirmed.key.id, replaced.clone());
    }
    let reply = Reply::KeyConfirmed(KeyConfirmed {
        key_id: confirmed.key.id,
        state: confirmed.key.state,
        replaced,
        rotation_owed_since: machine.rotation_owed_since,
    });
    let last_report = lookup::last_report(context.state, &machine.id)?;
    machine::note_contact(context, Some(machine), &confirm.machine, Vec::new(), last_report)?;
    edit.map(|edit| edit.finish(context)).transpose()?;
    if is_new { requests::remember(context, reply) } else { Ok(reply) }
}

/// Notes a key that is or was replaced, and is in use all the same. Returns whether that has happened to another key of
/// late: then copies of one disk call as one machine, and would replace each other's keys for ever.
fn is_of_clone(edit: &mut AccessEdit, known: &MachineKeyState, now: Timestamp) -> bool {
    let (access, id) = (&mut edit.access, known.key.id);
    let is_noted = access.used_again(now).any(|key| key == id);
    if !(is_noted || known.history.replaced_by.is_some())
        || !access.speaks(edit.device)
        || !access.holds(edit.device, id)
    {
        return false;
    }
    access.use_again(id, now);
    access.used_again(now).count() > 1
}

/// Whether the caller may confirm or retire `key`. A device that chose its own name must have sent its secret.
fn may_retire(edit: Option<&AccessEdit>, key: &KeyRecord) -> bool {
    edit.is_none_or(|edit| edit.access.holds(edit.device, key.id)) || Mutation::RetireUnprovedKeys.is_active()
}

/// Records a confirmation, and settles the debt of the machine as far as it goes.
fn record<S: State>(
    context: &mut ApplyContext<'_, S>,
    (machine, keys): (&mut MachineRecord, &[MachineKeyState]),
    key_id: KeyId,
    replaced: Vec<KeyId>,
) {
    let rotation_owed_since = owed_for(machine, keys);
    machine.rotation_owed_since = rotation_owed_since;
    let id = machine.id.clone();
    context.audit(AuditEvent::KeyConfirmed { key_id, machine: id, replaced, rotation_owed_since });
    context.state.put(machine);
}

/// Frees a place for one more pending key of the volume and kind of `escrow`, whose machine has `keys`.
pub(crate) fn displace<S: State>(
    context: &mut ApplyContext<'_, S>,
    keys: &[MachineKey],
    escrow: &Escrow,
    edit: Option<&AccessEdit>,
) -> Result<(), StateError> {
    let mut pending = Vec::new();
    let is_exact = legacy::EXACT_VOLUME_NAMES.holds(context.state)?;
    let is_of_volume =
        |volume: &VolumeId| if is_exact { *volume == escrow.volume } else { volume.is_same(&escrow.volume) };
    for row in keys {
        let key: KeyRecord = context.state.required(&row.key_id.row_key())?;
        if key.state == KeyState::Pending
            && is_of_volume(&key.volume)
            && key.kind == escrow.kind
            && may_retire(edit, &key)
        {
            pending.push(key);
        }
    }
    pending.sort_by_key(|key| key.position);
    let excess = (pending.len() + 1).saturating_sub(PENDING_PER_VOLUME_MAX);
    for key in pending.into_iter().take(excess) {
        let history = lookup::history(context.state, key.id)?;
        context.state.put(&KeyHistory { retired_at: Some(context.at), ..history });
        context.state.put(&KeyRecord { state: KeyState::Retired, ..key });
    }
    Ok(())
}

/// Stores when `key` was first revealed.
pub(crate) fn note_disclosure<S: State>(
    context: &mut ApplyContext<'_, S>,
    key: &KeyRecord,
    shown_at: Timestamp,
) -> Result<(), StateError> {
    if key.state == KeyState::Disclosed || legacy::NO_REVEAL_TIME_OF_KEYS.holds(context.state)? {
        return Ok(());
    }
    let history = lookup::history(context.state, key.id)?;
    if history.disclosed_at.is_none() {
        context.state.put(&KeyHistory { disclosed_at: Some(shown_at), ..history });
    }
    Ok(())
}

fn replaced(key_id: KeyId, newer: KeyId) -> Refusal {
    Refusal::Conflict(format!(
        "key {key_id} was replaced by key {newer}, which its device confirmed; if the volume is opened by the old one \
         again, rotate it to a new key"
    ))
}

fn bring_into_use<S: State>(context: &mut ApplyContext<'_, S>, confirmed: &mut MachineKeyState) {
    let MachineKeyState { key, history } = confirmed;
    // If somebody saw the key before it was confirmed, it must be replaced like any disclosed key.
    key.state = if history.disclosed_at.is_some() { KeyState::Disclosed } else { KeyState::Active };
    history.retired_at = None;
    context.state.put(key);
    if history.disclosed_at.is_some() {
        context.state.put(history);
    } else {
        context.state.delete::<KeyHistory>(&history.key());
    }
}

/// The volumes in the last report of the device.
fn reported_volumes<S: State>(
    context: &ApplyContext<'_, S>,
    machine: &MachineRecord,
) -> Result<Vec<VolumeReport>, StateError> {
    if legacy::ROTATION_IGNORES_REPORTS.holds(context.state)? {
        return Ok(Vec::new());
    }
    let report = lookup::compliance(context.state, &machine.id)?;
    Ok(report.map_or_else(Vec::new, |record| record.report.volumes))
}

/// Settles a rotation debt by the keys that the device last reported on its volumes. Pending keys are left
/// alone, since the device may be about to use them.
pub(crate) fn settle_by_report<S: State>(
    context: &mut ApplyContext<'_, S>,
    mut machine: MachineRecord,
    edit: Option<&AccessEdit>,
) -> Result<MachineRecord, StateError> {
    if machine.rotation_owed_since.is_none() || edit.is_some_and(|edit| !edit.is_reporter()) {
        return Ok(machine);
    }
    let volumes = reported_volumes(context, &machine)?;
    if volumes.iter().all(|volume| volume.recovery_keys.as_ref().is_none_or(Vec::is_empty)) {
        return Ok(machine);
    }
    let mut keys = keys_of(context.state, &machine)?;
    let all_listed = volumes.iter().all(|volume| volume.recovery_keys.is_some());
    let is_gone = |key: &KeyRecord| {
        key.state != KeyState::Pending
            && may_retire(edit, key)
            && !volumes.iter().any(|volume| volume.lists(key.id))
            && (all_listed || !key.volume.is_of_directory())
    };
    for VolumeReport { volume, recovery_keys, .. } in &volumes {
        let there = recovery_keys.as_deref().unwrap_or_default();
        let there = keys.iter().enumerate().filter(|(_, known)| {
            there.contains(&known.key.id)
                && known.history.replaced_by.is_none()
                && may_retire(edit, &known.key)
        });
        let Some((place, newest)) = there.max_by_key(|(_, known)| known.key.position) else { continue };
        let newest = newest.clone();
        let replaced = retire_older(context, &newest, (&machine, &mut keys), volume, is_gone)?;
        if replaced.is_empty() {
            continue;
        }
        if newest.is_unconfirmed() {
            bring_into_use(context, &mut keys[place]);
        }
        record(context, (&mut machine, &keys), newest.key.id, replaced);
    }
    Ok(machine)
}

/// Retires the keys that `confirmed` replaces on `volume`, as far as `may_go` allows, and returns their ids. `known` are
/// the keys of `machine`, and are kept equal to the stored ones.
///
/// A directory's name for a volume does not say which volume it is. A key under such a name counts as one of
/// this volume if a rotation is owed for it, since that debt must end, or if there is nothing else that it
/// could belong to.
fn retire_older<S: State>(
    context: &mut ApplyContext<'_, S>,
    confirmed: &MachineKeyState,
    (machine, known): (&MachineRecord, &mut [MachineKeyState]),
    volume: &VolumeId,
    may_go: impl Fn(&KeyRecord) -> bool,
) -> Result<Vec<KeyId>, StateError> {
    let is_exact = legacy::EXACT_VOLUME_NAMES.holds(context.state)?;
    // The agent changes the prefix when a drive turns out to be its computer's.
    let guid =
        if legacy::TWO_NAMES_OF_DATA_VOLUMES.holds(context.state)? { None } else { volume.data_guid() };
    let older = || known.iter().filter(|other| confirmed.follows(other));
    let has_named = older().any(|other| other.key.volume.is_same(volume));
    let mut unnamed = older().map(|other| &other.key.volume).filter(|volume| volume.is_of_directory());
    let is_only_one =
        !has_named && unnamed.next().is_some_and(|first| unnamed.all(|other| other.is_same(first)));
    let is_replaced = |other: &MachineKeyState| {
        let key = &other.key;
        if is_exact {
            return key.volume == *volume && may_go(key);
        }
        let is_of_volume = key.volume.is_same(volume)
            || (guid.is_some() && key.volume.data_guid() == guid)
            || (key.volume.is_of_directory() && (other.owes_since(machine).is_some() || is_only_one));
        is_of_volume && may_go(key)
    };
    let mut retired = Vec::new();
    for older in known.iter_mut().filter(|other| confirmed.follows(other) && is_replaced(other)) {
        let MachineKeyState { key, history } = older;
        retired.push(key.id);
        history.retired_at.get_or_insert(context.at);
        (key.state, history.replaced_by) = (KeyState::Retired, Some(confirmed.key.id));
        context.state.put(history);
        context.state.put(key);
    }
    Ok(retired)
}

/// Since when the machine owes a rotation for its remaining keys.
pub(crate) fn still_owed<S: State>(
    context: &ApplyContext<'_, S>,
    machine: &MachineRecord,
) -> Result<Option<Timestamp>, StateError> {
    Ok(owed_for(machine, &keys_of(context.state, machine)?))
}

fn owed_for(machine: &MachineRecord, keys: &[MachineKeyState]) -> Option<Timestamp> {
    keys.iter().filter_map(|known| known.owes_since(machine)).min()
}
