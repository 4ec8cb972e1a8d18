//! Devices that chose their own names.

use strongroom_domain::computers::devices::{DEVICES_MAX, TrustLevel, enrolled};
use strongroom_domain::computers::{self, recent_keys_of};

use super::*;

/// `PC-1`, imported with key 1 and its owner Ada.
fn imported() -> Fleet {
    let mut fleet = Fleet::new();
    fleet.import("PC-1", &[(1, Some(ADA), None)]);
    fleet
}

fn device(pair: u8) -> DeviceId {
    DeviceId::of(&[pair; 32])
}

#[test]
fn whoever_claims_the_name_of_an_imported_machine_gets_and_changes_nothing() {
    for is_enrolled in [true, false] {
        let mut fleet = imported();
        let thief = match is_enrolled {
            true => fleet.enrol(EnrolmentScope::KnownMachines, "PC-1", 1).unwrap(),
            false => self_named("PC-1", 1),
        };
        fleet.run(&caller(Role::SelfService, "CORP/ada"), reveal(1));
        fleet.escrow_for(&thief, 2, THIEF);
        fleet.confirm(&thief, 2);
        for _ in 0..2 {
            let report = MachineReport { name: "Mine".to_owned(), ..fleet.document("PC-1", &[THIEF], &[2]) };
            fleet.run(&thief, Action::ReportCompliance(vec![report]));
            fleet.wait(40);
        }
        assert_eq!((fleet.gets(THIEF), fleet.gets(ADA)), (vec![2], vec![1]));
        assert_eq!((fleet.state_of(1), fleet.unproved("PC-1")), (KeyState::Disclosed, vec![1]));
        assert_eq!(fleet.access("PC-1").names, [""; 0]);
        assert_eq!(
            computers::compliance(&fleet.replica.state, &id("PC-1")).unwrap().unwrap().report.name,
            ""
        );
    }
}

#[test]
fn the_real_device_proves_its_disk_and_then_speaks_for_the_machine() {
    let mut fleet = imported();
    fleet.import("PC-1", &[(2, None, Some(fleet.days_ago(900)))]);
    let laptop = fleet.enrol(EnrolmentScope::KnownMachines, "PC-1", 1).unwrap();
    fleet.sign_ins(&laptop, &[BEN], &[1]);
    assert_eq!(
        (fleet.gets(BEN), fleet.unproved("PC-1")),
        (vec![], vec![1, 2]),
        "listing a key proves nothing"
    );
    fleet.escrow_for(&laptop, 1, BEN);
    assert_eq!((fleet.gets(BEN), fleet.unproved("PC-1")), (vec![1], vec![]));
    fleet.rotate(&laptop, 3);
    assert_eq!([1, 2].map(|number| fleet.state_of(number)), [KeyState::Retired, KeyState::Active]);

    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![1, 3]));
}

#[test]
fn an_old_secret_or_one_of_another_stranger_is_no_proof_of_the_disk() {
    let mut fleet = imported();
    fleet.import("PC-1", &[(2, None, Some(fleet.days_ago(900)))]);
    fleet.escrow_for(&self_named("PC-1", 1), 2, THIEF);
    fleet.escrow(&self_named("PC-1", 1), 3, None);
    fleet.escrow(&self_named("PC-1", 2), 3, None);
    assert!(fleet.access("PC-1").devices.iter().all(|device| device.standing == TrustLevel::Unproved));
    assert_eq!(fleet.gets(THIEF), [2]);
}

#[test]
fn a_name_that_was_taken_before_the_import_gets_no_imported_key() {
    let mut fleet = Fleet::new();
    let thief = fleet.enrol(EnrolmentScope::NewMachines, "PC-1", 1).unwrap();
    fleet.escrow_for(&thief, 2, THIEF);
    fleet.import("PC-1", &[(1, Some(ADA), None)]);
    fleet.wait(40);
    fleet.report(&thief, &[THIEF], &[2]);
    assert_eq!((fleet.gets(THIEF), fleet.gets(ADA), fleet.unproved("PC-1")), (vec![2], vec![], vec![1]));
    fleet.change("PC-1", MachineChange::RejectDevice(device(1)));
    // The row has no date, so its key might have been older than the device's.
    fleet.change("PC-1", MachineChange::AddUser(ADA.parse().unwrap()));
    fleet.report(&thief, &[THIEF], &[2]);
    assert_eq!((fleet.gets(THIEF), fleet.gets(ADA), fleet.unproved("PC-1")), (vec![], vec![1], vec![]));
    assert!(!enrolled::is_enrolled(&fleet.replica.state, &id("PC-1"), &[1; 32]).unwrap());
}

