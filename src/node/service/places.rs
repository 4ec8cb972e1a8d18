//! What the status says about where the members run: addresses that are not recorded, and distances.
//!
//! `nodes` are the members as the cluster has recorded them. `answers` has what each says of itself, in the same order.

use strongroom_protocol::proto::NodeStatus;
use strongroom_protocol::proto::RoundTrip;
use strongroom_protocol::proto::peer::DescribeResponse;

use super::remedy::{Fault, Remedy};
use crate::raft::NodeOptions;

/// The round trips between the members that answer.
pub(super) fn round_trips(nodes: &[NodeStatus], answers: &[Option<DescribeResponse>]) -> Vec<RoundTrip> {
    let mut trips = Vec::new();
    for (from, answer) in nodes.iter().zip(answers) {
        for to in nodes.iter().filter(|node| node.reachable) {
            let ms = answer.as_ref().and_then(|answer| answer.round_trips_ms.get(&to.id));
            trips.extend(ms.map(|ms| RoundTrip { from: from.id, to: to.id, ms: *ms }));
        }
    }
    trips
}

/// A warning if two nodes are so far apart that a leader's lease can end between two of its heartbeats.
pub(super) fn distance_fault(trips: &[RoundTrip], timing: &NodeOptions) -> Option<Fault> {
    let allowed = timing.election_max_ms.saturating_sub(timing.heartbeat_ms) / 2;
    let RoundTrip { from, to, ms } =
        trips.iter().filter(|trip| trip.ms > allowed).max_by_key(|trip| trip.ms)?;
    Some(Remedy::Timing.of(format!(
        "the network round trip from node {from} to node {to} takes {ms} ms, but raft.election_max_ms \
         allows for only {allowed} ms, so writes may stall"
    )))
}

/// One warning for each member that announces something else than the cluster has recorded, or is not reached there.
pub(super) fn address_faults(
    nodes: &[NodeStatus],
    answers: &[Option<DescribeResponse>],
    has_leader: bool,
) -> Vec<Fault> {
    let fault = |(node, answer): (&NodeStatus, &Option<DescribeResponse>)| {
        if let Some(objection) = answers.iter().flatten().find_map(|other| other.objections.get(&node.id)) {
            return Some(Remedy::Address(node.id).of(objection.clone()));
        }
        let own = answer.as_ref()?.status.as_ref()?;
        let fields = [
            ("address", &own.peer_address, &node.peer_address),
            ("API address", &own.api_address, &node.api_address),
            ("zone", &own.zone, &node.zone),
        ];
        let (what, announced, recorded) = fields.into_iter().find(|(_, own, recorded)| own != recorded)?;
        let warning = format!(
            "the {what} of node {} has changed to {announced:?}, but the cluster still uses \
             {recorded:?}",
            node.id
        );
        Some(match has_leader {
            true => Remedy::Wait.of(warning),
            false => Remedy::Locate.of(format!(
                "{warning}. If the other nodes have moved too, enter their new addresses with `strongroom \
                 member locate`"
            )),
        })
    };
    nodes.iter().zip(answers).filter_map(fault).collect()
}
