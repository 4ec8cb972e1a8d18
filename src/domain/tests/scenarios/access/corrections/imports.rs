//! What an import carries over, and how it is taken back.

use strongroom_domain::computers::key_of;
use strongroom_domain::computers::names::labels::MachineLabel;
use strongroom_domain::keys::sources::CLAIMS_MAX;

use super::*;

fn of_directory(line: Line, is_retired: bool) -> Line {
    Line { notes: RowNotes { rename: Renaming::Later, is_retired: Some(is_retired), ..line.notes }, ..line }
}

#[test]
fn keys_under_each_others_machines_stay_there_until_a_correction_moves_them() {
    let mut fleet = Fleet::new();
    fleet.file(&[line("PC-1", 2, Some(ADA)), line("PC-2", 1, Some(BEN))]);
    let right = [line("PC-1", 1, Some(ADA)), line("PC-2", 2, Some(BEN))];
    let (_, answers) = fleet.file(&right);
    assert!(matches!(&answers[0], EscrowAnswer::Escrowed(kept) if kept.machine == id("PC-2")), "{answers:?}");
    assert_eq!((fleet.secrets_for(ADA), fleet.secrets_for(BEN)), (vec![2], vec![1]));
    // The first row comes while PC-1 still has both keys, so only its repetition ties.
    (0..2).for_each(|_| _ = fleet.file(&right.map(Line::overruling)));
    assert_eq!(
        (fleet.secrets_for(ADA), fleet.secrets_for(BEN), fleet.findings()),
        (vec![1], vec![2], vec![])
    );
}

#[test]
fn the_key_of_a_moved_drive_is_not_purged_with_its_former_computer() {
    let mut fleet = Fleet::new();
    fleet.file(&[line("PC-1", 1, Some(ADA)), line("PC-2", 2, Some(BEN))]);
    fleet.file(&[line("PC-2", 1, Some(BEN))]);
    fleet.retire("PC-1");
    fleet.wait(30);
    let why = format!("{:?}", fleet.purge("olga", "PC-1"));
    assert!(why.contains(&format!("may still be needed: {}", key_id(1))), "{why}");
    fleet.correct(Correction::MoveKey { key_id: key_id(1), to: id("PC-2") });
    assert_eq!([fleet.purge("olga", "PC-1"), fleet.purge("otto", "PC-1")], [Reply::Done, Reply::Done]);
    assert_eq!(fleet.keys(), ["PC-2 1=1 active", "PC-2 2=2 active"]);
}

#[test]
fn an_undo_withdraws_what_no_device_has_sent_and_retires_what_nothing_else_named() {
    let mut fleet = Fleet::new();
    fleet.file(&[line("PC-1", 1, Some(ADA))]);
    let (wrong, _) =
        fleet.file(&[line("PC-1", 2, Some(BEN)), line("PC-1", 3, Some(BEN)), line("TYPO", 4, Some(BEN))]);
    fleet.escrow(&named("PC-1"), 3, None);
    fleet.undo(wrong);
    let audited = fleet.events().len();
    fleet.undo(wrong);
    assert_eq!(fleet.events().len(), audited);
    assert_eq!(
        fleet.keys(),
        ["PC-1 1=1 active", "PC-1 2=2 withdrawn", "PC-1 3=3 active", "TYPO 4=4 withdrawn"]
    );
    assert_eq!(
        (fleet.secrets_for(ADA), fleet.secrets_for(BEN), fleet.counted()),
        (vec![], vec![], vec!["PC-1".to_owned()])
    );
    fleet.file(&[line("TYPO", 4, Some(BEN))]);
    assert_eq!((fleet.secrets_for(BEN), fleet.counted().len()), (vec![4], 2));
}

/// PC-1 was Ben's 300 days ago, and Ada's key is `days` old.
fn handed_over(days: u64) -> [Line; 2] {
    [(1, BEN, 300), (2, ADA, days)]
        .map(|(key, owner, days)| Line { days_old: Some(days), ..line("PC-1", key, Some(owner)) })
}

