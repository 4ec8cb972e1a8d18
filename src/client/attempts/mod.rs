//! The retry loop: which endpoint is asked next, and when to stop asking.

mod survey;

use std::error::Error;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, TryFutureExt as _};
use strongroom_protocol::metadata::{DEGRADED_KEY, RETRY_AFTER_KEY, TraceId};
use strongroom_protocol::tls::Tls;
use strongroom_util::error::root;
use strongroom_util::mutex::lock;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep_until};
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::clusters::Clusters;
use super::connection::{CONNECT_TIMEOUT, DialError, dial, refusal};
use super::endpoint::{Endpoint, EndpointAddress, Established};
use super::error::{ClientError, EndpointTrouble, is_temporary};
use super::{Budget, ClientOptions};

/// Longest time one endpoint may take for one attempt. A node that hangs (paused, or cut off behind its
/// switch) delays a call by this much and no more. It is long enough for a node that is electing a leader.
pub const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(4);
/// Shortest time of an attempt, if half of the call's time remains for the other endpoints. A survivor
/// without a quorum waits two seconds for one before it reveals by itself, so a node's waits must end within
/// this time.
pub const ATTEMPT_MIN: Duration = Duration::from_secs(3);
/// The pause after the first round without an answer.
const BACKOFF_FIRST: Duration = Duration::from_millis(50);
/// The longest pause between two rounds.
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// The longest time to come back that the client accepts from a node.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// The endpoints of one client and its connections to them.
pub(super) struct Pool {
    tls: Tls,
    endpoints: Vec<Endpoint>,
    options: ClientOptions,
    /// Set once the name of any endpoint has resolved.
    resolved: OnceLock<()>,
    /// Set once the endpoints were measured, before the first call.
    surveyed: OnceCell<()>,
    pub(super) clusters: Clusters,
    /// When the last comparison of the clusters began. Calls wait for the first one only.
    compared: OnceCell<Mutex<Instant>>,
    /// Whether a comparison ends at the first node, if that knows its own cluster to be at all endpoints.
    pub(super) asks_one_first: AtomicBool,
    /// Whether a comparison has connected to all endpoints since the last answer.
    has_spare_connections: AtomicBool,
    /// Numbers connections.
    connections: AtomicU64,
}

/// Sends one attempt of a call and keeps its answer. It hides the types of the messages, so that the retries are
/// compiled once for all methods.
type SendRequest<'a> = dyn Fn(Channel, Budget) -> BoxFuture<'a, Result<(), Status>> + Sync + 'a;

/// Why one attempt at one endpoint gave no answer.
enum AttemptFailure {
    /// A definite error: every endpoint would say the same.
    Definite(ClientError),
    /// The node itself failed, for example on a damaged row: the next endpoint may do better.
    Failed(ClientError),
    /// A refusal by a node without a quorum: another node may know better.
    Provisional(ClientError),
    /// Not now, or not here: the next endpoint may answer.
    Next { what: String, reached: bool },
    /// The node sheds work, and says when to come back. The next endpoint may answer.
    Busy { what: String, retry_after: Duration },
    /// No response: the next endpoint may answer.
    Silent { waited: Duration, reached: bool },
    /// One end refused the other's certificate. Another endpoint may accept it; waiting does not help.
    Refused { reason: String, source: Box<dyn Error + Send + Sync> },
}

impl Pool {
    pub(super) fn new(endpoints: Vec<EndpointAddress>, tls: Tls, options: ClientOptions) -> Self {
        let endpoints = endpoints.into_iter().map(Endpoint::new).collect();
        Self {
            tls,
            endpoints,
            options,
            resolved: OnceLock::new(),
            surveyed: OnceCell::new(),
            clusters: Clusters::default(),
            compared: OnceCell::new(),
            asks_one_first: AtomicBool::new(false),
            has_spare_connections: AtomicBool::new(false),
            connections: AtomicU64::new(0),
        }
    }

    /// How many endpoints there are.
    pub(super) fn endpoints(&self) -> usize {
        self.endpoints.len()
    }

    /// Makes `operation`, with the request id `trace`, at one endpoint after the other until one gives a
    /// definite answer or the time is up.
    pub(super) async fn call<T: Send, A: Future<Output = Result<Response<T>, Status>> + Send>(
        &self,
        trace: TraceId,
        operation: impl Fn(Channel, Budget) -> A + Sync,
    ) -> Result<T, ClientError> {
        self.call_from(trace, operation).await.map(|(answer, _)| answer)
    }

