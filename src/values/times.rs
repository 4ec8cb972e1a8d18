//! Times as other systems write them: RFC 3339, the formats of a directory, and those of spreadsheets and
//! scripts in some language. A time without an offset from UTC counts as UTC. That is enough to tell which of
//! two keys is newer.

use std::ops::Range;

use time::{Date, Month, PrimitiveDateTime, Time, UtcOffset};

use super::ids::Timestamp;
use super::typed::lower;

/// From the Windows epoch, in 1601, to the Unix epoch, in milliseconds.
const WINDOWS_EPOCH_MS: u64 = 11_644_473_600_000;
/// Windows counts time in steps of 100 nanoseconds.
const WINDOWS_STEPS_PER_MS: u64 = 10_000;

/// The Unix epoch as a day number of Excel.
const EXCEL_EPOCH_DAYS: f64 = 25_569.0;
/// The day numbers of the years 2000 to 2099. Any other number is more likely no time at all.
const EXCEL_DAYS: Range<f64> = 36_526.0..73_051.0;
const SECONDS_PER_DAY: f64 = 86_400.0;
/// Longest time, in bytes: with the names of the day, the month and the time zone.
const TEXT_MAX_BYTES: usize = 100;

/// The months in English, German, French, Spanish, Italian, Portuguese and Dutch.
const MONTHS: [&str; 12] = [
    "january januar jänner janvier enero gennaio janeiro januari",
    "february februar février febrero febbraio fevereiro februari",
    "march märz mrz mars marzo março maart mrt",
    "april avril abril aprile",
    "may mai mayo maggio maio mei",
    "june juni juin junio giugno junho",
    "july juli juillet julio luglio julho",
    "august août agosto augustus",
    "september septembre septiembre settembre setembro",
    "october oktober octobre octubre ottobre outubro",
    "november novembre noviembre novembro",
    "december dezember décembre diciembre dicembre dezembro",
];
/// Fewest letters of an abbreviated month.
const MONTH_LETTERS_MIN: usize = 3;

/// A time that was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WrittenTime {
    /// The time.
    pub at: Timestamp,
    /// Day and month may be meant the other way round.
    pub is_guessed: bool,
}

/// Whether the day or the month comes first in dates such as `03/12/2026`. Dates such as `28/10/2026` tell,
/// unless they contradict each other.
#[derive(Debug, Clone, Copy, Default)]
pub struct DateOrder {
    saw_day_first: bool,
    saw_month_first: bool,
    was_needed: bool,
}

impl DateOrder {
    /// Reads a time, and learns from it; `None` if `text` is none.
    pub fn read(&mut self, text: &str) -> Option<WrittenTime> {
        let text = Some(text.trim()).filter(|text| text.len() <= TEXT_MAX_BYTES)?;
        let exact = text.parse().ok().or_else(|| counted_time(text)).or_else(|| directory_time(text));
        exact.map(|at| WrittenTime { at, is_guessed: false }).or_else(|| self.local_time(&lower(text)))
    }

    /// Whether a date was read that does not tell its own order.
    pub fn was_needed(self) -> bool {
        self.was_needed
    }

