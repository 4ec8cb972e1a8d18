//! A key counts as the user's way in only if it works when the machine starts.

use super::device::*;
use super::laptop::*;
use crate::common::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_tpm_or_key_file_that_the_initramfs_ignores_does_not_end_a_recovery() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = laptop(&test, "LNX-1", "luks2", KEY_FILE);
    device.enrol_tpm("");
    device.agent("run --once", 0);
    device.recover(&test).await;
    device.sh("mv initramfs whole; echo usr/sbin/cryptsetup >initramfs");
    device.agent("run --once", 4);
    assert!(device.opens("revealed") && device.status()["question"] == "new-passphrase");
    device.sh("grep systemd whole >initramfs");
    device.agent("run --once", 0);
    assert!(!device.opens("revealed"));

    // Nor does a new slot of such a TPM, with or without a PIN.
    device.sh("echo usr/sbin/cryptsetup >initramfs; printf new-firmware >pcr");
    let key = device.recover(&test).await;
    assert_eq!(device.on_terminal("rotate", &[&key], "").status.code(), Some(4));
    assert!(
        device.opens("pcr") && device.opens("revealed") && device.status()["question"] == "new-passphrase"
    );
    device.sh("printf with-pin >pcr; NEWPIN=unused bin/systemd-cryptenroll - --tpm2-pcrs=7 --unlock-key-file own disk");
    device.sh("printf new-firmware >pcr");
    device.agent("run --once", 4);
    assert_eq!(device.status()["question"], "new-passphrase");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_revealed_key_of_a_data_volume_stays_unless_a_key_file_is_its_usual_way_in() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = laptop(&test, "LNX-1", "luks2", &format!("{KEY_FILE}\ndevices = ['disk']"));
    device.sh("rm listed; printf typed >passphrase");
    device.agent("run --once", 0);
    device.recover(&test).await;
    device.agent("run --once", 0);
    assert!(!device.opens("revealed"));

    // The key file is only for the agent. And then the revealed key is the only one.
    let key = device.recover(&test).await;
    let add = format!("cryptsetup luksAddKey -q {FAST} -d own disk passphrase");
    for change in [&add, "for key in own passphrase; do cryptsetup luksRemoveKey -q disk $key; done"] {
        device.sh(change);
        device.agent("run --once", 4);
        assert!(device.opens("revealed"), "A PROMISE WAS BROKEN");
    }
    assert!(device.on_terminal("rotate", &[&key, NEW_PASSPHRASE, NEW_PASSPHRASE], "").status.success());
    assert!(!device.opens("revealed") && device.opens_with(NEW_PASSPHRASE));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_passphrase_takes_no_slot_beside_one_that_the_agent_has_as_a_file() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = laptop(&test, "LNX-1", "luks2", KEY_FILE);
    device.sh(&format!(
        "printf second >second; cryptsetup luksAddKey -q {FAST} -d own disk second; : >initramfs"
    ));
    device.agent("run --once", 0);
    let key = device.recover(&test).await;
    assert!(device.on_terminal("rotate", &[&key, NEW_PASSPHRASE, NEW_PASSPHRASE], "").status.success());
    assert!(device.opens("own") && device.opens("second") && device.opens_with(NEW_PASSPHRASE));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encryption_begins_only_while_the_agent_has_the_users_key() {
    needs!("cryptsetup");
    let mut test = one_node().await;
    let device = laptop(&test, "LNX-1", "luks2", "");
    device.sh("rm listed; cp plain disk");
    let encrypt = |again| {
        device
            .on_terminal("encrypt disk --new-passphrase --timeout 1", &[NEW_PASSPHRASE, again], "")
            .status
            .code()
    };
    assert_eq!(encrypt("mistyped"), Some(2));
    test.cluster.kill(1).await.expect("killed");
    assert_eq!(encrypt(NEW_PASSPHRASE), Some(75));
    device.restart();
    assert!(device.agent("run --once --timeout 1", 2).contains("`sudo strongroom agent encrypt` again"));
    assert_eq!(encrypt(NEW_PASSPHRASE), Some(75));
    device.sh("cmp plain disk");

    test.cluster.start(1).await.expect("started");
    test.cluster.wait_settled(&[1]).await.expect("settled");
    device.agent("run --once", 0);
    assert!(device.opens_with(NEW_PASSPHRASE) && device.state()["changed_at"].is_number());
    device.sh(&format!(
        "if grep -rF '{NEW_PASSPHRASE}' . {:?}; then exit 1; fi",
        device.socket().with_extension("")
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kill_in_an_enrolment_leaves_no_old_slot_and_no_missing_one_unreported() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = taken_over(&test, "LNX-1", "luks2");
    device.enrol_tpm("");
    device.sh("cp pcr old; printf new-firmware >pcr");
    assert_eq!(device.on_terminal("rotate", &[PASSPHRASE], "tpm-enrolled").status.code(), None);
    assert!(device.opens("old"));
    device.agent("run --once", 0);
    assert!(device.opens("pcr") && !device.opens("old") && device.slots() == 4);

    // A new PIN has the same policy, so the old slot must go first.
    let device = taken_over(&test, "LNX-2", "luks2");
    let is_found = || audited(&test, &["report", "findings"]).contains("tpm-does-not-open");
    device.enrol_tpm("NEWPIN=forgotten");
    let key = device.recover(&test).await;
    assert_eq!(device.on_terminal("rotate", &[&key, "135790", "135790"], "tpm-cleared").status.code(), None);
    device.agent("run --once", 4);
    assert!(is_found() && device.opens("revealed") && device.status()["question"] == "enrol-tpm-with-pin");
    assert!(device.on_terminal("rotate", &[PASSPHRASE, "246801", "246801"], "").status.success());
    assert!(!is_found() && device.opens("pcr") && device.sh("cat pin") == "246801");
    assert_eq!(device.sh("cryptsetup luksDump --dump-json-metadata disk").matches("systemd-tpm2").count(), 1);
}
