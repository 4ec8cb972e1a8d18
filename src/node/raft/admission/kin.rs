//! Finds the nodes of related clusters.
//!
//! A node calls the addresses of its predecessors, and those of members that it does not hear from. If a node of another
//! cluster answers, the two [meet](Consensus::meet). Each then decides by itself whether to [pause](super::succession), so it
//! is enough that one of them can call the other.
//!
//! A node believes only what it hears first-hand, from a node that has opened the keyring and was not removed. A descendant
//! must also prove that it has this cluster's state.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::join_all;
use openraft::Instant as _;
use strongroom_domain::cluster::lineage::{Lineage, may_represent_related_cluster};
use strongroom_domain::cluster::members::NODE_ADDRESS_MAX_BYTES;
use strongroom_duties::Schedule;
use strongroom_protocol::proto::peer::{DescribeResponse, Introduction};
use strongroom_protocol::proto::stray::Kind;
use strongroom_protocol::tls::PeerCertificate;
use strongroom_replication::network::peers::{PeerClient, describe};
use strongroom_util::mutex::lock;
use strongroom_values::ids::{ClusterId, Invalid, NodeId};
use strongroom_values::lineage::{Origin, Standing};
use strongroom_values::tally::DAY_MS;
use tokio::time::{Instant, timeout};
use tonic::Code;

use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::now;
use crate::seal::is_recipient;

/// Longest that one call takes: with its handshake, three round trips between distant sites. Four of them may delay the start of a node.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Between two rounds of calls.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Between two calls to a predecessor's address, once the restore is a week old.
const LOOK_LATER_EVERY: Duration = Duration::from_secs(15);
const LOOK_LATER_AFTER_MS: u64 = 7 * DAY_MS;
/// Most addresses that are taken from other nodes.
const ADDRESSES_MAX: usize = 32;
/// How long such an address is called after it was last named.
const ADDRESS_KEPT_FOR: Duration = Duration::from_secs(3_600);

/// The members of related clusters, as other nodes name them, and when. Some may have joined after the backup.
#[derive(Default)]
pub(in crate::raft) struct Learned(Mutex<BTreeMap<String, Instant>>);

/// A node of another cluster that has proved its kinship.
pub(in crate::raft) struct Kin {
    pub client: PeerClient,
    pub origin: Origin,
    /// The public key to seal a keyring to.
    pub recipient: String,
}

impl Consensus {
    /// Answers the introduction of `node`, which calls from `host`, and pauses if its cluster serves in the place of this one.
    ///
    /// # Errors
    /// As [`Consensus::verify_kin`].
    pub fn meet(
        &self,
        node: &PeerCertificate,
        host: IpAddr,
        introduction: Introduction,
    ) -> Result<Introduction, NodeError> {
        // A new host may have the name of an old one. The operator must not be sent there to stop it.
        let is_ours = |address: &String| self.members().values().any(|(own, _)| own.peer_address == *address);
        let address = introduction.addresses.first().filter(|own| !is_ours(own)).cloned();
        self.heed_kin(node, address.unwrap_or_else(|| host.to_string()), introduction)?;
        self.introduction()
    }

    pub(in crate::raft) fn introduction(&self) -> Result<Introduction, NodeError> {
        let (standing, own) = (self.standing()?.ok_or(NodeError::NoCluster)?, self.options());
        let others = self.members().into_iter().filter(|(id, _)| *id != own.id);
        let others = others.map(|(_, (member, _))| member.peer_address);
        let (keyring, tokens) = (self.keyring()?, Lineage::read(&self.view()?)?.tokens());
        let prove = |token| keyring.prove_kinship(own.id, standing.origin.cluster, token).to_vec().into();
        Ok(Introduction {
            proofs: tokens.into_iter().take(standing.origin.forks.len().max(1)).map(prove).collect(),
            origin: Some(standing.into()),
            addresses: [own.member.peer_address.clone()].into_iter().chain(others).collect(),
            left: self.succession().left(),
        })
    }

