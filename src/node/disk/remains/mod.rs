//! Reads whatever is left on the disk of a node, and changes nothing on it. The disk may be failing, or read-only.
//!
//! Databases, snapshots and the log are read each by itself. The log is then applied, in memory, to the newest whole
//! state. That includes entries that are not known to be committed: they may have been acknowledged. Entries before
//! that state are never looked at, so they bring back nothing that was refused, moved or purged.
//!
//! The rows behind a gap in the log may refer to rows that are missing, or be sealed under a data key that is. So they
//! replace nothing in that state. Their keys are uncertain, and their purges and corrections count as those in
//! fragments do.
//!
//! | file | contents |
//! |---|---|
//! | `fragments` | single rows of databases and snapshots that are not whole |
//! | `restore` | a snapshot or a repaired directory, for a restore |

mod fragments;
mod restore;

use std::path::Path;

use strongroom_domain::cluster::ClusterRecord;
use strongroom_domain::computers::{self, Computer};
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::reveals::journal;
use strongroom_domain::salvage::LostChange;
use strongroom_domain::salvage::unapplied::Unapplied;
use strongroom_domain::state::numbers::restore_name;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_domain::state::{Rows, Table};
use strongroom_rows::{Tables as _, terms};
use strongroom_store::StoreError;
use strongroom_store::directory::DataDir;
use strongroom_store::format::Payload;
use strongroom_store::log::scan::{ScannedEntry, ScannedLog};
use strongroom_store::remains::{States, WholeState};
use strongroom_store::snapshot::SnapshotFile;
use strongroom_store::transaction::Transaction;
use strongroom_store::view::View;
use strongroom_upgrade::{Replay, converted, decode_row, loaded_in_part, readable};
use strongroom_values::ids::LogPosition;

pub use self::fragments::Fragments;
use super::cut_off::CutOff;
use super::entries::{collect, collect_damaged, decoded, keys_in};
use super::journal::Journal;

/// Everything that is readable on a disk.
pub struct Remains {
    /// The newest whole state in today's format, with the entries behind it up to the first gap.
    pub state: Transaction,
    /// The same with the entries behind gaps, if there are any. It has their revocations, but may lack rows that others
    /// refer to.
    pub beyond_gaps: Option<Transaction>,
    /// The entry up to which `state` is exactly what the cluster had.
    pub position: Option<LogPosition>,
    /// The last membership up to there; only the `raft` module decodes it.
    pub membership: Option<Vec<u8>>,
    /// The log had entries behind `position`, or may have had.
    pub lacks_entries: bool,
    /// The keys of entries that were cut off, or are behind `position`.
    pub unapplied: Unapplied,
    /// The same of entries that are damaged. Those that open are intact.
    pub damaged: Unapplied,
    /// The changes that no state has: those of entries that were cut off, and the journal.
    pub changes: Vec<LostChange>,
    /// Rows of files that are not whole.
    pub fragments: Fragments,
    /// What could not be read, and why.
    pub unread: Vec<String>,
    /// Some of that may hold keys that no other file has.
    pub may_hide_keys: bool,
    log: ScannedLog,
    states: States,
    /// The newest of `states`, with rows of today's types.
    newest: View,
    /// The other states of `states`, in today's format.
    others: Vec<Box<dyn Rows + Send>>,
    /// `None` for a running node, and for backups.
    directory: Option<DataDir>,
}

const NO_DIRECTORY: &str = "only the remains of a stopped node are asked for their directory";

impl Remains {
    /// Reads the data directory of a stopped node, or a copy of one. It takes about as much space in the
    /// folder for temporary files as the databases take, or over twice that for an earlier release. Blocks.
    ///
    /// # Errors
    /// As [`DataDir::open_to_read`]; [`StoreError::Io`] if this user may not read the log, or cannot make temporary
    /// files. Damage is no error.
    pub fn read(path: &Path) -> Result<Self, StoreError> {
        let directory = DataDir::open_to_read(path)?;
        let remains = Self::in_directory(&directory, None)?;
        Ok(Self { directory: Some(directory), ..remains })
    }

    /// As [`Remains::read`], for the node that has `directory` open, and has the state `view`.
    ///
    /// # Errors
    /// As [`Remains::read`].
    pub fn of_running(directory: &DataDir, view: View) -> Result<Self, StoreError> {
        Self::in_directory(directory, Some(view))
    }

