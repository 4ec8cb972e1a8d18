//! Text files in UTF-8 or UTF-16, with or without a byte-order mark. Windows tools write each of them.
//!
//! The text may be a secret, so every buffer is wiped, and none grows, which would leave a copy behind.

use std::io::{self, Read};

use zeroize::Zeroizing;

/// Most bytes of one read.
const CHUNK_BYTES: usize = 64 * 1024;
/// Two bytes of UTF-16 become at most three of UTF-8.
const DECODED_MAX_BYTES: usize = CHUNK_BYTES / 2 * 3;
/// The number of bytes that tell the encoding.
const SIGNATURE_BYTES: usize = 4;

static ZEROS: [u8; CHUNK_BYTES] = [0; CHUNK_BYTES];

/// Converts the text of `source` to UTF-8 without a byte-order mark. Text in any other encoding passes
/// unchanged.
pub struct Utf8<R> {
    source: R,
    encoding: Encoding,
    /// Bytes not decoded yet: once the encoding is known, at most half a character.
    raw: Zeroizing<Vec<u8>>,
    /// Decoded text, returned up to `taken`.
    decoded: Zeroizing<Vec<u8>>,
    taken: usize,
    ended: bool,
}

#[derive(Clone, Copy)]
enum Encoding {
    Unknown,
    Utf8,
    Utf16(fn([u8; 2]) -> u16),
}

impl Encoding {
    /// The encoding of a text with this beginning, and the length of its byte-order mark. UTF-16 without a
    /// mark is recognised by its zero bytes: every other byte of plain text.
    fn of(begin: &[u8]) -> (Self, usize) {
        match begin {
            [0xef, 0xbb, 0xbf, ..] => (Self::Utf8, 3),
            [0xff, 0xfe, ..] => (Self::Utf16(u16::from_le_bytes), 2),
            [0xfe, 0xff, ..] => (Self::Utf16(u16::from_be_bytes), 2),
            [one, 0, other, 0] if *one > 0 && *other > 0 => (Self::Utf16(u16::from_le_bytes), 0),
            [0, one, 0, other] if *one > 0 && *other > 0 => (Self::Utf16(u16::from_be_bytes), 0),
            _ => (Self::Utf8, 0),
        }
    }
}

impl<R: Read> Utf8<R> {
    /// A reader of `source`. Reads nothing yet.
    pub fn new(source: R) -> Self {
        let buffer = || Zeroizing::new(Vec::with_capacity(DECODED_MAX_BYTES));
        let (raw, decoded) = (buffer(), buffer());
        Self { source, encoding: Encoding::Unknown, raw, decoded, taken: 0, ended: false }
    }

    /// Reads and decodes the next chunk.
    fn fill(&mut self) -> io::Result<()> {
        let before = self.raw.len();
        // Unoptimised, `resize` loops over every byte, which takes minutes if the source gives only a few at a time.
        self.raw.extend_from_slice(&ZEROS[before..]);
        let read = self.source.read(&mut self.raw[before..]);
        self.raw.truncate(before + read.as_ref().map_or(0, |read| *read));
        self.ended = read? == 0;
        if let Encoding::Unknown = self.encoding {
            if self.raw.len() < SIGNATURE_BYTES && !self.ended {
                return Ok(());
            }
            let begin = &self.raw[..self.raw.len().min(SIGNATURE_BYTES)];
            let (encoding, mark) = Encoding::of(begin);
            self.encoding = encoding;
            self.raw.drain(..mark);
        }
        self.taken = 0;
        self.decoded.clear();
        match self.encoding {
            Encoding::Utf16(unit) => self.decode(unit),
            Encoding::Unknown | Encoding::Utf8 => {
                std::mem::swap(&mut self.raw, &mut self.decoded);
                Ok(())
            }
        }
    }

    fn decode(&mut self, unit: fn([u8; 2]) -> u16) -> io::Result<()> {
        let (pairs, half) = self.raw.as_chunks::<2>();
        // The second half of a surrogate pair may not be read yet.
        let waits = pairs.last().is_some_and(|last| (0xd800..0xdc00).contains(&unit(*last)));
        let whole = pairs.len() - usize::from(waits && !self.ended);
        if self.ended && !half.is_empty() {
            return Err(malformed());
        }
        for letter in char::decode_utf16(pairs[..whole].iter().map(|pair| unit(*pair))) {
            let mut bytes = Zeroizing::new([0; 4]);
            let letter = letter.map_err(|_| malformed())?;
            self.decoded.extend_from_slice(letter.encode_utf8(&mut *bytes).as_bytes());
        }
        self.raw.drain(..whole * 2);
        Ok(())
    }
}

fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the text begins as UTF-16 but is malformed")
}

impl<R: Read> Read for Utf8<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.taken == self.decoded.len() {
            if self.ended {
                return Ok(0);
            }
            self.fill()?;
        }
        let ready = &self.decoded[self.taken..];
        let length = ready.len().min(buffer.len());
        buffer[..length].copy_from_slice(&ready[..length]);
        self.taken += length;
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns at most so many bytes per read.
    struct ShortReads<'a>(&'a [u8], usize);

    impl Read for ShortReads<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let length = self.1.min(buffer.len()).min(self.0.len());
            buffer[..length].copy_from_slice(&self.0[..length]);
            self.0 = &self.0[length..];
            Ok(length)
        }
    }

    fn read(bytes: &[u8], at_once: usize) -> io::Result<String> {
        let mut text = Vec::new();
        Utf8::new(ShortReads(bytes, at_once)).read_to_end(&mut text)?;
        Ok(String::from_utf8(text).unwrap())
    }

    #[test]
    fn text_is_the_same_however_it_was_saved() {
        let text = "Schlüssel 😀\r\n".repeat(9_000);
        let utf16 = |text: &str, unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect();
        let marked = format!("\u{feff}{text}");
        let saved: [Vec<u8>; 6] = [
            text.clone().into_bytes(),
            marked.clone().into_bytes(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            utf16(&text, u16::to_le_bytes),
            utf16(&text, u16::to_be_bytes),
        ];
        for bytes in saved {
            for at_once in [1, 7, usize::MAX] {
                assert!(read(&bytes, at_once).unwrap() == text, "{:?} {at_once}", &bytes[..4]);
            }
        }
        for short in ["", "a", "\u{feff}", "\u{feff}ab"] {
            assert_eq!(read(short.as_bytes(), 1).unwrap(), short.trim_start_matches('\u{feff}'));
        }
        assert_eq!(read(b"\xff\xfea\0", 1).unwrap(), "a");
    }

    #[test]
    fn half_a_character_is_an_error() {
        for bytes in [b"\xff\xfea\0b".as_slice(), b"\xff\xfe\0\xd8", b"\xff\xfe\0\xdca\0"] {
            assert_eq!(read(bytes, 1).unwrap_err().kind(), io::ErrorKind::InvalidData, "{bytes:?}");
        }
    }
}
