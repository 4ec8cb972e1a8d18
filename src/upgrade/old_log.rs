//! What a converted state remembers of its old log.
//!
//! Two nodes may execute the same old entries with different results. So where the chosen data differs from a node's provisional
//! state, the cluster has lost nothing, and that state must not be salvaged: its reveals would be recorded twice.

use serde::{Deserialize, Serialize};
use strongroom_domain::state::keyed::{Keyed, KeyedRow};
use strongroom_domain::state::{Table, decode_row};
use strongroom_store::StoreError;
use strongroom_store::replaced::StoredRows;
use strongroom_values::ids::LogPosition;

/// The entries in the old log of the node that has converted the state.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct OldLog {
    /// Up to here, the earlier release has executed it.
    pub applied: u64,
    /// Up to here, it is known to be committed.
    pub committed: LogPosition,
    pub end: LogPosition,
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

    fn comparable_upto(self, chosen: Self, upto: u64) -> Comparable {
        // A longer log of an earlier term has other entries under the same indexes.
        let is_included = self.committed.term <= chosen.end.term && self.committed.index <= chosen.end.index;
        if !(self.is_provisional && is_included) {
            return Comparable::upto(upto);
        }
        let applied = upto.min(self.applied);
        Comparable {
            keys: if self.is_exact { upto.min(self.committed.index) } else { applied },
            records: if chosen.is_exact { applied.min(chosen.applied) } else { applied },
        }
    }
}

/// The indexes up to which two states have the same results, unless one has lost something.
#[derive(Debug, PartialEq, Eq)]
pub struct Comparable {
    /// For their keys. A key that was certainly acknowledged is always compared.
    pub keys: u64,
    /// For their audit records.
    pub records: u64,
}

impl Comparable {
    fn upto(index: u64) -> Self {
        Self { keys: index, records: index }
    }
}

/// How far the state `new` that replaces `old` can be compared with it. That is `upto`, unless `old` is provisional, and
/// `new` was made from all of its committed entries.
pub fn comparable_upto(
    old: &StoredRows<'_>,
    new: &StoredRows<'_>,
    upto: u64,
) -> Result<Comparable, StoreError> {
    Ok(OldLog::of(old)?
        .zip(OldLog::of(new)?)
        .map_or(Comparable::upto(upto), |(own, chosen)| own.comparable_upto(chosen, upto)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_entries_that_the_chosen_log_has_are_left_out_of_the_comparison() {
        let at = |term, index| LogPosition { term, index };
        let own = OldLog {
            applied: 103,
            committed: at(3, 105),
            end: at(3, 107),
            is_exact: true,
            is_provisional: true,
        };
        let chosen = |end| OldLog { applied: 99, end, is_provisional: false, ..own };
        assert_eq!(own.comparable_upto(chosen(at(3, 110)), u64::MAX), Comparable { keys: 105, records: 99 });
        let inexact = |log| OldLog { is_exact: false, ..log };
        assert_eq!(inexact(own).comparable_upto(inexact(chosen(at(4, 110))), 105), Comparable::upto(103));
        for lacks_them in [at(2, 110), at(3, 104), at(4, 104)] {
            assert_eq!(own.comparable_upto(chosen(lacks_them), 105), Comparable::upto(105), "{lacks_them:?}");
        }
        assert_eq!(
            OldLog { is_provisional: false, ..own }.comparable_upto(chosen(at(3, 110)), 105),
            Comparable::upto(105)
        );
    }
}
