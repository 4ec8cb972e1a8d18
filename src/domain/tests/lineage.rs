//! What a cluster remembers of those that it has replaced.

use strongroom_values::ids::{ClusterId, NodeId, Role, Timestamp};
use strongroom_values::lineage::PREDECESSORS_MAX;
use uuid::Uuid;

use crate::backups::commands::BackupAction;
use crate::backups::recover::RecoverCluster;
use crate::backups::{BackupPoint, RestoreCluster};
use crate::cluster;
use crate::cluster::lineage::{Lineage, may_represent_related_cluster};
use crate::cluster::members::{AdmitNode, RemoveNode};
use crate::dispatch::{Action, Reply};
use crate::keys::KeyringRecord;
use crate::testing::{TestReplica, keyring, node};

/// Applies the action that `make` builds around the next keyring, at a time of its own.
fn change(replica: &mut TestReplica, role: Role, make: impl FnOnce(KeyringRecord) -> Action) {
    let stored = cluster::keyring(&replica.state).unwrap().unwrap();
    let next = KeyringRecord {
        current_key_version: stored.current_key_version + 1,
        ..keyring(stored.generation + 1)
    };
    let reply = replica.apply_at(role, Timestamp(replica.index), make(next));
    assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
}

fn restore(replica: &mut TestReplica, id: u128, begin: fn(Box<RestoreCluster>) -> BackupAction) {
    let (cluster, backup) = (ClusterId(Uuid::from_u128(id)), BackupPoint { index: 1, at: Timestamp(1) });
    change(replica, Role::Node, |keyring| {
        Action::Backup(begin(
            RestoreCluster { cluster, revoked: Vec::new(), backup, node: node(1, id), keyring }.into(),
        ))
    });
}

fn ancestors(replica: &TestReplica) -> Vec<u128> {
    Lineage::read(&replica.state).unwrap().forks().iter().map(|fork| fork.cluster.0.as_u128()).collect()
}

#[test]
fn the_last_predecessors_are_remembered_and_a_copy_has_none() {
    let mut replica = TestReplica::new();
    (2..=20).for_each(|id| restore(&mut replica, id, BackupAction::Restore));
    assert_eq!(ancestors(&replica), Vec::from_iter(20 - PREDECESSORS_MAX as u128..20));
    restore(&mut replica, 21, BackupAction::RestoreCopy);
    assert_eq!(ancestors(&replica), [0; 0]);
}

#[test]
fn a_node_that_was_left_behind_is_heard_and_a_removed_one_is_not() {
    let mut replica = TestReplica::new();
    let admit =
        |id: NodeId| move |keyring| Action::AdmitNode(AdmitNode { node: node(id, id.into()), keyring });
    let remove =
        |node| move |keyring| Action::RemoveNode(RemoveNode { node, keyring, journal_missing_since: None });
    for id in [2, 3] {
        change(&mut replica, Role::Operator, admit(id));
    }
    change(&mut replica, Role::Operator, remove(3));
    let cluster = ClusterId(Uuid::from_u128(2));
    change(&mut replica, Role::Node, |keyring| {
        Action::RecoverCluster(RecoverCluster { cluster, revoked: Vec::new(), survivor: 1, keyring })
    });
    change(&mut replica, Role::Operator, admit(4));
    change(&mut replica, Role::Operator, remove(4));
    assert_eq!(
        [2, 3, 4].map(|node| may_represent_related_cluster(&replica.state, node).unwrap()),
        [true, false, false]
    );
    assert_eq!(ancestors(&replica), [1]);
}
