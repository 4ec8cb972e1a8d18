//! The audit events about people, their accounts and their invitations.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, NodeId, RequestId, Role, Timestamp, UserName};
use strum::VariantNames;

use super::sessions::SignInWay;
use crate::audit::decisions::Subject;
use crate::audit::{Event, EventKind, Facts};
use crate::callers::invitee::Invitee;

/// An audit event about people, their accounts and their invitations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, VariantNames)]
#[serde(rename = "$named")]
pub enum PersonEvent {
    /// An account at the identity provider signed in for the first time, or with other names than before.
    PersonBound {
        /// The name that it signed in with.
        name: UserName,
        /// The names in further claims.
        other_names: Vec<UserName>,
        /// Why it was refused; `None` if it was not.
        denied: Option<String>,
    },
    /// An import linked or changed the names of people.
    PeopleImported {
        /// The names that each of them has now.
        people: Vec<Vec<UserName>>,
    },
    /// An import has called the account of a person disabled or expired, or enabled again.
    AccountSwitched {
        /// Its first name in that import.
        name: UserName,
        /// Its new state.
        is_enabled: bool,
    },
    /// An officer freed a name for another account.
    PersonReleased {
        /// The name that the officer gave.
        name: UserName,
        /// All names that are free now.
        names: Vec<UserName>,
        /// On how many machines their assignments ended.
        machines: u64,
    },
    /// An officer removed the names of a person. A person with many machines has several of these records.
    PersonForgotten {
        /// The name that the officer gave.
        name: UserName,
        /// From how many machines they were removed.
        machines: u64,
    },
    /// A person signed in to the portal.
    SignedIn {
        /// The credential.
        way: SignInWay,
        /// All roles of the session.
        roles: Vec<Role>,
        /// The time, by the clock of the node.
        signed_in_at: Timestamp,
        /// How many sign-ins of the person in a row were over the hourly limit. Most of those have no record.
        over_limit: u64,
    },
    /// Somebody invited a person or nodes.
    Invited {
        /// The invitation.
        invitation: RequestId,
        /// Whom it is for.
        invitee: Invitee,
        /// When it expires.
        expires_at: Timestamp,
    },
    /// A second person agreed to an invitation.
    InvitationApproved {
        /// The invitation.
        invitation: RequestId,
        /// Whom it is for.
        invitee: Invitee,
    },
    /// Somebody ended an invitation.
    InvitationWithdrawn {
        /// The invitation.
        invitation: RequestId,
    },
    /// A person or a node got a certificate for a token.
    InvitationUsed {
        /// The invitation.
        invitation: RequestId,
        /// Whom it is for.
        invitee: Invitee,
        /// Who made it.
        invited_by: Identity,
        /// The id that a node got.
        node: Option<NodeId>,
    },
    /// An officer ended the access of a person, or an operator that of a former node.
    AccessRevoked {
        /// The person, or `node ID`.
        name: String,
        /// How many profiles that ended.
        profiles: u32,
    },
}

impl Event for PersonEvent {
    fn facts(&self) -> Facts<'_> {
        let facts = Facts::of(EventKind::Access);
        match self {
            Self::PersonBound { name, denied, .. } => {
                Facts::of(EventKind::SignIns).user(name).denied_if(denied.is_some())
            }
            Self::SignedIn { .. } => Facts::of(EventKind::SignIns),
            // As changes of access, the records of one import would fill that list of the evidence.
            Self::AccountSwitched { name, is_enabled } => {
                Facts::of(EventKind::Machines).user(name).ending_if(!is_enabled)
            }
            Self::PersonReleased { name, .. } | Self::PersonForgotten { name, .. } => {
                facts.user(name).ending_if(true)
            }
            Self::PeopleImported { .. } | Self::Invited { .. } | Self::InvitationApproved { .. } => facts,
            // A new profile may replace one with more roles.
            Self::InvitationUsed { invitee, .. } => {
                facts.ending_if(matches!(invitee, Invitee::Person { .. }))
            }
            Self::InvitationWithdrawn { .. } | Self::AccessRevoked { .. } => facts.ending_if(true),
        }
    }

    fn decides(&self, _: Role) -> Vec<Subject<'_>> {
        match self {
            Self::AccountSwitched { name, is_enabled: true } => vec![Subject::Account(name)],
            Self::PersonForgotten { name, .. } => vec![Subject::Person(name)],
            _ => Vec::new(),
        }
    }
}
