//! Accounts that an import calls disabled.

use strongroom_domain::callers::reason::Reason;
use strongroom_domain::directory::lookup::{AccessFinder, DirectoryRun, enabled_in};
use strongroom_domain::people::accounts::{AccountStatus, ImportedAccount};
use strongroom_domain::people::invitations::ProfileRecord;
use strongroom_domain::people::leavers::{
    Disabled, FormerHolder, blocks_caller, blocks_sign_in, blocks_staff,
};
use strongroom_domain::reveals::decide::reason_for;
use strongroom_domain::state::RowsExt as _;
use strongroom_domain::state::keyed::KeyedRow as _;
use strongroom_domain::{audit, computers, people};

use super::*;

pub(super) const UPN: &str = "ada@corp.example";
pub(super) const SID: &str = "S-1-5-21-1-2-3-1001";

fn account(names: &[&str], is_enabled: bool) -> ImportedAccount {
    let status = if is_enabled { AccountStatus::ENABLED } else { AccountStatus::DISABLED };
    ImportedAccount { is_of_directory: true, ..row(names, status) }
}

/// A row of a table.
pub(super) fn row(names: &[&str], status: AccountStatus) -> ImportedAccount {
    ImportedAccount {
        names: names.iter().copied().map(user).collect(),
        status,
        is_of_directory: false,
        is_renamed: false,
        is_provisional: false,
    }
}

pub(super) fn import_of(accounts: Vec<ImportedAccount>) -> Action {
    Action::ImportAccounts(accounts)
}

pub(super) fn directory() -> Staff {
    staff(Role::Importer, "directory")
}

impl Fleet {
    pub(in crate::access) fn import_account(&mut self, names: &[&str], is_enabled: bool) {
        self.does(&directory(), import_of(vec![account(names, is_enabled)]));
    }

    fn reason_of_first_key(&self, name: &str) -> Reason {
        let state = &self.replica.state;
        let key = computers::key(state, key_id(1)).unwrap().unwrap();
        reason_for(state, &key, &user(name), self.now).unwrap()
    }

    pub(super) fn is_disabled(&self, name: &str) -> bool {
        Disabled::of_names(&self.replica.state, [&user(name)]).unwrap().is_some()
    }
}

pub(super) fn with_ada() -> Fleet {
    let mut fleet = Fleet::staffed();
    fleet.escrow_for(&named("PC-1"), 1, ADA);
    fleet.import_account(&[UPN, ADA, SID], true);
    fleet
}

#[test]
fn a_disabled_account_gets_no_key_until_it_is_enabled_and_assigned_again() {
    let mut fleet = with_ada();
    fleet.import_account(&[UPN, ADA, SID], false);
    assert_eq!([UPN, ADA, SID].map(|name| fleet.reason_of_first_key(name)), [Reason::Disabled; 3]);
    let asked = Reveal { key_id: key_id(1), user: Some(user(ADA)), reason: "x".to_owned() };
    let desk = staff(Role::Helpdesk, "hanna");
    fleet.is_refused(&desk, Action::Reveal(asked.clone()), "disabled or expired");
    let escalated: Action = Action::Escalate(asked);
    fleet.is_refused(&desk, escalated, "disabled or expired");
    fleet.is_refused(&staff(Role::SelfService, "corp/ada"), reveal(1), "disabled or expired");
    fleet.import_account(&[UPN, ADA, SID], true);
    assert_eq!(fleet.gets(UPN), NOTHING);
    fleet.change("PC-1", MachineChange::AddUser(user(ADA)));
    assert_eq!(fleet.gets(UPN), [1]);
}

#[test]
fn neither_absence_nor_a_row_without_a_state_changes_the_mark() {
    let mut fleet = with_ada();
    fleet.import_account(&[BEN], false);
    fleet.does(&directory(), Action::Access(AccessAction::ImportPeople(vec![vec![user(BEN)]])));
    assert_eq!([ADA, BEN].map(|name| fleet.is_disabled(name)), [false, true]);
}

