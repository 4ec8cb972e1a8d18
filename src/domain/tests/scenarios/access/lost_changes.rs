//! Endings and enrolments that come back to a cluster which has lost them.

use strongroom_domain::backups::BackupEvent;
use strongroom_domain::callers::invitee::Invitee;
use strongroom_domain::corrections::Correction;
use strongroom_domain::people::invitations::InvitationAction;
use strongroom_domain::salvage::Change;
use strongroom_domain::trail::{AuditEvent, AuditRecord};

use super::losing::*;
use super::*;

#[test]
fn a_revoked_person_stays_revoked_and_nobody_gains_a_role() {
    let mut fleet = Fleet::new();
    fleet.admit("olga", "hanna", &[Role::HelpdeskAdvanced, Role::Officer], 1);
    fleet.admit("olga", "ivan", &[Role::HelpdeskAdvanced, Role::Operator], 2);
    fleet.admit("olga", "audrey", &[Role::Auditor], 5);
    assert_eq!(fleet.staff(), ["hanna (helpdesk-advanced, officer)", "ivan (helpdesk-advanced, operator)"]);
    let lost = fleet.losing(|fleet| {
        fleet.revoke_person("hanna");
        fleet.admit("olga", "ivan", &[Role::Officer, Role::Operator], 2);
        fleet.admit("olga", "newcomer", &[Role::Helpdesk], 3);
    });
    // She uses the right that has come back to give herself another.
    fleet.admit("hanna", "hanna", &[Role::Helpdesk], 4);
    assert_eq!(fleet.merge(&lost), ["access-revoked", "roles-reduced"]);
    assert_eq!(fleet.staff(), ["ivan (operator)"]);
    let trail = AuditRecord::after(&fleet.replica.state, 0, 99).unwrap();
    let is_hers = |record: &&AuditRecord| {
        matches!(&record.event, AuditEvent::Backups(BackupEvent::ChangeSalvaged { about, made_by: Some(by), .. })
            if about == "hanna" && by.name == "olga")
    };
    let record = trail.iter().find(is_hers).unwrap();
    assert_eq!(AuditRecord::from_line(&record.line()).unwrap(), (record.clone(), record.hash()));
}

#[test]
fn a_person_who_was_invited_again_since_keeps_the_new_profile() {
    let mut fleet = Fleet::new();
    fleet.admit("olga", "hanna", &[Role::HelpdeskAdvanced], 1);
    let lost = fleet.losing(|fleet| fleet.revoke_person("hanna"));
    fleet.admit("olga", "hanna", &[Role::Helpdesk], 2);
    fleet.merge(&lost);
    assert_eq!(fleet.staff(), ["hanna (helpdesk)"]);
}

#[test]
fn a_removed_user_stays_removed_although_the_device_names_her() {
    for is_in_backup in [true, false] {
        let (mut fleet, laptop) = with_laptop();
        let (name, users) = if is_in_backup { (ADA, vec![ADA]) } else { (BEN, vec![ADA, BEN]) };
        let lost = fleet.losing(|fleet| {
            fleet.report(&laptop, &users, &[1]);
            fleet.change("PC-1", MachineChange::RemoveUser(user(name)));
        });
        assert_eq!(fleet.merge(&lost), ["rotation-due", "assignment-ended"]);
        fleet.report(&laptop, &users, &[1]);
        assert_eq!((fleet.gets(name), fleet.state_of(1)), (vec![], KeyState::Disclosed));

        fleet.change("PC-1", MachineChange::AddUser(user(name)));
        assert_eq!((fleet.merge(&lost).len(), fleet.gets(name)), (0, vec![1]));
    }
}

#[test]
fn an_assignment_that_ended_without_a_record_comes_back_even_after_a_lost_rename() {
    let mut fleet = Fleet::new();
    fleet.import("PC-1", &[(1, Some(ADA), None)]);
    let lost = fleet.losing(|fleet| {
        fleet.import("PC-1", &[(1, Some(BEN), None)]);
        fleet.correct_as("olga", Correction::Rename { machine: id("PC-1"), to: id("PC-2") });
    });
    assert_eq!(fleet.merge(&lost), ["machine-past", "assignment-ended", "keys-in-use"]);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![]));
}

