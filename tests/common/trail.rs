//! Reads the reveals in the audit trail, and waits until all journaled reveals have reached it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use strongroom_client::RecoveredKey;
use strongroom_domain::audit::{self, AUDIT_PAGE_MAX};
use strongroom_domain::backups::BackupEvent;
use strongroom_domain::cluster::ClusterEvent;
use strongroom_domain::filing::KeyEvent;
use strongroom_domain::import_log::ImportEvent;
use strongroom_domain::reveals::RevealEvent;
use strongroom_domain::trail::{self, AuditEvent, AuditRecord};
use strongroom_protocol::proto::{NodeStatus, ReadAuditRequest, StatusResponse};
use strongroom_replication::storage::StorageOptions;
use strongroom_store::directory::DataDir;
use strongroom_trail::ChainHead;
use strongroom_trail::line::link;
use strongroom_values::ids::{JournalPlace, NodeId};

use super::{Judging, TestCluster};

/// The longest time until a reveal that was copied to another node is handed over by that node and committed.
pub const ON_RECORD: Duration = Duration::from_secs(60);

/// What a shown key says of the state it was shown from: `quorum` or `degraded`.
pub fn consistency(recovered: &RecoveredKey) -> &str {
    &recovered.details.freshness.as_ref().expect("said").consistency
}

/// What a status says of `node`.
pub fn of(status: &StatusResponse, node: NodeId) -> NodeStatus {
    status.nodes.iter().find(|status| status.id == node).expect("a member").clone()
}

/// Where a node keeps everything.
pub fn data(test: &TestCluster, node: NodeId) -> PathBuf {
    test.cluster.layout().node(node).expect("a node").data_path()
}

/// Waits until nothing waits in any journal of `nodes`, under a leader, and each of them has the records. A journal empties when
/// a quorum has them, which may be before a node that has just started does.
pub async fn all_on_record(test: &TestCluster, nodes: &[NodeId]) {
    let empty = test.cluster.wait_for("all on record", ON_RECORD, nodes, |status| {
        status.leader.is_some()
            && nodes.iter().all(|id| {
                let node = of(status, *id);
                node.reachable && node.journal_own + node.journal_told == 0
            })
    });
    let recorded = empty.await.expect("on record").nodes.iter().map(|node| node.applied).max().unwrap_or(0);
    let has_all = |status: &StatusResponse| nodes.iter().all(|id| of(status, *id).applied >= recorded);
    test.cluster.wait_for("the records at each node", ON_RECORD, nodes, has_all).await.expect("applied");
}

/// The audit trail of a stopped node; its chain holds.
pub async fn audit_of(test: &TestCluster, node: NodeId) -> Vec<AuditRecord> {
    let data = DataDir::open_or_create(data(test, node)).expect("the node is stopped");
    let storage =
        strongroom_node::disk::open(&data, StorageOptions::default()).await.expect("its storage opens");
    storage.replay_committed().await.expect("what is committed applies");
    let (mut records, view) = (Vec::<AuditRecord>::new(), storage.state_store.view().expect("a view"));
    let heads = audit::heads(&view).expect("read");
    while let page = AuditRecord::after(&view, records.len() as u64, AUDIT_PAGE_MAX).expect("the trail")
        && !page.is_empty()
    {
        records.extend(page);
    }
    drop(view);
    let _judging = Judging;
    assert_eq!(trail::follow(&records, ChainHead::default()), Ok(heads.audit), "the chain is whole");
    storage.close().await.expect("closed");
    records
}

/// The records of a running node after `head`, without those that nodes and imports add by themselves. The whole chain is checked.
pub async fn audit_after(test: &TestCluster, node: NodeId, head: ChainHead) -> Vec<AuditRecord> {
    let mut records = chain_after(test, node, head).await;
    records.retain(|record| {
        !matches!(
            record.event,
            AuditEvent::Cluster(ClusterEvent::NodeMoved { .. })
                | AuditEvent::Backups(BackupEvent::ChangeSalvaged { .. })
                | AuditEvent::Imports(ImportEvent::UsersImported { .. })
                | AuditEvent::Cluster(ClusterEvent::ClusterUpgraded { .. })
                | AuditEvent::Cluster(ClusterEvent::JournalMissing { .. })
        )
    });
    records
}

async fn chain_after(test: &TestCluster, node: NodeId, head: ChainHead) -> Vec<AuditRecord> {
    let request = ReadAuditRequest { after: head.sequence, ..ReadAuditRequest::default() };
    let mut trail = test.client("auditor", &[node]).read_audit(&request).await.expect("a local read");
    let mut records = Vec::new();
    while let Some(page) = trail.next().await.expect("it goes on") {
        for read in page.records {
            let _judging = Judging;
            assert!(link(&read.line).expect("a record").genuine, "record {} at node {node}", read.seq);
            records.push(AuditRecord::from_line(&read.line).expect("a known event").0);
        }
    }
    let _judging = Judging;
    let reached = trail::follow(&records, head).expect("the chain is whole");
    assert_eq!(reached.sequence, trail.begin().head, "node {node} gives all it has");
    records
}

/// The [settled] chain after `head`.
pub async fn settled_audit_after(test: &TestCluster, node: NodeId, head: ChainHead) -> Vec<AuditRecord> {
    settled(chain_after(test, node, head).await)
}

/// `records` without what was salvaged at their end. A node returns keys that were cut off its log some seconds after a
/// change of the leader, so they may come while trails are compared.
pub fn settled(mut records: Vec<AuditRecord>) -> Vec<AuditRecord> {
    let is_salvaged = |last: &mut AuditRecord| {
        matches!(last.event, AuditEvent::Keys(KeyEvent::KeySalvaged { .. }))
            || matches!(last.event, AuditEvent::Backups(BackupEvent::ChangeSalvaged { .. }))
    };
    while records.pop_if(is_salvaged).is_some() {}
    records
}

/// How many audit records name each journal entry that showed or denied a key.
pub fn named(records: &[AuditRecord]) -> BTreeMap<JournalPlace, usize> {
    let mut named = BTreeMap::new();
    for record in records {
        if let AuditEvent::Reveals(RevealEvent::RevealReconciled { place, .. })
        | AuditEvent::Reveals(RevealEvent::RevealRepeated { place, .. }) = &record.event
        {
            *named.entry(*place).or_default() += 1;
        }
    }
    named
}

/// The entry of the journal that an answer without a quorum names.
pub fn entry_of(recovered: &RecoveredKey) -> JournalPlace {
    let (journal, sequence) = (&recovered.details.journal, recovered.details.journal_sequence);
    JournalPlace { journal: journal.parse().expect("the id of a journal"), sequence }
}

/// How often each shown reveal is audited, by its reason.
pub fn shown(records: &[AuditRecord]) -> BTreeMap<String, usize> {
    let mut shown = BTreeMap::new();
    for record in records {
        let reason = match &record.event {
            AuditEvent::Reveals(RevealEvent::Reveal { reason, denied: None, .. }) => reason,
            AuditEvent::Reveals(RevealEvent::RevealReconciled { reveal, .. }) if reveal.was_shown() => {
                &reveal.reason
            }
            _ => continue,
        };
        *shown.entry(reason.clone()).or_default() += 1;
    }
    shown
}
