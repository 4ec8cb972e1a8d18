//! Recognises programs of version 0.1.0 that export or verify the audit trail. They would call a record that they do
//! not know "altered", so the service ends their stream before it.
//!
//! These programs do not state their version. A wrong guess grants no access: the caller gets either an error or
//! a record that it may read anyway.

use strongroom_domain::audit::readers::Reader;
use strongroom_protocol::metadata::REQUEST_ID_KEY;
use strongroom_protocol::proto::ReadAuditRequest;
use tonic::Request;

use super::CallerConnection;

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
