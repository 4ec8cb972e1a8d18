//! Decides between an escrow and the stored keys that have the same secret or id. Nothing here writes. The key that
//! loses is stored under a separate id.
//!
//! The *holder* is the stored key that has the offered id. A *rival* is a key that was sent with that id, but is stored
//! under another.
//!
//! | the stored key | offered by | result |
//! |---|---|---|
//! | has the same secret, and only imports have named its volume | a device | the key gets the device's name for the volume |
//! | has the same secret under another record of this computer | a device, or a directory | the records are merged |
//! | has another secret, and was only imported | a device of its computer | the key is disputed, and the offer takes its id |
//! | the same | such a device that has proved no key | the offer is disputed, and acknowledged |
//! | is supported only by earlier imports | an import that overrules | the key is moved, or withdrawn |
//! | has the same id and secret under another computer | any other import | the row is acknowledged, and the key is held against a purge |
//! | is withdrawn | anybody | the offer takes its id |
//! | has another secret, and is disputed | an import or a device, for its computer | the offer takes its id, and the key stays disputed unless an import overrules it |
//! | has the same secret under another computer | a device, for a data volume | the disk is only plugged in there: the offer is refused |
//! | any other | anybody else | the offer is disputed, and refused |

use strongroom_values::deposit::{Renaming, RowNotes};
use strongroom_values::ids::{KeyId, MachineId, RequestId, VolumeId};
use strongroom_values::key_state::KeyState;
use strongroom_values::order::Order as _;

use super::classify::{check_data_key, has_package, is_same};
use super::{Escrow, Offer, claims};
use crate::approvals;
use crate::audit::decisions::Subject;
use crate::computers::keys::{in_use, shared};
use crate::computers::{self, Access, access_of, first_keys_of, recent_keys_of};
use crate::context::{ApplyError, Context};
use crate::filing::{copies, misfiled};
use crate::import_log::limit::ChangePermit;
use crate::keys::KeyRecord;
use crate::keys::sources::{KeySources, SecretRecord, Withdrawal};
use crate::state::{Rows, StateError};

/// What happens to a copy of the offered secret that is stored under another computer.
#[expect(clippy::large_enum_variant, reason = "it is executed at once, and never stored")]
pub(super) enum CopyCase {
    /// The copy stays where it is.
    Stays,
    /// An import repeats this key, and the reply is made from the copy.
    Repeated(Repeat),
    /// The copy stays, and the reply is made from it. The row supports neither the key's place nor a user.
    Elsewhere,
    /// The copy moves to the offer's computer.
    Moves,
    /// The copy is under another record of the same computer, so the two records are merged.
    JoinsMachines,
    /// The copy's computer was renamed to the name in the offer.
    RenamesMachine,
    /// The computer may have been renamed. The importer sends the row again at the end of its file.
    Deferred,
    /// This import withdraws the copy.
    Overruled(RequestId),
}

/// What happens to the keys of the offer's own computer, and to the holder of the offered id.
#[expect(clippy::large_enum_variant, reason = "it is executed at once, and never stored")]
pub(super) enum OwnCase {
    /// No stored key changes.
    Stays,
    /// An import repeats a row that has since been corrected.
    Repeated(Repeat),
    /// The offer is the same key as a stored one, and may update it.
    TakesOver(TakeOver),
    /// A device that has proved no key conflicts with an imported key. The offer is stored as disputed, and
    /// acknowledged.
    StoredAsDisputed { holder: KeyId, rival: Option<KeyRecord> },
    /// The offer takes the id from `holder`. `rival` is the offered secret, if an earlier dispute has already stored
    /// it.
    Wins { holder: KeyRecord, rival: Option<KeyRecord>, overrules: bool },
}

/// The stored key that an imported row repeats, and the parts of that row that still apply.
pub(super) struct Repeat {
    pub key: KeyRecord,
    pub assigns_user: bool,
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
    /// Only if the computer has no other key in use. Otherwise the key becomes disputed.
    IfAlone,
}

