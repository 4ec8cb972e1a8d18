//! What a node signs: receipts of escrows and of reveals, checkpoints of the audit trail, and evidence for auditors.
//! They verify offline, with the cluster's CA alone.

pub use strongroom_protocol::signed::{Signed, Statement, StatementError, checkpoint, evidence, receipt};
