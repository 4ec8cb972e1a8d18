//! The section `[tls]`.

use std::path::{Path, PathBuf};

use serde::Serialize;

use super::read::FieldReader;

/// A node's certificate files, all PEM. Without `cert` and `key`, the cluster issues the node's certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TlsFiles {
    /// The certificates of trusted CAs. If the cluster issues the certificate, the file may be missing, and the default
    /// is `tls/ca.crt`.
    pub ca: PathBuf,
    /// The node's certificate, followed by intermediate ones; empty if the cluster issues it.
    #[serde(skip_serializing_if = "is_empty")]
    pub cert: PathBuf,
    /// The private key; empty if the cluster issues the certificate.
    #[serde(skip_serializing_if = "is_empty")]
    pub key: PathBuf,
    /// The file of revocation lists, which must exist. Without it, a node uses `crl.pem` beside `ca` if that exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub crl: Option<PathBuf>,
}

impl TlsFiles {
    /// Whether the cluster issues the node's certificate.
    pub fn is_from_cluster(&self) -> bool {
        is_empty(&self.cert) && is_empty(&self.key)
    }

    pub(super) fn read(reader: &mut FieldReader<'_>) -> Self {
        let [ca, cert, key] = if reader.has("tls.cert") || reader.has("tls.key") {
            ["tls.ca", "tls.cert", "tls.key"].map(|field| reader.required_path(field))
        } else {
            let ca = reader.path("tls.ca").unwrap_or_else(|| reader.beside_file("tls/ca.crt"));
            [ca, PathBuf::new(), PathBuf::new()]
        };
        Self { ca, cert, key, crl: reader.path("tls.crl") }
    }
}

fn is_empty(path: &Path) -> bool {
    path.as_os_str().is_empty()
}
