//! The checks of a reveal: whether a caller may see a key.
//!
//! `judge` reads the state, the policy and the request, and changes nothing. Apply and
//! a node that has lost its quorum run the same checks, in this order, and the first one that fails gives the answer:
//! role, key, scope, user, kind of secret, limits, approval. The check of the user asks the rule
//! (`ties`). The text of a refusal reveals no more about a key or its computer than the caller may know.
//!
//! | module | contents |
//! |---|---|
//! | [`tallies`](super::tallies) | the counts of recent reveals and denials, for the limits |
//! | `wave` | what the cluster's status shows about bulk reveals and limits |

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, KeyId, MachineId, Role, Timestamp, UserName};
use strongroom_values::refusal::Refusal;
use strongroom_values::tally::{DAY_MS, HOUR_MS};

use super::tallies::RevealTally;
use crate::approvals::reveal::Approval;
use crate::callers::denial::{Denial, Limit};
use crate::callers::reason::{EndCause, Reason};
use crate::callers::{Operation, allows, must_name_user};
use crate::computers::need::{is_lost, opened_by, requires_approval};
use crate::computers::scope::Members;
use crate::computers::{self, Access, Computer};
use crate::keys::KeyRecord;
use crate::keys::sources::KeySources;
use crate::policy::document::{Policy, REVEALS_PER_DAY, RevealLimits};
use crate::state::{Rows, RowsExt as _, StateError};
use crate::ties::account::Account;
use crate::{approvals, policy};

/// How long a repeated request shows its key again without a new audit record, in milliseconds.
pub const REPEAT_MAX_MS: u64 = 10 * 60 * 1_000;

/// A request to reveal a key.
#[derive(Debug, Clone, Copy)]
pub struct RevealRequest<'a> {
    /// The caller.
    pub by: &'a Identity,
    /// The key.
    pub key_id: KeyId,
    /// The user whom the key is for, if the caller named one.
    pub user: Option<&'a UserName>,
    /// The reason, without white space around it.
    pub reason: &'a str,
    /// The time of the request.
    pub at: Timestamp,
    /// The caller asks an approver to overrule a denial.
    pub is_escalated: bool,
}

/// The decision about a reveal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Disclosure {
    /// The key may be shown.
    Granted(Box<Granted>),
    /// The reveal must be approved first.
    NeedsApproval {
        /// The key.
        key: Box<KeyRecord>,
        /// The same request, if the caller made it before and it still waits.
        waiting: Option<Box<Approval>>,
    },
    /// The key may not be shown.
    Denied {
        /// The reason that the caller is told.
        refusal: Refusal,
        /// The key's computer, if the key exists.
        machine: Option<MachineId>,
        /// The caller could not have avoided the denial, so it does not count towards the caller's limits.
        is_no_fault: bool,
    },
}

/// A key that may be shown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Granted {
    /// The key; its secret is sealed.
    pub key: KeyRecord,
    /// The key's computer.
    pub machine: Arc<Computer>,
    /// The approval that this uses up, if one was needed.
    pub approval: Option<Approval>,
}

/// What a decision depends on, apart from the rows.
#[derive(Debug, Clone)]
pub struct RevealGrounds<'a> {
    /// The policy in force.
    pub policy: &'a Policy,
    /// The computers that the caller's role may access.
    pub members: Members,
    /// Recent reveals to the caller.
    pub person: RevealTally,
    /// Recent reveals to everybody.
    pub cluster: RevealTally,
    /// The reveal requires approval, whichever computer the key belongs to.
    pub always_approve: bool,
}

/// How long a reveal may be repeated. Afterwards the same request is decided and recorded as a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepeatLimit {
    /// When the key was shown.
    pub shown_at: Timestamp,
    /// When the approval of the reveal expires, if it had one.
    pub approved_until: Option<Timestamp>,
    /// The version of the policy that allowed it.
    pub policy_version: u64,
}

