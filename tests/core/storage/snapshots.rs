//! Taking, sending and installing snapshots.

use std::fs;
use std::path::Path;
use std::time::Duration;

use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine};
use strongroom_domain::computers;
use strongroom_domain::state::RowsExt as _;
use strongroom_domain::state::terms::{Hit, TermKind};
use strongroom_replication::storage::state_machine::snapshot_of;
use strongroom_replication::storage::{ErasureStep, StorageOptions};
use strongroom_store::StoreError;
use strongroom_store::format::Payload;
use strongroom_store::log::StoredVote;
use strongroom_store::scan::ScanLimits;
use strongroom_store::snapshot::{SnapshotFile, Snapshots};
use strongroom_store::state_store::StateStoreOptions;
use strongroom_values::ids::LogPosition;

use super::sample;
use super::support::{Node, assert_same, crash_copy, files, small, undrained, wait_until};

fn manual() -> StorageOptions {
    StorageOptions { machine: undrained(), ..small() }
}

async fn node_with(dir: &Path, keys: u64) -> Node {
    let mut node = Node::begin(dir, manual()).await;
    node.escrow(0, keys).await;
    node
}

/// Sends a snapshot as peers do: in chunks, with length and hash announced.
async fn transfer(file: &SnapshotFile, to: &Snapshots) -> Result<SnapshotFile, StoreError> {
    let mut receiver = to.receive(file.bytes(), file.sha256()).await?;
    loop {
        let chunk = file.chunk(receiver.received(), 1_000).await.unwrap();
        if chunk.is_empty() {
            return receiver.finish().await;
        }
        receiver.write(&chunk).await?;
    }
}

