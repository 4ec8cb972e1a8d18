//! Raises the feature level.

use crate::callers::Operation;
use crate::context::{ApplyError, Context};
use crate::dispatch::Reply;
use crate::state::features::{FeatureLevel, FeatureLevelRecord};
use crate::state::rows::ONLY_ROW;
use crate::state::{RowsExt as _, StateExt as _};
use crate::trail::AuditEvent;

/// Raises the feature level. A level that is already reached changes nothing, so a repeated command leaves only one
/// audit record.
pub(crate) fn apply(context: &mut Context<'_>, level: FeatureLevel) -> Result<Reply, ApplyError> {
    context.check_role(Operation::RaiseFeatureLevel, "raise the feature level")?;
    let before: FeatureLevelRecord = context.state.required(ONLY_ROW)?;
    if level <= before.level {
        return Ok(Reply::FeatureLevel(before.level));
    }
    context.state.put(&FeatureLevelRecord { level, ..before });
    context.audit(AuditEvent::FeatureLevelRaised { level });
    Ok(Reply::FeatureLevel(level))
}
