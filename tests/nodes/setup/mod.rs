//! `setup` and `join` with `--dir`. Under systemd they run in the long run only.
#![allow(clippy::unwrap_used)] // a test that cannot go on should stop where it is

mod authority;
pub mod host;
mod interrupted;
mod limit;
mod lost_rights;
mod moves;
mod people;
mod plain_identity;
mod repeated;
mod restore;
mod signers;
mod tired;
mod tokens;
mod trust;
mod unseal;
mod worst_day;

use std::fs;
use std::net::TcpListener;

use self::host::{Host, done, printed, text};
use crate::common::{at_terminal, needs, run};

#[test]
fn three_hosts_become_a_cluster_that_outlives_the_first() {
    let (mut first, setup) = Host::first();
    assert_eq!(text(&setup["profile"]), first.at("node/profile").to_str().unwrap());
    assert!(text(&setup["sign_in_link"]).starts_with(&format!("https://127.0.0.1:{}/", first.port + 3)));
    let (token, mut others) = (text(&setup["join_token"]), [Host::new(), Host::new()]);
    assert_eq!(done(others[0].join(&token))["node"], 2);
    assert_eq!(printed(&run(others[1].install("join"), &format!(" {token}\r\n")))["node"], 3);
    let late = Host::new();
    late.refuses(late.join(&token), 4, "used");

    others.iter_mut().for_each(Host::start);
    first.wait_for_voters(3);
    assert_eq!(done(first.command("status"))["failure_tolerance"], 1);
    assert_eq!(done(others[0].join(&token))["node"], 2, "a repetition changes nothing");

    let (desk, admin) = (first.help_desk("hanna"), first.at("node/profile"));
    first.kill();
    let key = first.escrow(&admin, "PC-1", "correct horse");
    assert_eq!(first.reveal(&desk, &key), "correct horse");
}

#[test]
fn a_repeated_setup_keeps_the_cluster_and_prints_a_new_token() {
    let (mut host, before) = Host::first();
    let key = host.escrow(&host.at("node/profile"), "PC-1", "correct horse");
    let identity = fs::read(host.at("offline")).unwrap();
    let running = done(host.setup());
    done(host.command("server --check --config node/node.toml"));
    assert_eq!(
        done(host.command("backup hook freeze --config node/node.toml --timeout 60"))["running"],
        true
    );
    host.kill();
    let stopped = done(host.command("setup --cluster acme --dir node"));
    for again in [&running, &stopped] {
        assert_eq!(
            (&again["cluster"], &again["ca_fingerprint"]),
            (&before["cluster"], &before["ca_fingerprint"])
        );
        assert_ne!(again["join_token"], before["join_token"]);
        assert_ne!(again["join_token"], "");
    }
    assert_eq!(fs::read(host.at("offline")).unwrap(), identity);
    host.refuses(host.install("setup --cluster other"), 5, "node 1 of cluster acme");
    host.refuses(
        host.command("setup --cluster acme --dir node --address 127.0.0.2"),
        5,
        "already set up with a different address",
    );
    done(host.command("key show node/data --identity offline"));
    host.start();
    host.wait_for_voters(1);
    assert_eq!(host.reveal(&host.help_desk("hanna"), &key), "correct horse");

    // Neither half of a node is taken for a fresh host.
    host.kill();
    fs::rename(host.at("node/node.toml"), host.at("aside.toml")).unwrap();
    host.refuses(
        host.install("setup --cluster acme --offline-identity-out other"),
        5,
        "move that folder away",
    );
    fs::rename(host.at("aside.toml"), host.at("node/node.toml")).unwrap();
    fs::rename(host.at("node/data"), host.at("aside")).unwrap();
    host.refuses(host.setup(), 5, "is empty or missing");
}

#[test]
fn the_profile_is_below_the_directory_unless_another_is_named() {
    let (plain, naming) = (Host::new(), Host::new());
    let (mut without, mut with) = (plain.setup(), naming.setup());
    without.env_remove("STRONGROOM_PROFILE");
    with.args(["--profile", "mine"]);
    done(without);
    done(with);
    assert!(plain.at("node/profile/client.crt").exists());
    assert!(naming.at("mine/client.crt").exists() && !naming.at("node/profile").exists());
}

#[test]
fn a_setup_that_cannot_work_changes_nothing() {
    let host = Host::new();
    host.refuses(host.install("setup --cluster acme"), 2, "--offline-identity-out");
    host.refuses(host.install("setup --cluster acme --offline-recipient age1x"), 2, "offline-recipient");
    host.refuses(host.install("setup --cluster acme --offline-identity-out no/file"), 2, "no/file");
    let taken = TcpListener::bind(("127.0.0.1", host.port + 3)).unwrap();
    host.refuses(host.setup(), 1, "--base-port");
    drop(taken);
    fs::write(host.at("offline"), "precious").unwrap();
    host.refuses(host.setup(), 5, "already exists");
}

#[test]
fn an_offline_identity_that_is_not_confirmed_makes_no_cluster() {
    needs!("python3");
    let host = Host::new();
    let answers = [("of your copy: ", "yes\nyes\nyes\n")];
    let (code, shown) = at_terminal(&host.install("setup --cluster acme"), &answers);
    assert!(code == 1 && shown.contains("AGE-SECRET-KEY-1") && shown.contains("not confirmed"), "{shown}");
    assert!(host.files().is_empty());
}

#[test]
fn a_node_does_not_start_with_an_unusable_revocation_list_beside_its_ca() {
    let host = Host::new();
    done(host.setup());
    let (list, server) = (host.at("node/tls/crl.pem"), || host.command("server --config node/node.toml"));
    fs::create_dir_all(host.at("node/tls")).unwrap();
    fs::write(&list, "").unwrap();
    let check = || host.command("server --dry-run --config node/node.toml");
    host.refuses(check(), 2, "contains no certificate revocation list");
    host.refuses(server(), 2, "tls.crl");
    fs::remove_file(&list).unwrap();
    std::os::unix::fs::symlink("unmounted/crl.pem", &list).unwrap();
    host.refuses(check(), 2, "crl.pem: No such file");
    fs::remove_file(&list).unwrap();
    done(check());
}
