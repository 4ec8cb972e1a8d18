//! Keeps a purge from deleting a key that may still be needed.
//!
//! Whoever retires a machine speaks of the keys that it has then. A later key may be of a new computer with that name, so it is
//! *held*: the purge waits until an officer has moved or withdrawn it, or until the machine has come back and is retired again.
//! A salvage holds keys too, because a record may have had other keys in the lost history.

use crate::access::life::MachineLife;
use crate::access::rights::Rights;
use crate::apply::{ApplyContext, ApplyError};
use crate::keys::KeyRecord;
use crate::keys::sources::{KeySources, Withdrawal};
use crate::legacy;
use crate::reports::lookup;
use crate::salvage::{Decision, Subject};
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, State, StateError};
use crate::values::ids::{KeyId, MachineId, Timestamp};
use crate::values::refusal::Refusal;
use crate::values::tally::{DAY_MS, HOUR_MS};

/// An import may retire a computer this long before it has sent all its keys.
const SAME_IMPORT_MS: u64 = HOUR_MS;
/// A key that was made this long before a source retired its computer is not of a successor.
const OLD_KEY_MS: u64 = 30 * DAY_MS;
/// The hold of a key that belongs to another record. No retirement ends it.
const MISFILED: Timestamp = Timestamp(u64::MAX);

/// Refuses the purge of a machine if one of these `keys` is held.
pub(super) fn check<R: Rows>(rows: &R, rights: &Rights, keys: &[KeyRecord]) -> Result<(), ApplyError> {
    if legacy::PURGE_TAKES_ANY_KEY.holds(rows)? {
        return Ok(());
    }
    let (machine, doubt) = (&rights.machine, rights.doubt_about_purge(rows)?);
    for key in keys {
        if KeySources::read(rows, key.id)?.withdrawal == Some(Withdrawal::ByOfficer) {
            continue;
        }
        if let Some(lost) = doubt {
            return Err(lost.refusal(machine).into());
        }
        if is_held(rows, &rights.life, key)? {
            return Err(Refusal::Conflict(format!(
                "key {id} may still be needed: it came after {machine} was retired, or a restore has lost a change to it. \
                 If no drive has it, run `strongroom key withdraw {id}`. If another computer has it, run `strongroom key move`; \
                 `strongroom machine rename` frees the name for that. If this one is in use, run `strongroom machine reactivate`",
                id = key.id
            ))
            .into());
        }
    }
    Ok(())
}

/// Whether no retirement in `life` covers `key`.
fn is_held<R: Rows>(rows: &R, life: &MachineLife, key: &KeyRecord) -> Result<bool, StateError> {
    let Some(since) = life.retirement().map(|own| own.since) else { return Ok(true) };
    let made_at = lookup::origin(rows, key.id)?.map(|origin| origin.made_at);
    let is_old = made_at.is_some_and(|at| since.0.saturating_sub(at.0) > OLD_KEY_MS);
    let came_with_it = key.escrowed_at.0.saturating_sub(since.0) < SAME_IMPORT_MS && made_at <= Some(since);
    let is_late = key.escrowed_at >= since && !(life.is_retired_in_source && (is_old || came_with_it));
    Ok(is_late || Subject::Hold(key.id).decided_at(rows)? >= Some(since))
}

/// Holds `key` if its machine is retired. Returns whether that is news.
pub(crate) fn hold<S: State>(context: &mut ApplyContext<'_, S>, key: &KeyRecord) -> Result<bool, StateError> {
    let since =
        lookup::access(context.state, &key.machine)?.and_then(|own| Some(own.life.retirement()?.since));
    since.map_or(Ok(false), |since| extend(context, key.id, since))
}

/// Holds `key` until it moves, an officer accepts it, or its record becomes `home`. Returns whether that is news.
pub(crate) fn hold_misfiled<S: State>(
    context: &mut ApplyContext<'_, S>,
    key: KeyId,
    home: &MachineId,
) -> Result<bool, StateError> {
    Subject::Home(key, home).decide(context.state, MISFILED);
    extend(context, key, MISFILED)
}

/// Notes that somebody has filed `key` under its machine now.
pub(crate) fn note_filed<S: State>(
    context: &mut ApplyContext<'_, S>,
    key: &KeyRecord,
) -> Result<(), StateError> {
    lift(context, key.id)?;
    hold(context, key).map(drop)
}

/// Notes that a rename or a merge has taken `key` from the machine `from`.
pub(super) fn note_merged<S: State>(
    context: &mut ApplyContext<'_, S>,
    from: &Rights,
    key: &KeyRecord,
) -> Result<(), StateError> {
    if Subject::Home(key.id, &key.machine).decided_at(context.state)?.is_some() {
        return note_filed(context, key);
    }
    // A source may send the keys of a retired computer before it names that.
    let is_linked = from.machine.is_stand_in()
        && lookup::access(context.state, &key.machine)?.is_some_and(|own| own.life.is_retired_in_source);
    if !is_linked
        && (from.usage.renames.in_doubt_since().is_some() || is_held(context.state, &from.life, key)?)
    {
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
    let is_news = !legacy::PURGE_TAKES_ANY_KEY.holds(context.state)?
        && Subject::Hold(key).decided_at(context.state)? < Some(until);
    if is_news {
        Subject::Hold(key).decide(context.state, until);
    }
    Ok(is_news)
}
