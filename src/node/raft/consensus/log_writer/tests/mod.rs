mod rolling_upgrade;

use std::time::Duration;

use futures_util::future::join_all;
use strongroom_domain::callers::source::Credential;
use strongroom_domain::compliance::upload;
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::escrow::Escrow;
use strongroom_domain::keys::sources::SecretRecord;
use strongroom_domain::state::{Row as _, StateExt as _};
use strongroom_domain::{computers, testing};
use strongroom_rows::TablesMut as _;
use strongroom_store::decision::DECISION_MAX_BYTES;
use strongroom_store::transaction::Transaction;
use strongroom_values::sealed::Sealed;

use super::*;
use crate::raft::consensus::leader::encode;
use crate::raft::{Node, NodeError};
use crate::server::in_process::{Fixture, until};

tokio::task_local! {
    /// The rules of the node that this task starts, in place of those of this release.
    pub(super) static RULES: Rules;
}

fn escrow(node: &Node, escrow: Escrow) -> Undecided {
    let mut command = node.own_command(Action::Escrow(escrow));
    command.by = "spiffe://test/importer/import".parse().unwrap();
    command.source.credential = Credential::IssuedByHand;
    Undecided { bytes: encode(&command).len(), command: Arc::new(command) }
}

async fn writer_of_leader(node: &Node) -> &LogWriter {
    until("the node leads", || node.leader_in_contact() == Some(node.options().id)).await;
    &node.core.log_writer
}

/// Commits the rows that `change` writes, whatever the rules would say.
async fn commit_rows(writer: &LogWriter, change: impl Fn(&mut Transaction)) {
    let draft = async |last| {
        let Some(view) = writer.replica.storage().state_after(last).unwrap() else {
            return Ok(Draft::Behind);
        };
        let mut transaction = Transaction::over(view);
        change(&mut transaction);
        Ok(Draft::Decided(transaction.into_decision().unwrap(), ()))
    };
    writer.replica.sequencer().commit(writer.replica.raft(), draft).await.unwrap();
}

fn is_new(outcome: &Result<Committed, WriteError>) -> bool {
    matches!(outcome, Ok(Committed { reply: Reply::Escrowed(escrowed), .. }) if !escrowed.already_escrowed)
}

#[test]
fn a_group_of_escrows_is_decided_in_place_and_fewer_bytes_of_contacts_are_not() {
    let machines = |count, action| {
        let command = testing::command(1, strongroom_values::ids::Role::Importer, action);
        machines_in(&vec![Undecided { bytes: encode(&command).len(), command: Arc::new(command) }; count])
    };
    assert_eq!(machines(128, Action::Escrow(testing::escrow(1))), 128);
    let (machine, at) = (testing::machine(), testing::day(20_000));
    let contact = upload::Contact { machine, at, digest: [7; 32] };
    let contacts = Action::NoteContact(vec![contact; upload::COMPLIANCE_BATCH_MAX]);
    assert!(machines(1, contacts) > IN_PLACE_MACHINES_MAX);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_many_simultaneous_escrows_of_one_key_exactly_one_stores_it() {
    let fixture = Fixture::new(3);
    let [first, second, third] = fixture.three().await;
    let writer = writer_of_leader(&first.node).await;
    let alone = |_| writer.write(vec![escrow(&first.node, testing::escrow(1))], None);
    let outcomes = join_all((0..128).map(alone)).await.concat();
    assert_eq!(outcomes.iter().filter(|outcome| is_new(outcome)).count(), 1, "{outcomes:?}");
    let stored = computers::key(&first.node.view().unwrap(), testing::escrow(1).key_id).unwrap().unwrap();
    assert_eq!(stored.position, outcomes.into_iter().find(is_new).unwrap().unwrap().position);
    for running in [first, second, third] {
        running.stop().await;
    }
}

/// A receipt for a key that is only in the leader's log would be one for a key that may be lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_that_are_not_committed_reach_no_answer_and_no_reader() {
    let fixture = Fixture::new(3);
    let [first, second, third] = fixture.three().await;
    let (node, key_id) = (&first.node, testing::escrow(1).key_id);
    tokio::join!(second.stop(), third.stop());
    let (once, again) = (escrow(node, testing::escrow(1)), escrow(node, testing::escrow(1)));
    let term = node.vitals().term;
    let commit = |undecided: Undecided| async move {
        node.commit_in_term(term, &undecided.command, Duration::from_millis(200)).await
    };
    for outcome in [commit(once).await, commit(again).await] {
        assert!(matches!(outcome, Err(NodeError::Unconfirmed(_) | NodeError::NotLeader(_))), "{outcome:?}");
    }
    assert_eq!(computers::key(&node.view().unwrap(), key_id).unwrap(), None);
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_that_cannot_read_a_row_fails_alone_and_the_leader_goes_on() {
    let fixture = Fixture::new(3);
    let [first, second, third] = fixture.three().await;
    let writer = writer_of_leader(&first.node).await;
    let unreadable = testing::escrow(2).fingerprint.0;
    commit_rows(writer, |rows| rows.set(SecretRecord::TABLE as u8, &unreadable, &|value| value.push(0xff)))
        .await;

    let batch = [1, 2, 3].map(|number| escrow(&first.node, testing::escrow(number)));
    let outcomes = writer.write(batch.into(), None).await;
    assert!(is_new(&outcomes[0]) && is_new(&outcomes[2]), "{outcomes:?}");
    assert!(
        matches!(&outcomes[1], Err(WriteError::Undecidable(why)) if why.contains("table Secret")),
        "{outcomes:?}"
    );
    commit_rows(writer, |rows| rows.delete::<SecretRecord>(&unreadable)).await;
    for running in [first, second, third] {
        running.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_with_large_rows_becomes_several_entries_and_the_largest_entry_reaches_every_node() {
    let fixture = Fixture::new(3);
    let [first, second, third] = fixture.three().await;
    let writer = writer_of_leader(&first.node).await;
    let package = Sealed { ciphertext: vec![7; 60_000], ..testing::escrow(1).sealed };
    let large = |number| Escrow { sealed_package: Some(package.clone()), ..testing::escrow(number) };
    let outcomes =
        writer.write((1..=30).map(|number| escrow(&first.node, large(number))).collect(), None).await;
    assert!(outcomes.iter().all(is_new), "{outcomes:?}");
    let mut entries = Vec::from_iter(outcomes.into_iter().map(|outcome| outcome.unwrap().position.index));
    entries.dedup();
    assert_eq!(entries.len(), 2);

    // Removals of rows that do not exist, in a table that nobody reads.
    const ROWS: usize = 128;
    let key = |number: usize| vec![number as u8; DECISION_MAX_BYTES / ROWS - 9];
    commit_rows(writer, |rows| {
        (0..ROWS).for_each(|number| rows.unset(200, &key(number)));
        assert_eq!(rows.changed_bytes(), DECISION_MAX_BYTES);
    })
    .await;
    let index = first.node.applied();
    until("all have applied it", || [&second, &third].iter().all(|other| other.node.applied() >= index))
        .await;
    for running in [first, second, third] {
        running.stop().await;
    }
}
