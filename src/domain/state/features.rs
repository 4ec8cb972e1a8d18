//! Feature levels: which commands every member can apply.
//!
//! A member that gets a command which its release does not know has to stop. So each release states the
//! highest level whose commands it can apply, and a command is refused until the replicated level allows it.
//! The leader raises the level once every member supports it. From then on a node that does not is not
//! admitted. The level never goes down.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::growth::Grown;
use crate::access::enrolment::EnrolmentAction;
use crate::cluster::backup::BackupAction;
use crate::command::Action;
use crate::compliance::CompliancePolicy;
use crate::latest::{self, Command, Credential};
use crate::policy::document::Policy;
use crate::values::ids::Role;

/// This text is in every policy with [domains](crate::policy::Domains), which older releases cannot read, and
/// in no other: quotation marks within texts are escaped, and a group named `domains` is a list.
const DOMAINS: &str = "\"domains\":{";

/// A feature level. Counts the releases that brought new commands, from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The level that every cluster begins with.
    pub const FIRST: Self = Self(1);
    /// Removal of nodes, and recovery on one survivor. From here on a secret that is sealed under an old data
    /// key is not stored.
    pub const DEPARTURES: Self = Self(2);
    /// The recovery desk: the policy of reveals, limits, approvals, end users, reveals without a quorum, and
    /// rotation after a reveal.
    pub const DESK: Self = Self(3);
    /// Rotation of the data key on its own, and resealing of stored keys.
    pub const RESEALING: Self = Self(3);
    /// Compliance: reports of devices, exemptions, and the policy of compliance.
    pub const COMPLIANCE: Self = Self(4);
    /// Imports: many escrows in one entry, and machines.
    pub const BULK: Self = Self(4);
    /// Salvage of lost keys.
    pub const SALVAGE: Self = Self(5);
    /// Volumes and users are compared under all their names.
    pub const NAMES: Self = Self(6);
    /// Machines are known under all their names, there is always a place for the next key of a machine, and
    /// imported keys have a time of making.
    pub const MACHINES: Self = Self(7);
    /// Machines are found by names with spaces. In the policy, a pattern such as `PC-1.*` no longer matches a
    /// machine without a domain.
    pub const SPOKEN_NAMES: Self = Self(8);
    /// Signing out of the portal ends a session at every node.
    pub const SESSIONS: Self = Self(9);
    /// Devices get their certificates from the cluster.
    pub const ENROLMENT: Self = Self(10);
    /// Backups and drills are recorded.
    pub const BACKUPS: Self = Self(11);
    /// A machine forgets its users when its device is revoked or replaced.
    pub const REVOKED_USERS: Self = Self(11);
    /// Everything that version 0.2.0 adds. From here on, each release has one level.
    pub const VERSION_0_2: Self = Self(12);
    /// Everything that version 0.3.0 adds.
    #[doc(hidden)]
    pub const VERSION_0_3: Self = Self(13);
    /// The highest level whose commands this release can apply.
    pub const SUPPORTED: Self = Self::VERSION_0_3;

    /// The lowest level that allows `command`, whose `action` is one of 0.2.0.
    fn allowing(command: &Command, action: &Action) -> Self {
        let has_scope =
            matches!(&command.source.credential, Credential::Account { scope, .. } if scope.is_limited());
        match action {
            _ if !command.by.is_plain() || has_scope => Self::VERSION_0_2,
            Action::Access(_) | Action::ChangeRecipients(..) | Action::Filing(..) | Action::ExpireAudit => Self::VERSION_0_2,
            Action::SetPolicy(set) if Policy::from_json(&set.policy).is_ok_and(|policy| !policy.is_released()) => {
                Self::VERSION_0_2
            }
            Action::SetCompliancePolicy(set)
                if CompliancePolicy::from_json(&set.policy).is_ok_and(|policy| !policy.is_released()) =>
            {
                Self::VERSION_0_2
            }
            Action::Invitation(_) => Self::VERSION_0_2,
            Action::SignOut(_) => Self::SESSIONS,
            Action::NoteSignIn(_) | Action::Notify(_) => Self::VERSION_0_2,
            Action::Enrolment(EnrolmentAction::EnrolComputer { .. }) | Action::StoreList(..) => Self::VERSION_0_2,
            Action::Enrolment(_) => Self::ENROLMENT,
            Action::Backup(BackupAction::Inherit(_)) => Self::VERSION_0_2,
            Action::Backup(_) => Self::BACKUPS,
            // Releases without end users cannot even decode a command from one.
            _ if command.by.role == Role::SelfService => Self::DESK,
            Action::SetPolicy(set) if set.policy.contains(DOMAINS) => Self::NAMES,
            Action::Initialize(_)
            | Action::Escrow(_)
            | Action::Reveal(_)
            | Action::AdmitNode(_)
            // The command that raises the level must work at every level.
            | Action::RaiseFeatureLevel(_) => Self::FIRST,
            Action::RecoverCluster(_) | Action::RemoveNode(_) => Self::DEPARTURES,
            Action::SetPolicy(_)
            | Action::DecideApproval(_)
            | Action::Reconcile(_)
            | Action::EscrowPending(_)
            | Action::ConfirmKey(_) => Self::DESK,
            Action::RotateKeyring(_) | Action::Reseal(_) | Action::DropDataKeys(_) => Self::RESEALING,
            Action::ReportCompliance(_)
            | Action::NoteContact(_)
            | Action::RequestExemption(_)
            | Action::DecideExemption(_)
            | Action::SetCompliancePolicy(_) => Self::COMPLIANCE,
            Action::EscrowMany(_) | Action::ImportMachines(_) => Self::BULK,
            Action::Salvage(keys) if keys.iter().any(|found| found.key.state.is_aside()) => Self::VERSION_0_2,
            Action::Salvage(_) => Self::SALVAGE,
            Action::ImportKeys(_) | Action::Review(_) => Self::MACHINES,
        }
    }
}

impl Command {
    /// The lowest level that allows this command.
    pub fn required_level(&self) -> FeatureLevel {
        let action = match &self.action {
            Grown::Released(action) => action,
            Grown::Added(added) => match *added {
                latest::AddedAction::MoveNode(_) | latest::AddedAction::ReportAgent { .. } => {
                    return FeatureLevel::VERSION_0_3;
                }
                latest::AddedAction::HandedOverKeys(_) | latest::AddedAction::SalvageChanges { .. } => {
                    return FeatureLevel::VERSION_0_3;
                }
                #[cfg(test)]
                latest::AddedAction::Example(_) => return FeatureLevel::VERSION_0_3,
            },
        };
        let of_settings = match action {
            Action::SetPolicy(set) => latest::Policy::required_level(&set.policy),
            Action::SetCompliancePolicy(set) => latest::CompliancePolicy::required_level(&set.policy),
            _ => None,
        };
        of_settings.unwrap_or_else(|| FeatureLevel::allowing(self, action))
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
