//! Who counts as a user of a PC.

use super::*;

#[test]
fn an_account_that_the_policy_names_never_becomes_a_user() {
    let (mut fleet, pc) = adas_pc();
    fleet.import_users(PC, &[TECH]);
    fleet.set_policy(r#"{"users": {"never": ["CORP\\tech*"]}}"#);
    fleet.works(&pc, TECH, 12);
    assert_eq!((fleet.why(TECH, 1), fleet.why(ADA, 1)), (Reason::NeverUser, Reason::SignedIn));
    assert_eq!(fleet.gets(&sid(TECH)), NOTHING);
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
    for number in 0..256 {
        let report = fleet.report_of(&pc, &[&sid(&name(number)), &name(number)]);
        fleet.run(&pc.agent, Action::ReportCompliance(vec![report]));
    }
    fleet.works(&pc, ADA, 1);
    assert_eq!((fleet.people().len(), fleet.gets(ADA)), (1 + 256, vec![1]));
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
