//! States, reasons, findings and events in words. Pages and the API take them from the same file.

use std::fmt::Display;
use std::sync::LazyLock;

use strongroom_domain::compliance::Reason;
use strongroom_domain::computers::exemption::ExemptionRuling;
use strongroom_domain::computers::reported::DeviceError;
use strongroom_domain::trail::AuditEvent;
use strongroom_values::ids::Identity;
use strongroom_values::key_state::KeyState;
use strongroom_values::words::ReasonKind;

/// By section, name and language.
static WORDS: LazyLock<toml::Table> =
    LazyLock::new(|| include_str!("../texts/words.toml").parse().expect("a test reads this file"));

/// The reader of a document, for whom its plain text is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reader {
    /// A caller of the API, who gets English, in the words of earlier releases.
    Program,
    /// A visitor of a page, with a language.
    Person(&'static str),
}

impl Reader {
    /// The text for a value. A value of a newer release stays as it is.
    pub fn word(self, section: &str, value: impl Display) -> String {
        let name = value.to_string();
        let text = || {
            let texts = WORDS.get(section)?.get(&name)?;
            let released = texts.get("api").filter(|_| self == Self::Program);
            released.or(texts.get(self.language()))?.as_str()
        };
        text().map_or_else(|| name.clone(), str::to_owned)
    }

    /// The text for a value, as it is written inside a sentence.
    pub fn inner_word(self, section: &str, value: impl Display) -> String {
        let text = self.word(section, value);
        // Such as TPM or BitLocker.
        let is_name = text.chars().skip(1).take_while(|letter| *letter != ' ').any(char::is_uppercase);
        if is_name || self.language() == "de" {
            return text;
        }
        text.chars().take(1).flat_map(char::to_lowercase).chain(text.chars().skip(1)).collect()
    }

    /// A text of the section `phrase`. It is filled in one pass, so that braces in a value stay braces.
    pub fn phrase(self, name: &str, values: &[(&str, &str)]) -> String {
        let pattern = self.word("phrase", name);
        let value = |part: &str| values.iter().find(|(name, _)| *name == part).map_or("", |(_, value)| value);
        let parts = pattern.split(['{', '}']).enumerate();
        parts.map(|(place, part)| if place % 2 == 0 { part } else { value(part) }).collect()
    }

    /// A reason against compliance, with its drive.
    pub fn reason(self, reason: &Reason) -> String {
        let (section, name) = match reason.code.filter(|_| reason.kind == ReasonKind::DeviceReason) {
            Some(code) => ("fault", code.number().to_string()),
            None => ("reason", reason.kind.to_string()),
        };
        match &reason.volume {
            Some(disk) => self.on_disk(disk, &self.inner_word(section, name)),
            None => self.word(section, name),
        }
    }

    /// `Drive C: not encrypted`.
    pub fn on_disk(self, disk: impl Display, what: &str) -> String {
        self.phrase("on-disk", &[("disk", &disk.to_string()), ("what", what)])
    }

    /// The error of a device. Programs get its code in decimal, and people as the manuals write it.
    pub fn error(self, code: u32) -> String {
        let code = if self == Self::Program { code.to_string() } else { DeviceError::code_text(code) };
        self.phrase("error", &[("code", &code)])
    }

    fn language(self) -> &'static str {
        match self {
            Self::Program => "en",
            Self::Person(language) => language,
        }
    }
}

