//! How many machines each group has, and the modes of their agents. A mode follows from the groups of a machine and one bit of its
//! mark, so the totals are enough.

use std::collections::BTreeMap;

use super::KeptCensus;
use crate::compliance::mode::{AgentMode, ModeDecision};

/// Numbers of computers that are not retired. An empty group name stands for all computers.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ModeCounts {
    /// The computers that each group contains.
    pub members: BTreeMap<String, u64>,
    /// The computers that follow each group, by the mode that they get. Groups overlap, but each computer counts once.
    pub followers: BTreeMap<String, BTreeMap<AgentMode, u64>>,
    /// The computers that follow no group yet, because they wait for their OU.
    pub waiting: u64,
}

impl ModeCounts {
    /// Adds so many `machines`, which are in these `groups`.
    pub fn add(&mut self, groups: &[String], decision: ModeDecision, machines: u64) {
        for group in groups.iter().cloned().chain([String::new()]) {
            *self.members.entry(group).or_default() += machines;
        }
        match decision {
            ModeDecision { awaited_group: Some(_), .. } => self.waiting += machines,
            ModeDecision { group, mode, .. } => {
                *self.followers.entry(group.unwrap_or_default()).or_default().entry(mode).or_default() +=
                    machines;
            }
        }
    }
}

impl KeptCensus {
    /// `None` if the groups of some machines are not known.
    pub fn count_modes(&self) -> Option<ModeCounts> {
        let mut sums = BTreeMap::<_, u64>::new();
        for ((combination, mark), machines) in
            self.totals.now.iter().filter(|((_, mark), _)| mark.status().is_some())
        {
            *sums.entry((*combination, mark.may_wait())).or_default() += machines.unsigned_abs();
        }
        let mut counts = ModeCounts::default();
        for ((combination, may_wait), machines) in sums {
            let groups = self.totals.combinations.get(usize::from(combination))?;
            counts.add(groups, self.policy().decide_in(groups, may_wait), machines);
        }
        (self.is_whole && !self.is_recounted).then_some(counts)
    }
}