#[test]
fn an_undo_takes_back_wrong_dates_so_that_the_corrected_file_ties_the_newest_key() {
    let mut fleet = Fleet::new();
    let (wrong, _) = fleet.file(&handed_over(400));
    fleet.undo(wrong);
    fleet.file(&handed_over(200));
    assert_eq!((fleet.secrets_for(ADA), fleet.keys_for(BEN, [2])), (vec![2], vec![]));
}

#[test]
fn a_key_that_a_device_has_sent_keeps_its_date_until_a_correction_replaces_it() {
    let days_old =
        |fleet: &Fleet| 2_000 - key_of(&fleet.replica.state, key_id(2)).unwrap().made_at.unwrap().0 / DAY_MS;
    let mut fleet = Fleet::new();
    let (wrong, _) = fleet.file(&handed_over(400));
    fleet.escrow(&named("PC-1"), 2, None);
    fleet.undo(wrong);
    assert_eq!(days_old(&fleet), 400);
    fleet.file(&handed_over(200).map(Line::overruling));
    assert_eq!((days_old(&fleet), fleet.secrets_for(ADA)), (200, vec![2]));
}

#[test]
fn no_correction_of_an_import_brings_back_a_user_whom_an_officer_removed() {
    let mut fleet = Fleet::new();
    fleet.file(&[line("PC-1", 1, Some(ADA))]);
    fleet.change("PC-1", MachineChange::RemoveUser(user(ADA)));
    fleet.file(&[line("PC-1", 1, Some(ADA)).overruling()]);
    assert_eq!(fleet.secrets_for(ADA), NOTHING);
    let (wrong, _) = fleet.file(&[line("PC-1", 1, Some(BEN))]);
    fleet.undo(wrong);
    assert_eq!((fleet.secrets_for(ADA), fleet.secrets_for(BEN)), (vec![], vec![]));
}

#[test]
fn a_nightly_import_brings_back_no_withdrawn_key_and_its_rows_stop_growing() {
    let mut fleet = Fleet::new();
    let file = [line("PC-1", 1, Some(ADA)), line("PC-1", 2, Some(ADA))];
    fleet.file(&file);
    fleet.withdraw(key_id(2));
    for _ in 0..20 {
        assert!(fleet.file(&file).1.iter().all(|answer| matches!(answer, EscrowAnswer::Escrowed(_))));
    }
    assert_eq!((fleet.state_of(2), fleet.access("PC-1").imports.0.len()), (KeyState::Withdrawn, 2));
    assert!(KeySources::read(&fleet.replica.state, key_id(1)).unwrap().claims.len() <= CLAIMS_MAX);
}

#[test]
fn what_the_source_knows_of_a_key_comes_in_with_it() {
    let mut fleet = Fleet::new();
    let noted = |line, notes| Line { notes, ..line };
    let seen = noted(line("PC-1", 1, None), RowNotes { is_disclosed: true, ..RowNotes::default() });
    let invalid = noted(line("PC-2", 2, Some(BEN)), RowNotes { is_invalid: true, ..RowNotes::default() });
    fleet.file(&[seen, invalid]);
    assert_eq!(fleet.keys(), ["PC-1 1=1 disclosed", "PC-2 2=2 disputed"]);
    assert_eq!((fleet.owes("PC-1"), fleet.secrets_for(BEN)), (true, vec![]));
    fleet.rotate(&named("PC-1"), 3);
    fleet.escrow(&named("PC-2"), 2, None);
    fleet.file(&[seen, invalid]);
    assert_eq!((fleet.owes("PC-1"), fleet.secrets_for(BEN)), (false, vec![2]));
}

#[test]
fn a_key_without_a_machine_is_in_no_report_and_goes_to_the_machine_that_has_it() {
    let mut fleet = Fleet::new();
    fleet.file(&[line("NO-MACHINE-01", 1, Some(BEN))]);
    assert_eq!((fleet.counted(), fleet.secrets_for(BEN)), (vec![], vec![]));
    fleet.escrow_for(&named("PC-1"), 1, ADA);
    fleet.file(&[line("NO-MACHINE-01", 1, Some(BEN))]);
    assert_eq!(
        (fleet.keys(), fleet.secrets_for(ADA), fleet.secrets_for(BEN)),
        (vec!["PC-1 1=1 active".to_owned()], vec![1], vec![])
    );
}

