//! How assignments begin and end.

use strongroom_domain::testing::plain;
use strongroom_domain::{audit, computers};

use super::*;

/// `PC-1` with key 1, which Ada uses.
fn adas_laptop() -> (Fleet, Caller) {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    fleet.escrow_for(&laptop, 1, ADA);
    fleet.report(&laptop, &[ADA], &[1]);
    (fleet, laptop)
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
fn nobody_gets_a_key_that_was_retired_before_the_assignment() {
    let (mut fleet, laptop) = adas_laptop();
    fleet.rotate(&laptop, 2);
    fleet.sign_ins(&laptop, &[BEN, ADA], &[2]);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![1, 2], vec![2]));
}

#[test]
fn a_new_system_volume_ends_the_ties_to_its_key_and_a_rotation_none() {
    let (mut fleet, laptop) = adas_laptop();
    fleet.change("PC-1", MachineChange::AddUser(user(r"CORP\cy")));
    fleet.rotate(&laptop, 2);
    fleet.report(&laptop, &[ADA], &[2]);
    assert_eq!(fleet.assignments("PC-1"), ["ada device", "cy officer"]);
    let late = fleet.document("PC-1", &[ADA, r"CORP\di"], &[2]);
    fleet.wait(1);
    fleet.escrow(&laptop, 3, None);
    fleet.report(&laptop, &[], &[3]);
    assert_eq!(fleet.keys_for(ADA, [2, 3]), NOTHING);
    fleet.sign_ins(&laptop, &[BEN], &[3]);
    fleet.run(&laptop, Action::ReportCompliance(vec![late]));
    assert_eq!(fleet.assignments("PC-1"), ["ada device lapsed", "cy officer lapsed", "ben device"]);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![3]));
}

#[test]
fn a_reinstallation_for_another_user_is_no_rotation_of_a_key_that_was_seen() {
    let cases = [false, true].map(|first| [(first, ADA, vec![2]), (first, BEN, vec![])]);
    for (is_reported_first, next, ada_gets) in cases.into_iter().flatten() {
        let (mut fleet, laptop) = adas_laptop();
        fleet.run(&caller(Role::SelfService, "CORP/ada"), reveal(1));
        fleet.escrow(&laptop, 2, None);
        if is_reported_first {
            fleet.report(&laptop, &[], &[2]);
        }
        fleet.sign_ins(&laptop, &[next], &[2]);
        assert_eq!(fleet.gets(ADA), ada_gets);
    }
}

#[test]
fn a_disk_that_is_reported_before_it_gets_its_key_is_new_although_that_key_is_confirmed() {
    let (mut fleet, laptop) = adas_laptop();
    fleet.run(&caller(Role::SelfService, "CORP/ada"), reveal(1));
    fleet.report(&laptop, &[], &[]);
    fleet.rotate(&laptop, 2);
    fleet.sign_ins(&laptop, &[BEN], &[2]);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![2]));
}

#[test]
fn a_luks_volume_with_another_uuid_is_new_even_if_its_keys_are_not_listed() {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    for (number, owner, volume) in [(1, ADA, "luks-one"), (2, BEN, "luks-two")] {
        let key = Escrow { volume: volume.parse().unwrap(), ..fleet.key("PC-1", "", number, None) };
        let volume = key.volume.clone();
        fleet.run(&laptop, Action::Escrow(key));
        fleet.on_enough_days(|fleet| {
            let mut report = fleet.document("PC-1", &[owner], &[]);
            (report.volumes[0].volume, report.volumes[0].recovery_keys) = (volume.clone(), None);
            fleet.run(&laptop, Action::ReportCompliance(vec![report]));
        });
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
    fleet.sign_ins(&laptop, &[BEN], &[]);
    fleet.rotate(&laptop, 2);
    fleet.sign_ins(&laptop, &[BEN], &[2]);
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
            fleet.sign_ins(&laptop, &[owner], &[key]);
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
fn the_user_of_the_newest_key_counts_in_whatever_order_keys_are_imported() {
    for is_one_file in [true, false] {
        for is_reversed in [true, false] {
            let mut fleet = Fleet::new();
            let mut rows =
                [(1, Some(ADA), Some(fleet.days_ago(900))), (2, Some(BEN), Some(fleet.days_ago(5)))];
            rows.rotate_left(is_reversed.into());
            rows.chunks(if is_one_file { 2 } else { 1 }).for_each(|file| fleet.import("PC-1", file));
            assert_eq!(
                (fleet.keys_for(ADA, [2]), fleet.gets(BEN)),
                (vec![], vec![2]),
                "{is_one_file} {is_reversed}"
            );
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
        computers::machine(&fleet.replica.state, &id("PC-1")).unwrap().unwrap().rotation_owed_since.is_some()
    );
    fleet.wait(1);
    fleet.rotate(&laptop, 2);
    fleet.sign_ins(&laptop, &[ADA], &[2]);
    fleet.import("PC-1", &[(2, Some(ADA), None)]);
    assert_eq!(fleet.gets(ADA), NOTHING);

    // The laptop really comes back to her.
    fleet.sign_ins(&laptop, &[BEN], &[2]);
    fleet.sign_ins(&laptop, &[ADA], &[2]);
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
    let records = |fleet: &Fleet| audit::heads(&fleet.replica.state).unwrap().audit.sequence;
    let (before, command) = (records(&fleet), fleet.command(&caller(Role::Officer, "olga"), action()));
    assert_eq!([fleet.replica.again(&command), fleet.replica.again(&command)], [Reply::Done, Reply::Done]);
    assert_eq!(records(&fleet), before + 1);
}

#[test]
#[cfg_attr(not(thorough), ignore = "CI runs it")]
fn a_device_with_many_users_pushes_nobody_else_out() {
    let (mut fleet, _) = adas_laptop();
    for number in 0..400 {
        fleet.escrow(&self_named("PC-1", 1), 2, Some(&format!(r"CORP\u{number}")));
    }
    assert_eq!(fleet.gets(ADA), [1]);
    assert!(fleet.access("PC-1").assignments.len() < 400);
}

#[test]
fn a_removal_holds_while_two_sources_take_turns() {
    let mut fleet = Fleet::new();
    fleet.import_key_of(1, ADA);
    fleet.change("PC-1", MachineChange::RemoveUser(user(ADA)));
    for name in [BEN, ADA, BEN, ADA] {
        fleet.import_key_of(1, name);
        assert_eq!(fleet.gets(ADA), NOTHING);
    }
}
