//! Receipts of escrows. A device keeps one as proof that its key is escrowed.

pub mod disclosure;
mod flat;
mod wire;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{
    ClusterId, ClusterName, Identity, KeyId, LogPosition, MachineId, Timestamp, VolumeId,
};
use strongroom_values::sealed::Fingerprint;

use self::flat::flat_receipt;
use super::json::{fingerprint, text};
use super::statement::{Signed, SignedBytes, Statement, StatementError};
use crate::tls::{SigningTime, Tls, TlsError, TrustAnchors};

flat_receipt!(
    /// The receipt of an escrow.
    Receipt(EscrowStatement) {
        cluster: ClusterId,
        cluster_name: ClusterName,
        term: u64,
        index: u64,
        machine: MachineId,
        volume: VolumeId,
        key_id: KeyId,
        fingerprint: Fingerprint,
        at: Timestamp,
        already_escrowed: bool,
        node: Identity,
    }
);

/// A node's statement that the cluster has escrowed a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct EscrowStatement {
    /// The cluster that holds the key.
    #[schema(value_type = String)]
    pub cluster: ClusterId,
    /// The trust domain of the node.
    #[schema(value_type = String)]
    pub cluster_name: ClusterName,
    /// Term of the entry that escrowed the key.
    pub term: u64,
    /// Index of that entry.
    pub index: u64,
    /// The machine.
    #[schema(value_type = String)]
    pub machine: MachineId,
    /// The volume.
    #[schema(value_type = String)]
    pub volume: VolumeId,
    /// The id of the key.
    #[schema(value_type = String)]
    pub key_id: KeyId,
    /// Keyed hash of the secret; hexadecimal in JSON.
    #[serde(with = "fingerprint")]
    #[schema(value_type = String)]
    pub fingerprint: Fingerprint,
    /// When the key was first escrowed; RFC 3339 in JSON.
    #[serde(with = "text")]
    #[schema(value_type = String)]
    pub at: Timestamp,
    /// The key was escrowed before the request that this receipt answers.
    pub already_escrowed: bool,
    /// The node that signed.
    #[schema(value_type = String)]
    pub node: Identity,
}

impl Statement for EscrowStatement {
    const LABEL: &'static [u8] = b"strongroom receipt v1";

    fn write(&self, bytes: &mut SignedBytes) {
        // Destructured, so that a new field cannot be forgotten here.
        let Self {
            cluster,
            cluster_name,
            term,
            index,
            machine,
            volume,
            key_id,
            fingerprint,
            at,
            already_escrowed,
            node,
        } = self;
        bytes.put(cluster.0.as_bytes());
        bytes.put_text(cluster_name);
        bytes.put_number(*term);
        bytes.put_number(*index);
        bytes.put_text(machine);
        bytes.put_text(volume);
        bytes.put(key_id.0.as_bytes());
        bytes.put(&fingerprint.0);
        bytes.put_number(at.0);
        bytes.put_flag(*already_escrowed);
        bytes.put_text(node);
    }

    fn signer(&self) -> (&Identity, &ClusterName) {
        (&self.node, &self.cluster_name)
    }

    fn signing_time(&self) -> SigningTime {
        let at = self.at.0 / 1_000;
        // A repeated escrow is answered later than `at`, perhaps with a certificate that is younger than the
        // key.
        if self.already_escrowed { SigningTime::NotBefore(at) } else { SigningTime::At(at) }
    }
}

impl Receipt {
    /// The position of the key in the log.
    pub fn position(&self) -> LogPosition {
        LogPosition { term: self.term, index: self.index }
    }
}

#[cfg(test)]
pub(super) mod tests;
