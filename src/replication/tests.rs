//! Three replicas on real disks and a network in memory, with a toy model: a request takes the next number.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::{RaftNetworkFactory, RaftNetworkV2};
use strongroom_rows::{Tables, TablesMut as _};
use strongroom_store::directory::DataDir;
use strongroom_store::format;
use strongroom_store::snapshot::SnapshotFile;
use strongroom_store::transaction::Transaction;
use strongroom_values::ids::{LogPosition, NodeId};
use tempfile::TempDir;

use crate::sequencer::{Draft, Sequencer, WriteError};
use crate::storage::{Keeper, Storage, StorageOptions};
use crate::types::{Member, Raft, Snapshot, TypeConfig, Vote};

/// One row: how many numbers are taken.
const COUNTER: u8 = 1;
/// The number of each request, by its name.
const NUMBERS: u8 = 2;
const PATIENCE: Option<Duration> = Some(Duration::from_secs(120));

pub(crate) fn keep_nothing() -> Keeper {
    Keeper { has_more: |_, _, _| Ok(false), before_cut: Arc::new(|_, _, _| Ok(())) }
}

fn number(rows: &dyn Tables, table: u8, key: &str) -> Option<u64> {
    rows.get(table, key.as_bytes()).unwrap().map(|value| format::decode(&value).unwrap())
}

/// The only rule. A request that is repeated gets the same number.
fn take_number(rows: &mut Transaction, request: &str) -> u64 {
    number(rows, NUMBERS, request).unwrap_or_else(|| {
        let next = number(rows, COUNTER, "").unwrap_or(0) + 1;
        for (table, key) in [(COUNTER, ""), (NUMBERS, request)] {
            rows.set(table, key.as_bytes(), &|value| value.extend(format::encode(&next)));
        }
        next
    })
}

/// The replicas that can be reached.
#[derive(Clone, Default)]
struct Wires(Arc<Mutex<BTreeMap<NodeId, Raft>>>);

#[derive(Clone)]
struct Wire {
    wires: Wires,
    from: NodeId,
    to: NodeId,
}

impl Wire {
    fn peer(&self) -> Result<Raft, Unreachable<TypeConfig>> {
        let reachable = self.wires.0.lock().unwrap();
        let peer = reachable.get(&self.to).filter(|_| reachable.contains_key(&self.from));
        peer.cloned().ok_or_else(|| Unreachable::from_string("cut off"))
    }
}

impl RaftNetworkFactory<TypeConfig> for Wire {
    type Network = Self;

    async fn new_client(&mut self, to: NodeId, _: &Member) -> Self {
        Self { to, ..self.clone() }
    }
}

impl RaftNetworkV2<TypeConfig> for Wire {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        Ok(self.peer()?.append_entries(request).await.map_err(|error| Unreachable::new(&error))?)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        Ok(self.peer()?.vote(request).await.map_err(|error| Unreachable::new(&error))?)
    }

    async fn full_snapshot(
        &mut self,
        _: Vote,
        _: Snapshot,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        unreachable!("no log is purged")
    }
}

struct Toy {
    raft: Raft,
    storage: Storage,
    sequencer: Sequencer,
    /// The indexes from which its log was cut.
    cuts: Arc<Mutex<Vec<u64>>>,
    _disk: (DataDir, TempDir),
}

impl Toy {
    /// Three voters. The first leads, and nobody stands for election by itself.
    async fn three(wires: &Wires) -> [Self; 3] {
        let all = [Self::start(1, wires).await, Self::start(2, wires).await, Self::start(3, wires).await];
        all[0].raft.initialize(BTreeMap::from([1, 2, 3].map(|id| (id, Member::default())))).await.unwrap();
        all[0].raft.wait(PATIENCE).applied_index_at_least(Some(1), "leading").await.unwrap();
        all
    }

    async fn start(id: NodeId, wires: &Wires) -> Self {
        let (dir, cuts) = (tempfile::tempdir().unwrap(), Arc::new(Mutex::new(Vec::new())));
        let (data, noted) = (DataDir::open_or_create(dir.path()).unwrap(), cuts.clone());
        let before_cut = Arc::new(move |_: &_, _: &_, from| {
            noted.lock().unwrap().push(from);
            Ok(())
        });
        let keeper = Keeper { before_cut, ..keep_nothing() };
        let storage = Storage::open(&data, StorageOptions::default(), keeper).await.unwrap();
        let (election_timeout_min, election_timeout_max) = (1_500, 1_600);
        let config = openraft::Config {
            enable_elect: false,
            election_timeout_min,
            election_timeout_max,
            ..Default::default()
        };
        let wire = Wire { wires: wires.clone(), from: id, to: id };
        let raft = Raft::new(id, Arc::new(config), wire, storage.log_store(), storage.state_machine());
        let raft = raft.await.unwrap();
        wires.0.lock().unwrap().insert(id, raft.clone());
        Self { raft, storage, sequencer: Sequencer::default(), cuts, _disk: (data, dir) }
    }