impl RepeatLimit {
    /// Whether a request at the time `at`, under this version of the policy, is within the limit.
    pub fn covers(&self, at: Timestamp, policy_version: u64) -> bool {
        at.0 <= self.shown_at.0.saturating_add(REPEAT_MAX_MS)
            && self.approved_until.is_none_or(|until| at < until)
            && policy_version == self.policy_version
    }

    /// Whether `asked` is within the limit, and its user still has the tie that allowed the reveal. `index` is
    /// the log index of the state in which the original reveal was decided. If it `was_overruled`, an approver allowed it
    /// without a tie.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn allows(
        &self,
        rows: &dyn Rows,
        asked: &RevealRequest<'_>,
        index: u64,
        was_overruled: bool,
    ) -> Result<bool, StateError> {
        if !self.covers(asked.at, policy::policy_version(rows)?)
            || KeySources::read(rows, asked.key_id)?.refiled_at > index
        {
            return Ok(false);
        }
        // A replica that lacks the key cannot show it anyway.
        let Some(key) = computers::key(rows, asked.key_id)? else { return Ok(true) };
        let user = asked.beneficiary().filter(|_| !was_overruled);
        // The key of a lost computer is shown only with an approval, and never in self-service.
        if is_lost(rows, &key)? {
            let reason = user.map(|user| reason_for(rows, &key, &user, asked.at)).transpose()?;
            return Ok(self.approved_until.is_some()
                && asked.by.role != Role::SelfService
                && reason.is_none_or(|reason| matches!(reason, Reason::Ended(EndCause::Lost, _)))
                && !was_lost_after(rows, &key, self.shown_at)?);
        }
        let Some(user) = user else { return Ok(true) };
        let since = tied_since(rows, &key, &user, asked.at)?;
        Ok(since.is_some_and(|since| since <= self.shown_at))
    }
}

impl RevealRequest<'_> {
    /// The user who must be assigned to the computer: the caller in self-service, or the named user if the role needs
    /// one.
    fn beneficiary(&self) -> Option<UserName> {
        self.by.user().or_else(|| self.user.filter(|_| must_name_user(self.by.role)).cloned())
    }
}

/// Whether a loss has ended ties of the computer of `key` after the time `at`.
fn was_lost_after(rows: &dyn Rows, key: &KeyRecord, at: Timestamp) -> Result<bool, StateError> {
    let computer = Access::read(rows, &key.machine)?;
    let mut ends = computer.assignments.iter().filter_map(|own| own.tie(key.id)?.end);
    Ok(ends.any(|(ended_at, cause)| cause == EndCause::Lost && ended_at > at))
}

/// Since when `user` may have `key`; `None` if they may not.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn tied_since(
    rows: &dyn Rows,
    key: &KeyRecord,
    user: &UserName,
    at: Timestamp,
) -> Result<Option<Timestamp>, StateError> {
    Access::read(rows, &key.machine)?.tied_since(rows, &Account::named(rows, user)?, key, at)
}

/// Why `user` does or does not get `key`.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn reason_for(
    rows: &dyn Rows,
    key: &KeyRecord,
    user: &UserName,
    at: Timestamp,
) -> Result<Reason, StateError> {
    Access::read(rows, &key.machine)?.reason_in_full(rows, &Account::named(rows, user)?, key, at)
}

