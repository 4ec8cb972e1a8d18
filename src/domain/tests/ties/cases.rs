//! Ways in which release 0.4.0 gave a key to the wrong person, or in which ties alone would. Each test also shows how the rightful
//! user gets their key.

use strongroom_domain::callers::reason::Reason;
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::reveals::Reveal;
use strongroom_domain::reveals::approver::DecideApproval;
use strongroom_values::ids::Role;

use crate::cluster::*;

/// A new employee who has been given Ada's user name.
const NEW_ADA: Person = Person("ada", 2001);

mod two_computers_with_one_name {
    use super::*;

    #[test]
    fn each_row_ties_its_own_key() {
        let mut cluster = Cluster::new();
        for _night in 0..2 {
            cluster.import([Row::key(PC, 1).user(ADA), Row::key(PC, 2).user(BEN)]);
            assert_eq!([ADA, BEN].map(|user| cluster.keys_of(user)), [[1], [2]]);
            cluster.wait(1);
        }
    }

    #[test]
    fn the_list_of_another_site_ties_nothing() {
        let (mut cluster, _) = adas_pc();
        cluster.import([Row::list(PC, &[BEN])]);
        assert_eq!((cluster.keys_of(ADA), cluster.keys_of(BEN)), (vec![1], vec![]));
    }

    #[test]
    fn only_the_device_id_joins_a_user_to_a_key() {
        let mut cluster = Cluster::new();
        cluster.import([Row::key(PC, 1)]);
        cluster.import([Row::list(PC, &[BEN]).object(7), Row::key(PC, 2).object(7)]);
        assert_eq!(cluster.keys_of(BEN), [2]);
    }
}

mod former_users {
    use super::*;

    #[test]
    fn the_next_users_sign_ins_end_a_tie_from_sign_ins() {
        let (mut cluster, mut pc) = adas_pc();
        cluster.work(&pc, BEN, 10);
        cluster.rotate(&mut pc, 2);
        assert_eq!((cluster.keys_of(ADA), cluster.keys_of(BEN)), (vec![], vec![1, 2]));
    }

    #[test]
    fn the_next_users_sign_ins_end_an_officers_tie() {
        let mut cluster = Cluster::new();
        let mut pc = cluster.install(PC, 1);
        assert!(cluster.add_user(PC, ADA));
        assert_eq!(cluster.keys_of(ADA), [1]);
        cluster.work(&pc, BEN, 31);
        cluster.rotate(&mut pc, 2);
        assert_eq!((cluster.keys_of(ADA), cluster.keys_of(BEN)), (vec![], vec![1, 2]));
    }

    #[test]
    fn an_outdated_asset_list_changes_no_tie() {
        let mut cluster = Cluster::new();
        cluster.import([Row::key(PC, 1).object(7).user(BEN)]);
        cluster.import([Row::list(PC, &[ADA])]);
        assert_eq!((cluster.keys_of(ADA), cluster.keys_of(BEN)), (vec![], vec![1]));
    }

    #[test]
    fn a_source_ties_no_key_for_which_an_agent_reports_users() {
        let (mut cluster, _) = adas_pc();
        let pc = cluster.install(PC, 2);
        cluster.work(&pc, BEN, 1);
        cluster.import([Row::key(PC, 2).object(7).user(ADA)]);
        assert!(!cluster.gives(ADA, 2));
        cluster.work(&pc, BEN, 2);
        assert_eq!((cluster.gives(ADA, 2), cluster.keys_of(BEN)), (false, vec![2]));
    }
}

mod wiped_disks {
    use super::*;

    #[test]
    fn no_tie_passes_to_the_key_of_a_new_installation() {
        let mut cluster = adas_imported_pc();
        cluster.wait(1);
        cluster.import([Row::key(PC, 2)]);
        assert_eq!(cluster.keys_of(ADA), NOTHING);
        assert!(cluster.add_user(PC, BEN));
        assert_eq!((cluster.keys_of(ADA), cluster.keys_of(BEN)), (vec![], vec![2]));
    }

    /// Imports an old and a new key in both orders, as `complete` makes the rows, and checks that Ben gets the new one.
    fn only_the_new_key_ties(complete: fn(Row) -> Row) {
        for order in [[(1, 300), (2, 10)], [(2, 10), (1, 300)]] {
            let mut cluster = Cluster::new();
            let rows = order.map(|(key, age)| complete(Row::key(PC, key).made_at(cluster.days_ago(age))));
            cluster.import(rows);
            assert_eq!(cluster.keys_of(BEN), [2], "{order:?}");
        }
    }

