//! The facts in a certificate, read from its DER before anything is trusted.

use std::net::IpAddr;

use rustls::pki_types::CertificateDer;
use strongroom_values::ids::{Identity, Invalid};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use super::error::CertificateFault;

/// The facts in a certificate. Nothing is verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFacts {
    /// The SPIFFE id; an error unless there is exactly one `spiffe://` URI, and it is an identity of ours.
    pub identity: Result<Identity, Invalid>,
    /// The serial number, lower-case hexadecimal, two digits a byte.
    pub serial: String,
    /// First valid second (Unix).
    pub not_before: u64,
    /// Last valid second (Unix).
    pub not_after: u64,
    /// The DNS names.
    pub dns: Vec<String>,
    /// The IP addresses.
    pub ips: Vec<IpAddr>,
    /// The URI names.
    pub uris: Vec<String>,
    /// The subject, readable.
    pub subject: String,
    /// The issuer, readable.
    pub issuer: String,
    /// Whether it may issue certificates.
    pub is_authority: bool,
    /// The public key, DER (SubjectPublicKeyInfo).
    pub(super) public_key: Vec<u8>,
}

impl CertificateFacts {
    /// The hash of its public key, as the state has it.
    pub fn key_hash(&self) -> strongroom_values::certificates::PublicKeyHash {
        super::ca::devices::public_key_hash(&self.public_key)
    }

    /// Reads the facts of a DER certificate.
    ///
    /// # Errors
    /// [`CertificateFault::Malformed`] if it does not parse as X.509 version 3.
    pub fn parse(der: &[u8]) -> Result<Self, CertificateFault> {
        let malformed = |what: String| CertificateFault::Malformed(what);
        let (_, certificate) =
            X509Certificate::from_der(der).map_err(|error| malformed(error.to_string()))?;
        let names = match certificate.subject_alternative_name() {
            Ok(extension) => extension.map(|found| found.value.general_names.as_slice()).unwrap_or_default(),
            Err(error) => return Err(malformed(error.to_string())),
        };
        let seconds = |at: i64| u64::try_from(at).unwrap_or(0);
        let validity = certificate.validity();
        Ok(Self {
            identity: identity(names),
            serial: data_encoding::HEXLOWER.encode(certificate.raw_serial()),
            not_before: seconds(validity.not_before.timestamp()),
            not_after: seconds(validity.not_after.timestamp()),
            dns: names.iter().filter_map(dns_name).collect(),
            ips: names.iter().filter_map(ip_address).collect(),
            uris: names.iter().filter_map(uri).map(str::to_owned).collect(),
            subject: certificate.subject().to_string(),
            issuer: certificate.issuer().to_string(),
            is_authority: certificate.is_ca(),
            public_key: certificate.public_key().raw.to_vec(),
        })
    }

    /// Whether the certificate is valid at `at` (Unix seconds).
    pub fn is_valid_at(&self, at: u64) -> bool {
        (self.not_before..=self.not_after).contains(&at)
    }

    /// Whether this is its public key (DER, SubjectPublicKeyInfo).
    pub(super) fn is_key(&self, public_key: &[u8]) -> bool {
        self.public_key == public_key
    }
}

/// The facts of the first certificate of a chain.
pub(super) fn leaf_facts(chain: &[CertificateDer<'_>]) -> Result<CertificateFacts, CertificateFault> {
    let leaf = chain
        .first()
        .ok_or_else(|| CertificateFault::Malformed("the certificate chain is empty".to_owned()))?;
    CertificateFacts::parse(leaf)
}

/// There is exactly one SPIFFE id. URIs of other schemes are ignored: Intune and AD CS add one with the holder's SID.
fn identity(names: &[GeneralName<'_>]) -> Result<Identity, Invalid> {
    let mut uris = names.iter().filter_map(uri).filter(|uri| is_spiffe(uri));
    match (uris.next(), uris.next()) {
        (Some(uri), None) => Identity::from_uri(uri),
        (None, _) => {
            Err(Invalid::new("identity", "a subject alternative name of the form spiffe://CLUSTER/ROLE/NAME"))
        }
        (Some(_), Some(_)) => {
            Err(Invalid::new("identity", "only one subject alternative name that begins with spiffe://"))
        }
    }
}

/// Whether a URI has the scheme of identities, in any case.
pub(super) fn is_spiffe(uri: &str) -> bool {
    uri.split_once(':').is_some_and(|(scheme, _)| scheme.eq_ignore_ascii_case("spiffe"))
}

/// The URI in a name, if it is one.
pub(super) fn uri<'a>(name: &GeneralName<'a>) -> Option<&'a str> {
    match name {
        GeneralName::URI(uri) => Some(uri),
        _ => None,
    }
}

fn dns_name(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(dns) => Some((*dns).to_owned()),
        _ => None,
    }
}

fn ip_address(name: &GeneralName<'_>) -> Option<IpAddr> {
    match name {
        GeneralName::IPAddress(bytes) => <[u8; 4]>::try_from(*bytes)
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from))
            .ok(),
        _ => None,
    }
}
