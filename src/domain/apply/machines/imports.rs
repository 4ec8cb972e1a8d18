//! The record of an import, and what it claims about keys and machines. [`undo`](super::undo) takes that back.

use super::{guesses, life};
use crate::access::control::need::KeyPast;
use crate::access::imports::ImportStatement;
use crate::access::sources::{renames_of, source_ids_of};
use crate::access::witnesses::forget_lost_undo;
use crate::apply::access::{AccessEdit, access_of};
use crate::apply::control::leave;
use crate::apply::keys::escrow::Offer;
use crate::apply::keys::refile::{self, Verdict};
use crate::apply::keys::{batch, copies};
use crate::apply::{ApplyContext, ApplyError};
use crate::audit::AuditEvent;
use crate::command::filing::{KeyPlace, Renaming, RowNotes};
use crate::keys::sources::{CLAIMS_MAX, ImportLog, KeyClaim, KeySources, UNRECORDED, Withdrawal};
use crate::keys::{KeyOrigin, KeyRecord};
use crate::legacy;
use crate::reports::lookup;
use crate::state::{State, StateError};
use crate::values::ids::{KeyId, MachineId, RequestId, Role, Timestamp, UserName};

/// Notes that the command is part of an import, and records that import if it is new. An undone one that is run again
/// counts as new.
pub(crate) fn begin<S: State>(context: &mut ApplyContext<'_, S>) -> Result<(), StateError> {
    let id = context.command.request;
    if legacy::NO_IMPORT_LOG.holds(context.state)? {
        return Ok(());
    }
    context.import = Some(id);
    if log(context)?.is_none_or(|known| known.undone_at.is_some()) {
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

/// Counts what the command has added.
pub(crate) fn count<S: State>(
    context: &mut ApplyContext<'_, S>,
    keys: usize,
    machines: usize,
) -> Result<(), StateError> {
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
pub(crate) fn log<S: State>(context: &ApplyContext<'_, S>) -> Result<Option<ImportLog>, StateError> {
    Ok(context.import.map(|id| context.state.row(&id.row_key())).transpose()?.flatten())
}

/// Whether nothing but this import has named the machine.
pub(crate) fn is_new_machine<S: State>(
    context: &ApplyContext<'_, S>,
    id: &MachineId,
) -> Result<bool, StateError> {
    let Some(machine) = lookup::machine(context.state, id)? else { return Ok(true) };
    Ok(log(context)?.is_some_and(|log| log.began_at <= machine.first_seen)
        && lookup::last_contact(context.state, id)?.is_none()
        && access_of(context, id)?.named_by().all(|import| Some(import) == context.import))
}

/// Notes what a row says about the users of its machine, whose record is written. Returns whether that stands.
pub(crate) fn state_users<S: State>(
    context: &mut ApplyContext<'_, S>,
    edit: &mut AccessEdit,
    (users, notes): (&[UserName], RowNotes),
    (made_at, has_new_key): (Option<Timestamp>, bool),
) -> Result<bool, StateError> {
    let (import, at, id) =
        (context.import.unwrap_or(context.command.request), context.at, edit.access.machine.clone());
    if edit.access.named_by().next().is_none()
        && let Some(machine) = lookup::machine(context.state, &id)?
        && log(context)?.is_none_or(|log| machine.first_seen < log.began_at)
        // The imports that made a machine may all be undone.
        && edit.access.life.retirements.is_empty()
    {
        edit.access.note_state_before_imports(machine.first_seen);
    }
    life::note_source(context, edit, notes.is_retired)?;
    edit.access.replace_users_of_single_keys(context.state, users, made_at.unwrap_or(at), at)?;
    let (users, overrules) = (edit.access.under_barred_names(context.state, users)?, notes.overrules);
    edit.access.apply_statement(ImportStatement { import, at, users, made_at, has_new_key, overrules });
    let stands = edit.settle_users(context)?;
    batch::owners_changed(context, edit).map(|()| stands)
}

/// Notes that the import of `offer` has named `key`, and what it knows of it.
pub(crate) fn claim<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    key: &KeyRecord,
    is_new: bool,
) -> Result<(), StateError> {
    let mut sources = KeySources::read(context.state, key.id)?;
    let only_follows = offer.only_follows(key) && !legacy::ANY_ROW_CLAIMS.holds(context.state)?;
    let import = match () {
        () if is_new => offer.import,
        // A key without claims is there to stay.
        () if sources.claims.is_empty() || only_follows => None,
        () => claimant(context, offer, key)?,
    };
    if import.is_some() {
        let before = sources.clone();
        sources.claim(context.state, KeyClaim { import, ..claim_of(context, offer, key) })?;
        if sources != before {
            context.state.put(&sources);
        }
    }
    // A row may rename only if it has the machine's own name.
    if sources.refiled_at > 0 && offer.notes.rename != Renaming::Never && offer.escrow.machine == key.machine
    {
        guesses::confirm(context, &key.machine, |own| own.is_said_by_key(key))?;
    }
    if offer.notes.is_disclosed {
        copies::disclose(context, key, context.at)?;
    }
    if offer.notes.is_invalid
        && (is_new || !key.state.is_disputed_or_withdrawn())
        && !sources.is_vouched()
        && access_of(context, &key.machine)?.rests_on_imports(key)
        && (is_new || leave::may_change(context, &key.machine, format!("key {} counts as invalid", key.id))?)
    {
        refile::change_state(context, key.id, Verdict::Disputed, "its source knows that it is invalid")?;
        let (withdrawal, judged) =
            (offer.import.map(Withdrawal::Overruled), KeySources::read(context.state, key.id)?);
        context.state.put(&KeySources { withdrawal, ..judged });
    }
    Ok(())
}

/// The import of `offer`, unless its row has only an id of Entra that the machine lacks, so that `key` has led its user there.
fn claimant<S: State>(
    context: &ApplyContext<'_, S>,
    offer: &Offer<'_>,
    key: &KeyRecord,
) -> Result<Option<RequestId>, StateError> {
    for device in KeyPast::of(context.state, key.id)?.devices {
        let is_its = |id: &MachineId| id.guid() == Some(device.fact);
        let has_id = offer.import.is_some_and(|own| device.imports.contains(&own));
        if (has_id || device.imports.len() >= CLAIMS_MAX)
            && renames_of(context.state, &key.machine)?.guesses.iter().any(|own| is_its(&own.to))
            && !source_ids_of(context.state, &key.machine)?.iter().chain([&key.machine]).any(is_its)
        {
            // A full list does not say whether this row has the id.
            return Ok((!has_id).then_some(UNRECORDED));
        }
    }
    Ok(offer.import)
}

/// Changes the state of a key that the offer has sent again. If an undo took its last claim, it rests on this one.
pub(crate) fn revive<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    id: KeyId,
    verdict: Verdict,
) -> Result<(), StateError> {
    let mut sources = KeySources::read(context.state, id)?;
    if offer.import.is_some() {
        sources.claim(context.state, claim_of(context, offer, &context.state.required(&id.row_key())?))?;
        context.state.put(&sources);
    }
    refile::change_state(context, id, verdict, "it was sent again")
}

fn claim_of<S: State>(context: &ApplyContext<'_, S>, offer: &Offer<'_>, key: &KeyRecord) -> KeyClaim {
    KeyClaim {
        import: offer.import,
        machine: key.machine.clone(),
        volume: offer.escrow.volume.clone(),
        made_at: offer.made_at.map(|made_at| made_at.min(context.at)),
        overrules: offer.notes.overrules,
    }
}

/// Moves `key` by the word of an import.
pub(crate) fn claim_move<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    key: &KeyRecord,
    to: KeyPlace,
) -> Result<(), ApplyError> {
    keep_first_place(context, key)?;
    let key = refile::to_place(context, key, to)?;
    let mut sources = KeySources::read(context.state, key.id)?;
    sources.claim(context.state, KeyClaim { overrules: true, ..claim_of(context, offer, &key) })?;
    context.state.put(&sources);
    Ok(())
}

