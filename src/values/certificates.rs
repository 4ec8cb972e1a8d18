//! What the TLS layer reads from certificates and revocation lists, and passes on to the rules.

use serde::{Deserialize, Serialize};

use crate::digest::Canonical;
use crate::ids::{DeviceId, MachineId, Timestamp};

/// Longest description of a certificate, in bytes.
pub const CERTIFICATE_NAME_MAX_BYTES: usize = 512;
/// Longest name of a revocation list, in bytes.
pub const LIST_NAME_MAX_BYTES: usize = 512;
/// In the name of a delta list, these words follow the opening bracket.
pub const DELTA_MARK: &str = "delta, ";

/// SHA-256 of a public key (SubjectPublicKeyInfo, DER).
pub type PublicKeyHash = [u8; 32];

/// A certificate from a company CA that has a DNS name and no Strongroom identity, such as AD CS issues to the
/// computers of a domain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComputerCertificate {
    /// The DNS name.
    pub machine: MachineId,
    /// An id derived from the certificate's public key.
    pub holder: DeviceId,
    /// When the certificate becomes valid.
    pub issued_at: Timestamp,
    /// The serial number and issuer, for display.
    pub name: String,
}

/// A SHA-256 that identifies the certificates that a list covers: the name and key of its CA, its distribution point,
/// and whether it is a delta list. Only lists of one scope replace each other.
pub type ListScope = [u8; 32];

/// Orders the lists of one scope (RFC 5280, 5.2.3).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListVersion {
    /// The CRL number, big endian.
    pub number: Option<[u8; 32]>,
    /// When the list was issued, by the clock of its CA.
    pub made_at: Timestamp,
}

/// The metadata that the proposing node has read from a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListHeading {
    /// Which certificates the list covers.
    pub scope: ListScope,
    /// How new the list is.
    pub version: ListVersion,
    /// The issuer, number and time, for display.
    pub name: String,
    /// How many certificates the list revokes.
    pub entries: u64,
    /// The length of the list.
    pub bytes: usize,
    /// The [`list_digest`] of the list.
    pub digest: [u8; 32],
}

impl ListVersion {
    /// Compares the CRL numbers, and the issue times only if a number is missing or both are equal. If only times were
    /// compared, a list from a CA whose clock was ahead would outrank all later lists.
    pub fn is_newer_than(&self, other: &Self) -> bool {
        let by_number = self.number.zip(other.number).map(|(number, other_number)| number.cmp(&other_number));
        by_number.filter(|order| order.is_ne()).unwrap_or(self.made_at.cmp(&other.made_at)).is_gt()
    }
}

/// The digest of a list (DER).
pub fn list_digest(der: &[u8]) -> [u8; 32] {
    Canonical::new("strongroom revocation list v1").bytes(der).sha256()
}

/// The scope of a list of the CA with this name and public key.
pub fn list_scope(issuer: &[u8], public_key: &[u8], distribution_point: &[u8], is_delta: bool) -> ListScope {
    let canonical = Canonical::new("strongroom revocation scope v1").bytes(issuer).bytes(public_key);
    canonical.bytes(distribution_point).number(is_delta.into()).sha256()
}
