//! The two changes that every correction is made of: a key gets another *place*, which is its id, computer and volume,
//! or another state. Neither deletes a secret.

use strongroom_values::ids::KeyId;
use strongroom_values::key_state::KeyState;
use strongroom_values::refusal::Refusal;

use super::{capacity, claims, copies, misfiled};
use crate::approvals::reveal::{APPROVALS_MAX, Approval};
use crate::computers::edit::edit;
use crate::computers::keys::batch::{BatchNotes, keys_changed};
use crate::computers::keys::{in_use, shared};
use crate::computers::need::keep;
use crate::computers::{self, add_key, basics, change_key, key_of, remove_key};
use crate::context::{ApplyError, Context};
use crate::filing::KeyEvent;
use crate::import_log;
use crate::keys::past::KeyPast;
use crate::keys::sealer::{KeyPlace, Sealing};
use crate::keys::sources::{KeySources, Withdrawal};
use crate::keys::{KeyHistory, KeyRecord, StoredKey};
use crate::state::keyed::KeyedRow as _;
use crate::state::rows::ONLY_ROW;
use crate::state::{Row, RowsExt as _, StateError, StateExt as _};

/// Most rivals that are linked to one id. A *rival* is a key that was sent with this id, but is stored under another.
/// Further rivals can still be found through their computers.
const RIVALS_MAX: usize = 32;
/// Most keys that one command moves, and most machines or keys that one step of a correction names.
pub const REFILED_PER_ENTRY_MAX: usize = 64;

/// Returns the keys of `moves`, sealed for their new places. This may fail as [unfinished](ApplyError::Unfinished), so
/// call it before the first write that depends on the moves.
pub(crate) fn sealed_for(
    context: &Context<'_>,
    moves: Vec<(&KeyRecord, KeyPlace)>,
) -> Result<Vec<KeyRecord>, ApplyError> {
    match context.sealer.seal(&context.state.required(ONLY_ROW)?, &moves)? {
        Sealing::Done(sealed) => {
            Ok(moves.into_iter().zip(sealed).map(|((key, to), sealed)| key.moved(to, sealed)).collect())
        }
        Sealing::Later => Err(ApplyError::Unfinished),
        Sealing::Unreadable(id) => Err(Refusal::Conflict(format!(
            "the stored key {id} cannot be decrypted, so it was not moved. Run `strongroom custody` to find out \
             whether another node can decrypt it"
        ))
        .into()),
    }
}

/// Runs `step` for each of `items`. One that is unfinished does not hold up the others.
pub(crate) fn for_each<T>(
    items: &[T],
    mut step: impl FnMut(&T) -> Result<(), ApplyError>,
) -> Result<(), ApplyError> {
    let mut outcome = Ok(());
    for item in items {
        match step(item) {
            unfinished @ Err(ApplyError::Unfinished) => outcome = unfinished,
            other => other?,
        }
    }
    outcome
}

/// Moves a key to the place `to`, and returns the moved key. The id in `to` must be the key's own, or unused.
pub(crate) fn move_to_place(
    context: &mut Context<'_>,
    key: &KeyRecord,
    to: KeyPlace,
) -> Result<KeyRecord, ApplyError> {
    if key.place() == to {
        return Ok(key.clone());
    }
    let new = sealed_for(context, vec![(key, to)])?.remove(0);
    move_key(context, key, &new)?;
    Ok(new)
}

/// The place of `key` under an unused id. A salvage looks for the secret under the same id.
pub(crate) fn place_under_free_id(context: &Context<'_>, key: &KeyRecord) -> Result<KeyPlace, StateError> {
    let mut key_id = key.id.beside(&key.fingerprint);
    // The loop ends soon: each iteration needs another stored copy of this secret and id, and a computer holds few of
    // those.
    while computers::key(context.state, key_id)?.is_some() {
        key_id = key_id.beside(&key.fingerprint);
    }
    Ok(KeyPlace { key_id, ..key.place() })
}

