//! Invitations: a person or a node gets a certificate from the cluster, in exchange for a token.
//!
//! As with [devices](super::enrolment), the state has the public key of everybody who got one. So a revocation needs no
//! list of certificates, and a removed node, which could still sign one, cannot pose as anybody.

use serde::{Deserialize, Serialize};

use super::enrolment::PublicKeyHash;
use super::scope::Scope;
use crate::access::records::control;
use crate::cluster::{ClusterRecord, KeyringRecord, lookup};
use crate::policy::{self, Operation};
use crate::state::rows::{ONLY_ROW, number_key, row};
use crate::state::{Rows, StateError};
use crate::values::ids::{
    ClusterId, ClusterName, DeviceId, Identity, NodeId, RequestId, Role, Timestamp, person_of,
};
use crate::values::tally::DAY_MS;

/// Longest life of an invitation, in hours: 30 days.
pub const INVITATION_HOURS_MAX: u32 = 30 * 24;
/// Most stored invitations. Ended ones are deleted to make space for new ones.
pub const INVITATIONS_MAX: usize = 1_000;
/// Most nodes that one invitation admits.
pub const NODES_PER_INVITATION_MAX: u32 = 8;
/// Most profiles.
pub const PROFILES_MAX: usize = 10_000;
/// How long a node may take to become a member, once it has used its token.
pub const JOINING_MAX_MS: u64 = 7 * DAY_MS;
/// The roles that an invitation can grant. A request uses the first of its caller's roles that allows it.
pub const PROFILE_ROLES: [Role; 7] = [
    Role::HelpdeskAdvanced,
    Role::Helpdesk,
    Role::Officer,
    Role::Auditor,
    Role::Operator,
    Role::Importer,
    Role::SelfService,
];

/// The commands about invitations and the certificates that they lead to. Repeating one changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields are those of the records")]
pub enum InvitationAction {
    /// Replace the keyring by the next one, which holds the cluster's first CA.
    AdoptAuthority(KeyringRecord),
    /// Store a new invitation, which expires after `hours`.
    Invite { id: RequestId, invitee: Invitee, hours: u32 },
    /// Agree to an invitation, as the second person.
    Approve { id: RequestId },
    /// End an invitation. Nodes that have used it, and are no members yet, cannot join any more.
    Withdraw { id: RequestId },
    /// Register a key pair. The proposer has seen the token. Only a node has a `peer_address`.
    Redeem { id: RequestId, public_key: PublicKeyHash, peer_address: String },
    /// End all profiles and invitations of a person, and the invitations that the person made.
    RevokePerson { name: String },
    /// Store the key of the calling node.
    RegisterNode { public_key: PublicKeyHash },
    /// Note that the calling node has become a member, so that its invitation changes no membership again.
    Joined,
    /// Note that a device or a profile was given the CA of a data key.
    NoteAuthority(KnownAuthority),
    /// Forget the key of a node that has left, so that it can no longer hand over keys or its journal, and end the
    /// profiles that it has invited.
    RevokeNode { id: NodeId },
}

/// Whom an invitation is for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Invitee {
    /// One profile of a person or a service.
    Person {
        /// The name in its identity.
        name: String,
        /// Its roles, in the order of [`PROFILE_ROLES`].
        roles: Vec<Role>,
        /// The groups that its roles are limited to.
        groups: Scope,
    },
    /// New members.
    Nodes {
        /// How many.
        count: u32,
        /// Their place in the cluster.
        seat: Seat,
    },
}

/// The place of an invited node in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Seat {
    /// It votes.
    Voter,
    /// It gets all data, and does not vote.
    Learner,
    /// It takes the place of this member.
    Replaces(NodeId),
}

/// An invitation. The cluster does not store its token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InvitationRecord {
    /// The id, derived from the secret in the token.
    pub id: RequestId,
    /// Whom it is for.
    pub invitee: Invitee,
    /// How often it was used.
    pub used: u32,
    /// The id of the cluster that made it. A restored backup may not know that the invitation was used.
    pub cluster: ClusterId,
    /// Who made it.
    pub created_by: Identity,
    /// When that was.
    pub created_at: Timestamp,
    /// When it expires.
    pub expires_at: Timestamp,
    /// The officer who has agreed to it.
    pub approved_by: Option<Identity>,
    /// Somebody has ended it.
    pub is_revoked: bool,
}

/// The credentials of a person or a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProfileRecord {
    /// The key in its certificates.
    pub public_key: PublicKeyHash,
    /// The name in its certificates.
    pub name: String,
    /// Its roles, in the order of [`PROFILE_ROLES`]. Its certificates name the first.
    pub roles: Vec<Role>,
    /// The groups that its roles are limited to.
    pub groups: Scope,
    /// The invitation that it came from.
    pub invitation: RequestId,
    /// Who made that.
    pub invited_by: Identity,
    /// When the invitation was used.
    pub since: Timestamp,
}

/// The key of a node. It identifies the node to the others, whichever CA signed its certificate and whenever that
/// expired. So a node that was off can always come back. The row stays, so that no id is given out twice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeKeyRecord {
    /// The node.
    pub id: NodeId,
    /// Its key; `None` if that was revoked, or its invitation was withdrawn before it joined.
    pub public_key: Option<PublicKeyHash>,
    /// Set until an invited node is a member.
    pub joining: Option<Joining>,
}

/// The membership change that an invited node may ask for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Joining {
    /// Its invitation.
    pub invitation: RequestId,
    /// Its place in the cluster.
    pub seat: Seat,
    /// Host and port of its peer service.
    pub peer_address: String,
    /// When its right to ask expires.
    pub expires_at: Timestamp,
}

