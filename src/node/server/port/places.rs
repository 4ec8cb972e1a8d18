//! A bounded number of places for connections, and who gives way when all are taken.
//!
//! A newcomer gets the place of the connection that has kept the node waiting longest (see `activity`). Staff and
//! members give way last. If no connection can go, the newcomer queues: staff first, devices last.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use strongroom_util::mutex::lock;
use strongroom_values::ids::Identity;
use tokio::sync::{Notify, oneshot};

use super::activity::{Activity, Lull};
use crate::metrics::{Counters, PortName};

/// How often the queue is served. Requests do not wake it, so that they never take the lock of the whole port.
const QUEUE_INTERVAL: Duration = Duration::from_millis(5);

/// The rank of a newcomer in the queue, lowest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Standing {
    /// It has the certificate of a device, and tries again by itself.
    Device,
    /// An end user, an importer, or somebody unknown, such as the desk's browser before its first request.
    Visitor,
    /// Staff, or a member of the cluster.
    Staff,
}

/// The places of one bound of a port.
pub(super) struct Places {
    count: usize,
    /// A client that is silent for less time is only slow. If it lost its place, a crowd would displace itself
    /// before anybody had an answer.
    patience: Duration,
    table: Arc<Mutex<Table>>,
    queued: Notify,
    port: PortName,
    evicted: Counters<PortName>,
}

#[derive(Default)]
struct Table {
    next_id: u64,
    /// The oldest first.
    taken: BTreeMap<u64, Occupant>,
    /// The number of places that each identity holds.
    shares: HashMap<Identity, usize>,
    /// In the order of service. Each newcomer has a socket, so the port's bound on sockets bounds the queue.
    queue: VecDeque<Newcomer>,
}

/// Who gives way first: the reasons to spare a connection, the start of its lull, and its id.
type Rank = ([bool; 3], Instant, u64);

struct Occupant {
    seated_at: Instant,
    holder: Option<Identity>,
    activity: Arc<Activity>,
}

struct Newcomer {
    standing: Standing,
    /// Its identity, and the most places that this may hold.
    share: Option<(Identity, usize)>,
    answer: oneshot::Sender<Option<Place>>,
}

/// A place, free again when it is dropped or its connection is evicted.
pub(super) struct Place {
    id: u64,
    table: Arc<Mutex<Table>>,
    pub activity: Arc<Activity>,
}

impl Places {
    pub(super) fn new(count: usize, patience: Duration, port: PortName, evicted: Counters<PortName>) -> Self {
        Self { count, patience, table: Arc::default(), queued: Notify::new(), port, evicted }
    }

    /// Waits for a place; the caller bounds the time. `None` if the identity has used its `share`, and none of its
    /// own connections can go.
    pub(super) async fn take(&self, standing: Standing, share: Option<(Identity, usize)>) -> Option<Place> {
        let (answer, answered) = oneshot::channel();
        {
            let mut table = lock(&self.table);
            let position = table.queue.partition_point(|earlier| earlier.standing >= standing);
            table.queue.insert(position, Newcomer { standing, share, answer });
        }
        if !self.hand_out() {
            self.queued.notify_one();
        }
        answered.await.ok().flatten()
    }

    /// Gives places to the newcomers that had to queue. It never returns.
    pub(super) async fn serve_queue(&self) {
        loop {
            self.queued.notified().await;
            while !self.hand_out() {
                tokio::time::sleep(QUEUE_INTERVAL).await;
                lock(&self.table).queue.retain(|newcomer| !newcomer.answer.is_closed());
            }
        }
    }

