//! The main user never lapses, and a visitor does.

use strongroom_domain::access::records::usage::PEOPLE_MAX;

use super::*;

#[test]
fn the_main_user_keeps_the_key_through_her_leave_and_the_technician_lapses() {
    let (mut fleet, pc) = adas_pc();
    fleet.works(&pc, TECH, 1);
    assert_eq!((fleet.why(ADA, 1), fleet.why(TECH, 1)), (Reason::MainUser, Reason::SignedIn));
    fleet.wait(400);
    assert_eq!((fleet.gets(ADA), fleet.gets(TECH)), (vec![1], vec![]));
}

#[test]
fn a_visit_does_not_leave_a_shared_pc_without_a_main_user() {
    let mut fleet = Fleet::new();
    let pc = fleet.install(1);
    for (name, days) in [(ADA, 2), (BEN, 4), (THIEF, 2), (ADA, 2)] {
        fleet.works(&pc, name, days);
    }
    fleet.wait(40);
    fleet.works(&pc, TECH, 1);
    fleet.wait(40);
    assert_eq!([ADA, BEN, TECH].map(|name| fleet.gets(name).len()), [1, 0, 0]);
}

#[test]
fn an_imported_owner_outlasts_a_visit_before_her_first_sign_in() {
    let mut fleet = Fleet::new();
    fleet.import(PC, &[(1, Some(ADA), None)]);
    let pc = fleet.install(1);
    fleet.works(&pc, TECH, 2);
    fleet.wait(40);
    assert_eq!((fleet.gets(ADA), fleet.gets(TECH)), (vec![1], vec![]));
}

#[test]
fn an_account_that_the_policy_names_never_becomes_a_user() {
    let (mut fleet, pc) = adas_pc();
    fleet.import_users(PC, &[TECH]);
    fleet.set_policy(r#"{"users": {"never": ["CORP\\tech*"]}}"#);
    fleet.works(&pc, TECH, 12);
    assert_eq!((fleet.why(TECH, 1), fleet.why(ADA, 1)), (Reason::NeverUser, Reason::MainUser));
    assert_eq!((fleet.gets(&sid(TECH)), fleet.people()), (vec![], vec!["ada".to_owned()]));
    fleet.change(PC, MachineChange::AddUser(user(TECH)));
    assert_eq!(fleet.gets(TECH), [1], "on his own laptop");

    // A pattern that is too wide ends nothing.
    fleet.set_policy(r#"{"users": {"never": ["CORP\\*"]}}"#);
    fleet.works(&pc, ADA, 1);
    assert_eq!(fleet.gets(ADA), NOTHING);
    fleet.set_policy("{}");
    assert_eq!(fleet.gets(ADA), [1]);
}

#[test]
#[cfg_attr(not(thorough), ignore = "CI runs it")]
fn a_shared_pc_keeps_256_people() {
    let (mut fleet, pc) = adas_pc();
    let name = |number| format!(r"CORP\u{number}");
    for number in 0..PEOPLE_MAX {
        let report = fleet.report_of(&pc, &[&sid(&name(number)), &name(number)]);
        fleet.run(&pc.agent, Action::ReportCompliance(vec![report]));
    }
    assert_eq!(fleet.people().len(), PEOPLE_MAX);
    let gets = [ADA.to_owned(), name(0), name(1), name(PEOPLE_MAX - 1)].map(|name| fleet.gets(&name).len());
    assert_eq!(gets, [1, 0, 1, 1]);
}

#[test]
fn the_clock_of_our_own_agent_moves_no_lapse() {
    let (mut fleet, pc) = adas_pc();
    for _ in 0..40 {
        fleet.wait(1);
        let report = MachineReport { at: fleet.days_ago(900), ..fleet.report_of(&pc, &[BEN]) };
        fleet.run(&pc.agent, Action::ReportCompliance(vec![report]));
    }
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![1]));
}

#[test]
fn the_first_check_in_of_a_mac_by_a_technician_does_not_end_its_imported_owner() {
    let (mut fleet, mac) = (Fleet::new(), self_named(PC, 1));
    fleet.import_users(PC, &[ADA]);
    fleet.wait(40);
    fleet.escrow(&mac, 1, Some(TECH));
    fleet.wait(5);
    assert_eq!(fleet.gets(ADA), [1]);
}

#[test]
fn a_mac_that_checks_in_has_a_main_user_too() {
    let (mut fleet, mac) = (Fleet::new(), self_named(PC, 1));
    for _ in 0..10 {
        fleet.wait(1);
        fleet.escrow(&mac, 1, Some(ADA));
    }
    fleet.escrow(&mac, 2, Some(TECH));
    fleet.wait(40);
    assert_eq!((fleet.gets(ADA), fleet.gets(TECH)), (vec![1, 2], vec![]));
}