/// The keys with the offered `secret` that are in use under other computers.
pub(super) fn copies_elsewhere(
    context: &Context<'_>,
    escrow: &Escrow,
    secret: &SecretRecord,
    holder: Option<KeyRecord>,
) -> Result<Vec<KeyRecord>, StateError> {
    let mut copies = shared::newest(context, secret)?;
    copies
        .extend(holder.filter(|key| key.fingerprint == escrow.fingerprint && !secret.keys.contains(&key.id)));
    copies.retain(|copy| {
        copy.kind == escrow.kind && copy.machine != escrow.machine && !copy.state.is_disputed_or_withdrawn()
    });
    Ok(copies)
}

/// Decides about a `copy` of the offered secret that is stored under another computer.
pub(super) fn classify_copy(
    context: &Context<'_>,
    offer: &Offer<'_>,
    copy: &KeyRecord,
) -> Result<CopyCase, StateError> {
    let (escrow, other) = (offer.escrow, access_of(context, &copy.machine)?);
    let is_same_id = copy.id == escrow.key_id || !escrow.key_id_given || copy.id.is_derived();
    let is_repeated = offer.import.is_some() && is_same_id && has_package(copy, escrow);
    let repeated =
        |assigns_user, notes| CopyCase::Repeated(Repeat { key: copy.clone(), assigns_user, notes });
    if escrow.machine.is_stand_in() {
        return Ok(if is_repeated { repeated(false, offer.notes) } else { CopyCase::Stays });
    }
    let repeated_without_user =
        || repeated(false, RowNotes { is_disclosed: offer.notes.is_disclosed, ..RowNotes::default() });
    // An officer has corrected the key's place, but the source still has the mistake. So the row is about another
    // computer.
    if is_repeated
        && copy.id == escrow.key_id
        && !copy.machine.is_stand_in()
        && is_filed_by_officer(context, copy.id)?
    {
        return Ok(repeated_without_user());
    }
    // The key was imported without a computer, and the offer now names one.
    if copy.machine.is_stand_in() && is_same_id {
        let moves = offer.import.is_some()
            || access_of(context, &escrow.machine)?.is_authoritative(context.source.device());
        return Ok(if moves { CopyCase::Moves } else { CopyCase::Stays });
    }
    let Some(import) = offer.import else {
        let joins = offer.is_of_device(context)
            && other.is_only_imported(copy)
            && !in_use::awaits_move(context, copy)?
            && is_other_record(context, copy, &other, &escrow.machine)?;
        return Ok(if joins { CopyCase::JoinsMachines } else { CopyCase::Stays });
    };
    let has_old_name = other.former_ids.iter().any(|former| former.has_host_of(&escrow.machine));
    if has_old_name && is_repeated && !offer.notes.overrules {
        return Ok(repeated(true, offer.notes));
    }
    let may_be_renamed = copy.id == escrow.key_id
        && !other.imports.0.contains(&import)
        && !other.is_withheld_without_sender(copy.id)
        && (claims::is_new_machine(context, &escrow.machine)? || ChangePermit::is_granted(context, &copy.machine, describe_rename(&escrow.machine))?)
        // One misfiled key must not merge a computer that is in use with another that has keys.
        && (computers::last_contact(context.state, &copy.machine)?.is_none()
            || first_keys_of(context.state, &escrow.machine, 1)?.is_empty());
    Ok(match offer.notes.rename {
        Renaming::Later if may_be_renamed => CopyCase::Deferred,
        Renaming::Now if may_be_renamed => CopyCase::RenamesMachine,
        // A second copy would add nothing, and a refusal would fail a nightly import for as long as its source has the
        // key.
        _ if is_repeated && copy.id == escrow.key_id && !offer.notes.overrules => CopyCase::Elsewhere,
        _ if !may_overrule(context, offer, copy)? => CopyCase::Stays,
        _ if copy.id == escrow.key_id => CopyCase::Moves,
        _ => CopyCase::Overruled(import),
    })
}

/// Whether an officer has decided the place of `key`, even in changes that a restore has lost.
fn is_filed_by_officer(context: &Context<'_>, key: KeyId) -> Result<bool, StateError> {
    Ok(KeySources::read(context.state, key)?.is_vouched()
        || Subject::LostFiling(key).decided_at(context.state)?.is_some())
}

