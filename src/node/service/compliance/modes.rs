//! The modes of agents, for people: that of one computer, and how many computers follow each group.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_domain::callers::Operation;
use strongroom_domain::compliance::mode::{AgentMode, ModeDecision, ModeSubject};
use strongroom_domain::compliance::{self, CompliancePolicy};
use strongroom_domain::computers::Computer;
use strongroom_domain::policy;
use strongroom_domain::policy::patterns::PatternSet;
use strongroom_domain::state::RowsExt as _;
use strongroom_store::view::View;
use strongroom_values::ids::MachineId;

use crate::service::authz::Caller;
use crate::service::report::preview::PAGE_MACHINES;
use crate::service::{Service, ServiceError};

/// Numbers of computers that are not retired. An empty group name stands for all computers.
#[derive(Debug, Default)]
pub(crate) struct ModeCounts {
    /// The computers that each group contains.
    pub members: BTreeMap<String, u64>,
    /// The computers that follow each group, by the mode that they get. Groups overlap, but each computer counts once.
    pub followers: BTreeMap<String, BTreeMap<AgentMode, u64>>,
    /// The computers that follow no group yet, because they wait for their OU.
    pub waiting: u64,
}

impl Service {
    /// The mode of a computer that the caller was allowed to see.
    pub(crate) async fn agent_mode(&self, id: MachineId) -> Result<ModeDecision, ServiceError> {
        let read = move |view: &View| {
            Ok(compliance::compliance_policy(view)?.decide(&ModeSubject::read(view, &id, &id)?))
        };
        Ok(self.read_state(read).await?)
    }

    /// Counts in one pass over all computers. It stops when the future is dropped.
    pub(crate) async fn count_modes(&self, caller: &Caller) -> Result<ModeCounts, ServiceError> {
        self.authorize(caller, Operation::ReadCompliance)?;
        let _slot = self.streams.lists.take()?;
        let read = |view: &View| {
            let reveals = policy::policy(view)?;
            let groups =
                reveals.machine_groups().map(|(name, patterns)| (name.clone(), PatternSet::new(patterns)));
            Ok(Arc::new((compliance::compliance_policy(view)?, Vec::from_iter(groups))))
        };
        let rules = self.read_state(read).await?;
        let (mut counts, mut after) = (ModeCounts::default(), None::<Vec<u8>>);
        loop {
            let rules = rules.clone();
            let count_page = move |view: &View| {
                let page: Vec<Computer> = view.rows(&[], after.as_deref(), PAGE_MACHINES)?;
                for Computer { id, .. } in page.iter().filter(|machine| !machine.id.is_stand_in()) {
                    counts.add(&rules.0, &rules.1, &ModeSubject::read(view, id, id)?);
                }
                Ok((counts, page.last().map(|last| last.id.row_key())))
            };
            (counts, after) = self.read_state(count_page).await?;
            if after.is_none() {
                return Ok(counts);
            }
        }
    }
}

impl ModeCounts {
    fn add(&mut self, policy: &CompliancePolicy, groups: &[(String, PatternSet)], subject: &ModeSubject) {
        if subject.is_retired {
            return;
        }
        let own = groups.iter().filter(|(_, patterns)| patterns.matches(&subject.targets));
        for group in own.map(|(name, _)| name.clone()).chain([String::new()]) {
            *self.members.entry(group).or_default() += 1;
        }
        match policy.decide(subject) {
            ModeDecision { awaited_group: Some(_), .. } => self.waiting += 1,
            ModeDecision { group, mode, .. } => {
                *self.followers.entry(group.unwrap_or_default()).or_default().entry(mode).or_default() += 1;
            }
        }
    }
}
