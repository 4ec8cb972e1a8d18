//! The CMS envelope (RFC 5652) in which macOS writes a FileVault recovery key.
//!
//! It uses RSA with PKCS#1 v1.5 and a block cipher in CBC mode, and nothing protects its integrity. So a sender
//! must not learn at which step an envelope failed. A wrong RSA padding leads to a random content key, the
//! content is always decrypted, and its padding and format are checked together, without an early exit.

use std::path::Path;

use aws_lc_rs::encoding::{AsDer as _, PublicKeyX509Der};
use aws_lc_rs::rsa::{Pkcs1PrivateDecryptingKey, PrivateDecryptingKey};
use cbc::cipher::{Block, BlockCipherDecrypt, BlockModeDecrypt as _, KeyInit, KeyIvInit as _};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use strongroom_protocol::tls::{TlsError, read_private};
use strongroom_values::ids::{Invalid, KeyId, RequestId};
use strongroom_values::secret::Secret;
use x509_parser::asn1_rs::{Any, FromBer as _, oid};
use x509_parser::prelude::{FromDer as _, ParsedExtension, X509Certificate};
use zeroize::Zeroizing;

/// Longest envelope, in bytes. One for a key of 2,048 bits has about 450.
const ENVELOPE_MAX_BYTES: usize = 4_096;
/// Six groups of four characters, with hyphens between them.
const RECOVERY_KEY_BYTES: usize = 29;
/// A recovery key with its padding, for blocks of 8 and of 16 bytes.
const CONTENT_BYTES: usize = 32;

/// Decrypts the content in place, given the key and the initialisation vector.
type ContentDecryption = fn(&[u8], &[u8], &mut [u8]) -> Option<()>;

/// How an envelope names a certificate: by its issuer and serial number, or by the identifier of its key.
type RecipientName = Vec<Vec<u8>>;

/// Each cipher's object identifier, key length in bytes, and function.
const CIPHERS: [(&[u8], usize, ContentDecryption); 3] = [
    (&oid!(raw 1.2.840.113549.3.7), 24, decrypt::<des::TdesEde3>),
    (&oid!(raw 2.16.840.1.101.3.4.1.2), 16, decrypt::<aes::Aes128Dec>),
    (&oid!(raw 2.16.840.1.101.3.4.1.42), 32, decrypt::<aes::Aes256Dec>),
];
const ENVELOPED_DATA: &[u8] = &oid!(raw 1.2.840.113549.1.7.3);
const RSA_ENCRYPTION: &[u8] = &oid!(raw 1.2.840.113549.1.1.1);

/// An envelope that is not opened yet.
pub struct FileVaultEnvelope {
    recipient: RecipientName,
    encrypted_key: Vec<u8>,
    key_bytes: usize,
    decrypt: ContentDecryption,
    iv: Vec<u8>,
    content: [u8; CONTENT_BYTES],
}

impl FileVaultEnvelope {
    /// Reads an envelope in BER or DER. This uses no secret.
    ///
    /// # Errors
    /// [`Invalid`] for the field `body`.
    pub fn parse(bytes: &[u8]) -> Result<Self, Invalid> {
        Some(bytes).filter(|bytes| bytes.len() <= ENVELOPE_MAX_BYTES).and_then(Self::read).ok_or_else(|| {
            let expected = format!(
                "the contents of the Mac's file FileVaultPRK.dat: a CMS envelope of at most \
                 {ENVELOPE_MAX_BYTES} bytes with a recovery key, encrypted for one RSA certificate with \
                 3DES, AES-128 or AES-256 in CBC mode"
            );
            Invalid::new("body", expected)
        })
    }

    /// The id of the recovery key. Copies with altered content have the same id.
    pub fn key_id(&self) -> KeyId {
        KeyId(RequestId::derived(&[b"filevault envelope", &self.encrypted_key]).0)
    }

