//! The layers of the code. The compiler keeps the order of the crates; these tests keep what it cannot.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The modules of the map, from top to bottom.
fn map(source: &Path) -> Vec<String> {
    let text = fs::read_to_string(source.join("lib.rs")).expect("the map");
    let rows = text.lines().skip_while(|line| *line != "//! | module | what it is for |").skip(2);
    let cells = rows.map_while(|row| row.strip_prefix("//! | ")?.split(" | ").next());
    cells
        .flat_map(|cell| cell.split(", "))
        .map(|module| module.trim_matches(['[', ']', '`']).to_owned())
        .collect()
}

/// The files of a module, but for those that only tests use.
fn files(path: PathBuf) -> Vec<PathBuf> {
    let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    if name == "tests" || name == "in_process" {
        return Vec::new();
    }
    match fs::read_dir(&path) {
        Ok(entries) => entries.flat_map(|entry| files(entry.expect("an entry").path())).collect(),
        Err(_) => Vec::from_iter(path.extension().is_some_and(|end| end == "rs").then_some(path)),
    }
}

/// The lines of a source without its comments and inline tests.
fn code(source: &str) -> impl Iterator<Item = &str> {
    let lines = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default().lines();
    lines.filter_map(|line| line.split("//").next())
}

/// The modules that a source names.
fn imports(source: &str) -> impl Iterator<Item = &str> {
    let paths = code(source).flat_map(|line| line.split("crate::").skip(1));
    paths.filter_map(|path| path.split(|c: char| !c.is_alphanumeric() && c != '_').next())
}

#[test]
fn a_module_of_the_node_imports_only_those_below_it() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/node");
    let map = map(&source);
    assert!(map.len() > 5, "{map:?}");
    for (level, module) in map.iter().enumerate() {
        assert!(source.join(module).is_dir(), "the map names {module}, which is not there");
        for path in files(source.join(module)) {
            let text = fs::read_to_string(&path).expect("a source");
            for import in imports(&text).filter(|import| import != module) {
                let below = map.iter().position(|other| other == import);
                assert!(
                    below.is_some_and(|below| below > level),
                    "{} imports {import}, which is not below {module} in the map of src/node/lib.rs",
                    path.display()
                );
            }
        }
    }
}

#[test]
fn consensus_does_not_depend_on_the_background_tasks() {
    let raft = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/node/raft");
    let above = ["maintenance", "mod.rs", "node.rs", "observe.rs"].map(|name| raft.join(name));
    for path in files(raft).iter().filter(|path| !above.iter().any(|above| path.starts_with(above))) {
        let text = fs::read_to_string(path).expect("a source");
        assert!(
            !code(&text).any(|line| line.contains("maintenance::")),
            "{} uses raft::maintenance",
            path.display()
        );
    }
}

#[test]
fn the_web_port_does_not_name_grpc() {
    for path in files(Path::new(env!("CARGO_MANIFEST_DIR")).join("src/node/web")) {
        let text = fs::read_to_string(&path).expect("a source");
        assert!(!text.contains("tonic::") && !text.contains("crate::grpc"), "{}", path.display());
    }
}

/// The released forms pass over added events or fail on them, and the compiler would not object.
#[test]
fn a_node_reads_the_audit_trail_in_its_latest_form() {
    for path in files(Path::new(env!("CARGO_MANIFEST_DIR")).join("src/node")) {
        let text = fs::read_to_string(&path).expect("a source");
        for statement in code(&text).collect::<String>().split(';') {
            let imports_record = statement.starts_with("use ") && statement.contains("AuditRecord");
            let is_released = (imports_record && !statement.contains("::latest::"))
                || ["lookup::audit(", "line::parse(", "expiry::due(", "window.next_page("]
                    .iter()
                    .any(|call| statement.contains(call));
            assert!(!is_released, "{}: {statement}", path.display());
        }
    }
}

/// The names of the libraries that `package` is built from.
fn libraries(package: &str) -> Vec<String> {
    let mut tree = Command::new(env!("CARGO"));
    tree.args(["tree", "--frozen", "--edges", "normal,build", "--prefix", "none", "--package", package]);
    let output = tree.current_dir(env!("CARGO_MANIFEST_DIR")).output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let lines = String::from_utf8(output.stdout).expect("text");
    lines.lines().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect()
}

#[test]
fn the_client_and_the_agent_build_without_the_server() {
    let server = ["age", "askama", "axum", "openraft", "sled"].map(str::to_owned);
    let node = libraries("strongroom-node");
    assert!(server.iter().all(|library| node.contains(library)), "{node:?}");
    for package in ["strongroom-client", "strongroom-agent"] {
        let used: Vec<_> = libraries(package).into_iter().filter(|name| server.contains(name)).collect();
        assert!(used.is_empty(), "{package} needs {used:?}");
    }
}

#[test]
fn the_dist_profile_optimises_every_library() {
    let manifest: toml::Table = include_str!("../../Cargo.toml").parse().expect("TOML");
    let level = |profile: &str, package: &str| {
        manifest["profile"][profile]["package"].get(package)?.get("opt-level")?.as_integer()
    };
    let inherited = manifest["profile"]["release"]["package"].as_table().expect("a table").keys();
    for package in inherited.filter(|package| level("release", package).is_some()) {
        assert_eq!(level("dist", package), Some(3), "{package} inherits its level from `release`");
    }
}
