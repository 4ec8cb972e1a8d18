//! Escrow, adoption and rotation, and the disks of other computers.

use strongroom_agent::bitlocker::self_test;
use strongroom_domain::computers::reported::DeviceError;
use strongroom_values::words::VolumeKind;

use super::*;

const ROTATION: &str = "+NumericalPassword DeleteKeyProtector";

/// Stores the passwords of `disk`, as an import or another computer's agent does.
pub fn store(pc: &Pc, disk: &Disk, volume: &str, is_of_another: bool) {
    pc.cluster.keys.borrow_mut().extend(disk.of(RECOVERY).into_iter().map(
        |Protector { id, secret, .. }| Stored {
            id,
            secret,
            volume: volume.parse().expect("a name"),
            is_of_another,
            has_package: false,
            is_seen: false,
            is_retired: false,
        },
    ));
}

/// A computer whose D: is unlocked by its user, and has got its password from the agent.
fn with_own_drive() -> Pc {
    let pc = Pc::settled(&[TPM, RECOVERY]);
    pc.windows.disks.borrow_mut().push(Disk::encrypted('D', &[PASSPHRASE]));
    assert_eq!(pc.order(|drive| Order::Rotate(Some(drive)), "D:"), "+NumericalPassword");
    pc
}

/// The keys of this machine that are not retired are exactly the passwords of C:, and nobody has seen them.
#[track_caller]
fn assert_settled(pc: &Pc) {
    let keys = pc.cluster.keys.borrow();
    let current = Vec::from_iter(
        keys.iter().filter(|key| !key.is_retired && !key.is_of_another).map(|key| (key.id, key.is_seen)),
    );
    assert_eq!(current, Vec::from_iter(pc.windows.disk('C').of(RECOVERY).iter().map(|own| (own.id, false))));
}

#[test]
fn every_password_is_escrowed_with_its_package_and_nothing_is_changed() {
    let pc = Pc::settled(&[TPM, RECOVERY, RECOVERY]);
    assert_settled(&pc);
    assert!(pc.cluster.keys.borrow().iter().all(|key| key.has_package));
    assert_eq!(pc.report().volumes[0].recovery_keys.as_ref().map(Vec::len), Some(2));
}

#[test]
fn a_package_that_windows_does_not_give_is_asked_for_again() {
    let pc = Pc::with(vec![Disk::encrypted('C', &[TPM, RECOVERY])]);
    pc.windows.failing.set(Some(("GetKeyPackage", 0x8000_4005)));
    assert_eq!(pc.round(), "");
    pc.windows.failing.set(None);
    assert!(!pc.cluster.keys.borrow()[0].has_package);
    pc.round();
    assert!(pc.cluster.keys.borrow()[0].has_package);
}

#[test]
fn a_password_that_was_seen_is_replaced_once_but_not_in_a_first_round() {
    let pc = Pc::with(vec![Disk::encrypted('C', &[TPM, RECOVERY])]);
    store(&pc, &pc.windows.disk('C'), "C:", false);
    pc.cluster.reveal();
    assert_eq!([pc.round(), pc.round(), pc.round()], ["", ROTATION, ""]);
    pc.cluster.reveal();
    assert_eq!([pc.round(), pc.round()], [ROTATION, ""]);
    assert_settled(&pc);
}

#[test]
fn a_password_that_is_stored_under_another_name_of_the_volume_stays() {
    let pc = Pc::with(vec![Disk::encrypted('C', &[TPM, RECOVERY])]);
    store(&pc, &pc.windows.disk('C'), "4711", false);
    assert_eq!([pc.round(), pc.round()], [""; 2]);
}

#[test]
fn the_password_of_another_manager_is_adopted() {
    let pc = Pc::settled(&[TPM, RECOVERY]);
    pc.cluster.reveal();
    pc.windows.disk('C').protectors[1] = Protector::new(RECOVERY);
    assert_eq!([pc.round(), pc.round()], [""; 2]);
    assert_settled(&pc);
    pc.windows.disk('C').protectors.push(Protector::new(RECOVERY));
    assert_eq!([pc.round(), pc.round()], [""; 2]);
    assert_settled(&pc);
}

