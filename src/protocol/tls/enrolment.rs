//! The device's side of enrolment: its key pair, its profile, and the enrolment key.
//!
//! An enrolment key is one line, so that it fits any tool that distributes settings. Each part is DER in base64:
//!
//! ```text
//! sre1.PRIVATE KEY.ITS CERTIFICATE.THE CA OF DEVICES.A CA OF THE NODES[.MORE OF THOSE]
//! ```
//!
//! With the CAs a new device knows the nodes. With the certificate it may connect to them, so the API port stays
//! closed to strangers.

use std::path::Path;

use data_encoding::BASE64;
use rcgen::{CertificateParams, Issuer, KeyPair};
use strongroom_values::ids::{EnrolmentKeyId, Identity, Invalid};
use strongroom_values::secret::Secret;
use zeroize::Zeroizing;

use super::bundle::pem_of;
use super::ca::devices::issue;
use super::ca::{RequestedKey, generate_key, key_of_seed};
use super::credentials::Files;
use super::{Replicated, RevocationFile, Tls, TlsError, TlsPaths, files};
use crate::proto::DeviceCertificate;

const PREFIX: &str = "sre1";

/// A key pair that is made where it is used.
pub struct DeviceKey(pub(super) KeyPair);

/// The secret with which devices enrol.
pub struct EnrolmentKey {
    /// Its key pair.
    pub key: DeviceKey,
    /// The certificate for that.
    pub certificate: DeviceCertificate,
}

impl DeviceKey {
    /// A new key pair.
    pub fn generate() -> Result<Self, TlsError> {
        generate_key().map(Self)
    }

    /// The key pair whose private key is `seed`.
    pub fn of_seed(seed: &[u8; 32]) -> Result<Self, TlsError> {
        key_of_seed(seed).map(Self)
    }

    /// The key pair in `profile`. A missing one is made and stored before any node sees it: a retry with
    /// another key pair would count as a second device of the same name.
    pub fn of_profile(profile: &Path) -> Result<Self, TlsError> {
        let path = TlsPaths::profile(profile).key;
        if !path.exists() {
            files::create_directory(profile)?;
            files::create(&path, &Self::generate()?.pem(), files::PRIVATE_MODE)?;
        }
        let key =
            str::from_utf8(&files::read_private(&path)?).ok().and_then(|pem| KeyPair::from_pem(pem).ok());
        key.map(Self).ok_or(TlsError::Unusable {
            path,
            what: "the file contains no private key in PEM format (PKCS#8). Move the damaged file aside, \
                 then enrol or log in again"
                .to_owned(),
        })
    }

    /// A request for a certificate: PKCS#10, DER.
    pub fn request(&self) -> Result<Vec<u8>, TlsError> {
        Ok(CertificateParams::default()
            .serialize_request(&self.0)
            .map_err(TlsError::Generate)?
            .der()
            .to_vec())
    }

    /// Its public key.
    pub fn public(&self) -> Result<RequestedKey, TlsError> {
        Ok(RequestedKey::parse(&self.request()?)?)
    }

    /// A certificate of `identity` without a CA, DER. It counts only where the key is [known](Replicated).
    pub fn self_signed(&self, identity: Identity) -> Result<Vec<u8>, TlsError> {
        issue(identity, &[], &self.public()?, &Issuer::new(CertificateParams::default(), &self.0))
    }

    /// The id of the enrolment key that has this key pair.
    pub fn enrolment_id(&self) -> EnrolmentKeyId {
        EnrolmentKeyId::of_secret(self.0.serialized_der())
    }

    /// Credentials in memory: this key pair with `certificate`.
    ///
    /// # Errors
    /// As [`Tls::load`].
    pub fn credentials(&self, certificate: &DeviceCertificate) -> Result<Tls, TlsError> {
        self.credentials_with(certificate, Replicated::default())
    }

    pub(super) fn credentials_with(
        &self,
        certificate: &DeviceCertificate,
        replicated: Replicated,
    ) -> Result<Tls, TlsError> {
        let name = || "the enrolment".into();
        let files = Files {
            agent_ca: None,
            ca: Some(pem(&certificate.authorities)),
            certificate: Some(pem(&certificate.certificates)),
            key: self.pem(),
            held_key: None,
            revocation_lists: None,
        };
        Tls::of_parts(
            TlsPaths { ca: name(), cert: name(), key: name(), crl: RevocationFile::None },
            &files,
            replicated,
        )
    }

    /// Writes `certificate` and its CAs to `profile`, if they work with this key pair.
    pub fn store(&self, certificate: &DeviceCertificate, profile: &Path) -> Result<(), TlsError> {
        self.credentials(certificate)?;
        write_certificate(certificate, profile)
    }

    pub(super) fn pem(&self) -> Zeroizing<Vec<u8>> {
        self.0.serialize_pem().into_bytes().into()
    }
}

impl EnrolmentKey {
    /// Reads a key. White space and quotes are ignored: mail programs break long lines.
    pub fn parse(text: &[u8]) -> Result<Self, Invalid> {
        let text = Zeroizing::new(Vec::from_iter(
            text.iter().copied().filter(|byte| byte.is_ascii_graphic() && !b"\"'".contains(byte)),
        ));
        let read = || {
            let mut parts = text.split(|byte| *byte == b'.');
            parts.next().filter(|prefix| *prefix == PREFIX.as_bytes())?;
            let mut parts = parts.map(|part| BASE64.decode(part).ok());
            let key = KeyPair::try_from(Zeroizing::new(parts.next()??).as_slice()).ok()?;
            let certificates = vec![parts.next()??, parts.next()??];
            let authorities = parts.collect::<Option<Vec<_>>>().filter(|all| !all.is_empty())?;
            Some(Self { key: DeviceKey(key), certificate: DeviceCertificate { certificates, authorities } })
        };
        let expected = "The enrolment key is incomplete or damaged. Use the whole text that `strongroom enrolment \
             create` wrote, which begins with sre1.";
        read().ok_or_else(|| Invalid::new("enrolment_key", expected))
    }

    /// The key as one line.
    pub fn text(&self) -> Secret {
        let DeviceCertificate { certificates, authorities } = &self.certificate;
        let parts = [self.key.0.serialized_der()]
            .into_iter()
            .chain(certificates.iter().chain(authorities).map(Vec::as_slice));
        parts.fold(PREFIX.to_owned(), |text, part| text + "." + &BASE64.encode(part)).into()
    }
}

pub(super) fn write_certificate(certificate: &DeviceCertificate, profile: &Path) -> Result<(), TlsError> {
    let TlsPaths { ca, cert, .. } = TlsPaths::profile(profile);
    // The certificate comes last: a profile that has one is complete.
    files::replace(&ca, &pem(&certificate.authorities), files::PUBLIC_MODE)?;
    files::replace(&cert, &pem(&certificate.certificates), files::PUBLIC_MODE)
}

/// Certificates (DER) as the content of a PEM file.
pub fn pem(certificates: &[Vec<u8>]) -> Vec<u8> {
    certificates.iter().flat_map(|der| pem_of(&der.as_slice().into()).into_bytes()).collect()
}
