//! Two-person control, through the command line and real nodes.
#![allow(clippy::unwrap_used)] // a test that cannot go on should stop where it is

use std::fs;
use std::process::Output;

use serde_json::Value;
use strongroom_domain::callers::denial::DENIALS_PER_HOUR_MAX;
use strongroom_local_cluster::ClusterPlan;
use strongroom_node::seal::NodeKey;
use uuid::Uuid;

use crate::common::steps::{done, escrow, peer, refused};
use crate::common::*;
use crate::setup::host::{Host, text};

/// The folder of the profile that `setup` leaves.
const OF_SETUP: &str = "node/profile";
const AS_NODE: &str = "--as-node node/node.toml";

/// Runs a command on `host`, with the profile in the folder `person`.
fn by(host: &Host, person: &str, words: &str) -> Output {
    let mut command = host.command(words);
    command.env("STRONGROOM_PROFILE", host.at(person));
    run(command, "")
}

/// Runs a command at node 1 of a cluster with a CA of its own.
fn at_first(test: &TestCluster, profile: &str, words: &str) -> Output {
    let words = Vec::from_iter(words.split(' '));
    let mut command = test.command(&test.cluster.layout().profile(profile), &[1], &words);
    command.current_dir(test.dir.path());
    run(command, "")
}

/// The id of the request that a command has ended with.
#[track_caller]
fn waits(output: &Output) -> String {
    let error = refused(output, 4, &["approval grant"]);
    let message = text(&error["message"]);
    let id = message.split("request ").skip(1).find_map(|rest| rest.get(..36)?.parse::<Uuid>().ok());
    id.unwrap_or_else(|| panic!("no request is named: {error}")).to_string()
}

/// Logs in an administrator, while the control is off.
fn hire(host: &Host, name: &str) {
    let token = host.invite(&format!("access invite {name} --role operator,officer,auditor,importer"));
    done(&by(host, name, &format!("login {token}")));
}

/// One node with the administrators olga and omar, and the control on.
fn two_administrators() -> Host {
    let (host, _) = Host::first();
    hire(&host, "olga");
    hire(&host, "omar");
    done(&by(&host, "olga", "approval require on"));
    host
}

/// Olga runs a guarded command, Omar grants it, and she repeats it.
#[track_caller]
fn together(host: &Host, words: &str) -> Value {
    let id = waits(&by(host, "olga", words));
    done(&by(host, "omar", &format!("approval grant {id}")));
    done(&by(host, "olga", words))
}

fn requests(host: &Host) -> Vec<Value> {
    done(&by(host, "omar", "approval list --consistency quorum"))["requests"].as_array().unwrap().clone()
}

