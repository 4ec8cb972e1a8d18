//! Disks that are rolled back to an older state, as when a machine image is restored. A node cannot notice this by
//! itself. If a majority has forgotten an entry, histories diverge and Raft guarantees nothing. Even then, no
//! acknowledged key may be missing in the end, unless it is on no disk at all.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use futures_util::future::{join, join_all};
use openraft::AsyncRuntime as _;
use strongroom_domain::computers;
use strongroom_domain::state::Rows;
use strongroom_replication::disk_loss::recovering::VotingState;
use strongroom_store::digest::Digest;
use strongroom_store::replaced::Replaced;
use strongroom_values::ids::NodeId;
use strongroom_values::sealed::Fingerprint;

use crate::clients::Clients;
use crate::disk::Disk;
use crate::host::{Host, Life};
use crate::log::COMMIT_SYNC;
use crate::run::{CLIENTS, settle};
use crate::runtime::SimRuntime;
use crate::world::World;
use crate::{faults, opening, salvage};

/// How often a cluster came to wait for somebody.
const LEFT_TO_AN_OPERATOR: &str = "clusters left to an operator";
/// How long disks are put back, at least and at most.
const CHAOS_MS: (u64, u64) = (2_000, 8_000);

/// What a node's disks had at some time.
struct Image(Disk);

/// Lets disks come back older, for a while, and then everything heals.
pub async fn whole(world: &Arc<World>, clients: &Arc<Clients>) {
    world.ledger().let_histories_part();
    let (least, most) = CHAOS_MS;
    let until = &Cell::new(World::elapsed() + Duration::from_millis(least + world.draw(most - least)));
    let asking = join_all((0..CLIENTS).map(|_| clients.run(until)));
    join(asking, cause(world, clients, until)).await;
    faults::heal(world).await;
    settle(world, clients).await;
    if world.counts().contains_key(LEFT_TO_AN_OPERATOR) {
        faults::power_cut(world);
        check_all_are_in(world, &on_any_disk(world, Entries::All), "the disks lack");
        return;
    }
    for life in world.lives() {
        let view = life.storage().expect("it runs").state_store.view().expect("it is open");
        check_all_are_in(world, &keys_in(&view), &format!("node {} lacks", life.host.id));
    }
}

fn check_all_are_in(world: &World, kept: &BTreeSet<Fingerprint>, what: &str) {
    if let Some(lost) = world.oracle().secrets().find(|secret| !kept.contains(secret)) {
        world.fail(format!("{what} {lost:?}, which was acknowledged"));
    }
}

/// Whether the cluster waits for somebody to decide: a majority has forgotten what it acknowledged, or there is none of one state. Nothing
/// may be lost by that.
pub fn is_left_to_an_operator(world: &Arc<World>) -> bool {
    let lives = world.lives();
    let least = world.in_use().len() / 2 + 1;
    let trusted = lives.iter().filter(|life| life.voting_state() == VotingState::Full).count();
    let is_left = world.ledger().may_part() && (trusted < least || majority(&lives).is_none());
    if is_left {
        world.count(LEFT_TO_AN_OPERATOR);
    }
    is_left
}

/// What nodes differ in shows where all have the same number of entries, so clients go on until then.
pub async fn go_on(world: &Arc<World>, clients: &Clients) {
    if let Some((leader, _)) = world.leader().filter(|_| world.ledger().may_part()) {
        clients.escrow(leader).await;
    }
}

/// Sets aside the state of a node that differs from the majority. The product fetches a new state from another node
/// (see `raft::maintenance::repair`). Here the node starts empty.
pub fn heal_who_differs(world: &Arc<World>) {
    let lives = world.lives();
    let Some(majority) = majority(&lives).filter(|_| world.ledger().may_part()) else { return };
    for life in lives.iter().filter(|life| life.voting_state() == VotingState::Full) {
        if state_of(life).is_some_and(|own| own.index == majority.index && own != majority) {
            world.count("replicas that differed");
            life.set_aside();
        }
    }
}

/// The state that most nodes have.
fn majority(lives: &[Arc<Life>]) -> Option<Digest> {
    let states: Vec<Digest> = lives.iter().filter_map(state_of).collect();
    let is_shared = |state: &&Digest| 2 * states.iter().filter(|other| other == state).count() > lives.len();
    states.iter().find(is_shared).copied()
}

fn state_of(life: &Arc<Life>) -> Option<Digest> {
    Some(life.storage().ok()?.state_store.digest())
}

