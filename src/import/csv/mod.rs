//! Keys or machines in a table: comma-separated values (RFC 4180), one record a line, under a line that names
//! the [columns](super::columns). Spreadsheets and scripts write a line before that, with the separator or
//! the type of the values, and leave empty rows and columns behind. Database tools add rulers and row counts.
//! All of these are skipped.
//!
//! The table is read here and not by the `csv` crate, because it holds secrets. That crate does not wipe its
//! buffers. It reads a record of any length into memory, so that one stray quotation mark makes the rest of
//! the file one record. And it accepts misplaced quotation marks, and would so keep another secret than the
//! one in the file. Here a value is quoted as in the RFC, or refused. A value that goes on over more lines
//! than a record may have has lost a quotation mark: its line is refused, and the next line is read. What the
//! crate writes is read unchanged, which a property test checks. The one exception is `="007"`, by which a
//! spreadsheet keeps a number as it is.

mod decoration;
mod records;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::io::Read;

use strongroom_values::ids::{Invalid, Timestamp};
use strongroom_values::secrets::check_is_none;

pub(super) use self::records::RecordReader;
use super::columns::{TableHeader, TableKind};
use super::table::{FileHabits, RowReader, RowValues};
use super::{DeviceNotes, FormatRows, ImportDefaults, ImportError, ImportRow, Reopen};

/// Possible separators. The header decides, unless a line before it says which one it is.
const DELIMITERS: [u8; 3] = *b",;\t";
/// The separator of `psql` and `mysql`. It counts only in a header without any other.
const BAR: u8 = b'|';
/// Begins the line that PowerShell writes before the header.
const REMARK: &[u8] = b"#";
/// Begins the line that tells a spreadsheet the separator.
const SEPARATOR: &[u8] = b"sep=";
/// Most lines above the header that are taken for titles: lines with one value, and no known column.
const TITLES_MAX: usize = 10;

/// The rows of a table.
pub struct CsvRows<R> {
    records: RecordReader<R>,
    delimiter: u8,
    table: RowReader,
    /// The header's values, one after the other. Joined files and paged output repeat them.
    header_line: Vec<u8>,
    defaults: ImportDefaults,
    habits: FileHabits,
    /// Records of the last row that are not handed out yet.
    rows: VecDeque<ImportRow>,
    /// Opens the file again, to look once at all of its dates.
    reopen: Option<Reopen>,
}

impl<R: Read> CsvRows<R> {
    /// Reads the header.
    ///
    /// # Errors
    /// [`ImportError::Header`] if a needed column is missing.
    pub fn new(source: R, defaults: ImportDefaults) -> Result<Self, ImportError> {
        let mut records = RecordReader::new(source);
        let mut values = RowValues::new();
        let (header, delimiter) = find_header(&mut records, &mut values, |values| {
            let names = names(values)?;
            defaults.mappings.iter().try_for_each(|mapping| mapping.check_is_in(&names))?;
            let header = TableHeader::read(&names, &defaults.mappings)?;
            // A title such as "Recovery keys" is also the name of a column. Nobody could find keys that have no names.
            if header.kind == TableKind::Keys && (is_title(values) || !header.names_its_rows()) {
                let option =
                    if header.names.iter().any(|name| name == "id") { "key_id=ID" } else { "machine=NAME" };
                let expected = format!(
                    "The file has recovery keys, but no column with computer names or key IDs. Select the \
                     column with --map {option}."
                );
                return Err(Invalid::new("header", expected));
            }
            Ok(header)
        })?;
        Ok(Self {
            records,
            delimiter,
            header_line: values.bytes.to_vec(),
            table: RowReader::new(header.into(), values),
            defaults,
            habits: FileHabits::default(),
            rows: VecDeque::new(),
            reopen: None,
        })
    }

    pub(super) fn with_reopen(self, reopen: Option<Reopen>) -> Self {
        Self { reopen, ..self }
    }

    /// The names of the columns that are skipped because they are unknown.
    pub fn unknown_columns(&self) -> &[String] {
        self.table.header.unknown.names()
    }

    /// Reads the records of the next row into `rows`. Returns whether there is one.
    fn read_row(&mut self) -> Result<bool, ImportError> {
        let Some((line, split)) = self.records.next(&mut self.table.values, self.delimiter)? else {
            return Ok(false);
        };
        if let Err(invalid) = split {
            self.rows.push_back(ImportRow::rejected(line, invalid));
        } else if self.table.values.is_decoration() || *self.table.values.bytes == self.header_line {
            self.table.is_padded |= self.table.values.is_ruler();
        } else {
            self.rows = self.table.rows(line, &self.defaults, &mut self.habits).into();
            if let Some(reopen) = self.reopen.take_if(|_| self.habits.dates.was_needed()) {
                let mut whole = CsvRows::new(reopen()?, self.defaults.clone())?;
                // Errors are reported when the first pass comes to them.
                while let Some(Ok(_)) = whole.next() {}
                self.habits.dates = whole.habits.dates;
                self.rows = self.table.rows(line, &self.defaults, &mut self.habits).into();
            }
        }
        Ok(true)
    }
}

