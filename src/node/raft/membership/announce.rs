//! Tells the other members where this node runs, and learns from them where the others do. `moves` has their side.
//!
//! After its start, a node announces itself to each member until that one accepts. It goes on while the cluster has
//! recorded something else, and while it has no leader. Every answer lists the addresses that its sender uses. So members
//! that have all moved find each other through any one that has not.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

use futures_util::future::join_all;
use strongroom_protocol::proto::peer::{AnnounceResponse, Announcement};
use strongroom_values::ids::NodeId;
use tokio::time::timeout;

use super::Membership;
use super::moves::PROBE_TIMEOUT;
use crate::raft::admission::call_back::MemberCall;
use crate::raft::error::NodeError;
use strongroom_duties::{Failure, Next, Schedule};
use strongroom_replication::network::peers::process;
use strongroom_replication::types::Member;

/// Between two rounds.
const ANNOUNCE_EVERY: Duration = Duration::from_millis(500);
/// Between two rounds while a working cluster objects. That lasts until a person acts.
const OBJECTED_PAUSE: Duration = Duration::from_secs(5);
/// Longest wait for an answer. The leader calls up to three addresses, and then commits.
const ANNOUNCE_TIMEOUT: Duration = PROBE_TIMEOUT.saturating_mul(5);

struct Announcer {
    membership: Membership,
    /// The members that need no further announcement while all is well.
    told: BTreeSet<NodeId>,
    /// Whether every member that answered in the last round has accepted.
    is_agreed: bool,
    /// The objections of the last round. Each is logged once in a row.
    objections: BTreeSet<String>,
}

impl Membership {
    /// Announces this node's addresses whenever that is needed. Call it once the node serves its ports. Never returns.
    pub(crate) async fn announce(self) {
        let mut announcer = Announcer {
            membership: self,
            told: BTreeSet::new(),
            is_agreed: false,
            objections: BTreeSet::new(),
        };
        let mut schedule = Schedule::every(ANNOUNCE_EVERY);
        while schedule.run(announcer.round()).await {}
    }
}

impl Announcer {
    async fn round(&mut self) -> Result<Next, Failure> {
        let (membership, consensus) = (&self.membership, &self.membership.consensus);
        let (id, own) = (consensus.options().id, &consensus.options().member);
        let mut others = membership.known_members();
        let Some(recorded) = others.remove(&id) else { return Ok(Next::AsUsual) };
        // A clone has an old copy of the disk. It must not take over later, when the others have forgotten it.
        let is_clone = consensus.was_clone() && recorded.peer_address != own.peer_address;
        if is_clone || consensus.removal().reason().is_some() {
            return Ok(Next::AsUsual);
        }
        let is_recorded = membership.is_recorded(id, own)?;
        let (mut new_identity, mut admitted) = (membership.new_identity()?, Ok(()));
        if let Some(new) = &new_identity {
            admitted = membership.admit_identity(id, new).await;
            // This node may have admitted it just now.
            new_identity = membership.new_identity()?;
        }
        let is_well = is_recorded && new_identity.is_none() && consensus.leader_in_contact().is_some();
        let Member { peer_address, api_address, zone, .. } = own.clone();
        let announcement = Announcement {
            peer_address,
            api_address,
            zone,
            is_agreed: self.is_agreed && !is_recorded,
            new_identity,
        };
        let due = others.iter().filter(|(other, _)| !is_well || !self.told.contains(other));
        let calls =
            due.map(|(other, member)| async { (*other, self.tell(*other, member, &announcement).await) });
        let answers = join_all(calls).await.into_iter().filter_map(|(other, answer)| Some((other, answer?)));
        let answers = BTreeMap::from_iter(answers);
        self.is_agreed = !answers.is_empty() && answers.values().all(|answer| answer.is_accepted);
        let mut objections: BTreeSet<String> =
            answers.values().map(|answer| answer.objection.clone()).collect();
        if is_recorded {
            membership.note_objection(id, None);
        } else if consensus.leads() {
            objections.extend(self.record_own(&recorded, announcement, !answers.is_empty()).await?);
        }
        objections.remove("");
        for objection in objections.difference(&self.objections) {
            tracing::warn!("{objection}");
        }
        self.objections = objections;
        for (other, answer) in &answers {
            // One more announcement ends an objection that is out of date.
            if answer.is_accepted && answer.objection.is_empty() {
                self.told.insert(*other);
            } else {
                self.told.remove(other);
            }
        }
        self.look_for_silent(&others, &answers).await;
        if let Some((other, answer)) = answers.iter().find(|(_, answer)| !answer.identity_refusal.is_empty())
        {
            let why = &answer.identity_refusal;
            return Err(Failure::new(format!(
                "node {other} does not accept the new private key of this node: {why}"
            )));
        }
        admitted?;
        let is_objected = consensus.leader_in_contact().is_some() && !self.objections.is_empty();
        Ok(if is_objected { Next::After(OBJECTED_PAUSE) } else { Next::AsUsual })
    }

    async fn tell(
        &self,
        id: NodeId,
        member: &Member,
        announcement: &Announcement,
    ) -> Option<AnnounceResponse> {
        let mut client = self.membership.consensus.peer_clients().control(id, member);
        let answer = timeout(ANNOUNCE_TIMEOUT, client.announce(announcement.clone())).await;
        Some(answer.ok()?.ok()?.into_inner())
    }

    /// As the leader: records this node's addresses if the members agree. Returns an objection, if there is one.
    async fn record_own(
        &self,
        recorded: &Member,
        announcement: Announcement,
        has_witnesses: bool,
    ) -> Result<Option<String>, NodeError> {
        let (membership, id) = (&self.membership, self.membership.consensus.options().id);
        if self.is_agreed {
            let objection = membership.record_reachable(id, recorded, announcement).await;
            membership.note_objection(id, objection.clone());
            return Ok(objection);
        }
        if has_witnesses || membership.consensus.voters() != [id] {
            return Ok(None);
        }
        // A single voter has to call itself.
        let call = MemberCall { id, process: Some(process()), host: Ipv4Addr::LOCALHOST.into() };
        Ok(Some(membership.hear(&call, Announcement { is_agreed: true, ..announcement }).await?.objection))
    }

    /// Looks for the members that did not answer, at the addresses that the others use.
    async fn look_for_silent(
        &self,
        others: &BTreeMap<NodeId, Member>,
        answers: &BTreeMap<NodeId, AnnounceResponse>,
    ) {
        let peers = self.membership.consensus.peer_clients();
        let searches =
            others.iter().filter(|(id, _)| !answers.contains_key(id)).map(|(id, member)| async move {
                let named: BTreeSet<_> =
                    answers.values().filter_map(|answer| answer.addresses.get(id)).collect();
                let current = peers.address(*id, member);
                for address in named.into_iter().filter(|address| **address != current) {
                    if self.membership.follow(*id, member, address, None).await.is_ok() {
                        return;
                    }
                }
            });
        join_all(searches).await;
    }
}
