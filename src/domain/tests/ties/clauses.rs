//! A short test for each clause of the rule that `cases` does not show.

use strongroom_domain::callers::reason::{EndCause, Reason};
use strongroom_domain::callers::source::Credential;
use strongroom_domain::corrections::Correction;
use strongroom_domain::dispatch::Action;
use strongroom_domain::escrow::Escrow;
use strongroom_domain::testing::identity;
use strongroom_values::ids::{DeviceId, Role};
use strongroom_values::secrets::SecretKind;

use crate::cluster::*;

mod sign_ins {
    use super::*;

    #[test]
    fn the_third_day_ties_however_often_the_user_signs_in_before() {
        let mut cluster = Cluster::new();
        let pc = cluster.install(PC, 1);
        cluster.work(&pc, ADA, 2);
        for user in [None, Some(ADA), None, Some(ADA)] {
            cluster.report(&pc, user);
        }
        assert_eq!(cluster.why(ADA, 1), Reason::TooFewDays);
        cluster.work(&pc, ADA, 1);
        assert_eq!(cluster.keys_of(ADA), [1]);
    }

    #[test]
    fn a_tie_rests_from_a_newcomers_sign_in_until_its_holders_next() {
        let (mut cluster, pc) = adas_pc();
        cluster.work(&pc, BEN, 1);
        assert_eq!((cluster.why(ADA, 1), cluster.keys_of(BEN)), (Reason::Resting, vec![]));
        cluster.work(&pc, ADA, 1);
        assert_eq!(cluster.keys_of(ADA), [1]);
    }

    #[test]
    fn people_who_take_turns_share_a_computer() {
        let (mut cluster, pc) = adas_pc();
        for user in [BEN, ADA].repeat(5) {
            cluster.work(&pc, user, 1);
        }
        for user in [BEN, ADA] {
            cluster.work(&pc, user, 1);
            assert_eq!([ADA, BEN].map(|user| cluster.keys_of(user)), [[1], [1]]);
        }
    }

    #[test]
    fn a_borrowers_tie_rests_when_the_lender_is_back() {
        let (mut cluster, pc) = adas_pc();
        assert!(cluster.add_user(PC, BEN));
        cluster.work(&pc, BEN, 2);
        cluster.work(&pc, ADA, 1);
        assert_eq!((cluster.keys_of(ADA), cluster.why(BEN, 1)), (vec![1], Reason::Resting));
    }

    #[test]
    fn a_long_absence_ends_a_tie_only_if_somebody_else_signs_in() {
        let (mut cluster, pc) = adas_pc();
        cluster.wait(200);
        assert_eq!(cluster.keys_of(ADA), [1]);
        cluster.work(&pc, BEN, 1);
        assert!(matches!(cluster.why(ADA, 1), Reason::Ended(EndCause::Lapsed, _)));
    }

    #[test]
    fn an_account_on_many_computers_gets_keys_only_from_an_officer() {
        let mut cluster = Cluster::new();
        let pc = cluster.install(PC, 1);
        visit_computers(&mut cluster, 3);
        cluster.work(&pc, TECH, 3);
        assert_eq!(cluster.keys_of(TECH), [1]);
        visit_computers(&mut cluster, 4);
        assert_eq!(cluster.why(TECH, 1), Reason::ManyComputers);
        let next = cluster.install("pc-2.corp.example", 2);
        cluster.work(&next, TECH, 5);
        assert_eq!(cluster.keys_of(TECH), NOTHING);
        assert!(cluster.add_user(PC, TECH));
        assert_eq!(cluster.keys_of(TECH), [1]);
    }

    #[test]
    fn a_removed_users_sign_ins_tie_nothing() {
        let (mut cluster, pc) = adas_pc();
        assert!(cluster.remove_user(PC, ADA));
        cluster.work(&pc, ADA, 5);
        assert_eq!(cluster.keys_of(ADA), NOTHING);
        assert!(cluster.add_user(PC, ADA));
        assert_eq!(cluster.keys_of(ADA), [1]);
    }

    #[test]
    fn a_macs_check_in_ties_its_key_at_once() {
        let mut cluster = Cluster::new();
        let fleet = (identity(Role::Importer, "macs"), Credential::Device(DeviceId::of(&[9; 32])));
        for (key, user) in [(1, ADA), (2, BEN)] {
            let (kind, user_name) = (SecretKind::FilevaultRecovery, Some(user.name()));
            cluster.send(
                &fleet,
                Action::Escrow(Escrow { kind, user: user_name, ..cluster.sealed("mac-1", key) }),
            );
            assert_eq!(cluster.keys_of(user), [key]);
            cluster.wait(1);
        }
        assert!(!cluster.gives(ADA, 2));
    }
}

mod keys {
    use super::*;

