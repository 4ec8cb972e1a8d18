//! Decides between an escrow and the stored keys that have its secret or its id. Nothing here writes. The key that loses
//! is kept under an id of its own.
//!
//! | the stored key | the offer | what happens |
//! |---|---|---|
//! | has the same secret, and only imports have named its volume | a device | it gets the device's name for the volume |
//! | has the same secret under another record of this computer | a device, or a directory | the records are joined |
//! | has another secret, and was only imported | a device of its machine | it is disputed, and the offer takes its id |
//! | the same | such a device that has proved no key | the offer is disputed, and acknowledged |
//! | rests on earlier imports alone | an import that overrules | it is moved, or withdrawn |
//! | has the same ID and secret under another machine | any other import | it answers for the row, and no purge deletes it unseen |
//! | is withdrawn | any | the offer takes its id |
//! | has the same secret under another machine | a device, for a data volume | the disk is visiting: the offer is refused |
//! | any other | any other | the offer is disputed, and refused |

use super::Offer;
use super::classify::{has_package, is_same, sealed_with_old_key};
use crate::access::freed_name::may_mix_two;
use crate::access::{MachineAccess, control};
use crate::apply::access::access_of;
use crate::apply::control::leave::Leave;
use crate::apply::keys::copies;
use crate::apply::machines::{holds, imports};
use crate::apply::{ApplyContext, ApplyError};
use crate::command::filing::{Renaming, RowNotes};
use crate::command::{Escrow, Reply};
use crate::keys::rotation::{first_keys_of, recent_keys_of};
use crate::keys::sources::{KeySources, SecretRecord, Withdrawal};
use crate::keys::{KeyRecord, KeyState};
use crate::legacy;
use crate::order::Order as _;
use crate::reports::lookup;
use crate::salvage::Subject;
use crate::state::{Rows, State, StateError};
use crate::values::ids::{KeyId, MachineId, RequestId, VolumeId};

/// What happens to a copy of the offered secret under another machine.
#[expect(clippy::large_enum_variant, reason = "it is executed at once, and never stored")]
pub(super) enum CopyCase {
    /// It stays where it is.
    Stays,
    /// An import repeats this key, which answers.
    Repeated(Repeat),
    /// It stays, and answers. The row supports neither its place nor a user.
    Elsewhere,
    /// It belongs to the offer's machine.
    Moves,
    /// Its machine is another record of the same computer.
    JoinsMachines,
    /// Its machine has got the offer's name.
    RenamesMachine,
    /// That may be so. The import sends the row again at its end.
    Deferred,
    /// This import withdraws it.
    Overruled(RequestId),
}

/// What happens to the keys of the offer's own machine, and to the holder of its id.
#[expect(clippy::large_enum_variant, reason = "it is executed at once, and never stored")]
pub(super) enum OwnCase {
    /// Nothing.
    Stays,
    /// The offer must be sealed again first.
    Stale(Reply),
    /// An import repeats a row that was corrected.
    Repeated(Repeat),
    /// The offer is this stored key.
    TakesOver(TakeOver),
    /// A device that has proved no key contradicts an imported one. The offer is stored as disputed, and acknowledged.
    Waits { holder: KeyId, rival: Option<KeyRecord> },
    /// The offer gets the id. Its `rival` is its own secret, if an earlier dispute has stored that.
    Wins { holder: KeyRecord, rival: Option<KeyRecord>, overrules: bool },
}

/// A stored key that answers for a row of an import, and the parts of that row that still count.
pub(super) struct Repeat {
    pub key: KeyRecord,
    pub names_user: bool,
    pub notes: RowNotes,
}

/// A stored key with the offered secret, and what the offer changes about it.
pub(super) struct TakeOver {
    pub key: KeyRecord,
    pub renames_volume: bool,
    pub revival: Revival,
}

/// Whether a disputed or withdrawn key is put back into use.
pub(super) enum Revival {
    No,
    Yes,
    /// It becomes disputed if its machine has other keys in use.
    IfAlone,
}

