//! The commands `backup create`, `backup verify` and `key show`.

use std::os::unix::fs::PermissionsExt as _;

use strongroom_config::Config;
use strongroom_domain::backups::BackupEvent;
use strongroom_node::backup::Backup;
use strongroom_node::server::load_tls;
use strongroom_protocol::signed::{Manifest, Signed};

use super::*;
use crate::common::steps::escrow;

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_shows_a_key_only_with_an_audit_record() {
    let mut test = cluster_of(1, "").await;
    escrow(&test, &[1], 1, 3).await;
    let (first, dir) = (deposit(1), test.dir.path().to_owned());
    let secret = first.secret.expose_text().expect("text");
    for role in ["auditor", "helpdesk-advanced", "importer", "officer"] {
        refused(&test, &format!("backup create saved --profile profiles/{role}"), 4, "may not");
        refused(&test, &format!("backup drill --profile profiles/{role}"), 4, "may not");
    }
    let digest = done(&test, "status")["nodes"][0]["digest"].clone();
    let made = done(&test, "backup create saved");
    assert_eq!((&made["keys"], &made["quorum"]), (&3.into(), &true.into()));
    assert_eq!(made["digest"], digest);
    assert_eq!(events(&test).await.last(), Some(&AuditEvent::Backups(BackupEvent::BackupExported)));
    refused(&test, "backup create saved", 5, "exists");
    done(&test, "backup create saved --replace");
    assert_eq!(dir.join("saved").metadata().expect("there").permissions().mode() & 0o777, 0o600);
    assert!(!String::from_utf8_lossy(&fs::read(dir.join("saved")).expect("read")).contains(secret));
    let full =
        command(&test, "backup create -").stdout(fs::File::create("/dev/full").expect("opened")).output();
    assert_eq!(failure(&full.expect("it runs")).0, 1);

    test.cluster.stop_all().await.expect("stopped");
    refused(&test, "backup create saved --replace --timeout 1", 75, "");
    let show = "key show saved --identity offline-identity.txt";
    refused(&test, &format!("{show} --machine PC-9"), 3, "no such key");
    refused(&test, &format!("{show} --key-id 57420000"), 2, "more than one computer matches");
    refused(&test, &format!("{show} --machine PC-00001 --reason {secret}"), 2, "reason");
    for record in ["/dev/null", "missing/record", "saved", "offline-identity.txt"] {
        assert!(
            refused(&test, &format!("{show} --machine PC-00001 --record {record}"), 1, "could not be logged")
                .is_empty()
        );
    }
    for machine in ["PC-00001", "pc-00001"] {
        let shown = done(&test, &format!("{show} --machine {machine} --reason locked"));
        assert!(shown["keys"][0]["secret"] == secret && shown["keys"][1].is_null());
    }
    let record = fs::read_to_string(dir.join("saved.shown")).expect("a record");
    assert_eq!(
        record.lines().filter(|line| line.contains(&key(1).to_string()) && line.contains("locked")).count(),
        2
    );
    assert!(!record.contains(secret));
}

#[tokio::test(flavor = "multi_thread")]
async fn each_verification_depth_finds_its_kind_of_damage() {
    let test = cluster_of(1, "").await;
    escrow(&test, &[1], 1, 3).await;
    done(&test, "backup create saved");
    for (flags, depth) in
        [(" --depth file", "file"), ("", "state"), (" --identity offline-identity.txt", "keys")]
    {
        assert_eq!(done(&test, &format!("backup verify saved{flags}"))["verified"], depth);
    }
    let (saved, copy) = (test.dir.path().join("saved"), test.dir.path().join("copy"));
    let whole = fs::read(&saved).expect("read");
    let tls =
        load_tls(&Config::load(&test.dir.path().join("node-1/node.toml")).expect("valid")).expect("loaded");
    let is_accepted = |bytes: &[u8]| {
        fs::write(&copy, bytes).expect("written");
        Backup::open(&copy, Some(&tls.trust())).and_then(|backup| backup.verify_hash()).is_ok()
    };
    assert!(is_accepted(&whole) && !is_accepted(&[&whole[..], b"\n"].concat()));
    for place in 0..whole.len() {
        let mut flipped = whole.clone();
        flipped[place] ^= 0x80;
        assert!(!is_accepted(&flipped) && !is_accepted(&whole[..place]), "byte {place}");
    }

    let mut backup = Backup::open(&saved, None).expect("whole");
    let mut snapshot = whole[backup.heading().len()..].to_vec();
    let write = |backup: &Backup, snapshot: &[u8]| {
        fs::write(&copy, [&backup.heading(), snapshot].concat()).expect("written")
    };
    backup.manifest.statement.at.0 += 1;
    write(&backup, &snapshot);
    refused(&test, "backup verify copy --depth file", 1, "signature");

    // A node with bad memory signs a wrong row. The last bytes of a block are not compressed.
    let (rows, hash) = snapshot.split_last_chunk_mut::<32>().expect("a hash");
    rows[rows.len() - size_of::<u64>() - 1] ^= 1;
    hash.copy_from_slice(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, rows).as_ref());
    backup.manifest =
        Signed::new(Manifest { sha256: *hash, ..backup.manifest.statement }, &tls).expect("signed");
    write(&backup, &snapshot);
    done(&test, "backup verify copy --depth file");
    refused(&test, "backup verify copy", 1, "records do not match the checksum");

    done(&test, "cert ca --dir other --cluster test");
    refused(&test, "backup verify saved --ca other/ca.crt", 1, "signature");
    refused(&test, "backup verify saved --depth keys", 2, "--identity");
    refused(&test, "backup verify node-1/node.toml", 1, "not a Strongroom backup");
    refused(&test, "backup verify node-1", 2, "not a regular file");
    fs::write(&copy, "strongroom backup 3\n").expect("written");
    refused(&test, "backup verify copy", 1, "newer release");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_that_is_cut_off_and_behind_never_replaces_a_better_backup() {
    let mut test = cluster_of(3, "").await;
    test.cluster.stop(3).await.expect("stopped");
    escrow(&test, &[1, 2], 1, 3).await;
    done(&test, "backup create saved");
    test.cluster.stop_all().await.expect("stopped");
    // It listens where the others do not call, and it cannot win their votes.
    let config = test.dir.path().join("node-3/node.toml");
    let mut apart = Config::load(&config).expect("valid");
    apart.listen.peer.set_ip([127, 0, 0, 2].into());
    apart.zone = "apart".to_owned();
    fs::write(&config, apart.render().expect("text")).expect("written");
    test.cluster.start(3).await.expect("started");
    refused(&test, "backup create saved --replace", 5, "keep the existing file");
    for node in [1, 2] {
        test.cluster.start(node).await.expect("started");
    }
    escrow(&test, &[1, 2], 10, 1).await;
    assert_eq!(done(&test, "backup create saved --replace --zone apart")["keys"], 4);
}
