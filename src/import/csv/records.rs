//! Records of a table, which may go on over several lines, and the values in them.

use std::collections::VecDeque;
use std::io::Read;

use strongroom_values::ids::Invalid;
use zeroize::Zeroizing;

use crate::ImportError;
use crate::lines::{LINE_MAX_BYTES, LineReader, TextLine};
use crate::table::{FIELD, RowValues};

/// Most lines of one record: room for what `manage-bde` prints about several drives.
const RECORD_LINES_MAX: usize = 100;

/// Reads a table record by record.
pub(crate) struct RecordReader<R> {
    lines: LineReader<R>,
    /// Lines that were read ahead and turned out to be records of their own.
    put_back: VecDeque<OwnedLine>,
    /// A record of several lines, while it is joined.
    joined: Zeroizing<Vec<u8>>,
    /// How many values a record has; 0 until the header is read.
    pub(crate) columns: usize,
}

/// A [`TextLine`] that outlives the next one.
pub(super) struct OwnedLine {
    pub(super) number: u64,
    pub(super) bytes: Zeroizing<Vec<u8>>,
    is_cut: bool,
}

impl OwnedLine {
    fn of(line: &TextLine<'_>) -> Self {
        Self { number: line.number, bytes: Zeroizing::new(line.bytes.to_vec()), is_cut: line.is_cut }
    }
}

impl<R: Read> RecordReader<R> {
    pub(crate) fn new(source: R) -> Self {
        // It never grows, which would leave copies behind.
        let joined = Zeroizing::new(Vec::with_capacity(LINE_MAX_BYTES));
        Self { lines: LineReader::new(source), put_back: VecDeque::new(), joined, columns: 0 }
    }

    /// The next line.
    pub(super) fn line(&mut self) -> Result<Option<OwnedLine>, ImportError> {
        match self.put_back.pop_front() {
            Some(line) => Ok(Some(line)),
            None => Ok(self.lines.next()?.as_ref().map(OwnedLine::of)),
        }
    }

    /// Puts back the line that was read last.
    pub(super) fn put_back(&mut self, line: OwnedLine) {
        self.put_back.push_front(line);
    }

    /// Splits the next record into `values`. Returns the line where the record begins, and what is wrong with
    /// it.
    #[expect(clippy::type_complexity, reason = "a record that is wrong does not end the reading")]
    pub(crate) fn next(
        &mut self,
        values: &mut RowValues,
        delimiter: u8,
    ) -> Result<Option<(u64, Result<(), Invalid>)>, ImportError> {
        let put_back = self.put_back.pop_front();
        let line = match &put_back {
            Some(line) => TextLine { number: line.number, bytes: &line.bytes, is_cut: line.is_cut },
            None => match self.lines.next()? {
                Some(line) => line,
                None => return Ok(None),
            },
        };
        let number = line.number;
        if line.is_cut {
            let expected = format!(
                "The line is longer than {LINE_MAX_BYTES} bytes. Export the file again without the columns \
                 that are not needed."
            );
            return Ok(Some((number, Err(Invalid::new(FIELD, expected)))));
        }
        let split = values.split(line.bytes, delimiter);
        if !values.is_open {
            return Ok(Some((number, split)));
        }
        let quotes_all = line.bytes.starts_with(b"\"") && !values.ends.is_empty();
        self.joined.clear();
        self.joined.extend_from_slice(line.bytes);
        let mut ahead = Vec::new();
        while ahead.len() + 1 < RECORD_LINES_MAX && values.is_open {
            let Some(line) = self.line()? else { break };
            // If the next line is a whole record, the open quotation mark is a typing error. A record is not indented, and
            // is quoted as the others are.
            let is_record = self.columns > 0
                && !line.bytes.starts_with(b" ")
                && (!quotes_all || line.bytes.starts_with(b"\""))
                && values.split(&line.bytes, delimiter).is_ok()
                && values.ends.len() >= self.columns;
            let continues =
                !line.is_cut && self.joined.len() + line.bytes.len() < LINE_MAX_BYTES && !is_record;
            if continues {
                self.joined.push(b'\n');
                self.joined.extend_from_slice(&line.bytes);
            }
            ahead.push(line);
            if !continues {
                break;
            }
            if values.split(&self.joined, delimiter).is_ok() {
                values.is_joined = true;
                return Ok(Some((number, Ok(()))));
            }
        }
        ahead.into_iter().rev().for_each(|line| self.put_back(line));
        Ok(Some((number, split)))
    }
}

impl RowValues {
    /// Splits a record into its values.
    fn split(&mut self, line: &[u8], delimiter: u8) -> Result<(), Invalid> {
        self.bytes.clear();
        self.ends.clear();
        (self.is_open, self.is_joined) = (false, false);
        let mut rest = line;
        loop {
            let column = self.ends.len() + 1;
            let wrong = |what: &str| Invalid::new(FIELD, format!("The value in column {column} {what}."));
            let begin = self.bytes.len();
            let after = match rest.strip_prefix(b"\"").or_else(|| rest.strip_prefix(b"=\"")) {
                Some(quoted) => {
                    let Some(after) = self.unquote(quoted) else {
                        self.is_open = true;
                        return Err(wrong("has no closing quotation mark. Add it"));
                    };
                    if self.bytes[begin..].starts_with(b"=\"") && self.bytes[begin + 2..].ends_with(b"\"") {
                        self.bytes.pop();
                        self.bytes.drain(begin..begin + 2);
                    }
                    if after.first().is_some_and(|byte| *byte != delimiter) {
                        return Err(wrong(
                            "continues after its closing quotation mark. Double each quotation mark inside \
                             the value",
                        ));
                    }
                    after
                }
                None => {
                    let end = rest.iter().position(|byte| *byte == delimiter).unwrap_or(rest.len());
                    let (value, after) = rest.split_at(end);
                    if value.contains(&b'"') {
                        return Err(wrong(
                            "contains a quotation mark but is not quoted. Put the whole value in quotation \
                             marks, and double those inside it",
                        ));
                    }
                    self.bytes.extend_from_slice(value);
                    after
                }
            };
            self.ends.push(self.bytes.len());
            match after.split_first() {
                Some((_, next)) => rest = next,
                None => return Ok(()),
            }
        }
    }

    /// Takes a value whose opening quotation mark is consumed, and returns what follows the closing one.
    /// `None` if there is no closing one.
    fn unquote<'a>(&mut self, mut rest: &'a [u8]) -> Option<&'a [u8]> {
        loop {
            let end = rest.iter().position(|byte| *byte == b'"')?;
            self.bytes.extend_from_slice(&rest[..end]);
            rest = &rest[end + 1..];
            match rest.strip_prefix(b"\"") {
                Some(next) => {
                    self.bytes.push(b'"');
                    rest = next;
                }
                None => return Some(rest),
            }
        }
    }
}
