//! Checks the hook against the contract of VMware Tools, and the annotations against the contract of Velero.
//!
//! VMware Tools pass `freeze`, then `thaw` or `freezeFail`. Any exit code but 0 fails the snapshot.

use std::fs;
use std::process::{Command, Output};

use yaml_rust2::YamlLoader;

use super::root::{Root, assert_reason};

const EVENTS: [&str; 3] = ["freeze", "thaw", "freezeFail"];

/// A machine whose program is the script `body`.
fn node(body: &str) -> Root {
    let root = Root::empty();
    root.script("strongroom", body);
    root.write("my node.toml", "");
    root
}

fn call(root: &Root, event: &str, seconds: &str) -> Output {
    Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/cluster/hooks/backup-hook"))
        .arg(event)
        .env_clear()
        .env("STRONGROOM_PROGRAM", root.at("strongroom"))
        .env("STRONGROOM_CONFIG", root.at("my node.toml"))
        .env("STRONGROOM_HOOK_TIMEOUT", seconds)
        .output()
        .unwrap()
}

#[test]
fn each_event_reaches_the_program() {
    let root = node(r#"printf '%s|' "$@""#);
    for event in EVENTS {
        let output = call(&root, event, "60");
        assert!(output.status.success(), "{output:?}");
        let expected =
            format!("backup|hook|{event}|--config|{}|--timeout|60|", root.at("my node.toml").display());
        assert_eq!(String::from_utf8_lossy(&output.stdout), expected);
    }
}

#[test]
fn a_failed_freeze_fails_the_snapshot_and_a_failed_thaw_does_not() {
    let root = node("echo the disk is full >&2; exit 75");
    for (event, code) in EVENTS.into_iter().zip([1, 0, 0]) {
        let output = call(&root, event, "60");
        assert_reason(&output, code, "exited with code 75");
        assert!(output.stderr.starts_with(b"the disk is full"));
    }
}

#[test]
fn a_program_that_hangs_is_killed_with_its_children() {
    let root = node("trap '' TERM; (sleep 120; echo survived) & wait");
    assert_reason(&call(&root, "freeze", "1"), 1, "was killed");
}

#[test]
fn a_machine_without_a_node_fails_no_snapshot() {
    for missing in ["strongroom", "my node.toml"] {
        let root = node("exit 1");
        fs::remove_file(root.at(missing)).unwrap();
        for event in EVENTS {
            let output = call(&root, event, "60");
            assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        }
    }
}

#[test]
fn bad_input_does_not_reach_the_program() {
    let root = node("echo called");
    assert_reason(&call(&root, "melt", "60"), 2, "usage");
    for seconds in ["0", "08", "1m", "1000"] {
        assert_reason(&call(&root, "freeze", seconds), 1, "STRONGROOM_HOOK_TIMEOUT");
    }
}

#[test]
fn velero_calls_the_program_with_the_configuration_of_the_pod() {
    let documents =
        YamlLoader::load_from_str(include_str!("../../../cluster/kubernetes/strongroom.yaml")).unwrap();
    let set = documents.iter().find(|document| document["kind"].as_str() == Some("StatefulSet")).unwrap();
    let pod = &set["spec"]["template"];
    let container = &pod["spec"]["containers"][0];
    let mut variables = container["env"].as_vec().unwrap().iter();
    let dir = variables.find(|variable| variable["name"].as_str() == Some("NODE_DIR")).unwrap();
    let config = format!("{}/node.toml", dir["value"].as_str().unwrap());
    let root = node(r#"echo "$@""#);
    for (phase, event, on_error) in [("pre", "freeze", "Fail"), ("post", "thaw", "Continue")] {
        let annotation = |name: &str| {
            let key = format!("{phase}.hook.backup.velero.io/{name}");
            pod["metadata"]["annotations"][key.as_str()].as_str().unwrap().to_owned()
        };
        assert_eq!(annotation("container"), container["name"].as_str().unwrap());
        assert_eq!(annotation("on-error"), on_error);
        let words: Vec<String> = serde_json::from_str(&annotation("command")).unwrap();
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).env("PATH", root.at(""));
        let said = String::from_utf8(command.output().unwrap().stdout).unwrap();
        assert_eq!(said, format!("backup hook {event} --config {config}\n"));
    }
}
