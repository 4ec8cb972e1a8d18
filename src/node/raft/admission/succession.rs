//! Finds the nodes of related clusters, and ends this node's service if its cluster was replaced.
//!
//! A node calls the addresses of its predecessors, and those of members that it does not hear from. If a node of another
//! cluster answers, the two [meet](Consensus::meet), and each applies the rules of [`lineage`](strongroom_domain::lineage). So
//! it is enough that one of them can call the other.
//!
//! A node that yields writes a note, and from then on serves no client and takes no part in Raft. What it has goes to the
//! successor: see `maintenance::handover`.
//!
//! This could switch a cluster off, so a node believes only what it hears first-hand, from a node that has opened the
//! keyring and was not removed. A descendant must also prove that it has this cluster's state.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::join_all;
use openraft::Instant as _;
use serde::{Deserialize, Serialize};
use strongroom_domain::apply::NODE_ADDRESS_MAX_BYTES;
use strongroom_domain::ids::{ClusterId, Invalid, NodeId};
use strongroom_domain::lineage::{Lineage, Origin, may_speak_for_kin};
use strongroom_domain::tally::DAY_MS;
use strongroom_protocol::proto::peer::Introduction;
use strongroom_protocol::proto::stray::Kind;
use strongroom_store::directory::DataDir;
use strongroom_util::mutex::lock;
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::network::peers::{PeerClient, describe};
use crate::raft::now;
use crate::seal::is_recipient;

/// Longest that one call takes. Two of them may delay the start of a node.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// Between two rounds of calls.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Between two calls to a predecessor's address where nobody answers, once the predecessor ended a week ago.
const LOOK_LATER_EVERY: Duration = Duration::from_secs(60);
const LOOK_LATER_AFTER_MS: u64 = 7 * DAY_MS;
/// Most addresses that are taken from other nodes.
const ADDRESSES_MAX: usize = 32;

/// The cluster that has replaced this node's: the content of `successor.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Successor {
    /// Its id.
    pub cluster: ClusterId,
    /// The peer addresses of its members.
    pub addresses: BTreeSet<String>,
}

/// What this node knows of related clusters.
pub struct Succession {
    note: PathBuf,
    successor: Mutex<Option<Successor>>,
    /// Once everything is handed over: to which cluster, and how many keys and reveals it did not take.
    left: Mutex<Option<(ClusterId, u64)>>,
    /// The members of related clusters, as their nodes name them: some may have joined after the backup.
    learned: Mutex<BTreeSet<String>>,
}

/// A node of another cluster that has proved its kinship.
pub(in crate::raft) struct Kin {
    pub client: PeerClient,
    pub origin: Origin,
    /// The public key to seal a keyring to.
    pub recipient: String,
}

impl Succession {
    /// Reads the note in the data directory.
    pub(in crate::raft) fn load(directory: &DataDir) -> Result<Self, NodeError> {
        let note = directory.successor();
        let successor = Mutex::new(DataDir::read_file(&note)?);
        Ok(Self { note, successor, left: Mutex::default(), learned: Mutex::default() })
    }

    /// The cluster that has replaced this node's, if it knows of one.
    pub fn successor(&self) -> Option<Successor> {
        lock(&self.successor).clone()
    }

    /// Whether this node knows that its cluster was replaced.
    pub fn has_ended(&self) -> bool {
        lock(&self.successor).is_some()
    }

    /// Notes how many keys and reveals the successor did not take; `None` while some wait.
    pub(in crate::raft) fn set_left(&self, successor: ClusterId, left: Option<u64>) {
        *lock(&self.left) = left.map(|left| (successor, left));
    }

    /// That number, if it is of the present successor.
    fn left(&self) -> Option<u64> {
        let present = self.successor()?.cluster;
        lock(&self.left).filter(|(successor, _)| *successor == present).map(|(_, left)| left)
    }
}

/// The message to a node whose cluster was replaced, and to its clients.
pub fn sentence(successor: ClusterId) -> String {
    format!(
        "its cluster was replaced by cluster {successor}; it comes back only with an empty data directory"
    )
}

impl Consensus {
    /// What this node says of its cluster; `None` if it belongs to none.
    ///
    /// # Errors
    /// [`NodeError::Store`], [`NodeError::State`] if the replica cannot be read.
    pub fn origin(&self) -> Result<Option<Origin>, NodeError> {
        // A node that is joining may still be applying the entries of a predecessor.
        self.cluster()?;
        let Some(cluster) = self.cluster_id() else { return Ok(None) };
        // The register, and not the configuration: just after a start, openraft has not published that yet.
        let has_several_voters =
            self.voters().len() > 1 || (self.voters().is_empty() && !self.registered_others()?.is_empty());
        let forks = Lineage::read(&self.view()?)?.forks();
        Ok(Some(Origin { cluster, forks, has_several_voters, has_ended: self.succession().has_ended() }))
    }

