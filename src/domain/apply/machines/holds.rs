//! Keeps a purge from deleting a key that may still be needed.
//!
//! Whoever retires a machine speaks of the keys that it has then. A later key may be of a new computer with that name, so it is
//! *held*: the purge waits until an officer has moved or withdrawn it, or until the machine has come back and is retired again.
//! A salvage holds keys too, because a record may have had other keys in the lost history. So does an import that has the key under
//! another machine.

use super::imports;
use crate::access::freed_name::is_in_doubt;
use crate::access::releases::recorded_since;
use crate::access::rights::Rights;
use crate::apply::access::{access_of, edit_id};
use crate::apply::{ApplyContext, ApplyError};
use crate::keys::KeyRecord;
use crate::keys::rotation::first_keys_of;
use crate::keys::sources::{ImportLog, KeySources, Withdrawal};
use crate::legacy;
use crate::reports::lookup;
use crate::salvage::{Decision, LASTING, Subject};
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, State, StateError};
use crate::values::ids::{KeyId, MachineId, Timestamp};
use crate::values::refusal::Refusal;
use crate::values::tally::{DAY_MS, HOUR_MS};

/// An import may retire a computer this long before it has sent all its keys.
const SAME_IMPORT_MS: u64 = HOUR_MS;
/// A key that was made this long before a source retired its computer is not of a successor.
const OLD_KEY_MS: u64 = 30 * DAY_MS;
/// Most keys that a refusal names.
const NAMED_MAX: usize = 8;

/// Refuses the purge of a machine if one of its first `count` keys is held.
pub(super) fn check<R: Rows>(rows: &R, rights: &Rights, count: usize) -> Result<(), ApplyError> {
    if legacy::PURGE_TAKES_ANY_KEY.holds(rows)? {
        return Ok(());
    }
    let (machine, doubt, mut held) = (&rights.machine, rights.doubt_about_purge(rows)?, Vec::new());
    for key in &first_keys_of(rows, machine, count)? {
        let is_withdrawn = KeySources::read(rows, key.id)?.withdrawal == Some(Withdrawal::ByOfficer);
        if is_lasting(rows, key.id)?
            || (!is_withdrawn && (doubt.is_some() || is_held(rows, rights, key)? || is_elsewhere(rows, key)?))
        {
            held.push(key.id.to_string());
        }
    }
    if held.is_empty() {
        return Ok(());
    }
    if let Some(lost) = doubt.filter(|lost| !lost.is_purge()) {
        return Err(lost.refusal(machine).into());
    }
    let more = if held.len() > NAMED_MAX { " and more" } else { "" };
    held.truncate(NAMED_MAX);
    let by_import = if legacy::KEYS_ELSEWHERE_CONFLICT.holds(rows)? {
        ""
    } else {
        ", an import has them under another computer,"
    };
    Err(Refusal::Conflict(format!(
        "{machine} has keys that may still be needed, because they came after its retirement{by_import} or a restore has lost a change: \
         {}{more}. Run `strongroom key withdraw` for each that no drive has, and `strongroom key move` for each of another \
         computer. If that has the same name, first rename and release this record. If {machine} itself is in use, run \
         `strongroom machine reactivate {machine}`",
        held.join(", ")
    ))
    .into())
}

/// Whether no retirement of its machine covers `key`.
fn is_held<R: Rows>(rows: &R, rights: &Rights, key: &KeyRecord) -> Result<bool, StateError> {
    let (life, is_by_import) = (&rights.life, rights.is_retired_by_import(rows)?);
    let Some(since) = life.retirement().map(|own| own.since) else { return Ok(true) };
    let made_at = lookup::origin(rows, key.id)?.map(|origin| origin.made_at);
    let is_old = made_at.is_some_and(|at| since.0.saturating_sub(at.0) > OLD_KEY_MS);
    let came_with_it = key.escrowed_at.0.saturating_sub(since.0) < SAME_IMPORT_MS && made_at <= Some(since);
    let is_late = key.escrowed_at >= since && !(is_by_import && (is_old || came_with_it));
    // Level 12 has not stored which key it moved in.
    let was_moved_in = since < life.last_key_at
        && life.last_key_at <= recorded_since(rows)?
        && !(is_by_import && life.last_key_at.0 - since.0 < SAME_IMPORT_MS)
        && KeySources::read(rows, key.id)?.refiled_at > 0;
    Ok(is_late || was_moved_in || Subject::Hold(key.id).decided_at(rows)? >= Some(since))
}

/// Notes that the current import has `key` under another machine. The drive may have moved there, and this is its only key.
pub(crate) fn note_elsewhere<S: State>(
    context: &mut ApplyContext<'_, S>,
    key: &KeyRecord,
) -> Result<(), StateError> {
    if let Some(log) = imports::log(context)? {
        Decision { at: log.began_at }.put(context.state, &elsewhere_row(key));
    }
    Ok(())
}

/// Whether the current import has [noted that](note_elsewhere).
pub(crate) fn is_noted_elsewhere<S: State>(
    context: &ApplyContext<'_, S>,
    key: &KeyRecord,
) -> Result<bool, StateError> {
    let Some(Decision { at }) = Decision::read(context.state, &elsewhere_row(key))? else { return Ok(false) };
    Ok(imports::log(context)?.is_some_and(|log| log.began_at == at))
}

/// Whether the last such import still stands, and no officer has decided about the key. The time of its beginning identifies it.
fn is_elsewhere<R: Rows>(rows: &R, key: &KeyRecord) -> Result<bool, StateError> {
    let Some(Decision { at }) = Decision::read(rows, &elsewhere_row(key))? else { return Ok(false) };
    let logs: Vec<ImportLog> = rows.rows(&[], None, usize::MAX)?;
    Ok(logs.iter().any(|log| log.began_at == at && log.undone_at.is_none())
        && !KeySources::read(rows, key.id)?.is_vouched())
}

