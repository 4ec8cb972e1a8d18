//! Invitations: a person or a node gets a certificate from the cluster, in exchange for a token.
//!
//! As with [devices](crate::computers::devices::enrolled), the state holds the public key of every certificate holder. Revoking one
//! therefore needs no revocation list, and a removed node, which could still sign a certificate, cannot impersonate
//! anybody.

pub(crate) mod commands;
pub(crate) mod redeem;
pub(crate) mod revoke;

use serde::{Deserialize, Serialize};
use strongroom_values::certificates::PublicKeyHash;
use strongroom_values::ids::{
    ClusterId, ClusterName, DeviceId, Identity, NodeId, RequestId, Role, Timestamp,
};
use strongroom_values::tally::DAY_MS;

use crate::callers::invitee::{Invitee, Seat};
use crate::callers::scope::Scope;
use crate::cluster::{self, ClusterRecord};
use crate::keys::KeyringRecord;
use crate::state::rows::{ONLY_ROW, number_key, row};
use crate::state::{Rows, RowsExt as _, StateError};
use crate::{approvals, policy};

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
    /// Approve an invitation that somebody else has made.
    Approve { id: RequestId },
    /// Revoke an invitation. Nodes that have redeemed it but are not members yet can no longer join.
    Withdraw { id: RequestId },
    /// Register a key pair. The proposing node has checked the token. Only a node has a `peer_address`.
    Redeem { id: RequestId, public_key: PublicKeyHash, peer_address: String },
    /// Revoke all profiles and invitations of a person, and the invitations that the person made.
    RevokePerson { name: String },
    /// Store the key of the calling node.
    RegisterNode { public_key: PublicKeyHash },
    /// Record that the calling node has become a member, so that its invitation cannot change the membership again.
    Joined,
    /// Record that a device or a profile has received the CA that belongs to a data key.
    NoteAuthority(KnownAuthority),
    /// Forget the key of a node that has left, so that it can no longer hand over keys or its journal, and revoke the
    /// profiles that it has invited.
    RevokeNode { id: NodeId },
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
    /// The id of the cluster that made the invitation. It is invalid in a restored cluster, because the backup may not
    /// know that it was used.
    pub cluster: ClusterId,
    /// Who made it.
    pub created_by: Identity,
    /// When the invitation was made.
    pub created_at: Timestamp,
    /// When it expires.
    pub expires_at: Timestamp,
    /// The officer who has approved it.
    pub approved_by: Option<Identity>,
    /// The invitation was revoked.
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
    /// Who made that invitation.
    pub invited_by: Identity,
    /// When the invitation was used.
    pub since: Timestamp,
}

/// The public key of a node. It identifies the node to its peers, whichever CA signed its certificate and even if that
/// has expired, so a node that was offline can always return. The row is never deleted, so that no id is reused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeKeyRecord {
    /// The node.
    pub id: NodeId,
    /// `None` if the key was revoked, or the node's invitation was withdrawn before it joined.
    pub public_key: Option<PublicKeyHash>,
    /// Set until an invited node is a member.
    pub joining: Option<Joining>,
}

/// The membership change that an invited node may ask for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Joining {
    /// The invitation that the node has redeemed.
    pub invitation: RequestId,
    /// How the node joins the cluster.
    pub seat: Seat,
    /// Host and port of its peer service.
    pub peer_address: String,
    /// The deadline for requesting the change.
    pub expires_at: Timestamp,
}

/// The newest CA that a device or a profile was given.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownAuthority {
    /// The device or the profile.
    pub holder: DeviceId,
    /// The version of the data key at that time. The CA changes together with the data key.
    pub key_version: u32,
}

