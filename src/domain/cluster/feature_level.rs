//! Raises the feature level.

use crate::callers::Operation;
use crate::cluster::ClusterEvent;
use crate::context::{ApplyError, Context};
use crate::state::features::{FeatureLevel, FeatureLevelRecord};
use crate::state::rows::ONLY_ROW;
use crate::state::{RowsExt as _, StateExt as _};

/// Raises the feature level. A level that is already reached changes nothing, so a repeated command leaves only one
/// audit record.
pub(crate) fn apply(context: &mut Context<'_>, level: FeatureLevel) -> Result<FeatureLevel, ApplyError> {
    context.check_role(Operation::RaiseFeatureLevel, "raise the feature level")?;
    let before: FeatureLevelRecord = context.state.required(ONLY_ROW)?;
    if level <= before.level {
        return Ok(before.level);
    }
    context.state.put(&FeatureLevelRecord { level, ..before });
    context.audit(ClusterEvent::FeatureLevelRaised { level });
    Ok(level)
}