/// The description of a rename in a request for approval.
pub(super) fn describe_rename(machine: &MachineId) -> String {
    format!("it is renamed to {machine}")
}

/// Whether `other` is a record that an import created for the same computer as `machine`. That requires that no device
/// has checked in under `other`, that the host name is the same, and that the caller has sent the secret of `copy`,
/// which was never revealed.
fn is_other_record(
    context: &Context<'_>,
    copy: &KeyRecord,
    other: &Access,
    machine: &MachineId,
) -> Result<bool, StateError> {
    let access = access_of(context, machine)?;
    let device = context.source.device();
    // An unverified device must not give the other record's keys to the users of a computer that is in use.
    let is_caller_credible =
        access.is_authoritative(device) || computers::last_contact(context.state, machine)?.is_none();
    let has_same_host_name =
        other.names.iter().any(|name| MachineId::called(name).is_ok_and(|name| name.has_host_of(machine)));
    let serials_differ = access.serial.is_some() && other.serial.is_some() && access.serial != other.serial;
    let is_proof = copy.state == KeyState::Active
        && SecretRecord::read(context.state, copy.fingerprint)?.seen_at.is_none();
    Ok(has_same_host_name
        && is_caller_credible
        && is_proof
        && !serials_differ
        && computers::last_contact(context.state, &other.machine)?.is_none())
}

/// Decides about the keys of the offer's computer that have the offered secret, and about the holder of the offered id.
pub(super) fn classify_own(context: &Context<'_>, offer: &Offer<'_>) -> Result<OwnCase, ApplyError> {
    let escrow = offer.escrow;
    let (local_copies, holder) =
        (copies_on_machine(context, escrow)?, computers::key(context.state, escrow.key_id)?);
    let same_key = match &holder {
        Some(holder) if escrow.key_id_given => is_same(holder, escrow).then(|| holder.clone()),
        _ => find_under_other_id(context, offer, local_copies.clone())?,
    };
    match (same_key, holder) {
        (Some(key), _) => Ok(OwnCase::TakesOver(plan_take_over(context, offer, key)?)),
        (None, Some(holder)) if !is_same(&holder, escrow) => {
            decide_contested_id(context, offer, holder, &local_copies)
        }
        (None, _) => Ok(OwnCase::Stays),
    }
}

/// The unarchived keys of the offer's computer that have the offered secret. Keys in use come first, then retired keys,
/// then disputed and withdrawn ones; each group has the oldest first.
pub(super) fn copies_on_machine(
    context: &Context<'_>,
    escrow: &Escrow,
) -> Result<Vec<KeyRecord>, StateError> {
    let mut copies = copies::unarchived_on(context, &escrow.machine, escrow.fingerprint)?;
    copies.retain(|key| key.kind == escrow.kind);
    copies.order_by_key(|key| {
        (key.state.is_disputed_or_withdrawn(), key.state == KeyState::Retired, key.position)
    });
    Ok(copies)
}

/// Finds the key among `local_copies` that is the offered key under another id. An import and a device may name one
/// volume differently, so between them the name is ignored. Between two imports or two devices the name must match,
/// because one passphrase may open two volumes.
fn find_under_other_id(
    context: &Context<'_>,
    offer: &Offer<'_>,
    mut local_copies: Vec<KeyRecord>,
) -> Result<Option<KeyRecord>, StateError> {
    let (escrow, access) = (offer.escrow, access_of(context, &offer.escrow.machine)?);
    // An offer with a real id matches only derived ids, and does not bring back a disputed or withdrawn key.
    local_copies
        .retain(|key| !escrow.key_id_given || (key.id.is_derived() && !key.state.is_disputed_or_withdrawn()));
    let is_from_other_kind_of_source = |key: &KeyRecord| match access.is_only_imported(key) {
        true => offer.is_of_device(context),
        false => offer.import.is_some(),
    };
    let found = (local_copies.iter().position(|key| key.volume.is_same(&escrow.volume))).or_else(|| {
        local_copies.iter().position(|key| key.volume.is_of_directory() || is_from_other_kind_of_source(key))
    });
    Ok(found.map(|index| local_copies.swap_remove(index)))
}

