//! Identities and mutual TLS: certificates with SPIFFE identities, reload while in use, and a small built-in
//! CA.
//!
//! A process has one [`Tls`]. Servers [`accept`](Tls::accept) connections with it, callers
//! [`connect`](Tls::connect) with it, and nodes sign receipts with it. Both ends of every connection show a
//! certificate for `spiffe://<cluster>/<role>/<name>`; host names do not matter. Its files may be replaced at
//! any time. [`Tls::watch`] loads the new files if they are valid as a whole, and keeps the old ones
//! otherwise. Connections that live longer are checked again by [`Tls::check`].

mod bundle;
pub mod ca;
mod carried;
mod certificate;
mod computer;
mod credentials;
mod enrolment;
mod error;
mod expiry;
mod files;
mod foreign;
mod held;
mod lists;
mod outbound;
mod peer;
mod preflight;
mod related;
mod replicated;
mod revocation;
mod signature;
mod signer;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod tickets;
mod token;
mod trust;
mod verifier;
mod watch;
mod web;

use std::fmt;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::net::{IpAddr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
pub use bundle::{BundleChange, change_bundle};
pub use carried::{fingerprint, verify_with_carried};
pub use certificate::CertificateFacts;
pub use computer::computer_of;
use credentials::{Acceptor, Credentials, Files};
pub use enrolment::{DeviceKey, EnrolmentKey, pem};
pub(crate) use error::holder;
pub use error::{CertificateFault, TlsError};
pub use expiry::{
    AUTHORITY_EXPIRY_URGENT, AUTHORITY_EXPIRY_WARNING, CertificateExpiry, CertificateKind, EXPIRY_URGENT,
    EXPIRY_URGENT_SHARE, EXPIRY_WARNING, EXPIRY_WARNING_SHARE, Urgency,
};
pub use files::read_private;
pub use foreign::{ForeignAuthority, ForeignDevice};
pub use held::HeldKey;
pub use outbound::{client_connector, connection_error, https_connector};
pub use peer::PeerCertificate;
pub use preflight::CredentialFile;
pub use related::Related;
pub use replicated::Replicated;
pub use revocation::RevocationList;
use rustls::client::{ClientConfig, Resumption};
use rustls::pki_types::ServerName;
pub use signer::Signer;
use strongroom_util::mutex::lock;
use strongroom_util::opaque::OpaqueArc;
use strongroom_values::ids::{Identity, NodeId, Role};
pub use token::Token;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};
pub use trust::{AUTHORITIES_MAX, PathSerials, SigningTime, TrustAnchors};
use verifier::{Expected, PeerVerifier, client_config};
pub use watch::{CredentialsProblem, ReloadFailure};
pub use web::{WebCertificate, WebTls};

use crate::clock::{calendar, unix_now};

/// How long a whole handshake may take.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Those who reveal keys or approve that offer this protocol too. No node selects it, but one in a crowd begins their handshakes first.
pub const DESK_MARK: &[u8] = b"strongroom-desk";
/// A client whose certificate ends within this time resumes no session. A node can tell why it refuses a
/// certificate only in a full handshake.
const RESUMES_UNTIL: Duration = Duration::from_secs(3_600);
/// Most bytes read from a refused client, so that it can read the reason.
const REFUSED_DRAIN_MAX_BYTES: u64 = 256 * 1024;
/// Longest wait for a refused client to hang up.
const REFUSED_DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The credential files of a process, all PEM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsPaths {
    /// The trusted CAs; several while one replaces another.
    pub ca: PathBuf,
    /// The own certificate, followed by intermediate ones if there are any.
    pub cert: PathBuf,
    /// Its private key; a node needs ECDSA P-256. Others must not be able to read it, see
    /// [`private_file`](strongroom_util::private_file).
    pub key: PathBuf,
    /// Revocation lists, any number in one file.
    pub crl: RevocationFile,
}

