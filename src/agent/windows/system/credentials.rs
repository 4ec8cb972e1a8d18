//! The device's credentials on Windows, where keys may be in the certificate store and cannot leave it.
//!
//! If the key is in the store, the profile's key file has one line instead: `windows-store STORE FINGERPRINT`. It names a
//! certificate in a store of the local computer. That certificate is used only to find the key, so it may have expired.

use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use rustls_cng::cert::CertContext;
use rustls_cng::signer::CngSigningKey;
use rustls_cng::store::{CertStore, CertStoreType};
use strongroom_protocol::clock::unix_now;
use strongroom_protocol::proto::DeviceCertificate;
use strongroom_protocol::tls::{HeldKey, RevocationFile, Tls, TlsPaths, fingerprint, pem};
use strongroom_util::private_file;
use strongroom_values::ids::MachineId;
use strongroom_values::text::Utf8;

use super::registry;
use crate::error::AgentErrorKind::{Failed, Invalid};
use crate::error::{AgentError, at};
use crate::uplink::{Proof, read_enrolment_key};
use crate::windows::facts::computer_certificates;
use crate::windows::settings::ClusterCa;

/// The store in which AD CS puts computer certificates.
pub(super) const PERSONAL: &str = "My";
const REFERENCE_PREFIX: &str = "windows-store ";
/// Most bytes read from the file of `ClusterCa`.
const CA_FILE_MAX_BYTES: u64 = 192 * 1024;

/// A certificate in a store of the local computer.
pub(super) struct Stored {
    store: String,
    context: CertContext,
}

/// The key of `profile`, if it is in the store.
pub(crate) fn held_key(profile: &Path) -> Result<Option<HeldKey>, AgentError> {
    let Some((store, wanted)) = reference(profile)? else { return Ok(None) };
    let stored = Stored::find(&store, |der| fingerprint(der) == wanted);
    stored.and_then(|stored| stored.key()).map(Some).map_err(|error| {
        let TlsPaths { key, cert, .. } = TlsPaths::profile(profile);
        let (key, cert) = (key.display(), cert.display());
        error.kind.because(format!(
            "cannot load this device's private key: {error}. If the key is permanently lost, delete {key} \
             and {cert}, and enrol again with `strongroom agent enrol --key-file FILE`, where FILE has an \
             enrolment key"
        ))
    })
}

/// The store and the fingerprint that `profile` has in the place of a key.
pub(super) fn reference(profile: &Path) -> Result<Option<(String, String)>, AgentError> {
    let path = TlsPaths::profile(profile).key;
    let text = match fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        text => zeroize::Zeroizing::new(text.map_err(at(&path))?),
    };
    let parts = text.strip_prefix(REFERENCE_PREFIX).and_then(|rest| rest.trim().split_once(' '));
    Ok(parts.map(|(store, fingerprint)| (store.to_owned(), fingerprint.to_owned())))
}

/// The name to enrol under, if none was given.
pub(crate) fn name_to_enrol() -> Result<MachineId, AgentError> {
    Ok(MachineId::called(&registry::host_name())?)
}

/// What the settings offer for the first enrolment.
pub(crate) fn first_proof(_profile: &Path) -> Result<Proof, AgentError> {
    let settings = registry::settings()?;
    let by_computer = |ca| computer(ca, settings.certificate_issuer.as_deref()).map(Proof::Computer);
    let by_key = settings.enrolment_key_file.as_deref().map(read_enrolment_key);
    match (by_key, &settings.cluster_ca) {
        (Some(Ok(key)), _) => Ok(Proof::Key(Box::new(key))),
        (Some(Err(error)), None) => Err(error.kind.because(format!("EnrolmentKeyFile: {error}"))),
        (Some(Err(first)), Some(ca)) => by_computer(ca).map_err(|error| {
            error.kind.because(format!(
                "EnrolmentKeyFile: {first}. Enrolment with the computer certificate also failed: {error}"
            ))
        }),
        (None, Some(ca)) => by_computer(ca),
        (None, None) => Err(Invalid.because(
            "this computer is not enrolled. Set ClusterCa or EnrolmentKeyFile by group policy or in the \
             registry, or run `strongroom agent enrol --key-file FILE`",
        )),
    }
}