/// Frees the id of `holder`, and gives it to `rival` if there is one. Returns the holder under its new id.
pub(crate) fn free_id(
    context: &mut Context<'_>,
    holder: &KeyRecord,
    rival: Option<&KeyRecord>,
) -> Result<KeyRecord, ApplyError> {
    let mut moves = vec![(holder, place_under_free_id(context, holder)?)];
    moves.extend(rival.map(|rival| (rival, KeyPlace { key_id: holder.id, ..rival.place() })));
    let mut moved = sealed_for(context, moves)?;
    for (old, new) in [holder].into_iter().chain(rival).zip(&moved) {
        move_key(context, old, new)?;
    }
    Ok(moved.remove(0))
}

/// Moves a key and updates the records that refer to it. The move is audited unless only the volume changes.
fn move_key(context: &mut Context<'_>, old: &KeyRecord, new: &KeyRecord) -> Result<(), StateError> {
    let (is_same_machine, by) = (old.machine == new.machine, (context.at, import_log::current(context)));
    if !is_same_machine {
        keep::keep_with_key(context, old, true)?;
    }
    edit(context, &old.machine, |access| {
        if is_same_machine { access.rename_key(old.id, new.id) } else { access.note_key_gone(old.id, by) }
    })?;
    store(context, old, new)?;
    context.notes_mut::<BatchNotes>().changed_keys.extend([old.id, new.id]);
    if !is_same_machine {
        misfiled::note_moved(context, old, new)?;
        claims::note_moved(context, new)?;
    } else if old.id == new.id {
        return Ok(());
    }
    let (key_id, machine, import) = (new.id, new.machine.clone(), import_log::current(context));
    context.audit(KeyEvent::KeyMoved {
        key_id,
        machine,
        from_key_id: old.id,
        from_machine: old.machine.clone(),
        import,
    });
    keys_changed(context, &old.machine)?;
    keys_changed(context, &new.machine)?;
    shared::update_shared_marks(context, new.fingerprint)
}

/// Replaces `old` by `new`, which is the same key in another place.
pub(crate) fn store(context: &mut Context<'_>, old: &KeyRecord, new: &KeyRecord) -> Result<(), StateError> {
    if (old.id, &old.machine) == (new.id, &new.machine) {
        return change_key(context.state, new.id, |stored| stored.key = new.clone());
    }
    if old.machine != new.machine {
        let now = context.at;
        basics::add_if_new(context, &new.machine, now)?;
        edit(context, &new.machine, |access| access.life.restart_purge_wait(now))?;
    }

    let (stored, was_archived) = remove(context, old.id)?;
    let is_archived = was_archived || !capacity::make_room(context, &new.machine)?;
    add_key(context.state, StoredKey { key: new.clone(), ..stored }, is_archived)?;

    if old.id != new.id {
        change_id(context, old, new.id)?;
    }
    let sources = KeySources::read(context.state, new.id)?;
    context.state.put(&KeySources { refiled_at: context.position.index, ..sources });
    Ok(())
}

/// Takes a key from its computer, and deletes its requests for approval, which were made for that place. Returns the key, and
/// whether it was archived.
pub(crate) fn remove(context: &mut Context<'_>, id: KeyId) -> Result<(StoredKey, bool), StateError> {
    for approval in context.state.rows::<Approval>(&id.row_key(), None, APPROVALS_MAX)? {
        context.state.delete::<Approval>(&approval.key());
    }
    context.notes_mut::<BatchNotes>().changed_keys.insert(id);
    remove_key(context.state, id)
}