/// Decides a reveal. A refusal comes with the [`Denial`] that caused it, unless it says that the key does not exist. A
/// request for approval comes with the denial that the approver is asked to overrule, if there is one.
///
/// # Errors
/// [`StateError`] if the storage fails or the computer of a key is missing.
pub fn judge(
    rows: &dyn Rows,
    grounds: &RevealGrounds<'_>,
    asked: &RevealRequest<'_>,
) -> Result<(Disclosure, Option<Denial>), StateError> {
    let role = asked.by.role;
    let denied = |denial: Denial, machine| {
        let is_no_fault = denial == Denial::NoUsers;
        Ok((Disclosure::Denied { refusal: denial.into(), machine, is_no_fault }, Some(denial)))
    };
    let may_recover = allows(role, Operation::Recover);
    let Some(key) = computers::key(rows, asked.key_id)? else {
        // An end user or a help desk with a limited scope must not learn whether somebody else's key exists.
        return match role {
            _ if !may_recover => denied(Denial::Role(role), None),
            _ if grounds.members.is_limited() => denied(Denial::NotInGroups, None),
            Role::SelfService => denied(Denial::NotYourMachine, None),
            _ => {
                let refusal = Refusal::unknown_key(asked.key_id);
                Ok((Disclosure::Denied { refusal, machine: None, is_no_fault: false }, None))
            }
        };
    };
    if let Some(denial) = check_scope(rows, &grounds.members, &key)? {
        return denied(denial, Some(key.machine));
    }
    let machine = computers::required(rows, &key.machine)?;
    let approval = rows.row::<Approval>(&Approval::row_key(key.id, &asked.by.person()))?;
    let approval = approval.filter(|approval| approval_matches(approval, asked));
    let overruled = approval.as_ref().and_then(|approval| approval.overruled);
    // Whether the caller asks an approver to overrule `denial`, now or in the stored request.
    let is_appealed = |denial: &Denial| {
        denial.can_be_overruled()
            && (asked.is_escalated || overruled.is_some_and(|earlier| earlier.covers(*denial)))
    };
    let (is_end_user, is_controlled) = (role == Role::SelfService, approvals::is_on(rows)?);
    let user_denial = check_user(rows, &machine, &key, asked)?;
    let limit = check_limits(grounds, is_controlled, asked.at).err();
    let denial = if !may_recover {
        Some(Denial::Role(role))
    } else if user_denial.is_some_and(|denial| !is_appealed(&denial)) {
        user_denial
    } else if is_end_user && asked.user.is_some_and(|user| Some(user) != asked.by.user().as_ref()) {
        Some(Denial::NotYourMachine)
    } else if is_end_user
        && user_denial.is_some()
        && (limit.is_some() || requires_approval(rows, grounds.policy, &key)?)
    {
        // An approver's everyday account is an end user too, and must not get around what restricts the approver.
        Some(Denial::NotYourMachine)
    } else if is_end_user && is_lost(rows, &key)? {
        Some(Denial::Lost)
    } else if !grounds.policy.allows_kind(role, key.kind) {
        Some(Denial::Kind(role, key.kind))
    } else {
        // Under two-person control, a reveal beyond the limit requires approval instead of being denied.
        limit.filter(|limit| !is_controlled && !is_appealed(limit))
    };
    if let Some(denial) = denial {
        // An end user is told nothing about a key that is not theirs.
        let is_hidden = is_end_user && user_denial.is_some();
        return denied(if is_hidden { Denial::NotYourMachine } else { denial }, Some(key.machine));
    }
    let cause = user_denial.or(limit);
    if cause.is_none() && !grounds.always_approve && !requires_approval(rows, grounds.policy, &key)? {
        return Ok((Disclosure::Granted(Box::new(Granted { key, machine, approval: None })), None));
    }
    // An approval that was given for an assigned user does not cover somebody who is not assigned.
    let approval = approval.filter(|_| user_denial.is_none() || overruled == user_denial);
    Ok(match approval {
        Some(approval) if grounds.policy.grants(&approval) => {
            (Disclosure::Granted(Box::new(Granted { key, machine, approval: Some(approval) })), None)
        }
        waiting => (Disclosure::NeedsApproval { key: Box::new(key), waiting: waiting.map(Box::new) }, cause),
    })
}

/// The denial for a key that opens a computer outside `members`.
fn check_scope(rows: &dyn Rows, members: &Members, key: &KeyRecord) -> Result<Option<Denial>, StateError> {
    if !members.is_limited() {
        return Ok(None);
    }
    if !members.has(rows, &key.machine)? {
        return Ok(Some(Denial::NotInGroups));
    }
    for machine in opened_by(rows, key)? {
        if !members.has(rows, &machine.id)? {
            return Ok(Some(Denial::AlsoOutsideGroups));
        }
    }
    Ok(None)
}

