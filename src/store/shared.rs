//! The state that the users of the machine and the base writer share.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use super::StoreError;
use super::applied::{Applied, Effect};
use super::database::Base;
use super::digest::{Digest, RECENT_MAX};
use super::memtable::{Changes, Generation, Overlay};
use super::view::View;
use crate::mutex::lock;

/// With less room than this on the disk, generations are small. A large one may rewrite hundreds of megabytes of
/// blocks, and a node takes writes until a few dozen are left.
const TIGHT_BELOW_BYTES: u64 = 1024 * 1024 * 1024;
/// Generations then have this share of their usual size.
const TIGHT_GENERATION_SHARE: usize = 16;

/// A base before anything is applied over it.
pub(super) struct OpenBase {
    pub base: Base,
    pub applied: Applied,
    /// See [`Base::only_rows`].
    pub only_rows: Changes,
}

impl OpenBase {
    /// Reads the only rows of a base at `applied`.
    pub fn new(base: Base, applied: Applied) -> Result<Self, StoreError> {
        let only_rows = base.read_apart(Base::only_rows)?;
        Ok(Self { base, applied, only_rows })
    }
}

/// The state that the users of the machine and the base writer share.
pub(super) struct SharedState {
    current: Mutex<CurrentState>,
    /// Notified when the overlay shrinks, or when applying ends.
    room: Condvar,
    overlay_max_bytes: usize,
    generation_max_bytes: usize,
    /// Set while the disk has little room.
    is_tight: AtomicBool,
    /// Set before closing: long work that can be repeated gives way.
    closing: AtomicBool,
}

struct CurrentState {
    applied: Applied,
    /// `None` once closed.
    base: Option<Base>,
    overlay: Overlay,
    /// The digests after the last entries, the newest last.
    recent: VecDeque<Digest>,
    /// The failure that ended applying, if there was one.
    failure: Option<String>,
    /// The finding of a scrub that the rows are not what was written.
    suspicion: Option<String>,
}

impl CurrentState {
    fn new(OpenBase { base, applied, only_rows }: OpenBase) -> Self {
        Self {
            applied,
            base: Some(base),
            overlay: Overlay::new(only_rows),
            recent: VecDeque::new(),
            failure: None,
            suspicion: None,
        }
    }
}

