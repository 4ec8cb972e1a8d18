//! Taking back an import. The node finds the keys and machines that it has named, and proposes some at a time: first the
//! keys, then the machines. Repeating a step changes no key and no machine.
//!
//! A key cannot go back to a machine that was purged, or has lost its name or the key's id. It stays where it is, and is disputed.
//! So is one whose place depends on imports that are not remembered, because those may be undone too.

use super::{erase, freed_names, guesses, life, machine, sources};
use crate::access::disclosure;
use crate::access::guesses::Guess;
use crate::access::life::RetiredBy;
use crate::access::witnesses::after_lost_undos;
use crate::apply::access::{AccessEdit, access_of, edit_id};
use crate::apply::control::leave::{self, Leave};
use crate::apply::control::names;
use crate::apply::control::users::UsersBefore;
use crate::apply::keys::refile::{self, Verdict};
use crate::apply::keys::{batch, copies};
use crate::apply::{ApplyContext, ApplyError};
use crate::audit::AuditEvent;
use crate::command::Reply;
use crate::command::filing::KeyPlace;
use crate::keys::rotation::recent_keys_of;
use crate::keys::sources::{ImportLog, KeySources, SecretRecord, Withdrawal};
use crate::keys::{KeyOrigin, KeyRecord, KeyState};
use crate::legacy;
use crate::policy::{Operation, allows};
use crate::reports::lookup;
use crate::salvage::Subject;
use crate::state::{State, StateError};
use crate::values::ids::{KeyId, MachineId, RequestId, Timestamp};
use crate::values::refusal::Refusal;

pub(crate) fn apply<S: State>(
    context: &mut ApplyContext<'_, S>,
    import: RequestId,
    keys: &[KeyId],
    machines: &[MachineId],
) -> Result<Reply, ApplyError> {
    context.check_role(Operation::UndoImport, "may not undo imports")?;
    let Some(log) = context.state.row::<ImportLog>(&import.row_key())? else {
        return Err(Refusal::NotFound(format!(
            "no import {import} is known: `strongroom import list` has them"
        ))
        .into());
    };
    leave::guard_undo(context, &log)?;
    if !allows(context.by().role, Operation::Correct) && legacy::SIX_SECOND_PERSONS.holds(context.state)? {
        keys.iter().try_for_each(|id| check_stays_guarded(context, import, *id))?;
    }
    let began_at = log.began_at;
    context.import = Some(import);
    if log.undone_at.is_none() {
        context.state.put(&ImportLog { undone_at: Some(context.at), ..log });
        context.audit(AuditEvent::ImportUndone { import });
    }
    batch::run(context, |context| refile::for_each(keys, |id| undo_key(context, (import, began_at), *id)))?;
    refile::for_each(machines, |machine| {
        let are_rows_gone = undo_machine(context, import, machine)?;
        Ok(guesses::undo(context, import, machine, are_rows_gone)?)
    })?;
    // Only the first step has an audit record. Without this, `salvage` would not notice that a restore has lost the others.
    if !legacy::ONLY_KEYS_COME_BACK.holds(context.state)? {
        Subject::Undo(import).decide(context.state, context.at);
    }
    Ok(Reply::Corrected)
}

/// At level 12, no key keeps its need. An undo needs no secret, so an importer could take any key out of its need for an approval: by moving it back, or by
/// withdrawing it in favour of a copy on another machine.
fn check_stays_guarded<S: State>(
    context: &ApplyContext<'_, S>,
    import: RequestId,
    id: KeyId,
) -> Result<(), ApplyError> {
    let (Some(key), mut sources) = (lookup::key(context.state, id)?, KeySources::read(context.state, id)?)
    else {
        return Ok(());
    };
    sources.claims.retain(|claim| claim.import != Some(import));
    let machines = match sources.ruling() {
        Some(ruling) => vec![ruling.machine.clone()],
        None => copies::newest(context, &SecretRecord::read(context.state, key.fingerprint)?)?
            .into_iter()
            .map(|copy| copy.machine)
            .collect(),
    };
    if machines.iter().any(|machine| *machine != key.machine)
        && access_of(context, &key.machine)?.rests_on_imports(&key)
        && disclosure::needs_second_person(context.state, &key, context.at)?
    {
        let why = format!(
            "key {id} would leave {}, whose keys need an approval: an officer can undo this import",
            key.machine
        );
        return Err(Refusal::Denied(why).into());
    }
    Ok(())
}

