//! Where a SID is known, it decides, and a person appears once.

use strongroom_domain::state;

use super::*;

#[test]
fn a_joiner_with_the_name_of_a_leaver_inherits_nothing() {
    let (mut fleet, mut pc) = adas_pc();

    fleet.replace_key(&mut pc, 2);
    let joiner = "S-1-5-21-1-2-3-4711";
    assert!(fleet.signs_in("joiner", &[ADA, joiner]));
    assert_eq!((fleet.gets(ADA), fleet.why(ADA, 2)), (vec![], Reason::OtherAccount));
    fleet.wait(1);
    fleet.on_enough_days(|fleet| fleet.round(&pc, &[joiner, ADA]));
    assert_eq!(fleet.gets(ADA), [2]);
}

#[test]
fn a_sid_of_another_domain_decides_nothing() {
    let (mut fleet, _) = adas_pc();
    assert!(fleet.signs_in("ada", &[ADA, "S-1-12-1-1-2-3-4"]));
    assert_eq!(fleet.gets(ADA), [1]);
}

#[test]
fn a_person_appears_once_and_is_found_and_ended_under_every_name() {
    let mut fleet = Fleet::new();
    let (pc, names) = (fleet.install(1), ["S-1-12-1-1-2-3-4", "ada.l@corp.example", r"AzureAD\AdaL"]);
    fleet.on_enough_days(|fleet| fleet.round(&pc, &names));
    assert_eq!(
        (fleet.people(), names.map(|name| fleet.gets(name))),
        (vec!["AdaL".to_owned()], [[1]; 3].map(Vec::from))
    );
    fleet.change(PC, MachineChange::RemoveUser(user(names[1])));
    assert_eq!(names.map(|name| fleet.gets(name).len()), [0; 3]);
    assert_eq!(fleet.replica.state.count_terms(state::terms::TermKind::User), 0);
}

#[test]
fn a_renamed_user_appears_once_and_leaves_nothing_to_her_former_name() {
    let (mut fleet, pc) = adas_pc();
    fleet.round(&pc, &[&sid(ADA), BEN]);
    assert_eq!(
        (fleet.people(), fleet.gets(ADA), fleet.why(BEN, 1)),
        (vec!["ben".to_owned()], vec![], Reason::SignedIn)
    );
}
