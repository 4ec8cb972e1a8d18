//! Where a request came from, and how its caller has proved its identity.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{DeviceId, NodeId};

use super::scope::Scope;
use super::source::Subject;

/// What the node that received a request knows of its caller, beyond the identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// The node that received the request.
    pub node: NodeId,
    /// The caller's network address.
    pub address: String,
    /// The caller's credential.
    pub credential: Credential,
}

/// How a caller has proved its identity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Credential {
    /// The node has not recorded a credential. Such a caller cannot act for a computer.
    Unstated,
    /// A certificate that an administrator has issued for this name. Its holder is trusted as that computer or
    /// importer.
    IssuedByHand,
    /// The key of a device that chose its own name at enrolment, or a fleet key (the check-in token of Macs). The
    /// device is trusted only as far as it has proved keys: see `access::updates::agent`.
    Device(DeviceId),
    /// A [profile](super::invitations::ProfileRecord) that the cluster has issued.
    Profile(DeviceId),
    /// An account that the identity provider has authenticated.
    Account {
        /// The account.
        subject: Subject,
        /// The groups of computers that the provider limits the account's role to.
        scope: Scope,
    },
    /// An access token of a program. The settings define its role.
    ServiceToken,
}

impl Source {
    /// A caller at `address` whose credential is not known yet.
    pub fn new(node: NodeId, address: impl Into<String>) -> Self {
        Self { node, address: address.into(), credential: Credential::Unstated }
    }

    /// This source, for a caller that has shown `credential`.
    #[must_use]
    pub fn with(self, credential: Credential) -> Self {
        Self { credential, ..self }
    }

    /// The caller, if it is a [device](Credential::Device).
    pub fn device(&self) -> Option<DeviceId> {
        if let Credential::Device(device) = self.credential { Some(device) } else { None }
    }

    /// The caller's [profile](Credential::Profile).
    pub fn profile(&self) -> Option<DeviceId> {
        if let Credential::Profile(profile) = self.credential { Some(profile) } else { None }
    }

    /// The caller's [account](Credential::Account).
    pub fn subject(&self) -> Option<Subject> {
        if let Credential::Account { subject, .. } = &self.credential { Some(subject.clone()) } else { None }
    }

    /// This source without its profile or scope, which mean nothing to the readers of the audit trail.
    #[must_use]
    pub fn without_rights(&self) -> Self {
        let credential = match self.credential.clone() {
            Credential::Profile(_) => Credential::Unstated,
            Credential::Account { subject, .. } => Credential::Account { subject, scope: Scope::ALL },
            other => other,
        };
        Self { node: self.node, address: self.address.clone(), credential }
    }
}