/// The keys with the offered `secret` that are in use under other machines.
pub(super) fn copies_elsewhere<S: State>(
    context: &ApplyContext<'_, S>,
    escrow: &Escrow,
    secret: &SecretRecord,
    holder: Option<KeyRecord>,
) -> Result<Vec<KeyRecord>, StateError> {
    let mut copies = copies::newest(context, secret)?;
    copies
        .extend(holder.filter(|key| key.fingerprint == escrow.fingerprint && !secret.keys.contains(&key.id)));
    copies.retain(|copy| {
        copy.kind == escrow.kind && copy.machine != escrow.machine && !copy.state.is_disputed_or_withdrawn()
    });
    Ok(copies)
}

/// Decides about a `copy` of the offered secret under another machine.
pub(super) fn classify_copy<S: State>(
    context: &ApplyContext<'_, S>,
    offer: &Offer<'_>,
    copy: &KeyRecord,
) -> Result<CopyCase, StateError> {
    let (escrow, other) = (offer.escrow, access_of(context, &copy.machine)?);
    let is_same_id = copy.id == escrow.key_id || !escrow.key_id_given || copy.id.is_derived();
    let is_repeated = offer.import.is_some() && is_same_id && has_package(copy, escrow);
    let repeated = |names_user, notes| CopyCase::Repeated(Repeat { key: copy.clone(), names_user, notes });
    if escrow.machine.is_stand_in() {
        return Ok(if is_repeated { repeated(false, offer.notes) } else { CopyCase::Stays });
    }
    let of_other_machine =
        || repeated(false, RowNotes { is_disclosed: offer.notes.is_disclosed, ..RowNotes::default() });
    // The source still has the mistake that an officer has corrected, so the row is about another machine.
    if is_repeated
        && copy.id == escrow.key_id
        && !copy.machine.is_stand_in()
        && is_filed_by_officer(context, copy.id)?
    {
        return Ok(of_other_machine());
    }
    if copy.machine.is_stand_in() && is_same_id {
        let moves = offer.import.is_some()
            || access_of(context, &escrow.machine)?.is_authoritative(context.command.source.device());
        return Ok(if moves { CopyCase::Moves } else { CopyCase::Stays });
    }
    let Some(import) = offer.import else {
        let joins = offer.is_of_device(context)
            && other.is_only_imported(copy)
            && !holds::awaits_move(context, copy)?
            && is_other_record(context, copy, &other, &escrow.machine)?;
        return Ok(if joins { CopyCase::JoinsMachines } else { CopyCase::Stays });
    };
    let has_old_name = other.former_ids.iter().any(|former| former.has_host_of(&escrow.machine));
    if has_old_name && is_repeated && !offer.notes.overrules {
        // After a lost rename, the old name may be that of a namesake.
        let is_in_doubt = !other.usage.renames.lost.is_empty();
        return Ok(if is_in_doubt { of_other_machine() } else { repeated(true, offer.notes) });
    }
    let may_be_renamed = copy.id == escrow.key_id
        && !other.is_named_by(import)
        && !other.is_only_salvaged(copy.id)
        && !may_mix_two(context.state, &copy.machine, &escrow.machine)?
        && (imports::is_new_machine(context, &escrow.machine)? || Leave::is_granted(context, &copy.machine, renaming_to(&escrow.machine))?)
        // One misfiled key must not join a computer in use with another that has keys.
        && (lookup::last_contact(context.state, &copy.machine)?.is_none()
            || first_keys_of(context.state, &escrow.machine, 1)?.is_empty());
    Ok(match offer.notes.rename {
        Renaming::Later if may_be_renamed => CopyCase::Deferred,
        Renaming::Now if may_be_renamed => CopyCase::RenamesMachine,
        // A copy would add nothing, and a nightly export would fail for as long as its source has the key.
        _ if is_repeated
            && copy.id == escrow.key_id
            && !offer.notes.overrules
            && !legacy::KEYS_ELSEWHERE_CONFLICT.holds(context.state)? =>
        {
            CopyCase::Elsewhere
        }
        _ if !may_overrule(context, offer, copy)? => CopyCase::Stays,
        _ if copy.id == escrow.key_id => CopyCase::Moves,
        _ => CopyCase::Overruled(import),
    })
}