/// The newest certificate of this computer whose key can be used.
fn computer(ca: &ClusterCa, issuer: Option<&str>) -> Result<Tls, AgentError> {
    let ca = match ca {
        ClusterCa::Given(certificates) => pem(certificates),
        ClusterCa::File(path) => fs::File::open(path)
            .and_then(|file| io::read_to_string(io::Read::take(Utf8::new(file), CA_FILE_MAX_BYTES)))
            .map_err(|error| {
                Invalid.because(format!(
                    "ClusterCa: {}: {}. Set ClusterCa to a readable file with the cluster's CA certificate",
                    path.display(),
                    strongroom_util::error::without_number(&error)
                ))
            })?
            .into_bytes(),
    };
    let (host, all) = (name_to_enrol()?, Stored::all(PERSONAL)?);
    let certificates: Vec<_> = all.iter().map(|stored| stored.context.as_der()).collect();
    let mut first_error = None;
    for place in computer_certificates(&certificates, &host, issuer, unix_now()) {
        match all[place].key() {
            Ok(key) => {
                let name = || "the computer certificate".into();
                let names =
                    TlsPaths { ca: "ClusterCa".into(), cert: name(), key: name(), crl: RevocationFile::None };
                return Ok(Tls::of_held_computer(names, ca, pem(&all[place].chain()), &key)?);
            }
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    Err(first_error.unwrap_or_else(|| {
        let issuer =
            issuer.map(|issuer| format!(" from an issuer with \"{issuer}\" in its name")).unwrap_or_default();
        Invalid.because(format!(
            "the certificate store LocalMachine\\{PERSONAL} has no valid certificate for client \
             authentication{issuer} whose only DNS name is {host}. Check certificate autoenrolment and the \
             clock"
        ))
    }))
}

impl Stored {
    /// The first certificate in `store` whose DER `is_wanted`.
    pub fn find(store: &str, is_wanted: impl Fn(&[u8]) -> bool) -> Result<Self, AgentError> {
        let found = Self::all(store)?.into_iter().find(|stored| is_wanted(stored.context.as_der()));
        found.ok_or_else(|| {
            Failed.because(format!(
                "the device's certificate is not in the certificate store LocalMachine\\{store}"
            ))
        })
    }

    fn all(store: &str) -> Result<Vec<Self>, AgentError> {
        let all = CertStore::open(CertStoreType::LocalMachine, store).and_then(|store| store.find_all());
        let all = all.map_err(|error| {
            Failed.because(format!(
                "cannot read the certificate store LocalMachine\\{store}: {error}. Check that the agent \
                 runs as administrator"
            ))
        })?;
        Ok(all.into_iter().map(|context| Self { store: store.to_owned(), context }).collect())
    }

    /// This certificate and those above it, without the root. Alone, it is enough if the nodes have its issuer.
    pub fn chain(&self) -> Vec<Vec<u8>> {
        let chain = self.context.as_chain_der().ok().filter(|chain| !chain.is_empty());
        chain.unwrap_or_else(|| vec![self.context.as_der().to_vec()])
    }

    /// Gives `profile` the key of this certificate, with `certificate` for it.
    pub fn adopt(&self, certificate: &DeviceCertificate, profile: &Path) -> Result<(), AgentError> {
        let (key, path) = (self.key()?, TlsPaths::profile(profile).key);
        let line = format!("{REFERENCE_PREFIX}{} {}\n", self.store, fingerprint(self.context.as_der()));
        private_file::write(&path, line.as_bytes(), 0o600, true).map_err(at(&path))?;
        Ok(key.store(certificate, profile)?)
    }

    fn key(&self) -> Result<HeldKey, AgentError> {
        let unusable = |error: &dyn std::fmt::Display| {
            Failed.because(format!(
                "cannot use the private key of a certificate in the store LocalMachine\\{}: {error}. Check \
                 the key's permissions in certlm.msc",
                self.store
            ))
        };
        // Silent, because nobody could answer a service's question.
        let signer =
            self.context.acquire_key(true).and_then(CngSigningKey::new).map_err(|error| unusable(&error))?;
        HeldKey::new(self.context.as_der(), Arc::new(signer)).map_err(|error| unusable(&error))
    }
}
