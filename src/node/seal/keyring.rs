//! The keyring: the data keys of one cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{Read, Write};
use std::sync::Arc;

use aws_lc_rs::rand;
use strongroom_protocol::tls::ca::ClusterAuthority;
use strongroom_values::order::Order as _;
use uuid::Uuid;
use zeroize::Zeroizing;

use super::authority::OpenedBy;
use super::error::SealError;
use super::offline_identity::Opener;
use super::recipient::Recipient;

/// Bytes of every key in the keyring (AES-256, HMAC-SHA-256).
pub(super) const KEY_BYTES: usize = 32;
/// Most data keys in a keyring. Every rotation adds one, and so does every removal of a node.
pub const DATA_KEYS_MAX: usize = 1_024;
/// Largest sealed keyring that is opened, in bytes. It has room for the largest plaintext (450 KiB with all roots),
/// the output of every plugin (128 KiB), and far more recipients than a cluster has members.
const SEALED_KEYRING_MAX_BYTES: usize = 768 * 1_024;

/// A key in memory. It stays in one place on the heap, is wiped when dropped, and is never printed.
pub(super) struct Key(Box<Zeroizing<[u8; KEY_BYTES]>>);

impl Key {
    fn generate() -> Result<Self, SealError> {
        let mut key = Self(Box::default());
        rand::fill(&mut key.0[..]).map_err(SealError::Crypto)?;
        Ok(key)
    }

    pub(super) fn copied_from(bytes: &[u8; KEY_BYTES]) -> Self {
        let mut key = Self(Box::default());
        key.0.copy_from_slice(bytes);
        key
    }

    pub(super) fn bytes(&self) -> &[u8; KEY_BYTES] {
        &self.0
    }
}

/// The data keys that seal a cluster's secrets, and two values that never change.
///
/// Invariants: there is at least one data key; versions start at 1 and ascend; the highest is current.
pub struct Keyring {
    /// Drawn once. Sealed records are bound to it instead of the cluster id: a cluster that is rebuilt after
    /// a loss of quorum gets a new id, and its sealed records must still open.
    pub(super) realm: Uuid,
    /// Never rotated, so that equal secrets always have equal fingerprints.
    pub(super) fingerprint_key: Key,
    pub(super) data_keys: BTreeMap<u32, Key>,
    /// The cluster's own CA, if it has one.
    pub(super) authority: Option<ClusterAuthority>,
    /// It is not stored.
    pub(super) opened_by: Option<Arc<OpenedBy>>,
}

impl Keyring {
    /// Draws a new keyring, with one data key.
    pub fn generate() -> Result<Self, SealError> {
        let mut realm = [0; 16];
        rand::fill(&mut realm).map_err(SealError::Crypto)?;
        Ok(Self {
            realm: uuid::Builder::from_random_bytes(realm).into_uuid(),
            fingerprint_key: Key::generate()?,
            data_keys: BTreeMap::from([(1, Key::generate()?)]),
            authority: None,
            opened_by: None,
        })
    }

    /// Opens a sealed keyring with the private identity of one of its recipients.
    ///
    /// # Errors
    /// [`SealError::NotARecipient`] if it is not sealed to `identity`; [`SealError::KeyringDamaged`],
    /// [`SealError::KeyringMalformed`] or [`SealError::KeyringUnknownFormat`] if [`Keyring::seal_to`] did not
    /// write it; [`SealError::Plugin`] if the plugin of the identity fails.
    pub fn open(age_file: &[u8], identity: &impl Opener) -> Result<Self, SealError> {
        if age_file.len() > SEALED_KEYRING_MAX_BYTES {
            return Err(SealError::KeyringMalformed("it is too large"));
        }
        let opened_by = Some(Arc::new(identity.to_offline().into()));
        Ok(Self { opened_by, ..Self::decode(&open_file(identity.readable(age_file), identity)?)? })
    }

    /// Seals the keyring to each of `recipients` (age public keys): those of the members and the offline ones.
    /// Duplicates are ignored. Returns a binary age file. Blocks while plugins run.
    ///
    /// # Errors
    /// [`SealError::NoRecipients`] if there are none, [`SealError::Recipient`] with the first that does not
    /// parse, [`SealError::Plugin`] with the first whose plugin fails, [`SealError::Encrypt`] if age refuses.
    pub fn seal_to(&self, recipients: &[String]) -> Result<Vec<u8>, SealError> {
        let (age_file, failures) = self.seal_despite_plugins(recipients)?;
        failures.into_iter().next().map_or(Ok(age_file), Err)
    }

    /// As [`Keyring::seal_to`], but it leaves out the recipients whose plugins fail, and returns those failures.
    ///
    /// # Errors
    /// The others of [`Keyring::seal_to`].
    pub fn seal_despite_plugins(
        &self,
        recipients: &[String],
    ) -> Result<(Vec<u8>, Vec<SealError>), SealError> {
        seal_file(&self.encode(), recipients)
    }

    /// The version of the data key that new secrets are sealed with.
    pub fn current_version(&self) -> u32 {
        self.current().0
    }

