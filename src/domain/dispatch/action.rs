//! Commands: what callers and nodes ask of the replicated state. The answer is a [`Reply`](super::Reply).

use serde::{Deserialize, Serialize};
use strongroom_values::certificates::ListHeading;
use strongroom_values::deposit::RowNotes;
use strongroom_values::ids::{MachineId, UserName};
use strongroom_values::inventory::ImportedMachine;

use crate::access::commands::MachineChange;
use crate::backups::commands::BackupAction;
use crate::backups::recover::RecoverCluster;
use crate::cluster::members::{AdmitNode, Initialize, NodePlace, RemoveNode};
use crate::cluster::recipients::RecipientChange;
use crate::compliance::exemptions::{DecideExemption, RequestExemption};
use crate::compliance::upload::Contact;

use crate::computers::names::labels::MachineLabel;
use crate::computers::reported::MachineReport;
use crate::computers::reported::agent::AgentReport;
use crate::corrections::Correction;
use crate::enrolment::EnrolmentAction;
use crate::escrow::Escrow;
use crate::filing::rotation::ConfirmKey;
use crate::imports::key_rows::ImportedKey;
use crate::imports::sources::SourceLink;
use crate::keys::KeyringRecord;
use crate::notify::NotifyAction;
use crate::people::accounts::ImportedAccount;
use crate::people::invitations::InvitationAction;
use crate::people::sessions::NoteSignIn;
use crate::policy::commands::SetPolicy;
use crate::reseal::Reseal;
use crate::reveals::journal::JournalEntry;
use crate::reveals::many::{AskMany, RevealMany};
use crate::reveals::{Reveal, approver};
use crate::revocation::ListPart;
use crate::salvage::LostChange;
use crate::salvage::keys::SalvagedKey;
use crate::state::features::FeatureLevel;

/// What a command does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Action {
    /// The first entry of a new cluster.
    Initialize(Initialize),
    /// Store a recovery key.
    Escrow(Escrow),
    /// Show a recovery key: authorisation, disclosure, audit record and rotation debt in one entry.
    Reveal(Reveal),
    /// Register a node and hand it the keyring.
    AdmitNode(AdmitNode),
    /// Allow the row formats of a newer release. Every member can read those of this level.
    RaiseFeatureLevel(FeatureLevel),
    /// Begin a new history on what one node has, after a quorum was lost for ever.
    RecoverCluster(RecoverCluster),
    /// Note that a node left, and replace the keyring: it gets a new data key and is no longer sealed to that
    /// node.
    RemoveNode(RemoveNode),
    /// Replace the policy of reveals.
    SetPolicy(SetPolicy),
    /// Grant or reject a reveal that another person asked for.
    DecideApproval(approver::DecideApproval),
    /// Put on record what a node decided without a quorum: an entry of its journal.
    Reconcile(JournalEntry),
    /// Replace the keyring by one with a new data key, sealed to the same members. It must directly follow the
    /// stored generation.
    RotateKeyring(KeyringRecord),
    /// Seal some of the stored keys under the current data key.
    Reseal(Reseal),
    /// Replace the keyring by one with the current data key alone, since no stored key needs the others any
    /// more. It must directly follow the stored generation.
    DropDataKeys(KeyringRecord),
    /// Store a recovery key that its device is about to use. The key in use stays active.
    EscrowPending(Escrow),
    /// Note that a device uses this key now, and retire older ones of the same volume and kind.
    ConfirmKey(ConfirmKey),
    /// Store compliance reports. At most [`COMPLIANCE_BATCH_MAX`](crate::compliance::upload::COMPLIANCE_BATCH_MAX). Each
    /// gets its own answer: a wrong one does not hold up the others.
    ReportCompliance(Vec<MachineReport>),
    /// Note that devices repeat their last report. At most
    /// [`COMPLIANCE_BATCH_MAX`](crate::compliance::upload::COMPLIANCE_BATCH_MAX).
    NoteContact(Vec<Contact>),
    /// Ask for an exemption from the policy of compliance.
    RequestExemption(RequestExemption),
    /// Grant, reject or end an exemption.
    DecideExemption(DecideExemption),
    /// Replace the policy of compliance.
    SetCompliancePolicy(SetPolicy),
    /// Store what an importer knows of machines. At most
    /// [`MACHINES_PER_ENTRY_MAX`](crate::computers::MACHINES_PER_ENTRY_MAX).
    ImportMachines(Vec<(ImportedMachine, RowNotes)>),
    /// Store keys again that the cluster had lost. At most
    /// [`SALVAGED_PER_ENTRY_MAX`](strongroom_values::limits::SALVAGED_PER_ENTRY_MAX).
    Salvage(Vec<SalvagedKey>),
    /// Store the keys of an import, each judged as [`Action::Escrow`] is. At most
    /// [`ESCROWS_PER_ENTRY_MAX`](crate::imports::key_rows::ESCROWS_PER_ENTRY_MAX).
    ImportKeys(Vec<(ImportedKey, RowNotes)>),
    /// Join machines that are stored twice, or index their names. At most
    /// [`REVIEWED_PER_ENTRY_MAX`](crate::naming::review::REVIEWED_PER_ENTRY_MAX). An empty list says that all are
    /// done.
    Review(Vec<MachineId>),
    /// End the caller's sessions of the portal, up to and including those of this
    /// [generation](crate::people::sessions::SessionGeneration).
    SignOut(u64),
    /// Make or revoke an enrolment key, or enrol or revoke a device.
    Enrolment(EnrolmentAction),
    /// Record a backup or a drill, or begin a restored cluster.
    Backup(BackupAction),
    /// Change the users, devices or names of machines, or the names of people.
    Access(AccessAction),
    /// Delete some of the audit records that are older than the policy keeps them.
    ExpireAudit,
    /// Correct or erase what is stored.
    Correct(Correction),
    /// Add or remove offline recipients, with the next keyring once apply has asked for it.
    ChangeRecipients(RecipientChange, Option<KeyringRecord>),
    /// Invite a person or a node, register their keys, or revoke them.
    Invitation(InvitationAction),
    /// Store the next part of a revocation list.
    StoreList(ListHeading, ListPart),
    /// Register, move or forget the position of a receiver of notifications.
    Notify(NotifyAction),
    /// Record that the caller has signed in to the portal.
    NoteSignIn(NoteSignIn),
    /// Records the addresses and the zone that a member has announced.
    MoveNode(NodePlace),
    /// As [`Action::Salvage`], within the quota of old nodes.
    HandedOverKeys(Vec<SalvagedKey>),
    /// Repeat changes that the cluster has lost. At most [`CHANGES_PER_ENTRY_MAX`](crate::salvage::CHANGES_PER_ENTRY_MAX).
    SalvageChanges {
        /// The changes, the oldest first.
        changes: Vec<LostChange>,
        /// Whether they count against the quota of old nodes.
        is_handed_over: bool,
    },
    /// As [`Action::ReportCompliance`] for one report, with what its agent says of its own work.
    ReportAgent {
        /// The report.
        report: Box<MachineReport>,
        /// What the agent says.
        own: AgentReport,
    },
    /// Switch two-person control on or off.
    RequireApproval(bool),
    /// As [`Action::Reveal`], but a denial that a second person can overrule becomes a request for approval.
    Escalate(Reveal),
    /// Let the person with this name ask again, who was denied too often.
    LiftBlock(String),
    /// Ask a second person for the keys of many machines.
    AskMany(AskMany),
    /// Show a page of those keys.
    RevealMany(RevealMany),
    /// Join keys and machines of imports by their source's id of the machine.
    JoinSources {
        /// The rows that have such an id.
        links: Vec<SourceLink>,
    },
    /// Link the names of people, and note whose accounts are disabled.
    ImportAccounts(Vec<ImportedAccount>),
    /// As [`Action::StoreList`], for a list that may newly revoke a person. Its last part takes back all open grants.
    StoreRevokingList(ListHeading, ListPart),
}

