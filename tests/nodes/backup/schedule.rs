//! Scheduled backups and drills, and what the status says about them.

use std::time::{Duration, Instant};

use strongroom_domain::backups::BackupEvent;

use super::*;
use crate::common::steps::escrow;

fn warns(status: &StatusResponse, what: &str) -> bool {
    status.warnings.iter().any(|warning| warning.contains(what))
}

async fn backup_after(test: &TestCluster, index: u64) -> u64 {
    let status =
        until(test, "a backup", |status| status.backup.is_some_and(|backup| backup.index > index)).await;
    status.backup.expect("just seen").index
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_follows_each_ending_and_a_run_of_them_spares_the_older_ones() {
    let test = cluster_of(1, "[backup]\nfolder = 'kept'\nevery = '60s'\nkeep = 2\n").await;
    let (folder, kept) = (test.dir.path().join("node-1/kept"), escrow(&test, &[1], 1, 2).await);
    backup_after(&test, 0).await;
    let regular = backups_in(&folder).pop().expect("a backup");
    for (deposit, _) in &kept {
        let before = until(&test, "the status", |_| true).await.nodes[0].applied;
        let lost = test.strongroom("officer", &[1], &["machine", "lost", deposit.machine.as_str()]);
        crate::common::steps::done(&lost);
        backup_after(&test, before).await;
    }
    let files = backups_in(&folder);
    assert!(files.len() == 2 && files.contains(&regular), "{files:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_keeps_the_configured_number_of_backups() {
    let mut test =
        cluster_of(1, "[backup]\nfolder = 'kept'\nevery = '1s'\nkeep = 2\ndrill_every = '2s'\n").await;
    let (folder, mut index) = (test.dir.path().join("node-1/kept"), 0);
    escrow(&test, &[1], 1, 3).await;
    for _ in 0..3 {
        index = backup_after(&test, index).await;
    }
    until(&test, "a snapshot that consensus knows", |status| status.nodes[0].snapshot >= index).await;
    until(&test, "a drill", |status| status.backup.is_some_and(|backup| backup.drilled_at_ms.is_some()))
        .await;
    let (_, page) = test.page(1, "/metrics").await;
    for name in ["verified_timestamp", "drilled_timestamp", "interval"] {
        assert!(metric(&page, &format!("strongroom_backup_{name}_seconds")) > Some(0.0), "{name}");
    }
    assert!(test.cluster.stop(1).await.expect("stopped"), "by itself");
    assert!(!test.log(1).contains("still in use"));
    let files = backups_in(&folder);
    // A third one stays if the node stops just before its removal.
    assert!(matches!(files.len(), 2 | 3) && !files[0].to_string_lossy().contains("-000001-"), "{files:?}");
    assert_eq!(done(&test, &format!("backup verify {}", files[1].display()))["keys"], 3);

    let Some(small) = SmallDisk::over(folder.clone(), "256m") else {
        return skip("a full disk, since this process may not mount");
    };
    test.cluster.start(1).await.expect("started");
    let index = escrow(&test, &[1], 10, 1).await[0].1.index;
    backup_after(&test, index).await;
    small.resize("1m");
    until(&test, "a warning", |status| {
        warns(status, "the last backup of node 1 failed: there is not enough disk space")
    })
    .await;
    assert_eq!(metric(&test.page(1, "/metrics").await.1, "strongroom_backup_failed"), Some(1.0));
    done(&test, &format!("backup verify {}", backups_in(&folder)[0].display()));
    let index = escrow(&test, &[1], 20, 1).await[0].1.index;
    small.resize("256m");
    backup_after(&test, index).await;
    until(&test, "the end of the warning", |status| !warns(status, "backup")).await;
    test.cluster.stop(1).await.expect("stopped");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_does_not_repeat_a_scheduled_backup() {
    let mut test = cluster_of(1, "[backup]\nfolder = 'kept'\nevery = '1d'\n").await;
    let (node, tag) = (test.dir.path().join("node-1"), trail::data(&test, 1).join("CACHEDIR.TAG"));
    backup_after(&test, 0).await;
    for is_scheduled in [true, false] {
        test.cluster.stop(1).await.expect("stopped");
        if is_scheduled {
            drop(fs::remove_file(&tag));
        } else {
            let config = fs::read_to_string(node.join("node.toml")).expect("read");
            fs::write(node.join("node.toml"), config.replace("\nevery", "\n#every")).expect("written");
        }
        test.cluster.start(1).await.expect("started");
        until(&test, "the tag", |status| status.backup.is_some() && tag.exists() == is_scheduled).await;
        assert_eq!(backups_in(&node.join("kept")).len(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_certificate_brings_a_backup_before_the_next_is_due() {
    // The node looks every three seconds, and the schedule alone would wait for a minute.
    let test = cluster_of(1, "[backup]\nfolder = 'kept'\nevery = '60s'\n").await;
    let first = until(&test, "a backup", |status| status.backup.is_some()).await.backup.expect("just seen");
    let layout = test.cluster.layout();
    let certificate = layout.nodes[0].dir.join("node.crt");
    done(&test, &format!("cert renew --dir {} {}", layout.authority().display(), certificate.display()));
    let second =
        until(&test, "another", |status| status.backup.is_some_and(|own| own.index > first.index)).await;
    assert!(second.backup.is_some_and(|own| own.at_ms < first.at_ms + 60_000));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_certificate_ends_the_pause_after_a_failed_backup() {
    let mut test = cluster_of(1, "[backup]\nfolder = 'kept'\nevery = '1d'\n").await;
    let folder = test.dir.path().join("node-1/kept");
    test.cluster.stop(1).await.expect("stopped");
    drop(fs::remove_dir_all(&folder));
    fs::write(&folder, "in the way").expect("written");
    // The pause begins later than this, and lasts a minute.
    let pause_ends = Instant::now() + Duration::from_secs(60);
    test.cluster.start(1).await.expect("started");
    until(&test, "a warning", |status| warns(status, "the last backup of node 1 failed")).await;
    fs::remove_file(&folder).expect("removed");
    let layout = test.cluster.layout();
    let certificate = layout.nodes[0].dir.join("node.crt");
    done(&test, &format!("cert renew --dir {} {}", layout.authority().display(), certificate.display()));
    until(&test, "a backup", |status| status.backup.is_some() && !warns(status, "backup")).await;
    assert!(Instant::now() < pause_ends);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drill_leaves_one_record_and_fails_on_a_damaged_backup() {
    let test = cluster_of(3, "").await;
    escrow(&test, &ALL, 1, 5).await;
    refused(&test, "backup drill", 3, "no backup");
    let (data, freeze) =
        (trail::data(&test, 3), "backup hook freeze --config node-3/node.toml --timeout 120");
    done(&test, freeze);
    done(&test, "keyring rotate");
    let drill = done(&test, "backup drill");
    assert_eq!((&drill["node"], &drill["keys_opened"]), (&3.into(), &5.into()));
    assert!(!data.join("drill").exists());

    damage(&backups_in(&data.join("backups"))[0]);
    refused(&test, "backup drill", 1, "damaged");
    until(&test, "a warning", |status| warns(status, "(backup drill) on node 3 failed")).await;
    done(&test, freeze);
    done(&test, "backup drill");
    until(&test, "the end of the warning", |status| !warns(status, "drill")).await;
    test.cluster.wait_settled(&ALL).await.expect("settled");
    let passed = |event| {
        if let AuditEvent::Backups(BackupEvent::BackupDrilled { fault, .. }) = event {
            Some(fault.is_none())
        } else {
            None
        }
    };
    assert_eq!(events(&test).await.into_iter().filter_map(passed).collect::<Vec<_>>(), [true, false, true]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolled_back_cluster_fails_its_drill_and_keeps_the_newer_backup() {
    let mut test = cluster_of(1, "[backup]\nfolder = 'kept'\nkeep = 1\n").await;
    let (data, image) = (trail::data(&test, 1), test.dir.path().join("image"));
    test.cluster.stop(1).await.expect("stopped");
    assert!(Command::new("cp").arg("-a").args([&data, &image]).status().expect("it runs").success());
    test.cluster.form().await.expect("formed");
    for number in 1..10 {
        escrow(&test, &[1], number, 1).await;
    }
    let freeze = "backup hook freeze --config node-1/node.toml --timeout 120";
    done(&test, freeze);
    lose_all(&mut test).await;
    fs::rename(image, data).expect("put back");
    test.cluster.form().await.expect("formed");
    refused(&test, "backup drill", 1, &format!("key {} is in the backup, but is missing", key(1)));
    done(&test, freeze);
    done(&test, freeze);
    let keys = |file: PathBuf| done(&test, &format!("backup verify {}", file.display()))["keys"].clone();
    assert_eq!(
        backups_in(&test.dir.path().join("node-1/kept")).into_iter().map(keys).collect::<Vec<_>>(),
        [9, 0]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_with_an_unreadable_key_is_kept_beside_the_verified_one() {
    let test = cluster_of(3, "").await;
    let freeze = "backup hook freeze --config node-3/node.toml --timeout 120";
    done(&test, freeze);
    let broken = crate::custody::keep_what_does_not_open(&test).await.to_string();
    escrow(&test, &ALL, 1, 1).await;
    assert!(done(&test, freeze)["remarks"].to_string().contains(&broken));
    until(&test, "a warning", |status| warns(status, "the last backup of node 3 failed")).await;
    let files = backups_in(&trail::data(&test, 3).join("backups"));
    let [verified, flawed] =
        [0, 1].map(|place| format!("{} --identity offline-identity.txt", files[place].display()));
    done(&test, &format!("backup verify {verified}"));
    refused(&test, &format!("backup verify {flawed}"), 1, &broken);
    done(&test, &format!("key show {flawed} --machine PC-00001"));
}
