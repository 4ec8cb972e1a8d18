//! Replaces a wrong state with a peer's snapshot.

use std::fs;

use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine};
use strongroom_domain::testing;
use strongroom_replication::storage::StorageOptions;
use strongroom_store::StoreError;
use strongroom_store::directory::DataDir;
use strongroom_store::quarantine::{Cause, Quarantine, Stage};
use strongroom_store::replaced::{self, Replaced};
use strongroom_store::snapshot::SnapshotFile;
use strongroom_store::watermark::{RecoveringNote, Shortfall};

use super::sample;
use super::support::{Node, assert_same, copy_tree, crash_copy, small, undrained};

fn manual() -> StorageOptions {
    StorageOptions { machine: undrained(), ..small() }
}

/// A node with `keys` keys and a peer's snapshot from after the first 60 of them, received and not put to use.
async fn node_and_file(keys: u64) -> (tempfile::TempDir, Node, SnapshotFile) {
    let (own, peers) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut peer = Node::begin(peers.path(), manual()).await;
    peer.escrow(0, 60).await;
    let theirs = peer.storage.state_store.snapshot().await.unwrap();
    let mut node = Node::begin(own.path(), manual()).await;
    node.escrow(0, keys).await;
    let mut receiver =
        node.storage.state_store.snapshots().receive(theirs.bytes(), theirs.sha256()).await.unwrap();
    let all = theirs.chunk(0, usize::try_from(theirs.bytes()).unwrap()).await.unwrap();
    receiver.write(&all).await.unwrap();
    (own, node, receiver.finish().await.unwrap())
}