#[test]
fn a_directory_renames_a_computer_unless_it_still_has_the_old_name() {
    let mut fleet = Fleet::new();
    let directory = |lines: &[Line]| lines.iter().map(|line| of_directory(*line, false)).collect::<Vec<_>>();
    fleet.file(&directory(&[line("OLD", 1, Some(ADA)), line("PC-2", 2, Some(BEN))]));
    fleet.file(&directory(&[
        line("NEW", 3, None),
        line("NEW", 1, None),
        line("PC-9", 2, None),
        line("PC-2", 2, None),
    ]));
    assert_eq!(fleet.keys(), ["NEW 1=1 active", "NEW 3=3 active", "PC-2 2=2 active"]);
    assert_eq!(fleet.secrets_for(ADA), [1]);
    // A stale file renames nothing back, and the old name is free for another computer.
    fleet.file(&directory(&[line("OLD", 1, None)]));
    fleet.file(&directory(&[line("OLD", 4, Some(BEN))]));
    assert_eq!((fleet.secrets_for(ADA), fleet.secrets_for(BEN)), (vec![1], vec![2, 4]));
}

#[test]
fn a_directory_retires_a_computer_once_and_not_while_its_device_calls() {
    let mut fleet = Fleet::new();
    fleet.escrow(&named("PC-2"), 2, None);
    let deleted = [line("PC-1", 1, Some(ADA)), line("PC-2", 2, None)].map(|line| of_directory(line, true));
    fleet.file(&deleted);
    assert_eq!((fleet.counted(), fleet.secrets_for(ADA)), (vec!["PC-2".to_owned()], vec![]));
    fleet.file(&[of_directory(line("PC-1", 1, Some(ADA)), false)]);
    assert_eq!((fleet.counted().len(), fleet.secrets_for(ADA)), (2, vec![1]));
    let (wrong, _) = fleet.file(&deleted);
    fleet.undo(wrong);
    assert_eq!(
        (fleet.counted().len(), fleet.secrets_for(ADA)),
        (2, vec![]),
        "a retirement ends ties for good"
    );
    fleet.file(&deleted);
    fleet.correct(Correction::Reactivate { machine: id("PC-1") });
    fleet.file(&deleted);
    assert_eq!(fleet.counted().len(), 2);
}

#[test]
fn the_record_of_an_import_joins_the_device_that_has_its_name_and_its_secret() {
    let mut fleet = Fleet::new();
    let label = MachineLabel::read(id("SN1"), "", "PC-1", "");
    fleet.run(&caller(Role::Importer, "import"), Action::Access(AccessAction::Label(vec![label])));
    fleet.file(&[line("SN1", 1, Some(ADA))]);
    // The name alone is not enough, nor is the secret.
    fleet.send(&named("PC-1"), 2, 2, None);
    fleet.send(&named("PC-7"), 7, 1, None);
    assert_eq!(fleet.counted(), ["PC-1", "PC-7", "SN1"]);
    fleet.send(&named("PC-1"), 3, 1, None);
    fleet.file(&[line("SN1", 1, Some(ADA))]);
    assert_eq!(fleet.counted(), ["PC-1", "PC-7"]);
    assert_eq!(fleet.secrets_for(ADA), [1]);
}

#[test]
fn the_report_on_a_migration_waits_for_a_secret_from_each_device() {
    let mut fleet = Fleet::new();
    fleet.file(&[line("PC-1", 1, None), line("PC-2", 2, None), line("PC-3", 3, None), line("PC-3", 4, None)]);
    fleet.escrow(&named("PC-9"), 9, None);
    fleet.report(&named("PC-2"), &[], &[2]);
    fleet.report(&named("PC-3"), &[], &[4]);
    fleet.escrow(&named("PC-3"), 4, None);
    assert_eq!(
        fleet.rows(ReportKind::Migration, "migration"),
        ["PC-1 waiting", "PC-2 partly", "PC-3 proved"]
    );
}

