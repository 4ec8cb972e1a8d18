//! Keys are preserved when their entries are removed from the log.

use openraft::storage::{RaftLogStorage as _, RaftStateMachine as _};
use strongroom_domain::cluster;
use strongroom_domain::computers::{self, change_key};
use strongroom_domain::corrections::Correction;
use strongroom_domain::dispatch::Action;
use strongroom_domain::keys::KeyringRecord;
use strongroom_domain::state::StateExt as _;
use strongroom_node::disk::cut_off::{CutOff, FILES_MAX};
use strongroom_node::disk::remains::Remains;
use strongroom_replication::storage::log_store::log_id;
use strongroom_replication::storage::state_machine::snapshot_of;
use strongroom_store::directory::DataDir;
use strongroom_store::format::Payload;
use strongroom_store::transaction::Transaction;
use strongroom_values::ids::{KeyId, LogPosition, Role};
use strongroom_values::key_state::KeyState;

use super::sample;
use super::support::{Node, crash_copy, small};

/// Appends the escrow of key `number` behind the applied entries, and does not commit it.
async fn append(node: &Node, term: u64, number: u64) {
    let index = node.storage.log.state().unwrap().last.unwrap().index + 1;
    node.append(LogPosition { term, index }, &[&sample::escrow(index, number)]).await;
}

