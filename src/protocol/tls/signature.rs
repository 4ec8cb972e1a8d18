//! Signatures on certificates and revocation lists. They are verified with the same algorithms as in
//! handshakes: a CA whose certificates are accepted must be able to revoke them.

use rustls::pki_types::SubjectPublicKeyInfoDer;
use webpki::RawPublicKeyEntity;
use x509_parser::asn1_rs::{Any, BitString, Error, FromDer, Oid};

use super::trust::supported_algorithms;

/// Why a CA's signature is not valid. Reads after the name of the signed object.
#[derive(Debug, thiserror::Error)]
pub(super) enum SignatureFault {
    /// Another key made it, or the object has changed since.
    #[error("does not have a valid signature of that CA. Copy it from the CA again")]
    False,
    /// Certificates with such a signature are refused too.
    #[error(
        "is signed with an algorithm that is not supported for that CA's key ({0}). Configure the CA to \
         sign with SHA-256, SHA-384 or SHA-512"
    )]
    Unsupported(String),
}

/// Verifies the signature on a certificate or a revocation list (DER) with a public key
/// (SubjectPublicKeyInfo, DER).
pub(super) fn verify_signed(der: &[u8], public_key: &[u8]) -> Result<(), SignatureFault> {
    let signed = SignedParts::parse(der).map_err(|_| SignatureFault::False)?;
    let public_key = SubjectPublicKeyInfoDer::from(public_key);
    let public_key = RawPublicKeyEntity::try_from(&public_key).map_err(|_| SignatureFault::False)?;
    // There is one for each kind of key: an ECDSA signature does not name its curve.
    let algorithms = supported_algorithms().all.iter();
    for algorithm in algorithms.filter(|known| known.signature_alg_id().as_ref() == signed.algorithm) {
        match public_key.verify_signature(*algorithm, signed.content, &signed.signature.data) {
            Ok(()) => return Ok(()),
            Err(webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_)) => {}
            Err(_) => return Err(SignatureFault::False),
        }
    }
    Err(SignatureFault::Unsupported(signed.algorithm_name()))
}

/// The three parts of a certificate or revocation list (RFC 5280, 4.1 and 5.1).
struct SignedParts<'a> {
    content: &'a [u8],
    /// An AlgorithmIdentifier without its header, as in webpki.
    algorithm: &'a [u8],
    signature: BitString<'a>,
}

impl<'a> SignedParts<'a> {
    fn parse(der: &'a [u8]) -> Result<Self, x509_parser::nom::Err<Error>> {
        let (_, Any { data: parts, .. }) = Any::from_der(der)?;
        let (after_content, _) = Any::from_der(parts)?;
        let (after_algorithm, algorithm) = Any::from_der(after_content)?;
        let (_, signature) = BitString::from_der(after_algorithm)?;
        let content = &parts[..parts.len() - after_content.len()];
        Ok(Self { content, algorithm: algorithm.data, signature })
    }

    /// The object identifier of the algorithm, in numbers: it may have no name.
    fn algorithm_name(&self) -> String {
        Oid::from_der(self.algorithm).map_or_else(|_| "unknown".to_owned(), |(_, oid)| oid.to_id_string())
    }
}
