//! Assignments and ties. An *assignment* says that a device, an import or an officer has named a person for a computer. It gives
//! no key by itself: only its *ties* do, each for one key. An imported assignment without a tie is a *proposal*.
//!
//! What has ended stays stored, so that a source which repeats itself cannot bring it back.

use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{DeviceId, Identity, KeyId, RequestId, Timestamp, UserName};
use uuid::Uuid;

use super::mentions::Mention;
use crate::callers::reason::EndCause;

/// Most ties of one assignment. The oldest is dropped first.
pub const TIES_MAX: usize = 32;

/// The assignments of one computer, including the ended ones, in the order in which they were made.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignments(pub Vec<Assignment>);

/// One person on one computer, as one source has named them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The name that lists show.
    pub user: UserName,
    /// The person's other names in the same message, such as a SID and a UPN.
    pub other_names: Vec<UserName>,
    /// The account's SID, from the message or from the directory. Nobody with another SID is this person.
    pub sid: Option<UserName>,
    /// Who named the person.
    pub source: AssignedBy,
    /// When the cluster learnt of it.
    pub first: Timestamp,
    /// The last sign that the person has the computer: a sign-in, an officer's word, or a new tie. A repeated row is none.
    pub last: Timestamp,
    /// The last sign-in on each of the latest days of use, the oldest first.
    pub days: Vec<Timestamp>,
    /// The keys that the person gets, or once got.
    pub ties: Vec<Tie>,
    /// The computer may have changed hands, so the ties give no key until the person signs in again.
    pub is_resting: bool,
    /// When and why it ended, together with all its ties; `None` while it is current.
    pub end: Option<End>,
    /// The import that ended it.
    pub ended_by: Option<RequestId>,
    /// The sources that name the person although it has ended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mentions: Vec<Mention>,
}

/// The right of one account to one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tie {
    /// The key.
    pub key: KeyId,
    /// When the tie was made.
    pub since: Timestamp,
    /// The time of the newest evidence for it. A restore suspends the ties whose evidence is older.
    pub confirmed_at: Timestamp,
    /// The imports that have stated it.
    pub imports: Imports,
    /// When and why it ended before its assignment did.
    pub end: Option<End>,
    /// The import that has ended it.
    #[serde(default)]
    pub ended_by: Option<RequestId>,
}

/// When and why an assignment or a tie ended.
pub type End = (Timestamp, EndCause);

/// The source of an assignment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AssignedBy {
    /// A report, an escrow or a check-in. `None` for a caller whose certificate was issued by hand.
    Device(Option<DeviceId>),
    /// Imports.
    Import {
        /// Those that have named the person.
        imports: Imports,
        /// The source's own ID for the computer, if the row has one.
        object: Option<Uuid>,
    },
    /// An officer.
    Officer(Identity),
}

/// The first and the latest import that have stated something. It is taken back once both are undone.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Imports(pub Vec<RequestId>);

impl AssignedBy {
    /// The device that made the assignment, if the cluster can tell it from other devices with the same name.
    pub fn device(&self) -> Option<DeviceId> {
        if let Self::Device(device) = self { *device } else { None }
    }

    /// `device`, `import` or `officer`.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Device(_) => "device",
            Self::Import { .. } => "import",
            Self::Officer(_) => "officer",
        }
    }

    /// Whether sign-ins have made the assignment.
    pub fn is_device(&self) -> bool {
        matches!(self, Self::Device(_))
    }

    /// Whether an import has made the assignment.
    pub fn is_import(&self) -> bool {
        matches!(self, Self::Import { .. })
    }

    /// Whether an officer has made the assignment.
    pub fn is_officer(&self) -> bool {
        matches!(self, Self::Officer(_))
    }

    /// Whether an import has made the assignment, from a row with this source's ID for the computer, or likewise without one.
    pub fn is_object(&self, id: Option<Uuid>) -> bool {
        matches!(self, Self::Import { object, .. } if *object == id)
    }

    /// The ID that its source has for the computer.
    pub fn object(&self) -> Option<Uuid> {
        if let Self::Import { object, .. } = self { *object } else { None }
    }

    /// The first import that has named the person, unless all of them are undone.
    pub(super) fn first_import(&self) -> Option<RequestId> {
        if let Self::Import { imports, .. } = self { imports.0.first().copied() } else { None }
    }

    /// Whether `import` is one of the imports that the assignment rests on.
    pub fn has_import(&self, import: RequestId) -> bool {
        matches!(self, Self::Import { imports, .. } if imports.0.contains(&import))
    }
}

impl Imports {
    /// Makes `import` the latest.
    pub(crate) fn add(&mut self, import: RequestId) {
        if !self.0.contains(&import) {
            self.0.truncate(1);
            self.0.push(import);
        }
    }

    /// Removes `import`. Returns whether it was the last one.
    pub(crate) fn undo(&mut self, import: RequestId) -> bool {
        self.0.extract_if(.., |listed| *listed == import).count() > 0 && self.0.is_empty()
    }
}

impl Assignment {
    /// An assignment without ties.
    pub fn new(user: UserName, source: AssignedBy, at: Timestamp) -> Self {
        Self {
            user,
            other_names: Vec::new(),
            sid: None,
            source,
            first: at,
            last: at,
            days: Vec::new(),
            ties: Vec::new(),
            is_resting: false,
            end: None,
            ended_by: None,
            mentions: Vec::new(),
        }
    }

    /// The names that the source has given the person, the shown one last.
    pub fn names(&self) -> impl Iterator<Item = &UserName> + Clone {
        self.other_names.iter().chain([&self.user])
    }

    /// Whether the person has one of `names`.
    pub fn is_called(&self, names: &[UserName]) -> bool {
        self.names().any(|name| names.contains(name))
    }

    /// The tie to `key`, even if it has ended.
    pub fn tie(&self, key: KeyId) -> Option<&Tie> {
        self.ties.iter().find(|tie| tie.key == key)
    }

    /// The ties that have not ended.
    pub fn live_ties(&self) -> impl Iterator<Item = &Tie> {
        self.ties.iter().filter(|tie| self.end.or(tie.end).is_none())
    }

    /// When the oldest of those was made.
    pub fn tied_since(&self) -> Option<Timestamp> {
        self.live_ties().map(|tie| tie.since).min()
    }

    /// Whether it has a tie to `key` that has not ended.
    pub fn holds(&self, key: KeyId) -> bool {
        self.live_ties().any(|tie| tie.key == key)
    }

    /// Whether it is current, comes from an import, and waits for an officer to confirm it.
    pub fn is_proposal(&self) -> bool {
        self.end.is_none() && self.source.is_import() && self.live_ties().next().is_none()
    }

    /// When an officer removed the user or released the name.
    pub fn ended_by_officer(&self) -> Option<Timestamp> {
        self.end
            .filter(|(_, cause)| matches!(cause, EndCause::Removed | EndCause::Released))
            .map(|(at, _)| at)
    }

    /// Whether it has ended because its imports were undone.
    pub fn is_undone(&self) -> bool {
        matches!(self.end, Some((_, EndCause::Undone)))
    }
}

impl Tie {
    /// A tie that is made at the time `at`, on evidence of that time.
    pub fn new(key: KeyId, at: Timestamp) -> Self {
        Self { key, since: at, confirmed_at: at, imports: Imports::default(), end: None, ended_by: None }
    }

    pub(crate) fn is_stated_by(&self, import: RequestId) -> bool {
        self.imports.0.contains(&import)
    }
}

impl Deref for Assignments {
    type Target = Vec<Assignment>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Assignments {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}
