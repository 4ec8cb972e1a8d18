//! Points in time.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::Invalid;

/// Milliseconds since the Unix epoch, stamped by the proposer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// The time for people, such as `2030-01-31 12:00 UTC`.
    pub fn minute(self) -> String {
        format!("{:.16} UTC", self.to_string().replace('T', " "))
    }
}

impl fmt::Display for Timestamp {
    /// RFC 3339 in UTC with milliseconds.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = i64::try_from(self.0 / 1_000).ok();
        let Some(at) = seconds.and_then(|seconds| time::UtcDateTime::from_unix_timestamp(seconds).ok())
        else {
            // Years after 9999 have no RFC 3339 form, and printing must not fail.
            return write!(f, "@{}ms", self.0);
        };
        let ((year, month, day), (hour, minute, second)) = (at.to_calendar_date(), at.as_hms());
        let (month, millisecond) = (u8::from(month), self.0 % 1_000);
        write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{millisecond:03}Z")
    }
}

impl FromStr for Timestamp {
    type Err = Invalid;
    /// Reads RFC 3339, cut to milliseconds, and everything that `Display` writes.
    fn from_str(text: &str) -> Result<Self, Invalid> {
        use time::format_description::well_known::Rfc3339;
        let milliseconds = text.strip_prefix('@').and_then(|rest| rest.strip_suffix("ms"));
        // Windows PowerShell writes times in JSON like this.
        let milliseconds = milliseconds.or_else(|| text.strip_prefix("/Date(")?.strip_suffix(")/"));
        let milliseconds = match milliseconds {
            Some(digits) => digits.parse().ok(),
            None => time::OffsetDateTime::parse(text, &Rfc3339)
                .ok()
                .and_then(|at| u64::try_from(at.unix_timestamp_nanos().div_euclid(1_000_000)).ok()),
        };
        let expected = "a time from 1970 on as RFC 3339, such as 2030-01-31T12:00:00Z";
        milliseconds.map(Self).ok_or_else(|| Invalid::new("time", expected))
    }
}
