//! Checkpoints: a node signs the head of the audit trail.
//!
//! The chain of hashes makes the newest hash speak for every record. The signature makes a node answer for
//! that hash.

use serde::{Deserialize, Serialize};
use strongroom_trail::{ChainHead, check};
use strongroom_values::ids::{ClusterId, ClusterName, Identity, Invalid, LogPosition, Timestamp};

use super::json::{hash, text};
use super::statement::{Signed, SignedBytes, Statement, StatementError};
use crate::tls::{SigningTime, Tls, TlsError, TrustAnchors};

/// The `type` of a checkpoint among the lines of an export.
pub const CHECKPOINT_TYPE: &str = "checkpoint";

/// One line of an export, signed by a node.
pub type Checkpoint = Signed<CheckpointStatement>;

/// A node's statement about the head of its audit trail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckpointStatement {
    /// Always [`CHECKPOINT_TYPE`].
    r#type: String,
    /// The number of the newest record.
    pub seq: u64,
    /// The hash of that record; hexadecimal in JSON.
    #[serde(with = "hash")]
    pub hash: [u8; 32],
    /// The cluster that the trail belongs to.
    pub cluster: ClusterId,
    /// The trust domain of the node.
    pub cluster_name: ClusterName,
    /// Term of the last entry that the node had applied.
    pub term: u64,
    /// Index of that entry.
    pub index: u64,
    /// When the node signed, by its own clock; RFC 3339 in JSON.
    #[serde(with = "text")]
    pub at: Timestamp,
    /// The node that signed.
    pub node: Identity,
}

impl Statement for CheckpointStatement {
    const LABEL: &'static [u8] = b"strongroom audit checkpoint v1";

    /// The label stands for the type.
    fn write(&self, bytes: &mut SignedBytes) {
        // Destructured, so that a new field cannot be forgotten here.
        let Self { r#type: _, seq, hash, cluster, cluster_name, term, index, at, node } = self;
        bytes.put_number(*seq);
        bytes.put(hash);
        bytes.put(cluster.0.as_bytes());
        bytes.put_text(cluster_name);
        bytes.put_number(*term);
        bytes.put_number(*index);
        bytes.put_number(at.0);
        bytes.put_text(node);
    }

    fn signer(&self) -> (&Identity, &ClusterName) {
        (&self.node, &self.cluster_name)
    }

    fn signing_time(&self) -> SigningTime {
        SigningTime::At(self.at.0 / 1_000)
    }
}

impl Checkpoint {
    /// This node's checkpoint: after the entry at `position`, the trail of `cluster` ends with `head`.
    pub fn sign(
        head: ChainHead,
        position: LogPosition,
        cluster: ClusterId,
        at: Timestamp,
        tls: &Tls,
    ) -> Result<Self, TlsError> {
        let node = tls.identity();
        let statement = CheckpointStatement {
            r#type: CHECKPOINT_TYPE.to_owned(),
            seq: head.sequence,
            hash: head.hash,
            cluster,
            cluster_name: node.cluster.clone(),
            term: position.term,
            index: position.index,
            at,
            node,
        };
        Self::new(statement, tls)
    }

    /// The line of an export, without the line end.
    pub fn render(&self) -> String {
        serde_json::to_string(self).expect("text and numbers, and no I/O")
    }

    /// Parses a line of an export. Nothing in it is proven before it is [verified](Self::verify_head).
    pub fn parse(line: &str) -> Result<Self, Invalid> {
        let invalid = |what: String| Invalid::new("checkpoint", what);
        let checkpoint: Self = serde_json::from_str(line).map_err(|error| {
            invalid(format!(
                "The line with the audit export's signature (checkpoint) is damaged ({error}). Use an \
                 unchanged audit export."
            ))
        })?;
        if checkpoint.r#type != CHECKPOINT_TYPE {
            return Err(invalid(format!(
                "The line is not an audit checkpoint (type {CHECKPOINT_TYPE}). Use an unchanged audit \
                 export."
            )));
        }
        Ok(checkpoint)
    }

    /// Verifies the checkpoint, and returns the head that it proves.
    pub fn verify_head(&self, trust: &TrustAnchors) -> Result<check::SignedHead, StatementError> {
        self.verify(trust)?;
        let node = self.node.node_id().ok_or_else(|| StatementError::SignerNotANode {
            signer: self.node.clone(),
            cluster: self.cluster_name.clone(),
        })?;
        Ok(check::SignedHead { head: ChainHead { sequence: self.seq, hash: self.hash }, node })
    }
}

#[cfg(test)]
mod tests;
