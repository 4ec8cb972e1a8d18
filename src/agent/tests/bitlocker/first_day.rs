//! What a site meets on its first day: MBAM's policy, leftovers, reinstalled computers, bad firmware, and an officer's brake.

use strongroom_agent::bitlocker::print_drives;
use strongroom_domain::computers::reported::agent::{HardwareTest, SecureBootBinding};
use strongroom_values::words::TpmState;

use super::policy::ENCRYPTION;
use super::*;

const ROTATION: &str = "+NumericalPassword DeleteKeyProtector";

fn system() -> Disk {
    Disk::encrypted('C', &[TPM, RECOVERY])
}

fn plain() -> Pc {
    Pc::with(vec![Disk::plain('C')]).enforcing(|_| {})
}

fn allowing(pc: Pc, may_change: MayChange) -> Pc {
    pc.cluster.may_change.set(Some(may_change));
    pc
}

fn would_do(pc: &Pc) -> Vec<String> {
    pc.cluster.own_report.borrow().would_do.clone()
}

#[test]
fn under_the_policy_of_mbam_a_user_replaces_a_forgotten_pin() {
    let pc = Pc::settled(&[PIN, RECOVERY]).under_mbam(4);
    pc.windows.user.secrets.take();
    pc.recover('C');
    assert!(pc.round().is_empty() && pc.broker.change_of_pin().is_some() && pc.windows.restart());
    assert_eq!(pc.answer(Topic::NewPin, Some("135791")), (Outcome::Done, format!("ChangePIN {ROTATION}")));
    assert!(pc.windows.restart());
}

fn migration_guide() -> String {
    std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/start/mbam.md"))
        .expect("the guide")
}

#[test]
fn the_settings_of_the_migration_guide_keep_the_pin_and_the_password_of_a_data_drive() {
    let guide = migration_guide();
    let quoted = guide.split('`').filter_map(|text| text.split_once(" = "));
    let values = Vec::from_iter(quoted.filter_map(|(name, number)| Some((name, number.parse().ok()?))));
    for (disks, topic) in [
        (vec![Disk::plain('C')], Topic::ChoosePin),
        (vec![Disk::encrypted('C', &[PIN, RECOVERY]), Disk::plain('D')], Topic::ChoosePassword),
    ] {
        let pc = allowing(Pc::with(disks), MayChange::Everything)
            .enforcing(|wanted| (wanted.os_protectors, wanted.grace_days) = (vec![Word::TpmPin], 3));
        pc.windows.set(FVE, &values);
        assert_eq!((pc.round(), pc.topic()), (String::new(), Some(topic)));
    }
}

#[test]
fn the_migration_guide_removes_nothing_before_its_replacement_is_in_place() {
    let guide = migration_guide();
    let steps = [
        "Create the exemptions",
        "kiosks",
        "Recreate the BitLocker settings",
        "Set the agent mode",
        "lists as **Moved** from the deployment",
        "Uninstall the MBAM client",
        "Unlink MBAM's Group Policy",
    ];
    assert!(steps.map(|step| guide.find(step).expect(step)).is_sorted());
}

#[test]
fn a_site_that_forbids_changes_of_the_pin_still_gets_a_new_one_after_a_recovery() {
    let pc = Pc::settled(&[PIN, RECOVERY]);
    pc.windows.set(FVE, &[("DisallowStandardUserPINReset", 1)]);
    pc.recover('C');
    assert!(pc.round().is_empty() && pc.broker.change_of_pin().is_none());
    assert_eq!(pc.answer(Topic::NewPin, Some("135791")).0, Outcome::Done);
}

#[test]
fn after_a_new_installation_a_data_drive_unlocks_automatically_again() {
    for (kinds, restoring) in
        [(&[KEY_FILE, RECOVERY][..], "EnableAutoUnlock"), (&[RECOVERY], "+ExternalKey EnableAutoUnlock")]
    {
        let pc = Pc::with(vec![system(), Disk::encrypted('D', kinds)]);
        keys::store(&pc, &pc.windows.disk('D'), &format!("data-{}", uuid::Uuid::new_v4()), false);
        assert!(!pc.windows.restart());
        pc.recover('D');
        assert_eq!([pc.round(), pc.round(), pc.round()], [restoring, ROTATION, ""]);
        assert!(pc.windows.restart());
    }
}