    /// The place in `keys` of the one to open it with; `None` if there are none. This uses no secret.
    ///
    /// Exactly one key is tried, even for an unknown recipient, so that every envelope fails in the same steps. Trying
    /// each key until one fits would tell by the time that it takes whether the content is well formed.
    pub fn choose_key(&self, keys: &[EnvelopeKey]) -> Option<usize> {
        let named = keys.iter().position(|key| key.recipients.contains(&self.recipient));
        let without_certificate = keys.iter().position(|key| key.recipients.is_empty());
        named.or(without_certificate).or((!keys.is_empty()).then_some(0))
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        let [info] = fields(bytes)?;
        let [content_type, tagged] = fields(info.data)?;
        let [enveloped] = fields(tagged.data)?;
        let [_version, recipients, encrypted] = fields(enveloped.data)?;
        let [recipient] = fields(recipients.data)?;
        let [_version, certificate, transport, encrypted_key] = fields(recipient.data)?;
        let [_type, algorithm, content] = fields(encrypted.data)?;
        let [cipher, iv] = fields(algorithm.data)?;
        if content_type.data != ENVELOPED_DATA || elements(transport.data)?.first()?.data != RSA_ENCRYPTION {
            return None;
        }
        let (_, key_bytes, decrypt) = CIPHERS.into_iter().find(|(id, ..)| *id == cipher.data)?;
        let content = octets(&content)?.try_into().ok()?;
        let recipient = if certificate.header.is_primitive() {
            vec![certificate.data.to_vec()]
        } else {
            elements(certificate.data).iter().flatten().map(|part| part.data.to_vec()).collect()
        };
        Some(Self {
            recipient,
            encrypted_key: octets(&encrypted_key)?,
            key_bytes,
            decrypt,
            iv: octets(&iv)?,
            content,
        })
    }
}

/// The private key of the certificate in the Macs' escrow profile.
pub struct EnvelopeKey {
    private: Pkcs1PrivateDecryptingKey,
    /// The names of its certificates. Empty if its file has none.
    recipients: Vec<RecipientName>,
}

impl EnvelopeKey {
    /// Reads a private file. It may hold certificates of the key too.
    ///
    /// # Errors
    /// [`TlsError`] if others can read it, or if it holds no usable key.
    pub fn load(path: &Path) -> Result<Self, TlsError> {
        Self::read(&read_private(path)?).ok_or_else(|| {
            let what =
                "the file contains no usable private key. It needs an RSA key of 2,048 to 8,192 bits in PEM \
                 format (BEGIN PRIVATE KEY)"
                    .to_owned();
            TlsError::Unusable { path: path.to_owned(), what }
        })
    }

    /// Reads several private files.
    ///
    /// # Errors
    /// As [`EnvelopeKey::load`], and if the recipient of an envelope would not tell two keys apart.
    pub fn load_all<'a>(paths: impl IntoIterator<Item = &'a Path>) -> Result<Vec<Self>, TlsError> {
        let mut keys: Vec<Self> = Vec::new();
        for path in paths {
            let key = Self::load(path)?;
            let unusable =
                |what: &str| Err(TlsError::Unusable { path: path.to_owned(), what: what.to_owned() });
            if key.recipients.is_empty() && keys.iter().any(|other| other.recipients.is_empty()) {
                return unusable(
                    "the file contains no certificate for its private key. Append the certificate, because \
                     only one of the FileVault envelope keys may be without one",
                );
            }
            if keys.iter().any(|other| other.recipients.iter().any(|name| key.recipients.contains(name))) {
                return unusable(
                    "the certificate in this file cannot be told apart from the one in an earlier file of \
                     web.checkin.envelope_key. Remove the duplicate, or use a certificate with its own key \
                     and serial number",
                );
            }
            keys.push(key);
        }
        Ok(keys)
    }

    fn read(pem: &[u8]) -> Option<Self> {
        let der = Zeroizing::new(PrivatePkcs8KeyDer::from_pem_slice(pem).ok()?);
        let private = PrivateDecryptingKey::from_pkcs8(der.secret_pkcs8_der()).ok()?;
        let public: PublicKeyX509Der<'_> = private.public_key().as_der().ok()?;
        let certificates = CertificateDer::pem_slice_iter(pem).filter_map(Result::ok);
        let recipients =
            certificates.filter_map(|der| recipient_names(&der, public.as_ref())).flatten().collect();
        Some(Self { private: Pkcs1PrivateDecryptingKey::new(private).ok()?, recipients })
    }

    /// The recovery key in `envelope`, if there is one and it passes `is_expected`. That check runs on malformed
    /// content too, so that both failures take the same steps.
    pub fn open(
        &self,
        envelope: &FileVaultEnvelope,
        is_expected: impl FnOnce(&Secret) -> bool,
    ) -> Option<Secret> {
        // With a leading zero more or less, the same number would get another key id.
        if envelope.encrypted_key.len() != self.private.key_size_bytes() {
            return None;
        }
        let mut key = Zeroizing::new(vec![0; envelope.key_bytes]);
        aws_lc_rs::rand::fill(&mut key).ok()?;
        let mut sent = Zeroizing::new(vec![0; self.private.min_output_size()]);
        let length = self.private.decrypt(&envelope.encrypted_key, &mut sent).map_or(0, |sent| sent.len());
        let mask = std::hint::black_box(u8::from(length == key.len()).wrapping_neg());
        for (byte, sent) in key.iter_mut().zip(sent.iter()) {
            *byte = (sent & mask) | (*byte & !mask);
        }
        let mut content = Zeroizing::new(envelope.content);
        (envelope.decrypt)(&key, &envelope.iv, content.as_mut_slice())?;
        let secret = Secret::new(content[..RECOVERY_KEY_BYTES].to_vec());
        (is_padded_key(&content) & is_expected(&secret)).then_some(secret)
    }
}

