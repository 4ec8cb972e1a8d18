//! Errors of credentials, handshakes and the built-in CA, and the texts for a refusal by the other side.

use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use rustls::{AlertDescription, CertificateError};
use strongroom_domain::values::ids::{ClusterName, Identity, Invalid, NodeId};
use strongroom_util::error::causes;

use super::calendar;

/// A failure of this module. The other side is at fault in [`TlsError::Peer`],
/// [`TlsError::NoPeerCertificate`] and [`TlsError::HandshakeTimeout`]. In [`TlsError::RefusedByPeer`] it
/// blames our certificate. In all others our own files are at fault.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum TlsError {
    /// A file or directory that must be new exists already. Nothing was overwritten.
    #[error("{} exists already and is left as it is", path.display())]
    Exists { path: PathBuf },
    /// A file cannot be read or written.
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error("the certificate could not be made: {0}")]
    Generate(#[source] rcgen::Error),
    /// The handshake failed for a reason other than a certificate.
    #[error("the TLS handshake failed: {0}")]
    Handshake(#[source] io::Error),
    #[error("the TLS handshake did not finish within {} ms", after.as_millis())]
    HandshakeTimeout { after: Duration },
    /// The new certificate names another identity. A running process does not change its identity.
    #[error(
        "the new certificate is for {to}, but this process runs as {from}: restart it to change its identity"
    )]
    IdentityChanged { from: Identity, to: Identity },
    /// A line of the CA's index does not parse.
    #[error("{}, line {line}: {source}", path.display())]
    Index { path: PathBuf, line: usize, source: serde_json::Error },
    /// A field of a request is not well formed.
    #[error(transparent)]
    Invalid(#[from] Invalid),
    #[error("{} has mode {mode:04o}, which lets others at this private key: run chmod 600 {}", path.display(), path.display())]
    KeyExposed { path: PathBuf, mode: u32 },
    #[error("{} is not the private key of the certificate in {}", key.display(), certificate.display())]
    KeyMismatch { key: PathBuf, certificate: PathBuf },
    #[error("the client offered no certificate")]
    NoPeerCertificate,
    #[error("this CA has issued no certificate {0}")]
    NotIssued(String),
    #[error("every certificate {0} is revoked: issue a new one")]
    NotRenewable(String),
    #[error(
        "{} does not hold this CA: first put it into every bundle, with strongroom cert trust --bundle {} --add {}",
        path.display(), path.display(), authority.display()
    )]
    NotTrusted { path: PathBuf, authority: PathBuf },
    /// Our own certificate cannot be used.
    #[error("the certificate in {} {fault}", path.display())]
    Own {
        path: PathBuf,
        #[source]
        fault: CertificateFault,
    },
    /// We refuse the certificate of the other side.
    #[error("the other side's certificate {0}")]
    Peer(#[source] CertificateFault),
    /// The other side refused our certificate, for the reason in its alert.
    #[error("the other side refused our certificate: {0}")]
    RefusedByPeer(&'static str),
    #[error("the signature does not verify: {0}")]
    Signature(#[source] webpki::Error),
    #[error("the private key could not sign: {0}")]
    Sign(#[source] rustls::Error),
    /// A bundle would lose the CA of a certificate beside it.
    #[error("{} was issued by the CA that would be taken out: first renew it from one that stays", path.display())]
    StillNeeded { path: PathBuf },
    #[error("TLS cannot be set up with these credentials: {0}")]
    Unconfigurable(#[source] rustls::Error),
    /// A file does not hold what it should.
    #[error("{}: {what}", path.display())]
    Unusable { path: PathBuf, what: String },
}

/// A fault of a certificate. Reads after "the certificate …". Times are Unix seconds.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum CertificateFault {
    /// The CA above it is not valid at this time.
    #[error("was issued by a CA that has expired or is not yet valid")]
    AuthorityExpired,
    #[error("expired at {}", calendar(*since))]
    Expired { since: u64 },
    #[error("is malformed: {0}")]
    Malformed(String),
    #[error("is for {found}, which is not a node")]
    NotANode { found: Identity },
    #[error("is not valid before {} (is a clock wrong?)", calendar(*until))]
    NotYetValid { until: u64 },
    /// It carries no usable SPIFFE URI.
    #[error("carries no identity: {0}")]
    NoIdentity(String),
    #[error("is for {found}, but this is cluster {expected}")]
    OtherCluster { found: Identity, expected: ClusterName },
    #[error("is for {found}, but node {meant} was meant")]
    OtherNode { found: Identity, meant: NodeId },
    #[error("is revoked")]
    Revoked,
    #[error("was not issued by a CA that is trusted here")]
    UnknownAuthority,
    /// It violates another rule of RFC 5280.
    #[error("is not acceptable: {0}")]
    Unacceptable(#[source] webpki::Error),
    #[error("may not be used for this purpose (extended key usage)")]
    WrongPurpose,
}

/// What each alert says about our certificate.
const CERTIFICATE_ALERTS: [(AlertDescription, &str); 9] = [
    (AlertDescription::AccessDenied, "its identity may not connect"),
    (AlertDescription::BadCertificate, "it is malformed"),
    // RFC 8446 §6.2 has one alert for both limits of the validity.
    (AlertDescription::CertificateExpired, "it has expired, or is not yet valid by the other side's clock"),
    (AlertDescription::CertificateRequired, "none was offered, and one is required"),
    (AlertDescription::CertificateRevoked, "it is revoked"),
    (
        AlertDescription::CertificateUnknown,
        "it carries no identity that is expected there (another cluster, another node than was meant, or not a node)",
    ),
    (AlertDescription::DecryptError, "its signature does not verify"),
    (AlertDescription::UnknownCA, "it was not issued by a CA that is trusted there"),
    (AlertDescription::UnsupportedCertificate, "it may not be used for this purpose"),
];

/// The meaning of an alert about our certificate; `None` for other alerts.
fn verdict(alert: AlertDescription) -> Option<&'static str> {
    CERTIFICATE_ALERTS.iter().find(|(known, _)| *known == alert).map(|(_, reason)| *reason)
}

impl TlsError {
    /// Searches an error and its sources for a refusal of our certificate, and returns it as a sentence. With
    /// TLS 1.3 a client's handshake ends before the server has judged its certificate. So the refusal comes
    /// with the first read, wrapped in the errors of the layers above. `None`: the error has another cause.
    pub fn refusal_by_peer(error: &(dyn Error + 'static)) -> Option<String> {
        let reason = causes(error).find_map(refusal_in)?;
        Some(format!("the server refused our certificate: {reason}"))
    }

    /// As [`TlsError::refusal_by_peer`], and also finds our refusal of the other side's certificate.
    pub fn refusal(error: &(dyn Error + 'static)) -> Option<String> {
        let refused_by_us = |error: &(dyn Error + 'static)| {
            // An `io::Error` skips its inner error in `source()`.
            let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
            match inner.map_or(error.downcast_ref::<Self>(), |inner| inner.downcast_ref::<Self>()) {
                Some(refused @ Self::Peer(_)) => Some(format!("we refused the server: {refused}")),
                _ => None,
            }
        };
        Self::refusal_by_peer(error).or_else(|| causes(error).find_map(refused_by_us))
    }

    /// The error of a failed handshake.
    pub(super) fn from_handshake(error: io::Error) -> Self {
        let Some(cause) = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) else {
            return Self::Handshake(error);
        };
        match cause {
            rustls::Error::AlertReceived(alert) => match verdict(*alert) {
                Some(reason) => Self::RefusedByPeer(reason),
                None => Self::Handshake(error),
            },
            rustls::Error::InvalidCertificate(certificate) => {
                match CertificateFault::from_rustls(certificate) {
                    Some(fault) => Self::Peer(fault),
                    None => Self::Handshake(error),
                }
            }
            rustls::Error::NoCertificatesPresented => Self::NoPeerCertificate,
            _ => Self::Handshake(error),
        }
    }
}

/// The refusal in this error itself, without its sources.
fn refusal_in(error: &(dyn Error + 'static)) -> Option<&'static str> {
    if let Some(TlsError::RefusedByPeer(reason)) = error.downcast_ref::<TlsError>() {
        return Some(reason);
    }
    if let Some(rustls::Error::AlertReceived(alert)) = error.downcast_ref::<rustls::Error>() {
        return verdict(*alert);
    }
    // An `io::Error` skips its inner error in `source()`.
    if let Some(inner) = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        return refusal_in(inner);
    }
    // HTTP/2 keeps only kind and text of an `io::Error`, so the alert is recognised by rustls's text for it.
    let text = error.to_string();
    let is_in_text = |(alert, _): &&(AlertDescription, &str)| {
        text.contains(&rustls::Error::AlertReceived(*alert).to_string())
    };
    CERTIFICATE_ALERTS.iter().find(is_in_text).map(|(_, reason)| *reason)
}

impl CertificateFault {
    /// The error for rustls, which chooses the alert by its variant. Faults without a variant travel inside
    /// `Other`.
    pub(super) fn to_rustls(&self, now: u64) -> rustls::Error {
        let at = |seconds| rustls::pki_types::UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        rustls::Error::InvalidCertificate(match self {
            Self::Expired { since } => {
                CertificateError::ExpiredContext { time: at(now), not_after: at(*since) }
            }
            Self::NotYetValid { until } => {
                CertificateError::NotValidYetContext { time: at(now), not_before: at(*until) }
            }
            Self::Revoked => CertificateError::Revoked,
            Self::UnknownAuthority => CertificateError::UnknownIssuer,
            Self::WrongPurpose => CertificateError::InvalidPurpose,
            other => CertificateError::Other(rustls::OtherError(std::sync::Arc::new(other.clone()))),
        })
    }

    fn from_rustls(error: &CertificateError) -> Option<Self> {
        Some(match error {
            CertificateError::ExpiredContext { not_after, .. } => {
                Self::Expired { since: not_after.as_secs() }
            }
            CertificateError::InvalidPurpose => Self::WrongPurpose,
            CertificateError::NotValidYetContext { not_before, .. } => {
                Self::NotYetValid { until: not_before.as_secs() }
            }
            CertificateError::Other(other) => return other.0.downcast_ref::<Self>().cloned(),
            CertificateError::Revoked => Self::Revoked,
            CertificateError::UnknownIssuer => Self::UnknownAuthority,
            _ => return None,
        })
    }
}