#[test]
fn an_import_of_the_key_that_a_device_has_sent_vouches_for_it() {
    let (mut fleet, laptop) = (Fleet::new(), self_named("PC-1", 1));
    fleet.escrow(&laptop, 2, None);
    fleet.import("PC-1", &[(1, None, Some(fleet.days_ago(900))), (2, Some(ADA), None)]);
    assert_eq!(
        (fleet.access("PC-1").devices[0].standing, fleet.unproved("PC-1")),
        (TrustLevel::Proved, vec![])
    );
}

#[test]
fn the_key_of_a_replacement_never_goes_to_the_former_owner_and_an_officer_settles_it() {
    let mut fleet = imported();
    let laptop = fleet.enrol(EnrolmentScope::KnownMachines, "PC-1", 1).unwrap();
    fleet.escrow(&laptop, 2, None);
    fleet.sign_ins(&laptop, &[BEN], &[2]);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![1], vec![2]));
    fleet.change("PC-1", MachineChange::AcceptDevice(device(1)));
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN), fleet.unproved("PC-1")), (vec![], vec![2], vec![]));
    assert_eq!(fleet.state_of(1), KeyState::Retired);
}

#[test]
fn a_device_that_an_officer_named_is_trusted_and_shares_no_key_with_the_one_before() {
    let mut fleet = imported();
    let first = fleet.enrol(EnrolmentScope::Machine(id("PC-1")), "PC-1", 1).unwrap();
    fleet.escrow_for(&first, 1, BEN);
    fleet.import("PC-1", &[(3, None, None)]);
    assert_eq!((fleet.gets(BEN), fleet.unproved("PC-1")), (vec![1], vec![]));
    let second = fleet.enrol(EnrolmentScope::Machine(id("PC-1")), "PC-1", 2).unwrap();
    fleet.escrow_for(&second, 2, r"CORP\cy");
    fleet.confirm(&second, 2);
    fleet.report(&second, &[], &[2]);
    assert_eq!([ADA, BEN, r"CORP\cy"].map(|name| fleet.gets(name)), [vec![], vec![], vec![2]]);
}

#[test]
fn replacing_a_stranger_leaves_the_imported_owner() {
    let mut fleet = imported();
    let thief = fleet.enrol(EnrolmentScope::KnownMachines, "PC-1", 1).unwrap();
    fleet.escrow_for(&thief, 2, THIEF);
    let real = fleet.enrol(EnrolmentScope::Machine(id("PC-1")), "PC-1", 2).unwrap();
    fleet.report(&real, &[], &[1]);
    fleet.wait(31);
    assert_eq!(
        (fleet.assignments("PC-1"), fleet.gets(ADA)),
        (vec!["ada import".into(), "thief device new-volume".into()], vec![1])
    );
}

#[test]
fn a_key_for_new_machines_refuses_a_taken_name_and_an_officer_can_release_the_name() {
    let mut fleet = Fleet::new();
    fleet.enrol(EnrolmentScope::NewMachines, "debian", 1).unwrap();
    let refusal = fleet.enrol(EnrolmentScope::NewMachines, "debian", 2).unwrap_err();
    assert!(refusal.contains("--known-machines"), "{refusal}");
    fleet.change("Debian", MachineChange::Release);
    fleet.enrol(EnrolmentScope::NewMachines, "debian", 2).unwrap();
    let nothing = fleet.try_as_officer(AccessAction::Change(id("PC-1"), MachineChange::Release));
    assert!(matches!(nothing, Reply::Refused(_)), "{nothing:?}");
}

#[test]
fn many_devices_of_one_name_are_bounded_and_the_real_one_proves_its_key_again() {
    let mut fleet = imported();
    for pair in 0..2 * DEVICES_MAX as u8 {
        fleet.escrow(&self_named("PC-1", pair), 2, Some(THIEF));
    }
    fleet.escrow_for(&self_named("PC-1", 200), 1, BEN);
    assert_eq!(
        (fleet.access("PC-1").devices.len(), fleet.gets(BEN), fleet.keys_for(THIEF, [1])),
        (DEVICES_MAX, vec![1], vec![])
    );
}

#[test]
fn a_key_stays_withheld_when_its_device_is_forgotten_and_is_no_proof_then() {
    let (mut fleet, thief) = (Fleet::new(), self_named("PC-1", 0));
    fleet.import("PC-1", &[(1, Some(ADA), None)]);
    fleet.escrow(&thief, 2, None);
    for pair in (1..).take(DEVICES_MAX) {
        fleet.report(&self_named("PC-1", pair), &[], &[]);
    }
    fleet.escrow(&thief, 2, None);
    fleet.sign_ins(&thief, &[THIEF], &[2]);
    assert_eq!((fleet.gets(ADA), fleet.gets(THIEF)), (vec![1], vec![2]));
}