#[test]
fn a_secret_that_a_person_has_seen_joins_no_records() {
    let mut fleet = Fleet::new();
    let label = MachineLabel::read(id("SN1"), "", "PC-1", "");
    fleet.run(&caller(Role::Importer, "import"), Action::Access(AccessAction::Label(vec![label])));
    fleet.file(&[line("SN1", 1, Some(ADA)), line("SN1", 2, Some(ADA))]);
    fleet.show(1);
    fleet.send_for(&named("PC-1"), 3, 1, THIEF);
    assert_eq!((fleet.counted().len(), fleet.secrets_for(THIEF)), (2, vec![1]));
}

#[test]
fn a_misfiled_key_in_a_directory_joins_no_computer_in_use_with_another() {
    let mut fleet = Fleet::new();
    fleet.escrow_for(&named("PC-1"), 1, ADA);
    fleet.file(
        &[line("PC-2", 2, Some(BEN)), line("PC-2", 1, Some(BEN))].map(|line| of_directory(line, false)),
    );
    assert_eq!((fleet.secrets_for(ADA), fleet.secrets_for(BEN)), (vec![1], vec![2]));
}

#[test]
fn a_stale_file_gives_its_user_no_key_that_an_officer_has_moved() {
    let mut fleet = Fleet::new();
    let stale = line("PC-1", 1, Some(ADA));
    fleet.file(&[stale]);
    fleet.correct(Correction::MoveKey { key_id: key_id(1), to: id("PC-2") });
    for line in [stale, stale.overruling()] {
        assert!(matches!(fleet.file(&[line]).1[0], EscrowAnswer::Escrowed(_)));
    }
    assert_eq!((fleet.keys(), fleet.secrets_for(ADA)), (vec!["PC-2 1=1 active".to_owned()], vec![]));
}

#[test]
fn an_undo_takes_back_that_a_key_is_invalid() {
    let mut fleet = Fleet::new();
    fleet.file(&[line("PC-1", 1, None)]);
    let notes = RowNotes { is_invalid: true, ..RowNotes::default() };
    let (wrong, _) = fleet.file(&[Line { notes, ..line("PC-1", 1, None) }]);
    assert_eq!(fleet.state_of(1), KeyState::Disputed);
    fleet.undo(wrong);
    assert_eq!(fleet.state_of(1), KeyState::Active);
}

#[test]
fn a_key_of_an_undone_import_comes_back_with_a_device_that_chose_its_name() {
    let mut fleet = Fleet::new();
    let (import, _) = fleet.file(&[line("PC-1", 1, None)]);
    fleet.undo(import);
    fleet.send_for(&self_named("PC-1", 1), 1, 1, ADA);
    assert_eq!((fleet.state_of(1), fleet.secrets_for(ADA)), (KeyState::Active, vec![1]));
}

