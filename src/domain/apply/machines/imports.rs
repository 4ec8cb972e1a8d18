//! Records each import, and its *claims*: the computer and volume under which it listed each key. [`undo`](super::undo)
//! uses these records to take an import back.

use strongroom_values::deposit::{Renaming, RowNotes};
use strongroom_values::ids::{KeyId, MachineId, RequestId, Role, Timestamp, UserName};

use super::{guesses, life};
use crate::access::matching::sources::{renames_of, source_ids_of};
use crate::access::records::imports::ImportStatement;
use crate::access::records::key_past::KeyPast;
use crate::access::records::undos::forget_lost_undo;
use crate::apply::access::{AccessEdit, access_of};
use crate::apply::control::import_limit;
use crate::apply::keys::escrow::Offer;
use crate::apply::keys::refile::{self, Verdict};
use crate::apply::keys::{batch, copies};
use crate::apply::{ApplyContext, ApplyError};
use crate::audit::AuditEvent;
use crate::keys::sealer::KeyPlace;
use crate::keys::sources::{CLAIMS_MAX, ImportLog, KeyClaim, KeySources, UNRECORDED, Withdrawal};
use crate::keys::{KeyOrigin, KeyRecord};
use crate::reports::lookup;
use crate::state::{RowsExt as _, StateError, StateExt as _};

/// Marks the command as part of an import, and logs the import if it is new. An undone import that runs again is new.
pub(crate) fn begin(context: &mut ApplyContext<'_>) -> Result<(), StateError> {
    let id = context.command.request;
    context.import = Some(id);
    if log(context)?.is_none_or(|log| log.undone_at.is_some()) {
        context.state.put(&ImportLog {
            id,
            by: context.by().clone(),
            began_at: context.at,
            keys: 0,
            machines: 0,
            undone_at: None,
        });
        forget_lost_undo(context.state, id)?;
        context.audit(AuditEvent::ImportBegun { import: id });
    }
    Ok(())
}

/// Adds the keys and computers of this command to the totals of its import.
pub(crate) fn count(context: &mut ApplyContext<'_>, keys: usize, machines: usize) -> Result<(), StateError> {
    if let Some(log) = log(context)?.filter(|_| keys + machines > 0) {
        context.state.put(&ImportLog {
            keys: log.keys + keys as u64,
            machines: log.machines + machines as u64,
            ..log
        });
    }
    Ok(())
}

/// The record of the import that this command is a part of.
pub(crate) fn log(context: &ApplyContext<'_>) -> Result<Option<ImportLog>, StateError> {
    Ok(context.import.map(|id| context.state.row(&id.row_key())).transpose()?.flatten())
}

/// Whether the computer is unknown, or known only from the current import.
pub(crate) fn is_new_machine(context: &ApplyContext<'_>, id: &MachineId) -> Result<bool, StateError> {
    let Some(machine) = lookup::machine(context.state, id)? else { return Ok(true) };
    Ok(log(context)?.is_some_and(|log| log.began_at <= machine.first_seen)
        && lookup::last_contact(context.state, id)?.is_none()
        && access_of(context, id)?.named_by().all(|import| Some(import) == context.import))
}

/// Applies what a row says about the users of its computer, whose record must already be written. Returns false if the
/// change of users was left out because it waits for approval.
pub(crate) fn apply_row_users(
    context: &mut ApplyContext<'_>,
    edit: &mut AccessEdit,
    (users, notes): (&[UserName], RowNotes),
    (made_at, has_new_key): (Option<Timestamp>, bool),
) -> Result<bool, StateError> {
    let (import, at, id) =
        (context.import.unwrap_or(context.command.request), context.at, edit.access.machine.clone());
    if edit.access.named_by().next().is_none()
        && let Some(machine) = lookup::machine(context.state, &id)?
        && log(context)?.is_none_or(|log| machine.first_seen < log.began_at)
        // A record that has been retired may come from imports that are all undone.
        && edit.access.life.retirements.is_empty()
    {
        edit.access.note_state_before_imports(machine.first_seen);
    }
    life::note_source(context, edit, notes.is_retired)?;
    edit.access.replace_users_of_single_keys(context.state, users, made_at.unwrap_or(at), at)?;
    let (users, overrules) = (edit.access.under_barred_names(context.state, users)?, notes.overrules);
    edit.access.apply_statement(ImportStatement { import, at, users, made_at, has_new_key, overrules });
    let is_applied = edit.audit_or_revert_user_changes(context)?;
    batch::owners_changed(context, edit).map(|()| is_applied)
}

/// Records the claim of the offer's import on `key`, and applies the row's flags for a disclosed or invalid key.
pub(crate) fn claim(
    context: &mut ApplyContext<'_>,
    offer: &Offer<'_>,
    key: &KeyRecord,
    is_new: bool,
) -> Result<(), StateError> {
    let mut sources = KeySources::read(context.state, key.id)?;
    let lacks_machine_for = offer.lacks_machine_for(key);
    let import = match () {
        () if is_new => offer.import,
        // A key without claims does not depend on imports, and a row without a computer does not say where it belongs.
        () if sources.claims.is_empty() || lacks_machine_for => None,
        () => claimant(context, offer, key)?,
    };
    if import.is_some() {
        let before = sources.clone();
        sources.claim(KeyClaim { import, ..claim_of(context, offer, key) });
        if sources != before {
            context.state.put(&sources);
        }
    }
    // The row confirms an earlier rename only if it is allowed to rename, and has the computer's current id.
    if sources.refiled_at > 0 && offer.notes.rename != Renaming::Never && offer.escrow.machine == key.machine
    {
        guesses::confirm(context, &key.machine, |guess| guess.is_supported_by_key(key))?;
    }
    if offer.notes.is_disclosed {
        copies::disclose(context, key, context.at)?;
    }
    if offer.notes.is_invalid
        && (is_new || !key.state.is_disputed_or_withdrawn())
        && !sources.is_vouched()
        && access_of(context, &key.machine)?.rests_on_imports(key)
        && (is_new
            || import_limit::may_change(context, &key.machine, format!("key {} counts as invalid", key.id))?)
    {
        refile::change_state(context, key.id, Verdict::Disputed, "its source knows that it is invalid")?;
        let (withdrawal, updated) =
            (offer.import.map(Withdrawal::Overruled), KeySources::read(context.state, key.id)?);
        context.state.put(&KeySources { withdrawal, ..updated });
    }
    Ok(())
}

