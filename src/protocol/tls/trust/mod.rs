//! The trusted CAs, and the one function that judges a chain. Their revocation lists are in `lists`.
//!
//! A CA is identified by name and key: after a renewal with a new key, two CAs share a name.

mod lists;

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use strongroom_values::certificates::PublicKeyHash;
use strongroom_values::ids::{DeviceId, Identity, Role};
use webpki::{EndEntityCert, KeyUsage, VerifiedPath};

pub use self::lists::PathSerials;
use super::ca::devices::{is_device_authority, public_key_hash};
use super::ca::is_root_certificate;
use super::certificate::{CertificateFacts, leaf_facts};
use super::error::{CertificateFault, TlsError};
use super::revocation::{Retained, RevocationList};
use super::{Replicated, files};

/// Most CAs in a bundle.
pub const AUTHORITIES_MAX: usize = 64;

/// The trusted CAs with their revocation lists.
#[derive(Default)]
pub struct TrustAnchors {
    authorities: Vec<TrustedCa>,
    anchors: Vec<TrustAnchor<'static>>,
    /// The newest list of each issuer and scope.
    revocation_lists: Vec<Arc<RevocationList>>,
    /// Lists in force that differ from those in the file.
    retained: Vec<Retained>,
    /// The warning about a list that was made after the one in force, with a smaller number.
    misnumbered: Option<String>,
    /// Unknown issuers of lists in the file.
    foreign: Vec<String>,
    /// The CA of enrolled devices, once it is known. All generations of credentials share it.
    devices: Arc<OnceLock<Self>>,
    replicated: Arc<Replicated>,
    /// Judges the nodes of related clusters.
    pub(super) related: Option<Arc<Self>>,
}

/// A CA of the bundle. Its trust anchor is kept apart, because webpki drops the validity of an anchor.
struct TrustedCa {
    certificate: CertificateDer<'static>,
    facts: CertificateFacts,
    /// It vouches for agents only, which may have chosen their own names.
    is_for_agents: bool,
}

/// The facts of a verified chain.
#[derive(Debug, Clone)]
pub(super) struct Verified {
    pub(super) identity: Identity,
    pub(super) serial: String,
    pub(super) not_before: u64,
    pub(super) not_after: u64,
    /// The last second (Unix) in which the whole path, CA included, is valid.
    pub(super) expires_at: u64,
    /// The public key, if the CA of enrolled devices issued the certificate.
    pub(super) device_key: Option<PublicKeyHash>,
    /// The id of the device, if that CA or one for agents only issued it.
    pub(super) device: Option<DeviceId>,
    /// Whether it counts only as a node of a related cluster.
    pub(super) is_related: bool,
}

impl Verified {
    /// The facts of a certificate whose CA does not matter.
    pub(super) fn unchecked(facts: CertificateFacts) -> Result<Self, CertificateFault> {
        let CertificateFacts { identity, serial, not_before, not_after, .. } = facts;
        let identity = identity.map_err(|invalid| CertificateFault::NoIdentity(invalid.expected))?;
        Ok(Self {
            identity,
            serial,
            not_before,
            not_after,
            expires_at: not_after,
            device_key: None,
            device: None,
            is_related: false,
        })
    }
}

/// The facts of the path above a verified certificate.
pub(super) struct PathFacts {
    /// Its last valid second (Unix).
    pub(super) expires_at: u64,
    /// The role that its CA vouches for, unless it does for all.
    pub(super) only_role: Option<Role>,
    pub(super) serials: PathSerials,
}

/// When a statement was signed, as far as is known. In Unix seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SigningTime {
    /// At this time.
    At(u64),
    /// At this time or later.
    NotBefore(u64),
}

/// The purpose that a certificate must allow (extended key usage).
#[derive(Debug, Clone, Copy)]
pub(super) enum Purpose {
    Client,
    Server,
}

impl TrustAnchors {
    /// The CAs of a PEM file, without revocation lists: enough to verify signatures offline.
    ///
    /// # Errors
    /// [`TlsError::File`] if it cannot be read, [`TlsError::Unusable`] if it does not hold CA certificates.
    pub fn from_pem_file(path: &Path) -> Result<Self, TlsError> {
        Self::from_pem(path, &files::read(path)?)
    }

    /// Adds the CAs of another PEM file, if it exists.
    ///
    /// # Errors
    /// As [`TrustAnchors::from_pem_file`].
    pub fn with_pem_file(mut self, path: &Path) -> Result<Self, TlsError> {
        if let Some(pem) = files::read_if_present(path)? {
            let more = Self::from_pem(path, &pem)?;
            self.anchors.extend(more.anchors);
            self.authorities.extend(more.authorities);
        }
        Ok(self)
    }

