//! The conversion of a data directory.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use strongroom_domain::callers::source::Credential;
use strongroom_domain::cluster::ClusterEvent;
use strongroom_domain::computers;
use strongroom_domain::dispatch::{Action, Command};
use strongroom_domain::salvage::unapplied::Unapplied;
use strongroom_domain::testing::{command, escrow, initialize};
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_replication::storage::{Keeper, Storage, StorageOptions};
use strongroom_store::directory::DataDir;
use strongroom_store::log::{Log, LogOptions, StoredVote};
use strongroom_store::note::NoteValue as _;
use strongroom_store::quarantine::{Cause, Quarantine, QuarantineNote, Stage};
use strongroom_store::remains::States;
use strongroom_store::watermark::{RecoveringNote, Shortfall};
use strongroom_values::ids::{DeviceId, LogPosition, RequestId, Role, Timestamp};
use strongroom_values::key_state::KeyState;
use uuid::Uuid;

use super::old_record;
use crate::agreement::{Round, Standing};
use crate::commands::{BatchedEscrow, Replaced};
use crate::{CutOver, OldEntry, convert, is_earlier};

const VOTE: StoredVote = StoredVote { term: 2, committed: true, node: 3 };
const NOW: Timestamp = Timestamp(2_000_000_000_000);
const ROUND: Round = Round { number: 1, source: 1 };

fn at(index: u64) -> LogPosition {
    LogPosition { term: 1, index }
}

fn keeper() -> Keeper {
    Keeper { has_more: |_, _, _| Ok(false), before_cut: Arc::new(|_, _, _| Ok(())) }
}

