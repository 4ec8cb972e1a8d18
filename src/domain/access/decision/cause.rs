//! The answers of the decision.
//!
//! A [`Cause`] is never stored. The audit chain has the coarser [`Reason`] that it maps to, and the service finds the cause again when it
//! explains a refusal. So causes can be added or split without changing a stored format.

use strongroom_values::ids::Timestamp;

use self::Problem::{ConflictingKey, NoConfirmedUser, UnverifiedDevice};
use crate::access::records::assignments::EndCause;
use crate::access::records::reason::Reason;

/// The three kinds of problem that an officer resolves. Any other refusal is intended, such as that of a leaver or of a wiped disk's key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Problem {
    /// The key may belong to another computer. An officer accepts, moves or withdraws it.
    ConflictingKey,
    /// The device that sent the key may be a stranger's. An officer accepts or rejects it.
    UnverifiedDevice,
    /// Nothing confirms that this person uses the installation that has the key. An officer assigns the user.
    NoConfirmedUser,
}

impl Problem {
    /// Its name for programs.
    pub fn code(self) -> &'static str {
        match self {
            Self::ConflictingKey => "conflicting-key",
            Self::UnverifiedDevice => "unverified-device",
            Self::NoConfirmedUser => "no-confirmed-user",
        }
    }
}

/// Declares [`Cause`] from a table of the causes without a time: the name, the code, the stored reason and the kind of problem.
macro_rules! causes {
    ($($name:ident = $code:literal, $reason:ident, $problem:expr;)+) => {
        /// Why a person does or does not get a key. Each refusal has the name of its rule, which has an example.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[allow(missing_docs, reason = "the rules describe them")]
        pub enum Cause {
            $($name,)+
            AssignmentEnded(EndCause, Timestamp),
            EndedUnderOtherName(EndCause, Timestamp),
            LinkRemoved(Timestamp),
            AssignmentUndoneBeforeRestore(Timestamp),
        }

        impl Cause {
            const WITHOUT_TIME: &[Self] = &[$(Self::$name),+];

            fn row(self) -> (&'static str, Reason, Option<Problem>) {
                let ended = |code, cause, at| {
                    let reason = Reason::Ended(cause, at);
                    (code, reason, (!reason.is_decided() && cause != EndCause::Retired).then_some(NoConfirmedUser))
                };
                match self {
                    $(Self::$name => ($code, Reason::$reason, $problem),)+
                    Self::AssignmentEnded(cause, at) => ended(cause.as_str(), cause, at),
                    Self::EndedUnderOtherName(cause, at) => ended("ended-under-other-name", cause, at),
                    Self::LinkRemoved(at) => ended("link-removed", EndCause::NewerImport, at),
                    Self::AssignmentUndoneBeforeRestore(at) => {
                        ended("assignment-undone-before-restore", EndCause::Undone, at)
                    }
                }
            }
        }
    };
}

causes! {
    AssignedByOfficer = "assigned-by-officer", Assigned, None;
    PrimaryUser = "primary-user", MainUser, None;
    SignedIn = "signed-in", SignedIn, None;
    NamedByImport = "named-by-import", Imported, None;
    NoAssignment = "no-assignment", NoUser, Some(NoConfirmedUser);
    AccountDisabled = "account-disabled", Disabled, None;
    OtherSid = "other-sid", OtherAccount, Some(NoConfirmedUser);
    ExcludedAccount = "excluded-account", NeverUser, None;
    MixedRecord = "mixed-record", OtherInstallation, Some(ConflictingKey);
    UnreviewedKey = "unreviewed-key", OtherInstallation, Some(ConflictingKey);
    NotAssignedSinceReview = "not-assigned-since-review", OtherInstallation, Some(NoConfirmedUser);
    ReinstalledBeforeRestore = "reinstalled-before-restore", OtherInstallation, Some(NoConfirmedUser);
    KeyWithdrawn = "key-withdrawn", Withdrawn, None;
    RemovableDrive = "removable-drive", Removable, None;
    RotatedBeforeAssignment = "rotated-before-assignment", BeforeTheirTime, None;
    LeftBeforeAssignment = "left-before-assignment", BeforeTheirTime, None;
    ConflictingKey = "conflicting-key", Disputed, Some(ConflictingKey);
    LockedDrive = "locked-drive", Locked, None;
    OtherInstallation = "other-installation", OtherInstallation, Some(NoConfirmedUser);
    LaterInstallation = "later-installation", OtherInstallation, Some(NoConfirmedUser);
    TwoComputers = "two-computers", OtherInstallation, Some(NoConfirmedUser);
    UnverifiedDevice = "unverified-device", Unconfirmed, Some(UnverifiedDevice);
    RejectedDevice = "rejected-device", Unconfirmed, None;
    SalvagedKey = "salvaged-key", Unconfirmed, Some(ConflictingKey);
    NotSentByTheirDevice = "not-sent-by-their-device", Unconfirmed, Some(NoConfirmedUser);
    ImportedRemovableDrive = "imported-removable-drive", Removable, None;
    ArchivedKey = "archived-key", BeforeTheirTime, None;
    OwnerChangeAwaitsApproval = "owner-change-awaits-approval", OtherInstallation, Some(NoConfirmedUser);
    DuplicateName = "duplicate-name", BeforeTheirTime, Some(ConflictingKey);
    KeyUndoneBeforeRestore = "key-undone-before-restore", OtherInstallation, Some(ConflictingKey);
    OtherEntraDevice = "other-entra-device", OtherInstallation, Some(NoConfirmedUser);
    ImportPredatesReinstall = "import-predates-reinstall", OtherInstallation, Some(NoConfirmedUser);
    ReinstalledUnderOtherName = "reinstalled-under-other-name", OtherInstallation, Some(NoConfirmedUser);
    WipedDisk = "wiped-disk", BeforeTheirTime, None;
}

impl Cause {
    /// One cause for each [code](Self::code). Those of ended assignments have no time.
    pub fn all() -> impl Iterator<Item = Self> {
        let never = Timestamp(0);
        let ended = EndCause::ALL.map(|cause| Self::AssignmentEnded(cause, never));
        let ended_by_rare_rules = [
            Self::EndedUnderOtherName(EndCause::Removed, never),
            Self::LinkRemoved(never),
            Self::AssignmentUndoneBeforeRestore(never),
        ];
        Self::WITHOUT_TIME.iter().copied().chain(ended).chain(ended_by_rare_rules)
    }

    /// Reads a [code](Self::code).
    pub fn from_code(code: &str) -> Option<Self> {
        Self::all().find(|cause| cause.code() == code)
    }

    /// Its name for programs. That of an ended assignment says how it ended, such as `lapsed`.
    pub fn code(self) -> &'static str {
        self.row().0
    }

    /// The reason that is stored, and that released programs know.
    pub fn reason(self) -> Reason {
        self.row().1
    }

    /// The kind of problem; `None` if the person gets the key, or the refusal is intended.
    pub fn problem(self) -> Option<Problem> {
        self.row().2
    }

    /// Whether the person gets the key.
    pub fn gives_key(self) -> bool {
        self.reason().gives_key()
    }
}
