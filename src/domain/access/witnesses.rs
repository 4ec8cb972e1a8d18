//! The imports on which a fact rests, and the undos that only a lost history has seen.

use serde::{Deserialize, Serialize};

use super::usage::Usage;
use crate::keys::sources::{CLAIMS_MAX, ImportLog, KeySources};
use crate::state::decision::Decision;
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, State, StateError};
use crate::values::ids::{KeyId, MachineId, RequestId, Timestamp};

/// The imports on which a fact rests. No undo takes it back if there is no list.
///
/// The list has only the first [`CLAIMS_MAX`], so that a nightly import stops writing. The fact falls with those, because the others
/// may be undone too. The next import that states it brings it back.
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

    pub(crate) fn all(&self) -> &[RequestId] {
        self.0.as_deref().unwrap_or_default()
    }

    /// Whether it changes anything to add `import`.
    pub(crate) fn lack(&self, import: RequestId) -> bool {
        self.may_lack(import) && self.all().len() < CLAIMS_MAX
    }

    /// Whether the fact can fall while `import` stands.
    pub(crate) fn may_lack(&self, import: RequestId) -> bool {
        !self.is_none() && !self.all().contains(&import)
    }

    pub(crate) fn add(&mut self, import: RequestId) {
        if self.lack(import) {
            self.0.get_or_insert_default().push(import);
        }
    }

    pub(crate) fn strike(&mut self, import: RequestId) {
        self.0.iter_mut().for_each(|all| all.retain(|own| *own != import));
    }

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

/// The imports that have given a machine the id `source`. While they await a lost undo, the id leads to no rename, and no user gets
/// the keys that came by it.
pub(crate) fn witnesses_of_id(usage: &Usage, source: &MachineId) -> Witnesses {
    let stated = usage.source_imports.iter().find(|(id, _)| id.has_host_of(source));
    Witnesses::of(stated.into_iter().flat_map(|(_, all)| all.clone()))
}

/// Whether a lost history has undone an import that may have brought `key` to its machine.
pub(super) fn has_lost_witness<R: Rows>(rows: &R, usage: &Usage, key: KeyId) -> Result<bool, StateError> {
    let claims = KeySources::read(rows, key)?.claims.into_iter().filter_map(|own| own.import);
    claims
        .chain(usage.witnesses())
        .try_fold(false, |is_lost, own| Ok(is_lost || lost_undo(rows, own)?.is_some()))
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
pub(super) fn stands<R: Rows>(rows: &R, import: RequestId) -> Result<bool, StateError> {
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
