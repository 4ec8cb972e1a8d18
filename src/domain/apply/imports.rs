//! The record of an import, and what it claims about keys and machines. [`undo`](super::undo) takes that back.

use super::access::AccessEdit;
use super::escrow::Offer;
use super::refile::{self, Verdict};
use super::{Halt, Turn, copies, disputes, life};
use crate::domain::access::imports::ImportStatement;
use crate::domain::filing::{KeyPlace, RowNotes};
use crate::domain::ids::{KeyId, MachineId, Timestamp, UserName};
use crate::domain::legacy;
use crate::domain::lookup;
use crate::domain::records::{AuditEvent, KeyOrigin, KeyRecord};
use crate::domain::sources::{ImportLog, KeyClaim, KeySources, Withdrawal};
use crate::domain::state::{State, StateError};

/// Notes that the command is part of an import, and records that import if it is new. An undone one that is run again
/// counts as new.
pub(super) fn begin<S: State>(turn: &mut Turn<'_, S>) -> Result<(), StateError> {
    let id = turn.command.request;
    if legacy::NO_IMPORT_LOG.holds(turn.state)? {
        return Ok(());
    }
    turn.import = Some(id);
    if log(turn)?.is_none_or(|known| known.undone_at.is_some()) {
        turn.state.put(&ImportLog {
            id,
            by: turn.by().clone(),
            began_at: turn.at,
            keys: 0,
            machines: 0,
            undone_at: None,
        });
        turn.audit(AuditEvent::ImportBegun { import: id });
    }
    Ok(())
}

/// Counts what the command has added.
pub(super) fn count<S: State>(
    turn: &mut Turn<'_, S>,
    keys: usize,
    machines: usize,
) -> Result<(), StateError> {
    if let Some(log) = log(turn)?.filter(|_| keys + machines > 0) {
        turn.state.put(&ImportLog {
            keys: log.keys + keys as u64,
            machines: log.machines + machines as u64,
            ..log
        });
    }
    Ok(())
}

fn log<S: State>(turn: &Turn<'_, S>) -> Result<Option<ImportLog>, StateError> {
    Ok(turn.import.map(|id| turn.state.row(&id.row_key())).transpose()?.flatten())
}

/// Whether nothing but this import has named the machine.
pub(super) fn is_new_machine<S: State>(turn: &Turn<'_, S>, id: &MachineId) -> Result<bool, StateError> {
    let Some(machine) = lookup::machine(turn.state, id)? else { return Ok(true) };
    Ok(log(turn)?.is_some_and(|log| log.began_at <= machine.first_seen)
        && lookup::last_contact(turn.state, id)?.is_none()
        && disputes::access_of(turn, id)?.imports.iter().all(|own| Some(own.import) == turn.import))
}

/// Notes what a row says about the users of its machine, whose record is written.
pub(super) fn state_users<S: State>(
    turn: &mut Turn<'_, S>,
    edit: &mut AccessEdit,
    (users, notes): (&[UserName], RowNotes),
    (made_at, has_new_key): (Option<Timestamp>, bool),
) -> Result<(), StateError> {
    let (import, at, id) =
        (turn.import.unwrap_or(turn.command.request), turn.at, edit.access.machine.clone());
    if edit.access.imports.is_empty()
        && let Some(machine) = lookup::machine(turn.state, &id)?
        && log(turn)?.is_none_or(|log| machine.first_seen < log.began_at)
        // The imports that made a machine may all be undone.
        && edit.access.life.retirements.is_empty()
    {
        edit.access.predates_imports(machine.first_seen);
    }
    life::note_source(turn, edit, notes.is_retired)?;
    let (users, overrules) = (users.to_vec(), notes.overrules);
    edit.access.take_statement(ImportStatement { import, at, users, made_at, has_new_key, overrules });
    edit.access.close_keys_before_owners(turn.state)
}

