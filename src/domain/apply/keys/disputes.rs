//! An escrow that meets a stored key with its id or its secret. No secret is turned away: the one that loses is kept
//! under an id of its own.
//!
//! | the stored key | the offer | what happens |
//! |---|---|---|
//! | has the same secret, and only imports have named its volume | a device | it gets the device's name for the volume |
//! | has the same secret under another record of this computer | a device, or a directory | the records are joined |
//! | has another secret, and was only imported | a device of its machine | it is disputed, and the offer takes its id |
//! | the same | such a device that has proved no key | the offer is disputed, and acknowledged |
//! | rests on earlier imports alone | an import that overrules | it is moved, or withdrawn |
//! | is withdrawn | any | the offer takes its id |
//! | has the same secret under another machine | a device, for a data volume | the disk is visiting: the offer is refused |
//! | any other | any other | the offer is disputed, and refused |

use super::copies;
use super::escrow::{self, Offer};
use super::refile::{self, Verdict};
use crate::access::MachineAccess;
use crate::apply::machines::{imports, merge};
use crate::apply::{ApplyContext, ApplyError};
use crate::audit::AuditEvent;
use crate::command::filing::{KeyPlace, Renaming, RowNotes};
use crate::command::{Escrow, Escrowed, Reply};
use crate::keys::rotation::{first_keys_of, recent_keys_of};
use crate::keys::sources::{KeySources, SecretRecord, Withdrawal};
use crate::keys::{KeyRecord, KeyState};
use crate::legacy;
use crate::reports::lookup;
use crate::state::{State, StateError};
use crate::values::ids::{KeyId, MachineId, RequestId, Role, VolumeId};
use crate::values::refusal::Refusal;

/// Most disputed keys of a machine that conflicts may add.
pub const DISPUTED_MAX: usize = 8;

/// Clears the way for `offer`. Returns the answer, unless the ordinary rules of an escrow give it.
pub(crate) fn prepare<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
) -> Result<Option<Reply>, ApplyError> {
    let escrow = offer.escrow;
    let (holder, secret) =
        (lookup::key(context.state, escrow.key_id)?, SecretRecord::read(context.state, escrow.fingerprint)?);
    if offer.import.is_some()
        && (secret.is_purged() || (holder.is_none() && is_purged_copy(context, escrow.key_id, &secret)?))
    {
        return Err(
            Refusal::NotFound("this secret was purged, so no import brings it back".to_owned()).into()
        );
    }
    let is_plain = match &holder {
        None => secret.keys.is_empty(),
        Some(key) => {
            is_same(key, escrow)
                && key.volume == escrow.volume
                && !key.state.is_disputed_or_withdrawn()
                && !offer.notes.overrules
        }
    };
    if is_plain {
        return Ok(None);
    }
    let is_known = lookup::machine(context.state, &escrow.machine)?.is_some();
    if let Some(reply) = escrow::sealed_for_another_name(context, offer, is_known)? {
        return Ok(Some(reply));
    }
    let mut copies = copies::newest(context, &secret)?;
    copies
        .extend(holder.filter(|key| key.fingerprint == escrow.fingerprint && !secret.keys.contains(&key.id)));
    copies.retain(|copy| copy.kind == escrow.kind);
    for copy in
        copies.iter().filter(|copy| copy.machine != escrow.machine && !copy.state.is_disputed_or_withdrawn())
    {
        // An earlier copy may have taken this one along.
        let Some(copy) = lookup::key(context.state, copy.id)?.filter(|now| now.machine == copy.machine)
        else {
            continue;
        };
        if let Some(reply) = resolve_copy_on_other_machine(context, offer, &copy)? {
            return Ok(Some(reply));
        }
    }
    let own = own_copies(context, escrow)?;
    match lookup::key(context.state, escrow.key_id)? {
        Some(holder) if escrow.key_id_given && !is_same(&holder, escrow) => {
            contest(context, offer, &holder, &own)
        }
        Some(holder) if escrow.key_id_given => take_over(context, offer, holder).map(|_| None),
        holder => match (same_key(context, offer, own)?, holder) {
            (Some(key), _) => {
                let key = take_over(context, offer, key)?;
                let answers = !escrow.key_id_given && escrow::has_package(&key, escrow);
                Ok(answers.then(|| escrow::already_escrowed(context, &key, offer)).transpose()?)
            }
            (None, Some(holder)) if !is_same(&holder, escrow) => {
                contest(context, offer, &holder, &own_copies(context, escrow)?)
            }
            (None, _) => Ok(None),
        },
    }
}

