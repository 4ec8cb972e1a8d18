//! What the user is asked, and what comes of the answers.

use strongroom_domain::computers::reported::Code;
use strongroom_values::words::TpmState;

use super::policy::ENCRYPTION;
use super::*;

const WITH_PIN: &str = "PrepareVolume +NumericalPassword +TPMAndPIN EncryptAfterHardwareTest";

fn plain() -> Pc {
    Pc::with(vec![Disk::plain('C')])
}

fn done(changes: &str) -> (Outcome, String) {
    (Outcome::Done, changes.to_owned())
}

#[test]
fn a_user_postpones_within_the_grace_period_only() {
    let pc = plain().enforcing(|wanted| wanted.grace_days = 2);
    pc.round();
    let question = pc.broker.open().expect("a question");
    assert_eq!(
        (question.organisation.as_str(), question.days_left, question.may_postpone),
        ("Acme", Some(2), true)
    );
    assert_eq!((pc.answer(Topic::Encrypt, None), pc.topic()), (done(""), None));
    pc.windows.wait(40);
    assert_eq!(
        (pc.round(), pc.broker.open().and_then(|question| question.days_left)),
        (String::new(), Some(1))
    );
    pc.answer(Topic::Encrypt, None);
    pc.windows.wait(8);
    assert_eq!((pc.round(), pc.topic()), (ENCRYPTION.to_owned(), None));
}

#[test]
fn a_clock_that_was_far_ahead_does_not_lengthen_the_grace_period() {
    let pc = plain().enforcing(|wanted| wanted.grace_days = 2);
    pc.round();
    pc.windows.now.set(1_000_000_000_000);
    pc.round();
    pc.windows.wait(48);
    assert_eq!(pc.round(), ENCRYPTION);
}

#[test]
fn a_user_starts_the_encryption_with_or_without_a_pin() {
    let pc = plain().enforcing(|wanted| wanted.grace_days = 2);
    pc.round();
    assert_eq!((pc.answer(Topic::Encrypt, Some("")), pc.topic()), (done(ENCRYPTION), None));
    let pc = plain().wanting_pin(2);
    pc.round();
    assert_eq!((pc.answer(Topic::ChoosePin, Some("135791")), pc.topic()), (done(WITH_PIN), None));
    assert_eq!((pc.round(), pc.topic()), (String::new(), None));
}

#[test]
fn without_a_pin_the_tpm_protects_until_the_user_has_chosen_one() {
    let pc = plain().wanting_pin(0);
    assert_eq!(pc.round(), ENCRYPTION);
    assert!(pc.report().volumes[0].reasons.contains(&Code::NoTpmPin));
    assert_eq!(pc.answer(Topic::ChoosePin, None).0, Outcome::Failed, "it may not be postponed");
    pc.pass_test();
    assert_eq!(pc.answer(Topic::ChoosePin, Some("135791")), done("+TPMAndPIN DeleteKeyProtector"));
    assert_eq!(pc.windows.disk('C').kinds(), [RECOVERY, PIN]);
}

#[test]
fn windows_policy_decides_whether_a_pin_is_needed_and_allowed() {
    let pc = plain().enforcing(|_| {});
    pc.windows
        .set(FVE, &[("UseAdvancedStartup", 1), ("UseTPMPIN", 1), ("MinimumPIN", 8), ("UseEnhancedPin", 1)]);
    assert_eq!(
        pc.round(),
        "! C: the user has not chosen a BitLocker PIN yet. Ask the user to sign in and answer the prompt"
    );
    for unfit in ["1357913", "größer-als-8", "123456789012345678901"] {
        assert_eq!(pc.answer(Topic::ChoosePin, Some(unfit)).0, Outcome::Unfit);
    }
    assert_eq!(pc.answer(Topic::ChoosePin, Some("letters 2")), done(WITH_PIN));

    let pc = plain().enforcing(|wanted| wanted.os_protectors = vec![Word::TpmPin]);
    assert_eq!((pc.round(), pc.topic()), (ENCRYPTION.to_owned(), None));
    assert!(pc.round().starts_with("! C: group policy allows no PIN"));
}

#[test]
fn a_pin_that_nobody_may_know_does_not_replace_the_tpm() {
    let pc = Pc::settled(&[TPM, PIN, RECOVERY]).wanting_pin(0);
    assert_eq!((pc.round(), pc.topic()), (String::new(), Some(Topic::ChoosePin)));
    assert_eq!(pc.answer(Topic::ChoosePin, Some("135791")), done("ChangePIN DeleteKeyProtector"));
}

