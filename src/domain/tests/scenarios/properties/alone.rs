//! Reveals on nodes without a quorum, each with a replica that is behind, in any order. An approval must come
//! from another person, for the same request, in time, and counts once. The audit trail gets each entry once.

use std::collections::BTreeMap;

use proptest::prelude::*;
use strongroom_domain::audit;
use strongroom_domain::callers::source::RecordedSource;
use strongroom_domain::dispatch::{Action, Command, Reply};
use strongroom_domain::policy::commands::SetPolicy;
use strongroom_domain::reveals::approver::DecideApproval;
use strongroom_domain::reveals::decide::RevealRequest;
use strongroom_domain::reveals::journal::degraded::{
    PendingEntries, Situation, judge_approval, judge_reveal,
};
use strongroom_domain::reveals::journal::{self, DegradedAsk, DegradedReveal, JournalEntry, JournalEvent};
use strongroom_domain::reveals::{Reveal, RevealEvent};
use strongroom_domain::state::memory::Memory;
use strongroom_domain::testing::{TestReplica, command, escrow, identity};
use strongroom_domain::trail::{AuditEvent, AuditRecord, follow};
use strongroom_trail::ChainHead;
use strongroom_values::ids::{Identity, JournalPlace, KeyId, LogPosition, RequestId, Role, Timestamp};
use uuid::Uuid;

/// The number of nodes without a quorum.
const NODES: usize = 2;
const KEY: KeyId = KeyId(Uuid::from_u128(0xa1));
/// Every reveal needs an approval, with or without a quorum.
const POLICY: &str =
    r#"{"approval": {"machines": ["*"], "expires_minutes": 60}, "without_quorum": "approve"}"#;
const REASONS: [&str; 2] = ["lost PIN", "new board"];

/// The next event. Numbers stand for people, and for approval requests in the order of time.
#[derive(Debug, Clone)]
enum OutageEvent {
    /// A person asks a node for the key.
    Recover { node: usize, person: u8, reason: usize },
    /// A person decides about a request at a node.
    Decide { node: usize, person: u8, asked: usize, granted: bool },
    /// The last call to a node is repeated.
    Retry { node: usize },
    /// A person asks the quorum, which knows no approval.
    RecoverWithQuorum { person: u8, reason: usize },
    /// Any node that knows an entry adds it to the audit trail.
    Reconcile { node: usize, entry: usize },
    /// A node receives the newest state.
    CatchUp { node: usize },
    /// Time passes, or the clock is set back.
    Wait { minutes: i64 },
}

fn event() -> impl Strategy<Value = OutageEvent> {
    let node = || 0..NODES;
    prop_oneof![
        8 => (node(), 1..4_u8, 0..REASONS.len()).prop_map(|(node, person, reason)| OutageEvent::Recover { node, person, reason }),
        8 => (node(), 1..4_u8, 0..8_usize, proptest::bool::weighted(0.8))
            .prop_map(|(node, person, asked, granted)| OutageEvent::Decide { node, person, asked, granted }),
        1 => node().prop_map(|node| OutageEvent::Retry { node }),
        1 => (1..4_u8, 0..REASONS.len()).prop_map(|(person, reason)| OutageEvent::RecoverWithQuorum { person, reason }),
        2 => (node(), any::<usize>()).prop_map(|(node, entry)| OutageEvent::Reconcile { node, entry }),
        1 => node().prop_map(|node| OutageEvent::CatchUp { node }),
        2 => (-20..50_i64).prop_map(|minutes| OutageEvent::Wait { minutes }),
    ]
}

/// A call that can be repeated.
#[derive(Debug, Clone)]
struct NodeCall {
    request: RequestId,
    drawn: RequestId,
    by: Identity,
    kind: CallKind,
}

#[derive(Debug, Clone)]
enum CallKind {
    Recover(usize),
    Decide(DecideApproval),
}

struct OutageNode {
    replica: Memory,
    /// Entries that are not in the audit trail yet.
    journal: Vec<JournalEntry>,
    /// All entries there ever were.
    ever: Vec<JournalEntry>,
    last: Option<NodeCall>,
}

struct Outage {
    cluster: TestReplica,
    drawn: u128,
    minutes: u64,
    nodes: Vec<OutageNode>,
}

fn desk(person: u8) -> Identity {
    identity(Role::HelpdeskAdvanced, &format!("desk{person}"))
}

impl Outage {
    fn begin() -> Self {
        let cluster = TestReplica::new();
        let mut sim = Self { cluster, drawn: 0, minutes: 1_000, nodes: Vec::new() };
        let policy = SetPolicy { policy: POLICY.to_owned(), replaces: 0 };
        sim.commit(identity(Role::Officer, "olga"), Action::SetPolicy(policy));
        sim.commit(identity(Role::Importer, "imp"), Action::Escrow(escrow(0xa1)));
        let new =
            |_| OutageNode { replica: sim.cluster.state.clone(), journal: vec![], ever: vec![], last: None };
        sim.nodes = (0..NODES).map(new).collect();
        sim
    }

