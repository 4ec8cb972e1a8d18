//! Classifies an escrow by comparing it with the stored keys. Nothing here writes.

use strongroom_values::ids::{Invalid, KeyId, VolumeId};
use strongroom_values::key_state::KeyState;
use strongroom_values::sealed::package_bytes;

use super::{Escrow, Offer};
use crate::computers;
use crate::computers::lookup::is_known;
use crate::computers::names::{NamedMachine, resolve};
use crate::context::{ApplyError, Context};
use crate::filing::copies;
use crate::keys::sources::{KeySources, SecretRecord};
use crate::keys::{KeyRecord, KeyringRecord};
use crate::state::rows::ONLY_ROW;
use crate::state::{RowsExt as _, StateError};

/// How an escrow relates to the stored keys.
pub(super) enum Case {
    /// No key has the escrow's id, and the computer does not have the secret for this volume.
    New {
        /// The computer's keys that have the same secret.
        copies: Vec<KeyRecord>,
    },
    /// The key is already stored, and the reply is made from the stored key.
    Repeated(KeyRecord),
    /// The key is already stored, and the escrow adds its key package or a better name for its volume.
    Completes(KeyRecord),
    /// The computer is stored under another name, or the escrow adds its domain.
    Readdressed { holder: Option<KeyRecord> },
    /// Other keys have the same secret or id. [`disputes`](super::disputes) decides about those keys first.
    Overlaps { secret: SecretRecord, holder: Option<KeyRecord> },
    /// A different key has the escrow's id, and keeps that id.
    Contradicts(KeyRecord),
    /// An import brings a secret that was purged.
    Purged,
}

/// Classifies `offer`. The *holder* is the stored key that has the offered id.
pub(super) fn classify(context: &Context<'_>, offer: &Offer<'_>) -> Result<Case, StateError> {
    let escrow = offer.escrow;
    let (holder, secret) = (
        computers::key(context.state, escrow.key_id)?,
        SecretRecord::read(context.state, escrow.fingerprint)?,
    );
    if offer.import.is_some()
        && (secret.is_purged() || (holder.is_none() && is_purged_copy(context, escrow.key_id, &secret)?))
    {
        return Ok(Case::Purged);
    }
    let has_no_overlap = match &holder {
        None => secret.keys.is_empty(),
        Some(key) => {
            is_same(key, escrow)
                && key.volume == escrow.volume
                && !key.state.is_disputed_or_withdrawn()
                && !offer.notes.overrules
        }
    };
    if has_no_overlap {
        without_disputes(context, offer, holder)
    } else {
        Ok(Case::Overlaps { secret, holder })
    }
}

/// Classifies an offer that has no disputes, or whose disputes have been resolved.
pub(super) fn without_disputes(
    context: &Context<'_>,
    offer: &Offer<'_>,
    holder: Option<KeyRecord>,
) -> Result<Case, StateError> {
    let escrow = offer.escrow;
    if let Some(case) =
        holder.as_ref().filter(|key| !is_replaced(key, escrow)).and_then(|key| classify_by_id(key, escrow))
    {
        return Ok(case);
    }
    if !is_known(context.state, &escrow.machine)? || !offer.domain.is_empty() {
        let named = resolve(context.state, &escrow.machine, offer.domain)?;
        if matches!(named, NamedMachine::OfNewDomain(_)) || named.id() != escrow.machine {
            return Ok(Case::Readdressed { holder });
        }
    }
    classify_on_machine(context, escrow, holder)
}

/// Classifies an escrow that is sealed for the name under which its computer is stored.
pub(super) fn classify_on_machine(
    context: &Context<'_>,
    escrow: &Escrow,
    holder: Option<KeyRecord>,
) -> Result<Case, StateError> {
    let copies = copies::unarchived_on(context, &escrow.machine, escrow.fingerprint)?;
    if !escrow.key_id_given
        && let Some(same) = find_same_key(&copies, escrow)
    {
        return Ok(Case::Repeated(same));
    }
    let Some(holder) = holder else { return Ok(Case::New { copies }) };
    if let Some(case) = classify_by_id(&holder, escrow).filter(|_| is_replaced(&holder, escrow)) {
        return Ok(case);
    }
    Ok(if is_moved(context, &holder, escrow)? { Case::Repeated(holder) } else { Case::Contradicts(holder) })
}

/// Classifies an escrow of the same key as `holder`. `None` if the escrow conflicts with `holder`, or if its key
/// package would be lost because it is sealed for another name of the volume.
pub(super) fn classify_by_id(holder: &KeyRecord, escrow: &Escrow) -> Option<Case> {
    let has_better_volume_name = escrow.volume.is_more_exact_than(&holder.volume);
    let brings_package = holder.sealed_package.is_none() && escrow.sealed_package.is_some();
    let loses_package = holder.sealed_package.is_some() && escrow.sealed_package.is_none();
    if !differences(holder, escrow).is_empty()
        || (brings_package && !has_better_volume_name && holder.volume != escrow.volume)
    {
        return None;
    }
    let adds_something = brings_package || (has_better_volume_name && !loses_package);
    Some(if adds_something { Case::Completes(holder.clone()) } else { Case::Repeated(holder.clone()) })
}

