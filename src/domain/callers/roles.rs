//! Which role may ask for which operation. The RPC guard reads this table before anything is done, and the rules read it
//! again and decide.

use strongroom_values::ids::{Identity, Role};
use strongroom_values::named;
use strongroom_values::refusal::Refusal;

/// An operation of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Operation {
    /// Grant or reject reveals that somebody else asked for, and list them.
    Approve,
    /// Receive a backup, and have a node try to restore one.
    BackUp,
    /// Change the users and devices of machines, and release names.
    ChangeAssignments,
    /// Add, promote, demote, remove or replace a member, or move the leadership.
    ChangeMembership,
    /// Add and remove offline recipients.
    ChangeRecipients,
    /// Rename, merge, retire and purge machines, move and withdraw keys, and forget people.
    Correct,
    /// Challenge every member to prove that it holds a key.
    Custody,
    /// Grant, reject and end exemptions from the policy of compliance.
    DecideExemption,
    /// Store a recovery key of the machines that the caller [speaks for](crate::computers::names::speaks_for).
    Escrow,
    /// Store many recovery keys of any machines at once, and the machines themselves.
    EscrowMany,
    /// Look keys up, without their secrets.
    Find,
    /// Make the first entry of a new cluster. No RPC: a node does it itself, when told to.
    Initialize,
    /// Record the backups in the folder of a node, and restore one. No RPC: nodes do it by themselves.
    KeepBackups,
    /// List the imports.
    ListImports,
    /// Invite people, approve invitations, and revoke access.
    ManageAccess,
    /// Make and revoke enrolment keys, and revoke enrolled devices.
    ManageEnrolment,
    /// Send test messages to the receivers of notifications, and forget a receiver.
    ManageReceivers,
    /// Allow the commands of a newer release. No RPC: the leader does it once every member can apply them.
    RaiseFeatureLevel,
    /// Put on record what a node decided without a quorum. No RPC: nodes do it by themselves.
    Reconcile,
    /// See the users and devices of machines, and the names of people.
    ReadAssignments,
    /// Read the compliance of machines: records, reports, exemptions and the policy.
    ReadCompliance,
    /// Read the audit trail, and the end that each member has of it.
    ReadAudit,
    /// Reveal a recovery key. Some roles [must name the user](must_name_user).
    Recover,
    /// Begin a new history after a quorum was lost for ever. No RPC: a node does it itself, when told to.
    RecoverCluster,
    /// Store a compliance report of the machines that the caller [speaks for](crate::computers::names::speaks_for).
    ReportCompliance,
    /// Store compliance reports of many machines at once.
    ReportComplianceMany,
    /// Ask for an exemption from the policy of compliance.
    RequestExemption,
    /// Replace the policy of compliance.
    SetCompliancePolicy,
    /// Replace the policy of reveals.
    SetPolicy,
    /// See the policy of reveals, and the offline recipients.
    ShowPolicy,
    /// Seal stored keys under the current data key, and drop older ones. No RPC: the leader does it.
    Reseal,
    /// Replace the data key by a new one.
    RotateKeyring,
    /// Store keys again that the cluster lost and some disk still has.
    Salvage,
    /// Ask for the status of the cluster.
    Status,
    /// Take back an import.
    UndoImport,
}

named!(Operation:
    Approve = "approve reveals",
    BackUp = "make or test backups",
    ChangeAssignments = "change assignments",
    ChangeMembership = "change the membership",
    ChangeRecipients = "change the offline recipients",
    Correct = "correct or erase machines, keys and people",
    Custody = "ask for custody",
    DecideExemption = "decide about exemptions",
    Escrow = "escrow keys",
    EscrowMany = "import keys and machines",
    Find = "look keys up",
    Initialize = "initialise a cluster",
    KeepBackups = "record or restore backups",
    ListImports = "list imports",
    ManageAccess = "manage access",
    ManageEnrolment = "manage enrolment",
    ManageReceivers = "test or forget receivers",
    RaiseFeatureLevel = "raise the feature level",
    ReadAssignments = "see assignments",
    ReadAudit = "read the audit trail",
    ReadCompliance = "read compliance",
    Reconcile = "reconcile journals",
    Recover = "recover keys",
    RecoverCluster = "recover a cluster",
    ReportCompliance = "report compliance",
    ReportComplianceMany = "report compliance in bulk",
    RequestExemption = "request exemptions",
    Reseal = "seal keys anew",
    RotateKeyring = "rotate the data key",
    Salvage = "bring back lost keys",
    SetCompliancePolicy = "set the policy of compliance",
    SetPolicy = "set the policy",
    ShowPolicy = "see the policy",
    Status = "ask for status",
    UndoImport = "undo imports",
);