    /// What comes first in such a date, `day` or `month`, if one was read and other dates have told.
    pub fn inferred(self) -> Option<&'static str> {
        let first = if self.saw_day_first { "day" } else { "month" };
        (self.was_needed && self.saw_day_first != self.saw_month_first).then_some(first)
    }

    /// `2026-01-31 10:15`, `1/31/2026 10:15:30 am`, `31.01.2026`, `sat jan 31 10:15:30 utc 2026`.
    fn local_time(&mut self, text: &str) -> Option<WrittenTime> {
        let (before, clock, after) = around(text, text.find(':'), |letter| matches!(letter, ':' | '.' | ','));
        let sign = after.find(['+', '-']);
        let (zone, offset, rest) = around(after, sign.map(|at| at + 1), |letter| letter == ':');
        let minutes_ahead = match offset.replace(':', "") {
            digits if digits.is_empty() => 0,
            digits if digits.len() <= 2 => 60 * digits.parse::<i32>().ok()?,
            digits => digits.parse::<i32>().ok().map(|both| 60 * (both / 100) + both % 100)?,
        };
        let minutes_ahead = if zone.ends_with('-') { -minutes_ahead } else { minutes_ahead };

        let words = || text.split(|letter: char| !letter.is_alphabetic() && letter != '.');
        let has_word = |wanted: &str| words().any(|word| word.replace('.', "") == wanted);
        let (is_morning, is_evening) = (has_word("am"), has_word("pm"));
        // The last one: the name of a day may begin as a month does.
        let month = words().filter_map(|word| month(word.trim_matches('.'))).next_back();
        let groups: Vec<&str> = [before, zone, rest, clock].into_iter().flat_map(digit_groups).collect();
        let (date, time) = groups.split_at_checked(if month.is_some() { 2 } else { 3 })?;
        if !clock.is_empty() && time.len() != digit_groups(clock).count() {
            return None;
        }
        let number = |digits: &str| digits.parse::<u32>().ok();
        let year =
            |digits: &str| number(digits).map(|year| if digits.len() == 2 { 2_000 + year } else { year });
        let (date, is_guessed) = match (month, date) {
            (Some(month), [first, day]) if first.len() == 4 => ([year(first)?, month, number(day)?], false),
            (Some(month), [day, last]) => ([year(last)?, month, number(day)?], false),
            (None, [first, month, day]) if first.len() == 4 => {
                ([year(first)?, number(month)?, number(day)?], false)
            }
            // No language puts the month first between dots.
            (None, [day, month, last]) if before.contains('.') && !before.contains(['/', '-']) => {
                ([year(last)?, number(month)?, number(day)?], false)
            }
            (None, [first, second, last]) => {
                self.ordered(year(last)?, number(first)?, number(second)?, is_morning || is_evening)
            }
            _ => return None,
        };
        let part = |place: usize| time.get(place).map_or(Some(0), |digits| number(digits));
        let hour = match part(0)? {
            12 if is_morning => 0,
            hour if is_evening && hour < 12 => hour + 12,
            hour => hour,
        };
        Some(WrittenTime { at: moment(date, [hour, part(1)?, part(2)?], minutes_ahead)?, is_guessed })
    }

    /// The year, month and day, and whether their order is a guess.
    fn ordered(&mut self, year: u32, first: u32, second: u32, has_am_or_pm: bool) -> ([u32; 3], bool) {
        self.saw_day_first |= first > 12 && second <= 12;
        self.saw_month_first |= second > 12 && first <= 12;
        let is_clear = first > 12 || second > 12 || first == second;
        self.was_needed |= !is_clear;
        let (is_month_first, is_guessed) = match (self.saw_day_first, self.saw_month_first) {
            _ if is_clear => (second > 12, false),
            (true, false) | (false, true) => (self.saw_month_first, false),
            // Where the month comes first, times mostly have AM or PM.
            _ => (has_am_or_pm, true),
        };
        (if is_month_first { [year, first, second] } else { [year, second, first] }, is_guessed)
    }
}

/// Splits `text` around the digits at `place`, which go on over the characters that `joins` accepts.
fn around(text: &str, place: Option<usize>, joins: fn(char) -> bool) -> (&str, &str, &str) {
    let Some(place) = place else { return (text, "", "") };
    let before = text[..place].trim_end_matches(|letter: char| letter.is_ascii_digit());
    let after = text[place..].trim_start_matches(|letter: char| letter.is_ascii_digit() || joins(letter));
    (before, &text[before.len()..text.len() - after.len()], after)
}

fn digit_groups(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_ascii_digit()).filter(|digits| !digits.is_empty())
}

fn month(word: &str) -> Option<u32> {
    let is_meant = |names: &str| names.split(' ').any(|name| name.starts_with(word));
    let month = (1..).zip(MONTHS).find(|(_, names)| word.len() >= MONTH_LETTERS_MIN && is_meant(names));
    month.map(|(number, _)| number)
}

/// A number of Windows, Unix or Excel. Its size tells which.
fn counted_time(text: &str) -> Option<Timestamp> {
    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
    if !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let number: u64 = whole.parse().ok()?;
    match whole.len() {
        18 => (number / WINDOWS_STEPS_PER_MS).checked_sub(WINDOWS_EPOCH_MS).map(Timestamp),
        // From 2001 to 2033. A number that begins with 20 may be a date without separators.
        13 if whole.starts_with('1') => Some(Timestamp(number)),
        10 if whole.starts_with('1') => Some(Timestamp(1_000 * number)),
        5 => {
            let days = text.replace(',', ".").parse::<f64>().ok().filter(|days| EXCEL_DAYS.contains(days))?;
            Some(Timestamp(1_000 * ((days - EXCEL_EPOCH_DAYS) * SECONDS_PER_DAY).round() as u64))
        }
        _ => None,
    }
}

/// `20260131101530.0Z`, `20260131T101530Z`, `20260131`, and `20260131101530.000000+060` of WMI.
fn directory_time(text: &str) -> Option<Timestamp> {
    let (digits, rest) = text.split_once('.').unwrap_or((text, ""));
    let digits = digits.trim_end_matches('Z').replacen('T', "", 1);
    if ![8, 14].contains(&digits.len()) || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let part = |from: usize, to: usize| digits.get(from..to).map_or(Some(0), |part| part.parse().ok());
    let offset = rest.find(['+', '-']).map(|at| &rest[at..]).filter(|offset| offset.len() == "+060".len());
    let ahead = offset.map_or(Some(0), |offset| offset.parse().ok())?;
    moment([part(0, 4)?, part(4, 6)?, part(6, 8)?], [part(8, 10)?, part(10, 12)?, part(12, 14)?], ahead)
}