/// Writes a directory of format 3. Its log has three keys, and the last is not known to be committed.
async fn write_old(path: &Path) {
    let directory = DataDir::open_or_create(path).unwrap();
    let identity = path.join("storage.json");
    let of_today = fs::read_to_string(&identity).unwrap();
    fs::write(&identity, of_today.replace(r#""format": 4"#, r#""format": 3"#)).unwrap();
    let escrows = [1, 2, 3].map(|key| command(key, Role::Importer, Action::Escrow(escrow(key))));
    let commands = [command(0, Role::Node, initialize(1))].into_iter().chain(escrows);
    let records = (0..).zip(commands).map(|(index, command)| (at(index), old_record(&[&command])));
    let log = Log::open(&directory.log(), &LogOptions::default()).unwrap();
    log.save_vote(VOTE).await.unwrap();
    log.append(records.collect(), drop).await.unwrap();
    log.save_committed(at(2)).await.unwrap();
    log.sync().await.unwrap();
}

/// Opens the directory as a node does.
async fn start(path: &Path) -> (DataDir, Storage, Option<CutOver>) {
    let (mut directory, options) = (DataDir::open_or_create(path).unwrap(), StorageOptions::default());
    convert(&mut directory, &options, &keeper(), |_| Box::new(|_, _, _| Ok(()))).await.unwrap();
    let storage = Storage::open(&directory, options, keeper()).await.unwrap();
    let cut_over = CutOver::open(&directory, &storage).unwrap();
    (directory, storage, cut_over)
}

fn keys(storage: &Storage) -> usize {
    computers::keys_after(&storage.state_store.view().unwrap(), None, 9).unwrap().len()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_provisional_state_has_the_whole_log_and_the_old_release_keeps_its_own() {
    let root = tempfile::tempdir().unwrap();
    write_old(root.path()).await;
    let (directory, storage, cut_over) = start(root.path()).await;
    assert_eq!((keys(&storage), storage.state_store.applied().position), (3, Some(at(2))));
    assert_eq!(storage.log.vote().unwrap(), Some(StoredVote { committed: false, ..VOTE }));
    let standing = Standing { old_end: at(3), is_complete: true, is_sound: true, ..Standing::default() };
    assert_eq!(cut_over.unwrap().standing(), standing);
    assert!(directory.has_earlier_format().unwrap());
    drop((storage, directory));

    // The earlier release goes on, and the node is upgraded a second time.
    let directory = DataDir::open_or_create(root.path()).unwrap();
    let old = Storage::open(&directory, StorageOptions::default(), keeper()).await.unwrap();
    assert_eq!((old.state_store.applied().position, old.log.vote().unwrap()), (None, Some(VOTE)));
    let entries = old.log.read(0, u64::MAX, usize::MAX).await.unwrap();
    let entries = entries.iter().map(|(position, record)| (*position, &record[..]));
    assert!(is_earlier(&old.state_store.view().unwrap(), entries).unwrap());
    let record = old_record(&[&command(4, Role::Importer, Action::Escrow(escrow(4)))]);
    old.log.append(vec![(at(4), record)], drop).await.unwrap();
    old.close().await.unwrap();
    drop((old, directory));
    let (_directory, storage, cut_over) = start(root.path()).await;
    assert_eq!((keys(&storage), cut_over.unwrap().standing().old_end), (4, at(4)));
    assert!(!is_earlier(&storage.state_store.view().unwrap(), [].into_iter()).unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promise_and_a_proposal_outlast_a_restart_and_the_trail_tells_of_the_upgrade() {
    let root = tempfile::tempdir().unwrap();
    write_old(root.path()).await;
    let (directory, storage, cut_over) = start(root.path()).await;
    let cut_over = cut_over.unwrap();
    directory.commit_upgrade().unwrap();
    cut_over.promise(ROUND).unwrap();
    cut_over.hold(ROUND, cut_over.own_proposal(&storage, 1, None, NOW).unwrap()).unwrap();
    drop((storage, directory));
    // A salvage of this disk reads the proposal too.
    let states = States::read(&DataDir::open_to_read(root.path()).unwrap(), None, &mut Vec::new()).unwrap();
    assert!(states.others.iter().any(|state| state.applied.index() == 4));
    drop(states);

    let (directory, storage, cut_over) = start(root.path()).await;
    let cut_over = cut_over.unwrap();
    assert!(!directory.has_earlier_format().unwrap() && !cut_over.is_over(&storage));
    let (round, proposal) = cut_over.proposal().unwrap();
    assert_eq!((cut_over.standing().promised, round), (Some(ROUND), ROUND));
    assert_eq!(proposal.position(), Some(LogPosition { term: 3, index: 4 }));
    storage.state_store.install(proposal).await.unwrap();
    assert!(cut_over.is_over(&storage));
    drop((storage, directory));

    let (_directory, storage, cut_over) = start(root.path()).await;
    assert!(cut_over.is_none() && keys(&storage) == 3);
    let trail = AuditRecord::after(&storage.state_store.view().unwrap(), 0, 9).unwrap();
    let [.., before, last] = &trail[..] else { panic!("{trail:?}") };
    assert_eq!(
        last.event,
        AuditEvent::Cluster(ClusterEvent::ClusterUpgraded { from_level: 1, executed_again: 4 })
    );
    assert_eq!((last.previous, last.at), (before.head().hash, NOW));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_lost_entries_or_its_proposal_no_longer_vouches_for_its_log() {
    let root = tempfile::tempdir().unwrap();
    write_old(root.path()).await;
    RecoveringNote::open(&root.path().join("doubt.json")).unwrap().set(Shortfall::UNREADABLE).unwrap();
    assert!(!start(root.path()).await.2.unwrap().standing().is_complete);

    let root = tempfile::tempdir().unwrap();
    write_old(root.path()).await;
    let (directory, storage, cut_over) = start(root.path()).await;
    let proposal = cut_over.as_ref().unwrap().own_proposal(&storage, 1, None, NOW).unwrap();
    directory.commit_upgrade().unwrap();
    cut_over.unwrap().hold(ROUND, proposal.clone()).unwrap();
    drop((storage, directory));
    fs::write(proposal.path(), "damaged").unwrap();
    let standing = start(root.path()).await.2.unwrap().standing();
    assert_eq!((standing.is_complete, standing.held), (false, None));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_state_of_a_quarantined_node_is_rebuilt_before_it_is_converted() {
    let root = tempfile::tempdir().unwrap();
    write_old(root.path()).await;
    let directory = DataDir::open_or_create(root.path()).unwrap();
    let old = Storage::open(&directory, StorageOptions::default(), keeper()).await.unwrap();
    // A state that has applied the first two keys, and lacks them.
    old.state_store.apply(at(2), strongroom_store::format::Payload::Blank).unwrap();
    old.close().await.unwrap();
    let quarantine = Quarantine { cause: Cause::Differs, index: 2, since_ms: 1, stage: Stage::Waiting };
    QuarantineNote::open(&directory.quarantine()).unwrap().set(quarantine).unwrap();
    drop((old, directory));

    let (_directory, storage, cut_over) = start(root.path()).await;
    assert!(keys(&storage) == 3 && cut_over.unwrap().standing().is_sound);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_entries_waits_for_nothing() {
    let root = tempfile::tempdir().unwrap();
    write_old(root.path()).await;
    fs::remove_dir_all(root.path().join("log")).unwrap();
    let (directory, _storage, cut_over) = start(root.path()).await;
    assert!(cut_over.is_none() && !directory.has_earlier_format().unwrap());
}

#[test]
fn a_key_in_a_command_is_disputed_if_an_import_or_an_enrolled_device_has_sent_it() {
    let direct = command(1, Role::Importer, Action::Escrow(escrow(1)));
    let import = vec![BatchedEscrow { request: RequestId(Uuid::max()), escrow: escrow(2) }];
    let source = direct.source.clone().with(Credential::Device(DeviceId(Uuid::max())));
    let of_device = Command { source, ..command(3, Role::Agent, Action::Escrow(escrow(3))) };
    let record = super::framed([
        super::old_bytes(&direct, &direct.action),
        super::old_bytes(&direct, Replaced::EscrowMany(import)),
        super::old_bytes(&of_device, &of_device.action),
    ]);
    let mut found = Unapplied::default();
    OldEntry::of(at(7), &record).unwrap().collect(&mut found);
    let states = Vec::from_iter(found.keys.iter().map(|found| found.key.state));
    assert_eq!(states, [KeyState::Active, KeyState::Disputed, KeyState::Disputed]);
}
