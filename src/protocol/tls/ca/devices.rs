//! The CA that the nodes run for enrolled devices and invited people. Every member derives its key from the keyring, so
//! nobody has to set it up or copy it.
//!
//! Its certificates name no node, and prove nothing by themselves: the guard also finds their public key in
//! the state.

use std::net::IpAddr;

use aws_lc_rs::digest::{SHA256, digest};
use rcgen::{DnType, Issuer, KeyPair, SanType, SubjectPublicKeyInfo};
use rustls::pki_types::CertificateDer;
use strongroom_values::certificates::PublicKeyHash;
use strongroom_values::ids::{Identity, Invalid, Role};
use x509_parser::prelude::{FromDer as _, X509CertificationRequest};

use super::CLIENT_VALIDITY;
use super::index::IndexRecord;
use super::params::{authority_params, ia5, key_of_seed, leaf_params, random_serial};
use crate::tls::{CertificateFacts, Tls, TlsError, unix_now};

/// The path in the URI of this CA, which tells it from all others.
const MARK_PATH: &str = "enrolled-devices";
/// The end of the year 9999: by RFC 5280 §4.1.2.5, the certificate does not expire.
pub(super) const FOR_EVER: u64 = 253_402_300_799;

/// The CA of enrolled devices.
pub struct DeviceAuthority {
    certificate: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
}

/// The public key in a request for a certificate.
pub struct RequestedKey {
    /// Its hash, as the state has it.
    pub hash: PublicKeyHash,
    info: SubjectPublicKeyInfo,
}

impl DeviceAuthority {
    /// The CA with the private key `seed`. From now on `node` accepts its certificates in handshakes.
    ///
    /// # Errors
    /// [`TlsError::Generate`] for the one seed in four thousand million that is no key of the curve.
    pub fn install(node: &Tls, seed: &[u8; 32]) -> Result<Self, TlsError> {
        let key = key_of_seed(seed)?;
        let cluster = node.identity().cluster;
        let mut params = authority_params(&cluster, 0, FOR_EVER)?;
        params.distinguished_name.push(DnType::CommonName, "Strongroom devices");
        params.subject_alt_names = vec![SanType::URI(ia5(format!("spiffe://{cluster}/{MARK_PATH}"))?)];
        let certificate = params.self_signed(&key).map_err(TlsError::Generate)?.der().clone();
        node.trust().accept_devices_of(&certificate);
        Ok(Self { certificate, issuer: Issuer::new(params, key) })
    }

    /// A certificate of `identity` for `key`, followed by that of this CA. Both are DER.
    pub fn issue(&self, identity: Identity, key: &RequestedKey) -> Result<Vec<Vec<u8>>, TlsError> {
        Ok(vec![issue(identity, &[], key, &self.issuer)?, self.certificate.to_vec()])
    }
}

/// A certificate of `identity` on `hosts` for `key`, DER.
pub(in crate::tls) fn issue(
    identity: Identity,
    hosts: &[String],
    key: &RequestedKey,
    issuer: &Issuer<'_, impl rcgen::SigningKey>,
) -> Result<Vec<u8>, TlsError> {
    let serial = random_serial()?;
    let (not_before, end) = super::Validity::For(CLIENT_VALIDITY).bounds(unix_now());
    // Only its revocation ends a profile. A date would only stop the copy in a browser, which nothing renews.
    let not_after = if matches!(identity.role, Role::Agent | Role::Node) { end } else { FOR_EVER };
    let record = IndexRecord {
        serial: data_encoding::HEXLOWER.encode(&serial),
        identity,
        dns: hosts.iter().filter(|host| host.parse::<IpAddr>().is_err()).cloned().collect(),
        ips: hosts.iter().filter_map(|host| host.parse().ok()).collect(),
        not_before,
        not_after,
        revoked_at: None,
    };
    Ok(leaf_params(&record, &serial)?
        .signed_by(&key.info, issuer)
        .map_err(TlsError::Generate)?
        .der()
        .to_vec())
}

impl RequestedKey {
    /// Reads a request (PKCS#10, DER) and checks its signature. Its names and extensions are ignored.
    pub fn parse(request: &[u8]) -> Result<Self, Invalid> {
        let read = || {
            let (_, request) = X509CertificationRequest::from_der(request).ok()?;
            request.verify_signature().ok()?;
            let der = request.certification_request_info.subject_pki.raw;
            Some(Self { hash: public_key_hash(der), info: SubjectPublicKeyInfo::from_der(der).ok()? })
        };
        read().ok_or_else(|| {
            Invalid::new(
                "request",
                "a certificate signing request (PKCS#10) that is signed with its own ECDSA P-256 key",
            )
        })
    }
}

pub(in crate::tls) fn public_key_hash(der: &[u8]) -> PublicKeyHash {
    digest(&SHA256, der).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// Whether this is the certificate of a [`DeviceAuthority`].
pub(in crate::tls) fn is_device_authority(facts: &CertificateFacts) -> bool {
    let names_agents = |uri: &String| {
        uri.strip_prefix("spiffe://")
            .and_then(|rest| rest.split_once('/'))
            .is_some_and(|(_, path)| path == MARK_PATH)
    };
    facts.is_authority && facts.uris.iter().any(names_agents)
}
