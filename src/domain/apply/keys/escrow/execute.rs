//! Carries out the case of an escrow, and answers it.

use super::classify::{self, Case, differences, has_package, sealed_with_old_key};
use super::disputes::{self, CopyCase, OwnCase, Repeat, Revival, TakeOver};
use super::{DISPUTED_MAX, Offer, store};
use crate::access::guesses::Evidence;
use crate::apply::access::{AccessEdit, access_of, denials};
use crate::apply::control::leave::Leave;
use crate::apply::keys::refile::{self, Verdict};
use crate::apply::keys::{capacity, copies, rotation};
use crate::apply::machines::{guesses, holds, imports, machine, merge};
use crate::apply::{ApplyContext, ApplyError, requests};
use crate::audit::AuditEvent;
use crate::cluster::KeyringRecord;
use crate::command::filing::KeyPlace;
use crate::command::{Escrow, Escrowed, Reply};
use crate::keys::rotation::recent_keys_of;
use crate::keys::sources::{KeySources, SecretRecord, Withdrawal};
use crate::keys::{KEYS_PER_MACHINE_MAX, KeyRecord, KeyState, MachineKey};
use crate::legacy;
use crate::machines::MachineRecord;
use crate::reports::lookup;
use crate::state::rows::ONLY_ROW;
use crate::state::{State, StateError};
use crate::values::ids::{MachineId, RequestId, Role};
use crate::values::refusal::Refusal;

/// A case that only prepares the escrow ends in the case of what remains.
pub(super) fn execute<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    case: Case,
) -> Result<Reply, ApplyError> {
    let escrow = offer.escrow;
    match case {
        Case::New { machine, copies } => add_new(context, offer, machine, &copies),
        Case::Repeated(key) => Ok(store::already_escrowed(context, &key, offer)?),
        Case::Completes(key) => complete(context, offer, key),
        Case::Readdressed { machine, holder } => {
            match sealed_for_another_name(context, offer, machine.is_some())? {
                Some(reply) => Ok(reply),
                None => execute(context, offer, classify::on_machine(context, escrow, machine, holder)?),
            }
        }
        Case::Overlaps { secret, holder } => match settle_disputes(context, offer, &secret, holder)? {
            Some(reply) => Ok(reply),
            None => {
                let holder = lookup::key(context.state, escrow.key_id)?;
                execute(context, offer, classify::without_disputes(context, offer, holder)?)
            }
        },
        Case::Contradicts(holder) => conflict(context, &holder, offer),
        Case::Purged => {
            Err(Refusal::NotFound("this secret was purged, so no import brings it back".to_owned()).into())
        }
    }
}

fn add_new<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    machine: Option<MachineRecord>,
    copies: &[MachineKey],
) -> Result<Reply, ApplyError> {
    let Offer { escrow, state, .. } = *offer;
    if machine.is_some() && !capacity::reserve_slot(context, &escrow.machine)? {
        return Err(machine_is_full(&escrow.machine).into());
    }
    if let Some(reply) = sealed_with_old_key(context, escrow)? {
        return Ok(reply);
    }
    let edit = Some(AccessEdit::of(context, &escrow.machine, machine.as_ref())?);
    if state == KeyState::Pending {
        rotation::displace(context, &unarchived_keys(context, machine.as_ref())?, escrow, edit.as_ref())?;
    }
    let key = store::keep(context, machine, offer, edit)?;
    if escrow.key_id_given && state == KeyState::Active {
        store::retire_derived_ids(context, copies, &key)?;
    }
    Ok(Reply::Escrowed(store::escrowed(&key, false)))
}

/// The keys of a machine that an escrow looks at.
pub(super) fn unarchived_keys<S: State>(
    context: &ApplyContext<'_, S>,
    machine: Option<&MachineRecord>,
) -> Result<Vec<MachineKey>, StateError> {
    machine.map_or(Ok(Vec::new()), |machine| capacity::unarchived(context, &machine.id))
}

/// The refusal of a key for which its machine has no free place.
pub(crate) fn machine_is_full(machine: &MachineId) -> Refusal {
    Refusal::Conflict(format!("machine {machine} has {KEYS_PER_MACHINE_MAX} keys, which is the most"))
}

fn complete<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    stored: KeyRecord,
) -> Result<Reply, ApplyError> {
    let escrow = offer.escrow;
    if let Some(reply) = sealed_with_old_key(context, escrow)? {
        return Ok(reply);
    }
    // Sealed for the new name of the volume. By its fingerprint the secret is the same.
    let key = KeyRecord {
        volume: escrow.volume.clone(),
        sealed: escrow.sealed.clone(),
        sealed_package: escrow.sealed_package.clone(),
        ..stored
    };
    context.state.put(&key);
    Ok(store::already_escrowed(context, &key, offer)?)
}

