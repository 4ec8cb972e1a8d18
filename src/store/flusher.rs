//! The flusher: the one thread that writes the database. It drains the memtable, takes and installs
//! snapshots, and exports tables, one after the other. During a long scan of the database it goes on
//! draining, so that applying finds space in the memtable.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use strongroom_values::mutation::Mutation;
use tokio::sync::oneshot;

use super::StoreError;
use super::applied::Applied;
use super::compaction::Compaction;
use super::database::Database;
use super::database_dir::{self, DatabaseDir};
use super::index;
use super::memtable::Changes;
use super::rebuild::{keep_if_it_has_more, load};
use super::replaced::HasMore;
use super::scan::{self, Scan, ScanLimits};
use super::scrub::{self, Scrub, ScrubStep};
use super::shared::{OpenDatabase, SharedState};
use super::snapshot::{SnapshotFile, Snapshots};
use crate::metrics::{SnapshotAction, StateStoreMetrics};

/// How long an installation waits for readers of the old rows. After that, the next start removes the old
/// files.
const OLD_READERS_PATIENCE: Duration = Duration::from_secs(1);

/// How often the flusher wakes within [`Flusher::drain_every`], to look at the disk's free space, scrub and compact.
const WAKES_PER_DRAIN: u32 = 10;

/// Takes the result of a task to its caller.
pub(super) type Done<T> = oneshot::Sender<Result<T, StoreError>>;

/// A task of the flusher.
pub(super) enum FlusherTask {
    /// Drain everything, sync the database and stop.
    Close(Done<()>),
    /// Anything else.
    Job(Box<dyn FnOnce(&mut Flusher) + Send>),
}

/// The flusher.
pub(super) struct Flusher {
    pub database: Database,
    pub compaction: Compaction,
    pub dir: DatabaseDir,
    pub has_more: HasMore,
    pub scrub: Scrub,
    pub drain_every: Duration,
    pub metrics: StateStoreMetrics,
    pub scan_limits: ScanLimits,
    /// The previous database and its number after a compaction, until no view uses it.
    pub retired: Option<(u64, Database)>,
    pub shared: Arc<SharedState>,
    pub snapshots: Snapshots,
    pub view_patience: Duration,
    /// When the memtable was last seen empty, or a generation was last written.
    pub waiting_since: Instant,
}

/// Ends applying if the flusher panics, as sled may over damaged files: otherwise callers would wait for
/// ever, and the next start would trust the database.
struct FlusherPanicGuard {
    shared: Arc<SharedState>,
    witness: PathBuf,
}

impl Drop for FlusherPanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            database_dir::distrust(&self.witness);
            self.shared.fail("the database writer crashed".to_owned());
        }
    }
}

impl Flusher {
    /// Starts the thread. It ends after [`FlusherTask::Close`], or when all senders are dropped.
    pub fn start(self, tasks: Receiver<FlusherTask>) -> std::io::Result<JoinHandle<()>> {
        std::thread::Builder::new().name("strongroom-base".to_owned()).spawn(move || self.run(&tasks))
    }

