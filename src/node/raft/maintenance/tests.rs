//! The duties of nodes that serve in this process.

use std::fs;

use strongroom_client::Deposit;
use strongroom_domain::salvage::LastErasure;
use strongroom_domain::state::keyed::KeyedRow as _;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_protocol::proto::{FailingDuty, StatusResponse};
use strongroom_values::ids::{KeyId, Timestamp};
use strongroom_values::secrets::SecretKind;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use uuid::Uuid;

use super::log_erasure::cut_erased_once;
use crate::raft::{Node, on_own_thread};
use crate::server::in_process::{Fixture, add, until};
use strongroom_duties::Next;
use strongroom_replication::storage::ErasureStep;

const DUTY: &str = "member-list";

fn is_failing(node: &Node) -> bool {
    node.duties().status().iter().any(|duty| duty.name == DUTY && duty.failing_since.is_some())
}

/// A page of the admin port of node 2.
async fn admin_page(fixture: &Fixture, path: &str) -> String {
    let mut port = TcpStream::connect(fixture.config(2).listen.admin).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n");
    port.write_all(request.as_bytes()).await.unwrap();
    let mut page = String::new();
    port.read_to_string(&mut page).await.unwrap();
    page
}

/// The status as node 1 gives it, once node 2 has answered in time.
async fn status(fixture: &Fixture) -> (StatusResponse, Vec<FailingDuty>) {
    for _ in 0..100 {
        let status = fixture.client("helpdesk", &[1]).status().await.unwrap();
        if status.nodes.iter().all(|node| node.reachable) {
            return (status.clone(), status.failing_duties);
        }
    }
    panic!("node 2 never answers");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_and_a_metric_name_a_duty_that_keeps_failing() {
    let fixture = Fixture::new(2);
    fixture.initialize(1).await;
    let (first, second) = (fixture.serve(1).await, fixture.serve(2).await);
    // No file can take the place of a directory.
    let list = second.node.directory().members();
    fs::create_dir(&list).unwrap();
    until("node 1 leads", || first.node.leader() == Some(1)).await;
    add(&first.node, &fixture.config(2).advertise.peer).await.unwrap();
    until("the duty fails", || second.node.duties().backdate_failure(DUTY)).await;
    until("it keeps failing", || is_failing(&second.node)).await;

    let (shown, failing) = status(&fixture).await;
    let [FailingDuty { node: 2, name, error, since_ms }] = &failing[..] else { panic!("{failing:?}") };
    assert!(name == DUTY && error.contains("directory") && *since_ms > 0, "{failing:?}");
    let names_it = |warning: &String| {
        warning.starts_with("on node 2 since ") && warning.ends_with(&format!("member-list fails: {error}"))
    };
    assert!(shown.warnings.iter().any(names_it), "{:?}", shown.warnings);
    let metric = |page: String| {
        let value = page
            .lines()
            .find_map(|line| line.strip_prefix("strongroom_duty_failing_seconds{duty=\"member-list\"} "));
        value.unwrap().parse::<f64>().unwrap()
    };
    assert!(metric(admin_page(&fixture, "/metrics").await) > 0.0);
    let readiness = admin_page(&fixture, "/readyz").await;
    assert!(!readiness.contains(DUTY), "{readiness}");

    fs::remove_dir(&list).unwrap();
    until("it works again", || !is_failing(&second.node)).await;
    assert_eq!(status(&fixture).await.1, []);
    assert_eq!(metric(admin_page(&fixture, "/metrics").await), 0.0);
    second.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_in_a_duty_stops_the_node_with_an_error_and_it_can_start_again() {
    let fixture = Fixture::new(1);
    fixture.initialize(1).await;
    let running = fixture.serve(1).await;
    running.node.duties().start("doomed", async {
        let _ = on_own_thread::<()>(|| panic!("on purpose")).await;
    });
    let error = running.ended().await.expect_err("a failure").to_string();
    assert!(error.contains("the background task doomed has crashed"), "{error}");
    fixture.serve(1).await.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erased_name_leaves_the_log_when_that_is_due_and_the_node_restarts_with_its_keys() {
    const NAME: &str = r"CORP\erased-person";
    let fixture = Fixture::new(1);
    fixture.initialize(1).await;
    let running = fixture.serve(1).await;
    let node = &running.node;
    until("the node leads", || node.leader_in_contact() == Some(1)).await;
    let key_id = |number| KeyId(Uuid::from_u128(number));
    let deposit = |number, user: Option<&str>| Deposit {
        machine: format!("PC-{number}").parse().unwrap(),
        volume: "C:".parse().unwrap(),
        kind: SecretKind::Generic,
        key_id: Some(key_id(number)),
        secret: format!("opens PC-{number}").into(),
        package: None,
        user: user.map(|name| name.parse().unwrap()),
        pending: false,
    };
    fixture.client("importer", &[1]).escrow(&deposit(1, Some(NAME))).await.unwrap();
    fixture.client("officer", &[1]).forget_person(NAME, "", false).await.unwrap();
    let erasure = || LastErasure::read(&node.view().unwrap(), ONLY_ROW).unwrap();
    until("the erasure is applied", || erasure().is_some()).await;
    let LastErasure { position, due } = erasure().unwrap();
    let log = node.directory().log();
    let has_name = || {
        // A purge may remove a file meanwhile.
        let mut files = fs::read_dir(&log).unwrap().filter_map(|file| fs::read(file.ok()?.path()).ok());
        files.any(|bytes| String::from_utf8_lossy(&bytes).contains("erased-person"))
    };
    assert!(has_name());

    let step = || node.storage().next_erasure_step(position).unwrap();
    assert_eq!(cut_erased_once(node, Timestamp(due.0 - 1)).await.unwrap(), Next::AsUsual);
    while step() == Some(ErasureStep::FillChunk) {
        assert!(matches!(cut_erased_once(node, due).await.unwrap(), Next::After(_)));
    }
    until("a snapshot is next", || step() == Some(ErasureStep::Snapshot)).await;
    assert_eq!(cut_erased_once(node, due).await.unwrap(), Next::AsUsual, "a snapshot may fail");
    let covered = || node.metrics().snapshot.is_some_and(|last| last.index >= position.index);
    until("a purge is next", || covered() && matches!(step(), Some(ErasureStep::Purge(_)))).await;
    cut_erased_once(node, due).await.unwrap();
    until("the log lacks the name", || !has_name()).await;
    fixture.client("importer", &[1]).escrow(&deposit(2, None)).await.unwrap();
    running.stop().await;

    let running = fixture.serve(1).await;
    until("the node leads again", || running.node.leader_in_contact() == Some(1)).await;
    for number in [1, 2] {
        let desk = fixture.client("helpdesk-advanced", &[1]);
        let revealed = desk.recover(key_id(number), "locked out", None).await.unwrap();
        assert!(revealed.secret.expose() == deposit(number, None).secret.expose());
    }
    assert!(!has_name());
    running.stop().await;
}
