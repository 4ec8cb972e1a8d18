//! Reads the secret of a check-in. Its form decides its kind, and one of no known form is generic.
//!
//! A damaged key or an error text is stored aside, because the device may have nothing better. It is no escrow.

use strongroom_values::ids::{Invalid, VolumeId};
use strongroom_values::secret::Secret;
use strongroom_values::secrets::{SecretKind, canonical, kind_of, likely_kind};
use strongroom_values::typed::letters;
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
/// Parts of other error messages, in lower case. A text with spaces that has one is not taken for a passphrase.
#[rustfmt::skip]
const COMPLAINTS: [&str; 14] = [
    "error", "failed", "denied", "exception", "unable to", "cannot", "could not", "not found", "not recognized",
    "no such", "not permitted", "not enabled", "is off", "no key",
];
/// Longest `secret_type` that names a volume, in bytes. Every recovery key is longer.
const SECRET_TYPE_MAX_BYTES: usize = 24;

/// The secret of a check-in.
pub(super) struct CheckinSecret {
    pub(super) kind: SecretKind,
    /// In its canonical form.
    pub(super) secret: Secret,
    /// Its volume, in place of the configured one.
    pub(super) volume: Option<VolumeId>,
    /// Why it opens no disk. The device gets this error once the text is stored, so that it tries again.
    pub(super) doubt: Option<Invalid>,
}

/// Reads `text`. A placeholder is refused: there is nothing to keep.
pub(super) fn read_secret(text: &Secret, secret_type: &str) -> Result<CheckinSecret, Invalid> {
    let invalid = |expected: &str| Invalid::new("recovery_password", expected);
    // The form is decoded with this character in the place of other bytes, so the secret would be stored wrong.
    let plain = text.expose_text().filter(|plain| !plain.contains(char::REPLACEMENT_CHARACTER));
    let plain = plain.ok_or_else(|| invalid("text in UTF-8"))?.trim();
    if is_placeholder(plain) {
        return Err(invalid(
            "The value is empty, a placeholder or an error message. Send the recovery key or passphrase.",
        ));
    }
    let (kind, of_type) = (kind_of(text), volume_of_type(secret_type));
    let doubt = match (kind, &of_type) {
        (None, None) if likely_kind(text).is_some() || is_damaged_key(plain) => {
            Some("a damaged recovery key")
        }
        (None, None) if is_complaint(plain) => Some("an error message"),
        _ => None,
    };
    let volume =
        if doubt.is_some() { VolumeId::DOUBTFUL.parse().ok() } else { of_type.filter(|_| kind.is_none()) };
    let kind = kind.unwrap_or(SecretKind::Generic);
    let secret = canonical(kind, text).map_err(|error| invalid(&error.expected))?;
    let doubt = doubt.map(|what| {
        invalid(&format!(
            "The value looks like {what}. It was stored separately and does not count as an escrowed key. \
             Check the script on the computer, and send the real key."
        ))
    });
    Ok(CheckinSecret { kind, secret, volume, doubt })
}

/// Whether `text`, which is no recovery key, is close to one of FileVault or systemd.
fn is_damaged_key(text: &str) -> bool {
    let groups = || text.split('-');
    let is_filevault = |group: &&str| {
        group.len() == 4 && group.bytes().all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit())
    };
    let is_systemd =
        |group: &&str| group.len() == 8 && group.bytes().all(|byte| b"cbdefghijklnrtuv".contains(&byte));
    ((5..=7).contains(&groups().count()) && groups().filter(is_filevault).count() >= 4)
        || groups().filter(is_systemd).count() >= 3
}

fn is_complaint(text: &str) -> bool {
    let lower = Zeroizing::new(text.to_ascii_lowercase());
    text.contains(' ') && COMPLAINTS.iter().any(|part| lower.contains(part))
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
