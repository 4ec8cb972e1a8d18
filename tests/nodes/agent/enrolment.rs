//! Devices get their certificates from the cluster. The domain's golden script `enrolment` covers the rules for names.

use std::fs;

use serde_json::Value;
use strongroom_client::{Client, ClientError, ClientOptions};
use strongroom_local_cluster::ClusterPlan;
use strongroom_protocol::tls::EnrolmentKey;

use super::device::*;
use crate::common::*;
use crate::nemesis::shim::{Shim, program_with_faults};

fn officer(test: &TestCluster, words: &str) -> Value {
    let output =
        test.strongroom("officer", &[1], &Vec::from_iter(["enrolment"].into_iter().chain(words.split(' '))));
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{words}: {output:?}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn an_enrolment_key_only_enrols_devices_until_it_is_revoked() {
    needs!("cryptsetup");
    let mut test = three_nodes().await;
    let file = test.dir.path().join("fleet.key");
    let created = officer(&test, &format!("create --devices 9 --out {}", file.display()));
    let id = created["id"].as_str().expect("an id");
    let [first, twin, late] = ["LNX-1", "lnx-1", "LNX-2"].map(|name| Device::new(&test, name, ""));
    assert!(first.agent("run --once", 2).contains("Save an enrolment key"));
    for device in [&first, &twin, &late] {
        device.sh(&format!("fold {} | iconv -t UTF-16 >profile/enrolment.key", file.display()));
    }
    first.agent("encrypt disk", 0);
    assert!(!first.path("profile/enrolment.key").exists());
    assert!(twin.agent("run --once", 4).contains("--known-machines"));
    let refused = &officer(&test, "refused")["refusals"][0];
    assert!(refused["machine"] == "lnx-1" && refused["authenticated"] == true, "{refused}");

    test.cluster.kill(3).await.expect("killed");
    test.cluster.start(3).await.expect("started");
    test.cluster.wait_settled(&ALL).await.expect("settled");
    let EnrolmentKey { key, certificate } =
        EnrolmentKey::parse(&fs::read(&file).expect("a file")).expect("a key");
    for node in &test.cluster.layout().nodes {
        first.agent(&format!("run --once --endpoints {}", node.api_address()), 0);
        let (endpoint, tls) =
            (node.api_address().parse().expect("an address"), key.credentials(&certificate).expect("valid"));
        let holder = Client::new(vec![endpoint], tls, ClientOptions::default()).expect("a client");
        assert!(matches!(holder.status().await, Err(ClientError::Denied(_))));
    }

    officer(&test, &format!("revoke {id}"));
    assert!(late.agent("run --once", 4).contains("is revoked"));
    first.agent("run --once", 0);
    let revoked = test.strongroom("officer", &[1], &["enrolment", "revoke", id, "--with-devices"]);
    assert!(String::from_utf8_lossy(&revoked.stderr).contains("machine device reject"), "{revoked:?}");
    test.cluster.wait_settled(&ALL).await.expect("settled");
    assert!(first.agent("run --once", 4).contains("again with a new enrolment key"));
    let status = first.agent("status", 0);
    assert!(status.contains("does not confirm") && !status.contains("opens the disk"), "{status}");
    assert_eq!(officer(&test, "list")["keys"][0]["enrolled"], 1);
    assert_eq!(officer(&test, "devices")["devices"][0]["revoked"], true);
    assert_eq!(
        format!("{:?}", trail::audit_after(&test, 1, Default::default()).await)
            .matches("DeviceEnrolled")
            .count(),
        3
    );
    first.check_is_protected(&test).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_begins_with_a_missing_enrolment_even_if_the_user_has_a_question() {
    needs!("cryptsetup");
    let mut test = one_node().await;
    let [device, late] = ["LNX-1", "LNX-2"].map(|name| Device::new(&test, name, "").encrypted());
    let status = |device: &Device| device.agent("status", 0).split_whitespace().collect::<Vec<_>>().join(" ");
    device.agent("run --once", 2);
    assert!(status(&device).starts_with("enrolled no; this device has no certificate"));

    let key = device.path("profile/enrolment.key");
    officer(&test, &format!("create --devices 1 --out {}", key.display()));
    fs::copy(key, late.path("profile/enrolment.key")).expect("copied");
    test.cluster.kill(1).await.expect("killed");
    device.agent("run --once --timeout 1", 75);
    let said = status(&device);
    assert!(said.starts_with("enrolled no; no node has answered") && said.contains("VPN"), "{said}");

    test.cluster.start(1).await.expect("started");
    test.cluster.wait_settled(&[1]).await.expect("settled");
    for (device, first_word, to_do) in
        [(&device, "state", "agent answer"), (&late, "enrolled no;", "not enrolled")]
    {
        device.agent("run --once", 4);
        let said = status(device);
        assert!(
            said.starts_with(first_word) && said.split("to do").any(|part| part.contains(to_do)),
            "{said}"
        );
    }
    assert!(status(&late).contains("used up"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_renews_itself_before_and_after_its_end() {
    needs!("cryptsetup");
    let mut test = laid_out_for(&ClusterPlan { nodes: 1, members: 1, ..plan("") }, program_with_faults());
    let clock = Shim::of(&test.cluster.layout().nodes[0]);
    test.cluster.form().await.expect("it starts");
    let device = Device::new(&test, "LNX-1", "");
    officer(&test, &format!("create --out {}", device.path("profile/enrolment.key").display()));
    for (day, is_new) in [(0, true), (0, false), (2, true), (200, true)] {
        let before = device.sh("cat profile/client.crt || true");
        clock.set_clock(day * DAY);
        if day > 90 {
            assert_eq!(failure(&test.run_as(&device.path("profile"), &[1], &["status"], "")).0, 4);
        }
        device.clock.set_clock(day * DAY);
        device.agent("run --once", 0);
        assert_eq!(device.sh("cat profile/client.crt") != before, is_new, "day {day}");
    }
}