/// The answer to an escrow that is sealed for another name of its machine. The domain in the name is stored
/// first, so that the node knows the machine when it seals again.
pub(super) fn sealed_for_another_name<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    is_known: bool,
) -> Result<Option<Reply>, StateError> {
    let name = &offer.escrow.machine;
    if (is_known && offer.domain.is_empty()) || machine::addressed(context, name, offer.domain)? == *name {
        return Ok(None);
    }
    let current = context.state.required::<KeyringRecord>(ONLY_ROW)?.current_key_version;
    Ok(Some(Reply::OldDataKey { current }))
}

/// Handles each key that has the offer's secret or id. A step may move other keys, so each is classified after the one
/// before it. `None` if the offer is not answered by that.
fn settle_disputes<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    secret: &SecretRecord,
    holder: Option<KeyRecord>,
) -> Result<Option<Reply>, ApplyError> {
    let is_known = lookup::machine(context.state, &offer.escrow.machine)?.is_some();
    if let Some(reply) = sealed_for_another_name(context, offer, is_known)? {
        return Ok(Some(reply));
    }
    for before in disputes::copies_elsewhere(context, offer.escrow, secret, holder)? {
        if let Some(copy) = lookup::key(context.state, before.id)?.filter(|now| now.machine == before.machine)
            && let Some(reply) =
                resolve_copy(context, offer, &copy, disputes::classify_copy(context, offer, &copy)?)?
        {
            return Ok(Some(reply));
        }
    }
    resolve_own(context, offer, disputes::classify_own(context, offer)?)
}

fn resolve_copy<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    copy: &KeyRecord,
    case: CopyCase,
) -> Result<Option<Reply>, ApplyError> {
    let machine = &offer.escrow.machine;
    let here = || KeyPlace { machine: machine.clone(), ..copy.place() };
    match case {
        CopyCase::Stays => {}
        CopyCase::Repeated(repeat) => return Ok(Some(answer_repeat(context, offer, repeat)?)),
        CopyCase::Elsewhere => {
            holds::note_elsewhere(context, copy)?;
            return Ok(Some(Reply::Escrowed(store::escrowed(copy, true))));
        }
        CopyCase::Deferred => return Ok(Some(Reply::Unfinished)),
        CopyCase::Moves if offer.import.is_some() => imports::claim_move(context, offer, copy, here())?,
        CopyCase::Moves => drop(refile::to_place(context, copy, here())?),
        CopyCase::JoinsMachines => {
            guesses::make(context, (&copy.machine, machine), Evidence::Key(copy.id), merge::join)?;
        }
        CopyCase::RenamesMachine => {
            // It gets the users, the unit and the groups of the new name.
            let Some(leave) = Leave::for_other(context, &copy.machine, disputes::renaming_to(machine))?
            else {
                // A copy under the new name would speak against the rename later.
                let why = format!(
                    "the key is kept under {}, whose new name waits for a second person",
                    copy.machine
                );
                return Err(Refusal::Conflict(why).into());
            };
            let renamed =
                guesses::make(context, (&copy.machine, machine), Evidence::Key(copy.id), merge::rename);
            if !matches!(renamed, Err(ApplyError::Unsealed(_))) {
                leave.use_up(context)?;
            }
            renamed?;
        }
        CopyCase::Overruled(import) => overrule(context, copy, import)?,
    }
    Ok(None)
}

fn resolve_own<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    case: OwnCase,
) -> Result<Option<Reply>, ApplyError> {
    let escrow = offer.escrow;
    match case {
        OwnCase::Stays => Ok(None),
        OwnCase::Stale(reply) => Ok(Some(reply)),
        OwnCase::Repeated(repeat) => Ok(Some(answer_repeat(context, offer, repeat)?)),
        OwnCase::TakesOver(plan) => {
            let key = take_over(context, offer, plan)?;
            let answers = !escrow.key_id_given && has_package(&key, escrow);
            Ok(answers.then(|| store::already_escrowed(context, &key, offer)).transpose()?)
        }
        OwnCase::Waits { holder, rival } => {
            let is_new = rival.is_none();
            let Some(kept) = store_as_disputed(context, offer, rival)? else { return Ok(None) };
            if is_new {
                let (key_id, machine, state) = (kept.key_id, kept.machine.clone(), KeyState::Disputed);
                let reason = format!("a device that has proved no key sent it for the imported key {holder}");
                context.audit(AuditEvent::KeyStateChanged { key_id, machine, state, reason, import: None });
            }
            Ok(Some(Reply::Escrowed(Escrowed { key_id: escrow.key_id, ..kept })))
        }
        OwnCase::Wins { holder, rival, overrules } => {
            let loser = refile::displace(context, &holder, rival.as_ref())?;
            let is_undone = KeySources::read(context.state, loser.id)?.is_undone();
            let is_refiled = is_undone
                && loser.fingerprint == escrow.fingerprint
                && (loser.sealed_package.is_none() || escrow.sealed_package.is_some());
            match offer.import {
                _ if holder.state == KeyState::Withdrawn => {}
                Some(import) if overrules || is_refiled => overrule(context, &loser, import)?,
                _ if is_undone => {}
                _ => refile::change_state(
                    context,
                    loser.id,
                    Verdict::Disputed,
                    "another secret came for its id",
                )?,
            }
            if rival.is_some() {
                imports::revive(context, offer, escrow.key_id, Verdict::InUse)?;
                let key = context.state.required(&escrow.key_id.row_key())?;
                take_over(context, offer, disputes::plan_take_over(context, offer, key)?)?;
            }
            Ok(None)
        }
    }
}