impl Members {
    /// Whether the scope includes every computer that a key opens. Only then may an approver with this scope decide a
    /// request for the key.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn may_decide(&self, rows: &dyn Rows, key: KeyId) -> Result<bool, StateError> {
        if !self.is_limited() {
            return Ok(true);
        }
        computers::key(rows, key)?.map_or(Ok(false), |key| Ok(check_scope(rows, self, &key)?.is_none()))
    }
}

fn has_removed_user(access: &Access) -> bool {
    access.assignments.iter().any(|assignment| assignment.ended_by_officer().is_some())
}

/// Whether `approval` is for this request. The reason and the user must be the same, since they were approved
/// too.
pub(crate) fn approval_matches(approval: &Approval, asked: &RevealRequest<'_>) -> bool {
    approval.expires_at > asked.at
        && approval.asked_by == *asked.by
        && approval.user.as_ref() == asked.user
        && approval.reason == asked.reason
}

/// The denial for a request that needs a tie and has none. It says why its user does not get the key, and nothing about
/// other users.
fn check_user(
    rows: &dyn Rows,
    machine: &Computer,
    key: &KeyRecord,
    asked: &RevealRequest<'_>,
) -> Result<Option<Denial>, StateError> {
    let role = asked.by.role;
    if role != Role::SelfService && !must_name_user(role) {
        return Ok(None);
    }
    let reason = asked.beneficiary().map(|user| reason_for(rows, key, &user, asked.at)).transpose()?;
    Ok(Some(match reason.unwrap_or(Reason::NoUser) {
        reason if reason.gives_key() => return Ok(None),
        // The key of a lost computer always needs an approval, so its last user need not be refused first.
        Reason::Ended(EndCause::Lost, _) if is_lost(rows, key)? => return Ok(None),
        reason if reason != Reason::NoUser || role == Role::SelfService => Denial::NotTheirs(role, reason),
        // This refers the caller to the advanced help desk, which must not serve a removed user whose name was mistyped.
        _ if machine.access.current().next().is_none() && !has_removed_user(&machine.access) => {
            Denial::NoUsers
        }
        _ if asked.user.is_none() => Denial::NoUserNamed(role),
        _ => Denial::WrongUser(role),
    }))
}

/// Why the user of `request` did not get its key when they asked, if its role needs a tie.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn user_denial(rows: &dyn Rows, request: &Approval) -> Result<Option<Denial>, StateError> {
    let Some(key) = computers::key(rows, request.key_id)? else { return Ok(None) };
    let Approval { asked_by: by, user, reason, asked_at: at, .. } = request;
    let asked =
        RevealRequest { by, key_id: key.id, user: user.as_ref(), reason, at: *at, is_escalated: true };
    check_user(rows, &rows.required(&key.machine.row_key())?, &key, &asked)
}

pub(crate) fn check_limits(
    grounds: &RevealGrounds<'_>,
    is_controlled: bool,
    at: Timestamp,
) -> Result<(), Denial> {
    let RevealGrounds { policy: Policy { limits, .. }, person, cluster, .. } = grounds;
    let RevealLimits { person_per_hour, person_per_day, cluster_per_hour, cluster_per_day } = limits;
    let rules = [
        (person, *person_per_hour, HOUR_MS, Limit::PersonPerHour),
        (person, person_per_day.or(is_controlled.then_some(REVEALS_PER_DAY)), DAY_MS, Limit::PersonPerDay),
        (cluster, *cluster_per_hour, HOUR_MS, Limit::ClusterPerHour),
        (cluster, *cluster_per_day, DAY_MS, Limit::ClusterPerDay),
    ];
    for (tally, limit, window, which) in rules {
        let Some(limit) = limit else { continue };
        if tally.slots.within(window, at) >= u64::from(limit) {
            let again = tally.slots.free_at(window, at, limit);
            return Err(Denial::Limit { which, limit, again });
        }
    }
    Ok(())
}
