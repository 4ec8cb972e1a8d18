//! What a converted state remembers of its old log.
//!
//! Two nodes may execute the same old entries with different results. So where the chosen data differs from a node's provisional
//! state, the cluster has lost nothing, and that state must not be salvaged: its reveals would be recorded twice.

use serde::{Deserialize, Serialize};
use strongroom_domain::state::keyed::{Keyed, KeyedRow};
use strongroom_domain::state::{Table, decode_row};
use strongroom_store::StoreError;
use strongroom_store::replaced::StoredRows;

/// The indexes in the old log of the node that has converted the state.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct OldLog {
    /// Up to here, the earlier release has executed it.
    pub applied: u64,
    /// Up to here, it is known to be committed.
    pub committed: u64,
    pub end: u64,
    /// Today's rules have decided the rest as that release did. Only the words of denials, and so their hashes, may differ.
    pub is_exact: bool,
    /// The state is that node's own, and no proposal.
    pub is_provisional: bool,
}

impl KeyedRow for OldLog {
    const TABLE: Table = Table::Upgrade;
}

impl OldLog {
    pub const KEY: &[u8] = b"old log";

    fn of(rows: &StoredRows<'_>) -> Result<Option<Self>, StoreError> {
        let row = rows.get(Table::Upgrade as u8, Self::KEY)?;
        Ok(row.map(|row| decode_row::<Keyed<Self>>(&row)).transpose()?.map(|keyed| keyed.row))
    }
}

/// The index up to which the state `new` that replaces `old` must have the same results, if it has lost nothing. That is `upto`,
/// unless `old` is provisional, and `new` was made from all of its committed entries.
pub fn comparable_upto(old: &StoredRows<'_>, new: &StoredRows<'_>, upto: u64) -> Result<u64, StoreError> {
    Ok(match (OldLog::of(old)?, OldLog::of(new)?) {
        (Some(own), Some(chosen)) if own.is_provisional && own.committed <= chosen.end => {
            upto.min(own.applied).min(if chosen.is_exact { chosen.applied } else { upto })
        }
        _ => upto,
    })
}
