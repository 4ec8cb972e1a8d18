//! A statement, its signature, and the bytes that the signature covers.

use std::fmt::Display;
use std::ops::Deref;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{ClusterName, Identity, Role};

use super::group::{self, PROOF_MAX_HASHES};
use super::json::{base64, base64_list};
use crate::tls::{SigningTime, Tls, TlsError, TrustAnchors, holder, verify_with_carried};

/// Most certificates in one statement.
const CERTIFICATES_MAX: usize = 8;

/// What a node can sign.
pub trait Statement {
    /// The kind of statement and the version of its form. No two kinds share a label, so a signature on one
    /// proves nothing about another.
    const LABEL: &'static [u8];

    /// Adds every field, in the order that the version prescribes.
    fn write(&self, bytes: &mut SignedBytes);

    /// The node and the cluster that the statement names as its signer.
    fn signer(&self) -> (&Identity, &ClusterName);

    /// The time at which the signer's certificate must have been valid.
    fn signing_time(&self) -> SigningTime;
}

/// A statement with its signature. The JSON form has the fields of the statement, then those of the
/// signature, and no others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Signed<T> {
    /// The statement.
    #[serde(flatten)]
    pub statement: T,
    /// ECDSA P-256 with SHA-256, ASN.1; base64 in JSON.
    #[serde(with = "base64")]
    pub signature: Vec<u8>,
    /// The signer's chain, DER, own first; base64 in JSON.
    #[serde(with = "base64_list")]
    pub certificates: Vec<Vec<u8>>,
    /// If the signature is that of a [group], the hashes that lead from the statement to the root; base64 in JSON.
    #[serde(default, with = "base64_list", skip_serializing_if = "Vec::is_empty")]
    pub proof: Vec<Vec<u8>>,
}

impl<T> Deref for Signed<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.statement
    }
}

/// Why a signed statement proves nothing.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum StatementError {
    #[error(
        "the signature is damaged: its proof must be a list of at most {PROOF_MAX_HASHES} hashes of 32 \
         bytes"
    )]
    MalformedProof,
    #[error(
        "the document names {} as its signer, but was signed by {}, so it may be forged. Do not rely on it",
        holder(named),
        holder(signer)
    )]
    OtherSigner { named: Identity, signer: Identity },
    #[error(
        "the document was signed by {}, which is not a node of cluster {cluster}, so it may be forged. Do \
         not rely on it",
        holder(signer)
    )]
    SignerNotANode { signer: Identity, cluster: ClusterName },
    #[error(
        "the signature is damaged: it has {found} certificates, and at most {CERTIFICATES_MAX} are accepted"
    )]
    TooManyCertificates { found: usize },
    /// The signature or the signer's certificate is not valid.
    #[error("verification failed: {0}")]
    Unverified(#[source] TlsError),
}

impl<T: Statement> Signed<T> {
    /// Signs a statement that names this process as its signer.
    pub fn new(statement: T, tls: &Tls) -> Result<Self, TlsError> {
        let (signature, certificates) = tls.sign(|certificates| signed_bytes(&statement, certificates))?;
        Ok(Self { statement, signature, certificates, proof: Vec::new() })
    }

    /// As [`Signed::new`], with the certificate of the CA after the signer's chain. Readers that do not expect it take
    /// it for an intermediate CA that they do not need.
    pub fn carrying_ca(statement: T, tls: &Tls) -> Result<Self, TlsError> {
        let mut certificates = Vec::new();
        let (signature, _) = tls.sign(|chain| {
            certificates = chain.to_vec();
            let ca = tls.trust().authority_of(chain, statement.signing_time());
            certificates.extend(ca.filter(|ca| chain.last() != Some(ca) && chain.len() < CERTIFICATES_MAX));
            signed_bytes(&statement, &certificates)
        })?;
        Ok(Self { statement, signature, certificates, proof: Vec::new() })
    }

    /// Checks the signature against the CAs, and that the signer is the node of the cluster that the
    /// statement names.
    pub fn verify(&self, trust: &TrustAnchors) -> Result<(), StatementError> {
        self.verify_by(|certificates, bytes, signature, time| {
            trust.verify_signed(certificates, bytes, signature, time)
        })
    }

    /// As [`Signed::verify`], against the last certificate of the statement itself. This proves nothing unless the
    /// caller knows that certificate.
    pub fn verify_with_carried(&self) -> Result<(), StatementError> {
        self.verify_by(verify_with_carried)
    }

    fn verify_by(
        &self,
        signer_of: impl FnOnce(&[Vec<u8>], &[u8], &[u8], SigningTime) -> Result<Identity, TlsError>,
    ) -> Result<(), StatementError> {
        let Self { statement, signature, certificates, proof } = self;
        if certificates.len() > CERTIFICATES_MAX {
            return Err(StatementError::TooManyCertificates { found: certificates.len() });
        }
        let bytes = if proof.is_empty() {
            signed_bytes(statement, certificates)
        } else {
            group::signed_bytes(statement, proof, certificates).ok_or(StatementError::MalformedProof)?
        };
        let signer = signer_of(certificates, &bytes, signature, statement.signing_time())
            .map_err(StatementError::Unverified)?;
        let (named, cluster) = statement.signer();
        if signer != *named {
            return Err(StatementError::OtherSigner { named: named.clone(), signer });
        }
        if signer.role != Role::Node || signer.cluster != *cluster {
            return Err(StatementError::SignerNotANode { signer, cluster: cluster.clone() });
        }
        Ok(())
    }
}

pub(super) fn signed_bytes<T: Statement>(statement: &T, certificates: &[Vec<u8>]) -> Vec<u8> {
    SignedBytes::of(statement).end_with(certificates)
}

/// The bytes that a signature covers: field after field, each preceded by its length (32 bits, big endian).
pub struct SignedBytes(Vec<u8>);

impl SignedBytes {
    /// Begins with a label.
    pub(super) fn labelled(label: &[u8]) -> Self {
        let mut bytes = Self(Vec::with_capacity(1_024));
        bytes.put(label);
        bytes
    }

    /// The label and the fields of a statement.
    pub(super) fn of<T: Statement>(statement: &T) -> Self {
        let mut bytes = Self::labelled(T::LABEL);
        statement.write(&mut bytes);
        bytes
    }

    /// The bytes so far.
    pub(super) fn as_slice(&self) -> &[u8] {
        &self.0
    }

    /// Adds the certificates of the signer, which come last.
    pub(super) fn end_with(mut self, certificates: &[Vec<u8>]) -> Vec<u8> {
        self.put_number(certificates.len() as u64);
        certificates.iter().for_each(|certificate| self.put(certificate));
        self.0
    }

    /// Adds a field.
    pub(super) fn put(&mut self, field: &[u8]) {
        // The longest field is a certificate of some thousand bytes.
        let length = u32::try_from(field.len()).unwrap_or(u32::MAX);
        self.0.extend_from_slice(&length.to_be_bytes());
        self.0.extend_from_slice(field);
    }

    /// Adds a number: 64 bits, big endian.
    pub(super) fn put_number(&mut self, number: u64) {
        self.put(&number.to_be_bytes());
    }

    /// Adds one byte, 0 or 1.
    pub(super) fn put_flag(&mut self, flag: bool) {
        self.put(&[u8::from(flag)]);
    }

    /// Adds a text.
    pub(super) fn put_text(&mut self, text: &impl Display) {
        self.put(text.to_string().as_bytes());
    }
}

#[cfg(test)]
pub(super) mod tests;
