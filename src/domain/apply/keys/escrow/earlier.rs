//! Escrow at feature levels 1 to 11, where [`legacy::NO_DISPUTES`] holds. This code runs only for old logs, and in
//! clusters that are being upgraded.

use strongroom_values::key_state::KeyState;
use strongroom_values::refusal::Refusal;

use super::classify::{
    classify_by_id, differences, find_same_key, has_package, is_moved, is_replaced, sealed_with_old_key,
};
use super::execute::{
    describe_fields, execute, machine_is_full, record_conflict, sealed_for_another_name, unarchived_keys,
};
use super::store::{already_escrowed, escrowed, retire_derived_ids, write_new_key};
use super::{Offer, check};
use crate::access::names::domain_by;
use crate::apply::keys::{capacity, rotation};
use crate::apply::{ApplyContext, ApplyError, requests};
use crate::command::{Escrow, Escrowed, Reply};
use crate::keys::{KEYS_PER_MACHINE_MAX, KeyRecord, MachineKey};
use crate::legacy;
use crate::reports::lookup;
use crate::state::RowsExt as _;
use crate::state::features::FeatureLevel;

pub(super) fn apply(context: &mut ApplyContext<'_>, offer: &Offer<'_>) -> Result<Reply, ApplyError> {
    let (Offer { escrow, state, .. }, level) = (*offer, lookup::feature_level(context.state)?);
    check(context, escrow)?;
    let domain =
        if legacy::EXACT_MACHINE_NAMES.holds_at(level) { "" } else { domain_by(context.by(), offer.domain) };
    let offer = &Offer { domain, ..*offer };
    let stored = lookup::key(context.state, escrow.key_id)?;
    let is_matched_by_id =
        |stored: &&KeyRecord| legacy::RETIRED_IDS_ANSWER.holds_at(level) || !is_replaced(stored, escrow);
    if let Some(stored) = stored.as_ref().filter(is_matched_by_id)
        && let Some(reply) = answer_by_id(context, stored, offer, level)?
    {
        return Ok(reply);
    }
    let machine = lookup::machine(context.state, &escrow.machine)?;
    if let Some(reply) = sealed_for_another_name(context, offer, machine.is_some())? {
        return Ok(reply);
    }
    let mut keys = unarchived_keys(context, machine.as_ref())?;
    if !escrow.key_id_given
        && let Some(same) = find_by_secret(context, &keys, escrow, level)?
    {
        return Ok(already_escrowed(context, &same, offer)?);
    }
    if let Some(stored) = stored {
        if !is_matched_by_id(&&stored)
            && let Some(reply) = answer_if_same_key(context, &stored, offer)?
        {
            return Ok(reply);
        }
        if !legacy::MOVED_KEYS_CONFLICT.holds_at(level) && is_moved(context, &stored, escrow)? {
            return Ok(already_escrowed(context, &stored, offer)?);
        }
        return conflict(context, &stored, escrow, level);
    }
    if !capacity::archive_if_due(context, &mut keys)? {
        return Err(machine_is_full(&escrow.machine).into());
    }
    if !legacy::ANY_DATA_KEY.holds_at(level)
        && let Some(reply) = sealed_with_old_key(context, escrow)?
    {
        return Ok(reply);
    }
    if state == KeyState::Pending {
        rotation::displace(context, &keys, escrow, None)?;
    }
    let keys_left =
        legacy::FIXED_NUMBER_OF_KEYS.holds_at(level).then_some(KEYS_PER_MACHINE_MAX - keys.len() - 1);
    let key = write_new_key(context, machine, offer, None)?;
    if escrow.key_id_given && state == KeyState::Active && !legacy::EXACT_VOLUME_NAMES.holds_at(level) {
        retire_derived_ids(context, &keys, &key)?;
    }
    Ok(Reply::Escrowed(Escrowed { keys_left, ..escrowed(&key, false) }))
}

/// Replies from the `stored` key that has the offered id, if that is the same key.
fn answer_by_id(
    context: &mut ApplyContext<'_>,
    stored: &KeyRecord,
    offer: &Offer<'_>,
    level: FeatureLevel,
) -> Result<Option<Reply>, ApplyError> {
    if !legacy::EXACT_VOLUME_NAMES.holds_at(level) {
        return answer_if_same_key(context, stored, offer);
    }
    let is_same = exact_differences(stored, offer.escrow).is_empty();
    Ok(is_same.then(|| already_escrowed(context, stored, offer)).transpose()?)
}

fn answer_if_same_key(
    context: &mut ApplyContext<'_>,
    stored: &KeyRecord,
    offer: &Offer<'_>,
) -> Result<Option<Reply>, ApplyError> {
    classify_by_id(stored, offer.escrow).map(|case| execute(context, offer, case)).transpose()
}

/// Finds the key among the computer's `keys` that the escrow repeats under another id.
fn find_by_secret(
    context: &ApplyContext<'_>,
    keys: &[MachineKey],
    escrow: &Escrow,
    level: FeatureLevel,
) -> Result<Option<KeyRecord>, ApplyError> {
    if !legacy::EXACT_VOLUME_NAMES.holds_at(level) {
        return Ok(find_same_key(context, keys, escrow)?);
    }
    let matching = keys.iter().filter(|row| row.fingerprint == escrow.fingerprint);
    let matching: Vec<KeyRecord> =
        matching.map(|row| context.state.required(&row.key_id.row_key())).collect::<Result<_, _>>()?;
    let matching = matching.into_iter().filter(|key| exact_differences(key, escrow).is_empty());
    Ok(matching.min_by_key(|key| key.position))
}

fn conflict(
    context: &mut ApplyContext<'_>,
    stored: &KeyRecord,
    escrow: &Escrow,
    level: FeatureLevel,
) -> Result<Reply, ApplyError> {
    if let Some(reply) = requests::answered(context)? {
        return Ok(reply);
    }
    let compare = if legacy::EXACT_VOLUME_NAMES.holds_at(level) { exact_differences } else { differences };
    let differing = describe_fields(&compare(stored, escrow));
    let why = format!("key {} is already kept with another {differing}; nothing was changed", stored.id);
    record_conflict(context, escrow, Refusal::Conflict(why))
}

/// As [`differences`], under [`legacy::EXACT_VOLUME_NAMES`].
fn exact_differences(stored: &KeyRecord, escrow: &Escrow) -> Vec<&'static str> {
    let fields = [
        ("machine", stored.machine == escrow.machine),
        ("volume", stored.volume == escrow.volume),
        ("kind", stored.kind == escrow.kind),
        ("secret", stored.fingerprint == escrow.fingerprint),
        ("package", has_package(stored, escrow)),
    ];
    fields.into_iter().filter(|(_, is_equal)| !is_equal).map(|(field, _)| field).collect()
}
