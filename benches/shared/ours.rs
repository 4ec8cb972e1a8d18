//! Three nodes of ours with default settings. Each request of a client escrows a new key and gets a signed
//! receipt.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::stream;
use strongroom_client::{BulkAnswer, ClientError};
use strongroom_protocol::tls::ca::{Authority, IssueRequest};
use strongroom_values::ids::{NodeId, Role};
use tempfile::TempDir;

use crate::common::{ALL, TestCluster};
use crate::load::Client;
use crate::{payload, running};

/// Clients with one certificate: a node takes 512 connections of an identity.
const CLIENTS_PER_IDENTITY: usize = 1_200;
/// Keys of one call of an import.
pub const STREAM: u64 = 16_384;

/// A running cluster; it ends when dropped.
pub struct Ours {
    pub name: String,
    pub test: TestCluster,
    /// The number of keys that clients have escrowed, and of the next one: they are numbered from 0.
    pub escrows: Arc<AtomicU64>,
}

impl Ours {
    /// Starts a cluster with additional lines in the configuration of its nodes.
    pub async fn start(name: &str, program: PathBuf, dir: TempDir, config: &str) -> Self {
        Self {
            name: name.to_owned(),
            test: running::form(program, dir, config).await,
            escrows: Arc::default(),
        }
    }

    /// The profile of this name. It is issued at the first call.
    pub fn profile(&self, role: Role, name: &str) -> PathBuf {
        let layout = self.test.cluster.layout();
        let profile = layout.profile(name);
        if !profile.exists() {
            let authority = Authority::open(&layout.authority()).expect("a CA");
            let issued = authority.issue(IssueRequest::new(role, name)).expect("a certificate");
            authority.write_profile(&profile, &issued).expect("a profile");
        }
        profile
    }

    /// Imports keys until there are so many.
    pub async fn fill(&self, keys: u64) {
        while let missing @ 1.. = keys.saturating_sub(self.escrows.load(Ordering::Relaxed)) {
            self.import(missing.min(STREAM)).await;
        }
    }

    /// As [`Self::fill`], and waits until the nodes have begun the work that they put off.
    pub async fn fill_and_settle(&self, keys: u64) {
        self.fill(keys).await;
        tokio::time::sleep(EscrowClient::AFTERMATH).await;
    }

    /// Imports new keys. Repeats this, which is safe, if the cluster does not answer in time.
    pub async fn import(&self, count: u64) {
        let (client, first) =
            (self.test.client("importer", &ALL), self.escrows.fetch_add(count, Ordering::Relaxed));
        loop {
            let all = stream::iter((first..first + count).map(|n| ((), payload::deposit(n))));
            let answered = |(), answer| assert!(matches!(answer, BulkAnswer::Kept(_)), "{answer:?}");
            match client.escrow_many(all, answered).await {
                Ok(()) => return,
                Err(error @ ClientError::Unavailable { .. }) => eprintln!("imported again: {error}"),
                Err(error) => panic!("{error}"),
            }
        }
    }

    pub fn pids(&self) -> Vec<u32> {
        ALL.iter().filter_map(|node| self.test.cluster.pid(*node)).collect()
    }

    /// Clients that escrow keys, as the agent does.
    pub async fn clients(&self, count: usize) -> Vec<EscrowClient> {
        let mut clients = Vec::new();
        for first in (0..count).step_by(CLIENTS_PER_IDENTITY) {
            let name = format!("load-{first}");
            self.profile(Role::Importer, &name);
            clients.extend(self.connections(&name, CLIENTS_PER_IDENTITY.min(count - first)).await);
        }
        clients
            .into_iter()
            .map(|client| EscrowClient { client: client.accepting_proofs(), escrows: self.escrows.clone() })
            .collect()
    }

    /// Clients with the credentials of `profile`: the first at the leader, the next ones at the other nodes
    /// in turn. Each knows one node, since an escrow would connect to all that it knows, and a node takes 1,024
    /// connections.
    pub async fn connections(&self, profile: &str, count: usize) -> Vec<strongroom_client::Client> {
        let leader = self.test.leader().await;
        let others = ALL.into_iter().filter(|node| *node != leader);
        let order: Vec<NodeId> = std::iter::once(leader).chain(others).collect();
        order.iter().cycle().take(count).map(|node| self.test.client(profile, &[*node])).collect()
    }
}

pub struct EscrowClient {
    client: strongroom_client::Client,
    escrows: Arc<AtomicU64>,
}

impl Client for EscrowClient {
    /// Ten seconds after a burst, the nodes count the new machines and write their databases. That must not fall into the turn of
    /// another system.
    const AFTERMATH: Duration = Duration::from_secs(13);

    async fn request(&mut self) -> Result<(), String> {
        let deposit = payload::deposit(self.escrows.fetch_add(1, Ordering::Relaxed));
        self.client.escrow(&deposit).await.map(drop).map_err(|error| error.to_string())
    }
}