#[test]
fn a_user_is_not_asked_over_and_over() {
    let pc = Pc::settled(&[PIN_AND_KEY_FILE, RECOVERY]).wanting_pin(0);
    assert_eq!((pc.round(), pc.topic()), (String::new(), None));
    let pc = Pc::settled(&[TPM, RECOVERY]).wanting_pin(0);
    pc.round();
    pc.windows.failing.set(Some(("ProtectKeyWithTPMAndPIN", 0x8000_4005)));
    assert_eq!(pc.answer(Topic::ChoosePin, Some("135791")).0, Outcome::Failed);
    assert_eq!((pc.round(), pc.topic()), (String::new(), None));
}

/// Windows' policy requires a PIN, with or without its exception for InstantGo and HSTI.
fn requiring_pin(pc: Pc, exception: u32) -> Pc {
    pc.windows
        .set(FVE, &[("UseAdvancedStartup", 1), ("UseTPM", 0), ("UseTPMPIN", 1), (PIN_EXCEPTION, exception)]);
    pc
}

/// For a month the user is not asked, and the report says why the drive has no PIN.
#[track_caller]
fn assert_reported_as_tablet(pc: &Pc, consequence: &str) {
    for _ in 0..3 {
        pc.windows.wait(10 * 24);
        pc.round();
        let error = pc.report().error.expect("an error").text;
        assert!(error.contains("no keyboard") && error.contains(consequence), "{error}");
        assert!(pc.topic().is_none() && pc.report().volumes[0].reasons.contains(&Code::NoTpmPin));
    }
}

#[test]
fn a_tablet_is_encrypted_without_a_pin_and_reported_and_its_user_is_not_asked_again() {
    for pc in [plain().wanting_pin(5), requiring_pin(plain().wanting_pin(5), 1)] {
        pc.windows.has_keyboard.set(false);
        pc.round();
        let answered = pc.answer(Topic::ChoosePin, Some("135791"));
        assert_eq!((answered, pc.topic()), ((Outcome::Failed, ENCRYPTION.to_owned()), None));
        pc.pass_test();
        assert_reported_as_tablet(&pc, "without a PIN");
        assert!(pc.windows.disk('C').is_protected());
    }
}

#[test]
fn a_tablet_is_asked_again_once_policy_allows_its_pin_or_by_order() {
    for is_ordered in [false, true] {
        let pc = Pc::settled(&[TPM, RECOVERY]).wanting_pin(0);
        pc.windows.has_keyboard.set(false);
        pc.round();
        assert_eq!(pc.answer(Topic::ChoosePin, Some("135791")).0, Outcome::Failed);
        assert_reported_as_tablet(&pc, "without a PIN");
        pc.windows.has_keyboard.set(is_ordered);
        pc.windows.set(FVE, &[(INPUT_ON_SLATES, (!is_ordered).into())]);
        pc.ordered(is_ordered.then(|| Order::Encrypt("C:".to_owned())));
        assert_eq!(pc.answer(Topic::ChoosePin, Some("135791")), done("+TPMAndPIN DeleteKeyProtector"));
    }
}

#[test]
fn a_tablet_gets_the_tpm_alone_neither_against_windows_policy_nor_beside_a_pin() {
    let pc = requiring_pin(plain().wanting_pin(5), 0);
    pc.windows.has_keyboard.set(false);
    pc.round();
    pc.answer(Topic::ChoosePin, Some("135791"));
    assert_reported_as_tablet(&pc, "does not allow the TPM alone");

    let pc = Pc::with(vec![Disk::encrypted('C', &[PIN, RECOVERY]).with_clear_key(ENCRYPTED)]).wanting_pin(0);
    pc.windows.has_keyboard.set(false);
    pc.order(Order::Encrypt, "C:");
    assert!(pc.answer(Topic::ChoosePin, Some("135791")).1.contains("the drive already has a PIN"));
    assert_eq!((pc.topic(), pc.windows.disk('C').kinds()), (None, vec![RECOVERY, PIN]));
}

#[test]
fn windows_exception_from_the_pin_applies_to_the_hardware_that_windows_accepts() {
    for pc in [plain().enforcing(|_| {}), plain().wanting_pin(0)] {
        assert_eq!(requiring_pin(pc, 1).round(), ENCRYPTION);
    }
    for pc in
        [plain().enforcing(|_| {}), plain().enforcing(|wanted| wanted.grace_days = 2), plain().wanting_pin(0)]
    {
        let pc = requiring_pin(pc, 1);
        pc.windows.is_instant_go.set(false);
        pc.round();
        if pc.topic() == Some(Topic::Encrypt) {
            assert_eq!(pc.answer(Topic::Encrypt, Some("")).0, Outcome::Done);
        }
        assert_eq!(pc.answer(Topic::ChoosePin, Some("135791")), done("+TPMAndPIN EncryptAfterHardwareTest"));
    }
}

