//! Which keys a purge must not delete.
//!
//! **A retirement covers only the keys that nobody has brought or listed since.** Any other may open another computer with the same
//! name, so the purge is refused until an officer moves or withdraws that key, or reactivates the computer and retires it again.
//! A row that itself says that the computer is retired is no sign of use.
//!
//! No retirement covers a key that may be stored under the wrong computer: see `is_misfiled` and `note_elsewhere`.

use strongroom_values::ids::{KeyId, MachineId, Timestamp};
use strongroom_values::refusal::Refusal;

use crate::computers::life::MachineLife;
use crate::computers::lookup::{self, access_of};
use crate::context::Context;
use crate::import_log::ImportLog;
use crate::keys::KeyRecord;
use crate::keys::sources::{KeySources, Withdrawal};
use crate::state::decision::Decision;
use crate::state::keyed::KeyedRow as _;
use crate::state::{Rows, RowsExt as _, State, StateError};

/// The time stored for a misfiled key, which is later than every retirement.
const MISFILED: Timestamp = Timestamp(u64::MAX);
/// The maximum number of key IDs that a refusal lists.
const KEYS_IN_REFUSAL_MAX: usize = 8;

/// Why a key must outlast the purge of its computer.
#[derive(Clone, Copy, PartialEq)]
enum Use {
    SinceRetirement,
    ListedElsewhere,
    Misfiled,
}

/// The refusal of a purge of `machine`, if one of its `keys` may be in use.
pub(crate) fn refusal(
    rows: &dyn Rows,
    (machine, life): (&MachineId, &MachineLife),
    keys: &[KeyRecord],
) -> Result<Option<Refusal>, StateError> {
    let mut uses = Vec::new();
    for key in keys {
        uses.extend(use_of(rows, life, key)?.map(|cause| (key.id, cause)));
    }
    let Some(&(first, cause)) = uses.first() else { return Ok(None) };
    let listed =
        Vec::from_iter(uses.iter().take(KEYS_IN_REFUSAL_MAX).map(|(id, _)| id.to_string())).join(", ");
    let more = if uses.len() > KEYS_IN_REFUSAL_MAX { " and more" } else { "" };
    let why = match cause {
        Use::SinceRetirement => "has arrived, or a source has listed it, since the retirement",
        Use::ListedElsewhere => "is listed under another computer by an import",
        Use::Misfiled => "may belong to another computer, after a restore or a rename by an import",
    };
    Ok(Some(Refusal::Conflict(format!(
        "{machine} was not purged, because it has keys that may still be needed: {listed}{more}. Key {first} {why}. \
         If another computer uses it, run `strongroom key move {first} --to COMPUTER`. If no drive does, run \
         `strongroom key withdraw {first} --reason TEXT`"
    ))))
}

fn use_of(rows: &dyn Rows, life: &MachineLife, key: &KeyRecord) -> Result<Option<Use>, StateError> {
    let sources = KeySources::read(rows, key.id)?;
    Ok(match () {
        // A withdrawal clears this mark, so it is the later of the two.
        () if is_misfiled(rows, key.id)? => Some(Use::Misfiled),
        () if sources.withdrawal == Some(Withdrawal::ByOfficer) => None,
        () if !sources.is_vouched() && is_listed_elsewhere(rows, key)? => Some(Use::ListedElsewhere),
        () => (!is_covered(rows, life, key.id)?).then_some(Use::SinceRetirement),
    })
}

/// Whether the computer with this `life` is retired, and nothing has shown `key` to be in use since.
///
/// # Errors
/// [`StateError`] if the storage fails; the same holds for all functions below.
pub fn is_covered(rows: &dyn Rows, life: &MachineLife, key: KeyId) -> Result<bool, StateError> {
    let Some(retirement) = life.retirement() else { return Ok(false) };
    Ok(in_use_at(rows, key)? < Some(retirement.since))
}

/// Records that `key` has arrived or was listed, and returns whether that is news. Only a retired computer needs the record, and
/// only once for each retirement.
pub fn note(state: &mut dyn State, life: &MachineLife, key: KeyId) -> Result<bool, StateError> {
    let Some(retirement) = life.retirement() else { return Ok(false) };
    Decision::advance(state, &in_use_row(key), retirement.since)
}

/// As [`note`], for a caller that has not read the key's computer.
pub(crate) fn note_key(state: &mut dyn State, key: &KeyRecord) -> Result<bool, StateError> {
    lookup::access(state, &key.machine)?.map_or(Ok(false), |access| note(state, &access.life, key.id))
}

/// Records that `key` may be stored under the wrong computer, and returns whether that is news.
pub fn note_misfiled(state: &mut dyn State, key: KeyId) -> Result<bool, StateError> {
    Decision::advance(state, &in_use_row(key), MISFILED)
}

/// Whether `key` may be stored under the wrong computer, and no officer has moved, accepted or withdrawn it since.
pub(crate) fn is_misfiled(rows: &dyn Rows, key: KeyId) -> Result<bool, StateError> {
    Ok(in_use_at(rows, key)? == Some(MISFILED))
}

/// Removes the record of `key`, and returns its time.
pub(crate) fn clear(state: &mut dyn State, key: KeyId) -> Result<Option<Timestamp>, StateError> {
    let at = in_use_at(state, key)?;
    if at.is_some() {
        Decision::delete(state, &in_use_row(key));
    }
    Ok(at)
}

/// Moves the record of a key whose ID changes.
pub(crate) fn change_id(state: &mut dyn State, old: KeyId, new: KeyId) -> Result<(), StateError> {
    let Some(at) = clear(state, old)? else { return Ok(()) };
    Decision::advance(state, &in_use_row(new), at).map(drop)
}

/// Records that `import` lists `key` under another computer. The drive may have moved there, and this may be its only key.
pub(crate) fn note_elsewhere(state: &mut dyn State, key: &KeyRecord, import: &ImportLog) {
    Decision { at: import.began_at }.put(state, &elsewhere_row(key));
}

/// The start of the last import that has listed `key` under another computer.
pub(crate) fn listed_elsewhere_at(rows: &dyn Rows, key: &KeyRecord) -> Result<Option<Timestamp>, StateError> {
    Ok(Decision::read(rows, &elsewhere_row(key))?.map(|decision| decision.at))
}

fn is_listed_elsewhere(rows: &dyn Rows, key: &KeyRecord) -> Result<bool, StateError> {
    let Some(at) = listed_elsewhere_at(rows, key)? else { return Ok(false) };
    let logs: Vec<ImportLog> = rows.rows(&[], None, usize::MAX)?;
    Ok(logs.iter().any(|log| log.began_at == at && log.undone_at.is_none()))
}

/// The start of the last retirement that does not cover `key`.
fn in_use_at(rows: &dyn Rows, key: KeyId) -> Result<Option<Timestamp>, StateError> {
    Ok(Decision::read(rows, &in_use_row(key))?.map(|decision| decision.at))
}

fn in_use_row(key: KeyId) -> [u8; 32] {
    Decision::key_of_kind(20).uuid(key.0).sha256()
}

/// The row key includes the key's computer, so the row stops applying when the key moves.
fn elsewhere_row(key: &KeyRecord) -> [u8; 32] {
    Decision::key_of_kind(26).uuid(key.id.0).text(key.machine.as_str()).sha256()
}

/// Whether `key` is misfiled, and withheld from the users of its computer for that reason.
pub(crate) fn awaits_move(context: &Context<'_>, key: &KeyRecord) -> Result<bool, StateError> {
    Ok(is_misfiled(context.state, key.id)?
        && access_of(context, &key.machine)?.is_withheld_without_sender(key.id))
}
