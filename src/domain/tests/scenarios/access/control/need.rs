//! A key keeps its need for approval, also with the control off.

use strongroom_domain::callers::reason;
use strongroom_domain::keys::past::KeyPast;
use strongroom_domain::ties::assignments;
use strongroom_domain::{computers, salvage};

use super::*;

const CEO: &str = r"CORP\jo";
const UPN: &str = "ceo@corp.example";

/// The rule names Jo by a linked name. Key 1 is Jo's, and key 2 that of Ann's own PC.
fn guarded() -> Fleet {
    let mut fleet = Fleet::staffed();
    fleet.set_policy(&format!(r#"{{"approval": {{"machines": ["{UPN}"]}}}}"#));
    fleet.import_person(&[CEO, UPN]);
    fleet.import("LT-1", &[(1, Some(CEO), None)]);
    fleet.escrow(&named("PC-2"), 2, Some(r"CORP\ann"));
    assert_eq!([1, 2].map(|key| fleet.needs_approval(key)), [true, false]);
    fleet
}

fn release(name: &str, keeps_machines: bool) -> Action {
    Action::Access(AccessAction::ReleasePerson { name: user(name), keeps_machines })
}

#[test]
fn a_key_keeps_its_need_through_each_change() {
    let changes: [&dyn Fn(&mut Fleet); 7] = [
        &|fleet| drop(fleet.does(&ann(), correct(Correction::MoveKey { key_id: key_id(1), to: id("PC-2") }))),
        &|fleet| {
            drop(fleet.does(&ann(), correct(Correction::Merge { machine: id("LT-1"), into: id("PC-2") })))
        },
        &|fleet| fleet.import_users("LT-1", &[THIEF]),
        &|fleet| fleet.import_person(&[UPN, r"CORP\nobody"]),
        &|fleet| fleet.import_person(&[CEO, "jo@corp.example"]),
        &|fleet| drop(fleet.does(&ann(), release(CEO, false))),
        &|fleet| {
            for machines in [vec![id("LT-1")], Vec::new()] {
                fleet.does(&ann(), correct(Correction::Forget { name: user(CEO), machines }));
            }
        },
    ];
    for (place, change) in changes.iter().enumerate() {
        let mut fleet = guarded();
        change(&mut fleet);
        assert!(fleet.needs_approval(1), "change {place}");
        fleet.set_policy(r#"{"approval": {"machines": ["cfo@corp.example"]}}"#);
        assert!(!fleet.needs_approval(1), "change {place}: the policy no longer names Jo");
    }
}

#[test]
fn the_key_of_a_lost_machine_keeps_its_need_on_another() {
    let mut fleet = guarded();
    fleet.escrow(&named("PC-3"), 3, None);
    fleet.does(&ann(), correct(Correction::Lose { machine: id("PC-3"), reason: String::new(), at: None }));
    fleet.does(&ann(), correct(Correction::MoveKey { key_id: key_id(3), to: id("PC-2") }));
    assert_eq!([2, 3].map(|key| fleet.needs_approval(key)), [false, true]);
}

#[test]
fn a_wrong_link_is_forgotten_by_releasing_the_name_with_its_machines() {
    let mut fleet = guarded();
    fleet.import_person(&[CEO, "jo@corp.example"]);
    fleet.does(&ann(), release(CEO, true));
    assert!(!fleet.needs_approval(1));
}

#[test]
fn a_removal_and_a_rotation_end_the_need_only_with_the_control_off() {
    for is_on in [false, true] {
        let mut fleet = guarded();
        fleet.does(&root(), require(is_on));
        fleet.escrow(&named("LT-1"), 1, None);
        fleet.change("LT-1", MachineChange::RemoveUser(user(CEO)));
        fleet.rotate(&named("LT-1"), 3);
        assert_eq!([1, 3].map(|key| fleet.needs_approval(key)), [true, is_on]);
    }
}

#[test]
fn a_merge_that_pushes_a_former_user_out_keeps_her_need() {
    let mut fleet = guarded();
    fleet.escrow(&named("LT-3"), 3, Some(CEO));
    fleet.change("LT-3", MachineChange::RemoveUser(user(CEO)));
    for number in 0..330 {
        let name = user(&format!(r"CORP\nobody{number}"));
        fleet.change("PC-2", MachineChange::AddUser(name.clone()));
        fleet.change("PC-2", MachineChange::RemoveUser(name));
    }
    fleet.does(&ann(), correct(Correction::Merge { machine: id("LT-3"), into: id("PC-2") }));
    assert!(fleet.access("PC-2").assignments.iter().all(|own| own.user != user(CEO)));
    assert!(fleet.needs_approval(3));
}

#[test]
fn a_lost_ending_with_a_false_time_keeps_the_need() {
    use assignments::Assignment;
    use reason::EndCause;
    use strongroom_domain::salvage::{Change, LostChange};

    let mut fleet = guarded();
    let end = Some((Timestamp(1), EndCause::Removed));
    let assignment = Box::new(Assignment { end, ..fleet.access("LT-1").assignments.remove(0) });
    let change = Change::AssignmentEnded { machine: id("LT-1"), assignment };
    let changes = vec![LostChange { origin: None, at: fleet.now, by: None, change, first_seen: None }];
    fleet.does(&ann(), Action::SalvageChanges { changes, is_handed_over: false });
    assert!(fleet.gets(CEO).is_empty() && fleet.needs_approval(1));
}

#[test]
fn a_salvaged_key_keeps_the_need_whose_cause_the_cluster_has_lost() {
    let mut fleet = guarded();
    let backup = fleet.replica.state.clone();
    // Jo uses Ann's PC for a while, a key of her laptop is moved, and a further PC is lost.
    fleet.escrow(&named("PC-2"), 3, Some(CEO));
    fleet.import("LT-1", &[(4, None, None)]);
    fleet.escrow(&named("PC-5"), 5, None);
    fleet.escrow(&named("PC-6"), 6, None);
    fleet.does(&ann(), correct(Correction::Lose { machine: id("PC-5"), reason: String::new(), at: None }));
    for number in [4, 5] {
        fleet.does(&ann(), correct(Correction::MoveKey { key_id: key_id(number), to: id("PC-6") }));
    }
    let all = [2, 3, 4, 5, 6];
    assert_eq!(all.map(|key| fleet.needs_approval(key)), [true, true, true, true, false]);

    let disk = std::mem::replace(&mut fleet.replica.state, backup);
    let keys = all.map(|number| computers::key(&disk, key_id(number)).unwrap().unwrap());
    let logged = |key| salvage::need_of_logged(&fleet.replica.state, key).unwrap().is_some();
    assert_eq!([&keys[1], &keys[4]].map(logged), [false, true], "nobody knows the user of a new machine");
    let needs = salvage::needs_of(&disk, &keys).unwrap();
    assert_eq!(fleet.merge(&needs), ["key-guarded"; 3], "no disk decides about a key that the cluster has");
    fleet.does(&ann(), Action::Salvage(keys.map(|key| salvage::keys::salvaged(&disk, key).unwrap()).into()));
    assert_eq!(all.map(|key| fleet.needs_approval(key)), [false, true, true, true, false]);
    assert_eq!(KeyPast::of(&fleet.replica.state, key_id(4)).unwrap().machines, [id("LT-1")]);
}

#[test]
fn the_consent_that_one_machine_is_found_is_not_for_another() {
    let mut fleet = guarded();
    fleet.does(&ann(), require(true));
    for machine in ["LT-1", "PC-2"] {
        fleet.does(
            &ann(),
            correct(Correction::Lose { machine: id(machine), reason: String::new(), at: None }),
        );
    }
    let found = || correct(Correction::Reactivate { machine: id("PC-2") });
    let request = fleet.waits(&ann(), found());
    fleet.does(&bob(), grant(request));
    fleet.does(&ann(), correct(Correction::Merge { machine: id("LT-1"), into: id("PC-2") }));
    fleet.waits(&ann(), found());
}
