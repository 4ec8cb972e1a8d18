//! How assignments begin and end.

use strongroom_domain::access::records::usage::PEOPLE_MAX;
use strongroom_domain::command::Contact;
use strongroom_domain::command::correction::Correction;
use strongroom_domain::testing::plain;

use super::*;

/// `PC-1` with key 1, which Ada uses.
fn adas_laptop() -> (Fleet, Caller) {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    fleet.escrow(&laptop, 1, Some(ADA));
    fleet.report(&laptop, &[ADA], &[1]);
    (fleet, laptop)
}

#[test]
fn a_former_owner_lapses_after_30_days_and_gets_no_later_key() {
    let (mut fleet, laptop) = adas_laptop();
    fleet.wait(1);
    fleet.report(&laptop, &[BEN], &[1]);
    fleet.wait(28);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![1], vec![1]));
    fleet.wait(2);
    assert_eq!(fleet.gets(ADA), NOTHING, "no command is needed for it");
    fleet.rotate(&laptop, 2);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![1, 2]));
    assert_eq!(fleet.assignments("PC-1"), ["ada device lapsed", "ben device"]);
    fleet.set_policy(r#"{"users": {"lapse_days": 90}}"#);
    assert_eq!(fleet.gets(ADA), NOTHING, "an end is final");
}

#[test]
fn a_laptop_in_a_drawer_keeps_its_owner_and_a_shared_one_its_main_users() {
    let (mut fleet, laptop) = adas_laptop();
    fleet.report(&laptop, &[], &[1]);
    fleet.wait(400);
    assert_eq!(fleet.gets(ADA), [1]);
    for _ in 0..10 {
        fleet.wait(1);
        fleet.report(&laptop, &[ADA, BEN], &[1]);
    }
    fleet.wait(400);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![1], vec![1]));
}

#[test]
fn a_technician_lapses_while_the_device_only_repeats_its_report() {
    let (mut fleet, laptop) = adas_laptop();
    fleet.set_policy(r#"{"users": {"lapse_days": 7}}"#);
    fleet.escrow(&laptop, 1, Some(BEN));
    let digest = fleet.document("PC-1", &[ADA], &[1]).digest();
    for _ in 0..8 {
        fleet.wait(1);
        fleet.run(&laptop, Action::NoteContact(vec![Contact { machine: id("PC-1"), at: fleet.now, digest }]));
    }
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![1], vec![]));
    assert_eq!(lookup::machine(&fleet.replica.state, &id("PC-1")).unwrap().unwrap().users, [user(ADA)]);
}

#[test]
fn an_imported_user_lapses_for_good_and_one_of_an_officer_never() {
    let (mut fleet, laptop) = adas_laptop();
    fleet.import_users("PC-1", &[BEN]);
    fleet.change("PC-1", MachineChange::AddUser(user(r"CORP\cy")));
    for _ in 0..2 {
        fleet.wait(20);
        fleet.import_users("PC-1", &[BEN]);
        fleet.report(&laptop, &[ADA], &[1]);
    }
    fleet.import_users("PC-1", &[BEN]);
    assert_eq!(fleet.assignments("PC-1"), ["ada device", "ben import lapsed", "cy officer"]);
}

#[test]
fn nobody_gets_a_key_that_was_retired_before_the_assignment() {
    let (mut fleet, laptop) = adas_laptop();
    fleet.rotate(&laptop, 2);
    // The clock of the device is a week behind.
    let late = MachineReport { at: fleet.days_ago(7), ..fleet.document("PC-1", &[BEN], &[2]) };
    fleet.run(&laptop, Action::ReportCompliance(vec![late]));
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![1, 2], vec![2]));
}

