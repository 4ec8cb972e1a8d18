//! The contents of the certificates that a CA makes.

use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, SanType, SerialNumber,
};
use rustls::pki_types::PrivateKeyDer;
use strongroom_values::ids::{ClusterName, Invalid, Role};
use time::OffsetDateTime;
use zeroize::Zeroizing;

use super::index::IndexRecord;
use crate::tls::certificate::CertificateFacts;
use crate::tls::error::TlsError;

/// RFC 5280 §4.1.2.2: at most 20 bytes; positive.
pub(super) const SERIAL_BYTES: usize = 20;

/// An ECPrivateKey (RFC 5915) of the curve P-256, before and after its 32 bytes.
const SEC1_FRAME: [&[u8]; 2] =
    [b"\x30\x31\x02\x01\x01\x04\x20", b"\xa0\x0a\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07"];

/// The key pair whose private key is `seed`. One seed in four thousand million is no key of the curve.
pub(in crate::tls) fn key_of_seed(seed: &[u8; 32]) -> Result<KeyPair, TlsError> {
    let der = Zeroizing::new([SEC1_FRAME[0], seed, SEC1_FRAME[1]].concat());
    // rcgen keeps the bytes that it is given, and labels them as PKCS#8 in PEM.
    let key = EcdsaKeyPair::from_private_key_der(&ECDSA_P256_SHA256_ASN1_SIGNING, &der).ok();
    let pkcs8 = key.and_then(|key| key.to_pkcs8v1().ok());
    let pkcs8 = pkcs8.ok_or(TlsError::Generate(rcgen::Error::CouldNotParseKeyPair))?;
    KeyPair::try_from(&PrivateKeyDer::Pkcs8(pkcs8.as_ref().into())).map_err(TlsError::Generate)
}

pub(in crate::tls) fn generate_key() -> Result<KeyPair, TlsError> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(TlsError::Generate)
}

pub(super) fn random_serial() -> Result<[u8; SERIAL_BYTES], TlsError> {
    let mut serial = [0; SERIAL_BYTES];
    aws_lc_rs::rand::fill(&mut serial).map_err(|_| TlsError::Generate(rcgen::Error::RingUnspecified))?;
    // Positive, and without leading zeros.
    serial[0] = serial[0] & 0x7f | 0x40;
    Ok(serial)
}

pub(super) fn date(seconds: u64) -> Result<OffsetDateTime, TlsError> {
    let at = i64::try_from(seconds).ok().and_then(|at| OffsetDateTime::from_unix_timestamp(at).ok());
    at.ok_or_else(|| {
        Invalid::new(
            "validity",
            "The certificate would expire after the year 9999. Use a shorter validity period.",
        )
        .into()
    })
}

/// The cluster that a CA's certificate names: by X.509-SVID §3, a signing certificate names the trust domain
/// and no path.
pub(in crate::tls) fn cluster_of(facts: &CertificateFacts) -> Option<ClusterName> {
    match facts.uris.as_slice() {
        [uri] => uri.strip_prefix("spiffe://")?.parse().ok(),
        _ => None,
    }
}

pub(super) fn authority_params(
    cluster: &ClusterName,
    not_before: u64,
    not_after: u64,
) -> Result<CertificateParams, TlsError> {
    let serial = random_serial()?;
    let mut params = CertificateParams::default();
    // People know CAs by name; a part of the serial number distinguishes two CAs of one cluster.
    let tag = data_encoding::HEXLOWER.encode(&serial[SERIAL_BYTES - 4..]);
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, cluster.as_str());
    params.distinguished_name.push(DnType::CommonName, format!("Strongroom CA {tag}"));
    params.subject_alt_names = vec![SanType::URI(ia5(format!("spiffe://{cluster}"))?)];
    params.serial_number = Some(SerialNumber::from(serial.to_vec()));
    (params.not_before, params.not_after) = (date(not_before)?, date(not_after)?);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params)
}

pub(super) fn leaf_params(record: &IndexRecord, serial: &[u8]) -> Result<CertificateParams, TlsError> {
    let identity = &record.identity;
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, identity.cluster.as_str());
    params.distinguished_name.push(DnType::OrganizationalUnitName, identity.role.as_str());
    params.distinguished_name.push(DnType::CommonName, identity.name.as_str());
    params.subject_alt_names.push(SanType::URI(ia5(identity.to_uri())?));
    for name in &record.dns {
        params.subject_alt_names.push(SanType::DnsName(dns_name(name)?));
    }
    params.subject_alt_names.extend(record.ips.iter().copied().map(SanType::IpAddress));
    params.serial_number = Some(SerialNumber::from(serial.to_vec()));
    (params.not_before, params.not_after) = (date(record.not_before)?, date(record.not_after)?);
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    // X.509-SVID §4.4 wants both purposes for everybody. But callers that check host names, such as curl,
    // accept a certificate by its common name: a client with the name of a node's host could answer in its
    // place.
    params.extended_key_usages = match identity.role {
        Role::Node => vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth],
        _ => vec![ExtendedKeyUsagePurpose::ClientAuth],
    };
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

pub(super) fn ia5(text: String) -> Result<rcgen::string::Ia5String, TlsError> {
    text.try_into().map_err(TlsError::Generate)
}

/// A host name (RFC 1123), or one with a wildcard as its first label.
fn dns_name(name: &str) -> Result<rcgen::string::Ia5String, TlsError> {
    let host = name.strip_prefix("*.").unwrap_or(name);
    match rustls::pki_types::DnsName::try_from(host) {
        Ok(_) => ia5(name.to_owned()),
        Err(_) => Err(Invalid::new(
            "dns",
            format!("{name:?} is not a valid host name. Use a name such as host-1.corp.example."),
        )
        .into()),
    }
}
