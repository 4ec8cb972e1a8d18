//! The expiry of audit records.

use strongroom_trail::check::{Checker, Expectation, Fault, Tampering};
use strongroom_trail::{BrokenChain, ChainHead};
use strongroom_values::ids::{ClusterId, Role, Timestamp};
use strongroom_values::refusal::Refusal;
use strongroom_values::tally::DAY_MS;

use crate::audit::expiry::{AuditExpiry, DELETED_PER_ENTRY_MAX, GRACE_DAYS};
use crate::backups::commands::BackupAction;
use crate::backups::{BackupPoint, RestoreCluster};
use crate::dispatch::{Action, Command, Reply};
use crate::keys::KeyringRecord;
use crate::state::StateExt as _;
use crate::state::rows::number_key;
use crate::testing::{TestReplica, command, day, keyring, node, reveal};
use crate::trail::query::{Filter, Window};
use crate::trail::{AuditEvent, AuditRecord, TrailEvent, follow_stored};
use crate::{audit, policy};

impl TestReplica {
    /// Leaves so many records on that day.
    pub fn record_on(&mut self, on: u64, count: u64) {
        for _ in 0..count {
            self.apply_at(Role::Operator, day(on), Action::Backup(BackupAction::Export));
        }
    }

    fn stored(&self) -> Vec<AuditRecord> {
        self.state.all().unwrap()
    }

    fn follow(&self) -> Result<(), BrokenChain> {
        let mut head = ChainHead::default();
        while head != audit::heads(&self.state).unwrap().audit {
            head = follow_stored(&self.state, head).unwrap()?;
        }
        Ok(())
    }
}

/// Records 1 to 3 are of day 0, 4 to 8 of day 10, and 9 and 10 of day 50.
fn replica() -> TestReplica {
    let mut replica = TestReplica::new();
    replica.record_on(0, 1);
    replica.keep_audit_for(30, 0);
    replica.record_on(10, 5);
    replica.record_on(50, 2);
    replica
}

fn check(start: ChainHead, records: &[AuditRecord]) -> Result<u64, Fault> {
    let mut checker = Checker::after_expiry(start, Expectation::default());
    records.iter().for_each(|record| checker.line(&record.line()));
    checker.finish().map(|checked| checked.after)
}

#[test]
fn by_default_nothing_expires() {
    let mut replica = TestReplica::new();
    replica.record_on(0, 3);
    assert_eq!((replica.expire_on(40_000), replica.stored().len()), (0, 4));
}

#[test]
fn only_records_older_than_the_period_expire_and_the_rest_verifies() {
    let mut replica = replica();
    let third = AuditRecord::head(&replica.stored()[2]);
    assert_eq!(replica.expire_on(30), 0);
    assert_eq!(replica.expire_on(40), 3, "those of day 10 are exactly 30 days old");
    let stored = replica.stored();
    assert_eq!((stored[0].sequence, replica.expiry().last), (4, third));
    assert!(matches!(
        stored.last().unwrap().event,
        AuditEvent::Trail(TrailEvent::AuditExpired { last_seq: 3, audit_days: 30, .. })
    ));
    assert_eq!((replica.follow(), check(third, &stored)), (Ok(()), Ok(3)));
}

#[test]
fn the_newest_record_stays_and_the_trail_always_has_its_evidence() {
    let mut replica = replica();
    for on in [100, 200, 300] {
        let newest = replica.stored().pop().unwrap();
        replica.expire_on(on);
        assert_eq!(replica.stored()[0], newest);
        assert_eq!(replica.follow(), Ok(()));
        check(replica.expiry().last, &replica.stored()).unwrap();
    }
}

#[test]
fn a_long_trail_is_deleted_in_steps_under_one_record() {
    let mut replica = replica();
    replica.record_on(50, 2 * DELETED_PER_ENTRY_MAX);
    let (before, last) = (replica.stored().len() as u64, replica.expire_on(100));
    assert_eq!(replica.stored().len() as u64, before + 1 - DELETED_PER_ENTRY_MAX);
    // Readers do not see the rows that are left.
    let window = Window { after: 0, to: before + 1 }.within(&replica.state, &Filter::default()).unwrap();
    assert_eq!((window.after, replica.follow()), (last, Ok(())));
    // The expiry is on record, so a longer period does not bring the rest back.
    replica.keep_audit_for(1_000, 100);
    (0..3).for_each(|_| assert_eq!(replica.expire_on(100), last));
    assert_eq!(replica.stored().len(), 3);
}

