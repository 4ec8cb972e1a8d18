//! A laptop's user is asked once. From then on the agent has a key of its own.

use std::fs;

use serde_json::json;

use super::crashes::kill;
use super::device::*;
use super::laptop::*;
use crate::common::*;

#[tokio::test(flavor = "multi_thread")]
async fn the_user_is_asked_once_and_only_while_a_node_answers() {
    needs!("cryptsetup");
    let mut test = one_node().await;
    let device = laptop(&test, "LNX-1", "luks2", "");
    let service = device.serve().await;
    assert_eq!(device.offer()["open"]["topic"], "authorise");
    assert!(device.agent("dialog --notice", 0).contains("strongroom agent answer"));
    assert!(device.agent("status", 0).contains("strongroom agent answer"));
    assert!(audited(&test, &["compliance", "get", "LNX-1"]).contains("needs the disk's passphrase"));
    assert_eq!((device.id("next"), device.slots(), device.questions()), (None, 1, 0));
    // The question holds no lock.
    device.agent("rotate", 4);

    drop(service);
    test.cluster.kill(1).await.expect("killed");
    let service = device.serve().await;
    assert!(device.offer()["open"].is_null(), "A PROMISE WAS BROKEN");
    assert_eq!(device.agent("dialog --notice", 0), "");
    assert_eq!(device.offer()["change_of_pin"]["topic"], "authorise");
    assert_eq!(device.answer("authorise", "not mine", None), "wrong");
    assert_eq!(device.answer("authorise", PASSPHRASE, None), "done");
    drop(service);
    device.restart();

    test.cluster.start(1).await.expect("started");
    test.cluster.wait_settled(&[1]).await.expect("settled");
    device.agent("run --once", 0);
    device.reveal(&test, "key").await;
    assert!(device.opens("revealed") && device.opens("own"));
    assert_eq!((device.slots(), device.questions()), (3, 0));
    // The own key starts nothing, and so is no protector.
    let report = audited(&test, &["compliance", "get", "LNX-1"]);
    assert!(!report.contains("\"other\""), "{report}");
    device.sh(&format!("if grep -rF '{PASSPHRASE}' state journal; then exit 1; fi"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_own_key_is_kept_and_replaced_from_every_step() {
    needs!("cryptsetup");
    let test = one_node().await;
    let moments = [
        "own-key-added",
        "own-key-removed",
        "own-key-written",
        "own-key-named",
        "after-confirmed",
        "after-cleared",
    ];
    let all = moments.into_iter().flat_map(|moment| [(moment, "luks1"), (moment, "luks2")]);
    for (moment, format) in cases(all, 3) {
        let device = laptop(&test, &format!("{moment}-{format}"), format, "");
        // Killed in the take-over, and then in a rotation that has only the own key.
        kill(&device, "rotate --unlock-key-file own", moment);
        device.restart();
        device.agent(
            if moment == "own-key-written" { "rotate --unlock-key-file own" } else { "run --once" },
            0,
        );
        let own_keys = || device.sh("ls state/own-keys | grep -v TAG");
        let (first, first_own) = (device.id("key"), own_keys());
        device.restart();
        kill(&device, "rotate", moment);
        device.restart();
        device.agent("rotate", 0);
        assert!(device.id("key") != first && own_keys() != first_own, "{moment} {format}");
        assert_eq!(
            (device.slots(), own_keys().lines().count(), device.questions()),
            (3, 1, 0),
            "{moment} {format}"
        );
        device.reveal(&test, "key").await;
        assert!(device.opens("revealed") && device.opens("own"), "A PROMISE WAS BROKEN");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_installer_needs_no_node_and_the_own_key_stays_inside_the_volume() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = laptop(&test, "LNX-1", "luks2", "");
    device.sh("mv profile later; mv bin/findmnt .; mkdir -m 777 inside");
    device.agent("take-over --unlock-key-file listed", 2);

    // The state is on a plain disk, and anybody may write to the top of the volume.
    device.sh("sed -i \"s|\\\"/\\\"|\\\"$PWD/inside\\\"|\" listed");
    device.program("findmnt", "case $4 in */inside*) echo system ;; *) echo plain ;; esac");
    assert!(
        device
            .agent("take-over --unlock-key-file own", 2)
            .contains("must store its own key inside the encrypted volume")
    );
    assert_eq!(device.slots(), 1);
    device.sh("chmod 755 inside");
    device.agent("take-over --unlock-key-file listed", 4);
    device.agent("take-over --unlock-key-file own", 0);
    device.sh("mv later profile; test ! -e state/own-keys");
    device.agent("run --once", 0);
    assert_eq!((device.status()["has_own_key"].as_bool(), device.questions()), (Some(true), 0));

    // A backup has no key. A machine that is restored from it asks again, and then leaves no slot behind.
    let skipped = device.sh("tar --create --exclude-caches-all inside | tar --list");
    assert_eq!(skipped, "inside/\n");
    device.sh("tar --create inside >backup; rm -r inside; tar --extract <backup");
    device.restart();
    device.agent("run --once", 0);
    device.agent("rotate", 4);
    assert!(device.on_terminal("rotate", &["not mine", PASSPHRASE], "").status.success());
    assert_eq!(device.slots(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slot_that_grub_cannot_open_is_replaced() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = Device::certified(&test, "LNX-1", KEY_FILE).encrypted();
    // As the agent of 5651a1f made its slots.
    device.program("cryptsetup", r#"PATH=${PATH#*:} exec cryptsetup $(echo "$@" | sed s/sha256/sha512/)"#);
    kill(&device, "run --once", "after-confirmed");
    let hashes = || device.sh("cryptsetup luksDump disk | grep -c sha512 || true");
    assert_ne!(hashes(), "0\n");
    device.sh("rm bin/cryptsetup");
    device.restart();
    device.agent("run --once", 0);
    assert_eq!(hashes(), "0\n");
    device.check_is_protected(&test).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_of_cryptsetup_leaves_no_slot_without_its_file() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = laptop(&test, "LNX-1", "luks2", "");
    let fail_after = |action: &str| {
        let script =
            format!(r#"PATH=${{PATH#*:}}; [ $1 = luksAddKey ] || exec cryptsetup "$@"; {action}; exit 1"#);
        device.program("cryptsetup", &script);
    };
    let files = || device.sh("ls state/own-keys | grep -v TAG || true").lines().count();
    fail_after("true");
    device.agent("take-over --unlock-key-file own", 1);
    assert_eq!((device.slots(), files()), (1, 0));
    fail_after(r#"cryptsetup "$@""#);
    device.agent("take-over --unlock-key-file own", 0);
    assert_eq!((device.slots(), files()), (2, 1));
    device.sh("cryptsetup luksDump disk | grep strongroom-agent");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_key_of_a_swap_volume_is_stored_on_the_system_volume() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = laptop(&test, "LNX-1", "luks2", "");
    device.sh("cp disk swap; cryptsetup luksUUID -q --uuid 00000000-0000-4000-8000-000000000001 swap");
    let volumes = [("disk", "system", "/"), ("swap", "swap", "[SWAP]")].map(|(name, uuid, at)| {
        json!({"name": device.path(name), "fstype": "crypto_LUKS", "children": [{"uuid": uuid, "mountpoints": [at]}]})
    });
    fs::write(device.path("listed"), json!({ "blockdevices": volumes }).to_string()).unwrap();
    device.agent("take-over --unlock-key-file own", 0);
    device.agent("take-over swap --unlock-key-file own", 2);
    device.agent("rotate --unlock-key-file own", 0);
    let files = device.sh("ls state/own-keys | grep -v TAG");
    assert!(files.lines().count() == 1 && !files.starts_with("00000000-"), "{files}");
    device.sh("cryptsetup luksDump swap | grep systemd-recovery");
}

#[tokio::test(flavor = "multi_thread")]
async fn machines_that_share_a_disk_keep_their_own_keys() {
    needs!("cryptsetup");
    let test = one_node().await;
    for (one, two, shares_folder) in [("LNX-1", "LNX-2", false), ("LNX-3", "LNX-4", true)] {
        let (first, second) = (taken_over(&test, one, "luks2"), laptop(&test, two, "luks2", ""));
        let plug = |from: &Device, to: &Device| {
            to.sh(&format!("cp {} .", from.path("disk").display()));
            if shares_folder {
                let folder = from.path("state/own-keys");
                to.sh(&format!("rm -rf state/own-keys; cp -a {} state", folder.display()));
            }
        };
        let files = || first.sh("ls state/own-keys | grep -v TAG").lines().count();
        plug(&first, &second);
        second.agent("rotate --unlock-key-file own", 0);
        assert_eq!(second.slots(), 5);
        plug(&second, &first);
        first.restart();
        first.agent("rotate", 0);
        assert_eq!((first.slots(), files()), (5, 1 + usize::from(shares_folder)));
        first.agent("remove-other-keys disk", 0);
        assert_eq!((first.slots(), files()), (3, 1));
    }
}

/// The commands are those of "Lock the former user out" in `docs/daily/problems.md`.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_hand_over_removes_every_passphrase_and_spares_the_agents_keys() {
    needs!("cryptsetup", "systemd-cryptenroll");
    let test = one_node().await;
    let device = taken_over(&test, "LNX-1", "luks2");
    fs::write(device.path("second"), NEW_PASSPHRASE).expect("written");
    device.sh(&format!("cryptsetup luksAddKey -q {FAST} -d own disk second"));
    let known = device.recover(&test).await;

    device.sh(
        "PASSWORD=$(cat revealed) NEWPASSWORD=carol systemd-cryptenroll disk --password --wipe-slot=password",
    );
    assert!(device.opens("revealed"), "A PROMISE WAS BROKEN");
    device.agent("rotate", 0);
    let types = device.sh("systemd-cryptenroll disk | awk 'NR > 1 { print $2 }' | sort");
    assert_eq!((types.as_str(), device.questions()), ("other\npassword\nrecovery\n", 0));

    for former in [PASSPHRASE, NEW_PASSPHRASE, &known] {
        assert!(!device.opens_with(former), "A PROMISE WAS BROKEN");
    }
    device.reveal(&test, "key").await;
    assert!(device.opens("revealed") && device.opens_with("carol"), "A PROMISE WAS BROKEN");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_own_key_of_a_built_in_disk_is_sealed_and_a_new_tpm_costs_one_question() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = laptop(&test, "LNX-1", "luks2", "");
    let block = device.sh("losetup --find --show disk || true");
    let Some(block) = block.lines().find(|line| line.starts_with("/dev/loop")) else {
        return skip("this process may not make loop devices");
    };
    // The loop device ends with this file, also if the test fails.
    let _open = fs::File::open(block).expect("the loop device");
    device.sh(&format!("losetup --detach {block}; sed -i \"s|$PWD/disk|{block}|\" listed; echo first >tpm"));
    // The file `tpm` stands for the secret of the chip.
    device.program(
        "systemd-creds",
        r#"case $1 in encrypt) cat tpm; base64 $5 ;;
        decrypt) [ "$(head -n 1 $3)" = "$(cat tpm)" ] && tail -n +2 $3 | base64 -d ;; esac"#,
    );
    let copy_opens = || {
        device.sh(
            r#"python3 -c 'import os, sys; os.write(1, os.getxattr(sys.argv[1], "user.strongroom-key"))' \
            state/own-keys/*-* >copy"#,
        );
        device.opens("copy")
    };
    // An installer may be making an image for other machines.
    device.agent("take-over --unlock-key-file own", 0);
    assert!(copy_opens());
    device.agent("run --once", 0);
    assert!(!copy_opens());
    device.restart();
    device.agent("rotate", 0);
    assert!(!copy_opens() && device.status()["has_own_key"] == true);

    device.sh("echo second >tpm");
    device.restart();
    device.agent("rotate", 4);
    assert!(device.on_terminal("rotate", &[PASSPHRASE], "").status.success());
    assert!(!copy_opens() && device.slots() == 3);
}
