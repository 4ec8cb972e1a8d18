//! `setup` and `join` as configuration management runs them: again and again, with their output in a log.

use std::fs;

use serde_json::{Value, json};

use super::host::{Host, done, text};
use super::people::assert_fails;
use crate::common::run;

/// Follows the manual: Olga takes over, and revokes the first administrator.
fn revoke_administrator(host: &Host) {
    let token = host.invite("access invite olga --role officer,operator,auditor");
    done(host.command(&format!("login {token} --profile olga")));
    done(host.command("access revoke admin --profile olga"));
}

/// Leaves the note of a `setup` that was killed in its last step.
fn leave_unfinished(host: &Host) {
    let note =
        json!({ "cluster": "acme", "address": "", "purpose": { "create": { "offline_recipient": "" } } });
    fs::write(host.at("node/unfinished.json"), note.to_string()).unwrap();
}

/// Repeats `setup`, and returns its text for a person.
#[track_caller]
fn assert_no_secret(host: &Host) -> String {
    let again = done(host.setup());
    assert_eq!(again["origin"], "existing");
    assert_eq!((&again["join_token"], &again["sign_in_link"]), (&json!(""), &Value::Null));
    let output = run(host.install("setup --cluster acme --output table"), "");
    let shown = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success() && !shown.contains("srt1") && !shown.contains("https:"), "{shown}");
    shown
}

#[test]
fn on_a_complete_cluster_it_changes_nothing_and_prints_no_secret() {
    let (first, _) = Host::first();
    let second = first.admit("");
    first.wait_for_voters(2);
    let (mut third, late, token) = (Host::new(), Host::new(), text(&done(first.setup())["join_token"]));
    done(third.join(&token));
    late.refuses(late.join(&token), 4, "has already been used");
    third.start();
    first.wait_for_voters(3);
    let before = done(first.command("access list"));
    assert!(assert_no_secret(&first).contains("The cluster is complete"));
    assert_eq!(done(first.command("access list")), before);

    revoke_administrator(&first);
    let before = done(first.command("access list --profile olga"));
    assert_no_secret(&first);
    assert_fails(first.command("access list"), 4, "revoked");
    fs::remove_dir_all(first.at("node/profile")).unwrap();
    leave_unfinished(&first);
    for host in [&first, &second] {
        assert_no_secret(host);
        assert!(!host.at("node/profile").exists());
    }
    // The script passes on the empty token, or the one that it has kept.
    for token in ["", &token] {
        assert_eq!(done(third.join(token))["node"], 3);
    }
    late.refuses(late.join(""), 2, "member invite");
    assert_eq!(done(first.command("access list --profile olga")), before);
}

#[test]
fn a_revoked_administrator_of_a_single_node_stays_revoked() {
    let (host, _) = Host::first();
    revoke_administrator(&host);
    let before = done(host.command("access list --profile olga"));
    leave_unfinished(&host);
    assert_no_secret(&host);
    fs::remove_dir_all(host.at("node/profile")).unwrap();
    assert_no_secret(&host);
    assert_eq!(done(host.command("access list --profile olga")), before);
}

#[test]
fn a_first_run_that_failed_after_the_login_makes_no_second_administrator() {
    let mut host = Host::new();
    let full = fs::File::create("/dev/full").unwrap();
    assert!(!host.setup().stdout(full).status().unwrap().success());
    assert!(host.at("node/unfinished.json").exists());
    host.start();
    revoke_administrator(&host);
    fs::remove_dir_all(host.at("node/profile")).unwrap();
    assert_no_secret(&host);
    assert!(!host.at("node/profile").exists());
}

#[test]
fn a_later_token_has_only_the_rights_of_the_profile() {
    let (host, _) = Host::first();
    done(host.command(&format!("login {} --profile olga", host.invite("access invite olga --role officer"))));
    assert_eq!(done(host.install("setup --cluster acme --profile olga"))["join_token"], "");
    fs::write(host.at("policy.json"), r#"{"invitations": {"second_person": true}}"#).unwrap();
    done(host.command("policy set policy.json"));

    let shown =
        String::from_utf8(run(host.install("setup --cluster acme --output table"), "").stdout).unwrap();
    let (second, token) = (Host::new(), after(&shown, "strongroom join --dir DIR "));
    second.refuses(second.join(token), 4, "requires approval");
    done(host.command(&format!("access approve {} --profile olga", after(&shown, "access approve "))));
    done(second.join(token));
}

#[test]
fn it_names_the_way_back_for_the_only_administrator_who_has_lost_the_profile() {
    let (host, _) = Host::first();
    fs::remove_dir_all(host.at("node/profile")).unwrap();
    let shown = assert_no_secret(&host);
    let token = host.invite(&format!("access invite admin {}", after(&shown, "access invite NAME ")));
    done(host.command(&format!("login {token}")));
    assert_ne!(done(host.setup())["join_token"], "");
}

#[test]
fn an_unfinished_first_run_still_gets_its_profile_and_its_token() {
    let (host, _) = Host::first();
    fs::remove_file(host.at("node/profile/client.crt")).unwrap();
    leave_unfinished(&host);
    done(Host::new().join(&text(&done(host.setup())["join_token"])));
    done(host.command("access list"));
}

#[test]
fn a_restore_makes_an_administrator_although_the_old_profile_is_revoked() {
    let (mut host, setup) = Host::first();
    revoke_administrator(&host);
    done(host.command("backup create backup --profile olga"));
    host.kill();
    fs::remove_dir_all(host.at("node/data")).unwrap();
    fs::remove_file(host.at("node/node.toml")).unwrap();
    let fingerprint = text(&setup["ca_fingerprint"]);
    let restored =
        done(host.install(&format!("restore --yes backup --identity offline --fingerprint {fingerprint}")));
    assert!(restored["admin"] == "admin" && restored["join_token"] != "", "{restored}");
}

/// The rest of the line that has `start`.
#[track_caller]
fn after<'a>(shown: &'a str, start: &str) -> &'a str {
    shown.split_once(start).expect(shown).1.lines().next().unwrap()
}