    /// As [`Pool::call`], for a stream: also returns the endpoint, for [`RespondingEndpoint::broke_off`].
    pub(super) async fn call_from<T: Send, A: Future<Output = Result<Response<T>, Status>> + Send>(
        &self,
        trace: TraceId,
        operation: impl Fn(Channel, Budget) -> A + Sync,
    ) -> Result<(T, RespondingEndpoint<'_>), ClientError> {
        let answer = Mutex::new(None);
        let operation = |channel, budget| {
            operation(channel, budget).map_ok(|response| *lock(&answer) = Some(response.into_inner())).boxed()
        };
        let endpoint = self.call_until_answered(&trace, &operation).await;
        let endpoint = endpoint.map_err(|error| error.with_request_id(&trace))?;
        let answer = lock(&answer).take().expect("the attempt that succeeded has left it");
        Ok((answer, endpoint))
    }

    fn call_until_answered<'pool: 'a, 'a>(
        &'pool self,
        trace: &'a TraceId,
        operation: &'a SendRequest<'a>,
    ) -> BoxFuture<'a, Result<RespondingEndpoint<'pool>, ClientError>> {
        Box::pin(async move {
            let started = Instant::now();
            let deadline = started + self.options.timeout;
            let troubles = self.resolve_any(self.options.timeout).await.err().unwrap_or_default();
            let mut tried = FailedAttempts { troubles, ..FailedAttempts::default() };
            if tried.troubles.is_empty() {
                self.survey_once(deadline).await;
            }
            let mut backoff = BACKOFF_FIRST;
            loop {
                if let Some(answer) = self.round(trace, operation, deadline, &mut tried).await? {
                    return Ok(answer);
                }
                // Twice the time that a node has named, so that the jitter never makes the pause shorter than that.
                let pause = backoff.max(std::mem::take(&mut tried.retry_after) * 2);
                let next_round = Instant::now() + jittered(pause);
                if next_round >= deadline {
                    let FailedAttempts { troubles, rounds, reached, refused, .. } = tried;
                    return Err(refused.unwrap_or(ClientError::Unavailable {
                        waited: started.elapsed(),
                        rounds,
                        reached,
                        request_id: None,
                        troubles,
                    }));
                }
                sleep_until(next_round).await;
                backoff = (backoff * 2).min(BACKOFF_MAX);
            }
        })
    }

    /// Asks every endpoint once, in the order of their ranks. `None` if none of them has an answer yet.
    async fn round(
        &self,
        trace: &TraceId,
        operation: &SendRequest<'_>,
        deadline: Instant,
        tried: &mut FailedAttempts,
    ) -> Result<Option<RespondingEndpoint<'_>>, ClientError> {
        tried.rounds += 1;
        let (mut provisional, mut failed, mut may_answer_soon) = (None, Vec::new(), false);
        let ranked = self.ranked();
        for (endpoint, left) in ranked.iter().zip((1..=ranked.len()).rev()) {
            // Each endpoint gets a share of the remaining time, so that one that hangs leaves time for the
            // others.
            let remaining = deadline.saturating_duration_since(Instant::now());
            let share = remaining / u32::try_from(left).unwrap_or(u32::MAX);
            let time = share.max(ATTEMPT_MIN.min(remaining / 2)).min(ATTEMPT_TIMEOUT);
            if time.is_zero() {
                break;
            }
            let budget = Budget { time, trace: trace.clone() };
            let Err(failure) = self.attempt(endpoint, operation, budget).await else {
                endpoint.answered();
                self.drop_spare_connections(endpoint);
                return Ok(Some(RespondingEndpoint(endpoint)));
            };
            let what = match failure {
                AttemptFailure::Definite(error) => return Err(error),
                AttemptFailure::Provisional(error) => {
                    endpoint.answered();
                    provisional.get_or_insert(error);
                    continue;
                }
                AttemptFailure::Failed(error) => {
                    tried.reached = true;
                    let what = error.to_string();
                    failed.push(error);
                    what
                }
                AttemptFailure::Next { what, reached } => {
                    tried.reached |= reached;
                    may_answer_soon |= reached;
                    what
                }
                AttemptFailure::Busy { what, retry_after } => {
                    (tried.reached, may_answer_soon) = (true, true);
                    tried.retry_after = tried.retry_after.max(retry_after);
                    what
                }
                AttemptFailure::Silent { waited, reached } => {
                    tried.reached |= reached;
                    if tried.knows(endpoint.address()) {
                        // Silence says less than an earlier error, or than the longer silence of an earlier
                        // round.
                        endpoint.failed(Instant::now());
                        continue;
                    }
                    silence(waited)
                }
                AttemptFailure::Refused { reason, source } => {
                    let what = reason.clone();
                    let endpoint = endpoint.address().to_owned();
                    tried.refused = Some(ClientError::Refused { endpoint, reason, source });
                    what
                }
            };
            endpoint.failed(Instant::now());
            tried.note(endpoint.address(), what);
        }
        // A node failure is the answer only if every endpoint failed: one that is away now may have the data.
        let all_failed = failed.len() == ranked.len();
        let answer = provisional.or_else(|| failed.into_iter().next().filter(|_| all_failed));
        // Asking again does not help a refusal. But one node may be behind a change of the CA while the others elect.
        answer.or_else(|| tried.refused.take_if(|_| !may_answer_soon)).map_or(Ok(None), Err)
    }

    /// Asks one endpoint, for at most the time of `budget`.
    async fn attempt(
        &self,
        endpoint: &Endpoint,
        operation: &SendRequest<'_>,
        budget: Budget,
    ) -> Result<(), AttemptFailure> {
        let waited = budget.time;
        let give_up = Instant::now() + waited;
        let established = tokio::time::timeout_at(give_up, self.connection(endpoint))
            .await
            .map_err(|_| AttemptFailure::Silent { waited, reached: false })
            .and_then(|dialled| dialled.map_err(AttemptFailure::of_dialling))
            .inspect_err(|_| self.clusters.forget(endpoint.address()))?;
        let call = async {
            self.clusters.check(endpoint.address(), &established, &budget).await?;
            operation(established.channel.clone(), budget).await
        };
        match tokio::time::timeout_at(give_up, call).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(status)) => {
                // Several nodes may share one address (a Kubernetes Service, a load balancer): a new
                // connection may reach one that serves.
                if made_here(&status) || status.code() == Code::Unavailable {
                    endpoint.drop_connection(established.number).await;
                }
                if is_timeout(&status) {
                    return Err(AttemptFailure::Silent { waited, reached: true });
                }
                Err(AttemptFailure::of_status(status, endpoint.address()))
            }
            // The connection may be dead: the next call dials anew.
            Err(_) => {
                endpoint.drop_connection(established.number).await;
                Err(AttemptFailure::Silent { waited, reached: true })
            }
        }
    }

    /// The connection to `endpoint`. Dials if there is none, or if it is out of date.
    async fn connection(&self, endpoint: &Endpoint) -> Result<Established, DialError> {
        self.connection_within(endpoint, &self.tls, CONNECT_TIMEOUT).await
    }

    async fn connection_within(
        &self,
        endpoint: &Endpoint,
        tls: &Tls,
        time: Duration,
    ) -> Result<Established, DialError> {
        let mut slot = endpoint.channel.lock().await;
        if let Some(established) = &*slot
            && self.tls.is_current(&established.server)
        {
            return Ok(established.clone());
        }
        // Boxed: the state of a handshake is large, and every call would have to make room for it.
        let (channel, server) = Box::pin(dial(endpoint.address(), tls, time)).await?;
        let number = self.connections.fetch_add(1, Ordering::Relaxed);
        Ok(slot.insert(Established { channel, number, server, is_asked: Default::default() }).clone())
    }

    /// Ends the connections that a comparison has left at other endpoints than `used`. Otherwise every node would hold
    /// a slot and buffers for every client. Calls that are under way on them go on.
    fn drop_spare_connections(&self, used: &Endpoint) {
        if self.has_spare_connections.swap(false, Ordering::Relaxed) {
            let others = self.endpoints.iter().filter(|other| !std::ptr::eq(*other, used));
            // One that is locked is in use.
            others.filter_map(|other| other.channel.try_lock().ok()).for_each(|mut slot| *slot = None);
        }
    }

    /// The endpoints by their current rank.
    fn ranked(&self) -> Vec<&Endpoint> {
        let now = Instant::now();
        let zone = self.options.zone.as_deref();
        let mut endpoints: Vec<_> = self.endpoints.iter().collect();
        endpoints.sort_by_cached_key(|endpoint| endpoint.rank(zone, now));
        endpoints
    }
}