fn moment([year, month, day]: [u32; 3], [hour, minute, second]: [u32; 3], ahead: i32) -> Option<Timestamp> {
    let small = |number: u32| u8::try_from(number).ok();
    let month = Month::try_from(small(month)?).ok()?;
    let date = Date::from_calendar_date(i32::try_from(year).ok()?, month, small(day)?).ok()?;
    let time = Time::from_hms(small(hour)?, small(minute)?, small(second)?).ok()?;
    let offset = UtcOffset::from_whole_seconds(ahead.checked_mul(60)?).ok()?;
    let at = PrimitiveDateTime::new(date, time).assume_offset(offset);
    u64::try_from(at.unix_timestamp()).ok().map(|seconds| Timestamp(1_000 * seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_read_in_every_format() {
        for (text, expected) in [
            ("2026-01-31T10:15:30Z", "2026-01-31T10:15:30.000Z"),
            ("2026-01-31T10:15:30-00:00", "2026-01-31T10:15:30.000Z"),
            ("2026-01-31T10:15:30+02:00", "2026-01-31T08:15:30.000Z"),
            ("2026-01-31T10:15:30", "2026-01-31T10:15:30.000Z"),
            ("2026-01-31 10:15", "2026-01-31T10:15:00.000Z"),
            ("2026-01-31 10:15:30.1234567 +02:00", "2026-01-31T08:15:30.000Z"),
            ("2026-01-31", "2026-01-31T00:00:00.000Z"),
            ("20260131101530.0Z", "2026-01-31T10:15:30.000Z"),
            ("134144061300000000", "2026-02-01T07:55:30.000Z"),
            ("1/31/2026 12:15:30 AM", "2026-01-31T00:15:30.000Z"),
            ("4/5/2026 7:12:33 PM", "2026-04-05T19:12:33.000Z"),
            ("05/04/2026 19:12:33", "2026-04-05T19:12:33.000Z"),
            ("31.01.2026 10:15:30", "2026-01-31T10:15:30.000Z"),
            ("/Date(1769854530000)/", "2026-01-31T10:15:30.000Z"),
            ("2026-01-31 10:15:30.000", "2026-01-31T10:15:30.000Z"),
            ("2026-01-31 10:15:30-05", "2026-01-31T15:15:30.000Z"),
            ("Saturday, January 31, 2026 10:15:30 PM", "2026-01-31T22:15:30.000Z"),
            ("Sat Jan 31 10:15:30 UTC 2026", "2026-01-31T10:15:30.000Z"),
            ("Sat, 31 Jan 2026 10:15:30 +0100", "2026-01-31T09:15:30.000Z"),
            ("Jan 31 2026 10:15AM", "2026-01-31T10:15:00.000Z"),
            ("3. März 2026", "2026-03-03T00:00:00.000Z"),
            ("31-Jan-26", "2026-01-31T00:00:00.000Z"),
            ("1/31/26 10:15", "2026-01-31T10:15:00.000Z"),
            ("31.1.2026 10.15.30", "2026-01-31T10:15:30.000Z"),
            ("46053.5", "2026-01-31T12:00:00.000Z"),
            ("1769854530", "2026-01-31T10:15:30.000Z"),
            ("20260131101530.000000+060", "2026-01-31T09:15:30.000Z"),
        ] {
            let at = DateOrder::default().read(text);
            assert_eq!(at.map(|time| time.at.to_string()).as_deref(), Some(expected), "{text}");
        }
        for text in
            ["", "never", "31", "2026-13-01", "4417", "10:15:30", "99999999999999999999", "32.01.2026"]
        {
            assert_eq!(DateOrder::default().read(text), None, "{text}");
        }
    }

    #[test]
    fn an_unambiguous_date_tells_the_order_of_the_others() {
        for (telling, expected) in [("10/28/2026", "2026-03-12"), ("28/10/2026 07:00 PM", "2026-12-03")] {
            let mut order = DateOrder::default();
            order.read(telling).unwrap();
            for text in ["03/12/2026", "03/12/2026 7:12:33 AM"] {
                let WrittenTime { at, is_guessed } = order.read(text).unwrap();
                assert!(at.to_string().starts_with(expected) && !is_guessed, "{text} after {telling}: {at}");
            }
        }
    }

    #[test]
    fn an_order_that_nothing_tells_is_a_guess() {
        let mut order = DateOrder::default();
        let guessed = ["03.12.2026", "3/3/2026", "03/12/2026", "28/10/2026", "10/28/2026", "03/12/2026"]
            .map(|text| order.read(text).unwrap().is_guessed);
        assert_eq!(guessed, [false, false, true, false, false, true]);
    }

    #[test]
    fn an_order_is_inferred_only_if_one_date_needs_it_and_another_tells_it() {
        let inferred = |texts: &[&str]| {
            let mut order = DateOrder::default();
            assert!(texts.iter().all(|text| order.read(text).is_some()));
            order.inferred()
        };
        assert_eq!([inferred(&["12/3/2025"]), inferred(&["28/3/2025"])], [None, None]);
        assert_eq!(inferred(&["12/3/2025", "28/3/2025"]), Some("day"));
        assert_eq!(inferred(&["12/3/2025", "3/28/2025"]), Some("month"));
    }
}
