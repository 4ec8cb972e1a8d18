//! The limits that a caller must keep to, because a node refuses what exceeds them.

use crate::ids::{Invalid, is_plain};

/// Longest domain, model, label or other free text of a report, in bytes. SMBIOS names have at most 64
/// characters in practice.
pub const TEXT_MAX_BYTES: usize = 128;
/// Most users in a report.
pub const USERS_MAX: usize = 16;
/// Longest path of an organisational unit, in bytes.
pub const UNIT_MAX_BYTES: usize = 256;
/// Most people in one command.
pub const PEOPLE_PER_ENTRY_MAX: usize = 128;
/// The maximum number of salvaged keys in one command.
pub const SALVAGED_PER_ENTRY_MAX: usize = 64;

/// Checks a text that is shown to people.
///
/// # Errors
/// [`Invalid`] for `field` if it is longer than `max` bytes, or has control or invisible characters.
pub fn check_text(field: &str, text: &str, max: usize) -> Result<(), Invalid> {
    if text.len() <= max && is_plain(text) {
        return Ok(());
    }
    let expected = format!(
        "The text is too long, or has a line break, a tab or an invisible character. Type it again on one \
         line, in at most {max} bytes."
    );
    Err(Invalid::new(field, expected))
}

/// Checks that the `list` in `field` has at most `max` entries.
pub fn check_length<T>(field: &str, list: &[T], max: usize) -> Result<(), Invalid> {
    if list.len() <= max {
        return Ok(());
    }
    Err(Invalid::new(
        field,
        format!(
            "The list has {} entries, which is too many. Shorten it to at most {max} entries.",
            list.len()
        ),
    ))
}
