//! Feature levels: which row formats every member can read.
//!
//! Any member may lead next, and every member reads the rows that the leader writes. So each release states the highest
//! level whose rows it can read, and a new format is written only once the replicated level allows it. The leader raises
//! the level when every member supports it. From then on a node that does not is not admitted. The level never goes
//! down, and no rule depends on it.

use std::fmt;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::Timestamp;

use super::rows::{ONLY_ROW, row};
use super::{Rows, StateError};
use crate::state::RowsExt as _;

/// A feature level. Data below [`FeatureLevel::FIRST`] is converted when it is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The level of 0.5.0: every new cluster begins with it, and older data is converted to it.
    pub const FIRST: Self = Self(15);
    /// The highest level whose rows this release can read.
    pub const SUPPORTED: Self = Self::FIRST;
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The feature level of the cluster: one row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeatureLevelRecord {
    /// The level.
    pub level: FeatureLevel,
    /// When the cluster was created, or when its data from before 0.3.0 was upgraded. Rules read this as the time since
    /// which releases of names and sign-ins are recorded, so raising the level does not change it.
    pub raised_at: Timestamp,
    /// Since when the cluster records which device has sent a key, if that did not begin at `raised_at`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proofs_since: Option<Timestamp>,
}

/// Says that the leader has checked all computers for duplicates and for missing names in the index: one row, absent
/// until then.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReviewRecord {
    /// When the migration ended.
    pub done_at: Timestamp,
}

/// The feature level of the cluster.
pub fn feature_level(rows: &dyn Rows) -> Result<FeatureLevel, StateError> {
    let record: Option<FeatureLevelRecord> = rows.row(ONLY_ROW)?;
    Ok(record.map_or(FeatureLevel::FIRST, |record| record.level))
}

row!(FeatureLevelRecord, FeatureLevel, |_| ONLY_ROW.to_vec());
row!(ReviewRecord, Review, |_| ONLY_ROW.to_vec());
