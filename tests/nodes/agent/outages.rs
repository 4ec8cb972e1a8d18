//! The agent copes with nodes that are down, full disks and wrong clocks.

use std::time::{Duration, Instant};

use super::device::*;
use crate::backup;
use crate::common::*;

pub async fn until(holds: impl Fn() -> bool) {
    let deadline = Instant::now() + SOON;
    while !holds() {
        assert!(Instant::now() < deadline, "it did not happen");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_the_agent_waits_and_prompts_nobody() {
    needs!("cryptsetup");
    let mut test = three_nodes().await;
    let [device, swapped, laptop] =
        ["LNX-1", "LNX-2", "LNX-3"].map(|name| Device::certified(&test, name, ""));
    let laptop = laptop.encrypted();
    test.cluster.stop_all().await.expect("stopped");
    let why = "has not started, because the recovery key could not be escrowed";
    assert!(device.agent("encrypt disk --timeout 1", 75).contains(why));
    swapped.agent("encrypt disk --timeout 1", 75);
    test.cluster.start(1).await.expect("one of three");
    laptop.agent("run --once --timeout 1", 75);
    assert!(laptop.agent("status", 0).contains("trying"));

    let mut service = tokio::process::Command::from(device.command("run --timeout 3"));
    service.stderr(std::fs::File::create(device.path("journal")).expect("a file"));
    let _service = service.kill_on_drop(true).spawn().expect("it starts");
    until(|| device.sh("cat journal").contains(why)).await;
    device.sh("cmp plain disk");
    test.cluster.start(2).await.expect("two of three");
    until(|| !device.agent("status", 0).contains("never") && device.id("key").is_some()).await;
    device.check_is_protected(&test).await;
    assert_eq!((device.questions(), laptop.questions()), (0, 0));

    swapped.sh("tac plain >disk");
    assert!(swapped.agent("run --once", 2).contains("device has changed since its encryption"));
    swapped.agent("encrypt disk --cancel", 0);
    swapped.sh("tac disk | cmp plain -; cp plain disk");
    swapped.agent("run --once", 0);
    swapped.sh("cmp plain disk");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_clock_or_a_full_disk_leaves_the_device_as_it_is() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = Device::certified(&test, "LNX-1", "");
    for days in [-400, 400] {
        device.clock.set_clock(days * DAY);
        assert!(device.agent("encrypt disk", 4).contains("clock"));
        device.sh("cmp plain disk");
    }
    device.clock.set_clock(0);
    let Some(small) = SmallDisk::over(device.path("state"), "4m") else {
        return skip("full disks, since this process may not mount");
    };
    // No disk space for the file to grow, then none for the state, then none for the draft of the header.
    device.sh("cp plain state/disk");
    assert!(device.agent("encrypt state/disk", 1).contains("No space left"));
    device.sh("cmp plain state/disk; cat /dev/zero >state/disk || true");
    assert!(device.agent("encrypt disk", 1).contains("No space left"));
    device.sh("cmp plain disk; rm state/disk");
    device.agent("encrypt disk", 1);
    device.sh("cmp -n $(stat -c %s plain) plain disk");
    small.resize("32m");
    device.agent("encrypt disk", 0);
    device.check_is_protected(&test).await;
    device.check_has_its_data();
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_restore_the_agent_replaces_the_key_that_the_cluster_lost() {
    needs!("cryptsetup");
    let mut test = backup::cluster_of(1, "").await;
    backup::done(&test, "backup create saved");
    let device = Device::certified(&test, "LNX-1", "");
    device.agent("encrypt disk", 0);
    backup::lose_all(&mut test).await;
    backup::done(&test, backup::RESTORE);
    test.cluster.form().await.expect("formed");
    device.agent("run --once", 0);
    device.check_is_protected(&test).await;
    assert_eq!(device.questions(), 0);
}
