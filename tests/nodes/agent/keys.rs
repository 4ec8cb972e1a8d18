//! The agent takes over volumes, proves and rotates their keys, and refuses to encrypt unsuitable ones.

use super::device::*;
use crate::common::*;

fn findings(test: &TestCluster) -> String {
    let output = test.strongroom("auditor", &[1], &["report", "findings"]);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_is_asked_once_and_a_key_that_stops_opening_is_a_finding() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = Device::certified(&test, "LNX-1", "").encrypted();
    device.sh("echo 'my own' >answer");
    device.agent("run --once", 0);
    assert!(device.sh("cat asked").contains("no recovery key for this disk yet"));
    device.restart();
    device.agent("run --once", 0);
    let status = device.agent("status", 0);
    assert!(status.contains("the key in escrow opens the disk") && status.ends_with("nothing\n"), "{status}");
    assert_eq!(status.lines().filter(|line| !line.starts_with(' ')).count(), 5, "{status}");
    let machine = test.strongroom("auditor", &[1], &["compliance", "get", "LNX-1"]);
    assert!(String::from_utf8_lossy(&machine.stdout).contains("\"compliant\""), "{machine:?}");

    // A bad sector in the agent's slot, the fourth that was written.
    device.sh("rm answer; dd if=/dev/zero of=disk bs=4K seek=200 count=1 conv=notrunc");
    device.agent("run --once", 4);
    device.agent("run --once", 4);
    assert_eq!(device.questions(), 2);
    assert!(findings(&test).contains("recovery-key-does-not-open"));
    assert!(device.agent("status", 0).contains("sudo strongroom agent rotate"));
    device.agent("rotate --unlock-key-file listed", 4);
    device.agent("rotate --unlock-key-file own", 0);
    assert!(!findings(&test).contains("recovery-key"));
    device.check_is_protected(&test).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rotation_removes_old_keys_but_not_a_slot_that_a_user_changed() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = Device::certified(&test, "LNX-1", KEY_FILE).encrypted();
    device.agent("run --once", 0);
    device.sh("rm state/agent-state.json");
    device.agent("run --once", 0);
    device.check_is_protected(&test).await;
    device.sh(&format!("printf new >new; cryptsetup luksChangeKey -q {FAST} -d revealed disk new"));
    device.agent("run --once", 0);
    device.reveal(&test, "key").await;
    assert!(device.opens("new") && device.opens("revealed"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_key_of_another_machine_is_removed_only_on_command() {
    needs!("cryptsetup");
    let mut test = one_node().await;
    let [first, second] = ["LNX-1", "LNX-2"].map(|name| Device::certified(&test, name, KEY_FILE).encrypted());
    let copy = |from: &Device, name: &str, to: &Device| to.sh(&format!("cp {} .", from.path(name).display()));
    let reported = |test: &TestCluster| {
        let output = test.strongroom("auditor", &[1], &["compliance", "get", "LNX-2"]);
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    first.agent("run --once", 0);
    copy(&first, "disk", &second);
    copy(&first, "before", &second);
    second.agent("run --once", 0);
    let status = second.agent("status", 0);
    assert!(status.contains("/LNX-1") && status.contains("remove-other-keys"), "{status}");
    let report = reported(&test);
    assert!(report.contains("/LNX-1") && report.contains("agent remove-other-keys"), "{report}");

    // Both machines use the disk in turn, and one of them rotates.
    let key_of_first = first.id("key");
    second.agent("rotate", 0);
    copy(&second, "disk", &first);
    first.agent("run --once", 0);
    assert_eq!(first.id("key"), key_of_first);
    first.reveal(&test, "key").await;
    copy(&first, "revealed", &second);
    second.sh("mv revealed others");

    test.cluster.kill(1).await.expect("killed");
    second.agent("remove-other-keys disk --timeout 1", 75);
    assert!(second.opens("others"), "A PROMISE WAS BROKEN");
    test.cluster.start(1).await.expect("started");
    test.cluster.wait_settled(&[1]).await.expect("settled");
    second.restart();
    second.agent("remove-other-keys disk", 0);
    assert!(!second.opens("others"));
    assert!(second.agent("status", 0).ends_with("nothing\n") && !reported(&test).contains("LNX-1"));
    second.check_is_protected(&test).await;
}

/// `cryptsetup` in a session keyring of its own, which has the passphrase.
const WITH_KEYRING: &str = r#"PATH=${PATH#*:} exec python3 -c '
import ctypes, os, sys
keys, session = ctypes.CDLL("libkeyutils.so.1"), -3
assert keys.keyctl_join_session_keyring(None) > 0 and keys.add_key(b"user", b"disk", b"my own", 6, session) > 0
os.execvp("cryptsetup", ["cryptsetup"] + sys.argv[1:])' "$@""#;

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_key_does_not_pass_because_the_kernels_keyring_has_the_right_one() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = Device::certified(&test, "LNX-1", "").encrypted();
    device.program("cryptsetup", WITH_KEYRING);
    if device.sh("PATH=bin:$PATH cryptsetup --version || true").is_empty() {
        return skip("this process cannot make a keyring");
    }
    device.sh("cryptsetup token add --key-description disk --key-slot 0 disk
        PATH=bin:$PATH cryptsetup open --test-passphrase --disable-external-tokens -d listed disk");
    // The agent uses the token. If it took the wrong key for right, it would offer that to `luksAddKey`, and fail.
    device.agent("rotate --unlock-key-file listed", 0);
    device.reveal(&test, "key").await;
    assert!(device.opens("revealed") && !device.opens("listed"));
}

#[tokio::test(flavor = "multi_thread")]
async fn two_volumes_keep_their_keys_until_the_schedule_replaces_them() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = Device::certified(
        &test,
        "LNX-1",
        &format!("{KEY_FILE}\ndevices = ['disk', 'copy']\nrotate_days = 30"),
    )
    .encrypted();
    device.sh("cp disk copy; cryptsetup luksUUID -q --uuid 00000000-0000-4000-8000-000000000001 copy");
    for (day, is_new) in [(0, true), (29, false), (31, true), (31, false)] {
        let before = device.id("key");
        device.clock.set_clock(day * DAY);
        device.agent("run --once", 0);
        assert_eq!(device.id("key") != before, is_new, "day {day}");
    }
    device.check_is_protected(&test).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_block_device_is_encrypted_only_with_space_behind_its_file_system() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = Device::certified(&test, "LNX-1", "");
    device.agent("encrypt nothing", 2);
    device.agent("encrypt bin", 2);
    let open = std::fs::File::open(device.path("disk")).expect("a file");
    assert!(device.agent("encrypt disk", 2).contains("is in use"));
    drop(open);
    let block = device.sh("truncate -s 48M disk; mkfs.ext4 -qF disk; losetup --find --show disk || true");
    let Some(block) = block.lines().find(|line| line.starts_with("/dev/loop")) else {
        return skip("this process may not make loop devices");
    };
    // The loop device ends with this file, also if the test fails.
    let _open = std::fs::File::open(block).expect("the loop device");
    device.sh(&format!("losetup --detach {block}"));
    assert!(device.agent("encrypt disk", 2).contains("is in use"));
    assert!(device.agent(&format!("encrypt {block}"), 2).contains(&format!("resize2fs {block} 16M")));
    device.sh(&format!("resize2fs {block} 16M; head -c 16M {block} >plain"));
    device.agent(&format!("encrypt {block} --new-key-file own"), 0);
    assert!(device.opens("own"));
    device.reveal(&test, "key").await;
    device.sh("cp disk copy; mv copy disk; cryptsetup luksKillSlot -q disk 1");
    device.check_has_its_data();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_vouches_for_no_key_from_a_refusal_until_a_round_goes_through() {
    needs!("cryptsetup");
    let mut test = one_node().await;
    let device = Device::certified(&test, "LNX-1", KEY_FILE).encrypted();
    let vouches = || device.agent("status", 0).contains("the key in escrow opens the disk");
    device.agent("run --once", 0);
    device.clock.set_clock(400 * DAY);
    device.agent("run --once", 4);
    assert!(!vouches() && device.status()["state"] == "unconfirmed");
    device.clock.set_clock(0);
    test.cluster.kill(1).await.expect("killed");
    device.agent("run --once --timeout 1", 75);
    assert!(!vouches());
    test.cluster.start(1).await.expect("started");
    test.cluster.wait_settled(&[1]).await.expect("settled");
    device.agent("run --once", 0);
    assert!(vouches());
}

/// `cryptsetup` without what came after 2.4.
const OF_2_4: &str = r#"PATH=${PATH#*:}; case $* in
    --version) echo cryptsetup 2.4.3 ;;
    *--token-replace* | *--force-offline-reencrypt* | *--new-key* | luksAddKey*--token-id*) exit 1 ;;
    *--token-only*) exit 1 ;;
    *) exec cryptsetup "$@" ;; esac"#;

#[tokio::test(flavor = "multi_thread")]
async fn cryptsetup_2_4_is_enough_for_escrow_and_rotation() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = super::laptop::laptop(&test, "LNX-1", "luks2", "");
    // That system cannot try the slot of a TPM, which is no reason for a finding.
    device.sh(r#"echo '{"type":"systemd-tpm2","keyslots":["0"],"tpm2-pcrs":[7]}' |
        cryptsetup token import --disable-external-tokens disk"#);
    device.program("cryptsetup", OF_2_4);
    device.agent("rotate --unlock-key-file own", 0);
    // The token is written again with the new name.
    test.client("officer", &[1]).set_compliance_policy(r#"{"organisation": "Acme"}"#, 0).await.expect("set");
    device.agent("run --once", 0);
    let header = device.sh("cryptsetup luksDump --dump-json-metadata disk");
    assert!(header.contains("Acme") && header.matches("systemd-recovery").count() == 1, "{header}");
    device.recover(&test).await;
    device.agent("rotate", 0);
    assert!(!device.opens("revealed") && device.slots() == 3);
    device.recover(&test).await;
    assert!(device.agent("encrypt plain", 2).contains("2.6"));
}
