//! Hosts of `setup` get other addresses and zones, or are installed again.

use std::fs;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::host::{Host, done, text};
use crate::common::{SOON, run};

/// The flag that stands in for root on an installed node.
const AS_NODE: &str = "--as-node node/node.toml";

/// Stops the node, and gives its host the address `to` in the place of `from`, as the manual says.
fn renumber(host: &mut Host, from: &str, to: &str) {
    host.kill();
    let path = host.at("node/node.toml");
    fs::write(&path, fs::read_to_string(&path).unwrap().replace(from, to)).unwrap();
}

/// Waits until the status that root gets on `host` meets `holds`.
#[track_caller]
fn wait_for(host: &Host, holds: impl Fn(&Value) -> bool) -> Value {
    let deadline = Instant::now() + SOON;
    loop {
        let output = run(host.command(&format!("status {AS_NODE} --profile none")), "");
        match serde_json::from_slice(&output.stdout) {
            Ok(status) if holds(&status) => return status,
            _ => assert!(Instant::now() < deadline, "{output:?}"),
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Waits until the cluster has a leader, and has recorded these addresses for its nodes, which all answer.
#[track_caller]
fn wait_until_at(host: &Host, ips: &[&str]) -> Value {
    wait_for(host, |status| {
        let is_at = |(node, ip): (&Value, &&str)| {
            node["reachable"] == true
                && ["api", "peer"].iter().all(|port| text(&node[port]).starts_with(&format!("{ip}:")))
        };
        !status["leader"].is_null() && status["nodes"].as_array().unwrap().iter().zip(ips).all(is_at)
    })
}

fn three() -> [Host; 3] {
    let (first, _) = Host::first();
    let second = first.admit("");
    first.wait_for_voters(2);
    let third = first.admit("");
    first.wait_for_voters(3);
    [first, second, third]
}

#[test]
fn hosts_move_one_by_one_and_a_profile_follows() {
    let mut hosts = three();
    let (admin, mut ips) = (hosts[0].at("node/profile"), ["127.0.0.1"; 3]);
    let key = hosts[0].escrow(&admin, "PC-1", "correct horse");
    // The first host leads.
    for index in 0..3 {
        renumber(&mut hosts[index], "127.0.0.1", "127.0.0.2");
        hosts[index].start();
        ips[index] = "127.0.0.2";
        for host in &hosts {
            wait_until_at(host, &ips);
        }
        hosts[0].escrow(&admin, &format!("PC-1{index}"), "another");
    }
    let endpoints = fs::read_to_string(admin.join("endpoints")).unwrap();
    assert_eq!(endpoints.matches("127.0.0.2:").count(), 3, "{endpoints}");
    assert_eq!(hosts[0].reveal(&hosts[0].help_desk("hanna"), &key), "correct horse");
    let trail = String::from_utf8(run(hosts[0].command("audit export"), "").stdout).unwrap();
    assert_eq!(trail.matches(r#""event":"node-moved""#).count(), 3, "{trail}");
}

#[test]
fn hosts_that_move_at_once_find_each_other_through_one_old_address_or_an_operator() {
    let mut hosts = three();
    hosts[2].kill();
    for host in &mut hosts[..2] {
        renumber(host, "127.0.0.1", "127.0.0.2");
    }
    hosts.iter_mut().for_each(Host::start);
    for host in &hosts {
        wait_until_at(host, &["127.0.0.2", "127.0.0.2", "127.0.0.1"]);
    }

    for (host, from) in hosts.iter_mut().zip(["127.0.0.2", "127.0.0.2", "127.0.0.1"]) {
        renumber(host, from, "127.0.0.3");
    }
    hosts.iter_mut().for_each(Host::start);
    let lost =
        wait_for(&hosts[1], |status| status["warnings"].to_string().contains("strongroom member locate"));
    assert_eq!(lost["health"], "no-quorum");
    let [first, third] = [0, 2].map(|index| format!("127.0.0.3:{}", hosts[index].port + 1));
    let found = done(hosts[1].command(&format!("member locate {first} {third} {AS_NODE}")));
    assert_eq!((&found["members"][0]["id"], &found["members"][1]["id"]), (&1.into(), &3.into()));
    for host in &hosts {
        wait_until_at(host, &["127.0.0.3"; 3]);
    }
    // The profile knows only addresses that are gone. It needs one of the new ones once.
    done(hosts[0].command(&format!("status --endpoints 127.0.0.3:{}", hosts[0].port)));
    hosts[0].escrow(&hosts[0].at("node/profile"), "PC-1", "correct horse");
}

#[test]
fn a_single_voter_moves_and_is_never_healthy_and_zones_are_taken() {
    let (mut first, mut second) = (Host::new(), Host::new());
    first.refuses(first.install("setup --cluster acme --offline-identity-out offline --zone a/b"), 2, "zone");
    done(first.install("setup --cluster acme --offline-identity-out offline --zone east"));
    renumber(&mut first, "127.0.0.1", "127.0.0.2");
    first.start();
    let alone = wait_until_at(&first, &["127.0.0.2"]);
    assert_eq!((&alone["health"], &alone["nodes"][0]["zone"]), (&"degraded".into(), &"east".into()));
    assert!(
        alone["warnings"].to_string().contains("only one voting node, so it stops if that node fails"),
        "{alone}"
    );
    done(first.command(&format!("health --wait 60 --admin 127.0.0.2:{}", first.port + 2)));

    let token = first.invite(&format!("member invite {AS_NODE}"));
    done(second.install(&format!("--zone west join {token}")));
    second.start();
    wait_for(&second, |status| {
        status["nodes"][1]["zone"] == "west" && status["nodes"][1]["agreement"] == "agrees"
    });
    renumber(&mut second, "west", "north");
    second.start();
    wait_for(&first, |status| status["nodes"][1]["zone"] == "north");
    assert_eq!(done(second.command(&format!("member list {AS_NODE}")))["members"][1]["zone"], "north");
}

#[test]
fn setup_on_a_reinstalled_host_makes_no_second_cluster_unless_told_to() {
    let [mut first, _second, _third] = three();
    first.kill();
    fs::remove_dir_all(first.at("node")).unwrap();
    fs::remove_file(first.at("offline")).unwrap();
    let setup = "setup --cluster acme --offline-identity-out offline";
    first.refuses(first.install_as_typed(setup), 5, "member invite --replace");
    let separate = first.install_as_typed(&format!("{setup} --ignore-callers"));
    assert_eq!(done(separate)["origin"], "created");
}