#[test]
fn after_a_recovery_the_user_of_a_drive_with_a_password_chooses_another() {
    let pc = Pc::settled(&[PASSPHRASE, RECOVERY]);
    pc.windows.user.secrets.take();
    pc.recover('C');
    assert_eq!((pc.round(), pc.topic()), (String::new(), Some(Topic::NewPassword)));
    assert_eq!(pc.answer(Topic::NewPassword, Some("correcthorse")), (Outcome::Unfit, String::new()));
    let answered = pc.answer(Topic::NewPassword, Some("Correct horse 1"));
    assert!(answered == (Outcome::Done, format!("ChangePassphrase {ROTATION}")) && pc.windows.restart());
}

#[test]
fn a_system_drive_gets_the_tpm_back_without_enforcement_and_keeps_its_password_while_that_is_off() {
    for (kinds, restoring) in [(&[RECOVERY][..], "+TPM "), (&[TPM, RECOVERY], ""), (&[PIN, RECOVERY], "")] {
        let pc = Pc::settled(kinds);
        pc.windows.tpm.set(TpmState::Off);
        pc.windows.user.has_working_tpm.set(false);
        pc.recover('C');
        assert!(!pc.round().contains("Delete") && pc.topic().is_none() && pc.windows.restart());
        pc.windows.tpm.set(TpmState::Ready);
        pc.windows.user.has_working_tpm.set(true);
        let expected = if kinds[0] == PIN { String::new() } else { format!("{restoring}{ROTATION}") };
        assert_eq!(pc.round(), expected);
    }
}

#[test]
fn the_leftovers_of_a_plain_drive_are_removed() {
    for kind in [PIN, TPM_AND_KEY_FILE, PIN_AND_KEY_FILE, PASSPHRASE, KEY_FILE] {
        for (left, added) in [(&[kind][..], "+TPM "), (&[kind, TPM], "")] {
            let pc = Pc::with(vec![Disk::plain('C').with_leftovers(left)]).enforcing(|_| {});
            assert_eq!(
                pc.round(),
                format!("+NumericalPassword DeleteKeyProtector {added}EncryptAfterHardwareTest")
            );
            pc.pass_test();
            assert!(pc.windows.disk('C').is_protected() && pc.windows.restart());
        }
    }
    let data = Disk::plain('D').with_leftovers(&[PASSPHRASE, KEY_FILE]);
    let pc = Pc::with(vec![system(), data.clone()]).enforcing(|_| {});
    assert!(pc.order(Order::Encrypt, "D:").ends_with("EnableKeyProtectors"));
    assert!(pc.windows.disk('D').protectors.iter().all(|own| !data.protectors.contains(own)));
}

#[test]
fn after_a_new_mainboard_the_tpm_is_sealed_again_before_the_password_goes() {
    let pc = Pc::settled(&[TPM, RECOVERY]);
    pc.windows.disk('C').has_stale_seal = true;
    pc.recover('C');
    pc.windows.failing.set(Some(("EnableKeyProtectors", 0x8028_0001)));
    assert!(pc.round().starts_with("! C: "));
    pc.windows.failing.take();
    assert!(pc.round() == format!("EnableKeyProtectors {ROTATION}") && pc.windows.restart());
}

#[test]
fn a_password_that_is_revealed_in_the_middle_of_its_rotation_waits_for_its_user() {
    let pc = Pc::settled(&[PIN, RECOVERY]);
    pc.windows.failing.set(Some(("ProtectKeyWithNumericalPassword", 0x8031_000A)));
    assert!(pc.ordered(Some(Order::Rotate(None))).starts_with('!'));
    pc.windows.failing.take();
    pc.windows.user.secrets.take();
    pc.recover('C');
    assert_eq!((pc.round(), pc.topic()), (String::new(), Some(Topic::NewPin)));
}