/// Allows each person one reveal a day, and then switches the control on.
fn control_with_a_limit_of_one(test: &TestCluster) {
    fs::write(test.dir.path().join("limit.json"), r#"{"limits": {"person_per_day": 1}}"#).unwrap();
    done(&at_first(test, "officer", "policy set limit.json"));
    done(&at_first(test, "officer", "approval require on"));
}

#[track_caller]
fn assert_shows(output: &Output, number: u64) {
    assert!(text(&done(output)["secret"]).as_bytes() == deposit(number).secret.expose());
}

#[test]
fn one_officer_neither_destroys_keys_nor_replaces_the_offline_identity() {
    let host = two_administrators();
    let olga = |words: &str| by(&host, "olga", words);
    done(&olga("access revoke admin"));
    let key = host.escrow(&host.at("olga"), "PC-1", "correct horse");
    for (name, content) in [
        ("strict.json", r#"{"limits": {"person_per_day": 20}}"#),
        ("empty.json", "{}"),
        ("at-once.json", r#"{"retention": {"purge_after_days": 0}}"#),
        ("all.txt", "PC-1\n"),
    ] {
        fs::write(host.at(name), content).unwrap();
    }
    together(&host, "policy set strict.json");
    let policy = || done(&olga("policy show --consistency quorum"))["policy"].clone();
    let (strict, recipient) = (policy(), NodeKey::generate().recipient());
    let in_the_safe = text(&done(&olga("keyring recipient list"))["recipients"][0]["recipient"]);
    let (add, remove) =
        (format!("keyring recipient add {recipient}"), format!("keyring recipient remove {in_the_safe}"));

    let token = text(&done(&olga("access invite twin --role officer"))["token"]);
    let admission = waits(&by(&host, "twin", &format!("login {token}")));
    refused(&olga(&format!("approval grant {admission}")), 4, &["cannot approve your own request"]);
    for words in ["approval require off", "policy set empty.json", "policy set at-once.json", &add] {
        let id = waits(&olga(words));
        refused(&olga(&format!("approval grant {id}")), 4, &["cannot approve your own request"]);
        assert_eq!(waits(&olga(words)), id, "asking again changes nothing");
    }
    done(&olga("machine retire --from all.txt"));
    refused(&olga("machine purge PC-1"), 5, &["30 days"]);
    refused(&olga(&remove), 5, &["last offline recipient"]);
    assert_eq!(policy(), strict);
    assert!(!done(&olga("access list"))["profiles"].to_string().contains("twin"));
    assert!(done(&olga("keyring recipient list"))["recipients"][1]["waits_until"].is_string());

    // The second officer sees what would change.
    let queue = requests(&host);
    let shortens = |request: &&Value| request["details"].to_string().contains("purge_after_days");
    let at_once = queue.iter().find(shortens).unwrap_or_else(|| panic!("{queue:?}"));
    assert!(at_once["details"].to_string().contains("person_per_day"), "{at_once}");
    together(&host, "policy set at-once.json");
    assert_eq!(policy()["retention"]["purge_after_days"], 0);

    // Not even two officers purge within a week.
    for person in ["olga", "omar"] {
        let output = by(&host, person, "machine purge --from all.txt");
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        refused(&by(&host, person, "machine purge PC-1"), 5, &["7 days"]);
    }
    done(&olga(&format!("custody {key}")));

    together(&host, &add);
    waits(&olga(&remove));
    done(&olga("backup create saved"));
    done(&olga("backup verify saved --identity offline"));
    assert!(!together(&host, &remove)["recipients"].to_string().contains(&in_the_safe));
}

#[test]
fn root_on_a_node_is_the_second_person_of_a_single_administrator() {
    let (host, _) = Host::first();
    let as_root = |words: &str| done(&by(&host, "nobody", &format!("{words} {AS_NODE}")));
    let status = |person: &str| done(&by(&host, person, "status")).to_string();
    let advice = "approval require on";
    assert!(status(OF_SETUP).contains(advice), "{}", status(OF_SETUP));
    hire(&host, "olga");
    done(&by(&host, OF_SETUP, "approval require on"));
    let said = status("olga");
    assert!(!said.contains(advice) && said.contains("access revoke admin"), "{said}");

    // Olga may have both profiles, so neither is a second person for the other.
    for (limit, first, second) in [(1, "olga", OF_SETUP), (2, OF_SETUP, "olga")] {
        fs::write(host.at("policy.json"), format!(r#"{{"limits": {{"person_per_day": {limit}}}}}"#)).unwrap();
        let grant = format!("approval grant {}", waits(&by(&host, first, "policy set policy.json")));
        refused(&by(&host, second, &grant), 4, &["`setup`", "--as-node"]);
        waits(&by(&host, second, "policy set policy.json"));
        as_root(&grant);
        assert_eq!(done(&by(&host, first, "policy set policy.json"))["version"], limit);
    }
    let trail = done(&by(&host, "olga", "audit list --consistency quorum"));
    let decisions =
        trail["records"].as_array().unwrap().iter().filter(|one| one["event"] == "request-decided");
    let of_root = decisions.filter(|record| record.to_string().contains("spiffe://acme/node/1"));
    assert_eq!(of_root.count(), 2, "{trail}");

    done(&by(&host, "olga", "access revoke admin"));
    assert!(!status("olga").contains("access revoke admin"));
    let token = text(&as_root("access invite hanna --role helpdesk")["token"]);
    done(&by(&host, "hanna", &format!("login {token}")));
}

#[test]
fn a_token_admits_only_the_key_that_a_second_person_has_approved() {
    let host = two_administrators();
    let token_of = |words: &str| text(&done(&by(&host, "olga", words))["token"]);
    // The second person compares the request's fingerprint with the one that the newcomer reads out.
    let grant = |arrival: &Output, other: &Output| {
        let id = waits(arrival);
        assert_ne!(waits(other), id);
        let queue = requests(&host);
        let what = text(&queue.iter().find(|request| request["id"] == id).unwrap()["what"]);
        let fingerprint = what.rsplit(' ').next().unwrap();
        let shows = |output: &Output| String::from_utf8_lossy(&output.stderr).contains(fingerprint);
        assert!(shows(arrival) && !shows(other), "{what}: {arrival:?}");
        done(&by(&host, "omar", &format!("approval grant {id}")));
    };

    let login = format!("login {}", token_of("access invite hanna --role helpdesk-advanced"));
    grant(&by(&host, "hanna", &login), &by(&host, "thief", &login));
    waits(&by(&host, "thief", &login));
    assert_eq!(done(&by(&host, "hanna", &login))["name"], "hanna");
    refused(&by(&host, "thief", &login), 4, &["already been used"]);

    let (token, mut second, stranger) = (token_of("member invite --learner"), Host::new(), Host::new());
    let join = |newcomer: &Host| run(newcomer.join(&token), "");
    grant(&join(&second), &join(&stranger));
    waits(&join(&stranger));
    assert_eq!(done(&join(&second))["node"], 2);
    refused(&join(&stranger), 4, &["used"]);

    // The node needs no further grant to become a member.
    second.start();
    let health = format!("health --wait {} --admin 127.0.0.1:{}", SOON.as_secs(), second.port + 2);
    let output = run(second.command(&health), "");
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_list_of_lost_machines_is_one_request() {
    let host = two_administrators();
    let olga = |words: &str| by(&host, "olga", words);
    let names = ["PC-1", "PC-2", "PC-3"];
    for name in names {
        host.escrow(&host.at("olga"), name, &format!("the secret of {name}"));
    }
    fs::write(host.at("found.txt"), names.join("\n")).unwrap();
    done(&olga("machine lost --from found.txt"));

    let first = waits(&olga("machine reactivate PC-1"));
    let newest = waits(&olga("machine reactivate --from found.txt"));
    assert_eq!(Vec::from_iter(requests(&host).iter().map(|request| text(&request["id"]))), [newest.as_str()]);
    let shown = done(&by(&host, "omar", &format!("approval show {newest}")));
    let listed = shown["machines"].as_array().unwrap().iter().map(|entry| text(&entry["machine"]));
    assert_eq!(Vec::from_iter(listed), names);
    refused(&by(&host, "omar", &format!("approval grant {first}")), 5, &["computers were added", &newest]);

    together(&host, "machine reactivate --from found.txt");
    assert!(requests(&host).is_empty());
    for name in names {
        assert!(done(&olga(&format!("machine show {name}")))["departure"].is_null());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_at_the_desk_has_a_next_step() {
    let test = one_node().await;
    escrow(&test, &[1], 1, 2).await;
    control_with_a_limit_of_one(&test);
    let reveal =
        |number: u64, user: &str| format!(r"reveal {} --reason locked-out --user CORP\{user}", key(number));
    let desk = |words: &str| at_first(&test, "helpdesk", words);
    let officer = |words: &str| done(&at_first(&test, "officer", words));
    let waiting = || officer("approval list --consistency quorum")["approvals"].as_array().unwrap().clone();

    let for_stranger = reveal(1, "stranger");
    refused(&desk(&for_stranger), 4, &["--escalate"]);
    assert!(waiting().is_empty());
    let id = waits(&desk(&format!("{for_stranger} --escalate")));
    let request = waiting().remove(0);
    assert!(
        text(&request["user"]).contains("stranger") && !text(&request["overrules"]).is_empty(),
        "{request}"
    );
    officer(&format!("approval grant {id}"));
    assert_shows(&desk(&for_stranger), 1);

    // That was the one reveal of the day.
    let beyond = reveal(2, "user2");
    let id = waits(&desk(&beyond));
    assert!(text(&waiting()[0]["overrules"]).contains("limit"));
    officer(&format!("approval grant {id}"));
    assert_shows(&desk(&beyond), 2);

    let id = waits(&desk(&format!("{} --escalate", reveal(1, "successor"))));
    let request = waiting().remove(0);
    assert_eq!(request["confirmable_user"], r"CORP\successor");
    assert_eq!(
        (text(&request["claims"][0]["user"]).as_str(), &request["claims"][0]["gets_key"]),
        (r"CORP\user1", &true.into())
    );
    officer(&format!("approval grant {id} --confirm-user"));
    assert_shows(&desk(&reveal(1, "successor")), 1);
    assert_eq!(officer(r"find --user CORP\successor")["keys"][0]["key_id"], key(1).to_string());
    refused(&desk(&reveal(1, "user1")), 4, &["may have changed hands"]);

    let client = test.client("helpdesk", &[1]);
    for _ in 0..DENIALS_PER_HOUR_MAX {
        assert!(client.recover(key(1), "a guess", deposit(2).user.as_ref()).await.is_err());
    }
    refused(&desk(&beyond), 4, &["were refused or not approved"]);
    refused(&desk("access unblock helpdesk"), 4, &[]);
    officer("access unblock helpdesk");
    waits(&desk(&beyond));
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_a_reveal_is_approved_and_a_policy_waits() {
    let mut test = three_nodes().await;
    escrow(&test, &ALL, 1, 3).await;
    control_with_a_limit_of_one(&test);
    let reveal = |number: u64| format!("reveal {} --reason locked-out", key(number));
    assert_shows(&at_first(&test, "helpdesk-advanced", &reveal(1)), 1);
    test.cluster.wait_settled(&ALL).await.unwrap();
    for node in others(1) {
        test.cluster.kill(node).await.unwrap();
    }

    let as_node = format!(" --as-node {}", test.cluster.layout().node(1).unwrap().config_path().display());
    for (number, profile, flag) in [(2, "officer", ""), (3, "nobody", as_node.as_str())] {
        let id = waits(&at_first(&test, "helpdesk-advanced", &reveal(number)));
        done(&at_first(&test, profile, &format!("approval grant {id}{flag}")));
        let shown = at_first(&test, "helpdesk-advanced", &reveal(number));
        assert_shows(&shown, number);
        assert_eq!(done(&shown)["freshness"]["consistency"], "degraded");
    }
    let for_stranger = format!(r"{} --user CORP\stranger", reveal(1));
    refused(&at_first(&test, "helpdesk", &for_stranger), 4, &["--escalate"]);
    let id = waits(&at_first(&test, "helpdesk", &format!("{for_stranger} --escalate")));
    let listed = done(&at_first(&test, "officer", &format!("approval show {id}")));
    assert_eq!(listed["approval"]["causes"][0], "user");
    refused(&at_first(&test, "officer", &format!("approval grant {id} --confirm-user")), 5, &["no quorum"]);
    done(&at_first(&test, "officer", &format!("approval grant {id}")));
    assert_shows(&at_first(&test, "helpdesk", &for_stranger), 1);

    fs::write(test.dir.path().join("empty.json"), "{}").unwrap();
    refused(&at_first(&test, "officer", "policy set empty.json --replaces 1 --timeout 3"), 75, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_certificate_of_an_own_ca_waits_for_an_officer() {
    let mut test = laid_out(&ClusterPlan { nodes: 2, members: 1, ..plan("") });
    test.cluster.form().await.unwrap();
    done(&at_first(&test, "officer", "approval require on"));
    test.cluster.start(2).await.unwrap();
    let operator = |words: &str| at_first(&test, "operator", words);
    let members = || done(&operator("member list"))["members"].as_array().unwrap().len();

    let add = format!("member add {} --learner", peer(&test, 2));
    let id = waits(&operator(&add));
    assert_eq!(members(), 1);
    done(&at_first(&test, "officer", &format!("approval grant {id}")));
    done(&operator(&add));
    assert_eq!(members(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn root_on_a_node_does_the_work_of_an_operator_at_that_node_and_nothing_else() {
    let test = three_nodes().await;
    escrow(&test, &ALL, 1, 2).await;
    let node = |id| test.cluster.layout().node(id).unwrap();
    let config = |id| strongroom_config::Config::load(&node(id).config_path()).unwrap();
    let root_at = |id| {
        let (endpoint, tls) = (
            config(id).advertise.api.parse().unwrap(),
            strongroom_node::server::load_tls(&config(1)).unwrap(),
        );
        strongroom_client::Client::new(vec![endpoint], tls, Default::default()).unwrap()
    };
    let is_denied = |error| matches!(error, strongroom_client::ClientError::Denied(_));
    root_at(1).rotate_data_key().await.unwrap();
    assert!(is_denied(root_at(2).rotate_data_key().await.unwrap_err()));
    assert!(is_denied(root_at(1).recover(key(1), "curious", None).await.unwrap_err()));
    assert!(is_denied(root_at(1).revoke_access("ada").await.unwrap_err()));
    let audit = trail::settled_audit_after(&test, 1, Default::default()).await;
    assert!(audit.iter().any(|record| record.by.to_string().ends_with("/operator/root-on-node-1")));
}
