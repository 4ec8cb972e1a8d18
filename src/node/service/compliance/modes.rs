//! The modes of agents, for people: that of one computer, and how many computers follow each group.

use std::time::Duration;

use strongroom_domain::callers::Operation;
use strongroom_domain::compliance::mode::{ModeDecision, ModeSubject};
use strongroom_domain::compliance::{self, ReportRules};
use strongroom_domain::reports::kept::ModeCounts;
use strongroom_store::view::View;
use strongroom_values::ids::MachineId;

use crate::service::authz::Caller;
use crate::service::{Service, ServiceError};

/// Longest wait for a count of the fleet, such as the one that follows a change of the policy.
const PATIENCE: Duration = Duration::from_secs(1);

impl Service {
    /// The mode of a computer that the caller was allowed to see.
    pub(crate) async fn agent_mode(&self, id: MachineId) -> Result<ModeDecision, ServiceError> {
        let read = move |view: &View| {
            Ok(compliance::compliance_policy(view)?.decide(&ModeSubject::read(view, &id, &id)?))
        };
        Ok(self.read_state(read).await?)
    }

    /// The computers in each group, and their modes; `None` while the fleet is being counted by a new policy.
    pub(crate) async fn count_modes(&self, caller: &Caller) -> Result<Option<ModeCounts>, ServiceError> {
        self.authorize(caller, Operation::ReadCompliance)?;
        let rules = self.read_state(|view: &View| Ok(ReportRules::read_for(view, None)?)).await?;
        let census = self
            .census_that(PATIENCE, |census| !census.is_recounted && census.rules().present == rules.present);
        Ok(census.await?.and_then(|census| census.count_modes()))
    }
}