#[test]
fn an_unanswered_question_does_not_undo_a_lock_by_an_administrator() {
    let pc = Pc::settled(&[PIN, RECOVERY]);
    pc.recover('C');
    pc.round();
    // `manage-bde -forcerecovery`
    pc.windows.disk('C').protectors.retain(|own| own.kind != PIN);
    assert_eq!(pc.round(), "");
}

#[test]
fn an_order_puts_no_tpm_beside_a_pin_or_a_usb_key_that_needs_the_tpm() {
    for (kind, topic) in [(PIN, Some(Topic::ChoosePin)), (TPM_AND_KEY_FILE, None), (PIN_AND_KEY_FILE, None)] {
        let pc = Pc::with(vec![Disk::encrypted('C', &[kind, KEY_FILE, RECOVERY]).with_clear_key(ENCRYPTED)]);
        assert!(!pc.order(Order::Encrypt, "C:").contains("+TPM"));
        assert_eq!(pc.topic(), topic);
    }
}

#[test]
fn what_was_refused_or_has_not_begun_stays_undone_under_an_exemption() {
    let pc = Pc::settled(&[TPM, RECOVERY]).enforcing(|wanted| wanted.is_exempt = true);
    pc.windows.disk('C').has_clear_key = true;
    let pc = allowing(pc, MayChange::Nothing);
    assert!(pc.order(Order::Encrypt, "C:").starts_with('!'));
    assert_eq!(allowing(pc, MayChange::Everything).round(), "");

    let pc = Pc::with(vec![Disk::encrypted('C', &[]).with_clear_key(ENCRYPTED)]).enforcing(|_| {});
    pc.windows.failing.set(Some(("ProtectKeyWithNumericalPassword", 0x8031_000A)));
    assert!(pc.round().starts_with('!'));
    pc.windows.failing.take();
    assert_eq!(pc.enforcing(|wanted| wanted.is_exempt = true).round(), "");
}

#[test]
fn a_hardware_test_that_waits_for_a_week_is_reported() {
    let pc = plain();
    assert_eq!([pc.round(), pc.round()], [ENCRYPTION, ""]);
    pc.windows.wait(7 * 24);
    assert!(pc.round().starts_with("! C: encryption has been waiting for a restart for a week. Restart"));
}

#[test]
fn a_clear_key_stays_until_the_user_has_typed_the_secret_that_was_left_beside_it() {
    for (kind, topic, typed, change) in [
        (PIN, Topic::ChoosePin, "135791", "ChangePIN"),
        (PASSPHRASE, Topic::ChoosePassword, "Correct horse 1", "ChangePassphrase"),
    ] {
        let pc = Pc::with(vec![Disk::encrypted('C', &[]).with_leftovers(&[kind]).with_clear_key(ENCRYPTED)]);
        let pc = pc.enforcing(|_| {});
        for _ in 0..2 {
            assert!(pc.round().contains("the user has not chosen") || pc.note(0).contains("four hours"));
            pc.windows.wait(24);
        }
        assert_eq!(pc.answer(topic, Some(typed)), (Outcome::Done, format!("{change} EnableKeyProtectors")));
    }
}

#[test]
fn the_certificate_of_a_recovery_agent_is_no_way_in_and_a_smart_card_is() {
    let data = Disk::encrypted('D', &[]).with_leftovers(&[CERTIFICATE]).with_clear_key(ENCRYPTED);
    let pc = Pc::with(vec![system(), data]).enforcing(|_| {});
    assert_eq!(pc.round(), "+NumericalPassword +ExternalKey EnableAutoUnlock EnableKeyProtectors");

    let pc = Pc::with(vec![system(), Disk::encrypted('D', &[CERTIFICATE, RECOVERY])]).enforcing(|_| {});
    keys::store(&pc, &pc.windows.disk('D'), "data-1", false);
    pc.round();
    pc.windows.wait(5);
    assert_eq!(pc.round(), "");
}

