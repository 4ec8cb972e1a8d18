//! Refused check-ins and enrolments. Some clients ignore the answer, so only the node can tell that a key was lost.
//!
//! Each node keeps its own list in memory. A replicated one would let strangers write to the log, and would miss the
//! refusals of an outage.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use strongroom_domain::callers::denial::DenialCause;
use strongroom_domain::callers::source::Source;
use strongroom_protocol::proto::{DeviceRefusal, ListRefusalsResponse};
use strongroom_util::mutex::lock;
use strongroom_values::ids::{MachineId, is_plain};
use strongroom_values::secrets::check_is_none;

use super::checkin::limit::HourlyLimit;
use super::{ErrorKind, Service, ServiceError, now};
use crate::metrics::{Label as _, RefusalReason};

/// Most entries of senders with a credential, and most of those without. The least recent one is dropped first.
const ENTRIES_MAX: usize = 1_000;
/// Most log lines in an hour about senders with a credential, and most about those without.
const LOG_LINES_PER_HOUR_MAX: u64 = 100;
/// Longest message of an entry, in bytes.
const MESSAGE_MAX_BYTES: usize = 300;

/// What a device asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeviceRequest {
    /// To store the key in a form.
    Checkin,
    /// To store the key in a FileVault envelope.
    Envelope,
    /// Whether its key is stored.
    Verify,
    /// A certificate.
    Enrolment,
}

/// A request of a device, as far as it is known when it is refused.
pub struct DeviceAttempt<'a> {
    /// What it asked for.
    pub request: DeviceRequest,
    /// The machine that it claims to be, unchecked.
    pub machine: &'a str,
    /// Where it came from.
    pub source: &'a Source,
    /// It showed a credential that this node knows, even one that has ended.
    pub is_authenticated: bool,
}

/// The refusals of a node since it started. Clones share them.
#[derive(Clone)]
pub struct DeviceRefusals(Arc<SharedRefusals>);

struct SharedRefusals {
    lists: Mutex<RefusalLists>,
    lines: HourlyLimit,
    lines_of_entry: HourlyLimit,
}

/// Two lists, so that strangers cannot push out the entries of devices. Each has its most recent entry first.
#[derive(Default)]
struct RefusalLists {
    authenticated: VecDeque<DeviceRefusal>,
    strangers: VecDeque<DeviceRefusal>,
    dropped: u64,
}

impl Service {
    /// Counts, logs and lists that `attempt` was answered with `error`.
    pub fn record_refusal(&self, attempt: &DeviceAttempt<'_>, error: &ServiceError) {
        let metrics = &self.node.options().metrics;
        match attempt.request {
            DeviceRequest::Enrolment => &metrics.enrolments_refused,
            _ => &metrics.checkins_refused,
        }
        .count(reason(error));
        let refusal = entry(attempt, error);
        if self.refusals.should_log(&refusal) {
            let DeviceRefusal { request, machine, address, reason, message, .. } = &refusal;
            tracing::warn!(
                request,
                machine,
                address,
                reason,
                error = message,
                "a device was refused; `strongroom enrolment refused` lists all refusals"
            );
        }
        lock(&self.refusals.0.lists).add(refusal);
    }

    pub(super) fn listed_refusals(&self) -> ListRefusalsResponse {
        let lists = lock(&self.refusals.0.lists);
        ListRefusalsResponse {
            node: self.node.options().id,
            refusals: lists.authenticated.iter().chain(&lists.strangers).cloned().collect(),
            dropped: lists.dropped,
        }
    }
}

impl Default for DeviceRefusals {
    fn default() -> Self {
        Self(Arc::new(SharedRefusals {
            lists: Mutex::default(),
            lines: HourlyLimit::new(LOG_LINES_PER_HOUR_MAX, "log lines"),
            lines_of_entry: HourlyLimit::new(1, "log lines of one entry"),
        }))
    }
}

impl DeviceRefusals {
    /// A repeat is logged once an hour, so that a device in a loop does not use up the lines of the others.
    fn should_log(&self, refusal: &DeviceRefusal) -> bool {
        self.0.lines_of_entry.take(refusal.subject()).is_ok()
            && self.0.lines.take(refusal.authenticated).is_ok()
    }
}

impl RefusalLists {
    fn add(&mut self, mut refusal: DeviceRefusal) {
        let list = if refusal.authenticated { &mut self.authenticated } else { &mut self.strangers };
        let place = list.iter().position(|known| known.subject() == refusal.subject());
        if let Some(earlier) = place.and_then(|place| list.remove(place)) {
            refusal.absorb(earlier);
        }
        list.push_front(refusal);
        if list.len() > ENTRIES_MAX {
            list.pop_back();
            self.dropped += 1;
        }
    }
}

