//! What the rows of an import make and end.

use strongroom_values::deposit::{Renaming, RowNotes};

use super::*;

#[test]
fn a_row_that_contradicts_an_officer_ends_the_tie_and_makes_only_a_proposal() {
    let mut cluster = Cluster::new();
    cluster.import([Row::key(PC, 1)]);
    assert!(cluster.add_user(PC, BEN));
    cluster.import([Row::key(PC, 1).user(ADA)]);
    assert_eq!((cluster.why(ADA, 1), cluster.keys_of(BEN)), (Reason::Proposed, vec![]));
}

#[test]
fn a_row_whose_importer_does_not_vouch_for_its_user_makes_a_proposal_and_is_still_a_hand_over() {
    let mut cluster = adas_imported_pc();
    let notes = RowNotes { only_proposes: true, ..RowNotes::default() };
    cluster.import_with(notes, [Row::key(PC, 1).user(ADA)]);
    assert_eq!(cluster.keys_of(ADA), [1]);
    cluster.import_with(notes, [Row::key(PC, 1).user(TECH)]);
    assert_eq!((cluster.why(TECH, 1), cluster.keys_of(ADA)), (Reason::Proposed, vec![]));
}

#[test]
fn the_enroller_is_no_proposal_once_the_source_names_the_owner() {
    let mut cluster = Cluster::new();
    cluster.import([Row::list(PC, &[TECH]), Row::key(PC, 1).object(7)]);
    assert_eq!(cluster.why(TECH, 1), Reason::Proposed);
    cluster.import([Row::list(PC, &[ADA]).object(7)]);
    assert!(matches!(cluster.why(TECH, 1), Reason::Ended(EndCause::NewerImport, _)));
    assert_eq!(cluster.keys_of(ADA), [1]);
}

/// Otherwise two nightly imports would change the computer's users every night.
#[test]
fn a_repeated_object_leaves_the_proposal_of_a_later_list() {
    let (mut cluster, object) = (Cluster::new(), [Row::key(PC, 1).object(7).user(ADA)]);
    cluster.import(object.clone());
    cluster.import([Row::list(PC, &[BEN])]);
    cluster.import(object);
    assert_eq!((cluster.why(BEN, 1), cluster.keys_of(ADA)), (Reason::Proposed, vec![1]));
}

#[test]
fn an_objects_new_key_waits_until_the_source_names_its_user_again() {
    let mut cluster = Cluster::new();
    cluster.import([Row::key(PC, 1).object(7).user(ADA)]);
    cluster.import([Row::key(PC, 2).object(7)]);
    assert_eq!(cluster.keys_of(ADA), NOTHING);
    cluster.import([Row::list(PC, &[BEN]).object(7)]);
    assert_eq!(cluster.keys_of(BEN), [2]);
}

#[test]
fn an_old_file_does_not_give_an_objects_former_user_its_new_key() {
    let (mut cluster, old) = (Cluster::new(), [Row::list(PC, &[ADA]).object(7), Row::key(PC, 1).object(7)]);
    cluster.import(old.clone());
    cluster.import([Row::list(PC, &[BEN]).object(7), Row::key(PC, 2).object(7)]);
    assert_eq!(cluster.keys_of(BEN), [2]);
    cluster.import(old);
    assert_eq!(cluster.keys_of(ADA), NOTHING);
}

#[test]
fn a_row_that_names_another_user_is_a_hand_over_which_an_old_file_does_not_reverse() {
    let mut cluster = adas_imported_pc();
    cluster.import([Row::key(PC, 1).user(BEN)]);
    assert_eq!((cluster.keys_of(ADA), cluster.keys_of(BEN)), (vec![], vec![1]));
    cluster.import([Row::key(PC, 1).user(ADA)]);
    assert_eq!(cluster.keys_of(ADA), NOTHING);
}