#[test]
fn a_computer_that_fails_the_hardware_test_is_not_encrypted_until_a_later_one_passes() {
    // Windows tells of the failure only until the next restart.
    for restarts in [1, 2] {
        let pc = plain();
        pc.windows.user.has_working_tpm.set(false);
        let test = || pc.cluster.own_report.borrow().hardware_test;
        assert_eq!(
            ([pc.round(), pc.round()], test()),
            ([ENCRYPTION.to_owned(), String::new()], HardwareTest::Pending)
        );
        assert_eq!(pc.order(Order::Encrypt, "C:"), "", "an order does not cancel it");
        for is_repaired in [false, true] {
            (0..restarts).for_each(|_| assert!(pc.windows.restart()));
            assert!(pc.round().starts_with("! C: the computer has failed") && test() == HardwareTest::Failed);
            pc.windows.user.has_working_tpm.set(is_repaired);
            assert_eq!(pc.order(Order::Encrypt, "C:"), "+NumericalPassword +TPM EncryptAfterHardwareTest");
        }
        pc.pass_test();
        assert!(pc.round().is_empty() && pc.windows.disk('C').is_protected());
        let own = pc.cluster.own_report.borrow();
        assert_eq!(
            (own.hardware_test, own.secure_boot_binding),
            (HardwareTest::None, SecureBootBinding::Bound)
        );
        assert!(own.changed_at.is_some());
    }
}

#[test]
fn a_pin_that_is_mistyped_at_the_hardware_test_is_asked_for_again() {
    // Windows tells of the cause only until the next restart.
    for restarts in [1, 2] {
        let pc = Pc::with(vec![Disk::plain('C')]).wanting_pin(3);
        pc.round();
        assert!(pc.answer(Topic::ChoosePin, Some("135791")).1.ends_with("EncryptAfterHardwareTest"));
        pc.windows.user.secrets.borrow_mut().clear();
        (0..restarts).for_each(|_| assert!(pc.windows.restart()));
        assert_eq!([pc.round(), pc.round()], [""; 2]);
        assert_eq!(pc.topic(), Some(Topic::ChoosePin));
        assert!(pc.answer(Topic::ChoosePin, Some("246802")).1.ends_with("EncryptAfterHardwareTest"));
        pc.pass_test();
        assert!(pc.round().is_empty() && pc.windows.restart());
        assert!(pc.windows.disk('C').is_protected());
        assert_eq!(pc.windows.disk('C').kinds(), [RECOVERY, PIN]);
    }
}

#[test]
fn an_order_does_not_skip_the_test_after_one_that_may_have_failed_for_its_pin() {
    let pc = Pc::with(vec![Disk::plain('C')]).wanting_pin(3);
    pc.windows.user.has_working_tpm.set(false);
    pc.round();
    pc.answer(Topic::ChoosePin, Some("135791"));
    assert!(pc.windows.restart() && pc.windows.restart());
    assert!(pc.order(Order::Encrypt, "C:").ends_with("EncryptAfterHardwareTest"));
}

#[test]
fn automatic_device_encryption_is_reported_as_a_drive_that_needs_no_key() {
    let pc = Pc::with(vec![Disk::encrypted('C', &[]).with_clear_key(ENCRYPTED)]);
    let needs_key = || pc.report().state().volumes[0].needs_recovery_key();
    assert_eq!((pc.round(), needs_key()), (String::new(), false));
    pc.cluster.may_change.set(Some(MayChange::Everything));
    assert_eq!((pc.round().as_str(), needs_key()), ("+NumericalPassword +TPM EnableKeyProtectors", true));
}

#[test]
fn the_hardware_test_of_an_administrator_goes_on() {
    let disk =
        Disk { conversion: DECRYPTED, hardware_test: TEST_PENDING, ..Disk::encrypted('C', &[PIN, RECOVERY]) };
    let pc = Pc::with(vec![disk]).enforcing(|_| {});
    assert_eq!(
        (pc.round(), pc.pass_test(), pc.topic()),
        (String::new(), "Encrypt EnableKeyProtectors".to_owned(), None)
    );
}

