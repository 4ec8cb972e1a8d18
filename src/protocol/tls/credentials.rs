//! One generation of this process's credentials: read and checked as a whole, and replaced as a whole.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use aws_lc_rs::digest::{Context, SHA256};
use rustls::client::ClientConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::ServerConfig;
use rustls::sign::CertifiedKey;
use rustls::{InconsistentKeys, SignatureScheme};
use strongroom_values::ids::Role;
use zeroize::Zeroizing;

use super::ca::CLUSTER_AUTHORITIES_MAX;
use super::certificate::leaf_facts;
use super::error::{CertificateFault, TlsError};
use super::tickets::TicketKey;
use super::trust::{Purpose, TrustAnchors, Verified};
use super::verifier::{Expected, PeerVerifier, provider, server_config};
use super::{HeldKey, Related, Replicated, TlsPaths, files, pem, unix_now};

/// Most certificates in our own chain.
const CHAIN_MAX: usize = 8;
/// The signature scheme of the private key, in TLS and on receipts.
pub(super) const SIGNATURE_SCHEME: SignatureScheme = SignatureScheme::ECDSA_NISTP256_SHA256;

/// The contents of the files.
#[derive(Clone)]
pub(super) struct Files {
    /// This and the certificate may be missing if the cluster issues the certificate.
    pub(super) ca: Option<Vec<u8>>,
    pub(super) agent_ca: Option<Vec<u8>>,
    pub(super) certificate: Option<Vec<u8>>,
    pub(super) key: Zeroizing<Vec<u8>>,
    /// It takes the place of `key`.
    pub(super) held_key: Option<HeldKey>,
    pub(super) revocation_lists: Option<Vec<u8>>,
}

/// Credentials that belong together.
pub(super) struct Credentials {
    /// The own certificate as last verified.
    pub(super) own: Verified,
    pub(super) certified: Arc<CertifiedKey>,
    pub(super) trust: Arc<TrustAnchors>,
    pub(super) related: Related,
    /// Accepts any client.
    pub(super) clients: Acceptor,
    /// Accepts nodes only.
    pub(super) nodes: Acceptor,
    /// Connects to any node, and keeps the tickets. rustls resumes only with the very same verifier.
    pub(super) resuming: OnceLock<(Arc<ClientConfig>, Arc<PeerVerifier>)>,
    /// What they were built from.
    pub(super) files: Files,
    /// Shows whether the files have changed.
    pub(super) digest: [u8; 32],
    /// Counts reloads.
    pub(super) generation: u64,
    /// A fault of our own certificate that must not keep a new CA bundle or revocation list from taking
    /// effect.
    pub(super) own_fault: Option<CertificateFault>,
}

/// The server's side of handshakes.
#[derive(Clone)]
pub(super) struct Acceptor {
    pub(super) config: Arc<ServerConfig>,
    /// Judges the other side.
    pub(super) verifier: Arc<PeerVerifier>,
    /// Used on the API port only.
    pub(super) tickets: Arc<TicketKey>,
}

impl Acceptor {
    pub(super) fn new(own: &Arc<CertifiedKey>, verifier: Arc<PeerVerifier>) -> Result<Self, TlsError> {
        let tickets = Arc::<TicketKey>::default();
        Ok(Self {
            config: Arc::new(server_config(own, verifier.clone(), tickets.clone())?),
            verifier,
            tickets,
        })
    }
}

impl Files {
    pub(super) fn read(paths: &TlsPaths) -> Result<Self, TlsError> {
        let (ca, certificate) = (Some(files::read(&paths.ca)?), Some(files::read(&paths.cert)?));
        Ok(Self { ca, certificate, ..Self::with_key(paths, files::read_private(&paths.key)?)? })
    }

    /// The files of a node whose `key` is in none, and whose certificate the cluster issues.
    pub(super) fn with_key(paths: &TlsPaths, key: Zeroizing<Vec<u8>>) -> Result<Self, TlsError> {
        Ok(Self {
            ca: files::read_if_present(&paths.ca)?,
            agent_ca: files::read_if_present(&paths.agent_ca())?,
            certificate: None,
            key,
            held_key: None,
            revocation_lists: paths.crl.read()?,
        })
    }

