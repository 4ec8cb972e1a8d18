//! The kinds of events that auditors ask for. Every event has exactly one.

use strongroom_values::named;

use crate::trail::AuditEvent;

/// A kind of event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventKind {
    /// A key was shown, with or without a quorum.
    KeysShown,
    /// A request for a key was denied.
    KeysDenied,
    /// A step of a request that needs a second person.
    Approvals,
    /// An exemption was requested or decided.
    Exemptions,
    /// One of the two policies was replaced.
    Policy,
    /// Somebody got or lost a role, a machine, or a copy of the keyring.
    Access,
    /// A person signed in, or was refused.
    SignIns,
    /// Enrolment keys, and the certificates of devices.
    Enrolment,
    /// Machines and their keys changed.
    Machines,
    /// Backups, drills and restores.
    Backups,
    /// Nodes, data keys, and the trail itself.
    Cluster,
}

named!(EventKind, "event":
    KeysShown = "keys-shown",
    KeysDenied = "keys-denied",
    Approvals = "approvals",
    Exemptions = "exemptions",
    Policy = "policy",
    Access = "access",
    SignIns = "sign-ins",
    Enrolment = "enrolment",
    Machines = "machines",
    Backups = "backups",
    Cluster = "cluster",
);

impl AuditEvent {
    /// Its kind. There is no catch-all arm, so a new event must get one.
    pub fn kind(&self) -> EventKind {
        use AuditEvent::*;
        match self {
            Reveal { denied: None, .. } | RevealRepeated { .. } => EventKind::KeysShown,
            RevealReconciled { reveal, .. } if reveal.was_shown() => EventKind::KeysShown,
            Reveal { .. } | RevealReconciled { .. } | DenialsUnrecorded { .. } => EventKind::KeysDenied,
            ApprovalAsked { .. }
            | ApprovalAskedAgain { .. }
            | ApprovalAskReconciled { .. }
            | ApprovalDecided { .. }
            | ApprovalDecisionReconciled { .. }
            | ApprovalRefused { .. }
            | ApprovalUsed { .. }
            | ApprovalUsedAgain { .. }
            | RequestMade { .. }
            | RequestDecided { .. } => EventKind::Approvals,
            ExemptionDecided { .. } | ExemptionRequested { .. } => EventKind::Exemptions,
            CompliancePolicySet { .. } | PolicySet { .. } => EventKind::Policy,
            // Readers expect a policy in every record of the kind `Policy`, and the switch of control has none.
            AccessRevoked { .. }
            | DeviceSettled { .. }
            | InvitationApproved { .. }
            | InvitationUsed { .. }
            | InvitationWithdrawn { .. }
            | Invited { .. }
            | MachineReleased { .. }
            | PeopleImported { .. }
            | PersonForgotten { .. }
            | PersonReleased { .. }
            | RecipientAdded { .. }
            | RecipientRemoved { .. }
            | RecipientRequested { .. }
            | UserAdded { .. }
            | UserRemoved { .. }
            | UsersRestored { .. }
            | TiesResumed { .. }
            | ChangeSalvaged { .. }
            | BlockLifted { .. }
            | ControlSwitched { .. } => EventKind::Access,
            PersonBound { .. } | SignedIn { .. } => EventKind::SignIns,
            ComputerEnrolled { .. }
            | DeviceEnrolled { .. }
            | DeviceRevoked { .. }
            | EnrolmentKeyCreated { .. }
            | EnrolmentKeyRevoked { .. } => EventKind::Enrolment,
            // As changes of access, the records of one import would fill that list of the evidence.
            EscrowConflict { .. }
            | ImportBegun { .. }
            | ImportUndone { .. }
            | KeyConfirmed { .. }
            | KeyMoved { .. }
            | KeySalvaged { .. }
            | KeyStateChanged { .. }
            | MachineLost { .. }
            | MachinePurged { .. }
            | MachineReactivated { .. }
            | MachineRenamed { .. }
            | MachineRetired { .. }
            | MachinesJoined { .. }
            | PurgeRequested { .. }
            | RotationRequested { .. }
            | UsersImported { .. }
            | AccountSwitched { .. }
            | UnusualRecovery { .. }
            | DriveChanged { .. } => EventKind::Machines,
            BackupDrilled { .. } | BackupExported | ClusterRecovered { .. } | ClusterRestored { .. } => {
                EventKind::Backups
            }
            AuditExpired { .. }
            | AuthorityAdopted
            | ClusterInitialized
            | DataKeysDropped { .. }
            | FeatureLevelRaised { .. }
            | JournalMissing { .. }
            | KeyringRotated { .. }
            | NodeAdmitted { .. }
            | NodeRemoved { .. }
            | ReceiverForgotten { .. }
            | RevocationListStored { .. }
            | NodeMoved { .. }
            | ClusterUpgraded { .. } => EventKind::Cluster,
        }
    }
}
