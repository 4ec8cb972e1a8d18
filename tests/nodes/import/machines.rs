//! Imports of machines without keys.

use super::*;

/// A report of one machine, after everything that was acknowledged.
fn computer(test: &TestCluster, machine: &str) -> Value {
    let report = ["report", "computer", machine, "--format", "json", "--consistency", "quorum"];
    let output = test.strongroom("officer", &ALL, &report);
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stderr));
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    let row: Value = serde_json::from_str(printed.lines().nth(1).expect("a row")).expect("JSON");
    row["row"].clone()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn imported_machines_never_override_what_a_device_reports() {
    const MACHINES: u64 = 1_000;
    let mut test = three_nodes().await;
    let path = test.dir.path().join("machines.csv");
    let file = path.to_str().expect("UTF-8");
    let table = |model: &str| {
        let line = |n| format!("PC-{n:05},corp.example,laptop-{n},{model},portable,CORP\\user{n}\n");
        let lines: String = (1..=MACHINES).map(line).collect();
        format!("machine,domain,name,model,type,users\n{lines}PC/1,corp.example,,y,portable,\n")
    };
    std::fs::write(&path, table("X13")).expect("written");
    let machines = |output: &Output| {
        let summary = summary(output);
        ["records", "machines_noted", "machines_known", "rejected"]
            .map(|name| summary[name].as_u64().expect("a count"))
    };
    let tried = test.strongroom("importer", &ALL, &["import", "csv", file, "--dry-run"]);
    assert_eq!((machines(&tried), tried.status.code()), ([MACHINES + 1, 0, 0, 1], Some(1)));
    let (code, error) = failure(&test.strongroom("agent-PC-0001", &ALL, &["import", "csv", file]));
    assert!(code == 4 && error["message"].as_str().expect("words").contains("machines"), "{error}");
    assert_eq!(test.strongroom("officer", &ALL, &["report", "computer", "PC-00001"]).status.code(), Some(3));

    // With a node down, which is asked first.
    test.cluster.kill(1).await.expect("killed");
    let arguments = ["import", "csv", file, "--zone", "zone-1"];
    let output = test.strongroom("importer", &ALL, &arguments);
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    // On a slow machine the client sends a batch again, which then counts as known.
    let [records, noted, known, rejected] = machines(&output);
    assert_eq!(
        ([records, noted + known, rejected], output.status.code()),
        ([MACHINES + 1, MACHINES, 1], Some(1)),
        "{said}"
    );
    assert!(said.contains("line 1002: machine: The value is not valid. Expected 1 to 63"), "{said}");
    assert_eq!(machines(&test.strongroom("importer", &ALL, &arguments)), [MACHINES + 1, 0, MACHINES, 1]);
    let rest = test.strongroom("importer", &ALL, &["import", "csv", file, "--from-line", "993"]);
    assert_eq!(machines(&rest), [10, 0, 9, 1]);
    let known = computer(&test, "PC-00007");
    assert_eq!((&known["computer_name"], &known["model"]), (&json!("laptop-7"), &json!("X13")));
    assert_eq!((&known["status"], &known["users"]), (&json!("unknown"), &json!([r"CORP\user7"])));
    assert_eq!(known["reported_at"], Value::Null, "an import is no report");

    // Ada is a visitor beside the imported user, and would lapse by an old report.
    let at = strongroom_node::raft::now().to_string();
    let told = json!({
        "machine": "PC-00007", "at": at, "model": "X15", "users": [r"CORP\ada"],
        "policy": {"enforcement": "enforced"}, "volumes": [],
    });
    let put = test.strongroom_with_input("importer", &ALL, &["compliance", "put", "-"], &told.to_string());
    assert_eq!(put.status.code(), Some(0));
    let reported = computer(&test, "PC-00007");
    std::fs::write(&path, table("X14")).expect("written");
    assert_eq!(machines(&test.strongroom("importer", &ALL, &["import", "csv", file]))[1], MACHINES);
    let known = computer(&test, "PC-00007");
    assert_eq!(known, reported, "what the device said, when, and who was seen on it");
    assert_eq!((&known["model"], &known["computer_name"]), (&json!("X15"), &json!("laptop-7")));
    assert_eq!(known["users"], json!([r"CORP\user7", r"CORP\ada"]));
    assert_eq!(computer(&test, "PC-00008")["model"], "X14");
    test.cluster.start(1).await.expect("started");
    test.cluster.wait_agreed(&ALL).await.expect("agreed");
}