    /// The private key with the certificates in `chain`.
    pub(super) fn certified(&self, paths: &TlsPaths, chain: &[u8]) -> Result<CertifiedKey, TlsError> {
        match &self.held_key {
            Some(held) => held.certified(paths, chain),
            None => key_pair((&paths.cert, chain), (&paths.key, &self.key)),
        }
    }

    /// A digest of the contents, not of the times: a restored or linked file may look old.
    pub(super) fn digest(&self) -> [u8; 32] {
        let mut context = Context::new(&SHA256);
        let (lists, agent_ca) =
            (self.revocation_lists.as_deref(), self.agent_ca.as_deref().unwrap_or_default());
        // A missing file differs from an empty one.
        context.update(&[u8::from(lists.is_some())]);
        let [ca, certificate] = [&self.ca, &self.certificate].map(|file| file.as_deref().unwrap_or_default());
        for content in [ca, certificate, &self.key, lists.unwrap_or_default(), agent_ca] {
            context.update(&(content.len() as u64).to_be_bytes());
            context.update(content);
        }
        let mut digest = [0; 32];
        digest.copy_from_slice(context.finish().as_ref());
        digest
    }
}

impl Credentials {
    /// Checks everything. If the certificate is the same as in the `previous` generation, it may have expired
    /// or been revoked meanwhile: refusing the files for that would keep an old revocation list in force.
    pub(super) fn build(
        paths: &TlsPaths,
        files: &Files,
        replicated: Arc<Replicated>,
        related: Related,
        previous: Option<&Self>,
    ) -> Result<Self, TlsError> {
        let trust = files.ca.as_ref().map(|pem| TrustAnchors::from_pem(&paths.ca, pem)).transpose()?;
        let mut trust = trust.unwrap_or_default().with_replicated(&paths.ca, replicated.clone())?;
        if let Some(pem) = &files.agent_ca {
            trust = trust.with_agent_authorities(&paths.agent_ca(), pem)?;
        }
        let certified = Arc::new(certified_key(paths, files, &replicated)?);
        if let (Some(path), Some(pem)) = (paths.crl.path(), &files.revocation_lists) {
            trust = trust.with_revocation_lists(path, pem, &certified.cert)?;
        }
        if let Some(previous) = previous {
            trust = trust.keeping_lists_of(&previous.trust);
        }
        trust.related = Some(related.trust());
        let trust = Arc::new(trust.with_replicated_lists(&replicated.lists, &certified.cert));
        // An enrolled device has its CA in its chain, and not in the bundle.
        if let [_, issuer] = certified.cert.as_slice() {
            trust.accept_devices_of(issuer);
        }

        let unchanged = previous.filter(|previous| previous.certified.cert == certified.cert);
        let verified = match files.certificate {
            Some(_) => verify_own(&trust, &certified),
            // The node replaces it as soon as it has opened the keyring, so it may have expired.
            None => leaf_facts(&certified.cert).and_then(Verified::unchecked),
        };
        let (own, own_fault) = match (verified, unchanged) {
            (Ok(own), _) => (own, None),
            (Err(fault @ (CertificateFault::Expired { .. } | CertificateFault::Revoked)), Some(previous)) => {
                (previous.own.clone(), Some(fault))
            }
            (Err(fault), _) => return Err(TlsError::Own { path: paths.cert.clone(), fault }),
        };
        if let Some(previous) = previous.map(|previous| &previous.own.identity)
            && *previous != own.identity
        {
            return Err(TlsError::IdentityChanged { from: previous.clone(), to: own.identity });
        }

        let cluster = &own.identity.cluster;
        let acceptor = |expected| {
            let verifier = PeerVerifier::new(trust.clone(), cluster.clone(), expected);
            Acceptor::new(&certified, Arc::new(verifier))
        };
        Ok(Self {
            clients: acceptor(Expected::Client)?,
            nodes: acceptor(Expected::Node)?,
            resuming: OnceLock::new(),
            generation: previous.map_or(0, |previous| previous.generation + 1),
            files: files.clone(),
            digest: files.digest(),
            own,
            certified,
            trust,
            related,
            own_fault,
        })
    }

