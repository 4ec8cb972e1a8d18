//! A node starts no long-lived task outside the runner of its duties, where a panic or a failure would go unnoticed.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// The files of `src/node` and `src/replication` that start tasks or threads themselves, how often, and why those are no duties.
const NO_DUTIES: &[(&str, usize, &str)] = &[
    ("../replication/replica/mod.rs", 2, "the task of a request"),
    ("backup/mod.rs", 1, "a thread that its caller waits for"),
    ("https/mod.rs", 1, "one connection"),
    ("raft/maintenance/fetch_snapshot.rs", 1, "one transfer"),
    ("raft/maintenance/repair.rs", 1, "one repair, which its duty waits for"),
    ("seal/identity_command.rs", 1, "waits for a killed process"),
    ("seal/plugin.rs", 1, "a thread that its caller waits for"),
    ("server/notify.rs", 1, "ends when the node has started"),
    ("server/port/mod.rs", 4, "connections, and the duty that accepts them"),
    ("service/audit/mod.rs", 1, "one request"),
    ("service/backup.rs", 2, "one request"),
    ("service/compliance/upload.rs", 2, "one request"),
    ("service/escrow_many/mod.rs", 2, "one request"),
    ("service/membership.rs", 1, "one request"),
    ("service/report/census.rs", 1, "one request"),
    ("service/report/mod.rs", 1, "one request"),
    ("service/serving.rs", 1, "one request"),
];

/// The sources in `folder`, but for those that only tests use.
fn sources(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry").path());
    paths
        .filter(|path| !path.file_stem().is_some_and(|name| name == "tests" || name == "in_process"))
        .flat_map(|path| if path.is_dir() { sources(&path) } else { vec![path] })
        .filter(|path| path.extension().is_some_and(|end| end == "rs"))
        .collect()
}

#[test]
fn a_node_starts_long_lived_tasks_only_as_duties() {
    let node = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/node");
    let mut found = BTreeMap::new();
    for path in [sources(&node), sources(&node.join("../replication"))].concat() {
        let text = fs::read_to_string(&path).expect("a source");
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        // `spawn()` starts a process.
        let starts = code.matches("spawn(").count() - code.matches("spawn()").count();
        if starts > 0 {
            found.insert(path.strip_prefix(&node).expect("below it").display().to_string(), starts);
        }
    }
    let known: BTreeMap<_, _> =
        NO_DUTIES.iter().map(|(file, starts, _)| (file.to_string(), *starts)).collect();
    assert_eq!(found, known, "start a long-lived task with `Duties::start`; list any other in NO_DUTIES");
}
