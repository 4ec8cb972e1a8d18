//! A temporary root to install into.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::Read;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;
use tempfile::TempDir;

use crate::common::{program, skip};

/// Larger files are compared by their length and their beginning.
const COMPARED_BYTES: u64 = 4096;
/// The lock and the spare copies that `useradd` keeps for itself.
const OF_USERADD: [&str; 3] = ["etc/.pwd.lock", "etc/passwd-", "etc/group-"];

pub struct Root(TempDir);

impl Root {
    pub fn empty() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// A root with other contents and modes in place of every installed file.
    pub fn with_older_release() -> Self {
        let root = Self::empty();
        for path in root.planned("create-file") {
            root.write(&path, "older");
            fs::set_permissions(root.at(&path), Permissions::from_mode(0o750)).unwrap();
        }
        root
    }

    /// A root with a user database. Only the superuser can install into it.
    pub fn with_users() -> Option<Self> {
        if !rustix::process::geteuid().is_root() || !Path::new("/usr/sbin/useradd").exists() {
            skip("creating a user needs root and useradd");
            return None;
        }
        let root = Self::empty();
        root.write("/etc/passwd", "root:x:0:0::/root:/bin/sh\n");
        root.write("/etc/group", "root:x:0:\n");
        Some(root)
    }

    pub fn at(&self, path: &str) -> PathBuf {
        self.0.path().join(path.trim_start_matches('/'))
    }

    pub fn read(&self, path: &str) -> String {
        fs::read_to_string(self.at(path)).unwrap()
    }

    pub fn write(&self, path: &str, text: &str) {
        fs::create_dir_all(self.at(path).parent().unwrap()).unwrap();
        fs::write(self.at(path), text).unwrap();
    }

    /// Writes a shell script. A child writes it: a file that another test's fork holds open cannot be run.
    pub fn script(&self, path: &str, body: &str) {
        let mut write = Command::new("sh");
        write.args(["-c", r#"printf '#!/bin/sh\n%s\n' "$1" >"$0" && chmod +x "$0""#]);
        assert!(write.arg(self.at(path)).arg(body).status().unwrap().success());
    }

    /// Runs the program on this root, after the shell commands in `setup`.
    pub fn run_after(&self, setup: &str, arguments: &str) -> Output {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("{setup}\nexec \"$0\" {arguments} --root \"$1\"")]);
        command.arg(program()).arg(self.0.path());
        command.env_remove("STRONGROOM_OUTPUT").output().unwrap()
    }

    /// The result of a command that must succeed, run with a strict umask.
    pub fn json(&self, arguments: &str) -> Value {
        let output = self.run_after("umask 077", &format!("{arguments} --output json"));
        assert!(output.status.success(), "{output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// The paths of the planned steps with this action.
    pub fn planned(&self, action: &str) -> Vec<String> {
        let plan = self.json("install --plan");
        let steps = plan["steps"].as_array().unwrap().iter().filter(|step| step["action"] == action);
        let paths: Vec<_> = steps.map(|step| step["path"].as_str().unwrap().to_owned()).collect();
        assert!(!paths.is_empty(), "{plan}");
        paths
    }

    /// The command exits with `code`, has `reason` in its last line, and leaves the tree as it was.
    #[track_caller]
    pub fn assert_fails(&self, arguments: &str, code: i32, reason: &str) {
        let before = self.tree();
        assert_reason(&self.run_after("", arguments), code, reason);
        assert_eq!(self.tree(), before, "{reason}");
    }

    /// Type, mode, owner and content of everything in the root.
    pub fn tree(&self) -> BTreeMap<PathBuf, String> {
        let (mut tree, mut paths) = (BTreeMap::new(), vec![self.at("")]);
        while let Some(path) = paths.pop() {
            let found = path.symlink_metadata().unwrap();
            let mut facts = format!("{:o} {}:{}", found.mode(), found.uid(), found.gid());
            if found.is_dir() {
                paths.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
            } else if found.is_file() {
                let mut start = Vec::new();
                File::open(&path).unwrap().take(COMPARED_BYTES).read_to_end(&mut start).unwrap();
                facts += &format!(" {} {}", found.len(), start.escape_ascii());
            }
            if !OF_USERADD.iter().any(|name| path.ends_with(name)) {
                tree.insert(path, facts);
            }
        }
        tree
    }
}

#[track_caller]
pub fn assert_reason(output: &Output, code: i32, reason: &str) {
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    assert!(output.stdout.is_empty(), "{output:?}");
    assert!(said.lines().last().is_some_and(|last| last.contains(reason)), "no {reason:?} in {said:?}");
}
