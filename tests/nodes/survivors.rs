//! A node that lacks entries still gives the help desk the keys that another surviving node has.

use std::collections::BTreeMap;
use std::fs;

use prost::Message as _;
use strongroom_client::{ClientError, Deposit};
use strongroom_domain::callers::scope::Scope;
use strongroom_domain::callers::source::{Credential, Source, Subject};
use strongroom_domain::dispatch::{AccessAction, Action, Command};
use strongroom_domain::reveals::RevealEvent;
use strongroom_domain::trail::AuditEvent;
use strongroom_local_cluster::ClusterPlan;
use strongroom_node::seal::NodeKey;
use strongroom_protocol::proto::RecoverRequest;
use strongroom_protocol::proto::peer::RelayRequest;
use strongroom_protocol::proto::peer::relay_request::Question;
use strongroom_protocol::proto::peer::relay_response::Answer;
use strongroom_store::format::{self, record};
use strongroom_trail::ChainHead;
use strongroom_values::ids::{Identity, NodeId, RequestId, Role};
use strongroom_values::secret::Secret;
use uuid::Uuid;

use crate::common::trail::*;
use crate::common::*;

const INCOMPLETE: &str = "may be incomplete";

/// The reasons of the reveals that were shown, once all are recorded, and how often each one is.
async fn recorded(test: &TestCluster, nodes: &[NodeId]) -> BTreeMap<String, usize> {
    all_on_record(test, nodes).await;
    test.cluster.wait_settled(nodes).await.expect("settled");
    shown(&audit_after(test, nodes[0], ChainHead::default()).await)
}

fn once(reasons: &[&str]) -> BTreeMap<String, usize> {
    reasons.iter().map(|reason| ((*reason).to_owned(), 1)).collect()
}

