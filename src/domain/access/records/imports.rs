//! *Statements*: what each import said about the users of a computer. They are stored so that an undo can replay the
//! remaining imports, as `access::updates::import::statements` explains.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{RequestId, Timestamp, UserName};

use super::assignments::AssignedBy;
use super::machine_access::MachineAccess;

/// The import id of a statement about an erased person. Such a statement names nobody, and only keeps a time at which
/// that person had the computer.
pub const FORGOTTEN: RequestId = RequestId(uuid::Uuid::max());

/// What one row of an import said about the users of a computer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportStatement {
    /// The import.
    pub import: RequestId,
    /// When the row was imported.
    pub at: Timestamp,
    /// The users; empty if the row only named the computer.
    pub users: Vec<UserName>,
    /// When the key in the row was created, if the row says so. This may be years before `at`.
    pub made_at: Option<Timestamp>,
    /// The row had a key that was not stored before.
    pub has_new_key: bool,
    /// The import is a correction, which overrules the statements of earlier imports.
    pub overrules: bool,
}

impl ImportStatement {
    /// A row of `import` that names nobody.
    pub fn without_users(import: RequestId, at: Timestamp, made_at: Option<Timestamp>) -> Self {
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

/// The statements from the last overruling import onwards, or all of them if no import overrules.
pub(crate) fn in_effect(statements: &[ImportStatement]) -> &[ImportStatement] {
    let overruling = statements.iter().rfind(|statement| statement.overrules && !statement.users.is_empty());
    let first =
        overruling.and_then(|last| statements.iter().position(|statement| statement.import == last.import));
    &statements[first.unwrap_or(0)..]
}

/// The key date and the users of each statement in effect that has both. An erased person gives a date without users.
pub(crate) fn dated_users(statements: &[ImportStatement]) -> impl Iterator<Item = (Timestamp, &[UserName])> {
    let forgotten = statements.iter().filter(|statement| statement.is_of_forgotten_person());
    let named = in_effect(statements).iter().filter(|statement| !statement.users.is_empty());
    forgotten.chain(named).filter_map(|statement| Some((statement.made_at?, &statement.users[..])))
}

impl MachineAccess {
    /// Whether `import` has named the computer.
    pub fn is_named_by(&self, import: RequestId) -> bool {
        self.imports.iter().any(|statement| statement.import == import)
    }

    /// Whether `import` is the last import that named one of the current users. This can be true even if its statement
    /// was dropped to make room for others.
    pub fn has_user_of(&self, import: RequestId) -> bool {
        self.current()
            .any(|assignment| matches!(assignment.source, AssignedBy::Import { run, .. } if run == import))
    }

    /// The import of each statement about the computer.
    pub fn named_by(&self) -> impl Iterator<Item = RequestId> {
        self.imports
            .iter()
            .filter(|statement| !statement.is_of_forgotten_person())
            .map(|statement| statement.import)
    }

    /// Whether an import has named somebody whose names were erased since.
    pub fn has_forgotten_person(&self) -> bool {
        self.imports.iter().any(ImportStatement::is_of_forgotten_person)
    }

    /// Whether an assignment or a statement has one of `names`.
    pub fn mentions(&self, names: &[UserName]) -> bool {
        let imported = self.imports.iter().flat_map(|statement| &statement.users);
        self.assignments
            .iter()
            .map(|assignment| &assignment.user)
            .chain(imported)
            .any(|user| names.contains(user))
    }
}

/// The dropped copies of a repeated statement that has replaced other users. An undo needs them, so that those users do
/// not return; see `access::updates::import::repetitions`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Repetitions {
    /// What the copies said.
    pub statement: ImportStatement,
    /// The time and the import of the most recent copies, the oldest first.
    pub copies: Vec<(Timestamp, RequestId)>,
    /// The time of the newest copy that no longer fits into `copies`.
    pub unrecorded_at: Option<Timestamp>,
}