/// A file lists `keys` under `pc-2`, which the cluster takes for the new name of [`PC`]. Its keys were 1 and the newer 2.
fn renamed_by(keys: &[u128]) -> Cluster {
    let mut cluster = Cluster::new();
    let rows = [(1, 200), (2, 100)].map(|(key, age)| Row::key(PC, key).made_at(cluster.days_ago(age)));
    cluster.import(rows);
    let notes = RowNotes { rename: Renaming::Now, ..RowNotes::default() };
    cluster.import_with(notes, keys.iter().map(|key| Row::key("pc-2", *key)));
    cluster.wait(1);
    cluster
}

fn purge(cluster: &mut Cluster) -> bool {
    let machine = cluster.machine("pc-2");
    cluster
        .order(Action::Correct(Correction::Retire { machine: machine.clone(), reason: "sold".to_owned() }));
    cluster.wait(1000);
    cluster.try_order(Action::Correct(Correction::Purge { machine, all_keys: true }))
}

#[test]
fn one_misfiled_key_neither_gives_away_nor_loses_the_other_keys_of_its_computer() {
    let mut cluster = renamed_by(&[1]);
    assert!(cluster.refusal_to_add("pc-2", BEN).contains("key accept"));
    assert_eq!(cluster.keys_of(BEN), NOTHING);
    assert!(!purge(&mut cluster) && cluster.key(2).is_some());
}

#[test]
fn a_file_that_lists_all_keys_under_the_new_name_renames_the_computer() {
    let mut cluster = renamed_by(&[1, 2]);
    assert!(cluster.add_user("pc-2", BEN));
    assert_eq!(cluster.keys_of(BEN), [2]);
    assert!(purge(&mut cluster));
}

#[test]
fn a_purge_spares_a_record_in_which_two_people_had_their_own_keys() {
    for (first_owner, is_lost, is_purged) in [(ADA, false, false), (ADA, true, false), (BEN, false, true)] {
        let mut cluster = Cluster::new();
        cluster.import([Row::key("pc-2", 1).user(first_owner), Row::key("pc-2", 2).user(BEN)]);
        assert!(!is_lost || cluster.lose("pc-2"));
        assert_eq!(purge(&mut cluster), is_purged);
    }
}

#[test]
fn a_removed_user_gets_nothing_under_a_name_that_is_linked_later() {
    let mut cluster = adas_imported_pc();
    let renamed = Person("ada.king", ADA.1);
    assert!(cluster.remove_user(PC, ADA));
    cluster.import([Row::key(PC, 1).user(renamed)]);
    cluster.import_accounts(&[(ADA, true)]);
    cluster.import_accounts(&[(renamed, true)]);
    assert_eq!(cluster.keys_of(renamed), NOTHING);
}

#[test]
fn a_file_that_swaps_the_users_of_two_keys_ends_both_ties() {
    let mut cluster = Cluster::new();
    cluster.import([Row::key(PC, 1).user(ADA), Row::key(PC, 2).user(BEN)]);
    assert!(cluster.gives(BEN, 2));
    cluster.import([Row::key(PC, 1).user(BEN), Row::key(PC, 2).user(ADA)]);
    assert_eq!([cluster.gives(ADA, 1), cluster.gives(BEN, 2)], [false; 2]);
}

#[test]
fn a_tie_that_a_row_contradicts_is_explained_by_that_row() {
    let mut cluster = Cluster::new();
    cluster.import([Row::key(PC, 1).user(ADA), Row::key(PC, 2).user(TECH)]);
    cluster.import([Row::key(PC, 1).user(BEN)]);
    assert!(matches!(cluster.why(ADA, 1), Reason::Ended(EndCause::NewerImport, _)));
}

#[test]
fn the_object_of_a_wiped_disk_does_not_tie_its_key_again_under_the_users_new_name() {
    let (mut cluster, renamed) = (Cluster::new(), Person("ada.king", ADA.1));
    cluster.import([Row::key(PC, 1).object(7).user(ADA)]);
    cluster.import([Row::key(PC, 2).object(8).user(BEN)]);
    cluster.import([Row::list(PC, &[renamed]).object(7)]);
    assert_eq!([ADA, renamed, BEN].map(|user| cluster.keys_of(user)), [vec![], vec![], vec![2]]);
}

