//! The rules of a handshake, for rustls.
//!
//! TLS 1.3 only: all our clients speak it, and it hides the client's certificate. The web port also takes TLS
//! 1.2, the newest that Windows 10 has.
//!
//! Clients of the API may resume a session, which saves both ends a signature and its check. The ticket holds the
//! certificates, and they are judged again after every handshake. A reload replaces the [key](super::tickets) of the
//! tickets. There is no early data, and other ports resume nothing.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ClientConfig, Resumption};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, ServerConfig};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{DigitallySignedStruct, DistinguishedName, SignatureScheme};
use strongroom_util::mutex::lock;
use strongroom_values::certificates::ComputerCertificate;
use strongroom_values::ids::{ClusterName, Role};

use super::certificate::leaf_facts;
use super::error::{CertificateFault, TlsError};
use super::tickets::TicketKey;
use super::trust::{Purpose, TrustAnchors, Verified, supported_algorithms};
use super::{ExpectedPeer, ForeignDevice, computer};

/// The protocols of a server, the preferred one first.
const SERVER_PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];
/// The protocol of the web port.
const WEB_PROTOCOL: &[u8] = b"http/1.1";
/// The protocol of our client.
const CLIENT_PROTOCOL: &[u8] = b"h2";

/// Verdicts that wait for the end of their handshakes. Beyond that, a chain is judged twice.
const VERDICTS_MAX: usize = 64;

/// The expected peer of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Expected {
    /// Any client of our cluster. What it may do is decided for each request.
    Client,
    /// On the web port: any client of our cluster, or somebody without a certificate.
    Visitor,
    /// A client that is a node of our cluster, or of a related one.
    Node,
    /// A server that is a node of our cluster.
    Server(ExpectedPeer),
    /// A server that is a node of our cluster, or of a related one.
    RelatedServer,
}

/// Judges the certificate of the other side.
pub(super) struct PeerVerifier {
    trust: Arc<TrustAnchors>,
    cluster: ClusterName,
    expected: Expected,
    hints: Vec<DistinguishedName>,
    /// The organisation's own CAs for devices. Only the web port has them.
    foreign: Option<Arc<TrustAnchors>>,
    /// Chains that were accepted in a handshake, and in which second. rustls keeps nothing of a verdict.
    verdicts: Mutex<VecDeque<(Vec<CertificateDer<'static>>, u64, Verified)>>,
}

impl PeerVerifier {
    pub(super) fn new(trust: Arc<TrustAnchors>, cluster: ClusterName, expected: Expected) -> Self {
        let hints = trust.subjects();
        Self { trust, cluster, expected, hints, foreign: None, verdicts: Mutex::default() }
    }

    /// Also lets the devices of these CAs complete a handshake. [`PeerVerifier::judge`] still refuses them.
    pub(super) fn with_foreign(mut self, foreign: Option<Arc<TrustAnchors>>) -> Self {
        self.hints.extend(foreign.iter().flat_map(|trust| trust.subjects()));
        Self { foreign, ..self }
    }