#[test]
fn nothing_is_encrypted_beside_another_product() {
    let pc = plain();
    pc.windows.other_encryption.set(Some("Example Disk Lock"));
    for told in [pc.round(), pc.order(Order::Encrypt, "C:")] {
        assert!(told.starts_with("! C: Example Disk Lock is installed"), "{told}");
    }
}

#[test]
fn a_disk_that_appeared_later_is_encrypted_only_if_its_user_agrees() {
    for disk in [Disk::plain('D'), Disk::encrypted('D', &[]).with_clear_key(ENCRYPTED)] {
        let pc = Pc::settled(&[TPM, RECOVERY]).enforcing(|_| {});
        pc.windows.disks.borrow_mut().push(disk);
        for _ in 0..2 {
            assert_eq!((pc.round(), pc.answer(Topic::Encrypt, None).0), (String::new(), Outcome::Done));
            pc.windows.wait(24_000);
        }
        pc.round();
        assert!(pc.answer(Topic::Encrypt, Some("")).1.ends_with("EnableKeyProtectors"));
    }
}

#[test]
fn a_suspension_for_a_restart_is_never_ended_before_it() {
    let pc = Pc::settled(&[TPM, RECOVERY]).enforcing(|_| {});
    (pc.windows.disk('C').has_clear_key, pc.windows.disk('C').suspend_count) = (true, 1);
    assert_eq!(pc.round(), "");
    pc.windows.wait(7 * 24);
    assert!(pc.round().starts_with("! C: protection has been suspended for a week. Restart"));
    assert!(pc.windows.restart() && pc.round().is_empty() && pc.windows.disk('C').is_protected());
}

#[test]
fn a_failing_question_about_automatic_unlocking_stops_no_escrow() {
    let pc = Pc::with(vec![system(), Disk::encrypted('D', &[PASSPHRASE, RECOVERY])]);
    pc.windows.failing.set(Some(("IsAutoUnlockEnabled", 0x8007_0002)));
    assert_eq!((pc.round(), pc.cluster.keys.borrow().len()), (String::new(), 2));
}

#[test]
fn a_fixed_drive_gets_a_password_if_windows_requires_one() {
    let pc = Pc::with(vec![system(), Disk::plain('D')]).enforcing(|wanted| wanted.grace_days = 3);
    pc.windows.set(FVE, &[("FDVPassphrase", 1), ("FDVEnforcePassphrase", 1)]);
    assert_eq!((pc.round(), pc.topic()), (String::new(), Some(Topic::ChoosePassword)));
    assert!(
        pc.answer(Topic::ChoosePassword, Some("Correct horse 1"))
            .1
            .ends_with("+Passphrase Encrypt EnableKeyProtectors")
    );
}

#[test]
fn a_new_computer_gets_a_password_only_with_its_way_in_and_an_exemption_stops_both() {
    let pc = Pc::with(vec![Disk::encrypted('C', &[]).with_clear_key(ENCRYPTED)]);
    assert_eq!(pc.round(), "");
    let pc = pc.enforcing(|_| {});
    pc.windows.is_restart_pending.set(true);
    assert_eq!(pc.round(), "");
    let pc = pc.enforcing(|wanted| wanted.is_exempt = true);
    assert!(pc.windows.restart() && pc.round().is_empty());
    assert_eq!(
        pc.enforcing(|wanted| wanted.is_exempt = false).round(),
        "+NumericalPassword +TPM EnableKeyProtectors"
    );
}