/// Notes that the import of `offer` has named `key`, and what it knows of it.
pub(super) fn claim<S: State>(
    turn: &mut Turn<'_, S>,
    offer: &Offer<'_>,
    key: &KeyRecord,
    is_new: bool,
) -> Result<(), StateError> {
    let mut sources = KeySources::read(turn.state, key.id)?;
    let before = sources.clone();
    // A key without claims is there to stay.
    if is_new || !sources.claims.is_empty() {
        sources.claim(claim_of(turn, offer, key));
    }
    if sources != before {
        turn.state.put(&sources);
    }
    if offer.notes.is_disclosed {
        copies::disclose(turn, key, turn.at)?;
    }
    if offer.notes.is_invalid
        && (is_new || !key.state.is_aside())
        && !sources.is_vouched()
        && disputes::access_of(turn, &key.machine)?.rests_on_imports(key)
    {
        refile::judge(turn, key.id, Verdict::Disputed, "its source knows that it is invalid")?;
        let (withdrawal, judged) =
            (offer.import.map(Withdrawal::Overruled), KeySources::read(turn.state, key.id)?);
        turn.state.put(&KeySources { withdrawal, ..judged });
    }
    Ok(())
}

/// Changes the state of a key that the offer has sent again. If an undo took its last claim, it rests on this one.
pub(super) fn revive<S: State>(
    turn: &mut Turn<'_, S>,
    offer: &Offer<'_>,
    id: KeyId,
    verdict: Verdict,
) -> Result<(), StateError> {
    let mut sources = KeySources::read(turn.state, id)?;
    if offer.import.is_some() {
        sources.claim(claim_of(turn, offer, &turn.state.required(&id.row_key())?));
        turn.state.put(&sources);
    }
    refile::judge(turn, id, verdict, "it was sent again")
}

fn claim_of<S: State>(turn: &Turn<'_, S>, offer: &Offer<'_>, key: &KeyRecord) -> KeyClaim {
    KeyClaim {
        import: offer.import,
        machine: key.machine.clone(),
        volume: offer.escrow.volume.clone(),
        made_at: offer.made_at.map(|made_at| made_at.min(turn.at)),
        overrules: offer.notes.overrules,
    }
}

/// Moves `key` by the word of an import.
pub(super) fn claim_move<S: State>(
    turn: &mut Turn<'_, S>,
    offer: &Offer<'_>,
    key: &KeyRecord,
    to: KeyPlace,
) -> Result<(), Halt> {
    keep_first_place(turn, key)?;
    let key = refile::to_place(turn, key, to)?;
    let mut sources = KeySources::read(turn.state, key.id)?;
    sources.claim(KeyClaim { overrules: true, ..claim_of(turn, offer, &key) });
    turn.state.put(&sources);
    Ok(())
}

/// Notes where a key without claims is, so that an undo can bring it back there.
pub(super) fn keep_first_place<S: State>(turn: &mut Turn<'_, S>, key: &KeyRecord) -> Result<(), StateError> {
    let sources = KeySources::read(turn.state, key.id)?;
    if turn.import.is_some() && sources.claims.is_empty() && sources.withdrawal.is_none() {
        turn.state.put(&KeySources { claims: vec![lasting_claim(turn, key)?], ..sources });
    }
    Ok(())
}

/// Notes that an officer has decided the place of `key`. No undo changes it.
pub(super) fn vouch<S: State>(turn: &mut Turn<'_, S>, key: &KeyRecord) -> Result<(), StateError> {
    let claims = vec![KeyClaim { overrules: true, ..lasting_claim(turn, key)? }];
    let sources = KeySources::read(turn.state, key.id)?;
    turn.state.put(&KeySources { claims, ..sources });
    Ok(())
}

fn lasting_claim<S: State>(turn: &Turn<'_, S>, key: &KeyRecord) -> Result<KeyClaim, StateError> {
    let made_at = lookup::origin(turn.state, key.id)?.map(|KeyOrigin { made_at, .. }| made_at);
    Ok(KeyClaim {
        import: None,
        machine: key.machine.clone(),
        volume: key.volume.clone(),
        made_at,
        overrules: false,
    })
}
