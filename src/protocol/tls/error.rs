//! Errors of credentials, handshakes and the built-in CA, and the texts for a refusal by the other side.

use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use rustls::{AlertDescription, CertificateError};
use strongroom_util::error::{causes, without_number};
use strongroom_util::shell;
use strongroom_values::ids::{ClusterName, Identity, Invalid, NodeId, Role};

use super::calendar;

/// A failure of this module. The other side is at fault in [`TlsError::Peer`],
/// [`TlsError::NoPeerCertificate`] and [`TlsError::HandshakeTimeout`]. In [`TlsError::RefusedByPeer`] it
/// blames our certificate. In all others our own files are at fault.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum TlsError {
    /// A file or directory that must be new exists already. Nothing was overwritten.
    #[error("{} already exists and was not overwritten. Choose another path",
        path.display())]
    Exists { path: PathBuf },
    /// A file cannot be read or written.
    #[error("{}: {}", path.display(), without_number(source))]
    File { path: PathBuf, source: io::Error },
    #[error(
        "the certificate could not be created ({0}). Check the names and the CA's files that you gave. If \
         they are right, report this as a bug"
    )]
    Generate(#[source] rcgen::Error),
    /// The handshake failed for a reason other than a certificate.
    #[error(
        "the TLS handshake failed: {0}. Check the address and port, and that no proxy intercepts the \
         connection"
    )]
    Handshake(#[source] io::Error),
    #[error("the TLS handshake did not finish within {} ms. Check the network, and whether the other host is \
         overloaded", after.as_millis())]
    HandshakeTimeout { after: Duration },
    /// The new certificate names another identity. A running process does not change its identity.
    #[error(
        "the new certificate is for {}, but this process was started as {}. Put the right certificate back, \
         or restart the process to use the new name",
        holder(to),
        holder(from)
    )]
    IdentityChanged { from: Identity, to: Identity },
    /// A line of the CA's index does not parse.
    #[error("{}, line {line}: the CA's list of issued certificates is damaged ({source}). Correct the line, \
         or restore the file from a backup", path.display())]
    Index { path: PathBuf, line: usize, source: serde_json::Error },
    /// A field of a request is not well formed.
    #[error(transparent)]
    Invalid(#[from] Invalid),
    #[error("{} has mode {mode:04o}, so other users can access this private key. Run `{}`",
        path.display(), shell::command("chmod {} {}", &[&600, &path.display()]))]
    KeyExposed { path: PathBuf, mode: u32 },
    #[error("{} is not the private key of the certificate in {}. Use the key and the certificate that were \
         issued together", key.display(), certificate.display())]
    KeyMismatch { key: PathBuf, certificate: PathBuf },
    #[error(
        "the client presented no certificate, but one is required. Connect with a Strongroom profile or an \
         enrolled agent"
    )]
    NoPeerCertificate,
    #[error("this CA has issued no certificate {0}. `strongroom cert list` shows the ones it has issued")]
    NotIssued(String),
    #[error(
        "every certificate {0} is revoked and cannot be renewed. Issue a new one with `strongroom cert \
         issue`"
    )]
    NotRenewable(String),
    #[error(
        "the trust bundle {} does not contain this CA. First add the CA to the bundle of every node and \
         client, with `{}`",
        path.display(),
        shell::command("strongroom cert trust --bundle {} --add {}", &[&path.display(), &authority.display()])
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
    #[error("the presented certificate {0}")]
    Peer(#[source] CertificateFault),
    /// The other side refused our certificate, for the reason in its alert.
    #[error("the remote host refused this host's certificate: {0}")]
    RefusedByPeer(&'static str),
    #[error(
        "the signature does not match the signed data, which was changed or damaged ({0}). Do not rely on \
         the data; get an unmodified copy"
    )]
    Signature(#[source] webpki::Error),
    #[error(
        "signing with the private key failed ({0}). Try again, and replace the certificate and its key if \
         the error remains"
    )]
    Sign(#[source] rustls::Error),
    /// A bundle would lose the CA of a certificate beside it.
    #[error("{} was issued by the CA that you are removing. First renew it from a CA that stays in the \
         bundle, with `strongroom cert renew`", path.display())]
    StillNeeded { path: PathBuf },
    #[error(
        "TLS cannot be set up with this certificate and private key ({0}). Check both files, or issue a \
         new certificate"
    )]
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
    #[error(
        "was issued by a CA that has expired or is not yet valid. Check the clock, or replace the \
         certificate with one from a valid CA"
    )]
    AuthorityExpired,
    #[error("expired at {}. If the clock is right, renew it (with your own CA, run `strongroom cert renew`), \
         or get a new invitation or enrolment key", calendar(*since))]
    Expired { since: u64 },
    #[error("is damaged ({0}). Replace it with a good copy or a new certificate")]
    Malformed(String),
    #[error(
        "is for {}, which is not a node. Check the address, and that the node uses a node certificate",
        holder(found)
    )]
    NotANode { found: Identity },
    #[error("is not valid before {}. Check the clocks of this host and of the host that issued it",
        calendar(*until))]
    NotYetValid { until: u64 },
    /// It carries no usable SPIFFE URI.
    #[error("does not name a Strongroom cluster, role and account. Use a certificate that has {0}")]
    NoIdentity(String),
    #[error(
        "is for {}, but this is cluster {expected}. Check the address, and use a certificate of the right \
         cluster",
        holder(found)
    )]
    OtherCluster { found: Identity, expected: ClusterName },
    #[error(
        "is for {}, but node {meant} was expected at this address. Check the addresses in `strongroom \
         member list`",
        holder(found)
    )]
    OtherNode { found: Identity, meant: NodeId },
    #[error(
        "is revoked. Its owner needs a new certificate, and can ask a Strongroom administrator for an \
         invitation or an enrolment key"
    )]
    Revoked,
    #[error(
        "was not issued by a CA that this host trusts. Check that it is from the right cluster, and that \
         ca.crt contains its CA"
    )]
    UnknownAuthority,
    /// It violates another rule of RFC 5280.
    #[error("failed X.509 validation ({0}). Have the CA issue a new certificate")]
    Unacceptable(#[source] webpki::Error),
    #[error(
        "lacks the required extended key usage. Reissue it with Client Authentication, and for a node \
         also Server Authentication"
    )]
    WrongPurpose,
}

