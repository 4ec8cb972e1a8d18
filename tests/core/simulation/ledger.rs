//! The invariants of the nodes, checked whenever one of them takes a step.
//!
//! The ledger holds the committed log, with each entry as the first replica applied it. It also holds a reference
//! state: the commands of those entries, run by the product's `apply` on rows in an ordered map. Everything that a node applies, answers and stores is
//! compared with the ledger.

use std::collections::{BTreeMap, BTreeSet};

use openraft::EntryPayload;
use strongroom_domain::dispatch::{Answer, Command};
use strongroom_domain::state::memory::Memory;
use strongroom_domain::testing::SameBytes;
use strongroom_domain::trail::AuditRecord;
use strongroom_domain::{audit, trail};
use strongroom_replication::storage::Storage;
use strongroom_replication::storage::log_store::{log_id, position};
use strongroom_replication::types::{LogId, Vote};
use strongroom_store::decision::Decision;
use strongroom_store::digest::Digest;
use strongroom_trail::ChainHead;
use strongroom_values::ids::{LogPosition, NodeId};

use crate::disk::Content;
use crate::rows;
use crate::types::Entry;

/// One committed entry and what came of it.
struct Committed {
    entry: Entry,
    digest: Digest,
}

/// The voters, of each half of a joint configuration.
pub type Halves = Vec<BTreeSet<NodeId>>;

/// See the module.
#[derive(Default)]
pub struct Ledger {
    broken: Option<String>,
    /// Disks come back older than they were: see [`older`](crate::older).
    may_part: bool,
    /// By index, from 0 on.
    committed: Vec<Committed>,
    /// What leaders have decided for each position, whether it was appended or not.
    drafts: BTreeMap<LogPosition, Vec<(Decision, Command, Answer)>>,
    reference: Memory,
    /// By term.
    leaders: BTreeMap<u64, NodeId>,
    /// By voter and term.
    votes: BTreeMap<(NodeId, u64), NodeId>,
    /// With the index of the entry that set it.
    memberships: Vec<(u64, Halves)>,
}

impl Ledger {
    /// What does not hold, if something does not: the first thing.
    pub fn broken(&self) -> Option<&String> {
        self.broken.as_ref()
    }

    pub fn fail(&mut self, what: String) {
        self.broken.get_or_insert(what);
    }

    /// Notes that histories have parted, unless they may.
    pub fn parted(&mut self, what: String) {
        if !self.may_part {
            self.fail(what);
        }
    }

    /// From now on histories may part.
    pub fn let_histories_part(&mut self) {
        self.may_part = true;
    }

    /// Whether they may.
    pub fn may_part(&self) -> bool {
        self.may_part
    }

    /// How many entries are committed.
    pub fn len(&self) -> u64 {
        self.committed.len() as u64
    }

    /// Whether nothing is committed behind this index, as far as it can be known.
    pub fn is_last(&self, index: u64) -> bool {
        self.may_part || index + 1 == self.len()
    }

    /// Election safety: at most one leader a term.
    pub fn leads(&mut self, term: u64, leader: NodeId) {
        let known = *self.leaders.entry(term).or_insert(leader);
        if known != leader {
            self.parted(format!("nodes {known} and {leader} both lead term {term}"));
        }
    }

    /// A voter gives one vote a term.
    pub fn votes(&mut self, voter: NodeId, vote: &Vote) {
        let (term, candidate) = (vote.leader_id.term, vote.leader_id.voted_for);
        let known = *self.votes.entry((voter, term)).or_insert(candidate);
        if known != candidate {
            self.parted(format!("node {voter} votes for {known} and for {candidate} in term {term}"));
        }
    }

    /// Notes that a voter has forgotten its votes. A second vote in the same term cannot form a majority with the old
    /// one (see `replication::disk_loss`). [`Ledger::leads`] checks that.
    pub fn forgets(&mut self, voter: NodeId) {
        self.votes.retain(|(known, _), _| *known != voter);
    }

    /// Notes what a leader has made of `command`, for the entry `at`.
    pub fn decided(&mut self, at: LogPosition, decision: &Decision, command: &Command, answer: &Answer) {
        self.drafts.entry(at).or_default().push((decision.clone(), command.clone(), answer.clone()));
    }

