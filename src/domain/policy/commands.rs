//! Replaces the policy for keys. Setting the policy that is already in force changes nothing and is not audited.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::Timestamp;
use strongroom_values::refusal::Refusal;

use super::document::Policy;
use super::{PolicyRecord, in_force, lookup};
use crate::approvals::{RequestedAction, consent};
use crate::audit::expiry;
use crate::callers::Operation;
use crate::compliance;
use crate::compliance::rules::{FormerPolicy, StoredPolicy};
use crate::context::{ApplyError, Context, requests};
use crate::dispatch::Reply;
use crate::state::StateExt as _;
use crate::state::features::ReviewRecord;
use crate::state::rows::ONLY_ROW;
use crate::trail::AuditEvent;

/// Replaces the reveal policy.
pub(crate) fn apply(context: &mut Context<'_>, set: &SetPolicy) -> Result<Reply, ApplyError> {
    context.check_role(Operation::SetPolicy, "set the policy")?;
    let mut wanted = Policy::from_json(&set.policy)?;
    wanted.drop_unused_desk_groups();
    // Serialised again, so that every record has the same text.
    let policy = wanted.to_json();
    if let Some(reply) = requests::answered(context)? {
        return Ok(reply);
    }
    let current = lookup::policy_record(context.state)?.map(|record| (record.version, record.policy));
    let (version, is_new) = version_of("policy", &policy, current, set.replaces)?;
    if is_new {
        // Validate first, so that nobody is asked to approve a policy that would be refused.
        compliance::compliance_policy(context.state)?.check_members(&wanted)?;
        consent::require_approval(
            context,
            RequestedAction::SetPolicy { policy, replaces: set.replaces },
            None,
        )?;
        replace(context, &wanted, version, context.at)?;
    }
    requests::remember(context, Reply::PolicySet { version })
}

/// Stores and audits a new version of the reveal policy.
pub(crate) fn replace(
    context: &mut Context<'_>,
    wanted: &Policy,
    version: u64,
    set_at: Timestamp,
) -> Result<(), ApplyError> {
    // Refuse to remove a group that the compliance policy uses: its computers would silently get other requirements.
    compliance::compliance_policy(context.state)?.check_members(wanted)?;
    let (before, policy) = (in_force::in_force(context.state)?, wanted.to_json());
    if wanted.retention.shortens_audit(&before.retention) {
        expiry::pause(context)?;
    }
    if before.domains != wanted.domains {
        // Computer names may now resolve differently, so restart the migration that reviews all computers.
        context.state.delete::<ReviewRecord>(ONLY_ROW);
    }
    if StoredPolicy::groups_in(&before) != StoredPolicy::groups_in(wanted) {
        FormerPolicy::keep_present(context.state, context.at)?;
    }
    context.audit(AuditEvent::PolicySet { version, policy: policy.clone() });
    context.state.put(&PolicyRecord { version, policy, set_at, set_by: context.by().clone() });
    Ok(())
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

/// A new policy: of reveals, or of compliance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetPolicy {
    /// The whole policy, as JSON.
    pub policy: String,
    /// The version that it replaces, so that two officers do not overwrite each other. 0 stands for the
    /// policy that every cluster begins with.
    pub replaces: u64,
}
