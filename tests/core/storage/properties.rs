//! Property tests with random sequences of operations on the store.

use proptest::prelude::*;
use strongroom_domain::computers::{self, Computer};
use strongroom_domain::dispatch::Command;
use strongroom_domain::state::memory::Memory;
use strongroom_domain::state::numbers::name_of;
use strongroom_domain::state::{self, RowsExt as _, State as _, StateExt as _};
use strongroom_replication::storage::StorageOptions;
use strongroom_rows::Tables;
use strongroom_store::format::Payload;
use strongroom_store::transaction::Transaction;
use strongroom_store::view::View;
use strongroom_values::ids::LogPosition;

use super::sample;
use super::support::{Node, assert_same, crash_copy, small, undrained};

/// More commands than an entry has here.
const ENTRY_MAX: u64 = 5;

#[derive(Debug, Clone)]
enum Step {
    Crash,
    Drain,
    /// Of so many commands.
    Entry(Vec<Given>),
    Snapshot {
        purge: bool,
    },
}

#[derive(Debug, Clone)]
enum Given {
    /// The first one of the entry once more: a retry.
    Again,
    Escrow(u64),
    Reveal(u64),
}

fn given() -> impl Strategy<Value = Given> {
    prop_oneof![
        1 => Just(Given::Again),
        20 => (0..400_u64).prop_map(Given::Escrow),
        4 => (0..400_u64).prop_map(Given::Reveal),
    ]
}

/// The commands of entry `index`.
fn commands(index: u64, entry: &[Given]) -> Vec<Command> {
    let mut commands: Vec<Command> = Vec::new();
    for (request, given) in (index * ENTRY_MAX..).zip(entry) {
        commands.push(match given {
            Given::Again if commands.is_empty() => sample::reveal(request, 0),
            Given::Again => commands[0].clone(),
            Given::Escrow(number) => sample::escrow(request, *number),
            Given::Reveal(number) => sample::reveal(request, *number),
        });
    }
    commands
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        1 => Just(Step::Crash),
        2 => Just(Step::Drain),
        24 => prop::collection::vec(given(), 1..ENTRY_MAX as usize).prop_map(Step::Entry),
        1 => any::<bool>().prop_map(|purge| Step::Snapshot { purge }),
    ]
}

async fn run(steps: Vec<Step>, generation_max_bytes: usize) {
    let mut state_store = undrained();
    state_store.generation_max_bytes = generation_max_bytes;
    let options = StorageOptions { machine: state_store, ..small() };
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), options.clone()).await;
    for step in steps {
        match step {
            Step::Crash => {
                // Entries are on the disk when they are acknowledged; how far they are committed is written a moment
                // later, and otherwise learnt from the leader, who is not here.
                node.storage.log.sync().await.unwrap();
                let copy = crash_copy(dir.path());
                let reopened = Node::open(copy.path(), options.clone()).await.unwrap();
                assert_eq!(reopened.storage.state_store.applied(), node.storage.state_store.applied());
                assert_same(&reopened.storage, &node.expected);
                reopened.storage.state_store.scrub().await.unwrap();
            }
            Step::Drain => node.storage.state_store.drain().await.unwrap(),
            Step::Entry(given) => {
                let commands = commands(node.next, &given);
                node.apply_group(&commands.iter().collect::<Vec<_>>()).await;
            }
            Step::Snapshot { purge } => {
                let file = node.storage.state_store.snapshot().await.unwrap();
                if purge {
                    node.storage.log.purge(file.position().unwrap()).await.unwrap();
                }
            }
        }
    }
    node.assert_state();
    node.storage.state_store.scrub().await.unwrap();
    pages_are_those_of_memory(&node, &node.expected);
    let expected = node.expected.clone();
    node.storage.log.sync().await.unwrap();
    drop(node);
    assert_same(&Node::open(dir.path(), options).await.unwrap().storage, &expected);
}

/// Checks lookups by prefix, page by page, across memtable and database.
fn pages_are_those_of_memory(node: &Node, expected: &Memory) {
    let view = node.storage.state_store.view().unwrap();
    for tens in 0..10 {
        let prefix = format!("PC-00{tens}").into_bytes();
        let mut after: Option<Vec<u8>> = None;
        loop {
            let page: Vec<Computer> = view.rows(&prefix, after.as_deref(), 2).unwrap();
            assert_eq!(page, expected.rows::<Computer>(&prefix, after.as_deref(), 2).unwrap());
            match page.last() {
                Some(last) => after = Some(state::Row::key(last)),
                None => break,
            }
        }
    }
    // A key before the prefix and one behind it.
    for after in [&b"A"[..], b"ZZZ"] {
        let page = |rows: &dyn state::Rows| rows.rows::<Computer>(b"PC-00", Some(after), 9).unwrap();
        assert_eq!(page(&view), page(expected));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_loses_its_number_with_its_last_row_and_the_number_is_not_given_again() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), small()).await;
    node.escrow(0, 2).await;
    let store = &node.storage.state_store;
    store.drain().await.unwrap();
    let (name, view) = (b"PC-0001", store.view().unwrap());
    let numbers =
        |rows: &dyn Tables| [1, 2, 3].map(|last| name_of(rows, &[0, 0, 0, last]).unwrap().is_some());
    let computer: Computer = view.required(name).unwrap();

    let mut rows = Transaction::over(view.clone());
    for (table, key, _) in node.expected.encoded().filter(|(_, key, _)| key.starts_with(name)) {
        assert_eq!(numbers(&rows), [true, true, false]);
        rows.remove(table, key);
    }
    assert_eq!(
        (numbers(&rows), computers::key(&rows, sample::key_id(1)).unwrap()),
        ([true, false, false], None)
    );
    rows.put(&computer);
    let entry = (LogPosition { term: 1, index: node.next }, Payload::Decision(rows.into_decision().unwrap()));
    let proposed = view.clone().after([entry.clone()]).unwrap();
    store.apply(entry.0, entry.1).unwrap();
    let check = |rows: View, expected| {
        assert_eq!(numbers(&rows), expected);
        assert_eq!(computers::key_of(&rows, sample::key_id(1)).unwrap(), computer.keys[0]);
        assert_eq!(rows.rows::<Computer>(name, None, 9).unwrap(), std::slice::from_ref(&computer));
    };
    check(view, [true, true, false]);
    check(proposed, [true, false, true]);
    check(store.view().unwrap(), [true, false, true]);
    store.drain().await.unwrap();
    check(store.view().unwrap(), [true, false, true]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn what_a_crash_leaves_is_the_state_of_a_replay(
        steps in prop::collection::vec(step(), 1..160),
        generation_max_bytes in prop_oneof![Just(usize::MAX), 1_000_usize..20_000],
    ) {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).build().unwrap();
        runtime.block_on(run(steps, generation_max_bytes));
    }
}
