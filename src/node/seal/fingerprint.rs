//! Fingerprints of secrets, proofs of custody, the mark of a keyring, the seed of the CA of devices, and
//! the proof of kinship.
//!
//! All are HMAC-SHA-256 under the keyring's fingerprint key. Each input begins with its own label, which a
//! zero byte ends, so no value of one kind is ever valid as another. Without the keyring nobody can compute
//! the fingerprint of a guess.
//!
//! ```text
//! fingerprint = HMAC("strongroom/fingerprint/v1\0" secret)
//! proof       = HMAC("strongroom/custody/v1\0" nonce length (8) nonce node (8) key id (16) secret)
//! mark        = HMAC("strongroom/keyring/v1\0" realm (16))
//! seed        = HMAC("strongroom/devices/v1\0" realm (16))
//! door        = HMAC("strongroom/door/v1\0" realm (16))
//! kinship     = HMAC("strongroom/kinship/v1\0" node (8) cluster (16) token (16))
//! ```

use aws_lc_rs::hmac::{self, HMAC_SHA256};
use strongroom_values::ids::{ClusterId, KeyId, NodeId, RequestId};
use strongroom_values::sealed::Fingerprint;
use strongroom_values::secret::Secret;
use zeroize::Zeroizing;

use super::keyring::Keyring;

const FINGERPRINT_LABEL: &[u8] = b"strongroom/fingerprint/v1\0";
const CUSTODY_LABEL: &[u8] = b"strongroom/custody/v1\0";
const DOOR_LABEL: &[u8] = b"strongroom/door/v1\0";
const KINSHIP_LABEL: &[u8] = b"strongroom/kinship/v1\0";
const MARK_LABEL: &[u8] = b"strongroom/keyring/v1\0";
const DEVICES_LABEL: &[u8] = b"strongroom/devices/v1\0";

impl Keyring {
    /// The keyed hash of `secret`. It stays the same when data keys are rotated.
    pub fn fingerprint(&self, secret: &Secret) -> Fingerprint {
        Fingerprint(self.keyed_hash(&[FINGERPRINT_LABEL, secret.expose()]))
    }

    /// A mark that all keyrings of a cluster share, and no other cluster's. Fingerprints can be compared if
    /// the marks are equal.
    pub fn mark(&self) -> [u8; 32] {
        self.keyed_hash(&[MARK_LABEL, self.realm.as_bytes()])
    }

    /// The private key of the [CA of enrolled devices](strongroom_protocol::tls::ca::DeviceAuthority).
    pub fn device_authority_seed(&self) -> Zeroizing<[u8; 32]> {
        self.keyed_hash(&[DEVICES_LABEL, self.realm.as_bytes()]).into()
    }

    /// The private key with which the holders of [tokens](strongroom_protocol::tls::Token) connect.
    pub fn door_seed(&self) -> Zeroizing<[u8; 32]> {
        self.keyed_hash(&[DOOR_LABEL, self.realm.as_bytes()]).into()
    }

    /// Proves that `node` opened the secret of `key_id` after it learned `nonce`. Only a holder of the same
    /// secret and keyring can verify it. Each challenge needs a fresh random nonce, or an old answer would
    /// do.
    pub fn prove_custody(&self, nonce: &[u8], node: NodeId, key_id: KeyId, secret: &Secret) -> [u8; 32] {
        self.keyed_hash(&[
            CUSTODY_LABEL,
            &(nonce.len() as u64).to_be_bytes(),
            nonce,
            &node.to_be_bytes(),
            key_id.0.as_bytes(),
            secret.expose(),
        ])
    }

    /// Whether [`Keyring::prove_custody`] made `proof` from the same input. Takes the same time wherever they
    /// differ.
    pub fn verify_custody(
        &self,
        proof: &[u8],
        nonce: &[u8],
        node: NodeId,
        key_id: KeyId,
        secret: &Secret,
    ) -> bool {
        let expected = self.prove_custody(nonce, node, key_id, secret);
        aws_lc_rs::constant_time::verify_slices_are_equal(&expected, proof).is_ok()
    }

    /// Proves that `node` of `cluster` has opened a keyring with this [mark](Keyring::mark), and knows the
    /// [token](strongroom_domain::cluster::lineage::Lineage::tokens). The receiver takes `node` from the certificate, so that no other
    /// node can use the proof.
    pub fn prove_kinship(&self, node: NodeId, cluster: ClusterId, token: Option<RequestId>) -> [u8; 32] {
        let token = token.map(|token| token.0).unwrap_or_default();
        self.keyed_hash(&[KINSHIP_LABEL, &node.to_be_bytes(), cluster.0.as_bytes(), token.as_bytes()])
    }

    /// Whether [`Keyring::prove_kinship`] made `proof` from the same input.
    pub fn verify_kinship(
        &self,
        proof: &[u8],
        node: NodeId,
        cluster: ClusterId,
        token: Option<RequestId>,
    ) -> bool {
        aws_lc_rs::constant_time::verify_slices_are_equal(&self.prove_kinship(node, cluster, token), proof)
            .is_ok()
    }

    fn keyed_hash(&self, parts: &[&[u8]]) -> [u8; 32] {
        let mut context = hmac::Context::with_key(&hmac::Key::new(HMAC_SHA256, self.fingerprint_key.bytes()));
        for part in parts {
            context.update(part);
        }
        context.sign().as_ref().try_into().expect("HMAC-SHA-256 has 32 bytes")
    }
}
