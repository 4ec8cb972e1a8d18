//! The organisation's own CA for devices. Its certificates prove a serial number or a DNS name to the check-in.
//!
//! They never become a [`PeerCertificate`](super::PeerCertificate), so every other route treats their holder as
//! a visitor without a certificate.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use rustls::pki_types::CertificateDer;
use strongroom_util::mutex::lock;
use strongroom_util::task::spawn_blocking;
use strongroom_values::certificates::ComputerCertificate;
use strongroom_values::ids::DeviceId;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::ca::devices::public_key_hash;
use super::certificate::leaf_facts;
use super::trust::{Purpose, TrustAnchors, fault};
use super::watch::WarningLog;
use super::{CertificateFault, CredentialsProblem, TlsError, computer, files};

/// The CAs and their revocation lists.
pub struct ForeignAuthority {
    ca: PathBuf,
    crl: Option<PathBuf>,
    /// Held while `current` is replaced.
    sources: Mutex<Sources>,
    pub(super) current: ArcSwap<TrustAnchors>,
}

/// The content of the file of CAs, and of the file of lists.
type FileContents = Arc<(Vec<u8>, Vec<u8>)>;
/// Files that cannot be used, if they could be read, and the reason.
type RefusedFiles = (Option<FileContents>, String);

/// What the CAs and lists in force were made of.
#[derive(Default)]
struct Sources {
    files: FileContents,
    /// The lists of the cluster's state.
    replicated: Vec<Arc<[u8]>>,
}

/// The holder of a verified certificate of a [`ForeignAuthority`].
#[derive(Debug, Clone)]
pub struct ForeignDevice {
    /// The common names and the DNS names in the certificate.
    pub names: Vec<String>,
    /// Its id, which a new key pair changes.
    pub id: DeviceId,
    /// The certificate, if it is that of a computer in a domain.
    pub computer: Option<ComputerCertificate>,
    /// Whether a CA for agents only vouches for `computer`, so that it may enrol.
    pub may_enrol: bool,
}

impl ForeignAuthority {
    /// Reads the files.
    ///
    /// # Errors
    /// [`TlsError`] with the file that cannot be used.
    pub fn load(ca: &Path, crl: Option<&Path>) -> Result<Self, TlsError> {
        let (ca, crl) = (ca.to_owned(), crl.map(Path::to_owned));
        let this = Self { ca, crl, sources: Mutex::default(), current: ArcSwap::default() };
        this.replace(&mut lock(&this.sources), this.read()?)?;
        Ok(this)
    }

    /// The CAs and lists in force.
    pub fn trust(&self) -> Arc<TrustAnchors> {
        self.current.load_full()
    }

    /// Enforces the lists of the cluster's state too (DER), as far as these CAs have signed them.
    ///
    /// # Errors
    /// None in practice: the files are those that were usable before.
    pub fn enforce(&self, lists: Vec<Arc<[u8]>>) -> Result<(), TlsError> {
        let mut sources = lock(&self.sources);
        sources.replicated = lists;
        let files = sources.files.clone();
        self.replace(&mut sources, files)
    }

    /// Reads the files regularly, for ever. Uses them if they have changed and are valid, and keeps the old ones otherwise.
    pub async fn watch(self: Arc<Self>, every: Duration) {
        self.watch_and_report(every, drop).await;
    }

    /// As [`Self::watch`]. After each check, `report` learns why the files cannot be used, if so.
    pub async fn watch_and_report(self: Arc<Self>, every: Duration, report: fn(Option<String>)) {
        let (mut warnings, mut refused) = (WarningLog::default(), None);
        loop {
            tokio::time::sleep(every).await;
            let this = self.clone();
            let Ok(outcome) = spawn_blocking(move || this.reload(refused)).await else { return };
            refused = outcome.err();
            let problem = refused.as_ref().map(|(_, error)| CredentialsProblem {
                urgent: false,
                text: format!(
                    "the changed files of web.checkin.device_ca or device_crl cannot be loaded, so the \
                     previous ones stay in use: {error}"
                ),
            });
            report(problem.as_ref().map(|problem| problem.text.clone()));
            warnings.log(problem.as_slice());
        }
    }

    /// Parses the files only if they are neither in use nor those that were `refused` last time: a list may be large.
    fn reload(&self, refused: Option<RefusedFiles>) -> Result<(), RefusedFiles> {
        let files = self.read().map_err(|error| (None, error.to_string()))?;
        let mut sources = lock(&self.sources);
        match refused {
            _ if files == sources.files => Ok(()),
            Some(refused) if refused.0.as_ref() == Some(&files) => Err(refused),
            _ => self.replace(&mut sources, files.clone()).map_err(|error| (Some(files), error.to_string())),
        }
    }

    fn read(&self) -> Result<FileContents, TlsError> {
        let ca = files::read(&self.ca)?;
        Ok(Arc::new((ca, self.crl.as_deref().map(files::read).transpose()?.unwrap_or_default())))
    }

    fn replace(&self, sources: &mut Sources, files: FileContents) -> Result<(), TlsError> {
        let mut trust = TrustAnchors::from_pem(&self.ca, &files.0)?;
        if let Some(crl) = &self.crl {
            trust = trust.with_revocation_lists(crl, &files.1, &[])?;
            // Such a list would be ignored, and the certificates on it accepted.
            if let Some(issuer) = trust.foreign_revocation_lists().first() {
                let what = format!(
                    "the file contains a revocation list of {issuer}, which is not a trusted CA. Add that \
                     CA to {}, or remove its list",
                    self.ca.display()
                );
                return Err(TlsError::Unusable { path: crl.clone(), what });
            }
        }
        let trust =
            trust.keeping_lists_of(&self.current.load()).with_replicated_lists(&sources.replicated, &[]);
        self.current.store(trust.into());
        sources.files = files;
        Ok(())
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
        let computer = computer::read(&facts);
        Some(Ok(Self {
            names: common.map(str::to_owned).chain(facts.dns).collect(),
            id,
            computer,
            may_enrol: false,
        }))
    }
}
