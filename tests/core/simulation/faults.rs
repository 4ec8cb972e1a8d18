//! Injects faults into the network, the disks, the clocks and the nodes of a run.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use openraft::AsyncRuntime as _;
use strongroom_values::ids::NodeId;

use crate::clients::Clients;
use crate::host::{DatabaseFate, ELECTION_MAX_MS, Host};
use crate::links::Links;
use crate::members;
use crate::mutation::Mutation;
use crate::runtime::SimRuntime;
use crate::world::World;

/// How far a clock is set, either way.
const CLOCK_JUMP_MAX_MS: u64 = 2 * 3_600_000;
/// Longest a node stays down.
const DOWN_MAX_MS: u64 = 1_500;
/// Time for nodes to start, for the lease of their last leader to end, and for two elections.
const ELECTION_WAIT: Duration = Duration::from_millis(DOWN_MAX_MS + 3 * ELECTION_MAX_MS);

/// The network as it mostly is.
pub fn calm() -> Links {
    Links { late_us: 2_000, ..Links::default() }
}

/// Causes faults until `until`, by simulated time, or until something does not hold.
pub async fn cause(world: &Arc<World>, clients: &Arc<Clients>, until: &Cell<Duration>) {
    while World::elapsed() < until.get() && world.broken().is_none() {
        SimRuntime::sleep(Duration::from_millis(20 + world.draw(350))).await;
        world.look_around();
        if let Some(life) = world.one_of(&nodes(world)).and_then(|id| world.life_of(id)) {
            world.look_at_replica(&life);
        }
        match world.draw(104) {
            0..=17 => cut(world),
            18..=27 => world.change_links(|links| links.cut.clear()),
            28..=45 => crash_one(world),
            46..=55 => snapshot(world).await,
            56..=60 => drain(world),
            61..=65 => set_clock(world),
            66..=73 => change_network_quality(world),
            74..=79 => slow_disk(world),
            80..=82 => power_cut(world),
            83..=86 => lose_some(world, victim(world)),
            87..=90 => transfer(world).await,
            91..=99 => members::change(world, clients),
            100..=101 => in_extra_time(until, Box::pin(depose_leader(world, clients))).await,
            _ => in_extra_time(until, lose_deciding_copy(world, clients)).await,
        }
    }
}

/// Runs a fault that outlasts an election, and postpones `until` by the time that it took. Other faults follow each
/// other too quickly for that.
pub async fn in_extra_time(until: &Cell<Duration>, fault: impl Future<Output = ()>) {
    let left = until.replace(Duration::MAX).saturating_sub(World::elapsed());
    fault.await;
    until.set(World::elapsed() + left);
}

/// Cuts `side` off from the other nodes, until it has elected a leader and stored a key, or has had time to.
pub async fn elect_among(world: &Arc<World>, clients: &Clients, side: &[NodeId]) {
    separate(world, side);
    let end = World::elapsed() + ELECTION_WAIT;
    let leads =
        |id: &&NodeId| world.life_of(**id).and_then(|life| life.raft()).is_some_and(|raft| raft.is_leader());
    while World::elapsed() < end {
        SimRuntime::sleep(Duration::from_millis(50)).await;
        if let Some(leader) = side.iter().find(leads) {
            clients.escrow(*leader).await;
            break;
        }
    }
    world.change_links(|links| links.cut.clear());
}

fn separate(world: &World, side: &[NodeId]) {
    let others = nodes(world).into_iter().filter(|node| !side.contains(node));
    let cut =
        others.flat_map(|other| side.iter().flat_map(move |node| [(*node, other), (other, *node)])).collect();
    world.change_links(|links| links.cut = cut);
}

/// Replaces the leader while it has an entry that no other node has.
async fn depose_leader(world: &Arc<World>, clients: &Clients) {
    let Some((leader, _)) = world.leader() else { return };
    let others: Vec<_> = nodes(world).into_iter().filter(|node| *node != leader).collect();
    join(elect_among(world, clients, &others), clients.escrow(leader)).await;
}

/// A bare majority stores a key. One of them loses data, and then reaches only the nodes that never had the key.
async fn lose_deciding_copy(world: &Arc<World>, clients: &Clients) {
    let Some((leader, raft)) = world.leader() else { return };
    let majority = raft.voter_ids().count() / 2 + 1;
    let side: Vec<_> = raft.voter_ids().filter(|voter| *voter != leader).take(majority).collect();
    let Some((loser, behind)) = side.split_first() else { return };
    separate(world, behind);
    clients.escrow(leader).await;
    lose_some(world, world.in_use().into_iter().find(|host| host.id == *loser));
    elect_among(world, clients, &side).await;
}

/// Everything works again: nodes that are down start on what they have.
pub async fn heal(world: &Arc<World>) {
    world.change_links(|links| *links = calm());
    for host in world.in_use() {
        world.slow_disk(host.id, false);
        host.start(world).await;
    }
}

