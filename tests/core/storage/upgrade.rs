//! The log of a release up to 0.4.0, which holds commands.

use std::fs;
use std::path::Path;

use strongroom_domain::reports::lookup;
use strongroom_domain::state::memory::Memory;
use strongroom_domain::testing::logged;
use strongroom_node::disk;
use strongroom_store::directory::DataDir;
use strongroom_store::format;
use strongroom_store::log::{Log, LogOptions, StoredVote};
use strongroom_store::quarantine::{Cause, Quarantine, Stage};
use strongroom_values::ids::LogPosition;

use super::database::StoppedDatabase;
use super::sample;
use super::support::{assert_same, files, small};

/// Writes such a log with three keys, and returns the state that it comes to.
async fn write_old_log(data: &DataDir) -> Memory {
    let identity = data.path().join("storage.json");
    fs::write(&identity, fs::read_to_string(&identity).unwrap().replace(r#""format": 4"#, r#""format": 3"#))
        .unwrap();
    let (log, mut expected) = (Log::open(&data.log(), &LogOptions::default()).unwrap(), Memory::new());
    log.save_vote(StoredVote { term: 1, committed: true, node: 1 }).await.unwrap();
    let commands =
        [sample::initialize()].into_iter().chain((1..=3).map(|number| sample::escrow(number, number)));
    for (index, command) in (0..).zip(commands) {
        let (position, bytes) = (LogPosition { term: 1, index }, format::encode(&logged(&command)));
        let record = [&[1, 1][..], &(bytes.len() as u32).to_le_bytes(), &bytes].concat();
        log.append(vec![(position, record)], drop).await.unwrap();
        log.save_committed(position).await.unwrap();
        command.apply(&mut expected, position).unwrap();
    }
    log.sync().await.unwrap();
    expected
}

fn is_old(dir: &Path) -> bool {
    fs::read_to_string(dir.join("storage.json")).unwrap().contains(r#""format": 3"#)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_plan_of_a_restore_reads_an_old_log_and_leaves_it_to_its_release() {
    let dir = tempfile::tempdir().unwrap();
    let data = DataDir::open_or_create(dir.path()).unwrap();
    let expected = write_old_log(&data).await;
    let storage = disk::open_to_inspect(&data, small()).await.unwrap();
    assert_same(&storage, &expected);
    assert_eq!(storage.log.read(0, u64::MAX, usize::MAX).await.unwrap().len(), 4);
    storage.close().await.unwrap();
    drop(storage);
    assert!(is_old(dir.path()));

    assert_same(&disk::open(&data, small()).await.unwrap(), &expected);
    assert!(!is_old(dir.path()));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_state_of_a_quarantined_node_is_rebuilt_before_it_takes_the_place_of_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let data = DataDir::open_or_create(dir.path()).unwrap();
    let expected = write_old_log(&data).await;
    let storage = disk::open_to_inspect(&data, small()).await.unwrap();
    storage
        .quarantine
        .set(Quarantine { cause: Cause::Differs, index: 3, since_ms: 1, stage: Stage::Waiting })
        .unwrap();
    storage.close().await.unwrap();
    drop(storage);
    let database = files(&data.database(), |name| name == "db").remove(0);
    StoppedDatabase::open(database.parent().unwrap()).change(|rows| rows.retain(|key, _| key.len() == 1));

    let storage = disk::open(&data, small()).await.unwrap();
    assert_eq!(lookup::keys_after(&storage.state_store.view().unwrap(), None, 9).unwrap().len(), 3);
    assert_same(&storage, &expected);
}
