//! Why a request for a key needs approval, and whether its computer is lost. The portal, the APIs and notifications all
//! get their answer here.
//!
//! Both are read from the current state, so a loss that is reported after the request is shown too. They only explain
//! a decision, so an unreadable row is logged and does not fail the operation that asked.

use std::fmt;

use strongroom_domain::approvals::reveal::Approval;
use strongroom_domain::callers::denial::Denial;
use strongroom_domain::computers::need::{self, Need};
use strongroom_domain::computers::{self};
use strongroom_domain::policy::document::{Policy, WithoutQuorum};
use strongroom_domain::reveals::decide;
use strongroom_domain::state::{Rows, StateError};
use strongroom_values::ids::{KeyId, MachineId, Role};

use crate::key_cause;

/// One reason why a request needs approval.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ApprovalCause {
    /// Every request for this key needs approval.
    Key(Need),
    /// The request was refused, and an approval overrules that refusal.
    Refused(Denial),
    /// The policy requires approval for all keys while there is no quorum.
    NoQuorum,
    /// A node without a quorum found that a limit was reached. Its journal does not record which one.
    LimitWithoutQuorum,
    /// The computer was found, or the policy changed, after the request was made.
    Obsolete,
}

impl ApprovalCause {
    /// The causes of an open request. `is_degraded` says that it was made without a quorum.
    pub fn of(rows: &dyn Rows, policy: &Policy, request: &Approval, is_degraded: bool) -> Vec<Self> {
        logging_errors(|| {
            let mut causes = Vec::from_iter(Need::of(rows, policy, request.key_id)?.map(Self::Key));
            // A journal does not record the denial, but the state has not changed since.
            let denial = if is_degraded { decide::user_denial(rows, request)? } else { request.overruled };
            causes.extend(denial.map(Self::Refused));
            if is_degraded && policy.without_quorum == WithoutQuorum::Approve {
                causes.push(Self::NoQuorum);
            }
            if causes.is_empty() {
                // The state cannot change without a quorum, so only a limit is left to explain such a request.
                causes.push(if is_degraded { Self::LimitWithoutQuorum } else { Self::Obsolete });
            }
            Ok(causes)
        })
    }

    /// Those of `causes` that the person who asked may know. An end user learns nothing about a key that is not theirs.
    pub fn for_requester(causes: Vec<Self>) -> Vec<Self> {
        if causes.iter().any(|cause| matches!(cause, Self::Refused(Denial::NotTheirs(Role::SelfService, _))))
        {
            return vec![Self::Refused(Denial::NotYourMachine)];
        }
        causes
    }

    /// Its name in JSON and gRPC. Scripts rely on these.
    pub fn code(self) -> &'static str {
        match self {
            Self::Key(Need::Lost) => "lost",
            Self::Key(Need::WasLost) => "was-lost",
            Self::Key(Need::Policy) => "policy",
            Self::Refused(Denial::Limit { .. }) | Self::LimitWithoutQuorum => "limit",
            Self::Refused(_) => "user",
            Self::NoQuorum => "no-quorum",
            Self::Obsolete => "obsolete",
        }
    }

    /// All `causes` in English; `None` if there are none.
    pub fn sentence(causes: &[Self]) -> Option<String> {
        causes.iter().map(Self::to_string).reduce(|all, next| format!("{all}; {next}"))
    }
}

impl fmt::Display for ApprovalCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Key(Need::Lost) => "the computer is reported lost or stolen",
            Self::Key(Need::WasLost) => "the key belonged to a computer that was reported lost or stolen",
            Self::Key(Need::Policy) => "the policy requires approval for this computer or one of its users",
            Self::Refused(Denial::Limit { limit, .. }) => {
                return write!(f, "the limit of {limit} keys is reached");
            }
            Self::Refused(Denial::NotTheirs(_, cause)) => {
                return write!(f, "the named user {}", key_cause::explanation(*cause));
            }
            Self::Refused(Denial::NotYourMachine) => "you are not recorded as a user of this key",
            Self::Refused(Denial::NoUsers) => "no user is recorded for this computer",
            Self::Refused(_) => "the named user is not recorded as a user of this computer",
            Self::NoQuorum => "the policy requires approval for all keys while there is no quorum",
            Self::LimitWithoutQuorum => "a limit on revealed keys is reached",
            Self::Obsolete => {
                "the original reason no longer applies, so the requester can ask for the key again"
            }
        })
    }
}

/// Whether a key unlocks a machine that is reported lost or stolen.
pub(crate) fn unlocks_lost_machine(rows: &dyn Rows, key_id: KeyId) -> bool {
    logging_errors(|| computers::key(rows, key_id)?.map_or(Ok(false), |key| need::is_lost(rows, &key)))
}

/// Whether a machine is reported lost or stolen.
pub(crate) fn is_lost(rows: &dyn Rows, machine: &MachineId) -> bool {
    logging_errors(|| Ok(computers::access(rows, machine)?.is_some_and(|own| own.life.loss.is_some())))
}

fn logging_errors<T: Default>(read: impl FnOnce() -> Result<T, StateError>) -> T {
    read()
        .inspect_err(|error| tracing::error!(%error, "cannot read why a key needs approval"))
        .unwrap_or_default()
}
