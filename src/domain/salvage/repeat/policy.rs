//! Salvages a lost policy. Only its restrictions are applied. The rest would give access, so an officer must set it
//! again.

use strongroom_values::ids::{Role, Timestamp};
use strongroom_values::refusal::Refusal;

use crate::approvals;
use crate::compliance::rules::FormerPolicy;
use crate::compliance::{self, CompliancePolicy, set_policy};
use crate::context::{ApplyError, Context};
use crate::policy::document::Policy;
use crate::policy::{self, PolicyRecord};
use crate::state::StateError;

/// Whether the policy `lost`, which was set at the time `at`, is later than the one in force, and differs from it.
pub(super) fn is_lost(context: &Context<'_>, lost: &str, at: Timestamp) -> Result<bool, StateError> {
    Ok(is_later(lost, at, policy::policy_record(context.state)?.as_ref()))
}

/// Adds the restrictions of `lost` to the current policy. The record keeps its time, so that a policy from a later disk
/// still applies, and the salvage keeps listing this one until an officer sets the policy.
pub(super) fn restrict(context: &mut Context<'_>, lost: &str, at: Timestamp) -> Result<(), ApplyError> {
    let record = policy::policy_record(context.state)?;
    if !is_later(lost, at, record.as_ref()) {
        return Ok(());
    }
    let (current, version, set_at) = match record {
        Some(record) => (Policy::stored(&record.policy)?, record.version, record.set_at),
        None => (Policy::default(), 0, Timestamp(0)),
    };
    let compliance = compliance::compliance_policy(context.state)?;
    let has_requirements = |name: &str| compliance.groups.iter().any(|settings| settings.group == name);
    let restricted = current.restricted_by(&Policy::from_json(lost)?, has_requirements);
    if restricted == current {
        return Ok(());
    }
    // An officer could forge a lost policy, and even restrictions can weaken two-person control: any daily limit
    // replaces the control's default, and with fewer domains, patterns match fewer people.
    if approvals::is_on(context.state)? && context.by().role != Role::Node {
        let why = "with two-person control on, only root on a node can recover a lost policy. Run the command \
             there with --as-node";
        return Err(Refusal::Denied(why.to_owned()).into());
    }
    compliance.check_members(&restricted)?;
    let replaced = policy::commands::replace(context, &restricted, version + 1, set_at)?;
    Ok(FormerPolicy::keep_groups(context.state, &replaced, context.at)?)
}

/// Whether the compliance policy `lost` is later than the one in force, and differs in what agents may change.
pub(super) fn are_agent_limits_lost(
    context: &Context<'_>,
    lost: &str,
    at: Timestamp,
) -> Result<bool, StateError> {
    let is_later =
        compliance::compliance_policy_record(context.state)?.is_none_or(|record| record.set_at < at);
    let current = compliance::compliance_policy(context.state)?;
    Ok(is_later && !CompliancePolicy::from_json(lost).is_ok_and(|lost| lost.has_may_change_of(&current)))
}

/// Stops the agents that the compliance policy `lost` had stopped. The record keeps its time, as in [`restrict`].
pub(super) fn restrict_agents(
    context: &mut Context<'_>,
    lost: &str,
    at: Timestamp,
) -> Result<(), ApplyError> {
    if !are_agent_limits_lost(context, lost, at)? {
        return Ok(());
    }
    let (current, version, set_at) = match compliance::compliance_policy_record(context.state)? {
        Some(record) => (CompliancePolicy::stored(&record.policy)?, record.version, record.set_at),
        None => (CompliancePolicy::default(), 0, Timestamp(0)),
    };
    let restricted = current.restricted_by(&CompliancePolicy::from_json(lost)?);
    if restricted != current {
        set_policy::replace_compliance(context, restricted.to_json(), version + 1, set_at)?;
    }
    Ok(())
}

fn is_later(lost: &str, at: Timestamp, current: Option<&PolicyRecord>) -> bool {
    current.is_none_or(|current| current.set_at < at && current.policy != lost)
}
