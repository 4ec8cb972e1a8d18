//! The feature level that each command needs.

use strongroom_values::ids::Role;

use super::{Action, BackupAction, latest};
use crate::access::credentials::enrolment::EnrolmentAction;
use crate::access::credentials::latest::Credential;
use crate::command::Command;
use crate::compliance::{self, CompliancePolicy};
use crate::policy;
use crate::policy::document::Policy;
use crate::state::features::FeatureLevel;
use crate::state::growth::Grown;

/// This text is in every policy with [domains](crate::policy::Domains), which older releases cannot read, and
/// in no other: quotation marks within texts are escaped, and a group named `domains` is a list.
const DOMAINS: &str = "\"domains\":{";

impl FeatureLevel {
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
            Action::Salvage(keys) if keys.iter().any(|found| found.key.state.is_disputed_or_withdrawn()) => Self::VERSION_0_2,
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
                latest::AddedAction::ImportAccounts(ref accounts)
                    if accounts.iter().any(|account| account.is_renamed) =>
                {
                    return FeatureLevel::VERSION_0_4;
                }
                latest::AddedAction::RequireApproval(_)
                | latest::AddedAction::Escalate(_)
                | latest::AddedAction::AskMany(_)
                | latest::AddedAction::RevealMany(_)
                | latest::AddedAction::JoinSources { .. }
                | latest::AddedAction::ImportAccounts(_)
                | latest::AddedAction::StoreRevokingList(..)
                | latest::AddedAction::LiftBlock(_) => return FeatureLevel::VERSION_0_3,
                #[cfg(test)]
                latest::AddedAction::Example(_) => return FeatureLevel::VERSION_0_3,
            },
        };
        let of_settings = match action {
            Action::SetPolicy(set) => policy::latest::Policy::required_level(&set.policy),
            Action::SetCompliancePolicy(set) => {
                compliance::latest::CompliancePolicy::required_level(&set.policy)
            }
            _ => None,
        };
        of_settings.unwrap_or_else(|| FeatureLevel::allowing(self, action))
    }
}
