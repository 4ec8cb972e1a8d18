//! Exports of the audit trail in files.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use strongroom_protocol::signed::checkpoint::{CHECKPOINT_TYPE, Checkpoint};
use strongroom_trail::ChainHead;
use strongroom_trail::line::{LINE_MAX_BYTES, RECORD_TYPE, last_expired_in, link};
use strongroom_values::ids::ClusterId;

use crate::lines::FileLines;
use crate::output::shown_path;
use crate::{Exit, Failure};

/// Opens an export to read its lines.
pub(super) fn open(path: &Path) -> Result<FileLines<File>, Failure> {
    let file = File::open(path).map_err(|error| unreadable(path, &error))?;
    Ok(FileLines::new(file, LINE_MAX_BYTES))
}

/// Whether a line claims to be a checkpoint.
pub(super) fn is_checkpoint(line: &[u8]) -> bool {
    is_of_type(line, CHECKPOINT_TYPE)
}

fn is_of_type(line: &[u8], name: &str) -> bool {
    let rest = line.strip_prefix(b"{\"type\":\"").and_then(|rest| rest.strip_prefix(name.as_bytes()));
    rest.is_some_and(|rest| rest.starts_with(b"\""))
}

/// The record before the first one in `files`, if one of their records says that the trail has expired up to it.
/// Otherwise zeros. This does not check the chain.
pub(super) fn expired_before(files: &[PathBuf]) -> Result<ChainHead, Failure> {
    let mut before = None;
    for path in files {
        let mut lines = open(path)?;
        while let Some(line) = lines.next().map_err(|error| unreadable(path, &error))? {
            let text = String::from_utf8_lossy(&line.text);
            match before {
                None if is_checkpoint(&line.text) => {}
                None => match link(&text) {
                    Ok(first) if first.sequence > 1 => {
                        before = Some(ChainHead { sequence: first.sequence - 1, hash: first.previous });
                    }
                    _ => return Ok(ChainHead::default()),
                },
                Some(before) if last_expired_in(&text) == Some(before) => return Ok(before),
                Some(_) => {}
            }
        }
    }
    Ok(ChainHead::default())
}

/// How far an earlier export came.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ExportedSoFar {
    /// The last record; zeros if there is none.
    pub(super) head: ChainHead,
    /// The cluster in the last checkpoint.
    pub(super) cluster: Option<ClusterId>,
    /// Bytes of complete lines. A last line without an end was cut off while it was written.
    pub(super) whole_bytes: u64,
    /// All bytes.
    pub(super) bytes: u64,
}

/// Finds the end of the export in `file`.
///
/// # Errors
/// [`Exit::Invalid`] if the file cannot be read or is no export, [`Exit::Failed`] if its last record is not
/// genuine.
pub(super) fn exported_so_far(file: File, path: &Path) -> Result<ExportedSoFar, Failure> {
    let mut lines = FileLines::new(file, LINE_MAX_BYTES);
    let mut so_far = ExportedSoFar::default();
    let (mut last, mut checkpoint) = (None, Vec::new());
    while let Some(line) = lines.next().map_err(|error| unreadable(path, &error))? {
        so_far.bytes += line.bytes;
        if !line.is_complete {
            break;
        }
        so_far.whole_bytes += line.bytes;
        if is_of_type(&line.text, RECORD_TYPE) {
            last = Some(line.text);
        } else if is_checkpoint(&line.text) {
            checkpoint = line.text;
        } else {
            return Err(not_an_export(path));
        }
    }
    so_far.cluster = Checkpoint::parse(&String::from_utf8_lossy(&checkpoint)).ok().map(|last| last.cluster);
    if let Some(last) = last {
        let record = link(&String::from_utf8_lossy(&last)).ok().filter(|record| record.genuine);
        let record = record.ok_or_else(|| {
            Failure::failed(format!(
                "cannot append to {}, because its last audit record is damaged or was altered",
                path.display()
            ))
            .with_hint(
                "run `strongroom audit verify FILE` to find the first bad record, and export to a new file",
            )
        })?;
        so_far.head = ChainHead { sequence: record.sequence, hash: record.hash };
    } else if so_far.whole_bytes == 0 && so_far.bytes > LINE_MAX_BYTES as u64 {
        return Err(not_an_export(path));
    }
    Ok(so_far)
}

pub(super) fn not_an_export(path: &Path) -> Failure {
    Failure::new(Exit::Invalid, format!("{} is not an export of the audit trail", shown_path(path)))
        .with_hint("use a file that `strongroom audit export` has written")
}

pub(super) fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::new(
        Exit::Invalid,
        format!("cannot open or read {}: {error}. Check the path and its permissions", shown_path(path)),
    )
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    const GOLDEN: &str = include_str!("../../domain/trail/testdata/export.jsonl");

    fn so_far(content: &[u8]) -> Result<ExportedSoFar, Failure> {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(content).unwrap();
        exported_so_far(file.reopen().unwrap(), Path::new("x"))
    }

    #[test]
    fn an_export_continues_after_its_last_complete_line() {
        let last = GOLDEN.lines().last().unwrap();
        let sequence = GOLDEN.lines().count() as u64;
        let whole = so_far(GOLDEN.as_bytes()).unwrap();
        assert_eq!(whole.head, ChainHead { sequence, hash: link(last).unwrap().hash });
        assert_eq!((whole.whole_bytes, whole.bytes), (GOLDEN.len() as u64, GOLDEN.len() as u64));

        // Wherever the last line was cut off, the export continues after the one before it.
        let before = GOLDEN.len() - last.len() - 1;
        for cut in [before, before + 1, before + 20, GOLDEN.len() - 1] {
            let part = so_far(&GOLDEN.as_bytes()[..cut]).unwrap();
            let found = (part.head.sequence, part.whole_bytes, part.bytes);
            assert_eq!(found, (sequence - 1, before as u64, cut as u64));
        }
        assert_eq!(so_far(b"").unwrap(), ExportedSoFar::default());
    }

    #[test]
    fn a_file_that_is_no_export_is_not_written_to() {
        for (content, exit) in [
            ("hello\n".to_owned(), Exit::Invalid),
            ("{\"type\":\"recording\"}\n".to_owned(), Exit::Invalid),
            (GOLDEN.replace("desk1", "desk2"), Exit::Failed),
            ("x".repeat(LINE_MAX_BYTES + 9), Exit::Invalid),
        ] {
            assert_eq!(so_far(content.as_bytes()).unwrap_err().exit, exit);
        }
    }
}
