//! Private files where permissions are access lists, which a file inherits from its folder.

use std::fs::Metadata;
use std::io;
use std::path::Path;

use tempfile::NamedTempFile;

/// The rule for private files. It accepts every file.
#[derive(Debug, Clone)]
pub struct PermissionRule;

impl PermissionRule {
    /// The rule for this process.
    pub fn this_process() -> Self {
        Self
    }

    /// Always `None`: a file has no mode that could expose it.
    pub fn exposed(&self, _path: &Path, _metadata: &Metadata) -> Option<u32> {
        None
    }
}

/// Makes a directory for private files, and its parents, unless it exists.
pub fn create_directory(path: &Path) -> io::Result<()> {
    std::fs::create_dir_all(path)
}

pub(super) fn temporary_file(directory: &Path, _mode: u32) -> io::Result<NamedTempFile> {
    NamedTempFile::new_in(directory)
}

/// `File::open` cannot open a directory here. After a power loss a file is whole, but may be the previous one.
pub(super) fn sync_directory(_directory: &Path) -> io::Result<()> {
    Ok(())
}
