//! Disabled accounts after a restore and a salvage.

use super::leavers::{SID, UPN, directory, import_of, row, with_ada};
use super::*;
use crate::access::accounts::AccountStatus;
use crate::access::leavers::{FormerHolder, stops_sign_in, stops_staff};

#[test]
fn a_lost_mark_comes_back_unless_the_account_was_enabled_since() {
    let mut fleet = with_ada();
    let lost = fleet.losing(|fleet| fleet.import_account(&[UPN, ADA, SID], false));
    assert_eq!(fleet.merge(&lost), ["account-disabled"]);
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
        assert_eq!(fleet.merge(&lost), ["account-disabled"]);
        assert_eq!(fleet.gets(ADA), NOTHING);
        let subject = Subject::new("https://login.corp.example", "ada").unwrap();
        assert!(stops_sign_in(&fleet.replica.state, &subject, &[user(UPN)]).unwrap());
        if is_released {
            assert_eq!(fleet.release(UPN, false), Reply::AccessChanged);
            assert!(!fleet.is_disabled(UPN));
        } else {
            fleet.import_person(&[UPN, ADA]);
            assert_eq!(fleet.gets(UPN), NOTHING);
            fleet.import_account(&[UPN, ADA, SID], true);
            assert_eq!((fleet.merge(&lost).len(), fleet.gets(UPN)), (0, vec![1]));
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
    let stopped = ["ada", "ben", "guest"].map(|name| stops_staff(&fleet.replica.state, name).unwrap());
    assert_eq!(stopped, [true, false, false]);
    fleet.import_account(&[ADA, SID], true);
    assert!(!stops_staff(&fleet.replica.state, "ada").unwrap());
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
        assert_eq!([UPN, ADA, SID].map(|name| fleet.gets(name)), [[1]; 3], "{saved:?}");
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
    assert_eq!(fleet.offer_changes(&forged, true), ["account-disabled", "account-disabled!"]);
    fleet.import_account(&[BEN], true);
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
    assert!(fleet.is_disabled(BEN) && !stops_staff(&fleet.replica.state, "ada").unwrap());
    fleet.import_account(&[ADA, SID], false);
    assert!(stops_staff(&fleet.replica.state, "ada").unwrap());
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

#[test]
fn a_disabled_colleague_whose_name_is_freed_keeps_no_profile_or_certificate_whatever_is_lost() {
    const BOB: &str = r"CORP\bob";
    let profiles = |fleet: &Fleet| {
        let all: Vec<ProfileRecord> = fleet.replica.state.rows(&[], None, 99).unwrap();
        Vec::from_iter(all.into_iter().filter(|own| own.name == "bob").map(|own| own.roles))
    };
    for (is_erased, is_freeing_lost) in [(true, true), (true, false), (false, true), (false, false)] {
        let free = |fleet: &mut Fleet| match is_erased {
            true => fleet.correct(Correction::Forget { name: user(BOB), machines: Vec::new() }),
            false => assert_eq!(fleet.release(BOB, false), Reply::AccessChanged),
        };
        let mut fleet = Fleet::staffed();
        fleet.import_account(&[BOB, SID], true);
        let lost = fleet.losing(|fleet| {
            fleet.import_account(&[BOB, SID], false);
            is_freeing_lost.then(|| free(fleet));
        });
        (!is_freeing_lost).then(|| free(&mut fleet));
        fleet.invite(&ann(), 77, person("bob", &[Role::Auditor]));
        fleet.does(&holder(), redeem(77, 77, ""));
        assert_eq!(profiles(&fleet).len(), 2);
        let check = |fleet: &mut Fleet, lost: &[_]| {
            fleet.merge(lost);
            assert_eq!(profiles(fleet), [[Role::Auditor]], "{is_erased} {is_freeing_lost}");
            let has_ended = |(role, name)| {
                FormerHolder::of(&fleet.replica.state, &identity(role, name)).unwrap().is_some()
            };
            let callers = [(Role::Helpdesk, "bob"), (Role::SelfService, "corp/bob"), (Role::Helpdesk, "ann")];
            assert_eq!(callers.map(has_ended), [true, true, false], "{is_erased} {is_freeing_lost}");
        };
        let again = fleet.losing(|fleet| check(fleet, &lost));
        check(&mut fleet, &again);
    }
}