/// Whether `secret` had the free id `id`, and has not merely been put aside under another.
fn is_purged_copy<S: State>(
    context: &ApplyContext<'_, S>,
    id: KeyId,
    secret: &SecretRecord,
) -> Result<bool, StateError> {
    Ok(secret.former_ids.contains(&id)
        && !KeySources::read(context.state, id)?.rivals.iter().any(|rival| secret.keys.contains(rival)))
}

fn is_same(key: &KeyRecord, escrow: &Escrow) -> bool {
    (&key.machine, key.kind, key.fingerprint) == (&escrow.machine, escrow.kind, escrow.fingerprint)
}

/// The keys of the offer's machine that have its secret, the oldest first.
fn own_copies<S: State>(
    context: &ApplyContext<'_, S>,
    escrow: &Escrow,
) -> Result<Vec<KeyRecord>, StateError> {
    let mut copies = escrow::keys_with_secret(context, escrow)?;
    copies.retain(|key| key.kind == escrow.kind);
    copies.sort_by_key(|key| {
        (key.state.is_disputed_or_withdrawn(), key.state == KeyState::Retired, key.position)
    });
    Ok(copies)
}

/// The one of `own` that the offer means under another id. Between an import and a device, the name of the volume does
/// not matter. Between two of one sort it does: one passphrase may open two volumes.
fn same_key<S: State>(
    context: &ApplyContext<'_, S>,
    offer: &Offer<'_>,
    mut own: Vec<KeyRecord>,
) -> Result<Option<KeyRecord>, StateError> {
    let (escrow, access) = (offer.escrow, access_of(context, &offer.escrow.machine)?);
    // A key with an id of its own is another key, and stays aside if this one is.
    own.retain(|key| !escrow.key_id_given || (key.id.is_derived() && !key.state.is_disputed_or_withdrawn()));
    let is_of_other_sort = |key: &KeyRecord| match access.is_only_imported(key) {
        true => offer.is_of_device(context),
        false => offer.import.is_some(),
    };
    let found = (own.iter().position(|key| key.volume.is_same(&escrow.volume)))
        .or_else(|| own.iter().position(|key| key.volume.is_of_directory() || is_of_other_sort(key)));
    Ok(found.map(|place| own.swap_remove(place)))
}

/// Lets the offer speak for `key`, which has its secret: the key gets its volume, and is put back into use.
fn take_over<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    mut key: KeyRecord,
) -> Result<KeyRecord, ApplyError> {
    let (escrow, access, device) =
        (offer.escrow, access_of(context, &key.machine)?, context.command.source.device());
    let sources = KeySources::read(context.state, key.id)?;
    let names_volume = match offer.is_of_device(context) {
        true => access.is_only_imported(&key),
        false => is_wanted(offer, &sources) && access.rests_on_imports(&key),
    };
    // The ordinary rules take over a directory's name with the sealing of the offer itself.
    let is_adopted = key.id == escrow.key_id
        && escrow.key_id_given
        && key.volume.is_of_directory()
        && !escrow.volume.is_of_directory()
        && key.sealed_package.is_none();
    if names_volume && !is_adopted && escrow.volume.folded() != VolumeId::UNKNOWN {
        imports::keep_first_place(context, &key)?;
        key = refile::to_place(context, &key, KeyPlace { volume: escrow.volume.clone(), ..key.place() })?;
    }
    let verdict = match offer.is_of_device(context) {
        _ if !key.state.is_disputed_or_withdrawn() || sources.stands_for.is_some() => None,
        true if access.is_authoritative(device) => Some(Verdict::InUse),
        // It is acknowledged, so the key must not stay withdrawn. But it may be on another computer of this name.
        true if matches!(sources.withdrawal, Some(Withdrawal::Undone(_))) => {
            let has_others =
                recent_keys_of(context.state, &key.machine)?.iter().any(|own| copies::is_live(&own.key));
            Some(if has_others { Verdict::Disputed } else { Verdict::InUse })
        }
        true => None,
        false => is_wanted(offer, &sources).then_some(Verdict::InUse),
    };
    verdict.map(|verdict| imports::revive(context, offer, key.id, verdict)).transpose()?;
    Ok(context.state.required(&key.id.row_key())?)
}

