//! TODO

use crate::access::computer::Computer;
use crate::access::records::life::RetiredBy;
use crate::access::records::releases::recorded_since;
use crate::state::{Rows, StateError};

impl Computer {
    /// Whether an import began the current retirement, and its source still says so. An officer may have confirmed it.
    pub(crate) fn is_retired_by_import<R: Rows>(&self, rows: &R) -> Result<bool, StateError> {
        let Some(own) = self.life.retirement().filter(|_| self.life.is_retired_in_source) else {
            return Ok(false);
        };
        // Level 12 has stored only these signs. From level 13 on, the cause may come from a salvage.
        let seems_so = own.cause == RetiredBy::Import || self.imports.iter().any(|row| row.at == own.since);
        Ok(self.usage.retired_by_import_at == Some(own.since)
            || (seems_so && own.since <= recorded_since(rows)?))
    }

    /// Notes that an import began the current retirement.
    pub(crate) fn note_retired_by_import(&mut self) {
        self.usage.retired_by_import_at =
            self.life.retirement().filter(|_| !self.is_level_12).map(|own| own.since);
    }
}
