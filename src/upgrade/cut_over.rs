//! What a node keeps on its disk between the conversion of its data and the cut-over: its [`Standing`], and the proposal
//! that it holds. The node's duty `cut_over` talks to the other nodes, and takes the steps.

use std::path::PathBuf;
use std::sync::Mutex;

use serde::{Deserialize, Serialize};
use strongroom_domain::callers::source::Source;
use strongroom_domain::cluster;
use strongroom_domain::cluster::ClusterEvent;
use strongroom_domain::dispatch::unchecked;
use strongroom_domain::state::keyed::KeyedRow as _;
use strongroom_domain::trail::AuditEvent;
use strongroom_replication::storage::Storage;
use strongroom_store::StoreError;
use strongroom_store::directory::DataDir;
use strongroom_store::directory::upgrade::PROPOSAL;
use strongroom_store::files::entries;
use strongroom_store::snapshot::{SnapshotFile, Snapshots};
use strongroom_store::staging::discard;
use strongroom_store::transaction::Transaction;
use strongroom_util::mutex::lock;
use strongroom_values::ids::{LogPosition, NodeId, Timestamp};
use uuid::Uuid;

use crate::agreement::{Round, Standing};
use crate::old_log::OldLog;

const NOTE: &str = "cut-over.json";

/// The result of a conversion. The default is that of a node without data.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Conversion {
    /// Where the provisional state stands. Any later state is that of the new cluster.
    pub provisional: Option<LogPosition>,
    /// Where a proposal of this node stands: behind its old log, in a term of its own.
    pub next: LogPosition,
    /// The feature level of the old data.
    pub level: u32,
    /// How many entries of the old log were executed by today's rules.
    pub executed: u64,
    pub standing: Standing,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Note {
    conversion: Conversion,
    /// The folder of the proposal that is held.
    proposal: Option<String>,
}

/// The part of one node in the cut-over. Its methods block, and only one task may change it.
#[derive(Debug)]
pub struct CutOver {
    folder: PathBuf,
    /// The note as it is on the disk, and the proposal that it names.
    state: Mutex<(Note, Option<SnapshotFile>)>,
}

impl CutOver {
    pub(crate) fn begin(directory: &DataDir, conversion: Conversion) -> Result<(), StoreError> {
        let folder = directory.upgrade_folder().expect("the conversion has made it");
        DataDir::write_file(&folder.join(NOTE), &Note { conversion, proposal: None })
    }

    /// That of the node in `directory`, if its replica is still the provisional one.
    ///
    /// # Errors
    /// [`StoreError::Io`]; [`StoreError::Directory`] if the note is missing or damaged: the node must not take its
    /// provisional state for the cluster's.
    pub fn open(directory: &DataDir, storage: &Storage) -> Result<Option<Self>, StoreError> {
        let Some(folder) = directory.upgrade_folder() else { return Ok(None) };
        let path = folder.join(NOTE);
        let reason = "this file is missing. Keep the data directory, and replace the node (see \"Replace a \
                      node\" in the manual)";
        let note: Option<Note> = DataDir::read_file(&path)?;
        let mut note = note.ok_or_else(|| StoreError::Directory { path, reason: reason.to_owned() })?;
        if storage.state_store.applied().position > note.conversion.provisional {
            return Ok(None);
        }
        let held = note.proposal.as_ref().map(|name| Snapshots::open(&folder.join(name))).transpose()?;
        let proposal = held.and_then(|folder| folder.newest());
        let standing = &mut note.conversion.standing;
        // A node that has lost something can no longer vouch for what it has told the others.
        standing.is_complete &=
            standing.held.is_some() == proposal.is_some() && storage.doubt.current().is_none();
        standing.is_sound &= storage.quarantine.current().is_none();
        standing.held = standing.held.filter(|_| proposal.is_some());
        Ok(Some(Self { folder, state: Mutex::new((note, proposal)) }))
    }

