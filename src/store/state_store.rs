//! The replicated state of this node: the memtable over the database, changed by one entry after the other.
//!
//! An entry takes effect in one step, in memory: its rows, its position and the digest. In the background,
//! the flusher moves the rows of whole entries to the database. So the database always stands at the end of
//! an entry, and whatever a crash leaves of it, replaying the log from there restores the state.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use strongroom_util::mutex::lock;
use strongroom_util::opaque::OpaqueArc;
use strongroom_values::ids::LogPosition;
use tokio::sync::oneshot;

use super::applied::Applied;
use super::changed::ChangedKeys;
use super::compaction::{Compaction, CompactionLimits};
use super::database_dir::DatabaseDir;
use super::decision::Decision;
use super::digest::Digest;
use super::export::RowSink;
use super::flusher::{Done, Flusher, FlusherTask};
use super::format::Payload;
use super::log::Log;
use super::rebuild::{open_current, use_or_rebuild};
use super::replaced::HasMore;
use super::scan::ScanLimits;
use super::scrub::Scrub;
use super::shared::SharedState;
use super::snapshot::{SnapshotFile, Snapshots};
use super::view::{View, check_follows};
use super::{StoreError, database};
use crate::metrics::{Reader, SnapshotAction, StateStoreMetrics, StateWork};

/// Use of the memtable, in percent, past which an entry may have to wait for the database.
const APPLIES_AT_ONCE_MAX_PERCENT: usize = 50;
/// Bytes of entries read at once when the log is applied over a replaced state.
const REPLAY_MAX_BYTES: usize = 1024 * 1024;

/// Sizes and waits of a [`StateStore`]; smaller in tests.
#[derive(Debug, Clone)]
pub struct StateStoreOptions {
    /// Memory of sled's page cache, in bytes; its own default is a gigabyte. During a compaction there are
    /// two.
    pub cache_bytes: u64,
    /// Bounds of a compaction of the database.
    pub compaction_limits: CompactionLimits,
    /// How long the flusher waits for a generation to fill, before it drains what there is. Until then the rows are in the log
    /// and in memory. Each drain rewrites a whole block for every random key, so fewer drains write much less.
    pub drain_every: Duration,
    /// Whether an entry must follow the last one without a gap. Only openraft's test suite, which applies
    /// single entries of a log, switches this off.
    pub every_entry: bool,
    /// Memory of the memtable at which its rows go to the database, in bytes. The more there are, the more of
    /// them share a block, and the longer a restart replays the log.
    pub generation_max_bytes: usize,
    /// The metrics it updates.
    pub metrics: StateStoreMetrics,
    /// Memory of the memtable, in bytes. Past it, applying waits for the database.
    pub overlay_max_bytes: usize,
    /// Bounds of a scan for a snapshot or a report.
    pub scan_limits: ScanLimits,
    /// How long the flusher waits for old views, before it answers [`StoreError::Busy`].
    pub view_patience: Duration,
}

impl Default for StateStoreOptions {
    fn default() -> Self {
        Self {
            cache_bytes: 32 * 1024 * 1024,
            compaction_limits: CompactionLimits::default(),
            drain_every: Duration::from_secs(10),
            every_entry: true,
            generation_max_bytes: 16 * 1024 * 1024,
            metrics: StateStoreMetrics::default(),
            overlay_max_bytes: 64 * 1024 * 1024,
            scan_limits: ScanLimits::default(),
            view_patience: Duration::from_secs(10),
        }
    }
}

impl StateStoreOptions {
    /// The defaults, with generations of 12 to 20 MiB depending on the node. All replicas apply the same rows, so with
    /// equal sizes they would all write to their databases at the same moment, and every quorum would be slow meanwhile.
    #[must_use]
    pub fn staggered(node_id: u64) -> Self {
        const MEBIBYTES: [usize; 5] = [12, 14, 16, 18, 20];
        let mebibytes = MEBIBYTES[(node_id % 5) as usize];
        Self { generation_max_bytes: mebibytes * 1024 * 1024, ..Self::default() }
    }
}