#[test]
fn a_row_that_renames_a_person_keeps_the_replaced_name_as_a_former_one() {
    let (mut fleet, married) = (with_ada(), r"CORP\ada.lee");
    let renamed = ImportedAccount { is_renamed: true, ..row(&[UPN, married, SID], AccountStatus::ENABLED) };
    fleet.does(&directory(), import_of(vec![renamed]));
    let person = people::Person::named(&fleet.replica.state, &user(married)).unwrap().unwrap();
    let former = Vec::from_iter(person.names.iter().filter(|entry| entry.until.is_some()));
    assert!(matches!(former[..], [entry] if entry.name == user(ADA)), "{former:?}");
    assert_eq!(fleet.gets(married), [1]);
}

#[test]
fn an_account_is_listed_under_its_own_domain_until_it_has_ended() {
    let (mut fleet, of_ben) = (with_ada(), "S-1-5-21-1-2-3-2002");
    fleet.import_person(&[BEN, of_ben]);
    fleet.import_person(&[r"LAB\cem", "S-1-5-21-1-2-33-1001"]);
    let listed = |fleet: &Fleet, after: Option<&str>| {
        enabled_in(&fleet.replica.state, "S-1-5-21-1-2-3", after.map(user).as_ref()).unwrap()
    };
    let (ada, ben) = ([UPN, SID].map(user), [BEN, of_ben].map(user));
    assert_eq!(listed(&fleet, None), [ada.clone(), ben.clone()]);
    assert_eq!(listed(&fleet, Some(SID)), std::slice::from_ref(&ben));
    fleet.import_account(&[UPN, SID], false);
    assert!(fleet.gets(ADA).is_empty() && listed(&fleet, None) == [ben]);
    fleet.import_account(&[ADA, UPN, SID], true);
    assert!(!fleet.is_disabled(ADA) && listed(&fleet, None)[0] == ada);
}

#[test]
fn an_account_is_listed_from_its_first_sign_in() {
    let mut fleet = Fleet::staffed();
    assert!(fleet.signs_in("ada", &[ADA, SID]));
    assert_eq!(enabled_in(&fleet.replica.state, "S-1-5-21-1-2-3", None).unwrap(), [[ADA, SID].map(user)]);
}

#[test]
fn a_repeated_import_writes_no_record() {
    let mut fleet = with_ada();
    fleet.import_account(&[UPN, ADA, SID], false);
    let head = audit::heads(&fleet.replica.state).unwrap().audit;
    fleet.import_account(&[UPN, ADA, SID], false);
    assert_eq!(audit::heads(&fleet.replica.state).unwrap().audit, head);
}

#[test]
fn a_renamed_leaver_keeps_the_name_and_a_namesake_does_not_enable_her() {
    let mut fleet = with_ada();
    fleet.import_account(&["gone@corp.example", r"CORP\gone", SID], false);
    let namesake = [UPN, ADA, "S-1-5-21-1-2-3-2002"];
    fleet.import_account(&namesake, true);
    assert_eq!(fleet.reason_of_first_key(ADA), Reason::Disabled);
    fleet.release(ADA, false);
    fleet.import_account(&namesake, true);
    assert!(!fleet.is_disabled(ADA) && fleet.gets(ADA).is_empty());
}

#[test]
fn only_the_account_that_has_ended_enables_its_person_again() {
    let (with_sid, without) = ([ADA, SID], [ADA]);
    for (ended, other) in [(&with_sid[..], &without[..]), (&without, &with_sid)] {
        let mut fleet = Fleet::staffed();
        fleet.escrow_for(&named("PC-1"), 1, ADA);
        fleet.import_account(ended, false);
        // The first run must leave no link by which the second one succeeds.
        for _run in 0..2 {
            let answer = fleet.answer(&directory(), import_of(vec![account(other, true)]));
            assert!(format!("{answer:?}").contains("may describe a different person"), "{answer:?}");
            assert!(fleet.is_disabled(ADA));
        }
        fleet.import_account(ended, true);
        assert!(!fleet.is_disabled(ADA));
    }
}

