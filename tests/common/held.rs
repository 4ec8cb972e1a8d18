//! Checks that a node has every acknowledged key.

use futures_util::StreamExt as _;
use strongroom_client::{ClientError, Deposit};
use strongroom_protocol::proto::FindRequest;
use strongroom_protocol::signed::receipt::Receipt;
use strongroom_values::ids::NodeId;
use strongroom_values::secret::Secret;

use super::TestCluster;

/// A key that was acknowledged, and its receipt.
pub type Kept = (Deposit, Receipt);

/// `tests/nodes/run` fails if a test printed this, even if the test passed at its second attempt.
pub const BROKEN: &str = "A PROMISE WAS BROKEN";

/// If a test fails while this value lives, it reports a broken guarantee. `tests/nodes/run` then fails even if a second
/// attempt passes, because a key that is lost once is lost.
pub struct Judging;

impl Drop for Judging {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{BROKEN}");
        }
    }
}

/// Reads every key back at `node` and compares it with what was escrowed.
pub async fn assert_all_readable(cluster: &TestCluster, node: NodeId, acknowledged: &[Kept]) {
    let client = cluster.client("helpdesk-advanced", &[node]);
    for (deposit, receipt) in acknowledged {
        let key_id = receipt.key_id;
        let recovered = client.recover(key_id, "locked out", None).await;
        let _judging = (!matches!(recovered, Err(ClientError::Unavailable { .. }))).then_some(Judging);
        let recovered =
            recovered.unwrap_or_else(|error| panic!("acknowledged key {key_id} at node {node}: {error}"));
        assert!(same(&recovered.secret, &deposit.secret), "key {key_id} at node {node} is another secret");
    }
}

/// Looks every key up in the replica of `node`, and compares the fingerprints. This is cheaper than
/// [`assert_all_readable`], whose reveals are audited.
pub async fn assert_all_held(cluster: &TestCluster, node: NodeId, acknowledged: &[Kept]) {
    /// How many lookups are under way at once.
    const AT_ONCE: usize = 16;
    let client = cluster.client("auditor", &[node]);
    let lookups = acknowledged.iter().map(|(_, receipt)| {
        let client = client.clone();
        async move {
            let request = FindRequest { key_id_prefix: receipt.key_id.to_string(), ..FindRequest::default() };
            let found = client.find(&request).await.expect("a local read");
            let _judging = Judging;
            assert_eq!(found.freshness.expect("said").node, node);
            let fingerprints: Vec<_> = found.keys.into_iter().map(|key| key.fingerprint).collect();
            assert_eq!(
                fingerprints,
                [receipt.fingerprint.to_string()],
                "key {} at node {node}",
                receipt.key_id
            );
        }
    });
    futures_util::stream::iter(lookups).buffer_unordered(AT_ONCE).collect::<()>().await;
}

/// Compares secrets that must be equal, without printing them. A difference is never caused by timing.
pub fn same(one: &Secret, other: &Secret) -> bool {
    let is_same = one.expose() == other.expose();
    if !is_same {
        eprintln!("{BROKEN}");
    }
    is_same
}
