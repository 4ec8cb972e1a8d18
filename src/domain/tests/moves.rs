//! A member announces new addresses.

use strongroom_values::ids::{LogPosition, NodeId, Role};

use crate::audit;
use crate::cluster::members::{AdmitNode, NodePlace, RemoveNode};
use crate::cluster::{self, NodeRecord};
use crate::dispatch::{Action, Command, Reply};
use crate::keys::KeyringRecord;
use crate::testing::{SameBytes, TestReplica, command, keyring, node, reveal};
use crate::trail::AuditRecord;

impl TestReplica {
    fn move_node(&mut self, request: u128, role: Role, node: NodeId, peer_address: &str) -> Reply {
        let [peer_address, api_address, zone] = [peer_address, "new:7420", "east"].map(str::to_owned);
        let action = Action::MoveNode(NodePlace { node, peer_address, api_address, zone });
        let command = Command { action, ..command(900 + request, role, reveal()) };
        command.apply(&mut self.state, LogPosition::default(), &SameBytes).unwrap().reply
    }
}

#[test]
fn a_move_changes_only_the_place_and_is_audited_once() {
    let mut replica = TestReplica::new();
    let before = cluster::node(&replica.state, 1).unwrap().unwrap();
    let audited = audit::heads(&replica.state).unwrap().audit.sequence;
    // The same place under another request, and then a late retry of the first request.
    for (request, address) in [(1, "new:1"), (2, "new:1"), (3, "new:2"), (1, "new:1")] {
        assert_eq!(replica.move_node(request, Role::Node, 1, address), Reply::Done);
    }
    let [peer_address, api_address, zone] = ["new:2", "new:7420", "east"].map(str::to_owned);
    assert_eq!(
        cluster::node(&replica.state, 1).unwrap(),
        Some(NodeRecord { peer_address, api_address, zone, ..before })
    );
    let records = AuditRecord::after(&replica.state, audited, 9).unwrap();
    let [first, _] = &records[..] else { panic!("{records:?}") };
    assert!(
        first.line().contains(r#""event":"node-moved""#) && first.line().contains("new:1"),
        "{}",
        first.line()
    );
}

#[test]
fn only_a_node_moves_a_member() {
    let mut replica = TestReplica::new();

    replica.apply(Role::Operator, Action::AdmitNode(AdmitNode { node: node(2, 0x52), keyring: keyring(2) }));
    let keyring = KeyringRecord { current_key_version: 9, ..keyring(3) };
    assert_eq!(
        replica.apply(
            Role::Operator,
            Action::RemoveNode(RemoveNode { node: 2, keyring, journal_missing_since: None })
        ),
        Reply::Done
    );
    let before = cluster::nodes(&replica.state).unwrap();
    for (request, role, id, address) in [
        (2, Role::Operator, 1, "new:1"),
        (3, Role::Node, 2, "new:1"),
        (4, Role::Node, 3, "new:1"),
        (5, Role::Node, 1, ""),
    ] {
        assert!(matches!(replica.move_node(request, role, id, address), Reply::Refused(_)), "{request}");
    }
    assert_eq!(cluster::nodes(&replica.state).unwrap(), before);
}
