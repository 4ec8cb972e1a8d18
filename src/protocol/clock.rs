//! The clock of this machine.

use std::time::{SystemTime, UNIX_EPOCH};

use strongroom_values::ids::Timestamp;

/// The current time of this machine, for timestamps in commands.
pub fn now() -> Timestamp {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX))
}

/// Unix seconds. A clock before 1970 counts as 1970: every certificate is then not yet valid, and the error
/// says so.
pub fn unix_now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

/// Unix seconds as RFC 3339.
pub fn calendar(seconds: u64) -> String {
    use time::format_description::well_known::Rfc3339;
    let at = i64::try_from(seconds).ok().and_then(|at| time::OffsetDateTime::from_unix_timestamp(at).ok());
    at.and_then(|at| at.format(&Rfc3339).ok()).unwrap_or_else(|| format!("@{seconds}"))
}
