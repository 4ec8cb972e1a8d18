//! Root may work in a node's data directory, because only root can read an identity that is sealed to the TPM. The
//! node's own user must still be able to start it afterwards.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use strongroom_store::StoreError;
use strongroom_store::directory::{DataDir, holds_data};
use strongroom_store::staging::give_to_owner;
use strongroom_util::error::chain;

use crate::Printer;

/// Gives the files in a data directory to its owner when it is dropped, so also after an error.
pub(super) struct Handover {
    data_dir: PathBuf,
    printer: Printer,
}

impl Handover {
    /// `None` unless root is about to open the directory of another user, in which no node runs.
    pub(super) fn prepare(data_dir: &Path, printer: Printer) -> Option<Self> {
        let is_needed = rustix::process::geteuid().is_root()
            && data_dir.metadata().is_ok_and(|found| found.uid() != 0)
            && !matches!(DataDir::open_to_read(data_dir), Err(StoreError::Locked(_)));
        is_needed.then(|| Self { data_dir: data_dir.to_owned(), printer })
    }
}

impl Drop for Handover {
    fn drop(&mut self) {
        // No node starts on files that are half handed over. If the lock is taken, it is still this process's own.
        let _lock = DataDir::open_to_read(&self.data_dir);
        // A wrong path must not change the owner of other files.
        if holds_data(&self.data_dir)
            && let Err(error) = give_to_owner(&self.data_dir)
        {
            self.printer.note(&format!("warning: {}", chain(&error)));
        }
    }
}