/// Plans what the offer changes about `key`, which has the same secret.
pub(super) fn plan_take_over(
    context: &Context<'_>,
    offer: &Offer<'_>,
    key: KeyRecord,
) -> Result<TakeOver, StateError> {
    let (escrow, access) = (offer.escrow, access_of(context, &key.machine)?);
    let sources = KeySources::read(context.state, key.id)?;
    let names_volume = match offer.is_of_device(context) {
        true => access.is_only_imported(&key),
        false => is_revived_by_import(offer, &sources) && access.rests_on_imports(&key),
    };
    // `Case::Completes` then renames the volume afterwards, using the ciphertext of the escrow.
    let completes = key.id == escrow.key_id
        && escrow.key_id_given
        && escrow.volume.is_more_exact_than(&key.volume)
        && key.sealed_package.is_none();
    let revival = match offer.is_of_device(context) {
        _ if sources.stands_for.is_some() => Revival::No,
        true if access.is_authoritative(context.source.device()) => Revival::Yes,
        // The escrow is acknowledged, so the key must not stay withdrawn. But the unverified device may be another
        // computer with the same name.
        true if sources.is_undone() => Revival::IfAlone,
        false if is_revived_by_import(offer, &sources) => Revival::Yes,
        _ => Revival::No,
    };
    let renames_volume = names_volume && !completes && escrow.volume.folded() != VolumeId::UNKNOWN;
    Ok(TakeOver { key, renames_volume, revival })
}

/// Decides between the offer and the `holder` of its id. `local_copies` may include the offered secret, stored by an
/// earlier dispute.
fn decide_contested_id(
    context: &Context<'_>,
    offer: &Offer<'_>,
    holder: KeyRecord,
    local_copies: &[KeyRecord],
) -> Result<OwnCase, ApplyError> {
    let (escrow, rival) = (offer.escrow, rival_among(context, offer.escrow, local_copies)?);
    check_data_key(context, escrow)?;
    let access = access_of(context, &holder.machine)?;
    if offer.import.is_some()
        && holder.fingerprint == escrow.fingerprint
        && holder.state.is_disputed_or_withdrawn()
        && would_bypass_salvage(context, offer, &holder)?
    {
        return Ok(OwnCase::Repeated(Repeat {
            key: holder,
            assigns_user: false,
            notes: RowNotes::default(),
        }));
    }
    // An import repeats a row that was corrected. If an officer has withdrawn the key, the row assigns no user either.
    for key in
        rival.iter().chain([&holder]).filter(|key| offer.import.is_some() && key.state == KeyState::Withdrawn)
    {
        let sources = KeySources::read(context.state, key.id)?;
        let was_here = is_filed_by_officer(context, key.id)?
            || access.former_ids.iter().any(|id| id.has_host_of(&escrow.machine));
        let is_repeated = key.fingerprint == escrow.fingerprint && (key.id != holder.id || was_here);
        if is_repeated && !is_revived_by_import(offer, &sources) {
            let is_discarded = key.id == holder.id || sources.withdrawal == Some(Withdrawal::ByOfficer);
            let notes = if is_discarded { RowNotes::default() } else { offer.notes };
            return Ok(OwnCase::Repeated(Repeat { key: key.clone(), assigns_user: !is_discarded, notes }));
        }
    }
    let overrules = may_overrule(context, offer, &holder)?;
    let holder_gives_way = match holder.state {
        // A device must not take the id of another computer's key, which may still turn out to be right.
        KeyState::Disputed => {
            holder.machine == escrow.machine
                || (is_elsewhere(&holder, escrow)
                    && !is_visiting_disk(context, offer, &holder)
                    && KeySources::read(context.state, holder.id)?.is_undone())
                || (offer.import.is_some() && !was_overruled_in_lost_changes(context.state, holder.id)?)
        }
        state => state == KeyState::Withdrawn,
    };
    let is_import_of_same_machine =
        offer.is_of_device(context) && holder.machine == escrow.machine && access.is_only_imported(&holder);
    let wins = (holder_gives_way && !offer.notes.is_invalid)
        || overrules
        || (is_import_of_same_machine
            && access
                .outranks_imports(context.source.device(), &recent_keys_of(context.state, &holder.machine)?));
    Ok(match () {
        () if wins => OwnCase::Wins { holder, rival, overrules },
        () if is_import_of_same_machine => OwnCase::StoredAsDisputed { holder: holder.id, rival },
        () => OwnCase::Stays,
    })
}

