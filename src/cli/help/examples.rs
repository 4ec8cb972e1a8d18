//! The examples of all commands, sorted by what the commands need. An example belongs to the command that it runs.
//! A word in capitals stands for an id or a token.

use strongroom_domain::callers::Operation::*;

use super::Needs;
use super::Needs::{Other, RoleFor, RoleWithNote};

const AS_NODE: &str = "With --as-node, run it as root on a node instead.";
const ROOT_ON_A_NODE: &str = "Root on a node needs no profile.";
const FILE_ONLY: &str = "--dry-run needs no role.";

pub(super) const EXAMPLES: &[(Needs, &[&str])] = &[
    // Getting started.
    (
        Other("no role and no cluster"),
        &[
            "demo --stay",
            "dev --dir trial --nodes 3",
            "cert ca --dir ca --cluster acme",
            "cert show profiles/ops",
            "cert trust --bundle ca.crt --add new-ca/ca.crt",
            "compliance schema",
            "completions bash",
            "man > strongroom.1",
        ],
    ),
    (Other("root on the host, except with --dir"), &["setup --cluster acme", "join TOKEN"]),
    (Other("a token from `access invite`"), &["login TOKEN"]),
    // Help desk.
    (RoleFor(Find), &["find 3f1c0d52", "find --machine PC-0142", "find --user ada", "portal"]),
    (
        RoleFor(Recover),
        &[
            r"reveal KEY_ID --user 'CORP\ada' --reason 'forgot the PIN'",
            r"reveal KEY_ID --user 'CORP\ben' --reason 'on loan' --escalate",
            "reveal --from locked.txt --reason outage --csv-out keys.csv",
            "reveal --pattern 'LT-*' --reason outage --sheets-out keys.html",
        ],
    ),
    (
        RoleWithNote(Approve, AS_NODE),
        &[
            "approval list",
            "approval show REQUEST_ID",
            "approval grant REQUEST_ID",
            "approval grant REQUEST_ID --confirm-user",
            "approval grant REQUEST_ID --as-node",
            "approval reject REQUEST_ID",
        ],
    ),
    (RoleWithNote(SetPolicy, AS_NODE), &["approval require on", "approval require"]),
    (RoleFor(Custody), &["custody KEY_ID"]),
    // Machines, keys and people.
    (
        RoleFor(ReadAssignments),
        &[
            "machine show PC-0142",
            "machine lapsed",
            "machine unassigned",
            "machine departed",
            r"person show 'CORP\ada'",
            "access list",
            "enrolment refused",
        ],
    ),
    (
        RoleFor(ChangeAssignments),
        &[
            r"machine user add PC-0142 'CORP\ben'",
            r"machine user add PC-0142 'CORP\ben' --key-id 4F1C2A9B",
            "machine user add --from owners.csv --dry-run",
            r"machine user remove PC-0142 'CORP\ada'",
            r"machine user remove --from computers.txt --user 'CORP\tech'",
            "machine user resume",
            "machine device accept PC-0142 DEVICE_ID",
            "machine device accept --from computers.txt",
            "machine device reject PC-0142 DEVICE_ID",
            "machine release PC-0142",
            r"person release 'CORP\ada'",
        ],
    ),
    (
        RoleFor(Correct),
        &[
            "machine lost PC-0142 --reason 'left on a train'",
            "machine retire PC-0142 --reason 'end of lease'",
            "machine retire --from returned.csv --reason sold --dry-run",
            "machine reactivate PC-0142",
            "machine rename PC-0142 PC-0977",
            "machine merge PC-0142 --into PC-0977 --dry-run",
            "machine rotate PC-0142",
            "machine purge PC-0142 --dry-run",
            "key move 3f1c0d52 --to PC-0977",
            "key withdraw 3f1c0d52 --reason 'typing error'",
            "key accept 3f1c0d52",
            r"person forget 'CORP\ada' --dry-run",
        ],
    ),
    // Access and enrolment.
    (
        RoleWithNote(ManageAccess, AS_NODE),
        &["access invite ada --role helpdesk", "access approve INVITATION_ID", "access unblock ada"],
    ),
    (RoleFor(ManageAccess), &["access revoke ada"]),
    (
        RoleWithNote(ManageAccess, "An operator can withdraw an invitation of nodes."),
        &["access withdraw INVITATION_ID"],
    ),
    (
        RoleFor(ManageEnrolment),
        &[
            "enrolment create --known-machines --devices 500 --out rollout.key",
            "enrolment revoke ENROLMENT_ID",
            "enrolment revoke --machine PC-0142",
        ],
    ),
    // Policies and compliance.
    (RoleFor(ShowPolicy), &["policy show", "keyring recipient list"]),
    (RoleWithNote(SetPolicy, FILE_ONLY), &["policy set policy.json"]),
    (RoleWithNote(SetCompliancePolicy, FILE_ONLY), &["compliance policy set compliance.json"]),
    (
        RoleWithNote(ReadCompliance, "An agent can use --machine for its own computer."),
        &["compliance policy show", "compliance policy show --machine PC-0142"],
    ),
    (RoleFor(RequestExemption), &["compliance exempt request PC-0142 --reason 'lab equipment'"]),
    (
        RoleFor(DecideExemption),
        &[
            "compliance exempt grant PC-0142 --until 2030-01-31",
            "compliance exempt reject PC-0142",
            "compliance exempt revoke PC-0142",
        ],
    ),
    (
        RoleFor(ReadCompliance),
        &[
            "compliance get PC-0142",
            "compliance exempt list --waiting",
            "machine list --status non-compliant --model Latitude",
            "report enterprise",
            "report enterprise --details --status non-compliant --format csv",
            "report computer PC-0142",
            "report findings --finding recovery-key-missing",
            "report migration",
            "report stale --days 60",
            "enrolment list",
            "enrolment devices",
            "cert status",
        ],
    ),
    // Auditors.
    (
        RoleFor(ReadAudit),
        &[
            "audit list --event keys-shown --machine PC-0142",
            "audit export --append audit.jsonl",
            "audit evidence --since 2026-01-01 --until 2026-04-01 --out q1.json",
            "report recovery-audit --since 2026-01-01 --format csv",
        ],
    ),
    (
        RoleWithNote(ReadAudit, "Files alone need only the CA's certificate."),
        &["audit verify", "audit verify audit.jsonl --ca ca.crt"],
    ),
    (
        Other("no role, only the CA's certificate"),
        &["receipt verify receipt.json --ca ca.crt", "backup verify acme.backup"],
    ),
    // Computers and imports.
    (
        RoleWithNote(Escrow, "An agent can name only its own computer."),
        &[
            "escrow --machine db1 --volume sda3 --kind luks-recovery < key.txt",
            "rotation owed --machine PC-0142",
            "rotation confirm KEY_ID --machine PC-0142",
        ],
    ),
    (RoleWithNote(ReportCompliance, "Only an importer can use --many."), &["compliance put report.json"]),
    (
        RoleFor(EscrowMany),
        &[
            "import csv keys.csv --dry-run",
            "import csv keys.csv --rejected-out rejected.jsonl",
            "import json keys.json",
            "import ldap --dry-run",
            "import ldap --max-leavers 200",
            "import ldif bitlocker.ldif",
            "import people people.csv --default-domain CORP",
            "import verify keys.csv",
        ],
    ),
    (RoleFor(ListImports), &["import list"]),
    (RoleFor(UndoImport), &["import undo IMPORT_ID --dry-run"]),
    // Operators.
    (RoleWithNote(Status, ROOT_ON_A_NODE), &["status", "member list"]),
    (RoleFor(Status), &["keyring status"]),
    (RoleWithNote(ChangeMembership, ROOT_ON_A_NODE), &["member locate host-2:7421 host-3:7421"]),
    (Other("no role, only access to the node's admin port"), &["health --wait 60"]),
    (
        RoleWithNote(ChangeMembership, ROOT_ON_A_NODE),
        &["member invite --nodes 2", "member invite --replace 3"],
    ),
    (
        RoleWithNote(ChangeMembership, ROOT_ON_A_NODE),
        &[
            "member add host-4:7421 --learner",
            "member promote 4",
            "member demote 4",
            "member remove 4 --dry-run",
            "member replace 3 host-4:7421",
            "member revoke 3",
            "member transfer 2",
        ],
    ),
    (RoleWithNote(BackUp, ROOT_ON_A_NODE), &["backup create acme.backup", "backup drill"]),
    (RoleWithNote(RotateKeyring, ROOT_ON_A_NODE), &["keyring rotate", "cert rotate"]),
    (
        RoleFor(ChangeRecipients),
        &["keyring recipient add RECIPIENT", "keyring recipient remove RECIPIENT --identity -"],
    ),
    (RoleWithNote(ManageReceivers, ROOT_ON_A_NODE), &["notify test", "notify forget siem"]),
    (
        Other("no role, only the directory of your own CA"),
        &[
            "cert issue --dir ca --role operator --name ops --out profiles/ops",
            "cert renew --dir ca profiles/ops",
            "cert revoke --dir ca --file profiles/ops",
            "cert list --dir ca",
        ],
    ),
    // Disaster recovery.
    (
        Other("root on the host, except with --dir. A SOURCE also needs the disaster recovery key"),
        &["restore --dry-run", "restore /var/backups/strongroom", "restore /mnt/old", "restore --identity -"],
    ),
    (
        Other("no role, only the disaster recovery key"),
        &[
            "key show /var/backups/strongroom --machine PC-0142",
            "key show /mnt/old --key-id 3f1c0d52 --reason 'locked out'",
            "key show acme.backup --identity offline.txt",
        ],
    ),
    (
        RoleWithNote(Salvage, "Root on a node needs no role. Both need the disaster recovery key."),
        &["salvage /mnt/old --identity - --dry-run", "salvage /mnt/old --identity - --apply"],
    ),
    // The host of a node.
    (
        Other("root on the node's host"),
        &[
            "backup hook freeze",
            "cert adopt > cluster-ca.crt",
            "keyring reseal-identity --dry-run",
            "install --dry-run",
            "uninstall",
        ],
    ),
    (
        Other("the node's user on its host. Root can use --dry-run"),
        &["server --dry-run", "server --config node-1/node.toml"],
    ),
    (Other("root or the node's user on its host"), &[r"person check 'CORP\ada'"]),
    (Other("the node's user on its host"), &["init --config node.toml --offline-recipient RECIPIENT"]),
    // Benchmarks name other machines and no user, so they need more than the operation does.
    (Other("the role importer"), &["bench escrow --clients 64 --seconds 30"]),
    (Other("the role helpdesk-advanced or auditor"), &["bench find --key-id KEY_ID --clients 64"]),
    (Other("the role helpdesk-advanced"), &["bench reveal --key-id KEY_ID --clients 8"]),
];

#[cfg(unix)]
pub(super) const AGENT_EXAMPLES: &[(Needs, &[&str])] = &[
    (Other("no role and no root"), &["agent status", "agent answer", "agent dialog"]),
    (
        Other("root on the computer"),
        &[
            "agent run --once",
            "agent encrypt /dev/sdb1 --new-passphrase",
            "agent rotate",
            "agent remove-other-keys /dev/sdb1",
            "agent take-over --unlock-key-file /root/install.key",
        ],
    ),
];

#[cfg(windows)]
pub(super) const AGENT_EXAMPLES: &[(Needs, &[&str])] = &[(
    Other("an administrator of the computer"),
    &[
        "agent status",
        "agent enrol --key-file rollout.key",
        "agent run --once",
        "agent encrypt C:",
        "agent rotate C:",
        "agent remove-other-keys D:",
        "agent self-test",
    ],
)];
