//! Backups: the file, restores, the schedule with its drills, and the hooks.

mod file;
mod hooks;
mod origin;
mod restore;
mod schedule;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use strongroom_domain::trail::AuditEvent;
use strongroom_local_cluster::ClusterPlan;
use strongroom_protocol::proto::StatusResponse;
use strongroom_trail::ChainHead;
use strongroom_values::ids::NodeId;

use crate::common::*;

pub const RESTORE: &str = "restore saved --config node-1/node.toml --identity offline-identity.txt --yes";

pub async fn cluster_of(nodes: u64, config: &str) -> TestCluster {
    let mut test = laid_out(&ClusterPlan { nodes, members: nodes, ..plan(config) });
    test.cluster.form().await.expect("formed");
    test
}

async fn until(test: &TestCluster, what: &str, holds: impl Fn(&StatusResponse) -> bool) -> StatusResponse {
    test.cluster.wait_for(what, SOON, &members(test), holds).await.expect(what)
}

fn members(test: &TestCluster) -> Vec<NodeId> {
    test.cluster.layout().members().iter().map(|node| node.id).collect()
}

/// A command of the operator, in the directory of the cluster.
fn command(test: &TestCluster, words: &str) -> Command {
    let words: Vec<_> = words.split(' ').collect();
    let mut command = test.command(&test.cluster.layout().profile("operator"), &members(test), &words);
    command.current_dir(test.dir.path());
    command
}

/// The result of a command that succeeds.
#[track_caller]
pub fn done(test: &TestCluster, words: &str) -> Value {
    let output = run(command(test, words), "");
    assert!(output.status.success(), "{words}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("one document")
}

/// Runs a command that must end with `code` and say `what`. Returns its standard output.
#[track_caller]
pub fn refused(test: &TestCluster, words: &str, code: i32, what: &str) -> Vec<u8> {
    let output = run(command(test, words), "");
    let (found, error) = failure(&output);
    assert!(found == code && error.to_string().contains(what), "{words}: {found}, {error}");
    output.stdout
}

/// Kills every node, and moves its data directory to `disk-N`.
pub async fn lose_all(test: &mut TestCluster) {
    for node in members(test) {
        test.cluster.kill(node).await.expect("killed");
        fs::rename(trail::data(test, node), test.dir.path().join(format!("disk-{node}"))).expect("moved");
    }
}

async fn events(test: &TestCluster) -> Vec<AuditEvent> {
    trail::audit_after(test, 1, ChainHead::default()).await.into_iter().map(|record| record.event).collect()
}

/// The finished backups in a folder, the newest last.
fn backups_in(folder: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("listed").path());
    let mut files: Vec<_> =
        files.filter(|path| path.extension().is_some_and(|end| end == "backup")).collect();
    files.sort();
    files
}

/// Changes one bit in the rows of a backup.
fn damage(path: &Path) {
    let mut bytes = fs::read(path).expect("read");
    *bytes.iter_mut().nth_back(33).expect("a row") ^= 1;
    fs::write(path, bytes).expect("written");
}
