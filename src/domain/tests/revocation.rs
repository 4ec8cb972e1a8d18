//! Revocation lists in the state.

use strongroom_values::certificates::{ListHeading, ListVersion, list_digest};
use strongroom_values::ids::{Role, Timestamp};

use crate::dispatch::{Action, Reply};
use crate::revocation::{
    LIST_MAX_BYTES, LIST_PART_BYTES, LIST_STALL_MS, ListPart, ListRecord, RevocationEvent,
};
use crate::testing::TestReplica;
use crate::trail::{AuditEvent, AuditRecord};

/// A list of three parts. One with a larger number was made earlier, as after a fast clock was corrected.
fn list(number: u8) -> (ListHeading, Vec<u8>) {
    let der = vec![number; 2 * LIST_PART_BYTES + 1];
    let version = ListVersion { number: Some([number; 32]), made_at: Timestamp(100 - u64::from(number)) };
    let (name, digest) = (format!("list {number}"), list_digest(&der));
    (ListHeading { scope: [1; 32], version, name, entries: 1, bytes: der.len(), digest }, der)
}

impl TestReplica {
    /// Proposes these parts of a list at the time `at`, and returns how many were stored.
    fn send(&mut self, number: u8, places: &[usize], at: u64) -> usize {
        let (heading, der) = list(number);
        let part = |place: &usize| {
            Action::StoreList(heading.clone(), ListPart::split(&heading, &der).nth(*place).unwrap())
        };
        let replies = places.iter().map(|place| self.apply_at(Role::Node, Timestamp(at), part(place)));
        replies.filter(|reply| *reply == Reply::Done).count()
    }

    /// The number of the stored list, and how many parts of all lists are stored.
    fn stored_list(&self) -> (Option<u8>, usize) {
        let stored = ListRecord::all(&self.state).unwrap().pop().and_then(|record| record.stored);
        let der = stored.map(|heading| ListPart::join(&self.state, &heading).unwrap());
        assert!(der.as_ref().is_none_or(|der| *der == list(der[0]).1));
        (der.map(|der| der[0]), self.state.all::<ListPart>().unwrap().len())
    }
}

#[test]
fn a_list_is_replaced_only_by_a_newer_one_that_is_complete() {
    let mut replica = TestReplica::new();
    assert_eq!(replica.send(2, &[1, 0, 0, 2, 1, 2, 2, 0], 1), 3, "each part once, and in order");
    assert_eq!(replica.send(1, &[0, 1, 2], 1), 0);
    replica.send(3, &[0, 1], 1);
    assert_eq!(replica.stored_list(), (Some(2), 5));
    replica.send(4, &[0, 1, 2], 1);
    assert_eq!(replica.send(3, &[2], 1), 0);
    assert_eq!(replica.stored_list(), (Some(4), 3));
    let audited =
        replica.state.all::<AuditRecord>().unwrap().into_iter().filter_map(|record| match record.event {
            AuditEvent::Revocation(RevocationEvent::RevocationListStored { list, .. }) => Some(list),
            _ => None,
        });
    assert_eq!(audited.collect::<Vec<_>>(), ["list 2", "list 4"]);
}

#[test]
fn a_list_whose_node_is_gone_does_not_keep_an_older_one_out() {
    let mut replica = TestReplica::new();
    replica.send(3, &[0], 1);
    assert_eq!(replica.send(2, &[0, 1, 2], LIST_STALL_MS), 0);
    replica.send(2, &[0, 1, 2], LIST_STALL_MS + 1);
    assert_eq!(replica.stored_list(), (Some(2), 3));
}

#[test]
fn only_nodes_store_lists_and_only_within_the_bounds() {
    let mut replica = TestReplica::new();
    let (heading, der) = list(1);
    let part = ListPart::split(&heading, &der).next().unwrap();
    let mut is_refused = |role, heading, part| {
        matches!(replica.apply(role, Action::StoreList(heading, part)), Reply::Refused(_))
    };
    assert!(is_refused(Role::Officer, heading.clone(), part.clone()));
    assert!(is_refused(
        Role::Node,
        ListHeading { bytes: LIST_MAX_BYTES + 1, ..heading.clone() },
        part.clone()
    ));
    assert!(is_refused(Role::Node, heading.clone(), ListPart { content: vec![1], ..part.clone() }));
    assert!(is_refused(Role::Node, heading.clone(), ListPart { place: usize::MAX, ..part.clone() }));
    for number in 0..=8 {
        let large = ListHeading {
            scope: [number; 32],
            digest: [number; 32],
            bytes: LIST_MAX_BYTES,
            ..heading.clone()
        };
        assert_eq!(
            is_refused(Role::Node, large, ListPart { list: [number; 32], ..part.clone() }),
            number == 8
        );
    }
}
