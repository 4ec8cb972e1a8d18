//! Writes the rows of an escrowed key, and updates its computer from the escrow.

use strongroom_values::ids::KeyId;
use strongroom_values::key_state::KeyState;
use strongroom_values::order::Order as _;
use strongroom_values::secrets::SecretKind;

use super::{Escrow, Escrowed, Offer, Outcome};
use crate::computers::edit::{AccessEdit, edit_id};
use crate::computers::keys::batch::BatchNotes;
use crate::computers::keys::in_use;
use crate::computers::users::{evidence, guard};
use crate::computers::{self, MachineRecord, basics, life};
use crate::context::Context;
use crate::filing::rotation::may_retire;
use crate::filing::{capacity, copies};
use crate::keys::rotation::{MachineKeyState, PENDING_PER_VOLUME_MAX, key_of};
use crate::keys::{self, KeyHistory, KeyOrigin, KeyRecord, MachineKey};
use crate::state::{RowsExt as _, StateError, StateExt as _};

/// Writes a new key, and every row by which it is found.
pub(super) fn write_new_key(
    context: &mut Context<'_>,
    machine: Option<MachineRecord>,
    offer: &Offer<'_>,
    mut edit: AccessEdit,
) -> Result<KeyRecord, StateError> {
    let (key, domain) = (record_of(context, offer), offer.domain);
    context.state.put_new(&key);
    context.state.put_new(&MachineKey {
        machine: key.machine.clone(),
        key_id: key.id,
        fingerprint: key.fingerprint,
    });
    note_origin(context, key.id, offer)?;
    if machine.is_none() && !domain.is_empty() {
        basics::note_domain(context, &key.machine, domain)?;
    }

    // An imported key that is sent again with its real id is not a new secret, so it counts as a resent key.
    if let Some(machine) = machine.as_ref().filter(|_| !edit.access.devices.is_empty())
        && let Some(copy) = copies::unarchived_on(context, &key.machine, key.fingerprint)?
            .iter()
            .find(|row| row.key_id != key.id)
    {
        edit.note_resent_key(
            context,
            machine,
            (&context.state.required(&copy.key_id.row_key())?, &key.volume),
        )?;
    }
    edit.access.note_new_key(context.state, edit.device, &key)?;
    edit.access.life.restart_purge_wait(context.at);
    note_machine(context, machine, &key, (offer, true), edit)?;
    Ok(key)
}

/// Stores a key under an unused id, without comparing it with other keys. `None` if the computer has no free slot.
pub(super) fn add(context: &mut Context<'_>, offer: &Offer<'_>) -> Result<Option<KeyRecord>, StateError> {
    let id = &offer.escrow.machine;
    if !capacity::reserve_slot(context, id)? {
        return Ok(None);
    }
    let machine = computers::machine(context.state, id)?;
    let edit = AccessEdit::of(context, id, machine.as_ref())?;
    write_new_key(context, machine, offer, edit).map(Some)
}

/// The record that the offer would get if it were stored now.
pub(super) fn record_of(context: &Context<'_>, offer: &Offer<'_>) -> KeyRecord {
    offer.escrow.to_record(offer.state, context.by(), context.at, context.position)
}

/// Replies from the stored key. Only the key's creation date and the computer's record are updated.
pub(super) fn already_escrowed(
    context: &mut Context<'_>,
    stored: &KeyRecord,
    offer: &Offer<'_>,
) -> Result<Outcome, StateError> {
    note_origin(context, stored.id, offer)?;
    let machine = context.state.required(&stored.machine.row_key())?;
    let mut edit = AccessEdit::of(context, &stored.machine, Some(&machine))?;
    if !(offer.lacks_machine_for(stored) && edit.access.is_withheld_without_sender(stored.id)) {
        edit.note_resent_key(context, &machine, (stored, &offer.escrow.volume))?;
    }
    note_machine(context, Some(machine), stored, (offer, false), edit)?;
    Ok(Outcome::Stored(escrowed(stored, true)))
}

pub(super) fn escrowed(key: &KeyRecord, already_escrowed: bool) -> Escrowed {
    Escrowed {
        key_id: key.id,
        machine: key.machine.clone(),
        volume: key.volume.clone(),
        fingerprint: key.fingerprint,
        at: key.escrowed_at,
        position: key.position,
        already_escrowed,
    }
}

