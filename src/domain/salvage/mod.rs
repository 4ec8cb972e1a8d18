//! Salvage of lost changes. After a restore or a disk failure, the cluster may lack changes that it once made. Besides
//! keys, a salvage recovers reveals, enrolments, and every change that removed or restricted access.
//!
//! The *source* of a salvage may be an old disk, a backup, an old node, a replaced state, or entries that were
//! truncated from the log. Each is [read](ChangeReader) into [`LostChange`]s, and one command applies those. The source
//! is not trusted, so:
//!
//! - No change makes a tie, and none deletes a key. A lost purge only retires its computer.
//! - A change that is in the audit trail of the cluster is not lost, and is skipped. So an old backup changes nothing.
//! - A change takes effect only once, and not at all if the cluster has since made a decision about the same subject.
//! - An old node hands over its changes automatically, so it is limited by a [`Quota`].
//!
//! | file | contents |
//! |---|---|
//! | `keys`, `unapplied` | bring back keys, from a state or from log entries that were never applied |
//! | `read`, `machines`, `moves` | find the changes in a state: in its audit trail, and in the rows of its computers |
//! | `repeat` | applies those changes |
//! | `needs` | the need for approval of a lost key |
//! | `decisions` | what the cluster remembers for a salvage, and the quota of old nodes |
//! | `revealers` | who can get a key from a state |

pub(crate) mod decisions;
pub mod keys;
mod machines;
mod moves;
mod needs;
mod read;
pub(crate) mod repeat;
mod revealers;
pub mod unapplied;

use std::fmt;

use serde::{Deserialize, Serialize};
use strongroom_trail::ChainHead;
use strongroom_values::certificates::ListHeading;
use strongroom_values::ids::{
    ClusterId, DeviceId, EnrolmentKeyId, Identity, Invalid, KeyId, MachineId, NodeId, RequestId, Timestamp,
    UserName,
};
use strongroom_values::sealed::Fingerprint;

pub(crate) use self::decisions::Cost;
pub use self::decisions::{HANDED_OVER_MAX, HandedOver, LastEnding, LastErasure, Quota};
pub use self::needs::{AwaitedPast, need_of_logged, needs_of};
pub use self::read::{ChangeReader, of_unapplied};
pub use self::revealers::{Revealer, Revealers};
use crate::computers::devices::enrolled::{DeviceRecord, EnrolmentKeyRecord};
use crate::computers::life::{Loss, RetiredBy};
use crate::keys::past::KeyPast;
use crate::people::invitations::ProfileRecord;
use crate::people::leavers::Disabled;
use crate::reveals::journal::JournalEntry;
use crate::ties::assignments::Assignment;

/// The maximum number of changes in one command or message.
pub const CHANGES_PER_ENTRY_MAX: usize = 128;
/// The maximum size of one change in a command, not counting the text of a policy.
pub const CHANGE_MAX_BYTES: usize = 8 * 1024;
/// The maximum number of keys that one change of a computer lists.
const KEYS_PER_CHANGE_MAX: usize = 64;
/// A revocation list is salvaged in parts of this size.
pub const RETURNED_PART_BYTES: usize = 128 * 1024;
/// The maximum total size of the changes in one message. The API accepts slightly more.
const MESSAGE_MAX_BYTES: usize = 240 * 1024;

/// A change that was found in the source of a salvage, and that the cluster may have lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LostChange {
    /// The change's audit record, or a later record if it has none. The cluster skips the change if it has that record.
    /// `None` if no record covers it, as for a journal entry, a later step of an undo, or what imports and devices
    /// reported after the last record.
    pub origin: Option<ChainHead>,
    /// When it was made.
    pub at: Timestamp,
    /// Who made it, if the source says so.
    pub by: Option<Identity>,
    /// What it was.
    pub change: Change,
    /// When the source first saw the affected computer. This distinguishes it from another computer that has had the
    /// same ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_seen: Option<Timestamp>,
}

