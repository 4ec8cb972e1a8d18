//! Skips a test that this machine cannot run, and says why. `.ci/run` fails if the reason is a missing program.

use std::io::Write as _;

/// Ends the test early unless all of these programs are installed.
#[macro_export]
macro_rules! needs {
    ($($program:expr),+) => {
        if !$crate::has_programs(&[$($program),+]) {
            return;
        }
    };
}

/// Reports that the running test, or a part of it, is left out.
pub fn skip(reason: &str) {
    let line = format!("SKIPPED: {}: {reason}\n", std::thread::current().name().unwrap_or("a test"));
    // The test harness would hide what `eprintln!` prints in a test that passes.
    std::io::stderr().write_all(line.as_bytes()).expect("standard error is open");
}

/// Whether all `programs` are on the `PATH`. Reports a skip if one is not.
pub fn has_programs(programs: &[&str]) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_installed = |program| std::env::split_paths(&path).any(|folder| folder.join(program).is_file());
    let missing = programs.iter().find(|program| !is_installed(**program));
    missing.inspect(|program| skip(&format!("{program} is not installed"))).is_none()
}
