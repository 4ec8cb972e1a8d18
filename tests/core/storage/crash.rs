//! Crashes, power loss and damage.

use std::fs;
use std::path::Path;
use std::time::Duration;

use strongroom_domain::dispatch::Reply;
use strongroom_domain::state::{State as _, Table};
use strongroom_domain::testing::apply;
use strongroom_replication::storage::StorageOptions;
use strongroom_store::StoreError;
use strongroom_store::directory::DataDir;
use strongroom_store::format::Payload;
use strongroom_store::log::StoredVote;
use strongroom_store::state_store::StateStoreOptions;
use strongroom_store::transaction::Transaction;
use strongroom_values::ids::LogPosition;

use super::database::StoppedDatabase;
use super::sample;
use super::support::{
    Node, apply_unlogged, assert_same, copy_tree, crash_copy, decided, files, small, undrained, wait_until,
};

fn manual() -> StorageOptions {
    StorageOptions { machine: undrained(), ..small() }
}

#[tokio::test(flavor = "multi_thread")]
async fn unflushed_state_is_replayed_from_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), manual()).await;
    node.escrow(0, 50).await;
    let expected = node.expected.clone();
    drop(node);
    assert_same(&Node::open(dir.path(), manual()).await.unwrap().storage, &expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_generation_that_is_not_full_reaches_the_database_by_itself() {
    let dir = tempfile::tempdir().unwrap();
    let machine = StateStoreOptions { drain_every: Duration::from_millis(100), ..undrained() };
    let mut node = Node::begin(dir.path(), StorageOptions { machine, ..small() }).await;
    node.escrow(0, 50).await;
    wait_until(|| node.storage.state_store.stats().unwrap().overlay_rows == 0).await;
    node.assert_state();
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_clean_close_the_database_has_the_whole_log() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), manual()).await;
    node.escrow(0, 50).await;
    let digest = node.storage.state_store.digest();
    node.storage.close().await.unwrap();
    assert!(matches!(node.storage.state_store.view().err(), Some(StoreError::Closed)));
    let expected = node.expected.clone();
    drop(node);
    let witness = fs::read_to_string(dir.path().join("base/witness")).unwrap();
    assert!(witness.contains("\"clean\":true"), "{witness}");
    // Opened without openraft's start, which would apply the log again: the database alone has it all.
    let data = DataDir::open_or_create(dir.path()).unwrap();
    let storage = strongroom_node::disk::open(&data, manual()).await.unwrap();
    assert_eq!(storage.state_store.applied().position, storage.log.state().unwrap().last);
    assert_eq!(storage.state_store.applied_index(), 50);
    assert_eq!(storage.state_store.digest(), digest);
    assert_same(&storage, &expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_between_flush_and_snapshot_loses_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), manual()).await;
    node.escrow(0, 30).await;
    node.storage.state_store.drain().await.unwrap();
    node.escrow(30, 60).await;
    node.storage.log.sync().await.unwrap();
    let drained = crash_copy(dir.path());
    node.storage.state_store.snapshot().await.unwrap();
    let snapshot = crash_copy(dir.path());
    for copy in [drained, snapshot] {
        let reopened = Node::open(copy.path(), manual()).await.unwrap();
        assert_same(&reopened.storage, &node.expected);
        assert_eq!(reopened.storage.state_store.digest(), node.storage.state_store.digest());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_database_is_rebuilt_from_snapshot_and_log() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), manual()).await;
    node.escrow(0, 200).await;
    let snapshot = node.storage.state_store.snapshot().await.unwrap();
    node.storage.log.purge(snapshot.position().unwrap()).await.unwrap();
    node.escrow(200, 250).await;
    node.storage.close().await.unwrap();
    let expected = node.expected.clone();
    drop(node);
    let before = fs::read_to_string(dir.path().join("base/current")).unwrap();
    // A database cut short may come up as it was earlier, which is no damage: then it is used or replaced.
    let damages: [(Damage, bool, &str); 3] = [
        (overwrite_database, true, "overwritten"),
        (cut_database, false, "cut"),
        (remove_database, true, "removed"),
    ];
    for (damage, is_found, name) in damages {
        let copy = crash_copy(dir.path());
        // As after a power loss: the database does not count as cleanly closed.
        fs::remove_file(copy.path().join("base/witness")).unwrap();
        damage(&copy.path().join("base"));
        let reopened = Node::open(copy.path(), manual()).await.unwrap();
        assert_same(&reopened.storage, &expected);
        reopened.storage.state_store.scrub().await.unwrap();
        drop(reopened);
        if is_found {
            assert_eq!(set_aside(&copy.path().join("base")), 1, "{name}");
            let after = fs::read_to_string(copy.path().join("base/current")).unwrap();
            assert_ne!(after, before, "{name}: another database is in use");
        }
    }
}