/// The import that gets a claim on `key`, normally that of `offer`. `None` if the row has only an Entra id that the
/// computer lacks: the key itself then matched the row to the computer, so the row is no evidence of where the key
/// belongs.
fn claimant(
    context: &ApplyContext<'_>,
    offer: &Offer<'_>,
    key: &KeyRecord,
) -> Result<Option<RequestId>, StateError> {
    for device in KeyPast::of(context.state, key.id)?.devices {
        let is_device_id = |id: &MachineId| id.guid() == Some(device.fact);
        let row_has_id = offer.import.is_some_and(|import| device.imports.contains(&import));
        if (row_has_id || device.imports.len() >= CLAIMS_MAX)
            && renames_of(context.state, &key.machine)?.guesses.iter().any(|guess| is_device_id(&guess.to))
            && !source_ids_of(context.state, &key.machine)?.iter().chain([&key.machine]).any(is_device_id)
        {
            // If the device's list of imports is full, it is unknown whether this row has the id.
            return Ok((!row_has_id).then_some(UNRECORDED));
        }
    }
    Ok(offer.import)
}

/// Changes the state of a key that was sent again. If an undo removed its last claim, it now depends on this import.
pub(crate) fn revive(
    context: &mut ApplyContext<'_>,
    offer: &Offer<'_>,
    id: KeyId,
    verdict: Verdict,
) -> Result<(), StateError> {
    let mut sources = KeySources::read(context.state, id)?;
    if offer.import.is_some() {
        sources.claim(claim_of(context, offer, &context.state.required(&id.row_key())?));
        context.state.put(&sources);
    }
    refile::change_state(context, id, verdict, "it was sent again")
}

fn claim_of(context: &ApplyContext<'_>, offer: &Offer<'_>, key: &KeyRecord) -> KeyClaim {
    KeyClaim {
        import: offer.import,
        machine: key.machine.clone(),
        volume: offer.escrow.volume.clone(),
        made_at: offer.made_at.map(|made_at| made_at.min(context.at)),
        overrules: offer.notes.overrules,
    }
}

/// Moves `key` because an import says so, and records a claim that overrules the earlier ones.
pub(crate) fn claim_move(
    context: &mut ApplyContext<'_>,
    offer: &Offer<'_>,
    key: &KeyRecord,
    to: KeyPlace,
) -> Result<(), ApplyError> {
    keep_first_place(context, key)?;
    let key = refile::move_to_place(context, key, to)?;
    let mut sources = KeySources::read(context.state, key.id)?;
    sources.claim(KeyClaim { overrules: true, ..claim_of(context, offer, &key) });
    context.state.put(&sources);
    Ok(())
}

/// Records the current computer and volume of a key without claims, so that an undo can move it back there.
pub(crate) fn keep_first_place(context: &mut ApplyContext<'_>, key: &KeyRecord) -> Result<(), StateError> {
    let sources = KeySources::read(context.state, key.id)?;
    if context.import.is_some() && sources.claims.is_empty() && sources.withdrawal.is_none() {
        context.state.put(&KeySources { claims: vec![lasting_claim(context, key)?], ..sources });
    }
    Ok(())
}

/// Records that the salvaged `key` may have come from an unknown import among the lost changes.
pub(crate) fn claim_salvaged(context: &mut ApplyContext<'_>, key: &KeyRecord) -> Result<(), StateError> {
    if key.escrowed_by.role == Role::Importer {
        let claims = vec![KeyClaim { import: Some(UNRECORDED), ..lasting_claim(context, key)? }];
        let sources = KeySources::read(context.state, key.id)?;
        context.state.put(&KeySources { claims, ..sources });
    }
    Ok(())
}

/// Records that an officer has decided which computer `key` belongs to. No undo changes that.
pub(crate) fn confirm_by_officer(context: &mut ApplyContext<'_>, key: &KeyRecord) -> Result<(), StateError> {
    let claims = vec![KeyClaim { overrules: true, ..lasting_claim(context, key)? }];
    let sources = KeySources::read(context.state, key.id)?;
    context.state.put(&KeySources { claims, ..sources });
    Ok(())
}

/// A claim for the current computer and volume of `key` that belongs to no import, and so cannot be undone.
fn lasting_claim(context: &ApplyContext<'_>, key: &KeyRecord) -> Result<KeyClaim, StateError> {
    let made_at = lookup::origin(context.state, key.id)?.map(|KeyOrigin { made_at, .. }| made_at);
    Ok(KeyClaim {
        import: None,
        machine: key.machine.clone(),
        volume: key.volume.clone(),
        made_at,
        overrules: false,
    })
}