#[test]
fn the_directory_lifts_the_mark_of_a_table_only_by_a_sid_from_before() {
    for is_known in [true, false] {
        let mut fleet = if is_known { with_ada() } else { Fleet::staffed() };
        fleet.does(&directory(), import_of(vec![row(&[ADA], AccountStatus::DISABLED)]));
        // A new account is often disabled until its first day.
        fleet.import_account(&[ADA, SID], false);
        fleet.import_account(&[ADA, SID], true);
        assert_eq!(fleet.is_disabled(ADA), !is_known);
    }
}

#[test]
fn a_row_of_a_table_means_its_first_name_whatever_it_says_of_the_account() {
    let mut fleet = with_ada();
    fleet.does(&directory(), import_of(vec![row(&[BEN, ADA], AccountStatus::ENABLED)]));
    assert_eq!([fleet.gets(UPN), fleet.gets(BEN)], [vec![1], vec![]]);
}

#[test]
fn a_new_hire_with_one_name_of_a_leaver_waits_for_the_release_that_the_refusal_names() {
    let mut fleet = Fleet::staffed();
    assert!(fleet.signs_in("a", &[UPN]));
    fleet.does(&directory(), import_of(vec![row(&[UPN, ADA], AccountStatus::DISABLED)]));
    let hire = || import_of(vec![row(&["ada.b@corp.example", ADA], AccountStatus::ENABLED)]);
    let answer = format!("{:?}", fleet.answer(&directory(), hire()));
    assert!(answer.contains("person release 'corp.example") && fleet.is_disabled(UPN), "{answer}");
    fleet.release(UPN, false);
    fleet.does(&directory(), hire());
    assert!(!fleet.is_disabled(ADA));
}

#[test]
fn a_person_with_two_accounts_is_a_leaver_while_either_has_ended() {
    for accounts in [[&[ADA][..], &[r"LAB\ada"]], [&[ADA, SID], &[r"LAB\ada", "S-1-5-21-7-7-7-1001"]]] {
        let mut fleet = Fleet::staffed();
        fleet.import_person(&accounts.concat());
        for (place, is_enabled, has_ended) in
            [(0, false, true), (1, true, true), (1, false, true), (0, true, true), (1, true, false)]
        {
            fleet.import_account(accounts[place], is_enabled);
            assert_eq!(fleet.is_disabled(ADA), has_ended, "{accounts:?} {place} {is_enabled}");
        }
    }
}

#[test]
fn a_row_takes_back_only_the_cause_that_it_knows_of() {
    let mut fleet = Fleet::staffed();
    for (is_disabled, is_expired, has_ended) in [
        (None, Some(true), true),
        (Some(false), None, true),
        (Some(true), None, true),
        (None, Some(false), true),
        (Some(false), None, false),
        (None, Some(true), true),
        (None, Some(false), false),
    ] {
        let status = AccountStatus { is_disabled, is_expired };
        fleet.does(&directory(), import_of(vec![row(&[ADA], status)]));
        assert_eq!(fleet.is_disabled(ADA), has_ended, "{status:?}");
    }
}

#[test]
fn the_successor_to_a_former_name_does_not_enable_its_former_holder() {
    let mut fleet = Fleet::staffed();
    fleet.import_account(&[UPN, ADA], true);
    fleet.import_account(&[UPN, r"CORP\lovelace"], true);
    fleet.import_account(&[UPN, r"CORP\lovelace"], false);
    fleet.import_account(&[ADA], true);
    assert!(fleet.is_disabled(UPN));
}

#[test]
fn a_further_holder_of_a_name_counts_as_ended() {
    let mut fleet = with_ada();
    fleet.import_account(&[UPN, ADA, SID], false);
    assert!(fleet.signs_in("a", &["lovelace@corp.example"]));
    let ends = |names| {
        AccessFinder::default().would_lose_access(&fleet.replica.state, &account(names, false)).unwrap()
    };
    assert_eq!([&[ADA, SID][..], &[ADA, "lovelace@corp.example", SID]].map(ends), [false, true]);
}

