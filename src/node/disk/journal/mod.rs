//! The journal of reveals that were decided without a quorum. An entry is on the disk before a key is shown,
//! and stays until it is in the audit trail.
//!
//! ```text
//! <data>/journal/own    entries of this node, chained, in order
//! <data>/journal/told   entries that other nodes sent to this one
//! <data>/journal/spare-1, spare-2   disk space for `own` on a full disk (see the store's `reserve`)
//! ```
//!
//! Both are small files that are replaced as a whole, in one step: written under another name, fsynced,
//! renamed, the directory fsynced. So there is no torn tail that could look like damage. After a crash at any
//! point the file holds every acknowledged entry. A file under the other name was never acknowledged and is
//! removed.
//!
//! Each file ends with the SHA-256 of its content. This node's entries form a chain of hashes that ends at
//! the head, which is kept with them. So altered, cut or patched files are detected. A damaged journal
//! accepts no entries until somebody has looked at it: a node that may have lost a reveal shows no further
//! key. Entries in the undamaged file are still sent and recorded.
//!
//! If a disk is restored to an older copy, the journal reuses the numbers of forgotten entries. Entries are
//! identified by their hashes, so none is lost. Once this is noticed, a new journal begins
//! ([`Journal::begin_anew`]), so that each place names one entry again.
//!
//! Rewriting a full file for each entry takes some milliseconds, so reveals that wait meanwhile share the next
//! write. The keys of a request for many come a page at a time, with one write. They have bounds of their own, so they
//! take no space from single reveals.

mod peers;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use aws_lc_rs::digest::{SHA256, digest};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use strongroom_domain::reveals::journal::degraded::{ASKS_MAX, PendingEntries};
use strongroom_domain::reveals::journal::many::JOURNALLED_MAX;
use strongroom_domain::reveals::journal::{JournalEntry, JournalEvent};
use strongroom_store::files::{create_dir, read_if_present, remove_durably, write_durably};
use strongroom_store::reserve::Spares;
use strongroom_store::{StoreError, format};
use strongroom_trail::ChainHead;
use strongroom_util::mutex::lock;
use strongroom_values::ids::{JournalPlace, NodeId, Timestamp};
use strongroom_values::mutation::Mutation;
use uuid::Uuid;

use self::peers::PeerEntries;

/// Most entries of this node that wait for the audit trail.
pub const OWN_ENTRIES_MAX: usize = 4_096;
/// Most of them that are denials, so that a person who is denied again and again blocks nobody else.
pub const OWN_DENIALS_MAX: usize = OWN_ENTRIES_MAX / 2;
/// Most of them that ask for an approval. Each leads to three entries at most (the request, the grant and the
/// reveal), so all of them fit beside the denials.
pub const OWN_ASKS_MAX: usize = ASKS_MAX;
/// Most entries of other nodes. Each sender gets at most half of the space that the others leave, so that one
/// which never stops sending blocks nobody.
pub const TOLD_ENTRIES_MAX: usize = 16_384;
/// Largest file without the keys of requests for many. Each entry may use two thirds of the longest reason and names.
pub const FILE_MAX_BYTES: usize = 8 * 1024 * 1024;
/// Those keys are added only up to this size. That is enough for 10,000 with the longest reason.
const MANY_MAX_BYTES: usize = 16 * 1024 * 1024;
/// The fullest file must be readable again, and decoding counts more bytes than a file has.
const DECODED_MAX_BYTES: usize = 2 * (FILE_MAX_BYTES + MANY_MAX_BYTES);
/// Bytes of the hash at the end of a file.
const SUM_BYTES: usize = 32;

const OWN_FILE: &str = "own";
const TOLD_FILE: &str = "told";

/// Why the journal does not accept an entry.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum JournalError {
    /// The files do not hold what was written to them. They are left as they are.
    #[error(
        "this node cannot reveal keys while most nodes are offline (no quorum), because its local audit \
         journal is damaged: {0}. Use another node, and check this node's disk"
    )]
    Damaged(String),
    /// The journal has reached one of its bounds.
    #[error(
        "this node's local audit journal, which records reveals while the cluster has no quorum, is full \
         (the limit is {limit} {what}). Use another node, or bring a majority of the voting nodes back \
         online"
    )]
    Full { what: &'static str, limit: usize },
    /// The disk refuses the write. The journal is unchanged.
    #[error(
        "this node cannot reveal keys while most nodes are offline (no quorum), because its local audit \
         journal cannot be written: {0}. Use another node, and check this node's disk"
    )]
    Store(#[from] StoreError),
}