    #[test]
    fn an_object_ties_only_its_newest_key() {
        only_the_new_key_ties(|row| row.object(7).user(BEN));
    }

    #[test]
    fn a_table_with_todays_owner_on_every_row_ties_only_the_newest_key() {
        only_the_new_key_ties(|row| row.user(BEN));
    }

    #[test]
    fn such_a_table_without_dates_ties_no_key() {
        let (mut cluster, rows) = (Cluster::new(), [1, 2].map(|key| Row::key(PC, key).user(BEN)));
        for _night in 0..2 {
            cluster.import(rows.clone());
            assert_eq!(cluster.keys_of(BEN), NOTHING);
        }
        let pc = cluster.install(PC, 2);
        cluster.work(&pc, BEN, 3);
        assert_eq!(cluster.keys_of(BEN), [2]);
    }

    #[test]
    fn two_files_that_only_a_name_joins_tie_nothing() {
        let mut cluster = Cluster::new();
        cluster.import([Row::list(PC, &[BEN])]);
        cluster
            .import([(1, 300), (2, 10)].map(|(key, age)| Row::key(PC, key).made_at(cluster.days_ago(age))));
        assert_eq!((cluster.keys_of(BEN), cluster.why(BEN, 2)), (vec![], Reason::Proposed));
        let pc = cluster.install(PC, 2);
        cluster.work(&pc, BEN, 4);
        assert_eq!(cluster.keys_of(BEN), [2]);
    }

    #[test]
    fn an_officer_ties_only_the_newest_key() {
        let (mut cluster, _) = adas_pc();
        cluster.install(PC, 2);
        assert!(cluster.add_user(PC, BEN));
        assert_eq!((cluster.gives(ADA, 2), cluster.keys_of(BEN)), (false, vec![2]));
    }
}

mod technicians {
    use super::*;

    #[test]
    fn two_days_on_a_computer_in_daily_use_tie_nothing() {
        let (mut cluster, pc) = adas_pc();
        for _ in 0..2 {
            cluster.report(&pc, Some(TECH));
            cluster.work(&pc, ADA, 1);
            assert_eq!((cluster.keys_of(ADA), cluster.keys_of(TECH)), (vec![1], vec![]));
        }
    }

    #[test]
    fn one_sign_in_to_a_spare_computer_never_becomes_a_tie() {
        let mut cluster = Cluster::new();
        let pc = cluster.install(PC, 1);
        cluster.work(&pc, TECH, 1);
        cluster.wait(35);
        cluster.report(&pc, None);
        assert_eq!(cluster.keys_of(TECH), NOTHING);
        cluster.work(&pc, ADA, 3);
        assert_eq!(cluster.keys_of(ADA), [1]);
    }

    #[test]
    fn a_list_of_recent_users_gives_only_proposals() {
        let mut cluster = Cluster::new();
        cluster.import([Row::key(PC, 1), Row::list(PC, &[ADA, TECH])]);
        assert_eq!([ADA, TECH].map(|user| cluster.why(user, 1)), [Reason::Proposed; 2]);
        assert!(cluster.add_user(PC, ADA));
        assert_eq!((cluster.keys_of(ADA), cluster.keys_of(TECH)), (vec![1], vec![]));
    }

    /// The parser of Intune's export leaves out the account that enrolled the computer, so the object has no user.
    #[test]
    fn an_object_without_a_primary_user_ties_nobody() {
        let mut cluster = Cluster::new();
        cluster.import([Row::list(PC, &[TECH]), Row::list(PC, &[]).object(7), Row::key(PC, 1).object(7)]);
        assert_eq!(cluster.keys_of(TECH), NOTHING);
        cluster.import([Row::list(PC, &[ADA]).object(7)]);
        assert_eq!((cluster.keys_of(ADA), cluster.keys_of(TECH)), (vec![1], vec![]));
    }

