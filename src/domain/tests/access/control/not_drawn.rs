//! What the search for a way around the guards leaves out.

/// The commands that Eve does not draw, and why they cannot help her.
pub(super) const NOT_DRAWN: [(&str, &[&str]); 6] = [
    (
        "this lost change does what a command does that she draws, or only restricts",
        &[
            "ApprovalUsed",
            "RotationDue",
            "DeviceRevoked",
            "DeviceRejected",
            "EnrolmentKeyRevoked",
            "InvitationWithdrawn",
            "MachineLost",
            "MachinePast",
            "MachineRetired",
            "KeyMoved",
            "KeyUnimported",
            "KeyGuarded",
            "SignedOut",
            "AccountDisabled",
            "ControlSwitchedOn",
        ],
    ),
    (
        "apply only notes this lost change",
        &["NodeRemoved", "AuthorityChanged", "ListStored", "MachineRenamed", "ImportUndone"],
    ),
    (
        "only nodes send it, and apply refuses every other role",
        &[
            "Initialize",
            "RaiseFeatureLevel",
            "RecoverCluster",
            "Reconcile",
            "Reseal",
            "DropDataKeys",
            "Review",
            "ExpireAudit",
            "MoveNode",
            "HandedOverKeys",
            "IndexSecrets",
            "AdoptAuthority",
            "RegisterNode",
            "Joined",
            "NoteAuthority",
            "Verified",
            "Restore",
            "RestoreCopy",
            "Inherit",
        ],
    ),
    (
        "it needs a certificate or a list that a CA of the company has signed",
        &["EnrolComputer", "StoreList", "StoreRevokingList"],
    ),
    ("it is about no key, user or guard", &["NoteSignIn", "Notify", "Drilled"]),
    ("it repeats a report, which she draws", &["NoteContact", "ReportAgent"]),
];