    fn draft(&self, request: &str, last: LogPosition) -> Draft<u64> {
        let Some(view) = self.storage.state_after(last).unwrap() else { return Draft::Behind };
        let mut rows = Transaction::over(view);
        let number = take_number(&mut rows, request);
        Draft::Decided(rows.into_decision().unwrap(), number)
    }

    /// Tries again, as a node does, while nothing was written.
    async fn take(&self, request: &str) -> Result<u64, WriteError> {
        loop {
            match self.sequencer.commit(&self.raft, |last| async move { Ok(self.draft(request, last)) }).await
            {
                Err(WriteError::NotLeader(None)) => tokio::task::yield_now().await,
                outcome => return outcome.map(|(_, number)| number),
            }
        }
    }

    fn last_index(&self) -> u64 {
        self.storage.log.state().unwrap().last.unwrap().index
    }

    fn applied_number(&self, table: u8, key: &str) -> Option<u64> {
        number(&self.storage.state_store.view().unwrap(), table, key)
    }
}

async fn assert_all_agree(all: &[Toy; 3], leader: &Toy) {
    for toy in all {
        toy.raft.wait(PATIENCE).applied_index_at_least(Some(leader.last_index()), "following").await.unwrap();
        assert_eq!(toy.storage.state_store.digest(), leader.storage.state_store.digest());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn simultaneous_requests_get_each_number_once_and_a_retry_gets_its_own() {
    let all = Toy::three(&Wires::default()).await;
    let requests = Vec::from_iter((0..200).map(|number| format!("request {}", number % 100)));
    let numbers = join_all(requests.iter().map(|request| all[0].take(request))).await;
    assert_eq!(numbers[..100], numbers[100..]);
    assert_eq!(BTreeSet::from_iter(numbers.into_iter().map(Result::unwrap)), (1..=100).collect());
    assert_all_agree(&all, &all[0]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_decision_is_made_again_if_a_change_of_the_members_takes_its_place() {
    let all = Toy::three(&Wires::default()).await;
    let (leader, mut bases) = (&all[0], Vec::new());
    let decide = |last: LogPosition| {
        bases.push(last.index);
        let is_first = bases.len() == 1;
        async move {
            let draft = leader.draft("request", last);
            if is_first {
                leader.raft.add_learner(4, Member::default(), false).await.unwrap();
            }
            Ok(draft)
        }
    };
    let (position, number) = leader.sequencer.commit(&leader.raft, decide).await.unwrap();
    assert_eq!((bases, position.index, number), (vec![1, 2], 3, 1));
    assert_all_agree(&all, leader).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_decided_on_an_entry_that_is_lost_is_neither_applied_nor_answered() {
    let wires = Wires::default();
    let all = Toy::three(&wires).await;
    let [old, new, _] = &all;
    assert_eq!(old.take("kept").await, Ok(1));
    assert_all_agree(&all, old).await;
    let committed = old.last_index();
    wires.0.lock().unwrap().remove(&1);

    // The last one changes nothing: its answer comes from the rows of the first.
    let in_flight = join_all(["lost", "behind it", "lost"].map(|request| old.take(request)));
    let take_over = async {
        old.raft.wait(PATIENCE).log_index_at_least(Some(committed + 3), "appending").await.unwrap();
        assert_eq!(old.applied_number(NUMBERS, "lost"), None, "no reader sees it");
        new.raft.runtime_config().elect(true);
        new.raft.wait(PATIENCE).current_leader(2, "taking over").await.unwrap();
        assert_eq!(new.take("behind it").await, Ok(2));
        wires.0.lock().unwrap().insert(1, old.raft.clone());
    };
    let (outcomes, ()) = tokio::join!(in_flight, take_over);
    assert_eq!(outcomes, vec![Err(WriteError::Discarded); 3]);
    assert_all_agree(&all, new).await;
    assert_eq!((old.applied_number(COUNTER, ""), old.applied_number(NUMBERS, "lost")), (Some(2), None));
    assert_eq!(old.cuts.lock().unwrap().last(), Some(&(committed + 1)));
}
