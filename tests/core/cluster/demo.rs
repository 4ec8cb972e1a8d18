//! `demo` runs the main use case in one command. No secret may be left in its output, in the output of the nodes, or in
//! any file.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use strongroom_agent::has_cryptsetup;
use strongroom_local_cluster::LocalCluster;
use strongroom_protocol::proto::FindRequest;
use strongroom_values::ids::KeyId;

use crate::common::*;

#[tokio::test(flavor = "multi_thread")]
async fn the_demo_succeeds_and_leaves_no_secret_behind() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut command = Command::new(program());
    command.args(["demo", "--keep"]).env("TMPDIR", dir.path());
    let output = run(command, "");
    let kept =
        fs::read_dir(dir.path()).expect("readable").next().expect("it was kept").expect("readable").path();
    let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{stdout}\n{stderr}");
    if has_cryptsetup().await {
        assert!(
            stdout.contains("is revealed and unlocks it"),
            "a survivor's key opens a real volume: {stdout}"
        );
    } else {
        skip("cryptsetup 2.6 or later is not installed");
    }
    assert!(stdout.lines().count() <= 12 && stdout.lines().all(|line| line.len() <= 80), "{stdout}");
    assert!(stdout.split_whitespace().all(|word| word.parse::<KeyId>().is_err()), "{stdout}");
    assert!(stdout.ends_with("run `strongroom demo --stay`.\n"), "{stdout}");

    // What was printed and written while the demo ran, before anything else touches it.
    let mut traces = vec![
        ("standard output".to_owned(), output.stdout.clone()),
        ("standard error".to_owned(), output.stderr.clone()),
    ];
    collect(&kept, &mut traces);
    assert!(traces.iter().any(|(name, _)| name.ends_with("log")), "the nodes' logs are among the traces");

    // The only way to learn the secrets is to ask the cluster for them.
    let mut cluster = LocalCluster::open_or_create(&kept, &plan(""), program()).expect("the demo's cluster");
    cluster.form().await.expect("it comes back");
    let secrets = recover_all(&cluster).await;
    assert!(cluster.stop_all().await.expect("stopped"), "the nodes end by themselves, with success");
    collect(&kept, &mut traces);

    assert!(secrets.len() >= 7, "the demo escrowed several keys: {}", secrets.len());
    for secret in &secrets {
        for form in forms(secret) {
            for (name, content) in &traces {
                let found = content.windows(form.len()).any(|window| window == form.as_slice());
                assert!(!found, "a secret stands in {name}");
            }
        }
    }
}

/// Secrets of every key the demo escrowed.
async fn recover_all(cluster: &LocalCluster) -> BTreeSet<Vec<u8>> {
    let mut secrets = BTreeSet::new();
    for key_id in key_ids(cluster).await {
        let client = cluster.client("helpdesk-advanced", &ALL).expect("a client");
        let recovered = client.recover(key_id, "looking for leaks", None).await.expect("recovered");
        secrets.insert(recovered.secret.expose().to_vec());
    }
    secrets
}

/// Ids of the keys of all machines. The demo gives them all the same user.
async fn key_ids(cluster: &LocalCluster) -> BTreeSet<KeyId> {
    let client = cluster.client("auditor", &ALL).expect("a client");
    let of_user = FindRequest { user: r"CORP\user1".to_owned(), ..FindRequest::default() };
    let mut found = BTreeSet::new();
    let machines = client.find(&of_user).await.expect("an answer").keys.into_iter().map(|key| key.machine);
    // The user has no tie to the keys of the agent's machine.
    for machine in machines.chain([strongroom_local_cluster::AGENT_MACHINE.to_owned()]) {
        let of_machine = FindRequest { machine, ..FindRequest::default() };
        let keys = client.find(&of_machine).await.expect("an answer").keys;
        found.extend(keys.into_iter().map(|key| key.key_id.parse::<KeyId>().expect("a key id")));
    }
    found
}

/// How a secret might stand somewhere: as typed, without separators, in hexadecimal, in base64.
fn forms(secret: &[u8]) -> Vec<Vec<u8>> {
    let bare: Vec<u8> = secret.iter().copied().filter(|byte| *byte != b'-').collect();
    let mut forms = vec![secret.to_vec(), bare.clone()];
    for text in [secret, &bare] {
        forms.push(data_encoding::HEXLOWER.encode(text).into_bytes());
        // Whole groups of three bytes only: the end depends on what follows.
        forms.push(data_encoding::BASE64.encode(&text[..text.len() / 3 * 3]).into_bytes());
    }
    forms
}

/// Every file below `dir` but the volume, which is large. The tests of the agent search volumes.
fn collect(dir: &Path, traces: &mut Vec<(String, Vec<u8>)>) {
    for entry in fs::read_dir(dir).expect("readable").map(|entry| entry.expect("readable")) {
        let path = entry.path();
        if entry.file_type().expect("a type").is_dir() {
            collect(&path, traces);
        } else if !path.ends_with("disk.img") {
            traces.push((path.display().to_string(), fs::read(&path).expect("readable")));
        }
    }
}
