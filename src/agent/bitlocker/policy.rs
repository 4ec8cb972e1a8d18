//! The policies for a volume. The cluster's policy and MBAM's say what must be encrypted, and the stricter one wins. If the
//! cluster sets `may_change`, MBAM's policy has no say in that. Windows' own BitLocker policy says how to encrypt, and
//! always wins.

use std::time::Duration;

use strongroom_dialog::SecretRule;
use strongroom_domain::compliance::policy::asks_for_pin;
use strongroom_values::requirements::{MayChange, Requirements};
use strongroom_values::words::{Cipher, DriveRule, Protector, VolumeKind};

use super::{Mode, Order, Windows};
use crate::AgentError;
use crate::AgentErrorKind::Invalid;

const WINDOWS_POLICY: &str = r"SOFTWARE\Policies\Microsoft\FVE";
const MBAM_POLICY: &str = r"SOFTWARE\Policies\Microsoft\FVE\MDOPBitLockerManagement";
const MBAM_CLIENT: &str = r"SOFTWARE\Microsoft\MBAM";
/// The values that the agent reads, by key.
pub(super) const READ_VALUES: [(&str, &str); 3] = [
    (
        WINDOWS_POLICY,
        "UseAdvancedStartup UseTPM UseTPMPIN UseTPMKey UseTPMKeyPIN MinimumPIN UseEnhancedPin DisallowStandardUserPINReset \
         OSPassphraseLength FDVPassphrase FDVEnforcePassphrase FDVPassphraseLength RDVPassphraseLength RDVConfigureBDE \
         RDVAllowBDE EncryptionMethodWithXtsOs EncryptionMethodWithXtsFdv EncryptionMethodWithXtsRdv \
         EncryptionMethodNoDiffuser EncryptionMethod OSEncryptionType FDVEncryptionType RDVEncryptionType \
         OSEnablePreBootPinExceptionOnDECapableDevice OSEnablePrebootInputProtectorsOnSlates",
    ),
    (
        MBAM_POLICY,
        "ShouldEncryptOSDrive OSDriveProtector UseOSEnforcePolicy OSEnforcePolicyPeriod ShouldEncryptFixedDataDrive \
         AutoUnlockFixedDataDrive UseFddEnforcePolicy FddEnforcePolicyPeriod KeyRecoveryOptions ClientWakeupFrequency",
    ),
    (MBAM_CLIENT, "Installed"),
];
/// MBAM's `OSDriveProtector` for the TPM with a PIN.
const MBAM_PIN: u32 = 4;
/// Values of a startup method in Windows' policy. The third value, 2, allows the method.
const FORBIDDEN: u32 = 0;
const REQUIRED: u32 = 1;
/// BitLocker's numbers for the ciphers that the agent chooses.
const XTS_AES_128: u32 = 6;
const XTS_AES_256: u32 = 7;

/// The policies that apply to this computer.
#[derive(Clone, Copy)]
pub(super) struct Policies<'a> {
    pub windows: &'a dyn Windows,
    pub cluster: &'a Requirements,
    /// If this is set, the rules below are those of [`MayChange::Everything`], whatever the value. The [`Limit`] decides
    /// which of them the agent acts on.
    pub may_change: Option<MayChange>,
}

/// What the agent may change, if that is not everything.
#[derive(Clone, Copy)]
pub(super) struct Limit {
    pub may_change: MayChange,
    pub why: &'static str,
    /// How to lift it.
    pub remedy: &'static str,
}

/// The longest pause between two rounds by MBAM's policy, within the bounds of the agent's own setting.
pub fn mbam_interval(windows: &impl Windows) -> Option<Duration> {
    let minutes = windows.registry_number(MBAM_POLICY, "ClientWakeupFrequency")?;
    Some(Duration::from_secs(60 * u64::from(minutes.clamp(1, 1_440))))
}

impl Limit {
    /// The limit that the `cluster` has set. Without that setting, the agent's `mode` decides.
    pub fn of(windows: &dyn Windows, mode: Mode, cluster: Option<MayChange>) -> Option<Self> {
        let why = match (cluster, mode) {
            (Some(MayChange::Nothing), _) => {
                "the agent only escrows and reports, because the compliance policy allows no changes"
            }
            (Some(MayChange::Passwords), _) => {
                "the compliance policy lets the agent change only recovery passwords"
            }
            (None, Mode::EscrowOnly) => "the agent only escrows and reports, because its mode is escrow-only",
            (None, Mode::Auto) if has_mbam_client(windows) => {
                "the agent only escrows and reports while the MBAM client is installed"
            }
            (Some(MayChange::Everything), _) | (None, Mode::Auto | Mode::Manage) => return None,
        };
        let remedy = match cluster {
            Some(_) => "To allow more, ask an officer to change `may_change` in the compliance policy",
            None => "To let the agent change drives, set its setting Mode to `manage`",
        };
        Some(Self { may_change: cluster.unwrap_or(MayChange::Nothing), why, remedy })
    }

