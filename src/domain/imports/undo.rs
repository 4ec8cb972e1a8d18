//! Undoes an import. The node finds the keys and computers that the import named, and proposes them in batches: first
//! the keys, then the computers. Repeating a batch changes no key and no computer.
//!
//! A key that the import moved goes back to its former computer, unless that computer was purged, or has since lost its
//! name or the source id that the key came by. Such a key stays where it is, and becomes disputed. A key also becomes
//! disputed if its computer depends on imports that are no longer remembered, because those may be undone too.

use strongroom_values::ids::{KeyId, MachineId, RequestId, Timestamp};
use strongroom_values::key_state::KeyState;
use strongroom_values::refusal::Refusal;

use super::sources::commands;
use crate::audit::decisions::Subject;
use crate::callers::Operation;
use crate::computers::edit::{AccessEdit, edit};
use crate::computers::keys::batch;
use crate::computers::life::{self, RetiredBy};
use crate::computers::names::aliases;
use crate::computers::users::guard::UsersBefore;
use crate::computers::{self, Access, access_of, basics, change_key, key_of, need, recent_keys_of};
use crate::context::{ApplyError, Context};
use crate::filing::claims;
use crate::filing::refile::{self, Verdict};
use crate::import_log::limit::{self, ChangePermit};
use crate::import_log::totals::ImportNotes;
use crate::import_log::undos::lost_undo;
use crate::import_log::{ImportEvent, ImportLog};
use crate::keys::KeyRecord;
use crate::keys::sealer::KeyPlace;
use crate::keys::sources::{KeySources, Withdrawal};
use crate::policy;
use crate::state::{Rows, RowsExt as _, StateError, StateExt as _};
use crate::ties::TieEvent;

pub(crate) fn apply(
    context: &mut Context<'_>,
    import: RequestId,
    keys: &[KeyId],
    machines: &[MachineId],
) -> Result<(), ApplyError> {
    context.check_role(Operation::UndoImport, "undo imports")?;
    let Some(log) = context.state.row::<ImportLog>(&import.row_key())? else {
        return Err(Refusal::NotFound(format!(
            "there is no import with the ID {import}. `strongroom import list` shows the IDs"
        ))
        .into());
    };
    limit::guard_undo(context, &log)?;

    let began_at = log.began_at;
    *context.notes_mut() = ImportNotes { import: Some(import), is_undo: true, ..ImportNotes::default() };
    if log.undone_at.is_none() {
        context.state.put(&ImportLog { undone_at: Some(context.at), ..log });
        context.audit(ImportEvent::ImportUndone { import });
    }
    batch::run(context, |context| refile::for_each(keys, |id| undo_key(context, (import, began_at), *id)))?;
    refile::for_each(machines, |machine| undo_machine(context, import, machine))?;
    // Only the first batch is audited. Without this marker, a salvage would not notice that a restore lost later ones.
    Subject::Undo(import).decide(context.state, context.at);
    Ok(())
}

