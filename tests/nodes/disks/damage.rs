//! `key show`, `salvage` and `restore` read whatever is left on a damaged disk.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;
use strongroom_client::Deposit;
use strongroom_protocol::proto::{FindRequest, StatusResponse};
use strongroom_protocol::tls::ca::{Authority, IssueRequest};
use strongroom_values::ids::Role;

use super::{Exported, copy, export, files, log_file};
use crate::common::steps::{done, escrow, refused};
use crate::common::trail::data;
use crate::common::*;

/// Keys with a history. The refused one comes with the id of the contested one.
const CONTESTED: u64 = 299;
const PURGED: u64 = 300;
const MOVED: u64 = 301;
const REFUSED: u64 = 302;
/// A key in an entry of its own, behind the snapshot.
const MIDDLE: u64 = 303;
/// Most keys that one damaged place costs if no other file has them: a sector of compressed rows.
const LOST_MAX: usize = 45;
const NO_KEYRING: &str = "the newest keyring is damaged";

/// A stopped node with a snapshot. After that a key was refused, one moved and one purged, and the data key replaced.
/// Returns the keys that are stored as they were escrowed.
async fn stopped_node() -> (TestCluster, Vec<Kept>) {
    let mut test = one_node().await;
    let mut kept = escrow(&test, &[1], 1, 60).await;
    escrow(&test, &[1], CONTESTED, 3).await;
    let (backup, policy) = (test.dir.path().join("saved"), test.dir.path().join("policy.json"));
    done(&test.strongroom("operator", &[1], &["backup", "create", text(&backup)]));
    kept.extend(escrow(&test, &[1], MIDDLE, 1).await);

    let conflict = Deposit { key_id: Some(key(CONTESTED)), ..deposit(REFUSED) };
    test.client("importer", &[1]).escrow(&conflict).await.expect_err("refused");
    let authority = Authority::open(&test.cluster.layout().authority()).expect("the CA");
    let second = authority.issue(IssueRequest::new(Role::Officer, "second")).expect("issued");
    authority.write_profile(&test.cluster.layout().profile("second"), &second).expect("written");
    fs::write(&policy, r#"{"retention": {"purge_after_days": 0}}"#).expect("written");
    for (profile, words) in [
        ("officer", &["policy", "set", text(&policy)][..]),
        ("officer", &["key", "move", &key(MOVED).to_string(), "--to", "PC-RIGHT"]),
        ("officer", &["machine", "retire", "PC-00300", "--reason", "sold"]),
        ("officer", &["machine", "purge", "PC-00300"]),
        ("second", &["machine", "purge", "PC-00300"]),
        ("operator", &["keyring", "rotate"]),
    ] {
        done(&test.strongroom(profile, &[1], words));
    }
    let is_resealed =
        |status: &StatusResponse| status.keyring.is_some_and(|keyring| !keyring.has_old_data_keys);
    test.cluster.wait_for("the old data key to go", SOON, &[1], is_resealed).await.expect("resealed");
    kept.extend(escrow(&test, &[1], 100, 60).await);
    assert!(test.cluster.stop(1).await.expect("stopped"), "by itself");
    (test, kept)
}

fn text(path: &Path) -> &str {
    path.to_str().expect("text")
}

/// Changes one bit of the first entry of the log that names the machine of key `n`.
fn damage_entry(disk: &Path, n: u64) {
    let (path, machine) = (log_file(disk), deposit(n).machine.to_string());
    let mut log = fs::read(&path).expect("read");
    let at = log.windows(machine.len()).position(|bytes| bytes == machine.as_bytes()).expect("its entry");
    log[at] ^= 1;
    fs::write(path, log).expect("written");
}

/// Changes one bit of each keyring in a database, except the first.
fn damage_later_keyrings(database: &Path) {
    const HEADER: &[u8] = b"age-encryption";
    let mut bytes = fs::read(database).expect("read");
    let keyrings: Vec<_> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(HEADER)).collect();
    keyrings[1..].iter().for_each(|at| bytes[*at] ^= 1);
    fs::write(database, bytes).expect("written");
}

/// How many of `kept` are not among the `exported` keys. Checks that no key is in use where it does not belong.
#[track_caller]
fn missing(exported: &Exported, kept: &[Kept], case: &str) -> usize {
    let secret = |n| Value::from(deposit(n).secret.expose_text());
    for key in exported.values().filter(|key| key["state"] != "disputed") {
        assert!(key["secret"] != secret(REFUSED), "{case}: the refused key is {}", key["state"]);
    }
    let is_there = |deposit: &Deposit| {
        let machine = deposit.machine.to_string();
        exported
            .values()
            .any(|key| key["secret"].as_str() == deposit.secret.expose_text() && key["machine"] == machine)
    };
    kept.iter().filter(|(deposit, _)| !is_there(deposit)).count()
}

