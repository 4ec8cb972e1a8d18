//! Several objects of a source under one computer's name. Every test imports its rows in both orders, as one file and as
//! several, and then once more.

use strongroom_domain::computers;
use strongroom_values::deposit::RowNotes;

use super::*;

/// The keys of Ada and of Ben after the import of `rows`.
#[track_caller]
fn assert_ties(rows: impl Fn(&Cluster) -> Vec<Row>, expected: [&[u128]; 2]) {
    for (is_reversed, is_one_file) in [(false, true), (true, true), (false, false), (true, false)] {
        let mut cluster = Cluster::new();
        let mut rows = rows(&cluster);
        if is_reversed {
            rows.reverse();
        }
        for night in 0..2 {
            for file in rows.chunks(if is_one_file { rows.len() } else { 1 }) {
                cluster.import(file.to_vec());
            }
            let ties = [ADA, BEN].map(|person| cluster.keys_of(person));
            assert_eq!(ties, expected, "night {night}, reversed: {is_reversed}, one file: {is_one_file}");
        }
    }
}

fn key(cluster: &Cluster, key: u128, days_old: u64) -> Row {
    Row::key(PC, key).made_at(cluster.days_ago(days_old))
}

#[test]
fn only_the_object_with_the_newest_key_ties() {
    assert_ties(
        |at| vec![key(at, 1, 90).object(7).user(ADA), key(at, 2, 9).object(8).user(BEN)],
        [&[], &[2]],
    );
    assert_ties(
        |at| vec![key(at, 1, 90).object(7).user(BEN), key(at, 2, 9).object(8).user(BEN)],
        [&[], &[2]],
    );
}

/// The computer has joined the directory again, without being wiped.
#[test]
fn a_key_of_two_objects_ties_only_a_user_whom_both_name() {
    assert_ties(|at| vec![key(at, 1, 9).object(7).user(ADA), key(at, 1, 9).object(8).user(BEN)], [&[], &[]]);
    assert_ties(|at| vec![key(at, 1, 9).object(7).user(BEN), key(at, 1, 9).object(8).user(BEN)], [&[], &[1]]);
}

#[test]
fn an_object_without_keys_may_be_the_disk_of_another() {
    assert_ties(|at| vec![key(at, 1, 9).object(7).user(ADA), Row::list(PC, &[BEN]).object(8)], [&[], &[]]);
    assert_ties(|at| vec![key(at, 1, 9).object(7).user(BEN), Row::list(PC, &[BEN]).object(8)], [&[], &[1]]);
}

#[test]
fn an_object_without_users_may_be_the_disk_of_another() {
    assert_ties(|at| vec![key(at, 1, 9).object(7).user(ADA), Row::list(PC, &[]).object(8)], [&[], &[]]);
    assert_ties(|at| vec![key(at, 1, 9).object(7).user(ADA), key(at, 1, 9).object(8)], [&[], &[]]);
}

#[test]
fn a_contested_user_is_a_proposal_until_their_object_gets_a_new_key() {
    let mut cluster = Cluster::new();
    cluster.import([key(&cluster, 1, 9).object(7).user(ADA), Row::list(PC, &[BEN]).object(8)]);
    assert_eq!(cluster.why(ADA, 1), Reason::Proposed);
    cluster.wait(2);
    cluster.import([key(&cluster, 2, 1).object(7).user(ADA), Row::list(PC, &[BEN]).object(8)]);
    assert_eq!([ADA, BEN].map(|person| cluster.keys_of(person)), [vec![2], vec![]]);
}

#[test]
fn an_object_without_keys_contests_only_keys_from_before_its_creation() {
    for (days_old, expected) in [(90, vec![1]), (2, vec![])] {
        let mut cluster = Cluster::new();
        cluster.import([key(&cluster, 1, 9).object(7).user(ADA)]);
        let notes = RowNotes { object_since: Some(cluster.days_ago(days_old)), ..RowNotes::default() };
        cluster.import_with(notes, [Row::list(PC, &[BEN]).object(8)]);
        assert_eq!([ADA, BEN].map(|person| cluster.keys_of(person)), [expected, vec![]]);
    }
}

#[test]
fn a_disabled_object_retires_no_computer_that_another_shows_in_use() {
    let (mut cluster, disabled) =
        (Cluster::new(), RowNotes { is_retired: Some(true), ..RowNotes::default() });
    let (old, new) = (key(&cluster, 1, 9).object(7), Row::list(PC, &[BEN]).object(8));
    let is_retired = |cluster: &Cluster| {
        computers::required(cluster.state(), &PC.parse().unwrap()).unwrap().access.life.retirement().is_some()
    };
    cluster.import([new.clone()]);
    cluster.import_with(disabled, [old]);
    assert!(!is_retired(&cluster));
    cluster.import_with(disabled, [new]);
    assert!(is_retired(&cluster));
}

#[test]
fn the_next_owner_is_tied_once_the_key_of_the_new_object_arrives() {
    let mut cluster = Cluster::new();
    let old = key(&cluster, 1, 90).object(7).user(ADA);
    cluster.import([old.clone()]);
    cluster.import([old.clone(), Row::list(PC, &[BEN]).object(8)]);
    cluster.import([old, key(&cluster, 2, 0).object(8).user(BEN)]);
    assert_eq!([ADA, BEN].map(|person| cluster.keys_of(person)), [vec![], vec![2]]);
}

#[test]
fn a_former_user_stays_contested_after_the_next_one_has_gone() {
    let mut cluster = Cluster::new();
    let stale = key(&cluster, 1, 9).object(7).user(ADA);
    cluster.import([stale.clone(), Row::list(PC, &[ADA]).object(8)]);
    assert_eq!(cluster.keys_of(ADA), [1]);
    cluster.import([Row::list(PC, &[BEN]).object(8)]);
    assert!(cluster.remove_user(PC, BEN));
    cluster.import([stale]);
    assert_eq!(cluster.keys_of(ADA), NOTHING);
}

#[test]
fn an_undo_takes_back_a_tie_that_its_import_had_left_uncontested() {
    let mut cluster = Cluster::new();
    cluster.import([Row::list(PC, &[BEN]).object(8)]);
    let wrong = cluster.import([Row::list(PC, &[ADA]).object(8)]);
    cluster.import([key(&cluster, 1, 9).object(7).user(ADA)]);
    assert_eq!(cluster.keys_of(ADA), [1]);
    cluster.undo(wrong, &[]);
    assert_eq!(cluster.keys_of(ADA), NOTHING);
}

#[test]
fn an_object_contests_nothing_once_all_its_imports_are_undone() {
    let mut cluster = Cluster::new();
    let real = key(&cluster, 1, 90).object(7).user(ADA);
    cluster.import([real.clone()]);
    let wrong = [2, 3].map(|number| (cluster.import([key(&cluster, number, 9).object(8)]), number));
    for (import, number) in wrong {
        cluster.undo(import, &[number]);
    }
    cluster.import([real]);
    assert_eq!(cluster.keys_of(ADA), [1]);
}
