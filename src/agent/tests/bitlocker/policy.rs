//! Encryption by the policies of the cluster, of MBAM and of Windows.

use strongroom_domain::computers::reported::Code;
use strongroom_values::words::{Cipher, Enforcement, MachineType, TpmState};

use super::*;

/// By policy, and by order.
pub const ENCRYPTION: &str = "PrepareVolume +NumericalPassword +TPM EncryptAfterHardwareTest";
const AT_ONCE: &str = "PrepareVolume +NumericalPassword +TPM Encrypt EnableKeyProtectors";

fn plain() -> Pc {
    Pc::with(vec![Disk::plain('C')])
}

#[test]
fn nothing_is_encrypted_until_a_policy_or_an_order_says_so() {
    let pc = plain();
    assert_eq!((pc.round(), pc.report().policy.enforcement), (String::new(), Enforcement::NotEnforced));
    let pc = pc.enforcing(|wanted| wanted.is_exempt = true);
    assert_eq!((pc.round(), pc.topic()), (String::new(), None));
    let pc = pc.enforcing(|wanted| wanted.is_exempt = false);
    assert_eq!((pc.round(), pc.report().policy.enforcement), (ENCRYPTION.to_owned(), Enforcement::Enforced));
    assert_eq!(plain().order(Order::Encrypt, "c:"), AT_ONCE);
}

fn virtual_machine(disks: Vec<Disk>) -> Pc {
    let pc = Pc::with(disks);
    pc.windows.machine_type.set(MachineType::Virtual);
    pc
}

#[test]
fn by_default_no_policy_encrypts_a_virtual_machine_and_the_report_says_why() {
    let policies: [fn(Pc) -> Pc; 3] =
        [|pc| pc.enforcing(|_| {}), |pc| pc.wanting_pin(2), |pc| pc.under_mbam(4)];
    let new = Disk::encrypted('C', &[]).with_clear_key(ENCRYPTED);
    let being_decrypted = Disk::encrypted('C', &[TPM, RECOVERY]).with_clear_key(DECRYPTION_PAUSED);
    for policy in policies {
        for disk in [Disk::plain('C'), new.clone(), being_decrypted.clone()] {
            let pc = policy(virtual_machine(vec![disk.clone()]));
            for _ in 0..2 {
                assert!(pc.round().starts_with("! C: this computer is a virtual machine"));
                pc.windows.wait(100);
            }
            assert_eq!((&*pc.windows.disk('C'), pc.topic()), (&disk, None));
            assert!(
                pc.report().error.is_some_and(|error| error.text.contains("strongroom agent encrypt C:"))
            );
        }
    }
    let pc = virtual_machine(vec![Disk::plain('C')]).enforcing(|wanted| wanted.is_exempt = true);
    assert_eq!(pc.round(), "");
}

#[test]
fn a_virtual_machine_is_encrypted_if_an_enforced_policy_includes_it() {
    let pc = |enforce| {
        virtual_machine(vec![Disk::plain('C')])
            .enforcing(|wanted| (wanted.enforce, wanted.encrypt_virtual_machines) = (enforce, true))
    };
    assert_eq!([pc(true).round(), pc(false).round()], [ENCRYPTION, ""]);
}

#[test]
fn a_drive_of_a_virtual_machine_is_encrypted_by_order_and_then_managed_like_any_other() {
    let pc = virtual_machine(vec![Disk::plain('C'), Disk::plain('D')]).enforcing(|_| {});
    assert_eq!(pc.order(Order::Encrypt, "C:"), AT_ONCE);
    pc.windows.wait(1);
    assert!(pc.round().starts_with("! D: this computer is a virtual machine"));
    pc.recover('C');
    assert!(pc.round().starts_with("+NumericalPassword DeleteKeyProtector ! D: "));
    assert!(pc.order(Order::Encrypt, "D:").ends_with("Encrypt EnableKeyProtectors"));
    pc.windows.disk('C').has_clear_key = true;
    assert_eq!(pc.round(), "");
    pc.windows.wait(4);
    assert_eq!(pc.round(), "EnableKeyProtectors");
}

#[test]
fn a_new_disk_is_reported_before_it_gets_a_password() {
    let pc = plain().enforcing(|_| {});
    pc.round();
    let reports = pc.cluster.reports.borrow();
    assert!(
        reports
            .iter()
            .map(|own| own.report.volumes[0].recovery_keys.as_ref().map(Vec::len))
            .eq([Some(0), Some(1)])
    );
}