/// All nodes lose power at once.
pub fn power_cut(world: &Arc<World>) {
    for host in world.in_use() {
        crash(world, &host);
    }
}

fn nodes(world: &World) -> Vec<NodeId> {
    world.in_use().iter().map(|host| host.id).collect()
}

pub fn cut(world: &World) {
    let nodes = nodes(world);
    let Some(node) = world.one_of(&nodes) else { return };
    let others: Vec<_> = nodes.iter().copied().filter(|other| *other != node).collect();
    let Some(other) = world.one_of(&others) else { return };
    let there: BTreeSet<_> = others.iter().map(|other| (node, *other)).collect();
    let back: BTreeSet<_> = others.iter().map(|other| (*other, node)).collect();
    let cut = match world.draw(6) {
        0 | 1 => there.union(&back).copied().collect(),
        2 => there,
        3 => back,
        4 => BTreeSet::from([(node, other), (other, node)]),
        _ => {
            let sides: Vec<_> = nodes.iter().map(|node| (*node, world.draw(2))).collect();
            let across = |one: &(NodeId, u64)| {
                let one = *one;
                sides.iter().filter(move |other| other.1 != one.1).map(move |other| (one.0, other.0))
            };
            sides.iter().flat_map(across).collect()
        }
    };
    world.change_links(|links| links.cut = cut);
}

/// Late, lost and repeated messages, or few of them.
fn change_network_quality(world: &World) {
    let mood = match world.draw(4) {
        0 => Links { lost: 20 + world.draw(200), ..calm() },
        1 => Links { late_us: 10_000 + world.draw(300_000), ..calm() },
        2 => Links { twice: 100 + world.draw(400), late_us: 20_000, ..calm() },
        _ => calm(),
    };
    world.change_links(|links| *links = Links { cut: std::mem::take(&mut links.cut), ..mood });
}

/// A node that leads, half of the time, or any.
pub fn victim(world: &Arc<World>) -> Option<Arc<Host>> {
    let leader = if world.draw(2) == 0 { world.leader().map(|(leader, _)| leader) } else { None };
    let node = leader.or_else(|| world.one_of(&nodes(world)))?;
    world.in_use().into_iter().find(|host| host.id == node)
}

pub fn crash_one(world: &Arc<World>) {
    if let Some(host) = victim(world) {
        crash(world, &host);
    }
}

/// Crashes a node, and starts it after a while.
pub fn crash(world: &Arc<World>, host: &Arc<Host>) {
    let unsynced = host.disk().unsynced();
    // As likely none of it as some.
    let kept = if world.draw(2) == 0 { 0 } else { world.draw(unsynced + 1) };
    let fate = if world.draw(4) == 0 { DatabaseFate::Lost } else { DatabaseFate::Kept };
    host.crash(world, kept, fate);
    if world.is_mutated(Mutation::WipedVoterReturns) && world.draw(2) == 0 {
        host.wipe();
    }
    start_later(world, host);
}

/// Makes one node lose a part of its data, but only if all other copies exist. Data that is on no disk cannot be
/// recovered.
fn lose_some(world: &Arc<World>, host: Option<Arc<Host>>) {
    if let Some(host) = host.filter(|_| world.is_whole()) {
        let written = host.disk().unsynced();
        host.crash(world, written, DatabaseFate::Kept);
        host.lose(world);
        start_later(world, &host);
    }
}

fn start_later(world: &Arc<World>, host: &Arc<Host>) {
    let (world, host, down) = (world.clone(), host.clone(), world.draw(DOWN_MAX_MS));
    SimRuntime::spawn(async move {
        SimRuntime::sleep(Duration::from_millis(down)).await;
        host.start(&world).await;
    });
}

pub async fn snapshot(world: &Arc<World>) {
    if let Some(raft) = victim(world).and_then(|host| host.life(world)?.raft()) {
        // It may be stopping.
        drop(raft.trigger().snapshot().await);
    }
}

/// Flushes a node's applied state to its database.
fn drain(world: &Arc<World>) {
    let storage = victim(world).and_then(|host| host.life(world)?.storage().ok());
    if let Some(storage) = storage {
        world.outside(storage.state_store.drain()).expect("it drains");
    }
}

fn set_clock(world: &Arc<World>) {
    let Some(host) = victim(world) else { return };
    let by =
        i64::try_from(world.draw(2 * CLOCK_JUMP_MAX_MS)).expect("small") - CLOCK_JUMP_MAX_MS.cast_signed();
    world.event(|| format!("the clock of node {} is set {by} ms ahead", host.id));
    host.set_clock(by);
}

pub fn slow_disk(world: &Arc<World>) {
    if let Some(host) = victim(world) {
        world.slow_disk(host.id, world.draw(2) == 0);
    }
}

async fn transfer(world: &Arc<World>) {
    let Some((leader, raft)) = world.leader() else { return };
    if let Some(to) = world.one_of(&nodes(world)).filter(|to| *to != leader) {
        drop(raft.trigger().transfer_leader(to).await);
    }
}
