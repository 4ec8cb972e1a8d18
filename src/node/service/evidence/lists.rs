//! The lists of the evidence that name what its figures only count.

use serde::{Deserialize, Serialize};
use strongroom_domain::reports::census::MachineLine;
use strongroom_domain::trail::evidence::{BoundedList, TextTime};
use strongroom_protocol::proto::{ListAccessRequest, Profile};
use strongroom_values::ids::Timestamp;
use strongroom_values::words::ReasonKind;

use crate::service::authz::Caller;
use crate::service::{Service, ServiceError};

/// A machine that did not comply.
#[derive(Debug, Serialize, Deserialize)]
pub struct FailingMachine {
    /// Its id.
    pub machine: String,
    /// The kinds of the reasons against it, each once.
    pub reasons: Vec<ReasonKind>,
}

impl FailingMachine {
    pub(super) fn of(line: &MachineLine) -> Self {
        let mut reasons: Vec<_> = line.verdict.reasons.iter().map(|reason| reason.kind).collect();
        reasons.sort();
        reasons.dedup();
        Self { machine: line.machine.to_string(), reasons }
    }
}

/// A person with a profile that the cluster has issued.
#[derive(Debug, Serialize, Deserialize)]
pub struct RoleHolder {
    /// The name of the profile.
    pub name: String,
    /// Its roles.
    pub roles: Vec<String>,
    /// The groups to which they are limited; empty for all machines.
    pub groups: Vec<String>,
    /// When it was issued.
    pub since: TextTime,
}

impl Service {
    pub(super) async fn role_holders(
        &self,
        caller: &Caller,
    ) -> Result<BoundedList<RoleHolder>, ServiceError> {
        let mut holders = BoundedList::default();
        for Profile { name, roles, groups, since_ms, .. } in
            self.list_access(caller, ListAccessRequest::default()).await?.profiles
        {
            holders.push(RoleHolder { name, roles, groups, since: TextTime(Timestamp(since_ms)) });
        }
        Ok(holders)
    }
}