/// The names that an envelope can have for a certificate. `None` unless it certifies `public_key`.
fn recipient_names(der: &[u8], public_key: &[u8]) -> Option<Vec<RecipientName>> {
    let (_, certificate) =
        X509Certificate::from_der(der).ok().filter(|(_, own)| own.public_key().raw == public_key)?;
    let [issuer] = fields(certificate.issuer().as_raw())?;
    let mut names = vec![vec![issuer.data.to_vec(), certificate.raw_serial().to_vec()]];
    for extension in certificate.extensions() {
        if let ParsedExtension::SubjectKeyIdentifier(identifier) = extension.parsed_extension() {
            names.push(vec![identifier.0.to_vec()]);
        }
    }
    Some(names)
}

/// Only the canonical form passes. If lower case did, a sender could tell letters from digits by flipping a bit.
fn is_padded_key(content: &[u8; CONTENT_BYTES]) -> bool {
    content.iter().enumerate().fold(true, |so_far, (place, byte)| {
        let fits = match place {
            RECOVERY_KEY_BYTES.. => usize::from(*byte) == CONTENT_BYTES - RECOVERY_KEY_BYTES,
            _ if place % 5 == 4 => *byte == b'-',
            _ => (byte.wrapping_sub(b'A') < 26) | (byte.wrapping_sub(b'0') < 10),
        };
        std::hint::black_box(so_far & fits)
    })
}

fn decrypt<C: BlockCipherDecrypt + KeyInit>(key: &[u8], iv: &[u8], content: &mut [u8]) -> Option<()> {
    let mut cipher = cbc::Decryptor::<C>::new_from_slices(key, iv).ok()?;
    cipher.decrypt_blocks(Block::<C>::slice_as_chunks_mut(content).0);
    Some(())
}

fn fields<const N: usize>(bytes: &[u8]) -> Option<[Any<'_>; N]> {
    elements(bytes)?.try_into().ok()
}

fn elements(mut bytes: &[u8]) -> Option<Vec<Any<'_>>> {
    let mut elements = Vec::new();
    while !bytes.is_empty() {
        let (rest, element) = Any::from_ber(bytes).ok()?;
        elements.push(element);
        bytes = rest;
    }
    Some(elements)
}

/// The bytes of a string, which BER may split into pieces.
fn octets(string: &Any<'_>) -> Option<Vec<u8>> {
    if string.header.is_primitive() {
        return Some(string.data.to_vec());
    }
    Some(elements(string.data)?.iter().flat_map(|piece| piece.data).copied().collect())
}
