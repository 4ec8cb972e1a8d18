//! Receipts of reveals: the key, the person who saw it, the user it was for, and the reason.
//!
//! The receipt of a reveal by a quorum names the audit record. Without a quorum there is no record yet, so
//! the receipt names the entry in the node's journal. The later audit record names the same entry. If the
//! node's disk is lost first, there never is a record.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{
    ClusterId, ClusterName, Identity, JournalPlace, KeyId, MachineId, Timestamp, UserName, VolumeId,
};
use strongroom_values::key_state::KeyState;
use strongroom_values::sealed::Fingerprint;

use super::flat::flat_receipt;
use crate::signed::json::{fingerprint, text};
use crate::signed::statement::{Signed, SignedBytes, Statement, StatementError};
use crate::tls::{SigningTime, Tls, TlsError, TrustAnchors};

flat_receipt!(
    /// The receipt of a reveal.
    DisclosureReceipt(DisclosureStatement) {
        receipt: DisclosureTag,
        cluster: ClusterId,
        cluster_name: ClusterName,
        term: u64,
        index: u64,
        audit_sequence: Option<u64>,
        journal: Option<JournalPlace>,
        key_id: KeyId,
        machine: MachineId,
        volume: VolumeId,
        fingerprint: Fingerprint,
        state: KeyState,
        to: Identity,
        user: Option<UserName>,
        reason: String,
        at: Timestamp,
        node: Identity,
    }
);

/// Where a reveal is recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnRecord {
    /// In the audit trail, under this number.
    Audit(u64),
    /// In the journal of the node: there was no quorum.
    Journal(JournalPlace),
}

/// Distinguishes the receipt of a reveal from that of an escrow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DisclosureTag {
    /// The value of `receipt` in JSON.
    Disclosure,
}

/// A node's statement that it showed a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DisclosureStatement {
    /// The kind of receipt.
    pub receipt: DisclosureTag,
    /// The cluster that holds the key.
    pub cluster: ClusterId,
    /// The trust domain of the node.
    pub cluster_name: ClusterName,
    /// Term of the entry that recorded the reveal.
    pub term: u64,
    /// Index of that entry; without a quorum, of the last entry that the node had applied.
    pub index: u64,
    /// The audit record; `null` without a quorum.
    pub audit_sequence: Option<u64>,
    /// The entry of the node's journal; `null` with a quorum.
    pub journal: Option<JournalPlace>,
    /// The id of the key.
    pub key_id: KeyId,
    /// Its machine.
    pub machine: MachineId,
    /// Its volume.
    pub volume: VolumeId,
    /// Keyed hash of the secret; hexadecimal in JSON.
    #[serde(with = "fingerprint")]
    pub fingerprint: Fingerprint,
    /// The state of the key at this node when it was shown.
    pub state: KeyState,
    /// The person who saw the key.
    pub to: Identity,
    /// The user it was for, if one was named.
    pub user: Option<UserName>,
    /// The reason given.
    pub reason: String,
    /// When the key was shown; RFC 3339 in JSON.
    #[serde(with = "text")]
    pub at: Timestamp,
    /// The node that showed the key and signed.
    pub node: Identity,
}

impl Statement for DisclosureStatement {
    const LABEL: &'static [u8] = b"strongroom disclosure receipt v1";

    /// A flag in front of each optional field says whether it is there. The label stands for the tag.
    fn write(&self, bytes: &mut SignedBytes) {
        // Destructured, so that a new field cannot be forgotten here.
        let Self {
            receipt: DisclosureTag::Disclosure,
            cluster,
            cluster_name,
            term,
            index,
            audit_sequence,
            journal,
            key_id,
            machine,
            volume,
            fingerprint,
            state,
            to,
            user,
            reason,
            at,
            node,
        } = self;
        bytes.put(cluster.0.as_bytes());
        bytes.put_text(cluster_name);
        bytes.put_number(*term);
        bytes.put_number(*index);
        bytes.put_flag(audit_sequence.is_some());
        bytes.put_number(audit_sequence.unwrap_or_default());
        bytes.put_flag(journal.is_some());
        bytes.put(&journal.map(|place| place.row_key()).unwrap_or_default());
        bytes.put(key_id.0.as_bytes());
        bytes.put_text(machine);
        bytes.put_text(volume);
        bytes.put(&fingerprint.0);
        bytes.put_text(state);
        bytes.put_text(to);
        bytes.put_flag(user.is_some());
        bytes.put_text(&user.as_ref().map(ToString::to_string).unwrap_or_default());
        bytes.put_text(reason);
        bytes.put_number(at.0);
        bytes.put_text(node);
    }

    fn signer(&self) -> (&Identity, &ClusterName) {
        (&self.node, &self.cluster_name)
    }

    /// The answer to a repeated request is signed later than `at`, perhaps with a younger certificate.
    fn signing_time(&self) -> SigningTime {
        SigningTime::NotBefore(self.at.0 / 1_000)
    }
}

#[cfg(test)]
pub(super) mod tests;
