//! A recovery ends when the user can boot alone again, or at its limit.

use super::crashes::kill;
use super::device::*;
use super::laptop::*;
use crate::common::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_revealed_key_stays_until_its_user_has_a_new_passphrase() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = taken_over(&test, "LNX-1", "luks2");
    let key = device.recover(&test).await;
    let _service = device.serve().await;
    let question = &device.offer()["open"];
    assert_eq!(
        (question["topic"].as_str(), question["days_left"].as_u64()),
        (Some("new-passphrase"), Some(2))
    );

    let answer = |proof: &str, new: Option<&str>| device.answer("new-passphrase", proof, new);
    assert_eq!(answer("only signed in", Some(NEW_PASSPHRASE)), "wrong");
    assert_eq!(answer(&key, None), "incomplete");
    assert_eq!(answer(&key, Some("short")), "unfit");
    assert_eq!(answer(&key, Some(&key)), "unfit");
    assert!(device.opens("revealed") && device.slots() == 3);
    assert_eq!(answer(&key.to_uppercase().replace('-', ""), Some(NEW_PASSPHRASE)), "done");
    assert!(!device.opens("revealed") && device.opens_with(NEW_PASSPHRASE) && !device.opens("own"));
    assert!(device.state()["changed_at"].is_number());
    assert!(device.offer()["open"].is_null() && device.agent("status", 0).ends_with("nothing\n"));
    // GRUB, which has taken the old passphrase, knows no Argon2.
    device.sh("if cryptsetup luksDump disk | grep argon; then exit 1; fi");

    // Unasked, the service tries no passphrase.
    assert_eq!(answer(NEW_PASSPHRASE, None), "wrong");
    assert_eq!(device.answer("authorise", NEW_PASSPHRASE, None), "failed");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_passphrase_can_be_set_while_every_node_is_down() {
    needs!("cryptsetup");
    let mut test = one_node().await;
    let device = taken_over(&test, "LNX-1", "luks1");
    let key = device.recover(&test).await;
    test.cluster.kill(1).await.expect("killed");
    let service = device.serve().await;
    assert!(device.offer()["open"].is_null(), "A PROMISE WAS BROKEN");
    assert_eq!(device.answer("new-passphrase", &key, Some(NEW_PASSPHRASE)), "done");
    assert!(device.opens("revealed") && device.opens_with(NEW_PASSPHRASE));
    drop(service);
    test.cluster.start(1).await.expect("started");
    test.cluster.wait_settled(&[1]).await.expect("settled");
    device.agent("run --once", 0);
    assert!(!device.opens("revealed") && device.questions() == 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_ends_by_a_known_passphrase_by_its_limit_or_by_order() {
    needs!("cryptsetup");
    let test = one_node().await;
    // A key file inside the volume does not start the machine.
    let device = laptop(&test, "LNX-1", "luks2", "unlock_key_files = ['inside/key']");
    device.sh("mkdir inside; cp own inside/key");
    device.agent("run --once", 0);
    let waits = async || {
        device.recover(&test).await;
        device.agent("run --once", 4);
        assert!(device.opens("revealed") && device.status()["question"] == "new-passphrase");
    };
    let has_ended =
        || !device.opens("revealed") && device.status()["question"].is_null() && device.slots() == 3;

    for answers in [[PASSPHRASE], [""]] {
        waits().await;
        assert!(device.on_terminal("rotate", &answers, "").status.success() && has_ended());
    }
    waits().await;
    device.agent("rotate", 0);
    assert!(has_ended());

    // The clock was ahead when the recovery began. After the limit, a user who returns is still asked for some hours.
    device.clock.set_clock(20 * DAY);
    waits().await;
    for (day, code) in [(0, 4), (2, 4), (4, 4), (5, 0)] {
        device.clock.set_clock(day * DAY);
        device.agent("run --once", code);
    }
    assert!(has_ended());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_key_that_is_revealed_in_the_middle_of_a_rotation_waits_too() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = taken_over(&test, "LNX-1", "luks2");
    kill(&device, "rotate", "after-tested");
    let key = device.recover(&test).await;
    device.agent("run --once", 4);
    assert!(device.opens("revealed"));

    // Without its own key, the agent cannot act at the limit. It must not take the recovery key for a passphrase then.
    let lost = taken_over(&test, "LNX-2", "luks2");
    lost.recover(&test).await;
    lost.sh("rm -r state/own-keys");
    for day in [0, 4, 5] {
        lost.clock.set_clock(day * DAY);
        lost.agent("run --once", 4);
        assert_eq!(lost.status()["question"], "new-passphrase");
    }
    lost.agent("rotate", 4);
    assert_eq!(lost.status()["question"], "new-passphrase");

    assert!(device.on_terminal("rotate", &[&key, NEW_PASSPHRASE, NEW_PASSPHRASE], "").status.success());
    assert!(!device.opens("revealed") && device.opens_with(NEW_PASSPHRASE));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_who_answers_can_boot_whenever_the_agent_is_killed() {
    needs!("cryptsetup");
    let test = one_node().await;
    let moments = "passphrase-added answer-applied answer-stored after-made after-escrowed before-added after-tested \
                   before-cleared before-confirmed after-confirmed own-key-added";
    for moment in cases(moments.split_whitespace(), 2) {
        let device = taken_over(&test, moment, "luks2");
        let key = device.recover(&test).await;
        let answers = [key.as_str(), NEW_PASSPHRASE, NEW_PASSPHRASE];
        assert_eq!(device.on_terminal("rotate", &answers, moment).status.code(), None, "{moment}");
        assert!(device.opens_with(NEW_PASSPHRASE), "A PROMISE WAS BROKEN: {moment}");
        device.restart();
        assert!(device.on_terminal("rotate", &answers, "").status.success(), "{moment}");
        assert!(!device.opens("revealed") && device.opens_with(NEW_PASSPHRASE), "{moment}");
        assert_eq!((device.slots(), device.opens("own")), (3, false), "{moment}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tpm_that_refuses_is_a_finding_and_is_enrolled_again() {
    needs!("cryptsetup");
    let test = one_node().await;
    let is_found = || audited(&test, &["report", "findings"]).contains("tpm-does-not-open");
    for moment in cases(["tpm-enrolled", "tpm-cleared", "answer-applied"], 1) {
        let device = taken_over(&test, moment, "luks2");
        device.enrol_tpm("");
        // While it opens, nobody needs the revealed key.
        device.recover(&test).await;
        device.agent("run --once", 0);
        assert!(!device.opens("revealed") && !is_found());

        device.sh("printf new-firmware >pcr");
        let key = device.recover(&test).await;
        device.agent("run --once", 4);
        assert!(is_found() && device.status()["question"] == "enrol-tpm");
        assert_eq!(device.on_terminal("rotate", &[&key], moment).status.code(), None, "{moment}");
        assert!(device.opens("revealed"), "A PROMISE WAS BROKEN: {moment}");
        assert!(device.on_terminal("rotate", &[&key], "").status.success(), "{moment}");
        assert!(device.opens("pcr") && !device.opens("revealed") && !is_found(), "{moment}");
        assert!(device.sh("cryptsetup luksDump --dump-json-metadata disk | tr -d ' \\n'").contains("[0,7]"));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_forgotten_pin_is_replaced_and_without_a_tpm_a_passphrase_is_offered() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = taken_over(&test, "LNX-1", "luks2");
    device.enrol_tpm("NEWPIN=forgotten");
    let key = device.recover(&test).await;
    assert!(device.on_terminal("rotate", &[&key, "135790", "135790"], "").status.success());
    assert_eq!(
        (device.sh("cat pin").as_str(), device.slots(), device.opens("revealed")),
        ("135790", 4, false)
    );

    device.program("systemd-cryptenroll", "echo 'No TPM2 device' >&2; exit 1");
    let key = device.recover(&test).await;
    assert_eq!(device.on_terminal("rotate", &[&key, "246801", "246801"], "").status.code(), Some(1));
    assert!(device.opens("revealed") && device.opens("pcr"));
    assert!(device.agent("run --once", 4).contains("No TPM2 device"));
    assert!(device.on_terminal("rotate", &[&key, NEW_PASSPHRASE, NEW_PASSPHRASE], "").status.success());
    assert!(!device.opens("revealed") && device.opens_with(NEW_PASSPHRASE));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_user_who_forgets_again_and_again_never_runs_out_of_slots() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = taken_over(&test, "LNX-1", "luks1");
    // With the passphrase of a second person, no slot is known to be the forgotten one.
    device.sh(&format!("printf second >second; cryptsetup luksAddKey -q {FAST} -d own disk second"));
    for round in 0..7 {
        let (key, new) = (device.recover(&test).await, format!("{NEW_PASSPHRASE} {round}"));
        assert!(device.on_terminal("rotate", &[&key, &new, &new], "").status.success(), "{round}");
        assert!(!device.opens("revealed") && device.opens_with(&new) && device.opens("own"), "{round}");
        assert!(device.opens("second") && device.status()["has_own_key"] == true, "{round}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn no_key_file_counts_for_the_volume_that_grub_opens_or_while_the_mounts_are_unknown() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = laptop(&test, "LNX-1", "luks1", KEY_FILE);
    device.agent("run --once", 0);
    device.recover(&test).await;
    device.sh("mv bin/findmnt .");
    for findmnt in ["case $4 in /boot) echo system ;; *) echo plain ;; esac", "exit 1"] {
        device.program("findmnt", findmnt);
        device.agent("run --once", 4);
        assert!(device.opens("revealed"));
    }
    device.sh("mv findmnt bin");
    device.agent("run --once", 0);
    assert!(!device.opens("revealed"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_lost_state_does_not_end_a_recovery_and_an_outage_does_not_end_an_order() {
    needs!("cryptsetup");
    let mut test = one_node().await;
    let device = taken_over(&test, "LNX-1", "luks2");
    device.recover(&test).await;
    device.sh("rm state/agent-state.json");
    device.agent("run --once", 4);
    assert!(device.opens("revealed") && device.status()["question"] == "new-passphrase");

    test.cluster.kill(1).await.expect("killed");
    device.agent("rotate --timeout 1", 75);
    test.cluster.start(1).await.expect("started");
    test.cluster.wait_settled(&[1]).await.expect("settled");
    device.agent("run --once", 0);
    assert!(!device.opens("revealed") && device.slots() == 3);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_user_who_authorises_with_an_old_recovery_key_is_offered_a_passphrase() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = taken_over(&test, "LNX-1", "luks2");
    let key = device.recover(&test).await;
    // The header is restored from a backup.
    device.sh("cp disk old");
    device.agent("rotate", 0);
    device.sh("cp old disk");
    device.restart();
    assert_eq!(device.on_terminal("rotate", &[&key], "").status.code(), Some(4));
    assert!(device.opens("revealed") && device.status()["question"] == "new-passphrase");
    assert!(device.on_terminal("rotate", &[&key, NEW_PASSPHRASE, NEW_PASSPHRASE], "").status.success());
    assert!(!device.opens("revealed") && device.opens_with(NEW_PASSPHRASE));
}
