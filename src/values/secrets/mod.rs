//! Recovery secrets and their formats.
//!
//! [`canonical`] is the only way in. It validates the text of a secret and writes it in the one form that its
//! kind has, so that equal secrets have equal fingerprints however they were typed. Its errors say where a
//! secret is wrong and never show any of it.

pub mod bitlocker;
pub mod filevault;
mod found;
pub mod generic;
mod groups;
pub mod luks;

use std::str::FromStr;

use serde::{Deserialize, Serialize};

pub use self::found::{
    FoundSecret, KeyInText, check_is_no_type_name, check_is_none, found, is_type_name, keys_of_any_kind,
    kind_of, likely_kind,
};
use super::ids::Invalid;
use super::secret::Secret;
use crate::named;

/// Longest secret in its canonical form, in bytes: the base64 text of a BitLocker key package of
/// [`bitlocker::PACKAGE_MAX_BYTES`].
pub const SECRET_MAX_BYTES: usize = bitlocker::PACKAGE_MAX_BYTES.div_ceil(3) * 4;

/// The field name in errors about a secret.
const FIELD: &str = "secret";

/// The kind of a recovery secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SecretKind {
    /// 48 digits in 8 groups of 6.
    BitlockerPassword,
    /// A BitLocker key package, base64.
    BitlockerPackage,
    /// A TPM owner authorisation value, base64.
    TpmOwner,
    /// A systemd recovery key: 64 modhex characters in 8 groups of 8.
    LuksRecovery,
    /// A personal recovery key: 6 groups of 4 of A-Z0-9.
    FilevaultRecovery,
    /// Any text.
    Generic,
}

named!(SecretKind:
    BitlockerPassword = "bitlocker-password",
    BitlockerPackage = "bitlocker-package",
    TpmOwner = "tpm-owner",
    LuksRecovery = "luks-recovery",
    FilevaultRecovery = "filevault-recovery",
    Generic = "generic",
);

impl SecretKind {
    /// Whether such a secret opens a volume by itself.
    pub fn opens_volume(self) -> bool {
        match self {
            Self::BitlockerPassword | Self::LuksRecovery | Self::FilevaultRecovery | Self::Generic => true,
            Self::BitlockerPackage | Self::TpmOwner => false,
        }
    }
}

impl FromStr for SecretKind {
    type Err = Invalid;
    fn from_str(text: &str) -> Result<Self, Invalid> {
        Self::ALL.into_iter().find(|kind| kind.as_str().eq_ignore_ascii_case(text)).ok_or_else(|| {
            let names = Self::ALL.map(Self::as_str).join(", ");
            Invalid::new("kind", format!("one of {names}"))
        })
    }
}

/// Validates `input` as a secret of `kind` and returns its canonical text. Line ends after the last character
/// are dropped, since files and standard input usually have one.
///
/// # Errors
/// [`Invalid`] for the field `secret`. It names the group and the character at fault (both from 1), never
/// their content.
pub fn canonical(kind: SecretKind, input: &Secret) -> Result<Secret, Invalid> {
    let text = input.expose_text().ok_or_else(|| {
        Invalid::new(
            FIELD,
            "The value is not UTF-8 text. Save or export it with the encoding UTF-8, and try again.",
        )
    })?;
    let text = text.trim_end_matches(['\r', '\n']);
    if text.is_empty() {
        return Err(Invalid::new(FIELD, "The secret is empty. Provide the recovery key."));
    }
    match kind {
        SecretKind::BitlockerPassword => bitlocker::canonical_password(text),
        SecretKind::BitlockerPackage => generic::canonical_base64(text, bitlocker::PACKAGE_MAX_BYTES),
        SecretKind::TpmOwner => generic::canonical_base64(text, generic::TPM_OWNER_MAX_BYTES),
        SecretKind::LuksRecovery => luks::canonical(text),
        SecretKind::FilevaultRecovery => filevault::canonical(text),
        SecretKind::Generic => generic::canonical(text),
    }
}

/// Checks the size of a binary BitLocker key package, which is stored with the password that it belongs to.
///
/// # Errors
/// [`Invalid`] for the field `package` if it is empty or longer than [`bitlocker::PACKAGE_MAX_BYTES`].
pub fn package(bytes: &[u8]) -> Result<(), Invalid> {
    if (1..=bitlocker::PACKAGE_MAX_BYTES).contains(&bytes.len()) {
        return Ok(());
    }
    let expected = format!("1 to {} bytes, not {}", bitlocker::PACKAGE_MAX_BYTES, bytes.len());
    Err(Invalid::new("package", expected))
}

#[cfg(test)]
mod tests;
