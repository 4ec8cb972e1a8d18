//! A journal that cannot be written, or that comes back older.

use std::collections::BTreeMap;
use std::io::Write as _;

use strongroom_domain::callers::source::RecordedSource;
use strongroom_domain::reveals::journal::degraded::PendingEntries;
use strongroom_domain::reveals::journal::{DegradedReveal, JournalEvent, Knowledge};
use strongroom_node::disk::journal::{Journal, JournalError};
use strongroom_protocol::proto::{FindRequest, StatusResponse};
use strongroom_values::ids::{LogPosition, RequestId, Timestamp};

use super::escrow;
use crate::common::trail::*;
use crate::common::*;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_unwritable_journal_means_no_reveal() {
    let mut test = three_nodes().await;
    escrow(&test, &ALL, 1..3).await;
    test.cluster.wait_settled(&ALL).await.expect("all have it");
    for node in [2, 3] {
        test.cluster.kill(node).await.expect("killed");
    }
    let id = key(1).to_string();
    let arguments = ["recover", id.as_str(), "--reason", "locked out"];
    let refused = |test: &TestCluster, why: &str| {
        let output = test.strongroom("helpdesk-advanced", &[1], &arguments);
        let (code, error) = failure(&output);
        assert_eq!((code, output.stdout.len()), (75, 0), "{error}");
        assert!(error["message"].as_str().expect("words").contains(why), "{error}");
    };
    // A disk that takes nothing: where the file would be written, nothing can be.
    let blocked = data(&test, 1).join("journal/own.tmp");
    std::fs::create_dir(&blocked).expect("blocked");
    refused(&test, "cannot be written");
    std::fs::remove_dir(&blocked).expect("room again");
    let desk = test.client("helpdesk-advanced", &[1]);
    assert_eq!(desk.recover(key(1), "room again", None).await.expect("shown").details.journal_sequence, 1);

    test.cluster.kill(1).await.expect("killed");
    let journal = data(&test, 1).join("journal/own");
    let whole = std::fs::read(&journal).expect("the journal");
    let mut damaged = whole.clone();
    damaged[whole.len() / 2] ^= 1;
    std::fs::write(&journal, &damaged).expect("damaged");
    test.cluster.start(1).await.expect("it serves what it can");
    refused(&test, "damaged");
    let status = test.client("operator", &[1]).status().await.expect("status");
    assert!(of(&status, 1).journal_fault.contains("checksum"), "{:?}", of(&status, 1).journal_fault);

    // Whole again, it goes on where it was, and is audited with a quorum, whatever became of what others told it.
    test.cluster.kill(1).await.expect("killed");
    std::fs::write(&journal, &whole).expect("restored");
    let told = data(&test, 1).join("journal/told");
    std::fs::write(&told, "nothing that was written there").expect("damaged");
    test.cluster.start(1).await.expect("comes back");
    refused(&test, "damaged");
    test.cluster.start(2).await.expect("comes back");
    all_on_record(&test, &[1, 2]).await;
    let status = test.client("operator", &[1]).status().await.expect("status");
    let fault = of(&status, 1).journal_fault;
    assert!(fault.contains("journal/told"), "{fault:?}");
    test.cluster.stop(2).await.expect("stopped");
    // What was refused may have been proposed, and committed after all.
    assert_eq!(shown(&audit_of(&test, 2).await).get("room again"), Some(&1));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_full_disk_under_the_journal_means_no_reveal() {
    let mut test = three_nodes().await;
    escrow(&test, &ALL, 1..3).await;
    test.cluster.wait_settled(&ALL).await.expect("all have it");
    for node in ALL {
        test.cluster.kill(node).await.expect("killed");
    }
    let journal = data(&test, 1).join("journal");
    let Some(_disk) = SmallDisk::over(journal.clone(), "64k") else {
        skip("a full disk under the journal (this process may not mount a file system)");
        return;
    };
    test.cluster.start(1).await.expect("alone, with an empty journal");
    let filler = journal.join("filler");
    let mut file = std::fs::File::create(&filler).expect("room");
    while file.write_all(&[0; 4_096]).is_ok() {}
    drop(file);

    let id = key(1).to_string();
    let arguments = ["recover", id.as_str(), "--reason", "no room"];
    let output = test.strongroom("helpdesk-advanced", &[1], &arguments);
    let (code, error) = failure(&output);
    assert_eq!((code, output.stdout.len()), (75, 0), "{error}");
    assert!(error["message"].as_str().expect("words").contains("cannot be written"), "{error}");
    let request = FindRequest { key_id_prefix: id.clone(), ..FindRequest::default() };
    assert_eq!(test.client("helpdesk", &[1]).find(&request).await.expect("reads go on").keys.len(), 1);

    // There is disk space again: it goes on by itself, and what it shows is audited.
    std::fs::remove_file(&filler).expect("removed");
    let desk = test.client("helpdesk-advanced", &[1]);
    let shown = desk.recover(key(1), "room again", None).await.expect("shown");
    assert_eq!((consistency(&shown), shown.details.journal_sequence), ("degraded", 1));
    for node in [2, 3] {
        test.cluster.start(node).await.expect("comes back");
    }
    all_on_record(&test, &ALL).await;
    test.cluster.stop(2).await.expect("stopped");
    let on_record = self::shown(&audit_of(&test, 2).await);
    assert_eq!((on_record.get("room again"), on_record.get("no room")), (Some(&1), None));
}

/// The journal is rolled back, so its next entries reuse the numbers of the lost ones.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_rolled_back_journal_loses_no_reveal() {
    let mut test = three_nodes().await;
    escrow(&test, &ALL, 1..3).await;
    test.cluster.wait_settled(&ALL).await.expect("all have it");
    let file = data(&test, 1).join("journal/own");
    let alone_and_back = async |test: &mut TestCluster, reason: &str| {
        for node in [2, 3] {
            test.cluster.kill(node).await.expect("killed");
        }
        let shown = test.client("helpdesk-advanced", &[1]).recover(key(1), reason, None).await;
        for node in [2, 3] {
            test.cluster.start(node).await.expect("comes back");
        }
        all_on_record(test, &ALL).await;
        shown.expect("shown").details
    };
    let first = alone_and_back(&mut test, "before the copy").await;
    test.cluster.kill(1).await.expect("killed");
    let copy = std::fs::read(&file).expect("the journal");
    test.cluster.start(1).await.expect("comes back");
    let second = alone_and_back(&mut test, "after the copy").await;
    assert_eq!((&second.journal, second.journal_sequence), (&first.journal, 2));

    // Decided by the older copy before this node learns that the place is taken: as good as cut off with an old disk.
    test.cluster.kill(1).await.expect("killed");
    std::fs::write(&file, &copy).expect("put back");
    let journal = Journal::open(&data(&test, 1).join("journal")).expect("it is whole");
    assert_eq!(journal.last().sequence, 1);
    let reveal = DegradedReveal { reason: "decided by the copy".to_owned(), ..degraded(1) };
    let decided = |_: &PendingEntries<'_>| Ok(Ok::<_, ()>(JournalEvent::Reveal(reveal)));
    journal.append::<(), JournalError>(decided).expect("it takes it").expect("a decision");
    drop(journal);
    test.cluster.start(1).await.expect("comes back");
    let renewed = |status: &StatusResponse| of(status, 1).journal_begun_anew;
    let status = test.cluster.wait_for("a new journal", SOON, &[1], renewed).await.expect("begun");
    assert!(status.warnings.iter().any(|warning| warning.contains("rolled back")), "{:?}", status.warnings);
    all_on_record(&test, &ALL).await;
    let last = alone_and_back(&mut test, "in the new one").await;
    assert_eq!(last.journal_sequence, 1);
    assert_ne!(last.journal, first.journal);

    for node in ALL {
        assert!(test.cluster.stop(node).await.expect("stopped"), "by itself");
    }
    let once = ["after the copy", "before the copy", "decided by the copy", "in the new one"];
    let once = BTreeMap::from(once.map(|reason| (reason.to_owned(), 1)));
    for node in ALL {
        assert_eq!(shown(&audit_of(&test, node).await), once, "node {node}");
    }
}

/// A reveal of key 1 that node 1 shows without a quorum.
fn degraded(number: u128) -> DegradedReveal {
    DegradedReveal {
        request: RequestId(uuid::Uuid::from_u128(number)),
        at: Timestamp(1),
        by: "spiffe://test/helpdesk-advanced/desk".parse().expect("an identity"),
        source: RecordedSource { node: 1, address: String::new() },
        key_id: key(1),
        machine: Some(deposit(1).machine),
        user: None,
        reason: "decided alone".to_owned(),
        denied: None,
        approval: None,
        knowledge: Knowledge {
            position: LogPosition { term: 1, index: 1 },
            quorum_age_ms: None,
            policy_version: 0,
        },
    }
}
