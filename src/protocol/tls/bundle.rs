//! Bundles of CAs: the `ca.crt` of every node and profile. A change replaces the whole file, and is refused
//! if a certificate beside it would lose its CA.

use std::path::{Path, PathBuf};

use rustls::pki_types::CertificateDer;
use strongroom_util::private_file::directory_of;
use strongroom_values::ids::Invalid;

use super::ca::{FileNames, cluster_of};
use super::certificate::CertificateFacts;
use super::credentials::certificates;
use super::error::TlsError;
use super::trust::{Purpose, TrustAnchors};
use super::{files, unix_now};

/// Base64 digits in a line of PEM (RFC 7468 §2).
const PEM_LINE: usize = 64;

/// The result of a change.
#[derive(Debug)]
pub struct BundleChange {
    /// Whether the file was written. It was not if it already had the requested content.
    pub changed: bool,
    /// The CAs in the bundle now.
    pub authorities: Vec<CertificateFacts>,
}

/// Adds the CAs of the files `add` to the bundle at `path`, and removes those of `remove`. CAs that are
/// already there, or already gone, are ignored, so a repetition is safe. The file is replaced in one step.
///
/// # Errors
/// [`TlsError::File`] or [`TlsError::Unusable`] for a file without CAs; [`TlsError::Invalid`] for an expired
/// CA or one of another cluster, or if no CA would be left; [`TlsError::StillNeeded`] if a certificate in the
/// same directory would lose its CA. In each case nothing is written.
pub fn change_bundle(path: &Path, add: &[PathBuf], remove: &[PathBuf]) -> Result<BundleChange, TlsError> {
    let before = TrustAnchors::from_pem_file(path)?;
    let mut bundle: Vec<CertificateDer<'static>> = before.certificates().cloned().collect();
    for file in add {
        let added = TrustAnchors::from_pem_file(file)?;
        for facts in added.authorities() {
            check_added(facts, &before)?;
        }
        for certificate in added.certificates().filter(|certificate| !before.holds(certificate)) {
            bundle.push(certificate.clone());
        }
    }
    for file in remove {
        let removed = TrustAnchors::from_pem_file(file)?;
        bundle.retain(|certificate| !removed.holds(certificate));
    }
    if bundle.is_empty() {
        return Err(Invalid::new(
            "remove",
            "The last CA of a trust bundle cannot be removed. Add its replacement with --add first.",
        )
        .into());
    }
    let pem: String = bundle.iter().map(|certificate| pem_of(certificate)).collect();
    // Checked before it is written: it may hold too many CAs.
    let after = TrustAnchors::from_pem(path, pem.as_bytes())?;
    let changed = !before.certificates().eq(after.certificates());
    if changed {
        check_neighbours(directory_of(path), &before, &after)?;
        files::replace(path, pem.as_bytes(), files::PUBLIC_MODE)?;
    }
    Ok(BundleChange { changed, authorities: after.authorities().cloned().collect() })
}

fn check_added(facts: &CertificateFacts, bundle: &TrustAnchors) -> Result<(), Invalid> {
    if facts.not_after < unix_now() {
        return Err(Invalid::new(
            "add",
            format!("The CA certificate {} has expired. Add a CA that is still valid.", facts.subject),
        ));
    }
    let Some(cluster) = cluster_of(facts) else { return Ok(()) };
    match bundle.authorities().filter_map(cluster_of).find(|other| *other != cluster) {
        None => Ok(()),
        Some(other) => Err(Invalid::new(
            "add",
            format!(
                "The trust bundle is for cluster {other}, but the CA {} is for cluster {cluster}. Add a \
                 CA of the same cluster.",
                facts.subject
            ),
        )),
    }
}

/// Checks that the certificates beside the bundle still lead to one of its CAs.
fn check_neighbours(directory: &Path, before: &TrustAnchors, after: &TrustAnchors) -> Result<(), TlsError> {
    for names in [FileNames::CLIENT, FileNames::NODE] {
        let path = directory.join(names.certificate);
        let Some(pem) = files::read_if_present(&path)? else { continue };
        let (chain, now) = (certificates(&path, &pem)?, unix_now());
        if before.verify(&chain, Purpose::Client, now).is_ok()
            && after.verify(&chain, Purpose::Client, now).is_err()
        {
            return Err(TlsError::StillNeeded { path });
        }
    }
    Ok(())
}

pub(super) fn pem_of(certificate: &CertificateDer<'_>) -> String {
    let base64 = data_encoding::BASE64.encode(certificate);
    let mut pem = "-----BEGIN CERTIFICATE-----\n".to_owned();
    for start in (0..base64.len()).step_by(PEM_LINE) {
        pem.push_str(&base64[start..base64.len().min(start + PEM_LINE)]);
        pem.push('\n');
    }
    pem.push_str("-----END CERTIFICATE-----\n");
    pem
}
