//! Checks what Cargo builds, and how often.

use std::path::Path;
use std::process::Command;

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
fn the_client_builds_without_the_rules_and_the_stored_rows() {
    let mut own = libraries("strongroom-client");
    own.retain(|library| library.starts_with("strongroom"));
    own.sort();
    own.dedup();
    assert_eq!(
        own,
        ["client", "protocol", "trail", "util", "values"].map(|name| format!("strongroom-{name}"))
    );
}

#[test]
fn the_store_and_replication_build_without_the_rules_and_the_rules_without_them() {
    let domain = "strongroom-domain".to_owned();
    assert!(libraries("strongroom-node").contains(&domain));
    let below = tree(&[
        "--edges",
        "normal,dev",
        "--package",
        "strongroom-store",
        "--package",
        "strongroom-replication",
    ]);
    assert!(!below.iter().any(|library| library.starts_with(&domain)), "{below:?}");
    assert!(!libraries(&domain).contains(&"strongroom-store".to_owned()));
}

#[test]
fn the_tests_build_no_library_of_the_program_with_other_features() {
    // A build script can use a library with the program's features, and so hide a change. The first pass leaves those out.
    for edges in ["normal,no-proc-macro", "normal,build"] {
        let of_tests = tree(&["--edges", &format!("{edges},dev")]);
        let mut rebuilt = tree(&["--edges", edges, "--package", "strongroom"]);
        rebuilt.retain(|library| !of_tests.contains(library));
        assert!(
            rebuilt.is_empty(),
            "add the features that the tests need to `shared-with-tests`: {rebuilt:#?}"
        );
    }
}

#[test]
fn the_dist_profile_optimises_every_library() {
    let manifest: toml::Table = include_str!("../../../Cargo.toml").parse().expect("TOML");
    let level = |profile: &str, package: &str| {
        manifest["profile"][profile]["package"].get(package)?.get("opt-level").map(ToString::to_string)
    };
    let inherited = manifest["profile"]["release"]["package"].as_table().expect("a table").keys();
    for package in inherited.filter(|package| level("release", package).is_some()) {
        let is_optimised = level("dist", package).is_some_and(|level| !matches!(level.as_str(), "0" | "1"));
        assert!(is_optimised, "{package} inherits its level from `release`");
    }
}

#[test]
fn cargo_can_read_the_workspace_from_the_files_that_the_container_build_gets() {
    let (repository, context) =
        (Path::new(env!("CARGO_MANIFEST_DIR")), tempfile::tempdir().expect("a directory"));
    let rules = include_str!("../../../cluster/compose/Dockerfile.dockerignore");
    for included in rules.lines().filter_map(|line| line.strip_prefix('!')) {
        let link = context.path().join(included);
        std::fs::create_dir_all(link.parent().expect("a parent")).expect("a directory");
        std::os::unix::fs::symlink(repository.join(included), link).expect("a link");
    }
    let mut metadata = Command::new(env!("CARGO"));
    metadata.args(["metadata", "--frozen", "--no-deps", "--format-version", "1"]);
    let output = metadata.current_dir(&context).output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// The names of the libraries that `package` is built from.
fn libraries(package: &str) -> Vec<String> {
    let lines = tree(&["--edges", "normal,build", "--package", package]);
    lines.iter().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect()
}

/// The name, version and features of each package that `cargo tree` lists.
fn tree(arguments: &[&str]) -> Vec<String> {
    let mut tree = Command::new(env!("CARGO"));
    tree.args(["tree", "--frozen", "--prefix", "none", "--format", "{p} {f}"]).args(arguments);
    let output = tree.current_dir(env!("CARGO_MANIFEST_DIR")).output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let lines = String::from_utf8(output.stdout).expect("text");
    lines.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}
