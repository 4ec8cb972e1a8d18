//! Who comes back with a retired machine, if something has happened meanwhile.

use super::*;

#[test]
fn a_retired_machine_comes_back_without_the_user_whom_a_list_has_replaced_meanwhile() {
    let mut fleet = Fleet::new();
    fleet.import_key_of(1, ADA);
    fleet.set_retired(true);
    fleet.import_users("PC-1", &[BEN]);
    fleet.set_retired(false);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![1]));
}

#[test]
fn a_user_whose_new_key_came_during_a_retirement_has_one_assignment_which_the_next_owner_ends() {
    let mut fleet = Fleet::new();
    fleet.import_key_of(1, ADA);
    let starts = |fleet: &Fleet| {
        Vec::from_iter(fleet.access("PC-1").current().map(|own| (own.first, own.rights_from)))
    };
    let before = starts(&fleet);
    fleet.set_retired(true);
    fleet.import_key_of(2, ADA);
    fleet.set_retired(false);
    assert_eq!((starts(&fleet), fleet.gets(ADA)), (before, vec![1, 2]));
    fleet.import_users("PC-1", &[BEN]);
    assert_eq!(fleet.gets(ADA), NOTHING);
}

#[test]
fn a_retired_machine_comes_back_without_the_user_of_a_device_that_was_revoked_meanwhile() {
    for is_revoked in [false, true] {
        let mut fleet = Fleet::new();
        let laptop = fleet.enrol(EnrolmentScope::Machine(id("PC-1")), "PC-1", 1).unwrap();
        fleet.escrow(&laptop, 1, Some(ADA));
        fleet.change("PC-1", MachineChange::AddUser(user(BEN)));
        fleet.set_retired(true);
        if is_revoked {
            let revoke = EnrolmentAction::RevokeDevice { machine: id("PC-1") };
            fleet.run(&caller(Role::Officer, "olga"), Action::Enrolment(revoke));
        }
        fleet.set_retired(false);
        assert_eq!((fleet.gets(ADA).is_empty(), fleet.gets(BEN)), (is_revoked, vec![1]));
    }
}