#[test]
fn a_disabled_account_admin_stops_only_a_person_of_that_name() {
    let mut fleet = Fleet::staffed();
    let admin = account(&[r"CORP\admin", SID], false);
    assert!(!AccessFinder::default().would_lose_access(&fleet.replica.state, &admin).unwrap());
    fleet.does(&directory(), import_of(vec![admin]));
    assert!(!blocks_staff(&fleet.replica.state, "admin").unwrap());
    assert!(
        blocks_caller(&fleet.replica.state, &identity(Role::Officer, "admin"), &Credential::IssuedByHand)
            .unwrap()
    );
    fleet.invite(&ann(), 1, person("admin", &[Role::Helpdesk]));
    fleet.does(&holder(), redeem(1, 1, ""));
    assert!(blocks_staff(&fleet.replica.state, "admin").unwrap());
}

#[test]
fn a_release_keeps_the_time_before_which_certificates_were_the_leavers() {
    let mut fleet = with_ada();
    fleet.import_person(&[BEN]);
    fleet.import_account(&[UPN, ADA, SID], false);
    let until = Disabled::of_names(&fleet.replica.state, [&user(ADA)]).unwrap().unwrap().since;
    fleet.wait(1);
    [ADA, BEN].into_iter().for_each(|name| drop(fleet.release(name, false)));
    let former = |(role, name)| FormerHolder::of(&fleet.replica.state, &identity(role, name)).unwrap();
    for hers in [(Role::Helpdesk, "Ada"), (Role::SelfService, "corp/ada")] {
        assert_eq!(former(hers), Some(FormerHolder { until }));
    }
    assert_eq!(
        [(Role::SelfService, "lab/ada"), (Role::Agent, "ada"), (Role::Helpdesk, "ben")].map(former),
        [None, None, None]
    );
}

#[test]
fn a_new_leaver_does_not_wait_behind_the_links_of_others() {
    let mut fleet = Fleet::staffed();
    let names = Vec::from_iter((0..102).map(|number| format!(r"CORP\user{number}")));
    for (number, name) in names.iter().enumerate() {
        fleet.import_users(&format!("PC-{number}"), &[name.as_str()]);
    }
    fleet.does(&ann(), require(true));
    fleet.waits(
        &directory(),
        import_of(names[1..].iter().map(|name| account(&[name.as_str()], true)).collect()),
    );
    fleet.import_account(&[names[0].as_str()], false);
    assert!(fleet.is_disabled(&names[0]));
}

#[test]
fn the_first_run_of_a_directory_is_noted_and_then_only_a_whole_one() {
    let mut fleet = with_ada();
    let noted = |fleet: &Fleet| DirectoryRun::read(&fleet.replica.state, ONLY_ROW).unwrap().unwrap().at;
    let first = noted(&fleet);
    fleet.wait(1);
    fleet.import_account(&[BEN], true);
    assert_eq!(noted(&fleet), first);
    fleet.does(&directory(), import_of(Vec::new()));
    assert!(noted(&fleet) > first);
}

#[test]
fn the_profiles_certificates_and_sign_ins_of_a_disabled_account_stop() {
    let mut fleet = Fleet::staffed();
    let (subject, names) = (Subject::new("https://login.corp.example", "a").unwrap(), [user(r"CORP\ann")]);
    let profile = Staff(ann().0, Credential::Profile(DeviceId::of(&[101; 32])));
    for is_enabled in [false, true] {
        fleet.import_account(&[r"CORP\ann"], is_enabled);
        let state = &fleet.replica.state;
        assert_eq!(blocks_sign_in(state, &subject, &names).unwrap(), !is_enabled);
        for Staff(by, credential) in [profile.clone(), ann()] {
            assert_eq!(blocks_caller(state, &by, &credential).unwrap(), !is_enabled);
        }
        assert!(!blocks_caller(state, &identity(Role::Agent, "ann"), &Credential::IssuedByHand).unwrap());
    }
    assert!(fleet.signs_in("a", &[r"CORP\ann"]));
    fleet.import_account(&[r"CORP\ann"], false);
    let session = Staff(ann().0, Credential::Account { subject, scope: Scope::ALL });
    fleet.is_refused(&session, require(true), "disabled or expired");
    fleet.does(&session, Action::SignOut(0));
}

