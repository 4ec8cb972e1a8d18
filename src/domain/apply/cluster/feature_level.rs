//! Refuses the commands of a newer release until every member can apply them, and then raises the feature level.

use strongroom_values::refusal::Refusal;

use crate::apply::control::upgrade;
use crate::apply::keys::copies;
use crate::apply::{ApplyContext, ApplyError, access};
use crate::audit::AuditEvent;
use crate::command::{Command, Reply};
use crate::latest::LevelFields;
use crate::machines::MachineRecord;
use crate::policy::Operation;
use crate::reports::lookup;
use crate::state::features::{FeatureLevel, FeatureLevelRecord, ReviewRecord};
use crate::state::growth::AddedRow as _;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, RowsExt as _, StateExt as _};

/// Refuses a command that needs a higher feature level than the cluster has.
pub(crate) fn check(state: &dyn Rows, command: &Command) -> Result<(), ApplyError> {
    let required = command.required_level();
    // This is true of nearly every command, and saves a read.
    if required == FeatureLevel::FIRST {
        return Ok(());
    }
    let allowed = lookup::feature_level(state)?;
    if required <= allowed { Ok(()) } else { Err(too_new(required, allowed).into()) }
}

/// The refusal of a command that the feature level does not allow yet.
pub fn too_new(required: FeatureLevel, allowed: FeatureLevel) -> Refusal {
    Refusal::Conflict(format!(
        "this needs feature level {required}; the cluster is at {allowed} until every member runs a release that has it"
    ))
}

/// Raises the feature level. A level that is already reached changes nothing, so a repeated command leaves only one
/// audit record.
pub(crate) fn apply(context: &mut ApplyContext<'_>, level: FeatureLevel) -> Result<Reply, ApplyError> {
    context.check_role(Operation::RaiseFeatureLevel, "does not raise the feature level")?;
    let before = lookup::feature_level(context.state)?;
    if level <= before {
        return Ok(Reply::FeatureLevel(before));
    }
    if before < FeatureLevel::SPOKEN_NAMES && level >= FeatureLevel::SPOKEN_NAMES {
        // This level finds computers by more names, so the migration must go through all of them again.
        context.state.delete::<ReviewRecord>(ONLY_ROW);
    }
    // A new cluster has no computers to migrate. Below this level, the leader's migration writes the record.
    if level >= FeatureLevel::BACKUPS && context.state.rows::<MachineRecord>(&[], None, 1)?.is_empty() {
        context.state.put(&ReviewRecord { done_at: context.at });
    }
    if before < FeatureLevel::VERSION_0_2 && level >= FeatureLevel::VERSION_0_2 {
        copies::index(context, None)?;
    }
    if before >= FeatureLevel::VERSION_0_2 && LevelFields::read(context.state, ONLY_ROW)?.is_none() {
        let FeatureLevelRecord { raised_at, .. } = context.state.required(ONLY_ROW)?;
        LevelFields { proofs_since: raised_at }.put(context.state, ONLY_ROW);
    }
    if before < FeatureLevel::VERSION_0_3 && level >= FeatureLevel::VERSION_0_3 {
        upgrade::queue_earlier_requests(context)?;
    }
    // From level 13 on, `raised_at` no longer changes: the upgrade of level 12 records reads it as the time when the
    // rules of level 12 stopped applying.
    let raised_at = match before >= FeatureLevel::VERSION_0_3 {
        true => context.state.required::<FeatureLevelRecord>(ONLY_ROW)?.raised_at,
        false => context.at,
    };
    context.state.put(&FeatureLevelRecord { level, raised_at });
    if before == FeatureLevel::VERSION_0_2 {
        access::upgrade::begin(context)?;
    }
    context.audit(AuditEvent::FeatureLevelRaised { level });
    Ok(Reply::FeatureLevel(level))
}

/// Takes the next step of the migrations that raising the feature level has begun.
pub(crate) fn continue_migration(context: &mut ApplyContext<'_>) -> Result<Reply, ApplyError> {
    context.check_role(Operation::Reseal, "does not index secrets")?;
    let has_worked = copies::index_more(context)? || access::upgrade::continue_migration(context)?;
    Ok(if has_worked { Reply::Unfinished } else { Reply::Reviewed })
}