/// Whether an import puts a key back into use. One that only repeats itself does not undo a correction, and none
/// overrules an officer.
fn is_wanted(offer: &Offer<'_>, sources: &KeySources) -> bool {
    !offer.notes.is_invalid
        && match sources.withdrawal {
            Some(Withdrawal::ByOfficer) => false,
            Some(Withdrawal::Undone(_)) => true,
            Some(Withdrawal::Overruled(_)) | None => offer.notes.overrules,
        }
}

/// Handles a `copy` of the offered secret under another machine.
fn resolve_copy_on_other_machine<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    copy: &KeyRecord,
) -> Result<Option<Reply>, ApplyError> {
    let (escrow, other) = (offer.escrow, access_of(context, &copy.machine)?);
    let is_same_id = copy.id == escrow.key_id || !escrow.key_id_given || copy.id.is_derived();
    let here = KeyPlace { machine: escrow.machine.clone(), ..copy.place() };
    let is_repeated = offer.import.is_some() && is_same_id && escrow::has_package(copy, escrow);
    let nameless = Offer { escrow: &without_user(escrow), ..*offer };
    if escrow.machine.is_stand_in() {
        return Ok(is_repeated.then(|| escrow::already_escrowed(context, copy, &nameless)).transpose()?);
    }
    // The source still has the mistake that an officer has corrected, so the row is about another machine.
    if is_repeated
        && copy.id == escrow.key_id
        && !copy.machine.is_stand_in()
        && KeySources::read(context.state, copy.id)?.is_vouched()
    {
        let notes = RowNotes { is_disclosed: offer.notes.is_disclosed, ..RowNotes::default() };
        return Ok(Some(escrow::already_escrowed(context, copy, &Offer { notes, ..nameless })?));
    }
    if copy.machine.is_stand_in() && is_same_id {
        if offer.import.is_some() {
            imports::claim_move(context, offer, copy, here)?;
        } else if access_of(context, &escrow.machine)?.is_authoritative(context.command.source.device()) {
            refile::to_place(context, copy, here)?;
        }
        return Ok(None);
    }
    let Some(import) = offer.import else {
        if offer.is_of_device(context)
            && other.is_only_imported(copy)
            && is_other_record(context, copy, &other, &escrow.machine)?
        {
            merge::join(context, &copy.machine, &escrow.machine)?;
        }
        return Ok(None);
    };
    let has_old_name = other.former_ids.iter().any(|former| former.has_host_of(&escrow.machine));
    if has_old_name && is_repeated && !offer.notes.overrules {
        return Ok(Some(escrow::already_escrowed(context, copy, offer)?));
    }
    if copy.id == escrow.key_id
        && !other.is_named_by(import)
        && imports::is_new_machine(context, &escrow.machine)?
        // One misfiled key must not join a computer in use with another that has keys.
        && (lookup::last_contact(context.state, &copy.machine)?.is_none()
            || first_keys_of(context.state, &escrow.machine, 1)?.is_empty())
    {
        match offer.notes.rename {
            Renaming::Never => {}
            Renaming::Later => return Ok(Some(Reply::Unfinished)),
            Renaming::Now => return merge::rename(context, &copy.machine, &escrow.machine).map(|()| None),
        }
    }
    if may_overrule(context, offer, copy)? {
        if copy.id == escrow.key_id {
            imports::claim_move(context, offer, copy, here)?;
        } else {
            overrule(context, copy, import)?;
        }
    }
    Ok(None)
}

