//! Makes the changes for a classified escrow, and builds the outcome.

use strongroom_values::deposit::RowNotes;
use strongroom_values::ids::{MachineId, RequestId, Role};
use strongroom_values::key_state::KeyState;
use strongroom_values::refusal::Refusal;

use super::classify::{self, Case, check_data_key, differences, has_package};
use super::disputes::{self, CopyCase, OwnCase, Repeat, Revival, TakeOver};
use super::{DISPUTED_MAX, Escrow, Escrowed, Offer, Outcome, claims, store};
use crate::computers::keys::{in_use, shared};
use crate::computers::{self, access_of, basics, change_key, key_of, recent_keys_of};
use crate::context::requests::Remembered;
use crate::context::{ApplyError, Context};
use crate::filing::refile::{self, Verdict};
use crate::filing::{self, KeyEvent, copies, misfiled};
use crate::import_log::limit::ChangePermit;
use crate::keys::sealer::KeyPlace;
use crate::keys::sources::{KeySources, SecretRecord, Withdrawal};
use crate::keys::{KEYS_PER_MACHINE_MAX, KeyRecord, KeyringRecord};
use crate::naming::merge;
use crate::state::rows::ONLY_ROW;
use crate::state::{RowsExt as _, StateError};
use crate::{denials, import_log};

/// Executes `case`. `Readdressed` and `Overlaps` are preparatory steps, after which the escrow is classified again.
pub(super) fn execute(
    context: &mut Context<'_>,
    offer: &Offer<'_>,
    case: Case,
) -> Result<Outcome, ApplyError> {
    let escrow = offer.escrow;
    match case {
        Case::New { copies } => add_new(context, offer, &copies),
        Case::Repeated(key) => Ok(store::already_escrowed(context, &key, offer)?),
        Case::Completes(key) => complete(context, offer, key),
        Case::Readdressed { holder } => {
            check_name(context, offer)?;
            execute(context, offer, classify::classify_on_machine(context, escrow, holder)?)
        }
        Case::Overlaps { secret, holder } => match settle_disputes(context, offer, &secret, holder)? {
            Some(outcome) => Ok(outcome),
            None => {
                let holder = computers::key(context.state, escrow.key_id)?;
                execute(context, offer, classify::without_disputes(context, offer, holder)?)
            }
        },
        Case::Contradicts(holder) => conflict(context, &holder, offer),
        Case::Purged => Err(Refusal::NotFound(
            "this key was purged, and cannot be imported again. Remove it from the source of the import"
                .to_owned(),
        )
        .into()),
    }
}

fn add_new(
    context: &mut Context<'_>,
    offer: &Offer<'_>,
    copies: &[KeyRecord],
) -> Result<Outcome, ApplyError> {
    let Offer { escrow, state, .. } = *offer;
    check_data_key(context, escrow)?;
    let key = store::add(context, offer)?.ok_or_else(|| machine_is_full(&escrow.machine))?;
    if escrow.key_id_given && state == KeyState::Active {
        store::retire_derived_ids(context, copies, &key)?;
    }
    Ok(Outcome::Stored(store::escrowed(&key, false)))
}

/// The refusal of a key for which the computer has no free slot.
pub(crate) fn machine_is_full(machine: &MachineId) -> Refusal {
    Refusal::Conflict(format!(
        "computer {machine} has {KEYS_PER_MACHINE_MAX} keys, which is the limit. This key was not stored. \
         Look in the log of its agent or script for why it sends so many; it can continue the next day"
    ))
}

/// Adds the key package or a better volume name to the `stored` key.
fn complete(context: &mut Context<'_>, offer: &Offer<'_>, stored: KeyRecord) -> Result<Outcome, ApplyError> {
    let escrow = offer.escrow;
    check_data_key(context, escrow)?;
    // Take the ciphertext of the escrow, which is sealed for the new volume name. The fingerprint shows that the secret
    // is the same.
    let key = KeyRecord {
        volume: escrow.volume.clone(),
        sealed: escrow.sealed.clone(),
        sealed_package: escrow.sealed_package.clone(),
        ..stored
    };
    change_key(context.state, key.id, |stored| stored.key = key.clone())?;
    Ok(store::already_escrowed(context, &key, offer)?)
}

