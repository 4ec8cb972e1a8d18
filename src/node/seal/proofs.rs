//! Proofs that somebody has opened the keyring with the current data key. A node that has left lacks that key, and so does
//! a removed offline identity.

use aws_lc_rs::hmac::{self, HMAC_SHA256};
use strongroom_values::ids::NodeId;

use super::keyring::Keyring;

impl Keyring {
    /// With it, root on a node may salvage without a profile.
    pub fn salvage_proof(&self) -> [u8; 32] {
        self.prove(b"strongroom/salvage/v1\0")
    }

    /// With it, the keyring is sealed to `recipient` as the new identity of `node`.
    pub(crate) fn identity_proof(&self, node: NodeId, recipient: &str) -> [u8; 32] {
        self.prove(format!("strongroom/new-identity/v1\0{node}\0{recipient}").as_bytes())
    }

    fn prove(&self, purpose: &[u8]) -> [u8; 32] {
        let tag = hmac::sign(&hmac::Key::new(HMAC_SHA256, self.current().1.bytes()), purpose);
        tag.as_ref().try_into().expect("SHA-256 has 32 bytes")
    }
}