/// Sizes of a state store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateStoreStats {
    /// Approximate memory of the memtable, in bytes.
    pub overlay_bytes: usize,
    /// The bound of that memory, past which applying waits.
    pub overlay_max_bytes: usize,
    /// Rows in the memtable.
    pub overlay_rows: usize,
    /// Generations of the memtable that wait for the database.
    pub overlay_generations: usize,
    /// Bytes of the database on disk.
    pub base_bytes: u64,
    /// Rows of the state.
    pub rows: u64,
    /// Bytes of the keys and values of the state.
    pub row_bytes: u64,
}

/// The state of this node. Clones share it.
#[derive(Clone)]
pub struct StateStore(OpaqueArc<Handle>);

struct Handle {
    /// Held while an entry is applied: one at a time.
    applying: Mutex<()>,
    every_entry: bool,
    flusher: Option<JoinHandle<()>>,
    metrics: StateStoreMetrics,
    shared: Arc<SharedState>,
    snapshots: Snapshots,
    /// Taken when dropped, which ends the flusher.
    tasks: Option<Sender<FlusherTask>>,
}

impl StateStore {
    /// Opens the state in `dir`. Blocks; after a power loss it reads the whole database.
    ///
    /// A database that is damaged, older than the newest snapshot, or at an entry that `log` does not hold is
    /// rebuilt from that snapshot. The log is applied from there. A database that is replaced, now or later, is kept if it
    /// `has_more` than its replacement.
    ///
    /// # Errors
    /// [`StoreError::Unrecoverable`] if the log begins behind the snapshot: the state has to come from a
    /// peer. [`StoreError::Io`], [`StoreError::Base`].
    pub fn open(
        dir: &Path,
        options: &StateStoreOptions,
        snapshots: Snapshots,
        log: &Log,
        has_more: HasMore,
    ) -> Result<Self, StoreError> {
        Self::open_beside(dir, options, || Ok(snapshots), log, has_more)
    }

    /// As [`StateStore::open`], while another thread opens the `snapshots`. With a large fleet, opening sled and hashing the
    /// newest snapshot each take seconds.
    pub fn open_beside(
        dir: &Path,
        options: &StateStoreOptions,
        snapshots: impl FnOnce() -> Result<Snapshots, StoreError> + Send,
        log: &Log,
        has_more: HasMore,
    ) -> Result<Self, StoreError> {
        let mut database_dir = DatabaseDir::open(dir, options.cache_bytes)?;
        let (current, snapshots) = std::thread::scope(|threads| {
            let snapshots = threads.spawn(snapshots);
            (open_current(&database_dir), snapshots.join())
        });
        let snapshots = snapshots.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        let opened = use_or_rebuild(&mut database_dir, current, &snapshots, log, has_more)?;
        let database = opened.database.clone();
        let shared =
            Arc::new(SharedState::new(opened, options.overlay_max_bytes, options.generation_max_bytes));
        let (tasks, received) = channel();
        let flusher = Flusher {
            database,
            compaction: Compaction::new(options.compaction_limits),
            dir: database_dir,
            has_more,
            scrub: Scrub::new(),
            drain_every: options.drain_every,
            metrics: options.metrics.clone(),
            scan_limits: options.scan_limits,
            retired: None,
            shared: shared.clone(),
            snapshots: snapshots.clone(),
            view_patience: options.view_patience,
            waiting_since: Instant::now(),
        };
        let flusher = flusher.start(received).map_err(StoreError::io("starting a thread for", dir))?;
        Ok(Self(OpaqueArc::new(Handle {
            applying: Mutex::new(()),
            every_entry: options.every_entry,
            flusher: Some(flusher),
            metrics: options.metrics.clone(),
            shared,
            snapshots,
            tasks: Some(tasks),
        })))
    }

    /// The applied position, the digest and the counts.
    pub fn applied(&self) -> Applied {
        self.0.shared.applied()
    }

    /// The index of the last applied entry; 0 before the first. Cheap enough for every request.
    pub fn applied_index(&self) -> u64 {
        self.0.shared.applied_index()
    }

    /// The current digest. Earlier ones are in [`Applied::milestones`].
    pub fn digest(&self) -> Digest {
        self.applied().digest()
    }

