//! The limit on reveals that a new cluster begins with.

use std::fs;

use serde_json::{Value, json};
use strongroom_local_cluster::ClusterPlan;

use super::host::{Host, done, text};
use crate::common::{failure, laid_out, needs, plan, run, without_settings};

const WARNING: &str = "Set limits.person_per_day to 50";

#[test]
fn a_person_gets_fifty_keys_a_day_and_more_with_an_approval() {
    needs!("curl");
    let (host, _) = Host::first();
    let (key, desk) = (host.escrow(&host.at("node/profile"), "PC-1", "secret"), host.help_desk("hanna"));
    let reveal = |flags: &str| host.command(&format!("reveal {key} --reason more --profile hanna {flags}"));
    for _ in 0..50 {
        assert_eq!(host.reveal(&desk, &key), "secret");
    }
    let (code, error) = failure(&run(reveal(""), ""));
    let said = error.to_string();
    assert!(code == 4 && said.contains("you have revealed 50 keys") && said.contains("--escalate"), "{said}");

    let mut curl = without_settings("curl");
    curl.current_dir(&desk).args("-sS --cacert ca.crt --cert client.crt --key client.key".split(' '));
    curl.args(["-H", "content-type: application/json", "-d", r#"{"reason": "more"}"#]);
    curl.arg(format!("https://127.0.0.1:{}/api/v1/keys/{key}/reveal", host.port + 3));
    let answer = String::from_utf8(run(curl, "").stdout).unwrap();
    assert!(answer.contains(&format!("/api/v1/keys/{key}/escalate")), "{answer}");

    let (_, waits) = failure(&run(reveal("--escalate"), ""));
    done(host.command(&format!("approval grant {}", text(&waits["approval"]))));
    assert_eq!(done(reveal(""))["secret"], "secret");
    assert_eq!(failure(&run(reveal(""), "")).0, 4, "an approval gives one key");
}

#[test]
fn only_null_removes_the_limit_and_that_shows_in_the_status_and_in_the_evidence() {
    let (host, _) = Host::first();
    let is_warned = || done(host.command("status"))["warnings"].to_string().contains(WARNING);
    let shown = done(host.command("policy show"));
    assert_eq!((&shown["version"], &shown["policy"]["limits"]["person_per_day"]), (&json!(0), &json!(50)));
    assert!(!is_warned());

    for policy in ["{}", r#"{"limits": {"cluster_per_day": 500}}"#] {
        fs::write(host.at("policy.json"), policy).unwrap();
        done(host.command("policy set policy.json --replaces 0"));
        assert_eq!(done(host.command("policy show"))["policy"]["limits"]["person_per_day"], 50);
    }
    fs::write(host.at("policy.json"), r#"{"limits": {"person_per_day": null}}"#).unwrap();
    done(host.command("policy set policy.json"));
    assert!(is_warned());
    done(host.command("audit evidence --out evidence.json"));
    let evidence: Value = serde_json::from_slice(&fs::read(host.at("evidence.json")).unwrap()).unwrap();
    let changes =
        evidence["report"]["records"]["policy"]["entries"].as_array().unwrap_or_else(|| panic!("{evidence}"));
    assert_eq!(changes.last().unwrap()["policy_before"]["limits"]["person_per_day"], 50);

    fs::write(host.at("policy.json"), r#"{"limits": {"cluster_per_day": 600}}"#).unwrap();
    done(host.command("policy set policy.json"));
    assert!(is_warned(), "an omitted limit stays off");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trial_cluster_has_no_limit() {
    let mut test = laid_out(&ClusterPlan { nodes: 1, members: 1, ..plan("") });
    test.cluster.form().await.unwrap();
    let shown = test.strongroom("officer", &[1], &["policy", "show", "--output", "json"]);
    let shown: Value = serde_json::from_slice(&shown.stdout).unwrap();
    assert_eq!(shown["policy"]["limits"].get("person_per_day"), Some(&Value::Null));
    let status = test.strongroom("officer", &[1], &["status", "--output", "json"]);
    let status: Value = serde_json::from_slice(&status.stdout).unwrap();
    assert!(status["warnings"].is_array() && !status.to_string().contains(WARNING), "{status}");
}