    #[test]
    fn a_rotation_passes_the_ties_on() {
        let (mut cluster, mut pc) = adas_pc();
        cluster.rotate(&mut pc, 2);
        assert_eq!(cluster.keys_of(ADA), [1, 2]);
    }

    #[test]
    fn a_rotation_does_not_wake_a_resting_tie() {
        let (mut cluster, mut pc) = adas_pc();
        cluster.work(&pc, BEN, 1);
        cluster.rotate(&mut pc, 2);
        assert_eq!(cluster.keys_of(ADA), NOTHING);
        cluster.work(&pc, BEN, 3);
        assert_eq!((cluster.keys_of(ADA), cluster.keys_of(BEN)), (vec![], vec![2]));
    }

    #[test]
    fn neither_sign_ins_nor_an_officer_tie_a_locked_drive() {
        let (mut cluster, mut pc) = adas_pc();
        pc.data = Some((2, false));
        cluster.escrow_keys(&pc);
        cluster.work(&pc, ADA, 3);
        assert_eq!(cluster.keys_of(ADA), [1, 2]);
        pc.data = Some((2, true));
        cluster.work(&pc, BEN, 5);
        assert!(cluster.add_user(PC, BEN));
        assert_eq!(cluster.keys_of(BEN), [1]);
    }

    #[test]
    fn an_impostor_that_lists_a_key_neither_gets_it_nor_takes_it_from_its_user() {
        let (mut cluster, _) = adas_pc();
        let mut impostor = cluster.install(PC, 2);
        impostor.key = 1;
        cluster.work(&impostor, BEN, 5);
        assert_eq!((cluster.keys_of(ADA), cluster.keys_of(BEN)), (vec![1], vec![]));
    }

    #[test]
    fn no_approval_is_offered_for_a_withdrawn_key_of_a_lost_computer() {
        let (mut cluster, _) = adas_pc();
        assert!(cluster.lose(PC));
        cluster.order(Action::Correct(Correction::WithdrawKey {
            key_id: key_id(1),
            reason: "wrong".to_owned(),
        }));
        assert_eq!(cluster.why(ADA, 1), Reason::Withdrawn);
    }

    #[test]
    fn reactivating_a_lost_or_retired_computer_brings_no_tie_back() {
        for is_lost in [true, false] {
            let (mut cluster, pc) = adas_pc();
            if is_lost {
                assert!(cluster.lose(PC));
            } else {
                let machine = cluster.machine(PC);
                cluster.order(Action::Correct(Correction::Retire { machine, reason: String::new() }));
            }
            assert!(cluster.reactivate(PC));
            assert_eq!(cluster.keys_of(ADA), NOTHING);
            cluster.work(&pc, ADA, 3);
            assert_eq!(cluster.keys_of(ADA), [1]);
        }
    }
}

mod officers {
    use super::*;

    #[test]
    fn an_assignment_is_refused_while_two_agents_call_under_the_name() {
        let (mut cluster, adas) = adas_pc();
        let bens = cluster.install(PC, 2);
        cluster.work(&adas, ADA, 1);
        assert!(!cluster.add_user(PC, ADA));
        cluster.work(&bens, BEN, 3);
        cluster.work(&adas, ADA, 1);
        assert_eq!([ADA, BEN].map(|user| cluster.keys_of(user)), [[1], [2]]);
    }

    #[test]
    fn an_officer_must_name_the_key_if_the_newest_may_be_another_computers() {
        let signs: [fn(&mut Cluster); 3] = [
            |cluster| _ = cluster.import([Row::list(PC, &[ADA, BEN])]),
            |cluster| _ = cluster.import([Row::key(PC, 2).user(BEN)]),
            |cluster| {
                let pc = cluster.install(PC, 2);
                cluster.work(&pc, BEN, 1);
            },
        ];
        for sign in signs {
            let mut cluster = Cluster::new();
            cluster.import(
                [(1, 300), (2, 10)].map(|(key, age)| Row::key(PC, key).made_at(cluster.days_ago(age))),
            );
            sign(&mut cluster);
            assert!(cluster.refusal_to_add(PC, ADA).contains("--key"));
            assert!(cluster.add_user_with_key(PC, ADA, 1));
            assert_eq!(cluster.keys_of(ADA), [1]);
        }
    }

    #[test]
    fn the_user_of_the_older_key_does_not_get_the_newer_without_its_id() {
        let (mut cluster, _) = adas_pc();
        cluster.install(PC, 2);
        assert!(cluster.refusal_to_add(PC, ADA).contains("--key"));
        assert!(cluster.add_user_with_key(PC, ADA, 2) && cluster.gives(ADA, 2));
    }

