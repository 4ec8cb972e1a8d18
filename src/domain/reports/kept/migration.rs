//! The machines at each stage of a migration. A census has the stages only for the present.

use std::collections::BTreeMap;

use strongroom_values::ids::MachineId;

use super::mark::Mark;
use super::select::Selection;
use crate::reports::MigrationStage;

impl Selection<'_> {
    /// The number of the scope's machines at each stage that has any.
    pub fn count_stages(&self) -> BTreeMap<MigrationStage, u64> {
        let mut counts = BTreeMap::new();
        for ((_, mark), machines) in self.counts().iter().filter(|((groups, _), _)| self.is_in_scope(*groups))
        {
            for stage in MigrationStage::ALL.into_iter().filter(|stage| mark.has_stage(*stage)) {
                *counts.entry(stage).or_default() += machines.unsigned_abs();
            }
        }
        counts
    }

    /// The scope's machines at one of `stages` whose ids come after `after`, in the order of their ids.
    pub fn at_stages(&self, stages: &[MigrationStage], after: &str) -> impl Iterator<Item = MachineId> {
        let is_wanted = move |mark: Mark| stages.iter().any(|stage| mark.has_stage(*stage));
        let first = self.census.place_of(after.as_bytes());
        self.segments()
            .filter(move |(place, segment)| *place >= first && is_wanted(segment.any_mark))
            .flat_map(|(place, segment)| {
                segment.ids().into_iter().zip(&segment.marks).zip(self.admitted(place))
            })
            .filter(move |((id, mark), is_admitted)| {
                *is_admitted && is_wanted(**mark) && id[..] > *after.as_bytes()
            })
            .filter_map(|((id, _), _)| MachineId::try_from(String::from_utf8(id).ok()?).ok())
    }
}
