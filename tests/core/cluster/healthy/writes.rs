//! Any node accepts a key, every node then has it, and a retry makes no second record.

use strongroom_protocol::proto::escrow_service_client::EscrowServiceClient;
use strongroom_protocol::proto::recovery_service_client::RecoveryServiceClient;
use strongroom_protocol::proto::{Consistency, EscrowRequest, RecoverRequest};
use uuid::Uuid;

use super::shared_cluster;
use crate::common::*;

/// A follower accepts an escrow and shows its own write, whichever node leads.
#[tokio::test(flavor = "multi_thread")]
async fn a_quorum_read_at_any_node_sees_an_acknowledged_write() {
    let test = shared_cluster().await;
    for (n, node) in (100..).zip(ALL) {
        let receipt = test.client("importer", &[node]).escrow(&deposit(n)).await.expect("any node takes it");
        assert!(!receipt.already_escrowed);
        for reader in ALL {
            let request = find_machine(&format!("PC-{n:05}"), Consistency::Quorum);
            let found = test.client("auditor", &[reader]).find(&request).await.expect("a quorum read");
            assert_eq!(found.keys.len(), 1, "node {reader} sees what node {node} acknowledged");
            let freshness = found.freshness.expect("said");
            assert_eq!((freshness.consistency.as_str(), freshness.node), ("quorum", reader));
            assert!(freshness.applied >= receipt.index);
        }
    }
}

/// A repeated request gives the same record. Another secret under the same id is refused.
#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_escrow_neither_duplicates_nor_overwrites_a_key() {
    let test = shared_cluster().await;
    let importer = test.client("importer", &ALL);
    let first = importer.escrow(&deposit(7)).await.expect("kept");
    let again = test.client("importer", &[2]).escrow(&deposit(7)).await.expect("the same key");
    assert!(again.already_escrowed);
    assert_eq!((first.index, &first.key_id), (again.index, &again.key_id));

    let mut other = deposit(8);
    other.key_id = deposit(7).key_id;
    other.machine = deposit(7).machine;
    assert!(importer.escrow(&other).await.is_err(), "another secret under the id of a stored key");
    let mut nameless = deposit(9);
    nameless.key_id = None;
    let named = importer.escrow(&nameless).await.expect("kept");
    let repeated = importer.escrow(&nameless).await.expect("the same secret is the same key");
    assert_eq!(named.key_id, repeated.key_id);

    let found = importer_view(&test).await;
    assert_eq!(found, ["active", "disputed"], "one record of the key, and the other secret aside");
    let recovered = test
        .client("helpdesk-advanced", &ALL)
        .recover(deposit(7).key_id.expect("given"), "locked out", None)
        .await;
    assert!(same(&recovered.expect("kept").secret, &deposit(7).secret));
}

async fn importer_view(test: &TestCluster) -> Vec<String> {
    let found = test.client("auditor", &ALL).find(&find_machine("PC-00007", Consistency::Quorum)).await;
    found.expect("found").keys.into_iter().map(|key| key.state).collect()
}

/// A client that knows only one node and never retries gets its answer from that node. Redirects are unsafe, because a
/// client may turn a write into a lookup when it follows one (seen with Crypt and curl).
#[tokio::test(flavor = "multi_thread")]
async fn a_follower_forwards_requests_and_never_redirects() {
    let test = shared_cluster().await;
    for (n, node) in (200..).zip(ALL) {
        let importer = test.channel("importer", node).await;
        let kept = EscrowServiceClient::new(importer).escrow(escrow_request(n)).await;
        let receipt = kept.expect("any node takes it").into_inner().receipt.expect("a receipt");
        assert_eq!((receipt.key_id, receipt.already_escrowed), (key(n).to_string(), false));

        let desk = test.channel("helpdesk-advanced", node).await;
        let request = RecoverRequest {
            request_id: Uuid::new_v4().to_string(),
            key_id: key(n).to_string(),
            reason: "locked out".to_owned(),
            ..RecoverRequest::default()
        };
        let shown = RecoveryServiceClient::new(desk).recover(request).await.expect("shown").into_inner();
        assert!(deposit(n).secret.expose() == &shown.secret[..]);
        let freshness = shown.freshness.expect("said");
        assert_eq!((freshness.node, freshness.consistency.as_str()), (node, "quorum"), "by the node asked");
    }
}

fn escrow_request(n: u64) -> EscrowRequest {
    let deposit = deposit(n);
    EscrowRequest {
        request_id: Uuid::new_v4().to_string(),
        machine: deposit.machine.to_string(),
        volume: deposit.volume.to_string(),
        kind: deposit.kind.to_string(),
        key_id: key(n).to_string(),
        secret: deposit.secret.expose().to_vec(),
        ..EscrowRequest::default()
    }
}