/// The newest CA that a device or a profile was given.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownAuthority {
    /// The device or the profile.
    pub holder: DeviceId,
    /// The version of the data key of that time. The CA changes with it.
    pub key_version: u32,
}

impl RequestId {
    /// The id of the invitation whose token has this secret.
    pub fn of_invitation(secret: &[u8]) -> Self {
        Self::derived(&[b"invitation", secret])
    }

    /// The identity in `role` of a caller who acts by this invitation alone.
    pub fn invitee(self, cluster: ClusterName, role: Role) -> Identity {
        Identity { cluster, role, name: format!("invitation-{self}") }
    }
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

    /// Whether this is a person whom `name` [means](is_meant).
    pub fn is_person(&self, name: &str) -> bool {
        matches!(self, Self::Person { name: own, .. } if is_meant(own, name))
    }
}

impl InvitationRecord {
    /// Why the invitation has ended by the time `at`; `None` if it is still open.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn end<S: Rows>(&self, rows: &S, at: Timestamp) -> Result<Option<&'static str>, StateError> {
        let ends = [
            (self.is_revoked, "revoked"),
            (self.used >= self.invitee.count(), "used up"),
            (at >= self.expires_at, "expired"),
        ];
        ends.into_iter()
            .find_map(|(applies, end)| applies.then_some(end))
            .map_or_else(|| self.ending_event(rows), |end| Ok(Some(end)))
    }

    /// The restore or the removal of a node that has ended the invitation and its unused seats, if there was one.
    fn ending_event<S: Rows>(&self, rows: &S) -> Result<Option<&'static str>, StateError> {
        if rows.required::<ClusterRecord>(ONLY_ROW)?.id != self.cluster {
            return Ok(Some("ended by a restore"));
        }
        // A node knows the token and could use it again. That node may be the one that was removed.
        let is_known_to_a_node =
            (self.used > 0 && self.invitee.count() > 1) || self.created_by.role == Role::Node;
        let is_outdated =
            is_known_to_a_node && lookup::departed(rows)?.iter().any(|node| node.at >= self.created_at);
        Ok(is_outdated.then_some("ended by the removal of a node"))
    }

    /// Whether the policy demands a second person who has not agreed yet.
    ///
    /// Every role but the auditor's can lead to a key: an importer names users, an officer changes the policy, an
    /// operator adds nodes, and a node has the keyring. Root on a node needs nobody, since it can open the keyring anyway.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn waits_for_approval<S: Rows>(&self, rows: &S) -> Result<bool, StateError> {
        let is_harmless = matches!(&self.invitee, Invitee::Person { roles, .. } if roles == &[Role::Auditor]);
        let is_exempt = is_harmless || self.created_by.role == Role::Node || self.approved_by.is_some();
        Ok(!is_exempt
            && !control::is_on(rows)?
            && policy::lookup::policy(rows)?.invitations.need_second_person())
    }

    /// Whether two-person control demands a second person for each key pair that comes with the token.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    #[doc(hidden)]
    pub fn waits_for_key<S: Rows>(&self, rows: &S) -> Result<bool, StateError> {
        Ok(self.created_by.role != Role::Node && control::is_on(rows)?)
    }
}

impl NodeKeyRecord {
    /// The key by which the members know this node at `at`; `None` if it was revoked, or its seat has ended unused.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn valid_key<S: Rows>(&self, rows: &S, at: Timestamp) -> Result<Option<PublicKeyHash>, StateError> {
        let is_valid = match &self.joining {
            Some(joining) if lookup::node(rows, self.id)?.is_none() => {
                match rows.row::<InvitationRecord>(&joining.invitation.row_key())? {
                    Some(invitation) => at < joining.expires_at && invitation.ending_event(rows)?.is_none(),
                    None => false,
                }
            }
            _ => true,
        };
        Ok(self.public_key.filter(|_| is_valid))
    }
}

impl ProfileRecord {
    /// The id under which commands name it.
    pub fn id(&self) -> DeviceId {
        DeviceId::of(&self.public_key)
    }

    /// The profile with this id, unless it was revoked.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read<S: Rows>(rows: &S, id: DeviceId) -> Result<Option<Self>, StateError> {
        rows.row(id.0.as_bytes())
    }

    /// Its identity in each of its roles.
    pub fn identities(&self, cluster: &ClusterName) -> impl Iterator<Item = Identity> {
        self.roles.iter().map(|role| Identity {
            cluster: cluster.clone(),
            role: *role,
            name: self.name.clone(),
        })
    }
}

impl KnownAuthority {
    /// Whether the stored row already says that this holder was given this CA, or a newer one.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn is_noted<S: Rows>(&self, rows: &S) -> Result<bool, StateError> {
        let noted = rows.row::<Self>(self.holder.0.as_bytes())?;
        Ok(noted.is_some_and(|noted| noted.key_version >= self.key_version))
    }
}

/// Whether `name` refers to the holder of the name `own`. A name with a domain refers only to that end user. A name
/// without one refers to every name of that [person](Identity::person).
pub fn is_meant(own: &str, name: &str) -> bool {
    if name.contains('/') {
        own.to_lowercase() == name.to_lowercase()
    } else {
        person_of(own) == person_of(name)
    }
}

row!(InvitationRecord, Invitation, |invitation| invitation.id.row_key());

row!(KnownAuthority, KnownAuthority, |known| known.holder.0.as_bytes().to_vec());

row!(NodeKeyRecord, NodeKey, |node| number_key(node.id));

row!(ProfileRecord, Profile, |profile| profile.id().0.as_bytes().to_vec());
