//! A simulated node with its disks and its clock. A "life" is the time from one start of the node to its next crash.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::{fs, io};

use openraft::AsyncRuntime as _;
use openraft::raft::VoteRequest;
use strongroom_domain::dispatch::{Action, Command};
use strongroom_replication::ReplicaOptions;
use strongroom_replication::disk_loss::recovering::VotingState;
use strongroom_replication::sequencer::Sequencer;
use strongroom_replication::storage::Storage;
use strongroom_replication::types::Member;
use strongroom_store::directory::DataDir;
use strongroom_store::replaced::Replaced;
use strongroom_values::ids::{NodeId, Role, Timestamp};
use uuid::Uuid;

use crate::disk::{Content, Disk};
use crate::log::SimulatedLog;
use crate::mutation::Mutation;
use crate::replica::Replica;
use crate::runtime::SimRuntime;
use crate::types::Raft;
use crate::wire::Wires;
use crate::world::World;
use crate::{opening, sample};

/// Longest a node waits for a leader before it stands itself.
pub const ELECTION_MAX_MS: u64 = 800;
/// When every run begins, by a clock that is right.
const EPOCH_MS: u64 = 1_700_000_000_000;

/// See the module.
pub struct Host {
    pub id: NodeId,
    dir: PathBuf,
    disk: Mutex<Disk>,
    clock_ahead_ms: AtomicI64,
    running: Mutex<Running>,
}

struct Running {
    /// Which life this is.
    life: u64,
    /// What it has open; `None` while the node is down.
    opened: Option<(Storage, DataDir)>,
    raft: Option<Raft>,
    voting_state: VotingState,
    /// It has heard of a leader since it started, or taken a new term.
    has_new_term: bool,
    sequencer: Arc<Sequencer>,
}

/// One life of a node. After the crash that ends it nothing comes of what it still does.
pub struct Life {
    pub world: Arc<World>,
    pub host: Arc<Host>,
    pub sequencer: Arc<Sequencer>,
    number: u64,
}

impl Life {
    /// Whether it goes on.
    pub fn is_on(&self) -> bool {
        let running = self.host.running();
        running.life == self.number && running.opened.is_some()
    }

    /// # Errors
    /// It has ended.
    pub fn check(&self) -> io::Result<()> {
        if self.is_on() { Ok(()) } else { Err(io::Error::other("it has crashed")) }
    }

    /// Its storage. Not to be held on to.
    pub fn storage(&self) -> io::Result<Storage> {
        let running = self.host.running();
        let opened = running.opened.as_ref().filter(|_| running.life == self.number);
        opened.map(|(storage, _)| storage.clone()).ok_or_else(|| io::Error::other("it has crashed"))
    }

    /// The states that another one took the place of.
    pub fn replaced(&self) -> io::Result<Vec<Replaced>> {
        let running = self.host.running();
        let opened = running.opened.as_ref().filter(|_| running.life == self.number);
        opened.map_or_else(|| Ok(Vec::new()), |(_, data)| Ok(Replaced::all(data)?))
    }

    /// A command of its own, by its clock.
    pub fn own_command(&self, action: Action) -> Command {
        let command =
            sample::command(self.world.own_request(), Role::Node, &self.host.id.to_string(), action);
        Command { at: self.host.now(), ..command }
    }

    /// What it may do.
    pub fn voting_state(&self) -> VotingState {
        let running = self.host.running();
        if running.life == self.number { running.voting_state } else { VotingState::None }
    }

    pub fn set_voting_state(&self, voting_state: VotingState) {
        let mut running = self.host.running();
        if running.life == self.number {
            running.voting_state = voting_state;
            if let Some(raft) = &running.raft {
                raft.runtime_config().elect(voting_state.votes());
            }
        }
    }

    /// Notes that it has heard of a leader, or takes a new term; whether that was due.
    pub fn begins_new_term(&self) -> bool {
        let mut running = self.host.running();
        running.life == self.number && !std::mem::replace(&mut running.has_new_term, true)
    }