/// The file of revocation lists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RevocationFile {
    /// There is none: no certificate is known to be revoked.
    None,
    /// This file, which may be missing and may appear later.
    Optional(PathBuf),
    /// This file, which must exist.
    Required(PathBuf),
}

impl RevocationFile {
    /// Its path, if there is one.
    pub fn path(&self) -> Option<&Path> {
        match self {
            Self::None => None,
            Self::Optional(path) | Self::Required(path) => Some(path),
        }
    }

    /// Its content. A link to a missing file is an error, because somebody expects that list to be enforced.
    fn read(&self) -> Result<Option<Vec<u8>>, TlsError> {
        match self {
            Self::Optional(path) if !path.is_symlink() => files::read_if_present(path),
            _ => self.path().map(files::read).transpose(),
        }
    }
}

impl From<Option<PathBuf>> for RevocationFile {
    /// A configured file must exist.
    fn from(path: Option<PathBuf>) -> Self {
        path.map_or(Self::None, Self::Required)
    }
}

impl TlsPaths {
    /// The files of a client's profile: `ca.crt`, `client.crt`, `client.key`, and `crl.pem` once it exists.
    pub fn profile(dir: &Path) -> Self {
        Self::in_directory(dir, ca::FileNames::CLIENT)
    }

    /// The file of CAs that vouch for agents only: `agent-ca.crt` beside the trusted CAs. It may be missing.
    pub fn agent_ca(&self) -> PathBuf {
        self.ca.with_file_name("agent-ca.crt")
    }

    /// The files that `strongroom cert issue` writes to a directory, and `crl.pem` once it exists.
    pub fn in_directory(dir: &Path, names: ca::FileNames) -> Self {
        Self {
            ca: dir.join(ca::CA_CERTIFICATE_FILE),
            cert: dir.join(names.certificate),
            key: dir.join(names.key),
            crl: RevocationFile::Optional(dir.join(ca::CRL_FILE)),
        }
    }
}

/// The node that a connection is meant for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExpectedPeer {
    /// Any node of our cluster.
    AnyNode,
    /// This node of our cluster and no other.
    Node(NodeId),
}

/// The credentials of this process, reloaded while in use. Clones share them.
#[derive(Clone)]
pub struct Tls {
    shared: OpaqueArc<SharedCredentials>,
    handshake_timeout: Duration,
    /// Whether a connection to any node may lead to one of a related cluster.
    reaches_related: bool,
}

struct SharedCredentials {
    paths: TlsPaths,
    current: ArcSwap<Credentials>,
    /// Held during a reload: two at once would use the same generation number.
    reloading: Mutex<()>,
    /// Why the current files are not in use.
    failure: Mutex<Option<ReloadFailure>>,
}

impl Tls {
    /// Reads and checks all files: the key is private and matches the certificate; the certificate carries an
    /// identity, is valid now, is not revoked and leads to a trusted CA.
    pub fn load(paths: TlsPaths) -> Result<Self, TlsError> {
        let files = Files::read(&paths)?;
        Self::of_parts(paths, &files, Replicated::default())
    }

    /// As [`Tls::load`], but shares these credentials, with their sessions, if the files are unchanged and the
    /// certificate has not expired.
    pub fn load_again(&self, paths: TlsPaths) -> Result<Self, TlsError> {
        let files = Files::read(&paths)?;
        let is_same = paths == self.shared.paths && files.digest() == self.shared.current.load().digest;
        if is_same && unix_now() <= self.expires_at() {
            Ok(self.clone())
        } else {
            Self::of_parts(paths, &files, Replicated::default())
        }
    }

    fn of_parts(paths: TlsPaths, files: &Files, replicated: Replicated) -> Result<Self, TlsError> {
        let credentials = Credentials::build(&paths, files, Arc::new(replicated), Related::default(), None)?;
        let current = ArcSwap::from_pointee(credentials);
        let (reloading, failure) = (Mutex::default(), Mutex::default());
        let shared = OpaqueArc::new(SharedCredentials { paths, current, reloading, failure });
        Ok(Self { shared, handshake_timeout: HANDSHAKE_TIMEOUT, reaches_related: false })
    }

