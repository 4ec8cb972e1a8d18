//! Prevents a purge from deleting a key that may still be needed.
//!
//! A retirement covers only the keys that the computer has at that time. A later key may belong to a new computer with
//! the same name, so it is *held*: the purge is refused until an officer moves or withdraws the key, or until the
//! computer is reactivated and retired again. A salvage also holds keys, because the lost changes may have given the
//! record other keys. So does an import that lists the key under another computer.
//!
//! Only the name links a key to its computer. So a purge can still delete the key of another computer with the same
//! name, if that key appears to be older than the retirement.

use strongroom_values::ids::{KeyId, MachineId, Timestamp};
use strongroom_values::refusal::Refusal;
use strongroom_values::tally::{DAY_MS, HOUR_MS};

use super::imports;
use crate::access::computer::Computer;
use crate::apply::access::{access_of, edit_id};
use crate::apply::{ApplyContext, ApplyError};
use crate::keys::rotation::first_keys_of;
use crate::keys::sources::{ImportLog, KeySources, Withdrawal};
use crate::keys::{KEYS_PER_MACHINE_MAX, KeyRecord};
use crate::reports::lookup;
use crate::salvage::{Decision, HELD_INDEFINITELY, Subject};
use crate::state::keyed::KeyedRow as _;
use crate::state::{Rows, RowsExt as _, StateError};

/// A key that arrives within this time after an import has retired its computer counts as part of the same import.
const SAME_IMPORT_MS: u64 = HOUR_MS;
/// A key that was created this long before an import retired its computer cannot belong to a successor.
const OLD_KEY_MS: u64 = 30 * DAY_MS;
/// The maximum number of key ids that a refusal lists.
const KEYS_IN_REFUSAL_MAX: usize = 8;

/// Refuses the purge of a computer if one of its first `count` keys is held.
pub(super) fn check(rows: &dyn Rows, computer: &Computer, count: usize) -> Result<(), ApplyError> {
    let (machine, mut held) = (&computer.machine, Vec::new());
    for key in &first_keys_of(rows, machine, count)? {
        let is_withdrawn = KeySources::read(rows, key.id)?.withdrawal == Some(Withdrawal::ByOfficer);
        if has_permanent_hold(rows, key.id)?
            || (!is_withdrawn && (is_held(rows, computer, key)? || is_imported_elsewhere(rows, key)?))
        {
            held.push(key.id.to_string());
        }
    }
    if held.is_empty() {
        return Ok(());
    }
    let more = if held.len() > KEYS_IN_REFUSAL_MAX { " and more" } else { "" };
    held.truncate(KEYS_IN_REFUSAL_MAX);

    Err(Refusal::Conflict(format!(
        "{machine} was not purged, because it has keys that may still be needed: {}{more}. Review them with \
         `strongroom machine show {machine}`, then follow \"A purge is refused because of keys\" in the \
         manual (reference/records.md)",
        held.join(", ")
    ))
    .into())
}

/// Whether `key` is not covered by the current retirement of its computer, or the computer is not retired.
fn is_held(rows: &dyn Rows, computer: &Computer, key: &KeyRecord) -> Result<bool, StateError> {
    let (life, is_by_import) = (&computer.life, computer.is_retired_by_import());
    let Some(since) = life.retirement().map(|retirement| retirement.since) else { return Ok(true) };
    let made_at = lookup::origin(rows, key.id)?.map(|origin| origin.made_at);
    let is_old = made_at.is_some_and(|at| since.0.saturating_sub(at.0) > OLD_KEY_MS);
    let is_of_same_import =
        key.escrowed_at.0.saturating_sub(since.0) < SAME_IMPORT_MS && made_at <= Some(since);
    let is_late = key.escrowed_at >= since && !(is_by_import && (is_old || is_of_same_import));
    Ok(is_late || Subject::Hold(key.id).decided_at(rows)? >= Some(since))
}