#[test]
fn an_ending_that_was_undone_does_not_come_back() {
    let lose = |fleet: &mut Fleet| {
        fleet.correct_as("olga", Correction::WithdrawKey { key_id: key_id(1), reason: String::new() });
        fleet.correct_as("olga", Correction::Lose { machine: id("PC-1"), reason: String::new(), at: None });
        fleet.correct_as("olga", Correction::Retire { machine: id("PC-1"), reason: String::new() });
    };
    let undo = |fleet: &mut Fleet| {
        fleet.correct_as("olga", Correction::Reactivate { machine: id("PC-1") });
        fleet.correct_as("olga", Correction::RestoreKey { key_id: key_id(1) });
    };
    // The ties stay ended, whatever was undone.
    let merge = |fleet: &mut Fleet, lost: &[_]| {
        Vec::from_iter(fleet.merge(lost).into_iter().filter(|kind| kind != "assignment-ended"))
    };
    let is_in_service = |fleet: &Fleet| {
        let life = fleet.access("PC-1").life;
        life.loss.is_none() && life.retirement().is_none() && fleet.state_of(1) != KeyState::Withdrawn
    };
    let (mut fleet, _) = with_laptop();
    let lost = fleet.losing(lose);
    let undone_there = fleet.losing(|fleet| {
        lose(fleet);
        undo(fleet);
    });
    assert_eq!(merge(&mut fleet, &undone_there), [""; 0]);

    let before = fleet.replica.state.clone();
    assert_eq!(merge(&mut fleet, &lost), ["key-withdrawn", "machine-lost", "machine-retired"]);
    assert!(fleet.gets(ADA).is_empty() && fleet.access("PC-1").life.loss.is_some());
    undo(&mut fleet);
    assert_eq!((merge(&mut fleet, &lost).len(), is_in_service(&fleet)), (0, true));

    // An officer repeats it by hand, and takes it back, before the disk is found. A backup of that time is no news either.
    fleet.replica.state = before;
    lose(&mut fleet);
    let backup = changes_of(&fleet.replica.state);
    undo(&mut fleet);
    assert_eq!(
        (merge(&mut fleet, &lost).len(), merge(&mut fleet, &backup).len(), is_in_service(&fleet)),
        (0, 0, true)
    );
}

#[test]
fn a_device_comes_back_and_must_prove_its_disk() {
    let mut fleet = Fleet::new();
    fleet.import("PC-1", &[(1, Some(ADA), None)]);
    let lost =
        fleet.losing(|fleet| drop(fleet.enrol(EnrolmentScope::Machine(id("PC-1")), "PC-1", 1).unwrap()));
    assert_eq!(fleet.merge(&lost), ["device-enrolled"]);
    assert!(fleet.has_device("PC-1", 1));
    fleet.sign_ins(&self_named("PC-1", 1), &[THIEF], &[1]);
    assert_eq!(fleet.gets(THIEF), NOTHING);
}

#[test]
fn a_device_that_comes_back_displaces_none_and_undoes_no_revocation() {
    let replace = |fleet: &mut Fleet, pair| {
        drop(fleet.enrol(EnrolmentScope::Machine(id("PC-1")), "PC-1", pair).unwrap())
    };
    let devices = |since: &dyn Fn(&mut Fleet)| {
        let (mut fleet, _) = with_laptop();
        let lost = fleet.losing(|fleet| replace(fleet, 2));
        since(&mut fleet);
        fleet.merge(&lost);
        [1, 2, 3].map(|pair| fleet.has_device("PC-1", pair))
    };
    assert_eq!(devices(&|_| {}), [true, true, false]);
    assert_eq!(devices(&|fleet| replace(fleet, 3)), [true; 3]);
    assert_eq!(devices(&|fleet| fleet.revoke_device("PC-1")), [false; 3]);
    assert_eq!(devices(&|fleet| fleet.change("PC-1", MachineChange::Release)), [false; 3]);

    // The rejection of a stranger does not come back as the end of every device.
    let (mut fleet, _) = with_laptop();
    let lost = fleet.losing(|fleet| {
        let stranger = fleet.enrol(EnrolmentScope::KnownMachines, "PC-1", 2).unwrap();
        fleet.escrow(&stranger, 2, None);
        fleet.change("PC-1", MachineChange::RejectDevice(stranger.1.device().unwrap()));
    });
    fleet.merge(&lost);
    assert_eq!([1, 2].map(|pair| fleet.has_device("PC-1", pair)), [true, false]);

    // A forged source says that the released device has enrolled again.
    let (mut fleet, _) = with_laptop();
    let mut forged = changes_of(&fleet.replica.state);
    fleet.change("PC-1", MachineChange::Release);
    replace(&mut fleet, 2);
    for lost in &mut forged {
        (lost.origin, lost.at) = (None, Timestamp(u64::MAX));
        if let Change::Device { device, .. } = &mut lost.change {
            device.enrolled_at = lost.at;
        }
    }
    assert_eq!(
        (fleet.merge(&forged).len(), fleet.has_device("PC-1", 1), fleet.has_device("PC-1", 2)),
        (0, false, true)
    );
}