type Damage = fn(&std::path::Path);

/// How many databases were moved aside.
fn set_aside(base: &std::path::Path) -> usize {
    fs::read_dir(base)
        .unwrap()
        .filter(|entry| entry.as_ref().unwrap().file_name().to_string_lossy().starts_with("damaged-"))
        .count()
}

fn databases(base: &std::path::Path) -> Vec<std::path::PathBuf> {
    let found = files(base, |name| name == "db");
    assert!(!found.is_empty());
    found
}

fn overwrite_database(base: &std::path::Path) {
    for file in databases(base) {
        let mut bytes = fs::read(&file).unwrap();
        let middle = bytes.len() / 2;
        bytes[..middle].fill(0x5a);
        fs::write(&file, bytes).unwrap();
    }
}

fn cut_database(base: &std::path::Path) {
    for file in databases(base) {
        let bytes = fs::read(&file).unwrap();
        fs::write(&file, &bytes[..bytes.len() / 3]).unwrap();
    }
}

fn remove_database(base: &std::path::Path) {
    for file in files(base, |name| name != "current") {
        fs::remove_file(file).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn applied_state_is_kept_when_the_log_has_lost_its_entries() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), manual()).await;
    node.escrow(0, 20).await;
    let mut expected = node.expected.clone();
    // A quorum has the next entries, so they are applied and drained; this node's own log never got them.
    let last = node.next + 4;
    for index in node.next..=last {
        let command = sample::escrow(index, index);
        apply_unlogged(&node.storage.state_store, index, &command).unwrap();
        apply(&mut expected, LogPosition { term: 1, index }, &command).unwrap();
    }
    node.storage.state_store.drain().await.unwrap();
    node.storage.close().await.unwrap();
    drop(node);
    // Shorter, and then gone altogether: the last copy may be here.
    for _ in 0..2 {
        let node = Node::open(dir.path(), manual()).await.unwrap();
        let position = Some(LogPosition { term: 1, index: last });
        assert_eq!(node.storage.log.state().unwrap().last, position);
        assert_eq!(node.storage.state_store.snapshots().newest().unwrap().position(), position);
        assert_same(&node.storage, &expected);
        node.storage.close().await.unwrap();
        drop(node);
        fs::remove_dir_all(dir.path().join("log")).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_log_that_lost_acknowledged_data_makes_a_node_recovering() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), manual()).await;
    let vote = |term| StoredVote { term, committed: true, node: 1 };
    node.storage.log.save_vote(vote(1)).await.unwrap();
    node.escrow(0, 20).await;
    let reopened = async |dir: &Path| {
        let node = Node::open(dir, manual()).await.unwrap();
        (node.storage.doubt.current().map(|lack| (lack.found.index, lack.promised.index)), node)
    };
    // Truncated by a leader of a later term, and purged for a snapshot.
    node.storage.log.save_vote(vote(2)).await.unwrap();
    node.storage
        .log
        .append(vec![(LogPosition { term: 1, index: node.next }, Payload::Blank.encode())], drop)
        .await
        .unwrap();
    node.storage.log.truncate_after(Some(LogPosition { term: 1, index: node.next - 1 })).await.unwrap();
    drop(node);
    let (shortfall, node) = reopened(dir.path()).await;
    assert_eq!(shortfall, None);
    let snapshot = node.storage.state_store.snapshot().await.unwrap().position().unwrap();
    node.storage.log.purge(LogPosition { index: snapshot.index - 5, ..snapshot }).await.unwrap();
    node.storage.log.sync().await.unwrap();
    drop(node);
    let (shortfall, node) = reopened(dir.path()).await;
    assert_eq!(shortfall, None);
    let older = crash_copy(dir.path());
    let position = LogPosition { term: 2, index: snapshot.index + 1 };
    node.storage.log.append(vec![(position, Payload::Blank.encode())], drop).await.unwrap();
    node.storage.log.sync().await.unwrap();
    drop(node);

    // The log alone is of an earlier time.
    let log = dir.path().join("log");
    fs::remove_dir_all(&log).unwrap();
    fs::create_dir(&log).unwrap();
    copy_tree(&older.path().join("log"), &log);
    let copy = crash_copy(dir.path());
    let (shortfall, node) = reopened(dir.path()).await;
    assert_eq!(shortfall, Some((snapshot.index, snapshot.index + 1)));
    drop(node);
    assert_eq!(reopened(dir.path()).await.0, shortfall, "until it is lifted");
    // All of it is a copy: who knows when its files were copied.
    assert_eq!(reopened(copy.path()).await.0, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_database_and_snapshot_a_purged_log_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), manual()).await;
    node.escrow(0, 20).await;
    let snapshot = node.storage.state_store.snapshot().await.unwrap();
    node.storage.log.purge(snapshot.position().unwrap()).await.unwrap();
    node.storage.close().await.unwrap();
    drop(node);
    fs::remove_file(snapshot.path()).unwrap();
    fs::remove_dir_all(dir.path().join("base")).unwrap();
    let error = Node::open(dir.path(), manual()).await.err().unwrap();
    assert!(matches!(error, StoreError::Unrecoverable { purged: Some(20), snapshot: None }), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_that_cannot_be_rebuilt_is_not_moved_aside() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), manual()).await;
    node.escrow(0, 20).await;
    let snapshot = node.storage.state_store.snapshot().await.unwrap();
    node.storage.log.purge(snapshot.position().unwrap()).await.unwrap();
    node.storage.close().await.unwrap();
    drop(node);
    fs::remove_file(snapshot.path()).unwrap();
    let base = dir.path().join("base");
    fs::remove_file(base.join("witness")).unwrap();
    overwrite_database(&base);
    let error = Node::open(dir.path(), manual()).await.err().unwrap();
    assert!(matches!(error, StoreError::Unrecoverable { .. }), "{error}");
    assert_eq!(set_aside(&base), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_temporarily_inaccessible_database_is_used_again() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), manual()).await;
    node.escrow(0, 20).await;
    node.storage.close().await.unwrap();
    let expected = node.expected.clone();
    drop(node);
    let base = dir.path().join("base");
    let database = databases(&base).remove(0);
    let hidden = database.with_extension("hidden");
    fs::rename(&database, &hidden).unwrap();
    // What sled meets is neither a missing nor a damaged file: opening a folder to write is an error of its own.
    fs::create_dir(&database).unwrap();
    let error = Node::open(dir.path(), manual()).await.err().unwrap();
    assert!(matches!(error, StoreError::Base(_)), "{error}");
    assert_eq!(set_aside(&base), 0);
    fs::remove_dir(&database).unwrap();
    fs::rename(&hidden, &database).unwrap();
    assert_same(&Node::open(dir.path(), manual()).await.unwrap().storage, &expected);
    assert_eq!(set_aside(&base), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_that_does_not_follow_the_last_one_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), manual()).await;
    node.escrow(0, 5).await;
    let (state_store, next) = (node.storage.state_store.clone(), node.next);
    for (term, index) in [(1, next + 1), (1, next - 1), (0, next), (2, next - 1)] {
        let state_store = state_store.clone();
        let apply = move || state_store.apply(LogPosition { term, index }, Payload::Blank);
        let error = tokio::task::spawn_blocking(apply).await.unwrap().unwrap_err();
        assert!(matches!(error, StoreError::Entry { .. }), "{error}");
    }
    node.assert_state();
    node.escrow(5, 6).await;
    node.assert_state();
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_changed_on_disk_are_found_by_a_scrub_and_healed_by_reopening() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), manual()).await;
    node.escrow(0, 20).await;
    node.storage.state_store.scrub().await.unwrap();
    node.storage.close().await.unwrap();
    let expected = node.expected.clone();
    drop(node);
    {
        let database = databases(&dir.path().join("base"))[0].parent().unwrap().to_owned();
        let stopped = StoppedDatabase::open(&database);
        let (last, _) = stopped.rows().pop_last().unwrap();
        stopped.change(|rows| {
            if let Some(value) = rows.get_mut(&last) {
                *value.last_mut().unwrap() ^= 1;
            }
        });
    }
    let node = Node::open(dir.path(), manual()).await.unwrap();
    assert!(matches!(node.storage.state_store.scrub().await.err(), Some(StoreError::Damaged(_))));
    // Nothing is built on it any more, and no snapshot spreads it.
    assert!(node.storage.state_store.snapshot().await.is_err());
    let state_store = node.storage.state_store.clone();
    let applied = tokio::task::spawn_blocking(move || {
        state_store.apply(LogPosition { term: 1, index: 1_000 }, Payload::Blank).err()
    });
    assert!(matches!(applied.await.unwrap(), Some(StoreError::Stopped(_))));
    // Nor does an orderly stop vouch for it.
    assert!(matches!(node.storage.close().await, Err(StoreError::Stopped(_))));
    drop(node);
    let node = Node::open(dir.path(), manual()).await.unwrap();
    assert_same(&node.storage, &expected);
    node.storage.state_store.scrub().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_applying_cannot_read_is_healed_by_reopening() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), manual()).await;
    node.escrow(0, 200).await;
    let (expected, position) = (node.expected.clone(), LogPosition { term: 1, index: node.next });
    let mut removal = Transaction::over(node.storage.state_store.view().unwrap());
    expected.encoded().for_each(|(table, key, _)| removal.remove(table, key));
    let entry = Payload::Decision(removal.into_decision().unwrap());
    node.storage.close().await.unwrap();
    drop(node);
    StoppedDatabase::open(databases(&dir.path().join("base"))[0].parent().unwrap()).damage(Table::Audit);
    let node = Node::open(dir.path(), manual()).await.unwrap();
    let error = node.storage.state_store.apply(position, entry.clone()).unwrap_err();
    assert!(error.is_of_the_database(), "{error:?}");
    let error = node.storage.state_store.apply(position, entry).unwrap_err();
    assert!(matches!(error, StoreError::Stopped(_)), "{error:?}");
    assert!(matches!(node.storage.close().await, Err(StoreError::Stopped(_))));
    drop(node);
    assert_same(&Node::open(dir.path(), manual()).await.unwrap().storage, &expected);
}