    /// The facts in the CAs' certificates, in the order of the bundle.
    pub fn authorities(&self) -> impl Iterator<Item = &CertificateFacts> {
        self.authorities.iter().map(|authority| &authority.facts)
    }

    /// As [`TrustAnchors::from_pem_file`], but from the content; `path` is for errors.
    pub(super) fn from_pem(path: &Path, pem: &[u8]) -> Result<Self, TlsError> {
        let unusable = |what: String| TlsError::Unusable { path: path.to_owned(), what };
        let mut trust = Self::default();
        for certificate in CertificateDer::pem_slice_iter(pem) {
            let certificate = certificate.map_err(|error| {
                unusable(format!(
                    "the file is not valid PEM ({error}). Export the CA certificate again as Base-64 encoded \
                 X.509"
                ))
            })?;
            trust.add(certificate).map_err(unusable)?;
        }
        // In a bundle it could vouch for any role, and every node has its key.
        if trust.authorities().any(is_device_authority) {
            return Err(unusable(
                "the file contains the cluster's internal CA for enrolled devices, which must not be in a \
                 trust bundle. Remove that certificate (Strongroom devices) from the file"
                    .to_owned(),
            ));
        }
        match trust.anchors.len() {
            0 => Err(unusable(
                "the file contains no CA certificate in PEM format (BEGIN CERTIFICATE). Export the CA \
                 certificate as Base-64 encoded X.509"
                    .to_owned(),
            )),
            1..=AUTHORITIES_MAX => Ok(trust),
            more => Err(unusable(format!(
                "the file contains {more} CA certificates, but at most {AUTHORITIES_MAX} are \
                     accepted. Remove the ones that are no longer needed"
            ))),
        }
    }

    /// Trust in those of `authorities` (DER) that are usable, and in the keys of `replicated`.
    pub(super) fn of(authorities: &[Vec<u8>], replicated: Replicated) -> Self {
        let mut trust = Self { replicated: Arc::new(replicated), ..Self::default() };
        authorities.iter().for_each(|der| drop(trust.add(der.clone().into())));
        trust
    }

    /// Adds the cluster's CA and its known keys. A former CA or a root does not count, even if the bundle has it.
    pub(super) fn with_replicated(self, path: &Path, replicated: Arc<Replicated>) -> Result<Self, TlsError> {
        let Some(current) = &replicated.authority else { return Ok(Self { replicated, ..self }) };
        let mut trust = Self { replicated: replicated.clone(), ..Self::default() };
        let others = self.authorities.into_iter().map(|authority| authority.certificate);
        let others =
            others.filter(|der| **der != **current && !replicated.former_authorities.contains(&der.to_vec()));
        for certificate in others.filter(|der| !is_root_certificate(der)).chain([current.clone().into()]) {
            trust.add(certificate).map_err(|what| TlsError::Unusable { path: path.to_owned(), what })?;
        }
        Ok(trust)
    }

    /// What the cluster's state has added.
    pub fn replicated(&self) -> Arc<Replicated> {
        self.replicated.clone()
    }

    /// Whether this is the cluster's own CA.
    fn is_of_cluster(&self, authority: &TrustedCa) -> bool {
        self.replicated.authority.as_deref() == Some(&*authority.certificate)
    }

    /// Adds the CAs of a PEM file, which may vouch for agents only.
    pub(super) fn with_agent_authorities(mut self, path: &Path, pem: &[u8]) -> Result<Self, TlsError> {
        let more = Self::from_pem(path, pem)?;
        for (anchor, authority) in more.anchors.into_iter().zip(more.authorities) {
            let mut known = self.anchors.iter().zip(&self.authorities);
            if known.any(|(other, ca)| !ca.is_for_agents && is_same_authority(other, &anchor)) {
                let what = format!(
                    "the CA {} is also in the main trust bundle (ca.crt), where it is trusted for every \
                     role. To trust it only for agents, remove it from there",
                    authority.facts.subject
                );
                return Err(TlsError::Unusable { path: path.to_owned(), what });
            }
            self.anchors.push(anchor);
            self.authorities.push(TrustedCa { is_for_agents: true, ..authority });
        }
        Ok(self)
    }

    fn add(&mut self, certificate: CertificateDer<'static>) -> Result<(), String> {
        let facts = CertificateFacts::parse(&certificate)
            .map_err(|fault| format!("a certificate in the file {fault}"))?;
        if !facts.is_authority {
            return Err(format!(
                "the certificate of {} is not a CA certificate. Use the certificate of the CA that issued \
                 it",
                facts.subject
            ));
        }
        let anchor = webpki::anchor_from_trusted_cert(&certificate)
            .map_err(|error| {
                format!(
                    "the CA certificate of {} cannot be used ({error}). Export it from the CA again",
                    facts.subject
                )
            })?
            .to_owned();
        self.anchors.push(anchor);
        self.authorities.push(TrustedCa { certificate, facts, is_for_agents: false });
        Ok(())
    }

