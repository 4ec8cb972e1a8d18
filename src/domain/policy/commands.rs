//! Replaces the policy for keys. Setting the policy that is already in force changes nothing and is not audited.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strongroom_rows::StateError;
use strongroom_values::ids::Timestamp;
use strongroom_values::refusal::Refusal;

use super::document::Policy;
use super::{PolicyRecord, in_force, lookup};
use crate::approvals::{RequestedAction, consent, endings};
use crate::audit::expiry;
use crate::callers::Operation;
use crate::context::{ApplyError, Context};
use crate::policy::PolicyEvent;
use crate::state::StateExt as _;
use crate::state::features::ReviewRecord;
use crate::state::rows::ONLY_ROW;

/// A new policy: of reveals, or of compliance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetPolicy {
    /// The whole policy, as JSON.
    pub policy: String,
    /// The version that it replaces, so that two officers do not overwrite each other. 0 stands for the
    /// policy that every cluster begins with.
    pub replaces: u64,
}

/// Checks a new policy. Returns its version, and the policy unless it is in force already.
pub(crate) fn check(context: &Context<'_>, set: &SetPolicy) -> Result<(u64, Option<Policy>), ApplyError> {
    context.check_role(Operation::SetPolicy, "set the policy")?;
    let mut wanted = Policy::from_json(&set.policy)?;
    wanted.drop_unused_desk_groups();
    let current = lookup::policy_record(context.state)?.map(|record| (record.version, record.policy));
    // Serialised again, so that every record has the same text.
    let (version, is_new) = version_of("policy", &wanted.to_json(), current, set.replaces)?;
    Ok((version, is_new.then_some(wanted)))
}

/// As [`replace`], for a policy that needs approval under two-person control.
pub(crate) fn replace_if_approved(
    context: &mut Context<'_>,
    wanted: &Policy,
    version: u64,
) -> Result<Arc<Policy>, ApplyError> {
    let deed = RequestedAction::SetPolicy { policy: wanted.to_json(), replaces: version - 1 };
    consent::require_approval(context, deed, None)?;
    Ok(replace(context, wanted, version, context.at)?)
}

/// Stores and audits a new version of the policy, and returns the one that it has replaced.
pub(crate) fn replace(
    context: &mut Context<'_>,
    wanted: &Policy,
    version: u64,
    set_at: Timestamp,
) -> Result<Arc<Policy>, StateError> {
    let (before, policy) = (in_force::in_force(context.state)?, wanted.to_json());
    if wanted.retention.shortens_audit(&before.retention) {
        expiry::pause(context.state, context.at)?;
    }
    if before.domains != wanted.domains {
        // Computer names may now resolve differently, so restart the migration that reviews all computers.
        context.state.delete::<ReviewRecord>(ONLY_ROW);
    }
    // A request that is based on an earlier version could only be refused.
    endings::end_requests(context, |request| matches!(request.deed, RequestedAction::SetPolicy { .. }))?;
    context.audit(PolicyEvent::PolicySet { version, policy: policy.clone() });
    context.state.put(&PolicyRecord { version, policy, set_at, set_by: context.by().clone() });
    Ok(before)
}

/// The version number for `policy`, and whether it is new. A policy equal to the current one keeps its version. Any
/// other is refused unless `replaces` is the current version.
pub(crate) fn version_of(
    name: &str,
    policy: &str,
    current: Option<(u64, String)>,
    replaces: u64,
) -> Result<(u64, bool), Refusal> {
    let (version, current) = current.unzip();
    let version = version.unwrap_or(0);
    if current.is_some_and(|current| current == policy) {
        return Ok((version, false));
    }
    if replaces != version {
        return Err(Refusal::Conflict(format!(
            "somebody else has changed the {name}: it is now at version {version}, not {replaces}. Nothing \
             was saved. Fetch the current version (reload the page, or run `strongroom policy show` or \
             `strongroom compliance policy show`), and make your change in that"
        )));
    }
    Ok((version + 1, true))
}
