//! Old audit records expire, and every reader of the trail copes.

use std::fs;
use std::time::{Duration, Instant};

use serde_json::Value;
use strongroom_protocol::proto::StatusResponse;

use crate::backup::{RESTORE, done, lose_all, refused};
use crate::common::*;
use crate::nemesis::shim::{Shim, program_with_faults};

const DAY_SECONDS: i64 = 24 * 3_600;
const AUDITOR: &str = "--profile profiles/auditor";

fn audit(test: &TestCluster, words: &str) -> Value {
    done(test, &format!("audit {words} {AUDITOR}"))
}

async fn reveal(test: &TestCluster) {
    test.client("helpdesk-advanced", &[1]).recover(key(1), "locked out", None).await.expect("shown");
}

/// The clock jumps by less than the 90 days for which the profiles are valid.
#[tokio::test(flavor = "multi_thread")]
async fn old_records_expire_and_the_rest_of_the_trail_verifies_everywhere() {
    let mut test = laid_out_for(&plan(""), program_with_faults());
    let shims: Vec<_> = test.cluster.layout().nodes.iter().map(Shim::of).collect();
    let go_to_day = |day| shims.iter().for_each(|shim| shim.set_clock(day * DAY_SECONDS));
    test.cluster.form().await.expect("formed");
    let dir = test.dir.path().to_owned();
    test.client("importer", &[1]).escrow(&deposit(1)).await.expect("kept");
    audit(&test, "export --append stale.jsonl");
    reveal(&test).await;
    fs::write(dir.join("policy.json"), r#"{"retention": {"audit_days": 30}}"#).expect("written");
    done(&test, "policy set policy.json --profile profiles/officer");
    let last = audit(&test, "export --append complete.jsonl --consistency quorum")["head"]
        .as_u64()
        .expect("a number");

    go_to_day(20);
    reveal(&test).await;
    go_to_day(40);
    let began = Instant::now();
    while audit(&test, "list")["expired_to"] != last {
        assert!(began.elapsed() < SOON, "the records expire");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    test.cluster.wait_settled(&ALL).await.expect("settled, with equal digests");
    let listed = audit(&test, "list --oldest-first");
    let events: Vec<_> =
        listed["records"].as_array().expect("a list").iter().map(|one| &one["event"]).collect();
    assert_eq!(events, ["reveal", "audit-expired"]);
    let verified = audit(&test, "verify");
    assert_eq!((&verified["after"], &verified["records"]), (&last.into(), &2.into()));
    assert!((0..3).all(|node| verified["nodes"][node]["agrees"] == true), "{verified}");

    // A new export begins where the trail does. Without its first record it proves nothing.
    assert_eq!(audit(&test, "export --append new.jsonl")["after"], last);
    assert_eq!(audit(&test, "verify new.jsonl --against")["expired_to"], last);
    let mut lines: Vec<_> = fs::read_to_string(dir.join("new.jsonl"))
        .expect("read")
        .lines()
        .map(|line| format!("{line}\n"))
        .collect();
    lines.remove(1);
    fs::write(dir.join("cut.jsonl"), lines.concat()).expect("written");
    refused(&test, &format!("audit verify cut.jsonl {AUDITOR}"), 1, "record 1: deleted");

    // A file that reaches the beginning of the trail goes on. One that ends earlier stays as it is.
    refused(&test, &format!("audit verify complete.jsonl --against {AUDITOR}"), 1, "truncated");
    audit(&test, "export --append complete.jsonl");
    assert_eq!(audit(&test, "verify complete.jsonl --against")["records"], last + 2);
    let stale = fs::read(dir.join("stale.jsonl")).expect("read");
    refused(&test, &format!("audit export --append stale.jsonl {AUDITOR}"), 5, "have expired");
    refused(&test, &format!("audit export --after 1 {AUDITOR}"), 5, "have expired");
    refused(&test, &format!("audit verify stale.jsonl --against {AUDITOR}"), 1, "have expired");
    assert_eq!(fs::read(dir.join("stale.jsonl")).expect("read"), stale);

    let report = test.strongroom("auditor", &[1], &["report", "recovery-audit", "--format", "table"]);
    let report = String::from_utf8_lossy(&report.stdout);
    assert!(report.contains("have expired") && report.lines().any(|line| line == "1 request"), "{report}");

    done(&test, "backup create saved");
    done(&test, "backup verify saved --identity offline-identity.txt");
    lose_all(&mut test).await;
    done(&test, RESTORE);
    let config = dir.join("node-1/node.toml");
    let scheduled =
        fs::read_to_string(&config).expect("read") + "\n[backup]\nfolder = 'kept'\nevery = '1d'\n";
    fs::write(config, scheduled).expect("written");
    test.cluster.start(1).await.expect("started");
    let has_backup = |status: &StatusResponse| status.backup.is_some();
    test.cluster.wait_for("a backup", SOON, &[1], has_backup).await.expect("made");
    done(&test, "backup drill");
    assert_eq!(audit(&test, "verify")["after"], last);
}