    /// Accepts agents with certificates of `authority`, if that is the first CA of enrolled devices to be given.
    pub(super) fn accept_devices_of(&self, authority: &CertificateDer<'static>) {
        let mut devices = Self::default();
        if devices.add(authority.clone()).is_ok() && devices.authorities().all(is_device_authority) {
            self.devices.get_or_init(|| devices);
        }
    }

    /// Whether `chain` is that of an agent or a person, from the CA of enrolled devices. Its validity is left to the guard:
    /// a laptop that lay in a drawer for a year must be able to connect and renew.
    fn is_of_device(&self, chain: &[CertificateDer<'_>], leaf: &CertificateFacts, purpose: Purpose) -> bool {
        leaf.identity.as_ref().is_ok_and(|identity| identity.role != Role::Node)
            && self
                .devices
                .get()
                .is_some_and(|devices| devices.verify_path(&chain[..1], purpose, leaf.not_before).is_ok())
    }

    /// Verifies a signature (ECDSA P-256 with SHA-256) offline: the certificate's key made it, and the chain
    /// leads to a CA of the bundle and was valid at the time of signing. If that time is not known exactly,
    /// the certificate may be younger than the earliest one, but must not have ended before it.
    /// `certificates` is DER, the signer's own first. Returns the signer.
    ///
    /// # Errors
    /// [`TlsError::Peer`] if the chain is not acceptable, [`TlsError::Signature`] if the signature is not.
    pub fn verify_signed(
        &self,
        certificates: &[Vec<u8>],
        message: &[u8],
        signature: &[u8],
        time: impl Into<SigningTime>,
    ) -> Result<Identity, TlsError> {
        let chain: Vec<_> = certificates.iter().map(|der| CertificateDer::from(der.as_slice())).collect();
        let at = match time.into() {
            SigningTime::At(at) => at,
            SigningTime::NotBefore(earliest) => {
                earliest.max(leaf_facts(&chain).map_err(TlsError::Peer)?.not_before)
            }
        };
        let verified = self.verify(&chain, Purpose::Client, at).map_err(TlsError::Peer)?;
        let leaf = EndEntityCert::try_from(&chain[0]).map_err(TlsError::Signature)?;
        leaf.verify_signature(webpki::aws_lc_rs::ECDSA_P256_SHA256, message, signature)
            .map_err(TlsError::Signature)?;
        Ok(verified.identity)
    }

    /// Judges a chain (own certificate first) at a given time, including revocation.
    pub(super) fn verify(
        &self,
        chain: &[CertificateDer<'_>],
        purpose: Purpose,
        now: u64,
    ) -> Result<Verified, CertificateFault> {
        let facts = leaf_facts(chain)?;
        let key = public_key_hash(&facts.public_key);
        let is_known = facts.identity.as_ref().is_ok_and(|identity| self.replicated.knows(identity, &key));
        if is_known || self.is_of_device(chain, &facts, purpose) {
            let verified = Verified::unchecked(facts)?;
            let role = verified.identity.role;
            return Ok(Verified {
                expires_at: u64::MAX,
                device_key: (role != Role::Node).then_some(key),
                device: (role == Role::Agent).then(|| DeviceId::of(&key)),
                ..verified
            });
        }
        let path = self.verify_path(chain, purpose, now).map_err(|error| fault(error, &facts, now))?;
        let verified = Verified::unchecked(facts)?;
        if path.only_role.is_some_and(|role| role != verified.identity.role) {
            return Err(CertificateFault::UnknownAuthority);
        }
        Ok(Verified {
            expires_at: path.expires_at.min(verified.not_after),
            device: (path.only_role == Some(Role::Agent)).then(|| DeviceId::of(&key)),
            ..verified
        })
    }

    /// Verifies a chain.
    pub(super) fn verify_path(
        &self,
        chain: &[CertificateDer<'_>],
        purpose: Purpose,
        now: u64,
    ) -> Result<PathFacts, webpki::Error> {
        let (leaf, intermediates) = chain.split_first().ok_or(webpki::Error::BadDer)?;
        let leaf = EndEntityCert::try_from(leaf)?;
        let usage = match purpose {
            Purpose::Client => KeyUsage::client_auth(),
            Purpose::Server => KeyUsage::server_auth(),
        };
        let acceptable = |path: &VerifiedPath<'_>| {
            self.check_authority(path, now)?;
            if self.revokes(&PathSerials::of(path)?) { Err(webpki::Error::CertRevoked) } else { Ok(()) }
        };
        let path = leaf.verify_for_usage(
            supported_algorithms().all,
            &self.anchors,
            intermediates,
            unix_time(now),
            usage,
            // webpki would only use the first matching list, and verify its signature in every handshake.
            None,
            Some(&acceptable),
        )?;
        let valid = self.authorities_of(&path).filter(|facts| facts.is_valid_at(now));
        let authority = valid.map(|facts| facts.not_after).max().unwrap_or(0);
        let intermediates = path.intermediate_certificates().map(|certificate| {
            CertificateFacts::parse(&certificate.der()).map_or(0, |facts| facts.not_after)
        });
        let authorities = self.anchors.iter().zip(&self.authorities);
        let only_role =
            authorities.filter(|(anchor, _)| is_same_authority(anchor, path.anchor())).find_map(|(_, ca)| {
                ca.is_for_agents.then_some(Role::Agent).or(self.is_of_cluster(ca).then_some(Role::Node))
            });
        Ok(PathFacts {
            expires_at: intermediates.fold(authority, u64::min),
            only_role,
            serials: PathSerials::of(&path)?,
        })
    }

    /// Checks the validity of the CA itself, which webpki ignores.
    fn check_authority(&self, path: &VerifiedPath<'_>, now: u64) -> Result<(), webpki::Error> {
        if self.authorities_of(path).any(|facts| facts.is_valid_at(now)) {
            return Ok(());
        }
        let not_after = self.authorities_of(path).map(|facts| facts.not_after).max().unwrap_or(0);
        // If several CAs of one name are refused, webpki returns only one reason, and prefers this one.
        Err(webpki::Error::CertExpired { time: unix_time(now), not_after: unix_time(not_after) })
    }

    /// The certificates of the CA that a path leads to. There are several if the CA was renewed with the same
    /// key.
    fn authorities_of<'a>(
        &'a self,
        path: &'a VerifiedPath<'_>,
    ) -> impl Iterator<Item = &'a CertificateFacts> {
        let candidates = self.anchors.iter().zip(&self.authorities);
        let same = candidates.filter(|(anchor, _)| is_same_authority(anchor, path.anchor()));
        same.map(|(_, authority)| &authority.facts)
    }

