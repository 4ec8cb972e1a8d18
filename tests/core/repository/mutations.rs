//! Checks that `tests/mutations.patch` fits the source. Only `.ci/mutations` builds with it, and CI does not run that.

use std::fs;
use std::process::Command;

use strongroom_testing::needs;
use strongroom_testing::repository::{files, root};
use strongroom_values::mutation::Mutation;

const PATCH: &str = "tests/mutations.patch";

#[test]
fn the_patch_of_mutations_applies() {
    needs!("git");
    let mut git = Command::new("git");
    git.args(["apply", "--check", PATCH]).current_dir(root());
    // If the source is unpacked inside another repository, Git would skip every file of the patch and report success.
    git.env("GIT_CEILING_DIRECTORIES", root().join(".."));
    let output = git.output().expect("git runs");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "{PATCH} does not apply; its first lines say how to update it:\n{errors}"
    );
}

#[test]
fn every_mutation_has_a_switch() {
    let patch = fs::read_to_string(root().join(PATCH)).expect("the patch");
    let mut code: String = patch.lines().filter(|line| line.starts_with('+')).collect();
    for file in
        files(&root().join("src")).iter().filter(|file| file.extension().is_some_and(|end| end == "rs"))
    {
        code += &fs::read_to_string(file).expect("a source");
    }
    let mut unused = Mutation::ALL.to_vec();
    unused.retain(|mutation| !code.contains(&format!("Mutation::{mutation:?}.is_active()")));
    assert!(unused.is_empty(), "neither {PATCH} nor src has a switch for {unused:?}");
}
