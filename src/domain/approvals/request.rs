//! The actions that require approval, and the queue of requests for them.

use std::collections::BTreeSet;
use std::fmt;

use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use strongroom_values::certificates::PublicKeyHash;
use strongroom_values::ids::{Identity, MachineId, NodeId, RequestId, Role, Timestamp, UserName};
use strongroom_values::order::Order as _;
use strongroom_values::refusal::Refusal;
use strongroom_values::tally::{DAY_MS, REQUEST_DAYS};
use uuid::Uuid;

use crate::callers::invitee::{Invitee, Seat};
use crate::callers::{is_second, shared_profile_refusal};
use crate::state::keyed::KeyedRow;
use crate::state::{Rows, State, StateError, Table};

/// Most stored requests.
pub const REQUESTS_MAX: usize = 256;
/// Most open requests of one person. A further request replaces that person's oldest one that has not been granted.
pub const REQUESTS_OF_ONE_MAX: usize = 32;
/// Most computers in one request. Further computers go into a new request.
pub const LISTED_MAX: u64 = 100_000;
/// Most changes that a request lists for one computer.
pub const CHANGES_MAX: usize = 2_048;
/// How many leading bytes of an id identify the request. The remaining bytes count its revisions.
const STABLE_ID_BYTES: usize = 12;

/// An action that requires approval.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the fields are those of the commands")]
pub enum RequestedAction {
    /// Switch two-person control off.
    EndControl,
    /// Replace this version of the policy for keys.
    SetPolicy { policy: String, replaces: u64 },
    /// Admit the holder of this key pair, who has presented an invitation's token. Only a node has a `peer_address`.
    Admit { invitation: RequestId, invitee: Invitee, public_key: PublicKeyHash, peer_address: String },
    /// Encrypt the keyring for a node that joins without an invitation.
    AddMember { node: NodeId, peer_address: String, recipient: String },
    /// Encrypt the keyring for another offline identity. Requires approval even if two-person control is off.
    AddRecipient { recipient: String },
    /// Stop encrypting the keyring for these offline identities.
    RemoveRecipients { recipients: Vec<String> },
    /// Delete the listed computers. Requires approval even if two-person control is off.
    Purge,
    /// Declare the listed computers found, so that their loss no longer makes their keys require approval.
    EndLoss,
    /// Drop the approval requirement that these names have from names that were once linked to them.
    ForgetLinks { names: BTreeSet<UserName> },
    /// Change the users, keys or groups of the listed computers by an import.
    ImportUsers,
    /// Undo an import of many keys or computers.
    UndoImport { import: RequestId },
    /// Reveal the current keys of the listed computers. Requires approval even if two-person control is off.
    RevealMany { reason: String, selection: RequestId },
}

/// An action that awaits approval, or is granted but not carried out yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    /// The id. Its last bytes change whenever the list grows, so that approvers cannot grant more than they have seen.
    pub id: RequestId,
    /// What is asked for.
    pub deed: RequestedAction,
    /// How many computers the request [lists](Listed).
    pub machines: u64,
    /// The requester. For an admission, that is the inviter.
    pub asked_by: Identity,
    /// The requester used the profile that `setup` created, so only root on a node may approve.
    pub needs_root: bool,
    /// When it was first asked for.
    pub asked_at: Timestamp,
    /// When the request expires. It can then be neither granted nor used, but stays stored until its list is deleted.
    pub expires_at: Timestamp,
    /// The approver, once the request is granted.
    pub granted_by: Option<Identity>,
    /// For a bulk reveal, the index of the log entry that created the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked_index: Option<u64>,
}

impl KeyedRow for Request {
    const TABLE: Table = Table::SecondPerson;
}

/// One computer on the list of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Listed {
    /// The computer.
    pub machine: MachineId,
    /// What happens to its users.
    pub users: UserChange,
}

impl KeyedRow for Listed {
    const TABLE: Table = Table::Listed;
}

/// How the users of a computer change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UserChange {
    /// The users who are newly assigned.
    pub added: BTreeSet<UserName>,
    /// The users whose assignments end.
    pub ended: BTreeSet<UserName>,
    /// Descriptions of other changes that may keep a key from its users.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub other: BTreeSet<String>,
}

