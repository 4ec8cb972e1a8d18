//! The roles of a caller. A certificate has one, and an identity provider may give several. Each request is made
//! in one of them.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};
use tonic::Status;

use super::incoming::Incoming;
use crate::domain::ids::{Identity, Role};
use crate::domain::lookup;
use crate::domain::policy::{Operation, allows};
use crate::rpc::Context;
use crate::rpc::desk::ListedRequest;

/// The roles of people. A request is made in the first one that allows it.
pub(super) const PERSONAL_ROLES: [Role; 6] =
    [Role::HelpdeskAdvanced, Role::Helpdesk, Role::Officer, Role::Auditor, Role::Operator, Role::SelfService];

/// An authenticated caller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Account {
    /// The identity in the first role.
    pub first: Identity,
    /// Those in further roles, in the order of [`PERSONAL_ROLES`]. All are one [person](Identity::person).
    pub others: Vec<Identity>,
}

impl From<Identity> for Account {
    fn from(first: Identity) -> Self {
        Self { first, others: Vec::new() }
    }
}

impl Account {
    pub fn identities(&self) -> impl Iterator<Item = &Identity> {
        [&self.first].into_iter().chain(&self.others)
    }

    pub fn is_person(&self) -> bool {
        PERSONAL_ROLES.contains(&self.first.role)
    }

    /// The identity in the first of the caller's roles that is among `roles`.
    pub fn in_role(&self, roles: &[Role]) -> Option<&Identity> {
        self.identities().find(|identity| roles.contains(&identity.role))
    }

    /// The identity for `operation`. If no role allows it, any will do: the operation denies it, and records that.
    pub fn acting(&self, operation: Operation) -> &Identity {
        self.identities().find(|identity| allows(identity.role, operation)).unwrap_or(&self.first)
    }

    /// The identity for a decision as the second person. The policy may accept only one of the caller's roles.
    pub fn approver(&self, context: &Context) -> Result<&Identity, Status> {
        let policy = lookup::policy(&context.node.view()?)?;
        Ok(self.in_role(&policy.approval.approvers).unwrap_or_else(|| self.acting(Operation::Approve)))
    }

    /// The caller's recent requests for keys, at the desk and as an end user; the newest first.
    pub async fn requests(&self, incoming: &Incoming) -> Result<Vec<ListedRequest>, Status> {
        let usual = self.acting(Operation::Recover);
        let mut all = Vec::new();
        for identity in self.identities().filter(|own| *own == usual || own.role == Role::SelfService) {
            all.extend(incoming.web.context.own_requests(incoming.request(identity, ())).await?);
        }
        all.sort_by_key(|listed| Reverse(listed.request.at));
        Ok(all)
    }
}
