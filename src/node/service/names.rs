//! Which machine and which user a caller means. Machines and users have several spellings; the cluster stores
//! one.

use strongroom_domain::callers::Operation;
use strongroom_domain::computers;
use strongroom_domain::computers::names::{resolve, sealed_for, speaks_for, with_domain};
use strongroom_domain::computers::scope::Members;
use strongroom_values::ids::MachineId;

use super::authz::Caller;
use super::{Service, ServiceError};
use crate::raft::NodeError;

impl Service {
    /// The machine that `name` means, to store something about it. `domain` is its domain, if the caller
    /// states that apart from the name. A machine that is not known yet must have a name that only one
    /// machine can have.
    ///
    /// This replica may lag behind, so apply resolves the name again.
    pub(super) fn resolve_machine(&self, name: &MachineId, domain: &str) -> Result<MachineId, NodeError> {
        let view = self.node.view()?;
        if domain.is_empty() && computers::machine(&view, name)?.is_some() {
            return Ok(name.clone());
        }
        name.check_is_one()?;
        Ok(sealed_for(&view, name, domain)?)
    }

    /// The known machine that `name` means.
    pub(super) fn known_machine(&self, name: &str) -> Result<MachineId, ServiceError> {
        self.known_machine_among(&Members::default(), name)
    }

    /// As [`Service::known_machine`], as if there were no other machines than `members`.
    pub(super) fn known_machine_among(
        &self,
        members: &Members,
        name: &str,
    ) -> Result<MachineId, ServiceError> {
        let name = MachineId::called(name)?;
        let view = self.node.view()?;
        Ok(resolve(&members.over(&view), &name, "").map_err(NodeError::from)?.id())
    }

    /// All names under which audit records can mention the machine that `name` means: older releases may have
    /// taken it for another machine.
    pub(super) fn names_on_record(&self, name: &str) -> Result<Vec<String>, ServiceError> {
        let id = self.known_machine(name)?;
        let whole = with_domain(&self.node.view()?, &id).map_err(NodeError::from)?;
        Ok([name.to_owned(), id.into()].into_iter().chain(whole.map(String::from)).collect())
    }

    /// Refuses an agent that acts for a machine other than its own.
    pub(super) fn check_speaks_for(
        &self,
        caller: &Caller,
        operation: Operation,
        machine: &MachineId,
    ) -> Result<(), ServiceError> {
        let by = &caller.identity;
        if speaks_for(&self.node.view()?, by, operation, machine).map_err(NodeError::from)? {
            return Ok(());
        }
        Err(ServiceError::permission_denied(format!(
            "{} {} may not {operation} of {machine}",
            by.role, by.name
        ))
        .with_hint(
            "an agent can act only for its own computer. Check the computer name and the certificate \
             that it uses",
        ))
    }
}
