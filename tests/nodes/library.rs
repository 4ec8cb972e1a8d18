//! The examples of the Rust library, as programs against a real cluster.

use std::process::Output;

use strongroom_testing::{TestCluster, deposit, key, one_node, program, run, without_settings};

fn example(test: &TestCluster, name: &str, profile: &str, arguments: &[&str], input: &str) -> Output {
    let folder = std::env::var_os("STRONGROOM_EXAMPLES");
    let path = folder.map_or_else(|| program().with_file_name("examples"), Into::into).join(name);
    assert!(path.exists(), "run `cargo build --examples`, or use tests/nodes/run");
    let layout = test.cluster.layout();
    let mut command = without_settings(path);
    // Nothing listens at the first address, so the client has to fail over.
    let endpoints = format!("127.0.0.1:1,{}", layout.members()[0].api_address());
    command.arg(layout.profile(profile)).arg(endpoints).args(arguments);
    run(command, input)
}

fn printed(output: Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

#[tokio::test]
async fn the_examples_escrow_a_key_reveal_it_and_verify_the_audit_trail() {
    let test = one_node().await;
    let (id, password) =
        (key(1).to_string(), String::from_utf8(deposit(1).secret.expose().to_vec()).expect("text") + "\n");
    let escrowed = printed(example(&test, "escrow", "importer", &["PC-1", "C:", &id], &password));
    assert_eq!(escrowed, format!("key {id} of PC-1 is escrowed\n"));

    let records = || {
        let verified = printed(example(&test, "verify", "auditor", &[], ""));
        verified
            .strip_suffix(" records are as node 1 has signed them\n")
            .expect(&verified)
            .parse::<u64>()
            .expect("a number")
    };
    let before = records();
    let reveal = |profile| example(&test, "reveal", profile, &[&id[..8], "locked out"], "");
    assert_eq!(printed(reveal("helpdesk-advanced")), password);
    assert_eq!(records(), before + 1);
    let refused = reveal("helpdesk");
    assert!(!refused.status.success() && refused.stdout.is_empty(), "no user was named");
}
