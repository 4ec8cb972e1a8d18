//! Signed statements: receipts of escrows and of reveals, checkpoints of the audit trail, evidence for auditors,
//! and manifests of backups. They verify offline, with the CA alone.
//!
//! A node signs with the private key of its certificate. The signature covers a label, every field of the
//! statement and the certificates. Each is preceded by its length, so no byte can pass from one field to
//! another. Statements of one moment may share a signature: see [`group`].

pub mod checkpoint;
pub mod evidence;
pub mod group;
mod json;
mod manifest;
pub mod receipt;
mod statement;

pub use json::parse_fingerprint;
pub use manifest::Manifest;
pub use statement::{Signed, Statement, StatementError};
