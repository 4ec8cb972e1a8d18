//! Each device has its own drives and users.

use strongroom_domain::corrections::Correction;

use super::*;

#[test]
fn a_new_mainboard_changes_nothing() {
    for scope in [EnrolmentScope::KnownMachines, EnrolmentScope::Machine(id(PC))] {
        let (mut fleet, importer) = (Fleet::new(), caller(Role::Importer, "import"));
        let agent = fleet.enrol(scope, PC, 1).unwrap();
        let pc = fleet.first_round(Pc { agent, name: "pc-1", key: 1, data: None });
        fleet.label(&pc.agent, PC, "", "SN-1");
        fleet.works(&pc, ADA, 3);
        fleet.change(PC, MachineChange::AddUser(user(BEN)));
        fleet.label(&pc.agent, PC, "", "SN-2");
        fleet.round(&pc, &[]);
        assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![1], vec![1]));
        assert_eq!(["SN-1", "SN-2"].map(|serial| fleet.label(&importer, PC, "", serial)), [PC; 2]);
    }
}

#[test]
fn a_locked_data_drive_goes_to_no_later_user() {
    let scopes = [EnrolmentScope::KnownMachines, EnrolmentScope::Machine(id(PC))];
    for scope in scopes {
        let mut fleet = Fleet::new();
        let old = Pc { data: Some((5, false)), ..fleet.install(1) };
        fleet.works(&old, ADA, 5);
        let new = Pc { agent: fleet.enrol(scope, PC, 2).unwrap(), key: 2, data: Some((5, true)), ..old };
        fleet.works(&new, BEN, 40);
        fleet.accept(&new);
        fleet.import_users(PC, &[THIEF]);
        fleet.works(&new, BEN, 1);
        fleet.change(PC, MachineChange::AddUser(user(BEN)));
        fleet.change(PC, MachineChange::AddUserWithKey(user(TECH), key_id(2)));
        assert_eq!([BEN, THIEF, TECH].map(|name| fleet.keys_for(name, [5])), [NOTHING; 3]);
        assert_eq!((fleet.keys_for(ADA, [2]), fleet.state_of(5)), (vec![], KeyState::Active));
    }
}

#[test]
fn a_new_key_pair_on_the_same_disk_keeps_its_users() {
    let (mut fleet, old) = adas_pc();
    let mut new = Pc { agent: fleet.enrol(EnrolmentScope::KnownMachines, PC, 2).unwrap(), ..old };
    fleet.works(&new, ADA, 1);
    fleet.replace_key(&mut new, 2);
    fleet.wait(40);
    fleet.round(&new, &[]);
    assert_eq!(
        (fleet.gets(ADA), fleet.gets(TECH), fleet.verdict()),
        (vec![1, 2], vec![], (Status::Compliant, vec![]))
    );
}

#[test]
fn a_device_that_cannot_prove_its_key_is_told_to_replace_it() {
    let (mut fleet, _) = adas_pc();
    let confirm = Action::ConfirmKey(ConfirmKey { machine: id(PC), key_id: key_id(1) });
    let reply = fleet.try_to(&self_named(PC, 2), confirm);
    assert!(matches!(&reply, Reply::Refused(why) if why.to_string().contains("agent rotate")), "{reply:?}");
}

#[test]
fn a_merge_with_a_reinstalled_pc_gives_the_former_owner_no_key_of_it() {
    const NEW: &str = "pc-2.corp.example";
    for (machine, into) in [(PC, NEW), (NEW, PC)] {
        let (mut fleet, _) = adas_pc();
        fleet.import_users(PC, &[ADA]);
        let agent = fleet.enrol(EnrolmentScope::KnownMachines, NEW, 2).unwrap();
        fleet.works(&Pc { agent, name: "pc-2", key: 2, data: None }, BEN, 3);
        fleet.correct(Correction::Merge { machine: id(machine), into: id(into) });
        assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![1], vec![2]));
    }
}

#[test]
fn the_old_system_disk_as_a_data_drive_gives_its_users_no_key_of_the_new_one() {
    let (mut fleet, _) = adas_pc();
    let mut new = Pc { data: Some((1, false)), ..fleet.install(2) };
    fleet.works(&new, BEN, 3);
    fleet.replace_key(&mut new, 3);
    assert_eq!((fleet.keys_for(ADA, [2, 3]), fleet.keys_for(BEN, [3])), (vec![], vec![3]));
}

#[test]
fn a_reinstalled_pc_retires_the_revealed_key_of_its_data_drive_before_it_is_accepted() {
    let mut fleet = Fleet::new();
    let old = Pc { data: Some((5, false)), ..fleet.install(1) };
    fleet.works(&old, ADA, 5);
    let new = fleet.install(2);
    fleet.run(&caller(Role::SelfService, "CORP/ada"), reveal(5));
    fleet.works(&Pc { data: Some((5, false)), ..new.clone() }, ADA, 1);
    let next = Escrow { volume: DATA.parse().unwrap(), ..fleet.key(PC, "", 6, None) };
    fleet.run(&new.agent, Action::EscrowPending(next));
    fleet.confirm(&new.agent, 6);
    assert_eq!(fleet.state_of(5), KeyState::Retired);
}
