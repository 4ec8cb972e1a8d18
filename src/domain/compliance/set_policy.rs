//! Replaces the compliance policy. Setting the policy that is already in force changes nothing and is not audited.

use strongroom_rows::StateError;
use strongroom_values::ids::Timestamp;

use super::rules::FormerPolicy;
use super::{CompliancePolicy, CompliancePolicyRecord, lookup};
use crate::callers::Operation;
use crate::compliance::ComplianceEvent;
use crate::context::{ApplyError, Context};
use crate::policy;
use crate::policy::commands::{SetPolicy, version_of};
use crate::state::StateExt as _;

/// Replaces the compliance policy. Stored reports are unchanged, because compliance is evaluated when it is queried.
pub(crate) fn apply(context: &mut Context<'_>, set: &SetPolicy) -> Result<u64, ApplyError> {
    context.check_role(Operation::SetCompliancePolicy, "set the policy of compliance")?;
    let wanted = CompliancePolicy::from_json(&set.policy)?;
    let policy = wanted.to_json();
    let current =
        lookup::compliance_policy_record(context.state)?.map(|record| (record.version, record.policy));
    let (version, is_new) = version_of("policy of compliance", &policy, current, set.replaces)?;
    if is_new {
        wanted.check_members(&*policy::in_force(context.state)?)?;
        replace_compliance(context, policy, version, context.at)?;
    }
    Ok(version)
}

/// Stores and audits a new version of the compliance policy.
pub(crate) fn replace_compliance(
    context: &mut Context<'_>,
    policy: String,
    version: u64,
    set_at: Timestamp,
) -> Result<(), StateError> {
    FormerPolicy::keep_present(context.state, context.at)?;
    context.audit(ComplianceEvent::CompliancePolicySet { version, policy: policy.clone() });
    context.state.put(&CompliancePolicyRecord { version, policy, set_at, set_by: context.by().clone() });
    Ok(())
}