/// The kinds of changes that can be salvaged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the fields are those of the records")]
pub enum Change {
    /// Somebody asked for a key, or decided about an approval without a quorum.
    Reveal(Box<JournalEntry>),
    /// An approval was used up.
    ApprovalUsed { approval: RequestId },
    /// These keys count as disclosed, so they are due for rotation.
    RotationDue { machine: MachineId, keys: Vec<KeyId> },
    /// A device was enrolled or revoked. `key` is the enrolment key that it used.
    Device { device: DeviceRecord, key: Option<Box<EnrolmentKeyRecord>> },
    /// The devices that had the name at that time were revoked.
    DeviceRevoked { machine: MachineId },
    /// An officer rejected a device.
    DeviceRejected { machine: MachineId, device: DeviceId },
    /// An officer revoked an enrolment key.
    EnrolmentKeyRevoked { id: EnrolmentKeyId, with_devices: bool },
    /// A person's access was revoked, except for the `spared` profiles, which the source still has.
    PersonRevoked { name: String, spared: Vec<DeviceId> },
    /// A profile's roles or groups changed. A salvage removes those that were taken away, and adds none.
    ProfileReplaced(Box<ProfileRecord>),
    /// An invitation was withdrawn.
    InvitationWithdrawn { id: RequestId },
    /// A member was removed.
    NodeRemoved { id: NodeId },
    /// A former member was revoked.
    NodeRevoked { id: NodeId },
    /// The cluster's CA was changed, as at the removal of a node. A node verifies `descent`, and changes the keyring.
    AuthorityChanged {
        fingerprint: String,
        #[serde(with = "serde_bytes")]
        descent: Vec<u8>,
    },
    /// A CA published a revocation list, of which `der` is the part at `offset`. A node verifies and stores the whole.
    ListStored {
        heading: ListHeading,
        offset: usize,
        #[serde(with = "serde_bytes")]
        der: Vec<u8>,
    },
    /// An offline recipient was removed. A node repeats the removal, because it requires a new keyring.
    RecipientRemoved { recipient: String },
    /// An assignment has ended, or one of its ties has, or they rest.
    AssignmentEnded { machine: MachineId, assignment: Box<Assignment> },
    /// The source still has these ties of `user`, so a restore need not suspend them any longer.
    TiesHeld { user: UserName, keys: Vec<KeyId> },
    /// An officer released the names of an account for reuse.
    PersonReleased { name: UserName, names: Vec<UserName>, keeps_machines: bool },
    /// An officer erased a person.
    PersonForgotten { name: UserName },
    /// An officer marked a computer as lost.
    MachineLost { machine: MachineId, loss: Loss },
    /// A computer was retired.
    MachineRetired { machine: MachineId, cause: RetiredBy, reason: String },
    /// Two officers purged a computer.
    MachinePurged {
        machine: MachineId,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        keys: Vec<KeyId>,
    },
    /// An officer withdrew a key.
    KeyWithdrawn { key_id: KeyId, fingerprint: Fingerprint, reason: String },
    /// A key was moved to another computer. `is_vouched` means that an officer decided so. `shares_name` means that the
    /// record which the cluster calls `to` may be the very computer that the key left.
    KeyMoved {
        key_id: KeyId,
        from: MachineId,
        to: MachineId,
        #[serde(default)]
        is_vouched: bool,
        #[serde(default)]
        shares_name: bool,
    },
    /// An import was undone.
    ImportUndone { import: RequestId },
    /// The undo of an import withdrew a key.
    KeyUnimported { key_id: KeyId, import: RequestId },
    /// The policy of reveals was replaced. Only its restrictions are salvaged.
    PolicySet { policy: String },
    /// Two-person control was switched on.
    ControlSwitchedOn,
    /// A person's sessions below this generation were ended. This applies only within `cluster`, because a restore ends
    /// all sessions anyway.
    SignedOut { cluster: ClusterId, person: String, generation: u64 },
    /// A key that the cluster lacks required approval, or belonged to other computers before.
    KeyGuarded { key_id: KeyId, fingerprint: Fingerprint, past: KeyPast },
    /// An import reported an account as disabled. The same person also had the `other_names`.
    AccountDisabled {
        name: UserName,
        mark: Disabled,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        other_names: Vec<UserName>,
    },
    /// The compliance policy was replaced. Only its limits on what agents may change are salvaged.
    CompliancePolicySet { policy: String },
    /// A computer existed. This precedes the changes that need its record.
    MachinePast { machine: MachineId, domain: String },
    /// A name of a disabled person was released or erased. The time of the change is when the account was marked as
    /// disabled. See [`FormerHolder`](crate::people::leavers::FormerHolder).
    CertificatesEnded { digest: RequestId },
    /// After a reactivation, rename or merge, an active computer has these keys. A salvage only protects them from a
    /// purge. With `is_lasting`, the protection outlasts any retirement, because the next import may retire the
    /// computer again. The lost change itself is not repeated: an officer must do that.
    KeysInUse { machine: MachineId, keys: Vec<KeyId>, is_lasting: bool },
    /// An import overruled a key, or the key became disputed, for example because a device sent another secret for its
    /// ID. A salvage marks the old secret as disputed, unless a device or an officer has confirmed it.
    KeyOverruled { key_id: KeyId, fingerprint: Fingerprint },
}

// The kinds that a later salvage must recognize in the audit trail of a source that has itself salvaged them. The trail
// identifies a kind only by this text.
const IMPORT_UNDONE: &str = "import-undone";
const KEY_MOVED: &str = "key-moved";
const KEYS_IN_USE: &str = "keys-in-use";

