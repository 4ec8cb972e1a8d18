//! Tracks whether it was an import that retired a computer, because its source lists it as deleted or disabled.

use crate::access::computer::Computer;

impl Computer {
    /// Whether an import began the current retirement, and its source still lists the computer as retired. This stays
    /// true if an officer has confirmed the retirement.
    pub(crate) fn is_retired_by_import(&self) -> bool {
        let Some(retirement) = self.life.retirement().filter(|_| self.life.is_retired_in_source) else {
            return false;
        };
        self.usage.retired_by_import_at == Some(retirement.since)
    }

    /// Records that an import began the current retirement.
    pub(crate) fn note_retired_by_import(&mut self) {
        self.usage.retired_by_import_at = self.life.retirement().map(|retirement| retirement.since);
    }
}
