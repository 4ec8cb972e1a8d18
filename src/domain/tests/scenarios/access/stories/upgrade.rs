//! The upgrade to level 13 gives nobody a key, and takes none from its user.

use super::*;

#[test]
fn a_leave_that_began_before_the_upgrade_keeps_its_main_user() {
    let mut fleet = Fleet::at_level(FeatureLevel::VERSION_0_2);
    let pc = fleet.install(1);
    fleet.works(&pc, BEN, 1);
    fleet.works(&pc, ADA, 15);
    fleet.wait(20);
    fleet.run(&caller(Role::Node, "1"), Action::RaiseFeatureLevel(FeatureLevel::VERSION_0_3));
    fleet.works(&pc, TECH, 1);
    fleet.wait(40);
    assert_eq!([ADA, BEN, TECH].map(|name| fleet.gets(name).len()), [1, 0, 0]);
    assert_eq!(fleet.why(ADA, 1), Reason::MainUser);
}

#[test]
fn a_drive_that_was_locked_before_the_upgrade_stays_with_its_user_alone() {
    let mut fleet = Fleet::at_level(FeatureLevel::VERSION_0_2);
    let old = Pc { data: Some((2, false)), ..fleet.install(1) };
    fleet.works(&old, ADA, 5);
    let agent = fleet.enrol(EnrolmentScope::Machine(id(PC)), PC, 3).unwrap();
    let new = fleet.first_round(Pc { agent, name: "pc-1", key: 3, data: Some((2, true)) });
    fleet.works(&new, ADA, 2);
    fleet.works(&new, BEN, 1);
    assert_eq!([fleet.gets(ADA), fleet.gets(BEN)], [[2, 3], [2, 3]]);
    fleet.run(&caller(Role::Node, "1"), Action::RaiseFeatureLevel(FeatureLevel::VERSION_0_3));
    for _ in 0..2 {
        assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![2, 3], vec![3]));
        fleet.works(&new, BEN, 1);
        fleet.works(&new, ADA, 1);
    }
}

#[test]
fn the_upgrade_does_not_bring_back_a_removed_user_who_has_kept_the_laptop() {
    let mut fleet = Fleet::at_level(FeatureLevel::VERSION_0_2);
    let pc = fleet.install(1);
    fleet.works(&pc, ADA, 1);
    fleet.change(PC, MachineChange::RemoveUser(user(ADA)));
    fleet.works(&pc, ADA, 10);
    fleet.run(&caller(Role::Node, "1"), Action::RaiseFeatureLevel(FeatureLevel::VERSION_0_3));
    fleet.works(&pc, ADA, 10);
    assert_eq!(fleet.gets(ADA), NOTHING);
}

#[test]
fn a_pc_that_was_reinstalled_by_certificate_before_the_upgrade_needs_no_officer() {
    let mut fleet = Fleet::at_level(FeatureLevel::VERSION_0_2);
    fleet.join_domain(1);
    let new = fleet.join_domain(2);
    fleet.run(&caller(Role::Node, "1"), Action::RaiseFeatureLevel(FeatureLevel::VERSION_0_3));
    fleet.works(&new, BEN, 1);
    assert_eq!(fleet.verdict(), (Status::Compliant, vec![]));
}