/// The endpoint that has begun to answer.
pub(super) struct RespondingEndpoint<'a>(&'a Endpoint);

impl RespondingEndpoint<'_> {
    pub(super) fn address(&self) -> &str {
        self.0.address()
    }

    /// Notes that the stream broke off with `status`: other endpoints are asked first for a while. Returns
    /// what happened, for the error message.
    ///
    /// # Errors
    /// A definite [`ClientError`], if other endpoints would say the same.
    pub(super) fn broke_off(self, status: Status) -> Result<EndpointTrouble, ClientError> {
        let Self(endpoint) = self;
        let what = match AttemptFailure::of_status(status, endpoint.address()) {
            AttemptFailure::Silent { waited, .. } => silence(waited),
            AttemptFailure::Definite(error) | AttemptFailure::Provisional(error) => return Err(error),
            AttemptFailure::Failed(error) => error.to_string(),
            AttemptFailure::Next { what, .. } | AttemptFailure::Busy { what, .. } => what,
            AttemptFailure::Refused { reason, .. } => reason,
        };
        endpoint.failed(Instant::now());
        Ok(EndpointTrouble::new(endpoint.address(), what))
    }
}

/// The failed attempts of a call, for its error message.
#[derive(Default)]
struct FailedAttempts {
    /// The last trouble at each endpoint.
    troubles: Vec<EndpointTrouble>,
    rounds: u32,
    /// Whether any endpoint accepted a connection.
    reached: bool,
    /// The last refusal of a certificate. It is the answer if no other endpoint gives one.
    refused: Option<ClientError>,
    /// The longest time to come back that a node has named in this round.
    retry_after: Duration,
}

