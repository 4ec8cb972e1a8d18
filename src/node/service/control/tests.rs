//! The control through nodes of this process and their clients.

use strongroom_client::{Client, ClientError, ClientOptions};
use strongroom_domain::callers::source::Source;
use strongroom_domain::cluster;
use strongroom_domain::cluster::recipients::OfflineRecipients;
use strongroom_domain::revocation::ListPart;
use strongroom_domain::salvage::{Change, LostChange};
use strongroom_protocol::metadata::APPROVAL_KEY;
use strongroom_protocol::proto::Consistency;
use uuid::Uuid;

use super::*;
use crate::raft::salvage::merge::Bringer;
use crate::server::in_process::{Fixture, Running, add, until};

/// Root on the host of node `own`, who calls node `at`.
fn root(fixture: &Fixture, own: u64, at: u64) -> Client {
    let tls = crate::server::load_tls(&fixture.config(own)).unwrap();
    Client::new(vec![fixture.config(at).advertise.api.parse().unwrap()], tls, ClientOptions::default())
        .unwrap()
}

async fn first_node(fixture: &Fixture) -> Running {
    fixture.initialize(1).await;
    let running = fixture.serve(1).await;
    let node = &running.node;
    until("the node leads", || node.leader_in_contact() == Some(1)).await;
    running
}

/// The request that a refused command waits for.
#[track_caller]
fn request_of<T>(answer: Result<T, ClientError>) -> Uuid {
    let answer = answer.map(drop);
    let Err(ClientError::Denied(denied)) = answer else { panic!("it does not wait: {answer:?}") };
    let id = denied.status.metadata().get(APPROVAL_KEY).unwrap().to_str().unwrap();
    assert!(denied.hint.as_ref().unwrap().contains(&format!("strongroom approval grant {id}")));
    id.parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn root_sees_the_difference_of_a_policy_and_is_the_second_person() {
    let fixture = Fixture::new(1);
    let running = first_node(&fixture).await;
    let (officer, root) = (fixture.client("officer", &[1]), root(&fixture, 1, 1));
    let status = officer.status().await.unwrap();
    assert!(status.advice.iter().any(|advice| advice.contains("approval require on")));
    assert!(status.warnings.iter().all(|warning| !warning.contains("two-person")));
    assert!(officer.require_approval(true).await.unwrap().on);
    assert!(officer.status().await.unwrap().advice.is_empty());

    let policy = r#"{"limits": {"person_per_day": 900}}"#;
    let id = request_of(officer.set_policy(policy, 0).await);
    let own = officer.request(&id.to_string(), "").await.unwrap().request.unwrap();
    assert!(own.obstacle.contains("your own request"), "{own:?}");
    assert!(matches!(officer.decide_approval(id, true).await, Err(ClientError::Denied(_))));
    let listed = fixture.client("helpdesk-advanced", &[1]).requests(Consistency::Quorum).await.unwrap();
    assert!(listed.requests.is_empty() && listed.control.unwrap().on);
    let [seen] = <[_; 1]>::try_from(root.requests(Consistency::Quorum).await.unwrap().requests).unwrap();
    assert_eq!(seen.details, ["limits.person_per_day: null -> 900"]);
    assert_eq!(seen.obstacle, "");
    root.decide_approval(id, true).await.unwrap();
    assert_eq!(officer.set_policy(policy, 0).await.unwrap(), 1);

    request_of(officer.require_approval(false).await);
    assert!(!root.require_approval(false).await.unwrap().on);
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_member_gets_nothing_until_it_is_granted() {
    let fixture = Fixture::new(3);
    let nodes = [first_node(&fixture).await, fixture.serve(2).await, fixture.serve(3).await];
    add(&nodes[0].node, &fixture.config(2).advertise.peer).await.unwrap();
    until("it knows the leader", || nodes[1].node.leader_in_contact() == Some(1)).await;
    root(&fixture, 1, 1).require_approval(true).await.unwrap();
    // Node 2 forwards it to the leader.
    let (operator, address) = (fixture.client("operator", &[2]), fixture.config(3).advertise.peer);
    let add_third = async || {
        let mut change = operator.add_member(&address, false).await?;
        while change.next().await?.is_some() {}
        Ok::<_, ClientError>(())
    };
    let id = request_of(add_third().await);
    assert_eq!(request_of(add_third().await), id);
    assert!(!nodes[0].node.is_member(3));
    assert!(cluster::node(&nodes[0].node.view().unwrap(), 3).unwrap().is_none());
    let answer = root(&fixture, 3, 1).decide_approval(id, true).await;
    assert!(matches!(answer, Err(ClientError::Denied(_) | ClientError::Refused { .. })), "{answer:?}");
    root(&fixture, 1, 1).decide_approval(id, true).await.unwrap();
    add_third().await.unwrap();
    until("it opens the keyring", || nodes[2].node.keyring().is_ok()).await;
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_officer_changes_no_recipient_or_policy_not_even_by_a_forged_salvage() {
    let fixture = Fixture::new(1);
    let running = first_node(&fixture).await;
    let (officer, root) = (fixture.client("officer", &[1]), root(&fixture, 1, 1));
    officer.require_approval(true).await.unwrap();
    let recipient = crate::seal::offline_identity().1;
    let in_use = || OfflineRecipients::in_use(&running.node.view().unwrap()).unwrap().len();
    let before = in_use();
    let id = request_of(officer.add_recipient(&recipient).await);
    root.decide_approval(id, true).await.unwrap();
    officer.add_recipient(&recipient).await.unwrap();
    assert_eq!(in_use(), before + 1);

    let by = "spiffe://test/officer/mallory".parse().unwrap();
    let policy = r#"{"limits": {"person_per_day": 900}}"#.to_owned();
    let forged = [Change::RecipientRemoved { recipient }, Change::PolicySet { policy }];
    let forged =
        forged.map(|change| LostChange { change, at: now(), by: None, origin: None, first_seen: None });
    let bringer = Bringer::Caller(by, Source::new(1, "192.0.2.1:1"));
    running.node.merge_changes(&forged, &bringer).await.unwrap();
    assert_eq!(officer.policy(Consistency::Quorum).await.unwrap().version, 0);
    assert_eq!(in_use(), before + 1);
    let waiting = root.requests(Consistency::Quorum).await.unwrap().requests;
    assert_eq!(Vec::from_iter(waiting.iter().map(|own| own.kind.as_str())), ["remove-recipients"]);
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stored_revocation_list_stops_the_very_next_approval() {
    let fixture = Fixture::new(1);
    let running = first_node(&fixture).await;
    let (node, approver) = (&running.node, fixture.client("helpdesk-advanced", &[1]));
    let list = running.service.tls.signed_list(&fixture.revoke("helpdesk-advanced")).unwrap();
    let grant = async || format!("{:?}", approver.decide_approval(Uuid::from_u128(7), true).await);
    // After this entry, the duty that loads the lists rests.
    let before = grant().await;
    assert!(before.starts_with("Err(NotFound"), "{before}");

    let store = node.action_to_store(&list).unwrap();
    for part in ListPart::split(list.heading(), list.der()) {
        let action = store(list.heading().clone(), part);
        assert!(matches!(action, Action::StoreRevokingList(..)));
        assert_eq!(node.propose(&node.own_command(action)).await.unwrap().reply, Reply::Done);
    }
    let after = grant().await;
    assert!(after.to_lowercase().contains("revoked"), "{after}");
    running.stop().await;
}
