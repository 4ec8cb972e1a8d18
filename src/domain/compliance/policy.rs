//! The compliance policy: one document for all machines, replicated and versioned, set by an officer. Every
//! change is audited, and applies to every machine at once.
//!
//! The policy is stored as JSON text, so that a release can add settings. A setting that an older document
//! lacks has its default. Older releases refuse a setting that they do not know, so the settings of 0.2.0 are
//! written only if they are set.

use serde::{Deserialize, Deserializer, Serialize};
use strongroom_values::ids::{Identity, Invalid, Timestamp, is_plain};
use strongroom_values::requirements::{DriveSetting, MayChange};
use strongroom_values::words::{Cipher, Protector, VolumeKind};

use super::groups::{self, GroupSettings};
use crate::computers::reported::codes::Code;
use crate::policy::document;
use crate::state::StateError;
use crate::state::rows::{ONLY_ROW, row};

/// Longest policy as JSON, in bytes. The audit record of every change has a copy.
pub const POLICY_MAX_BYTES: usize = 16 * 1_024;
/// Largest number of days in a setting: ten years.
pub const DAYS_MAX: u32 = 3_650;
/// Longest name of the organisation, in characters. It must fit into the title of a dialog.
pub const ORGANISATION_MAX_CHARS: usize = 64;

/// The field of errors about the whole policy.
const FIELD: &str = "policy";

/// The requirements for every machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CompliancePolicy {
    /// The drives that must be encrypted. A machine that reports no drive of the operating system does not
    /// comply.
    pub required: DriveSetting<bool>,
    /// The weakest accepted cipher by [`Cipher::RANKED`], `null` for any, for drives that must be encrypted.
    pub minimum_cipher: DriveSetting<Option<Cipher>>,
    /// Accepted protectors, of which the operating system's drive must have one; empty for any.
    pub os_protectors: Vec<Protector>,
    /// Whether drives that must be encrypted need a recovery key in escrow.
    pub recovery_key: bool,
    /// Reasons that count if a device reports them. The defaults are those that only the device can see.
    pub device_reasons: Vec<Code>,
    /// Grace period of a new machine, in days.
    pub grace_days: u32,
    /// Days after which a report is out of date, and a machine without any contact is reported as silent.
    pub stale_days: u32,
    /// Days after which an owed rotation is reported as overdue.
    pub rotation_days: u32,
    /// Whether agents make their machines comply. Otherwise they only escrow keys and report.
    #[serde(deserialize_with = "default_for_null", skip_serializing_if = "std::ops::Not::not")]
    pub enforce: bool,
    /// The name that the agents' dialogs show; empty for the name of the cluster.
    #[serde(deserialize_with = "default_for_null", skip_serializing_if = "String::is_empty")]
    pub organisation: String,
    /// Settings for groups of machines. A machine gets those of the first group that has it.
    #[serde(deserialize_with = "default_for_null", skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<GroupSettings>,
    /// What agents may change, unless the group of their machine has its own value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub may_change: Option<MayChange>,
    /// Whether agents also turn BitLocker on for the built-in drives of virtual machines.
    #[serde(deserialize_with = "default_for_null", skip_serializing_if = "std::ops::Not::not")]
    pub encrypt_virtual_machines: bool,
}

impl Default for CompliancePolicy {
    fn default() -> Self {
        Self {
            required: DriveSetting::default(),
            minimum_cipher: DriveSetting::default(),
            os_protectors: Vec::new(),
            recovery_key: true,
            device_reasons: vec![
                Code::TpmNotVisible,
                Code::PolicyConflict,
                Code::NoSystemVolume,
                Code::AutoUnlockUnsafe,
            ],
            grace_days: 0,
            stale_days: 30,
            rotation_days: 7,
            enforce: false,
            organisation: String::new(),
            groups: Vec::new(),
            may_change: None,
            encrypt_virtual_machines: false,
        }
    }
}

/// The stored policy: one row, absent until an officer sets a policy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompliancePolicyRecord {
    /// The number of the change, from 1.
    pub version: u64,
    /// The policy as JSON.
    pub policy: String,
    /// When it was set.
    pub set_at: Timestamp,
    /// The officer.
    pub set_by: Identity,
}

impl CompliancePolicy {
    /// Reads a policy from JSON.
    ///
    /// # Errors
    /// [`Invalid`] with the path of the setting that is wrong.
    pub fn from_json(text: &str) -> Result<Self, Invalid> {
        let policy: Self = document::read(text, POLICY_MAX_BYTES)?;
        policy.check().map(|()| policy)
    }

    /// Reads a stored policy, which was checked when it was set.
    ///
    /// # Errors
    /// [`StateError`] if it cannot be read: a newer release has set it.
    pub fn stored(text: &str) -> Result<Self, StateError> {
        serde_json::from_str(text).map_err(|error| StateError(error.into()))
    }

    /// Writes JSON with every setting, except the optional ones that are not set.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("names and numbers only, by construction")
    }

    /// Checks ciphers, lists, days and texts.
    ///
    /// # Errors
    /// [`Invalid`] with the path of the setting that is wrong.
    pub fn check(&self) -> Result<(), Invalid> {
        for kind in VolumeKind::ALL {
            check_cipher(&format!("minimum_cipher.{kind}"), self.minimum_cipher.of(kind))?;
        }
        check_set("os_protectors", &self.os_protectors)?;
        check_set("device_reasons", &self.device_reasons)?;
        check_days("grace_days", self.grace_days, 0)?;
        check_days("stale_days", self.stale_days, 1)?;
        check_days("rotation_days", self.rotation_days, 1)?;
        let name = &self.organisation;
        if name.chars().count() > ORGANISATION_MAX_CHARS || !is_plain(name) || name.trim() != name {
            let expected = format!(
                "one line of at most {ORGANISATION_MAX_CHARS} visible characters, without spaces at an end"
            );
            return Err(Invalid::new(format!("{FIELD}.organisation"), expected));
        }
        groups::check(&self.groups)
    }
}

/// A form sends `null` for a setting that it leaves empty.
fn default_for_null<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

/// Whether these values of `os_protectors` make an agent ask for a PIN.
pub fn asks_for_pin(accepted: &[Protector]) -> bool {
    accepted.contains(&Protector::TpmPin) && !accepted.contains(&Protector::Tpm)
}

pub(super) fn check_cipher(name: &str, minimum: Option<Cipher>) -> Result<(), Invalid> {
    if minimum.is_none_or(|cipher| cipher.rank().is_some()) {
        return Ok(());
    }
    let ranked = Cipher::RANKED.map(Cipher::as_str).join(", ");
    Err(Invalid::new(format!("{FIELD}.{name}"), format!("one of {ranked}. To accept any cipher, write null")))
}

pub(super) fn check_days(name: &str, days: u32, least: u32) -> Result<(), Invalid> {
    if (least..=DAYS_MAX).contains(&days) {
        return Ok(());
    }
    Err(Invalid::new(format!("{FIELD}.{name}"), format!("{least} to {DAYS_MAX} days, not {days}")))
}

/// Checks that no entry is repeated, which also bounds the length of the list.
pub(super) fn check_set<T: PartialEq>(name: &str, list: &[T]) -> Result<(), Invalid> {
    match (1..list.len()).find(|index| list[..*index].contains(&list[*index])) {
        None => Ok(()),
        Some(index) => {
            Err(Invalid::new(format!("{FIELD}.{name}[{index}]"), "This entry is listed twice. Remove one."))
        }
    }
}

row!(CompliancePolicyRecord, CompliancePolicy, |_| ONLY_ROW.to_vec());