/// Retires the copies of `key` that have derived ids. A BitLocker key that was sent without its id is stored under a
/// derived id, which no recovery screen shows. Once the same secret is sent with its real id, that key replaces it.
pub(super) fn retire_derived_ids(
    context: &mut Context<'_>,
    keys: &[MachineKey],
    key: &KeyRecord,
) -> Result<(), StateError> {
    let is_derived_copy = |row: &&MachineKey| row.fingerprint == key.fingerprint && row.key_id.is_derived();
    let derived_copies: Vec<&MachineKey> = keys.iter().filter(is_derived_copy).collect();
    if derived_copies.is_empty() || key.kind != SecretKind::BitlockerPassword {
        return Ok(());
    }
    for row in derived_copies {
        let MachineKeyState { key: old, history } = key_of(context.state, row.key_id)?;
        let loses_package = old.sealed_package.is_some() && key.sealed_package.is_none();
        if old.kind != key.kind
            || old.state.is_disputed_or_withdrawn()
            || history.replaced_by.is_some()
            || loses_package
        {
            continue;
        }
        if old.state == KeyState::Disclosed || history.disclosed_at.is_some() {
            context.state.put(&KeyRecord { state: KeyState::Disclosed, ..key.clone() });
            context.state.put(&KeyHistory { disclosed_at: history.disclosed_at, ..KeyHistory::none(key.id) });
        }
        context.state.put(&KeyHistory { retired_at: Some(context.at), replaced_by: Some(key.id), ..history });
        context.notes_mut::<BatchNotes>().changed_keys.insert(old.id);
        edit_id(context, &key.machine, |access| access.assignments.rotate(old.id, key.id, true))?;
        context.state.put(&KeyRecord { state: KeyState::Retired, ..old });
    }
    Ok(())
}

/// Stores when a key was created. A known date is replaced only by an offer that overrules earlier imports.
fn note_origin(context: &mut Context<'_>, key_id: KeyId, offer: &Offer<'_>) -> Result<(), StateError> {
    if let Some(made_at) = offer.made_at
        && (offer.notes.overrules || keys::origin(context.state, key_id)?.is_none())
    {
        context.state.put(&KeyOrigin { key_id, made_at: made_at.min(context.at) });
    }
    Ok(())
}

/// Updates the computer of `key` from an escrow: its last contact, and its user.
fn note_machine(
    context: &mut Context<'_>,
    stored_machine: Option<MachineRecord>,
    key: &KeyRecord,
    (offer, has_new_key): (&Offer<'_>, bool),
    mut edit: AccessEdit,
) -> Result<(), StateError> {
    let (id, users) = (&key.machine, offer.escrow.user.as_slice());

    match (offer.import, &stored_machine) {
        (Some(_), _) => basics::note_machine(context, stored_machine, id)?,
        (None, Some(_)) => {
            basics::note_contact(context, stored_machine, id, computers::last_report(context.state, id)?)?
        }
        (None, None) => basics::note_contact(context, stored_machine, id, None)?,
    }

    let is_change_applied = if offer.is_of_device(context) {
        life::commands::end_retirement(context, &mut edit, false);
        edit.access.confirm(edit.device, key);
        if edit.access.is_authoritative(edit.device) {
            edit.access.reopen(key.id);
        }
        edit.note_users_of_key(context, users, key)?;
        true
    } else {
        evidence::apply_row(context, &mut edit, (users, offer.notes), Some((key.id, has_new_key)))?
    };
    if offer.notes.is_retired != Some(true) {
        in_use::note(context.state, &edit.access.life, key.id)?;
    }
    if let Some(user) = users.first().filter(|_| has_new_key && !is_change_applied) {
        guard::note_waiting_user(context, key, user)?;
    }
    edit.finish(context)
}

/// Frees a slot for one more pending key with the volume and kind of `escrow`. `keys` are the computer's keys.
pub(crate) fn displace(
    context: &mut Context<'_>,
    keys: &[MachineKey],
    escrow: &Escrow,
    edit: &AccessEdit,
) -> Result<(), StateError> {
    let shares_limit = |key: &KeyRecord| {
        key.volume.is_same(&escrow.volume) && key.kind == escrow.kind && may_retire(Some(edit), key)
    };
    retire_oldest_pending(context, keys, shares_limit)
}

/// Retires the oldest pending keys for which `shares_limit` is true, until one more fits.
fn retire_oldest_pending(
    context: &mut Context<'_>,
    keys: &[MachineKey],
    shares_limit: impl Fn(&KeyRecord) -> bool,
) -> Result<(), StateError> {
    let mut pending = Vec::new();
    for row in keys {
        let key: KeyRecord = context.state.required(&row.key_id.row_key())?;
        if key.state == KeyState::Pending && shares_limit(&key) {
            pending.push(key);
        }
    }
    pending.order_by_key(|key| key.position);
    let excess = (pending.len() + 1).saturating_sub(PENDING_PER_VOLUME_MAX);
    for key in pending.into_iter().take(excess) {
        let history = keys::history(context.state, key.id)?;
        context.state.put(&KeyHistory { retired_at: Some(context.at), ..history });
        context.state.put(&KeyRecord { state: KeyState::Retired, ..key });
    }
    Ok(())
}
