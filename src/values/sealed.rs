//! Secrets as the domain stores them. It sees no plaintext after a secret is validated.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A secret sealed under a data key of the keyring (AES-256-GCM; see the node's module `seal`). Opaque here.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    /// The version of the data key.
    pub key_version: u32,
    /// The nonce, drawn at random for this secret.
    #[serde(with = "serde_bytes")]
    pub nonce: [u8; 12],
    /// Ciphertext and tag.
    #[serde(with = "serde_bytes")]
    pub ciphertext: Vec<u8>,
}

impl fmt::Debug for Sealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Sealed(key version {}, {} bytes)", self.key_version, self.ciphertext.len())
    }
}

/// A keyed hash of a secret. Equal secrets of one cluster have equal fingerprints, and only a holder of the
/// keyring can compute one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Fingerprint(pub [u8; 32]);

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&data_encoding::HEXLOWER.encode(&self.0))
    }
}

/// Length of a sealed package, which tells it from another: see `covers`.
pub fn package_bytes(package: &Option<Sealed>) -> Option<usize> {
    package.as_ref().map(|sealed| sealed.ciphertext.len())
}

/// The size of a sealed secret with its package, which counts towards the limits of a command.
pub fn sealed_bytes(secret: &Sealed, package: &Option<Sealed>) -> usize {
    secret.ciphertext.len() + package_bytes(package).unwrap_or(0)
}
