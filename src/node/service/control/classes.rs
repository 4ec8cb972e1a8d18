//! Every operation of the client port, and why one person cannot use it to get around two-person control.

use std::collections::BTreeSet;

use strongroom_protocol::proto::METHODS;

/// They change nothing, and return no secret that the caller could open.
const READ_ONLY: &[&str] = &[
    "AccessService/CompareMachines",
    "AccessService/ListAccounts",
    "AccessService/ListLapsed",
    "AccessService/ListUnassigned",
    "AccessService/ShowMachine",
    "AccessService/ShowPerson",
    "AuditService/Checkpoints",
    "AuditService/Evidence",
    "AuditService/Read",
    "ClusterService/Origin",
    "ClusterService/Status",
    "ComplianceService/Get",
    "ComplianceService/ListExemptions",
    "ComplianceService/Report",
    "ComplianceService/ShowCompliancePolicy",
    "ComplianceService/ShowKeyStates",
    "ComplianceService/ShowRequirements",
    "CorrectionService/CountImport",
    "CorrectionService/ListDepartures",
    "CorrectionService/ListImports",
    "EnrolmentService/ListDevices",
    "EnrolmentService/ListEnrolmentKeys",
    "EnrolmentService/ListRefusals",
    "EscrowService/Rotation",
    "EscrowService/SalvageKeyring",
    "InvitationService/ListAccess",
    "InvitationService/ShowAuthority",
    "InvitationService/ShowDirectory",
    "KeyringService/ListRecipients",
    "PolicyService/ListApprovals",
    "PolicyService/ListRequests",
    "PolicyService/ShowPolicy",
    "PolicyService/ShowRequest",
    "RecoveryService/Find",
    "RecoveryService/Search",
];

/// They cannot give a key, destroy one or weaken a guard, for the reason given.
const HARMLESS: &[(&str, &str)] = &[
    ("AccessService/ResumeTies", "an officer can assign any user, and needs for approval and limits stay"),
    ("AuditService/ForgetReceiver", "the configuration of the nodes names the receivers"),
    ("AuditService/TestReceivers", "it sends a test message"),
    ("BackupService/Create", "only an offline identity or a node opens its keys"),
    ("BackupService/Drill", "it works on a copy, and returns counts"),
    ("BackupService/Freeze", "only the node itself may call it"),
    ("BackupService/Thaw", "only the node itself may call it"),
    ("ClusterService/LocateMember", "the member at that address must prove its identity"),
    ("ClusterService/RotateKeyring", "the recipients stay the same"),
    ("ComplianceService/DecideExemption", "it always takes two people, and is not about keys"),
    ("ComplianceService/Put", "a machine keeps the need for approval of its former names and users"),
    ("ComplianceService/RequestExemption", "it only asks"),
    ("ComplianceService/SetCompliancePolicy", "it does not decide who gets a key"),
    ("CorrectionService/ChangeKey", "a moved or withdrawn key stays stored, with its need for approval"),
    ("CorrectionService/ForgetPerson", "the machines keep that person's need for approval"),
    ("CorrectionService/VerifyKeys", "it compares secrets that the caller has"),
    ("EnrolmentService/CreateEnrolmentKey", "a device reads no key"),
    ("EnrolmentService/Enrol", "a device reads no key"),
    ("EnrolmentService/RevokeEnrolment", "it takes rights away"),
    ("EscrowService/ConfirmKey", "a retired key can still be revealed"),
    ("EscrowService/Salvage", "it adds keys whose secrets the caller has"),
    ("InvitationService/AdoptAuthority", "it makes a first CA, whose key only the keyring has"),
    ("InvitationService/Invite", "its token admits nobody until Redeem is granted"),
    ("InvitationService/Join", "only a node whose key was granted may call it"),
    ("InvitationService/RevokeAccess", "it takes rights away"),
    ("InvitationService/RevokeNode", "it takes rights away"),
    ("InvitationService/WithdrawInvitation", "it takes rights away"),
    ("PolicyService/LiftBlock", "nobody lifts their own block, and the limits of reveals stay"),
    ("PortalService/SignInLink", "the session has the caller's own name and rights"),
    ("RecoveryService/AskMany", "it only asks"),
    ("RecoveryService/Custody", "it compares a secret that the caller has, a limited number of times"),
];

/// They take a second person for the part that is named.
const GUARDED: &[(&str, &str)] = &[
    ("AccessService/ChangeMachine", "a purge, and the end of a loss"),
    ("AccessService/ReleasePerson", "the end of a need for approval from former links"),
    ("ClusterService/ChangeMembership", "a new member"),
    ("ComplianceService/PutMany", "an importer's changes of the users of many machines"),
    ("CorrectionService/JoinSources", "the keys of many machines that join others"),
    ("CorrectionService/UndoImport", "the users and keys of many machines"),
    ("EscrowService/Escrow", "an importer's changes of the users of many machines"),
    ("EscrowService/EscrowMany", "the users, keys and groups of many machines"),
    ("EscrowService/ImportMachines", "the users and groups of many machines"),
    ("AccessService/ImportAccounts", "the links and accounts of many users"),
    ("AccessService/ImportPeople", "the links of many users"),
    ("EscrowService/SalvageChanges", "a recipient and the policy; all else restricts, or needs a signature"),
    ("InvitationService/ApproveInvitation", "the caller is the second person"),
    ("InvitationService/Redeem", "the key that arrives"),
    ("KeyringService/AddRecipient", "every recipient"),
    ("KeyringService/RemoveRecipients", "every recipient in use"),
    ("PolicyService/DecideApproval", "the caller is the second person"),
    ("PolicyService/RequireApproval", "switching off"),
    ("PolicyService/SetPolicy", "every change"),
    ("RecoveryService/Escalate", "every denial that it overrules"),
    ("RecoveryService/Recover", "a guarded key, and any key beyond a limit"),
    ("RecoveryService/RevealMany", "every key, also with the control off"),
];

#[test]
fn every_operation_of_the_client_port_has_one_class() {
    let public = METHODS.iter().filter(|(path, ..)| !path.starts_with("/strongroom.v1.peer."));
    let mut left = BTreeSet::from_iter(public.map(|(_, service, method, _)| format!("{service}/{method}")));
    for name in READ_ONLY.iter().chain(HARMLESS.iter().chain(GUARDED).map(|(name, _)| name)) {
        assert!(left.remove(*name), "{name} is no operation, or has two classes");
    }
    assert!(left.is_empty(), "decide what one person can do with these, and list them above: {left:?}");
}