    /// The snapshots of some backups. The first counts as the newest state. `unread` are backups that did not open. Blocks.
    ///
    /// # Errors
    /// [`StoreError::Snapshot`] if the first is damaged; [`StoreError::Io`].
    pub fn of_snapshots(files: &[SnapshotFile], mut unread: Vec<String>) -> Result<Self, StoreError> {
        // A restore keeps both.
        fn birth(view: &View) -> Option<impl PartialEq + use<>> {
            let own: ClusterRecord = decode_row(&view.get(Table::Cluster as u8, ONLY_ROW).ok()??).ok()?;
            Some((own.name, own.created_at))
        }
        let states = States::of_snapshots(files, |one, other| birth(one) == birth(other), &mut unread)?;
        Self::new(ScannedLog::default(), states, unread)
    }

    fn new(log: ScannedLog, states: States, mut unread: Vec<String>) -> Result<Self, StoreError> {
        let mut may_hide_keys = states.has_lost_keys;
        let mut note = |error: StoreError| {
            unread.push(format!("some data of an earlier release cannot be converted: {error}"));
            may_hide_keys = true;
        };
        let load = |state: &WholeState| loaded_in_part(&state.view, &std::env::temp_dir());
        let (applied, (newest, damage)) = (&states.newest.applied, load(&states.newest)?);
        damage.into_iter().for_each(&mut note);
        let mut others = Vec::new();
        for loaded in states.others.iter().map(load) {
            let (view, damage) =
                loaded.map_or_else(|error| (None, Some(error)), |(view, damage)| (Some(view), damage));
            others.extend(view);
            damage.into_iter().for_each(&mut note);
        }
        // The keys of a state are readable even without the conversion.
        let mut unconverted = |view: &View, error: StoreError| {
            unread.push(format!("the data of an earlier release cannot be converted: {error}"));
            Transaction::over(view.clone())
        };
        let state = converted(&newest).unwrap_or_else(|error| unconverted(&newest, error));
        let others = others
            .iter()
            .map(|view| readable(view).unwrap_or_else(|error| Box::new(unconverted(view, error))));
        let others = others.collect();
        Ok(Self {
            state,
            newest,
            others,
            beyond_gaps: None,
            position: applied.position,
            membership: applied.membership.clone().map(|(_, bytes)| bytes),
            lacks_entries: false,
            unapplied: Unapplied::default(),
            damaged: Unapplied::default(),
            changes: Vec::new(),
            fragments: Fragments::default(),
            unread,
            may_hide_keys,
            log,
            states,
            directory: None,
        })
    }

    fn in_directory(directory: &DataDir, running: Option<View>) -> Result<Self, StoreError> {
        let log = ScannedLog::read(&directory.log())?;
        let identity = directory.identity_fault().unwrap_or_else(|error| Some(error.to_string()));
        let mut unread: Vec<String> = identity.into_iter().chain(log.faults.iter().cloned()).collect();
        let states = States::read(directory, running, &mut unread)?;
        let mut remains = Self::new(log, states, unread)?;
        remains.apply_log();
        remains.read_cut_off(directory);
        remains.read_journal(directory);
        // A log that ends before the state has lost its end, so it does not tell how far the node was.
        let is_short = remains.log.last.is_none() || remains.log.last < remains.position;
        if remains.lacks_entries {
            let next = remains.position.map_or(0, |position| position.index + 1);
            remains.unread.push(format!("log entries from number {next} onwards are or may be missing"));
            remains.unapplied.dispute();
        } else if remains.log.last.is_none() && remains.position.is_some() {
            remains.unread.push(format!(
                "the log in {} is empty, so the most recent changes may be missing",
                directory.log().display()
            ));
        }
        remains.may_hide_keys |= remains.lacks_entries || (is_short && remains.states.has_damage);
        let Self { states, fragments, unread, lacks_entries, .. } = &mut remains;
        states.search(!*lacks_entries && !is_short, unread, &mut |key, value| fragments.add(key, value));
        Ok(remains)
    }

    /// Whole states beside the newest one. They may have keys that the cluster lost.
    pub fn other_states(&self) -> impl Iterator<Item = &dyn Rows> {
        self.others.iter().map(|rows| &**rows as &dyn Rows)
    }

    /// The directory, open for reading.
    ///
    /// # Panics
    /// Unless these are from [`Remains::read`].
    pub fn directory(&self) -> &DataDir {
        self.directory.as_ref().expect(NO_DIRECTORY)
    }

    /// The index up to which `state` is known to be committed.
    pub fn committed(&self) -> u64 {
        let index = |position: Option<LogPosition>| position.map_or(0, |position| position.index);
        index(self.log.committed).min(index(self.position)).max(self.states.newest.applied.index())
    }