#[test]
fn a_new_system_volume_ends_every_assignment_and_a_rotation_none() {
    let (mut fleet, laptop) = adas_laptop();
    fleet.change("PC-1", MachineChange::AddUser(user(r"CORP\cy")));
    fleet.rotate(&laptop, 2);
    fleet.report(&laptop, &[ADA], &[2]);
    assert_eq!(fleet.assignments("PC-1"), ["ada device", "cy officer"]);
    let late = fleet.document("PC-1", &[ADA, r"CORP\di"], &[2]);
    fleet.wait(1);
    fleet.escrow(&laptop, 3, Some(BEN));
    fleet.report(&laptop, &[BEN], &[3]);
    fleet.run(&laptop, Action::ReportCompliance(vec![late]));
    assert_eq!(fleet.assignments("PC-1"), ["ada device new-volume", "cy officer new-volume", "ben device"]);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![3]));
}

#[test]
fn a_reinstallation_for_another_user_is_no_rotation_of_a_key_that_was_seen() {
    let cases = [false, true].map(|first| [(first, ADA, vec![1, 2]), (first, BEN, vec![])]);
    for (is_reported_first, next, ada_gets) in cases.into_iter().flatten() {
        let (mut fleet, laptop) = adas_laptop();
        fleet.run(&caller(Role::SelfService, "CORP/ada"), reveal(1));
        fleet.escrow(&laptop, 2, None);
        if is_reported_first {
            fleet.report(&laptop, &[], &[2]);
        }
        fleet.report(&laptop, &[next], &[2]);
        assert_eq!(fleet.gets(ADA), ada_gets);
    }
}

#[test]
fn a_disk_that_is_reported_before_it_gets_its_key_is_new_although_that_key_is_confirmed() {
    let (mut fleet, laptop) = adas_laptop();
    fleet.run(&caller(Role::SelfService, "CORP/ada"), reveal(1));
    fleet.report(&laptop, &[], &[]);
    fleet.rotate(&laptop, 2);
    fleet.report(&laptop, &[BEN], &[2]);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![2]));
}

#[test]
fn a_luks_volume_with_another_uuid_is_new_even_if_its_keys_are_not_listed() {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    for (number, owner, volume) in [(1, ADA, "luks-one"), (2, BEN, "luks-two")] {
        let key = Escrow { volume: volume.parse().unwrap(), ..fleet.key("PC-1", "", number, None) };
        let mut report = fleet.document("PC-1", &[owner], &[]);
        (report.volumes[0].volume, report.volumes[0].recovery_keys) = (key.volume.clone(), None);
        fleet.run(&laptop, Action::Escrow(key));
        fleet.run(&laptop, Action::ReportCompliance(vec![report]));
    }
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![2]));
}

#[test]
fn a_disk_without_any_key_is_new_also_if_the_old_key_came_from_a_directory() {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    let escrow = Escrow { volume: "unknown".parse().unwrap(), ..fleet.key("PC-1", "", 1, Some(ADA)) };
    let row =
        ImportedKey { request: RequestId(Uuid::from_u128(1)), escrow, domain: String::new(), made_at: None };
    fleet.run(&caller(Role::Importer, "import"), Action::ImportKeys(plain([row])));
    fleet.report(&laptop, &[BEN], &[]);
    fleet.rotate(&laptop, 2);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![2]));
}

#[test]
fn the_data_volumes_of_the_computer_before_do_not_go_to_the_next_user() {
    for serial in ["C02X", "C02Y"] {
        let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
        let data = Escrow { volume: "data-1".parse().unwrap(), ..fleet.key("PC-1", "", 3, None) };
        fleet.run(&laptop, Action::Escrow(data));
        for (serial, owner, key) in [("C02X", ADA, 1), (serial, BEN, 2)] {
            fleet.escrow(&laptop, key, None);
            fleet.label(&laptop, "PC-1", "", serial);
            fleet.report(&laptop, &[owner], &[key]);
        }
        assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![2]), "{serial}");
    }
}

#[test]
fn the_earlier_keys_in_a_directory_are_no_sign_of_a_new_disk() {
    let mut fleet = Fleet::new();
    fleet.import_users("PC-1", &[ADA]);
    fleet.import("PC-1", &[(1, None, None), (2, None, None)]);
    fleet.report(&named("PC-1"), &[], &[2]);
    assert_eq!(fleet.assignments("PC-1"), ["ada import"]);
}

