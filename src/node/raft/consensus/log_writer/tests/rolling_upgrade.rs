//! Two builds with different rules share a cluster, because only the leader runs rules.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use strongroom_client::{Client, Deposit};
use strongroom_domain::computers::{self, change_key};
use strongroom_domain::dispatch::{Answer, Command, Reply};
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::keys::sealer::Sealer;
use strongroom_domain::state::{State, StateError};
use strongroom_store::directory::DataDir;
use strongroom_store::replaced::set_database_aside;
use strongroom_util::mutex::lock;
use strongroom_values::ids::{KeyId, LogPosition, NodeId};
use strongroom_values::secrets::SecretKind;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::RULES;
use crate::raft::consensus::decide::Rules;
use crate::raft::membership::ChangeKind;
use crate::server::in_process::{DEADLINE, Fixture, Running, change, until};

/// The sender that the later build records for every new key.
const LATER_SENDER: &str = "later-build";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Build {
    Current,
    Later,
}

impl Build {
    fn rules(self) -> Rules {
        match self {
            Self::Current => Command::apply,
            Self::Later => later_rules,
        }
    }

    fn that_stored(key: &KeyRecord) -> Self {
        if key.escrowed_by.name == LATER_SENDER { Self::Later } else { Self::Current }
    }
}

/// Stores another row for an escrow than the current rules do. A replica that decided it again would get another digest.
fn later_rules(
    command: &Command,
    state: &mut dyn State,
    position: LogPosition,
    sealer: &dyn Sealer,
) -> Result<Answer, StateError> {
    let answer = command.apply(state, position, sealer)?;
    if let Reply::Escrowed(escrowed) = &answer.reply
        && escrowed.position == position
    {
        change_key(state, escrowed.key_id, |stored| {
            LATER_SENDER.clone_into(&mut stored.key.escrowed_by.name)
        })?;
    }
    Ok(answer)
}

/// Escrows one key after another until it is told to `stop`.
async fn escrow_keys(client: Client, acknowledged: Arc<Mutex<Vec<KeyId>>>, stop: CancellationToken) {
    for number in (1_u64..).take_while(|_| !stop.is_cancelled()) {
        let deposit = Deposit {
            machine: format!("PC-{number}").parse().unwrap(),
            volume: "C:".parse().unwrap(),
            kind: SecretKind::Generic,
            key_id: Some(KeyId(Uuid::new_v4())),
            secret: format!("opens PC-{number}").into(),
            package: None,
            user: None,
            pending: false,
        };
        if let Ok(receipt) = client.escrow(&deposit).await {
            lock(&acknowledged).push(receipt.key_id);
        }
    }
}

struct Cluster {
    fixture: Fixture,
    nodes: BTreeMap<NodeId, Running>,
    acknowledged: Arc<Mutex<Vec<KeyId>>>,
}

impl Cluster {
    async fn stop(&mut self, id: NodeId) {
        self.nodes.remove(&id).unwrap().stop().await;
    }

    async fn start(&mut self, id: NodeId, build: Build) {
        self.nodes.insert(id, RULES.scope(build.rules(), self.fixture.serve(id)).await);
    }

    /// Makes node `id` the leader, until a new key is acknowledged that the rules of `build` have stored.
    async fn lead(&self, id: NodeId, build: Build) {
        let node = &self.nodes[&id].node;
        let attempts = async {
            loop {
                if let Some(leader) = self.nodes.values().find(|running| running.node.leads()) {
                    // It is refused while the node catches up, and the next round repeats it.
                    drop(change(&leader.node, ChangeKind::Transfer { to: Some(id) }).await);
                }
                // The first of them may have been on its way before the transfer.
                let second = lock(&self.acknowledged).len() + 1;
                until("two more keys are acknowledged", || lock(&self.acknowledged).len() > second).await;
                let key_id = lock(&self.acknowledged)[second];
                let stored = || computers::key(&node.view().unwrap(), key_id).unwrap();
                until("the node has the key", || stored().is_some()).await;
                if node.leads() && Build::that_stored(&stored().unwrap()) == build {
                    return;
                }
            }
        };
        timeout(DEADLINE, attempts).await.unwrap_or_else(|_| panic!("node {id} never decided as {build:?}"));
    }

    /// Asserts that all replicas are the same, and have every acknowledged key. Returns those keys.
    async fn assert_identical(&self) -> Vec<KeyRecord> {
        let mut applied = Vec::new();
        until("all nodes have applied the same entries", || {
            applied = Vec::from_iter(self.nodes.values().map(|one| one.node.storage().state_store.applied()));
            applied.iter().all(|one| one.position == applied[0].position)
        })
        .await;
        let mut keys = Vec::new();
        for ((id, Running { node, .. }), own) in self.nodes.iter().zip(&applied) {
            assert_eq!(own.digest, applied[0].digest, "node {id}");
            assert!(node.quarantine().is_none(), "node {id} is quarantined");
            let view = node.view().unwrap();
            let stored =
                |key_id: &KeyId| computers::key(&view, *key_id).unwrap().expect("an acknowledged key");
            keys = lock(&self.acknowledged).iter().map(stored).collect();
        }
        keys
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn builds_with_different_rules_roll_through_a_cluster_and_its_replicas_stay_identical() {
    let fixture = Fixture::new(3);
    let nodes = (1..).zip(fixture.three().await).collect();
    let (importer, stop) = (fixture.client("importer", &[1, 2, 3]), CancellationToken::new());
    let mut cluster = Cluster { fixture, nodes, acknowledged: Arc::default() };
    let writes = tokio::spawn(escrow_keys(importer, cluster.acknowledged.clone(), stop.clone()));

    // Until it is upgraded itself, node 1 takes turns with each node that was.
    for id in [3, 2, 1] {
        cluster.lead(1, Build::Current).await;
        cluster.stop(id).await;
        cluster.start(id, Build::Later).await;
        cluster.lead(id, Build::Later).await;
    }
    stop.cancel();
    writes.await.unwrap();
    let keys = cluster.assert_identical().await;
    let mut turns = Vec::from_iter(keys.iter().map(Build::that_stored));
    turns.dedup();
    assert!(turns.starts_with(&[Build::Current, Build::Later].repeat(3)), "{turns:?}");

    // Each build makes the same database from a log that both have written.
    for build in [Build::Current, Build::Later] {
        cluster.stop(2).await;
        set_database_aside(&DataDir::open_or_create(&cluster.fixture.config(2).data_dir).unwrap()).unwrap();
        cluster.start(2, build).await;
        assert_eq!(cluster.assert_identical().await, keys);
        let snapshot = cluster.nodes[&2].node.vitals().snapshot;
        assert!(snapshot < keys[0].position.index, "the keys came from a snapshot, and not from the log");
    }
    for id in [1, 2, 3] {
        cluster.stop(id).await;
    }
}