    /// As [`ForeignDevice::judge`], and also for a computer certificate of a CA for agents only. `None` except on the web
    /// port.
    pub(super) fn judge_foreign(
        &self,
        chain: &[CertificateDer<'_>],
        now: u64,
    ) -> Option<Result<ForeignDevice, CertificateFault>> {
        if self.expected != Expected::Visitor {
            return None;
        }
        let by_device_ca =
            self.foreign.as_ref().and_then(|foreign| ForeignDevice::judge(foreign, chain, now));
        let Some((computer, _)) = self.computer(chain, now) else { return by_device_ca };
        // If both files have the CA, the lists of both count.
        let device = match by_device_ca {
            Some(Err(CertificateFault::Revoked)) => return Some(Err(CertificateFault::Revoked)),
            Some(Ok(device)) => device,
            _ => ForeignDevice { names: Vec::new(), id: computer.holder, computer: None, may_enrol: false },
        };
        Some(Ok(ForeignDevice { computer: Some(computer), may_enrol: true, ..device }))
    }

    /// The computer certificate in `chain` and its last valid second, if a CA for agents only vouches for it.
    fn computer(&self, chain: &[CertificateDer<'_>], now: u64) -> Option<(ComputerCertificate, u64)> {
        let facts = leaf_facts(chain).ok()?;
        let computer = computer::read(&facts)?;
        let path = self.trust.verify_path(chain, Purpose::Client, now).ok()?;
        (path.only_role == Some(Role::Agent)).then_some((computer, path.expires_at.min(facts.not_after)))
    }

    /// Whether the web port takes `chain` for no certificate, in spite of `fault`. A browser shows a person's certificate
    /// unasked, and could otherwise not even reach the other ways to sign in. Programs still get the reason as an alert.
    pub(super) fn ignores(&self, chain: &[CertificateDer<'_>], fault: &CertificateFault) -> bool {
        use CertificateFault::{AuthorityExpired, Expired, NotYetValid, Revoked};
        let role = || leaf_facts(chain).ok()?.identity.ok().map(|identity| identity.role);
        self.expected == Expected::Visitor
            && matches!(fault, Expired { .. } | NotYetValid { .. } | AuthorityExpired | Revoked)
            && role().is_some_and(|role| !matches!(role, Role::Agent | Role::Importer | Role::Node))
    }

    /// The same expectation under other credentials.
    pub(super) fn under(&self, trust: Arc<TrustAnchors>, cluster: ClusterName) -> Self {
        Self::new(trust, cluster, self.expected)
    }

    /// Checks the chain, revocation, the cluster, and that this is the expected peer.
    pub(super) fn judge(&self, chain: &[CertificateDer<'_>], now: u64) -> Result<Verified, CertificateFault> {
        let purpose = match self.expected {
            Expected::Client | Expected::Node | Expected::Visitor => Purpose::Client,
            Expected::Server(_) | Expected::RelatedServer => Purpose::Server,
        };
        let verified = match self.trust.verify(chain, purpose, now) {
            Err(fault @ CertificateFault::NoIdentity(_)) if self.expected == Expected::Client => {
                let Some((computer, expires_at)) = self.computer(chain, now) else { return Err(fault) };
                computer::verified(chain, computer, &self.cluster, expires_at)?
            }
            Err(fault)
                if fault != CertificateFault::Revoked
                    && matches!(self.expected, Expected::Node | Expected::RelatedServer) =>
            {
                let related =
                    self.trust.related.as_ref().and_then(|trust| trust.verify(chain, purpose, now).ok());
                Verified { is_related: true, ..related.ok_or(fault)? }
            }
            verified => verified?,
        };
        let found = &verified.identity;
        if found.cluster != self.cluster {
            return Err(CertificateFault::OtherCluster {
                found: found.clone(),
                expected: self.cluster.clone(),
            });
        }
        if !matches!(self.expected, Expected::Client | Expected::Visitor) && found.role != Role::Node {
            return Err(CertificateFault::NotANode { found: found.clone() });
        }
        if let Expected::Server(ExpectedPeer::Node(meant)) = self.expected
            && found.node_id() != Some(meant)
        {
            return Err(CertificateFault::OtherNode { found: found.clone(), meant });
        }
        Ok(verified)
    }

    /// As [`PeerVerifier::judge`], but takes the verdict of the handshake if that is of the same second.
    pub(super) fn judge_once(
        &self,
        chain: &[CertificateDer<'_>],
        now: u64,
    ) -> Result<Verified, CertificateFault> {
        let mut verdicts = lock(&self.verdicts);
        let place = verdicts.iter().position(|(judged, at, _)| *at == now && judged == chain);
        let verdict = place.and_then(|place| verdicts.remove(place));
        drop(verdicts);
        verdict.map_or_else(|| self.judge(chain, now), |(.., verified)| Ok(verified))
    }

    fn judge_for_rustls(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        let chain: Vec<_> = std::iter::once(own).chain(others).map(|der| der.clone().into_owned()).collect();
        let judged = match self.judge_foreign(&chain, now.as_secs()) {
            Some(device) => device.map(drop),
            None => match self.judge(&chain, now.as_secs()) {
                Ok(verified) => {
                    let mut verdicts = lock(&self.verdicts);
                    verdicts.truncate(VERDICTS_MAX - 1);
                    verdicts.push_front((chain, now.as_secs(), verified));
                    Ok(())
                }
                // It has no verdict, so it is judged again after the handshake.
                Err(fault) if self.ignores(&chain, &fault) => Ok(()),
                Err(fault) => Err(fault),
            },
        };
        judged.map_err(|fault| fault.to_rustls(now.as_secs()))
    }
}

impl fmt::Debug for PeerVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PeerVerifier({}, {:?})", self.cluster, self.expected)
    }
}

/// The methods that both traits of rustls have in common.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            rustls::crypto::verify_tls12_signature(message, certificate, signed, &supported_algorithms())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            rustls::crypto::verify_tls13_signature(message, certificate, signed, &supported_algorithms())
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            supported_algorithms().supported_schemes()
        }
    };
}
pub(super) use verify_signatures;

impl ClientCertVerifier for PeerVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.expected != Expected::Visitor
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.judge_for_rustls(own, others, now).map(|()| ClientCertVerified::assertion())
    }

    verify_signatures!();
}

impl ServerCertVerifier for PeerVerifier {
    /// Ignores the host name: a node is identified by its SPIFFE id, whatever its address.
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.judge_for_rustls(own, others, now).map(|()| ServerCertVerified::assertion())
    }

    verify_signatures!();
}

/// The cryptography of every connection: aws-lc-rs.
pub(super) fn provider() -> &'static Arc<CryptoProvider> {
    static PROVIDER: std::sync::OnceLock<Arc<CryptoProvider>> = std::sync::OnceLock::new();
    PROVIDER.get_or_init(|| Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
}

pub(super) fn server_config(
    own: &Arc<CertifiedKey>,
    verifier: Arc<PeerVerifier>,
    tickets: Arc<TicketKey>,
) -> Result<ServerConfig, TlsError> {
    let (versions, protocols): (&[_], &[_]) = match verifier.expected {
        Expected::Visitor => (&[&TLS13, &TLS12], &[WEB_PROTOCOL]),
        _ => (&[&TLS13], &SERVER_PROTOCOLS),
    };
    let resumes = verifier.expected == Expected::Client;
    let mut config = ServerConfig::builder_with_provider(provider().clone())
        .with_protocol_versions(versions)
        .map_err(TlsError::Unconfigurable)?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(own.clone())));
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
    config.require_ems = true;
    config.send_tls13_tickets = usize::from(resumes);
    if resumes {
        config.ticketer = tickets;
    }
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.max_early_data_size = 0;
    Ok(config)
}

pub(super) fn client_config(
    own: &Arc<CertifiedKey>,
    verifier: Arc<PeerVerifier>,
) -> Result<ClientConfig, TlsError> {
    let mut config = ClientConfig::builder_with_provider(provider().clone())
        .with_protocol_versions(&[&TLS13])
        .map_err(TlsError::Unconfigurable)?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own.clone())));
    config.alpn_protocols = vec![CLIENT_PROTOCOL.to_vec()];
    config.resumption = Resumption::disabled();
    config.enable_early_data = false;
    // There is no host name to send: peers are identified by their SPIFFE ids.
    config.enable_sni = false;
    Ok(config)
}
