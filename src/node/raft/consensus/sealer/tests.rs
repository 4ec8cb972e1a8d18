use strongroom_client::{Client, Deposit};
use strongroom_domain::corrections::Correction;
use strongroom_domain::dispatch::{Action, Command, Reply};
use strongroom_domain::filing::refile::REFILED_PER_ENTRY_MAX;
use strongroom_domain::policy::commands::SetPolicy;
use strongroom_domain::{cluster, computers, policy};
use strongroom_values::ids::{Identity, KeyId, MachineId, Role};
use strongroom_values::secrets::SecretKind;

use super::*;
use crate::raft::Node;
use crate::server::in_process::{Fixture, Running, until};

async fn one_node(fixture: &Fixture) -> Running {
    fixture.initialize(1).await;
    let running = fixture.serve(1).await;
    until("the node leads", || running.node.leader_in_contact() == Some(1)).await;
    running
}

async fn escrow(importer: &Client, machine: &str, number: usize) -> KeyId {
    let deposit = Deposit {
        machine: machine.parse().unwrap(),
        volume: format!("disk{number}").parse().unwrap(),
        kind: SecretKind::Generic,
        key_id: None,
        secret: format!("secret {number}").into(),
        package: None,
        user: None,
        pending: false,
    };
    importer.escrow(&deposit).await.unwrap().key_id
}

fn by_officer(node: &Node, action: Action) -> Command {
    let own = node.own_command(action);
    Command { by: Identity::new(own.by.cluster.clone(), Role::Officer, "olga").unwrap(), ..own }
}

/// The machine of a stored key, which must open there.
fn machine_of(node: &Node, id: KeyId) -> MachineId {
    let key = computers::key(&node.view().unwrap(), id).unwrap().unwrap();
    node.keyring().unwrap().check_kept(&key).unwrap();
    key.machine
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_moves_a_page_of_keys_in_each_entry_and_they_open_in_their_new_place() {
    let fixture = Fixture::new(3);
    let running = fixture.three().await;
    let (importer, mut keys) = (fixture.client("importer", &[1]), Vec::new());
    for number in 0..=REFILED_PER_ENTRY_MAX {
        keys.push(escrow(&importer, "PC-1", number).await);
    }
    let (follower, to) = (&running[1].node, "PC-2".parse::<MachineId>().unwrap());
    let rename = Correction::Rename { machine: "PC-1".parse().unwrap(), to: to.clone() };
    let rename = by_officer(follower, Action::Correct(rename));
    for (reply, moved) in [(Reply::Unfinished, REFILED_PER_ENTRY_MAX), (Reply::Done, keys.len())] {
        let committed = follower.propose(&rename).await.unwrap();
        follower.wait_applied(committed.position.index).await.unwrap();
        let there = keys.iter().filter(|key| machine_of(follower, **key) == to).count();
        assert_eq!((committed.reply, there), (reply, moved));
    }
    for node in running {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sealer_stops_at_a_full_entry_and_at_a_key_that_does_not_open() {
    let fixture = Fixture::new(1);
    let running = one_node(&fixture).await;
    let id = escrow(&fixture.client("importer", &[1]), "PC-1", 0).await;
    let view = running.node.view().unwrap();
    let (key, keyring) =
        (computers::key(&view, id).unwrap().unwrap(), cluster::keyring(&view).unwrap().unwrap());
    drop(view);
    let keyrings = running.node.keyring_cache();

    let (sealer, many) = (keyrings.sealer(), vec![(&key, key.place()); MOVED_FULL_BYTES / ROWS_BYTES]);
    assert!(matches!(sealer.seal(&keyring, &many), Ok(Sealing::Done(sealed)) if sealed.len() == many.len()));
    assert!(matches!(sealer.seal(&keyring, &many[..1]), Ok(Sealing::Later)));

    let misplaced = KeyRecord { machine: "PC-2".parse().unwrap(), ..key.clone() };
    let sealing = keyrings.sealer().seal(&keyring, &[(&key, key.place()), (&misplaced, key.place())]);
    assert!(matches!(sealing, Ok(Sealing::Unreadable(unreadable)) if unreadable == id));

    // Another keyring of the same generation, as in an entry that was never committed.
    let other = KeyringRecord { age_file: vec![1], ..keyring };
    keyrings.sealer().seal(&other, &many[..1]).unwrap_err();
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_joins_two_computers_once_the_policy_says_that_their_domains_are_one() {
    let fixture = Fixture::new(1);
    let running = one_node(&fixture).await;
    let (node, importer) = (&running.node, fixture.client("importer", &[1]));
    let keys =
        [escrow(&importer, "pc-1.corp.example", 1).await, escrow(&importer, "pc-1.lab.example", 2).await];
    assert_ne!(machine_of(node, keys[0]), machine_of(node, keys[1]));
    let policy = r#"{"domains": {"corp.example": "CORP", "lab.example": "CORP"}}"#.to_owned();
    let replaces = policy::policy_version(&node.view().unwrap()).unwrap();
    let committed = node.propose(&by_officer(node, Action::SetPolicy(SetPolicy { policy, replaces }))).await;
    assert!(matches!(committed.unwrap().reply, Reply::PolicySet { .. }));
    until("they are joined", || machine_of(node, keys[0]) == machine_of(node, keys[1])).await;
    running.stop().await;
}