impl RequestedAction {
    /// The name of this kind of action. Scripts rely on these names.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::EndControl => "end-control",
            Self::SetPolicy { .. } => "set-policy",
            Self::Admit { invitee: Invitee::Person { .. }, .. } => "admit-person",
            Self::Admit { invitee: Invitee::Nodes { .. }, .. } | Self::AddMember { .. } => "admit-node",
            Self::AddRecipient { .. } => "add-recipient",
            Self::RemoveRecipients { .. } => "remove-recipients",
            Self::Purge => "purge",
            Self::EndLoss => "end-loss",
            Self::ForgetLinks { .. } => "forget-links",
            Self::ImportUsers => "import-users",
            Self::UndoImport { .. } => "undo-import",
            Self::RevealMany { .. } => "reveal-many",
        }
    }

    /// Whether this is a [bulk reveal](crate::reveals::many).
    pub fn is_many(&self) -> bool {
        matches!(self, Self::RevealMany { .. })
    }

    /// The prefix of the row keys of requests for this kind of action.
    fn prefix(&self) -> Vec<u8> {
        [self.kind().as_bytes(), b" "].concat()
    }
}

/// What will happen. These texts are in the audit trail.
impl fmt::Display for RequestedAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::EndControl => f.write_str("switch two-person control off"),
            Self::SetPolicy { replaces, .. } => {
                write!(f, "replace version {replaces} of the policy for keys")
            }
            Self::Admit { invitee, public_key, peer_address, .. } => {
                match invitee {
                    Invitee::Person { name, roles, groups } => {
                        let roles = Vec::from_iter(roles.iter().map(|role| role.as_str()));
                        write!(f, "admit {name} as {}", roles.join(", "))?;
                        if groups.is_limited() {
                            write!(f, " for the groups {}", Vec::from_iter(groups.groups()).join(", "))?;
                        }
                    }
                    Invitee::Nodes { seat, .. } => {
                        write!(f, "admit the node at {peer_address}")?;
                        match seat {
                            Seat::Voter => f.write_str(" as a voter")?,
                            Seat::Learner => f.write_str(" as a learner")?,
                            Seat::Replaces(old) => write!(f, " in the place of node {old}")?,
                        }
                    }
                }
                write!(f, ", with the key {}", key_fingerprint(public_key))
            }
            Self::AddMember { node, peer_address, recipient } => {
                write!(f, "admit node {node} at {peer_address}, with the identity {recipient}")
            }
            Self::AddRecipient { recipient } => write!(f, "add the offline recipient {recipient}"),
            Self::RemoveRecipients { recipients } => {
                write!(f, "remove the offline recipients {}", recipients.join(", "))
            }
            Self::Purge => f.write_str("delete machines with all their keys"),
            Self::EndLoss => f.write_str("declare lost machines found, which ends their need for approval"),
            Self::ForgetLinks { names } => {
                let names = Vec::from_iter(names.iter().map(ToString::to_string)).join(", ");
                write!(f, "end the need for approval that former links give to {names}")
            }
            Self::ImportUsers => f.write_str("change the users, keys or groups of machines by an import"),
            Self::UndoImport { import } => write!(f, "undo import {import}, with its keys and users"),
            Self::RevealMany { reason, .. } => {
                write!(f, "show the current keys of the listed machines, for this reason: {reason}")
            }
        }
    }
}

/// The fingerprint that the holder of a key reads out to the approver: 128 bits in groups of four hexadecimal digits.
pub fn key_fingerprint(key: &PublicKeyHash) -> String {
    Vec::from_iter(key[..16].chunks(2).map(|group| HEXLOWER.encode(group))).join("-")
}

impl Request {
    /// A request that has not been granted. `unique_id` must differ from the id of every other request.
    pub fn new(
        unique_id: RequestId,
        deed: RequestedAction,
        (asked_by, needs_root): (Identity, bool),
        at: Timestamp,
    ) -> Self {
        let expires_at = Timestamp(at.0.saturating_add(REQUEST_DAYS * DAY_MS));
        Self {
            id: unique_id,
            deed,
            machines: 0,
            asked_by,
            needs_root,
            asked_at: at,
            expires_at,
            granted_by: None,
            asked_index: None,
        }
    }

    /// The open requests, the oldest first.
    pub fn queue(rows: &dyn Rows, at: Timestamp) -> Result<Vec<Self>, StateError> {
        Self::open(rows, &[], at)
    }

