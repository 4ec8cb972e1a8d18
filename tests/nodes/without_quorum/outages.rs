//! Reveals at a lone survivor, across partitions and crashes.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;
use strongroom_client::{Client, ClientError, RecoveredKey};
use strongroom_domain::reveals::RevealEvent;
use strongroom_domain::trail::AuditEvent;
use strongroom_protocol::proto::FindRequest;
use strongroom_values::ids::JournalPlace;

use super::escrow;
use crate::common::steps::signal;
use crate::common::trail::*;
use crate::common::*;

#[tokio::test(flavor = "multi_thread")]
async fn reveals_of_a_restarted_lone_survivor_are_audited_in_the_new_cluster() {
    let mut test = three_of(5, "").await;
    escrow(&test, &ALL, 1..5).await;
    test.cluster.wait_settled(&ALL).await.expect("all have it");
    for node in ALL {
        test.cluster.kill(node).await.expect("killed");
    }
    // This one shows a key as well, and will be left out of what follows.
    test.cluster.start(2).await.expect("alone");
    let elsewhere = test.client("helpdesk-advanced", &[2]).recover(key(4), "left behind", None).await;
    assert_eq!(consistency(&elsewhere.expect("shown")), "degraded");
    test.cluster.kill(2).await.expect("killed");
    test.cluster.start(1).await.expect("alone");

    let request = FindRequest { key_id_prefix: key(1).to_string(), ..FindRequest::default() };
    let found = test.client("helpdesk", &[1]).find(&request).await.expect("a local read");
    assert_eq!(found.keys.len(), 1);
    let id = key(1).to_string();
    let arguments = ["recover", &id, "--reason", "roof on fire", "--user", r"CORP\user1"];
    let output = test.strongroom("helpdesk", &[1], &arguments);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let shown_first: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let freshness = &shown_first["freshness"];
    assert_eq!((&freshness["consistency"], &freshness["node"]), (&"degraded".into(), &1.into()));
    assert_eq!((&freshness["quorum_age_ms"], &freshness["leader_known"]), (&Value::Null, &false.into()));
    assert_eq!(
        (&shown_first["audit_sequence"], &shown_first["journal"]["sequence"]),
        (&Value::Null, &1.into())
    );
    assert!(deposit(1).secret.expose() == shown_first["secret"].as_str().expect("a secret").as_bytes());

    // The rules are those of any day, and a denial is noted too.
    let wrong = ["recover", &id, "--reason", "curious", "--user", r"CORP\user2"];
    let (code, error) = failure(&test.strongroom("helpdesk", &[1], &wrong));
    assert_eq!(code, 4, "{error}");
    test.cluster.kill(1).await.expect("killed");
    test.cluster.start(1).await.expect("alone again");
    let desk = test.client("helpdesk-advanced", &[1]);
    let second = desk.recover(key(2), "flood", None).await.expect("shown");
    assert_eq!((consistency(&second), second.details.journal_sequence), ("degraded", 3));
    let alone = test.client("operator", &[1]).status().await.expect("status");
    assert_eq!(of(&alone, 1).journal_own, 3);
    let waiting = "node 1 has recorded reveals during an outage that are not in the audit trail yet (3,";
    assert!(alone.warnings.iter().any(|warning| warning.contains(waiting)));
    let journal = std::fs::read(data(&test, 1).join("journal/own")).expect("the journal");
    for n in [1, 2] {
        let secret = deposit(n).secret.expose().to_vec();
        assert!(!journal.windows(secret.len()).any(|part| part == secret), "no secret in the journal");
    }

    assert!(test.cluster.stop(1).await.expect("stopped"), "by itself");
    let mut recover = Command::new(program());
    recover.args(["restore", "--yes", "--config"]);
    recover.arg(test.cluster.layout().node(1).expect("a node").config_path());
    let output = run(recover, "");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    test.cluster.start(1).await.expect("serves");
    all_on_record(&test, &[1]).await;
    for node in [4, 5] {
        test.cluster.start(node).await.expect("a new node");
        let address = test.cluster.layout().node(node).expect("a node").peer_address();
        let operator = test.client("operator", &[1]);
        // On a busy machine the new node may not answer in time: then the operator is told to try again.
        let add = async || -> Result<(), ClientError> {
            let mut change = operator.add_member(&address, false).await?;
            while change.next().await?.is_some() {}
            Ok(())
        };
        let deadline = Instant::now() + SOON;
        while let Err(error) = add().await {
            assert!(Instant::now() < deadline, "node {node} becomes no voter: {error}");
        }
    }
    let members = [1, 4, 5];
    test.cluster.wait_settled(&members).await.expect("three again");
    let desk = test.client("helpdesk-advanced", &members);
    for (n, state, owes) in [(1, "disclosed", true), (2, "disclosed", true), (3, "active", false)] {
        let request = FindRequest { key_id_prefix: key(n).to_string(), ..FindRequest::default() };
        let found = desk.find(&request).await.expect("found").keys.remove(0);
        assert_eq!((found.state.as_str(), found.rotation_owed_since_ms.is_some()), (state, owes), "key {n}");
    }
    let third = desk.recover(key(3), "back to normal", None).await.expect("shown");
    assert_eq!(consistency(&third), "quorum");

    // The one that was left out has nothing to say any more but what it showed.
    test.cluster.start(2).await.expect("the process runs");
    let deadline = Instant::now() + ON_RECORD;
    let request = FindRequest { key_id_prefix: key(4).to_string(), ..FindRequest::default() };
    while desk.find(&request).await.expect("found").keys[0].state != "disclosed" {
        assert!(Instant::now() < deadline, "the journal of a node that was left out is not handed over");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    all_on_record(&test, &members).await;
    test.cluster.wait_settled(&members).await.expect("settled");
    test.cluster.kill(2).await.expect("wiped");

    // On a node that was not there when it happened, and again after a start of the one that was.
    for node in [4, 1] {
        test.cluster.stop(node).await.expect("stopped");
        let records = audit_of(&test, node).await;
        if node == 4 {
            let once = ["back to normal", "flood", "left behind", "roof on fire"]
                .map(|reason| (reason.to_owned(), 1));
            assert_eq!(shown(&records), BTreeMap::from(once));
        }
        let reconciled: Vec<_> = records
            .iter()
            .filter_map(|record| match &record.event {
                AuditEvent::Reveals(RevealEvent::RevealReconciled { place, reveal })
                    if reveal.source.node == 1 =>
                {
                    Some((place.sequence, reveal.clone(), record.at))
                }
                _ => None,
            })
            .collect();
        assert_eq!(reconciled.iter().map(|(sequence, ..)| *sequence).collect::<Vec<_>>(), [1, 2, 3]);
        for (sequence, reveal, recorded_at) in reconciled {
            assert_eq!(reveal.was_shown(), sequence != 2);
            assert!(reveal.at <= recorded_at && reveal.machine.is_some());
        }
    }
}

/// What was asked, by its reason, whether the key was shown, and without a quorum by which entry of a journal.
type Asked = BTreeMap<String, (bool, Option<JournalPlace>)>;

async fn ask(client: &Client, n: u64, reason: String, asked: &mut Asked) -> Option<RecoveredKey> {
    let answer = client.recover(key(n), &reason, None).await;
    if let Err(error) = &answer {
        assert!(matches!(error, ClientError::Unavailable { .. }), "{reason}: {error}");
    }
    let alone = answer.as_ref().ok().filter(|answer| consistency(answer) == "degraded").map(entry_of);
    asked.insert(reason, (answer.is_ok(), alone));
    answer.ok()
}

/// Both sides of a partition reveal, one after the other; the node that was alone may lead when it begins, so that what
/// it has proposed is committed after all, and may be killed before the heal or in it.
async fn partition(test: &mut TestCluster, seed: u64, asked: &mut Asked) {
    let mut seeded = Seeded::of(seed);
    let leader = test.leader().await;
    let alone = if seeded.draw(2) == 0 { leader } else { ALL[seeded.draw(3) as usize] };
    let others: Vec<_> = ALL.into_iter().filter(|id| *id != alone).collect();
    let (desk, desk_elsewhere) =
        (test.client("helpdesk-advanced", &[alone]), test.client("helpdesk-advanced", &others));
    eprintln!("seed {seed}: node {alone} alone, node {leader} leads");

    for node in &others {
        signal(test, *node, Signal::STOP);
    }
    for n in 0..1 + seeded.draw(2) {
        // The first is proposed while a leader still believes in its quorum, and may be committed later.
        let recovered = ask(&desk, 1 + seeded.draw(4), format!("seed {seed} alone {n}"), asked).await;
        assert_eq!(consistency(&recovered.expect("a survivor shows what it has")), "degraded");
    }
    let crash = seeded.draw(3);
    if crash == 0 {
        test.cluster.kill(alone).await.expect("killed");
    } else {
        signal(test, alone, Signal::STOP);
    }
    for node in &others {
        signal(test, *node, Signal::CONT);
    }
    if seeded.draw(2) == 0 {
        let recovered =
            ask(&desk_elsewhere, 1 + seeded.draw(4), format!("seed {seed} elsewhere"), asked).await;
        if let Some(recovered) = recovered {
            assert!(["quorum", "degraded"].contains(&consistency(&recovered)));
        }
    }
    match crash {
        0 => test.cluster.start(alone).await.expect("comes back"),
        1 => {
            signal(test, alone, Signal::CONT);
            ask(&desk, 1 + seeded.draw(4), format!("seed {seed} healing"), asked).await;
            test.cluster.kill(alone).await.expect("killed");
            test.cluster.start(alone).await.expect("comes back");
        }
        _ => signal(test, alone, Signal::CONT),
    }
    all_on_record(test, &ALL).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_reveal_is_audited_once_across_partitions_and_crashes() {
    let mut test = three_nodes().await;
    escrow(&test, &ALL, 1..5).await;
    test.cluster.wait_settled(&ALL).await.expect("all have it");
    let mut asked = Asked::new();
    for seed in 1..=6 {
        partition(&mut test, seed, &mut asked).await;
    }
    test.cluster.wait_settled(&ALL).await.expect("settled");
    for node in ALL {
        assert!(test.cluster.stop(node).await.expect("stopped"), "by itself");
    }
    for node in ALL {
        let records = audit_of(&test, node).await;
        let (on_record, named) = (shown(&records), named(&records));
        assert!(named.values().all(|times| *times == 1), "{named:?}");
        for (reason, (was_shown, alone)) in &asked {
            let is_named = alone.is_none_or(|place| named.contains_key(&place));
            assert!(is_named, "{reason}: no record names {alone:?} at node {node}");
            let records = on_record.get(reason).copied().unwrap_or(0);
            let expected = if *was_shown { 1..=1 } else { 0..=1 };
            assert!(expected.contains(&records), "{reason}: {records} records at node {node}");
        }
        assert!(on_record.keys().all(|reason| asked.contains_key(reason)), "{on_record:?}");
    }
}
