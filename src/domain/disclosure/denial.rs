//! The denials of a reveal, their texts and their causes.
//!
//! The texts are hashed into the audit chain. Only a new feature level may change one.

use super::DENIALS_PER_HOUR_MAX;
use crate::command::Refusal;
use crate::ids::{Role, Timestamp};
use crate::secrets::SecretKind;

/// Why a key is not shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Denial {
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
    #[error(
        "no user is on record for this machine yet, so role helpdesk cannot reveal its keys: ask somebody with the \
         role helpdesk-advanced, or import the machine's users"
    )]
    NoUsers,
    #[error(
        "the limit is reached: {who} {limit} keys, as many as policy allows in {span}; the next one is possible at {again}"
    )]
    Limit { who: &'static str, limit: u32, span: &'static str, again: Timestamp },
    #[error(
        "{DENIALS_PER_HOUR_MAX} of your requests came to nothing within an hour: this one was not looked at; the next one is at {again}"
    )]
    TooManyDenials { again: Timestamp },
}

impl From<Denial> for Refusal {
    fn from(denial: Denial) -> Self {
        Self::Denied(denial.to_string())
    }
}

/// The rule that denied a reveal, for callers that explain it in words of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DenialCause {
    /// The role may not reveal keys, or none of this kind.
    Role,
    /// The user is not registered for the machine.
    User,
    /// The machine has no registered users, so no name can help.
    NoUsers,
    /// The role is limited to groups, and the key is not only of those.
    Scope,
    /// There were too many reveals or denials. The next request can succeed at this time.
    Limit(Timestamp),
}

impl DenialCause {
    /// The cause of a stored denial. Released levels store only its text, so this is the one place that reads it.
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

    #[test]
    fn the_text_of_each_denial_gives_its_cause() {
        let (role, again) = (Role::Helpdesk, Timestamp(1_700_000_000_000));
        for (denial, cause) in [
            (Denial::Role(role), DenialCause::Role),
            (Denial::Kind(role, SecretKind::TpmOwner), DenialCause::Role),
            (Denial::Lost, DenialCause::Role),
            (Denial::NotYourMachine, DenialCause::User),
            (Denial::NeedsUser(role), DenialCause::User),
            (Denial::NoUserNamed(role), DenialCause::User),
            (Denial::WrongUser(role), DenialCause::User),
            (Denial::NotInGroups, DenialCause::Scope),
            (Denial::AlsoOutsideGroups, DenialCause::Scope),
            (Denial::NoUsers, DenialCause::NoUsers),
            (
                Denial::Limit { who: "you have revealed", limit: 2, span: "a day", again },
                DenialCause::Limit(again),
            ),
            (Denial::TooManyDenials { again }, DenialCause::Limit(again)),
        ] {
            assert_eq!(DenialCause::of(&denial.to_string()), Some(cause), "{denial}");
        }
    }
}
