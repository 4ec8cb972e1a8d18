//! Disabled accounts after a restore and a salvage.

use strongroom_domain::people::accounts::AccountStatus;
use strongroom_domain::people::leavers::{FormerHolder, blocks_sign_in, blocks_staff};
use strongroom_domain::state::RowsExt as _;

use super::leavers::{SID, UPN, directory, import_of, row, with_ada};
use super::*;

#[test]
fn a_lost_mark_comes_back_unless_the_account_was_enabled_since() {
    let mut fleet = with_ada();
    let lost = fleet.losing(|fleet| fleet.import_account(&[UPN, ADA, SID], false));
    assert_eq!(fleet.merge(&lost), ["account-disabled", "assignment-ended"]);
    fleet.import_account(&[ADA], true);
    assert!(fleet.is_disabled(ADA), "it still needs her SID");
    fleet.import_account(&[UPN, ADA, SID], true);
    assert!(fleet.merge(&lost).is_empty() && !fleet.is_disabled(ADA));
}

#[test]
fn a_lost_mark_holds_without_its_person_until_an_import_or_a_release_decides() {
    for is_released in [true, false] {
        let mut fleet = Fleet::staffed();
        fleet.import("PC-1", &[(1, Some(ADA), None)]);
        let lost = fleet.losing(|fleet| fleet.import_account(&[UPN, ADA, SID], false));
        assert_eq!(fleet.merge(&lost), ["account-disabled", "assignment-ended"]);
        assert_eq!(fleet.gets(ADA), NOTHING);
        let subject = Subject::new("https://login.corp.example", "ada").unwrap();
        assert!(blocks_sign_in(&fleet.replica.state, &subject, &[user(UPN)]).unwrap());
        if is_released {
            assert_eq!(fleet.release(UPN, false), Reply::Done);
            assert!(!fleet.is_disabled(UPN));
        } else {
            fleet.import_person(&[UPN, ADA]);
            assert_eq!(fleet.gets(UPN), NOTHING);
            fleet.import_account(&[UPN, ADA, SID], true);
            assert_eq!(
                (fleet.merge(&lost).len(), fleet.is_disabled(UPN), fleet.gets(UPN)),
                (0, false, vec![])
            );
        }
    }
}

#[test]
fn a_lost_mark_stops_the_staff_whom_it_had_stopped() {
    let mut fleet = Fleet::staffed();
    let lost = fleet.losing(|fleet| {
        fleet.import_account(&[ADA, SID], true);
        fleet.import_account(&[r"CORP\x-ada", SID], false);
        fleet.import_account(&[BEN, "S-1-5-21-1-2-3-1002"], true);
        fleet.import_account(&[r"LAB\ben", "S-1-5-21-4-5-6-1002"], false);
        fleet.import_account(&[r"CORP\guest", "S-1-5-21-1-2-3-501"], false);
    });
    let again = fleet.losing(|fleet| drop(fleet.merge(&lost)));
    fleet.merge(&again);
    let stopped = ["ada", "ben", "guest"].map(|name| blocks_staff(&fleet.replica.state, name).unwrap());
    assert_eq!(stopped, [true, false, false]);
    fleet.import_account(&[ADA, SID], true);
    assert!(!blocks_staff(&fleet.replica.state, "ada").unwrap());
}

#[test]
fn only_its_own_account_ends_a_lost_mark_whichever_names_the_backup_has() {
    for saved in [&[BEN][..], &[ADA], &[UPN], &[ADA, SID], &[UPN, ADA, SID]] {
        let mut fleet = Fleet::staffed();
        fleet.import("PC-1", &[(1, Some(ADA), None)]);
        fleet.import_account(saved, true);
        let lost = fleet.losing(|fleet| fleet.import_account(&[UPN, ADA, SID], false));
        fleet.merge(&lost);
        let not_expired = AccountStatus { is_disabled: None, is_expired: Some(false) };
        fleet.does(&directory(), import_of(vec![row(&[UPN, ADA, SID], not_expired)]));
        fleet.import_account(&[UPN, ADA, "S-1-5-21-1-2-3-1002"], true);
        fleet.import_account(&[UPN, ADA, SID], false);
        assert_eq!([UPN, ADA, SID].map(|name| fleet.is_disabled(name)), [true; 3], "{saved:?}");
        fleet.import_account(&[UPN, ADA, SID], true);
        assert_eq!([UPN, ADA, SID].map(|name| fleet.is_disabled(name)), [false; 3], "{saved:?}");
    }
}

