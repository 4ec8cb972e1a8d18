//! Finds the objects of a JSON file that are its records, without holding more than one of them.

use std::collections::BTreeMap;
use std::io::Read;

use strongroom_domain::values::ids::Invalid;
use zeroize::Zeroizing;

use crate::import::ImportError;
use crate::import::lines::{Chunks, LINE_MAX_BYTES};

/// Names of lists of records that lie in an object.
const LISTS: [&[u8]; 8] =
    [b"value", b"hosts", b"computers", b"devices", b"data", b"items", b"records", b"results"];
/// The field that a page of a list has if another page follows.
const NEXT_PAGE: &[u8] = b"\"@odata.nextLink\"";
/// The field of a page that identifies the list.
const PAGE: &[u8] = b"\"@odata.context\"";
/// Most lists with missing pages that are reported for one file.
const PAGED_MAX: usize = 16;

/// Reads the records of a file one by one, as text.
pub(crate) struct ObjectReader<R> {
    chunks: Chunks<R>,
    /// The current line, counted from 1.
    pub(crate) line: u64,
    /// The last record.
    pub(crate) bytes: Zeroizing<Vec<u8>>,
    found_any: bool,
    /// The list of the current page, by its [`PAGE`].
    page: Vec<u8>,
    /// Lists whose next page has not come yet, with the line that announces it.
    missing_pages: BTreeMap<Vec<u8>, u64>,
    /// The reader is in a list of records. A list inside a record is one of its values.
    is_in_list: bool,
}

/// Where a record is in the file.
pub(crate) struct ObjectPlace {
    /// The line where the record begins.
    pub(crate) line: u64,
    /// The record is longer than [`LINE_MAX_BYTES`], and only its beginning was kept.
    pub(crate) is_cut: bool,
}

impl<R: Read> ObjectReader<R> {
    pub(crate) fn new(source: R) -> Self {
        Self {
            chunks: Chunks::new(source),
            line: 1,
            // It never grows, which would leave copies behind.
            bytes: Zeroizing::new(Vec::with_capacity(LINE_MAX_BYTES)),
            found_any: false,
            page: Vec::new(),
            missing_pages: BTreeMap::new(),
            is_in_list: false,
        }
    }

    /// The line that announces a page which is not in the file, once for each list.
    pub(super) fn next_missing_page(&mut self) -> Option<u64> {
        self.missing_pages.pop_first().map(|(_, line)| line)
    }

    /// Reads the next record into `bytes`.
    pub(crate) fn next(&mut self) -> Result<Option<ObjectPlace>, ImportError> {
        self.bytes.clear();
        let (mut depth, mut began, mut is_cut) = (0_usize, 0, false);
        let (mut in_text, mut is_escaped) = (false, false);
        // The last text. If a list follows, it is the name of the list.
        let mut name = 0..0;
        while let Some(byte) = self.byte()? {
            self.line += u64::from(byte == b'\n');
            if self.bytes.len() < LINE_MAX_BYTES {
                self.bytes.push(byte);
            } else {
                is_cut = depth > 0;
            }
            if in_text {
                in_text = is_escaped || byte != b'"';
                is_escaped = !is_escaped && byte == b'\\';
                if !in_text {
                    name.end = self.bytes.len().saturating_sub(1).max(name.start);
                }
                continue;
            }
            match byte {
                b'"' => {
                    in_text = true;
                    name.start = self.bytes.len();
                }
                b'{' if depth == 0 => {
                    (depth, began, self.found_any) = (1, self.line, true);
                    self.look_for_next_page();
                    self.bytes.push(byte);
                    name = 0..0;
                }
                b'[' if !is_cut
                    && !self.is_in_list
                    && depth > 0
                    && LISTS.contains(&&self.bytes[name.clone()]) =>
                {
                    if self.begins_object()? {
                        // The object around the list is a page of records, and no record itself.
                        (depth, self.is_in_list) = (0, true);
                        self.page = value_of(&self.bytes, PAGE).unwrap_or_default().to_vec();
                        self.missing_pages.remove(&self.page);
                        self.look_for_next_page();
                        name = 0..0;
                    } else {
                        depth += 1;
                    }
                }
                b']' if depth == 0 => self.is_in_list = false,
                b'}' if depth == 0 => self.look_for_next_page(),
                b'{' | b'[' if depth > 0 => depth += 1,
                b'}' | b']' if depth > 0 => {
                    depth -= 1;
                    if depth == 0 {
                        return Ok(Some(ObjectPlace { line: began, is_cut }));
                    }
                }
                b'[' => (self.found_any, self.is_in_list) = (true, true),
                _ => {}
            }
        }
        if depth > 0 {
            // The file ends inside the record. Parsing it fails, and reports its line.
            return Ok(Some(ObjectPlace { line: began, is_cut }));
        }
        if self.found_any {
            return Ok(None);
        }
        let invalid = Invalid::new("json", "an object, or a list of objects");
        Err(ImportError::Header { line: 1, invalid })
    }

    /// Whether the list that begins here holds objects, or nothing.
    fn begins_object(&mut self) -> Result<bool, ImportError> {
        while let Some(byte) = self.chunks.unread()?.first().copied() {
            if !byte.is_ascii_whitespace() {
                return Ok(matches!(byte, b'{' | b']'));
            }
            self.line += u64::from(byte == b'\n');
            self.chunks.consume(1);
        }
        Ok(false)
    }

    /// Notes whether the text around a list announces another page, and drops that text.
    fn look_for_next_page(&mut self) {
        if value_of(&self.bytes, NEXT_PAGE).is_some() && self.missing_pages.len() < PAGED_MAX {
            self.missing_pages.insert(self.page.clone(), self.line);
        }
        self.bytes.clear();
    }

    fn byte(&mut self) -> Result<Option<u8>, ImportError> {
        let byte = self.chunks.unread()?.first().copied();
        self.chunks.consume(usize::from(byte.is_some()));
        Ok(byte)
    }
}

/// The text after `name:`. A text cannot contain `name` by accident: the quotation marks in it would be
/// escaped.
fn value_of<'a>(bytes: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    let place = bytes.windows(name.len()).position(|part| part == name)?;
    let value = bytes[place + name.len()..].trim_ascii_start().strip_prefix(b":")?;
    value.trim_ascii_start().strip_prefix(b"\"")?.split(|byte| *byte == b'"').next()
}
