//! Converts a log of [old entries](OldEntry) into one of decisions.
//!
//! The steps, and the result of a crash after each:
//!
//! 1. Apply the entries that are known to be committed, and take a snapshot. *Crash:* the old log is still in use, and
//!    the conversion goes on from the database or the snapshot.
//! 2. Write a new log that begins at the snapshot. It has the vote, and each remaining entry as the decision that it
//!    comes to, at the same position. *Crash:* the same; the unfinished folder is removed.
//! 3. Exchange the two folders in one step, and remove the old one. *Crash:* the next start removes it.
//!
//! Every node converts its own log. They agree because the rules of old feature levels are still those that made the data.

use std::fs;

use bytes::Bytes;
use strongroom_store::StoreError;
use strongroom_store::directory::DataDir;
use strongroom_store::files::unless_gone;
use strongroom_store::format::Payload;
use strongroom_store::log::Log;
use strongroom_store::log::rewrite::NewLog;
use strongroom_store::state_store::StateStore;
use strongroom_store::transaction::Transaction;
use strongroom_store::view::View;
use strongroom_util::task::spawn_blocking;
use strongroom_values::ids::LogPosition;

use crate::OldEntry;

/// The folder of the new log while it is written, and then of the old one until it is removed.
pub(crate) const ASIDE: &str = "log.upgrade";
/// Bytes of entries that are read at once.
const READ_BYTES: usize = 1024 * 1024;

/// Makes `directory` one of this release, which earlier ones refuse: they cannot read the entries that are written from
/// now on. Also removes what an interrupted conversion has left. Blocks.
///
/// # Errors
/// [`StoreError::Io`].
pub fn take_over(directory: &DataDir) -> Result<(), StoreError> {
    directory.raise_format()?;
    remove_aside(directory)
}

/// Whether `log` must be [converted](convert_log). Blocks.
///
/// # Errors
/// [`StoreError::Log`].
pub fn has_old_entries(log: &Log) -> Result<bool, StoreError> {
    // A log is converted as a whole, so its first entry with a change tells.
    for entry in entries(log, 0, u64::MAX) {
        let (position, record) = entry?;
        if OldEntry::of(position, &record).is_some() {
            return Ok(true);
        }
        if let Ok(Payload::Decision(_)) = Payload::decode(&record) {
            break;
        }
    }
    Ok(false)
}

/// Converts `log`, which must hold the last entry that `state` has applied. Afterwards `log` is no longer that of
/// `directory`, and must be opened again.
///
/// # Errors
/// [`StoreError::Entry`] or [`StoreError::State`] if an entry cannot be executed; otherwise the disk has failed or is
/// full. The old log is then still in use.
pub async fn convert_log(directory: &DataDir, log: &Log, state: &StateStore) -> Result<(), StoreError> {
    apply_committed(log, state).await?;
    let new = blocking(log, state, convert_tail).await?;
    if state.snapshots().newest().and_then(|file| file.position()) < new.purged {
        state.snapshot().await?;
    }
    let (index, uncommitted) = (state.applied_index(), new.entries.len());
    // Nothing may be written to the old log once it has moved.
    log.sync().await.map_err(StoreError::Log)?;
    new.replace(directory, &directory.path().join(ASIDE)).await?;
    tracing::info!(index, uncommitted, "the change log of an earlier release was converted");
    remove_aside(directory)
}

/// Applies the entries of `log` that are known to be committed. The release that wrote them can still go on from there.
///
/// # Errors
/// As [`convert_log`].
pub async fn apply_committed(log: &Log, state: &StateStore) -> Result<(), StoreError> {
    blocking(log, state, |log, state| {
        let end = log.committed().map_err(StoreError::Log)?.map_or(0, |committed| committed.index + 1);
        entries(log, next_index(state), end).try_for_each(|entry| {
            let (position, record) = entry?;
            state.apply(position, converted(state.view()?, position, &record)?)
        })
    })
    .await
}

async fn blocking<T: Send + 'static>(
    log: &Log,
    state: &StateStore,
    work: fn(&Log, &StateStore) -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    let (log, state) = (log.clone(), state.clone());
    spawn_blocking(move || work(&log, &state))
        .await
        .map_err(|panic| StoreError::Stopped(panic.to_string()))?
}

fn next_index(state: &StateStore) -> u64 {
    state.applied().position.map_or(0, |applied| applied.index + 1)
}

fn convert_tail(log: &Log, state: &StateStore) -> Result<NewLog, StoreError> {
    let (mut view, mut tail) = (state.view()?, Vec::new());
    for entry in entries(log, next_index(state), u64::MAX) {
        let (position, record) = entry?;
        let payload = converted(view.clone(), position, &record)?;
        tail.push((position, payload.encode().into()));
        view = view.after([(position, payload)])?;
    }
    let vote = log.vote().map_err(StoreError::Log)?;
    Ok(NewLog { vote, purged: state.applied().position, entries: tail, committed: None })
}

/// The entry in today's form. `view` is the state before it.
fn converted(view: View, position: LogPosition, record: &Bytes) -> Result<Payload, StoreError> {
    let Some(old) = OldEntry::of(position, record) else { return Payload::of_entry(position, record) };
    let mut transaction = Transaction::over(view);
    old.execute(&mut transaction)?;
    Ok(Payload::Decision(transaction.into_decision()))
}

/// The entries of `log` from the index `from` up to, but not including, `to`.
fn entries(log: &Log, from: u64, to: u64) -> impl Iterator<Item = Result<(LogPosition, Bytes), StoreError>> {
    log.entries(from, to, READ_BYTES).map(|entry| entry.map_err(StoreError::Log))
}

/// The old log may have data that is erased later, so it is not kept.
fn remove_aside(directory: &DataDir) -> Result<(), StoreError> {
    let aside = directory.path().join(ASIDE);
    fs::remove_dir_all(&aside).or_else(unless_gone).map_err(StoreError::io("removing", &aside))
}