#[test]
fn a_retired_password_that_comes_back_with_an_image_is_replaced() {
    let pc = Pc::settled(&[TPM, RECOVERY]);
    let image = pc.windows.disk('C').clone();
    pc.cluster.reveal();
    assert_eq!(pc.round(), ROTATION);
    *pc.windows.disk('C') = image;
    assert_eq!([pc.round(), pc.round(), pc.round()], ["", ROTATION, ""]);
    assert_settled(&pc);
}

#[test]
fn only_the_password_that_was_seen_or_retired_goes_if_there_are_several() {
    let pc = Pc::settled(&[TPM, RECOVERY]);
    let image = pc.windows.disk('C').clone();
    pc.cluster.reveal();
    pc.windows.disk('C').protectors.push(Protector::new(RECOVERY));
    assert_eq!([pc.round(), pc.round()], ["DeleteKeyProtector", ""]);
    pc.windows.disk('C').protectors.extend(image.of(RECOVERY));
    assert_eq!([pc.round(), pc.round()], ["DeleteKeyProtector", ""]);
    assert_settled(&pc);
}

/// Runs a round in which the state cannot be written, and returns its changes.
#[track_caller]
fn round_on_full_disk(pc: &Pc) -> String {
    let dir = pc.setup.agent.settings.state_dir().to_owned();
    // Without its directory, the state cannot be written either.
    let (from, aside) = (dir.clone(), dir.with_extension("aside"));
    pc.cluster.meanwhile.set(Some(Box::new(|| std::fs::rename(from, aside).expect("moved"))));
    let told = pc.round();
    std::fs::rename(dir.with_extension("aside"), &dir).expect("moved");
    let (changes, problems) = told.split_once('!').expect("a problem");
    assert!(problems.contains("agent-state.json"), "{told}");
    changes.trim().to_owned()
}

#[test]
fn a_full_disk_does_not_keep_a_revealed_password_valid() {
    let pc = Pc::settled(&[TPM, RECOVERY]);
    pc.cluster.reveal();
    assert_eq!([round_on_full_disk(&pc), round_on_full_disk(&pc)], [ROTATION, ""]);
    assert_settled(&pc);

    let pc = with_own_drive();
    pc.recover('D');
    assert_eq!(round_on_full_disk(&pc), "");
    pc.windows.wait(72);
    assert_eq!([round_on_full_disk(&pc), round_on_full_disk(&pc)], [ROTATION, ""]);
    assert_eq!((pc.round(), pc.note(1)), (String::new(), String::new()));
}

#[test]
fn on_a_full_disk_an_order_waits_but_a_revealed_password_does_not() {
    let pc = Pc::settled(&[TPM, RECOVERY]);
    pc.cluster.health.set(Health::Down);
    pc.ordered(Some(Order::Rotate(None)));
    pc.cluster.health.set(Health::Up);
    assert_eq!(round_on_full_disk(&pc), "");
    pc.cluster.reveal();
    // The second round must not take the new password for one more to replace.
    pc.windows.failing.set(Some(("DeleteKeyProtector", 0x8000_4005)));
    assert_eq!([round_on_full_disk(&pc), round_on_full_disk(&pc)], ["+NumericalPassword", ""]);
    pc.windows.failing.set(None);
    assert_eq!([round_on_full_disk(&pc), round_on_full_disk(&pc)], ["DeleteKeyProtector", ""]);
    assert_eq!([pc.round(), pc.round()], [ROTATION, ""]);
    assert_settled(&pc);
}

#[test]
fn on_a_full_disk_no_new_drive_is_taken_over() {
    let pc = Pc::with(vec![Disk::encrypted('C', &[TPM, RECOVERY]), Disk::plain('D')]);
    pc.round();
    assert_eq!(round_on_full_disk(&pc.enforcing(|_| {})), "");
}

#[test]
fn a_report_without_volumes_does_not_end_the_first_round() {
    let pc = Pc::with(vec![Disk::plain('C')]).enforcing(|_| {});
    pc.windows.has_bitlocker.set(false);
    pc.round();
    pc.windows.has_bitlocker.set(true);
    pc.round();
    assert_eq!(pc.cluster.reports.borrow()[1].report.volumes[0].recovery_keys, Some(Vec::new()));
}