#[test]
fn a_forged_mark_links_no_names_and_stops_only_a_few_colleagues() {
    let mut fleet = Fleet::staffed();
    fleet.import("PC-1", &[(1, Some(ADA), None)]);
    let forged = fleet.losing(|fleet| {
        fleet.import_account(
            &[BEN, ADA, "a@x.example", "b@x.example", "c@x.example", "d@x.example", "e@x.example"],
            false,
        );
        fleet.import_account(&["f@x.example", "g@x.example"], false);
    });
    assert_eq!(
        fleet.offer_changes(&forged, true),
        ["account-disabled", "account-disabled!", "assignment-ended"]
    );
    fleet.import_account(&[BEN], true);
    fleet.change("PC-1", MachineChange::AddUser(user(ADA)));
    assert_eq!([fleet.gets(ADA), fleet.gets(BEN)], [vec![1], vec![]]);
}

#[test]
fn enabling_an_account_ends_a_lost_mark_under_the_names_that_the_directory_lacks() {
    for saved in [&[ADA, SID][..], &[UPN]] {
        let mut fleet = Fleet::staffed();
        fleet.import_person(saved);
        let lost = fleet.losing(|fleet| {
            fleet.import_person(&[UPN, ADA, SID]);
            fleet.import_account(&[ADA, SID], false);
        });
        fleet.merge(&lost);
        assert_eq!([UPN, ADA].map(|name| fleet.is_disabled(name)), [true; 2]);
        fleet.import_account(&[ADA, SID], true);
        assert_eq!([UPN, ADA].map(|name| fleet.is_disabled(name)), [false; 2]);
    }
}

#[test]
fn neither_a_forged_mark_nor_many_strangers_keep_a_real_leaver_at_work() {
    let mut fleet = Fleet::staffed();
    fleet.import("PC-1", &[(1, Some(BEN), None)]);
    let lost = fleet.losing(|fleet| {
        fleet.import_account(&[r"LAB\ada", "S-1-5-21-4-5-6-1001"], true);
        fleet.import_account(&[ADA, "S-1-5-21-7-8-9-1001"], false);
        (0..9).for_each(|number| fleet.import_account(&[&format!(r"CORP\u{number}")], false));
        fleet.import_account(&[BEN], false);
    });
    fleet.offer_changes(&lost, true);
    assert!(fleet.is_disabled(BEN) && !blocks_staff(&fleet.replica.state, "ada").unwrap());
    fleet.import_account(&[ADA, SID], false);
    assert!(blocks_staff(&fleet.replica.state, "ada").unwrap());
    [SID, "S-1-5-21-7-8-9-1001"].into_iter().for_each(|sid| fleet.import_account(&[ADA, sid], true));
    assert!(!fleet.is_disabled(ADA));
}

#[test]
fn the_lost_end_of_a_second_account_comes_back() {
    let (mut fleet, second) = (Fleet::staffed(), r"LAB\ada");
    fleet.import_person(&[ADA, second]);
    fleet.import_account(&[ADA], false);
    let lost = fleet.losing(|fleet| fleet.import_account(&[second], false));
    assert_eq!(fleet.merge(&lost), ["account-disabled"]);
    fleet.import_account(&[ADA], true);
    assert!(fleet.is_disabled(ADA));
    fleet.import_account(&[second], true);
    assert!(!fleet.is_disabled(ADA));
}

const BOB: &str = r"CORP\bob";

/// The roles of each profile that is called bob.
fn bobs(fleet: &Fleet) -> Vec<Vec<Role>> {
    let all: Vec<ProfileRecord> = fleet.replica.state.rows(&[], None, 99).unwrap();
    all.into_iter().filter(|own| own.name == "bob").map(|own| own.roles).collect()
}

fn forget_bob(fleet: &mut Fleet) {
    fleet.correct(Correction::Forget { name: user(BOB), machines: Vec::new() });
}

fn admit_next_bob(fleet: &mut Fleet) {
    fleet.invite(&ann(), 77, person("bob", &[Role::Auditor]));
    fleet.does(&holder(), redeem(77, 77, ""));
}

