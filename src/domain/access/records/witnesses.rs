//! The imports on which a fact rests, and the undos that only a lost history has seen.

use serde::{Deserialize, Serialize};

use super::usage::Usage;
use crate::keys::sources::CLAIMS_MAX;
use crate::values::ids::{MachineId, RequestId};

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
}

/// The imports that have given a machine the id `source`. While they await a lost undo, the id leads to no rename, and no user gets
/// the keys that came by it.
pub(crate) fn witnesses_of_id(usage: &Usage, source: &MachineId) -> Witnesses {
    let stated = usage.source_imports.iter().find(|(id, _)| id.has_host_of(source));
    Witnesses::of(stated.into_iter().flat_map(|(_, all)| all.clone()))
}
