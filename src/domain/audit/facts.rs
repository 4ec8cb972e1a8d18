//! What an audit record says about machines, keys, users and its outcome, whatever its event.

use strongroom_values::ids::{Identity, KeyId, MachineId, Timestamp, UserName};
use strongroom_values::named;

use crate::callers::source::RecordedSource;
use crate::computers::devices::enrolled::EnrolmentScope;
use crate::computers::exemption::ExemptionRuling;
use crate::trail::AuditEvent;

/// The outcome of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuditOutcome {
    /// It was done.
    Allowed,
    /// It was refused.
    Denied,
}

named!(AuditOutcome, "outcome":
    Allowed = "allowed",
    Denied = "denied",
);

/// Whether a quorum decided, or one node alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AnsweredBy {
    /// One node decided, and the decision went on record once there was a quorum again.
    Degraded,
    /// A quorum committed the log entry.
    Quorum,
}

named!(AnsweredBy, "source":
    Degraded = "degraded",
    Quorum = "quorum",
);

/// What a record is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Facts<'a> {
    /// The outcome.
    pub outcome: AuditOutcome,
    /// Whether a quorum decided.
    pub source: AnsweredBy,
    /// The caller, if somebody else put it on record.
    pub actor: Option<&'a Identity>,
    /// The node and the network address of the caller, if it was recorded elsewhere.
    pub came_in: Option<&'a RecordedSource>,
    /// When it was decided, by the clock of the deciding node, if it was recorded later.
    pub decided_at: Option<Timestamp>,
    /// The machine, if any.
    pub machine: Option<&'a MachineId>,
    /// The key, if any.
    pub key_id: Option<KeyId>,
    /// Other keys that the event is about.
    pub other_keys: &'a [KeyId],
    /// The user of the machine, if any.
    pub user: Option<&'a UserName>,
}

impl AuditEvent {
    /// What it says about machines, keys, users and its outcome.
    pub fn facts(&self) -> Facts<'_> {
        Facts::of(self)
    }
}

impl<'a> Facts<'a> {
    const NONE: Self = Self {
        outcome: AuditOutcome::Allowed,
        source: AnsweredBy::Quorum,
        actor: None,
        came_in: None,
        decided_at: None,
        machine: None,
        key_id: None,
        other_keys: &[],
        user: None,
    };