/// Fails if the escrow is sealed for another name than the one under which its computer is stored. `OldDataKey`
/// makes the node seal the key again. The computer's domain is stored first, so that the node then finds the right
/// name.
pub(super) fn check_name(context: &mut Context<'_>, offer: &Offer<'_>) -> Result<(), ApplyError> {
    let name = &offer.escrow.machine;
    if basics::resolve_and_note(context, name, offer.domain)? == *name {
        return Ok(());
    }
    let current = context.state.required::<KeyringRecord>(ONLY_ROW)?.current_key_version;
    Err(ApplyError::OldDataKey { current })
}

/// Resolves each key that has the offered secret or id. A step may move other keys, so each key is classified only
/// after the previous step. `None` if no step has produced an outcome.
fn settle_disputes(
    context: &mut Context<'_>,
    offer: &Offer<'_>,
    secret: &SecretRecord,
    holder: Option<KeyRecord>,
) -> Result<Option<Outcome>, ApplyError> {
    check_name(context, offer)?;
    for candidate in disputes::copies_elsewhere(context, offer.escrow, secret, holder)? {
        if let Some(copy) = computers::key(context.state, candidate.id)?
            .filter(|current| current.machine == candidate.machine)
            && let Some(outcome) =
                resolve_copy(context, offer, &copy, disputes::classify_copy(context, offer, &copy)?)?
        {
            return Ok(Some(outcome));
        }
    }
    resolve_own(context, offer, disputes::classify_own(context, offer)?)
}

fn resolve_copy(
    context: &mut Context<'_>,
    offer: &Offer<'_>,
    copy: &KeyRecord,
    case: CopyCase,
) -> Result<Option<Outcome>, ApplyError> {
    let machine = &offer.escrow.machine;
    let new_place = || KeyPlace { machine: machine.clone(), ..copy.place() };
    match case {
        CopyCase::Stays => {}
        CopyCase::Repeated(repeat) => return Ok(Some(answer_repeat(context, offer, repeat)?)),
        CopyCase::Elsewhere => {
            if let Some(import) = import_log::log(context)? {
                in_use::note_elsewhere(context.state, copy, &import);
            }
            in_use::note_key(context.state, copy)?;
            return Ok(Some(Outcome::Stored(store::escrowed(copy, true))));
        }
        CopyCase::Deferred => return Ok(Some(Outcome::Deferred)),
        CopyCase::Moves if offer.import.is_some() => claims::claim_move(context, offer, copy, new_place())?,
        CopyCase::Moves => drop(refile::move_to_place(context, copy, new_place())?),
        CopyCase::JoinsMachines => {
            merge::join(context, &copy.machine, machine)?;
        }
        CopyCase::RenamesMachine => {
            // A rename may require approval, because the computer gets the users, the OU and the groups of the new
            // name.
            let Some(allowance) =
                ChangePermit::for_other(context, &copy.machine, disputes::describe_rename(machine))?
            else {
                // Store no disputed copy: a key under the new name would later count as evidence against the rename.
                in_use::note_key(context.state, copy)?;
                let why = format!(
                    "the key is kept under {}, whose new name waits for a second person",
                    copy.machine
                );
                return Err(Refusal::Conflict(why).into());
            };
            let others = misfiled::mark_other_imports(context, copy)?;
            merge::rename(context, &copy.machine, machine)?;
            others.into_iter().try_for_each(|key| misfiled::mark(context, key, Some(machine)).map(drop))?;
            allowance.use_up(context)?;
        }
        CopyCase::Overruled(import) => overrule(context, copy, import)?,
    }
    Ok(None)
}

fn resolve_own(
    context: &mut Context<'_>,
    offer: &Offer<'_>,
    case: OwnCase,
) -> Result<Option<Outcome>, ApplyError> {
    let escrow = offer.escrow;
    match case {
        OwnCase::Stays => Ok(None),

        OwnCase::Repeated(repeat) => Ok(Some(answer_repeat(context, offer, repeat)?)),
        OwnCase::TakesOver(plan) => {
            let key = take_over(context, offer, plan)?;
            let is_answered = !escrow.key_id_given && has_package(&key, escrow);
            Ok(is_answered.then(|| store::already_escrowed(context, &key, offer)).transpose()?)
        }
        OwnCase::StoredAsDisputed { holder, rival } => {
            let is_new = rival.is_none();
            let Some(escrowed) = store_as_disputed(context, offer, rival)? else { return Ok(None) };
            if is_new {
                let (key_id, machine, state) =
                    (escrowed.key_id, escrowed.machine.clone(), KeyState::Disputed);
                let reason = format!("a device that has proved no key sent it for the imported key {holder}");
                context.audit(KeyEvent::KeyStateChanged { key_id, machine, state, reason, import: None });
            }
            Ok(Some(Outcome::Stored(Escrowed { key_id: escrow.key_id, ..escrowed })))
        }
        OwnCase::Wins { holder, rival, overrules } => {
            let loser = refile::free_id(context, &holder, rival.as_ref())?;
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
                claims::revive(context, offer, escrow.key_id, Verdict::InUse)?;
                let key = key_of(context.state, escrow.key_id)?.key;
                take_over(context, offer, disputes::plan_take_over(context, offer, key)?)?;
            }
            Ok(None)
        }
    }
}