    #[test]
    fn a_sole_proposal_is_confirmed_for_the_newest_key_and_an_older_one_must_be_named() {
        let mut cluster = Cluster::new();
        cluster
            .import([(1, 300), (2, 10)].map(|(key, age)| Row::key(PC, key).made_at(cluster.days_ago(age))));
        cluster.import([Row::list(PC, &[BEN])]);
        assert_eq!([1, 2].map(|key| cluster.why(BEN, key)), [Reason::OlderKey, Reason::Proposed]);
        assert!(cluster.add_user(PC, BEN));
        assert_eq!((cluster.keys_of(BEN), cluster.why(BEN, 1)), (vec![2], Reason::OlderKey));
        assert!(cluster.add_user_with_key(PC, BEN, 1));
        assert_eq!(cluster.keys_of(BEN), [1]);
    }

    #[test]
    fn a_named_key_must_be_the_computers_and_leaves_the_ties_to_its_other_drives() {
        let (mut cluster, mut pc) = (Cluster::new(), Pc::new(PC, 1, Enrolment::ByHand));
        pc.data = Some((2, false));
        cluster.escrow_keys(&pc);
        cluster.import([Row::key("pc-2", 3)]);
        assert_eq!([1, 2, 3].map(|key| cluster.add_user_with_key(PC, BEN, key)), [true, true, false]);
        assert_eq!(cluster.keys_of(BEN), [1, 2]);
    }

    #[test]
    fn an_assignment_that_would_tie_nothing_is_refused_with_its_next_step() {
        let (mut lost, _) = adas_pc();
        assert!(lost.lose(PC));
        assert!(
            lost.refusal_to_add(PC, BEN).contains("machine reactivate")
                && !lost.add_user_with_key(PC, BEN, 1)
        );

        let mut undated = Cluster::new();
        undated.import([1, 2].map(|key| Row::key(PC, key)));
        assert!(undated.refusal_to_add(PC, BEN).contains("which of its system drive's keys is the newest"));

        let mut closed = adas_imported_pc();
        closed.work(&Pc::new(PC, 2, Enrolment::ByHand), BEN, 1);
        assert!(closed.refusal_to_add(PC, BEN).contains("no longer reports"));

        let mut salvaged = Cluster::new();
        let backup = salvaged.back_up();
        salvaged.import([Row::key(PC, 1)]);
        let disk = salvaged.restore(&backup);
        salvaged.salvage(&disk, true);
        assert!(salvaged.refusal_to_add(PC, BEN).contains("key accept"));
    }

    #[test]
    fn a_computer_without_a_key_can_be_assigned() {
        let mut cluster = Cluster::new();
        cluster.import([Row::list(PC, &[])]);
        assert!(cluster.add_user(PC, BEN));
    }

    #[test]
    fn an_assignment_does_not_tie_a_data_drive_that_is_gone() {
        let (mut cluster, mut pc) = (Cluster::new(), Pc::new(PC, 1, Enrolment::ByHand));
        pc.data = Some((2, false));
        cluster.escrow_keys(&pc);
        pc.data = None;
        cluster.work(&pc, BEN, 1);
        assert!(cluster.add_user(PC, BEN));
        assert_eq!(cluster.keys_of(BEN), [1]);
    }

    #[test]
    fn a_joiner_whose_name_was_never_released_loses_their_ties_when_they_leave() {
        let (mut cluster, joiner) = (Cluster::new(), Person("ada", 2001));
        cluster.import_accounts(&[(joiner, true)]);
        cluster.install(PC, 1);
        assert!(cluster.add_user(PC, joiner));
        assert_eq!(cluster.keys_of(joiner), [1]);
        cluster.import_accounts(&[(joiner, false)]);
        assert_eq!(cluster.keys_of(joiner), NOTHING);
    }
}

mod imports {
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
        let (mut cluster, old) =
            (Cluster::new(), [Row::list(PC, &[ADA]).object(7), Row::key(PC, 1).object(7)]);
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
        cluster.order(Action::Correct(Correction::Retire {
            machine: machine.clone(),
            reason: "sold".to_owned(),
        }));
        cluster.wait(1000);
        cluster.try_order(Action::Correct(Correction::Purge { machine }))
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
        for (first_owner, is_lost, is_purged) in [(ADA, false, false), (ADA, true, false), (BEN, false, true)]
        {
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
}

mod suspension {
    use super::*;

    /// Ada's tie after a restore, the backup from before that tie was last confirmed, and a newer disk.
    fn suspended() -> (Cluster, Pc, Snapshot, Snapshot) {
        let (mut cluster, pc) = adas_pc();
        let older = cluster.back_up();
        cluster.work(&pc, ADA, 1);
        let backup = cluster.back_up();
        cluster.work(&pc, ADA, 1);
        let newer = cluster.restore(&backup);
        assert_eq!((cluster.why(ADA, 1), cluster.keys_of(ADA)), (Reason::Suspended, vec![]));
        (cluster, pc, older, newer)
    }

