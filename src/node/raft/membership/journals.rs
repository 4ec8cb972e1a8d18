//! Finds out whether a member that is being removed has handed over its journal. If it has not, it may have revealed keys
//! without a quorum, and the audit trail must say that it may lack those reveals.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_domain::cluster::{self, NodeRecord};
use strongroom_protocol::proto::peer::DescribeRequest;
use strongroom_util::mutex::lock;
use strongroom_values::ids::{NodeId, Timestamp};
use tokio::time::{Instant, sleep, timeout};

use super::Membership;
use crate::raft::error::NodeError;

/// Longest that the member may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Longest wait for a member that answers, and is still recording its journal.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);
const ASK_EVERY: Duration = Duration::from_millis(200);

/// When each voter last told this node that its journal was empty. Clones share it.
pub(super) type EmptyJournals = Arc<Mutex<BTreeMap<NodeId, Timestamp>>>;

impl Membership {
    /// Notes that everything that `node` had decided by the time `at` is in the audit trail.
    pub(in crate::raft) fn note_empty_journal(&self, node: NodeId, at: Timestamp) {
        lock(&self.empty_journals).insert(node, at);
    }

    /// Since when `node` may have revealed keys that are not in the audit trail. `None` if it confirms that there are none.
    pub(super) async fn journal_missing_since(&self, node: NodeId) -> Result<Option<Timestamp>, NodeError> {
        let Some(record) = cluster::node(&self.consensus.view()?, node)? else { return Ok(None) };
        let deadline = Instant::now() + HANDOVER_TIMEOUT;
        // A node that was registered but never added has had no keys to reveal.
        if !self.consensus.members().contains_key(&node) {
            return Ok(None);
        }
        while let Some(waiting) = self.waiting_entries(&record).await {
            if waiting == 0 {
                return Ok(None);
            }
            if Instant::now() >= deadline {
                break;
            }
            sleep(ASK_EVERY).await;
        }
        // This node forgets those times when it restarts.
        Ok(Some(lock(&self.empty_journals).get(&node).copied().unwrap_or(record.admitted_at)))
    }

    /// How many entries the journal of `member` has. `None` if it does not answer, or may have lost some.
    async fn waiting_entries(&self, member: &NodeRecord) -> Option<u64> {
        let mut client = self.consensus.member_client(member.id)?;
        let answer =
            timeout(ANSWER_TIMEOUT, client.describe(DescribeRequest {})).await.ok()?.ok()?.into_inner();
        let status = answer.status.filter(|_| answer.storage == member.storage.to_string())?;
        (status.journal_fault.is_empty() && !status.journal_begun_anew).then_some(status.journal_own)
    }
}