/// Records that the current import lists `key` under another computer. The drive may have moved to that computer, and
/// this may be its only key.
pub(crate) fn note_elsewhere(context: &mut ApplyContext<'_>, key: &KeyRecord) -> Result<(), StateError> {
    if let Some(log) = imports::log(context)? {
        Decision { at: log.began_at }.put(context.state, &elsewhere_row(key));
    }
    Ok(())
}

/// Whether the current import has already called [`note_elsewhere`] for `key`.
pub(crate) fn is_noted_elsewhere(context: &ApplyContext<'_>, key: &KeyRecord) -> Result<bool, StateError> {
    let Some(Decision { at }) = Decision::read(context.state, &elsewhere_row(key))? else { return Ok(false) };
    Ok(imports::log(context)?.is_some_and(|log| log.began_at == at))
}

/// Whether the last import that listed `key` under another computer is not undone, and no officer has decided where the
/// key belongs. The import is identified by its start time.
fn is_imported_elsewhere(rows: &dyn Rows, key: &KeyRecord) -> Result<bool, StateError> {
    let Some(Decision { at }) = Decision::read(rows, &elsewhere_row(key))? else { return Ok(false) };
    let logs: Vec<ImportLog> = rows.rows(&[], None, usize::MAX)?;
    Ok(logs.iter().any(|log| log.began_at == at && log.undone_at.is_none())
        && !KeySources::read(rows, key.id)?.is_vouched())
}

/// The row key for [`note_elsewhere`]. It includes the key's computer, so the row stops applying when the key moves.
fn elsewhere_row(key: &KeyRecord) -> [u8; 32] {
    Decision::key_of_kind(26).uuid(key.id.0).text(key.machine.as_str()).sha256()
}

/// Holds `key` if its computer is retired. Returns whether that changed anything.
pub(crate) fn hold(context: &mut ApplyContext<'_>, key: &KeyRecord) -> Result<bool, StateError> {
    let since =
        lookup::access(context.state, &key.machine)?.and_then(|access| Some(access.life.retirement()?.since));
    since.map_or(Ok(false), |since| extend(context, key.id, since))
}

/// Holds `key` until an officer moves, accepts or withdraws it, or until it reaches `home`, the computer that had it in
/// the lost changes. Returns whether the hold is new.
pub(crate) fn hold_for(
    context: &mut ApplyContext<'_>,
    key: KeyId,
    home: Option<&MachineId>,
) -> Result<bool, StateError> {
    if let Some(home) = home {
        Subject::Home(key, home).decide(context.state, context.at);
    }
    extend(context, key, HELD_INDEFINITELY)
}

/// Holds and withholds the other imported keys of a computer that an import is about to rename because of `evidence`, and returns
/// them. If the source has misfiled that one key, they belong to a computer that still has the old name.
pub(crate) fn hold_other_imports(
    context: &mut ApplyContext<'_>,
    evidence: &KeyRecord,
) -> Result<Vec<KeyId>, StateError> {
    let access = access_of(context, &evidence.machine)?;
    let keys = first_keys_of(context.state, &evidence.machine, KEYS_PER_MACHINE_MAX)?;
    let is_unproved = |key: &&KeyRecord| key.id != evidence.id && access.rests_on_imports(key);
    let mut held = Vec::new();
    for key in keys.iter().filter(is_unproved) {
        held.extend(hold_for(context, key.id, None)?.then_some(key.id));
    }
    edit_id(context, &evidence.machine, |access| access.withhold(&held))?;
    Ok(held)
}

/// An import lists `key` under the computer that has it. That ends a hold if the computer is the key's [home](is_home).
pub(crate) fn note_listed(context: &mut ApplyContext<'_>, key: &KeyRecord) -> Result<(), StateError> {
    if has_permanent_hold(context.state, key.id)? && is_home(context.state, key.id, &key.machine)? {
        note_moved(context, key, key)?;
    }
    Ok(())
}

/// Whether `key` has a hold that no retirement ends.
pub(super) fn has_permanent_hold(rows: &dyn Rows, key: KeyId) -> Result<bool, StateError> {
    Ok(Subject::Hold(key).decided_at(rows)? == Some(HELD_INDEFINITELY))
}

