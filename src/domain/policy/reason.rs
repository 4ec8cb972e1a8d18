//! The form of the reason for a reveal.

use strongroom_values::ids::Invalid;

/// Longest reason, in bytes.
pub const REASON_MAX_BYTES: usize = 1_000;

/// Checks a reason and returns it without white space around it, as it is recorded.
///
/// # Errors
/// [`Invalid`] for the field `reason` if it is blank, too long or has control characters.
pub fn check_reason(reason: &str) -> Result<&str, Invalid> {
    let trimmed = reason.trim();
    let well_formed =
        !trimmed.is_empty() && reason.len() <= REASON_MAX_BYTES && !trimmed.chars().any(char::is_control);
    if well_formed {
        return Ok(trimmed);
    }
    let expected = format!(
        "The reason is missing, too long or has a line break. Say why the key is needed, in one line of at \
         most {REASON_MAX_BYTES} bytes."
    );
    Err(Invalid::new("reason", expected))
}