impl LostChange {
    /// Wraps a journal entry as a lost change.
    pub fn of_journal(entry: JournalEntry) -> Self {
        let (at, by) = (entry.what.at(), Some(entry.what.by().clone()));
        Self { origin: None, at, by, change: Change::Reveal(Box::new(entry)), first_seen: None }
    }

    /// Serializes the change for messages and files.
    pub fn to_bytes(&self) -> Vec<u8> {
        rmp_serde::to_vec_named(self).expect("names and numbers, and no I/O")
    }

    /// Serializes `changes`, in batches that each fit into one message and one command.
    pub fn in_messages(changes: &[Self]) -> Vec<Vec<Vec<u8>>> {
        let (mut messages, mut bytes) = (Vec::<Vec<Vec<u8>>>::new(), 0);
        for change in changes.iter().map(Self::to_bytes) {
            bytes += change.len();
            match messages.last_mut() {
                Some(last) if last.len() < CHANGES_PER_ENTRY_MAX && bytes <= MESSAGE_MAX_BYTES => {
                    last.push(change)
                }
                _ => {
                    bytes = change.len();
                    messages.push(vec![change]);
                }
            }
        }
        messages
    }

    /// A copy without the bulk data that only the node reads, and that applying the command does not need.
    #[must_use]
    pub fn for_apply(&self) -> Self {
        let mut lost = self.clone();
        match &mut lost.change {
            Change::AuthorityChanged { descent, .. } => descent.clear(),
            Change::ListStored { offset, der, .. } => (*offset, *der) = (0, Vec::new()),
            _ => {}
        }
        lost
    }

    /// Parses the output of [`Self::to_bytes`].
    ///
    /// # Errors
    /// [`Invalid`] if the bytes are damaged, or a later release wrote them.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Invalid> {
        crate::state::record::decode_message_pack(bytes).map_err(|_| {
            Invalid::new(
                "changes",
                "The node cannot read the changes to recover. Upgrade every node to the release that sent \
                 them, and try again.",
            )
        })
    }
}

impl Change {
    /// The name of its kind. Scripts rely on these.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Reveal(_) => "reveal",
            Self::ApprovalUsed { .. } => "approval-used",
            Self::RotationDue { .. } => "rotation-due",
            Self::Device { device, .. } if !device.is_revoked => "device-enrolled",
            Self::Device { .. } | Self::DeviceRevoked { .. } => "device-revoked",
            Self::DeviceRejected { .. } => "device-rejected",
            Self::EnrolmentKeyRevoked { .. } => "enrolment-key-revoked",
            Self::PersonRevoked { .. } => "access-revoked",
            Self::ProfileReplaced(_) => "roles-reduced",
            Self::InvitationWithdrawn { .. } => "invitation-withdrawn",
            Self::NodeRemoved { .. } => "node-removed",
            Self::NodeRevoked { .. } => "node-revoked",
            Self::AuthorityChanged { .. } => "ca-changed",
            Self::ListStored { .. } => "revocation-list",
            Self::RecipientRemoved { .. } => "recipient-removed",
            Self::AssignmentEnded { .. } => "assignment-ended",
            Self::TiesHeld { .. } => "ties-resumed",
            Self::PersonReleased { .. } => "person-released",
            Self::PersonForgotten { .. } => "person-forgotten",
            Self::MachineLost { .. } => "machine-lost",
            Self::MachineRetired { .. } => "machine-retired",
            Self::MachinePurged { .. } => "machine-purged",
            Self::KeyWithdrawn { .. } | Self::KeyUnimported { .. } => "key-withdrawn",
            Self::KeyMoved { .. } => KEY_MOVED,
            Self::ImportUndone { .. } => IMPORT_UNDONE,
            Self::PolicySet { .. } => "policy-set",
            Self::CompliancePolicySet { .. } => "compliance-policy-set",
            Self::ControlSwitchedOn => "control-switched-on",
            Self::SignedOut { .. } => "signed-out",
            Self::KeyGuarded { .. } => "key-guarded",
            Self::AccountDisabled { .. } => "account-disabled",
            Self::MachinePast { .. } => "machine-past",
            Self::CertificatesEnded { .. } => "certificates-ended",
            Self::KeysInUse { .. } => KEYS_IN_USE,
            Self::KeyOverruled { .. } => "key-overruled",
        }
    }

    /// The computer that the change is about, if any.
    pub fn machine(&self) -> Option<&MachineId> {
        match self {
            Self::Device { device: DeviceRecord { machine, .. }, .. }
            | Self::RotationDue { machine, .. }
            | Self::KeysInUse { machine, .. }
            | Self::DeviceRevoked { machine }
            | Self::DeviceRejected { machine, .. }
            | Self::AssignmentEnded { machine, .. }
            | Self::MachineLost { machine, .. }
            | Self::MachineRetired { machine, .. }
            | Self::MachinePurged { machine, .. }
            | Self::MachinePast { machine, .. }
            | Self::KeyMoved { from: machine, .. } => Some(machine),
            _ => None,
        }
    }

    /// What a person must do if the cluster could not repeat all of it. These texts are in the audit trail.
    pub fn advice(&self) -> String {
        match self {
            Self::NodeRemoved { id } => format!("run `strongroom member remove {id}`"),
            Self::ListStored { .. } => "put that list, or a newer one, into the file of a node".to_owned(),
            Self::RecipientRemoved { recipient } => {
                format!("add another, and run `strongroom keyring recipient remove {recipient}`")
            }
            Self::PersonForgotten { name } => format!("run `strongroom person forget {name}`"),
            Self::MachinePurged { machine, .. } => format!(
"if a computer called {machine} is in use, run `strongroom machine reactivate {machine}`. Otherwise two officers run \
 `strongroom machine purge {machine}`"),
            Self::KeyMoved { key_id, to, shares_name: true, .. } => format!(
                "it is withheld, because {to} may hold two computers; rename the other one if it has the name, and run \
                 `strongroom key move {key_id} --to MACHINE`, or `strongroom key accept {key_id}` if the key is in its place"
            ),
            Self::KeyMoved { key_id, to, .. } => format!(
                "it is withheld; run `strongroom key move {key_id} --to {to}`, or `strongroom key accept {key_id}` if it is there"
            ),
            Self::ImportUndone { import } => {
                format!("what it gave is taken back; run `strongroom import undo {import}`")
            }
            Self::PolicySet { .. } => {
                "only its restrictions come back, so desks may reach less than before; check `strongroom policy show`, and \
                 set the policy again"
                    .to_owned()
            }
            Self::CompliancePolicySet { .. } => {
                "only its limits on agents come back, so they may change less than before; check `strongroom compliance \
                 policy show`, and set the policy again"
                    .to_owned()
            }
            _ => "repeat it".to_owned(),
        }
    }
}

