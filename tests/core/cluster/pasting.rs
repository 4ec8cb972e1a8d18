//! The commands that the program prints are pasted into a real shell, and must arrive with the right arguments.

use std::process::{Command, Output};

use strongroom_client::Deposit;

use crate::common::steps::done;
use crate::common::*;

const NAMES: [&str; 8] =
    ["TEST&LAB-1", "TEST$LAB", "TEST-O'NEIL", "COPY(2)", "#LAB1", "~{LAB2}^!%", "A$(B)&'C", "-LAB3"];

/// The arguments that the program gets when `line` is pasted into `sh`.
fn pasted(line: &str) -> Vec<String> {
    let script = format!("strongroom() {{ printf '%s\\0' \"$@\"; }}\n{line}");
    // Without a PATH, a part of a name that the shell takes for a program runs nothing.
    let output =
        Command::new("/bin/sh").args(["-c", &script]).env_clear().env("PATH", "/nonexistent").output();
    let Output { stdout, stderr, .. } = output.expect("a shell");
    assert!(stderr.is_empty(), "{line}: {}", String::from_utf8_lossy(&stderr));
    String::from_utf8(stdout).expect("text").split_terminator('\0').map(str::to_owned).collect()
}

/// The arguments of the command that the error of `output` suggests.
fn suggested(output: &Output) -> Vec<String> {
    let (_, error) = failure(output);
    let command = error["message"].as_str().and_then(|message| message.split('`').nth(1));
    pasted(command.unwrap_or_else(|| panic!("no command in {error}")))
}

fn as_officer(test: &TestCluster, arguments: &[impl AsRef<str>]) -> Output {
    test.strongroom("officer", &[1], &Vec::from_iter(arguments.iter().map(AsRef::as_ref)))
}

async fn escrow(test: &TestCluster, name: &str, key: Deposit) {
    let key = Deposit { machine: name.parse().expect("a name"), ..key };
    test.client("importer", &[1]).escrow(&key).await.expect("escrowed");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_in_a_refusal_names_the_right_computer() {
    let test = one_node().await;
    for (number, name) in (1..).zip(NAMES) {
        escrow(&test, name, deposit(number)).await;
        let separator = name.starts_with('-').then_some("--");
        let expected = Vec::from_iter(["machine", "retire"].into_iter().chain(separator).chain([name]));
        assert_eq!(suggested(&as_officer(&test, &["machine", "purge", "--", name])), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_in_a_refusal_merges_computers_whose_names_look_like_options() {
    let test = one_node().await;
    escrow(&test, "--OLD&", deposit(1)).await;
    escrow(&test, "-NEW$1", deposit(2)).await;
    let merge = suggested(&as_officer(&test, &["machine", "rename", "--", "--OLD&", "-NEW$1"]));
    assert_eq!(merge, ["machine", "merge", "--into=-NEW$1", "--", "--OLD&"]);
    done(&as_officer(&test, &merge));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_of_machine_show_name_the_right_computers() {
    let test = one_node().await;
    escrow(&test, "DISK&ONE", deposit(1)).await;
    escrow(&test, "COPY(2)", Deposit { key_id: Some(key(2)), ..deposit(1) }).await;
    let shown = as_officer(&test, &["machine", "show", "DISK&ONE", "--output", "table"]);
    let text = String::from_utf8(shown.stdout).expect("text");
    let commands = Vec::from_iter(text.lines().filter(|line| line.starts_with("  strongroom ")).map(pasted));
    let expected = [
        &["machine", "merge", "COPY(2)", "--into", "DISK&ONE"][..],
        &["machine", "retire", "COPY(2)"],
        &["machine", "rotate", "DISK&ONE"],
    ];
    assert_eq!(commands, expected, "{text}");
}

#[test]
fn the_command_that_trusts_a_ca_keeps_paths_with_spaces_whole() {
    let dir = tempfile::tempdir().expect("a folder");
    let strongroom = |arguments: &[&str]| {
        let mut command = without_settings(program());
        command.args(arguments).args(["--output", "json"]).current_dir(dir.path());
        run(command, "")
    };
    for ca in ["ca", "next ca"] {
        done(&strongroom(&["cert", "ca", "--dir", ca, "--cluster", "acme"]));
    }
    done(&strongroom(&[
        "cert",
        "issue",
        "--dir",
        "ca",
        "--role",
        "operator",
        "--name",
        "ops",
        "--out",
        "jo's profile",
    ]));
    let trust = suggested(&strongroom(&["cert", "renew", "--dir", "next ca", "jo's profile"]));
    assert_eq!(trust, ["cert", "trust", "--bundle", "jo's profile/ca.crt", "--add", "next ca/ca.crt"]);
}
