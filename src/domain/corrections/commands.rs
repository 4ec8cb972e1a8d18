//! Applies an officer's corrections, such as renaming a computer, moving a key or undoing an import.

use std::sync::Arc;

use strongroom_values::ids::{Invalid, KeyId, MachineId};
use strongroom_values::key_state::KeyState;
use strongroom_values::refusal::Refusal;

use super::{Correction, erase};
use crate::callers::Operation;
use crate::computers::edit::{AccessEdit, edit};
use crate::computers::keys::in_use;
use crate::computers::life::{self, RetiredBy};
use crate::computers::names::{NamedMachine, resolve};
use crate::computers::{self, Computer, access_of, basics, keys_of, recent_keys_of};
use crate::context::{ApplyError, Context};
use crate::filing::refile::{self, REFILED_PER_ENTRY_MAX, Verdict};
use crate::filing::{KeyEvent, claims, copies, misfiled};
use crate::imports::undo;
use crate::keys::KeyRecord;
use crate::keys::sealer::KeyPlace;
use crate::keys::sources::{KeySources, Withdrawal};
use crate::naming::merge;
use crate::policy::reason::check_reason;

pub(crate) fn apply(context: &mut Context<'_>, correction: &Correction) -> Result<(), ApplyError> {
    check(correction)?;
    if let Correction::UndoImport { import, keys, machines } = correction {
        return undo::apply(context, *import, keys, machines);
    }
    context.check_role(Operation::Correct, "correct or erase machines, keys and people")?;
    match correction {
        Correction::Rename { machine, to } => rename(context, machine, to)?,
        Correction::Merge { machine, into } if machine == into => {
            return Err(Invalid::new(
                "into",
                format!("{machine} cannot be merged into itself. Name the other computer."),
            )
            .into());
        }
        Correction::Merge { machine, into } => {
            merge::join(context, &known_machine(context, machine)?.id, &known_machine(context, into)?.id)?
        }
        Correction::MoveKey { key_id, to } => move_key(context, &stored_key(context, *key_id)?, to)?,
        Correction::WithdrawKey { key_id, reason } => refile::change_state(
            context,
            stored_key(context, *key_id)?.id,
            Verdict::Withdrawn(Withdrawal::ByOfficer),
            reason,
        )?,
        Correction::RestoreKey { key_id } => restore(context, stored_key(context, *key_id)?)?,
        Correction::Retire { machine, reason } => {
            change_machine(context, machine, |context, edit| {
                Ok(life::commands::retire(context, edit, RetiredBy::Officer, reason)?)
            })?;
        }
        Correction::Lose { machine, reason, at } => change_machine(context, machine, |context, edit| {
            life::commands::mark_lost(context, edit, reason, *at)
        })?,
        Correction::Reactivate { machine } => change_machine(context, machine, life::commands::reactivate)?,
        Correction::Rotate { machine } => rotate(context, &*known_machine(context, machine)?)?,
        Correction::Purge { machine, all_keys } => {
            erase::purge(context, &*known_machine(context, machine)?, *all_keys)?
        }
        // These two take several commands, and repeating one changes nothing, so their requests are not remembered.
        Correction::Forget { name, machines } => return erase::forget(context, name, machines),
        Correction::UndoImport { .. } => {}
    }
    Ok(())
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
    let too_many = || {
        Invalid::new(
            "machines",
            format!("The list has {count} entries. Send at most {REFILED_PER_ENTRY_MAX} in one request."),
        )
    };
    if count <= REFILED_PER_ENTRY_MAX { Ok(()) } else { Err(too_many()) }
}

fn known_machine(context: &Context<'_>, id: &MachineId) -> Result<Arc<Computer>, ApplyError> {
    Ok(computers::machine(context.state, id)?.ok_or_else(|| Refusal::unknown_machine(id))?)
}

fn stored_key(context: &Context<'_>, id: KeyId) -> Result<KeyRecord, ApplyError> {
    Ok(computers::key(context.state, id)?.ok_or_else(|| Refusal::unknown_key(id))?)
}

