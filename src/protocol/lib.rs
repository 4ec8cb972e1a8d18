//! What a node and its callers must agree on: the messages, the metadata, mutual TLS, and signed statements.

pub mod clock;
mod erased;
pub mod metadata;
pub mod proto;
pub mod signed;
pub mod tls;
pub mod wording;
