//! Backups: the time of each command, and the delay of escrows meanwhile.

use std::time::Instant;

use crate::common::TestCluster;
use crate::nodes::Memory;
use crate::reports::quiet;
use crate::steady::Tally;

/// Commands that node 1 works for.
const AT_A_NODE: [(&str, &str); 3] = [
    ("backup create", "backup create saved"),
    ("backup into the folder", "backup hook freeze --config node-1/node.toml --timeout 3600"),
    ("backup drill", "backup drill"),
];
const OFFLINE: [(&str, &str); 4] = [
    ("verify the file", "backup verify saved --depth file"),
    ("verify the state", "backup verify saved --depth state"),
    ("verify the keys", "backup verify saved --identity offline-identity.txt"),
    ("show one key", "key show saved --machine STEADY-0 --identity offline-identity.txt"),
];

/// Measures every command. The cluster is lost in the end, and restored.
pub async fn show(test: &mut TestCluster, memory: &mut Memory) {
    let (mut steady, quiet) = quiet(test).await;
    for (what, words) in AT_A_NODE {
        let mut tally = Tally::new();
        let took = steady.during(&mut tally, timed(test, words)).await;
        tally.show(&format!("{what} ({took:.1} s)"), &quiet);
    }
    crate::nodes::show_disk(test).await;
    memory.note(test, "backups");
    test.cluster.stop_all().await.expect("stopped");
    println!(
        "{:<36} {:>7} MiB",
        "the backup",
        test.dir.path().join("saved").metadata().expect("there").len() >> 20
    );
    std::fs::remove_dir_all(crate::nodes::data(test, 1)).expect("removed");
    let restore =
        ("restore", "restore saved --config node-1/node.toml --identity offline-identity.txt --yes");
    for (what, words) in OFFLINE.into_iter().chain([restore]) {
        println!("{what:<36} {:>7.1} s", timed(test, words).await);
    }
}

/// Seconds that `strongroom` takes with these arguments.
async fn timed(test: &TestCluster, words: &str) -> f64 {
    let like = test.command(&test.cluster.layout().profile("operator"), &[1], &[]);
    let mut command = tokio::process::Command::new(crate::common::program());
    command.envs(like.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let began = Instant::now();
    let output = command.args(words.split(' ')).current_dir(test.dir.path()).output().await.expect("it runs");
    assert!(output.status.success(), "{words}: {}", String::from_utf8_lossy(&output.stderr));
    began.elapsed().as_secs_f64()
}