#[test]
fn the_owner_in_a_stale_import_does_not_get_the_key_of_a_replacement_that_called_before() {
    let (mut fleet, laptop) = (Fleet::new(), self_named("PC-1", 1));
    fleet.escrow_for(&laptop, 2, BEN);
    fleet.import("PC-1", &[(1, Some(ADA), None)]);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![2]));
}

#[test]
fn a_device_that_never_had_a_revealed_key_has_not_rotated_it() {
    let (mut fleet, laptop) = (Fleet::new(), self_named("PC-1", 1));
    fleet.import("PC-1", &[(1, Some(ADA), None)]);
    fleet.run(&caller(Role::SelfService, "CORP/ada"), reveal(1));
    fleet.report(&laptop, &[BEN], &[]);
    fleet.escrow(&laptop, 2, None);
    fleet.sign_ins(&laptop, &[BEN], &[2]);
    fleet.change("PC-1", MachineChange::AcceptDevice(device(1)));
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![2]));
}

#[test]
fn a_stranger_does_not_reopen_the_keys_of_an_old_disk_by_their_ids() {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    fleet.escrow(&laptop, 1, None);
    fleet.sign_ins(&laptop, &[ADA], &[1]);
    fleet.wait(1);
    fleet.sign_ins(&laptop, &[BEN], &[]);
    assert_eq!(fleet.gets(BEN), NOTHING);
    fleet.sign_ins(&self_named("PC-1", 1), &[THIEF], &[1]);
    assert_eq!((fleet.gets(BEN), fleet.gets(THIEF)), (vec![], vec![]));
}

#[test]
fn an_import_of_a_replaced_key_does_not_give_it_to_the_user_of_the_disk_before() {
    let (mut fleet, old, new) = (Fleet::new(), self_named("PC-1", 1), self_named("PC-1", 2));
    fleet.escrow(&old, 1, None);
    fleet.sign_ins(&old, &[ADA], &[1]);
    fleet.change("PC-1", MachineChange::AcceptDevice(old.1.device().unwrap()));
    fleet.escrow(&new, 2, None);
    fleet.sign_ins(&new, &[BEN], &[2]);
    let made_at = fleet.now;
    fleet.rotate(&new, 3);
    fleet.import("PC-1", &[(2, Some(BEN), Some(made_at))]);
    assert_eq!(fleet.gets(ADA), [1]);
}

#[test]
fn the_users_of_a_computer_get_no_key_of_a_visiting_or_removable_disk() {
    for technician in [named("PC-2"), self_named("PC-2", 1)] {
        let mut fleet = imported();
        fleet.escrow_for(&technician, 2, BEN);
        let mut offer = |number, volume: &str| {
            let volume = format!("{volume}-{}", Uuid::from_u128(number));
            let key = Escrow { volume: volume.parse().unwrap(), ..fleet.key("PC-2", "", number, None) };
            matches!(fleet.try_to(&technician, Action::Escrow(key)), Reply::Escrowed(_))
        };
        let offers = [(1, "data"), (1, "removable"), (3, "removable"), (4, "data")];
        assert_eq!(offers.map(|(number, volume)| offer(number, volume)), [false, false, true, true]);
        fleet.change("PC-2", MachineChange::AddUser(user(BEN)));
        assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![1], vec![2, 4]));
        let machine = computers::machine(&fleet.replica.state, &id("PC-2")).unwrap().unwrap();
        assert_eq!(keys_of(&fleet.replica.state, &machine.id).unwrap().len(), 3, "no copy of key 1");
    }
}

#[test]
fn a_disk_that_was_first_seen_elsewhere_can_come_home() {
    let (mut fleet, guid) = (Fleet::new(), Uuid::from_u128(1));
    let offer = |fleet: &mut Fleet, machine: &str, number, prefix: &str| {
        let volume = format!("{prefix}-{guid}").parse().unwrap();
        let key = Escrow { volume, ..fleet.key(machine, "", number, None) };
        matches!(fleet.try_to(&named(machine), Action::Escrow(key)), Reply::Escrowed(_))
    };
    assert!(offer(&mut fleet, "PC-2", 1, "removable") && !offer(&mut fleet, "PC-1", 1, "data"));
    let kept = recent_keys_of(&fleet.replica.state, &id("PC-1")).unwrap();
    assert!(kept.iter().map(|known| known.key.state).eq([KeyState::Disputed]));

    assert!(offer(&mut fleet, "PC-2", 2, "data"));
    fleet.confirm(&named("PC-2"), 2);
    assert_eq!(fleet.state_of(1), KeyState::Retired, "one GUID is one volume");
}