/// Whether `other` is the record that an import made of `machine`: no device has called under it, it has the name of
/// that one, and the caller has shown its secret `copy`, which no person has seen.
fn is_other_record<S: State>(
    context: &ApplyContext<'_, S>,
    copy: &KeyRecord,
    other: &MachineAccess,
    machine: &MachineId,
) -> Result<bool, StateError> {
    let own = access_of(context, machine)?;
    let device = context.command.source.device();
    // A stranger must not give the keys of the other record to the users of a machine that is in use.
    let is_believed = own.is_authoritative(device) || lookup::last_contact(context.state, machine)?.is_none();
    let has_name =
        other.names.iter().any(|name| MachineId::called(name).is_ok_and(|name| name.has_host_of(machine)));
    let serials_differ = own.serial.is_some() && other.serial.is_some() && own.serial != other.serial;
    let is_proof = copy.state == KeyState::Active
        && SecretRecord::read(context.state, copy.fingerprint)?.seen_at.is_none();
    Ok(has_name
        && is_believed
        && is_proof
        && !serials_differ
        && lookup::last_contact(context.state, &other.machine)?.is_none())
}

/// Whether the offer is an import that overrules `key`.
fn may_overrule<S: State>(
    context: &ApplyContext<'_, S>,
    offer: &Offer<'_>,
    key: &KeyRecord,
) -> Result<bool, StateError> {
    if !offer.notes.overrules || offer.notes.is_invalid {
        return Ok(false);
    }
    let sources = KeySources::read(context.state, key.id)?;
    let is_of_this_import = sources.ruling().is_some_and(|claim| claim.import == offer.import);
    Ok(!is_of_this_import && !sources.is_vouched() && access_of(context, &key.machine)?.rests_on_imports(key))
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

/// Decides between the offer and the `holder` of its id. `own` may have the offer from an earlier time.
fn contest<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    holder: &KeyRecord,
    own: &[KeyRecord],
) -> Result<Option<Reply>, ApplyError> {
    let (escrow, rival) = (offer.escrow, rival_among(context, offer.escrow, own)?);
    if let Some(reply) = escrow::sealed_with_old_key(context, escrow)? {
        return Ok(Some(reply));
    }
    let access = access_of(context, &holder.machine)?;
    let is_own_import =
        offer.is_of_device(context) && holder.machine == escrow.machine && access.is_only_imported(holder);
    // An import repeats a row that was corrected. If an officer has thrown it out, it names no user either.
    for key in
        rival.iter().chain([holder]).filter(|key| offer.import.is_some() && key.state == KeyState::Withdrawn)
    {
        let sources = KeySources::read(context.state, key.id)?;
        let was_here =
            sources.is_vouched() || access.former_ids.iter().any(|id| id.has_host_of(&escrow.machine));
        let is_repeated = key.fingerprint == escrow.fingerprint && (key.id != holder.id || was_here);
        if is_repeated && !is_wanted(offer, &sources) {
            let nameless = Offer { escrow: &without_user(escrow), notes: RowNotes::default(), ..*offer };
            let is_thrown_out = key.id == holder.id || sources.withdrawal == Some(Withdrawal::ByOfficer);
            return Ok(Some(escrow::already_escrowed(
                context,
                key,
                if is_thrown_out { &nameless } else { offer },
            )?));
        }
    }
    let overrules = may_overrule(context, offer, holder)?;
    let gives_way = match holder.state {
        // A device must not take the id of another machine's key, which may yet be right.
        KeyState::Disputed => holder.machine == escrow.machine || offer.import.is_some(),
        state => state == KeyState::Withdrawn,
    };
    let wins = (gives_way && !offer.notes.is_invalid)
        || overrules
        || (is_own_import
            && access.outranks_imports(
                context.command.source.device(),
                &recent_keys_of(context.state, &holder.machine)?,
            ));
    if !wins {
        let Some(kept) =
            is_own_import.then(|| store_as_disputed(context, offer, rival.clone())).transpose()?.flatten()
        else {
            return Ok(None);
        };
        if rival.is_none() {
            let (key_id, machine, state) = (kept.key_id, kept.machine.clone(), KeyState::Disputed);
            let reason =
                format!("a device that has proved no key sent it for the imported key {}", holder.id);
            context.audit(AuditEvent::KeyStateChanged { key_id, machine, state, reason, import: None });
        }
        return Ok(Some(Reply::Escrowed(Escrowed { key_id: escrow.key_id, ..kept })));
    }
    let loser = refile::displace(context, holder, rival.as_ref())?;
    match offer.import {
        _ if holder.state == KeyState::Withdrawn => {}
        Some(import) if overrules => overrule(context, &loser, import)?,
        _ => refile::change_state(context, loser.id, Verdict::Disputed, "another secret came for its id")?,
    }
    if rival.is_some() {
        imports::revive(context, offer, escrow.key_id, Verdict::InUse)?;
        take_over(context, offer, context.state.required(&escrow.key_id.row_key())?)?;
    }
    Ok(None)
}

