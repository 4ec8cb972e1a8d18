//! An officer's word works at once.
//! A refusal tells the desk its true cause.

use super::*;

#[test]
fn the_word_of_an_officer_works_at_once_and_for_that_installation_only() {
    let (mut fleet, _) = adas_pc();
    fleet.change(PC, MachineChange::AddUser(user(TECH)));
    let new = fleet.install(2);
    fleet.change(PC, MachineChange::AddUser(user(BEN)));
    assert_eq!((fleet.why(BEN, 2), fleet.why(TECH, 2)), (Reason::Assigned, Reason::OtherKey));
    fleet.accept(&new);
    assert_eq!(fleet.gets(TECH), NOTHING);
    fleet.change(PC, MachineChange::AddUserWithKey(user(TECH), key_id(2)));
    assert_eq!(fleet.why(TECH, 2), Reason::Assigned, "she says it again, and means this one");
}

#[test]
fn a_leaver_who_keeps_the_laptop_does_not_come_back_by_a_pause() {
    let (mut fleet, pc) = adas_pc();
    assert_eq!(fleet.release(ADA, false), Reply::Done);
    fleet.wait(42);
    fleet.works(&pc, ADA, 3);
    assert_eq!(fleet.gets(ADA), NOTHING);
}

#[test]
fn the_desk_is_told_why_its_caller_gets_no_key() {
    let (mut fleet, _) = adas_pc();
    fleet.change(PC, MachineChange::RemoveUser(user(ADA)));
    let refusal = |by: Identity, name: Option<&str>| match fleet.decide(&by, name.map(user).as_ref(), 1) {
        Disclosure::Denied { refusal, .. } => refusal.to_string(),
        other => panic!("{other:?}"),
    };
    let says_removed = |text: String| text.contains("an officer has removed them");
    assert!(says_removed(refusal(identity(Role::Helpdesk, "desk"), Some(ADA))));
    assert!(!says_removed(refusal(identity(Role::Helpdesk, "desk"), Some(BEN))));
    assert!(!says_removed(refusal(identity(Role::SelfService, "CORP/ada"), None)));
}

#[test]
fn a_guest_of_an_officer_does_not_end_the_only_user() {
    let mut fleet = Fleet::new();
    let pc = fleet.install(1);
    fleet.works(&pc, ADA, 3);
    fleet.wait(40);
    fleet.change(PC, MachineChange::AddUser(user(BEN)));
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![1], vec![1]));
}
