//! Private keys that the operating system holds and does not hand out, such as those in the store of Windows.

use std::path::Path;
use std::sync::Arc;

use rcgen::{CertificateParams, PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm};
use rustls::sign::{CertifiedKey, Signer, SigningKey};
use rustls::{CertificateError, SignatureScheme};
use x509_parser::prelude::{FromDer as _, SubjectPublicKeyInfo};

use super::certificate::leaf_facts;
use super::credentials::{Files, SIGNATURE_SCHEME, certificates};
use super::enrolment::write_certificate;
use super::{CertificateFacts, Replicated, Tls, TlsError, TlsPaths, files, pem};
use crate::proto::DeviceCertificate;

const TLS13_SCHEMES: [SignatureScheme; 4] = [
    SignatureScheme::ECDSA_NISTP256_SHA256,
    SignatureScheme::ECDSA_NISTP384_SHA384,
    SignatureScheme::ECDSA_NISTP521_SHA512,
    SignatureScheme::RSA_PSS_SHA256,
];

/// A key pair that only signs. It stands in for the file of a private key.
#[derive(Clone)]
pub struct HeldKey {
    signer: Arc<dyn SigningKey>,
    /// DER, SubjectPublicKeyInfo.
    public_key: Vec<u8>,
}

impl HeldKey {
    /// The key pair of `certificate` (DER), for which `signer` signs.
    ///
    /// # Errors
    /// If it cannot sign as TLS 1.3 requires, like the RSA keys of some TPMs. In a handshake that would look like an outage.
    pub fn new(certificate: &[u8], signer: Arc<dyn SigningKey>) -> Result<Self, rustls::Error> {
        let unfit = || {
            rustls::Error::General(
                "the private key's algorithm cannot be used with TLS 1.3. Use a certificate with an ECDSA \
             key, or an RSA key that supports PSS"
                    .to_owned(),
            )
        };
        let tested = signer.choose_scheme(&TLS13_SCHEMES).ok_or_else(unfit)?;
        tested.sign(b"strongroom key test")?;
        let signer = Arc::new(OneScheme { signer, scheme: tested.scheme() });
        let facts = CertificateFacts::parse(certificate).map_err(|_| CertificateError::BadEncoding)?;
        Ok(Self { signer, public_key: facts.public_key })
    }

    /// As [`Tls::load`]. The file `paths.key` is not read.
    pub fn load(&self, paths: TlsPaths) -> Result<Tls, TlsError> {
        let files = self.files(files::read(&paths.ca)?, files::read(&paths.cert)?);
        Tls::of_parts(paths, &files, Replicated::default())
    }

    /// A request for a certificate: PKCS#10, DER. The key must be of the curve P-256.
    pub fn request(&self) -> Result<Vec<u8>, TlsError> {
        let unreadable = |_| TlsError::Generate(rcgen::Error::CouldNotParseKeyPair);
        let (_, info) = SubjectPublicKeyInfo::from_der(&self.public_key).map_err(unreadable)?;
        let requester = Requester { signer: &*self.signer, point: &info.subject_public_key.data };
        let request = CertificateParams::default().serialize_request(&requester);
        Ok(request.map_err(TlsError::Generate)?.der().to_vec())
    }

    /// Writes `certificate` and its CAs to `profile`, if they work with this key pair.
    pub fn store(&self, certificate: &DeviceCertificate, profile: &Path) -> Result<(), TlsError> {
        let files = self.files(pem(&certificate.authorities), pem(&certificate.certificates));
        Tls::of_parts(TlsPaths::profile(profile), &files, Replicated::default())?;
        write_certificate(certificate, profile)
    }

    pub(super) fn files(&self, ca: Vec<u8>, certificate: Vec<u8>) -> Files {
        Files {
            ca: Some(ca),
            agent_ca: None,
            certificate: Some(certificate),
            key: Vec::new().into(),
            held_key: Some(self.clone()),
            revocation_lists: None,
        }
    }

    /// This key with the certificates in `chain`, which is the content of `paths.cert`.
    pub(super) fn certified(&self, paths: &TlsPaths, chain: &[u8]) -> Result<CertifiedKey, TlsError> {
        let chain = certificates(&paths.cert, chain)?;
        if !leaf_facts(&chain).is_ok_and(|leaf| leaf.is_key(&self.public_key)) {
            return Err(TlsError::KeyMismatch { key: paths.key.clone(), certificate: paths.cert.clone() });
        }
        Ok(CertifiedKey::new(chain, self.signer.clone()))
    }
}

/// A key that signs only with the scheme that was tested. Windows accepts the first scheme that a node offers, such as
/// one with SHA-512, and only the signature then shows that the TPM lacks it.
#[derive(Debug)]
struct OneScheme {
    signer: Arc<dyn SigningKey>,
    scheme: SignatureScheme,
}

impl SigningKey for OneScheme {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme).then(|| self.signer.choose_scheme(&[self.scheme]))?
    }

    fn algorithm(&self) -> rustls::SignatureAlgorithm {
        self.signer.algorithm()
    }
}

/// A held key as `rcgen` wants it.
struct Requester<'a> {
    signer: &'a dyn SigningKey,
    point: &'a [u8],
}

impl PublicKeyData for Requester<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.point
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

impl rcgen::SigningKey for Requester<'_> {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        let signer = self.signer.choose_scheme(&[SIGNATURE_SCHEME]);
        let signer = signer.ok_or(rcgen::Error::UnsupportedSignatureAlgorithm)?;
        signer.sign(message).map_err(|_| rcgen::Error::RemoteKeyError)
    }
}

#[cfg(test)]
mod tests {
    use strongroom_values::ids::Role;

    use super::*;
    use crate::tls::DeviceKey;
    use crate::tls::ca::{Authority, IssueRequest, RequestedKey};

    #[test]
    fn a_held_key_does_the_work_of_its_file_and_of_no_other() {
        let dir = tempfile::tempdir().unwrap();
        let ca = Authority::create(&dir.path().join("ca"), "acme".parse().unwrap(), None).unwrap();
        let [own, other] = ["PC-1", "PC-2"].map(|name| {
            let profile = dir.path().join(name);
            ca.write_profile(&profile, &ca.issue(IssueRequest::new(Role::Agent, name)).unwrap()).unwrap();
            profile
        });
        let (tls, in_file) =
            (Tls::load(TlsPaths::profile(&own)).unwrap(), DeviceKey::of_profile(&own).unwrap());
        let signer = tls.shared.current.load().certified.key.clone();
        let held = HeldKey::new(&tls.certificates()[0], signer).unwrap();
        std::fs::remove_file(TlsPaths::profile(&own).key).unwrap();

        assert_eq!(held.load(TlsPaths::profile(&own)).unwrap().identity(), tls.identity());
        assert_eq!(
            RequestedKey::parse(&held.request().unwrap()).unwrap().hash,
            in_file.public().unwrap().hash
        );
        assert!(matches!(held.load(TlsPaths::profile(&other)), Err(TlsError::KeyMismatch { .. })));

        let authorities = tls.trust().certificates().map(|der| der.to_vec()).collect();
        let certificates = Tls::load(TlsPaths::profile(&other)).unwrap().certificates();
        assert!(held.store(&DeviceCertificate { certificates, authorities }, &own).is_err());
        assert!(held.load(TlsPaths::profile(&own)).is_ok());
    }
}
