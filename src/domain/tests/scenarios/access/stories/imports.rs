//! The device knows better than an import, and a renamed PC stays one machine.

use strongroom_domain::corrections::Correction;
use strongroom_domain::state;
use strongroom_values::deposit::RowNotes;
use strongroom_values::refusal::Refusal;

use super::*;

#[test]
fn a_renamed_pc_stays_one_machine_and_outlasts_the_reuse_of_its_name() {
    let (mut fleet, importer) = (Fleet::new(), caller(Role::Importer, "import"));
    let mut first = fleet.join_domain(1);
    fleet.label(&first.agent, PC, "", "SN-1");
    fleet.works(&first, ADA, 5);
    first.name = "lt-5";
    fleet.round(&first, &[]);
    assert_eq!(fleet.label(&importer, "lt-5.corp.example", "", "SN-1"), PC);
    assert_eq!(fleet.label(&importer, "lt-6.corp.example", "", "SN-1"), "lt-6.corp.example", "a clone");

    let second = fleet.join_domain(2);
    fleet.label(&second.agent, PC, "", "SN-2");
    fleet.accept(&second);
    fleet.confirm(&second.agent, 2);
    fleet.works(&second, BEN, 45);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN), fleet.state_of(1)), (vec![1], vec![2], KeyState::Active));
    fleet.replace_key(&mut first, 3);

    // Nothing tells which of the two computers the officer means.
    let reply = fleet.try_as_officer(AccessAction::Change(id(PC), MachineChange::AddUser(user(THIEF))));
    assert!(matches!(reply, Reply::Refused(Refusal::Conflict(_))), "{reply:?}");
    assert_eq!([ADA, BEN, THIEF].map(|name| fleet.gets(name)), [vec![1, 3], vec![2], vec![]]);
    assert_eq!(fleet.verdict(), (Status::Compliant, vec![]));
}

#[test]
fn an_inventory_that_knows_the_new_name_first_is_joined_at_its_next_run() {
    let ((mut fleet, mut pc), importer) = (adas_pc(), caller(Role::Importer, "import"));
    fleet.label(&pc.agent, PC, "", "SN-1");
    assert_eq!(fleet.label(&importer, "lt-5.corp.example", "", "SN-1"), "lt-5.corp.example");
    pc.name = "lt-5";
    fleet.round(&pc, &[]);
    assert_eq!(fleet.label(&importer, "lt-5.corp.example", "", "SN-1"), PC);
    assert_eq!(fleet.replica.state.count(state::Table::Computer), 1);
    let agent = fleet.enrol_with_certificate("lt-5.corp.example", (2, fleet.now), 2).unwrap();
    fleet.works(&Pc { agent, key: 2, ..pc }, ADA, 3);
    assert_eq!(
        (fleet.gets(ADA), fleet.state_of(1)),
        (vec![2], KeyState::Retired),
        "reinstalled under its new name"
    );
}

#[test]
fn a_device_cannot_draw_the_import_of_another_computer() {
    let (mut fleet, mut pc) = adas_pc();
    fleet.label(&pc.agent, PC, "", "SN-1");
    pc.name = "ceo-1";
    fleet.round(&pc, &[]);
    fleet.label(&pc.agent, PC, "", "SN-9");
    assert_eq!(
        fleet.label(&caller(Role::Importer, "import"), "ceo-1.corp.example", "", "SN-9"),
        "ceo-1.corp.example"
    );
}

#[test]
fn a_nightly_import_does_not_give_the_former_owner_the_current_key() {
    let (mut fleet, mut pc) = adas_pc();
    fleet.import(PC, &[(1, Some(ADA), Some(fleet.days_ago(15)))]);
    fleet.works(&pc, BEN, 50);
    fleet.replace_key(&mut pc, 2);
    for _ in 0..2 {
        fleet.import(PC, &[(2, Some(ADA), Some(fleet.now))]);
        fleet.import_users(PC, &[ADA]);
        assert_eq!(fleet.gets(ADA), NOTHING);
        fleet.import_users(PC, &[BEN]);
    }
}

#[test]
fn what_the_real_device_has_settles_the_imported_history() {
    let mut fleet = Fleet::new();
    let row = |number, days, is_disclosed| {
        let escrow = Escrow { volume: "unknown".parse().unwrap(), ..fleet.key(PC, "", number, Some(ADA)) };
        let request = RequestId(Uuid::from_u128(number));
        let key = ImportedKey { request, escrow, domain: String::new(), made_at: Some(fleet.days_ago(days)) };
        (key, RowNotes { is_disclosed, ..RowNotes::default() })
    };
    let rows = vec![row(8, 700, true), row(1, 100, false)];
    fleet.run(&caller(Role::Importer, "import"), Action::ImportKeys(rows));
    fleet.install(2);
    assert_eq!(fleet.state_of(8), KeyState::Disclosed, "a stranger settles nothing");
    let pc = fleet.install(1);
    fleet.works(&pc, ADA, 10);
    assert_eq!((fleet.verdict(), fleet.state_of(8)), ((Status::Compliant, vec![]), KeyState::Retired));
}

#[test]
fn a_rotation_that_is_ordered_before_the_rollout_needs_no_officer_after_it() {
    let mut fleet = Fleet::new();
    fleet.import(PC, &[(9, None, Some(fleet.days_ago(900))), (1, Some(ADA), None)]);
    fleet.correct(Correction::Rotate { machine: id(PC) });
    let mut pc = fleet.install(1);
    fleet.replace_key(&mut pc, 2);
    fleet.works(&pc, ADA, 1);
    assert_eq!((fleet.verdict(), fleet.keys_for(ADA, [2])), ((Status::Compliant, vec![]), vec![2]));
    assert_eq!([9, 1].map(|key| fleet.state_of(key)), [KeyState::Retired; 2]);
}
