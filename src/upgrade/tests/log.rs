//! The conversion of a log with commands.

use std::fs;

use strongroom_domain::apply::unapplied::Unapplied;
use strongroom_domain::command::{Action, BatchedEscrow, Command};
use strongroom_domain::latest::Credential;
use strongroom_domain::reports::lookup;
use strongroom_domain::state::memory::Memory;
use strongroom_domain::testing::{command, escrow, initialize};
use strongroom_store::directory::DataDir;
use strongroom_store::format::Payload;
use strongroom_store::log::{Log, LogOptions, StoredVote};
use strongroom_store::snapshot::Snapshots;
use strongroom_store::state_store::{StateStore, StateStoreOptions};
use strongroom_values::ids::{DeviceId, LogPosition, RequestId, Role};
use strongroom_values::key_state::KeyState;
use uuid::Uuid;

use super::old_record;
use crate::log::ASIDE;
use crate::{OldEntry, convert_log, has_old_entries, take_over};

const VOTE: StoredVote = StoredVote { term: 2, committed: true, node: 3 };

fn at(index: u64) -> LogPosition {
    LogPosition { term: 1, index }
}

fn open(directory: &DataDir) -> (Log, StateStore) {
    let log = Log::open(&directory.log(), &LogOptions::default()).unwrap();
    let (snapshots, options) =
        (Snapshots::open(&directory.snapshots()).unwrap(), StateStoreOptions::default());
    let state = StateStore::open(&directory.database(), &options, snapshots, &log, |_, _, _| Ok(false));
    (log, state.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn committed_commands_go_into_a_snapshot_and_the_others_stay_uncommitted_as_decisions() {
    let root = tempfile::tempdir().unwrap();
    let directory = DataDir::open_or_create(root.path()).unwrap();
    let identity = root.path().join("storage.json");
    let of_today = fs::read_to_string(&identity).unwrap();
    fs::write(&identity, of_today.replace(r#""format": 4"#, r#""format": 3"#)).unwrap();
    // The last two escrow the same key, so the last depends on an entry that is not committed.
    let escrows = [1, 2, 3, 3]
        .into_iter()
        .zip(1..)
        .map(|(key, id)| command(id, Role::Importer, Action::Escrow(escrow(key))));
    let commands = Vec::from_iter([command(0, Role::Node, initialize(1))].into_iter().chain(escrows));
    let (log, state) = open(&directory);
    let records = (0..).zip(&commands).map(|(index, command)| (at(index), old_record(&[command])));
    log.save_vote(VOTE).await.unwrap();
    log.append(records.collect(), drop).await.unwrap();
    log.save_committed(at(2)).await.unwrap();
    fs::create_dir(root.path().join(ASIDE)).unwrap();
    fs::write(root.path().join(ASIDE).join("of an interrupted conversion"), "").unwrap();

    assert!(has_old_entries(&log).unwrap());
    take_over(&directory).unwrap();
    assert_eq!(fs::read_to_string(&identity).unwrap(), of_today);
    convert_log(&directory, &log, &state).await.unwrap();
    state.close().await.unwrap();
    drop((log, state));
    assert!(!root.path().join(ASIDE).exists());
    fs::remove_dir_all(directory.database()).unwrap();

    let (log, state) = open(&directory);
    assert!(!has_old_entries(&log).unwrap());
    assert_eq!((state.applied().position, log.vote().unwrap()), (Some(at(2)), Some(VOTE)));
    assert!(log.committed().unwrap() <= Some(at(2)));
    for (position, record) in log.read(3, u64::MAX, usize::MAX).await.unwrap() {
        state.apply(position, Payload::decode(&record).unwrap()).unwrap();
    }
    let mut expected = Memory::new();
    for (index, command) in (0..).zip(&commands) {
        command.apply(&mut expected, at(index)).unwrap();
    }
    let keys = lookup::keys_after(&state.view().unwrap(), None, 9).unwrap();
    assert_eq!((keys.len(), state.applied_index()), (3, 4));
    assert_eq!(keys, expected.all().unwrap());
    assert_eq!(state.applied().rows, expected.encoded().count() as u64);
}

#[test]
fn a_key_in_a_command_is_disputed_if_an_import_or_an_enrolled_device_has_sent_it() {
    let direct = command(1, Role::Importer, Action::Escrow(escrow(1)));
    let import = vec![BatchedEscrow { request: RequestId(Uuid::max()), escrow: escrow(2) }];
    let source = direct.source.clone().with(Credential::Device(DeviceId(Uuid::max())));
    let of_device = Command { source, ..command(3, Role::Agent, Action::Escrow(escrow(3))) };
    let record = old_record(&[&direct, &command(2, Role::Importer, Action::EscrowMany(import)), &of_device]);
    let mut found = Unapplied::default();
    OldEntry::of(at(7), &record).unwrap().collect(&mut found);
    let states = Vec::from_iter(found.keys.iter().map(|found| found.key.state));
    assert_eq!(states, [KeyState::Active, KeyState::Disputed, KeyState::Disputed]);
}