    /// Answers as many newcomers as possible. Returns whether the queue is empty.
    fn hand_out(&self) -> bool {
        let mut answers = Vec::new();
        let mut table = lock(&self.table);
        while let Some(newcomer) = table.queue.pop_front() {
            if newcomer.answer.is_closed() {
                continue;
            }
            let is_used =
                |(holder, max): &&(Identity, usize)| table.shares.get(holder).is_some_and(|held| held >= max);
            let own = newcomer.share.as_ref().filter(is_used).map(|(holder, _)| holder);
            let fits = own.is_none() && table.taken.len() < self.count;
            if fits || self.evict(&mut table, newcomer.standing, own) {
                let holder = newcomer.share.map(|(holder, _)| holder);
                answers.push((newcomer.answer, Some(self.seat(&mut table, newcomer.standing, holder))));
            } else if own.is_some() {
                // It does not queue, because all others would wait behind it.
                answers.push((newcomer.answer, None));
            } else {
                table.queue.push_front(newcomer);
                break;
            }
        }
        let is_empty = table.queue.is_empty();
        // Before the answers: a place that nobody takes is dropped, and that locks the table.
        drop(table);
        for (answer, place) in answers {
            let _ = answer.send(place);
        }
        is_empty
    }

    /// Evicts one connection for a `newcomer`, of the identity `own` if that is given. Returns whether one could go.
    fn evict(&self, table: &mut Table, newcomer: Standing, own: Option<&Identity>) -> bool {
        // A pause between two calls is no reason for one device, or one connection of a client, to displace the next.
        let is_urgent = newcomer != Standing::Device && own.is_none();
        let now = Instant::now();
        let can_go = |lull: Lull| (lull.is_idle && is_urgent) || lull.has_lasted(self.patience, now);
        let mut first: Option<(Rank, Lull)> = None;
        for (id, occupant) in &table.taken {
            // No lull is older than its connection, so a crowd costs no scan of all places.
            if first.is_some_and(|((ranks, since, _), _)| ranks == [false; 3] && since <= occupant.seated_at)
            {
                break;
            }
            let is_meant = own.is_none() || occupant.holder.as_ref() == own;
            let Some(lull) = occupant.activity.lull().filter(|_| is_meant) else { continue };
            let is_staff = occupant.activity.staff.is_set();
            // Others do not displace staff even if they must wait a moment for another place.
            let rank = ([is_staff && newcomer != Standing::Staff, !can_go(lull), is_staff], lull.since, *id);
            if first.is_none_or(|(best, _)| rank < best) {
                first = Some((rank, lull));
            }
        }
        let Some(((.., id), lull)) = first.filter(|&(_, lull)| can_go(lull)) else { return false };
        if let Some(occupant) = table.remove(id) {
            occupant.activity.evict(lull);
            self.evicted.count(self.port);
        }
        true
    }

    fn seat(&self, table: &mut Table, standing: Standing, holder: Option<Identity>) -> Place {
        let (id, seated_at, activity) = (table.next_id, Instant::now(), Arc::new(Activity::new()));
        table.next_id += 1;
        if standing == Standing::Staff {
            activity.staff.set();
        }
        if let Some(holder) = &holder {
            *table.shares.entry(holder.clone()).or_default() += 1;
        }
        table.taken.insert(id, Occupant { seated_at, holder, activity: activity.clone() });
        Place { id, table: self.table.clone(), activity }
    }
}

impl Table {
    fn remove(&mut self, id: u64) -> Option<Occupant> {
        let occupant = self.taken.remove(&id)?;
        if let Some(holder) = &occupant.holder {
            match self.shares.get_mut(holder) {
                Some(held) if *held > 1 => *held -= 1,
                // Removed at zero, so that the map never has more entries than there are places.
                _ => {
                    self.shares.remove(holder);
                }
            }
        }
        Some(occupant)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        lock(&self.table).remove(self.id);
    }
}

#[cfg(test)]
impl Places {
    pub(super) fn free(&self) -> usize {
        self.count - lock(&self.table).taken.len()
    }

    pub(super) fn queued(&self) -> usize {
        lock(&self.table).queue.len()
    }

    /// The number of connections that wait for their clients.
    pub(super) fn in_lull(&self) -> usize {
        lock(&self.table).taken.values().filter(|occupant| occupant.activity.lull().is_some()).count()
    }
}
