//! Kills the agent before and after it stores each step, and kills `cryptsetup` in the middle of its work.

use super::device::*;
use crate::common::{cases, needs, one_node};

/// The moments around each of `steps`.
fn moments(steps: &'static str) -> impl Iterator<Item = String> {
    steps.split(' ').flat_map(|step| ["before", "after"].map(|moment| format!("{moment}-{step}")))
}

pub fn kill(device: &Device, words: &str, moment: &str) {
    let output = device.command(words).env("STRONGROOM_AGENT_KILL", moment).output().expect("it starts");
    assert_eq!(output.status.code(), None, "{moment}: {output:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_encryption_goes_on_with_the_same_key_from_every_step() {
    needs!("cryptsetup");
    let test = one_node().await;
    for moment in cases(moments("escrowed started cleared made prepared added tested confirmed"), 6) {
        let device = Device::certified(&test, &moment, "");
        kill(&device, "encrypt disk", &moment);
        let begun = device.id("next").or(device.id("key"));
        device.agent(if begun.is_some() { "run --once" } else { "encrypt disk" }, 0);
        assert!(begun.is_none() || begun == device.id("key"), "{moment}");
        device.check_is_protected(&test).await;
        device.check_has_its_data();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn takeover_and_rotation_resume_from_every_step() {
    needs!("cryptsetup");
    let test = one_node().await;
    for moment in cases(moments("added cleared made escrowed tested confirmed"), 4) {
        let device = Device::certified(&test, &moment, KEY_FILE).encrypted();
        // The first round takes over. Each check reveals the key, so the other rounds rotate.
        for restarts in [false, false, true] {
            kill(&device, "run --once", &moment);
            let begun = device.id("next");
            if restarts {
                device.restart();
            }
            device.agent("run --once", 0);
            assert!(restarts || begun.is_none() || begun == device.id("key"), "{moment}");
            assert!(!device.opens("revealed"), "{moment}: a key that was seen still opens the disk");
            device.check_is_protected(&test).await;
        }
        assert_eq!(device.questions(), 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_restart_during_encryption_needs_the_key_from_the_help_desk() {
    needs!("cryptsetup");
    let test = one_node().await;
    for moment in moments("started") {
        let device = Device::certified(&test, &moment, "");
        kill(&device, "encrypt disk", &moment);
        device.restart();
        assert!(device.agent("run --once", 4).contains(&device.id("next").expect("a key")));
        device.agent("encrypt disk --cancel", 2);
        device.reveal(&test, "next").await;
        device.sh("(tr a-z A-Z <revealed; printf '\\r\\n') >typed");
        device.agent("rotate disk --unlock-key-file typed", 0);
        assert!(!device.opens("revealed"));
        device.check_is_protected(&test).await;
        device.check_has_its_data();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partial_header_or_encryption_loses_no_data() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = Device::certified(&test, "LNX-1", "");
    device.sh("seq -f 'plaintext %.0f' 2200000 >plain; cp plain disk");
    kill(&device, "encrypt disk", "before-started");
    // As if `cryptsetup` had copied only 64 KiB of its draft.
    device.sh("head -c 16M disk >state/LUKS2-temp-$(cryptsetup luksUUID disk).new
        dd if=plain of=disk bs=64K skip=1 seek=1 count=255 conv=notrunc");
    // The kernel kills it when it writes past 50 MiB, in the middle of its first piece.
    device.program("cryptsetup", r#"PATH=${PATH#*:} exec prlimit --core=0 --fsize=52428800 cryptsetup "$@""#);
    assert!(device.agent("run --once", 1).contains("cryptsetup reencrypt failed"));
    device.sh("rm bin/cryptsetup");
    device.agent("run --once", 0);
    device.check_is_protected(&test).await;
    device.check_has_its_data();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_header_that_a_power_cut_left_without_its_first_sector_is_completed() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = Device::certified(&test, "LNX-1", "");
    kill(&device, "encrypt disk", "before-started");
    device.sh("head -c 16M disk >state/LUKS2-temp-$(cryptsetup luksUUID disk).new
        dd if=plain of=disk bs=4K count=1 conv=notrunc");
    device.agent("run --once", 0);
    device.check_is_protected(&test).await;
    device.check_has_its_data();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_got_data_at_its_end_meanwhile_is_left_alone() {
    needs!("cryptsetup");
    let test = one_node().await;
    for moment in ["after-escrowed", "after-prepared"] {
        let device = Device::certified(&test, moment, "");
        kill(&device, "encrypt disk", moment);
        device.sh("dd if=own of=disk bs=1M seek=30 conv=notrunc; cp disk plain");
        device.agent("run --once", 2);
        device.sh("cmp plain disk");
    }
}
