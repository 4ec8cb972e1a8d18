//! Files for secrets and receipts: written whole or not at all, and readable for their owner only. The file
//! is prepared before the reveal or escrow, so that problems show up before anything irreversible happens.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use strongroom_util::private_file;
use tempfile::NamedTempFile;

use super::{Exit, Failure};

/// What happens to an existing file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IfExists {
    /// The command fails; the file stays as it is.
    Refuse,
    /// The file is replaced.
    Replace,
}

/// A prepared file.
pub(super) struct WholeFile {
    path: PathBuf,
    file: NamedTempFile,
    if_exists: IfExists,
}

impl WholeFile {
    /// Prepares a file at `path`, which the argument `field` named.
    ///
    /// # Errors
    /// [`Exit::Conflict`] if there is a file that must not be replaced, [`Exit::Invalid`] if no file can be
    /// written there.
    pub(super) fn prepare(field: &str, path: &Path, if_exists: IfExists) -> Result<Self, Failure> {
        let failure = |exit, what: String| Failure::new(exit, format!("{field}: {} {what}", path.display()));
        let invalid = |error: io::Error| {
            failure(Exit::Invalid, format!("cannot be created: {error}"))
                .with_hint("check that the directory exists and that you can write to it")
        };
        match fs::symlink_metadata(path) {
            Ok(_) if if_exists == IfExists::Refuse => {
                let what = "already exists and will not be overwritten".to_owned();
                return Err(
                    failure(Exit::Conflict, what).with_hint("choose a file name that does not exist yet")
                );
            }
            Ok(_) if path.is_dir() => {
                return Err(failure(Exit::Invalid, "is a directory. Give the name of a file".to_owned()));
            }
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(invalid(error)),
        }
        let dir = private_file::directory_of(path);
        fs::metadata(dir).map_err(invalid)?;
        // The error is reduced to its kind, because the temporary name would confuse.
        let file = private_file::temporary_file(dir, 0o600)
            .map_err(|error| invalid(io::Error::from(error.kind())))?;
        Ok(Self { path: path.to_owned(), file, if_exists })
    }

    /// Writes the file. Fails and leaves nothing behind if a file that must not be replaced has appeared
    /// since.
    pub(super) fn write(mut self, content: &[u8]) -> io::Result<()> {
        self.file.write_all(content)?;
        self.finish()
    }

    /// The file under its temporary name, for content that comes in pieces.
    #[cfg(unix)]
    pub(super) fn unfinished(&mut self) -> &mut NamedTempFile {
        &mut self.file
    }

    /// Gives the file its name, as [`WholeFile::write`] does.
    pub(super) fn finish(self) -> io::Result<()> {
        // Durable, or a power cut could lose a receipt on which a device relies to encrypt its disk, or a package
        // whose reveal is on record.
        private_file::persist(self.file, &self.path, self.if_exists == IfExists::Replace)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    const CONTENT: [u8; 4] = [0, 159, 146, 150];

    fn new(path: &Path) -> Result<WholeFile, Failure> {
        WholeFile::prepare("--package-out", path, IfExists::Refuse)
    }

    #[test]
    fn it_is_written_whole_for_its_owner_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("package");
        new(&path).unwrap().write(&CONTENT).unwrap();
        assert_eq!(fs::read(&path).unwrap(), CONTENT);
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        WholeFile::prepare("receipt_out", &path, IfExists::Replace).unwrap().write(b"newer").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"newer", "what may be replaced is");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "nothing else is left");
    }

    #[test]
    fn nothing_is_written_over_that_is_not_to_be() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("package");
        let late = new(&path).unwrap();
        fs::write(&path, "precious").unwrap();
        let failure = new(&path).err().unwrap();
        assert_eq!(failure.exit, Exit::Conflict);
        late.write(&CONTENT).unwrap_err();
        assert_eq!(fs::read(&path).unwrap(), b"precious");
        let dangling = dir.path().join("link");
        std::os::unix::fs::symlink(dir.path().join("nowhere"), &dangling).unwrap();
        assert_eq!(new(&dangling).err().unwrap().exit, Exit::Conflict);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2, "nothing else is left");
    }

    #[test]
    fn a_place_where_no_file_can_be_is_found_out_before() {
        let dir = tempfile::tempdir().unwrap();
        let failure = new(&dir.path().join("missing").join("package")).err().unwrap();
        assert_eq!(failure.exit, Exit::Invalid);
        assert!(failure.message.starts_with("--package-out: "), "{failure}");
        let failure = WholeFile::prepare("receipt_out", dir.path(), IfExists::Replace).err().unwrap();
        assert_eq!(failure.exit, Exit::Invalid);
        assert!(failure.message.contains("is a directory"), "{failure}");
    }
}
