//! The keys of many machines with one approval, through the command line and real nodes.
#![allow(clippy::unwrap_used)] // a test that cannot go on should stop where it is

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Output};

use serde_json::Value;
use strongroom_values::ids::NodeId;

use crate::common::steps::{done, escrow, refused};
use crate::common::trail::all_on_record;
use crate::common::*;

const DESK: &str = "helpdesk-advanced";
/// More than one page.
const KEYS: u64 = 300;
/// The CSV of the first page fits into this many blocks of 1,024 bytes, and that of all keys does not.
const FULL_DISK_BLOCKS: u64 = 32;

/// A command at node 1, in the test's folder.
fn command(test: &TestCluster, profile: &str, words: &str) -> Command {
    let words = Vec::from_iter(words.split(' '));
    let mut command = test.command(&test.cluster.layout().profile(profile), &[1], &words);
    command.current_dir(test.dir.path());
    command
}

fn by(test: &TestCluster, profile: &str, words: &str) -> Output {
    run(command(test, profile, words), "")
}

/// Runs a command of the desk that can write no file beyond [`FULL_DISK_BLOCKS`].
fn with_a_full_disk(test: &TestCluster, words: &str) -> Output {
    let (inner, mut shell) = (command(test, DESK, words), Command::new("bash"));
    shell.arg("-c").arg(format!("trap '' XFSZ; ulimit -f {FULL_DISK_BLOCKS}; exec \"$0\" \"$@\""));
    shell.arg(inner.get_program()).args(inner.get_args()).current_dir(test.dir.path());
    shell.envs(inner.get_envs().filter_map(|(name, value)| Some((name, value?))));
    // With it, bash counts in blocks of half the size.
    shell.env_remove("POSIXLY_CORRECT");
    run(shell, "")
}

/// The id of the request that a command has ended with.
#[track_caller]
fn waits(output: &Output) -> String {
    refused(output, 4, &["approval grant"])["approval"].as_str().unwrap().to_owned()
}

async fn with_keys(test: TestCluster, nodes: &[NodeId], count: u64) -> TestCluster {
    escrow(&test, nodes, 1, count).await;
    test
}

/// Checks that the file has exactly the first keys, in order. Returns their number.
#[track_caller]
fn keys_in(test: &TestCluster, name: &str) -> u64 {
    let mut file = csv::Reader::from_path(test.dir.path().join(name)).unwrap();
    assert_eq!(Vec::from_iter(file.headers().unwrap().iter().take(2)), ["KeyID", "RecoveryKey"]);
    let mut count = 0;
    for row in file.records().map(Result::unwrap).filter(|row| !row[0].is_empty()) {
        count += 1;
        assert_eq!(&row[0], key(count).to_string());
        assert!(row[1].as_bytes() == deposit(count).secret.expose(), "key {count}");
    }
    count
}

