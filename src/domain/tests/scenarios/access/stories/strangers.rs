//! A stranger with the rollout key gets nothing, locks nobody out, and improves no status.

use strongroom_domain::computers::devices::DEVICES_MAX;
use strongroom_domain::computers::devices::enrolled::is_enrolled;
use strongroom_domain::corrections::Correction;
use strongroom_domain::keys;

use super::*;

#[test]
fn a_stranger_with_the_rollout_key_gets_nothing_locks_nobody_out_and_improves_no_status() {
    let (mut fleet, pc) = adas_pc();
    let mut suspended = fleet.report_of(&pc, &[]);
    suspended.volumes[0].protection = Protection::Off;
    fleet.run(&pc.agent, Action::ReportCompliance(vec![suspended]));
    for number in 2..6 {
        let stranger = Pc { data: Some((1, true)), ..fleet.install(number) };
        fleet.works(&stranger, THIEF, 4);
        assert_eq!(fleet.verdict(), (Status::NonCompliant, vec!["key-not-proved"]));
    }
    // More key pairs than a name has places, and for longer than a visitor lasts.
    for number in 10..10 + 5 * DEVICES_MAX as u8 {
        let stranger = fleet.install(number);
        fleet.works(&stranger, THIEF, 1);
    }
    assert_eq!((fleet.gets(ADA), fleet.keys_for(THIEF, [1])), (vec![1], vec![]));
    assert_eq!((fleet.verdict().0, fleet.state_of(1)), (Status::Unknown, KeyState::Active));
    assert!(is_enrolled(&fleet.replica.state, &id(PC), &[1; 32]).unwrap());
    assert!(fleet.access(PC).devices.len() <= DEVICES_MAX);
}

#[test]
fn a_stranger_does_not_make_an_imported_or_an_unencrypted_pc_compliant() {
    let mut fleet = Fleet::new();
    fleet.import(PC, &[(1, Some(ADA), None)]);
    fleet.install(2);
    assert_eq!(fleet.verdict().0, Status::Unknown);

    let mut fleet = Fleet::new();
    let real = fleet.enrol(EnrolmentScope::KnownMachines, PC, 1).unwrap();
    fleet.report(&real, &[ADA], &[]);
    let stranger = fleet.install(2);
    fleet.works(&stranger, THIEF, 40);
    assert_eq!(fleet.verdict().0, Status::Unknown);
}

#[test]
fn a_revealed_key_does_not_make_a_second_device_the_real_one() {
    let (mut fleet, mut pc) = adas_pc();
    fleet.run(&caller(Role::SelfService, "CORP/ada"), reveal(1));
    let copy = Pc { agent: fleet.enrol(EnrolmentScope::KnownMachines, PC, 2).unwrap(), ..pc.clone() };
    fleet.works(&copy, THIEF, 3);
    assert!(fleet.verdict().1.contains(&"key-not-proved"));
    fleet.replace_key(&mut pc, 3);
    assert_eq!((fleet.gets(ADA), fleet.gets(THIEF)), (vec![1, 3], vec![]));
}

#[test]
fn whoever_saw_an_imported_key_and_calls_first_gets_no_later_key_and_is_noticed() {
    let mut fleet = Fleet::new();
    fleet.import(PC, &[(1, Some(ADA), None)]);
    fleet.run(&caller(Role::SelfService, "CORP/ada"), reveal(1));
    let copy = Pc { agent: self_named(PC, 7), name: "pc-1", key: 1, data: None };
    fleet.works(&copy, THIEF, 3);
    fleet.run(&copy.agent, Action::Escrow(Escrow { key_id: key_id(8), ..fleet.key(PC, "", 1, None) }));
    let mut real = fleet.install(1);
    fleet.replace_key(&mut real, 2);
    fleet.works(&real, ADA, 3);
    assert_eq!([THIEF, ADA].map(|name| fleet.keys_for(name, [2])), [vec![], vec![2]]);
    assert!(fleet.verdict().1.contains(&"key-not-proved"));
}

#[test]
fn two_key_pairs_and_a_revealed_key_replace_no_device() {
    let (mut fleet, _) = adas_pc();
    fleet.run(&caller(Role::SelfService, "CORP/ada"), reveal(1));
    fleet.escrow(&self_named(PC, 7), 1, None);
    fleet.escrow(&self_named(PC, 7), 2, None);
    fleet.works(&Pc { agent: self_named(PC, 8), name: "pc-1", key: 2, data: None }, THIEF, 3);
    assert_eq!((fleet.verdict().1, fleet.state_of(1)), (vec!["key-not-proved"], KeyState::Disclosed));
}

#[test]
fn a_revealed_key_lets_a_stranger_neither_retire_it_nor_end_its_user_on_leave() {
    let (mut fleet, _) = adas_pc();
    fleet.run(&caller(Role::SelfService, "CORP/ada"), reveal(1));
    let mut stranger = fleet.install(7);
    fleet.escrow(&stranger.agent, 1, None);
    fleet.replace_key(&mut stranger, 8);
    fleet.works(&stranger, THIEF, 40);
    assert_eq!((fleet.gets(ADA), fleet.state_of(1)), (vec![1], KeyState::Disclosed));
}