fn undo_key<S: State>(
    context: &mut ApplyContext<'_, S>,
    (import, began_at): (RequestId, Timestamp),
    id: KeyId,
) -> Result<(), ApplyError> {
    let (Some(key), mut sources) = (lookup::key(context.state, id)?, KeySources::read(context.state, id)?)
    else {
        return Ok(());
    };
    let own = sources.claims.iter().position(|claim| claim.import == Some(import));
    let has_placed = own.is_some_and(|place| place == 0 || sources.claims[place].overrules);
    sources.claims.retain(|claim| claim.import != Some(import));
    if own.is_some() {
        let is_free = access_of(context, &key.machine)?.rests_on_imports(&key);
        let is_taken = is_free
            && !key.state.is_disputed_or_withdrawn()
            && (sources.is_in_doubt() || sources.ruling().is_none_or(|own| own.machine != key.machine));
        let leave =
            match is_taken.then(|| Leave::for_other(context, &key.machine, String::new())).transpose()? {
                Some(None) => return Ok(()),
                leave => leave.flatten(),
            };
        // Before the claim goes: it is how a later attempt finds the key.
        if let Some(ruling) = sources.ruling().filter(|_| is_free) {
            let machine = machine::addressed(context, &ruling.machine, "")?;
            // The name may have gone to another computer since.
            let known = access_of(context, &machine)?;
            let is_newer = !ruling.import.is_some_and(|import| known.is_named_by(import))
                && lookup::machine(context.state, &machine)?.is_none_or(|known| known.first_seen > began_at);
            let is_gone = machine != key.machine
                && (is_newer
                    || (!ruling.overrules && sources::lacks_id_of(context.state, &machine, id)?)
                    || known.usage.renames.sorted_at >= Some(key.escrowed_at));
            if is_gone && !key.state.is_disputed_or_withdrawn() {
                refile::change_state(
                    context,
                    id,
                    Verdict::Disputed,
                    "its import is undone, and its former machine is gone",
                )?;
            }
            let machine = if is_gone { key.machine.clone() } else { machine };
            let key = context.state.required(&id.row_key())?;
            let moved = refile::to_place(
                context,
                &key,
                KeyPlace { key_id: id, machine, volume: ruling.volume.clone() },
            )?;
            context.state.delete::<KeyOrigin>(&id.row_key());
            let made_at = ruling.made_at.or_else(|| sources.claims.iter().find_map(|claim| claim.made_at));
            made_at.into_iter().for_each(|made_at| context.state.put(&KeyOrigin { key_id: id, made_at }));
            batch::keys_changed(context, &moved.machine)?;
        }
        leave.map(|leave| leave.use_up(context)).transpose()?;
        let stored = KeySources::read(context.state, id)?;
        context.state.put(&KeySources { claims: sources.claims.clone(), ..stored });
        let is_rival = sources.stands_for.is_some() && sources.withdrawal.is_none();
        if sources.claims.is_empty() && is_free && sources.withdrawal != Some(Withdrawal::ByOfficer) {
            sources.withdrawal = Some(Withdrawal::Undone(import));
            refile::change_state(
                context,
                id,
                Verdict::Withdrawn(Withdrawal::Undone(import)),
                "its import is undone",
            )?;
        } else if sources.is_in_doubt() && is_free && (is_rival || !key.state.is_disputed_or_withdrawn()) {
            dispute_until_imported(context, import, id)?;
        } else if has_placed && !is_taken && !key.state.is_disputed_or_withdrawn() {
            freed_names::take_key(context, &key.machine)?;
        }
    }
    if sources.withdrawal == Some(Withdrawal::Overruled(import)) {
        // If another key has its id, that is settled below.
        let verdict = if sources.stands_for.is_some() { Verdict::Disputed } else { Verdict::InUse };
        bring_back(context, (import, id), verdict, "the import that overruled it is undone")?;
    }
    let id = sources.stands_for.unwrap_or(id);
    // The key that gets the id may have a claim of this import too, and the walk over the ids would miss it now.
    if settle(context, id, import)? { undo_key(context, (import, began_at), id) } else { Ok(()) }
}

/// Gives a key that is out of use the `verdict`, unless its place is in doubt.
fn bring_back<S: State>(
    context: &mut ApplyContext<'_, S>,
    (import, id): (RequestId, KeyId),
    verdict: Verdict,
    reason: &str,
) -> Result<(), StateError> {
    let key: KeyRecord = context.state.required(&id.row_key())?;
    if after_lost_undos(context.state, KeySources::read(context.state, id)?)?.is_in_doubt()
        && access_of(context, &key.machine)?.rests_on_imports(&key)
    {
        return dispute_until_imported(context, import, id);
    }
    refile::change_state(context, id, verdict, reason)
}

fn dispute_until_imported<S: State>(
    context: &mut ApplyContext<'_, S>,
    import: RequestId,
    id: KeyId,
) -> Result<(), StateError> {
    let reason = "the imports that are known to name it are undone: import it again, or accept it";
    refile::change_state(context, id, Verdict::Disputed, reason)?;
    let sources = KeySources::read(context.state, id)?;
    context.state.put(&KeySources { withdrawal: Some(Withdrawal::Undone(import)), ..sources });
    Ok(())
}

