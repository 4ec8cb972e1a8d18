//! One endpoint: its address, its connection, and its rank among the others.

use std::fmt;
use std::str::FromStr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_protocol::tls::PeerCertificate;
use strongroom_util::mutex::lock;
use strongroom_values::ids::Invalid;
use tokio::sync::OnceCell;
use tokio::time::Instant;
use tonic::transport::Channel;

/// How long an endpoint that failed ranks behind the others.
const REST_AFTER_FAILURE: Duration = Duration::from_secs(5);

/// Host and port of a node's API: `host:port`, `192.0.2.1:7420` or `[2001:db8::1]:7420`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndpointAddress(String);

impl EndpointAddress {
    /// The address as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for EndpointAddress {
    type Err = Invalid;
    fn from_str(text: &str) -> Result<Self, Invalid> {
        let invalid = || {
            Invalid::new(
                "endpoints",
                "The address needs a host and a port, such as host-1:7420 or [2001:db8::1]:7420.",
            )
        };
        let (host, port) = text.rsplit_once(':').ok_or_else(invalid)?;
        let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let host_is_well_formed = match bracketed {
            Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
            None => {
                !host.is_empty()
                    && host.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-' | b'_'))
            }
        };
        let port_is_well_formed = port.parse::<u16>().is_ok_and(|port| port > 0);
        if host_is_well_formed && port_is_well_formed { Ok(Self(text.to_owned())) } else { Err(invalid()) }
    }
}

impl fmt::Display for EndpointAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// An endpoint with its state.
pub(super) struct Endpoint {
    address: EndpointAddress,
    state: Mutex<EndpointState>,
    /// The connection, if there is one. Locked while dialling, so that concurrent calls share one attempt.
    pub(super) channel: tokio::sync::Mutex<Option<Established>>,
}

/// A numbered connection: a failed call drops the one it used, never a newer one.
#[derive(Clone)]
pub(super) struct Established {
    pub(super) channel: Channel,
    pub(super) number: u64,
    /// The certificate of the node.
    pub(super) server: PeerCertificate,
    /// Set once the node was asked for its cluster.
    pub(super) is_asked: Arc<OnceCell<()>>,
}

#[derive(Debug, Clone, Default)]
struct EndpointState {
    round_trip: Option<Duration>,
    zone: Option<String>,
    resting_until: Option<Instant>,
}

/// The sort key of an endpoint: the lowest is asked first.
pub(super) type Rank = (bool, bool, Duration);

impl Endpoint {
    pub(super) fn new(address: EndpointAddress) -> Self {
        Self { address, state: Mutex::default(), channel: tokio::sync::Mutex::default() }
    }

    pub(super) fn address(&self) -> &str {
        self.address.as_str()
    }

    /// The rank of this endpoint now, for a caller in `zone`.
    pub(super) fn rank(&self, zone: Option<&str>, now: Instant) -> Rank {
        let state = lock(&self.state);
        let resting = state.resting_until.is_some_and(|until| now < until);
        let elsewhere = zone.is_some() && state.zone.as_deref() != zone;
        (resting, elsewhere, state.round_trip.unwrap_or(Duration::MAX))
    }

    pub(super) fn measured(&self, round_trip: Duration) {
        lock(&self.state).round_trip = Some(round_trip);
    }

    pub(super) fn is_in_zone(&self, zone: &str) {
        lock(&self.state).zone = Some(zone.to_owned());
    }

    pub(super) fn failed(&self, now: Instant) {
        lock(&self.state).resting_until = Some(now + REST_AFTER_FAILURE);
    }

    pub(super) fn answered(&self) {
        lock(&self.state).resting_until = None;
    }

    /// Drops the connection that a call failed on.
    pub(super) async fn drop_connection(&self, number: u64) {
        let mut channel = self.channel.lock().await;
        if channel.as_ref().is_some_and(|established| established.number == number) {
            *channel = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoint(address: &str) -> Endpoint {
        Endpoint::new(address.parse().unwrap())
    }

    #[test]
    fn an_address_is_host_and_port() {
        for good in ["node-1:7420", "192.0.2.1:1", "[2001:db8::1]:65535", "a.b_c.example:7420"] {
            assert_eq!(good.parse::<EndpointAddress>().unwrap().as_str(), good);
        }
        for bad in [
            "",
            "node-1",
            ":7420",
            "node:",
            "node:0",
            "node:65536",
            "2001:db8::1:7420",
            "https://n:1",
            "a b:1",
        ] {
            let error = bad.parse::<EndpointAddress>().unwrap_err();
            assert_eq!(error.field, "endpoints", "{bad}");
        }
    }

    #[test]
    fn own_zone_ranks_before_a_lower_round_trip_and_failed_endpoints_rank_last() {
        let (near, own, failed) = (endpoint("near:1"), endpoint("own:1"), endpoint("failed:1"));
        near.measured(Duration::from_millis(1));
        own.measured(Duration::from_millis(9));
        own.is_in_zone("a");
        failed.measured(Duration::from_micros(1));
        failed.is_in_zone("a");
        let now = Instant::now();
        failed.failed(now);
        let order = |zone, now| {
            let mut all = [&near, &own, &failed];
            all.sort_by_key(|endpoint| endpoint.rank(zone, now));
            all.map(Endpoint::address)
        };
        assert_eq!(order(Some("a"), now), ["own:1", "near:1", "failed:1"]);
        assert_eq!(order(None, now), ["near:1", "own:1", "failed:1"]);
        let rested = now + REST_AFTER_FAILURE;
        assert_eq!(order(Some("a"), rested), ["failed:1", "own:1", "near:1"]);
    }
}
