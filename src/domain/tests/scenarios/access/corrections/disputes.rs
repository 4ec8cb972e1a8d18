//! Two secrets for one id, and one secret under two ids.

use strongroom_domain::escrow::DISPUTED_MAX;
use strongroom_domain::search;
use strongroom_domain::testing::plain;

use super::*;

#[test]
fn the_secret_of_the_device_takes_the_id_of_a_wrong_import_and_both_stay() {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    fleet.file(&[line("PC-1", 1, Some(ADA)).with_secret(9)]);
    for _ in 0..2 {
        assert!(matches!(fleet.send(&laptop, 1, 1, None), Reply::Escrowed(kept) if kept.key_id == key_id(1)));
        // The stale file comes again every night.
        fleet.file(&[line("PC-1", 1, Some(ADA)).with_secret(9).overruling()]);
        assert_eq!(fleet.keys(), ["PC-1 *=9 disputed", "PC-1 1=1 active"]);
    }
    assert_eq!((fleet.secrets_for(ADA), fleet.findings()), (vec![], vec!["PC-1 key-disputed".to_owned()]));
    let query = Query { key_id_prefix: Some(key_id(1).to_string().parse().unwrap()), ..Query::default() };
    let found = search::find(&fleet.replica.state, &query).unwrap().keys;
    assert_eq!(found.iter().map(|found| secret_of(&found.key)).collect::<Vec<_>>(), [1, 9]);
    fleet.show(fleet.id_of(9, KeyState::Disputed).0.as_u128());
    assert!(!fleet.owes("PC-1"), "no rotation could settle that");
    fleet.withdraw(fleet.id_of(9, KeyState::Disputed));
    assert_eq!(fleet.findings(), NONE);
}

#[test]
fn a_device_that_has_proved_nothing_is_acknowledged_and_its_users_never_get_the_imported_secret() {
    let (mut fleet, stranger) = (Fleet::new(), self_named("PC-1", 1));
    fleet.file(&[line("PC-1", 1, Some(ADA))]);
    for _ in 0..2 {
        assert!(
            matches!(fleet.send_for(&stranger, 1, 9, THIEF), Reply::Escrowed(kept) if kept.key_id == key_id(1))
        );
        fleet.confirm(&stranger, 1);
        fleet.report(&stranger, &[THIEF], &[1]);
        assert_eq!(fleet.keys(), ["PC-1 *=9 disputed", "PC-1 1=1 active"]);
        assert_eq!((fleet.secrets_for(ADA), fleet.secrets_for(THIEF)), (vec![1], vec![9]));
    }
    fleet.change("PC-1", MachineChange::AcceptDevice(stranger.1.device().unwrap()));
    fleet.send_for(&stranger, 1, 9, THIEF);
    assert_eq!(
        (fleet.keys(), fleet.secrets_for(THIEF)),
        (vec!["PC-1 *=1 disputed".to_owned(), "PC-1 1=9 active".to_owned()], vec![9])
    );
}

#[test]
fn any_other_conflict_is_refused_and_stored_as_disputed_up_to_a_bound() {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    fleet.escrow_for(&laptop, 1, ADA);
    for secret in 10..10 + DISPUTED_MAX as u128 {
        let why = refusal(fleet.send(&laptop, 1, secret, None));
        assert!(
            why.contains(&format!("`strongroom key accept {}`", fleet.id_of(secret, KeyState::Disputed))),
            "{why}"
        );
    }
    assert!(refusal(fleet.send(&laptop, 1, 99, None)).contains("was not stored"));
    assert!(refusal(fleet.send(&laptop, 1, 10, None)).contains("stored as the conflicting key"));
    assert_eq!((fleet.all_keys().len(), fleet.secrets_for(ADA)), (1 + DISPUTED_MAX, vec![1]));
    fleet.correct(Correction::RestoreKey { key_id: fleet.id_of(12, KeyState::Disputed) });
    assert_eq!((fleet.id_of(12, KeyState::Active), fleet.secrets_for(ADA)), (key_id(1), vec![]));
    fleet.correct(Correction::RestoreKey { key_id: fleet.id_of(1, KeyState::Withdrawn) });
    assert_eq!(fleet.secrets_for(ADA), [1]);
}