    /// State machine safety, and that replicas are identical: all apply the same entries to the same effect.
    pub fn applied(&mut self, node: NodeId, entry: &Entry, digest: Digest) {
        let index = entry.log_id.index;
        if index == self.len() {
            return self.extend(node, entry, digest);
        }
        let problem = match usize::try_from(index).ok().and_then(|index| self.committed.get(index)) {
            None => Some(format!("it is ahead of all that is committed, {}", self.len())),
            Some(known) if known.entry != *entry => {
                Some(format!("committed is {} there, another entry", known.entry.log_id))
            }
            Some(known) if known.digest != digest => Some("its state differs from another's".to_owned()),
            Some(_) => None,
        };
        if let Some(problem) = problem {
            self.parted(format!("node {node} applies {}: {problem}", entry.log_id));
        }
    }

    fn extend(&mut self, node: NodeId, entry: &Entry, digest: Digest) {
        match &entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Membership(membership) => {
                self.memberships.push((entry.log_id.index, membership.get_joint_config().clone()));
            }
            EntryPayload::Normal(decision) => {
                let at = position(&entry.log_id);
                let drafts = self.drafts.get(&at).into_iter().flatten();
                // Of several that change nothing, any stands for the entry.
                let Some((_, command, told)) = drafts.rev().find(|(draft, ..)| draft == decision) else {
                    return self
                        .fail(format!("node {node} applies {}, which nobody decided there", entry.log_id));
                };
                let expected =
                    command.apply(&mut self.reference, at, &SameBytes).expect("memory does not fail");
                if *told != expected {
                    self.parted(format!(
                        "the leader answers {told:?} to {}, by a replay it is {expected:?}",
                        entry.log_id
                    ));
                }
            }
        }
        self.committed.push(Committed { entry: entry.clone(), digest });
    }

    /// Equal digests at equal index.
    pub fn stands(&mut self, node: NodeId, digest: Digest) {
        let known = usize::try_from(digest.index).ok().and_then(|index| self.committed.get(index));
        match known {
            _ if self.committed.is_empty() && digest.index == 0 => {}
            Some(known) if known.digest == digest => {}
            Some(_) => self.parted(format!("node {node} differs from the others at index {}", digest.index)),
            None => self.parted(format!("node {node} stands at {}, ahead of all", digest.index)),
        }
    }

    /// Everything a node holds: its log up to what it applied, and, if it is not behind, each row of its state and the
    /// whole audit chain.
    pub fn look_at(&mut self, node: NodeId, log: &Content, storage: &Storage) {
        let applied = storage.state_store.applied();
        if applied.position.is_none() {
            return;
        }
        self.stands(node, applied.digest());
        // A snapshot that was just installed is in its place before the log yields to it.
        let yields = applied.position.is_some_and(|position| !log.holds(log_id(position)));
        let of_log = log.entries.values().filter(|entry| entry.log_id.index <= applied.index() && !yields);
        for entry in of_log {
            let at = usize::try_from(entry.log_id.index).unwrap();
            if self.committed.get(at).is_none_or(|known| known.entry != *entry) {
                return self.parted(format!(
                    "node {node} has {} in its log, which was never committed",
                    entry.log_id
                ));
            }
        }
        let view = storage.state_store.view().expect("it is open");
        if applied.index() + 1 == self.len()
            && let Some(difference) = rows::differ(&view, &self.reference, applied.rows)
        {
            self.parted(format!("node {node} is not what a replay gives: {difference}"));
        }
        let heads = audit::heads(&view).expect("read");
        let records: Vec<AuditRecord> = AuditRecord::after(&view, 0, usize::MAX).expect("read");
        let reached = trail::follow(&records, ChainHead::default());
        if reached != Ok(heads.audit) {
            self.parted(format!("node {node}: the audit chain leads to {reached:?}, not {:?}", heads.audit));
        }
    }

    /// Who voted when this entry was committed.
    pub fn voters_at(&self, id: LogId) -> Halves {
        let before = self.memberships.iter().rev().find(|(index, _)| *index <= id.index);
        before.map(|(_, halves)| halves.clone()).unwrap_or_default()
    }

    /// The state after all that is committed.
    pub fn state(&self) -> &Memory {
        &self.reference
    }
}
