//! The folder `cut-off/`: the keys of log entries that were removed without being applied.
//!
//! Raft removes only entries that were never committed, unless a majority has forgotten them. Then this node may have
//! the last copy of an acknowledged key, and cannot know it. So the keys are written here, sealed as they are, before
//! the log is cut. The `raft` module returns those that the cluster lacks, and removes the file (see
//! `raft::disk_loss::salvage` in the node).

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use strongroom_domain::apply::sealed_bytes;
use strongroom_domain::latest::Command;
use strongroom_domain::lookup;
use strongroom_domain::records::LogPosition;
use strongroom_domain::unapplied::{Unapplied, UnappliedKey};

use super::StoreError;
use super::directory::DataDir;
use super::files::{create_dir, entries, remove_durably, unless_gone, write_durably};
use super::format::{self, Payload};
use super::log::Log;
use super::state_store::StateStore;

/// Most files. Beyond it the oldest are removed.
pub const FILES_MAX: usize = 512;
/// Approximate bytes of keys in one file.
const FILE_BYTES: usize = 1024 * 1024;
/// Bytes of a key beyond its secret and package, approximately.
const KEY_OVERHEAD_BYTES: usize = 256;
/// Bytes of entries that are read at once.
const READ_BYTES: usize = 4 * 1024 * 1024;
const EXTENSION: &str = ".keys";

/// The folder `cut-off/`. It is made with its first file.
#[derive(Debug, Clone)]
pub struct CutOff {
    path: PathBuf,
}

impl CutOff {
    /// The folder of `directory`.
    pub fn of(directory: &DataDir) -> Self {
        Self { path: directory.path().join("cut-off") }
    }

    /// Keeps the keys of the entries of `log` from the index `from` on. Durable when this returns. Blocks.
    ///
    /// # Errors
    /// [`StoreError::Log`], [`StoreError::Io`]: the entries must stay in the log.
    pub fn keep(&self, log: &Log, state_store: &StateStore, from: u64) -> Result<(), StoreError> {
        if log.state().map_err(StoreError::Log)?.last.is_none_or(|last| last.index < from) {
            return Ok(());
        }
        // Entries before `from` that are not applied yet may hold a newer keyring.
        let mut next = state_store.applied().position.map_or(0, |applied| applied.index + 1).min(from);
        // The cluster may drop the data key before the keys are returned. If the state is unreadable, the
        // cluster's later keyring has to do.
        let keyring = state_store.view().ok().and_then(|view| lookup::keyring(&view).ok()?);
        let mut found = Unapplied { keyrings: keyring.into_iter().collect(), keys: Vec::new() };
        loop {
            let records = log.read_blocking(next, u64::MAX, READ_BYTES).map_err(StoreError::Log)?;
            let Some((last, _)) = records.last() else { return Ok(()) };
            next = last.index + 1;
            for (position, record) in &records {
                for command in commands_in(record) {
                    if position.index < from {
                        found.collect_keyring(&command)
                    } else {
                        found.collect(*position, &command)
                    }
                }
            }
            self.write(&found)?;
            found.keys.clear();
        }
    }

    /// Writes `found`, unless it has no keys. Durable when this returns. Blocks.
    pub(super) fn write(&self, found: &Unapplied) -> Result<(), StoreError> {
        let mut rest = &found.keys[..];
        while let Some(first) = rest.first() {
            let mut bytes = 0;
            let has_space = |UnappliedKey { key, .. }: &&UnappliedKey| {
                let before = bytes;
                bytes += KEY_OVERHEAD_BYTES + sealed_bytes(&key.sealed, &key.sealed_package);
                before < FILE_BYTES
            };
            let (keys, behind) = rest.split_at(rest.iter().take_while(has_space).count());
            let content =
                format::encode(&Unapplied { keyrings: found.keyrings.clone(), keys: keys.to_vec() });
            // A cut that is repeated after a crash writes the same file again.
            let hash = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &content);
            let hash = data_encoding::HEXLOWER.encode(&hash.as_ref()[..8]);
            let LogPosition { term, index } = first.key.position;
            let path = self.path.join(format!("{term:020}-{index:020}-{hash}{EXTENSION}"));
            create_dir(&self.path).map_err(StoreError::io("creating", &self.path))?;
            self.make_space()?;
            write_durably(&path, &content).map_err(StoreError::io("writing", &path))?;
            rest = behind;
        }
        Ok(())
    }

    /// Removes unfinished files, and the oldest beyond the bound.
    fn make_space(&self) -> Result<(), StoreError> {
        let unfinished = entries(&self.path, |name| name.ends_with(".tmp"));
        unfinished
            .map_err(StoreError::io("listing", &self.path))?
            .iter()
            .try_for_each(|path| Self::remove(path))?;
        let files = self.files()?;
        for oldest in &files[..(files.len() + 1).saturating_sub(FILES_MAX)] {
            tracing::error!(path = %oldest.display(), "too many keys were cut off the log: the oldest are given up");
            Self::remove(oldest)?;
        }
        Ok(())
    }

    /// The files, the oldest first.
    pub fn files(&self) -> Result<Vec<PathBuf>, StoreError> {
        let files = entries(&self.path, |name| name.ends_with(EXTENSION));
        files
            .or_else(|error| unless_gone(error).map(|()| Vec::new()))
            .map_err(StoreError::io("listing", &self.path))
    }

    /// The content of a file. Its keys may be damaged: compare each with its fingerprint.
    pub fn read(file: &Path) -> Result<Unapplied, StoreError> {
        let content = fs::read(file).map_err(StoreError::io("reading", file))?;
        format::decode(&content).map_err(|error| {
            StoreError::io("reading", file)(std::io::Error::new(std::io::ErrorKind::InvalidData, error))
        })
    }

    /// Removes a file.
    pub fn remove(file: &Path) -> Result<(), StoreError> {
        remove_durably(file)
    }
}

/// Those commands of a log record that this release can decode.
pub(super) fn commands_in(record: &Bytes) -> Vec<Command> {
    let Ok(Payload::Commands(commands)) = Payload::decode(record) else { return Vec::new() };
    commands.into_iter().filter_map(|command| format::decode_command(command).ok()).collect()
}
