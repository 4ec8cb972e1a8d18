//! Writes the rows of an escrowed key, and updates its computer from the escrow.

use strongroom_values::key_state::KeyState;
use strongroom_values::order::Order as _;
use strongroom_values::secrets::SecretKind;

use super::{Escrowed, Offer, Outcome};
use crate::computers::edit::{AccessEdit, edit};
use crate::computers::keys::batch::BatchNotes;
use crate::computers::keys::in_use;
use crate::computers::users::{evidence, guard};
use crate::computers::{self, add_key, basics, change_key, key_of, life, recent_keys_of};
use crate::context::Context;
use crate::filing::rotation::may_retire;
use crate::filing::{capacity, copies};
use crate::keys::rotation::PENDING_PER_VOLUME_MAX;
use crate::keys::{KeyRecord, StoredKey};
use crate::state::StateError;

/// Stores a key under an unused id, without comparing it with other keys. `None` if the computer has no free slot.
pub(super) fn add(context: &mut Context<'_>, offer: &Offer<'_>) -> Result<Option<KeyRecord>, StateError> {
    let (key, id) = (record_of(context, offer), &offer.escrow.machine);
    let is_new = basics::add_if_new(context, id, context.at)?;
    if !capacity::make_room(context, id)? {
        return Ok(None);
    }
    let mut edit = AccessEdit::of(context, id)?;
    if key.state == KeyState::Pending {
        displace(context, &key, &edit)?;
    }
    let made_at = offer.made_at.map(|made_at| made_at.min(context.at));
    add_key(context.state, StoredKey { made_at, ..key.clone().into() }, false)?;
    if is_new && !offer.domain.is_empty() {
        basics::note_domain(context, id, offer.domain)?;
    }
    // An imported key that is sent again with its real id is not a new secret, so it counts as a resent key.
    if !edit.access.devices.is_empty()
        && let Some(copy) =
            copies::unarchived_on(context, id, key.fingerprint)?.iter().find(|copy| copy.id != key.id)
    {
        edit.note_resent_key(context, (copy, &key.volume))?;
    }
    edit.access.note_new_key(context.state, edit.device, &key)?;
    edit.access.life.restart_purge_wait(context.at);
    note_machine(context, &key, (offer, true), edit)?;
    Ok(Some(key))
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
    // A known date is replaced only by an offer that overrules earlier imports.
    if let Some(made_at) = offer.made_at.map(|made_at| made_at.min(context.at)) {
        change_key(context.state, stored.id, |stored| {
            stored.made_at = stored.made_at.filter(|_| !offer.notes.overrules).or(Some(made_at));
        })?;
    }
    let mut edit = AccessEdit::of(context, &stored.machine)?;
    if !(offer.lacks_machine_for(stored) && edit.access.is_withheld_without_sender(stored.id)) {
        edit.note_resent_key(context, (stored, &offer.escrow.volume))?;
    }
    note_machine(context, stored, (offer, false), edit)?;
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
    copies: &[KeyRecord],
    key: &KeyRecord,
) -> Result<(), StateError> {
    let now = context.at;
    for copy in copies.iter().filter(|copy| copy.id.is_derived() && key.kind == SecretKind::BitlockerPassword)
    {
        let StoredKey { key: old, history, .. } = key_of(context.state, copy.id)?;
        let loses_package = old.sealed_package.is_some() && key.sealed_package.is_none();
        if old.kind != key.kind
            || old.state.is_disputed_or_withdrawn()
            || history.replaced_by.is_some()
            || loses_package
        {
            continue;
        }
        if old.state == KeyState::Disclosed || history.disclosed_at.is_some() {
            change_key(context.state, key.id, |new| {
                (new.key.state, new.history.disclosed_at) = (KeyState::Disclosed, history.disclosed_at);
            })?;
        }
        context.notes_mut::<BatchNotes>().changed_keys.insert(old.id);
        edit(context, &key.machine, |access| access.assignments.rotate(old.id, key.id, true))?;
        change_key(context.state, old.id, |old| {
            old.key.state = KeyState::Retired;
            (old.history.retired_at, old.history.replaced_by) = (Some(now), Some(key.id));
        })?;
    }
    Ok(())
}

/// Updates the computer of `key` from an escrow: its last contact, and its user.
fn note_machine(
    context: &mut Context<'_>,
    key: &KeyRecord,
    (offer, has_new_key): (&Offer<'_>, bool),
    mut edit: AccessEdit,
) -> Result<(), StateError> {
    let (id, users) = (&key.machine, offer.escrow.user.as_slice());

    if offer.import.is_none() {
        basics::note_contact(context, id, computers::last_report(context.state, id)?)?;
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

/// Retires the oldest pending keys with the volume and the kind of the `new` one, until that fits.
fn displace(context: &mut Context<'_>, new: &KeyRecord, edit: &AccessEdit) -> Result<(), StateError> {
    let (mut pending, now) = (recent_keys_of(context.state, &new.machine)?, context.at);
    pending.retain(|StoredKey { key, .. }| {
        (key.state, key.kind) == (KeyState::Pending, new.kind)
            && key.volume.is_same(&new.volume)
            && may_retire(Some(edit), key)
    });
    pending.order_by_key(|stored| stored.key.position);
    for old in &pending[..(pending.len() + 1).saturating_sub(PENDING_PER_VOLUME_MAX)] {
        change_key(context.state, old.key.id, |old| {
            (old.key.state, old.history.retired_at) = (KeyState::Retired, Some(now));
        })?;
    }
    Ok(())
}