#[test]
fn an_order_outlasts_an_outage_unless_it_is_withdrawn() {
    for is_withdrawn in [false, true] {
        let pc = plain();
        pc.cluster.health.set(Health::Down);
        assert_eq!(pc.order(Order::Encrypt, "C:"), "! C: no node answers");
        if is_withdrawn {
            assert_eq!(pc.order(Order::CancelEncryption, "C:"), "");
        }
        pc.cluster.health.set(Health::Up);
        assert_eq!(pc.round(), if is_withdrawn { "" } else { AT_ONCE });
    }
}

#[test]
fn a_data_volume_follows_the_system_volume_and_unlocks_automatically() {
    let mut of_the_maker = Disk::plain('D');
    of_the_maker.drive.letter = None;
    let pc =
        Pc::with(vec![Disk::plain('C'), Disk::plain('D'), Disk::plain('E'), of_the_maker]).enforcing(|_| {});
    assert_eq!(pc.round(), ENCRYPTION);
    assert!(pc.note(1).contains("until the system drive is protected"));
    assert_eq!(pc.pass_test(), "Encrypt EnableKeyProtectors");
    assert_eq!(
        pc.round(),
        "PrepareVolume +NumericalPassword +ExternalKey EnableAutoUnlock Encrypt EnableKeyProtectors"
    );
    pc.windows.wait(1);
    assert_eq!((pc.round(), pc.report().volumes.len()), (String::new(), 3));
}

#[test]
fn the_policy_of_windows_chooses_cipher_and_extent() {
    let encrypted = |values: &[(&str, u32)], minimum, is_thin| {
        let pc = plain().enforcing(|wanted| wanted.minimum_cipher.os = minimum);
        pc.windows.set(FVE, values);
        pc.windows.disk('C').is_thin = is_thin;
        assert_eq!(pc.round(), ENCRYPTION);
        let has_conflict = pc.report().volumes[0].reasons.contains(&Code::PolicyConflict);
        let disk = pc.windows.disk('C');
        (disk.method, disk.used_space_only, has_conflict)
    };
    let cbc = [("EncryptionMethodWithXtsOs", 4), ("OSEncryptionType", 2)];
    assert_eq!(encrypted(&[], None, false), (7, false, false));
    assert_eq!(encrypted(&[], Some(Cipher::XtsAes128), true), (6, true, false));
    assert_eq!(encrypted(&cbc, Some(Cipher::Aes128), false), (4, true, false));
    assert_eq!(encrypted(&cbc, Some(Cipher::XtsAes256), false), (4, true, true));
}

#[test]
fn the_values_of_mbam_keep_their_meaning() {
    let under = |values: &[(&str, u32)]| {
        let pc = plain();
        pc.windows.set(MBAM, values);
        pc
    };
    let (on, forced) = (("ShouldEncryptOsDrive", 1), ("UseOsEnforcePolicy", 1));
    assert_eq!(under(&[on, forced, ("OsEnforcePolicyPeriod", 0)]).round(), ENCRYPTION);

    let pc = under(&[on, forced, ("OsEnforcePolicyPeriod", 3), ("KeyRecoveryOptions", 0)]);
    assert_eq!(
        (pc.round(), pc.broker.open().and_then(|question| question.days_left)),
        (String::new(), Some(3))
    );
    pc.windows.wait(72);
    assert_eq!([pc.round(), pc.round()], [ENCRYPTION, ""]);
    assert!(!pc.cluster.keys.borrow()[0].has_package);

    let pc = under(&[on]);
    pc.round();
    pc.windows.wait(24_000);
    assert_eq!(
        (pc.round(), pc.topic()),
        (String::new(), Some(Topic::Encrypt)),
        "the user may postpone for ever"
    );
    assert_eq!(pc.enforcing(|_| {}).round(), ENCRYPTION, "the stricter policy counts");

    let pc = under(&[on, ("OSDriveProtector", 4)]);
    pc.windows.set(FVE, &[("UseAdvancedStartup", 1)]);
    assert_eq!((pc.round(), pc.topic()), (String::new(), Some(Topic::ChoosePin)));

    let pc = under(&[("ShouldEncryptOSDrive", 0)]).enforcing(|_| {});
    assert_eq!(
        (pc.round(), pc.report().volumes[0].reasons.clone()),
        (String::new(), vec![Code::PolicyConflict])
    );
    let pc = Pc::settled(&[TPM, RECOVERY]);
    pc.windows.set(MBAM, &[("ShouldEncryptOSDrive", 0)]);
    assert_eq!(pc.round(), "", "the agent never decrypts");
}

