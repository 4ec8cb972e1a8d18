//! The state that the users of the state store and the flusher share.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use strongroom_util::mutex::lock;

use super::StoreError;
use super::applied::{Applied, Effect};
use super::changed::ChangedKeys;
use super::database::Database;
use super::digest::{Digest, RECENT_MAX};
use super::index::Index;
use super::memtable::{Changes, Generation, Memtable, changed_bytes};
use super::view::{LastNumber, View};
use crate::metrics::{Reader, StateWork};

/// With less space than this on the disk, generations are small. A large one may rewrite hundreds of
/// megabytes of blocks, and a node takes writes until a few dozen are left.
const TIGHT_BELOW_BYTES: u64 = 1024 * 1024 * 1024;
/// Generations then have this share of their usual size.
const TIGHT_GENERATION_SHARE: usize = 16;

/// A database before anything is applied over it.
pub(super) struct OpenDatabase {
    pub database: Database,
    pub applied: Applied,
    /// See [`Database::only_rows`].
    pub only_rows: Changes,
    pub index: Index,
}

impl OpenDatabase {
    /// Reads the only rows of a database at `applied`, and builds its index.
    pub fn new(database: Database, applied: Applied) -> Result<Self, StoreError> {
        let (opened, indexed) = Self::in_part(database, applied)?;
        indexed.map(|()| opened)
    }

    /// As [`OpenDatabase::new`], but the index may lack the rows of damaged blocks. The second result says so.
    pub fn in_part(
        database: Database,
        applied: Applied,
    ) -> Result<(Self, Result<(), StoreError>), StoreError> {
        let only_rows = database.read_apart(Database::only_rows)?;
        let (index, indexed) = Index::of(&database);
        Ok((Self { database, applied, only_rows, index }, indexed))
    }
}

/// The state that the users of the state store and the flusher share.
pub(super) struct SharedState {
    current: Mutex<CurrentState>,
    /// Notified when the memtable shrinks, or when applying ends.
    space: Condvar,
    memtable_max_bytes: usize,
    generation_max_bytes: usize,
    /// Set while the disk has little space.
    is_tight: AtomicBool,
    /// Set before closing: long work that can be repeated gives way.
    closing: AtomicBool,
    pub work: StateWork,
}

struct CurrentState {
    applied: Applied,
    /// `None` once closed.
    database: Option<Database>,
    index: Index,
    memtable: Memtable,
    changed: ChangedKeys,
    /// How many rows of each table have changed since the state was opened.
    table_changes: [u64; 256],
    /// The digests after the last entries, the newest last.
    recent: VecDeque<Digest>,
    /// The failure that ended applying, if there was one.
    failure: Option<String>,
    /// The finding of a scrub that the rows are not what was written.
    suspicion: Option<String>,
}

impl CurrentState {
    fn new(OpenDatabase { database, applied, only_rows, index }: OpenDatabase) -> Self {
        Self {
            applied,
            database: Some(database),
            index,
            memtable: Memtable::new(only_rows),
            changed: ChangedKeys::default(),
            table_changes: [0; 256],
            recent: VecDeque::new(),
            failure: None,
            suspicion: None,
        }
    }

    fn view(&self, work: &StateWork) -> Result<View, StoreError> {
        let database = self.database.clone().ok_or(StoreError::Closed)?;
        let (rows, epoch) = self.memtable.share();
        let reads = (work.reads.clone(), Reader::Other);
        let (index, position) = (self.index.clone(), self.applied.position);
        Ok(View {
            database,
            index,
            position,
            rows,
            reads,
            last_number: LastNumber::default(),
            _epoch: epoch,
            _folder: None,
        })
    }
}

impl SharedState {
    pub fn new(opened: OpenDatabase, memtable_max_bytes: usize, generation_max_bytes: usize) -> Self {
        let (current, space, closing) =
            (CurrentState::new(opened).into(), Condvar::new(), AtomicBool::new(false));
        Self {
            current,
            space,
            memtable_max_bytes,
            generation_max_bytes,
            is_tight: AtomicBool::new(false),
            closing,
            work: StateWork::default(),
        }
    }

