//! The manifest of a backup: a node signs which state the file holds.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{ClusterId, ClusterName, Identity, Timestamp};

use super::json::{hash, text};
use super::statement::{SignedBytes, Statement};
use crate::tls::SigningTime;

/// A node's statement about the snapshot in a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node that made the backup.
    pub node: Identity,
    /// When the backup began, by the clock of that node; RFC 3339 in JSON.
    #[serde(with = "text")]
    pub at: Timestamp,
    /// Whether a quorum confirmed that the state has every write that was acknowledged before that time.
    pub quorum: bool,
    /// The last entry in the state.
    pub index: u64,
    /// The digest of the state, as `status` shows it.
    pub digest: String,
    /// The length of the snapshot.
    pub bytes: u64,
    /// The hash at the end of the snapshot, which covers the rest of it; hexadecimal in JSON.
    #[serde(with = "hash")]
    pub sha256: [u8; 32],
}

impl Statement for Manifest {
    const LABEL: &'static [u8] = b"strongroom backup v1";

    fn write(&self, signed: &mut SignedBytes) {
        // Destructured, so that a new field cannot be forgotten here.
        let Self { cluster, node, at, quorum, index, digest, bytes, sha256 } = self;
        signed.put(cluster.0.as_bytes());
        signed.put_text(node);
        signed.put_number(at.0);
        signed.put_flag(*quorum);
        signed.put_number(*index);
        signed.put_text(digest);
        signed.put_number(*bytes);
        signed.put(sha256);
    }

    fn signer(&self) -> (&Identity, &ClusterName) {
        (&self.node, &self.node.cluster)
    }

    /// The certificate may have been renewed while the snapshot was written.
    fn signing_time(&self) -> SigningTime {
        SigningTime::NotBefore(self.at.0 / 1_000)
    }
}