/// Whether `key` is withheld from the users of its computer because a restore has lost its move to another one.
pub(crate) fn awaits_move(context: &ApplyContext<'_>, key: &KeyRecord) -> Result<bool, StateError> {
    Ok(has_permanent_hold(context.state, key.id)?
        && access_of(context, &key.machine)?.is_withheld_without_sender(key.id))
}

/// Resets the hold of `key` after its computer was decided: lifts any old hold, and holds it if that computer is
/// retired.
pub(super) fn note_filed(context: &mut ApplyContext<'_>, key: &KeyRecord) -> Result<(), StateError> {
    lift(context, key.id)?;
    hold(context, key).map(drop)
}

/// Updates the hold of a key that has moved to another computer. An import may be outdated, so if one has moved the
/// key, its hold and its doubt move with it, unless it has reached its [home](is_home).
pub(crate) fn note_moved(
    context: &mut ApplyContext<'_>,
    old: &KeyRecord,
    new: &KeyRecord,
) -> Result<(), StateError> {
    if context.import.is_none() || is_home(context.state, new.id, &new.machine)? {
        end_doubt(context, &new.machine, new.id)?;
        return note_filed(context, new);
    }
    if awaits_move(context, old)? {
        edit_id(context, &new.machine, |access| access.withhold(&[new.id]))?;
    }
    hold(context, new).map(drop)
}

/// Whether the lost changes had `key` on `machine`.
pub(crate) fn is_home(rows: &dyn Rows, key: KeyId, machine: &MachineId) -> Result<bool, StateError> {
    Ok(Subject::Home(key, machine).decided_at(rows)?.is_some())
}

/// Ends the doubt about `key` that a lost move has caused.
fn end_doubt(context: &mut ApplyContext<'_>, machine: &MachineId, key: KeyId) -> Result<(), StateError> {
    if has_permanent_hold(context.state, key)? {
        edit_id(context, machine, |access| _ = access.release_if_without_sender(key))?;
    }
    Ok(())
}

/// Updates the hold of `key` before a rename or a merge takes it from `from`. `key.machine` is already the new
/// computer.
pub(super) fn note_merged(
    context: &mut ApplyContext<'_>,
    from: &Computer,
    key: &KeyRecord,
) -> Result<(), StateError> {
    // A record that is renamed back to one of its former ids is still not the computer that the lost changes meant.
    if is_home(context.state, key.id, &key.machine)? && !from.former_ids.contains(&key.machine) {
        end_doubt(context, &from.machine, key.id)?;
        end_doubt(context, &key.machine, key.id)?;
        return note_filed(context, key);
    }
    // A source may send the keys of a retired computer before it sends its name.
    let is_linked = from.machine.is_stand_in() && {
        let into = access_of(context, &key.machine)?;
        into.is_retired_by_import()
            && into
                .life
                .retirement()
                .is_some_and(|retirement| context.at.0.saturating_sub(retirement.since.0) < SAME_IMPORT_MS)
    };
    if !is_linked && is_held(context.state, from, key)? {
        hold(context, key)?;
    }
    Ok(())
}

/// Moves the hold of a key whose id changes.
pub(crate) fn change_id(context: &mut ApplyContext<'_>, old: KeyId, new: KeyId) -> Result<(), StateError> {
    lift(context, old)?.map(|until| extend(context, new, until)).transpose().map(drop)
}

/// Removes the stored hold of `key`, and returns the time up to which it applied.
pub(crate) fn lift(context: &mut ApplyContext<'_>, key: KeyId) -> Result<Option<Timestamp>, StateError> {
    let until = Subject::Hold(key).decided_at(context.state)?;
    if until.is_some() {
        Decision::delete(context.state, &Subject::Hold(key).row_key());
    }
    Ok(until)
}

/// Holds `key` against every retirement that begins up to the time `until`. Returns whether that extends the hold.
fn extend(context: &mut ApplyContext<'_>, key: KeyId, until: Timestamp) -> Result<bool, StateError> {
    Decision::advance(context.state, &Subject::Hold(key).row_key(), until)
}
