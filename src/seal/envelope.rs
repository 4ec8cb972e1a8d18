//! The CMS envelope (RFC 5652) in which macOS writes a FileVault recovery key.
//!
//! It uses RSA with PKCS#1 v1.5 and a block cipher in CBC mode, and nothing protects its integrity. So a sender
//! must not learn at which step an envelope failed. A wrong RSA padding leads to a random content key, the
//! content is always decrypted, and its padding and format are checked together, without an early exit.

use std::path::Path;

use aws_lc_rs::rsa::{Pkcs1PrivateDecryptingKey, PrivateDecryptingKey};
use cbc::cipher::{Block, BlockCipher, BlockDecryptMut, KeyInit, KeyIvInit as _};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject as _;
use x509_parser::asn1_rs::{Any, FromBer as _, oid};
use zeroize::Zeroizing;

use crate::domain::ids::{Invalid, KeyId, RequestId};
use crate::secret::Secret;
use crate::tls::{TlsError, read_private};

/// Longest envelope, in bytes. One for a key of 2,048 bits has about 450.
const ENVELOPE_MAX_BYTES: usize = 4_096;
/// Six groups of four characters, with hyphens between them.
const RECOVERY_KEY_BYTES: usize = 29;
/// A recovery key with its padding, for blocks of 8 and of 16 bytes.
const CONTENT_BYTES: usize = 32;

/// Decrypts the content in place, given the key and the initialisation vector.
type ContentDecryption = fn(&[u8], &[u8], &mut [u8]) -> Option<()>;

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
                "the bytes of FileVaultPRK.dat: a CMS envelope of at most {ENVELOPE_MAX_BYTES} bytes with a \
                 recovery key, for one RSA recipient, in 3DES, AES-128 or AES-256 with CBC"
            );
            Invalid::new("body", expected)
        })
    }

    /// The id of the recovery key. Copies with altered content have the same id.
    pub fn key_id(&self) -> KeyId {
        KeyId(RequestId::derived(&[b"filevault envelope", &self.encrypted_key]).0)
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        let [info] = fields(bytes)?;
        let [content_type, tagged] = fields(info.data)?;
        let [enveloped] = fields(tagged.data)?;
        let [_version, recipients, encrypted] = fields(enveloped.data)?;
        let [recipient] = fields(recipients.data)?;
        let [_version, _certificate, transport, encrypted_key] = fields(recipient.data)?;
        let [_type, algorithm, content] = fields(encrypted.data)?;
        let [cipher, iv] = fields(algorithm.data)?;
        if content_type.data != ENVELOPED_DATA || elements(transport.data)?.first()?.data != RSA_ENCRYPTION {
            return None;
        }
        let (_, key_bytes, decrypt) = CIPHERS.into_iter().find(|(id, ..)| *id == cipher.data)?;
        let content = octets(&content)?.try_into().ok()?;
        Some(Self { encrypted_key: octets(&encrypted_key)?, key_bytes, decrypt, iv: octets(&iv)?, content })
    }
}

/// The private key of the certificate in the Macs' escrow profile.
pub struct EnvelopeKey(Pkcs1PrivateDecryptingKey);

impl EnvelopeKey {
    /// Reads a private file.
    ///
    /// # Errors
    /// [`TlsError`] if others can read it, or if it holds no usable key.
    pub fn load(path: &Path) -> Result<Self, TlsError> {
        let der = PrivatePkcs8KeyDer::from_pem_slice(&read_private(path)?).ok().map(Zeroizing::new);
        let key = der.and_then(|der| PrivateDecryptingKey::from_pkcs8(der.secret_pkcs8_der()).ok());
        key.and_then(|key| Pkcs1PrivateDecryptingKey::new(key).ok()).map(Self).ok_or_else(|| {
            let what = "holds no RSA key of 2,048 to 8,192 bits (PEM, BEGIN PRIVATE KEY)".to_owned();
            TlsError::Unusable { path: path.to_owned(), what }
        })
    }

    /// The recovery key in `envelope`, if there is one and it passes `is_expected`. That check runs on malformed
    /// content too, so that both failures take the same steps.
    pub fn open(
        &self,
        envelope: &FileVaultEnvelope,
        is_expected: impl FnOnce(&Secret) -> bool,
    ) -> Option<Secret> {
        // With a leading zero more or less, the same number would get another key id.
        if envelope.encrypted_key.len() != self.0.key_size_bytes() {
            return None;
        }
        let mut key = Zeroizing::new(vec![0; envelope.key_bytes]);
        aws_lc_rs::rand::fill(&mut key).ok()?;
        let mut sent = Zeroizing::new(vec![0; self.0.min_output_size()]);
        let length = self.0.decrypt(&envelope.encrypted_key, &mut sent).map_or(0, |sent| sent.len());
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

fn decrypt<C: BlockCipher + BlockDecryptMut + KeyInit>(
    key: &[u8],
    iv: &[u8],
    content: &mut [u8],
) -> Option<()> {
    let mut cipher = cbc::Decryptor::<C>::new_from_slices(key, iv).ok()?;
    for block in content.chunks_exact_mut(C::block_size()) {
        cipher.decrypt_block_mut(<&mut Block<C>>::from(block));
    }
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
