//! The kinds of events that auditors ask for. Every event has exactly one.

use strongroom_values::named;

use super::AuditEvent;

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

impl EventKind {
    /// The kind of `event`. There is no catch-all arm, so a new event must get one.
    pub fn of(event: &AuditEvent) -> Self {
        use AuditEvent::*;
        match event {
            Reveal { denied: None, .. } | RevealRepeated { .. } => Self::KeysShown,
            RevealReconciled { reveal, .. } if reveal.was_shown() => Self::KeysShown,
            Reveal { .. } | RevealReconciled { .. } | DenialsUnrecorded { .. } => Self::KeysDenied,
            ApprovalAsked { .. }
            | ApprovalAskedAgain { .. }
            | ApprovalAskReconciled { .. }
            | ApprovalDecided { .. }
            | ApprovalDecisionReconciled { .. }
            | ApprovalRefused { .. }
            | ApprovalUsed { .. }
            | ApprovalUsedAgain { .. } => Self::Approvals,
            ExemptionDecided { .. } | ExemptionRequested { .. } => Self::Exemptions,
            CompliancePolicySet { .. } | PolicySet { .. } => Self::Policy,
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
            | UsersRestored { .. } => Self::Access,
            PersonBound { .. } | SignedIn { .. } => Self::SignIns,
            ComputerEnrolled { .. }
            | DeviceEnrolled { .. }
            | DeviceRevoked { .. }
            | EnrolmentKeyCreated { .. }
            | EnrolmentKeyRevoked { .. } => Self::Enrolment,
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
            | RotationRequested { .. } => Self::Machines,
            BackupDrilled { .. } | BackupExported | ClusterRecovered { .. } | ClusterRestored { .. } => {
                Self::Backups
            }
            AuditExpired { .. }
            | AuthorityAdopted
            | ClusterInitialized
            | DataKeysDropped { .. }
            | FeatureLevelRaised { .. }
            | KeyringRotated { .. }
            | NodeAdmitted { .. }
            | NodeRemoved { .. }
            | ReceiverForgotten { .. }
            | RevocationListStored { .. } => Self::Cluster,
        }
    }
}
