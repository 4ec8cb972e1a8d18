//! States, reasons, findings and events in the words of the portal.

use std::borrow::Borrow;

use strongroom_domain::audit::AuditEvent;
use strongroom_domain::compliance::words::Protector;
use strongroom_domain::compliance::{ExemptionRuling, FindingKind, Reason, ReasonKind, Status};
use strongroom_domain::ids::Identity;
use strongroom_domain::records::KeyState;
use strongroom_domain::secrets::SecretKind;

pub fn status(status: impl Borrow<Status>) -> &'static str {
    match status.borrow() {
        Status::Compliant => "Compliant",
        Status::NonCompliant => "Not compliant",
        Status::Exempt => "Exempt",
        Status::TemporarilyExempt => "Exempt for a time",
        Status::NotEnforced => "Not managed",
        Status::Unknown => "Not known",
    }
}

/// A finding, and why it matters.
pub fn finding(kind: impl Borrow<FindingKind>) -> (&'static str, &'static str) {
    match kind.borrow() {
        FindingKind::RecoveryKeyMissing => {
            ("Encrypted, but no key is stored", "If such a disk locks, its data is lost.")
        }
        FindingKind::RecoveryKeyDoesNotOpen => {
            ("The stored key failed its test", "The computer tried it, and could not replace it.")
        }
        FindingKind::RecoveryKeyMismatch => {
            ("The stored key does not fit the disk", "The computer must store its key again.")
        }
        FindingKind::RecoveryAtNextStart => (
            "Will ask for recovery at the next start",
            "Only a recovery key opens the system disk. Add a protector, such as the TPM, before it restarts.",
        ),
        FindingKind::TpmDoesNotOpen => (
            "The TPM no longer opens the disk",
            "Each start needs a passphrase or the recovery key, until the TPM is set up again.",
        ),
        FindingKind::OtherHardware => (
            "The hardware has changed",
            "The computer has a new mainboard, or it is a copy of another one. A copy needs its own name.",
        ),
        FindingKind::KeyNotProved => (
            "A device has not proved that it is this computer",
            "It may be a new installation, or a stranger. An officer accepts or rejects it.",
        ),
        FindingKind::KeyDisputed => (
            "A key is in doubt",
            "Two keys came with one ID, or its source calls it invalid. An officer decides.",
        ),
        FindingKind::KeyShared => (
            "Another computer has the same key",
            "A disk was moved or copied. Whoever sees the key can open both.",
        ),
        FindingKind::MachineCloned => (
            "Several computers call under this name",
            "They are copies of one image. Each needs its own name.",
        ),
        FindingKind::RotationOverdue => {
            ("A key was shown and not replaced", "Whoever saw it can still open the disk.")
        }
        FindingKind::MachineSilent => ("No contact", "Lost, in a drawer, or no longer used."),
    }
}

/// The state of a TPM, by its name; empty if it is not known.
pub fn tpm(state: &str) -> &'static str {
    match state {
        "absent" => "No TPM",
        "off" => "TPM turned off",
        "not-ready" => "TPM not ready",
        "ready" => "TPM ready",
        _ => "",
    }
}

/// The source of an assignment.
pub fn assigned_by(source: &str) -> &'static str {
    match source {
        "device" => "By the computer",
        "import" => "By an import",
        _ => "By an officer",
    }
}

pub fn end_cause(cause: &str) -> &'static str {
    match cause {
        "lapsed" => "somebody else uses it",
        "new-volume" => "it has a new system disk",
        "undone" => "its import was undone or corrected",
        "newer-import" => "a newer import names others",
        "removed" => "removed by an officer",
        "released" => "the name was released",
        "retired" => "the computer was retired",
        _ => "its device is gone",
    }
}

/// How far a device is believed.
pub fn standing(standing: &str) -> &'static str {
    match standing {
        "unproved" => "Has not proved a stored key",
        "alone" => "Has stored all keys",
        "proved" => "Has proved a stored key",
        "accepted" => "Named or accepted by an officer",
        "rejected" => "Rejected",
        "enrolled" => "Enrolled, and has not called yet",
        _ => "Revoked",
    }
}