fn change_machine(
    context: &mut Context<'_>,
    id: &MachineId,
    change: impl FnOnce(&mut Context<'_>, &mut AccessEdit) -> Result<(), ApplyError>,
) -> Result<(), ApplyError> {
    let mut edit = AccessEdit::without_caller(context, &known_machine(context, id)?.id)?;
    change(context, &mut edit)?;
    Ok(edit.finish(context)?)
}

fn rename(context: &mut Context<'_>, id: &MachineId, to: &MachineId) -> Result<(), ApplyError> {
    known_machine(context, id)?;
    to.check_is_one()?;
    if to.is_stand_in() {
        return Err(Invalid::new(
            "to",
            "This name is a placeholder for keys without a computer. Give the name of a real computer.",
        )
        .into());
    }
    let other = match resolve(context.state, to, "")? {
        NamedMachine::Known(other) | NamedMachine::OfNewDomain(other) => {
            Some(other).filter(|other| other != id)
        }
        NamedMachine::New(_) => None,
    };
    // Renaming a computer with many keys takes several log entries, so `to` may exist because this rename has begun.
    let has_begun = access_of(context, to)?.absorbing.as_ref() == Some(id);
    match other {
        _ if id == to => Ok(()),
        Some(other) if !has_begun => {
            let why = format!(
                "the name {to} already belongs to computer {other}. Choose another name. If both are the \
                 same computer, run `strongroom machine merge {id} --into {other}`"
            );
            Err(Refusal::Conflict(why).into())
        }
        _ => merge::rename(context, id, to),
    }
}

fn move_key(context: &mut Context<'_>, key: &KeyRecord, to: &MachineId) -> Result<(), ApplyError> {
    to.check_is_one()?;
    let machine = basics::resolve_and_note(context, to, "")?;
    if machine == key.machine {
        return Ok(());
    }
    // The target's device may already have sent the same secret, which is then stored as a disputed copy. Use the
    // device's name for the volume, and withdraw the copy.
    let mut copies = Vec::new();
    for candidate in recent_keys_of(context.state, &machine)?
        .into_iter()
        .filter(|candidate| candidate.key.fingerprint == key.fingerprint)
    {
        let is_rival = KeySources::read(context.state, candidate.key.id)?.stands_for == Some(key.id);
        copies.extend((is_rival && candidate.key.state == KeyState::Disputed).then_some(candidate.key));
    }
    let volume = copies.first().unwrap_or(key).volume.clone();
    let moved = refile::move_to_place(context, key, KeyPlace { key_id: key.id, machine, volume })?;
    claims::confirm_by_officer(context, &moved)?;
    for copy in copies {
        edit(context, &moved.machine, |access| access.copy_proofs(&copy, moved.id))?;
        refile::change_state(
            context,
            copy.id,
            Verdict::Withdrawn(Withdrawal::ByOfficer),
            "the key itself has moved to its machine",
        )?;
    }
    Ok(())
}

/// Accepts a key. A disputed or withdrawn key is put into use, under the id with which it was sent.
fn restore(context: &mut Context<'_>, mut key: KeyRecord) -> Result<(), ApplyError> {
    if !key.state.is_disputed_or_withdrawn() {
        return restore_withheld(context, key);
    }
    if let Some(id) = KeySources::read(context.state, key.id)?.stands_for {
        if let Some(holder) = computers::key(context.state, id)? {
            let loser = refile::free_id(context, &holder, Some(&key))?;
            refile::change_state(
                context,
                loser.id,
                Verdict::Withdrawn(Withdrawal::ByOfficer),
                "another key of its id is restored",
            )?;
        } else {
            refile::move_to_place(context, &key, KeyPlace { key_id: id, ..key.place() })?;
        }
        key = stored_key(context, id)?;
    }
    claims::confirm_by_officer(context, &key)?;
    misfiled::settle(context, &key)?;
    edit(context, &key.machine, |access| access.release_if_without_sender(key.id))?;
    Ok(refile::change_state(context, key.id, Verdict::InUse, "")?)
}

/// Accepts a key that is already in use. This only has an effect if the key is withheld or [misfiled].
fn restore_withheld(context: &mut Context<'_>, key: KeyRecord) -> Result<(), ApplyError> {
    let mut edit = AccessEdit::without_caller(context, &key.machine)?;
    let (key_id, machine, state) = (key.id, key.machine.clone(), key.state);
    let was_misfiled = in_use::is_misfiled(context.state, key_id)?;
    if edit.access.release_if_without_sender(key_id) || was_misfiled {
        let reason = String::from(match edit.access.withheld.contains(&key_id) {
            true => "its place is accepted, but it stays withheld until its device is trusted",
            false => "it is no longer withheld",
        });
        edit.finish(context)?;
        misfiled::settle(context, &key)?;
        context.audit(KeyEvent::KeyStateChanged { key_id, machine, state, reason, import: None });
    } else if edit.access.withheld.contains(&key_id) {
        return Err(Refusal::Conflict(format!(
            "users do not get key {key_id}, because the device that sent it is not verified. Check the \
             device with `strongroom machine show {machine}`. If it is the right one, run `strongroom \
             machine device accept {machine}`"
        ))
        .into());
    }
    Ok(())
}

/// Requests a rotation by marking the computer's current keys as revealed, which every agent version understands.
fn rotate(context: &mut Context<'_>, machine: &Computer) -> Result<(), ApplyError> {
    let (access, keys) = (access_of(context, &machine.id)?, keys_of(context.state, &machine.id)?);
    let to_rotate: Vec<KeyId> = access.current_keys(&keys).map(|current| current.key.id).collect();
    if to_rotate.is_empty() {
        return Err(Refusal::Conflict(format!(
            "{} has no current key, so there is nothing to rotate. Check that its agent is enrolled and \
                 its disk is encrypted",
            machine.id
        ))
        .into());
    }
    let now = context.at;
    to_rotate.iter().try_for_each(|key| copies::mark_seen(context, *key, now))?;
    context.audit(KeyEvent::RotationRequested { machine: machine.id.clone(), to_rotate });
    Ok(())
}
