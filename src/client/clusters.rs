//! Keeps a client with one of several related clusters.
//!
//! Nodes pause by themselves once they reach a cluster that serves in their place. But a client may reach both while they
//! cannot reach each other. So it asks all its endpoints for their [`Standing`]. If one of them is of a restored cluster, the
//! client asks on each new connection too, and [passes over](Standing::is_passed_over_for) some nodes.
//!
//! A device asks one node first. If that node has just heard from its own members at all the endpoints, no other cluster can be
//! among them, and the device needs no other connection.

use std::collections::BTreeMap;
use std::sync::Mutex;

use strongroom_protocol::proto::cluster_service_client::ClusterServiceClient;
use strongroom_protocol::proto::{OriginRequest, StatusResponse};
use strongroom_util::mutex::lock;
use strongroom_values::lineage::Standing;
use tonic::Status;

use super::Budget;
use super::endpoint::Established;

/// What a node says of its cluster.
#[derive(Debug, Clone)]
pub(super) enum Allegiance {
    /// It belongs to none yet.
    None,
    To(Standing),
}

/// The last answer at each endpoint of one client.
#[derive(Default)]
pub(super) struct Clusters(Mutex<BTreeMap<String, Allegiance>>);

impl Clusters {
    /// Asks the node behind a connection. Returns the endpoints at which it knows its own cluster to be.
    pub(super) async fn ask(
        &self,
        address: &str,
        connection: &Established,
        budget: &Budget,
    ) -> Result<Vec<String>, Status> {
        let mut client = ClusterServiceClient::new(connection.channel.clone());
        let mut origin =
            client.origin(budget.bounded(OriginRequest { knows_pauses: true })).await?.into_inner();
        let present = std::mem::take(&mut origin.present_endpoints);
        let answer = origin.try_into().map_or(Allegiance::None, Allegiance::To);
        lock(&self.0).insert(address.to_owned(), answer);
        // It is set already if this is a later comparison.
        let _ = connection.is_asked.set(());
        Ok(present)
    }

    /// Forgets the answer of an endpoint that has failed, so that no other is passed over for a node that is gone.
    pub(super) fn forget(&self, address: &str) {
        lock(&self.0).remove(address);
    }

    /// Checks that the node behind a connection may be used.
    ///
    /// # Errors
    /// `UNAVAILABLE` if a related cluster serves in its place; the status of the question if that fails.
    pub(super) async fn check(
        &self,
        address: &str,
        connection: &Established,
        budget: &Budget,
    ) -> Result<(), Status> {
        if !lock(&self.0).values().filter_map(Allegiance::standing).any(|one| !one.origin.forks.is_empty()) {
            return Ok(());
        }
        if connection.is_asked.get().is_none() {
            self.ask(address, connection, budget).await?;
        }
        why_passed_over(&lock(&self.0), address).map_or(Ok(()), |why| Err(Status::unavailable(why)))
    }

    /// Adds a warning to `status` for each endpoint that serves another cluster. The cluster itself reports paused nodes.
    pub(super) fn warn(&self, status: &mut StatusResponse) {
        let answers = lock(&self.0).clone();
        for (address, answer) in answers.iter().filter(|_| !status.cluster.is_empty()) {
            let other = answer.standing().map(|other| &other.origin);
            if other.is_some_and(|other| other.has_ended || other.cluster.to_string() == status.cluster) {
                continue;
            }
            status.warnings.push(match (why_passed_over(&answers, address), other) {
                (Some(why), _) => format!(
                    "the node at {address} is not used, because {why}. Stop the node that belongs to the \
                     wrong cluster, and run `strongroom salvage` on its data directory to recover its \
                     keys"
                ),
                (None, Some(other)) => format!(
                    "the node at {address} belongs to another cluster ({}). Remove its address from the \
                     list of endpoints",
                    other.cluster
                ),
                (None, None) => continue,
            });
            if status.health == "healthy" {
                "degraded".clone_into(&mut status.health);
            }
        }
    }
}

impl Allegiance {
    fn standing(&self) -> Option<&Standing> {
        if let Self::To(standing) = self { Some(standing) } else { None }
    }
}

/// Why the node at `address` is passed over; `None` if it is not.
fn why_passed_over(answers: &BTreeMap<String, Allegiance>, address: &str) -> Option<String> {
    let better = |answer: &Allegiance| {
        let is_better = |other: &&Standing| match answer {
            Allegiance::None => false,
            Allegiance::To(own) => own.is_passed_over_for(other),
        };
        answers.values().filter_map(Allegiance::standing).find(is_better)
    };
    // Three clusters may each give way to another. Then any is better than none.
    let has_best = answers.values().any(|answer| answer.standing().is_some() && better(answer).is_none());
    let other = better(answers.get(address)?).filter(|_| has_best)?;
    Some(format!(
        "the related cluster {} (the original or a restored copy) is used instead",
        other.origin.cluster
    ))
}
