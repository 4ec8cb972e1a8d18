//! Keeps a client away from the nodes of a cluster that was replaced.
//!
//! Old nodes stop by themselves once they reach their successor. But a client may reach both while they cannot reach each
//! other. So it asks all its endpoints for their [`Origin`]. If one of them has replaced another cluster, the client asks
//! on each new connection too, and passes over every node that [ranks below](Origin::ranks_below) it.

use std::collections::BTreeMap;
use std::sync::Mutex;

use strongroom_domain::lineage::Origin;
use strongroom_protocol::proto::{OriginRequest, StatusResponse};
use strongroom_util::mutex::lock;
use tonic::{Code, Status};

use super::endpoint::Established;
use super::{Budget, UnaryRequest as _};

/// What a node says of its cluster.
#[derive(Debug, Clone)]
pub(super) enum Allegiance {
    /// It belongs to none yet.
    None,
    /// Its release does not say. So it is no member of a cluster that knows its predecessors.
    Untold,
    To(Origin),
}

/// The clusters behind the endpoints of one client.
#[derive(Default)]
pub(super) struct Clusters {
    /// The highest cluster that has replaced another.
    successor: Mutex<Option<Origin>>,
    /// The last answer at each endpoint.
    answers: Mutex<BTreeMap<String, Allegiance>>,
}

impl Clusters {
    /// Asks the node behind a connection, unless it has answered on it before.
    pub(super) async fn ask(
        &self,
        address: &str,
        connection: &Established,
        budget: &Budget,
    ) -> Result<Allegiance, Status> {
        let ask =
            async || match OriginRequest::send(connection.channel.clone(), budget.bounded(OriginRequest {}))
                .await
            {
                Ok(answer) => Ok(answer.into_inner().try_into().map_or(Allegiance::None, Allegiance::To)),
                Err(status) if status.code() == Code::Unimplemented => Ok(Allegiance::Untold),
                Err(status) => Err(status),
            };
        let answer = connection.allegiance.get_or_try_init(ask).await?.clone();
        if let Allegiance::To(origin) = &answer {
            let mut successor = lock(&self.successor);
            if !origin.forks.is_empty() && successor.as_ref().is_none_or(|known| known.ranks_below(origin)) {
                *successor = Some(origin.clone());
            }
        }
        lock(&self.answers).insert(address.to_owned(), answer.clone());
        Ok(answer)
    }

    /// Forgets the successor unless it is among these answers of all endpoints: an operator may have ended it for good.
    pub(super) fn forget_unless_among(&self, mut answers: impl Iterator<Item = Allegiance>) {
        lock(&self.successor).take_if(|successor| {
            !answers
                .any(|answer| matches!(answer, Allegiance::To(origin) if origin.cluster == successor.cluster))
        });
    }

    /// Checks that the node behind a connection may be used.
    ///
    /// # Errors
    /// `UNAVAILABLE` if its cluster was replaced; the status of the question if that fails.
    pub(super) async fn check(
        &self,
        address: &str,
        connection: &Established,
        budget: &Budget,
    ) -> Result<(), Status> {
        if lock(&self.successor).is_none() {
            return Ok(());
        }
        let answer = self.ask(address, connection, budget).await?;
        self.replacement_of(&answer).map_or(Ok(()), |why| Err(Status::unavailable(why)))
    }

    /// Adds a warning to `status` for each endpoint that belongs to another cluster.
    pub(super) fn warn(&self, status: &mut StatusResponse) {
        let answers = lock(&self.answers).clone();
        for (address, answer) in answers.into_iter().filter(|_| !status.cluster.is_empty()) {
            let warning = match (self.replacement_of(&answer), answer) {
                (Some(why), _) => {
                    format!("endpoint {address} is not used: {why}; stop that node, and salvage its disk")
                }
                (None, Allegiance::To(other)) if other.cluster.to_string() != status.cluster => {
                    format!("endpoint {address} belongs to another cluster, {}", other.cluster)
                }
                _ => continue,
            };
            status.warnings.push(warning);
            if status.health == "healthy" {
                "degraded".clone_into(&mut status.health);
            }
        }
    }

    /// Why a node that gave this answer is passed over; `None` if it is not.
    fn replacement_of(&self, answer: &Allegiance) -> Option<String> {
        let successor = lock(&self.successor).clone()?;
        let is_replaced = match answer {
            Allegiance::None => false,
            Allegiance::Untold => true,
            Allegiance::To(origin) => origin.ranks_below(&successor),
        };
        is_replaced.then(|| format!("its cluster was replaced by cluster {}", successor.cluster))
    }
}