    fn draw(&mut self) -> RequestId {
        self.drawn += 1;
        RequestId(Uuid::from_u128(self.drawn))
    }

    fn now(&self) -> Timestamp {
        Timestamp(self.minutes * 60_000)
    }

    fn commit(&mut self, by: Identity, action: Action) -> Reply {
        self.cluster.index += 1;
        let (request, at) = (self.draw(), self.now());
        self.cluster.again(&Command { request, at, by, ..command(0, Role::Node, action) })
    }

    /// All approval requests, in the order of time.
    fn approval_requests(&self) -> Vec<DegradedAsk> {
        let asks = self.nodes.iter().flat_map(|node| &node.ever).filter_map(|entry| match &entry.what {
            JournalEvent::ApprovalAsked(ask) => Some(ask.clone()),
            _ => None,
        });
        let mut asks: Vec<_> = asks.collect();
        asks.sort_by_key(|ask| ask.approval.0);
        asks
    }

    fn call(&mut self, at: usize, call: NodeCall) {
        let told: Vec<JournalEntry> = self
            .nodes
            .iter()
            .enumerate()
            .filter(|(n, _)| *n != at)
            .flat_map(|(_, n)| n.journal.clone())
            .collect();
        let now = self.now();
        let node = &mut self.nodes[at];
        let source = RecordedSource { node: at as u64 + 1, address: String::new() };
        let pending = PendingEntries { own: &node.journal, from_peers: &told };
        let situation = Situation {
            request: call.request,
            drawn: call.drawn,
            source: &source.into(),
            quorum_age_ms: None,
            position: LogPosition { term: 1, index: 4 },
        };
        let by = &call.by;
        let verdict = match &call.kind {
            CallKind::Recover(reason) => {
                let asked = RevealRequest {
                    by,
                    key_id: KEY,
                    user: None,
                    reason: REASONS[*reason],
                    at: now,
                    is_escalated: false,
                };
                judge_reveal(&node.replica, &pending, &situation, &asked, &mut None)
            }
            CallKind::Decide(what) => {
                judge_approval(&node.replica, &pending, &situation, by, now, what, &mut None)
            }
        };
        if let Ok(what) = verdict.unwrap() {
            let place =
                JournalPlace { journal: Uuid::from_u128(at as u128), sequence: node.ever.len() as u64 + 1 };
            let entry = JournalEntry { place, previous: [0; 32], what };
            node.journal.push(entry.clone());
            node.ever.push(entry);
        }
        node.last = Some(call);
    }

    fn reconcile(&mut self, entry: JournalEntry) {
        let reply = self.commit(identity(Role::Node, "2"), Action::Reconcile(entry));
        assert!(matches!(reply, Reply::Reconciled { .. }), "{reply:?}");
    }

    fn catch_up(&mut self, node: usize) {
        let node = &mut self.nodes[node];
        node.replica = self.cluster.state.clone();
        let on_record = |entry: &&JournalEntry| journal::reconciled(&node.replica, entry).unwrap().is_some();
        let done = node.journal.iter().take_while(on_record).count();
        node.journal.drain(..done);
    }

    fn step(&mut self, event: &OutageEvent) {
        let (request, drawn) = (self.draw(), self.draw());
        match *event {
            OutageEvent::Recover { node, person, reason } => {
                let kind = CallKind::Recover(reason);
                self.call(node, NodeCall { request, drawn, by: desk(person), kind });
            }
            OutageEvent::Decide { node, person, asked, granted } => {
                // Mostly one of the latest requests.
                let asks = self.approval_requests();
                let Some(ask) = asks.iter().rev().nth(asked) else { return };
                let kind = CallKind::Decide(DecideApproval::new(ask.approval, granted));
                self.call(node, NodeCall { request, drawn, by: desk(person), kind });
            }
            OutageEvent::Retry { node } => {
                if let Some(call) = self.nodes[node].last.clone() {
                    let before = self.nodes[node].ever.clone();
                    let last = self.nodes[node].journal.iter().rfind(|e| e.what.request() == call.request);
                    // A key that was shown is decided anew once it may not be repeated.
                    let waits = last.is_some_and(|e| !e.what.reveal().is_some_and(DegradedReveal::was_shown));
                    // The node draws a new id for each attempt.
                    self.call(node, NodeCall { drawn, ..call });
                    assert!(!waits || self.nodes[node].ever == before, "decided twice");
                }
            }
            OutageEvent::RecoverWithQuorum { person, reason } => {
                let reveal = Reveal { key_id: KEY, user: None, reason: REASONS[reason].to_owned() };
                let reply = self.commit(desk(person), Action::Reveal(reveal));
                assert!(matches!(reply, Reply::ApprovalAsked(_)), "the quorum knows no approval: {reply:?}");
            }
            OutageEvent::Reconcile { node, entry } => {
                let ever = &self.nodes[node].ever;
                if !ever.is_empty() {
                    self.reconcile(ever[entry % ever.len()].clone());
                }
            }
            OutageEvent::CatchUp { node } => self.catch_up(node),
            OutageEvent::Wait { minutes } => self.minutes = self.minutes.saturating_add_signed(minutes),
        }
    }

