//! After a power cut, only synced data is left. The store runs inside the test process, so that only the write under
//! test reaches the disk. `tests/nodes/nemesis` cuts the power of whole clusters.

use std::fs;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::path::{Path, PathBuf};

use strongroom_domain::callers::source::RecordedSource;
use strongroom_domain::dispatch::{Action, Command};
use strongroom_domain::reveals::journal::{DegradedReveal, JournalEvent, Knowledge};
use strongroom_node::disk::journal::{Journal, JournalError};
use strongroom_replication::storage::StorageOptions;
use strongroom_store::directory::DataDir;
use strongroom_store::log::{Log, LogOptions, StoredVote};
use strongroom_testing::loop_disk::Disk;
use strongroom_testing::skip;
use strongroom_values::ids::{KeyId, LogPosition, RequestId, Timestamp};
use uuid::Uuid;

use super::sample;
use super::support::{Node, assert_same, files, small, undrained};

/// A disk whose power can be cut, and a directory on it. `None` if this process may not mount one.
fn disk() -> Option<(tempfile::TempDir, Disk, PathBuf)> {
    let dir = tempfile::tempdir().unwrap();
    let Some(disk) = Disk::in_dir(dir.path()) else {
        skip("only root can mount the disk whose power is cut");
        return None;
    };
    let root = disk.root().join("node");
    fs::create_dir(&root).unwrap();
    // Who made the directory synced it: whatever is in it then is up to who writes there.
    fs::File::open(disk.root()).unwrap().sync_all().unwrap();
    Some((dir, disk, root))
}

async fn append(log: &Log, index: u64) {
    let (tell, told) = tokio::sync::oneshot::channel();
    let entry = (LogPosition { term: 1, index }, format!("entry {index}").into_bytes());
    log.append(vec![entry], move |result| drop(tell.send(result))).await.unwrap();
    told.await.unwrap().unwrap();
}

