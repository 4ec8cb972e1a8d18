//! Programs of version 0.1.0 that export or verify the audit trail. They would call a record that they do not know
//! "altered", so their stream ends before it, with an error that says to upgrade.

use crate::service::ServiceError;

/// The error in place of record `sequence`.
pub(super) fn too_old_for(sequence: u64) -> ServiceError {
    let error = ServiceError::failed_precondition(format!(
        "this program is too old to check audit record {sequence}: upgrade it to Strongroom {} or later",
        env!("CARGO_PKG_VERSION")
    ));
    let hint = "the audit trail has not been verified. Repeat the command after the upgrade. You can use the \
         same file";
    error.with_hint(hint)
}
