use std::collections::BTreeMap;
use std::fs;

use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::*;
use strongroom_rows::Tables as _;
use strongroom_values::ids::LogPosition;
use tempfile::TempDir;

use super::*;
use crate::block::BLOCK_MAX_BYTES;
use crate::shared::{OpenDatabase, SharedState};

/// Distance between two cuts: shorter than the records.
const STEP_BYTES: usize = 24;
/// sled's file of records.
const RECORDS: &str = "db";

fn empty() -> (TempDir, Database) {
    let root = tempfile::tempdir().unwrap();
    let database = Database::open(&root.path().join("1"), 1024 * 1024).unwrap();
    database.write(&Changes::new(), &Applied::default()).unwrap();
    (root, database)
}

fn rows(rows: DatabaseRows) -> Vec<(Bytes, Bytes)> {
    rows.collect::<Result<_, _>>().unwrap()
}

fn key(number: u32) -> Bytes {
    format!("\u{7}machine-{number:06}").into()
}

fn any_change() -> impl Strategy<Value = Option<Bytes>> {
    let sizes = prop_oneof![8 => 0..200_usize, 1 => BLOCK_MAX_BYTES - 40..BLOCK_MAX_BYTES + 40];
    option::of((any::<u8>(), sizes).prop_map(|(byte, size)| vec![byte; size].into()))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn what_is_written_is_what_is_there(
        batches in vec(btree_map(0..300_u32, any_change(), 0..150), 1..8),
        asked in vec((0..300_u32, 0..300_u32), 8),
    ) {
        let (_root, database) = empty();
        let mut expected = BTreeMap::new();
        for batch in batches {
            let changes: Changes = batch.into_iter().map(|(number, change)| (key(number), change)).collect();
            database.write(&changes, &Applied::default()).unwrap();
            for (key, change) in changes {
                match change {
                    Some(value) => expected.insert(key, value),
                    None => expected.remove(&key),
                };
            }
            let all: Vec<_> = expected.clone().into_iter().collect();
            prop_assert_eq!(rows(database.rows()), all);
        }
        for (from, to) in asked {
            let (from, to) = (key(from.min(to)), key(from.max(to)));
            prop_assert_eq!(database.get(&from).unwrap(), expected.get(&from).cloned());
            let range = (Bound::Excluded(from.to_vec()), Bound::Included(to.to_vec()));
            let some: Vec<_> = expected.iter().filter(|(key, _)| **key > from && **key <= to).collect();
            let found = rows(database.range(range));
            prop_assert_eq!(found.iter().map(|(key, value)| (key, value)).collect::<Vec<_>>(), some);
        }
        prop_assert_eq!(database.applied().unwrap(), Some(Applied::default()));
    }
}

/// The number of blocks, and the bytes of rows in the largest.
fn blocks(database: &Database) -> (usize, usize) {
    let blocks: Vec<usize> = database
        .db
        .range(FIRST_ROW_KEY..)
        .map(|found| Block::unpack(&found.unwrap().1).unwrap())
        .map(|block| block.iter().map(Result::unwrap).map(|(key, value)| key.len() + value.len()).sum())
        .collect();
    (blocks.len(), blocks.into_iter().max().unwrap_or_default())
}

#[test]
fn blocks_are_cut_when_they_are_full_and_go_when_they_are_empty() {
    let (_root, database) = empty();
    let value: Bytes = vec![b'x'; 100].into();
    let filled: Changes = (0..1_000).map(|number| (key(number), Some(value.clone()))).collect();
    database.write(&filled, &Applied::default()).unwrap();
    let (count, largest) = blocks(&database);
    assert!((25..=40).contains(&count), "{count} blocks");
    assert!(largest <= BLOCK_MAX_BYTES, "{largest} bytes");
    let emptied = (10..1_000).map(|number| (key(number), None)).collect();
    database.write(&emptied, &Applied::default()).unwrap();
    assert_eq!(blocks(&database).0, 1);
    assert_eq!(rows(database.rows()).len(), 10);
    let again = Changes::from([(key(999), Some(value))]);
    database.write(&again, &Applied::default()).unwrap();
    assert_eq!(rows(database.rows()).last().map(|(key, _)| key.clone()), Some(key(999)));
}