    /// Digests to compare with another replica's: the current one, the milestones, and those after some of
    /// the last entries, at growing distances.
    pub fn digests(&self) -> Vec<Digest> {
        let spread = |recent: &VecDeque<Digest>| {
            let steps = std::iter::successors(Some(1), |step| Some(step * 2));
            steps.map_while(|step| recent.len().checked_sub(step).map(|at| recent[at])).collect()
        };
        self.0.shared.digests(spread)
    }

    /// Digests for another replica to compare with: the current one, the milestones, and those at the indices
    /// it asks `about`, as far as they are still in memory ([`RECENT_MAX`](super::digest::RECENT_MAX)).
    pub fn digests_about(&self, about: &[u64]) -> Vec<Digest> {
        self.0
            .shared
            .digests(|recent| recent.iter().filter(|digest| about.contains(&digest.index)).copied().collect())
    }

    /// The finding of a scrub that the rows on the disk are not what was written, if there is one for this
    /// state.
    pub fn suspicion(&self) -> Option<String> {
        self.0.shared.suspicion()
    }

    /// The reads and writes so far.
    pub fn work(&self) -> &StateWork {
        &self.0.shared.work
    }

    /// The snapshots of this state.
    pub fn snapshots(&self) -> &Snapshots {
        &self.0.snapshots
    }

    /// The state as it is now, to read from.
    pub fn view(&self) -> Result<View, StoreError> {
        self.0.shared.view()
    }

    /// The state as it is now, and a number that is the same for two states of one [database](crate::changed::Bookmark::has_database_of)
    /// only if they have the same rows in `table`.
    pub fn view_with_changes(&self, table: u8) -> Result<(View, u64), StoreError> {
        self.0.shared.view_with_changes(table)
    }

    /// The rows that have changed since the last call, and the state right after those changes. Only one reader
    /// can follow them.
    pub fn take_changes(&self) -> Result<(ChangedKeys, View), StoreError> {
        self.0.shared.take_changes()
    }

    /// Whether a read waits for nothing but the disk: as far as is known, nothing is being written to the
    /// database.
    pub fn reads_at_once(&self) -> bool {
        !database::is_being_written()
    }

    /// Whether an entry can be applied without waiting for more than the disk: as
    /// [`StateStore::reads_at_once`], and the memtable has space.
    pub fn applies_at_once(&self) -> bool {
        self.reads_at_once() && !self.0.shared.is_memtable_over(APPLIES_AT_ONCE_MAX_PERCENT)
    }

    /// Applies the entry at `position`. Blocks: it may read the disk, and waits while the memtable is full.
    ///
    /// # Errors
    /// After any error this replica must stop applying; no part of the entry took effect.
    /// [`StoreError::Entry`] if the entry does not follow the last one; [`StoreError::Base`] or
    /// [`StoreError::Damaged`] if the storage fails; [`StoreError::Stopped`] if it failed before.
    pub fn apply(&self, position: LogPosition, payload: Payload) -> Result<(), StoreError> {
        let _one_at_a_time = lock(&self.0.applying);
        let _guard = ApplyPanicGuard(self);
        let began = Instant::now();
        let applied = self.apply_next(position, payload);
        if applied.is_ok() {
            self.0.metrics.apply.observe(began.elapsed());
        }
        if let Err(error) = &applied
            && error.is_of_the_database()
        {
            self.distrust(error.to_string());
        }
        applied
    }

    /// Ends applying, after a row could not be read. Without this, an orderly stop would vouch for the database.
    pub fn distrust(&self, reason: String) {
        self.0.shared.fail(reason);
        // If the flusher is gone, it has distrusted the database itself.
        drop(self.order(|flusher, _| {
            flusher.dir.distrust();
            Ok(())
        }));
    }

    fn apply_next(&self, position: LogPosition, payload: Payload) -> Result<(), StoreError> {
        let mut applied = self.0.shared.wait_for_space()?;
        check_follows(applied.position, position, &payload, self.0.every_entry)?;
        let mut decision = None;
        match payload {
            Payload::Blank => {}
            Payload::Decision(decided) => decision = Some(decided),
            Payload::Membership(bytes) => applied.membership = Some((position, bytes.to_vec())),
        }
        let changes = decision.iter().flat_map(Decision::changes);
        let effect = self.view()?.of(Reader::Apply).effect(changes, applied, position)?;
        if self.0.shared.commit(effect) {
            // Nobody waits for it.
            self.order(|flusher, _| flusher.write_sealed(flusher.shared.newest_sealed()))?;
        }
        Ok(())
    }

