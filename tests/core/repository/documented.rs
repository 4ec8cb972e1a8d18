//! Checks that the tests named in `tests/proofs.md` exist, and that it names one for each threat in the manual.

use std::fs;
use std::path::Path;

const PROOFS: &str = "tests/proofs.md";
const SECURITY: &str = "docs/understand/security.md";

fn read(path: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    fs::read_to_string(root.join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The tests that `text` names, as `PATH.rs::NAME` between backquotes. Each is a path without `.rs`, and a name.
fn named_tests(text: &str) -> Vec<(&str, &str)> {
    text.split('`').skip(1).step_by(2).filter_map(|code| code.split_once(".rs::")).collect()
}

#[test]
fn every_test_that_is_named_exists() {
    let text = read(PROOFS);
    let named = named_tests(&text);
    assert!(named.len() > 20, "{PROOFS}: {named:?}");
    for (file, name) in named {
        let source = read(&format!("{file}.rs"));
        let mut functions = source.split_inclusive("fn ").zip(source.split("fn ").skip(1));
        let is_test = |(before, after): (&str, &str)| {
            // Its attribute stands right before it, or a word or two of proptest's.
            let attributes = before.rsplit("\n\n").next().unwrap_or_default();
            after.starts_with(&format!("{name}(")) && attributes.contains("test")
        };
        assert!(functions.any(is_test), "{PROOFS}: {file}.rs has no test {name}");
    }
}

#[test]
fn every_threat_names_a_test() {
    let (page, proofs) = (read(SECURITY), read(PROOFS));
    let threats = page.split("\n## ").find(|section| section.starts_with("Threats\n")).expect("the threats");
    let is_threat = |line: &&str| line.starts_with("| ") && !line.ends_with("| defence |");
    let rows: Vec<_> = threats.lines().filter(is_threat).collect();
    assert!(rows.len() > 10, "{rows:?}");
    for row in rows {
        let threat = row.split('|').nth(1).expect("a first cell");
        let start = format!("|{threat}|");
        let has_test = proofs.lines().any(|line| line.starts_with(&start) && !named_tests(line).is_empty());
        assert!(has_test, "{PROOFS} needs a row that begins with `{start}` and names a test");
    }
}
