//! The file of many keys, which grows page by page and can be continued after a crash.
//!
//! The keys go only into that file. Beside it, `NAME.progress` has a line for each page, until the file is whole. The line
//! is durable before its page is written, so a page that is in the file is never revealed again. Only the last line can
//! lack its page.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use serde_json::json;
use strongroom_protocol::proto::{AskManyRequest, LeftOutKey, RevealManyResponse};
use strongroom_util::private_file;
use strongroom_values::secret::Secret;
use zeroize::Zeroizing;

use crate::lines::FileLines;
use crate::output::shown_path;
use crate::whole_file::{IfExists, WholeFile};
use crate::{Exit, Failure};

/// The advice for a file that the system does not let us write.
const CHECK_FOLDER: &str =
    "check that the folder exists, is writable and has free space. Then run the same command again";

/// Longest line of the progress file.
const STEP_MAX_BYTES: usize = 16 * 1024 * 1024;

/// What a file is for. Another command must not continue it.
#[derive(Clone)]
pub(super) struct Purpose {
    /// The argument that names the file, and so its form.
    field: &'static str,
    digest: String,
}

/// An open file of keys. No other process writes it.
pub(super) struct KeyFile {
    path: PathBuf,
    purpose: Purpose,
    file: File,
    progress: File,
    steps: Vec<Step>,
}

/// One page in the file.
#[derive(Serialize, Deserialize)]
struct Step {
    purpose: String,
    bytes: u64,
    sha256: String,
    keys: u64,
    machines: u64,
    left_out: Vec<LeftOut>,
    /// The cursor of the next page; empty after the last.
    next: String,
}

/// A machine or a key that the file lacks. Scripts rely on the names.
#[derive(Serialize, Deserialize)]
pub(super) struct LeftOut {
    pub(super) machine: String,
    key_id: Option<String>,
    cause: String,
    pub(super) why: String,
}

impl Purpose {
    pub(super) fn new(field: &'static str, ask: &AskManyRequest) -> Self {
        let all = json!([field, ask.reason, ask.machines, ask.pattern, ask.group, ask.unit]);
        Self { field, digest: sha256(all.to_string().as_bytes()) }
    }

    /// The option that names the file. `field` itself is part of the digest in progress files.
    fn option(&self) -> String {
        format!("--{}", self.field.replace('_', "-"))
    }

    fn failure(&self, exit: Exit, path: &Path, what: impl std::fmt::Display) -> Failure {
        Failure::new(
            exit,
            format!("{}: cannot write the keys to {}: {what}", self.option(), shown_path(path)),
        )
    }

    fn conflict(&self, path: &Path, what: &str) -> Failure {
        self.failure(Exit::Conflict, path, what).with_hint("choose a file name that does not exist yet")
    }
}

impl KeyFile {
    /// The file that an earlier run has begun at `path`. If there is none, checks that a new one can be made.
    pub(super) fn resume(path: &Path, purpose: &Purpose) -> Result<Option<Self>, Failure> {
        if path.exists() && progress_path(path).exists() {
            return Self::open(path, purpose).map(Some);
        }
        WholeFile::prepare(&purpose.option(), path, IfExists::Refuse).map(|_| None)
    }

