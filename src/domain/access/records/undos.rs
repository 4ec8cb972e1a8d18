//! TODO

use super::usage::Usage;
use super::witnesses::Witnesses;
use crate::keys::sources::{ImportLog, KeySources};
use crate::state::decision::Decision;
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, State, StateError};
use crate::values::ids::{MachineId, RequestId, Timestamp};

impl Witnesses {
    /// Whether some are left, and a lost history has undone all of those.
    pub(crate) fn await_undo<R: Rows>(&self, rows: &R) -> Result<bool, StateError> {
        for import in self.all() {
            if lost_undo(rows, *import)?.is_none() {
                return Ok(false);
            }
        }
        Ok(!self.all().is_empty())
    }
}

/// Whether a lost history has undone the import that gave `machine` its unit. No desk gets a key by that unit until it comes again.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn unit_awaits_undo<R: Rows>(rows: &R, machine: &MachineId) -> Result<bool, StateError> {
    // A desk asks for each row that it reads, and most clusters have never lost an undo.
    if Decision::read(rows, &key_of_any_lost_undo())?.is_none() {
        return Ok(false);
    }
    Witnesses::of(Usage::read(rows, &machine.row_key())?.and_then(|own| own.unit_import)).await_undo(rows)
}

/// Whether `import` is not undone here.
pub(crate) fn stands<R: Rows>(rows: &R, import: RequestId) -> Result<bool, StateError> {
    Ok(rows.row::<ImportLog>(&import.row_key())?.is_none_or(|log| log.undone_at.is_none()))
}

/// `sources` without the claims that a lost history has undone.
pub(crate) fn after_lost_undos<R: Rows>(rows: &R, mut sources: KeySources) -> Result<KeySources, StateError> {
    for claim in std::mem::take(&mut sources.claims) {
        if claim.import.map_or(Ok(None), |own| lost_undo(rows, own))?.is_none() {
            sources.claims.push(claim);
        }
    }
    Ok(sources)
}

/// When a lost history has undone `import`.
pub(crate) fn lost_undo<R: Rows>(rows: &R, import: RequestId) -> Result<Option<Timestamp>, StateError> {
    Ok(Decision::read(rows, &key_of_lost_undo(import))?.map(|own| own.at))
}

pub(crate) fn note_lost_undo<S: State>(state: &mut S, import: RequestId, at: Timestamp) {
    Decision { at }.put(state, &key_of_lost_undo(import));
    Decision { at: Timestamp(0) }.put(state, &key_of_any_lost_undo());
}

/// For an import that runs again after its undo.
pub(crate) fn forget_lost_undo<S: State>(state: &mut S, import: RequestId) -> Result<(), StateError> {
    if lost_undo(state, import)?.is_some() {
        Decision::delete(state, &key_of_lost_undo(import));
    }
    Ok(())
}

fn key_of_lost_undo(import: RequestId) -> [u8; 32] {
    Decision::key_of_kind(24).uuid(import.0).sha256()
}

fn key_of_any_lost_undo() -> [u8; 32] {
    Decision::key_of_kind(24).sha256()
}