    pub fn forbids_all(self) -> bool {
        self.may_change == MayChange::Nothing
    }

    /// The refusal of `order`, if it goes beyond this limit.
    pub fn check(self, order: &Order) -> Result<(), AgentError> {
        let is_allowed = match order {
            Order::CancelEncryption(_) => true,
            Order::Rotate(_) | Order::RemoveOtherKeys(_) => !self.forbids_all(),
            Order::Encrypt(_) => false,
        };
        if is_allowed { Ok(()) } else { Err(Invalid.because(format!("{}. {}", self.why, self.remedy))) }
    }
}

pub(super) fn has_mbam_client(windows: &dyn Windows) -> bool {
    windows.registry_number(MBAM_CLIENT, "Installed") == Some(1)
}

impl Policies<'_> {
    /// Whether this kind of volume must be encrypted. The caller checks for an exemption.
    pub fn rule(self, kind: VolumeKind) -> DriveRule {
        let is_removable_forbidden = self.windows_value("RDVConfigureBDE") == Some(0)
            || (self.windows_value("RDVConfigureBDE") == Some(1)
                && self.windows_value("RDVAllowBDE") == Some(0));
        match self.mbam_rule(kind) {
            _ if kind == VolumeKind::Removable && is_removable_forbidden => DriveRule::Forbidden,
            DriveRule::NotConfigured if self.is_enforced_by_cluster(kind) => DriveRule::Required,
            rule => rule,
        }
    }

    /// MBAM's client decrypts a drive whose policy is disabled. The agent only does not encrypt it.
    pub fn mbam_rule(self, kind: VolumeKind) -> DriveRule {
        let value = match kind {
            VolumeKind::Os => self.mbam_value("ShouldEncryptOSDrive"),
            VolumeKind::Fixed => self.mbam_value("ShouldEncryptFixedDataDrive"),
            VolumeKind::Removable => None,
        };
        match value.filter(|_| self.may_change.is_none()) {
            Some(0) => DriveRule::Forbidden,
            Some(1) => DriveRule::Required,
            _ => DriveRule::NotConfigured,
        }
    }

    pub fn is_enforced_by_cluster(self, kind: VolumeKind) -> bool {
        (self.cluster.enforce || self.may_change.is_some()) && self.cluster.required.of(kind)
    }

    /// The days for which a user may postpone. `None` means no limit, as under MBAM without an enforcement policy. A
    /// removable drive may be private, so it is never encrypted without its user's consent.
    pub fn grace_days(self, kind: VolumeKind) -> Option<u32> {
        let (switch, period) = match kind {
            VolumeKind::Os => ("UseOSEnforcePolicy", "OSEnforcePolicyPeriod"),
            VolumeKind::Fixed => ("UseFddEnforcePolicy", "FddEnforcePolicyPeriod"),
            VolumeKind::Removable => return None,
        };
        let is_enforced = self.mbam_rule(kind) == DriveRule::Required && self.mbam_value(switch) == Some(1);
        let by_mbam = is_enforced.then(|| self.mbam_value(period).unwrap_or(0));
        by_mbam.into_iter().chain(self.is_enforced_by_cluster(kind).then_some(self.cluster.grace_days)).min()
    }

    /// Whether a system volume with these protectors lacks a PIN that the cluster or MBAM requires. A PIN does not count if
    /// the volume also has the TPM alone, because the computer then starts without the PIN.
    pub fn wants_pin(self, has: impl Fn(&[Protector]) -> bool) -> bool {
        let accepted = &self.cluster.os_protectors;
        let by_cluster = self.is_enforced_by_cluster(VolumeKind::Os) && asks_for_pin(accepted);
        let by_mbam = self.mbam_rule(VolumeKind::Os) == DriveRule::Required
            && self.mbam_value("OSDriveProtector") == Some(MBAM_PIN);
        let lacks_pin = has(&[Protector::Tpm]) || !has(&super::volume::WITH_PIN);
        lacks_pin && (by_mbam || (by_cluster && (has(&[Protector::Tpm]) || !has(accepted))))
    }

    /// Whether Windows allows the TPM alone.
    pub fn allows_tpm(self) -> bool {
        self.windows_value("UseAdvancedStartup") != Some(1) || self.allows_start("UseTPM")
    }

    /// Whether Windows allows the TPM alone on hardware that complies with InstantGo or HSTI, although it requires a PIN.
    pub fn has_pin_exception(self) -> bool {
        self.windows_value("OSEnablePreBootPinExceptionOnDECapableDevice") == Some(1)
    }

    /// Whether Windows allows a PIN on a tablet.
    pub fn allows_pin_on_slates(self) -> bool {
        self.windows_value("OSEnablePrebootInputProtectorsOnSlates") == Some(1)
    }

    /// Whether Windows allows a PIN. It does not unless its policy for additional authentication is enabled.
    pub fn allows_pin(self) -> bool {
        self.windows_value("UseAdvancedStartup") == Some(1) && self.allows_start("UseTPMPIN")
    }

    /// MBAM's policy always forbids the change in Windows' dialog, because MBAM has its own dialog. So the ban is ignored
    /// under that policy.
    pub fn allows_change_of_pin(self) -> bool {
        self.windows_value("DisallowStandardUserPINReset") != Some(1)
            || self.mbam_value("ShouldEncryptOSDrive") == Some(1)
    }

    /// Whether Windows encrypts a fixed drive only if it has a password.
    pub fn requires_password(self) -> bool {
        self.windows_value("FDVPassphrase") == Some(1)
            && self.windows_value("FDVEnforcePassphrase") == Some(1)
    }

    pub fn allows_auto_unlock(self) -> bool {
        self.mbam_value("AutoUnlockFixedDataDrive") != Some(0) && !self.requires_password()
    }

    pub fn sends_packages(self) -> bool {
        self.mbam_value("KeyRecoveryOptions") != Some(0)
    }

    pub fn pin_rule(self) -> SecretRule {
        SecretRule {
            shortest: self.windows_value("MinimumPIN").unwrap_or(6).clamp(4, 20),
            longest: 20,
            digits_only: self.windows_value("UseEnhancedPin") != Some(1),
        }
    }

    pub fn password_rule(self, kind: VolumeKind) -> SecretRule {
        let name = match kind {
            VolumeKind::Os => "OSPassphraseLength",
            VolumeKind::Fixed => "FDVPassphraseLength",
            VolumeKind::Removable => "RDVPassphraseLength",
        };
        SecretRule {
            shortest: self.windows_value(name).unwrap_or(8).clamp(8, 99),
            longest: 127,
            digits_only: false,
        }
    }

    /// The cipher that Windows' policy names.
    pub fn windows_cipher(self, kind: VolumeKind) -> Option<Cipher> {
        let name = match kind {
            VolumeKind::Os => "EncryptionMethodWithXtsOs",
            VolumeKind::Fixed => "EncryptionMethodWithXtsFdv",
            VolumeKind::Removable => "EncryptionMethodWithXtsRdv",
        };
        let names = [name, "EncryptionMethodNoDiffuser", "EncryptionMethod"];
        names
            .into_iter()
            .find_map(|name| self.windows_value(name).filter(|number| *number != 0)?.to_string().parse().ok())
    }

    /// The method for `Encrypt`. If Windows' policy names a cipher, this is 0, which selects that cipher. Windows may
    /// refuse any other value.
    pub fn method(self, kind: VolumeKind) -> u32 {
        match self.cluster.minimum_cipher.of(kind) {
            _ if self.windows_cipher(kind).is_some() => 0,
            Some(Cipher::XtsAes128) => XTS_AES_128,
            _ => XTS_AES_256,
        }
    }

    /// Whether only the used space is to be encrypted, if Windows' policy says.
    pub fn used_space_only(self, kind: VolumeKind) -> Option<bool> {
        let name = match kind {
            VolumeKind::Os => "OSEncryptionType",
            VolumeKind::Fixed => "FDVEncryptionType",
            VolumeKind::Removable => "RDVEncryptionType",
        };
        self.windows_value(name).filter(|number| (1..=2).contains(number)).map(|number| number == 2)
    }

    /// A way to start is allowed unless it is forbidden, or another one is required.
    fn allows_start(self, way: &str) -> bool {
        let mut others =
            ["UseTPM", "UseTPMPIN", "UseTPMKey", "UseTPMKeyPIN"].into_iter().filter(|other| *other != way);
        self.windows_value(way) != Some(FORBIDDEN)
            && others.all(|other| self.windows_value(other) != Some(REQUIRED))
    }

    fn windows_value(self, name: &str) -> Option<u32> {
        self.read(WINDOWS_POLICY, name)
    }

    fn mbam_value(self, name: &str) -> Option<u32> {
        self.read(MBAM_POLICY, name)
    }

    fn read(self, key: &str, name: &str) -> Option<u32> {
        let is_listed =
            |(own, names): &(&str, &str)| *own == key && names.split_whitespace().any(|own| own == name);
        debug_assert!(READ_VALUES.iter().any(is_listed), "the self-test does not print {name}");
        self.windows.registry_number(key, name)
    }
}
