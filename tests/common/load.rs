//! Clients that keep a cluster busy. Some escrow keys, and others look up or reveal the acknowledged keys.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use strongroom_client::{Client, ClientError};
use strongroom_protocol::proto::{Consistency, FindRequest};
use strongroom_values::ids::NodeId;
use tokio::task::JoinSet;

use super::{Judging, Kept, SOON, TestCluster, deposit, same};

/// Longest one request may take, retries of the client included: an election on a machine that is busy with much else.
const PATIENCE: Duration = Duration::from_secs(60);
/// Between two keys of one client: without it, tests side by side would wait for each other's load.
const REST: Duration = Duration::from_millis(20);
/// Between two requests of one reader. A reveal is a write, so readers without a rest would be most of the load.
const READ_REST: Duration = Duration::from_millis(50);
/// Between two looks at how far the load is.
const POLL: Duration = Duration::from_millis(10);

/// One of each for the three kinds of requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Each<T> {
    pub escrows: T,
    pub lookups: T,
    pub reveals: T,
}

/// How many requests ended with an error, retries of the client included.
pub type Failed = Each<u64>;

impl Failed {
    /// Every client had every answer.
    pub const NONE: Self = Self { escrows: 0, lookups: 0, reveals: 0 };
}

/// Clients that escrow keys until they are stopped, and remember the acknowledged ones. Optional readers check those
/// keys meanwhile.
pub struct Load {
    shared: Arc<Shared>,
    clients: JoinSet<()>,
    readers: u64,
}

#[derive(Default)]
struct Shared {
    stop: AtomicBool,
    /// Held for writing while the clients rest.
    awake: tokio::sync::RwLock<()>,
    /// The number of the next key.
    next: AtomicU64,
    acknowledged: Mutex<Vec<Kept>>,
    tallies: Each<Mutex<Tally>>,
}

/// What became of the requests of one kind.
#[derive(Default)]
struct Tally {
    answered: u64,
    failed: u64,
}

impl Tally {
    /// Counts a request that was sent at `sent`, and hands its answer on.
    fn count<T>(&mut self, what: &str, sent: Instant, answer: Result<T, ClientError>) -> Option<T> {
        match answer {
            Ok(answer) => {
                self.answered += 1;
                Some(answer)
            }
            Err(error) => {
                eprintln!("{what} failed after {} ms: {error}", sent.elapsed().as_millis());
                self.failed += 1;
                None
            }
        }
    }
}

impl Load {
    /// Starts `clients` of them, each beginning at another node.
    pub fn start(cluster: &TestCluster, clients: u64) -> Self {
        Self::start_at(cluster, &super::ALL, clients)
    }

    /// Starts `clients` of them, each beginning at another of `nodes`.
    pub fn start_at(cluster: &TestCluster, nodes: &[NodeId], clients: u64) -> Self {
        Self::of(beginning_at_each(cluster, "importer", nodes).cycle().take(clients as usize))
    }

    /// Starts one for each of `clients`.
    pub fn of(clients: impl IntoIterator<Item = Client>) -> Self {
        let shared = Arc::new(Shared { next: AtomicU64::new(1), ..Shared::default() });
        let mut load = Self { shared: shared.clone(), clients: JoinSet::new(), readers: 0 };
        for client in clients {
            load.clients.spawn(shared.clone().escrow(client));
        }
        load
    }

    /// Has the keys that are escrowed from now on numbered from `first`, apart from those of another load.
    pub fn numbered_from(self, first: u64) -> Self {
        self.shared.next.fetch_max(first, Ordering::Relaxed);
        self
    }

    /// Adds readers that begin at each of `nodes`, whichever of them run.
    pub fn with_readers(self, cluster: &TestCluster, nodes: &[NodeId]) -> Self {
        self.with_readers_of(beginning_at_each(cluster, "helpdesk-advanced", nodes))
    }

    /// Adds, for each of `clients`, one reader that looks acknowledged keys up and one that reveals them. A key that is
    /// not there, or is another, ends the test; a request that ends with an error is counted.
    pub fn with_readers_of(mut self, clients: impl IntoIterator<Item = Client>) -> Self {
        for client in clients {
            self.clients.spawn(self.shared.clone().look_up(client.clone()));
            self.clients.spawn(self.shared.clone().reveal(client));
            self.readers += 1;
        }
        self
    }

    /// Waits until `more` further keys have been acknowledged, and there was one further answer for each reader.
    pub async fn progress(&self, more: u64) {
        let answered = || self.shared.each(|tally| tally.answered);
        let (from, deadline) = (answered(), Instant::now() + SOON);
        loop {
            let now = answered();
            if now.escrows >= from.escrows + more
                && now.lookups >= from.lookups + self.readers
                && now.reveals >= from.reveals + self.readers
            {
                return;
            }
            assert!(Instant::now() < deadline, "no progress under load, from {from:?} to {now:?}");
            tokio::time::sleep(POLL).await;
        }
    }

    /// Sends nothing for a time in which the test only waits.
    pub async fn rest_for(&self, time: Duration) {
        let _resting = self.shared.awake.write().await;
        tokio::time::sleep(time).await;
    }