/// Finds the computer's key that the escrow repeats under another id. If several keys match, the oldest is chosen, so
/// that a retry gets the same reply whatever was stored meanwhile. Retired keys, such as one whose derived id was
/// replaced, come last.
fn find_same_key(copies: &[KeyRecord], escrow: &Escrow) -> Option<KeyRecord> {
    let is_of_volume = |volume: &VolumeId| volume.is_same(&escrow.volume) || volume.is_of_directory();
    let is_same =
        |key: &&KeyRecord| has_package(key, escrow) && key.kind == escrow.kind && is_of_volume(&key.volume);
    copies.iter().filter(is_same).min_by_key(|key| (key.state == KeyState::Retired, key.position)).cloned()
}

/// Fails if the escrow is sealed under an old data key. That answer is not remembered, because
/// the node seals the key again and repeats the same request.
pub(super) fn check_data_key(context: &Context<'_>, escrow: &Escrow) -> Result<(), ApplyError> {
    let current = match context.state.shared::<KeyringRecord>(ONLY_ROW)? {
        Some(keyring) => keyring.current_key_version,
        None => return Err(StateError("an initialised cluster has no keyring".into()).into()),
    };
    let versions = [Some(&escrow.sealed), escrow.sealed_package.as_ref()]
        .map(|sealed| sealed.map(|sealed| sealed.key_version));
    let mut versions = versions.into_iter().flatten();
    if versions.clone().all(|version| version == current) {
        return Ok(());
    }
    if versions.any(|version| version > current) {
        // This data key does not exist, so nobody could open the secret.
        return Err(Invalid::new(
            "sealed",
            "The node used an encryption key that the cluster does not have yet, so the recovery key was \
             not stored. Try again.",
        )
        .into());
    }
    Err(ApplyError::OldDataKey { current })
}

/// Whether the derived id of `escrow` belongs to a retired key. The same secret may have come with its real id since,
/// which replaces the derived one.
pub(super) fn is_replaced(stored: &KeyRecord, escrow: &Escrow) -> bool {
    !escrow.key_id_given && stored.state == KeyState::Retired
}

/// Whether `stored` is the escrowed key, and has already moved to another record of the computer. A merge of two
/// records moves their keys in several steps.
pub(super) fn is_moved(
    context: &Context<'_>,
    stored: &KeyRecord,
    escrow: &Escrow,
) -> Result<bool, StateError> {
    if stored.machine == escrow.machine {
        return Ok(false);
    }
    let moved = Escrow { machine: stored.machine.clone(), ..escrow.clone() };
    Ok(differences(stored, &moved).is_empty()
        && computers::names::duplicate_of(context.state, &escrow.machine)?.as_ref() == Some(&stored.machine))
}

/// Whether `secret` was purged from the unused id `id`, as opposed to having lost that id in a dispute.
fn is_purged_copy(context: &Context<'_>, id: KeyId, secret: &SecretRecord) -> Result<bool, StateError> {
    Ok(secret.former_ids.contains(&id)
        && !KeySources::read(context.state, id)?.rivals.iter().any(|rival| secret.keys.contains(rival)))
}

pub(super) fn is_same(key: &KeyRecord, escrow: &Escrow) -> bool {
    (&key.machine, key.kind, key.fingerprint) == (&escrow.machine, escrow.kind, escrow.fingerprint)
}

/// The fields in which an escrow conflicts with a stored key. The volume is not compared, because the same secret under
/// the same id is the same key. A key package may be added later.
pub(super) fn differences(stored: &KeyRecord, escrow: &Escrow) -> Vec<&'static str> {
    let fields = [
        ("machine", stored.machine == escrow.machine),
        ("kind", stored.kind == escrow.kind),
        ("secret", stored.fingerprint == escrow.fingerprint),
        ("package", stored.sealed_package.is_none() || has_package(stored, escrow)),
    ];
    fields.into_iter().filter(|(_, is_equal)| !is_equal).map(|(field, _)| field).collect()
}

/// Whether `key` has the key package of `escrow`, or `escrow` has none.
pub(super) fn has_package(key: &KeyRecord, escrow: &Escrow) -> bool {
    covers(package_bytes(&key.sealed_package), package_bytes(&escrow.sealed_package))
}

/// Whether an escrow can be acknowledged without storing its key package, given the lengths of the `stored` and the
/// `offered` package. Only lengths can be compared: a package has no fingerprint, and each sealing gives different
/// bytes. Without this check, a package that is sent after its password would be acknowledged and dropped.
pub(crate) fn covers(stored: Option<usize>, offered: Option<usize>) -> bool {
    offered.is_none() || stored == offered
}