    fn of(event: &'a AuditEvent) -> Self {
        // No catch-all arm: a new event must say here what it is about.
        match event {
            AuditEvent::EscrowConflict { key_id, machine } => {
                Self::about(Some(machine), Some(*key_id), None).denied_if(true)
            }
            AuditEvent::Reveal { key_id, machine, user, denied, .. } => {
                Self::about(machine.as_ref(), Some(*key_id), user.as_ref()).denied_if(denied.is_some())
            }
            AuditEvent::ApprovalAsked { key_id, machine, user, .. }
            | AuditEvent::ApprovalAskedAgain { key_id, machine, user, .. } => {
                Self::about(Some(machine), Some(*key_id), user.as_ref())
            }
            AuditEvent::ApprovalDecided { key_id, machine, user, granted, .. } => {
                Self::about(Some(machine), Some(*key_id), user.as_ref()).denied_if(!granted)
            }
            AuditEvent::ApprovalRefused { key_id, machine, user, .. } => {
                Self::about(machine.as_ref(), *key_id, user.as_ref()).denied_if(true)
            }
            // If the approval was used without a quorum, the record is by a node.
            AuditEvent::ApprovalUsed { key_id, machine, user, asked_by, .. } => {
                Self { actor: Some(asked_by), ..Self::about(Some(machine), Some(*key_id), user.as_ref()) }
            }
            AuditEvent::ApprovalUsedAgain { key_id, machine, user, used_by, .. } => Self {
                source: AnsweredBy::Degraded,
                actor: Some(used_by),
                ..Self::about(machine.as_ref(), Some(*key_id), user.as_ref())
            },
            AuditEvent::KeyConfirmed { key_id, machine, replaced, .. } => {
                Self { other_keys: replaced, ..Self::about(Some(machine), Some(*key_id), None) }
            }
            AuditEvent::KeyMoved { key_id, machine, from_key_id, .. } => Self {
                other_keys: std::slice::from_ref(from_key_id),
                ..Self::about(Some(machine), Some(*key_id), None)
            },
            AuditEvent::MachinePurged { machine, keys, .. }
            | AuditEvent::RotationRequested { machine, to_rotate: keys } => {
                Self { other_keys: keys, ..Self::about(Some(machine), None, None) }
            }
            AuditEvent::KeySalvaged { key_id, machine, .. }
            | AuditEvent::KeyStateChanged { key_id, machine, .. } => {
                Self::about(Some(machine), Some(*key_id), None)
            }
            AuditEvent::RevealReconciled { reveal, .. } => {
                Self::about(reveal.machine.as_ref(), Some(reveal.key_id), reveal.user.as_ref())
                    .denied_if(reveal.denied.is_some())
                    .degraded(&reveal.by, &reveal.source, reveal.at)
            }
            AuditEvent::ApprovalAskReconciled { ask, .. } => Self::about(
                Some(&ask.machine),
                Some(ask.key_id),
                ask.user.as_ref(),
            )
            .degraded(&ask.by, &ask.source, ask.at),
            AuditEvent::ApprovalDecisionReconciled { decision, .. } => {
                Self::about(None, Some(decision.key_id), None)
                    .denied_if(!decision.granted || decision.denied.is_some())
                    .degraded(&decision.by, &decision.source, decision.at)
            }
            AuditEvent::RevealRepeated { key_id, .. } => {
                Self { source: AnsweredBy::Degraded, ..Self::about(None, Some(*key_id), None) }
            }
            AuditEvent::ComputerEnrolled { machine, denied, .. }
            | AuditEvent::DeviceEnrolled { machine, denied, .. } => {
                Self::about(Some(machine), None, None).denied_if(denied.is_some())
            }
            AuditEvent::DeviceRevoked { machine }
            | AuditEvent::EnrolmentKeyCreated { scope: EnrolmentScope::Machine(machine), .. }
            | AuditEvent::ExemptionRequested { machine, .. }
            | AuditEvent::MachineLost { machine, .. }
            | AuditEvent::MachineReactivated { machine }
            | AuditEvent::MachineReleased { machine }
            | AuditEvent::MachineRenamed { machine, .. }
            | AuditEvent::MachineRetired { machine, .. }
            | AuditEvent::PurgeRequested { machine }
            | AuditEvent::UnusualRecovery { machine, .. }
            | AuditEvent::DriveChanged { machine, .. }
            | AuditEvent::UsersRestored { machine, .. }
            | AuditEvent::MachinesJoined { machine, .. } => Self::about(Some(machine), None, None),
            AuditEvent::ExemptionDecided { machine, decision, .. } => {
                Self::about(Some(machine), None, None).denied_if(*decision == ExemptionRuling::Reject)
            }
            AuditEvent::UserAdded { machine, user, key_id } => {
                Self::about(Some(machine), *key_id, Some(user))
            }
            AuditEvent::UserRemoved { machine, user, to_rotate } => {
                Self { other_keys: to_rotate, ..Self::about(Some(machine), None, Some(user)) }
            }
            AuditEvent::DeviceSettled { machine, accepted, .. } => {
                Self::about(Some(machine), None, None).denied_if(!accepted)
            }
            AuditEvent::PersonBound { name, denied, .. } => {
                Self::about(None, None, Some(name)).denied_if(denied.is_some())
            }
            AuditEvent::AccountSwitched { name, .. }
            | AuditEvent::PersonForgotten { name, .. }
            | AuditEvent::PersonReleased { name, .. } => Self::about(None, None, Some(name)),
            AuditEvent::UsersImported { machines, .. } => Self::about(
                machines.first().filter(|_| machines.len() == 1).map(|only| &only.machine),
                None,
                None,
            ),
            AuditEvent::ChangeSalvaged { machine, .. } => Self::about(machine.as_ref(), None, None),
            AuditEvent::RequestDecided { granted, .. } => Self::NONE.denied_if(!granted),
            AuditEvent::DenialsUnrecorded { .. } => Self::NONE.denied_if(true),
            AuditEvent::AuditExpired { .. }
            | AuditEvent::BackupDrilled { .. }
            | AuditEvent::BackupExported
            | AuditEvent::ClusterInitialized
            | AuditEvent::ClusterRecovered { .. }
            | AuditEvent::ClusterRestored { .. }
            | AuditEvent::CompliancePolicySet { .. }
            | AuditEvent::DataKeysDropped { .. }
            | AuditEvent::EnrolmentKeyCreated { .. }
            | AuditEvent::EnrolmentKeyRevoked { .. }
            | AuditEvent::FeatureLevelRaised { .. }
            | AuditEvent::ImportBegun { .. }
            | AuditEvent::ImportUndone { .. }
            | AuditEvent::TiesResumed { .. }
            | AuditEvent::JournalMissing { .. }
            | AuditEvent::KeyringRotated { .. }
            | AuditEvent::NodeAdmitted { .. }
            | AuditEvent::NodeRemoved { .. }
            | AuditEvent::PeopleImported { .. }
            | AuditEvent::PolicySet { .. }
            | AuditEvent::AccessRevoked { .. }
            | AuditEvent::AuthorityAdopted
            | AuditEvent::InvitationApproved { .. }
            | AuditEvent::InvitationUsed { .. }
            | AuditEvent::InvitationWithdrawn { .. }
            | AuditEvent::Invited { .. }
            | AuditEvent::RevocationListStored { .. }
            | AuditEvent::ReceiverForgotten { .. }
            | AuditEvent::SignedIn { .. }
            | AuditEvent::NodeMoved { .. }
            | AuditEvent::ClusterUpgraded { .. }
            | AuditEvent::ControlSwitched { .. }
            | AuditEvent::RequestMade { .. }
            | AuditEvent::BlockLifted { .. }
            | AuditEvent::RecipientAdded { .. }
            | AuditEvent::RecipientRemoved { .. }
            | AuditEvent::RecipientRequested { .. } => Self::NONE,
        }
    }

    fn about(machine: Option<&'a MachineId>, key_id: Option<KeyId>, user: Option<&'a UserName>) -> Self {
        Self { machine, key_id, user, ..Self::NONE }
    }

    fn denied_if(self, is_denied: bool) -> Self {
        Self { outcome: if is_denied { AuditOutcome::Denied } else { AuditOutcome::Allowed }, ..self }
    }

    /// Adds the caller of a decision without a quorum. Its record is by the node that proposed it.
    fn degraded(self, by: &'a Identity, source: &'a RecordedSource, at: Timestamp) -> Self {
        let (actor, came_in, decided_at) = (Some(by), Some(source), Some(at));
        Self { source: AnsweredBy::Degraded, actor, came_in, decided_at, ..self }
    }
}
