//! How far an import has come.

use std::collections::BTreeMap;

use strongroom_client::{Deposit, ImportedDeposit, Label};
use strongroom_import::SourceId;
use strongroom_values::ids::{KeyId, MachineId};

use super::changes::ForeseenRows;
use super::counts::RecordCounts;
use super::preview::Preview;
use super::rejected::RejectionFile;
use super::remarks::Remarks;
use crate::Failure;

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
    /// The keys that are stored under their source's id of the machine, because no file has told its name.
    pub(super) under_source_id: u64,
    /// A row has a number of Fleet or Jamf that another machine has too.
    pub(super) shares_numbers: bool,
    pub(super) remarks: Remarks,
    /// What the rows of a dry run say about their machines.
    pub(super) foreseen: ForeseenRows,
    pub(super) rejected_out: Option<RejectionFile>,
    /// The failure that ended the reading early.
    pub(super) ended: Option<Failure>,
    /// The import is over, though the reading thread may still run.
    pub(super) has_failed: bool,
}

/// The part of a record that may be printed.
pub(super) struct RecordLabel {
    pub(super) line: u64,
    pub(super) machine: MachineId,
    pub(super) key_id: Option<KeyId>,
    /// The source's id of the machine, if it holds beyond this file.
    pub(super) source: Option<SourceId>,
}

impl RecordLabel {
    /// The name of its computer, if it has one.
    pub(super) fn name(&self) -> Option<&MachineId> {
        let source = self.source.as_ref();
        let left = source.and_then(|own| own.followed_from.as_ref());
        let mut names = left.filter(|name| !name.is_source_id()).into_iter().chain([&self.machine]);
        names.find(|name| !name.is_stand_in())
    }

    /// Whether the cluster must hear of the device again once this key is stored.
    pub(super) fn needs_link(&self) -> bool {
        self.source.as_ref().is_some_and(|own| own.followed_from.is_some() || !own.id.is_source_number())
    }
}

impl ImportState {
    /// Counts a key whose machine has no name.
    pub(super) fn note_machine_of(&mut self, label: &RecordLabel, (key, written): &(ImportedDeposit, Label)) {
        let Deposit { machine, key_id, kind, .. } = &key.deposit;
        let is_under_source = label.source.as_ref().is_some_and(|source| source.id.has_host_of(machine));
        let is_nameless = *machine == MachineId::none() || (is_under_source && machine.is_source_number());
        self.under_source_id += u64::from(is_under_source && (written.name.is_empty() || is_nameless));
        // A name is stored only with a machine.
        let has_name = !is_nameless || (!written.name.is_empty() && *machine != MachineId::none());
        self.counts.unfindable += u64::from(!has_name && key_id.is_none() && kind.opens_volume());
    }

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
