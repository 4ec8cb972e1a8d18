//! Reports and uploads while nodes are killed, shut down, or run out of disk space or free slots. A client that knows
//! other nodes fails over to them. A client that knows no other node gets the reason. The tests use real processes and
//! `kill -9`.

use std::io::{Read as _, Write as _};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use strongroom_client::{Client, ClientError, Deposit, Report};
use strongroom_node::service::compliance::UPLOADERS_MAX;
use strongroom_node::service::report::REPORTS_MAX;
use strongroom_protocol::proto::compliance_service_client::ComplianceServiceClient;
use strongroom_protocol::proto::{
    Consistency, GetComplianceRequest, PutManyRequest, PutManyResponse, ReportHeader, ReportRequest,
    ReportRow, UploadOutcome,
};
use strongroom_values::ids::{NodeId, Timestamp};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};

use crate::common::*;

/// Machines whose report is several times what connections and nodes hold ahead of a reader.
const MACHINES: u64 = 1_200;
/// Longest an upload may look for a node: a busy machine takes long to elect one.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);

/// A large report document of machine `n`.
fn document(n: u64, at: Timestamp) -> String {
    let users: Vec<String> = (0..16).map(|user| format!(r"{:D<64}\{user:U>64}", "")).collect();
    serde_json::json!({
        "machine": format!("PC-{n:05}"), "at": at.to_string(), "make": "m".repeat(128), "model": "m".repeat(128),
        "users": users, "policy": {"enforcement": "enforced"},
        "error": {"code": 1, "text": "e".repeat(512)},
        "volumes": [{"volume": "C:", "kind": "os", "protection": "on", "conversion": "encrypted",
            "method": "xts-aes-256", "protectors": ["tpm"]}]
    })
    .to_string()
}

fn documents(count: u64) -> Vec<String> {
    let at = strongroom_node::raft::now();
    (1..=count).map(|n| document(n, at)).collect()
}

/// That every machine was taken, in the order of the documents.
#[track_caller]
fn assert_all_taken(outcomes: &[UploadOutcome], count: u64) {
    assert_eq!(outcomes.len() as u64, count);
    for (n, outcome) in (1..).zip(outcomes) {
        assert_eq!(outcome.machine, format!("PC-{n:05}"));
        assert!(["newest", "repeated"].contains(&&*outcome.outcome), "{outcome:?}");
    }
}

/// A cluster with [`MACHINES`] machines, which every node has.
async fn loaded() -> TestCluster {
    let test = three_nodes().await;
    let importer = test.cluster.client_within("importer", &ALL, UPLOAD_TIMEOUT).expect("a client");
    let outcomes = importer.put_compliance_many(&documents(MACHINES)).await;
    assert_all_taken(&outcomes.expect("taken"), MACHINES);
    test.cluster.wait_settled(&ALL).await.expect("all have it");
    test
}

fn details() -> ReportRequest {
    ReportRequest { report: "enterprise-details".to_owned(), ..ReportRequest::default() }
}

/// A report with a time takes a pass, which needs files.
fn by_a_pass() -> ReportRequest {
    ReportRequest { at_ms: Some(strongroom_node::raft::now().0), ..details() }
}

/// How many rows are left of a report, which ends with its totals.
async fn rest(report: &mut Report) -> Result<u64, ClientError> {
    let mut rows = 0;
    while let Some(more) = report.next().await? {
        rows += more.len() as u64;
    }
    assert_eq!(report.totals().expect("behind the last row").rows, rows);
    Ok(rows)
}

/// A report that was begun, and waits in the node for its reader.
async fn begun(client: &Client) -> Report {
    client.report(&details()).await.expect("begun")
}

#[track_caller]
fn unavailable<T>(answer: Result<T, ClientError>, why: &str) {
    match answer.map(drop).expect_err("not to be had") {
        error @ (ClientError::Unavailable { .. } | ClientError::Temporary(_)) => {
            assert!(error.to_string().contains(why), "{error}");
        }
        error => panic!("{error:?}"),
    }
}