/// The subject of the change. These texts are in the audit trail.
impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Reveal(entry) => match entry.what.reveal() {
                Some(reveal) => write!(f, "key {} for {}", reveal.key_id, reveal.by.name),
                None => write!(f, "a step of an approval by {}", entry.what.by().name),
            },
            Self::ApprovalUsed { approval: id }
            | Self::InvitationWithdrawn { id }
            | Self::ImportUndone { import: id } => id.fmt(f),
            Self::Device { device: DeviceRecord { machine, .. }, .. }
            | Self::RotationDue { machine, .. }
            | Self::KeysInUse { machine, .. }
            | Self::DeviceRevoked { machine }
            | Self::MachineLost { machine, .. }
            | Self::MachineRetired { machine, .. }
            | Self::MachinePast { machine, .. }
            | Self::MachinePurged { machine, .. } => machine.fmt(f),
            Self::DeviceRejected { machine, device } => write!(f, "{device} as {machine}"),
            Self::EnrolmentKeyRevoked { id, .. } => id.fmt(f),
            Self::PersonRevoked { name, .. }
            | Self::RecipientRemoved { recipient: name }
            | Self::SignedOut { person: name, .. }
            | Self::AuthorityChanged { fingerprint: name, .. } => name.fmt(f),
            Self::ProfileReplaced(profile) => profile.name.fmt(f),
            Self::NodeRemoved { id } | Self::NodeRevoked { id } => write!(f, "node {id}"),
            Self::ListStored { heading, .. } => heading.name.fmt(f),
            Self::AssignmentEnded { machine, assignment } => write!(f, "{} on {machine}", assignment.user),
            Self::PersonReleased { name, .. }
            | Self::TiesHeld { user: name, .. }
            | Self::PersonForgotten { name }
            | Self::AccountDisabled { name, .. } => name.fmt(f),
            Self::KeyWithdrawn { key_id, .. }
            | Self::KeyUnimported { key_id, .. }
            | Self::KeyGuarded { key_id, .. }
            | Self::KeyOverruled { key_id, .. }
            | Self::KeyMoved { key_id, .. } => key_id.fmt(f),
            Self::PolicySet { .. } => f.write_str("the policy of reveals"),
            Self::CompliancePolicySet { .. } => f.write_str("the compliance policy"),
            Self::CertificatesEnded { digest } => write!(f, "the name with digest {digest}"),
            Self::ControlSwitchedOn => f.write_str("two-person control"),
        }
    }
}
