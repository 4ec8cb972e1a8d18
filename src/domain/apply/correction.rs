//! The corrections of an officer.

use super::access::{AccessEdit, edit, edit_id};
use super::refile::{self, Verdict};
use super::{
    Halt, Turn, check_reason, disputes, erase, imports, life, machine, merge, requests, reveal, undo,
};
use crate::domain::access::life::RetiredBy;
use crate::domain::command::{Refusal, Reply};
use crate::domain::filing::{Correction, KeyPlace, REFILED_PER_ENTRY_MAX};
use crate::domain::ids::{Invalid, KeyId, MachineId};
use crate::domain::lookup;
use crate::domain::names::{NamedMachine, resolve};
use crate::domain::policy::Operation;
use crate::domain::records::{AuditEvent, KeyRecord, KeyState, MachineRecord};
use crate::domain::rotation::{keys_of, recent_keys_of};
use crate::domain::sources::{KeySources, Withdrawal};
use crate::domain::state::State;

pub(super) fn apply<S: State>(turn: &mut Turn<'_, S>, correction: &Correction) -> Result<Reply, Halt> {
    check(correction)?;
    if let Correction::UndoImport { import, keys, machines } = correction {
        return undo::apply(turn, *import, keys, machines);
    }
    turn.check_role(Operation::Correct, "may not correct or erase machines, keys and people")?;
    if let Some(reply) = requests::answered(turn)? {
        return Ok(reply);
    }
    match correction {
        Correction::Rename { machine, to } => rename(turn, machine, to)?,
        Correction::Merge { machine, into } if machine == into => {
            return Err(Invalid::new("into", format!("another machine than {machine}")).into());
        }
        Correction::Merge { machine, into } => {
            merge::join(turn, &known(turn, machine)?.id, &known(turn, into)?.id)?
        }
        Correction::MoveKey { key_id, to } => move_key(turn, &stored(turn, *key_id)?, to)?,
        Correction::WithdrawKey { key_id, reason } => {
            refile::judge(
                turn,
                stored(turn, *key_id)?.id,
                Verdict::Withdrawn(Withdrawal::ByOfficer),
                reason,
            )?;
        }
        Correction::RestoreKey { key_id } => restore(turn, stored(turn, *key_id)?)?,
        Correction::Retire { machine, reason } => {
            change(turn, machine, |turn, edit| Ok(life::retire(turn, edit, RetiredBy::Officer, reason)?))?;
        }
        Correction::Lose { machine, reason, at } => {
            change(turn, machine, |turn, edit| life::lose(turn, edit, reason, *at))?
        }
        Correction::Reactivate { machine } => change(turn, machine, |turn, edit| {
            life::reactivate(turn, edit);
            Ok(())
        })?,
        Correction::Rotate { machine } => rotate(turn, &known(turn, machine)?)?,
        Correction::Purge { machine } => {
            if erase::purge(turn, &known(turn, machine)?)? == Reply::Unfinished {
                return Ok(Reply::Unfinished);
            }
        }
        // These come in steps, and repeating one changes nothing.
        Correction::Forget { name, machines } => return erase::forget(turn, name, machines),
        Correction::UndoImport { .. } => {}
    }
    requests::remember(turn, Reply::Corrected)
}

fn check(correction: &Correction) -> Result<(), Invalid> {
    let count = match correction {
        Correction::WithdrawKey { reason, .. }
        | Correction::Retire { reason, .. }
        | Correction::Lose { reason, .. } => {
            return if reason.is_empty() { Ok(()) } else { check_reason(reason).map(drop) };
        }
        Correction::Forget { machines, .. } => machines.len(),
        Correction::UndoImport { keys, machines, .. } => keys.len() + machines.len(),
        _ => 0,
    };
    let too_many =
        || Invalid::new("machines", format!("at most {REFILED_PER_ENTRY_MAX} at once, not {count}"));
    if count <= REFILED_PER_ENTRY_MAX { Ok(()) } else { Err(too_many()) }
}

fn known<S: State>(turn: &Turn<'_, S>, id: &MachineId) -> Result<MachineRecord, Halt> {
    Ok(lookup::machine(turn.state, id)?
        .ok_or_else(|| Refusal::NotFound(format!("no machine {id} is known")))?)
}

fn stored<S: State>(turn: &Turn<'_, S>, id: KeyId) -> Result<KeyRecord, Halt> {
    Ok(lookup::key(turn.state, id)?.ok_or_else(|| Refusal::NotFound(format!("no key {id} is kept")))?)
}

