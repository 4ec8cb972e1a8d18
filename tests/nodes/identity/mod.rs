//! A node's identity: both names of its file, `identity.command`, and the warning about an unencrypted file.

pub mod recipes;
mod tpm;

use std::fs;

use serde_json::{Value, json};

use crate::backup::{cluster_of, done, refused};
use crate::common::*;

const FREEZE: &str = "backup hook freeze --config node-1/node.toml --timeout 120";
const SERVER: &str = "server --config node-1/node.toml";

/// Replaces the section `[identity]` of node 1.
fn configure(test: &TestCluster, section: &str) {
    let path = test.dir.path().join("node-1/node.toml");
    let text = fs::read_to_string(&path).expect("read");
    let rest = text.split("[identity]").next().expect("a beginning");
    fs::write(path, format!("{rest}[identity]\n{section}\n")).expect("written");
}

/// Whether `status`, the portal and `freeze` advise to seal the identity. They must agree.
fn is_advised(test: &TestCluster) -> bool {
    let (status, page) = (done(test, "status"), Browser::of(test, "operator", 1).get("/cluster"));
    assert!(!status["warnings"].to_string().contains("identity"), "{status}");
    assert_eq!(status["health"] == "healthy", status["warnings"] == json!([]), "{status}");
    let texts = [status["advice"].to_string(), done(test, FREEZE)["advice"].to_string(), page];
    let [first, second, third] =
        texts.each_ref().map(|text| text.contains("1 stores its private key (identity) in an unencrypted"));
    assert!(first == second && second == third, "{texts:?}");
    first
}

async fn assert_reveals(test: &mut TestCluster) {
    test.cluster.form().await.expect("formed");
    let shown = test.client("helpdesk-advanced", &[1]).recover(key(1), "locked out", None).await;
    assert!(same(&shown.expect("shown").secret, &deposit(1).secret));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_identity_comes_from_either_file_or_from_a_command() {
    needs!("curl");
    let mut test = cluster_of(1, "").await;
    test.client("importer", &[1]).escrow(&deposit(1)).await.expect("kept");
    let data = trail::data(&test, 1);
    let (new, old, sealed) =
        (data.join("identity.key"), data.join("node.key"), test.dir.path().join("sealed"));
    assert!(is_advised(&test) && !old.exists());

    test.cluster.kill(1).await.expect("killed");
    assert_ne!(done(&test, FREEZE)["advice"], json!([]), "the image of a stopped node has the file too");
    fs::rename(&new, &old).expect("renamed");
    configure(&test, "accept_plain_file = true");
    assert_reveals(&mut test).await;
    assert!(!is_advised(&test) && !new.exists());

    test.cluster.kill(1).await.expect("killed");
    configure(&test, &format!("command = {}", json!(["cat", sealed])));
    refused(&test, SERVER, 1, "No such file");
    refused(
        &test,
        &format!("{SERVER} --check"),
        2,
        "identity.command: The command cat did not provide the node's private key: it failed",
    );
    fs::copy(test.cluster.layout().offline_identity(), &sealed).expect("copied");
    refused(&test, SERVER, 1, "a different private key");
    fs::copy(&old, &sealed).expect("copied");
    assert_reveals(&mut test).await;
    assert!(is_advised(&test), "the plain file is still there");
    fs::remove_file(&old).expect("removed");
    assert!(!is_advised(&test));

    let backup = done(&test, FREEZE)["file"].as_str().map(|file| fs::read(file).expect("read"));
    fs::write(test.dir.path().join("saved"), backup.expect("a backup")).expect("written");
    test.cluster.stop(1).await.expect("stopped");
    // The only voter is a quorum, so only the offline identity allows it a restore.
    let restore = "--config node-1/node.toml --identity offline-identity.txt";
    assert_eq!(done(&test, &format!("restore {restore} --dry-run"))["survey"]["most"], 1);

    fs::remove_dir_all(&data).expect("lost");
    assert_ne!(done(&test, &format!("restore saved {restore} --yes"))["cluster"], Value::Null);
    assert_reveals(&mut test).await;
    assert!(!new.exists() && !old.exists());
    assert!(!test.log(1).contains("AGE-SECRET-KEY"));
}