impl SharedState {
    pub fn new(opened: OpenBase, overlay_max_bytes: usize, generation_max_bytes: usize) -> Self {
        let (current, room, closing) =
            (CurrentState::new(opened).into(), Condvar::new(), AtomicBool::new(false));
        Self {
            current,
            room,
            overlay_max_bytes,
            generation_max_bytes,
            is_tight: AtomicBool::new(false),
            closing,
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

    /// The state as it is now. Works after a failure of the base too: rows that can still be read are right.
    pub fn view(&self) -> Result<View, StoreError> {
        let state = self.lock();
        let base = state.base.clone().ok_or(StoreError::Closed)?;
        let (rows, epoch) = state.overlay.share();
        Ok(View { base, position: state.applied.position, rows, _epoch: epoch })
    }

    /// Waits until the overlay has room, and returns the applied position.
    pub fn wait_for_room(&self) -> Result<Applied, StoreError> {
        let full = |state: &mut CurrentState| {
            let is_open = state.failure.is_none() && state.base.is_some();
            is_open && state.overlay.bytes() >= self.overlay_max_bytes
        };
        let state = self.room.wait_while(self.lock(), full).unwrap_or_else(PoisonError::into_inner);
        match &state.failure {
            Some(reason) => Err(StoreError::Stopped(reason.clone())),
            None if state.base.is_none() => Err(StoreError::Closed),
            None => Ok(state.applied.clone()),
        }
    }

    /// Makes the whole effect of an entry visible at once. Returns whether that sealed a generation.
    pub fn commit(&self, effect: Effect) -> bool {
        let mut state = self.lock();
        state.overlay.put(&effect.changes);
        state.applied = effect.applied;
        if state.recent.len() == RECENT_MAX {
            state.recent.pop_front();
        }
        let digest = state.applied.digest();
        state.recent.push_back(digest);
        let share = if self.is_tight.load(Ordering::Relaxed) { TIGHT_GENERATION_SHARE } else { 1 };
        if state.overlay.active_bytes() < self.generation_max_bytes / share {
            return false;
        }
        let upto = state.applied.clone();
        state.overlay.seal(upto);
        true
    }

    /// Notes the room on the disk, which bounds the next generations.
    pub fn note_free_bytes(&self, free: u64) {
        self.is_tight.store(free < TIGHT_BELOW_BYTES, Ordering::Relaxed);
    }

    /// Seals what is applied by now. Returns its position and the number of that generation: another may be
    /// sealed right behind it.
    pub fn seal(&self) -> (Applied, u64) {
        let mut state = self.lock();
        let upto = state.applied.clone();
        let number = state.overlay.seal(upto.clone());
        (upto, number)
    }

    pub fn oldest_sealed(&self) -> Option<Arc<Generation>> {
        self.lock().overlay.oldest()
    }

    /// The number of the newest sealed generation that is not in the base yet.
    pub fn newest_sealed(&self) -> Option<u64> {
        self.lock().overlay.newest_sealed()
    }

    /// Drops the oldest generation, which is in the base now.
    pub fn forget_oldest(&self) {
        self.lock().overlay.forget_oldest();
        self.room.notify_all();
    }

    /// Replaces the base by its copy. Existing views go on reading the old one.
    pub fn swap_base(&self, copy: Base) {
        let mut state = self.lock();
        if state.base.is_some() {
            state.base = Some(copy);
        }
    }

    /// Replaces the state. The receiver disconnects when no view of the old one is left.
    pub fn replace(&self, opened: OpenBase) -> Receiver<std::convert::Infallible> {
        let mut state = self.lock();
        // Recent digests and suspicions belong to the old state.
        let next = CurrentState { failure: state.failure.clone(), ..CurrentState::new(opened) };
        let old = std::mem::replace(&mut *state, next);
        drop(state);
        self.room.notify_all();
        old.overlay.into_views()
    }

    /// Ends applying after a failure, unless it has ended. The first failure counts.
    pub fn fail(&self, reason: String) {
        let mut state = self.lock();
        if state.base.is_some() {
            state.failure.get_or_insert(reason);
        }
        drop(state);
        self.room.notify_all();
    }

    /// Ends applying and reading.
    pub fn close(&self) {
        let base = self.lock().base.take();
        drop(base);
        self.room.notify_all();
    }

    pub fn is_closed(&self) -> bool {
        self.lock().base.is_none()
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

    /// Notes that the rows of the base are not what was written.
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

    /// Whether the overlay has more than `percent` of its bound: applying will have to wait for the base
    /// soon.
    pub fn is_overlay_over(&self, percent: usize) -> bool {
        self.lock().overlay.bytes() > self.overlay_max_bytes / 100 * percent
    }

    pub fn overlay_len(&self) -> usize {
        self.lock().overlay.len()
    }

    pub fn overlay_max_bytes(&self) -> usize {
        self.overlay_max_bytes
    }

    /// Bytes, rows and sealed generations in the overlay.
    pub fn overlay_stats(&self) -> (usize, usize, usize) {
        let state = self.lock();
        (state.overlay.bytes(), state.overlay.len(), state.overlay.sealed_len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generations_are_small_while_the_disk_has_little_room() {
        let root = tempfile::tempdir().unwrap();
        let base = OpenBase::new(Base::open(root.path(), 1024 * 1024).unwrap(), Applied::default()).unwrap();
        let shared = SharedState::new(base, usize::MAX, TIGHT_GENERATION_SHARE * 1_000);
        for (free, seals) in [(u64::MAX, false), (TIGHT_BELOW_BYTES - 1, true), (TIGHT_BELOW_BYTES, false)] {
            shared.note_free_bytes(free);
            let changes = [("key".into(), Some(vec![7; 1_000].into()))].into();
            assert_eq!(shared.commit(Effect { changes, ..Effect::default() }), seals, "{free}");
        }
    }
}
