//! A check of credentials before they are used. It reports all faults, not only the first.

use std::path::Path;

use super::error::TlsError;
use super::trust::TrustAnchors;
use super::{Tls, TlsPaths, certificates_in, files};

/// A credential file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CredentialFile {
    /// The trusted CAs.
    Authorities,
    /// The certificate.
    Certificate,
    /// The private key.
    Key,
    /// The revocation lists.
    RevocationLists,
}

impl Tls {
    /// As [`Tls::load`], but first checks each file by itself and reports the faults of all.
    ///
    /// # Errors
    /// At least one fault, with the file to repair.
    pub fn load_or_all_faults(paths: TlsPaths) -> Result<Self, Vec<(CredentialFile, TlsError)>> {
        let lists = paths.crl.path();
        let looks = [
            (CredentialFile::Authorities, TrustAnchors::from_pem_file(&paths.ca).map(drop)),
            (CredentialFile::Certificate, certificates_in(&paths.cert).map(drop)),
            (CredentialFile::Key, files::read_private(&paths.key).map(drop)),
            (CredentialFile::RevocationLists, paths.crl.read().map(drop)),
        ];
        let faults: Vec<_> = looks.into_iter().filter_map(|(file, look)| Some((file, look.err()?))).collect();
        if !faults.is_empty() {
            return Err(faults);
        }
        let of = |path: &Path| match path {
            path if path == paths.ca || path == paths.agent_ca() => CredentialFile::Authorities,
            path if path == paths.key => CredentialFile::Key,
            path if Some(path) == lists => CredentialFile::RevocationLists,
            _ => CredentialFile::Certificate,
        };
        Self::load(paths.clone()).map_err(|error| {
            let file = match &error {
                TlsError::File { path, .. }
                | TlsError::KeyExposed { path, .. }
                | TlsError::Unusable { path, .. } => of(path),
                TlsError::KeyMismatch { .. } => CredentialFile::Key,
                _ => CredentialFile::Certificate,
            };
            vec![(file, error)]
        })
    }
}