#[test]
fn a_drive_with_a_password_is_this_computers_if_the_cluster_says_so_or_by_order() {
    for is_imported in [true, false] {
        let (pc, disk) = (Pc::settled(&[TPM, RECOVERY]), Disk::encrypted('D', &[PASSPHRASE, RECOVERY]));
        if is_imported {
            store(&pc, &disk, &format!("data-{}", disk.drive.id), false);
        }
        pc.windows.disks.borrow_mut().push(disk);
        pc.round();
        pc.cluster.keys.borrow_mut()[1].is_seen = true;
        assert_eq!((pc.round(), pc.topic()), (String::new(), is_imported.then_some(Topic::NewPassword)));
        pc.windows.wait(69);
        assert_eq!(pc.round(), "");
        pc.windows.wait(4);
        assert_eq!(pc.ordered((!is_imported).then(|| Order::Rotate(Some("D:".to_owned())))), ROTATION);
        let keys = pc.cluster.keys.borrow();
        assert!(keys[1].is_retired && !keys[2].volume.is_removable(), "{keys:?}");
    }
}

#[test]
fn an_imported_drive_is_this_computers_also_if_only_this_round_joins_the_records() {
    let disks = vec![Disk::encrypted('C', &[TPM, RECOVERY]), Disk::encrypted('D', &[PASSPHRASE, RECOVERY])];
    let pc = Pc::with(disks);
    store(&pc, &pc.windows.disk('C'), "4711", false);
    store(&pc, &pc.windows.disk('D'), "4712", false);
    pc.cluster.is_split.set(true);
    assert_eq!((pc.round(), pc.note(1)), (String::new(), String::new()));
    assert!(!pc.report().volumes[1].volume.is_removable());
}

#[test]
fn neither_a_withdrawn_order_nor_the_past_makes_a_drive_this_computers() {
    let pc = Pc::settled(&[TPM, RECOVERY]);
    pc.windows.disks.borrow_mut().push(Disk { is_locked: true, ..Disk::encrypted('D', &[PASSPHRASE]) });
    assert!(pc.order(Order::Encrypt, "D:").contains("locked"));
    pc.windows.disk('D').is_locked = false;
    pc.cluster.health.set(Health::Down);
    pc.order(Order::Encrypt, "D:");
    pc.order(Order::CancelEncryption, "D:");
    pc.cluster.health.set(Health::Up);
    assert_eq!(pc.round(), "");

    assert_eq!(pc.order(|drive| Order::Rotate(Some(drive)), "D:"), "+NumericalPassword");
    pc.windows.disk('D').protectors[1] = Protector::new(RECOVERY);
    store(&pc, &pc.windows.disk('D'), "data-1", true);
    assert_eq!([pc.round(), pc.round()], [""; 2]);
}

#[test]
fn a_drive_that_was_encrypted_again_elsewhere_is_no_longer_this_computers() {
    for (kind, order) in [(TPM, None), (PASSPHRASE, None), (PASSPHRASE, Some(Order::Rotate(None)))] {
        let pc = with_own_drive();
        pc.windows.disk('D').protectors = vec![Protector::new(kind), Protector::new(RECOVERY)];
        let visitor = pc.windows.disk('D').clone();
        pc.ordered(order);
        pc.cluster.reveal();
        pc.round();
        assert_eq!((&*pc.windows.disk('D'), pc.report().error), (&visitor, None));
        let stored = pc.cluster.key(visitor.of(RECOVERY)[0].id);
        assert_eq!(stored.map(|key| key.volume.is_removable()), (kind == PASSPHRASE).then_some(true));
    }
}

#[test]
fn a_kill_does_not_make_a_visitor_of_a_drive_that_is_getting_a_password() {
    for step in 0..4 {
        let mut pc = with_own_drive();
        pc.windows.disk('D').protectors.pop();
        pc.cluster.mishap.set(Some((Mishap::Kill, step)));
        pc.surviving(|pc| panic!("not killed: {}", pc.round()));
        pc.round();
        assert!(pc.note(1).is_empty() && !pc.report().volumes[1].volume.is_removable(), "step {step}");
    }
}

