//! The folder `cut-off/`: the keys and changes of log entries that were removed without being applied.
//!
//! Raft removes only entries that were never committed, unless a majority has forgotten them. Then this node may have
//! the last copy of an acknowledged key, and cannot know it. So the keys are written here, sealed as they are, before
//! the log is cut. The `raft` module returns those that the cluster lacks, and removes the file (see
//! `raft::salvage` in the node).
//!
//! The same holds for a revocation. The rows of the entries are laid over the state to find such [changes](strongroom_domain::salvage).

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{fs, io};

use strongroom_domain::computers::Computer;
use strongroom_domain::salvage::unapplied::{Unapplied, UnappliedKey};
use strongroom_domain::salvage::{LostChange, of_unapplied};
use strongroom_domain::state::{Row, StateError, decode_row};
use strongroom_domain::{audit, cluster};
use strongroom_store::StoreError;
use strongroom_store::directory::DataDir;
use strongroom_store::files::{create_dir, entries, remove_durably, unless_gone, write_durably};
use strongroom_store::format::{self, record};
use strongroom_store::log::Log;
use strongroom_store::transaction::Transaction;
use strongroom_store::view::View;
use strongroom_upgrade::{Replay, converted};
use strongroom_values::ids::LogPosition;
use strongroom_values::sealed::sealed_bytes;

use super::entries::collect;

/// Most files of keys, and most of changes. Beyond it the oldest are removed.
pub const FILES_MAX: usize = 512;
/// Approximate bytes of keys in one file.
const FILE_BYTES: usize = 1024 * 1024;
/// Bytes of a key beyond its secret and package, approximately.
const KEY_OVERHEAD_BYTES: usize = 256;
/// Bytes of entries that are read at once.
const READ_BYTES: usize = 4 * 1024 * 1024;
/// Most changes in one file.
const FILE_CHANGES: usize = 1_024;
const KEYS: &str = ".keys";
const CHANGES: &str = ".changes";

/// The folder `cut-off/`. It is made with its first file.
#[derive(Debug, Clone)]
pub struct CutOff {
    path: PathBuf,
}

impl CutOff {
    /// The folder of `directory`.
    pub fn of(directory: &DataDir) -> Self {
        Self { path: directory.cut_off() }
    }

    /// Keeps the keys and changes of the entries of `log` from the index `from` on. `view` is the [loaded](strongroom_upgrade::loaded)
    /// state that the log continues, if that can be read. Durable when this returns. Blocks.
    ///
    /// # Errors
    /// [`StoreError::Log`], [`StoreError::Io`]: the entries must stay in the log.
    pub fn keep(&self, log: &Log, view: Result<View, StoreError>, from: u64) -> Result<(), StoreError> {
        if log.state().map_err(StoreError::Log)?.last.is_none_or(|last| last.index < from) {
            return Ok(());
        }
        // The cluster may drop the data key before the keys are returned. If the state is unreadable, the
        // cluster's later keyring has to do.
        let keyring = view.as_ref().ok().and_then(|view| cluster::keyring(view).ok()?);
        // Entries before `from` that are not applied yet may hold a newer keyring.
        let mut next =
            view.as_ref().map_or(from, |view| view.position().map_or(0, |at| at.index + 1).min(from));
        match view.map_err(StateError::from).and_then(|view| changes_from(log, &view, from)) {
            Ok(Some((position, changes))) => {
                for part in changes.chunks(FILE_CHANGES) {
                    let encoded: Vec<Vec<u8>> = part.iter().map(LostChange::to_bytes).collect();
                    self.write_file(position, &format::encode(&encoded), CHANGES)?;
                }
            }
            Ok(None) => {}
            // A damaged state must not keep the node from following the leader, who repairs it.
            Err(error) => tracing::warn!(
                %error,
                "the node is discarding changes that the leader does not have, and could save only the \
                 recovery keys among them. Check the node's disk"
            ),
        }
        let mut found = Unapplied { keyrings: keyring.into_iter().collect(), keys: Vec::new() };
        loop {
            let records = log.read_blocking(next, u64::MAX, READ_BYTES).map_err(StoreError::Log)?;
            let Some((last, _)) = records.last() else { return Ok(()) };
            next = last.index + 1;
            for (position, record) in &records {
                collect(&mut found, *position, record);
                if position.index < from {
                    found.keys.clear();
                }
            }
            self.write(*last, &found)?;
            found.keys.clear();
        }
    }

