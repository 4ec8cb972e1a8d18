//! Tracks whether it was an import that retired a computer, because its source lists it as deleted or disabled.

use crate::access::computer::Computer;
use crate::access::records::life::RetiredBy;
use crate::access::records::releases::recorded_since;
use crate::state::{Rows, StateError};

impl Computer {
    /// Whether an import began the current retirement, and its source still lists the computer as retired. This stays
    /// true if an officer has confirmed the retirement.
    pub(crate) fn is_retired_by_import(&self, rows: &dyn Rows) -> Result<bool, StateError> {
        let Some(retirement) = self.life.retirement().filter(|_| self.life.is_retired_in_source) else {
            return Ok(false);
        };
        // Feature level 12 stored only these hints. From level 13 on they are not enough, because a salvage may have
        // set the cause.
        let has_hint = retirement.cause == RetiredBy::Import
            || self.imports.iter().any(|row| row.at == retirement.since);
        Ok(self.usage.retired_by_import_at == Some(retirement.since)
            || (has_hint && retirement.since <= recorded_since(rows)?))
    }

    /// Records that an import began the current retirement.
    pub(crate) fn note_retired_by_import(&mut self) {
        self.usage.retired_by_import_at = self.life.retirement().map(|retirement| retirement.since);
    }
}
