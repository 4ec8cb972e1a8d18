//! Pauses this node while a related cluster serves in its place.
//!
//! [`kin`](super::kin) finds such clusters, and [`lineage`](strongroom_domain::cluster::lineage) has the rule. A paused node serves no
//! client. Behind a successor it also takes no part in Raft, so that old nodes which return one by one never form a quorum,
//! and it hands over what it has: see `maintenance::handover`.
//!
//! A pause is not stored, and changes nothing in the node. It ends when the rule no longer holds, or when the other cluster
//! has not confirmed it for a while.
//!
//! A stolen old node has the key of a real member. So it can pause a restored cluster that has only one node, until
//! `strongroom member revoke` revokes that key.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Duration;

use strongroom_domain::audit::Heads;
use strongroom_domain::cluster;
use strongroom_domain::cluster::lineage::Lineage;
use strongroom_domain::state::RowsExt as _;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_store::directory::DataDir;
use strongroom_util::mutex::lock;
use strongroom_values::ids::{ClusterId, Timestamp};
use strongroom_values::lineage::{Origin, PREDECESSORS_MAX, Standing};
use tokio::sync::watch;
use tokio::time::Instant;

pub(in crate::raft) use super::kin::Kin;
use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::now;

/// How long an old node's pause outlasts the successor. A restart of that must not let old nodes form a quorum.
const OLD_RESUMES_AFTER: Duration = Duration::from_secs(60);
/// How long a restored node's pause outlasts the quorum of the original: longer than an election there.
const RESTORED_RESUMES_AFTER: Duration = Duration::from_secs(10);
/// How long another member's word counts that the cluster has a quorum: several rounds of calls.
const WITNESS_COUNTS_FOR: Duration = Duration::from_secs(8);

/// A cluster that was restored from this node's, and serves in its place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Successor {
    /// Its id.
    pub cluster: ClusterId,
    /// The peer addresses of its members.
    pub addresses: BTreeSet<String>,
}

/// Why this node is paused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pause {
    /// The cluster that serves.
    cluster: ClusterId,
    /// The peer addresses of its members.
    addresses: BTreeSet<String>,
    /// Whether that cluster was restored from this one. Otherwise it is the original.
    is_successor: bool,
}

/// Whether this node is paused, and what it knows about that.
pub struct Succession {
    pause: watch::Sender<Option<Pause>>,
    known: Mutex<Known>,
    /// The file with [`Known::noted_at`].
    note: PathBuf,
    /// Release 0.2.0 has ended this node. It applied uncommitted entries then, so the node must stay out of Raft.
    has_ended: bool,
}

#[derive(Default)]
struct Known {
    /// The clusters that this node pauses for: what each has said last, its addresses, and when.
    serving: BTreeMap<ClusterId, (Standing, BTreeSet<String>, Instant)>,
    /// A time at which this cluster had a quorum, beyond what its state shows.
    quorum_at: Timestamp,
    /// The last such time that outlasts a restart.
    noted_at: Timestamp,
    /// When another member last said that it has a quorum.
    witnessed: Option<Instant>,
    /// Once everything is handed over: to which cluster, and how much it did not take.
    left: Option<(ClusterId, u64)>,
}

impl std::fmt::Display for Pause {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (cluster, addresses) = (self.cluster, Vec::from_iter(self.addresses.iter().cloned()).join(", "));
        let kinship = if self.is_successor {
            "which was restored from this node's cluster"
        } else {
            "from which this node's cluster was restored"
        };
        write!(
            f,
            "this node is paused because cluster {cluster}, {kinship}, is running at {addresses}. Only one \
             of the two may run. This node resumes within a minute if that cluster is stopped"
        )
    }
}

impl Succession {
    /// Reads the note in the data directory. One that cannot be read must not keep the node from starting.
    pub(in crate::raft) fn load(directory: &DataDir) -> Self {
        let note = directory.last_quorum();
        let quorum_at = DataDir::read_file(&note).ok().flatten().unwrap_or_default();
        Self {
            pause: watch::Sender::new(None),
            known: Mutex::new(Known { quorum_at, noted_at: quorum_at, ..Known::default() }),
            has_ended: directory.successor().exists(),
            note,
        }
    }

    /// Why this node is paused; `None` if it is not.
    pub fn pause(&self) -> Option<Pause> {
        self.pause.borrow().clone()
    }

