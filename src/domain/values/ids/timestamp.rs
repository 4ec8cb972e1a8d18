//! Points in time.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::Invalid;

/// Milliseconds since the Unix epoch, stamped by the proposer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Timestamp(pub u64);

impl fmt::Display for Timestamp {
    /// RFC 3339 in UTC with milliseconds.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use time::macros::format_description;
        const FORMAT: &[time::format_description::BorrowedFormatItem<'_>] =
            format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");
        let text = time::OffsetDateTime::from_unix_timestamp_nanos(i128::from(self.0) * 1_000_000)
            .ok()
            .and_then(|at| at.format(FORMAT).ok());
        match text {
            Some(text) => f.write_str(&text),
            // Years after 9999 have no RFC 3339 form, and printing must not fail.
            None => write!(f, "@{}ms", self.0),
        }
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
