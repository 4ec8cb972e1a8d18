//! The commands about the audit trail.

pub(super) mod audit_expiry;
pub(super) mod notify;
pub(super) mod reconcile;
