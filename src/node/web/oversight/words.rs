//! States, reasons, findings and events in words. Pages and the API take them from the same file.

use std::fmt::Display;
use std::sync::LazyLock;

use strongroom_domain::approvals::ApprovalEvent;
use strongroom_domain::backups::BackupEvent;
use strongroom_domain::cluster::ClusterEvent;
use strongroom_domain::compliance::{ComplianceEvent, Reason};
use strongroom_domain::computers::ComputerEvent;
use strongroom_domain::computers::exemption::ExemptionRuling;
use strongroom_domain::computers::reported::DeviceError;
use strongroom_domain::denials::DenialEvent;
use strongroom_domain::enrolment::EnrolmentEvent;
use strongroom_domain::filing::KeyEvent;
use strongroom_domain::import_log::ImportEvent;
use strongroom_domain::notify::NotifyEvent;
use strongroom_domain::people::PersonEvent;
use strongroom_domain::policy::PolicyEvent;
use strongroom_domain::reveals::RevealEvent;
use strongroom_domain::revocation::RevocationEvent;
use strongroom_domain::ties::TieEvent;
use strongroom_domain::trail::{AuditEvent, TrailEvent};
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
        Reveals(RevealEvent::Reveal { .. }) | Reveals(RevealEvent::RevealReconciled { .. }) if is_denied => {
            "Key requested"
        }
        Reveals(RevealEvent::Reveal { .. }) | Reveals(RevealEvent::RevealReconciled { .. }) => "Key shown",
        Cluster(ClusterEvent::NodeMoved { .. }) => "Node moved",
        Backups(BackupEvent::ChangeSalvaged { .. }) => "Lost change brought back",
        Compliance(ComplianceEvent::UnusualRecovery { .. }) => "Unusual recovery",
        Compliance(ComplianceEvent::DriveChanged { .. }) => "Drive changed by its agent",
        Approvals(ApprovalEvent::ControlSwitched { is_on: true }) => "Two-person control switched on",
        Approvals(ApprovalEvent::ControlSwitched { .. }) => "Two-person control switched off",
        Imports(ImportEvent::UsersImported { .. }) => "Users changed by an import",
        Cluster(ClusterEvent::ClusterUpgraded { .. }) => "Cluster upgraded",
        Denials(DenialEvent::BlockLifted { .. }) => "Block lifted",
        People(PersonEvent::AccountSwitched { is_enabled: true, .. }) => "Account enabled",
        People(PersonEvent::AccountSwitched { .. }) => "Account disabled",
        Reveals(RevealEvent::RevealRepeated { .. }) => "Request for a key repeated",
        Reveals(RevealEvent::ApprovalAsked { .. })
        | Reveals(RevealEvent::ApprovalAskReconciled { .. })
        | Approvals(ApprovalEvent::RequestMade { .. }) => "Approval requested",
        Reveals(RevealEvent::ApprovalAskedAgain { .. }) => "Approval requested again",
        Reveals(RevealEvent::ApprovalDecided { granted: true, .. })
        | Approvals(ApprovalEvent::RequestDecided { granted: true, .. }) => "Approval given",
        Reveals(RevealEvent::ApprovalDecided { .. }) | Approvals(ApprovalEvent::RequestDecided { .. }) => {
            "Approval denied"
        }
        Reveals(RevealEvent::ApprovalDecisionReconciled { decision, .. }) => {
            match (&decision.denied, decision.granted) {
                (Some(_), _) => "Decision not accepted",
                (None, true) => "Approval given",
                (None, false) => "Approval denied",
            }
        }
        Reveals(RevealEvent::ApprovalRefused { .. }) => "Decision not accepted",
        Reveals(RevealEvent::ApprovalUsed { .. }) => "Approval used",
        Reveals(RevealEvent::ApprovalUsedAgain { .. }) => "Approval used a second time",
        Denials(DenialEvent::DenialsUnrecorded { .. }) => "Further requests denied",
        Keys(KeyEvent::EscrowConflict { .. }) => "Another key offered under a stored ID",
        Keys(KeyEvent::KeyConfirmed { .. }) => "New key confirmed",
        Keys(KeyEvent::KeySalvaged { .. }) => "Lost key brought back",
        Computers(ComputerEvent::MachinesJoined { .. }) => "Two names of a computer joined",
        Policy(PolicyEvent::PolicySet { .. }) => "Rules for showing keys changed",
        Compliance(ComplianceEvent::CompliancePolicySet { .. }) => "Rules for compliance changed",
        Compliance(ComplianceEvent::ExemptionRequested { .. }) => "Exemption requested",
        Compliance(ComplianceEvent::ExemptionDecided { decision: ExemptionRuling::Grant { .. }, .. }) => {
            "Exemption approved"
        }
        Compliance(ComplianceEvent::ExemptionDecided { decision: ExemptionRuling::Reject, .. }) => {
            "Exemption denied"
        }
        Compliance(ComplianceEvent::ExemptionDecided { decision: ExemptionRuling::Revoke, .. }) => {
            "Exemption ended"
        }
        Enrolment(EnrolmentEvent::EnrolmentKeyCreated { .. }) => "Enrolment key made",
        Enrolment(EnrolmentEvent::EnrolmentKeyRevoked { .. }) => "Enrolment key revoked",
        Enrolment(EnrolmentEvent::ComputerEnrolled { .. })
        | Enrolment(EnrolmentEvent::DeviceEnrolled { .. })
            if is_denied =>
        {
            "Enrolment requested"
        }
        Revocation(RevocationEvent::RevocationListStored { .. }) => "Revocation list stored",
        People(PersonEvent::SignedIn { .. }) => "Signed in",
        Notify(NotifyEvent::ReceiverForgotten { .. }) => "Receiver of notifications forgotten",
        Enrolment(EnrolmentEvent::ComputerEnrolled { .. })
        | Enrolment(EnrolmentEvent::DeviceEnrolled { .. }) => "Computer enrolled",
        Enrolment(EnrolmentEvent::DeviceRevoked { .. }) => "Computer revoked",
        Ties(TieEvent::UserAdded { .. }) => "User assigned",
        Ties(TieEvent::UserRemoved { .. }) => "User removed",
        Computers(ComputerEvent::DeviceSettled { accepted: true, .. }) => "Device accepted",
        Computers(ComputerEvent::DeviceSettled { .. }) => "Device rejected",
        Computers(ComputerEvent::MachineReleased { .. }) => "Name of a computer released",
        People(PersonEvent::PersonBound { .. }) if is_denied => "Sign-in with the name of another account",
        People(PersonEvent::PersonBound { .. }) => "Account bound to its names",
        People(PersonEvent::PeopleImported { .. }) => "Names of people imported",
        People(PersonEvent::PersonReleased { .. }) => "Name of a person released",
        Trail(TrailEvent::AuditExpired { .. }) => "Old audit records deleted",
        People(PersonEvent::PersonForgotten { .. }) => "Person erased",
        Imports(ImportEvent::ImportBegun { .. }) => "Import begun",
        Imports(ImportEvent::ImportUndone { .. }) => "Import undone",
        Ties(TieEvent::TiesResumed { .. }) => "Access of users resumed after a restore",
        Ties(TieEvent::UsersRestored { .. }) => "Users from before an import restored",
        Keys(KeyEvent::KeyStateChanged { state: KeyState::Disputed, .. }) => "Key put in doubt",
        Keys(KeyEvent::KeyStateChanged { state: KeyState::Withdrawn, .. }) => "Key withdrawn",
        Keys(KeyEvent::KeyStateChanged { .. }) => "Key put into use",
        Keys(KeyEvent::KeyMoved { .. }) => "Key moved",
        Computers(ComputerEvent::MachineRenamed { .. }) => "Computer renamed",
        Computers(ComputerEvent::MachineRetired { .. }) => "Computer retired",
        Computers(ComputerEvent::MachineLost { .. }) => "Computer marked as lost",
        Computers(ComputerEvent::MachineReactivated { .. }) => "Computer in use again",
        Keys(KeyEvent::RotationRequested { .. }) => "New keys requested",
        Computers(ComputerEvent::PurgeRequested { .. }) => "Purge requested",
        Computers(ComputerEvent::MachinePurged { .. }) => "Computer purged",
        Cluster(ClusterEvent::ClusterInitialized) => "Cluster created",
        Backups(BackupEvent::ClusterRecovered { .. }) => "Cluster begun again from one node",
        Backups(BackupEvent::ClusterRestored { .. }) => "Cluster restored from a backup",
        Cluster(ClusterEvent::NodeAdmitted { .. }) => "Node added",
        Cluster(ClusterEvent::JournalMissing { .. }) => "Reveals of a removed node may be missing",
        Cluster(ClusterEvent::NodeRemoved { .. }) => "Node removed",
        Cluster(ClusterEvent::FeatureLevelRaised { .. }) => "Feature level raised",
        Cluster(ClusterEvent::KeyringRotated { .. }) => "Data key replaced",
        Cluster(ClusterEvent::DataKeysDropped { .. }) => "Old data keys dropped",
        Cluster(ClusterEvent::RecipientRequested { .. }) => "Offline recipient requested",
        Cluster(ClusterEvent::RecipientAdded { .. }) => "Offline recipient added",
        Cluster(ClusterEvent::RecipientRemoved { key_version: None, .. }) => {
            "Request for an offline recipient withdrawn"
        }
        Cluster(ClusterEvent::RecipientRemoved { .. }) => "Offline recipient removed",
        Cluster(ClusterEvent::AuthorityAdopted) => "Cluster given a CA of its own",
        People(PersonEvent::Invited { .. }) => "Invitation made",
        People(PersonEvent::InvitationApproved { .. }) => "Invitation approved",
        People(PersonEvent::InvitationWithdrawn { .. }) => "Invitation withdrawn",
        People(PersonEvent::InvitationUsed { node: Some(_), .. }) => "Certificate issued to a node",
        People(PersonEvent::InvitationUsed { .. }) => "Access granted",
        People(PersonEvent::AccessRevoked { .. }) => "Access revoked",
        Backups(BackupEvent::BackupExported) => "Backup downloaded",
        Backups(BackupEvent::BackupDrilled { fault: None, .. }) => "Restore drill passed",
        Backups(BackupEvent::BackupDrilled { .. }) => "Restore drill failed",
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