    /// Follows [`Succession::pause`].
    pub fn pauses(&self) -> watch::Receiver<Option<Pause>> {
        self.pause.subscribe()
    }

    /// The restored cluster that this node is paused for, if there is one.
    pub fn successor(&self) -> Option<Successor> {
        let pause = self.pause().filter(|pause| pause.is_successor);
        pause.map(|Pause { cluster, addresses, .. }| Successor { cluster, addresses })
    }

    /// Whether this node takes part in Raft.
    pub(in crate::raft) fn takes_part(&self) -> bool {
        !self.has_ended && self.successor().is_none()
    }

    /// Notes how much the successor did not take; `None` while something waits.
    pub(in crate::raft) fn set_left(&self, successor: ClusterId, left: Option<u64>) {
        lock(&self.known).left = left.map(|left| (successor, left));
    }

    /// That number, if it is of the present successor.
    pub(super) fn left(&self) -> Option<u64> {
        let present = self.successor()?.cluster;
        lock(&self.known).left.filter(|(successor, _)| *successor == present).map(|(_, left)| left)
    }

    /// The addresses of all clusters that this node pauses for.
    pub(crate) fn addresses(&self) -> Vec<String> {
        lock(&self.known).serving.values().flat_map(|(_, addresses, _)| addresses.iter().cloned()).collect()
    }

    /// Takes in what another member of this cluster knows of its quorum. A node that lags would otherwise pause in vain.
    pub(super) fn hear_member(&self, member: &Standing) {
        let mut known = lock(&self.known);
        known.quorum_at = known.quorum_at.max(member.quorum_at);
        known.witnessed = member.has_quorum.then(Instant::now).or(known.witnessed);
    }
}

impl Consensus {
    /// What this node says of its cluster; `None` if it belongs to none.
    ///
    /// # Errors
    /// [`NodeError::Store`], [`NodeError::State`] if the replica cannot be read.
    pub fn origin(&self) -> Result<Option<Origin>, NodeError> {
        Ok(self.standing()?.map(|standing| standing.origin))
    }

    /// As [`Consensus::origin`], with what the rule of the pause needs.
    ///
    /// # Errors
    /// As [`Consensus::origin`].
    pub fn standing(&self) -> Result<Option<Standing>, NodeError> {
        // A node that is joining may still be applying the entries of a predecessor.
        self.cluster()?;
        let Some(cluster) = self.cluster_id() else { return Ok(None) };
        // The register, and not the configuration: just after a start, openraft has not published that yet.
        let has_several_voters =
            self.voters().len() > 1 || (self.voters().is_empty() && !self.registered_others()?.is_empty());
        let view = self.view()?;
        let forks = Lineage::read(&view)?.forks();
        let admissions = cluster::nodes(&view)?.into_iter().map(|node| node.admitted_at);
        let changed_at = admissions.chain(forks.last().map(|fork| fork.at)).max().unwrap_or_default();

        let age_ms = self.quorum_age().map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        let in_contact_at = age_ms.map(|age_ms| Timestamp(now().0.saturating_sub(age_ms)));
        let committed_at = view.row::<Heads>(ONLY_ROW)?.unwrap_or_default().last_stamp;
        let noted_at = lock(&self.succession().known).quorum_at;
        Ok(Some(Standing {
            origin: Origin {
                cluster,
                forks,
                has_several_voters,
                has_ended: self.succession().has_ended || self.succession().pause().is_some(),
            },
            has_quorum: age_ms.is_some_and(|age_ms| age_ms <= self.options().election_max_ms),
            quorum_at: committed_at.max(noted_at).max(in_contact_at.unwrap_or_default()),
            changed_at,
        }))
    }

