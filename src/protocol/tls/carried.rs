//! Chains that carry their own CA, for the day on which no other copy of it is at hand.
//!
//! Anybody can make a CA. So such a chain proves nothing until a person has recognised the [`fingerprint`] of its last
//! certificate.

use std::path::Path;

use aws_lc_rs::digest::{SHA256, digest};
use rustls::pki_types::CertificateDer;
use strongroom_values::ids::Identity;
use webpki::EndEntityCert;

use super::certificate::leaf_facts;
use super::error::{CertificateFault, TlsError};
use super::trust::{Purpose, SigningTime, TrustAnchors};

/// The SHA-256 of a certificate (DER), hexadecimal, as `openssl x509 -fingerprint -sha256` computes it.
pub fn fingerprint(certificate: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(digest(&SHA256, certificate).as_ref())
}

/// As [`TrustAnchors::verify_signed`], with the last of `certificates` as the only CA. If the signer's own is the only
/// one, it checks the signature alone.
///
/// # Errors
/// As [`TrustAnchors::verify_signed`].
pub fn verify_with_carried(
    certificates: &[Vec<u8>],
    message: &[u8],
    signature: &[u8],
    time: SigningTime,
) -> Result<Identity, TlsError> {
    if let [_, .., last] = certificates {
        let trust = only(last).ok_or(TlsError::Peer(CertificateFault::UnknownAuthority))?;
        return trust.verify_signed(certificates, message, signature, time);
    }
    let chain = chain_of(certificates);
    let facts = leaf_facts(&chain).map_err(TlsError::Peer)?;
    EndEntityCert::try_from(&chain[0])
        .and_then(|own| own.verify_signature(webpki::aws_lc_rs::ECDSA_P256_SHA256, message, signature))
        .map_err(TlsError::Signature)?;
    facts.identity.map_err(|invalid| TlsError::Peer(CertificateFault::NoIdentity(invalid.expected)))
}

impl TrustAnchors {
    /// The certificate of the CA that `certificates` (own first) lead to at the time of signing. Of the cluster's own
    /// CAs it is the first, whose fingerprint people have kept.
    pub fn authority_of(&self, certificates: &[Vec<u8>], time: SigningTime) -> Option<Vec<u8>> {
        let (chain, SigningTime::At(at) | SigningTime::NotBefore(at)) = (chain_of(certificates), time);
        let at = at.max(leaf_facts(&chain).ok()?.not_before);
        let vouches =
            |ca: &Vec<u8>| only(ca).is_some_and(|ca| ca.verify_path(&chain, Purpose::Client, at).is_ok());
        let first = self.replicated().former_authorities.first().cloned();
        first.into_iter().chain(self.certificates().map(|ca| ca.to_vec())).find(vouches)
    }
}

/// Trust in one CA; `None` if the certificate is not one that a bundle may hold.
fn only(certificate: &[u8]) -> Option<TrustAnchors> {
    let base64 = data_encoding::BASE64.encode(certificate);
    let pem = format!("-----BEGIN CERTIFICATE-----\n{base64}\n-----END CERTIFICATE-----\n");
    TrustAnchors::from_pem(Path::new(""), pem.as_bytes()).ok()
}

fn chain_of(certificates: &[Vec<u8>]) -> Vec<CertificateDer<'_>> {
    certificates.iter().map(|der| CertificateDer::from(der.as_slice())).collect()
}