impl Action {
    /// Whether this is low-priority traffic: devices and imports send it all day and retry by themselves. All
    /// other commands come from people, or from nodes about themselves.
    pub fn is_routine(&self) -> bool {
        matches!(
            self,
            Self::Escrow(_)
                | Self::Access(AccessAction::ImportPeople(_) | AccessAction::Label(_))
                | Self::ConfirmKey(_)
                | Self::Enrolment(EnrolmentAction::Enrol { .. } | EnrolmentAction::EnrolComputer { .. })
                | Self::EscrowPending(_)
                | Self::ImportKeys(_)
                | Self::Invitation(InvitationAction::NoteAuthority(_))
                | Self::ImportMachines(_)
                | Self::NoteContact(_)
                | Self::NoteSignIn(_)
                | Self::Notify(NotifyAction::Advance { .. })
                | Self::ReportCompliance(_)
                | Self::ReportAgent { .. }
                | Self::ImportAccounts(_)
                | Self::JoinSources { .. }
        )
    }

    /// The name, for logs.
    pub fn kind(&self) -> &'static str {
        self.into()
    }
}

/// A command about people, devices or names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessAction {
    /// An officer changes a computer.
    Change(MachineId, MachineChange),
    /// Store names and serial numbers of computers. At most
    /// [`MACHINES_PER_ENTRY_MAX`](crate::computers::MACHINES_PER_ENTRY_MAX).
    Label(Vec<MachineLabel>),
    /// Bind the caller's account at the identity provider to these names: the one that the caller signed in with, and
    /// then those in the provider's further claims.
    SignIn(UserName, Vec<UserName>),
    /// Store people, each as a list of names. At most
    /// [`PEOPLE_PER_ENTRY_MAX`](strongroom_values::limits::PEOPLE_PER_ENTRY_MAX).
    ImportPeople(Vec<Vec<UserName>>),
    /// An officer resumes all ties that a restore has suspended.
    ResumeTies,
    /// An officer frees a name for another account.
    ReleasePerson {
        /// The name.
        name: UserName,
        /// The same person comes back with another account, so the assignments stay.
        keeps_machines: bool,
    },
}
