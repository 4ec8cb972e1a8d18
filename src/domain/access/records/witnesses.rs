//! The imports that support a fact, such as a computer's source id. Undoing all of them takes the fact back.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{MachineId, RequestId};

use super::usage::Usage;
use crate::keys::sources::CLAIMS_MAX;

/// The imports that support a fact. `None` means that the fact is permanent, and an empty list that all its imports are
/// undone.
///
/// Only the first [`CLAIMS_MAX`] imports are listed, so that a nightly import stops causing writes. The fact is taken
/// back when those are undone, because the unlisted ones may be undone too. The next import that states the fact brings
/// it back.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SupportingImports(Option<Vec<RequestId>>);

impl SupportingImports {
    pub(crate) const ALL_UNDONE: Self = Self(Some(Vec::new()));

    /// The list of `imports`. Without any, the fact is permanent.
    pub(crate) fn of(imports: impl IntoIterator<Item = RequestId>) -> Self {
        Self(Some(Vec::from_iter(imports)).filter(|list| !list.is_empty()))
    }

    pub(crate) fn is_none(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn are_all_undone(&self) -> bool {
        *self == Self::ALL_UNDONE
    }

    pub(crate) fn all(&self) -> &[RequestId] {
        self.0.as_deref().unwrap_or_default()
    }

    /// Whether adding `import` would change the list.
    pub(crate) fn would_add(&self, import: RequestId) -> bool {
        self.may_lack(import) && self.all().len() < CLAIMS_MAX
    }

    /// Whether undos could take the fact back while `import` is still in effect.
    pub(crate) fn may_lack(&self, import: RequestId) -> bool {
        !self.is_none() && !self.all().contains(&import)
    }

    pub(crate) fn add(&mut self, import: RequestId) {
        if self.would_add(import) {
            self.0.get_or_insert_default().push(import);
        }
    }

    pub(crate) fn remove(&mut self, import: RequestId) {
        self.0.iter_mut().for_each(|list| list.retain(|listed| *listed != import));
    }
}

/// The imports that gave a computer the source id `source`. While they await a [lost undo](super::undos), the id causes
/// no rename, and no user gets the keys that were matched by it.
pub(crate) fn imports_supporting_id(usage: &Usage, source: &MachineId) -> SupportingImports {
    let stated = usage.source_imports.iter().find(|(id, _)| id.has_host_of(source));
    SupportingImports::of(stated.into_iter().flat_map(|(_, imports)| imports.clone()))
}