fn change<S: State>(
    turn: &mut Turn<'_, S>,
    id: &MachineId,
    change: impl FnOnce(&mut Turn<'_, S>, &mut AccessEdit) -> Result<(), Halt>,
) -> Result<(), Halt> {
    let mut edit = AccessEdit::without_caller(turn, &known(turn, id)?)?;
    change(turn, &mut edit)?;
    Ok(edit.finish(turn)?)
}

fn rename<S: State>(turn: &mut Turn<'_, S>, id: &MachineId, to: &MachineId) -> Result<(), Halt> {
    known(turn, id)?;
    to.check_is_one()?;
    if to.is_stand_in() {
        return Err(Invalid::new("to", "a name of a computer: this one stands for none").into());
    }
    let other = match resolve(turn.state, to, "")? {
        NamedMachine::Known(other) | NamedMachine::OfNewDomain(other) => {
            Some(other).filter(|other| other != id)
        }
        NamedMachine::New(_) => None,
    };
    // A machine with many keys is renamed in several entries.
    let has_begun = disputes::access_of(turn, to)?.absorbing.as_ref() == Some(id);
    match other {
        _ if id == to => Ok(()),
        Some(other) if !has_begun => {
            let why = format!(
                "{to} is the name of machine {other}; if both are one computer, run `strongroom machine merge {id} --into {other}`"
            );
            Err(Refusal::Conflict(why).into())
        }
        _ => merge::rename(turn, id, to),
    }
}

fn move_key<S: State>(turn: &mut Turn<'_, S>, key: &KeyRecord, to: &MachineId) -> Result<(), Halt> {
    to.check_is_one()?;
    let machine = machine::addressed(turn, to, "")?;
    if machine == key.machine {
        return Ok(());
    }
    // The device that has the disk may have sent the key already, with its own name for the volume.
    let mut copies = Vec::new();
    for known in recent_keys_of(turn.state, &machine)?
        .into_iter()
        .filter(|known| known.key.fingerprint == key.fingerprint)
    {
        let is_rival = KeySources::read(turn.state, known.key.id)?.stands_for == Some(key.id);
        copies.extend((is_rival && known.key.state == KeyState::Disputed).then_some(known.key));
    }
    let volume = copies.first().unwrap_or(key).volume.clone();
    let moved = refile::to_place(turn, key, KeyPlace { key_id: key.id, machine, volume })?;
    imports::vouch(turn, &moved)?;
    for copy in copies {
        edit_id(turn, &moved.machine, |access| access.copy_proofs(&copy, moved.id))?;
        refile::judge(
            turn,
            copy.id,
            Verdict::Withdrawn(Withdrawal::ByOfficer),
            "the key itself has moved to its machine",
        )?;
    }
    Ok(())
}

fn restore<S: State>(turn: &mut Turn<'_, S>, mut key: KeyRecord) -> Result<(), Halt> {
    if !key.state.is_aside() {
        if release(turn, &key)? {
            let KeyRecord { id: key_id, machine, state, .. } = key;
            let reason = "it is no longer withheld".to_owned();
            turn.audit(AuditEvent::KeyStateChanged { key_id, machine, state, reason, import: None });
        }
        return Ok(());
    }
    if let Some(id) = KeySources::read(turn.state, key.id)?.stands_for {
        if let Some(holder) = lookup::key(turn.state, id)? {
            let loser = refile::displace(turn, &holder, Some(&key))?;
            refile::judge(
                turn,
                loser.id,
                Verdict::Withdrawn(Withdrawal::ByOfficer),
                "another key of its id is restored",
            )?;
        } else {
            refile::to_place(turn, &key, KeyPlace { key_id: id, ..key.place() })?;
        }
        key = stored(turn, id)?;
    }
    imports::vouch(turn, &key)?;
    release(turn, &key)?;
    Ok(refile::judge(turn, key.id, Verdict::InUse, "")?)
}

/// Gives a salvaged key to the users of its machine. Returns whether it was withheld from them.
fn release<S: State>(turn: &mut Turn<'_, S>, key: &KeyRecord) -> Result<bool, Halt> {
    Ok(edit(turn, &known(turn, &key.machine)?, |access| access.release_key(key.id))?)
}

/// Asks for new keys in the way that every device knows: its keys count as seen.
fn rotate<S: State>(turn: &mut Turn<'_, S>, machine: &MachineRecord) -> Result<(), Halt> {
    let (access, keys) = (disputes::access_of(turn, &machine.id)?, keys_of(turn.state, machine)?);
    let to_rotate: Vec<KeyId> = access.current_keys(&keys).map(|known| known.key.id).collect();
    if to_rotate.is_empty() {
        return Err(
            Refusal::Conflict(format!("{} has no key in use that could be replaced", machine.id)).into()
        );
    }
    let now = turn.at;
    to_rotate.iter().try_for_each(|key| reveal::mark_seen(turn, *key, now))?;
    turn.audit(AuditEvent::RotationRequested { machine: machine.id.clone(), to_rotate });
    Ok(())
}