fn rival_among<S: State>(
    context: &ApplyContext<'_, S>,
    escrow: &Escrow,
    own: &[KeyRecord],
) -> Result<Option<KeyRecord>, StateError> {
    for key in own.iter().filter(|key| escrow::has_package(key, escrow)) {
        if KeySources::read(context.state, key.id)?.stands_for == Some(escrow.key_id) {
            return Ok(Some(key.clone()));
        }
    }
    Ok(None)
}

fn without_user(escrow: &Escrow) -> Escrow {
    Escrow { user: None, ..escrow.clone() }
}

/// Keeps an offer that contradicts `holder`, and returns the refusal of it.
pub(crate) fn refuse<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    holder: &KeyRecord,
    differing: &str,
) -> Result<Refusal, ApplyError> {
    let (escrow, id) = (offer.escrow, holder.id);
    let rival = rival_among(context, escrow, &own_copies(context, escrow)?)?;
    let is_elsewhere = holder.fingerprint == escrow.fingerprint && holder.machine != escrow.machine;
    // Nothing is lost without a copy, and the users of this machine would get one. But a disk may also be back home.
    let is_home = holder.volume.is_removable() && !escrow.volume.is_removable();
    let is_visiting =
        is_elsewhere && offer.is_of_device(context) && escrow.volume.data_guid().is_some() && !is_home;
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
        _ if is_elsewhere => format!("key move {id} --to {}", escrow.machine),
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
            if matches!(KeySources::read(context.state, rival.id)?.withdrawal, Some(Withdrawal::Undone(_))) {
                imports::revive(context, offer, rival.id, Verdict::Disputed)?;
            }
            escrow::already_escrowed(context, &rival, offer)?;
            (rival, false)
        }
        None => {
            let keys = recent_keys_of(context.state, &escrow.machine)?;
            if keys.iter().filter(|known| known.key.state == KeyState::Disputed).count() >= DISPUTED_MAX {
                return Ok(None);
            }
            let offered = escrow::record_of(context, offer);
            let aside = refile::sealed_for(
                context,
                vec![(&offered, refile::place_under_free_id(context, &offered)?)],
            )?
            .remove(0);
            let KeyRecord { id: key_id, sealed, sealed_package, .. } = aside;
            let aside = Escrow { key_id, sealed, sealed_package, ..escrow.clone() };
            let Some(key) =
                escrow::add(context, &Offer { escrow: &aside, state: KeyState::Disputed, ..*offer })?
            else {
                return Ok(None);
            };
            refile::link_rival(context, escrow.key_id, key_id)?;
            (key, true)
        }
    };
    let kept = escrow::escrowed(&key, !is_new);
    finish(context, offer, &kept)?;
    Ok(Some(kept))
}

/// Notes what follows from an offer that is stored as `kept`.
pub(crate) fn finish<S: State>(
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
    imports::claim(context, offer, &key, !kept.already_escrowed)?;
    // A correction also settles what earlier imports have disputed.
    let settles = offer.notes.overrules && !key.state.is_disputed_or_withdrawn();
    for rival in KeySources::read(context.state, key.id)?.rivals.into_iter().filter(|_| settles) {
        let Some(rival) =
            lookup::key(context.state, rival)?.filter(|rival| rival.state == KeyState::Disputed)
        else {
            continue;
        };
        if access_of(context, &key.machine)?.rests_on_imports(&key) && may_overrule(context, offer, &rival)? {
            overrule(context, &rival, import)?;
        }
    }
    Ok(())
}

/// The access of a machine, known or not.
pub(crate) fn access_of<S: State>(
    context: &ApplyContext<'_, S>,
    id: &MachineId,
) -> Result<MachineAccess, StateError> {
    match lookup::machine(context.state, id)? {
        Some(machine) => MachineAccess::read(context.state, &machine, context.at),
        None => Ok(MachineAccess::none(id.clone())),
    }
}