#[test]
fn a_key_in_the_clear_is_protected_at_once_on_a_new_computer() {
    let states: [(u32, &[u32]); 4] =
        [(ENCRYPTED, &[]), (ENCRYPTING, &[]), (ENCRYPTION_PAUSED, &[]), (ENCRYPTING, &[TPM, RECOVERY])];
    for (conversion, kinds) in states {
        let disk = Disk::encrypted('C', kinds).with_clear_key(conversion);
        let pc = Pc::with(vec![disk]).enforcing(|wanted| wanted.grace_days = 9);
        assert!(pc.round().ends_with("EnableKeyProtectors"));
        pc.windows.wait(1);
        assert!(pc.round().is_empty() && pc.windows.disk('C').is_protected());
    }
}

#[test]
fn the_tpm_is_not_sealed_before_a_restart_unless_that_never_comes() {
    let new = Disk::encrypted('C', &[]).with_clear_key(ENCRYPTED);
    for (disk, is_ordered, last) in [
        (Disk::plain('C'), false, "EncryptAfterHardwareTest"),
        (new, false, "EnableKeyProtectors"),
        (Disk::plain('C'), true, "EnableKeyProtectors"),
    ] {
        let pc = Pc::with(vec![disk.clone()]).enforcing(|_| {});
        pc.windows.is_restart_pending.set(true);
        assert!(pc.round().is_empty() && pc.note(0).contains("restart"));
        pc.windows.wait(if is_ordered { 0 } else { 7 * 24 });
        assert!(pc.ordered(is_ordered.then(|| Order::Encrypt("C:".to_owned()))).ends_with(last));
    }
}

#[test]
fn the_grace_period_runs_while_a_restart_is_pending() {
    let pc = plain().enforcing(|wanted| wanted.grace_days = 3);
    pc.windows.is_restart_pending.set(true);
    pc.round();
    pc.windows.wait(48);
    pc.windows.is_restart_pending.set(false);
    pc.round();
    assert_eq!(pc.broker.open().and_then(|question| question.days_left), Some(1));
}

#[test]
fn each_pending_restart_gets_its_own_time() {
    let pc = Pc::settled(&[TPM, RECOVERY]).enforcing(|_| {});
    pc.windows.disk('C').has_clear_key = true;
    for _ in 0..2 {
        // The suspension outlasts the patience, because the TPM is off.
        pc.windows.is_restart_pending.set(false);
        pc.windows.tpm.set(TpmState::Off);
        pc.round();
        pc.windows.wait(8 * 24);
        pc.windows.is_restart_pending.set(true);
        pc.windows.tpm.set(TpmState::Ready);
        assert!(pc.round().is_empty() && pc.note(0).contains("pending restart"));
    }
    pc.windows.wait(7 * 24);
    assert_eq!(pc.round(), "EnableKeyProtectors");
}

#[test]
fn each_suspension_gets_its_own_time() {
    let pc = Pc::settled(&[TPM, RECOVERY]).enforcing(|_| {});
    for (is_suspended, health) in [(true, Health::Up), (false, Health::Down), (true, Health::Up)] {
        pc.windows.disk('C').has_clear_key = is_suspended;
        pc.cluster.health.set(health);
        assert!(!pc.round().contains("EnableKeyProtectors"));
        pc.windows.wait(9);
    }
}