#[test]
fn with_nothing_the_agent_escrows_and_says_what_it_would_do_whatever_mbam_and_the_registry_say() {
    let mut pc = allowing(Pc::with(vec![Disk::plain('C')]).under_mbam(1), MayChange::Nothing);
    pc.windows.set(MBAM, &[("UseOsEnforcePolicy", 1), ("OsEnforcePolicyPeriod", 0)]);
    pc.setup.mode = Mode::Manage;
    assert_eq!(
        (pc.round(), would_do(&pc)),
        (String::new(), vec!["C: turn BitLocker on, with the TPM".to_owned()])
    );
    let pc = pc.wanting_pin(3);
    assert_eq!(
        (pc.round(), pc.topic(), would_do(&pc)),
        (String::new(), None, vec!["C: ask the user to choose a PIN".to_owned()])
    );
    pc.windows.wait(24_000);
    let pc = allowing(pc, MayChange::Everything);
    assert_eq!((pc.round(), would_do(&pc).len()), (String::new(), 0), "the grace period begins only now");

    let pc = allowing(Pc::settled(&[PIN, RECOVERY]), MayChange::Nothing);
    pc.recover('C');
    assert_eq!((pc.round(), pc.topic(), pc.broker.change_of_pin()), (String::new(), None, None));
    assert_eq!(would_do(&pc), ["C: replace the revealed recovery password"]);
}

#[test]
fn the_limit_holds_through_an_outage_and_for_orders_and_open_windows() {
    let pc = Pc::settled(&[PIN, RECOVERY]);
    pc.recover('C');
    pc.round();
    let pc = allowing(pc, MayChange::Nothing);
    for health in [Health::Up, Health::Down] {
        pc.cluster.health.set(health);
        assert!(
            pc.ordered(Some(Order::Rotate(None)))
                .ends_with("ask an officer to change `may_change` in the compliance policy")
        );
        assert_eq!(pc.answer(Topic::NewPin, Some("135791")).0, Outcome::Failed);
        assert_eq!(pc.broker.change_of_pin(), None);
    }
    pc.cluster.health.set(Health::Up);
    assert_eq!(allowing(pc, MayChange::Passwords).ordered(Some(Order::Rotate(None))), ROTATION);
}

#[test]
fn with_passwords_the_agent_restores_the_way_in_and_encrypts_nothing() {
    let pc = Pc::with(vec![Disk::encrypted('C', &[RECOVERY]), Disk::plain('D')]).enforcing(|_| {});
    let pc = allowing(pc, MayChange::Passwords);
    pc.round();
    pc.recover('C');
    assert_eq!([pc.round(), pc.round()], [format!("+TPM {ROTATION}"), String::new()]);
    assert_eq!(would_do(&pc), ["D: turn BitLocker on, with automatic unlocking"]);
    assert!(
        pc.order(Order::Encrypt, "D:")
            .starts_with("! the compliance policy lets the agent change only recovery passwords")
    );
}

#[test]
fn with_everything_neither_mbam_nor_the_registry_holds_the_agent_back() {
    let mut pc = allowing(Pc::with(vec![Disk::plain('C')]), MayChange::Everything);
    pc.windows.set(MBAM, &[("ShouldEncryptOSDrive", 0)]);
    pc.setup.mode = Mode::EscrowOnly;
    assert_eq!(pc.round(), ENCRYPTION);
}

#[test]
fn the_self_test_prints_what_it_reads_of_each_real_drive_and_no_secret() {
    let pc = Pc::with(vec![system(), Disk::encrypted('D', &[PASSPHRASE, RECOVERY])]).under_mbam(4);
    let printed = RefCell::new(String::new());
    print_drives(&pc.windows, |line| printed.borrow_mut().push_str(&format!("{line}\n")));
    let printed = printed.take();
    for part in [
        "TPM: ready",
        "OSDriveProtector = 4",
        "D: fixed drive",
        "KeyProtectorType=8",
        "BindingState=3",
        "GetKeyPackage",
    ] {
        assert!(printed.contains(part), "{part}: {printed}");
    }
    assert!(
        ['C', 'D']
            .iter()
            .all(|letter| !printed.contains(&pc.windows.disk(*letter).of(RECOVERY)[0].secret[..13]))
    );
    assert!(pc.windows.changes.take().is_empty());
}