    /// No code panics while the state under the lock is half changed.
    fn lock(&self) -> MutexGuard<'_, CurrentState> {
        lock(&self.current)
    }

    pub fn applied(&self) -> Applied {
        self.lock().applied.clone()
    }

    pub fn applied_index(&self) -> u64 {
        self.lock().applied.index()
    }

    /// The state as it is now. Works after a failure of the database too: rows that can still be read are
    /// right.
    pub fn view(&self) -> Result<View, StoreError> {
        self.lock().view(&self.work)
    }

    /// Waits until the memtable has space, and returns the applied position.
    pub fn wait_for_space(&self) -> Result<Applied, StoreError> {
        let full = |state: &mut CurrentState| {
            let is_open = state.failure.is_none() && state.database.is_some();
            is_open && state.memtable.bytes() >= self.memtable_max_bytes
        };
        let state = self.space.wait_while(self.lock(), full).unwrap_or_else(PoisonError::into_inner);
        match &state.failure {
            Some(reason) => Err(StoreError::Stopped(reason.clone())),
            None if state.database.is_none() => Err(StoreError::Closed),
            None => Ok(state.applied.clone()),
        }
    }

    /// Makes the whole effect of an entry visible at once. Returns whether that sealed a generation.
    pub fn commit(&self, mut effect: Effect) -> bool {
        self.work.written_rows.inc_by(effect.changes.len() as u64);
        self.work.written_bytes.inc_by(changed_bytes(&effect.changes) as u64);
        let mut state = self.lock();
        for key in effect.changes.keys() {
            state.changed.note(key);
            state.table_changes[usize::from(key[0])] += 1;
        }
        state.index.announce(&effect.entries);
        effect.changes.append(&mut effect.entries);
        state.memtable.put(&effect.changes);
        state.applied = effect.applied;
        if state.recent.len() == RECENT_MAX {
            state.recent.pop_front();
        }
        let digest = state.applied.digest();
        state.recent.push_back(digest);
        let share = if self.is_tight.load(Ordering::Relaxed) { TIGHT_GENERATION_SHARE } else { 1 };
        if state.memtable.active_bytes() < self.generation_max_bytes / share {
            return false;
        }
        let upto = state.applied.clone();
        state.memtable.seal(upto);
        true
    }

    pub fn take_changes(&self) -> Result<(ChangedKeys, View), StoreError> {
        let mut state = self.lock();
        let view = state.view(&self.work)?.of(Reader::Census);
        Ok((state.changed.take(), view))
    }

    pub fn view_with_changes(&self, table: u8) -> Result<(View, u64), StoreError> {
        let state = self.lock();
        Ok((state.view(&self.work)?, state.table_changes[usize::from(table)]))
    }

    /// Notes the space on the disk, which bounds the next generations.
    pub fn note_free_bytes(&self, free: u64) {
        self.is_tight.store(free < TIGHT_BELOW_BYTES, Ordering::Relaxed);
    }

    /// Seals what is applied by now. Returns its position and the number of that generation: another may be
    /// sealed right behind it.
    pub fn seal(&self) -> (Applied, u64) {
        let mut state = self.lock();
        let upto = state.applied.clone();
        let number = state.memtable.seal(upto.clone());
        (upto, number)
    }

    pub fn oldest_sealed(&self) -> Option<Arc<Generation>> {
        self.lock().memtable.oldest()
    }

    /// The number of the newest sealed generation that is not in the database yet.
    pub fn newest_sealed(&self) -> Option<u64> {
        self.lock().memtable.newest_sealed()
    }

    /// Drops the oldest generation, whose rows are in the database now, and keeps its `entries` in the index.
    pub fn forget_oldest(&self, entries: &Changes) {
        let index = self.lock().index.clone();
        index.write(entries);
        self.lock().memtable.forget_oldest();
        self.space.notify_all();
    }

    /// Replaces the database by its copy. Existing views go on reading the old one.
    pub fn swap_database(&self, copy: Database) {
        let mut state = self.lock();
        if state.database.is_some() {
            state.database = Some(copy);
        }
    }

    /// Replaces the state. The receiver disconnects when no view of the old one is left.
    pub fn replace(&self, opened: OpenDatabase) -> Receiver<std::convert::Infallible> {
        let mut state = self.lock();
        // Recent digests and suspicions belong to the old state.
        let next = CurrentState { failure: state.failure.clone(), ..CurrentState::new(opened) };
        let old = std::mem::replace(&mut *state, next);
        drop(state);
        self.space.notify_all();
        old.memtable.into_views()
    }

    /// Ends applying after a failure, unless it has ended. The first failure counts.
    pub fn fail(&self, reason: String) {
        let mut state = self.lock();
        if state.database.is_some() {
            state.failure.get_or_insert(reason);
        }
        drop(state);
        self.space.notify_all();
    }

    /// Ends applying and reading.
    pub fn close(&self) {
        let database = self.lock().database.take();
        drop(database);
        self.space.notify_all();
    }

    pub fn is_closed(&self) -> bool {
        self.lock().database.is_none()
    }

    /// Announces that the state will be closed next.
    pub fn begin_closing(&self) {
        self.closing.store(true, Ordering::Release);
    }

    /// Whether the state will be closed next.
    pub fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Acquire)
    }

    /// The failure that ended applying, if there was one.
    pub fn failure(&self) -> Option<String> {
        self.lock().failure.clone()
    }

    /// Notes that the rows of the database are not what was written.
    pub fn suspect(&self, why: &str) {
        self.lock().suspicion.get_or_insert_with(|| why.to_owned());
    }

    /// The first reason given to [`SharedState::suspect`] for this state.
    pub fn suspicion(&self) -> Option<String> {
        self.lock().suspicion.clone()
    }

    /// The current digest, the milestones, and those of the last entries that `pick` selects.
    pub fn digests(&self, pick: impl Fn(&VecDeque<Digest>) -> Vec<Digest>) -> Vec<Digest> {
        let state = self.lock();
        let mut digests = state.applied.milestones.clone();
        digests.extend(pick(&state.recent));
        digests.push(state.applied.digest());
        digests
    }

    /// Whether the memtable has more than `percent` of its bound: applying will have to wait for the database
    /// soon.
    pub fn is_memtable_over(&self, percent: usize) -> bool {
        self.lock().memtable.bytes() > self.memtable_max_bytes / 100 * percent
    }

    pub fn memtable_len(&self) -> usize {
        self.lock().memtable.len()
    }

    pub fn memtable_max_bytes(&self) -> usize {
        self.memtable_max_bytes
    }

    /// Bytes, rows and sealed generations in the memtable.
    pub fn memtable_stats(&self) -> (usize, usize, usize) {
        let state = self.lock();
        (state.memtable.bytes(), state.memtable.len(), state.memtable.sealed_len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generations_are_small_while_the_disk_has_little_space() {
        let root = tempfile::tempdir().unwrap();
        let database =
            OpenDatabase::new(Database::open(root.path(), 1024 * 1024).unwrap(), Applied::default()).unwrap();
        let shared = SharedState::new(database, usize::MAX, TIGHT_GENERATION_SHARE * 1_000);
        for (free, seals) in [(u64::MAX, false), (TIGHT_BELOW_BYTES - 1, true), (TIGHT_BELOW_BYTES, false)] {
            shared.note_free_bytes(free);
            let changes = [("key".into(), Some(vec![7; 1_000].into()))].into();
            assert_eq!(shared.commit(Effect { changes, ..Effect::default() }), seals, "{free}");
        }
    }
}
