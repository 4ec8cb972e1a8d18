//! Credential files: bounded reads, and writes that are private from the start and whole after a power loss.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use strongroom_util::private_file::{self, NotPrivate};
use zeroize::Zeroizing;

use super::error::TlsError;

/// Most bytes read from one file. Enough for a revocation list of some hundred thousand entries.
pub(super) const FILE_MAX_BYTES: u64 = 16 * 1024 * 1024;
/// The mode of certificates and revocation lists, which anybody may read.
pub(super) const PUBLIC_MODE: u32 = 0o644;
/// The mode of private keys.
pub(super) const PRIVATE_MODE: u32 = 0o600;

/// Attaches the path to an I/O error.
pub(super) fn at(path: &Path) -> impl FnOnce(io::Error) -> TlsError {
    let path = path.to_owned();
    move |source| match source.kind() {
        io::ErrorKind::AlreadyExists => TlsError::Exists { path },
        _ => TlsError::File { path, source },
    }
}

/// The content of a file.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    let mut file = File::open(path).map_err(at(path))?;
    let mut content = Vec::new();
    read_bounded(&mut file, &mut content).map_err(at(path))?;
    Ok(content)
}

/// The content of a file that may be missing.
pub(super) fn read_if_present(path: &Path) -> Result<Option<Vec<u8>>, TlsError> {
    match read(path) {
        Err(TlsError::File { source, .. }) if source.kind() == io::ErrorKind::NotFound => Ok(None),
        content => content.map(Some),
    }
}

/// The content of a private key file. Others must not be able to read it, see
/// [`private_file`](strongroom_util::private_file). Checks the open file, not the path, so the checked file is the one
/// that is read.
pub fn read_private(path: &Path) -> Result<Zeroizing<Vec<u8>>, TlsError> {
    let mut file = File::open(path).map_err(at(path))?;
    let metadata = file.metadata().map_err(at(path))?;
    private_file::check(path, &file).map_err(|refusal| match refusal {
        NotPrivate::Mode(mode) => TlsError::KeyExposed { path: path.to_owned(), mode },
        NotPrivate::Other(error) => at(path)(error),
    })?;
    // With the full capacity from the start: a vector that grows leaves unwiped copies of the key.
    let room = usize::try_from(metadata.len().min(FILE_MAX_BYTES)).unwrap_or(0) + 1;
    let mut content = Zeroizing::new(Vec::with_capacity(room));
    read_bounded(&mut file, &mut content).map_err(at(path))?;
    Ok(content)
}

fn read_bounded(file: &mut File, content: &mut Vec<u8>) -> io::Result<()> {
    let read = file.take(FILE_MAX_BYTES + 1).read_to_end(content)?;
    if read as u64 > FILE_MAX_BYTES {
        return Err(io::Error::new(
            io::ErrorKind::FileTooLarge,
            format!(
                "the file is larger than the limit of {FILE_MAX_BYTES} bytes. Check that the path names \
                 the right file"
            ),
        ));
    }
    Ok(())
}

/// Makes a directory for private files, and its parents, unless it exists.
pub(super) fn create_directory(path: &Path) -> Result<(), TlsError> {
    if path.as_os_str().is_empty() {
        return Ok(());
    }
    private_file::create_directory(path).map_err(at(path))
}

/// Writes a new file.
pub(super) fn create(path: &Path, content: &[u8], mode: u32) -> Result<(), TlsError> {
    private_file::write(path, content, mode, false).map_err(at(path))
}

/// Replaces the content of a file. A reader sees the old or the new content, never a part, also after a power
/// loss.
pub(super) fn replace(path: &Path, content: &[u8], mode: u32) -> Result<(), TlsError> {
    private_file::write(path, content, mode, true).map_err(at(path))
}
