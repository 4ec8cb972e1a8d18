//! A name refuses and revokes nobody.

use strongroom_domain::computers::devices::enrolled::is_enrolled;

use super::*;

#[test]
fn a_pc_that_is_reinstalled_with_the_rollout_key_stores_its_key_for_its_own_users() {
    let (mut fleet, _) = adas_pc();
    let new = fleet.install(2);
    fleet.works(&new, BEN, 3);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![1], vec![2]));
    assert_eq!(fleet.verdict(), (Status::Compliant, vec!["key-not-proved"]));
    fleet.works(&new, BEN, 31);
    assert_eq!(fleet.verdict().0, Status::Unknown, "nothing vouches for it, and the one before is silent");
    fleet.accept(&new);
    assert_eq!((fleet.verdict(), fleet.state_of(1)), ((Status::Compliant, vec![]), KeyState::Retired));
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN), fleet.people()), (vec![], vec![2], vec!["ben".to_owned()]));
}

#[test]
fn a_reinstallation_with_a_computer_certificate_needs_no_officer() {
    let mut fleet = Fleet::new();
    let old = fleet.join_domain(1);
    fleet.works(&old, ADA, 5);
    fleet.run(&caller(Role::SelfService, "CORP/ada"), reveal(1));
    let new = fleet.join_domain(2);
    fleet.works(&new, BEN, 10);
    assert_eq!(
        (fleet.verdict(), fleet.gets(ADA), fleet.gets(BEN)),
        ((Status::Compliant, vec![]), vec![], vec![2])
    );
    fleet.works(&new, BEN, 21);
    assert_eq!(fleet.people(), ["ben"]);
}

#[test]
fn a_refused_device_is_a_finding_until_one_enrols() {
    let (mut fleet, _) = adas_pc();
    assert!(fleet.enrol(EnrolmentScope::NewMachines, PC, 2).unwrap_err().contains("--known-machines"));
    assert_eq!(fleet.verdict().1, ["device-refused"]);
    Follower::default().check(&fleet.replica.state, fleet.now, &[1]);
    fleet.enrol(EnrolmentScope::KnownMachines, PC, 2).unwrap();
    assert_eq!(fleet.verdict().1, [""; 0]);
    let revoke = EnrolmentAction::RevokeDevice { machine: id(PC) };
    fleet.run(&caller(Role::Officer, "olga"), Action::Enrolment(revoke));
    assert_eq!(
        [1, 2].map(|pair| is_enrolled(&fleet.replica.state, &id(PC), &[pair; 32]).unwrap()),
        [false; 2]
    );
    assert_eq!(fleet.verdict().1, ["device-refused"]);
}