/// Whether an officer has decided the place of `key`, here or in a lost history.
fn is_filed_by_officer<S: State>(context: &ApplyContext<'_, S>, key: KeyId) -> Result<bool, StateError> {
    Ok(KeySources::read(context.state, key)?.is_vouched()
        || Subject::LostFiling(key).decided_at(context.state)?.is_some())
}

/// A rename, as a request lists it.
pub(super) fn renaming_to(machine: &MachineId) -> String {
    format!("it is renamed to {machine}")
}

/// Whether `other` is the record that an import made of `machine`: no device has called under it, it has the same
/// host name, and the caller has shown its secret `copy`, which no person has seen.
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

/// Decides about the keys of the offer's machine that have its secret, and about the holder of its id.
pub(super) fn classify_own<S: State>(
    context: &ApplyContext<'_, S>,
    offer: &Offer<'_>,
) -> Result<OwnCase, ApplyError> {
    let escrow = offer.escrow;
    let (own, holder) = (own_copies(context, escrow)?, lookup::key(context.state, escrow.key_id)?);
    let same = match &holder {
        Some(holder) if escrow.key_id_given => is_same(holder, escrow).then(|| holder.clone()),
        _ => under_other_id(context, offer, own.clone())?,
    };
    match (same, holder) {
        (Some(key), _) => Ok(OwnCase::TakesOver(plan_take_over(context, offer, key)?)),
        (None, Some(holder)) if !is_same(&holder, escrow) => contest(context, offer, holder, &own),
        (None, _) => Ok(OwnCase::Stays),
    }
}

/// The keys of the offer's machine that have its secret, the oldest first.
pub(super) fn own_copies<S: State>(
    context: &ApplyContext<'_, S>,
    escrow: &Escrow,
) -> Result<Vec<KeyRecord>, StateError> {
    let listed = copies::unarchived_on(context, &escrow.machine, escrow.fingerprint)?;
    let keys = listed.iter().map(|row| context.state.required(&row.key_id.row_key()));
    let mut copies: Vec<KeyRecord> = keys.collect::<Result<_, _>>()?;
    copies.retain(|key| key.kind == escrow.kind);
    copies.order_by_key(|key| {
        (key.state.is_disputed_or_withdrawn(), key.state == KeyState::Retired, key.position)
    });
    Ok(copies)
}

/// The one of `own` that the offer means under another id. Between an import and a device, the name of the volume does
/// not matter. Between two imports or two devices it does: one passphrase may open two volumes.
fn under_other_id<S: State>(
    context: &ApplyContext<'_, S>,
    offer: &Offer<'_>,
    mut own: Vec<KeyRecord>,
) -> Result<Option<KeyRecord>, StateError> {
    let (escrow, access) = (offer.escrow, access_of(context, &offer.escrow.machine)?);
    // A key with an id of its own is another key, and one that is out of use stays so.
    own.retain(|key| !escrow.key_id_given || (key.id.is_derived() && !key.state.is_disputed_or_withdrawn()));
    let is_of_other_sort = |key: &KeyRecord| match access.is_only_imported(key) {
        true => offer.is_of_device(context),
        false => offer.import.is_some(),
    };
    let found = (own.iter().position(|key| key.volume.is_same(&escrow.volume)))
        .or_else(|| own.iter().position(|key| key.volume.is_of_directory() || is_of_other_sort(key)));
    Ok(found.map(|place| own.swap_remove(place)))
}