fn answer_repeat<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    Repeat { key, names_user, notes }: Repeat,
) -> Result<Reply, StateError> {
    let escrow = if names_user { offer.escrow } else { &without_user(offer.escrow) };
    store::already_escrowed(context, &key, &Offer { escrow, notes, ..*offer })
}

fn without_user(escrow: &Escrow) -> Escrow {
    Escrow { user: None, ..escrow.clone() }
}

/// Returns the key as it is afterwards. A derived id changes with the name of the volume.
fn take_over<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    TakeOver { mut key, renames_volume, revival }: TakeOver,
) -> Result<KeyRecord, ApplyError> {
    if renames_volume {
        imports::keep_first_place(context, &key)?;
        key =
            refile::to_place(context, &key, KeyPlace { volume: offer.escrow.volume.clone(), ..key.place() })?;
    }
    let verdict = match revival {
        _ if !key.state.is_disputed_or_withdrawn() => None,
        Revival::No => None,
        Revival::Yes => Some(Verdict::InUse),
        Revival::IfAlone => {
            let has_others =
                recent_keys_of(context.state, &key.machine)?.iter().any(|own| copies::is_live(&own.key));
            match has_others {
                true => (key.state == KeyState::Withdrawn).then_some(Verdict::Disputed),
                false => Some(Verdict::InUse),
            }
        }
    };
    verdict.map(|verdict| imports::revive(context, offer, key.id, verdict)).transpose()?;
    Ok(context.state.required(&key.id.row_key())?)
}

fn overrule<S: State>(
    context: &mut ApplyContext<'_, S>,
    key: &KeyRecord,
    import: RequestId,
) -> Result<(), StateError> {
    imports::keep_first_place(context, key)?;
    refile::change_state(
        context,
        key.id,
        Verdict::Withdrawn(Withdrawal::Overruled(import)),
        "a newer import overrules it",
    )
}

/// Refuses an escrow that contradicts the stored key of its id, and records the attempt.
fn conflict<S: State>(
    context: &mut ApplyContext<'_, S>,
    stored: &KeyRecord,
    offer: &Offer<'_>,
) -> Result<Reply, ApplyError> {
    if let Some(reply) = requests::answered(context)? {
        return Ok(reply);
    }
    if let Some(reply) = sealed_with_old_key(context, offer.escrow)? {
        return Ok(reply);
    }
    let refusal = refuse(context, offer, stored, &in_words(&differences(stored, offer.escrow)))?;
    record_conflict(context, offer.escrow, refusal)
}

pub(super) fn record_conflict<S: State>(
    context: &mut ApplyContext<'_, S>,
    escrow: &Escrow,
    refusal: Refusal,
) -> Result<Reply, ApplyError> {
    let event = AuditEvent::EscrowConflict { key_id: escrow.key_id, machine: escrow.machine.clone() };
    if !denials::record(context, event)? {
        return Err(refusal.into());
    }
    requests::remember(context, Reply::Refused(refusal))
}

/// The differing `fields`, for a refusal. If there are none, a package came for another name of the volume.
pub(super) fn in_words(fields: &[&str]) -> String {
    if fields.is_empty() { "volume".to_owned() } else { fields.join(", ") }
}