#[test]
fn a_repeated_import_does_not_vouch_for_the_sender_of_a_revealed_key() {
    let mut fleet = Fleet::new();
    fleet.import(PC, &[(1, Some(ADA), None)]);
    fleet.install(1);
    fleet.run(&caller(Role::SelfService, "CORP/ada"), reveal(1));
    let stranger = Pc { agent: self_named(PC, 7), name: "pc-1", key: 1, data: None };
    fleet.round(&stranger, &[]);
    fleet.import(PC, &[(1, Some(ADA), None)]);
    fleet.round(&stranger, &[]);
    assert!(fleet.verdict().1.contains(&"key-not-proved"));
}

#[test]
fn a_stranger_who_calls_first_under_another_name_keeps_no_imported_user_out() {
    let mut fleet = Fleet::new();
    fleet.import(PC, &[(1, Some(ADA), None)]);
    let stranger = Pc { name: "other", ..fleet.install(7) };
    fleet.round(&stranger, &[]);
    fleet.install(1);

    assert_eq!(fleet.gets(ADA), [1]);
}

#[test]
#[cfg_attr(not(thorough), ignore = "CI runs it")]
fn a_stranger_who_stores_many_keys_does_not_push_the_real_one_out() {
    let (mut fleet, _) = adas_pc();
    let stranger = self_named(PC, 2);
    (1_000..1_050 + keys::KEYS_PER_MACHINE_MAX as u128).for_each(|key| fleet.escrow(&stranger, key, None));
    assert_eq!(fleet.why(ADA, 1), Reason::SignedIn);
}

#[test]
fn a_stranger_improves_no_status_of_a_past_day() {
    let mut fleet = Fleet::new();
    fleet.import(PC, &[(1, Some(ADA), None)]);
    let stranger = fleet.install(7);
    fleet.works(&stranger, THIEF, 5);
    fleet.change(PC, MachineChange::RejectDevice(stranger.agent.1.device().unwrap()));
    assert_eq!(fleet.verdict().0, Status::Unknown);
    fleet.install(1);
    assert_eq!(fleet.verdict().0, Status::Compliant);
    assert_eq!(fleet.verdict_as_of(Some(fleet.days_ago(2))).0, Status::Unknown);
}

#[test]
fn a_revealed_key_makes_nobody_the_first_device_beside_a_certificate_that_was_issued_by_hand() {
    let mut fleet = Fleet::new();
    fleet.first_round(Pc { agent: named(PC), name: "pc-1", key: 1, data: None });
    fleet.correct(Correction::Rotate { machine: id(PC) });
    fleet.install(1);
    assert!(fleet.verdict().1.contains(&"key-not-proved"));
}

#[test]
fn the_doubt_about_a_strangers_report_outlasts_a_merge() {
    const OTHER: &str = "pc-2.corp.example";
    for (machine, into) in [(PC, OTHER), (OTHER, PC)] {
        let mut fleet = Fleet::new();
        let agent = fleet.enrol(EnrolmentScope::KnownMachines, OTHER, 2).unwrap();
        fleet.first_round(Pc { agent, name: "pc-2", key: 2, data: None });
        fleet.import(PC, &[(1, Some(ADA), None)]);
        fleet.wait(1);
        let stranger = fleet.install(7);
        let doubt = fleet.agent(PC).unwrap().doubt.unwrap();
        assert_eq!((Some(doubt.device), doubt.until), (stranger.agent.1.device(), None));
        fleet.correct(Correction::Merge { machine: id(machine), into: id(into) });
        assert_eq!(fleet.agent(into).unwrap().doubt, Some(doubt), "merged into {into}");
    }
}

#[test]
fn the_days_of_a_stranger_stay_in_doubt_if_a_merge_brings_a_newer_report() {
    const OTHER: &str = "pc-2.corp.example";
    let mut fleet = Fleet::new();
    fleet.import(PC, &[(1, Some(ADA), None)]);
    fleet.install(7);
    fleet.wait(1);
    let agent = fleet.enrol(EnrolmentScope::KnownMachines, OTHER, 2).unwrap();
    fleet.first_round(Pc { agent, name: "pc-2", key: 2, data: None });
    let yesterday = Timestamp(fleet.now.0 - DAY_MS / 2);
    fleet.correct(Correction::Merge { machine: id(OTHER), into: id(PC) });
    assert!(fleet.agent(PC).unwrap().doubt.unwrap().covers(yesterday));
}

#[test]
fn a_stranger_who_has_stored_a_key_id_first_does_not_get_the_next_key_of_the_device_that_lists_it() {
    let mut fleet = Fleet::new();
    let stranger = Pc { agent: self_named(PC, 7), name: "pc-1", key: 1, data: None };
    fleet.works(&stranger, THIEF, 3);
    fleet.wait(1);
    let real = Pc { agent: self_named(PC, 1), ..stranger };
    let report = |fleet: &mut Fleet| {
        fleet.run(&real.agent, Action::ReportCompliance(vec![fleet.report_of(&real, &[ADA])]));
    };
    report(&mut fleet);
    fleet.change(PC, MachineChange::AcceptDevice(real.agent.1.device().unwrap()));
    fleet.wait(1);
    report(&mut fleet);
    fleet.escrow_for(&real.agent, 2, ADA);
    assert_eq!((fleet.keys_for(THIEF, [2]), fleet.keys_for(ADA, [2])), (vec![], vec![2]));
}