#[test]
fn an_importer_takes_no_key_out_of_an_approval_rule() {
    let mut fleet = Fleet::new();
    fleet.set_policy(r#"{"approval": {"machines": ["CEO-*", "CORP\\ada"]}}"#);
    fleet.file(&[line("PC-1", 1, None), line("PC-2", 2, None)]);
    let (import, _) = fleet.file(&[line("PC-2", 2, Some(ADA))]);
    fleet.undo(import);
    assert!(fleet.needs_approval(2) && fleet.secrets_for(ADA).is_empty());

    let (import, _) = fleet.file(&[line("CEO-1", 1, None).overruling()]);
    let undo = Correction::UndoImport { import, keys: vec![key_id(1)], machines: Vec::new() };
    assert_eq!(fleet.try_correct(&caller(Role::Importer, "import"), undo), Reply::Done);
    assert!(fleet.keys().contains(&"PC-1 1=1 active".to_owned()) && fleet.needs_approval(1));
}

#[test]
fn a_row_that_an_officer_has_thrown_out_stays_out_with_its_user() {
    let mut fleet = Fleet::new();
    let wrong = [line("PC-1", 1, Some(THIEF)).with_secret(9), line("PC-2", 2, Some(THIEF))];
    fleet.file(&[line("PC-1", 1, Some(ADA))]);
    fleet.file(&wrong);
    fleet.withdraw(fleet.id_of(9, KeyState::Disputed));
    fleet.withdraw(key_id(2));
    fleet.correct(Correction::Rename { machine: id("PC-2"), to: id("PC-3") });
    fleet.file(&wrong);
    assert_eq!((fleet.secrets_for(ADA), fleet.secrets_for(THIEF)), (vec![1], vec![]));
}

#[test]
fn an_importers_undo_leaves_no_secret_of_a_lost_machine_to_another() {
    let mut fleet = Fleet::new();
    let (import, _) = fleet.file(&[line("PC-3", 3, None), line("PC-1", 1, None)]);
    fleet.file(&[line("PC-2", 1, Some(THIEF))]);
    fleet.correct(Correction::Lose { machine: id("PC-1"), reason: String::new(), at: None });
    let undo = Correction::UndoImport { import, keys: vec![key_id(3), key_id(1)], machines: Vec::new() };
    assert_eq!(fleet.try_correct(&caller(Role::Importer, "import"), undo), Reply::Done);
    let copies = Vec::from_iter(fleet.all_keys().into_iter().filter(|key| secret_of(key) == 1));
    assert!(!copies.is_empty() && copies.iter().all(|key| fleet.needs_approval(key.id.0.as_u128())));
}

#[test]
fn an_undo_keeps_the_former_names_that_need_an_approval() {
    let mut fleet = Fleet::new();
    fleet.set_policy(r#"{"approval": {"machines": ["CEO-*"]}}"#);
    let (import, _) = fleet.file(&[line("CEO-1", 1, None)]);
    fleet.correct(Correction::Rename { machine: id("CEO-1"), to: id("PC-1") });
    fleet.undo(import);
    assert!(fleet.needs_approval(1));
}

#[test]
fn an_undo_gives_no_key_to_the_next_computer_of_a_name() {
    let mut fleet = Fleet::new();
    fleet.file(&[line("PC-1", 1, Some(ADA))]);
    let (import, _) = fleet.file(&[line("PC-2", 1, None).overruling()]);
    fleet.correct(Correction::Rename { machine: id("PC-1"), to: id("PC-7") });
    fleet.wait(1);
    fleet.file(&[line("PC-1", 3, Some(THIEF))]);
    fleet.undo(import);
    assert_eq!((fleet.state_of(1), fleet.secrets_for(THIEF)), (KeyState::Disputed, vec![3]));
}

#[test]
fn an_undo_puts_no_invalid_key_into_use() {
    let mut fleet = Fleet::new();
    let (import, _) = fleet.file(&[line("PC-1", 1, None)]);
    let notes = RowNotes { is_invalid: true, ..RowNotes::default() };
    fleet.file(&[Line { notes, ..line("PC-1", 1, None).with_secret(9) }]);
    fleet.undo(import);
    assert_eq!(fleet.keys(), ["PC-1 *=1 withdrawn", "PC-1 1=9 disputed"]);
}

#[test]
fn a_rename_in_a_directory_ends_no_retirement_by_an_officer() {
    let mut fleet = Fleet::new();
    fleet.file(&[line("OLD", 1, None)]);
    fleet.retire("OLD");
    fleet.file(&[line("NEW", 2, Some(BEN)), line("NEW", 1, Some(BEN))].map(|line| of_directory(line, false)));
    assert_eq!((fleet.counted(), fleet.secrets_for(BEN)), (vec![], vec![]));
}

#[test]
fn a_list_of_machines_retires_one_and_brings_it_back() {
    let mut fleet = Fleet::new();
    fleet.import("PC-1", &[(1, Some(ADA), None)]);
    for is_retired in [true, false] {
        let row = ImportedMachine {
            machine: id("PC-1"),
            description: Description::default(),
            users: vec![user(ADA)],
        };
        let rows = vec![(row, RowNotes { is_retired: Some(is_retired), ..RowNotes::default() })];
        fleet.run(&caller(Role::Importer, "import"), Action::ImportMachines(rows));
        assert_eq!((fleet.access("PC-1").life.retirement().is_some(), fleet.gets(ADA)), (is_retired, vec![]));
    }
}

#[test]
fn a_lost_move_and_a_lost_undo_close_their_keys_until_an_officer_repeats_them() {
    let mut fleet = Fleet::new();
    fleet.file(&[line("PC-1", 1, Some(ADA)), line("PC-2", 2, Some(BEN))]);
    let (wrong, _) = fleet.file(&[line("PC-3", 3, Some(THIEF))]);
    let correct = |fleet: &mut Fleet| {
        fleet.correct(Correction::MoveKey { key_id: key_id(1), to: id("PC-2") });
        fleet.undo(wrong);
    };
    let lost = fleet.losing(correct);
    let kinds = fleet.merge(&lost);
    assert!(["key-moved?", "import-undone?"].iter().all(|kind| kinds.contains(&(*kind).into())), "{kinds:?}");
    assert_eq!([ADA, BEN, THIEF].map(|name| fleet.secrets_for(name)), [vec![], vec![2], vec![]]);
    correct(&mut fleet);
    assert!(fleet.merge(&lost).iter().all(|kind| !kind.ends_with('?')));
}

#[test]
fn what_an_import_gave_is_taken_back_if_its_undo_was_lost() {
    let mut fleet = Fleet::new();
    fleet.file(&[line("PC-1", 1, Some(ADA)), line("PC-3", 3, Some(ADA))]);
    // It names a wrong user, files a stranger's key under Ada's machine, and moves a key of hers to another.
    let wrong = [line("PC-1", 2, None), line("PC-2", 4, Some(THIEF)), line("PC-2", 3, None).overruling()];
    let (import, _) = fleet.file(&wrong);
    assert_eq!((fleet.secrets_for(ADA), fleet.secrets_for(THIEF)), (vec![], vec![4]));
    let lost = fleet.losing(|fleet| fleet.undo(import));
    assert!(fleet.merge(&lost).contains(&"import-undone?".to_owned()));
    assert_eq!((fleet.secrets_for(ADA), fleet.secrets_for(THIEF)), (vec![], vec![]));
    fleet.undo(import);
    assert_eq!((fleet.merge(&lost), fleet.state_of(2)), (vec![], KeyState::Withdrawn));
}

#[test]
fn a_backup_from_the_middle_of_an_undo_lacks_its_end() {
    let mut fleet = Fleet::new();
    fleet.file(&[line("PC-1", 1, Some(ADA))]);
    let wrong = [line("PC-1", 2, Some(THIEF))];
    let (import, _) = fleet.file(&wrong);
    fleet.correct(Correction::UndoImport { import, keys: vec![key_id(2)], machines: Vec::new() });
    let lost = fleet.losing(|fleet| fleet.undo(import));
    assert!(fleet.merge(&lost).contains(&"import-undone?".to_owned()));
    assert!(fleet.secrets_for(THIEF).is_empty());
    fleet.undo(import);
    fleet.file(&[line("PC-1", 1, Some(ADA))]);
    assert_eq!((fleet.merge(&lost), fleet.secrets_for(ADA)), (vec![], vec![1]));

    // The cluster's own undo is no news, even after the import was run again.
    let own = fleet.losing(|_| ());
    fleet.line_of(import, wrong[0]);
    assert!(!fleet.merge(&own).contains(&"import-undone?".to_owned()));
}

#[test]
fn a_computer_of_three_undone_imports_is_not_counted_although_the_second_is_undone_last() {
    let mut fleet = Fleet::new();
    let imports = [(); 3].map(|()| fleet.file(&[line("TYPO", 1, None)]).0);
    [0, 2, 1].into_iter().for_each(|place| fleet.undo(imports[place]));
    assert_eq!(fleet.counted(), NONE);
}