/// It has the machine, so it no longer counts once the key has moved.
fn elsewhere_row(key: &KeyRecord) -> [u8; 32] {
    Decision::key_of_kind(26).uuid(key.id.0).text(key.machine.as_str()).sha256()
}

/// Holds `key` if its machine is retired. Returns whether that is news.
pub(crate) fn hold<S: State>(context: &mut ApplyContext<'_, S>, key: &KeyRecord) -> Result<bool, StateError> {
    let since =
        lookup::access(context.state, &key.machine)?.and_then(|own| Some(own.life.retirement()?.since));
    since.map_or(Ok(false), |since| extend(context, key.id, since))
}

/// Holds `key` until an officer moves, accepts or withdraws it, or until it reaches `home`. Returns whether that is news.
pub(crate) fn hold_for<S: State>(
    context: &mut ApplyContext<'_, S>,
    key: KeyId,
    home: Option<&MachineId>,
) -> Result<bool, StateError> {
    if let Some(home) = home {
        Subject::Home(key, home).decide(context.state, context.at);
    }
    extend(context, key, LASTING)
}

/// Whether `key` has a hold that no retirement ends.
pub(super) fn is_lasting<R: Rows>(rows: &R, key: KeyId) -> Result<bool, StateError> {
    Ok(Subject::Hold(key).decided_at(rows)? == Some(LASTING))
}

/// Whether a lost move keeps `key` from the users of its machine.
pub(crate) fn awaits_move<S: State>(
    context: &ApplyContext<'_, S>,
    key: &KeyRecord,
) -> Result<bool, StateError> {
    Ok(is_lasting(context.state, key.id)?
        && access_of(context, &key.machine)?.usage.renames.unsorted.contains(&key.id))
}

/// Notes that somebody has filed `key` under its machine now.
pub(super) fn note_filed<S: State>(
    context: &mut ApplyContext<'_, S>,
    key: &KeyRecord,
) -> Result<(), StateError> {
    lift(context, key.id)?;
    hold(context, key).map(drop)
}

/// Notes that a key has moved to another machine. An import may have the stale place, so a hold and a doubt go along.
pub(crate) fn note_moved<S: State>(
    context: &mut ApplyContext<'_, S>,
    old: &KeyRecord,
    new: &KeyRecord,
) -> Result<(), StateError> {
    if context.import.is_none() || is_home(context.state, new.id, &new.machine)? {
        end_doubt(context, &new.machine, new.id)?;
        return note_filed(context, new);
    }
    if awaits_move(context, old)? {
        edit_id(context, &new.machine, |access| access.usage.renames.doubt_keys(&[new.id]))?;
    }
    hold(context, new).map(drop)
}

/// Whether a lost history has `key` on `machine`. A record in doubt may only have the name of that one.
pub(crate) fn is_home<R: Rows>(rows: &R, key: KeyId, machine: &MachineId) -> Result<bool, StateError> {
    Ok(Subject::Home(key, machine).decided_at(rows)?.is_some() && !is_in_doubt(rows, machine)?)
}

/// Ends the doubt that a lost move has cast on `key`.
fn end_doubt<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineId,
    key: KeyId,
) -> Result<(), StateError> {
    if is_lasting(context.state, key)? {
        edit_id(context, machine, |access| access.usage.renames.unsorted.retain(|own| *own != key))?;
    }
    Ok(())
}

/// Notes that a rename or a merge is about to take `key` from the machine `from`.
pub(super) fn note_merged<S: State>(
    context: &mut ApplyContext<'_, S>,
    from: &Rights,
    key: &KeyRecord,
) -> Result<(), StateError> {
    // A record that takes a former id back is still the other computer.
    if is_home(context.state, key.id, &key.machine)? && !from.former_ids.contains(&key.machine) {
        end_doubt(context, &from.machine, key.id)?;
        end_doubt(context, &key.machine, key.id)?;
        return note_filed(context, key);
    }
    // A source may send the keys of a retired computer before it sends its name.
    let is_linked = from.machine.is_stand_in() && {
        let into = access_of(context, &key.machine)?;
        into.is_retired_by_import(context.state)?
            && into
                .life
                .retirement()
                .is_some_and(|own| context.at.0.saturating_sub(own.since.0) < SAME_IMPORT_MS)
    };
    if !is_linked && (from.usage.renames.in_doubt_since().is_some() || is_held(context.state, from, key)?) {
        hold(context, key)?;
    }
    Ok(())
}

/// Moves the hold of a key whose id changes.
pub(crate) fn change_id<S: State>(
    context: &mut ApplyContext<'_, S>,
    old: KeyId,
    new: KeyId,
) -> Result<(), StateError> {
    lift(context, old)?.map(|until| extend(context, new, until)).transpose().map(drop)
}

/// Ends the stored hold of `key`, and returns it.
pub(crate) fn lift<S: State>(
    context: &mut ApplyContext<'_, S>,
    key: KeyId,
) -> Result<Option<Timestamp>, StateError> {
    let until = Subject::Hold(key).decided_at(context.state)?;
    if until.is_some() {
        Decision::delete(context.state, &Subject::Hold(key).row_key());
    }
    Ok(until)
}

/// Holds `key` against every retirement up to the time `until`. Returns whether that is news.
fn extend<S: State>(
    context: &mut ApplyContext<'_, S>,
    key: KeyId,
    until: Timestamp,
) -> Result<bool, StateError> {
    Ok(!legacy::PURGE_TAKES_ANY_KEY.holds(context.state)?
        && Decision::advance(context.state, &Subject::Hold(key).row_key(), until)?)
}
