//! What the everyday operations cost a node, in lookups, written rows and bytes. These counts hardly depend on the host's speed, so
//! CI notices a slowdown without timing anything.
//!
//! Each budget is a little above what was measured. If a change needs more, raise the budget and say why in the commit. If it needs
//! less, lower the budget.

use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::json;
use strongroom_client::{Client, QuietRound};
use strongroom_domain::computers::reported::agent::AgentReport;
use strongroom_values::ids::Timestamp;

use crate::common::fleet::{Rollout, intune_export, key_of, table};
use crate::common::*;

const DEVICES: u64 = 40;
const COMPUTERS: u64 = 500;

/// What is counted, and its metric. Two budgets have a wider margin: if several entries change a computer, timing decides whether
/// the census reads it after each; and the other reads include those of background tasks.
const METRICS: [(&str, &str); 6] = [
    ("reads of apply", r#"strongroom_state_reads_total{reader="apply"}"#),
    ("reads of the census", r#"strongroom_state_reads_total{reader="census"}"#),
    ("other reads", r#"strongroom_state_reads_total{reader="other"}"#),
    ("written rows", "strongroom_state_written_rows_total"),
    ("written bytes", "strongroom_state_written_bytes_total"),
    ("bytes of the log", "strongroom_log_appended_bytes_total"),
];

/// Runs `work`, which does `what` so many `times`, and checks the average against the `budgets` for the [`METRICS`].
async fn check(
    test: &TestCluster,
    (what, times): (&str, u64),
    budgets: [u32; 6],
    work: impl Future<Output = ()>,
) {
    let read = async || {
        // This report waits for the census.
        run(test, "auditor", &["report", "enterprise"]);
        let (_, page) = test.page(1, "/metrics").await;
        METRICS.map(|(_, name)| metric(&page, name).expect(name))
    };
    let before = read().await;
    work.await;
    let after = read().await;
    let costs =
        Vec::from_iter(after.iter().zip(before).map(|(after, before)| (after - before) / times as f64));
    println!("{what}: {costs:.1?}");
    for (((name, _), cost), budget) in METRICS.iter().zip(&costs).zip(budgets) {
        assert!(*cost <= f64::from(budget), "{what} takes {cost:.1} {name}; its budget is {budget}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_escrow_and_a_check_in_of_an_enrolled_device_stay_within_their_budgets() {
    let test = one_node().await;
    let (rollout, mut devices) = (Rollout::new(&test, 1, DEVICES as u32).await, Vec::new());
    for n in 0..DEVICES {
        let key = key_of(n);
        let round = QuietRound {
            cluster: String::new(),
            machine: key.machine.clone(),
            document: String::new(),
            own: AgentReport::default().to_json(),
            may_change: None,
            receipts: Vec::new(),
        };
        devices.push((test.client(&rollout.enrol(&key.machine).await, &[1]), key, round));
    }
    check(&test, ("an escrow", DEVICES), [16, 8, 9, 7, 810, 880], async {
        for (client, key, round) in &mut devices {
            round.receipts.push(client.escrow(key).await.expect("stored"));
        }
    })
    .await;
    check(&test, ("a first check-in", DEVICES), [10, 13, 17, 6, 1170, 1230], async {
        for (client, _, round) in &mut devices {
            client.confirm_key(&round.machine, round.receipts[0].key_id).await.expect("confirmed");
            round.cluster = client.put_agent_report(&report(round), &round.own).await.expect("taken").cluster;
        }
    })
    .await;
    check(&test, ("an unchanged check-in", DEVICES), [5, 13, 29, 3, 240, 275], async {
        for (client, _, round) in &mut devices {
            check_in(client, round).await;
        }
    })
    .await;
}

async fn check_in(client: &Client, round: &mut QuietRound) {
    round.document = report(round);
    let answers = client.quiet_round(round).await.expect("answered").expect("in one call");
    assert!(answers.settled.is_some(), "the device has nothing more to do");
}

/// The report of a compliant computer, as of now.
fn report(round: &QuietRound) -> String {
    let now = Timestamp(SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis() as u64);
    let volume = json!({
        "volume": "C:", "kind": "os", "protection": "on", "conversion": "encrypted", "method": "xts-aes-256",
        "protectors": ["tpm", "recovery-password"], "recovery_keys": [round.receipts[0].key_id],
    });
    let policy = json!({"enforcement": "enforced"});
    json!({"machine": round.machine, "at": now.to_string(), "policy": policy, "volumes": [volume]})
        .to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_importers_escrow_stays_within_its_budget() {
    let test = one_node().await;
    let client = test.client("importer", &[1]);
    check(&test, ("an importer's escrow", DEVICES), [14, 13, 10, 7, 810, 880], async {
        for n in 0..DEVICES {
            client.escrow(&key_of(n)).await.expect("stored");
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_of_a_table_stays_within_its_budget() {
    let test = one_node().await;
    let nights = [("a row", [11, 8, 6, 4, 710, 740]), ("a repeated row", [11, 8, 4, 3, 720, 740])];
    for (night, (what, budgets)) in nights.into_iter().enumerate() {
        // The same file again would only resume the first import.
        let file = table(COMPUTERS) + &"\n".repeat(night);
        check(&test, (what, COMPUTERS), budgets, async { import(&test, "csv", &file) }).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_computer_of_intune_stays_within_its_budget() {
    let test = one_node().await;
    let nights =
        [("a computer", [26, 28, 42, 10, 2450, 2550]), ("a repeated computer", [17, 42, 41, 5, 2600, 2650])];
    for (night, (what, budgets)) in (1..).zip(nights) {
        let file = intune_export(COMPUTERS, night);
        check(&test, (what, COMPUTERS), budgets, async { import(&test, "json", &file) }).await;
    }
}

fn import(test: &TestCluster, format: &str, content: &str) {
    let file = test.dir.path().join("export");
    std::fs::write(&file, content).expect("written");
    run(test, "importer", &["import", format, file.to_str().expect("text")]);
}

fn run(test: &TestCluster, profile: &str, arguments: &[&str]) {
    let output = test.strongroom(profile, &[1], arguments);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