    /// Stops them; what was acknowledged, and how many requests failed.
    pub async fn finish(mut self) -> (Vec<Kept>, Failed) {
        self.shared.stop.store(true, Ordering::Relaxed);
        while let Some(ended) = self.clients.join_next().await {
            ended.expect("a client ran to its end");
        }
        eprintln!("answered: {:?}", self.shared.each(|tally| tally.answered));
        let acknowledged = std::mem::take(&mut *self.shared.acknowledged());
        (acknowledged, self.shared.each(|tally| tally.failed))
    }
}

/// Clients that prefer one of `nodes` each, and know them all.
fn beginning_at_each(
    cluster: &TestCluster,
    profile: &str,
    nodes: &[NodeId],
) -> impl Iterator<Item = Client> + Clone {
    (0..nodes.len()).map(move |turn| {
        let mut nodes = nodes.to_vec();
        nodes.rotate_left(turn);
        cluster.cluster.client_within(profile, &nodes, PATIENCE).expect("a client")
    })
}

impl Shared {
    fn acknowledged(&self) -> MutexGuard<'_, Vec<Kept>> {
        self.acknowledged.lock().expect("no panic under it")
    }

    fn tally(&self, which: impl Fn(&Each<Mutex<Tally>>) -> &Mutex<Tally>) -> MutexGuard<'_, Tally> {
        which(&self.tallies).lock().expect("no panic under it")
    }

    fn each<T>(&self, mut of: impl FnMut(&mut Tally) -> T) -> Each<T> {
        Each {
            escrows: of(&mut self.tally(|all| &all.escrows)),
            lookups: of(&mut self.tally(|all| &all.lookups)),
            reveals: of(&mut self.tally(|all| &all.reveals)),
        }
    }

    async fn goes_on(&self) -> bool {
        drop(self.awake.read().await);
        !self.stop.load(Ordering::Relaxed)
    }

    async fn escrow(self: Arc<Self>, client: Client) {
        while self.goes_on().await {
            let deposit = deposit(self.next.fetch_add(1, Ordering::Relaxed));
            let sent = Instant::now();
            let answer = client.escrow(&deposit).await;
            if let Some(receipt) = self.tally(|all| &all.escrows).count("an escrow", sent, answer) {
                self.acknowledged().push((deposit, receipt));
            }
            tokio::time::sleep(REST).await;
        }
    }

    /// Alternates between quorum reads and local reads. A quorum read must see every acknowledged key. A local read
    /// must see it once the replica has applied the receipt's index.
    async fn look_up(self: Arc<Self>, client: Client) {
        let mut asked = 0;
        while self.goes_on().await {
            if let Some((_, receipt)) = self.acknowledged_for(asked / 2) {
                let (consistency, label, min_index) = match asked % 2 {
                    0 => (Consistency::Quorum, "quorum", 0),
                    _ => (Consistency::Local, "local", receipt.index),
                };
                let request = FindRequest {
                    key_id_prefix: receipt.key_id.to_string(),
                    consistency: consistency.into(),
                    min_index,
                    ..FindRequest::default()
                };
                let sent = Instant::now();
                let answer = client.find(&request).await;
                let found = self.tally(|all| &all.lookups).count(&format!("a {label} lookup"), sent, answer);
                if let Some(found) = found {
                    let _judging = Judging;
                    let freshness = found.freshness.expect("said");
                    assert_eq!(freshness.consistency, label);
                    let found: Vec<_> = found.keys.into_iter().map(|key| key.fingerprint).collect();
                    let (key, node) = (receipt.key_id, freshness.node);
                    assert_eq!(
                        found,
                        [receipt.fingerprint.to_string()],
                        "key {key}, {label}, at node {node}"
                    );
                }
                asked += 1;
            }
            tokio::time::sleep(READ_REST).await;
        }
    }

    async fn reveal(self: Arc<Self>, client: Client) {
        let mut asked = 0;
        while self.goes_on().await {
            if let Some((deposit, receipt)) = self.acknowledged_for(asked) {
                let sent = Instant::now();
                let answer = client.recover(receipt.key_id, "locked out", None).await;
                if let Some(recovered) = self.tally(|all| &all.reveals).count("a reveal", sent, answer) {
                    let _judging = Judging;
                    let (key, of) = (receipt.key_id, recovered.details.key_id);
                    assert!(
                        same(&recovered.secret, &deposit.secret),
                        "key {key}: shown as {of}, another secret"
                    );
                }
                asked += 1;
            }
            tokio::time::sleep(READ_REST).await;
        }
    }

    /// The key for a reader's request of this number. It alternates between the newest acknowledged key and each older
    /// one in turn. `None` while there is none.
    fn acknowledged_for(&self, asked: usize) -> Option<Kept> {
        let acknowledged = self.acknowledged();
        if asked.is_multiple_of(2) {
            return acknowledged.last().cloned();
        }
        acknowledged.get((asked / 2) % acknowledged.len().max(1)).cloned()
    }
}
