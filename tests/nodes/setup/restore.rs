//! `restore` on a bare host: all hosts are lost, and the safe has the offline identity and the first fingerprint.

use std::fs;

use super::host::{Host, done, text};
use super::interrupted::is_killed;

#[test]
fn a_bare_host_restores_the_cluster_and_others_join_it() {
    let (mut old, setup) = Host::first();
    let key = old.escrow(&old.at("node/profile"), "PC-1", "correct horse");
    let gone = Host::new();
    assert_eq!(done(gone.join(&text(&setup["join_token"])))["node"], 2);
    done(old.command("cert rotate"));
    let mut new = Host::new();
    done(old.command(&format!("backup create {}", new.at("backup").display())));
    fs::copy(old.at("offline"), new.at("offline")).unwrap();
    let fingerprint = text(&setup["ca_fingerprint"]);
    done(new.command(&format!("backup verify backup --identity offline --fingerprint {fingerprint}")));

    let restore = |flags: &str| new.install(&format!("restore --yes backup --identity offline {flags}"));
    let trusted = format!("--fingerprint {fingerprint}");
    new.refuses(restore(""), 1, "not confirmed");
    new.refuses(restore(&format!("--fingerprint {}", "0".repeat(64))), 1, "differs from --fingerprint");
    old.kill();
    assert!(is_killed(restore(&trusted), 12), "in the middle of the data");
    let restored = done(restore(&trusted));
    assert_eq!(restored["node"], 3, "no id of the backup");
    assert_eq!(restored["ca_fingerprint"], setup["ca_fingerprint"], "the safe stays right");
    assert_ne!(restored["cluster"], setup["cluster"]);
    // The host is a node now, and keeps its data unless somebody confirms another restore.
    new.refuses(new.install(&format!("restore backup --identity offline {trusted}")), 2, "not confirmed");

    new.start();
    new.wait_for_voters(1);
    let (mut second, token) = (Host::new(), text(&restored["join_token"]));
    old.refuses(old.join(&token), 5, "already node 1");
    assert_eq!(done(second.join(&token))["node"], 4);
    second.start();
    new.wait_for_voters(2);
    assert_eq!(new.reveal(&new.help_desk("hanna"), &key), "correct horse");
}