/// Moves the other rows under the id of `old` to `key_id`. The list of rivals stays under the id that the rivals were sent
/// with.
fn change_id(context: &mut Context<'_>, old: &KeyRecord, key_id: KeyId) -> Result<(), StateError> {
    in_use::change_id(context.state, old.id, key_id)?;
    if let Some(past) = KeyPast::read(context.state, &old.id.row_key())? {
        past.put(context.state, &key_id.row_key());
        KeyPast::delete(context.state, &old.id.row_key());
    }
    let (from, mut to) = (KeySources::read(context.state, old.id)?, KeySources::read(context.state, key_id)?);
    (to.claims, to.withdrawal) = (from.claims, from.withdrawal);
    to.rivals.retain(|rival| *rival != old.id);
    context.state.put(&to);
    context.state.delete::<KeySources>(&old.id.row_key());
    if from.stands_for != Some(key_id) {
        context.state.put(&KeySources {
            rivals: from.rivals,
            refiled_at: context.position.index,
            ..KeySources::none(old.id)
        });
        link_rival(context, old.id, key_id)?;
    }
    copies::replace(context, old, Some(key_id))
}

/// Records that the key `rival` was sent with the id `id`.
pub(crate) fn link_rival(context: &mut Context<'_>, id: KeyId, rival: KeyId) -> Result<(), StateError> {
    list_rival(context, id, rival)?;
    let sources = KeySources::read(context.state, rival)?;
    context.state.put(&KeySources { stands_for: Some(id), ..sources });
    Ok(())
}

/// Lets a search for `id` find the key `rival` too.
pub(crate) fn list_rival(context: &mut Context<'_>, id: KeyId, rival: KeyId) -> Result<(), StateError> {
    let mut sources = KeySources::read(context.state, id)?;
    sources.rivals.push(rival);
    sources.rivals.drain(..sources.rivals.len().saturating_sub(RIVALS_MAX));
    context.state.put(&sources);
    Ok(())
}

/// The state that a key should get.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Verdict {
    /// Active, disclosed or retired, depending on its history.
    InUse,
    Disputed,
    Withdrawn(Withdrawal),
}

/// Changes the state of a stored key, and audits that.
pub(crate) fn change_state(
    context: &mut Context<'_>,
    key_id: KeyId,
    verdict: Verdict,
    reason: &str,
) -> Result<(), StateError> {
    let StoredKey { key, history, .. } = key_of(context.state, key_id)?;
    let (state, withdrawal) = match verdict {
        Verdict::InUse if history.replaced_by.is_some() => (KeyState::Retired, None),
        Verdict::InUse if history.disclosed_at.is_some() => (KeyState::Disclosed, None),
        Verdict::InUse => (KeyState::Active, None),
        Verdict::Disputed => (KeyState::Disputed, None),
        Verdict::Withdrawn(cause) => (KeyState::Withdrawn, Some(cause)),
    };
    let sources = KeySources::read(context.state, key_id)?;
    // An officer's withdrawal lets a purge delete the key, so it is audited even if the key was already withdrawn.
    let is_officer_confirming = withdrawal == Some(Withdrawal::ByOfficer)
        && (in_use::is_misfiled(context.state, key_id)? || sources.withdrawal != withdrawal);
    if withdrawal == Some(Withdrawal::ByOfficer) {
        in_use::clear(context.state, key_id)?;
    }
    context.state.put(&KeySources { withdrawal, ..sources });
    if state == key.state && !is_officer_confirming {
        return Ok(());
    }
    if state.is_disputed_or_withdrawn() && !key.state.is_disputed_or_withdrawn() {
        keep::keep_with_key(context, &key, false)?;
    }
    let now = context.at;
    change_key(context.state, key_id, |stored| {
        if state == KeyState::Active {
            stored.history = KeyHistory::default();
        } else if key.state == KeyState::Disclosed {
            // The first release did not store when a key was revealed.
            stored.history.disclosed_at.get_or_insert(now);
        }
        stored.key.state = state;
    })?;
    context.notes_mut::<BatchNotes>().changed_keys.insert(key_id);
    let (machine, reason, import) = (key.machine.clone(), reason.to_owned(), import_log::current(context));
    context.audit(KeyEvent::KeyStateChanged { key_id, machine, state, reason, import });
    keys_changed(context, &key.machine)?;
    shared::update_shared_marks(context, key.fingerprint)
}