/// What the offer changes about `key`, which has its secret.
pub(super) fn plan_take_over<S: State>(
    context: &ApplyContext<'_, S>,
    offer: &Offer<'_>,
    key: KeyRecord,
) -> Result<TakeOver, StateError> {
    let (escrow, access) = (offer.escrow, access_of(context, &key.machine)?);
    let sources = KeySources::read(context.state, key.id)?;
    let names_volume = match offer.is_of_device(context) {
        true => access.is_only_imported(&key),
        false => is_wanted(offer, &sources) && access.rests_on_imports(&key),
    };
    // In this case the escrow completes the key afterwards, with its own sealing.
    let completes = key.id == escrow.key_id
        && escrow.key_id_given
        && key.volume.is_of_directory()
        && !escrow.volume.is_of_directory()
        && key.sealed_package.is_none();
    let revival = match offer.is_of_device(context) {
        _ if sources.stands_for.is_some() => Revival::No,
        true if access.is_authoritative(context.command.source.device()) => Revival::Yes,
        // It is acknowledged, so the key must not stay withdrawn. But it may be on another computer of this name.
        true if sources.is_undone() => Revival::IfAlone,
        false if is_wanted(offer, &sources) => Revival::Yes,
        _ => Revival::No,
    };
    let renames_volume = names_volume && !completes && escrow.volume.folded() != VolumeId::UNKNOWN;
    Ok(TakeOver { key, renames_volume, revival })
}

/// Decides between the offer and the `holder` of its id. `own` may have the offer from an earlier time.
fn contest<S: State>(
    context: &ApplyContext<'_, S>,
    offer: &Offer<'_>,
    holder: KeyRecord,
    own: &[KeyRecord],
) -> Result<OwnCase, ApplyError> {
    let (escrow, rival) = (offer.escrow, rival_among(context, offer.escrow, own)?);
    if let Some(reply) = sealed_with_old_key(context, escrow)? {
        return Ok(OwnCase::Stale(reply));
    }
    let access = access_of(context, &holder.machine)?;
    if offer.import.is_some()
        && holder.fingerprint == escrow.fingerprint
        && holder.state.is_disputed_or_withdrawn()
        && evades_salvage(context, offer, &holder)?
    {
        return Ok(OwnCase::Repeated(Repeat { key: holder, names_user: false, notes: RowNotes::default() }));
    }
    // An import repeats a row that was corrected. If an officer has thrown it out, it names no user either.
    for key in
        rival.iter().chain([&holder]).filter(|key| offer.import.is_some() && key.state == KeyState::Withdrawn)
    {
        let sources = KeySources::read(context.state, key.id)?;
        let was_here = is_filed_by_officer(context, key.id)?
            || access.former_ids.iter().any(|id| id.has_host_of(&escrow.machine));
        let is_repeated = key.fingerprint == escrow.fingerprint && (key.id != holder.id || was_here);
        if is_repeated && !is_wanted(offer, &sources) {
            let is_thrown_out = key.id == holder.id || sources.withdrawal == Some(Withdrawal::ByOfficer);
            let notes = if is_thrown_out { RowNotes::default() } else { offer.notes };
            return Ok(OwnCase::Repeated(Repeat { key: key.clone(), names_user: !is_thrown_out, notes }));
        }
    }
    let overrules = may_overrule(context, offer, &holder)?;
    let gives_way = match holder.state {
        // A device must not take the id of another machine's key, which may yet be right.
        KeyState::Disputed => {
            holder.machine == escrow.machine
                || (is_elsewhere(&holder, escrow)
                    && !is_visiting(context, offer, &holder)
                    && KeySources::read(context.state, holder.id)?.is_undone())
                || (offer.import.is_some() && !was_overruled_elsewhere(context.state, holder.id)?)
        }
        state => state == KeyState::Withdrawn,
    };
    let is_own_import =
        offer.is_of_device(context) && holder.machine == escrow.machine && access.is_only_imported(&holder);
    let wins = (gives_way && !offer.notes.is_invalid)
        || overrules
        || (is_own_import
            && access.outranks_imports(
                context.command.source.device(),
                &recent_keys_of(context.state, &holder.machine)?,
            ));
    Ok(match () {
        () if wins => OwnCase::Wins { holder, rival, overrules },
        () if is_own_import => OwnCase::Waits { holder: holder.id, rival },
        () => OwnCase::Stays,
    })
}