/// etcd #14370, hiqlite.
#[tokio::test]
async fn an_acknowledged_log_entry_survives_a_power_cut() {
    let Some((_dir, disk, root)) = disk() else { return };
    let log = Log::open(&root, &LogOptions::default()).unwrap();
    for index in 1..=40 {
        append(&log, index).await;
    }
    disk.copy();
    drop(log);
    disk.put_copy_in_place();
    let log = Log::open(&root, &LogOptions::default()).unwrap();
    let entries = log.read(0, u64::MAX, usize::MAX).await.unwrap();
    let indexes: Vec<u64> = entries.iter().map(|(position, _)| position.index).collect();
    assert_eq!(indexes, (1..=40).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_granted_vote_survives_a_power_cut() {
    let Some((_dir, disk, root)) = disk() else { return };
    let log = Log::open(&root, &LogOptions::default()).unwrap();
    let vote = StoredVote { term: 3, committed: false, node: 2 };
    log.save_vote(vote).await.unwrap();
    disk.copy();
    drop(log);
    disk.put_copy_in_place();
    assert_eq!(Log::open(&root, &LogOptions::default()).unwrap().vote().unwrap(), Some(vote));
}

#[test]
fn a_journaled_reveal_survives_a_power_cut() {
    let Some((_dir, disk, root)) = disk() else { return };
    let journal = Journal::open(&root).unwrap();
    let appended = journal.append::<(), JournalError>(|_| Ok(Ok(JournalEvent::Reveal(reveal()))));
    let entry = appended.unwrap().unwrap();
    disk.copy();
    disk.put_copy_in_place();
    assert_eq!(Journal::open(&root).unwrap().own(), [entry]);
}

fn reveal() -> DegradedReveal {
    DegradedReveal {
        request: RequestId(Uuid::from_u128(1)),
        at: Timestamp(1),
        by: "spiffe://acme/helpdesk-advanced/desk1".parse().unwrap(),
        source: RecordedSource { node: 1, address: "192.0.2.7:4000".to_owned() },
        key_id: KeyId(Uuid::from_u128(2)),
        machine: Some("PC-0001".parse().unwrap()),
        user: None,
        reason: "locked out".to_owned(),
        denied: None,
        approval: None,
        knowledge: Knowledge { position: LogPosition::default(), quorum_age_ms: None, policy_version: 0 },
    }
}

/// The purge relies on the snapshot alone, because the database was never synced.
#[tokio::test(flavor = "multi_thread")]
async fn the_snapshot_of_a_purged_log_survives_a_power_cut() {
    let Some((_dir, disk, root)) = disk() else { return };
    let options = || StorageOptions { machine: undrained(), ..small() };
    let mut node = Node::begin(&root, options()).await;
    node.escrow(0, 60).await;
    let snapshot = node.storage.state_store.snapshot().await.unwrap();
    node.storage.log.purge(snapshot.position().unwrap()).await.unwrap();
    node.escrow(60, 80).await;
    node.storage.log.sync().await.unwrap();
    disk.copy();
    let expected = node.expected.clone();
    drop((node, snapshot));
    disk.put_copy_in_place();
    forget_boot(&root);
    let node = Node::open(&root, options()).await.unwrap();
    assert_same(&node.storage, &expected);
    node.storage.state_store.scrub().await.unwrap();
}

/// A full disk stops the flush halfway. The kernel may or may not have written sled's file by then.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_power_cut_during_a_large_flush_loses_nothing() {
    const ROW_BYTES: u64 = 4_096;
    const KEYS: u64 = 1_500;
    for is_written in [false, true] {
        let Some((_dir, disk, root)) = disk() else { return };
        let options = || StorageOptions { machine: undrained(), log: LogOptions::default(), ..small() };
        let mut node = Node::begin(&root, options()).await;
        node.escrow(0, 20).await;
        node.storage.state_store.snapshot().await.unwrap();
        for first in (100..100 + KEYS).step_by(50) {
            let group: Vec<_> = (first..first + 50).map(|number| incompressible(number, ROW_BYTES)).collect();
            node.apply_group(&group.iter().collect::<Vec<_>>()).await;
        }
        node.storage.log.sync().await.unwrap();
        // Disk space for the file of the flush, and for half of its blocks.
        disk.fill_but(KEYS * ROW_BYTES * 7 / 4);
        node.storage.state_store.drain().await.unwrap_err();
        let run = files(&root, |name| name == "run").pop().expect("the run has begun");
        assert!(fs::metadata(&run).unwrap().len() > KEYS * ROW_BYTES, "its file is whole");
        if is_written {
            fs::File::open(run.with_file_name("db")).unwrap().sync_all().unwrap();
        }
        disk.copy();
        let expected = node.expected.clone();
        drop(node);
        disk.put_copy_in_place();
        disk.free_space();
        forget_boot(&root);
        if is_written {
            let data = DataDir::open_or_create(&root).unwrap();
            let storage = strongroom_node::disk::open(&data, options()).await.unwrap();
            // The log is not applied yet: the run was finished from its file.
            assert_same(&storage, &expected);
        }
        let node = Node::open(&root, options()).await.unwrap();
        assert_same(&node.storage, &expected);
        node.storage.state_store.scrub().await.unwrap();
    }
}

/// An escrow whose secret takes this many `bytes` in the database.
fn incompressible(number: u64, bytes: u64) -> Command {
    let mut command = sample::escrow(number, number);
    let Action::Escrow(escrow) = &mut command.action else { unreachable!() };
    let noise = |place| BuildHasherDefault::<DefaultHasher>::new().hash_one((number, place)).to_be_bytes();
    escrow.sealed.ciphertext = (0..bytes / 8).flat_map(noise).collect();
    command
}

/// A machine reboots after a power loss, so the database no longer counts as cleanly closed.
fn forget_boot(root: &Path) {
    if let Err(error) = fs::remove_file(root.join("base/witness")) {
        assert_eq!(error.kind(), std::io::ErrorKind::NotFound, "{error}");
    }
}