impl FailedAttempts {
    fn knows(&self, endpoint: &str) -> bool {
        self.troubles.iter().any(|trouble| trouble.endpoint == endpoint)
    }

    fn note(&mut self, endpoint: &str, what: String) {
        match self.troubles.iter_mut().find(|trouble| trouble.endpoint == endpoint) {
            Some(trouble) => trouble.what = what,
            None => self.troubles.push(EndpointTrouble::new(endpoint, what)),
        }
    }
}

impl AttemptFailure {
    fn of_dialling(error: DialError) -> Self {
        match refusal(&error) {
            Some(reason) => Self::Refused { reason, source: Box::new(error) },
            None => Self::Next { what: error.to_string(), reached: false },
        }
    }

    fn of_status(status: Status, endpoint: &str) -> Self {
        match status.source() {
            Some(source) => match refusal(source) {
                Some(reason) => Self::Refused { reason, source: Box::new(status) },
                None => {
                    Self::Next { what: format!("the connection was lost: {}", root(source)), reached: true }
                }
            },
            None if is_temporary(status.code()) => {
                let what = status.message().to_owned();
                match retry_after(&status) {
                    Some(retry_after) => Self::Busy { what, retry_after },
                    None => Self::Next { what, reached: true },
                }
            }
            None if status.metadata().contains_key(DEGRADED_KEY) => {
                Self::Provisional(ClientError::from_status(status, endpoint))
            }
            None if matches!(status.code(), Code::DataLoss | Code::Internal) => {
                Self::Failed(ClientError::from_status(status, endpoint))
            }
            None => Self::Definite(ClientError::from_status(status, endpoint)),
        }
    }
}

/// When the node wants to be asked again, if it says so.
fn retry_after(status: &Status) -> Option<Duration> {
    let seconds = status.metadata().get(RETRY_AFTER_KEY)?.to_str().ok()?.parse().ok()?;
    Some(Duration::from_secs(seconds).min(RETRY_AFTER_MAX))
}

fn silence(waited: Duration) -> String {
    format!("no response within {:.1} s", waited.as_secs_f64())
}

/// Whether this side made the status because the connection failed: only such a status has a source.
pub(super) fn made_here(status: &Status) -> bool {
    status.source().is_some()
}

/// Whether the attempt timed out on this side: the channel may notice the request's deadline before we do.
fn is_timeout(status: &Status) -> bool {
    status.source().is_some_and(|source| root(source).is::<tonic::TimeoutExpired>())
}

/// A random time between half of `pause` and all of it, so that clients that failed together do not return
/// together.
fn jittered(pause: Duration) -> Duration {
    let mut random = [0; 4];
    // Without randomness there is no jitter, which is no reason to fail.
    let _ = aws_lc_rs::rand::fill(&mut random);
    let share = f64::from(u32::from_le_bytes(random)) / f64::from(u32::MAX);
    pause.mul_f64(0.5 + share / 2.0)
}