    /// The open requests for `deed`, the oldest first.
    pub(crate) fn open_for(
        rows: &dyn Rows,
        deed: &RequestedAction,
        at: Timestamp,
    ) -> Result<Vec<Self>, StateError> {
        let mut open = Self::open(rows, &deed.prefix(), at)?;
        open.retain(|request| request.deed == *deed);
        Ok(open)
    }

    fn open(rows: &dyn Rows, prefix: &[u8], at: Timestamp) -> Result<Vec<Self>, StateError> {
        let mut open = Self::list(rows, prefix, None, REQUESTS_MAX)?;
        open.retain(|request| request.is_open(at));
        open.order_by_key(|request| request.asked_at);
        Ok(open)
    }

    /// Whether the request has not ended by the time `at`.
    pub(crate) fn is_open(&self, at: Timestamp) -> bool {
        at < self.expires_at
    }

    /// Checks that `by` may grant a request that is not for keys: an officer other than the requester, or root on a node,
    /// who can read every key anyway.
    pub(crate) fn check_officer(&self, by: &Identity, is_by_setup: bool) -> Result<(), Refusal> {
        let admits_approver =
            matches!(&self.deed, RequestedAction::Admit { invitee, .. } if invitee.is_person(&by.name));
        let why = match by.role {
            Role::Node => return Ok(()),
            Role::Officer if !is_second(by, &self.asked_by.person()) => {
                "you cannot approve your own request. Ask another officer, or run the command as root on a \
                 node with --as-node"
            }
            Role::Officer if admits_approver => "you cannot approve your own access. Ask another officer",
            Role::Officer if self.needs_root => {
                "this request was made with the profile that `setup` created, so only root on a node can \
                 approve it. Run the command there with --as-node"
            }
            Role::Officer if is_by_setup => return Err(shared_profile_refusal()),
            Role::Officer => return Ok(()),
            _ => "only an officer can approve this request, or root on a node with --as-node",
        };
        Err(Refusal::Denied(why.to_owned()))
    }

    /// Grants the request `id` in a `state` that is thrown away, so that a dry run can show what would follow.
    pub fn pretend_granted(state: &mut dyn State, id: RequestId, at: Timestamp) -> Result<(), StateError> {
        for request in Self::queue(state, at)?.into_iter().filter(|request| request.id == id) {
            let (key, root) = (request.row_key(), Identity { role: Role::Node, ..request.asked_by.clone() });
            Self { granted_by: Some(root), ..request }.put(state, &key);
        }
        Ok(())
    }

    /// Whether `id` is the request's id, or was before its list grew.
    pub fn has_had_id(&self, id: RequestId) -> bool {
        id.0.as_bytes()[..STABLE_ID_BYTES] == *self.name()
    }

    /// Up to `limit` of the listed computers, starting after `after`.
    pub fn listed(
        &self,
        rows: &dyn Rows,
        after: Option<&MachineId>,
        limit: usize,
    ) -> Result<Vec<Listed>, StateError> {
        Listed::list(rows, self.name(), after.map(|machine| self.key_of(machine)).as_deref(), limit)
    }

    /// The request's entry for `machine`.
    pub fn entry_of(&self, rows: &dyn Rows, machine: &MachineId) -> Result<Option<Listed>, StateError> {
        Listed::read(rows, &self.key_of(machine))
    }

    /// The key of its row.
    pub fn row_key(&self) -> Vec<u8> {
        [&self.deed.prefix(), self.name()].concat()
    }

    /// The key of the row that lists `machine` in this request.
    pub fn key_of(&self, machine: &MachineId) -> Vec<u8> {
        [self.name(), &machine.row_key()].concat()
    }

    /// Advances the revision counter in the request's id.
    pub(crate) fn revise(&mut self) {
        let (id, revision_mask) = (self.id.0.as_u128(), u128::from(u32::MAX));
        self.id = RequestId(Uuid::from_u128((id & !revision_mask) | (id.wrapping_add(1) & revision_mask)));
    }

    fn name(&self) -> &[u8] {
        &self.id.0.as_bytes()[..STABLE_ID_BYTES]
    }
}

impl UserChange {
    /// The total number of changes.
    pub fn count(&self) -> usize {
        self.added.len() + self.ended.len() + self.other.len()
    }

    pub(crate) fn covers(&self, other: &Self) -> bool {
        self.added.is_superset(&other.added)
            && self.ended.is_superset(&other.ended)
            && self.other.is_superset(&other.other)
    }
}