/// How full the journal is.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JournalStats {
    /// Entries of this node that are not in the audit trail.
    pub own: usize,
    /// Entries of other nodes that are not in the audit trail, as far as this node knows.
    pub told: usize,
    /// Bytes of both files.
    pub bytes: usize,
    /// When the oldest entry was decided.
    pub oldest: Option<Timestamp>,
    /// Why the journal accepts no entries; empty if it does.
    pub fault: String,
    /// A new journal was begun since this process started, because the old one had been restored to an older
    /// copy.
    pub begun_anew: bool,
}

/// The file of this node's own entries.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct OwnEntries {
    journal: Uuid,
    /// The newest entry that was ever written.
    head: ChainHead,
    /// In order, without gaps, up to the head.
    entries: Vec<JournalEntry>,
}

impl OwnEntries {
    fn begin() -> Self {
        Self { journal: Uuid::new_v4(), head: ChainHead::default(), entries: Vec::new() }
    }

    /// Adds the entry of a single decision, within the bounds of those.
    fn put(&mut self, what: JournalEvent) -> Result<JournalEntry, JournalError> {
        let is_ask = |what: &JournalEvent| matches!(what, JournalEvent::ApprovalAsked(_));
        let waiting = |counts: &dyn Fn(&JournalEvent) -> bool| {
            self.entries.iter().filter(|entry| counts(&entry.what)).count()
        };
        if self.entries.len() - count_many(&self.entries) >= OWN_ENTRIES_MAX {
            return Err(JournalError::Full { what: "entries", limit: OWN_ENTRIES_MAX });
        }
        if what.is_denial() && waiting(&JournalEvent::is_denial) >= OWN_DENIALS_MAX {
            return Err(JournalError::Full { what: "denials", limit: OWN_DENIALS_MAX });
        }
        if is_ask(&what) && waiting(&is_ask) >= OWN_ASKS_MAX {
            return Err(JournalError::Full { what: "requests for approval", limit: OWN_ASKS_MAX });
        }
        Ok(self.chain(what))
    }

    fn chain(&mut self, what: JournalEvent) -> JournalEntry {
        let place = JournalPlace { journal: self.journal, sequence: self.head.sequence + 1 };
        let entry = JournalEntry { place, previous: self.head.hash, what };
        self.head = ChainHead { sequence: place.sequence, hash: entry.hash() };
        self.entries.push(entry.clone());
        entry
    }
}

/// The journal of a node. Clones share it. Methods that change it block on the disk; the others do not.
#[derive(Debug, Clone)]
pub struct Journal(Arc<SharedJournal>);

#[derive(Debug)]
struct SharedJournal {
    directory: PathBuf,
    /// Held during a change, including its disk writes.
    writing: Mutex<()>,
    /// The content of the disk. Held for a moment only, so that a hanging disk blocks no reader.
    content: Mutex<Arc<JournalContent>>,
}

#[derive(Debug, Clone)]
struct JournalContent {
    own: OwnEntries,
    told: PeerEntries,
    /// Bytes of each file.
    bytes: (usize, usize),
    /// What is wrong with each file.
    own_fault: Option<String>,
    told_fault: Option<String>,
    begun_anew: bool,
}

impl Journal {
    /// Opens the journal in `directory`, or makes one. A damaged one opens too, and accepts no entries.
    ///
    /// # Errors
    /// [`StoreError::Io`] if the directory cannot be made; [`StoreError::Newer`] if a newer release wrote it.
    pub fn open(directory: &Path) -> Result<Self, StoreError> {
        create_dir(directory).map_err(StoreError::io("creating", directory))?;
        for name in [OWN_FILE, TOLD_FILE] {
            // A crash left it half-written, and it was never acknowledged.
            remove_durably(&directory.join(format!("{name}.tmp")))?;
        }
        let path = directory.join(OWN_FILE);
        let (own, own_bytes, own_fault) = load(&path, OwnEntries::begin, check_chain)?;
        let path = directory.join(TOLD_FILE);
        let (told, told_bytes, told_fault) = load(&path, PeerEntries::default, PeerEntries::check)?;
        for fault in [&own_fault, &told_fault].into_iter().flatten() {
            tracing::error!(
                fault,
                "the node's local record of reveals (audit journal) is damaged, so the node cannot reveal \
                 keys without a quorum. Check the node's disk"
            );
        }
        let content = JournalContent {
            own,
            told,
            bytes: (own_bytes, told_bytes),
            own_fault,
            told_fault,
            begun_anew: false,
        };
        let waiting = content.own.entries.len();
        if waiting > 0 {
            tracing::warn!(
                waiting,
                "this node revealed keys during an outage, and those reveals are not in the audit trail \
                 yet. They are added automatically when the cluster has a quorum"
            );
        }
        let (directory, content) = (directory.to_owned(), Mutex::new(Arc::new(content)));
        Ok(Self(Arc::new(SharedJournal { directory, writing: Mutex::default(), content })))
    }