    /// Replaces [`HANDSHAKE_TIMEOUT`] as the deadline for handshakes.
    pub fn with_handshake_timeout(self, handshake_timeout: Duration) -> Self {
        Self { handshake_timeout, ..self }
    }

    /// The identity of this process.
    pub fn identity(&self) -> Identity {
        self.shared.current.load().own.identity.clone()
    }

    /// The CAs that this process trusts now.
    pub fn trust(&self) -> Arc<TrustAnchors> {
        self.shared.current.load().trust.clone()
    }

    /// The revocation list in `der`, if a trusted CA has signed it.
    pub fn signed_list(&self, der: &[u8]) -> Option<Arc<RevocationList>> {
        let own_chain: Vec<_> = self.certificates().into_iter().map(Into::into).collect();
        self.trust().signed_list(der, &own_chain)
    }

    /// Whether `list` may revoke a person whom the `earlier` lists of its CA (DER) do not. A CA for devices has no people.
    pub fn may_revoke_person(&self, list: &RevocationList, earlier: &[Vec<u8>]) -> bool {
        !self.trust().is_for_agents(&list.signer)
            && self.signed_list(list.der()).is_some()
            && list.adds_to(&earlier.iter().filter_map(|der| self.signed_list(der)).collect::<Vec<_>>())
    }

    /// Whether the cluster issued the own certificate, and so renews it.
    pub fn is_enrolled(&self) -> bool {
        self.shared.current.load().own.device_key.is_some()
    }

    /// The last second (Unix) in which the own certificate and those above it are valid.
    pub fn expires_at(&self) -> u64 {
        self.shared.current.load().own.expires_at
    }

    /// The first second (Unix) in which the own certificate is valid.
    pub fn not_before(&self) -> u64 {
        self.shared.current.load().own.not_before
    }

    /// The own certificate's serial number, lower-case hexadecimal.
    pub fn serial(&self) -> String {
        self.shared.current.load().own.serial.clone()
    }

    /// Counts reloads. A certificate that was judged under an earlier generation may be judged differently
    /// now.
    pub fn generation(&self) -> u64 {
        self.shared.current.load().generation
    }

    /// The own certificate chain, DER, own first.
    pub fn certificates(&self) -> Vec<Vec<u8>> {
        self.shared.current.load().certificates()
    }

    /// Signs with the private key (ECDSA P-256 with SHA-256, ASN.1). `message` gets the certificates that
    /// belong to the key (DER, own first), so that a reload cannot separate the two. Returns the signature
    /// and those certificates.
    pub fn sign(
        &self,
        message: impl FnOnce(&[Vec<u8>]) -> Vec<u8>,
    ) -> Result<(Vec<u8>, Vec<Vec<u8>>), TlsError> {
        let current = self.shared.current.load();
        let certificates = current.certificates();
        Ok((current.sign(&message(&certificates))?, certificates))
    }

    /// Loads the files now if any has changed and all are valid; returns whether it did.
    ///
    /// # Errors
    /// As [`Tls::load`], or [`TlsError::IdentityChanged`]; the old credentials stay in use.
    pub fn reload(&self) -> Result<bool, TlsError> {
        let _one_at_a_time = lock(&self.shared.reloading);
        let files = self.read_files().inspect_err(|error| self.note_reload(Err(error)))?;
        if files.digest() == self.shared.current.load().digest {
            self.note_reload(Ok(()));
            return Ok(false);
        }
        self.replace_by(&files).map(|()| true)
    }

    /// The files as they are now.
    fn read_files(&self) -> Result<Files, TlsError> {
        let in_use = &self.shared.current.load().files;
        match in_use.certificate {
            Some(_) => Files::read(&self.shared.paths),
            None => Files::with_key(&self.shared.paths, in_use.key.clone()),
        }
    }

