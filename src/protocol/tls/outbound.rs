//! TLS to other people's servers: domain controllers, identity providers, mail relays, syslog and webhooks.
//!
//! A server is trusted if a CA vouches for it, or if its own certificate is byte for byte in the configured CA file.
//! The second rule is for self-signed certificates, which often call themselves a CA or are signed with SHA-1. Their
//! name, validity and purpose are still checked, and the server must still prove that it has the key.

use std::error::Error;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::SingleCertAndKey;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use strongroom_util::error::{causes, chain};
use strongroom_values::text::Utf8;
use tokio_rustls::TlsConnector;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::credentials::key_pair;
use super::trust::supported_algorithms;
use super::verifier::{provider, verify_signatures};
use super::{TlsError, calendar, files};

/// The client's side of ordinary HTTPS. It trusts the certificates in the file `ca` (PEM or DER), or else the CAs of
/// the system.
///
/// # Errors
/// [`TlsError::File`], or [`TlsError::Unusable`] if the file holds no CA.
pub fn https_connector(ca: Option<&Path>) -> Result<TlsConnector, TlsError> {
    client_connector(ca, None)
}

/// As [`https_connector`], for a client that may have a certificate of its `own`, and its key.
///
/// # Errors
/// [`TlsError::File`], or [`TlsError::Unusable`] if a file lacks what it should hold.
pub fn client_connector(ca: Option<&Path>, own: Option<(&Path, &Path)>) -> Result<TlsConnector, TlsError> {
    let verifier = Arc::new(ServerVerifier::load(ca)?);
    let versions =
        ClientConfig::builder_with_provider(provider().clone()).with_safe_default_protocol_versions();
    let config =
        versions.map_err(TlsError::Unconfigurable)?.dangerous().with_custom_certificate_verifier(verifier);
    let config = match own {
        Some((cert, key)) => {
            let pair = key_pair((cert, &files::read(cert)?), (key, &files::read_private(key)?))?;
            config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(pair)))
        }
        None => config.with_no_client_auth(),
    };
    Ok(Arc::new(config).into())
}

/// The text of an error of such a connection. A refused certificate becomes one sentence with the remedy, which names
/// the setting `ca`.
pub fn connection_error(error: &(dyn Error + 'static), ca: &str) -> String {
    let refused = causes(error).find_map(|cause| {
        // An `io::Error` skips its inner error in `source()`.
        match cause.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref()? {
            rustls::Error::InvalidCertificate(fault) => Some(fault),
            _ => None,
        }
    });
    refused.map_or_else(|| chain(error), |fault| format!("the server's certificate {}", explain(fault, ca)))
}

fn explain(fault: &CertificateError, ca: &str) -> String {
    use CertificateError as Fault;
    let other = match fault {
        Fault::Other(other) => other.0.downcast_ref::<webpki::Error>(),
        _ => None,
    };
    match fault {
        Fault::ExpiredContext { not_after, .. } => {
            format!("expired at {}. Renew it on that server", calendar(not_after.as_secs()))
        }
        Fault::NotValidYetContext { not_before, .. } => {
            format!("is not valid before {}. Check the clocks of both hosts", calendar(not_before.as_secs()))
        }
        Fault::UnknownIssuer | Fault::BadSignature => {
            format!("was not issued by a trusted CA. Add its CA, or the certificate itself, to {ca}")
        }
        Fault::UnsupportedSignatureAlgorithmContext { .. }
        | Fault::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => format!(
            "is signed with an outdated algorithm such as SHA-1. Reissue it with SHA-256, or add the \
             certificate itself to {ca}"
        ),
        Fault::NotValidForNameContext { presented, .. } if presented.is_empty() => {
            "has no DNS name as a subject alternative name. Reissue it with the server's name".to_owned()
        }
        Fault::NotValidForName | Fault::NotValidForNameContext { .. } => {
            "is for another host name. Connect to one of its subject alternative names, or reissue it"
                .to_owned()
        }
        Fault::InvalidPurpose | Fault::InvalidPurposeContext { .. } => {
            "does not allow server authentication. Reissue it with that extended key usage".to_owned()
        }
        _ if matches!(other, Some(webpki::Error::CaUsedAsEndEntity)) => {
            format!("is self-signed or a CA certificate. Add the certificate itself to {ca}")
        }
        _ => "is not a usable server certificate. Reissue it as X.509 version 3, with a DNS name and SHA-256"
            .to_owned(),
    }
}

#[derive(Debug)]
struct ServerVerifier {
    roots: RootCertStore,
    /// The certificates in the configured file. Those of the system are only CAs.
    pinned: Vec<CertificateDer<'static>>,
}

impl ServerVerifier {
    fn load(ca: Option<&Path>) -> Result<Self, TlsError> {
        let mut roots = RootCertStore::empty();
        let Some(path) = ca else {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            return Ok(Self { roots, pinned: Vec::new() });
        };
        let pinned = certificates_in(files::read(path)?);
        roots.add_parsable_certificates(pinned.iter().cloned());
        if roots.is_empty() {
            let what =
                "the file contains no certificate in PEM or DER format. If it is a .p7b or .pfx file, \
                 export the certificate as .cer first"
                    .to_owned();
            return Err(TlsError::Unusable { path: path.to_owned(), what });
        }
        Ok(Self { roots, pinned })
    }
}

/// The certificates in PEM text of any encoding, or else the whole content as DER, which Windows exports by default.
fn certificates_in(content: Vec<u8>) -> Vec<CertificateDer<'static>> {
    let mut text = Vec::new();
    // Binary content may not decode, and then has no PEM either.
    let _ = Utf8::new(content.as_slice()).read_to_end(&mut text);
    let found: Vec<_> = CertificateDer::pem_slice_iter(&text).flatten().collect();
    if found.is_empty() { vec![content.into()] } else { found }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let parsed = ParsedCertificate::try_from(own)?;
        if self.pinned.iter().any(|pinned| pinned == own) {
            check_validity_and_purpose(own, now)?;
        } else {
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.roots,
                others,
                now,
                supported_algorithms().all,
            )?;
        }
        verify_server_name(&parsed, name).map(|()| ServerCertVerified::assertion())
    }

    verify_signatures!();
}

fn check_validity_and_purpose(der: &[u8], time: UnixTime) -> Result<(), CertificateError> {
    let (_, certificate) = X509Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding)?;
    let validity = certificate.validity();
    let [not_before, not_after] = [validity.not_before, validity.not_after].map(|at| {
        UnixTime::since_unix_epoch(std::time::Duration::from_secs(u64::try_from(at.timestamp()).unwrap_or(0)))
    });
    let purposes = certificate.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
    match () {
        () if time < not_before => Err(CertificateError::NotValidYetContext { time, not_before }),
        () if time > not_after => Err(CertificateError::ExpiredContext { time, not_after }),
        () if purposes.is_some_and(|purposes| !purposes.value.server_auth) => {
            Err(CertificateError::InvalidPurpose)
        }
        () => Ok(()),
    }
}
