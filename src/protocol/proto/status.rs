//! A gRPC status as text.

use std::error::Error as _;

use strongroom_util::error::add_causes;

/// The text of tonic's connection errors, which says nothing without its cause.
const TRANSPORT_ERROR: &str = "transport error";

/// The message of a status and its causes, in one line. Never empty: a status without a message is described
/// by its code.
pub fn status_text(status: &tonic::Status) -> String {
    let mut text = status.message().to_owned();
    add_causes(&mut text, status.source(), |cause| {
        cause.source().is_none() || cause.to_string() != TRANSPORT_ERROR
    });
    if text.is_empty() { status.code().description().to_owned() } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_says_each_cause_once_and_is_never_empty() {
        #[derive(Debug, thiserror::Error)]
        #[error("transport error")]
        struct Transport(#[source] std::io::Error);

        let away = || Transport(std::io::Error::other("connection refused"));
        for (message, expected) in [
            ("connection refused", "connection refused"),
            ("", "connection refused"),
            ("cannot ask", "cannot ask: connection refused"),
        ] {
            let mut answer = tonic::Status::unavailable(message);
            answer.set_source(std::sync::Arc::new(away()));
            assert_eq!(status_text(&answer), expected);
        }
        let bare = status_text(&tonic::Status::unimplemented(""));
        assert!(bare.contains("not implemented"), "{bare}");
    }
}