/// The part of a lost undo that gives nobody anything: withdraws a key that only `import` and other undone ones have
/// brought. Its claims stay, so that the real undo still finds it.
pub(crate) fn withdraw_only<S: State>(
    context: &mut ApplyContext<'_, S>,
    import: RequestId,
    id: KeyId,
) -> Result<(), ApplyError> {
    let Some(key) = lookup::key(context.state, id)?.filter(|key| key.state != KeyState::Withdrawn) else {
        return Ok(());
    };
    let sources = KeySources::read(context.state, id)?;
    let claims = &sources.claims;
    // A disputed key of other imports has lost its id there, so `import` has meant another secret.
    let is_meant = key.state != KeyState::Disputed || claims.iter().any(|claim| claim.import == Some(import));
    if !is_meant || claims.is_empty() || !access_of(context, &key.machine)?.rests_on_imports(&key) {
        return Ok(());
    }
    let mut left = after_lost_undos(context.state, sources)?;
    left.claims.retain(|claim| claim.import != Some(import));
    if left.claims.is_empty() {
        let verdict = Verdict::Withdrawn(Withdrawal::Undone(import));
        refile::change_state(context, id, verdict, "its import is undone")?;
    } else if left.is_in_doubt() && key.state != KeyState::Disputed {
        dispute_until_imported(context, import, id)?;
    }
    Ok(())
}

/// Gives `id` to the only rival that is left, if its holder is withdrawn or undone. The keys of the import `undone` do not count.
/// Returns whether it did.
fn settle<S: State>(
    context: &mut ApplyContext<'_, S>,
    id: KeyId,
    undone: RequestId,
) -> Result<bool, ApplyError> {
    let Some(holder) = lookup::key(context.state, id)? else { return Ok(false) };
    let is_undone = KeySources::read(context.state, id)?.is_undone();
    if holder.state != KeyState::Withdrawn && !is_undone {
        return Ok(false);
    }
    let mut rivals = Vec::new();
    for rival in KeySources::read(context.state, id)?.rivals {
        let Some(rival) = lookup::key(context.state, rival)?.filter(|key| key.state == KeyState::Disputed)
        else {
            continue;
        };
        let sources = KeySources::read(context.state, rival.id)?;
        // Any device can send a secret of its own for any id.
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
        refile::displace(context, &holder, Some(only))?;
        // Unless its own source says that it is invalid.
        if KeySources::read(context.state, id)?.withdrawal.is_none() {
            bring_back(context, (undone, id), Verdict::InUse, "the other key of its id is withdrawn")?;
        }
    }
    Ok(rivals.len() == 1)
}

/// Returns whether it has taken back rows of `import`.
fn undo_machine<S: State>(
    context: &mut ApplyContext<'_, S>,
    import: RequestId,
    id: &MachineId,
) -> Result<bool, ApplyError> {
    if lookup::machine(context.state, id)?.is_none() {
        return Ok(false);
    }
    let known = access_of(context, id)?;
    // The former unit may be outdated by now. In no unit, the machine goes to no wrong desk.
    if known.usage.unit_import == Some(import) && names::may_regroup(context, &known, ("", None))? {
        let policy = lookup::policy(context.state)?;
        edit_id(context, id, |access| {
            access.move_to("", &policy);
            access.usage.unit_import = None;
        })?;
    }
    if !sources::undo(context, import, id)?
        || !(known.is_named_by(import) || (!known.is_by_name && known.has_user_of(import)))
    {
        return Ok(false);
    }
    let mut edit = AccessEdit::without_caller(context, &context.state.required(&id.row_key())?)?;
    let users = |edit: &AccessEdit| edit.access.users().into_iter().map(|(user, _)| user).collect::<Vec<_>>();
    life::undo_source(context, &mut edit, import)?;
    let before = users(&edit);
    edit.users_before = UsersBefore::of(context, &edit.access)?;
    edit.access.recall_repetitions(context.state, import)?;
    edit.access.undo_import(import, context.at);
    if !edit.settle_users(context)? {
        edit.finish(context)?;
        return Ok(false);
    }
    edit.access.recompute_closed_keys(context.state)?;
    let after = users(&edit);
    if after.len() != before.len() || after.iter().any(|user| !before.contains(user)) {
        context.audit(AuditEvent::UsersRestored { machine: id.clone(), users: after, import });
    }
    let mut is_left_over = edit.access.named_by().next().is_none()
        && edit.access.current().next().is_none()
        && lookup::last_contact(context.state, id)?.is_none();
    let mut keys = if is_left_over { recent_keys_of(context.state, id)? } else { Vec::new() };
    keys.retain(|known| known.key.state != KeyState::Withdrawn);
    for known in &keys {
        is_left_over &= KeySources::read(context.state, known.key.id)?.is_undone();
    }
    if is_left_over && (keys.is_empty() || edit.access.usage.witnesses().all(|own| own == import)) {
        // A wrong serial number or domain would make the next import take the machine for another.
        let names = edit.access.names.clone();
        erase::forget_description(context, &mut edit.access)?;
        // Its keys stay, and a rule on approvals may know them by such a name.
        edit.access.claimed_names.retain(|name| !names.contains(name));
        edit.access.claimed_names.extend(names);
        edit.access.usage.renames.guesses.iter_mut().for_each(Guess::close);
        if keys.is_empty() {
            life::retire(context, &mut edit, RetiredBy::Undo, "")?;
        }
    }
    edit.finish(context)?;
    Ok(true)
}
