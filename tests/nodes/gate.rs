//! Tests the scripts that run the tests, with a small package of one test.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::common::{BROKEN, needs};

/// Has `script` run a test that fails once with `message`.
fn run_flaky(script: &str, message: &str) -> (bool, String) {
    run_test(script, &format!("assert!(std::fs::create_dir(\"tried\").is_err(), {message:?});"))
}

/// Has `script` run a test with this `body`. Returns whether the run passed, and its output.
fn run_test(script: &str, body: &str) -> (bool, String) {
    let (ours, dir) = (Path::new(env!("CARGO_MANIFEST_DIR")), tempfile::tempdir().expect("a directory"));
    let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).expect("written");
    fs::create_dir_all(dir.path().join("tests/nodes")).expect("made");
    for name in [script, "tests/nodes/nextest.toml"] {
        fs::copy(ours.join(name), dir.path().join(name)).expect("copied");
    }
    write("Cargo.toml", "[package]\nname = 'flaky'\nversion = '0.0.0'\nedition = '2024'\n");
    write("Cargo.lock", "version = 4\n\n[[package]]\nname = 'flaky'\nversion = '0.0.0'\n");
    write("tests/nodes/main.rs", &format!("#[test] fn only() {{ {body} }}"));

    let mut command = Command::new("bash");
    command.arg(script).current_dir(&dir).env_clear();
    let kept = ["PATH", "HOME", "CARGO_HOME", "RUSTUP_HOME", "RUSTUP_TOOLCHAIN"];
    command.envs(std::env::vars().filter(|(name, _)| kept.contains(&name.as_str())));
    let output = command.output().expect("it runs");
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    // Otherwise the run that contains this test would take the words for its own.
    (output.status.success(), said.replace(BROKEN, "(broken)"))
}

#[test]
fn a_process_test_that_passes_at_its_second_attempt_is_named_as_flaky() {
    needs!("cargo-nextest");
    let (passed, said) = run_flaky("tests/nodes/run", "too slow");
    assert!(passed && said.contains("FLAKY"), "{said}");
}

#[test]
fn a_second_attempt_does_not_hide_a_broken_guarantee() {
    needs!("cargo-nextest");
    let (passed, said) = run_flaky("tests/nodes/run", BROKEN);
    assert!(!passed && said.contains("FLAKY") && said.contains("a guarantee was broken"), "{said}");
}

#[test]
fn other_tests_have_one_attempt() {
    let (passed, said) = run_flaky("tests/run", "too slow");
    assert!(!passed && said.contains("FAILED: 0 passed, 1 failed"), "{said}");
}

#[test]
fn the_test_command_ends_with_what_it_has_left_out() {
    let skips = r#"std::io::Write::write_all(&mut std::io::stderr(), b"SKIPPED: only: no disk\n").unwrap();"#;
    let (passed, said) = run_test("tests/run", skips);
    let summary = said.split("Skipped on this machine").nth(1).unwrap_or_default();
    assert!(passed && summary.contains("only: no disk") && summary.contains("tests/nodes/run"), "{said}");
}
