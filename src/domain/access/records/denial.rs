//! The denials of a reveal, their texts and their causes.
//!
//! The texts are hashed into the audit chain. Only a new feature level may change one.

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
    #[error("role {0} may not reveal keys")]
    Role(Role),
    #[error("role {0} may not reveal secrets of kind {1}")]
    Kind(Role, SecretKind),
    #[error(
        "this machine is reported lost, so role self-service may not reveal its keys: call the help desk"
    )]
    Lost,
    #[error("there is no key of this id on a machine that you are recorded as a user of")]
    NotYourMachine,
    #[error("there is no key of this id in your groups")]
    NotInGroups,
    #[error("this key also opens a machine that is not in your groups: ask a desk that has all machines")]
    AlsoOutsideGroups,
    #[error(r"role {0} reveals a key only to a user of its machine, named as DOMAIN\NAME")]
    NeedsUser(Role),
    #[error("no user was named: {}", Self::NeedsUser(*.0))]
    NoUserNamed(Role),
    #[error("the user who was named is not on record for this machine: {}", Self::NeedsUser(*.0))]
    WrongUser(Role),
    #[error("the user who was named {}: {}", .1, Self::NeedsUser(*.0))]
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
        "{DENIALS_PER_HOUR_MAX} of your requests came to nothing within an hour: this one was not looked at; the next one is at {again}"
    )]
    TooManyDenials { again: Timestamp },
    #[error("the node did not say how this agent or importer has proved its name: try again")]
    NoCredential,
    #[error("another person must approve this: request {request}, until {until}")]
    Waits { request: RequestId, until: Timestamp },
    #[error("too many requests wait for a second person already: have some of them decided")]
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

    /// Whether a help desk may ask an approver for the key despite this denial.
    pub fn can_be_overruled(self) -> bool {
        match self {
            Self::NotTheirs(_, reason) => reason != Reason::Disabled,
            other => matches!(other, Self::WrongUser(_) | Self::NoUsers | Self::Limit { .. }),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_denial_has_the_cause_that_its_released_text_gives() {
        let (role, again) = (Role::Helpdesk, Timestamp(1_700_000_000_000));
        for (denial, cause) in [
            (Denial::Role(role), DenialCause::Role),
            (Denial::Kind(role, SecretKind::TpmOwner), DenialCause::Role),
            (Denial::Lost, DenialCause::Role),
            (Denial::NotYourMachine, DenialCause::User),
            (Denial::NeedsUser(role), DenialCause::User),
            (Denial::NoUserNamed(role), DenialCause::User),
            (Denial::WrongUser(role), DenialCause::User),
            (Denial::NotTheirs(role, Reason::Locked), DenialCause::User),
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
}