    /// The same keyring with a new data key and a new CA, for when somebody who had both must lose them.
    ///
    /// # Errors
    /// As [`Keyring::with_new_data_key`].
    pub fn rotated(&self) -> Result<Self, SealError> {
        let authority = self.authority.as_ref().map(ClusterAuthority::changed).transpose()?;
        Ok(Self { authority, ..self.with_new_data_key()? })
    }

    /// The same keyring with one more data key, which becomes current. Older secrets stay readable.
    ///
    /// # Errors
    /// [`SealError::TooManyDataKeys`] past [`DATA_KEYS_MAX`], [`SealError::Crypto`] if the system's random
    /// source fails.
    pub fn with_new_data_key(&self) -> Result<Self, SealError> {
        if self.data_keys.len() >= DATA_KEYS_MAX {
            return Err(SealError::TooManyDataKeys);
        }
        let next = self.current_version().checked_add(1).ok_or(SealError::TooManyDataKeys)?;
        let mut rotated = self.copied();
        rotated.data_keys.insert(next, Key::generate()?);
        Ok(rotated)
    }

    /// The same keyring with the current data key only. Secrets under older data keys do not open with it.
    pub fn without_old_data_keys(&self) -> Self {
        let (version, key) = self.current();
        let data_keys = BTreeMap::from([(version, Key::copied_from(key.bytes()))]);
        Self { data_keys, ..self.copied() }
    }

    /// No `Clone`: every copy of the keys should be a deliberate one.
    pub(super) fn copied(&self) -> Self {
        Self {
            realm: self.realm,
            fingerprint_key: Key::copied_from(self.fingerprint_key.bytes()),
            data_keys: self
                .data_keys
                .iter()
                .map(|(version, key)| (*version, Key::copied_from(key.bytes())))
                .collect(),
            authority: self.authority.clone(),
            opened_by: self.opened_by.clone(),
        }
    }

    /// Whether the keyring has older data keys beside the current one.
    pub fn has_old_data_keys(&self) -> bool {
        self.data_keys.len() > 1
    }

    pub(super) fn current(&self) -> (u32, &Key) {
        let (version, key) =
            self.data_keys.last_key_value().expect("every constructor puts at least one data key in");
        (*version, key)
    }

    pub(super) fn data_key(&self, version: u32) -> Result<&Key, SealError> {
        self.data_keys
            .get(&version)
            .ok_or_else(|| SealError::UnknownKeyVersion { version, current: self.current_version() })
    }
}

/// The content of an age file.
pub(super) fn open_file(age_file: &[u8], identity: &impl Opener) -> Result<Zeroizing<Vec<u8>>, SealError> {
    let damaged = |error| match error {
        age::DecryptError::NoMatchingKeys => SealError::NotARecipient,
        error => SealError::KeyringDamaged(error),
    };
    let decryptor = age::Decryptor::new_buffered(age_file).map_err(damaged)?;
    let mut reader =
        decryptor.decrypt(std::iter::once(identity.age_identity())).map_err(|error| match error {
            // The header is read by now, so only a plugin does I/O.
            age::DecryptError::Plugin(_) | age::DecryptError::Io(_) => SealError::Plugin {
                program: "the age plugin".to_owned(),
                reason: error.to_string().trim().to_owned(),
            },
            error => damaged(error),
        })?;
    // The plaintext is shorter than the file, so with this capacity the buffer never moves, and leaves no
    // unwiped copy of the keys.
    let mut plaintext = Zeroizing::new(Vec::with_capacity(age_file.len()));
    reader.read_to_end(&mut plaintext).map_err(|error| damaged(error.into()))?;
    Ok(plaintext)
}

/// An age file with `plaintext` for `recipients`, and the failures of the plugins of those that it leaves out.
pub(super) fn seal_file(
    plaintext: &[u8],
    recipients: &[String],
) -> Result<(Vec<u8>, Vec<SealError>), SealError> {
    let mut seen = BTreeSet::new();
    let distinct = recipients.iter().filter(|text| seen.insert(text.to_ascii_lowercase()));
    let mut distinct = distinct.map(|text| Recipient::parse(text)).collect::<Result<Vec<_>, _>>()?;
    if distinct.is_empty() {
        return Err(SealError::NoRecipients);
    }
    // age gives up at the first malformed stanza of its kind. So those of plugins come last.
    distinct.order_by_key(|recipient| matches!(recipient, Recipient::Plugin(..)));
    let encryptor =
        age::Encryptor::with_recipients(distinct.iter().map(|recipient| recipient as &dyn age::Recipient))
            .map_err(SealError::Encrypt)?;
    let io = |error| SealError::Encrypt(age::EncryptError::Io(error));
    let mut age_file = Vec::new();
    let mut writer = encryptor.wrap_output(&mut age_file).map_err(io)?;
    writer.write_all(plaintext).map_err(io)?;
    writer.finish().map_err(io)?;
    Ok((age_file, distinct.into_iter().filter_map(Recipient::into_failure).collect()))
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Keyring(realm {}, key version {})", self.realm, self.current_version())
    }
}