/// How often the audit trail says that each key was shown.
fn reveals(test: &TestCluster) -> BTreeMap<String, usize> {
    let export = by(test, "auditor", "audit export --consistency quorum");
    assert!(export.status.success(), "{}", String::from_utf8_lossy(&export.stderr));
    let mut shown = BTreeMap::new();
    for record in
        serde_json::Deserializer::from_slice(&export.stdout).into_iter::<Value>().map(Result::unwrap)
    {
        let reveal = match record["event"].as_str() {
            Some("reveal") => &record["details"],
            Some("reveal-reconciled") => &record["details"]["reveal"],
            _ => continue,
        };
        if record["outcome"] == "allowed" {
            *shown.entry(reveal["key_id"].as_str().unwrap().to_owned()).or_default() += 1;
        }
    }
    shown
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_is_approved_once_and_an_interrupted_file_is_continued() {
    let test = with_keys(one_node().await, &[1], KEYS + 1).await;
    let at = |name: &str| test.dir.path().join(name);
    let names: String = (1..=KEYS).rev().map(|number| format!("pc-{number:05}\r\n")).collect();
    fs::write(at("locked.txt"), format!("{names}NOWHERE-1\r\n")).unwrap();
    done(&by(&test, "officer", &format!("machine lost PC-{KEYS:05}")));
    let reveal = "reveal --from locked.txt --reason outage --csv-out keys.csv";

    refused(&by(&test, DESK, "reveal --from locked.txt --reason outage"), 2, &["--csv-out"]);
    refused(
        &by(&test, DESK, "reveal --from locked.txt --reason outage --csv-out locked.txt"),
        5,
        &["exists"],
    );
    assert!(refused(&by(&test, "helpdesk", reveal), 4, &[])["approval"].is_null());
    let id = waits(&by(&test, DESK, reveal));
    refused(&by(&test, DESK, &format!("approval grant {id}")), 4, &[]);
    assert_eq!(waits(&by(&test, DESK, reveal)), id, "asking again changes nothing");
    assert!(!at("keys.csv").exists() && reveals(&test).is_empty());
    let shown = done(&by(&test, "officer", &format!("approval show {id}")));
    assert_eq!(shown["request"]["kind"], "reveal-many");
    assert_eq!(shown["machines"].as_array().unwrap().len() as u64, KEYS);
    done(&by(&test, "officer", &format!("approval grant {id}")));

    refused(&with_a_full_disk(&test, reveal), 1, &["Run the same command again to continue"]);
    let before = keys_in(&test, "keys.csv");
    assert!((1..KEYS - 1).contains(&before), "{before}");
    let output = by(&test, DESK, reveal);
    let result = done(&output);
    assert_eq!((keys_in(&test, "keys.csv"), result["keys"].as_u64()), (KEYS - 1, Some(KEYS - 1)));
    assert_eq!(result["left_out"][0]["machine"], format!("PC-{KEYS:05}"));
    assert_eq!(result["unknown"], serde_json::json!(["NOWHERE-1"]));
    assert_eq!(fs::metadata(at("keys.csv")).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(!at("keys.csv.progress").exists());
    refused(&by(&test, DESK, reveal), 5, &["exists"]);

    let (audited, importer) = (reveals(&test), test.client("importer", &[1]));
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(audited.len() as u64, KEYS - 1, "no other key was shown");
    for number in 1..KEYS {
        let (records, own) = (audited[&key(number).to_string()], deposit(number));
        assert!(number > before || records == 1, "key {number} was in the file, and was revealed again");
        assert!(!printed.contains(own.secret.expose_text().unwrap()), "key {number} is printed");
        assert!(importer.rotation(&own.machine, 0).await.unwrap().owed_since_ms.is_some(), "key {number}");
    }
    assert!(importer.rotation(&deposit(KEYS + 1).machine, 0).await.unwrap().owed_since_ms.is_none());
    let status = done(&by(&test, "operator", "status"));
    for figure in ["keys_shown", "rotations_left"] {
        assert!(status["wave"][figure].as_u64().unwrap() >= KEYS - 1, "{}", status["wave"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_survivor_reveals_many_keys_and_each_is_audited_later() {
    let mut test = with_keys(three_nodes().await, &ALL, 12).await;
    test.cluster.wait_settled(&ALL).await.unwrap();
    for node in others(1) {
        test.cluster.kill(node).await.unwrap();
    }

    let reveal = "reveal --pattern PC-0000? --reason outage --csv-out keys.csv";
    let id = waits(&by(&test, DESK, reveal));
    done(&by(&test, "officer", &format!("approval grant {id}")));
    assert_eq!(done(&by(&test, DESK, reveal))["freshness"]["consistency"], "degraded");
    assert_eq!(keys_in(&test, "keys.csv"), 9);

    for node in others(1) {
        test.cluster.start(node).await.unwrap();
    }
    all_on_record(&test, &ALL).await;
    assert_eq!(reveals(&test), BTreeMap::from_iter((1..=9).map(|number| (key(number).to_string(), 1))));
    for number in 1..=12 {
        let rotation = test.client("importer", &[1]).rotation(&deposit(number).machine, 0).await.unwrap();
        assert_eq!(rotation.owed_since_ms.is_some(), number <= 9, "key {number}");
    }
}