#[test]
fn a_disabled_colleague_whose_name_is_freed_keeps_no_profile_or_certificate_whatever_is_lost() {
    for (way, is_freeing_lost) in (0..3).flat_map(|way| [(way, true), (way, false)]) {
        let free = |fleet: &mut Fleet| match way {
            0 => forget_bob(fleet),
            _ => assert_eq!(fleet.release(BOB, way == 1), Reply::Done),
        };
        let mut fleet = Fleet::staffed();
        fleet.import_account(&[BOB, "robert@corp.example", SID], true);
        let lost = fleet.losing(|fleet| {
            fleet.import_account(&[BOB, "robert@corp.example", SID], false);
            is_freeing_lost.then(|| free(fleet));
        });
        (!is_freeing_lost).then(|| free(&mut fleet));
        admit_next_bob(&mut fleet);
        assert_eq!(bobs(&fleet).len(), 2);
        let check = |fleet: &mut Fleet, lost: &[_]| {
            let kinds = fleet.offer_changes(lost, true);
            assert!(kinds.iter().all(|kind| !kind.ends_with('!') || kind == "signed-out!"), "{kinds:?}");
            assert_eq!(bobs(fleet), [[Role::Auditor]], "{way} {is_freeing_lost}");
            let kinds = fleet.merge(lost);
            assert!(kinds.iter().all(|kind| kind.ends_with('?') || kind == "signed-out"), "{kinds:?}");
            assert!(!blocks_staff(&fleet.replica.state, "bob").unwrap());
            let has_ended = |(role, name)| {
                FormerHolder::of(&fleet.replica.state, &identity(role, name)).unwrap().is_some()
            };
            let callers = [(Role::Helpdesk, "bob"), (Role::SelfService, "corp/bob"), (Role::Helpdesk, "ann")];
            assert_eq!(callers.map(has_ended), [true, true, false], "{way} {is_freeing_lost}");
        };
        let again = fleet.losing(|fleet| check(fleet, &lost));
        check(&mut fleet, &again);
    }
}

#[test]
fn what_happens_to_a_successor_neither_hides_a_lost_mark_nor_costs_her_the_profile() {
    let mut fleet = Fleet::staffed();
    fleet.import_account(&[BOB, SID], true);
    let lost = fleet.losing(|fleet| fleet.import_account(&[BOB, SID], false));
    fleet.release(BOB, false);
    admit_next_bob(&mut fleet);
    [false, true].into_iter().for_each(|is_on| fleet.import_account(&[BOB, "S-1-5-21-1-2-3-2002"], is_on));
    fleet.release(BOB, false);
    forget_bob(&mut fleet);
    fleet.merge(&lost);
    assert_eq!(bobs(&fleet), [[Role::Auditor]]);
}

#[test]
fn a_lost_mark_on_a_freed_name_spares_a_namesake_of_another_domain() {
    let mut fleet = Fleet::staffed();
    fleet.import_account(&[BOB, SID], true);
    let lost = fleet.losing(|fleet| fleet.import_account(&[BOB, SID], false));
    fleet.import_account(&[r"LAB\bob", "S-1-5-21-4-5-6-1001"], true);
    fleet.release(BOB, false);
    fleet.merge(&lost);
    assert_eq!(bobs(&fleet).len(), 1);
}

#[test]
fn a_disk_from_before_an_erasure_does_not_stop_the_successor() {
    let mut fleet = Fleet::staffed();
    fleet.import_account(&[BOB, SID], true);
    let mut later = Vec::new();
    let earlier = fleet.losing(|fleet| {
        fleet.import_account(&[BOB, SID], false);
        later = fleet.losing(forget_bob);
    });
    admit_next_bob(&mut fleet);
    [later, earlier].iter().for_each(|lost| drop(fleet.merge(lost)));
    assert_eq!((bobs(&fleet), fleet.is_disabled(BOB)), (vec![vec![Role::Auditor]], false));
}

#[test]
fn a_lost_mark_outlasts_the_release_of_one_name() {
    let mut fleet = Fleet::staffed();
    assert!(fleet.signs_in("a", &[UPN]));
    fleet.import_account(&[ADA, UPN, SID], true);
    let lost = fleet.losing(|fleet| {
        fleet.import_account(&[ADA, UPN, SID], false);
        fleet.release(ADA, false);
        assert!(fleet.is_disabled(UPN));
    });
    fleet.merge(&lost);
    assert_eq!([UPN, ADA].map(|name| fleet.is_disabled(name)), [true, false]);
}

#[test]
fn a_release_that_keeps_the_computers_revives_no_self_service_profile_of_a_disabled_user() {
    for is_lost in [true, false] {
        let mut fleet = Fleet::staffed();
        fleet.import_account(&[ADA, SID], true);
        fleet.import_account(&[r"LAB\ada", "S-1-5-21-4-5-6-1001"], true);
        fleet.invite(&ann(), 77, person("corp/ada", &[Role::SelfService]));
        fleet.does(&holder(), redeem(77, 77, ""));
        let lost = fleet.losing(|fleet| fleet.import_account(&[ADA, SID], false));
        (!is_lost).then(|| fleet.import_account(&[ADA, SID], false));
        fleet.release(ADA, true);
        is_lost.then(|| fleet.merge(&lost));
        let profiles: Vec<ProfileRecord> = fleet.replica.state.rows(&[], None, 99).unwrap();
        assert!(profiles.iter().all(|own| own.name != "corp/ada"), "{is_lost}");
    }
}