    #[test]
    fn the_advanced_help_desk_keeps_working() {
        assert!(suspended().0.is_granted(&identity(Role::HelpdeskAdvanced, "lead"), None, 1));
    }

    #[test]
    fn the_holders_next_sign_in_resumes_a_tie() {
        let (mut cluster, pc, ..) = suspended();
        cluster.work(&pc, ADA, 1);
        assert_eq!(cluster.keys_of(ADA), [1]);
    }

    #[test]
    fn an_officer_resumes_one_tie() {
        let (mut cluster, ..) = suspended();
        assert!(cluster.add_user(PC, ADA));
        assert_eq!(cluster.keys_of(ADA), [1]);
    }

    #[test]
    fn an_officer_resumes_all_ties() {
        let (mut cluster, ..) = suspended();
        cluster.resume_ties();
        assert_eq!(cluster.keys_of(ADA), [1]);
    }

    #[test]
    fn the_salvage_of_a_newer_disk_resumes_the_ties_that_it_has() {
        let (mut cluster, _, _, newer) = suspended();
        cluster.salvage(&newer, false);
        assert_eq!(cluster.keys_of(ADA), [1]);
    }

    #[test]
    fn the_salvage_of_a_newer_disk_ends_the_ties_that_it_has_ended() {
        let (mut cluster, _) = adas_pc();
        let backup = cluster.back_up();
        assert!(cluster.remove_user(PC, ADA));
        let disk = cluster.restore(&backup);
        cluster.salvage(&disk, false);
        cluster.resume_ties();
        assert_eq!(cluster.keys_of(ADA), NOTHING);
    }

    #[test]
    fn a_source_ties_no_key_of_an_agent_whose_sign_ins_a_restore_may_have_lost() {
        let (mut cluster, mut pc) = (Cluster::new(), Pc::new(PC, 1, Enrolment::ByHand));
        let backup = cluster.back_up();
        cluster.escrow_keys(&pc);
        cluster.work(&pc, BEN, 3);
        cluster.restore(&backup);
        cluster.rotate(&mut pc, 2);
        cluster.import([Row::key(PC, 2).made_at(cluster.now).object(7).user(ADA)]);
        assert_eq!(cluster.keys_of(ADA), NOTHING);
        cluster.work(&pc, BEN, 3);
        assert_eq!(cluster.keys_of(BEN), [2]);
    }

    #[test]
    fn a_salvaged_removal_holds_although_the_computer_and_its_rename_were_lost() {
        for enrolment in [Enrolment::ByHand, Enrolment::SharedKey] {
            let (mut cluster, mut pc) = (Cluster::new(), Pc::new(PC, 1, enrolment));
            let backup = cluster.back_up();
            assert!(cluster.connect(&mut pc));
            cluster.escrow_keys(&pc);
            cluster.work(&pc, ADA, 3);
            let (machine, to) = (cluster.machine(PC), cluster.machine("pc-2.corp.example"));
            cluster.order(Action::Correct(Correction::Rename { machine, to }));
            assert!(cluster.remove_user("pc-2.corp.example", ADA));
            let disk = cluster.restore(&backup);
            cluster.salvage(&disk, false);
            assert!(cluster.connect(&mut pc));
            cluster.rotate(&mut pc, 2);
            cluster.work(&pc, ADA, 4);
            assert_eq!(cluster.keys_of(ADA), NOTHING, "{enrolment:?}");
            cluster.work(&pc, BEN, 3);
            assert_eq!(cluster.keys_of(BEN), [2], "{enrolment:?}");
        }
    }

    #[test]
    fn an_older_backup_resumes_nothing() {
        let (mut cluster, _, older, _) = suspended();
        cluster.salvage(&older, false);
        assert_eq!(cluster.why(ADA, 1), Reason::Suspended);
    }

    #[test]
    fn an_old_nodes_hand_over_resumes_nothing() {
        let (mut cluster, _, _, newer) = suspended();
        cluster.salvage(&newer, true);
        assert_eq!(cluster.why(ADA, 1), Reason::Suspended);
    }

    #[test]
    fn a_repeated_row_resumes_nothing_even_if_the_backup_lacks_it() {
        let mut cluster = adas_imported_pc();
        let (backup, rows) = (cluster.back_up(), [Row::key(PC, 1).user(ADA), Row::key("pc-2", 2).user(BEN)]);
        cluster.import(rows.clone());
        cluster.restore(&backup);
        cluster.import(rows);
        assert_eq!([cluster.why(ADA, 1), cluster.why(BEN, 2)], [Reason::Suspended; 2]);
    }
}