    /// The entries of the journal in `directory`, and what is wrong with it. This changes nothing there.
    pub(crate) fn read(directory: &Path) -> Result<(Vec<JournalEntry>, Vec<String>), StoreError> {
        let (own, _, own_fault) = load(&directory.join(OWN_FILE), OwnEntries::begin, check_chain)?;
        let (told, _, told_fault) =
            load(&directory.join(TOLD_FILE), PeerEntries::default, PeerEntries::check)?;
        Ok(([own.entries, told.entries].concat(), own_fault.into_iter().chain(told_fault).collect()))
    }

    /// Lets `decide` see all entries that wait, and appends the entry that it makes, durably. An inner `Err` is
    /// an answer that needs no entry. No other decision is made meanwhile, so two requests cannot both use the rest of a limit.
    ///
    /// # Errors
    /// An error of `decide`, or [`JournalError`]: then nothing may be shown.
    pub fn append<T, E: From<JournalError>>(
        &self,
        decide: impl FnOnce(&PendingEntries<'_>) -> Result<Result<JournalEvent, T>, E>,
    ) -> Result<Result<JournalEntry, T>, E> {
        Ok(self.append_each([decide])?.remove(0))
    }

    /// As [`Journal::append`], for several decisions with one write. Each sees the entries of those before it. After an error,
    /// none of them counts.
    ///
    /// # Errors
    /// As [`Journal::append`].
    pub fn append_each<T, E: From<JournalError>>(
        &self,
        decisions: impl IntoIterator<
            Item = impl FnOnce(&PendingEntries<'_>) -> Result<Result<JournalEvent, T>, E>,
        >,
    ) -> Result<Vec<Result<JournalEntry, T>>, E> {
        let _turn = self.turn();
        let (mut state, mut answers) = (self.look(), Vec::new());
        state.check_whole()?;
        for decide in decisions {
            let pending = PendingEntries { own: &state.own.entries, from_peers: &state.told.entries };
            answers.push(match decide(&pending)? {
                // The first entry goes to a copy, which nobody else sees until it is on the disk.
                Ok(what) => Ok(Arc::make_mut(&mut state).own.put(what)?),
                Err(answer) => Err(answer),
            });
        }
        if answers.iter().any(Result::is_ok) {
            let max_bytes =
                FILE_MAX_BYTES + if count_many(&state.own.entries) > 0 { MANY_MAX_BYTES } else { 0 };
            self.store_own(Arc::unwrap_or_clone(state), max_bytes)?;
        }
        Ok(answers)
    }

    /// As [`Journal::append`], for a page of a request for many keys. All its entries are written at once, or none.
    ///
    /// # Errors
    /// As [`Journal::append`].
    pub fn append_page<T, E: From<JournalError>>(
        &self,
        decide: impl FnOnce(&PendingEntries<'_>) -> Result<Result<Vec<JournalEvent>, T>, E>,
    ) -> Result<Result<Vec<JournalEntry>, T>, E> {
        let _turn = self.turn();
        let state = self.look();
        state.check_whole()?;
        let pending = PendingEntries { own: &state.own.entries, from_peers: &state.told.entries };
        Ok(match decide(&pending)? {
            Ok(page) if page.is_empty() => Ok(Vec::new()),
            Ok(page) if count_many(&state.own.entries) + page.len() > JOURNALLED_MAX => {
                return Err(JournalError::Full { what: "keys shown in bulk", limit: JOURNALLED_MAX }.into());
            }
            Ok(page) => {
                let mut next = JournalContent::clone(&state);
                let added = page.into_iter().map(|what| next.own.chain(what)).collect();
                self.store_own(next, MANY_MAX_BYTES)?;
                Ok(added)
            }
            Err(answer) => Err(answer),
        })
    }

    /// Makes `next` the content, unless its own entries take more than `max_bytes`.
    fn store_own(&self, mut next: JournalContent, max_bytes: usize) -> Result<(), JournalError> {
        if !Mutation::JournalAfterShowing.is_active() {
            next.bytes.0 = self.write_within(OWN_FILE, &next.own, max_bytes)?;
        }
        // Only now: an entry that is not on the disk is not in the journal.
        self.set(next);
        Ok(())
    }

    /// Adds the entries that another node sent, except those that are here already; returns how many are new.
    /// Durable when this returns.
    ///
    /// # Errors
    /// [`JournalError`]: then none of them was added.
    pub fn keep(&self, teller: NodeId, entries: Vec<JournalEntry>) -> Result<usize, JournalError> {
        let _turn = self.turn();
        let state = self.look();
        whole(&state.told_fault)?;
        let mut next = JournalContent::clone(&state);
        let told = &mut next.told;
        for entry in entries {
            if !told.entries.contains(&entry) && !state.own.entries.contains(&entry) {
                told.push(teller, entry);
            }
        }
        let new = told.entries.len() - state.told.entries.len();
        if new > 0 {
            told.check_part_of(teller)?;
            next.bytes.1 = self.write(TOLD_FILE, told)?;
            self.set(next);
        }
        Ok(new)
    }

    /// Removes entries that are in the audit trail: of this node's entries only the first ones, up to the
    /// first that is not there; of the others any. A damaged file is left as it is.
    ///
    /// # Errors
    /// [`JournalError`]: then the entries stay, and are removed the next time.
    pub fn forget(&self, is_on_record: impl Fn(&JournalEntry) -> bool) -> Result<(), JournalError> {
        let _turn = self.turn();
        let state = self.look();
        // Entries of a damaged file are unknown, and so not in `state`.
        let mut next = JournalContent::clone(&state);
        let done = state.own.entries.iter().take_while(|entry| is_on_record(entry)).count();
        if done > 0 {
            next.own.entries.drain(..done);
            next.bytes.0 = self.write(OWN_FILE, &next.own)?;
            self.set(next.clone());
        }
        next.told.retain(|entry| !is_on_record(entry));
        if next.told.entries.len() < state.told.entries.len() {
            next.bytes.1 = self.write(TOLD_FILE, &next.told)?;
            self.set(next);
        }
        Ok(())
    }

    /// Begins a new journal if no entry of this node waits in the current one; returns whether it did.
    ///
    /// # Errors
    /// [`JournalError`]: then the current one stays.
    pub fn begin_anew(&self) -> Result<bool, JournalError> {
        let _turn = self.turn();
        let state = self.look();
        whole(&state.own_fault)?;
        if !state.own.entries.is_empty() {
            return Ok(false);
        }
        let own = OwnEntries::begin();
        let mut next = JournalContent { own, begun_anew: true, ..JournalContent::clone(&state) };
        next.bytes.0 = self.write(OWN_FILE, &next.own)?;
        self.set(next);
        Ok(true)
    }

    /// Reserves the disk space that this node's entries need up to their limit, unless the disk is nearly full.
    ///
    /// # Errors
    /// [`StoreError::Io`], also if the file system cannot allocate ahead.
    pub fn refill_reserve(&self) -> Result<(), StoreError> {
        let _turn = self.turn();
        self.spares().refill()
    }

    /// The place of the newest entry ever written; number 0 if there is none.
    pub fn last(&self) -> JournalPlace {
        let OwnEntries { journal, head, .. } = self.look().own;
        JournalPlace { journal, sequence: head.sequence }
    }

    /// This node's entries, in order.
    pub fn own(&self) -> Vec<JournalEntry> {
        self.look().own.entries.clone()
    }

    /// The entries that other nodes sent, in order.
    pub fn told(&self) -> Vec<JournalEntry> {
        self.look().told.entries.clone()
    }

    /// At most `most` of the entries that other nodes sent and that are `due`, evenly from each sender.
    pub fn told_in_turns(&self, most: usize, due: impl Fn(&JournalEntry) -> bool) -> Vec<JournalEntry> {
        self.look().told.in_turns(most, due)
    }

    /// Whether no entry waits for the audit trail.
    pub fn is_empty(&self) -> bool {
        let state = self.look();
        state.own.entries.is_empty() && state.told.entries.is_empty()
    }

    /// How many of this node's entries are keys of requests for many.
    pub fn own_of_many(&self) -> usize {
        count_many(&self.look().own.entries)
    }

    /// How full it is.
    pub fn stats(&self) -> JournalStats {
        let state = self.look();
        let all = state.own.entries.iter().chain(&state.told.entries);
        JournalStats {
            own: state.own.entries.len(),
            told: state.told.entries.len(),
            bytes: state.bytes.0 + state.bytes.1,
            oldest: all.map(|entry| entry.what.at()).min(),
            fault: state.faults().cloned().collect::<Vec<_>>().join("; "),
            begun_anew: state.begun_anew,
        }
    }

    /// Waits for other changes to finish. If one panics, only a file under its temporary name is left
    /// half-written.
    fn turn(&self) -> MutexGuard<'_, ()> {
        lock(&self.0.writing)
    }

    fn spares(&self) -> Spares {
        Spares::in_directory(&self.0.directory, FILE_MAX_BYTES as u64)
    }

    fn look(&self) -> Arc<JournalContent> {
        lock(&self.0.content).clone()
    }

    fn set(&self, content: JournalContent) {
        *lock(&self.0.content) = Arc::new(content);
    }

    fn write<T: Serialize>(&self, name: &str, content: &T) -> Result<usize, JournalError> {
        self.write_within(name, content, FILE_MAX_BYTES + MANY_MAX_BYTES)
    }

    fn write_within<T: Serialize>(
        &self,
        name: &str,
        content: &T,
        limit: usize,
    ) -> Result<usize, JournalError> {
        let mut bytes = format::encode(content);
        bytes.extend_from_slice(digest(&SHA256, &bytes).as_ref());
        if bytes.len() > limit {
            return Err(JournalError::Full { what: "bytes", limit });
        }
        let path = self.0.directory.join(name);
        // No reveal waits for the entries of other nodes, so those have no reserve.
        let written =
            if name == OWN_FILE { self.spares().write(&path, &bytes) } else { write_durably(&path, &bytes) };
        written.map_err(StoreError::io("writing", &path))?;
        Ok(bytes.len())
    }
}

impl JournalContent {
    fn faults(&self) -> impl Iterator<Item = &String> {
        self.own_fault.iter().chain(&self.told_fault)
    }

    /// Fails unless both files are whole: limits count the entries of both.
    fn check_whole(&self) -> Result<(), JournalError> {
        whole(&self.own_fault)?;
        whole(&self.told_fault)
    }
}

fn count_many(entries: &[JournalEntry]) -> usize {
    entries.iter().filter(|entry| entry.what.is_one_of_many()).count()
}

fn whole(fault: &Option<String>) -> Result<(), JournalError> {
    fault.as_ref().map_or(Ok(()), |fault| Err(JournalError::Damaged(fault.clone())))
}

/// The content of a file, its size, and what is wrong with it. A file that is missing or damaged counts as
/// empty.
fn load<T: DeserializeOwned>(
    path: &Path,
    empty: fn() -> T,
    check: fn(&T) -> Result<(), String>,
) -> Result<(T, usize, Option<String>), StoreError> {
    let damaged = |what: String| Ok((empty(), 0, Some(what)));
    let bytes = match read_if_present(path) {
        Ok(Some(bytes)) => bytes,
        Ok(None) => return Ok((empty(), 0, None)),
        Err(error) => return damaged(error.to_string()),
    };
    let name = path.display();
    let Some((body, sum)) = bytes.split_last_chunk::<SUM_BYTES>() else {
        return damaged(format!("{name} is truncated"));
    };
    if digest(&SHA256, body).as_ref() != sum {
        return damaged(format!("{name} does not match its checksum"));
    }
    let content = match format::decode_within::<T, DECODED_MAX_BYTES>(body) {
        Ok(content) => content,
        Err(format::FormatError::Newer { found }) => {
            return Err(StoreError::newer(path, "is an audit journal", found));
        }
        Err(error) => return damaged(format!("{name} cannot be read: {error}")),
    };
    match check(&content) {
        Ok(()) => Ok((content, bytes.len(), None)),
        Err(broken) => damaged(format!("{name}: {broken}")),
    }
}

/// Checks that the entries form a chain that ends at the head.
fn check_chain(own: &OwnEntries) -> Result<(), String> {
    let mut previous: Option<(JournalPlace, [u8; 32])> = None;
    for entry in &own.entries {
        let follows = previous
            .is_none_or(|(place, hash)| entry.place.sequence == place.sequence + 1 && entry.previous == hash);
        if !follows || entry.place.journal != own.journal {
            return Err(format!("entry {} does not follow the one before it", entry.place));
        }
        previous = Some((entry.place, entry.hash()));
    }
    match previous {
        Some((place, hash)) if (place.sequence, hash) != (own.head.sequence, own.head.hash) => {
            Err(format!("it ends with entry {place}, although {} entries were written", own.head.sequence))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
