//! What `strongroom reveal` says if the caller may be the wrong person.

use strongroom_domain::latest::Reason;
use strongroom_domain::values::ids::Timestamp;
use strongroom_protocol::proto::latest::RevealWarning;

/// The warning for the advanced help desk, in lines that fit beside their label.
pub(super) fn caution_text(stranger: &str, caution: &RevealWarning) -> Option<String> {
    if let Some(at) = caution.removed_at_ms {
        return Some(format!(
            "an officer removed a user from this machine on {:.10};\nrepeat this with --user before you read the key out",
            Timestamp(at).to_string()
        ));
    }
    match Reason::from_code(&caution.reason) {
        _ if stranger.is_empty() => None,
        None | Some(Reason::NoUser) => Some(format!("{stranger} is not recorded as a user of this key")),
        Some(reason) => {
            let order = if reason.is_decided() { ";\ndo not give this person the key" } else { "" };
            Some(format!("{stranger} {}{order}", reason.to_string().replacen(", ", ",\n", 1)))
        }
    }
}
