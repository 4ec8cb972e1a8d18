//! Computer certificates, as AD CS issues them to the members of a domain: one DNS name, and no identity.
//!
//! From a CA for agents only, such a certificate enrols the machine of that name. In a
//! handshake it counts like the certificate of an enrolment key: as an agent whose key pair is not enrolled.

use std::sync::{Arc, Mutex, OnceLock};

use arc_swap::ArcSwap;
use rustls::pki_types::CertificateDer;
use strongroom_util::opaque::OpaqueArc;
use strongroom_values::certificates::{CERTIFICATE_NAME_MAX_BYTES, ComputerCertificate};
use strongroom_values::ids::{ClusterName, DeviceId, Identity, MachineId, Role, Timestamp};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::ca::devices::public_key_hash;
use super::certificate::{CertificateFacts, is_spiffe, leaf_facts};
use super::credentials::{Acceptor, Credentials, Files};
use super::revocation::shortened;
use super::trust::{TrustAnchors, Verified};
use super::verifier::{Expected, PeerVerifier};
use super::{CertificateFault, HANDSHAKE_TIMEOUT, HeldKey, SharedCredentials, Tls, TlsError, TlsPaths};

impl Tls {
    /// The credentials with which a computer enrols. Only the nodes judge its certificate, so `paths.ca` needs just their
    /// CAs. The name of the cluster is taken from those.
    ///
    /// # Errors
    /// As [`Tls::load`]; [`TlsError::Unusable`] if it is no computer certificate, or the CAs name no cluster.
    pub fn of_computer(paths: TlsPaths) -> Result<Self, TlsError> {
        let files = Files::read(&paths)?;
        Self::of_computer_files(paths, files)
    }

    /// As [`Tls::of_computer`], with the contents of the files `ca` and `cert` (PEM) and a key that the system holds.
    /// Errors call the three by `names`.
    pub fn of_held_computer(
        names: TlsPaths,
        ca: Vec<u8>,
        cert: Vec<u8>,
        key: &HeldKey,
    ) -> Result<Self, TlsError> {
        Self::of_computer_files(names, key.files(ca, cert))
    }

    fn of_computer_files(paths: TlsPaths, files: Files) -> Result<Self, TlsError> {
        let trust = Arc::new(TrustAnchors::from_pem(&paths.ca, files.ca.as_deref().unwrap_or_default())?);
        let certified = Arc::new(files.certified(&paths, files.certificate.as_deref().unwrap_or_default())?);
        let own_fault = |fault| TlsError::Own { path: paths.cert.clone(), fault };
        let facts = leaf_facts(&certified.cert).map_err(own_fault)?;
        let computer = read(&facts).ok_or_else(|| TlsError::Unusable {
            path: paths.cert.clone(),
            what: "this is not a usable computer certificate. Use one with exactly one DNS name, fully \
                 qualified and at most 63 characters long"
                .to_owned(),
        })?;
        let uris = trust.authorities().flat_map(|authority| &authority.uris);
        let cluster = uris.filter_map(|uri| uri.strip_prefix("spiffe://")).find_map(|name| name.parse().ok());
        let cluster: ClusterName = cluster.ok_or_else(|| TlsError::Unusable {
            path: paths.ca.clone(),
            what: "none of the CAs in this file names a Strongroom cluster (URI spiffe://CLUSTER). Enrol \
                 this computer with an enrolment key instead"
                .to_owned(),
        })?;
        let own = verified(&certified.cert, computer, &cluster, facts.not_after).map_err(own_fault)?;
        let nodes =
            Acceptor::new(&certified, Arc::new(PeerVerifier::new(trust.clone(), cluster, Expected::Node)))?;
        let credentials = Credentials {
            clients: nodes.clone(),
            nodes,
            resuming: OnceLock::new(),
            generation: 0,
            digest: files.digest(),
            files,
            own,
            certified,
            trust,
            related: Default::default(),
            own_fault: None,
        };
        let (current, reloading, failure) =
            (ArcSwap::from_pointee(credentials), Mutex::default(), Mutex::default());
        let shared = OpaqueArc::new(SharedCredentials { paths, current, reloading, failure });
        Ok(Self { shared, handshake_timeout: HANDSHAKE_TIMEOUT, reaches_related: false })
    }
}

/// The computer that `certificate` (DER) could enrol, if it is fit for client authentication. Nothing is verified.
pub fn computer_of(certificate: &[u8]) -> Option<MachineId> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let is_client = parsed.extended_key_usage().ok()?.is_none_or(|usage| usage.value.client_auth);
    Some(read(&CertificateFacts::parse(certificate).ok()?).filter(|_| is_client)?.machine)
}

/// The computer that a certificate names. The subject does not count: that of a user's certificate may look like any
/// name. Certificates with several names or a wildcard are those of servers.
pub(super) fn read(facts: &CertificateFacts) -> Option<ComputerCertificate> {
    let [name] = facts.dns.as_slice() else { return None };
    let machine = MachineId::try_from(name.clone()).ok()?;
    let is_computer = machine.is_plain() && !machine.parts().1.is_empty() && !machine.is_stand_in();
    (is_computer && !facts.uris.iter().any(|uri| is_spiffe(uri))).then(|| ComputerCertificate {
        machine,
        holder: DeviceId::of(&public_key_hash(&facts.public_key)),
        issued_at: Timestamp(facts.not_before.saturating_mul(1_000)),
        name: shortened(format!("{} of {}", facts.serial, facts.issuer), CERTIFICATE_NAME_MAX_BYTES),
    })
}

/// The holder of `chain`, which has the certificate of `computer`, as a client of `cluster`.
pub(super) fn verified(
    chain: &[CertificateDer<'_>],
    computer: ComputerCertificate,
    cluster: &ClusterName,
    expires_at: u64,
) -> Result<Verified, CertificateFault> {
    let (facts, ComputerCertificate { machine, holder, .. }) = (leaf_facts(chain)?, computer);
    Ok(Verified {
        identity: Identity::new(cluster.clone(), Role::Agent, machine.as_str())
            .map_err(|invalid| CertificateFault::NoIdentity(invalid.expected))?,
        serial: facts.serial,
        not_before: facts.not_before,
        not_after: facts.not_after,
        expires_at,
        device_key: Some(public_key_hash(&facts.public_key)),
        device: Some(holder),
        is_related: false,
    })
}