async fn install(node: &Node, file: SnapshotFile) -> std::io::Result<()> {
    let snapshot = snapshot_of(file)?;
    node.storage.state_machine().install_snapshot(&snapshot.meta, snapshot.snapshot).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_installed_snapshot_gives_the_digest_of_the_replayed_state() {
    let dirs = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let leader = node_with(dirs.0.path(), 150).await;
    let file = leader.storage.state_store.snapshot().await.unwrap();
    let learner = Node::open(dirs.1.path(), manual()).await.unwrap();
    let received = transfer(&file, learner.storage.state_store.snapshots()).await.unwrap();
    install(&learner, received).await.unwrap();
    assert_eq!(learner.storage.state_store.digest(), leader.storage.state_store.digest());
    assert_same(&learner.storage, &leader.expected);
    assert_eq!(learner.storage.state_store.snapshots().newest().unwrap().sha256(), file.sha256());
    learner.storage.state_store.scrub().await.unwrap();
    drop(learner);
    // It opens from there, although its log never held anything.
    let learner = Node::open(dirs.1.path(), manual()).await.unwrap();
    assert_same(&learner.storage, &leader.expected);
    assert_eq!(learner.storage.log.state().unwrap().last, file.position());
}

#[tokio::test(flavor = "multi_thread")]
async fn installing_replaces_the_state_and_merges_nothing() {
    let dirs = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let leader = node_with(dirs.0.path(), 150).await;
    let file = leader.storage.state_store.snapshot().await.unwrap();
    // The other one holds rows that the leader's history never had, in database and memtable.
    let mut other = Node::begin(dirs.1.path(), manual()).await;
    other.escrow(9_000, 9_020).await;
    other.storage.state_store.drain().await.unwrap();
    other.escrow(9_020, 9_040).await;
    let old = other.storage.state_store.view().unwrap();
    let received = transfer(&file, other.storage.state_store.snapshots()).await.unwrap();
    install(&other, received).await.unwrap();
    assert_same(&other.storage, &leader.expected);
    let view = other.storage.state_store.view().unwrap();
    assert_eq!(computers::key(&view, sample::key_id(9_030)).unwrap(), None);
    assert_eq!(view.position(), file.position());
    // Who was reading meanwhile reads the old state to the end.
    assert!(computers::key(&old, sample::key_id(9_010)).unwrap().is_some());
}

/// openraft's store on sled, as it was, merged a snapshot into what there was: a row that the leader had deleted
/// meanwhile came back at the node that lagged.
#[tokio::test(flavor = "multi_thread")]
async fn a_row_deleted_at_the_leader_is_gone_where_its_snapshot_is_installed() {
    let dirs = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (mut leader, lagging) = (node_with(dirs.0.path(), 1).await, node_with(dirs.1.path(), 1).await);
    // In its database: only an installation that starts empty takes it out.
    lagging.storage.state_store.drain().await.unwrap();
    let users = |node: &Node| {
        let view = node.storage.state_store.view().unwrap();
        view.rows::<Hit>(&TermKind::User.of(&[]), None, usize::MAX).unwrap()
    };
    let [first] = &users(&lagging)[..] else { panic!("the user of one key") };

    // The same machine's next key has another user, who replaces the first.
    leader.apply(&sample::escrow(leader.next, 100)).await;
    assert!(!users(&leader).contains(first));
    let file = leader.storage.state_store.snapshot().await.unwrap();
    install(&lagging, transfer(&file, lagging.storage.state_store.snapshots()).await.unwrap()).await.unwrap();
    assert!(!users(&lagging).contains(first), "deleted at the leader");
    assert_same(&lagging.storage, &leader.expected);
    drop(lagging);
    assert_same(&Node::open(dirs.1.path(), manual()).await.unwrap().storage, &leader.expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_snapshot_does_not_take_the_state_back() {
    let dirs = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let leader = node_with(dirs.0.path(), 20).await;
    let file = leader.storage.state_store.snapshot().await.unwrap();
    let mut ahead = node_with(dirs.1.path(), 30).await;
    let received = transfer(&file, ahead.storage.state_store.snapshots()).await.unwrap();
    install(&ahead, received).await.unwrap();
    ahead.assert_state();
    // It is kept as a snapshot, since the log may now be purged up to it.
    assert_eq!(ahead.storage.state_store.snapshots().newest().unwrap().position(), file.position());
    ahead.storage.log.purge(file.position().unwrap()).await.unwrap();
    ahead.storage.log.sync().await.unwrap();
    let copy = crash_copy(dirs.1.path());
    fs::remove_dir_all(copy.path().join("base")).unwrap();
    assert_same(&Node::open(copy.path(), manual()).await.unwrap().storage, &ahead.expected);
    // An older one than the newest is not.
    let newest = ahead.storage.state_store.snapshot().await.unwrap();
    let received = transfer(&file, ahead.storage.state_store.snapshots()).await.unwrap();
    install(&ahead, received).await.unwrap();
    assert_eq!(ahead.storage.state_store.snapshots().newest().unwrap().sha256(), newest.sha256());
    ahead.escrow(30, 35).await;
    ahead.assert_state();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_damaged_anywhere_is_refused_and_the_old_state_stays() {
    let dirs = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let leader = node_with(dirs.0.path(), 10).await;
    let file = leader.storage.state_store.snapshot().await.unwrap();
    let bytes = file.chunk(0, usize::MAX).await.unwrap();
    let other = node_with(dirs.1.path(), 5).await;
    let snapshots = other.storage.state_store.snapshots();
    // Every byte takes too long to install; every byte is tried against the hash, and some positions all the way.
    for position in 0..bytes.len() {
        let mut damaged = bytes.to_vec();
        damaged[position] ^= 1 << (position % 8);
        let mut receiver = snapshots.receive(file.bytes(), file.sha256()).await.unwrap();
        receiver.write(&damaged).await.unwrap();
        assert!(matches!(receiver.finish().await, Err(StoreError::Snapshot { .. })), "byte {position}");
    }
    for length in [0, 1, 11, 12, 40, bytes.len() / 2, bytes.len() - 1] {
        let mut receiver = snapshots.receive(file.bytes(), file.sha256()).await.unwrap();
        receiver.write(&bytes[..length]).await.unwrap();
        assert!(matches!(receiver.finish().await, Err(StoreError::Snapshot { .. })), "{length} bytes");
    }
    let mut receiver = snapshots.receive(file.bytes(), file.sha256()).await.unwrap();
    receiver.write(&bytes).await.unwrap();
    assert!(matches!(receiver.write(&[0]).await, Err(StoreError::Snapshot { .. })));
    drop(receiver);
    other.assert_state();
    assert!(files(&dirs.1.path().join("snapshots"), |_| true).is_empty(), "nothing is left of them");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_damaged_after_it_was_received_is_refused_and_the_old_state_stays() {
    let dirs = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let leader = node_with(dirs.0.path(), 30).await;
    let file = leader.storage.state_store.snapshot().await.unwrap();
    let mut other = node_with(dirs.1.path(), 5).await;
    for position in [20, 200, 2_000, file.bytes() as usize / 2, file.bytes() as usize - 40] {
        let received = transfer(&file, other.storage.state_store.snapshots()).await.unwrap();
        let mut bytes = fs::read(received.path()).unwrap();
        bytes[position] ^= 4;
        fs::write(received.path(), bytes).unwrap();
        let error = other.storage.state_store.install(received).await.err();
        assert!(
            matches!(error, Some(StoreError::Snapshot { .. } | StoreError::Io { .. })),
            "{position}: {error:?}"
        );
        other.assert_state();
        other.escrow(other.next, other.next + 1).await;
        other.assert_state();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_go_on_while_a_snapshot_is_taken_and_are_not_in_it() {
    let dir = tempfile::tempdir().unwrap();
    let state_store = StateStoreOptions { view_patience: Duration::from_secs(60), ..undrained() };
    let mut node = Node::begin(dir.path(), StorageOptions { machine: state_store, ..small() }).await;
    node.escrow(0, 300).await;
    let before = node.storage.state_store.applied().position;
    // A reader holds the snapshot back for as long as it takes to write.
    let reader = node.storage.state_store.view().unwrap();
    let state_store = node.storage.state_store.clone();
    let snapshot = tokio::spawn(async move { state_store.snapshot().await.unwrap() });
    wait_until(|| node.storage.state_store.stats().unwrap().overlay_generations > 0).await;
    node.escrow(300, 400).await;
    assert!(!snapshot.is_finished());
    drop(reader);
    let file = snapshot.await.unwrap();
    assert_eq!(file.position(), before);
    node.assert_state();
    let other = tempfile::tempdir().unwrap();
    let replica = Node::open(other.path(), manual()).await.unwrap();
    let received = transfer(&file, replica.storage.state_store.snapshots()).await.unwrap();
    install(&replica, received).await.unwrap();
    let index = file.position().unwrap().index;
    let mut replayed = Node::begin(&other.path().join("replayed"), manual()).await;
    replayed.escrow(0, index).await;
    assert_same(&replica.storage, &replayed.expected);
    assert_eq!(replica.storage.state_store.digest(), replayed.storage.state_store.digest());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_that_holds_a_snapshot_back_delays_it_and_stops_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let state_store = StateStoreOptions { view_patience: Duration::from_millis(10), ..undrained() };
    let mut node = Node::begin(dir.path(), StorageOptions { machine: state_store, ..small() }).await;
    node.escrow(0, 20).await;
    let reader = node.storage.state_store.view().unwrap();
    let mut state_machine = node.storage.state_machine();
    let mut builder = state_machine.get_snapshot_builder().await;
    // The builder asks first, so it was refused when the second is.
    let (built, ()) = tokio::join!(builder.build_snapshot(), async {
        let second = node.storage.state_store.snapshot().await;
        assert!(matches!(second.err(), Some(StoreError::Busy)));
        drop(reader);
    });
    assert_eq!(built.unwrap().snapshot.position(), node.storage.state_store.applied().position);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_snapshot_keeps_the_previous_one_and_blocks_no_entry() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = node_with(dir.path(), 20).await;
    let first = node.storage.state_store.snapshot().await.unwrap();
    node.escrow(20, 40).await;
    let (folder, away) = (dir.path().join("snapshots"), dir.path().join("away"));
    fs::rename(&folder, &away).unwrap();
    let mut state_machine = node.storage.state_machine();
    let mut builder = state_machine.get_snapshot_builder().await;
    assert_eq!(builder.build_snapshot().await.unwrap().snapshot.position(), first.position());
    node.escrow(40, 50).await;
    node.assert_state();
    fs::rename(&away, &folder).unwrap();
    let second = builder.build_snapshot().await.unwrap().snapshot;
    assert_eq!(second.position(), node.storage.state_store.applied().position);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_is_refused_without_disk_space_for_its_database() {
    let dir = tempfile::tempdir().unwrap();
    let snapshots = Snapshots::open(dir.path()).unwrap();
    let half = snapshots.free_bytes().unwrap() / 2;
    assert!(matches!(snapshots.receive(half, [0; 32]).await.err(), Some(StoreError::Snapshot { .. })));
    assert!(snapshots.receive(1_000, [0; 32]).await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_newest_snapshot_is_kept_and_one_that_is_open_stays_readable() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = node_with(dir.path(), 20).await;
    let first = node.storage.state_store.snapshot().await.unwrap();
    let again = node.storage.state_store.snapshot().await.unwrap();
    assert_eq!(first.path(), again.path(), "nothing was applied since: there is nothing to write");
    node.escrow(20, 40).await;
    let second = node.storage.state_store.snapshot().await.unwrap();
    let left = files(&dir.path().join("snapshots"), |_| true);
    assert_eq!(left, [second.path().to_owned()]);
    assert_eq!(first.chunk(0, usize::MAX).await.unwrap().len() as u64, first.bytes());
    // One that nobody has open goes a little at a time, under another name.
    drop(second);
    node.escrow(40, 60).await;
    let second = node.storage.state_store.snapshot().await.unwrap();
    let folder = dir.path().join("snapshots");
    assert_eq!(files(&folder, |name| !name.ends_with(".old")), [second.path().to_owned()]);
    wait_until(|| files(&folder, |_| true) == [second.path().to_owned()]).await;
    // What a crash left half written, or half removed, is gone at the next start, and a damaged one is not taken.
    let copy = crash_copy(dir.path());
    let folder = copy.path().join("snapshots");
    fs::write(folder.join("half.tmp"), b"STRG").unwrap();
    fs::write(folder.join("half.old"), b"STRG").unwrap();
    fs::write(folder.join(format!("{:020}-{:020}-00.snapshot", 999, 1)), b"STRGSNAP").unwrap();
    let snapshots = Snapshots::open(&folder).unwrap();
    assert_eq!(snapshots.newest().unwrap().position(), second.position());
    assert_eq!(files(&folder, |name| name.ends_with(".tmp") || name.ends_with(".old")).len(), 0);
    assert_eq!(files(&folder, |name| name.ends_with(".damaged")).len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_at_any_step_of_an_installation_leaves_the_old_or_the_new_state() {
    let dirs = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let leader = node_with(dirs.0.path(), 60).await;
    let file = leader.storage.state_store.snapshot().await.unwrap();
    let lagging = node_with(dirs.1.path(), 10).await;
    lagging.storage.log.sync().await.unwrap();
    let before = crash_copy(dirs.1.path());

    // Killed while the rows were loaded: an unfinished database beside the one in use.
    let loading = crash_copy(before.path());
    let current = fs::read_to_string(before.path().join("base/current")).unwrap();
    let next = (current.trim().parse::<u64>().unwrap() + 1).to_string();
    fs::create_dir(loading.path().join("base").join(&next)).unwrap();
    fs::write(loading.path().join("base").join(&next).join("db"), b"half").unwrap();
    assert_same(&Node::open(loading.path(), manual()).await.unwrap().storage, &lagging.expected);
    assert!(!loading.path().join("base").join(&next).exists());

    // Killed after the file got its name, before the new database came into use, or before the log was purged.
    let named = crash_copy(before.path());
    fs::copy(file.path(), named.path().join("snapshots").join(file.path().file_name().unwrap())).unwrap();
    assert_same(&Node::open(named.path(), manual()).await.unwrap().storage, &leader.expected);

    install(&lagging, transfer(&file, lagging.storage.state_store.snapshots()).await.unwrap()).await.unwrap();
    let installed = crash_copy(dirs.1.path());
    let reopened = Node::open(installed.path(), manual()).await.unwrap();
    assert_same(&reopened.storage, &leader.expected);
    assert_eq!(reopened.storage.log.state().unwrap().last, file.position());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_uncommitted_tail_of_another_term_yields_to_an_installed_snapshot() {
    let dirs = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let leader = node_with(dirs.0.path(), 60).await;
    let file = leader.storage.state_store.snapshot().await.unwrap();
    for tail in [20, 61, 90] {
        let dir = dirs.1.path().join(tail.to_string());
        let lagging = node_with(&dir, 10).await;
        let entries = (lagging.next..=tail)
            .map(|index| (LogPosition { term: 9, index }, Payload::Blank.encode()))
            .collect::<Vec<_>>();
        lagging.storage.log.append(entries, drop).await.unwrap();
        lagging.storage.log.sync().await.unwrap();
        // Crashed after the installation, before openraft purged the log.
        install(&lagging, transfer(&file, lagging.storage.state_store.snapshots()).await.unwrap())
            .await
            .unwrap();
        let copy = crash_copy(&dir);
        let reopened = Node::open(copy.path(), manual()).await.unwrap();
        assert_eq!(reopened.storage.log.state().unwrap().last, file.position(), "tail up to {tail}");
        assert_same(&reopened.storage, &leader.expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_before_a_snapshot_is_bounded_by_entries_and_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let node = node_with(dir.path(), 300).await;
    let storage = &node.storage;
    assert_eq!(storage.next_cut(0).unwrap(), None, "there is no snapshot");
    let snapshot = storage.state_store.snapshot().await.unwrap().position().unwrap();
    let since = |index| storage.log.bytes_since(index).unwrap();
    let floor = storage.policy.floor_bytes;
    assert!(since(None) > 3 * floor, "{} bytes of log", since(None));
    let cut = async |keep_entries| {
        let mut cuts = Vec::new();
        while let Some(index) = storage.next_cut(keep_entries).unwrap() {
            storage.log.purge(LogPosition { term: 1, index }).await.unwrap();
            cuts.push(index);
        }
        cuts
    };
    // More entries than there are: bytes bound it.
    let by_bytes = cut(1_000_000).await;
    let kept = since(by_bytes.last().copied()) - since(Some(snapshot.index));
    assert!(by_bytes.len() > 3 && kept < floor && kept > floor / 4, "{by_bytes:?}, {kept} bytes are kept");
    assert_eq!(cut(3).await.last(), Some(&(snapshot.index - 3)));
    assert_eq!(cut(3).await, [0; 0]);
    assert_eq!(storage.log.state().unwrap().last, Some(snapshot));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_takes_the_log_before_it_off_the_disk_and_no_crash_meanwhile_loses_a_key() {
    let has_secret = |dir: &Path| {
        let chunks = files(dir, |name| name.ends_with(".wal"));
        let is_secret = |bytes: &[u8]| bytes == [4; 80];
        chunks.iter().any(|chunk| fs::read(chunk).unwrap().windows(80).any(is_secret))
    };
    // With one open chunk, and with several closed ones.
    for keys in [2, 100] {
        let mut dir = tempfile::tempdir().unwrap();
        let mut node = node_with(dir.path(), keys).await;
        // A member whose log has no vote doubts that log after a restart, and keeps it.
        node.storage.log.save_vote(StoredVote { term: 1, committed: true, node: 1 }).await.unwrap();
        let erasure = node.storage.state_store.applied().position.unwrap();
        let unapplied = LogPosition { index: erasure.index + 1, ..erasure };
        assert_eq!(node.storage.next_erasure_step(unapplied).unwrap(), None);
        assert!(has_secret(dir.path()));
        let mut steps = Vec::new();
        while let Some(step) = node.storage.next_erasure_step(erasure).unwrap() {
            steps.push(step);
            assert!(steps.len() < 50, "{steps:?}");
            let (log, state_store) = (node.storage.log.clone(), node.storage.state_store.clone());
            match step {
                ErasureStep::FillChunk => log.fill_chunk().await.unwrap(),
                ErasureStep::Snapshot => drop(state_store.snapshot().await.unwrap()),
                ErasureStep::Purge(index) => {
                    assert!(index <= state_store.snapshots().newest().unwrap().position().unwrap().index);
                    log.purge(LogPosition { term: 1, index }).await.unwrap();
                }
            }
            // Writes go on between the steps. A reveal of a stored key would write its row again.
            node.apply(&sample::reveal(node.next, keys)).await;
            log.sync().await.unwrap();
            let (copy, expected) = (crash_copy(dir.path()), node.expected.clone());
            drop((log, state_store));
            node = Node::open(copy.path(), manual()).await.unwrap();
            (dir, node.expected) = (copy, expected);
            node.assert_state();
        }
        assert_eq!(steps.iter().filter(|step| **step == ErasureStep::Snapshot).count(), 1, "{steps:?}");
        // The second sync comes after the removal of files that the first has queued.
        node.storage.log.sync().await.unwrap();
        node.storage.log.sync().await.unwrap();
        assert!(!has_secret(dir.path()), "{steps:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn with_few_writes_and_many_restarts_the_log_is_still_truncated() {
    let dir = tempfile::tempdir().unwrap();
    let mut expected = {
        let node = Node::begin(dir.path(), manual()).await;
        node.expected.clone()
    };
    let mut most = 0;
    let mut snapshots = 0;
    for restart in 0..120 {
        let mut node = Node::open(dir.path(), manual()).await.unwrap();
        node.expected = expected;
        node.escrow(restart * 3, restart * 3 + 3).await;
        if node.storage.snapshot_is_due().unwrap() {
            let file = node.storage.state_store.snapshot().await.unwrap();
            node.storage.log.purge(file.position().unwrap()).await.unwrap();
            node.storage.log.sync().await.unwrap();
            snapshots += 1;
            assert!(!node.storage.snapshot_is_due().unwrap());
        }
        most = most.max(node.storage.log.bytes_on_disk().unwrap());
        node.assert_state();
        expected = node.expected.clone();
    }
    assert!(snapshots >= 2, "{snapshots} snapshots");
    // Half of the state (some hundred KiB), the floor, and two chunks.
    assert!(most < 160 * 1024, "{most} bytes of log");
}

/// Snapshots are taken while entries are applied at full speed, each in its own generation. Each snapshot must be of
/// one index, whatever is sealed while it flushes the memtable and reads the database. An inconsistent snapshot would
/// stop the node, as a damaged database does.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_snapshot_taken_under_writes_is_consistent() {
    let dir = tempfile::tempdir().unwrap();
    let scan_limits = ScanLimits { slice_max_rows: 7, rest_max: Duration::ZERO, ..ScanLimits::default() };
    let state_store =
        StateStoreOptions { generation_max_bytes: 1, scan_limits, ..StateStoreOptions::default() };
    let node = Node::begin(dir.path(), StorageOptions { machine: state_store, ..small() }).await;
    let state_store = node.storage.state_store.clone();
    let (first, done) = (node.next, std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false)));
    let writer = std::thread::spawn({
        let (state_store, done) = (state_store.clone(), done.clone());
        move || {
            let mut next = first;
            while !done.load(std::sync::atomic::Ordering::Acquire) {
                super::support::apply_unlogged(&state_store, next, &sample::escrow(next, next)).unwrap();
                next += 1;
            }
        }
    });
    for _ in 0..30 {
        let file = state_store.snapshot().await.unwrap();
        let received = transfer(&file, &Snapshots::open(&dir.path().join("checked")).unwrap()).await.unwrap();
        assert_eq!(received.position(), file.position());
    }
    done.store(true, std::sync::atomic::Ordering::Release);
    writer.join().unwrap();
    state_store.scrub().await.unwrap();
}