    /// Writes all that is applied by now to the database.
    pub async fn drain(&self) -> Result<(), StoreError> {
        self.ask(|flusher, _| flusher.drain().map(drop)).await
    }

    /// Writes a snapshot of the state as it is when the flusher gets to it; applying goes on meanwhile.
    /// Durable when this returns.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if the database does not hold what was written to it: then there is no
    /// snapshot. [`StoreError::Io`], [`StoreError::Base`], [`StoreError::Busy`], [`StoreError::Closed`].
    pub async fn snapshot(&self) -> Result<SnapshotFile, StoreError> {
        self.ask(|flusher, _| flusher.snapshot()).await
    }

    /// Hands the rows of `tables` to `sink`, table by table, as they are when the flusher gets to it;
    /// applying goes on meanwhile. Returns the sink and the position of that state. Stops if the caller goes
    /// away.
    ///
    /// # Errors
    /// Errors of the sink. [`StoreError::Crowded`] if the memtable fills up: no write waits for a report.
    /// [`StoreError::Base`], [`StoreError::Busy`], [`StoreError::Closed`].
    pub async fn export<S: RowSink + 'static>(
        &self,
        tables: Vec<u8>,
        mut sink: S,
    ) -> Result<(S, Applied), StoreError> {
        self.ask(move |flusher, done| {
            let upto = flusher.export(&tables, &mut sink, &|| done.is_closed())?;
            Ok((sink, upto))
        })
        .await
    }

    /// Replaces the state by that of a snapshot, which becomes the newest one. The file is checked completely
    /// first. A state that is as new or newer stays. Nothing may be applied meanwhile.
    ///
    /// # Errors
    /// [`StoreError::Snapshot`] if the file is damaged: the state is as before. [`StoreError::Io`],
    /// [`StoreError::Base`], [`StoreError::Closed`].
    pub async fn install(&self, file: SnapshotFile) -> Result<SnapshotFile, StoreError> {
        self.ask(|flusher, _| flusher.measured(SnapshotAction::Install, |flusher| flusher.install(file)))
            .await
    }

    /// Replaces a wrong state by that of a snapshot, and applies from `log` the entries beyond it, up to
    /// where the old state stood. Callers of [`StateStore::apply`] notice only a wait. Nothing may be
    /// installed meanwhile. Returns the new digest. Blocks.
    ///
    /// # Errors
    /// [`StoreError::Snapshot`] if the file is damaged or ahead of the state, or the log does not reach back
    /// to it: the state is as before. [`StoreError::Io`], [`StoreError::Base`], [`StoreError::Closed`].
    /// If the log cannot be applied over the new state, this replica stops; when it opens again, it goes on
    /// from the new state.
    pub fn replace(&self, file: SnapshotFile, log: &Log) -> Result<Digest, StoreError> {
        let _nothing_is_applied = lock(&self.0.applying);
        let _guard = ApplyPanicGuard(self);
        let (from, upto) = (file.position(), self.applied().position);
        let purged = log.state().map_err(StoreError::Log)?.purged;
        let refused = |reason: &str| {
            Err(StoreError::Snapshot { path: file.path().to_owned(), reason: reason.to_owned() })
        };
        match from {
            Some(_) if from > upto => return refused("it is newer than the database that it should replace"),
            Some(position) if from >= purged && log.holds(position).map_err(StoreError::Log)? => {}
            _ => return refused("this node's log does not continue from it"),
        }
        self.order(|flusher, _| flusher.replace(file))?.blocking_recv().map_err(|_| StoreError::Closed)??;
        let replayed = self.replay(upto, log);
        if let Err(error) = &replayed {
            // Going on from here would leave a gap in the applied entries.
            self.0.shared.fail(format!("the log could not be applied to the repaired database: {error}"));
        }
        replayed
    }

    /// Applies the entries of `log` from here up to and including `upto`.
    fn replay(&self, upto: Option<LogPosition>, log: &Log) -> Result<Digest, StoreError> {
        let end = upto.map_or(0, |position| position.index + 1);
        for entry in log.entries(self.applied_index() + 1, end, REPLAY_MAX_BYTES) {
            let (position, record) = entry.map_err(StoreError::Log)?;
            self.apply_next(position, Payload::of_entry(position, &record)?)?;
        }
        match self.applied_index() + 1 {
            next if next >= end => Ok(self.digest()),
            next => Err(StoreError::Entry {
                index: next,
                reason: "the entry is missing. Check the disk, and replace the node if the error persists \
                         (see \"Replace a node\" in the manual)"
                    .to_owned(),
            }),
        }
    }

    /// Reads all rows again and compares them with the digest. Slow; the database is not written meanwhile.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if they differ: this replica stops applying, and is rebuilt when it opens
    /// again. [`StoreError::Base`], [`StoreError::Busy`], [`StoreError::Closed`].
    pub async fn scrub(&self) -> Result<Digest, StoreError> {
        self.ask(|flusher, _| flusher.compare().map(|upto| upto.digest())).await
    }

    /// Writes everything to the database, syncs it and releases the directory. Whatever is missing after a
    /// crash, or after simply dropping the state store, is replayed from the log at the next start.
    ///
    /// # Errors
    /// [`StoreError::Stopped`] if it failed before: the next start reads the database through.
    /// [`StoreError::Base`], [`StoreError::Busy`], [`StoreError::Io`].
    pub async fn close(&self) -> Result<(), StoreError> {
        self.0.shared.begin_closing();
        let (done, answer) = oneshot::channel();
        if self.send(FlusherTask::Close(done)).is_ok()
            && let Ok(closed) = answer.await
        {
            return closed;
        }
        // The flusher is gone: it was closed before, or it panicked.
        match self.0.shared.failure() {
            Some(reason) => Err(StoreError::Stopped(reason)),
            None if self.0.shared.is_closed() => Ok(()),
            None => Err(StoreError::Stopped("the database writer has stopped".to_owned())),
        }
    }

    /// Whether the state store is being closed, or was.
    pub fn is_closing(&self) -> bool {
        self.0.shared.is_closing()
    }

    /// Its sizes. Looks at the files of the database: not for every request.
    pub fn stats(&self) -> Result<StateStoreStats, StoreError> {
        let (overlay_bytes, overlay_rows, overlay_generations) = self.0.shared.memtable_stats();
        let applied = self.applied();
        let base_bytes = self.view()?.database.bytes_on_disk()?;
        Ok(StateStoreStats {
            overlay_bytes,
            overlay_max_bytes: self.0.shared.memtable_max_bytes(),
            overlay_rows,
            overlay_generations,
            base_bytes,
            rows: applied.rows,
            row_bytes: applied.bytes,
        })
    }

    fn send(&self, task: FlusherTask) -> Result<(), StoreError> {
        let tasks = self.0.tasks.as_ref().ok_or(StoreError::Closed)?;
        tasks.send(task).map_err(|_| StoreError::Closed)
    }

    /// Gives the flusher a task. The receiver gets its result.
    fn order<T: Send + 'static>(
        &self,
        task: impl FnOnce(&mut Flusher, &Done<T>) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<oneshot::Receiver<Result<T, StoreError>>, StoreError> {
        let (done, answer) = oneshot::channel();
        self.send(FlusherTask::Job(Box::new(move |flusher| {
            let result = task(flusher, &done);
            flusher.note_failure(&result);
            // The caller may have gone away.
            drop(done.send(result));
        })))?;
        Ok(answer)
    }

    /// Gives the flusher a task, and waits for its result.
    async fn ask<T: Send + 'static>(
        &self,
        task: impl FnOnce(&mut Flusher, &Done<T>) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        self.order(task)?.await.map_err(|_| StoreError::Closed)?
    }
}

/// Ends applying if it panics, as sled may over damaged files.
struct ApplyPanicGuard<'a>(&'a StateStore);

impl Drop for ApplyPanicGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.distrust("the node crashed while applying a log entry".to_owned());
        }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.tasks = None;
        self.shared.begin_closing();
        if let Some(flusher) = self.flusher.take() {
            // It finishes its task. A panic was reported by then.
            drop(flusher.join());
        }
    }
}