fn answer_repeat(
    context: &mut Context<'_>,
    offer: &Offer<'_>,
    Repeat { key, assigns_user, notes }: Repeat,
) -> Result<Outcome, StateError> {
    let escrow = if assigns_user { offer.escrow } else { &without_user(offer.escrow) };
    store::already_escrowed(context, &key, &Offer { escrow, notes, ..*offer })
}

fn without_user(escrow: &Escrow) -> Escrow {
    Escrow { user: None, ..escrow.clone() }
}

/// Updates a stored key from the offer, and returns the updated key. A derived id changes with the name of the volume.
fn take_over(
    context: &mut Context<'_>,
    offer: &Offer<'_>,
    TakeOver { mut key, renames_volume, revival }: TakeOver,
) -> Result<KeyRecord, ApplyError> {
    if renames_volume {
        filing::claims::keep_first_place(context, &key)?;
        key = refile::move_to_place(
            context,
            &key,
            KeyPlace { volume: offer.escrow.volume.clone(), ..key.place() },
        )?;
    }
    let verdict = match revival {
        _ if !key.state.is_disputed_or_withdrawn() => None,
        Revival::No => None,
        Revival::Yes => Some(Verdict::InUse),
        Revival::IfAlone => {
            let has_others =
                recent_keys_of(context.state, &key.machine)?.iter().any(|other| shared::is_live(&other.key));
            match has_others {
                true => (key.state == KeyState::Withdrawn).then_some(Verdict::Disputed),
                false => Some(Verdict::InUse),
            }
        }
    };
    verdict.map(|verdict| claims::revive(context, offer, key.id, verdict)).transpose()?;
    Ok(key_of(context.state, key.id)?.key)
}

fn overrule(context: &mut Context<'_>, key: &KeyRecord, import: RequestId) -> Result<(), StateError> {
    filing::claims::keep_first_place(context, key)?;
    refile::change_state(
        context,
        key.id,
        Verdict::Withdrawn(Withdrawal::Overruled(import)),
        "a newer import overrules it",
    )
}

/// Refuses an escrow that conflicts with the stored key of the same id, and audits the attempt.
fn conflict(context: &mut Context<'_>, stored: &KeyRecord, offer: &Offer<'_>) -> Result<Outcome, ApplyError> {
    let (escrow, retry) = (offer.escrow, offer.retry(context.by()));
    // Only refusals are remembered of escrows.
    retry.answered::<()>(context.state)?;
    check_data_key(context, offer.escrow)?;
    let refusal = refuse(context, offer, stored, &describe_fields(&differences(stored, offer.escrow)))?;
    let event = KeyEvent::EscrowConflict { key_id: escrow.key_id, machine: escrow.machine.clone() };
    // Beyond the limit of denials, the conflict is not audited, and so need not be remembered.
    if denials::record(context, event)? {
        retry.remember(context, Remembered::Refused(refusal.clone()))?;
    }
    Err(refusal.into())
}

/// Lists the differing `fields` for a refusal. If there are none, a key package was sent for another name of the
/// volume.
fn describe_fields(fields: &[&str]) -> String {
    if fields.is_empty() { "volume".to_owned() } else { fields.join(", ") }
}