/// Damages a file in one of four ways.
fn damage(path: &Path, way: u64, seeded: &mut Seeded) -> String {
    let mut bytes = fs::read(path).expect("read");
    // sled leaves unused space behind what it has written.
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    if way == 0 || used == 0 {
        fs::remove_file(path).expect("removed");
        return "removed".to_owned();
    }
    let at = seeded.draw(used as u64) as usize;
    match way {
        1 => bytes[at] ^= 1 << seeded.draw(8),
        2 => bytes.iter_mut().skip(at / 512 * 512).take(512).for_each(|byte| *byte = 0),
        _ => bytes.truncate(at),
    }
    fs::write(path, bytes).expect("written");
    format!("{} at {at}", ["a wrong bit", "a zeroed sector", "cut"][way as usize - 1])
}

fn file_in(folder: &Path, is_meant: impl Fn(&str) -> bool) -> PathBuf {
    files(folder).into_keys().find(|path| is_meant(text(path))).expect("such a file")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_recovered_as_long_as_any_intact_file_holds_it() {
    let (test, kept) = stopped_node().await;
    let (whole, disk) = (data(&test, 1), test.dir.path().join("disk"));
    let (output, expected) = export(&test, &whole);
    assert_eq!(done(&output)["unread"], Value::Array(Vec::new()));
    assert_eq!((missing(&expected, &kept, "whole"), expected.len()), (0, kept.len() + 3));
    assert_eq!(expected[&key(MOVED).to_string()]["machine"], "PC-RIGHT");
    assert!(!expected.contains_key(&key(PURGED).to_string()));

    for seed in seeds("damage", [1]) {
        let seed = seed.number;
        let mut seeded = Seeded::of(seed);
        for (file, content) in files(&whole) {
            let file = file.strip_prefix(&whole).expect("in it");
            // Small files are either whole or not.
            for way in if content.len() > 8_192 { vec![0, 1, 2, 3] } else { vec![0, 1] } {
                copy(&whole, &disk);
                let case = format!(
                    "seed {seed}, {}: {}",
                    file.display(),
                    damage(&disk.join(file), way, &mut seeded)
                );
                let before = files(&disk);
                let (output, exported) = export(&test, &disk);
                let said = String::from_utf8_lossy(&output.stderr);
                assert!(
                    exported == expected,
                    "{case}: {} keys, not {}: {said}",
                    exported.len(),
                    expected.len()
                );
                assert!(output.status.success() || said.contains("part of this disk"), "{case}: {said}");
                assert!(files(&disk) == before, "{case}: the disk was changed");
            }
        }
        // The only source that is left is damaged too.
        let old: Vec<_> = kept.iter().filter(|(_, receipt)| receipt.key_id <= key(60)).cloned().collect();
        for (left, name, holds) in
            [("base", "/db", &kept), ("snapshots", ".snapshot", &old), ("log", ".wal", &kept)]
        {
            for way in [1, 2] {
                copy(&whole, &disk);
                for folder in ["base", "snapshots", "log"].into_iter().filter(|folder| *folder != left) {
                    fs::remove_dir_all(disk.join(folder)).expect("removed");
                }
                let file = file_in(&disk, |path| path.ends_with(name));
                let case = format!("seed {seed}, only {left}: {}", damage(&file, way, &mut seeded));
                let (output, exported) = export(&test, &disk);
                let said = String::from_utf8_lossy(&output.stderr);
                // A snapshot has its keyring once, and a database may have its newest keyring once.
                let has_no_keyring = (left == "snapshots" && said.contains("keyring"))
                    || (left == "base" && said.contains(NO_KEYRING) && !output.status.success());
                let lost = missing(&exported, holds, &case);
                assert!(lost <= LOST_MAX || has_no_keyring, "{case}: {lost} keys are lost: {said}");
                assert!(
                    lost == 0 || said.contains("could not be read") || has_no_keyring,
                    "{case}: {lost} keys are lost in silence"
                );
            }
        }
    }

    // sled silently goes back to a state before the damage. The keys behind it are found, but their keyring is not.
    copy(&whole, &disk);
    ["log", "snapshots"].iter().for_each(|folder| fs::remove_dir_all(disk.join(folder)).expect("removed"));
    damage_later_keyrings(&file_in(&disk, |path| path.ends_with("/db")));
    let (output, exported) = export(&test, &disk);
    refused(&output, 1, &["part of this disk cannot be read", NO_KEYRING, "keep this disk"]);
    assert_eq!(exported[&key(1).to_string()]["secret"], Value::from(deposit(1).secret.expose_text()));

    // States that were set aside are read too, whole or not.
    for (name, way) in [("replaced-1", None), ("damaged-1", Some(0))] {
        copy(&whole, &disk);
        let database = file_in(&disk, |path| path.ends_with("/db"));
        if let Some(at) = way {
            let mut bytes = fs::read(&database).expect("read");
            bytes[at] ^= 1;
            fs::write(&database, bytes).expect("written");
        }
        fs::rename(database.parent().expect("its folder"), disk.join("base").join(name)).expect("moved");
        ["log", "snapshots"]
            .iter()
            .for_each(|folder| fs::remove_dir_all(disk.join(folder)).expect("removed"));
        let (_, exported) = export(&test, &disk);
        assert_eq!(missing(&exported, &kept, name), 0, "{name}");
        assert!(!exported.contains_key(&key(PURGED).to_string()), "{name}");
    }

    // Behind a gap, purges and corrections count, and no escrow is taken for accepted.
    copy(&whole, &disk);
    fs::remove_dir_all(disk.join("base")).expect("removed");
    damage_entry(&disk, MIDDLE);
    let (output, exported) = export(&test, &disk);
    refused(&output, 1, &["part of this disk cannot be read", "bytes are damaged", "keep this disk"]);
    assert_eq!(missing(&exported, &kept, "a gap"), 0);
    assert!(!exported.contains_key(&key(PURGED).to_string()));
    assert_eq!(exported[&key(MOVED).to_string()]["machine"], "PC-RIGHT");
    let states = [1, MIDDLE, 100].map(|n| exported[&key(n).to_string()]["state"].clone());
    assert_eq!(states, ["active", "disputed", "disputed"]);
}

fn restore(test: &TestCluster, words: &[&str]) -> Output {
    let mut command = Command::new(program());
    command.args(["--output", "json", "restore", "--config"]);
    command.arg(test.cluster.layout().node(1).expect("a node").config_path()).args(words);
    run(command, "")
}

fn salvage(test: &TestCluster, disk: &Path) -> Output {
    let identity = test.cluster.layout().offline_identity();
    test.strongroom("officer", &[1], &["salvage", "--apply", text(disk), "--identity", text(&identity)])
}

#[tokio::test(flavor = "multi_thread")]
async fn one_wrong_bit_in_the_log_locks_no_key_and_stops_no_recovery() {
    let (mut test, kept) = stopped_node().await;
    let (disk, saved) = (data(&test, 1), test.dir.path().join("disk"));
    damage_entry(&disk, MIDDLE);
    fs::remove_file(disk.join("storage.json")).expect("removed");
    copy(&disk, &saved);

    // The database has the damaged entry, so nothing is lost.
    let before = files(&disk);
    let (output, exported) = export(&test, &disk);
    let plan = done(&restore(&test, &["--dry-run"]))["survey"].clone();
    assert_eq!(missing(&exported, &kept, "an old entry"), 0);
    for unread in [done(&output)["unread"].to_string(), plan["unread"].to_string()] {
        assert!(
            unread.contains("storage.json is missing") && unread.contains("bytes are damaged"),
            "{unread}"
        );
    }
    assert_eq!(plan["objections"], Value::Array(Vec::new()));
    refused(&restore(&test, &[]), 2, &["Nothing was changed"]);
    assert!(files(&disk) == before, "the disk was changed");
    done(&restore(&test, &["--yes"]));
    test.cluster.start(1).await.expect("it serves");
    test.cluster.wait_settled(&[1]).await.expect("alone");
    assert_all_held(&test, 1, &kept).await;
    let found = done(&salvage(&test, &saved));
    assert_eq!((&found["on_disk"], &found["lacking"]), (&exported.len().into(), &Value::Array(Vec::new())));
    test.cluster.kill(1).await.expect("killed");

    // Without the database, the entries behind the damage are given up only on request.
    fs::remove_dir_all(saved.join("base")).expect("removed");
    copy(&saved, &disk);
    let words =
        ["are damaged after number", "another surviving node", "--allow-losing-entries-of 1", "salvage"];
    refused(&restore(&test, &["--yes"]), 5, &words);
    done(&restore(&test, &["--yes", "--allow-losing-entries-of", "1"]));
    assert!(!files(&disk.join("cut-off")).is_empty(), "their keys are kept");
    test.cluster.start(1).await.expect("it serves");
    test.cluster.wait_settled(&[1]).await.expect("alone");
    refused(&salvage(&test, &saved), 1, &["part of this disk cannot be read"]);
    let is_readable = |(_, receipt): &Kept| receipt.key_id != key(MIDDLE);
    assert_all_held(&test, 1, &kept.into_iter().filter(is_readable).collect::<Vec<_>>()).await;
    // They wait for an officer.
    let request = FindRequest { key_id_prefix: key(100).to_string(), ..FindRequest::default() };
    let auditor = test.client("auditor", &[1]);
    assert_eq!(auditor.find(&request).await.expect("found").keys[0].state, "disputed");
    done(&test.strongroom("officer", &[1], &["key", "accept", &key(100).to_string()]));
    assert_eq!(auditor.find(&request).await.expect("found").keys[0].state, "active");
}