#[test]
fn the_directory_takes_no_name_that_a_table_has_linked_and_a_renamed_user_keeps_her_key() {
    let (mut fleet, of_entra) = (with_ada(), r"AzureAD\AdaLovelace");
    fleet.import_person(&[UPN, ADA, SID, of_entra]);
    fleet.import("PC-2", &[(2, Some(of_entra), None)]);
    fleet.import_account(&[r"CORP\lovelace", UPN, SID], true);
    fleet.wait(1);
    fleet.import("PC-3", &[(3, Some(ADA), None)]);
    assert_eq!(fleet.gets(r"CORP\lovelace"), [1, 2], "the third is of a successor");
    fleet.import_account(&[r"CORP\lovelace", UPN, SID], false);
    assert!(fleet.is_disabled(of_entra));
    assert!(blocks_staff(&fleet.replica.state, "ada").unwrap(), "her profile has her former name");
}

#[test]
fn a_former_name_is_released_for_a_successor_without_ending_its_former_holder() {
    let mut fleet = with_ada();
    fleet.import("PC-2", &[(2, Some(r"CORP\lovelace"), None)]);
    fleet.import_account(&[r"CORP\lovelace", "lovelace@corp.example", SID], true);
    fleet.release(ADA, false);
    fleet.import_account(&[ADA, "S-1-5-21-1-2-3-2002"], true);
    assert!(fleet.gets("lovelace@corp.example").contains(&2) && fleet.gets(ADA).is_empty());
}

#[test]
fn every_holder_of_a_name_of_a_leaver_ends_and_no_colleague_keeps_her_profile_alive() {
    let mut fleet = Fleet::staffed();
    fleet.import_account(&[r"CORP\bob", SID], true);
    fleet.import_account(&[r"CORP\adm-bob", "bob@corp.example", "S-1-5-21-1-2-3-2002"], true);
    assert!(fleet.signs_in("a", &["robert@corp.example"]));
    fleet.import_account(&[r"CORP\bob", "robert@corp.example", SID], false);
    assert!(fleet.is_disabled("robert@corp.example") && blocks_staff(&fleet.replica.state, "bob").unwrap());
}

#[test]
fn an_account_finds_the_person_who_has_signed_in_under_another_of_its_names() {
    let mut fleet = Fleet::staffed();
    assert!(fleet.signs_in("a", &["lovelace@corp.example"]));
    fleet.import_account(&[ADA, "lovelace@corp.example", SID], false);
    assert!([ADA, "lovelace@corp.example"].into_iter().all(|name| fleet.is_disabled(name)));
}

#[test]
fn no_profile_stops_for_a_built_in_account_for_a_namesake_or_by_its_own_import() {
    let mut fleet = Fleet::staffed();
    fleet.import_account(&[r"CORP\Administrator", "S-1-5-21-1-2-3-500"], false);
    fleet.import_account(&[r"OLD\bob", "S-1-5-21-7-7-7-1001"], false);
    let stopped = |fleet: &Fleet| {
        ["administrator", "bob", "ann"].map(|name| blocks_staff(&fleet.replica.state, name).unwrap())
    };
    assert_eq!(stopped(&fleet), [false, true, false]);
    fleet.import_account(&[r"CORP\bob", SID], true);
    let own = Staff(
        staff(Role::Importer, "ann").0,
        Credential::Account { subject: Subject::new("issuer", "a").unwrap(), scope: Scope::ALL },
    );
    let signed_in = AccessAction::SignIn(user(r"CORP\ann"), Vec::new());
    fleet.does(&own, Action::Access(signed_in));
    fleet.does(&own, import_of(vec![account(&[r"CORP\ann"], false)]));
    assert_eq!(stopped(&fleet), [false; 3]);
}

