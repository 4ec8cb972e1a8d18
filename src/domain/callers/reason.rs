//! Why a person does or does not get a key.

use std::fmt;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::Timestamp;
use strongroom_values::named;

/// The answer of the [rule](crate::ties). It is displayed as the rest of a sentence that begins with the person:
/// "gets the key, because ...".
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the texts below describe them")]
pub enum Reason {
    Assigned,
    SignedIn,
    Imported,
    Disabled,
    NeverUser,
    Withdrawn,
    Disputed,
    Removable,
    Resting,
    Suspended,
    ManyComputers,
    Proposed,
    TooFewDays,
    OtherKey,
    Ended(EndCause, Timestamp),
    OtherAccount,
    NoUser,
    OlderKey,
}

/// The three kinds of problem that an officer resolves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Problem {
    /// The key may belong to another computer. An officer accepts, moves or withdraws it.
    ConflictingKey,
    /// The device that sent the key may be a stranger's. An officer accepts or rejects it.
    UnverifiedDevice,
    /// No tie gives the key to this person. An officer assigns the user.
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

impl Reason {
    /// Every reason, the most informative first. Those for ended ties have the time 0.
    pub fn all() -> impl Iterator<Item = Self> {
        use Reason::*;
        let granting = [Assigned, SignedIn, Imported];
        let withholding =
            [Disabled, NeverUser, Withdrawn, Disputed, Removable, Resting, Suspended, ManyComputers];
        let ended = EndCause::ALL.map(|cause| Ended(cause, Timestamp(0)));
        let untied = [Proposed, TooFewDays, OtherKey, OlderKey];
        granting.into_iter().chain(withholding).chain(untied).chain(ended).chain([OtherAccount, NoUser])
    }

    /// If a person has several assignments, the reason with the lowest rank is the answer. Of two ends, it is the later.
    pub(crate) fn rank(self) -> (Option<usize>, u64) {
        let (kind, at) = match self {
            Self::Ended(_, at) => (Self::Ended(EndCause::Lapsed, Timestamp(0)), at),
            other => (other, Timestamp(0)),
        };
        (Self::all().position(|other| other == kind), u64::MAX - at.0)
    }

    /// Parses a [code](Self::code) or a [cause](Self::cause).
    pub fn from_code(code: &str) -> Option<Self> {
        Self::all().find(|reason| reason.code() == code || reason.cause() == code)
    }

    /// Finds the reason in the text of a refusal, for a journal entry, which stores only the text.
    pub fn in_refusal(text: &str) -> Option<Self> {
        Self::all().find(|reason| text.contains(&reason.to_string()))
    }

    /// Whether the person gets the key.
    pub fn gives_key(self) -> bool {
        matches!(self, Self::Assigned | Self::SignedIn | Self::Imported)
    }

    /// Whether somebody has deliberately decided that the person must not get the key. Nobody should then look for
    /// another way to give it to them.
    pub fn is_decided(self) -> bool {
        matches!(
            self,
            Self::NeverUser | Self::Disabled | Self::Ended(EndCause::Removed | EndCause::Released, _)
        )
    }

    /// The kind of problem; `None` if the person gets the key, or the refusal is intended.
    pub fn problem(self) -> Option<Problem> {
        match self {
            Self::Disputed => Some(Problem::ConflictingKey),
            Self::Withdrawn | Self::Removable | Self::Ended(EndCause::Retired | EndCause::Lost, _) => None,
            _ => (!self.gives_key() && !self.is_decided()).then_some(Problem::NoConfirmedUser),
        }
    }

    /// Its name in the field `reason` of the APIs.
    pub fn code(self) -> &'static str {
        self.words().0
    }

    /// Its name in the field `cause` of the APIs.
    pub fn cause(self) -> &'static str {
        self.words().1
    }

    fn words(self) -> (&'static str, &'static str, &'static str) {
        let same = |code, why| (code, code, why);
        match self {
            Self::Assigned => ("assigned", "assigned-by-officer", "an officer has assigned them"),
            Self::SignedIn => same("signed-in", "the computer has reported them as its user"),
            Self::Imported => ("imported", "named-by-import", "an import names them together with this key"),
            Self::Disabled => ("disabled", "account-disabled", "their account is disabled or expired"),
            Self::NeverUser => {
                ("never-user", "excluded-account", "the policy says that this account never becomes a user")
            }
            Self::Withdrawn => ("withdrawn", "key-withdrawn", "the key is withdrawn"),
            Self::Disputed => {
                ("disputed", "conflicting-key", "the key is disputed, and may be of another computer")
            }
            Self::Removable => {
                ("removable", "removable-drive", "it is of a removable drive, which may be somebody else's")
            }
            Self::Resting => same("resting", "the computer may have changed hands since they last signed in"),
            Self::Suspended => {
                same("suspended", "the cluster was restored from a backup, and they have not signed in since")
            }
            Self::ManyComputers => {
                same("many-computers", "they sign in to many computers, as a technician does")
            }
            Self::Proposed => {
                same("proposed", "an import names them for the computer, and no officer has confirmed it")
            }
            Self::TooFewDays => same("too-few-days", "they have not yet signed in on three days"),
            Self::OtherKey => same("other-key", "nothing shows that this key of the computer is theirs"),
            Self::OlderKey => {
                same("older-key", "the drive has a newer key, and this one may be from a previous owner")
            }
            Self::OtherAccount => ("other-account", "other-sid", "the user of this name has another SID"),
            Self::NoUser => {
                ("no-user", "no-assignment", "no device, import or officer has named them for this computer")
            }
            Self::Ended(cause, _) => same(
                cause.as_str(),
                match cause {
                    EndCause::Lapsed => "others use this computer now",
                    EndCause::NewVolume => "the key's drive was replaced or wiped",
                    EndCause::NewerImport => "a newer import names other users",
                    EndCause::Removed => "an officer has removed them from this computer",
                    EndCause::Released => "an officer has released their name, as for a leaver",
                    EndCause::DeviceGone => "the device that named them was revoked or rejected",
                    EndCause::Retired => "the computer was retired",
                    EndCause::Undone => "the import that named them was undone",
                    EndCause::Left => {
                        "the account of this name was disabled or replaced after it got the computer"
                    }
                    EndCause::Lost => "the computer was reported lost",
                },
            ),
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.gives_key() { "gets" } else { "does not get" };
        write!(f, "{verb} the key, because {}", self.words().2)
    }
}

/// Why an assignment or a tie ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum EndCause {
    /// Sign-ins show that somebody else has the computer now.
    Lapsed,
    /// The key's volume was replaced, or the key has moved to another computer.
    NewVolume,
    /// An import named other users.
    NewerImport,
    /// An officer removed the user from the computer.
    Removed,
    /// An officer released the user's name, as for a leaver.
    Released,
    /// The device that named the user was revoked, rejected or replaced.
    DeviceGone,
    /// The computer was retired.
    Retired,
    /// The imports that named the user were undone.
    Undone,
    /// The account was disabled or deleted, or its name has gone to another account.
    Left,
    /// The computer was reported lost.
    Lost,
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
    Left = "left",
    Lost = "lost",
);
