//! Lines of a file in UTF-8 or UTF-16, of bounded length. Every buffer is wiped.

use std::io::{self, Read};

use strongroom_values::text::Utf8;
use zeroize::Zeroizing;

use super::ImportError;

/// Longest line that is read whole: the largest key package in base64, and room for the other values. The
/// rest of a longer line is skipped.
pub const LINE_MAX_BYTES: usize = 128 * 1024;
/// Bytes read at once.
const CHUNK_BYTES: usize = 64 * 1024;

/// The bytes of a file in UTF-8.
pub(super) struct Chunks<R> {
    source: Utf8<R>,
    chunk: Zeroizing<Vec<u8>>,
    /// The part of the chunk that is not consumed yet.
    unread: std::ops::Range<usize>,
}

impl<R: Read> Chunks<R> {
    pub(super) fn new(source: R) -> Self {
        Self { source: Utf8::new(source), chunk: Zeroizing::new(vec![0; CHUNK_BYTES]), unread: 0..0 }
    }

    /// The next bytes, some of them; none at the end of the file.
    pub(super) fn unread(&mut self) -> io::Result<&[u8]> {
        while self.unread.is_empty() {
            match self.source.read(&mut self.chunk) {
                Ok(0) => break,
                Ok(read) => self.unread = 0..read.min(CHUNK_BYTES),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(&self.chunk[self.unread.clone()])
    }

    /// Goes past the first `count` unread bytes.
    pub(super) fn consume(&mut self, count: usize) {
        self.unread.start += count;
    }
}

/// Reads a file line by line.
pub(super) struct LineReader<R> {
    chunks: Chunks<R>,
    line: Zeroizing<Vec<u8>>,
    number: u64,
    /// The byte that ends a line. The first chunk decides it.
    line_end: Option<u8>,
}

/// One line, without its end: LF or CRLF.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TextLine<'a> {
    /// Counted from 1.
    pub(super) number: u64,
    pub(super) bytes: &'a [u8],
    /// The line is longer than [`LINE_MAX_BYTES`], and `bytes` is only its beginning.
    pub(super) is_cut: bool,
}

impl<R: Read> LineReader<R> {
    pub(super) fn new(source: R) -> Self {
        Self {
            chunks: Chunks::new(source),
            // It never grows, which would leave copies behind.
            line: Zeroizing::new(Vec::with_capacity(LINE_MAX_BYTES)),
            number: 0,
            line_end: None,
        }
    }

    /// The next line; `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<TextLine<'_>>, ImportError> {
        self.line.clear();
        let (mut begun, mut is_cut) = (false, false);
        loop {
            let unread = self.chunks.unread()?;
            if unread.is_empty() {
                break;
            }
            begun = true;
            // Some programs end lines with a carriage return alone. After one at the end of the chunk, a line
            // feed may follow.
            let has_no_feed = || !unread.contains(&b'\n') && unread[..unread.len() - 1].contains(&b'\r');
            let line_end = *self.line_end.get_or_insert_with(|| if has_no_feed() { b'\r' } else { b'\n' });
            let end = unread.iter().position(|byte| *byte == line_end);
            let part = &unread[..end.unwrap_or(unread.len())];
            let room = LINE_MAX_BYTES - self.line.len();
            is_cut |= part.len() > room;
            self.line.extend_from_slice(&part[..part.len().min(room)]);
            let consumed = part.len() + usize::from(end.is_some());
            self.chunks.consume(consumed);
            if end.is_some() {
                break;
            }
        }
        if !begun {
            return Ok(None);
        }
        self.number += 1;
        if self.number == 1 && self.line.contains(&0) {
            return Err(ImportError::Encoding);
        }
        let bytes = self.line.strip_suffix(b"\r").unwrap_or(&self.line);
        Ok(Some(TextLine { number: self.number, bytes, is_cut }))
    }
}