    fn apply_log(&mut self) {
        let entries = std::mem::take(&mut self.log.entries);
        let start = self.position;
        let is_applied = |position: &LogPosition| start.is_some_and(|start| position.index <= start.index);
        let behind = entries.partition_point(|entry| is_applied(&entry.position));
        // After a snapshot of another history was installed, the log is cut last.
        let is_stale = |entry: &ScannedEntry| {
            start.is_some_and(|start| match entry.position.index.cmp(&start.index) {
                std::cmp::Ordering::Less => false,
                std::cmp::Ordering::Equal => entry.position != start,
                std::cmp::Ordering::Greater => entry.position.term < start.term,
            })
        };
        if entries.iter().any(is_stale) {
            let committed = self.log.committed.map(|committed| committed.index);
            let open = entries.iter().filter(|entry| Some(entry.position.index) > committed);
            self.log.cut_off.extend(open.map(|entry| (entry.position, entry.record.clone())));
            self.lacks_entries = self.log.is_damaged();
            return;
        }
        let mut replay = Replay::behind(&self.newest);
        for entry in &entries[behind..] {
            let is_next = entry.position.index == self.position.map_or(0, |last| last.index + 1);
            self.lacks_entries |= !is_next || (entry.follows_loss && self.position != start);
            if !self.lacks_entries
                && let Err(why) = replay.include(&mut self.state, entry.position, &entry.record)
            {
                self.lacks_entries = true;
                self.unread.push(format!("log entry {} cannot be applied: {why}", entry.position.index));
            }
            if self.lacks_entries {
                collect(&mut self.unapplied, entry.position, &entry.record);
                continue;
            }
            self.position = Some(entry.position);
            if let Ok(Payload::Membership(bytes)) = Payload::decode(&entry.record) {
                self.membership = Some(bytes.to_vec());
            }
        }
        if self.lacks_entries {
            self.read_beyond_gaps(&entries[behind..]);
        }
        let index = |position: Option<LogPosition>| position.map(|position| position.index);
        self.lacks_entries |= self.log.has_lost_end || index(self.log.last) > index(self.position);
        for (position, record) in self.log.damaged.iter().filter(|(position, _)| !is_applied(position)) {
            collect_damaged(&mut self.damaged, *position, record);
        }
        self.damaged.dispute();
        self.log.entries = entries;
    }

    fn read_beyond_gaps(&mut self, entries: &[ScannedEntry]) {
        let newest = &self.newest;
        let mut replay = Replay::behind(newest);
        // A failure is among what is unread already.
        let mut beyond = converted(newest).unwrap_or_else(|_| Transaction::over(newest.clone()));
        for entry in entries {
            // One that fails is a gap like any other.
            drop(replay.include(&mut beyond, entry.position, &entry.record));
        }
        let name = |(key, value): (&[u8], &[u8])| {
            let computer = decoded(key, value).map(|computer: Computer| computer.id);
            let id = computer.or_else(|| Some(keys_in(key, value).pop()?.machine))?;
            Some((*terms::number_in(key[0], &key[1..])?, id))
        };
        for (number, id) in Vec::from_iter(beyond.written().filter_map(name)) {
            let restored = restore_name(&mut beyond, &number, &id.row_key());
            self.unread.extend(restored.err().map(|error| error.to_string()));
        }
        for (key, value) in beyond.written() {
            // New keys are among the unapplied ones.
            let is_known = |key: &KeyRecord| matches!(computers::key(&self.state, key.id), Ok(Some(_)));
            keys_in(key, value).into_iter().filter(is_known).for_each(|key| self.fragments.add_key(key));
            self.fragments.add_other(key, value);
        }
        self.beyond_gaps = Some(beyond);
    }

    /// Reads the entries of the journal that the state has not recorded.
    fn read_journal(&mut self, directory: &DataDir) {
        let (mut entries, faults) =
            Journal::read(&directory.journal()).unwrap_or_else(|error| (Vec::new(), vec![error.to_string()]));
        entries.retain(|entry| !matches!(journal::reconciled(&self.state, entry), Ok(Some(_))));
        self.changes.extend(entries.into_iter().map(LostChange::of_journal));
        self.unread.extend(faults);
    }

    /// Reads the keys that were cut off: those that the node has kept, and those that are still in the files of its log.
    fn read_cut_off(&mut self, directory: &DataDir) {
        for (position, record) in &self.log.cut_off {
            collect(&mut self.unapplied, *position, record);
        }
        let files = match CutOff::of(directory).files() {
            Ok(files) => files.iter().map(|file| CutOff::read_any(file)).collect(),
            Err(error) => vec![Err(error)],
        };
        for file in files {
            match file {
                Ok((Unapplied { keyrings, keys }, changes)) => {
                    self.changes.extend(changes);
                    self.unapplied.keyrings.extend(keyrings);
                    self.unapplied.keys.extend(keys);
                }
                Err(error) => {
                    self.unread.push(error.to_string());
                    self.may_hide_keys = true;
                }
            }
        }
    }
}
