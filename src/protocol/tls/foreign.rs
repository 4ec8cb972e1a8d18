//! The organisation's own CA for devices. Its certificates prove a serial number to the check-in.
//!
//! They never become a [`PeerCertificate`](super::PeerCertificate), so every other route treats their holder as
//! a visitor without a certificate.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use rustls::pki_types::CertificateDer;
use strongroom_domain::ids::DeviceId;
use strongroom_util::task::spawn_blocking;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::ca::devices::public_key_hash;
use super::certificate::leaf_facts;
use super::trust::{Purpose, TrustAnchors, fault};
use super::watch::WarningLog;
use super::{CertificateFault, CredentialsProblem, TlsError, files};

/// The CAs and their revocation lists.
pub struct ForeignAuthority {
    ca: PathBuf,
    crl: Option<PathBuf>,
    pub(super) current: ArcSwap<TrustAnchors>,
}

/// The holder of a verified certificate of a [`ForeignAuthority`].
#[derive(Debug, Clone)]
pub struct ForeignDevice {
    /// The common names and the DNS names in the certificate.
    pub names: Vec<String>,
    /// Its id, which a new key pair changes.
    pub id: DeviceId,
}

impl ForeignAuthority {
    /// Reads the files.
    ///
    /// # Errors
    /// [`TlsError`] with the file that cannot be used.
    pub fn load(ca: &Path, crl: Option<&Path>) -> Result<Self, TlsError> {
        let current = ArcSwap::from_pointee(read(ca, crl)?);
        Ok(Self { ca: ca.to_owned(), crl: crl.map(Path::to_owned), current })
    }

    /// Reads the files regularly, for ever. Uses them if they are valid, and keeps the old ones otherwise.
    pub async fn watch(self: Arc<Self>, every: Duration) {
        let mut warnings = WarningLog::default();
        loop {
            tokio::time::sleep(every).await;
            let this = self.clone();
            let Ok(read) = spawn_blocking(move || read(&this.ca, this.crl.as_deref())).await else { return };
            let stored =
                read.map(|new| self.current.store(new.keeping_lists_of(&self.current.load()).into()));
            let problem = stored.err().map(|error| CredentialsProblem {
                urgent: false,
                text: format!("the old device CA and its revocation lists stay in use: {error}"),
            });
            warnings.log(problem.as_slice());
        }
    }
}

impl ForeignDevice {
    /// Verifies `chain`. `None` if the certificate has a Strongroom identity: the cluster's own rules judge that
    /// one, also where one CA issues both kinds.
    pub(super) fn judge(
        trust: &TrustAnchors,
        chain: &[CertificateDer<'_>],
        now: u64,
    ) -> Option<Result<Self, CertificateFault>> {
        let facts = leaf_facts(chain).ok().filter(|facts| facts.identity.is_err())?;
        if let Err(error) = trust.verify_path(chain, Purpose::Client, now) {
            return Some(Err(fault(error, &facts, now)));
        }
        let (_, leaf) = X509Certificate::from_der(chain.first()?).ok()?;
        let common = leaf.subject().iter_common_name().filter_map(|name| name.as_str().ok());
        let id = DeviceId::of(&public_key_hash(&facts.public_key));
        Some(Ok(Self { names: common.map(str::to_owned).chain(facts.dns).collect(), id }))
    }
}

fn read(ca: &Path, crl: Option<&Path>) -> Result<TrustAnchors, TlsError> {
    let trust = TrustAnchors::from_pem_file(ca)?;
    let Some(crl) = crl else { return Ok(trust) };
    let trust = trust.with_revocation_lists(crl, &files::read(crl)?, &[])?;
    // Such a list would be ignored, and the certificates on it accepted.
    if let Some(issuer) = trust.foreign_revocation_lists().first() {
        let what = format!("holds a list of {issuer}: add that CA to {}", ca.display());
        return Err(TlsError::Unusable { path: crl.to_owned(), what });
    }
    Ok(trust)
}