    /// Loads `files` if they are valid. The caller holds the lock on reloading.
    fn replace_by(&self, files: &Files) -> Result<(), TlsError> {
        let previous = self.shared.current.load_full();
        let (replicated, related) = (previous.trust.replicated(), previous.related.clone());
        let next = Credentials::build(&self.shared.paths, files, replicated, related, Some(&previous));
        self.note_reload(next.as_ref().map(drop));
        self.shared.current.store(Arc::new(next?));
        Ok(())
    }

    /// Makes the server's side of a handshake. The client must show a certificate of our cluster; the caller
    /// decides what it may do. A refused client gets a TLS alert.
    ///
    /// # Errors
    /// [`TlsError::Peer`], [`TlsError::NoPeerCertificate`], [`TlsError::HandshakeTimeout`] (the deadline
    /// covers the whole handshake), [`TlsError::RefusedByPeer`] if the client refused us,
    /// [`TlsError::Handshake`] otherwise.
    pub async fn accept(
        &self,
        tcp: TcpStream,
    ) -> Result<(server::TlsStream<TcpStream>, PeerCertificate), TlsError> {
        let credentials = self.shared.current.load_full();
        self.accept_by(tcp, credentials.clients.clone(), credentials.generation).await
    }

    /// As [`Tls::accept`], but accepts nodes only.
    ///
    /// # Errors
    /// As [`Tls::accept`]; a client of another role is refused with [`CertificateFault::NotANode`].
    pub async fn accept_node(
        &self,
        tcp: TcpStream,
    ) -> Result<(server::TlsStream<TcpStream>, PeerCertificate), TlsError> {
        let credentials = self.shared.current.load_full();
        self.accept_by(tcp, credentials.nodes.clone(), credentials.generation).await
    }

    async fn accept_by(
        &self,
        tcp: TcpStream,
        Acceptor { config, verifier, tickets }: Acceptor,
        generation: u64,
    ) -> Result<(server::TlsStream<TcpStream>, PeerCertificate), TlsError> {
        let stream = self.handshake(tcp, config.into()).await?;
        let peer = PeerCertificate::judged(stream.get_ref().1, verifier, generation);
        // The refused client has a new ticket by now. Only in a full handshake can it be told why it is refused.
        Ok((stream, peer.inspect_err(|_| tickets.forget())?))
    }

    async fn handshake(
        &self,
        tcp: TcpStream,
        acceptor: TlsAcceptor,
    ) -> Result<server::TlsStream<TcpStream>, TlsError> {
        let deadline = Instant::now() + self.handshake_timeout;
        // Boxed: the state of a handshake is large, and this future is part of its callers' futures.
        match timeout_at(deadline, Box::pin(acceptor.accept(tcp).into_fallible())).await {
            Err(_) => Err(TlsError::HandshakeTimeout { after: self.handshake_timeout }),
            Ok(Err((error, tcp))) => {
                hang_up(tcp, deadline).await;
                Err(TlsError::from_handshake(error))
            }
            Ok(Ok(stream)) => Ok(stream),
        }
    }

    /// Makes the client's side of a handshake, with a node of our cluster (HTTP/2). It ends before the server
    /// has judged our certificate: a refusal comes with the first read, see [`TlsError::refusal_by_peer`].
    pub async fn connect(
        &self,
        tcp: TcpStream,
        expected: ExpectedPeer,
    ) -> Result<(client::TlsStream<TcpStream>, PeerCertificate), TlsError> {
        let credentials = self.shared.current.load_full();
        let expected = match expected {
            ExpectedPeer::AnyNode if self.reaches_related => Expected::RelatedServer,
            expected => Expected::Server(expected),
        };
        let (config, verifier) = connector(&credentials, expected)?;
        // Neither sent nor compared: we identify peers by their SPIFFE ids. But rustls files tickets by this name, so
        // it differs for each address and port.
        let address = BuildHasherDefault::<DefaultHasher>::new().hash_one(tcp.peer_addr().ok());
        let name = ServerName::from(IpAddr::V6(Ipv6Addr::from_bits(address.into())));
        let handshake = Box::pin(TlsConnector::from(config).connect(name, tcp));
        let stream = match tokio::time::timeout(self.handshake_timeout, handshake).await {
            Err(_) => return Err(TlsError::HandshakeTimeout { after: self.handshake_timeout }),
            Ok(outcome) => outcome.map_err(TlsError::from_handshake)?,
        };
        let peer = PeerCertificate::judged(stream.get_ref().1, verifier, credentials.generation)?;
        Ok((stream, peer))
    }