    fn conversion(&self) -> Conversion {
        lock(&self.state).0.conversion
    }

    /// Whether `storage` has the data of the new cluster by now.
    pub fn is_over(&self, storage: &Storage) -> bool {
        storage.state_store.applied().position > self.conversion().provisional
    }

    /// What this node tells the others.
    pub fn standing(&self) -> Standing {
        self.conversion().standing
    }

    /// The proposal that this node holds, with its round.
    pub fn proposal(&self) -> Option<(Round, SnapshotFile)> {
        let (note, proposal) = &*lock(&self.state);
        note.conversion.standing.held.zip(proposal.clone())
    }

    /// The position of [this node's own proposal](CutOver::own_proposal).
    pub fn own_position(&self) -> LogPosition {
        self.conversion().next
    }

    /// Promises `round`. [`DataDir::commit_upgrade`] must come first.
    pub fn promise(&self, round: Round) -> Result<(), StoreError> {
        let (mut note, proposal) = lock(&self.state).clone();
        note.conversion.standing.promised = Some(round);
        self.save(note, proposal)
    }

    /// An empty folder for a proposal. It takes the place of any that an earlier attempt has left.
    pub fn new_folder(&self) -> Result<Snapshots, StoreError> {
        let held = lock(&self.state).0.proposal.clone();
        let unused =
            entries(&self.folder, |name| name.starts_with(PROPOSAL) && Some(name) != held.as_deref());
        unused.map_err(StoreError::io("listing", &self.folder))?.iter().try_for_each(|path| discard(path))?;
        Snapshots::open(&self.folder.join(format!("{PROPOSAL}{}", Uuid::new_v4().simple())))
    }

    /// Holds `proposal`, which is durable in a [new folder](CutOver::new_folder), as that of `round`.
    pub fn hold(&self, round: Round, proposal: SnapshotFile) -> Result<(), StoreError> {
        let Conversion { standing, .. } = self.conversion();
        let conversion =
            Conversion { standing: Standing { held: Some(round), ..standing }, ..self.conversion() };
        let folder = proposal.path().parent().and_then(|folder| folder.file_name());
        let note = Note { conversion, proposal: folder.map(|name| name.to_string_lossy().into_owned()) };
        self.save(note, Some(proposal))
    }

    fn save(&self, note: Note, proposal: Option<SnapshotFile>) -> Result<(), StoreError> {
        DataDir::write_file(&self.folder.join(NOTE), &note)?;
        *lock(&self.state) = (note, proposal);
        Ok(())
    }

    /// Writes the provisional state of `node` as a proposal, with an audit record of the upgrade. `membership` replaces
    /// that of the old log.
    pub fn own_proposal(
        &self,
        storage: &Storage,
        node: NodeId,
        membership: Option<Vec<u8>>,
        now: Timestamp,
    ) -> Result<SnapshotFile, StoreError> {
        let Conversion { next: position, level, executed, .. } = self.conversion();
        let mut state = Transaction::over(storage.state_store.view()?);
        if let Some(old_log) = OldLog::read(&state, OldLog::KEY)? {
            OldLog { is_provisional: false, ..old_log }.put(&mut state, OldLog::KEY);
        }
        if cluster::cluster(&state)?.is_some() {
            let command = unchecked::of_node(&state, Source::new(node, ""), now)?;
            let event = AuditEvent::Cluster(ClusterEvent::ClusterUpgraded {
                from_level: level,
                executed_again: executed,
            });
            unchecked::audit(&mut state, position, &command, event)?;
        }
        storage.state_store.snapshot_with(&state, position, membership, &self.new_folder()?)
    }

    /// Removes the proposals, once the cut-over [is over](CutOver::is_over).
    pub fn remove_proposals(directory: &DataDir) -> Result<(), StoreError> {
        directory.proposals()?.iter().try_for_each(|path| discard(path))
    }
}