#[test]
fn rows_that_nobody_writes_are_read_once_while_blocks_are_cut_around_them() {
    let (_root, database) = empty();
    let (kept, others): (Vec<u32>, Vec<u32>) = (0..4_000).partition(|number| number % 4 == 0);
    let value: Bytes = vec![b'x'; 100].into();
    let filled = kept.iter().map(|number| (key(*number), Some(value.clone()))).collect();
    database.write(&filled, &Applied::default()).unwrap();
    let expected: Vec<Bytes> = kept.iter().map(|number| key(*number)).collect();
    let is_kept = |key: &Bytes| filled.contains_key(key);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for round in 0..6 {
                for some in others.chunks(100) {
                    let change = (round % 2 == 0).then(|| value.clone());
                    let changes = some.iter().map(|number| (key(*number), change.clone())).collect();
                    database.write(&changes, &Applied::default()).unwrap();
                }
            }
        });
        let mut rounds = 0;
        while rounds < 3 || !writer.is_finished() {
            let read: Vec<Bytes> = rows(database.rows()).into_iter().map(|(key, _)| key).collect();
            assert!(read.is_sorted_by(|one, next| one < next), "in order, and none twice");
            assert_eq!(read.into_iter().filter(is_kept).collect::<Vec<_>>(), expected);
            rounds += 1;
        }
    });
}

/// The first `number` rows, and the state that they make up.
fn state(number: u32) -> (Changes, Applied) {
    let position = Some(LogPosition { term: 1, index: number.into() });
    let (mut changes, mut applied) = (Changes::new(), Applied { position, ..Applied::default() });
    for row in 0..number {
        let (key, value) = (Bytes::from(format!("\u{7}machine-{row:06}")), Bytes::from(vec![b'x'; 100]));
        applied.change(&key, None, Some(&value));
        changes.insert(key, Some(value));
    }
    (changes, applied)
}

/// etcd 3.5.0 to 3.5.2 saved the applied index apart from the data, and lost entries.
#[test]
fn cut_off_anywhere_a_write_is_there_with_its_position_or_not_at_all() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("1");
    let database = Database::open(&path, 1024 * 1024).unwrap();
    let records = || {
        database.write_out().unwrap();
        fs::read(path.join(RECORDS)).unwrap()
    };
    let (changes, first) = state(20);
    database.write(&changes, &first).unwrap();
    let before = records();
    let (changes, second) = state(40);
    database.write(&changes, &second).unwrap();
    let after = records();
    let differs = |at: usize| before.get(at) != after.get(at);
    let from = (0..after.len()).find(|at| differs(*at)).expect("something was written");
    let to = 1 + (0..after.len()).rfind(|at| differs(*at)).expect("something was written");

    let mut found = Vec::new();
    for cut in (from..to).step_by(STEP_BYTES).chain([to]) {
        let left = root.path().join("left");
        fs::create_dir(&left).unwrap();
        for file in fs::read_dir(&path).unwrap() {
            let file = file.unwrap();
            if file.file_type().unwrap().is_file() {
                fs::copy(file.path(), left.join(file.file_name())).unwrap();
            }
        }
        let mut torn = after.clone();
        torn[cut..].fill(0);
        fs::write(left.join(RECORDS), torn).unwrap();
        let reopened = Database::open(&left, 1024 * 1024).unwrap();
        let applied = reopened.applied().unwrap().expect("the first write is there");
        assert!(applied == first || applied == second, "{applied:?}, cut at {cut} of {from}..{to}");
        assert!(applied.describes(&reopened.recount().unwrap()), "{applied:?}, cut at {cut} of {from}..{to}");
        found.push(applied.index());
        drop(reopened);
        fs::remove_dir_all(&left).unwrap();
    }
    // Otherwise the cuts would have missed the write.
    assert_eq!((found[0], found[found.len() - 1]), (first.index(), second.index()));
}

#[test]
fn new_rows_are_looked_for_and_applied_without_reading_a_block() {
    let (_root, database) = empty();
    database.filter.complete_before(None);
    let rows = |name: &str| Changes::from([(format!("\x07{name}\0part").into(), Some("value".into()))]);
    database.write(&rows("known"), &Applied::default()).unwrap();
    let opened = OpenDatabase::new(database.clone(), Applied::default()).unwrap();
    let view = SharedState::new(opened, usize::MAX, usize::MAX).view().unwrap();
    database.db.insert(LAST_BOUND, "no block").unwrap();

    let apply = |name| view.effect(rows(name).into_iter(), Applied::default(), LogPosition::default());
    assert!(apply("new").is_ok() && view.range(7, b"new\0", None, 9).unwrap().is_empty());
    assert!(apply("known").is_err() && view.range(7, b"known\0", None, 9).is_err());
}