#[test]
fn revoked_devices_and_enrolment_keys_stay_revoked() {
    let (mut fleet, _) = with_laptop();
    let key = EnrolmentKeyId(Uuid::from_u128(fleet.replica.index.into()));
    fleet.enrol(EnrolmentScope::NewMachines, "PC-2", 2).unwrap();
    let lost = fleet.losing(|fleet| {
        fleet.enrol(EnrolmentScope::NewMachines, "PC-3", 3).unwrap();
        fleet.revoke_device("PC-3");
        fleet.revoke_device("PC-1");
        fleet.run(&olga(), Action::Enrolment(EnrolmentAction::RevokeKey { id: key, with_devices: true }));
    });
    fleet.merge(&lost);
    assert_eq!(
        [("PC-1", 1), ("PC-2", 2), ("PC-3", 3)].map(|(name, pair)| fleet.has_device(name, pair)),
        [false; 3]
    );
    assert_eq!(fleet.gets(ADA), NOTHING);
    fleet.enrol(EnrolmentScope::NewMachines, "PC-3", 3).unwrap_err();
}

#[test]
fn a_lost_purge_ends_all_rights_and_deletes_no_key() {
    let (mut fleet, _) = with_laptop();
    let lost = fleet.losing(|fleet| {
        fleet.correct_as("olga", Correction::Retire { machine: id("PC-1"), reason: String::new() });
        fleet.wait(4_000);
        for officer in ["olga", "oscar"] {
            fleet.correct_as(officer, Correction::Purge { machine: id("PC-1"), all_keys: false });
        }
    });
    assert_eq!(fleet.merge(&lost), ["machine-purged?", "device-revoked"]);
    assert!(fleet.gets(ADA).is_empty() && !fleet.has_device("PC-1", 1));
    assert_eq!(fleet.state_of(1), KeyState::Active);
    let life = fleet.access("PC-1").life;
    assert!(life.purge_request.is_none() && life.purge_from(1).unwrap() > fleet.now, "the wait begins again");
}

#[test]
fn a_forgotten_person_and_a_released_name_come_back() {
    let (mut fleet, _) = with_laptop();
    assert!(fleet.signs_in("ben", &[BEN]));
    let lost = fleet.losing(|fleet| {
        fleet.correct_as("olga", Correction::Forget { name: user(ADA), machines: vec![id("PC-1")] });
        fleet.try_as_officer(AccessAction::ReleasePerson { name: user(BEN), keeps_machines: false });
    });
    assert_eq!(fleet.merge(&lost), ["person-forgotten?", "person-released"]);
    assert_eq!(fleet.assignments("PC-1"), [""; 0]);
    assert!(fleet.signs_in("another ben", &[BEN]));
}

#[test]
fn the_user_of_a_retired_laptop_stays_out_although_it_is_in_use_again() {
    let (mut fleet, laptop) = with_laptop();
    let lost = fleet.losing(|fleet| {
        fleet.correct_as("olga", Correction::Retire { machine: id("PC-1"), reason: String::new() });
        fleet.report(&laptop, &[], &[1]);
        assert!(fleet.gets(ADA).is_empty());
    });
    assert_eq!(fleet.merge(&lost), ["assignment-ended"]);
    assert!(fleet.gets(ADA).is_empty());
}

#[test]
fn a_withdrawn_invitation_and_a_rejected_device_stay_out() {
    let (mut fleet, id) = (Fleet::new(), RequestId(Uuid::max()));
    let thief = fleet.enrol(EnrolmentScope::NewMachines, "PC-1", 1).unwrap();
    fleet.escrow_for(&thief, 2, THIEF);
    let invitee =
        Invitee::Person { name: "hanna".to_owned(), roles: vec![Role::Helpdesk], groups: Default::default() };
    fleet.run(&olga(), Action::Invitation(InvitationAction::Invite { id, invitee, hours: 1 }));
    let lost = fleet.losing(|fleet| {
        fleet.run(&olga(), Action::Invitation(InvitationAction::Withdraw { id }));
        fleet.change("PC-1", MachineChange::RejectDevice(thief.1.device().unwrap()));
    });
    assert_eq!(fleet.gets(THIEF), [2]);
    fleet.merge(&lost);
    assert!(fleet.gets(THIEF).is_empty() && !fleet.has_device("PC-1", 1));
    let redeem = InvitationAction::Redeem { id, public_key: [9; 32], peer_address: String::new() };
    assert!(matches!(fleet.try_to(&olga(), Action::Invitation(redeem)), Reply::Refused(_)));
}

#[test]
fn a_machine_stays_lost_although_its_rename_is_lost_too() {
    let mut fleet = Fleet::new();
    fleet.import("PC-1", &[(1, Some(ADA), None)]);
    let lost = fleet.losing(|fleet| {
        fleet.correct_as("olga", Correction::Rename { machine: id("PC-1"), to: id("PC-2") });
        fleet.correct_as("olga", Correction::Lose { machine: id("PC-2"), reason: String::new(), at: None });
    });
    fleet.merge(&lost);
    assert!(fleet.access("PC-1").life.loss.is_some());
}