    /// Makes the file, or opens it and removes a page that is not whole. Any other file stays as it is.
    pub(super) fn open(path: &Path, purpose: &Purpose) -> Result<Self, Failure> {
        let failed = |error: io::Error| purpose.failure(Exit::Failed, path, error).with_hint(CHECK_FOLDER);
        let beside = progress_path(path);
        let mut progress = open_private(&beside).map_err(failed)?;
        // Some network drives have no locks.
        if matches!(progress.try_lock(), Err(fs::TryLockError::WouldBlock)) {
            return Err(purpose.conflict(path, "another command is writing to that file"));
        }
        let mut lines = read_steps(&progress).map_err(failed)?.ok_or_else(|| {
            purpose.conflict(&beside, "that file exists and is not a progress file of `strongroom reveal`")
        })?;
        if !path.exists() {
            lines.clear();
        }
        if lines.iter().any(|(step, _)| step.purpose != purpose.digest) {
            return Err(purpose.conflict(
                path,
                "that file was started with other computers, another reason or another format",
            ));
        }
        let mut file = open_private(path).map_err(failed)?;
        if private_file::check(path, &file).is_err() {
            return Err(purpose.conflict(path, "other users can read that file"));
        }
        let (length, mut whole) = (file.metadata().map_err(failed)?.len(), 0);
        for (step, _) in &lines {
            if !step.is_next_in(&mut file, length).map_err(failed)? {
                break;
            }
            whole += 1;
        }
        if whole + 1 < lines.len() || length > lines.iter().map(|(step, _)| step.bytes).sum::<u64>() {
            return Err(purpose.conflict(path, "that file was modified after the command was interrupted"));
        }
        lines.truncate(whole);
        cut(&mut file, lines.iter().map(|(step, _)| step.bytes).sum()).map_err(failed)?;
        cut(&mut progress, lines.iter().map(|(_, bytes)| bytes).sum()).map_err(failed)?;
        let steps = lines.into_iter().map(|(step, _)| step).collect();
        Ok(Self { path: path.to_owned(), purpose: purpose.clone(), file, progress, steps })
    }

    /// The cursor of the page that comes next: empty for the first, and `None` if the file is whole.
    pub(super) fn cursor(&self) -> Option<String> {
        self.steps
            .last()
            .map_or(Some(String::new()), |last| (!last.next.is_empty()).then(|| last.next.clone()))
    }

    pub(super) fn keys(&self) -> u64 {
        self.steps.iter().map(|step| step.keys).sum()
    }

    pub(super) fn machines(&self) -> u64 {
        self.steps.iter().map(|step| step.machines).sum()
    }

    /// Adds `part`, which is the text of `page`.
    pub(super) fn append(&mut self, page: &RevealManyResponse, part: &Secret) -> Result<(), Failure> {
        let step = Step {
            purpose: self.purpose.digest.clone(),
            bytes: part.expose().len() as u64,
            sha256: sha256(part.expose()),
            keys: page.keys.len() as u64,
            machines: page.page_machines,
            left_out: page.left_out.iter().map(LeftOut::from).collect(),
            next: page.next.clone(),
        };
        let line = format!("{}\n", json!(step));
        let written = write_durably(&mut self.progress, line.as_bytes())
            .and_then(|()| write_durably(&mut self.file, part.expose()));
        if let Err(error) = written {
            // Somebody may use the file as it is, and half a row is a wrong key. If this fails too, the next run cuts it.
            let _ = cut(&mut self.file, self.steps.iter().map(|step| step.bytes).sum());
            return Err(self.purpose.failure(Exit::Failed, &self.path, error).with_hint(CHECK_FOLDER));
        }
        self.steps.push(step);
        Ok(())
    }

    /// Closes the whole file. Returns what all its runs have left out.
    pub(super) fn finish(self) -> Vec<LeftOut> {
        // If it stays, the next run finds the file whole, and tries again.
        let _ = fs::remove_file(progress_path(&self.path));
        self.steps.into_iter().flat_map(|step| step.left_out).collect()
    }
}

impl Step {
    /// Whether the next bytes of `file`, which has `length` in all, are this page.
    fn is_next_in(&self, file: &mut File, length: u64) -> io::Result<bool> {
        if self.bytes > length.saturating_sub(file.stream_position()?) {
            return Ok(false);
        }
        let mut page = Zeroizing::new(vec![0_u8; self.bytes as usize]);
        file.read_exact(page.as_mut_slice())?;
        Ok(sha256(&page) == self.sha256)
    }
}

impl From<&LeftOutKey> for LeftOut {
    fn from(left: &LeftOutKey) -> Self {
        let LeftOutKey { machine, key_id, cause, why } = left.clone();
        Self { machine, key_id: Some(key_id).filter(|id| !id.is_empty()), cause, why }
    }
}

