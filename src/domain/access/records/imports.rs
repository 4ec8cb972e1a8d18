//! TODO

use serde::{Deserialize, Serialize};

use super::assignments::AssignedBy;
use super::machine_access::MachineAccess;
use crate::values::ids::{RequestId, Timestamp, UserName};

/// The id for a statement about a forgotten person. It names nobody, and only keeps a time at which that person had the
/// machine.
pub(crate) const FORGOTTEN: RequestId = RequestId(uuid::Uuid::max());

/// What one row of an import said about the users of a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportStatement {
    /// The import.
    pub import: RequestId,
    /// When it was said.
    pub at: Timestamp,
    /// The users; none if the import only named the machine.
    pub users: Vec<UserName>,
    /// When the key in the row was made.
    pub made_at: Option<Timestamp>,
    /// The row had a key that was not stored before.
    pub has_new_key: bool,
    /// It overrules the statements of earlier imports.
    pub overrules: bool,
}

impl ImportStatement {
    pub(crate) fn without_users(import: RequestId, at: Timestamp, made_at: Option<Timestamp>) -> Self {
        Self { import, at, users: Vec::new(), made_at, has_new_key: false, overrules: false }
    }

    pub(crate) fn is_of_forgotten_person(&self) -> bool {
        self.import == FORGOTTEN
    }

    pub(crate) fn says_the_same(&self, other: &Self) -> bool {
        (&self.users, self.is_of_forgotten_person()) == (&other.users, other.is_of_forgotten_person())
            && (self.users.is_empty() || self.made_at == other.made_at)
    }
}

/// The statements since the last import that overrules.
pub(crate) fn in_effect(all: &[ImportStatement]) -> &[ImportStatement] {
    let overruling = all.iter().rfind(|own| own.overrules && !own.users.is_empty());
    let first = overruling.and_then(|last| all.iter().position(|own| own.import == last.import));
    &all[first.unwrap_or(0)..]
}

/// The date and the users of each statement in effect that has both. A forgotten person gives a date without users.
pub(crate) fn dated_users(all: &[ImportStatement]) -> impl Iterator<Item = (Timestamp, &[UserName])> {
    let forgotten = all.iter().filter(|own| own.is_of_forgotten_person());
    let named = in_effect(all).iter().filter(|own| !own.users.is_empty());
    forgotten.chain(named).filter_map(|own| Some((own.made_at?, &own.users[..])))
}

impl MachineAccess {
    /// Whether `import` has named the machine.
    pub fn is_named_by(&self, import: RequestId) -> bool {
        self.imports.iter().any(|old| old.import == import)
    }

    /// Whether `import` is the last that has named a current user. Its statement may have made room for others.
    #[doc(hidden)]
    pub fn has_user_of(&self, import: RequestId) -> bool {
        self.current().any(|own| matches!(own.source, AssignedBy::Import { run, .. } if run == import))
    }

    /// The import of each statement about the machine.
    pub(crate) fn named_by(&self) -> impl Iterator<Item = RequestId> {
        self.imports.iter().filter(|own| !own.is_of_forgotten_person()).map(|own| own.import)
    }

    pub(crate) fn has_forgotten_person(&self) -> bool {
        self.imports.iter().any(ImportStatement::is_of_forgotten_person)
    }

    /// Whether an assignment or a statement has one of `names`.
    pub fn mentions(&self, names: &[UserName]) -> bool {
        let imported = self.imports.iter().flat_map(|own| &own.users);
        self.assignments.iter().map(|own| &own.user).chain(imported).any(|user| names.contains(user))
    }
}

/// The dropped copies of a statement that keeps other users out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Repetitions {
    /// What they said.
    pub statement: ImportStatement,
    /// The newest ones, in order: the time and the import.
    pub copies: Vec<(Timestamp, RequestId)>,
    /// The time of the newest one that is not remembered.
    pub unrecorded_at: Option<Timestamp>,
}