#[test]
fn a_newer_import_replaces_the_users_of_older_ones_and_the_rows_of_one_file_do_not() {
    let mut fleet = Fleet::new();
    fleet.import("PC-1", &[(1, Some(THIEF), None)]);
    fleet.import("PC-1", &[(1, None, None)]);
    assert_eq!(fleet.gets(THIEF), [1], "a file without users says nothing about them");
    for _ in 0..2 {
        fleet.import("PC-1", &[(1, Some(ADA), None), (2, Some(BEN), None)]);
        assert_eq!(fleet.assignments("PC-1"), ["thief import newer-import", "ada import", "ben import"]);
    }
    fleet.import_users("PC-1", &[THIEF]);
    assert_eq!((fleet.gets(ADA), fleet.gets(THIEF)), (vec![], vec![1, 2]));
}

#[test]
fn the_user_of_the_newest_key_counts_in_whatever_order_keys_are_imported() {
    for is_one_file in [true, false] {
        for is_reversed in [true, false] {
            let mut fleet = Fleet::new();
            let mut rows =
                [(1, Some(ADA), Some(fleet.days_ago(900))), (2, Some(BEN), Some(fleet.days_ago(5)))];
            rows.rotate_left(is_reversed.into());
            rows.chunks(if is_one_file { 2 } else { 1 }).for_each(|file| fleet.import("PC-1", file));
            assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![2]), "{is_one_file} {is_reversed}");
            fleet.report(&named("PC-1"), &[], &[1, 2]);
            assert_eq!(fleet.gets(BEN), [1, 2], "both keys are on his disk");
        }
    }
}

#[test]
fn a_removal_asks_for_a_rotation_and_holds_while_the_sources_repeat_themselves() {
    let (mut fleet, laptop) = adas_laptop();
    fleet.import_users("PC-1", &[ADA]);
    fleet.change("PC-1", MachineChange::RemoveUser(user(ADA)));
    assert_eq!(fleet.state_of(1), KeyState::Disclosed);
    assert!(
        lookup::machine(&fleet.replica.state, &id("PC-1")).unwrap().unwrap().rotation_owed_since.is_some()
    );
    fleet.wait(1);
    fleet.rotate(&laptop, 2);
    fleet.report(&laptop, &[ADA], &[2]);
    fleet.import("PC-1", &[(3, Some(ADA), None)]);
    assert_eq!(fleet.gets(ADA), NOTHING);
    // The laptop really comes back to her.
    fleet.report(&laptop, &[BEN], &[2]);
    fleet.report(&laptop, &[ADA], &[2]);
    assert_eq!(fleet.gets(ADA), [2]);
    let again =
        fleet.try_as_officer(AccessAction::Change(id("PC-1"), MachineChange::RemoveUser(user(THIEF))));
    assert!(format!("{again:?}").contains("machine show"), "{again:?}");
}

#[test]
fn only_an_officer_changes_assignments_and_a_retry_leaves_one_record() {
    let (mut fleet, _) = adas_laptop();
    let action = || Action::Access(AccessAction::Change(id("PC-1"), MachineChange::RemoveUser(user(ADA))));
    for role in [Role::Agent, Role::HelpdeskAdvanced, Role::Importer, Role::Operator] {
        assert!(matches!(fleet.try_to(&caller(role, "PC-1"), action()), Reply::Refused(_)), "{role}");
    }
    let records = |fleet: &Fleet| lookup::heads(&fleet.replica.state).unwrap().audit.sequence;
    let (before, command) = (records(&fleet), fleet.command(&caller(Role::Officer, "olga"), action()));
    assert_eq!(
        [fleet.replica.again(&command), fleet.replica.again(&command)],
        [Reply::AccessChanged, Reply::AccessChanged]
    );
    assert_eq!(records(&fleet), before + 1);
}

