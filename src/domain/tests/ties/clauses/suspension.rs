//! The suspension of ties after a restore.

use super::*;

/// Ada's tie after a restore, the backup from before that tie was last confirmed, and a newer disk.
fn suspended() -> (Cluster, Pc, Snapshot, Snapshot) {
    let (mut cluster, pc) = adas_pc();
    let older = cluster.back_up();
    cluster.work(&pc, ADA, 1);
    let backup = cluster.back_up();
    cluster.work(&pc, ADA, 1);
    let newer = cluster.restore(&backup);
    assert_eq!((cluster.why(ADA, 1), cluster.keys_of(ADA)), (Reason::Suspended, vec![]));
    (cluster, pc, older, newer)
}

#[test]
fn the_advanced_help_desk_keeps_working() {
    assert!(suspended().0.is_granted(&identity(Role::HelpdeskAdvanced, "lead"), None, 1));
}

#[test]
fn the_holders_next_sign_in_resumes_a_tie() {
    let (mut cluster, pc, ..) = suspended();
    cluster.work(&pc, ADA, 1);
    assert_eq!(cluster.keys_of(ADA), [1]);
}

#[test]
fn an_officer_resumes_one_tie() {
    let (mut cluster, ..) = suspended();
    assert!(cluster.add_user(PC, ADA));
    assert_eq!(cluster.keys_of(ADA), [1]);
}

#[test]
fn an_officer_resumes_all_ties() {
    let (mut cluster, ..) = suspended();
    cluster.resume_ties();
    assert_eq!(cluster.keys_of(ADA), [1]);
}

#[test]
fn the_salvage_of_a_newer_disk_resumes_the_ties_that_it_has() {
    let (mut cluster, _, _, newer) = suspended();
    cluster.salvage(&newer, false);
    assert_eq!(cluster.keys_of(ADA), [1]);
}

#[test]
fn the_salvage_of_a_newer_disk_ends_the_ties_that_it_has_ended() {
    let (mut cluster, _) = adas_pc();
    let backup = cluster.back_up();
    assert!(cluster.remove_user(PC, ADA));
    let disk = cluster.restore(&backup);
    cluster.salvage(&disk, false);
    cluster.resume_ties();
    assert_eq!(cluster.keys_of(ADA), NOTHING);
}

#[test]
fn a_source_ties_no_key_of_an_agent_whose_sign_ins_a_restore_may_have_lost() {
    let (mut cluster, mut pc) = (Cluster::new(), Pc::new(PC, 1, Enrolment::ByHand));
    let backup = cluster.back_up();
    cluster.escrow_keys(&pc);
    cluster.work(&pc, BEN, 3);
    cluster.restore(&backup);
    cluster.rotate(&mut pc, 2);
    cluster.import([Row::key(PC, 2).made_at(cluster.now).object(7).user(ADA)]);
    assert_eq!(cluster.keys_of(ADA), NOTHING);
    cluster.work(&pc, BEN, 3);
    assert_eq!(cluster.keys_of(BEN), [2]);
}

#[test]
fn a_salvaged_removal_holds_although_the_computer_and_its_rename_were_lost() {
    for enrolment in [Enrolment::ByHand, Enrolment::SharedKey] {
        let (mut cluster, mut pc) = (Cluster::new(), Pc::new(PC, 1, enrolment));
        let backup = cluster.back_up();
        assert!(cluster.connect(&mut pc));
        cluster.escrow_keys(&pc);
        cluster.work(&pc, ADA, 3);
        let (machine, to) = (cluster.machine(PC), cluster.machine("pc-2.corp.example"));
        cluster.order(Action::Correct(Correction::Rename { machine, to }));
        assert!(cluster.remove_user("pc-2.corp.example", ADA));
        let disk = cluster.restore(&backup);
        cluster.salvage(&disk, false);
        assert!(cluster.connect(&mut pc));
        cluster.rotate(&mut pc, 2);
        cluster.work(&pc, ADA, 4);
        assert_eq!(cluster.keys_of(ADA), NOTHING, "{enrolment:?}");
        cluster.work(&pc, BEN, 3);
        assert_eq!(cluster.keys_of(BEN), [2], "{enrolment:?}");
    }
}

#[test]
fn an_older_backup_resumes_nothing() {
    let (mut cluster, _, older, _) = suspended();
    cluster.salvage(&older, false);
    assert_eq!(cluster.why(ADA, 1), Reason::Suspended);
}

#[test]
fn an_old_nodes_hand_over_resumes_nothing() {
    let (mut cluster, _, _, newer) = suspended();
    cluster.salvage(&newer, true);
    assert_eq!(cluster.why(ADA, 1), Reason::Suspended);
}

#[test]
fn a_repeated_row_resumes_nothing_even_if_the_backup_lacks_it() {
    let mut cluster = adas_imported_pc();
    let (backup, rows) = (cluster.back_up(), [Row::key(PC, 1).user(ADA), Row::key("pc-2", 2).user(BEN)]);
    cluster.import(rows.clone());
    cluster.restore(&backup);
    cluster.import(rows);
    assert_eq!([cluster.why(ADA, 1), cluster.why(BEN, 2)], [Reason::Suspended; 2]);
}
