//! What the status says about keys that were shown in bulk, and about limits.

use strongroom_domain::callers::scope::Scope;
use strongroom_domain::reports::{Condition, MachineFilter};
use strongroom_domain::reveals::many::wave::{self, Wave};
use strongroom_protocol::proto::RevealWave;
use strongroom_values::ids::Role;

use crate::raft::NodeError;
use crate::service::authz::Caller;
use crate::service::report::upkeep::Effort;
use crate::service::{Service, now};

impl Service {
    /// `None` if there is nothing to say to `caller`. A state that cannot be read is reported elsewhere.
    pub(crate) async fn wave(&self, caller: &Caller) -> Option<RevealWave> {
        if matches!(caller.identity.role, Role::Agent | Role::SelfService) {
            return None;
        }
        let read = self.read_state(|view| Ok((Wave::of(view)?, wave::limits_reached(view, now())?)));
        let (known, limits_reached) = read.await.ok()?;
        let keys_shown =
            known.keys_shown(now()) + self.node.maintenance.degraded_reveals.keys_of_many() as u64;
        let rotations_left = if known.is_recent(now()) { self.count_rotations().await.ok()? } else { None };
        let is_worth_saying =
            keys_shown > 0 || !limits_reached.is_empty() || rotations_left.is_some_and(|left| left > 0);
        is_worth_saying.then_some(RevealWave { keys_shown, limits_reached, rotations_left })
    }

    /// `None` if the census lags too much to tell.
    async fn count_rotations(&self) -> Result<Option<u64>, NodeError> {
        let census = self.census(Effort::Visit).await?;
        let due =
            census.select(None, &Scope::ALL, &MachineFilter::default()).count_in(Condition::RotationDue);
        Ok((census.is_current || (census.is_whole && due > 0)).then_some(due))
    }
}
