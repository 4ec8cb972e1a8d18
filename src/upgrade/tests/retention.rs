//! Golden vectors of the expiry of audit records.

use strongroom_domain::audit::expiry::AuditExpiry;
use strongroom_domain::trail::TrailEvent;

use super::{OldReply, *};

/// The variants and tables that have their vectors here.
pub(super) const PINNED: [&str; 3] = ["AuditExpiry", "AuditExpired", "ExpireAudit"];

#[test]
fn the_expiry_of_audit_records_keeps_decoding() {
    check("retention action", &Action::ExpireAudit);
    check("retention reply", &OldReply::AuditExpired);
    let (last, last_at) = (ChainHead { sequence: 5, hash: [7; 32] }, Timestamp(6));
    let event = AuditEvent::Trail(TrailEvent::AuditExpired {
        last_seq: 5,
        last_hash: "07".to_owned(),
        last_at,
        audit_days: 30,
    });
    check("retention event", &event);
    let row = AuditExpiry { last, last_at, evidence: 9, deleted_to: 4, paused_until: Timestamp(8) };
    check("row audit expiry", &row);
    assert_eq!((AuditExpiry::TABLE as u8, row.key()), (41, Vec::new()));
}
