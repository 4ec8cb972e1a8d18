//! Assignments: the links between people and a computer.
//!
//! An assignment that has ended does not come back when its source repeats old information. Otherwise a nightly import
//! of a stale directory would restore every expired user, and the next report would undo an officer's removal.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{DeviceId, Identity, RequestId, Timestamp, UserName};
use strongroom_values::named;

/// The link between a person and a computer.
///
/// For example, Ada signs in on 1 May while her laptop is offline, the report arrives on 3 May, and she signs in again
/// on 9 May. Then `first` is 1 May, `rights_from` is 3 May, and `last` is 9 May.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The person, as the source names them.
    pub user: UserName,
    /// The device, import or officer that made the assignment.
    pub source: AssignedBy,
    /// When the source first saw the user. For an import, this is the date of the row's key if the row has one, and
    /// otherwise the time of the import.
    pub first: Timestamp,
    /// When the source last saw the user.
    pub last: Timestamp,
    /// When the cluster learnt of the assignment, by the cluster's own clock. The assignment grants no key that was
    /// already retired then, whatever a device's clock says.
    pub rights_from: Timestamp,
    /// When and why the assignment ended; `None` while it is current.
    pub end: Option<(Timestamp, EndCause)>,
    /// The source still names the user: no later report or import has left the user out. No
    /// import clears this flag after an officer has removed the user.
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
    /// The assignment expired: the user was not seen for a long time, and is not the primary user.
    Lapsed,
    /// The computer got a new system volume, as after a reinstallation.
    NewVolume,
    /// A newer import named other users.
    NewerImport,
    /// An officer removed the user from the computer.
    Removed,
    /// An officer released the user's name, as for a leaver.
    Released,
    /// The device that named the user was revoked, rejected or replaced.
    DeviceGone,
    /// The computer was retired.
    Retired,
    /// The import was undone, or corrected by another. The assignment stays stored, because an approval rule that names
    /// its user may still apply to the computer.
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
    /// Whether the cause shows that the user no longer has the computer. A revoked device or a retirement, for example,
    /// says nothing about the user.
    pub(crate) fn is_about_user(self) -> bool {
        matches!(self, Self::Lapsed | Self::NewVolume | Self::Removed | Self::Released)
    }
}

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

    pub(crate) fn is_officer(&self) -> bool {
        matches!(self, Self::Officer(_))
    }

    /// Whether an import has made the assignment.
    pub fn is_import(&self) -> bool {
        matches!(self, Self::Import { .. })
    }
}

impl Assignment {
    /// An assignment whose user was seen at `seen`.
    pub fn new(user: UserName, source: AssignedBy, seen: Timestamp, rights_from: Timestamp) -> Self {
        Self { user, source, first: seen, last: seen, rights_from, end: None, is_still_named: true }
    }

    /// Since when the user has had the computer. For an import, the dates of the imported keys tell that.
    pub(crate) fn held_since(&self) -> Timestamp {
        if self.source.is_import() { self.first } else { self.rights_from }
    }

    /// When an officer removed the user or released the name.
    pub fn ended_by_officer(&self) -> Option<Timestamp> {
        self.end
            .filter(|(_, cause)| matches!(cause, EndCause::Removed | EndCause::Released))
            .map(|(at, _)| at)
    }

    /// When the assignment ended, if an import, an undo or a reactivation of the computer may bring it back.
    pub(crate) fn reversible_end(&self) -> Option<Timestamp> {
        let (at, cause) = self.end?;
        matches!(cause, EndCause::NewerImport | EndCause::Retired | EndCause::Undone).then_some(at)
    }

    /// Whether an officer ended the assignment, and its source still names the user.
    pub(crate) fn is_blocked_by_officer(&self) -> bool {
        self.is_still_named && self.ended_by_officer().is_some()
    }

    /// Whether an officer has ended this assignment, and `source` may therefore not assign the user again.
    ///
    /// A device may reassign a removed user whom an import had assigned, and the reverse. Neither may do so if an
    /// officer had made the assignment, or has released the name.
    pub(crate) fn blocks_reassignment(&self, source: &AssignedBy) -> bool {
        let blocks_every_source = matches!(self.source, AssignedBy::Officer(_))
            || matches!(self.end, Some((_, EndCause::Released)));
        self.is_blocked_by_officer() && (blocks_every_source || self.source.is_import() == source.is_import())
    }

    /// Whether an officer has removed the user, and has not assigned them again.
    pub(crate) fn is_removed(&self) -> bool {
        self.is_still_named && matches!(self.end, Some((_, EndCause::Removed)))
    }

    /// Whether an import made the assignment, and later imports no longer continue it.
    pub fn is_replaced(&self) -> bool {
        self.source.is_import() && !self.is_still_named
    }

    /// Whether it has ended because its import was undone.
    pub fn is_undone(&self) -> bool {
        matches!(self.end, Some((_, EndCause::Undone)))
    }

    /// Whether an import has made it, from a row with the date of a key.
    pub fn is_dated(&self) -> bool {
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