#[test]
#[cfg_attr(not(thorough), ignore = "CI runs it")]
fn a_device_with_many_users_pushes_nobody_else_out() {
    let (mut fleet, _) = adas_laptop();
    for number in 0..PEOPLE_MAX + 10 {
        fleet.escrow(&self_named("PC-1", 1), 2, Some(&format!(r"CORP\u{number}")));
    }
    assert_eq!(fleet.gets(ADA), [1]);
    assert_eq!(fleet.access("PC-1").assignments.len(), 1 + PEOPLE_MAX);
}

#[test]
fn the_dates_of_keys_tell_their_owners_apart_although_a_list_without_dates_came_first() {
    for (listed, is_newest_first) in [(ADA, false), (ADA, true), (BEN, false), (BEN, true)] {
        let mut fleet = Fleet::new();
        fleet.import_users("PC-1", &[listed]);
        let mut rows = [(1, Some(BEN), Some(fleet.days_ago(90))), (2, Some(ADA), Some(fleet.days_ago(9)))];
        rows.rotate_left(is_newest_first.into());
        fleet.import("PC-1", &rows);
        assert_eq!((fleet.gets(BEN), fleet.gets(ADA)), (vec![], vec![2]), "{listed} {is_newest_first}");
    }
}

#[test]
fn a_source_that_puts_the_user_of_today_on_every_key_may_change_that_user_back() {
    let mut fleet = Fleet::new();
    let dates = [fleet.days_ago(90), fleet.days_ago(9)];
    for (owner, other) in [(BEN, ADA), (ADA, BEN), (BEN, ADA)] {
        fleet.wait(1);
        fleet.import("PC-1", &[(1, Some(owner), Some(dates[0])), (2, Some(owner), Some(dates[1]))]);
        fleet.import_users("PC-1", &[owner]);
        assert_eq!((fleet.gets(owner), fleet.gets(other)), (vec![1, 2], vec![]));
    }
}

#[test]
fn the_row_of_an_older_key_replaces_no_user_of_a_list() {
    for listed in [ADA, r"CORP\cy"] {
        let mut fleet = Fleet::new();
        fleet.import_key_of(2, ADA);
        fleet.import_users("PC-1", &[listed]);
        fleet.import_key_of(1, BEN);
        assert_eq!((fleet.gets(BEN), fleet.gets(listed)), (vec![], vec![2]));
    }
}

#[test]
fn a_removal_holds_while_two_sources_take_turns() {
    let mut fleet = Fleet::new();
    fleet.import_key_of(1, ADA);
    fleet.change("PC-1", MachineChange::RemoveUser(user(ADA)));
    for name in [BEN, ADA, BEN, ADA] {
        fleet.import_users("PC-1", &[name]);
        assert_eq!(fleet.gets(ADA), NOTHING);
    }
    fleet.report(&named("PC-1"), &[ADA], &[1]);
    assert_eq!(fleet.gets(ADA), [1], "the laptop has really come back to her");
}

#[test]
fn the_undone_row_of_a_removed_user_outdates_nobody() {
    let mut fleet = Fleet::new();
    fleet.import_key_of(1, ADA);
    fleet.import_key_of(3, THIEF);
    fleet.change("PC-1", MachineChange::RemoveUser(user(THIEF)));
    fleet.undo(fleet.access("PC-1").imports.last().unwrap().import);
    fleet.import_key_of(2, BEN);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![2]));
}

#[test]
fn the_user_of_a_list_gets_no_key_of_an_earlier_owner_after_a_merge() {
    let mut fleet = Fleet::new();
    let rows = [(1, Some(BEN), Some(fleet.days_ago(90))), (2, Some(ADA), Some(fleet.days_ago(9)))];

    fleet.import("PC-2", &rows[..1]);
    fleet.import_users("PC-1", &[ADA]);
    fleet.import("PC-1", &rows[1..]);
    fleet.correct(Correction::Merge { machine: id("PC-2"), into: id("PC-1") });
    assert_eq!(fleet.gets(ADA), [2]);
}
