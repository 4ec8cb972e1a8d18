//! A future caller: the person or the nodes that an invitation is for.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{NodeId, Role, person_of};

use super::Operation;
use super::scope::Scope;

/// Whom an invitation is for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Invitee {
    /// One profile of a person or a service.
    Person {
        /// The name in its identity.
        name: String,
        /// Its roles, in the order of [`PROFILE_ROLES`](crate::people::invitations::PROFILE_ROLES).
        roles: Vec<Role>,
        /// The groups that its roles are limited to.
        groups: Scope,
    },
    /// New nodes of the cluster.
    Nodes {
        /// How many nodes may join.
        count: u32,
        /// How they join the cluster.
        seat: Seat,
    },
}

impl Invitee {
    /// The operation that makes and withdraws such an invitation.
    pub fn operation(&self) -> Operation {
        match self {
            Self::Person { .. } => Operation::ManageAccess,
            Self::Nodes { .. } => Operation::ChangeMembership,
        }
    }

    /// How often its invitation can be used.
    pub fn count(&self) -> u32 {
        match self {
            Self::Person { .. } => 1,
            Self::Nodes { count, .. } => *count,
        }
    }

    /// Whether the invitee is a person whom `name` [refers to](is_meant).
    pub fn is_person(&self, name: &str) -> bool {
        matches!(self, Self::Person { name: invitee_name, .. } if is_meant(invitee_name, name))
    }
}

/// How an invited node joins the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Seat {
    /// As a voter.
    Voter,
    /// As a learner, which replicates all data but does not vote.
    Learner,
    /// As the replacement of this member.
    Replaces(NodeId),
}

/// Whether `name` refers to the holder of `holder_name`. A name with a domain refers only to that end user. A name
/// without a domain refers to every name of that [person](strongroom_values::ids::Identity::person).
pub fn is_meant(holder_name: &str, name: &str) -> bool {
    if name.contains('/') {
        holder_name.to_lowercase() == name.to_lowercase()
    } else {
        person_of(holder_name) == person_of(name)
    }
}
