//! The file of an import.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use strongroom_import::{ImportError, ImportFormat};
use strongroom_protocol::metadata::TraceId;
use strongroom_values::ids::RequestId;
use strongroom_values::text::Utf8;
use zeroize::Zeroizing;

use super::people::PeopleCounts;
use crate::{Exit, Failure, system};

/// Stands for standard input.
const STANDARD_INPUT: &str = "-";
/// Bytes by which the format of a file is recognised.
const BEGINNING_BYTES: usize = 8 * 1024;

/// The file, which counts how much of it was read.
pub(super) struct SourceFile {
    pub source: Box<dyn Read + Send>,
    /// Its length in bytes, if known.
    pub length: Option<u64>,
    /// The id of its import. An unchanged file has the same one again, so that `--from-line` continues its import.
    pub id: TraceId,
    pub bytes_read: Arc<AtomicU64>,
    /// It is read from a directory. Most of it is known from the last run, and its lines cannot be found again.
    pub is_live: bool,
    /// What has become of the people of the same source, for the summary.
    pub people: Option<PeopleCounts>,
}

impl SourceFile {
    /// The same file with other `options` is another import.
    pub fn open(path: &Path, options: &str) -> Result<Self, Failure> {
        if path == Path::new(STANDARD_INPUT) {
            let source = crate::input::stdin_unbuffered().map_err(|error| unreadable(error.into()))?;
            return Ok(Self::stream(source, false));
        }
        let file = File::open(path).map_err(|error| unreadable(error.into()))?;
        let metadata = file.metadata().map_err(|error| unreadable(error.into()))?;
        let length = metadata.is_file().then_some(metadata.len());
        let version = system::file_version(path, &metadata, options);
        let id = length.and_then(|_| RequestId::derived(&[version.as_bytes()]).to_string().parse().ok());
        Ok(Self { length, id: id.unwrap_or_else(TraceId::draw), ..Self::stream(file, false) })
    }

    /// A source that can be read only once. Each one is a new import.
    pub fn stream(source: impl Read + Send + 'static, is_live: bool) -> Self {
        Self {
            source: Box::new(source),
            length: None,
            id: TraceId::draw(),
            bytes_read: Arc::default(),
            is_live,
            people: None,
        }
    }

    /// The format of the file, by its first line that is no comment.
    pub fn recognise(&mut self) -> Result<ImportFormat, Failure> {
        let mut beginning = Zeroizing::new(Vec::with_capacity(BEGINNING_BYTES + 1));
        let read = self.source.by_ref().take(BEGINNING_BYTES as u64).read_to_end(&mut beginning);
        read.map_err(|error| unreadable(error.into()))?;
        let mut text = Zeroizing::new(Vec::with_capacity(2 * BEGINNING_BYTES));
        // The last character may be cut in two.
        let _ = Utf8::new(beginning.as_slice()).read_to_end(&mut text);
        let mut lines = text.split(|byte| matches!(byte, b'\n' | b'\r')).map(<[u8]>::trim_ascii);
        let first = lines.find(|line| !line.is_empty() && !line.starts_with(b"#")).unwrap_or_default();
        let begins =
            |word: &str| first.get(..word.len()).is_some_and(|own| own.eq_ignore_ascii_case(word.as_bytes()));
        let format = match () {
            () if begins("{") || begins("[") => ImportFormat::Json,
            () if begins("dn:") || begins("version:") => ImportFormat::Ldif,
            () => ImportFormat::Csv,
        };
        let rest = std::mem::replace(&mut self.source, Box::new(io::empty()));
        self.source = Box::new(io::Cursor::new(beginning).chain(rest));
        Ok(format)
    }
}

impl Read for SourceFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(buffer)?;
        self.bytes_read.fetch_add(read as u64, Ordering::Relaxed);
        Ok(read)
    }
}

/// The path is not repeated: it may be a secret that was typed in its place.
pub(super) fn unreadable(error: ImportError) -> Failure {
    match error {
        ImportError::Io(error) => Failure::new(
            Exit::Invalid,
            format!("cannot read the file to import: {error}. Check the path and its permissions"),
        ),
        error => Failure::new(Exit::Invalid, format!("cannot import the file: {error}")),
    }
}