/// Whether `role` may ask for `operation`. Nodes have a port of their own. Of the client operations, a node may ask only for
/// the status, which it shows when it has joined, and for a salvage.
pub fn allows(role: Role, operation: Operation) -> bool {
    use Operation::*;
    match role {
        Role::Agent => matches!(operation, Escrow | ReportCompliance | Status),
        Role::Importer => {
            matches!(
                operation,
                Escrow
                    | EscrowMany
                    | ListImports
                    | ReportCompliance
                    | ReportComplianceMany
                    | Status
                    | UndoImport
            )
        }
        Role::Auditor => {
            matches!(
                operation,
                Custody
                    | Find
                    | ListImports
                    | ReadAssignments
                    | ReadAudit
                    | ReadCompliance
                    | ShowPolicy
                    | Status
            )
        }
        Role::Helpdesk => matches!(
            operation,
            Custody | Find | ReadCompliance | Recover | RequestExemption | ShowPolicy | Status
        ),
        Role::HelpdeskAdvanced => matches!(
            operation,
            Approve
                | Custody
                | Find
                | ReadAssignments
                | ReadCompliance
                | Recover
                | RequestExemption
                | ShowPolicy
                | Status
        ),
        Role::Node => {
            matches!(
                operation,
                Initialize
                    | KeepBackups
                    | RaiseFeatureLevel
                    | Reconcile
                    | RecoverCluster
                    | Reseal
                    | Salvage
                    | Status
            )
        }
        Role::Officer => matches!(
            operation,
            Approve
                | ChangeAssignments
                | ChangeRecipients
                | Correct
                | ListImports
                | UndoImport
                | Custody
                | DecideExemption
                | Find
                | ManageAccess
                | ManageEnrolment
                | ManageReceivers
                | ReadAssignments
                | ReadCompliance
                | RotateKeyring
                | Salvage
                | SetCompliancePolicy
                | SetPolicy
                | ShowPolicy
                | Status
        ),
        Role::Operator => matches!(
            operation,
            BackUp
                | ChangeMembership
                | Custody
                | Find
                | Initialize
                | ManageReceivers
                | ReadAssignments
                | ReadCompliance
                | RequestExemption
                | RotateKeyring
                | ShowPolicy
                | Status
        ),
        Role::SelfService => matches!(operation, Find | Recover | Status),
    }
}

/// Whether `role` may reveal a key only for a named user who is on record for its machine. An end user is
/// that user.
pub fn must_name_user(role: Role) -> bool {
    role == Role::Helpdesk
}

/// Whether `by` is somebody else than the [person](Identity::person) called `first`. Root on a node always is.
pub fn is_second(by: &Identity, first: &str) -> bool {
    by.role == Role::Node || by.person() != first
}

/// The refusal of a caller whose `role` does not allow `action`.
pub(crate) fn role_refusal(role: Role, action: &str) -> Refusal {
    Refusal::Denied(format!(
        "the role {role} may not {action}. Use a profile with another role, or ask a colleague who has one"
    ))
}

/// The refusal of an approver who uses the profile that `setup` has left. Several people may have a copy of it.
pub(crate) fn shared_profile_refusal() -> Refusal {
    let why = "the profile that `setup` created cannot act as an approver. Use your personal profile, or run the \
         command as root on a node with --as-node";
    Refusal::Denied(why.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_role_may_do_exactly_what_the_table_says() {
        // One column for each operation, in the order of `Operation::ALL`.
        let table = [
            // approve back-up change-assignments change recipients correct custody decide-exemption escrow escrow-many find init keep-backups
            // list-imports access enrolment receivers
            // raise read-assignments read-audit read-compliance reconcile recover recover-cluster report-compliance
            // report-compliance-many request-exemption reseal rotate salvage set-compliance-policy set-policy
            // show-policy status undo-import
            (Role::Agent, "........x...............x........x."),
            (Role::Auditor, "......x...x..x....xxx...........xx."),
            (Role::Helpdesk, "......x...x.........x.x...x.....xx."),
            (Role::HelpdeskAdvanced, "x.....x...x.......x.x.x...x.....xx."),
            (Role::Importer, "........xx...x..........xx.......xx"),
            (Role::Node, "...........xx....x...x.x...x.x...x."),
            (Role::Officer, "x.x.xxxx..x..xxxx.x.x.......xxxxxxx"),
            (Role::Operator, ".x.x..x...xx....x.x.x.....x.x...xx."),
            (Role::SelfService, "..........x...........x..........x."),
        ];
        assert_eq!(table.map(|(role, _)| role), Role::ALL);
        for (role, row) in table {
            let allowed = Operation::ALL.map(|operation| if allows(role, operation) { 'x' } else { '.' });
            assert_eq!(allowed.iter().collect::<String>(), row, "{role}");
        }
    }

    #[test]
    fn only_the_plain_help_desk_names_the_user() {
        for role in Role::ALL {
            assert_eq!(must_name_user(role), role == Role::Helpdesk);
        }
    }
}