/// What a record says has happened. There is no catch-all arm, so a new event must get its words.
pub fn event(event: &AuditEvent, is_denied: bool) -> &'static str {
    use AuditEvent::*;
    match event {
        Reveal { .. } | RevealReconciled { .. } if is_denied => "Key requested",
        Reveal { .. } | RevealReconciled { .. } => "Key shown",
        NodeMoved { .. } => "Node moved",
        ChangeSalvaged { .. } => "Lost change brought back",
        UnusualRecovery { .. } => "Unusual recovery",
        DriveChanged { .. } => "Drive changed by its agent",
        ControlSwitched { is_on: true } => "Two-person control switched on",
        ControlSwitched { .. } => "Two-person control switched off",
        UsersImported { .. } => "Users changed by an import",
        ClusterUpgraded { .. } => "Cluster upgraded",
        BlockLifted { .. } => "Block lifted",
        AccountSwitched { is_enabled: true, .. } => "Account enabled",
        AccountSwitched { .. } => "Account disabled",
        RevealRepeated { .. } => "Request for a key repeated",
        ApprovalAsked { .. } | ApprovalAskReconciled { .. } | RequestMade { .. } => "Approval requested",
        ApprovalAskedAgain { .. } => "Approval requested again",
        ApprovalDecided { granted: true, .. } | RequestDecided { granted: true, .. } => "Approval given",
        ApprovalDecided { .. } | RequestDecided { .. } => "Approval denied",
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
        TiesResumed { .. } => "Access of users resumed after a restore",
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
        JournalMissing { .. } => "Reveals of a removed node may be missing",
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

#[cfg(test)]
mod tests {
    use strongroom_domain::callers::reason::EndCause;
    use strongroom_domain::computers::devices::TrustLevel;
    use strongroom_domain::computers::reported::Code;
    use strongroom_domain::computers::reported::agent::{HardwareTest, SecureBootBinding};
    use strongroom_domain::people::person::NameSource;
    use strongroom_domain::reports::census::{BY_URGENCY, UNPROTECTED};
    use strongroom_values::requirements::MayChange;
    use strongroom_values::secrets::SecretKind;
    use strongroom_values::words::{Cipher, Conversion, Protection, Protector, Status, TpmState, VolumeKind};

    use super::*;

    #[test]
    fn every_value_has_its_word() {
        fn check(section: &str, values: &[impl Display]) {
            for value in values {
                assert!(WORDS[section].get(value.to_string()).is_some(), "{section}: {value}");
            }
        }
        check("status", &Status::ALL);
        check("finding", &BY_URGENCY);
        check("finding_why", &BY_URGENCY);
        check("phrase", &MayChange::ALL.map(|what| format!("may-change-{what}")));
        // The first of each is not shown.
        check("secure_boot_binding", &SecureBootBinding::ALL[1..]);
        check("hardware_test", &HardwareTest::ALL[1..]);
        check("reason", &ReasonKind::ALL);
        check("reason_why", &UNPROTECTED);
        check("fault", &Code::ALL.map(Code::number));
        check("protector", &Protector::ALL);
        check("secret", &SecretKind::ALL);
        check("cipher", &Cipher::ALL);
        check("conversion", &Conversion::ALL);
        check("protection", &Protection::ALL);
        check("disk_kind", &VolumeKind::ALL);
        check("tpm_state", &TpmState::ALL);
        check("key_state", &KeyState::ALL);
        check("end_cause", &EndCause::ALL);
        check("standing", &TrustLevel::ALL);
        check("name_source", &NameSource::ALL);
    }

    #[test]
    fn programs_keep_the_released_words() {
        let reason = Reason { volume: "C:".parse().ok(), kind: ReasonKind::NotEncrypted, code: None };
        assert_eq!(Reader::Program.reason(&reason), "Disk C: not encrypted");
        assert_eq!(Reader::Person("en").reason(&reason), "Drive C: not encrypted");
        for (section, name, released) in [
            ("finding", "recovery-key-mismatch", "The stored key does not fit the disk"),
            ("reason", "no-os-volume", "No system disk is reported"),
            ("fault", "14", "Automatic unlocking with an unencrypted system disk"),
            ("history", "key-disclosed", "Key counts as disclosed"),
            ("phrase", "disk-gone", "Disk {disk} is gone"),
            ("phrase", "key", "Key {id} of disk {disk}"),
            (
                "phrase",
                "disclosed",
                "{key} (shown, readable by a user who was removed, or marked by an import)",
            ),
        ] {
            assert_eq!(Reader::Program.word(section, name), released);
        }
        assert_eq!(Reader::Person("de").reason(&reason), "Nicht verschlüsselt (Laufwerk C:)");
        assert_eq!(Reader::Program.inner_word("secret", SecretKind::BitlockerPassword), "BitLocker keys");
        assert_eq!(Reader::Program.on_disk("{what}", "gone"), "Disk {what} gone");
        assert_eq!(Reader::Program.error(0x8031_0000), "Error 2150694912");
        assert_eq!(Reader::Person("en").error(0x8031_0000), "Error 0x80310000");
    }
}
