//! What the sign-ins that an agent reports make and end.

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
        cluster
            .send(&fleet, Action::Escrow(Escrow { kind, user: user_name, ..cluster.sealed("mac-1", key) }));
        assert_eq!(cluster.keys_of(user), [key]);
        cluster.wait(1);
    }
    assert!(!cluster.gives(ADA, 2));
}
