//! The agent changes only what the cluster allows.

use hyper::Request;
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use serde_json::json;
use strongroom_protocol::tls::ca::FileNames;
use strongroom_protocol::tls::{Tls, TlsPaths};
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::ServiceExt as _;

use super::crashes::kill;
use super::device::*;
use super::laptop::*;
use crate::common::*;

async fn allow(test: &TestCluster, may_change: &str, version: u64) {
    let policy = json!({ "may_change": may_change }).to_string();
    test.client("officer", &[1]).set_compliance_policy(&policy, version).await.expect("set");
}

#[tokio::test(flavor = "multi_thread")]
async fn with_nothing_allowed_no_disk_changes_whoever_asks() {
    needs!("cryptsetup");
    let mut test = one_node().await;
    let (new, known) = (laptop(&test, "LNX-1", "luks2", KEY_FILE), taken_over(&test, "LNX-2", "luks2"));
    let key = known.recover(&test).await;
    allow(&test, "nothing", 0).await;
    for (device, name, would) in
        [(&new, "LNX-1", "escrow a recovery key"), (&known, "LNX-2", "replace the recovery key")]
    {
        device.sh("cp disk unchanged");
        device.agent("run --once", 0);
        for order in ["rotate", "encrypt plain --new-key-file own", "remove-other-keys disk"] {
            assert!(device.agent(order, 4).contains("may_change"), "{order}");
        }
        assert!(device.agent("status", 0).contains("allowed   nothing"));
        let shown = audited(&test, &["compliance", "get", name]);
        assert!(shown.contains(would), "{shown}");
    }

    test.cluster.kill(1).await.expect("killed");
    new.agent("run --once --timeout 1", 75);
    new.agent("take-over --unlock-key-file own", 4);
    let service = known.serve().await;
    assert!(known.offer()["change_of_pin"].is_null());
    assert_eq!(known.answer("new-passphrase", &key, Some(NEW_PASSPHRASE)), "failed");
    drop(service);
    for device in [&new, &known] {
        device.sh("cmp disk unchanged");
    }

    // No refused order has stayed behind, and the user is still asked after the limit.
    test.cluster.start(1).await.expect("started");
    test.cluster.wait_settled(&[1]).await.expect("settled");
    allow(&test, "passwords", 1).await;
    known.clock.set_clock(10 * DAY);
    known.agent("run --once", 4);
    assert!(known.opens("revealed") && known.status()["question"] == "new-passphrase");
    new.agent("run --once", 0);
    assert!(new.id("key").is_some());
    new.agent("encrypt plain --new-key-file own", 4);
    new.sh("grep -q plaintext plain");
}

#[tokio::test(flavor = "multi_thread")]
async fn with_nothing_allowed_an_encryption_that_has_begun_is_finished() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = laptop(&test, "LNX-1", "luks2", "");
    device.sh("rm listed; cp plain disk");
    allow(&test, "everything", 0).await;
    assert!(device.agent("encrypt disk", 2).contains("--new-passphrase"));
    kill(&device, "encrypt disk --new-key-file own", "before-started");
    allow(&test, "nothing", 1).await;
    device.agent("run --once", 0);
    assert!(device.opens("own") && device.status()["state"] == "protected");
    device.recover(&test).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exemption_stops_an_encryption_that_has_not_begun() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = Device::certified(&test, "LNX-1", "");
    device.agent("run --once", 0);
    allow(&test, "everything", 0).await;
    kill(&device, "encrypt disk --new-key-file own", "after-escrowed");
    for (role, words) in [("helpdesk", "request LNX-1 --reason kiosk"), ("officer", "grant LNX-1")] {
        let words = Vec::from_iter(["compliance", "exempt"].into_iter().chain(words.split(' ')));
        let output = test.strongroom(role, &[1], &words);
        assert!(output.status.success(), "{output:?}");
    }
    device.agent("run --once", 0);
    assert!(device.agent("status", 0).contains("exempt"));
    assert!(device.agent("encrypt disk --new-key-file own", 4).contains("exemption"));
    device.sh("cmp plain disk");
    test.client("officer", &[1]).set_compliance_policy(r#"{"may_change": null}"#, 1).await.expect("set");
    device.agent("encrypt disk", 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_that_has_never_heard_the_cluster_changes_nothing_unasked() {
    needs!("cryptsetup");
    let mut test = one_node().await;
    let device = laptop(&test, "LNX-1", "luks2", KEY_FILE);
    test.cluster.kill(1).await.expect("killed");
    device.agent("run --once --timeout 1", 75);
    assert_eq!(device.slots(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_agent_adds_no_key_until_it_has_read_the_requirements() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = laptop(&test, "LNX-1", "luks2", KEY_FILE);
    let config = test.cluster.layout().node(1).expect("a node").config_path();
    let tls = Tls::load(TlsPaths::in_directory(config.parent().expect("a folder"), FileNames::NODE));
    let node = test.channel(device.path("profile").to_str().expect("text"), 1).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    let _proxy =
        AbortOnDropHandle::new(tokio::spawn(fail_requirements(listener, tls.expect("credentials"), node)));

    device.sh("cp disk unchanged");
    let output = device.agent(&format!("run --once --endpoints {address}"), 1);
    assert!(output.contains("policy is unreadable"), "{output}");
    assert_eq!(device.state()["volumes"][0]["next"]["step"], "escrowed");
    device.sh("cmp disk unchanged");

    let escrowed = device.id("next");
    device.agent("run --once", 0);
    assert_eq!(device.id("key"), escrowed);
    device.recover(&test).await;
}

/// A proxy that fails the call for the requirements, and passes every other call to `node`.
async fn fail_requirements(listener: TcpListener, tls: Tls, node: Channel) {
    let service = tower::service_fn(move |request: Request<Incoming>| {
        let node = node.clone();
        async move {
            if request.uri().path().ends_with("/ShowRequirements") {
                return Ok(Status::internal("the policy is unreadable").into_http());
            }
            node.oneshot(request.map(Body::new)).await
        }
    });
    while let Ok((tcp, _)) = listener.accept().await {
        let (tls, service) = (tls.clone(), TowerToHyperService::new(service.clone()));
        tokio::spawn(async move {
            let Ok((stream, _)) = tls.accept(tcp).await else { return };
            let _ = auto::Builder::new(TokioExecutor::new())
                .serve_connection(TokioIo::new(stream), service)
                .await;
        });
    }
}
