//! TLS on the web port, as browsers speak it: servers have host names, and clients need no certificate.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use rustls::sign::CertifiedKey;
use strongroom_util::task::spawn_blocking;
use tokio::net::TcpStream;
use tokio_rustls::server;
use zeroize::Zeroizing;

use super::certificate::leaf_facts;
use super::credentials::{Acceptor, certificates, key_pair};
use super::verifier::{Expected, PeerVerifier};
use super::watch::WarningLog;
use super::{
    CertificateKind, CredentialsProblem, ForeignAuthority, ForeignDevice, PeerCertificate, Tls, TlsError,
    Urgency, calendar, files, pem, unix_now,
};

/// The server's side of the web port.
#[derive(Clone)]
pub struct WebTls {
    /// The node's credentials. They judge the certificates of clients.
    pub node: Tls,
    /// The certificate that browsers get instead of the node's.
    pub certificate: Option<Arc<WebCertificate>>,
    /// The organisation's own CAs for devices.
    pub device_ca: Option<Arc<ForeignAuthority>>,
}

impl WebTls {
    /// As [`Tls::accept`], but the client may also show no certificate, or one of `device_ca`. A person's
    /// certificate that has expired or is revoked counts as none.
    pub async fn accept(
        &self,
        tcp: TcpStream,
    ) -> Result<(server::TlsStream<TcpStream>, Option<PeerCertificate>, Option<ForeignDevice>), TlsError>
    {
        let node = self.node.shared.current.load_full();
        let shown =
            self.certificate.as_ref().map_or_else(|| node.certified.clone(), |web| web.current.load_full());
        let verifier =
            PeerVerifier::new(node.trust.clone(), node.own.identity.cluster.clone(), Expected::Visitor)
                .with_foreign(self.device_ca.as_ref().map(|ca| ca.current.load_full()));
        let Acceptor { config, verifier, .. } = Acceptor::new(&shown, Arc::new(verifier))?;
        let stream = self.node.handshake(tcp, config.into()).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        if let Some(device) = verifier.judge_foreign(chain, unix_now()) {
            return Ok((stream, None, Some(device.map_err(TlsError::Peer)?)));
        }
        match PeerCertificate::judged(stream.get_ref().1, verifier.clone(), node.generation) {
            Err(TlsError::NoPeerCertificate) => Ok((stream, None, None)),
            Err(TlsError::Peer(fault)) if verifier.ignores(chain, &fault) => Ok((stream, None, None)),
            judged => Ok((stream, Some(judged?), None)),
        }
    }
}

/// A certificate of any CA with its key. It is reloaded apart from the node's credentials, so that a fault in it
/// never keeps an old revocation list in force.
pub struct WebCertificate {
    cert: PathBuf,
    key: PathBuf,
    current: ArcSwap<CertifiedKey>,
}

impl WebCertificate {
    /// Reads both files. The key must be private, and match the certificate.
    pub fn load(cert: &Path, key: &Path) -> Result<Self, TlsError> {
        Ok(Self {
            cert: cert.to_owned(),
            key: key.to_owned(),
            current: ArcSwap::from_pointee(read(cert, key)?),
        })
    }

    /// The first and the last valid second (Unix) of the certificate in use.
    pub fn validity(&self) -> Option<(u64, u64)> {
        leaf_facts(&self.current.load().cert).ok().map(|facts| (facts.not_before, facts.not_after))
    }

    /// The warning about a certificate that has expired, or soon will.
    pub fn expiry_problem(&self) -> Option<CredentialsProblem> {
        let (not_before, not_after) = self.validity()?;
        let urgency = Urgency::of(CertificateKind::Own, not_before, not_after, unix_now());
        let verb = if urgency == Urgency::Over { "expired" } else { "expires" };
        // ACME clients renew with a third of the validity left, and must not cause a warning each time.
        let is_due = not_after.saturating_sub(unix_now()) <= not_after.saturating_sub(not_before) / 4;
        (urgency > Urgency::None && is_due).then(|| CredentialsProblem {
            urgent: urgency > Urgency::Soon,
            text: format!(
                "the portal's certificate {} {verb} at {}. Replace the file with a renewed certificate",
                self.cert.display(),
                calendar(not_after)
            ),
        })
    }

    /// Checks the files regularly, for ever. Uses them if they are valid, and keeps the old ones otherwise.
    pub async fn watch(self: Arc<Self>, every: Duration) {
        self.watch_and_report(every, drop).await;
    }

    /// As [`Self::watch`]. After each check, `report` learns why the files cannot be used, if so.
    pub async fn watch_and_report(self: Arc<Self>, every: Duration, report: fn(Option<String>)) {
        let (mut warnings, mut failed_before) = (WarningLog::default(), false);
        loop {
            tokio::time::sleep(every).await;
            let this = self.clone();
            let Ok(read) = spawn_blocking(move || read(&this.cert, &this.key)).await else { return };
            report(read.as_ref().err().map(ToString::to_string));
            let mut problems = Vec::from_iter(self.expiry_problem());
            // One failure says little: the files may be half copied.
            let fails_again = std::mem::replace(&mut failed_before, read.is_err());
            match read {
                Ok(new) if new.cert != self.current.load().cert => {
                    self.current.store(Arc::new(new));
                    tracing::info!("web certificate reloaded");
                }
                Err(error) if fails_again => {
                    let text = format!(
                        "the portal's new certificate cannot be loaded, so the previous one stays in use: \
                         {error}"
                    );
                    problems.push(CredentialsProblem { urgent: false, text });
                }
                _ => {}
            }
            warnings.log(&problems);
        }
    }
}

/// The key's own certificate may be anywhere in the file: one that comes from a PFX file has them in any order.
fn read(cert: &Path, key: &Path) -> Result<CertifiedKey, TlsError> {
    // The file may hold the key too.
    let (content, secret) = (Zeroizing::new(files::read(cert)?), files::read_private(key)?);
    let chain: Vec<Vec<u8>> = certificates(cert, &content)?.iter().map(|der| der.to_vec()).collect();
    let with_first = |first: usize| {
        let mut chain = chain.clone();
        chain[..=first].rotate_right(1);
        key_pair((cert, &pem(&chain)), (key, &secret))
    };
    with_first(0).or_else(|error| (1..chain.len()).find_map(|first| with_first(first).ok()).ok_or(error))
}