    /// Writes what was `found` in entries near `position`, unless it has no keys. Durable when this returns. Blocks.
    pub(super) fn write(&self, position: LogPosition, found: &Unapplied) -> Result<(), StoreError> {
        let mut rest = &found.keys[..];
        while !rest.is_empty() {
            let mut bytes = 0;
            let has_space = |UnappliedKey { key, .. }: &&UnappliedKey| {
                let before = bytes;
                bytes += KEY_OVERHEAD_BYTES + sealed_bytes(&key.sealed, &key.sealed_package);
                before < FILE_BYTES
            };
            let (keys, behind) = rest.split_at(rest.iter().take_while(has_space).count());
            let content =
                record::encode(&Unapplied { keyrings: found.keyrings.clone(), keys: keys.to_vec() });
            self.write_file(position, &content, KEYS)?;
            rest = behind;
        }
        Ok(())
    }

    fn write_file(&self, position: LogPosition, content: &[u8], extension: &str) -> Result<(), StoreError> {
        // A cut that is repeated after a crash writes the same file again.
        let hash = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, content);
        let hash = data_encoding::HEXLOWER.encode(&hash.as_ref()[..8]);
        let LogPosition { term, index } = position;
        let path = self.path.join(format!("{term:020}-{index:020}-{hash}{extension}"));
        create_dir(&self.path).map_err(StoreError::io("creating", &self.path))?;
        self.make_space(extension)?;
        write_durably(&path, content).map_err(StoreError::io("writing", &path))
    }

    /// Removes unfinished files, and the oldest with `extension` beyond the bound.
    fn make_space(&self, extension: &str) -> Result<(), StoreError> {
        let unfinished = entries(&self.path, |name| name.ends_with(".tmp"));
        unfinished
            .map_err(StoreError::io("listing", &self.path))?
            .iter()
            .try_for_each(|path| Self::remove(path))?;
        let mut files = self.files()?;
        files.retain(|file| file.to_string_lossy().ends_with(extension));
        for oldest in &files[..(files.len() + 1).saturating_sub(FILES_MAX)] {
            tracing::error!(
                path = %oldest.display(),
                "the node has too many files of recovery keys that are waiting to be returned to the \
                 cluster, and deletes the oldest. Check in the compliance report that every computer has a \
                 key in escrow"
            );
            Self::remove(oldest)?;
        }
        Ok(())
    }

    /// The files, the oldest first.
    pub fn files(&self) -> Result<Vec<PathBuf>, StoreError> {
        let files = entries(&self.path, |name| name.ends_with(KEYS) || name.ends_with(CHANGES));
        files
            .or_else(|error| unless_gone(error).map(|()| Vec::new()))
            .map_err(StoreError::io("listing", &self.path))
    }

    /// The keys of a file. They may be damaged: compare each with its fingerprint.
    pub fn read(file: &Path) -> Result<Unapplied, StoreError> {
        Self::read_any(file).map(|(keys, _)| keys)
    }

    /// The keys or the changes of a file.
    pub fn read_any(file: &Path) -> Result<(Unapplied, Vec<LostChange>), StoreError> {
        let content = fs::read(file).map_err(StoreError::io("reading", file))?;
        let decode = || -> Result<_, Box<dyn Error + Send + Sync>> {
            if !file.to_string_lossy().ends_with(CHANGES) {
                return Ok((strongroom_upgrade::cut_off_keys(&content)?, Vec::new()));
            }
            let encoded: Vec<Vec<u8>> = format::decode(&content)?;
            let changes = encoded.iter().map(|change| LostChange::from_bytes(change));
            Ok((Unapplied::default(), changes.collect::<Result<_, _>>()?))
        };
        decode().map_err(|error| {
            StoreError::io("reading", file)(io::Error::new(io::ErrorKind::InvalidData, error))
        })
    }

    /// Removes a file.
    pub fn remove(file: &Path) -> Result<(), StoreError> {
        remove_durably(file)
    }
}

/// The position of the first entry from the index `from` on, and the changes that these entries would make.
fn changes_from(
    log: &Log,
    view: &View,
    from: u64,
) -> Result<Option<(LogPosition, Vec<LostChange>)>, StateError> {
    let next = view.position().map_or(0, |applied| applied.index + 1);
    let (mut replay, mut trial, mut first) = (Replay::behind(view), converted(view)?, None);
    for entry in log.entries(next, u64::MAX, READ_BYTES) {
        let (position, record) = entry.map_err(StoreError::Log)?;
        if position.index >= from && first.is_none() {
            first = Some((position, audit::heads(&trial)?));
        }
        replay.include(&mut trial, position, &record)?;
    }
    let Some((position, heads)) = first else { return Ok(None) };
    let access = Vec::from_iter(written(&trial)?.into_iter().map(|computer: Computer| computer.access));
    let before = (heads.audit.sequence, heads.last_stamp);
    Ok(Some((position, of_unapplied(&trial, before, &access, written(&trial)?)?)))
}

fn written<R: Row>(trial: &Transaction) -> Result<Vec<R>, StateError> {
    trial.written().filter(|(key, _)| key[0] == R::TABLE as u8).map(|(_, value)| decode_row(value)).collect()
}
