//! Export of whole tables at one index: a report reads the database in one fast scan.
//!
//! As for a snapshot, the flusher drains the memtable and scans the database; applying goes on. The
//! [`RowSink`] sets the speed of the scan, so a sink writes to a [spool](super::spool) and waits for nobody.
//! Unlike a snapshot, a report can be repeated: it is given up when the node closes, or when writes would
//! have to wait for it.

use super::StoreError;
use super::applied::Applied;
use super::flusher::Flusher;
use super::scan::{self, Scan};
use super::shared::SharedState;

/// Most of the memtable, in percent, that may be in use during an export. At 100 percent applying waits.
pub const MEMTABLE_MAX_PERCENT: usize = 75;

/// Receives the rows of an export.
pub trait RowSink: Send {
    /// Takes a row: its table, its key within the table, and its value by [`format`](mod@super::format).
    ///
    /// # Errors
    /// Any error ends the export.
    fn take(&mut self, table: u8, key: &[u8], value: &[u8]) -> Result<(), StoreError>;
}

impl Flusher {
    /// Hands the rows of `tables` to `sink`. Returns the position of the state.
    pub(super) fn export(
        &mut self,
        tables: &[u8],
        sink: &mut dyn RowSink,
        is_abandoned: &dyn Fn() -> bool,
    ) -> Result<Applied, StoreError> {
        let shared = self.shared.clone();
        // The caller may have left while this waited behind a snapshot.
        check(&shared, is_abandoned)?;
        let upto = self.drain()?;
        for row in Scan::over(self, tables.iter().copied().map(scan::table)) {
            check(&shared, is_abandoned)?;
            let (key, value) = row?;
            sink.take(key[0], &key[1..], &value)?;
        }
        Ok(upto)
    }
}

/// Fails if the export must be given up.
fn check(shared: &SharedState, is_abandoned: &dyn Fn() -> bool) -> Result<(), StoreError> {
    if shared.is_closing() {
        return Err(StoreError::Closed);
    }
    if is_abandoned() {
        return Err(StoreError::Abandoned);
    }
    if shared.is_memtable_over(MEMTABLE_MAX_PERCENT) {
        return Err(StoreError::Crowded);
    }
    Ok(())
}