#[test]
fn a_suspension_is_resumed_once_it_is_forgotten() {
    let pc = Pc::settled(&[TPM, RECOVERY]).enforcing(|_| {});
    pc.windows.disk('C').has_clear_key = true;
    assert_eq!((pc.round(), pc.report().volumes[0].reasons.clone()), (String::new(), vec![Code::Suspended]));
    pc.windows.wait(3);
    assert_eq!(pc.round(), "");
    pc.windows.wait(1);
    pc.windows.disk('C').suspend_count = 1;
    assert!(pc.round().is_empty() && pc.note(0).contains("Windows resumes it"));
    pc.windows.disk('C').suspend_count = 0;
    pc.windows.is_restart_pending.set(true);
    assert!(pc.round().is_empty() && pc.note(0).contains("pending restart"));
    pc.windows.is_restart_pending.set(false);
    pc.windows.tpm.set(TpmState::Off);
    assert_eq!(
        pc.round(),
        "! C: the TPM is off. Turn it on in the firmware settings",
        "it would ask for recovery"
    );
    pc.windows.tpm.set(TpmState::Ready);
    assert_eq!([pc.round(), pc.round()], ["EnableKeyProtectors", ""]);
}

#[test]
fn a_volume_that_was_decrypted_is_encrypted_again() {
    for (conversion, changes) in
        [(DECRYPTING, ENCRYPTION), (DECRYPTION_PAUSED, "Encrypt EnableKeyProtectors")]
    {
        let pc = Pc::settled(&[TPM, RECOVERY]).enforcing(|_| {});
        (pc.windows.disk('C').conversion, pc.windows.disk('C').has_clear_key) = (conversion, true);
        assert_eq!(pc.round(), "");
        pc.windows.wait(4);
        assert_eq!(pc.round(), changes);
    }
}

#[test]
fn a_system_volume_with_only_a_key_file_needs_an_order() {
    let pc = Pc::with(vec![Disk::encrypted('C', &[KEY_FILE, RECOVERY]).with_clear_key(ENCRYPTED)])
        .enforcing(|_| {});
    for _ in 0..2 {
        assert!(pc.round().starts_with("! C: with BitLocker on, the computer starts only with a key file"));
    }
    assert_eq!(pc.order(Order::Encrypt, "C:"), "+TPM EnableKeyProtectors");
    let pc = Pc::settled(&[KEY_FILE, RECOVERY]).enforcing(|_| {});
    pc.windows.wait(9);
    assert_eq!(
        [pc.round(), pc.order(Order::Encrypt, "C:")],
        [""; 2],
        "the TPM would start it without its USB key"
    );
}

#[test]
fn a_volume_that_would_ask_for_recovery_gets_the_tpm_back() {
    let forced = || {
        let pc = Pc::settled(&[TPM, RECOVERY]).enforcing(|_| {});
        pc.windows.disk('C').protectors.remove(0);
        assert_eq!(pc.round(), "", "an administrator may be locking the computer");
        pc
    };
    let pc = forced();
    pc.windows.wait(4);
    assert_eq!(pc.round(), "+TPM");
    let pc = forced();
    pc.recover('C');
    assert_eq!(pc.round(), "+TPM +NumericalPassword DeleteKeyProtector");
}

#[test]
fn the_tpm_is_checked_first_and_each_failure_is_explained() {
    for tpm in [TpmState::Absent, TpmState::Off, TpmState::NotReady, TpmState::Unknown] {
        let pc = plain().enforcing(|_| {});
        pc.windows.tpm.set(tpm);
        let told = pc.round();
        assert!(told.starts_with("! C: ") && told.contains("TPM"), "{told}");
        assert_eq!(pc.cluster.reports.borrow().last().map(|document| document.tpm), Some(tpm));
    }
    let pc = plain().enforcing(|_| {});
    pc.windows.set(FVE, &[("OSRecoveryPassword", 0)]);
    assert!(pc.round().ends_with(
        "forbids recovery passwords, and escrow needs one. Allow 48-digit recovery passwords in BitLocker's \
         group policy (ProtectKeyWithNumericalPassword: 0x8031005C)"
    ));
    assert_eq!(pc.report().error.map(|error| error.code), Some(0x8031_005C));
    pc.windows.has_bitlocker.set(false);
    assert!(pc.round().starts_with("! BitLocker is not available") && pc.report().volumes.is_empty());
}

#[test]
fn a_volume_whose_state_cannot_be_read_is_not_changed() {
    for method in ["GetProtectionStatus", "GetConversionStatus", "GetKeyProtectors"] {
        let pc = plain().enforcing(|_| {});
        pc.windows.failing.set(Some((method, 0x8000_4005)));
        assert_eq!(
            pc.round(),
            format!(
                "! C: the BitLocker call {method} failed with 0x80004005. Look up this Windows error code, \
                 and check the BitLocker-API event log"
            )
        );
    }
}
