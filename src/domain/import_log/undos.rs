//! Whether an import is undone, and the *lost undos*: those that a restore has lost and a salvage has found.
//!
//! A lost undo is stored as a mark on its import.

use strongroom_values::ids::{RequestId, Timestamp};

use crate::state::decision::Decision;
use crate::state::keyed::KeyedRow as _;
use crate::state::{Rows, State, StateError};

/// When `import` was undone, if a restore has lost that undo.
pub fn lost_undo(rows: &dyn Rows, import: RequestId) -> Result<Option<Timestamp>, StateError> {
    Ok(Decision::read(rows, &key_of_lost_undo(import))?.map(|decision| decision.at))
}

pub(crate) fn note_lost_undo(state: &mut dyn State, import: RequestId, at: Timestamp) {
    Decision { at }.put(state, &key_of_lost_undo(import));
    Decision { at: Timestamp(0) }.put(state, &key_of_any_lost_undo());
}

/// Clears the mark of an import that runs again after its undo.
pub(crate) fn forget_lost_undo(state: &mut dyn State, import: RequestId) -> Result<(), StateError> {
    if lost_undo(state, import)?.is_some() {
        Decision::delete(state, &key_of_lost_undo(import));
    }
    Ok(())
}

fn key_of_lost_undo(import: RequestId) -> [u8; 32] {
    Decision::key_of_kind(24).uuid(import.0).sha256()
}

pub(crate) fn key_of_any_lost_undo() -> [u8; 32] {
    Decision::key_of_kind(24).sha256()
}
