//! What the cluster records so that a lost change is not applied twice, does not override a later decision,
//! and stays within a quota.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{ClusterId, LogPosition, Timestamp};
use strongroom_values::tally::{DAY_MS, HOUR_MS};

use crate::audit::decisions::Decided;
use crate::cluster::ClusterRecord;
use crate::context::Context;
use crate::state::decision::Decision;
use crate::state::keyed::KeyedRow;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, RowsExt as _, State, StateError, Table};

/// The total that all old nodes together may hand over to one cluster. It is limited because an old node may be stolen.
/// Anything more needs the `salvage` command, and therefore the offline identity.
pub const HANDED_OVER_MAX: Quota = Quota { records: 100_000, endings: 1_000, people: 8 };

/// How much of the quota old nodes have used. There is only one such row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HandedOver {
    /// The cluster that received the changes. A cluster restored from it starts with a full quota.
    pub cluster: ClusterId,
    /// The amounts used so far.
    pub used: Quota,
}

impl KeyedRow for HandedOver {
    const TABLE: Table = Table::HandedOver;
}

/// The last log entry that removed access. Restoring an older backup would bring that access back. There is only one
/// such row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LastEnding {
    /// The log index of the entry.
    pub index: u64,
}

impl KeyedRow for LastEnding {
    const TABLE: Table = Table::LastEnding;
}

/// The last log entry that purged a computer or erased a person. The log up to that entry still contains the deleted
/// data. There is only one such row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LastErasure {
    /// The log position of the entry.
    pub position: LogPosition,
    /// When the nodes remove that part of their logs.
    pub due: Timestamp,
}

impl KeyedRow for LastErasure {
    const TABLE: Table = Table::LastErasure;
}

impl LastErasure {
    /// Records an erasure. All erasures within a day share one due time, so that they cost one snapshot and none
    /// postpones another. Erasures in the hour after the due time share it too, because a later time would interrupt a
    /// log truncation that is still in progress.
    pub fn note(state: &mut dyn State, position: LogPosition, at: Timestamp) -> Result<(), StateError> {
        let due = Self::read(state, ONLY_ROW)?.map(|last| last.due);
        let shared = due.filter(|due| at.0 < due.0.saturating_add(HOUR_MS));
        Self { position, due: shared.unwrap_or(Timestamp(at.0.saturating_add(DAY_MS))) }.put(state, ONLY_ROW);
        Ok(())
    }
}

/// Amounts of data that old nodes hand over.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Quota {
    /// Keys, reveals, and enrolments of new names. A key counts once more for each KiB.
    pub records: u64,
    /// Changes that remove the access of a device or a user.
    pub endings: u64,
    /// Changes that end the access of a person or a node.
    pub people: u64,
}

/// The part of a [`Quota`] that one item takes.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Cost {
    Records(u64),
    Endings(u64),
    People(u64),
}

impl HandedOver {
    /// The quota that the current cluster has used.
    pub fn current(rows: &dyn Rows) -> Result<Self, StateError> {
        let cluster = rows.required::<ClusterRecord>(ONLY_ROW)?.id;
        let stored = Self::read(rows, ONLY_ROW)?.filter(|stored| stored.cluster == cluster);
        Ok(stored.unwrap_or(Self { cluster, used: Quota::default() }))
    }

    /// Adds `cost`. `None` if the total would exceed [`HANDED_OVER_MAX`].
    pub(crate) fn with(mut self, cost: Cost) -> Option<Self> {
        let (used, more, max) = match cost {
            Cost::Records(count) => (&mut self.used.records, count, HANDED_OVER_MAX.records),
            Cost::Endings(count) => (&mut self.used.endings, count, HANDED_OVER_MAX.endings),
            Cost::People(count) => (&mut self.used.people, count, HANDED_OVER_MAX.people),
        };
        *used = used.checked_add(more).filter(|sum| *sum <= max)?;
        Some(self)
    }
}

/// Stores what the command has decided about, and whether it has ended a right or erased something. A command that
/// `is_repeating` lost changes decides nothing anew.
pub(crate) fn note(context: &mut Context<'_>, is_repeating: bool) -> Result<(), StateError> {
    let Decided { subjects, has_ending, has_erasure } = context.take_notes();
    if !is_repeating {
        subjects.iter().for_each(|subject| Decision { at: context.at }.put(context.state, subject));
    }
    if has_ending {
        LastEnding { index: context.position.index }.put(context.state, ONLY_ROW);
    }
    if has_erasure {
        LastErasure::note(context.state, context.position, context.at)?;
    }
    Ok(())
}