    fn run(mut self, tasks: &Receiver<FlusherTask>) {
        let _guard = FlusherPanicGuard { shared: self.shared.clone(), witness: self.dir.witness_path() };
        let (mut is_written_out, wake_every) = (true, self.drain_every / WAKES_PER_DRAIN);
        loop {
            self.shared.note_free_bytes(self.dir.free_bytes().unwrap_or(0));
            let task = tasks.recv_timeout(self.compaction.rest(wake_every));
            self.scrub_on();
            self.compact_on();
            match task {
                Ok(FlusherTask::Close(done)) => return self.close(done),
                Ok(FlusherTask::Job(job)) => {
                    job(&mut self);
                    is_written_out = false;
                }
                Err(RecvTimeoutError::Timeout) if self.shared.memtable_len() == 0 => {
                    self.waiting_since = Instant::now();
                    if !std::mem::replace(&mut is_written_out, true) {
                        self.note_failure(&self.database.write_out());
                    }
                }
                Err(RecvTimeoutError::Timeout) if self.waiting_since.elapsed() >= self.drain_every => {
                    self.waiting_since = Instant::now();
                    let drained = self.drain().and_then(|_| self.database.write_out());
                    self.note_failure(&drained);
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// Does `work` on a snapshot, and counts and times it.
    pub(super) fn measured(
        &mut self,
        action: SnapshotAction,
        work: impl FnOnce(&mut Self) -> Result<SnapshotFile, StoreError>,
    ) -> Result<SnapshotFile, StoreError> {
        let began = Instant::now();
        let file = work(self).inspect_err(|_| self.metrics.snapshot_failures.count(action))?;
        let (took, bytes) = match action {
            SnapshotAction::Build => (&self.metrics.snapshot_build, &self.metrics.snapshot_built_bytes),
            SnapshotAction::Install => {
                (&self.metrics.snapshot_install, &self.metrics.snapshot_installed_bytes)
            }
        };
        took.observe(began.elapsed());
        bytes.inc_by(file.bytes());
        Ok(file)
    }

    /// Ends applying after a failure of the database: it is read through before it is used again.
    pub(super) fn note_failure<T>(&self, result: &Result<T, StoreError>) {
        match result {
            Err(error) if error.is_of_the_database() => {
                tracing::error!(%error, "the node's database has failed");
                self.dir.distrust();
                self.shared.fail(error.to_string());
            }
            // The caller left, or writes came first: no fault.
            Err(error @ (StoreError::Abandoned | StoreError::Crowded)) => {
                tracing::debug!(%error, "a report was given up");
            }
            Err(error) => tracing::warn!(%error, "a background task of the node's database failed"),
            Ok(_) => {}
        }
    }

    /// Writes the sealed generations up to `newest` to the database, oldest first. Generations that are
    /// sealed meanwhile have to wait: the caller is told where the database stands.
    pub(super) fn write_sealed(&mut self, newest: Option<u64>) -> Result<(), StoreError> {
        while self.write_oldest(newest, self.view_patience, |_, _| Ok(()))? {}
        Ok(())
    }

    /// Writes the oldest generation up to `newest` to the database, if there is one; returns whether there
    /// was. `before` sees the database before the write.
    pub(super) fn write_oldest(
        &mut self,
        newest: Option<u64>,
        view_patience: Duration,
        before: impl FnOnce(&Database, &Changes) -> Result<(), StoreError>,
    ) -> Result<bool, StoreError> {
        let Some(sealed) = self.shared.oldest_sealed().filter(|sealed| Some(sealed.number()) <= newest)
        else {
            return Ok(false);
        };
        if !sealed.views_are_gone(view_patience) {
            return Err(StoreError::Busy);
        }
        let mut changes = sealed.changes();
        let entries = index::split_off(&mut changes);
        self.scrub.before_write(&self.database, &changes)?;
        before(&self.database, &changes)?;
        self.database.write(&changes, &sealed.upto)?;
        self.compaction.wrote(&changes, &self.dir);
        self.shared.forget_oldest(&entries);
        self.waiting_since = Instant::now();
        Ok(true)
    }

    /// Writes all that is applied by now to the database, and returns its position.
    pub(super) fn drain(&mut self) -> Result<Applied, StoreError> {
        let (upto, newest) = self.shared.seal();
        self.write_sealed(Some(newest))?;
        Ok(upto)
    }

    /// Writes a snapshot of the state as it is when this begins. Applies go on, and so does the database.
    pub(super) fn snapshot(&mut self) -> Result<SnapshotFile, StoreError> {
        let upto = self.drain()?;
        if let Some(newest) = self.snapshots.newest().filter(|newest| newest.position() == upto.position) {
            return Ok(newest);
        }
        let snapshots = self.snapshots.clone();
        self.measured(SnapshotAction::Build, |flusher| {
            snapshots.copy(&upto, Scan::over(flusher, [scan::EVERYTHING]).at_leisure().with_blocks())
        })
    }

    /// Reads all rows again and compares them with the digest.
    pub(super) fn compare(&mut self) -> Result<Applied, StoreError> {
        let upto = self.drain()?;
        if upto.describes(&self.database.recount()?) {
            return Ok(upto);
        }
        Err(StoreError::Damaged("its contents do not match its checksum".to_owned()))
    }

    /// Reads the next part of the database. A mismatch does not stop the node; the `raft` module quarantines
    /// it.
    fn scrub_on(&mut self) {
        let why = match self.scrub.step(&self.database) {
            Ok(ScrubStep::More | ScrubStep::Matches) => return,
            Ok(ScrubStep::Mismatch) => "the contents of the database do not match its checksum".to_owned(),
            Err(error) if error.is_damage() => error.to_string(),
            Err(error) => {
                tracing::warn!(
                    %error,
                    "the periodic integrity check could not read the database, and will run again later"
                );
                return self.scrub.begin_again(scrub::ROUND_EVERY);
            }
        };
        self.suspect(&why);
    }

    /// Notes that the database does not hold what was written to it. The node goes on; the `raft` module
    /// quarantines it.
    fn suspect(&mut self, why: &str) {
        if self.shared.suspicion().is_none() {
            tracing::error!(
                why,
                "the node's database is damaged. Check the node's disk, and follow the advice in \
                 `strongroom status`"
            );
        }
        self.scrub.begin_again(scrub::ROUND_EVERY);
        // Without this, a start after a crash would trust the database.
        self.dir.distrust();
        self.shared.suspect(why);
    }

    /// Copies the next part of a compaction, and removes the previous database once no view uses it. A
    /// suspicious database is not copied: the copy would pass for a good one.
    fn compact_on(&mut self) {
        if let Some((number, old)) = self.retired.take_if(|(_, database)| database.is_unshared()) {
            self.dir.discard(number, old);
        }
        if self.shared.failure().is_some() || self.shared.suspicion().is_some() {
            return self.compaction.abandon(&self.dir);
        }
        if self.retired.is_some() && !self.compaction.is_under_way() {
            return self.compaction.put_off();
        }
        match self.compaction.step(&self.database, &self.dir) {
            Ok(None) => {}
            Ok(Some((number, copy))) => self.switch_to(number, copy),
            Err(error) if error.is_damage() => self.suspect(&error.to_string()),
            Err(error) => {
                tracing::warn!(
                    %error,
                    "the database could not be read for compaction. The node will try again later"
                )
            }
        }
    }

    /// Replaces the database by its compacted copy, unless the disk refuses to note that. A scrub goes on:
    /// the rows are the same.
    fn switch_to(&mut self, number: u64, database: Database) {
        let before = self.dir.number();
        if let Err(error) = self.dir.switch_to(number) {
            return tracing::warn!(
                %error,
                "the node could not switch to the compacted copy of its database, and keeps using the \
                 current one"
            );
        }
        self.shared.swap_database(database.clone());
        let old = std::mem::replace(&mut self.database, database);
        let (files, now) = (old.bytes_on_disk().ok(), self.database.bytes_on_disk().ok());
        tracing::info!(files, now, "the base was compacted");
        self.retired = Some((before, old));
    }

    /// Replaces the state by a newer one from a snapshot. Nothing in use is touched before the file is
    /// checked completely. Then the file is made durable first, and the next start completes whatever a crash
    /// leaves undone.
    pub(super) fn install(&mut self, file: SnapshotFile) -> Result<SnapshotFile, StoreError> {
        if file.position() <= self.shared.applied().position {
            // The state stays. The file still counts as a snapshot if it is the newest one: the log may now
            // be purged up to it.
            file.verify()?;
            return self.snapshots.adopt(file);
        }
        self.put_in_place(file, Snapshots::adopt)
    }

    /// As [`Flusher::install`], but replaces a newer state too, because that state is wrong. Older
    /// snapshots may be wrong as well, whatever their index. After a crash the old database is in use, or the
    /// new one.
    pub(super) fn replace(&mut self, file: SnapshotFile) -> Result<SnapshotFile, StoreError> {
        self.put_in_place(file, Snapshots::replace)
    }

    fn put_in_place(
        &mut self,
        file: SnapshotFile,
        publish: fn(&Snapshots, SnapshotFile) -> Result<SnapshotFile, StoreError>,
    ) -> Result<SnapshotFile, StoreError> {
        self.compaction.abandon(&self.dir);
        // Some keys may be in memory only: without this, the old state would not be complete. A reader that
        // holds it up does not hold up the installation.
        if let Err(error) = self.drain() {
            tracing::warn!(
                %error,
                "the newest changes could not be written to the old database before it is replaced. Check \
                 the node's disk"
            );
        }
        let before = self.dir.number();
        let fresh = self.dir.create().and_then(|(number, fresh)| {
            if Mutation::MergeSnapshot.is_active() {
                let old = self.database.rows().map(|row| row.map(|(key, value)| (key, Some(value))));
                fresh.write(&old.collect::<Result<_, _>>()?, &Applied::default())?;
            }
            load(&fresh, Some(&file))?;
            Ok((number, OpenDatabase::new(fresh, file.applied().clone())?))
        });
        let (number, fresh) = match fresh {
            Ok(fresh) => fresh,
            Err(error) => {
                self.dir.remove(before + 1)?;
                // The database in use is not affected.
                return Err(error.of_a_fresh_database(file.path()));
            }
        };
        let file = match publish(&self.snapshots, file) {
            Ok(file) => file,
            Err(error) => {
                drop(fresh);
                self.dir.remove(number)?;
                return Err(error);
            }
        };
        // Entries behind the snapshot are applied from the log again.
        keep_if_it_has_more(
            &self.dir,
            &self.database,
            &fresh.database,
            fresh.applied.index(),
            self.has_more,
        )?;
        self.dir.switch_to(number)?;
        let old = std::mem::replace(&mut self.database, fresh.database.clone());
        let views = self.shared.replace(fresh);
        self.scrub.begin_again(scrub::STEP_EVERY);
        // Readers of the old rows may finish. If one takes long, the next start removes its files.
        if matches!(views.recv_timeout(OLD_READERS_PATIENCE), Err(RecvTimeoutError::Disconnected)) {
            self.dir.discard(before, old);
        }
        Ok(file)
    }

    /// Drains, syncs and closes the database before it answers, so that the directory is free by then. After
    /// a failure it only closes: a clean witness of a database known to be damaged would make every later
    /// start trust it.
    fn close(mut self, done: Done<()>) {
        self.compaction.abandon(&self.dir);
        let closed = match self.shared.failure() {
            Some(_) => Ok(()),
            None => self.drain().and_then(|_| self.database.write_out()),
        };
        self.note_failure(&closed);
        let Self { database, dir, shared, retired, .. } = self;
        shared.close();
        drop((database, retired));
        // sled is closed now, unless a view still holds it: then sled writes nothing more, but its files are
        // not all synced.
        let closed = match shared.failure() {
            Some(reason) => {
                dir.distrust();
                closed.and(Err(StoreError::Stopped(reason)))
            }
            // A suspicious database is read through at the next start.
            None if shared.suspicion().is_some() => {
                dir.distrust();
                closed
            }
            None => {
                let synced = closed.and_then(|()| dir.sync_files()).and_then(|()| dir.witness(true));
                // A reader that holds on to an old view is no fault of the disk.
                if synced.as_ref().is_err_and(|error| !matches!(error, StoreError::Busy)) {
                    // The kernel may have dropped pages that it could not write, and without this the next
                    // start in the same boot would trust them.
                    dir.distrust();
                }
                synced
            }
        };
        drop(done.send(closed));
    }
}