#[test]
fn a_release_does_not_revive_the_profile_of_a_leaver() {
    let mut fleet = Fleet::staffed();
    let has_profile = |fleet: &Fleet| {
        let profiles: Vec<ProfileRecord> = fleet.replica.state.rows(&[], None, 99).unwrap();
        profiles.iter().any(|profile| profile.name == "bob")
    };
    fleet.import_account(&[r"CORP\bob"], false);
    assert!(has_profile(&fleet));
    fleet.release(r"CORP\bob", false);
    assert!(!has_profile(&fleet));
}

#[test]
fn a_token_that_a_leaver_has_kept_admits_nobody_while_she_is_disabled() {
    let mut fleet = Fleet::staffed();
    fleet.invite(&ann(), 1, person("spare", &[Role::HelpdeskAdvanced]));
    fleet.import_account(&[r"CORP\ann"], false);
    fleet.is_refused(&holder(), redeem(1, 1, ""), "is disabled");
    fleet.import_account(&[r"CORP\ann"], true);
    fleet.does(&holder(), redeem(1, 1, ""));
}

#[test]
fn only_people_who_lose_something_count_as_ended() {
    let fleet = with_ada();
    let ends = |name| {
        AccessFinder::default().would_lose_access(&fleet.replica.state, &account(&[name], false)).unwrap()
    };
    assert_eq!([UPN, r"CORP\bob", r"CORP\guest"].map(ends), [true, true, false]);
}

#[test]
fn an_account_past_the_limit_is_blocked_and_keeps_its_ties_only_if_that_was_a_mistake() {
    let suspend =
        || import_of(vec![ImportedAccount { is_provisional: true, ..account(&[UPN, ADA, SID], false) }]);
    for (is_confirmed, days, expected) in [(false, 6, vec![1]), (false, 7, vec![]), (true, 0, vec![])] {
        let mut fleet = with_ada();
        fleet.does(&directory(), suspend());
        assert_eq!(fleet.reason_of_first_key(ADA), Reason::Disabled);
        assert!(blocks_staff(&fleet.replica.state, "ada").unwrap());
        if is_confirmed {
            fleet.import_account(&[UPN, ADA, SID], false);
        }
        fleet.wait(days);
        fleet.does(&directory(), suspend());
        fleet.import_account(&[UPN, ADA, SID], true);
        assert_eq!(fleet.gets(ADA), expected, "{is_confirmed} {days}");
    }
}

#[test]
fn with_the_control_on_all_leavers_are_blocked_and_many_end_only_with_a_second_person() {
    for (is_known, is_granted) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut fleet = Fleet::staffed();
        let names = Vec::from_iter((0..110).map(|number| format!(r"CORP\user{number}")));
        let all =
            |is_enabled| import_of(names.iter().map(|name| account(&[name.as_str()], is_enabled)).collect());
        for (number, name) in names.iter().enumerate() {
            fleet.import(&format!("PC-{number}"), &[(number as u128 + 1, Some(name.as_str()), None)]);
        }
        if is_known {
            fleet.does(&directory(), all(true));
        }
        fleet.does(&ann(), require(true));
        let request = fleet.waits(&directory(), all(false));
        assert!(names.iter().all(|name| fleet.is_disabled(name)), "{is_known}");
        let last = names[109].as_str();
        assert_eq!(fleet.keys_for(last, vec![110]), NOTHING);
        if is_granted {
            fleet.does(&bob(), grant(request));
            fleet.does(&directory(), all(false));
        }
        fleet.wait(2);
        fleet.import_account(&[last], true);
        assert_eq!(fleet.keys_for(last, vec![110]).is_empty(), is_granted, "{is_known}");
    }
}
