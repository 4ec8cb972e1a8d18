//! The offline tools on damaged disks, and keys in entries that Raft truncates from the log.

mod cut_off;
mod damage;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;

use crate::common::*;

/// Exported keys, by their ids.
type Exported = BTreeMap<String, Value>;

/// Runs `key show --export` on `disk`.
fn export(test: &TestCluster, disk: &Path) -> (Output, Exported) {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("keys");
    let mut command = Command::new(program());
    command.args(["--output", "json", "key", "show"]).arg(disk).arg("--export").arg(&file);
    command.arg("--identity").arg(test.cluster.layout().offline_identity());
    let output = run(command, "");
    let mut keys = Exported::new();
    for line in fs::read_to_string(file).unwrap_or_default().lines() {
        let key: Value = serde_json::from_str(line).expect("JSON");
        let id = key["key_id"].as_str().expect("an id").to_owned();
        // Two secrets may have come with one id.
        keys.insert(if keys.contains_key(&id) { format!("{id} again") } else { id }, key);
    }
    (output, keys)
}

/// The files under `folder`, with their content.
fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("listed").path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.insert(path.clone(), fs::read(path).expect("read"));
        }
    }
    found
}

/// Makes `to` a copy of `from`.
fn copy(from: &Path, to: &Path) {
    drop(fs::remove_dir_all(to));
    assert!(Command::new("cp").arg("-a").arg(from).arg(to).status().expect("cp runs").success());
}

/// The only file of the log of `disk` that has records.
fn log_file(disk: &Path) -> PathBuf {
    let mut chunks = files(&disk.join("log"));
    chunks.retain(|_, content| !content.is_empty());
    assert_eq!(chunks.len(), 1);
    chunks.into_keys().next().expect("one")
}
