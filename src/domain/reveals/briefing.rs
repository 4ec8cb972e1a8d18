//! What an approver is told about a request for a key, and whether they can confirm that the computer is its user's.

use std::cmp::Reverse;

use strongroom_values::ids::{Identity, Timestamp, UserName};
use strongroom_values::order::Order as _;
use strongroom_values::refusal::Refusal;

use crate::approvals::reveal::{Approval, gone};
use crate::callers::reason::Reason;
use crate::computers::need::is_lost;
use crate::computers::{self, Access, key_of};
use crate::keys::KeyRecord;
use crate::state::{Rows, StateError};
use crate::ties::account::Account;
use crate::ties::assignments::{Assignment, Assignments};
use crate::ties::drives::DriveKey;

/// Most claims in a briefing. A shared PC has hundreds.
const CLAIMS_MAX: usize = 8;

/// What is known about the users of a requested key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Briefing {
    /// Who has been named for the computer: first the request's user, then the others, the most recent first.
    pub claims: Vec<Claim>,
    /// The drive has a newer key, so this one may be that of a previous owner or of another computer with the name.
    pub is_outdated: bool,
    /// The request's user, if they have no tie and the approver can make one.
    pub confirmable: Option<UserName>,
}

/// One source's word that a person uses the computer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// The person.
    pub user: UserName,
    /// `device`, `import` or `officer`.
    pub source: &'static str,
    /// Their last sign-in, or else when the source first named them.
    pub at: Timestamp,
    /// Why this claim does or does not give them the key.
    pub reason: Reason,
}

impl Briefing {
    /// The briefing for `approver`. It is empty for their own request, or a help desk could learn whom to name for a key.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn of(
        rows: &dyn Rows,
        request: &Approval,
        approver: &Identity,
        at: Timestamp,
    ) -> Result<Self, StateError> {
        let key =
            computers::key(rows, request.key_id)?.filter(|_| approver.person() != request.asked_by.person());
        let Some(key) = key else { return Ok(Self::default()) };
        let computer = Access::read(rows, &key.machine)?;
        let account = request.recipient().map(|user| Account::named(rows, &user)).transpose()?;

        let mut assignments = Vec::from_iter(computer.assignments.iter());
        assignments.order_by_key(|own| {
            (!account.as_ref().is_some_and(|account| account.is(own)), own.end.is_some(), Reverse(own.last))
        });
        let mut claims = Vec::new();
        for own in assignments.into_iter().take(CLAIMS_MAX) {
            claims.push(Claim {
                user: own.user.clone(),
                source: own.source.kind(),
                at: if own.source.is_device() { own.last } else { own.first },
                reason: computer.reason_of(rows, own, &key, at)?,
            });
        }

        let usable = DriveKey::all_of(rows, &key.machine)?;
        let is_outdated = key_of(rows, key.id)?.history.replaced_by.is_some()
            || usable.iter().any(|own| own.id == key.id && !own.is_newest_among(&usable));
        let reason = account.map(|account| computer.reason(rows, &account, &key, at)).transpose()?;
        let confirmed = Confirmation::of(rows, request, approver, at)?.ok();
        let confirmable = confirmed.filter(|_| !reason.is_some_and(Reason::gives_key)).map(|tie| tie.user);
        Ok(Self { claims, is_outdated, confirmable })
    }
}

/// The effect of an approver's word that the computer of a request is its user's.
pub(crate) struct Confirmation {
    pub user: UserName,
    pub key: KeyRecord,
    /// The computer's assignments with the new tie.
    pub assignments: Assignments,
}

impl Confirmation {
    /// Refuses a tie that would give no key, or that would undo an officer's decision.
    pub fn of(
        rows: &dyn Rows,
        request: &Approval,
        approver: &Identity,
        at: Timestamp,
    ) -> Result<Result<Self, Refusal>, StateError> {
        let refused = |why: &str| Ok(Err(cannot_confirm(why)));
        let Some(key) = computers::key(rows, request.key_id)? else { return Ok(Err(gone(request.id))) };
        let Some(user) = request.recipient() else { return refused("the request names no user") };
        let (mut computer, account) = (Access::read(rows, &key.machine)?, Account::named(rows, &user)?);
        if is_lost(rows, &key)? {
            return refused("the computer is reported lost or stolen");
        }
        if computer.life.retirement().is_some() || key.machine.is_stand_in() {
            return refused("the computer is retired");
        }
        if account.is_excluded {
            return refused(&format!("{user} {}", Reason::NeverUser));
        }
        if let Some(objection) = computer.objection_to(&key) {
            return Ok(Err(objection));
        }
        // A sign-in since the removal would hide it in the rule's answer.
        let theirs = || computer.assignments.iter().filter(|own| account.is(own));
        let assigned_at = theirs().filter(|own| own.source.is_officer()).map(|own| own.first).max();
        if theirs().filter_map(Assignment::ended_by_officer).max().is_some_and(|at| Some(at) >= assigned_at) {
            return refused(&format!("an officer has removed {user} from the computer"));
        }
        computer.assignments.confirm(&account, key.id, approver, at);
        match computer.reason(rows, &account, &key, at)? {
            reason if reason.gives_key() => Ok(Ok(Self { user, key, assignments: computer.assignments })),
            reason => refused(&format!("{user} {reason}")),
        }
    }
}

/// The refusal of a decision that confirms a user.
pub fn cannot_confirm(why: &str) -> Refusal {
    Refusal::Conflict(format!(
        "the user cannot be confirmed, so nothing was decided: {why}. To allow this once, approve without confirming"
    ))
}