    /// Every revealed key, with the entries before it in the journal.
    fn shown(&self) -> Vec<(DegradedReveal, Vec<JournalEvent>)> {
        let mut shown = Vec::new();
        for node in &self.nodes {
            for (place, entry) in node.ever.iter().enumerate() {
                if let JournalEvent::Reveal(reveal) = &entry.what
                    && reveal.was_shown()
                {
                    let before = node.ever[..place].iter().map(|entry| entry.what.clone()).collect();
                    shown.push((reveal.clone(), before));
                }
            }
        }
        shown
    }
}

/// Checks that the journal has a valid approval before a reveal.
fn check_approved(reveal: &DegradedReveal, before: &[JournalEvent]) {
    let id = reveal.approval.expect("every reveal must be approved");
    let asked =
        before.iter().position(|what| matches!(what, JournalEvent::ApprovalAsked(ask) if ask.approval == id));
    let asked = asked.expect("the same journal has the request");
    let JournalEvent::ApprovalAsked(ask) = &before[asked] else { unreachable!() };
    assert_eq!(
        (&ask.by, ask.key_id, &ask.user, &ask.reason),
        (&reveal.by, reveal.key_id, &reveal.user, &reveal.reason)
    );
    assert!(reveal.at < ask.expires_at && reveal.at >= ask.at);
    let mut granted = false;
    for what in &before[asked..] {
        match what {
            JournalEvent::ApprovalDecided(decision)
                if decision.approval == id && decision.denied.is_none() =>
            {
                assert_ne!(decision.by.person(), ask.by.person(), "nobody approves their own request");
                assert!(decision.at < ask.expires_at);
                granted = decision.granted;
            }
            JournalEvent::ApprovalAsked(later) => {
                assert!(
                    later == ask || later.by != ask.by,
                    "a later request of the same person would end this one"
                );
            }
            _ => {}
        }
    }
    assert!(granted, "the last decision is an approval");
}

proptest! {
    #[test]
    fn without_a_quorum_an_approval_comes_from_another_person_and_counts_once(events in proptest::collection::vec(event(), 0..60)) {
        let mut sim = Outage::begin();
        for event in &events {
            sim.step(event);
        }
        let shown = sim.shown();
        let mut used = BTreeMap::new();
        for (reveal, before) in &shown {
            check_approved(reveal, before);
            *used.entry(reveal.approval).or_insert(0) += 1;
        }
        prop_assert!(used.values().all(|times| *times == 1), "{:?}", used);

        // Entries are proposed in any order, and twice.
        let entries: Vec<JournalEntry> = sim.nodes.iter().flat_map(|node| node.ever.clone()).collect();
        for entry in entries.iter().rev().chain(&entries) {
            sim.reconcile(entry.clone());
        }
        let records: Vec<AuditRecord> = sim.cluster.state.all().unwrap();
        let head = audit::heads(&sim.cluster.state).unwrap().audit;
        prop_assert_eq!(follow(&records, ChainHead::default()), Ok(head));
        let mut on_record: BTreeMap<JournalPlace, usize> = BTreeMap::new();
        for record in &records {
            if let AuditEvent::Reveals(RevealEvent::RevealReconciled { place, .. })
            | AuditEvent::Reveals(RevealEvent::ApprovalAskReconciled { place, .. })
            | AuditEvent::Reveals(RevealEvent::ApprovalDecisionReconciled { place, .. })
            | AuditEvent::Reveals(RevealEvent::RevealRepeated { place, .. }) = &record.event
            {
                *on_record.entry(*place).or_default() += 1;
            }
        }
        let expected: BTreeMap<_, _> = entries.iter().map(|entry| (entry.place, 1)).collect();
        prop_assert_eq!(on_record, expected);
        for node in 0..NODES {
            sim.catch_up(node);
            prop_assert!(sim.nodes[node].journal.is_empty());
        }
    }
}

/// Without this, the property would also hold if no key were ever revealed.
#[test]
fn an_approved_reveal_shows_the_key() {
    let mut sim = Outage::begin();
    for event in [
        OutageEvent::Recover { node: 0, person: 1, reason: 0 },
        OutageEvent::Decide { node: 0, person: 1, asked: 0, granted: true },
        OutageEvent::Decide { node: 1, person: 2, asked: 0, granted: true },
        OutageEvent::Recover { node: 0, person: 1, reason: 0 },
        OutageEvent::Decide { node: 0, person: 2, asked: 0, granted: true },
        OutageEvent::Recover { node: 0, person: 1, reason: 0 },
    ] {
        sim.step(&event);
    }
    assert_eq!(sim.shown().len(), 1);
}
