//! Requests by method.
//!
//! The methods are those of this build's protocol. Any other path counts as `unknown`, so that clients cannot
//! create series.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use strongroom_protocol::proto::METHODS;
use strongroom_values::order::Order as _;

use super::{Histogram, Metric, MetricValues, Sample, metric_list};

/// The names of the gRPC codes, by number.
pub const CODES: [&str; 17] = [
    "OK",
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];
/// All pages of the portal count as one method, and so do all calls of the JSON API.
const WEB_METHODS: [(&str, &str, &str, bool); 2] =
    [("page", "Web", "Page", false), ("api", "Web", "Api", false)];
const PEER_SERVICE: &str = "PeerService";
/// The calls around an import. Many sites never make them.
const IMPORT_METHODS: [&str; 5] =
    ["CompareMachines", "CountImport", "ImportAccounts", "JoinSources", "ListAccounts"];
/// The name of any unknown method.
const UNKNOWN: &str = "unknown";

/// Metrics of all methods. Clones share them.
#[derive(Debug, Clone)]
pub struct RequestMetrics(Arc<MethodTable>);

#[derive(Debug)]
struct MethodTable {
    by_path: HashMap<&'static str, MethodMetrics>,
    unknown: MethodMetrics,
}

/// Metrics of one method. Clones share them.
#[derive(Debug, Clone)]
pub struct MethodMetrics {
    /// The name of the service, without the package.
    pub service: &'static str,
    /// The name of the method.
    pub method: &'static str,
    codes: Arc<[AtomicU64]>,
    /// `None` for streams: how long one lasts says nothing.
    duration: Option<Histogram>,
}

impl Default for RequestMetrics {
    fn default() -> Self {
        let by_path = METHODS
            .iter()
            .chain(&WEB_METHODS)
            .map(|(path, service, method, streams)| (*path, MethodMetrics::new(service, method, !streams)));
        Self(Arc::new(MethodTable {
            by_path: by_path.collect(),
            unknown: MethodMetrics::new(UNKNOWN, UNKNOWN, false),
        }))
    }
}

impl RequestMetrics {
    /// The metrics of the method with this path.
    pub fn method(&self, path: &str) -> MethodMetrics {
        self.0.by_path.get(path).unwrap_or(&self.0.unknown).clone()
    }

    pub(super) fn collect(&self) -> Vec<Metric> {
        let mut methods: Vec<_> = self.0.by_path.values().chain([&self.0.unknown]).collect();
        methods.order_by_key(|method| (method.service, method.method));
        let requests = methods.iter().flat_map(|method| method.requests()).collect();
        let durations = methods.iter().filter_map(|method| {
            // Most calls between nodes are rare, and each histogram is some twenty series.
            let is_rare = method.service == PEER_SERVICE || IMPORT_METHODS.contains(&method.method);
            let is_unused = || method.codes.iter().all(|count| count.load(Ordering::Relaxed) == 0);
            let value = method.duration.as_ref().filter(|_| !is_rare || !is_unused())?.observed();
            Some(Sample { labels: method.labels(), value })
        });
        metric_list! {
            /// Answered requests, by method and gRPC code; streams count when they end.
            strongroom_requests = MetricValues::Counter(requests);
            /// From the arrival of a request until its answer was sent; without streams.
            strongroom_request_duration_seconds = MetricValues::Histogram(durations.collect());
        }
    }
}

impl MethodMetrics {
    fn new(service: &'static str, method: &'static str, timed: bool) -> Self {
        let codes = CODES.iter().map(|_| AtomicU64::new(0)).collect();
        Self { service, method, codes, duration: timed.then(Histogram::of_short_times) }
    }

    /// Records an answer with this gRPC code after `took`.
    pub fn answered(&self, code: usize, took: Duration) {
        if let Some(count) = self.codes.get(code) {
            count.fetch_add(1, Ordering::Relaxed);
        }
        if let Some(duration) = &self.duration {
            duration.observe(took);
        }
    }

    fn labels(&self) -> Vec<(&'static str, String)> {
        vec![("service", self.service.to_owned()), ("method", self.method.to_owned())]
    }

    /// One sample for each code. A code other than OK appears with its first answer, because most never
    /// occur.
    fn requests(&self) -> Vec<Sample<u64>> {
        let counts =
            CODES.iter().zip(self.codes.iter()).map(|(code, count)| (code, count.load(Ordering::Relaxed)));
        counts
            .filter(|(code, count)| **code == "OK" || *count > 0)
            .map(|(code, value)| {
                let mut labels = self.labels();
                labels.push(("code", (*code).to_owned()));
                Sample { labels, value }
            })
            .collect()
    }
}