/// Whether a new copy of `holder` would shed what a salvage knows of it: a lost move, or a lost correction of its secret.
fn evades_salvage<S: State>(
    context: &ApplyContext<'_, S>,
    offer: &Offer<'_>,
    holder: &KeyRecord,
) -> Result<bool, StateError> {
    let (rows, id) = (&*context.state, holder.id);
    Ok((was_overruled_elsewhere(rows, id)? && !offer.notes.overrules)
        || (holds::awaits_move(context, holder)? && !holds::is_home(rows, id, &offer.escrow.machine)?))
}

/// Whether a lost history has overruled `key`, and nobody has put it into use since.
fn was_overruled_elsewhere<R: Rows>(rows: &R, key: KeyId) -> Result<bool, StateError> {
    Ok(Subject::LostOverruling(key).decided_at(rows)? > Subject::Key(key).decided_at(rows)?)
}

/// The one of `own` that an earlier dispute about the escrow's id has stored.
pub(super) fn rival_among<S: State>(
    context: &ApplyContext<'_, S>,
    escrow: &Escrow,
    own: &[KeyRecord],
) -> Result<Option<KeyRecord>, StateError> {
    for key in own.iter().filter(|key| has_package(key, escrow)) {
        if KeySources::read(context.state, key.id)?.stands_for == Some(escrow.key_id) {
            return Ok(Some(key.clone()));
        }
    }
    Ok(None)
}

/// Whether a device offers the key of another machine's data disk, which is plugged into it. Nothing is lost without a
/// copy, and the users of this machine would get one.
pub(super) fn is_visiting<S: State>(
    context: &ApplyContext<'_, S>,
    offer: &Offer<'_>,
    holder: &KeyRecord,
) -> bool {
    let escrow = offer.escrow;
    let is_back_home = holder.volume.is_removable() && !escrow.volume.is_removable();
    is_elsewhere(holder, escrow)
        && offer.is_of_device(context)
        && escrow.volume.data_guid().is_some()
        && !is_back_home
}

pub(super) fn is_elsewhere(holder: &KeyRecord, escrow: &Escrow) -> bool {
    holder.fingerprint == escrow.fingerprint && holder.machine != escrow.machine
}

/// With the control on: the keys in use that the offer would move or withdraw.
pub(super) fn overruled_by<S: State>(
    context: &ApplyContext<'_, S>,
    offer: &Offer<'_>,
) -> Result<Vec<KeyRecord>, StateError> {
    if !offer.notes.overrules || !control::is_on(context.state)? {
        return Ok(Vec::new());
    }
    let (escrow, mut overruled) = (offer.escrow, Vec::<KeyRecord>::new());
    let secret = SecretRecord::read(context.state, escrow.fingerprint)?;
    let holder = lookup::key(context.state, escrow.key_id)?.filter(|key| !is_same(key, escrow));
    // No user gets the key of a removable drive.
    let mut own = if escrow.volume.is_removable() { own_copies(context, escrow)? } else { Vec::new() };
    own.retain(|key| !key.volume.is_removable());
    for key in copies_elsewhere(context, escrow, &secret, None)?.into_iter().chain(holder).chain(own) {
        let is_in_use = !key.state.is_disputed_or_withdrawn() && !key.machine.is_stand_in();
        if is_in_use && !overruled.contains(&key) && may_overrule(context, offer, &key)? {
            overruled.push(key);
        }
    }
    Ok(overruled)
}

/// Whether the offer is an import that overrules `key`.
pub(super) fn may_overrule<S: State>(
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
