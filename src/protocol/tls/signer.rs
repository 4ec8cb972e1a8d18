//! Signs a program's own messages with its identity.

use std::sync::Arc;

use strongroom_values::ids::Identity;

use super::credentials::Credentials;
use super::{SigningTime, Tls, TlsError, unix_now};

/// A private key and its certificates, which a reload does not separate.
pub struct Signer(Arc<Credentials>);

impl Tls {
    /// The credentials of this moment, for signing.
    pub fn signer(&self) -> Signer {
        Signer(self.shared.current.load_full())
    }
}

impl Signer {
    /// The identity that signs.
    pub fn identity(&self) -> &Identity {
        &self.0.own.identity
    }

    /// The certificate chain, DER, own first.
    pub fn certificates(&self) -> Vec<Vec<u8>> {
        self.0.certificates()
    }

    /// Signs `message`: ECDSA P-256 with SHA-256, ASN.1.
    pub fn sign(&self, message: &[u8]) -> Result<Vec<u8>, TlsError> {
        self.0.sign(message)
    }
}

impl From<Option<u64>> for SigningTime {
    /// At this time, or now.
    fn from(at: Option<u64>) -> Self {
        Self::At(at.unwrap_or_else(unix_now))
    }
}

#[cfg(test)]
mod tests {
    use strongroom_values::ids::Role;

    use crate::tls::testing::TestCa;

    #[test]
    fn a_signature_verifies_for_its_text_and_its_time() {
        let ca = TestCa::new("acme");
        let tls = ca.tls(Role::Node, "1");
        let (signer, trust) = (tls.signer(), tls.trust());
        let (chain, signature) = (signer.certificates(), signer.sign(b"text").unwrap());
        assert_eq!(&trust.verify_signed(&chain, b"text", &signature, None).unwrap(), signer.identity());
        trust.verify_signed(&chain, b"other", &signature, None).unwrap_err();
        trust.verify_signed(&chain, b"text", &signature, Some(1)).expect_err("before the certificate");
    }
}
