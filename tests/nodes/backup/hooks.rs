//! Freezes and thaws real nodes. `tests/nodes/install` covers the contracts of the programs that call the hook.

use rustix::process::{Pid, Signal, kill_process};
use strongroom_client::ClientError;
use strongroom_config::Config;

use super::*;
use crate::common::steps::escrow;

fn hook(step: &str, node: NodeId) -> String {
    format!("backup hook {step} --config node-{node}/node.toml --timeout 120")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_freeze_makes_a_backup_and_moves_the_leadership_if_it_can() {
    let test = cluster_of(3, "").await;
    let (load, leader) = (Load::start(&test, 2), test.leader().await);
    let [frozen, free] = others(leader)[..] else { unreachable!("three nodes") };
    done(&test, &hook("freeze", frozen));
    let index = escrow(&test, &ALL, 900_000, 1).await[0].1.index;
    let file = done(&test, &hook("freeze", leader))["file"].clone();
    assert!(
        done(&test, &format!("backup verify {}", file.as_str().expect("a path")))["index"].as_u64()
            >= Some(index)
    );
    until(&test, "the node that is not frozen as the leader", |status| status.leader == Some(free)).await;

    assert!(done(&test, &hook("freeze", free))["remarks"].to_string().contains("no other node"));
    load.progress(10).await;
    done(&test, &hook("freezeFail", leader));
    until(&test, "the thawed node as the leader", |status| status.leader == Some(leader)).await;
    done(&test, &hook("thaw", frozen));
    done(&test, &hook("thaw", frozen));
    assert_eq!(load.finish().await.1, Failed::NONE);
    until(&test, "one frozen node", |status| {
        status.nodes.iter().all(|node| node.frozen == (node.id == free))
    })
    .await;
    test.wait_for_page(free, "/metrics", |_, page| metric(page, "strongroom_frozen") == Some(0.0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hook_fails_only_for_a_stranger_a_failed_backup_or_a_node_that_hangs() {
    let mut test = laid_out(&ClusterPlan { nodes: 2, members: 1, ..plan("") });
    test.cluster.form().await.expect("formed");
    assert_eq!(done(&test, &hook("freeze", 2))["running"], false);
    test.cluster.start(2).await.expect("started");
    assert!(done(&test, &hook("freeze", 2))["remarks"].to_string().contains("not joined a cluster"));

    let first = test.cluster.layout().node(1).expect("a node").api_address();
    refused(&test, &format!("{} --set listen.api={first}", hook("thaw", 2)), 4, "only");
    assert!(matches!(test.client("operator", &[1]).freeze(0).await, Err(ClientError::Denied(_))));

    fs::write(trail::data(&test, 1).join("backups"), "in the way").expect("written");
    refused(&test, &hook("freeze", 1), 1, "the node could not write its backup");
    let pid = Pid::from_raw(test.cluster.pid(1).expect("it runs") as i32).expect("a process");
    kill_process(pid, Signal::STOP).expect("stopped");
    refused(&test, "backup hook freeze --config node-1/node.toml --timeout 1", 75, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_installed_script_freezes_and_thaws_a_node() {
    let (test, shipped) = (cluster_of(1, "").await, Path::new(env!("CARGO_MANIFEST_DIR")).join("cluster"));
    for step in ["freeze", "thaw", "freeze", "freezeFail"] {
        let mut script = without_settings(shipped.join("hooks/backup-hook"));
        script.arg(step).env("STRONGROOM_PROGRAM", program()).env("STRONGROOM_HOOK_TIMEOUT", "120");
        script.env("STRONGROOM_CONFIG", test.dir.path().join("node-1/node.toml"));
        let output = run(script, "");
        assert!(output.status.success() && output.stderr.is_empty(), "{step}: {output:?}");
        assert_eq!(done(&test, "status")["nodes"][0]["frozen"], step == "freeze");
    }
    assert_eq!(backups_in(&trail::data(&test, 1).join("backups")).len(), 1);
    let example = Config::load(&shipped.join("package/node.toml")).expect("valid").backup_settings();
    assert!(example.every.is_some() && example.folder == Path::new("/var/backups/strongroom"));
}