    /// Answers the introduction of `node`, and stops serving if its cluster has replaced this one.
    ///
    /// # Errors
    /// As [`Consensus::verify_kin`].
    pub fn meet(&self, node: NodeId, introduction: Introduction) -> Result<Introduction, NodeError> {
        self.heed_kin(node, introduction)?;
        self.introduction()
    }

    pub(in crate::raft) fn introduction(&self) -> Result<Introduction, NodeError> {
        let (origin, own) = (self.origin()?.ok_or(NodeError::NoCluster)?, self.options());
        let others = self.members().into_iter().filter(|(id, _)| *id != own.id);
        let others = others.map(|(_, (member, _))| member.peer_address);
        let (keyring, tokens) = (self.keyring()?, Lineage::read(&self.view()?)?.tokens());
        let prove = |token| keyring.prove_kinship(own.id, origin.cluster, token).to_vec().into();
        Ok(Introduction {
            proofs: tokens.into_iter().take(origin.forks.len().max(1)).map(prove).collect(),
            origin: Some(origin.into()),
            addresses: [own.member.peer_address.clone()].into_iter().chain(others).collect(),
            left: self.succession().left(),
        })
    }

    /// The origins of this cluster and of that of `node`.
    ///
    /// # Errors
    /// [`NodeError::Invalid`] if the introduction is malformed, is not proved, or is from a removed node or an
    /// unrelated cluster. Otherwise as [`Consensus::keyring`].
    pub fn verify_kin(
        &self,
        node: NodeId,
        introduction: &Introduction,
    ) -> Result<(Origin, Origin), NodeError> {
        let own = self.origin()?.ok_or(NodeError::NoCluster)?;
        let other = Origin::try_from(introduction.origin.clone().unwrap_or_default())?;
        // A node of a predecessor has the keyring too, and must not pass for a descendant.
        let (place, token) = match other.forks.iter().position(|fork| fork.cluster == own.cluster) {
            Some(place) => (place, Lineage::read(&self.view()?)?.tokens().pop().flatten()),
            None => (0, None),
        };
        let proof = introduction.proofs.get(place).cloned().unwrap_or_default();
        let is_address =
            |text: &String| text.len() <= NODE_ADDRESS_MAX_BYTES && !text.contains(char::is_control);
        let addresses = &introduction.addresses;
        let (field, expected) =
            if !(1..=ADDRESSES_MAX).contains(&addresses.len()) || !addresses.iter().all(is_address) {
                ("addresses", format!("1 to {ADDRESSES_MAX} addresses"))
            } else if own.parted_at(&other).is_none() {
                ("origin", "that of a related cluster".to_owned())
            } else if !self.keyring()?.verify_kinship(&proof, node, other.cluster, token) {
                ("proofs", "made with the keyring and the state of this cluster".to_owned())
            } else if !may_speak_for_kin(&self.view()?, node)? {
                ("origin", format!("from a node that was not removed; node {node} was"))
            } else {
                return Ok((own, other));
            };
        Err(Invalid::new(field, expected).into())
    }

    fn heed_kin(&self, node: NodeId, introduction: Introduction) -> Result<Origin, NodeError> {
        let (own, other) = self.verify_kin(node, &introduction)?;
        let Introduction { addresses, left, .. } = introduction;
        if own.yields_to(&other) {
            self.yield_to(Successor { cluster: other.cluster, addresses: addresses.into_iter().collect() });
        } else if !own.has_ended {
            let kind = match left {
                _ if !other.has_ended && !other.yields_to(&own) => Kind::Rival,
                None => Kind::HandingOver,
                Some(0) => Kind::HandedOver,
                Some(_) => Kind::KeysLeft,
            };
            self.strays().met(kind, node, addresses[0].clone(), other.cluster.to_string());
            self.learn(addresses);
        }
        Ok(other)
    }

    fn learn(&self, addresses: impl IntoIterator<Item = String>) {
        let mut learned = lock(&self.succession().learned);
        for address in addresses {
            if learned.len() < ADDRESSES_MAX {
                learned.insert(address);
            }
        }
    }

    fn yield_to(&self, successor: Successor) {
        let mut known = lock(&self.succession().successor);
        if known.as_ref() == Some(&successor) {
            return;
        }
        // No heartbeats.
        self.raft().runtime_config().tick(false);
        if let Err(error) = DataDir::write_file(&self.succession().note, &successor) {
            // After a restart, the node has to meet the successor again.
            tracing::warn!(%error, "cannot write the note that this cluster was replaced");
        }
        self.removal().set(&sentence(successor.cluster));
        *known = Some(successor);
        drop(known);
        self.allow_election(|| false);
    }

