//! Machines are renamed, merged, retired and lost.

use strongroom_domain::computers::ComputerEvent;
use strongroom_domain::filing::refile::REFILED_PER_ENTRY_MAX;
use strongroom_domain::reveals::RevealEvent;
use strongroom_domain::testing::apply;
use strongroom_values::ids::LogPosition;

use super::*;

fn rename(machine: &str, to: &str) -> Correction {
    Correction::Rename { machine: id(machine), to: id(to) }
}

fn adas_laptop() -> (Fleet, Caller) {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    fleet.escrow(&laptop, 1, None);
    fleet.sign_ins(&laptop, &[ADA], &[1]);
    (fleet, laptop)
}

#[test]
fn a_renamed_machine_keeps_its_users_its_device_and_its_need_for_approval() {
    let (mut fleet, laptop) = adas_laptop();
    fleet.set_policy(r#"{"approval": {"machines": ["PC-*"]}}"#);
    fleet.escrow(&named("TAKEN"), 9, None);
    assert!(
        refusal(fleet.try_correct(&officer("olga"), rename("PC-1", "taken")))
            .contains("machine merge PC-1 --into TAKEN")
    );
    fleet.correct(rename("PC-1", "SPARE"));
    fleet.correct(rename("SPARE", "Desk-7"));
    fleet.rotate(&laptop, 2);
    fleet.report(&laptop, &[ADA], &[2]);
    assert_eq!(fleet.keys(), ["Desk-7 1=1 retired", "Desk-7 2=2 active", "TAKEN 9=9 active"]);
    assert!(fleet.needs_approval(2) && fleet.secrets_for(ADA) == [1, 2]);
    fleet.change("Desk-7", MachineChange::Release);
    fleet.escrow_for(&named("PC-1"), 3, BEN);
    assert_eq!((fleet.secrets_for(ADA), fleet.secrets_for(BEN)), (vec![1, 2], vec![3]));
    fleet.correct(rename("Desk-7", "DESK-7"));
    assert_eq!(fleet.counted(), ["DESK-7", "PC-1", "TAKEN"]);
}

#[test]
fn a_merge_that_stops_halfway_gives_nobody_a_withheld_key_and_goes_on() {
    let (mut fleet, _) = adas_laptop();
    fleet.escrow_for(&named("PC-2"), 500, BEN);
    let stranger = self_named("PC-1", 1);
    (2..=REFILED_PER_ENTRY_MAX as u128 + 5).for_each(|key| fleet.escrow(&stranger, key, None));
    let merge = Correction::Merge { machine: id("PC-1"), into: id("PC-2") };
    let command = fleet.command(&officer("olga"), Action::Correct(merge.clone()));
    assert_eq!(apply(&mut fleet.replica.state, LogPosition::default(), &command).unwrap(), Reply::Unfinished);
    assert_eq!((fleet.counted().len(), fleet.secrets_for(BEN)), (2, vec![500]));
    fleet.set_policy(r#"{"approval": {"machines": ["PC-1"]}}"#);
    assert!(fleet.needs_approval(1));
    fleet.set_policy("{}");
    fleet.correct(merge);
    assert_eq!((fleet.counted(), fleet.secrets_for(ADA)), (vec!["PC-2".to_owned()], vec![1]));
    assert_eq!(fleet.all_keys().len(), REFILED_PER_ENTRY_MAX + 6);
}

#[test]
fn two_records_that_are_merged_are_in_use_if_one_is_and_a_rename_keeps_a_retirement() {
    for retired in ["PC-1", "PC-2"] {
        let mut fleet = Fleet::new();
        fleet.escrow(&named("PC-1"), 1, None);
        fleet.escrow(&named("PC-2"), 2, None);
        fleet.retire(retired);
        fleet.correct(Correction::Merge { machine: id("PC-1"), into: id("PC-2") });
        assert_eq!(fleet.counted(), ["PC-2"]);
        fleet.retire("PC-2");
        fleet.correct(rename("PC-2", "PC-3"));
        assert_eq!(fleet.counted(), NONE);
    }
}

#[test]
fn a_rejected_device_brings_no_machine_back() {
    let (mut fleet, _) = adas_laptop();
    let stranger = self_named("PC-1", 1);
    fleet.escrow(&stranger, 2, None);
    fleet.change("PC-1", MachineChange::RejectDevice(stranger.1.device().unwrap()));
    fleet.retire("PC-1");
    fleet.try_to(&stranger, Action::ReportCompliance(vec![fleet.document("PC-1", &[THIEF], &[2])]));
    assert_eq!(fleet.counted(), NONE);
}

#[test]
fn a_retired_machine_leaves_the_figures_and_comes_back_with_its_device() {
    let (mut fleet, laptop) = adas_laptop();
    fleet.change("PC-1", MachineChange::AddUser(user(BEN)));
    let (old_report, before) = (fleet.document("PC-1", &[ADA], &[1]), fleet.now);
    fleet.wait(1);
    fleet.retire("PC-1");
    fleet.import_users("PC-1", &[THIEF]);
    fleet.run(&caller(Role::Importer, "import"), Action::ReportCompliance(vec![old_report]));
    assert_eq!((fleet.counted(), fleet.keys()), (vec![], vec!["PC-1 1=1 active".to_owned()]));
    assert!([ADA, BEN, THIEF].iter().all(|name| fleet.secrets_for(name).is_empty()));
    assert!(!fleet.access("PC-1").life.retirements.iter().any(|retirement| retirement.covers(before)));
    fleet.sign_ins(&laptop, &[ADA], &[1]);
    assert_eq!((fleet.counted().len(), fleet.secrets_for(ADA), fleet.secrets_for(BEN)), (1, vec![1], vec![]));
}

#[test]
fn a_retirement_by_mistake_is_taken_back_and_the_user_must_sign_in_again() {
    let (mut fleet, laptop) = adas_laptop();
    fleet.retire("PC-1");
    fleet.correct(Correction::Reactivate { machine: id("PC-1") });
    assert_eq!((fleet.counted().len(), fleet.secrets_for(ADA)), (1, vec![]));
    fleet.sign_ins(&laptop, &[ADA], &[1]);
    assert_eq!(fleet.secrets_for(ADA), [1]);
}

#[test]
fn a_lost_machine_closes_self_service_needs_a_second_person_and_keeps_its_evidence() {
    let (mut fleet, laptop) = adas_laptop();
    let shown = fleet.command(&caller(Role::SelfService, "CORP/ada"), reveal(1));
    assert!(matches!(fleet.replica.again(&shown), Reply::Revealed(_)));
    let lose = || Correction::Lose { machine: id("PC-1"), reason: "train".to_owned(), at: None };
    fleet.correct(lose());
    assert!(refusal(fleet.replica.again(&shown)).contains("reported lost"));
    // The thief starts it, and switches the encryption off.
    let mut report = fleet.document("PC-1", &[ADA], &[1]);
    report.volumes[0].protection = "off".parse().unwrap();
    fleet.run(&laptop, Action::ReportCompliance(vec![report]));
    fleet.correct(lose());
    assert!(fleet.needs_approval(1));
    assert!(matches!(fleet.access("PC-1").life.loss.unwrap().last_report, Some((_, true))));
    fleet.correct(Correction::Reactivate { machine: id("PC-1") });
    assert!(!fleet.needs_approval(1));
    fleet.correct(lose());
    assert!(matches!(
        fleet.events().pop(),
        Some(AuditEvent::Computers(ComputerEvent::MachineLost { was_encrypted: Some(false), .. }))
    ));
}

#[test]
fn a_rotation_is_asked_for_without_a_reveal() {
    let (mut fleet, laptop) = adas_laptop();
    fleet.correct(Correction::Rotate { machine: id("PC-1") });
    assert!(
        fleet.owes("PC-1")
            && !fleet
                .events()
                .iter()
                .any(|event| matches!(event, AuditEvent::Reveals(RevealEvent::Reveal { .. })))
    );
    fleet.rotate(&laptop, 2);
    assert!(!fleet.owes("PC-1"));
}

#[test]
fn only_an_officer_corrects() {
    let (mut fleet, _) = adas_laptop();
    for role in Role::ALL.into_iter().filter(|role| ![Role::Officer, Role::SelfService].contains(role)) {
        let reply =
            fleet.try_correct(&caller(role, "1"), Correction::MoveKey { key_id: key_id(1), to: id("1") });
        assert!(matches!(reply, Reply::Refused(Refusal::Denied(_))), "{role}");
    }
}

#[test]
fn the_record_of_an_agent_follows_its_machine_and_is_purged_with_it() {
    let mut fleet = Fleet::with_agent();
    fleet.escrow(&named("PC-2"), 2, None);
    fleet.report(&named("PC-2"), &[], &[2]);
    fleet.tell(crate::access::agents::changed(fleet.now));
    fleet.recover(1);
    let record = fleet.agent("PC-1").unwrap();
    assert!(record.report.is_some() && record.unusual_at.is_some());
    let merge = Correction::Merge { machine: id("PC-1"), into: id("PC-2") };
    for (correction, from, to) in [(merge, "PC-1", "PC-2"), (rename("PC-2", "PC-3"), "PC-2", "PC-3")] {
        fleet.correct(correction);

        assert_eq!((fleet.agent(from), fleet.agent(to)), (None, Some(record.clone())));
    }
    fleet.retire_and_purge("PC-3");
    assert_eq!(fleet.agent("PC-3"), None);
}
