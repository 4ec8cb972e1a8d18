//! Finds the objects of a JSON file that are its records, without holding more than one of them.

use std::collections::BTreeMap;
use std::io::Read;

use strongroom_values::ids::Invalid;
use zeroize::Zeroizing;

use crate::ImportError;
use crate::lines::{Chunks, LINE_MAX_BYTES};

/// Names of lists of records that lie in an object.
const LISTS: [&[u8]; 8] =
    [b"value", b"hosts", b"computers", b"devices", b"data", b"items", b"records", b"results"];
/// The field that a page of a list has if another page follows.
const NEXT_PAGE: &[u8] = b"\"@odata.nextLink\"";
/// The field of a page that identifies the list.
const PAGE: &[u8] = b"\"@odata.context\"";
/// The fields of a page with the number of records in all pages.
const TOTALS: [&[u8]; 2] = [b"\"totalCount\"", b"\"@odata.count\""];
/// A list whose content is skipped. Fleet lists the programs of a host there, which can be longer than a record may be.
const BULKY_LIST: &[u8] = b"software";
/// Stands for that content, and ends the list.
const BULKY_END: &[u8] = b"{}]";
/// Most lists with missing pages that are reported for one file.
const PAGED_MAX: usize = 16;

/// Reads the records of a file one by one, as text.
pub struct ObjectReader<R> {
    chunks: Chunks<R>,
    /// The current line, counted from 1.
    pub line: u64,
    /// The last record.
    pub bytes: Zeroizing<Vec<u8>>,
    found_any: bool,
    /// The list of the current page, by its [`PAGE`].
    page: Vec<u8>,
    /// Lists whose next page has not come yet, with the line that announces it.
    missing_pages: BTreeMap<Vec<u8>, u64>,
    /// The reader is in a list of records. A list inside a record is one of its values.
    is_in_list: bool,
    /// That list is one of records by its name or its place, so any other value in it stands for a missing one.
    expects_records: bool,
    /// How many objects of the current page are open.
    open_around: usize,
    /// One of the [`TOTALS`] of the current page.
    total: Option<u64>,
    /// The highest of the pages that have ended since the caller took this.
    pub(super) ended_total: Option<u64>,
    /// The first line with text outside of all objects, such as the error page of a proxy.
    stray_line: Option<u64>,
}

/// Where a record is in the file.
pub struct ObjectPlace {
    /// The line where the record begins.
    pub line: u64,
    /// The record is longer than [`LINE_MAX_BYTES`], and only its beginning was kept.
    pub is_cut: bool,
    /// The object is a field of a page, and not in its list of records.
    pub(super) is_beside_list: bool,
}

impl<R: Read> ObjectReader<R> {
    /// Reads the objects in `source`.
    pub fn new(source: R) -> Self {
        Self {
            chunks: Chunks::new(source),
            line: 1,
            // It never grows, which would leave copies behind.
            bytes: Zeroizing::new(Vec::with_capacity(LINE_MAX_BYTES)),
            found_any: false,
            page: Vec::new(),
            missing_pages: BTreeMap::new(),
            is_in_list: false,
            expects_records: false,
            open_around: 0,
            total: None,
            ended_total: None,
            stray_line: None,
        }
    }

    /// The next sign that the file is not whole, with its line. Call it after the last record.
    pub(super) fn next_gap(&mut self) -> Option<(u64, &'static str)> {
        if let Some(line) = self.stray_line.take() {
            return Some((
                line,
                "The export may be incomplete: this line has text, such as an error page, in place of a \
                 record. Run the export again.",
            ));
        }
        if std::mem::take(&mut self.is_in_list) {
            return Some((
                self.line,
                "The export is cut off: the file ends inside a JSON list. Export or copy the file again.",
            ));
        }
        let (_, line) = self.missing_pages.pop_first()?;
        Some((
            line,
            "The export is incomplete: a page of the result is missing. Follow each @odata.nextLink to \
             export all pages.",
        ))
    }