/// Removes the claim of `import` on a key. The remaining claims decide where the key goes; without any, it is
/// withdrawn. A key that a device has also sent stays as it is.
fn undo_key(
    context: &mut Context<'_>,
    (import, began_at): (RequestId, Timestamp),
    id: KeyId,
) -> Result<(), ApplyError> {
    let (Some(key), mut sources) = (computers::key(context.state, id)?, KeySources::read(context.state, id)?)
    else {
        return Ok(());
    };
    let claim_index = sources.claims.iter().position(|claim| claim.import == Some(import));
    sources.claims.retain(|claim| claim.import != Some(import));
    if claim_index.is_some() {
        let is_only_imported = access_of(context, &key.machine)?.rests_on_imports(&key);
        let leaves_its_users = is_only_imported
            && !key.state.is_disputed_or_withdrawn()
            && (sources.is_in_doubt() || sources.ruling().is_none_or(|ruling| ruling.machine != key.machine));
        let permit = match leaves_its_users
            .then(|| ChangePermit::for_other(context, &key.machine, String::new()))
            .transpose()?
        {
            // The daily limit is used up, so this key waits for approval.
            Some(None) => return Ok(()),
            permit => permit.flatten(),
        };
        // Move the key before removing the claim: if the move is left unfinished, the repetition finds the key by that claim.
        if let Some(ruling) = sources.ruling().filter(|_| is_only_imported) {
            let machine = basics::resolve_and_note(context, &ruling.machine, "")?;
            // The name may have gone to another computer since.
            let former_record = access_of(context, &machine)?;
            let is_another_computer =
                !ruling.import.is_some_and(|import| former_record.imports.0.contains(&import))
                    && computers::machine(context.state, &machine)?
                        .is_none_or(|record| record.first_seen > began_at);
            let is_former_machine_gone = machine != key.machine
                && (is_another_computer
                    || (!ruling.overrules && claims::lacks_id_of(context.state, &machine, id)?));
            if is_former_machine_gone && !key.state.is_disputed_or_withdrawn() {
                refile::change_state(
                    context,
                    id,
                    Verdict::Disputed,
                    "its import is undone, and its former machine is gone",
                )?;
            }
            let machine = if is_former_machine_gone { key.machine.clone() } else { machine };
            let key = key_of(context.state, id)?.key;
            let moved = refile::move_to_place(
                context,
                &key,
                KeyPlace { key_id: id, machine, volume: ruling.volume.clone() },
            )?;
            reset_date(context, &moved, &sources)?;
        } else if is_only_imported {
            reset_date(context, &key, &sources)?;
        }
        permit.map(|permit| permit.use_up(context)).transpose()?;
        let stored = KeySources::read(context.state, id)?;
        context.state.put(&KeySources { claims: sources.claims.clone(), ..stored });
        let is_rival = sources.stands_for.is_some() && sources.withdrawal.is_none();
        if sources.claims.is_empty() && is_only_imported && sources.withdrawal != Some(Withdrawal::ByOfficer)
        {
            sources.withdrawal = Some(Withdrawal::Undone(import));
            refile::change_state(
                context,
                id,
                Verdict::Withdrawn(Withdrawal::Undone(import)),
                "its import is undone",
            )?;
        } else if sources.is_in_doubt()
            && is_only_imported
            && (is_rival || !key.state.is_disputed_or_withdrawn())
        {
            dispute_until_imported(context, import, id)?;
        }
    }
    if sources.withdrawal == Some(Withdrawal::Overruled(import)) {
        // If another key has taken its id, `promote_sole_rival` decides between them below.
        let verdict = if sources.stands_for.is_some() { Verdict::Disputed } else { Verdict::InUse };
        bring_back(context, (import, id), verdict, "the import that overruled it is undone")?;
    }
    let id = sources.stands_for.unwrap_or(id);
    // The promoted key may also have a claim of this import. Its id has changed, so the node's scan would now miss it.
    if promote_sole_rival(context, id, import)? { undo_key(context, (import, began_at), id) } else { Ok(()) }
}

/// Gives `key` the creation date that its remaining claims state. Without one, the next import can supply the date.
fn reset_date(context: &mut Context<'_>, key: &KeyRecord, sources: &KeySources) -> Result<(), StateError> {
    let made_at = sources.ruling().into_iter().chain(&sources.claims).find_map(|claim| claim.made_at);
    change_key(context.state, key.id, |stored| stored.made_at = made_at)?;
    batch::keys_changed(context, &key.machine)
}

/// Applies `verdict` to a key that is out of use, or disputes it if its computer depends on forgotten imports.
fn bring_back(
    context: &mut Context<'_>,
    (import, id): (RequestId, KeyId),
    verdict: Verdict,
    reason: &str,
) -> Result<(), StateError> {
    let key = key_of(context.state, id)?.key;
    if after_lost_undos(context.state, KeySources::read(context.state, id)?)?.is_in_doubt()
        && access_of(context, &key.machine)?.rests_on_imports(&key)
    {
        return dispute_until_imported(context, import, id);
    }
    refile::change_state(context, id, verdict, reason)
}