#[test]
fn a_new_key_that_ties_nobody_leaves_its_user_proposed() {
    let mut cluster = adas_imported_pc();
    let mut other = Pc::new(PC, 3, Enrolment::SharedKey);
    assert!(cluster.connect(&mut other));
    cluster.work(&other, BEN, 1);
    cluster.import([Row::key(PC, 2).user(ADA)]);
    assert_eq!((cluster.why(ADA, 2), cluster.keys_of(ADA)), (Reason::Proposed, vec![]));
}

#[test]
fn an_undo_ends_the_ties_of_a_key_that_it_filed_under_the_wrong_object() {
    for is_undo_lost in [false, true] {
        let mut cluster = Cluster::new();
        cluster.import([Row::key(PC, 1)]);
        let wrong = cluster.import([Row::key(PC, 1).object(7)]);
        cluster.import([Row::list(PC, &[BEN]).object(7)]);
        assert_eq!(cluster.keys_of(BEN), [1]);
        let backup = cluster.back_up();
        cluster.undo(wrong, &[1]);
        if is_undo_lost {
            let disk = cluster.restore(&backup);
            cluster.salvage(&disk, false);
            cluster.resume_ties();
        }
        assert_eq!(cluster.keys_of(BEN), NOTHING);
        cluster.import([Row::list(PC, &[BEN]).object(7)]);
        assert_eq!(cluster.keys_of(BEN), NOTHING);
    }
}

#[test]
fn an_undo_takes_back_its_ties_and_proposes_the_users_whom_it_had_replaced() {
    let mut cluster = adas_imported_pc();
    let import = cluster.import([Row::key(PC, 1).user(BEN)]);
    cluster.undo(import, &[1]);
    assert_eq!((cluster.why(ADA, 1), cluster.keys_of(BEN)), (Reason::Proposed, vec![]));
    cluster.import([Row::key(PC, 1).user(ADA)]);
    assert_eq!(cluster.keys_of(ADA), [1]);
}

#[test]
fn both_users_of_a_shared_computer_keep_its_key_night_after_night() {
    let mut cluster = Cluster::new();
    let keys = [(1, 90), (2, 9)].map(|(key, age)| Row::key(PC, key).made_at(cluster.days_ago(age)));
    let file = Vec::from_iter(keys.iter().flat_map(|row| [ADA, BEN].map(|user| row.clone().user(user))));
    for night in 0..3 {
        cluster.import(file.clone());
        assert_eq!([ADA, BEN].map(|person| cluster.keys_of(person)), [[2], [2]], "night {night}");
        cluster.wait(1);
    }
}

#[test]
fn a_source_that_changes_to_a_barred_user_shows_a_hand_over_but_one_that_keeps_them_does_not() {
    let row = |user| Row::key(PC, 1).object(7).user(user);
    let mut cluster = Cluster::new();
    cluster.import([row(ADA)]);
    cluster.wait(1);
    assert!(cluster.remove_user(PC, ADA) && cluster.add_user(PC, BEN));
    for file in [vec![row(BEN), row(ADA)], vec![row(ADA), row(BEN)], vec![row(BEN)]] {
        cluster.wait(1);
        cluster.import(file);
        assert_eq!((cluster.keys_of(ADA), cluster.keys_of(BEN)), (vec![], vec![1]));
    }
    cluster.wait(1);
    cluster.import([row(ADA)]);
    assert_eq!((cluster.keys_of(ADA), cluster.keys_of(BEN)), (vec![], vec![]));
}

#[test]
fn an_undone_change_of_user_is_not_held_against_the_next_holder() {
    let mut cluster = adas_imported_pc();
    cluster.wait(1);
    assert!(cluster.remove_user(PC, ADA) && cluster.add_user(PC, BEN));
    cluster.import([Row::key(PC, 1).user(ADA)]);
    cluster.wait(1);
    let wrong = cluster.import([Row::key(PC, 1).user(TECH)]);
    cluster.undo(wrong, &[1]);
    assert!(cluster.add_user(PC, BEN));
    cluster.wait(1);
    cluster.import([Row::key(PC, 1).user(ADA)]);
    assert_eq!((cluster.keys_of(ADA), cluster.keys_of(BEN)), (vec![], vec![1]));
}
