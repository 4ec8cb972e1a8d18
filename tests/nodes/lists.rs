//! The largest files that `--from` takes, for a program that has 1 GiB of memory.
#![allow(clippy::unwrap_used)] // a test that cannot go on should stop where it is

use std::fs;
use std::process::{Command, Output};

use crate::common::steps::{done, escrow, refused};
use crate::common::*;

const FILE_MAX_BYTES: usize = 64 << 20;

/// Tries to retire the computers of a file that is `filling`, as often as it fits between `start` and `end`.
fn retire(test: &TestCluster, start: &str, filling: &[u8], end: &str) -> Output {
    let filling = filling.repeat((FILE_MAX_BYTES - start.len() - end.len()) / filling.len());
    fs::write(test.dir.path().join("list"), [start.as_bytes(), &filling, end.as_bytes()].concat()).unwrap();
    let words = ["machine", "retire", "--from", "list", "--reason", "sold", "--dry-run"];
    let (inner, mut shell) =
        (test.command(&test.cluster.layout().profile("officer"), &[1], &words), Command::new("bash"));
    shell.args(["-c", "ulimit -c 0 -v 1048576; exec \"$0\" \"$@\""]);
    shell.arg(inner.get_program()).args(inner.get_args()).current_dir(test.dir.path());
    shell.envs(inner.get_envs().filter_map(|(name, value)| Some((name, value?))));
    run(shell, "")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_of_any_shape_is_used_or_refused_within_the_memory() {
    let test = one_node().await;
    escrow(&test, &[1], 1, 1).await;
    let (too_long, entry) = ("longer than 2 MiB", r#"{"machine":"PC-00001"}"#);
    refused(&retire(&test, "PC-00001", b",", ""), 2, &["line 1", too_long]);
    refused(&retire(&test, "Name,Note\r\nPC-00001,", b"\xfc", ""), 2, &["line 2", too_long]);
    refused(&retire(&test, r#"{"machine":"PC-00001","a":["#, b"0,", "0]}"), 2, &["entry 1", too_long]);
    refused(&retire(&test, &format!("[{entry},"), br#"{"a":0},"#, "{}]"), 2, &["entry 2", "name is missing"]);

    let wide = format!(r#"{{"machine":"PC-00001","a":[{}{{}}]}},"#, r#"{"a":0},"#.repeat(1_000));
    let result = done(&retire(&test, r#"{"machines":["#, wide.as_bytes(), &format!("{entry}]}}")));
    assert!(result.to_string().contains("PC-00001"), "{result}");
}