/// Its index would lack keys, and the node would deny that they exist.
#[tokio::test(flavor = "multi_thread")]
async fn a_database_with_a_damaged_block_of_computers_is_rebuilt_at_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), manual()).await;
    node.escrow(0, 100).await;
    let expected = node.expected.clone();
    node.storage.close().await.unwrap();
    drop(node);
    StoppedDatabase::open(databases(&dir.path().join("base"))[0].parent().unwrap()).damage(Table::Computer);
    assert_same(&Node::open(dir.path(), manual()).await.unwrap().storage, &expected);
}

/// If a replica took the leader's digest, their comparison would find nothing.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_overwrites_a_damaged_row_gets_another_digest() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (mut leader, mut node) =
        (Node::begin(dirs[0].path(), manual()).await, Node::begin(dirs[1].path(), manual()).await);
    leader.escrow(0, 1).await;
    node.escrow(0, 1).await;
    node.storage.close().await.unwrap();
    drop(node);
    StoppedDatabase::open(databases(&dirs[1].path().join("base"))[0].parent().unwrap())
        .change(|rows| rows.values_mut().for_each(|value| *value = b"\xff".to_vec()));
    let node = Node::open(dirs[1].path(), manual()).await.unwrap();
    let digests = || [&leader, &node].map(|node| node.storage.state_store.digest());
    assert_eq!(digests()[0], digests()[1]);
    let position = LogPosition { term: 1, index: leader.next };
    let (entry, _) = leader.append(position, &[&sample::reveal(9, 0)]).await;
    for node in [&leader, &node] {
        node.storage.state_store.apply(position, entry.clone()).unwrap();
    }
    assert_ne!(digests()[0], digests()[1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn applying_waits_while_the_memtable_is_full() {
    let dir = tempfile::tempdir().unwrap();
    let state_store =
        StateStoreOptions { overlay_max_bytes: 64 * 1024, generation_max_bytes: 8 * 1024, ..undrained() };
    let mut node = Node::begin(dir.path(), StorageOptions { machine: state_store, ..small() }).await;
    // A reader that holds on to an old state keeps the database from being written, so the memtable fills.
    let reader = node.storage.state_store.view().unwrap();
    let storage = node.storage.clone();
    let writer = tokio::spawn(async move {
        node.escrow(0, 300).await;
        node
    });
    let full = || storage.state_store.stats().unwrap().overlay_bytes >= 64 * 1024;
    wait_until(full).await;
    let bound = 64 * 1024 + 16 * 1024;
    assert!(storage.state_store.stats().unwrap().overlay_bytes < bound);
    let stuck_at = storage.state_store.applied_index();
    assert!(stuck_at < 300);
    drop(reader);
    let node = tokio::time::timeout(Duration::from_secs(60), writer).await.unwrap().unwrap();
    assert!(storage.state_store.stats().unwrap().overlay_bytes < bound);
    node.assert_state();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_takes_effect_as_a_whole_or_not_at_all() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), manual()).await;
    let (first, second) = (sample::escrow(1, 1), sample::reveal(2, 1));
    // The reveal finds the key of the same entry, and is answered to its retry with the one record that it left.
    let replies = node.apply_group(&[&first, &second, &first, &second]).await;
    assert!(matches!(&replies[0], Reply::Escrowed(escrowed) if !escrowed.already_escrowed), "{replies:?}");
    assert!(matches!(&replies[2], Reply::Escrowed(escrowed) if escrowed.already_escrowed), "{replies:?}");
    assert!(matches!(&replies[1], Reply::Revealed(_)), "{replies:?}");
    assert_eq!(replies[1], replies[3]);
    node.assert_state();

    // It was decided behind an entry that another leader has overwritten.
    let lost = LogPosition { term: 1, index: node.next };
    let view = node.storage.state_store.view().unwrap().after([(lost, Payload::Blank)]).unwrap();
    let position = LogPosition { term: 2, index: lost.index + 1 };
    let (entry, _) = decided(view, position, &[&sample::escrow(3, 3)]);
    node.storage.state_store.apply(LogPosition { term: 2, ..lost }, Payload::Blank).unwrap();
    let error = node.storage.state_store.apply(position, entry).unwrap_err();
    assert!(
        matches!(&error, StoreError::Entry { reason, .. } if reason.contains("was decided after")),
        "{error}"
    );
    node.assert_state();
    let expected = node.expected.clone();
    node.storage.log.sync().await.unwrap();
    let copy = crash_copy(dir.path());
    assert_same(&Node::open(copy.path(), manual()).await.unwrap().storage, &expected);
}