/// Stores an offer that contradicts `holder` as disputed, and returns the refusal of it.
fn refuse<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    holder: &KeyRecord,
    differing: &str,
) -> Result<Refusal, ApplyError> {
    let (escrow, id) = (offer.escrow, holder.id);
    let rival = disputes::rival_among(context, escrow, &disputes::own_copies(context, escrow)?)?;
    let is_visiting = disputes::is_visiting(context, offer, holder);
    // A row that is refused assigns nobody.
    let nameless = Offer { escrow: &without_user(escrow), ..*offer };
    let kept = if is_visiting { None } else { store_as_disputed(context, &nameless, rival)? };
    // A device must not learn the names of other machines.
    let is_named =
        holder.machine != escrow.machine && context.by().role != Role::Agent && !offer.is_of_device(context);
    let place = if is_named { format!(", under {}", holder.machine) } else { String::new() };
    let outcome = match &kept {
        Some(kept) => format!("this one is kept aside as {}", kept.key_id),
        None if is_visiting => "the disk counts as a visitor".to_owned(),
        None => format!("this one is not kept, since {} has too many disputed keys", escrow.machine),
    };
    let command = match kept {
        _ if disputes::is_elsewhere(holder, escrow) => format!("key move {id} --to {}", escrow.machine),
        Some(kept) if legacy::KEY_RESTORE.holds(context.state)? => format!("key restore {}", kept.key_id),
        Some(kept) => format!("key accept {}", kept.key_id),
        None => format!("key withdraw {id}"),
    };
    let or = if offer.import.is_some() && !offer.notes.overrules {
        ", or the file is imported with --correct"
    } else {
        ""
    };
    Ok(Refusal::Conflict(format!(
        "key {id} is already kept with another {differing}{place}; {outcome}. If this one is right, an officer runs \
         `strongroom {command}`{or}"
    )))
}

/// Stores the offer as a disputed key, unless it is stored as `rival`. `None` if its machine has too many of those.
fn store_as_disputed<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    rival: Option<KeyRecord>,
) -> Result<Option<Escrowed>, ApplyError> {
    let escrow = offer.escrow;
    let (key, is_new) = match rival {
        Some(rival) => {
            if KeySources::read(context.state, rival.id)?.is_undone() {
                imports::revive(context, offer, rival.id, Verdict::Disputed)?;
            }
            store::already_escrowed(context, &rival, offer)?;
            (rival, false)
        }
        None => {
            let mut disputed = recent_keys_of(context.state, &escrow.machine)?;
            disputed.retain(|known| known.key.state == KeyState::Disputed);
            // A stranger must not use up the places of the real device.
            if let Some(device) = context.command.source.device()
                && !legacy::SHARED_BOUND_OF_DISPUTES.holds(context.state)?
            {
                let access = access_of(context, &escrow.machine)?;
                let own = access.device(device).map_or(&[][..], |own| &own.proved);
                disputed.retain(|known| own.contains(&known.key.id));
            }
            if disputed.len() >= DISPUTED_MAX {
                return Ok(None);
            }
            let offered = store::record_of(context, offer);
            let placed = refile::sealed_for(
                context,
                vec![(&offered, refile::place_under_free_id(context, &offered)?)],
            )?
            .remove(0);
            let KeyRecord { id: key_id, sealed, sealed_package, .. } = placed;
            let placed = Escrow { key_id, sealed, sealed_package, ..escrow.clone() };
            let Some(key) =
                store::add(context, &Offer { escrow: &placed, state: KeyState::Disputed, ..*offer })?
            else {
                return Ok(None);
            };
            refile::link_rival(context, escrow.key_id, key_id)?;
            (key, true)
        }
    };
    let kept = store::escrowed(&key, !is_new);
    note_sources(context, offer, &kept)?;
    Ok(Some(kept))
}

/// Notes the secret in its index, and the claim of an import, once the offer is stored as `kept`.
pub(super) fn note_sources<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    kept: &Escrowed,
) -> Result<(), StateError> {
    let key: KeyRecord = context.state.required(&kept.key_id.row_key())?;
    // A disputed key is acknowledged under the id that it came with.
    if key.fingerprint != kept.fingerprint {
        return Ok(());
    }
    copies::note(context, key.id, key.fingerprint)?;
    let Some(import) = offer.import else { return Ok(()) };
    // An import that has the key under another machine must not keep it here once the others are undone.
    if key.machine != offer.escrow.machine && holds::is_noted_elsewhere(context, &key)? {
        return Ok(());
    }
    imports::claim(context, offer, &key, !kept.already_escrowed)?;
    // A correction also settles what earlier imports have disputed.
    let settles = offer.notes.overrules && !key.state.is_disputed_or_withdrawn();
    for rival in KeySources::read(context.state, key.id)?.rivals.into_iter().filter(|_| settles) {
        let Some(rival) =
            lookup::key(context.state, rival)?.filter(|rival| rival.state == KeyState::Disputed)
        else {
            continue;
        };
        if access_of(context, &key.machine)?.rests_on_imports(&key)
            && disputes::may_overrule(context, offer, &rival)?
        {
            overrule(context, &rival, import)?;
        }
    }
    Ok(())
}
