//! The help desk over the real ports: the policy, limits and approvals are the same on every node.

use strongroom_client::{ClientError, Deposit};
use strongroom_domain::filing::refile::REFILED_PER_ENTRY_MAX;
use strongroom_protocol::proto::Consistency;
use strongroom_values::ids::{KeyId, Role};
use tokio::task::JoinSet;

use crate::common::steps::{done, escrow};
use crate::common::support::wait_until;
use crate::common::*;

/// Three voters that follow policies, and the id of the one key that they have.
async fn cluster_with_a_key() -> (TestCluster, KeyId) {
    let test = three_nodes().await;
    escrow(&test, &ALL, 1, 1).await;
    (test, key(1))
}

async fn set_policy(test: &TestCluster, policy: &str) {
    let officer = test.client("officer", &ALL);
    let version = officer.policy(Consistency::Quorum).await.expect("shown").version;
    officer.set_policy(policy, version).await.expect("set");
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_hold_when_one_person_asks_on_every_node_at_once() {
    let (test, key) = cluster_with_a_key().await;
    set_policy(&test, r#"{"limits": {"person_per_hour": 3}}"#).await;
    let mut asks = JoinSet::new();
    for node in ALL {
        for role in [Role::Helpdesk, Role::HelpdeskAdvanced] {
            for _ in 0..3 {
                let client = test.client_as(role, "dora", node);
                asks.spawn(
                    async move { client.recover(key, "asked everywhere", deposit(1).user.as_ref()).await },
                );
            }
        }
    }
    let (shown, refused) = outcomes(asks).await;
    assert_eq!((shown, refused.len()), (3, 15));
    for why in refused {
        assert!(why.contains("you have revealed 3 keys") && why.contains("possible at"), "{why}");
    }
    let other = test.client_as(Role::HelpdeskAdvanced, "dirk", 2);
    other.recover(key, "somebody else", None).await.expect("others are not held up");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_approval_needs_another_person_and_works_once_across_nodes() {
    let (test, key) = cluster_with_a_key().await;
    let machine = deposit(1).machine;
    set_policy(&test, &format!(r#"{{"approval": {{"machines": ["{machine}"]}}}}"#)).await;

    let asker = test.client_as(Role::HelpdeskAdvanced, "dora", 1);
    let refused = asker.recover(key, "locked out", None).await.expect_err("a second person is needed");
    assert!(matches!(refused, ClientError::Denied(_)), "{refused}");
    assert!(refused.to_string().contains("another person must approve"), "{refused}");

    // The second person asks another node, and sees why.
    let officer = test.client_as(Role::Officer, "olga", 3);
    let waiting = officer.approvals(Consistency::Quorum).await.expect("listed").approvals;
    let [approval] = waiting.as_slice() else { panic!("one waits: {waiting:?}") };
    assert_eq!((approval.reason.as_str(), approval.granted_by.as_str()), ("locked out", ""));
    assert!(refused.hint().expect("what to do").contains(&approval.id), "{refused}");
    let id = approval.id.parse().expect("a UUID");

    let own = asker.decide_approval(id, true).await.expect_err("one's own");
    assert!(own.to_string().contains("cannot approve your own request"), "{own}");
    let denied = ["audit", "list", "--outcome", "denied", "--actor", "dora", "--consistency", "quorum"];
    let denied = done(&test.strongroom("auditor", &ALL, &denied));
    let [record] = denied["records"].as_array().expect("records").as_slice() else { panic!("{denied}") };
    assert_eq!(
        (&record["event"], &record["details"]["approval"], &record["details"]["granted"]),
        (&"approval-refused".into(), &approval.id.as_str().into(), &true.into())
    );
    officer.decide_approval(id, true).await.expect("granted");

    let mut asks = JoinSet::new();
    for node in ALL {
        let client = test.client_as(Role::HelpdeskAdvanced, "dora", node);
        for _ in 0..2 {
            let client = client.clone();
            asks.spawn(async move { client.recover(key, "locked out", None).await });
        }
    }
    let (shown, refused) = outcomes(asks).await;
    assert_eq!((shown, refused.len()), (1, 5));

    // What was asked for after it was used waits again, as one request, and can be refused.
    let waiting = officer.approvals(Consistency::Quorum).await.expect("listed").approvals;
    let [approval] = waiting.as_slice() else { panic!("one waits: {waiting:?}") };
    officer.decide_approval(approval.id.parse().expect("a UUID"), false).await.expect("rejected");
    assert!(officer.approvals(Consistency::Quorum).await.expect("listed").approvals.is_empty());
}

/// How many keys were shown, and what the others were told.
async fn outcomes<T: 'static>(mut asks: JoinSet<Result<T, ClientError>>) -> (usize, Vec<String>) {
    let (mut shown, mut refused) = (0, Vec::new());
    while let Some(answer) = asks.join_next().await {
        match answer.expect("no panic") {
            Ok(_) => shown += 1,
            Err(ClientError::Denied(why)) => refused.push(why.to_string()),
            Err(other) => panic!("neither shown nor denied: {other}"),
        }
    }
    (shown, refused)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_of_policy_and_approval_say_what_is_wrong_and_what_to_do() {
    let (test, key) = cluster_with_a_key().await;
    let file = test.dir.path().join("policy.json");
    let path = file.to_str().expect("text");
    let officer = |arguments: &[&str]| test.strongroom("officer", &ALL, arguments);

    std::fs::write(&file, r#"{"limits": {"person_per_hour": 0}}"#).expect("written");
    for arguments in [&["policy", "set", path, "--check"][..], &["policy", "set", path]] {
        let (code, error) = failure(&officer(arguments));
        assert_eq!(code, 2, "{error}");
        assert!(
            error["message"].as_str().expect("text").contains("policy.limits.person_per_hour"),
            "{error}"
        );
    }
    let missing = officer(&["policy", "set", "/nonexistent/policy.json"]);
    assert_eq!(failure(&missing).0, 2);

    let machine = deposit(1).machine;
    let policy = format!(
        r#"{{"reasons": {{"listed": ["Forgotten PIN"], "free_text": false}}, "approval": {{"machines": ["{machine}"]}}}}"#
    );
    std::fs::write(&file, policy).expect("written");
    let denied = test.strongroom("operator", &ALL, &["policy", "set", path]);
    assert_eq!(failure(&denied).0, 4);
    let set = done(&officer(&["policy", "set", path]));
    assert_eq!(set["version"], 1);
    // The same policy again is no change, whatever it is said to replace.
    assert_eq!(done(&officer(&["policy", "set", path, "--replaces", "7"]))["version"], 1);
    std::fs::write(&file, "{}").expect("written");
    assert_eq!(failure(&officer(&["policy", "set", path, "--replaces", "7"])).0, 5);
    let shown = done(&test.strongroom("auditor", &ALL, &["policy", "show", "--consistency", "quorum"]));
    assert_eq!(
        (&shown["version"], &shown["policy"]["reasons"]["listed"][0]),
        (&1.into(), &"Forgotten PIN".into())
    );

    let key = key.to_string();
    let recover =
        |reason: &str| test.strongroom("helpdesk-advanced", &ALL, &["recover", &key, "--reason", reason]);
    let (code, error) = failure(&recover("because"));
    assert_eq!(code, 2, "{error}");
    assert!(error["message"].as_str().expect("text").contains("Forgotten PIN"), "{error}");
    let (code, error) = failure(&recover("forgotten pin"));
    assert_eq!(code, 4, "{error}");
    let hint = error["hint"].as_str().expect("a hint");
    let grant = hint.split('`').nth(1).expect("the command to run");
    let words: Vec<&str> = grant.split(' ').skip(1).collect();
    assert_eq!(done(&officer(&words))["granted"], true, "{grant}");
    assert!(done(&recover("forgotten pin"))["secret"].is_string());
    let (code, error) = failure(&officer(&words));
    assert_eq!(code, 3, "used once: {error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_computer_under_two_domains_that_become_one_is_joined_with_all_its_keys() {
    let test = one_node().await;
    let (importer, last) = (test.client("importer", &[1]), REFILED_PER_ENTRY_MAX as u64 + 2);
    for n in 1..=last {
        let machine = if n == 1 { "DESK.corp.example" } else { "DESK.old.example" }.parse().expect("a name");
        importer.escrow(&Deposit { machine, ..deposit(n) }).await.expect("stored");
    }
    let policy = r#"{"domains": {"old.example": "corp.example"}}"#;
    let officer = test.client("officer", &[1]);
    let version = officer.policy(Consistency::Quorum).await.expect("shown").version;
    officer.set_policy(policy, version).await.expect("set");
    wait_until(|| {
        String::from_utf8_lossy(&test.strongroom("auditor", &[1], &["audit", "export"]).stdout)
            .contains("machines-joined")
    })
    .await;

    let desk = test.client_as(Role::HelpdeskAdvanced, "dora", 1);
    for n in [1, 2, last] {
        let shown = desk.recover(key(n), "joined", None).await.expect("shown");
        assert_eq!(shown.secret.expose(), deposit(n).secret.expose());
        assert_eq!(shown.details.machine, "DESK.corp.example");
    }
}