/// Finds the line that `read` accepts as the header, and the separator.
pub(super) fn find_header<R: Read, H>(
    records: &mut RecordReader<R>,
    values: &mut RowValues,
    read: impl Fn(&RowValues) -> Result<H, Invalid>,
) -> Result<(H, u8), ImportError> {
    let mut separator = None;
    let mut titles = Vec::new();
    // The first line with several values that is no header. It may begin the totals of a report, which an empty line ends.
    let (mut refused, mut totals, mut follows_gap) = (None, 0, false);
    loop {
        let Some(line) = records.line()? else {
            let none = || {
                (
                    1,
                    Invalid::new(
                        "header",
                        "The header line is missing, because the file is empty. Export the data again.",
                    ),
                )
            };
            let (line, invalid) = refused.or(titles.into_iter().next()).unwrap_or_else(none);
            return Err(ImportError::Header { line, invalid });
        };
        if line.bytes.trim_ascii().is_empty() || line.bytes.starts_with(REMARK) {
            follows_gap = true;
            continue;
        }
        if let Some(stated) = stated_separator(&line.bytes) {
            separator = Some(stated);
            continue;
        }
        // No name of a column contains a separator.
        let first = || line.bytes.iter().copied().find(|byte| DELIMITERS.contains(byte));
        let other = if line.bytes.contains(&BAR) { BAR } else { b',' };
        let (number, delimiter) = (line.number, separator.or_else(first).unwrap_or(other));
        records.put_back(line);
        let split = records.next(values, delimiter)?.map_or(Ok(()), |(_, split)| split);
        let may_be_header = std::mem::replace(&mut follows_gap, values.are_blank()) || refused.is_none();
        match split.and_then(|()| read(values)) {
            Ok(header) if may_be_header => {
                records.columns = values.ends.len();
                return Ok((header, delimiter));
            }
            Err(invalid) if refused.is_none() && titles.len() < TITLES_MAX && is_title(values) => {
                titles.push((number, invalid));
            }
            other => {
                (refused, totals) = (refused.or(other.err().map(|invalid| (number, invalid))), totals + 1)
            }
        }
        // A line with a key is no total, and must not be skipped.
        let has_key =
            |place| std::str::from_utf8(values.at(place)).is_ok_and(|text| check_is_none("", text).is_err());
        if let Some((line, invalid)) =
            refused.take_if(|_| totals > TITLES_MAX || (0..values.ends.len()).any(has_key))
        {
            return Err(ImportError::Header { line, invalid });
        }
    }
}

/// The separator in `sep=;`, which may stand in quotation marks.
fn stated_separator(line: &[u8]) -> Option<u8> {
    let line = line.trim_ascii_end();
    let line = line.strip_prefix(b"\"").and_then(|line| line.strip_suffix(b"\"")).unwrap_or(line);
    let (begin, separator) = line.split_at_checked(SEPARATOR.len())?;
    match separator {
        [separator] if begin.eq_ignore_ascii_case(SEPARATOR) => Some(*separator),
        // A tab was trimmed.
        [] if begin.eq_ignore_ascii_case(SEPARATOR) => Some(b'\t'),
        _ => None,
    }
}

/// The names in a header.
pub(super) fn names(values: &RowValues) -> Result<Vec<&str>, Invalid> {
    let names = (0..values.ends.len()).map(|place| std::str::from_utf8(values.at(place)));
    names.collect::<Result<_, _>>().map_err(|_| {
        Invalid::new(
            "header",
            "The value is not UTF-8 text. Save or export it with the encoding UTF-8, and try again.",
        )
    })
}

/// Whether a line is a title above the table.
fn is_title(values: &RowValues) -> bool {
    (0..values.ends.len()).filter(|place| !values.at(*place).trim_ascii().is_empty()).count() <= 1
}

impl<R: Read> Iterator for CsvRows<R> {
    type Item = Result<ImportRow, ImportError>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.rows.is_empty() {
            match self.read_row() {
                Ok(true) => {}
                Ok(false) => return None,
                Err(error) => return Some(Err(error)),
            }
        }
        self.rows.pop_front().map(Ok)
    }
}

impl<R: Read> FormatRows for CsvRows<R> {
    fn dropped(&self) -> &[String] {
        self.unknown_columns()
    }

    fn mapping(&self) -> Vec<String> {
        let order = self
            .habits
            .dates
            .inferred()
            .map(|first| format!("the {first} first in dates such as 03/12/2026"));
        self.table.header.mapping.iter().cloned().chain(order).collect()
    }

    fn device_notes(&self, _device: &str) -> DeviceNotes {
        self.table.header.device_notes()
    }

    fn advice(&self) -> &[String] {
        &self.table.header.advice
    }

    fn enrolled_at(&self, device: &str) -> Option<Timestamp> {
        if device.is_empty() { None } else { self.table.enrolled_at(self.habits) }
    }
}