#[test]
fn nobody_is_asked_during_an_outage_and_an_answer_waits_for_its_end() {
    for health in [Health::Down, Health::NoQuorum] {
        let pc = plain().wanting_pin(2);
        pc.cluster.health.set(health);
        assert_eq!((pc.round().contains("Encrypt"), pc.topic()), (false, None));
        pc.cluster.health.set(Health::Up);
        pc.round();
        pc.cluster.health.set(health);
        pc.round();
        assert_eq!(pc.topic(), None);
        // Its window was open already.
        assert_eq!(pc.answer(Topic::ChoosePin, Some("135791")).0, Outcome::Noted);
        pc.cluster.health.set(Health::Up);
        assert!(pc.round().ends_with("+TPMAndPIN EncryptAfterHardwareTest") && pc.topic().is_none());
    }
}

#[test]
fn a_pin_that_has_waited_too_long_is_asked_for_again() {
    let pc = plain().wanting_pin(2);
    pc.round();
    pc.cluster.health.set(Health::Down);
    pc.answer(Topic::ChoosePin, Some("135791"));
    pc.windows.wait(1);
    pc.cluster.health.set(Health::Up);
    assert_eq!((pc.round(), pc.topic()), (String::new(), Some(Topic::ChoosePin)));
}

#[test]
fn the_pin_is_changed_without_a_node_but_only_beside_a_password_in_escrow() {
    let pc = Pc::settled(&[PIN, RECOVERY]);
    pc.cluster.health.set(Health::Down);
    pc.round();
    assert_eq!(pc.answer(Topic::ChangePin, Some("135791")).0, Outcome::Done);
    pc.windows.disk('C').protectors[1] = Protector::new(RECOVERY);
    assert_eq!(pc.answer(Topic::ChangePin, Some("975319")).0, Outcome::Failed);
    assert_eq!(
        (pc.windows.disk('C').of(PIN)[0].secret.as_str(), pc.broker.change_of_pin()),
        ("135791", None)
    );

    let pc = Pc::settled(&[PIN, RECOVERY]);
    pc.windows.set(FVE, &[("DisallowStandardUserPINReset", 1)]);
    pc.round();
    assert_eq!(pc.answer(Topic::ChangePin, Some("135791")), (Outcome::Failed, String::new()));
}

#[test]
fn after_a_recovery_the_user_sets_a_new_pin_or_keeps_it_and_only_then_the_password_goes() {
    for (typed, changes) in [(Some("135791"), "ChangePIN "), (None, "")] {
        let pc = Pc::settled(&[PIN, RECOVERY]);
        pc.recover('C');
        // The computer was off for a month.
        pc.windows.wait(30 * 24);
        assert_eq!(pc.round(), "");
        assert_eq!(
            (pc.topic(), pc.answer(Topic::NewPin, typed), pc.topic()),
            (Some(Topic::NewPin), done(&format!("{changes}+NumericalPassword DeleteKeyProtector")), None)
        );
    }
}

/// The user recovers C:, and Windows replaces that password before the agent's next round.
fn recover_with_rotation_by_windows(pc: &Pc) {
    pc.recover('C');
    let used = pc.recovered.borrow().last().expect("a password").0.clone();
    pc.windows.disk('C').protectors.retain(|own| own.secret != used);
    pc.windows.disk('C').protectors.push(Protector::new(RECOVERY));
}

#[test]
fn after_windows_has_rotated_the_password_the_user_is_asked_once_for_each_reveal() {
    // With several passwords, the cluster goes on listing the revealed ones.
    for kinds in [&[PIN, RECOVERY][..], &[PIN, RECOVERY, RECOVERY]] {
        let pc = Pc::settled(kinds);
        for typed in [Some("135791"), None, Some("975319")] {
            recover_with_rotation_by_windows(&pc);
            for health in [Health::NoQuorum, Health::Up, Health::Up] {
                pc.cluster.health.set(health);
                pc.round();
                assert_eq!(pc.topic(), (health == Health::Up).then_some(Topic::NewPin));
            }
            assert_eq!(pc.answer(Topic::NewPin, typed).0, Outcome::Done);
            assert_eq!((pc.round(), pc.topic()), (String::new(), None));
        }
    }
}