#[test]
fn a_kill_does_not_give_back_a_drive_that_was_encrypted_again_elsewhere() {
    let mut pc = with_own_drive();
    pc.windows.disk('D').protectors[1] = Protector::new(RECOVERY);
    // After the escrow of that password.
    pc.cluster.mishap.set(Some((Mishap::Kill, 1)));
    pc.surviving(|pc| panic!("not killed: {}", pc.round()));
    pc.round();
    assert!(pc.note(1).contains("may belong to another computer"));
}

#[test]
fn a_password_is_replaced_by_order_and_by_age_whichever_way_the_clock_was_wrong() {
    let mut pc = Pc::settled(&[TPM, RECOVERY]);
    assert_eq!(pc.ordered(Some(Order::Rotate(None))), ROTATION);
    assert_eq!(pc.order(|drive| Order::Rotate(Some(drive)), r" c:\ "), ROTATION);
    assert!(
        pc.order(|drive| Order::Rotate(Some(drive)), "X:")
            .starts_with("! the agent does not manage that drive. Choose one of C:")
    );
    pc.setup.agent.settings.rotate_days = Some(30);
    pc.windows.wait(29 * 24);
    assert_eq!(pc.round(), "");
    pc.windows.wait(24);
    assert_eq!([pc.round(), pc.round()], [ROTATION, ""]);
    pc.windows.now.set(1_000_000_000_000);
    assert_eq!([pc.round(), pc.round()], [ROTATION, ""]);
}

#[test]
fn an_old_password_stays_until_the_directories_have_the_new_one() {
    let mut pc = Pc::settled(&[TPM, RECOVERY]);
    pc.setup.backup = "both".parse().expect("a word");
    pc.windows.failing.set(Some(("BackupRecoveryInformationToActiveDirectory", 1)));
    pc.cluster.reveal();
    assert!(pc.round().starts_with(
        "+NumericalPassword BackupRecoveryInformationToCloudDomain ! C: group policy does not let Windows store"
    ));
    assert!(pc.round().starts_with("! "), "no further password is added");
    // Now the new one is seen too.
    pc.cluster.reveal();
    pc.windows.failing.set(None);
    assert_eq!(
        pc.round(),
        "+NumericalPassword BackupRecoveryInformationToActiveDirectory BackupRecoveryInformationToCloudDomain \
         DeleteKeyProtector DeleteKeyProtector"
    );
    assert_eq!(pc.round(), "");
    assert_settled(&pc);
}

/// A computer whose backup to Entra ID always fails.
fn with_failing_backup(kinds: &[u32]) -> Pc {
    let mut pc = Pc::settled(kinds);
    pc.setup.backup = "entra".parse().expect("a word");
    pc.windows.failing.set(Some(("BackupRecoveryInformationToCloudDomain", 0x8007_2F9A)));
    pc
}

/// The changes of a round that reports the failed backup.
#[track_caller]
fn changes(told: String) -> String {
    let (changes, problem) = told.split_once('!').expect("a problem");
    assert!(problem.contains("BackupRecoveryInformationToCloudDomain"), "{told}");
    changes.trim().to_owned()
}

#[test]
fn a_revealed_password_goes_at_the_limit_although_the_backup_keeps_failing() {
    for (kind, first, last) in [(TPM, "+NumericalPassword", "DeleteKeyProtector"), (PIN, "", ROTATION)] {
        let pc = with_failing_backup(&[kind, RECOVERY]);
        pc.recover('C');
        for (hours, expected) in [(0, first), (69, ""), (2, ""), (2, last), (24, "")] {
            pc.windows.wait(hours);
            assert_eq!(changes(pc.round()), expected);
        }
        assert_settled(&pc);
        pc.windows.failing.take();
        assert_eq!([pc.round(), pc.round()], ["BackupRecoveryInformationToCloudDomain", ""]);
    }
}

#[test]
fn further_reveals_do_not_keep_a_revealed_password_while_the_backup_fails() {
    let pc = with_failing_backup(&[TPM, RECOVERY]);
    let first = pc.windows.disk('C').of(RECOVERY).remove(0);
    for _ in 0..3 {
        pc.cluster.reveal();
        changes(pc.round());
        pc.windows.wait(48);
    }
    assert!(!pc.windows.disk('C').protectors.contains(&first));
}