    /// Whether a new connection to `peer` would be made in the same way: its certificate is still good, and our
    /// files are unchanged. Without this, a renewed process would go on with its old certificate on connections
    /// that last.
    pub fn is_current(&self, peer: &PeerCertificate) -> bool {
        peer.connected_under == self.generation() && self.check(peer).is_ok()
    }

    /// Checks the other end of a live connection again: its certificate may have expired, been revoked, or
    /// lost its CA since the handshake. Cheap enough for every request: unless the credentials were reloaded,
    /// it compares two numbers.
    ///
    /// # Errors
    /// [`TlsError::Peer`]: end the connection.
    pub fn check(&self, peer: &PeerCertificate) -> Result<(), TlsError> {
        let current = self.shared.current.load();
        peer.check(&current.trust, &current.own.identity.cluster, current.generation, unix_now())
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Tls({})", self.identity())
    }
}

/// The client's side of a handshake with the `expected` node.
fn connector(
    credentials: &Credentials,
    expected: Expected,
) -> Result<(Arc<ClientConfig>, Arc<PeerVerifier>), TlsError> {
    let resumes = expected == Expected::Server(ExpectedPeer::AnyNode)
        && credentials.own.expires_at > unix_now() + RESUMES_UNTIL.as_secs();
    if let Some(resuming) = credentials.resuming.get().filter(|_| resumes) {
        return Ok(resuming.clone());
    }
    let verifier = Arc::new(node_verifier(credentials, expected));
    let mut config = client_config(&credentials.certified, verifier.clone())?;
    if matches!(credentials.own.identity.role, Role::Helpdesk | Role::HelpdeskAdvanced | Role::Officer) {
        config.alpn_protocols.push(DESK_MARK.to_vec());
    }
    if !resumes {
        return Ok((Arc::new(config), verifier));
    }
    config.resumption = Resumption::default();
    Ok(credentials.resuming.get_or_init(|| (Arc::new(config), verifier)).clone())
}

fn node_verifier(credentials: &Credentials, expected: Expected) -> PeerVerifier {
    let cluster = credentials.own.identity.cluster.clone();
    PeerVerifier::new(credentials.trust.clone(), cluster, expected)
}

/// Ends a refused connection. If it were closed with unread bytes, the kernel would send a reset, which may
/// overtake the alert or make the client's kernel discard it. So the client's bytes are read, within bounds,
/// until it hangs up.
async fn hang_up(mut tcp: TcpStream, deadline: Instant) {
    let drain = async {
        tcp.shutdown().await?;
        tokio::io::copy(&mut tcp.take(REFUSED_DRAIN_MAX_BYTES), &mut tokio::io::sink()).await
    };
    let deadline = deadline.min(Instant::now() + REFUSED_DRAIN_TIMEOUT);
    // The client is refused, whether it hung up in time or not.
    let _ = timeout_at(deadline, drain).await;
}

/// The facts of the certificates in a PEM file, in order. Nothing is verified.
///
/// # Errors
/// [`TlsError::File`], or [`TlsError::Unusable`] if it holds no certificates.
pub fn certificates_in(path: &Path) -> Result<Vec<CertificateFacts>, TlsError> {
    let unusable = |fault: CertificateFault| TlsError::Unusable {
        path: path.to_owned(),
        what: format!("a certificate in the file {fault}"),
    };
    let certificates = credentials::certificates(path, &files::read(path)?)?;
    certificates.iter().map(|der| CertificateFacts::parse(der).map_err(unusable)).collect()
}

#[cfg(test)]
mod tests;