#[test]
fn windows_rotation_is_noticed_for_a_password_that_the_last_round_has_added() {
    let pc = Pc::settled(&[PIN, RECOVERY]);
    pc.ordered(Some(Order::Rotate(None)));
    recover_with_rotation_by_windows(&pc);
    assert_eq!((pc.round(), pc.topic()), (String::new(), Some(Topic::NewPin)));
}

#[test]
fn after_windows_has_rotated_the_password_the_tpm_is_still_sealed_again() {
    let pc = Pc::settled(&[TPM, RECOVERY]);
    pc.windows.disk('C').has_stale_seal = true;
    recover_with_rotation_by_windows(&pc);
    assert_eq!([pc.round(), pc.round()], ["EnableKeyProtectors", ""]);
    assert!(pc.windows.restart());
}

#[test]
fn after_windows_has_rotated_the_password_a_tpm_that_becomes_ready_later_is_sealed_again() {
    let pc = Pc::settled(&[TPM, RECOVERY]);
    pc.windows.disk('C').has_stale_seal = true;
    pc.windows.tpm.set(TpmState::NotReady);
    recover_with_rotation_by_windows(&pc);
    assert_eq!([pc.round(), pc.round()], ["", ""]);
    pc.windows.tpm.set(TpmState::Ready);
    assert_eq!([pc.round(), pc.round()], ["EnableKeyProtectors", ""]);
    assert!(pc.windows.restart());
}

#[test]
fn an_imported_password_that_was_revealed_and_replaced_long_ago_asks_for_no_pin() {
    let pc = Pc::with(vec![Disk::encrypted('C', &[PIN, RECOVERY])]);
    keys::store(&pc, &Disk::encrypted('C', &[RECOVERY]), "C:", false);
    pc.cluster.reveal();
    assert_eq!(([pc.round(), pc.round()], pc.topic()), ([String::new(), String::new()], None));
}

#[test]
fn the_password_goes_at_the_limit_and_a_new_pin_is_offered_until_the_user_answers() {
    let pc = Pc::settled(&[PIN, RECOVERY]);
    pc.recover('C');
    for (hours, is_replaced) in [(0, false), (69, false), (3, false), (1, true), (24_000, false)] {
        pc.windows.wait(hours);
        assert_eq!((!pc.round().is_empty(), pc.topic()), (is_replaced, Some(Topic::NewPin)));
    }
}

#[test]
fn a_user_who_comes_back_after_the_limit_is_still_asked_also_after_an_outage() {
    let pc = Pc::settled(&[PIN, RECOVERY]);
    pc.recover('C');
    pc.round();
    pc.windows.wait(10 * 24);
    pc.cluster.health.set(Health::Down);
    pc.round();
    pc.windows.wait(24);
    pc.cluster.health.set(Health::Up);
    for (hours, is_replaced) in [(0, false), (3, false), (1, true)] {
        pc.windows.wait(hours);
        assert_eq!((!pc.round().is_empty(), pc.topic()), (is_replaced, Some(Topic::NewPin)));
    }
}

#[test]
fn an_answer_to_no_question_does_nothing() {
    let pc = Pc::settled(&[TPM, RECOVERY]);
    for topic in Topic::ON_WINDOWS {
        assert_eq!(pc.answer(topic, Some("13579135")), (Outcome::Failed, String::new()));
    }
}

#[test]
fn a_removable_drive_is_encrypted_only_with_its_users_password() {
    let pc = Pc::settled(&[TPM, RECOVERY]).enforcing(|wanted| wanted.required.removable = true);
    pc.windows.disks.borrow_mut().push(Disk::plain('E'));
    pc.round();
    pc.windows.wait(24_000);
    assert_eq!((pc.round(), pc.topic()), (String::new(), Some(Topic::ChoosePassword)));
    *pc.windows.disk('E') = Disk::plain('E');
    let answer = |typed| pc.answer(Topic::ChoosePassword, Some(typed));
    assert_eq!(
        answer("Correct horse 1"),
        (Outcome::Failed, String::new()),
        "another drive has got the letter"
    );
    pc.round();
    assert_eq!(answer("correcthorse"), (Outcome::Unfit, "PrepareVolume +NumericalPassword".to_owned()));
    assert_eq!(answer("Correct horse 1"), done("+Passphrase Encrypt EnableKeyProtectors"));
}