async fn replace(node: &Node, file: SnapshotFile) -> Result<(), StoreError> {
    let (state_store, log) = (node.storage.state_store.clone(), node.storage.log.clone());
    tokio::task::spawn_blocking(move || state_store.replace(file, &log)).await.unwrap().map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_state_continues_from_the_position_of_the_old_one() {
    let (dir, mut node, file) = node_and_file(100).await;
    // An own snapshot of the wrong state, newer than the peer's: it must not be taken again.
    let own = node.storage.state_store.snapshot().await.unwrap();
    let (before, old) = (node.storage.state_store.applied(), own.path().to_owned());
    let sha256 = file.sha256();
    replace(&node, file).await.unwrap();
    assert_eq!(node.storage.state_store.applied(), before, "position, membership, digest and milestones");
    assert_eq!(node.storage.state_store.snapshots().newest().unwrap().sha256(), sha256);
    assert!(!old.exists());
    node.storage.log.sync().await.unwrap();
    let crashed = crash_copy(dir.path());
    node.escrow(100, 120).await;
    node.assert_state();
    node.storage.state_store.scrub().await.unwrap();
    let reopened = Node::open(crashed.path(), manual()).await.unwrap();
    assert_eq!(
        reopened.storage.state_store.applied(),
        before,
        "after a crash the log is applied over it again"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_is_damaged_leaves_the_old_state() {
    let (_dir, mut node, file) = node_and_file(100).await;
    let before = node.storage.state_store.applied();
    let mut bytes = fs::read(file.path()).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(file.path(), bytes).unwrap();
    assert!(matches!(replace(&node, file).await, Err(StoreError::Snapshot { .. })));
    assert_eq!(node.storage.state_store.applied(), before);
    assert!(node.storage.state_store.snapshots().newest().is_none());
    node.escrow(100, 101).await;
    node.assert_state();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_ahead_of_the_state_or_behind_the_log_is_refused() {
    let (_dir, node, ahead) = node_and_file(40).await;
    let expected = node.expected.clone();
    assert!(matches!(replace(&node, ahead).await, Err(StoreError::Snapshot { .. })));
    assert_same(&node.storage, &expected);

    let (_dir, node, behind) = node_and_file(100).await;
    let own = node.storage.state_store.snapshot().await.unwrap();
    node.storage.log.purge(own.position().unwrap()).await.unwrap();
    assert!(matches!(replace(&node, behind).await, Err(StoreError::Snapshot { .. })));
    let expected = node.expected.clone();
    assert_same(&node.storage, &expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn while_a_state_is_replaced_nothing_is_applied_out_of_turn() {
    let (_dir, mut node, file) = node_and_file(100).await;
    let next = node.next;
    let command = sample::escrow(next, 100);
    let position = strongroom_values::ids::LogPosition { term: 1, index: next };
    let ((entry, _), state_store) =
        (node.append(position, &[&command]).await, node.storage.state_store.clone());
    let applying = tokio::task::spawn_blocking(move || state_store.apply(position, entry));
    replace(&node, file).await.unwrap();
    applying.await.unwrap().unwrap();
    testing::apply(&mut node.expected, position, &command).unwrap();
    node.assert_state();
}

/// Otherwise a node that diverges again and again would never purge its log.
#[tokio::test(flavor = "multi_thread")]
async fn a_quarantined_node_uses_a_peers_snapshot_instead_of_building_one() {
    let (_dir, node, file) = node_and_file(100).await;
    let quarantine = Quarantine { cause: Cause::Differs, index: 100, since_ms: 1, stage: Stage::Waiting };
    node.storage.quarantine.set(quarantine).unwrap();
    let mut state_machine = node.storage.state_machine();
    let mut builder = state_machine.get_snapshot_builder().await;
    let building = tokio::spawn(async move { builder.build_snapshot().await });
    let (position, sha256) = (file.position(), file.sha256());
    replace(&node, file).await.unwrap();
    let built = building.await.unwrap().unwrap();
    assert_eq!((built.snapshot.position(), built.snapshot.sha256()), (position, sha256));

    // It was told once; the next is one of the own rows, when the node is well again.
    let mut builder = state_machine.get_snapshot_builder().await;
    let building = tokio::spawn(async move { builder.build_snapshot().await });
    node.storage.state_store.drain().await.unwrap();
    assert!(
        !building.is_finished()
            && node.storage.state_store.snapshots().newest().unwrap().position() == position
    );
    node.storage.quarantine.lift().unwrap();
    let built = building.await.unwrap().unwrap();
    assert_eq!(built.snapshot.position(), node.storage.state_store.applied().position);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_of_a_quarantined_node_is_bounded() {
    let (_dir, mut node, file) = node_and_file(100).await;
    assert_eq!(node.storage.held_log().unwrap(), None, "a node that is well cuts its log");
    let quarantine = Quarantine { cause: Cause::Scrub, index: 100, since_ms: 1, stage: Stage::Waiting };
    node.storage.quarantine.set(quarantine).unwrap();
    let held = node.storage.held_log().unwrap().unwrap();
    assert!(held.bytes > 0 && !held.is_too_much());
    for more in 1.. {
        node.escrow(100 * more, 100 * (more + 1)).await;
        let now = node.storage.held_log().unwrap().unwrap();
        assert_eq!(now.max_bytes, held.max_bytes, "the bound does not grow with what is held");
        if now.is_too_much() {
            break;
        }
    }
    // The peer's snapshot takes the place of what came before it.
    let before = node.storage.held_log().unwrap().unwrap();
    replace(&node, file).await.unwrap();
    assert!(node.storage.held_log().unwrap().unwrap().bytes < before.bytes);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_gives_way_to_another_history_always_starts_with_one_of_the_two_states() {
    let (own, peers) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (mut node, mut peer) =
        (Node::begin(own.path(), manual()).await, Node::begin(peers.path(), manual()).await);
    node.escrow(0, 5).await;
    peer.escrow(100, 103).await;
    let theirs = peer.storage.state_store.snapshot().await.unwrap();
    node.storage.log.sync().await.unwrap();
    let found = node.storage.log.watermark().unwrap();
    let forked = Shortfall { promised: found, found, has_followed: true, is_forked: true };
    // A crash after the snapshot has arrived, and after each later step.
    for steps in 0..=3 {
        let crashed = crash_copy(own.path());
        let data = DataDir::open_or_create(crashed.path()).unwrap();
        fs::create_dir(data.replacement()).unwrap();
        copy_tree(theirs.path().parent().unwrap(), &data.replacement());
        let note = RecoveringNote::open(&data.recovering_note()).unwrap();
        if steps >= 1 {
            note.set(forked).unwrap();
        }
        if steps >= 2 {
            replaced::begin_anew(&data).unwrap();
        }
        if steps >= 3 {
            note.set(Shortfall { is_forked: false, ..forked }).unwrap();
        }
        strongroom_node::raft::set_aside(&data, &manual()).await.unwrap();
        assert!(!data.replacement().exists());
        assert_eq!(Replaced::all(&data).unwrap().is_empty(), steps == 0, "the old state is kept");
        drop(data);
        let started = Node::open(crashed.path(), manual()).await.unwrap();
        assert_same(&started.storage, if steps == 0 { &node.expected } else { &peer.expected });
    }
}
