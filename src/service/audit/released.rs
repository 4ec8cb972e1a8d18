//! Programs of version 0.1.0 that export or verify the audit trail. They would call a record that they do not know
//! "altered", so their stream ends before it, with an error that says to upgrade.
//!
//! These programs do not state their version. A wrong guess grants no access: the caller gets either this error or
//! a record that it may read anyway.

use tonic::{Request, Status};

use crate::domain::audit::readers::Reader;
use crate::metadata::{HINT_KEY, REQUEST_ID_KEY};
use crate::proto::ReadAuditRequest;
use crate::rpc::guard::CallerConnection;
use crate::rpc::status::with;

/// The program that will check the records of this request.
pub(super) fn reader_of(request: &Request<ReadAuditRequest>) -> Reader {
    // `audit export` and `audit verify` ask like this. `audit list` sends a filter, and shows any record.
    let ReadAuditRequest { filter, newest_first, limit, .. } = request.get_ref();
    let is_checked = filter.is_none() && !newest_first && *limit == 0;
    // Other gRPC clients send their own user agent, or no request id. Our client sends its own since 0.2.0.
    let metadata = request.metadata();
    let is_unnamed = metadata.get("user-agent").is_some_and(|agent| agent.as_bytes().starts_with(b"tonic/"));
    if !(is_checked && is_unnamed && metadata.contains_key(REQUEST_ID_KEY)) {
        return Reader::Current;
    }
    match request.extensions().get::<CallerConnection>() {
        Some(connection) if connection.certificate.offered_only_tls13 => Reader::FirstRelease,
        _ => Reader::SecondRelease,
    }
}

/// The error in place of record `sequence`.
pub(super) fn too_old_for(sequence: u64) -> Status {
    let status = Status::failed_precondition(format!(
        "this program is too old to check audit record {sequence}: upgrade it to Strongroom {} or later",
        env!("CARGO_PKG_VERSION")
    ));
    let hint = "the trail is not verified; repeat the command after the upgrade, also with the same file";
    with(status, HINT_KEY, hint)
}