    /// Makes a former leader lead again without an election, by handing it its own committed vote.
    fn resume_old_term(&self) {
        let disk = self.host.disk();
        let led =
            disk.written().vote.filter(|vote| vote.committed && vote.leader_id.voted_for == self.host.id);
        if let Some((vote, raft)) = led.zip(self.raft()) {
            let request = VoteRequest::new(vote, disk.written().last());
            SimRuntime::spawn(async move { drop(raft.vote(request).await) });
        }
    }

    /// Its consensus core, once it runs.
    pub fn raft(&self) -> Option<Raft> {
        let running = self.host.running();
        running.raft.clone().filter(|_| running.life == self.number)
    }
}

/// What happens to the database of a node that crashes. sled guarantees nothing, so anything may.
#[derive(Debug, Clone, Copy)]
pub enum DatabaseFate {
    Kept,
    Lost,
}

impl Host {
    pub fn new(id: NodeId, dir: PathBuf) -> Self {
        let running = Running {
            life: 0,
            opened: None,
            raft: None,
            voting_state: VotingState::Full,
            has_new_term: false,
            sequencer: Arc::default(),
        };
        let running = running.into();
        Self { id, dir, disk: Mutex::default(), clock_ahead_ms: AtomicI64::new(0), running }
    }

    /// Where its files are.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn disk(&self) -> MutexGuard<'_, Disk> {
        self.disk.lock().unwrap()
    }

    fn running(&self) -> MutexGuard<'_, Running> {
        self.running.lock().unwrap()
    }

    /// What its clock shows.
    pub fn now(&self) -> Timestamp {
        let ahead = self.clock_ahead_ms.load(Ordering::Relaxed);
        let right = EPOCH_MS + u64::try_from(World::elapsed().as_millis()).unwrap();
        Timestamp(right.saturating_add_signed(ahead))
    }

    /// Sets its clock.
    pub fn set_clock(&self, ahead_ms: i64) {
        self.clock_ahead_ms.store(ahead_ms, Ordering::Relaxed);
    }

    /// Where it is reached.
    pub fn member(&self) -> Member {
        let (id, storage) = (self.id, Uuid::from_u128(self.id.into()));
        Member {
            peer_address: format!("node{id}:7421"),
            api_address: format!("node{id}:7420"),
            zone: String::new(),
            storage,
        }
    }

    /// The life it is in, if it runs.
    pub fn life(self: &Arc<Self>, world: &Arc<World>) -> Option<Arc<Life>> {
        let number = self.running().life;
        let sequencer = self.running().sequencer.clone();
        let life = Life { world: world.clone(), host: self.clone(), sequencer, number };
        (life.is_on() && life.raft().is_some()).then(|| Arc::new(life))
    }

    /// Starts it on what its disks have. Does nothing if it runs.
    pub async fn start(self: &Arc<Self>, world: &Arc<World>) {
        if self.running().opened.is_some() {
            return;
        }
        let (kept, promised) = self.disk().left();
        let (data, storage, content) = match world.outside(opening::open(&self.dir, kept, promised)) {
            Ok(opened) => opened,
            Err(error) => return world.fail(format!("node {} does not open: {error}", self.id)),
        };
        self.disk().reopen(content);
        let forgets = world.is_mutated(Mutation::ForgetDoubt);
        let shortfall = storage.doubt.current().filter(|_| !forgets);
        let voting_state = if shortfall.is_some() { VotingState::None } else { VotingState::Full };
        let number = {
            let mut running = self.running();
            running.life += 1;
            running.opened = Some((storage, data));
            running.voting_state = voting_state;
            running.has_new_term = false;
            running.sequencer = Arc::default();
            running.life
        };
        world.event(|| format!("{} starts, {voting_state:?}", self.id));
        let sequencer = self.running().sequencer.clone();
        let life = Arc::new(Life { world: world.clone(), host: self.clone(), sequencer, number });
        let (log, replica) = (SimulatedLog::new(life.clone()), Replica::new(life.clone()));
        let mut config = self.options(world).consensus(&"acme".parse().unwrap()).unwrap();
        config.enable_elect = voting_state.votes();
        match Raft::new(self.id, Arc::new(config), Wires::new(life.clone()), log, replica).await {
            Ok(raft) if life.is_on() => self.running().raft = Some(raft),
            // It has crashed meanwhile.
            Ok(raft) => return drop(raft.shutdown().await),
            Err(_) if !life.is_on() => return,
            Err(error) => return world.fail(format!("node {} does not start: {error}", self.id)),
        }
        world.look_at_replica(&life);
        if world.is_mutated(Mutation::ResumeOldTerm) {
            life.resume_old_term();
        }
        life.clone().watch_salvage();
        life.clone().watch_commits();
        life.clone().reunite();
        if voting_state == VotingState::None {
            life.come_back();
        }
    }

    /// Whether it has all that it ever acknowledged, as far as is known.
    pub fn is_whole(&self) -> bool {
        self.disk().is_whole() && self.running().voting_state == VotingState::Full
    }

    /// Loses the end of its log, or all of it with what else the seed says; while it is down.
    pub fn lose(&self, world: &World) {
        let whole = self.disk().durable().clone();
        let (first, last) = (whole.purged.map_or(0, |purged| purged.index + 1), whole.last());
        let kept = first + world.draw(last.map_or(0, |last| last.index + 1).saturating_sub(first) + 1);
        let (loses_all, loses_database) = (world.draw(3) == 0, world.draw(2) == 0);
        self.disk().lose(|content| {
            if loses_all {
                *content = Content::default();
            } else {
                content.entries.split_off(&kept);
                content.committed = content.committed.min(content.last());
            }
        });
        // Behind what was purged there must be a state.
        if loses_database && whole.purged.is_none() {
            remove(&self.dir.join("base"));
            remove(&self.dir.join("snapshots"));
        }
        world.ledger().forgets(self.id);
        world.event(|| format!("{} loses its log from {kept} on, all: {loses_all}", self.id));
        world.count("disks that lost a part");
    }

    /// Kills it. Of what was written and not synced the first `kept` writes are on its disk when it starts again.
    pub fn crash(&self, world: &World, kept: u64, fate: DatabaseFate) {
        let (opened, raft) = {
            let mut running = self.running();
            (running.opened.take(), running.raft.take())
        };
        let Some(opened) = opened else { return };
        if let Some(raft) = &raft {
            world.look_at_core(self.id, raft);
        }
        world.event(|| format!("{} crashes, {kept} unsynced writes kept, base {fate:?}", self.id));
        drop(opened);
        world.forget_known_by(self.id);
        world.count("crashes");
        if self.disk().unsynced() > kept {
            world.count("crashes that took what was not synced");
        }
        self.disk().crash(kept);
        if let DatabaseFate::Lost = fate {
            lose_database(&self.dir.join("base"));
        }
        if let Some(raft) = raft {
            SimRuntime::spawn(async move { drop(raft.shutdown().await) });
        }
    }

    /// Takes everything from the disks of a node that is down.
    pub fn wipe(&self) {
        *self.disk() = Disk::default();
        remove(&self.dir);
    }

    fn options(&self, world: &World) -> ReplicaOptions {
        ReplicaOptions {
            id: self.id,
            member: self.member(),
            heartbeat_ms: 100,
            election_min_ms: 400,
            election_max_ms: ELECTION_MAX_MS,
            keep_entries: world.keep_entries,
        }
    }
}

/// Removes what sled had not synced: the whole database, except states that were set aside, which are synced first.
fn lose_database(dir: &Path) {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    for entry in entries.filter(|entry| !entry.file_name().to_string_lossy().starts_with("replaced-")) {
        let path = entry.path();
        if path.is_dir() { remove(&path) } else { fs::remove_file(path).expect("it is removed") }
    }
}

/// Removes a directory, though a thread of sled, which outlives it for a moment, may put something in.
fn remove(dir: &Path) {
    while let Err(error) = fs::remove_dir_all(dir) {
        match error.kind() {
            io::ErrorKind::NotFound => return,
            io::ErrorKind::DirectoryNotEmpty => {}
            _ => panic!("{}: {error}", dir.display()),
        }
    }
}
