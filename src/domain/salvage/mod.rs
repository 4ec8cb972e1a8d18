//! What comes back from a history that the cluster has lost, beside its keys: reveals, enrolments, and everything that
//! ends or restricts a right.
//!
//! The source may be an old disk, a backup, an old node, a replaced state, or entries that were cut off the log. Each is
//! [read](ChangeReader) into [`LostChange`]s, and one command applies those. The source is not trusted, so:
//!
//! - No change gives a person a right, and none deletes a key. A lost purge only retires its machine.
//! - A change that the cluster has in its own audit trail is not lost, and is skipped. So an old backup changes nothing.
//! - A change takes effect once, and not if the cluster has decided about the same thing since.
//! - An old node hands over without anybody asking for it, so it has a [`Quota`].
//!
//! | file | contents |
//! |---|---|
//! | `read`, `machines`, `moves` | find the changes in a state: in its audit trail, and in the rows of its machines |
//! | `needs` | the need for approval of a lost key |
//! | `decisions` | what the cluster remembers, so that nothing comes back twice or too late |
//! | `revealers` | who can get a key from a state |

mod decisions;
mod machines;
mod moves;
mod needs;
mod read;
mod revealers;

use std::fmt;

use serde::{Deserialize, Serialize};

pub(crate) use self::decisions::{Cost, LASTING, Subject};
pub use self::decisions::{HANDED_OVER_MAX, HandedOver, LastEnding, LastErasure, Quota, is_ending};
pub use self::machines::MachinePast;
pub use self::moves::Misfiled;
pub use self::needs::{AwaitedPast, need_of_logged, needs_of};
pub use self::read::{ChangeReader, of_unapplied};
pub use self::revealers::{Revealer, Revealers};
use crate::access::assignments::Assignment;
use crate::access::control::need::KeyPast;
use crate::access::enrolment::{DeviceRecord, EnrolmentKeyRecord};
use crate::access::freed_name;
use crate::access::invitations::ProfileRecord;
use crate::access::leavers::Disabled;
use crate::access::life::{Loss, RetiredBy};
use crate::access::revocation::ListHeading;
use crate::audit::ChainHead;
use crate::audit::journal::JournalEntry;
pub use crate::state::decision::Decision;
use crate::values::ids::{
    ClusterId, DeviceId, EnrolmentKeyId, Identity, Invalid, KeyId, MachineId, NodeId, RequestId, Timestamp,
    UserName,
};
use crate::values::sealed::Fingerprint;

/// Most changes in one command or message.
pub const CHANGES_PER_ENTRY_MAX: usize = 128;
/// Most bytes of one change in a command, beside a policy.
pub const CHANGE_MAX_BYTES: usize = 8 * 1024;
/// Most keys that a change of a machine names.
const KEYS_PER_CHANGE_MAX: usize = 64;
/// A revocation list comes back in parts of this size.
pub const RETURNED_PART_BYTES: usize = 128 * 1024;
/// Most bytes of the changes in one message. The API takes a little more.
const MESSAGE_MAX_BYTES: usize = 240 * 1024;

/// A change in another history of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LostChange {
    /// Its audit record, or a later one if it has none. `None` for an entry of a journal, a later step of an undo, and what
    /// sources have said after the last record.
    pub origin: Option<ChainHead>,
    /// When it was made.
    pub at: Timestamp,
    /// Who made it, if the source says so.
    pub by: Option<Identity>,
    /// What it was.
    pub change: Change,
    /// When the source first heard of its machine. That tells the machine from another that has had the same id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_seen: Option<Timestamp>,
}