    /// The standings of this cluster and of that of the node with `certificate`.
    ///
    /// # Errors
    /// [`NodeError::Invalid`] if the introduction is malformed, is not proved, or is from a removed node or an
    /// unrelated cluster. Otherwise as [`Consensus::keyring`].
    pub fn verify_kin(
        &self,
        certificate: &PeerCertificate,
        introduction: &Introduction,
    ) -> Result<(Standing, Standing), NodeError> {
        let node = id_in(certificate)?;
        let own = self.standing()?.ok_or(NodeError::NoCluster)?;
        let other = Standing::try_from(introduction.origin.clone().unwrap_or_default())?;
        // A node of a predecessor has the keyring too, and must not pass for a descendant.
        let (place, token) =
            match other.origin.forks.iter().position(|fork| fork.cluster == own.origin.cluster) {
                Some(place) => (place, Lineage::read(&self.view()?)?.tokens().pop().flatten()),
                None => (0, None),
            };
        let proof = introduction.proofs.get(place).cloned().unwrap_or_default();
        let addresses = &introduction.addresses;
        let (field, expected) = if !(1..=ADDRESSES_MAX).contains(&addresses.len())
            || !addresses.iter().all(|text| is_address(text))
        {
            ("addresses", format!("1 to {ADDRESSES_MAX} addresses"))
        } else if own.origin.parted_at(&other.origin).is_none() {
            (
                "origin",
                "The calling node belongs to an unrelated cluster. Check which addresses it is configured \
                 to contact."
                    .to_owned(),
            )
        } else if !self.keyring()?.verify_kinship(&proof, node, other.origin.cluster, token) {
            (
                "proofs",
                "The calling node could not prove that its cluster is a copy of this one, with the same \
                 encryption keys. If it holds keys that you need, stop it and copy them from its data \
                 directory with `strongroom salvage`."
                    .to_owned(),
            )
        } else if !certificate.is_related() && !may_represent_related_cluster(&self.view()?, node)? {
            // A node with another key merely has the id of a removed one.
            (
                "origin",
                format!(
                    "Node {node} was removed from the cluster, so its requests are refused. Stop that node."
                ),
            )
        } else {
            return Ok((own, other));
        };
        Err(Invalid::new(field, expected).into())
    }

    fn heed_kin(
        &self,
        node: &PeerCertificate,
        address: String,
        introduction: Introduction,
    ) -> Result<Origin, NodeError> {
        let (own, other) = self.verify_kin(node, &introduction)?;
        let Introduction { addresses, left, .. } = introduction;
        self.heed_standing(&own, &other, &addresses);
        if self.succession().pause().is_none() {
            let kind = match left {
                _ if !other.origin.has_ended && !other.pauses_for(&own) => Kind::Rival,
                // Only a predecessor hands over.
                _ if own.origin.fork_from(other.origin.cluster).is_none() => Kind::KeysLeft,
                None => Kind::HandingOver,
                Some(0) => Kind::HandedOver,
                Some(_) => Kind::KeysLeft,
            };
            self.strays().met(kind, id_in(node)?, address, other.origin.cluster.to_string());
        }
        self.learned().add(addresses);
        Ok(other.origin)
    }

    /// Calls `address`, and meets the node there if it belongs to another cluster.
    pub(in crate::raft) async fn look_at(&self, address: &str) -> Option<Kin> {
        let own = self.origin().ok()??;
        let (mut client, certificate) = self.peer_clients().whoever_is_at(address);
        let described = describe(&mut client, CALL_TIMEOUT).await.ok()?;
        let certificate = certificate()?;
        let (node, cluster) = (id_in(&certificate).ok()?, ClusterId(described.cluster.parse().ok()?));
        if cluster == own.cluster {
            self.hear_member(node, described);
            return None;
        }
        // No other kind of recipient: sealing to it would run a plugin that the other node has chosen.
        if !is_recipient(&described.recipient) {
            return None;
        }
        let answer = timeout(CALL_TIMEOUT, client.meet(self.introduction().ok()?)).await.ok()?;
        match answer {
            Ok(answer) => {
                let origin = self.heed_kin(&certificate, address.to_owned(), answer.into_inner()).ok()?;
                return Some(Kin { client, origin, recipient: described.recipient });
            }
            // It does not believe this node, or is a surviving node of an old release. Either way it goes on serving.
            Err(status) if own.fork_from(cluster).is_some() && status.code() != Code::Unavailable => {
                self.strays().met(Kind::Rival, node, address.to_owned(), described.cluster);
            }
            Err(status) => {
                tracing::debug!(
                    address,
                    status = strongroom_protocol::proto::status_text(&status),
                    "a node of another cluster gave no usable answer, so it is ignored"
                )
            }
        }
        None
    }

    /// Learns from another member whether the cluster has had a quorum, and where to look for a successor.
    fn hear_member(&self, node: NodeId, described: DescribeResponse) {
        let is_member = self.registered_members().is_ok_and(|all| all.iter().any(|(id, _)| *id == node));
        if let Some(member) = described.origin.and_then(|origin| origin.try_into().ok()).filter(|_| is_member)
        {
            self.succession().hear_member(&member);
            self.learned().add(described.paused_for.into_iter().filter(|text| is_address(text)));
        }
    }