#[test]
fn a_stranger_cannot_use_up_the_disputed_keys_of_the_real_device() {
    let (mut fleet, stranger, laptop) = (Fleet::new(), self_named("PC-1", 1), self_named("PC-1", 2));
    fleet.file(&[line("PC-1", 1, Some(ADA)).with_secret(9)]);
    for secret in 10..10 + DISPUTED_MAX as u128 {
        assert!(matches!(fleet.send(&stranger, 1, secret, None), Reply::Escrowed(_)));
    }
    assert!(refusal(fleet.send(&stranger, 1, 99, None)).contains("was not stored"));
    assert!(matches!(fleet.send(&laptop, 1, 1, None), Reply::Escrowed(_)));
    assert_eq!(fleet.all_keys().len(), 2 + DISPUTED_MAX);
}

#[test]
fn a_moved_disk_is_a_finding_until_an_officer_moves_its_key() {
    let (mut fleet, second) = (Fleet::new(), self_named("PC-2", 2));
    fleet.file(&[line("PC-1", 1, Some(ADA))]);
    let why = refusal(fleet.send_for(&second, 1, 1, BEN));
    assert!(why.contains("--to PC-2`") && !why.contains("PC-1"), "{why}");
    assert_eq!(fleet.findings(), ["PC-2 key-disputed"]);
    fleet.correct(Correction::MoveKey { key_id: key_id(1), to: id("PC-2") });
    assert!(matches!(fleet.send_for(&second, 1, 1, BEN), Reply::Escrowed(_)));
    assert_eq!(fleet.keys(), ["PC-2 *=1 withdrawn", "PC-2 1=1 active"]);
    assert_eq!((fleet.secrets_for(ADA), fleet.secrets_for(BEN), fleet.findings()), (vec![], vec![1], vec![]));
}

#[test]
fn a_reveal_is_not_repeated_once_its_id_has_another_secret() {
    let mut fleet = Fleet::new();
    fleet.file(&[line("PC-1", 1, None).with_secret(9)]);
    let command = fleet.command(&caller(Role::HelpdeskAdvanced, "lead"), reveal(1));
    let first = fleet.replica.again(&command);
    fleet.send(&named("PC-1"), 1, 1, None);
    assert!(!fleet.owes("PC-1"), "nobody has seen the right secret");
    fleet.replica.index += 1;
    assert_ne!(fleet.replica.again(&command), first);
    assert!(fleet.owes("PC-1"));
}

#[test]
fn a_reveal_marks_every_copy_of_a_secret_and_later_ones() {
    let mut fleet = Fleet::new();
    fleet.send(&named("PC-1"), 1, 7, None);
    fleet.send(&named("PC-2"), 2, 7, None);
    assert_eq!(fleet.findings(), ["PC-1 key-shared", "PC-2 key-shared"]);
    fleet.show(1);
    fleet.send(&named("PC-3"), 3, 7, None);
    assert!(["PC-1", "PC-2", "PC-3"].iter().all(|machine| fleet.owes(machine)));
    fleet.rotate(&named("PC-2"), 4);
    fleet.retire("PC-1");
    assert_eq!((fleet.owes("PC-2"), fleet.findings()), (false, vec![]));
}

#[test]
fn a_device_takes_over_the_imported_key_with_its_own_name_for_the_volume() {
    for key_id_given in [true, false] {
        let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
        let imported =
            Escrow { volume: "4711".parse().unwrap(), key_id_given, ..fleet.key("PC-1", "", 1, None) };
        let key = ImportedKey {
            request: RequestId(Uuid::nil()),
            escrow: imported,
            domain: String::new(),
            made_at: None,
        };
        fleet.run(&caller(Role::Importer, "import"), Action::ImportKeys(plain([key])));
        let own = Escrow { key_id_given, ..fleet.offer("PC-1", if key_id_given { 1 } else { 5 }, 1, None) };
        let Reply::Escrowed(kept) = fleet.run(&laptop, Action::Escrow(own)) else { panic!() };
        assert_eq!((kept.key_id, kept.volume.as_str()), (key_id(1), "C:"));
        fleet.show(1);
        fleet.rotate(&laptop, 2);
        assert_eq!(
            (fleet.keys(), fleet.owes("PC-1")),
            (vec!["PC-1 1=1 retired".to_owned(), "PC-1 2=2 active".to_owned()], false)
        );
    }
}