    /// Pauses this node if the rule says so of `other`, a related cluster whose members are at `addresses`.
    pub(super) fn heed_standing(&self, own: &Standing, other: &Standing, addresses: &[String]) {
        let succession = self.succession();
        let mut known = lock(&succession.known);
        let is_descendant = other.origin.fork_from(own.origin.cluster).is_some();
        // A cluster that has a quorum now has outlived the other, whatever their clocks say.
        let after_it = Timestamp(other.changed_at.0.saturating_add(1));
        let quorum_at = if own.has_quorum { own.quorum_at.max(after_it) } else { own.quorum_at };
        if is_descendant && known.noted_at < after_it && quorum_at >= after_it {
            // An idle cluster has nothing else to show after a power cut that it has outlived this drill.
            (known.quorum_at, known.noted_at) = (known.quorum_at.max(quorum_at), quorum_at);
            if let Err(error) = DataDir::write_file(&succession.note, &quorum_at) {
                tracing::warn!(%error, "cannot note when this cluster last had a quorum");
            }
        }
        let has_room =
            known.serving.len() < PREDECESSORS_MAX || known.serving.contains_key(&other.origin.cluster);
        if own.pauses_for(other) && has_room {
            let said = (other.clone(), addresses.iter().cloned().collect(), Instant::now());
            known.serving.insert(other.origin.cluster, said);
        }
        drop(known);
        self.review_pause();
    }

    /// Begins or ends the pause, by what this node knows now.
    pub(super) fn review_pause(&self) {
        let Ok(Some(mut own)) = self.standing() else { return };
        // Held to the end, so that an older verdict never comes last.
        let mut known = lock(&self.succession().known);
        own.has_quorum |= known.witnessed.is_some_and(|at| at.elapsed() < WITNESS_COUNTS_FOR);
        let is_successor = |other: &Standing| other.origin.fork_from(own.origin.cluster).is_some();
        known.serving.retain(|_, (other, _, at)| {
            let lasts = if is_successor(other) { OLD_RESUMES_AFTER } else { RESTORED_RESUMES_AFTER };
            at.elapsed() < lasts && own.pauses_for(other)
        });
        // The one that has spoken last would change with every round, and a hand-over would begin again each time.
        let newest =
            known.serving.values().max_by_key(|(other, ..)| (other.origin.forks.len(), other.changed_at));
        let pause = newest.map(|(other, addresses, _)| Pause {
            cluster: other.origin.cluster,
            addresses: addresses.clone(),
            is_successor: is_successor(other),
        });
        if pause == self.succession().pause() {
            return;
        }
        match &pause {
            Some(pause) => tracing::warn!("{pause}"),
            None => tracing::warn!("this node goes on: no related cluster serves in its place"),
        }
        self.succession().pause.send_replace(pause);
        // Without ticks a leader sends no heartbeats.
        self.raft().runtime_config().tick(self.succession().takes_part());
        self.allow_election(|| self.quarantine().is_none());
    }
}

#[cfg(test)]
mod tests {
    use strongroom_values::lineage::Fork;

    use super::*;
    use crate::server::in_process::{Fixture, until};

    /// Tells the node of a cluster that was restored at the time `at`.
    fn meet_successor(node: &Consensus, at: Timestamp) {
        let own = node.standing().unwrap().unwrap();
        let fork = Fork { cluster: own.origin.cluster, index: 1, at: now() };
        let origin =
            Origin { cluster: ClusterId(uuid::Uuid::nil()), forks: vec![fork], ..own.origin.clone() };
        let other = Standing { origin, has_quorum: true, quorum_at: now(), changed_at: at };
        node.heed_standing(&own, &other, &["successor:7421".to_owned()]);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_paused_node_stands_for_no_election_and_goes_on_when_the_successor_is_gone() {
        let stands = |node: &Consensus| node.raft().runtime_config().is_elect_enabled();
        let fixture = Fixture::new(3);
        let nodes = fixture.three().await;
        until("a quorum", || nodes[0].node.standing().unwrap().unwrap().has_quorum).await;
        // A drill whose clock is an hour ahead.
        let drill = Timestamp(now().0 + 3_600_000);
        meet_successor(&nodes[0].node, drill);
        assert!(nodes[0].node.succession().pause().is_none(), "a cluster with a quorum is never stopped");
        for node in nodes {
            node.stop().await;
        }

        let alone = fixture.serve(1).await;
        meet_successor(&alone.node, drill);
        assert!(alone.node.succession().pause().is_none(), "it has outlived that one");
        meet_successor(&alone.node, Timestamp(drill.0 + 1_000));
        assert!(alone.node.succession().pause().unwrap().to_string().contains("successor:7421"));
        alone.node.allow_election(|| true);
        assert!(!stands(&alone.node));

        for (.., at) in lock(&alone.node.succession().known).serving.values_mut() {
            *at -= OLD_RESUMES_AFTER;
        }
        alone.node.review_pause();
        assert!(alone.node.succession().pause().is_none() && stands(&alone.node));
        alone.stop().await;
    }
}
