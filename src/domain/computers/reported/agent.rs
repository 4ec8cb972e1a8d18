//! What the cluster and our own agents tell each other, beside the released requirements and reports.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Invalid, Timestamp};
use strongroom_values::limits::{check_length, check_text};
use strongroom_values::secrets::check_is_none;
use strongroom_values::{json, named};

use super::DeviceError;
use super::facts::ERROR_TEXT_MAX_BYTES;

/// What an agent says of its own work, beside the report on its machine.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AgentReport {
    /// Every error of the round. The released report has only one.
    pub errors: Vec<DeviceError>,
    /// What it would do if it were allowed to, such as `C: encrypt behind the TPM`.
    pub would_do: Vec<String>,
    /// When it last changed how a drive is protected or unlocked, by the clock of the device. A rotation does not count.
    pub changed_at: Option<Timestamp>,
    /// Whether BitLocker can bind to Secure Boot, which is PCR 7.
    pub secure_boot_binding: SecureBootBinding,
    /// BitLocker's test of a start before the encryption.
    pub hardware_test: HardwareTest,
}

impl AgentReport {
    /// Most errors, and most lines of `would_do`. Each has at most [`ERROR_TEXT_MAX_BYTES`].
    pub const LINES_MAX: usize = 16;
    /// The field of errors about it.
    const FIELD: &str = "agent_report";

    /// Reads the report of an agent. Fields of a newer release are ignored.
    ///
    /// # Errors
    /// [`Invalid`] if it is malformed or too large, or has a recovery key in a text.
    pub fn from_json(text: &str) -> Result<Self, Invalid> {
        let report: Self = json::read(Self::FIELD, Self::FIELD, text)?;
        report.check()?;
        report.texts().try_for_each(|text| check_is_none(Self::FIELD, text))?;
        Ok(report)
    }

    /// As JSON.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("names and numbers only, by construction")
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_length("agent_report.errors", &self.errors, Self::LINES_MAX)?;
        check_length("agent_report.would_do", &self.would_do, Self::LINES_MAX)?;
        self.texts().try_for_each(|text| check_text(Self::FIELD, text, ERROR_TEXT_MAX_BYTES))
    }

    fn texts(&self) -> impl Iterator<Item = &str> {
        self.errors.iter().map(|error| &error.text).chain(&self.would_do).map(String::as_str)
    }
}

/// Without this binding, more updates of the firmware end in a recovery.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SecureBootBinding {
    /// The system does not say.
    #[default]
    Unknown,
    /// The firmware or its settings do not allow it.
    NotPossible,
    /// Group policy forbids it.
    Disabled,
    /// It is possible, and not in use.
    Possible,
    /// It is in use.
    Bound,
}

named!(SecureBootBinding, "secure_boot_binding":
    Unknown = "unknown",
    NotPossible = "not-possible",
    Disabled = "disabled",
    Possible = "possible",
    Bound = "bound",
);

/// The state of BitLocker's hardware test.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HardwareTest {
    /// None waits, and none has failed.
    #[default]
    None,
    /// It runs at the next restart.
    Pending,
    /// The computer did not start with its protectors.
    Failed,
}

named!(HardwareTest, "hardware_test":
    None = "none",
    Pending = "pending",
    Failed = "failed",
);
