//! The imports on which a fact rests, and the undos that only a lost history has seen.

use serde::{Deserialize, Serialize};

use super::usage::Usage;
use crate::keys::sources::CLAIMS_MAX;
use crate::state::decision::Decision;
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, State, StateError};
use crate::values::ids::{MachineId, RequestId, Timestamp};

/// The imports on which a fact rests. No undo takes it back if there is no list, or one longer than [`CLAIMS_MAX`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Witnesses(Option<Vec<RequestId>>);

impl Witnesses {
    pub(crate) const GONE: Self = Self(Some(Vec::new()));

    pub(crate) fn of(imports: impl IntoIterator<Item = RequestId>) -> Self {
        Self(Some(Vec::from_iter(imports)).filter(|all| !all.is_empty()))
    }

    pub(crate) fn is_none(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn are_gone(&self) -> bool {
        *self == Self::GONE
    }

    /// Whether undos can take all of them, or have done so.
    pub(crate) fn are_few(&self) -> bool {
        self.0.as_ref().is_some_and(|all| all.len() <= CLAIMS_MAX)
    }

    pub(crate) fn all(&self) -> &[RequestId] {
        self.0.as_deref().unwrap_or_default()
    }

    /// Whether it changes anything to add `import`.
    pub(crate) fn lack(&self, import: RequestId) -> bool {
        self.are_few() && !self.all().contains(&import)
    }

    pub(crate) fn add(&mut self, import: RequestId) {
        if self.lack(import) {
            self.0.get_or_insert_default().push(import);
        }
    }

    pub(crate) fn strike(&mut self, import: RequestId) {
        if self.are_few() {
            self.0.get_or_insert_default().retain(|own| *own != import);
        }
    }

    /// Whether some are left, and a lost history has undone all of those.
    pub(crate) fn await_undo<R: Rows>(&self, rows: &R) -> Result<bool, StateError> {
        for import in self.all() {
            if lost_undo(rows, *import)?.is_none() {
                return Ok(false);
            }
        }
        Ok(self.are_few() && !self.are_gone())
    }
}

/// The imports that have given a machine the id `source`. While they await a lost undo, the id leads to no rename, and no user gets
/// the keys that came by it.
pub(crate) fn witnesses_of_id(usage: &Usage, source: &MachineId) -> Witnesses {
    let stated =
        usage.source_imports.iter().find(|(id, all)| id.has_host_of(source) && all.len() < CLAIMS_MAX);
    Witnesses::of(stated.into_iter().flat_map(|(_, all)| all.clone()))
}

/// When a lost history has undone `import`.
pub(crate) fn lost_undo<R: Rows>(rows: &R, import: RequestId) -> Result<Option<Timestamp>, StateError> {
    Ok(Decision::read(rows, &key_of_lost_undo(import))?.map(|own| own.at))
}

pub(crate) fn note_lost_undo<S: State>(state: &mut S, import: RequestId, at: Timestamp) {
    Decision { at }.put(state, &key_of_lost_undo(import));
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