#[test]
fn clones_with_one_certificate_stop_replacing_each_others_keys() {
    let (mut fleet, clone) = (Fleet::new(), named("PC-1"));
    fleet.escrow(&clone, 1, None);
    fleet.rotate(&clone, 2);
    let (mut keys, mut made) = ([1, 2], 2);
    for round in 0..8 {
        let confirm = ConfirmKey { machine: id("PC-1"), key_id: key_id(keys[round % 2]) };
        if let Reply::Refused(Refusal::Conflict(_)) = fleet.try_to(&clone, Action::ConfirmKey(confirm)) {
            made += 1;
            keys[round % 2] = made;
            fleet.rotate(&clone, made);
        }
        fleet.wait(10);
    }
    assert_eq!((made, keys.map(|key| fleet.state_of(key))), (3, [KeyState::Active; 2]));
    assert_eq!(fleet.findings(), ["PC-1 machine-cloned"]);
    // The other clone has a name of its own now.
    fleet.wait(30);
    fleet.confirm(&clone, 3);
    assert_eq!((fleet.state_of(2), fleet.findings()), (KeyState::Retired, vec![]));
}

#[test]
fn a_self_named_device_that_has_proved_another_key_goes_before_a_wrong_import() {
    for (is_seen, secrets) in [(false, [2, 9]), (true, [9, 2])] {
        let (mut fleet, laptop) = (Fleet::new(), self_named("PC-1", 1));
        let aged = |line, days| Line { days_old: Some(days), ..line };
        fleet.file(&[aged(line("PC-1", 1, None), 90), aged(line("PC-1", 2, None).with_secret(9), 9)]);
        if is_seen {
            fleet.show(1);
        }
        fleet.send(&laptop, 1, 1, None);
        fleet.send(&laptop, 2, 2, None);
        assert_eq!(fleet.id_of(secrets[0], KeyState::Active), key_id(2));
        assert!(fleet.id_of(secrets[1], KeyState::Disputed).is_derived());
    }
}

#[test]
fn withdrawing_twice_withdraws_one_key_and_no_import_brings_it_back() {
    let mut fleet = Fleet::new();
    let wrong = line("PC-1", 1, None).with_secret(9);
    fleet.file(&[wrong]);
    fleet.file(&[line("PC-1", 1, None)]);
    fleet.withdraw(key_id(1));
    fleet.withdraw(key_id(1));
    fleet.file(&[wrong.overruling()]);
    assert_eq!(fleet.id_of(9, KeyState::Withdrawn), key_id(1));
    fleet.file(&[line("PC-1", 1, None)]);
    assert_eq!(fleet.keys(), ["PC-1 *=9 withdrawn", "PC-1 1=1 active"]);
}

#[test]
fn a_device_cannot_take_the_id_of_a_disputed_key_of_another_machine() {
    let mut fleet = Fleet::new();
    let notes = RowNotes { is_invalid: true, ..RowNotes::default() };
    fleet.file(&[Line { notes, ..line("PC-1", 1, None) }]);
    refusal(fleet.send(&named("PC-2"), 1, 9, None));
    assert_eq!(fleet.keys(), ["PC-1 1=1 disputed", "PC-2 *=9 disputed"]);
}

#[test]
fn a_copy_of_a_secret_is_guarded_as_the_machine_that_it_opens() {
    let mut fleet = Fleet::new();
    for (number, machine) in (1..).zip(["PC-1", "CEO-1"]) {
        fleet.send_for(&named(machine), number, 7, ADA);
    }
    assert!(!fleet.needs_approval(1));
    fleet.correct(Correction::Lose { machine: id("CEO-1"), reason: String::new(), at: None });
    assert!(fleet.needs_approval(1));
    refusal(fleet.try_to(&caller(Role::SelfService, "CORP/ada"), reveal(1)));
    fleet.correct(Correction::Reactivate { machine: id("CEO-1") });
    fleet.set_policy(r#"{"approval": {"machines": ["CEO-*"]}}"#);
    assert!(fleet.needs_approval(1));
    fleet.withdraw(key_id(2));
    assert!(fleet.needs_approval(1), "one officer does not end that");
}
