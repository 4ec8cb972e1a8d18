//! Sealing a secret, bound to its place.
//!
//! # Construction
//!
//! ```text
//! binding    = every field, each preceded by its length (4 bytes, big endian):
//!              "strongroom/sealed/v1", realm (16), machine, volume, key id (16),
//!              kind (1), part (1), data key version (4, big endian)
//! record key = HKDF-SHA-256(salt = "strongroom/record-key/v1", secret = data key, info = binding), 32 bytes
//! nonce      = 12 random bytes
//! ciphertext = AES-256-GCM(record key, nonce, plaintext, associated data = binding), tag (16) at the end
//! ```
//!
//! - The lengths make the binding injective: different places never have the same binding.
//! - A record key is used for one place only, so for one secret and its retries. Random nonces could only
//!   collide among those few, not among all records of a cluster. GCM's bound on messages under one key (2³²
//!   with random nonces, NIST SP 800-38D §8.3) is far away.
//! - The realm stands for the cluster. It is part of the keyring, because a cluster that is rebuilt after a
//!   permanent loss of quorum gets a new id, and its sealed records must stay readable.
//! - The ciphertext is as long as the secret. That reveals nothing: all recovery secrets of one kind have the
//!   same length, and the kind is stored in the clear. Only generic secrets and packages differ in length.
//! - If another construction is ever needed, a new keyring format can name it for each data key. Records name
//!   their data key, so old ones will still open with this construction.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use aws_lc_rs::rand;
use strongroom_values::ids::{KeyId, MachineId, VolumeId};
use strongroom_values::sealed::Sealed;
use strongroom_values::secret::Secret;
use strongroom_values::secrets::SecretKind;
use uuid::Uuid;
use zeroize::Zeroizing;

use super::error::SealError;
use super::keyring::{KEY_BYTES, Key, Keyring};

const BINDING_LABEL: &[u8] = b"strongroom/sealed/v1";
const RECORD_KEY_LABEL: &[u8] = b"strongroom/record-key/v1";

/// The place of a sealed secret. It opens there and nowhere else.
#[derive(Debug, Clone, Copy)]
pub struct SealContext<'a> {
    /// The machine.
    pub machine: &'a MachineId,
    /// The volume of that machine.
    pub volume: &'a VolumeId,
    /// The key's id.
    pub key_id: KeyId,
    /// The key's kind.
    pub kind: SecretKind,
    /// The part of the key.
    pub part: Part,
}

/// A part of a recovery key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The BitLocker key package.
    Package,
    /// The recovery secret itself.
    Secret,
}

impl SealContext<'_> {
    /// The binding, see the module's documentation.
    fn binding(&self, realm: Uuid, key_version: u32) -> Vec<u8> {
        let fields: [&[u8]; 8] = [
            BINDING_LABEL,
            realm.as_bytes(),
            self.machine.as_str().as_bytes(),
            self.volume.as_str().as_bytes(),
            self.key_id.0.as_bytes(),
            &[kind_code(self.kind)],
            &[part_code(self.part)],
            &key_version.to_be_bytes(),
        ];
        let mut binding = Vec::with_capacity(fields.iter().map(|field| 4 + field.len()).sum());
        for field in fields {
            let length = u32::try_from(field.len()).expect("ids are at most 128 bytes long");
            binding.extend_from_slice(&length.to_be_bytes());
            binding.extend_from_slice(field);
        }
        binding
    }
}

/// Never renumber these: stored records are bound to them.
fn kind_code(kind: SecretKind) -> u8 {
    match kind {
        SecretKind::BitlockerPassword => 1,
        SecretKind::BitlockerPackage => 2,
        SecretKind::TpmOwner => 3,
        SecretKind::LuksRecovery => 4,
        SecretKind::FilevaultRecovery => 5,
        SecretKind::Generic => 6,
    }
}

/// Never renumber these: stored records are bound to them.
fn part_code(part: Part) -> u8 {
    match part {
        Part::Secret => 1,
        Part::Package => 2,
    }
}

impl Keyring {
    /// Seals `secret` with the current data key, so that it opens in `context` only.
    ///
    /// The result is opened again before it is returned. Once it is stored, nobody has the plaintext to
    /// compare it with, and a memory error at this moment would be replicated faithfully.
    ///
    /// # Errors
    /// [`SealError::Crypto`] if the random source or the cryptographic library fails; [`SealError::Tampered`]
    /// if the result does not open to `secret`.
    pub fn seal(&self, context: &SealContext<'_>, secret: &Secret) -> Result<Sealed, SealError> {
        let mut nonce = [0; NONCE_LEN];
        rand::fill(&mut nonce).map_err(SealError::Crypto)?;
        let sealed = self.seal_with_nonce(context, secret, nonce)?;
        if self.open_sealed(context, &sealed)?.expose() != secret.expose() {
            return Err(SealError::Tampered { key_id: context.key_id });
        }
        Ok(sealed)
    }

    /// [`Keyring::seal`] with a given nonce. Only for [`Keyring::seal`] itself and for test vectors.
    pub(super) fn seal_with_nonce(
        &self,
        context: &SealContext<'_>,
        secret: &Secret,
        nonce: [u8; NONCE_LEN],
    ) -> Result<Sealed, SealError> {
        let (key_version, data_key) = self.current();
        let binding = context.binding(self.realm, key_version);
        // With room for the tag from the start: a buffer that had to move would leave an unwiped copy of the
        // secret.
        let mut buffer = Zeroizing::new(Vec::with_capacity(secret.expose().len() + AES_256_GCM.tag_len()));
        buffer.extend_from_slice(secret.expose());
        record_key(data_key, &binding)?
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(&binding), &mut *buffer)
            .map_err(SealError::Crypto)?;
        Ok(Sealed { key_version, nonce, ciphertext: std::mem::take(&mut *buffer) })
    }

    /// Opens what [`Keyring::seal`] sealed in the same `context`.
    ///
    /// # Errors
    /// [`SealError::UnknownKeyVersion`] if this keyring lacks the data key, [`SealError::Tampered`] if the
    /// record was changed or belongs to another context, [`SealError::Crypto`] if the cryptographic library
    /// fails.
    pub fn open_sealed(&self, context: &SealContext<'_>, sealed: &Sealed) -> Result<Secret, SealError> {
        let data_key = self.data_key(sealed.key_version)?;
        let binding = context.binding(self.realm, sealed.key_version);
        let mut buffer = Zeroizing::new(sealed.ciphertext.clone());
        let length = record_key(data_key, &binding)?
            .open_in_place(Nonce::assume_unique_for_key(sealed.nonce), Aad::from(&binding), &mut buffer)
            .map_err(|_| SealError::Tampered { key_id: context.key_id })?
            .len();
        buffer.truncate(length);
        Ok(Secret::new(std::mem::take(&mut *buffer)))
    }
}

/// The record key for `binding`.
pub(super) fn record_key(data_key: &Key, binding: &[u8]) -> Result<LessSafeKey, SealError> {
    let mut bytes = Zeroizing::new([0; KEY_BYTES]);
    Salt::new(HKDF_SHA256, RECORD_KEY_LABEL)
        .extract(data_key.bytes())
        .expand(&[binding], HKDF_SHA256)
        .and_then(|okm| okm.fill(&mut bytes[..]))
        .map_err(SealError::Crypto)?;
    UnboundKey::new(&AES_256_GCM, &bytes[..]).map(LessSafeKey::new).map_err(SealError::Crypto)
}
