//! Which case an escrow is. Nothing here writes.

use super::Offer;
use crate::access::names::{self, NamedMachine, resolve};
use crate::apply::keys::copies;
use crate::apply::{ApplyContext, ApplyError};
use crate::cluster::KeyringRecord;
use crate::command::{Escrow, Reply};
use crate::keys::sources::{KeySources, SecretRecord};
use crate::keys::{KeyRecord, KeyState, MachineKey};
use crate::machines::MachineRecord;
use crate::mutation::Mutation;
use crate::reports::lookup;
use crate::state::rows::ONLY_ROW;
use crate::state::{State, StateError};
use crate::values::ids::{Invalid, KeyId, VolumeId};
use crate::values::sealed::package_bytes;

/// What an escrow is to the stored keys.
pub(super) enum Case {
    /// No key has its id, and its machine does not have its secret for this volume.
    New {
        machine: Option<MachineRecord>,
        /// The keys of the machine that have its secret.
        copies: Vec<MachineKey>,
    },
    /// The key is stored, and answers.
    Repeated(KeyRecord),
    /// The key is stored, and the escrow adds its package or a better name of its volume.
    Completes(KeyRecord),
    /// Its machine is stored under another name, or gets a domain.
    Readdressed { machine: Option<MachineRecord>, holder: Option<KeyRecord> },
    /// Other keys have its secret or its id. [`disputes`](super::disputes) decides about those first.
    Overlaps { secret: SecretRecord, holder: Option<KeyRecord> },
    /// The key that has its id is another one, and keeps the id.
    Contradicts(KeyRecord),
    /// An import brings a secret that was purged.
    Purged,
}

