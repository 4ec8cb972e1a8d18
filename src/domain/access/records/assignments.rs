//! Assignments: the links between people and a machine.
//!
//! An assignment that has ended does not come back when its source repeats old information. Otherwise a nightly import
//! of a stale directory would undo every lapse, and the next report would undo an officer's removal.

use serde::{Deserialize, Serialize};

use crate::machines::USERS_PER_MACHINE_MAX;
use crate::values::ids::{DeviceId, Identity, RequestId, Timestamp, UserName};
use crate::values::named::named;

/// Most assignments of a machine up to feature level 12, the ended ones included.
pub const ASSIGNMENTS_MAX: usize = USERS_PER_MACHINE_MAX;

/// The link between a person and a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The person, as the source names them.
    pub user: UserName,
    /// Who made it.
    pub source: AssignedBy,
    /// The first time at which the source saw the user.
    pub first: Timestamp,
    /// The last such time.
    pub last: Timestamp,
    /// When the cluster learnt of it. It grants no key that was already retired then, whatever a device's clock says.
    pub rights_from: Timestamp,
    /// When and why it ended.
    pub end: Option<(Timestamp, EndCause)>,
    /// The source still names the user: no later report or import has left the user out. From feature level 13 on, no import
    /// clears this after a removal.
    pub is_still_named: bool,
}

/// The source of an assignment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AssignedBy {
    /// A report, an escrow or a check-in. `None` for a caller whose certificate was issued by hand.
    Device(Option<DeviceId>),
    /// An import.
    Import {
        /// The last import that named or dropped the user. All rows of one file have the same id.
        run: RequestId,
        /// [`Assignment::last`] is the date of a key in the file, and not the time of the import.
        is_dated: bool,
    },
    /// An officer.
    Officer(Identity),
}

/// Why an assignment ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum EndCause {
    /// The user was not seen for long, and is not the main user.
    Lapsed,
    /// The machine got a new system volume.
    NewVolume,
    /// A newer import named other users.
    NewerImport,
    /// An officer removed it.
    Removed,
    /// An officer released the user's name.
    Released,
    /// Its device was revoked, rejected or replaced.
    DeviceGone,
    /// The machine was retired.
    Retired,
    /// Its import was undone, or corrected by another. It is kept because it may put the machine under an approval rule.
    Undone,
}

named!(EndCause:
    Lapsed = "lapsed",
    NewVolume = "new-volume",
    NewerImport = "newer-import",
    Removed = "removed",
    Released = "released",
    DeviceGone = "device-gone",
    Retired = "retired",
    Undone = "undone",
);

impl EndCause {
    /// The end of a device, or of the machine's use, says nothing about the user.
    pub(crate) fn is_about_user(self) -> bool {
        matches!(self, Self::Lapsed | Self::NewVolume | Self::Removed | Self::Released)
    }
}

impl AssignedBy {
    /// The device, if the cluster can tell it from others of the same name.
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

    pub(crate) fn is_officer(&self) -> bool {
        matches!(self, Self::Officer(_))
    }

    pub(crate) fn is_import(&self) -> bool {
        matches!(self, Self::Import { .. })
    }
}

impl Assignment {
    /// An assignment whose user was seen at `seen`.
    pub(crate) fn new(user: UserName, source: AssignedBy, seen: Timestamp, rights_from: Timestamp) -> Self {
        Self { user, source, first: seen, last: seen, rights_from, end: None, is_still_named: true }
    }

    /// Since when its user has had the machine. For an import, the dates of its keys tell that.
    pub(crate) fn held_since(&self) -> Timestamp {
        if self.source.is_import() { self.first } else { self.rights_from }
    }

    /// When an officer ended it.
    pub(crate) fn ended_by_officer(&self) -> Option<Timestamp> {
        self.end
            .filter(|(_, cause)| matches!(cause, EndCause::Removed | EndCause::Released))
            .map(|(at, _)| at)
    }

    /// When it ended, if an import, an undo or a reactivation may bring it back.
    pub(crate) fn reversible_end(&self) -> Option<Timestamp> {
        let (at, cause) = self.end?;
        matches!(cause, EndCause::NewerImport | EndCause::Retired | EndCause::Undone).then_some(at)
    }

    /// Whether an officer ended it, and its source still names the user.
    pub(crate) fn is_blocked_by_officer(&self) -> bool {
        self.is_still_named && self.ended_by_officer().is_some()
    }

    /// Whether an officer has ended it, and `source` may therefore not assign its user again.
    ///
    /// A device may reassign a removed user whom an import had assigned, and the reverse. Neither may if an officer had
    /// made the assignment, or has released the name.
    pub(crate) fn blocks_reassignment(&self, source: &AssignedBy) -> bool {
        let is_against_all = matches!(self.source, AssignedBy::Officer(_))
            || matches!(self.end, Some((_, EndCause::Released)));
        self.is_blocked_by_officer() && (is_against_all || self.source.is_import() == source.is_import())
    }

    /// Whether an officer has removed its user, and has not assigned them again.
    pub(crate) fn is_removed(&self) -> bool {
        self.is_still_named && matches!(self.end, Some((_, EndCause::Removed)))
    }

    /// Whether it is of an import, and later imports no longer continue it.
    pub(crate) fn is_replaced(&self) -> bool {
        self.source.is_import() && !self.is_still_named
    }

    pub(crate) fn is_undone(&self) -> bool {
        matches!(self.end, Some((_, EndCause::Undone)))
    }

    pub(crate) fn is_dated(&self) -> bool {
        matches!(self.source, AssignedBy::Import { is_dated: true, .. })
    }

    /// Whether [`Assignment::first`] is the date of an imported key. A later row without a date does not change that.
    pub(crate) fn starts_at_key_date(&self) -> bool {
        self.is_dated() || (self.source.is_import() && self.first < self.rights_from)
    }

    pub(crate) fn extend_to(&mut self, seen: Timestamp) {
        (self.first, self.last) = (self.first.min(seen), self.last.max(seen));
    }
}
