//! Why a person does or does not get a key.

use std::fmt;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::Timestamp;

use super::assignments::EndCause;

/// The result of the decision whether a person gets a key. It is displayed as the rest of a sentence that begins with
/// the person: "gets the key, because ...".
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Reason {
    /// Granted: an officer has assigned the person.
    Assigned,
    /// Granted: the person is the computer's primary user.
    MainUser,
    /// Granted: the person has signed in recently.
    SignedIn,
    /// Granted: an import names the person.
    Imported,
    /// The key is withdrawn.
    Withdrawn,
    /// The key is disputed, and the person's own device has not sent it.
    Disputed,
    /// The key belongs to a removable drive.
    Removable,
    /// The drive was locked whenever the person had the computer.
    Locked,
    /// The key was replaced, or its disk had left, before the person got the computer.
    BeforeTheirTime,
    /// The key is not known to belong to this computer: an unverified device has sent it, or it was salvaged.
    Unconfirmed,
    /// The key belongs to an installation other than the person's.
    OtherInstallation,
    /// The policy lists the person among the accounts that never become users (`users.never`).
    NeverUser,
    /// The assigned user has the same name but another SID.
    OtherAccount,
    /// The person's assignment has ended.
    Ended(EndCause, Timestamp),
    /// No device, import or officer has named the person for this computer.
    NoUser,
    /// The person's account is disabled or expired.
    Disabled,
}

impl Reason {
    /// Every reason. Those for ended assignments have the time 0.
    pub fn all() -> impl Iterator<Item = Self> {
        use Reason::*;
        let granting = [Assigned, MainUser, SignedIn, Imported];
        let about_key =
            [Withdrawn, Disputed, Removable, Locked, BeforeTheirTime, Unconfirmed, OtherInstallation];
        let ended = EndCause::ALL.map(|cause| Ended(cause, Timestamp(0)));
        granting
            .into_iter()
            .chain(about_key)
            .chain([NeverUser, OtherAccount, NoUser])
            .chain(ended)
            .chain([Disabled])
    }

    /// Parses a [code](Self::code).
    pub fn from_code(code: &str) -> Option<Self> {
        Self::all().find(|reason| reason.code() == code)
    }

    /// Finds the reason in the text of a refusal, for a journal entry, which stores only the text.
    pub fn in_refusal(text: &str) -> Option<Self> {
        Self::all().find(|reason| text.contains(&reason.to_string()))
    }

    /// Whether the person gets the key.
    pub fn gives_key(self) -> bool {
        matches!(self, Self::Assigned | Self::MainUser | Self::SignedIn | Self::Imported)
    }

    /// Whether somebody has deliberately decided that the person must not get the key. Nobody should then look for
    /// another way to give it to them.
    pub fn is_decided(self) -> bool {
        matches!(
            self,
            Self::NeverUser | Self::Disabled | Self::Ended(EndCause::Removed | EndCause::Released, _)
        )
    }

    /// The machine-readable name. For an ended assignment, this is the name of the cause.
    pub fn code(self) -> &'static str {
        match self {
            Self::Assigned => "assigned",
            Self::MainUser => "main-user",
            Self::SignedIn => "signed-in",
            Self::Imported => "imported",
            Self::Withdrawn => "withdrawn",
            Self::Disputed => "disputed",
            Self::Removable => "removable",
            Self::Locked => "locked",
            Self::BeforeTheirTime => "before-their-time",
            Self::Unconfirmed => "unconfirmed",
            Self::OtherInstallation => "other-installation",
            Self::NeverUser => "never-user",
            Self::OtherAccount => "other-account",
            Self::Ended(cause, _) => cause.as_str(),
            Self::NoUser => "no-user",
            Self::Disabled => "disabled",
        }
    }

    /// If a person has several assignments, the reason with the greatest rank is the answer.
    pub(crate) fn rank(self) -> (u8, Timestamp) {
        let rank = match self {
            Self::Assigned => 9,
            Self::MainUser => 8,
            Self::SignedIn => 7,
            Self::Imported => 6,
            Self::Withdrawn | Self::Disputed | Self::Removable | Self::Locked | Self::BeforeTheirTime => 5,
            Self::Unconfirmed => 4,
            Self::OtherInstallation | Self::NeverUser | Self::Disabled => 3,
            Self::Ended(_, at) => return (2, at),
            Self::OtherAccount => 1,
            Self::NoUser => 0,
        };
        (rank, Timestamp(0))
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let why = match self {
            Self::Assigned => "an officer has assigned them",
            Self::MainUser => "they are the main user of this computer",
            Self::SignedIn => "they have signed in lately",
            Self::Imported => "an import names them",
            Self::Withdrawn => "the key is withdrawn",
            Self::Disputed => "the key is disputed, and may be of another computer",
            Self::Removable => "it is of a removable drive, which may be somebody else's",
            Self::Locked => "its drive has been locked whenever they had this computer",
            Self::BeforeTheirTime => "it was out of use before they got this computer",
            Self::Unconfirmed => "nothing shows yet that it is of their computer",
            Self::OtherInstallation => "they have not signed in on the installation that has this key",
            Self::NeverUser => "the policy says that this account never becomes a user",
            Self::Disabled => "their account is disabled or expired",
            Self::OtherAccount => "the user of this name has another SID",
            Self::NoUser => "no device, import or officer has named them for this computer",
            Self::Ended(EndCause::Lapsed, _) => {
                "others use this computer, and they have not signed in for long"
            }
            Self::Ended(EndCause::NewVolume, _) => "the computer was installed anew",
            Self::Ended(EndCause::NewerImport, _) => "a newer import names other users",
            Self::Ended(EndCause::Removed, _) => "an officer has removed them from this computer",
            Self::Ended(EndCause::Released, _) => "an officer has released their name, as for a leaver",
            Self::Ended(EndCause::DeviceGone, _) => "the device that named them was revoked or rejected",
            Self::Ended(EndCause::Retired, _) => "the computer was retired",
            Self::Ended(EndCause::Undone, _) => "the import that named them was undone",
        };
        write!(f, "{} the key, because {why}", if self.gives_key() { "gets" } else { "does not get" })
    }
}