impl InvitationRecord {
    /// When the invitation `id` expires, unless it has ended by the time `at`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn open_until(
        rows: &dyn Rows,
        id: RequestId,
        at: Timestamp,
    ) -> Result<Option<Timestamp>, StateError> {
        let Some(invitation) = rows.row::<Self>(&id.row_key())? else { return Ok(None) };
        Ok(invitation.end(rows, at)?.is_none().then_some(invitation.expires_at))
    }

    /// Why the invitation has ended by the time `at`; `None` if it is still open.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn end(&self, rows: &dyn Rows, at: Timestamp) -> Result<Option<&'static str>, StateError> {
        let ends = [
            (self.is_revoked, "revoked"),
            (self.used >= self.invitee.count(), "used up"),
            (at >= self.expires_at, "expired"),
        ];
        ends.into_iter()
            .find_map(|(applies, end)| applies.then_some(end))
            .map_or_else(|| self.ending_event(rows), |end| Ok(Some(end)))
    }

    /// The event that has invalidated the invitation, also for nodes that have redeemed it but not joined yet: a
    /// restore, or the removal of a node.
    fn ending_event(&self, rows: &dyn Rows) -> Result<Option<&'static str>, StateError> {
        if rows.required::<ClusterRecord>(ONLY_ROW)?.id != self.cluster {
            return Ok(Some("ended by a restore"));
        }
        // A node that has made the token, or redeemed one for several nodes, could use it again after its own removal.
        let is_known_to_a_node =
            (self.used > 0 && self.invitee.count() > 1) || self.created_by.role == Role::Node;
        let is_outdated =
            is_known_to_a_node && cluster::departed(rows)?.iter().any(|node| node.at >= self.created_at);
        Ok(is_outdated.then_some("ended by the removal of a node"))
    }

    /// Whether the policy requires an approval that has not been given yet. Always false under two-person control,
    /// which approves each key pair instead.
    ///
    /// Every role but the auditor's can lead to a key: an importer assigns users, an officer changes the policy, an
    /// operator adds nodes, and a node has the keyring. Root on a node needs no approval, since it can open the keyring
    /// anyway.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn waits_for_approval(&self, rows: &dyn Rows) -> Result<bool, StateError> {
        let is_harmless = matches!(&self.invitee, Invitee::Person { roles, .. } if roles == &[Role::Auditor]);
        let is_exempt = is_harmless || self.created_by.role == Role::Node || self.approved_by.is_some();
        Ok(!is_exempt && !approvals::is_on(rows)? && policy::in_force(rows)?.invitations.need_second_person())
    }

    /// Whether two-person control requires an approval for each key pair that redeems the token.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn waits_for_key(&self, rows: &dyn Rows) -> Result<bool, StateError> {
        Ok(self.created_by.role != Role::Node && approvals::is_on(rows)?)
    }
}

impl NodeKeyRecord {
    /// Whether the node `id` has a [valid key](Self::valid_key).
    pub(crate) fn is_valid(rows: &dyn Rows, id: NodeId, at: Timestamp) -> Result<bool, StateError> {
        rows.row::<Self>(&number_key(id))?.map_or(Ok(false), |node| Ok(node.valid_key(rows, at)?.is_some()))
    }

    /// The key that identifies this node at the time `at`. `None` if it was revoked, or if the node has not joined and
    /// no longer may.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn valid_key(&self, rows: &dyn Rows, at: Timestamp) -> Result<Option<PublicKeyHash>, StateError> {
        let is_valid = match &self.joining {
            Some(joining) if cluster::node(rows, self.id)?.is_none() => {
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
    /// The id by which commands refer to the profile.
    pub fn id(&self) -> DeviceId {
        DeviceId::of(&self.public_key)
    }

    /// The profile with this id, unless it was revoked.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read(rows: &dyn Rows, id: DeviceId) -> Result<Option<Self>, StateError> {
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
    pub fn is_noted(&self, rows: &dyn Rows) -> Result<bool, StateError> {
        let noted = rows.row::<Self>(self.holder.0.as_bytes())?;
        Ok(noted.is_some_and(|noted| noted.key_version >= self.key_version))
    }
}

row!(InvitationRecord, Invitation, |invitation| invitation.id.row_key());

row!(KnownAuthority, KnownAuthority, |known| known.holder.0.as_bytes().to_vec());

row!(NodeKeyRecord, NodeKey, |node| number_key(node.id));

row!(ProfileRecord, Profile, |profile| profile.id().0.as_bytes().to_vec());