/// Whether a new copy of `holder` would bypass what a salvage has recorded about it: that a restore has lost a move of
/// the key, or a correction of its secret.
fn would_bypass_salvage(
    context: &Context<'_>,
    offer: &Offer<'_>,
    holder: &KeyRecord,
) -> Result<bool, StateError> {
    let (rows, id) = (&*context.state, holder.id);
    Ok((was_overruled_in_lost_changes(rows, id)? && !offer.notes.overrules)
        || (in_use::awaits_move(context, holder)? && !misfiled::is_home(rows, id, &offer.escrow.machine)?))
}

/// Whether `key` was overruled in changes that a restore has lost, and nobody has put it back into use since.
fn was_overruled_in_lost_changes(rows: &dyn Rows, key: KeyId) -> Result<bool, StateError> {
    Ok(Subject::LostOverruling(key).decided_at(rows)? > Subject::Key(key).decided_at(rows)?)
}

/// Finds the key among `local_copies` that an earlier dispute about the escrow's id has stored.
pub(super) fn rival_among(
    context: &Context<'_>,
    escrow: &Escrow,
    local_copies: &[KeyRecord],
) -> Result<Option<KeyRecord>, StateError> {
    for key in local_copies.iter().filter(|key| has_package(key, escrow)) {
        if KeySources::read(context.state, key.id)?.stands_for == Some(escrow.key_id) {
            return Ok(Some(key.clone()));
        }
    }
    Ok(None)
}

/// Whether a device offers the key of another computer's data disk, which is plugged into it. No copy is stored then:
/// the key is already escrowed, and a copy would give it to the users of this computer.
pub(super) fn is_visiting_disk(context: &Context<'_>, offer: &Offer<'_>, holder: &KeyRecord) -> bool {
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

/// The keys in use that the offer would move or withdraw. Empty unless two-person control is on.
pub(super) fn overruled_by(context: &Context<'_>, offer: &Offer<'_>) -> Result<Vec<KeyRecord>, StateError> {
    if !offer.notes.overrules || !approvals::is_on(context.state)? {
        return Ok(Vec::new());
    }
    let (escrow, mut overruled) = (offer.escrow, Vec::<KeyRecord>::new());
    let secret = SecretRecord::read(context.state, escrow.fingerprint)?;
    let holder = computers::key(context.state, escrow.key_id)?.filter(|key| !is_same(key, escrow));
    // Marking a drive as removable also takes its key away from the users.
    let mut local_copies =
        if escrow.volume.is_removable() { copies_on_machine(context, escrow)? } else { Vec::new() };
    local_copies.retain(|key| !key.volume.is_removable());
    for key in copies_elsewhere(context, escrow, &secret, None)?.into_iter().chain(holder).chain(local_copies)
    {
        let is_in_use = !key.state.is_disputed_or_withdrawn() && !key.machine.is_stand_in();
        if is_in_use && !overruled.contains(&key) && may_overrule(context, offer, &key)? {
            overruled.push(key);
        }
    }
    Ok(overruled)
}

/// Whether the offer is an import that overrules `key`.
pub(super) fn may_overrule(
    context: &Context<'_>,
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

/// Whether an import puts a key back into use. An import that only repeats a row does not undo a correction, and no
/// import overrules an officer.
fn is_revived_by_import(offer: &Offer<'_>, sources: &KeySources) -> bool {
    !offer.notes.is_invalid
        && match sources.withdrawal {
            Some(Withdrawal::ByOfficer) => false,
            Some(Withdrawal::Undone(_)) => true,
            Some(Withdrawal::Overruled(_)) | None => offer.notes.overrules,
        }
}