fn dispute_until_imported(context: &mut Context<'_>, import: RequestId, id: KeyId) -> Result<(), StateError> {
    let reason = "the imports that are known to name it are undone: import it again, or accept it";
    refile::change_state(context, id, Verdict::Disputed, reason)?;
    let sources = KeySources::read(context.state, id)?;
    context.state.put(&KeySources { withdrawal: Some(Withdrawal::Undone(import)), ..sources });
    Ok(())
}

/// Repeats the part of an undo lost in a restore that gives nobody access: withdraws a key that only `import` and other
/// undone imports have brought. The key's claims stay, so that a full undo still finds it.
pub(crate) fn withdraw_only(
    context: &mut Context<'_>,
    import: RequestId,
    id: KeyId,
) -> Result<(), ApplyError> {
    let Some(key) = computers::key(context.state, id)?.filter(|key| key.state != KeyState::Withdrawn) else {
        return Ok(());
    };
    let sources = KeySources::read(context.state, id)?;
    let claims = &sources.claims;
    // If only other imports claim a disputed key, it had lost its id in the lost changes: `import` meant another
    // secret.
    let is_same_secret =
        key.state != KeyState::Disputed || claims.iter().any(|claim| claim.import == Some(import));
    if !is_same_secret || claims.is_empty() || !access_of(context, &key.machine)?.rests_on_imports(&key) {
        return Ok(());
    }
    let mut remaining = after_lost_undos(context.state, sources)?;
    remaining.claims.retain(|claim| claim.import != Some(import));
    if remaining.claims.is_empty() {
        let verdict = Verdict::Withdrawn(Withdrawal::Undone(import));
        refile::change_state(context, id, verdict, "its import is undone")?;
    } else if remaining.is_in_doubt() && key.state != KeyState::Disputed {
        dispute_until_imported(context, import, id)?;
    }
    Ok(())
}

/// If the key that has `id` is withdrawn or undone, gives the id to its only remaining rival (a disputed key that was
/// sent with the same id). Rivals that only the import `undone` has brought do not count. Returns whether the id moved.
fn promote_sole_rival(context: &mut Context<'_>, id: KeyId, undone: RequestId) -> Result<bool, ApplyError> {
    let Some(holder) = computers::key(context.state, id)? else { return Ok(false) };
    let is_undone = KeySources::read(context.state, id)?.is_undone();
    if holder.state != KeyState::Withdrawn && !is_undone {
        return Ok(false);
    }
    let mut rivals = Vec::new();
    for rival in KeySources::read(context.state, id)?.rivals {
        let Some(rival) = computers::key(context.state, rival)?.filter(|key| key.state == KeyState::Disputed)
        else {
            continue;
        };
        let sources = KeySources::read(context.state, rival.id)?;
        // Any device can send any secret under any id, so a rival that no import supports counts only if it has the
        // same secret, or replaces a withdrawn key of the same computer.
        let counts = match Vec::from_iter(sources.recorded()).as_slice() {
            _ if sources.is_undone() => false,
            [] => {
                (rival.machine == holder.machine && holder.state == KeyState::Withdrawn)
                    || rival.fingerprint == holder.fingerprint
            }
            claims => claims.iter().any(|claim| claim.import != Some(undone)),
        };
        rivals.extend(counts.then_some(rival));
    }
    if let [only] = rivals.as_slice() {
        refile::free_id(context, &holder, Some(only))?;
        // The promoted key stays disputed if its own source has marked it as invalid.
        if KeySources::read(context.state, id)?.withdrawal.is_none() {
            bring_back(context, (undone, id), Verdict::InUse, "the other key of its id is withdrawn")?;
        }
    }
    Ok(rivals.len() == 1)
}