async fn cause(world: &Arc<World>, clients: &Clients, until: &Cell<Duration>) {
    let mut images = BTreeMap::new();
    while World::elapsed() < until.get() && world.broken().is_none() {
        SimRuntime::sleep(Duration::from_millis(20 + world.draw(350))).await;
        match world.draw(103) {
            0..=14 => faults::cut(world),
            15..=34 => world.change_links(|links| links.cut.clear()),
            35..=49 => faults::crash_one(world),
            50..=59 => faults::snapshot(world).await,
            60..=64 => faults::slow_disk(world),
            65..=84 => take_image(world, faults::victim(world), &mut images),
            85..=99 => drop(put_back(world, &images)),
            _ => faults::in_extra_time(until, part_histories(world, clients, &mut images)).await,
        }
    }
}

/// Stores a key, puts some disks back to the time before it, and lets those nodes elect a leader alone.
async fn part_histories(world: &Arc<World>, clients: &Clients, images: &mut BTreeMap<NodeId, Image>) {
    faults::heal(world).await;
    let all: Vec<_> = world.in_use().iter().map(|host| host.id).collect();
    for host in world.in_use() {
        take_image(world, Some(host), images);
    }
    faults::elect_among(world, clients, &all).await;
    SimRuntime::sleep(2 * COMMIT_SYNC).await;
    let older = put_back(world, images);
    if older.len() > all.len() / 2 {
        faults::elect_among(world, clients, &older).await;
    }
}

/// Of a node that is well, as it is after a power cut.
fn take_image(world: &Arc<World>, host: Option<Arc<Host>>, images: &mut BTreeMap<NodeId, Image>) {
    let Some(host) = host else { return };
    if host.life(world).is_none_or(|life| life.voting_state() != VotingState::Full) {
        return;
    }
    faults::crash(world, &host);
    copy(host.dir(), &image_of(&host)).expect("it is copied");
    images.insert(host.id, Image(host.disk().clone()));
}

/// After a power cut, some nodes start with an older disk. All nodes stop, because a running node would know what the
/// others had acknowledged, and keep them from voting. If those are a majority, an operator would have to step in.
/// Returns the nodes with an older disk.
fn put_back(world: &Arc<World>, images: &BTreeMap<NodeId, Image>) -> Vec<NodeId> {
    let mut older = Vec::new();
    if images.is_empty() {
        return older;
    }
    faults::power_cut(world);
    let before = on_any_disk(world, Entries::All);
    check_all_are_in(world, &before, "the disks lack");
    for host in world.in_use() {
        if let Some(Image(disk)) = images.get(&host.id).filter(|_| world.draw(2) == 0) {
            world.event(|| format!("{} comes back older", host.id));
            world.count("disks that came back older");
            copy(&image_of(&host), host.dir()).expect("it is copied");
            *host.disk() = disk.clone();
            older.push(host.id);
        }
    }
    // An entry of which nobody knows that it is committed gives way to any leader's, as Raft has it.
    let destroyed = before.difference(&on_any_disk(world, Entries::Committed)).copied().collect();
    let forgotten = world.oracle().forget(destroyed);
    (0..forgotten).for_each(|_| world.count("keys destroyed everywhere"));
    older
}

/// Which entries of a log count.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Entries {
    All,
    /// Those that the node knows to be committed.
    Committed,
}

fn on_any_disk(world: &World, entries: Entries) -> BTreeSet<Fingerprint> {
    world.in_use().iter().flat_map(|host| keys_on(world, host, entries)).collect()
}

/// All keys on the disks of a node that is down.
fn keys_on(world: &World, host: &Host, entries: Entries) -> BTreeSet<Fingerprint> {
    let scratch = host.dir().with_extension("scratch");
    copy(host.dir(), &scratch).expect("it is copied");
    let (mut log, promised) = host.disk().left();
    if entries == Entries::All {
        log.committed = log.last();
    }
    let opened = world.outside(async {
        let (data, storage, _) = opening::open(&scratch, log, promised).await?;
        storage.replay_committed().await?;
        io::Result::Ok((data, storage))
    });
    let (data, storage) = opened.expect("it opens");
    let mut keys = keys_in(&storage.state_store.view().expect("it is open"));
    for state in Replaced::all(&data).expect("they are listed") {
        keys.extend(salvage::keys_of(&state).expect("it opens").iter().map(|key| key.fingerprint));
    }
    keys
}

fn keys_in(rows: &dyn Rows) -> BTreeSet<Fingerprint> {
    let keys = computers::keys_after(rows, None, usize::MAX).expect("read");
    keys.iter().map(|key| key.fingerprint).collect()
}

fn image_of(host: &Host) -> std::path::PathBuf {
    host.dir().with_extension("image")
}

/// Puts a copy of a folder in the place of another one.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if entry.file_type()?.is_dir() { copy(&from, &to)? } else { fs::copy(from, to).map(drop)? }
    }
    Ok(())
}
