//! The denials of a reveal, their texts and their causes.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{RequestId, Role, Timestamp};
use strongroom_values::refusal::Refusal;
use strongroom_values::secrets::SecretKind;

use super::reason::Reason;

/// Most audited denials of one person within an hour. Further requests are refused without being evaluated, so that
/// nobody can guess who uses a computer by trying names, or fill the audit trail and the stored requests.
///
/// Requests for approval count too, and so do escrows that contradict a stored key. The block is by account name.
pub const DENIALS_PER_HOUR_MAX: u32 = 100;

/// The rule that denies a request, usually a request for a key. Variants are stored by name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum Denial {
    #[error(
        "the role {0} may not reveal keys. Use a profile with another role, or ask a colleague who has one"
    )]
    Role(Role),
    #[error(
        "the role {0} may not reveal secrets of kind {1}. Use a profile with another role, or ask a \
         colleague who has one"
    )]
    Kind(Role, SecretKind),
    #[error(
        "this machine is reported lost, so role self-service may not reveal its keys: call the help desk"
    )]
    Lost,
    #[error(
        "no key with this ID belongs to a computer that you are a user of. Check the ID, or call the help \
         desk"
    )]
    NotYourMachine,
    #[error(
        "no key with this ID belongs to a computer in your groups. Check the ID, or ask a help desk that \
         serves all computers"
    )]
    NotInGroups,
    #[error(
        "this key also unlocks a computer that is not in your groups. Ask a help desk that serves all \
         computers"
    )]
    AlsoOutsideGroups,
    #[error("The role {0} can reveal a key only to a user of its computer")]
    NeedsUser(Role),
    #[error(
        "the role {0} can reveal a key only to a user of its computer. Give the caller's user name, as DOMAIN\\NAME"
    )]
    NoUserNamed(Role),
    #[error("the user who was named is not on record for this machine. {}", Self::NeedsUser(*.0))]
    WrongUser(Role),
    #[error("the user who was named {}. {}", .1, Self::NeedsUser(*.0))]
    NotTheirs(Role, Reason),
    #[error(
        "no user is on record for this machine yet, so role helpdesk cannot reveal its keys: ask somebody with the \
         role helpdesk-advanced, or import the machine's users"
    )]
    NoUsers,
    #[error(
        "the limit is reached: {} {limit} keys, as many as policy allows in {}; the next one is possible at {again}",
        .which.subject_and_period().0,
        .which.subject_and_period().1
    )]
    Limit { which: Limit, limit: u32, again: Timestamp },
    #[error(
        "your account is blocked because {DENIALS_PER_HOUR_MAX} of its requests were refused or not \
         approved within an hour; the next one is possible at {again}"
    )]
    TooManyDenials { again: Timestamp },
    #[error(
        "the node did not pass on how the caller authenticated, so nothing was changed. Try again. If it \
         happens again, report it as a bug"
    )]
    NoCredential,
    #[error("another person must approve this: request {request}, which expires at {}", .until.minute())]
    Waits { request: RequestId, until: Timestamp },
    #[error(
        "too many requests are waiting for approval. Ask an officer to approve or deny some of them, and \
         try again"
    )]
    QueueFull,
}

/// One of the policy's limits on the number of reveals.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Limit {
    /// By one person in an hour.
    PersonPerHour,
    /// By one person in a day.
    PersonPerDay,
    /// By everybody in an hour.
    ClusterPerHour,
    /// By everybody in a day.
    ClusterPerDay,
}

impl Limit {
    /// The subject and the period for the message of [`Denial::Limit`].
    fn subject_and_period(self) -> (&'static str, &'static str) {
        match self {
            Self::PersonPerHour => ("you have revealed", "an hour"),
            Self::PersonPerDay => ("you have revealed", "a day"),
            Self::ClusterPerHour => ("everybody together has revealed", "an hour"),
            Self::ClusterPerDay => ("everybody together has revealed", "a day"),
        }
    }
}

impl Denial {
    /// The cause that callers get with the denial.
    pub fn cause(self) -> Option<DenialCause> {
        Some(match self {
            Self::Role(_) | Self::Kind(..) | Self::Lost => DenialCause::Role,
            Self::NotYourMachine
            | Self::NeedsUser(_)
            | Self::NoUserNamed(_)
            | Self::WrongUser(_)
            | Self::NotTheirs(..) => DenialCause::User,
            Self::NoUsers => DenialCause::NoUsers,
            Self::NotInGroups | Self::AlsoOutsideGroups => DenialCause::Scope,
            Self::Limit { again, .. } | Self::TooManyDenials { again } => DenialCause::Limit(again),
            Self::NoCredential | Self::Waits { .. } | Self::QueueFull => return None,
        })
    }