pub fn name_source(source: &str) -> &'static str {
    match source {
        "sign-in" => "Signs in with it",
        "claim" => "From the identity provider",
        "import" => "From an import",
        "policy" => "By the other names of domains",
        _ => "",
    }
}

pub fn reason(reason: &Reason) -> String {
    let text = match reason.kind {
        ReasonKind::NoReport => "no report yet",
        ReasonKind::Stale => "the last report is too old",
        ReasonKind::NotEnforced => "its management enforces no policy",
        ReasonKind::ExemptByDevice => "its management exempts it",
        ReasonKind::NoOsVolume => "no system disk is reported",
        ReasonKind::NotEncrypted => "not encrypted",
        ReasonKind::StateUnknown => "state not known",
        ReasonKind::ProtectionOff => "protection is off",
        ReasonKind::WeakCipher => "the cipher is too weak",
        ReasonKind::ProtectorMissing => "not unlocked as the rules ask",
        ReasonKind::RecoveryKeyMissing => "key not stored",
        ReasonKind::DeviceReason => reason.code.map_or("the computer reports a fault", |code| code.text()),
        ReasonKind::ReportDropped => "the reports of that time are no longer kept",
    };
    reason.volume.as_ref().map_or_else(|| capitalised(text), |volume| format!("Disk {volume} {text}"))
}

/// The name of a [`Conversion`](strongroom_domain::compliance::words::Conversion).
pub fn conversion(name: &str) -> String {
    if name == "decrypted" { "not encrypted".to_owned() } else { name.replace('-', " ") }
}

pub fn protector(protector: impl Borrow<Protector>) -> &'static str {
    match protector.borrow() {
        Protector::Tpm => "TPM",
        Protector::TpmPin => "TPM and PIN",
        Protector::TpmStartupKey => "TPM and startup key",
        Protector::TpmPinStartupKey => "TPM, PIN and startup key",
        Protector::NetworkUnlock => "Network",
        Protector::StartupKey => "Startup key",
        Protector::Password => "Password",
        Protector::RecoveryPassword => "Recovery key",
        Protector::PublicKey => "Certificate",
        Protector::Account => "Account",
        Protector::Fido2 => "FIDO2 token",
        Protector::Other => "Other",
    }
}

pub fn secret(kind: SecretKind) -> &'static str {
    match kind {
        SecretKind::BitlockerPassword => "BitLocker keys",
        SecretKind::BitlockerPackage => "BitLocker key packages",
        SecretKind::TpmOwner => "TPM owner passwords",
        SecretKind::LuksRecovery => "LUKS keys",
        SecretKind::FilevaultRecovery => "FileVault keys",
        SecretKind::Generic => "Other keys",
    }
}