/// Notes where a key without claims is, so that an undo can bring it back there.
pub(crate) fn keep_first_place<S: State>(
    context: &mut ApplyContext<'_, S>,
    key: &KeyRecord,
) -> Result<(), StateError> {
    let sources = KeySources::read(context.state, key.id)?;
    if context.import.is_some() && sources.claims.is_empty() && sources.withdrawal.is_none() {
        context.state.put(&KeySources { claims: vec![lasting_claim(context, key)?], ..sources });
    }
    Ok(())
}

/// Notes that an import of a lost history may have filed the salvaged `key`.
pub(crate) fn claim_salvaged<S: State>(
    context: &mut ApplyContext<'_, S>,
    key: &KeyRecord,
) -> Result<(), StateError> {
    if key.escrowed_by.role == Role::Importer && !legacy::FIFTH_CLAIM_LASTS.holds(context.state)? {
        let claims = vec![KeyClaim { import: Some(UNRECORDED), ..lasting_claim(context, key)? }];
        let sources = KeySources::read(context.state, key.id)?;
        context.state.put(&KeySources { claims, ..sources });
    }
    Ok(())
}

/// Notes that an officer has decided the place of `key`. No undo changes it.
pub(crate) fn vouch<S: State>(context: &mut ApplyContext<'_, S>, key: &KeyRecord) -> Result<(), StateError> {
    let claims = vec![KeyClaim { overrules: true, ..lasting_claim(context, key)? }];
    let sources = KeySources::read(context.state, key.id)?;
    context.state.put(&KeySources { claims, ..sources });
    Ok(())
}

fn lasting_claim<S: State>(context: &ApplyContext<'_, S>, key: &KeyRecord) -> Result<KeyClaim, StateError> {
    let made_at = lookup::origin(context.state, key.id)?.map(|KeyOrigin { made_at, .. }| made_at);
    Ok(KeyClaim {
        import: None,
        machine: key.machine.clone(),
        volume: key.volume.clone(),
        made_at,
        overrules: false,
    })
}
