//! How far an import has come.

use std::collections::BTreeMap;

use strongroom_client::{ImportedDeposit, Label};
use strongroom_domain::values::ids::{KeyId, MachineId};

use super::counts::RecordCounts;
use super::preview::Preview;
use super::rejected::RejectionFile;
use crate::cli::Failure;

#[derive(Default)]
pub(super) struct ImportState {
    pub(super) counts: RecordCounts,
    pub(super) preview: Preview,
    /// Lines of records that were sent and not answered yet, and how many each has.
    pub(super) unanswered: BTreeMap<u64, usize>,
    /// The highest line that was answered.
    pub(super) last_answered: u64,
    /// Keys that are sent again at the end.
    pub(super) deferred: Vec<(RecordLabel, (ImportedDeposit, Label))>,
    pub(super) rejected_out: Option<RejectionFile>,
    /// The failure that ended the reading early.
    pub(super) ended: Option<Failure>,
}

/// The part of a record that may be printed.
pub(super) struct RecordLabel {
    pub(super) line: u64,
    pub(super) machine: MachineId,
    pub(super) key_id: Option<KeyId>,
}

impl ImportState {
    /// Notes that the record on this line is answered.
    pub(super) fn settle(&mut self, line: u64) {
        if let Some(count @ 2..) = self.unanswered.remove(&line) {
            self.unanswered.insert(line, count - 1);
        }
        self.last_answered = self.last_answered.max(line);
        // Records that were held back are answered after later ones.
        let first_unanswered = self.unanswered.keys().next().copied().unwrap_or(u64::MAX);
        self.counts.settled_line = self.last_answered.min(first_unanswered - 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resuming_after_the_settled_line_leaves_nothing_out() {
        let mut state = ImportState::default();
        state.unanswered.extend([(2, 1), (3, 1), (9, 2)]);
        for (answered, settled) in [(3, 1), (2, 3), (9, 8), (9, 9)] {
            state.settle(answered);
            assert_eq!(state.counts.settled_line, settled);
        }
    }
}