/// The value of the hidden field `name` in a page.
fn field<'a>(page: &'a str, name: &str) -> &'a str {
    let (_, rest) = page.split_once(&format!(r#"name="{name}" value=""#)).unwrap_or_else(|| panic!("{page}"));
    rest.split('"').next().expect("a value")
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_the_survivor_with_the_newer_state_decides() {
    needs!("curl");
    let (five, fresh, stale) = ([1, 2, 3, 4, 5], 4, 5);
    let mut test = laid_out(&ClusterPlan { nodes: 5, members: 5, ..plan("") });
    test.cluster.form().await.expect("formed");
    let importer = test.client("importer", &five[..4]);
    importer.escrow(&deposit(1)).await.expect("kept");
    test.cluster.wait_settled(&five).await.expect("all have it");
    test.cluster.stop(stale).await.expect("stopped");

    // The stale node misses the end of a right, a data key, and a key under that data key.
    let unassign = ["machine", "user", "remove", "PC-00001", r"CORP\user1"];
    assert!(test.strongroom("officer", &five[..4], &unassign).status.success());
    test.client("operator", &five[..4]).rotate_keyring().await.expect("rotated");
    let package = Secret::new(b"a key package".to_vec());
    importer.escrow(&Deposit { package: Some(package.clone()), ..deposit(2) }).await.expect("kept");
    test.cluster.wait_settled(&five[..4]).await.expect("four have it");
    for node in ALL {
        test.cluster.kill(node).await.expect("killed");
    }
    // If it was the leader, it would fill the stale node's log.
    test.cluster.stop(fresh).await.expect("stopped");
    for node in [fresh, stale] {
        test.cluster.start(node).await.expect("started");
    }

    let found = test.strongroom("helpdesk", &[stale], &["find", "--machine", "PC-00002"]);
    let found: serde_json::Value = serde_json::from_slice(&found.stdout).expect("JSON");
    assert_eq!(found["keys"][0]["key_id"], key(2).to_string(), "{found}");
    assert!(found["incomplete"] == true && found["freshness"]["node"] == fresh, "{found}");
    let (code, error) =
        failure(&test.strongroom("helpdesk", &[stale], &["recover", "--machine", "PC-9", "--reason", "x"]));
    assert!(code == 3 && error.to_string().contains(INCOMPLETE), "{error}");

    let (at_stale, at_fresh) = (test.client("helpdesk", &[stale]), test.client("helpdesk", &[fresh]));
    let advanced = test.client("helpdesk-advanced", &[stale, fresh]);
    let (former, owner) = (deposit(1).user, deposit(2).user);
    let (shown, wrong_user, ended, ended_at_stale, unknown) = tokio::join!(
        at_stale.recover_with(key(2), "by gRPC", owner.as_ref(), true),
        at_stale.recover(key(2), "wrong user", former.as_ref()),
        at_fresh.recover(key(1), "right has ended", former.as_ref()),
        at_stale.recover(key(1), "right has ended elsewhere", former.as_ref()),
        advanced.recover(key(9), "unknown", None),
    );
    let shown = shown.expect("shown");
    assert!(same(&shown.secret, &deposit(2).secret) && same(shown.package.as_ref().expect("sent"), &package));
    assert_eq!(consistency(&shown), "degraded");
    assert!(matches!(wrong_user, Err(ClientError::Denied(_))), "{wrong_user:?}");
    assert!(matches!(ended, Err(ClientError::Denied(_))), "{ended:?}");
    assert!(matches!(ended_at_stale, Err(ClientError::Denied(_))), "{ended_at_stale:?}");
    let unknown = unknown.expect_err("nobody has it");
    assert!(
        matches!(unknown, ClientError::NotFound(_)) && unknown.to_string().contains(INCOMPLETE),
        "{unknown}"
    );

    let browser = Browser::of(&test, "helpdesk-advanced", stale);
    assert!(browser.get("/?q=PC-00002").contains(&key(2).to_string()));
    assert!(browser.get(&format!("/keys/{}", key(9))).contains("may be missing"));
    let path = format!("/keys/{}", key(2));
    let form = browser.get(&path);
    let filled =
        format!("session={}&form={}&words=by+portal&save=txt", field(&form, "session"), field(&form, "form"));
    let file = browser.send(&path, &["--data", &filled]);
    let page = browser.send(&path, &["--data", &filled.replace("&save=txt", "")]);
    assert!(page.contains(r#"value="package""#), "the page offers the key package");
    assert!(file.as_bytes() == deposit(2).secret.expose(), "{file}");

    for node in ALL {
        test.cluster.start(node).await.expect("started");
    }
    assert_eq!(recorded(&test, &five).await, once(&["by gRPC", "by portal"]));
    for record in audit_after(&test, 1, ChainHead::default()).await {
        if let AuditEvent::Reveals(RevealEvent::RevealReconciled { reveal, .. }) = record.event {
            assert_eq!(reveal.source.node, fresh, "the record names the node that decided: {reveal:?}");
        }
    }
}

/// A stale node may have signed in the namesake of a person.
#[tokio::test(flavor = "multi_thread")]
async fn a_peer_gets_a_key_only_sealed_and_only_for_the_account_that_has_the_name() {
    let test = one_node().await;
    test.client("importer", &[1]).escrow(&deposit(1)).await.expect("kept");
    let (mut peer, cluster) = (peers::caller_as(&test, 1, 1, true).await, &test.cluster.layout().cluster);
    let user = |name| Identity::new(cluster.clone(), Role::SelfService, name).expect("a name");
    let source = |account| {
        let subject = Subject::new("https://login.corp.example", account).expect("a subject");
        Source::new(1, "192.0.2.7:4000").with(Credential::Account { subject, scope: Scope::ALL })
    };
    for (account, name, user_name) in
        [("owner", "corp/user1", r"CORP\user1"), ("other", "corp/user2", r"CORP\user2")]
    {
        let action = Action::Access(AccessAction::SignIn(user_name.parse().expect("a user"), Vec::new()));
        let (request, by) = (RequestId(Uuid::new_v4()), user(name));
        let sign_in =
            Command { request, at: strongroom_node::service::now(), by, source: source(account), action };
        peers::propose(&mut peer, format::record::encode(&sign_in)).await.expect("bound");
    }
    let mut ask = async |account| {
        let (request_id, key_id) = (Uuid::new_v4().to_string(), key(1).to_string());
        let asked = RecoverRequest { request_id, key_id, reason: "locked out".into(), ..Default::default() };
        let (by, source) = (user("corp/user1").to_string(), record::encode(&source(account)).into());
        peer.relay(RelayRequest { by, source, question: Some(Question::Recover(asked)) }).await
    };
    for account in ["namesake", "other"] {
        assert_eq!(ask(account).await.expect_err(account).code(), tonic::Code::PermissionDenied);
    }
    let answer = ask("owner").await.expect("taken").into_inner();
    assert!(matches!(answer.answer, Some(Answer::Revealed(_))), "{answer:?}");
    let (sent, secret) = (answer.encode_to_vec(), deposit(1).secret);
    assert!(!sent.windows(secret.expose().len()).any(|part| part == secret.expose()));
}

/// Stops a follower, and returns its configuration. At its next start its peer port is at another address
/// than the one that the others call.
async fn move_a_follower(test: &mut TestCluster, node: NodeId) -> String {
    test.cluster.stop(node).await.expect("stopped");
    let path = test.cluster.layout().node(node).expect("a node").config_path();
    let right = fs::read_to_string(&path).expect("read");
    fs::write(&path, right.replacen("peer = \"127.0.0.1:", "peer = \"127.0.0.2:", 1)).expect("written");
    right
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_can_call_out_but_cannot_be_called_reveals_with_one_record() {
    let mut test = three_nodes().await;
    let importer = test.client("importer", &ALL);
    importer.escrow(&deposit(1)).await.expect("kept");
    test.cluster.wait_settled(&ALL).await.expect("all have it");
    let deaf = others(test.leader().await)[0];
    let right = move_a_follower(&mut test, deaf).await;
    importer.escrow(&deposit(2)).await.expect("kept");
    test.cluster.start(deaf).await.expect("started");

    let desk = test.client("helpdesk-advanced", &[deaf]);
    let (old, new) = tokio::join!(desk.recover(key(1), "old", None), desk.recover(key(2), "new", None));
    assert!(same(&old.expect("shown").secret, &deposit(1).secret));
    assert!(same(&new.expect("shown").secret, &deposit(2).secret));

    // The others still commit, but cannot open their copies. So the node shows its own.
    test.cluster.stop(deaf).await.expect("stopped");
    fs::write(test.cluster.layout().node(deaf).expect("a node").config_path(), &right).expect("written");
    for node in others(deaf) {
        test.cluster.kill(node).await.expect("killed");
        fs::write(data(&test, node).join("identity.key"), NodeKey::generate().to_text().expose())
            .expect("written");
        test.cluster.start(node).await.expect("started");
    }
    test.cluster.wait_settled(&others(deaf)).await.expect("a leader");
    test.cluster.start(deaf).await.expect("started");
    test.cluster.wait_settled(&ALL).await.expect("it knows the leader");
    move_a_follower(&mut test, deaf).await;
    test.cluster.start(deaf).await.expect("started");
    let own = desk.recover(key(1), "own copy", None).await.expect("shown");
    assert!(same(&own.secret, &deposit(1).secret) && consistency(&own) == "degraded");

    test.cluster.stop(deaf).await.expect("stopped");
    fs::write(test.cluster.layout().node(deaf).expect("a node").config_path(), right).expect("written");
    test.cluster.start(deaf).await.expect("started");
    assert_eq!(recorded(&test, &ALL).await, once(&["new", "old", "own copy"]));
}
