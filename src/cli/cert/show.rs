//! `strongroom cert show`: the certificates in a file or directory, and what prevents their use.

use std::path::Path;

use strongroom_protocol::tls::ca::{CA_CERTIFICATE_FILE, FileNames};
use strongroom_protocol::tls::{Tls, TlsError, TlsPaths, certificates_in};
use strongroom_util::error::chain;
use strongroom_values::ids::Invalid;

use super::report::{CertReport, CertificateLine};

pub(super) fn show(path: &Path) -> Result<CertReport, TlsError> {
    if path.is_dir() {
        return directory(path);
    }
    let certificates = certificates_in(path)?.iter().map(CertificateLine::from).collect();
    Ok(CertReport::Certificates { certificates, revocation_list: None, problems: Vec::new() })
}

fn directory(path: &Path) -> Result<CertReport, TlsError> {
    let (mut certificates, mut problems) = (Vec::new(), Vec::new());
    for names in [FileNames::CLIENT, FileNames::NODE] {
        if !path.join(names.certificate).exists() {
            continue;
        }
        match Tls::load(TlsPaths::in_directory(path, names)) {
            Ok(tls) => problems.extend(tls.problems().into_iter().map(|problem| problem.text)),
            Err(error) => problems.push(chain(&error)),
        }
    }
    for name in [FileNames::CLIENT.certificate, FileNames::NODE.certificate, CA_CERTIFICATE_FILE] {
        let file = path.join(name);
        if !file.exists() {
            continue;
        }
        match certificates_in(&file) {
            Ok(found) => certificates.extend(found.iter().map(|facts| CertificateLine {
                file: Some(name.to_owned()),
                ..CertificateLine::from(facts)
            })),
            Err(error) => problems.push(chain(&error)),
        }
    }
    if certificates.is_empty() && problems.is_empty() {
        return Err(Invalid::new(
            "file",
            format!(
                "No {}, {} or {CA_CERTIFICATE_FILE} was found in {}. Name a certificate file, or a \
                 directory with one of these files.",
                FileNames::CLIENT.certificate,
                FileNames::NODE.certificate,
                path.display()
            ),
        )
        .into());
    }
    problems.dedup();
    Ok(CertReport::Certificates { certificates, revocation_list: None, problems })
}
