//! What a client finds out about its endpoints: their addresses, their distances, their zones and their clusters.

use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _, TryFutureExt as _};
use strongroom_protocol::metadata::TraceId;
use strongroom_protocol::proto;
use strongroom_util::mutex::lock;
use strongroom_util::net;
use tokio::time::{Instant, timeout};

use super::{ATTEMPT_MIN, Pool};
use crate::connection::{DialError, round_trip};
use crate::endpoint::Endpoint;
use crate::error::EndpointTrouble;
use crate::{Budget, Preference, UnaryRequest};

/// Bound of the status call that finds the zone of each node.
const ZONE_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest wait for an endpoint to say which cluster it belongs to.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a comparison of the endpoints' clusters holds.
const COMPARISON_HOLDS: Duration = Duration::from_secs(300);
/// A client that waits for its turn does so for as long as this many calls may take.
const CALLS_IN_LINE: u32 = 3;

impl Pool {
    /// Looks up all endpoints at once, and waits until one has an address. An attempt at a single endpoint is too short
    /// to wait for a second name server.
    ///
    /// # Errors
    /// Why each name did not resolve within `patience`.
    pub(super) async fn resolve_any(&self, patience: Duration) -> Result<(), Vec<EndpointTrouble>> {
        if self.resolved.get().is_some() {
            return Ok(());
        }
        let (mut lookups, mut troubles) = (FuturesUnordered::new(), Vec::new());
        for address in self.endpoints.iter().map(Endpoint::address) {
            let trouble = move |error: std::io::Error| EndpointTrouble::new(address, error.to_string());
            lookups.push(net::resolve(address, patience).map_err(trouble).boxed());
        }
        while let Some(found) = lookups.next().await {
            let Err(trouble) = found else {
                self.resolved.get_or_init(|| ());
                return Ok(());
            };
            troubles.push(trouble);
        }
        Err(troubles)
    }

    /// Connects to the first endpoint that is there, however slowly it answers. The next call meets any failure again.
    pub(crate) async fn wait_for_turn(&self) {
        // The nearest endpoint is not known before the first call.
        if self.options.preference != Preference::AsGiven
            || self.resolve_any(self.options.timeout).await.is_err()
        {
            return;
        }
        let time = self.options.timeout.saturating_mul(CALLS_IN_LINE);
        let tls = self.tls.clone().with_handshake_timeout(time);
        for endpoint in self.ranked() {
            let Err(error) = self.connection_within(endpoint, &tls, time).await else { return };
            endpoint.failed(Instant::now());
            if !matches!(error, DialError::Away(_)) {
                return;
            }
        }
    }

    /// Asks every endpoint which cluster it belongs to, unless that was done lately.
    pub(crate) fn compare_clusters(&self) -> BoxFuture<'_, ()> {
        let time = COMPARE_TIMEOUT.min(self.options.timeout / 4);
        let ask_all = move || async move {
            let mut unasked = self.ranked();
            if self.asks_one_first.load(Ordering::Relaxed) {
                // The next call would wait as long for this node. A shorter wait would send a crowd on to all nodes.
                let (first, patience) = (unasked.remove(0), ATTEMPT_MIN.min(self.options.timeout / 2));
                match self.ask_for_cluster(first, patience).await {
                    Some(present) if self.are_all_among(&present) => return,
                    Some(_) => {}
                    None => first.failed(Instant::now()),
                }
            }
            join_all(unasked.into_iter().map(|endpoint| self.ask_for_cluster(endpoint, time))).await;
            self.has_spare_connections.store(true, Ordering::Relaxed);
        };
        Box::pin(async move {
            if self.endpoints.len() < 2 || self.resolve_any(self.options.timeout).await.is_err() {
                return;
            }
            let compared = self.compared.get_or_init(|| ask_all().map(|()| Mutex::new(Instant::now()))).await;
            if lock(compared).elapsed() >= COMPARISON_HOLDS {
                *lock(compared) = Instant::now();
                ask_all().await;
            }
        })
    }

    /// Notes the cluster at `endpoint`, and returns as [`Clusters::ask`]. `None` without an answer within `time`.
    async fn ask_for_cluster(&self, endpoint: &Endpoint, time: Duration) -> Option<Vec<String>> {
        let budget = &Budget { time, trace: TraceId::draw() };
        let answer = timeout(time, async {
            let connection = self.connection(endpoint).await.ok()?;
            self.clusters.ask(endpoint.address(), &connection, budget).await.ok()
        });
        let present = answer.await.ok().flatten();
        if present.is_none() {
            self.clusters.forget(endpoint.address());
        }
        present
    }

    fn are_all_among(&self, addresses: &[String]) -> bool {
        self.endpoints.iter().all(|own| addresses.iter().any(|address| address == own.address()))
    }

    /// Measures the endpoints and compares their clusters before the first call, and learns their zones if the caller has
    /// one.
    pub(super) async fn survey_once(&self, deadline: Instant) {
        if self.options.preference == Preference::AsGiven || self.endpoints.len() < 2 {
            return;
        }
        let survey = async {
            let measure = join_all(self.endpoints.iter().map(|endpoint| async {
                if let Some(round_trip) = round_trip(endpoint.address()).await {
                    endpoint.measured(round_trip);
                }
            }));
            tokio::join!(measure, self.compare_clusters());
            if self.options.zone.is_some() {
                let budget = deadline.saturating_duration_since(Instant::now()).min(ZONE_TIMEOUT);
                // If nobody answers, zones stay unknown and the round-trip decides.
                let _ = timeout(budget, self.learn_zones()).await;
            }
        };
        self.surveyed.get_or_init(|| survey).await;
    }

    /// Asks the first endpoint that answers for the zones of all nodes.
    async fn learn_zones(&self) {
        for endpoint in self.ranked() {
            let Ok(established) = self.connection(endpoint).await else { continue };
            let budget = Budget { time: ZONE_TIMEOUT, trace: TraceId::draw() };
            let request = budget.bounded(proto::StatusRequest {});
            let Ok(response) = proto::StatusRequest::send(established.channel, request).await else {
                continue;
            };
            let status = response.into_inner();
            for node in &status.nodes {
                let reached_as = |known: &&Endpoint| {
                    known.address() == node.api_address
                        || (node.id == status.answered_by && known.address() == endpoint.address())
                };
                self.endpoints.iter().filter(reached_as).for_each(|known| known.is_in_zone(&node.zone));
            }
            return;
        }
    }
}
