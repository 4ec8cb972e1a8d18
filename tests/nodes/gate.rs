//! Tests `tests/run` itself, with a small package whose tests fail at their first attempt.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::common::BROKEN;

/// Runs a test in the binary `binary` that fails once with `message`. Returns whether the run passed, and its output.
fn run_flaky(binary: &str, message: &str) -> (bool, String) {
    let (ours, dir) = (Path::new(env!("CARGO_MANIFEST_DIR")), tempfile::tempdir().expect("a directory"));
    let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).expect("written");
    fs::create_dir(dir.path().join("tests")).expect("made");
    for name in ["tests/run", "tests/needs", "tests/nextest.toml"] {
        fs::copy(ours.join(name), dir.path().join(name)).expect("copied");
    }
    write("Cargo.toml", "[package]\nname = 'flaky'\nversion = '0.0.0'\nedition = '2024'\n");
    write("Cargo.lock", "version = 4\n\n[[package]]\nname = 'flaky'\nversion = '0.0.0'\n");
    // nextest refuses a configuration that names a missing binary.
    for name in ["fleet", "nodes", "simulation"] {
        write(&format!("tests/{name}.rs"), "");
    }
    let test =
        format!("#[test] fn once() {{ assert!(std::fs::create_dir(\"tried\").is_err(), {message:?}); }}");
    write(&format!("tests/{binary}.rs"), &test);

    let mut command = Command::new("bash");
    command.args(["tests/run", "once"]).current_dir(&dir).env_clear();
    let kept = ["PATH", "HOME", "CARGO_HOME", "RUSTUP_HOME", "RUSTUP_TOOLCHAIN"];
    command.envs(std::env::vars().filter(|(name, _)| kept.contains(&name.as_str())));
    let output = command.output().expect("it runs");
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    // Otherwise the run that contains this test would take the words for its own.
    (output.status.success(), said.replace(BROKEN, "(broken)"))
}

#[test]
fn a_process_test_that_passes_at_its_second_attempt_is_named_as_flaky() {
    let (passed, said) = run_flaky("nodes", "too slow");
    assert!(passed && said.contains("FLAKY"), "{said}");
}

#[test]
fn a_second_attempt_does_not_hide_a_broken_guarantee() {
    let (passed, said) = run_flaky("nodes", BROKEN);
    assert!(!passed && said.contains("FLAKY") && said.contains("a guarantee was broken"), "{said}");
}

#[test]
fn other_tests_have_one_attempt() {
    let (passed, said) = run_flaky("simulation", "too slow");
    assert!(!passed && said.contains("1 failed"), "{said}");
}
