//! Removal of large files in small steps.
//!
//! Freeing hundreds of megabytes at once keeps the file system busy, and the disk too if it is told
//! (`discard`). Every fsync waits for the same journal, so an escrow would wait a tenth of a second or more
//! because of an old snapshot. Small steps with pauses between them delay nobody.

use std::fs::{self, OpenOptions};
use std::io;
use std::path::Path;
use std::time::Duration;

/// Bytes freed in one step.
const STEP_BYTES: u64 = 4 * 1024 * 1024;
/// The pause between two steps: some 600 MiB are freed in a second.
const PAUSE: Duration = Duration::from_millis(6);

/// Removes an unused file. Blocks.
///
/// # Errors
/// [`io::Error`], also if the file does not exist.
pub(super) fn remove_file(path: &Path) -> io::Result<()> {
    // A file that cannot be truncated is removed at once: that delays others, but the file must not stay.
    if let Err(error) = shrink(path) {
        tracing::debug!(%error, path = %path.display(), "removed all at once");
    }
    fs::remove_file(path)
}

fn shrink(path: &Path) -> io::Result<()> {
    if !fs::symlink_metadata(path)?.is_file() {
        return Ok(());
    }
    let file = OpenOptions::new().write(true).open(path)?;
    let mut left = file.metadata()?.len();
    while left > STEP_BYTES {
        left -= STEP_BYTES;
        file.set_len(left)?;
        std::thread::sleep(PAUSE);
    }
    Ok(())
}

/// Runs `remove` on a thread of its own. If no thread can be started, the next start removes the files.
pub(super) fn in_background(remove: impl FnOnce() + Send + 'static) {
    let thread = std::thread::Builder::new().name("strongroom-removal".to_owned());
    if let Err(error) = thread.spawn(remove) {
        tracing::warn!(%error, "unused files could not be deleted. The node deletes them at its next start");
    }
}

/// Removes an unused folder and everything in it. Blocks.
pub(super) fn remove_dir(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            remove_dir(&entry.path())?;
        } else {
            remove_file(&entry.path())?;
        }
    }
    fs::remove_dir(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_and_small_files_go_with_their_folder() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("base");
        fs::create_dir_all(path.join("blobs")).unwrap();
        fs::write(path.join("small"), "a").unwrap();
        fs::write(path.join("blobs/empty"), "").unwrap();
        let large = OpenOptions::new().write(true).create_new(true).open(path.join("large")).unwrap();
        large.set_len(3 * STEP_BYTES + 1).unwrap();
        remove_dir(&path).unwrap();
        assert!(!path.exists());
        assert_eq!(large.metadata().unwrap().len(), 1, "the last step is the removal");
        assert!(remove_file(&path).is_err());

        // The target of a link belongs to somebody else.
        let (kept, link) = (root.path().join("kept"), root.path().join("link"));
        fs::write(&kept, "a").unwrap();
        OpenOptions::new().write(true).open(&kept).unwrap().set_len(2 * STEP_BYTES).unwrap();
        std::os::unix::fs::symlink(&kept, &link).unwrap();
        remove_file(&link).unwrap();
        assert_eq!((fs::metadata(&kept).unwrap().len(), link.exists()), (2 * STEP_BYTES, false));
    }
}