#[test]
fn records_expire_at_most_once_a_day() {
    let mut replica = replica();
    assert_eq!(replica.expire_on(40), 3);
    let mut later = |ms| {
        replica.apply_at(Role::Node, Timestamp(day(40).0 + ms), Action::ExpireAudit);
        replica.expiry().last.sequence
    };
    assert_eq!([0, DAY_MS - 1, DAY_MS].map(&mut later), [3, 3, 8]);
}

#[test]
fn a_shorter_period_can_be_taken_back_for_a_week() {
    let mut replica = TestReplica::new();
    replica.keep_audit_for(3_650, 0);
    replica.keep_audit_for(36, 100);
    assert_eq!(replica.expire_on(100 + GRACE_DAYS - 1), 0);
    replica.keep_audit_for(365, 100 + GRACE_DAYS - 1);
    assert_eq!(replica.expire_on(100 + GRACE_DAYS), 0);
    // A second shortening does not profit from the time that the first one has waited.
    replica.keep_audit_for(300, 110);
    replica.keep_audit_for(30, 116);
    assert_eq!(replica.expire_on(116 + GRACE_DAYS - 1), 0);
    // Other changes of the policy do not put it off.
    let other = r#"{"retention": {"audit_days": 30, "purge_after_days": 1}}"#;
    replica.set_policy_on(116 + GRACE_DAYS, other.to_owned());
    assert_eq!(replica.expire_on(116 + GRACE_DAYS), 2);
}

#[test]
fn a_restored_cluster_keeps_its_records_for_a_week() {
    let mut replica = replica();
    let restore = RestoreCluster {
        cluster: ClusterId(uuid::Uuid::from_u128(2)),
        revoked: Vec::new(),
        backup: BackupPoint { index: 10, at: day(50) },
        node: node(1, 2),
        keyring: KeyringRecord { current_key_version: 2, ..keyring(2) },
    };
    replica.apply_at(Role::Node, day(100), Action::Backup(BackupAction::Restore(restore.into())));
    assert_eq!([99, 100].map(|on| replica.expire_on(on + GRACE_DAYS)), [0, 10]);
}

#[test]
fn an_earlier_stamp_from_the_future_makes_nothing_expire() {
    let mut replica = replica();
    replica.apply_at(Role::Helpdesk, day(10_000), reveal());
    assert_eq!(replica.expire_on(51), 8);
}

#[test]
fn only_a_node_deletes_records() {
    let mut replica = replica();
    for role in Role::ALL.into_iter().filter(|role| ![Role::Node, Role::SelfService].contains(role)) {
        let reply = replica.again(&Command { at: day(100), ..command(900, role, Action::ExpireAudit) });
        assert!(matches!(reply, Reply::Refused(Refusal::Denied(_))), "{role}");
    }
    assert_eq!(replica.stored().len(), 10);
}

#[test]
fn an_empty_retention_is_not_stored() {
    let mut replica = TestReplica::new();

    replica.set_policy_on(0, r#"{"retention": {}}"#.to_owned());
    assert!(!policy::policy_record(&replica.state).unwrap().unwrap().policy.contains("retention"));
}

#[test]
fn a_beginning_that_is_missing_without_a_record_of_it_is_broken() {
    let mut replica = replica();
    replica.expire_on(40);
    let (stored, expiry) = (replica.stored(), replica.expiry());
    let fourth = AuditRecord::head(&stored[0]);
    let fault = check(fourth, &stored[1..]).unwrap_err();
    assert_eq!((fault.sequence, fault.kind), (1, Tampering::Deleted));
    assert_eq!(check(expiry.last, &stored[1..]).unwrap_err().sequence, 4);

    replica.state.delete::<AuditRecord>(&number_key(4));
    assert_eq!(replica.follow(), Err(BrokenChain(4)));
    replica.state.put(&AuditExpiry { last: fourth, deleted_to: 4, ..expiry });
    assert_eq!(replica.follow(), Err(BrokenChain(1)));
}

#[test]
fn a_reader_notices_that_the_deletion_has_overtaken_it() {
    let mut replica = replica();
    replica.expire_on(40);
    let is_overtaken = |after, to| Window { after, to }.is_overtaken(&replica.state).unwrap();
    assert_eq!([is_overtaken(2, 10), is_overtaken(3, 10), is_overtaken(2, 2)], [true, false, false]);
}