#[test]
fn an_order_removes_the_old_passwords_although_the_backup_fails() {
    let pc = with_failing_backup(&[TPM, RECOVERY]);
    pc.recover('C');
    pc.round();
    assert_eq!(changes(pc.ordered(Some(Order::Rotate(None)))), format!("{ROTATION} DeleteKeyProtector"));
    assert_settled(&pc);
}

#[test]
fn a_failing_backup_keeps_a_password_that_is_only_old_but_not_one_that_was_retired() {
    let mut pc = with_failing_backup(&[TPM, RECOVERY]);
    let image = pc.windows.disk('C').of(RECOVERY);
    pc.ordered(Some(Order::Rotate(None)));
    pc.windows.disk('C').protectors.extend(image);
    assert_eq!(changes(pc.round()), "DeleteKeyProtector");
    pc.setup.agent.settings.rotate_days = Some(30);
    for expected in ["+NumericalPassword", "", ""] {
        pc.windows.wait(31 * 24);
        assert_eq!(changes(pc.round()), expected);
    }
}

#[test]
fn beside_the_client_of_mbam_the_agent_only_escrows_and_reports() {
    let mut pc = Pc::with(vec![Disk::encrypted('C', &[TPM, RECOVERY]), Disk::plain('D')]).enforcing(|_| {});
    pc.windows.set(MBAM_CLIENT, &[("Installed", 1)]);
    pc.round();
    pc.cluster.reveal();
    assert_eq!([pc.round(), pc.round()], [""; 2]);
    assert!(
        pc.order(Order::Encrypt, "D:").starts_with("! the agent only escrows and reports while the MBAM")
    );
    pc.windows.disk('C').protectors.pop();
    assert_eq!(pc.round(), "");
    assert_eq!(pc.report().error.map(|error| error.code), Some(DeviceError::KEY_DOES_NOT_OPEN));
    pc.setup.mode = Mode::Manage;
    assert!(pc.round().starts_with("+NumericalPassword PrepareVolume"));
}

#[test]
fn a_visiting_disk_is_never_changed() {
    let fixed = |disk: Disk| Disk {
        drive: strongroom_agent::bitlocker::Drive { kind: VolumeKind::Fixed, ..disk.drive },
        ..disk
    };
    let mut other_windows = fixed(Disk::plain('I'));
    other_windows.drive.has_other_windows = true;
    let mut mounted_file = fixed(Disk::plain('J'));
    mounted_file.drive.is_virtual = true;
    let visitors = vec![
        fixed(Disk::encrypted('E', &[TPM, RECOVERY])),
        fixed(Disk::encrypted('F', &[KEY_FILE, RECOVERY]).unlocked_automatically()),
        fixed(Disk::encrypted('G', &[PASSPHRASE, RECOVERY]).with_clear_key(ENCRYPTED)),
        Disk::encrypted('H', &[PASSPHRASE]),
        other_windows,
        mounted_file,
        Disk { is_locked: true, ..fixed(Disk::encrypted('K', &[PASSPHRASE, RECOVERY])) },
    ];
    let pc = Pc::settled(&[TPM, RECOVERY]).enforcing(|wanted| wanted.required.removable = true);
    store(&pc, &visitors[1], "data-1", true);
    pc.windows.disks.borrow_mut().extend(visitors.clone());
    pc.round();
    let refusals = pc.cluster.refusals.get();
    pc.cluster.keys.borrow_mut()[2].is_seen = true;
    for _ in 0..3 {
        pc.windows.wait(5);
        assert_eq!((pc.round(), pc.topic()), (String::new(), None));
    }
    pc.ordered(Some(Order::Rotate(None)));
    assert_eq!(pc.windows.disks.borrow()[1..], visitors);
    assert_eq!(pc.cluster.refusals.get(), refusals, "a refused password is sent once a day");
    assert!(pc.cluster.key(visitors[0].of(RECOVERY)[0].id).is_none(), "this PC's users could get it");
    assert!(pc.cluster.key(visitors[2].of(RECOVERY)[0].id).is_some_and(|key| key.volume.is_removable()));
    assert_eq!(pc.report().volumes.len(), 7, "all but the virtual one are reported");
    assert!(pc.report().error.is_some_and(|error| error.text.contains("remove-other-keys F:")));
}

