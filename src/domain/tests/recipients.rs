//! Changes of the offline recipients.

use strongroom_values::ids::{ClusterId, Role, Timestamp};
use strongroom_values::refusal::Refusal;
use strongroom_values::tally::DAY_MS;
use uuid::Uuid;

use crate::backups::commands::BackupAction;
use crate::backups::{BackupPoint, RestoreCluster};
use crate::cluster;
use crate::cluster::recipients::{OFFLINE_RECIPIENTS_MAX, OfflineRecipients, RecipientChange};
use crate::dispatch::{Action, Command, Reply};
use crate::keys::KeyringRecord;
use crate::testing::{TestReplica, command, identity, keyring, node};

fn add(recipient: &str, keyring: Option<KeyringRecord>) -> Action {
    Action::ChangeRecipients(RecipientChange::Add(recipient.to_owned()), keyring)
}

fn remove(recipients: &[&str], keyring: Option<KeyringRecord>) -> Action {
    Action::ChangeRecipients(
        RecipientChange::Remove(recipients.iter().map(|&one| one.to_owned()).collect()),
        keyring,
    )
}

fn rotated(generation: u64) -> KeyringRecord {
    KeyringRecord { current_key_version: 2, ..keyring(generation) }
}

fn is_conflict(reply: &Reply) -> bool {
    matches!(reply, Reply::Refused(Refusal::Conflict(_)))
}

impl TestReplica {
    fn by_officer(&mut self, name: &str, day: u64, action: Action) -> Reply {
        self.index += 1;
        let (by, at) = (identity(Role::Officer, name), Timestamp(day * DAY_MS));
        self.again(&Command { by, at, ..command(self.index.into(), Role::Officer, action) })
    }

    fn in_use(&self) -> Vec<String> {
        OfflineRecipients::in_use(&self.state).unwrap()
    }
}

#[test]
fn a_recipient_needs_two_people_within_a_week_and_a_keyring_that_follows() {
    let mut replica = TestReplica::new();
    // The same person in another spelling, and another one too late.
    for (name, day) in [("ann", 1), ("ANN", 2), ("bob", 8)] {
        assert_eq!(replica.by_officer(name, day, add("age1new", Some(keyring(2)))), Reply::Done);
        assert_eq!(replica.in_use(), ["age1offline"], "{name}");
        assert_eq!(cluster::keyring(&replica.state).unwrap(), Some(keyring(1)));
    }
    assert_eq!(replica.by_officer("ann", 9, add("age1new", None)), Reply::Unfinished);
    assert!(is_conflict(&replica.by_officer("ann", 9, add("age1new", Some(keyring(3))))));
    assert_eq!(replica.by_officer("ann", 9, add("age1new", Some(keyring(2)))), Reply::Done);
    assert_eq!(replica.in_use(), ["age1offline", "age1new"]);
    // This keyring was sealed before the change, and lacks the new recipient.
    assert!(is_conflict(&replica.apply(Role::Operator, Action::RotateKeyring(rotated(2)))));
}

#[test]
fn a_removal_rotates_once_however_often_it_is_sent_and_leaves_one_recipient() {
    let mut replica = TestReplica::new();
    replica.by_officer("ann", 1, add("age1new", None));
    replica.by_officer("bob", 1, add("age1new", Some(keyring(2))));
    assert!(is_conflict(&replica.by_officer(
        "ann",
        1,
        remove(&["age1new", "age1offline"], Some(rotated(3)))
    )));
    assert!(is_conflict(&replica.by_officer("ann", 1, remove(&["age1offline"], Some(keyring(3))))));
    for (keyring, reply) in [
        (None, Reply::Unfinished),
        (Some(rotated(3)), Reply::Done),
        (None, Reply::Done),
        (Some(rotated(4)), Reply::Done),
    ] {
        assert_eq!(replica.again(&command(900, Role::Officer, remove(&["age1offline"], keyring))), reply);
    }
    assert_eq!(replica.in_use(), ["age1new"]);
    assert_eq!(cluster::keyring(&replica.state).unwrap(), Some(rotated(3)));
}

#[test]
fn a_request_ends_when_it_is_withdrawn_and_with_a_restore() {
    let (cluster, backup) = (ClusterId(Uuid::nil()), BackupPoint { index: 1, at: Timestamp(1) });
    let restore =
        RestoreCluster { cluster, revoked: Vec::new(), backup, node: node(1, 2), keyring: rotated(2) };
    for (role, end) in [
        (Role::Officer, remove(&["age1new"], None)),
        (Role::Node, Action::Backup(BackupAction::Restore(restore.into()))),
    ] {
        let mut replica = TestReplica::new();
        replica.by_officer("ann", 1, add("age1new", None));
        assert_eq!(replica.apply(role, end), Reply::Done);
        assert_eq!(replica.by_officer("bob", 1, add("age1new", None)), Reply::Done, "a new request");
        assert_eq!(replica.in_use(), ["age1offline"]);
    }
}

#[test]
fn other_roles_recipients_of_nodes_and_too_many_are_refused() {
    let mut replica = TestReplica::new();
    assert!(matches!(
        replica.apply(Role::Operator, add("age1new", None)),
        Reply::Refused(Refusal::Denied(_))
    ));
    assert!(is_conflict(&replica.by_officer("ann", 1, add("age1node", None))));
    for number in 1..=OFFLINE_RECIPIENTS_MAX {
        let reply = replica.by_officer("ann", 1, add(&format!("age1new{number}"), None));
        assert_eq!(is_conflict(&reply), number == OFFLINE_RECIPIENTS_MAX);
    }
}
