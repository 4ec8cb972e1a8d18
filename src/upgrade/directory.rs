//! Converts the replica of an earlier release into one beside it, in [`upgrade/`](strongroom_store::directory::upgrade).
//!
//! The new state has all of the old log in it, even entries that are not known to be committed. So it is only
//! *provisional*: good enough for the help desk, and for a [proposal](crate::agreement). It stands at the last entry that is
//! known to be committed, so any proposal comes after it.
//!
//! The earlier release can still run on the old files afterwards. Until that ends, each start converts them again.

use strongroom_domain::state::features::FeatureLevel;
use strongroom_domain::state::keyed::KeyedRow as _;
use strongroom_replication::storage::{Keeper, Storage, StorageOptions};
use strongroom_store::StoreError;
use strongroom_store::directory::{DataDir, free_bytes};
use strongroom_store::format::Payload;
use strongroom_store::log::rewrite::NewLog;
use strongroom_store::log::{Log, LogOptions, StoredVote};
use strongroom_store::quarantine::QuarantineNote;
use strongroom_store::replaced::set_database_aside;
use strongroom_store::snapshot::Snapshots;
use strongroom_store::transaction::Transaction;
use strongroom_store::view::View;
use strongroom_values::ids::LogPosition;

use crate::agreement::Standing;
use crate::cut_over::{Conversion, CutOver};
use crate::levels::{Converted, LEVEL_OF_0_4};
use crate::load::bytes_of_lines;
use crate::old_log::OldLog;
use crate::replay::converted_and_counted;
use crate::{OldEntry, Replay, blocking, is_of_earlier_release, loaded};

/// Bytes of entries that are read at once.
const READ_BYTES: usize = 1024 * 1024;
/// Disk space that an upgrade needs at most, in sizes of the rows. There are three snapshots, which are the provisional
/// one, the proposal and the leader's, and two databases of twice that size. Today's rows are up to a quarter larger,
/// without the lines of the audit trail.
const SPACE_FACTOR: u64 = 9;
/// Disk space for the new log.
const SPARE_BYTES: u64 = 64 * 1024 * 1024;

/// Keeps what matters of the entries of a log from some index on. It also gets the loaded state that the log continues.
pub type KeepTail = Box<dyn FnOnce(&Log, View, u64) -> Result<(), StoreError> + Send>;

/// Converts `directory`, if it has an earlier format, and has it use the result.
///
/// # Errors
/// [`StoreError::DiskFull`] before anything is written, if the whole upgrade would not fit. [`StoreError::Entry`] or
/// [`StoreError::State`] if an entry cannot be executed. Otherwise as [`Storage::open`].
pub async fn convert(
    directory: &mut DataDir,
    options: &StorageOptions,
    keeper: &Keeper,
    keep_tail: fn(&DataDir) -> KeepTail,
) -> Result<(), StoreError> {
    if !directory.has_earlier_format()? {
        return Ok(());
    }
    let (vote, conversion) = match open_old(directory, options, keeper).await {
        Ok(old) => {
            let conversion = convert_state(directory, &old, keep_tail).await;
            let closed = old.close().await;
            // A node that has never had an entry has nothing to convert.
            let Some(conversion) = conversion? else {
                return closed.and_then(|()| directory.commit_upgrade());
            };
            (closed.and(old.log.vote().map_err(StoreError::Log))?, conversion)
        }
        Err(error @ StoreError::Unrecoverable { .. }) => {
            tracing::error!(%error, "this node has lost its data, and gets that of the others after the upgrade");
            let vote =
                Log::open(&directory.log(), &LogOptions::default())?.vote().map_err(StoreError::Log)?;
            directory.begin_upgrade()?;
            (vote, Conversion::default())
        }
        Err(error) => return Err(error),
    };
    // The old leader is none of this node's. A log without a vote would count as lost.
    let term = vote.map_or(0, |vote| vote.term).max(conversion.standing.old_end.term).max(1);
    let vote = StoredVote { term, committed: false, node: vote.map_or(0, |vote| vote.node) };
    let log =
        NewLog { vote: Some(vote), purged: conversion.provisional, entries: Vec::new(), committed: None };
    log.create(&directory.log()).await?;
    CutOver::begin(directory, conversion)
}

/// Whether an earlier release has written this state and these log entries. For a directory that no longer says so.
///
/// # Errors
/// [`StoreError::State`].
pub fn is_earlier<'a>(
    state: &View,
    mut log: impl Iterator<Item = (LogPosition, &'a [u8])>,
) -> Result<bool, StoreError> {
    Ok(is_of_earlier_release(state)?
        || log.any(|(position, record)| OldEntry::of(position, record).is_some()))
}