fn entry(attempt: &DeviceAttempt<'_>, error: &ServiceError) -> DeviceRefusal {
    let request = match attempt.request {
        DeviceRequest::Checkin => "check-in",
        DeviceRequest::Envelope => "envelope",
        DeviceRequest::Verify => "verify",
        DeviceRequest::Enrolment => "enrolment",
    };
    // An id is short and printable, and holds no recovery key.
    let machine = MachineId::called(attempt.machine).ok().or_else(|| MachineId::of_serial(attempt.machine));
    // The port differs for each connection.
    let address = attempt.source.address.parse::<SocketAddr>();
    let at = now().0;
    DeviceRefusal {
        request: request.to_owned(),
        machine: machine.map(String::from).unwrap_or_default(),
        address: address.map(|address| address.ip().to_canonical().to_string()).unwrap_or_default(),
        authenticated: attempt.is_authenticated,
        reason: reason(error).as_str().to_owned(),
        message: printable(error.message()),
        count: 1,
        first_at_ms: at,
        last_at_ms: at,
        nodes: vec![attempt.source.node],
    }
}

fn reason(error: &ServiceError) -> RefusalReason {
    let is_limit = matches!(error.denial_cause(), Some(DenialCause::Limit(_)));
    match error.kind() {
        ErrorKind::Unauthenticated => RefusalReason::Unauthenticated,
        ErrorKind::PermissionDenied if is_limit => RefusalReason::Limit,
        ErrorKind::PermissionDenied => RefusalReason::Denied,
        ErrorKind::InvalidArgument | ErrorKind::OutOfRange | ErrorKind::NotFound => RefusalReason::Invalid,
        ErrorKind::Aborted | ErrorKind::AlreadyExists | ErrorKind::FailedPrecondition => {
            RefusalReason::Conflict
        }
        ErrorKind::Cancelled
        | ErrorKind::DeadlineExceeded
        | ErrorKind::ResourceExhausted
        | ErrorKind::Unavailable => RefusalReason::Unavailable,
        _ => RefusalReason::Failed,
    }
}

/// A message may quote the sender, as for an unknown field of a JSON body.
fn printable(message: &str) -> String {
    if !is_plain(message) || check_is_none("", message).is_err() {
        return String::new();
    }
    (0..=MESSAGE_MAX_BYTES).rev().find_map(|end| message.get(..end)).unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "AB12-CD34-EF56-GH78-IJ90-KLMN";

    fn refused(machine: &str, port: usize, is_authenticated: bool, message: &str) -> DeviceRefusal {
        let source = &Source::new(1, format!("192.0.2.1:{port}"));
        let attempt = DeviceAttempt { request: DeviceRequest::Checkin, machine, source, is_authenticated };
        entry(&attempt, &ServiceError::permission_denied(message))
    }

    #[test]
    fn repeats_are_one_entry_and_strangers_push_out_no_device() {
        let mut lists = RefusalLists::default();
        (1..=3).for_each(|port| lists.add(refused("PC-1", port, true, "no")));
        (0..ENTRIES_MAX + 5).for_each(|n| lists.add(refused(&format!("PC-{n}"), 1, false, "no")));
        assert_eq!(Vec::from_iter(lists.authenticated.iter().map(|entry| entry.count)), [3]);
        assert_eq!((lists.strangers.len(), lists.dropped), (ENTRIES_MAX, 5));
        assert_eq!(lists.strangers[ENTRIES_MAX - 1].machine, "PC-5");
    }

    #[test]
    fn strangers_neither_flood_the_log_nor_silence_a_device() {
        let refusals = DeviceRefusals::default();
        let logged = (0..1_000).filter(|n| refusals.should_log(&refused(&format!("PC-{n}"), 1, false, "no")));
        assert_eq!(logged.count() as u64, LOG_LINES_PER_HOUR_MAX);
        assert_eq!([1, 2].map(|port| refusals.should_log(&refused("PC-1", port, true, "no"))), [true, false]);
    }

    #[test]
    fn an_entry_holds_no_key_and_nothing_that_a_terminal_obeys() {
        for text in [KEY, &format!("field {KEY}"), "PC-1\u{1b}[2J"] {
            let DeviceRefusal { machine, message, .. } = refused(text, 1, false, text);
            assert_eq!((machine.as_str(), message.as_str()), ("", ""));
        }
        assert_eq!(refused("PC-1", 1, false, &"ü".repeat(999)).message.len(), MESSAGE_MAX_BYTES);
    }
}