    /// Whether the caller may ask an approver for the key despite this denial.
    pub fn can_be_overruled(self) -> bool {
        match self {
            Self::NotTheirs(_, reason) => reason != Reason::Disabled,
            other => matches!(
                other,
                Self::NotYourMachine | Self::WrongUser(_) | Self::NoUsers | Self::Limit { .. }
            ),
        }
    }

    /// Whether an approval that overrules this denial also overrules `other`.
    pub(crate) fn covers(self, other: Self) -> bool {
        self == other || matches!(other, Self::Limit { .. })
    }
}

impl From<Denial> for Refusal {
    fn from(denial: Denial) -> Self {
        Self::Denied(denial.to_string())
    }
}

/// The rule that denied a reveal, for callers that write their own explanation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DenialCause {
    /// The role may not reveal keys, or none of this kind.
    Role,
    /// The user is not registered for the computer.
    User,
    /// The computer has no registered users, so naming another user cannot help.
    NoUsers,
    /// The role is limited to groups, and the key is unknown or opens a computer outside them.
    Scope,
    /// There were too many reveals or denials. The next request can succeed at this time.
    Limit(Timestamp),
}

impl DenialCause {
    /// The form in messages and metadata.
    pub fn code(self) -> String {
        match self {
            Self::Role => "role".to_owned(),
            Self::User => "user".to_owned(),
            Self::NoUsers => "no-users".to_owned(),
            Self::Scope => "scope".to_owned(),
            Self::Limit(again) => format!("limit {}", again.0),
        }
    }

    /// Parses a [code](Self::code); `None` for a code that only a later release knows.
    pub fn from_code(code: &str) -> Option<Self> {
        match code.strip_prefix("limit ") {
            Some(again) => again.parse().ok().map(Timestamp).map(Self::Limit),
            None => [Self::Role, Self::User, Self::NoUsers, Self::Scope]
                .into_iter()
                .find(|cause| cause.code() == code),
        }
    }
}

impl DenialCause {
    /// The cause of a denial of which only the text is known: one up to level 12, or one in a journal.
    pub fn of(refusal: &str) -> Option<Self> {
        if refusal.contains("; the next one is ") {
            return refusal.rsplit(' ').next()?.parse().ok().map(Self::Limit);
        }
        if refusal.starts_with("no user is on record") {
            return Some(Self::NoUsers);
        }
        if refusal.contains(" in your groups") {
            return Some(Self::Scope);
        }
        if refusal.contains("a user of") {
            return Some(Self::User);
        }
        refusal.contains(" may not reveal ").then_some(Self::Role)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::callers::reason::Reason;

    #[test]
    fn each_denial_has_the_cause_that_its_text_gives() {
        let (role, again) = (Role::Helpdesk, Timestamp(1_700_000_000_000));
        for (denial, cause) in [
            (Denial::Role(role), DenialCause::Role),
            (Denial::Kind(role, SecretKind::TpmOwner), DenialCause::Role),
            (Denial::Lost, DenialCause::Role),
            (Denial::NotYourMachine, DenialCause::User),
            (Denial::NeedsUser(role), DenialCause::User),
            (Denial::NoUserNamed(role), DenialCause::User),
            (Denial::WrongUser(role), DenialCause::User),
            (Denial::NotTheirs(role, Reason::OtherKey), DenialCause::User),
            (Denial::NotInGroups, DenialCause::Scope),
            (Denial::AlsoOutsideGroups, DenialCause::Scope),
            (Denial::NoUsers, DenialCause::NoUsers),
            (Denial::Limit { which: Limit::PersonPerDay, limit: 2, again }, DenialCause::Limit(again)),
            (Denial::TooManyDenials { again }, DenialCause::Limit(again)),
        ] {
            assert_eq!(DenialCause::of(&denial.to_string()), Some(cause), "{denial}");
            assert_eq!([denial.cause(), DenialCause::from_code(&cause.code())], [Some(cause); 2]);
        }
    }

    #[test]
    fn a_denial_in_the_trail_of_an_earlier_release_keeps_its_cause() {
        for (text, cause) in [
            ("role auditor may not reveal keys", DenialCause::Role),
            ("there is no key of this id on a machine that you are recorded as a user of", DenialCause::User),
            (
                r"role helpdesk reveals a key only to a user of its machine, named as DOMAIN\NAME",
                DenialCause::User,
            ),
            ("there is no key of this id in your groups", DenialCause::Scope),
            (
                "100 of your requests came to nothing within an hour: this one was not looked at; the next one is \
                 at 1970-01-01T00:00:01Z",
                DenialCause::Limit(Timestamp(1_000)),
            ),
        ] {
            assert_eq!(DenialCause::of(text), Some(cause), "{text}");
        }
    }
}