/// The kinds of changes that come back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the fields are those of the records")]
pub enum Change {
    /// Somebody asked for a key, or decided about an approval without a quorum.
    Reveal(Box<JournalEntry>),
    /// An approval was used up.
    ApprovalUsed { approval: RequestId },
    /// These keys count as seen.
    RotationDue { machine: MachineId, keys: Vec<KeyId> },
    /// A device, enrolled or revoked, with the key that enrolled it.
    Device { device: DeviceRecord, key: Option<Box<EnrolmentKeyRecord>> },
    /// The devices that had the name at that time were revoked.
    DeviceRevoked { machine: MachineId },
    /// An officer rejected a device.
    DeviceRejected { machine: MachineId, device: DeviceId },
    /// An officer revoked an enrolment key.
    EnrolmentKeyRevoked { id: EnrolmentKeyId, with_devices: bool },
    /// The access of a person ended, but for the profiles that the source still has.
    PersonRevoked { name: String, spared: Vec<DeviceId> },
    /// A profile got other roles or groups. It loses those that it no longer has, and gains none.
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
    /// An offline recipient was removed. A node does that, because it takes a new keyring.
    RecipientRemoved { recipient: String },
    /// An assignment ended.
    AssignmentEnded { machine: MachineId, assignment: Box<Assignment> },
    /// An officer freed the names of an account.
    PersonReleased { name: UserName, names: Vec<UserName>, keeps_machines: bool },
    /// An officer erased a person.
    PersonForgotten { name: UserName },
    /// An officer marked a machine as lost.
    MachineLost { machine: MachineId, loss: Loss },
    /// A machine was retired.
    MachineRetired { machine: MachineId, cause: RetiredBy, reason: String },
    /// Two officers purged a machine.
    MachinePurged {
        machine: MachineId,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        keys: Vec<KeyId>,
    },
    /// An officer withdrew a key.
    KeyWithdrawn { key_id: KeyId, fingerprint: Fingerprint, reason: String },
    /// A key was filed under another machine. If it `is_vouched`, an officer has decided that.
    /// If it `shares_name`, the record that the cluster calls `to` may be the machine that it has left.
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
    /// That withdrew a key.
    KeyUnimported { key_id: KeyId, import: RequestId },
    /// The policy of reveals was replaced. Only its restrictions come back.
    PolicySet { policy: String },
    /// Two-person control was switched on.
    ControlSwitchedOn,
    /// The sessions of a person below this generation have ended. A restore ends all, so it holds only in that cluster.
    SignedOut { cluster: ClusterId, person: String, generation: u64 },
    /// A key that the cluster lacks has needed an approval, or has belonged to other machines.
    KeyGuarded { key_id: KeyId, fingerprint: Fingerprint, past: KeyPast },
    /// An import called an account disabled. Its person also had the `other_names`.
    AccountDisabled {
        name: UserName,
        mark: Disabled,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        other_names: Vec<UserName>,
    },
    /// The compliance policy was replaced. Only its limits on what agents may change come back.
    CompliancePolicySet { policy: String },
    /// A machine was known, and has had these users. It comes before the other changes that need the machine.
    MachinePast(Box<MachinePast>),
    /// A rename or a release has freed the id `from` for another computer. See [`freed_name`].
    /// Some of its `keys` identify the record, if a repeated import has made that anew.
    MachineRenamed { from: MachineId, to: MachineId, is_taken: bool, keys: Vec<KeyId> },
    /// A name of a disabled person was released or erased. Its time is that of the mark.
    /// See [`FormerHolder`](crate::access::leavers::FormerHolder).
    CertificatesEnded { digest: RequestId },
    /// A machine that is in use has these keys, after a reactivation, a rename or a merge. That only keeps them from a purge.
    /// If that `is_lasting`, no retirement ends it, because the next import may bring one.
    KeysInUse { machine: MachineId, keys: Vec<KeyId>, is_lasting: bool },
    /// A key was moved or withdrawn, so no rename may rest on it.
    KeyMisfiled(Misfiled),
    /// An import has overruled a key, or it became disputed, as when a device sends another secret for its id.
    KeyOverruled { key_id: KeyId, fingerprint: Fingerprint },
}

// The kinds whose traces a later salvage brings back. The audit trail has only these texts.
const IMPORT_UNDONE: &str = "import-undone";
const KEY_MOVED: &str = "key-moved";
const KEY_MISFILED: &str = "key-misfiled";
const KEYS_IN_USE: &str = "keys-in-use";

impl LostChange {
    /// An entry of a journal.
    pub fn of_journal(entry: JournalEntry) -> Self {
        let (at, by) = (entry.what.at(), Some(entry.what.by().clone()));
        Self { origin: None, at, by, change: Change::Reveal(Box::new(entry)), first_seen: None }
    }

    /// Its form in messages and files.
    pub fn to_bytes(&self) -> Vec<u8> {
        rmp_serde::to_vec_named(self).expect("names and numbers, and no I/O")
    }

    /// `changes` in that form, split so that each part fits into one message and one command.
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

    /// The change without what only a node reads.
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

    /// Reads [that form](Self::to_bytes).
    ///
    /// # Errors
    /// [`Invalid`] if the bytes are damaged, or a later release wrote them.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Invalid> {
        crate::state::message_pack::decode(bytes)
            .map_err(|_| Invalid::new("changes", "changes that this release knows"))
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
            Self::MachinePast(_) => "machine-past",
            Self::MachineRenamed { .. } => "machine-renamed",
            Self::CertificatesEnded { .. } => "certificates-ended",
            Self::KeysInUse { .. } => KEYS_IN_USE,
            Self::KeyOverruled { .. } => "key-overruled",
            Self::KeyMisfiled(_) => KEY_MISFILED,
        }
    }

    /// The machine that it names.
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
            | Self::MachineRenamed { from: machine, .. }
            | Self::KeyMisfiled(Misfiled { from: machine, .. })
            | Self::KeyMoved { from: machine, .. } => Some(machine),
            Self::MachinePast(past) => Some(&past.machine),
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
            Self::MachinePurged { machine, .. } => freed_name::advice(machine, machine),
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
            Self::MachineRenamed { from, to, .. } => freed_name::advice(from, to),
            Self::KeyMisfiled(Misfiled { from, .. }) => format!(
                "{from} has got another name while it had this key, so its record may hold two computers. If that name is wrong, \
                 rename it back, and move the key. If the salvage still lists this, sort the record. {}",
                freed_name::HOW_TO_SORT
            ),
            _ => "repeat it".to_owned(),
        }
    }
}

/// Whom or what it is about. These texts are in the audit trail.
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
            | Self::MachineRenamed { from: machine, .. }
            | Self::MachinePurged { machine, .. } => machine.fmt(f),
            Self::MachinePast(past) => past.machine.fmt(f),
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
            | Self::PersonForgotten { name }
            | Self::AccountDisabled { name, .. } => name.fmt(f),
            Self::KeyWithdrawn { key_id, .. }
            | Self::KeyUnimported { key_id, .. }
            | Self::KeyGuarded { key_id, .. }
            | Self::KeyOverruled { key_id, .. }
            | Self::KeyMisfiled(Misfiled { key_id, .. })
            | Self::KeyMoved { key_id, .. } => key_id.fmt(f),
            Self::PolicySet { .. } => f.write_str("the policy of reveals"),
            Self::CompliancePolicySet { .. } => f.write_str("the compliance policy"),
            Self::CertificatesEnded { digest } => write!(f, "the name with digest {digest}"),
            Self::ControlSwitchedOn => f.write_str("two-person control"),
        }
    }
}