    /// The addresses at which a related cluster may be, each with the shortest time between two calls.
    fn addresses_to_look_at(&self) -> Result<BTreeMap<String, Duration>, NodeError> {
        let mut addresses = BTreeMap::new();
        for predecessor in Lineage::read(&self.view()?)?.0 {
            let is_recent = now().0.saturating_sub(predecessor.fork.at.0) < LOOK_LATER_AFTER_MS;
            let interval = if is_recent { Duration::ZERO } else { LOOK_LATER_EVERY };
            addresses.extend(predecessor.members.into_iter().map(|(_, address)| (address, interval)));
        }
        let named = self.learned().current().into_iter().chain(self.succession().addresses());
        addresses.extend(named.map(|address| (address, Duration::ZERO)));
        // A follower hears only from its leader, which looks for the others.
        let is_followed = !self.leads() && self.leader_in_contact().is_some();
        let is_paused = self.succession().pause().is_some();
        let heartbeats = self.metrics().heartbeat.unwrap_or_default();
        for (id, member) in self.registered_members()? {
            let acknowledged = heartbeats.get(&id).copied().flatten().map(|at| at.elapsed());
            let is_heard = self.last_contact(id).into_iter().chain(acknowledged).any(|age| age < LOOK_EVERY);
            if id == self.options().id || (!is_paused && (is_followed || is_heard)) {
                addresses.remove(&member.peer_address);
            } else {
                addresses.insert(member.peer_address, Duration::ZERO);
            }
        }
        Ok(addresses)
    }
}

impl Learned {
    fn add(&self, addresses: impl IntoIterator<Item = String>) {
        let mut learned = lock(&self.0);
        for address in addresses {
            if learned.len() < ADDRESSES_MAX || learned.contains_key(&address) {
                learned.insert(address, Instant::now());
            }
        }
    }

    fn current(&self) -> Vec<String> {
        let mut learned = lock(&self.0);
        learned.retain(|_, at| at.elapsed() < ADDRESS_KEPT_FOR);
        learned.keys().cloned().collect()
    }
}

fn id_in(certificate: &PeerCertificate) -> Result<NodeId, Invalid> {
    certificate.identity.node_id().ok_or_else(|| {
        Invalid::new(
            "caller",
            "Only a node may make this request, and the certificate is not a node's. Connect to the API \
             port (7420 by default) instead.",
        )
    })
}

fn is_address(text: &str) -> bool {
    text.len() <= NODE_ADDRESS_MAX_BYTES && !text.contains(char::is_control)
}

/// Looks once for related clusters.
pub async fn look_around(consensus: &Consensus) {
    // The duty that looks from now on reports a failure.
    let _ = look(consensus, &mut BTreeMap::new()).await;
}

/// Looks for related clusters as long as this node runs.
pub(in crate::raft) async fn watch(consensus: Consensus) {
    let (mut schedule, mut called) = (Schedule::every(LOOK_EVERY).first_after(LOOK_EVERY), BTreeMap::new());
    while schedule.run(look(&consensus, &mut called)).await {}
}

/// Calls the addresses that are due. `called` has the time of the last call to each.
async fn look(consensus: &Consensus, called: &mut BTreeMap<String, Instant>) -> Result<(), NodeError> {
    // A pause must be able to end even if the replica cannot be read.
    let (all, outcome) = match consensus.addresses_to_look_at() {
        Ok(all) => (all, Ok(())),
        Err(error) => (BTreeMap::new(), Err(error)),
    };
    called.retain(|address, _| all.contains_key(address));
    let is_due = |address: &String| called.get(address).is_none_or(|at| at.elapsed() >= all[address]);
    let due: Vec<_> = all.keys().filter(|address| is_due(address)).cloned().collect();
    called.extend(due.iter().map(|address| (address.clone(), Instant::now())));
    let look_at = async |address: &String| {
        let known = consensus.learned().current();
        consensus.look_at(address).await;
        // At once, and not after the slowest call: a paused member names its successor, and an election may be near.
        let is_new = |named: &String| !known.contains(named) && !all.contains_key(named);
        let named: Vec<_> = consensus.learned().current().into_iter().filter(is_new).collect();
        join_all(named.iter().map(|address| consensus.look_at(address))).await;
    };
    join_all(due.iter().map(look_at)).await;
    consensus.review_pause();
    outcome
}