/// Undoes what `import` said about a computer: its OU, source ids, retirement and users.
fn undo_machine(context: &mut Context<'_>, import: RequestId, id: &MachineId) -> Result<(), ApplyError> {
    if computers::machine(context.state, id)?.is_none() {
        return Ok(());
    }
    let record = access_of(context, id)?;
    // Clear the OU instead of restoring the former one, which may be outdated and give the wrong help desk access.
    if record.unit_import == Some(import) && need::names::may_regroup(context, &record, ("", None))? {
        let policy = policy::in_force(context.state)?;
        edit(context, id, |access| {
            access.move_to_unit("", &policy);
            access.unit_import = None;
        })?;
    }
    if !commands::undo(context, import, id)? || !record.rests_on(import) {
        return Ok(());
    }
    let mut edit = AccessEdit::without_caller(context, id)?;
    let users = |edit: &AccessEdit| edit.access.users();
    life::commands::undo_source(context, &mut edit, import)?;
    let before = users(&edit);
    edit.users_before = Some(UsersBefore::of(context, &edit.access)?);
    edit.access.undo_object_ties(import);
    edit.access.assignments.undo(import, context.at);
    if !edit.audit_or_revert_user_changes(context)? {
        edit.finish(context)?;
        return Ok(());
    }
    edit.access.imports.undo(import);
    edit.access.object_keys.retain(|pair| pair.import != import);
    let Access { objects, object_keys, .. } = &mut edit.access;
    objects.retain_mut(|own| {
        // An object that another import has listed with a key now rests on that one.
        if own.import == import
            && let Some(pair) = object_keys.iter().find(|pair| pair.object == own.id)
        {
            own.import = pair.import;
        }
        own.import != import
    });
    edit.access.drop_contested_ties(context.state)?;
    let after = users(&edit);
    if after.len() != before.len() || after.iter().any(|user| !before.contains(user)) {
        context.audit(TieEvent::UsersRestored { machine: id.clone(), users: after, import });
    }
    // The record is orphaned if no import, user, check-in or valid key is left.
    let mut is_orphaned = edit.access.imports.0.is_empty()
        && edit.access.current().next().is_none()
        && computers::last_contact(context.state, id)?.is_none();
    let mut keys = if is_orphaned { recent_keys_of(context.state, id)? } else { Vec::new() };
    keys.retain(|stored| stored.key.state != KeyState::Withdrawn);
    for stored in &keys {
        let sources = KeySources::read(context.state, stored.key.id)?;
        is_orphaned &= sources.is_undone();
        // The record remembers only two imports, and the undo of one in between must find it too.
        let others = sources.recorded().filter_map(|claim| claim.import).filter(|other| *other != import);
        others.for_each(|other| edit.access.imports.add(other));
    }
    if is_orphaned
        && (keys.is_empty() || edit.access.supporting_imports().all(|supporter| supporter == import))
    {
        // A wrong serial number or domain would make the next import treat this as a different computer.
        let names = edit.access.names.clone();
        aliases::forget_description(context, &mut edit.access)?;
        // The keys stay, and an approval pattern may match them by one of these names.
        edit.access.claimed_names.retain(|name| !names.contains(name));
        edit.access.claimed_names.extend(names);
        if keys.is_empty() {
            life::commands::retire(context, &mut edit, RetiredBy::Undo, "")?;
        }
    }
    edit.finish(context)?;
    Ok(())
}

/// `sources` without the claims of imports that have a lost undo.
pub(crate) fn after_lost_undos(rows: &dyn Rows, mut sources: KeySources) -> Result<KeySources, StateError> {
    for claim in std::mem::take(&mut sources.claims) {
        if claim.import.map_or(Ok(None), |import| lost_undo(rows, import))?.is_none() {
            sources.claims.push(claim);
        }
    }
    Ok(sources)
}
