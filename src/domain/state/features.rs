//! Feature levels: which commands every member can apply.
//!
//! A member that gets a command which its release does not know has to stop. So each release states the
//! highest level whose commands it can apply, and a command is refused until the replicated level allows it.
//! The leader raises the level once every member supports it. From then on a node that does not is not
//! admitted. The level never goes down.

use std::fmt;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::Timestamp;

use super::growth::AddedRow;
use super::rows::{ONLY_ROW, row};
use super::{Rows, StateError, Table};
use crate::state::RowsExt as _;

/// A feature level. Counts the releases that brought new commands, from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The level that every cluster begins with.
    pub const FIRST: Self = Self(1);
    /// Removal of nodes, and recovery on one survivor. From here on a secret that is sealed under an old data
    /// key is not stored.
    pub const DEPARTURES: Self = Self(2);
    /// The recovery desk: the policy of reveals, limits, approvals, end users, reveals without a quorum, and
    /// rotation after a reveal.
    pub const DESK: Self = Self(3);
    /// Rotation of the data key on its own, and resealing of stored keys.
    pub const RESEALING: Self = Self(3);
    /// Compliance: reports of devices, exemptions, and the policy of compliance.
    pub const COMPLIANCE: Self = Self(4);
    /// Imports: many escrows in one entry, and machines.
    pub const BULK: Self = Self(4);
    /// Salvage of lost keys.
    pub const SALVAGE: Self = Self(5);
    /// Volumes and users are compared under all their names.
    pub const NAMES: Self = Self(6);
    /// Machines are known under all their names, there is always a place for the next key of a machine, and
    /// imported keys have a time of making.
    pub const MACHINES: Self = Self(7);
    /// Machines are found by names with spaces. In the policy, a pattern such as `PC-1.*` no longer matches a
    /// machine without a domain.
    pub const SPOKEN_NAMES: Self = Self(8);
    /// Signing out of the portal ends a session at every node.
    pub const SESSIONS: Self = Self(9);
    /// Devices get their certificates from the cluster.
    pub const ENROLMENT: Self = Self(10);
    /// Backups and drills are recorded.
    pub const BACKUPS: Self = Self(11);
    /// A machine forgets its users when its device is revoked or replaced.
    pub const REVOKED_USERS: Self = Self(11);
    /// Everything that version 0.2.0 adds. From here on, each release has one level.
    pub const VERSION_0_2: Self = Self(12);
    /// Everything that version 0.3.0 adds.
    pub const VERSION_0_3: Self = Self(13);
    /// The rules that version 0.4.0 corrects. The module `legacy` lists them.
    pub const VERSION_0_4: Self = Self(14);
    /// The highest level whose commands this release can apply.
    pub const SUPPORTED: Self = Self::VERSION_0_4;
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The feature level up to which commands are allowed: one row, absent at level 1.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeatureLevelRecord {
    /// The level.
    pub level: FeatureLevel,
    /// When it was raised to that level, or to 13 if the level is higher.
    pub raised_at: Timestamp,
}

/// Says that all machines stored by releases below [`FeatureLevel::MACHINES`] were migrated: one row, absent
/// until then.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReviewRecord {
    /// When the migration ended.
    pub done_at: Timestamp,
}

/// Added to the [`FeatureLevelRecord`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LevelFields {
    /// Since when the cluster records which device has sent a key. Without this row, that began at the last raise.
    pub proofs_since: Timestamp,
}

impl AddedRow for LevelFields {
    const TABLE: u8 = Table::FeatureLevel as u8;
}

/// The feature level up to which commands are allowed.
pub fn feature_level(rows: &dyn Rows) -> Result<FeatureLevel, StateError> {
    let record: Option<FeatureLevelRecord> = rows.row(ONLY_ROW)?;
    Ok(record.map_or(FeatureLevel::FIRST, |record| record.level))
}

row!(FeatureLevelRecord, FeatureLevel, |_| ONLY_ROW.to_vec());
row!(ReviewRecord, Review, |_| ONLY_ROW.to_vec());