/// The case of `offer`. The *holder* is the stored key that has its id.
pub(super) fn classify<S: State>(
    context: &ApplyContext<'_, S>,
    offer: &Offer<'_>,
) -> Result<Case, StateError> {
    let escrow = offer.escrow;
    let (holder, secret) =
        (lookup::key(context.state, escrow.key_id)?, SecretRecord::read(context.state, escrow.fingerprint)?);
    if offer.import.is_some()
        && (secret.is_purged() || (holder.is_none() && is_purged_copy(context, escrow.key_id, &secret)?))
    {
        return Ok(Case::Purged);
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
    if is_plain { without_disputes(context, offer, holder) } else { Ok(Case::Overlaps { secret, holder }) }
}

/// The case of an offer that has no disputes, or none left.
pub(super) fn without_disputes<S: State>(
    context: &ApplyContext<'_, S>,
    offer: &Offer<'_>,
    holder: Option<KeyRecord>,
) -> Result<Case, StateError> {
    let escrow = offer.escrow;
    if let Some(case) =
        holder.as_ref().filter(|key| !is_replaced(key, escrow)).and_then(|key| by_id(key, escrow))
    {
        return Ok(case);
    }
    let machine = lookup::machine(context.state, &escrow.machine)?;
    if machine.is_none() || !offer.domain.is_empty() {
        let named = resolve(context.state, &escrow.machine, offer.domain)?;
        if matches!(named, NamedMachine::OfNewDomain(_)) || named.id() != escrow.machine {
            return Ok(Case::Readdressed { machine, holder });
        }
    }
    on_machine(context, escrow, machine, holder)
}

/// The case of an escrow that is sealed for the right name of its `machine`.
pub(super) fn on_machine<S: State>(
    context: &ApplyContext<'_, S>,
    escrow: &Escrow,
    machine: Option<MachineRecord>,
    holder: Option<KeyRecord>,
) -> Result<Case, StateError> {
    // An unknown machine has no keys. That is the common case in a roll-out, and needs no look at an index.
    let copies = match machine {
        Some(_) => copies::unarchived_on(context, &escrow.machine, escrow.fingerprint)?,
        None => Vec::new(),
    };
    if !escrow.key_id_given
        && let Some(same) = same_key(context, &copies, escrow)?
    {
        return Ok(Case::Repeated(same));
    }
    let Some(holder) = holder else { return Ok(Case::New { machine, copies }) };
    if let Some(case) = by_id(&holder, escrow).filter(|_| is_replaced(&holder, escrow)) {
        return Ok(case);
    }
    let is_repeated = is_moved(context, &holder, escrow)? || Mutation::AcknowledgeConflict.is_active();
    Ok(if is_repeated { Case::Repeated(holder) } else { Case::Contradicts(holder) })
}

/// The case if `holder` is the offered key. `None` if the escrow contradicts it, or if the package would be lost, since
/// it is sealed for another name of the volume.
pub(super) fn by_id(holder: &KeyRecord, escrow: &Escrow) -> Option<Case> {
    let names_better = holder.volume.is_of_directory() && !escrow.volume.is_of_directory();
    let brings_package = holder.sealed_package.is_none() && escrow.sealed_package.is_some();
    let loses_package = holder.sealed_package.is_some() && escrow.sealed_package.is_none();
    if !differences(holder, escrow).is_empty()
        || (brings_package && !names_better && holder.volume != escrow.volume)
    {
        return None;
    }
    let adds = brings_package || (names_better && !loses_package);
    Some(if adds { Case::Completes(holder.clone()) } else { Case::Repeated(holder.clone()) })
}

/// The key of the machine that the escrow names again under another id. Of several keys with the same secret
/// it is the first, so that a repeated escrow gets the same answer whatever was stored meanwhile. A key whose
/// derived id was replaced comes last.
pub(super) fn same_key<S: State>(
    context: &ApplyContext<'_, S>,
    keys: &[MachineKey],
    escrow: &Escrow,
) -> Result<Option<KeyRecord>, StateError> {
    let is_of_volume = |volume: &VolumeId| volume.is_same(&escrow.volume) || volume.is_of_directory();
    let rank = |key: &KeyRecord| (key.state == KeyState::Retired, key.position);
    let mut first: Option<KeyRecord> = None;
    for row in keys.iter().filter(|row| row.fingerprint == escrow.fingerprint) {
        let key: KeyRecord = context.state.required(&row.key_id.row_key())?;
        let is_earlier = first.as_ref().is_none_or(|first| rank(&key) < rank(first));
        if is_earlier && has_package(&key, escrow) && key.kind == escrow.kind && is_of_volume(&key.volume) {
            first = Some(key);
        }
    }
    Ok(first)
}

/// The answer to an escrow that is sealed under an old data key. It is not remembered, since the same request
/// comes again.
pub(super) fn sealed_with_old_key<S: State>(
    context: &ApplyContext<'_, S>,
    escrow: &Escrow,
) -> Result<Option<Reply>, ApplyError> {
    let current = context.state.required::<KeyringRecord>(ONLY_ROW)?.current_key_version;
    let versions =
        [Some(&escrow.sealed), escrow.sealed_package.as_ref()].map(|sealed| sealed.map(|s| s.key_version));
    let mut versions = versions.into_iter().flatten();
    if versions.clone().all(|version| version == current) {
        return Ok(None);
    }
    if versions.any(|version| version > current) {
        // Nobody could open it.
        return Err(Invalid::new("sealed", format!("sealed with data key {current} at the most")).into());
    }
    Ok(Some(Reply::OldDataKey { current }))
}

/// Whether `escrow` derives the id of `stored`, which may have been replaced by the key's own id.
pub(super) fn is_replaced(stored: &KeyRecord, escrow: &Escrow) -> bool {
    !escrow.key_id_given && stored.state == KeyState::Retired
}

/// Whether the key has already moved to another machine: two machines are being joined, and their keys move
/// in several steps.
pub(super) fn is_moved<S: State>(
    context: &ApplyContext<'_, S>,
    stored: &KeyRecord,
    escrow: &Escrow,
) -> Result<bool, StateError> {
    if stored.machine == escrow.machine {
        return Ok(false);
    }
    let moved = Escrow { machine: stored.machine.clone(), ..escrow.clone() };
    Ok(differences(stored, &moved).is_empty()
        && names::duplicate_of(context.state, &escrow.machine)?.as_ref() == Some(&stored.machine))
}

/// Whether `secret` had the free id `id`, and has not merely lost it in a dispute.
fn is_purged_copy<S: State>(
    context: &ApplyContext<'_, S>,
    id: KeyId,
    secret: &SecretRecord,
) -> Result<bool, StateError> {
    Ok(secret.former_ids.contains(&id)
        && !KeySources::read(context.state, id)?.rivals.iter().any(|rival| secret.keys.contains(rival)))
}

pub(super) fn is_same(key: &KeyRecord, escrow: &Escrow) -> bool {
    (&key.machine, key.kind, key.fingerprint) == (&escrow.machine, escrow.kind, escrow.fingerprint)
}

/// The fields in which an escrow contradicts a stored key. The same secret under the same id is the same key whatever
/// its volume is called, and a package may come later.
pub(super) fn differences(stored: &KeyRecord, escrow: &Escrow) -> Vec<&'static str> {
    let fields = [
        ("machine", stored.machine == escrow.machine),
        ("kind", stored.kind == escrow.kind),
        ("secret", stored.fingerprint == escrow.fingerprint),
        ("package", stored.sealed_package.is_none() || has_package(stored, escrow)),
    ];
    fields.into_iter().filter(|(_, same)| !same).map(|(field, _)| field).collect()
}

/// Whether `key` has the package of `escrow`, if that has one.
pub(super) fn has_package(key: &KeyRecord, escrow: &Escrow) -> bool {
    covers(package_bytes(&key.sealed_package), package_bytes(&escrow.sealed_package))
}

/// Whether acknowledging `offered` on the strength of `stored` loses nothing. A package has no fingerprint.
/// Each sealing gives other bytes, but of the same length. Without this check, a package that comes after its
/// password would be acknowledged and dropped.
pub(crate) fn covers(stored: Option<usize>, offered: Option<usize>) -> bool {
    offered.is_none() || stored == offered
}