    /// Reads the next record into `bytes`.
    pub fn next_object(&mut self) -> Result<Option<ObjectPlace>, ImportError> {
        self.bytes.clear();
        let (mut depth, mut began, mut is_cut) = (0_usize, 0, false);
        let (mut in_text, mut is_escaped) = (false, false);
        // The last text. If a list follows, it is the name of the list.
        let mut name = 0..0;
        // The depth of the bulky list that is being skipped.
        let mut skipped_at: Option<usize> = None;
        while let Some(byte) = self.byte()? {
            self.line += u64::from(byte == b'\n');
            match skipped_at {
                Some(_) => {}
                None if self.bytes.len() < LINE_MAX_BYTES => self.bytes.push(byte),
                None => is_cut = depth > 0,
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
                    self.stray_line =
                        self.stray_line.or((depth == 0 && self.expects_records).then_some(self.line));
                    name.start = self.bytes.len();
                }
                b'{' if depth == 0 => {
                    (depth, began, self.found_any) = (1, self.line, true);
                    self.look_for_next_page();
                    self.bytes.push(byte);
                    name = 0..0;
                }
                b'[' if !is_cut
                    && depth > 0
                    && skipped_at.is_none()
                    && self.bytes[name.clone()] == *BULKY_LIST =>
                {
                    skipped_at = Some(depth);
                    depth += 1;
                }
                b'[' if !is_cut
                    && depth > 0
                    && LISTS.contains(&&self.bytes[name.clone()])
                    && (!self.is_in_list || (depth == 1 && self.is_page())) =>
                {
                    if self.begins_object()? {
                        // The object around the list is a page of records, and no record itself.
                        self.open_around += depth;
                        (depth, self.is_in_list, self.expects_records) = (0, true, true);
                        self.page = value_of(&self.bytes, PAGE).unwrap_or_default().to_vec();
                        self.missing_pages.remove(&self.page);
                        self.look_for_next_page();
                        name = 0..0;
                    } else {
                        depth += 1;
                    }
                }
                b']' if depth == 0 => (self.is_in_list, self.expects_records) = (false, false),
                b'}' if depth == 0 => {
                    self.look_for_next_page();
                    self.open_around = self.open_around.saturating_sub(1);
                    self.ended_total = self.ended_total.max(self.total.take());
                }
                b'{' | b'[' if depth > 0 => depth += 1,
                b'}' | b']' if depth > 0 => {
                    depth -= 1;
                    if skipped_at.take_if(|at| *at == depth).is_some() {
                        is_cut |= self.bytes.len() + BULKY_END.len() > LINE_MAX_BYTES;
                        if !is_cut {
                            self.bytes.extend_from_slice(BULKY_END);
                        }
                    }
                    if depth == 0 {
                        let is_beside_list = self.open_around > 0 && !self.is_in_list;
                        return Ok(Some(ObjectPlace { line: began, is_cut, is_beside_list }));
                    }
                }
                b'[' => {
                    (self.found_any, self.is_in_list, self.expects_records) =
                        (true, true, self.open_around == 0)
                }
                _ if depth == 0
                    && (self.open_around == 0 || self.expects_records)
                    && byte.is_ascii_alphanumeric() =>
                {
                    self.stray_line.get_or_insert(self.line);
                }
                _ => {}
            }
        }
        if depth > 0 {
            // The file ends inside the record. Parsing it fails, and reports its line.
            self.is_in_list = false;
            return Ok(Some(ObjectPlace { line: began, is_cut, is_beside_list: false }));
        }
        if self.found_any {
            return Ok(None);
        }
        let invalid = Invalid::new(
            "json",
            "The file has no JSON object or list of objects. Check the export, or use `strongroom import \
             csv` for a CSV file.",
        );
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
        let total = TOTALS
            .into_iter()
            .find_map(|name| after(&self.bytes, name))
            .and_then(|rest| rest.split(|byte| !byte.is_ascii_digit()).next());
        self.total = total.and_then(|digits| std::str::from_utf8(digits).ok()?.parse().ok()).or(self.total);
        self.bytes.clear();
    }

    /// Whether the object that is being read is a page, although it lies in a list.
    fn is_page(&self) -> bool {
        TOTALS.into_iter().chain([PAGE]).any(|name| after(&self.bytes, name).is_some())
    }

    fn byte(&mut self) -> Result<Option<u8>, ImportError> {
        let byte = self.chunks.unread()?.first().copied();
        self.chunks.consume(usize::from(byte.is_some()));
        Ok(byte)
    }
}

/// What follows `name:`. A text cannot contain `name` by accident: the quotation marks in it would be escaped.
fn after<'a>(bytes: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    let place = bytes.windows(name.len()).position(|part| part == name)?;
    Some(bytes[place + name.len()..].trim_ascii_start().strip_prefix(b":")?.trim_ascii_start())
}

/// The text after `name:`.
fn value_of<'a>(bytes: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    after(bytes, name)?.strip_prefix(b"\"")?.split(|byte| *byte == b'"').next()
}
