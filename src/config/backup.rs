//! The section `[backup]`: where a node keeps backups, and how often it makes and tests them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Serialize, Serializer};
use strongroom_values::ids::Invalid;

use super::read::FieldReader;

/// The units of a period, with their lengths in seconds.
const UNITS: [(&str, u64); 5] =
    [("weeks", 604_800), ("days", 86_400), ("hours", 3_600), ("minutes", 60), ("seconds", 1)];
const PERIOD_MAX_SECONDS: u64 = 366 * 86_400;

/// The backups of a node. `docs/reference/settings.md` has the ranges and defaults.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BackupSettings {
    /// The folder of the files.
    pub folder: PathBuf,
    /// The time between two backups. Without it, only a freeze makes one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub every: Option<Period>,
    /// Most backups of this node in the folder.
    pub keep: u64,
    /// Most bytes that they take together, including one that is being written.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<u64>,
    /// The time between two drills. Without it, only an operator starts one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drill_every: Option<Period>,
}

/// A number with a unit, such as `6h`, `90 min` or `1 day`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Period(pub Duration);

impl BackupSettings {
    /// The settings of a node without the section: it keeps the backup of the last freeze.
    pub(super) fn unscheduled(data_dir: &Path) -> Self {
        Self { folder: data_dir.join("backups"), every: None, keep: 1, max_bytes: None, drill_every: None }
    }

    pub(super) fn read(reader: &mut FieldReader<'_>, data_dir: &Path) -> Self {
        let mut period =
            |field| reader.text(field).and_then(|text| reader.checked(field, text, Period::parse));
        Self {
            every: period("backup.every"),
            drill_every: period("backup.drill_every"),
            folder: reader.path("backup.folder").unwrap_or(Self::unscheduled(data_dir).folder),
            keep: reader.number("backup.keep", 1..=10_000, 7),
            max_bytes: reader.optional_number("backup.max_bytes", 1 << 20..=1 << 50),
        }
    }
}

impl Period {
    fn parse(text: &str) -> Result<Self, Invalid> {
        let text = text.trim().to_lowercase();
        let (number, unit) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
        let unit = UNITS.iter().find(|(name, _)| !unit.is_empty() && name.starts_with(unit.trim_start()));
        let seconds =
            unit.zip(number.parse().ok()).and_then(|((_, length), number)| length.checked_mul(number));
        let expected = "a time from one second to one year, written as a whole number with s, m, h, d or w, \
            such as \"6h\"";
        let seconds = seconds.filter(|seconds| (1..=PERIOD_MAX_SECONDS).contains(seconds));
        seconds
            .map(|seconds| Self(Duration::from_secs(seconds)))
            .ok_or_else(|| Invalid::new("period", expected))
    }
}

impl Serialize for Period {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let seconds = self.0.as_secs();
        let (name, length) =
            UNITS.into_iter().find(|(_, length)| seconds.is_multiple_of(*length)).unwrap_or(("s", 1));
        to.collect_str(&format_args!("{}{name:.1}", seconds / length))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_is_read_as_people_write_it_and_never_guessed() {
        for (text, shown) in
            [("6h", "6h"), (" 90 min ", "90m"), ("1 Day", "1d"), ("7d", "1w"), ("61 seconds", "61s")]
        {
            assert_eq!(serde_json::to_value(Period::parse(text).unwrap()).unwrap(), shown);
        }
        for text in ["", "6", "h", "0s", "1.5h", "1 month", "5ms", "1h30m", "367d", "9999999999999999999w"] {
            assert!(Period::parse(text).is_err(), "{text}");
        }
    }
}
