//! Which nodes the agent asks: the configured endpoints, and the members that it has learned if those fail.
//!
//! Each list has its own client. At some sites, devices can reach only a load balancer. In a single list, the unreachable
//! members would delay their calls.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use strongroom_client::{
    ATTEMPT_TIMEOUT, Client, ClientError, ClientOptions, ENDPOINTS_MAX, EndpointAddress, Preference,
};
use strongroom_protocol::tls::Tls;
use tokio::time::timeout;

use super::{Agent, random_below};

/// The nodes of one round.
pub(super) struct Nodes<'a> {
    agent: &'a Agent,
    /// The members that are not among the configured endpoints.
    learned: Vec<EndpointAddress>,
    is_diverted: Arc<AtomicBool>,
}

/// The way to the nodes, for one certificate.
pub(super) struct Route {
    configured: Client,
    learned: Option<Client>,
    /// The configured endpoints have failed, and a learned member has answered. It lasts for the round.
    is_diverted: Arc<AtomicBool>,
    timeout: Duration,
}

impl<'a> Nodes<'a> {
    /// Ignores `members` that are no addresses.
    pub fn new(agent: &'a Agent, members: &[String]) -> Self {
        let members = members.iter().filter_map(|member| member.parse().ok());
        let learned =
            members.filter(|member| !agent.endpoints.contains(member)).take(ENDPOINTS_MAX).collect();
        Self { agent, learned, is_diverted: Arc::default() }
    }

    /// Connects on first use.
    pub fn route(&self, tls: &Tls) -> Result<Route, ClientError> {
        let Agent { settings, endpoints, timeout, .. } = self.agent;
        let preference = if settings.zone.is_some() { Preference::Nearest } else { Preference::AsGiven };
        let client = |endpoints: &[EndpointAddress], preference| {
            // All devices have the same list. Beginning anywhere in it spreads them over the nodes.
            let mut endpoints = endpoints.to_vec();
            let first = random_below(endpoints.len() as u64);
            endpoints.rotate_left(first as usize);
            Client::new(
                endpoints,
                tls.clone(),
                ClientOptions { zone: settings.zone.clone(), timeout: *timeout, preference },
            )
            .map(Client::accepting_proofs)
        };
        let configured = client(endpoints, preference)?;
        // With a zone the client connects to all nodes anyway, to find the nearest.
        if preference == Preference::AsGiven {
            configured.compare_at_one_node_first();
        }
        // Some of these may be gone too. The client finds the others, because it measures all at once.
        let learned =
            (!self.learned.is_empty()).then(|| client(&self.learned, Preference::Nearest)).transpose()?;
        Ok(Route { configured, learned, is_diverted: self.is_diverted.clone(), timeout: *timeout })
    }

    /// Lets the next call begin with the configured endpoints again.
    pub fn end_diversion(&self) {
        self.is_diverted.store(false, Ordering::Relaxed);
    }

    /// Whether the learned members have taken over.
    pub fn is_diverted(&self) -> bool {
        self.is_diverted.load(Ordering::Relaxed)
    }
}

impl Route {
    /// The client that is in use.
    pub fn client(&self) -> &Client {
        self.learned.as_ref().filter(|_| self.is_diverted.load(Ordering::Relaxed)).unwrap_or(&self.configured)
    }

    /// Makes a call, which must be safe to repeat. If the configured endpoints fail, it goes to the learned members.
    pub async fn call<'a, T, F>(&'a self, call: impl Fn(&'a Client) -> F) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let spare = self.learned.as_ref().filter(|_| !self.is_diverted.load(Ordering::Relaxed));
        let error = match Box::pin(call(self.client())).await {
            Err(error) if is_unanswered(&error) => error,
            answer => return answer,
        };
        let Some(spare) = spare else { return Err(error) };
        // Try a short call first, so that unreachable members add little delay during an outage.
        let asked = timeout(ATTEMPT_TIMEOUT.min(self.timeout), Box::pin(spare.directory())).await;
        match asked {
            Err(_) => return Err(error),
            Ok(Err(theirs)) if is_unanswered(&theirs) => return Err(error),
            Ok(_) => {}
        }
        tracing::warn!(
            "the agent is trying the cluster's other nodes, because the configured endpoints failed: {error}"
        );
        self.is_diverted.store(true, Ordering::Relaxed);
        Box::pin(call(spare)).await
    }
}

/// A refused certificate counts too: the address may belong to another service by now.
fn is_unanswered(error: &ClientError) -> bool {
    matches!(error, ClientError::Unavailable { .. } | ClientError::Refused { .. })
}