/// The holder of a certificate, in words instead of its SPIFFE URI.
pub(crate) fn holder(identity: &Identity) -> String {
    let Identity { cluster, role, name } = identity;
    match role {
        Role::Node => format!("node {name} of cluster {cluster}"),
        _ => format!("{name} (role {role}) of cluster {cluster}"),
    }
}

/// What each alert says about our certificate.
const CERTIFICATE_ALERTS: [(AlertDescription, &str); 9] = [
    (
        AlertDescription::AccessDenied,
        "its account is not allowed to connect. Ask a Strongroom administrator for access",
    ),
    (AlertDescription::BadCertificate, "it is damaged. Replace it with a new certificate"),
    // RFC 8446 §6.2 has one alert for both limits of the validity.
    (
        AlertDescription::CertificateExpired,
        "it has expired or is not yet valid. Check the clocks of both hosts, and renew it if it has expired",
    ),
    (
        AlertDescription::CertificateRequired,
        "no certificate was presented, but one is required. Check that a client certificate is configured",
    ),
    (
        AlertDescription::CertificateRevoked,
        "it is revoked. Ask a Strongroom administrator for a new invitation, enrolment key or certificate",
    ),
    (
        AlertDescription::CertificateUnknown,
        "it is for another cluster or node, or it is not a node's and this port is only for nodes. Check the \
         address and the port, and which certificate is in use",
    ),
    (
        AlertDescription::DecryptError,
        "its signature is not valid. Check that the private key belongs to it, or get a new certificate",
    ),
    (
        AlertDescription::UnknownCA,
        "it was not issued by a CA that the remote host trusts. Check that it is from the right cluster, \
         or get a new certificate",
    ),
    (
        AlertDescription::UnsupportedCertificate,
        "it lacks the required extended key usage. Have the CA issue a new certificate",
    ),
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
        Some(format!("the server refused this client's certificate: {reason}"))
    }

    /// As [`TlsError::refusal_by_peer`], and also finds our refusal of the other side's certificate.
    pub fn refusal(error: &(dyn Error + 'static)) -> Option<String> {
        let refused_by_us = |error: &(dyn Error + 'static)| {
            // An `io::Error` skips its inner error in `source()`.
            let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
            match inner.map_or(error.downcast_ref::<Self>(), |inner| inner.downcast_ref::<Self>()) {
                Some(refused @ Self::Peer(_)) => Some(format!("the server is not trusted: {refused}")),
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
