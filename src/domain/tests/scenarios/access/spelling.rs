//! Imports that have different names for one person.

use super::*;

const UPN: &str = "ada@corp.example";

/// Two fleets that know both names of Ada: one by its policy, and one by her sign-in.
fn linked() -> [Fleet; 2] {
    let [mut by_policy, mut by_sign_in] = [Fleet::new(), Fleet::new()];
    by_policy.set_policy(r#"{"domains": {"corp.example": "CORP"}}"#);
    assert!(by_sign_in.signs_in("ada", &[UPN, ADA]));
    [by_policy, by_sign_in]
}

#[test]
fn another_name_brings_no_removed_user_back() {
    for mut fleet in linked() {
        fleet.import("PC-1", &[(1, Some(ADA), None)]);
        fleet.change("PC-1", MachineChange::RemoveUser(user(ADA)));
        for name in [UPN, ADA] {
            fleet.wait(1);
            fleet.import_key_of(1, name);
            assert_eq!(fleet.gets(UPN), NOTHING);
        }
    }
}

#[test]
fn another_name_brings_no_lapsed_user_back() {
    for mut fleet in linked() {
        let laptop = named("PC-1");
        fleet.escrow_for(&laptop, 1, ADA);
        for _week in 0..6 {
            fleet.wait(7);
            fleet.report(&laptop, &[BEN], &[1]);
        }
        fleet.import_key_of(1, UPN);
        assert_eq!(fleet.gets(UPN), NOTHING);
    }
}

#[test]
fn the_successor_to_both_names_inherits_nothing() {
    for mut fleet in linked() {
        fleet.import_key_of(1, ADA);
        fleet.import_key_of(2, UPN);
        assert_eq!(fleet.release(UPN, false), Reply::Done);
        assert!(fleet.signs_in("successor", &[UPN, ADA]));
        for name in [UPN, ADA, UPN] {
            fleet.import_key_of(2, name);
            assert_eq!(fleet.gets(UPN), NOTHING);
        }
    }
}