/// What a record says has happened. There is no catch-all arm, so a new event must get its words.
pub fn event(event: &AuditEvent, is_denied: bool) -> &'static str {
    use AuditEvent::*;
    match event {
        Reveal { .. } | RevealReconciled { .. } if is_denied => "Key requested",
        Reveal { .. } | RevealReconciled { .. } => "Key shown",
        RevealRepeated { .. } => "Request for a key repeated",
        ApprovalAsked { .. } | ApprovalAskReconciled { .. } => "Approval requested",
        ApprovalAskedAgain { .. } => "Approval requested again",
        ApprovalDecided { granted: true, .. } => "Approval given",
        ApprovalDecided { .. } => "Approval denied",
        ApprovalDecisionReconciled { decision, .. } => match (&decision.denied, decision.granted) {
            (Some(_), _) => "Decision not accepted",
            (None, true) => "Approval given",
            (None, false) => "Approval denied",
        },
        ApprovalRefused { .. } => "Decision not accepted",
        ApprovalUsed { .. } => "Approval used",
        ApprovalUsedAgain { .. } => "Approval used a second time",
        DenialsUnrecorded { .. } => "Further requests denied",
        EscrowConflict { .. } => "Another key offered under a stored ID",
        KeyConfirmed { .. } => "New key confirmed",
        KeySalvaged { .. } => "Lost key brought back",
        MachinesJoined { .. } => "Two names of a computer joined",
        PolicySet { .. } => "Rules for showing keys changed",
        CompliancePolicySet { .. } => "Rules for compliance changed",
        ExemptionRequested { .. } => "Exemption requested",
        ExemptionDecided { decision: ExemptionRuling::Grant { .. }, .. } => "Exemption approved",
        ExemptionDecided { decision: ExemptionRuling::Reject, .. } => "Exemption denied",
        ExemptionDecided { decision: ExemptionRuling::Revoke, .. } => "Exemption ended",
        EnrolmentKeyCreated { .. } => "Enrolment key made",
        EnrolmentKeyRevoked { .. } => "Enrolment key revoked",
        ComputerEnrolled { .. } | DeviceEnrolled { .. } if is_denied => "Enrolment requested",
        RevocationListStored { .. } => "Revocation list stored",
        SignedIn { .. } => "Signed in",
        ReceiverForgotten { .. } => "Receiver of notifications forgotten",
        ComputerEnrolled { .. } | DeviceEnrolled { .. } => "Computer enrolled",
        DeviceRevoked { .. } => "Computer revoked",
        UserAdded { .. } => "User assigned",
        UserRemoved { .. } => "User removed",
        DeviceSettled { accepted: true, .. } => "Device accepted",
        DeviceSettled { .. } => "Device rejected",
        MachineReleased { .. } => "Name of a computer released",
        PersonBound { .. } if is_denied => "Sign-in with the name of another account",
        PersonBound { .. } => "Account bound to its names",
        PeopleImported { .. } => "Names of people imported",
        PersonReleased { .. } => "Name of a person released",
        AuditExpired { .. } => "Old audit records deleted",
        PersonForgotten { .. } => "Person erased",
        ImportBegun { .. } => "Import begun",
        ImportUndone { .. } => "Import undone",
        UsersRestored { .. } => "Users from before an import restored",
        KeyStateChanged { state: KeyState::Disputed, .. } => "Key put in doubt",
        KeyStateChanged { state: KeyState::Withdrawn, .. } => "Key withdrawn",
        KeyStateChanged { .. } => "Key put into use",
        KeyMoved { .. } => "Key moved",
        MachineRenamed { .. } => "Computer renamed",
        MachineRetired { .. } => "Computer retired",
        MachineLost { .. } => "Computer marked as lost",
        MachineReactivated { .. } => "Computer in use again",
        RotationRequested { .. } => "New keys requested",
        PurgeRequested { .. } => "Purge requested",
        MachinePurged { .. } => "Computer purged",
        ClusterInitialized => "Cluster created",
        ClusterRecovered { .. } => "Cluster begun again from one node",
        ClusterRestored { .. } => "Cluster restored from a backup",
        NodeAdmitted { .. } => "Node added",
        NodeRemoved { .. } => "Node removed",
        FeatureLevelRaised { .. } => "Feature level raised",
        KeyringRotated { .. } => "Data key replaced",
        DataKeysDropped { .. } => "Old data keys dropped",
        RecipientRequested { .. } => "Offline recipient requested",
        RecipientAdded { .. } => "Offline recipient added",
        RecipientRemoved { key_version: None, .. } => "Request for an offline recipient withdrawn",
        RecipientRemoved { .. } => "Offline recipient removed",
        AuthorityAdopted => "Cluster given a CA of its own",
        Invited { .. } => "Invitation made",
        InvitationApproved { .. } => "Invitation approved",
        InvitationWithdrawn { .. } => "Invitation withdrawn",
        InvitationUsed { node: Some(_), .. } => "Certificate issued to a node",
        InvitationUsed { .. } => "Access granted",
        AccessRevoked { .. } => "Access revoked",
        BackupExported => "Backup downloaded",
        BackupDrilled { fault: None, .. } => "Restore drill passed",
        BackupDrilled { .. } => "Restore drill failed",
    }
}

/// `CORP\desk1 (helpdesk)`, if `text` is an identity.
pub fn who(text: &str) -> String {
    text.parse().map_or_else(
        |_| text.to_owned(),
        |by: Identity| format!("{} ({})", by.name.replace('/', r"\"), by.role),
    )
}

pub fn capitalised(text: &str) -> String {
    text.chars().take(1).flat_map(char::to_uppercase).chain(text.chars().skip(1)).collect()
}