    /// Calls `address`, and meets the node there if it belongs to another cluster.
    pub(in crate::raft) async fn look_at(&self, address: &str) -> Option<Kin> {
        let own = self.origin().ok()??;
        let (mut client, node) = self.peer_clients().whoever_is_at(address);
        let described = describe(&mut client, CALL_TIMEOUT).await.ok()?;
        let (node, cluster) = (node()?, ClusterId(described.cluster.parse().ok()?));
        // No other kind of recipient: sealing to it would run a plugin that the other node has chosen.
        if cluster == own.cluster || !is_recipient(&described.recipient) {
            return None;
        }
        let answer = timeout(CALL_TIMEOUT, client.meet(self.introduction().ok()?)).await.ok()?;
        match answer {
            Ok(answer) => {
                let origin = self.heed_kin(node, answer.into_inner()).ok()?;
                return Some(Kin { client, origin, recipient: described.recipient });
            }
            // It runs an older release, or does not believe this node. Either way it goes on serving.
            Err(status) if own.fork_from(cluster).is_some() && status.code() != Code::Unavailable => {
                self.strays().met(Kind::Rival, node, address.to_owned(), described.cluster);
            }
            Err(status) => {
                tracing::debug!(address, %status, "a node of another cluster does not meet this one")
            }
        }
        None
    }

    /// The addresses at which a related cluster may be, each with the longest pause between two calls.
    fn addresses_to_look_at(&self) -> Result<BTreeMap<String, Duration>, NodeError> {
        let mut addresses = BTreeMap::new();
        for predecessor in Lineage::read(&self.view()?)?.0 {
            let is_recent = now().0.saturating_sub(predecessor.fork.at.0) < LOOK_LATER_AFTER_MS;
            let pause = if is_recent { Duration::ZERO } else { LOOK_LATER_EVERY };
            addresses.extend(predecessor.members.into_iter().map(|(_, address)| (address, pause)));
        }
        addresses
            .extend(lock(&self.succession().learned).iter().map(|address| (address.clone(), Duration::ZERO)));
        addresses.extend(
            self.succession()
                .successor()
                .into_iter()
                .flat_map(|heir| heir.addresses)
                .map(|address| (address, Duration::ZERO)),
        );
        // A follower hears only from its leader, which looks for the others.
        let is_followed = !self.leads() && self.leader_in_contact().is_some();
        let heartbeats = self.metrics().heartbeat.unwrap_or_default();
        for (id, member) in self.registered_members()? {
            let acknowledged = heartbeats.get(&id).copied().flatten().map(|at| at.elapsed());
            let is_heard = self.last_contact(id).into_iter().chain(acknowledged).any(|age| age < LOOK_EVERY);
            if id == self.options().id || is_followed || is_heard {
                addresses.remove(&member.peer_address);
            } else {
                addresses.insert(member.peer_address, Duration::ZERO);
            }
        }
        Ok(addresses)
    }
}

/// Looks once for related clusters. This takes two seconds at most.
pub async fn look_around(consensus: &Consensus) {
    look(consensus, &mut BTreeMap::new()).await;
}

/// Looks for related clusters as long as this node runs.
pub(in crate::raft) async fn watch(consensus: Consensus) {
    let mut called = BTreeMap::new();
    loop {
        sleep(LOOK_EVERY).await;
        look(&consensus, &mut called).await;
    }
}

/// Calls the addresses that are due. `called` has the time of the last call to each.
async fn look(consensus: &Consensus, called: &mut BTreeMap<String, Instant>) {
    let mut due = match consensus.addresses_to_look_at() {
        Ok(addresses) => addresses,
        Err(error) => return tracing::debug!(%error, "cannot read the addresses of related clusters"),
    };
    called.retain(|address, _| due.contains_key(address));
    due.retain(|address, pause| called.get(address).is_none_or(|at| at.elapsed() >= *pause));
    called.extend(due.keys().map(|address| (address.clone(), Instant::now())));
    join_all(due.keys().map(|address| consensus.look_at(address))).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::in_process::Fixture;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_node_of_a_replaced_cluster_never_stands_for_election() {
        let stands = |node: &Consensus| node.raft().runtime_config().is_elect_enabled();
        let fixture = Fixture::new(1);
        fixture.initialize(1).await;
        let running = fixture.serve(1).await;
        assert!(stands(&running.node));
        running
            .node
            .yield_to(Successor { cluster: ClusterId(uuid::Uuid::nil()), addresses: BTreeSet::new() });
        assert!(!stands(&running.node));
        running.node.allow_election(|| true);
        assert!(!stands(&running.node));
        running.stop().await;

        let restarted = fixture.serve(1).await;
        assert!(!stands(&restarted.node));
        restarted.stop().await;
    }
}