#[test]
fn a_former_system_disk_is_a_visitor() {
    let pc = Pc::settled(&[TPM, RECOVERY]);
    let mut former = std::mem::replace(&mut *pc.windows.disk('C'), Disk::encrypted('C', &[TPM, RECOVERY]));
    (former.drive.kind, former.drive.letter) = (VolumeKind::Fixed, Some("D:".to_owned()));
    pc.windows.disks.borrow_mut().push(former.clone());
    pc.cluster.reveal();
    assert_eq!([pc.round(), pc.round()], [""; 2]);
    assert_eq!(pc.report().volumes[1].volume.data_guid(), Some(former.drive.id));
    assert!(pc.note(0).contains("another Windows"));
}

#[test]
fn a_cloned_system_disk_gets_its_own_password_and_loses_the_other_by_order() {
    let pc = Pc::with(vec![Disk::encrypted('C', &[TPM, RECOVERY])]);
    store(&pc, &pc.windows.disk('C'), "C:", true);
    assert_eq!([pc.round(), pc.round()], ["+NumericalPassword", ""]);
    pc.cluster.reveal();
    assert_eq!(pc.round(), ROTATION);
    assert_eq!(pc.order(Order::RemoveOtherKeys, "C"), "DeleteKeyProtector");
    assert_settled(&pc);
    assert_eq!(pc.report().error, None);
}

#[test]
fn a_data_volume_keeps_the_name_that_its_password_is_stored_under() {
    let pc = Pc::settled(&[TPM, RECOVERY]);
    let disk = Disk::encrypted('D', &[KEY_FILE, RECOVERY]).unlocked_automatically();
    store(&pc, &disk, &format!("data-{}", uuid::Uuid::new_v4()), false);
    pc.windows.disks.borrow_mut().push(disk);
    pc.round();
    pc.cluster.keys.borrow_mut()[1].is_seen = true;
    assert_eq!([pc.round(), pc.round()], [ROTATION, ""]);
    assert!(pc.cluster.keys.borrow()[1].is_retired);
}

#[test]
fn a_seen_key_that_has_left_a_drive_is_settled_under_either_name_of_the_drive() {
    let pc = with_own_drive();
    let name = format!("removable-{}", pc.windows.disk('D').drive.id);
    store(&pc, &Disk::encrypted('D', &[RECOVERY]), &name, false);
    pc.cluster.keys.borrow_mut()[2].is_seen = true;
    assert_eq!([pc.round(), pc.round()], [ROTATION, ""]);
    assert!(pc.cluster.keys.borrow()[2].is_retired);
}

#[test]
fn the_self_test_prints_each_call_and_no_secret_and_takes_only_a_scratch_disk() {
    let mut scratch = Disk::plain('D');
    let windows = FakeWindows::with(vec![Disk::encrypted('C', &[TPM]), scratch.clone()]);
    assert!(self_test(&windows, &scratch.drive, |_| {}).is_err() && windows.changes.borrow().is_empty());
    scratch.drive.is_virtual = true;
    let printed = std::cell::RefCell::new(String::new());
    let print = |line: &str| {
        windows.wait(0);
        printed.borrow_mut().push_str(&format!("{line}\n"));
    };
    self_test(&windows, &scratch.drive, print).expect("it passes");
    let (printed, password) = (printed.take(), windows.disk('D').of(RECOVERY)[0].secret.clone());
    assert!(
        printed.contains("0x00000000 Encrypt\n") && printed.contains("0x80310027 UnlockWith"),
        "{printed}"
    );
    assert!(!printed.contains(&password[..13]));
}

#[test]
fn the_advice_for_too_many_passwords_names_a_drive_without_a_letter_by_its_path() {
    let pc = with_own_drive();
    let id = {
        let data = &mut pc.windows.disks.borrow_mut()[1];
        data.drive.letter = None;
        data.protectors.extend([RECOVERY; 11].map(Protector::new));
        data.drive.id
    };
    let command = format!(r"`manage-bde -protectors -get '\\?\Volume{{{id}}}\'`");
    let told = pc.ordered(Some(Order::Rotate(None)));
    assert!(told.contains(&command), "{told}");
}
