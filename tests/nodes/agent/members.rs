//! The agent follows the members and the CAs of its cluster.

use std::fs;

use serde_json::Value;
use strongroom_local_cluster::NodePlan;
use strongroom_protocol::tls::ca::Authority;

use super::device::Device;
use crate::common::steps::{done, repeat};
use crate::common::*;

/// A device that will enrol, and whose configuration names node 1 alone.
fn device_of_node_1(test: &TestCluster) -> Device {
    let device = Device::new(test, "LNX-1", "");
    let first = test.cluster.layout().nodes[0].api_address();
    device.sh(&format!("sed -i 's/^endpoints.*/endpoints = [\"{first}\"]/' node.toml"));
    give_key(test, &device, &[]);
    device
}

fn give_key(test: &TestCluster, device: &Device, more: &[&str]) {
    let file = device.path("profile/enrolment.key");
    let create = ["enrolment", "create", "--out", file.to_str().expect("text")];
    done(&test.strongroom("officer", &[1], &[&create, more].concat()));
}

/// What `agent status` says, without its line breaks.
fn status(device: &Device) -> String {
    Vec::from_iter(device.agent("status", 0).split_whitespace()).join(" ")
}

#[tokio::test(flavor = "multi_thread")]
async fn the_agent_outlives_the_nodes_of_its_configuration() {
    needs!("cryptsetup");
    let mut test = three_nodes().await;
    let device = device_of_node_1(&test);
    device.agent("run --once", 0);
    assert!(!test.log(3).contains("cannot open any stored key"), "a node that joins raises no alarm");

    repeat(&test, &ALL, &["remove", "1", "--any-voter-count"]).await;
    test.cluster.kill(1).await.expect("killed");
    test.cluster.wait_settled(&[2, 3]).await.expect("they go on");
    assert!(device.agent("run --once --timeout 4", 0).contains("is trying the cluster's other nodes"));
    let state: Value = serde_json::from_str(&device.agent("status --output json", 0)).expect("JSON");
    let members = test.cluster.layout().nodes[1..].iter().map(NodePlan::api_address);
    assert_eq!(state["members"], Value::from_iter(members));

    for node in [2, 3] {
        test.cluster.kill(node).await.expect("killed");
    }
    device.agent("run --once --timeout 1", 75);
    assert!(status(&device).contains("no known server is reachable"), "{}", status(&device));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_renews_at_once_if_the_cluster_has_other_cas() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = device_of_node_1(&test);
    device.agent("run --once", 0);
    let [authorities, certificate] =
        ["cat profile/ca.crt", "cat profile/client.crt"].map(|cat| device.sh(cat));
    Authority::create(&device.path("former"), "test".parse().expect("a name"), None).expect("a CA");
    device.sh("cat former/ca.crt >>profile/ca.crt");
    device.agent("run --once", 0);
    assert_eq!(device.sh("cat profile/ca.crt"), authorities);
    assert_ne!(device.sh("cat profile/client.crt"), certificate);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_device_with_a_new_enrolment_key_is_told_to_delete_its_key_pair() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = device_of_node_1(&test);
    device.agent("run --once", 0);
    done(&test.strongroom("officer", &[1], &["enrolment", "revoke", "--machine", "LNX-1"]));
    give_key(&test, &device, &["--machine", "LNX-1"]);
    device.agent("run --once", 4);
    let said = status(&device);
    assert!(
        said.contains("Delete its private key and certificate") && !said.contains("with a new"),
        "{said}"
    );
    for name in ["profile/client.key", "profile/client.crt"] {
        fs::remove_file(device.path(name)).expect("removed");
    }
    device.agent("run --once", 0);
}