/// Opens the old replica as its own release would.
async fn open_old(
    directory: &DataDir,
    options: &StorageOptions,
    keeper: &Keeper,
) -> Result<Storage, StoreError> {
    let old = Storage::open(directory, options.clone(), keeper.clone()).await?;
    let view = old.state_store.view()?;
    let verified = blocking(move || view.verify()).await;
    // The conversion puts the state in the place of the log, so a state that is in doubt is rebuilt first.
    if (verified.is_ok() && old.quarantine.current().is_none()) || !old.can_rebuild()? {
        return verified.map(|()| old);
    }
    old.close().await?;
    drop(old);
    set_database_aside(directory)?;
    let old = Storage::open(directory, options.clone(), keeper.clone()).await?;
    old.quarantine.lift()?;
    Ok(old)
}

async fn convert_state(
    directory: &mut DataDir,
    old: &Storage,
    keep_tail: fn(&DataDir) -> KeepTail,
) -> Result<Option<Conversion>, StoreError> {
    let (applied, log) = (old.state_store.applied(), old.log.state().map_err(StoreError::Log)?);
    let Some(old_end) = log.last.max(applied.position) else { return Ok(None) };
    let tail_bytes = old.log.bytes_since(applied.position.map(|at| at.index)).map_err(StoreError::Log)?;
    let folder = directory.begin_upgrade()?;
    let view = old.state_store.view()?;
    let line_bytes = blocking(move || Ok(bytes_of_lines(&view)?)).await?;
    let needed = SPACE_FACTOR * (applied.bytes + tail_bytes + line_bytes) + SPARE_BYTES;
    let free = free_bytes(&folder)?;
    if free < needed {
        return Err(StoreError::DiskFull { needed, free });
    }
    // The first entry of a log counts as committed.
    let provisional = log.committed.max(applied.position).unwrap_or_default();
    let quarantine = old.quarantine.current();
    if let Some(quarantine) = quarantine {
        QuarantineNote::open(&directory.quarantine())?.set(quarantine)?;
    }
    let (storage, snapshots, keep_tail) = (old.clone(), directory.snapshots(), keep_tail(directory));
    let old_applied = applied.index();
    let (level, executed) = blocking(move || {
        let view = loaded(&storage.state_store.view()?, &folder)?;
        // The chosen data may lack what follows, and then it comes back as after any change of the leader.
        keep_tail(&storage.log, view.clone(), provisional.index + 1)?;
        let Tail { mut state, membership, level, executed } = execute_tail(&storage.log, &view)?;
        let is_exact = Replay::behind(&view).level == LEVEL_OF_0_4;
        OldLog { applied: old_applied, committed: provisional, end: old_end, is_exact, is_provisional: true }
            .put(&mut state, OldLog::KEY);
        storage.state_store.snapshot_with(&state, provisional, membership, &Snapshots::open(&snapshots)?)?;
        Ok((level, executed))
    })
    .await?;
    tracing::info!(%level, executed, index = old_end.index, "the data of an earlier release was converted");
    let standing = Standing {
        old_end,
        old_applied,
        is_complete: old.doubt.current().is_none() && old.other_history.current().is_none(),
        is_sound: quarantine.is_none(),
        ..Standing::default()
    };
    Ok(Some(Conversion {
        provisional: Some(provisional),
        next: old.next_position()?,
        level: level.0,
        executed,
        standing,
    }))
}

/// An old state after the entries that its release had not executed.
struct Tail {
    state: Transaction,
    /// The last membership among them.
    membership: Option<Vec<u8>>,
    /// The feature level that the old release has reached.
    level: FeatureLevel,
    /// How many of them had commands.
    executed: u64,
}

fn execute_tail(log: &Log, view: &View) -> Result<Tail, StoreError> {
    let (mut state, Converted { ties, proposals }) = converted_and_counted(view)?;
    tracing::info!(
        ties,
        proposals,
        "the users of computers were converted. A user with a tie gets that key, and a proposal gives none until an officer \
         confirms it; `strongroom machine unassigned` lists the computers that need one"
    );
    let (mut replay, mut membership, mut executed) = (Replay::behind(view), None, 0);
    for entry in log.entries(view.position().map_or(0, |at| at.index + 1), u64::MAX, READ_BYTES) {
        let (position, record) = entry.map_err(StoreError::Log)?;
        replay.include(&mut state, position, &record)?;
        executed += u64::from(OldEntry::of(position, &record).is_some());
        if let Ok(Payload::Membership(bytes)) = Payload::decode(&record) {
            membership = Some(bytes.to_vec());
        }
    }
    Ok(Tail { state, membership, level: replay.level, executed })
}