/// Stores an offer that conflicts with `holder` as disputed, and returns the refusal for the caller.
fn refuse(
    context: &mut Context<'_>,
    offer: &Offer<'_>,
    holder: &KeyRecord,
    differing: &str,
) -> Result<Refusal, ApplyError> {
    let (escrow, id) = (offer.escrow, holder.id);
    let rival = disputes::rival_among(context, escrow, &disputes::copies_on_machine(context, escrow)?)?;
    let is_visiting = disputes::is_visiting_disk(context, offer, holder);
    // A refused row assigns no user.
    let notes = RowNotes { object: None, ..offer.notes };
    let offer_without_user = Offer { escrow: &without_user(escrow), notes, ..*offer };
    let stored_copy =
        if is_visiting { None } else { store_as_disputed(context, &offer_without_user, rival)? };
    // A device must not learn the names of other computers.
    let may_name_machine =
        holder.machine != escrow.machine && context.by().role != Role::Agent && !offer.is_of_device(context);
    let place = if may_name_machine { format!(", under {}", holder.machine) } else { String::new() };
    let outcome = match &stored_copy {
        Some(stored_copy) => format!("The new one is stored as the conflicting key {}", stored_copy.key_id),
        None if is_visiting => "The disk is treated as temporarily attached to this computer".to_owned(),
        None => {
            format!("The new one was not stored, because {} has too many conflicting keys", escrow.machine)
        }
    };
    let command = match stored_copy {
        _ if disputes::is_elsewhere(holder, escrow) => format!("key move {id} --to {}", escrow.machine),
        Some(stored_copy) => format!("key accept {}", stored_copy.key_id),
        None => format!("key withdraw {id}"),
    };
    let import_hint = if offer.import.is_some() && !offer.notes.overrules {
        ", or the file is imported with --correct"
    } else {
        ""
    };
    let condition = if is_visiting { "If it has moved for good" } else { "If the new one is right" };
    Ok(Refusal::Conflict(format!(
        "a key with the ID {id} is already escrowed with a different {differing}{place}. {outcome}. {condition}, an \
         officer runs `strongroom {command}`{import_hint}"
    )))
}

/// Stores the offer as a disputed key, unless it is already stored as `rival`. `None` if the computer has too many
/// disputed keys, or no free slot.
fn store_as_disputed(
    context: &mut Context<'_>,
    offer: &Offer<'_>,
    rival: Option<KeyRecord>,
) -> Result<Option<Escrowed>, ApplyError> {
    let escrow = offer.escrow;
    let (key, is_new) = match rival {
        Some(rival) => {
            if KeySources::read(context.state, rival.id)?.is_undone() {
                claims::revive(context, offer, rival.id, Verdict::Disputed)?;
            }
            store::already_escrowed(context, &rival, offer)?;
            (rival, false)
        }
        None => {
            let mut disputed = recent_keys_of(context.state, &escrow.machine)?;
            disputed.retain(|stored| stored.key.state == KeyState::Disputed);
            // Count only the caller's disputed keys, so that an impostor cannot use up the limit of the real device.
            if let Some(device) = context.source.device() {
                let access = access_of(context, &escrow.machine)?;
                let sent_keys = access.device(device).map_or(&[][..], |device| &device.proved);
                disputed.retain(|stored| sent_keys.contains(&stored.key.id));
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
    let escrowed = store::escrowed(&key, !is_new);
    note_sources(context, offer, &escrowed)?;
    Ok(Some(escrowed))
}

/// Adds the key to the index of secrets, and records that the import supports it. Called once the offer is stored.
pub(super) fn note_sources(
    context: &mut Context<'_>,
    offer: &Offer<'_>,
    escrowed: &Escrowed,
) -> Result<(), StateError> {
    let key = key_of(context.state, escrowed.key_id)?.key;
    // A disputed key is acknowledged under the id that it was sent with, and that id belongs to another secret.
    if key.fingerprint != escrowed.fingerprint {
        return Ok(());
    }
    copies::note(context, key.id, key.fingerprint)?;
    let Some(import) = offer.import else { return Ok(()) };
    // An import that lists the key under another computer does not support its current place. Otherwise the key would
    // stay here after the other imports are undone.
    if key.machine != offer.escrow.machine
        && let Some(at) = in_use::listed_elsewhere_at(context.state, &key)?
        && import_log::log(context)?.is_some_and(|log| log.began_at == at)
    {
        return Ok(());
    }
    claims::claim(context, offer, &key, !escrowed.already_escrowed)?;
    if escrowed.already_escrowed && key.machine == offer.escrow.machine {
        misfiled::note_listed(context, &key)?;
    }
    // An import that overrules also withdraws the rivals that earlier imports have left as disputed.
    let settles = offer.notes.overrules && !key.state.is_disputed_or_withdrawn();
    for rival in KeySources::read(context.state, key.id)?.rivals.into_iter().filter(|_| settles) {
        let Some(rival) =
            computers::key(context.state, rival)?.filter(|rival| rival.state == KeyState::Disputed)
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