/// Asserts that the command exited with 75 and gave the reason.
#[track_caller]
fn assert_unavailable(output: &Output, why: &str) {
    let (code, error) = failure(output);
    assert_eq!(code, 75, "{error}");
    assert!(error["message"].as_str().expect("words").contains(why), "{error}");
}

async fn is_known(client: &Client, n: u64) -> bool {
    let request = GetComplianceRequest { machine: format!("PC-{n:05}"), ..GetComplianceRequest::default() };
    match client.compliance(&request).await {
        Ok(known) => !known.document.is_empty(),
        Err(ClientError::NotFound(_)) => false,
        Err(error) => panic!("{error}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn uploads_whose_node_is_killed_fail_over_without_loss_or_duplicates() {
    let mut test = three_nodes().await;
    let leader = test.leader().await;
    let others: Vec<NodeId> = ALL.into_iter().filter(|id| *id != leader).collect();
    // At the leader: what it has taken and not answered may be kept or not.
    let nodes = [leader, others[0], others[1]];
    let importer = test.cluster.client_within("importer", &nodes, UPLOAD_TIMEOUT).expect("a client");
    let documents = documents(MACHINES);
    let sent = documents.clone();
    let uploads = tokio::spawn(async move { importer.put_compliance_many(&sent).await });
    let reader = test.client("auditor", &[others[0]]);
    let deadline = Instant::now() + SOON;
    while !is_known(&reader, MACHINES / 10).await {
        assert!(Instant::now() < deadline, "nothing arrives");
        tokio::time::sleep(POLL).await;
    }
    test.cluster.kill(leader).await.expect("killed");
    assert!(!uploads.is_finished() && !is_known(&reader, MACHINES).await, "in the middle of it");

    let outcomes = uploads.await.expect("no panic").expect("it goes on");
    assert_all_taken(&outcomes, MACHINES);
    test.cluster.start(leader).await.expect("comes back");
    test.cluster.wait_agreed(&ALL).await.expect("all alike");
    // Each of them once, as it was told first, wherever one looks.
    for node in ALL {
        let client = test.client("officer", &[node]);
        let request = ReportRequest { consistency: Consistency::Quorum.into(), ..details() };
        let mut report = client.report(&request).await.expect("begun");
        let columns = report.header().columns.iter();
        let since = columns.clone().position(|column| column.name == "state_since").expect("a column");
        let told = columns.clone().position(|column| column.name == "reported_at").expect("a column");
        let mut machines = Vec::new();
        while let Some(rows) = report.next().await.expect("whole") {
            for row in rows {
                assert_eq!(row.cells[since], row.cells[told], "the state has not changed since");
                machines.push(row.cells[0].clone());
            }
        }
        let expected: Vec<String> = (1..=MACHINES).map(|n| format!("PC-{n:05}")).collect();
        assert!(machines == expected, "{} machines at node {node}", machines.len());
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_report_is_either_finished_or_marked_incomplete_when_its_node_ends() {
    let mut test = loaded().await;
    let mut report = begun(&test.client("officer", &[1])).await;
    let pid = test.cluster.pid(1).expect("it runs");
    let pid = Pid::from_raw(pid.try_into().expect("a pid")).expect("not zero");
    kill_process(pid, Signal::TERM).expect("signalled");
    test.wait_for_page(1, "/readyz", |_, reasons| reasons.contains("stopping")).await;
    // No new ones: they are begun elsewhere.
    let elsewhere = test.client("officer", &[1, 2]).report(&details()).await.expect("at the other");
    assert_eq!(elsewhere.header().freshness.as_ref().expect("said").node, 2);
    drop(elsewhere);
    assert_eq!(rest(&mut report).await.expect("what was under way is finished"), MACHINES);
    assert!(test.cluster.stop(1).await.expect("ended"), "by itself, with success");

    let mut report = begun(&test.client("officer", &[2])).await;
    let command = ["report", "enterprise", "--details", "--format", "csv"];
    let mut printing = test.command(&test.cluster.layout().profile("officer"), &[2], &command);
    printing.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut printing = printing.spawn().expect("it starts");
    let mut first = [0; 9];
    printing.stdout.as_mut().expect("piped").read_exact(&mut first).expect("it begins");
    assert_eq!(&first, b"\"machine\"");
    test.cluster.kill(2).await.expect("killed");
    unavailable(rest(&mut report).await, "lost during the download of the report");
    // It is not taken for whole, although rows came.
    let printed = printing.wait_with_output().expect("it ends");
    assert!((printed.stdout.iter().filter(|byte| **byte == b'\n').count() as u64) < MACHINES);
    assert_unavailable(&printed, "lost during the download of the report");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_that_one_node_cannot_make_fails_over_to_the_next() {
    let test = three_nodes().await;
    let outcomes = test.client("importer", &ALL).put_compliance_many(&documents(3)).await;
    assert_all_taken(&outcomes.expect("taken"), 3);
    test.client("importer", &ALL).escrow(&deposit(1)).await.expect("kept");
    test.cluster.wait_settled(&ALL).await.expect("all have it");
    let folder = |node| test.cluster.layout().node(node).expect("a node").data_path().join("reports");
    std::fs::remove_dir(folder(1)).expect("empty");
    let mut report = test.client("officer", &ALL).report(&by_a_pass()).await.expect("at another");
    assert_eq!(report.header().freshness.as_ref().expect("said").node, 2);
    assert_eq!(rest(&mut report).await.expect("whole"), 3);
    // The command prefers it by its zone.
    let command = ["report", "stale", "--format", "csv", "--zone", "zone-1"];
    let printed = test.strongroom("officer", &ALL, &command);
    assert!(printed.status.success(), "{}", String::from_utf8_lossy(&printed.stderr));
    let said = String::from_utf8_lossy(&printed.stderr);
    assert!(["node 2", "node 3"].iter().any(|node| said.contains(node)), "{said}");

    for node in [2, 3] {
        std::fs::remove_dir(folder(node)).expect("empty");
    }
    let output = test.strongroom("officer", &ALL, &command);
    assert_unavailable(&output, "data/reports: ");
    let (_, error) = failure(&output);
    for node in ALL {
        let address = test.cluster.layout().node(node).expect("a node").api_address();
        assert!(error["message"].as_str().expect("words").contains(&address), "{error}");
    }
    // What fits in memory needs no file.
    for report in [&["computer", "PC-00001"][..], &["recovery-audit"], &["enterprise"], &["findings"]] {
        let printed = test.strongroom("auditor", &ALL, &[&["report"], report].concat());
        assert!(printed.status.success(), "{}", String::from_utf8_lossy(&printed.stderr));
    }
}

/// The header and the rows of a report.
async fn whole(client: &Client, request: &ReportRequest) -> (ReportHeader, Vec<ReportRow>) {
    let (mut report, mut rows) = (client.report(request).await.expect("begun"), Vec::new());
    while let Some(more) = report.next().await.expect("whole") {
        rows.extend(more);
    }
    (report.header().clone(), rows)
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_from_the_kept_census_equal_those_of_a_pass_also_after_a_restart() {
    let mut test = three_nodes().await;
    let importer = test.cluster.client_within("importer", &ALL, UPLOAD_TIMEOUT).expect("a client");
    assert_all_taken(&importer.put_compliance_many(&documents(30)).await.expect("taken"), 30);
    for round in 1..=2 {
        let deposit = Deposit { machine: format!("PC-{round:05}").parse().expect("an id"), ..deposit(round) };
        importer.escrow(&deposit).await.expect("kept");
        test.cluster.wait_settled(&ALL).await.expect("all have it");
        let client = test.client("officer", &[1]);
        for (report, sort, limit) in [
            ("enterprise", "", 0),
            ("enterprise-details", "", 0),
            ("enterprise-details", "keys_in_escrow", 9),
            ("findings", "", 20),
        ] {
            let (report, sort) = (report.to_owned(), sort.to_owned());
            let request = ReportRequest { descending: !sort.is_empty(), report, sort, limit, ..details() };
            let (header, kept) = whole(&client, &request).await;
            let (_, fresh) = whole(&client, &ReportRequest { at_ms: Some(header.at_ms), ..request }).await;
            assert!(!kept.is_empty() && kept == fresh, "{} in round {round}", header.report);
        }
        if round == 1 {
            test.cluster.kill(1).await.expect("killed");
            let saved = test.cluster.layout().node(1).expect("a node").data_path().join("census");
            std::fs::write(saved, "damaged").expect("written");
            test.cluster.start(1).await.expect("comes back");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_kill_the_census_reads_only_the_computers_that_have_changed_since_it_was_saved() {
    const SAVED: u64 = 2_100;
    let mut test = one_node().await;
    let (importer, all) = (
        test.cluster.client_within("importer", &[1], UPLOAD_TIMEOUT).expect("a client"),
        documents(SAVED + 3),
    );
    let (first, later) = all.split_at(SAVED as usize);
    assert_all_taken(&importer.put_compliance_many(first).await.expect("taken"), SAVED);
    let saved = test.cluster.layout().node(1).expect("a node").data_path().join("census");
    let deadline = tokio::time::Instant::now() + SOON;
    while !saved.exists() {
        assert!(tokio::time::Instant::now() < deadline, "the census is not saved");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    importer.put_compliance_many(later).await.expect("taken");
    test.cluster.kill(1).await.expect("killed");
    test.cluster.start(1).await.expect("comes back");
    let resumed = "the saved census is brought up to date";
    test.logs(1, resumed).await;
    let line =
        test.log_lines(1).into_iter().find(|line| line.to_string().contains(resumed)).expect("it was logged");
    assert!(line["machines"].as_u64().is_some_and(|machines| (3..100).contains(&machines)), "{line}");
    let client = test.client("officer", &[1]);
    let (header, kept) = whole(&client, &details()).await;
    let (_, fresh) = whole(&client, &ReportRequest { at_ms: Some(header.at_ms), ..details() }).await;
    assert!(kept.len() as u64 == SAVED + 3 && kept == fresh);
}

/// A stream of uploads that is left open.
async fn open_stream(
    test: &TestCluster,
    node: NodeId,
) -> Result<(mpsc::Sender<PutManyRequest>, Streaming<PutManyResponse>), tonic::Status> {
    let channel = test.channel("importer", node).await;
    let (requests, messages) = mpsc::channel(1);
    let opened = ComplianceServiceClient::new(channel).put_many(ReceiverStream::new(messages)).await;
    opened.map(|answers| (requests, answers.into_inner()))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_client_that_finds_no_free_slot_goes_to_another_node() {
    let test = loaded().await;
    let both = test.client("officer", &[1, 2]);
    let mut reports = Vec::new();
    // Each has its own client, because three unread reports fill the HTTP/2 window of a shared connection.
    for _ in 0..REPORTS_MAX {
        reports.push(begun(&test.client("officer", &[1])).await);
    }
    let hasty = test.cluster.client_within("officer", &[1], Duration::from_secs(1)).expect("a client");
    unavailable(hasty.report(&details()).await, "the maximum number of reports (4)");
    let command = ["report", "enterprise", "--timeout", "2"];
    assert_unavailable(&test.strongroom("officer", &[1], &command), "the maximum number of reports (4)");
    assert_eq!(begun(&both).await.header().freshness.as_ref().expect("said").node, 2);
    // One that was left gives its place back, and the others are whole.
    drop(reports.pop());
    let mut next = begun(&test.client("officer", &[1])).await;
    assert_eq!(rest(&mut next).await.expect("whole"), MACHINES);
    for report in &mut reports {
        assert_eq!(rest(report).await.expect("whole"), MACHINES);
    }

    let mut streams = Vec::new();
    for _ in 0..UPLOADERS_MAX {
        streams.push(open_stream(&test, 1).await.expect("there is room"));
    }
    let refused = open_stream(&test, 1).await.map(drop).expect_err("one too many");
    assert_eq!(refused.code(), Code::ResourceExhausted, "{refused}");
    let hasty = test.cluster.client_within("importer", &[1], Duration::from_secs(1)).expect("a client");
    let documents = documents(1);
    unavailable(hasty.put_compliance_many(&documents).await, "the maximum number of compliance uploads (16)");
    let outcomes = test.client("importer", &[1, 2]).put_compliance_many(&documents).await;
    assert_all_taken(&outcomes.expect("at the other"), 1);
    drop(streams.pop());
    let outcomes = test.client("importer", &[1]).put_compliance_many(&documents).await;
    assert_all_taken(&outcomes.expect("in its place"), 1);
    // No device can take them: it has one machine to speak of.
    let own = document(1, strongroom_node::raft::now()).replace("PC-00001", "PC-0001");
    let agent = test.client("agent-PC-0001", &ALL);
    let denied = agent.put_compliance_many(std::slice::from_ref(&own)).await;
    assert!(matches!(denied, Err(ClientError::Denied(_))), "{denied:?}");
    agent.put_compliance(&own).await.expect("by itself");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_stopping_ends_streams_of_uploads_which_go_on_elsewhere() {
    let mut test = three_nodes_with(WAITS_LONG).await;
    let (_requests, mut answers) = open_stream(&test, 3).await.expect("there is room");
    assert!(
        test.cluster.stop(3).await.expect("ended"),
        "by itself, with success, and not for the stream's sake"
    );
    let told = answers.message().await.expect_err("it says why");
    assert!(told.message().contains("stopping"), "{told}");
}

/// The disk has enough free space at first, and then none.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_stops_reports_that_need_files_but_not_escrows() {
    const MIB: u64 = 1 << 20;
    let mut test = three_nodes().await;
    test.cluster.kill(1).await.expect("killed");
    let data = test.cluster.layout().node(1).expect("a node").data_path();
    let before = data.with_extension("before");
    std::fs::rename(&data, &before).expect("moved");
    std::fs::create_dir(&data).expect("an empty one");
    let Some(disk) = SmallDisk::over(data.clone(), "2g") else {
        skip("a full disk under reports (this process may not mount a file system)");
        return;
    };
    let copied = Command::new("cp").arg("-a").arg(before.join(".")).arg(&data).status();
    assert!(copied.expect("cp").success(), "to another disk");
    test.cluster.start(1).await.expect("goes on from there");
    let importer = test.cluster.client_within("importer", &ALL, UPLOAD_TIMEOUT).expect("a client");
    let outcomes = importer.put_compliance_many(&documents(100)).await;
    assert_all_taken(&outcomes.expect("taken"), 100);
    test.cluster.wait_settled(&ALL).await.expect("all have it");
    let officer = test.client("officer", &[1]);
    assert_eq!(rest(&mut begun(&officer).await).await.expect("whole"), 100);

    disk.leave_free(40 * MIB);
    // What is left is for the log, but for what a report would have taken of it before it looked.
    let filler = data.join("filler");
    let mut file = std::fs::File::create(&filler).expect("room");
    file.write_all(&vec![0; 4 * MIB as usize]).expect("room");
    unavailable(officer.report(&by_a_pass()).await, "of disk space are free");
    assert_unavailable(&test.strongroom("officer", &[1], &["report", "stale"]), "of disk space are free");
    assert_eq!(rest(&mut begun(&officer).await).await.expect("from memory"), 100);
    let importer = test.client("importer", &[1]);
    for n in 1..=20 {
        importer.escrow(&deposit(n)).await.expect("escrows go on");
    }
    let elsewhere = test.client("officer", &[1, 2]).report(&by_a_pass()).await.expect("at the other");
    assert_eq!(elsewhere.header().freshness.as_ref().expect("said").node, 2);
    drop(elsewhere);

    disk.resize("2g");
    assert_eq!(whole(&officer, &by_a_pass()).await.1.len(), 100);
    test.cluster.wait_settled(&ALL).await.expect("all alike");
}