    #[test]
    fn three_days_on_a_spare_computer_tie_no_account_in_users_never() {
        let mut cluster = Cluster::new();
        cluster.set_policy(r#"{"users": {"never": ["CORP\\tech"]}}"#);
        let pc = cluster.install(PC, 1);
        cluster.work(&pc, TECH, 3);
        assert_eq!(cluster.keys_of(TECH), NOTHING);
        cluster.work(&pc, ADA, 3);
        assert_eq!(cluster.keys_of(ADA), [1]);
    }

    #[test]
    fn a_technicians_tie_to_his_first_computer_lasts_until_somebody_else_signs_in() {
        let mut cluster = Cluster::new();
        let pc = cluster.install(PC, 1);
        cluster.work(&pc, TECH, 3);
        cluster.work(&pc, ADA, 1);
        assert_eq!(cluster.keys_of(TECH), NOTHING);
        cluster.work(&pc, ADA, 2);
        assert_eq!((cluster.keys_of(ADA), cluster.keys_of(TECH)), (vec![1], vec![]));
    }
}

mod accounts {
    use super::*;

    #[test]
    fn a_name_that_comes_with_another_sid_loses_its_ties() {
        let mut cluster = adas_imported_pc();
        cluster.import_accounts(&[(NEW_ADA, true)]);
        assert_eq!(cluster.keys_of(NEW_ADA), NOTHING);
        assert!(cluster.release(ADA));
        cluster.import_accounts(&[(NEW_ADA, true)]);
        let pc = cluster.install("pc-2.corp.example", 2);
        cluster.work(&pc, NEW_ADA, 3);
        assert_eq!(cluster.keys_of(NEW_ADA), [2]);
    }

    #[test]
    fn enabling_an_account_again_restores_no_tie() {
        let mut cluster = adas_imported_pc();
        cluster.import_accounts(&[(ADA, false)]);
        assert!(cluster.add_user(PC, BEN));
        cluster.wait(30);
        cluster.import_accounts(&[(ADA, true)]);
        cluster.import([Row::key(PC, 1).user(ADA)]);
        assert_eq!((cluster.keys_of(ADA), cluster.keys_of(BEN)), (vec![], vec![1]));
    }

    #[test]
    fn a_nightly_row_does_not_give_a_leavers_key_to_the_next_holder_of_the_name() {
        let mut cluster = adas_imported_pc();
        assert!(cluster.release(ADA));
        cluster.import_accounts(&[(NEW_ADA, true)]);
        cluster.wait(1);
        cluster.import([Row::key(PC, 1).user(ADA), Row::key("pc-2", 2).user(NEW_ADA).made_at(cluster.now)]);
        assert_eq!(cluster.keys_of(NEW_ADA), [2]);
    }
}

mod restores_and_thefts {
    use super::*;

    #[test]
    fn a_restore_does_not_bring_back_a_removed_user() {
        let (mut cluster, pc) = adas_pc();
        let backup = cluster.back_up();
        assert!(cluster.remove_user(PC, ADA));
        cluster.restore(&backup);
        assert_eq!(cluster.keys_of(ADA), NOTHING);
        cluster.work(&pc, BEN, 3);
        assert_eq!((cluster.keys_of(ADA), cluster.keys_of(BEN)), (vec![], vec![1]));
    }

    #[test]
    fn a_restore_does_not_open_a_stolen_laptop() {
        let (mut cluster, _) = adas_pc();
        let backup = cluster.back_up();
        assert!(cluster.lose(PC));
        cluster.restore(&backup);
        assert_eq!(cluster.keys_of(ADA), NOTHING);
        let replacement = cluster.install("pc-2.corp.example", 2);
        cluster.work(&replacement, ADA, 3);
        assert_eq!(cluster.keys_of(ADA), [2]);
    }

    #[test]
    fn an_approval_does_not_survive_a_theft() {
        let ((mut cluster, _), desk) = (adas_pc(), staff(Role::Helpdesk, "desk"));
        let approve = |cluster: &mut Cluster, user: Person| {
            let reveal = Reveal { key_id: key_id(1), user: Some(user.name()), reason: "lost PIN".to_owned() };
            let reply = cluster.send(&desk, Action::Escalate(reveal));
            let Reply::ApprovalAsked(asked) = reply else { panic!("{reply:?}") };
            cluster.order(Action::DecideApproval(DecideApproval::new(asked.approval, true)));
            assert!(cluster.is_granted(&desk.0, Some(&user.name()), 1));
        };
        approve(&mut cluster, BEN);
        assert!(cluster.lose(PC));
        assert!(!cluster.is_granted(&desk.0, Some(&BEN.name()), 1));
        approve(&mut cluster, ADA);
    }
}
