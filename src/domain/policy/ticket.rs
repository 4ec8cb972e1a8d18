//! The number of a help desk's ticket. A stored reveal has no field for it, so it ends the reason:
//! `Forgotten PIN [ticket INC0012345]`.

use strongroom_values::ids::Invalid;
use strongroom_values::secrets::check_is_none;

/// Longest ticket number, in bytes.
pub const TICKET_MAX_BYTES: usize = 40;
const BEGIN: &str = " [ticket ";

/// `reason` with `ticket`, as it is recorded. An empty ticket adds nothing.
///
/// # Errors
/// [`Invalid`] for the field `ticket`, without its text.
pub fn join(reason: &str, ticket: &str) -> Result<String, Invalid> {
    let ticket = ticket.trim();
    // A ticket must not make a blank reason pass.
    if ticket.is_empty() || reason.trim().is_empty() {
        return Ok(reason.to_owned());
    }
    check_is_none("ticket", ticket)?;
    if !is_ticket(ticket) {
        return Err(Invalid::new(
            "ticket",
            format!(
                "1 to {TICKET_MAX_BYTES} characters without spaces: only the letters A to Z, digits and the \
             symbols - _ . / #, as in INC-20417"
            ),
        ));
    }
    Ok(format!("{}{BEGIN}{ticket}]", reason.trim()))
}

/// The reason itself, and its ticket; that is empty if there is none.
pub fn split(recorded: &str) -> (&str, &str) {
    let parts = recorded.strip_suffix(']').and_then(|rest| rest.rsplit_once(BEGIN));
    parts.filter(|(_, ticket)| is_ticket(ticket)).unwrap_or((recorded, ""))
}

fn is_ticket(text: &str) -> bool {
    (1..=TICKET_MAX_BYTES).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./#".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::document::Reasons;

    #[test]
    fn a_ticket_is_one_short_word_and_no_key() {
        assert_eq!(split(&join(" lost PIN ", " INC-7 ").unwrap()), ("lost PIN", "INC-7"));
        assert_eq!(join("lost PIN", " ").unwrap(), "lost PIN");
        for wrong in ["two words", "a]", &"1".repeat(TICKET_MAX_BYTES + 1), "K7QM-2RTB-9XHW-4CEN-6JPD-3VYS"] {
            assert_eq!(join("lost PIN", wrong).unwrap_err().field, "ticket");
        }
    }

    #[test]
    fn a_listed_reason_takes_a_ticket_and_a_ticket_is_no_reason() {
        let listed = Reasons { listed: vec!["lost PIN".to_owned()], free_text: false, min_chars: 5 };
        assert!(listed.admit("lost PIN [ticket 7]").is_ok());

        assert!(listed.admit("lost PIN [ticket any words]").is_err());
        assert!(Reasons { free_text: true, ..listed }.admit("x [ticket 12345]").is_err());
    }
}