/// The complete lines of a progress file, each with its length; `None` if one of them is no step.
fn read_steps(progress: &File) -> io::Result<Option<Vec<(Step, u64)>>> {
    let (mut lines, mut steps) = (FileLines::new(progress, STEP_MAX_BYTES), Vec::new());
    while let Some(line) = lines.next()?.filter(|line| line.is_complete) {
        let Ok(step) = serde_json::from_slice(&line.text) else { return Ok(None) };
        steps.push((step, line.bytes));
    }
    Ok(Some(steps))
}

fn progress_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".progress");
    name.into()
}

/// Opens a file. If there is none, it is made empty, for its owner only.
fn open_private(path: &Path) -> io::Result<File> {
    match private_file::write(path, b"", 0o600, false) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => File::options().read(true).write(true).open(path),
    }
}

fn cut(file: &mut File, bytes: u64) -> io::Result<()> {
    file.set_len(bytes)?;
    file.seek(SeekFrom::End(0))?;
    file.sync_data()
}

fn write_durably(file: &mut File, bytes: &[u8]) -> io::Result<()> {
    file.write_all(bytes)?;
    file.sync_data()
}

fn sha256(bytes: &[u8]) -> String {
    HEXLOWER.encode(digest(&SHA256, bytes).as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn purpose(reason: &str) -> Purpose {
        Purpose::new("csv_out", &AskManyRequest { reason: reason.to_owned(), ..Default::default() })
    }

    /// Leaves a file with the pages `one` and `two`, and more to come.
    fn interrupt(path: &Path) {
        let mut file = KeyFile::open(path, &purpose("outage")).unwrap();
        for text in ["one", "two"] {
            let left_out = vec![LeftOutKey { machine: text.to_owned(), ..Default::default() }];
            let page = RevealManyResponse { next: text.to_owned(), left_out, ..Default::default() };
            file.append(&page, &format!("{text}\n").into()).unwrap();
        }
    }

    #[test]
    fn a_crash_at_any_byte_of_a_page_costs_only_that_page() {
        let dir = tempfile::tempdir().unwrap();
        for length in 4..=8 {
            let path = dir.path().join(format!("{length}.csv"));
            interrupt(&path);
            File::options().write(true).open(&path).unwrap().set_len(length).unwrap();
            let mut file = KeyFile::resume(&path, &purpose("outage")).unwrap().unwrap();
            let kept: &[&str] = if length == 8 { &["one", "two"] } else { &["one"] };
            assert_eq!(file.cursor().as_deref(), kept.last().copied());
            file.append(&RevealManyResponse::default(), &"end".to_owned().into()).unwrap();
            assert_eq!(file.cursor(), None);
            assert_eq!(Vec::from_iter(file.finish().into_iter().map(|left| left.machine)), kept);
            assert_eq!(fs::read_to_string(&path).unwrap(), format!("{}\nend", kept.join("\n")));
            assert!(!progress_path(&path).exists());
        }
    }

    #[test]
    fn a_file_that_was_changed_or_is_of_another_command_is_not_touched() {
        let dir = tempfile::tempdir().unwrap();
        let cases = [("outage", "ONE\ntwo\n"), ("outage", "one\ntwo\nmine"), ("other", "one\ntwo\n")];
        for (number, (reason, content)) in cases.into_iter().enumerate() {
            let path = dir.path().join(format!("{number}.csv"));
            interrupt(&path);
            fs::write(&path, content).unwrap();
            assert_eq!(KeyFile::resume(&path, &purpose(reason)).err().unwrap().exit, Exit::Conflict);
            assert_eq!(fs::read_to_string(&path).unwrap(), content);
        }
    }

    #[test]
    fn two_commands_do_not_write_one_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys.csv");
        let _first = KeyFile::open(&path, &purpose("outage")).unwrap();
        assert_eq!(KeyFile::resume(&path, &purpose("outage")).err().unwrap().exit, Exit::Conflict);
    }
}