/// The keys in `cut-off/` after a crash at this moment.
fn kept(dir: &std::path::Path) -> Vec<KeyId> {
    let copy = crash_copy(dir);
    let files = CutOff::of(&DataDir::open_to_read(copy.path()).unwrap()).files().unwrap();
    let files: Vec<_> = files.iter().map(|file| CutOff::read(file).unwrap()).collect();
    assert!(files.iter().all(|file| !file.keyrings.is_empty()));
    files.into_iter().flat_map(|file| file.keys).map(|offered| offered.key.id).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_are_truncated_only_after_their_keys_are_saved() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), small()).await;
    node.escrow(0, 3).await;
    for number in 3..6 {
        append(&node, 1, number).await;
    }
    let remains = Remains::read(crash_copy(dir.path()).path()).unwrap();
    assert_eq!(computers::keys_after(&remains.state, None, 9).unwrap().len(), 6, "committed or not");

    let (last, end) = (LogPosition { term: 1, index: node.next }, node.storage.log.state().unwrap().last);
    std::fs::write(dir.path().join("cut-off"), "no folder").unwrap();
    node.storage.log_store().truncate_after(Some(log_id(last))).await.unwrap_err();
    assert_eq!(node.storage.log.state().unwrap().last, end);
    std::fs::remove_file(dir.path().join("cut-off")).unwrap();
    node.storage.log_store().truncate_after(Some(log_id(last))).await.unwrap();
    assert_eq!(kept(dir.path()), [4, 5].map(sample::key_id));

    let remains = Remains::read(crash_copy(dir.path()).path()).unwrap();
    assert_eq!((remains.position, remains.unread.len()), (Some(last), 0));
    assert!(remains.unapplied.keys.iter().any(|offered| offered.key.id == sample::key_id(5)));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ending_that_is_cut_off_is_saved_unless_it_would_be_refused() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), small()).await;
    node.escrow(0, 1).await;
    let last = node.storage.log.state().unwrap().last.unwrap();
    let key = computers::key(&node.storage.state_store.view().unwrap(), sample::key_id(0)).unwrap().unwrap();
    let correct = |correction| Action::Correct(correction);
    let (machine, reason) = (key.machine, String::new());
    let entries = [
        (Role::Helpdesk, correct(Correction::Retire { machine: machine.clone(), reason: reason.clone() })),
        (Role::Officer, correct(Correction::Lose { machine, reason, at: None })),
    ];
    for (index, (role, action)) in (last.index + 1..).zip(entries) {
        let mut command = sample::escrow(index, 9);
        (command.by.role, command.by.name, command.action) = (role, "1".to_owned(), action);
        node.append(LogPosition { term: 1, index }, &[&command]).await;
    }
    node.storage.log_store().truncate_after(Some(log_id(last))).await.unwrap();
    let remains = Remains::read(crash_copy(dir.path()).path()).unwrap();
    let kinds = Vec::from_iter(remains.changes.iter().map(|lost| lost.change.kind()));
    // The loss comes again after the past, which stores the machine if the cluster lacks it.
    assert_eq!(kinds, ["machine-lost", "machine-past", "machine-lost"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_kept_before_a_snapshot_replaces_their_log() {
    let dirs = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut leader = Node::begin(dirs.0.path(), small()).await;
    leader.escrow(0, 9).await;
    let file = leader.storage.state_store.snapshot().await.unwrap();
    let mut node = Node::begin(dirs.1.path(), small()).await;
    node.escrow(0, 3).await;
    append(&node, 1, 77).await;
    let mut receiver =
        node.storage.state_store.snapshots().receive(file.bytes(), file.sha256()).await.unwrap();
    receiver.write(&file.chunk(0, usize::MAX).await.unwrap()).await.unwrap();
    let snapshot = snapshot_of(receiver.finish().await.unwrap()).unwrap();
    node.storage.state_machine().install_snapshot(&snapshot.meta, snapshot.snapshot).await.unwrap();
    assert_eq!(kept(dirs.1.path()), [sample::key_id(77)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_oldest_file_is_deleted_at_the_limit() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::begin(dir.path(), small()).await;
    let (first, folder) = (node.storage.log.state().unwrap().last.map(log_id), dir.path().join("cut-off"));
    append(&node, 2, 0).await;
    node.storage.log_store().truncate_after(first).await.unwrap();
    let oldest = std::fs::read_dir(&folder).unwrap().next().unwrap().unwrap().path();
    for number in 1..FILES_MAX {
        std::fs::copy(&oldest, oldest.with_extension(format!("z{number}.keys"))).unwrap();
    }
    append(&node, 3, 1).await;
    node.storage.log_store().truncate_after(first).await.unwrap();
    let kept = kept(dir.path());
    assert!(!oldest.exists() && kept.len() == FILES_MAX && kept.contains(&sample::key_id(1)));
}

/// A missing, emptied or damaged file of the log hides no entry of the others.
#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_log_file_hides_no_entry_of_the_others() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), small()).await;
    node.escrow(0, 90).await;
    node.storage.log.sync().await.unwrap();
    let mut chunks: Vec<_> =
        std::fs::read_dir(dir.path().join("log")).unwrap().map(|file| file.unwrap().file_name()).collect();
    chunks.retain(|name| name.to_str().unwrap().ends_with(".wal"));
    chunks.sort();
    assert!(chunks.len() > 2, "{chunks:?}");
    for content in [None, Some(&b""[..]), Some(&[7; 999])] {
        let copy = crash_copy(dir.path());
        std::fs::remove_dir_all(copy.path().join("base")).unwrap();
        let second = copy.path().join("log").join(&chunks[1]);
        content
            .map_or_else(|| std::fs::remove_file(&second), |content| std::fs::write(&second, content))
            .unwrap();
        let remains = Remains::read(copy.path()).unwrap();
        assert!(remains.lacks_entries && remains.may_hide_keys && remains.unread[0].contains(".wal"));
        assert!(computers::key(&remains.state, sample::key_id(0)).unwrap().is_some());
        let behind = remains.unapplied.keys.iter().find(|offered| offered.key.id == sample::key_id(89));
        assert_eq!(behind.unwrap().key.state, KeyState::Disputed);
    }
}

/// The new data key may be in the gap, and then only the older row opens.
#[tokio::test(flavor = "multi_thread")]
async fn rows_behind_a_gap_replace_no_key_and_no_keyring() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), small()).await;
    node.escrow(0, 90).await;
    let view = node.storage.state_store.view().unwrap();
    let (key, keyring) =
        (computers::key(&view, sample::key_id(0)).unwrap(), cluster::keyring(&view).unwrap());
    let (mut resealed, mut rows) = (key.clone().unwrap(), Transaction::over(view));
    resealed.sealed.key_version = 2;
    change_key(&mut rows, resealed.id, |stored| stored.key = resealed.clone()).unwrap();
    let machines = Vec::from_iter(
        (0..90).map(|number| computers::key_of(&rows, sample::key_id(number)).unwrap().key.machine),
    );
    for id in &machines {
        computers::change(&mut rows, id, |computer| computer.earlier_namesakes = 1).unwrap();
    }
    rows.put(&KeyringRecord { generation: 3, current_key_version: 2, age_file: vec![2] });
    let entry = (
        LogPosition { term: 1, index: node.next },
        Payload::Decision(rows.into_decision().unwrap()).encode(),
    );
    node.storage.log.append(vec![entry], drop).await.unwrap();
    node.storage.log.sync().await.unwrap();

    let copy = crash_copy(dir.path());
    std::fs::remove_dir_all(copy.path().join("base")).unwrap();
    let mut chunks = super::support::files(&copy.path().join("log"), |name| name.ends_with(".wal"));
    chunks.sort();
    std::fs::remove_file(&chunks[1]).unwrap();
    let remains = Remains::read(copy.path()).unwrap();
    assert_eq!(computers::key(&remains.state, sample::key_id(0)).unwrap(), key);
    assert_eq!(cluster::keyring(&remains.state).unwrap(), keyring);
    let beyond = remains.beyond_gaps.unwrap();
    assert_eq!(computers::key(&beyond, sample::key_id(0)).unwrap(), Some(resealed));
    // Some of them have got their numbers in the gap.
    assert!(
        machines
            .iter()
            .all(|id| computers::required(&beyond, id).is_ok_and(|own| own.earlier_namesakes == 1))
    );
}
