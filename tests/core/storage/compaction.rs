//! Compaction rewrites the database while the state is being read and written.

use std::time::Duration;

use strongroom_domain::computers;
use strongroom_replication::storage::StorageOptions;
use strongroom_store::compaction::CompactionLimits;
use strongroom_store::state_store::StateStoreOptions;

use super::database::StoppedDatabase;
use super::sample;
use super::support::{Node, small, undrained, wait_until};

/// Options that run one compaction after another, in slices of a few rows.
fn always_compacting() -> StorageOptions {
    let compaction_limits = CompactionLimits {
        check_every: Duration::from_millis(1),
        floor_bytes: 0,
        times_rows: 0,
        quiet_max_bytes: 0,
        times_rows_busy: 0,
        reserve_bytes: 0,
        slice_max_bytes: 1_000,
    };
    StorageOptions {
        machine: StateStoreOptions { compaction_limits, generation_max_bytes: 1, ..undrained() },
        ..small()
    }
}

/// Which database is in use.
fn current(dir: &std::path::Path) -> u64 {
    std::fs::read_to_string(dir.join("base/current")).unwrap().trim().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_loses_nothing_under_writes_snapshots_and_readers() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), always_compacting()).await;
    for round in 0..8 {
        let number = current(dir.path());
        node.escrow(20 * round, 20 * round + 10).await;
        // Goes on reading the database that is in use now.
        let view = node.storage.state_store.view().unwrap();
        wait_until(|| current(dir.path()) > number).await;
        for escrowed in 0..20 * round + 10 {
            let key = computers::key(&view, sample::key_id(escrowed)).unwrap();
            assert!(key.is_some(), "key {escrowed} in round {round}");
        }
        drop(view);
        node.escrow(20 * round + 10, 20 * round + 20).await;
        node.assert_state();
        if round % 2 == 1 {
            node.storage.state_store.snapshot().await.unwrap();
        }
        node.storage.state_store.scrub().await.unwrap();
        // As after a kill: nothing is closed in order.
        let (expected, next) = (node.expected.clone(), node.next);
        drop(node);
        node = Node::open(dir.path(), always_compacting()).await.unwrap();
        (node.expected, node.next) = (expected, next);
        node.assert_state();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_does_not_copy_a_damaged_database() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), StorageOptions { machine: undrained(), ..small() }).await;
    node.escrow(0, 200).await;
    node.storage.close().await.unwrap();
    drop(node);
    let number = current(dir.path());
    StoppedDatabase::open(&dir.path().join(format!("base/{number}")))
        .damage(strongroom_domain::state::Table::Audit);
    let node = Node::open(dir.path(), always_compacting()).await.unwrap();
    wait_until(|| node.storage.state_store.suspicion().is_some()).await;
    let databases = || {
        let entries = std::fs::read_dir(dir.path().join("base")).unwrap();
        entries.filter(|entry| entry.as_ref().unwrap().path().is_dir()).count()
    };
    wait_until(|| databases() == 1).await;
    assert_eq!(current(dir.path()), number);
    assert!(node.storage.state_store.view().is_ok());
}
