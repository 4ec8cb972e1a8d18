//! Reads the secret of a check-in. Its form decides its kind, and one of no known form is generic.

use strongroom_domain::values::ids::{Invalid, VolumeId};
use strongroom_domain::values::secret::Secret;
use strongroom_domain::values::secrets::{SecretKind, canonical, likely_kind};
use strongroom_domain::values::typed::letters;
use zeroize::Zeroizing;

/// What clients and scripts send when they have no key, folded by [`letters`].
const PLACEHOLDERS: [&str; 11] = [
    "empty",
    "error",
    "false",
    "na",
    "nil",
    "none",
    "norecoverypasswordsondisk",
    "notavailable",
    "null",
    "undefined",
    "unknown",
];
/// How the complaints of `manage-bde` and `fdesetup` begin.
const COMPLAINT_PREFIX: &str = "error:";
/// Longest `secret_type` that names a volume, in bytes. Every recovery key is longer.
const SECRET_TYPE_MAX_BYTES: usize = 24;

/// The kind and the canonical form of `text`. A damaged BitLocker password is refused, because it opens nothing.
pub(super) fn read_secret(text: &Secret) -> Result<(SecretKind, Secret), Invalid> {
    let invalid = |expected: &str| Invalid::new("recovery_password", expected);
    // The form is decoded with this character in the place of other bytes, so the secret would be stored wrong.
    let plain = text.expose_text().filter(|plain| !plain.contains(char::REPLACEMENT_CHARACTER));
    if is_placeholder(plain.ok_or_else(|| invalid("text in UTF-8"))?.trim()) {
        return Err(invalid("a key or a passphrase, not an empty value, a placeholder or an error message"));
    }
    let kind = likely_kind(text).unwrap_or(SecretKind::Generic);
    Ok((kind, canonical(kind, text).map_err(|error| invalid(&error.expected))?))
}

/// The volume of a generic secret of this type; `None` for the secret that opens the disk. Each type has its own, or a
/// PIN would retire a passphrase.
pub(super) fn volume_of_type(secret_type: &str) -> Option<VolumeId> {
    let named = |name: &str| format!("crypt:{name}").parse().ok();
    let name = secret_type.trim().to_ascii_lowercase();
    match name.as_str() {
        "" | "recovery_key" => None,
        name => named(name).filter(|_| name.len() <= SECRET_TYPE_MAX_BYTES).or_else(|| named("other")),
    }
}

/// Such a text must not count as an escrow: the machine would look protected.
fn is_placeholder(text: &str) -> bool {
    let folded = Zeroizing::new(letters(text));
    // Nothing, a dash, or a row of asterisks.
    let is_blank = folded.is_empty() && text.chars().all(|sign| text.starts_with(sign));
    let start = text.get(..COMPLAINT_PREFIX.len());
    is_blank
        || PLACEHOLDERS.contains(&folded.as_str())
        || start.is_some_and(|start| start.eq_ignore_ascii_case(COMPLAINT_PREFIX))
}