    /// The names of the anchors. A server sends them as a hint to its clients.
    pub(super) fn subjects(&self) -> Vec<rustls::DistinguishedName> {
        let anchors = [self].into_iter().chain(self.devices.get()).flat_map(|trust| &trust.anchors);
        anchors.map(|anchor| rustls::DistinguishedName::in_sequence(&anchor.subject)).collect()
    }

    /// Whether `certificate` is one of the CAs.
    pub(super) fn holds(&self, certificate: &CertificateDer<'_>) -> bool {
        self.authorities.iter().any(|authority| authority.certificate == *certificate)
    }

    /// The CAs' certificates, DER, in the order of the bundle. Those for agents only are left out: devices get this list
    /// to check nodes with.
    pub fn certificates(&self) -> impl Iterator<Item = &CertificateDer<'static>> {
        self.authorities
            .iter()
            .filter(|authority| !authority.is_for_agents)
            .map(|authority| &authority.certificate)
    }
}

/// The algorithms that certificates may be signed with.
pub(super) fn supported_algorithms() -> WebPkiSupportedAlgorithms {
    super::verifier::provider().signature_verification_algorithms
}

/// Whether two anchors are the same CA. A renewal may keep name and key, or the name alone.
pub(super) fn is_same_authority(one: &TrustAnchor<'_>, other: &TrustAnchor<'_>) -> bool {
    one.subject == other.subject && one.subject_public_key_info == other.subject_public_key_info
}

fn unix_time(seconds: u64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(seconds))
}

pub(super) fn fault(error: webpki::Error, leaf: &CertificateFacts, now: u64) -> CertificateFault {
    match error {
        webpki::Error::BadDer | webpki::Error::BadDerTime => CertificateFault::Malformed(error.to_string()),
        // The error may concern the leaf or a CA above it.
        webpki::Error::CertExpired { .. } if leaf.not_after < now => {
            CertificateFault::Expired { since: leaf.not_after }
        }
        webpki::Error::CertNotValidYet { .. } if leaf.not_before > now => {
            CertificateFault::NotYetValid { until: leaf.not_before }
        }
        webpki::Error::CertExpired { .. }
        | webpki::Error::CertNotValidYet { .. }
        | webpki::Error::InvalidCertValidity => CertificateFault::AuthorityExpired,
        webpki::Error::CertRevoked => CertificateFault::Revoked,
        webpki::Error::RequiredEkuNotFoundContext(_) => CertificateFault::WrongPurpose,
        // A CA with the right name but another key is unknown too.
        webpki::Error::UnknownIssuer | webpki::Error::InvalidSignatureForPublicKey => {
            CertificateFault::UnknownAuthority
        }
        error => CertificateFault::Unacceptable(error),
    }
}
