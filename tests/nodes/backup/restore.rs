//! Restores a cluster from a backup.

use std::os::unix::fs::{MetadataExt as _, chown};
use std::process::Stdio;
use std::time::{Duration, Instant};

use strongroom_client::Deposit;
use strongroom_domain::backups::BackupEvent;
use strongroom_values::secret::Secret;

use super::*;
use crate::common::steps::escrow;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_backup_under_load_restores_every_key_up_to_its_index() {
    let mut test = cluster_of(3, "").await;
    // More than pipe and connection hold, so that the node is still sending when the leader dies.
    let importer = test.client("importer", &ALL);
    for number in 900_000..900_100 {
        let large = Deposit { package: Some(Secret::new(vec![7; 60_000])), ..deposit(number) };
        importer.escrow(&large).await.expect("kept");
    }
    let (load, leader) = (Load::start(&test, 32), test.leader().await);
    load.progress(200).await;
    let follower = test.cluster.layout().node(others(leader)[0]).expect("a node").api_address();
    let mut create = command(&test, &format!("backup create - --endpoints {follower}"));
    let mut create = create.stdout(Stdio::piped()).spawn().expect("it starts");
    test.logs(others(leader)[0], "a backup is sent").await;
    test.cluster.kill(leader).await.expect("killed");
    load.progress(200).await;
    assert!(create.try_wait().expect("asked").is_none(), "writes went on while nobody read the backup");
    let created = create.wait_with_output().expect("it ends");
    assert!(created.status.success());
    load.progress(50).await;
    let (kept, _) = load.finish().await;
    fs::write(test.dir.path().join("saved"), created.stdout).expect("written");
    let backup = done(&test, "backup verify saved --identity offline-identity.txt");
    let (before, after): (Vec<_>, Vec<_>) =
        kept.into_iter().partition(|(_, receipt)| Some(receipt.index) <= backup["index"].as_u64());
    assert!(before.len() >= 200 && !after.is_empty());

    lose_all(&mut test).await;
    let lost_in = strongroom_replication::disk_loss::terms::term_of_the_clock();
    let restored = done(&test, RESTORE);
    assert_ne!(restored["cluster"], backup["cluster"]);
    let start = restored["next"][0].as_str().expect("a step");
    let config = test.dir.path().canonicalize().expect("there").join("node-1/node.toml");
    let command = strongroom_util::shell::command("strongroom server --config {}", &[&config.display()]);
    assert!(start.ends_with(&command), "{start}");
    test.cluster.form().await.expect("the other two join under their old ids");
    for node in ALL {
        assert_all_held(&test, node, &before).await;
        assert_all_readable(&test, node, &before[..3]).await;
    }
    refused(&test, &format!("custody {}", after[0].1.key_id), 3, "");
    let is_restore = |event: &AuditEvent| matches!(event, AuditEvent::Backups(BackupEvent::ClusterRestored { backup_index, .. }) if backup["index"] == *backup_index);
    assert!(events(&test).await.iter().any(is_restore));

    for node in others(leader) {
        done(
            &test,
            &format!(
                "salvage disk-{node} --identity offline-identity.txt --apply --profile profiles/officer"
            ),
        );
    }
    test.cluster.wait_settled(&ALL).await.expect("settled");
    assert_all_held(&test, 2, &after).await;
    // A rotation retires only keys at earlier positions, however many elections the old cluster had.
    let new = escrow(&test, &ALL, 800_000, 1).await[0].1.term;
    assert!(new >= lost_in && after.iter().all(|(_, salvaged)| salvaged.term < new));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_node_makes_a_marked_backup_and_a_copy_leaves_the_old_cluster_alone() {
    let mut test = cluster_of(3, "").await;
    let kept = escrow(&test, &ALL, 1, 3).await;
    assert_all_readable(&test, 1, &kept[..1]).await;
    let old = test.cluster.wait_settled(&ALL).await.expect("settled").cluster;
    for node in [1, 2] {
        test.cluster.kill(node).await.expect("killed");
    }
    assert_eq!(done(&test, "backup create saved")["quorum"], false);
    let text = run(command(&test, "backup verify saved --output table"), "").stdout;
    assert!(String::from_utf8_lossy(&text).contains("WITHOUT A QUORUM"));
    test.cluster.start(2).await.expect("started");
    escrow(&test, &[2, 3], 10, 2).await;

    // Data that is in the way stays until somebody confirms, and is then only moved aside.
    refused(&test, &RESTORE.replace(" --yes", ""), 2, "not confirmed");
    assert!(done(&test, &format!("{RESTORE} --dry-run"))["moved_aside"].is_string());
    assert!(trail::data(&test, 1).join("storage.json").exists());
    fs::remove_dir_all(trail::data(&test, 1)).expect("removed");
    assert_eq!(
        done(&test, &format!("{RESTORE} --dry-run"))["objections"],
        serde_json::json!([]),
        "it would pause"
    );
    let (sealed, copy) =
        ("restore saved --config node-1/node.toml --copy --yes", format!("{RESTORE} --copy"));
    let plan = done(&test, &format!("{sealed} --dry-run"));
    assert!(!plan["lost"].to_string().contains("STILL RUNNING"), "a copy leaves the original alone: {plan}");
    let lost = done(&test, "restore saved --config node-1/node.toml --dry-run")["lost"].to_string();
    let (_, ahead) = lost.split_once("STILL RUNNING (log entries after the backup: ").expect(&lost);
    assert!(!ahead.starts_with('0'), "{lost}");
    assert!(lost.contains(&format!("rotated since the backup: {}.", kept[0].0.machine)), "{lost}");
    refused(&test, sealed, 2, "--identity");
    strongroom_node::seal::NodeKey::load_or_create(&test.dir.path().join("stranger")).expect("made");
    refused(&test, &format!("{sealed} --identity stranger --dry-run"), 2, "identity");
    refused(&test, &format!("{RESTORE} --set upgrade.hold_feature_level=10"), 5, "feature level");
    assert!(!trail::data(&test, 1).exists(), "nothing was changed");

    // The old cluster goes on calling node 1 at its address.
    let new = done(&test, &copy)["cluster"].clone();
    test.cluster.start(1).await.expect("started");
    test.logs(1, "calls from the cluster are refused").await;
    let later = escrow(&test, &[1], 20, 1).await;
    assert_all_readable(&test, 1, &kept).await;
    assert_all_readable(&test, 1, &later).await;
    let status = done(&test, "status");
    assert!(status["warnings"].to_string().contains("belongs to another cluster"), "{status}");
    escrow(&test, &[2, 3], 30, 1).await;
    for (node, cluster) in [(1, new), (2, old.into())] {
        assert_eq!(cluster, test.client("operator", &[node]).status().await.expect("answered").cluster);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_restore_serves_nothing_until_it_is_repeated() {
    let mut test = one_node().await;
    let kept = escrow(&test, &[1], 1, 3).await;
    done(&test, "backup create saved");
    lose_all(&mut test).await;
    let data = trail::data(&test, 1);
    fs::create_dir(&data).expect("made");
    if let Some(_small) = SmallDisk::over(data.clone(), "4m") {
        refused(&test, RESTORE, 5, "not enough disk space");
    }
    for reached in ["", "log", "base", "promises"] {
        drop(fs::remove_dir_all(&data));
        let mut restore = command(&test, RESTORE).stdout(Stdio::null()).spawn().expect("it starts");
        let deadline = Instant::now() + SOON;
        while !data.join("unfinished-restore").join(reached).exists()
            && restore.try_wait().expect("asked").is_none()
        {
            assert!(Instant::now() < deadline);
            std::thread::sleep(Duration::from_micros(200));
        }
        restore.kill().and_then(|()| restore.wait()).expect("killed");
        if !data.join("storage.json").exists() {
            refused(&test, "server --config node-1/node.toml", 2, "unfinished restore");
            done(&test, RESTORE);
        }
        assert_eq!(done(&test, "key show node-1/data --identity offline-identity.txt")["opened"], 3);
    }

    // The node's own identity serves too, also under its old name. Root restores for the user of the service.
    fs::remove_dir_all(&data).and_then(|()| fs::create_dir(&data)).expect("emptied");
    fs::copy(test.dir.path().join("disk-1/identity.key"), data.join("node.key")).expect("copied");
    let is_root = chown(&data, Some(4_242), None).is_ok();
    done(&test, "restore saved --config node-1/node.toml --identity node-1/data/node.key --yes");
    for name in ["lock", "log", "node.key", "storage.json"].into_iter().filter(|_| is_root) {
        assert_eq!(data.join(name).metadata().expect("there").uid(), 4_242, "{name}");
    }
    test.cluster.form().await.expect("formed");
    assert_all_readable(&test, 1, &kept).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_certificate_files_is_restored_from_the_backups_in_its_data_directory() {
    let mut test = cluster_of(1, "").await;
    let kept = escrow(&test, &[1], 1, 3).await;
    done(&test, "backup hook freeze --config node-1/node.toml --timeout 120");
    let restore =
        "restore node-1/data/backups --config node-1/node.toml --identity offline-identity.txt --yes";
    refused(&test, restore, 5, "Stop it before you restore");
    test.cluster.kill(1).await.expect("killed");
    let restored = done(&test, restore);
    assert!(
        restored["next"].to_string().contains("member add") && restored["join_token"] == "",
        "{restored}"
    );
    let data = trail::data(&test, 1);
    assert!(data.join("before-restore-1/log").exists() && data.join("backups").exists());
    test.cluster.form().await.expect("formed");
    assert_all_readable(&test, 1, &kept).await;
}