    /// Signs with the private key: ECDSA P-256 with SHA-256, ASN.1.
    pub(super) fn sign(&self, message: &[u8]) -> Result<Vec<u8>, TlsError> {
        let unfit = || rustls::Error::General("the private key is not an ECDSA P-256 key".to_owned());
        let signer = self.certified.key.choose_scheme(&[SIGNATURE_SCHEME]).ok_or_else(unfit);
        signer.and_then(|signer| signer.sign(message)).map_err(TlsError::Sign)
    }

    /// The chain for a signed statement. That has no room for the links to the cluster's older CAs.
    pub(super) fn certificates(&self) -> Vec<Vec<u8>> {
        let most = if self.files.certificate.is_some() { CHAIN_MAX } else { CLUSTER_AUTHORITIES_MAX };
        self.certified.cert.iter().take(most).map(|der| der.to_vec()).collect()
    }
}

fn certified_key(paths: &TlsPaths, files: &Files, replicated: &Replicated) -> Result<CertifiedKey, TlsError> {
    let certified = match &files.certificate {
        Some(chain) => files.certified(paths, chain)?,
        None => {
            let (own, links) = replicated.own.split_at(replicated.own.len().min(1));
            let mut certified = files.certified(paths, &pem(own))?;
            certified.cert.extend(links.iter().map(|der| der.clone().into()));
            certified
        }
    };
    // Nodes sign receipts, which are verified with this algorithm only.
    let is_node =
        leaf_facts(&certified.cert).is_ok_and(|own| own.identity.is_ok_and(|own| own.role == Role::Node));
    if is_node && certified.key.choose_scheme(&[SIGNATURE_SCHEME]).is_none() {
        let what = "the private key of a node must be an ECDSA key on the curve P-256. Issue the node's \
             certificate again with such a key"
            .to_owned();
        return Err(TlsError::Unusable { path: paths.key.clone(), what });
    }
    Ok(certified)
}

/// A chain of certificates with its private key. Each is given as the path and the content of its file.
pub(super) fn key_pair(
    (cert_path, cert): (&Path, &[u8]),
    (key_path, key): (&Path, &[u8]),
) -> Result<CertifiedKey, TlsError> {
    let chain = certificates(cert_path, cert)?;
    let unusable = |what: String| TlsError::Unusable { path: key_path.to_owned(), what };
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|error| {
        unusable(format!(
            "the file contains no private key in PEM format ({error}). Use an unencrypted key that begins \
             with BEGIN PRIVATE KEY"
        ))
    })?;
    CertifiedKey::from_der(chain, key, provider()).map_err(|error| match error {
        rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => {
            TlsError::KeyMismatch { key: key_path.to_owned(), certificate: cert_path.to_owned() }
        }
        error => unusable(format!(
            "the private key cannot be used ({error}). Issue the certificate again with a new key"
        )),
    })
}

/// The certificates of a PEM file, own first.
pub(super) fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let unusable = |what: String| TlsError::Unusable { path: PathBuf::from(path), what };
    let chain = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>().map_err(|error| {
        unusable(format!(
            "the file is not valid PEM ({error}). Export the certificate again as Base-64 encoded X.509"
        ))
    })?;
    match chain.len() {
        0 => Err(unusable(
            "the file contains no certificate in PEM format (BEGIN CERTIFICATE). Export the certificate \
             as Base-64 encoded X.509"
                .to_owned(),
        )),
        1..=CHAIN_MAX => Ok(chain),
        more => Err(unusable(format!(
            "the file contains {more} certificates, but a chain can have at most {CHAIN_MAX}. Keep \
                 only the certificate and its intermediate CAs"
        ))),
    }
}

/// Verifies the own certificate for its purposes: every process is a client, and a node is a server too.
fn verify_own(trust: &TrustAnchors, certified: &CertifiedKey) -> Result<Verified, CertificateFault> {
    // Checked first: without an identity, other faults say little.
    let identity = leaf_facts(&certified.cert)?.identity;
    let identity = identity.map_err(|invalid| CertificateFault::NoIdentity(invalid.expected))?;
    let now = unix_now();
    if identity.role == Role::Node {
        trust.verify(&certified.cert, Purpose::Server, now)?;
    }
    trust.verify(&certified.cert, Purpose::Client, now)
}
